//! Which fields may not change once they are there.

use super::{
    super::{
        json::{has, list, number, text},
        store::{Refusal, Store},
    },
    forbidden, invalid,
};
use crate::manifest::{ObjectKey, Quantity};
use serde_json::{Value, json};

/// Fields of a StatefulSet's spec that may change.
const STATEFUL_SET: &[&str] = &[
    "replicas",
    "ordinals",
    "template",
    "updateStrategy",
    "revisionHistoryLimit",
    "persistentVolumeClaimRetentionPolicy",
    "minReadySeconds",
];

/// Fields whose empty value differs from none.
const SET_WHEN_EMPTY: &[&str] = &["storageClassName", "affinity"];

/// Refuses a change that the API server would refuse.
pub(in super::super) fn check(before: &Value, after: &Value, store: &Store) -> Result<(), Refusal> {
    let changed = |fields: &[&'static str]| {
        fields.iter().copied().find(|at| {
            !same(
                before.pointer(at).unwrap_or(&Value::Null),
                after.pointer(at).unwrap_or(&Value::Null),
            )
        })
    };
    let immutable = |at: &str| {
        format!("Invalid value: {}: field is immutable", after.pointer(at).unwrap_or(&Value::Null))
    };
    let refusal = match text(after, "/kind") {
        "Deployment" | "ReplicaSet" | "DaemonSet" => {
            changed(&["/spec/selector"]).map(|at| invalid(after, at, immutable(at)))
        }
        "Job" => {
            let completions = || {
                changed(&["/spec/completions"])
                    .filter(|_| text(after, "/spec/completionMode") != "Indexed")
            };
            changed(&["/spec/selector", "/spec/template"])
                .or_else(completions)
                .map(|at| invalid(after, at, immutable(at)))
        }
        "StatefulSet" => return stateful_set(before, after),
        "Service"
            if [before, after]
                .iter()
                .all(|service| !text(service, "/spec/clusterIP").is_empty()) =>
        {
            changed(&["/spec/clusterIP"]).map(|at| invalid(after, at, immutable(at)))
        }
        "Pod" => return pod(before, after),
        "PersistentVolumeClaim" => return claim(before, after, store),
        "PersistentVolume" => changed(&["/spec/hostPath"]).map(|_| {
            invalid(after, "/spec", "Forbidden: the volume's source is immutable after creation")
        }),
        "StorageClass" => {
            let field =
                changed(&["/provisioner", "/parameters", "/reclaimPolicy", "/volumeBindingMode"]);
            field.map(|at| invalid(after, at, immutable(at)))
        }
        "ConfigMap" | "Secret" => {
            let frozen = changed(&["/immutable", "/data", "/binaryData"])
                .filter(|_| before["immutable"] == true);
            let frozen = frozen.map(|at| {
                invalid(after, at, "Forbidden: field is immutable when `immutable` is set")
            });
            frozen.or_else(|| changed(&["/type"]).map(|at| invalid(after, at, immutable(at))))
        }
        _ => None,
    };
    refusal.map_or(Ok(()), Err)
}

/// Whether two values are equal to the API server, which compares amounts by size and does not
/// store most empty values.
fn same(one: &Value, other: &Value) -> bool {
    meaning(one, "", "") == meaning(other, "", "")
}

fn meaning(value: &Value, name: &str, parent: &str) -> Value {
    let meant = match value {
        Value::Object(fields) => {
            let fields =
                fields.iter().map(|(field, value)| (field.clone(), meaning(value, field, name)));
            Value::Object(fields.filter(|(_, value)| !value.is_null()).collect())
        }
        Value::Array(items) => items.iter().map(|item| meaning(item, "", name)).collect(),
        _ if matches!(parent, "requests" | "limits") || name == "sizeLimit" => {
            Quantity::of(value).map_or_else(|_| value.clone(), |amount| amount.to_string().into())
        }
        _ => value.clone(),
    };
    let is_empty = [json!({}), json!([]), json!(""), json!(0), json!(false)].contains(&meant);
    if is_empty && !SET_WHEN_EMPTY.contains(&name) { Value::Null } else { meant }
}

fn stateful_set(before: &Value, after: &Value) -> Result<(), Refusal> {
    let kept = |object: &Value| {
        let mut spec = object["spec"].as_object().cloned().unwrap_or_default();
        spec.retain(|name, _| !STATEFUL_SET.contains(&name.as_str()));
        for template in
            spec.get_mut("volumeClaimTemplates").and_then(Value::as_array_mut).into_iter().flatten()
        {
            if let Some(template) = template.as_object_mut() {
                template.retain(|name, _| matches!(name.as_str(), "metadata" | "spec"));
            }
        }
        Value::Object(spec)
    };
    if same(&kept(before), &kept(after)) {
        return Ok(());
    }
    let fields = "'replicas', 'ordinals', 'template', 'updateStrategy', 'revisionHistoryLimit', \
                  'persistentVolumeClaimRetentionPolicy' and 'minReadySeconds'";
    Err(invalid(
        after,
        "/spec",
        format!(
            "Forbidden: updates to statefulset spec for fields other than {fields} are forbidden"
        ),
    ))
}

fn pod(before: &Value, after: &Value) -> Result<(), Refusal> {
    let kept = |object: &Value| {
        let mut spec = object["spec"].clone();
        for field in ["containers", "initContainers"] {
            for container in spec.get_mut(field).and_then(Value::as_array_mut).into_iter().flatten()
            {
                container["image"] = Value::Null;
            }
        }
        for field in ["activeDeadlineSeconds", "tolerations", "nodeName"] {
            spec[field] = Value::Null;
        }
        spec
    };
    let tolerated = |pod: &Value| -> Vec<Value> {
        list(pod, "/spec/tolerations")
            .iter()
            .map(|toleration| json!([toleration["key"], toleration["effect"]]))
            .collect()
    };
    let deadline = |pod: &Value| number(pod, "/spec/activeDeadlineSeconds").unwrap_or(i64::MAX);
    let now = tolerated(after);
    if same(&kept(before), &kept(after))
        && tolerated(before).iter().all(|old| now.contains(old))
        && deadline(after) <= deadline(before)
    {
        return Ok(());
    }
    let fields = "`spec.containers[*].image`,`spec.initContainers[*].image`,`spec.\
                  activeDeadlineSeconds`,`spec.tolerations` (only additions to existing \
                  tolerations),`spec.terminationGracePeriodSeconds` (allow it to be set to 1 if \
                  it was previously negative)";
    Err(invalid(
        after,
        "/spec",
        format!("Forbidden: pod updates may not change fields other than {fields}"),
    ))
}

fn claim(before: &Value, after: &Value, store: &Store) -> Result<(), Refusal> {
    let size = |object: &Value| {
        object
            .pointer("/spec/resources/requests/storage")
            .and_then(|size| Quantity::of(size).ok())
            .unwrap_or_default()
    };
    let others = |object: &Value| {
        let mut spec = object["spec"].clone();
        spec["resources"] = Value::Null;
        spec["volumeAttributesClassName"] = Value::Null;
        // The binder and the default class fill these in, once.
        for field in ["volumeName", "storageClassName"] {
            if !has(before, &format!("/spec/{field}")) {
                spec[field] = Value::Null;
            }
        }
        spec
    };
    if !same(&others(before), &others(after))
        || (size(before) != size(after) && text(before, "/status/phase") != "Bound")
    {
        let words = "spec is immutable after creation except resources.requests and \
                     volumeAttributesClassName for bound claims";
        return Err(invalid(after, "/spec", format!("Forbidden: {words}")));
    }
    let capacity = Quantity::of(&before["status"]["capacity"]["storage"]).unwrap_or_default();
    if size(after) < size(before) && size(after) <= capacity {
        return Err(invalid(
            after,
            "/spec/resources/requests/storage",
            "Forbidden: field can not be less than status.capacity",
        ));
    }
    let class = ObjectKey {
        kind: "StorageClass".into(),
        namespace: String::new(),
        name: text(before, "/spec/storageClassName").to_owned(),
    };
    if size(after) <= size(before)
        || store.get(&class).is_some_and(|class| class["allowVolumeExpansion"] == true)
    {
        return Ok(());
    }
    let words = "only dynamically provisioned pvc can be resized and the storageclass that \
                 provisions the pvc must support resize";
    Err(forbidden(after, words))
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
        let store = Store::new();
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
        assert_eq!(check(&before, &after, &Store::new()), Ok(()));
        after["spec"]["serviceName"] = json!("other");
        assert!(
            check(&before, &after, &Store::new())
                .expect_err("refused")
                .to_string()
                .contains("updates to statefulset spec")
        );
    }
}
