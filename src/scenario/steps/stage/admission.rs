//! How clients of scenarios get past the manifests' network policies: by policies of their own,
//! since policies add up.

use crate::{
    manifest::{Object, Place, json, network_policy::Direction},
    scenario::steps::Step,
    targets::{CLIENT_LABEL, Target},
};
use serde_json::{Value, json};

/// The end of our policies' names, each of which stands beside one of the manifests.
const OURS: &str = "redis-conformance-client";

/// Lets the client pod of the namespace out, and in to whom policies isolate there. Who else may
/// connect is as the manifests say. Tells whether there was a policy to get past.
pub(in crate::scenario::steps) async fn admit_clients(
    target: &dyn Target,
    namespace: &str,
) -> Step<bool> {
    let policies = target.list("NetworkPolicy", Some(namespace)).await?;
    let (ours, theirs): (Vec<&Value>, Vec<&Value>) =
        policies.iter().partition(|policy| name(policy).ends_with(OURS));
    let exists = |new: &Value| {
        ours.iter().any(|old| {
            name(old) == name(new) && old["spec"]["podSelector"] == new["spec"]["podSelector"]
        })
    };
    let missing = theirs.iter().flat_map(|policy| beside(policy)).filter(|policy| !exists(policy));
    let new: Vec<Object> = missing.map(|policy| Object::made(policy, Place::default())).collect();
    if !new.is_empty() {
        target.apply(&new).await?;
    }
    Ok(!theirs.is_empty())
}

/// Opens the way to a pod of ours with these labels. It plays a service outside the cluster, about
/// which the policies say nothing.
pub(crate) async fn admit_to(
    target: &dyn Target,
    namespace: &str,
    pod: &str,
    labels: &Value,
) -> Step {
    let mut theirs = target.list("NetworkPolicy", Some(namespace)).await?;
    theirs.retain(|policy| !name(policy).ends_with(OURS));
    if theirs.is_empty() {
        return Ok(());
    }
    let selector = json!({ "matchLabels": labels });
    let into = (
        pod.to_owned(),
        json!({ "podSelector": selector, "policyTypes": ["Ingress"], "ingress": [{}] }),
    );
    let out = theirs.iter().filter(|policy| Direction::Egress.is_limited_by(policy)).map(|policy| {
        let spec = json!({ "podSelector": policy["spec"]["podSelector"], "policyTypes": ["Egress"], "egress": [{ "to": [{ "podSelector": selector }] }] });
        (format!("{}-to-{pod}", name(policy)), spec)
    });
    let policies = out
        .chain([into])
        .map(|(name, spec)| network_policy(namespace, &format!("{name}-{OURS}"), &spec));
    target
        .apply(&policies.map(|policy| Object::made(policy, Place::default())).collect::<Vec<_>>())
        .await?;
    Ok(())
}

fn network_policy(namespace: &str, name: &str, spec: &Value) -> Value {
    json!({ "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": { "name": name, "namespace": namespace }, "spec": spec })
}

fn name(policy: &Value) -> &str {
    json::text(policy, "/metadata/name")
}

/// The policies that admit the test clients beside this one. They isolate no other pod.
fn beside(policy: &Value) -> Vec<Value> {
    let (label, value) = CLIENT_LABEL;
    let client = json!({ "matchLabels": { label: value } });
    let ours = |name: String, spec: Value| {
        network_policy(json::text(policy, "/metadata/namespace"), &name, &spec)
    };
    let into = json!({ "podSelector": policy["spec"]["podSelector"], "policyTypes": ["Ingress"], "ingress": [{ "from": [{ "podSelector": client }] }] });
    let out = json!({ "podSelector": client, "policyTypes": ["Egress"], "egress": [{}] });
    let into = Direction::Ingress.is_limited_by(policy).then(|| {
        let mut into = ours(format!("{}-{OURS}", name(policy)), into);
        // Alone it would isolate the pods, so it is deleted with the original.
        into["metadata"]["ownerReferences"] = json!([{ "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy",
            "name": policy["metadata"]["name"], "uid": policy["metadata"]["uid"] }]);
        into
    });
    into.into_iter()
        .chain(Direction::Egress.is_limited_by(policy).then(|| ours(OURS.to_owned(), out)))
        .collect()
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
        let beside = beside(&policy);
        assert_eq!(beside.iter().map(name).collect::<Vec<_>>(), names);
        assert!(beside.iter().all(
            |policy| (name(policy) == OURS) == policy["metadata"]["ownerReferences"].is_null()
        ));
        assert!(beside.iter().all(|policy| policy["metadata"]["namespace"] == "shop"
            && policy["spec"]["policyTypes"].as_array().is_some_and(|types| types.len() == 1)));
    }
}
