//! Decides whether a Service without a selector leads to a workload, by the Endpoints and
//! EndpointSlices of the manifests.

use crate::{
    manifest::{
        ManifestSet, Object, Workload,
        json::{list, map, text},
    },
    scenario::steps::stage::services::services,
};
use serde_json::Value;

/// A port of the workload to which a Service leads.
pub(super) struct Selection {
    pub(super) port: u16,
    /// Why it may lead elsewhere.
    pub(super) doubt: Option<String>,
}

/// Addresses that share their ports: a subset of an Endpoints, or an EndpointSlice.
struct Subset<'s> {
    ports: &'s [Value],
    endpoints: Vec<&'s Value>,
}

/// `ports` are those at which the workload takes connections for Redis.
pub(super) fn selection(
    set: &ManifestSet,
    service: &Object,
    workload: &Workload<'_>,
    ports: &[u16],
) -> Option<Selection> {
    if !map(&service.json, "/spec/selector").is_empty()
        || text(&service.json, "/spec/type") == "ExternalName"
    {
        return None;
    }

    let mut subsets = subsets_of(set, service);
    // Then something else writes its endpoints.
    if subsets.is_empty() {
        subsets.push(Subset { ports: list(&service.json, "/spec/ports"), endpoints: Vec::new() });
    }

    let mut possible = None;
    for subset in subsets {
        let mut numbers = subset
            .ports
            .iter()
            .filter_map(|entry| entry["targetPort"].as_u64().or(entry["port"].as_u64()));
        let Some(port) = numbers
            .find_map(|number| ports.iter().copied().find(|port| u64::from(*port) == number))
        else {
            continue;
        };
        if subset
            .endpoints
            .iter()
            .any(|endpoint| is_of(endpoint, service.namespace(), set, workload))
        {
            return Some(Selection { port, doubt: None });
        }
        if subset.endpoints.is_empty()
            || subset.endpoints.iter().any(|endpoint| is_anonymous(endpoint))
        {
            let doubt = format!(
                "{} has no selector, and the manifests do not show which pods are behind it",
                service.key()
            );
            possible = Some(Selection { port, doubt: Some(doubt) });
        }
    }
    possible
}

fn subsets_of<'s>(set: &'s ManifestSet, service: &Object) -> Vec<Subset<'s>> {
    let mut all = Vec::new();
    for object in set.objects.iter().filter(|object| object.namespace() == service.namespace()) {
        let json = &object.json;
        if object.kind() == "EndpointSlice"
            && json["metadata"]["labels"]["kubernetes.io/service-name"] == service.name()
        {
            all.push(Subset {
                ports: list(json, "/ports"),
                endpoints: list(json, "/endpoints").iter().collect(),
            });
        } else if object.kind() == "Endpoints" && object.name() == service.name() {
            let subsets = list(json, "/subsets").iter();
            all.extend(subsets.map(|subset| Subset {
                ports: list(subset, "/ports"),
                endpoints: list(subset, "/addresses").iter().collect(),
            }));
        }
    }
    all
}

fn addresses(endpoint: &Value) -> impl Iterator<Item = &str> {
    list(endpoint, "/addresses").iter().chain(endpoint.get("ip")).filter_map(Value::as_str)
}

/// Whether it has only an IP address, which any pod may get.
fn is_anonymous(endpoint: &Value) -> bool {
    endpoint["targetRef"].is_null()
        && addresses(endpoint).any(|address| address.parse::<std::net::IpAddr>().is_ok())
}

/// Whether it names a pod of the workload, or the address or name of one of its Services.
fn is_of(endpoint: &Value, namespace: &str, set: &ManifestSet, workload: &Workload<'_>) -> bool {
    let own = workload.object;
    let pod = text(endpoint, "/targetRef/name");
    let has_pod_name = match own.kind() {
        "Pod" => pod == own.name(),
        "Deployment" => pod.rsplitn(3, '-').nth(2) == Some(own.name()),
        _ => pod.rsplit_once('-').is_some_and(|(name, _)| name == own.name()),
    };
    if has_pod_name
        && endpoint["targetRef"]["namespace"].as_str().unwrap_or(namespace) == own.namespace()
    {
        return true;
    }

    services(set, workload).any(|service| {
        let full_name = format!(".{}.{}.svc", service.name(), service.namespace());
        addresses(endpoint).any(|address| {
            address == text(&service.json, "/spec/clusterIP")
                || format!(".{address}").contains(&full_name)
        })
    })
}
