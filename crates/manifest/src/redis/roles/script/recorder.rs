//! Records the commands of a container's shell script while the script is read, so that checks can
//! look at what the container runs. Commands that only log a message are left out.
//!
//! `echo` is a log message if its output goes to the container's log. It has an effect if its
//! output is captured: by a file, a variable or another command.

use super::{
    ChangedDirectory, RedisCliHost, ScriptWord, conditions,
    redis_cli::{self, FunctionDefinition, HostSource},
    without_marks,
};
use crate::Place;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// Programs whose only effect is their output.
const PRINTERS: &[&str] = &["echo", "printf", "cat", "hostname", "date", "logger", ":"];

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
    pub(super) host_source: HostSource,
    /// Whether a word comes from a `$(…)` or an argument of the script. Both are only estimated.
    pub(super) has_estimated_words: bool,
    /// Whether it calls a script or a function whose commands are recorded too.
    pub calls_recorded_script: bool,
    /// If it calls a function that runs `redis-cli`, the hosts that may get its arguments.
    pub(super) wrapper_hosts: BTreeSet<RedisCliHost>,
    /// An id of the innermost branch of an `if` or a `case` that the command is in. Commands of one
    /// branch have the same id. `None` outside any branch.
    pub branch: Option<usize>,
    /// Whether it is in an `if` branch that certainly never runs.
    pub(crate) is_unreachable: bool,
    /// Whether its output goes to a file, a variable or another command.
    is_captured: bool,
}

impl ScriptCommand {
    /// Returns the name of the program, without its folder.
    pub fn program(&self) -> &str {
        self.words.first().and_then(|path| path.rsplit('/').next()).unwrap_or_default()
    }

    pub fn arguments(&self) -> &[String] {
        self.words.get(1..).unwrap_or_default()
    }

    pub fn is_package_manager(&self) -> bool {
        matches!(self.program(), "apk" | "apt" | "apt-get")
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

    /// Whether it is a log message, or calls one of these functions, which only log.
    fn only_logs(&self, logging_functions: &BTreeSet<String>) -> bool {
        // `run() { echo "$*"; "$@"; }` seems only to log, because `"$@"` is not recorded.
        let calls_logger = logging_functions.contains(self.program()) && !self.may_run_redis_cli();
        self.is_log_message() || calls_logger
    }

    fn is_log_message(&self) -> bool {
        !self.is_captured && (PRINTERS.contains(&self.program()) || self.is_tee_to_log())
    }

    fn is_tee_to_log(&self) -> bool {
        self.program() == "tee"
            && self.arguments().iter().all(|word| word.starts_with('-') || is_log_path(word))
    }
}

fn is_log_path(path: &str) -> bool {
    path.ends_with(".log")
        || ["/dev/std", "/dev/null", "/proc/"].iter().any(|prefix| path.starts_with(prefix))
}

/// Whether a line has the whole words of `wanted` in a row. Case, punctuation and the dashes of an
/// option are ignored.
pub fn has_words(line: &str, wanted: &str) -> bool {
    let wanted: Vec<&str> = wanted.split(' ').collect();
    let words: Vec<&str> = line
        .split(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter))
        .map(|word| word.trim_start_matches('-'))
        .filter(|word| !word.is_empty())
        .collect();
    words.windows(wanted.len()).any(|window| {
        window.iter().zip(&wanted).all(|(word, wanted_word)| word.eq_ignore_ascii_case(wanted_word))
    })
}

/// The command that is being read. Its indices refer to the recorder's list of commands.
#[derive(Default)]
pub(super) struct CurrentCommand {
    /// The index of the first recorded command whose output may become a part of this one. In
    /// `x=$(a; b)` that is `a`, and for the `}` of `{ a; b; } > file` it is `a` too. Without such
    /// commands, it is this command's own index.
    first_included: usize,
    /// Its own index, once its words are read.
    index: Option<usize>,
    /// The variables that it has read and that are not yet stored with a recorded command.
    variables: Vec<String>,
    host_source: HostSource,
    has_estimated_words: bool,
}

/// A `{`, `if`, `case` or loop that is not closed yet.
struct OpenBlock {
    first_command: usize,
    /// The function whose body the block is, if any.
    function: Option<String>,
}

/// A branch of an `if` or a `case` that is not closed yet.
struct OpenBranch {
    /// The index of its first command, which is also its id.
    first_command: usize,
    /// Whether it runs only if the one command before it succeeds.
    has_simple_condition: bool,
}

/// Collects commands while a script is read. It records none until it is switched on.
#[derive(Default)]
pub(super) struct CommandRecorder {
    pub(super) is_on: bool,
    /// Whether the next words are a pattern of `case`, such as `master` in `master) … ;;`.
    pub(super) is_in_case_pattern: bool,
    /// The function whose body is the next block.
    pub(super) next_function: Option<String>,
    commands: Vec<ScriptCommand>,
    current: CurrentCommand,
    blocks: Vec<OpenBlock>,
    functions: Vec<FunctionDefinition>,
    /// The open branches, with the innermost last.
    branches: Vec<OpenBranch>,
    /// The index of the first command in the condition that is being read. `None` after a `!`.
    condition_start: Option<usize>,
    /// The indices of the commands in each closed branch that has a simple condition.
    simple_branches: Vec<Range<usize>>,
    /// The variables that are assigned without a command that names them: arrays, and those of
    /// `${NAME:=default}`.
    implicitly_assigned: BTreeSet<String>,
}

impl CommandRecorder {
    pub(super) fn is_in_block(&self) -> bool {
        !self.blocks.is_empty()
    }

    /// Opens and closes the branches and blocks that this leading word of a command delimits.
    pub(super) fn record_keyword(&mut self, word: &str) {
        self.track_branches(word);
        self.track_blocks(word);
    }

    fn track_branches(&mut self, word: &str) {
        // A pattern of `case` ends one branch and begins the next. `case` itself opens a branch, so
        // that its first pattern has one to end.
        let ends_branch =
            self.is_in_case_pattern || matches!(word, "elif" | "else" | "fi" | "esac");
        if ends_branch {
            self.end_branch();
        }

        let is_pattern = self.is_in_case_pattern && word != "esac";
        let begins_branch = is_pattern || matches!(word, "then" | "else" | "case");
        if begins_branch {
            self.begin_branch(word);
        }

        match word {
            "if" | "elif" => self.condition_start = Some(self.commands.len()),
            "!" => self.condition_start = None,
            "case" | "esac" => self.is_in_case_pattern = word == "case",
            _ => {}
        }
    }

    fn begin_branch(&mut self, keyword: &str) {
        let first_command = self.commands.len();
        let condition_length = self.condition_start.take().map(|start| first_command - start);
        let has_simple_condition = keyword == "then" && condition_length == Some(1);
        self.branches.push(OpenBranch { first_command, has_simple_condition });
    }

    fn end_branch(&mut self) {
        let Some(branch) = self.branches.pop() else { return };
        if branch.has_simple_condition {
            // In `else x=$(a)`, the command `a` is recorded before the keyword is seen.
            let end = self.current.first_included.max(branch.first_command);
            self.simple_branches.push(branch.first_command..end);
        }
    }

    fn track_blocks(&mut self, word: &str) {
        match word {
            "{" | "if" | "for" | "while" | "until" | "case" => {
                let function = self.next_function.take();
                self.blocks.push(OpenBlock { first_command: self.commands.len(), function });
            }
            "}" | "fi" | "done" | "esac" => {
                let Some(block) = self.blocks.pop() else { return };
                self.current.first_included = block.first_command;
                if let Some(name) = block.function {
                    let body = block.first_command..self.commands.len();
                    self.functions.push(FunctionDefinition { name, body });
                }
            }
            _ => {}
        }
    }

    /// Records the start of a word. `words` are those of the current command so far.
    pub(super) fn begin_word(&mut self, words: &[ScriptWord]) {
        self.current.host_source.begin_word(words.last().map(|(word, _)| word.as_str()));
    }

    /// Records that the current command reads this variable.
    pub(super) fn record_variable(&mut self, name: &str) {
        if self.is_on {
            self.current.variables.push(name.to_owned());
            self.current.host_source.record_variable(name);
        }
    }

    pub(super) fn record_implicit_assignment(&mut self, name: &str) {
        self.implicitly_assigned.insert(name.to_owned());
    }

    /// Records that the current command has a `$(…)`, or reads an argument of the script.
    pub(super) fn record_estimated_word(&mut self) {
        self.current.has_estimated_words = true;
    }

    /// Records an assignment as an `export` command with these arguments.
    pub(super) fn record_assignment(&mut self, words: &[ScriptWord]) {
        if !self.is_on {
            return;
        }
        let Some((_, place)) = words.first() else { return };

        let mut export = vec![("export".to_owned(), place.clone())];
        export.extend_from_slice(words);
        self.record_command(&export, &[], None);
    }

    /// Records the words of the current command.
    pub(super) fn record_command(
        &mut self,
        words: &[ScriptWord],
        input: &[ScriptWord],
        directory: Option<&ChangedDirectory>,
    ) {
        if !self.is_on {
            return;
        }
        let Some((first_word, place)) = words.first() else { return };

        let mut command = ScriptCommand {
            words: words.iter().map(|(word, _)| without_marks(word)).collect(),
            place: place.clone(),
            input: input.iter().map(|(text, _)| without_marks(text)).collect(),
            directory: directory.map(|directory| without_marks(&directory.path)),
            variables: std::mem::take(&mut self.current.variables),
            host_source: self.current.host_source.clone(),
            has_estimated_words: self.current.has_estimated_words,
            branch: self.branches.last().map(|branch| branch.first_command),
            ..ScriptCommand::default()
        };
        // In `case $1 in redis-server) …`, the pattern must not be taken for a program that is run.
        if self.is_in_case_pattern {
            command.words.insert(0, "case".to_owned());
        }

        // `function NAME {` arrives as one command, so its `{` has not opened a block yet.
        if first_word == "function" {
            self.next_function = command.arguments().first().cloned();
            self.record_keyword(command.arguments().get(1).map_or("", String::as_str));
        }

        // `echo … | tee x.log` is a log message. The pipe has marked the `echo` as captured, so
        // undo that. The `echo` now counts as captured only if the output of `tee` is.
        if command.is_tee_to_log()
            && let Some(previous) = self.commands.last_mut()
            && previous.output.is_none()
        {
            previous.is_captured = false;
            self.current.first_included = self.commands.len() - 1;
        }

        // A command uses the output of each `$(…)` in its words. There are two exceptions: in
        // `echo "at $(date)"`, `date` is a part of the log message, and `fi` does not use the
        // output of its block.
        let closes_block = matches!(command.program(), "fi" | "done" | "esac");
        let uses_included_output = !command.is_log_message() && !closes_block;
        if uses_included_output {
            self.mark_captured(self.current.first_included..self.commands.len());
        }

        self.current.index = Some(self.commands.len());
        self.commands.push(command);
    }

    /// Ends the current command, whose output goes to a pipe, to a file, or to neither.
    pub(super) fn end_command(&mut self, is_piped: bool, file: Option<&str>) {
        let file = file.filter(|path| !is_log_path(path));
        let ended = self.begin_next_command();
        if is_piped || file.is_some() {
            self.mark_captured(ended.first_included..self.commands.len());
        }

        if let Some(index) = ended.index {
            let command = &mut self.commands[index];
            command.output = file.map(without_marks);
            command.variables.extend(ended.variables);
        }
    }

    /// Begins a script that the current command runs, or a `$(…)` in its words. Pass the result to
    /// [`Self::leave`] at the end of that script.
    pub(super) fn enter(&mut self) -> CurrentCommand {
        // For a `$(…)`, the command has no index yet, because its words are still being read.
        if let Some(index) = self.current.index {
            let caller = &mut self.commands[index];
            caller.calls_recorded_script = true;
            // Keep only the program. Otherwise the script of `sh -c '…'` would be listed twice.
            caller.words.truncate(1);
        }
        self.begin_next_command()
    }

    pub(super) fn leave(&mut self, caller: CurrentCommand) {
        self.current = caller;
    }

    /// Makes a new command the current one, and returns the previous one.
    fn begin_next_command(&mut self) -> CurrentCommand {
        let next =
            CurrentCommand { first_included: self.commands.len(), ..CurrentCommand::default() };
        std::mem::replace(&mut self.current, next)
    }

    fn mark_captured(&mut self, indices: Range<usize>) {
        for command in &mut self.commands[indices] {
            command.is_captured = true;
        }
    }

    /// Returns the recorded commands, without log messages and calls of functions that only log.
    pub(super) fn finish(mut self) -> Vec<ScriptCommand> {
        self.follow_function_calls();

        let mut changed_variables = conditions::changed_variables(&self.commands);
        changed_variables.append(&mut self.implicitly_assigned);
        conditions::mark_unreachable(&mut self.commands, &self.simple_branches, &changed_variables);
        for command in &mut self.commands {
            command.doubt_host(&changed_variables);
        }

        let mut logging_functions = BTreeSet::new();
        let mut other_functions = Vec::new();
        for function in self.functions {
            if self.commands[function.body.clone()].iter().all(ScriptCommand::is_log_message) {
                logging_functions.insert(function.name);
            } else {
                other_functions.push(function);
            }
        }
        // A name that is defined twice only logs if both definitions do.
        for function in &other_functions {
            logging_functions.remove(&function.name);
        }

        redis_cli::mark_wrapper_calls(&mut self.commands, &other_functions);
        self.commands.retain(|command| !command.only_logs(&logging_functions));
        self.commands
    }

    /// Marks each call of a function whose commands are recorded too. If the output of a call is
    /// captured, so is that of the commands in the function.
    fn follow_function_calls(&mut self) {
        let bodies: BTreeMap<String, Range<usize>> =
            self.functions.iter().map(|it| (it.name.clone(), it.body.clone())).collect();
        let mut captured_functions = BTreeSet::new();
        // Go backwards. A function is defined before its callers, so if `f` calls `g`, the call of
        // `g` is marked as captured before the loop reaches it.
        for index in (0..self.commands.len()).rev() {
            let call = &mut self.commands[index];
            let Some(body) = bodies.get(call.program()).cloned() else { continue };
            call.calls_recorded_script = true;
            if call.is_captured && captured_functions.insert(call.program().to_owned()) {
                self.mark_captured(body);
            }
        }
    }
}
