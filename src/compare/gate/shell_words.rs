//! Splits a script into commands and words, well enough to find the paths in it. A variable becomes
//! `*`.

use regex::Regex;
use std::sync::LazyLock;

/// `${NAME:-default}`.
static DEFAULT: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"\$\{\w+:?[-=]([^}]*)\}").expect("a constant expression"));
/// A variable of a shell, of `make` or of a template, or alternatives in braces or brackets.
static ANY_TEXT: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"\$\{[^}]*\}|\$\(\w+\)|\$+[\w@<*]+|\{\{[^}]*\}\}|\{[\w.-]*(,[\w.-]*)+\}|\[\w-\w\]")
        .expect("a constant expression")
});
/// What may stand before the program of a command.
const PREFIXES: [&str; 11] =
    ["if", "then", "else", "do", "while", "until", "!", "exec", "env", "time", "sudo"];

/// The commands that run outside any pod, and the files that are their input.
pub(super) fn commands(script: &str) -> Vec<Vec<String>> {
    let code = without_variables(script);
    let commands = code.split(['\n', ';', '|', '&', '`']).flat_map(with_input_apart);
    commands.map(|command| outside_pods(words(&command))).collect()
}

/// The first word that is no keyword and no assignment.
pub(super) fn program<'a>(words: &[&'a str]) -> Option<&'a str> {
    let mut rest = words;
    loop {
        match rest {
            [name, _, tail @ ..] if name.ends_with('=') => rest = tail,
            [word, tail @ ..] if PREFIXES.contains(word) => rest = tail,
            _ => return rest.first().copied(),
        }
    }
}

fn without_variables(script: &str) -> String {
    let lines: Vec<&str> =
        script.lines().filter(|line| !line.trim_start().starts_with('#')).collect();
    let code = lines.join("\n").replace("\\\n", " ").replace("$(MAKE)", "make");
    let code = DEFAULT.replace_all(&code, "$1");
    let code = ANY_TEXT.replace_all(&code, "*");
    let code = code.lines().map(without_quotes).collect::<Vec<_>>().join("\n");
    // What follows `$(dirname "$0")` is no absolute path.
    code.replace(")/", ") */").replace("`/", "` */")
}

/// An operator within quotes becomes a space, and a `$(` begins a line.
fn without_quotes(line: &str) -> String {
    let mut open = Vec::new();
    let mut plain = String::new();
    for letter in line.chars() {
        let within = open.last().copied();
        let is_quoted = matches!(within, Some('"' | '\''));
        match letter {
            '"' | '\'' if within == Some(letter) => drop(open.pop()),
            '"' | '\'' if !is_quoted => open.push(letter),
            '"' | '\'' => {}
            '(' if within != Some('\'') && plain.ends_with('$') => {
                open.push(letter);
                plain.pop();
                plain.push_str("*\n");
            }
            ')' if within == Some('(') => {
                open.pop();
                plain.push(letter);
            }
            ';' | '|' | '&' | '<' if is_quoted => plain.push(' '),
            _ => plain.push(letter),
        }
    }
    plain
}

/// `a <b` as `a` and `cat b`.
fn with_input_apart(command: &str) -> Vec<String> {
    let mut parts = command.split('<');
    let first = parts.next().map(str::to_owned);
    first.into_iter().chain(parts.map(|input| format!("cat {input}"))).collect()
}

/// The name of an assignment keeps its `=`.
fn words(command: &str) -> Vec<String> {
    let words =
        command.split(|letter: char| letter.is_whitespace() || ",>()[]{}@\\".contains(letter));
    words.flat_map(|word| word.split_inclusive('=')).map(str::to_owned).collect()
}

fn outside_pods(mut words: Vec<String>) -> Vec<String> {
    let has = |name: &str| words.iter().position(|word| word == name);
    let in_docker = has("docker").or(has("docker-compose")).and(has("exec"));
    let in_kubernetes = has("kubectl").and(has("--"));
    words.truncate(in_docker.or(in_kubernetes).unwrap_or(usize::MAX));
    words
}
