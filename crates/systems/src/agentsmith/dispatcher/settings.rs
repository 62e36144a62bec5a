//! Reads the settings of the dispatcher, the example application of the built-in system
//! `agentsmith`, from environment variables.

use anyhow::{Context as _, bail};
use redis_conformance_plan::example_server::env_or_default;
use std::time::Duration;

#[derive(Clone, Debug)]
pub(crate) struct DispatcherSettings {
    /// `REDIS_URL`, such as `redis://redis:6379`.
    pub(crate) redis_url: String,
    /// `JOB_STREAM`: the key of a job's stream is this prefix, a colon and the job's id.
    pub(crate) stream_prefix: String,
    /// `JOB_GROUP`: the consumer group of each stream.
    pub(crate) consumer_group: String,
    /// `STREAM_TTL_SECONDS`. `None` if it is 0: streams then never expire.
    pub(crate) time_to_live: Option<Duration>,
    /// `RECONNECT`: whether the connection for the jobs' streams is opened again after it has
    /// broken.
    pub(crate) reconnect: bool,
    /// `LISTEN_AGAIN`: whether the dispatcher waits for jobs on the Redis list `inbox` again after
    /// that connection has broken.
    pub(crate) listen_again: bool,
    /// `HTTP_PORT`: the port of the HTTP API.
    pub(crate) http_port: u16,
}

impl DispatcherSettings {
    pub(crate) fn from_environment() -> anyhow::Result<Self> {
        let ttl_seconds: u64 = number_variable("STREAM_TTL_SECONDS", "7200")?;
        Ok(Self {
            redis_url: env_or_default("REDIS_URL", "redis://redis:6379"),
            stream_prefix: env_or_default("JOB_STREAM", "job"),
            consumer_group: env_or_default("JOB_GROUP", "agents"),
            time_to_live: (ttl_seconds > 0).then(|| Duration::from_secs(ttl_seconds)),
            reconnect: bool_variable("RECONNECT")?,
            listen_again: bool_variable("LISTEN_AGAIN")?,
            http_port: number_variable("HTTP_PORT", "8080")?,
        })
    }
}

/// Reads a variable that is `true` or `false`. The default is `true`.
fn bool_variable(name: &str) -> anyhow::Result<bool> {
    match env_or_default(name, "true").as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        other => bail!("{name} is {other:?}; it must be true or false"),
    }
}

fn number_variable<N: std::str::FromStr<Err: std::error::Error + Send + Sync + 'static>>(
    name: &str,
    default: &str,
) -> anyhow::Result<N> {
    let value = env_or_default(name, default);
    value.parse().with_context(|| format!("{name} is {value:?}, which is no number in its range"))
}
