//! The `clients` section of the config file: logins that the manifests do not hold.

use super::{ConfigError, existing_path};
use redis_conformance_base::root::BaseFolder;
use schemars::JsonSchema;
use serde::Deserialize;
use std::path::{Path, PathBuf};

/// One login. What is left out is discovered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct ClientConfig {
    /// `NAME`, `KIND/NAME` or `NAMESPACE/NAME`. Default: every workload.
    pub(crate) workload: Option<String>,
    /// The ACL user. Default: `default`.
    pub username: Option<String>,
    /// The environment variable that holds the password.
    pub password_env: Option<String>,
    /// The file that holds the password.
    pub password_file: Option<PathBuf>,
    /// A further CA certificate to trust, as PEM.
    pub ca_file: Option<PathBuf>,
    /// The client certificate, as PEM.
    pub cert_file: Option<PathBuf>,
    /// The key of the client certificate, as PEM.
    pub key_file: Option<PathBuf>,
}

impl ClientConfig {
    /// Checks the entry and resolves its paths against the folder of the config file.
    pub(super) fn resolve(
        &mut self,
        folder: &Path,
        config_file: &Path,
        root: &BaseFolder,
    ) -> Result<(), ConfigError> {
        let invalid = |problem: &str| {
            Err(ConfigError::Invalid {
                place: config_file.display().to_string(),
                problem: problem.into(),
            })
        };
        if self.password_env.is_some() && self.password_file.is_some() {
            return invalid(
                "an entry of `clients` takes `password-env` or `password-file`, not both",
            );
        }
        if self.cert_file.is_some() != self.key_file.is_some() {
            return invalid("an entry of `clients` needs `cert-file` and `key-file` together");
        }

        let Self { password_file, ca_file, cert_file, key_file, .. } = self;
        for (key, path) in [
            ("password-file", password_file),
            ("ca-file", ca_file),
            ("cert-file", cert_file),
            ("key-file", key_file),
        ] {
            if let Some(path) = path {
                *path = existing_path(folder, path, config_file, format!("clients.{key}"), root)?;
            }
        }
        Ok(())
    }

    /// The files that the entry names.
    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.password_file, &self.ca_file, &self.cert_file, &self.key_file].into_iter().flatten()
    }

    /// Whether the entry applies to a workload.
    pub fn is_for(&self, kind: &str, namespace: &str, name: &str) -> bool {
        self.workload.as_deref().is_none_or(|wanted| names_workload(wanted, kind, namespace, name))
    }
}

/// Whether `wanted` names this workload. It may be `NAME`, `KIND/NAME` or `NAMESPACE/NAME`.
pub(super) fn names_workload(wanted: &str, kind: &str, namespace: &str, name: &str) -> bool {
    match wanted.split_once('/') {
        Some((scope, wanted_name)) => {
            wanted_name == name && (scope == namespace || scope.eq_ignore_ascii_case(kind))
        }
        None => wanted == name,
    }
}

#[cfg(test)]
mod tests {
    use crate::config_file::Config;

    #[rstest::rstest]
    fn an_empty_entry_is_a_login_without_keys(#[values("", "# username: a", "{}")] entry: &str) {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, format!("clients:\n  - {entry}\n")).expect("written");
        let config = Config::read(file.path()).expect("valid");
        assert_eq!(config.clients, [super::ClientConfig::default()]);
    }

    #[rstest::rstest]
    #[case("password-env: A, password-file: a", "not both")]
    #[case("cert-file: a", "together")]
    #[case("ca-file: a", "clients.ca-file names")]
    #[case("password: s3cret", "password-env")]
    fn a_wrong_entry_is_explained(#[case] entry: &str, #[case] words: &str) {
        let file = tempfile::tempdir()
            .map(|folder| (folder.path().join("c.yaml"), folder))
            .expect("a folder");
        std::fs::write(&file.0, format!("clients: [{{{entry}}}]")).expect("written");
        let error = Config::read(&file.0).expect_err("invalid").to_string();
        assert!(error.contains(words) && !error.contains("s3cret"), "{error}");
    }
}
