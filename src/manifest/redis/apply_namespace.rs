//! Gives objects without a namespace the one that `kubectl apply -n` would: as the user states it, or as their host names show it.

use super::stand_in::nearly::is_nearly;
use crate::manifest::{Index, ManifestSet, Object, Place, Roles, Workload, kinds, pointer};
use serde_json::Value;
use std::collections::BTreeSet;

const DEFAULT: &str = "default";
const FIELD: &str = "/metadata/namespace";
/// Among the places of an object whose namespace was inferred: the field with the host name that shows it.
const INFERRED_FROM: &str = "/inferred-namespace";

impl Object {
    /// Whether it is in `default` only because its file names no namespace.
    fn lacks_namespace(&self) -> bool {
        self.namespace() == DEFAULT && !self.places.contains_key(FIELD)
    }

    /// Moves it into an inferred namespace, unless it has its own.
    pub(crate) fn assume_namespace(&mut self, namespace: &str, evidence: &Place) {
        if self.lacks_namespace() {
            pointer::set(&mut self.json, FIELD, namespace.into());
            self.places.insert(INFERRED_FROM.to_owned(), evidence.clone());
        }
    }
}

impl ManifestSet {
    /// [`Self::settle`] for objects that `kubectl apply` sends, and no release.
    pub(in crate::manifest) fn settle_in(&mut self, stated: Option<&str>) {
        let names_default = self.objects.iter().any(|object| object.namespace() == DEFAULT);
        if let Some(namespace) = stated {
            for object in self.objects.iter_mut().filter(|object| object.namespace().is_empty() && !kinds::is_cluster_scoped(object.kind()))
            {
                pointer::set(&mut object.json, FIELD, namespace.into());
            }
        }

        self.settle();
        if stated.is_none() && !names_default {
            self.infer_namespace();
        }
    }

    /// Moves the objects without a namespace into the only one in which the servers look for their own Services.
    pub(crate) fn infer_namespace(&mut self) {
        let Some((namespace, place)) = self.namespace_in_hosts() else { return };
        for object in &mut self.objects {
            object.assume_namespace(&namespace, &place);
        }

        let remedy = "state it with --release-namespace";
        self.remark(place, format!("the namespace of Redis is in no file, so {namespace} is assumed from this host name; {remedy}"));
    }

    /// The namespace that was inferred, and the field that shows it.
    pub(crate) fn inferred_namespace(&self) -> Option<(&str, &Place)> {
        self.objects.iter().find_map(|object| Some((object.namespace(), object.places.get(INFERRED_FROM)?)))
    }

    fn namespace_in_hosts(&self) -> Option<(String, Place)> {
        let unplaced: Vec<&Object> = self.objects.iter().filter(|object| object.namespace() == DEFAULT).collect();
        if unplaced.iter().any(|object| !object.lacks_namespace() || object.is_of_compose()) {
            return None;
        }
        // Reading the roles takes longer than this search, and most sets need none.
        let services = unplaced.iter().filter(|object| object.kind() == "Service").map(|service| service.name()).collect();
        if named_namespaces(unplaced.iter().copied(), &services).iter().all(|(namespace, _)| *namespace == DEFAULT) {
            return None;
        }

        // A client may mean another Redis, or be wrong. So may a single Redis, which has no peer to look for.
        let index = Index::of(self);
        let roles = Roles { clients: Vec::new(), exporters: Vec::new(), ..Roles::of_index(&index) };
        let servers = || roles.servers().filter(|server| server.id.workload.namespace == DEFAULT);
        if servers().map(|server| server.replicas.unwrap_or(2)).fold(0, u64::saturating_add) < 2 {
            return None;
        }
        let services = servers().flat_map(|server| &server.services).map(|service| service.key.name.as_str()).collect();
        let parts = index.relevant(&roles).filter(|object| object.lacks_namespace() && !is_client_job(object, &index));
        let named = named_namespaces(parts, &services);

        let (namespace, place) = named.first()?;
        let is_unanimous = named.iter().all(|(other, _)| other == namespace);
        // Such a name leads to the object that is there already. This also rules out `default`.
        let is_taken = unplaced.iter().any(|object| index.named(object.kind(), namespace, object.name()).is_some());
        // A client that is applied with the servers expects them in `default`. Their own names may be left from a tutorial.
        let is_expected_in_default = named_namespaces(unplaced.iter().copied(), &services).iter().any(|(other, _)| *other == DEFAULT);
        if !is_unanimous || is_taken || is_expected_in_default || self.is_misspelt(namespace, &services) {
            return None;
        }
        Some(((*namespace).to_owned(), place.clone()))
    }

    /// Whether no object declares this namespace, and `default`, a declared one or one in a client's address is spelt nearly like it.
    fn is_misspelt(&self, namespace: &str, services: &BTreeSet<&str>) -> bool {
        let mut known: BTreeSet<&str> = self.objects.iter().map(Object::namespace).chain([DEFAULT]).collect();
        known.extend(self.of_kind("Namespace").map(Object::name));
        if known.contains(namespace) {
            return namespace == DEFAULT;
        }
        known.extend(named_namespaces(self.objects.iter(), services).into_iter().map(|(name, _)| name));
        known.iter().any(|other| is_nearly(namespace, other))
    }
}

fn is_client_job(object: &Object, index: &Index<'_>) -> bool {
    let Some(job) = Workload::of(object).filter(|workload| !workload.lasts()) else { return false };
    !index.commands(&job).iter().any(super::roles::Command::creates_cluster)
}

/// The namespace in each host name of one of these Services, with its field.
fn named_namespaces<'s>(objects: impl Iterator<Item = &'s Object>, services: &BTreeSet<&str>) -> Vec<(&'s str, Place)> {
    let mut named = Vec::new();
    for object in objects.filter(|object| ["ConfigMap", "Secret"].contains(&object.kind()) || Workload::of(object).is_some()) {
        named.extend(search(&object.json, services).into_iter().map(|(namespace, at)| (namespace, object.place_of(&at))));
    }
    named
}

/// The same below a value, each with its pointer.
fn search<'v>(value: &'v Value, services: &BTreeSet<&str>) -> Vec<(&'v str, String)> {
    let mut found = Vec::new();
    match value {
        Value::String(text) if text.contains('.') => {
            let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
            let hosts = lines.flat_map(|line| line.split(|letter: char| !letter.is_ascii_alphanumeric() && !".-_$".contains(letter)));
            found.extend(hosts.filter_map(|host| namespace_of(host, services)).map(|namespace| (namespace, String::new())));
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                found.extend(search(item, services).into_iter().map(|(namespace, at)| (namespace, format!("/{index}{at}"))));
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields.iter().filter(|(name, _)| *name != "metadata") {
                found.extend(search(field, services).into_iter().map(|(namespace, at)| (namespace, pointer::join("", name) + &at)));
            }
        }
        _ => {}
    }
    found
}

/// The namespace in `SERVICE.NAMESPACE.svc` or `POD.SERVICE.NAMESPACE`. Two labels alone may be a file, such as `redis.conf`.
fn namespace_of<'h>(host: &'h str, services: &BTreeSet<&str>) -> Option<&'h str> {
    let is_pod = |label: &str| label.rsplit_once('-').is_some_and(|(_, ordinal)| ordinal.parse::<u32>().is_ok());
    let labels: Vec<&str> = host.split('.').collect();
    let (service, namespace) = match labels[..] {
        [service, namespace, "svc", ..] | [_, service, namespace, "svc", ..] => (service, namespace),
        [pod, service, namespace] if is_pod(pod) && !["conf", "local", "log"].contains(&namespace) => (service, namespace),
        _ => return None,
    };

    let has_valid_letters = namespace.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '-'));
    let is_name = has_valid_letters && (1..64).contains(&namespace.len()) && namespace.trim_matches('-') == namespace;
    (is_name && services.contains(service)).then_some(namespace)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const OWN: &str = "redis-0.redis.shop.svc.cluster.local";
    const CLIENT: &str = "{apiVersion: v1, kind: Pod, metadata: {name: web}, \
        spec: {containers: [{name: a, image: web, env: [{name: REDIS_HOST, value: redis.blog.svc}]}]}}";

    #[rstest::rstest]
    #[case::a_full_name(OWN, "", None, "shop")]
    #[case::a_pod("redis-0.redis.shop", "", None, "shop")]
    #[case::stated(OWN, "", Some("default"), "default")]
    #[case::a_file("redis.conf", "", None, "default")]
    #[case::a_variable("redis-0.redis.$ns.svc", "", None, "default")]
    #[case::a_comment("# redis.shop.svc", "", None, "default")]
    #[case::another_service("other.shop.svc", "", None, "default")]
    #[case::two_namespaces("redis.shop.svc,redis.blog.svc", "", None, "default")]
    #[case::only_a_client("redis-0.redis", CLIENT, None, "default")]
    #[case::a_client_that_disagrees(OWN, CLIENT, None, "shop")]
    #[case::a_client_that_names_default(OWN, &CLIENT.replace("blog", "default"), None, "default")]
    #[case::mistyped("redis.payemnts.svc", "{apiVersion: v1, kind: Namespace, metadata: {name: payments}}", None, "default")]
    #[case::declared("redis.payments.svc", "{apiVersion: v1, kind: Namespace, metadata: {name: payments}}", None, "payments")]
    #[case::mistyped_for_a_client("redis.payemnts.svc", &CLIENT.replace("blog", "payments"), None, "default")]
    #[case::default_is_written(OWN, "{apiVersion: v1, kind: Secret, metadata: {name: a, namespace: default}}", None, "default")]
    #[case::the_service_exists(OWN, "{apiVersion: v1, kind: Service, metadata: {name: redis, namespace: shop}}", None, "default")]
    fn only_the_servers_show_the_namespace(#[case] host: &str, #[case] more: &str, #[case] stated: Option<&str>, #[case] expected: &str) {
        let text = format!(
            "apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: redis}}
spec:
  replicas: 2
  template:
    metadata: {{labels: {{app: redis}}}}
    spec: {{containers: [{{name: redis, image: redis, env: [{{name: PEER, value: '{host}'}}]}}]}}
---
{{apiVersion: v1, kind: Service, metadata: {{name: redis}}, spec: {{selector: {{app: redis}}, ports: [{{port: 6379}}]}}}}
---
{more}"
        );
        let mut set = ManifestSet::default();
        set.read_in(&text, "a.yaml".as_ref()).expect("manifests");
        set.settle_in(stated);

        assert_eq!([set.objects[0].namespace(), set.objects[1].namespace()], [expected; 2]);
        assert_eq!(set.inferred_namespace().map(|(_, place)| place.line), (expected != DEFAULT).then_some(8));
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_host_is_found_in_any_line(before in "[a-zé$. ]{0,9}[ =@,\"]", namespace in "n[a-z0-9]{0,8}", after in "[:, ][a-zé. ]{0,9}") {
            let line = Value::from(format!("{before}cache-0.cache.{namespace}.svc{after}"));
            prop_assert_eq!(search(&line, &["cache"].into()), [(namespace.as_str(), String::new())]);
        }
    }
}
