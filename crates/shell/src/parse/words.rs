//! Parses words: quotes, expansions and the text of here-documents.

use super::{Parser, ends_word};
use crate::{
    syntax::{Modifier, Part, PartKind, WordNode},
    text::unescape,
    unresolved::{UNRESOLVED_END, UNRESOLVED_START, mark_unresolved},
    variables::leading_name,
};

/// The text that is being read, which decides what ends it and what a backslash escapes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Context {
    Word,
    DoubleQuotes,
    Braces,
    BracesInQuotes,
    HereDocument,
}

impl Context {
    fn is_quoted(self) -> bool {
        !matches!(self, Self::Word | Self::Braces)
    }

    fn ends_at(self, letter: char) -> bool {
        match self {
            Self::Word => ends_word(letter),
            Self::DoubleQuotes => letter == '"',
            Self::Braces | Self::BracesInQuotes => letter == '}',
            Self::HereDocument => false,
        }
    }

    fn escapes(self, letter: char) -> bool {
        !self.is_quoted() || matches!(letter, '$' | '`' | '\\') || self.ends_at(letter)
    }
}

impl<'t> Parser<'t> {
    pub(super) fn is_at_word(&self) -> bool {
        self.peek().is_some_and(|letter| !ends_word(letter)) || self.is_at_process_substitution()
    }

    pub(super) fn is_at_process_substitution(&self) -> bool {
        self.rest().starts_with("<(") || self.rest().starts_with(">(")
    }

    pub(super) fn word(&mut self) -> WordNode {
        let start = self.offset;
        let mut parts = Vec::new();
        if self.eat("<(") || self.eat(">(") {
            let kind = PartKind::ProcessSubstitution(self.nested(Self::list));
            self.eat(")");
            parts.push(Part { kind, is_quoted: false, span: start..self.offset });
        }
        self.read_parts(Context::Word, &mut parts);

        // A line continuation after the word is no part of it.
        let written = self.text.get(start..self.offset).unwrap_or_default();
        let length = written.trim_end_matches("\\\n").trim_end_matches('\\').len();
        let start = start.min(self.text.len());
        WordNode { parts, span: start..start + length }
    }

    fn read_parts(&mut self, context: Context, parts: &mut Vec<Part>) {
        let is_quoted = context.is_quoted();
        while let Some(letter) = self.peek().filter(|letter| !context.ends_at(*letter)) {
            let start = self.offset;
            match letter {
                '\\' if context == Context::Word && self.eat_line_continuation() => {}
                '\\' if self.eat("\\\n") => {}
                '\\' => {
                    self.advance();
                    let is_escape = self.peek().is_some_and(|next| context.escapes(next));
                    let escaped = if is_escape { self.advance() } else { None };
                    push_literal(parts, &escaped.unwrap_or('\\').to_string(), true, start);
                }
                '\'' if !is_quoted => push_literal(parts, self.enclosed('\''), true, start),
                '$' if !is_quoted && self.rest().starts_with("$'") => {
                    self.advance();
                    push_literal(parts, &unescape(self.enclosed('\'')), true, start);
                }
                '"' if context != Context::HereDocument => {
                    self.advance();
                    if self.peek() == Some('"') {
                        push_literal(parts, "", true, start);
                    }
                    self.nested(|parser| parser.read_parts(Context::DoubleQuotes, parts));
                    self.eat("\"");
                }
                '$' | '`' if let Some(kind) = self.nested(|parser| parser.expansion(is_quoted)) => {
                    parts.push(Part { kind, is_quoted, span: start..self.offset });
                }
                // Kubernetes or `eval` may have put an unresolved value into the script.
                UNRESOLVED_START => {
                    let text = mark_unresolved(self.enclosed(UNRESOLVED_END));
                    push_literal(parts, &text, is_quoted, start);
                }
                _ => {
                    self.advance();
                    push_literal(parts, letter.encode_utf8(&mut [0; 4]), is_quoted, start);
                }
            }
        }
    }

    /// Reads one character, the text up to `end`, and `end`. Returns the text between the two.
    fn enclosed(&mut self, end: char) -> &'t str {
        self.advance();
        let rest = self.rest();
        let text = &rest[..rest.find(end).unwrap_or(rest.len())];
        self.offset += text.len();
        self.advance();
        text
    }

    /// Reads with `read` from `start` to `end` of the script, and keeps the current position.
    fn within<T>(&mut self, start: usize, end: usize, read: impl FnOnce(&mut Self) -> T) -> T {
        let text = self.text.get(..end).unwrap_or_default();
        let mut inner = Self { text, offset: start, here_documents: None, ..*self };
        let result = inner.nested(read);
        self.is_too_deep |= inner.is_too_deep;
        result
    }

    /// Returns `None`, and reads nothing, at a dollar sign that stands for itself.
    fn expansion(&mut self, is_quoted: bool) -> Option<PartKind> {
        if self.eat("$((") {
            self.arithmetic();
            return Some(PartKind::Arithmetic);
        }
        if self.eat("$(") {
            let list = self.list();
            self.eat(")");
            return Some(PartKind::Substitution(list));
        }
        if self.peek()? == '`' {
            let start = self.offset + 1;
            let end = start + self.enclosed('`').len();
            return Some(PartKind::Substitution(self.within(start, end, Self::script)));
        }
        if self.eat("${") {
            return Some(self.braces(is_quoted));
        }

        let name = parameter_name(&self.rest()[1..])?;
        self.offset += 1 + name.len();
        Some(PartKind::Parameter(name.to_owned(), Modifier::None))
    }

    /// Reads the rest of a `${…}`.
    fn braces(&mut self, is_quoted: bool) -> PartKind {
        let name = parameter_name(self.rest()).unwrap_or_default();
        self.offset += name.len();
        if self.eat("}") {
            return PartKind::Parameter(name.to_owned(), Modifier::None);
        }
        if self.eat("[@]}") || self.eat("[*]}") {
            return PartKind::Parameter(name.to_owned(), Modifier::AllItems);
        }

        let needs_text = self.eat(":");
        let operator = self.peek().filter(|letter| "-=+?".contains(*letter));
        self.offset += usize::from(operator.is_some());
        let mut parts = Vec::new();
        let context = if is_quoted { Context::BracesInQuotes } else { Context::Braces };
        self.read_parts(context, &mut parts);
        self.eat("}");

        let modifier = match operator {
            Some(operator) => Modifier::Fallback { operator, needs_text, parts },
            None => Modifier::Other,
        };
        PartKind::Parameter(name.to_owned(), modifier)
    }

    /// Reads what follows `((`, up to and including its `))`.
    pub(super) fn arithmetic(&mut self) -> &'t str {
        let rest = self.rest();
        let mut depth = 2;
        let end = rest.find(|letter| {
            depth += i32::from(letter == '(') - i32::from(letter == ')');
            depth == 0
        });
        let expression = &rest[..end.map_or(rest.len(), |end| end + 1)];
        self.offset += expression.len();
        expression
    }

    /// Reads the delimiter after `<<` or `<<-`, and returns the text below the command's line.
    pub(super) fn here_document(&mut self, operator: &str) -> WordNode {
        let rest = self.rest();
        let written = &rest[..rest.find(ends_word).unwrap_or(rest.len())];
        self.offset += written.len();
        let delimiter = written.replace(['"', '\'', '\\'], "");
        let strips_tabs = operator.ends_with('-');

        // In `cat <<A <<B`, the second text begins below the first.
        let earlier = self.here_documents.take().unwrap_or_else(|| {
            let next_line = self.start_of_next_line();
            next_line..next_line
        });
        let start = earlier.end;
        let mut end = start;
        let mut delimiter_length = 0;
        for line in self.text[start..].split_inclusive('\n') {
            let bare = if strips_tabs { line.trim_start_matches('\t') } else { line };
            if bare.trim_end_matches(['\r', '\n']) == delimiter {
                delimiter_length = line.len();
                break;
            }
            end += line.len();
        }
        self.here_documents = Some(earlier.start..end + delimiter_length);

        let mut parts = Vec::new();
        if written == delimiter {
            self.within(start, end, |inner| inner.read_parts(Context::HereDocument, &mut parts));
        } else {
            push_literal(&mut parts, &self.text[start..end], true, start);
        }
        if strips_tabs {
            strip_leading_tabs(&mut parts);
        }
        WordNode { parts, span: start..end }
    }

    fn start_of_next_line(&self) -> usize {
        let rest = self.rest();
        let mut line_breaks = rest.match_indices('\n').map(|(index, _)| index);
        let line_break = line_breaks.find(|index| !rest[..*index].ends_with('\\'));
        line_break.map_or(self.text.len(), |index| self.offset + index + 1)
    }
}

/// Returns the name of a variable, a digit or a special parameter at the start of a text.
fn parameter_name(text: &str) -> Option<&str> {
    match leading_name(text) {
        "" => text.get(..1).filter(|sign| "0123456789@*#?$!-".contains(sign)),
        name => Some(name),
    }
}

fn push_literal(parts: &mut Vec<Part>, text: &str, is_quoted: bool, offset: usize) {
    if let Some(last) = parts.last_mut()
        && last.is_quoted == is_quoted
        && let PartKind::Literal(literal) = &mut last.kind
    {
        literal.push_str(text);
    } else {
        let kind = PartKind::Literal(text.to_owned());
        parts.push(Part { kind, is_quoted, span: offset..offset });
    }
}

fn strip_leading_tabs(parts: &mut [Part]) {
    let mut is_at_line_start = true;
    for part in parts {
        let PartKind::Literal(text) = &mut part.kind else {
            is_at_line_start = false;
            continue;
        };
        text.retain(|letter| {
            let is_stripped = is_at_line_start && letter == '\t';
            is_at_line_start = is_stripped || letter == '\n';
            !is_stripped
        });
    }
}
