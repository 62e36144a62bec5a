//! Finds the words in a script that may name a file or a target, so that `gate` can tell which
//! files the script uses.
//!
//! The script is never run, so the values of its variables are unknown. A variable becomes its
//! default value, or else the wildcard `*`.

use redis_conformance_shell::written_commands;
use regex::Regex;
use std::sync::LazyLock;

/// Matches `${NAME:-default}` and captures the default value.
static VARIABLE_WITH_DEFAULT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$\{\w+:?[-=]([^}]*)\}").expect("a constant expression"));
/// Matches text that may expand to anything: a variable of a shell, of `make` or of a template, or
/// alternatives in braces or brackets.
static EXPANSION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\$\{[^}]*\}|\$\(\w+\)|\$+[\w@<*]+|\{\{[^}]*\}\}|\{[\w.-]*(,[\w.-]*)+\}|\[\w-\w\]")
        .expect("a constant expression")
});

/// Returns the names in each command of a shell script, without the part that runs inside a pod or
/// container. The first name is the program. An input redirection becomes a `cat` command.
pub(super) fn commands(script: &str) -> Vec<Vec<String>> {
    let mut commands = Vec::new();
    for command in written_commands(&without_variables(script)) {
        let (prefix, call) = command.words.split_at(command.words.len() - command.call().len());
        let mut lines = vec![prefix.join(" "), call.join(" ")];
        lines.extend(command.input_file.iter().map(|path| format!("cat {path}")));
        lines.extend(command.output_file.iter().map(|path| format!("tee {path}")));
        lines.extend(command.input_text.clone());
        commands.extend(lines_of_code(&lines.join("\n").replace("$…", "*")));
    }
    commands
}

/// Returns the names in each line of a program in any language. `NAME=value` becomes `NAME=` and
/// `value`.
pub(super) fn lines_of_code(code: &str) -> Vec<Vec<String>> {
    // The path after `$(dirname "$0")` is not absolute.
    let code = without_variables(code).replace(['"', '\''], "").replace(")/", ") */");
    let ends_name = |letter: char| letter.is_whitespace() || ",;|&<>()[]{}@`\\".contains(letter);

    let mut lines = Vec::new();
    for line in code.lines().filter(|line| !line.trim_start().starts_with('#')) {
        let names = line.split(ends_name).flat_map(|word| word.split_inclusive('='));
        lines.push(outside_pods(names.map(str::to_owned).collect()));
    }
    lines
}

/// Replaces each variable with its default or with `*`. A Makefile writes `$$(…)` for `$(…)`.
fn without_variables(script: &str) -> String {
    let code = script.replace("$(MAKE)", "make").replace("$$(", "$(");
    let code = VARIABLE_WITH_DEFAULT.replace_all(&code, "$1");
    EXPANSION.replace_all(&code, "*").into_owned()
}

/// Cuts off the part of a command that `docker exec` or `kubectl … --` runs in a container.
fn outside_pods(mut words: Vec<String>) -> Vec<String> {
    let position_of = |name: &str| words.iter().position(|word| word == name);
    let is_docker = position_of("docker").is_some() || position_of("docker-compose").is_some();
    let is_kubectl = position_of("kubectl").is_some();

    if is_docker && let Some(exec) = position_of("exec") {
        words.truncate(exec);
    } else if is_kubectl && let Some(separator) = position_of("--") {
        words.truncate(separator);
    }
    words
}
