//! Steps that inject and heal faults through the scenario's run, and the record of what each step
//! did.
//!
//! A scenario is either built into this program or comes from a user's own feature file.

mod early_snapshot;
mod eviction;
mod failover;
pub(crate) mod fault_caveats;
mod no_failover;
mod node;
mod partition;
mod placement;
mod pods;
mod probes;
mod record;
mod recovery;
mod retried;
mod rollout;
mod separation;
pub(super) mod watch;
mod workload;

use crate::steps::{Failure, StepResult, World, survival::workers, words};
use cucumber::{given, when};
pub(super) use early_snapshot::{MAX_REAL_TIME_BOUND, PersistenceInBound, save_snapshot};
pub use failover::QuickRestart;
pub(super) use record::FaultState;
pub use record::{record_fault_start, record_healing_step, record_item, restart_recovery_clock};
pub(super) use recovery::{Downtime, await_delayed_refusal, require_unaided_recovery};
use redis_conformance_base::{assumption::VerdictTopic, capability::Capability};
use redis_conformance_manifest::Place;
use redis_conformance_observation::{
    events::Event,
    log::{Fact, RecoveryLimit},
    observation::InjectedFault,
};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::{
    fault::FaultError,
    injectors::injector_for,
    run::{RedisFaultKind, SurvivalRun, Victim, downtime, inject},
};
use std::time::{Duration, Instant};

impl From<FaultError> for Failure {
    fn from(error: FaultError) -> Self {
        match error {
            FaultError::Target(error) => error.into(),
            FaultError::Traffic(error) => error.into(),
            // A drain could not evict the pod, for example because a PodDisruptionBudget forbids
            // it. Such manifests guarantee nothing about an eviction, so the scenario is skipped.
            FaultError::Kept(reason) => {
                Self::skipped(format!("the manifests keep the pod where it is: {reason}"))
            }
            unproved @ FaultError::Unproved(_) => Self::broken(unproved.to_string()),
        }
    }
}

impl World {
    /// Waits until the deployment is steady, calls `inject`, and records the faults that it caused.
    /// `similar_event` is the standard kind of fault that this one resembles, if any. It decides
    /// which data loss the manifests allow.
    pub async fn inject_with<T>(
        &mut self,
        similar_event: Option<Event>,
        inject: impl AsyncFnOnce(&SurvivalRun) -> StepResult<T>,
    ) -> StepResult<T> {
        let run = self.await_steady_run().await?;

        // Later checks may need to know which applications listened to Redis before the fault.
        Box::pin(workers::watch_listeners(self)).await?;
        // The writes must be older than the loss that the scenario allows, or no check could fail.
        self.age_writes(&run).await?;
        Box::pin(self.start_clients_before_restore(&run)).await?;
        inject::prepare_fault(&run, similar_event).await?;

        self.record_faults(&run);
        self.fault_timeline.add(Fact::Injecting);

        if similar_event.is_some_and(|event| event.spec().graceful) {
            // The verdict now depends on how Redis behaves when it is asked to stop.
            self.stage.assumptions.mark_topic(VerdictTopic::Stop);
        }
        // After a step such as `"power-cut" happens to it`, checks require the recovery from that
        // event. This fault ends that requirement.
        self.engine.is_after_event = false;

        let result = inject(&run).await;
        self.record_faults(&run);
        result
    }

    /// Ends the lasting faults of the run, and starts the workloads that steps have stopped.
    pub(super) async fn heal(&mut self) -> StepResult {
        let run = self.get_or_start_run().await?;
        record_healing_step(self, "the fault is healed");

        // `inject::heal` fails if the run has no lasting fault. That is the right answer to a
        // scenario with nothing to heal, but not to one that has only stopped an application.
        let has_stopped_applications = !self.faults.stopped_applications.is_empty();
        let has_only_applications_to_heal = has_stopped_applications && !run.lasting.any();
        if !has_only_applications_to_heal {
            Box::pin(inject::heal(&run)).await?;
            run.faults.record_healing();
        }
        self.record_faults(&run);
        workload::start_stopped_workloads(self).await
    }
}

/// Injects a fault into Redis or its Sentinels, and reports where it differed from a real one.
pub(super) async fn inject_fault(
    world: &mut World,
    victim: Victim,
    kind: RedisFaultKind,
) -> StepResult {
    let is_built_in = world.stage.case.is_built_in();
    if kind == RedisFaultKind::Stop {
        // The built-in scenarios expect that the pod stays away. A user's scenario may be about the
        // operator that replaces it.
        if is_built_in && world.stage.redis_object()?.owning_custom_resource().is_some() {
            return Err(Failure::skipped(
                "an operator would replace the stopped pod; test its failover with `verify PATH \
                 --event failover`",
            ));
        }
    }

    // A stopped Compose service keeps its container, so it may lose only what a kill would lose.
    let keeps_container =
        kind == RedisFaultKind::Stop && world.stage.redis()?.platform.restarts_in_place;
    if keeps_container {
        world.stage.assumptions.mark_topic(VerdictTopic::Stop);
    }
    let similar_kind = if keeps_container { RedisFaultKind::Kill } else { kind };

    // The built-in scenarios are about Kubernetes, which restarts a container that has ended. Only
    // a user's scenario follows the `restart` policy of a Compose service.
    let follows_restart_policy = !is_built_in;
    let inject =
        async |run: &SurvivalRun| hit_victims(run, victim, kind, follows_restart_policy).await;
    let (fault, stays_down) = world.inject_with(Some(similar_kind.event()), inject).await?;

    if fault.was_graceful {
        let reason = "this cluster can only end the pod gracefully; run it on kind";
        return Err(Failure::unsupported(Capability::Field("a crash".into()), reason));
    }
    if fault.outlived_grace {
        world.stage.note("SIGTERM did not stop it within its grace period, so it was killed");
    }

    // In a user's scenario, a guarantee of recovery depends on the Compose restart policy.
    let ends_process =
        matches!(kind, RedisFaultKind::Kill | RedisFaultKind::Terminate | RedisFaultKind::LoseNode);
    let needs_restart = ends_process && follows_restart_policy && !stays_down;
    let missing_policy =
        world.stage.redis_object()?.compose().and_then(|it| it.missing_restart_policy.clone());
    if needs_restart && let Some(place) = missing_policy {
        let message =
            "the test starts Redis again, and Docker may not; set `restart: unless-stopped`";
        let warning = Failure::violated_at(place, message)
            .titled("without a restart policy, Docker may not start Redis again");
        return world.warn(warning);
    }
    Ok(())
}

/// Chooses the victims and injects the fault. With `follows_restart_policy`, a Compose container
/// that Docker would not restart may be left stopped. Returns the fault, and whether one was.
async fn hit_victims(
    run: &SurvivalRun,
    victim: Victim,
    kind: RedisFaultKind,
    follows_restart_policy: bool,
) -> StepResult<(InjectedFault, bool)> {
    // After an earlier fault such as a kill, a failover may be under way. Wait until there is a
    // master again before choosing it as the victim.
    let may_be_recovering = run.has_faults() && !run.lasting.any();
    if matches!(victim, Victim::Redis | Victim::Master) && may_be_recovering {
        let default_limit = None;
        run.await_masters(default_limit).await?;
    }

    let victims = inject::choose_victims(run, victim).await?;

    // `end_without_restart` injects the fault itself and returns `true` if the victims are Compose
    // containers that Docker would leave stopped, and another server can take over. Otherwise it
    // does nothing.
    let stays_down = follows_restart_policy
        && Box::pin(inject::end_without_restart(run, kind, &victims)).await?;
    if !stays_down {
        Box::pin(inject::fault(run, kind, &victims)).await?;
    }
    Ok((run.latest_fault(), stays_down))
}

/// Records how long recovery may take, which the report shows beside the time that it took.
/// `source` says where the limit comes from, such as `the scenario`.
fn set_recovery_limit(
    world: &World,
    since: Instant,
    limit: Duration,
    source: &str,
    place: Option<Place>,
) {
    let limit = RecoveryLimit { time: limit, by: source.to_owned(), place };
    world.fault_timeline.add_at(since, Fact::Limited(Box::new(limit)));
}

/// Returns when the last fault took effect or was healed. Fails if there was no fault.
fn last_fault_or_healing_time(world: &World) -> StepResult<Instant> {
    world
        .fault_timeline
        .last_fault_or_healing()
        .ok_or_else(|| Failure::broken("no earlier step injected a fault"))
}

declare!(a_victim_is_hit: InjectsFault, InjectsNamedFault);
/// Injects the fault and waits for proof that it happened. A victim that is frozen, stopped or
/// isolated stays so until it is healed.
#[when(expr = "{victim} is {fault}")]
async fn a_victim_is_hit(
    world: &mut World,
    victim: words::Victim,
    fault: words::Fault,
) -> StepResult {
    // "Redis is isolated" cuts it off from its clients too (`Disconnect`). Any other victim, such
    // as the master, is cut off only from the other Redis and Sentinel pods (`Isolate`).
    let kind = match (victim.0, fault.0) {
        (Victim::Redis, RedisFaultKind::Isolate) => RedisFaultKind::Disconnect,
        (_, kind) => kind,
    };
    inject_fault(world, victim.0, kind).await
}

declare!(all_pods_are_deleted: InjectsFault);
/// Deletes the pods of this Redis, its replicas and its Sentinels at once. No replica is left, so
/// only a volume can keep the data.
#[when("all Redis pods are deleted")]
async fn all_pods_are_deleted(world: &mut World) -> StepResult {
    let delete_all = injector_for(Event::AllPodsDeleted);
    world.inject_with(Some(Event::AllPodsDeleted), async |run| Ok(delete_all(run).await?)).await
}

declare!(redis_refuses_connections: InjectsFault, Lasts);
/// Stops all Redis and Sentinel pods, keeps them away for this long, and starts new ones.
#[when(expr = "Redis refuses connections for {duration}")]
async fn redis_refuses_connections(world: &mut World, time: words::Duration) -> StepResult {
    world
        .inject_with(Some(Event::AllPodsDeleted), async |run| {
            Ok(Box::pin(downtime::stop_for(run, time.0)).await?)
        })
        .await
}

declare!(redis_comes_back_empty: InjectsFault);
/// Deletes the data files of every Redis, kills them, and waits until they are back. It does not
/// run on an existing cluster.
#[when("Redis comes back empty")]
async fn redis_comes_back_empty(world: &mut World) -> StepResult {
    world.premises.data_was_deleted = true;
    world.premises.files_were_deleted = true;
    let similar_event = None;
    world
        .inject_with(similar_event, async |run| Ok(Box::pin(downtime::restart_empty(run)).await?))
        .await
}

declare!(the_fault_lasts: Lasts);
/// Waits, so that the fault has time to show its effect.
#[when(expr = "the fault lasts for {duration}")]
async fn the_fault_lasts(world: &mut World, time: words::Duration) -> StepResult {
    // This fails if no earlier step injected a fault.
    last_fault_or_healing_time(world)?;
    Ok(world.get_or_start_run().await?.poll_for(time.0).await?)
}

declare!(time_has_passed: Lasts, OnlyWaits);
/// Waits in real time, for example until a key has expired.
#[given(expr = "{duration} have passed")]
#[when(expr = "{duration} have passed")]
#[given(expr = "{duration} has passed")]
#[when(expr = "{duration} has passed")]
async fn time_has_passed(world: &mut World, time: words::Duration) -> StepResult {
    match &world.engine.run {
        // By polling, the run keeps the test's clients connected to the current master.
        Some(run) => run.poll_for(time.0).await?,
        None => redis_conformance_base::wait::pause(time.0).await,
    }
    Ok(())
}

declare!(the_fault_is_healed: Heals);
/// Ends every fault that lasts: frozen processes continue, the network works, and stopped pods,
/// workloads and nodes come back.
#[when("the fault is healed")]
async fn the_fault_is_healed(world: &mut World) -> StepResult {
    world.heal().await
}
