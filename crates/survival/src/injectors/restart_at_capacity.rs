//! Injects the event `restart-at-capacity`: a pod is deleted while Redis holds a full data set.
//!
//! The event measures the CPU time of saving and of loading that data, so that the checks can
//! compare these times with the pod's grace period and with its probes.
//!
//! If the full data set exceeds the data budget, a smaller sample is written and the measurements
//! are scaled up.

use crate::{
    Result, SurvivalError,
    deadline::WaitProgress,
    fault,
    fault::Deletion,
    run::{FillOutcome, SaveKind, SurvivalRun, budget, faults, fill, info, probes},
};
use redis_conformance_base::wait::Poll;
use redis_conformance_observation::{
    capacity::scale,
    view::{HealthView, Member, MemberState},
};

/// How many bytes of the data budget one byte of Redis data uses.
const COST_PER_BYTE: u64 = 3;
/// The size of the data at which a snapshot is timed. The snapshot that Redis takes at shutdown
/// cannot report its CPU time, so this earlier one is measured instead.
const TIMED_SNAPSHOT_BYTES: u64 = 64 << 20;
/// The kubelet waits at least this long after SIGTERM.
const MIN_GRACE_MS: u64 = 2000;

pub(super) async fn inject(run: &SurvivalRun) -> Result {
    let master = run.master();
    let persistence = run.observation().shards[0].persistence.clone();
    let writes_files = persistence.append_only || persistence.snapshots;
    // With a replica there is data to load even without files: a new pod gets it by replication.
    if !writes_files && run.view().replicas().next().is_none() {
        run.recorder
            .skip_event("Redis writes nothing to disk, so a restart has nothing to save or load");
        return Ok(());
    }

    let limits = info::record_memory_limits(run).await?;
    let Some(full_bytes) = budget::data_size(&run.plan, &limits) else {
        run.recorder.skip_event(
            "it has neither maxmemory nor a memory limit: name the size of your data with \
             --data-size",
        );
        return Ok(());
    };
    let sample_bytes = budget::reserve(run, full_bytes, COST_PER_BYTE).await?;

    let is_running =
        fill_in_two_stages(run, &master, sample_bytes, full_bytes, persistence.snapshots).await?;
    if !is_running {
        // Redis exited while it was filled, so the filling itself is recorded as the fault.
        faults::begin_fault(run, std::slice::from_ref(&master), "is filled");
        return Ok(());
    }

    delete_and_watch_loading(run, &master).await
}

/// Fills the master up to `sample_bytes`. If Redis saves snapshots, one is timed after the first
/// [`TIMED_SNAPSHOT_BYTES`]. Returns whether Redis still runs.
async fn fill_in_two_stages(
    run: &SurvivalRun,
    master: &Member,
    sample_bytes: u64,
    full_bytes: u64,
    saves_snapshots: bool,
) -> Result<bool> {
    let is_running = fill(run, master, sample_bytes.min(TIMED_SNAPSHOT_BYTES)).await?;
    if !is_running {
        return Ok(false);
    }

    if saves_snapshots {
        time_snapshot(run, master, full_bytes).await?;
    }
    fill(run, master, sample_bytes).await
}

/// Fills the master up to `bytes`. Returns whether Redis still runs.
async fn fill(run: &SurvivalRun, master: &Member, bytes: u64) -> Result<bool> {
    match fill::up_to(run, master, bytes).await? {
        FillOutcome::Refused(reply) => {
            Err(SurvivalError::Undecided(format!("Redis refused data: {reply}")))
        }
        FillOutcome::Done | FillOutcome::Evicting => Ok(true),
        FillOutcome::Ended => Ok(false),
    }
}

/// Takes a snapshot. Records its CPU time, scaled to `full_bytes`, and the pod's grace period.
async fn time_snapshot(run: &SurvivalRun, master: &Member, full_bytes: u64) -> Result {
    let overwrites_keys = false;
    let saved = fill::save(run, master, SaveKind::Snapshot, overwrites_keys).await?;
    let cpu_ms = saved.filter(|saved| saved.succeeded).map(|saved| saved.cpu_ms);

    let grace_period = fault::grace_period(&run.deployment.pod(master).json);
    let grace_ms = (grace_period.as_secs() * 1000).max(MIN_GRACE_MS);

    run.recorder.update_capacity(|capacity| {
        capacity.save_cpu_ms = cpu_ms.map(|ms| scale(ms, full_bytes, capacity.data_bytes));
        capacity.grace_ms = Some(grace_ms);
    });
    Ok(())
}

/// Deletes one of the pods that the event may hit, preferably the master's. Then follows the new
/// pod until its Redis has loaded the data or is restarted.
async fn delete_and_watch_loading(run: &SurvivalRun, master: &Member) -> Result {
    // These are the masters of the workload under test, or one replica if it has no master.
    let victims = faults::victims(run);
    let view_before = run.view();
    let master_as_victim = victims.iter().find(|victim| victim.uid == master.uid);
    let victim = master_as_victim.or(victims.first()).unwrap_or(master);

    faults::begin_fault(run, std::slice::from_ref(victim), "is deleted with a full data set");
    faults::delete(run, std::slice::from_ref(victim), Deletion::InOrder).await?;

    let mut loading = LoadingWatch {
        run,
        deleted: victim,
        before: &view_before,
        total_keys: run.filling.keys(),
        loaded_keys: 0,
        progress: run.new_wait_progress(),
    };
    run.watch(async |view| loading.poll(view).await).await
}

/// Follows the pod that replaces a deleted one. Records the CPU time of loading, and the results of
/// the pod's probes while Redis loads.
struct LoadingWatch<'r> {
    run: &'r SurvivalRun,
    deleted: &'r Member,
    /// The state of all Redis and Sentinel containers before the deletion.
    before: &'r HealthView,
    /// The number of keys that the new Redis has to load.
    total_keys: u64,
    /// The number of keys at the last measurement.
    loaded_keys: u64,
    /// Tracks the milestones that the new pod reaches as it starts. The deadlines of the wait are
    /// derived from them.
    progress: WaitProgress,
}

impl LoadingWatch<'_> {
    /// Takes the measurements that are possible in this `view`. Returns `Ready` when the new Redis
    /// answers or has restarted, or when the time is up.
    async fn poll(&mut self, view: &HealthView) -> Result<Poll<()>> {
        let run = self.run;
        self.progress.record(view);

        let Some(replacement) = view.members.iter().find(|member| self.is_replacement(member))
        else {
            let deadline_ms = self.progress.last_milestone_ms + run.timeouts.margin_ms / 2;
            if view.at_ms < deadline_ms {
                let awaited = format!("a pod to replace {}", self.deleted.pod);
                return Ok(run.keep_waiting(awaited, deadline_ms));
            }
            return Ok(Poll::Ready(()));
        };
        // The new Redis ended before it had loaded, for example because its liveness probe gave up.
        if replacement.restarts > 0 && replacement.last_exit.is_some() {
            run.recorder
                .update_capacity(|capacity| capacity.exit.clone_from(&replacement.last_exit));
            return Ok(Poll::Ready(()));
        }

        // A Redis that only replies `LOADING` has the state `Silent`, with that error as the
        // reason.
        let is_loading =
            matches!(&replacement.state, MemberState::Silent(why) if why.contains("LOADING"));
        if is_loading || replacement.answers() {
            self.record_load_time(replacement).await?;
            record_probes(run, replacement).await?;
        }

        let deadline_ms = self.progress.member_deadline(replacement, &run.timeouts);
        if replacement.answers() || view.at_ms > deadline_ms {
            return Ok(Poll::Ready(()));
        }
        // Polling slows down while this message stays the same. The number of keys makes the
        // message change, and so keeps the polls frequent.
        let awaited = format!("{} to load: {} keys", replacement.pod, self.loaded_keys);
        Ok(run.keep_waiting(awaited, deadline_ms))
    }

    fn is_replacement(&self, member: &Member) -> bool {
        let has_same_role =
            member.workload == self.deleted.workload && member.container == self.deleted.container;
        has_same_role && self.before.members.iter().all(|old| old.uid != member.uid)
    }

    /// Extrapolates the CPU time of loading from the keys that are loaded so far.
    async fn record_load_time(&mut self, member: &Member) -> Result {
        let Some(info) = info::read(&self.run.deployment, member).await? else { return Ok(()) };

        // A measurement needs more keys than the last one, and more than 5% of all keys. With
        // fewer, the start of the process would dominate the time.
        let min_keys = self.total_keys / 20;
        let keys = info.keys();
        if keys <= self.loaded_keys.max(min_keys) {
            return Ok(());
        }
        self.loaded_keys = keys;

        // The empty suffix selects the CPU time of Redis itself, without its child processes.
        let cpu_ms_so_far = info.cpu_ms("");
        // Scale up twice: from the loaded keys to all keys of the sample, and from the sample to
        // the full data set.
        let sample_cpu_ms = scale(cpu_ms_so_far, self.total_keys.max(keys), keys);
        self.run.recorder.update_capacity(|capacity| {
            capacity.load_cpu_ms = Some(capacity.at_full_size(sample_cpu_ms));
        });
        Ok(())
    }
}

/// Runs the member's probes and records their results, unless some are recorded already. A result
/// counts only if Redis is still loading afterwards.
async fn record_probes(run: &SurvivalRun, member: &Member) -> Result {
    // This first call only reads the measurements.
    let needs_probes = run.recorder.update_capacity(|capacity| capacity.probes.is_empty());
    if needs_probes {
        let probes =
            probes::try_all(&run.deployment, member, async || is_still_loading(run, member).await)
                .await?;
        run.recorder.update_capacity(|capacity| capacity.probes = probes);
    }
    Ok(())
}

async fn is_still_loading(run: &SurvivalRun, member: &Member) -> Result<bool> {
    let info = info::read(&run.deployment, member).await?;
    Ok(info.is_some_and(|info| info.number("loading") == 1))
}
