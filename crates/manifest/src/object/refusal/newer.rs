//! Tells a mistake from a field or a value that another version of Kubernetes may accept. Only a
//! mistake is a fault of the manifests.

use super::{super::schema, words::is_dns_label};
use crate::Object;
use serde_json::json;
use std::sync::LazyLock;

k8s_openapi::k8s_if_ge_1_37! {
    const KNOWN_VERSION: &str = "1.37";
}
k8s_openapi::k8s_if_le_1_36! {
    const KNOWN_VERSION: &str = "before 1.37";
}

/// Charts switch a part of their values on with this key, and often render it by mistake.
const CHART_SWITCH: &str = "enabled";

/// The names of the fields of workloads and their usual parts. A misplaced field has one of them.
static USUAL_NAMES: LazyLock<Vec<&str>> = LazyLock::new(|| {
    let container = json!({
        "env": [{ "valueFrom": {} }],
        "lifecycle": {},
        "livenessProbe": { "httpGet": {} },
        "ports": [{}],
        "resources": {},
        "securityContext": {},
        "volumeMounts": [{}],
    });
    let spec = json!({
        "affinity": {},
        "containers": [container],
        "securityContext": {},
        "volumes": [{ "configMap": {}, "persistentVolumeClaim": {} }],
    });
    let workload = json!({ "spec": { "template": { "metadata": {}, "spec": spec } } });
    ["Deployment", "StatefulSet"]
        .into_iter()
        .filter_map(|kind| schema::decode_object("apps/v1", kind, &workload))
        .flat_map(|decoded| decoded.known_names)
        .collect()
});

/// Returns why an unknown field cannot be judged, or `None` if it is a mistake: a known name that is
/// misspelt or at the wrong level, or a name that Kubernetes would not choose.
pub(super) fn doubt_about_field(pointer: &str, known_names: &[&str]) -> Option<String> {
    let (parent, name) = pointer.rsplit_once('/')?;
    let is_in_spec = parent.starts_with("/spec") && !parent.ends_with("/metadata");
    let is_camel_case = name.starts_with(|letter: char| letter.is_ascii_lowercase())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric());
    if !is_in_spec || !is_camel_case || name == CHART_SWITCH {
        return None;
    }

    let is_meant = |known: &&str| is_attempt_at(name, known);
    if known_names.iter().any(is_meant) || USUAL_NAMES.iter().any(is_meant) {
        return None;
    }
    Some(format!(
        "Kubernetes {KNOWN_VERSION}, which this program knows, has no such field; remove it, or \
         test on a later cluster with --target cluster"
    ))
}

/// Whether `written` is the known name, its beginning, or a misspelling of it.
fn is_attempt_at(written: &str, known: &str) -> bool {
    let (written, known) = (written.to_ascii_lowercase(), known.to_ascii_lowercase());
    let max_typos = if known.len() < 6 { 1 } else { 2 };
    known.starts_with(&written) || strsim::osa_distance(&written, &known) <= max_typos
}

/// Returns why a refused value cannot be judged, or `None` if every version refuses it.
pub(super) fn doubt_about_value(object: &Object, pointer: &str) -> Option<String> {
    let value = object.str_at(pointer)?;
    let since = match (object.kind(), pointer) {
        ("Service", "/metadata/name") if is_dns_label(value) => "1.36",
        ("StatefulSet", "/spec/updateStrategy/type") if value == "Recreate" => "1.38",
        _ => return None,
    };
    Some(format!(
        "`{value}` is valid from Kubernetes {since} on; test on such a cluster with --target cluster"
    ))
}

#[cfg(test)]
mod tests {
    use crate::{Object, Place, pointer};
    use rstest::rstest;
    use serde_json::{Value, json};

    const POD: &str = "/spec/template/spec";

    fn stateful_set() -> Value {
        let labels = json!({ "app": "a" });
        let pod = json!({ "containers": [{ "name": "a", "image": "redis" }] });
        let template = json!({ "metadata": { "labels": labels }, "spec": pod });
        let spec = json!({ "selector": { "matchLabels": labels }, "template": template });
        json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": "a" }, "spec": spec })
    }

    /// Whether the object is refused, and whether it is too new.
    fn judge(json: Value) -> (bool, bool) {
        let object = Object::made(json, Place::default());
        (!object.refusals().is_empty(), object.too_new().is_some())
    }

    #[rstest]
    #[case("POD/containers/0/checkpointPolicy", "Always", true)]
    #[case("/spec/updateStrategy/type", "Recreate", true)]
    #[case("/spec/updateStrategy/type", "Rolling", false)]
    #[case::misspelt("POD/containers/0/comand", "a", false)]
    #[case::cut_short("POD/priorityClass", "a", false)]
    #[case::at_the_wrong_level("POD/containers/0/securityContext/fsGroup", "1", false)]
    #[case::of_another_kind("/spec/strategy", "a", false)]
    #[case::of_a_chart("POD/securityContext/enabled", "true", false)]
    #[case::no_name_of_kubernetes("POD/containers/0/mem_limit", "1g", false)]
    #[case::outside_the_spec("/checkpointPolicy", "Always", false)]
    fn only_a_mistake_is_refused(#[case] field: &str, #[case] value: &str, #[case] is_new: bool) {
        let mut set = stateful_set();
        assert_eq!(judge(set.clone()), (false, false));
        assert!(pointer::set(&mut set, &field.replace("POD", POD), value.into()));
        assert_eq!(judge(set), (!is_new, is_new));
    }

    #[rstest]
    #[case("1redis", true)]
    #[case("1_redis", false)]
    fn the_name_of_a_service_may_begin_with_a_digit(#[case] name: &str, #[case] is_new: bool) {
        let spec = json!({ "ports": [{ "port": 6379 }] });
        let service = json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": name }, "spec": spec });
        assert_eq!(judge(service), (!is_new, is_new));
    }
}
