//! Adds a caveat to a passing scenario for each Compose application that the run started again
//! after a crash. Without a restart policy, Docker would have left it stopped.
//!
//! The crashes are read from the kubelet's events, which outlast later exits and the pod itself.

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

/// Records how often each running application has crashed. It is called before each step, and
/// does nothing once a fault has begun.
pub(super) async fn record_crash_counts(world: &mut World) {
    if world.fault.began().is_some() {
        return;
    }

    // The step itself reports a target that does not answer.
    let applications = services_without_policy(&world.stage).await.unwrap_or_default();
    world.fault.crashes_before.clear();
    for application in &applications {
        for uid in &application.running_pods {
            world.fault.crashes_before.insert(uid.clone(), application.crash_count(uid));
        }
    }
}

/// Adds a caveat for each application that crashed and was started again.
pub(super) async fn qualify_pass(world: &mut World) -> StepResult {
    let applications = services_without_policy(&world.stage).await?;
    for application in &applications {
        if let Some(caveat) = restart_caveat(world, application) {
            world.stage.assumed.add(caveat.about(VerdictTopic::Applications));
        }
    }
    Ok(())
}

/// Returns `None` if the application never crashed, or if it neither runs nor is named by a step.
fn restart_caveat(world: &World, application: &ServiceWithoutPolicy) -> Option<Assumption> {
    let last_crash = application.crash_events.last()?;
    let service = &application.service;
    let key = service.key();
    let is_named_by_step =
        world.applications.started.contains(&key) || world.fault.requests.contains_key(&key);
    if application.running_pods.is_empty() && !is_named_by_step {
        return None;
    }

    let crashes_before = &world.fault.crashes_before;
    let is_after_fault = world.fault.began().is_some()
        && crashes_before.iter().any(|(uid, before)| application.crash_count(uid) > *before);
    // A crash after a fault takes the verdict away if a step has named the service. Any other crash
    // only qualifies the verdict.
    let effect = if is_after_fault && is_named_by_step {
        VerdictEffect::Decides
    } else {
        VerdictEffect::Helps
    };

    let name = service.written_name();
    let exit = text(last_crash, "/message");
    let when = if is_after_fault { " after the fault" } else { "" };
    let doubt = if !is_after_fault && may_start_too_early(service) {
        ", though its wait for the `condition` of `depends_on` may avoid the crash"
    } else {
        ""
    };
    let reason = format!(
        "service {name} {exit}{when}; the run started it again, and Docker would not{doubt}; set \
         `restart: unless-stopped`"
    );
    let summary = format!("with {name} restarted by the test");
    Some(Assumption::new(AssumptionKind::Caveat, effect, summary, reason))
}

/// Whether the service has a `condition` in `depends_on`. Docker waits for it, and the first start
/// in a run does not.
fn may_start_too_early(service: &Object) -> bool {
    service.compose_lifecycle().is_some_and(|lifecycle| {
        lifecycle
            .depends_on
            .values()
            .any(|dependency| dependency.condition != DependencyCondition::Started)
    })
}

async fn services_without_policy(stage: &ScenarioStage) -> StepResult<Vec<ServiceWithoutPolicy>> {
    let Some(target) = stage.existing_target() else { return Ok(Vec::new()) };
    let Ok(set) = stage.set() else { return Ok(Vec::new()) };

    let mut applications = Vec::new();
    for service in &set.objects {
        let restart = service.compose_lifecycle().map(|lifecycle| lifecycle.restart);
        if restart != Some(Restart::Never) {
            continue;
        }
        let key = service.key();
        let is_redis_or_sentinel = stage.roles()?.servers().any(|server| server.id.workload == key);
        if is_redis_or_sentinel {
            continue;
        }

        let running_pods = pods_of(target.as_ref(), &key)
            .await?
            .iter()
            .filter(|pod| ContainerStatus::first_main(pod).is_running())
            .map(|pod| text(pod, "/metadata/uid").to_owned())
            .collect();

        let mut crash_events = target.list("Event", Some(&key.namespace)).await?;
        crash_events.retain(|event| is_crash_of(event, service));
        crash_events.sort_by_key(|event| text(event, "/lastTimestamp").to_owned());

        let service = service.clone();
        applications.push(ServiceWithoutPolicy { service, running_pods, crash_events });
    }
    Ok(applications)
}

/// Whether the event reports a crash of this service. Its container has the name of its workload.
fn is_crash_of(event: &Value, service: &Object) -> bool {
    let field_path = format!("spec.containers{{{}}}", service.name());
    event["reason"] == RETRIED_CRASH && text(event, "/involvedObject/fieldPath") == field_path
}
