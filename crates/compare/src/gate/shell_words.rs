//! Splits a shell script into commands and words, well enough for `gate` to find the files that the
//! script uses.
//!
//! The script is never run, so the values of its variables are unknown. A variable becomes its
//! default value, or else the wildcard `*`.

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
/// Keywords and wrappers that may come before the program of a command.
const COMMAND_PREFIXES: [&str; 11] =
    ["if", "then", "else", "do", "while", "until", "!", "exec", "env", "time", "sudo"];

/// Returns the words of each command, without the part that runs inside a pod or container. An
/// input redirection becomes a `cat` command.
pub(super) fn commands(script: &str) -> Vec<Vec<String>> {
    let code = without_variables(script);
    let commands = code.split(['\n', ';', '|', '&', '`']).flat_map(split_redirections);
    commands.map(|command| outside_pods(split_words(&command))).collect()
}

/// Returns the first word that is neither a keyword nor part of an assignment.
pub(super) fn program<'a>(words: &[&'a str]) -> Option<&'a str> {
    let mut rest = words;
    loop {
        match rest {
            [name, _value, tail @ ..] if name.ends_with('=') => rest = tail,
            [word, tail @ ..] if COMMAND_PREFIXES.contains(word) => rest = tail,
            _ => return rest.first().copied(),
        }
    }
}

/// Removes comments, line continuations and quotes, and replaces each variable with its default or
/// with `*`.
fn without_variables(script: &str) -> String {
    let lines: Vec<&str> =
        script.lines().filter(|line| !line.trim_start().starts_with('#')).collect();
    let code = lines.join("\n").replace("\\\n", " ").replace("$(MAKE)", "make");
    let code = VARIABLE_WITH_DEFAULT.replace_all(&code, "$1");
    let code = EXPANSION.replace_all(&code, "*");
    let code = code.lines().map(without_quotes).collect::<Vec<_>>().join("\n");

    // The path after `$(dirname "$0")` is not absolute.
    code.replace(")/", ") */").replace("`/", "` */")
}

/// Removes the quotes of a line. An operator within quotes becomes a space, and the command in a
/// `$(` moves to a new line.
fn without_quotes(line: &str) -> String {
    // The quotes and the `$(` that are still open, innermost last.
    let mut open_delimiters = Vec::new();
    let mut unquoted = String::new();
    for character in line.chars() {
        let innermost = open_delimiters.last().copied();
        let is_quoted = matches!(innermost, Some('"' | '\''));
        match character {
            '"' | '\'' if innermost == Some(character) => {
                open_delimiters.pop();
            }
            '"' | '\'' if !is_quoted => open_delimiters.push(character),
            '"' | '\'' => {}
            '(' if innermost != Some('\'') && unquoted.ends_with('$') => {
                open_delimiters.push(character);
                unquoted.pop();
                unquoted.push_str("*\n");
            }
            ')' if innermost == Some('(') => {
                open_delimiters.pop();
                unquoted.push(character);
            }
            ';' | '|' | '&' | '<' if is_quoted => unquoted.push(' '),
            _ => unquoted.push(character),
        }
    }
    unquoted
}

/// Turns `a <b` into `a` and `cat b`.
fn split_redirections(command: &str) -> Vec<String> {
    let mut parts = command.split('<');
    let mut commands = vec![parts.next().unwrap_or_default().to_owned()];
    commands.extend(parts.map(|input| format!("cat {input}")));
    commands
}

/// Splits a command into words. `NAME=value` becomes `NAME=` and `value`.
fn split_words(command: &str) -> Vec<String> {
    let words = command
        .split(|character: char| character.is_whitespace() || ",>()[]{}@\\".contains(character));
    words.flat_map(|word| word.split_inclusive('=')).map(str::to_owned).collect()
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
