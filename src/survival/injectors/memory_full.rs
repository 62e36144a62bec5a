//! Injects the event `memory-full`.

use crate::survival::{
    Error, Result, WhenFull,
    capacity::size,
    run::{Filled, Run, Save},
};

pub(super) async fn inject(run: &Run) -> Result {
    let (master, limits) = (run.master(), run.read_limits().await?);
    let Some(full) = limits.maxmemory_bytes.into_iter().chain(limits.memory_limit_bytes).min()
    else {
        run.skip(
            "it has neither maxmemory nor a memory limit, so it grows until its node is out of \
             memory"
                .into(),
        );
        return Ok(());
    };
    if limits.memory_limit_bytes.is_some() {
        run.target().enforce_memory_limits().await?;
    }
    let bytes = run.reserve(full, 3).await?;
    if bytes < full {
        run.configure(&master, "maxmemory", bytes).await?;
    }
    run.begin_fault(std::slice::from_ref(&master), "is full");
    let filled = run.fill(&master, bytes + bytes / 4 + (16 << 20)).await?;
    let when_full = match &filled {
        Filled::Evicting => WhenFull::Evicts,
        Filled::Refused(reply) if reply.starts_with("OOM") => WhenFull::Refuses,
        Filled::Ended => WhenFull::Ends,
        Filled::Refused(reply) => {
            return Err(Error::Undecided(format!(
                "Redis refused data before it was full: {reply}"
            )));
        }
        Filled::Done => {
            return Err(Error::Undecided(format!(
                "Redis took more than {} and reached no limit",
                size(bytes)
            )));
        }
    };
    run.measure(|capacity| {
        (capacity.when_full, capacity.reply) = (Some(when_full), filled.reply());
    });
    if when_full == WhenFull::Ends {
        return Ok(());
    }
    // A volatile policy refuses writes too, once it has evicted every key that expires.
    let is_volatile = run.observation.borrow().shards[0]
        .config
        .get("maxmemory-policy")
        .is_none_or(|policy| policy.starts_with("volatile"));
    if when_full == WhenFull::Refuses || is_volatile {
        run.make_room(&master).await?;
    }
    let persistence = run.observation.borrow().shards[0].persistence.clone();
    // A replica that connects makes its master save too.
    let save = match (
        persistence.append_only,
        persistence.snapshots || run.view().replicas().next().is_some(),
    ) {
        (true, _) => Save::Rewrite,
        (false, true) => Save::Snapshot,
        (false, false) => return Ok(()),
    };
    let has_failed = run.save(&master, save, true).await?.is_some_and(|saved| !saved.succeeded);
    run.measure(|capacity| capacity.save_failed = has_failed);
    Ok(())
}
