//! Lets the test's own pods get past the NetworkPolicies of the manifests. One such pod is the
//! *client pod*, from which the steps send their requests.
//!
//! NetworkPolicies add up, so the manifests' policies (the *originals*) stay unchanged. Further
//! policies are applied beside them, which allow only the traffic of the test's own pods.

use crate::steps::StepResult;
use redis_conformance_manifest::{Object, Place, json, network_policy::Direction};
use redis_conformance_target::{CLIENT_LABEL, Target};
use serde_json::{Value, json};

/// The end of the name of each policy that this file adds.
const NAME_SUFFIX: &str = "redis-conformance-client";

/// Allows all traffic out of the client pod of the namespace, and from that pod into the pods that
/// a policy isolates. Other traffic is as the manifests say. Returns whether the manifests have a
/// policy in the namespace.
pub(in crate::steps) async fn admit_clients(
    target: &dyn Target,
    namespace: &str,
) -> StepResult<bool> {
    let policies = target.list("NetworkPolicy", Some(namespace)).await?;
    let (added, originals): (Vec<&Value>, Vec<&Value>) =
        policies.iter().partition(|policy| name(policy).ends_with(NAME_SUFFIX));

    let mut missing = Vec::new();
    for needed in originals.iter().flat_map(|original| client_policies(original)) {
        if !added.iter().any(|existing| is_same_policy(existing, &needed)) {
            missing.push(Object::made(needed, Place::default()));
        }
    }
    if !missing.is_empty() {
        target.apply(&missing).await?;
    }
    Ok(!originals.is_empty())
}

fn is_same_policy(left: &Value, right: &Value) -> bool {
    name(left) == name(right) && left["spec"]["podSelector"] == right["spec"]["podSelector"]
}

/// Allows all traffic to a pod of the test that has these labels. The pod simulates a service
/// outside the cluster, about which the manifests' policies say nothing.
pub async fn allow_traffic_to_pod(
    target: &dyn Target,
    namespace: &str,
    pod_name: &str,
    labels: &Value,
) -> StepResult {
    let mut originals = target.list("NetworkPolicy", Some(namespace)).await?;
    originals.retain(|policy| !name(policy).ends_with(NAME_SUFFIX));
    if originals.is_empty() {
        return Ok(());
    }

    let selector = json!({ "matchLabels": labels });
    let mut policies = Vec::new();
    for original in originals.iter().filter(|policy| Direction::Egress.is_limited_by(policy)) {
        let egress_spec = json!({
            "podSelector": original["spec"]["podSelector"],
            "policyTypes": ["Egress"],
            "egress": [{ "to": [{ "podSelector": selector }] }]
        });
        let egress_name = format!("{}-to-{pod_name}", name(original));
        policies.push(network_policy(namespace, &with_suffix(&egress_name), &egress_spec));
    }
    let ingress_spec =
        json!({ "podSelector": selector, "policyTypes": ["Ingress"], "ingress": [{}] });
    policies.push(network_policy(namespace, &with_suffix(pod_name), &ingress_spec));

    let objects: Vec<Object> =
        policies.into_iter().map(|policy| Object::made(policy, Place::default())).collect();
    target.apply(&objects).await?;
    Ok(())
}

fn network_policy(namespace: &str, name: &str, spec: &Value) -> Value {
    json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "NetworkPolicy",
        "metadata": { "name": name, "namespace": namespace },
        "spec": spec
    })
}

fn name(policy: &Value) -> &str {
    json::text(policy, "/metadata/name")
}

fn with_suffix(name: &str) -> String {
    format!("{name}-{NAME_SUFFIX}")
}

/// Returns the policies that let the client pods past one policy of the manifests. They isolate no
/// pod of the manifests that is not isolated already.
fn client_policies(original: &Value) -> Vec<Value> {
    let (label, value) = CLIENT_LABEL;
    let clients = json!({ "matchLabels": { label: value } });
    let namespace = json::text(original, "/metadata/namespace");
    let mut policies = Vec::new();

    if Direction::Ingress.is_limited_by(original) {
        let spec = json!({
            "podSelector": original["spec"]["podSelector"],
            "policyTypes": ["Ingress"],
            "ingress": [{ "from": [{ "podSelector": clients }] }]
        });
        let mut policy = network_policy(namespace, &with_suffix(name(original)), &spec);
        // Without the original, this policy would isolate the pods by itself. The owner reference
        // makes Kubernetes delete both together.
        policy["metadata"]["ownerReferences"] = json!([{
            "apiVersion": "networking.k8s.io/v1",
            "kind": "NetworkPolicy",
            "name": original["metadata"]["name"],
            "uid": original["metadata"]["uid"]
        }]);
        policies.push(policy);
    }

    if Direction::Egress.is_limited_by(original) {
        let spec = json!({ "podSelector": clients, "policyTypes": ["Egress"], "egress": [{}] });
        policies.push(network_policy(namespace, NAME_SUFFIX, &spec));
    }
    policies
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::both(json!(["Ingress", "Egress"]), &["redis-redis-conformance-client", "redis-conformance-client"])]
    #[case::what_comes_in(json!(["Ingress"]), &["redis-redis-conformance-client"])]
    #[case::what_goes_out(json!(["Egress"]), &["redis-conformance-client"])]
    fn clients_are_let_through_where_a_policy_isolates(
        #[case] types: Value,
        #[case] names: &[&str],
    ) {
        let policy = json!({ "metadata": { "name": "redis", "namespace": "shop", "uid": "7" }, "spec": { "podSelector": {}, "policyTypes": types } });
        let beside = client_policies(&policy);
        assert_eq!(beside.iter().map(name).collect::<Vec<_>>(), names);
        assert!(beside.iter().all(|policy| (name(policy) == NAME_SUFFIX)
            == policy["metadata"]["ownerReferences"].is_null()));
        assert!(beside.iter().all(|policy| policy["metadata"]["namespace"] == "shop"
            && policy["spec"]["policyTypes"].as_array().is_some_and(|types| types.len() == 1)));
    }
}
