//! Follows a container's command through its scripts, with what is known before it starts.
//!
//! A test on known values is decided. At any other, the walk takes both branches and joins their
//! states. So a variable or a file is certain only if every path leaves the same in it. What a
//! program prints is unresolved, unless it is one of a few text tools.

mod builtins;
mod conditions;
mod control;
mod expansion;
mod files;
mod line_ends;
mod parent;
mod scripts;
mod sed;
mod simple;
mod state;
mod tools;

use crate::{
    syntax::Node,
    text::{Location, Text, Word},
};
pub use files::{Entry, Files, file_name, normalize_path, resolve_path};
pub use line_ends::{CarriageReturn, CarriageReturnEffect};
pub use parent::ParentProcess;
use parent::ShellBehavior;
pub use scripts::is_shell;
use state::{Jumps, State, Variable};
use std::{
    cell::Cell,
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    rc::Rc,
};

/// The bytes that a walk may read, expand and copy.
const BUDGET: usize = 8 << 20;
/// The deepest nesting of commands, across functions and scripts.
const MAX_DEPTH: usize = 96;

/// What a script finds when it starts.
pub trait Machine {
    /// Returns the value of an environment variable, which may be unresolved. `None` if it is
    /// certainly unset.
    fn variable(&self, name: &str) -> Option<String>;

    /// Returns the first working directory, which may be unresolved.
    fn directory(&self) -> String;

    /// Returns what is at an absolute path before any script has run.
    fn entry(&self, path: &str) -> Entry;

    /// Returns the absolute paths of all files for which [`Self::entry`] has the content.
    fn known_files(&self) -> Vec<&str>;

    /// Whether an absolute path is on a mount that no program can write to.
    fn is_read_only(&self, path: &str) -> bool;

    /// Returns the folders that an unknown program may write to without being given them.
    fn folders_open_to_programs(&self) -> Vec<&str> {
        Vec::new()
    }

    /// Returns a path that identifies a file among the machines that share [`Files`].
    fn shared_path(&self, path: &str) -> String;

    /// Whether `sh` is BusyBox's shell rather than Debian's. `None` if that is unknown.
    fn has_busybox_shell(&self) -> Option<bool>;

    /// Whether the known values may be stand-ins, by which no test must be decided.
    fn has_stand_ins(&self) -> bool;

    /// Whether the command may start a server, which reads files and changes none of them.
    fn starts_server(&self, words: &[Word]) -> bool;
}

/// The result of a walk.
pub struct Walk {
    /// The commands in their order. One that is in a loop or a function may be listed more than
    /// once, and so may one that reads a variable with several possible values.
    pub commands: Vec<Command>,
    /// The files after the last command.
    pub files: Files,
    /// The limit at which the walk has ended early.
    pub exceeded: Option<Limit>,
    /// The carriage return that does the most harm to a script that runs.
    pub carriage_return: Option<CarriageReturn>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    Size,
    Depth,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runs {
    Always,
    Maybe,
    Never,
}

/// Where the standard output of a command goes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    Log,
    /// The path is as the script gives it.
    File(String),
    /// To another command, by a pipe or a substitution.
    Captured,
}

/// A command after its expansion.
#[derive(Clone, Debug)]
pub struct Command {
    /// The program and its arguments, without wrappers. An assignment is an `export` command, and
    /// the heads of `for` and `case` are commands of these names.
    pub words: Vec<Word>,
    pub runs: Runs,
    /// Its standard input, if the script gives it one.
    pub input: Option<Text>,
    pub output: Output,
    /// Where `cd` has led, with the location of the last `cd`. A relative path begins at the first
    /// working directory.
    pub directory: Option<Word>,
    /// The variables that it reads.
    pub variables: Vec<String>,
    /// An id of the innermost undecided branch that it is in: that of an `if`, of a `case`, or of
    /// a test with `&&` or `||`.
    pub branch: Option<usize>,
    /// If it calls a function or a script that was read, the number of commands that are listed
    /// after it for that call.
    pub called_commands: Option<usize>,
    /// The script or program that it calls by a path, if that could not be read.
    pub unread_script: Option<Word>,
    pub is_in_background: bool,
    pub parent: ParentProcess,
    /// The bytes of each word of the command in the outermost script that leads to this one.
    pub spans: Vec<Range<usize>>,
    /// The files as it finds them, if it [starts a server](Machine::starts_server).
    pub files: Option<Files>,
}

/// Follows the command that a container runs. `files` are those that earlier containers wrote.
pub fn walk(machine: &dyn Machine, command: Vec<Word>, files: Files) -> Walk {
    let mut walker = Walker::new(machine, files.clone());
    walker.run(command.clone(), parent::Launch::REPLACES_SHELL);

    // A script that calls itself, as in `exec gosu redis "$0" "$@"`, may begin with the files that
    // it has written by then. The first walk has found these.
    if !walker.files_at_reentry.is_empty() {
        let files_at_reentry = walker.files_at_reentry;
        walker = Walker { files_at_reentry, ..Walker::new(machine, files) };
        walker.run(command, parent::Launch::REPLACES_SHELL);
    }
    Walk {
        commands: walker.commands,
        files: walker.state.files,
        exceeded: walker.exceeded.get(),
        carriage_return: walker.carriage_return,
    }
}

struct Walker<'m> {
    machine: &'m dyn Machine,
    state: State,
    jumps: Jumps,
    scope: Scope,
    commands: Vec<Command>,
    /// The standard input for the next command.
    input: Option<Text>,
    /// The variables that were read since the last command.
    variables_read: Vec<String>,
    /// The outer values of the current function's local variables.
    locals: BTreeMap<String, Option<Rc<Variable>>>,
    uncalled_functions: Vec<Rc<Function>>,
    /// The shared paths of the files that a test has asked for.
    tested_files: BTreeSet<String>,
    /// The functions and scripts that are being followed, the innermost last.
    calls: Vec<Call>,
    /// The files with which each script has called itself.
    files_at_reentry: BTreeMap<Call, Files>,
    carriage_return: Option<CarriageReturn>,
    branch_count: usize,
    depth: usize,
    spent: Cell<usize>,
    exceeded: Cell<Option<Limit>>,
}

/// What a command inherits from the commands around it.
#[derive(Clone, Default)]
struct Scope {
    source: Rc<Source>,
    shell: ShellBehavior,
    /// Whether the shell has `[[`, `==`, `+=` and `source`. Debian's `sh` fails at each.
    has_bash_forms: bool,
    is_bash: bool,
    /// Whether the script's first line names an interpreter that is no shell.
    is_other_language: bool,
    sink: Sink,
    branch: Option<usize>,
    parent: ParentProcess,
    spans: Vec<Range<usize>>,
    is_in_block: bool,
    is_in_loop: bool,
    is_in_background: bool,
    /// Whether an undecided test leads to the command.
    is_undecided: bool,
    /// Whether the script goes another way if the command fails, as in `if` or before `||`.
    handles_failure: bool,
    /// Whether the container fails if this process does.
    is_failure_fatal: bool,
    /// The number of walks of the current command, one for each combination of values.
    combinations: usize,
}

#[derive(Clone, Default)]
enum Sink {
    #[default]
    Log,
    File {
        written: String,
        absolute: String,
    },
    /// An index into the pipes of the state.
    Pipe(usize),
}

/// The text of a script.
#[derive(Default)]
struct Source {
    text: String,
    /// The offset and the location of each line.
    lines: Vec<(usize, Location)>,
    is_outermost: bool,
}

impl Source {
    fn new(text: &Text, is_outermost: bool) -> Self {
        let mut source = Self { is_outermost, ..Self::default() };
        for (piece, line_above) in text.all_lines() {
            for (line, number) in piece.split_inclusive('\n').zip(1..) {
                source.lines.push((source.text.len(), line_above.lines_below(number)));
                source.text.push_str(line);
            }
        }
        source
    }

    fn location(&self, offset: usize) -> Location {
        let next_line = self.lines.partition_point(|(start, _)| *start <= offset);
        self.lines[..next_line].last().map_or_default(|(_, location)| location.clone())
    }
}

struct Function {
    body: Rc<Node>,
    source: Rc<Source>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Call {
    Function(String),
    /// The text of a script, and its arguments.
    Script(String, Vec<String>),
}

impl<'m> Walker<'m> {
    fn new(machine: &'m dyn Machine, files: Files) -> Self {
        Self {
            machine,
            state: State::new(files),
            jumps: Jumps::default(),
            scope: Scope { is_failure_fatal: true, ..Scope::default() },
            commands: Vec::new(),
            input: None,
            variables_read: Vec::new(),
            locals: BTreeMap::new(),
            uncalled_functions: Vec::new(),
            tested_files: BTreeSet::new(),
            calls: Vec::new(),
            files_at_reentry: BTreeMap::new(),
            carriage_return: None,
            branch_count: 0,
            depth: 0,
            spent: Cell::new(0),
            exceeded: Cell::new(None),
        }
    }

    /// Takes bytes from the budget, and returns whether the walk may go on.
    fn spend(&self, bytes: usize) -> bool {
        self.spent.set(self.spent.get().saturating_add(bytes));
        if self.spent.get() > BUDGET {
            self.exceed(Limit::Size);
        }
        self.exceeded.get().is_none()
    }

    fn exceed(&self, limit: Limit) {
        self.exceeded.set(self.exceeded.get().or(Some(limit)));
    }

    /// Calls `walk`, and then undoes its changes to the scope.
    fn scoped<T>(&mut self, walk: impl FnOnce(&mut Self) -> T) -> T {
        let outer = self.scope.clone();
        let result = walk(self);
        self.scope = outer;
        result
    }
}

#[cfg(test)]
mod tests;
