//! Parses the command line and chooses the exit code; it decides nothing about guarantees.
//!
//! To run the whole program as part of your own, return `cli::main()` from your `main`. Call it
//! before any thread exists, because the program starts itself again for parts of its work.
//!
//! In the source, start at `main` and `CliArguments::dispatch`, then read `verify/run.rs`. Most
//! commands have a file or folder of their name. Those that run scenarios share a `RunSession`. A
//! `CommandError` carries its own exit code. `cargo_test/` and `own_code/` hold the library's test
//! programs, steps and fixtures. This layer passes the built-in systems to the engine.
//!
//! On the local target, commands that start pods run twice. The first process checks the arguments,
//! then starts the same command inside the node, the sandbox in which local pods run.

mod applications;
pub(crate) mod cargo_test;
mod charts;
mod check;
mod clean;
mod completions;
mod demo;
mod doctor;
mod documents;
mod events;
mod fix;
mod gate;
mod headings;
mod hidden;
mod image;
mod images;
#[cfg(feature = "docker")]
mod in_docker;
mod init;
mod keep;
mod limits;
mod list;
mod mutate;
mod output;
pub(crate) mod own_code;
#[cfg(test)]
mod pages;
mod panics;
mod progress;
mod report_file;
mod schema;
mod selection_args;
mod session;
mod shard;
mod steps;
mod target;
mod this_build;
mod verify;
mod whole_report;
mod without_pods;

use clap::{Parser, Subcommand, error::ErrorKind};
use output::print_error;
use redis_conformance_base::{
    build, open_files,
    output::{Stream, Syntax},
    root::BaseFolder,
};
use redis_conformance_local::node;
use redis_conformance_plan::config_file::Config;
use redis_conformance_report::{ColorWhen, Style};
use redis_conformance_scenario::{
    problem::CommandError,
    protocol::{RunMessage, RunRequest},
};
use redis_conformance_systems::BUILT_INS;
use redis_conformance_verdicts::Exit;
use selection_args::SelectionArgs;
use std::{env, ffi::OsString, io, iter, path::PathBuf, process::ExitCode};
use tracing::Level;
use tracing_subscriber::{
    Layer as _,
    filter::{FilterExt as _, Targets, filter_fn},
    layer::SubscriberExt as _,
    util::SubscriberInitExt as _,
};

/// Run Kubernetes manifests with real Redis, break things on purpose and report what survives.
#[derive(Debug, Parser)]
#[command(name = "redis-conformance", version = build::version(), after_help = after_help(), disable_help_subcommand = true, max_term_width = 120)]
struct CliArguments {
    #[command(subcommand)]
    command: CliCommand,

    /// Use colour: auto, always or never. Auto obeys NO_COLOR.
    #[arg(
        long,
        global = true,
        value_enum,
        value_name = "WHEN",
        default_value_t,
        hide_possible_values = true
    )]
    #[arg(help_heading = headings::GLOBAL)]
    color: ColorWhen,

    /// Config file. Default: `redis-conformance.yaml`, if it exists.
    #[arg(long, global = true, value_name = "FILE", help_heading = headings::GLOBAL)]
    config: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
enum CliCommand {
    Verify(Box<verify::VerifyArgs>),
    Gate(gate::Gate),
    Fix(fix::FixArgs),
    Check(check::CheckArgs),
    List(list::List),
    Init(init::Init),
    Explain(check::Explain),
    Demo(demo::Demo),
    Mutate(mutate::Mutate),
    Steps(steps::StepsArgs),
    Schema(schema::SchemaArgs),
    /// Check what this machine can run, and show how to install what is missing.
    #[command(after_help = "Exits with 3 if `verify` cannot run on this machine.")]
    Doctor,
    Image(image::ImageArgs),
    Images(images::ImagesArgs),
    /// Clean up after a killed run and restart stopped nodes.
    #[command(after_help = "Other runs clean up after themselves. Exits with 3 if something \
                            could not be cleaned up.")]
    Clean,
    Completions(completions::Completions),
    /// Print the man page.
    #[command(hide = true)]
    Man,
}

/// Runs the command that the arguments of this process name, and gives the exit code.
///
/// Call it first in your own `main`, before any thread exists: the program starts itself again for
/// parts of its work.
pub fn main() -> ExitCode {
    // Internal subcommands run before any thread starts.
    if let Some(code) = hidden::run_internal_command() {
        return code;
    }
    init_logging();
    open_files::raise_limit();
    if let Err(problem) = report_file::empty_earlier_reports(env::args_os().skip(1)) {
        return print_problem(&problem).into();
    }

    let run = || match parse(env::args_os()) {
        Ok(arguments) => arguments.dispatch(),
        Err(exit) => ExitCode::from(exit),
    };
    panics::caught(run).unwrap_or(Exit::Bug.into())
}

/// The `main` of the process inside the node, which gets the same arguments and runs the command.
fn main_in_node(arguments: Vec<OsString>) -> ExitCode {
    init_logging();

    let command_line = iter::once(OsString::from("redis-conformance")).chain(arguments);
    let run = || match parse(command_line) {
        Ok(arguments) => arguments.execute(),
        Err(exit) => exit,
    };
    panics::caught(run).unwrap_or(Exit::Bug).into()
}

/// Parses a command line. For an error, `--help` or `--version`, it prints the text and returns the
/// exit code as `Err`.
fn parse(arguments: impl Iterator<Item = OsString>) -> Result<CliArguments, Exit> {
    let arguments: Vec<OsString> = arguments.collect();
    CliArguments::try_parse_from(&arguments).map_err(|error| {
        // A Rust test that calls `Deployment::start` runs this program with the request `Serve`. If
        // the request is not accepted, the test tries another program. So accept it even though
        // another argument is wrong, such as a misspelled flag.
        if arguments.iter().any(|argument| RunRequest::Serve.matches_argument(argument)) {
            reply(&RunMessage::Accepted);
        }
        // A request means that a program is the caller, so it gets the error as a reply too. If it
        // is another version of this program, the reply lets it find that out.
        if arguments.iter().any(|argument| RunRequest::is_argument(argument)) {
            reply_failed(error.to_string().trim_start_matches("error: ").trim_end());
        }
        // Clap returns help and version as errors too. A closed pipe is ignored.
        if print_parser_message(&error).is_err() {
            tracing::debug!("the answer could not be printed");
        }
        match error.kind() {
            ErrorKind::DisplayHelp | ErrorKind::DisplayVersion => Exit::Conformant,
            _ => Exit::Usage,
        }
    })
}

/// Prints the help, the version or an error of the command line, which quotes the user's arguments.
fn print_parser_message(message: &clap::Error) -> io::Result<()> {
    let (stream, style) = if message.use_stderr() {
        (Stream::Stderr, Style::of(&io::stderr(), ColorWhen::Auto))
    } else {
        (Stream::Stdout, Style::of(&io::stdout(), ColorWhen::Auto))
    };
    let styled = message.render();
    let text = if style.color { styled.ansi().to_string() } else { styled.to_string() };
    stream.print(&text, Syntax::Text)
}

impl CliArguments {
    /// Runs the command. One that starts pods is only checked here, and then handed to its target.
    fn dispatch(&self) -> ExitCode {
        let style = Style::of(&io::stdout(), self.color);
        let outcome = match &self.command {
            CliCommand::Verify(verify) if verify.dry_run => verify.dry_run(self).map(Into::into),
            CliCommand::Verify(verify) => verify
                .end_with_caller()
                .and_then(|()| verify.check(self))
                .and_then(|selection_args| self.run_on_target(&selection_args)),
            CliCommand::Mutate(mutate) => mutate
                .check(self)
                .and_then(|()| self.run_on_target(&mutate.what.or_everything(&self.config()?))),
            CliCommand::Demo(demo) => {
                demo.check(self).and_then(|()| self.run_on_target(&demo.selection_args()))
            }
            CliCommand::Gate(gate) => gate.run(self).map(Into::into),
            CliCommand::Fix(fix) => fix.run(self).map(Into::into),
            CliCommand::Check(check) => check.run(self).map(Into::into),
            CliCommand::List(list) => list.run(self).map(Into::into),
            CliCommand::Init(init) => init.run(self).map(Into::into),
            CliCommand::Explain(explain) => explain.run().map(|()| Exit::Conformant.into()),
            CliCommand::Image(image) => image.run(self).map(Into::into),
            CliCommand::Images(images::ImagesArgs { action: images::ImagesAction::Ls }) => {
                images::list(self).map(Into::into)
            }
            // The cached files belong to users of the node, so they are changed there. The config
            // file is read only to report its errors before the node starts.
            CliCommand::Images(_) => self.config().and_then(|_| enter_node()),
            CliCommand::Steps(steps) => steps.run(self, &style).map(|()| Exit::Conformant.into()),
            CliCommand::Schema(schema) => schema.run().map(|()| Exit::Conformant.into()),
            CliCommand::Doctor => doctor::run(self, &style).map(Into::into),
            CliCommand::Clean => clean::run().map(Into::into),
            CliCommand::Completions(completions) => {
                completions.run().map(|()| Exit::Conformant.into())
            }
            CliCommand::Man => completions::print_man_page().map(|()| Exit::Conformant.into()),
        };

        match outcome {
            Ok(code) => code,
            Err(problem) => {
                let exit = self.report_problem(&problem);
                if exit == Exit::Unusable {
                    // If the cause is that this machine cannot run pods, this points to `check`.
                    without_pods::explain(self);
                }
                exit.into()
            }
        }
    }

    /// Executes the command where its target needs it: in Docker, in the node, or, for a cluster,
    /// in this process.
    fn run_on_target(&self, selection_args: &SelectionArgs) -> Result<ExitCode, CommandError> {
        #[cfg(feature = "docker")]
        if selection_args.place.is_in_docker() {
            return in_docker::run(self, selection_args);
        }
        if !selection_args.place.is_local() {
            return Ok(self.execute().into());
        }
        enter_node()
    }

    /// Does the work of a command that [`Self::dispatch`] has checked.
    fn execute(&self) -> Exit {
        let outcome = match &self.command {
            CliCommand::Verify(verify) => verify.run(self),
            CliCommand::Mutate(mutate) => mutate.run(self),
            CliCommand::Demo(demo) => demo.run(self),
            CliCommand::Images(images) => images.run(self),
            _ => Err(CommandError::usage("only verify, mutate, demo and images run in the node")),
        };
        outcome.unwrap_or_else(|problem| self.report_problem(&problem))
    }

    /// Reports the problem to the user, and to the calling program if there is one.
    fn report_problem(&self, problem: &CommandError) -> Exit {
        if matches!(&self.command, CliCommand::Verify(verify) if verify.request.is_some()) {
            reply_failed(&problem.message_with_causes());
        }
        print_problem(problem)
    }

    /// Reads the config file. Each call reads it again.
    fn config(&self) -> Result<Config, CommandError> {
        let mut config = Config::find(self.config.as_deref(), BaseFolder::CURRENT)
            .map_err(|error| CommandError { exit: Exit::Usage, error: error.into() })?;
        // When `gate` starts `verify`, it may ask for other feature files than the configured ones.
        if let CliCommand::Verify(verify) = &self.command {
            verify.replace_features(&mut config);
        }
        config.with_built_ins(BUILT_INS).map_err(CommandError::usage)
    }
}

/// Starts the same command inside the node, and returns its exit code.
fn enter_node() -> Result<ExitCode, CommandError> {
    node::enter(env::args_os().skip(1).collect()).map_err(|error| anyhow::Error::from(error).into())
}

fn reply_failed(error: &str) {
    reply(&RunMessage::Failed(error.to_owned()));
}

/// Sends a message to the program that started this process, such as `gate` or a test program.
fn reply(message: &RunMessage) {
    if let Err(error) = message.send() {
        tracing::debug!(%error, "the caller has gone");
    }
}

/// Prints the problem, and returns its exit code.
fn print_problem(problem: &CommandError) -> Exit {
    print_error(&problem.describe());
    problem.exit
}

/// Sets up the debug output of this program: `REDIS_CONFORMANCE_LOG=debug`.
fn init_logging() {
    let Some(levels) = env::var("REDIS_CONFORMANCE_LOG").ok().filter(|levels| !levels.is_empty())
    else {
        return;
    };
    let Ok(filter) = levels.parse::<Targets>() else {
        return print_error(
            "REDIS_CONFORMANCE_LOG is ignored: expected levels such as `debug` or \
             `warn,redis_conformance=debug`",
        );
    };

    // rmcp, the MCP client library, traces whole messages, which contain the passwords of tenants.
    let is_rmcp_trace = filter_fn(|metadata| {
        *metadata.level() == Level::TRACE && metadata.target().starts_with("rmcp")
    });
    let output = tracing_subscriber::fmt::layer()
        .with_writer(|| Stream::Stderr)
        .with_filter(filter.and(is_rmcp_trace.not()));
    if tracing_subscriber::registry().with(output).try_init().is_err() {
        print_error("REDIS_CONFORMANCE_LOG is ignored: logging is set up already");
    }
}

fn after_help() -> String {
    let mut text = String::from("Exit codes:\n");
    for exit in Exit::ALL {
        text.push_str(&format!("  {:>3}  {}\n", exit.code(), exit.meaning()));
    }
    text
}
