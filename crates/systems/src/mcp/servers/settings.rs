//! Reads the settings of the example MCP server from environment variables. The defaults come from
//! the design documents of the built-in system `mcp`.

use super::mistake::InjectedBug;
use anyhow::{Context as _, bail};
use secrecy::SecretString;
use std::{env, fs, num::ParseIntError, str::FromStr};

/// The settings of a server with tenants.
pub(crate) struct McpServerSettings {
    /// The server's name, which is part of its Redis keys.
    pub(crate) name: String,
    /// The port to listen on if `MCP_PORT` is not set.
    pub(crate) default_port: u16,
    /// `REDIS_HOST`.
    pub(crate) redis_host: String,
    /// `REDIS_PORT`.
    pub(crate) redis_port: u16,
    /// `REDIS_DB`.
    pub(crate) redis_db: i64,
    /// `REDIS_PASSWORD`.
    pub(crate) redis_password: Option<SecretString>,
    /// The CA certificate that must have signed Redis' certificate, from `REDIS_CA_FILE`. `None`
    /// unless `REDIS_TLS` is `true`. The documents name neither variable.
    pub(crate) redis_ca_certificate: Option<Vec<u8>>,
    /// `TENANTS`: a JSON list with the registration parameters of each tenant. The documents say
    /// that the environment can hold tenants, but not in which format.
    pub(crate) tenants: SecretString,
    /// `MISTAKE`: the deliberate bug that is switched on, if any.
    pub(crate) injected_bug: Option<InjectedBug>,
}

impl McpServerSettings {
    /// Reads the settings of the server with this name.
    pub(crate) fn from_env(name: &str) -> anyhow::Result<Self> {
        let (default_port, default_database) = match name {
            "postgres" => (8001, 0),
            "minio" => (8002, 1),
            "pdf-generator" => (8003, 2),
            _ => (8000, 0),
        };
        let injected_bug = InjectedBug::parse(&variable("MISTAKE").unwrap_or_default())?;

        Ok(Self {
            name: name.to_owned(),
            default_port,
            redis_host: variable("REDIS_HOST").unwrap_or_else(|| "redis".into()),
            redis_port: read_redis_port(injected_bug)?,
            redis_db: number_or("REDIS_DB", default_database)?,
            redis_password: variable("REDIS_PASSWORD").map(SecretString::from),
            redis_ca_certificate: read_ca_certificate()?,
            tenants: variable("TENANTS").unwrap_or_else(|| "[]".into()).into(),
            injected_bug,
        })
    }
}

/// Returns the port to listen on: `MCP_PORT`, or else the default.
pub(crate) fn listen_port(default: u16) -> anyhow::Result<u16> {
    number_or("MCP_PORT", default)
}

fn read_redis_port(injected_bug: Option<InjectedBug>) -> anyhow::Result<u16> {
    let default = if injected_bug == Some(InjectedBug::OtherPort) { 6380 } else { 6379 };
    match variable("REDIS_PORT") {
        // Kubernetes injects this value for a Service named `redis`. It is not a user's setting.
        Some(injected) if injected.starts_with("tcp://") => Ok(default),
        Some(port) => parse_number("REDIS_PORT", &port),
        None => Ok(default),
    }
}

/// Returns `None` if TLS is off.
fn read_ca_certificate() -> anyhow::Result<Option<Vec<u8>>> {
    match variable("REDIS_TLS").as_deref() {
        Some("true") => {
            let file = variable("REDIS_CA_FILE")
                .context("REDIS_TLS is true, and REDIS_CA_FILE is not set")?;
            let certificate =
                fs::read(&file).with_context(|| format!("REDIS_CA_FILE is {file}"))?;
            Ok(Some(certificate))
        }
        None | Some("false") => Ok(None),
        Some(other) => bail!("REDIS_TLS is {other:?}; it must be true or false"),
    }
}

/// Reads an environment variable. An empty value counts as not set, because manifests have no other
/// way to unset a variable.
fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

/// Reads a numeric environment variable, or returns the default if it is not set.
fn number_or<T>(name: &str, default: T) -> anyhow::Result<T>
where
    T: FromStr<Err = ParseIntError>,
{
    match variable(name) {
        Some(value) => parse_number(name, &value),
        None => Ok(default),
    }
}

fn parse_number<T>(name: &str, value: &str) -> anyhow::Result<T>
where
    T: FromStr<Err = ParseIntError>,
{
    value.parse::<T>().with_context(|| format!("{name} is {value:?}"))
}
