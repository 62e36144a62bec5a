//! What the environment asks for.

use crate::plan::example_server::variable;
use anyhow::{Context as _, bail};
use std::time::Duration;

/// The settings of this dispatcher.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    /// `redis://redis:6379`.
    pub(crate) redis_url: String,
    /// `JOB_STREAM`: a job's stream is this, a colon and its id.
    pub(crate) stream: String,
    /// `JOB_GROUP`.
    pub(crate) group: String,
    /// `STREAM_TTL_SECONDS`; none for 0.
    pub(crate) time_to_live: Option<Duration>,
    /// `RECONNECT`.
    pub(crate) reconnect: bool,
    /// `LISTEN_AGAIN`: it waits for jobs again after a broken connection.
    pub(crate) listen_again: bool,
    /// `HTTP_PORT`.
    pub(crate) http_port: u16,
}

impl Settings {
    /// Reads them all.
    pub(crate) fn from_environment() -> anyhow::Result<Self> {
        let seconds: u64 = number("STREAM_TTL_SECONDS", "7200")?;
        Ok(Self {
            redis_url: variable("REDIS_URL", "redis://redis:6379"),
            stream: variable("JOB_STREAM", "job"),
            group: variable("JOB_GROUP", "agents"),
            time_to_live: (seconds > 0).then(|| Duration::from_secs(seconds)),
            reconnect: is_on("RECONNECT")?,
            listen_again: is_on("LISTEN_AGAIN")?,
            http_port: number("HTTP_PORT", "8080")?,
        })
    }
}

fn is_on(name: &str) -> anyhow::Result<bool> {
    match variable(name, "true").as_str() {
        "true" => Ok(true),
        "false" => Ok(false),
        other => bail!("{name} is {other:?}; it must be true or false"),
    }
}

fn number<N: std::str::FromStr<Err: std::error::Error + Send + Sync + 'static>>(
    name: &str,
    default: &str,
) -> anyhow::Result<N> {
    let value = variable(name, default);
    value.parse().with_context(|| format!("{name} is {value:?}, which is no number in its range"))
}
