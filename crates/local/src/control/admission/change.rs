//! Refuses updates that change an immutable field.
//!
//! Several checks repeat the same call of `invalid` on purpose. The test in the module
//! `differential` tells refusals apart by the source line of that call, and checks that the real
//! API server confirms each. With a shared helper, they would all count as one.

use super::{
    super::{
        json::{has, list, number, text},
        store::{ApiRefusal, ClusterStore},
    },
    forbidden, invalid,
};
use redis_conformance_manifest::{ObjectKey, Quantity};
use serde_json::{Value, json};

/// Fields of a StatefulSet's spec that may change.
const MUTABLE_STATEFUL_SET_FIELDS: &[&str] = &[
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
];

/// Fields for which an empty value differs from a missing one. For example, `storageClassName: ""`
/// means no class, while a claim without the field gets the default class.
const SIGNIFICANT_WHEN_EMPTY: &[&str] = &["storageClassName", "affinity"];

/// Refuses an update that the API server would refuse.
pub(in super::super) fn check(
    before: &Value,
    after: &Value,
    store: &ClusterStore,
) -> Result<(), ApiRefusal> {
    match text(after, "/kind") {
        "Deployment" | "ReplicaSet" | "DaemonSet" => check_selector(before, after),
        "Job" => check_job(before, after),
        "StatefulSet" => check_stateful_set(before, after),
        "Service" => check_service(before, after),
        "Pod" => check_pod(before, after),
        "PersistentVolumeClaim" => check_claim(before, after, store),
        "PersistentVolume" => check_volume(before, after),
        "StorageClass" => check_storage_class(before, after),
        "ConfigMap" | "Secret" => check_config_map_or_secret(before, after),
        _ => Ok(()),
    }
}

fn check_selector(before: &Value, after: &Value) -> Result<(), ApiRefusal> {
    match first_changed(before, after, &["/spec/selector"]) {
        Some(pointer) => Err(invalid(after, pointer, immutable_message(after, pointer))),
        None => Ok(()),
    }
}

fn check_job(before: &Value, after: &Value) -> Result<(), ApiRefusal> {
    let mut immutable = vec!["/spec/selector", "/spec/template"];
    // Only an indexed Job may change its number of completions.
    if text(after, "/spec/completionMode") != "Indexed" {
        immutable.push("/spec/completions");
    }

    match first_changed(before, after, &immutable) {
        Some(pointer) => Err(invalid(after, pointer, immutable_message(after, pointer))),
        None => Ok(()),
    }
}

fn check_service(before: &Value, after: &Value) -> Result<(), ApiRefusal> {
    let pointer = "/spec/clusterIP";
    let both_have_an_ip = !text(before, pointer).is_empty() && !text(after, pointer).is_empty();
    if both_have_an_ip && is_changed(before, after, pointer) {
        return Err(invalid(after, pointer, immutable_message(after, pointer)));
    }
    Ok(())
}

fn check_volume(before: &Value, after: &Value) -> Result<(), ApiRefusal> {
    if is_changed(before, after, "/spec/hostPath") {
        let message = "Forbidden: the volume's source is immutable after creation";
        return Err(invalid(after, "/spec", message));
    }
    Ok(())
}

fn check_storage_class(before: &Value, after: &Value) -> Result<(), ApiRefusal> {
    let immutable = ["/provisioner", "/parameters", "/reclaimPolicy", "/volumeBindingMode"];
    match first_changed(before, after, &immutable) {
        Some(pointer) => Err(invalid(after, pointer, immutable_message(after, pointer))),
        None => Ok(()),
    }
}

fn check_config_map_or_secret(before: &Value, after: &Value) -> Result<(), ApiRefusal> {
    if before["immutable"] == true
        && let Some(pointer) = first_changed(before, after, &["/immutable", "/data", "/binaryData"])
    {
        let message = "Forbidden: field is immutable when `immutable` is set";
        return Err(invalid(after, pointer, message));
    }

    if is_changed(before, after, "/type") {
        return Err(invalid(after, "/type", immutable_message(after, "/type")));
    }
    Ok(())
}

fn check_stateful_set(before: &Value, after: &Value) -> Result<(), ApiRefusal> {
    if is_equivalent(&immutable_stateful_set_spec(before), &immutable_stateful_set_spec(after)) {
        return Ok(());
    }

    let fields = "'replicas', 'ordinals', 'template', 'updateStrategy', 'revisionHistoryLimit', \
                  'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds'";
    let message = format!(
        "Forbidden: updates to statefulset spec for fields other than {fields} are forbidden"
    );
    Err(invalid(after, "/spec", message))
}

/// Returns the StatefulSet's spec without the fields that may change.
fn immutable_stateful_set_spec(set: &Value) -> Value {
    let mut spec = set["spec"].as_object().cloned().unwrap_or_default();
    spec.retain(|name, _| !MUTABLE_STATEFUL_SET_FIELDS.contains(&name.as_str()));

    // Compare only these two fields of a template, and not its `apiVersion`, `kind` or `status`.
    if let Some(Value::Array(templates)) = spec.get_mut("volumeClaimTemplates") {
        for template in templates.iter_mut().filter_map(Value::as_object_mut) {
            template.retain(|name, _| matches!(name.as_str(), "metadata" | "spec"));
        }
    }
    Value::Object(spec)
}

fn check_pod(before: &Value, after: &Value) -> Result<(), ApiRefusal> {
    let new_tolerations = toleration_keys(after);
    let keeps_tolerations = toleration_keys(before).iter().all(|old| new_tolerations.contains(old));
    let extends_deadline = active_deadline(after) > active_deadline(before);
    let keeps_other_fields = is_equivalent(&immutable_pod_spec(before), &immutable_pod_spec(after));
    if keeps_other_fields && keeps_tolerations && !extends_deadline {
        return Ok(());
    }

    let fields = "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.\
                  activeDeadlineSeconds`,`spec.tolerations` (only additions to existing \
                  tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if \
                  it was previously negative)";
    let message = format!("Forbidden: pod updates may not change fields other than {fields}");
    Err(invalid(after, "/spec", message))
}

/// Returns the pod's spec without the fields that may change.
fn immutable_pod_spec(pod: &Value) -> Value {
    let mut spec = pod["spec"].clone();
    for field in ["containers", "initContainers"] {
        if let Some(Value::Array(containers)) = spec.get_mut(field) {
            for container in containers {
                container["image"] = Value::Null;
            }
        }
    }
    for field in ["activeDeadlineSeconds", "tolerations", "nodeName"] {
        spec[field] = Value::Null;
    }
    spec
}

/// Returns `[key, effect]` for each of the pod's tolerations.
fn toleration_keys(pod: &Value) -> Vec<Value> {
    list(pod, "/spec/tolerations")
        .iter()
        .map(|toleration| json!([toleration["key"], toleration["effect"]]))
        .collect()
}

/// Returns the pod's `activeDeadlineSeconds`. A pod without one has the latest possible deadline.
fn active_deadline(pod: &Value) -> i64 {
    number(pod, "/spec/activeDeadlineSeconds").unwrap_or(i64::MAX)
}

fn check_claim(before: &Value, after: &Value, store: &ClusterStore) -> Result<(), ApiRefusal> {
    let old_size = requested_size(before);
    let new_size = requested_size(after);

    // The stored claim decides which fields may change, so both specs lose the same fields.
    let stored = before;
    let old_spec = immutable_claim_spec(before, stored);
    let new_spec = immutable_claim_spec(after, stored);
    let is_bound = text(before, "/status/phase") == "Bound";
    let resizes_unbound_claim = old_size != new_size && !is_bound;
    if !is_equivalent(&old_spec, &new_spec) || resizes_unbound_claim {
        let message = "spec is immutable after creation except resources.requests and \
                       volumeAttributesClassName for bound claims";
        return Err(invalid(after, "/spec", format!("Forbidden: {message}")));
    }

    // A request may shrink only while it stays above the volume's size. For example, a volume of
    // 1Gi whose expansion to 10Gi has not happened may ask for 5Gi instead.
    let capacity = Quantity::of(&before["status"]["capacity"]["storage"]).unwrap_or_default();
    if new_size < old_size && new_size <= capacity {
        let message = "Forbidden: field can not be less than status.capacity";
        return Err(invalid(after, "/spec/resources/requests/storage", message));
    }

    if new_size > old_size && !class_allows_expansion(before, store) {
        let message = "only dynamically provisioned pvc can be resized and the storageclass that \
                       provisions the pvc must support resize";
        return Err(forbidden(after, message));
    }
    Ok(())
}

fn requested_size(claim: &Value) -> Quantity {
    claim
        .pointer("/spec/resources/requests/storage")
        .and_then(|size| Quantity::of(size).ok())
        .unwrap_or_default()
}

/// Returns the claim's spec without the fields that an update of `stored` may change.
fn immutable_claim_spec(claim: &Value, stored: &Value) -> Value {
    let mut spec = claim["spec"].clone();
    spec["resources"] = Value::Null;
    spec["volumeAttributesClassName"] = Value::Null;

    // These may change only while they are unset. `volumeName` is set when the claim is bound, and
    // `storageClassName` when it gets the default class.
    for field in ["volumeName", "storageClassName"] {
        if !has(stored, &format!("/spec/{field}")) {
            spec[field] = Value::Null;
        }
    }
    spec
}

fn class_allows_expansion(claim: &Value, store: &ClusterStore) -> bool {
    let key = ObjectKey {
        kind: "StorageClass".into(),
        namespace: String::new(),
        name: text(claim, "/spec/storageClassName").to_owned(),
    };
    store.get(&key).is_some_and(|class| class["allowVolumeExpansion"] == true)
}

fn immutable_message(object: &Value, pointer: &str) -> String {
    format!("Invalid value: {}: field is immutable", value_at(object, pointer))
}

/// Returns the first of the JSON pointers whose value the update changes.
fn first_changed(before: &Value, after: &Value, pointers: &[&'static str]) -> Option<&'static str> {
    pointers.iter().copied().find(|pointer| is_changed(before, after, pointer))
}

fn is_changed(before: &Value, after: &Value, pointer: &str) -> bool {
    !is_equivalent(value_at(before, pointer), value_at(after, pointer))
}

fn value_at<'a>(object: &'a Value, pointer: &str) -> &'a Value {
    object.pointer(pointer).unwrap_or(&Value::Null)
}

/// Whether two values are equal to the API server, which compares quantities by size and does not
/// store most empty values.
fn is_equivalent(left: &Value, right: &Value) -> bool {
    let no_field = "";
    normalize(left, no_field, no_field) == normalize(right, no_field, no_field)
}

/// Returns the value with quantities in canonical form and without empty fields.
///
/// `name` is the field that holds the value, and `parent` is the field above it. For the value of
/// `limits.memory`, they are `memory` and `limits`. Each is `""` if there is no such field, as
/// `name` is for the item of a list.
fn normalize(value: &Value, name: &str, parent: &str) -> Value {
    let is_quantity = matches!(parent, "requests" | "limits") || name == "sizeLimit";
    let normalized = match value {
        Value::Object(fields) => {
            let fields = fields
                .iter()
                .map(|(field, value)| (field.clone(), normalize(value, field, name)))
                .filter(|(_, value)| !value.is_null());
            Value::Object(fields.collect())
        }
        Value::Array(items) => items.iter().map(|item| normalize(item, "", name)).collect(),
        _ if is_quantity => match Quantity::of(value) {
            Ok(quantity) => quantity.to_string().into(),
            Err(_) => value.clone(),
        },
        _ => value.clone(),
    };

    let is_empty = [json!({}), json!([]), json!(""), json!(0), json!(false)].contains(&normalized);
    if is_empty && !SIGNIFICANT_WHEN_EMPTY.contains(&name) { Value::Null } else { normalized }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn claim_of(size: &str, class: &str, phase: &str) -> Value {
        json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "data", "namespace": "n" }, "status": { "phase": phase, "capacity": { "storage": "10Gi" } },
            "spec": { "accessModes": ["ReadWriteOnce"], "storageClassName": class, "resources": { "requests": { "storage": size } } } })
    }

    #[rstest]
    #[case::same("10Gi", "fixed", "Bound", None)]
    #[case::larger_without_expansion("20Gi", "fixed", "Bound", Some("must support resize"))]
    #[case::larger_with_expansion("20Gi", "growing", "Bound", None)]
    #[case::smaller("5Gi", "growing", "Bound", Some("less than status.capacity"))]
    #[case::not_yet_bound("20Gi", "growing", "Pending", Some("spec is immutable after creation"))]
    fn a_claim_grows_only_where_its_class_lets_it(
        #[case] size: &str,
        #[case] class: &str,
        #[case] phase: &str,
        #[case] words: Option<&str>,
    ) {
        let store = ClusterStore::new();
        store.create(json!({ "kind": "StorageClass", "metadata": { "name": "growing" }, "allowVolumeExpansion": true })).expect("new");
        let result = check(&claim_of("10Gi", class, phase), &claim_of(size, class, phase), &store);
        match words {
            None => assert_eq!(result, Ok(())),
            Some(words) => assert!(result.expect_err("refused").to_string().contains(words)),
        }
    }

    #[test]
    fn a_stateful_sets_claim_templates_stay() {
        let before = json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": { "name": "redis" }, "spec": { "replicas": 1, "serviceName": "redis" } });
        let mut after = before.clone();
        after["spec"]["replicas"] = json!(3);
        assert_eq!(check(&before, &after, &ClusterStore::new()), Ok(()));
        after["spec"]["serviceName"] = json!("other");
        assert!(
            check(&before, &after, &ClusterStore::new())
                .expect_err("refused")
                .to_string()
                .contains("updates to statefulset spec")
        );
    }
}
