//! What the user says about every Helm chart of a run.

use crate::{
    config_file::Config,
    manifest::{ChartOptions, GivenSecrets},
    targets::image::cache,
};
use std::path::PathBuf;

#[derive(Clone, Debug, Default)]
pub(crate) struct Charts {
    pub(crate) set: Vec<String>,
    pub(crate) chart_version: Option<String>,
    pub(crate) release_name: Option<String>,
    pub(crate) release_namespace: Option<String>,
    pub(crate) releases: Vec<String>,
    /// The only releases that a comparison renders.
    pub(crate) rendered: Vec<String>,
    pub(crate) secrets: GivenSecrets,
}

impl Charts {
    pub(crate) fn options(
        &self,
        values: &[PathBuf],
        with: &[PathBuf],
        config: &Config,
    ) -> ChartOptions {
        let Self {
            set,
            chart_version: version,
            release_name: name,
            release_namespace: namespace,
            releases: only,
            rendered,
            secrets,
        } = self.clone();
        let (offline, cache) =
            (config.registries.offline, cache().ok().map(|images| images.with_file_name("charts")));
        ChartOptions {
            values: values.to_vec(),
            set,
            version,
            name,
            namespace,
            only,
            rendered,
            with: with.to_vec(),
            offline,
            cache,
            secrets,
        }
    }

    /// The same flags as arguments. For a report, secret values are left out.
    pub(crate) fn arguments(&self, is_shown: bool) -> Vec<String> {
        let set = self
            .set
            .iter()
            .map(|set| ("--set", if is_shown { self.secrets.redacted(set) } else { set.clone() }));
        let single = [
            ("--version", &self.chart_version),
            ("--release-name", &self.release_name),
            ("--release-namespace", &self.release_namespace),
        ];
        let single = single.into_iter().filter_map(|(flag, value)| Some((flag, value.clone()?)));
        let releases = self.releases.iter().map(|name| ("--release", name.clone()));
        set.chain(single)
            .chain(releases)
            .flat_map(|(flag, value)| [flag.to_owned(), value])
            .collect()
    }
}
