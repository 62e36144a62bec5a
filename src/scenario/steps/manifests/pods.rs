//! Steps about the pods that the set asks for, and the address of one.

use crate::{
    base::{assumption::Kind, wait::Look},
    manifest::{Object, ObjectKey, Place, Workload, json::holds},
    scenario::steps::{
        Failure, Step, World,
        stage::{
            Stage,
            live::{describe, pods_of},
            obstacles::missing_image,
        },
    },
    targets::{
        RESTARTS, Target, permanent_obstacle,
        status::{ContainerKind, ContainerState, ContainerStatus},
    },
};
use cucumber::then;
use serde_json::{Value, json};

/// A pod that stands by itself, in a form that the strictest namespace takes; `container` says what
/// runs in it, by that user.
pub(crate) fn lone_pod(
    namespace: &str,
    name: &str,
    labels: &Value,
    user: u32,
    mut container: Value,
) -> Object {
    container["imagePullPolicy"] = json!("IfNotPresent");
    container["securityContext"] =
        json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } });
    let security = json!({ "runAsNonRoot": true, "runAsUser": user, "runAsGroup": user, "seccompProfile": { "type": "RuntimeDefault" } });
    let pod = json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name, "namespace": namespace, "labels": labels },
        "spec": {
            "terminationGracePeriodSeconds": 1, "enableServiceLinks": false, "automountServiceAccountToken": false,
            "securityContext": security, "containers": [container],
        },
    });
    Object::made(pod, Place::default())
}

impl Stage {
    /// The address of a pod that stands by itself, once it is ready.
    pub(crate) async fn address_of(&self, pod: &ObjectKey) -> Step<String> {
        let poll = async |target: &dyn Target| {
            let Some(live) = target.get(pod).await? else {
                return Ok(Look::NotYet("it is not there".into()));
            };
            if let Some(obstacle) = permanent_obstacle(&live, "", RESTARTS) {
                return Err(Failure::broken(format!("{pod} does not start: {}", obstacle.words)));
            }
            let address = live["status"]["podIP"].as_str().filter(|_| holds(&live, "Ready"));
            Ok(address.map_or_else(
                || Look::NotYet(live["status"].to_string()),
                |address| Look::Ready(address.to_owned()),
            ))
        };
        self.watch(self.default_timeout(), format!("{pod} to be ready"), poll).await
    }
}

/// Waits until every pod starts its containers. Fails if a ServiceAccount, ConfigMap or Secret is
/// missing.
#[then("every pod has its ServiceAccount, ConfigMaps and Secrets")]
async fn every_pod_has_what_it_asks_for(world: &mut World) -> Step {
    let set = world.stage.set()?;
    let applied = world.stage.applied()?.clone();
    // What asks for no pod now has none: scaled to zero, or due at another time.
    let asks = |object: &&Object| {
        object.kind() != "CronJob"
            && Workload::of(object).is_some_and(|workload| workload.replicas() != Some(0))
    };
    let workloads: Vec<_> = set
        .objects
        .iter()
        .filter(asks)
        .map(Object::key)
        .filter(|key| world.stage.is_applied(key))
        .collect();
    if let Err(missing) = no_stand_in_hides_a_fault(&world.stage) {
        world.stage.assumed.withdraw(Kind::Invented);
        return Err(missing.fixed_by(
            "Add the missing object to the resources, or correct the name by which the pod refers \
             to it.",
        ));
    }
    if workloads.is_empty() {
        return Err(Failure::violated("the set has no pod at all"));
    }
    let poll = async |target: &dyn Target| {
        for key in &workloads {
            let own = pods_of(target, key).await?;
            if !own.is_empty() && own.iter().all(was_tried) {
                continue;
            }
            // A target may make no pod of which no container can run. Behind an init container that
            // was not started, no other one starts.
            let is_idle = own.is_empty()
                && target.get(key).await?.is_some_and(|live| live["spec"]["replicas"] == 0);
            let idle =
                applied.without_program.iter().find(|without| is_idle && without.owner == *key);
            let mut init = own
                .iter()
                .flat_map(ContainerStatus::all)
                .filter(|status| status.kind != ContainerKind::Main && status.lacks_image());
            if let Some(without) =
                idle.or_else(|| init.find_map(|status| applied.left_out(key, status.name)))
            {
                return Err(missing_image(without, &without.container));
            }
            return Ok(Look::NotYet(describe(
                &own,
                &target.list("Event", Some(&key.namespace)).await?,
                key,
            )));
        }
        Ok(Look::Ready(()))
    };
    world
        .stage
        .watch(world.stage.default_timeout(), "every workload to have its pods".into(), poll)
        .await
}

/// Fails if pods start only because of a stand-in.
fn no_stand_in_hides_a_fault(stage: &Stage) -> Step {
    let (set, written) = (stage.set()?, stage.written()?);
    let must_be_in_a_file = |object: &&Object| match object.kind() {
        "ServiceAccount" => true,
        "ConfigMap" if written.of_kind("ConfigMap").next().is_none() => true,
        // A team that writes this step asks for all of them. The built-in document lists only a
        // ServiceAccount and one ConfigMap.
        "ConfigMap" | "Secret" => !stage.case.is_built_in(),
        _ => false,
    };
    let missing = |made: &Object| {
        Failure::violated_at(
            made.place.clone(),
            format!("{} {:?} not found in the manifests", made.kind().to_lowercase(), made.name()),
        )
    };
    Failure::all(
        set.objects
            .iter()
            .filter(|object| stage.is_stand_in(&object.key()))
            .filter(must_be_in_a_file)
            .map(missing),
    )
}

/// Whether the kubelet has taken up every container of the pod: it runs, has ended, or waits for
/// its image or after an end.
fn was_tried(pod: &Value) -> bool {
    let wanted = pod["spec"]["containers"].as_array().map_or(0, Vec::len);
    let tried = |status: &ContainerStatus<'_>| match status.state {
        ContainerState::Waiting { reason, .. } => {
            reason == "CrashLoopBackOff" || status.lacks_image()
        }
        _ => true,
    };
    wanted > 0
        && ContainerStatus::all(pod)
            .filter(|status| status.kind == ContainerKind::Main)
            .filter(tried)
            .count()
            >= wanted
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(json!({ "running": { "startedAt": "now" } }), true)]
    #[case(json!({ "waiting": { "reason": "ImagePullBackOff" } }), true)]
    #[case(json!({ "waiting": { "reason": "ErrImageNeverPull" } }), true)]
    #[case(json!({ "waiting": { "reason": "ContainerCreating" } }), false)]
    #[case(json!({ "waiting": { "reason": "CreateContainerConfigError" } }), false)]
    fn a_pod_shows_what_it_lacks_when_its_containers_are_taken_up(
        #[case] state: Value,
        #[case] tried: bool,
    ) {
        let pod = json!({ "spec": { "containers": [{}] }, "status": { "containerStatuses": [{ "state": state }] } });
        assert_eq!(was_tried(&pod), tried);
        assert!(!was_tried(&json!({ "spec": { "containers": [{}] } })), "no status yet");
    }
}
