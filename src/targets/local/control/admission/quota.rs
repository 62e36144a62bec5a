//! Holds objects to the ResourceQuotas of their namespace. It counts only what the run has applied,
//! so a real namespace is at least as full.

use super::{
    super::{
        json::{self, has, list, text},
        store::{Refusal, Store},
    },
    forbidden, is_client,
    limit_range::{amounts_at, pod_total},
    resource,
};
use crate::manifest::{Quantity, selector};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Thousandths, by the name that a quota has for the resource.
type Usage = BTreeMap<String, u64>;

const ONE: u64 = 1000;

/// Refuses a new or changed object that needs more than a quota has left.
pub(in super::super) fn check(store: &Store, object: &Value) -> Result<(), Refusal> {
    let key = json::key(object);
    for quota in store
        .list("ResourceQuota", Some(&key.namespace))
        .iter()
        .filter(|quota| covers(quota, object))
    {
        let (name, hard) = (text(quota, "/metadata/name"), amounts_at(quota, "/spec/hard"));
        let unstated: Vec<String> =
            hard.keys().filter_map(|resource| unstated(object, resource)).collect();
        if !unstated.is_empty() {
            return Err(forbidden(
                object,
                format!("failed quota: {name}: must specify {}", unstated.join("; ")),
            ));
        }
        let (before, after) =
            (store.get(&key).map(|live| usage(&live)).unwrap_or_default(), usage(object));
        let counted = store.list(&key.kind, Some(&key.namespace));
        let counted: Vec<Usage> = counted
            .iter()
            .filter(|other| covers(quota, other) && !is_client(other))
            .map(|other| usage(other))
            .collect();
        let mut exceeded = Vec::new();
        for (resource, limit) in &hard {
            let of = |usage: &Usage| usage.get(resource).copied().unwrap_or(0);
            let (requested, used) = (
                of(&after).saturating_sub(of(&before)),
                counted.iter().map(of).fold(0, u64::saturating_add),
            );
            if requested > 0 && used.saturating_add(requested) > limit.millis() {
                exceeded.push(
                    [requested, used, limit.millis()]
                        .map(|millis| format!("{resource}={}", Quantity::from_millis(millis))),
                );
            }
        }
        if !exceeded.is_empty() {
            let [requested, used, limited] = [0, 1, 2].map(|column| {
                exceeded.iter().map(|row| row[column].as_str()).collect::<Vec<_>>().join(",")
            });
            return Err(forbidden(
                object,
                format!(
                    "exceeded quota: {name}, requested: {requested}, used: {used}, limited: \
                     {limited}"
                ),
            ));
        }
    }
    Ok(())
}

/// Whether the object is in all scopes of the quota. Only pods are in any.
fn covers(quota: &Value, object: &Value) -> bool {
    let mut scopes = Map::new();
    if object["kind"] == "Pod" {
        let ends = if has(object, "/spec/activeDeadlineSeconds") {
            "Terminating"
        } else {
            "NotTerminating"
        };
        let effort = if text(object, "/status/qosClass") == "BestEffort" {
            "BestEffort"
        } else {
            "NotBestEffort"
        };
        scopes.extend([ends, effort].map(|scope| (scope.to_owned(), Value::Null)));
        scopes.extend(
            object
                .pointer("/spec/priorityClassName")
                .map(|class| ("PriorityClass".to_owned(), class.clone())),
        );
    }
    let meets = |term: &Value| {
        let requirement = json!({ "key": term["scopeName"], "operator": term["operator"], "values": term["values"] });
        object["kind"] == "Pod" && selector::meets(&requirement, &scopes)
    };
    json::strings(quota, "/spec/scopes").iter().all(|scope| scopes.contains_key(scope))
        && list(quota, "/spec/scopeSelector/matchExpressions").iter().all(meets)
}

/// Under a quota of CPU or memory, each container must state its own:
/// `limits.memory for: exporter,redis`.
fn unstated(pod: &Value, resource: &str) -> Option<String> {
    let (field, name) = resource.split_once('.').unwrap_or(("requests", resource));
    let containers = list(pod, "/spec/containers").iter().chain(list(pod, "/spec/initContainers"));
    let silent =
        containers.filter(|container| !has(container, &format!("/resources/{field}/{name}")));
    let silent =
        Vec::from_iter(silent.map(|container| text(container, "/name")).collect::<BTreeSet<_>>());
    let is_required = matches!(name, "cpu" | "memory") && !has(pod, "/spec/resources");
    (is_required && !silent.is_empty()).then(|| format!("{resource} for: {}", silent.join(",")))
}

fn usage(object: &Value) -> Usage {
    let mut usage =
        Usage::from([(format!("count/{}", resource(object)), ONE), (resource(object), ONE)]);
    match text(object, "/kind") {
        "Pod" if matches!(text(object, "/status/phase"), "Succeeded" | "Failed") => {
            usage.retain(|name, _| name != "pods");
        }
        "Pod" => {
            for (prefix, field) in
                [("", "requests"), ("requests.", "requests"), ("limits.", "limits")]
            {
                usage.extend(
                    pod_total(object, field)
                        .into_iter()
                        .map(|(name, amount)| (format!("{prefix}{name}"), amount.millis())),
                );
            }
        }
        "PersistentVolumeClaim" => {
            let size = amounts_at(object, "/spec/resources/requests")
                .get("storage")
                .map_or(0, |size| size.millis());
            for prefix in [
                String::new(),
                format!("{}.storageclass.storage.k8s.io/", text(object, "/spec/storageClassName")),
            ] {
                usage.extend([
                    (format!("{prefix}persistentvolumeclaims"), ONE),
                    (format!("{prefix}requests.storage"), size),
                ]);
            }
        }
        "Service" => {
            let ports = list(object, "/spec/ports")
                .iter()
                .filter(|port| json::number(port, "/nodePort").is_some_and(|port| port > 0));
            usage.insert("services.nodeports".into(), ports.map(|_| ONE).sum());
            usage.insert(
                "services.loadbalancers".into(),
                ONE * u64::from(text(object, "/spec/type") == "LoadBalancer"),
            );
        }
        _ => {}
    }
    usage
}
