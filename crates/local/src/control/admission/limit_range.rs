//! Applies the LimitRanges of a namespace to its pods and claims, as the LimitRanger admission
//! plugin does.

use super::super::{
    json::{self, list, map, text},
    store::{ApiRefusal, ClusterStore},
};
use redis_conformance_manifest::Quantity;
use serde_json::Value;
use std::collections::BTreeMap;

/// Quantities by resource name.
type Amounts = BTreeMap<String, Quantity>;

/// Where a container's missing limits and requests come from. Each pair is a field of the
/// container's `resources`, and a pointer to a map in the LimitRange.
///
/// The first source that has a value wins, as in the API server. For example, a container without a
/// memory limit gets that of `default`, or else that of `max`.
const DEFAULT_SOURCES: [(&str, &str); 6] = [
    ("limits", "/default"),
    ("limits", "/max"),
    ("requests", "/defaultRequest"),
    ("requests", "/default"),
    ("requests", "/max"),
    ("requests", "/min"),
];

/// Quantities are compared in thousandths, and so is the ratio of a limit to a request.
const MILLIS_PER_UNIT: u128 = 1000;

/// The requests and limits of one container, pod or claim.
struct ResourceAmounts {
    requests: Amounts,
    limits: Amounts,
}

/// Gives each container the default limits and requests that it lacks.
pub(in super::super) fn fill_defaults(store: &ClusterStore, pod: &mut Value) {
    let items = limit_items(store, pod);
    for item in items.iter().filter(|item| item["type"] == "Container") {
        for pointer in ["/spec/containers", "/spec/initContainers"] {
            let Some(Value::Array(containers)) = pod.pointer_mut(pointer) else { continue };
            for container in containers {
                fill_container(container, item);
            }
        }
    }
}

/// Gives a container the defaults of one item in a LimitRange's `spec.limits`.
fn fill_container(container: &mut Value, item: &Value) {
    for (field, source) in DEFAULT_SOURCES {
        for (name, value) in map(item, source) {
            // A JSON pointer writes the slash in a name such as `nvidia.com/gpu` as `~1`.
            let pointer = format!("/resources/{field}/{}", name.replace('/', "~1"));
            let quantity = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
            json::set_default(container, &pointer, quantity.into());
        }
    }
}

/// Refuses a pod or a claim that is out of range.
pub(in super::super) fn check(store: &ClusterStore, object: &Value) -> Result<(), ApiRefusal> {
    let mut errors = Vec::new();
    for item in limit_items(store, object) {
        for resources in constrained_resources(&item, object) {
            for error in violations(&item, &resources) {
                if !errors.contains(&error) {
                    errors.push(error);
                }
            }
        }
    }

    let reason = match errors.as_slice() {
        [] => return Ok(()),
        [error] => error.clone(),
        several => format!("[{}]", several.join(", ")),
    };
    Err(super::forbidden(object, reason))
}

/// Returns the items in `spec.limits` of all LimitRanges in the object's namespace.
fn limit_items(store: &ClusterStore, object: &Value) -> Vec<Value> {
    let ranges = store.list("LimitRange", Some(text(object, "/metadata/namespace")));
    ranges.iter().flat_map(|range| list(range, "/spec/limits")).cloned().collect()
}

/// Returns the resources to which a LimitRange item applies: those of each container, of the whole
/// pod, or of the claim.
fn constrained_resources(item: &Value, object: &Value) -> Vec<ResourceAmounts> {
    match (text(object, "/kind"), text(item, "/type")) {
        ("Pod", "Container") => list(object, "/spec/containers")
            .iter()
            .chain(list(object, "/spec/initContainers"))
            .map(|container| ResourceAmounts {
                requests: amounts(container, "requests"),
                limits: amounts(container, "limits"),
            })
            .collect(),
        ("Pod", "Pod") => vec![ResourceAmounts {
            requests: pod_total(object, "requests"),
            limits: pod_total(object, "limits"),
        }],
        ("PersistentVolumeClaim", "PersistentVolumeClaim") => vec![ResourceAmounts {
            requests: amounts(&object["spec"], "requests"),
            limits: Amounts::new(),
        }],
        _ => Vec::new(),
    }
}

/// Returns the map of quantities at a JSON pointer, without those that cannot be parsed.
pub(super) fn amounts_at(owner: &Value, pointer: &str) -> Amounts {
    map(owner, pointer)
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), Quantity::of(value).ok()?)))
        .collect()
}

/// Returns the `requests` or the `limits` of a container or a spec.
fn amounts(owner: &Value, field: &str) -> Amounts {
    amounts_at(owner, &format!("/resources/{field}"))
}

/// Returns the most that a pod needs at any time; `field` is `requests` or `limits`.
///
/// Init containers run one by one, so each counts only until the next starts. Sidecars (init
/// containers that keep running) and main containers add up. For example, a pod with an init
/// container of 3Gi and two main containers of 1Gi each needs 3Gi.
pub(super) fn pod_total(pod: &Value, field: &str) -> Amounts {
    // The sum for the containers that have started and keep running. Extending a map replaces its
    // amounts, which is right here because each `total` includes the old sum.
    let mut running = Amounts::new();
    let mut peak = Amounts::new();
    for container in list(pod, "/spec/initContainers") {
        let total = with_running(amounts(container, field), &running);
        raise_peak(&mut peak, &total);
        let is_sidecar = container["restartPolicy"] == "Always";
        if is_sidecar {
            running.extend(total);
        }
    }

    for container in list(pod, "/spec/containers") {
        let total = with_running(amounts(container, field), &running);
        raise_peak(&mut peak, &total);
        running.extend(total);
    }

    // Pod-level resources override those of the containers.
    peak.extend(amounts(&pod["spec"], field));
    peak
}

/// Adds the amounts of the running containers to each amount of a container that starts.
fn with_running(mut starting: Amounts, running: &Amounts) -> Amounts {
    for (name, amount) in &mut starting {
        if let Some(others) = running.get(name) {
            *amount = others.saturating_add(*amount);
        }
    }
    starting
}

/// Raises each amount in `peak` to at least its `current` amount.
fn raise_peak(peak: &mut Amounts, current: &Amounts) {
    for (name, &amount) in current {
        let highest = peak.entry(name.clone()).or_insert(amount);
        *highest = amount.max(*highest);
    }
}

/// Returns a message for each bound of the LimitRange item that the resources violate.
fn violations(item: &Value, resources: &ResourceAmounts) -> Vec<String> {
    let ResourceAmounts { requests, limits } = resources;
    let item_type = text(item, "/type");
    let is_claim = item_type == "PersistentVolumeClaim";
    let mut errors = Vec::new();

    for (name, min) in amounts_at(item, "/min") {
        let problem = match (requests.get(&name), limits.get(&name)) {
            (None, _) => ".  No request is specified".to_owned(),
            (Some(request), _) if *request < min => format!(", but request is {request}"),
            (_, Some(limit)) if *limit < min => format!(", but limit is {limit}"),
            _ => continue,
        };
        errors.push(format!("minimum {name} usage per {item_type} is {min}{problem}"));
    }

    for (name, max) in amounts_at(item, "/max") {
        let problem = match (requests.get(&name), limits.get(&name)) {
            // A claim has only requests, so it need not specify a limit.
            (_, None) if !is_claim => ".  No limit is specified".to_owned(),
            (_, Some(limit)) if *limit > max => format!(", but limit is {limit}"),
            (Some(request), _) if *request > max => format!(", but request is {request}"),
            _ => continue,
        };
        errors.push(format!("maximum {name} usage per {item_type} is {max}{problem}"));
    }

    if is_claim {
        return errors;
    }
    for (name, ratio) in amounts_at(item, "/maxLimitRequestRatio") {
        if let Some(problem) = ratio_problem(resources, &name, ratio) {
            errors.push(format!(
                "{name} max limit to request ratio per {item_type} is {ratio}, but {problem}"
            ));
        }
    }
    errors
}

/// Explains how a resource violates its `maxLimitRequestRatio`, or returns `None` if it does not.
fn ratio_problem(resources: &ResourceAmounts, name: &str, max_ratio: Quantity) -> Option<String> {
    let millis = |quantity: &Quantity| u128::from(quantity.millis());
    let request = resources.requests.get(name).map_or(0, millis);
    let limit = resources.limits.get(name).map_or(0, millis);

    if request == 0 {
        Some("no request is specified or request is 0".to_owned())
    } else if limit == 0 {
        Some("no limit is specified or limit is 0".to_owned())
    } else if limit * MILLIS_PER_UNIT > request * millis(&max_ratio) {
        Some(format!("provided ratio is {:.6}", limit as f64 / request as f64))
    } else {
        None
    }
}
