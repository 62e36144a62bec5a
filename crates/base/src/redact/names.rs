//! Decides from the name of a variable, field or option whether its value is a secret. No other
//! module lists such words.

use SecretKind::{Auth, Key, Password, Secret, Token};

/// The kind of secret that a word in a name suggests. Callers choose the kinds they look for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretKind {
    Password,
    /// A password, or the settings of a login: `REDIS_AUTH`, `tls-auth-clients`.
    Auth,
    Secret,
    Token,
    /// Often no secret: `CACHE_KEY`.
    Key,
}

/// All kinds of secret.
pub const ALL_SECRET_KINDS: &[SecretKind] = &[Password, Auth, Secret, Token, Key];
/// The kinds that a client logs in with.
pub const CREDENTIALS: &[SecretKind] = &[Password, Auth, Secret, Token];

/// The words for one kind of secret. Each also counts at the end of a longer word: `PGPASSWORD`.
struct Vocabulary {
    kind: SecretKind,
    /// The common words. Other modules also build regular expressions from these.
    usual: &'static [&'static str],
    /// Further words, which count in a name but are left out of those expressions.
    rare: &'static [&'static str],
}

impl Vocabulary {
    fn matches(&self, word: &str) -> bool {
        self.usual.iter().chain(self.rare).any(|ending| word.ends_with(ending))
    }
}

const WORDS: [Vocabulary; 5] = [
    Vocabulary {
        kind: Password,
        usual: &["password", "passwd", "pass", "pwd"],
        rare: &[
            "passwords",
            "passphrase",
            "passcode",
            "pw",
            "psw",
            "pswd",
            "masterauth",
            "primaryauth",
        ],
    },
    Vocabulary {
        kind: Auth,
        usual: &["auth"],
        rare: &["credential", "credentials", "creds", "authorization"],
    },
    Vocabulary { kind: Secret, usual: &["secret"], rare: &[] },
    Vocabulary { kind: Token, usual: &["token"], rare: &[] },
    Vocabulary { kind: Key, usual: &["key"], rare: &["salt", "cookie"] },
];
/// Words that end like one of [`WORDS`], but name no secret.
const LOOKALIKES: &str = "askpass bypass compass noauth nopass oauth oldpwd valkey";
/// Strings that mention a secret at any position in a word, as `passw` does in `passwordfile`.
const PARTS: [(SecretKind, &str); 4] =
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

/// Each of [`WORDS`] contains one of these stems. Most names contain none, which makes a quick
/// first test.
pub(super) const STEMS: [&str; 10] =
    ["pass", "pw", "psw", "auth", "cred", "secret", "token", "key", "salt", "cookie"];
/// Endings of names that describe a password and do not hold one: `PASSWORD_FILE`.
const DESCRIPTIVE_SUFFIXES: &str = "addr address algorithm audience command conf dir domain enabled \
                            encoder encryption endpoint env expiry field file files header host \
                            id issuer length method mode name names namespace path policy port \
                            prefix provider ref required seconds server service sh timeout ttl \
                            type uri url user username var version";
/// First words of names that only configure a secret and do not hold one: `existingSecret`,
/// `ALLOW_EMPTY_PASSWORD`.
const SWITCH_PREFIXES: &str =
    "allow automount disable enable existing fastcgi has no skip topology use uwsgi";
/// Words that make a following `key` a credential, as in `API_KEY`.
const KEY_QUALIFIERS: &str =
    "access account api app auth encryption license private secret signing";

/// Whether a word is in a list that is separated by spaces.
pub(super) fn is_listed(list: &str, word: &str) -> bool {
    list.contains(word) && list.split_ascii_whitespace().any(|listed| listed == word)
}

/// Returns the kind of secret that a lower-case word names, if any.
fn kind_of_word(word: &str) -> Option<SecretKind> {
    let vocabulary = WORDS.iter().find(|vocabulary| vocabulary.matches(word))?;
    if is_listed(LOOKALIKES, word) { None } else { Some(vocabulary.kind) }
}

/// The usual words of these kinds, in lower case.
pub fn usual_words(kinds: &[SecretKind]) -> Vec<&'static str> {
    WORDS
        .iter()
        .filter(|vocabulary| kinds.contains(&vocabulary.kind))
        .flat_map(|vocabulary| vocabulary.usual)
        .copied()
        .collect()
}

/// Whether a name or a line is about a secret of these kinds. It need not hold the secret itself:
/// `PASSWORD_FILE` counts too.
pub fn mentions(text: &str, kinds: &[SecretKind]) -> bool {
    split_into_words(text).iter().any(|word| word_mentions(word, kinds))
}

/// Whether a word, its singular or a part of it names a secret of these kinds.
fn word_mentions(word: &str, kinds: &[SecretKind]) -> bool {
    let word_kind = kind_of_word(word).or_else(|| kind_of_word(word.strip_suffix('s')?));
    if word_kind.is_some_and(|kind| kinds.contains(&kind)) {
        return true;
    }
    PARTS.iter().any(|(kind, part)| kinds.contains(kind) && word.contains(part))
}

/// Whether the value of a variable or option is a secret of these kinds.
pub fn names_secret_of_kind(name: &str, kinds: &[SecretKind]) -> bool {
    match confidence(name) {
        Confidence::None => false,
        // A weak name with `auth`, such as `tls-auth-clients`, is a setting of the login and holds
        // no secret.
        Confidence::Weak => kinds.iter().any(|kind| *kind != Auth && mentions(name, &[*kind])),
        Confidence::Strong => mentions(name, kinds),
    }
}

/// Whether any text below a field of Helm values may be a secret. `parent_may_hold` is the answer
/// for the field above.
pub fn may_hold_secret(field: &str, parent_may_hold: bool) -> bool {
    let field_in_lower_case = field.to_ascii_lowercase();
    // `existingSecret` and `secretName` only name a Secret.
    let is_reference =
        field_in_lower_case.starts_with("existing") || field_in_lower_case.ends_with("name");
    if is_reference {
        return false;
    }
    // `auth` groups all settings of a login, such as the user name, so it does not mark them all as
    // secret.
    let names_secret = field != "auth" && mentions(field, ALL_SECRET_KINDS);
    parent_may_hold || names_secret
}

/// Whether a field only resembles the name of a secret, which is enough to hide its value:
/// `passhash`, `existingPassword`.
pub fn resembles_secret_name(field: &str) -> bool {
    let lower = field.to_ascii_lowercase();
    // `existingSecret` only names a Secret, but `existingPassword` may hold the password itself.
    let names_existing_object = lower.starts_with("existing") && !mentions(field, &[Password]);
    if names_existing_object || has_descriptive_suffix(field) || is_listed(LOOKALIKES, &lower) {
        return false;
    }
    STEMS.iter().any(|stem| lower.contains(stem))
}

/// Whether the last word of a name shows that its value is not itself a secret, as in
/// `clusterName`.
pub fn has_descriptive_suffix(name: &str) -> bool {
    split_into_words(name).last().is_some_and(|last| is_listed(DESCRIPTIVE_SUFFIXES, last))
}

/// Returns how strongly the name of a variable, field or option suggests a password.
pub(super) fn confidence(name: &str) -> Confidence {
    let lower = name.to_ascii_lowercase();
    if !STEMS.iter().any(|stem| lower.contains(stem)) {
        return Confidence::None;
    }

    let mut words = split_into_words(name);
    // A variable such as `API_KEYS` holds several secrets, so it is read as `API_KEY`. A field such
    // as `imagePullSecrets` holds only names, so its plural stays and matches no word.
    let is_variable = name.contains('_') && !name.contains(char::is_lowercase);
    if is_variable
        && let Some(last) = words.last_mut()
        && is_listed("keys secrets", last)
    {
        last.pop();
    }
    let (Some(first), Some(last)) = (words.first(), words.last()) else { return Confidence::None };

    let has_secret_word = words.iter().any(|word| kind_of_word(word).is_some());
    // A plain `key` names an entry, as in `secretKeyRef`. nginx's `proxy_pass` holds an address.
    let is_known_exception = is_listed("key proxy_pass", name);
    if !has_secret_word || is_known_exception || is_listed(SWITCH_PREFIXES, first) {
        return Confidence::None;
    }

    if is_listed(DESCRIPTIVE_SUFFIXES, last) {
        // `DB_PASSWORD_APP_USER` and `VAULT_SECRET_ID` may hold a secret in spite of their endings.
        let is_ambiguous = is_variable && is_listed("header id server service user", last);
        return if is_ambiguous { Confidence::Weak } else { Confidence::None };
    }

    let is_credential = matches!(kind_of_word(last), Some(Auth | Secret | Token));
    // `passwordKey` usually names the entry of a Secret that holds the password.
    let is_password =
        last != "key" && words.iter().any(|word| kind_of_word(word) == Some(Password));
    if is_credential_key(&words.concat()) || is_credential || is_password {
        Confidence::Strong
    } else {
        Confidence::Weak
    }
}

/// Whether a name in lower case and without separators ends like `apikey` or `privatekey`.
fn is_credential_key(name: &str) -> bool {
    let Some(rest) = name.strip_suffix("key") else { return false };
    KEY_QUALIFIERS.split(' ').any(|qualifier| rest.ends_with(qualifier))
}

/// The words of `REDIS_PASSWORD`, `redis.password` or `redisPassword2`, in lower case.
fn split_into_words(name: &str) -> Vec<String> {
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
        for word in WORDS.iter().flat_map(|words| words.usual.iter().chain(words.rare)) {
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
                (mentions(name, CREDENTIALS), names_secret_of_kind(name, CREDENTIALS)),
                (is_mentioned, is_held),
                "{name}"
            );
        }
    }

    #[test]
    fn the_names_of_servers_are_no_keys() {
        assert_eq!(
            ["VALKEY_PORT", "KEYDB_PORT", "X-Api-Key", "Cookie"]
                .map(|name| mentions(name, ALL_SECRET_KINDS)),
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
