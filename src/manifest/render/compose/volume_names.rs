//! The names that Docker gives to the volumes of a project, and those of the claims that stand for
//! them.

use super::{Project, VOLUME};
use crate::manifest::{
    ManifestSet,
    object::json::{map, text},
};
use serde_json::Value;
use std::collections::HashMap;

impl Project {
    /// The name that a volume has in any project.
    fn fixed_volume_name<'p>(&'p self, key: &'p str) -> Option<&'p str> {
        let definition = &self.model["volumes"][key];
        let named = definition["name"].as_str().or(definition["external"]["name"].as_str());
        named.or((definition["external"] == true).then_some(key))
    }

    fn name_on_host(&self, key: &str) -> String {
        self.fixed_volume_name(key)
            .map_or_else(|| format!("{}_{key}", text(&self.model, "/name")), str::to_owned)
    }

    /// The name of a volume on the host, as far as the files decide it.
    pub(super) fn volume_name(&self, key: &str) -> String {
        if self.is_named {
            self.name_on_host(key)
        } else {
            self.fixed_volume_name(key).unwrap_or(key).to_owned()
        }
    }

    /// Which volume of the host a named volume is. A change of this text leaves the data behind.
    pub(super) fn volume(&self, key: &str) -> String {
        let options = map(&self.model["volumes"][key], "/driver_opts")
            .iter()
            .filter(|(option, _)| *option != "o");
        let options = options.map(|(option, value)| format!(", {option} {value}"));
        [format!("volume {}", self.name_on_host(key))].into_iter().chain(options).collect()
    }
}

/// The old set, in which each claim has the name that its volume has in the new one. The names
/// differ if only one version names its project.
pub(crate) fn with_claim_names_of(new: &ManifestSet, mut old: ManifestSet) -> ManifestSet {
    let by_volume: HashMap<&str, &str> = new
        .objects
        .iter()
        .filter_map(|claim| Some((claim.annotation(VOLUME)?, claim.name())))
        .collect();
    let mut renamed = HashMap::new();
    for claim in &mut old.objects {
        if let Some(&name) = claim.annotation(VOLUME).and_then(|volume| by_volume.get(volume)) {
            renamed
                .insert(std::mem::replace(&mut claim.json["metadata"]["name"], name.into()), name);
        }
    }
    let volumes = old.objects.iter_mut().filter_map(|object| {
        object.json.pointer_mut("/spec/template/spec/volumes")?.as_array_mut()
    });
    for name in volumes
        .flatten()
        .filter_map(|volume| volume.pointer_mut("/persistentVolumeClaim/claimName"))
    {
        if let Some(&new) = renamed.get(name) {
            *name = Value::from(new);
        }
    }
    old
}
