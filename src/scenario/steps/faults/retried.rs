//! Holds a pass against each Compose application that runs only because the run retried it. Docker
//! would have left it stopped.

use crate::{
    base::assumption::{Assumption, Effect, Kind, Topic},
    manifest::{
        Object,
        compose::{Condition, Restart},
        json::text,
    },
    scenario::steps::{
        Step, World,
        stage::{Stage, live::pods_of},
    },
    targets::status::{ContainerStatus, Exit},
};
use serde_json::Value;

/// The exit code after SIGKILL.
const KILLED: i32 = 137;

/// Before a step: notes the applications that run, unless a fault has begun.
pub(super) async fn note_running(world: &mut World) {
    if world.fault.began().is_some() {
        return;
    }
    // The step itself reports a target that does not answer.
    let pods = pods_without_policy(&world.stage).await.unwrap_or_default();
    world.fault.restarts_before.clear();
    for (_, pod) in &pods {
        let status = ContainerStatus::only(pod);
        if status.is_running() {
            world
                .fault
                .restarts_before
                .insert(text(pod, "/metadata/uid").to_owned(), status.restarts);
        }
    }
}

/// A crash after a fault takes the verdict away if a step has named the service. Any other crash
/// qualifies it.
pub(super) async fn qualify_pass(world: &mut World) -> Step {
    let pods = pods_without_policy(&world.stage).await?;
    for (service, pod) in pods {
        let status = ContainerStatus::only(&pod);
        let has_fault = world.fault.began().is_some();
        let Some(exit) = status.last_exit else { continue };
        if !status.is_running() || !is_crash(&exit, has_fault) {
            continue;
        }
        let before = world.fault.restarts_before.get(text(&pod, "/metadata/uid"));
        let is_after_fault =
            has_fault && before.is_some_and(|restarts| status.restarts > *restarts);

        let (key, name) = (service.key(), service.written_name());
        let is_named =
            world.applications.started.contains(&key) || world.fault.requests.contains_key(&key);
        let effect = if is_after_fault && is_named { Effect::Decides } else { Effect::Helps };
        let when = if is_after_fault { " after the fault" } else { "" };
        let doubt = if !is_after_fault && may_start_too_early(&service) {
            ", though its wait for the `condition` of `depends_on` may avoid the crash"
        } else {
            ""
        };
        let reason = format!(
            "service {name} exited with code {}{when}; the run started it again, and Docker would \
             not{doubt}; set `restart: unless-stopped`",
            exit.code
        );
        let record = Assumption::new(
            Kind::Caveat,
            effect,
            format!("with {name} restarted by the test"),
            reason,
        );
        world.stage.assumed.add(record.about(Topic::Applications));
    }
    Ok(())
}

/// Whether the container ended by itself. A fault that kills it means it to start again.
fn is_crash(exit: &Exit<'_>, has_fault: bool) -> bool {
    let is_killed_by_fault = has_fault && exit.code == KILLED && exit.reason != "OOMKilled";
    exit.is_retried && !is_killed_by_fault
}

/// Docker waits for a `condition` of `depends_on`, and the first start of a run does not.
fn may_start_too_early(service: &Object) -> bool {
    service.life().is_some_and(|life| {
        life.depends_on.values().any(|dependency| dependency.condition != Condition::Started)
    })
}

/// The pods of the applications that Docker never restarts, each with its service.
async fn pods_without_policy(stage: &Stage) -> Step<Vec<(Object, Value)>> {
    let mut all = Vec::new();
    let (Some(target), Ok(set)) = (stage.standing(), stage.set()) else { return Ok(all) };
    for service in set
        .objects
        .iter()
        .filter(|object| object.life().is_some_and(|life| life.restart == Restart::Never))
    {
        let key = service.key();
        if stage.roles()?.servers().all(|server| server.id.workload != key) {
            all.extend(
                pods_of(target.as_ref(), &key).await?.into_iter().map(|pod| (service.clone(), pod)),
            );
        }
    }
    Ok(all)
}
