//! What a HorizontalPodAutoscaler does here. Nothing measures load, so it only keeps its workload
//! within its limits.

use super::{
    cluster::Cluster,
    json::{self, list, text},
};
use crate::{
    base::products::mentions_redis_with,
    manifest::{ImageRef, Object, ObjectKey},
};
use serde_json::Value;

/// The Redis that the autoscaler targets, among these objects and those that were applied before.
/// More pods would change its verdict.
pub(super) fn scaled_redis(
    cluster: &Cluster,
    objects: &[Object],
    autoscaler: &Object,
) -> Option<ObjectKey> {
    let live = cluster.store.all();
    let all = objects.iter().map(|object| &object.json).chain(live.iter().map(|object| &**object));
    let mut scaled = all.filter(|workload| scales(autoscaler, workload));
    scaled
        .find(|workload| list(workload, "/spec/template/spec/containers").iter().any(runs_redis))
        .map(json::key)
}

/// Gives a workload at least `minReplicas` and at most `maxReplicas` of its autoscaler. One without
/// pods stays off, as on a cluster.
pub(super) fn keep_within_limits(objects: &[Object], workload: &mut Value, most_pods: u64) {
    let Some(autoscaler) = objects.iter().find(|object| scales(object, workload)) else { return };
    let written = workload["spec"]["replicas"].as_u64().unwrap_or(1);
    let least = autoscaler.json["spec"]["minReplicas"].as_u64().unwrap_or(1);
    let most = autoscaler.json["spec"]["maxReplicas"].as_u64().unwrap_or(u64::MAX);

    let wanted = written.min(most).max(least).min(most_pods);
    if written != 0 && wanted != written {
        workload["spec"]["replicas"] = wanted.into();
    }
}

fn scales(autoscaler: &Object, workload: &Value) -> bool {
    let target = &autoscaler.json["spec"]["scaleTargetRef"];
    let is_target =
        target["kind"] == workload["kind"] && target["name"] == workload["metadata"]["name"];
    is_target
        && autoscaler.kind() == "HorizontalPodAutoscaler"
        && autoscaler.namespace() == text(workload, "/metadata/namespace")
}

fn runs_redis(container: &Value) -> bool {
    let start = format!("{}{}", container["command"], container["args"]);
    ImageRef::parse(text(container, "/image")).family().is_some()
        || mentions_redis_with(&start, "-server")
}
