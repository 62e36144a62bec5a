//! Infers what a Redis is used for, from its clients, its name and its own settings.

use super::{
    client::{Bundled, Client, Evidence},
    destination::Network,
};
use crate::{
    base::products,
    manifest::{
        ObjectKey, Place, Source,
        redis::{
            job_libraries,
            roles::{
                Redis,
                clients::{configured::Configured, settings::Setting},
            },
        },
        words,
    },
};
use serde::{Deserialize, Serialize};
use std::fmt;

/// The words that show each use in the name of a setting or of a Redis.
const WORDS: [(Use, &[&str]); 3] = [
    (
        Use::Cache,
        &["cache", "caching", "caches", "ratelimit", "ratelimiter", "limiter", "rate", "throttle"],
    ),
    (Use::Queue, &["queue", "queues", "broker", "jobs", "tasks"]),
    (Use::Store, &["session", "sessions"]),
];
/// Words in the name of a Redis that say nothing of its use.
const NEUTRAL: [&str; 12] = [
    "master",
    "primary",
    "replica",
    "replicas",
    "slave",
    "node",
    "server",
    "service",
    "store",
    "db",
    "ha",
    "deployment",
];
/// Words in the name of a worker that takes its jobs from elsewhere.
const OTHER_BROKERS: [&str; 8] =
    ["amqp", "kafka", "nats", "pubsub", "rabbit", "rabbitmq", "servicebus", "sqs"];
/// Words in the names of settings that choose a backend.
const CHOICES: [&str; 8] =
    ["driver", "store", "type", "backend", "connection", "adapter", "handler", "engine"];

/// What a Redis is used for. It decides which findings matter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, schemars::JsonSchema)]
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
    /// A job library, or the name of a worker, of which no setting shows that it uses this Redis.
    Dependency,
    Name,
}

impl Purpose {
    /// Whether the user or a setting of a client says so.
    pub(crate) fn is_written(&self) -> bool {
        matches!(self.origin, Origin::Stated | Origin::Client)
    }

    pub(crate) fn stated(kind: Use) -> Self {
        Self { kind, origin: Origin::Stated, evidence: "the config file says so".into() }
    }

    pub(crate) fn source(&self) -> Source {
        match self.origin {
            Origin::Name => Source::inferred(format!("Redis is a {}, as its name says", self.kind)),
            Origin::Dependency => Source::inferred("the application's job library uses this Redis"),
            Origin::Stated | Origin::Client | Origin::Settings => Source::Written,
        }
    }

    fn inferred(kind: Use, origin: Origin, what: &str, place: &Place) -> Self {
        Self {
            kind,
            origin,
            evidence: format!("{what} ({})", Place { column: 0, ..place.clone() }),
        }
    }
}

/// `a queue: the config file says so`.
impl fmt::Display for Purpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a {}: {}", self.kind, self.evidence)
    }
}

fn named(words: &[String]) -> Option<Use> {
    let by_word = WORDS
        .iter()
        .find(|(_, known)| words.iter().any(|word| known.contains(&word.as_str())))
        .map(|(kind, _)| *kind);
    by_word.or_else(|| job_libraries::named_by(words).map(|_| Use::Queue))
}

fn has_worker(words: &[String]) -> bool {
    words.iter().any(|word| word == "worker" || word == "workers")
}

/// The last telling word decides: `page-cache` is a cache, and `jobs-portal-redis` is the Redis of a portal.
fn called(name: &str) -> Option<Use> {
    let mut words = words(name);
    words.retain(|word| {
        !products::is_any_server(word)
            && !NEUTRAL.contains(&word.as_str())
            && word.parse::<u32>().is_err()
    });
    let kinds: Vec<Use> = words.rchunks(1).map_while(named).collect();
    kinds.first().copied().filter(|first| kinds.iter().all(|kind| kind == first))
}

/// Whether a value is `redis`, its address, or a library that needs it.
fn chooses_redis(setting: &Setting) -> bool {
    let words = words(setting.known().unwrap_or_default());
    words.iter().any(|word| word == "sentinel" || products::starts_with_any_server(word))
        || job_libraries::named_by(&words).is_some()
}

/// The use for which a setting such as `QUEUE_DRIVER` chooses a backend.
fn choice(setting: &Setting) -> Option<Use> {
    let is_choice =
        setting.has_word(&CHOICES) && setting.known().is_some_and(|value| !value.contains(':'));
    is_choice.then(|| named(&setting.words))?
}

impl Configured<'_> {
    fn use_of_host(&self) -> Option<Use> {
        called(self.address.hosts.first()?.0.split('.').next()?).filter(|_| self.is_redis)
    }

    /// Whether it is a bare word of a command, as in `wait-for-it page-cache:6379`. That neither shows a cache nor speaks against one.
    pub(super) fn only_mentions_a_cache(&self) -> bool {
        self.setting.name.is_empty() && self.use_of_host() == Some(Use::Cache)
    }
}

impl Client<'_> {
    fn purpose(&self, kind: Use, origin: Origin, what: &str, place: &Place) -> Purpose {
        Purpose::inferred(
            kind,
            origin,
            &format!("{} {what}", self.container.workload.object.subject()),
            place,
        )
    }

    fn has_other_broker(&self) -> bool {
        self.settings.iter().any(|setting| {
            let is_broker = setting.has_word(&["amqp", "rabbitmq", "sqs"])
                || setting.has_word(&["broker"])
                    && setting.known().is_none_or(|value| value.contains("://"))
                || setting.value.as_ref().is_some_and(|value| value.starts_with("amqp"));
            is_broker && !chooses_redis(setting)
        })
    }

    /// Whether nothing shows that its job library keeps the jobs elsewhere.
    fn may_queue_in_redis(&self, network: &Network<'_>, needs_redis: bool) -> bool {
        let chooses_another = |setting: &Setting| {
            let is_last = setting.words.last().is_some_and(|last| CHOICES.contains(&last.as_str()));
            is_last
                && setting.has_word(&["queue"])
                && choice(setting).is_some()
                && !chooses_redis(setting)
        };
        let has_other = || {
            self.has_other_broker()
                || network.with_other_broker.contains(self.container.workload.object.namespace())
        };
        !self.settings.iter().any(chooses_another) && (needs_redis || !has_other())
    }

    /// The queue of the worker that its command starts.
    fn of_command(&self, network: &Network<'_>, origin: Origin) -> Option<Purpose> {
        let items: Vec<_> =
            ["command", "args"].into_iter().flat_map(|field| self.container.items(field)).collect();
        let arguments =
            items.iter().filter_map(|(_, text)| text.as_str()).flat_map(str::split_whitespace);
        let programs = arguments
            .filter(|word| !word.starts_with('-') && !word.contains('=') && !word.contains("://"));
        let library = job_libraries::named_by(&programs.flat_map(words).collect::<Vec<_>>())?;
        let place = self.container.workload.object.place_of(&items.first()?.0);
        self.may_queue_in_redis(network, library.needs_redis)
            .then(|| self.purpose(Use::Queue, origin, &format!("runs {}", library.name), &place))
    }

    /// The words in the names of its workload and its container.
    fn name(&self) -> Vec<String> {
        words(&format!(
            "{} {}",
            self.container.workload.object.written_name(),
            self.container.name()
        ))
    }

    /// The queue of a worker such as `celery_worker` or `queue-worker`. A plain `worker` may take its work from anywhere.
    fn of_name(&self, network: &Network<'_>) -> Option<Purpose> {
        let (name, object) = (self.name(), self.container.workload.object);
        let is_worker = match job_libraries::named_by(&name) {
            _ if name.iter().any(|word| OTHER_BROKERS.contains(&word.as_str())) => false,
            Some(library) => self.may_queue_in_redis(network, library.needs_redis),
            None => {
                has_worker(&name)
                    && named(&name) == Some(Use::Queue)
                    && self.may_queue_in_redis(network, false)
            }
        };
        is_worker.then(|| {
            self.purpose(Use::Queue, Origin::Dependency, "has the name of a worker", &object.place)
        })
    }

    pub(super) fn evidence(&self, network: &Network<'_>) -> Evidence {
        let object = self.container.workload.object;
        let is_own = |setting: &Setting| {
            !setting.is_bundled() && (setting.has_product_name() || chooses_redis(setting))
        };
        if !network.dependencies(object).is_empty() {
            Evidence::Written
        } else if self.settings.iter().any(is_own)
            || object.job_library().is_some()
            || has_worker(&self.name())
            || self.of_name(network).is_some()
        {
            Evidence::Likely
        } else {
            Evidence::Nothing
        }
    }

    /// `None` if the setting is written for this container.
    pub(super) fn bundled(&self, network: &Network<'_>, setting: &Setting) -> Option<Bundled> {
        setting.is_bundled().then(|| Bundled {
            bundles: setting.bundles.clone(),
            program: self
                .container
                .workload
                .object
                .dockerfile()
                .map_or_else(|| self.container.image().repository, ToString::to_string),
            evidence: self.evidence(network),
        })
    }

    fn of_dependency_file(&self, network: &Network<'_>) -> Option<Purpose> {
        let (library, place) = self.container.workload.object.job_library()?;
        let what = format!("is built with {}", library.name);
        self.may_queue_in_redis(network, library.needs_redis)
            .then(|| self.purpose(Use::Queue, Origin::Dependency, &what, place))
    }

    /// What it uses one address for; empty if nothing shows it. `all` are all its addresses.
    pub(super) fn uses(
        &self,
        network: &Network<'_>,
        configured: &Configured<'_>,
        all: &[Configured<'_>],
    ) -> Vec<Purpose> {
        let has = |kind, setting: &Setting| {
            self.purpose(kind, Origin::Client, &format!("has {}", setting.name), &setting.place)
        };
        if let Some(kind) = named(&configured.setting.words) {
            let has_only_results = kind == Use::Queue
                && configured.setting.has_word(&["result", "results"])
                && self.has_other_broker();
            return Vec::from_iter((!has_only_results).then(|| has(kind, configured.setting)));
        }
        let of_setting = |setting: &Setting| {
            let library = job_libraries::named_by(&setting.words)
                .filter(|library| self.may_queue_in_redis(network, library.needs_redis));
            Some(has(
                choice(setting)
                    .filter(|_| chooses_redis(setting))
                    .or(library.map(|_| Use::Queue))?,
                setting,
            ))
        };
        let of_worker = self.of_command(network, Origin::Client).or_else(|| self.of_name(network));
        let mut uses: Vec<Purpose> =
            self.settings.iter().filter_map(of_setting).chain(of_worker).collect();
        if uses.is_empty() {
            uses.extend(self.of_dependency_file(network));
        }
        // An address of its own says where that use is.
        let elsewhere = |other: &Configured<'_>| {
            named(&other.setting.words)
                .or(other.use_of_host().filter(|kind| configured.use_of_host() != Some(*kind)))
        };
        uses.retain(|purpose| all.iter().all(|other| elsewhere(other) != Some(purpose.kind)));
        uses
    }

    /// The queue of a worker whose address is in its code: the one Redis that it depends on, or else the only one.
    pub(super) fn implied_queue(&self, network: &Network<'_>) -> Option<(ObjectKey, Purpose)> {
        let (object, of_command) =
            (self.container.workload.object, self.of_command(network, Origin::Dependency));
        match (&network.dependencies(object)[..], network.redis_in(object.namespace())) {
            ([redis], _) => Some((
                redis.clone(),
                of_command
                    .or_else(|| self.of_name(network))
                    .or_else(|| self.of_dependency_file(network))?,
            )),
            // Only a job library points to Redis.
            ([], [only]) => {
                let has_library = |_: &Purpose| job_libraries::named_by(&self.name()).is_some();
                let purpose = of_command.or_else(|| self.of_name(network).filter(has_library))?;
                Some((only.server.id.workload.clone(), purpose))
            }
            _ => None,
        }
    }
}

/// `hints` has the result of [`Client::uses`] for each address that leads to the Redis.
pub(super) fn infer(hints: &[Vec<Purpose>], redis: &Redis) -> Option<Purpose> {
    let all = || hints.iter().flatten();
    let needed = all()
        .filter(|purpose| purpose.kind != Use::Cache)
        .min_by_key(|purpose| (!purpose.is_written(), purpose.kind != Use::Queue));
    let own = of_redis(redis);
    // One client that may need its data outweighs those that do not, unless the Redis itself looks
    // like a cache.
    let is_only_cache = hints.iter().all(|hints| !hints.is_empty())
        || own.as_ref().is_some_and(|own| own.kind == Use::Cache);
    needed.or(all().next().filter(|_| is_only_cache)).cloned().or(own)
}

/// The setting of a client, if every client, and the Redis itself, shows a cache. A name alone does not: many a `cache` holds jobs.
pub(super) fn evident_cache<'h>(hints: &'h [Vec<Purpose>], redis: &Redis) -> Option<&'h Purpose> {
    let is_cache = |purpose: &Purpose| purpose.kind == Use::Cache;
    let clients_agree = hints.iter().all(|hints| !hints.is_empty() && hints.iter().all(is_cache));
    let redis_agrees = of_redis(redis).as_ref().is_some_and(is_cache)
        && !redis.server.config.is_on("appendonly", false);
    hints.iter().flatten().next().filter(|_| clients_agree && redis_agrees)
}

/// Its settings outweigh its name, unless they would lose the jobs of a queue.
fn of_redis(redis: &Redis) -> Option<Purpose> {
    let id = &redis.server.id;
    let by_name = |kind| Purpose::inferred(kind, Origin::Name, "its name says so", &id.place);
    match called(&id.workload.name) {
        Some(Use::Queue) => Some(by_name(Use::Queue)),
        Some(Use::Cache) if redis.server.config.is_on("appendonly", false) => of_settings(redis),
        kind => of_settings(redis).or(kind.map(by_name)),
    }
}

fn of_settings(redis: &Redis) -> Option<Purpose> {
    let (config, is_lasting) = (&redis.server.config, redis.data.volume.outlives_the_pod());
    let purpose = |kind, what: &str, name| {
        Some(Purpose::inferred(kind, Origin::Settings, what, &config.setting(name)?.place))
    };
    let appends = config.is_on("appendonly", false);
    match config.value("maxmemory-policy") {
        _ if appends && !is_lasting => None,
        Some(policy) if policy.starts_with("allkeys") => {
            purpose(Use::Cache, &format!("its maxmemory-policy is {policy}"), "maxmemory-policy")
        }
        _ if appends => {
            purpose(Use::Store, "it has an append-only file on a lasting volume", "appendonly")
        }
        _ => {
            purpose(Use::Cache, "it saves nothing and has no lasting volume", "save").filter(|_| {
                config.saves().is_empty()
                    && !is_lasting
                    && !redis.replicates
                    && redis.unknown_settings().is_empty()
            })
        }
    }
}
