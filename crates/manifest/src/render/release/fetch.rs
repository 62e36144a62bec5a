//! Pulls remote charts with Helm, which has the user's logins, and caches them by version.
//!
//! A [`Remote`] is a chart in a Helm repository or an OCI registry.

use super::Remote;
use crate::{
    LoadOptions,
    object::json::text,
    render::{hosts, hosts::RequestFailure, program},
};
use redis_conformance_base::{redact::Redactor, trust::Trust};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{
    ffi::OsString,
    fs, io,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
};

/// The entries of `helm repo list`. That command fails if there are none, so an error gives an
/// empty list.
static REPOSITORIES: LazyLock<Vec<Value>> = LazyLock::new(|| {
    let output = Command::new("helm").args(["repo", "list", "--output", "json"]).output();
    output.ok().and_then(|output| serde_json::from_slice(&output.stdout).ok()).unwrap_or_default()
});

/// Whether `helm repo list` has a repository with this name.
pub(super) fn is_known_repository(repository: &str) -> bool {
    REPOSITORIES.iter().any(|known| known["name"] == repository)
}

/// Runs Helm, and returns its output or its error message.
pub(super) async fn helm(arguments: &[OsString], trust: &Trust) -> Result<String, String> {
    let helm = which::which("helm").map_err(|_| {
        format!(
            "`helm` is not on the PATH: install it with {}",
            redis_conformance_base::remedy::HELM
        )
    })?;
    let result = program::run(&helm, arguments, trust).await.map_err(|error| error.to_string())?;
    result.map(|output| output.text)
}

impl Remote {
    /// Returns the path of the chart's archive in the cache, after pulling it if necessary. A
    /// cached chart is only pulled again if its version is a range or is not given.
    pub(super) async fn fetch(&self, options: &LoadOptions) -> Result<PathBuf, String> {
        let LoadOptions { charts, trust, .. } = options;
        let url = self.repository_url()?;
        let chart = self.describe(url);
        // The command `gate` may test an untrusted change, such as a pull request from a fork. That
        // may pull only from repositories which the base, the version before the change, uses too.
        if !trust.admits_reference(url) {
            return Err(trust.refuse(&format!(
                "{chart} was not pulled, because the base does not use that repository"
            )));
        }

        let cache =
            charts.cache.as_deref().ok_or("there is no folder for charts; set XDG_CACHE_HOME")?;
        let digest = Sha256::digest(format!("{url} {} {}", self.name, self.version));
        let archive = cache.join(format!("{}.tgz", hex::encode(digest)));
        if archive.is_file() && (charts.offline || self.is_pinned()) {
            return Ok(archive);
        }
        if charts.offline {
            return Err(format!(
                "{chart} is not in the cache, and registries.offline is set; run once without it"
            ));
        }

        let cache_error = |error: io::Error| {
            format!("the chart cache {} cannot be written: {error}", cache.display())
        };
        fs::create_dir_all(cache).map_err(cache_error)?;
        let scratch = tempfile::tempdir_in(cache).map_err(cache_error)?;
        hosts::helm_request_if_reachable(url, self.pull(url, scratch.path(), trust))
            .await
            .map_err(|failure| pull_error(failure, &chart, url))?;

        // Helm chooses the archive's name. It is the only file in the scratch folder.
        let entries = fs::read_dir(scratch.path()).map_err(cache_error)?;
        let pulled = entries
            .flatten()
            .map(|entry| entry.path())
            .find(|path| path.is_file())
            .ok_or_else(|| format!("Helm wrote no archive for {chart}"))?;
        fs::rename(pulled, &archive).map_err(cache_error)?;
        Ok(archive)
    }

    /// Returns the URL of the chart's repository. A name is looked up in `helm repo list`.
    fn repository_url(&self) -> Result<&str, String> {
        let repository = self.repository.trim_end_matches('/');
        if repository.contains("://") {
            return Ok(repository);
        }
        match REPOSITORIES.iter().find(|known| known["name"] == repository) {
            Some(known) => Ok(text(known, "/url").trim_end_matches('/')),
            None => Err(format!(
                "Helm has no repository {repository}; run `helm repo add {repository} URL`"
            )),
        }
    }

    /// Names the chart for messages: `the chart NAME VERSION from URL`.
    fn describe(&self, url: &str) -> String {
        let name_and_version = [&*self.name, &self.version].join(" ");
        format!("the chart {} from {}", name_and_version.trim_end(), without_login(url))
    }

    /// Whether the chart has an exact version, a tag or a digest, and not a range of versions.
    pub(super) fn is_pinned(&self) -> bool {
        is_exact_version(&self.version) || self.has_tag_or_digest()
    }

    fn has_tag_or_digest(&self) -> bool {
        self.name.contains([':', '@'])
    }

    /// Runs `helm pull`, which writes the chart's archive into `folder`.
    async fn pull(&self, url: &str, folder: &Path, trust: &Trust) -> Result<(), String> {
        // With an index cache of our own, the user's copies of the indexes stay as they are.
        let index_flag = path_flag("--repository-cache=", &folder.join("index"));
        let mut arguments: Vec<OsString> =
            vec!["pull".into(), path_flag("--destination=", folder), index_flag.clone()];
        if !self.version.is_empty() && !self.has_tag_or_digest() {
            arguments.push(format!("--version={}", self.version).into());
        }

        // Helm keeps a login under the repository's name. So a repository that the user has added
        // is pulled from by that name, and not by its URL.
        let known_name = REPOSITORIES
            .iter()
            .find(|known| text(known, "/url").trim_end_matches('/') == url)
            .map(|known| text(known, "/name"));
        let is_archive =
            Path::new(&self.name).extension().is_some_and(|extension| extension == "tgz");
        let chart_reference = if let Some(registry) = url.strip_prefix("oci://") {
            if self.plain_http || is_loopback(registry) {
                arguments.push("--plain-http".into());
            }
            format!("{url}/{}", self.name)
        } else if is_archive {
            format!("{url}/{}", self.name)
        } else if let Some(name) = known_name {
            // Our own index cache is empty, so download the repository's index first.
            helm(&["repo".into(), "update".into(), index_flag, name.into()], trust).await?;
            format!("{name}/{}", self.name)
        } else {
            arguments.push(format!("--repo={url}").into());
            self.name.clone()
        };

        arguments.push("--".into());
        arguments.push(chart_reference.into());
        helm(&arguments, trust).await?;
        Ok(())
    }
}

/// Whether a version is like `1.2.3` or `v1.2.3-rc.1`.
fn is_exact_version(version: &str) -> bool {
    let core = version.trim_start_matches('v').split(['-', '+']).next().unwrap_or_default();
    let numbers: Vec<&str> = core.split('.').collect();
    numbers.len() == 3
        && numbers.iter().all(|number| number.parse::<u64>().is_ok())
        && !version.contains(' ')
}

/// Whether `HOST[:PORT][/PATH]` names this machine.
fn is_loopback(registry: &str) -> bool {
    let host = registry.split([':', '/']).next().unwrap_or_default();
    ["localhost", "127.0.0.1"].contains(&host)
}

fn path_flag(flag: &str, path: &Path) -> OsString {
    let mut argument = OsString::from(flag);
    argument.push(path);
    argument
}

/// Returns the message for a failed pull, without the login that `url` may have.
fn pull_error(failure: RequestFailure, chart: &str, url: &str) -> String {
    match failure {
        RequestFailure::OutOfReach(reason) => {
            format!("Helm cannot pull {chart}: {reason}")
        }
        RequestFailure::Refused(message) => {
            let message = Redactor::default().quoted(&message.replace(url, &without_login(url)));
            format!(
                "Helm cannot pull {chart}: {message}; check the address, the version and your login"
            )
        }
    }
}

/// Removes `user:password@` from a URL.
fn without_login(url: &str) -> String {
    if let Some((scheme, rest)) = url.split_once("://")
        && let Some((_, address)) = rest.rsplit_once('@')
    {
        return format!("{scheme}://{address}");
    }
    url.to_owned()
}
