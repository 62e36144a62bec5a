//! Parses POSIX shell, and the forms of Bash that start scripts use, into a syntax tree.
//!
//! Any text gives a tree, because a ConfigMap may hold anything and callers pass single lines of a
//! script. A token that fits nowhere is skipped, and the end of the text closes what is open. The
//! parser never goes back, so its time is linear.

mod words;

use crate::{
    syntax::{
        CaseArm, Connector, ForLoop, Node, Part, PartKind, Redirect, RedirectKind, SimpleCommand,
        WordNode,
    },
    variables::split_assignment,
};
use std::rc::Rc;

/// The deepest nesting of commands and expansions. The parser and its users recurse that deep.
const MAX_DEPTH: usize = 32;

/// The reserved words that end a list of commands.
const CLOSING_WORDS: [&str; 8] = ["then", "elif", "else", "fi", "do", "done", "esac", "}"];

/// Each operator comes before those that it begins with.
const REDIRECTS: [(&str, RedirectKind, u32); 12] = [
    ("<<<", RedirectKind::HereString, 0),
    ("<<-", RedirectKind::HereDocument, 0),
    ("<<", RedirectKind::HereDocument, 0),
    ("<&", RedirectKind::Duplicate, 0),
    ("<>", RedirectKind::Read, 0),
    ("<", RedirectKind::Read, 0),
    ("&>>", RedirectKind::Append, 1),
    ("&>", RedirectKind::Write, 1),
    (">>", RedirectKind::Append, 1),
    (">&", RedirectKind::Duplicate, 1),
    (">|", RedirectKind::Write, 1),
    (">", RedirectKind::Write, 1),
];

pub(crate) struct ParsedScript {
    pub(crate) root: Node,
    /// Whether the tree ends early, because the script is nested too deeply.
    pub(crate) is_too_deep: bool,
    /// The first carriage return that spoils a reserved word or a line continuation. The tree is
    /// that of the script without it.
    pub(crate) spoiled_syntax: Option<usize>,
}

pub(crate) fn parse(script: &str) -> ParsedScript {
    let mut parser = Parser { text: script, ..Parser::default() };
    let root = parser.script();
    ParsedScript { root, is_too_deep: parser.is_too_deep, spoiled_syntax: parser.spoiled_syntax }
}

#[derive(Default)]
struct Parser<'t> {
    /// The script, up to the end of the backquotes or the here-document that is being read.
    text: &'t str,
    offset: usize,
    depth: usize,
    is_too_deep: bool,
    spoiled_syntax: Option<usize>,
    /// The here-documents below the current line, which have been read already.
    here_documents: Option<std::ops::Range<usize>>,
}

impl<'t> Parser<'t> {
    fn rest(&self) -> &'t str {
        if self.is_too_deep { "" } else { self.text.get(self.offset..).unwrap_or_default() }
    }

    fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    fn advance(&mut self) -> Option<char> {
        let letter = self.peek()?;
        self.offset += letter.len_utf8();
        if let Some(documents) = self.here_documents.take_if(|it| it.start <= self.offset) {
            self.offset = self.offset.max(documents.end);
        }
        Some(letter)
    }

    fn eat(&mut self, token: &str) -> bool {
        let is_next = self.rest().starts_with(token);
        if is_next {
            self.offset += token.len();
        }
        is_next
    }

    fn is_at_keyword(&self, keyword: &str) -> bool {
        let after = self.rest().strip_prefix(keyword);
        after.is_some_and(|after| after.chars().next().is_none_or(ends_word))
    }

    fn eat_keyword(&mut self, keyword: &str) -> bool {
        let is_next = self.is_at_keyword(keyword) && self.eat(keyword);
        if is_next && self.peek() == Some('\r') {
            self.spoiled_syntax.get_or_insert(self.offset);
        }
        is_next
    }

    fn eat_line_continuation(&mut self) -> bool {
        if self.rest().starts_with("\\\r\n") {
            self.spoiled_syntax.get_or_insert(self.offset);
        }
        self.eat("\\\n") || self.eat("\\\r\n")
    }

    /// Skips blanks, line continuations and a comment.
    fn skip_blanks(&mut self) {
        while let Some(letter) = self.peek() {
            match letter {
                ' ' | '\t' | '\r' => self.offset += 1,
                '\\' if self.eat_line_continuation() => {}
                // The text may be one line of a command that goes on.
                '\\' if self.rest().len() == 1 => self.offset += 1,
                '#' => self.offset += self.rest().find('\n').unwrap_or(self.rest().len()),
                _ => break,
            }
        }
    }

    fn skip_lines(&mut self) {
        self.skip_blanks();
        while self.peek() == Some('\n') {
            self.advance();
            self.skip_blanks();
        }
    }

    fn nested<T>(&mut self, read: impl FnOnce(&mut Self) -> T) -> T {
        self.depth += 1;
        self.is_too_deep |= self.depth > MAX_DEPTH;
        let result = read(self);
        self.depth -= 1;
        result
    }

    /// Reads to the end of the text.
    fn script(&mut self) -> Node {
        let mut lists = vec![self.list()];
        while self.peek().is_some() {
            if !CLOSING_WORDS.iter().any(|word| self.eat_keyword(word)) {
                self.advance();
            }
            lists.push(self.list());
        }
        Node::Sequence(lists)
    }

    /// Reads commands up to a token that closes a compound command.
    fn list(&mut self) -> Node {
        let mut commands = Vec::new();
        loop {
            commands.extend(self.skip_to_command());
            if self.is_at_end_of_list() {
                return Node::Sequence(commands);
            }

            let command = self.and_or();
            if self.eat("&") {
                commands.push(Node::Background(Box::new(command)));
            } else {
                commands.push(command);
                if !self.is_at_end_of_list() {
                    self.eat(";");
                }
            }
        }
    }

    /// Skips empty lines and comments. A shell takes a lone carriage return for a command, so the
    /// last one is returned as a command without words.
    fn skip_to_command(&mut self) -> Option<Node> {
        let mut lone_return = None;
        loop {
            if self.rest().trim_start_matches([' ', '\t']).starts_with('\r') {
                lone_return = Some(self.offset..self.offset);
            }
            self.skip_blanks();
            if self.peek() != Some('\n') {
                let command = SimpleCommand { span: lone_return?, ..Default::default() };
                return Some(Node::Simple(command));
            }
            self.advance();
        }
    }

    fn is_at_end_of_list(&self) -> bool {
        self.peek().is_none()
            || [")", ";;", ";&"].iter().any(|token| self.rest().starts_with(token))
            || CLOSING_WORDS.iter().any(|word| self.is_at_keyword(word))
    }

    /// Reads a list and the reserved word that closes it.
    fn list_before(&mut self, keyword: &str) -> Node {
        let list = self.list();
        self.eat_keyword(keyword);
        list
    }

    fn and_or(&mut self) -> Node {
        let first = self.pipeline();
        let mut others = Vec::new();
        loop {
            let connector = if self.eat("&&") {
                Connector::And
            } else if self.eat("||") {
                Connector::Or
            } else {
                break;
            };
            self.skip_lines();
            others.push((connector, self.pipeline()));
        }
        if others.is_empty() { first } else { Node::AndOr(Box::new(first), others) }
    }

    fn pipeline(&mut self) -> Node {
        let is_negated = self.eat_keyword("!");
        let mut commands = vec![self.nested(Self::command)];
        while !self.rest().starts_with("||") && (self.eat("|&") || self.eat("|")) {
            self.skip_lines();
            commands.push(self.nested(Self::command));
        }

        let pipeline =
            if commands.len() == 1 { commands.remove(0) } else { Node::Pipeline(commands) };
        if is_negated { Node::Not(Box::new(pipeline)) } else { pipeline }
    }

    fn command(&mut self) -> Node {
        self.skip_blanks();
        let Some(compound) = self.compound_command() else { return self.simple_command() };

        let mut redirects = Vec::new();
        self.skip_blanks();
        while let Some(redirect) = self.redirect() {
            redirects.push(redirect);
            self.skip_blanks();
        }
        if redirects.is_empty() {
            compound
        } else {
            Node::Redirected(Box::new(compound), redirects)
        }
    }

    fn compound_command(&mut self) -> Option<Node> {
        Some(if self.eat("((") {
            Node::Arithmetic(self.arithmetic().to_owned())
        } else if self.eat("(") {
            let list = self.list();
            self.eat(")");
            Node::Subshell(Box::new(list))
        } else if self.eat_keyword("{") {
            self.list_before("}")
        } else if self.eat_keyword("if") {
            self.if_command()
        } else if self.eat_keyword("case") {
            self.case_command()
        } else if self.eat_keyword("for") {
            self.for_loop()
        } else if self.eat_keyword("while") {
            Node::While(Box::new(self.list()), self.loop_body())
        } else if self.eat_keyword("until") {
            Node::While(Box::new(Node::Not(Box::new(self.list()))), self.loop_body())
        } else if self.eat_keyword("function") {
            self.skip_blanks();
            let name = self.word();
            self.skip_blanks();
            self.function(&name)
        } else {
            return None;
        })
    }

    fn if_command(&mut self) -> Node {
        let mut branches = vec![(self.list_before("then"), self.list())];
        while self.eat_keyword("elif") {
            branches.push((self.list_before("then"), self.list()));
        }
        if self.eat_keyword("else") {
            branches.push((Node::Sequence(Vec::new()), self.list()));
        }
        self.eat_keyword("fi");
        Node::If(branches)
    }

    fn case_command(&mut self) -> Node {
        self.skip_blanks();
        let subject = self.word();
        self.skip_lines();
        self.eat_keyword("in");

        let mut arms = Vec::new();
        loop {
            self.skip_lines();
            if self.eat_keyword("esac") || self.is_at_end_of_list() {
                return Node::Case(subject, arms);
            }
            arms.push(self.case_arm());
        }
    }

    fn case_arm(&mut self) -> CaseArm {
        self.eat("(");
        let mut patterns = self.words_of_line();
        while self.eat("|") {
            patterns.extend(self.words_of_line());
        }
        self.eat(")");

        let body = self.list();
        let falls_through = self.eat(";;&") || self.eat(";&");
        self.eat(";;");
        CaseArm { patterns, body, falls_through }
    }

    fn for_loop(&mut self) -> Node {
        self.skip_blanks();
        if self.eat("((") {
            let header = Node::Arithmetic(self.arithmetic().to_owned());
            return Node::While(Box::new(header), self.loop_body());
        }

        let variable = self.word();
        self.skip_lines();
        let items = self.eat_keyword("in").then(|| self.words_of_line());
        Node::For(ForLoop { variable, items, body: self.loop_body() })
    }

    fn loop_body(&mut self) -> Box<Node> {
        self.skip_blanks();
        self.eat(";");
        self.skip_lines();
        self.eat_keyword("do");
        Box::new(self.list_before("done"))
    }

    /// Reads what follows the name of a function in its definition.
    fn function(&mut self, name: &WordNode) -> Node {
        if self.eat("(") {
            self.skip_blanks();
            self.eat(")");
        }
        self.skip_lines();
        Node::Function(name.plain_start().to_owned(), Rc::new(self.nested(Self::command)))
    }

    /// Reads words up to an operator or the end of the line.
    fn words_of_line(&mut self) -> Vec<WordNode> {
        let mut words = Vec::new();
        self.skip_blanks();
        while self.is_at_word() {
            words.push(self.word());
            self.skip_blanks();
        }
        words
    }

    fn simple_command(&mut self) -> Node {
        let mut command = SimpleCommand { span: self.offset..self.offset, ..Default::default() };
        let mut is_in_test = self.is_at_keyword("[[");
        loop {
            if is_in_test && let Some(operator) = self.test_operator() {
                command.words.push(operator);
            } else if let Some(redirect) = self.redirect() {
                command.redirects.push(redirect);
            } else if self.is_at_word() {
                is_in_test &= !self.is_at_keyword("]]");
                command.words.push(self.word_or_array());
            } else if let [name] = &command.words[..]
                && self.is_at_empty_parentheses()
            {
                return self.function(name);
            } else {
                return Node::Simple(command);
            }

            command.span.end = self.offset;
            if is_in_test { self.skip_lines() } else { self.skip_blanks() }
        }
    }

    fn is_at_empty_parentheses(&self) -> bool {
        self.rest().strip_prefix('(').is_some_and(|it| it.trim_start_matches(' ').starts_with(')'))
    }

    /// Reads an operator within `[[ … ]]` as a word.
    fn test_operator(&mut self) -> Option<WordNode> {
        let start = self.offset;
        let operator = ["&&", "||", "|", "(", ")", "<", ">"].into_iter().find(|it| self.eat(it))?;
        let span = start..self.offset;
        let kind = PartKind::Literal(operator.to_owned());
        Some(WordNode { parts: vec![Part { kind, is_quoted: false, span: span.clone() }], span })
    }

    fn word_or_array(&mut self) -> WordNode {
        let mut word = self.word();
        let assignment = split_assignment(&self.text[word.span.clone()]);
        let start = self.offset;
        if !assignment.is_some_and(|(_, value)| value.is_empty()) || !self.eat("(") {
            return word;
        }

        let mut items = self.words_of_line();
        while self.advance().is_some_and(|letter| letter != ')') {
            items.extend(self.words_of_line());
        }
        let span = start..self.offset;
        word.parts.push(Part { kind: PartKind::Array(items), is_quoted: false, span });
        word.span.end = self.offset;
        word
    }

    fn redirect(&mut self) -> Option<Redirect> {
        let rest = self.rest();
        let digits = rest.bytes().take(1).take_while(u8::is_ascii_digit).count();
        let (number, after_number) = rest.split_at(digits);
        let &(operator, kind, usual_descriptor) =
            REDIRECTS.iter().find(|(operator, ..)| after_number.starts_with(operator))?;
        if self.is_at_process_substitution() || (digits > 0 && operator.starts_with('&')) {
            return None;
        }

        self.offset += digits + operator.len();
        self.skip_blanks();
        let operand = match kind {
            RedirectKind::HereDocument => self.here_document(operator),
            _ => self.word(),
        };
        Some(Redirect { kind, descriptor: number.parse().unwrap_or(usual_descriptor), operand })
    }
}

/// Whether this character ends a word, unless it is quoted.
fn ends_word(letter: char) -> bool {
    matches!(letter, ' ' | '\t' | '\r' | '\n' | ';' | '&' | '|' | '<' | '>' | '(' | ')')
}
