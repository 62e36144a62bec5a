//! The configuration of an image, as its maker wrote it. What a pod changes in it is for others.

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
    /// `ENV`, in its order.
    pub environment: Vec<(String, String)>,
    /// `WORKDIR`; `/` where none is written.
    pub directory: PathBuf,
    /// `USER`, as it is written; [`account`](super::account) resolves it.
    pub user: String,
    /// `VOLUME`.
    pub volumes: Vec<PathBuf>,
    /// `STOPSIGNAL`: a name or a number.
    pub stop_signal: Option<String>,
}

impl Config {
    /// Reads the configuration, and for which platform the image was made, where it says so.
    pub(super) fn parse(bytes: &[u8]) -> Result<(Self, Option<Platform>), serde_json::Error> {
        #[derive(Deserialize)]
        struct File {
            #[serde(default)]
            config: Option<Written>,
            #[serde(flatten)]
            platform: Platform,
        }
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
        let File { config, platform } = serde_json::from_slice(bytes)?;
        let written = config.unwrap_or_default();
        let variable = |text: String| {
            text.split_once('=').map_or_else(
                || (text.clone(), String::new()),
                |(name, value)| (name.to_owned(), value.to_owned()),
            )
        };
        let config = Self {
            entrypoint: written.entrypoint.unwrap_or_default(),
            command: written.cmd.unwrap_or_default(),
            environment: written.env.unwrap_or_default().into_iter().map(variable).collect(),
            directory: written
                .working_dir
                .filter(|directory| !directory.is_empty())
                .map_or_else(|| PathBuf::from("/"), PathBuf::from),
            user: written.user.unwrap_or_default(),
            volumes: written.volumes.unwrap_or_default().into_keys().collect(),
            stop_signal: written.stop_signal.filter(|signal| !signal.is_empty()),
        };
        Ok((config, Some(platform).filter(|platform| !platform.architecture.is_empty())))
    }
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
