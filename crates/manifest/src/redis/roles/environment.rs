//! Builds the environment of a container as Kubernetes would, and records where each value is
//! written.

use crate::{
    Container, Object, ObjectIndex, ObjectKey, Place, expand_within_budget,
    object::{guard::Guard, json, pointer},
};
use redis_conformance_shell::mark_unresolved;
use serde_json::Value;
use std::collections::BTreeMap;

/// The kinds that an entry of `envFrom` can refer to, each with the pointer to the object's name.
const ENV_FROM_SOURCES: [(&str, &str); 2] =
    [("ConfigMap", "/configMapRef/name"), ("Secret", "/secretRef/name")];

/// An environment variable of a container.
#[derive(Clone, PartialEq, Eq)]
pub struct Variable {
    /// The name of the variable.
    pub name: String,
    /// The value, with `$(OTHER)` expanded. `None` if only the cluster knows it, or if it refers to
    /// something that is not in the manifest set.
    pub value: Option<String>,
    /// The ConfigMap or Secret that holds the value, with the key.
    pub source: Option<(ObjectKey, String)>,
    /// Where the value is written: in the pod template, or in its ConfigMap or Secret.
    pub place: Place,
}

/// Hides values that come from Secrets.
impl std::fmt::Debug for Variable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let is_secret = self.source.as_ref().is_some_and(|(key, _)| key.kind == "Secret");
        let value = self.value.as_deref().map(|value| if is_secret { "(secret)" } else { value });
        f.debug_struct("Variable")
            .field("name", &self.name)
            .field("value", &value)
            .field("source", &self.source)
            .field("place", &self.place)
            .finish()
    }
}

/// Returns all variables that the pod template gives a container, in the order in which they are
/// defined. A later definition replaces an earlier one.
pub(super) fn variables(index: &ObjectIndex<'_>, container: &Container<'_>) -> Vec<Variable> {
    variables_within(&Guard::default(), index, container)
}

/// Like [`variables`], but uses the caller's `guard`.
///
/// A guard limits how much text the expansion of `$(NAME)` references may produce. Without it,
/// variables that each repeat the previous one twice would grow exponentially. If the limit is
/// exceeded, all values with references are unknown.
pub(super) fn variables_within(
    guard: &Guard,
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
) -> Vec<Variable> {
    let workload = container.workload.object;
    let mut environment = Vec::new();

    for (_, entry) in container.items("envFrom") {
        for variable in read_env_from_entry(index, workload, entry) {
            define(&mut environment, variable);
        }
    }
    for (entry_pointer, entry) in container.items("env") {
        if let Some(variable) = read_env_entry(index, workload, &entry_pointer, entry) {
            define(&mut environment, variable);
        }
    }

    expand_references(guard, &mut environment);
    environment
}

/// Whether the manifests hold each ConfigMap and Secret that the container's `envFrom` names.
pub(super) fn has_all_sources(index: &ObjectIndex<'_>, container: &Container<'_>) -> bool {
    let workload = container.workload.object;
    let mut entries = container.items("envFrom");
    entries
        .all(|(_, entry)| index.referenced_objects(workload, entry, &ENV_FROM_SOURCES).count() > 0)
}

/// Appends a variable, and removes an earlier one of the same name.
fn define(environment: &mut Vec<Variable>, variable: Variable) {
    environment.retain(|earlier| earlier.name != variable.name);
    environment.push(variable);
}

/// Returns a variable for each key of the ConfigMap or Secret that an entry of `envFrom` names.
fn read_env_from_entry(index: &ObjectIndex<'_>, workload: &Object, entry: &Value) -> Vec<Variable> {
    let prefix = entry.get("prefix").and_then(Value::as_str).unwrap_or_default();

    let mut imported = Vec::new();
    for source in index.referenced_objects(workload, entry, &ENV_FROM_SOURCES) {
        for key in keys(source) {
            let Some((value, value_pointer)) = decoded_entry(source, &key) else { continue };
            imported.push(Variable {
                name: format!("{prefix}{key}"),
                value: Some(value),
                source: Some((source.key(), key)),
                place: source.place_of(&value_pointer),
            });
        }
    }
    imported
}

/// Reads an entry of `env`, without expanding references. `None` if it has no name.
fn read_env_entry(
    index: &ObjectIndex<'_>,
    workload: &Object,
    entry_pointer: &str,
    entry: &Value,
) -> Option<Variable> {
    let name = text_field(entry, "name")?.to_owned();
    let Some(value_from) = pointer::field(entry, "valueFrom") else {
        let value = text_field(entry, "value").unwrap_or_default().to_owned();
        let place = workload.place_of(&pointer::join(entry_pointer, "value"));
        return Some(Variable { name, value: Some(value), source: None, place });
    };

    let place = workload.place_of(&pointer::join(entry_pointer, "valueFrom"));
    // The value stays unknown, unless it is found in a ConfigMap or Secret of the manifests, or is
    // the namespace.
    let mut variable = Variable { name, value: None, source: None, place };

    for (kind, field) in [("ConfigMap", "configMapKeyRef"), ("Secret", "secretKeyRef")] {
        let Some(reference) = pointer::field(value_from, field) else { continue };
        let Some(source_name) = text_field(reference, "name") else { continue };
        let Some(key) = text_field(reference, "key") else { continue };

        let source_key = ObjectKey {
            kind: kind.to_owned(),
            namespace: workload.namespace().to_owned(),
            name: source_name.to_owned(),
        };
        if let Some(source) = index.get(&source_key)
            && let Some((value, value_pointer)) = decoded_entry(source, key)
        {
            variable.value = Some(value);
            variable.place = source.place_of(&value_pointer);
        }
        variable.source = Some((source_key, key.to_owned()));
    }

    let field_path = pointer::get(value_from, "/fieldRef/fieldPath").and_then(Value::as_str);
    if field_path == Some("metadata.namespace") {
        variable.value = Some(workload.namespace().to_owned());
    }
    Some(variable)
}

fn text_field<'v>(value: &'v Value, key: &str) -> Option<&'v str> {
    pointer::field(value, key).and_then(Value::as_str)
}

/// Replaces each `$(NAME)` with the value of an earlier variable.
fn expand_references(guard: &Guard, environment: &mut [Variable]) {
    if !environment.iter().any(has_references) {
        return;
    }

    let mut earlier_values: BTreeMap<String, String> = BTreeMap::new();
    let mut expanded_variables = Vec::new();
    for variable in environment {
        let needs_expansion = has_references(variable);
        if needs_expansion && let Some(value) = &variable.value {
            let look_up = |name: &str| earlier_values.get(name).cloned();
            variable.value = expand_within_budget(guard, value, &look_up).ok();
        }
        if let Some(value) = &variable.value {
            earlier_values.insert(variable.name.clone(), value.clone());
        }
        if needs_expansion {
            expanded_variables.push(variable);
        }
    }

    // Once the limit is exceeded, even the values that were expanded before count as unknown.
    if guard.check().is_err() {
        for variable in expanded_variables {
            variable.value = None;
        }
    }
}

/// Whether the value may have a `$(NAME)`. Values from ConfigMaps and Secrets are not expanded.
fn has_references(variable: &Variable) -> bool {
    variable.source.is_none() && variable.value.as_ref().is_some_and(|value| value.contains('$'))
}

/// Returns the values by name. In place of a value that only the cluster knows, it has the
/// variable's name, marked as unresolved.
pub(super) fn values_by_name(variables: &[Variable]) -> BTreeMap<String, String> {
    let mut values = BTreeMap::new();
    for variable in variables {
        let value = variable.value.clone().unwrap_or_else(|| mark_unresolved(&variable.name));
        values.insert(variable.name.clone(), value);
    }
    values
}

/// Returns the keys of a ConfigMap or Secret.
pub(super) fn keys(object: &Object) -> Vec<String> {
    ["/data", "/binaryData", "/stringData"]
        .into_iter()
        .filter_map(|field| object.at(field).and_then(Value::as_object))
        .flat_map(|entries| entries.keys().cloned())
        .collect()
}

impl Object {
    /// Returns the text entries of a ConfigMap or Secret by key, each as its decoded value and the
    /// JSON pointer to it.
    #[doc(hidden)]
    pub fn entries(&self) -> BTreeMap<String, (String, String)> {
        keys(self)
            .into_iter()
            .filter_map(|key| decoded_entry(self, &key).map(|entry| (key, entry)))
            .collect()
    }

    /// Returns the bytes that a key of a ConfigMap or Secret holds, and the JSON pointer to them.
    pub(crate) fn entry_bytes(&self, key: &str) -> Option<(Vec<u8>, String)> {
        // Each field is paired with whether it is in base64. `stringData` comes first, because it
        // overrides `data`.
        let is_secret = self.kind() == "Secret";
        let fields = [("/stringData", false), ("/data", is_secret), ("/binaryData", true)];

        for (field, is_base64) in fields {
            let value_pointer = pointer::join(field, key);
            if let Some(value) = self.at(&value_pointer)
                && let Some(text) = value.as_str()
            {
                let bytes = if is_base64 { json::bytes(value)? } else { text.into() };
                return Some((bytes, value_pointer));
            }
        }
        None
    }
}

/// Returns the decoded value of a key of a ConfigMap or Secret, and the JSON pointer to it. `None`
/// if there is no such key, or if its value is not text.
fn decoded_entry(object: &Object, key: &str) -> Option<(String, String)> {
    let (bytes, value_pointer) = object.entry_bytes(key)?;
    Some((String::from_utf8(bytes).ok()?, value_pointer))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ManifestSet, Workload};

    const SET: &str = "apiVersion: v1
kind: Secret
metadata: {name: s}
data: {password: c2VjcmV0}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: c}
data:
  REDIS_HOST: redis
  OTHER: x
---
apiVersion: v1
kind: Pod
metadata: {name: p}
spec:
  containers:
  - name: main
    envFrom:
    - {prefix: A_, configMapRef: {name: c}}
    - {secretRef: {name: missing, optional: true}}
    env:
    - {name: PASSWORD, valueFrom: {secretKeyRef: {name: s, key: password}}}
    - {name: URL, value: 'redis://:$(PASSWORD)@$(A_REDIS_HOST)/$$(X)/$(X)'}
    - {name: A_OTHER, value: replaced}
    - {name: NS, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
    - {name: LOST, valueFrom: {configMapKeyRef: {name: none, key: k}}}
";

    #[test]
    fn variables_come_from_everywhere_and_know_their_place() {
        let set = ManifestSet::parse(SET, "a.yaml").unwrap();
        let workload = Workload::of(&set.objects[2]).unwrap();
        let found = variables(&ObjectIndex::new(&set), &workload.containers().next().unwrap());
        let seen: Vec<(&str, Option<&str>, u64)> = found
            .iter()
            .map(|one| (one.name.as_str(), one.value.as_deref(), one.place.line))
            .collect();
        assert_eq!(
            seen,
            [
                ("A_REDIS_HOST", Some("redis"), 10),
                ("PASSWORD", Some("secret"), 4),
                ("URL", Some("redis://:secret@redis/$(X)/$(X)"), 24),
                ("A_OTHER", Some("replaced"), 25),
                ("NS", Some("default"), 26),
                ("LOST", None, 27),
            ]
        );
        assert!(!format!("{:?}", found[1]).contains("secret\""), "{:?}", found[1]);
    }
}
