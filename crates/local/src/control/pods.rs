//! Creates, inspects and deletes pods, for the API server and the controllers of the cluster that
//! this tool imitates on this machine.

use super::{
    admission,
    admission::{limit_range, pod_security, quota},
    clock, json,
    json::{entry, key_of, list, list_mut, number, set_default, text},
    random,
    store::{ApiRefusal, ClusterStore},
};
use redis_conformance_manifest::{Quantity, defaults};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

/// Kubernetes' default for `terminationGracePeriodSeconds`.
const DEFAULT_GRACE_SECONDS: u64 = 30;
/// The longest part of an owner's name that a generated name keeps.
const MAX_NAME_PREFIX: usize = 58;

/// Whether the pod is neither finished nor being deleted.
pub(super) fn is_active(pod: &Value) -> bool {
    !is_finished(pod) && !is_terminating(pod)
}

/// Whether the pod has reached a final phase.
pub(super) fn is_finished(pod: &Value) -> bool {
    matches!(text(pod, "/status/phase"), "Succeeded" | "Failed")
}

/// Whether the pod is being deleted.
pub(super) fn is_terminating(pod: &Value) -> bool {
    json::has(pod, "/metadata/deletionTimestamp")
}

/// Whether the pod's Ready condition is true.
pub(super) fn is_ready(pod: &Value) -> bool {
    json::holds(pod, "Ready")
}

/// Whether the pod has been ready for at least `min_ready_seconds`.
///
/// * `Ok(true)`: it has.
/// * `Ok(false)`: it is not ready.
/// * `Err(remaining)`: it is ready, and becomes available after that time. This is no failure. It
///   tells a controller when to check again.
pub(super) fn availability(pod: &Value, min_ready_seconds: i64) -> Result<bool, Duration> {
    if !is_ready(pod) {
        return Ok(false);
    }

    let required = Duration::from_secs(u64::try_from(min_ready_seconds).unwrap_or(0));
    let ready_for = json::condition(pod, "Ready")
        .map_or_default(|ready| clock::since(&ready["lastTransitionTime"]));
    if ready_for >= required { Ok(true) } else { Err(required.saturating_sub(ready_for)) }
}

/// Returns the pods that `owner` controls.
pub(super) fn controlled_by(store: &ClusterStore, owner: &Value) -> Vec<Arc<Value>> {
    let pods = store.list("Pod", Some(text(owner, "/metadata/namespace")));
    pods.into_iter().filter(|pod| json::is_controlled_by(pod, owner)).collect()
}

/// Builds a pod from the template of its owner.
pub(super) fn from_template(owner: &Value, template: &Value, name: &str) -> Value {
    let mut pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": owner["metadata"]["namespace"],
            "ownerReferences": json::owner_reference(owner)
        },
        "spec": template["spec"]
    });
    for field in ["labels", "annotations"] {
        if json::has(template, &format!("/metadata/{field}")) {
            pod["metadata"][field] = template["metadata"][field].clone();
        }
    }
    pod
}

/// Returns the name of the claim behind a volume of the pod, if it has one. The claim of an
/// `ephemeral` volume belongs to the pod and is named after it.
pub(super) fn claim_name(pod: &Value, volume: &Value) -> Option<String> {
    if json::has(volume, "/ephemeral") {
        Some(format!("{}-{}", text(pod, "/metadata/name"), text(volume, "/name")))
    } else if json::has(volume, "/persistentVolumeClaim") {
        Some(text(volume, "/persistentVolumeClaim/claimName").to_owned())
    } else {
        None
    }
}

/// Returns a name for a new pod: the owner's name with a random suffix.
pub(super) fn generated_name(owner: &Value) -> String {
    let prefix: String = text(owner, "/metadata/name").chars().take(MAX_NAME_PREFIX).collect();
    format!("{prefix}-{}", random::suffix())
}

/// Creates a pod as the API server does. It gets a service account, default resources and default
/// tolerations, and must pass the admission checks of its namespace.
pub(super) fn create(
    store: &ClusterStore,
    mut pod: Value,
    lost_node_toleration: Duration,
) -> Result<Arc<Value>, ApiRefusal> {
    defaults::fill(&mut pod);
    assign_service_account(store, &mut pod)?;

    // The limits of a namespace do not apply to the client pods that this tool adds to talk to
    // Redis.
    let limits_apply = !admission::is_client_pod(&pod);
    if limits_apply {
        limit_range::fill_defaults(store, &mut pod);
    }
    admission::check_new(&pod)?;

    tolerate_lost_nodes(&mut pod, lost_node_toleration);
    pod["status"] = json!({ "phase": "Pending", "qosClass": qos_class(&pod) });

    if limits_apply {
        limit_range::check(store, &pod)?;
        pod_security::check(store, &pod)?;
        quota::check(store, &pod)?;
    }
    store.create(pod)
}

/// Gives the pod the account `default` if it names none. Fails if the account does not exist.
fn assign_service_account(store: &ClusterStore, pod: &mut Value) -> Result<(), ApiRefusal> {
    set_default(pod, "/spec/serviceAccountName", json!("default"));
    let account = text(pod, "/spec/serviceAccountName").to_owned();
    pod["spec"]["serviceAccount"] = account.clone().into();

    let namespace = text(pod, "/metadata/namespace");
    if store.get(&key_of("ServiceAccount", namespace, &account)).is_none() {
        let message = format!(
            "error looking up service account {namespace}/{account}: serviceaccount {account:?} \
             not found"
        );
        return Err(admission::forbidden(pod, message));
    }
    Ok(())
}

/// Lets the pod stay for `duration` on a node that is not ready or unreachable, unless it has such
/// tolerations of its own.
pub(super) fn tolerate_lost_nodes(pod: &mut Value, duration: Duration) {
    for key in ["node.kubernetes.io/not-ready", "node.kubernetes.io/unreachable"] {
        let taint = json!({ "key": key, "effect": "NoExecute" });
        if super::taint::find_toleration(pod, &taint).is_none() {
            let toleration = json!({
                "key": key,
                "operator": "Exists",
                "effect": "NoExecute",
                "tolerationSeconds": duration.as_secs()
            });
            list_mut(entry(&mut pod["spec"], "tolerations")).push(toleration);
        }
    }
}

/// Deletes a pod as the API server does: gracefully while a kubelet runs it, and otherwise at once.
/// `grace_override` replaces the pod's own grace period, in seconds.
pub(super) fn delete(store: &ClusterStore, pod: &Value, grace_override: Option<u64>) {
    let key = json::key(pod);
    let is_scheduled = !text(pod, "/spec/nodeName").is_empty();
    let own_grace_seconds =
        seconds_at(pod, "/spec/terminationGracePeriodSeconds").unwrap_or(DEFAULT_GRACE_SECONDS);
    let grace_seconds = grace_override.unwrap_or(own_grace_seconds);

    if !is_scheduled || is_finished(pod) || grace_seconds == 0 {
        store.remove(&key);
    } else {
        store.update_if_same_uid(&key, &pod["metadata"]["uid"], |pod| {
            mark_terminating(pod, grace_seconds);
        });
    }
}

/// Starts the pod's grace period. A repeated deletion takes effect only if its period is shorter.
fn mark_terminating(pod: &mut Value, grace_seconds: u64) {
    let previous = seconds_at(pod, "/metadata/deletionGracePeriodSeconds");
    if previous.is_none_or(|previous| grace_seconds < previous) {
        pod["metadata"]["deletionTimestamp"] = clock::from_now(Duration::from_secs(grace_seconds));
        pod["metadata"]["deletionGracePeriodSeconds"] = json!(grace_seconds);
    }
}

/// Returns the number at a JSON pointer. `None` if it is missing or negative.
fn seconds_at(pod: &Value, pointer: &str) -> Option<u64> {
    u64::try_from(number(pod, pointer)?).ok()
}

/// Returns the pod's quality of service class, which follows from its requests and limits.
fn qos_class(pod: &Value) -> &'static str {
    let quantity = |value: &Value| Quantity::of(value).ok();
    let mut sets_resources = false;
    let mut all_requests_equal_limits = true;
    for container in list(pod, "/spec/containers").iter().chain(list(pod, "/spec/initContainers")) {
        for resource in ["cpu", "memory"] {
            let request = container["resources"]["requests"].get(resource);
            let limit = container["resources"]["limits"].get(resource);
            sets_resources |= request.is_some() || limit.is_some();
            all_requests_equal_limits &=
                limit.is_some() && request.and_then(quantity) == limit.and_then(quantity);
        }
    }

    if !sets_resources {
        "BestEffort"
    } else if all_requests_equal_limits {
        "Guaranteed"
    } else {
        "Burstable"
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn store_with_account() -> ClusterStore {
        let store = ClusterStore::new();
        store.create(json!({ "kind": "ServiceAccount", "metadata": { "namespace": "n", "name": "default" } })).expect("new");
        store
    }

    fn pod(account: &str) -> Value {
        json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "namespace": "n", "name": "a" },
            "spec": { "serviceAccountName": account, "containers": [{ "name": "c", "image": "redis" }] } })
    }

    #[test]
    fn a_pod_of_an_unknown_service_account_is_forbidden() {
        let refusal =
            create(&store_with_account(), pod("worker"), Duration::ZERO).expect_err("forbidden");
        assert_eq!(
            refusal.to_string(),
            "pods \"a\" is forbidden: error looking up service account n/worker: serviceaccount \
             \"worker\" not found"
        );
    }

    #[rstest]
    #[case::unscheduled("", None, false)]
    #[case::scheduled("node-1", None, true)]
    #[case::forced("node-1", Some(0), false)]
    fn a_deleted_pod_stays_while_a_kubelet_has_it(
        #[case] node: &str,
        #[case] grace: Option<u64>,
        #[case] stays: bool,
    ) {
        let store = store_with_account();
        let created = create(&store, pod("default"), Duration::from_secs(300)).expect("new");
        let bound = store
            .update(&json::key(&created), |pod| pod["spec"]["nodeName"] = node.into())
            .expect("there");
        delete(&store, &bound, grace);
        let left = store.get(&json::key(&created));
        assert_eq!(
            left.is_some_and(|pod| pod["metadata"]["deletionGracePeriodSeconds"] == 30),
            stays
        );
    }
}
