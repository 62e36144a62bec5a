//! The key `systems` of the config file. An entry with only `documents` is for a built-in system.

use super::{ConfigError, SystemPaths, located, parse, text_of};
use serde::{Deserialize, Deserializer, de::Error as _};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    features: Option<PathBuf>,
    manifests: Option<PathBuf>,
    #[serde(default)]
    documents: Vec<PathBuf>,
}

/// The user's own systems.
pub(super) fn own<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, SystemPaths>, D::Error> {
    let paths = |(name, entry): (String, Entry)| match (entry.features, entry.manifests) {
        (Some(features), Some(manifests)) => Some(Ok((name, SystemPaths { features, manifests }))),
        (None, None) if !entry.documents.is_empty() => None,
        (Some(_), None) => Some(Err(D::Error::missing_field("manifests"))),
        (None, _) => Some(Err(D::Error::missing_field("features"))),
    };
    BTreeMap::<String, Entry>::deserialize(deserializer)?.into_iter().filter_map(paths).collect()
}

/// The Markdown files of each system. The released types `Config` and `SystemPaths` cannot get a field for them.
pub(crate) fn documents(named: Option<&Path>) -> Result<BTreeMap<String, Vec<PathBuf>>, ConfigError> {
    #[derive(Default, Deserialize)]
    #[serde(default)]
    struct File {
        systems: BTreeMap<String, Entry>,
    }
    let Some(path) = located(named) else { return Ok(BTreeMap::new()) };
    let file: File = parse(&text_of(path)?, path)?;
    let resolved = |entry: Entry| entry.documents.iter().map(|document| path.with_file_name("").join(document)).collect();
    Ok(file.systems.into_iter().map(|(name, entry)| (name, resolved(entry))).collect())
}
