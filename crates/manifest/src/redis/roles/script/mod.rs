//! Reads a container's shell scripts without running them, to find the commands that they run and
//! the Redis or Sentinel that they start.
//!
//! Commands are read in the order in which they are written, and no branch is left out. Variables
//! are expanded as far as the manifests decide them. A value that depends on the running container
//! stays unresolved, and the running Redis reports it later.
//!
//! This file splits a script into commands. `expansion` reads their words, and `command` and
//! `output` model their effects. `recorder` lists the commands for callers that ask for them,
//! `conditions` marks those that never run, and `redis_cli` finds their hosts. A `Guard` has a
//! budget for the text that is read, and stops a script that calls itself.

mod command;
mod conditions;
mod expansion;
mod output;
mod recorder;
mod redis_cli;
mod shell;
mod text;

use super::{
    disk::{ChangedDirectory, ContainerDisk, TextParts, WrittenFiles},
    unresolved::{
        UNRESOLVED_END, UNRESOLVED_START, has_unresolved_part, mark_unresolved, without_marks,
    },
};
use crate::{
    Place,
    object::guard::{Cost, Guard},
};
use command::{server_kind, stays_in_process};
pub(crate) use conditions::PREDEFINED_VARIABLES;
use recorder::CommandRecorder;
pub use recorder::{ScriptCommand, has_words};
pub(crate) use redis_cli::{RedisCliHost, possible_hosts};
pub use shell::ParentProcess;
use shell::ShellBehavior;
use std::{collections::BTreeMap, ops::Range};
use text::{ScriptCursor, is_name};

/// A word, and the file and line where it is written.
pub(super) type ScriptWord = (String, Place);

/// The kind of program that a container or a command starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartedProgram {
    Redis,
    Sentinel,
    Other,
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
    let mut written = WrittenFiles::new();
    let mut reader = ScriptReader::without_container(&mut written);
    reader.read_script(script, &Place::default(), Vec::new())
}

/// Returns the commands that a probe or a hook with this `command` runs. No file is read, and all
/// variables are unknown.
pub fn commands_of(words: &[serde_json::Value]) -> Vec<ScriptCommand> {
    // A manifest writes `$$(hostname)` so that Kubernetes passes `$(hostname)` on to the shell.
    let unescaped = words
        .iter()
        .filter_map(serde_json::Value::as_str)
        .map(|word| (word.replace("$$(", "$("), Place::default()))
        .collect();

    let mut written = WrittenFiles::new();
    let mut reader = ScriptReader::without_container(&mut written);
    reader.list_commands(unescaped)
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

/// A command by which a container may start Redis or Sentinel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ServerLaunch {
    pub(super) program: StartedProgram,
    /// The words after the program's name.
    pub(super) arguments: Vec<ScriptWord>,
    pub(super) place: Place,
    /// The server's standard input.
    pub(super) input: TextParts,
    /// Whether the server runs in the background or as a daemon. Scripts start such a server to
    /// load or write a file.
    pub(super) is_temporary: bool,
    /// Where the `cd` commands before the command have led, if there were any.
    pub(super) directory: Option<ChangedDirectory>,
    /// The process that stands between the server and the container's signals, if any.
    pub(super) parent: ParentProcess,
}

/// Reads the start command of one container and the scripts that it calls.
pub(super) struct ScriptReader<'r> {
    pub(super) disk: ContainerDisk<'r>,
    /// The variables by name. A value that only the running container knows is unresolved.
    pub(super) variables: BTreeMap<String, String>,
    /// Whether the image may set variables that the manifests do not name.
    pub(super) image_sets_variables: bool,
    /// Whether the image's `docker-entrypoint.sh` starts Redis. Most official images have a script
    /// of that name.
    pub(super) entrypoint_starts_redis: bool,
    /// The commands found so far that start a server.
    pub(super) launches: Vec<ServerLaunch>,
    /// The scripts and unknown programs that the container calls, but whose text is in no manifest.
    pub(super) missing_scripts: Vec<ScriptWord>,
    /// The positional parameters: `$1`, `$2` and so on.
    arguments: Vec<ScriptWord>,
    /// The shell arrays, as assigned with `NAME=(…)`.
    arrays: BTreeMap<String, Vec<ScriptWord>>,
    /// `Some` while the body of a function is read, where `$1` is unknown. The number is the length
    /// of `group_outputs` at the function's start, and shows which `}` ends it.
    function_depth: Option<usize>,
    /// The output of each open group, such as `{ … }` or `$(…)`, with the innermost last. The first
    /// entry is the output of the container itself.
    group_outputs: Vec<TextParts>,
    /// Limits the work. Reading ends when its budget is exceeded, and the caller reports that.
    pub(super) guard: Guard,
    recorder: CommandRecorder,
    /// Whether the shell of the current script replaces itself with its last command.
    shell: ShellBehavior,
}

/// The part of a command that has been read so far.
#[derive(Default)]
struct PendingCommand {
    words: Vec<ScriptWord>,
    /// The byte range of each word in the script, before variables are expanded.
    spans: Vec<Range<usize>>,
    input: TextParts,
    output: Option<OutputFile>,
    is_in_background: bool,
    /// Whether the next command reads this one's output.
    is_piped: bool,
    /// The parent process that the command has if it runs as a child, without `exec`.
    parent: ParentProcess,
}

impl PendingCommand {
    /// Whether the last word is `NAME=` or `NAME+=`, so that a `(` begins an array.
    fn expects_array(&self) -> bool {
        let Some((word, _)) = self.words.last() else { return false };
        split_assignment(word).is_some_and(|(_, value)| value.is_empty())
    }

    /// Removes the last word if it is the file descriptor of the redirection at the cursor, as in
    /// `2> file`, and returns it.
    fn take_descriptor(&mut self, cursor: &ScriptCursor<'_>) -> Option<char> {
        let digit = cursor.previous().filter(char::is_ascii_digit)?;
        let (last_word, _) = self.words.last()?;
        if *last_word != digit.to_string() {
            return None;
        }

        self.words.pop();
        self.spans.pop();
        Some(digit)
    }
}

/// The target of `> file` or `>> file`.
struct OutputFile {
    path: String,
    appends: bool,
}

/// A command that starts a server, with the byte range of each of its words.
struct ServerSpans {
    runs: StartedProgram,
    spans: Vec<Range<usize>>,
}

impl ServerSpans {
    /// Returns `None` if none of the words is written in the script.
    fn locate(&self, script: &str) -> Option<ServerCommand> {
        let first = self.spans.first()?;
        let last = self.spans.last()?;
        let server_name =
            self.spans.iter().find(|span| server_kind(&script[span.start..span.end]).is_some());
        let program = server_name.unwrap_or(first).clone();
        Some(ServerCommand { runs: self.runs, program_span: program, end: last.end })
    }
}

impl<'r> ScriptReader<'r> {
    pub(super) fn new(
        disk: ContainerDisk<'r>,
        environment: BTreeMap<String, String>,
        image_sets_variables: bool,
    ) -> Self {
        Self {
            disk,
            variables: environment,
            image_sets_variables,
            entrypoint_starts_redis: true,
            launches: Vec::new(),
            missing_scripts: Vec::new(),
            arguments: Vec::new(),
            arrays: BTreeMap::new(),
            function_depth: None,
            group_outputs: vec![TextParts::new()],
            guard: Guard::default(),
            recorder: CommandRecorder::default(),
            shell: ShellBehavior::Stays,
        }
    }

    /// Creates a reader that has no mounted files, and to which all variables are unknown.
    fn without_container(written: &'r mut WrittenFiles) -> Self {
        let disk = ContainerDisk::new(None, &[], written);
        let image_sets_variables = true;
        Self::new(disk, BTreeMap::new(), image_sets_variables)
    }

    /// Reads the command that the container starts.
    pub(super) fn read_start_command(&mut self, words: Vec<ScriptWord>) {
        let mut command =
            PendingCommand { words, parent: ParentProcess::None, ..PendingCommand::default() };
        self.finish_command(&mut command);
    }

    /// Reads the command that a container starts, and returns each command that it leads to, except
    /// log messages.
    pub(super) fn list_commands(&mut self, words: Vec<ScriptWord>) -> Vec<ScriptCommand> {
        self.recorder.is_on = true;
        self.disk.directory = None;
        self.read_start_command(words);
        std::mem::take(&mut self.recorder).finish()
    }

    /// Reads commands that run in a process of their own, whose `cd` ends with it.
    fn in_child_process<T>(&mut self, read: impl FnOnce(&mut Self) -> T) -> T {
        let directory = self.disk.directory.clone();
        let result = read(self);
        self.disk.directory = directory;
        result
    }

    /// Charges these words or file parts to the budget, and returns whether it covers them.
    fn try_spend(&self, texts: &[ScriptWord]) -> bool {
        self.guard.spend_texts(texts.iter().map(|(text, _)| text.as_str())).is_ok()
    }

    /// Returns the next character, or `None` at the end of the text or of the budget.
    fn peek(&self, cursor: &ScriptCursor<'_>) -> Option<char> {
        self.guard.check().ok()?;
        cursor.peek()
    }

    /// Returns the content of a file, or `None` if it does not exist or exceeds the budget.
    fn read_file_within_budget(&self, path: &str) -> Option<TextParts> {
        self.guard.check().ok()?;
        self.disk.open(path).filter(|parts| self.try_spend(parts))
    }

    /// Begins a nested text, such as a called script. This replaces `self.guard`, and returns the
    /// old guard, which the caller must put back at the end of that text.
    ///
    /// Returns `None` if the budget is exceeded, or if a script calls itself with the same
    /// arguments, which adds nothing new.
    fn enter_nested_text(&mut self, text: &str, arguments: Option<&[ScriptWord]>) -> Option<Guard> {
        self.guard.spend(Cost::Text, text.len()).ok()?;
        let inner = self.guard.follow((text, arguments)).ok()?;
        Some(std::mem::replace(&mut self.guard, inner))
    }

    /// Reads a script and returns its commands that start a server. `line_above` is the location of
    /// the line above the script's first line.
    fn read_script(
        &mut self,
        script: &str,
        line_above: &Place,
        arguments: Vec<ScriptWord>,
    ) -> Vec<ServerCommand> {
        self.read_script_in(ShellBehavior::Stays, script, line_above, arguments)
    }

    /// Like [`Self::read_script`], for a script whose shell may replace itself with the last
    /// command.
    fn read_script_in(
        &mut self,
        shell: ShellBehavior,
        script: &str,
        line_above: &Place,
        arguments: Vec<ScriptWord>,
    ) -> Vec<ServerCommand> {
        // The script has its own arguments and shell. Those of its caller are put back afterwards.
        let Some(outer_guard) = self.enter_nested_text(script, Some(&arguments)) else {
            return Vec::new();
        };
        let outer_arguments = std::mem::replace(&mut self.arguments, arguments);
        let outer_function = self.function_depth.take();
        let outer_shell = std::mem::replace(&mut self.shell, shell);
        let caller = self.recorder.enter();

        let server_starts = self.read_commands(&mut ScriptCursor::new(script, line_above));

        self.recorder.leave(caller);
        self.shell = outer_shell;
        self.function_depth = outer_function;
        self.arguments = outer_arguments;
        self.guard = outer_guard;

        server_starts.iter().filter_map(|start| start.locate(script)).collect()
    }

    /// Reads commands up to the end of the text, and returns those that start a server.
    fn read_commands(&mut self, cursor: &mut ScriptCursor<'_>) -> Vec<ServerSpans> {
        let mut command = PendingCommand::default();
        let mut server_starts = Vec::new();
        // For each open subshell, the working directory outside of it.
        let mut outer_directories = Vec::new();

        while let Some(letter) = self.peek(cursor) {
            match letter {
                ' ' | '\t' | '\r' => cursor.skip(1),
                '#' => cursor.skip_line(),
                '<' | '>' => self.read_redirection(cursor, &mut command),
                // `&> file` redirects both output streams.
                '&' if cursor.consume("&>") => {
                    if let Some(file) = self.read_output_file(cursor) {
                        command.output = Some(file);
                    }
                }
                // `NAME()` defines a function, whose body follows.
                '(' if cursor.consume("()") => {
                    let mut header = std::mem::take(&mut command);
                    self.recorder.next_function = header.words.pop().map(|(name, _)| name);
                    self.function_depth.get_or_insert(self.group_outputs.len());
                }
                '(' if command.expects_array() => {
                    let (assignment, _) = command.words.pop().unwrap_or_default();
                    self.read_array(cursor, assignment.trim_end_matches('='));
                }
                // A subshell is read like the group `{ … }`.
                '(' => {
                    cursor.skip(1);
                    outer_directories.push(self.disk.directory.clone());
                    self.recorder.record_keyword("{");
                    self.group_outputs.push(TextParts::new());
                }
                ')' if !outer_directories.is_empty() => {
                    cursor.skip(1);
                    server_starts.extend(self.finish_command(&mut command));
                    self.disk.directory = outer_directories.pop().flatten();
                    // The `)` may also end a `case` pattern that is written as `(master)`.
                    self.recorder.is_in_case_pattern = false;
                    // The next command is a `}`, which closes the group and takes any redirection
                    // after the `)`.
                    command.words = vec![("}".to_owned(), cursor.place())];
                }
                '&' | '|' => server_starts.extend(self.finish_at_operator(cursor, &mut command)),
                '\n' | ';' | ')' => {
                    server_starts.extend(self.finish_at_separator(cursor, &mut command));
                }
                _ => {
                    let word_start = cursor.offset();
                    self.read_word(cursor, &mut command.words);
                    command.spans.extend(cursor.span_from(word_start));
                }
            }
        }

        // The last command is followed by nothing, and is in no block.
        let text_after = "";
        let is_in_block = false;
        command.parent = self.shell.parent(text_after, is_in_block);
        server_starts.extend(self.finish_command(&mut command));
        server_starts
    }

    /// Reads `&&`, `||`, `&` or `|`, and finishes the command before it.
    fn finish_at_operator(
        &mut self,
        cursor: &mut ScriptCursor<'_>,
        command: &mut PendingCommand,
    ) -> Option<ServerSpans> {
        let is_and_or = cursor.consume("&&") || cursor.consume("||");
        if !is_and_or {
            let operator = cursor.take();
            command.is_in_background = operator == '&';
            command.is_piped = operator == '|';
        }
        self.finish_command(command)
    }

    /// Reads a line break, a `;` or the `)` after a pattern of `case`, and finishes the command
    /// before it.
    fn finish_at_separator(
        &mut self,
        cursor: &mut ScriptCursor<'_>,
        command: &mut PendingCommand,
    ) -> Option<ServerSpans> {
        command.parent = self.shell.parent(cursor.rest(), self.recorder.is_in_block());
        let ends_case_branch = cursor.rest().starts_with(";;");
        let separator = cursor.take();
        let server_start = self.finish_command(command);

        // In a `case`, a pattern follows each `;;` and ends at its `)`.
        if ends_case_branch {
            self.recorder.is_in_case_pattern = true;
        } else if separator == ')' {
            self.recorder.is_in_case_pattern = false;
        }
        server_start
    }

    /// Reads the `(…)` of `NAME=(…)` or `NAME+=(…)`. `target` is the text before the `=`.
    fn read_array(&mut self, cursor: &mut ScriptCursor<'_>, target: &str) {
        let name = target.trim_end_matches('+');
        let old_items = self.arrays.remove(name).unwrap_or_default();
        let mut items = if target.ends_with('+') { old_items } else { Vec::new() };
        let first_new = items.len();

        cursor.skip(1);
        while let Some(letter) = self.peek(cursor) {
            match letter {
                ')' => {
                    cursor.skip(1);
                    break;
                }
                '#' => cursor.skip_line(),
                _ if ends_word(letter) => cursor.skip(1),
                _ => self.read_word(cursor, &mut items),
            }
        }

        self.recorder.record_implicit_assignment(name);
        self.recorder.record_assignment(&items[first_new..]);
        let is_piped = false;
        let output_file = None;
        self.recorder.end_command(is_piped, output_file);
        self.arrays.insert(name.to_owned(), items);
    }

    /// Reads a here-string, a here-document, `< file` or `> file`.
    fn read_redirection(&mut self, cursor: &mut ScriptCursor<'_>, command: &mut PendingCommand) {
        let descriptor = command.take_descriptor(cursor);

        if cursor.consume("<<<") {
            let words = self.read_operand(cursor);
            command.input = words.into_iter().map(|(word, place)| (word + "\n", place)).collect();
        } else if cursor.consume("<<") {
            let document = cursor.take_here_document();
            let content = if document.is_quoted {
                document.content
            } else {
                self.expand_text(&document.content)
            };
            command.input = vec![(content, document.line_above)];
        } else if cursor.consume("<") {
            let words = self.read_operand(cursor);
            command.input = words
                .first()
                .and_then(|(path, _)| self.read_file_within_budget(path))
                .unwrap_or_default();
        } else {
            cursor.skip(1);
            let file = self.read_output_file(cursor);
            let is_standard_output = descriptor.is_none_or(|digit| digit == '1');
            if is_standard_output && file.is_some() {
                command.output = file;
            }
        }
    }

    /// Reads the rest of a redirection after its first `>`. Returns `None` if it names no file, as
    /// in `>&2`.
    fn read_output_file(&mut self, cursor: &mut ScriptCursor<'_>) -> Option<OutputFile> {
        let appends = cursor.consume(">");
        // `>|` writes like `>`.
        cursor.consume("|");
        let is_descriptor = cursor.consume("&");
        let (path, _) = self.read_operand(cursor).pop()?;
        if is_descriptor { None } else { Some(OutputFile { path, appends }) }
    }

    /// Reads the word after a redirection operator.
    fn read_operand(&mut self, cursor: &mut ScriptCursor<'_>) -> Vec<ScriptWord> {
        let mut words = Vec::new();
        cursor.skip_blanks();
        self.read_word(cursor, &mut words);
        words
    }

    /// Applies the effects of a complete command, and returns the server that it starts, if any.
    ///
    /// `command` is reset for the next command. After a `|`, its input is this command's output.
    fn finish_command(&mut self, command: &mut PendingCommand) -> Option<ServerSpans> {
        let PendingCommand { words, spans, input, output, is_in_background, is_piped, parent } =
            std::mem::take(command);
        let output_path = output.as_ref().map(|file| file.path.as_str());

        if words.is_empty() && output_path.is_some() {
            // A redirection alone empties its file, as `: > file` does.
            let no_op = [(":".to_owned(), Place::default())];
            self.recorder.record_command(&no_op, &[], self.disk.directory.as_ref());
            let feeds_pipe = false;
            self.recorder.end_command(feeds_pipe, output_path);
        }
        let (_, place) = words.first().cloned()?;
        if !self.try_spend(&words) {
            return None;
        }

        // `run` appends each server that the command starts to `launches`.
        let first_new_server = self.launches.len();
        let runs_as_child = is_piped || is_in_background || !stays_in_process(&words);
        let mut printed = self.run(words, input, is_in_background);
        self.recorder.end_command(is_piped, output_path);
        // Without `exec`, this shell may stay between the server and the container's signals, even
        // if an inner script uses `exec`. `max` prefers `Shell` to `Unknown`, and that to `None`.
        if runs_as_child {
            for server in &mut self.launches[first_new_server..] {
                server.parent = server.parent.max(parent);
            }
        }

        // The output of most programs is not modelled. After `generate-config > redis.conf`, the
        // file must count as unknown and not as empty.
        let is_output_used = is_piped || output.is_some();
        if is_output_used && printed.is_empty() {
            printed = vec![(mark_unresolved("(…)") + "\n", place)];
        }
        if let Some(file) = output {
            self.disk.write(&file.path, printed, file.appends);
        } else if is_piped {
            command.input = printed;
        } else if let Some(group_output) = self.group_outputs.last_mut() {
            group_output.extend(printed);
        }

        let server = self.launches.get(first_new_server)?;
        Some(ServerSpans { runs: server.program, spans })
    }
}

/// Whether this character ends a word, unless it is quoted.
fn ends_word(letter: char) -> bool {
    matches!(letter, ' ' | '\t' | '\r' | '\n' | ';' | '&' | '|' | '<' | '>' | '(' | ')')
}

/// Splits `NAME=value` or `NAME+=value` at the `=`. Returns `None` for any other word.
fn split_assignment(word: &str) -> Option<(&str, &str)> {
    word.split_once('=').filter(|(name, _)| is_name(name.strip_suffix('+').unwrap_or(name)))
}

#[cfg(test)]
mod tests;
