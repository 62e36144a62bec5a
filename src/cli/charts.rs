//! The flags for Helm charts.

use crate::{manifest::GivenSecrets, scenario::selection::Charts};
use clap::Args;

#[derive(Clone, Debug, Args)]
pub(super) struct ChartFlags {
    /// A value for Helm charts, as for `helm template --set`. Can be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,

    /// Version of a chart that is named as oci://… or REPO/CHART. Default: the newest.
    #[arg(long = "version", value_name = "VERSION")]
    chart_version: Option<String>,

    /// Release name for a chart that no file declares. Default: the chart's name.
    #[arg(long, value_name = "NAME")]
    release_name: Option<String>,

    /// Namespace for a chart that no file declares.
    #[arg(long, value_name = "NAME")]
    release_namespace: Option<String>,

    /// Of the Flux, Argo CD and helmfile releases, test only this one. Can be repeated.
    #[arg(long = "release", value_name = "NAME")]
    releases: Vec<String>,

    #[arg(skip)]
    secrets: GivenSecrets,
}

impl ChartFlags {
    pub(super) fn charts(&self) -> Charts {
        let Self { set, chart_version, release_name, release_namespace, releases, secrets } = self.clone();
        Charts { set, chart_version, release_name, release_namespace, releases, rendered: Vec::new(), secrets }
    }
}
