//! Imitates a HorizontalPodAutoscaler in the cluster that this tool runs on this machine. Nothing
//! measures load here, so an autoscaler only keeps the replicas of its workload between its minimum
//! and maximum.

use super::{
    cluster::LocalCluster,
    json::{self, list, text},
};
use redis_conformance_base::{image::ImageRef, products::mentions_redis_with_suffix};
use redis_conformance_manifest::{Object, ObjectKey};
use serde_json::Value;

/// Returns the Redis workload that the autoscaler targets, among `objects` and the objects applied
/// earlier. More pods of that workload would change the results of its tests.
pub(super) fn scaled_redis(
    cluster: &LocalCluster,
    objects: &[Object],
    autoscaler: &Object,
) -> Option<ObjectKey> {
    let stored = cluster.store.all();
    let new_objects = objects.iter().map(|object| &object.json);
    let live_objects = stored.iter().map(|object| &**object);

    new_objects
        .chain(live_objects)
        .find(|workload| is_autoscaler_of(autoscaler, workload) && runs_redis(workload))
        .map(json::key)
}

/// Gives a workload at least `minReplicas` and at most `maxReplicas` of its autoscaler, but never
/// more than `max_pods`. A workload with zero replicas stays off, as on a cluster.
pub(super) fn keep_within_limits(objects: &[Object], workload: &mut Value, max_pods: u64) {
    let Some(autoscaler) = objects.iter().find(|object| is_autoscaler_of(object, workload)) else {
        return;
    };
    let replicas = workload["spec"]["replicas"].as_u64().unwrap_or(1);
    let min_replicas = autoscaler.json["spec"]["minReplicas"].as_u64().unwrap_or(1);
    let max_replicas = autoscaler.json["spec"]["maxReplicas"].as_u64().unwrap_or(u64::MAX);

    let desired = replicas.min(max_replicas).max(min_replicas).min(max_pods);
    if replicas != 0 && desired != replicas {
        workload["spec"]["replicas"] = desired.into();
    }
}

fn is_autoscaler_of(object: &Object, workload: &Value) -> bool {
    let target = &object.json["spec"]["scaleTargetRef"];
    let is_target =
        target["kind"] == workload["kind"] && target["name"] == workload["metadata"]["name"];
    is_target
        && object.kind() == "HorizontalPodAutoscaler"
        && object.namespace() == text(workload, "/metadata/namespace")
}

fn runs_redis(workload: &Value) -> bool {
    list(workload, "/spec/template/spec/containers").iter().any(is_redis_container)
}

fn is_redis_container(container: &Value) -> bool {
    let command_line = format!("{}{}", container["command"], container["args"]);
    let has_known_redis_image = ImageRef::parse(text(container, "/image")).family().is_some();
    has_known_redis_image || mentions_redis_with_suffix(&command_line, "-server")
}
