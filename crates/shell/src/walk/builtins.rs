//! Models the commands that change the shell itself: its variables, its directory and its way
//! through the script.

use super::{
    Walker,
    files::{file_name, resolve_path},
    parent::ShellBehavior,
    simple::{assigned_name, is_assignment},
    state::{ARGUMENTS, DIRECTORY},
};
use crate::{
    listing::written_commands,
    syntax::WordNode,
    text::{Text, Word},
    unresolved::{has_unresolved_part, mark_unresolved},
    variables::{is_name, split_assignment},
};

/// The variable that holds where `cd -` leads.
const PREVIOUS_DIRECTORY: &str = "(previous pwd)";

impl Walker<'_> {
    /// Applies a builtin, and returns whether the command is one. `index` is that of its record.
    pub(super) fn run_builtin(&mut self, words: &[Word], index: usize) -> bool {
        let arguments = &words[1..];
        let number = arguments.first().map(|word| word.text.parse::<usize>().ok());

        let status_before = self.state.status.replace(true);
        match file_name(&words[0].text) {
            ":" | "true" => {}
            "false" => self.state.status = Some(false),
            "[" | "[[" | "test" => self.state.status = self.decide_test(words),
            name @ ("exit" | "return") => {
                self.state.status = number.map_or(status_before, |code| code.map(|it| it == 0));
                if name == "exit" {
                    self.exit();
                } else {
                    let earlier = self.jumps.returns.take();
                    self.jumps.returns = self.leave(earlier);
                }
            }
            name @ ("break" | "continue") => self.leave_round(name, number.flatten().unwrap_or(1)),
            "shift" => self.shift(number.unwrap_or(Some(1))),
            "set" => self.set_options(arguments),
            "unset" if !arguments.iter().any(|word| word.text == "-f") => {
                for word in arguments.iter().filter(|word| is_name(&word.text)) {
                    self.set(&word.text, Vec::new());
                }
            }
            "read" | "getopts" | "let" | "mapfile" | "readarray" => self.forget_named(arguments),
            "printf" if arguments.first().is_some_and(|word| word.text == "-v") => {
                self.forget_named(arguments);
            }
            "cd" | "pushd" | "popd" => self.change_directory(words),
            "trap" => self.walk_trap(arguments),
            "eval" => {
                let pieces: Vec<&str> = arguments.iter().map(AsRef::as_ref).collect();
                let script = Text::new(pieces.join(" "), words[0].location.line_above());
                self.walk_in_this_shell(&script, index);
            }
            "." => self.source_file(arguments, index),
            "source" => self.walk_bash_form(|walker| walker.source_file(arguments, index)),
            _ => return false,
        }
        true
    }

    /// Ends the process with the current status.
    pub(super) fn exit(&mut self) {
        let fails_container = self.scope.is_failure_fatal && self.state.status == Some(false);
        if !fails_container {
            let earlier = self.jumps.exits.take();
            self.jumps.exits = self.leave(earlier);
        } else if self.scope.is_undecided {
            // No later container sees what this path has written.
            self.state.is_reachable = false;
        }
        // Otherwise the container cannot start. The rest still shows what it is meant to start.
    }

    fn leave_round(&mut self, builtin: &str, levels: usize) {
        let index = self.jumps.loops.len().saturating_sub(levels.max(1));
        let Some(mut jumps) = self.jumps.loops.get_mut(index).map(std::mem::take) else { return };
        let target = if builtin == "break" { &mut jumps.breaks } else { &mut jumps.continues };
        *target = self.leave(target.take());
        self.jumps.loops[index] = jumps;
    }

    fn shift(&mut self, count: Option<usize>) {
        let arguments = self.value(ARGUMENTS);
        self.spend(arguments.len() * size_of::<Word>());
        let has_unknown_rest = arguments.iter().any(|it| it.text == mark_unresolved(ARGUMENTS));
        match count.and_then(|count| arguments.get(count..)) {
            Some(rest) if !has_unknown_rest || !rest.is_empty() => {
                self.set(ARGUMENTS, rest.to_vec());
            }
            None if count.is_some() && !has_unknown_rest => self.state.status = Some(false),
            _ => self.forget(ARGUMENTS),
        }
    }

    /// Applies the options of `set` or of a shell. Any further words become the arguments.
    pub(super) fn set_options(&mut self, mut words: &[Word]) {
        while let [option, rest @ ..] = words {
            if option.text == "--" {
                return self.set(ARGUMENTS, rest.to_vec());
            }
            let Some(letters) = option.text.strip_prefix(['-', '+']) else {
                return self.set(ARGUMENTS, words.to_vec());
            };

            let long_name = rest.first().filter(|_| letters.ends_with('o')).map(AsRef::as_ref);
            let is_on = option.text.starts_with('-');
            if letters.contains('e') || long_name == Some("errexit") {
                self.state.process.exits_at_failure = is_on;
            }
            if letters.contains('a') || long_name == Some("allexport") {
                self.state.process.exports_all = is_on;
            }
            words = &rest[usize::from(long_name.is_some())..];
        }
    }

    fn forget_named(&mut self, words: &[Word]) {
        let names = words.iter().map(|word| assigned_name(&word.text));
        for name in names.filter(|name| is_name(name)) {
            self.forget(name);
        }
        self.state.status = None;
    }

    /// Applies `export`, `local` and the like.
    pub(super) fn declare(&mut self, builtin: &str, arguments: &[WordNode]) {
        let exports = builtin == "export" || arguments.iter().any(|it| it.plain_start() == "-x");
        for argument in arguments {
            let name = assigned_name(argument.plain_start());
            if is_name(name) && !matches!(builtin, "export" | "readonly") {
                let outer = self.state.process.variables.get(name).cloned();
                self.locals.entry(name.to_owned()).or_insert(outer);
            }

            if is_assignment(argument) {
                self.assign(argument);
                if exports {
                    self.export(name);
                }
            } else if exports {
                let words = self.expand(argument);
                words.iter().for_each(|word| self.export_word(word));
                let location = self.scope.source.location(argument.span.start);
                self.record([vec![Word::new("export", &location)], words].concat());
            }
        }
        self.state.status = Some(true);
    }

    /// Exports the variable of an expanded `NAME` or `NAME=value`.
    pub(super) fn export_word(&mut self, word: &Word) {
        let name = assigned_name(&word.text);
        if let Some((_, value)) = split_assignment(&word.text) {
            self.set(name, vec![Word::new(value, &word.location)]);
        }
        if is_name(name) {
            self.export(name);
        }
        if has_unresolved_part(name) {
            self.forget_all();
        }
    }

    fn change_directory(&mut self, words: &[Word]) {
        let operand =
            words[1..].iter().find(|word| word.text == "-" || !word.text.starts_with('-'));
        let current = self.value(DIRECTORY);
        let path = match (operand.map(AsRef::as_ref), current.first()) {
            (None, _) => mark_unresolved("HOME"),
            (Some("-"), _) => self.value(PREVIOUS_DIRECTORY).pop().map_or(".".into(), |it| it.text),
            (Some(target), Some(current)) => resolve_path(&current.text, target),
            (Some(target), None) => target.to_owned(),
        };

        self.spend(path.len());
        self.set(PREVIOUS_DIRECTORY, current);
        self.set(DIRECTORY, vec![Word::new(path, &words[0].location)]);
        self.assume_success();
    }

    /// Lists the commands of the functions that a trap calls. They may run at any time, and their
    /// effects are not kept.
    fn walk_trap(&mut self, arguments: &[Word]) {
        self.scope.shell = ShellBehavior::Stays;
        let [action, _signal, ..] = arguments else { return };

        let before = self.copy_of_state();
        self.in_process(|walker| {
            for command in written_commands(&action.text) {
                walker.may_call_back(&Word::new(command.program(), &action.location));
            }
        });
        self.state = before;
    }
}
