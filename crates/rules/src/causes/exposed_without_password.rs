//! Rule: a Redis without a password is reachable from other machines.

use crate::{Category, CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{ManifestSet, Object, Workload, json};
use serde_json::Value;

pub(super) const RULE: CauseRule = CauseRule {
    id: "exposed-without-password",
    title: "A Redis without a password is reachable from other machines",
    category: Category::OpenPort,
    explanation: "Any client that reaches such a Redis can read and delete its data, and write \
                  files as its user.",
    fix: "Set `requirepass` from a Secret, or make the Service a `ClusterIP`.",
    check,
    bad_and_good_example: Some([
        "service: {type: LoadBalancer}",
        "service: {type: LoadBalancer}\nredis.conf: requirepass example",
    ]),
    ..CauseRule::FALLBACK
};

/// The kinds that route external traffic to a Service, besides those with `Route` in their name.
const GATEWAY_KINDS: [&str; 8] = [
    "Ingress",
    "TCPIngress",
    "VirtualService",
    "VirtualServer",
    "TransportServer",
    "TCPMapping",
    "ServiceExport",
    "HTTPProxy",
];

/// Reports a port that Compose publishes, or else the first Kubernetes object that exposes Redis.
/// It reads only the manifests.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if !facts.allows_anonymous_access() {
        return None;
    }

    let service = facts.redis_workload()?.compose();
    if let Some(place) = service.and_then(|it| it.network.published_redis_port.clone()) {
        let why = "the published port opens a Redis without a password to other machines";
        let fix = "Publish the port on `127.0.0.1` only, remove it, or set `requirepass`.";
        return Some(facts.blame_redis(why).at(place).fix(fix));
    }

    let Exposure { object, pointer, .. } = find_exposure(facts)?;
    let why = format!(
        "{} {} opens a Redis without a password to other machines",
        object.kind(),
        object.name()
    );
    Some(facts.blame_redis(why).blame_object(object, &pointer))
}

/// Returns the first exposure of the Redis under test: by one of its Services, or else by its pod.
fn find_exposure<'a>(facts: &ManifestFacts<'a>) -> Option<Exposure<'a>> {
    let server = &facts.redis.server;
    // These Services select a single pod of a StatefulSet, such as `redis-0`.
    let pod_services = server.pod_services(facts.objects);
    let services = server.services.iter().chain(pod_services.iter().map(|(_, service)| service));
    for service in services {
        if let Some(object) = facts.objects.get(&service.key)
            && let Some(exposure) = Exposure::for_service(facts.objects.manifests, object)
        {
            return Some(exposure);
        }
    }

    // `check` has already looked at the ports that Compose publishes.
    if !facts.platform(server).has_services {
        return None;
    }
    Exposure::for_pod(&facts.workload(server)?)
}

/// An object that makes a pod reachable from outside the cluster.
pub struct Exposure<'set> {
    pub object: &'set Object,
    /// The JSON pointer of the field that is responsible; empty for the whole object.
    pub pointer: String,
    /// Completes a sentence about the object: `is of type NodePort`.
    pub description: String,
}

impl<'set> Exposure<'set> {
    fn new(object: &'set Object, pointer: &str, description: &str) -> Self {
        Self { object, pointer: pointer.into(), description: description.into() }
    }

    /// Returns the first exposure of a Service: its type, its external IPs, or a route to it.
    pub fn for_service(manifests: &'set ManifestSet, service: &'set Object) -> Option<Self> {
        if let Some(kind @ ("LoadBalancer" | "NodePort")) = service.str_at("/spec/type") {
            return Some(Self::new(service, "/spec/type", &format!("is of type {kind}")));
        }
        if !json::list(&service.json, "/spec/externalIPs").is_empty() {
            return Some(Self::new(service, "/spec/externalIPs", "has external addresses"));
        }
        Self::routes_to(manifests, service).next()
    }

    /// Returns an exposure for each object that routes external traffic to the Service.
    pub fn routes_to(
        manifests: &'set ManifestSet,
        service: &'set Object,
    ) -> impl Iterator<Item = Self> {
        let routes = manifests
            .objects
            .iter()
            .filter(|object| leads_to(object, service.namespace(), service.name()));
        routes.map(|route| Self::new(route, "", &format!("leads to {}", service.key())))
    }

    /// Returns the pod's use of the host's network or of a host port. The port of any container
    /// counts, because a proxy beside Redis exposes it too.
    fn for_pod(workload: &Workload<'set>) -> Option<Self> {
        let host_network = format!("{}/hostNetwork", workload.pod_spec());
        if workload.object.at(&host_network) == Some(&Value::Bool(true)) {
            return Some(Self::new(workload.object, &host_network, "uses the host's network"));
        }

        let (pointer, _) = workload
            .containers()
            .flat_map(|container| container.items("ports"))
            .find(|(_, port)| port["hostPort"].as_u64().is_some_and(|number| number > 0))?;
        Some(Self::new(workload.object, &format!("{pointer}/hostPort"), "has a port of the host"))
    }
}

/// Whether the object routes external traffic to the Service with this namespace and name.
fn leads_to(object: &Object, namespace: &str, service_name: &str) -> bool {
    let kind = object.kind();
    if kind == "ConfigMap" {
        return publishes_port(object, namespace, service_name);
    }
    if !kind.contains("Route") && !GATEWAY_KINDS.contains(&kind) {
        return false;
    }

    // A ServiceExport has no field for its Service. It exports the one that has its own name.
    let is_in_namespace = object.namespace() == namespace;
    if kind == "ServiceExport" && is_in_namespace && object.name() == service_name {
        return true;
    }

    // Each kind of route has its own schema, so search all fields of the spec.
    let spec = &object.json["spec"];
    if !any_field(spec, &|key, text| names_service(key, text, service_name)) {
        return false;
    }

    // A route in another namespace must name the namespace of the Service too.
    is_in_namespace || any_field(spec, &|key, text| names_namespace(key, text, namespace))
}

/// Whether the ConfigMap has an entry by which ingress-nginx publishes a port of the Service:
/// `"6379": namespace/service:port`.
fn publishes_port(config_map: &Object, namespace: &str, service_name: &str) -> bool {
    let prefix = format!("{namespace}/{service_name}:");
    json::map(&config_map.json, "/data").iter().any(|(port, target)| {
        port.parse::<u16>().is_ok() && target.as_str().is_some_and(|text| text.starts_with(&prefix))
    })
}

/// Whether a field of a route names the Service, alone or as the first label of a host.
fn names_service(key: &str, text: &str, service_name: &str) -> bool {
    ["name", "serviceName", "host", "service"].contains(&key)
        && text.split('.').next() == Some(service_name)
}

/// Whether a field of a route names the namespace, alone or in a host such as `redis.shop.svc`.
fn names_namespace(key: &str, text: &str, namespace: &str) -> bool {
    (key == "namespace" && text == namespace) || text.split(['.', ':']).nth(1) == Some(namespace)
}

/// Whether `matches` accepts the key and the text of a string field at any depth.
fn any_field(value: &Value, matches: &impl Fn(&str, &str) -> bool) -> bool {
    match value {
        Value::Object(fields) => fields.iter().any(|(key, value)| {
            value.as_str().is_some_and(|text| matches(key, text)) || any_field(value, matches)
        }),
        Value::Array(items) => items.iter().any(|item| any_field(item, matches)),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case::gateway(json!({ "rules": [{ "backendRefs": [{ "name": "redis", "namespace": "b" }] }] }))]
    #[case::istio(json!({ "tcp": [{ "destination": { "host": "redis.b.svc" } }] }))]
    fn a_route_in_another_namespace_names_that_of_the_service(#[case] spec: Value) {
        let route = Object::made(
            json!({ "kind": "TCPRoute", "metadata": { "namespace": "a" }, "spec": spec }),
            redis_conformance_manifest::Place::default(),
        );
        assert!(
            leads_to(&route, "b", "redis")
                && !leads_to(&route, "c", "redis")
                && !leads_to(&route, "b", "shop")
        );
    }
}
