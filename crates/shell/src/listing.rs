//! Lists the commands of a script as they are written, for callers that know nothing about the
//! machine that runs it. No variable is expanded, and no branch is left out.

use crate::{
    file_name,
    parse::parse,
    syntax::{
        Connector, Modifier, Node, Part, PartKind, Redirect, RedirectKind, SimpleCommand, WordNode,
    },
    wrappers::program_index,
};
use std::ops::Range;

/// How deep [`possible_commands`] looks into scripts within scripts.
const MAX_INNER_DEPTH: usize = 3;

/// One simple command, or the head of a `for` loop.
#[derive(Clone, Debug, Default)]
pub struct WrittenCommand {
    /// Its words without their quotes. A variable stays as it is written, and a command
    /// substitution is `$…`.
    pub words: Vec<String>,
    /// The file that it reads with `<`.
    pub input_file: Option<String>,
    /// Its here-document or here-string.
    pub input_text: Option<String>,
    /// The file that its standard output goes to.
    pub output_file: Option<String>,
    /// Whether it is within a command substitution.
    pub is_substituted: bool,
    pub followed_by: Operator,
    /// Its bytes in the script, with its redirections.
    pub span: Range<usize>,
}

/// What follows a command.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Operator {
    /// A semicolon, a line break, or the end of the script.
    #[default]
    End,
    And,
    Or,
    Pipe,
    Background,
}

impl WrittenCommand {
    /// Returns the program and its arguments, without assignments and wrappers such as `sudo`.
    pub fn call(&self) -> &[String] {
        &self.words[program_index(&self.words)..]
    }

    /// Returns the name of the program, without its folder.
    pub fn program(&self) -> &str {
        self.call().first().map_or("", |path| file_name(path))
    }
}

/// Returns the simple commands of a script. Those of a substitution come before the command that
/// uses their output.
pub fn written_commands(script: &str) -> Vec<WrittenCommand> {
    let mut listing = Listing { script, commands: Vec::new(), substitution_depth: 0 };
    listing.add_node(&parse(script).root, Operator::End);
    listing.commands
}

/// Returns the [`written_commands`] of a script, and those of each here-document and each word with
/// white space. A shell, `trap` or `eval` may run such a text.
pub fn possible_commands(script: &str) -> Vec<WrittenCommand> {
    let mut commands = written_commands(script);
    let mut searched = 0;
    for _ in 0..MAX_INNER_DEPTH {
        let texts =
            commands[searched..].iter().flat_map(|it| it.words.iter().chain(&it.input_text));
        let scripts = texts.filter(|text| text.contains(char::is_whitespace));
        let inner: Vec<_> = scripts.flat_map(|text| written_commands(text)).collect();
        searched = commands.len();
        commands.extend(inner);
    }
    commands
}

struct Listing<'t> {
    script: &'t str,
    commands: Vec<WrittenCommand>,
    substitution_depth: usize,
}

impl Listing<'_> {
    /// `operator` follows the last command of the node.
    fn add_node(&mut self, node: &Node, operator: Operator) {
        match node {
            Node::Simple(command) => self.add_command(command, operator),
            Node::Sequence(nodes) => self.add_nodes(nodes, Operator::End, operator),
            Node::Pipeline(nodes) => self.add_nodes(nodes, Operator::Pipe, operator),
            Node::Background(inner) => self.add_node(inner, Operator::Background),
            Node::AndOr(first, others) => {
                let mut previous = first.as_ref();
                for (connector, next) in others {
                    let is_and = *connector == Connector::And;
                    self.add_node(previous, if is_and { Operator::And } else { Operator::Or });
                    previous = next;
                }
                self.add_node(previous, operator);
            }
            Node::Not(inner) | Node::Subshell(inner) => self.add_node(inner, operator),
            Node::Redirected(inner, redirects) => {
                let outer = self.redirected_command(redirects);
                let earlier_count = self.commands.len();
                self.add_node(inner, operator);
                if let Some(last) = self.commands[earlier_count..].last_mut() {
                    last.input_file = last.input_file.take().or(outer.input_file);
                    last.input_text = last.input_text.take().or(outer.input_text);
                    last.output_file = last.output_file.take().or(outer.output_file);
                }
            }
            Node::If(branches) => {
                for (condition, body) in branches {
                    self.add_node(condition, Operator::End);
                    self.add_node(body, operator);
                }
            }
            Node::Case(subject, arms) => {
                self.add_substitutions([subject]);
                for arm in arms {
                    self.add_node(&arm.body, operator);
                }
            }
            Node::For(for_loop) => {
                let mut words = vec!["for".to_owned()];
                words.extend(for_loop.items.iter().flatten().map(|item| self.text_of(&item.parts)));
                let head = self.redirected_command(&[]);
                let span = for_loop.variable.span.clone();
                self.commands.push(WrittenCommand { words, span, ..head });
                self.add_node(&for_loop.body, operator);
            }
            Node::While(condition, body) => {
                self.add_node(condition, Operator::End);
                self.add_node(body, operator);
            }
            Node::Function(_, body) => self.add_node(body, Operator::End),
            Node::Arithmetic(_) => {}
        }
    }

    fn add_nodes(&mut self, nodes: &[Node], between: Operator, after: Operator) {
        for (node, number) in nodes.iter().zip(1..) {
            self.add_node(node, if number == nodes.len() { after } else { between });
        }
    }

    fn add_substitutions<'w>(&mut self, words: impl IntoIterator<Item = &'w WordNode>) {
        for word in words {
            self.text_of(&word.parts);
        }
    }

    fn add_command(&mut self, command: &SimpleCommand, followed_by: Operator) {
        if command.span.is_empty() {
            return;
        }

        let words = command.words.iter().map(|word| self.text_of(&word.parts)).collect();
        let redirected = self.redirected_command(&command.redirects);
        let span = command.span.clone();
        self.commands.push(WrittenCommand { words, followed_by, span, ..redirected });
    }

    /// Returns a command without words that has these redirections.
    fn redirected_command(&mut self, redirects: &[Redirect]) -> WrittenCommand {
        let mut command =
            WrittenCommand { is_substituted: self.substitution_depth > 0, ..Default::default() };
        for Redirect { kind, descriptor, operand } in redirects {
            let text = Some(self.text_of(&operand.parts));
            match (kind, descriptor) {
                (RedirectKind::Read, 0) => command.input_file = text,
                (RedirectKind::HereDocument | RedirectKind::HereString, 0) => {
                    command.input_text = text;
                }
                (RedirectKind::Write | RedirectKind::Append, 1) => command.output_file = text,
                _ => {}
            }
        }
        command
    }

    /// Returns the text of a word, and adds the commands of its substitutions.
    fn text_of(&mut self, parts: &[Part]) -> String {
        let mut text = String::new();
        for part in parts {
            match &part.kind {
                PartKind::Literal(literal) => {
                    text.push_str(literal);
                    continue;
                }
                PartKind::Substitution(node) | PartKind::ProcessSubstitution(node) => {
                    self.substitution_depth += 1;
                    self.add_node(node, Operator::End);
                    self.substitution_depth -= 1;
                    text.push_str("$…");
                    continue;
                }
                PartKind::Parameter(_, Modifier::Fallback { parts, .. }) => {
                    self.text_of(parts);
                }
                PartKind::Array(items) => self.add_substitutions(items),
                PartKind::Parameter(..) | PartKind::Arithmetic => {}
            }
            text.push_str(self.script.get(part.span.clone()).unwrap_or_default());
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::quotes(r#"a 'b; c' "d\"$E" f\ g # h; i"#, r#"a,b; c,d"$E,f g"#)]
    #[case::operators("a && b || c | d & e", "a And / b Or / c Pipe / d Background / e")]
    #[case::redirections("a 2>&1 >f b <g", "a,b <g >f")]
    #[case::one_word("a $A/$B/c d\\\ne", "a,$A/$B/c,de")]
    #[case::substitutions("a \"$(b \"$(c)\")\" `d`", "c / b,$… / d / a,$…,$…")]
    #[case::here_documents("a <<A <<'B'; b\n$(c)\nA\n$(d)\nB\ne", "c / a / b / e")]
    #[case::compound(
        "if a; then f() { b; }; fi; for i in 1; do c; done <f",
        "a / b / for,1 / c <f"
    )]
    #[case::patterns("case a in (b|c) d;; *) e; esac", "d / e")]
    #[case::a_line_of_a_script("else a; fi", "a")]
    #[case::two_subshells("( (a) ); ((i++))", "a")]
    #[case::wrappers("A=1 sudo -u b timeout -s KILL 5 env -i C=2 d -e", "d,-e")]
    fn a_script_is_split_as_a_shell_does(#[case] script: &str, #[case] expected: &str) {
        let mut shown = Vec::new();
        for command in written_commands(script) {
            let mut text = command.call().join(",");
            text.extend(command.input_file.map(|path| format!(" <{path}")));
            text.extend(command.output_file.map(|path| format!(" >{path}")));
            if command.followed_by != Operator::End {
                text.push_str(&format!(" {:?}", command.followed_by));
            }
            shown.push(text);
        }
        assert_eq!(shown.join(" / "), expected);
    }

    #[test]
    fn a_text_within_a_script_may_be_a_script() {
        let commands = possible_commands("sh -c 'trap \"a; b\" 0' <<E\nc\nE");
        let programs: Vec<&str> = commands.iter().map(WrittenCommand::program).collect();
        assert_eq!(programs, ["sh", "trap", "c", "a", "b"]);
    }
}
