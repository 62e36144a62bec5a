//! What the environment asks for; the documents' defaults where it is silent.

use super::mistake::Mistake;
use anyhow::{Context as _, bail};
use secrecy::SecretString;
use std::{env, fs};

/// The settings of a server with tenants.
pub(crate) struct Settings {
    /// The server's name in its keys.
    pub(crate) name: String,
    /// `MCP_PORT`, unless that is set.
    pub(crate) port: u16,
    /// `REDIS_HOST`.
    pub(crate) redis_host: String,
    /// `REDIS_PORT`.
    pub(crate) redis_port: u16,
    /// `REDIS_DB`.
    pub(crate) redis_db: i64,
    /// `REDIS_PASSWORD`.
    pub(crate) redis_password: Option<SecretString>,
    /// `REDIS_CA_FILE`, read where `REDIS_TLS` is `true`: by whom Redis' certificate must be
    /// signed. The documents name neither.
    pub(crate) redis_authority: Option<Vec<u8>>,
    /// `TENANTS`: a JSON list of what tenants would be registered with. The documents say that the
    /// environment can hold tenants, not how.
    pub(crate) tenants: SecretString,
    /// `MISTAKE`.
    pub(crate) mistake: Option<Mistake>,
}

impl Settings {
    /// Reads them for the server of that name.
    pub(crate) fn read(name: &str) -> anyhow::Result<Self> {
        let (port, database) = match name {
            "postgres" => (8001, 0),
            "minio" => (8002, 1),
            "pdf-generator" => (8003, 2),
            _ => (8000, 0),
        };
        let mistake = Mistake::read(&variable("MISTAKE").unwrap_or_default())?;
        let redis_port = if mistake == Some(Mistake::OtherPort) { 6380 } else { 6379 };
        Ok(Self {
            name: name.to_owned(),
            port,
            redis_host: variable("REDIS_HOST").unwrap_or_else(|| "redis".into()),
            redis_port: match variable("REDIS_PORT") {
                // Kubernetes' own, for a Service that is called redis: no setting of anybody's.
                Some(injected) if injected.starts_with("tcp://") => redis_port,
                Some(port) => number("REDIS_PORT", &port)?,
                None => redis_port,
            },
            redis_db: variable("REDIS_DB")
                .map_or(Ok(database), |value| number("REDIS_DB", &value))?,
            redis_password: variable("REDIS_PASSWORD").map(SecretString::from),
            redis_authority: match variable("REDIS_TLS").as_deref() {
                Some("true") => {
                    let file = variable("REDIS_CA_FILE")
                        .context("REDIS_TLS is true, and REDIS_CA_FILE is not set")?;
                    Some(fs::read(&file).with_context(|| format!("REDIS_CA_FILE is {file}"))?)
                }
                None | Some("false") => None,
                Some(other) => bail!("REDIS_TLS is {other:?}; it must be true or false"),
            },
            tenants: variable("TENANTS").unwrap_or_else(|| "[]".into()).into(),
            mistake,
        })
    }
}

/// `MCP_PORT`.
pub(crate) fn port(default: u16) -> anyhow::Result<u16> {
    variable("MCP_PORT").map_or(Ok(default), |value| number("MCP_PORT", &value))
}

/// One that is empty counts as not set: manifests have no other way to take one back.
fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

fn number<T: std::str::FromStr<Err: std::error::Error + Send + Sync + 'static>>(
    name: &str,
    value: &str,
) -> anyhow::Result<T> {
    value.parse().with_context(|| format!("{name} is {value:?}"))
}
