//! `$(NAME)` in commands, arguments and values, as Kubernetes expands it.

use super::guard::{Cost, Guard, Refused};

/// [`expand`] within a budget.
pub(crate) fn expand_within(
    guard: &Guard,
    text: &str,
    value: &dyn Fn(&str) -> Option<String>,
) -> Result<String, Refused> {
    let within = |name: &str| {
        guard
            .check()
            .ok()
            .and_then(|()| value(name))
            .filter(|value| guard.spend(Cost::Text, value.len()).is_ok())
    };
    let expanded = expand(text, &within);
    guard.check().map(|()| expanded)
}

/// Replaces `$(NAME)` by what `value` knows, leaves what it does not, and makes `$$` a dollar.
#[must_use]
pub fn expand(text: &str, value: &dyn Fn(&str) -> Option<String>) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('$') {
        out.push_str(before);
        if let Some((name, after)) = after.strip_prefix('(').and_then(|after| after.split_once(')'))
        {
            out.push_str(&value(name).unwrap_or_else(|| format!("$({name})")));
            rest = after;
        } else {
            out.push('$');
            rest = after.strip_prefix('$').unwrap_or(after);
        }
    }
    out.push_str(rest);
    out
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
