//! What the words and scripts of a container name: variables and files.

use std::collections::BTreeSet;

/// Set by the kubelet, the shell or the image.
const USUAL: &[&str] = &[
    "HOME", "HOSTNAME", "IFS", "LANG", "LINENO", "LOGNAME", "OLDPWD", "OPTARG", "OPTIND", "PATH",
    "PPID", "PWD", "RANDOM", "SECONDS", "SHELL", "TERM", "TMPDIR", "UID", "USER",
];

/// The variables that texts use as `$NAME`, `${NAME}` or `$(NAME)` and do not set themselves. One
/// with a default of its own (`${NAME:-0}`) is not needed.
pub(super) fn variables(texts: &[&str]) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for text in texts {
        for (at, _) in text.match_indices('$') {
            let rest = &text[at + 1..];
            let (open, close) = match rest.chars().next() {
                Some('{') => (1, "}"),
                Some('(') => (1, ")"),
                _ => (0, ""),
            };
            let name = identifier(&rest[open..]);
            // `$$(NAME)` is no reference, and `$(hostname)` a command.
            let is_escaped = text[..at].ends_with('$') || text[..at].ends_with('\\');
            let is_command = close == ")" && name.chars().any(|letter| letter.is_ascii_lowercase());
            if !name.is_empty()
                && !is_escaped
                && !is_command
                && rest[open + name.len()..].starts_with(close)
            {
                found.insert(name.to_owned());
            }
        }
    }
    found.retain(|name| {
        let is_usual = USUAL.contains(&name.as_str())
            || name.ends_with("_SERVICE_HOST")
            || name.ends_with("_SERVICE_PORT");
        !is_usual && !texts.iter().any(|text| sets(text, name))
    });
    found
}

/// The letters of a name at the beginning of a text; empty where there is none.
fn identifier(text: &str) -> &str {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    if text.starts_with(|c: char| c.is_ascii_digit()) { "" } else { &text[..end] }
}

/// Whether a script gives a variable a value: `NAME=`, `for NAME in`, `read NAME`.
fn sets(text: &str, name: &str) -> bool {
    text.match_indices(name).any(|(at, _)| {
        let (before, after) = (&text[..at], &text[at + name.len()..]);
        let is_word = !before.ends_with(|c: char| c.is_ascii_alphanumeric() || "_${-".contains(c));
        let is_read = ["for ", "read ", "read -r "].iter().any(|word| before.ends_with(word));
        is_word
            && (after.starts_with('=')
                || (is_read && !after.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')))
    })
}

/// The names of files right below a directory that texts name.
pub(super) fn files(texts: &[&str], directory: &str) -> BTreeSet<String> {
    let below = format!("{}/", directory.trim_end_matches('/'));
    let named = texts
        .iter()
        .flat_map(|text| text.match_indices(&below).map(|(at, _)| &text[at + below.len()..]));
    let names = named.map(|rest| {
        &rest[..rest
            .find(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c))
            .unwrap_or(rest.len())]
    });
    names
        .map(|name| name.trim_end_matches('.').to_owned())
        .filter(|name| !name.is_empty())
        .collect()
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
