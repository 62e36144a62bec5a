//! Expands `$(NAME)` in a container's command, arguments, variables and probes, as Kubernetes does.

use super::{
    guard::{Cost, Guard, GuardError},
    json,
};
use serde_json::Value;

/// Like [`expand`], but fails if the inserted values are too large. `guard` holds the size budget,
/// which keeps variables that refer to each other from growing without bound.
pub fn expand_within_budget(
    guard: &Guard,
    text: &str,
    lookup: &dyn Fn(&str) -> Option<String>,
) -> Result<String, GuardError> {
    let expanded = expand(text, &|name: &str| lookup_within(guard, name, lookup));
    guard.check()?;
    Ok(expanded)
}

/// Returns the command of an `exec` probe as the kubelet runs it. `env` is the container's list of
/// that name.
///
/// The kubelet takes each `value` as it is written, so a variable with `valueFrom` is empty. A
/// reference to any other variable, such as one of `envFrom`, stays.
///
/// # Errors
///
/// Fails if the command outgrows the budget for text.
pub fn probe_command(probe: &Value, env: &[Value]) -> Result<Vec<String>, GuardError> {
    let guard = Guard::default();
    let lookup = |name: &str| {
        let variable = env.iter().rfind(|variable| variable["name"] == name)?;
        Some(json::text(variable, "/value").to_owned())
    };
    json::list(probe, "/exec/command")
        .iter()
        .map(|word| expand_within_budget(&guard, word.as_str().unwrap_or_default(), &lookup))
        .collect()
}

/// Looks up a variable and charges its length to the budget. Returns `None` once that is exceeded.
fn lookup_within(
    guard: &Guard,
    name: &str,
    lookup: &dyn Fn(&str) -> Option<String>,
) -> Option<String> {
    guard.check().ok()?;
    let value = lookup(name)?;
    guard.spend(Cost::Text, value.len()).ok()?;
    Some(value)
}

/// Replaces each `$(NAME)` by `value(NAME)`, and `$$` by `$`. A reference to an unknown variable
/// stays as it is.
#[must_use]
pub fn expand(text: &str, value: &dyn Fn(&str) -> Option<String>) -> String {
    let mut expanded = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after_dollar)) = rest.split_once('$') {
        expanded.push_str(before);
        if let Some(reference) = after_dollar.strip_prefix('(')
            && let Some((name, after_reference)) = reference.split_once(')')
        {
            expanded.push_str(&value(name).unwrap_or_else(|| format!("$({name})")));
            rest = after_reference;
        } else {
            expanded.push('$');
            rest = after_dollar.strip_prefix('$').unwrap_or(after_dollar);
        }
    }
    expanded.push_str(rest);
    expanded
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("plain", "plain")]
    #[case("redis://$(HOST):6379", "redis://redis:6379")]
    #[case("$(NONE)", "$(NONE)")]
    #[case("$$(HOST)", "$(HOST)")]
    #[case("$$$(HOST)", "$redis")]
    #[case("$HOST ${HOST}", "$HOST ${HOST}")]
    #[case("$(HOST", "$(HOST")]
    #[case("100$", "100$")]
    #[case("$ä$(HOST)", "$äredis")]
    fn a_reference_is_replaced_where_its_name_is_known(#[case] text: &str, #[case] expanded: &str) {
        assert_eq!(expand(text, &|name| (name == "HOST").then(|| "redis".to_owned())), expanded);
    }
}
