//! Compose's syntax for variables: `${NAME:-default}`.

use crate::manifest::object::guard::{Cost, Guard, Refused};
use serde_json::Value;
use std::collections::BTreeMap;

pub(super) type Variables = BTreeMap<String, String>;

/// The value from the first of the layers that has one.
pub(super) fn lookup<'v>(layers: &[&'v Variables], name: &str) -> Option<&'v String> {
    layers.iter().find_map(|layer| layer.get(name))
}

/// Fills in the variables of a text. `unset` gets the name of one that has neither a value nor a
/// default, and the text before it.
pub(super) fn interpolate(
    text: &str,
    variables: &[&Variables],
    unset: &mut dyn FnMut(&str, &str) -> String,
    guard: &Guard,
) -> Result<String, Refused> {
    let mut filled = String::new();
    fill(text, variables, unset, &mut filled, guard)?;
    Ok(filled)
}

/// Calls `each` for every text of a value.
pub(super) fn strings_mut(value: &mut Value, each: &mut dyn FnMut(&mut String)) {
    match value {
        Value::String(text) => each(text),
        Value::Array(items) => items.iter_mut().for_each(|item| strings_mut(item, each)),
        Value::Object(fields) => fields.values_mut().for_each(|field| strings_mut(field, each)),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

fn name_length(text: &str) -> usize {
    let length = text
        .find(|letter: char| !letter.is_ascii_alphanumeric() && letter != '_')
        .unwrap_or(text.len());
    if text.starts_with(|first: char| first.is_ascii_digit()) { 0 } else { length }
}

/// The text between `{` at the start and the brace that closes it, and the rest.
fn braced(text: &str) -> Option<(&str, &str)> {
    let (inner, mut depth) = (text.strip_prefix('{')?, 1);
    let closes = |letter| {
        depth += i32::from(letter == '{') - i32::from(letter == '}');
        depth == 0
    };
    inner.find(closes).map(|end| (&inner[..end], &inner[end + 1..]))
}

fn fill(
    mut rest: &str,
    variables: &[&Variables],
    unset: &mut dyn FnMut(&str, &str) -> String,
    filled: &mut String,
    guard: &Guard,
) -> Result<(), Refused> {
    while let Some((before, after)) = rest.split_once('$') {
        filled.push_str(before);
        let expression;
        (expression, rest) = match braced(after) {
            Some(split) => split,
            // Compose refuses a brace that is not closed.
            None if after.starts_with('{') => {
                filled.extend(["$", after]);
                return Ok(());
            }
            None => after.split_at(name_length(after)),
        };
        let (name, form) = expression.split_at(name_length(expression));
        if name.is_empty() {
            rest = after.strip_prefix('$').unwrap_or(after);
            filled.push('$');
            continue;
        }
        let value =
            lookup(variables, name).filter(|value| !value.is_empty() || !form.starts_with(':'));
        let inserted = match (form.trim_start_matches(':').split_at_checked(1), value) {
            (Some(("-", operand)), None) | (Some(("+", operand)), Some(_)) => {
                fill(operand, variables, unset, filled, &guard.nest()?)?;
                continue;
            }
            (Some(("+", _)), _) => continue,
            (_, Some(value)) => value.clone(),
            (_, None) => unset(name, filled),
        };
        guard.spend(Cost::Text, inserted.len())?;
        filled.push_str(&inserted);
    }
    filled.push_str(rest);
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
        #![proptest_config(crate::seeded(512))]

        #[test]
        fn doubled_signs_keep_any_text_as_it_is(text in "[${}:+?ABé -]{0,16}") {
            filled(&text);
            prop_assert_eq!(filled(&text.replace('$', "$$")), text);
        }
    }
}
