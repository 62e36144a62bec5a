//! What the containers of a workload take from other objects, and whether the files supply it.

use super::{key, makers::Maker, words};
use crate::{
    base::redact::names::{ANY, mentions},
    manifest::{
        Container, Index, Object, ObjectKey, Place, Workload,
        object::json::{every_text, has, list, map, text},
    },
};
use serde_json::Value;
use std::collections::BTreeMap;

/// Something that a container takes from another object and cannot do without.
#[derive(Clone)]
pub(crate) struct Reference {
    pub(crate) to: ObjectKey,
    /// The entry; `None` where it takes whatever there is.
    pub(crate) entry: Option<String>,
    /// The variable that the entry's value goes into; empty for a file.
    pub(crate) variable: String,
    pub(crate) place: Place,
}

impl Reference {
    /// Those to Secrets and ConfigMaps. If a container takes the whole of one that is in no file,
    /// its entries are guessed.
    pub(crate) fn all_of(set: &Index<'_>, workload: &Workload<'_>) -> Vec<Self> {
        let mut found = Vec::new();
        for container in workload.containers() {
            variables(set, &container, &mut found);
        }
        for Mounted { whole, volume, items } in mounted(workload) {
            found.extend(items.iter().map(|item| whole.with_entry(text(item, "/key"))));
            if items.is_empty() {
                found.push(whole.clone());
                if set.get(&whole.to).is_none() {
                    found.extend(
                        files(set, workload, text(volume, "/name"))
                            .iter()
                            .map(|entry| whole.with_entry(entry)),
                    );
                }
            }
        }
        found
    }

    /// The entries that are mounted by `subPath`. The kubelet mounts an empty folder for one that
    /// is missing.
    pub(crate) fn by_sub_path(workload: &Workload<'_>) -> Vec<Self> {
        let mut found = Vec::new();
        for Mounted { whole, volume, items } in mounted(workload) {
            if items.is_empty() && volume["projected"].is_null() {
                let mounts = workload
                    .containers()
                    .flat_map(|container| list(container.json, "/volumeMounts"));
                let paths = mounts
                    .filter(|mount| mount["name"] == volume["name"])
                    .map(|mount| text(mount, "/subPath"));
                found.extend(
                    paths.filter(|path| is_entry_name(path)).map(|path| whole.with_entry(path)),
                );
            }
        }
        found
    }

    pub(crate) fn claims(workload: &Workload<'_>) -> Vec<Self> {
        let pointers =
            volumes(workload).map(|(at, _)| format!("{at}/persistentVolumeClaim/claimName"));
        pointers
            .filter_map(|pointer| {
                Self::named_at(workload.object, "PersistentVolumeClaim", &pointer)
            })
            .collect()
    }

    /// Whether the files supply it, themselves or through an operator. `None` if they say nothing
    /// about the object.
    pub(crate) fn is_met(
        &self,
        set: &Index<'_>,
        makers: &BTreeMap<ObjectKey, Maker>,
    ) -> Option<bool> {
        let entry = self.entry.as_deref();
        match (set.get(&self.to), makers.get(&self.to)) {
            (Some(object), Some(maker)) => {
                Some(entry.is_none_or(|entry| object.has_entry(entry) || maker.may_write(entry)))
            }
            (Some(object), None) => Some(entry.is_none_or(|entry| object.has_entry(entry))),
            (None, Some(maker)) => Some(entry.is_none_or(|entry| maker.may_make(entry))),
            (None, None) => None,
        }
    }

    fn named_at(owner: &Object, kind: &str, pointer: &str) -> Option<Self> {
        let to = key(kind, owner.namespace(), owner.str_at(pointer)?);
        Some(Self { to, entry: None, variable: String::new(), place: owner.place_of(pointer) })
    }

    fn with_entry(&self, entry: &str) -> Self {
        Self { entry: Some(entry.to_owned()), ..self.clone() }
    }
}

/// A Secret or ConfigMap in a volume.
struct Mounted<'s> {
    whole: Reference,
    volume: &'s Value,
    items: &'s [Value],
}

/// With their pointers. A claim template replaces a volume of its name.
fn volumes<'s>(workload: &Workload<'s>) -> impl Iterator<Item = (String, &'s Value)> {
    let all = workload.object.items_at(&format!("{}/volumes", workload.pod_spec()));
    all.filter(|(_, volume)| workload.claim_template(text(volume, "/name")).is_none())
}

fn mounted<'s>(workload: &Workload<'s>) -> Vec<Mounted<'s>> {
    const SOURCES: [(&str, &str, &str); 3] = [
        ("Secret", "secret", "secretName"),
        ("Secret", "secret", "name"),
        ("ConfigMap", "configMap", "name"),
    ];
    let mut found = Vec::new();
    for (at, volume) in volumes(workload) {
        let projected = workload.object.items_at(&format!("{at}/projected/sources"));
        for (at, holder) in std::iter::once((at, volume)).chain(projected) {
            for (kind, field, name) in SOURCES {
                let Some(source) = holder.get(field).filter(|source| source["optional"] != true)
                else {
                    continue;
                };
                let whole =
                    Reference::named_at(workload.object, kind, &format!("{at}/{field}/{name}"));
                found.extend(whole.map(|whole| Mounted {
                    whole,
                    volume,
                    items: list(source, "/items"),
                }));
            }
        }
    }
    found
}

fn is_entry_name(path: &str) -> bool {
    !path.is_empty() && !path.contains('/')
}

/// `env` and `envFrom`.
fn variables(set: &Index<'_>, container: &Container<'_>, found: &mut Vec<Reference>) {
    let object = container.workload.object;
    for (at, variable) in container.items("env") {
        for (kind, field) in [("Secret", "secretKeyRef"), ("ConfigMap", "configMapKeyRef")] {
            let source = &variable["valueFrom"][field];
            if let (Some(name), Some(entry), false) =
                (source["name"].as_str(), source["key"].as_str(), source["optional"] == true)
            {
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
            let Some(name) =
                source[field]["name"].as_str().filter(|_| source[field]["optional"] != true)
            else {
                continue;
            };
            let place = object.place_of(&format!("{at}/{field}/name"));
            let to = key(kind, object.namespace(), name);
            wholes.push((
                Reference { to, entry: None, variable: String::new(), place },
                text(source, "/prefix").to_owned(),
            ));
        }
    }
    let (missing, there): (Vec<_>, Vec<_>) =
        wholes.into_iter().partition(|(whole, _)| set.get(&whole.to).is_none());
    if !missing.is_empty() {
        let is_defined = |name: &str| {
            container.items("env").any(|(_, variable)| variable["name"] == name)
                || there.iter().any(|(whole, prefix)| {
                    name.strip_prefix(prefix.as_str()).is_some_and(|entry| {
                        set.get(&whole.to).is_some_and(|source| source.has_entry(entry))
                    })
                })
        };
        let mut names = words::variables(&texts(set, container));
        // Bitnami's scripts, which are in the image, refuse to start without it.
        if container.image().repository.starts_with("bitnami")
            && !is_defined("ALLOW_EMPTY_PASSWORD")
        {
            names.insert(
                if container.image().base().contains("valkey") {
                    "VALKEY_PASSWORD"
                } else {
                    "REDIS_PASSWORD"
                }
                .to_owned(),
            );
        }
        for name in names.into_iter().filter(|name| !is_defined(name)) {
            let is_secret = mentions(&name, ANY);
            let fits = |(whole, prefix): &&(Reference, String)| {
                name.starts_with(prefix.as_str()) && (whole.to.kind == "Secret") == is_secret
            };
            let source = missing
                .iter()
                .find(fits)
                .or_else(|| missing.iter().find(|(_, prefix)| name.starts_with(prefix.as_str())));
            if let Some((whole, prefix)) = source {
                let (to, place) = (whole.to.clone(), whole.place.clone());
                found.push(Reference {
                    to,
                    entry: Some(name[prefix.len()..].to_owned()),
                    variable: name.clone(),
                    place,
                });
            }
        }
    }
    found.extend(missing.into_iter().chain(there).map(|(whole, _)| whole));
}

impl Object {
    /// Whether a Secret or ConfigMap has an entry of that name.
    pub(crate) fn has_entry(&self, entry: &str) -> bool {
        ["/data", "/stringData", "/binaryData"]
            .iter()
            .any(|field| map(&self.json, field).contains_key(entry))
    }
}

/// The files of a volume that its containers expect: by `subPath`, or because their words name
/// them.
fn files(set: &Index<'_>, workload: &Workload<'_>, volume: &str) -> Vec<String> {
    let mut found = Vec::new();
    for container in workload.containers() {
        for (_, mount) in
            container.items("volumeMounts").filter(|(_, mount)| mount["name"] == volume)
        {
            if has(mount, "/subPath") {
                found.push(text(mount, "/subPath").trim_matches('/').to_owned());
            } else {
                found.extend(words::files(&texts(set, &container), text(mount, "/mountPath")));
            }
        }
    }
    found.retain(|name| is_entry_name(name));
    found
}

/// Every text that a container is given: its own fields, and the files of ConfigMaps in its
/// volumes.
fn texts<'d>(set: &Index<'d>, container: &Container<'d>) -> Vec<&'d str> {
    let mut found = Vec::new();
    every_text(container.json, &mut found);
    let object = container.workload.object;
    for (_, mount) in container.items("volumeMounts") {
        let Some((_, volume)) = container.workload.volume(text(mount, "/name")) else { continue };
        for source in std::iter::once(volume).chain(list(volume, "/projected/sources")) {
            if let Some(scripts) =
                set.get(&key("ConfigMap", object.namespace(), text(source, "/configMap/name")))
            {
                found.extend(map(&scripts.json, "/data").values().filter_map(Value::as_str));
            }
        }
    }
    found
}
