//! Finds the Services, disruption budgets and network policies that select a workload's pods.

use super::{Server, Tls};
use crate::{
    Object, ObjectIndex, ObjectKey, Workload,
    object::{
        index::selected_pod_labels,
        selector,
        workload::{POD_NAME_LABEL, as_port_number},
    },
};
use serde_json::{Map, Value};

/// A port of a Service that leads to a container's port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServicePort {
    /// The Service.
    pub key: ObjectKey,
    /// The port that clients connect to. Clients of a headless Service reach the target port
    /// directly.
    pub port: u16,
    /// Whether the Service has no cluster IP, so that its name resolves to the pods.
    pub headless: bool,
    /// The JSON pointer to the port's entry in the Service.
    pub pointer: String,
    /// Whether the container's port uses TLS.
    pub tls: bool,
}

impl ServicePort {
    /// Chooses the Service port through which clients of the same namespace reach a server. It
    /// prefers a Service that has a cluster IP.
    #[must_use]
    pub fn of_clients(services: &[Self]) -> Option<&Self> {
        services.iter().find(|service| !service.headless).or_else(|| services.first())
    }
}

/// Returns the Service ports that lead to a server's plain port or to its TLS port. `port` is 0 if
/// the server has no plain port.
pub(super) fn plain_and_tls_services(
    set: &ObjectIndex<'_>,
    workload: &Workload<'_>,
    port: u16,
    tls: Option<&Tls>,
) -> Vec<ServicePort> {
    let mut service_ports = Vec::new();
    if port != 0 {
        let uses_tls = false;
        service_ports.extend(services(set, workload, port, uses_tls));
    }
    if let Some(tls) = tls {
        let uses_tls = true;
        service_ports.extend(services(set, workload, tls.port, uses_tls));
    }

    // The name of a Compose service leads to every port, also if it publishes only other ones.
    let (pod_port, uses_tls) = match tls {
        Some(tls) if port == 0 => (tls.port, true),
        _ => (port, false),
    };
    if service_ports.is_empty() && pod_port != 0 && !workload.object.platform().has_services {
        for service in set.selecting_objects("Service", workload) {
            if selects_labels(service, workload.labels()) {
                service_ports.push(unlisted_port(service, pod_port, uses_tls));
            }
        }
    }
    service_ports
}

fn selects_labels(service: &Object, labels: &Map<String, Value>) -> bool {
    service.at("/spec/selector").is_some_and(|wanted| selector::selects(wanted, labels))
}

/// Returns a port of the pods behind a headless Service that the Service does not list.
fn unlisted_port(service: &Object, port: u16, tls: bool) -> ServicePort {
    ServicePort { key: service.key(), port, headless: true, pointer: "/spec".to_owned(), tls }
}

/// Returns the Service ports that lead to a port of the workload's pods. `tls` says whether that
/// port uses TLS.
pub(super) fn services(
    set: &ObjectIndex<'_>,
    workload: &Workload<'_>,
    port: u16,
    tls: bool,
) -> Vec<ServicePort> {
    services_by_labels(set, workload, workload.labels(), port, tls)
}

impl Server {
    /// Finds the Services that select a single pod of the server's StatefulSet by its name or
    /// index. Returns the name of that pod with each Service port.
    pub fn pod_services(&self, set: &ObjectIndex<'_>) -> Vec<(String, ServicePort)> {
        let Some(workload) = set.get(&self.id.workload).and_then(Workload::of) else {
            return Vec::new();
        };
        // The pod port that clients connect to.
        let (port, tls) = self.entrance();

        let mut pod_services = Vec::new();
        for service in set.selecting_objects("Service", &workload) {
            let Some(labels) = selected_pod_labels(service, &workload) else { continue };
            let pod_name = labels[POD_NAME_LABEL].as_str().unwrap_or_default();
            for service_port in services_by_labels(set, &workload, &labels, port, tls.is_some()) {
                if !self.services.contains(&service_port) {
                    pod_services.push((pod_name.to_owned(), service_port));
                }
            }
        }
        pod_services
    }
}

/// Returns the Service ports that lead to `pod_port` of a pod with these labels.
fn services_by_labels(
    set: &ObjectIndex<'_>,
    workload: &Workload<'_>,
    labels: &Map<String, Value>,
    pod_port: u16,
    tls: bool,
) -> Vec<ServicePort> {
    let mut service_ports = Vec::new();
    for service in set.selecting_objects("Service", workload) {
        if !selects_labels(service, labels) {
            continue;
        }

        let headless = service.str_at("/spec/clusterIP") == Some("None");
        let entries: Vec<(String, &Value)> = service.items_at("/spec/ports").collect();
        // A headless Service needs no ports, because its name resolves to the pods.
        if headless && entries.is_empty() {
            service_ports.push(unlisted_port(service, pod_port, tls));
            continue;
        }

        for (pointer, entry) in entries {
            let Some(port) = entry.get("port").and_then(as_port_number) else { continue };
            if target_port(workload, entry, port) == Some(pod_port) {
                let key = service.key();
                service_ports.push(ServicePort { key, port, headless, pointer, tls });
            }
        }
    }
    service_ports
}

/// Resolves the `targetPort` of an entry of a Service's `ports`. It defaults to the entry's `port`.
fn target_port(workload: &Workload<'_>, entry: &Value, port: u16) -> Option<u16> {
    match entry.get("targetPort") {
        None | Some(Value::Null) => Some(port),
        Some(Value::String(name)) => workload
            .containers()
            .filter(|container| !container.init)
            .find_map(|container| container.port_named(name)),
        Some(value) => as_port_number(value),
    }
}

/// Returns the objects of a kind whose label selector at `pointer` matches the workload's pods.
pub(super) fn objects_selecting(
    set: &ObjectIndex<'_>,
    workload: &Workload<'_>,
    kind: &str,
    pointer: &str,
) -> Vec<ObjectKey> {
    let empty_selector = Value::Object(Map::new());
    set.selecting_objects(kind, workload)
        .filter(|object| {
            let written_selector = object.at(pointer).filter(|selector| !selector.is_null());
            selector::matches(written_selector.unwrap_or(&empty_selector), workload.labels())
        })
        .map(Object::key)
        .collect()
}
