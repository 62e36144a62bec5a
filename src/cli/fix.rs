//! The flags and reports of `fix`.

use super::{
    CliArguments, CommandError, events, headings,
    output::{print_as, print_error, syntax_of},
    progress::cancelled_by_signals,
    selection_args::SelectionArgs,
    whole_report,
};
use anyhow::Context as _;
use clap::{Args, builder::PossibleValuesParser};
use redis_conformance_compare::{fix, fix::FixRequest};
use redis_conformance_local::node::Scratch;
use redis_conformance_plan::config_file::Config;
use redis_conformance_report::{FIXED_FORMATS, Style, WholeReport};
use redis_conformance_scenario::selection::EventChoice;
use redis_conformance_verdicts::{Exit, survival::Event};
use std::io;

/// Find changes that make the manifests pass, test each one, and print a diff.
#[derive(Debug, Args)]
#[command(after_help = "\
Exits with 0 if the fixed manifests pass, and otherwise as `verify` would.

Examples:
  # Show the changes that fix the errors below the current folder
  redis-conformance fix

  # Make Redis survive a kill, and write the changes that are safe for existing data
  redis-conformance fix path/to/k8s --require container-killed --write")]
pub(super) struct FixArgs {
    #[command(flatten)]
    pub(super) what: SelectionArgs,

    /// Try only this event, as with `verify`. Can be repeated.
    #[arg(long = "event", value_name = "EVENT", value_delimiter = ',', value_parser = events::choice_parser(), hide_possible_values = true)]
    #[arg(help_heading = headings::SELECTION)]
    events: Vec<EventChoice>,

    /// Also fix the losses at this event that the manifests accept. Can be repeated.
    #[arg(long = "require", value_name = "EVENT", value_delimiter = ',', value_parser = events::event_parser(), hide_possible_values = true)]
    required: Vec<Event>,

    /// Edit the files. Changes that endanger existing data are left out.
    #[arg(long)]
    write: bool,

    /// With --write: also write the changes that endanger existing data.
    #[arg(long = "unsafe", requires = "write")]
    with_unsafe: bool,

    /// Format of the report on standard output.
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = PossibleValuesParser::new(FIXED_FORMATS.iter().map(|format| format.name)))]
    format: String,
}

impl FixArgs {
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .build()
            .context("the asynchronous runtime does not start")?;
        let (events, _receiver) = tokio::sync::mpsc::unbounded_channel();
        let cancel = cancelled_by_signals(&runtime, &events)?;

        let request = FixRequest {
            // `fix` needs a path, so it does not default to the systems of the config file.
            selection: self.what.or_current_folder(&Config::default()).selection(),
            config: arguments.config()?,
            config_file: arguments.config.as_deref(),
            events: &self.events,
            required: &self.required,
            write: self.write,
            with_unsafe: self.with_unsafe,
            progress: print_error,
        };
        let scratch = Scratch::create().context("there is no temporary folder")?;
        let fixed = runtime.block_on(Box::pin(fix::run(&request, scratch.path(), &cancel)))?;

        for format in FIXED_FORMATS.iter().filter(|format| format.name == self.format) {
            let style = Style::of(&io::stdout(), arguments.color);
            print_as(syntax_of(format.name), &(format.render)(&fixed, &style))?;
        }
        if let Some(whole_report) = WholeReport::for_fix(&fixed) {
            whole_report::save_in_new_folder(&whole_report, &self.what);
        }

        let [_before_fix, (_, ending_after_fix)] = &fixed.results;
        Ok(ending_after_fix.exit)
    }
}
