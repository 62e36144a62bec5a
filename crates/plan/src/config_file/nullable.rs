//! Reads a key without a value as an empty list or map. YAML reads it as null, also if only
//! comments stand below it.

use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;

pub(super) fn value<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

/// Reads a list in which each item may be empty too.
pub(super) fn items<'de, D, T>(deserializer: D) -> Result<Vec<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    let items: Vec<Option<T>> = value(deserializer)?;
    Ok(items.into_iter().map(Option::unwrap_or_default).collect())
}

/// Reads a map in which each entry may be empty too.
pub(super) fn entries<'de, D, K, V>(deserializer: D) -> Result<BTreeMap<K, V>, D::Error>
where
    D: Deserializer<'de>,
    K: Deserialize<'de> + Ord,
    V: Deserialize<'de> + Default,
{
    let entries: BTreeMap<K, Option<V>> = value(deserializer)?;
    Ok(entries.into_iter().map(|(key, entry)| (key, entry.unwrap_or_default())).collect())
}
