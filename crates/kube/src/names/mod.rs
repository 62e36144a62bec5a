//! Translates between the names in the manifests and one scenario's names on a shared cluster.
//!
//! Namespaces and most cluster-scoped objects get a suffix per scenario, so `mcp` becomes
//! `mcp-121f-7`. References to them and the host names of Services are rewritten to match. Objects
//! that are read from the cluster are translated back. This module does no I/O.
//!
//! A name is declared when the scenario's manifests create that object, or put an object into that
//! namespace. Only references to declared names are rewritten.

mod fields;
#[cfg(test)]
mod tests;

use crate::host_folders::written_path;
use base64::{Engine as _, engine::general_purpose::STANDARD};
pub(super) use fields::METADATA_NAME;
use fields::{FIELDS, NAMESPACE, NameField, POD};
use redis_conformance_manifest::{Object, ObjectKey, Place, Workload, json, pointer};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{PoisonError, RwLock, RwLockReadGuard},
};

/// The label that holds the run's ID. It is set on namespaces and cluster-scoped objects, and on
/// every object in the namespace of `--namespace`.
pub(super) const RUN_LABEL: &str = "redis-conformance.io/run";
/// The label that holds the scenario's suffix. It is set together with [`RUN_LABEL`].
pub(super) const SCENARIO_LABEL: &str = "redis-conformance.io/scenario";

/// The maximum length of a DNS label, and so of a namespace's name.
const MAX_DNS_LABEL_LENGTH: usize = 63;
/// The maximum length of the names of most other objects.
const MAX_NAME_LENGTH: usize = 253;
/// The minimum number of hash digits in a truncated name.
const MIN_HASH_DIGITS: usize = 8;
/// The label that follows the namespace in the host name of a Service.
const SERVICE_DOMAIN: &str = ".svc";

/// The cluster's own namespaces, which never count as declared.
///
/// An object that the manifests put into `kube-system` goes to a copy such as `kube-system-121f-7`.
/// A reference such as `kube-dns.kube-system.svc` stays as it is, because it means the real
/// namespace.
const SYSTEM_NAMESPACES: &[&str] = &["kube-node-lease", "kube-public", "kube-system"];

/// The cluster-scoped kinds whose objects are renamed. All fields that refer to them are known.
///
/// Other kinds keep their names. Either the name has a fixed form (`<plural>.<group>` for a
/// CustomResourceDefinition), or unknown fields refer to it (as to a ClusterIssuer).
const RENAMED_KINDS: &[&str] = &[
    "ClusterRole",
    "ClusterRoleBinding",
    "IngressClass",
    "MutatingAdmissionPolicy",
    "MutatingAdmissionPolicyBinding",
    "MutatingWebhookConfiguration",
    NAMESPACE,
    "PersistentVolume",
    "PriorityClass",
    "RuntimeClass",
    "StorageClass",
    "ValidatingAdmissionPolicy",
    "ValidatingAdmissionPolicyBinding",
    "ValidatingWebhookConfiguration",
    "VolumeAttributesClass",
];

/// Translates the names of one scenario on a shared cluster.
///
/// Translating an object to the cluster and back gives the original, with two exceptions. An object
/// that already used the scenario's cluster names or labels may come back changed, and an empty map
/// of labels may come back absent.
#[derive(Debug)]
pub(super) struct NameTranslator {
    /// Makes this scenario's names unique, for example `121f-7`.
    suffix: String,
    /// The run's ID, which is the value of [`RUN_LABEL`].
    run_id: String,
    table: RwLock<NameTable>,
    /// The namespace of `--namespace`, which holds all namespaced objects of the scenario.
    fixed_namespace: Option<String>,
}

/// An object that has been translated for the cluster.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Outgoing {
    pub(super) object: Value,
    /// The fields outside of Secrets in which a host name was rewritten, such as
    /// `Deployment mcp/server, /spec/…/env/0/value`.
    pub(super) rewritten: Vec<String>,
}

impl NameTranslator {
    /// Creates the translator for the scenario with this `number` in a run.
    pub(super) fn new(run_id: &str, number: usize) -> Self {
        let short_run_id = run_id.rsplit('-').next().unwrap_or(run_id);
        Self {
            suffix: format!("{short_run_id}-{number}"),
            run_id: run_id.to_owned(),
            table: RwLock::default(),
            fixed_namespace: None,
        }
    }

    /// Confines the scenario to the namespace of `--namespace`, if there is one. The manifests must
    /// then use a single namespace. It gets that name, and its objects get the scenario's labels.
    pub(super) fn with_fixed_namespace(self, fixed_namespace: Option<String>) -> Self {
        Self { fixed_namespace, ..self }
    }

    /// Returns the run label and the scenario label with their values. They identify the scenario's
    /// objects on the cluster; see [`RUN_LABEL`].
    pub(super) fn labels(&self) -> [(&'static str, &str); 2] {
        [(RUN_LABEL, &self.run_id), (SCENARIO_LABEL, &self.suffix)]
    }

    /// Returns the name of a namespace on the cluster. A valid DNS label stays valid, and distinct
    /// names stay distinct.
    ///
    /// The pair of names is remembered, so that live objects can be translated back. That does not
    /// declare the namespace.
    pub(super) fn namespace(&self, name: &str) -> String {
        self.register(NAMESPACE, name, ReferenceHandling::Unchanged)
    }

    /// Declares the object's namespace, or the object itself if it is cluster-scoped. From now on,
    /// references to it are rewritten. References to undeclared objects, such as the cluster's
    /// storage class `standard`, stay as they are.
    pub(super) fn declare(&self, object: &Value, namespaced: bool) {
        let key = key(object);
        let kind = if namespaced { NAMESPACE } else { key.kind.as_str() };
        let name = if namespaced { key.namespace.as_str() } else { key.name.as_str() };
        if name.is_empty() {
            return;
        }

        let is_system_namespace = kind == NAMESPACE && SYSTEM_NAMESPACES.contains(&name);
        let references = if is_system_namespace {
            ReferenceHandling::Unchanged
        } else {
            ReferenceHandling::Rewritten
        };
        self.register(kind, name, references);

        if key.kind == "Service" {
            let mut table = self.table.write().unwrap_or_else(PoisonError::into_inner);
            table.short_hosts.insert(format!("{}.{}", key.name, key.namespace));
        }
    }

    /// Returns the name of a cluster-scoped object on the cluster. Apart from namespaces, only
    /// declared objects are renamed.
    pub(super) fn cluster_scoped(&self, kind: &str, name: &str) -> String {
        if kind == NAMESPACE {
            return self.namespace(name);
        }
        self.table()
            .translate_name(NameDirection::ToCluster, kind, name)
            .unwrap_or_else(|| name.to_owned())
    }

    /// Translates an object of the manifests for the cluster. The object must have a `kind`, and
    /// `namespaced` is the scope that the API server reports for that kind.
    pub(super) fn to_cluster_names(&self, mut object: Value, namespaced: bool) -> Outgoing {
        let key = key(&object);
        if !namespaced {
            // Objects of an unknown kind were assumed to be namespaced when the manifests were
            // read, so they may have a namespace.
            pointer::remove(&mut object, "/metadata/namespace");
            if !key.name.is_empty() {
                object["metadata"]["name"] = self.cluster_scoped(&key.kind, &key.name).into();
            }
        } else if !key.namespace.is_empty() {
            object["metadata"]["namespace"] = self.namespace(&key.namespace).into();
        }

        let table = self.table();
        for metadata in self.metadata_to_label(&table, &key, namespaced, &object) {
            for (label, value) in self.labels() {
                pointer::set(&mut object, &label_pointer(&metadata, label), json!(value));
            }
        }

        let mut translation = Translation::new(&table, NameDirection::ToCluster, &key);
        let object = translation.translate_object(object);
        Outgoing { object, rewritten: translation.rewritten }
    }

    /// Translates a live object back to the names in the manifests, including the messages of
    /// events and conditions. The object must have a `kind`.
    pub(super) fn to_manifest_names(&self, mut object: Value) -> Value {
        let mut key = key(&object);
        let table = self.table();
        if let Some(namespace) =
            table.translate_name(NameDirection::ToManifest, NAMESPACE, &key.namespace)
        {
            object["metadata"]["namespace"] = namespace.into();
        }
        if let Some(name) = table.translate_name(NameDirection::ToManifest, &key.kind, &key.name) {
            object["metadata"]["name"] = name.as_str().into();
            key.name = name;
        }

        // A live object has a namespace exactly if its kind is namespaced.
        let namespaced = !key.namespace.is_empty();
        for metadata in self.metadata_to_label(&table, &key, namespaced, &object) {
            self.remove_labels(&mut object, &metadata);
        }

        Translation::new(&table, NameDirection::ToManifest, &key).translate_object(object)
    }

    /// Whether the scenario may see a cluster-scoped object. It sees the objects that no scenario
    /// has labelled, and those whose names it knows.
    ///
    /// Comparing the scenario label would not do. For example, two scenarios may apply the same
    /// CustomResourceDefinition, which is not renamed. It then has the labels of the later one, and
    /// both must see it.
    pub(super) fn is_visible(&self, object: &Value) -> bool {
        let ObjectKey { kind, name, .. } = key(object);
        let belongs_to_cluster = object["metadata"]["labels"][SCENARIO_LABEL].is_null();
        belongs_to_cluster
            || self.table().translate_name(NameDirection::ToManifest, &kind, &name).is_some()
    }

    /// Whether an object has this scenario's labels.
    pub(super) fn has_scenario_labels(&self, object: &Value) -> bool {
        self.labels().iter().all(|(label, value)| object["metadata"]["labels"][*label] == *value)
    }

    /// Translates a host name of the manifests for use in a client pod.
    ///
    /// If `mcp` is declared, it is replaced in `redis.mcp` and `redis.mcp.svc.cluster.local`. Other
    /// hosts are returned unchanged.
    pub(super) fn host(&self, host: &str) -> String {
        let table = self.table();
        table
            .translate_hosts(NameDirection::ToCluster, host)
            .or_else(|| table.short_host_on_cluster(host))
            .unwrap_or_else(|| host.to_owned())
    }

    /// Translates a message from the cluster, such as an API error, back to the names in the
    /// manifests.
    pub(super) fn to_manifest_message(&self, message: &str) -> String {
        self.table().translate_message(message).unwrap_or_else(|| message.to_owned())
    }

    /// Returns pointers to the `metadata` fields of an object that get the scenario's labels.
    fn metadata_to_label(
        &self,
        table: &NameTable,
        key: &ObjectKey,
        namespaced: bool,
        object: &Value,
    ) -> Vec<String> {
        let mut pointers = vec!["/metadata".to_owned()];

        // With `--namespace`, all objects are found by their labels. That includes the claims that
        // a StatefulSet creates and leaves behind.
        if namespaced && self.fixed_namespace.is_some() {
            for index in 0..json::list(object, "/spec/volumeClaimTemplates").len() {
                pointers.push(format!("/spec/volumeClaimTemplates/{index}/metadata"));
            }
            return pointers;
        }

        let gets_labels = if key.kind == NAMESPACE {
            // The namespace of `--namespace` belongs to the user. All others are the scenario's.
            self.fixed_namespace.is_none()
        } else {
            // This finds only the cluster-scoped objects that the scenario has declared. A
            // namespaced object needs no labels, because its namespace has them.
            table.translate_name(NameDirection::ToCluster, &key.kind, &key.name).is_some()
        };
        if gets_labels { pointers } else { Vec::new() }
    }

    /// Removes the scenario's labels from the `metadata` at this pointer, and the `labels` map too
    /// if they were its only entries.
    fn remove_labels(&self, object: &mut Value, metadata: &str) {
        let mut has_removed = false;
        for (label, _) in self.labels() {
            has_removed |= pointer::remove(object, &label_pointer(metadata, label)).is_some();
        }

        let labels = format!("{metadata}/labels");
        if has_removed && json::map(object, &labels).is_empty() {
            pointer::remove(object, &labels);
        }
    }

    fn table(&self) -> RwLockReadGuard<'_, NameTable> {
        self.table.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Adds a name to the table unless it is there already, and returns its name on the cluster.
    /// With [`ReferenceHandling::Rewritten`], the name also becomes declared.
    fn register(&self, kind: &str, name: &str, references: ReferenceHandling) -> String {
        let mut table = self.table.write().unwrap_or_else(PoisonError::into_inner);
        let names = table.by_kind.entry(kind.to_owned()).or_default();
        let entry = names.entry(name.to_owned()).or_insert_with(|| self.new_entry(kind, name));
        if references == ReferenceHandling::Rewritten {
            entry.is_declared = true;
        }
        entry.cluster_name.clone()
    }

    fn new_entry(&self, kind: &str, name: &str) -> NameEntry {
        let max_length = if kind == NAMESPACE { MAX_DNS_LABEL_LENGTH } else { MAX_NAME_LENGTH };
        let cluster_name = match &self.fixed_namespace {
            Some(namespace) if kind == NAMESPACE => namespace.clone(),
            _ if RENAMED_KINDS.contains(&kind) => append_suffix(name, &self.suffix, max_length),
            _ => name.to_owned(),
        };
        let is_unique = self.fixed_namespace.as_ref() != Some(&cluster_name);
        NameEntry { cluster_name, is_declared: false, is_unambiguous: is_unique }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NameDirection {
    ToCluster,
    ToManifest,
}

/// The effect that registering a name has on the references to it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReferenceHandling {
    /// The name becomes declared, so references to it are rewritten from now on.
    Rewritten,
    /// The name stays declared or undeclared, as it was. A new name is undeclared.
    Unchanged,
}

/// The namespaces and cluster-scoped objects that the scenario knows.
#[derive(Debug, Default)]
struct NameTable {
    /// The entries by kind, and then by name in the manifests.
    by_kind: BTreeMap<String, BTreeMap<String, NameEntry>>,
    /// The declared Services, each as `<service>.<namespace>` in the manifests.
    short_hosts: BTreeSet<String>,
}

#[derive(Debug)]
struct NameEntry {
    cluster_name: String,
    /// Whether the name is declared. Only then are references to it rewritten for the cluster.
    is_declared: bool,
    /// Whether the cluster name may be replaced wherever a message has it. `mcp-121f-7` cannot mean
    /// anything else. But with `--namespace redis`, the word `redis` in a message may just as well
    /// be a container.
    is_unambiguous: bool,
}

impl NameTable {
    /// Translates the name of an object. Returns `None` if the name is unknown. Towards the
    /// cluster, it also returns `None` for a name that is not declared.
    fn translate_name(&self, direction: NameDirection, kind: &str, name: &str) -> Option<String> {
        let names = self.by_kind.get(kind)?;
        match direction {
            NameDirection::ToCluster => {
                let entry = names.get(name)?;
                entry.is_declared.then(|| entry.cluster_name.clone())
            }
            NameDirection::ToManifest => {
                let (manifest_name, _) =
                    names.iter().find(|(_, entry)| entry.cluster_name == name)?;
                Some(manifest_name.clone())
            }
        }
    }

    /// Translates a host of the form `<service>.<namespace>`. Returns `None` if it has another form
    /// or the namespace is not declared.
    fn short_host_on_cluster(&self, host: &str) -> Option<String> {
        let (service, namespace) = host.rsplit_once('.')?;
        // `redis.other.svc` is the Service `redis` in `other`. If the manifests have a namespace
        // called `svc`, it must not be read as a Service `redis.other` in that namespace.
        let is_long_form = namespace == "svc" && service.contains('.');
        if service.is_empty() || is_long_form {
            return None;
        }

        let namespace = self.translate_name(NameDirection::ToCluster, NAMESPACE, namespace)?;
        Some(format!("{service}.{namespace}"))
    }

    /// Whether the DNS label `namespace` between `before` and `after` ends the short host name of a
    /// declared Service, as in `redis.mcp:6379`. Unchanged, it would lead to the real deployment.
    fn ends_short_host(&self, before: &str, namespace: &str, after: &str) -> bool {
        let Some(before) = before.strip_suffix('.') else { return false };
        let service = &before[before.trim_end_matches(is_dns_label_char).len()..];
        let continues =
            after.strip_prefix('.').is_some_and(|rest| rest.starts_with(is_dns_label_char));
        !continues && self.short_hosts.contains(&format!("{service}.{namespace}"))
    }

    /// Translates the namespace in the host names of Services in a text. Returns `None` if that
    /// changes nothing.
    fn translate_hosts(&self, direction: NameDirection, text: &str) -> Option<String> {
        let mut translated = String::new();
        let mut copied_until = 0;
        let mut position = 0;

        // Each turn looks at the next DNS label, `text[start..end]`.
        while let Some(offset) = text[position..].find(is_dns_label_char) {
            let start = position + offset;
            let end = text.len() - text[start..].trim_start_matches(is_dns_label_char).len();
            position = end;

            let label = &text[start..end];
            let (before, after) = (&text[..start], &text[end..]);
            let Some(namespace) = self.translate_name(direction, NAMESPACE, label) else {
                continue;
            };
            let written = if direction == NameDirection::ToCluster { label } else { &namespace };
            let is_long_host = is_namespace_of_host(before, after);
            let is_host = is_long_host || self.ends_short_host(before, written, after);
            if !is_host || namespace == label {
                continue;
            }

            translated.push_str(&text[copied_until..start]);
            translated.push_str(&namespace);
            copied_until = end;
            if is_long_host {
                // Skip the `.svc`. In `a.mcp.svc.svc`, the first `svc` would otherwise be renamed
                // too, if the manifests have a namespace called `svc`.
                position = end + SERVICE_DOMAIN.len();
            }
        }

        let has_replaced = copied_until > 0;
        translated.push_str(&text[copied_until..]);
        has_replaced.then_some(translated)
    }

    /// Replaces the cluster names in a message with the names in the manifests. Returns `None` if
    /// the message has no such name.
    fn translate_message(&self, message: &str) -> Option<String> {
        // The order of the candidates does not matter. Each ends in the scenario's suffix, so
        // `mcp-121f-7` cannot match the start of `mcp-dev-121f-7`.
        let mut candidates = Vec::new();
        for (manifest_name, entry) in self.by_kind.values().flatten() {
            let is_renamed = entry.cluster_name != *manifest_name;
            if entry.is_unambiguous && is_renamed && message.contains(&entry.cluster_name) {
                candidates.push((entry.cluster_name.as_str(), manifest_name.as_str()));
            }
        }

        let mut translated = String::new();
        let mut has_replaced = false;
        let mut rest = message;
        while let Some(next_char) = rest.chars().next() {
            let is_word_start = !translated.ends_with(is_dns_label_char);
            if is_word_start
                && let Some((cluster_name, manifest_name)) =
                    candidates.iter().find(|(cluster_name, _)| starts_with_word(rest, cluster_name))
            {
                translated.push_str(manifest_name);
                rest = &rest[cluster_name.len()..];
                has_replaced = true;
            } else {
                translated.push(next_char);
                rest = &rest[next_char.len_utf8()..];
            }
        }
        has_replaced.then_some(translated)
    }

    /// Translates the namespace in the group or user name of service accounts, such as
    /// `system:serviceaccounts:mcp` or `system:serviceaccount:mcp:default`.
    fn translate_account(&self, direction: NameDirection, name: &str) -> Option<String> {
        let mut parts: Vec<&str> = name.split(':').collect();
        let ["system", "serviceaccounts" | "serviceaccount", namespace, ..] = parts[..] else {
            return None;
        };
        let namespace = self.translate_name(direction, NAMESPACE, namespace)?;
        // The namespace is the third part, as in the pattern above.
        parts[2] = &namespace;
        Some(parts.join(":"))
    }
}

/// Translates the fields of one object that the tables in [`fields`] list.
struct Translation<'a> {
    table: &'a NameTable,
    direction: NameDirection,
    /// The object's key, for the entries of `rewritten`.
    key: &'a ObjectKey,
    /// See [`Outgoing::rewritten`].
    rewritten: Vec<String>,
}

impl<'a> Translation<'a> {
    fn new(table: &'a NameTable, direction: NameDirection, key: &'a ObjectKey) -> Self {
        Self { table, direction, key, rewritten: Vec::new() }
    }

    fn translate_object(&mut self, object: Value) -> Value {
        // Wrap the JSON only to find out where its pod spec is, if it has one.
        let object = Object::made(object, Place::default());
        let pod_spec = Workload::of(&object).map(|workload| workload.pod_spec());
        let mut object = object.json;

        for (kind, pattern, field) in FIELDS {
            let is_for_all_kinds = kind.is_empty();
            if is_for_all_kinds || *kind == self.key.kind {
                self.translate_matches(&mut object, "", pattern, *field);
            }
        }
        if let Some(pod_spec) = pod_spec {
            self.translate_matches(&mut object, "", &pod_spec, NameField::Nested(POD));
        }
        object
    }

    /// Translates each field below `value` that matches `pattern`. `path` points to `value`.
    fn translate_matches(
        &mut self,
        value: &mut Value,
        path: &str,
        pattern: &str,
        field: NameField,
    ) {
        visit(value, pattern, path, &mut |path, value| self.translate_field(value, path, field));
    }

    fn translate_field(&mut self, value: &mut Value, path: &str, field: NameField) {
        let table = self.table;
        let direction = self.direction;
        let translate_namespace = |name: &str| table.translate_name(direction, NAMESPACE, name);

        match field {
            NameField::Nested(nested) => {
                for (pattern, field) in nested {
                    self.translate_matches(value, path, pattern, *field);
                }
            }
            NameField::Name(kind) => {
                rewrite(Some(value), |name| table.translate_name(direction, kind, name));
            }
            NameField::Reference => {
                let kind = json::text(value, "/kind").to_owned();
                rewrite(value.get_mut("name"), |name| table.translate_name(direction, &kind, name));
                rewrite(value.get_mut("namespace"), translate_namespace);
            }
            NameField::Subject => {
                rewrite(value.get_mut("name"), |name| table.translate_account(direction, name));
                rewrite(value.get_mut("namespace"), translate_namespace);
            }
            NameField::Expression => {
                let selects_namespaces_by_name = value["key"] == METADATA_NAME;
                if selects_namespaces_by_name {
                    self.translate_matches(value, path, "/values/*", NameField::Name(NAMESPACE));
                }
            }
            NameField::Text => {
                if let Some(text) = value.as_str()
                    && let Some(translated) = table.translate_hosts(direction, text)
                {
                    *value = translated.into();
                    self.rewritten.push(format!("{}, {path}", self.key));
                }
            }
            // Unlike in `Text`, a rewrite in a Secret is not reported to the user.
            NameField::Secret => {
                rewrite(Some(value), |text| table.translate_hosts(direction, text));
            }
            NameField::Base64 => {
                if let Some(bytes) = json::bytes(value)
                    && let Ok(text) = String::from_utf8(bytes)
                    && let Some(translated) = table.translate_hosts(direction, &text)
                {
                    *value = STANDARD.encode(translated).into();
                }
            }
            NameField::HostPath => {
                if direction == NameDirection::ToManifest {
                    rewrite(Some(value), written_path);
                }
            }
            NameField::Message => {
                if direction == NameDirection::ToManifest {
                    rewrite(Some(value), |message| table.translate_message(message));
                }
            }
        }
    }
}

/// Replaces a string value with its translation, unless `translate` returns `None`.
fn rewrite(value: Option<&mut Value>, translate: impl Fn(&str) -> Option<String>) {
    if let Some(value) = value
        && let Some(translated) = value.as_str().and_then(translate)
    {
        *value = translated.into();
    }
}

/// Calls `on_match` with the pointer and the value of each field below `value` that matches
/// `pattern`. In the pattern, `*` matches every entry of a list or map. `path` points to `value`.
fn visit(value: &mut Value, pattern: &str, path: &str, on_match: &mut dyn FnMut(&str, &mut Value)) {
    let Some(pattern) = pattern.strip_prefix('/') else { return on_match(path, value) };
    let (token, rest) = pattern.split_at(pattern.find('/').unwrap_or(pattern.len()));

    match value {
        Value::Object(map) if token == "*" => {
            for (key, child) in map {
                visit(child, rest, &pointer::join(path, key), on_match);
            }
        }
        Value::Array(items) if token == "*" => {
            for (index, child) in items.iter_mut().enumerate() {
                visit(child, rest, &format!("{path}/{index}"), on_match);
            }
        }
        Value::Object(map) => {
            if let Some(child) = map.get_mut(&pointer::unescape(token)) {
                visit(child, rest, &format!("{path}/{token}"), on_match);
            }
        }
        Value::Array(_) | Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// Appends the suffix to a name, within `max_length`.
///
/// A name that is too long is truncated and gets a hash. Only such names reach `max_length`, so
/// they cannot collide with the others.
fn append_suffix(name: &str, suffix: &str, max_length: usize) -> String {
    let full_name = format!("{name}-{suffix}");
    if full_name.len() < max_length {
        return full_name;
    }

    // The result is `<prefix>-<hash>-<suffix>`.
    let suffix_and_dashes = suffix.len() + 2;
    let max_prefix_length = max_length.saturating_sub(suffix_and_dashes + MIN_HASH_DIGITS);
    // `get` fails inside a character, so try shorter prefixes.
    let prefix = (0..=max_prefix_length).rev().find_map(|end| name.get(..end)).unwrap_or_default();
    let prefix = prefix.trim_end_matches(['.', '-']);

    // `Object` is used only for its hash function.
    let hash = Object::made(json!(name), Place::default()).hash();
    let free_length = max_length.saturating_sub(prefix.len() + suffix_and_dashes);
    let digits = free_length.clamp(MIN_HASH_DIGITS, hash.len());
    format!("{prefix}-{}-{suffix}", &hash[..digits])
}

fn key(object: &Value) -> ObjectKey {
    let text = |pointer| json::text(object, pointer).to_owned();
    ObjectKey {
        kind: text("/kind"),
        namespace: text("/metadata/namespace"),
        name: text("/metadata/name"),
    }
}

fn label_pointer(metadata: &str, label: &str) -> String {
    pointer::join(&format!("{metadata}/labels"), label)
}

/// Whether the DNS label between `before` and `after` is the namespace in a Service's host name, as
/// `mcp` is in `redis.mcp.svc`.
fn is_namespace_of_host(before: &str, after: &str) -> bool {
    if !starts_with_word(after, SERVICE_DOMAIN) {
        return false;
    }
    // The Service's name and its dot may be missing: a script may set
    // `DOMAIN=mcp.svc.cluster.local`, and add the Service later.
    let has_cluster_domain = after[SERVICE_DOMAIN.len()..].starts_with(".cluster.");
    before.ends_with('.') || has_cluster_domain
}

/// Whether `text` starts with `word`, and a DNS label does not continue after it.
fn starts_with_word(text: &str, word: &str) -> bool {
    text.strip_prefix(word).is_some_and(|rest| !rest.starts_with(is_dns_label_char))
}

fn is_dns_label_char(character: char) -> bool {
    character.is_ascii_alphanumeric() || character == '-'
}
