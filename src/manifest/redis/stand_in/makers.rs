//! Objects of which an operator makes a Secret or ConfigMap: `SealedSecret`, `ExternalSecret`, `Certificate` and their like.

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
    /// It lists all of them: another one is a mistake of the team's.
    is_complete: bool,
    /// The Secret stays when this object is deleted.
    pub(crate) leaves_it: bool,
}

/// Kinds with the pointer to the name of what they make; where that is not written, it bears their own name.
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
        let mut found = BTreeMap::new();
        for (index, object) in set.objects.iter().enumerate() {
            let Some((_, pointer)) = NAMES.iter().find(|(kind, _)| *kind == object.kind()) else { continue };
            let name = object.str_at(pointer).filter(|name| !name.is_empty()).unwrap_or_else(|| object.name());
            let policy = text(&object.json, "/spec/target/creationPolicy");
            let may_have_more = ["/spec/dataFrom", "/spec/target/template/templateFrom"].iter().any(|field| has(&object.json, field))
                || matches!(policy, "Merge" | "None");
            let leaves_it = object.kind() == "Certificate" || matches!(policy, "Merge" | "None" | "Orphan");
            let is_complete =
                object.kind() == "SealedSecret" || object.kind() == "ExternalSecret" && !may_have_more && has(&object.json, "/spec/data");
            found.insert(key("Secret", object.namespace(), name), Self { index, entries: entries(object), is_complete, leaves_it });
        }
        found
    }

    /// Whether [`Self::all_of`] reads objects of this kind.
    pub(crate) fn knows(kind: &str) -> bool {
        NAMES.iter().any(|(known, _)| *known == kind)
    }

    pub(crate) fn may_make(&self, entry: &str) -> bool {
        !self.is_complete || self.entries.iter().any(|own| own == entry)
    }
}

fn entries(object: &Object) -> Vec<String> {
    if object.kind() == "Certificate" {
        return ["ca.crt", "tls.crt", "tls.key"].map(ToOwned::to_owned).to_vec();
    }
    let maps = ["/spec/encryptedData", "/spec/template/data", "/spec/target/template/data"];
    let named = maps.iter().flat_map(|field| map(&object.json, field).keys().cloned());
    named
        .chain(list(&object.json, "/spec/data").iter().map(|entry| text(entry, "/secretKey").to_owned()))
        .filter(|name| !name.is_empty())
        .collect()
}
