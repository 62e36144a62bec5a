//! A cursor over the text of a shell script. It tracks the line number, and skips the bodies of
//! here-documents.

use crate::Place;
use std::ops::Range;

/// Whether a text is a valid name for a shell variable.
pub(super) fn is_name(text: &str) -> bool {
    !text.is_empty()
        && !text.starts_with(|first: char| first.is_ascii_digit())
        && text.chars().all(is_name_letter)
}

fn is_name_letter(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || letter == '_'
}

/// A here-document: the lines below a command with `<<END`.
pub(super) struct HereDocument {
    pub(super) content: String,
    /// The location of the line above the content.
    pub(super) line_above: Place,
    /// Whether the delimiter is quoted, so that variables are not expanded.
    pub(super) is_quoted: bool,
}

/// The start of a line in the script.
#[derive(Clone, Copy)]
struct LineStart {
    offset: usize,
    line: u64,
}

/// A script and the position up to which it has been read.
pub(super) struct ScriptCursor<'t> {
    script: &'t str,
    /// In bytes.
    offset: usize,
    /// The line within the script, counted from 1.
    line: u64,
    /// The location of the line above the script's first line.
    line_above: Place,
    /// Where reading continues after the current line, if here-documents follow that line.
    after_documents: Option<LineStart>,
}

impl<'t> ScriptCursor<'t> {
    pub(super) fn new(script: &'t str, line_above: &Place) -> Self {
        Self { script, offset: 0, line: 1, line_above: line_above.clone(), after_documents: None }
    }

    /// Returns the text that has not been read yet.
    pub(super) fn rest(&self) -> &'t str {
        &self.script[self.offset..]
    }

    /// Returns the location of the current line.
    pub(super) fn place(&self) -> Place {
        Place { line: self.line_above.line + self.line, ..self.line_above.clone() }
    }

    pub(super) fn offset(&self) -> usize {
        self.offset
    }

    /// Returns the range that was read since `start`, without a line continuation at its end.
    /// Returns `None` if nothing else was read.
    pub(super) fn span_from(&self, start: usize) -> Option<Range<usize>> {
        let word = self.script[start..self.offset].trim_end_matches(['\\', '\n']);
        (!word.is_empty()).then_some(start..start + word.len())
    }

    pub(super) fn peek(&self) -> Option<char> {
        self.rest().chars().next()
    }

    /// Returns the character before the cursor.
    pub(super) fn previous(&self) -> Option<char> {
        self.script[..self.offset].chars().next_back()
    }

    /// Reads the next character. At the end of the text, it returns a line break. After a line
    /// break, the cursor jumps over the here-documents of that line, which were read already.
    pub(super) fn take(&mut self) -> char {
        let letter = self.peek().unwrap_or('\n');
        self.offset = (self.offset + letter.len_utf8()).min(self.script.len());
        if letter == '\n' {
            self.line += 1;
            if let Some(next) = self.after_documents.take() {
                self.offset = next.offset;
                self.line = next.line;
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

    /// Skips to the next line break, which stays unread.
    pub(super) fn skip_line(&mut self) {
        self.offset += self.rest().find('\n').unwrap_or(self.rest().len());
    }

    /// Reads `prefix` if it is at the cursor, and returns whether it was.
    pub(super) fn consume(&mut self, prefix: &str) -> bool {
        let is_next = self.rest().starts_with(prefix);
        if is_next {
            self.skip(prefix.chars().count());
        }
        is_next
    }

    /// Reads the name of a variable. Returns an empty text if none is at the cursor.
    pub(super) fn take_name(&mut self) -> &'t str {
        let rest = self.rest();
        let end = rest.find(|letter| !is_name_letter(letter)).unwrap_or(rest.len());
        let name = if is_name(&rest[..end]) { &rest[..end] } else { "" };
        self.offset += name.len();
        name
    }

    /// Reads `${NAME[@]}` or `${NAME[*]}` and returns the name, or `None` if something else is at
    /// the cursor.
    pub(super) fn take_array_name(&mut self) -> Option<&'t str> {
        let rest = self.rest().strip_prefix("${")?;
        let (name, after_name) = rest.split_at(rest.find(|letter| !is_name_letter(letter))?);
        let selects_all_items = after_name.starts_with("[@]}") || after_name.starts_with("[*]}");
        if !is_name(name) || !selects_all_items {
            return None;
        }

        self.offset += name.len() + "${[@]}".len();
        Some(name)
    }

    /// Reads up to and including `delimiter`, and returns the text before it.
    pub(super) fn take_until(&mut self, delimiter: char) -> &'t str {
        let rest = self.rest();
        let length = rest.find(delimiter).unwrap_or(rest.len());
        self.take_delimited(length, delimiter)
    }

    /// Reads up to and including the bracket that closes an already opened one, and returns the
    /// text before it. Brackets in quotes and comments do not count.
    pub(super) fn take_until_closed(&mut self, open: char, close: char) -> &'t str {
        let rest = self.rest();
        let starts_word = |offset: usize| rest[..offset].ends_with([' ', '\t', '\n']);

        let mut depth = 1_usize;
        let mut quote = None;
        let mut letters = rest.char_indices();
        while let Some((offset, letter)) = letters.next() {
            match quote {
                // Skip an escaped character. In single quotes, a backslash escapes nothing.
                _ if letter == '\\' && quote != Some('\'') => {
                    letters.next();
                }
                Some(end) if letter == end => quote = None,
                Some(_) => {}
                None if matches!(letter, '"' | '\'') => quote = Some(letter),
                // Skip a comment. Only `$(…)` can have one; in `${NAME #x}` the `#` is text.
                None if letter == '#' && open == '(' && starts_word(offset) => {
                    letters.find(|(_, letter)| *letter == '\n');
                }
                None if letter == open => depth += 1,
                None if letter == close => {
                    depth -= 1;
                    if depth == 0 {
                        return self.take_delimited(offset, close);
                    }
                }
                None => {}
            }
        }
        self.take_delimited(rest.len(), close)
    }

    /// Reads and returns `length` bytes, and skips the delimiter after them.
    fn take_delimited(&mut self, length: usize, delimiter: char) -> &'t str {
        let taken = &self.rest()[..length];
        self.line += taken.matches('\n').count() as u64;
        self.offset = (self.offset + length + delimiter.len_utf8()).min(self.script.len());
        taken
    }

    /// Reads the delimiter after `<<`, and returns the here-document that it ends. The cursor stays
    /// in the line of the command, and skips the document when it leaves that line.
    pub(super) fn take_here_document(&mut self) -> HereDocument {
        let strips_tabs = self.consume("-");
        self.skip_blanks();
        let rest = self.rest();
        let length = rest
            .find(|letter: char| letter.is_whitespace() || ";&|<>()".contains(letter))
            .unwrap_or(rest.len());
        let written_delimiter = &rest[..length];
        self.offset += length;
        let delimiter = written_delimiter.replace(['"', '\'', '\\'], "");

        // The document begins on the next line. In `cat <<A <<B`, the second one begins below the
        // first.
        let mut next_unread_line = self.after_documents.unwrap_or_else(|| self.next_line());
        let line_above = Place {
            line: self.line_above.line + next_unread_line.line - 1,
            ..self.line_above.clone()
        };

        let mut content = String::new();
        for line in self.script[next_unread_line.offset..].split_inclusive('\n') {
            next_unread_line.offset += line.len();
            next_unread_line.line += 1;
            let line = if strips_tabs { line.trim_start_matches('\t') } else { line };
            if line.trim_end_matches(['\r', '\n']) == delimiter {
                break;
            }
            content.push_str(line);
        }

        self.after_documents = Some(next_unread_line);
        HereDocument { content, line_above, is_quoted: written_delimiter != delimiter }
    }

    fn next_line(&self) -> LineStart {
        let rest = self.rest();
        let length = rest.find('\n').map_or(rest.len(), |line_break| line_break + 1);
        LineStart { offset: self.offset + length, line: self.line + 1 }
    }
}
