//! Tells for `init` which guarantees will get a verdict, and what the others lack.

use redis_conformance_images::{Programs, is_without_registries};
use redis_conformance_plan::{
    built_in::BuiltIn,
    config_file::Config,
    spec::{Guarantee, Property},
};
use redis_conformance_report::plural;
use redis_conformance_scenario::steps::phrase::lacks_promtool;
use redis_conformance_verdicts::id_order;
use std::{collections::BTreeMap, fmt::Write as _};

/// What a guarantee needs for a verdict, beyond Redis and its manifests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Need {
    Scenario,
    Connection,
    Promtool,
    ExampleApi,
    ServerImage,
    RedisImage,
}

impl Need {
    /// Returns the first need of a guarantee of a built-in system.
    pub(super) fn of_built_in(system: &BuiltIn, guarantee: &Guarantee) -> Option<Self> {
        let steps = || guarantee.scenarios.iter().flat_map(|scenario| &scenario.steps);
        if system.example_api_guarantees.contains(&guarantee.id.as_str()) {
            Some(Self::ExampleApi)
        } else if steps().any(|step| Property::StartsBackend.applies_to(step)) {
            Some(Self::ServerImage)
        } else if steps().any(lacks_promtool) {
            Some(Self::Promtool)
        } else {
            None
        }
    }

    /// Returns the need of every guarantee of a Redis whose image cannot run: it has no stand-in,
    /// and may not be pulled.
    pub(super) fn of_redis_image(image: &str, config: &Config) -> Option<Self> {
        let cannot_run = is_without_registries()
            && Programs::new(config.built_ins, &config.images).image(image).is_err();
        cannot_run.then_some(Self::RedisImage)
    }

    fn description(self) -> &'static str {
        match self {
            Self::Scenario => "a scenario in place of the draft",
            Self::Connection => "connections that a test can try; `verify` says what is unknown",
            Self::Promtool => "promtool, which is not installed",
            Self::ExampleApi => "an application with the HTTP API of our example",
            Self::ServerImage => "the images of your servers, from a registry or from Docker",
            Self::RedisImage => "the image of your Redis, or a program for it under `images:`",
        }
    }
}

/// Counts the guarantees without a need, and lists the others by what they need. Each entry of
/// `guarantees` has an id.
pub(super) fn summary(guarantees: &[(String, Option<Need>)]) -> String {
    let mut ids_by_need: BTreeMap<Need, Vec<&str>> = BTreeMap::new();
    for (id, need) in guarantees {
        if let Some(need) = need {
            ids_by_need.entry(*need).or_default().push(id);
        }
    }

    let total = plural(guarantees.len(), "guarantee");
    if ids_by_need.is_empty() {
        return format!("{total} will get a verdict.");
    }
    let ready = guarantees.iter().filter(|(_, need)| need.is_none()).count();
    let mut text = format!(
        "{ready} of {total} will get a verdict. `verify` exits with 4 until the others are exempt \
         or have:"
    );
    for (need, mut ids) in ids_by_need {
        ids.sort_by_cached_key(|id| id_order(id));
        let _ = write!(text, "\n  {}: {}", ids.join(", "), need.description());
    }
    text
}
