//! Records what decides whether one service reaches another: networks, further host names, and env files that are missing.

use super::{
    Project, annotate, is_redis_service,
    service::{allowed, host_names},
};
use crate::manifest::{
    Object,
    json::{has, list, map, text},
};
use serde_json::Value;

/// The annotation with the networks of a service that names any: `front,back`. It is `*` if its `network_mode` decides.
const NETWORKS: &str = "redis-conformance.io/networks";
/// The annotation with the host names that lead to no object of the set, such as those of built services. It is `*` if any name may.
const OTHER_HOSTS: &str = "redis-conformance.io/other-hosts";
/// The key in `Object::places` of an `env_file` that does not exist.
const MISSING_ENV_FILE: &str = "/env_file";
/// The key in `Object::places` of a service that another one waits for with `condition: service_healthy`.
const AWAITED: &str = "/depends_on";

impl Project {
    /// Whether the settings of a service may have the address of a Redis.
    pub(super) fn names_a_redis(&self, service: &Value) -> bool {
        let settings = ["environment", "command", "entrypoint", "depends_on"].map(|field| service[field].to_string()).concat();
        let redis = map(&self.model, "/services").iter().filter(|(name, service)| is_redis_service(name, service));
        redis.flat_map(|(name, service)| host_names(name, service)).chain(["redis://"]).any(|name| settings.contains(name))
    }

    pub(super) fn describe_network(&self, name: &str, service: &Value, deployment: &mut Object) {
        let services = map(&self.model, "/services");
        let mut networks: Vec<&str> = map(service, "/networks").keys().map(String::as_str).collect();
        networks.extend(list(service, "/networks").iter().filter_map(Value::as_str));
        let is_shared = |network: &&str| ["external", "name"].iter().any(|field| !self.model["networks"][network][field].is_null());
        let is_open = ["/network_mode", "/extra_hosts", "/external_links", "/links", "/dns"].iter().any(|field| has(service, field))
            || networks.iter().chain(networks.is_empty().then_some(&"default")).any(is_shared);
        if has(service, "/network_mode") || !networks.is_empty() {
            annotate(deployment, NETWORKS, if networks.is_empty() { "*".into() } else { networks.join(",") });
        }
        let built = services.iter().filter(|(_, other)| text(other, "/image").is_empty()).flat_map(|(name, other)| host_names(name, other));
        let others = if is_open { "*".into() } else { built.map(allowed).collect::<Vec<_>>().join(",") };
        if !others.is_empty() && !is_redis_service(name, service) {
            annotate(deployment, OTHER_HOSTS, others);
        }
        if list(service, "/env_file").iter().any(|entry| !self.path(entry.as_str().unwrap_or(text(entry, "/path"))).exists()) {
            deployment.places.insert(MISSING_ENV_FILE.into(), self.place(name, "env_file", ""));
        }
        if let Some((other, _)) = services.iter().find(|(_, other)| other["depends_on"][name]["condition"] == "service_healthy") {
            deployment.places.insert(AWAITED.into(), self.place(other, "depends_on", name));
        }
    }
}

impl Object {
    /// The networks of a Compose service; `None` for other objects, and if the file does not decide.
    pub(in crate::manifest) fn networks(&self) -> Option<Vec<&str>> {
        let names = self.annotation(NETWORKS).unwrap_or("default");
        (self.is_of_compose() && names != "*").then(|| names.split(',').collect())
    }

    /// Whether Docker may resolve this name for a service, although no object of the set has it.
    pub(in crate::manifest) fn may_know_host(&self, host: &str) -> bool {
        self.annotation(OTHER_HOSTS).is_some_and(|names| names == "*" || names.split(',').any(|name| name == allowed(host)))
    }

    pub(in crate::manifest) fn lacks_env_file(&self) -> bool {
        self.places.contains_key(MISSING_ENV_FILE)
    }

    /// Whether another service starts only when this one is healthy.
    pub(crate) fn is_awaited(&self) -> bool {
        self.places.contains_key(AWAITED)
    }
}
