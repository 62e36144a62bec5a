//! Tests that keep `docs/reference/commands.md` and `docs/reference/steps.md` as the program's own definitions have them.

#[path = "../../tests/support/mod.rs"]
mod support;

use super::{
    Arguments, GLOBAL,
    steps::{self, Listed},
};
use crate::verdicts::Exit;
use clap::{Arg, Command, CommandFactory as _};
use std::fmt::Write as _;

const MADE: &str = "run UPDATE=1 cargo test --lib cli::pages to update it. -->";

#[test]
fn the_page_of_commands_is_current() {
    let mut program = Arguments::command();
    program.build();
    let mut page = format!("<!-- Made from src/cli/; {MADE}\n# Commands\n\n");
    for command in listed(&program) {
        let _ = writeln!(page, "- [`{0}`](#{0}): {1}", command.get_name(), text(command.get_about()));
    }
    page.push_str("\nThese options work with every command:\n");
    page.push_str(&table(program.get_arguments().filter(|argument| argument.get_help_heading() == Some(GLOBAL))));
    page.push_str("\n`redis-conformance COMMAND --help` shows the same as this page. See also: [exit codes](#exit-codes).\n");
    for command in listed(&program) {
        page.push_str(&section("##", command.clone()));
    }
    support::same_as_file("docs/reference/commands.md", &(page + &exit_codes()));
}

fn exit_codes() -> String {
    let mut section = String::from("\n## Exit codes\n\n| code | in JSON | meaning |\n|---:|---|---|\n");
    for exit in Exit::ALL {
        let _ = writeln!(section, "| {} | `{}` | {} |", exit.code(), serde_json::json!(exit).as_str().expect("a name"), exit.meaning());
    }
    section
        + "
If several apply, the exit code is the first of 70, 130, 1, 3 and 4.

If a guarantee is not tested because of the target, such as too few nodes, the exit code stays 0. It is 4 with `--strict`, or if nothing was tested.

`mutate` first runs the scenarios on the unchanged manifests. If they do not pass, it ends with their exit code. For your own system it ends with 5 if nothing turns a guarantee red, or if no guarantee notices a mistake.
"
}

fn listed(program: &Command) -> impl Iterator<Item = &Command> {
    program.get_subcommands().filter(|command| !command.is_hide_set())
}

fn section(level: &str, mut command: Command) -> String {
    let usage = command.render_usage().to_string();
    let (about, usage) = (text(command.get_about()), usage.trim_start_matches("Usage: "));
    let name = command.get_bin_name().unwrap_or_default().trim_start_matches("redis-conformance ");
    let mut section = format!("\n{level} {name}\n\n{about}.\n\n```text\n{usage}\n```\n");
    section.push_str(&table(
        command.get_arguments().filter(|argument| argument.get_help_heading() != Some(GLOBAL) && !argument.is_hide_set()),
    ));
    let notes = text(command.get_after_help());
    let (notes, examples) = notes.split_once("Examples:\n").unwrap_or((&notes, ""));
    if !notes.is_empty() {
        let _ = write!(section, "\n{}\n", notes.trim_end());
    }
    if !examples.is_empty() {
        let lines: Vec<&str> = examples.lines().map(|line| line.trim_start_matches("  ")).collect();
        let _ = write!(section, "\n```sh\n{}\n```\n", lines.join("\n"));
    }
    section.extend(listed(&command).map(|command| self::section(&format!("{level}#"), command.clone())));
    section
}

/// Arguments with their help; nothing where there are none beside `--help`.
fn table<'a>(arguments: impl Iterator<Item = &'a Arg>) -> String {
    let rows: Vec<String> = arguments.filter(|argument| !matches!(argument.get_id().as_str(), "help" | "version")).map(row).collect();
    if rows.is_empty() { String::new() } else { format!("\n| option | meaning |\n|---|---|\n{}", rows.concat()) }
}

fn row(argument: &Arg) -> String {
    let mut meaning = text(argument.get_help());
    let values: Vec<String> = argument.get_possible_values().iter().map(|value| format!("`{}`", value.get_name())).collect();
    if argument.get_action().takes_values() && !argument.is_hide_possible_values_set() && !values.is_empty() {
        let _ = write!(meaning, ". Values: {}", values.join(", "));
    }
    let defaults: Vec<String> = argument.get_default_values().iter().map(|value| format!("`{}`", value.to_string_lossy())).collect();
    if argument.get_action().takes_values() && !defaults.is_empty() {
        let _ = write!(meaning, ". Default: {}", defaults.join(", "));
    }
    // A bar would end the cell.
    format!("| `{}` | {}. |\n", argument.to_string().replace('|', "\\|"), meaning.replace('|', "\\|").trim_end_matches('.'))
}

fn text(help: Option<&impl ToString>) -> String {
    help.map(ToString::to_string).unwrap_or_default()
}

#[test]
fn every_example_can_be_typed() {
    let mut seen = 0;
    for command in Arguments::command().get_subcommands() {
        let help = text(command.get_after_help());
        let examples = help.lines().map(str::trim).filter_map(|line| line.strip_prefix("redis-conformance "));
        for example in examples {
            seen += 1;
            let words = example.split(" > ").next().unwrap_or_default().split_whitespace();
            let parsed = Arguments::command().try_get_matches_from(std::iter::once("redis-conformance").chain(words));
            assert!(parsed.is_ok(), "{example}: {}", parsed.err().map(|error| error.to_string()).unwrap_or_default());
        }
    }
    assert!(seen > 8, "only {seen} examples were found");
}

#[test]
fn the_page_of_steps_is_current() {
    let general: Vec<Listed> = steps::built_in().into_iter().filter(|step| step.is_general).collect();
    let mut page = format!("<!-- Made from the functions in src/scenario/steps/; {MADE}\n");
    page.push_str("# Steps

These steps combine into the scenarios of [your own features](writing-features.md), and into [steps of your own](writing-features.md#your-own-steps). They work on a single Redis, replicas, Sentinels, a Cluster and a Compose file, or say why they cannot. [Requests and checks](requests.md) has examples.

`And` repeats the keyword before it. A text below a step stands between two lines with `\"\"\"`. `redis-conformance steps --all` also lists the special steps of the built-in systems, and `redis-conformance steps WORD` searches them.
");
    for of_topic in general.chunk_by(|one, other| one.topic == other.topic) {
        let _ = write!(page, "\n## {}\n\n| step | what it does |\n|---|---|\n", of_topic[0].topic);
        for step in of_topic {
            let _ = writeln!(page, "| `{} {}` | {} |", step.keywords.join("/"), step.expression, step.explanation);
        }
    }
    page.push_str("\n## Parameters\n\n| parameter | write |\n|---|---|\n");
    for kind in steps::parameters(&general) {
        let _ = writeln!(page, "| `{{{}}}` | {} |", kind.name, steps::forms(kind, |form| format!("`{form}`")).join(", "));
    }
    page.push_str("| `{value}` | a text in quotes, or a number such as `3`, `8gb`, `500m`, `2 minutes` or `7.2.4` |
| `{duration}` | `500 ms`, `1.5 s`, `30 seconds`, `2 minutes`, `1 hour` |
| `{string}`, `{word}` | a text in double quotes, in which `\\\"` is a quote; a word without quotes |
| `{int}`, `{float}` | a whole number; any number |

As a victim, `Redis` is the master, or each master of independent pods. A Compose service is a workload and a Service, and is started again as by `docker compose up`.

| fault | effect |
|---|---|
| `killed`, `terminated` | SIGKILL or SIGTERM; the container restarts |
| `deleted`, `force-deleted` | The pod is replaced. |
| `frozen` | The process is paused until the fault is healed. |
| `stopped` | The pod stays away until the fault is healed. |
| `isolated` | The pod is cut off from the other Redis and Sentinel pods until the fault is healed; `Redis is isolated` from clients too. |
");
    support::same_as_file("docs/reference/steps.md", &page);
}
