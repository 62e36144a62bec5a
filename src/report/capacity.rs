//! The measurements of an event at a limit, as lines below its row.

use crate::{
    survival::{
        capacity::{size, time},
        events::Fills,
    },
    verdicts::survival::{Capacity, Event, Probe, WhenFull},
};

pub(super) fn lines(event: Event, capacity: &Capacity) -> Vec<String> {
    let data = size(capacity.full_bytes());
    let own = match event.traits().fills {
        Some(Fills::Memory) => vec![when_full(capacity, "when it is full"), memory(capacity)],
        Some(Fills::Volume) => vec![
            Some(claim(capacity, &data)),
            when_full(capacity, "on a full volume"),
            probes(capacity, "meanwhile"),
        ],
        Some(Fills::DataSet) => {
            let save = capacity.save_cpu_ms.zip(capacity.grace_ms);
            vec![
                save.map(|(cpu, grace)| {
                    format!(
                        "saving {data} takes {} of CPU time; the grace period is {}",
                        time(cpu),
                        time(grace)
                    )
                }),
                capacity
                    .load_cpu_ms
                    .map(|cpu| format!("loading {data} takes {} of CPU time", time(cpu))),
                probes(capacity, "while it loads"),
            ]
        }
        None => vec![capacity.dropped_bytes.map(|bytes| {
            if bytes == 0 {
                "everything had been synced".into()
            } else {
                format!("{} had not been synced", size(bytes))
            }
        })],
    };
    let sample = capacity.predicted_for_bytes.map(|_| {
        format!(
            "predicted from a sample of {}: {data} exceeds --data-budget",
            size(capacity.data_bytes)
        )
    });
    own.into_iter().chain([sample]).flatten().collect()
}

fn when_full(capacity: &Capacity, when: &str) -> Option<String> {
    let code =
        capacity.reply.as_deref().and_then(|reply| reply.split(' ').next()).unwrap_or("an error");
    let end = capacity.exit.as_ref().map(|(_, code)| {
        if capacity.is_oom_killed() { "is OOM-killed".into() } else { format!("exits with {code}") }
    });
    let first = match capacity.when_full? {
        WhenFull::Evicts => Some("evicts keys".into()),
        WhenFull::Refuses => Some(format!("refuses writes with {code}")),
        WhenFull::Continues => Some("accepts writes that it cannot save".into()),
        WhenFull::Ends => end.is_none().then(|| "ends".into()),
    };
    Some(format!(
        "{when}, Redis {}",
        first.into_iter().chain(end).collect::<Vec<String>>().join(", then ")
    ))
}

fn memory(capacity: &Capacity) -> Option<String> {
    let at_least = if capacity.exit.is_some() { "at least " } else { "" };
    let limit =
        capacity.memory_limit_bytes.map(|bytes| format!(" of {}", size(bytes))).unwrap_or_default();
    let save = capacity
        .writes_during_save
        .map(|writes| format!("; {writes} writes during the save, up to 1,000/s"))
        .unwrap_or_default();
    Some(format!("peak memory {at_least}{}{limit}{save}", size(capacity.peak_memory_bytes?)))
}

fn claim(capacity: &Capacity, data: &str) -> String {
    match (capacity.claim_bytes, capacity.peak_disk_bytes) {
        (Some(claim), Some(peak)) => {
            format!("{data} of data and its rewrite take {} of {}", size(peak), size(claim))
        }
        (Some(claim), None) => format!("the claim of {} is TOO SMALL", size(claim)),
        (None, _) => "the volume's size was not tested: that needs a claim, and maxmemory or \
                      --data-size"
            .into(),
    }
}

fn probes(capacity: &Capacity, when: &str) -> Option<String> {
    let known = |probe: &Probe| {
        Some(format!("the {} probe {}", probe.kind, if probe.passes? { "passes" } else { "fails" }))
    };
    capacity
        .probes
        .iter()
        .filter_map(known)
        .reduce(|all, next| format!("{all}, {next}"))
        .map(|all| format!("{when}, {all}"))
}
