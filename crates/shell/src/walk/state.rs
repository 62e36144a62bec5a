//! The state of a script on one or more paths through it, and how two states are joined.

use super::{Files, Function, Runs, Walker};
use crate::{
    text::{Location, Text, Word},
    unresolved::mark_unresolved,
    variables::is_name,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
};

/// The variable that holds the arguments `$1`, `$2` and so on.
pub(super) const ARGUMENTS: &str = "@";
/// The variable that holds where `cd` has led. No script can name it.
pub(super) const DIRECTORY: &str = "(pwd)";
/// A variable with more possible values is unresolved.
pub(super) const MAX_VALUES: usize = 16;

const ALL_PATHS: u64 = 1 << 63;

/// The items of an array, or the one word of any other variable. An unset variable has none.
pub(super) type Value = Vec<Word>;

#[derive(Clone, PartialEq, Eq)]
pub(super) struct Variable {
    /// Its possible values. There is at least one.
    pub(super) values: Vec<Value>,
    pub(super) is_exported: bool,
}

impl Variable {
    /// Whether a value may hold options of a server.
    pub(super) fn has_options(&self) -> bool {
        self.values.iter().flatten().any(|word| word.text.contains("--"))
    }
}

/// The part of the state that ends with a subshell.
#[derive(Clone, Default)]
pub(super) struct Process {
    /// The variables that the script has changed.
    pub(super) variables: BTreeMap<String, Rc<Variable>>,
    pub(super) functions: BTreeMap<String, Rc<Function>>,
    /// Whether a text that could not be read may have changed any variable.
    pub(super) has_hidden_changes: bool,
    /// Whether such a text may have replaced the values of the container's variables too.
    pub(super) has_hidden_values: bool,
    /// `set -a`
    pub(super) exports_all: bool,
    /// `set -e`
    pub(super) exits_at_failure: bool,
}

#[derive(Clone)]
pub(super) struct State {
    /// Whether any path leads here.
    pub(super) is_reachable: bool,
    /// Its part of all paths. An undecided test gives half to each branch, and a join adds them.
    pub(super) share: u64,
    /// Whether the last command has succeeded. `None` if that is unknown.
    pub(super) status: Option<bool>,
    pub(super) process: Process,
    pub(super) files: Files,
    /// What has been written to each open pipe.
    pub(super) pipes: Vec<Text>,
}

impl State {
    pub(super) fn new(files: Files) -> Self {
        Self {
            is_reachable: true,
            share: ALL_PATHS,
            status: Some(true),
            process: Process::default(),
            files,
            pipes: Vec::new(),
        }
    }

    pub(super) fn runs(&self) -> Runs {
        match (self.is_reachable, self.share) {
            (false, _) => Runs::Never,
            (true, ALL_PATHS) => Runs::Always,
            (true, _) => Runs::Maybe,
        }
    }
}

/// The states that have left by `exit`, `return`, `break` or `continue`, and wait to be joined.
#[derive(Clone, Default)]
pub(super) struct Jumps {
    pub(super) exits: Option<State>,
    pub(super) returns: Option<State>,
    /// The innermost loop is the last.
    pub(super) loops: Vec<LoopJumps>,
}

#[derive(Clone, Default)]
pub(super) struct LoopJumps {
    pub(super) breaks: Option<State>,
    pub(super) continues: Option<State>,
}

impl Walker<'_> {
    pub(super) fn copy_of_state(&self) -> State {
        let State { process, files, pipes, .. } = &self.state;
        let pieces: usize = pipes.iter().map(|pipe| pipe.pieces().count()).sum();
        let entries = process.variables.len() + process.functions.len() + files.len() + pieces;
        self.spend(entries * size_of::<usize>());
        self.state.clone()
    }

    /// Keeps the paths on which a test holds, and returns the state of the others.
    pub(super) fn fork(&mut self, holds: Option<bool>) -> State {
        let mut other = self.copy_of_state();
        match holds {
            Some(true) => other.is_reachable = false,
            Some(false) => self.state.is_reachable = false,
            None => {
                other.share /= 2;
                self.state.share -= other.share;
            }
        }
        other
    }

    /// Returns the current state for a jump. What follows is unreachable.
    pub(super) fn leave(&mut self, earlier_jumps: Option<State>) -> Option<State> {
        let state = self.fork(Some(false));
        Some(self.joined(state, earlier_jumps))
    }

    pub(super) fn join(&mut self, other: Option<State>) {
        let state = std::mem::replace(&mut self.state, State::new(Files::default()));
        self.state = self.joined(state, other);
    }

    /// Returns the state that stands for both. `earlier` is that of the earlier branch.
    pub(super) fn joined(&self, mut state: State, earlier: Option<State>) -> State {
        let Some(earlier) = earlier.filter(|it| it.is_reachable) else { return state };
        if !state.is_reachable {
            return earlier;
        }

        state.share = state.share.saturating_add(earlier.share);
        state.status = state.status.filter(|_| state.status == earlier.status);
        state.files = self.joined_files(&earlier.files, &state.files);
        for (pipe, earlier_pipe) in state.pipes.iter_mut().zip(&earlier.pipes) {
            *pipe = Text::either(earlier_pipe, pipe);
        }
        self.join_processes(&mut state.process, &earlier.process);
        state
    }

    fn join_processes(&self, process: &mut Process, earlier: &Process) {
        for name in changed_variables(process, earlier) {
            let mut variable = Rc::unwrap_or_clone(self.variable_in(earlier, &name));
            let later = self.variable_in(process, &name);
            variable.is_exported |= later.is_exported;
            for value in &later.values {
                if !variable.values.iter().any(|other| has_same_text(other, value)) {
                    variable.values.push(value.clone());
                }
            }
            if variable.values.len() > MAX_VALUES {
                variable.values = vec![common_value(&name, &variable.values)];
            }
            self.spend(variable.values.iter().flatten().map(|word| word.text.len()).sum());
            process.variables.insert(name, Rc::new(variable));
        }

        for (name, function) in &earlier.functions {
            let kept = process.functions.entry(name.clone()).or_insert_with(|| function.clone());
            // The walk follows one definition only.
            process.has_hidden_changes |= !Rc::ptr_eq(kept, function);
        }
        process.has_hidden_changes |= earlier.has_hidden_changes;
        process.has_hidden_values |= earlier.has_hidden_values;
        process.exits_at_failure &= earlier.exits_at_failure;
    }

    /// Makes each variable unresolved that has other values than in `before`. Returns whether the
    /// result differs from `before`.
    ///
    /// Unresolved options of a server could set anything. So a variable with options keeps its
    /// values while `spares_options` is set, in the hope that no further ones appear.
    pub(super) fn forget_changes_since(&mut self, before: &Process, spares_options: bool) -> bool {
        let mut differs = self.state.process.has_hidden_changes != before.has_hidden_changes
            || self.state.process.has_hidden_values != before.has_hidden_values;
        for name in changed_variables(&self.state.process, before) {
            let old = self.variable_in(before, &name);
            let new = self.variable(&name);
            if new.values == old.values {
                continue;
            }

            if spares_options && new.has_options() && !is_unresolved(&name, &new.values[0]) {
                differs = true;
            } else {
                let value = common_value(&name, &new.values);
                differs |= !matches!(&old.values[..], [old] if has_same_text(old, &value));
                self.set(&name, value);
            }
        }
        differs
    }

    fn variable_in(&self, process: &Process, name: &str) -> Rc<Variable> {
        if let Some(variable) = process.variables.get(name) {
            return Rc::clone(variable);
        }

        let mut text = None;
        if is_name(name) {
            text = self.machine.variable(name);
        }
        let is_exported = text.is_some();
        let is_hidden =
            if is_exported { process.has_hidden_values } else { process.has_hidden_changes };
        if is_hidden && is_name(name) {
            text = Some(mark_unresolved(name));
        }
        let value = Vec::from_iter(text.map(|text| Word::new(text, &Location::default())));
        Rc::new(Variable { values: vec![value], is_exported })
    }

    pub(super) fn variable(&self, name: &str) -> Rc<Variable> {
        self.variable_in(&self.state.process, name)
    }

    /// Returns the value of a variable, which is unresolved if it has several.
    pub(super) fn value(&self, name: &str) -> Value {
        match &self.variable(name).values[..] {
            [value] => value.clone(),
            values => common_value(name, values),
        }
    }

    pub(super) fn set(&mut self, name: &str, value: Value) {
        let is_exported = self.state.process.exports_all || self.variable(name).is_exported;
        let variable = Variable { values: vec![value], is_exported };
        self.state.process.variables.insert(name.to_owned(), Rc::new(variable));
    }

    pub(super) fn forget(&mut self, name: &str) {
        self.set(name, common_value(name, &[]));
    }

    /// Makes each variable unresolved, after a text that could not be read.
    pub(super) fn forget_all(&mut self) {
        let names = Vec::from_iter(self.state.process.variables.keys().cloned());
        self.spend(names.len() * size_of::<Word>());
        for name in names.iter().filter(|name| is_name(name)) {
            self.forget(name);
        }
        self.state.process.has_hidden_changes = true;
        self.state.process.has_hidden_values = true;
    }

    pub(super) fn export(&mut self, name: &str) {
        let variable = Variable { is_exported: true, ..Rc::unwrap_or_clone(self.variable(name)) };
        self.state.process.variables.insert(name.to_owned(), Rc::new(variable));
    }

    /// Puts back what `process.variables` had for a name.
    pub(super) fn restore(&mut self, name: String, outer: Option<Rc<Variable>>) {
        let variables = &mut self.state.process.variables;
        match outer {
            Some(variable) => variables.insert(name, variable),
            None => variables.remove(&name),
        };
    }
}

fn changed_variables(one: &Process, other: &Process) -> BTreeSet<String> {
    let names = one.variables.keys().chain(other.variables.keys());
    names.filter(|name| one.variables.get(*name) != other.variables.get(*name)).cloned().collect()
}

/// Whether a value is one that [`common_value`] has made.
fn is_unresolved(name: &str, value: &Value) -> bool {
    value.last().is_some_and(|word| word.text == mark_unresolved(name))
}

fn has_same_text(one: &Value, other: &Value) -> bool {
    one.iter().map(|word| &word.text).eq(other.iter().map(|word| &word.text))
}

/// Returns the items with which all values begin, and an unresolved item for the rest.
fn common_value(name: &str, values: &[Value]) -> Value {
    let rest = mark_unresolved(name);
    let first = values.first().map_or_default(Vec::as_slice);
    let is_common = |(index, word): &(usize, &Word)| {
        let has_word = |value: &Value| value.get(*index).is_some_and(|it| it.text == word.text);
        word.text != rest && values.iter().all(has_word)
    };

    let mut common: Value =
        first.iter().enumerate().take_while(is_common).map(|(_, word)| word.clone()).collect();
    let last_word = values.iter().flatten().next_back();
    common.push(Word { text: rest, ..last_word.cloned().unwrap_or_default() });
    common
}
