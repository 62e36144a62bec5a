//! Collects user names, passwords and key patterns, and orders the logins that are worth trying.

use crate::{
    base::{
        products,
        redact::names::{Kind, holds},
    },
    manifest::roles::Config,
    survival::traffic::{Endpoint, Secret},
};

const MAX_LOGINS: usize = 128;
const MAX_PREFIXES: usize = 32;
/// AUTH needs a password even for a user that accepts any.
pub(super) const NOPASS: &str = "nopass";

/// A user and a password. No user is `default`; no password is no AUTH.
pub(super) type Credential = (Option<String>, Option<Secret>);

/// What is known about a server's users, the most likely first.
#[derive(Clone, Default)]
pub(super) struct Credentials {
    /// User and password were written together.
    pairs: Vec<Credential>,
    /// Possible passwords, each with the name of its variable or Secret key.
    values: Vec<(String, Secret)>,
    acl_users: Vec<String>,
    other_users: Vec<String>,
    prefixes: Vec<String>,
}

/// The first `limit` distinct items.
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

fn credential(user: &str, password: &Secret) -> Credential {
    ((user != "default").then(|| user.to_owned()), Some(password.clone()))
}

impl Credentials {
    /// Adds a login. A user without a password is tried with every password that is found.
    pub(super) fn add_login(&mut self, user: Option<&str>, password: Option<&str>) {
        match (user, password) {
            (user, Some(password)) => {
                self.pairs.push(credential(user.unwrap_or("default"), &password.into()));
            }
            (Some(user), None) => self.acl_users.push(user.to_owned()),
            (None, None) => self.pairs.push((None, None)),
        }
    }

    /// Adds the passwords and ACL rules of a config or ACL file.
    pub(super) fn add_config(&mut self, config: &Config) {
        for (user, name) in [(None, "requirepass"), (config.value("masteruser"), "masterauth")] {
            for password in config
                .settings(name)
                .iter()
                .rev()
                .filter(|line| !line.open)
                .flat_map(|line| &line.values)
            {
                self.add_login(user, Some(password));
            }
        }
        for line in config.settings("user") {
            // On a command line one argument may hold the whole rule.
            let mut words = line.values.iter().flat_map(|value| value.split_whitespace());
            let Some(user) = words.next() else { continue };
            self.add_login(Some(user), None);
            for rule in words {
                if let Some(password) =
                    rule.strip_prefix('>').or((rule == NOPASS).then_some(NOPASS))
                {
                    if !line.open || !password.contains('$') {
                        self.add_login(Some(user), Some(password));
                    }
                } else if let Some(prefix) = rule
                    .split_once('~')
                    .and_then(|(_, pattern)| pattern.trim_end_matches(')').strip_suffix('*'))
                {
                    self.prefixes.push(prefix.replace(['*', '?'], "x"));
                }
            }
        }
    }

    /// Adds a variable or an entry of a Secret: a URL, a user name, a password or a whole file.
    pub(super) fn add_value(&mut self, name: &str, value: &str, is_secret: bool) {
        let (upper, trimmed) = (name.to_ascii_uppercase(), value.trim());
        for word in value.split(|letter: char| letter.is_whitespace() || "\"'".contains(letter)) {
            if let Some((scheme, rest)) = word.split_once("://")
                && products::SCHEMES.iter().chain(&["sentinel"]).any(|known| scheme.contains(known))
                && let Some((login, _)) = rest.rsplit_once('@')
                && let Ok(url) = format!("redis://{login}@host").parse::<Endpoint>()
            {
                self.add_login(url.username.as_deref(), url.password.as_ref().map(Secret::expose));
            }
        }
        if is_secret {
            self.add_config(&Config::of_text(value));
        }
        if trimmed.is_empty() || trimmed.contains('\n') || trimmed.contains("://") {
            return;
        }
        if upper.ends_with("USER") || upper.ends_with("USERNAME") {
            self.other_users.push(trimmed.to_owned());
        }
        if is_secret || holds(name, &[Kind::Password, Kind::Auth]) {
            // A final newline is part of the password or not, depending on how the start script
            // reads it.
            self.values.extend([trimmed, value].map(|password| (name.to_owned(), password.into())));
        }
    }

    /// The logins to try, in order.
    pub(super) fn logins(&self) -> Vec<Credential> {
        let by_name = self.acl_users.iter().flat_map(|user| {
            let named = self
                .values
                .iter()
                .filter(move |(name, _)| name.to_lowercase().contains(&user.to_lowercase()));
            named.map(move |(_, password)| credential(user, password))
        });
        let users = distinct(
            std::iter::once("default")
                .chain(self.acl_users.iter().chain(&self.other_users).map(String::as_str)),
            MAX_LOGINS,
        );
        let crossed = self
            .values
            .iter()
            .flat_map(|(_, password)| users.iter().map(move |user| credential(user, password)));
        let by_key = self
            .values
            .iter()
            .map(|(name, password)| credential(name.trim_end_matches("-password"), password));
        distinct(self.pairs.iter().cloned().chain(by_name).chain(crossed).chain(by_key), MAX_LOGINS)
    }

    /// The key prefixes to try, the empty one first.
    pub(super) fn prefixes(&self) -> Vec<&str> {
        distinct(std::iter::once("").chain(self.prefixes.iter().map(String::as_str)), MAX_PREFIXES)
    }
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
        found.add_config(&Config::of_text(rules));
        found.add_value(key, value, true);
        assert!(found.logins().contains(&credential("app", &"pw".into())));
        assert_eq!(found.prefixes(), ["", "app:"]);
    }

    proptest! {
        #![proptest_config(crate::seeded(64))]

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
