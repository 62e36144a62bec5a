//! The key `systems` of the config file. An entry with only `documents` is for a built-in system.

use super::SystemPaths;
use serde::{Deserialize, Deserializer, de::Error as _};
use std::{collections::BTreeMap, path::PathBuf};

/// What the config file says about systems, by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Systems {
    pub(crate) own: BTreeMap<String, SystemPaths>,
    /// The Markdown files of each system that has an entry.
    pub(crate) documents: BTreeMap<String, Vec<PathBuf>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    features: Option<PathBuf>,
    manifests: Option<PathBuf>,
    #[serde(default)]
    documents: Vec<PathBuf>,
}

impl<'de> Deserialize<'de> for Systems {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut systems = Self::default();
        for (name, entry) in BTreeMap::<String, Entry>::deserialize(deserializer)? {
            match (entry.features, entry.manifests) {
                (Some(features), Some(manifests)) => drop(systems.own.insert(name.clone(), SystemPaths { features, manifests })),
                (None, None) if !entry.documents.is_empty() => {}
                (Some(_), None) => return Err(D::Error::missing_field("manifests")),
                (None, _) => return Err(D::Error::missing_field("features")),
            }
            systems.documents.insert(name, entry.documents);
        }
        Ok(systems)
    }
}
