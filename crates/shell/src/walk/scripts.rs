//! Follows the calls of functions and of other scripts.

use super::{
    Call, CarriageReturnEffect, Function, Limit, Source, Walker,
    files::{Entry, file_name},
    parent::ShellBehavior,
    state::{ARGUMENTS, DIRECTORY, Process},
};
use crate::{
    parse::parse,
    text::{Text, Word},
    unresolved::{UNRESOLVED_START, has_unresolved_part},
};
use std::rc::Rc;

/// The `PATH` of the usual images.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Whether a program, given by its name or its path, is a shell.
pub fn is_shell(program: &str) -> bool {
    matches!(file_name(program), "ash" | "bash" | "busybox" | "dash" | "sh")
}

impl Walker<'_> {
    /// Returns a function that is defined, unless the walk is within it.
    pub(super) fn function(&self, name: &str) -> Option<Rc<Function>> {
        let function = self.state.process.functions.get(name)?;
        let is_open = self.calls.contains(&Call::Function(name.to_owned()));
        (!is_open).then(|| Rc::clone(function))
    }

    pub(super) fn call_function(&mut self, function: &Rc<Function>, mut words: Vec<Word>) {
        let index = self.record(words.clone());
        let first_called = self.commands.len();
        // A function that nothing reaches is listed once, at the end of the walk.
        if self.state.is_reachable {
            self.spend(self.uncalled_functions.len());
            self.uncalled_functions.retain(|other| !Rc::ptr_eq(&other.body, &function.body));
            let arguments = words.split_off(1);
            self.calls.push(Call::Function(words.remove(0).text));
            self.walk_function(function, Some(arguments));
            self.calls.pop();
        }
        self.commands[index].called_commands = Some(self.commands.len() - first_called);
    }

    /// `arguments` is `None` if they are unknown.
    fn walk_function(&mut self, function: &Function, arguments: Option<Vec<Word>>) {
        let outer_arguments = self.state.process.variables.get(ARGUMENTS).cloned();
        let outer_locals = std::mem::take(&mut self.locals);
        self.locals.insert(ARGUMENTS.to_owned(), outer_arguments);
        match arguments {
            Some(arguments) => self.set(ARGUMENTS, arguments),
            None => self.forget(ARGUMENTS),
        }

        self.until_return(|walker| {
            walker.scope.source = Rc::clone(&function.source);
            walker.scope.is_in_block = true;
            walker.walk_node(&function.body);
        });

        for (name, outer) in std::mem::replace(&mut self.locals, outer_locals) {
            self.restore(name, outer);
        }
    }

    /// Calls `walk` for a function or a sourced file, which `return` leaves.
    fn until_return(&mut self, walk: impl FnOnce(&mut Self)) {
        let outer_returns = self.jumps.returns.take();
        self.scoped(walk);
        let returns = std::mem::replace(&mut self.jumps.returns, outer_returns);
        self.join(returns);
    }

    /// Lists the commands of the functions that were defined after the first `skipped` ones and
    /// never called.
    fn list_uncalled_functions(&mut self, skipped: usize) {
        let before = self.copy_of_state();
        self.state.is_reachable = false;
        for function in
            self.uncalled_functions.split_off(skipped.min(self.uncalled_functions.len()))
        {
            self.walk_function(&function, None);
        }
        self.state = before;
    }

    /// Walks a script in the current process. A call of itself with the same arguments is not
    /// followed. It counts as failed, and only its files are kept.
    pub(super) fn walk_script(&mut self, text: &Text) {
        let source = Source::new(text, self.calls.is_empty());
        let arguments = self.value(ARGUMENTS).into_iter().map(|word| word.text).collect();
        let call = Call::Script(source.text.clone(), arguments);
        if !self.spend(source.text.len()) {
            return;
        }

        if let Some(files) = self.files_at_reentry.get(&call) {
            self.state.files = self.joined_files(&self.state.files, files);
        }
        if self.calls.contains(&call) {
            if self.state.is_reachable {
                self.files_at_reentry.insert(call, self.state.files.clone());
            }
            self.state.status = Some(false);
            return;
        }

        let script = parse(&source.text);
        if let Some(offset) = script.spoiled_syntax {
            self.record_carriage_return(&source, offset, CarriageReturnEffect::StopsShell, true);
        }
        self.calls.push(call);
        self.scoped(|walker| {
            walker.scope.source = Rc::new(source);
            walker.walk_node(&script.root);
        });
        self.calls.pop();
        if script.is_too_deep {
            self.exceed(Limit::Depth);
        }
    }

    /// Walks the text of `eval` or `.` for the command with this index.
    pub(super) fn walk_in_this_shell(&mut self, text: &Text, index: usize) {
        let starts_unknown_line = |(lines, _): &(&str, _)| {
            lines.lines().any(|line| line.trim_start().starts_with(UNRESOLVED_START))
        };
        if text.all_lines().iter().any(starts_unknown_line) {
            self.forget_all();
        }
        self.scoped(|walker| {
            walker.scope.shell = ShellBehavior::Stays;
            walker.walk_script(text);
        });
        self.commands[index].called_commands = Some(self.commands.len() - index - 1);
    }

    pub(super) fn source_file(&mut self, words: &[Word], index: usize) {
        let Some(path) = words.first() else { return };
        if let Some(text) = self.find_script(&path.text).or_else(|| self.find_in_path(&path.text)) {
            return self.until_return(|walker| walker.walk_in_this_shell(&text, index));
        }

        self.commands[index].unread_script = Some(path.clone());
        self.state.process.has_hidden_changes = true;
        self.state.status = None;

        // A library of the image defines functions and defaults. Another file is there to override.
        let is_library = path.text.ends_with(".sh")
            && self.entry(&self.absolute_path(&path.text)) == Entry::Unknown;
        if !is_library {
            self.forget_all();
        }
    }

    /// Calls `walk` for a form that Debian's `sh` lacks. That shell reports it and goes on.
    pub(super) fn walk_bash_form(&mut self, walk: impl FnOnce(&mut Self)) {
        if self.scope.has_bash_forms || self.machine.has_busybox_shell() != Some(false) {
            return walk(self);
        }
        let skipped = self.fork(None);
        walk(self);
        self.join(Some(skipped));
    }

    /// Follows the script that a command runs, through a shell or by its path. Returns whether
    /// there was one to read.
    pub(super) fn follow_script(&mut self, words: &[Word], index: usize) -> bool {
        let program = &words[0];
        let name = file_name(&program.text);
        if is_shell(name) || name == "su" {
            return self.follow_shell(name, &words[1..], index);
        }

        let is_path = program.text.contains('/') || has_unresolved_part(&program.text);
        let text = if is_path { self.find_script(&program.text) } else { self.find_in_path(name) };
        let Some(text) = text else {
            self.commands[index].unread_script = is_path.then(|| program.clone());
            return false;
        };

        let first_line = text.all_lines().first().and_then(|(lines, _)| lines.split('\n').next());
        let interpreter = first_line.and_then(|line| line.strip_prefix("#!"));
        if interpreter.is_some_and(|line| line.ends_with('\r') && !line.contains("env -S")) {
            let source = Source::new(&text, false);
            self.record_carriage_return(&source, 0, CarriageReturnEffect::NoInterpreter, true);
        }

        let is_bash = interpreter.is_some_and(|line| line.contains("bash"));
        self.scope.is_other_language |=
            interpreter.is_some_and(|line| !line.split_whitespace().any(is_shell));
        self.scope.shell = ShellBehavior::Stays;
        self.walk_child(if is_bash { "bash" } else { "sh" }, &text, &[], words, index);
        true
    }

    fn follow_shell(&mut self, shell: &str, words: &[Word], index: usize) -> bool {
        let (options, operands) = words.split_at(option_count(shell, words));
        let Some(script) = operands.first() else { return false };

        if options.iter().any(|option| is_command_option(&option.text)) {
            // In a YAML block (`- |`), the location is the line with the `|`, above the script.
            let is_yaml_block = script.text.contains('\n') && self.calls.is_empty();
            let location = &script.location;
            let line_above = if is_yaml_block { location.clone() } else { location.line_above() };
            let is_busybox = self.machine.has_busybox_shell();
            self.scope.shell = ShellBehavior::for_inline_script(shell, &script.text, is_busybox);
            self.walk_child(
                shell,
                &Text::new(&script.text, line_above),
                options,
                &operands[1..],
                index,
            );
            return true;
        }

        let Some(text) = self.find_script(&script.text).or_else(|| self.find_in_path(&script.text))
        else {
            self.commands[index].unread_script = Some(script.clone());
            return false;
        };
        self.scope.shell = ShellBehavior::Stays;
        self.walk_child(shell, &text, options, operands, index);
        true
    }

    /// Walks a script in a new shell. `words` are its `$0` and its arguments.
    fn walk_child(
        &mut self,
        shell: &str,
        text: &Text,
        options: &[Word],
        words: &[Word],
        index: usize,
    ) {
        let (name, arguments) = words.split_at(words.len().min(1));
        let outer_functions = self.uncalled_functions.len();

        self.in_process(|walker| {
            let parent = std::mem::take(&mut walker.state.process);
            let mut variables = parent.variables;
            variables.retain(|name, variable| variable.is_exported || name == DIRECTORY);
            walker.state.process = Process {
                variables,
                has_hidden_changes: parent.has_hidden_changes,
                has_hidden_values: parent.has_hidden_values,
                ..Process::default()
            };
            walker.set_options(options);
            walker.set(ARGUMENTS, arguments.to_vec());
            if !name.is_empty() {
                walker.set("0", name.to_vec());
            }

            walker.scope.is_in_block = false;
            walker.scope.handles_failure = false;
            walker.scope.is_bash = shell == "bash";
            walker.scope.has_bash_forms = matches!(shell, "ash" | "bash" | "busybox")
                || (shell == "sh" && walker.machine.has_busybox_shell() == Some(true));
            walker.walk_script(text);
            walker.list_uncalled_functions(outer_functions);
        });
        self.commands[index].called_commands = Some(self.commands.len() - index - 1);
    }

    /// Returns the text of a script. If the folder is unresolved, as in `"$(dirname "$0")"/seed.sh`,
    /// the only known file of that name is taken.
    fn find_script(&self, path: &str) -> Option<Text> {
        let absolute = self.absolute_path(path);
        let found = self.script_at(&absolute);
        if found.is_some() || !has_unresolved_part(&absolute) {
            return found;
        }

        let mut namesakes = self.machine.known_files();
        namesakes.retain(|known| file_name(known) == file_name(path));
        if let [known] = namesakes[..] { self.script_at(known) } else { None }
    }

    fn find_in_path(&self, name: &str) -> Option<Text> {
        let is_mounted = self.machine.known_files().iter().any(|path| file_name(path) == name);
        let may_be_written = self.state.files.len() > 0;
        if name.contains('/') || !(is_mounted || may_be_written) {
            return None;
        }
        let search_path = self.value("PATH").pop().unwrap_or_default().text;
        let folders = search_path.split(':').filter(|folder| folder.starts_with('/'));
        folders
            .chain(DEFAULT_PATH.split(':'))
            .find_map(|folder| self.script_at(&format!("{}/{name}", folder.trim_end_matches('/'))))
    }

    /// A script whose text depends on a branch counts as one that cannot be read. So does one with
    /// a byte-order mark, which hides its `#!` and may mean UTF-16.
    fn script_at(&self, absolute: &str) -> Option<Text> {
        match self.entry(absolute) {
            Entry::File(text) if text.certain().is_some_and(|it| !it.starts_with('\u{feff}')) => {
                Some(text)
            }
            _ => None,
        }
    }
}

/// Returns the number of words before the script, as in `bash -eo pipefail start.sh`.
fn option_count(shell: &str, words: &[Word]) -> usize {
    // `su redis -c` and `busybox sh -c` have an operand before their options.
    if matches!(shell, "su" | "busybox") {
        let command_option = words.iter().position(|word| is_command_option(&word.text));
        return command_option.map_or(words.len(), |index| index + 1);
    }

    let mut count = 0;
    while let Some(option) = words.get(count).filter(|word| word.text.starts_with('-')) {
        let takes_value = !option.text.starts_with("--") && option.text.ends_with(['o', 'O']);
        count += 1 + usize::from(takes_value);
    }
    count.min(words.len())
}

/// Whether a word is a shell's `-c`, alone or among other letters as in `-ec`.
fn is_command_option(word: &str) -> bool {
    word.starts_with('-') && !word.starts_with("--") && word.contains('c')
}
