//! Lists the commands that the reader meets, and tells those with an effect from messages for the
//! log.

use super::{Word, shown};
use crate::{base::products, manifest::Place};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// Programs whose only effect is their output.
const PRINTERS: &[&str] = &["echo", "printf", "cat", "hostname", "date", "logger", ":"];

/// One command of a script. Its words may hold secrets.
#[derive(Clone, Default)]
pub(crate) struct Command {
    /// The program and its arguments, with variables filled in. An unknown value begins with `$`.
    /// An assignment is an `export`.
    pub(crate) words: Vec<String>,
    pub(crate) place: Place,
    /// Its here-document, or what a pipe gives it.
    input: String,
    /// The file that its output is redirected to.
    pub(crate) output: Option<String>,
    /// The argument of the last `cd`.
    pub(crate) directory: Option<String>,
    /// The variables that it reads.
    pub(crate) variables: Vec<String>,
    /// It calls a script or a function whose commands are listed too.
    pub(crate) is_followed: bool,
    /// The innermost branch of an `if` or a `case` that it is in. Each branch of a script has its
    /// own number.
    pub(crate) branch: Option<usize>,
    /// Its output goes to a file, a variable or another command.
    is_captured: bool,
}

impl Command {
    /// The name of its program, without the folder.
    pub(crate) fn program(&self) -> &str {
        self.words.first().and_then(|path| path.rsplit('/').next()).unwrap_or_default()
    }

    pub(crate) fn arguments(&self) -> &[String] {
        self.words.get(1..).unwrap_or_default()
    }

    /// Whether one argument is this word, in any case.
    pub(crate) fn has_argument(&self, word: &str) -> bool {
        self.arguments().iter().any(|argument| argument.eq_ignore_ascii_case(word))
    }

    pub(crate) fn is_redis_cli(&self) -> bool {
        products::is_redis_with(self.program(), "-cli")
    }

    /// Its words and its input as lines, without comments.
    pub(crate) fn lines(&self) -> Vec<String> {
        let text = format!("{}\n{}", self.words.join(" "), self.input).replace("\\n", "\n");
        text.lines().filter(|line| !line.trim_start().starts_with('#')).map(str::to_owned).collect()
    }

    /// Whether it is given these whole words, also within an argument such as the expression of
    /// `sed`.
    pub(crate) fn is_given(&self, phrase: &str) -> bool {
        self.lines().iter().any(|line| has_words(line, phrase))
    }

    fn is_message(&self) -> bool {
        !self.is_captured && (PRINTERS.contains(&self.program()) || self.copies_to_log())
    }

    fn copies_to_log(&self) -> bool {
        self.program() == "tee"
            && self.arguments().iter().all(|word| word.starts_with('-') || is_log(word))
    }
}

fn is_log(path: &str) -> bool {
    path.ends_with(".log")
        || ["/dev/std", "/dev/null", "/proc/"].iter().any(|log| path.starts_with(log))
}

/// Whether a line has these whole words in a row. Case, punctuation and the dashes of an option do
/// not count.
pub(crate) fn has_words(line: &str, phrase: &str) -> bool {
    let wanted: Vec<&str> = phrase.split(' ').collect();
    let parts = line.split(|letter: char| !letter.is_alphanumeric() && !"-_".contains(letter));
    let words: Vec<&str> =
        parts.map(|word| word.trim_start_matches('-')).filter(|word| !word.is_empty()).collect();
    words
        .windows(wanted.len())
        .any(|row| row.iter().zip(&wanted).all(|(word, other)| word.eq_ignore_ascii_case(other)))
}

/// The command that is being read.
#[derive(Default)]
pub(super) struct Current {
    /// The index of the first command that it includes: of a `$(…)` in its words, or of the block
    /// that it closes.
    first: usize,
    /// Its own index, once its words are read.
    index: Option<usize>,
    variables: Vec<String>,
}

/// The default one lists nothing.
#[derive(Default)]
pub(super) struct Recorder {
    pub(super) is_on: bool,
    /// The next words are a pattern of `case`.
    pub(super) is_in_pattern: bool,
    /// The function whose body is the next block.
    pub(super) next_function: Option<String>,
    commands: Vec<Command>,
    current: Current,
    /// The first command of each open block, and the function whose body it is.
    blocks: Vec<(usize, Option<String>)>,
    functions: BTreeMap<String, Range<usize>>,
    /// The first command of each open branch.
    branches: Vec<usize>,
}

impl Recorder {
    pub(super) fn is_in_block(&self) -> bool {
        !self.blocks.is_empty()
    }

    /// Opens or closes a block if the word does so.
    pub(super) fn keyword(&mut self, word: &str) {
        if self.is_in_pattern || matches!(word, "elif" | "else" | "fi" | "esac") {
            self.branches.pop();
        }
        let is_pattern = self.is_in_pattern && word != "esac";
        if is_pattern || matches!(word, "then" | "else" | "case") {
            self.branches.push(self.commands.len());
        }
        if matches!(word, "case" | "esac") {
            self.is_in_pattern = word == "case";
        }
        if matches!(word, "{" | "if" | "for" | "while" | "until" | "case") {
            self.blocks.push((self.commands.len(), self.next_function.take()));
        } else if matches!(word, "}" | "fi" | "done" | "esac")
            && let Some((first, function)) = self.blocks.pop()
        {
            self.current.first = first;
            self.functions.extend(function.map(|name| (name, first..self.commands.len())));
        }
    }

    pub(super) fn variable(&mut self, name: &str) {
        if self.is_on {
            self.current.variables.push(name.to_owned());
        }
    }

    pub(super) fn assignment(&mut self, words: &[Word]) {
        if let Some((_, place)) = words.first().filter(|_| self.is_on) {
            self.command(&[&[("export".to_owned(), place.clone())], words].concat(), &[], None);
        }
    }

    pub(super) fn command(&mut self, words: &[Word], input: &[Word], directory: Option<&Word>) {
        let Some((first, place)) = words.first().filter(|_| self.is_on) else { return };
        let mut command = Command {
            words: words.iter().map(|(word, _)| shown(word)).collect(),
            place: place.clone(),
            input: input.iter().map(|(text, _)| shown(text)).collect(),
            directory: directory.map(|(path, _)| shown(path)),
            variables: std::mem::take(&mut self.current.variables),
            branch: self.branches.last().copied(),
            ..Command::default()
        };
        if self.is_in_pattern {
            command.words.insert(0, "case".to_owned());
        }
        if first == "function" {
            self.next_function = command.arguments().first().cloned();
            self.keyword(command.arguments().get(1).map_or("", String::as_str));
        }
        if command.copies_to_log()
            && let Some(source) = self.commands.last_mut().filter(|source| source.output.is_none())
        {
            source.is_captured = false;
            self.current.first = self.commands.len() - 1;
        }
        // A `$(…)` in a message is a part of that message.
        if !command.is_message() && !matches!(command.program(), "fi" | "done" | "esac") {
            self.capture(self.current.first..self.commands.len());
        }
        self.current.index = Some(self.commands.len());
        self.commands.push(command);
    }

    /// Ends the current command, whose output goes to a pipe, to a file, or to neither.
    pub(super) fn end(&mut self, is_piped: bool, file: Option<&str>) {
        let file = file.filter(|path| !is_log(path));
        let ended = std::mem::replace(
            &mut self.current,
            Current { first: self.commands.len(), ..Current::default() },
        );
        if is_piped || file.is_some() {
            self.capture(ended.first..self.commands.len());
        }
        if let Some(command) = ended.index.map(|index| &mut self.commands[index]) {
            command.output = file.map(shown);
            command.variables.extend(ended.variables);
        }
    }

    /// Begins a script that the current command runs, or a `$(…)` in its words. [`Self::leave`]
    /// takes the result.
    pub(super) fn enter(&mut self) -> Current {
        if let Some(caller) = self.current.index.map(|index| &mut self.commands[index]) {
            caller.is_followed = true;
            caller.words.truncate(1);
        }
        std::mem::replace(
            &mut self.current,
            Current { first: self.commands.len(), ..Current::default() },
        )
    }

    pub(super) fn leave(&mut self, caller: Current) {
        self.current = caller;
    }

    fn capture(&mut self, range: Range<usize>) {
        self.commands[range].iter_mut().for_each(|command| command.is_captured = true);
    }

    /// The commands without the messages.
    pub(super) fn finish(mut self) -> Vec<Command> {
        let mut captured_functions = BTreeSet::new();
        // Backwards, because a function is defined before its callers.
        for index in (0..self.commands.len()).rev() {
            let call = &mut self.commands[index];
            let Some(body) = self.functions.get(call.program()).cloned() else { continue };
            call.is_followed = true;
            if call.is_captured && captured_functions.insert(call.program().to_owned()) {
                self.capture(body);
            }
        }
        let only_prints =
            |body: &Range<usize>| self.commands[body.clone()].iter().all(Command::is_message);
        let loggers: BTreeSet<&str> = self
            .functions
            .iter()
            .filter(|(_, body)| only_prints(body))
            .map(|(name, _)| name.as_str())
            .collect();
        self.commands
            .retain(|command| !command.is_message() && !loggers.contains(command.program()));
        self.commands
    }
}
