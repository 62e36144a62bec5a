//! Infers whether a Redis is used as a cache, a queue or a store.
//!
//! The evidence comes from its clients, its own settings and its name. The use decides which
//! findings matter: a cache may lose its data, for example, and a queue may not.
//!
//! A purpose is a use together with its evidence. A client's setting is "bundled" if the container
//! imports it with a whole env file, ConfigMap or Secret, so that it may not need the setting.

use super::{
    client::{BundledSetting, ClientContainer, ClientEvidence},
    destination::RedisNetwork,
};
use crate::{
    FactSource, ObjectKey, Place,
    redis::{
        job_libraries,
        roles::{
            Redis,
            clients::{configured::ConfiguredAddress, settings::ContainerSetting},
        },
    },
    words,
};
use redis_conformance_base::products;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The words that suggest each use, in the name of a setting or of a Redis.
const USE_WORDS: [(Use, &[&str]); 3] = [
    (
        Use::Cache,
        &["cache", "caching", "caches", "ratelimit", "ratelimiter", "limiter", "rate", "throttle"],
    ),
    (Use::Queue, &["queue", "queues", "broker", "jobs", "tasks"]),
    (Use::Store, &["session", "sessions"]),
];
/// Words in the name of a Redis that say nothing about its use.
const NEUTRAL_WORDS: [&str; 12] = [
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
/// Words in the names of settings for a broker that passes messages on and stores none.
const PUB_SUB_WORDS: [&str; 12] = [
    "broadcast",
    "channel",
    "channels",
    "pub",
    "publish",
    "pubsub",
    "realtime",
    "socket",
    "socketio",
    "websocket",
    "websockets",
    "ws",
];
/// Words in the names of settings that choose a backend.
const BACKEND_WORDS: [&str; 8] =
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

/// The use of a Redis, with the evidence for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RedisPurpose {
    pub kind: Use,
    pub origin: UseOrigin,
    /// The evidence as reports show it: `CELERY_BROKER_URL of service web (compose.yaml:6)`.
    pub evidence: String,
    /// Whether the evidence is a client's setting that names this Redis as the broker of its jobs.
    pub names_broker: bool,
}

/// The kind of evidence for a use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UseOrigin {
    /// The user states the use in the config file.
    Stated,
    /// A setting or the command of a client.
    Client,
    /// The settings of Redis itself.
    Settings,
    /// A job library or the name of a worker. No setting shows that the jobs are in this Redis.
    Dependency,
    /// The name of the Redis workload.
    Name,
}

impl RedisPurpose {
    /// Whether the user or a setting of a client states this use.
    pub(crate) fn is_explicit(&self) -> bool {
        matches!(self.origin, UseOrigin::Stated | UseOrigin::Client)
    }

    pub(crate) fn stated(redis_use: Use) -> Self {
        Self {
            kind: redis_use,
            origin: UseOrigin::Stated,
            evidence: "the config file says so".into(),
            names_broker: false,
        }
    }

    /// Returns how certain the use is.
    pub fn source(&self) -> FactSource {
        match self.origin {
            UseOrigin::Name => {
                FactSource::inferred(format!("Redis is a {}, as its name says", self.kind))
            }
            UseOrigin::Dependency => {
                FactSource::inferred("the application's job library uses this Redis")
            }
            UseOrigin::Stated | UseOrigin::Client | UseOrigin::Settings => FactSource::Written,
        }
    }

    fn inferred(redis_use: Use, origin: UseOrigin, evidence: &str, place: &Place) -> Self {
        let line = Place { column: 0, ..place.clone() };
        Self {
            kind: redis_use,
            origin,
            evidence: format!("{evidence} ({line})"),
            names_broker: false,
        }
    }
}

/// Prints the use and its evidence: `a queue: the config file says so`.
impl fmt::Display for RedisPurpose {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a {}: {}", self.kind, self.evidence)
    }
}

/// Returns the use that these words suggest. The name of a job library suggests a queue.
fn use_from_words(words: &[String]) -> Option<Use> {
    for (redis_use, known_words) in USE_WORDS {
        if words.iter().any(|word| known_words.contains(&word.as_str())) {
            return Some(redis_use);
        }
    }
    job_libraries::named_by(words).map(|_| Use::Queue)
}

fn has_worker_word(words: &[String]) -> bool {
    words.iter().any(|word| word == "worker" || word == "workers")
}

/// Returns the use that the name of a Redis suggests. The last meaningful word decides:
/// `page-cache` is a cache, while `jobs-portal-redis` is only the Redis of a portal.
fn use_from_name(name: &str) -> Option<Use> {
    let mut words = words(name);
    words.retain(|word| is_meaningful(word));

    // Read the words backwards for as long as each suggests a use. They must all agree, so
    // `queue-cache` suggests nothing.
    let trailing_uses: Vec<Use> = words.rchunks(1).map_while(use_from_words).collect();
    let last_use = *trailing_uses.first()?;
    trailing_uses.iter().all(|redis_use| *redis_use == last_use).then_some(last_use)
}

/// Whether a word in the name of a Redis may say something about its use.
fn is_meaningful(word: &str) -> bool {
    let is_number = word.parse::<u32>().is_ok();
    !(is_number || products::is_any_server(word) || NEUTRAL_WORDS.contains(&word))
}

/// Whether the value of a setting is `redis`, the address of a Redis, or a library that needs one.
fn chooses_redis(setting: &ContainerSetting) -> bool {
    let words = words(setting.known_value().unwrap_or_default());
    words.iter().any(|word| word == "sentinel" || products::starts_with_any_server(word))
        || job_libraries::named_by(&words).is_some()
}

/// Returns the use for which a setting such as `QUEUE_DRIVER` chooses a backend.
fn backend_use(setting: &ContainerSetting) -> Option<Use> {
    // A backend is chosen by a name such as `redis`. A value with a colon is an address instead.
    let has_plain_value = setting.known_value().is_some_and(|value| !value.contains(':'));
    if !setting.has_word(&BACKEND_WORDS) || !has_plain_value {
        return None;
    }
    use_from_words(&setting.words)
}

/// Whether a setting such as `QUEUE_DRIVER=database` keeps the jobs outside Redis.
fn chooses_other_queue(setting: &ContainerSetting) -> bool {
    let ends_with_backend =
        setting.words.last().is_some_and(|last| BACKEND_WORDS.contains(&last.as_str()));
    let chooses_queue_backend =
        ends_with_backend && setting.has_word(&["queue"]) && backend_use(setting).is_some();
    chooses_queue_backend && !chooses_redis(setting)
}

/// Whether a setting points to a message broker other than Redis.
fn is_other_broker(setting: &ContainerSetting) -> bool {
    let names_product = setting.has_word(&["amqp", "rabbitmq", "sqs"]);
    let may_be_broker_url = setting.has_word(&["broker"])
        && setting.known_value().is_none_or(|value| value.contains("://"));
    let has_amqp_url = setting.value.as_ref().is_some_and(|value| value.starts_with("amqp"));

    let is_broker = names_product || may_be_broker_url || has_amqp_url;
    is_broker && !chooses_redis(setting)
}

/// Whether the setting is about Redis and is written for this container, and not imported with a
/// whole env file, ConfigMap or Secret.
fn is_own_redis_setting(setting: &ContainerSetting) -> bool {
    !setting.is_bundled() && (setting.has_product_name() || chooses_redis(setting))
}

impl ConfiguredAddress<'_> {
    /// Returns the use that the first host name of the address suggests.
    fn use_of_host(&self) -> Option<Use> {
        if !self.is_certainly_redis {
            return None;
        }

        let (host, _) = self.address.hosts.first()?;
        use_from_name(host.split('.').next()?)
    }

    /// Returns the use that this address is dedicated to. If a client has both `CACHE_URL` and
    /// `REDIS_URL`, the first is dedicated to the cache, so the `current` address `REDIS_URL` is
    /// not for the cache.
    ///
    /// The name of the setting decides. Otherwise the host name does, as in `page-cache:6379`,
    /// unless the host of `current` suggests the same use.
    fn dedicated_use(&self, current: &ConfiguredAddress<'_>) -> Option<Use> {
        use_from_words(&self.setting.words)
            .or(self.use_of_host().filter(|redis_use| current.use_of_host() != Some(*redis_use)))
    }

    /// Whether the address has a host that is named like a cache, and is merely a word of a
    /// command, as in `wait-for-it page-cache:6379`. That is no evidence for a cache, and none
    /// against it.
    pub(super) fn only_mentions_a_cache(&self) -> bool {
        self.setting.name.is_empty() && self.use_of_host() == Some(Use::Cache)
    }
}

impl ClientContainer<'_> {
    /// Builds a purpose whose evidence is a statement about this client, such as "runs Celery".
    fn build_purpose(
        &self,
        redis_use: Use,
        origin: UseOrigin,
        statement: &str,
        place: &Place,
    ) -> RedisPurpose {
        let evidence = format!("{} {statement}", self.container.workload.object.report_name());
        RedisPurpose::inferred(redis_use, origin, &evidence, place)
    }

    fn purpose_from_setting(&self, redis_use: Use, setting: &ContainerSetting) -> RedisPurpose {
        self.build_purpose(
            redis_use,
            UseOrigin::Client,
            &format!("has {}", setting.name),
            &setting.place,
        )
    }

    /// Builds the purpose for a setting whose value is the address of Redis, or chooses Redis as a
    /// backend.
    fn purpose_from_choice(&self, redis_use: Use, setting: &ContainerSetting) -> RedisPurpose {
        let names_broker = redis_use == Use::Queue && self.is_broker_setting(setting);
        RedisPurpose { names_broker, ..self.purpose_from_setting(redis_use, setting) }
    }

    /// Whether the name of the setting says that it is for the broker. `CELERY_RESULT_BACKEND` and
    /// `JOBS_URL` only suggest a queue.
    fn is_broker_setting(&self, setting: &ContainerSetting) -> bool {
        let is_of_redis_library =
            job_libraries::named_by(&setting.words).is_some_and(|library| library.needs_redis);
        let is_for_jobs = is_of_redis_library || setting.has_word(&["broker", "queue", "queues"]);
        let has_jobs_elsewhere = self.settings.iter().any(chooses_other_queue);
        is_for_jobs && !has_jobs_elsewhere && !setting.has_word(&PUB_SUB_WORDS)
    }

    fn has_other_broker(&self) -> bool {
        self.settings.iter().any(is_other_broker)
    }

    /// Whether the client's job library may keep its jobs in Redis. It does not if a setting
    /// chooses another backend, or if another broker such as RabbitMQ is at hand. `needs_redis` is
    /// set for a library that works with no other broker.
    fn may_queue_in_redis(&self, network: &RedisNetwork<'_>, needs_redis: bool) -> bool {
        if self.settings.iter().any(chooses_other_queue) {
            return false;
        }
        if needs_redis {
            return true;
        }

        let namespace = self.container.workload.object.namespace();
        !self.has_other_broker() && !network.namespaces_with_rabbitmq.contains(namespace)
    }

    /// Returns a queue if the container's command starts the worker of a job library.
    fn queue_from_command(
        &self,
        network: &RedisNetwork<'_>,
        origin: UseOrigin,
    ) -> Option<RedisPurpose> {
        let items: Vec<_> =
            ["command", "args"].into_iter().flat_map(|field| self.container.items(field)).collect();
        let program_words: Vec<String> = items
            .iter()
            .filter_map(|(_, text)| text.as_str())
            .flat_map(str::split_whitespace)
            .filter(|word| !word.starts_with('-') && !word.contains('=') && !word.contains("://"))
            .flat_map(words)
            .collect();

        let library = job_libraries::named_by(&program_words)?;
        if !self.may_queue_in_redis(network, library.needs_redis) {
            return None;
        }

        let (first_pointer, _) = items.first()?;
        let place = self.container.workload.object.place_of(first_pointer);
        Some(self.build_purpose(Use::Queue, origin, &format!("runs {}", library.name), &place))
    }

    /// Returns the words in the names of the workload and of the container.
    fn name_words(&self) -> Vec<String> {
        let workload_name = self.container.workload.object.written_name();
        words(&format!("{workload_name} {}", self.container.name()))
    }

    /// Returns a queue if the client has a name such as `celery_worker` or `queue-worker`. A plain
    /// `worker` may take its work from anywhere.
    fn queue_from_name(&self, network: &RedisNetwork<'_>) -> Option<RedisPurpose> {
        let name = self.name_words();
        if name.iter().any(|word| OTHER_BROKERS.contains(&word.as_str())) {
            return None;
        }

        let library = job_libraries::named_by(&name);
        let is_queue_worker = has_worker_word(&name) && use_from_words(&name) == Some(Use::Queue);
        if library.is_none() && !is_queue_worker {
            return None;
        }

        let needs_redis = library.is_some_and(|library| library.needs_redis);
        if !self.may_queue_in_redis(network, needs_redis) {
            return None;
        }

        let place = &self.container.workload.object.place;
        Some(self.build_purpose(
            Use::Queue,
            UseOrigin::Dependency,
            "has the name of a worker",
            place,
        ))
    }

    /// Returns a queue if a dependency file of the client's source code lists a job library.
    fn queue_from_dependency_file(&self, network: &RedisNetwork<'_>) -> Option<RedisPurpose> {
        let (library, place) = self.container.workload.object.compose()?.job_library()?;
        if !self.may_queue_in_redis(network, library.needs_redis) {
            return None;
        }

        let statement = format!("is built with {}", library.name);
        Some(self.build_purpose(Use::Queue, UseOrigin::Dependency, &statement, place))
    }

    /// Returns how strongly the manifests show that this container uses Redis at all.
    pub(super) fn evidence(&self, network: &RedisNetwork<'_>) -> ClientEvidence {
        let object = self.container.workload.object;
        // The workload declares that it depends on a Redis, as with Compose's `depends_on`.
        if !network.compose_dependencies(object).is_empty() {
            return ClientEvidence::Written;
        }

        if self.settings.iter().any(is_own_redis_setting) || self.looks_like_worker(network) {
            return ClientEvidence::Likely;
        }
        ClientEvidence::Nothing
    }

    fn looks_like_worker(&self, network: &RedisNetwork<'_>) -> bool {
        self.container.workload.object.compose().is_some_and(|it| it.job_library().is_some())
            || has_worker_word(&self.name_words())
            || self.queue_from_name(network).is_some()
    }

    /// For a setting that the container imports with a whole env file, ConfigMap or Secret, returns
    /// what is needed to judge whether it really uses that setting. Returns `None` if the setting
    /// is written for this container alone.
    pub(super) fn describe_bundled_setting(
        &self,
        network: &RedisNetwork<'_>,
        setting: &ContainerSetting,
    ) -> Option<BundledSetting> {
        if !setting.is_bundled() {
            return None;
        }

        let service = self.container.workload.object.compose();
        let program = match service.and_then(|service| service.build.as_ref()) {
            Some(build) => build.dockerfile.to_string(),
            None => self.container.image().repository,
        };
        Some(BundledSetting {
            bundles: setting.bundles.clone(),
            program,
            evidence: self.evidence(network),
        })
    }

    /// Returns the purposes for which the client uses the address `configured`, which is one of its
    /// `all_addresses`. The result is empty if nothing shows a purpose.
    pub(super) fn purposes_of_address(
        &self,
        network: &RedisNetwork<'_>,
        configured: &ConfiguredAddress<'_>,
        all_addresses: &[ConfiguredAddress<'_>],
    ) -> Vec<RedisPurpose> {
        // A name such as `CACHE_URL` settles the question.
        if let Some(redis_use) = use_from_words(&configured.setting.words) {
            // With `CELERY_RESULT_BACKEND` in Redis and RabbitMQ as the broker, Redis is no queue.
            let holds_only_job_results = redis_use == Use::Queue
                && configured.setting.has_word(&["result", "results"])
                && self.has_other_broker();
            if holds_only_job_results {
                return Vec::new();
            }
            return vec![self.purpose_from_choice(redis_use, configured.setting)];
        }

        let mut purposes = Vec::new();
        for setting in &self.settings {
            purposes.extend(self.purpose_shown_by(network, setting));
        }

        let worker_queue = self
            .queue_from_command(network, UseOrigin::Client)
            .or_else(|| self.queue_from_name(network));
        purposes.extend(worker_queue);
        if purposes.is_empty() {
            purposes.extend(self.queue_from_dependency_file(network));
        }

        // If the client has another address for a use, such as `CACHE_URL`, that use does not
        // belong to this address.
        let dedicated_uses: Vec<Use> =
            all_addresses.iter().filter_map(|address| address.dedicated_use(configured)).collect();
        purposes.retain(|purpose| !dedicated_uses.contains(&purpose.kind));
        purposes
    }

    /// Returns the purpose that a setting shows by choosing Redis as a backend, or by being named
    /// after a job library.
    fn purpose_shown_by(
        &self,
        network: &RedisNetwork<'_>,
        setting: &ContainerSetting,
    ) -> Option<RedisPurpose> {
        if let Some(redis_use) = backend_use(setting)
            && chooses_redis(setting)
        {
            return Some(self.purpose_from_choice(redis_use, setting));
        }

        let library = job_libraries::named_by(&setting.words)?;
        self.may_queue_in_redis(network, library.needs_redis)
            .then(|| self.purpose_from_setting(Use::Queue, setting))
    }

    /// Finds the queue of a worker that has the address of Redis in its code. That Redis is the
    /// only one that the worker depends on, or else the only one in its namespace.
    pub(super) fn implied_queue(
        &self,
        network: &RedisNetwork<'_>,
    ) -> Option<(ObjectKey, RedisPurpose)> {
        let object = self.container.workload.object;
        let from_command = self.queue_from_command(network, UseOrigin::Dependency);
        let redis_dependencies = network.compose_dependencies(object);

        match (redis_dependencies.as_slice(), network.redis_in(object.namespace())) {
            ([redis], _) => {
                let purpose = from_command
                    .or_else(|| self.queue_from_name(network))
                    .or_else(|| self.queue_from_dependency_file(network))?;
                Some((redis.clone(), purpose))
            }
            ([], [only_redis]) => {
                // The worker declares no dependency on this Redis, so stronger evidence is needed:
                // its command or its name must have a job library, as `celery-worker` does.
                let names_library = job_libraries::named_by(&self.name_words()).is_some();
                let purpose = match from_command {
                    Some(purpose) => purpose,
                    None if names_library => self.queue_from_name(network)?,
                    None => return None,
                };
                Some((only_redis.server.id.workload.clone(), purpose))
            }
            _ => None,
        }
    }
}

/// Infers the use of a Redis. `purposes_by_address` has the result of [`ClientContainer::purposes_of_address`] for
/// each address that leads to it.
pub(super) fn infer(
    purposes_by_address: &[Vec<RedisPurpose>],
    redis: &Redis,
) -> Option<RedisPurpose> {
    // A queue or a store wins over a cache. Among those, prefer a use that a setting states, and
    // then a queue, and then its broker. `false` sorts first.
    let purpose_needing_data = purposes_by_address
        .iter()
        .flatten()
        .filter(|purpose| purpose.kind != Use::Cache)
        .min_by_key(|purpose| {
            (!purpose.is_explicit(), purpose.kind != Use::Queue, !purpose.names_broker)
        });
    if let Some(purpose) = purpose_needing_data {
        return Some(purpose.clone());
    }

    // Every known purpose is a cache now. But a client with a plain `REDIS_URL` has no known
    // purpose, and may need its data. The Redis then counts as a cache only if it looks like one
    // itself.
    let own_purpose = purpose_from_redis(redis);
    let all_purposes_are_known = purposes_by_address.iter().all(|purposes| !purposes.is_empty());
    let is_only_cache = all_purposes_are_known || own_purpose.as_ref().is_some_and(is_cache);
    if is_only_cache && let Some(cache) = purposes_by_address.iter().flatten().next() {
        return Some(cache.clone());
    }
    own_purpose
}

/// Returns a client's evidence for a cache, if every client and the Redis itself agree on that use.
/// A name alone is not enough, because a Redis that is called `cache` often holds jobs.
pub(super) fn evident_cache<'h>(
    purposes_by_address: &'h [Vec<RedisPurpose>],
    redis: &Redis,
) -> Option<&'h RedisPurpose> {
    let clients_agree = purposes_by_address
        .iter()
        .all(|purposes| !purposes.is_empty() && purposes.iter().all(is_cache));
    let redis_agrees =
        purpose_from_redis(redis).as_ref().is_some_and(is_cache) && !is_append_only(redis);
    if !clients_agree || !redis_agrees {
        return None;
    }
    purposes_by_address.iter().flatten().next()
}

fn is_cache(purpose: &RedisPurpose) -> bool {
    purpose.kind == Use::Cache
}

fn is_append_only(redis: &Redis) -> bool {
    let is_on_by_default = false;
    redis.server.config.is_on("appendonly", is_on_by_default)
}

/// Infers the use from the Redis alone. Its settings outweigh its name, unless the name says
/// "queue". A `jobs-redis` that evicts keys is a queue that may lose jobs, and must not pass as a
/// cache.
fn purpose_from_redis(redis: &Redis) -> Option<RedisPurpose> {
    let id = &redis.server.id;
    let from_name = |redis_use| {
        RedisPurpose::inferred(redis_use, UseOrigin::Name, "its name says so", &id.place)
    };
    match use_from_name(&id.workload.name) {
        Some(Use::Queue) => Some(from_name(Use::Queue)),
        // An append-only file contradicts the name, so the name does not count at all.
        Some(Use::Cache) if is_append_only(redis) => purpose_from_config(redis),
        redis_use => purpose_from_config(redis).or(redis_use.map(from_name)),
    }
}

/// Infers the use from the persistence and eviction settings of a Redis.
fn purpose_from_config(redis: &Redis) -> Option<RedisPurpose> {
    let config = &redis.server.config;
    let has_persistent_volume = redis.data.volume.outlives_the_pod();
    // These contradict each other: Redis is set up to keep its data, but loses it with the pod.
    if is_append_only(redis) && !has_persistent_volume {
        return None;
    }

    if let Some(policy) = config.value("maxmemory-policy")
        && policy.starts_with("allkeys")
    {
        let evidence = format!("its maxmemory-policy is {policy}");
        let place = &config.setting("maxmemory-policy")?.place;
        return Some(RedisPurpose::inferred(Use::Cache, UseOrigin::Settings, &evidence, place));
    }

    if is_append_only(redis) {
        let evidence = "it has an append-only file on a volume";
        let place = &config.setting("appendonly")?.place;
        return Some(RedisPurpose::inferred(Use::Store, UseOrigin::Settings, evidence, place));
    }

    // Redis writes snapshots by default, so only an explicit `save ""` can show a cache.
    let place = &config.setting("save")?.place;
    let may_keep_data = !config.saves().is_empty() || has_persistent_volume || redis.replicates;
    if may_keep_data || !redis.unknown_settings().is_empty() {
        return None;
    }
    let evidence = "it saves nothing and has no lasting volume";
    Some(RedisPurpose::inferred(Use::Cache, UseOrigin::Settings, evidence, place))
}
