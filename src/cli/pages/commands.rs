//! A test that generates `docs/reference/commands.md` from the clap definitions, and checks that
//! the file is current. An option that several commands share is explained once.

use super::assert_current;
use crate::cli::{CliArguments, headings::GLOBAL};
use clap::{Arg, Command, CommandFactory as _};
use std::{collections::BTreeMap, fmt::Write as _};

#[test]
fn the_page_of_commands_is_current() {
    let mut program = CliArguments::command();
    program.build();
    let shared = shared_options(&program);

    let mut page = String::from("# Commands\n\n");
    page.push_str(
        "`redis-conformance COMMAND --help` adds details and examples. See also: [exit \
         codes](exit-codes.md).\n",
    );
    for command in visible_subcommands(&program) {
        page.push_str(&section("##", command.clone(), &shared));
    }

    page.push_str("\n## Shared options\n\nThe global options work with every command.\n");
    let mut by_heading: BTreeMap<&str, Vec<&Arg>> = BTreeMap::new();
    for option in shared {
        by_heading.entry(option.get_help_heading().unwrap_or("Options")).or_default().push(option);
    }
    for (heading, options) in by_heading {
        let _ = write!(page, "\n### {heading}\n{}", table(&options));
    }
    assert_current("commands", "src/cli/", &page);
}

fn visible_subcommands(program: &Command) -> impl Iterator<Item = &Command> {
    program.get_subcommands().filter(|command| !command.is_hide_set())
}

fn options(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|option| {
        !option.is_hide_set() && !matches!(option.get_id().as_str(), "help" | "version")
    })
}

/// Whether one of `others` has the same id and the same row in the table as `option`.
fn is_among(option: &Arg, others: &[&Arg]) -> bool {
    others.iter().any(|other| other.get_id() == option.get_id() && row(other) == row(option))
}

/// The options that mean the same in several commands. A positional argument stays with its
/// command.
fn shared_options(program: &Command) -> Vec<&Arg> {
    let all: Vec<&Arg> = visible_subcommands(program)
        .flat_map(options)
        .filter(|option| !option.is_positional())
        .collect();
    let mut shared = Vec::new();
    for (position, option) in all.iter().enumerate() {
        let occurs_again = is_among(option, &all[position + 1..]);
        if occurs_again && !is_among(option, &shared) {
            shared.push(*option);
        }
    }
    shared
}

/// Renders a command and its subcommands. `level` is the Markdown heading marker, such as `##`.
fn section(level: &str, mut command: Command, shared: &[&Arg]) -> String {
    let usage = command.render_usage().to_string().replace("Usage: ", "");
    let name = command.get_bin_name().unwrap_or_default().trim_start_matches("redis-conformance ");
    let mut markdown =
        format!("\n{level} {name}\n\n{}.\n\n```text\n{usage}\n```\n", text(command.get_about()));

    let not_global = options(&command).filter(|option| option.get_help_heading() != Some(GLOBAL));
    let (shared_here, own_options): (Vec<&Arg>, Vec<&Arg>) =
        not_global.partition(|option| is_among(option, shared));
    markdown.push_str(&table(&own_options));
    let names: Vec<String> = shared_here
        .into_iter()
        .filter_map(Arg::get_long)
        .map(|name| format!("`--{name}`"))
        .collect();
    if !names.is_empty() {
        let _ = writeln!(markdown, "\n[Shared options](#shared-options): {}.", names.join(", "));
    }

    for subcommand in visible_subcommands(&command) {
        markdown.push_str(&section(&format!("{level}#"), subcommand.clone(), shared));
    }
    markdown
}

fn notes_and_examples(command: &Command) -> String {
    text(command.get_after_long_help().or(command.get_after_help()))
}

fn table(options: &[&Arg]) -> String {
    let rows: String = options.iter().copied().map(row).collect();
    if rows.is_empty() { rows } else { format!("\n| option | meaning |\n|---|---|\n{rows}") }
}

/// Formats an option as a row of a Markdown table, with its possible values and its default.
fn row(option: &Arg) -> String {
    let mut meaning = text(option.get_help()).trim_end_matches('.').to_owned();

    let name = option.to_string();
    let takes_values = option.get_action().takes_values();
    let values: Vec<String> = option
        .get_possible_values()
        .iter()
        .map(|value| format!("`{}`", value.get_name()))
        .collect();
    if name.contains("<EVENT>") {
        meaning.push_str(". See the [events](../manifests/events.md)");
    } else if takes_values && !option.is_hide_possible_values_set() && !values.is_empty() {
        let _ = write!(meaning, ". Values: {}", values.join(", "));
    }

    let defaults: Vec<String> = option
        .get_default_values()
        .iter()
        .map(|value| format!("`{}`", value.to_string_lossy()))
        .collect();
    if takes_values && !defaults.is_empty() {
        let _ = write!(meaning, ". Default: {}", defaults.join(", "));
    }

    // A bar would end the cell.
    format!("| `{}` | {}. |\n", name.replace('|', "\\|"), meaning.replace('|', "\\|"))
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
