//! A Redis without a password is reachable from other machines.

use crate::{
    manifest::{ManifestSet, Object, Workload, json},
    rules::{Category, Facts, Rule, explanation::Explanation},
};
use serde_json::Value;

pub(super) const RULE: Rule = Rule {
    id: "exposed-without-password",
    title: "A Redis without a password is reachable from other machines",
    category: Category::OpenPort,
    explanation: "Any client that reaches such a Redis can read and delete its data, and write \
                  files as its user.",
    fix: "Set `requirepass` from a Secret, or make the Service a `ClusterIP`.",
    check,
    example: Some([
        "service: {type: LoadBalancer}",
        "service: {type: LoadBalancer}\nredis.conf: requirepass example",
    ]),
    ..Rule::UNKNOWN
};

/// The kinds that lead traffic from outside to a Service, besides those with `Route` in their name.
const GATEWAYS: [&str; 8] = [
    "Ingress",
    "TCPIngress",
    "VirtualService",
    "VirtualServer",
    "TransportServer",
    "TCPMapping",
    "ServiceExport",
    "HTTPProxy",
];

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let server = &facts.redis.server;
    let needs_certificate =
        server.tls.is_some() && server.port == 0 && server.config.is_on("tls-auth-clients", true);
    if facts.has_login() || needs_certificate {
        return None;
    }
    if let Some(place) = facts.object()?.open_port() {
        let why = "the published port opens a Redis without a password to other machines";
        return Some(
            facts
                .warn(why)
                .at(place)
                .fix("Publish the port on `127.0.0.1` only, remove it, or set `requirepass`."),
        );
    }
    let of_pods = server.pod_services(facts.set);
    let services = server.services.iter().chain(of_pods.iter().map(|(_, service)| service));
    let mut services = services.filter_map(|service| facts.set.get(&service.key));
    let on_host =
        || Exposure::of_pod(&facts.workload(server).filter(|_| !facts.is_compose(server))?);
    let Exposure { object, pointer, .. } = services
        .find_map(|service| Exposure::of_service(facts.set.all, service))
        .or_else(on_host)?;
    Some(
        facts
            .warn(format!(
                "{} {} opens a Redis without a password to other machines",
                object.kind(),
                object.name()
            ))
            .about(object, &pointer),
    )
}

/// A way in from outside the cluster, with the field that opens it.
pub(crate) struct Exposure<'set> {
    pub(crate) object: &'set Object,
    pub(crate) pointer: String,
    /// Completes a sentence about the object: `is of type NodePort`.
    pub(crate) how: String,
}

impl<'set> Exposure<'set> {
    fn new(object: &'set Object, pointer: &str, how: &str) -> Self {
        Self { object, pointer: pointer.into(), how: how.into() }
    }

    pub(crate) fn of_service(set: &'set ManifestSet, service: &'set Object) -> Option<Self> {
        if let Some(kind @ ("LoadBalancer" | "NodePort")) = service.str_at("/spec/type") {
            return Some(Self::new(service, "/spec/type", &format!("is of type {kind}")));
        }
        if !json::list(&service.json, "/spec/externalIPs").is_empty() {
            return Some(Self::new(service, "/spec/externalIPs", "has external addresses"));
        }
        Self::routes_to(set, service).next()
    }

    pub(crate) fn routes_to(
        set: &'set ManifestSet,
        service: &'set Object,
    ) -> impl Iterator<Item = Self> {
        let routes = set
            .objects
            .iter()
            .filter(|object| leads_to(object, service.namespace(), service.name()));
        routes.map(|route| Self::new(route, "", &format!("leads to {}", service.key())))
    }

    /// Any container counts: a proxy beside Redis opens it as well.
    fn of_pod(workload: &Workload<'set>) -> Option<Self> {
        let network = format!("{}/hostNetwork", workload.pod_spec());
        if workload.object.at(&network) == Some(&Value::Bool(true)) {
            return Some(Self::new(workload.object, &network, "uses the host's network"));
        }
        let (port, _) = workload
            .containers()
            .flat_map(|container| container.items("ports"))
            .find(|(_, port)| port["hostPort"].as_u64() > Some(0))?;
        Some(Self::new(workload.object, &format!("{port}/hostPort"), "has a port of the host"))
    }
}

/// Whether the object routes traffic from outside to this Service.
fn leads_to(object: &Object, namespace: &str, service: &str) -> bool {
    match object.kind() {
        // ingress-nginx publishes whole ports: `"6379": namespace/service:port`.
        "ConfigMap" => json::map(&object.json, "/data").iter().any(|(port, to)| {
            port.parse::<u16>().is_ok()
                && to.as_str().is_some_and(|to| to.starts_with(&format!("{namespace}/{service}:")))
        }),
        kind if kind.contains("Route") || GATEWAYS.contains(&kind) => {
            let names_service = |key: &str, text: &str| {
                ["name", "serviceName", "host", "service"].contains(&key)
                    && text.split('.').next() == Some(service)
            };
            // From elsewhere a route names the namespace too, beside the name or in a host such as
            // `redis.shop.svc`.
            let names_namespace = |key: &str, text: &str| {
                (key, text) == ("namespace", namespace)
                    || text.split(['.', ':']).nth(1) == Some(namespace)
            };
            any_field(&object.json["spec"], &names_service)
                && (object.namespace() == namespace
                    || any_field(&object.json["spec"], &names_namespace))
                || kind == "ServiceExport"
                    && (object.namespace(), object.name()) == (namespace, service)
        }
        _ => false,
    }
}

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
            crate::manifest::Place::default(),
        );
        assert!(
            leads_to(&route, "b", "redis")
                && !leads_to(&route, "c", "redis")
                && !leads_to(&route, "b", "shop")
        );
    }
}
