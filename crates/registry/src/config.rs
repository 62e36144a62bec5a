//! Parses the configuration of an image, as its Dockerfile set it. The overrides of a pod are
//! applied elsewhere.

use super::manifest::Platform;
use serde::Deserialize;
use std::{collections::BTreeMap, path::PathBuf};

/// How a container of the image starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// `ENTRYPOINT`.
    pub entrypoint: Vec<String>,
    /// `CMD`.
    pub command: Vec<String>,
    /// `ENV`, as names and values in their original order.
    pub environment: Vec<(String, String)>,
    /// `WORKDIR`. The default is `/`.
    pub directory: PathBuf,
    /// `USER`, as written. [`account`](super::account) resolves it.
    pub user: String,
    /// `VOLUME`.
    pub volumes: Vec<PathBuf>,
    /// `STOPSIGNAL`: a name or a number.
    pub stop_signal: Option<String>,
}

/// The JSON of a configuration blob.
#[derive(Deserialize)]
struct File {
    #[serde(default)]
    config: Option<Written>,
    #[serde(flatten)]
    platform: Platform,
}

/// The `config` object of that JSON. Each field may be missing or `null`.
#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Written {
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
    env: Option<Vec<String>>,
    working_dir: Option<String>,
    user: Option<String>,
    volumes: Option<BTreeMap<PathBuf, serde::de::IgnoredAny>>,
    stop_signal: Option<String>,
}

impl Config {
    /// Parses a configuration blob. Also returns the platform that the image was built for, if the
    /// blob names one.
    pub(super) fn parse(bytes: &[u8]) -> Result<(Self, Option<Platform>), serde_json::Error> {
        let config_blob: File = serde_json::from_slice(bytes)?;
        let raw = config_blob.config.unwrap_or_default();

        let variables = raw.env.unwrap_or_default();
        let working_dir = raw.working_dir.filter(|directory| !directory.is_empty());
        let config = Self {
            entrypoint: raw.entrypoint.unwrap_or_default(),
            command: raw.cmd.unwrap_or_default(),
            environment: variables.iter().map(|variable| split_variable(variable)).collect(),
            directory: PathBuf::from(working_dir.as_deref().unwrap_or("/")),
            user: raw.user.unwrap_or_default(),
            volumes: raw.volumes.unwrap_or_default().into_keys().collect(),
            stop_signal: raw.stop_signal.filter(|signal| !signal.is_empty()),
        };

        let names_platform = !config_blob.platform.architecture.is_empty();
        Ok((config, names_platform.then_some(config_blob.platform)))
    }
}

/// Splits `NAME=value` into name and value. Without `=`, the value is empty.
fn split_variable(variable: &str) -> (String, String) {
    let (name, value) = variable.split_once('=').unwrap_or((variable, ""));
    (name.to_owned(), value.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_is_read_as_docker_writes_it() {
        let text = br#"{"architecture":"arm64","os":"linux","variant":"v8","config":{"User":"999:999","Env":["PATH=/bin","A=b=c"],"Cmd":["redis-server"],
            "Entrypoint":null,"WorkingDir":"/data","Volumes":{"/data":{}},"StopSignal":"SIGINT","ExposedPorts":{"6379/tcp":{}}},"rootfs":{}}"#;
        let (config, platform) = Config::parse(text).unwrap();
        assert_eq!(platform.unwrap().to_string(), "linux/arm64/v8");
        let expected = Config {
            command: vec!["redis-server".into()],
            environment: vec![("PATH".into(), "/bin".into()), ("A".into(), "b=c".into())],
            directory: "/data".into(),
            user: "999:999".into(),
            volumes: vec!["/data".into()],
            stop_signal: Some("SIGINT".into()),
            ..Config::default()
        };
        assert_eq!(config, expected);
    }

    #[test]
    fn an_image_may_say_nothing() {
        assert_eq!(
            Config::parse(b"{}").unwrap(),
            (Config { directory: "/".into(), ..Config::default() }, None)
        );
    }
}
