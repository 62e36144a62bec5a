//! Where a pod goes, and why it goes nowhere.

use super::{super::super::options::LocalOptions, *};
use crate::control::node::NodePower;
use redis_conformance_images::Programs;
use rstest::rstest;

const HOSTNAME: &str = "kubernetes.io/hostname";

/// Three nodes, `c` in another zone; `red` is a pod that avoids its like, on `a`.
fn placed(pod: &Value) -> Result<String, String> {
    let store = super::super::super::store::ClusterStore::new();
    for (name, zone) in [("a", "one"), ("b", "one"), ("c", "two")] {
        store
            .create(json!({ "kind": "Node", "metadata": { "name": name, "labels": { HOSTNAME: name, "zone": zone } }, "spec": {} }))
            .expect("new");
    }
    let avoids = json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [
        { "topologyKey": HOSTNAME, "labelSelector": { "matchLabels": { "colour": "blue" } } }] } });
    store
        .create(json!({ "kind": "Pod", "metadata": { "namespace": "n", "name": "red", "labels": { "colour": "red" } }, "spec": { "nodeName": "a", "affinity": avoids } }))
        .expect("new");
    let mut object = json!({ "kind": "Pod", "metadata": { "namespace": "n", "name": "pod", "uid": "1", "labels": { "colour": "blue" } } });
    object["spec"] = pod.clone();
    let (options, powers) = (LocalOptions::named("test", Programs::none()), NodePower::default());
    let context = ControllerContext::new(&store, &options, &powers);
    choose_node(&context, &object, &store.list("Node", None))
}

fn term(key: &str, colour: &str) -> Value {
    json!({ "topologyKey": key, "labelSelector": { "matchLabels": { "colour": colour } } })
}

fn affinity(kind: &str, terms: &Value) -> Value {
    json!({ "affinity": { kind: { "requiredDuringSchedulingIgnoredDuringExecution": terms } } })
}

#[rstest]
#[case::the_emptiest_that_nobody_forbids(json!({}), "b")]
#[case::selected(json!({ "nodeSelector": { "zone": "two" } }), "c")]
#[case::by_node_affinity(affinity("nodeAffinity", &json!({ "nodeSelectorTerms": [{ "matchExpressions": [{ "key": HOSTNAME, "operator": "NotIn", "values": ["a", "b"] }] }] })), "c")]
#[case::away_from_a_zone(affinity("podAntiAffinity", &json!([term("zone", "red")])), "c")]
#[case::away_only_from_its_own_colour(affinity("podAntiAffinity", &json!([{ "topologyKey": "zone", "labelSelector": {}, "matchLabelKeys": ["colour"] }])), "b")]
#[case::away_from_other_colours(affinity("podAntiAffinity", &json!([{ "topologyKey": "zone", "labelSelector": {}, "mismatchLabelKeys": ["colour"] }])), "c")]
#[case::near_in_the_zone(affinity("podAffinity", &json!([term("zone", "red")])), "b")]
#[case::first_of_its_own(affinity("podAffinity", &json!([term("zone", "blue")])), "b")]
#[case::preferred(json!({ "affinity": { "nodeAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [
    { "weight": 1, "preference": { "matchExpressions": [{ "key": "zone", "operator": "In", "values": ["two"] }] } }] } } }), "c")]
#[case::spread(json!({ "topologySpreadConstraints": [{ "maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule", "labelSelector": { "matchLabels": { "colour": "red" } } }] }), "b")]
fn a_pod_goes_to_the_best_node_that_takes_it(#[case] pod: Value, #[case] node: &str) {
    assert_eq!(placed(&pod).as_deref(), Ok(node));
}

#[rstest]
#[case(json!({ "nodeSelector": { "zone": "three" } }), "3 node(s) didn't match Pod's node affinity/selector.")]
#[case(affinity("podAffinity", &json!([term(HOSTNAME, "red")])), "1 node(s) didn't satisfy existing pods anti-affinity rules, 2 node(s) didn't match pod affinity rules.")]
#[case(affinity("podAffinity", &json!([term("zone", "green")])), "2 node(s) didn't match pod affinity rules.")]
#[case(json!({ "volumes": [{ "name": "v", "persistentVolumeClaim": { "claimName": "none" } }] }), "persistentvolumeclaim \"none\" not found.")]
fn where_no_node_takes_it_each_reason_is_counted(#[case] pod: Value, #[case] words: &str) {
    let message = placed(&pod).expect_err("nowhere");
    let mut reasons: Vec<&str> = words.trim_end_matches('.').split(", ").collect();
    reasons.retain(|reason| !message.contains(reason));
    assert!(reasons.is_empty(), "{message}");
}

#[rstest]
#[case::by_default(None, false)]
#[case::taints_ignored(Some("Ignore"), false)]
#[case::taints_honored(Some("Honor"), true)]
fn a_drained_node_counts_for_the_spread(#[case] policy: Option<&str>, #[case] fits: bool) {
    let node = |name: &str, is_cordoned: bool| json!({ "metadata": { "name": name, "labels": { HOSTNAME: name } }, "spec": { "unschedulable": is_cordoned } });
    let nodes = [node("drained", true), node("open", false)].map(Arc::new);

    let pod_on = |name: &str| json!({ "metadata": { "namespace": "n", "labels": { "colour": "blue" } }, "spec": { "nodeName": name } });
    let mut evicted = pod_on("drained");
    evicted["metadata"]["deletionTimestamp"] = "2026-01-01T10:00:00Z".into();
    let others = [evicted, pod_on("open")].map(Arc::new);

    let mut constraint = term(HOSTNAME, "blue");
    constraint["maxSkew"] = 1.into();
    constraint["whenUnsatisfiable"] = "DoNotSchedule".into();
    constraint["nodeTaintsPolicy"] = json!(policy);
    let mut replacement = pod_on("");
    replacement["spec"]["topologySpreadConstraints"] = json!([constraint]);

    let cluster = affinity::SchedulerView { nodes: &nodes, pods: &others, namespaces: &[] };
    assert_eq!(affinity::rejection_reason(&replacement, &nodes[1], &cluster).is_none(), fits);
}
