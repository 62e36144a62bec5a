//! Adds a caveat to a passing scenario for each Compose application that the run started again
//! after a crash. Without a restart policy, Docker would have left it stopped.
//!
//! A *caveat* is a limitation that the report shows beside a pass. Compose services run as pods
//! here, so the crashes are read from the kubelet's events, which outlast later exits and the pod
//! itself.

use crate::{
    base::assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    manifest::{
        Object,
        compose::{DependencyCondition, Restart},
        json::{number, text},
    },
    scenario::steps::{
        StepResult, World,
        stage::{ScenarioStage, live::pods_of},
    },
    targets::status::{ContainerStatus, RETRIED_CRASH},
};
use serde_json::Value;

/// A Compose service that Docker never restarts, and that is neither Redis nor Sentinel.
struct ServiceWithoutPolicy {
    service: Object,
    /// The uids of its pods whose container runs.
    running_pods: Vec<String>,
    /// Whether its container has ended with exit code 0, as a migration does.
    has_completed: bool,
    /// The kubelet's events for its crashes, oldest first. An event counts its repetitions.
    crash_events: Vec<Value>,
}

impl ServiceWithoutPolicy {
    fn crash_count(&self, pod_uid: &str) -> i64 {
        self.crash_events
            .iter()
            .filter(|event| text(event, "/involvedObject/uid") == pod_uid)
            .filter_map(|event| number(event, "/count"))
            .sum()
    }
}

/// Records how often each running application has crashed, so that later crashes can be attributed
/// to a fault. It is called before each step.
pub(super) async fn record_crash_counts(world: &mut World) {
    // Until the first fault, all counts are taken afresh. After it they stay as they are, and only
    // new pods are added.
    let is_before_faults = world.fault_timeline.last_fault_or_healing().is_none();
    if is_before_faults {
        world.fault_timeline.baseline_crash_counts.clear();
    }

    // An error is ignored here: if the cluster does not answer, the step itself reports that.
    let applications = services_without_policy(&world.stage).await.unwrap_or_default();
    for application in &applications {
        if is_before_faults && let Some(caveat) = restart_caveat(world, application) {
            world.fault_timeline.early_crash_caveats.insert(application.service.key(), caveat);
        }
        for uid in &application.running_pods {
            world
                .fault_timeline
                .baseline_crash_counts
                .entry(uid.clone())
                .or_insert(application.crash_count(uid));
        }
    }
}

/// Adds a caveat for each application that crashed and was started again.
pub(super) async fn qualify_pass(world: &mut World) -> StepResult {
    let applications = services_without_policy(&world.stage).await?;
    let rerun_setups = match &world.engine.run {
        Some(run) => run.observation.borrow().rerun_setups.clone(),
        None => Vec::new(),
    };

    for application in &applications {
        // The set-up of a Redis Cluster is expected to fail when `up` runs it on a formed cluster,
        // so only its crashes before that count.
        let key = application.service.key();
        let caveat = if rerun_setups.contains(&key.to_string()) {
            world.fault_timeline.early_crash_caveats.get(&key).cloned()
        } else {
            restart_caveat(world, application)
        };
        if let Some(caveat) = caveat {
            world.stage.assumptions.add(caveat.about(VerdictTopic::Applications));
        }
    }
    Ok(())
}

/// Returns the caveat for one application, or `None` if it never crashed.
///
/// It also returns `None` for an application that keeps crashing and that no step names. The
/// restarts have not brought it up, so the pass does not depend on them.
fn restart_caveat(world: &World, application: &ServiceWithoutPolicy) -> Option<Assumption> {
    let last_crash = application.crash_events.last()?;
    let service = &application.service;
    let key = service.key();
    let is_named_by_step = world.applications.started.contains(&key)
        || world.fault_timeline.request_steps.contains_key(&key);
    let has_recovered = application.has_completed || !application.running_pods.is_empty();
    if !has_recovered && !is_named_by_step {
        return None;
    }

    let crashes_before = &world.fault_timeline.baseline_crash_counts;
    let has_crashed_after_fault = world.fault_timeline.last_fault_or_healing().is_some()
        && crashes_before
            .iter()
            .any(|(uid, earlier_count)| application.crash_count(uid) > *earlier_count);
    // After a fault, the crash of a service that a step has named voids the pass (`Decides`). With
    // any other crash the pass counts, and the report shows the caveat (`Helps`).
    let effect = if has_crashed_after_fault && is_named_by_step {
        VerdictEffect::Decides
    } else {
        VerdictEffect::Helps
    };

    let name = service.written_name();
    let exit_message = text(last_crash, "/message");
    let timing = if has_crashed_after_fault { " after the fault" } else { "" };
    let startup_note = if !has_crashed_after_fault && may_start_too_early(service) {
        ", though its wait for the `condition` of `depends_on` may avoid the crash"
    } else {
        ""
    };
    let policy = if application.has_completed { "on-failure" } else { "unless-stopped" };
    let reason = format!(
        "service {name} {exit_message}{timing}; the run started it again, and Docker would \
         not{startup_note}; set `restart: {policy}`"
    );
    let summary = format!("with {name} restarted by the test");
    Some(Assumption::new(AssumptionKind::Caveat, effect, summary, reason))
}

/// Whether the service has a `condition` in `depends_on`. Docker waits for that condition, but the
/// first start in a test run does not.
fn may_start_too_early(service: &Object) -> bool {
    service.compose_lifecycle().is_some_and(|lifecycle| {
        lifecycle
            .depends_on
            .values()
            .any(|dependency| dependency.condition != DependencyCondition::Started)
    })
}

/// Reads the pods and the crashes of each such service from the cluster. Returns none before the
/// scenario has a cluster and manifests.
async fn services_without_policy(stage: &ScenarioStage) -> StepResult<Vec<ServiceWithoutPolicy>> {
    let Some(target) = stage.existing_target() else { return Ok(Vec::new()) };
    let Ok(manifests) = stage.set() else { return Ok(Vec::new()) };

    let services: Vec<&Object> =
        manifests.objects.iter().filter(|object| never_restarts(object)).collect();
    if services.is_empty() {
        return Ok(Vec::new());
    }

    let roles = stage.roles()?;

    let mut applications = Vec::new();
    for service in services {
        let key = service.key();
        let is_redis_or_sentinel = roles.servers().any(|server| server.id.workload == key);
        if is_redis_or_sentinel {
            continue;
        }

        let pods = pods_of(target.as_ref(), &key).await?;
        let has_completed =
            pods.iter().any(|pod| ContainerStatus::first_main(pod).is_left_stopped());
        let running_pods = pods
            .iter()
            .filter(|pod| ContainerStatus::first_main(pod).is_running())
            .map(|pod| text(pod, "/metadata/uid").to_owned())
            .collect();

        let mut crash_events = target.list("Event", Some(&key.namespace)).await?;
        crash_events.retain(|event| is_crash_of(event, service));
        crash_events.sort_by_key(|event| text(event, "/lastTimestamp").to_owned());

        let service = service.clone();
        applications.push(ServiceWithoutPolicy {
            service,
            running_pods,
            has_completed,
            crash_events,
        });
    }
    Ok(applications)
}

/// Whether the event reports a crash of this service. A service's container has the name of its
/// workload.
fn is_crash_of(event: &Value, service: &Object) -> bool {
    let field_path = format!("spec.containers{{{}}}", service.name());
    event["reason"] == RETRIED_CRASH && text(event, "/involvedObject/fieldPath") == field_path
}

fn never_restarts(object: &Object) -> bool {
    object.compose_lifecycle().is_some_and(|lifecycle| lifecycle.restart == Restart::Never)
}
