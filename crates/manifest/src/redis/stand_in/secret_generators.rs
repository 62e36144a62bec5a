//! Recognizes the custom resources from which an operator creates a Secret, such as `SealedSecret`,
//! `ExternalSecret` and `Certificate`.
//!
//! Such a Secret is in no file, but it is not missing by mistake. An entry is one key of the
//! Secret.

use super::object_key;
use crate::{
    ManifestSet, Object, ObjectKey,
    object::json::{has, list, map, text},
};
use std::collections::BTreeMap;

/// A custom resource from which an operator would create a Secret. Several resources that write to
/// the same Secret are merged into one.
pub struct SecretGenerator {
    /// The resource's position in the set.
    pub index: usize,
    /// The entries of the Secret that the resource lists.
    pub(super) entries: Vec<String>,
    /// Whether the operator writes only the listed entries.
    lists_all: bool,
    /// Whether the operator writes into a Secret that something else creates.
    only_adds: bool,
    /// Whether the Secret stays when the resource is deleted.
    pub keeps_secret: bool,
}

/// The kinds of resources, each with the JSON pointer to the name of its Secret. If that field is
/// not set, the Secret has the name of the resource.
const SECRET_NAME_FIELDS: &[(&str, &str)] = &[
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

impl SecretGenerator {
    /// Returns all such resources of a set, by the key of the Secret that they create.
    pub fn find_all(set: &ManifestSet) -> BTreeMap<ObjectKey, Self> {
        let mut by_secret: BTreeMap<ObjectKey, Self> = BTreeMap::new();
        for (index, resource) in set.objects.iter().enumerate() {
            let Some(secret) = secret_key(resource) else { continue };
            let mut current = Self::new(index, resource);
            if let Some(earlier) = by_secret.remove(&secret) {
                current.merge(earlier);
            }
            by_secret.insert(secret, current);
        }
        by_secret
    }

    fn new(index: usize, resource: &Object) -> Self {
        let policy = text(&resource.json, "/spec/target/creationPolicy");
        let only_adds = matches!(policy, "Merge" | "None");
        let keeps_secret = resource.kind() == "Certificate" || only_adds || policy == "Orphan";
        Self {
            index,
            entries: listed_entries(resource),
            lists_all: lists_all_entries(resource),
            only_adds,
            keeps_secret,
        }
    }

    /// Adds an earlier resource that writes to the same Secret. If deleting the earlier resource
    /// deletes the Secret, the merged value takes that resource's position.
    fn merge(&mut self, earlier: Self) {
        self.entries.extend(earlier.entries);
        self.lists_all &= earlier.lists_all;
        self.only_adds &= earlier.only_adds;
        if !earlier.keeps_secret {
            self.index = earlier.index;
            self.keeps_secret = false;
        }
    }

    /// Whether [`Self::find_all`] reads objects of this kind.
    pub fn supports_kind(kind: &str) -> bool {
        SECRET_NAME_FIELDS.iter().any(|(known, _)| *known == kind)
    }

    /// Whether the Secret may have this entry, given that the Secret itself is in no file.
    pub(crate) fn may_provide(&self, entry: &str) -> bool {
        self.only_adds || self.may_write(entry)
    }

    /// Whether the operator may write this entry.
    pub(super) fn may_write(&self, entry: &str) -> bool {
        !self.lists_all || self.lists_entry(entry)
    }

    pub fn lists_entry(&self, entry: &str) -> bool {
        self.entries.iter().any(|listed| listed == entry)
    }
}

/// Returns the Secret that an operator creates from this resource, or `None` for any other kind.
fn secret_key(resource: &Object) -> Option<ObjectKey> {
    let (_, pointer) = SECRET_NAME_FIELDS.iter().find(|(kind, _)| *kind == resource.kind())?;
    let name = match resource.str_at(pointer) {
        None | Some("") => resource.name(),
        Some(name) => name,
    };
    Some(object_key("Secret", resource.namespace(), name))
}

fn lists_all_entries(resource: &Object) -> bool {
    match resource.kind() {
        "SealedSecret" => true,
        "ExternalSecret" => {
            let may_have_more = has(&resource.json, "/spec/dataFrom")
                || has(&resource.json, "/spec/target/template/templateFrom");
            !may_have_more && has(&resource.json, "/spec/data")
        }
        _ => false,
    }
}

fn listed_entries(resource: &Object) -> Vec<String> {
    if resource.kind() == "Certificate" {
        return ["ca.crt", "tls.crt", "tls.key"].map(ToOwned::to_owned).to_vec();
    }

    let mut names: Vec<String> = Vec::new();
    for field in ["/spec/encryptedData", "/spec/template/data", "/spec/target/template/data"] {
        names.extend(map(&resource.json, field).keys().cloned());
    }
    for item in list(&resource.json, "/spec/data") {
        names.push(text(item, "/secretKey").to_owned());
    }
    names.retain(|name| !name.is_empty());
    names
}
