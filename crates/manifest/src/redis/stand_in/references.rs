//! Finds the references from a workload to Secrets, ConfigMaps and claims, and checks whether the
//! manifests satisfy them.
//!
//! An entry is one key of a Secret or ConfigMap. An object is "in no file" if the manifests refer
//! to it and do not define it.

use super::{object_key, secret_generators::SecretGenerator, words};
use crate::{
    Container, Object, ObjectIndex, ObjectKey, Place, Workload,
    object::json::{every_text, has, list, map, text},
};
use redis_conformance_base::redact::names::{ALL_SECRET_KINDS, mentions};
use serde_json::Value;
use std::collections::BTreeMap;

/// The ways in which a volume or a projected source names an object: the kind of the object, the
/// field of the source, and the field in it that holds the name.
const VOLUME_SOURCES: [(&str, &str, &str); 3] = [
    ("Secret", "secret", "secretName"),
    ("Secret", "secret", "name"),
    ("ConfigMap", "configMap", "name"),
];

/// A reference from a workload to an object, or to one of its entries, that is not optional.
#[derive(Clone)]
pub struct WorkloadReference {
    pub to: ObjectKey,
    /// `None` for a reference to the whole object.
    pub entry: Option<String>,
    /// The variable that gets the entry's value. Empty for a file.
    pub variable: String,
    pub place: Place,
}

impl WorkloadReference {
    /// Returns the references to Secrets and ConfigMaps. If a container takes a whole object that
    /// is in no file, the entries that it needs are guessed.
    pub fn for_workload(index: &ObjectIndex<'_>, workload: &Workload<'_>) -> Vec<Self> {
        let mut references = Vec::new();
        for container in workload.containers() {
            references.extend(env_references(&container));
            references.extend(env_from_references(index, &container));
        }

        for MountedSource { object_reference, volume, items } in mounted_sources(workload) {
            if !items.is_empty() {
                references.extend(
                    items.iter().map(|item| object_reference.with_entry(text(item, "/key"))),
                );
                continue;
            }

            references.push(object_reference.clone());
            if index.get(&object_reference.to).is_none() {
                let files = expected_files(index, workload, text(volume, "/name"));
                references.extend(files.iter().map(|file| object_reference.with_entry(file)));
            }
        }
        references
    }

    /// Returns the references to entries that are mounted with `subPath`. If such an entry is
    /// missing, the kubelet mounts an empty folder instead.
    pub(crate) fn by_sub_path(workload: &Workload<'_>) -> Vec<Self> {
        let mut references = Vec::new();
        for MountedSource { object_reference, volume, items } in mounted_sources(workload) {
            // With `items`, a file's name need not be that of an entry. In a projected volume, the
            // file may come from another of its sources.
            if !items.is_empty() || !volume["projected"].is_null() {
                continue;
            }

            let mounts =
                workload.containers().flat_map(|container| list(container.json, "/volumeMounts"));
            for mount in mounts {
                let sub_path = text(mount, "/subPath");
                if mount["name"] == volume["name"] && is_entry_name(sub_path) {
                    references.push(object_reference.with_entry(sub_path));
                }
            }
        }
        references
    }

    /// Returns the references to PersistentVolumeClaims.
    pub(crate) fn claims(workload: &Workload<'_>) -> Vec<Self> {
        volumes(workload)
            .map(|(at, _)| format!("{at}/persistentVolumeClaim/claimName"))
            .filter_map(|at| Self::named_at(workload.object, "PersistentVolumeClaim", &at))
            .collect()
    }

    /// Whether the manifests satisfy this reference, directly or through an operator. `generators`
    /// are the custom resources, such as an ExternalSecret, from which an operator creates a
    /// Secret.
    ///
    /// Returns `Some(false)` if the object exists and lacks the entry, and `None` if the manifests
    /// say nothing about the object.
    pub fn is_satisfied_by(
        &self,
        index: &ObjectIndex<'_>,
        generators: &BTreeMap<ObjectKey, SecretGenerator>,
    ) -> Option<bool> {
        let object = index.get(&self.to);
        let generator = generators.get(&self.to);
        if object.is_none() && generator.is_none() {
            return None;
        }
        let Some(entry) = self.entry.as_deref() else { return Some(true) };

        let has_entry = match object {
            Some(object) => {
                object.has_entry(entry)
                    || generator.is_some_and(|generator| generator.may_write(entry))
            }
            None => generator.is_some_and(|generator| generator.may_provide(entry)),
        };
        Some(has_entry)
    }

    /// Returns the reference to the whole object that `owner` names at `pointer`, or `None` if that
    /// field is not set.
    fn named_at(owner: &Object, kind: &str, pointer: &str) -> Option<Self> {
        let to = object_key(kind, owner.namespace(), owner.str_at(pointer)?);
        Some(Self { to, entry: None, variable: String::new(), place: owner.place_of(pointer) })
    }

    fn with_entry(&self, entry: &str) -> Self {
        Self { entry: Some(entry.to_owned()), ..self.clone() }
    }
}

impl Object {
    /// Whether a Secret or ConfigMap has an entry of that name.
    #[doc(hidden)]
    pub fn has_entry(&self, entry: &str) -> bool {
        ["/data", "/stringData", "/binaryData"]
            .iter()
            .any(|field| map(&self.json, field).contains_key(entry))
    }
}

/// A Secret or ConfigMap in a volume.
struct MountedSource<'s> {
    /// The reference to the whole object.
    object_reference: WorkloadReference,
    volume: &'s Value,
    /// The entries that the volume selects. Empty if it has all of them.
    items: &'s [Value],
}

/// Returns the volumes of a pod with their JSON pointers, except those that a claim template of the
/// same name replaces.
fn volumes<'s>(workload: &Workload<'s>) -> impl Iterator<Item = (String, &'s Value)> {
    let declared = workload.object.items_at(&format!("{}/volumes", workload.pod_spec()));
    declared.filter(|(_, volume)| workload.claim_template(text(volume, "/name")).is_none())
}

fn mounted_sources<'s>(workload: &Workload<'s>) -> Vec<MountedSource<'s>> {
    let mut sources = Vec::new();
    for (volume_pointer, volume) in volumes(workload) {
        // The object is named by the volume itself, or by each source of a projected volume.
        let projected = workload.object.items_at(&format!("{volume_pointer}/projected/sources"));
        for (at, holder) in std::iter::once((volume_pointer, volume)).chain(projected) {
            for (kind, field, name_field) in VOLUME_SOURCES {
                let Some(source) = holder.get(field) else { continue };
                if is_optional(source) {
                    continue;
                }

                let name_pointer = format!("{at}/{field}/{name_field}");
                if let Some(object_reference) =
                    WorkloadReference::named_at(workload.object, kind, &name_pointer)
                {
                    sources.push(MountedSource {
                        object_reference,
                        volume,
                        items: list(source, "/items"),
                    });
                }
            }
        }
    }
    sources
}

fn is_optional(source: &Value) -> bool {
    source["optional"] == true
}

fn is_entry_name(path: &str) -> bool {
    !path.is_empty() && !path.contains('/')
}

/// Returns the references in a container's `env`.
fn env_references(container: &Container<'_>) -> Vec<WorkloadReference> {
    let object = container.workload.object;

    let mut references = Vec::new();
    for (at, variable) in container.items("env") {
        for (kind, field) in [("Secret", "secretKeyRef"), ("ConfigMap", "configMapKeyRef")] {
            let source = &variable["valueFrom"][field];
            if !is_optional(source)
                && let Some(name) = source["name"].as_str()
                && let Some(entry) = source["key"].as_str()
            {
                references.push(WorkloadReference {
                    to: object_key(kind, object.namespace(), name),
                    entry: Some(entry.to_owned()),
                    variable: text(variable, "/name").to_owned(),
                    place: object.place_of(&format!("{at}/valueFrom/{field}/name")),
                });
            }
        }
    }
    references
}

/// An item of `envFrom`, which imports all entries of a Secret or ConfigMap as variables.
struct EnvImport {
    /// The reference to the whole object.
    object_reference: WorkloadReference,
    /// It is put before each entry to form the name of the variable.
    prefix: String,
}

impl EnvImport {
    /// Whether the imported object is in the set and defines this variable.
    fn defines(&self, index: &ObjectIndex<'_>, variable: &str) -> bool {
        let Some(entry) = variable.strip_prefix(self.prefix.as_str()) else { return false };
        index.get(&self.object_reference.to).is_some_and(|source| source.has_entry(entry))
    }
}

/// Returns the references in a container's `envFrom`. Before them come the guessed entries of the
/// objects that are in no file: if the container uses `$REDIS_PASSWORD` and nothing defines it, a
/// missing object must be meant to.
fn env_from_references(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
) -> Vec<WorkloadReference> {
    let (missing, present): (Vec<EnvImport>, Vec<EnvImport>) = env_imports(container)
        .into_iter()
        .partition(|import| index.get(&import.object_reference.to).is_none());

    let mut references = Vec::new();
    if !missing.is_empty() {
        let variables = undefined_variables(index, container, &present);
        references.extend(variables.into_iter().filter_map(|name| guess_source(name, &missing)));
    }
    references.extend(missing.into_iter().chain(present).map(|import| import.object_reference));
    references
}

fn env_imports(container: &Container<'_>) -> Vec<EnvImport> {
    let object = container.workload.object;

    let mut imports = Vec::new();
    for (at, source) in container.items("envFrom") {
        for (kind, field) in [("Secret", "secretRef"), ("ConfigMap", "configMapRef")] {
            let Some(name) = source[field]["name"].as_str() else { continue };
            if is_optional(&source[field]) {
                continue;
            }

            let object_reference = WorkloadReference {
                to: object_key(kind, object.namespace(), name),
                entry: None,
                variable: String::new(),
                place: object.place_of(&format!("{at}/{field}/name")),
            };
            imports
                .push(EnvImport { object_reference, prefix: text(source, "/prefix").to_owned() });
        }
    }
    imports
}

/// Returns the variables that a container uses, but that neither `env` nor these imports define.
fn undefined_variables(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    imports: &[EnvImport],
) -> Vec<String> {
    let is_defined = |name: &str| {
        container.items("env").any(|(_, variable)| variable["name"] == name)
            || imports.iter().any(|import| import.defines(index, name))
    };
    let mut names = words::variables(&container_texts(index, container));

    // Bitnami's scripts, which are in the image, refuse to start without a password.
    let image = container.image();
    if image.repository.starts_with("bitnami") && !is_defined("ALLOW_EMPTY_PASSWORD") {
        let is_valkey = image.base().contains("valkey");
        let password = if is_valkey { "VALKEY_PASSWORD" } else { "REDIS_PASSWORD" };
        names.insert(password.to_owned());
    }

    names.into_iter().filter(|name| !is_defined(name)).collect()
}

/// Guesses which of the imports should define a variable. A secret value preferably comes from a
/// Secret, and any other from a ConfigMap. Returns `None` if no prefix fits.
fn guess_source(variable: String, imports: &[EnvImport]) -> Option<WorkloadReference> {
    let candidates: Vec<&EnvImport> =
        imports.iter().filter(|import| variable.starts_with(import.prefix.as_str())).collect();
    let suggests_secret = mentions(&variable, ALL_SECRET_KINDS);
    let preferred_kind = if suggests_secret { "Secret" } else { "ConfigMap" };
    let preferred =
        candidates.iter().find(|import| import.object_reference.to.kind == preferred_kind);
    let import = preferred.or(candidates.first())?;

    let entry = variable[import.prefix.len()..].to_owned();
    Some(WorkloadReference { entry: Some(entry), variable, ..import.object_reference.clone() })
}

/// Returns the files that the containers expect in a volume: those that they mount with `subPath`,
/// and those that their command lines and scripts mention.
fn expected_files(index: &ObjectIndex<'_>, workload: &Workload<'_>, volume: &str) -> Vec<String> {
    let mut files = Vec::new();
    for container in workload.containers() {
        let mounts = container.items("volumeMounts").filter(|(_, mount)| mount["name"] == volume);
        for (_, mount) in mounts {
            if has(mount, "/subPath") {
                files.push(text(mount, "/subPath").trim_matches('/').to_owned());
            } else {
                let texts = container_texts(index, &container);
                files.extend(words::files(&texts, text(mount, "/mountPath")));
            }
        }
    }
    files.retain(|name| is_entry_name(name));
    files
}

/// Returns all strings in a container's fields, and the files of the ConfigMaps that it mounts.
fn container_texts<'d>(index: &ObjectIndex<'d>, container: &Container<'d>) -> Vec<&'d str> {
    let mut texts = Vec::new();
    every_text(container.json, &mut texts);

    let namespace = container.workload.object.namespace();
    for (_, mount) in container.items("volumeMounts") {
        let Some((_, volume)) = container.workload.volume(text(mount, "/name")) else { continue };
        for source in std::iter::once(volume).chain(list(volume, "/projected/sources")) {
            let config_map_key =
                object_key("ConfigMap", namespace, text(source, "/configMap/name"));
            if let Some(config_map) = index.get(&config_map_key) {
                texts.extend(map(&config_map.json, "/data").values().filter_map(Value::as_str));
            }
        }
    }
    texts
}
