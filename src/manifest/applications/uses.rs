//! Infers what a Redis is used for, from the settings of its clients and from its own.

use super::{
    configured::{Configured, REDIS},
    settings::Setting,
};
use crate::manifest::{Place, roles::Redis, words};
use serde::{Deserialize, Serialize};
use std::fmt;

/// Libraries that keep their jobs in Redis.
const LIBRARIES: [&str; 11] = ["sidekiq", "celery", "bull", "bullmq", "rq", "rqworker", "resque", "asynq", "dramatiq", "huey", "hangfire"];
/// The words that show each use in the name of a setting.
const WORDS: [(Use, &[&str]); 4] = [
    (Use::Cache, &["cache", "caching", "caches", "ratelimit", "ratelimiter", "limiter", "rate", "throttle"]),
    (Use::Queue, &LIBRARIES),
    (Use::Queue, &["queue", "queues", "broker", "jobs", "tasks"]),
    (Use::Store, &["session", "sessions"]),
];

/// What a Redis is used for. It decides which findings matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Use {
    /// It may lose its data. It needs bounded memory with eviction, and must come back by itself.
    Cache,
    /// It must not evict, and its jobs must survive a restart and a kill.
    Queue,
    /// It must not evict, and its data must survive every event.
    Store,
}

impl fmt::Display for Use {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

/// A use, and how it is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Purpose {
    pub(crate) kind: Use,
    pub(crate) origin: Origin,
    /// `CELERY_BROKER_URL of service web (compose.yaml:6)`.
    pub(crate) evidence: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Origin {
    Stated,
    Client,
    Settings,
}

impl Purpose {
    pub(crate) fn stated(kind: Use) -> Self {
        Self { kind, origin: Origin::Stated, evidence: "the config file says so".into() }
    }

    fn inferred(kind: Use, origin: Origin, what: &str, place: &Place) -> Self {
        Self { kind, origin, evidence: format!("{what} ({})", Place { column: 0, ..place.clone() }) }
    }
}

/// `a queue: the config file says so`.
impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a {}: {}", self.kind, self.evidence)
    }
}

fn named(setting: &Setting) -> Option<Use> {
    WORDS.iter().find(|(_, words)| setting.has_word(words)).map(|(kind, _)| *kind)
}

fn value_has(setting: &Setting, list: &[&str]) -> bool {
    setting.known().is_some_and(|value| words(value).iter().any(|word| list.contains(&word.as_str())))
}

/// What a client uses one address for; empty if nothing shows it. `all` are all its addresses.
pub(super) fn of_client(client: &str, configured: &Configured<'_>, all: &[Configured<'_>], settings: &[Setting]) -> Vec<Purpose> {
    let purpose = |kind, what: &str, place: &Place| Purpose::inferred(kind, Origin::Client, &format!("{client} {what}"), place);
    if let Some(kind) = named(configured.setting) {
        return vec![purpose(kind, &format!("has {}", configured.setting.name), &configured.setting.place)];
    }
    let has_other_broker = settings.iter().any(|setting| setting.has_word(&["broker", "amqp", "rabbitmq"]) && !value_has(setting, &REDIS));
    let hint = |setting: &Setting| {
        let is_choice = setting.known().is_some_and(|value| !value.contains(':'))
            && setting.has_word(&["driver", "store", "type", "backend", "connection", "adapter", "handler", "engine"]);
        let kind = named(setting).filter(|_| is_choice && (value_has(setting, &REDIS) || value_has(setting, &LIBRARIES)));
        let library = LIBRARIES.into_iter().find(|library| setting.name.is_empty() && value_has(setting, &[library]));
        let kind = kind.or(((library.is_some() || setting.has_word(&LIBRARIES)) && !has_other_broker).then_some(Use::Queue))?;
        let what = library.map_or_else(|| format!("has {}", setting.name), |library| format!("runs {library}"));
        // An address of its own says where that use is.
        all.iter().all(|other| named(other.setting) != Some(kind)).then(|| purpose(kind, &what, &setting.place))
    };
    settings.iter().filter_map(hint).collect()
}

/// `hints` has the result of [`of_client`] for each address that leads to the Redis.
pub(super) fn infer(hints: &[Vec<Purpose>], redis: &Redis) -> Option<Purpose> {
    let first = |kind| hints.iter().flatten().find(|purpose| purpose.kind == kind).cloned();
    // One client that may need its data outweighs those that do not.
    let cache = first(Use::Cache).filter(|_| hints.iter().all(|hints| !hints.is_empty()));
    first(Use::Queue).or_else(|| first(Use::Store)).or(cache).or_else(|| of_settings(redis))
}

/// Nobody needs the data of a Redis in a file such as `compose.test.yaml`.
pub(super) fn of_tests(redis: &Redis) -> Option<Purpose> {
    let place = &redis.server.id.place;
    let is_for_tests = words(place.file.file_name()?.to_str()?).iter().any(|word| ["test", "tests", "e2e", "ci"].contains(&word.as_str()));
    is_for_tests.then(|| Purpose::inferred(Use::Cache, Origin::Settings, "its Compose file is for tests", place))
}

fn of_settings(redis: &Redis) -> Option<Purpose> {
    let (config, is_lasting) = (&redis.server.config, redis.data.volume.outlives_the_pod());
    let purpose = |kind, what: &str, name| Some(Purpose::inferred(kind, Origin::Settings, what, &config.setting(name)?.place));
    match config.value("maxmemory-policy") {
        _ if config.is_on("appendonly", false) => {
            purpose(Use::Store, "it has an append-only file on a lasting volume", "appendonly").filter(|_| is_lasting)
        }
        Some(policy) if policy.starts_with("allkeys") => {
            purpose(Use::Cache, &format!("its maxmemory-policy is {policy}"), "maxmemory-policy")
        }
        _ => purpose(Use::Cache, "it saves nothing and has no lasting volume", "save")
            .filter(|_| config.saves().is_empty() && !is_lasting && !redis.replicates && redis.unknown_settings().is_empty()),
    }
}
