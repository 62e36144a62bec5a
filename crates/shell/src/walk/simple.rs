//! Follows one simple command: expands it, applies its assignments and redirections, records it,
//! and hands it to what models its program.

use super::{
    Command, Output, Sink, Walker,
    expansion::variables_in,
    files::file_name,
    parent::Launch,
    state::{DIRECTORY, MAX_VALUES},
};
use crate::{
    syntax::{PartKind, Redirect, RedirectKind, SimpleCommand, WordNode},
    text::{Text, Word},
    variables::split_assignment,
    wrappers::program_index,
};

/// The builtins whose arguments are assignments.
const DECLARATIONS: [&str; 5] = ["declare", "export", "local", "readonly", "typeset"];

impl Walker<'_> {
    /// Walks a command once for each possible value of the variables that it reads.
    pub(super) fn walk_simple_command(&mut self, command: &SimpleCommand) {
        let Some(name) = self.variable_with_several_values(command) else {
            return self.walk_with_single_values(command);
        };

        let variable = self.variable(name);
        let mut ends = None;
        for (value, number) in variable.values.iter().zip(1..) {
            let others = self.fork((number == variable.values.len()).then_some(true));
            self.set(name, value.clone());
            self.scoped(|walker| {
                walker.scope.combinations =
                    walker.scope.combinations.max(1) * variable.values.len();
                walker.scope.is_undecided = true;
                let input = walker.input.clone();
                walker.walk_simple_command(command);
                walker.input = input;
            });
            let end = std::mem::replace(&mut self.state, others);
            ends = Some(self.joined(end, ends));
        }
        self.input = None;
        self.join(ends);
    }

    fn variable_with_several_values<'c>(&self, command: &'c SimpleCommand) -> Option<&'c str> {
        let operands = command.redirects.iter().map(|redirect| &redirect.operand);
        let mut names = Vec::new();
        for word in command.words.iter().chain(operands) {
            variables_in(&word.parts, &mut names);
            let target = split_assignment(word.plain_start()).map(|(target, _)| target);
            names.extend(target.and_then(|target| target.strip_suffix('+')));
        }

        // An assignment would multiply the values of its variable. Only options are worth that.
        let first_word = command.words.first().filter(|word| is_assignment(word));
        let target = first_word.map(|word| assigned_name(word.plain_start()));
        let limit = MAX_VALUES / self.scope.combinations.max(1);
        names.into_iter().find(|name| {
            self.state.process.variables.get(*name).is_some_and(|variable| {
                let is_worth_it = target.is_none_or(|it| it == *name) || variable.has_options();
                is_worth_it && (2..=limit).contains(&variable.values.len())
            })
        })
    }

    fn walk_with_single_values(&mut self, command: &SimpleCommand) {
        let assignment_count = command.words.iter().take_while(|word| is_assignment(word)).count();
        let (assignments, arguments) = command.words.split_at(assignment_count);
        let program = arguments.first().map_or("", WordNode::plain_start);
        let outer_scope = self.scope.clone();

        let status_before = self.state.status.replace(true);
        if DECLARATIONS.contains(&program) {
            self.check_line_end(command, &mut Vec::new());
            return self.declare(program, &arguments[1..]);
        }
        let mut words = Vec::new();
        for word in arguments {
            // `[[ … ]]` splits no word.
            if program == "[[" {
                words.push(self.expand_whole(word));
            } else {
                words.extend(self.expand(word));
            }
        }
        self.check_line_end(command, &mut words);
        if self.scope.source.is_outermost {
            self.scope.spans = command.words.iter().map(|word| word.span.clone()).collect();
        }

        if words.is_empty() {
            for assignment in assignments {
                if appends_text(assignment) {
                    self.walk_bash_form(|walker| walker.assign(assignment));
                } else {
                    self.assign(assignment);
                }
            }
            self.input = None;
            self.redirect(&command.redirects);
            // Bash reads a file with `$(< file)`.
            if let Some(content) = self.input.take() {
                self.print(&content);
            }
            // A redirection alone empties its file, as `: > file` does.
            if let Some(redirect) = command.redirects.first() {
                self.record(vec![Word::new(
                    ":",
                    &self.scope.source.location(redirect.operand.span.start),
                )]);
            }
        } else {
            self.state.status = status_before;
            self.run_with_environment(command, assignments, words);
        }

        self.input = None;
        let inner_scope = std::mem::replace(&mut self.scope, outer_scope);
        // `exec > file` redirects all later commands, and a trap keeps the shell alive.
        if program == "exec" && arguments.len() == 1 {
            self.scope.sink = inner_scope.sink;
        }
        self.scope.shell = inner_scope.shell;
    }

    /// Runs a command with the assignments before it, which last only as long as it does.
    fn run_with_environment(
        &mut self,
        command: &SimpleCommand,
        assignments: &[WordNode],
        words: Vec<Word>,
    ) {
        let variables_of_words = std::mem::take(&mut self.variables_read);
        let mut outer_values = Vec::new();
        for assignment in assignments {
            let name = assigned_name(assignment.plain_start());
            outer_values.push((name, self.state.process.variables.get(name).cloned()));
            self.assign(assignment);
            self.export(name);
        }
        self.variables_read = variables_of_words;
        self.redirect(&command.redirects);

        let rest = self.scope.source.text.get(command.span.end..).unwrap_or_default();
        if words[0].text == "exec" && program_index(&words) < words.len() {
            self.run(words, Launch::REPLACES_SHELL);
            self.exit();
        } else {
            self.run(words, self.scope.shell.launch(rest, self.scope.is_in_block));
        }

        for (name, outer) in outer_values.into_iter().rev() {
            self.restore(name.to_owned(), outer);
        }
    }

    /// Applies `NAME=value`, `NAME+=value` or `NAME=(…)`, and records it.
    pub(super) fn assign(&mut self, assignment: &WordNode) {
        let word = self.expand_whole(assignment);
        let Some((target, text)) = split_assignment(&word.text) else { return };
        let name = assigned_name(&word.text);
        let mut value = if target.ends_with('+') { self.value(name) } else { Vec::new() };

        let mut recorded = vec![Word::new("export", &word.location)];
        if let Some(PartKind::Array(items)) = assignment.parts.last().map(|part| &part.kind) {
            let items: Vec<Word> = items.iter().flat_map(|item| self.expand(item)).collect();
            value.extend_from_slice(&items);
            recorded.extend(items);
        } else {
            let old_text = value.first().map_or("", |old| &old.text);
            value = vec![Word::new(format!("{old_text}{text}"), &word.location)];
            recorded.push(word.clone());
        }
        self.spend(value.iter().map(|item| item.text.len() + 1).sum());
        self.set(name, value);

        // An assignment prints nothing, and leaves the input to the command after it.
        let input = self.input.take();
        self.scoped(|walker| {
            walker.scope.sink = Sink::Log;
            walker.record(recorded);
        });
        self.input = input;
    }

    pub(super) fn redirect(&mut self, redirects: &[Redirect]) {
        for Redirect { kind, descriptor, operand } in redirects {
            let word = self.expand_whole(operand);
            match (kind, descriptor) {
                (RedirectKind::HereDocument, 0) => {
                    self.input = Some(Text::new(word.text, word.location.line_above()));
                }
                (RedirectKind::HereString, 0) => {
                    self.input = Some(Text::new(word.text + "\n", word.location.line_above()));
                }
                (RedirectKind::Read, 0) => self.input = Some(self.read_files(&[word])),
                (RedirectKind::Duplicate, 1) if word.text != "1" => self.scope.sink = Sink::Log,
                (RedirectKind::Write | RedirectKind::Append, 1) => {
                    let absolute = self.absolute_path(&word.text);
                    self.open_for_writing(&absolute, *kind == RedirectKind::Append, &word.location);
                    self.scope.sink = Sink::File { written: word.text, absolute };
                }
                // What goes through further descriptors is not followed.
                (RedirectKind::Write | RedirectKind::Append, 3..) => self.doubt_file(&word, "…"),
                _ => {}
            }
        }
    }

    /// Writes the output of the current command.
    pub(super) fn print(&mut self, text: &Text) {
        match self.scope.sink.clone() {
            Sink::File { absolute, .. } => self.append_to_file(&absolute, text),
            Sink::Pipe(index) if self.spend(text.weight()) => self.state.pipes[index].append(text),
            Sink::Pipe(_) | Sink::Log => {}
        }
    }

    /// Runs an expanded command.
    pub(super) fn run(&mut self, mut words: Vec<Word>, launch: Launch) {
        if let Some(function) = words.first().and_then(|word| self.function(&word.text)) {
            return self.call_function(&function, words);
        }

        let program = words.split_off(program_index(&words));
        let assignments: Vec<&Word> =
            words.iter().filter(|word| split_assignment(&word.text).is_some()).collect();
        if assignments.is_empty() {
            return self.run_program(&program, launch);
        }

        // As in `env NAME=value program`.
        self.in_process(|walker| {
            for word in assignments {
                walker.record(vec![Word::new("export", &word.location), word.clone()]);
                walker.export_word(word);
            }
            walker.run_program(&program, launch);
        });
    }

    fn run_program(&mut self, words: &[Word], launch: Launch) {
        let Some(program) = words.first() else { return };
        if !self.spend(words.iter().map(|word| size_of::<Word>() + word.text.len()).sum()) {
            return;
        }

        let index = self.record(words.to_vec());
        if self.run_builtin(words, index) {
            return;
        }

        self.scoped(|walker| {
            walker.scope.parent = walker.scope.parent.max(launch.parent);
            let fails_script = launch.decides_status || walker.state.process.exits_at_failure;
            walker.scope.is_failure_fatal &= fails_script && !walker.scope.handles_failure;
            walker.commands[index].parent = walker.scope.parent;

            let name = file_name(&program.text);
            if !walker.follow_script(words, index) && !walker.run_tool(name, words) {
                walker.run_unknown_program(words, index);
            }
        });
    }

    /// Adds a command to the list, and returns its index.
    pub(super) fn record(&mut self, words: Vec<Word>) -> usize {
        let output = match &self.scope.sink {
            Sink::Log => Output::Log,
            Sink::File { written, .. } => Output::File(written.clone()),
            Sink::Pipe(_) => Output::Captured,
        };
        self.spend(self.input.as_ref().map_or(0, Text::weight) + self.scope.spans.len());
        self.commands.push(Command {
            words,
            runs: self.state.runs(),
            input: self.input.clone(),
            output,
            directory: self.value(DIRECTORY).pop(),
            variables: std::mem::take(&mut self.variables_read),
            branch: self.scope.branch,
            called_commands: None,
            unread_script: None,
            is_in_background: self.scope.is_in_background,
            parent: self.scope.parent,
            spans: self.scope.spans.clone(),
            files: None,
        });
        self.commands.len() - 1
    }
}

pub(super) fn is_assignment(word: &WordNode) -> bool {
    split_assignment(word.plain_start()).is_some()
}

/// Whether an assignment is `NAME+=text`.
fn appends_text(word: &WordNode) -> bool {
    let is_array = matches!(word.parts.last().map(|part| &part.kind), Some(PartKind::Array(_)));
    !is_array && split_assignment(word.plain_start()).is_some_and(|(name, _)| name.ends_with('+'))
}

/// Returns the `NAME` of `NAME`, `NAME=value` or `NAME+=value`.
pub(super) fn assigned_name(word: &str) -> &str {
    word.split(['+', '=']).next().unwrap_or(word)
}
