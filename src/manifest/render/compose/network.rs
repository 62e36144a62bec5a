//! Connects the services of a project: a Service for each host name, and a record of the networks
//! on which Docker resolves it.

use super::{
    Project, SERVICE,
    addresses::address_of,
    annotate,
    dns::{ENDPOINT, Endpoint, HOST_MODE},
    is_redis_service,
    names::{HOST, mentioned, rename_hosts, substitute_host},
    port::Port,
    service::replicas,
};
use crate::manifest::{
    Object,
    object::json::{has, list, map, text},
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap, HashSet};

/// The key in `Object::places` of a service whose loopback interface is that of other containers or
/// of the host.
const SHARED_LOOPBACK: &str = "/network_mode";
/// The same for a service that another one waits for with `condition: service_healthy`.
const AWAITED: &str = "/depends_on";
/// Swarm replaces a container that is unhealthy.
pub(super) const IN_SWARM: &str = "/in-swarm";
const ON_HOST: &str = "/on-host";
/// Container names with a higher number are not looked for.
const MOST_CONTAINERS: u64 = 1000;

fn texts<'v>(value: &'v Value, pointer: &str) -> impl Iterator<Item = &'v str> + use<'v> {
    list(value, pointer).iter().filter_map(Value::as_str)
}

impl Project {
    /// Adds the Services. No substitute is a word of the project, so a host that Docker does not
    /// resolve has no Service either.
    pub(super) fn connect(&self, objects: &mut Vec<Object>) {
        let (services, mut taken) = (map(&self.model, "/services"), mentioned(objects));
        let all: Vec<_> = services
            .iter()
            .map(|(name, service)| (name, service, self.host_names(name, service, &taken)))
            .collect();
        taken.extend(
            all.iter()
                .flat_map(|(_, service, hosts)| with_aliases(service, hosts))
                .map(str::to_lowercase),
        );
        let mut served: HashSet<String> = services.keys().map(|name| name.to_lowercase()).collect();
        let mut substitutes = HashMap::new();
        self.mark_relations(objects);
        for (name, service, hosts) in &all {
            let first = objects.len();
            let further =
                with_aliases(service, hosts).filter(|host| served.insert(host.to_lowercase()));
            for host in [name.as_str()].into_iter().chain(further) {
                let substitute = substitute_host(&host.to_lowercase(), &mut taken);
                objects.push(self.headless_service(name, host, &substitute));
                if !substitute.eq_ignore_ascii_case(host)
                    && host.contains(char::is_alphabetic)
                    && is_redis_service(name, service)
                {
                    substitutes.insert(host.to_owned(), substitute);
                }
            }
            annotate(
                &mut objects[first],
                ENDPOINT,
                json!(self.endpoint(name, service, hosts)).to_string(),
            );
        }
        rename_hosts(objects, &substitutes);
    }

    /// The names of a service on all its networks. Of those that Compose generates, only the
    /// mentioned ones matter.
    fn host_names(&self, name: &str, service: &Value, mentioned: &HashSet<String>) -> Vec<String> {
        let numbers = (1..=replicas(service).min(MOST_CONTAINERS))
            .filter(|_| service["container_name"].is_null());
        let generated =
            numbers.map(|number| format!("{}-{name}-{number}", text(&self.model, "/name")));
        let written =
            [Some(name), service["container_name"].as_str(), service["hostname"].as_str()];
        let written =
            written.into_iter().flatten().filter(|host| !host.is_empty()).map(str::to_owned);
        written.chain(generated.filter(|host| mentioned.contains(&host.to_lowercase()))).collect()
    }

    /// A name leads to the container itself: every port of it is reached, whatever is published.
    fn headless_service(&self, name: &str, host: &str, substitute: &str) -> Object {
        let entries = ["/ports", "/expose"]
            .into_iter()
            .flat_map(|field| list(&self.model["services"][name], field));
        let mut seen = HashSet::new();
        let ports = entries.filter_map(Port::of).filter(|port| seen.insert(port.name()));
        let ports: Vec<Value> = ports.map(|port| json!({ "name": port.name(), "port": port.target, "protocol": port.protocol })).collect();
        let json = json!({
            "apiVersion": "v1", "kind": "Service", "metadata": { "name": substitute, "annotations": { HOST: host } },
            "spec": { "clusterIP": "None", "selector": { SERVICE: name }, "ports": ports },
        });
        Object::made(json, self.place(name, "", ""))
    }

    fn endpoint(&self, name: &str, service: &Value, hosts: &[String]) -> Endpoint {
        let pair = |(host, other): (&str, &str)| (host.to_lowercase(), other.to_owned());
        let links = texts(service, "/links").map(|link| {
            link.split_once(':').map_or((link, link), |(service, alias)| (alias, service))
        });
        let ports = list(service, "/ports").iter().flat_map(Port::all);
        Endpoint {
            service: name.to_owned(),
            mode: text(service, "/network_mode").to_owned(),
            networks: self.networks(service, hosts),
            address: address_of(service).map(|address| address.to_string()),
            links: links.map(pair).collect(),
            extra_hosts: texts(service, "/extra_hosts")
                .filter_map(|entry| entry.split_once('='))
                .map(pair)
                .collect(),
            published: ports
                .filter_map(|port| Some((port.published.parse().ok()?, port.target)))
                .collect(),
            outside: self.outside(service),
            depends_on: map(service, "/depends_on").keys().cloned().collect(),
            has_unknown_network: network_keys(service)
                .any(|key| key != "default" && self.model["networks"].get(key).is_none()),
            is_named: self.is_named,
        }
    }

    fn networks(&self, service: &Value, hosts: &[String]) -> BTreeMap<String, Vec<String>> {
        let on = |key: &str| {
            let names = hosts
                .iter()
                .map(String::as_str)
                .chain(texts(&service["networks"][key], "/aliases"));
            (
                self.model["networks"][key]["name"].as_str().unwrap_or(key).to_owned(),
                names.map(str::to_lowercase).collect(),
            )
        };
        match text(service, "/network_mode") {
            "" => network_keys(service).map(on).collect(),
            // Docker's default network has no DNS, so only `links` give names.
            "bridge" | "default" => [("bridge".to_owned(), Vec::new())].into(),
            mode if mode == HOST_MODE || mode == "none" || mode.contains(':') => BTreeMap::new(),
            network => [on(network)].into(),
        }
    }

    /// The networks of a service by their keys, each with its name if that is the same in every
    /// project.
    pub(super) fn network_names(&self, service: &Value) -> BTreeMap<String, Option<String>> {
        let mut names = BTreeMap::new();
        for key in network_keys(service) {
            let definition = &self.model["networks"][key];
            let name =
                definition["name"].as_str().or((definition["external"] == true).then_some(key));
            names.insert(key.to_owned(), name.map(str::to_owned));
        }
        names
    }

    /// What may resolve names for a service that the files do not have.
    fn outside(&self, service: &Value) -> Option<String> {
        let is_shared = |key: &&str| {
            self.model["networks"][key]["external"] == true
                || self.model["networks"][key]["name"].is_string()
        };
        let field = ["dns", "dns_search", "external_links"]
            .into_iter()
            .find(|field| has(service, &format!("/{field}")));
        let network = match text(service, "/network_mode") {
            "" => {
                network_keys(service).find(is_shared).map(|key| format!("the shared network {key}"))
            }
            "bridge" | "default" | "none" => None,
            mode => Some(format!("the {mode} network")),
        };
        let unread = (!self.unread.is_empty())
            .then(|| "the part of the project that was not read".to_owned());
        network.or(field.map(|field| format!("its `{field}`"))).or(unread)
    }

    fn mark_relations(&self, objects: &mut [Object]) {
        let mut marks: HashMap<&str, Vec<_>> = HashMap::new();
        for (name, service) in map(&self.model, "/services") {
            for (other, _) in map(service, "/depends_on")
                .iter()
                .filter(|(_, needs)| needs["condition"] == "service_healthy")
            {
                marks
                    .entry(other)
                    .or_default()
                    .push((AWAITED.to_owned(), self.place(name, "depends_on", other)));
            }
            let mode = text(service, "/network_mode");
            let owner = self.network_owner(name);
            if text(&self.model["services"][owner], "/network_mode") == HOST_MODE {
                marks
                    .entry(name)
                    .or_default()
                    .push((ON_HOST.to_owned(), self.place(owner, "network_mode", "")));
            }
            for sharing in mode
                .strip_prefix("service:")
                .into_iter()
                .chain((mode == HOST_MODE || mode.contains(':')).then_some(name.as_str()))
            {
                marks
                    .entry(sharing)
                    .or_default()
                    .push((SHARED_LOOPBACK.to_owned(), self.place(name, "network_mode", "")));
            }
        }
        for object in objects {
            let own = marks.remove(object.service_name());
            object.places.extend(own.into_iter().flatten());
        }
    }
}

pub(super) fn network_keys(service: &Value) -> impl Iterator<Item = &str> {
    let networks = map(service, "/networks");
    networks.keys().map(String::as_str).chain(networks.is_empty().then_some("default"))
}

fn with_aliases<'s>(service: &'s Value, hosts: &'s [String]) -> impl Iterator<Item = &'s str> {
    hosts
        .iter()
        .map(String::as_str)
        .chain(map(service, "/networks").values().flat_map(|network| texts(network, "/aliases")))
}

impl Object {
    /// Whether a Compose service has `network_mode: host`.
    pub(crate) fn is_on_host(&self) -> bool {
        self.places.contains_key(ON_HOST)
    }

    /// Where that is written.
    pub(crate) fn host_network(&self) -> Option<crate::manifest::Place> {
        self.places.get(ON_HOST).cloned()
    }

    /// Whether other containers or the host reach a Compose service at `127.0.0.1`.
    pub(crate) fn shares_loopback(&self) -> bool {
        self.places.contains_key(SHARED_LOOPBACK)
    }

    /// Whether it is a Compose service that its clients reach while its healthcheck fails.
    pub(crate) fn serves_when_unhealthy(&self) -> bool {
        self.is_of_compose() && !self.is_awaited() && !self.places.contains_key(IN_SWARM)
    }

    /// Whether another service starts only when this one is healthy.
    pub(crate) fn is_awaited(&self) -> bool {
        self.places.contains_key(AWAITED)
    }
}
