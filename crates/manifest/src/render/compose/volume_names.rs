//! Works out the names that Docker gives to the volumes of a Compose project, and the names of the
//! PersistentVolumeClaims that stand for them.
//!
//! A Compose project is translated into Kubernetes objects, and each of its volumes becomes a
//! claim. `key` is a volume's key under the top-level `volumes` of the Compose file.

use super::{Project, VOLUME_ANNOTATION};
use crate::{
    ManifestSet,
    object::json::{map, text},
};
use serde_json::Value;
use std::collections::HashMap;

impl Project {
    /// Returns the name of a volume that has a `name` or is `external`. `None` if its name depends
    /// on that of the project.
    fn fixed_volume_name<'p>(&'p self, key: &'p str) -> Option<&'p str> {
        let definition = &self.model["volumes"][key];
        let explicit_name = definition["name"].as_str().or(definition["external"]["name"].as_str());
        if explicit_name.is_none() && definition["external"] == true {
            return Some(key);
        }
        explicit_name
    }

    /// Returns the name that Docker gives to the volume: its fixed name, or else `PROJECT_KEY`.
    fn name_on_host(&self, key: &str) -> String {
        match self.fixed_volume_name(key) {
            Some(name) => name.to_owned(),
            None => format!("{}_{key}", text(&self.model, "/name")),
        }
    }

    /// Returns the name of a volume on the host. It has no project prefix if the project's name is
    /// only a guess.
    pub(super) fn volume_name(&self, key: &str) -> String {
        if self.has_explicit_name {
            self.name_on_host(key)
        } else {
            self.fixed_volume_name(key).unwrap_or(key).to_owned()
        }
    }

    /// Returns a text that identifies a named volume on the host. If this text changes between two
    /// versions, the data is left behind.
    pub(super) fn volume_identity(&self, key: &str) -> String {
        let mut identity = format!("volume {}", self.name_on_host(key));
        for (option, value) in map(&self.model["volumes"][key], "/driver_opts") {
            // `o` holds the mount options.
            if option != "o" {
                identity.push_str(&format!(", {option} {value}"));
            }
        }
        identity
    }
}

/// Renames each claim in the `old` version of a project to the name that the same volume's claim
/// has in the `new` version. The names differ if only one of the versions names its project.
pub fn with_claim_names_of(new: &ManifestSet, mut old: ManifestSet) -> ManifestSet {
    let claim_names_by_volume: HashMap<&str, &str> = new
        .objects
        .iter()
        .filter_map(|claim| Some((claim.annotation(VOLUME_ANNOTATION)?, claim.name())))
        .collect();

    let mut new_names = HashMap::new();
    for claim in &mut old.objects {
        let Some(volume) = claim.annotation(VOLUME_ANNOTATION) else { continue };
        let Some(&new_name) = claim_names_by_volume.get(volume) else { continue };
        let old_name = std::mem::replace(&mut claim.json["metadata"]["name"], new_name.into());
        new_names.insert(old_name, new_name);
    }

    for workload in &mut old.objects {
        let volumes = workload.json.pointer_mut("/spec/template/spec/volumes");
        let Some(Value::Array(volumes)) = volumes else { continue };
        for volume in volumes {
            if let Some(claim_name) = volume.pointer_mut("/persistentVolumeClaim/claimName")
                && let Some(&new_name) = new_names.get(&*claim_name)
            {
                *claim_name = Value::from(new_name);
            }
        }
    }
    old
}
