//! What the document's `appsettings.json` and the environment ask for.

use super::{catalogue::Kind, connection_string::Servers};
use crate::plan::example_server::variable;
use anyhow::{Context as _, bail};
use serde::Deserialize;
use std::fs;

/// The settings of this client.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// Where Redis is, and how patiently it is asked.
    pub(crate) servers: Servers,
    /// How long things are kept, and from which length on they are compressed.
    pub(crate) defaults: Defaults,
    /// The figures of hits and misses.
    pub(crate) metrics: Metrics,
    /// `INVALIDATION`: whether it takes out of the cache what has changed.
    pub(crate) invalidation: bool,
    /// `HTTP_PORT`.
    pub(crate) http_port: u16,
}

/// The file; a service has other sections too.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct File {
    caching: Caching,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
struct Caching {
    redis: Servers,
    defaults: Defaults,
    metrics: Metrics,
}

/// `Caching.Defaults`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct Defaults {
    resource_cache_ttl_seconds: u64,
    search_results_ttl_seconds: u64,
    version_history_ttl_seconds: u64,
    lineage_query_ttl_seconds: u64,
    relationship_cache_ttl_seconds: u64,
    enable_compression: bool,
    compression_threshold_bytes: usize,
}

impl Defaults {
    /// How many seconds a thing of that kind is kept.
    pub(crate) fn time_to_live(&self, kind: Kind) -> u64 {
        match kind {
            Kind::Resource => self.resource_cache_ttl_seconds,
            Kind::Search => self.search_results_ttl_seconds,
            Kind::History => self.version_history_ttl_seconds,
            Kind::Lineage => self.lineage_query_ttl_seconds,
            Kind::Relationship => self.relationship_cache_ttl_seconds,
        }
    }

    /// Whether a value of so many bytes is compressed.
    pub(crate) fn compresses(&self, bytes: usize) -> bool {
        self.enable_compression && bytes > self.compression_threshold_bytes
    }
}

/// `Caching.Metrics`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "PascalCase", deny_unknown_fields)]
pub(crate) struct Metrics {
    pub(crate) enabled: bool,
    pub(crate) publish_interval_seconds: u64,
    /// Hits and misses by kind.
    pub(crate) enable_detailed_metrics: bool,
}

impl Settings {
    /// Reads them all.
    pub(crate) fn read() -> anyhow::Result<Self> {
        let path = variable("APPSETTINGS", "/app/appsettings.json");
        let text = fs::read_to_string(&path).with_context(|| format!("{path} cannot be read"))?;
        let File { caching: Caching { redis: mut servers, defaults, metrics } } =
            serde_json::from_str(&text)
                .with_context(|| format!("{path} is not as the document has it"))?;
        if metrics.publish_interval_seconds == 0 {
            bail!("{path}: PublishIntervalSeconds is 0");
        }
        // The variable takes the string's place: nobody writes a password into a file that others
        // read.
        let connection_string = variable("REDIS_CONNECTION_STRING", &servers.connection_string);
        servers.take(&connection_string)?;
        Ok(Self {
            servers,
            defaults,
            metrics,
            invalidation: match variable("INVALIDATION", "lasting").as_str() {
                "never" => false,
                "lasting" => true,
                other => bail!("INVALIDATION is {other:?}; it must be never or lasting"),
            },
            http_port: parsed("HTTP_PORT", "8080")?,
        })
    }
}

fn parsed<T: std::str::FromStr<Err: std::error::Error + Send + Sync + 'static>>(
    name: &str,
    default: &str,
) -> anyhow::Result<T> {
    let value = variable(name, default);
    value.parse().with_context(|| format!("{name} is {value:?}"))
}
