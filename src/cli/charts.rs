//! The flags for Helm charts.

use crate::{config::Config, manifest::ChartOptions, target::image::cache};
use clap::Args;
use std::path::PathBuf;

#[derive(Clone, Debug, Args)]
pub(super) struct ChartFlags {
    /// A value for Helm charts, as for `helm template --set`. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,

    /// Version of a chart that is named as oci://… or REPO/CHART. Default: the newest.
    #[arg(long = "version", value_name = "VERSION")]
    pub(super) chart_version: Option<String>,

    /// Release name for a chart that no file declares. Default: the chart's name.
    #[arg(long, value_name = "NAME")]
    release_name: Option<String>,

    /// Namespace for a chart that no file declares.
    #[arg(long, value_name = "NAME")]
    release_namespace: Option<String>,

    /// Of the Flux, Argo CD and helmfile releases, test only this one. Can be repeated.
    #[arg(long = "release", value_name = "NAME")]
    pub(super) releases: Vec<String>,
}

impl ChartFlags {
    pub(super) fn options(&self, values: &[PathBuf], with: &[PathBuf], config: &Config) -> ChartOptions {
        let Self { set, chart_version: version, release_name: name, release_namespace: namespace, releases: only } = self.clone();
        let (offline, cache) = (config.registries.offline, cache().ok().map(|images| images.with_file_name("charts")));
        ChartOptions { values: values.to_vec(), set, version, name, namespace, only, with: with.to_vec(), offline, cache }
    }

    /// The same flags as arguments. For a report, secret values are left out.
    pub(super) fn arguments(&self, is_shown: bool) -> Vec<String> {
        let shown = |set: &String| {
            let is_secret = ["pass", "secret", "token", "credential", "key", "@"].iter().any(|word| set.to_lowercase().contains(word));
            set.split_once('=').filter(|_| is_shown && is_secret).map_or_else(|| set.clone(), |(key, _)| format!("{key}=[redacted]"))
        };
        let set = self.set.iter().map(|set| ("--set", shown(set)));
        let single =
            [("--version", &self.chart_version), ("--release-name", &self.release_name), ("--release-namespace", &self.release_namespace)];
        let single = single.into_iter().filter_map(|(flag, value)| Some((flag, value.clone()?)));
        let releases = self.releases.iter().map(|name| ("--release", name.clone()));
        set.chain(single).chain(releases).flat_map(|(flag, value)| [flag.to_owned(), value]).collect()
    }
}
