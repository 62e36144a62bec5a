//! Enforces the ResourceQuotas of a namespace.
//!
//! Only the objects that the run has applied are counted. The same namespace on a real cluster may
//! hold more, and so may refuse an object that is accepted here.

use super::{
    super::{
        json::{self, has, list, text},
        store::{ApiRefusal, ClusterStore},
    },
    forbidden, is_client_pod,
    limit_range::{amounts_at, pod_total},
    qualified_resource,
};
use redis_conformance_manifest::{Quantity, selector};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Amounts in thousandths, under the keys that a quota's `spec.hard` uses, such as `limits.memory`
/// or `count/pods`.
type QuotaUsage = BTreeMap<String, u64>;

/// A count of one, in thousandths.
const ONE_IN_MILLIS: u64 = 1000;

/// Refuses a new or changed object that needs more than a quota has left.
pub(in super::super) fn check(store: &ClusterStore, object: &Value) -> Result<(), ApiRefusal> {
    for quota in store.list("ResourceQuota", Some(text(object, "/metadata/namespace"))) {
        if covers(&quota, object) {
            check_resources_are_specified(&quota, object)?;
            check_hard_limits(store, &quota, object)?;
        }
    }
    Ok(())
}

/// Refuses a pod under a quota of CPU or memory, unless each container specifies its own amount.
fn check_resources_are_specified(quota: &Value, object: &Value) -> Result<(), ApiRefusal> {
    let unspecified: Vec<String> = amounts_at(quota, "/spec/hard")
        .keys()
        .filter_map(|quota_key| describe_unspecified(object, quota_key))
        .collect();
    if unspecified.is_empty() {
        return Ok(());
    }

    let name = text(quota, "/metadata/name");
    let message = format!("failed quota: {name}: must specify {}", unspecified.join("; "));
    Err(forbidden(object, message))
}

/// Names the containers that lack a required amount, as in `limits.memory for: exporter,redis`.
/// Returns `None` if the amount is not required, or if all containers have it.
fn describe_unspecified(pod: &Value, quota_key: &str) -> Option<String> {
    // A key is `limits.memory`, for example, or plain `memory`, which means `requests.memory`.
    let (field, name) = quota_key.split_once('.').unwrap_or(("requests", quota_key));
    // Pod-level resources make those of the containers optional.
    let is_required = matches!(name, "cpu" | "memory") && !has(pod, "/spec/resources");
    if !is_required {
        return None;
    }

    let containers = list(pod, "/spec/containers").iter().chain(list(pod, "/spec/initContainers"));
    let lacking: BTreeSet<&str> = containers
        .filter(|container| !has(container, &format!("/resources/{field}/{name}")))
        .map(|container| text(container, "/name"))
        .collect();
    if lacking.is_empty() {
        return None;
    }
    Some(format!("{quota_key} for: {}", Vec::from_iter(lacking).join(",")))
}

/// Refuses the object if what it adds to the namespace's usage exceeds the quota's `spec.hard`.
fn check_hard_limits(
    store: &ClusterStore,
    quota: &Value,
    object: &Value,
) -> Result<(), ApiRefusal> {
    let key = json::key(object);
    // An update requests only the difference. A new object has no usage before.
    let usage_before = store.get(&key).map_or_default(|live| usage(&live));
    let usage_after = usage(object);
    // The test's own client pods do not count, because they are not part of the manifests.
    let stored_usages: Vec<QuotaUsage> = store
        .list(&key.kind, Some(&key.namespace))
        .iter()
        .filter(|other| covers(quota, other) && !is_client_pod(other))
        .map(|other| usage(other))
        .collect();

    // Each list gets one entry for each limit that is exceeded.
    let mut requested_amounts = Vec::new();
    let mut used_amounts = Vec::new();
    let mut limits = Vec::new();
    for (quota_key, limit) in amounts_at(quota, "/spec/hard") {
        let amount_in = |usage: &QuotaUsage| usage.get(&quota_key).copied().unwrap_or(0);
        let requested = amount_in(&usage_after).saturating_sub(amount_in(&usage_before));
        let used = stored_usages.iter().map(amount_in).fold(0, u64::saturating_add);

        if requested > 0 && used.saturating_add(requested) > limit.millis() {
            let describe = |millis| format!("{quota_key}={}", Quantity::from_millis(millis));
            requested_amounts.push(describe(requested));
            used_amounts.push(describe(used));
            limits.push(describe(limit.millis()));
        }
    }
    if limits.is_empty() {
        return Ok(());
    }

    let message = format!(
        "exceeded quota: {}, requested: {}, used: {}, limited: {}",
        text(quota, "/metadata/name"),
        requested_amounts.join(","),
        used_amounts.join(","),
        limits.join(",")
    );
    Err(forbidden(object, message))
}

/// Whether the quota applies to the object. Scopes, such as `BestEffort`, limit a quota to the pods
/// that are in all of them. Other objects are covered only by a quota without scopes.
fn covers(quota: &Value, object: &Value) -> bool {
    let required_scopes = json::strings(quota, "/spec/scopes");
    let expressions = list(quota, "/spec/scopeSelector/matchExpressions");
    if object["kind"] != "Pod" {
        return required_scopes.is_empty() && expressions.is_empty();
    }

    let scopes = pod_scopes(object);
    required_scopes.iter().all(|scope| scopes.contains_key(scope))
        && expressions.iter().all(|expression| meets_scope_expression(expression, &scopes))
}

/// Returns the quota scopes that a pod is in. They have the form of labels, so that the code for
/// label selectors can match them. Only `PriorityClass` has a value.
fn pod_scopes(pod: &Value) -> Map<String, Value> {
    let has_deadline = has(pod, "/spec/activeDeadlineSeconds");
    let deadline_scope = if has_deadline { "Terminating" } else { "NotTerminating" };
    let is_best_effort = text(pod, "/status/qosClass") == "BestEffort";
    let qos_scope = if is_best_effort { "BestEffort" } else { "NotBestEffort" };

    let mut scopes = Map::new();
    scopes.insert(deadline_scope.to_owned(), Value::Null);
    scopes.insert(qos_scope.to_owned(), Value::Null);
    if let Some(class) = pod.pointer("/spec/priorityClassName") {
        scopes.insert("PriorityClass".to_owned(), class.clone());
    }
    scopes
}

fn meets_scope_expression(expression: &Value, scopes: &Map<String, Value>) -> bool {
    let requirement = json!({
        "key": expression["scopeName"],
        "operator": expression["operator"],
        "values": expression["values"]
    });
    selector::meets(&requirement, scopes)
}

/// Returns the amounts that the object counts towards a quota.
fn usage(object: &Value) -> QuotaUsage {
    let mut usage = QuotaUsage::new();
    // A quota can limit the number of objects under two keys, such as `count/pods` and `pods`.
    usage.insert(format!("count/{}", qualified_resource(object)), ONE_IN_MILLIS);
    usage.insert(qualified_resource(object), ONE_IN_MILLIS);

    match text(object, "/kind") {
        // A pod that has ended still counts towards `count/pods`, but towards nothing else.
        "Pod" if matches!(text(object, "/status/phase"), "Succeeded" | "Failed") => {
            usage.remove("pods");
        }
        "Pod" => add_pod_usage(&mut usage, object),
        "PersistentVolumeClaim" => add_claim_usage(&mut usage, object),
        "Service" => add_service_usage(&mut usage, object),
        _ => {}
    }
    usage
}

fn add_pod_usage(usage: &mut QuotaUsage, pod: &Value) {
    // A quota on plain `cpu` or `memory` is a quota on requests.
    for (prefix, field) in [("", "requests"), ("requests.", "requests"), ("limits.", "limits")] {
        for (name, amount) in pod_total(pod, field) {
            usage.insert(format!("{prefix}{name}"), amount.millis());
        }
    }
}

/// A claim counts towards the totals of the namespace and towards those of its storage class.
fn add_claim_usage(usage: &mut QuotaUsage, claim: &Value) {
    let requests = amounts_at(claim, "/spec/resources/requests");
    let size = requests.get("storage").map_or(0, |size| size.millis());
    let class_prefix =
        format!("{}.storageclass.storage.k8s.io/", text(claim, "/spec/storageClassName"));

    for prefix in ["", class_prefix.as_str()] {
        usage.insert(format!("{prefix}persistentvolumeclaims"), ONE_IN_MILLIS);
        usage.insert(format!("{prefix}requests.storage"), size);
    }
}

fn add_service_usage(usage: &mut QuotaUsage, service: &Value) {
    let node_ports = list(service, "/spec/ports")
        .iter()
        .filter_map(|port| json::number(port, "/nodePort"))
        .filter(|node_port| *node_port > 0);
    usage.insert("services.nodeports".into(), node_ports.map(|_| ONE_IN_MILLIS).sum());

    let load_balancers =
        if text(service, "/spec/type") == "LoadBalancer" { ONE_IN_MILLIS } else { 0 };
    usage.insert("services.loadbalancers".into(), load_balancers);
}
