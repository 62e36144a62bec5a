//! Matches step texts against parameter types that have several forms.
//!
//! A form is a Cucumber expression, such as `each Redis` or `the Service {string}`, and may contain
//! other parameters. One table of types gives the regular expressions, the parsers and the help
//! text.

use cucumber::codegen::Regex;
use std::{
    collections::BTreeMap,
    fmt::Display,
    str::FromStr,
    sync::{Mutex, PoisonError},
};

/// A type of step parameter, such as `{addressee}`.
#[derive(Clone, Copy, Debug)]
pub struct ParameterType {
    pub name: &'static str,
    /// The Cucumber expressions that the type accepts. An empty one makes the parameter optional.
    pub forms: &'static [&'static str],
    /// The forms whose `{string}` is the name of something. Each pair is such a form and the kind
    /// of thing that it names, such as `Service`.
    pub(super) named: &'static [(&'static str, &'static str)],
    /// The regular expression of a type without forms.
    pub(super) pattern: &'static str,
    /// Checks a text that matches the type. The error says what is wrong with it.
    pub(super) validate: fn(&str) -> Result<(), String>,
}

/// Verbs that agree with their subject, each with a pattern for its singular and plural.
const VERBS: [(&str, &str); 5] = [
    ("is", "(?:is|are)"),
    ("has", "(?:has|have)"),
    ("does", "(?:does|do)"),
    ("contains", "contains?"),
    ("matches", "match(?:es)?"),
];

/// Whether the group of a parameter in a regular expression captures the parameter's text.
#[derive(Clone, Copy)]
enum RegexGroups {
    Capturing,
    NonCapturing,
}

/// The parameter types that steps may use.
#[derive(Clone, Copy, Debug)]
pub struct Grammar(pub &'static [ParameterType]);

impl Grammar {
    pub(crate) fn find(self, name: &str) -> Option<&'static ParameterType> {
        self.0.iter().find(|parameter_type| parameter_type.name == name)
    }

    /// Returns the regular expression of a type. It has no capture group.
    pub fn pattern(self, parameter_type: &ParameterType) -> String {
        if parameter_type.forms.is_empty() {
            return parameter_type.pattern.to_owned();
        }
        parameter_type
            .forms
            .iter()
            .map(|form| self.translate(form, RegexGroups::NonCapturing))
            .collect::<Vec<_>>()
            .join("|")
    }

    /// Translates a Cucumber expression to a regular expression with one group per parameter.
    fn translate(self, expression: &str, groups: RegexGroups) -> String {
        let group_prefix = match groups {
            RegexGroups::Capturing => "",
            RegexGroups::NonCapturing => "?:",
        };

        let mut regex = String::new();
        for piece in split_expression(expression) {
            let words: Vec<&str> = piece.text.split(' ').map(word_pattern).collect();
            regex.push_str(&words.join(" "));

            if let Some(parameter_type) = piece.parameter.and_then(|name| self.find(name)) {
                regex.push_str(&format!("({group_prefix}{})", self.pattern(parameter_type)));
            }
        }
        regex
    }

    /// Returns the text of each parameter; `None` if the text does not match the expression.
    fn arguments<'t>(self, expression: &str, text: &'t str) -> Option<Vec<&'t str>> {
        static COMPILED: Mutex<BTreeMap<String, Regex>> = Mutex::new(BTreeMap::new());

        // A form such as `killed` has no parameters, and needs no regular expression.
        let is_single_word = !expression.contains('{') && !expression.contains(' ');
        if is_single_word {
            return if expression == text { Some(Vec::new()) } else { None };
        }

        let mut compiled = COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
        if !compiled.contains_key(expression) {
            let pattern = self.translate(expression, RegexGroups::Capturing);
            let regex = Regex::new(&format!("^{pattern}$")).ok()?;
            compiled.insert(expression.to_owned(), regex);
        }

        // The first group is the whole match.
        let captures = compiled[expression].captures(text)?;
        let groups = captures.iter().skip(1);
        Some(groups.map(|group| group.map_or("", |group| group.as_str())).collect())
    }

    /// Returns a reader for the arguments in the text; `None` if the text does not have this form.
    pub(super) fn read<'t>(self, form: &str, text: &'t str) -> Option<FormArguments<'t>> {
        self.arguments(form, text).map(|arguments| FormArguments(arguments.into_iter()))
    }

    /// Returns each `{string}` that is nested in the form of a parameter, with the kind of thing
    /// that it names, if any. Fails if any parameter of the text is not valid.
    ///
    /// For example, the text `the Service "redis"` for an `{addressee}` gives the kind `Service`
    /// and the string `redis`.
    pub(crate) fn strings_in_forms(
        self,
        expression: &str,
        text: &str,
    ) -> Result<Vec<(Option<&'static str>, String)>, String> {
        let mut strings = Vec::new();
        for (type_name, argument) in self.parameters(expression, text) {
            let Some(parameter_type) = self.find(type_name) else { continue };
            (parameter_type.validate)(argument)?;

            let form =
                parameter_type.forms.iter().find(|form| self.arguments(form, argument).is_some());
            let Some(form) = form else { continue };
            let naming = parameter_type.named.iter().find(|(naming_form, _)| naming_form == form);
            let named_kind = naming.map(|(_, named_kind)| *named_kind);

            for (inner_type, inner_argument) in self.parameters(form, argument) {
                if inner_type == "string" {
                    strings.push((named_kind, unquoted(inner_argument)));
                }
            }

            // A form may have parameters with forms of their own, as `the log of {addressee}` does.
            strings.extend(self.strings_in_forms(form, argument)?);
        }
        Ok(strings)
    }

    /// Returns the type name and the text of each parameter.
    fn parameters<'t>(
        self,
        expression: &'t str,
        text: &'t str,
    ) -> impl Iterator<Item = (&'t str, &'t str)> {
        let type_names = split_expression(expression).filter_map(|piece| piece.parameter);
        type_names.zip(self.arguments(expression, text).unwrap_or_default())
    }

    /// Replaces each parameter that has forms with one of them, such as `{addressee}` with
    /// `each Redis`. Other parameters, such as `{int}`, stay.
    ///
    /// `choose` picks the form. It gets the number of parameters that were replaced before this
    /// one, and the forms of this one.
    pub fn expand_forms(
        self,
        expression: &str,
        mut choose: impl FnMut(usize, &[&'static str]) -> &'static str,
    ) -> String {
        let mut expanded = String::new();
        let mut index = 0;
        for piece in split_expression(expression) {
            expanded.push_str(piece.text);
            let Some(name) = piece.parameter else { continue };

            match self.find(name) {
                Some(parameter_type) if !parameter_type.forms.is_empty() => {
                    expanded.push_str(choose(index, parameter_type.forms));
                    index += 1;
                }
                _ => expanded.extend(["{", name, "}"]),
            }
        }
        expanded
    }

    /// Returns the forms of each parameter that has forms.
    pub fn choices(self, expression: &str) -> Vec<&'static [&'static str]> {
        split_expression(expression)
            .filter_map(|piece| self.find(piece.parameter?))
            .map(|parameter_type| parameter_type.forms)
            .filter(|forms| !forms.is_empty())
            .collect()
    }
}

/// A run of plain text in a Cucumber expression, and the parameter that follows it.
struct ExpressionPiece<'e> {
    text: &'e str,
    /// The name of the parameter's type; `None` at the end of the expression.
    parameter: Option<&'e str>,
}

fn split_expression(expression: &str) -> impl Iterator<Item = ExpressionPiece<'_>> {
    expression.split('}').map(|piece| match piece.split_once('{') {
        Some((text, name)) => ExpressionPiece { text, parameter: Some(name) },
        None => ExpressionPiece { text: piece, parameter: None },
    })
}

/// Returns the pattern for one word of an expression. The pattern of a verb also matches its
/// plural.
fn word_pattern(word: &str) -> &str {
    VERBS.iter().find(|(verb, _)| *verb == word).map_or(word, |(_, pattern)| *pattern)
}

/// Replaces each `\"` in a `{string}` of a step with a quote.
pub(crate) fn unescaped(text: &str) -> String {
    text.replace("\\\"", "\"")
}

/// Removes the quotes around a `{string}`, and unescapes it.
pub(super) fn unquoted(text: &str) -> String {
    unescaped(text.get(1..text.len().saturating_sub(1)).unwrap_or_default())
}

/// The arguments of a form, in their order. Each method consumes the next one.
#[derive(Debug)]
pub(super) struct FormArguments<'t>(std::vec::IntoIter<&'t str>);

impl FormArguments<'_> {
    /// Returns the next argument, a `{string}`, without its quotes.
    pub(super) fn string(&mut self) -> String {
        unquoted(self.0.next().unwrap_or_default())
    }

    pub(super) fn parse<T: FromStr<Err: Display>>(&mut self) -> Result<T, String> {
        self.0.next().unwrap_or_default().parse().map_err(|error: T::Err| error.to_string())
    }

    /// Parses a whole number from `min` to `max`.
    pub(super) fn count(&mut self, min: usize, max: usize) -> Result<usize, String> {
        let text = self.0.next().unwrap_or_default();
        text.parse()
            .ok()
            .filter(|count| (min..=max).contains(count))
            .ok_or_else(|| format!("{text} is out of range; write {min} to {max}"))
    }
}
