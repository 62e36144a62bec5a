//! Collects user names, passwords and key patterns, and orders the logins that are worth trying.
//!
//! The manifests often do not say which password belongs to which user. The test's client therefore
//! tries the likely combinations against the Redis that the test has started.

use redis_conformance_base::{
    products,
    redact::names::{SecretKind, names_secret_of_kind},
};
use redis_conformance_manifest::roles::Config;
use redis_conformance_traffic::{Endpoint, Secret};
use std::iter;

const MAX_LOGINS: usize = 128;
const MAX_PREFIXES: usize = 32;
const DEFAULT_USER: &str = "default";
/// The ACL rule for a user that accepts any password. AUTH still needs one, so this word is sent.
pub(super) const NOPASS: &str = "nopass";

/// One login to try.
#[derive(Clone, PartialEq)]
pub(super) struct Credential {
    /// `None` for the user `default`.
    pub(super) username: Option<String>,
    /// `None` if the client sends no AUTH.
    pub(super) password: Option<Secret>,
}

/// A value that may be a password. Its user is not known.
#[derive(Clone)]
struct PasswordCandidate {
    /// The name of the variable or the Secret key that holds the value.
    name: String,
    password: Secret,
}

/// The users, passwords and key prefixes found for a server. Each list has the most likely first.
#[derive(Clone, Default)]
pub(super) struct Credentials {
    /// The logins whose user and password were found together, such as in one URL or ACL line.
    complete_logins: Vec<Credential>,
    password_candidates: Vec<PasswordCandidate>,
    /// The names that are known to be users, because an ACL rule or a login without a password has
    /// them.
    known_users: Vec<String>,
    /// The names that may be users: the values of variables and Secret keys such as
    /// `REDIS_USERNAME`.
    guessed_users: Vec<String>,
    /// The key prefixes that ACL rules allow.
    prefixes: Vec<String>,
}

impl Credentials {
    /// Adds a login, or as much of one as is known.
    pub(super) fn add_login(&mut self, user: Option<&str>, password: Option<&str>) {
        match (user, password) {
            // A password without a user belongs to the user `default`.
            (user, Some(password)) => {
                self.complete_logins
                    .push(credential(user.unwrap_or(DEFAULT_USER), &password.into()));
            }
            // This user will be tried with every password candidate.
            (Some(user), None) => self.known_users.push(user.to_owned()),
            // The client will also try to work without logging in.
            (None, None) => {
                self.complete_logins.push(Credential { username: None, password: None });
            }
        }
    }

    /// Adds the passwords and ACL rules of a config or ACL file.
    pub(super) fn add_config(&mut self, config: &Config) {
        self.add_password_setting(config, "requirepass", None);
        self.add_password_setting(config, "masterauth", config.value("masteruser"));

        for line in config.settings("user") {
            // On a command line, one argument may hold the user and all its rules.
            let mut words = line.values.iter().flat_map(|value| value.split_whitespace());
            let Some(user) = words.next() else { continue };
            self.add_login(Some(user), None);

            for rule in words {
                if let Some(password) = password_in_rule(rule) {
                    // In a start script, `>$APP_PASSWORD` names a variable and is not the password.
                    // An `open` line has such a part, which only the running container knows.
                    let depends_on_runtime = line.open;
                    let is_unexpanded_variable = depends_on_runtime && password.contains('$');
                    if !is_unexpanded_variable {
                        self.add_login(Some(user), Some(password));
                    }
                } else if let Some(prefix) = key_prefix_in_rule(rule) {
                    self.prefixes.push(prefix);
                }
            }
        }
    }

    /// Adds the values of a setting as passwords of `user`. The last line comes first, because it
    /// overrides the earlier ones. Skips the lines that are `open`, which means that only the
    /// running container knows their value.
    fn add_password_setting(&mut self, config: &Config, setting: &str, user: Option<&str>) {
        for line in config.settings(setting).iter().rev().filter(|line| !line.open) {
            for password in &line.values {
                self.add_login(user, Some(password));
            }
        }
    }

    /// Adds an environment variable or an entry of a Secret. Its value may be a URL, a user name, a
    /// password or a whole file. `is_secret` says whether the value comes from a Secret.
    pub(super) fn add_value(&mut self, name: &str, value: &str, is_secret: bool) {
        let words = value.split(|letter: char| letter.is_whitespace() || "\"'".contains(letter));
        for url in words.filter_map(login_in_url) {
            self.add_login(url.username.as_deref(), url.password.as_ref().map(Secret::expose));
        }
        // A Secret may hold a whole `redis.conf` or ACL file.
        if is_secret {
            self.add_config(&Config::from_text(value));
        }

        // An empty value, a file or a URL is not itself a user name or a password.
        let trimmed = value.trim();
        if trimmed.is_empty() || trimmed.contains('\n') || trimmed.contains("://") {
            return;
        }

        let upper_name = name.to_ascii_uppercase();
        if upper_name.ends_with("USER") || upper_name.ends_with("USERNAME") {
            self.guessed_users.push(trimmed.to_owned());
        }
        if is_secret || names_secret_of_kind(name, &[SecretKind::Password, SecretKind::Auth]) {
            // Whether a final newline is part of the password depends on how the start script reads
            // it, so both forms are tried.
            for password in [trimmed, value] {
                let name = name.to_owned();
                self.password_candidates
                    .push(PasswordCandidate { name, password: password.into() });
            }
        }
    }

    /// Returns the logins to try, the most likely first.
    pub(super) fn logins(&self) -> Vec<Credential> {
        let named_users = self.known_users.iter().chain(&self.guessed_users).map(String::as_str);
        let users = distinct(iter::once(DEFAULT_USER).chain(named_users), MAX_LOGINS);

        let written_together = self.complete_logins.iter().cloned();
        let matched_by_name =
            self.known_users.iter().flat_map(|user| self.logins_named_after(user));
        let all_combinations =
            self.password_candidates.iter().flat_map(|candidate| candidate.with_each_user(&users));
        let with_name_as_user =
            self.password_candidates.iter().map(PasswordCandidate::with_name_as_user);

        let logins = written_together
            .chain(matched_by_name)
            .chain(all_combinations)
            .chain(with_name_as_user);
        distinct(logins, MAX_LOGINS)
    }

    /// Pairs the user with each password whose variable or Secret key contains the user's name.
    fn logins_named_after(&self, user: &str) -> impl Iterator<Item = Credential> {
        let lower_user = user.to_lowercase();
        self.password_candidates
            .iter()
            .filter(move |candidate| candidate.name.to_lowercase().contains(&lower_user))
            .map(move |candidate| credential(user, &candidate.password))
    }

    /// Returns the key prefixes to try, the empty one first.
    pub(super) fn prefixes(&self) -> Vec<&str> {
        distinct(iter::once("").chain(self.prefixes.iter().map(String::as_str)), MAX_PREFIXES)
    }
}

impl PasswordCandidate {
    fn with_each_user(&self, users: &[&str]) -> impl Iterator<Item = Credential> {
        users.iter().map(move |user| credential(user, &self.password))
    }

    /// Guesses the user from the name of the variable or Secret key: `app` for `app` or
    /// `app-password`.
    fn with_name_as_user(&self) -> Credential {
        credential(self.name.trim_end_matches("-password"), &self.password)
    }
}

fn credential(user: &str, password: &Secret) -> Credential {
    let username = if user == DEFAULT_USER { None } else { Some(user.to_owned()) };
    Credential { username, password: Some(password.clone()) }
}

/// Returns the password that an ACL rule allows: `secret` for `>secret`.
fn password_in_rule(rule: &str) -> Option<&str> {
    if rule == NOPASS { Some(NOPASS) } else { rule.strip_prefix('>') }
}

/// Returns a prefix of keys that an ACL rule allows: `app:` for `~app:*` or `%RW~app:*`.
fn key_prefix_in_rule(rule: &str) -> Option<String> {
    let (_permissions, pattern) = rule.split_once('~')?;
    // In an ACL selector such as `(+set ~app:*)`, the last rule ends with a parenthesis.
    let prefix = pattern.trim_end_matches(')').strip_suffix('*')?;
    // Any letter matches the wildcards that remain, so `~app:*:jobs:*` allows `app:x:jobs:`.
    Some(prefix.replace(['*', '?'], "x"))
}

/// If the word is a Redis or Sentinel URL with a login, returns an endpoint with that login.
fn login_in_url(word: &str) -> Option<Endpoint> {
    let (scheme, rest) = word.split_once("://")?;
    let is_redis = products::SCHEMES.iter().any(|known| scheme.contains(known));
    if !is_redis && !scheme.contains("sentinel") {
        return None;
    }

    // Only the login is parsed, because the rest may name several hosts.
    let (login, _hosts) = rest.rsplit_once('@')?;
    format!("redis://{login}@host").parse().ok()
}

/// Returns the first `limit` distinct items.
pub(super) fn distinct<T: PartialEq>(items: impl IntoIterator<Item = T>, limit: usize) -> Vec<T> {
    let mut kept = Vec::new();
    for item in items {
        if kept.len() == limit {
            break;
        }
        if !kept.contains(&item) {
            kept.push(item);
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[rstest::rstest]
    #[case("user app on >pw ~app:*", "", "")]
    #[case("user app on #0a1b %RW~app:*", "anything", "pw\n")]
    #[case("user other on ~app:*", "URL", "rediss://app:%70w@a:1,b:2/0")]
    #[case("user other on (+set ~app:*)", "app-password", "pw")]
    fn a_login_and_its_prefix_are_found(
        #[case] rules: &str,
        #[case] key: &str,
        #[case] value: &str,
    ) {
        let mut found = Credentials::default();
        found.add_config(&Config::from_text(rules));
        found.add_value(key, value, true);
        assert!(found.logins().contains(&credential("app", &"pw".into())));
        assert_eq!(found.prefixes(), ["", "app:"]);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn any_secrets_give_a_bounded_number_of_logins(values in prop::collection::vec("(user |redis://)?[a-cé >~*:@%\"]{0,12}", 0..60)) {
            let mut found = Credentials::default();
            for value in &values {
                found.add_value("user", value, true);
            }
            prop_assert!(found.logins().len() <= MAX_LOGINS);
        }
    }
}
