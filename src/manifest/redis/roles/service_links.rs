//! The variables that Kubernetes sets for the Services of a namespace.

use crate::manifest::{
    Container, Index, Object,
    object::json::{list, text},
};
use serde_json::Value;
use std::collections::{HashMap, HashSet};

pub(super) struct ServiceLinks<'s> {
    set: &'s Index<'s>,
}

impl<'s> ServiceLinks<'s> {
    pub(super) fn of(set: &'s Index<'s>) -> Self {
        Self { set }
    }

    fn read(&self) -> HashMap<String, HashSet<String>> {
        let mut found: HashMap<_, HashSet<_>> = HashMap::new();
        for service in self.set.all.of_kind("Service") {
            if service.str_at("/spec/clusterIP") != Some("None")
                && service.str_at("/spec/type") != Some("ExternalName")
            {
                found.entry(service.namespace().to_owned()).or_default().extend(variables(service));
            }
        }
        found
    }

    /// Which of the words in these texts are variables that Kubernetes sets for a Service of the
    /// namespace, such as `REDIS_PORT`.
    pub(super) fn service_variables<'t>(
        &self,
        container: &Container<'_>,
        texts: impl Iterator<Item = &'t str>,
    ) -> Vec<&'t str> {
        let workload = &container.workload;
        let is_on = || {
            workload.object.at(&format!("{}/enableServiceLinks", workload.pod_spec()))
                != Some(&Value::Bool(false))
        };
        let names = || {
            self.set.service_variables.get_or_init(|| self.read()).get(workload.object.namespace())
        };
        let texts = texts
            .filter(|text| (text.contains("_PORT") || text.contains("_SERVICE_HOST")) && is_on());
        let words = texts.flat_map(|text| {
            text.split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        });
        words.filter(|word| names().is_some_and(|names| names.contains(*word))).collect()
    }
}

/// The names of a Service's variables: `MY_REDIS_PORT`, `MY_REDIS_PORT_6379_TCP_ADDR`.
fn variables(service: &Object) -> impl Iterator<Item = String> {
    let capitals = |name: &str| name.to_uppercase().replace('-', "_");
    let mut ends: Vec<String> =
        ["SERVICE_HOST", "SERVICE_PORT", "PORT"].map(ToOwned::to_owned).into();
    for port in list(&service.json, "/spec/ports") {
        let protocol =
            Some(text(port, "/protocol")).filter(|protocol| !protocol.is_empty()).unwrap_or("TCP");
        let of_port = format!("PORT_{}_{protocol}", port["port"].as_u64().unwrap_or_default());
        ends.extend(["", "_PROTO", "_PORT", "_ADDR"].map(|end| format!("{of_port}{end}")));
        let name = Some(text(port, "/name")).filter(|name| !name.is_empty());
        ends.extend(name.map(|name| format!("SERVICE_PORT_{}", capitals(name))));
    }
    let prefix = capitals(service.name());
    ends.into_iter().map(move |end| format!("{prefix}_{end}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{ManifestSet, Workload};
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
            ServiceLinks::of(&Index::of(&set))
                .service_variables(&container, std::iter::once(script)),
            expected
        );
    }
}
