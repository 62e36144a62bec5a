//! Turns the walk of a container's shell scripts into what rules ask for: the commands that have an
//! effect, and the servers that they start.
//!
//! `echo` is a log message if its output goes to the container's log, and is left out. It has an
//! effect if its output goes to a file, a variable or another command.

mod recent;

use super::{
    disk::ContainerMachine,
    launch::{
        ScriptWord, ServerLaunch, StartedProgram, location_of, missing_script, place_of,
        server_kind,
    },
};
use crate::Place;
use recent::RecentWalks;
use redis_conformance_base::products;
use redis_conformance_shell::{
    Command, Files, KeyDeletion, Output, RedisCliCall, Runs, Text, Walk, Word, file_name,
    has_words, without_marks,
};
use std::{ops::Range, sync::Arc};

/// Programs whose only effect is their output.
const PRINTERS: &[&str] = &["echo", "printf", "cat", "hostname", "date", "logger", ":"];

static RECENT_WALKS: RecentWalks = RecentWalks::new();

/// The walk of one command of a container, such as its start or a probe.
pub(super) struct ScriptWalk(pub(super) Arc<Walk>);

impl ScriptWalk {
    pub(super) fn new(
        machine: &ContainerMachine<'_>,
        words: Vec<ScriptWord>,
        files: Files,
    ) -> Self {
        let words =
            words.into_iter().map(|(text, place)| Word { text, location: location_of(&place) });
        Self(RECENT_WALKS.walk(machine, words.collect(), files))
    }

    /// Walks a command with no file and with all variables unknown.
    fn without_container<'w>(words: impl IntoIterator<Item = &'w str>) -> Self {
        let words = words.into_iter().map(|word| (word.to_owned(), Place::default()));
        Self::new(&ContainerMachine::default(), words.collect(), Files::default())
    }

    fn reachable(&self) -> impl Iterator<Item = &Command> {
        self.0.commands.iter().filter(|command| command.runs != Runs::Never)
    }

    pub(super) fn launches(&self) -> Vec<ServerLaunch> {
        self.reachable().filter_map(ServerLaunch::from_command).collect()
    }

    /// Returns the first script that may be called, but whose text is in no manifest.
    pub(super) fn missing_script(&self) -> Option<ScriptWord> {
        let script = self.reachable().find_map(missing_script)?;
        Some((without_marks(&script.text), place_of(&script.location)))
    }

    /// Returns the commands that may run. Options that a line break has cut off a command stay too,
    /// because they never run after `exec`.
    pub(super) fn commands(&self) -> Vec<ScriptCommand> {
        let mut is_wanted = Vec::new();
        for command in &self.0.commands {
            let is_cut_off =
                command.words[0].text.starts_with("--") && is_wanted.last() == Some(&true);
            is_wanted.push(command.runs != Runs::Never || is_cut_off);
        }
        self.commands_that(|index| is_wanted[index])
    }

    /// Returns the commands of all branches, for a script whose caller is not known.
    pub(super) fn commands_of_all_branches(&self) -> Vec<ScriptCommand> {
        self.commands_that(|_| true)
    }

    fn commands_that(&self, is_wanted: impl Fn(usize) -> bool) -> Vec<ScriptCommand> {
        let commands = &self.0.commands;
        let mut kept = Vec::new();
        // Backwards, because a command is followed by those that it calls or that read its output.
        let mut next_effect = usize::MAX;
        for (index, command) in
            commands.iter().enumerate().rev().filter(|(index, _)| is_wanted(*index))
        {
            let is_log_message = match (command.called_commands, &command.output) {
                (Some(count), _) => next_effect > index + count && index > 0,
                _ if !is_printer(command) => false,
                (_, Output::Log) => true,
                (_, Output::File(path)) => is_log_path(path),
                (_, Output::Captured) => next_effect != index + 1,
            };
            if !is_log_message {
                next_effect = index;
                kept.push(ScriptCommand::from(command));
            }
        }
        kept.reverse();
        kept
    }
}

fn is_printer(command: &Command) -> bool {
    let is_option_or_log = |word: &Word| word.text.starts_with('-') || is_log_path(&word.text);
    match file_name(&command.words[0].text) {
        "tee" => command.words[1..].iter().all(is_option_or_log),
        program => PRINTERS.contains(&program),
    }
}

fn is_log_path(path: &str) -> bool {
    path.ends_with(".log")
        || ["/dev/std", "/dev/null", "/proc/"].iter().any(|prefix| path.starts_with(prefix))
}

/// One command of a script. Its words may hold secrets.
#[derive(Clone, Default)]
pub struct ScriptCommand {
    /// The program and its arguments, with variables expanded. An unknown value begins with `$`. An
    /// assignment is recorded as an `export` command.
    pub words: Vec<String>,
    pub place: Place,
    /// Its standard input, from a here-document or a pipe.
    input: String,
    /// The file that its output is redirected to.
    pub output: Option<String>,
    /// Where the `cd` commands before it have led, if there were any.
    pub directory: Option<String>,
    /// The variables that it reads.
    pub variables: Vec<String>,
    /// Whether it calls a script or a function whose commands are recorded too. Those have its
    /// arguments and its input, so the call itself has none.
    pub calls_recorded_script: bool,
    /// An id of the innermost undecided branch of an `if`, a `case` or a test that the command is in.
    /// Commands of one branch have the same id.
    pub branch: Option<usize>,
}

impl From<&Command> for ScriptCommand {
    fn from(command: &Command) -> Self {
        let calls_recorded_script = command.called_commands.is_some();
        let words = if calls_recorded_script { &command.words[..1] } else { &command.words };
        let input =
            command.input.iter().filter(|_| !calls_recorded_script).flat_map(Text::all_lines);
        Self {
            words: words.iter().map(|word| without_marks(&word.text)).collect(),
            place: place_of(&command.words[0].location),
            input: input.map(|(lines, _)| without_marks(lines)).collect(),
            output: match &command.output {
                Output::File(path) if !is_log_path(path) => Some(without_marks(path)),
                _ => None,
            },
            directory: command.directory.as_ref().map(|directory| without_marks(&directory.text)),
            variables: command.variables.clone(),
            calls_recorded_script,
            branch: command.branch,
        }
    }
}

impl ScriptCommand {
    /// Returns the name of the program, without its folder.
    pub fn program(&self) -> &str {
        self.words.first().map_or("", |path| file_name(path))
    }

    pub fn arguments(&self) -> &[String] {
        self.words.get(1..).unwrap_or_default()
    }

    pub fn is_package_manager(&self) -> bool {
        matches!(self.program(), "apk" | "apt" | "apt-get")
    }

    pub fn is_redis_cli(&self) -> bool {
        products::is_redis_with_suffix(self.program(), "-cli")
    }

    /// Returns the call of `redis-cli` that the command is, or that it passes to another program.
    pub fn redis_cli(&self) -> Option<RedisCliCall<'_>> {
        RedisCliCall::find(&self.words)
    }

    /// Returns the keys that the command deletes through `redis-cli`.
    pub fn deleted_keys(&self) -> Option<KeyDeletion> {
        KeyDeletion::in_requests(&format!(
            "{}\n{}",
            self.redis_cli()?.request.join(" "),
            self.input
        ))
    }

    /// Whether one argument is this word, ignoring case.
    pub fn has_argument(&self, word: &str) -> bool {
        self.arguments().iter().any(|argument| argument.eq_ignore_ascii_case(word))
    }

    /// Returns the command line and the input as lines, without comments.
    pub fn lines(&self) -> Vec<String> {
        let text = format!("{}\n{}", self.words.join(" "), self.input).replace("\\n", "\n");
        text.lines().filter(|line| !line.trim_start().starts_with('#')).map(str::to_owned).collect()
    }

    /// Whether the command line or the input has these whole words in a row. They may be within an
    /// argument, such as the expression of `sed`.
    pub fn contains_words(&self, words: &str) -> bool {
        self.lines().iter().any(|line| has_words(line, words))
    }
}

/// Returns the commands that a probe or a hook with this `command` runs. No file is read, and all
/// variables are unknown.
pub fn commands_of(words: &[serde_json::Value]) -> Vec<ScriptCommand> {
    // A manifest writes `$$(hostname)` so that Kubernetes passes `$(hostname)` on to the shell.
    let texts = words.iter().filter_map(serde_json::Value::as_str);
    let unescaped: Vec<String> = texts.map(|word| word.replace("$$(", "$(")).collect();
    ScriptWalk::without_container(unescaped.iter().map(String::as_str)).commands_of_all_branches()
}

/// The byte positions of a command that starts Redis or Sentinel in a script.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerCommand {
    pub runs: StartedProgram,
    /// The word that names the server, or the first word if none does.
    pub program_span: Range<usize>,
    /// The end of the last argument.
    pub(crate) end: usize,
}

/// Returns the commands that start a server in a script, or in one line of it. Other files are not
/// read, and all variables are unknown.
pub fn server_commands(script: &str) -> Vec<ServerCommand> {
    let mut found = Vec::new();
    for command in &ScriptWalk::without_container(["sh", "-c", script]).0.commands {
        let Some(launch) = ServerLaunch::from_command(command) else { continue };
        let (Some(first), Some(last)) = (command.spans.first(), command.spans.last()) else {
            continue;
        };
        let names_server =
            |span: &&Range<usize>| server_kind(&script[span.start..span.end]).is_some();
        let program_span = command.spans.iter().find(names_server).unwrap_or(first).clone();
        found.push(ServerCommand { runs: launch.program, program_span, end: last.end });
    }
    found.sort_by_key(|command| command.end);
    found.dedup();
    found
}

/// Returns the script with `words` appended to each command that starts this kind of server, or
/// `None` if no command does.
pub fn with_arguments(script: &str, program: StartedProgram, words: &str) -> Option<String> {
    let mut edited = script.to_owned();
    // Backwards, so that an insertion does not move the positions that are still needed.
    for command in server_commands(script).iter().rev().filter(|command| command.runs == program) {
        edited.insert_str(command.end, &format!(" {words}"));
    }
    (edited != script).then_some(edited)
}

/// Returns the parts of a line that may be host names. The scheme of a URL is none.
pub(crate) fn possible_hosts(line: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"-_.".contains(letter);
    line.split_whitespace()
        .map(|word| word.split_once("://").map_or(word, |(_, address)| address))
        .flat_map(move |word| word.split(is_separator))
}

#[cfg(test)]
mod tests;
