//! Follows the compound commands: lists, branches, loops, pipelines and subshells.

use super::{
    Command, Function, Limit, MAX_DEPTH, ParentProcess, Sink, Walker,
    state::{ARGUMENTS, LoopJumps, MAX_VALUES, State},
};
use crate::{
    syntax::{CaseArm, Connector, ForLoop, Node, WordNode},
    text::{Text, Word},
    unresolved::has_unresolved_part,
    variables::is_name,
};
use std::rc::Rc;

/// What each command costs, besides its words.
const COST_OF_COMMAND: usize = 64;
/// The rounds of a loop in which a variable with options may get new values and stay known.
const ROUNDS_FOR_OPTIONS: usize = 3;

impl Walker<'_> {
    pub(super) fn walk_node(&mut self, node: &Node) {
        if self.depth == MAX_DEPTH {
            self.exceed(Limit::Depth);
        }
        if !self.spend(COST_OF_COMMAND) {
            return;
        }

        self.depth += 1;
        match node {
            Node::Simple(command) => self.walk_simple_command(command),
            Node::Sequence(nodes) => self.walk_sequence(nodes),
            Node::Background(inner) => self.walk_in_background(inner),
            Node::AndOr(first, others) => self.walk_and_or(first, others),
            Node::Pipeline(nodes) => self.walk_pipeline(nodes),
            Node::Not(inner) => {
                self.walk_condition(inner);
                self.state.status = self.state.status.map(|has_succeeded| !has_succeeded);
            }
            Node::Subshell(inner) => self.in_block(|walker| walker.walk_subshell(inner)),
            Node::Redirected(inner, redirects) => self.scoped(|walker| {
                walker.redirect(redirects);
                walker.walk_node(inner);
                walker.input = None;
            }),
            Node::If(branches) => self.in_block(|walker| walker.walk_if(branches)),
            Node::Case(subject, arms) => self.in_block(|walker| walker.walk_case(subject, arms)),
            Node::For(for_loop) => self.in_block(|walker| walker.walk_for(for_loop)),
            Node::While(condition, body) => self.in_block(|it| it.repeat(Some(condition), body)),
            Node::Function(name, body) => self.define_function(name, body),
            Node::Arithmetic(expression) => {
                self.forget_computed_variables(expression);
                self.state.status = None;
            }
        }
        self.depth -= 1;
    }

    fn in_block(&mut self, walk: impl FnOnce(&mut Self)) {
        self.scoped(|walker| {
            walker.scope.is_in_block = true;
            walk(walker);
        });
    }

    fn walk_sequence(&mut self, nodes: &[Node]) {
        if nodes.is_empty() {
            self.state.status = Some(true);
        }
        for node in nodes {
            self.walk_node(node);
        }
    }

    fn walk_condition(&mut self, node: &Node) {
        self.scoped(|walker| {
            walker.scope.handles_failure = true;
            walker.walk_node(node);
        });
    }

    fn walk_and_or(&mut self, first: &Node, others: &[(Connector, Node)]) {
        let steps = others.iter().map(|(connector, node)| (Some(*connector), node));
        for (index, (connector, node)) in [(None, first)].into_iter().chain(steps).enumerate() {
            // After `a &&`, the paths that skip the command have failed.
            let needs_success = connector != Some(Connector::Or);
            let runs =
                connector.map_or(Some(true), |_| self.state.status.map(|it| it == needs_success));
            let mut skipped = self.fork(runs);
            skipped.status = Some(!needs_success);

            self.scoped(|walker| {
                walker.scope.is_undecided |= runs.is_none();
                if runs.is_none() && walker.commands.last().is_some_and(is_test) {
                    walker.enter_branch();
                }
                walker.scope.handles_failure |=
                    matches!(others.get(index), Some((Connector::Or, _)));
                walker.walk_node(node);
            });
            self.join(Some(skipped));
        }
    }

    fn walk_if(&mut self, branches: &[(Node, Node)]) {
        let mut ends = None;
        for (condition, body) in branches {
            self.walk_condition(condition);
            ends = self.walk_branch(self.state.status, body, ends);
        }
        self.state.status = Some(true);
        self.join(ends);
    }

    /// Walks a branch, and goes on with the paths that do not take it. Returns the state at the end
    /// of this branch, joined with the `ends` of the earlier ones.
    fn walk_branch(
        &mut self,
        holds: Option<bool>,
        body: &Node,
        ends: Option<State>,
    ) -> Option<State> {
        let others = self.fork(holds);
        self.scope.is_undecided |= holds.is_none();
        let is_one_of_several = holds.is_none() || ends.as_ref().is_some_and(|it| it.is_reachable);
        self.scoped(|walker| {
            if is_one_of_several {
                walker.enter_branch();
            }
            walker.walk_node(body);
        });

        let end = std::mem::replace(&mut self.state, others);
        Some(self.joined(end, ends))
    }

    fn enter_branch(&mut self) {
        self.branch_count += 1;
        self.scope.branch = Some(self.branch_count);
    }

    fn walk_case(&mut self, subject: &WordNode, arms: &[CaseArm]) {
        let subject = self.expand_whole(subject);
        self.record(vec![Word::new("case", &subject.location), subject.clone()]);

        let mut ends = None;
        for arm in arms {
            let holds = self.matches_any(&subject.text, &arm.patterns);
            ends = self.walk_branch(holds, &arm.body, ends);
            if arm.falls_through {
                self.join(ends.take());
                self.state.process.has_hidden_changes = true;
            }
        }
        self.state.status = Some(true);
        self.join(ends);
    }

    fn walk_for(&mut self, for_loop: &ForLoop) {
        let variable = self.expand_whole(&for_loop.variable);
        let items = match &for_loop.items {
            Some(words) => words.iter().flat_map(|word| self.expand(word)).collect(),
            None => self.value(ARGUMENTS),
        };
        let head = ["for", &variable.text, "in"].map(|word| Word::new(word, &variable.location));
        self.record([&head[..], &items].concat());

        let may_be_several = |item: &Word| {
            has_unresolved_part(&item.text) || item.text.contains(['*', '?', '[', '{'])
        };
        if items.len() > MAX_VALUES || items.iter().any(may_be_several) {
            self.forget(&variable.text);
            return self.repeat(None, &for_loop.body);
        }

        self.state.status = Some(true);
        let mut breaks = None;
        if items.is_empty() {
            self.walk_branch(Some(false), &for_loop.body, None);
        }
        for item in items {
            self.set(&variable.text, vec![item]);
            breaks = self.walk_loop_body(&for_loop.body, breaks);
            if !self.state.is_reachable {
                break;
            }
        }
        self.join(breaks);
    }

    /// Walks the body of a loop once. Returns the state of its `break`s, joined with earlier ones.
    fn walk_loop_body(&mut self, body: &Node, breaks: Option<State>) -> Option<State> {
        self.jumps.loops.push(LoopJumps { breaks, continues: None });
        self.walk_node(body);
        let jumps = self.jumps.loops.pop().unwrap_or_default();
        self.join(jumps.continues);
        jumps.breaks
    }

    /// Walks a loop with an unknown number of rounds. One round stands for all: it is walked again,
    /// with what it changes unresolved, until it changes nothing more.
    fn repeat(&mut self, condition: Option<&Node>, body: &Node) {
        self.scope.is_in_loop = true;
        let mut has_writes_of_all_rounds = false;
        for round in 0.. {
            let (head, jumps, recorded) =
                (self.copy_of_state(), self.jumps.clone(), self.commands.len());
            let mut end = self.walk_round(condition, body);

            // The paths that begin another round end in the same ways as those of this one.
            if self.state.is_reachable {
                end.share = end.share.saturating_add(self.state.share);
            }
            self.join(Some(head.clone()));
            self.state.share = head.share;
            let writes = self.state.files != head.files || self.state.pipes != head.pipes;
            let has_settled = !self.forget_changes_since(&head.process, round < ROUNDS_FOR_OPTIONS);
            let is_complete = has_settled && (has_writes_of_all_rounds || !writes);
            if is_complete || self.exceeded.get().is_some() {
                self.state = end;
                return;
            }

            self.jumps = jumps;
            self.commands.truncate(recorded);
            has_writes_of_all_rounds = has_settled;
        }
    }

    /// Walks the condition and the body of a loop, and returns the state that leaves the loop.
    fn walk_round(&mut self, condition: Option<&Node>, body: &Node) -> State {
        self.state.status = None;
        if let Some(condition) = condition {
            self.walk_condition(condition);
        }

        let holds = self.state.status;
        let mut end = self.fork(holds);
        end.status = None;
        let breaks = self.scoped(|walker| {
            walker.scope.is_undecided = true;
            walker.walk_loop_body(body, None)
        });
        let mut end = self.joined(end, breaks);

        // A loop that seems endless waits for something that the walk does not see.
        if !end.is_reachable && self.state.is_reachable {
            end = State { share: 0, ..self.copy_of_state() };
            self.state.share /= 2;
        }
        end
    }

    fn walk_in_background(&mut self, node: &Node) {
        self.scoped(|walker| {
            walker.scope.is_in_background = true;
            walker.scope.parent = ParentProcess::Shell;
            walker.walk_subshell(node);
        });
        self.state.status = Some(true);
    }

    fn walk_pipeline(&mut self, nodes: &[Node]) {
        let Some((last, writers)) = nodes.split_last() else { return };
        self.scoped(|walker| {
            walker.scope.parent = ParentProcess::Shell;
            for node in writers {
                walker.input = Some(walker.output_of(node));
            }
            walker.walk_subshell(last);
        });
        self.input = None;
    }

    /// Walks a node in a subshell, and returns what it prints.
    pub(super) fn output_of(&mut self, node: &Node) -> Text {
        self.scoped(|walker| {
            walker.scope.sink = Sink::Pipe(walker.state.pipes.len());
            walker.state.pipes.push(Text::default());
            walker.walk_subshell(node);
        });
        self.state.pipes.pop().unwrap_or_default()
    }

    fn walk_subshell(&mut self, node: &Node) {
        self.in_process(|walker| {
            walker.scope.is_failure_fatal = false;
            walker.walk_node(node);
        });
    }

    /// Calls `walk` for a child process. Only its files, its output and its status outlast it.
    pub(super) fn in_process(&mut self, walk: impl FnOnce(&mut Self)) {
        let before = self.copy_of_state();
        let outer_jumps = std::mem::take(&mut self.jumps);
        let outer_locals = std::mem::take(&mut self.locals);

        self.scoped(walk);

        let jumps = std::mem::replace(&mut self.jumps, outer_jumps);
        self.join(jumps.exits);
        self.join(jumps.returns);
        self.locals = outer_locals;
        self.state.process = before.process;
        self.state.is_reachable = before.is_reachable;
        self.state.share = before.share;
    }

    fn define_function(&mut self, name: &str, body: &Rc<Node>) {
        let functions = &mut self.state.process.functions;
        if !functions.get(name).is_some_and(|known| Rc::ptr_eq(&known.body, body)) {
            let function =
                Rc::new(Function { body: body.clone(), source: self.scope.source.clone() });
            functions.insert(name.to_owned(), Rc::clone(&function));
            self.uncalled_functions.push(function);
        }
        self.state.status = Some(true);
    }

    /// Arithmetic is not computed, so each variable of an expression that assigns is unresolved.
    pub(super) fn forget_computed_variables(&mut self, expression: &str) {
        if ["=", "++", "--"].iter().any(|operator| expression.contains(operator)) {
            let words = expression.split(|letter: char| !letter.is_alphanumeric() && letter != '_');
            for name in words.filter(|word| is_name(word)) {
                self.forget(name);
            }
        }
    }
}

fn is_test(command: &Command) -> bool {
    matches!(command.words[0].text.as_str(), "[" | "[[" | "test")
}
