//! Gives objects without a namespace the one that `kubectl apply -n` would: as the user states it,
//! or as the servers show it.

use super::{
    roles::{Call, Server},
    stand_in::{makers::Maker, nearly::is_nearly, references::Reference},
};
use crate::manifest::{
    Index, ManifestSet, Object, ObjectKey, Place, Roles, Workload, kinds, pointer,
};
use serde_json::Value;
use std::collections::BTreeSet;

const DEFAULT: &str = "default";
const FIELD: &str = "/metadata/namespace";
/// Among the places of an object whose namespace was inferred: the host name or the object that
/// shows it.
const INFERRED_FROM: &str = "/inferred-namespace";
/// Among the places of an object that shows the namespace, because a server needs it there.
const NEEDED: &str = "/needed-in-namespace";

impl Object {
    /// Whether it is in `default` only because its file names no namespace.
    fn lacks_namespace(&self) -> bool {
        self.namespace() == DEFAULT && !self.places.contains_key(FIELD)
    }

    pub(crate) fn has_inferred_namespace(&self) -> bool {
        self.places.contains_key(INFERRED_FROM)
    }

    /// Whether it states no namespace, and a server that states one needs it there.
    pub(crate) fn shows_namespace(&self) -> bool {
        self.places.contains_key(NEEDED)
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
    pub(in crate::manifest) fn settle_in(&mut self, stated: Option<&str>, is_kustomized: bool) {
        let names_default = self.objects.iter().any(|object| object.namespace() == DEFAULT);
        if let Some(namespace) = stated {
            for object in self.objects.iter_mut().filter(|object| {
                object.namespace().is_empty() && !kinds::is_cluster_scoped(object.kind())
            }) {
                pointer::set(&mut object.json, FIELD, namespace.into());
            }
        }

        self.settle();
        if stated.is_none() && !names_default {
            self.infer_namespace(is_kustomized);
        }
    }

    /// Moves the objects without a namespace into the only one in which the servers look for their
    /// own Services, or in which they need one of these objects. A kustomization has its own field
    /// for the latter.
    pub(crate) fn infer_namespace(&mut self, is_kustomized: bool) {
        let in_hosts = self.namespace_in_hosts();
        let needed =
            if in_hosts.is_some() || is_kustomized { Vec::new() } else { self.needed_elsewhere() };
        let of_needed = needed.first().map(|(position, namespace)| {
            (namespace.clone(), self.objects[*position].place.clone())
        });
        let Some((namespace, place)) = in_hosts.or(of_needed) else { return };
        for (position, _) in needed {
            let object = &mut self.objects[position];
            object.places.insert(NEEDED.to_owned(), object.place.clone());
        }
        for object in &mut self.objects {
            object.assume_namespace(&namespace, &place);
        }

        let remedy = "state it with --release-namespace";
        let of_host = || {
            format!(
                "the namespace of Redis is in no file, so {namespace} is assumed from this host \
                 name; {remedy}"
            )
        };
        let text = self.unstated_namespace().unwrap_or_else(of_host);
        self.remark(place, text);
    }

    /// Says which objects lack the namespace that the servers state, and how to state it.
    pub(crate) fn unstated_namespace(&self) -> Option<String> {
        let lacking: Vec<&Object> =
            self.objects.iter().filter(|object| object.shows_namespace()).collect();
        let namespace = lacking.first()?.namespace();
        let names: Vec<String> =
            lacking.iter().map(|object| format!("{} {}", object.kind(), object.name())).collect();
        let (verb, them) = if names.len() == 1 { ("states", "it") } else { ("state", "them") };
        Some(format!(
            "{} {verb} no namespace and the servers need {them} in {namespace}, so `kubectl apply \
             -n {namespace}` is assumed; add `namespace: {namespace}` to {them}, or pass \
             --release-namespace",
            names.join(", ")
        ))
    }

    /// The namespace that was inferred, and the field that shows it.
    pub(crate) fn inferred_namespace(&self) -> Option<(&str, &Place)> {
        self.objects
            .iter()
            .find_map(|object| Some((object.namespace(), object.places.get(INFERRED_FROM)?)))
    }

    /// The positions of the objects without a namespace that servers need in their stated one, each
    /// with that. All must agree.
    fn needed_elsewhere(&self) -> Vec<(usize, String)> {
        let unplaced: Vec<(usize, &Object)> = self
            .objects
            .iter()
            .enumerate()
            .filter(|(_, object)| object.namespace() == DEFAULT)
            .collect();
        let is_open =
            unplaced.iter().all(|(_, object)| object.lacks_namespace() && !object.is_of_compose());
        if unplaced.is_empty()
            || !is_open
            || self.workloads().all(|workload| workload.object.namespace() == DEFAULT)
        {
            return Vec::new();
        }

        let index = Index::of(self);
        let roles = Roles::of_index(&index);
        let stated: BTreeSet<&str> =
            roles.servers().map(|server| server.id.workload.namespace.as_str()).collect();
        let mut found = Vec::new();
        for namespace in stated.into_iter().filter(|namespace| *namespace != DEFAULT) {
            // An object would replace its namesake there.
            if unplaced
                .iter()
                .any(|(_, object)| index.named(object.kind(), namespace, object.name()).is_some())
            {
                continue;
            }
            let needed = self.needed_in(namespace);
            let is_needed = |object: &Object| {
                needed.contains(&ObjectKey { namespace: namespace.to_owned(), ..object.key() })
            };
            found.extend(
                unplaced
                    .iter()
                    .filter(|(_, object)| is_needed(object))
                    .map(|(position, _)| (*position, namespace.to_owned())),
            );
        }
        if found.windows(2).all(|pair| pair[0].1 == pair[1].1) { found } else { Vec::new() }
    }

    /// What the servers that state this namespace need if the files are applied with it.
    /// That leaves out what an operator makes, and what belongs to a server without a namespace.
    fn needed_in(&self, namespace: &str) -> BTreeSet<ObjectKey> {
        let mut moved = self.clone();
        for object in &mut moved.objects {
            object.assume_namespace(namespace, &Place::default());
        }
        let index = Index::of(&moved);
        let roles = Roles::of_index(&index);

        let (mut needed, mut taken) =
            (BTreeSet::new(), Maker::all_of(self).into_keys().collect::<BTreeSet<ObjectKey>>());
        for server in roles.servers().filter(|server| server.id.workload.namespace == namespace) {
            let keys =
                if self.get(&server.id.workload).is_some() { &mut needed } else { &mut taken };
            keys.extend(needs(server, &index, &roles));
        }
        needed.difference(&taken).cloned().collect()
    }

    fn namespace_in_hosts(&self) -> Option<(String, Place)> {
        let unplaced: Vec<&Object> =
            self.objects.iter().filter(|object| object.namespace() == DEFAULT).collect();
        if unplaced.iter().any(|object| !object.lacks_namespace() || object.is_of_compose()) {
            return None;
        }
        // Reading the roles takes longer than this search, and most sets need none.
        let services = unplaced
            .iter()
            .filter(|object| object.kind() == "Service")
            .map(|service| service.name())
            .collect();
        if named_namespaces(unplaced.iter().copied(), &services)
            .iter()
            .all(|(namespace, _)| *namespace == DEFAULT)
        {
            return None;
        }

        // A client may mean another Redis, or be wrong. So may a single Redis, which has no peer to
        // look for.
        let index = Index::of(self);
        let roles = Roles { clients: Vec::new(), exporters: Vec::new(), ..Roles::of_index(&index) };
        let servers = || roles.servers().filter(|server| server.id.workload.namespace == DEFAULT);
        if servers().map(|server| server.replicas.unwrap_or(2)).fold(0, u64::saturating_add) < 2 {
            return None;
        }
        let services = servers()
            .flat_map(|server| &server.services)
            .map(|service| service.key.name.as_str())
            .collect();
        let parts = index
            .relevant(&roles)
            .filter(|object| object.lacks_namespace() && !is_client_job(object, &index));
        let named = named_namespaces(parts, &services);

        let (namespace, place) = named.first()?;
        let is_unanimous = named.iter().all(|(other, _)| other == namespace);
        // Such a name leads to the object that is there already. This also rules out `default`.
        let is_taken = unplaced
            .iter()
            .any(|object| index.named(object.kind(), namespace, object.name()).is_some());
        // A client that is applied with the servers expects them in `default`. Their own names may
        // be left from a tutorial.
        let is_expected_in_default = named_namespaces(unplaced.iter().copied(), &services)
            .iter()
            .any(|(other, _)| *other == DEFAULT);
        if !is_unanimous
            || is_taken
            || is_expected_in_default
            || self.is_misspelt(namespace, &services)
        {
            return None;
        }
        Some(((*namespace).to_owned(), place.clone()))
    }

    /// Whether no object declares this namespace, and `default`, a declared one or one in a
    /// client's address is spelt nearly like it.
    fn is_misspelt(&self, namespace: &str, services: &BTreeSet<&str>) -> bool {
        let mut known: BTreeSet<&str> =
            self.objects.iter().map(Object::namespace).chain([DEFAULT]).collect();
        known.extend(self.of_kind("Namespace").map(Object::name));
        if known.contains(namespace) {
            return namespace == DEFAULT;
        }
        known.extend(
            named_namespaces(self.objects.iter(), services).into_iter().map(|(name, _)| name),
        );
        known.iter().any(|other| is_nearly(namespace, other))
    }
}

/// What its pod refers to, its governing Service, and the Services of servers that it looks up.
fn needs(server: &Server, index: &Index<'_>, roles: &Roles) -> Vec<ObjectKey> {
    let Some(workload) = index.get(&server.id.workload).and_then(Workload::of) else {
        return Vec::new();
    };
    let references =
        Reference::all_of(index, &workload).into_iter().chain(Reference::claims(&workload));
    let mut keys: Vec<ObjectKey> = references.map(|reference| reference.to).collect();
    if let Some(name) = workload.object.str_at("/spec/serviceName") {
        keys.push(ObjectKey {
            kind: "Service".into(),
            namespace: workload.object.namespace().into(),
            name: name.into(),
        });
    }

    let calls: Vec<Call> =
        workload.containers().flat_map(|container| Call::all_of(index, &container)).collect();
    for service in roles.servers().flat_map(|other| &other.services) {
        let is_master = server
            .configured_masters()
            .any(|host| host.split('.').take(2).any(|label| label == service.key.name));
        if is_master || calls.iter().any(|call| call.names(service)) {
            keys.push(service.key.clone());
        }
    }
    keys
}

fn is_client_job(object: &Object, index: &Index<'_>) -> bool {
    let Some(job) = Workload::of(object).filter(|workload| !workload.lasts()) else { return false };
    !index.commands(&job).iter().any(super::roles::Command::creates_cluster)
}

/// The namespace in each host name of one of these Services, with its field.
fn named_namespaces<'s>(
    objects: impl Iterator<Item = &'s Object>,
    services: &BTreeSet<&str>,
) -> Vec<(&'s str, Place)> {
    let mut named = Vec::new();
    for object in objects.filter(|object| {
        ["ConfigMap", "Secret"].contains(&object.kind()) || Workload::of(object).is_some()
    }) {
        named.extend(
            search(&object.json, services)
                .into_iter()
                .map(|(namespace, at)| (namespace, object.place_of(&at))),
        );
    }
    named
}

/// The same below a value, each with its pointer.
fn search<'v>(value: &'v Value, services: &BTreeSet<&str>) -> Vec<(&'v str, String)> {
    let mut found = Vec::new();
    match value {
        Value::String(text) if text.contains('.') => {
            let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
            let hosts = lines.flat_map(|line| {
                line.split(|letter: char| {
                    !letter.is_ascii_alphanumeric() && !".-_$".contains(letter)
                })
            });
            found.extend(
                hosts
                    .filter_map(|host| namespace_of(host, services))
                    .map(|namespace| (namespace, String::new())),
            );
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                found.extend(
                    search(item, services)
                        .into_iter()
                        .map(|(namespace, at)| (namespace, format!("/{index}{at}"))),
                );
            }
        }
        Value::Object(fields) => {
            for (name, field) in fields.iter().filter(|(name, _)| *name != "metadata") {
                found.extend(
                    search(field, services)
                        .into_iter()
                        .map(|(namespace, at)| (namespace, pointer::join("", name) + &at)),
                );
            }
        }
        _ => {}
    }
    found
}

/// The namespace in `SERVICE.NAMESPACE.svc` or `POD.SERVICE.NAMESPACE`. Two labels alone may be a
/// file, such as `redis.conf`.
fn namespace_of<'h>(host: &'h str, services: &BTreeSet<&str>) -> Option<&'h str> {
    let is_pod = |label: &str| {
        label.rsplit_once('-').is_some_and(|(_, ordinal)| ordinal.parse::<u32>().is_ok())
    };
    let labels: Vec<&str> = host.split('.').collect();
    let (service, namespace) = match labels[..] {
        [service, namespace, "svc", ..] | [_, service, namespace, "svc", ..] => {
            (service, namespace)
        }
        [pod, service, namespace]
            if is_pod(pod) && !["conf", "local", "log"].contains(&namespace) =>
        {
            (service, namespace)
        }
        _ => return None,
    };

    let has_valid_letters =
        namespace.chars().all(|letter| matches!(letter, 'a'..='z' | '0'..='9' | '-'));
    let is_name = has_valid_letters
        && (1..64).contains(&namespace.len())
        && namespace.trim_matches('-') == namespace;
    (is_name && services.contains(service)).then_some(namespace)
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
        set.read_in(&text, "a.yaml".as_ref()).expect("manifests");
        set.settle_in(stated, false);

        assert_eq!([set.objects[0].namespace(), set.objects[1].namespace()], [expected; 2]);
        assert_eq!(
            set.inferred_namespace().map(|(_, place)| place.line),
            (expected != DEFAULT).then_some(8)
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
        set.read_in(&text, "a.yaml".as_ref()).expect("manifests");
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
        set.settle_in(None, false);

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
        set.settle_in(stated, is_kustomized);
        assert_eq!(set.objects[1].namespace(), expected);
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
