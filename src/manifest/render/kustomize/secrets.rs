//! Builds a kustomization without the files of secrets that git ignores. What they would define is
//! then in no file, and gets the usual stand-in.

use crate::manifest::{
    Object, Place,
    object::{files, json::text, pointer},
    render::{
        ignore::{is_left_out, names_secrets},
        kustomization::Kustomization,
    },
};
use std::path::PathBuf;

/// The annotation of a generated object that lacks some of its entries.
const INCOMPLETE: &str = "annotations/redis-conformance.io~1incomplete";

/// An entry that names such a file.
pub(in crate::manifest) struct Lacking {
    /// As the entry has it.
    pub(in crate::manifest) name: String,
    pub(in crate::manifest) file: PathBuf,
    pub(in crate::manifest) place: Place,
    at: String,
    /// The pointer to its generator.
    generator: Option<String>,
}

pub(in crate::manifest) fn lacking(
    Kustomization { folder, object, root }: &Kustomization,
) -> Vec<Lacking> {
    let mut entries = Vec::new();
    for (field, key) in [("/resources", ""), ("/patchesStrategicMerge", ""), ("/patches", "/path")]
    {
        entries.extend(
            object
                .items_at(field)
                .map(|(at, entry)| (at, text(entry, key), None))
                .filter(|(_, name, _)| names_secrets(name)),
        );
    }
    for field in ["/secretGenerator", "/configMapGenerator"] {
        for (generator, _) in object.items_at(field) {
            for list in ["envs", "files", "env"].map(|list| format!("{generator}/{list}")) {
                for (at, entry) in
                    object.items_at(&list).chain(object.at(&list).map(|one| (list.clone(), one)))
                {
                    let name = text(entry, "").rsplit('=').next().unwrap_or_default();
                    entries.extend(
                        (field == "/secretGenerator" || names_secrets(name))
                            .then(|| (at, name, Some(generator.clone()))),
                    );
                }
            }
        }
    }
    // The others are remote, or patches themselves.
    entries.retain(|(_, name, _)| {
        !name.is_empty() && !name.contains([':', '\n']) && !name.starts_with("github.com")
    });
    let lacking = |(at, name, generator): (String, &str, Option<String>)| {
        let file = files::normal(&folder.join(name));
        is_left_out(folder, &file, root).then(|| Lacking {
            name: name.to_owned(),
            file,
            place: object.place_of(&at),
            at,
            generator,
        })
    };
    entries.into_iter().filter_map(lacking).collect()
}

/// Takes these entries out. Their generators stay, because patches may name them.
pub(super) fn take_out(kustomization: &mut Kustomization) {
    for Lacking { at, generator, .. } in lacking(kustomization).into_iter().rev() {
        let json = &mut kustomization.object.json;
        pointer::remove(json, &at);
        if let Some(generator) = generator {
            pointer::set(json, &format!("{generator}/options/{INCOMPLETE}"), "true".into());
            pointer::set(json, &format!("{generator}/options/disableNameSuffixHash"), true.into());
        }
    }
}

/// Whether a generator made it without all of its files. A key that it lacks would look like a
/// mistake.
pub(super) fn is_incomplete(object: &Object) -> bool {
    pointer::get(&object.json["metadata"], &format!("/{INCOMPLETE}")).is_some()
}
