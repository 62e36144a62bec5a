//! Finds the Services that select a workload, and the container ports behind them.

use redis_conformance_manifest::{ManifestSet, Object, ObjectKey, Workload, selector};
use serde_json::{Map, Value};

/// Returns the first Service that selects the workload, and that Service's first port.
pub fn first_service_port(set: &ManifestSet, workload: &ObjectKey) -> Option<(ObjectKey, u64)> {
    let workload = set.get(workload).and_then(Workload::of)?;
    let service = services(set, &workload).next()?;
    let (_, first_port) = service.items_at("/spec/ports").next()?;
    Some((service.key(), first_port["port"].as_u64()?))
}

/// Returns the Services that select a pod of the workload.
pub fn services<'set>(
    set: &'set ManifestSet,
    workload: &Workload<'set>,
) -> impl Iterator<Item = &'set Object> {
    let pod_labels = workload.pod_labels();
    let namespace = workload.object.namespace().to_owned();
    set.of_kind("Service")
        .filter(move |service| service.namespace() == namespace)
        .filter(move |service| selects_any(service, &pod_labels))
}

fn selects_any(service: &Object, pod_labels: &[Map<String, Value>]) -> bool {
    pod_labels.iter().any(|labels| selector::selects(&service.json["spec"]["selector"], labels))
}

/// Returns the container ports to which these Services forward `port`.
pub fn container_ports_behind(
    services: &[&Object],
    workload: &Workload<'_>,
    port: u64,
) -> Vec<u64> {
    let mut target_ports = Vec::new();
    for service in services {
        for (_, entry) in service.items_at("/spec/ports") {
            if entry["port"].as_u64() != Some(port) {
                continue;
            }
            let target_port = match &entry["targetPort"] {
                Value::Null => Some(port),
                Value::String(name) => named_port(workload, name).map(u64::from),
                number => number.as_u64(),
            };
            target_ports.extend(target_port);
        }
    }
    target_ports
}

/// Returns the number of the port with this name in a main container of the workload.
fn named_port(workload: &Workload<'_>, name: &str) -> Option<u16> {
    workload
        .containers()
        .filter(|container| !container.init)
        .find_map(|container| container.port_named(name))
}
