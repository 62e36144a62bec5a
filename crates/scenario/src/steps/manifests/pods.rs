//! The step that checks that every pod has the objects that it refers to. This file also builds the
//! standalone pods that other steps start, and finds their addresses.
//!
//! If a pod refers to an object that no file defines, the run generates a stand-in.

use crate::steps::{
    Failure, StepResult, World,
    stage::{
        ScenarioStage,
        live::{describe_pods, pods_of},
        obstacles::missing_image,
    },
};
use cucumber::then;
use redis_conformance_base::{assumption::AssumptionKind, wait::Look};
use redis_conformance_manifest::{Object, ObjectKey, Place, Workload, json::holds};
use redis_conformance_target::{
    Applied, RESTARTS, Target, permanent_obstacle,
    status::{ContainerKind, ContainerState, ContainerStatus},
};
use serde_json::{Value, json};

/// Builds a pod without a controller that runs `container` as `user`. A namespace with the
/// strictest Pod Security level accepts it.
pub fn standalone_pod(
    namespace: &str,
    name: &str,
    labels: &Value,
    user: u32,
    mut container: Value,
) -> Object {
    container["imagePullPolicy"] = json!("IfNotPresent");
    container["securityContext"] =
        json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } });

    let security = json!({
        "runAsNonRoot": true,
        "runAsUser": user,
        "runAsGroup": user,
        "seccompProfile": { "type": "RuntimeDefault" },
    });
    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": name, "namespace": namespace, "labels": labels },
        "spec": {
            "terminationGracePeriodSeconds": 1,
            "enableServiceLinks": false,
            "automountServiceAccountToken": false,
            "securityContext": security,
            "containers": [container],
        },
    });
    Object::made(pod, Place::default())
}

impl ScenarioStage {
    /// Waits until a standalone pod is ready, and returns its IP address.
    pub async fn await_pod_address(&self, pod: &ObjectKey) -> StepResult<String> {
        let poll = async |target: &dyn Target| poll_address(target, pod).await;
        self.watch(self.default_timeout(), format!("{pod} to be ready"), poll).await
    }
}

async fn poll_address(target: &dyn Target, pod: &ObjectKey) -> StepResult<Look<String>> {
    let Some(live_pod) = target.get(pod).await? else {
        return Ok(Look::NotYet("it is not there".into()));
    };
    // `permanent_obstacle` finds a problem that waiting will not fix, such as a crash loop. For the
    // container that is named as the main one, that includes a missing image. The empty name
    // matches no container, so this poll keeps waiting for the image.
    let no_main_container = "";
    if let Some(obstacle) = permanent_obstacle(&live_pod, no_main_container, RESTARTS) {
        return Err(Failure::broken(format!("{pod} does not start: {}", obstacle.words)));
    }

    match live_pod["status"]["podIP"].as_str() {
        Some(address) if holds(&live_pod, "Ready") => Ok(Look::Ready(address.to_owned())),
        _ => Ok(Look::NotYet(live_pod["status"].to_string())),
    }
}

/// Waits until every pod starts its containers. Fails if a ServiceAccount, ConfigMap or Secret is
/// missing.
#[then("every pod has its ServiceAccount, ConfigMaps and Secrets")]
async fn every_pod_has_what_it_asks_for(world: &mut World) -> StepResult {
    let set = world.stage.set()?;
    let applied = world.stage.applied()?.clone();
    let workloads: Vec<ObjectKey> = set
        .objects
        .iter()
        .filter(|object| wants_pods_now(object))
        .map(Object::key)
        .filter(|key| world.stage.is_applied(key))
        .collect();

    if let Err(failure) = require_objects_in_manifests(&world.stage) {
        // Each stand-in is recorded as an `Invented` assumption, a difference from production that
        // can excuse a failure. Here the failure is that a stand-in was needed at all, so that
        // excuse is removed.
        world.stage.assumptions.withdraw(AssumptionKind::Invented);
        return Err(failure.fixed_by(
            "Add the missing object to the resources, or correct the name by which the pod refers \
             to it.",
        ));
    }
    if workloads.is_empty() {
        return Err(Failure::violated("the set has no pod at all"));
    }

    let timeout = world.stage.default_timeout();
    let poll = async |target: &dyn Target| poll_pods_started(target, &applied, &workloads).await;
    world.stage.watch(timeout, "every workload to have its pods".into(), poll).await
}

/// Whether the object is a workload that starts pods at once: it is no CronJob, and is not scaled
/// to zero.
fn wants_pods_now(object: &Object) -> bool {
    object.kind() != "CronJob"
        && Workload::of(object).is_some_and(|workload| workload.replicas() != Some(0))
}

/// Returns `Look::Ready` once each workload has pods, and the kubelet has tried to start all their
/// containers.
async fn poll_pods_started(
    target: &dyn Target,
    applied: &Applied,
    workloads: &[ObjectKey],
) -> StepResult<Look<()>> {
    for key in workloads {
        let pods = pods_of(target, key).await?;
        if !pods.is_empty() && pods.iter().all(were_all_containers_tried) {
            continue;
        }

        require_images(target, applied, key, &pods).await?;
        let events = target.list("Event", Some(&key.namespace)).await?;
        return Ok(Look::NotYet(describe_pods(&pods, &events, key)));
    }
    Ok(Look::Ready(()))
}

/// Fails if the pods of the workload cannot start because the target cannot run one of its images.
async fn require_images(
    target: &dyn Target,
    applied: &Applied,
    key: &ObjectKey,
    pods: &[Value],
) -> StepResult {
    // If the target has the image of none of the main containers, it scales the workload to zero,
    // so no pod would ever appear. `without_program` lists the containers that lack their image.
    let is_scaled_to_zero =
        pods.is_empty() && target.get(key).await?.is_some_and(|live| live["spec"]["replicas"] == 0);
    if is_scaled_to_zero
        && let Some(unstarted) = applied.without_program.iter().find(|entry| entry.owner == *key)
    {
        return Err(missing_image(unstarted, &unstarted.container));
    }

    // An init container without its image blocks all other containers of the pod. `left_out`
    // confirms that the target is known to lack that image.
    for status in pods.iter().flat_map(ContainerStatus::all) {
        let blocks_pod = status.kind != ContainerKind::Main && status.lacks_image();
        if blocks_pod && let Some(unstarted) = applied.left_out(key, status.name) {
            return Err(missing_image(unstarted, &unstarted.container));
        }
    }
    Ok(())
}

/// Fails if pods start only because a stand-in replaces an object that the manifests should have.
fn require_objects_in_manifests(stage: &ScenarioStage) -> StepResult {
    let set = stage.set()?;
    let user_manifests = stage.written_manifests()?;
    let has_no_config_map = user_manifests.of_kind("ConfigMap").next().is_none();
    let is_users_feature = !stage.case.is_built_in();

    let mut failures = Vec::new();
    for stand_in in set.objects.iter().filter(|object| stage.is_stand_in(&object.key())) {
        let must_be_in_manifests = match stand_in.kind() {
            "ServiceAccount" => true,
            // A user's own feature asks for every ConfigMap and Secret. The features that ship with
            // this tool follow a requirements document that lists only a ServiceAccount and one
            // ConfigMap, so they accept any manifests that have a ConfigMap.
            "ConfigMap" => is_users_feature || has_no_config_map,
            "Secret" => is_users_feature,
            _ => false,
        };
        if must_be_in_manifests {
            let kind = stand_in.kind().to_lowercase();
            let message = format!("{kind} {:?} not found in the manifests", stand_in.name());
            failures.push(Failure::violated_at(stand_in.place.clone(), message));
        }
    }
    Failure::all(failures)
}

/// Whether the kubelet has tried to start every container of the pod.
fn were_all_containers_tried(pod: &Value) -> bool {
    let container_count = pod["spec"]["containers"].as_array().map_or(0, Vec::len);
    let tried_count = ContainerStatus::all(pod)
        .filter(|status| status.kind == ContainerKind::Main && was_container_tried(status))
        .count();
    container_count > 0 && tried_count >= container_count
}

/// Whether the container runs, has ended, crash-loops, or waits for its image.
fn was_container_tried(status: &ContainerStatus<'_>) -> bool {
    match status.state {
        ContainerState::Waiting { reason, .. } => {
            reason == "CrashLoopBackOff" || status.lacks_image()
        }
        _ => true,
    }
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
        assert_eq!(were_all_containers_tried(&pod), tried);
        assert!(
            !were_all_containers_tried(&json!({ "spec": { "containers": [{}] } })),
            "no status yet"
        );
    }
}
