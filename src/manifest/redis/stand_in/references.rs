//! What the containers of a workload take from Secrets and ConfigMaps.

use super::{key, words};
use crate::{
    base::redact::names::{ANY, mentions},
    manifest::{
        Container, Index, Object, ObjectKey, Place, Workload,
        object::json::{every_text, has, list, map, text},
    },
};
use serde_json::Value;

/// Something that a container takes from a Secret or ConfigMap and cannot do without.
pub(crate) struct Reference {
    pub(crate) to: ObjectKey,
    /// The entry; `None` where it takes whatever there is.
    pub(crate) entry: Option<String>,
    /// The variable that the entry's value goes into; empty for a file.
    pub(crate) variable: String,
    pub(crate) place: Place,
}

impl Reference {
    /// All references of a workload. Which entries a source must have that is taken as a whole is found out only where it is in no file.
    pub(crate) fn all_of(set: &Index<'_>, workload: &Workload<'_>) -> Vec<Reference> {
        let mut found = Vec::new();
        for container in workload.containers() {
            variables(set, &container, &mut found);
        }
        let object = workload.object;
        for (at, volume) in object.items_at(&format!("{}/volumes", workload.pod_spec())) {
            let projected = object.items_at(&format!("{at}/projected/sources"));
            for (at, source) in std::iter::once((at, volume)).chain(projected) {
                for (kind, field, name) in
                    [("Secret", "secret", "secretName"), ("Secret", "secret", "name"), ("ConfigMap", "configMap", "name")]
                {
                    let Some(name) = source[field][name].as_str().filter(|_| source[field]["optional"] != true) else { continue };
                    let (to, place) = (key(kind, object.namespace(), name), object.place_of(&format!("{at}/{field}")));
                    let put = |entry: Option<String>| Reference { to: to.clone(), entry, variable: String::new(), place: place.clone() };
                    let items = list(&source[field], "/items");
                    found.extend(items.iter().map(|item| put(item["key"].as_str().map(ToOwned::to_owned))));
                    if items.is_empty() {
                        found.push(put(None));
                        if set.get(&to).is_none() {
                            found.extend(files(set, workload, text(volume, "/name")).into_iter().map(|entry| put(Some(entry))));
                        }
                    }
                }
            }
        }
        found
    }
}

/// `env` and `envFrom`.
fn variables(set: &Index<'_>, container: &Container<'_>, found: &mut Vec<Reference>) {
    let object = container.workload.object;
    for (at, variable) in container.items("env") {
        for (kind, field) in [("Secret", "secretKeyRef"), ("ConfigMap", "configMapKeyRef")] {
            let source = &variable["valueFrom"][field];
            if let (Some(name), Some(entry), false) = (source["name"].as_str(), source["key"].as_str(), source["optional"] == true) {
                found.push(Reference {
                    to: key(kind, object.namespace(), name),
                    entry: Some(entry.to_owned()),
                    variable: text(variable, "/name").to_owned(),
                    place: object.place_of(&format!("{at}/valueFrom/{field}/name")),
                });
            }
        }
    }
    let mut wholes: Vec<(Reference, String)> = Vec::new();
    for (at, source) in container.items("envFrom") {
        for (kind, field) in [("Secret", "secretRef"), ("ConfigMap", "configMapRef")] {
            let Some(name) = source[field]["name"].as_str().filter(|_| source[field]["optional"] != true) else { continue };
            let place = object.place_of(&format!("{at}/{field}/name"));
            let to = key(kind, object.namespace(), name);
            wholes.push((Reference { to, entry: None, variable: String::new(), place }, text(source, "/prefix").to_owned()));
        }
    }
    let (missing, there): (Vec<_>, Vec<_>) = wholes.into_iter().partition(|(whole, _)| set.get(&whole.to).is_none());
    if !missing.is_empty() {
        let is_defined = |name: &str| {
            container.items("env").any(|(_, variable)| variable["name"] == name)
                || there.iter().any(|(whole, prefix)| {
                    name.strip_prefix(prefix.as_str()).is_some_and(|entry| set.get(&whole.to).is_some_and(|source| source.has_entry(entry)))
                })
        };
        let mut names = words::variables(&texts(set, container));
        // Bitnami's scripts, which are in the image, refuse to start without it.
        if container.image().repository.starts_with("bitnami") && !is_defined("ALLOW_EMPTY_PASSWORD") {
            names.insert(if container.image().base().contains("valkey") { "VALKEY_PASSWORD" } else { "REDIS_PASSWORD" }.to_owned());
        }
        for name in names.into_iter().filter(|name| !is_defined(name)) {
            let is_secret = mentions(&name, ANY);
            let fits =
                |(whole, prefix): &&(Reference, String)| name.starts_with(prefix.as_str()) && (whole.to.kind == "Secret") == is_secret;
            let source = missing.iter().find(fits).or_else(|| missing.iter().find(|(_, prefix)| name.starts_with(prefix.as_str())));
            if let Some((whole, prefix)) = source {
                let (to, place) = (whole.to.clone(), whole.place.clone());
                found.push(Reference { to, entry: Some(name[prefix.len()..].to_owned()), variable: name.clone(), place });
            }
        }
    }
    found.extend(missing.into_iter().chain(there).map(|(whole, _)| whole));
}

impl Object {
    /// Whether a Secret or ConfigMap has an entry of that name.
    pub(crate) fn has_entry(&self, entry: &str) -> bool {
        ["/data", "/stringData", "/binaryData"].iter().any(|field| map(&self.json, field).contains_key(entry))
    }
}

/// The files of a volume that its containers expect: by `subPath`, or because their words name them.
fn files(set: &Index<'_>, workload: &Workload<'_>, volume: &str) -> Vec<String> {
    let mut found = Vec::new();
    for container in workload.containers() {
        for (_, mount) in container.items("volumeMounts").filter(|(_, mount)| mount["name"] == volume) {
            if has(mount, "/subPath") {
                found.push(text(mount, "/subPath").trim_matches('/').to_owned());
            } else {
                found.extend(words::files(&texts(set, &container), text(mount, "/mountPath")));
            }
        }
    }
    // An entry's name is no path.
    found.retain(|name| !name.is_empty() && !name.contains('/'));
    found
}

/// Every text that a container is given: its own fields, and the files of ConfigMaps in its volumes.
fn texts<'d>(set: &Index<'d>, container: &Container<'d>) -> Vec<&'d str> {
    let mut found = Vec::new();
    every_text(container.json, &mut found);
    let object = container.workload.object;
    for (_, mount) in container.items("volumeMounts") {
        let Some((_, volume)) = container.workload.volume(text(mount, "/name")) else { continue };
        for source in std::iter::once(volume).chain(list(volume, "/projected/sources")) {
            if let Some(scripts) = set.get(&key("ConfigMap", object.namespace(), text(source, "/configMap/name"))) {
                found.extend(map(&scripts.json, "/data").values().filter_map(Value::as_str));
            }
        }
    }
    found
}
