//! Puts the values that a scenario has kept in the place of `${name}` in a step.

use crate::{
    plan::spec::Property,
    scenario::steps::{
        Failure, Step, World,
        words::{Check, Comparison},
    },
};
use cucumber::gherkin;
use std::{collections::BTreeMap, fmt::Write as _};

/// By their names.
#[derive(Default)]
pub(super) struct KeptValues(BTreeMap<String, String>);

impl KeptValues {
    pub(super) fn insert(&mut self, name: String, value: String) {
        self.0.insert(name, value);
    }
}

/// A name in capitals is left to shells and Compose files.
fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_lowercase())
        && name.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_')
}

pub(super) fn require_name(name: &str) -> Step {
    if !is_name(name) {
        return Err(Failure::broken(format!(
            "{name:?} is no name for a value; begin with a small letter, and use letters, digits \
             and _"
        )));
    }
    Ok(())
}

/// The step with the kept values; `None` if it has no placeholder.
pub(in crate::scenario::steps) fn filled(
    world: &World,
    step: &gherkin::Step,
) -> Step<Option<gherkin::Step>> {
    let KeptValues(values) = world.state.get();
    let keeps_values = world.stage.case.scenario.steps.have(Property::KeepsAnswer);
    let filled = fill_step(step, values, keeps_values)?;
    Ok(Some(filled).filter(|filled| filled != step))
}

/// Fails if the step with this index uses a name that no earlier step keeps.
pub(super) fn validate(steps: &[gherkin::Step], index: usize) -> Step {
    Property::KeepsAnswer.last_argument(&steps[index]).map_or(Ok(()), require_name)?;

    let names = steps[..index].iter().filter_map(|step| Property::KeepsAnswer.last_argument(step));
    let values = names.map(|name| (name.to_owned(), "1".to_owned())).collect();
    let keeps_values = steps.iter().any(|step| Property::KeepsAnswer.is_of(step));
    fill_step(&steps[index], &values, keeps_values).map(drop)
}

fn fill_step(
    step: &gherkin::Step,
    values: &BTreeMap<String, String>,
    keeps_values: bool,
) -> Step<gherkin::Step> {
    let mut filled = step.clone();
    let texts = [Some(&step.value), step.docstring.as_ref()].into_iter().flatten();
    let cells = step.table.iter().flat_map(|table| table.rows.iter().flatten());
    if !texts.chain(cells).any(|text| text.contains("${")) {
        return Ok(filled);
    }

    // In a scenario that keeps nothing, `${name}` is an ordinary text. The end of a range cannot be
    // one.
    let is_range = Check::of_step(&step.value)
        .is_some_and(|check| matches!(check.comparison, Comparison::Range(..)));
    if !keeps_values && !is_range {
        return Ok(filled);
    }

    filled.value = fill(&step.value, values, Position::of_text(step))?;
    if let Some(text) = &mut filled.docstring {
        let position =
            if Property::RunsDocString.is_of(step) { Position::Command } else { Position::Data };
        *text = fill(text, values, position)?;
    }
    for cell in filled.table.iter_mut().flat_map(|table| table.rows.iter_mut().flatten()) {
        *cell = fill(cell, values, Position::Data)?;
    }
    Ok(filled)
}

fn fill(text: &str, values: &BTreeMap<String, String>, position: Position) -> Step<String> {
    let mut pieces = text.split("${");
    let mut filled = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_once('}').filter(|(name, _)| is_name(name)) {
            Some((name, rest)) if values.contains_key(name) => {
                filled.extend([position.written(name, &values[name])?.as_str(), rest]);
            }
            // A shell has variables of its own.
            Some((name, _)) if position != Position::Command => {
                return Err(Failure::broken(format!(
                    "no earlier step keeps ${{{name}}}; write: the answer is kept as \"{name}\""
                )));
            }
            _ => filled.extend(["${", piece]),
        }
    }
    Ok(filled)
}

/// Where a value goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Position {
    /// A body or a header.
    Data,
    /// A quoted text of a check.
    Check,
    Path,
    RedisCommand,
    /// Any other step. It may be for a shell, which must not run an answer as code.
    Command,
}

impl Position {
    fn of_text(step: &gherkin::Step) -> Self {
        if Property::SendsHttpRequest.is_of(step) {
            Self::Path
        } else if Property::SendsRedisCommand.is_of(step) {
            Self::RedisCommand
        } else if Property::KeepsAnswer.is_of(step) || Check::of_step(&step.value).is_some() {
            Self::Check
        } else {
            Self::Command
        }
    }

    fn written(self, name: &str, value: &str) -> Step<String> {
        let wrong = match self {
            Self::Data => None,
            Self::Check => return Ok(value.replace('"', "\\\"")),
            Self::Path => return Ok(percent_encoded(value)),
            Self::RedisCommand => {
                value.chars().find(|letter| letter.is_whitespace() || "\"'\\".contains(*letter))
            }
            Self::Command => value
                .chars()
                .find(|letter| !letter.is_alphanumeric() && !"_-.,:/@+=%".contains(*letter)),
        };
        match wrong {
            Some(letter) => Err(Failure::broken(format!(
                "${{{name}}} contains {letter:?}, which would change the command; keep a smaller \
                 part"
            ))),
            None => Ok(value.to_owned()),
        }
    }
}

/// Only what no URL can have is encoded, so that the value may be a whole path with its query.
fn percent_encoded(value: &str) -> String {
    let mut encoded = String::new();
    for byte in value.bytes() {
        if byte.is_ascii_graphic() && !b"\"'\\".contains(&byte) {
            encoded.push(byte.into());
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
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
    #[case(Position::Command, "echo ${id} ${own}", "a-1", "echo a-1 ${own}")]
    #[case(Position::Command, "echo ${id}", "a;b", "${id} contains ';'")]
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
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_text_without_a_name_stays(text in r"(\$|\{|\}|A|é| |\$\{){0,12}") {
            assert_eq!(with_value(&text, "1", Position::Data), text);
        }
    }
}
