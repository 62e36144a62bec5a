//! The flags for Helm charts.

use super::headings;
use clap::Args;
use redis_conformance_manifest::GivenSecrets;
use redis_conformance_scenario::selection::ChartSettings;

#[derive(Clone, Debug, Args)]
pub(super) struct ChartFlags {
    /// A value for Helm charts, as for `helm template --set`.
    ///
    /// Can be repeated.
    #[arg(long, value_name = "KEY=VALUE", help_heading = headings::CHARTS)]
    set: Vec<String>,

    /// Version of a chart that is named as oci://… or REPO/CHART.
    ///
    /// Default: the newest.
    #[arg(long = "version", value_name = "VERSION", help_heading = headings::CHARTS)]
    chart_version: Option<String>,

    /// Release name for a chart that no file declares.
    ///
    /// Default: the chart's name.
    #[arg(long, value_name = "NAME", help_heading = headings::CHARTS)]
    release_name: Option<String>,

    /// Namespace for manifests and charts that state none.
    #[arg(long, value_name = "NAME", help_heading = headings::CHARTS)]
    release_namespace: Option<String>,

    /// Test only this Flux, Argo CD or helmfile release.
    ///
    /// Can be repeated.
    #[arg(long = "release", value_name = "NAME", help_heading = headings::CHARTS)]
    releases: Vec<String>,

    // Not a flag: records which values of `--set` are secrets, which is known only after rendering.
    #[arg(skip)]
    secrets: GivenSecrets,
}

impl ChartFlags {
    pub(super) fn charts(&self) -> ChartSettings {
        let Self { set, chart_version, release_name, release_namespace, releases, secrets } =
            self.clone();
        ChartSettings {
            set,
            chart_version,
            release_name,
            release_namespace,
            releases,
            rendered_releases: Vec::new(),
            secrets,
        }
    }
}
