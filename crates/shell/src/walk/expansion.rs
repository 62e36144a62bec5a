//! Expands words as a shell does: variables, command substitutions, and the splitting of fields.
//! Patterns of paths stay as they are.

use super::{
    Walker,
    state::{ARGUMENTS, Value},
};
use crate::{
    syntax::{Modifier, Node, Part, PartKind, WordNode},
    text::{Location, Word},
    unresolved::{UNRESOLVED_END, UNRESOLVED_START, has_unresolved_part, mark_unresolved},
    variables::is_name,
};

/// The fields that one word expands to.
struct Fields {
    finished: Vec<Word>,
    current: Option<Word>,
    location: Location,
    /// `false` where the shell splits nothing, as in an assignment.
    are_split: bool,
}

impl Fields {
    fn push(&mut self, text: &str) {
        self.current.get_or_insert_with(|| Word::new("", &self.location)).text.push_str(text);
    }

    /// Appends the value of an expansion, which is split at white space unless it is quoted.
    fn push_value(&mut self, value: &str, is_quoted: bool) {
        if is_quoted || !self.are_split {
            return self.push(value);
        }

        let mut is_unresolved = false;
        for letter in value.chars() {
            is_unresolved =
                letter == UNRESOLVED_START || (is_unresolved && letter != UNRESOLVED_END);
            if letter.is_ascii_whitespace() && !is_unresolved {
                self.end_field();
            } else {
                self.push(letter.encode_utf8(&mut [0; 4]));
            }
        }
    }

    fn end_field(&mut self) {
        if self.are_split { self.finished.extend(self.current.take()) } else { self.push(" ") }
    }
}

impl Walker<'_> {
    /// Returns the fields of a word. An empty variable gives none, and an array may give several.
    pub(super) fn expand(&mut self, word: &WordNode) -> Vec<Word> {
        let mut fields = self.fields_of(word, true);
        fields.end_field();
        fields.finished
    }

    /// Expands a word without splitting it.
    pub(super) fn expand_whole(&mut self, word: &WordNode) -> Word {
        let fields = self.fields_of(word, false);
        Word::new(fields.current.unwrap_or_default().text, &fields.location)
    }

    fn fields_of(&mut self, word: &WordNode, are_split: bool) -> Fields {
        let location = self.scope.source.location(word.span.start);
        let mut fields = Fields { finished: Vec::new(), current: None, location, are_split };
        for part in &word.parts {
            self.expand_part(part, &mut fields);
        }
        fields
    }

    fn expand_part(&mut self, part: &Part, fields: &mut Fields) {
        let value = match &part.kind {
            PartKind::Literal(text) if self.spend(text.len()) => return fields.push(text),
            PartKind::Literal(_) | PartKind::Array(_) => return,
            PartKind::Parameter(name, modifier) => {
                return self.expand_parameter(name, modifier, part, fields);
            }
            PartKind::Substitution(node) => self.substitute(node, part),
            PartKind::ProcessSubstitution(node) => {
                self.substitute(node, part);
                self.unresolved(part)
            }
            PartKind::Arithmetic => {
                let expression = self.unresolved(part);
                self.forget_computed_variables(&expression);
                expression
            }
        };
        self.push_expanded(&value, part, fields);
    }

    fn push_expanded(&self, value: &str, part: &Part, fields: &mut Fields) {
        let is_split = fields.are_split && !part.is_quoted && !value.is_empty();
        if !self.spend(value.len()) || (is_split && self.may_split_otherwise(value)) {
            fields.push(&self.unresolved(part));
        } else {
            fields.push_value(value, part.is_quoted);
        }
    }

    /// Whether the script has set `IFS` so that it may split this value in another way.
    fn may_split_otherwise(&self, value: &str) -> bool {
        if !self.state.process.variables.contains_key("IFS") {
            return false;
        }
        let has_separator = |separators: &Word| value.contains(|it| separators.text.contains(it));
        value.contains(char::is_whitespace) || self.value("IFS").iter().any(has_separator)
    }

    /// Returns the unresolved value that reads like this part of the script.
    fn unresolved(&self, part: &Part) -> String {
        let written = self.scope.source.text.get(part.span.clone()).unwrap_or_default();
        self.spend(written.len());
        match written.strip_prefix('$') {
            Some(expression) => mark_unresolved(expression),
            None => mark_unresolved(&format!("({})", written.trim_matches('`'))),
        }
    }

    /// Returns the output of a `$(…)`. All of it is unresolved if a part of it is.
    fn substitute(&mut self, node: &Node, part: &Part) -> String {
        let (input, variables) = (self.input.take(), std::mem::take(&mut self.variables_read));
        let output = self.output_of(node);
        (self.input, self.variables_read) = (input, variables);

        match output.certain().filter(|text| !has_unresolved_part(text)) {
            Some(text) => text.trim_end_matches('\n').to_owned(),
            None => self.unresolved(part),
        }
    }

    fn expand_parameter(
        &mut self,
        name: &str,
        modifier: &Modifier,
        part: &Part,
        fields: &mut Fields,
    ) {
        let items = self.read_parameter(name);
        match modifier {
            Modifier::Fallback { operator, needs_text, parts } => {
                let text = items.first().map(|word| word.text.as_str());
                let is_set = text.is_some_and(|text| !text.is_empty() || !needs_text);
                let is_unknown = text.is_some_and(has_unresolved_part);
                match operator {
                    '+' if is_unknown => fields.push(&self.unresolved(part)),
                    '+' if is_set => self.expand_fallback(parts, fields),
                    '-' if !is_set => self.expand_fallback(parts, fields),
                    '=' if !is_set => {
                        let mut whole = self.fields_of(&WordNode::default(), false);
                        self.expand_fallback(parts, &mut whole);
                        let value = whole.current.unwrap_or_default();
                        self.push_expanded(&value.text, part, fields);
                        self.set(name, vec![value]);
                    }
                    _ => self.push_expanded(text.unwrap_or_default(), part, fields),
                }
            }
            Modifier::Other => fields.push(&self.unresolved(part)),
            Modifier::None if !matches!(name, "@" | "*") => {
                self.push_expanded(items.first().map_or("", |word| &word.text), part, fields);
            }
            Modifier::None | Modifier::AllItems => self.expand_items(name, items, part, fields),
        }
    }

    fn expand_fallback(&mut self, parts: &[Part], fields: &mut Fields) {
        for part in parts {
            match &part.kind {
                PartKind::Literal(text) => self.push_expanded(text, part, fields),
                _ => self.expand_part(part, fields),
            }
        }
    }

    /// Each item keeps the location at which it is written.
    fn expand_items(&self, name: &str, items: Value, part: &Part, fields: &mut Fields) {
        let word_location = fields.location.clone();
        for (index, item) in items.into_iter().enumerate() {
            if index > 0 && name == "*" && part.is_quoted {
                fields.push(" ");
            } else if index > 0 {
                fields.end_field();
            }
            if fields.are_split && item.location.line > 0 {
                fields.location = item.location;
            }
            if self.spend(size_of::<Word>()) {
                self.push_expanded(&item.text, part, fields);
            }
        }
        fields.location = word_location;
    }

    fn read_parameter(&mut self, name: &str) -> Value {
        let word = |text: String| vec![Word::new(text, &Location::default())];
        if name == "PWD" {
            return word(self.absolute_path("."));
        }
        if is_name(name) {
            self.variables_read.push(name.to_owned());
            return self.value(name);
        }

        let arguments = self.value(ARGUMENTS);
        self.spend(arguments.iter().map(|argument| argument.text.len() + 1).sum());
        let known_count = arguments.iter().position(|it| it.text == mark_unresolved(ARGUMENTS));
        let has_unknown_count = arguments.iter().any(|it| has_unresolved_part(&it.text));
        match (name, name.parse::<usize>()) {
            ("@" | "*", _) => arguments,
            ("#", _) if !has_unknown_count => word(arguments.len().to_string()),
            ("0", _) if self.state.process.variables.contains_key(name) => self.value(name),
            (_, Ok(number @ 1..)) if known_count.is_none_or(|count| number <= count) => {
                Vec::from_iter(arguments.into_iter().nth(number - 1))
            }
            _ => word(mark_unresolved(name)),
        }
    }
}

/// Returns the variables that these parts expand, outside of command substitutions.
pub(super) fn variables_in<'p>(parts: &'p [Part], names: &mut Vec<&'p str>) {
    for part in parts {
        match &part.kind {
            PartKind::Parameter(name, modifier) => {
                names.push(if is_name(name) { name } else { ARGUMENTS });
                if let Modifier::Fallback { parts, .. } = modifier {
                    variables_in(parts, names);
                }
            }
            PartKind::Array(items) => {
                items.iter().for_each(|item| variables_in(&item.parts, names));
            }
            _ => {}
        }
    }
}
