//! `list`: the deployments with a Redis below a path.

use super::{
    CliArguments, CommandError,
    charts::ChartFlags,
    headings,
    output::{print_as, syntax_of},
};
use anyhow::Context as _;
use clap::{Args, builder::PossibleValuesParser};
use redis_conformance_base::{argument, trust::Trust};
use redis_conformance_manifest::{
    STANDARD_INPUT,
    inventory::{Inventory, OnBuildError},
};
use redis_conformance_plan::config_file::Config;
use redis_conformance_report::{DeploymentList, LIST_FORMATS, Style};
use redis_conformance_scenario::selection::{manifest_problem, separate_overlays_by_use};
use redis_conformance_verdicts::Exit;
use std::{io, path::PathBuf};

/// List the deployments that have a Redis, each with the command that tests it.
#[derive(Debug, Args)]
#[command(after_help = "\
Exits with 4 if there is none.

Examples:
  # In the root of a repository
  redis-conformance list")]
pub(super) struct List {
    /// Where to look.
    #[arg(value_name = "PATH", default_value = ".")]
    paths: Vec<PathBuf>,

    /// Values for Helm charts, as for `helm template --values`.
    ///
    /// Can be repeated.
    #[arg(long, value_name = "FILE", help_heading = headings::CHARTS)]
    values: Vec<PathBuf>,

    #[command(flatten)]
    charts: ChartFlags,

    /// Format of the list.
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = PossibleValuesParser::new(LIST_FORMATS.iter().map(|format| format.name)))]
    format: String,
}

impl List {
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let inventory = inventory(
            &self.paths,
            &self.values,
            &self.charts,
            &arguments.config()?,
            OnBuildError::Stop,
        )?;

        let mut chart_arguments = Vec::new();
        for file in &self.values {
            chart_arguments.extend(["--values".to_owned(), argument::from_path(file)]);
        }
        let redact_secrets = true;
        chart_arguments.extend(self.charts.charts().arguments(redact_secrets));

        let listing = DeploymentList::new(&inventory, &chart_arguments);
        for format in LIST_FORMATS.iter().filter(|format| format.name == self.format) {
            let style = Style::of(&io::stdout(), arguments.color);
            print_as(syntax_of(format.name), &(format.render)(&listing, &style))?;
        }
        Ok(if inventory.deployments.is_empty() { Exit::Undecided } else { Exit::Conformant })
    }
}

/// Finds and loads the deployments below `paths`. The path `-` is standard input.
pub(super) fn inventory(
    paths: &[PathBuf],
    values: &[PathBuf],
    charts: &ChartFlags,
    config: &Config,
    on_error: OnBuildError,
) -> Result<Inventory, CommandError> {
    let options = charts.charts().load_options(values, &[], config, Trust::inherited());
    let paths: Vec<PathBuf> = paths
        .iter()
        .map(|path| if path.as_os_str() == "-" { STANDARD_INPUT.into() } else { path.clone() })
        .collect();

    let runtime = runtime()?;
    let mut inventory = runtime
        .block_on(Box::pin(Inventory::load(&paths, on_error, &options)))
        .map_err(manifest_problem)?;
    runtime.block_on(separate_overlays_by_use(&mut inventory, config, on_error, &options));
    Ok(inventory)
}

/// Starts a single-threaded Tokio runtime.
pub(super) fn runtime() -> anyhow::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("the asynchronous runtime does not start")
}
