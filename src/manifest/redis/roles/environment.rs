//! The environment of a container as Kubernetes would make it, and where each value is written.

use super::unresolved::unknown;
use crate::manifest::{
    Container, Index, Object, ObjectKey, Place, expand_within,
    object::{guard::Guard, pointer, yaml::binary},
};
use serde_json::Value;
use std::collections::BTreeMap;

/// One variable of a container.
#[derive(Clone, PartialEq, Eq)]
pub struct Variable {
    /// Its name.
    pub name: String,
    /// Its value, `$(OTHER)` filled in; `None` where only the cluster knows it, or where what it
    /// refers to is not in the set.
    pub value: Option<String>,
    /// The ConfigMap or Secret that holds it, with the key.
    pub source: Option<(ObjectKey, String)>,
    /// Where the value is written: in the template, or in its ConfigMap or Secret.
    pub place: Place,
}

/// Values out of Secrets are not shown.
impl std::fmt::Debug for Variable {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let secret = self.source.as_ref().is_some_and(|(key, _)| key.kind == "Secret");
        let value = self.value.as_deref().map(|value| if secret { "(secret)" } else { value });
        f.debug_struct("Variable")
            .field("name", &self.name)
            .field("value", &value)
            .field("source", &self.source)
            .field("place", &self.place)
            .finish()
    }
}

/// All variables that a template gives a container, in the order in which they come to be; a later
/// one replaces an earlier one.
pub(super) fn variables(set: &Index<'_>, container: &Container<'_>) -> Vec<Variable> {
    variables_within(&Guard::default(), set, container)
}

/// The same on the budget of the container's start. If that is exceeded, all values with references
/// are unknown.
pub(super) fn variables_within(
    guard: &Guard,
    set: &Index<'_>,
    container: &Container<'_>,
) -> Vec<Variable> {
    let owner = container.workload.object;
    let mut found: Vec<Variable> = Vec::new();
    let mut put = |variable: Variable| {
        found.retain(|other| other.name != variable.name);
        found.push(variable);
    };
    for (_, from) in container.items("envFrom") {
        let prefix = from.get("prefix").and_then(Value::as_str).unwrap_or_default();
        for source in set.referred_to(
            owner,
            from,
            &[("ConfigMap", "/configMapRef/name"), ("Secret", "/secretRef/name")],
        ) {
            for key in keys(source) {
                let Some((value, at)) = data(source, &key) else { continue };
                put(Variable {
                    name: format!("{prefix}{key}"),
                    value: Some(value),
                    source: Some((source.key(), key)),
                    place: source.place_of(&at),
                });
            }
        }
    }
    for (at, entry) in container.items("env") {
        let Some(name) = pointer::field(entry, "name").and_then(Value::as_str) else { continue };
        let from = pointer::field(entry, "valueFrom");
        let place =
            owner.place_of(&pointer::join(&at, if from.is_some() { "valueFrom" } else { "value" }));
        let mut variable = Variable { name: name.to_owned(), value: None, source: None, place };
        if let Some(from) = from {
            for (kind, field) in [("ConfigMap", "configMapKeyRef"), ("Secret", "secretKeyRef")] {
                let text = |key: &str| {
                    pointer::field(pointer::field(from, field)?, key).and_then(Value::as_str)
                };
                let (Some(of), Some(key)) = (text("name"), text("key")) else { continue };
                variable.source = Some((
                    ObjectKey {
                        kind: kind.to_owned(),
                        namespace: owner.namespace().to_owned(),
                        name: of.to_owned(),
                    },
                    key.to_owned(),
                ));
                if let Some(source) = set.named(kind, owner.namespace(), of)
                    && let Some((value, at)) = data(source, key)
                {
                    variable.value = Some(value);
                    variable.place = source.place_of(&at);
                }
            }
            if pointer::get(from, "/fieldRef/fieldPath").and_then(Value::as_str)
                == Some("metadata.namespace")
            {
                variable.value = Some(owner.namespace().to_owned());
            }
        } else {
            variable.value = Some(
                pointer::field(entry, "value")
                    .and_then(Value::as_str)
                    .unwrap_or_default()
                    .to_owned(),
            );
        }
        put(variable);
    }
    let mut known: BTreeMap<String, String> = BTreeMap::new();
    let has_references = |variable: &Variable| {
        variable.source.is_none()
            && variable.value.as_ref().is_some_and(|value| value.contains('$'))
    };
    if !found.iter().any(has_references) {
        return found;
    }
    let mut expanded = Vec::new();
    for variable in &mut found {
        let is_expanded = has_references(variable);
        if is_expanded {
            variable.value = variable.value.as_ref().and_then(|value| {
                expand_within(guard, value, &|name| known.get(name).cloned()).ok()
            });
        }
        if let Some(value) = &variable.value {
            known.insert(variable.name.clone(), value.clone());
        }
        expanded.extend(is_expanded.then_some(variable));
    }
    if guard.check().is_err() {
        expanded.into_iter().for_each(|variable| variable.value = None);
    }
    found
}

/// Name → value; what only the cluster knows is unknown by its name.
pub(super) fn known(variables: &[Variable]) -> BTreeMap<String, String> {
    let value =
        |variable: &Variable| variable.value.clone().unwrap_or_else(|| unknown(&variable.name));
    variables.iter().map(|variable| (variable.name.clone(), value(variable))).collect()
}

/// The keys of a ConfigMap or Secret.
pub(super) fn keys(object: &Object) -> Vec<String> {
    let fields = ["/data", "/binaryData", "/stringData"]
        .into_iter()
        .filter_map(|field| object.at(field).and_then(Value::as_object));
    fields.flat_map(|entries| entries.keys().cloned()).collect()
}

impl Object {
    /// The entries of a ConfigMap or Secret that are text: the decoded value and the pointer, by
    /// key.
    pub(crate) fn entries(&self) -> BTreeMap<String, (String, String)> {
        keys(self)
            .into_iter()
            .filter_map(|key| data(self, &key).map(|entry| (key, entry)))
            .collect()
    }
}

/// The text behind a key of a ConfigMap or Secret, decoded, with the pointer to it; `None` where
/// there is none or it is no text.
pub(super) fn data(object: &Object, key: &str) -> Option<(String, String)> {
    let is_secret = object.kind() == "Secret";
    for (field, encoded) in [("/stringData", false), ("/data", is_secret), ("/binaryData", true)] {
        let at = pointer::join(field, key);
        let Some(text) = object.str_at(&at) else { continue };
        return Some((if encoded { binary(text)? } else { text.to_owned() }, at));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{ManifestSet, Workload};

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
        let found = variables(&Index::of(&set), &workload.containers().next().unwrap());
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
