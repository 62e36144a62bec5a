//! Injects the event `memory-full`.
//!
//! The event fills the master to `maxmemory` or to its container's memory limit, and records how
//! Redis reacts. If Redis survives, it then has to save while keys are overwritten.
//!
//! If a full Redis would exceed the data budget, the event lowers `maxmemory` and writes a smaller
//! sample.

use crate::{
    Result, SurvivalError,
    run::{FillOutcome, SaveKind, SurvivalRun, budget, faults, fill, info},
};
use redis_conformance_observation::{
    capacity::{WhenFull, format_size},
    view::Member,
};

/// How many bytes of the data budget one byte of Redis data uses.
const COST_PER_BYTE: u64 = 3;
/// Filling gives up when the data exceeds the limit by a quarter, plus this margin.
const OVERFILL_MARGIN_BYTES: u64 = 16 << 20;

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let master = run.master();
    let limits = info::record_memory_limits(run).await?;
    let lowest_limit =
        [limits.maxmemory_bytes, limits.memory_limit_bytes].into_iter().flatten().min();
    let Some(full_bytes) = lowest_limit else {
        run.recorder.skip_event(run.plan.set.words().fill(
            "it has neither maxmemory nor a memory limit, so it grows until its {node} is out of \
             memory",
        ));
        return Ok(());
    };

    if limits.memory_limit_bytes.is_some() {
        run.target().enforce_memory_limits().await?;
    }
    // If the data budget allows only a sample, Redis must be full at the size of the sample.
    let limit_bytes = budget::reserve(run, full_bytes, COST_PER_BYTE).await?;
    if limit_bytes < full_bytes {
        info::set_config(&run.deployment, &master, "maxmemory", limit_bytes).await?;
    }

    faults::begin_fault(run, std::slice::from_ref(&master), "is full");
    let when_full = fill_to_limit(run, &master, limit_bytes).await?;
    let has_redis_exited = when_full == WhenFull::Ends;
    if has_redis_exited {
        return Ok(());
    }

    // The save below needs a Redis that accepts writes. With a `volatile-*` policy, Redis refuses
    // writes too, once it has evicted every key that expires.
    if when_full == WhenFull::Refuses || may_have_volatile_policy(run) {
        fill::make_room(run, &master).await?;
    }
    save_under_load(run, &master).await
}

/// Writes until Redis reaches a limit. Records and returns how Redis reacts.
async fn fill_to_limit(run: &SurvivalRun, master: &Member, limit_bytes: u64) -> Result<WhenFull> {
    let max_bytes = limit_bytes + limit_bytes / 4 + OVERFILL_MARGIN_BYTES;
    let outcome = fill::up_to(run, master, max_bytes).await?;

    let when_full = match &outcome {
        FillOutcome::Evicting => WhenFull::Evicts,
        FillOutcome::Refused(reply) if reply.starts_with("OOM") => WhenFull::Refuses,
        FillOutcome::Ended => WhenFull::Ends,
        FillOutcome::Refused(reply) => {
            let message = format!("Redis refused data before it was full: {reply}");
            return Err(SurvivalError::Undecided(message));
        }
        FillOutcome::Done => {
            let message =
                format!("Redis took more than {} and reached no limit", format_size(limit_bytes));
            return Err(SurvivalError::Undecided(message));
        }
    };

    run.recorder.update_capacity(|capacity| {
        capacity.when_full = Some(when_full);
        capacity.reply = outcome.refusal_reply();
    });
    Ok(when_full)
}

/// Whether `maxmemory-policy` is one of the `volatile-*` policies, or is not known.
fn may_have_volatile_policy(run: &SurvivalRun) -> bool {
    let observation = run.observation();
    let policy = observation.shards[0].config.get("maxmemory-policy");
    policy.is_none_or(|policy| policy.starts_with("volatile"))
}

/// Makes Redis save while keys are overwritten, and records whether the save failed. Does nothing
/// if this Redis never saves.
async fn save_under_load(run: &SurvivalRun, master: &Member) -> Result {
    let persistence = run.observation().shards[0].persistence.clone();
    // A replica that connects makes its master save too.
    let takes_snapshots = persistence.snapshots || run.view().replicas().next().is_some();
    let kind = if persistence.append_only {
        SaveKind::Rewrite
    } else if takes_snapshots {
        SaveKind::Snapshot
    } else {
        return Ok(());
    };

    let overwrites_keys = true;
    let saved = fill::save(run, master, kind, overwrites_keys).await?;
    let has_failed = saved.is_some_and(|saved| !saved.succeeded);
    run.recorder.update_capacity(|capacity| capacity.save_failed = has_failed);
    Ok(())
}
