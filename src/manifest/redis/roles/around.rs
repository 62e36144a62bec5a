//! What belongs to a workload's pods by their labels: Services, budgets and policies.

use super::Tls;
use crate::manifest::{
    Index, Object, ObjectKey, Workload,
    object::{
        index::single_pod,
        selector,
        workload::{POD_NAME, number},
    },
};
use serde_json::{Map, Value};

/// A Service that leads to a container's port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServicePort {
    /// The Service.
    pub key: ObjectKey,
    /// The port that clients connect to; for a headless Service they reach the target port at once.
    pub port: u16,
    /// It has no address of its own: its name leads to the pods.
    pub headless: bool,
    /// The pointer to the port's entry.
    pub pointer: String,
    /// TLS is spoken behind it.
    pub tls: bool,
}

impl ServicePort {
    /// The one by which clients of the same namespace reach a server: one with an address of its
    /// own, if there is any.
    #[must_use]
    pub fn of_clients(services: &[Self]) -> Option<&Self> {
        services.iter().find(|service| !service.headless).or_else(|| services.first())
    }
}

/// The ports of Services through which one of a server's ports can be reached: the plain one, 0
/// where it has none, and that of TLS.
pub(super) fn services_of_both(
    set: &Index<'_>,
    workload: &Workload<'_>,
    port: u16,
    tls: Option<&Tls>,
) -> Vec<ServicePort> {
    let plain = if port == 0 { Vec::new() } else { services(set, workload, port, false) };
    plain
        .into_iter()
        .chain(tls.into_iter().flat_map(|tls| services(set, workload, tls.port, true)))
        .collect()
}

/// The ports of Services through which a pod port can be reached, on which TLS is spoken or not.
pub(super) fn services(
    set: &Index<'_>,
    workload: &Workload<'_>,
    port: u16,
    tls: bool,
) -> Vec<ServicePort> {
    services_by_labels(set, workload, workload.labels(), port, tls)
}

impl super::Server {
    /// The Services that select one pod of its StatefulSet by its name or index, each with that
    /// pod.
    pub(crate) fn pod_services(&self, set: &Index<'_>) -> Vec<(String, ServicePort)> {
        let Some(workload) = set.get(&self.id.workload).and_then(Workload::of) else {
            return Vec::new();
        };
        let (mut found, (port, tls)) = (Vec::new(), self.entrance());
        for labels in
            set.selectors("Service", &workload).filter_map(|service| single_pod(service, &workload))
        {
            let pod = labels[POD_NAME].as_str().unwrap_or_default();
            let services =
                services_by_labels(set, &workload, &labels, port, tls.is_some()).into_iter();
            found.extend(
                services
                    .filter(|service| !self.services.contains(service))
                    .map(|service| (pod.to_owned(), service)),
            );
        }
        found
    }
}

fn services_by_labels(
    set: &Index<'_>,
    workload: &Workload<'_>,
    labels: &Map<String, Value>,
    port: u16,
    tls: bool,
) -> Vec<ServicePort> {
    let mut found = Vec::new();
    for service in set.selectors("Service", workload) {
        if !service.at("/spec/selector").is_some_and(|wanted| selector::selects(wanted, labels)) {
            continue;
        }
        let headless = service.str_at("/spec/clusterIP") == Some("None");
        let entries: Vec<(String, &Value)> = service.items_at("/spec/ports").collect();
        if headless && entries.is_empty() {
            found.push(ServicePort {
                key: service.key(),
                port,
                headless,
                pointer: "/spec".to_owned(),
                tls,
            });
            continue;
        }
        for (pointer, entry) in entries {
            let Some(own) = entry.get("port").and_then(number) else { continue };
            let target = match entry.get("targetPort") {
                None | Some(Value::Null) => Some(own),
                Some(Value::String(name)) => workload
                    .containers()
                    .filter(|container| !container.init)
                    .find_map(|container| container.port_named(name)),
                Some(value) => number(value),
            };
            if target == Some(port) {
                found.push(ServicePort { key: service.key(), port: own, headless, pointer, tls });
            }
        }
    }
    found
}

/// Objects of a kind whose label selector at `pointer` matches the pods.
pub(super) fn selecting(
    set: &Index<'_>,
    workload: &Workload<'_>,
    kind: &str,
    pointer: &str,
) -> Vec<ObjectKey> {
    let empty = Value::Object(Map::new());
    set.selectors(kind, workload)
        .filter(|object| {
            selector::matches(
                object.at(pointer).filter(|selector| !selector.is_null()).unwrap_or(&empty),
                workload.labels(),
            )
        })
        .map(Object::key)
        .collect()
}
