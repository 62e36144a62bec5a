//! Reads the words of a script as a shell does: it removes quotes, and expands variables and
//! command substitutions. A value that only the running container knows is marked as unresolved.
//!
//! The reader's `guard` has a budget for the amount of text that is expanded, so that a script
//! cannot make the reading explode. A value beyond the budget is dropped or marked as unresolved.

use super::{
    ScriptCursor, ScriptReader, ScriptWord, TextParts, ends_word, has_unresolved_part,
    mark_unresolved, split_assignment,
};
use crate::{Place, object::guard::Cost};

impl ScriptReader<'_> {
    /// Reads one word of the script, and appends the words that it expands to. An empty variable
    /// expands to none, and an array or an unquoted variable may expand to several.
    pub(super) fn read_word(&mut self, cursor: &mut ScriptCursor<'_>, words: &mut Vec<ScriptWord>) {
        self.recorder.begin_word(words);

        let place = cursor.place();
        let mut word = String::new();
        let mut open_quote = None;
        let mut has_quotes = false;
        let mut has_array = false;

        while let Some(letter) = self.peek(cursor) {
            match (open_quote, letter) {
                (None, _) if ends_word(letter) => break,
                (Some(open), close) if open == close => {
                    cursor.skip(1);
                    open_quote = None;
                }
                (None, '"' | '\'') => {
                    cursor.skip(1);
                    open_quote = Some(letter);
                    has_quotes = true;
                }
                // Nothing is expanded in single quotes.
                (Some('\''), _) => word.push(cursor.take()),
                (_, '\\') => read_escape(cursor, open_quote.is_some(), &mut word),
                (_, '$') if let Some(items) = self.expand_array(cursor) => {
                    words.extend(items);
                    has_array = true;
                }
                (_, '$' | '`') => {
                    let value = self.expand(cursor);
                    let is_over_budget = self.guard.spend(Cost::Text, value.len()).is_err();
                    if is_over_budget {
                        word = mark_unresolved("…");
                    } else if open_quote.is_some()
                        || has_unresolved_part(&value)
                        || split_assignment(&word).is_some()
                    {
                        // The shell does not split a quoted or assigned value, and an unresolved
                        // one cannot be split.
                        word.push_str(&value);
                    } else {
                        // The shell splits any other value at whitespace. With `A="1 2"`, the text
                        // `x${A}y` gives the words `x1` and `2y`.
                        let mut parts = value.split_whitespace();
                        word.push_str(parts.next().unwrap_or_default());
                        for part in parts {
                            words.push((word, place.clone()));
                            word = part.to_owned();
                        }
                    }
                }
                _ => word.push(cursor.take()),
            }
        }

        // `""` is an empty word, but `"$@"` adds no word of its own.
        let may_be_empty = has_quotes && !has_array;
        if may_be_empty || !word.is_empty() {
            words.push((word, place));
        }
    }

    /// If `$@`, `$*` or `${NAME[@]}` is at the cursor, consumes it and returns its items. There are
    /// no items if the array is not defined or exceeds the budget.
    ///
    /// If something else is at the cursor, returns `None` and leaves the cursor where it is.
    fn expand_array(&mut self, cursor: &mut ScriptCursor<'_>) -> Option<Vec<ScriptWord>> {
        let items = if cursor.consume("$@") || cursor.consume("$*") || cursor.consume("${@}") {
            self.recorder.record_estimated_word();
            Some(&self.arguments)
        } else {
            self.arrays.get(cursor.take_array_name()?)
        };
        match items {
            Some(items) if self.try_spend(items) => Some(items.clone()),
            _ => Some(Vec::new()),
        }
    }

    /// Reads a `$…` or a command in backquotes, and returns its value.
    fn expand(&mut self, cursor: &mut ScriptCursor<'_>) -> String {
        // Arithmetic is not evaluated.
        if cursor.consume("$((") {
            let inner = cursor.take_until_closed('(', ')');
            cursor.consume(")");
            return mark_unresolved(&format!("(({inner}))"));
        }
        if cursor.consume("$(") {
            let place = cursor.place();
            let inner = cursor.take_until_closed('(', ')');
            return self.command_substitution(inner, &place);
        }
        if cursor.consume("`") {
            let place = cursor.place();
            let inner = cursor.take_until('`');
            return self.command_substitution(inner, &place);
        }
        if cursor.consume("${") {
            let inner = cursor.take_until_closed('{', '}');
            return self.expand_braces(inner);
        }

        // What remains is a `$` without brackets: `$NAME`, `$1`, `$?`, or a literal dollar sign.
        cursor.skip(1);
        let name = cursor.take_name();
        if !name.is_empty() {
            return self.variable_value(name);
        }
        match cursor.peek() {
            Some(digit) if digit.is_ascii_digit() => {
                cursor.skip(1);
                self.positional_parameter(digit)
            }
            Some(special @ ('#' | '?' | '$' | '!' | '-')) => {
                cursor.skip(1);
                mark_unresolved(&special.to_string())
            }
            _ => "$".to_owned(),
        }
    }

    /// Returns the value of `$1` to `$9`. It is empty for `$0` and for a missing argument. Inside a
    /// function it is unresolved, because it then refers to the function's arguments and not to the
    /// script's.
    fn positional_parameter(&mut self, digit: char) -> String {
        self.recorder.record_estimated_word();
        if self.function_depth.is_some() {
            return mark_unresolved(&digit.to_string());
        }

        let number = digit.to_digit(10).and_then(|number| usize::try_from(number).ok());
        let index = number.and_then(|number| number.checked_sub(1));
        match index.and_then(|index| self.arguments.get(index)) {
            Some((argument, _)) => argument.clone(),
            None => String::new(),
        }
    }

    /// Returns the value of a variable, and records that the current command reads it.
    pub(super) fn variable_value(&mut self, name: &str) -> String {
        self.recorder.record_variable(name);
        match self.variables.get(name) {
            Some(value) => value.clone(),
            None if name == "PWD" && !self.disk.is_guessed(".") => self.disk.working_directory(),
            // The manifests do not set the variable, but the image may.
            None if self.image_sets_variables => mark_unresolved(name),
            None => String::new(),
        }
    }

    /// Expands the inside of `${NAME}`, or of a form with a default such as `${NAME:-word}`. Any
    /// other form is unresolved.
    fn expand_braces(&mut self, inner: &str) -> String {
        let name_length = inner
            .find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
            .unwrap_or(inner.len());
        let (name, modifier) = inner.split_at(name_length);
        let value = match name.chars().next() {
            Some(digit) if digit.is_ascii_digit() => self.positional_parameter(digit),
            Some(_) => self.variable_value(name),
            None => return mark_unresolved(&format!("{{{inner}}}")),
        };

        let operand = modifier.trim_start_matches([':', '-', '=', '+', '?']);
        let operator = &modifier[..modifier.len() - operand.len()];
        if operator.ends_with('=') {
            self.recorder.record_implicit_assignment(name);
        }

        match operator {
            // `${NAME}`
            "" if modifier.is_empty() => value,
            // `${NAME:-default}` and `${NAME:=default}` fall back to the default.
            // `${NAME:?message}` has none.
            ":-" | "-" | ":=" | "=" if value.is_empty() => self.expand_text(operand),
            ":-" | "-" | ":=" | "=" | ":?" | "?" => value,
            // `${NAME:+word}` gives the word only if the variable has a value. For an unresolved
            // variable we cannot tell whether it has.
            ":+" | "+" if value.is_empty() => value,
            ":+" | "+" if !has_unresolved_part(&value) => self.expand_text(operand),
            _ => mark_unresolved(&format!("{{{inner}}}")),
        }
    }

    /// Expands the variables and command substitutions in a text, as between double quotes.
    pub(super) fn expand_text(&mut self, text: &str) -> String {
        // `enter` replaces `self.guard` with one for this nested text. It is restored at the end.
        let script_arguments = None;
        let Some(outer_guard) = self.enter_nested_text(text, script_arguments) else {
            return mark_unresolved("…");
        };

        let mut cursor = ScriptCursor::new(text, &Place::default());
        let mut expanded = String::new();
        while let Some(letter) = self.peek(&cursor) {
            match letter {
                '\\' if cursor.consume("\\$") => expanded.push('$'),
                '$' | '`' => {
                    let value = self.expand(&mut cursor);
                    if self.guard.spend(Cost::Text, value.len()).is_ok() {
                        expanded.push_str(&value);
                    }
                }
                _ => expanded.push(cursor.take()),
            }
        }

        self.guard = outer_guard;
        expanded
    }

    /// Returns the output of the script in `$(…)`. The whole value is unresolved if a part of the
    /// output is, or if no output is known.
    fn command_substitution(&mut self, script: &str, place: &Place) -> String {
        let line_above = Place { line: place.line.saturating_sub(1), ..place.clone() };
        let arguments = self.arguments.clone();

        // The script's commands append their output to the last entry of `group_outputs`.
        self.group_outputs.push(TextParts::new());
        self.in_child_process(|reader| reader.read_script(script, &line_above, arguments));
        let parts = self.group_outputs.pop().unwrap_or_default();
        self.recorder.record_estimated_word();

        let output: String = parts.into_iter().map(|(text, _)| text).collect();
        if has_unresolved_part(&output) || output.is_empty() {
            mark_unresolved(&format!("({script})"))
        } else {
            output.trim_end_matches('\n').to_owned()
        }
    }
}

/// Reads a backslash and the character after it, and appends their meaning to the word.
fn read_escape(cursor: &mut ScriptCursor<'_>, is_quoted: bool, word: &mut String) {
    cursor.skip(1);
    match cursor.peek() {
        // A line continuation.
        Some('\n') => cursor.skip(1),
        Some(next) => {
            // In double quotes, a backslash escapes only these characters.
            if is_quoted && !matches!(next, '$' | '`' | '"' | '\\') {
                word.push('\\');
            }
            word.push(cursor.take());
        }
        None => {}
    }
}
