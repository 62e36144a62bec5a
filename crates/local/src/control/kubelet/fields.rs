//! The downward API, for the kubelet of the local target: renders the fields of a pod and the
//! resources of its containers as text, for environment variables and volumes.

use super::super::{
    json::{list, text},
    machine,
};
use redis_conformance_manifest::Quantity;
use serde_json::Value;

/// Returns the value of a `fieldRef`. The error is the kubelet's message.
pub(super) fn field_value(pod: &Value, path: &str) -> Result<String, String> {
    let metadata = &pod["metadata"];

    // A path such as `metadata.labels['app']` selects one entry of a map.
    if let Some((map_path, key)) = path.strip_suffix("']").and_then(|path| path.split_once("['")) {
        let map = match map_path {
            "metadata.labels" => &metadata["labels"],
            "metadata.annotations" => &metadata["annotations"],
            _ => return Err(format!("unsupported fieldPath: {path}")),
        };
        return Ok(map[key].as_str().unwrap_or_default().to_owned());
    }

    Ok(match path {
        "metadata.name" => text(pod, "/metadata/name").to_owned(),
        "metadata.namespace" => text(pod, "/metadata/namespace").to_owned(),
        "metadata.uid" => text(pod, "/metadata/uid").to_owned(),
        "metadata.labels" => format_map(&metadata["labels"]),
        "metadata.annotations" => format_map(&metadata["annotations"]),
        "spec.nodeName" => text(pod, "/spec/nodeName").to_owned(),
        "spec.serviceAccountName" => text(pod, "/spec/serviceAccountName").to_owned(),
        "status.podIP" | "status.podIPs" => text(pod, "/status/podIP").to_owned(),
        "status.hostIP" | "status.hostIPs" => super::NODE_ADDRESS.to_string(),
        _ => return Err(format!("unsupported fieldPath: {path}")),
    })
}

/// Formats labels or annotations with one `name="value"` per line.
fn format_map(map: &Value) -> String {
    let Some(entries) = map.as_object() else { return String::new() };
    let lines: Vec<String> = entries
        .iter()
        .map(|(name, value)| format!("{name}={:?}", value.as_str().unwrap_or_default()))
        .collect();
    lines.join("\n")
}

/// Returns the value of a `resourceFieldRef` for `container`, or for the container that the
/// reference names. A limit that is missing or zero stands for the node's allocatable amount.
pub(super) fn resource_value(
    pod: &Value,
    container: &Value,
    reference: &Value,
) -> Result<String, String> {
    let container = match text(reference, "/containerName") {
        "" => container,
        name => find_container(pod, name).unwrap_or(container),
    };
    // For example, `limits.memory` has the section `limits` and the name `memory`.
    let resource = text(reference, "/resource");
    let Some((section, name)) = resource.split_once('.') else {
        return Err(format!("unsupported container resource : {resource}"));
    };

    let amount = match container["resources"][section].get(name).and_then(positive_quantity) {
        Some(declared) => declared,
        None if section == "limits" => machine::allocatable(name).map_or_default(Quantity::from),
        None => Quantity::default(),
    };
    let divisor = reference.get("divisor").and_then(positive_quantity);
    Ok(amount.in_units_of(divisor.unwrap_or(Quantity::from(1))).to_string())
}

fn find_container<'a>(pod: &'a Value, name: &str) -> Option<&'a Value> {
    list(pod, "/spec/containers")
        .iter()
        .chain(list(pod, "/spec/initContainers"))
        .find(|container| text(container, "/name") == name)
}

fn positive_quantity(value: &Value) -> Option<Quantity> {
    Quantity::of(value).ok().filter(|amount| *amount > Quantity::default())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case("metadata.name", "redis-0")]
    #[case("metadata.labels['app']", "redis")]
    #[case("metadata.annotations['none']", "")]
    #[case("metadata.labels", "app=\"redis\"")]
    #[case("status.podIP", "10.244.0.7")]
    fn a_field_is_read_from_the_pod(#[case] path: &str, #[case] value: &str) {
        let pod = json!({ "metadata": { "name": "redis-0", "labels": { "app": "redis" } }, "status": { "podIP": "10.244.0.7" } });
        assert_eq!(field_value(&pod, path), Ok(value.to_owned()));
        assert!(field_value(&pod, "spec.other").is_err());
    }

    #[test]
    fn a_limit_of_zero_is_what_the_node_has() {
        let of = |limits| {
            resource_value(
                &json!({}),
                &json!({ "resources": { "limits": limits } }),
                &json!({ "resource": "limits.memory" }),
            )
        };
        assert_eq!(of(json!({ "memory": "0Mi" })), of(json!({})));
    }

    #[rstest]
    #[case("limits.memory", json!(null), "402653184")]
    #[case("limits.memory", json!("1Mi"), "384")]
    #[case("requests.cpu", json!(null), "1")]
    #[case("requests.cpu", json!("1m"), "100")]
    fn a_resource_is_divided_and_rounded_up(
        #[case] resource_name: &str,
        #[case] divisor: Value,
        #[case] value: &str,
    ) {
        let container = json!({ "name": "redis", "resources": { "limits": { "memory": "384Mi" }, "requests": { "cpu": "100m" } } });
        let reference = json!({ "resource": resource_name, "divisor": divisor });
        assert_eq!(resource_value(&json!({}), &container, &reference), Ok(value.to_owned()));
    }
}
