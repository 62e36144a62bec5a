//! Adds a caveat to a passing scenario for each Compose application that runs only because the test
//! started it again after a crash. Without a restart policy, Docker would have left it stopped.

use crate::{
    base::assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    manifest::{
        Object,
        compose::{DependencyCondition, Restart},
        json::text,
    },
    scenario::steps::{
        StepResult, World,
        stage::{ScenarioStage, live::pods_of},
    },
    targets::status::{ContainerExit, ContainerStatus},
};
use serde_json::Value;

const SIGKILL_EXIT_CODE: i32 = 137;

/// Records the restart count of each running application. It is called before each step, and
/// does nothing once a fault has begun.
pub(super) async fn record_restart_counts(world: &mut World) {
    if world.fault.began().is_some() {
        return;
    }

    // The step itself reports a target that does not answer.
    let pods = pods_without_policy(&world.stage).await.unwrap_or_default();
    world.fault.restarts_before.clear();
    for (_, pod) in &pods {
        let status = ContainerStatus::first_main(pod);
        if status.is_running() {
            let uid = text(pod, "/metadata/uid").to_owned();
            world.fault.restarts_before.insert(uid, status.restarts);
        }
    }
}

/// Adds a caveat for each application that crashed and runs again.
pub(super) async fn qualify_pass(world: &mut World) -> StepResult {
    let pods = pods_without_policy(&world.stage).await?;
    for (service, pod) in pods {
        if let Some(caveat) = restart_caveat(world, &service, &pod) {
            world.stage.assumed.add(caveat.about(VerdictTopic::Applications));
        }
    }
    Ok(())
}

/// Returns `None` unless the container of the pod crashed and runs again.
fn restart_caveat(world: &World, service: &Object, pod: &Value) -> Option<Assumption> {
    let status = ContainerStatus::first_main(pod);
    let has_fault = world.fault.began().is_some();
    let exit = status.last_exit?;
    let restarts_before = world.fault.restarts_before.get(text(pod, "/metadata/uid"));
    let may_be_hit_by_fault = has_fault && restarts_before != Some(&status.restarts);
    if !status.is_running() || !is_crash(&exit, may_be_hit_by_fault) {
        return None;
    }

    let is_after_fault =
        has_fault && restarts_before.is_some_and(|before| status.restarts > *before);
    let key = service.key();
    let is_named_by_step =
        world.applications.started.contains(&key) || world.fault.requests.contains_key(&key);
    // A crash after a fault takes the verdict away if a step has named the service. Any other crash
    // only qualifies the verdict.
    let effect = if is_after_fault && is_named_by_step {
        VerdictEffect::Decides
    } else {
        VerdictEffect::Helps
    };

    let name = service.written_name();
    let when = if is_after_fault { " after the fault" } else { "" };
    let doubt = if !is_after_fault && may_start_too_early(service) {
        ", though its wait for the `condition` of `depends_on` may avoid the crash"
    } else {
        ""
    };
    let reason = format!(
        "service {name} exited with code {}{when}; the run started it again, and Docker would \
         not{doubt}; set `restart: unless-stopped`",
        exit.code
    );
    let summary = format!("with {name} restarted by the test");
    Some(Assumption::new(AssumptionKind::Caveat, effect, summary, reason))
}

/// Whether the container ended by itself and was retried. A container that a fault killed is meant
/// to start again.
fn is_crash(exit: &ContainerExit<'_>, may_be_hit_by_fault: bool) -> bool {
    let is_killed_by_fault =
        may_be_hit_by_fault && exit.code == SIGKILL_EXIT_CODE && exit.reason != "OOMKilled";
    exit.is_retried && !is_killed_by_fault
}

/// Whether the service has a `condition` in `depends_on`. Docker waits for it, and the first start
/// in a run does not.
fn may_start_too_early(service: &Object) -> bool {
    service.compose_lifecycle().is_some_and(|life| {
        life.depends_on
            .values()
            .any(|dependency| dependency.condition != DependencyCondition::Started)
    })
}

/// Returns the pods of the applications that Docker never restarts, each after its service.
async fn pods_without_policy(stage: &ScenarioStage) -> StepResult<Vec<(Object, Value)>> {
    let Some(target) = stage.existing_target() else { return Ok(Vec::new()) };
    let Ok(set) = stage.set() else { return Ok(Vec::new()) };

    let mut pods = Vec::new();
    for service in &set.objects {
        let never_restarts =
            service.compose_lifecycle().is_some_and(|life| life.restart == Restart::Never);
        if !never_restarts {
            continue;
        }
        let key = service.key();
        let is_redis_or_sentinel = stage.roles()?.servers().any(|server| server.id.workload == key);
        if is_redis_or_sentinel {
            continue;
        }

        for pod in pods_of(target.as_ref(), &key).await? {
            pods.push((service.clone(), pod));
        }
    }
    Ok(pods)
}
