//! Recognizes the environment variables that Kubernetes sets in every container for the Services of
//! its namespace, such as `REDIS_SERVICE_HOST`. Kubernetes calls them service links.

use crate::{
    Container, Object, ObjectIndex,
    object::json::{list, text},
};
use serde_json::Value;
use std::collections::{HashMap, HashSet};

/// The service links of a manifest set. They are computed on first use, and cached in the set's
/// [`ObjectIndex`].
pub(super) struct ServiceLinks<'s> {
    set: &'s ObjectIndex<'s>,
}

impl<'s> ServiceLinks<'s> {
    pub(super) fn new(set: &'s ObjectIndex<'s>) -> Self {
        Self { set }
    }

    /// Returns the words of these texts that name a service link of the container, such as
    /// `REDIS_PORT`.
    pub(super) fn service_variables<'t>(
        &self,
        container: &Container<'_>,
        texts: impl Iterator<Item = &'t str>,
    ) -> Vec<&'t str> {
        let texts: Vec<&str> =
            texts.filter(|text| text.contains("_PORT") || text.contains("_SERVICE_HOST")).collect();
        if texts.is_empty() || !has_service_links(container) {
            return Vec::new();
        }

        let cached = self.set.service_variables.get_or_init(|| self.names_by_namespace());
        let Some(names) = cached.get(container.workload.object.namespace()) else {
            return Vec::new();
        };

        let is_separator = |letter: char| !letter.is_ascii_alphanumeric() && letter != '_';
        texts
            .into_iter()
            .flat_map(|text| text.split(is_separator))
            .filter(|word| names.contains(*word))
            .collect()
    }

    /// Returns the names of all service links of each namespace. Only a Service with a cluster IP
    /// has any.
    fn names_by_namespace(&self) -> HashMap<String, HashSet<String>> {
        let mut names: HashMap<String, HashSet<String>> = HashMap::new();
        for service in self.set.manifests.of_kind("Service") {
            let has_cluster_ip = service.str_at("/spec/clusterIP") != Some("None")
                && service.str_at("/spec/type") != Some("ExternalName");
            if has_cluster_ip {
                let namespace = service.namespace().to_owned();
                names.entry(namespace).or_default().extend(variable_names(service));
            }
        }
        names
    }
}

fn has_service_links(container: &Container<'_>) -> bool {
    let pointer = format!("{}/enableServiceLinks", container.workload.pod_spec());
    container.workload.object.at(&pointer) != Some(&Value::Bool(false))
}

/// Returns the names of a Service's variables, such as `MY_REDIS_PORT` and
/// `MY_REDIS_PORT_6379_TCP_ADDR`.
fn variable_names(service: &Object) -> Vec<String> {
    let mut suffixes: Vec<String> =
        ["SERVICE_HOST", "SERVICE_PORT", "PORT"].map(ToOwned::to_owned).into();

    for port in list(&service.json, "/spec/ports") {
        let number = port["port"].as_u64().unwrap_or_default();
        let protocol = match text(port, "/protocol") {
            "" => "TCP",
            protocol => protocol,
        };
        let stem = format!("PORT_{number}_{protocol}");
        suffixes.extend(["", "_PROTO", "_PORT", "_ADDR"].map(|ending| format!("{stem}{ending}")));

        let port_name = text(port, "/name");
        if !port_name.is_empty() {
            suffixes.push(format!("SERVICE_PORT_{}", upper_snake_case(port_name)));
        }
    }

    let prefix = upper_snake_case(service.name());
    suffixes.iter().map(|suffix| format!("{prefix}_{suffix}")).collect()
}

fn upper_snake_case(name: &str) -> String {
    name.to_uppercase().replace('-', "_")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ManifestSet, Workload};
    use rstest::rstest;

    const SET: &str = "
{ apiVersion: v1, kind: Service, metadata: { name: my-redis }, spec: { ports: [{ name: main, port: \
                       6379 }] } }
---
{ apiVersion: v1, kind: Service, metadata: { name: headless }, spec: { clusterIP: None, ports: [{ \
                       port: 6379 }] } }
---
{ apiVersion: v1, kind: Pod, metadata: { name: p }, spec: { containers: [{ name: main }] } }
";

    #[rstest]
    #[case("echo $MY_REDIS_SERVICE_HOST:${MY_REDIS_PORT}", &["MY_REDIS_SERVICE_HOST", "MY_REDIS_PORT"])]
    #[case("$MY_REDIS_SERVICE_PORT_MAIN $MY_REDIS_PORT_6379_TCP_ADDR", &["MY_REDIS_SERVICE_PORT_MAIN", "MY_REDIS_PORT_6379_TCP_ADDR"])]
    #[case("$HEADLESS_PORT $MY_REDIS_PORT_6380_TCP $OTHER_PORT $HOME", &[])]
    fn variables_of_services_are_known_by_their_names(
        #[case] script: &str,
        #[case] expected: &[&str],
    ) {
        let set = ManifestSet::parse(SET, "a.yaml").expect("manifests");
        let workload = Workload::of(&set.objects[2]).expect("a pod");
        let container = workload.containers().next().expect("a container");
        assert_eq!(
            ServiceLinks::new(&ObjectIndex::new(&set))
                .service_variables(&container, std::iter::once(script)),
            expected
        );
    }
}
