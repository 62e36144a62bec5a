//! The fallback on a machine that cannot run pods: a failed command prints the predictions of
//! `check` instead.

use super::{
    CliArguments, CliCommand, CommandError, check::predict, list::runtime, output::print_error,
    selection_args::SelectionArgs, target,
};
use redis_conformance_manifest::inventory::{Inventory, OnBuildError};
use redis_conformance_plan::config_file::Config;
use redis_conformance_report::{Style, predictions};
use redis_conformance_scenario::selection::{Selection, manifest_problem};
use std::path::PathBuf;

/// Points to `check` if a command failed because this machine cannot run pods. It prints to
/// standard error, because standard output is for the report of a run.
pub(super) fn explain(arguments: &CliArguments) {
    let (selection_args, may_predict) = match &arguments.command {
        CliCommand::Verify(verify) if verify.request.is_none() => (verify.what.clone(), true),
        CliCommand::Fix(fix) => (fix.what.or_current_folder(&Config::default()), true),
        // `check` trusts the files that it reads, which `gate` must not.
        CliCommand::Gate(gate) => (gate.what.clone(), false),
        CliCommand::Demo(demo) => (demo.selection_args(), false),
        _ => return,
    };
    if selection_args.place.target != "local" || target::check(&selection_args.place).is_ok() {
        return;
    }

    print_error(
        "\nNothing was tested. `redis-conformance check` needs no pods: it predicts problems from \
         the files.",
    );
    if may_predict && let Err(problem) = print_predictions(arguments, &selection_args) {
        print_error(&problem.describe());
    }
}

fn print_predictions(
    arguments: &CliArguments,
    selection_args: &SelectionArgs,
) -> Result<(), CommandError> {
    let config = arguments.config()?;
    let requested =
        Selection { old_manifests: None, ..selection_args.or_current_folder(&config).selection() };
    let (systems, other_names): (Vec<_>, Vec<_>) = requested
        .names(&config)?
        .into_iter()
        .partition(|name| config.systems.sources.contains_key(name));
    let without_names = Selection { names: Vec::new(), ..requested.clone() };
    let mut selections: Vec<_> =
        systems.iter().map(|name| without_names.for_system(name, &config)).collect();
    if !other_names.is_empty() {
        selections.push(Selection { names: other_names, ..requested });
    }

    for selection in selections {
        let paths: Vec<PathBuf> = selection.manifests().collect();
        if paths.is_empty() {
            continue;
        }
        let options = selection.load_options(&config);
        let inventory = runtime()?
            .block_on(Box::pin(Inventory::load(&paths, OnBuildError::RepairCopy, &options)))
            .map_err(manifest_problem)?;
        let mut predicted = predict(inventory, &config)?;
        predicted.verbose =
            matches!(&arguments.command, CliCommand::Verify(verify) if verify.verbose);
        print_error(predictions(&predicted, &Style::PLAIN).trim_end());
    }
    Ok(())
}
