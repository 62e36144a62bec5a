//! Injects the event `disk-full`.
//!
//! The event first measures whether a full data set and its rewrite fit into the
//! PersistentVolumeClaim. It then takes all free space away, records how Redis and its probes
//! react, and gives the space back.
//!
//! If the full data set exceeds the data budget, a smaller sample is written and the measurements
//! are scaled up.

use crate::{
    Result, SurvivalError,
    run::{FillOutcome, SaveKind, SurvivalRun, budget, faults, fill, info, probes},
};
use redis_conformance_base::{wait, wait::Poll};
use redis_conformance_observation::{
    capacity::{WhenFull, scale},
    persistence::PersistenceSetup,
    view::Member,
};
use redis_conformance_target::Volume;
use std::{cell::Cell, time::Duration};

/// The size of the volume after the space is given back: 1 TiB.
const AMPLE_BYTES: u64 = 1 << 40;
/// How many bytes of the data budget one byte of Redis data uses. The data files count too, because
/// the test keeps this volume in memory.
const COST_PER_BYTE: u64 = 5;
/// How often the used space is read while Redis writes.
const SAMPLING_INTERVAL: Duration = Duration::from_millis(10);

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let master = run.master();
    let persistence = run.observation().shards[0].persistence.clone();
    let writes_files = persistence.append_only || persistence.snapshots;
    if persistence.volume.is_none() || !writes_files {
        run.recorder.skip_event("Redis writes nothing to a volume");
        return Ok(());
    }

    let container = run.deployment.container(&master);
    let volume = run.target().volume(&container, &persistence.directory).await?;
    let limits = info::record_memory_limits(run).await?;
    faults::begin_fault(run, std::slice::from_ref(&master), "has a full volume");

    let disk = MasterDisk { run, master, persistence, volume };
    // The first measurement is left out unless both sizes are known.
    if let Some(data_bytes) = budget::data_size(&run.plan, &limits)
        && let Some(claim_bytes) = info::claim_size(&run.plan, &run.deployment, &disk.master)
    {
        disk.measure_peak_usage(data_bytes, claim_bytes).await?;
    }

    let when_full = disk.test_full_volume().await?;
    run.recorder.update_capacity(|capacity| capacity.when_full = Some(when_full));

    disk.give_space_back().await
}

/// The volume on which the master keeps its data.
struct MasterDisk<'r> {
    run: &'r SurvivalRun,
    master: Member,
    persistence: PersistenceSetup,
    volume: Box<dyn Volume>,
}

/// How a running Redis answers writes once its volume is full.
enum FullDiskReaction {
    /// It refuses writes with this `MISCONF` error.
    Refuses(String),
    /// It keeps accepting writes, although it cannot save them.
    Continues,
}

impl MasterDisk<'_> {
    /// Writes and saves a data set, and records the most space that its files took.
    ///
    /// `data_bytes` is the size of a full data set, and `claim_bytes` that of the claim. If the
    /// data budget allows only a sample, the volume shrinks by the same factor: a tenth of the data
    /// is written to a tenth of the claim.
    async fn measure_peak_usage(&self, data_bytes: u64, claim_bytes: u64) -> Result {
        let sample_bytes = budget::reserve(self.run, data_bytes, COST_PER_BYTE).await?;
        let scaled_claim_bytes = scale(claim_bytes, sample_bytes, data_bytes);
        self.volume.resize(scaled_claim_bytes)?;

        // The used space is polled while Redis writes. This polling ends only if it fails.
        let peak_bytes = Cell::new(0);
        let usage_polling = wait::poll(SAMPLING_INTERVAL, async || {
            peak_bytes.set(peak_bytes.get().max(self.volume.used()?));
            // `wait::poll` slows down while the message stays the same. With the peak as the
            // message, it stays fast while the files grow.
            let message = peak_bytes.get().to_string();
            Ok(Poll::Pending(message, Duration::ZERO))
        });
        let fits = tokio::select! {
            fits = self.try_fill_and_save(sample_bytes) => fits?,
            // `watched(drop, ..)` hides this wait from the progress display.
            failure = wait::watched(drop, usage_polling) => return failure,
        };

        self.run.recorder.update_capacity(|capacity| {
            capacity.claim_bytes = Some(claim_bytes);
            capacity.peak_disk_bytes = fits.then(|| capacity.at_full_size(peak_bytes.get()));
        });
        Ok(())
    }

    /// Fills Redis with `bytes` of data and makes it save. Returns whether the volume has room for
    /// the data, and for each file that replaces an older one.
    async fn try_fill_and_save(&self, bytes: u64) -> Result<bool> {
        match fill::up_to(self.run, &self.master, bytes).await? {
            FillOutcome::Done | FillOutcome::Evicting => {}
            // `MISCONF` is the error of a Redis that cannot write its files. Another error, such as
            // `OOM`, says nothing about the volume.
            FillOutcome::Refused(reply) if !reply.starts_with("MISCONF") => {
                return Err(SurvivalError::Undecided(format!("Redis refused data: {reply}")));
            }
            // Redis has exited or replied `MISCONF`, so the data does not fit.
            outcome => {
                self.run
                    .recorder
                    .update_capacity(|capacity| capacity.reply = outcome.refusal_reply());
                return Ok(false);
            }
        }

        // The first snapshot creates the file that a later one has to replace.
        if self.persistence.snapshots && !self.try_save(SaveKind::Snapshot).await? {
            return Ok(false);
        }

        // This save replaces an older file, so the volume must hold both for a while.
        let replacing_save =
            if self.persistence.append_only { SaveKind::Rewrite } else { SaveKind::Snapshot };
        self.try_save(replacing_save).await
    }

    /// Makes Redis save, and returns whether that succeeded.
    async fn try_save(&self, kind: SaveKind) -> Result<bool> {
        let overwrites_keys = false;
        let saved = fill::save(self.run, &self.master, kind, overwrites_keys).await?;
        Ok(saved.is_some_and(|saved| saved.succeeded))
    }

    /// Takes all free space away until Redis has noticed, and returns how Redis reacts. If the
    /// liveness probe then fails, the volume stays full until the kubelet restarts Redis.
    async fn test_full_volume(&self) -> Result<WhenFull> {
        let run = self.run;
        self.take_free_space()?;

        // Without an append-only file, Redis notices the full volume only when a snapshot fails. So
        // one is started here, and it is expected to fail.
        if !self.persistence.append_only && self.try_save(SaveKind::Snapshot).await? {
            return Err(SurvivalError::Undecided("Redis saved a snapshot on a full volume".into()));
        }

        let awaited = "Redis to notice that its volume is full";
        let reaction = info::poll_process_until(run, &self.master, awaited, async |current, _| {
            self.poll_reaction(current)
        })
        .await?;
        let (when_full, reply) = match reaction {
            Some(FullDiskReaction::Refuses(reply)) => (WhenFull::Refuses, Some(reply)),
            Some(FullDiskReaction::Continues) => (WhenFull::Continues, None),
            // The Redis process has exited.
            None => return Ok(WhenFull::Ends),
        };

        // The result of a probe counts only if the volume is still full afterwards. It always is,
        // because the space is given back later.
        let is_still_full = true;
        let probes =
            probes::try_all(&run.deployment, &self.master, async || Ok(is_still_full)).await?;
        let fails_liveness = run.recorder.update_capacity(|capacity| {
            capacity.reply = reply;
            capacity.probes = probes;
            capacity.probe("liveness").is_some_and(|probe| probe.passes == Some(false))
        });
        if fails_liveness {
            // The poll never has a result, so this returns when the process ends.
            let awaited = "the liveness probe to restart Redis";
            info::poll_process_until(run, &self.master, awaited, async |_, _| Ok(None::<()>))
                .await?;
        }
        Ok(when_full)
    }

    /// Returns how the master reacts to the full volume, or `None` if that is not known yet.
    fn poll_reaction(&self, master: &Member) -> Result<Option<FullDiskReaction>> {
        // Redis deletes replaced files in the background, which frees space again.
        self.take_free_space()?;

        let Some(redis) = master.redis() else { return Ok(None) };
        // `refuses` holds the error with which Redis answers a write, if there is one.
        match &redis.refuses {
            Some(reply) if reply.starts_with("MISCONF") => {
                Ok(Some(FullDiskReaction::Refuses(reply.clone())))
            }
            // Keep waiting until a write to the append-only file fails.
            _ if self.persistence.append_only => Ok(None),
            // A snapshot has failed already, and Redis ignores that, as it does with
            // `stop-writes-on-bgsave-error no`.
            _ => Ok(Some(FullDiskReaction::Continues)),
        }
    }

    /// Shrinks the volume to the size of its files. Asking for 0 bytes does that, because `resize`
    /// never goes below the bytes in use.
    fn take_free_space(&self) -> Result {
        self.volume.resize(0)?;
        Ok(())
    }

    async fn give_space_back(&self) -> Result {
        self.volume.resize(AMPLE_BYTES)?;
        if self.persistence.snapshots {
            // Only a snapshot that succeeds ends `MISCONF`, and the next save point may be an hour
            // away.
            self.try_save(SaveKind::Snapshot).await?;
        }
        Ok(())
    }
}
