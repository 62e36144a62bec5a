//! Injects the event `disk-full`.

use crate::{
    base::{wait, wait::Poll},
    survival::{
        Error, Result, WhenFull,
        capacity::scale,
        persistence::Persistence,
        run::{Filled, Run, Save},
        view::Member,
    },
    targets::Volume,
};
use std::{cell::Cell, time::Duration};

/// The size of the volume when space has returned.
const AMPLE: u64 = 1 << 40;

pub(super) async fn inject(run: &Run) -> Result {
    let (master, persistence) =
        (run.master(), run.observation.borrow().shards[0].persistence.clone());
    if persistence.volume.is_none() || !persistence.append_only && !persistence.snapshots {
        run.skip("Redis writes nothing to a volume".into());
        return Ok(());
    }
    let volume =
        run.target().volume(&run.deployment.container(&master), &persistence.directory).await?;
    let limits = run.read_limits().await?;
    run.begin_fault(std::slice::from_ref(&master), "has a full volume");
    if let Some((data, claim)) = run.data_size(&limits).zip(run.claim_size(&master)) {
        // The files are in memory here.
        let bytes = run.reserve(data, 5).await?;
        volume.resize(scale(claim, bytes, data))?;
        let peak = Cell::new(0);
        let sampling = wait::poll(Duration::from_millis(10), async || {
            peak.set(peak.get().max(volume.used()?));
            Ok(Poll::Pending(peak.get().to_string(), Duration::ZERO))
        });
        let fits = tokio::select! {
            fits = holds_data_set(run, &master, &persistence, bytes) => fits?,
            failed = wait::watched(drop, sampling) => return failed,
        };
        run.measure(|capacity| {
            (capacity.claim_bytes, capacity.peak_disk_bytes) =
                (Some(claim), fits.then(|| capacity.at_full_size(peak.get())));
        });
    }
    let when_full = keep_full(run, &master, volume.as_ref(), &persistence).await?;
    run.measure(|capacity| capacity.when_full = Some(when_full));
    volume.resize(AMPLE)?;
    if persistence.snapshots {
        // Only a snapshot that succeeds ends `MISCONF`, and the next save point may be an hour
        // away.
        run.save(&master, Save::Snapshot, false).await?;
    }
    Ok(())
}

/// Whether the volume takes the data, and each file that replaces an older one.
async fn holds_data_set(
    run: &Run,
    master: &Member,
    persistence: &Persistence,
    bytes: u64,
) -> Result<bool> {
    match run.fill(master, bytes).await? {
        Filled::Done | Filled::Evicting => {}
        Filled::Refused(reply) if !reply.starts_with("MISCONF") => {
            return Err(Error::Undecided(format!("Redis refused data: {reply}")));
        }
        filled => {
            run.measure(|capacity| capacity.reply = filled.reply());
            return Ok(false);
        }
    }
    let (snapshot, rewrite) = (
        persistence.snapshots.then_some(Save::Snapshot),
        persistence.append_only.then_some(Save::Rewrite),
    );
    for save in [snapshot, rewrite.or(snapshot)].into_iter().flatten() {
        if !run.save(master, save, false).await?.is_some_and(|saved| saved.succeeded) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Takes all free space until Redis has noticed. If the liveness probe then fails, the volume stays
/// full until the kubelet acts.
async fn keep_full(
    run: &Run,
    master: &Member,
    volume: &dyn Volume,
    persistence: &Persistence,
) -> Result<WhenFull> {
    volume.resize(0)?;
    if !persistence.append_only
        && run.save(master, Save::Snapshot, false).await?.is_some_and(|saved| saved.succeeded)
    {
        return Err(Error::Undecided("Redis saved a snapshot on a full volume".into()));
    }
    let refusal =
        run.while_it_runs(master, "Redis to notice that its volume is full", async |now, _| {
            // Redis deletes replaced files in the background.
            volume.resize(0)?;
            let refusal = now
                .redis()
                .map(|redis| redis.refuses.clone().filter(|reply| reply.starts_with("MISCONF")));
            Ok(refusal.filter(|refusal| refusal.is_some() || !persistence.append_only))
        });
    let Some(refusal) = refusal.await? else { return Ok(WhenFull::Ends) };
    let probes = run.try_probes(master, async || Ok(true)).await?;
    let when_full = if refusal.is_some() { WhenFull::Refuses } else { WhenFull::Continues };
    let is_doomed = run.measure(|capacity| {
        (capacity.reply, capacity.probes) = (refusal, probes);
        capacity.probe("liveness").is_some_and(|probe| probe.passes == Some(false))
    });
    if is_doomed {
        run.while_it_runs(master, "the liveness probe to restart Redis", async |_, _| {
            Ok(None::<()>)
        })
        .await?;
    }
    Ok(when_full)
}
