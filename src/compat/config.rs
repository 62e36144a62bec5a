//! The `Config` type as released versions of the library have it, whose fields must not change.
//!
//! It is converted from the current type in `config_file`, here called the engine's. Keys that were
//! added later are accepted in the file, and dropped by the conversion.

use bytesize::ByteSize;
use redis_conformance_base::root::BaseFolder;
pub use redis_conformance_plan::config_file::{
    Acceptance, ConfigError, FILE, PathLimits, RegistryConfig, SystemPaths, Use,
};
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

pub mod login {
    pub use redis_conformance_plan::config_file::login::ClientConfig;
}

pub mod mcp {
    pub use redis_conformance_plan::config_file::mcp::{
        McpConfig, PLACEHOLDERS, ServerConfig, ServerKind, ToolConfig,
    };
}

/// The contents of the config file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(from = "redis_conformance_plan::config_file::Config")]
#[expect(missing_docs, reason = "the engine's type describes the fields")]
pub struct Config {
    pub accept: Vec<Acceptance>,
    pub clients: Vec<login::ClientConfig>,
    pub data_budget: Option<ByteSize>,
    pub data_size: Option<ByteSize>,
    pub images: BTreeMap<String, PathBuf>,
    pub mcp: mcp::McpConfig,
    pub registries: RegistryConfig,
    pub systems: BTreeMap<String, SystemPaths>,
    pub limits: BTreeMap<PathBuf, PathLimits>,
    pub uses: BTreeMap<String, Use>,
    pub all_findings: bool,
    pub real_time: bool,
}

type EngineConfig = redis_conformance_plan::config_file::Config;

impl From<EngineConfig> for Config {
    fn from(config: EngineConfig) -> Self {
        let EngineConfig {
            accept,
            clients,
            data_budget,
            data_size,
            images,
            mcp,
            registries,
            limits,
            uses,
            all_findings,
            real_time,
            ..
        } = config;
        let systems = config.systems.own;
        Self {
            accept,
            clients,
            data_budget,
            data_size,
            images,
            mcp,
            registries,
            systems,
            limits,
            uses,
            all_findings,
            real_time,
        }
    }
}

impl Config {
    /// Reads the file `named`, or else the one in the current folder. Returns an empty
    /// configuration if there is neither.
    ///
    /// # Errors
    /// [`ConfigError`] when the file cannot be read, has an unknown key, or names something that
    /// does not exist.
    pub fn find(named: Option<&Path>) -> Result<Self, ConfigError> {
        EngineConfig::find(named, BaseFolder::CURRENT).map(Self::from)
    }

    /// Reads a file; its paths are relative to it.
    ///
    /// # Errors
    /// As [`Config::find`].
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        EngineConfig::read(path).map(Self::from)
    }
}
