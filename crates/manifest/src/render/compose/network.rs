//! Connects the services of a project.
//!
//! Each host name gets a headless Service. The first Service of each Compose service also records
//! the networks on which Docker resolves its names.
//!
//! In this file, "Service" is the Kubernetes object and "service" the entry of a Compose file. A
//! substitute is a valid Kubernetes name for a host name such as `redis_1`.

use super::{
    ComposeService, Project, SERVICE_LABEL,
    addresses::pod_address,
    annotate,
    dns::{ComposeEndpoint, ENDPOINT, HOST_MODE},
    is_redis_service,
    names::{HOST_ANNOTATION, rename_hosts, reserve_host_substitute, words_with_dash},
    port::{ComposePort, port_entries},
    service::{POD_POINTER, replicas},
    service_mut, service_name,
};
use crate::{
    Object,
    object::json::{has, list, map, text},
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, HashMap, HashSet};

/// Generated container names with a higher number are not searched for.
const MAX_CONTAINER_NUMBER: u64 = 1000;

impl Project {
    /// Adds a Service for each host name, and replaces the Redis host names that Kubernetes does
    /// not allow by their substitutes.
    ///
    /// A substitute never equals a word that the project already uses. Suppose that a service is
    /// named `redis_1`, and a client wrongly connects to `redis-1`. That fails in Docker, so it
    /// must not work here because the substitute happens to be `redis-1`.
    pub(super) fn connect(&self, objects: &mut Vec<Object>) {
        let services = map(&self.model, "/services");
        let mut taken_words = words_with_dash(objects);
        let hosts_per_service: Vec<Vec<String>> = services
            .iter()
            .map(|(name, service)| self.host_names(name, service, &taken_words))
            .collect();
        for (service, hosts) in services.values().zip(&hosts_per_service) {
            taken_words.extend(with_aliases(service, hosts).map(str::to_lowercase));
        }

        self.mark_relations(objects);

        // A host name belongs to the service of that name, or else to the first one that uses it.
        let mut assigned_hosts: HashSet<String> =
            services.keys().map(|name| name.to_lowercase()).collect();
        let mut substitutes = HashMap::new();
        let mut hostnames = HashMap::new();
        for ((name, service), hosts) in services.iter().zip(&hosts_per_service) {
            let mut own_hosts = vec![name.as_str()];
            for host in with_aliases(service, hosts) {
                let was_unassigned = assigned_hosts.insert(host.to_lowercase());
                if was_unassigned {
                    own_hosts.push(host);
                }
            }

            let first_service_index = objects.len();
            for host in own_hosts {
                let substitute = reserve_host_substitute(&host.to_lowercase(), &mut taken_words);
                objects.push(self.headless_service(name, host, &substitute));
                if service["hostname"] == host {
                    hostnames.insert(name.as_str(), substitute.clone());
                }

                let is_renamed = !substitute.eq_ignore_ascii_case(host);
                // A name without a letter, such as `1`, looks like any number in a command.
                let has_letter = host.contains(char::is_alphabetic);
                if is_renamed && has_letter && is_redis_service(name, service) {
                    substitutes.insert(host.to_owned(), substitute);
                }
            }

            let endpoint = self.endpoint(name, service, hosts);
            annotate(&mut objects[first_service_index], ENDPOINT, json!(endpoint).to_string());
        }

        rename_hosts(objects, &substitutes);
        add_missing_hostnames(objects, &hostnames);
    }

    /// Returns the names that a service has on all its networks. A container name that Compose
    /// generates, such as `shop-redis-1`, is only included if it is among the `used_words` of the
    /// project.
    fn host_names(&self, name: &str, service: &Value, used_words: &HashSet<String>) -> Vec<String> {
        let explicit_names = [name, text(service, "/container_name"), text(service, "/hostname")];
        let mut hosts: Vec<String> =
            explicit_names.into_iter().filter(|host| !host.is_empty()).map(str::to_owned).collect();

        if service["container_name"].is_null() {
            let project = text(&self.model, "/name");
            for number in 1..=replicas(service).min(MAX_CONTAINER_NUMBER) {
                let generated = format!("{project}-{name}-{number}");
                if used_words.contains(&generated.to_lowercase()) {
                    hosts.push(generated);
                }
            }
        }
        hosts
    }

    /// Returns the Service for one host name. It is headless because in Docker a name resolves to
    /// the container itself: every port can be reached, published or not.
    fn headless_service(&self, name: &str, host: &str, substitute: &str) -> Object {
        let mut added_names = HashSet::new();
        let mut ports = Vec::new();
        for port in
            port_entries(&self.model["services"][name]).filter_map(ComposePort::parse_single)
        {
            if added_names.insert(port.name()) {
                ports.push(json!({
                    "name": port.name(),
                    "port": port.target,
                    "protocol": port.protocol,
                }));
            }
        }

        let json = json!({
            "apiVersion": "v1",
            "kind": "Service",
            "metadata": { "name": substitute, "annotations": { HOST_ANNOTATION: host } },
            "spec": { "clusterIP": "None", "selector": { SERVICE_LABEL: name }, "ports": ports },
        });
        Object::made(json, self.place(name, "", ""))
    }

    /// Describes how a service is connected, for resolving host names later.
    fn endpoint(&self, name: &str, service: &Value, hosts: &[String]) -> ComposeEndpoint {
        let mut links = BTreeMap::new();
        for link in strings_at(service, "/links") {
            let (linked_service, alias) = link.split_once(':').unwrap_or((link, link));
            links.insert(alias.to_lowercase(), linked_service.to_owned());
        }

        let extra_hosts = strings_at(service, "/extra_hosts")
            .filter_map(|entry| entry.split_once('='))
            .map(|(host, address)| (host.to_lowercase(), address.to_owned()))
            .collect();
        let published = list(service, "/ports")
            .iter()
            .flat_map(ComposePort::parse_all)
            .filter_map(|port| Some((port.published.parse().ok()?, port.target)))
            .collect();
        let has_unknown_network = network_keys(service)
            .any(|key| key != "default" && self.model["networks"].get(key).is_none());

        ComposeEndpoint {
            service: name.to_owned(),
            mode: text(service, "/network_mode").to_owned(),
            networks: self.hosts_by_network(service, hosts),
            address: pod_address(service).map(|address| address.to_string()),
            links,
            extra_hosts,
            published,
            outside: self.outside_resolver(service),
            depends_on: map(service, "/depends_on").keys().cloned().collect(),
            has_unknown_network,
            is_named: self.has_explicit_name,
        }
    }

    /// Returns the host names of a service on each of its networks, by the name of the network.
    fn hosts_by_network(&self, service: &Value, hosts: &[String]) -> BTreeMap<String, Vec<String>> {
        let keys: Vec<&str> = match text(service, "/network_mode") {
            // Without a `network_mode`, the service is on the networks that it lists.
            "" => network_keys(service).collect(),
            // Docker's default network has no DNS, so only `links` give names.
            "bridge" | "default" => return [("bridge".to_owned(), Vec::new())].into(),
            mode if mode == "none" || shares_network_stack(mode) => return BTreeMap::new(),
            // Any other mode is the name of a network.
            network => vec![network],
        };

        let mut networks = BTreeMap::new();
        for key in keys {
            let network = self.model["networks"][key]["name"].as_str().unwrap_or(key);
            let aliases = strings_at(&service["networks"][key], "/aliases");
            let names: Vec<String> =
                hosts.iter().map(String::as_str).chain(aliases).map(str::to_lowercase).collect();
            networks.insert(network.to_owned(), names);
        }
        networks
    }

    /// Returns the networks of a service by their keys. The value is the network's name in Docker,
    /// or `None` if that name depends on the project.
    pub(super) fn network_names(&self, service: &Value) -> BTreeMap<String, Option<String>> {
        let mut names = BTreeMap::new();
        for key in network_keys(service) {
            let name = self.shared_network_name(key).map(str::to_owned);
            names.insert(key.to_owned(), name);
        }
        names
    }

    /// Returns the name of a network that other projects can join: one that has a `name` or is
    /// `external`.
    fn shared_network_name<'n>(&'n self, key: &'n str) -> Option<&'n str> {
        let definition = &self.model["networks"][key];
        match definition["name"].as_str() {
            Some(name) => Some(name),
            None if definition["external"] == true => Some(key),
            None => None,
        }
    }

    /// Describes what may let a service resolve host names that the Compose files do not define.
    /// Returns `None` if nothing does.
    fn outside_resolver(&self, service: &Value) -> Option<String> {
        match text(service, "/network_mode") {
            // Without a `network_mode`, containers of other projects may be on one of its networks.
            "" => {
                let is_shared = |key: &&str| self.shared_network_name(key).is_some();
                if let Some(key) = network_keys(service).find(is_shared) {
                    return Some(format!("the shared network {key}"));
                }
            }
            "bridge" | "default" | "none" => {}
            mode => return Some(format!("the {mode} network")),
        }

        for field in ["dns", "dns_search", "external_links"] {
            if has(service, &format!("/{field}")) {
                return Some(format!("its `{field}`"));
            }
        }

        if self.unread.is_empty() {
            return None;
        }
        Some("the part of the project that was not read".to_owned())
    }

    /// Marks the services that are awaited, use the host's network, or share a loopback interface.
    fn mark_relations(&self, objects: &mut [Object]) {
        let mut services: HashMap<String, &mut ComposeService> = objects
            .iter_mut()
            .filter(|object| object.is_of_compose())
            .map(service_mut)
            .map(|service| (service.name.clone(), service))
            .collect();

        for (name, definition) in map(&self.model, "/services") {
            for (other, dependency) in map(definition, "/depends_on") {
                if dependency["condition"] == "service_healthy"
                    && let Some(awaited) = services.get_mut(other)
                {
                    awaited.awaited_by = Some(self.place(name, "depends_on", other));
                }
            }

            let mode = text(definition, "/network_mode");
            // With `network_mode: service:OTHER`, both services share the interface.
            if let Some(other) = mode.strip_prefix("service:").and_then(|it| services.get_mut(it)) {
                other.network.shared_loopback = Some(self.place(name, "network_mode", ""));
            }

            let Some(service) = services.get_mut(name) else { continue };
            if shares_network_stack(mode) {
                service.network.shared_loopback = Some(self.place(name, "network_mode", ""));
            }
            let owner = self.network_owner(name);
            if text(&self.model["services"][owner], "/network_mode") == HOST_MODE {
                service.network.on_host = Some(self.place(owner, "network_mode", ""));
            }
        }
    }
}

/// Gives a pod the substitute of a `hostname` that Kubernetes does not allow, such as `redis.lan`.
/// As in Docker, that name is then in its `/etc/hosts`, and resolves from the start.
fn add_missing_hostnames(objects: &mut [Object], substitutes_by_service: &HashMap<&str, String>) {
    for object in objects {
        let Some(substitute) = substitutes_by_service.get(service_name(object)) else { continue };
        if let Some(Value::Object(pod)) = object.json.pointer_mut(POD_POINTER) {
            pod.entry("hostname").or_insert_with(|| json!(substitute));
        }
    }
}

/// Whether a `network_mode` is `host`, `service:NAME` or `container:NAME`.
pub(super) fn shares_network_stack(mode: &str) -> bool {
    mode == HOST_MODE || mode.contains(':')
}

/// Returns the keys of a service's `networks`, or `default` if it lists none.
pub(super) fn network_keys(service: &Value) -> impl Iterator<Item = &str> {
    let mut keys: Vec<&str> = map(service, "/networks").keys().map(String::as_str).collect();
    if keys.is_empty() {
        keys.push("default");
    }
    keys.into_iter()
}

/// Returns `hosts`, followed by the aliases of the service on all its networks.
fn with_aliases<'s>(service: &'s Value, hosts: &'s [String]) -> impl Iterator<Item = &'s str> {
    let networks = map(service, "/networks").values();
    let aliases = networks.flat_map(|network| strings_at(network, "/aliases"));
    hosts.iter().map(String::as_str).chain(aliases)
}

/// Returns the strings in the list at a JSON pointer.
fn strings_at<'v>(value: &'v Value, pointer: &str) -> impl Iterator<Item = &'v str> + use<'v> {
    list(value, pointer).iter().filter_map(Value::as_str)
}
