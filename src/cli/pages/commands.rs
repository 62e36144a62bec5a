//! A test that generates `docs/reference/commands.md` from the clap definitions, and checks that
//! the file is current. The page is an index: `--help` explains each option.

use super::assert_current;
use crate::cli::CliArguments;
use clap::{Arg, Command, CommandFactory as _};
use std::fmt::Write as _;

const INTRO: &str = "# Commands

`redis-conformance COMMAND --help` explains each option, with its values and its default, and has \
                     examples. See also: [exit codes](exit-codes.md).
";

#[test]
fn the_page_of_commands_is_current() {
    let mut program = CliArguments::command();
    program.build();

    let mut page = String::from(INTRO);
    let global = flags(program.get_arguments().filter(|option| option.is_global_set()));
    let _ = writeln!(page, "\nThese options work with every command: {global}.");
    for command in visible_subcommands(&program) {
        page.push_str(&section("##", command.clone()));
    }
    assert_current("commands", "src/cli/", &page);
}

fn visible_subcommands(program: &Command) -> impl Iterator<Item = &Command> {
    program.get_subcommands().filter(|command| !command.is_hide_set())
}

/// The long names of the visible options, as a list in Markdown.
fn flags<'a>(options: impl Iterator<Item = &'a Arg>) -> String {
    let names: Vec<String> = options
        .filter(|option| !option.is_hide_set() && option.get_id().as_str() != "help")
        .filter_map(Arg::get_long)
        .map(|name| format!("`--{name}`"))
        .collect();
    names.join(", ")
}

/// Renders a command and its subcommands. `level` is the Markdown heading marker, such as `##`.
fn section(level: &str, mut command: Command) -> String {
    let usage = command.render_usage().to_string().replace("Usage: ", "");
    let name = command.get_bin_name().unwrap_or_default().trim_start_matches("redis-conformance ");
    let mut markdown = format!("\n{level} {name}\n\n`{usage}`\n\n{}.\n", text(command.get_about()));

    let own = flags(command.get_arguments().filter(|option| !option.is_global_set()));
    if !own.is_empty() {
        let _ = writeln!(markdown, "\nOptions: {own}.");
    }

    for subcommand in visible_subcommands(&command) {
        markdown.push_str(&section(&format!("{level}#"), subcommand.clone()));
    }
    markdown
}

fn notes_and_examples(command: &Command) -> String {
    text(command.get_after_long_help().or(command.get_after_help()))
}

fn text(help: Option<&impl ToString>) -> String {
    help.map_or_default(ToString::to_string)
}

#[test]
fn every_example_can_be_typed() {
    let mut seen = 0;
    for command in CliArguments::command().get_subcommands() {
        let help = notes_and_examples(command);
        let examples =
            help.lines().map(str::trim).filter_map(|line| line.strip_prefix("redis-conformance "));
        for example in examples {
            seen += 1;
            let words = example.split(" > ").next().unwrap_or_default().split_whitespace();
            let parsed = CliArguments::command()
                .try_get_matches_from(std::iter::once("redis-conformance").chain(words));
            assert!(
                parsed.is_ok(),
                "{example}: {}",
                parsed.err().map_or_default(|error| error.to_string())
            );
        }
    }
    assert!(seen > 8, "only {seen} examples were found");
}
