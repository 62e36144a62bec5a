//! Every phrase that a feature may use, as a person would write it, with what it does.

mod hint;
mod inspect;
mod topics;

use crate::{
    manifest::Place,
    plan::{
        built_in::BuiltIns,
        spec::definitions::{self, Definition},
    },
    scenario::steps::{Failure, Function, Step, codegen::PATTERNS},
    verdicts::finding::Fix,
};
use cucumber::gherkin;
pub(crate) use hint::nearest;
pub(crate) use inspect::{files_read_by, inspect, named_by, needs_applications};
use std::{path::PathBuf, sync::Arc};

/// The doc comments of step functions, with file and line of their attributes.
static EXPLANATIONS: &[(&str, u64, &str)] = include!(concat!(env!("OUT_DIR"), "/explanations.rs"));

/// One phrase with its keyword.
#[derive(Clone, Debug)]
pub struct Phrase {
    /// `Given`, `When` or `Then`.
    pub keyword: &'static str,
    /// `Redis is ready again within {int} seconds`.
    pub expression: String,
    /// What it does or checks, and what its parameters mean.
    pub explanation: &'static str,
    /// What it is about.
    pub topic: &'static str,
    /// The function behind it.
    pub place: Place,
}

impl Phrase {
    /// Whether it is one of the steps that the manual teaches.
    pub(crate) fn is_general(&self) -> bool {
        topics::all(BuiltIns::default())
            .take(topics::VOCABULARY)
            .any(|(title, _)| title == self.topic)
    }
}

/// All phrases in reading order: by topic, and there `Given`, `When` and `Then`.
pub(crate) fn phrases(built_ins: BuiltIns) -> Vec<Phrase> {
    let mut all: Vec<_> =
        Function::with_attributes().map(|function| of(built_ins, function)).collect();
    all.sort_by_cached_key(|(order, phrase)| (*order, phrase.place.clone()));
    all.into_iter()
        .map(|(_, phrase)| phrase)
        .chain(definitions::built_in().iter().map(alias))
        .collect()
}

fn alias(definition: &'static Definition) -> Phrase {
    let Definition { expression, explanation, place, keywords, .. } = definition;
    Phrase {
        keyword: keywords[0],
        expression: expression.clone(),
        explanation: split(explanation).0,
        topic: topics::ALIASES.0,
        place: place.clone(),
    }
}

/// The phrase of a function, and the order of its topic, its keyword and its part of the topic.
fn of(
    built_ins: BuiltIns,
    Function { keyword, pattern, location, .. }: Function,
) -> ([usize; 3], Phrase) {
    let expression = readable(pattern.as_str());
    let place = Place {
        file: Arc::new(PathBuf::from(location.path)),
        line: u64::from(location.line),
        column: u64::from(location.column),
    };
    let explanation = split(doc_comment(location)).0;
    let (topic, part) = topics::position(built_ins, &expression, &place.file);
    let title = topics::all(built_ins).nth(topic).map_or("", |(title, _)| title);
    (
        [topic, keyword as usize, part],
        Phrase {
            keyword: definitions::keyword(keyword),
            expression,
            explanation,
            topic: title,
            place,
        },
    )
}

pub(super) fn doc_comment(step: cucumber::step::Location) -> &'static str {
    // A package that is built as a dependency has its whole path there.
    let found = EXPLANATIONS
        .iter()
        .find(|(file, line, _)| u64::from(step.line) == *line && step.path.ends_with(file));
    found.map_or("", |(.., comment)| comment)
}

/// Turns the pattern that an expression was compiled to back into the expression.
fn readable(pattern: &str) -> String {
    let mut text = pattern.trim_start_matches('^').trim_end_matches('$').to_owned();
    // A string is two alternatives, each in a group that is named after the parameter's number.
    for parameter in 0..9 {
        let string = format!(
            r#"(?:"(?P<__{parameter}_0>[^"\\]*(?:\\.[^"\\]*)*)"|'(?P<__{parameter}_1>[^'\\]*(?:\\.[^'\\]*)*)')"#
        );
        text = text.replace(&string, "{string}");
    }
    for (name, pattern) in PATTERNS.iter() {
        text = text.replace(&format!("({pattern})"), &format!("{{{name}}}"));
    }
    let float = r"([+-]?(?:inf|NaN|(?:\d+|\d+\.\d*|\d*\.\d+)(?:[eE][+-]?\d+)?))";
    for (pattern, name) in [
        (r"((?:-?\d+)|(?:\d+))", "{int}"),
        (float, "{float}"),
        (r"([^\s]+)", "{word}"),
        ("(.*)", "{}"),
    ] {
        text = text.replace(pattern, name);
    }
    text.replace(r"\-", "-")
}

/// The table below a phrase, its header first; each row has as many cells.
pub(crate) fn rows(step: &gherkin::Step) -> Step<Vec<Vec<String>>> {
    let table = step.table.as_ref().ok_or_else(|| Failure::broken("this step needs a table"))?;
    match table.rows.iter().find(|row| row.len() != table.rows[0].len()) {
        Some(row) => Err(Failure::broken(format!(
            "a row of the table has another number of cells than its header: {}",
            row.join(" | ")
        ))),
        None => Ok(table.rows.clone()),
    }
}

const MARKS: [&str; 2] = [" Fix", " Unsafe fix"];

/// One `Fix` line of a step.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    /// Such as `with Sentinels`. All must hold.
    pub(in crate::scenario::steps) conditions: Vec<String>,
    pub(in crate::scenario::steps) fix: Fix,
}

/// The explanation and the changes in the doc comment of a step.
pub(super) fn split(comment: &str) -> (&str, Vec<Change>) {
    let (mut rest, mut changes) = (comment, Vec::new());
    while let Some((start, mark)) =
        MARKS.iter().filter_map(|mark| Some((rest.rfind(mark)?, *mark))).max()
    {
        let Some((conditions, text)) = rest[start + mark.len()..].split_once(": ") else { break };
        let conditions = conditions
            .split(',')
            .map(str::trim)
            .filter(|condition| !condition.is_empty())
            .map(str::to_owned)
            .collect();
        changes
            .insert(0, Change { conditions, fix: Fix::advice(text.to_owned(), mark == MARKS[0]) });
        rest = &rest[..start];
    }
    (rest, changes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::systems::BUILT_INS;

    #[test]
    fn no_phrase_shows_a_pattern() {
        let all = phrases(BUILT_INS);
        assert!(!all.is_empty());
        for phrase in all {
            assert!(
                !phrase.expression.contains(['\\', '[', '?', '*']),
                "{} at {}",
                phrase.expression,
                phrase.place
            );
        }
    }

    #[test]
    fn every_phrase_has_a_topic_and_is_explained_in_one_line() {
        for Phrase { expression, explanation, topic, place, .. } in phrases(BUILT_INS) {
            assert!(
                !topic.is_empty(),
                "{place}: add the file to src/scenario/steps/phrase/topics.rs, or to the topics \
                 of its system"
            );
            assert!(
                explanation.ends_with('.'),
                "{place}: say in a sentence above the function what {expression:?} does"
            );
            assert!(
                explanation.chars().count() <= 140,
                "{place}: explain {expression:?} in one line"
            );
            assert_ne!(
                words(explanation),
                words(&expression),
                "{place}: the explanation only repeats the phrase"
            );
        }
    }

    fn words(text: &str) -> String {
        text.to_lowercase().trim_end_matches('.').to_owned()
    }
}
