//! Describes the measurements of a test event that drives Redis to a limit, such as full memory or
//! a full volume.
//!
//! The report has a table for each Redis, with a row for each event. These lines appear below the
//! event's row.

use redis_conformance_manifest::Vocabulary;
use redis_conformance_observation::{
    capacity::{format_duration, format_size},
    events::FilledResource,
};
use redis_conformance_verdicts::survival::{Capacity, Event, WhenFull};

/// Returns a line for each thing that was measured.
pub(super) fn lines(event: Event, capacity: &Capacity, words: &Vocabulary) -> Vec<String> {
    let data_size = format_size(capacity.full_data_set_bytes());
    let mut lines = Vec::new();
    match event.traits().fills {
        Some(FilledResource::Memory) => {
            lines.extend(describe_when_full(capacity, "when it is full"));
            lines.extend(describe_peak_memory(capacity));
        }
        Some(FilledResource::Volume) => {
            lines.push(describe_claim_size(capacity, &data_size, words));
            lines.extend(describe_when_full(capacity, "on a full volume"));
            lines.extend(describe_probes(capacity, "meanwhile"));
        }
        Some(FilledResource::DataSet) => {
            if let (Some(cpu), Some(grace)) = (capacity.save_cpu_ms, capacity.grace_ms) {
                lines.push(format!(
                    "saving {data_size} takes {} of CPU time; the grace period is {}",
                    format_duration(cpu),
                    format_duration(grace)
                ));
            }
            if let Some(cpu) = capacity.load_cpu_ms {
                lines.push(format!(
                    "loading {data_size} takes {} of CPU time",
                    format_duration(cpu)
                ));
            }
            lines.extend(describe_probes(capacity, "while it loads"));
        }
        // The event fills nothing. It may have dropped data that was not yet synced to disk.
        None => match capacity.dropped_bytes {
            Some(0) => lines.push("everything had been synced".to_owned()),
            Some(bytes) => lines.push(format!("{} had not been synced", format_size(bytes))),
            None => {}
        },
    }

    if capacity.predicted_for_bytes.is_some() {
        let sample = format_size(capacity.data_bytes);
        lines.push(format!(
            "predicted from a sample of {sample}: {data_size} exceeds --data-budget"
        ));
    }
    lines
}

/// Describes how Redis behaves at the limit, or returns `None` if that is unknown. `when` begins
/// the sentence, such as `on a full volume`.
fn describe_when_full(capacity: &Capacity, when: &str) -> Option<String> {
    let mut actions: Vec<String> = Vec::new();
    match capacity.when_full? {
        WhenFull::Evicts => actions.push("evicts keys".into()),
        WhenFull::Refuses => {
            let code = capacity.reply.as_deref().and_then(|reply| reply.split(' ').next());
            actions.push(format!("refuses writes with {}", code.unwrap_or("an error")));
        }
        WhenFull::Continues => actions.push("accepts writes that it cannot save".into()),
        WhenFull::Ends if capacity.exit.is_none() => actions.push("ends".into()),
        // The exit is described below.
        WhenFull::Ends => {}
    }

    if let Some((_reason, code)) = &capacity.exit {
        if capacity.is_oom_killed() {
            actions.push("is OOM-killed".into());
        } else {
            actions.push(format!("exits with {code}"));
        }
    }
    Some(format!("{when}, Redis {}", actions.join(", then ")))
}

/// Describes the peak memory use, or returns `None` if it was not measured.
fn describe_peak_memory(capacity: &Capacity) -> Option<String> {
    let peak = format_size(capacity.peak_memory_bytes?);
    let at_least = if capacity.exit.is_some() { "at least " } else { "" };
    let limit = match capacity.memory_limit_bytes {
        Some(bytes) => format!(" of {}", format_size(bytes)),
        None => String::new(),
    };
    let save = match capacity.writes_during_save {
        Some(writes) => format!("; {writes} writes during the save, up to 1,000/s"),
        None => String::new(),
    };
    Some(format!("peak memory {at_least}{peak}{limit}{save}"))
}

/// Says whether the data fits the PersistentVolumeClaim. `data_size` is already formatted.
fn describe_claim_size(capacity: &Capacity, data_size: &str, words: &Vocabulary) -> String {
    match (capacity.claim_bytes, capacity.peak_disk_bytes) {
        (Some(describe_claim_size), Some(peak)) => {
            format!(
                "{data_size} of data and its rewrite take {} of {}",
                format_size(peak),
                format_size(describe_claim_size)
            )
        }
        (Some(describe_claim_size), None) => {
            format!("the {} of {} is TOO SMALL", words.claim, format_size(describe_claim_size))
        }
        (None, _) => words.fill(
            "the volume's size was not tested: that needs a {claim}, and maxmemory or \
             --data-size",
        ),
    }
}

/// Says which of the container's probes pass, or returns `None` if no probe's result is known.
/// `when` begins the sentence, such as `while it loads`.
fn describe_probes(capacity: &Capacity, when: &str) -> Option<String> {
    let mut results = Vec::new();
    for probe in &capacity.probes {
        if let Some(passes) = probe.passes {
            let result = if passes { "passes" } else { "fails" };
            results.push(format!("the {} probe {result}", probe.kind));
        }
    }

    if results.is_empty() {
        return None;
    }
    Some(format!("{when}, {}", results.join(", ")))
}
