//! Objects of which an operator makes a Secret or ConfigMap: `SealedSecret`, `ExternalSecret`,
//! `Certificate` and their like.

use super::key;
use crate::manifest::{
    ManifestSet, Object, ObjectKey,
    object::json::{has, list, map, text},
};
use std::collections::BTreeMap;

/// An object that stands for one which an operator would make.
pub(crate) struct Maker {
    /// Its position in the set.
    pub(crate) index: usize,
    /// The entries that it lists.
    pub(super) entries: Vec<String>,
    /// It writes no other entries.
    lists_all: bool,
    /// It writes into a Secret that something else creates.
    only_adds: bool,
    /// The Secret stays when this object is deleted.
    pub(crate) leaves_it: bool,
}

/// Kinds with the pointer to the name of what they make; where that is not written, it bears their
/// own name.
const NAMES: &[(&str, &str)] = &[
    ("SealedSecret", "/spec/template/metadata/name"),
    ("ExternalSecret", "/spec/target/name"),
    ("Certificate", "/spec/secretName"),
    ("VaultStaticSecret", "/spec/destination/name"),
    ("VaultDynamicSecret", "/spec/destination/name"),
    ("InfisicalSecret", "/spec/managedSecretReference/secretName"),
    ("BitwardenSecret", "/spec/secretName"),
    ("DopplerSecret", "/spec/managedSecret/name"),
    ("OnePasswordItem", "/metadata/name"),
    ("AzureKeyVaultSecret", "/spec/output/secret/name"),
];

impl Maker {
    /// What the operators of a set would make, by its key.
    pub(crate) fn all_of(set: &ManifestSet) -> BTreeMap<ObjectKey, Self> {
        let mut found: BTreeMap<ObjectKey, Self> = BTreeMap::new();
        for (index, object) in set.objects.iter().enumerate() {
            let Some((_, pointer)) = NAMES.iter().find(|(kind, _)| *kind == object.kind()) else {
                continue;
            };
            let name = object
                .str_at(pointer)
                .filter(|name| !name.is_empty())
                .unwrap_or_else(|| object.name());
            let policy = text(&object.json, "/spec/target/creationPolicy");
            let may_have_more = ["/spec/dataFrom", "/spec/target/template/templateFrom"]
                .iter()
                .any(|field| has(&object.json, field));
            let only_adds = matches!(policy, "Merge" | "None");
            let leaves_it = object.kind() == "Certificate" || only_adds || policy == "Orphan";
            let lists_all = match object.kind() {
                "SealedSecret" => true,
                "ExternalSecret" => !may_have_more && has(&object.json, "/spec/data"),
                _ => false,
            };
            let secret = key("Secret", object.namespace(), name);
            let mut maker =
                Self { index, entries: entries(object), lists_all, only_adds, leaves_it };
            // Several may write into one Secret.
            if let Some(earlier) = found.remove(&secret) {
                maker.entries.extend(earlier.entries);
                maker.lists_all &= earlier.lists_all;
                maker.only_adds &= earlier.only_adds;
                if !earlier.leaves_it {
                    maker.index = earlier.index;
                    maker.leaves_it = false;
                }
            }
            found.insert(secret, maker);
        }
        found
    }

    /// Whether [`Self::all_of`] reads objects of this kind.
    pub(crate) fn knows(kind: &str) -> bool {
        NAMES.iter().any(|(known, _)| *known == kind)
    }

    /// Whether the Secret may have this entry, if no file has the Secret.
    pub(crate) fn may_make(&self, entry: &str) -> bool {
        self.only_adds || self.may_write(entry)
    }

    pub(super) fn may_write(&self, entry: &str) -> bool {
        !self.lists_all || self.lists(entry)
    }

    pub(crate) fn lists(&self, entry: &str) -> bool {
        self.entries.iter().any(|own| own == entry)
    }
}

fn entries(object: &Object) -> Vec<String> {
    if object.kind() == "Certificate" {
        return ["ca.crt", "tls.crt", "tls.key"].map(ToOwned::to_owned).to_vec();
    }
    let maps = ["/spec/encryptedData", "/spec/template/data", "/spec/target/template/data"];
    let named = maps.iter().flat_map(|field| map(&object.json, field).keys().cloned());
    named
        .chain(
            list(&object.json, "/spec/data")
                .iter()
                .map(|entry| text(entry, "/secretKey").to_owned()),
        )
        .filter(|name| !name.is_empty())
        .collect()
}
