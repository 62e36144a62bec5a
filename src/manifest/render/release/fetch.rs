//! Lets Helm pull charts with the user's logins, and keeps them by version.

use super::Remote;
use crate::{
    base::{redact::Redactor, trust::Trust},
    manifest::{
        LoadOptions,
        object::json::text,
        render::{hosts, hosts::Failure, program},
    },
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

/// The entries of `helm repo list`. Helm fails if there are none.
static REPOSITORIES: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let output = Command::new("helm").args(["repo", "list", "--output", "json"]).output();
    output.ok().and_then(|output| serde_json::from_slice(&output.stdout).ok()).unwrap_or_default()
});

pub(super) fn knows(repository: &str) -> bool {
    REPOSITORIES.iter().any(|known| known["name"] == repository)
}

/// Runs Helm, and returns its output or its error.
pub(super) async fn helm(arguments: &[OsString], trust: &Trust) -> Result<String, String> {
    let helm = which::which("helm").map_err(|_| {
        format!("`helm` is not on the PATH: install it with {}", crate::base::remedy::HELM)
    })?;
    Ok(program::run(&helm, arguments, trust).await.map_err(|error| error.to_string())??.text)
}

impl Remote {
    /// The archive of the chart. Only a range of versions, or none, makes a request for a cached
    /// chart.
    pub(super) async fn fetch(
        &self,
        LoadOptions { charts: options, trust }: &LoadOptions,
    ) -> Result<PathBuf, String> {
        let mut repository = self.repository.trim_end_matches('/');
        if !repository.contains("://") {
            let known = REPOSITORIES.iter().find(|known| known["name"] == repository);
            let unknown = || {
                format!("Helm has no repository {repository}; run `helm repo add {repository} URL`")
            };
            repository = text(known.ok_or_else(unknown)?, "/url").trim_end_matches('/');
        }
        let chart = format!(
            "the chart {} from {}",
            [&*self.name, &self.version].join(" ").trim_end(),
            without_login(repository)
        );
        if !trust.admits_reference(repository) {
            return Err(trust.refuse(&format!(
                "{chart} was not pulled, because the base does not use that repository"
            )));
        }
        let cache =
            options.cache.clone().ok_or("there is no folder for charts; set XDG_CACHE_HOME")?;
        let archive = cache.join(format!(
            "{:x}.tgz",
            Sha256::digest(format!("{repository} {} {}", self.name, self.version))
        ));
        if archive.is_file() && (options.offline || self.is_pinned()) {
            return Ok(archive);
        } else if options.offline {
            return Err(format!(
                "{chart} is not in the cache, and registries.offline is set; run once without it"
            ));
        }
        let unwritable = |error: io::Error| {
            format!("the chart cache {} cannot be written: {error}", cache.display())
        };
        let scratch = fs::create_dir_all(&cache)
            .and_then(|()| tempfile::tempdir_in(&cache))
            .map_err(unwritable)?;
        hosts::ask_with_helm(repository, self.pull(repository, scratch.path(), trust))
            .await
            .map_err(|failure| match failure {
                Failure::OutOfReach(reason) => format!("Helm cannot pull {chart}: {reason}"),
                Failure::Refused(words) => {
                    let words = Redactor::default()
                        .quoted(&words.replace(repository, &without_login(repository)));
                    format!(
                        "Helm cannot pull {chart}: {words}; check the address, the version and \
                         your login"
                    )
                }
            })?;
        let mut entries =
            fs::read_dir(scratch.path()).map_err(unwritable)?.flatten().map(|entry| entry.path());
        let pulled = entries
            .find(|path| path.is_file())
            .ok_or_else(|| format!("Helm wrote no archive for {chart}"))?;
        fs::rename(pulled, &archive).map_err(unwritable)?;
        Ok(archive)
    }

    pub(super) fn is_pinned(&self) -> bool {
        let numbers =
            self.version.trim_start_matches('v').split(['-', '+']).next().unwrap_or_default();
        let is_exact = numbers.split('.').map(|number| number.parse::<u64>().is_ok()).eq([true; 3])
            && !self.version.contains(' ');
        is_exact || self.name.contains([':', '@'])
    }

    async fn pull(&self, repository: &str, folder: &Path, trust: &Trust) -> Result<(), String> {
        let flag = |name: &str, path: &Path| OsString::from_iter([name.as_ref(), path.as_os_str()]);
        // The user's copies of the indexes stay as they are.
        let index = flag("--repository-cache=", &folder.join("index"));
        let mut arguments = vec!["pull".into(), flag("--destination=", folder), index.clone()];
        arguments.extend(
            (!self.version.is_empty() && !self.name.contains([':', '@']))
                .then(|| format!("--version={}", self.version).into()),
        );
        // Helm has the login under the repository's name.
        let known = REPOSITORIES
            .iter()
            .find(|known| text(known, "/url").trim_end_matches('/') == repository);
        let chart = if let Some(host) = repository.strip_prefix("oci://") {
            let is_loopback = ["localhost", "127.0.0.1"]
                .contains(&host.split([':', '/']).next().unwrap_or_default());
            arguments.extend((self.plain_http || is_loopback).then(|| "--plain-http".into()));
            format!("{repository}/{}", self.name)
        } else if Path::new(&self.name).extension().is_some_and(|extension| extension == "tgz") {
            format!("{repository}/{}", self.name)
        } else if let Some(name) = known.map(|known| text(known, "/name")) {
            helm(&["repo".into(), "update".into(), index, name.into()], trust).await?;
            format!("{name}/{}", self.name)
        } else {
            arguments.push(format!("--repo={repository}").into());
            self.name.clone()
        };
        helm(&[arguments, vec!["--".into(), chart.into()]].concat(), trust).await.map(drop)
    }
}

fn without_login(url: &str) -> String {
    let parts =
        url.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?.1)));
    parts.map_or_else(|| url.to_owned(), |(scheme, rest)| format!("{scheme}://{rest}"))
}
