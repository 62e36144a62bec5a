//! Applies the LimitRanges of a namespace to its pods and claims, as the LimitRanger admission
//! plugin does.

use super::super::{
    json::{self, list, map, text},
    store::{Refusal, Store},
};
use crate::manifest::Quantity;
use serde_json::Value;
use std::collections::BTreeMap;

/// Amounts by resource name.
type Amounts = BTreeMap<String, Quantity>;

/// Gives each container the default limits and requests that it lacks.
pub(in super::super) fn fill(store: &Store, pod: &mut Value) {
    // The API server completes a LimitRange in this order. The first value wins.
    let limits = ["/default", "/max"].map(|source| ("limits", source));
    let requests =
        ["/defaultRequest", "/default", "/max", "/min"].map(|source| ("requests", source));
    for item in items(store, pod).iter().filter(|item| item["type"] == "Container") {
        for pointer in ["/spec/containers", "/spec/initContainers"] {
            for container in
                pod.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten()
            {
                for (field, source) in limits.into_iter().chain(requests) {
                    for (name, value) in map(item, source) {
                        let written =
                            value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                        json::default(
                            container,
                            &format!("/resources/{field}/{}", name.replace('/', "~1")),
                            written.into(),
                        );
                    }
                }
            }
        }
    }
}

/// Refuses a pod or a claim that is out of range.
pub(in super::super) fn check(store: &Store, object: &Value) -> Result<(), Refusal> {
    let kind = text(object, "/kind");
    let mut errors = Vec::new();
    for item in items(store, object) {
        let usages = match (kind, text(&item, "/type")) {
            ("Pod", "Container") => {
                let containers = list(object, "/spec/containers")
                    .iter()
                    .chain(list(object, "/spec/initContainers"));
                containers
                    .map(|container| (amounts(container, "requests"), amounts(container, "limits")))
                    .collect()
            }
            ("Pod", "Pod") => vec![(pod_total(object, "requests"), pod_total(object, "limits"))],
            ("PersistentVolumeClaim", "PersistentVolumeClaim") => {
                vec![(amounts(&object["spec"], "requests"), Amounts::new())]
            }
            _ => Vec::new(),
        };
        for error in
            usages.iter().flat_map(|(requests, limits)| violations(&item, requests, limits))
        {
            if !errors.contains(&error) {
                errors.push(error);
            }
        }
    }
    let reason = match errors.as_slice() {
        [] => return Ok(()),
        [one] => one.clone(),
        several => format!("[{}]", several.join(", ")),
    };
    Err(super::forbidden(object, reason))
}

/// The entries of all LimitRanges in the object's namespace.
fn items(store: &Store, object: &Value) -> Vec<Value> {
    let ranges = store.list("LimitRange", Some(text(object, "/metadata/namespace")));
    ranges.iter().flat_map(|range| list(range, "/spec/limits")).cloned().collect()
}

/// The map of amounts at a pointer.
pub(super) fn amounts_at(owner: &Value, pointer: &str) -> Amounts {
    map(owner, pointer)
        .iter()
        .filter_map(|(name, value)| Some((name.clone(), Quantity::of(value).ok()?)))
        .collect()
}

fn amounts(owner: &Value, field: &str) -> Amounts {
    amounts_at(owner, &format!("/resources/{field}"))
}

/// The most that a pod needs at any time. Init containers run one by one, beside the sidecars that
/// started before them.
pub(super) fn pod_total(pod: &Value, field: &str) -> Amounts {
    let init = list(pod, "/spec/initContainers")
        .iter()
        .map(|container| (container, container["restartPolicy"] == "Always"));
    let (mut running, mut peak) = (Amounts::new(), Amounts::new());
    for (container, stays) in
        init.chain(list(pod, "/spec/containers").iter().map(|container| (container, true)))
    {
        for (name, amount) in amounts(container, field) {
            let sum = running.get(&name).map_or(amount, |others| others.saturating_add(amount));
            if stays {
                running.insert(name.clone(), sum);
            }
            peak.entry(name).and_modify(|peak| *peak = sum.max(*peak)).or_insert(sum);
        }
    }
    peak.extend(amounts(&pod["spec"], field));
    peak
}

fn violations(item: &Value, requests: &Amounts, limits: &Amounts) -> Vec<String> {
    let (kind, mut errors) = (text(item, "/type"), Vec::new());
    let is_claim = kind == "PersistentVolumeClaim";
    for (name, min) in amounts_at(item, "/min") {
        let problem = match (requests.get(&name), limits.get(&name)) {
            (None, _) => ".  No request is specified".to_owned(),
            (Some(request), _) if *request < min => format!(", but request is {request}"),
            (_, Some(limit)) if *limit < min => format!(", but limit is {limit}"),
            _ => continue,
        };
        errors.push(format!("minimum {name} usage per {kind} is {min}{problem}"));
    }
    for (name, max) in amounts_at(item, "/max") {
        let problem = match (requests.get(&name), limits.get(&name)) {
            (_, None) if !is_claim => ".  No limit is specified".to_owned(),
            (_, Some(limit)) if *limit > max => format!(", but limit is {limit}"),
            (Some(request), _) if *request > max => format!(", but request is {request}"),
            _ => continue,
        };
        errors.push(format!("maximum {name} usage per {kind} is {max}{problem}"));
    }
    for (name, ratio) in amounts_at(item, "/maxLimitRequestRatio").into_iter().filter(|_| !is_claim)
    {
        let problem = match [requests, limits]
            .map(|amounts| amounts.get(&name).map_or(0, |amount| u128::from(amount.millis())))
        {
            [0, _] => "no request is specified or request is 0".to_owned(),
            [_, 0] => "no limit is specified or limit is 0".to_owned(),
            [request, limit] if limit * 1000 > request * u128::from(ratio.millis()) => {
                format!("provided ratio is {:.6}", limit as f64 / request as f64)
            }
            _ => continue,
        };
        errors.push(format!(
            "{name} max limit to request ratio per {kind} is {ratio}, but {problem}"
        ));
    }
    errors
}
