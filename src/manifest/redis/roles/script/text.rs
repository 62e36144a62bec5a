//! A script's text with the place at which it is read.

use crate::manifest::Place;
use std::ops::Range;

/// Whether a variable may be called so.
pub(super) fn is_name(text: &str) -> bool {
    !text.is_empty()
        && !text.starts_with(|first: char| first.is_ascii_digit())
        && text.chars().all(is_of_name)
}

fn is_of_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// A text that stands below its command: `<<END`.
pub(super) struct Document {
    pub(super) content: String,
    /// The line above its first.
    pub(super) above: Place,
    /// Nothing is filled in.
    pub(super) is_plain: bool,
}

pub(super) struct Text<'t> {
    all: &'t str,
    at: usize,
    /// From 1.
    line: u64,
    above: Place,
    /// Where reading goes on after this line, and that line's number: behind the documents that
    /// belong to it.
    next: Option<(usize, u64)>,
}

impl<'t> Text<'t> {
    pub(super) fn new(all: &'t str, above: &Place) -> Self {
        Self { all, at: 0, line: 1, above: above.clone(), next: None }
    }

    pub(super) fn rest(&self) -> &'t str {
        &self.all[self.at..]
    }

    pub(super) fn place(&self) -> Place {
        Place { line: self.above.line + self.line, ..self.above.clone() }
    }

    pub(super) fn offset(&self) -> usize {
        self.at
    }

    /// What was read since `start`, without a line continuation at its end; `None` if nothing else
    /// was read.
    pub(super) fn span_from(&self, start: usize) -> Option<Range<usize>> {
        let word = self.all[start..self.at].trim_end_matches(['\\', '\n']);
        (!word.is_empty()).then_some(start..start + word.len())
    }

    pub(super) fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    /// The letter before the next one.
    pub(super) fn before(&self) -> Option<char> {
        self.all[..self.at].chars().next_back()
    }

    /// The next letter; at the end of the text a line's end.
    pub(super) fn take(&mut self) -> char {
        let letter = self.peek().unwrap_or('\n');
        self.at = (self.at + letter.len_utf8()).min(self.all.len());
        if letter == '\n' {
            self.line += 1;
            if let Some(next) = self.next.take() {
                (self.at, self.line) = next;
            }
        }
        letter
    }

    pub(super) fn skip(&mut self, letters: usize) {
        for _ in 0..letters {
            self.take();
        }
    }

    pub(super) fn skip_blanks(&mut self) {
        while matches!(self.peek(), Some(' ' | '\t')) {
            self.take();
        }
    }

    /// Up to the end of the line.
    pub(super) fn skip_line(&mut self) {
        self.at += self.rest().find('\n').unwrap_or(self.rest().len());
    }

    /// Whether the text goes on like this; then it is read.
    pub(super) fn takes(&mut self, begin: &str) -> bool {
        let begins = self.rest().starts_with(begin);
        if begins {
            self.skip(begin.chars().count());
        }
        begins
    }

    /// The name of a variable, if one stands here.
    pub(super) fn name(&mut self) -> &'t str {
        let rest = self.rest();
        let end = rest.find(|letter| !is_of_name(letter)).unwrap_or(rest.len());
        let name = if is_name(&rest[..end]) { &rest[..end] } else { "" };
        self.at += name.len();
        name
    }

    /// The name in `${NAME[@]}`, if that stands here.
    pub(super) fn list(&mut self) -> Option<&'t str> {
        let rest = self.rest().strip_prefix("${")?;
        let (name, end) = rest.split_at(rest.find(|letter| !is_of_name(letter))?);
        let is_list = is_name(name) && (end.starts_with("[@]}") || end.starts_with("[*]}"));
        is_list.then(|| self.at += name.len() + "${[@]}".len()).map(|()| name)
    }

    /// What stands before this letter, which is read too.
    pub(super) fn until(&mut self, end: char) -> &'t str {
        let rest = self.rest();
        let length = rest.find(end).unwrap_or(rest.len());
        self.pass(length, end)
    }

    /// What stands before the bracket that closes; brackets in quotes do not count.
    pub(super) fn until_closed(&mut self, open: char, close: char) -> &'t str {
        let rest = self.rest();
        let (mut depth, mut quote) = (1_usize, None);
        let mut letters = rest.char_indices();
        while let Some((at, letter)) = letters.next() {
            match quote {
                _ if letter == '\\' && quote != Some('\'') => drop(letters.next()),
                Some(end) if letter == end => quote = None,
                Some(_) => {}
                None if matches!(letter, '"' | '\'') => quote = Some(letter),
                None if letter == '#' && open == '(' && rest[..at].ends_with([' ', '\t', '\n']) => {
                    letters.find(|(_, letter)| *letter == '\n');
                }
                None if letter == open => depth += 1,
                None if letter == close => {
                    depth -= 1;
                    if depth == 0 {
                        return self.pass(at, close);
                    }
                }
                None => {}
            }
        }
        self.pass(rest.len(), close)
    }

    fn pass(&mut self, length: usize, end: char) -> &'t str {
        let passed = &self.rest()[..length];
        self.line += passed.matches('\n').count() as u64;
        self.at = (self.at + length + end.len_utf8()).min(self.all.len());
        passed
    }

    /// The text below the line, whose end is named here.
    pub(super) fn document(&mut self) -> Document {
        let strips = self.takes("-");
        self.skip_blanks();
        let rest = self.rest();
        let length = rest
            .find(|letter: char| letter.is_whitespace() || ";&|<>()".contains(letter))
            .unwrap_or(rest.len());
        let named = &rest[..length];
        self.at += length;
        let end = named.replace(['"', '\'', '\\'], "");
        let first = || {
            (self.at + self.rest().find('\n').map_or(self.rest().len(), |at| at + 1), self.line + 1)
        };
        let (mut at, mut line) = self.next.unwrap_or_else(first);
        let above = Place { line: self.above.line + line - 1, ..self.above.clone() };
        let mut content = String::new();
        for text in self.all[at..].split_inclusive('\n') {
            (at, line) = (at + text.len(), line + 1);
            let text = if strips { text.trim_start_matches('\t') } else { text };
            if text.trim_end_matches(['\r', '\n']) == end {
                break;
            }
            content.push_str(text);
        }
        self.next = Some((at, line));
        Document { content, above, is_plain: named != end }
    }
}
