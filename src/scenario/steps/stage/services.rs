//! The Services that lead to a workload.

use crate::manifest::{ManifestSet, Object, ObjectKey, Workload, selector};
use serde_json::Value;

/// The first Service that leads to the workload, with its port.
pub(crate) fn ports_of(set: &ManifestSet, workload: &ObjectKey) -> Option<(ObjectKey, u64)> {
    let workload = set.get(workload).and_then(Workload::of)?;
    services(set, &workload).next().and_then(|service| {
        Some((service.key(), service.items_at("/spec/ports").next()?.1["port"].as_u64()?))
    })
}

/// The Services that select a pod of the workload.
pub(crate) fn services<'set>(
    set: &'set ManifestSet,
    workload: &Workload<'set>,
) -> impl Iterator<Item = &'set Object> {
    let pods = workload.pod_labels();
    let namespace = workload.object.namespace().to_owned();
    let selects = move |service: &Object| {
        pods.iter().any(|labels| selector::selects(&service.json["spec"]["selector"], labels))
    };
    set.of_kind("Service")
        .filter(move |service| service.namespace() == namespace && selects(service))
}

/// The ports of the pod to which a port of these Services leads.
pub(crate) fn targets(services: &[&Object], workload: &Workload<'_>, port: u64) -> Vec<u64> {
    let named = |name: &str| {
        workload
            .containers()
            .filter(|container| !container.init)
            .find_map(|container| container.port_named(name))
    };
    services
        .iter()
        .flat_map(|service| {
            service.items_at("/spec/ports").map(|(_, entry)| entry).collect::<Vec<_>>()
        })
        .filter(|entry| entry["port"].as_u64() == Some(port))
        .filter_map(|entry| match &entry["targetPort"] {
            Value::Null => Some(port),
            Value::String(name) => named(name).map(u64::from),
            number => number.as_u64(),
        })
        .collect()
}
