//! Decides from the name of a variable, field or option whether its value is a secret. No other
//! module lists such words.

use Kind::{Auth, Key, Password, Secret, Token};

/// What a word in a name stands for. Callers choose the kinds that their question is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Password,
    /// A password, or the settings of a login: `REDIS_AUTH`, `tls-auth-clients`.
    Auth,
    Secret,
    Token,
    /// Often no secret: `CACHE_KEY`.
    Key,
}

pub(crate) const ANY: &[Kind] = &[Password, Auth, Secret, Token, Key];
/// The kinds that a client logs in with.
pub(crate) const CREDENTIALS: &[Kind] = &[Password, Auth, Secret, Token];

/// The usual words of each kind, and the rarer ones. Each also counts at the end of a longer word:
/// `PGPASSWORD`.
const WORDS: [(Kind, &[&str], &[&str]); 5] = [
    (
        Password,
        &["password", "passwd", "pass", "pwd"],
        &["passwords", "passphrase", "passcode", "pw", "psw", "pswd", "masterauth", "primaryauth"],
    ),
    (Auth, &["auth"], &["credential", "credentials", "creds", "authorization"]),
    (Secret, &["secret"], &[]),
    (Token, &["token"], &[]),
    (Key, &["key"], &["salt", "cookie"]),
];
/// Words that only end like one of them.
const LOOKALIKES: &str = "askpass bypass compass noauth nopass oauth oldpwd valkey";
/// Parts that mention a secret anywhere in a word: `passwordfile`.
const PARTS: [(Kind, &str); 4] =
    [(Password, "passw"), (Auth, "authenticat"), (Auth, "oauth"), (Secret, "secret")];

/// How strongly the context says that a value is a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Confidence {
    /// Not a password.
    None,
    /// A password only if the value looks generated: `CACHE_KEY`.
    Weak,
    /// A password whatever the value looks like: `DB_PASSWORD`.
    Strong,
}

/// Each of [`WORDS`] has one of these. Most names have none.
pub(super) const STEMS: [&str; 10] =
    ["pass", "pw", "psw", "auth", "cred", "secret", "token", "key", "salt", "cookie"];
/// Endings of names that describe a password and do not hold one: `PASSWORD_FILE`.
const DESCRIPTIONS: &str = "addr address algorithm audience command conf dir domain enabled \
                            encoder encryption endpoint env expiry field file files header host \
                            id issuer length method mode name names namespace path policy port \
                            prefix provider ref required seconds server service sh timeout ttl \
                            type uri url user username var version";
/// First words of such names: `existingSecret`, `ALLOW_EMPTY_PASSWORD`.
const SWITCHES: &str =
    "allow automount disable enable existing fastcgi has no skip topology use uwsgi";
/// Words that make a `key` a credential.
const KEYS: &str = "access account api app auth encryption license private secret signing";

pub(super) fn is_listed(list: &str, word: &str) -> bool {
    list.contains(word) && list.split_ascii_whitespace().any(|listed| listed == word)
}

fn kind(word: &str) -> Option<Kind> {
    let found = WORDS
        .iter()
        .find(|(_, usual, rare)| usual.iter().chain(*rare).any(|end| word.ends_with(end)));
    found.filter(|_| !is_listed(LOOKALIKES, word)).map(|(kind, ..)| *kind)
}

/// The usual words of these kinds, in lower case.
pub(crate) fn usual_words(kinds: &[Kind]) -> Vec<&'static str> {
    WORDS
        .iter()
        .filter(|(kind, ..)| kinds.contains(kind))
        .flat_map(|(_, usual, _)| *usual)
        .copied()
        .collect()
}

/// Whether a name or a line is about a secret of these kinds. It need not hold one:
/// `PASSWORD_FILE`.
pub(crate) fn mentions(text: &str, kinds: &[Kind]) -> bool {
    words(text).iter().any(|word| {
        let by_part = PARTS.iter().filter(|(_, part)| word.contains(part)).map(|(kind, _)| *kind);
        kind(word)
            .or_else(|| kind(word.strip_suffix('s')?))
            .into_iter()
            .chain(by_part)
            .any(|kind| kinds.contains(&kind))
    })
}

/// Whether the value of a variable or option is a secret of these kinds.
pub(crate) fn holds(name: &str, kinds: &[Kind]) -> bool {
    match confidence(name) {
        Confidence::None => false,
        Confidence::Weak => kinds.iter().any(|kind| *kind != Auth && mentions(name, &[*kind])),
        Confidence::Strong => mentions(name, kinds),
    }
}

/// Whether any text below a field of Helm values may be a secret. `is_within` is the answer for the
/// field above.
pub(crate) fn may_hold(field: &str, is_within: bool) -> bool {
    let field_in_lower_case = field.to_ascii_lowercase();
    // `existingSecret` and `secretName` only name a Secret, and `auth` groups all settings of a
    // login.
    let names_one =
        field_in_lower_case.starts_with("existing") || field_in_lower_case.ends_with("name");
    !names_one && (is_within || field != "auth" && mentions(field, ANY))
}

/// Whether a field only resembles the name of a secret, which is enough to hide its value:
/// `passhash`, `existingPassword`.
pub(crate) fn resembles(field: &str) -> bool {
    let lower = field.to_ascii_lowercase();
    let names_one =
        describes(field) || lower.starts_with("existing") && !mentions(field, &[Password]);
    !names_one && !is_listed(LOOKALIKES, &lower) && STEMS.iter().any(|stem| lower.contains(stem))
}

/// Whether the last word of a name says that its value is something else than a secret:
/// `clusterName`.
pub(crate) fn describes(name: &str) -> bool {
    words(name).last().is_some_and(|last| is_listed(DESCRIPTIONS, last))
}

/// What a name says about its value.
pub(super) fn confidence(name: &str) -> Confidence {
    let lower = name.to_ascii_lowercase();
    if !STEMS.iter().any(|stem| lower.contains(stem)) {
        return Confidence::None;
    }
    let mut words = words(name);
    // Variables such as `API_KEYS` hold several. Fields such as `imagePullSecrets` hold names.
    let is_variable = name.contains('_') && !name.contains(char::is_lowercase);
    if let Some(plural) =
        words.last_mut().filter(|last| is_variable && is_listed("keys secrets", last))
    {
        plural.pop();
    }
    let (Some(first), Some(last)) = (words.first(), words.last()) else { return Confidence::None };
    let is_password = |word: &String| kind(word) == Some(Password);
    let is_credential = |word: &String| matches!(kind(word), Some(Auth | Secret | Token));
    let is_key = words
        .concat()
        .strip_suffix("key")
        .is_some_and(|rest| KEYS.split(' ').any(|kind| rest.ends_with(kind)));
    if words.iter().all(|word| kind(word).is_none())
        || is_listed("key proxy_pass", name)
        || is_listed(SWITCHES, first)
    {
        Confidence::None
    } else if is_listed(DESCRIPTIONS, last) {
        // `DB_PASSWORD_APP_USER` and `VAULT_SECRET_ID` may hold either.
        if is_variable && is_listed("header id server service user", last) {
            Confidence::Weak
        } else {
            Confidence::None
        }
    } else if is_key || is_credential(last) || last != "key" && words.iter().any(is_password) {
        Confidence::Strong
    } else {
        Confidence::Weak
    }
}

/// The words of `REDIS_PASSWORD`, `redis.password` or `redisPassword2`, in lower case.
fn words(name: &str) -> Vec<String> {
    let mut spaced = String::new();
    let mut after_lower_case = false;
    for letter in name.chars() {
        if after_lower_case && letter.is_ascii_uppercase() {
            spaced.push(' ');
        }
        after_lower_case = letter.is_ascii_lowercase();
        spaced.push(if letter.is_ascii_alphabetic() { letter.to_ascii_lowercase() } else { ' ' });
    }
    spaced.split_whitespace().map(ToOwned::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::{Confidence::*, *};
    use rstest::rstest;

    #[test]
    fn every_word_has_a_stem() {
        for word in WORDS.iter().flat_map(|(_, usual, rare)| usual.iter().chain(*rare)) {
            assert!(STEMS.iter().any(|stem| word.contains(stem)), "{word}");
        }
    }

    #[rstest]
    #[case::held(
        "requirepass masterauth tls-key-file-pass REDISAUTH ROOTPW SECRET_KEY_BASE \
         REDIS_PASSWORD_2 apiToken",
        true,
        true
    )]
    #[case::mentioned(
        "PASSWORD_FILE passwordfile ALLOW_EMPTY_PASSWORD tls-auth-clients imagePullSecrets \
         TOKEN_TTL",
        true,
        false
    )]
    #[case::neither("BYPASS_CACHE PASSENGER_PORT AUTHOR TOKENIZER OLDPWD appendonly", false, false)]
    fn a_name_holds_a_credential_or_only_mentions_one(
        #[case] names: &str,
        #[case] is_mentioned: bool,
        #[case] is_held: bool,
    ) {
        for name in names.split(' ') {
            assert_eq!(
                (mentions(name, CREDENTIALS), holds(name, CREDENTIALS)),
                (is_mentioned, is_held),
                "{name}"
            );
        }
    }

    #[test]
    fn the_names_of_servers_are_no_keys() {
        assert_eq!(
            ["VALKEY_PORT", "KEYDB_PORT", "X-Api-Key", "Cookie"].map(|name| mentions(name, ANY)),
            [false, false, true, true]
        );
    }

    #[test]
    fn plurals_and_qualified_names_may_hold_passwords() {
        let names = [
            "MCP_API_KEYS",
            "CLIENT_SECRETS",
            "AUTHORIZATION",
            "DB_PASSWORD_APP_USER",
            "imagePullSecrets",
            "DB_PASSWORD_FILE",
        ];
        assert_eq!(names.map(confidence), [Strong, Strong, Strong, Weak, None, None]);
    }
}
