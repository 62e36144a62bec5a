//! Expands `${NAME}` and its string functions as Flux does. `$NAME` stays, and `$$` is one `$`.

use super::{Unknown, Unresolved, Variables};
use crate::manifest::object::guard::{Cost, Guard, Refused};

/// Longer ones come before those that they begin with. The first five give a default.
const OPERATORS: [&str; 18] = [
    ":=", ":-", ":?", ":+", "=", ":", "^^", "^", ",,", ",", "##", "#", "%%", "%", "//", "/#", "/%",
    "/",
];

/// `unset` gets the variables that have neither a value nor a default.
pub(super) fn expand(
    mut rest: &str,
    variables: &Variables,
    guard: &Guard,
    unresolved: &mut Unresolved,
    unset: &mut Vec<String>,
) -> Result<String, Refused> {
    let mut text = String::new();
    while let Some(start) = rest.find('$') {
        text.push_str(&rest[..start]);
        rest = &rest[start..];
        if !rest.starts_with("${") {
            text.push('$');
            rest = &rest[if rest.starts_with("$$") { 2 } else { 1 }..];
            continue;
        }
        let Some(end) = closing_brace(rest) else { break };
        let inner = expand(&rest[2..end], variables, &guard.nest()?, unresolved, unset)?;
        let value = evaluate(&inner, variables, guard, unset).unwrap_or_else(|unknown| {
            unresolved.insert(&rest[..=end], unknown);
            rest[..=end].to_owned()
        });
        guard.spend(Cost::Text, value.len())?;
        text.push_str(&value);
        rest = &rest[end + 1..];
    }
    Ok(text + rest)
}

/// The end of the reference with which a text begins.
fn closing_brace(text: &str) -> Option<usize> {
    let mut open = 0;
    text.match_indices(['{', '}']).find_map(|(at, brace)| {
        open += if brace == "}" { -1 } else { i32::from(text[..at].ends_with('$')) };
        (open == 0).then_some(at)
    })
}

fn evaluate(
    expression: &str,
    variables: &Variables,
    guard: &Guard,
    unset: &mut Vec<String>,
) -> Result<String, Unknown> {
    let unsupported = || {
        Unknown::because(
            "this form is not substituted here; write `$${` if it is meant for a shell",
        )
    };
    let named = expression.strip_prefix('#').unwrap_or(expression);
    let (name, function) = named
        .split_at(named.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(named.len()));
    let value =
        variables.get(Some(name).filter(|name| !name.is_empty()).ok_or_else(unsupported)?)?;
    let has_default = OPERATORS[..5].iter().any(|operator| function.starts_with(operator));
    unset.extend((!has_default && variables.lacks(name)).then(|| name.to_owned()));
    match function {
        "" if named == expression => Ok(value.to_owned()),
        "" => Ok(value.len().to_string()),
        _ => apply(function, value, guard).filter(|_| named == expression).ok_or_else(unsupported),
    }
}

fn apply(function: &str, value: &str, guard: &Guard) -> Option<String> {
    let (operator, argument) = OPERATORS
        .iter()
        .find_map(|operator| Some((*operator, function.strip_prefix(operator)?)))?;
    let (first, others) = value.split_at(value.chars().next().map_or(0, char::len_utf8));
    Some(match operator {
        "^" => first.to_uppercase() + others,
        "," => first.to_lowercase() + others,
        "^^" => value.to_uppercase(),
        ",," => value.to_lowercase(),
        ":" => {
            let (start, length) = argument
                .split_once(':')
                .map_or((argument, Ok(usize::MAX)), |(start, length)| (start, length.parse()));
            value.chars().skip(start.parse().ok()?).take(length.ok()?).collect()
        }
        "#" | "##" | "%" | "%%" => trim(operator, argument, value)?.to_owned(),
        "/" | "//" | "/#" | "/%" => replace(operator, argument, value, guard)?,
        // Unlike a shell, Flux takes `:+` and `:?` for defaults too.
        _ => (if value.is_empty() { argument } else { value }).to_owned(),
    })
}

fn trim<'v>(operator: &str, pattern: &str, value: &'v str) -> Option<&'v str> {
    let literal = if operator.starts_with('#') {
        pattern.trim_start_matches('*')
    } else {
        pattern.trim_end_matches('*')
    };
    let trimmed = match (operator, literal != pattern) {
        _ if literal.contains(['*', '?', '[', '\\']) => return None,
        ("#", true) => value.split_once(literal).map(|(_, rest)| rest),
        ("##", true) => value.rsplit_once(literal).map(|(_, rest)| rest),
        ("%", true) => value.rsplit_once(literal).map(|(rest, _)| rest),
        (_, true) => value.split_once(literal).map(|(rest, _)| rest),
        ("#" | "##", false) => value.strip_prefix(literal),
        (_, false) => value.strip_suffix(literal),
    };
    Some(trimmed.unwrap_or(value))
}

fn replace(operator: &str, argument: &str, value: &str, guard: &Guard) -> Option<String> {
    let (old, new) = argument.split_once('/').filter(|_| !argument.contains('\\'))?;
    // The guard remembers a refusal for `expand`.
    guard.spend(Cost::Text, value.matches(old).count().saturating_mul(new.len())).ok()?;
    let replaced = match operator {
        "/#" => value.strip_prefix(old).map(|rest| format!("{new}{rest}")),
        "/%" => value.strip_suffix(old).map(|rest| format!("{rest}{new}")),
        _ => Some(value.replacen(old, new, if operator == "/" { 1 } else { usize::MAX })),
    };
    Some(replaced.unwrap_or_else(|| value.to_owned()))
}
