//! Objects of which an operator makes a Secret or ConfigMap: `SealedSecret`, `ExternalSecret`, `Certificate` and their like.

use super::{Draft, key};
use crate::manifest::{
    Object, ObjectKey,
    object::json::{list, map, text},
};
use std::collections::BTreeMap;

/// An object that stands for one which an operator would make.
pub(super) struct Maker {
    pub(super) index: usize,
    /// The entries that it lists.
    pub(super) entries: Vec<String>,
    /// It lists all of them: another one is a mistake of the team's.
    pub(super) is_complete: bool,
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

/// What the operators of a set would make, by its key.
pub(super) fn of(draft: &Draft<'_>) -> BTreeMap<ObjectKey, Maker> {
    let mut found = BTreeMap::new();
    for (index, object) in draft.set.objects.iter().enumerate() {
        let Some((_, pointer)) = NAMES.iter().find(|(kind, _)| *kind == object.kind()) else { continue };
        let name = object.str_at(pointer).filter(|name| !name.is_empty()).unwrap_or_else(|| object.name());
        let is_complete = object.kind() == "SealedSecret";
        found.insert(key("Secret", object.namespace(), name), Maker { index, entries: entries(object), is_complete });
    }
    found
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
