//! Finds the variables and files that a container's command line and scripts mention.
//!
//! When a container takes a whole Secret or ConfigMap that is in no file, the test run makes a
//! substitute for that object. The mentioned names show which entries the substitute needs.

use crate::redis::roles::PREDEFINED_VARIABLES;
use redis_conformance_shell::leading_name;
use std::collections::BTreeSet;

/// Returns the variables that the texts use as `$NAME`, `${NAME}` or `$(NAME)` and do not set
/// themselves. A use with a default, such as `${NAME:-0}`, does not count.
pub(super) fn variables(texts: &[&str]) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for text in texts {
        for (offset, _) in text.match_indices('$') {
            let is_escaped = text[..offset].ends_with(['$', '\\']);
            if !is_escaped && let Some(name) = referenced_name(&text[offset + 1..]) {
                names.insert(name.to_owned());
            }
        }
    }

    names.retain(|name| !is_predefined(name) && !texts.iter().any(|text| assigns(text, name)));
    names
}

/// Returns the variable that the text after a `$` refers to, or `None` if it is no plain reference.
fn referenced_name(text: &str) -> Option<&str> {
    if let Some(inner) = text.strip_prefix('{') {
        let (name, rest) = split_identifier(inner)?;
        return rest.starts_with('}').then_some(name);
    }
    if let Some(inner) = text.strip_prefix('(') {
        let (name, rest) = split_identifier(inner)?;
        // `$(hostname)` is a command.
        let is_command = name.chars().any(|letter| letter.is_ascii_lowercase());
        return (rest.starts_with(')') && !is_command).then_some(name);
    }
    split_identifier(text).map(|(name, _)| name)
}

/// Splits a text after the variable name that it begins with. Returns `None` if there is none.
fn split_identifier(text: &str) -> Option<(&str, &str)> {
    let name = leading_name(text);
    (!name.is_empty()).then(|| text.split_at(name.len()))
}

fn is_predefined(name: &str) -> bool {
    PREDEFINED_VARIABLES.contains(&name)
        || name.ends_with("_SERVICE_HOST")
        || name.ends_with("_SERVICE_PORT")
}

/// Whether a script sets a variable with `NAME=`, `for NAME in` or `read NAME`.
fn assigns(text: &str, name: &str) -> bool {
    for (offset, _) in text.match_indices(name) {
        let before = &text[..offset];
        let after = &text[offset + name.len()..];
        let is_part_of_other_word = before
            .ends_with(|letter: char| letter.is_ascii_alphanumeric() || "_${-".contains(letter));
        if is_part_of_other_word {
            continue;
        }

        let follows_keyword =
            ["for ", "read ", "read -r "].iter().any(|keyword| before.ends_with(keyword));
        let is_whole_name = leading_name(&text[offset..]) == name;
        if after.starts_with('=') || (follows_keyword && is_whole_name) {
            return true;
        }
    }
    false
}

/// Returns the names of the files directly in `directory` that the texts mention.
pub(super) fn files(texts: &[&str], directory: &str) -> BTreeSet<String> {
    let prefix = format!("{}/", directory.trim_end_matches('/'));

    let mut names = BTreeSet::new();
    for text in texts {
        for (offset, _) in text.match_indices(&prefix) {
            let rest = &text[offset + prefix.len()..];
            let length = rest
                .find(|letter: char| !letter.is_ascii_alphanumeric() && !"-_.".contains(letter))
                .unwrap_or(rest.len());
            let name = rest[..length].trim_end_matches('.');
            if !name.is_empty() {
                names.insert(name.to_owned());
            }
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis-server --requirepass $REDIS_PASSWORD", &["REDIS_PASSWORD"])]
    #[case("redis-cli -a \"${PASS}\" ping", &["PASS"])]
    #[case("$(REDIS_PASSWORD)", &["REDIS_PASSWORD"])]
    #[case("$$(REDIS_PASSWORD) $(hostname) $1 $? \\$x $", &[])]
    #[case("${PORT:-6379} $HOME $REDIS_SERVICE_HOST", &[])]
    #[case("role=$(cat /x); echo $role; for i in 1 2; do echo $i $OTHER; done", &["OTHER"])]
    #[case("echo $ID; POD_ID=1", &["ID"])]
    fn variables_are_found(#[case] text: &str, #[case] names: &[&str]) {
        assert_eq!(variables(&[text]).iter().map(String::as_str).collect::<Vec<_>>(), names);
    }

    #[test]
    fn files_below_a_mount_are_found() {
        let found = files(
            &[
                "redis-server /etc/redis/redis.conf --aclfile '/etc/redis/users.acl'",
                "ls /etc/redis/.",
            ],
            "/etc/redis/",
        );
        assert_eq!(found, BTreeSet::from(["redis.conf".to_owned(), "users.acl".to_owned()]));
    }
}
