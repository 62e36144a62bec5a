//! Replaces each `${name}` in a step with the value that an earlier step has kept under that name
//! (`the answer is kept as "name"`).
//!
//! The value is escaped for the position where it lands, or refused if it would change a command.

use crate::steps::{
    Failure, StepResult, World,
    words::{CheckComparison, StepCheck},
};
use cucumber::gherkin;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use redis_conformance_plan::spec::Property;
use redis_conformance_traffic::application::NUMBER_PLACEHOLDER;
use std::{collections::BTreeMap, iter};

/// The values that the scenario has kept so far, by name.
#[derive(Default)]
pub(super) struct KeptValues(BTreeMap<String, String>);

impl KeptValues {
    pub(super) fn insert(&mut self, name: String, value: String) {
        self.0.insert(name, value);
    }
}

/// Whether a value can be kept under this name. It must begin with a small letter, because a name
/// in capitals may be a variable of a shell or a Compose file.
fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
}

pub(super) fn require_name(name: &str) -> StepResult {
    if !is_name(name) {
        return Err(Failure::broken(format!(
            "{name:?} is no name for a value; begin with a small letter, and use letters, digits \
             and _"
        )));
    }
    Ok(())
}

/// Returns the step with its placeholders replaced, or `None` if it has no placeholder.
pub(in crate::steps) fn with_kept_values(
    world: &World,
    step: &gherkin::Step,
) -> StepResult<Option<gherkin::Step>> {
    let KeptValues(values) = world.state.get();
    let scenario_keeps_values = world.stage.case.scenario.steps.any_has(Property::KeepsAnswer);
    let filled = fill_step(step, values, scenario_keeps_values)?;
    Ok(if filled == *step { None } else { Some(filled) })
}

/// Fails if the step with this index uses a name that no earlier step keeps.
pub(super) fn validate(steps: &[gherkin::Step], index: usize) -> StepResult {
    let step = &steps[index];
    if let Some(name) = Property::KeepsAnswer.last_argument(step) {
        require_name(name)?;
    }

    // Filling the step fails for an unknown name, and only that failure matters here. The real
    // values are not known yet, so each kept name gets a dummy.
    let kept_names =
        steps[..index].iter().filter_map(|earlier| Property::KeepsAnswer.last_argument(earlier));
    let dummy_values = kept_names.map(|name| (name.to_owned(), "1".to_owned())).collect();
    let scenario_keeps_values = steps.iter().any(|other| Property::KeepsAnswer.applies_to(other));
    fill_step(step, &dummy_values, scenario_keeps_values)?;
    Ok(())
}

/// Replaces the placeholders in the step's text, doc string and table.
fn fill_step(
    step: &gherkin::Step,
    values: &BTreeMap<String, String>,
    scenario_keeps_values: bool,
) -> StepResult<gherkin::Step> {
    let mut filled = step.clone();
    let cells = step.table.iter().flat_map(|table| table.rows.iter().flatten());
    let mut texts = iter::once(&step.value).chain(&step.docstring).chain(cells);
    if !texts.any(|text| text.contains("${")) {
        return Ok(filled);
    }

    // In a scenario that keeps nothing, `${name}` is an ordinary text. But the bound of a range,
    // as in `is at least ${name}`, cannot be a text, so there it is always a placeholder.
    let is_range = StepCheck::from_step_text(&step.value)
        .is_some_and(|check| matches!(check.comparison, CheckComparison::Range(..)));
    if !scenario_keeps_values && !is_range {
        return Ok(filled);
    }

    // The number of a request is filled in when it is sent.
    let mut values = values.clone();
    let mut expectation_start = None;
    if Property::NumbersRequests.applies_to(step) {
        values.insert("n".into(), NUMBER_PLACEHOLDER.into());
        expectation_start = step.value.find(", whose answer contains ");
    }
    let values = &values;

    let (action, expectation) = step.value.split_at(expectation_start.unwrap_or(step.value.len()));
    filled.value = fill(action, values, Position::for_step_text(step))?;
    filled.value.push_str(&fill(expectation, values, Position::Check)?);
    if let Some(text) = &mut filled.docstring {
        let position = if Property::RunsDocString.applies_to(step) {
            Position::ShellCommand
        } else {
            Position::Data
        };
        *text = fill(text, values, position)?;
    }
    for cell in filled.table.iter_mut().flat_map(|table| table.rows.iter_mut().flatten()) {
        *cell = fill(cell, values, Position::Data)?;
    }
    Ok(filled)
}

/// Replaces the placeholders in one text, and escapes each value for `position`.
fn fill(text: &str, values: &BTreeMap<String, String>, position: Position) -> StepResult<String> {
    // Each piece but the first follows a `${`, so it may begin with `name}`.
    let mut pieces = text.split("${");
    let mut filled = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_once('}').filter(|(name, _)| is_name(name)) {
            Some((name, rest)) if values.contains_key(name) => {
                filled.push_str(&position.escape(name, &values[name])?);
                filled.push_str(rest);
            }
            // An unknown name is a mistake, except in a shell command: `${host}` may be a variable
            // of the shell there.
            Some((name, _)) if position != Position::ShellCommand => {
                return Err(Failure::broken(format!(
                    "no earlier step keeps ${{{name}}}; write: the answer is kept as \"{name}\""
                )));
            }
            // This is no placeholder, so the text stays as it was.
            _ => filled.extend(["${", piece]),
        }
    }
    Ok(filled)
}

/// The kind of text into which a value is inserted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// A body or a header.
    Data,
    /// A quoted text of a check.
    Check,
    /// The path of an HTTP request.
    Path,
    RedisCommand,
    /// The text of any other step. It may be for a shell, which must not run an answer as code.
    ShellCommand,
}

impl Position {
    fn for_step_text(step: &gherkin::Step) -> Self {
        if Property::SendsHttpRequest.applies_to(step) || Property::NumbersRequests.applies_to(step)
        {
            Self::Path
        } else if Property::SendsRedisCommand.applies_to(step) {
            Self::RedisCommand
        } else if Property::KeepsAnswer.applies_to(step)
            || StepCheck::from_step_text(&step.value).is_some()
        {
            Self::Check
        } else {
            Self::ShellCommand
        }
    }

    /// Returns the value as it must be written here.
    ///
    /// A value in a command is not escaped, but refused if it would change the command. For
    /// example, `a b` would become two arguments of a Redis command, and `a;b` two commands of a
    /// shell.
    fn escape(self, name: &str, value: &str) -> StepResult<String> {
        let forbidden_letter = match self {
            Self::Data => None,
            Self::Check => return Ok(value.replace('"', "\\\"")),
            Self::Path => return Ok(percent_encoded(value)),
            Self::RedisCommand => {
                value.chars().find(|letter| letter.is_whitespace() || "\"'\\".contains(*letter))
            }
            Self::ShellCommand => value
                .chars()
                .find(|letter| !letter.is_alphanumeric() && !"_-.,:/@+=%".contains(*letter)),
        };
        match forbidden_letter {
            Some(letter) => Err(Failure::broken(format!(
                "${{{name}}} contains {letter:?}, which would change the command; keep a smaller \
                 part"
            ))),
            None => Ok(value.to_owned()),
        }
    }
}

/// Encodes only the bytes that no URL can contain, so that the value may be a whole path with its
/// query.
fn percent_encoded(value: &str) -> String {
    const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'"').add(b'\'').add(b'\\');
    utf8_percent_encode(value, ESCAPED).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn with_value(text: &str, value: &str, position: Position) -> String {
        fill(text, &[("id".to_owned(), value.to_owned())].into(), position)
            .unwrap_or_else(|failure| failure.to_string())
    }

    #[rstest]
    #[case(Position::Path, "/orders/${id}", "a b/é?c=1", "/orders/a%20b/%C3%A9?c=1")]
    #[case(Position::Check, "${id}", r#"{"a": 1}"#, r#"{\"a\": 1}"#)]
    #[case(Position::Data, "${id} ${HOME} ${", "${id}", "${id} ${HOME} ${")]
    #[case(Position::Data, "${di}", "1", "no earlier step keeps ${di}")]
    #[case(Position::RedisCommand, "GET {${id}}:a", "s:1", "GET {s:1}:a")]
    #[case(Position::RedisCommand, "DEL ${id}", "a b", "${id} contains ' '")]
    #[case(Position::ShellCommand, "echo ${id} ${own}", "a-1", "echo a-1 ${own}")]
    #[case(Position::ShellCommand, "echo ${id}", "a;b", "${id} contains ';'")]
    fn a_value_is_written_as_its_position_needs(
        #[case] position: Position,
        #[case] text: &str,
        #[case] value: &str,
        #[case] start: &str,
    ) {
        let filled = with_value(text, value, position);
        assert!(filled.starts_with(start), "{filled}");
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn a_text_without_a_name_stays(text in r"(\$|\{|\}|A|é| |\$\{){0,12}") {
            assert_eq!(with_value(&text, "1", Position::Data), text);
        }
    }
}
