//! Lets a kustomization build without the secret files that git ignores and a checkout lacks.
//!
//! The objects that these files would define are then missing from the build. They later get
//! made-up values, like any Secret that the manifests refer to but do not define.

use crate::{
    Object, Place,
    object::{files, json::text, pointer},
    render::{
        ignore::{is_missing_and_ignored, names_secrets},
        kustomization::Kustomization,
    },
};
use std::path::PathBuf;

/// The annotation that marks a generated object which lacks some of its entries. It is written as a
/// JSON pointer below `metadata`, without the leading slash.
const INCOMPLETE_ANNOTATION: &str = "annotations/redis-conformance.io~1incomplete";

/// An entry of a kustomization that names a missing secret file.
pub(crate) struct MissingSecretFile {
    /// The path as it is written in the entry.
    pub(crate) name: String,
    pub(crate) file: PathBuf,
    pub(crate) place: Place,
    /// The pointer to the entry.
    pointer: String,
    /// The pointer to the generator that has the entry. `None` for a resource or a patch.
    generator: Option<String>,
}

/// An entry of a kustomization that may name a secret file. Its fields are those of
/// [`MissingSecretFile`].
struct SecretEntry<'k> {
    name: &'k str,
    pointer: String,
    generator: Option<String>,
}

/// Returns the entries of a kustomization whose secret files are missing and ignored by git.
pub(crate) fn missing_files(kustomization: &Kustomization) -> Vec<MissingSecretFile> {
    let Kustomization { folder, object, root } = kustomization;
    let mut entries = secret_resources_and_patches(object);
    entries.extend(secret_generator_inputs(object));

    let mut missing = Vec::new();
    for SecretEntry { name, pointer: entry_pointer, generator } in entries {
        if !is_local_path(name) {
            continue;
        }
        let file = files::normalize_path(&folder.join(name));
        if is_missing_and_ignored(folder, &file, root) {
            let place = object.place_of(&entry_pointer);
            missing.push(MissingSecretFile {
                name: name.to_owned(),
                file,
                place,
                pointer: entry_pointer,
                generator,
            });
        }
    }
    missing
}

/// Returns the resources and patches whose names suggest secrets.
fn secret_resources_and_patches(kustomization: &Object) -> Vec<SecretEntry<'_>> {
    let fields = [("/resources", ""), ("/patchesStrategicMerge", ""), ("/patches", "/path")];

    let mut entries = Vec::new();
    for (field, path_in_entry) in fields {
        for (entry_pointer, entry) in kustomization.items_at(field) {
            let name = text(entry, path_in_entry);
            if names_secrets(name) {
                entries.push(SecretEntry { name, pointer: entry_pointer, generator: None });
            }
        }
    }
    entries
}

/// Returns all files of Secret generators, and the files of ConfigMap generators whose names
/// suggest secrets.
fn secret_generator_inputs(kustomization: &Object) -> Vec<SecretEntry<'_>> {
    let mut entries = Vec::new();
    for field in ["/secretGenerator", "/configMapGenerator"] {
        for (generator_pointer, _) in kustomization.items_at(field) {
            for (entry_pointer, name) in generator_inputs(kustomization, &generator_pointer) {
                if field == "/secretGenerator" || names_secrets(name) {
                    entries.push(SecretEntry {
                        name,
                        pointer: entry_pointer,
                        generator: Some(generator_pointer.clone()),
                    });
                }
            }
        }
    }
    entries
}

/// Returns the pointer to each entry of a generator that names a file, with the path in it.
fn generator_inputs<'k>(
    kustomization: &'k Object,
    generator_pointer: &str,
) -> Vec<(String, &'k str)> {
    let mut inputs = Vec::new();
    for field in ["envs", "files", "env"] {
        let field_pointer = format!("{generator_pointer}/{field}");
        let mut entries: Vec<_> = kustomization.items_at(&field_pointer).collect();
        // The field may hold one path instead of a list.
        if let Some(value) = kustomization.at(&field_pointer) {
            entries.push((field_pointer, value));
        }

        for (entry_pointer, entry) in entries {
            // The entry is `PATH` or `KEY=PATH`.
            let path = text(entry, "").rsplit('=').next().unwrap_or_default();
            inputs.push((entry_pointer, path));
        }
    }
    inputs
}

/// Whether an entry is a path, and neither a remote resource nor an inline patch.
fn is_local_path(entry: &str) -> bool {
    !entry.is_empty() && !entry.contains([':', '\n']) && !entry.starts_with("github.com")
}

/// Removes the entries that name missing secret files. Their generators stay, because patches may
/// name the generated objects.
pub(super) fn remove_missing_files(kustomization: &mut Kustomization) {
    // In reverse, so that a removal does not shift the entries that are still to be removed.
    for MissingSecretFile { pointer: entry_pointer, generator, .. } in
        missing_files(kustomization).into_iter().rev()
    {
        let json = &mut kustomization.object.json;
        pointer::remove(json, &entry_pointer);
        if let Some(generator) = generator {
            pointer::set(
                json,
                &format!("{generator}/options/{INCOMPLETE_ANNOTATION}"),
                "true".into(),
            );
            pointer::set(json, &format!("{generator}/options/disableNameSuffixHash"), true.into());
        }
    }
}

/// Whether a generator made the object without some of its files. A key that the object lacks for
/// that reason would look like a mistake in the manifests.
pub(super) fn is_incomplete(object: &Object) -> bool {
    pointer::get(&object.json["metadata"], &format!("/{INCOMPLETE_ANNOTATION}")).is_some()
}
