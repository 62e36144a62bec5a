//! Expands `${NAME}` and its string functions, such as `${NAME:=default}`, as Flux does.
//!
//! The syntax is that of a shell, except that `$NAME` stays as it is and `$$` is one `$`. A
//! [`Guard`] limits how deep references nest and how much text they produce.

use super::{Unknown, UnresolvedVariables, Variables};
use crate::object::guard::{Cost, Guard, GuardError};

/// The operators that give a default. Unlike a shell, Flux counts `:+` and `:?` among them.
const DEFAULT_OPERATORS: [&str; 5] = [":=", ":-", ":?", ":+", "="];
/// The operators that transform the value. A longer one comes before any that it begins with.
const STRING_OPERATORS: [&str; 13] =
    [":", "^^", "^", ",,", ",", "##", "#", "%%", "%", "//", "/#", "/%", "/"];

/// Expands all references in a text, inner ones first.
///
/// A reference whose value is unknown stays in the text and is added to `unresolved`. The variables
/// that have neither a value nor a default are added to `unset`.
pub(super) fn expand(
    text: &str,
    variables: &Variables,
    guard: &Guard,
    unresolved: &mut UnresolvedVariables,
    unset: &mut Vec<String>,
) -> Result<String, GuardError> {
    let mut expanded = String::new();
    let mut rest = text;
    while let Some(start) = rest.find('$') {
        expanded.push_str(&rest[..start]);
        rest = &rest[start..];
        // This is no reference: `$$` becomes one `$`, and a single `$` stays.
        if !rest.starts_with("${") {
            expanded.push('$');
            rest = rest.strip_prefix("$$").unwrap_or(&rest[1..]);
            continue;
        }

        let Some(end) = closing_brace(rest) else { break };
        let reference = &rest[..=end];
        let between_braces = &rest[2..end];
        let expression = expand(between_braces, variables, &guard.nest()?, unresolved, unset)?;
        let value = match evaluate(&expression, variables, guard, unset) {
            Ok(value) => value,
            Err(unknown) => {
                unresolved.insert(reference, unknown);
                reference.to_owned()
            }
        };

        guard.spend(Cost::Text, value.len())?;
        expanded.push_str(&value);
        rest = &rest[end + 1..];
    }
    Ok(expanded + rest)
}

/// Returns the position of the `}` that ends the reference at the start of a text. Only `${` opens
/// a nested reference; a plain `{` does not.
fn closing_brace(text: &str) -> Option<usize> {
    let mut depth = 0;
    for (position, brace) in text.match_indices(['{', '}']) {
        if brace == "}" {
            depth -= 1;
        } else if text[..position].ends_with('$') {
            depth += 1;
        }
        if depth == 0 {
            return Some(position);
        }
    }
    None
}

/// Evaluates the text between `${` and `}`.
fn evaluate(
    expression: &str,
    variables: &Variables,
    guard: &Guard,
    unset: &mut Vec<String>,
) -> Result<String, Unknown> {
    // `${#NAME}` is the length of the value.
    let wants_length = expression.starts_with('#');
    let expression = expression.strip_prefix('#').unwrap_or(expression);
    // For `NAME:=default`, the function is `:=default`.
    let (name, function) = split_name(expression);
    if name.is_empty() {
        return Err(unsupported_form());
    }

    let value = variables.get(name)?;
    let default = DEFAULT_OPERATORS.iter().find_map(|operator| function.strip_prefix(operator));
    if default.is_none() && variables.is_unset(name) {
        unset.push(name.to_owned());
    }

    if function.is_empty() {
        return Ok(if wants_length { value.len().to_string() } else { value.to_owned() });
    }
    let result = match default {
        Some(default) if value.is_empty() => Some(default.to_owned()),
        Some(_) => Some(value.to_owned()),
        None => apply_string_function(function, value, guard),
    };
    match result {
        Some(result) if !wants_length => Ok(result),
        // The function is not supported, or is combined with a length, as in `${#NAME:=x}`.
        _ => Err(unsupported_form()),
    }
}

/// Splits an expression into the name of the variable and the text after it.
pub(super) fn split_name(expression: &str) -> (&str, &str) {
    let name_end = expression.find(|letter: char| !letter.is_alphanumeric() && letter != '_');
    expression.split_at(name_end.unwrap_or(expression.len()))
}

/// Returns the reason for an expression that this module cannot evaluate.
fn unsupported_form() -> Unknown {
    Unknown::because("this form is not substituted here; write `$${` if it is meant for a shell")
}

/// Applies an operator with its argument, such as `^^` or `/a/b`. `None` if it is not supported.
fn apply_string_function(function: &str, value: &str, guard: &Guard) -> Option<String> {
    let operator = STRING_OPERATORS.into_iter().find(|operator| function.starts_with(operator))?;
    let argument = &function[operator.len()..];
    let (first_letter, other_letters) =
        value.split_at(value.chars().next().map_or(0, char::len_utf8));

    match operator {
        "^" => Some(first_letter.to_uppercase() + other_letters),
        "," => Some(first_letter.to_lowercase() + other_letters),
        "^^" => Some(value.to_uppercase()),
        ",," => Some(value.to_lowercase()),
        ":" => substring(argument, value),
        "#" | "##" | "%" | "%%" => trim(operator, argument, value).map(str::to_owned),
        _ => replace(operator, argument, value, guard),
    }
}

/// Returns a part of the value. The argument is `start` or `start:length`, counted in characters.
fn substring(argument: &str, value: &str) -> Option<String> {
    let (start, length) = match argument.split_once(':') {
        Some((start, length)) => (start, length.parse().ok()?),
        None => (argument, usize::MAX),
    };
    Some(value.chars().skip(start.parse().ok()?).take(length).collect())
}

/// Removes a prefix (`#`) or a suffix (`%`). A doubled operator removes the longest match.
///
/// The only wildcard that is supported is a `*` at the outer end of the pattern. `None` for others.
fn trim<'v>(operator: &str, pattern: &str, value: &'v str) -> Option<&'v str> {
    let is_prefix = operator.starts_with('#');
    let literal =
        if is_prefix { pattern.trim_start_matches('*') } else { pattern.trim_end_matches('*') };
    if literal.contains(['*', '?', '[', '\\']) {
        return None;
    }

    let has_wildcard = literal != pattern;
    let trimmed = if has_wildcard {
        match operator {
            "#" => value.split_once(literal).map(|(_, after)| after),
            "##" => value.rsplit_once(literal).map(|(_, after)| after),
            "%" => value.rsplit_once(literal).map(|(before, _)| before),
            // This is `%%`.
            _ => value.split_once(literal).map(|(before, _)| before),
        }
    } else if is_prefix {
        value.strip_prefix(literal)
    } else {
        value.strip_suffix(literal)
    };
    Some(trimmed.unwrap_or(value))
}

/// Replaces the first match (`/`), every match (`//`), a prefix (`/#`) or a suffix (`/%`). The
/// argument is `old/new`. `None` if it has escapes, or if the result would be too large.
fn replace(operator: &str, argument: &str, value: &str, guard: &Guard) -> Option<String> {
    if argument.contains('\\') {
        return None;
    }
    let (old, new) = argument.split_once('/')?;

    // If the result is too large, the guard stays exhausted. `expand` then fails at its next
    // `spend`, so the error need not be returned here.
    let added_length = value.matches(old).count().saturating_mul(new.len());
    guard.spend(Cost::Text, added_length).ok()?;

    let replaced = match operator {
        "/#" => value.strip_prefix(old).map(|rest| format!("{new}{rest}")),
        "/%" => value.strip_suffix(old).map(|rest| format!("{rest}{new}")),
        "/" => Some(value.replacen(old, new, 1)),
        _ => Some(value.replace(old, new)),
    };
    Some(replaced.unwrap_or_else(|| value.to_owned()))
}
