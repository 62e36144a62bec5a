//! Parameters that have several forms, such as `each Redis` and `the Service {string}`. One table
//! gives the pattern, the parser and the help.

use cucumber::codegen::Regex;
use std::{
    collections::BTreeMap,
    fmt::Display,
    str::FromStr,
    sync::{Mutex, PoisonError},
};

/// A type of parameter.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Type {
    pub(crate) name: &'static str,
    /// Cucumber expressions; an empty one makes the parameter optional. A type without forms has a
    /// `pattern`.
    pub(crate) forms: &'static [&'static str],
    /// The forms whose string names something, each with its kind, such as `Service`.
    pub(super) named: &'static [(&'static str, &'static str)],
    pub(super) pattern: &'static str,
    /// Says what is wrong with a text that matches.
    pub(super) validate: fn(&str) -> Result<(), String>,
}

/// Verbs that agree with their subject.
const VERBS: [(&str, &str); 5] = [
    ("is", "(?:is|are)"),
    ("has", "(?:has|have)"),
    ("does", "(?:does|do)"),
    ("contains", "contains?"),
    ("matches", "match(?:es)?"),
];

/// The types that steps may use.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Grammar(pub(crate) &'static [Type]);

impl Grammar {
    pub(crate) fn find(self, name: &str) -> Option<&'static Type> {
        self.0.iter().find(|kind| kind.name == name)
    }

    /// The regular expression of a type. It has no capture group.
    pub(crate) fn pattern(self, kind: &Type) -> String {
        if kind.forms.is_empty() {
            return kind.pattern.to_owned();
        }
        kind.forms.iter().map(|form| self.translated(form, "?:")).collect::<Vec<_>>().join("|")
    }

    fn translated(self, expression: &str, group: &str) -> String {
        let piece = |(text, parameter): (&str, Option<&str>)| {
            let words = text.split(' ').map(|word| {
                VERBS.iter().find(|(verb, _)| *verb == word).map_or(word, |(_, both)| *both)
            });
            let parameter = parameter
                .and_then(|name| self.find(name))
                .map(|kind| format!("({group}{})", self.pattern(kind)));
            words.collect::<Vec<_>>().join(" ") + &parameter.unwrap_or_default()
        };
        pieces(expression).map(piece).collect()
    }

    /// The text of each parameter, if the text is of this expression.
    fn arguments<'t>(self, expression: &str, text: &'t str) -> Option<Vec<&'t str>> {
        static COMPILED: Mutex<BTreeMap<String, Regex>> = Mutex::new(BTreeMap::new());
        if !expression.contains('{') && !expression.contains(' ') {
            return (expression == text).then(Vec::new);
        }
        let mut compiled = COMPILED.lock().unwrap_or_else(PoisonError::into_inner);
        if !compiled.contains_key(expression) {
            compiled.insert(
                expression.to_owned(),
                Regex::new(&format!("^{}$", self.translated(expression, ""))).ok()?,
            );
        }
        Some(
            compiled[expression]
                .captures(text)?
                .iter()
                .skip(1)
                .map(|group| group.map_or("", |group| group.as_str()))
                .collect(),
        )
    }

    /// The parameters of the text, if it has this form.
    pub(super) fn read<'t>(self, form: &str, text: &'t str) -> Option<Arguments<'t>> {
        self.arguments(form, text).map(|arguments| Arguments(arguments.into_iter()))
    }

    /// Each `{string}` within the form of a parameter, with the kind that it names. Fails if any
    /// parameter of the text is not valid.
    pub(crate) fn strings_in_forms(
        self,
        expression: &str,
        text: &str,
    ) -> Result<Vec<(Option<&'static str>, String)>, String> {
        let mut found = Vec::new();
        for (name, argument) in self.parameters(expression, text) {
            let Some(kind) = self.find(name) else { continue };
            (kind.validate)(argument)?;
            let Some(form) =
                kind.forms.iter().find(|form| self.arguments(form, argument).is_some())
            else {
                continue;
            };
            let named =
                kind.named.iter().find(|(naming, _)| naming == form).map(|(_, named)| *named);
            let strings = self.parameters(form, argument).filter(|(name, _)| *name == "string");
            found.extend(strings.map(|(_, string)| (named, unquoted(string))));
            found.extend(self.strings_in_forms(form, argument)?);
        }
        Ok(found)
    }

    /// The type and the text of each parameter.
    fn parameters<'t>(
        self,
        expression: &'t str,
        text: &'t str,
    ) -> impl Iterator<Item = (&'t str, &'t str)> {
        pieces(expression)
            .filter_map(|(_, name)| name)
            .zip(self.arguments(expression, text).unwrap_or_default())
    }

    /// The expression with a form in place of each parameter that has forms. `choose` gets the
    /// parameter's number and its forms.
    pub(crate) fn spelled(
        self,
        expression: &str,
        mut choose: impl FnMut(usize, &[&'static str]) -> &'static str,
    ) -> String {
        let (mut text, mut number) = (String::new(), 0);
        for (before, name) in pieces(expression) {
            text.push_str(before);
            let Some(name) = name else { continue };
            match self.find(name).filter(|kind| !kind.forms.is_empty()) {
                Some(kind) => {
                    text.push_str(choose(number, kind.forms));
                    number += 1;
                }
                None => text.extend(["{", name, "}"]),
            }
        }
        text
    }

    /// The forms of each parameter that has forms.
    pub(crate) fn choices(self, expression: &str) -> Vec<&'static [&'static str]> {
        pieces(expression)
            .filter_map(|(_, name)| Some(self.find(name?)?.forms))
            .filter(|forms| !forms.is_empty())
            .collect()
    }
}

/// Each plain text of an expression, with the name of the parameter after it.
fn pieces(expression: &str) -> impl Iterator<Item = (&str, Option<&str>)> {
    expression
        .split('}')
        .map(|piece| piece.split_once('{').map_or((piece, None), |(text, name)| (text, Some(name))))
}

/// A `{string}` of a step, in which `\"` is a quote.
pub(crate) fn unescaped(text: &str) -> String {
    text.replace("\\\"", "\"")
}

pub(super) fn unquoted(text: &str) -> String {
    unescaped(text.get(1..text.len().saturating_sub(1)).unwrap_or_default())
}

/// The parameters of a form, in their order.
#[derive(Debug)]
pub(super) struct Arguments<'t>(std::vec::IntoIter<&'t str>);

impl Arguments<'_> {
    pub(super) fn string(&mut self) -> String {
        unquoted(self.0.next().unwrap_or_default())
    }

    pub(super) fn parse<T: FromStr<Err: Display>>(&mut self) -> Result<T, String> {
        self.0.next().unwrap_or_default().parse().map_err(|error: T::Err| error.to_string())
    }

    /// A whole number within these limits.
    pub(super) fn count(&mut self, least: usize, most: usize) -> Result<usize, String> {
        let text = self.0.next().unwrap_or_default();
        text.parse()
            .ok()
            .filter(|count| (least..=most).contains(count))
            .ok_or_else(|| format!("{text} is out of range; write {least} to {most}"))
    }
}
