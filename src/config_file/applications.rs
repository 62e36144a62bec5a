//! The key `run-applications` of the config file. The released type `Config` cannot get a field for it.

use super::{Config, ConfigError, located, parse, text_of};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, IntoDeserializer as _, MapAccess, Visitor, value::MapAccessDeserializer},
};
use std::{fmt, path::Path};

/// The workloads that the config file lets run: empty for all, `None` for none.
pub(crate) fn run_applications(named: Option<&Path>) -> Result<Option<Vec<String>>, ConfigError> {
    let Some(path) = located(named) else { return Ok(None) };
    Ok(parse::<File>(&text_of(path)?, path)?.applications)
}

#[derive(Deserialize)]
#[serde(untagged, expecting = "`run-applications` is true, false or a list of workloads")]
enum Setting {
    All(bool),
    Named(Vec<String>),
}

/// The whole config file.
#[derive(Default)]
pub(super) struct File {
    pub(super) config: Config,
    applications: Option<Vec<String>>,
}

impl<'de> Deserialize<'de> for File {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Self::default())
    }
}

impl<'de> Visitor<'de> for File {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map of settings")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self, A::Error> {
        let mut others = OtherKeys { map, applications: None };
        let config = Config::deserialize(MapAccessDeserializer::new(&mut others))?;
        Ok(Self { config, applications: others.applications })
    }
}

/// Passes all other keys on. With `serde(flatten)`, unknown keys would pass and errors would lose their lines.
struct OtherKeys<A> {
    map: A,
    applications: Option<Vec<String>>,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for OtherKeys<A> {
    type Error = A::Error;

    fn next_key_seed<K: DeserializeSeed<'de>>(&mut self, seed: K) -> Result<Option<K::Value>, A::Error> {
        while let Some(key) = self.map.next_key::<String>()? {
            if key != "run-applications" {
                return seed.deserialize(key.into_deserializer()).map(Some);
            }
            self.applications = match self.map.next_value()? {
                Setting::All(is_on) => is_on.then(Vec::new),
                Setting::Named(names) => Some(names).filter(|names| !names.is_empty()),
            };
        }
        Ok(None)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, A::Error> {
        self.map.next_value_seed(seed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("true", Some(""))]
    #[case("[worker, shop/db]", Some("worker shop/db"))]
    #[case("false", None)]
    #[case::an_empty_list_allows_nothing("[]", None)]
    fn it_is_read_beside_the_other_keys(#[case] value: &str, #[case] expected: Option<&str>) {
        let file: File = parse(&format!("run-applications: {value}\nuses: {{redis: queue}}\n"), Path::new("c.yaml")).expect("valid");
        assert_eq!((file.applications.map(|names| names.join(" ")).as_deref(), file.config.uses.len()), (expected, 1));
    }
}
