//! Injects the event `restart-at-capacity`.

use crate::{
    base::wait::Poll,
    survival::{
        Error, Result,
        capacity::scale,
        fault,
        fault::Deletion,
        run::{Filled, Run, Save},
        view::{Member, State, View},
    },
};

/// The final snapshot cannot report its CPU time, so an earlier one of this size does.
const TIMED_BYTES: u64 = 64 << 20;
/// The kubelet waits at least this long after SIGTERM.
const LEAST_GRACE_MS: u64 = 2000;

pub(super) async fn inject(run: &Run) -> Result {
    let (master, persistence) =
        (run.master(), run.observation.borrow().shards[0].persistence.clone());
    if !persistence.append_only && !persistence.snapshots && run.view().replicas().next().is_none()
    {
        run.skip("Redis writes nothing to disk, so a restart has nothing to save or load".into());
        return Ok(());
    }
    let Some(full) = run.data_size(&run.read_limits().await?) else {
        run.skip(
            "it has neither maxmemory nor a memory limit: name the size of your data with \
             --data-size"
                .into(),
        );
        return Ok(());
    };
    let bytes = run.reserve(full, 3).await?;
    let mut is_up = fill(run, &master, bytes.min(TIMED_BYTES)).await?;
    if is_up && persistence.snapshots {
        let cpu_ms = run
            .save(&master, Save::Snapshot, false)
            .await?
            .filter(|saved| saved.succeeded)
            .map(|saved| saved.cpu_ms);
        let grace_ms = (fault::grace_period(&run.deployment.pod(&master).json).as_secs() * 1000)
            .max(LEAST_GRACE_MS);
        run.measure(|capacity| {
            (capacity.save_cpu_ms, capacity.grace_ms) =
                (cpu_ms.map(|ms| scale(ms, full, capacity.data_bytes)), Some(grace_ms));
        });
    }
    is_up = is_up && fill(run, &master, bytes).await?;
    if !is_up {
        run.begin_fault(std::slice::from_ref(&master), "is filled");
        return Ok(());
    }
    let (victims, before) = (run.victims(), run.view());
    let victim = victims
        .iter()
        .find(|victim| victim.uid == master.uid)
        .or(victims.first())
        .unwrap_or(&master);
    run.begin_fault(std::slice::from_ref(victim), "is deleted with a full data set");
    run.delete(std::slice::from_ref(victim), Deletion::InOrder).await?;
    watch_loading(run, victim, &before).await
}

/// Returns whether Redis still runs.
async fn fill(run: &Run, master: &Member, bytes: u64) -> Result<bool> {
    match run.fill(master, bytes).await? {
        Filled::Refused(reply) => Err(Error::Undecided(format!("Redis refused data: {reply}"))),
        filled => Ok(filled != Filled::Ended),
    }
}

/// Follows the pod that replaces `old` until it has loaded or is restarted. Records the CPU time of
/// loading, and what the probes say.
async fn watch_loading(run: &Run, old: &Member, before: &View) -> Result {
    let is_new = |member: &&Member| {
        (&member.workload, &member.container) == (&old.workload, &old.container)
            && before.members.iter().all(|known| known.uid != member.uid)
    };
    let (keys, mut loaded, mut progress) = (run.filled_keys(), 0, run.progress());
    run.watch(async |view| {
        progress.record(view);
        let Some(new) = view.members.iter().find(is_new) else {
            let until = progress.advanced_ms + run.timeouts.slack / 2;
            return Ok(if view.at_ms < until {
                run.awaiting(format!("a pod to replace {}", old.pod), until)
            } else {
                Poll::Ready(())
            });
        };
        if new.restarts > 0 && new.last_exit.is_some() {
            run.measure(|capacity| capacity.exit.clone_from(&new.last_exit));
            return Ok(Poll::Ready(()));
        }
        let is_loading = matches!(&new.state, State::Silent(why) if why.contains("LOADING"));
        let info = if is_loading || new.answers() { run.info(new).await? } else { None };
        // With fewer keys, the start of the process would dominate the time.
        if let Some(info) = info.filter(|info| info.keys() > loaded.max(keys / 20)) {
            loaded = info.keys();
            run.measure(|capacity| {
                capacity.load_cpu_ms =
                    Some(capacity.at_full_size(scale(info.cpu_ms(""), keys.max(loaded), loaded)));
            });
        }
        if (is_loading || new.answers()) && run.measure(|capacity| capacity.probes.is_empty()) {
            let probes = run
                .try_probes(new, async || {
                    Ok(run.info(new).await?.is_some_and(|info| info.number("loading") == 1))
                })
                .await?;
            run.measure(|capacity| capacity.probes = probes);
        }
        let until = progress.member_deadline(new, &run.timeouts);
        // A new text keeps the polls frequent.
        Ok(if new.answers() || view.at_ms > until {
            Poll::Ready(())
        } else {
            run.awaiting(format!("{} to load: {loaded} keys", new.pod), until)
        })
    })
    .await
}
