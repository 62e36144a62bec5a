//! Interpolates variables in the syntax of Docker Compose, such as `${NAME:-default}`.
//!
//! Variables come in layers, of which earlier ones take precedence. A [`Guard`] limits the size of
//! the output and the nesting of defaults.

use crate::object::guard::{Cost, Guard, GuardError};
use serde_json::Value;
use std::{collections::BTreeMap, ops::Range};

pub(super) type ComposeVariables = BTreeMap<String, String>;

/// A text with its variables filled in.
#[derive(Debug, Default)]
pub(super) struct Interpolated {
    pub(super) text: String,
    /// The name of each set variable, and where the text has its value.
    pub(super) variables: Vec<(String, Range<usize>)>,
}

/// Returns a variable's value from the first layer that has it.
pub(super) fn lookup<'v>(layers: &[&'v ComposeVariables], name: &str) -> Option<&'v String> {
    layers.iter().find_map(|layer| layer.get(name))
}

/// Replaces the variables in a text with their values.
///
/// `on_unset` gives the value of a variable that has neither a value nor a default. It is called
/// with the variable's name and the text before it.
pub(super) fn interpolate(
    text: &str,
    variables: &[&ComposeVariables],
    on_unset: &mut dyn FnMut(&str, &str) -> String,
    guard: &Guard,
) -> Result<Interpolated, GuardError> {
    let mut output = Interpolated::default();
    interpolate_into(text, variables, on_unset, &mut output, guard)?;
    Ok(output)
}

/// Calls `visit` for every string in a value, at any depth. It also gets the word before the
/// string: its key, or the previous item of its list. `name` is that word for the value itself.
pub(super) fn strings_mut(name: &str, value: &mut Value, visit: &mut dyn FnMut(&str, &mut String)) {
    match value {
        Value::String(text) => visit(name, text),
        Value::Array(items) => {
            let mut previous = name;
            for item in items {
                strings_mut(previous, item, visit);
                previous = item.as_str().unwrap_or(name);
            }
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                // The `content` of a config becomes a file with the config's name.
                strings_mut(if key == "content" { name } else { key }, field, visit);
            }
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns the length of the variable name at the start of a text, or 0 if there is none.
fn name_length(text: &str) -> usize {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return 0;
    }
    text.find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_').unwrap_or(text.len())
}

/// Splits `{inner}rest` into `inner` and `rest`. `None` if the text does not start with a brace, or
/// that brace is not closed.
fn split_braced(text: &str) -> Option<(&str, &str)> {
    let inner = text.strip_prefix('{')?;
    let mut depth = 1;
    for (index, letter) in inner.char_indices() {
        match letter {
            '{' => depth += 1,
            '}' => depth -= 1,
            _ => {}
        }
        if depth == 0 {
            return Some((&inner[..index], &inner[index + 1..]));
        }
    }
    None
}

/// Appends the interpolated text to `output`.
fn interpolate_into(
    mut rest: &str,
    variables: &[&ComposeVariables],
    on_unset: &mut dyn FnMut(&str, &str) -> String,
    output: &mut Interpolated,
    guard: &Guard,
) -> Result<(), GuardError> {
    while let Some((before, after)) = rest.split_once('$') {
        output.text.push_str(before);

        let (expression, after_expression) = match split_braced(after) {
            Some(split) => split,
            // Compose refuses a brace that is not closed.
            None if after.starts_with('{') => {
                output.text.extend(["$", after]);
                return Ok(());
            }
            None => after.split_at(name_length(after)),
        };
        let (name, modifier) = expression.split_at(name_length(expression));
        if name.is_empty() {
            // Both `$$` and a `$` without a name give one dollar sign.
            rest = after.strip_prefix('$').unwrap_or(after);
            output.text.push('$');
            continue;
        }
        rest = after_expression;

        // With a colon, as in `${NAME:-default}`, an empty variable counts as unset.
        let accepts_empty = !modifier.starts_with(':');
        let value = lookup(variables, name).filter(|value| accepts_empty || !value.is_empty());
        let operator_and_operand = modifier.trim_start_matches(':').split_at_checked(1);

        // `-` gives the operand if the variable is unset, and `+` gives it if the variable is set.
        let inserted = match (operator_and_operand, value) {
            (Some(("-", operand)), None) | (Some(("+", operand)), Some(_)) => {
                interpolate_into(operand, variables, on_unset, output, &guard.nest()?)?;
                continue;
            }
            (Some(("+", _)), _) => continue,
            (_, Some(value)) => {
                let start = output.text.len();
                output.variables.push((name.to_owned(), start..start + value.len()));
                value.clone()
            }
            (_, None) => on_unset(name, &output.text),
        };
        guard.spend(Cost::Text, inserted.len())?;
        output.text.push_str(&inserted);
    }

    output.text.push_str(rest);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use rstest::rstest;

    fn filled(text: &str) -> String {
        let variables = [("A", "a"), ("EMPTY", "")]
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        interpolate(text, &[&variables], &mut |name, _| format!("<{name}>"), &Guard::default())
            .expect("a short text")
            .text
    }

    #[rstest]
    #[case("$A ${A}x $$A $1 $(A) $", "a ax $A $1 $(A) $")]
    #[case("${EMPTY:-b} ${EMPTY-b} ${B-${A}} ${B:-${C:-c}}", "b  a c")]
    #[case("${A:+b} ${EMPTY:+b} ${EMPTY+b} ${B+b}", "b  b ")]
    #[case("$B ${B:?set it} ${EMPTY:?} ${EMPTY?}", "<B> <B> <EMPTY> ")]
    fn each_form_of_the_specification_is_filled_in(#[case] text: &str, #[case] expected: &str) {
        assert_eq!(filled(text), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(512))]

        #[test]
        fn doubled_signs_keep_any_text_as_it_is(text in "[${}:+?ABé -]{0,16}") {
            filled(&text);
            prop_assert_eq!(filled(&text.replace('$', "$$")), text);
        }
    }
}
