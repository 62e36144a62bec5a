//! Finds the carriage returns that break a script with Windows line ends (CRLF).
//!
//! A shell takes a carriage return for a letter. The parser reads past it, so that the walk shows
//! what the script is meant to do, and this file says what a real shell does instead. In a comment,
//! a log message or a here-document it does no harm.

use super::{Runs, Source, Walker, files::file_name};
use crate::{
    syntax::{RedirectKind, SimpleCommand},
    text::{Location, Word},
    unresolved::has_unresolved_part,
    wrappers::program_index,
};

/// The options of Redis whose value may be any text.
const TEXT_OPTIONS: [&str; 13] = [
    "--appenddirname",
    "--appendfilename",
    "--cluster-announce-ip",
    "--cluster-config-file",
    "--dbfilename",
    "--logfile",
    "--masterauth",
    "--masteruser",
    "--pidfile",
    "--rename-command",
    "--requirepass",
    "--unixsocket",
    "--user",
];

/// A carriage return that changes what a script does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CarriageReturn {
    /// The line if the script is a file of its own, or else the field that holds the script.
    pub location: Location,
    /// The number of the line within the script.
    pub line: usize,
    pub effect: CarriageReturnEffect,
    /// Whether the walked command certainly fails by it.
    pub is_fatal: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CarriageReturnEffect {
    /// The line that begins with `#!` names no program that can run.
    NoInterpreter,
    /// The shell exits with an error.
    StopsShell,
    /// The command gets it in its name or its last argument, and fails.
    FailsCommand,
    /// An argument, a path or a variable gets it. That may or may not fail.
    ChangesValue,
}

impl Walker<'_> {
    /// Records the carriage return at the end of a command, if it does harm. `words` are
    /// expanded, and lose an option that the shell refuses.
    pub(super) fn check_line_end(&mut self, command: &SimpleCommand, words: &mut Vec<Word>) {
        let source = self.scope.source.clone();
        let rest = source.text.get(command.span.end..).unwrap_or_default();
        if !rest.trim_start_matches([' ', '\t']).starts_with('\r') {
            return;
        }

        let ends_with_failure = self.state.process.exits_at_failure
            || words.first().is_some_and(|word| word.text == "exec")
            || self.scope.shell.launch(rest, self.scope.is_in_block).decides_status;
        let is_failure_final = ends_with_failure && !self.scope.handles_failure;

        // Bash refuses `set -e` and goes on without it.
        let is_refused_option = self.scope.is_bash
            && matches!(&words[..], [set, _] if set.text == "set")
            && rest.starts_with('\r');
        if is_refused_option {
            words.pop();
        }

        // An empty line is a command that is not found. That only adds a line to the log, unless
        // the script ends with it.
        let effect = if command.span.is_empty() || is_refused_option {
            is_failure_final.then_some(CarriageReturnEffect::StopsShell)
        } else {
            self.effect_on_command(command, words, rest.starts_with('\r'))
        };
        let Some(effect) = effect else { return };
        let fails_script = match effect {
            CarriageReturnEffect::FailsCommand => is_failure_final,
            CarriageReturnEffect::ChangesValue => false,
            CarriageReturnEffect::NoInterpreter | CarriageReturnEffect::StopsShell => true,
        };
        self.record_carriage_return(&source, command.span.end, effect, fails_script);
    }

    /// `is_attached` is false if a blank makes the carriage return a word of its own.
    fn effect_on_command(
        &self,
        command: &SimpleCommand,
        words: &[Word],
        is_attached: bool,
    ) -> Option<CarriageReturnEffect> {
        let ends_with_word = command.words.last().is_some_and(|it| it.span.end == command.span.end);
        if is_attached && !ends_with_word {
            return match command.redirects.last()?.kind {
                RedirectKind::HereDocument => None,
                RedirectKind::Duplicate if !self.scope.is_bash => {
                    Some(CarriageReturnEffect::StopsShell)
                }
                _ => Some(CarriageReturnEffect::ChangesValue),
            };
        }

        let words = &words[program_index(words)..];
        let [program, arguments @ ..] = words else {
            return Some(CarriageReturnEffect::ChangesValue);
        };
        if arguments.is_empty() && command.words.len() == 1 && is_attached {
            return Some(CarriageReturnEffect::FailsCommand);
        }

        match file_name(&program.text) {
            "echo" | "printf" | ":" | "true" => None,
            "set" if is_attached && !arguments.iter().any(|word| word.text == "--") => {
                let has_errexit = arguments.first().is_some_and(|word| word.text.contains('e'));
                Some(if has_errexit || !self.scope.is_bash {
                    CarriageReturnEffect::StopsShell
                } else {
                    CarriageReturnEffect::FailsCommand
                })
            }
            // Debian's `sh` reads the number all the same.
            "exit" => self.scope.has_bash_forms.then_some(CarriageReturnEffect::StopsShell),
            _ if self.machine.starts_server(words) && !self.may_be_valid_option(words) => {
                Some(CarriageReturnEffect::FailsCommand)
            }
            _ => Some(CarriageReturnEffect::ChangesValue),
        }
    }

    /// Whether a server may accept its last argument with a carriage return.
    fn may_be_valid_option(&self, words: &[Word]) -> bool {
        let [before @ .., value] = words else { return false };
        let option = before.iter().rfind(|word| word.text.starts_with("--"));
        // An earlier line may have made a file whose name ends in the same way.
        let may_exist = value.text.contains('/') && self.state.files.len() > 0;
        may_exist || option.is_some_and(|option| TEXT_OPTIONS.contains(&option.text.as_str()))
    }

    /// Records a carriage return, unless an earlier or a worse one is known.
    pub(super) fn record_carriage_return(
        &mut self,
        source: &Source,
        offset: usize,
        effect: CarriageReturnEffect,
        fails_script: bool,
    ) {
        // A program such as `dos2unix` leaves an unresolved line in the file that it edits.
        if !self.state.is_reachable
            || self.scope.is_other_language
            || has_unresolved_part(&source.text)
        {
            return;
        }

        let line = source.lines.partition_point(|(start, _)| *start <= offset);
        // YAML keeps a carriage return only as `\r` in quotes, where a line end is `\n` too.
        let mut location = source.location(offset);
        if location.line != line as u64 {
            location = source.location(0).line_above();
        }
        let is_fatal = fails_script
            && self.scope.is_failure_fatal
            && !self.scope.is_in_background
            && self.state.runs() == Runs::Always;

        let rank = |it: &CarriageReturn| (!it.is_fatal, it.line);
        let found = CarriageReturn { location, line, effect, is_fatal };
        if self.carriage_return.as_ref().is_none_or(|known| rank(&found) < rank(known)) {
            self.carriage_return = Some(found);
        }
    }
}
