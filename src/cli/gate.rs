//! The flags and reports of `gate`, which tests the manifests before and after a change in git. The
//! comparison itself is in `compare::gate`.

use super::{
    CliArguments, CommandError,
    applications::ApplicationFlags,
    events, headings, limits,
    output::{print_as, print_error, syntax_of},
    progress::cancelled_by_signals,
    report_file::{ReportFile, report_parser},
    selection_args::SelectionArgs,
    whole_report,
};
use anyhow::Context as _;
use clap::{Args, builder::PossibleValuesParser};
use redis_conformance_base::argument;
use redis_conformance_compare::{gate, gate::GateRequest};
use redis_conformance_local::node::Scratch;
use redis_conformance_report::{CHANGE_FORMATS, Compared, Style, WholeReport, command_line};
use redis_conformance_scenario::{
    run::RoomLimits,
    selection::{EventChoice, Selection},
};
use redis_conformance_systems::BUILT_INS;
use redis_conformance_verdicts::{Ending, Exit};
use std::{env, io, path::Path};
use tokio::{runtime::Builder, sync::mpsc::unbounded_channel};

/// Test a change in git: report data that its rollout loses, and results that got worse.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Test every Redis of this repository that the current branch changes
  redis-conformance gate --base origin/main

  # Test one set of manifests, and write a comment for the merge request
  redis-conformance gate --base origin/main deploy/redis --report markdown=comment.md

  # Before a commit: test what is staged
  redis-conformance gate --base HEAD --staged")]
pub(super) struct Gate {
    /// Branch, tag or commit that the change is to go into, such as origin/main.
    #[arg(long, value_name = "REVISION")]
    base: String,

    /// Test what `git commit` would commit, instead of the last commit.
    #[arg(long)]
    staged: bool,

    #[command(flatten)]
    pub(super) what: SelectionArgs,

    /// Compare only this event, such as pod-deleted. Can be repeated.
    #[arg(long = "event", value_name = "EVENT", value_delimiter = ',', value_parser = events::choice_parser())]
    #[arg(help_heading = headings::SELECTION)]
    events: Vec<EventChoice>,

    #[command(flatten)]
    applications: ApplicationFlags,

    /// Exit with 1 also if something is as bad as it was before.
    #[arg(long)]
    strict: bool,

    /// Stop at the first regression that is not accepted, and name what did not run.
    #[arg(long)]
    fail_fast: bool,

    /// Let the change run its own programs and shell steps, and read this machine's files and
    /// variables.
    #[arg(long)]
    trust_change: bool,

    /// Pass this environment variable on to Compose files and shell steps. Those that the base
    /// names are passed anyway. Can be repeated.
    #[arg(long = "env", value_name = "NAME", value_delimiter = ',')]
    variables: Vec<String>,

    /// Also write a report to a file, such as markdown=comment.md. Formats: text, json, junit,
    /// markdown, github, gitlab, sarif. Can be repeated.
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = report_parser(CHANGE_FORMATS, "markdown=comment.md"))]
    reports: Vec<ReportFile<Compared>>,

    /// Format of the report on standard output.
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = PossibleValuesParser::new(CHANGE_FORMATS.iter().map(|format| format.name)))]
    format: String,
}

impl Gate {
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let current_folder = env::current_dir().context("the current folder cannot be read")?;
        self.reports.iter().try_for_each(ReportFile::check)?;

        let mut compared = Compared {
            base: self.base.clone(),
            head: "HEAD".to_owned(),
            strict: self.strict,
            ..Compared::default()
        };
        let outcome = self.compare(arguments, &current_folder, &mut compared);
        // The command hides the secrets among the values of `--set`. It is built after the
        // comparison, because only the rendered charts show which values these are.
        compared.command = self.command(arguments);
        // Reports are written after an error too. Otherwise the merge request would keep the
        // passing comment of an earlier run.
        compared.changes.error = outcome
            .as_ref()
            .err()
            .map(|problem| Ending { exit: problem.exit, reason: format!("{:#}", problem.error) });

        let is_interrupted =
            outcome.as_ref().is_err_and(|problem| problem.exit == Exit::Interrupted);
        let has_results = outcome.is_ok() || is_interrupted || compared.changes.has_regression();
        // Without results, a user gets only the error message. Other formats are always printed.
        let prints_report = has_results || self.format != "text";
        if prints_report
            && let Some(format) = CHANGE_FORMATS.iter().find(|format| format.name == self.format)
        {
            let style = Style::of(&io::stdout(), arguments.color);
            print_as(syntax_of(format.name), &(format.render)(&compared, &style))?;
        }
        if has_results && let Some(whole_report) = WholeReport::for_gate(&compared) {
            whole_report::save_in_new_folder(&whole_report, &self.what);
        }

        // Every report is written, even after an error. The first error is returned.
        let write_results: Vec<_> =
            self.reports.iter().map(|report| report.write(&compared)).collect();
        outcome?;
        for write_result in write_results {
            write_result?;
        }
        Ok(compared.changes.exit(self.strict).exit)
    }

    /// Runs the comparison and adds its results to `compared`, which keeps them even if an error
    /// follows.
    fn compare(
        &self,
        arguments: &CliArguments,
        current_folder: &Path,
        compared: &mut Compared,
    ) -> Result<(), CommandError> {
        let runtime = Builder::new_multi_thread()
            .enable_all()
            .build()
            .context("the asynchronous runtime does not start")?;
        // The signal handler needs a channel for progress events. `gate` does not display them.
        let (progress_events, _receiver) = unbounded_channel();
        let cancel = cancelled_by_signals(&runtime, &progress_events)?;

        let request = GateRequest {
            selection: self.selection(),
            config: arguments.config.clone(),
            built_ins: BUILT_INS,
            events: &self.events,
            current_folder,
            base: &self.base,
            staged: self.staged,
            fail_fast: self.fail_fast,
            strict: self.strict,
            room: self.room(),
            runs_share_room: self.what.place.target == "local",
            trust_change: self.trust_change,
            variables: &self.variables,
            progress: print_error,
            check_config: limits::check,
        };
        let scratch = Scratch::create().context("there is no temporary folder")?;
        gate::compare(request, scratch.path(), &runtime, &cancel, compared)
    }

    /// Runs in Docker cannot tell each other their jobs, so two divide them. A cluster or a namespace
    /// serves one run at a time.
    fn room(&self) -> RoomLimits {
        let room = self.what.room();
        match self.what.place.target.as_str() {
            "local" => room,
            "docker" => RoomLimits::fixed(room.max().min(2)),
            _ => RoomLimits::fixed(1),
        }
    }

    fn selection(&self) -> Selection {
        Selection { applications: self.applications.workloads.clone(), ..self.what.selection() }
    }

    /// The command that makes the same comparison.
    fn command(&self, arguments: &CliArguments) -> String {
        let selection = self.selection();
        let redact_secrets = true;
        let options = selection.verify_arguments_with(arguments.config.as_deref(), redact_secrets);
        let events: Vec<String> = self.events.iter().map(ToString::to_string).collect();
        let switches = [
            ("--strict", self.strict),
            ("--staged", self.staged),
            ("--fail-fast", self.fail_fast),
            ("--trust-change", self.trust_change),
        ];

        let mut words = vec!["gate", "--base", self.base.as_str()];
        for event in &events {
            words.extend(["--event", event.as_str()]);
        }
        for name in &self.variables {
            words.extend(["--env", name.as_str()]);
        }
        for (flag, is_set) in switches {
            if is_set {
                words.push(flag);
            }
        }
        let names: Vec<String> = selection.names_given().iter().map(argument::from_path).collect();
        words.extend(options.iter().chain(&names).map(String::as_str));
        command_line(words.into_iter())
    }
}
