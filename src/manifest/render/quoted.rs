//! Makes the words of kustomize and helm fit to be shown: objects that they quote are named, and no
//! secret stays in them.

use super::kustomization::Kustomization;
use crate::{
    base::{
        redact::{Redactor, names},
        root::{Root, Under as _},
    },
    manifest::{
        Object, Place,
        object::{files, json::list, yaml},
    },
};
use serde_json::{Deserializer, Value};
use std::{collections::BTreeMap, path::Path, sync::Arc};

/// More than anybody reads of an error.
const MOST: usize = 64 << 10;
/// Ends the words about an object that is defined twice.
const REMOVE_ONE: &str = ": remove one of them";

/// The words without their remedy for this object, for which a repair has its own.
pub(super) fn without_remedy(words: &str, kind: &str, name: &str) -> String {
    let Some(start) = words.find(&format!("; {kind} {name} is defined at ")) else {
        return words.to_owned();
    };
    format!("{}{}", &words[..start], words[start..].replacen(REMOVE_ONE, "", 1))
}

/// What is known of the files that another program speaks of.
#[derive(Default)]
pub(in crate::manifest) struct Quoted {
    pub(in crate::manifest) redactor: Redactor,
    /// Kind and name of each object, with the place that defines it.
    defined: Vec<(String, String, Place)>,
}

impl Quoted {
    /// Knows the secrets of a kustomization, and what defines its objects. Files that cannot be
    /// read are for kustomize to name.
    pub(in crate::manifest) fn by_kustomize(folder: &Path, root: &Root) -> Self {
        let mut quoted = Self::default();
        for kustomization in Kustomization::read_all(folder, root).unwrap_or_default() {
            quoted.redactor.object(&kustomization.object.json);
            quoted.learn_generators(&kustomization);
            let resources =
                list(&kustomization.object.json, "/resources").iter().filter_map(Value::as_str);
            let resources: Vec<_> =
                resources.map(|way| files::normal(&kustomization.folder.join(way))).collect();
            for path in
                kustomization.references().into_iter().filter(|path| path.under(root).is_file())
            {
                let Ok(text) = files::read_text(&path, root) else { continue };
                // What is no YAML may hold secrets all the same.
                quoted.redactor.without_secret_maps(&text);
                let is_resource = resources.contains(&path);
                for object in yaml::documents(&text, &Arc::new(path)) {
                    quoted.redactor.object(&object.json);
                    if is_resource {
                        quoted.defined.push((
                            object.kind().to_owned(),
                            object.name().to_owned(),
                            object.place,
                        ));
                    }
                }
            }
        }
        quoted
    }

    /// Knows the passwords and tokens among the values of a Helm chart.
    pub(in crate::manifest) fn by_documents<'v>(
        documents: impl Iterator<Item = &'v Value>,
    ) -> Self {
        let quoted = Self::default();
        for values in documents {
            quoted.redactor.object(values);
            quoted.learn_values(values, false);
        }
        quoted
    }

    fn learn_values(&self, value: &Value, is_secret: bool) {
        match value {
            Value::Object(fields) => fields.iter().for_each(|(name, value)| {
                self.learn_values(value, names::may_hold(name, is_secret));
            }),
            Value::Array(items) => items.iter().for_each(|item| self.learn_values(item, is_secret)),
            Value::String(text) if is_secret => self.redactor.secret(text.as_bytes()),
            _ => {}
        }
    }

    fn learn_generators(&mut self, kustomization: &Kustomization) {
        for (field, kind) in [("/secretGenerator", "Secret"), ("/configMapGenerator", "ConfigMap")]
        {
            for (at, entry) in kustomization.object.items_at(field) {
                let name = entry["name"].as_str().unwrap_or_default().to_owned();
                self.defined.push((kind.to_owned(), name, kustomization.object.place_of(&at)));
                if kind == "ConfigMap" {
                    continue;
                }
                let words = |key: &str| list(entry, key).iter().filter_map(Value::as_str);
                // One without `=` is quoted as it is.
                let literals = words("/literals").map(ToOwned::to_owned);
                let paths = words("/files").chain(words("/envs")).chain(entry["env"].as_str());
                let paths = paths.map(|word| {
                    kustomization.folder.join(word.split_once('=').map_or(word, |(_, path)| path))
                });
                let kept: Vec<String> = paths
                    .filter_map(|path| files::read_text(&path, &kustomization.root).ok())
                    .collect();
                for secret in literals.chain(
                    kept.iter()
                        .flat_map(|text| text.lines().chain([text.as_str()]))
                        .map(ToOwned::to_owned),
                ) {
                    let value = secret.split_once('=').map_or(secret.as_str(), |(_, value)| value);
                    self.redactor.secret(value.trim_matches(['"', '\'']).as_bytes());
                    self.redactor.secret(secret.as_bytes());
                }
            }
        }
    }

    /// The words as they may be shown; where they speak of an object that is defined twice, with
    /// both places.
    pub(in crate::manifest) fn redacted(&self, words: &str) -> String {
        let cut =
            words.char_indices().map(|(at, _)| at).find(|at| *at >= MOST).unwrap_or(words.len());
        let mut redacted = self.redactor.quoted(&self.named(&words[..cut]));
        let mut places: BTreeMap<(&str, &str), Vec<&Place>> = BTreeMap::new();
        self.defined
            .iter()
            .for_each(|(kind, name, place)| places.entry((kind, name)).or_default().push(place));
        for ((kind, name), places) in places {
            if let [place, again, ..] = places[..]
                && !name.is_empty()
                && [kind, name].iter().all(|word| redacted.contains(word))
            {
                redacted.push_str(&format!(
                    "; {kind} {name} is defined at {place} and at {again}{REMOVE_ONE}"
                ));
            }
        }
        redacted
    }

    /// Whole objects by their kind and name.
    fn named(&self, words: &str) -> String {
        let mut named = String::new();
        let mut rest = words;
        while let Some(at) = rest.find('{') {
            named.push_str(&rest[..at]);
            rest = &rest[at..];
            let mut values = Deserializer::from_str(rest).into_iter::<Value>();
            if let Some(Ok(object)) = values.next()
                && object["kind"].is_string()
            {
                self.redactor.object(&object);
                rest = &rest[values.byte_offset()..];
                named.push_str(&Object::made(object, Place::default()).key().to_string());
            } else {
                named.push('{');
                rest = &rest[1..];
            }
        }
        named + rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_among_helm_s_values_are_not_reported() {
        let values = serde_json::json!({"auth": {"redisPassword": "hunter2-and-more", "user": "app", "existingSecret": "shop-auth"}});
        let redacted = Quoted::by_documents([&values].into_iter())
            .redacted("execution error: hunter2-and-more is too short for app of shop-auth");
        assert!(
            !redacted.contains("hunter2") && redacted.contains("too short for app of shop-auth"),
            "{redacted}"
        );
    }
}
