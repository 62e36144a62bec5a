//! Builds a container's environment variables from Services, ConfigMaps, Secrets, the downward API
//! and literal values, for the kubelet of the local target.
//!
//! `ClusterStore` holds the objects of the simulated cluster. The error messages imitate those of a
//! real kubelet.

use super::{
    super::{
        json::{key_of, list, number, text},
        store::ClusterStore,
    },
    fields,
};
use redis_conformance_manifest::{expand_within_budget, guard::Guard, json::bytes};
use serde_json::Value;

/// Environment variables, in the order in which they were first set.
#[derive(Debug, Default)]
pub(super) struct ContainerEnvironment(Vec<(String, String)>);

impl ContainerEnvironment {
    /// Sets a variable, replacing any earlier value.
    pub(super) fn set(&mut self, name: impl Into<String>, value: impl Into<String>) {
        let name = name.into();
        let value = value.into();
        match self.0.iter_mut().find(|(other, _)| *other == name) {
            Some((_, old_value)) => *old_value = value,
            None => self.0.push((name, value)),
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<String> {
        self.0.iter().find(|(other, _)| other == name).map(|(_, value)| value.clone())
    }

    /// Returns the name and value of each variable.
    pub(super) fn into_pairs(self) -> Vec<(String, String)> {
        self.0
    }
}

/// Returns the variables that the cluster gives a container in addition to those of its image. The
/// error is the kubelet's reason not to start the container.
pub(super) fn for_container(
    store: &ClusterStore,
    pod: &Value,
    container: &Value,
) -> Result<ContainerEnvironment, String> {
    let namespace = text(pod, "/metadata/namespace");
    let has_service_links = pod["spec"]["enableServiceLinks"] != false;
    let from_services = service_variables(store, namespace, has_service_links);

    let mut declared = ContainerEnvironment::default();
    for source in list(container, "/envFrom") {
        import_variables(&mut declared, store, namespace, source)?;
    }

    // The guard limits the size of `$(NAME)` expansions, which could otherwise grow without bound.
    let guard = Guard::default();
    for variable in list(container, "/env") {
        let name = text(variable, "/name");
        let value_from = &variable["valueFrom"];
        if value_from.is_null() {
            let lookup = |name: &str| declared.get(name).or_else(|| from_services.get(name));
            let value = expand_within_budget(&guard, text(variable, "/value"), &lookup)
                .map_err(|refusal| format!("the variable {name} {refusal}"))?;
            declared.set(name, value);
        } else if let Some(value) = resolve_value_from(store, pod, container, value_from)? {
            declared.set(name, value);
        }
    }

    let mut environment = from_services;
    for (name, value) in declared.into_pairs() {
        environment.set(name, value);
    }
    Ok(environment)
}

/// Sets a variable for each key of the ConfigMap or Secret that an `envFrom` entry names.
fn import_variables(
    environment: &mut ContainerEnvironment,
    store: &ClusterStore,
    namespace: &str,
    source: &Value,
) -> Result<(), String> {
    let prefix = text(source, "/prefix");
    for (kind, field) in [("ConfigMap", "configMapRef"), ("Secret", "secretRef")] {
        let reference = &source[field];
        if reference.is_null() {
            continue;
        }

        let name = text(reference, "/name");
        let object = match store.get(&key_of(kind, namespace, name)) {
            Some(object) => object,
            None if reference["optional"] == true => continue,
            None => return Err(format!("{} {name:?} not found", kind.to_lowercase())),
        };

        let Some(data) = object["data"].as_object() else { continue };
        for (key, value) in data {
            environment.set(format!("{prefix}{key}"), decode_value(kind, value));
        }
    }
    Ok(())
}

/// Returns a `data` value of a ConfigMap or Secret as text.
fn decode_value(kind: &str, value: &Value) -> String {
    if kind == "Secret" {
        // `bytes` decodes base64. That cannot fail, because admission rejects an invalid Secret.
        String::from_utf8_lossy(&bytes(value).unwrap_or_default()).into_owned()
    } else {
        value.as_str().unwrap_or_default().to_owned()
    }
}

/// Returns the value that a `valueFrom` refers to, or `None` if the variable stays unset.
fn resolve_value_from(
    store: &ClusterStore,
    pod: &Value,
    container: &Value,
    value_from: &Value,
) -> Result<Option<String>, String> {
    if !value_from["fieldRef"].is_null() {
        return fields::field_value(pod, text(value_from, "/fieldRef/fieldPath")).map(Some);
    }
    if !value_from["resourceFieldRef"].is_null() {
        return fields::resource_value(pod, container, &value_from["resourceFieldRef"]).map(Some);
    }

    let namespace = text(pod, "/metadata/namespace");
    for (kind, field) in [("ConfigMap", "configMapKeyRef"), ("Secret", "secretKeyRef")] {
        let reference = &value_from[field];
        if !reference.is_null() {
            return resolve_key_reference(store, kind, namespace, reference);
        }
    }
    Ok(None)
}

/// Returns the value of a key of a ConfigMap or Secret, or `None` if it is optional and missing.
fn resolve_key_reference(
    store: &ClusterStore,
    kind: &str,
    namespace: &str,
    reference: &Value,
) -> Result<Option<String>, String> {
    let name = text(reference, "/name");
    let key = text(reference, "/key");
    let is_optional = reference["optional"] == true;

    let object = match store.get(&key_of(kind, namespace, name)) {
        Some(object) => object,
        None if is_optional => return Ok(None),
        None => return Err(format!("{} {name:?} not found", kind.to_lowercase())),
    };
    match object["data"].get(key) {
        Some(value) => Ok(Some(decode_value(kind, value))),
        None if is_optional => Ok(None),
        None => Err(format!("couldn't find key {key} in {kind} {namespace}/{name}")),
    }
}

/// Returns the variables that Kubernetes sets for existing Services, such as `REDIS_SERVICE_HOST`
/// and `REDIS_PORT=tcp://…`.
fn service_variables(
    store: &ClusterStore,
    namespace: &str,
    has_service_links: bool,
) -> ContainerEnvironment {
    let mut environment = ContainerEnvironment::default();
    for service in store.list("Service", None) {
        let name = text(&service, "/metadata/name");
        let service_namespace = text(&service, "/metadata/namespace");
        let address = text(&service, "/spec/clusterIP");

        let has_address = !matches!(address, "" | "None");
        let is_api_server = service_namespace == "default" && name == "kubernetes";
        let is_linked = has_service_links && service_namespace == namespace;
        if has_address && (is_api_server || is_linked) {
            add_service(&mut environment, name, address, list(&service, "/spec/ports"));
        }
    }
    environment
}

/// Sets the variables for one Service. Those without a port's name or number describe its first
/// port.
fn add_service(environment: &mut ContainerEnvironment, name: &str, address: &str, ports: &[Value]) {
    let prefix = to_variable_name(name);
    environment.set(format!("{prefix}_SERVICE_HOST"), address);

    for (index, port) in ports.iter().enumerate() {
        let port_number = number(port, "/port").unwrap_or(0).to_string();
        let protocol = port["protocol"].as_str().unwrap_or("TCP");
        let url = format!("{}://{address}:{port_number}", protocol.to_lowercase());

        if index == 0 {
            environment.set(format!("{prefix}_SERVICE_PORT"), &port_number);
            environment.set(format!("{prefix}_PORT"), &url);
        }

        let port_name = to_variable_name(text(port, "/name"));
        if !port_name.is_empty() {
            environment.set(format!("{prefix}_SERVICE_PORT_{port_name}"), &port_number);
        }

        let port_prefix = format!("{prefix}_PORT_{port_number}_{protocol}");
        environment.set(&port_prefix, &url);
        environment.set(format!("{port_prefix}_PROTO"), protocol.to_lowercase());
        environment.set(format!("{port_prefix}_PORT"), &port_number);
        environment.set(format!("{port_prefix}_ADDR"), address);
    }
}

/// Turns `my-redis` into `MY_REDIS`.
fn to_variable_name(name: &str) -> String {
    name.to_uppercase().replace('-', "_")
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    fn store() -> ClusterStore {
        let store = ClusterStore::new();
        for object in [
            json!({ "kind": "Service", "metadata": { "namespace": "n", "name": "my-redis" }, "spec": { "clusterIP": "10.97.0.1", "ports": [{ "name": "tcp-redis", "port": 6379 }] } }),
            json!({ "kind": "Service", "metadata": { "namespace": "n", "name": "headless" }, "spec": { "clusterIP": "None", "ports": [{ "port": 1 }] } }),
            json!({ "kind": "Service", "metadata": { "namespace": "other", "name": "far" }, "spec": { "clusterIP": "10.97.0.2", "ports": [{ "port": 1 }] } }),
            json!({ "kind": "ConfigMap", "metadata": { "namespace": "n", "name": "config" }, "data": { "HOST": "redis", "DB": "2" } }),
            json!({ "kind": "Secret", "metadata": { "namespace": "n", "name": "secret" }, "data": { "password": "cy8rPQ==" } }),
        ] {
            store.create(object).expect("new");
        }
        store
    }

    fn environment(container: &Value, links: bool) -> Result<ContainerEnvironment, String> {
        let pod = json!({ "metadata": { "namespace": "n", "name": "redis-0" }, "spec": { "enableServiceLinks": links } });
        for_container(&store(), &pod, container)
    }

    #[rstest]
    #[case("MY_REDIS_SERVICE_HOST", Some("10.97.0.1"))]
    #[case("MY_REDIS_SERVICE_PORT_TCP_REDIS", Some("6379"))]
    #[case("MY_REDIS_PORT", Some("tcp://10.97.0.1:6379"))]
    #[case("MY_REDIS_PORT_6379_TCP_ADDR", Some("10.97.0.1"))]
    #[case("HEADLESS_SERVICE_HOST", None)]
    #[case("FAR_SERVICE_HOST", None)]
    #[case("HOSTNAME", None)]
    fn services_of_the_namespace_are_reported(#[case] name: &str, #[case] value: Option<&str>) {
        assert_eq!(environment(&json!({}), true).expect("complete").get(name).as_deref(), value);
    }

    #[test]
    fn links_can_be_turned_off() {
        assert_eq!(environment(&json!({}), false).expect("complete").get("MY_REDIS_PORT"), None);
    }

    #[test]
    fn values_come_from_maps_secrets_fields_and_one_another() {
        let container = json!({ "envFrom": [{ "prefix": "CACHE_", "configMapRef": { "name": "config" } }], "env": [
            { "name": "PASSWORD", "valueFrom": { "secretKeyRef": { "name": "secret", "key": "password" } } },
            { "name": "POD", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } },
            { "name": "URL", "value": "redis://:$(PASSWORD)@$(CACHE_HOST):$(MY_REDIS_SERVICE_PORT)/$(NONE)" },
            { "name": "MAYBE", "valueFrom": { "secretKeyRef": { "name": "none", "key": "k", "optional": true } } },
            { "name": "MY_REDIS_PORT", "value": "6379" }
        ] });
        let environment = environment(&container, true).expect("complete");
        assert_eq!(environment.get("URL").as_deref(), Some("redis://:s/+=@redis:6379/$(NONE)"));
        assert_eq!(
            (environment.get("POD").as_deref(), environment.get("MAYBE")),
            (Some("redis-0"), None)
        );
        assert_eq!(environment.get("MY_REDIS_PORT").as_deref(), Some("6379"));
    }

    #[rstest]
    #[case(json!({ "env": [{ "name": "A", "valueFrom": { "secretKeyRef": { "name": "none", "key": "k" } } }] }), "secret \"none\" not found")]
    #[case(json!({ "env": [{ "name": "A", "valueFrom": { "configMapKeyRef": { "name": "config", "key": "k" } } }] }), "couldn't find key k in ConfigMap n/config")]
    #[case(json!({ "envFrom": [{ "configMapRef": { "name": "none" } }] }), "configmap \"none\" not found")]
    fn what_is_missing_is_reported(#[case] container: Value, #[case] words: &str) {
        assert_eq!(environment(&container, true).expect_err("missing"), words);
    }
}
