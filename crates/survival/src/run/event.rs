//! The stages of one event: inject it while clients write, wait for recovery, read back, and collect
//! the evidence.

use super::{FaultInjector, SurvivalPlan, SurvivalRun, connections, logs, pace, peers};
use crate::{Result, SurvivalError};
use redis_conformance_observation::{
    check::check,
    events::{Event, EventNeeds},
    observation::{EventObservation, SettledState},
    result::{Severity, Symptom, SymptomKind},
    view::{HealthView, Member, MemberState, RedisTopology},
};
use redis_conformance_traffic::Comparison;

/// With a disk this slow, `appendfsync everysec` loses more than it should.
const SLOW_SYNC_MS: u64 = 900;

/// Starts the clients, and injects the event by calling `inject_faults`. That function also
/// undoes what an administrator would have to undo, such as a stopped node.
///
/// `is_alone` says that no other step of the scenario injects or measures anything.
pub async fn inject(
    run: &SurvivalRun,
    event: Event,
    inject_faults: FaultInjector,
    is_alone: bool,
) -> Result {
    run.recorder.edit().set_event(event);
    if let Some(reason) = reason_to_skip(&run.plan, &run.observation(), event) {
        run.recorder.skip_event(reason);
        return Ok(());
    }

    run.start_clients().await?;
    // Try the applications' connections before the event. An event such as `upgrade` skips
    // this, because its connections come from the new manifests, which are not applied yet.
    if is_alone && !event.changes_manifests() {
        Box::pin(connections::try_all(run)).await?;
    }
    if is_alone {
        run.target().skip_waits(pace::skippable_waits(run, event));
    }

    inject_faults(run).await
}

/// Returns why the event cannot happen to this deployment, or `None` if it can.
fn reason_to_skip(
    plan: &SurvivalPlan,
    observation: &EventObservation,
    event: Event,
) -> Option<String> {
    let needs = event.spec().needs;
    // These events need no second pod, so they can happen to any deployment.
    if matches!(
        needs,
        EventNeeds::Any | EventNeeds::OldManifests | EventNeeds::Request | EventNeeds::Restore
    ) {
        return None;
    }

    let lacks_sentinel_image = peers(&plan.roles, &plan.redis)
        .iter()
        .any(|(server, is_sentinel)| *is_sentinel && plan.missing_image(&server.id).is_some());
    if lacks_sentinel_image {
        return Some("the Sentinels' image is not available".into());
    }

    let EventObservation { topology, before, workload, .. } = observation;
    if !before.problems.is_empty() {
        return Some("the deployment is not healthy to begin with".into());
    }

    let members = &before.view.members;
    let is_one_pod = members.iter().all(|member| member.uid == members[0].uid);
    if *topology != RedisTopology::Sentinel && is_one_pod {
        return Some(format!("{workload} is a single Redis"));
    }
    if needs == EventNeeds::Replicas && *topology == RedisTopology::Independent {
        let pod = plan.set.words().pod;
        return Some(format!("the {pod}s of {workload} do not replicate"));
    }
    None
}

/// Waits for recovery, reads the data back and completes the observation. Returns the lost
/// writes.
pub async fn finish(run: &SurvivalRun) -> Result<Comparison> {
    let was_injected = run.has_faults() && run.observation().skipped.is_none();
    if !was_injected {
        collect_evidence(run).await?;
        return Ok(Comparison::default());
    }

    if run.observation().old_pods_serve {
        // A stuck rollout has stopped no old pod, so there is no recovery to wait for.
        let unchanged = SettledState { view: run.view(), problems: Vec::new(), waited_ms: 0 };
        run.recorder.edit().after = Some(unchanged);
    } else {
        run.await_recovery().await?;
    }
    // If the run skipped the delays of probes, record when clients would really have been back.
    run.recorder.edit().skipped_until_ms = pace::real_time_reconnect_ms(run);

    let found = run.read_back().await?;
    let mut lost = found.during_faults;
    lost.add(&found.before_faults);

    collect_evidence(run).await?;
    Ok(lost)
}

/// Adds logs and Kubernetes events to the observation. Fails if they show that the run itself
/// is at fault.
pub async fn collect_evidence(run: &SurvivalRun) -> Result {
    let view = run.view();
    let logs = run.logs.collect(&run.deployment, &view).await;
    let warnings = logs::warnings(&run.plan, &run.deployment).await?;

    // A pod without a node says something about the manifests only if there is a reason, such
    // as a `ProvisioningFailed` warning for its volume. Otherwise the test cluster may be
    // broken.
    let unscheduled = view.members.iter().find(|member| member.state == MemberState::Unscheduled);
    if let Some(member) = unscheduled
        && !warnings.iter().any(|warning| warning.reason.contains("Provision"))
    {
        let remedy = "check its scheduler and its volume provisioner";
        return Err(SurvivalError::Undecided(format!(
            "the cluster did not schedule {} and gave no reason: {remedy}",
            member.pod
        )));
    }
    if let Some(member) = view.members.iter().find(|member| refuses_our_login(member)) {
        return Err(SurvivalError::Untested(format!(
            "the login of one {} does not work for all: {member}",
            run.plan.set.words().pod
        )));
    }

    let stall = evidence_of_stall(run);
    let mut observation = run.recorder.edit();
    observation.logs = logs;
    observation.warnings = warnings;
    observation.stall = stall;
    Ok(())
}

/// Waits for recovery between two steps of a scenario. Returns the first error that says the
/// deployment did not recover or did not fail over.
pub async fn await_recovery_and_find_error(run: &SurvivalRun) -> Result<Option<Symptom>> {
    run.await_healthy_again(run.timeouts.failure_detection_ms).await?;

    let symptoms = check(&run.observation()).symptoms;
    let mut errors = symptoms.into_iter().filter(|symptom| symptom.severity == Severity::Error);
    Ok(errors.find(|symptom| {
        matches!(symptom.kind, SymptomKind::NotRecovered(_) | SymptomKind::NotPromoted { .. })
    }))
}

/// Returns evidence that this machine stalled during the run, or `None` if there is none. A
/// Sentinel in TILT mode is such evidence, because it enters that mode when its timer has been
/// held up.
pub fn evidence_of_stall(run: &SurvivalRun) -> Option<String> {
    if let Some(stall) = run.heartbeat.describe_stall() {
        return Some(stall);
    }

    let observation = run.observation();
    if let Some(capacity) = &observation.capacity
        && let Some(sync_ms) = capacity.slowest_sync_ms
        && sync_ms >= SLOW_SYNC_MS
    {
        return Some(format!("a sync took {sync_ms} ms"));
    }

    let latest = run.view();
    let views = observation.views.iter().chain([&latest]);
    let (member, _) = views.flat_map(HealthView::sentinels).find(|(_, sentinel)| sentinel.tilt)?;
    Some(format!("the Sentinel of {} was in TILT mode", member.pod))
}

/// Whether the member does not answer because of a password or a certificate.
fn refuses_our_login(member: &Member) -> bool {
    let MemberState::Silent(reason) = &member.state else { return false };
    ["WRONGPASS", "NOAUTH", "certificate"].iter().any(|word| reason.contains(word))
}
