//! Reads the settings of the cache client from `appsettings.json` and environment variables.
//!
//! The cache client is the example application of the built-in system `aikernel`, whose design
//! document defines the layout of that file.

use super::{catalogue::ItemKind, connection_string::Servers};
use anyhow::{Context as _, bail};
use redis_conformance_plan::example_server::env_or_default;
use serde::Deserialize;
use std::fs;

#[derive(Clone, Debug)]
pub(crate) struct CacheClientSettings {
    /// The Redis servers and how to connect to them.
    pub(crate) servers: Servers,
    /// The TTLs of cached items and the threshold for compression.
    pub(crate) defaults: CacheDefaults,
    /// Whether and how hits and misses are published.
    pub(crate) metrics: MetricsSettings,
    /// `INVALIDATION`: whether the client deletes changed items from the cache.
    pub(crate) invalidates: bool,
    /// `HTTP_PORT`: the port of the HTTP API.
    pub(crate) http_port: u16,
}

/// The top level of `appsettings.json`. A real service has other sections too, which are ignored.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct AppSettings {
    caching: Caching,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Caching {
    redis: Servers,
    defaults: CacheDefaults,
    metrics: MetricsSettings,
}

/// The section `Caching.Defaults`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct CacheDefaults {
    resource_cache_ttl_seconds: u64,
    search_results_ttl_seconds: u64,
    version_history_ttl_seconds: u64,
    lineage_query_ttl_seconds: u64,
    relationship_cache_ttl_seconds: u64,
    enable_compression: bool,
    compression_threshold_bytes: usize,
}

impl CacheDefaults {
    /// Returns the TTL of this kind of item, in seconds.
    pub(crate) fn time_to_live(&self, kind: ItemKind) -> u64 {
        match kind {
            ItemKind::Resource => self.resource_cache_ttl_seconds,
            ItemKind::Search => self.search_results_ttl_seconds,
            ItemKind::History => self.version_history_ttl_seconds,
            ItemKind::Lineage => self.lineage_query_ttl_seconds,
            ItemKind::Relationship => self.relationship_cache_ttl_seconds,
        }
    }

    /// Whether a value of this size is compressed.
    pub(crate) fn compresses(&self, bytes: usize) -> bool {
        self.enable_compression && bytes > self.compression_threshold_bytes
    }
}

/// The section `Caching.Metrics`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct MetricsSettings {
    pub(crate) enabled: bool,
    pub(crate) publish_interval_seconds: u64,
    /// Whether hits and misses are reported for each kind of item.
    pub(crate) enable_detailed_metrics: bool,
}

impl CacheClientSettings {
    /// Reads and validates the file that `APPSETTINGS` names, and the other variables.
    pub(crate) fn read() -> anyhow::Result<Self> {
        let path = env_or_default("APPSETTINGS", "/app/appsettings.json");
        let text = fs::read_to_string(&path).with_context(|| format!("{path} cannot be read"))?;
        let file: AppSettings = serde_json::from_str(&text)
            .with_context(|| format!("{path} is not as the document has it"))?;
        let Caching { redis: mut servers, defaults, metrics } = file.caching;
        if metrics.publish_interval_seconds == 0 {
            bail!("{path}: PublishIntervalSeconds is 0");
        }

        // The variable overrides the file, because a password does not belong in a file that others
        // can read.
        let connection_string =
            env_or_default("REDIS_CONNECTION_STRING", &servers.connection_string);
        servers.apply_connection_string(&connection_string)?;

        let invalidation = match env_or_default("INVALIDATION", "lasting").as_str() {
            "never" => false,
            "lasting" => true,
            other => bail!("INVALIDATION is {other:?}; it must be never or lasting"),
        };
        let http_port = parse_variable("HTTP_PORT", "8080")?;
        Ok(Self { servers, defaults, metrics, invalidates: invalidation, http_port })
    }
}

fn parse_variable<T: std::str::FromStr<Err: std::error::Error + Send + Sync + 'static>>(
    name: &str,
    default: &str,
) -> anyhow::Result<T> {
    let value = env_or_default(name, default);
    value.parse().with_context(|| format!("{name} is {value:?}"))
}
