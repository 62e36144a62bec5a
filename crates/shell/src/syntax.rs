//! The syntax tree of a script. Spans and offsets are bytes of the script.

use std::{ops::Range, rc::Rc};

pub(crate) enum Node {
    Simple(SimpleCommand),
    /// Commands that run one after the other. `{ … }` is a sequence too.
    Sequence(Vec<Node>),
    Background(Box<Node>),
    AndOr(Box<Node>, Vec<(Connector, Node)>),
    Pipeline(Vec<Node>),
    Not(Box<Node>),
    Subshell(Box<Node>),
    Redirected(Box<Node>, Vec<Redirect>),
    /// Each condition with its branch. The condition of `else` is an empty sequence.
    If(Vec<(Node, Node)>),
    Case(WordNode, Vec<CaseArm>),
    For(ForLoop),
    /// A condition and a body. `until` has a negated condition.
    While(Box<Node>, Box<Node>),
    Function(String, Rc<Node>),
    /// `(( … ))`, with its expression.
    Arithmetic(String),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Connector {
    And,
    Or,
}

#[derive(Default)]
pub(crate) struct SimpleCommand {
    /// The words, with those that assign variables.
    pub(crate) words: Vec<WordNode>,
    pub(crate) redirects: Vec<Redirect>,
    pub(crate) span: Range<usize>,
}

pub(crate) struct CaseArm {
    pub(crate) patterns: Vec<WordNode>,
    pub(crate) body: Node,
    /// Whether it ends with `;&` or `;;&`, so that later arms may run too.
    pub(crate) falls_through: bool,
}

pub(crate) struct ForLoop {
    pub(crate) variable: WordNode,
    /// `None` for a loop over the arguments.
    pub(crate) items: Option<Vec<WordNode>>,
    pub(crate) body: Box<Node>,
}

pub(crate) struct Redirect {
    pub(crate) kind: RedirectKind,
    /// The file descriptor that is redirected.
    pub(crate) descriptor: u32,
    /// The path, the other descriptor, or the text of a here-document.
    pub(crate) operand: WordNode,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RedirectKind {
    Read,
    Write,
    Append,
    /// `>&2` or `<&3`.
    Duplicate,
    HereString,
    HereDocument,
}

#[derive(Default)]
pub(crate) struct WordNode {
    pub(crate) parts: Vec<Part>,
    pub(crate) span: Range<usize>,
}

impl WordNode {
    /// Returns the text before the first quote or expansion.
    pub(crate) fn plain_start(&self) -> &str {
        match self.parts.first() {
            Some(Part { kind: PartKind::Literal(text), is_quoted: false, .. }) => text,
            _ => "",
        }
    }
}

pub(crate) struct Part {
    pub(crate) kind: PartKind,
    pub(crate) is_quoted: bool,
    pub(crate) span: Range<usize>,
}

pub(crate) enum PartKind {
    Literal(String),
    /// A variable, an argument such as `$1`, or a special parameter such as `$@`.
    Parameter(String, Modifier),
    /// `$(…)` or a command in backquotes.
    Substitution(Node),
    /// `<(…)` or `>(…)`.
    ProcessSubstitution(Node),
    Arithmetic,
    /// The `(…)` of `NAME=(…)`.
    Array(Vec<WordNode>),
}

pub(crate) enum Modifier {
    None,
    /// `${NAME[@]}` or `${NAME[*]}`.
    AllItems,
    /// A form such as `${NAME:-word}`.
    Fallback {
        /// One of `-`, `=`, `+` and `?`.
        operator: char,
        /// Whether a colon makes an empty value count as unset.
        needs_text: bool,
        parts: Vec<Part>,
    },
    /// Any other form, such as `${NAME%suffix}`. Its value is not computed.
    Other,
}
