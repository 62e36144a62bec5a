//! Makes the error messages of kustomize and Helm safe to show.
//!
//! These programs may quote whole objects. Each such object is replaced by its kind and name, and
//! all known secrets are redacted.
//!
//! To *learn* a secret is to register it with the [`Redactor`], which hides it from then on. Its
//! methods `secret` and `object` do that for one value, and for all secrets of an object.

use super::{kustomization::Kustomization, private::register_ignored_files};
use crate::{
    Object, Place,
    object::{
        files,
        json::list,
        tool_message::{DuplicateObject, ToolMessage},
        yaml,
    },
};
use redis_conformance_base::{
    redact::{Redactor, names},
    root::{BaseFolder, Under as _},
};
use serde_json::{Deserializer, Value};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

/// A message is cut after 64 KiB, which is more than a user will read.
const MAX_MESSAGE_BYTES: usize = 64 << 10;

/// Cleans up error messages, using the secrets and objects in the files that were being rendered.
#[derive(Default)]
pub(crate) struct ErrorRedactor {
    pub(crate) redactor: Redactor,
    definitions: Vec<ObjectDefinition>,
}

/// The resource or generator that defines an object.
struct ObjectDefinition {
    kind: String,
    name: String,
    place: Place,
}

impl ErrorRedactor {
    /// Learns the secrets of a kustomization, and where its objects are defined. Unreadable files
    /// are skipped, because kustomize reports them.
    pub(crate) fn for_kustomization(folder: &Path, root: &BaseFolder) -> Self {
        let mut error_redactor = Self::default();
        for kustomization in Kustomization::read_all(folder, root).unwrap_or_default() {
            error_redactor.redactor.object(&kustomization.object.json);
            error_redactor.learn_generators(&kustomization);
            error_redactor.learn_referenced_files(&kustomization, root);
        }
        error_redactor
    }

    /// Learns the passwords and tokens in documents such as the values of a Helm chart.
    pub(crate) fn for_documents<'v>(documents: impl Iterator<Item = &'v Value>) -> Self {
        let error_redactor = Self::default();
        for document in documents {
            error_redactor.redactor.object(document);
            let is_secret = false;
            error_redactor.learn_values(document, is_secret);
        }
        error_redactor
    }

    /// Learns the strings below fields whose names suggest a secret. `is_secret` says whether
    /// `value` is below such a field already.
    fn learn_values(&self, value: &Value, is_secret: bool) {
        match value {
            Value::Object(fields) => {
                for (name, field) in fields {
                    self.learn_values(field, names::may_hold_secret(name, is_secret));
                }
            }
            Value::Array(items) => {
                for item in items {
                    self.learn_values(item, is_secret);
                }
            }
            Value::String(text) if is_secret => self.redactor.secret(text.as_bytes()),
            _ => {}
        }
    }

    fn learn_referenced_files(&mut self, kustomization: &Kustomization, root: &BaseFolder) {
        let resources: Vec<PathBuf> = list(&kustomization.object.json, "/resources")
            .iter()
            .filter_map(Value::as_str)
            .map(|resource| files::normalize_path(&kustomization.folder.join(resource)))
            .collect();

        let references = kustomization.references();
        let paths = references.iter().map(PathBuf::as_path);
        register_ignored_files(&self.redactor, &kustomization.folder, paths, &[], root);

        for path in references {
            if !path.under(root).is_file() {
                continue;
            }
            let Ok(text) = files::read_searchable(&path, root) else { continue };
            // A file that is not valid YAML may still hold secrets. This call learns them, and its
            // result is not needed.
            self.redactor.without_secret_maps(&text);

            let is_resource = resources.contains(&path);
            for object in yaml::documents(&text, &Arc::new(path)) {
                self.redactor.object(&object.json);
                if is_resource {
                    self.definitions.push(ObjectDefinition {
                        kind: object.kind().to_owned(),
                        name: object.name().to_owned(),
                        place: object.place,
                    });
                }
            }
        }
    }

    fn learn_generators(&mut self, kustomization: &Kustomization) {
        for (field, kind) in [("/secretGenerator", "Secret"), ("/configMapGenerator", "ConfigMap")]
        {
            for (generator_pointer, generator) in kustomization.object.items_at(field) {
                self.definitions.push(ObjectDefinition {
                    kind: kind.to_owned(),
                    name: generator["name"].as_str().unwrap_or_default().to_owned(),
                    place: kustomization.object.place_of(&generator_pointer),
                });
                if kind == "Secret" {
                    self.learn_secret_generator(generator, kustomization);
                }
            }
        }
    }

    /// Learns the literals of a `secretGenerator`, and its files both line by line and as a whole.
    fn learn_secret_generator(&self, generator: &Value, kustomization: &Kustomization) {
        let strings = |field: &str| list(generator, field).iter().filter_map(Value::as_str);
        for literal in strings("/literals") {
            self.learn_secret_entry(literal);
        }

        for file in strings("/files").chain(strings("/envs")).chain(generator["env"].as_str()) {
            let path = kustomization.folder.join(without_key(file));
            let Ok(text) = files::read_searchable(&path, &kustomization.root) else { continue };
            for line in text.lines() {
                self.learn_secret_entry(line);
            }
            self.learn_secret_entry(&text);
        }
    }

    /// Learns the value of `key=value`, and the whole entry. Kustomize quotes an entry without `=`
    /// as it is.
    fn learn_secret_entry(&self, entry: &str) {
        self.redactor.secret(without_key(entry).trim_matches(['"', '\'']).as_bytes());
        self.redactor.secret(entry.as_bytes());
    }

    /// Returns a message in a form that may be shown. If it mentions an object that is defined
    /// twice, both locations are appended.
    pub(crate) fn redacted(&self, message: &str) -> ToolMessage {
        let mut offsets = message.char_indices().map(|(offset, _)| offset);
        let end = offsets.find(|offset| *offset >= MAX_MESSAGE_BYTES).unwrap_or(message.len());
        let text = self.redactor.quoted(&self.replace_objects(&message[..end]));

        let mut places_by_object: BTreeMap<(&str, &str), Vec<&Place>> = BTreeMap::new();
        for ObjectDefinition { kind, name, place } in &self.definitions {
            places_by_object.entry((kind.as_str(), name.as_str())).or_default().push(place);
        }
        let mut duplicates = Vec::new();
        for ((kind, name), places) in places_by_object {
            let [first, second, ..] = places[..] else { continue };
            if !name.is_empty() && text.contains(kind) && text.contains(name) {
                duplicates.push(DuplicateObject {
                    kind: kind.to_owned(),
                    name: name.to_owned(),
                    places: [first.clone(), second.clone()],
                    has_repair: false,
                });
            }
        }
        ToolMessage { text, duplicates }
    }

    /// Replaces each Kubernetes object that a message quotes as JSON with its kind and name, and
    /// learns the secrets in it.
    fn replace_objects(&self, message: &str) -> String {
        let mut replaced = String::new();
        let mut rest = message;
        while let Some(brace) = rest.find('{') {
            replaced.push_str(&rest[..brace]);
            rest = &rest[brace..];

            let mut values = Deserializer::from_str(rest).into_iter::<Value>();
            if let Some(Ok(object)) = values.next()
                && object["kind"].is_string()
            {
                self.redactor.object(&object);
                rest = &rest[values.byte_offset()..];
                replaced.push_str(&Object::made(object, Place::default()).key().to_string());
            } else {
                replaced.push('{');
                rest = &rest[1..];
            }
        }
        replaced + rest
    }
}

/// Returns the value of `key=value`, or the whole entry if it has no `=`.
fn without_key(entry: &str) -> &str {
    entry.split_once('=').map_or(entry, |(_, value)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_among_helm_s_values_are_not_reported() {
        let values = serde_json::json!({"auth": {"redisPassword": "hunter2-and-more", "user": "app", "existingSecret": "shop-auth"}});
        let redacted = ErrorRedactor::for_documents([&values].into_iter())
            .redacted("execution error: hunter2-and-more is too short for app of shop-auth")
            .to_string();
        assert!(
            !redacted.contains("hunter2") && redacted.contains("too short for app of shop-auth"),
            "{redacted}"
        );
    }
}
