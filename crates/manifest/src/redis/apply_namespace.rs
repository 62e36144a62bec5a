//! Gives objects without a namespace the one that `kubectl apply -n` would give them.
//!
//! The user may state that namespace. Otherwise it is inferred from the *servers*, the containers
//! that run Redis or Sentinel, in one of two ways:
//!
//! - The servers find each other by a host name such as `redis-0.redis.shop.svc`, which suggests
//!   `shop`.
//! - A server states `namespace: shop`, and needs a ConfigMap or another object that states none.

use super::{
    roles::{HostCall, ScriptCommand, Server},
    stand_in::{
        references::WorkloadReference, secret_generators::SecretGenerator, typos::is_typo_of,
    },
};
use crate::{
    ClusterHost, ManifestSet, Object, ObjectIndex, ObjectKey, Place, RemarkKind, Roles, Workload,
    kinds, pointer,
};
use serde_json::Value;
use std::collections::BTreeSet;

const DEFAULT_NAMESPACE: &str = "default";
const NAMESPACE_FIELD: &str = "/metadata/namespace";
const MAX_NAMESPACE_LENGTH: usize = 63;

/// A namespace that the manifests suggest, with the place that suggests it.
struct NamespaceEvidence {
    namespace: String,
    place: Place,
}

/// An object without a namespace that a server needs in the namespace that the server states.
struct ObjectNeededByServer {
    /// The object's index in the set.
    position: usize,
    namespace: String,
}

impl Object {
    /// Whether the object is in `default` only because its file names no namespace. A field that
    /// was filled in after parsing has no entry in `places`.
    fn lacks_namespace(&self) -> bool {
        self.namespace() == DEFAULT_NAMESPACE && !self.places.contains_key(NAMESPACE_FIELD)
    }

    /// Whether `kubectl apply -n` would decide the object's namespace.
    fn follows_namespace_flag(&self) -> bool {
        self.lacks_namespace() && self.platform().has_namespaces
    }

    #[doc(hidden)]
    pub fn has_inferred_namespace(&self) -> bool {
        self.facts.namespace_evidence.is_some()
    }

    /// Whether the object states no namespace, and a server that states one needs the object there.
    #[doc(hidden)]
    pub fn is_needed_in_server_namespace(&self) -> bool {
        self.facts.is_needed_in_server_namespace
    }

    /// Moves the object into an inferred namespace, unless it states its own.
    #[doc(hidden)]
    pub fn assume_namespace(&mut self, namespace: &str, evidence: &Place) {
        if self.lacks_namespace() {
            pointer::set(&mut self.json, NAMESPACE_FIELD, namespace.into());
            self.facts.namespace_evidence = Some(evidence.clone());
        }
    }
}

impl ManifestSet {
    /// Finishes the loaded set with [`Self::finalize`], and decides the namespace of the objects
    /// that state none. This is for plain manifests, which belong to no Helm release.
    ///
    /// `given_namespace` is the namespace that the user has named. `is_kustomized` says whether the
    /// objects come from a kustomization.
    pub(crate) fn finalize_with_namespace(
        &mut self,
        given_namespace: Option<&str>,
        is_kustomized: bool,
    ) {
        // This must be checked first, because `finalize` writes `default` into the other objects.
        let states_default_namespace =
            self.objects.iter().any(|object| object.namespace() == DEFAULT_NAMESPACE);
        if let Some(namespace) = given_namespace {
            for object in &mut self.objects {
                if object.namespace().is_empty() && !kinds::is_cluster_scoped(object.kind()) {
                    pointer::set(&mut object.json, NAMESPACE_FIELD, namespace.into());
                }
            }
        }

        self.finalize();
        if given_namespace.is_none() && !states_default_namespace {
            self.infer_namespace(is_kustomized);
        }
    }

    /// Moves the objects without a namespace into the one that the servers expect, if there is
    /// exactly one, and adds a remark about it.
    ///
    /// The host names of the servers' own Services come first. Then come the objects that a server
    /// needs, except in a kustomization, which has its own field for the namespace.
    #[doc(hidden)]
    pub fn infer_namespace(&mut self, is_kustomized: bool) {
        let mut evidence = self.namespace_from_host_names();
        if evidence.is_none() && !is_kustomized {
            evidence = self.mark_needed_objects();
        }
        let Some(NamespaceEvidence { namespace, place }) = evidence else { return };

        for object in &mut self.objects {
            object.assume_namespace(&namespace, &place);
        }

        let remedy = "state it with --release-namespace";
        // If no object is marked as needed by a server, the evidence was a host name.
        let message = self.unstated_namespace_message().unwrap_or_else(|| {
            format!(
                "the namespace of Redis is in no file, so {namespace} is assumed from this host \
                 name; {remedy}"
            )
        });
        self.add_remark((RemarkKind::Deviation, place, message));
    }

    /// Returns a message that lists the objects which lack the servers' namespace, and says how to
    /// state it. Returns `None` if there are no such objects.
    #[doc(hidden)]
    pub fn unstated_namespace_message(&self) -> Option<String> {
        let lacking: Vec<&Object> =
            self.objects.iter().filter(|object| object.is_needed_in_server_namespace()).collect();
        let namespace = lacking.first()?.namespace();

        let names: Vec<String> =
            lacking.iter().map(|object| format!("{} {}", object.kind(), object.name())).collect();
        let verb = if names.len() == 1 { "states" } else { "state" };
        let them = if names.len() == 1 { "it" } else { "them" };
        Some(format!(
            "{} {verb} no namespace and the servers need {them} in {namespace}, so `kubectl apply \
             -n {namespace}` is assumed; add `namespace: {namespace}` to {them}, or pass \
             --release-namespace",
            names.join(", ")
        ))
    }

    /// Returns the namespace that was inferred, and the place that it was inferred from.
    #[doc(hidden)]
    pub fn inferred_namespace(&self) -> Option<(&str, &Place)> {
        self.objects.iter().find_map(|object| {
            Some((object.namespace(), object.facts.namespace_evidence.as_ref()?))
        })
    }

    fn objects_in_default(&self) -> impl Iterator<Item = &Object> {
        self.objects.iter().filter(|object| object.namespace() == DEFAULT_NAMESPACE)
    }

    /// Whether `namespace` already has an object with the kind and name of one in `default`.
    fn has_name_clash(&self, index: &ObjectIndex<'_>, namespace: &str) -> bool {
        self.objects_in_default()
            .any(|object| index.named(object.kind(), namespace, object.name()).is_some())
    }

    /// Marks the objects that servers need in their own namespace. Returns that namespace, with the
    /// first of these objects as the evidence.
    fn mark_needed_objects(&mut self) -> Option<NamespaceEvidence> {
        let needed = self.find_needed_objects();
        for needed_object in &needed {
            self.objects[needed_object.position].facts.is_needed_in_server_namespace = true;
        }

        let first = needed.into_iter().next()?;
        let place = self.objects[first.position].place.clone();
        Some(NamespaceEvidence { namespace: first.namespace, place })
    }

    /// Returns the objects without a namespace that servers need in the one that they state.
    /// Returns nothing if objects are needed in more than one namespace.
    fn find_needed_objects(&self) -> Vec<ObjectNeededByServer> {
        let can_move_objects = self.objects_in_default().next().is_some()
            && self.objects_in_default().all(Object::follows_namespace_flag);
        if !can_move_objects {
            return Vec::new();
        }
        // No server states another namespace.
        if self.workloads().all(|workload| workload.object.namespace() == DEFAULT_NAMESPACE) {
            return Vec::new();
        }

        let index = ObjectIndex::new(self);
        let roles = Roles::from_index(&index);
        let server_namespaces: BTreeSet<&str> =
            roles.servers().map(|server| server.id.workload.namespace.as_str()).collect();

        let mut needed = Vec::new();
        for namespace in server_namespaces {
            // If both namespaces have a ConfigMap `redis`, for example, the moved one would replace
            // the other.
            if namespace == DEFAULT_NAMESPACE || self.has_name_clash(&index, namespace) {
                continue;
            }

            let needed_keys = self.keys_needed_in(namespace);
            for (position, object) in self.objects.iter().enumerate() {
                let moved_key = ObjectKey { namespace: namespace.to_owned(), ..object.key() };
                if object.namespace() == DEFAULT_NAMESPACE && needed_keys.contains(&moved_key) {
                    needed.push(ObjectNeededByServer { position, namespace: moved_key.namespace });
                }
            }
        }

        let is_unanimous = needed.iter().all(|object| object.namespace == needed[0].namespace);
        if is_unanimous { needed } else { Vec::new() }
    }

    /// Returns the objects that the servers which state this namespace need, if the files are
    /// applied to it.
    ///
    /// Objects that an operator creates are left out, as are those that belong to a server without
    /// a namespace.
    fn keys_needed_in(&self, namespace: &str) -> BTreeSet<ObjectKey> {
        // Try the move on a copy. The evidence for it does not matter there.
        let mut moved = self.clone();
        for object in &mut moved.objects {
            object.assume_namespace(namespace, &Place::default());
        }
        let index = ObjectIndex::new(&moved);
        let roles = Roles::from_index(&index);

        let mut needed = BTreeSet::new();
        let mut excluded: BTreeSet<ObjectKey> =
            SecretGenerator::find_all(self).into_keys().collect();
        for server in roles.servers().filter(|server| server.id.workload.namespace == namespace) {
            // Only a server that states the namespace was already there before the move.
            let states_namespace = self.get(&server.id.workload).is_some();
            let keys = server_dependencies(server, &index, &roles);
            if states_namespace {
                needed.extend(keys);
            } else {
                excluded.extend(keys);
            }
        }
        needed.difference(&excluded).cloned().collect()
    }

    /// Returns the namespace in the host names by which the servers find each other, if all these
    /// names agree and nothing speaks against it.
    fn namespace_from_host_names(&self) -> Option<NamespaceEvidence> {
        if !self.objects_in_default().all(Object::follows_namespace_flag) {
            return None;
        }
        // This quick check spares most manifests the slower search for their servers below.
        if !self.has_host_name_outside_default() {
            return None;
        }

        // Only the host names of servers count, because a client may mean another Redis, or be
        // wrong. So the clients and exporters are left out of the roles.
        let index = ObjectIndex::new(self);
        let roles =
            Roles { clients: Vec::new(), exporters: Vec::new(), ..Roles::from_index(&index) };
        let servers: Vec<&Server> = roles
            .servers()
            .filter(|server| server.id.workload.namespace == DEFAULT_NAMESPACE)
            .collect();
        // A single Redis pod has no peer to look for, so its host names prove as little.
        if !has_several_pods(&servers) {
            return None;
        }

        let services: BTreeSet<&str> = servers
            .iter()
            .flat_map(|server| &server.services)
            .map(|service| service.key.name.as_str())
            .collect();
        let redis_objects = index
            .relevant(&roles)
            .filter(|object| object.lacks_namespace() && !is_client_job(object, &index));
        let mut mentions = namespaces_in_host_names(redis_objects, &services).into_iter();
        let first = mentions.next()?;

        let is_unanimous = mentions.all(|mention| mention.namespace == first.namespace);
        if !is_unanimous || self.rules_out_namespace(&first.namespace, &index, &services) {
            return None;
        }
        Some(first)
    }

    /// Whether an object in `default` uses the name of a Service in `default` with another
    /// namespace. For example, it has `redis.shop.svc`, while the Service `redis` is in `default`.
    fn has_host_name_outside_default(&self) -> bool {
        let services: BTreeSet<&str> = self
            .objects_in_default()
            .filter(|object| object.kind() == "Service")
            .map(Object::name)
            .collect();
        namespaces_in_host_names(self.objects_in_default(), &services)
            .iter()
            .any(|mention| mention.namespace != DEFAULT_NAMESPACE)
    }

    /// Whether something speaks against the namespace in the host names of these Services.
    fn rules_out_namespace(
        &self,
        namespace: &str,
        index: &ObjectIndex<'_>,
        services: &BTreeSet<&str>,
    ) -> bool {
        // If `shop` already has a Service `redis`, then `redis.shop.svc` means that one, and not
        // the one in `default`. `default` always clashes with itself, so it is ruled out too.
        let has_name_clash = self.has_name_clash(index, namespace);

        // A client in the same files may use `redis.default.svc`. The servers' own host names may
        // then be left over from a tutorial.
        let is_expected_in_default = namespaces_in_host_names(self.objects_in_default(), services)
            .iter()
            .any(|mention| mention.namespace == DEFAULT_NAMESPACE);

        has_name_clash || is_expected_in_default || self.is_misspelt(namespace, services)
    }

    /// Whether the namespace seems to be a typo: no object declares it, and it is spelt nearly like
    /// `default`, a declared namespace, or one in a client's address.
    fn is_misspelt(&self, namespace: &str, services: &BTreeSet<&str>) -> bool {
        let mut declared: BTreeSet<&str> = self.objects.iter().map(Object::namespace).collect();
        declared.insert(DEFAULT_NAMESPACE);
        declared.extend(self.of_kind("Namespace").map(Object::name));
        // A declared namespace is no typo. Only `default` is still rejected, because the objects
        // are there already.
        if declared.contains(namespace) {
            return namespace == DEFAULT_NAMESPACE;
        }

        let mentions = namespaces_in_host_names(self.objects.iter(), services);
        declared.iter().any(|other| is_typo_of(namespace, other))
            || mentions.iter().any(|mention| is_typo_of(namespace, &mention.namespace))
    }
}

/// Whether the servers have at least two pods together. An unknown replica count is taken as two.
fn has_several_pods(servers: &[&Server]) -> bool {
    let replicas = servers.iter().map(|server| server.replicas.unwrap_or(2));
    replicas.fold(0, u64::saturating_add) >= 2
}

/// Returns the objects that a server needs: those that its pod refers to, its governing Service,
/// and the Services of the servers that it connects to.
fn server_dependencies(server: &Server, index: &ObjectIndex<'_>, roles: &Roles) -> Vec<ObjectKey> {
    let Some(workload) = index.get(&server.id.workload).and_then(Workload::of) else {
        return Vec::new();
    };

    let references = WorkloadReference::for_workload(index, &workload)
        .into_iter()
        .chain(WorkloadReference::claims(&workload));
    let mut keys: Vec<ObjectKey> = references.map(|reference| reference.to).collect();

    if let Some(name) = workload.object.str_at("/spec/serviceName") {
        keys.push(ObjectKey {
            kind: "Service".into(),
            namespace: workload.object.namespace().into(),
            name: name.into(),
        });
    }

    let calls: Vec<HostCall> = workload
        .containers()
        .flat_map(|container| HostCall::for_container(index, &container))
        .collect();
    for service in roles.servers().flat_map(|other| &other.services) {
        let is_master = server.configured_masters().any(|host| is_host_of(host, &service.key.name));
        if is_master || calls.iter().any(|call| call.names_service(service)) {
            keys.push(service.key.clone());
        }
    }
    keys
}

/// Whether a host name begins with `SERVICE` or `POD.SERVICE`.
fn is_host_of(host: &str, service: &str) -> bool {
    host.split('.').take(2).any(|label| label == service)
}

/// Whether the object is a workload that runs to completion and creates no Redis Cluster.
fn is_client_job(object: &Object, index: &ObjectIndex<'_>) -> bool {
    let Some(workload) = Workload::of(object) else { return false };
    let runs_to_completion = !workload.lasts();
    runs_to_completion && !index.commands(&workload).iter().any(ScriptCommand::creates_cluster)
}

/// Searches workloads, ConfigMaps and Secrets for host names of these Services. Returns the
/// namespace in each host name, with the place of its field.
fn namespaces_in_host_names<'s>(
    objects: impl Iterator<Item = &'s Object>,
    services: &BTreeSet<&str>,
) -> Vec<NamespaceEvidence> {
    let mut mentions = Vec::new();
    for object in objects {
        let holds_data = matches!(object.kind(), "ConfigMap" | "Secret");
        if !holds_data && Workload::of(object).is_none() {
            continue;
        }

        for (namespace, at) in namespaces_in_value(&object.json, services) {
            let place = object.place_of(&at);
            mentions.push(NamespaceEvidence { namespace: namespace.to_owned(), place });
        }
    }
    mentions
}

/// Searches a value, except its `metadata`, for host names of these Services. Returns the namespace
/// in each host name, with the JSON pointer to its string.
fn namespaces_in_value<'v>(value: &'v Value, services: &BTreeSet<&str>) -> Vec<(&'v str, String)> {
    let mut mentions = Vec::new();
    match value {
        Value::String(text) if text.contains('.') => {
            for word in possible_host_names(text) {
                if let Some(namespace) = namespace_in_host_name(word, services) {
                    mentions.push((namespace, String::new()));
                }
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                for (namespace, at) in namespaces_in_value(item, services) {
                    mentions.push((namespace, format!("/{index}{at}")));
                }
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields.iter().filter(|(name, _)| *name != "metadata") {
                for (namespace, at) in namespaces_in_value(field, services) {
                    mentions.push((namespace, pointer::join("", name) + &at));
                }
            }
        }
        _ => {}
    }
    mentions
}

/// Splits a text into words that may be host names. Comment lines are skipped.
fn possible_host_names(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.flat_map(|line| line.split(ends_host_name))
}

fn ends_host_name(letter: char) -> bool {
    !letter.is_ascii_alphanumeric() && !".-_$".contains(letter)
}

/// Returns the namespace in `SERVICE.NAMESPACE.svc` or `POD.SERVICE.NAMESPACE`, if the Service is
/// one of `services`. Two labels alone do not count: they may be a file, such as `redis.conf`.
fn namespace_in_host_name<'h>(host: &'h str, services: &BTreeSet<&str>) -> Option<&'h str> {
    let ClusterHost { labels, has_suffix } = ClusterHost::new(host);
    let (service, namespace) = match labels[..] {
        [service, namespace] | [_, service, namespace] if has_suffix => (service, namespace),
        // `node-0.redis.conf` would match the next arm, but its last label is no namespace.
        [_, _, "conf" | "local" | "log"] => return None,
        [pod, service, namespace] if ends_with_ordinal(pod) => (service, namespace),
        _ => return None,
    };
    (is_namespace_name(namespace) && services.contains(service)).then_some(namespace)
}

/// Whether the name is like that of a StatefulSet's pod, such as `redis-0`.
fn ends_with_ordinal(name: &str) -> bool {
    name.rsplit_once('-').is_some_and(|(_, ordinal)| ordinal.parse::<u32>().is_ok())
}

fn is_namespace_name(name: &str) -> bool {
    let has_valid_letters =
        name.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '-'));
    let has_valid_length = (1..=MAX_NAMESPACE_LENGTH).contains(&name.len());
    let has_outer_hyphen = name.starts_with('-') || name.ends_with('-');
    has_valid_letters && has_valid_length && !has_outer_hyphen
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const OWN: &str = "redis-0.redis.shop.svc.cluster.local";
    const CLIENT: &str = "{apiVersion: v1, kind: Pod, metadata: {name: web}, spec: {containers: \
                          [{name: a, image: web, env: [{name: REDIS_HOST, value: \
                          redis.blog.svc}]}]}}";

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
    #[case::mistyped(
        "redis.payemnts.svc",
        "{apiVersion: v1, kind: Namespace, metadata: {name: payments}}",
        None,
        "default"
    )]
    #[case::declared(
        "redis.payments.svc",
        "{apiVersion: v1, kind: Namespace, metadata: {name: payments}}",
        None,
        "payments"
    )]
    #[case::mistyped_for_a_client("redis.payemnts.svc", &CLIENT.replace("blog", "payments"), None, "default")]
    #[case::default_is_written(
        OWN,
        "{apiVersion: v1, kind: Secret, metadata: {name: a, namespace: default}}",
        None,
        "default"
    )]
    #[case::the_service_exists(
        OWN,
        "{apiVersion: v1, kind: Service, metadata: {name: redis, namespace: shop}}",
        None,
        "default"
    )]
    fn only_the_servers_show_the_namespace(
        #[case] host: &str,
        #[case] more: &str,
        #[case] stated: Option<&str>,
        #[case] expected: &str,
    ) {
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
{{apiVersion: v1, kind: Service, metadata: {{name: redis}}, spec: {{selector: {{app: redis}}, \
             ports: [{{port: 6379}}]}}}}
---
{more}"
        );
        let mut set = ManifestSet::default();
        set.add_file_text(&text, "a.yaml".as_ref()).expect("manifests");
        set.finalize_with_namespace(stated, false);

        assert_eq!([set.objects[0].namespace(), set.objects[1].namespace()], [expected; 2]);
        assert_eq!(
            set.inferred_namespace().map(|(_, place)| place.line),
            (expected != DEFAULT_NAMESPACE).then_some(8)
        );
    }

    const STATED: &str = "apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis, namespace: shop}
spec:
  serviceName: peers
  template:
    metadata: {labels: {app: redis}}
    spec:
      initContainers: [{name: wait, image: redis, command: [redis-cli, -h, asked, ping]}]
      containers: [{name: redis, image: redis, args: [--replicaof, primary, '6379'], envFrom: \
                          [{secretRef: {name: login}}]}]
      volumes: [{name: a, configMap: {name: conf}}, {name: b, persistentVolumeClaim: {claimName: \
                          data}}]
";
    const OTHER: &str = "{apiVersion: v1, kind: Pod, metadata: {name: other}, spec: {containers: \
                         [{name: a, image: redis, envFrom: [{secretRef: {name: login}}]}]}}";

    fn beside_stated(kind: &str, name: &str, more: &str) -> ManifestSet {
        let spec = if kind == "Service" {
            ", spec: {selector: {app: redis}, ports: [{port: 6379}]}"
        } else {
            ""
        };
        let text = format!(
            "{STATED}---\n{{apiVersion: v1, kind: {kind}, metadata: {{name: \
             {name}}}{spec}}}\n---\n{more}"
        );
        let mut set = ManifestSet::default();
        set.add_file_text(&text, "a.yaml".as_ref()).expect("manifests");
        set
    }

    #[rstest::rstest]
    #[case::the_governing_service("Service", "peers", "", "shop")]
    #[case::the_master("Service", "primary", "", "shop")]
    #[case::a_service_in_a_command("Service", "asked", "", "shop")]
    #[case::a_config("ConfigMap", "conf", "", "shop")]
    #[case::a_secret("Secret", "login", "", "shop")]
    #[case::a_claim("PersistentVolumeClaim", "data", "", "shop")]
    #[case::a_service_for_clients("Service", "front", "", "default")]
    #[case::another_kind("Secret", "conf", "", "default")]
    #[case::default_is_written("Service", "peers, namespace: default", "", "default")]
    #[case::another_is_written("Service", "peers, namespace: blog", "", "blog")]
    #[case::it_is_there(
        "Secret",
        "login",
        "{apiVersion: v1, kind: Secret, metadata: {name: login, namespace: shop}}",
        "default"
    )]
    #[case::of_a_server_without_one("Secret", "login", OTHER, "default")]
    #[case::needed_in_two("Secret", "login", &OTHER.replace("other", "other, namespace: blog"), "default")]
    fn a_needed_object_shows_the_namespace(
        #[case] kind: &str,
        #[case] name: &str,
        #[case] more: &str,
        #[case] expected: &str,
    ) {
        let mut set = beside_stated(kind, name, more);
        set.finalize_with_namespace(None, false);

        assert_eq!(set.objects[1].namespace(), expected);
        let start = format!("{kind} {name} states no namespace");
        let is_told = set
            .remarks
            .iter()
            .any(|(_, text)| text.starts_with(&start) && text.contains("add `namespace: shop`"));
        assert_eq!([is_told, set.inferred_namespace().is_some()], [expected == "shop"; 2]);
    }

    #[rstest::rstest]
    #[case::kustomized(None, true, "default")]
    #[case::stated(Some("default"), false, "default")]
    #[case::another_stated(Some("blog"), false, "blog")]
    fn a_needed_object_overrules_no_tool_or_flag(
        #[case] stated: Option<&str>,
        #[case] is_kustomized: bool,
        #[case] expected: &str,
    ) {
        let mut set = beside_stated("Service", "peers", "");
        set.finalize_with_namespace(stated, is_kustomized);
        assert_eq!(set.objects[1].namespace(), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn a_host_is_found_in_any_line(before in "[a-zé$. ]{0,9}[ =@,\"]", namespace in "n[a-z0-9]{0,8}", after in "[:, ][a-zé. ]{0,9}") {
            let line = Value::from(format!("{before}cache-0.cache.{namespace}.svc{after}"));
            prop_assert_eq!(namespaces_in_value(&line, &["cache"].into()), [(namespace.as_str(), String::new())]);
        }
    }
}
