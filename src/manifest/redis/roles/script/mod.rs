//! Reads start scripts as texts: every command in the order in which it is written, with what the
//! manifests fill in.
//!
//! It runs nothing and leaves no branch out; what depends on the running container stays open, and
//! the running Redis reports it.

mod command;
mod output;
mod recorder;
mod shell;
mod text;

use super::{
    disk::{Disk, Parts, Written},
    unresolved::{CLOSE, OPEN, is_open, shown, unknown},
};
use crate::manifest::{
    Place,
    object::guard::{Cost, Guard},
};
use command::{kind, stays_in_process};
use recorder::Recorder;
pub(crate) use recorder::{Command, has_words};
pub(crate) use shell::Parent;
use shell::Shell;
use std::{collections::BTreeMap, ops::Range};
use text::{Text, is_name};

/// A word and where it is written.
pub(super) type Word = (String, Place);

/// What a container or a command starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Runs {
    Redis,
    Sentinel,
    Other,
}

/// A command of a script that starts Redis or Sentinel, by its byte positions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ServerCommand {
    pub(crate) runs: Runs,
    /// The word that names the server; the first word if none does.
    pub(crate) program: Range<usize>,
    /// The end of its last argument.
    pub(crate) end: usize,
}

/// The commands of a script, or of one line of it, that start a server. Other files are not read,
/// and all variables are unknown.
pub(crate) fn server_commands(script: &str) -> Vec<ServerCommand> {
    let mut written = Written::new();
    let mut reader = Reader::new(
        Disk { container: None, mounted: &[], written: &mut written },
        BTreeMap::new(),
        true,
    );
    reader.script(script, &Place::default(), Vec::new())
}

/// The commands that the words of a probe or a hook run. No file is read, and all variables are
/// unknown.
pub(crate) fn commands_of(words: &[serde_json::Value]) -> Vec<Command> {
    let mut written = Written::new();
    let mut reader = Reader::new(
        Disk { container: None, mounted: &[], written: &mut written },
        BTreeMap::new(),
        true,
    );
    // `$$(` keeps Kubernetes from filling in a variable.
    reader.list_commands(
        words
            .iter()
            .filter_map(|word| Some((word.as_str()?.replace("$$(", "$("), Place::default())))
            .collect(),
    )
}

/// The script with these words at the end of each command that starts this server; `None` if no
/// command does.
pub(crate) fn with_arguments(script: &str, runs: Runs, words: &str) -> Option<String> {
    let mut edited = script.to_owned();
    for command in server_commands(script).iter().rev().filter(|command| command.runs == runs) {
        edited.insert_str(command.end, &format!(" {words}"));
    }
    (edited != script).then_some(edited)
}

/// A command by which a container may start Redis or Sentinel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Launch {
    pub(super) runs: Runs,
    /// What follows its name.
    pub(super) arguments: Vec<Word>,
    pub(super) place: Place,
    /// What it is given on its standard input.
    pub(super) input: Parts,
    /// The script does not stay with it: it loads a file, or writes another.
    pub(super) helps: bool,
    /// Where the script went before, if it did.
    pub(super) directory: Option<Word>,
    pub(super) parent: Parent,
}

/// Reads what one container starts.
pub(super) struct Reader<'r> {
    pub(super) disk: Disk<'r>,
    /// Variables by name; what only the running container knows is open.
    pub(super) known: BTreeMap<String, String>,
    /// The image may set variables that the manifests do not name.
    pub(super) image_sets: bool,
    /// The image's `docker-entrypoint.sh` starts Redis. Most official images have a script of that
    /// name.
    pub(super) entrypoint_starts_redis: bool,
    pub(super) servers: Vec<Launch>,
    /// Scripts that nothing in the set holds, and programs that nobody knows.
    pub(super) hidden: Vec<Word>,
    /// `$1` and what follows.
    arguments: Vec<Word>,
    /// `NAME=(…)`
    lists: BTreeMap<String, Vec<Word>>,
    /// How many groups were open where the function began that is being read; its `$1` is not the
    /// script's.
    function: Option<usize>,
    directory: Option<Word>,
    /// What was printed in each of the groups that are open.
    printed: Vec<Parts>,
    /// Reading ends when its budget is exceeded; the caller reports that.
    pub(super) guard: Guard,
    recorder: Recorder,
    /// The shell of the script that is being read.
    shell: Shell,
}

/// A command as far as it is read.
#[derive(Default)]
struct Pending {
    words: Vec<Word>,
    /// Where each word is written, before variables are filled in.
    spans: Vec<Range<usize>>,
    input: Parts,
    /// The file that its output goes to, and whether it is added there.
    output: Option<(String, bool)>,
    background: bool,
    /// Its parent unless it has `exec`.
    parent: Parent,
}

impl<'r> Reader<'r> {
    pub(super) fn new(disk: Disk<'r>, known: BTreeMap<String, String>, image_sets: bool) -> Self {
        Self {
            disk,
            known,
            image_sets,
            entrypoint_starts_redis: true,
            servers: Vec::new(),
            hidden: Vec::new(),
            arguments: Vec::new(),
            lists: BTreeMap::new(),
            function: None,
            directory: None,
            printed: vec![Parts::new()],
            guard: Guard::default(),
            recorder: Recorder::default(),
            shell: Shell::Stays,
        }
    }

    /// Reads the command that the container starts.
    pub(super) fn start(&mut self, words: Vec<Word>) {
        self.end(&mut Pending { words, parent: Parent::None, ..Pending::default() }, false);
    }

    /// The same, and returns each command with an effect.
    pub(super) fn list_commands(&mut self, words: Vec<Word>) -> Vec<Command> {
        self.recorder.is_on = true;
        self.directory = None;
        self.start(words);
        std::mem::take(&mut self.recorder).finish()
    }

    /// Whether the budget covers these words or parts of files.
    fn affords(&self, texts: &[Word]) -> bool {
        self.guard.spend_texts(texts.iter().map(|(text, _)| text.as_str())).is_ok()
    }

    /// The next letter, while the budget lasts.
    fn peek(&self, text: &Text<'_>) -> Option<char> {
        text.peek().filter(|_| self.guard.check().is_ok())
    }

    /// A file, while the budget lasts.
    fn open(&self, path: &str) -> Option<Parts> {
        self.guard.check().ok()?;
        self.disk.open(path).filter(|parts| self.affords(parts))
    }

    /// Enters a nested text, and returns the guard to restore after it. A script that calls itself
    /// in the same way adds nothing new.
    fn enter(&mut self, text: &str, arguments: Option<&[Word]>) -> Option<Guard> {
        self.guard.spend(Cost::Text, text.len()).ok()?;
        let inner = self.guard.follow((text, arguments)).ok()?;
        Some(std::mem::replace(&mut self.guard, inner))
    }

    /// Reads a script and returns its commands that start a server; `above` is the place of the
    /// line above its first.
    fn script(&mut self, script: &str, above: &Place, arguments: Vec<Word>) -> Vec<ServerCommand> {
        self.script_in(Shell::Stays, script, above, arguments)
    }

    fn script_in(
        &mut self,
        shell: Shell,
        script: &str,
        above: &Place,
        arguments: Vec<Word>,
    ) -> Vec<ServerCommand> {
        let Some(outer) = self.enter(script, Some(&arguments)) else { return Vec::new() };
        let before = (std::mem::replace(&mut self.arguments, arguments), self.function.take());
        let outer_shell = std::mem::replace(&mut self.shell, shell);
        let caller = self.recorder.enter();
        let starts = self.commands(&mut Text::new(script, above));
        self.recorder.leave(caller);
        self.shell = outer_shell;
        (self.arguments, self.function) = before;
        self.guard = outer;
        let located = |(runs, spans): (Runs, Vec<Range<usize>>)| {
            let program = spans
                .iter()
                .find(|span| kind(&script[(*span).clone()]).is_some())
                .or(spans.first())?;
            Some(ServerCommand { runs, program: program.clone(), end: spans.last()?.end })
        };
        starts.into_iter().filter_map(located).collect()
    }

    fn commands(&mut self, text: &mut Text<'_>) -> Vec<(Runs, Vec<Range<usize>>)> {
        let (mut command, mut starts) = (Pending::default(), Vec::new());
        let mut brackets = 0_usize;
        while let Some(letter) = self.peek(text) {
            match letter {
                ' ' | '\t' | '\r' => text.skip(1),
                '#' => text.skip_line(),
                '<' | '>' => self.redirection(text, &mut command),
                '&' if text.takes("&>") => self.output(text, &mut command, false),
                // The name of a function, whose commands follow.
                '(' if text.takes("()") => {
                    self.recorder.next_function =
                        std::mem::take(&mut command).words.pop().map(|(name, _)| name);
                    self.function.get_or_insert(self.printed.len());
                }
                '(' if command.words.last().is_some_and(|(word, _)| {
                    assigned(word).is_some_and(|(_, value)| value.is_empty())
                }) =>
                {
                    let (name, _) = command.words.pop().unwrap_or_default();
                    self.list(text, name.trim_end_matches('='));
                }
                '(' => {
                    text.skip(1);
                    brackets += 1;
                    self.recorder.keyword("{");
                    self.printed.push(Parts::new());
                }
                ')' if brackets > 0 => {
                    text.skip(1);
                    brackets -= 1;
                    starts.extend(self.end(&mut command, false));
                    self.recorder.is_in_pattern = false;
                    command.words = vec![("}".to_owned(), text.place())];
                }
                '&' | '|' => {
                    let is_double = text.takes("&&") || text.takes("||");
                    if !is_double {
                        text.skip(1);
                    }
                    command.background = letter == '&' && !is_double;
                    starts.extend(self.end(&mut command, letter == '|' && !is_double));
                }
                '\n' | ';' | ')' => {
                    command.parent = self.shell.parent(text.rest(), self.recorder.is_in_block());
                    let ends_branch = text.rest().starts_with(";;");
                    text.skip(1);
                    starts.extend(self.end(&mut command, false));
                    if ends_branch || letter == ')' {
                        self.recorder.is_in_pattern = ends_branch;
                    }
                }
                _ => {
                    let start = text.offset();
                    self.word(text, &mut command.words);
                    command.spans.extend(text.span_from(start));
                }
            }
        }
        command.parent = self.shell.parent("", false);
        starts.extend(self.end(&mut command, false));
        starts
    }

    /// `NAME=(…)` or `NAME+=(…)`, from the bracket on.
    fn list(&mut self, text: &mut Text<'_>, name: &str) {
        text.skip(1);
        let bare = name.trim_end_matches('+');
        let mut words = self.lists.remove(bare).filter(|_| bare != name).unwrap_or_default();
        let earlier = words.len();
        while let Some(letter) = self.peek(text) {
            match letter {
                ')' => {
                    text.skip(1);
                    break;
                }
                '#' => text.skip_line(),
                ' ' | '\t' | '\r' | '\n' | ';' | '&' | '|' | '<' | '>' | '(' => text.skip(1),
                _ => self.word(text, &mut words),
            }
        }
        self.recorder.assignment(&words[earlier..]);
        self.recorder.end(false, None);
        self.lists.insert(bare.to_owned(), words);
    }

    /// A word of the script: none, where it is a variable without a value, or several.
    fn word(&mut self, text: &mut Text<'_>, words: &mut Vec<Word>) {
        let place = text.place();
        let (mut word, mut is_word, mut quote, mut is_list) = (String::new(), false, None, false);
        while let Some(letter) = self.peek(text) {
            match (quote, letter) {
                (None, ' ' | '\t' | '\r' | '\n' | ';' | '&' | '|' | '<' | '>' | '(' | ')') => break,
                (Some(open), close) if open == close => {
                    text.skip(1);
                    quote = None;
                }
                (None, '"' | '\'') => {
                    text.skip(1);
                    (quote, is_word) = (Some(letter), true);
                }
                (Some('\''), _) => word.push(text.take()),
                (_, '\\') => {
                    text.skip(1);
                    match text.peek() {
                        Some('\n') => text.skip(1),
                        Some(next) => {
                            if quote.is_some() && !matches!(next, '$' | '`' | '"' | '\\') {
                                word.push('\\');
                            }
                            word.push(text.take());
                            is_word = true;
                        }
                        None => {}
                    }
                }
                (_, '$') if text.takes("$@") || text.takes("$*") || text.takes("${@}") => {
                    words.extend(
                        Some(&self.arguments)
                            .filter(|all| self.affords(all))
                            .into_iter()
                            .flatten()
                            .cloned(),
                    );
                    is_list = true;
                }
                (_, '$') if let Some(name) = text.list() => {
                    words.extend(
                        self.lists
                            .get(name)
                            .filter(|all| self.affords(all))
                            .into_iter()
                            .flatten()
                            .cloned(),
                    );
                    is_list = true;
                }
                (_, '$' | '`') => {
                    let value = self.expansion(text);
                    if self.guard.spend(Cost::Text, value.len()).is_err() {
                        word = unknown("…");
                    } else if quote.is_some() || is_open(&value) || assigned(&word).is_some() {
                        word.push_str(&value);
                    } else {
                        let mut parts = value.split_whitespace();
                        word.push_str(parts.next().unwrap_or_default());
                        for part in parts {
                            words.push((
                                std::mem::replace(&mut word, part.to_owned()),
                                place.clone(),
                            ));
                        }
                    }
                }
                _ => word.push(text.take()),
            }
        }
        if (is_word && !is_list) || !word.is_empty() {
            words.push((word, place));
        }
    }

    /// What stands for a `$…` or a command in backquotes.
    fn expansion(&mut self, text: &mut Text<'_>) -> String {
        if text.takes("$((") {
            let inner = text.until_closed('(', ')');
            text.takes(")");
            return unknown(&format!("(({inner}))"));
        }
        if text.takes("$(") {
            let place = text.place();
            let inner = text.until_closed('(', ')');
            return self.printed_by(inner, &place);
        }
        if text.takes("`") {
            let place = text.place();
            let inner = text.until('`');
            return self.printed_by(inner, &place);
        }
        if text.takes("${") {
            let inner = text.until_closed('{', '}');
            return self.parameter(inner);
        }
        text.skip(1);
        let name = text.name();
        if !name.is_empty() {
            return self.variable(name);
        }
        match text.peek() {
            Some(letter) if letter.is_ascii_digit() => {
                text.skip(1);
                self.argument(letter)
            }
            Some(letter @ ('#' | '?' | '$' | '!' | '-')) => {
                text.skip(1);
                unknown(&letter.to_string())
            }
            _ => "$".to_owned(),
        }
    }

    fn argument(&self, number: char) -> String {
        if self.function.is_some() {
            return unknown(&number.to_string());
        }
        let index =
            number.to_digit(10).and_then(|number| usize::try_from(number).ok()?.checked_sub(1));
        index
            .and_then(|index| self.arguments.get(index))
            .map_or_else(String::new, |(text, _)| text.clone())
    }

    fn variable(&mut self, name: &str) -> String {
        self.recorder.variable(name);
        match self.known.get(name) {
            Some(value) => value.clone(),
            None if self.image_sets => unknown(name),
            None => String::new(),
        }
    }

    /// `${NAME}`, and the forms with a default; of any other form only the running container knows
    /// the value.
    fn parameter(&mut self, inner: &str) -> String {
        let end = inner
            .find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
            .unwrap_or(inner.len());
        let (name, form) = inner.split_at(end);
        let value = match name.chars().next() {
            Some(digit) if digit.is_ascii_digit() => self.argument(digit),
            Some(_) => self.variable(name),
            None => return unknown(&format!("{{{inner}}}")),
        };
        let (operator, operand) = form.split_at(
            form.find(|letter| !matches!(letter, ':' | '-' | '=' | '+' | '?'))
                .unwrap_or(form.len()),
        );
        match operator {
            "" if form.is_empty() => value,
            ":-" | "-" | ":=" | "=" if value.is_empty() => self.filled(operand),
            ":-" | "-" | ":=" | "=" | ":?" | "?" => value,
            ":+" | "+" if value.is_empty() => value,
            ":+" | "+" if !is_open(&value) => self.filled(operand),
            _ => unknown(&format!("{{{inner}}}")),
        }
    }

    /// A text with its variables filled in, as between double quotes.
    fn filled(&mut self, text: &str) -> String {
        let Some(outer) = self.enter(text, None) else { return unknown("…") };
        let mut text = Text::new(text, &Place::default());
        let mut filled = String::new();
        while let Some(letter) = self.peek(&text) {
            match letter {
                '\\' if text.takes("\\$") => filled.push('$'),
                '$' | '`' => {
                    filled.extend(
                        Some(self.expansion(&mut text))
                            .filter(|value| self.guard.spend(Cost::Text, value.len()).is_ok()),
                    );
                }
                _ => filled.push(text.take()),
            }
        }
        self.guard = outer;
        filled
    }

    /// What a script prints.
    fn printed_by(&mut self, script: &str, place: &Place) -> String {
        self.printed.push(Parts::new());
        let arguments = self.arguments.clone();
        self.script(
            script,
            &Place { line: place.line.saturating_sub(1), ..place.clone() },
            arguments,
        );
        let printed = self.printed.pop().unwrap_or_default();
        let text: String = printed.into_iter().map(|(text, _)| text).collect();
        if is_open(&text) || text.is_empty() {
            unknown(&format!("({script})"))
        } else {
            text.trim_end_matches('\n').to_owned()
        }
    }

    /// `< file`, `> file`, and a text that stands below the command.
    fn redirection(&mut self, text: &mut Text<'_>, command: &mut Pending) {
        // `2> file`: errors are no output.
        let descriptor = text.before().filter(char::is_ascii_digit);
        let descriptor = descriptor.filter(|digit| {
            command.words.last().is_some_and(|(word, _)| *word == digit.to_string())
        });
        if descriptor.is_some() {
            command.words.pop();
            command.spans.pop();
        }
        let is_error = descriptor.is_some_and(|number| number != '1');
        if text.takes("<<<") {
            let mut words = Vec::new();
            text.skip_blanks();
            self.word(text, &mut words);
            command.input = words.into_iter().map(|(word, place)| (word + "\n", place)).collect();
        } else if text.takes("<<") {
            let document = text.document();
            let content =
                if document.is_plain { document.content } else { self.filled(&document.content) };
            command.input = vec![(content, document.above)];
        } else if text.takes("<") {
            let mut words = Vec::new();
            text.skip_blanks();
            self.word(text, &mut words);
            command.input = words.first().and_then(|(path, _)| self.open(path)).unwrap_or_default();
        } else {
            text.skip(1);
            self.output(text, command, is_error);
        }
    }

    fn output(&mut self, text: &mut Text<'_>, command: &mut Pending, is_error: bool) {
        let appends = text.takes(">");
        text.takes("|");
        let is_descriptor = text.takes("&");
        text.skip_blanks();
        let mut words = Vec::new();
        self.word(text, &mut words);
        if let Some((path, _)) = words.pop().filter(|_| !is_error && !is_descriptor) {
            command.output = Some((path, appends));
        }
    }

    /// A command is complete; `pipes` where the next one reads what it prints. Returns the server
    /// that it starts, and its spans.
    fn end(&mut self, command: &mut Pending, pipes: bool) -> Option<(Runs, Vec<Range<usize>>)> {
        let Pending { words, spans, input, output, background, parent } = std::mem::take(command);
        if let Some((path, _)) = output.as_ref().filter(|_| words.is_empty()) {
            // A redirection alone empties its file.
            self.recorder.command(
                &[(":".to_owned(), Place::default())],
                &[],
                self.directory.as_ref(),
            );
            self.recorder.end(false, Some(path));
        }
        let (_, place) = words.first().cloned().filter(|_| self.affords(&words))?;
        let (is_read, known_servers) = (pipes || output.is_some(), self.servers.len());
        let forks = pipes || background || !stays_in_process(&words);
        let mut printed = self.run(words, input, background);
        self.recorder.end(pipes, output.as_ref().map(|(path, _)| path.as_str()));
        if forks {
            self.servers[known_servers..]
                .iter_mut()
                .for_each(|server| server.parent = server.parent.max(parent));
        }
        if is_read && printed.is_empty() {
            printed = vec![(unknown("(…)") + "\n", place)];
        }
        match output {
            Some((path, appends)) => self.disk.write(&path, printed, appends),
            None if pipes => command.input = printed,
            None => self.printed.last_mut().into_iter().for_each(|all| all.extend(printed.clone())),
        }
        self.servers.get(known_servers).map(|server| (server.runs, spans))
    }
}

/// Name and value of `NAME=value` or `NAME+=value`.
fn assigned(word: &str) -> Option<(&str, &str)> {
    word.split_once('=').filter(|(name, _)| is_name(name.strip_suffix('+').unwrap_or(name)))
}

#[cfg(test)]
mod tests;
