//! Takes secrets out of everything that is written down: as they are, in base64, percent-encoded
//! and escaped for JSON.
//!
//! A [`Redactor`] first learns the secrets from the manifests and from the output of programs, and
//! then replaces them in any text. A secret that is also an "ordinary word", such as `redis`, is
//! replaced only where the text before it marks it as a password. A [`PrivateValue`] is secret
//! because of where it comes from.

mod forms;
pub mod names;
mod ordinary;
mod passwords;
pub mod placeholder;
mod private;
mod quoted;
mod steps;
mod syntax;
mod value;
mod webhooks;

use crate::percent;
use base64::{Engine as _, engine::general_purpose as alphabets};
use forms::SecretForms;
use ordinary::OrdinaryWords;
use passwords::PasswordSearch;
use percent_encoding::percent_decode_str;
use private::PrivateValues;
pub use private::{PrivateValue, is_common_value, is_option};
use regex::bytes::{Regex, RegexBuilder};
use serde_json::{Map, Value};
use std::{
    borrow::Cow,
    collections::{BTreeSet, HashSet},
    fmt::Write as _,
    hash::BuildHasher as _,
    ops::Range,
    sync::{Arc, OnceLock, PoisonError, RwLock},
};
pub use value::{is_switch, looks_random};

/// The text that replaces a secret.
pub const REDACTED: &str = "[redacted]";
/// Secrets shorter than this are found only as whole words. Otherwise every text would be full of
/// redactions.
const SHORT_SECRET_LENGTH: usize = 6;
/// Secrets longer than this are files or keys, which no command line quotes.
const LONG_SECRET_LENGTH: usize = 256;

/// Collects the secrets of a run and removes them from output. Clones share the secrets.
#[derive(Clone, Debug, Default)]
pub struct Redactor {
    known: Arc<RwLock<KnownSecrets>>,
}

#[derive(Debug, Default)]
struct KnownSecrets {
    secrets: BTreeSet<Vec<u8>>,
    /// Parts of passwords that a program may print on their own, such as `sword` of `pa$sword`.
    /// They are found only as whole words.
    pieces: BTreeSet<Vec<u8>>,
    private: PrivateValues,
    ordinary: OrdinaryWords,
    /// The hashes of the sets of objects that were searched. Most scenarios bring the same objects,
    /// which need no second search.
    searched_object_hashes: HashSet<u64>,
    /// The patterns that find these secrets in a text. They are compiled on first use, and reset
    /// whenever a secret or a name is added.
    patterns: OnceLock<Patterns>,
}

#[derive(Debug)]
struct Patterns {
    secrets: SecretForms,
    /// Matches secrets that are ordinary words, but only after text that marks them as passwords.
    ordinary: Option<Regex>,
}

impl Redactor {
    /// Creates a redactor with the secrets of these objects; see [`Self::objects`].
    pub fn from_objects<'v>(objects: impl IntoIterator<Item = &'v Value>) -> Self {
        let mut known = KnownSecrets::default();
        known.learn(objects);
        Self { known: Arc::new(RwLock::new(known)) }
    }

    /// Adds a secret. An ordinary word, such as `redis`, is redacted only where it is used as a
    /// password.
    pub fn secret(&self, value: &[u8]) {
        let value = value.trim_ascii();
        if value.is_empty() {
            return;
        }
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        if known.secrets.insert(value.to_vec()) {
            known.patterns = OnceLock::new();
        }
    }

    /// Learns the secrets of one object, as [`Self::objects`] does.
    pub fn object(&self, object: &Value) {
        self.objects([object]);
    }

    /// Learns the values of Secrets, the passwords in any field of any object, and which words the
    /// objects use. One object may say that a value of another is a password. Addresses without a
    /// password or a token in them are not secret, whatever holds them.
    pub fn objects<'v>(&self, objects: impl IntoIterator<Item = &'v Value>) {
        let objects: Vec<&Value> = objects.into_iter().collect();
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        let hash = known.searched_object_hashes.hasher().hash_one(&objects);
        if known.searched_object_hashes.insert(hash) {
            known.learn(objects);
        }
    }

    /// Learns the names of objects, files and folders, which are never redacted in part. Redacting
    /// a part of a name would spoil a report and give the password away.
    pub fn learn_names<'n>(&self, names: impl IntoIterator<Item = &'n str>) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        for name in names {
            if known.ordinary.learn_name(name) {
                known.patterns = OnceLock::new();
            }
        }
    }

    /// Learns the passwords that a program prints, such as one that a start script computed.
    pub fn learn_from_output(&self, output: &[u8]) {
        for password in passwords::in_output(&String::from_utf8_lossy(output)) {
            self.secret(password.as_bytes());
        }
    }

    /// Returns the bytes with every known secret replaced by [`REDACTED`].
    #[must_use]
    pub fn bytes<'a>(&self, bytes: &'a [u8]) -> Cow<'a, [u8]> {
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        replace_spans(bytes, known.spans(bytes, None), &known.ordinary)
    }

    /// Redacts lines of a source file. The text itself is searched too, because comments and
    /// overridden defaults hold passwords that no object has.
    pub fn redact_source(&self, text: &str) -> String {
        let text_redactor = Self::from_objects([&text.into()]);
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        let found_in_text =
            &mut *text_redactor.known.write().unwrap_or_else(PoisonError::into_inner);

        // Drop the secrets that `known` finds anyway. Most lines then have none left, so no second
        // pattern must be compiled. An ordinary word stays, because it is found only after a
        // password's key, and `known` may lack the key that this text uses.
        found_in_text
            .secrets
            .retain(|secret| !known.secrets.contains(secret) || known.ordinary.is_ordinary(secret));
        found_in_text.pieces.retain(|piece| !known.pieces.contains(piece));

        // The text alone does not show which words are ordinary. If the manifests have the image
        // `getorchard/web`, the password `orchard` must not be cut out of that name.
        found_in_text
            .ordinary
            .learn_from(&known.ordinary, found_in_text.secrets.union(&found_in_text.pieces));

        let bytes = text.as_bytes();
        let spans = [known.spans(bytes, None), found_in_text.spans(bytes, None)].concat();
        let redacted = replace_spans(bytes, spans, &known.ordinary);
        String::from_utf8_lossy(&redacted).into_owned()
    }

    /// Whether a text is a secret or contains one. An ordinary word counts too.
    pub fn contains_secret(&self, text: &str) -> bool {
        self.is_known_secret(text) || self.redact_source(text) != text
    }

    fn is_known_secret(&self, text: &str) -> bool {
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        known.secrets.contains(text.as_bytes())
    }

    /// Returns the text with every known secret replaced by [`REDACTED`].
    #[must_use]
    pub fn text(&self, text: &str) -> String {
        String::from_utf8_lossy(&self.bytes(text.as_bytes())).into_owned()
    }

    /// Returns the text as a report shows it: redacted, and with invisible characters as escapes.
    #[must_use]
    pub fn message(&self, text: &str) -> String {
        crate::invisible::show(&self.text(text))
    }

    /// Redacts the keys and values of a JSON value. A number that is a secret becomes a string.
    #[must_use]
    pub fn json(&self, value: Value) -> Value {
        self.json_after("", value)
    }

    /// Redacts a JSON value. `preceding` is its key or the preceding argument, which decides
    /// whether an ordinary word is a password.
    fn json_after(&self, preceding: &str, value: Value) -> Value {
        match value {
            Value::String(text) => {
                // The ordinary word `redis` is not redacted on its own. So redact it together with
                // its key: `password=redis` is changed, and `host=redis` is not.
                let is_password = self.is_known_secret(&text)
                    && self.text(&format!("{preceding}={text}")).ends_with(REDACTED);
                Value::String(if is_password {
                    REDACTED.to_owned()
                } else {
                    self.field(preceding, &text)
                })
            }
            Value::Array(items) => self.json_array(preceding, items),
            Value::Object(fields) => self.json_object(preceding, fields),
            Value::Number(number) => {
                // A measured number may equal a short private value by chance, and stays a number.
                let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
                let is_secret = !known.secret_spans(number.to_string().as_bytes()).is_empty();
                if is_secret { REDACTED.into() } else { Value::Number(number) }
            }
            other => other,
        }
    }

    /// Redacts the text of the field with this name.
    fn field(&self, name: &str, text: &str) -> String {
        let known = self.known.read().unwrap_or_else(PoisonError::into_inner);
        let bytes = text.as_bytes();
        let redacted = replace_spans(bytes, known.spans(bytes, Some(name)), &known.ordinary);
        String::from_utf8_lossy(&redacted).into_owned()
    }

    /// Redacts a list, whose items may be the arguments of a command.
    fn json_array(&self, preceding: &str, items: Vec<Value>) -> Value {
        let mut preceding = preceding.to_owned();
        let mut redacted = Vec::new();
        for item in items {
            let before_next_item = match item.as_str() {
                // In `auth-pass mymaster PASSWORD`, the two words before the password mark it.
                Some(word) if preceding == "auth-pass" => format!("{preceding} {word}"),
                Some(word) => word.to_owned(),
                None => String::new(),
            };
            redacted.push(self.json_after(&preceding, item));
            preceding = before_next_item;
        }
        Value::Array(redacted)
    }

    fn json_object(&self, preceding: &str, fields: Map<String, Value>) -> Value {
        // In `{name: REDIS_PASSWORD, value: redis}`, it is the name that marks the value as a
        // password.
        let variable = fields.get("name").and_then(Value::as_str).unwrap_or(preceding).to_owned();

        let mut redacted = Map::new();
        for (key, value) in fields {
            let name = if key == "value" { &variable } else { &key };
            redacted.insert(self.text(&key), self.json_after(name, value));
        }
        Value::Object(redacted)
    }
}

impl KnownSecrets {
    fn learn<'v>(&mut self, objects: impl IntoIterator<Item = &'v Value>) {
        let mut search = PasswordSearch::default();
        for object in objects {
            self.ordinary.learn(object);
            search.search_value("", object);
        }

        let mut secrets: Vec<Vec<u8>> =
            search.secret_values.iter().flat_map(|value| secrets_in(value)).collect();
        for password in search.passwords() {
            self.pieces.extend(value::pieces(&password.value).map(Vec::from));
            // A program may print the password as it received it. Kubernetes and Compose read `$$`
            // as `$`, and `%40` in a URL means `@`.
            secrets.extend([
                password.value.replace("$$", "$").into(),
                percent_decode_str(&password.value).collect(),
                password.value.into(),
            ]);
            self.ordinary.learn_password_key(password.name);
        }

        for secret in &secrets {
            let secret = secret.trim_ascii();
            if !secret.is_empty() {
                self.secrets.insert(secret.to_vec());
            }
        }
        self.patterns = OnceLock::new();
    }

    /// Returns the byte ranges of all secrets, and of the uses of private values. `field` is the
    /// name of the field that holds the bytes, if there is one.
    fn spans(&self, bytes: &[u8], field: Option<&str>) -> Vec<Range<usize>> {
        [self.secret_spans(bytes), self.private.spans(bytes, field)].concat()
    }

    /// Returns the byte ranges of all secrets. They can overlap: one may begin inside another.
    fn secret_spans(&self, bytes: &[u8]) -> Vec<Range<usize>> {
        let Patterns { secrets, ordinary } = self.patterns.get_or_init(|| build_patterns(self));
        let mut spans = Vec::new();

        if let Some(pattern) = secrets.pattern_for(bytes) {
            let mut from = 0;
            while let Some(secret) = pattern.find_at(bytes, from) {
                spans.push(secret.range());
                // Go on inside the match, because another secret may begin there. Of a very long
                // match, only the last part is searched again.
                from = secret.end().saturating_sub(LONG_SECRET_LENGTH).max(secret.start() + 1);
            }
        }

        if let Some(pattern) = ordinary {
            for groups in pattern.captures_iter(bytes) {
                // The last group that matched is the word, without the text that marks it.
                if let Some(word) = groups.iter().flatten().last() {
                    spans.push(word.range());
                }
            }
        }
        spans
    }
}

/// Replaces the spans by [`REDACTED`], once for spans that overlap. A span within a known name
/// stays, as the password `shop` does in `shop-web`.
fn replace_spans<'b>(
    bytes: &'b [u8],
    mut spans: Vec<Range<usize>>,
    ordinary: &OrdinaryWords,
) -> Cow<'b, [u8]> {
    spans.retain(|span| !ordinary.is_within_name(bytes, span));
    if spans.is_empty() {
        return Cow::Borrowed(bytes);
    }

    spans.sort_by_key(|span| span.start);
    let mut redacted = Vec::new();
    let mut copied_up_to = 0;
    for span in spans {
        if span.start >= copied_up_to {
            redacted.extend_from_slice(&bytes[copied_up_to..span.start]);
            redacted.extend_from_slice(REDACTED.as_bytes());
        }
        copied_up_to = copied_up_to.max(span.end);
    }
    redacted.extend_from_slice(&bytes[copied_up_to..]);
    Cow::Owned(redacted)
}

/// Returns the secrets in one value of a Kubernetes Secret. That is usually the whole value.
///
/// For a URL with a login, such as `redis://:password@host`, it is the URL and also the password
/// alone. A URL without a login is not secret, except for tokens in it, as in the address of a
/// webhook.
fn secrets_in(value: &[u8]) -> Vec<Vec<u8>> {
    let Ok(text) = std::str::from_utf8(value) else { return vec![value.to_vec()] };
    let text = text.trim();
    if let Some((_, rest)) = text.split_once("://")
        && !text.contains(char::is_whitespace)
    {
        let Some((login, _)) = rest.rsplit_once('@') else {
            return webhooks::tokens(rest).into_iter().map(Vec::from).collect();
        };
        let password = login.split_once(':').map_or(login, |(_, password)| password);
        return vec![text.as_bytes().to_vec(), password.as_bytes().to_vec()];
    }
    vec![text.as_bytes().to_vec()]
}

/// Compiles a constant regular expression.
fn constant_regex(text: &str) -> regex::Regex {
    #[expect(clippy::expect_used, reason = "it is a constant, and each is used by a test")]
    regex::Regex::new(text).expect("a regular expression")
}

/// Compiles a constant regular expression for bytes. Without Unicode it compiles in half the time.
fn constant_bytes_regex(text: &str, is_unicode: bool) -> Regex {
    #[expect(clippy::expect_used, reason = "it is a constant, and each is used by a test")]
    RegexBuilder::new(text).unicode(is_unicode).build().expect("a regular expression")
}

/// One pattern for all secrets in all their forms, and another one for ordinary words.
fn build_patterns(known: &KnownSecrets) -> Patterns {
    let (ordinary_secrets, other_secrets): (Vec<_>, Vec<_>) =
        known.secrets.iter().partition(|secret| known.ordinary.is_ordinary(secret));

    let mut found_anywhere: BTreeSet<Vec<u8>> = BTreeSet::new();
    let mut found_as_words: BTreeSet<Vec<u8>> =
        known.pieces.iter().filter(|piece| !known.ordinary.is_ordinary(piece)).cloned().collect();
    for secret in other_secrets {
        if secret.len() < SHORT_SECRET_LENGTH {
            found_as_words.insert(secret.clone());
            found_as_words.insert(alphabets::STANDARD.encode(secret).into_bytes());
        } else {
            found_anywhere.insert(secret.clone());
            found_anywhere.extend(encodings(secret));
        }
    }
    for private in known.private.distinctive(&known.ordinary) {
        // A word or a number may be a part of a longer one, which means something else.
        let value = private.value();
        let is_plain =
            value.chars().all(char::is_alphabetic) || value.chars().all(char::is_numeric);
        let value = value.as_bytes();
        if is_plain || value.len() < SHORT_SECRET_LENGTH {
            if !private.is_plain_word() {
                found_as_words.insert(value.to_vec());
            }
            found_as_words.insert(alphabets::STANDARD.encode(value).into_bytes());
        } else {
            found_anywhere.insert(value.to_vec());
        }
        if value.len() >= SHORT_SECRET_LENGTH {
            found_anywhere.extend(encodings(value).into_iter().filter(|form| form != value));
        }
    }
    // `redis` is an ordinary word, but its base64 form `cmVkaXM=` is not.
    found_as_words
        .extend(ordinary_secrets.iter().map(|word| alphabets::STANDARD.encode(word).into_bytes()));

    let alternatives =
        ordinary_secrets.iter().map(|word| literal_pattern(word)).collect::<Vec<_>>().join("|");
    let ordinary = if alternatives.is_empty() {
        None
    } else {
        Some(compile_or_match_all(&known.ordinary.pattern_as_passwords(&alternatives)))
    };
    Patterns { secrets: SecretForms::new(found_anywhere, found_as_words), ordinary }
}

/// Compiles a pattern of literals. Only a size limit can make that fail. The result then matches
/// everything, so that no unchecked text is shown.
fn compile_or_match_all(pattern: &str) -> Regex {
    let built = RegexBuilder::new(pattern).unicode(false).size_limit(usize::MAX).build();
    built.unwrap_or_else(|_| Regex::new("(?s-u).+").expect("matches everything"))
}

/// Returns a regular expression that matches exactly these bytes.
fn literal_pattern(bytes: &[u8]) -> String {
    let mut pattern = String::new();
    for &byte in bytes {
        if byte.is_ascii_alphanumeric() {
            pattern.push(char::from(byte));
        } else {
            let _ = write!(pattern, r"\x{byte:02x}");
        }
    }
    pattern
}

/// Returns the encoded and escaped forms in which a secret can appear in output.
fn encodings(secret: &[u8]) -> Vec<Vec<u8>> {
    let mut forms = base64_encodings(secret);

    for encoded in [percent::encode(secret).to_string(), percent_encode_lowercase(secret)] {
        forms.push(encoded.replace("%20", "+").into_bytes());
        forms.push(encoded.into_bytes());
    }

    // As Redis quotes a line of its configuration.
    forms.push(secret.escape_ascii().to_string().replace("\\'", "'").into_bytes());

    // Escaped for JSON once, and twice for a message that quotes another one.
    let mut escaped = std::str::from_utf8(secret).map_or_default(ToOwned::to_owned);
    for _ in 0..2 {
        let quoted = Value::String(escaped).to_string();
        escaped = quoted[1..quoted.len() - 1].to_owned();
        forms.push(escaped.clone().into_bytes());
    }

    forms.retain(|form| !form.is_empty());
    forms
}

/// Returns a secret in base64, both on its own and as a part of a longer text (`user:password`).
fn base64_encodings(secret: &[u8]) -> Vec<Vec<u8>> {
    let mut forms = Vec::new();
    for engine in [&alphabets::STANDARD, &alphabets::URL_SAFE] {
        forms.push(engine.encode(secret).into_bytes());

        // Base64 encodes three bytes at a time, so the result depends on whether 0, 1 or 2 bytes of
        // the group precede the secret. Encode it after that many zero bytes, and leave out the
        // characters at both ends that depend on its neighbours.
        for (preceding_bytes, skipped_characters) in [(0, 0), (1, 2), (2, 3)] {
            let mut shifted: Vec<u8> = vec![0; preceding_bytes];
            shifted.extend_from_slice(secret);
            let encoded = engine.encode(&shifted);
            // A base64 character holds 6 bits.
            let whole_characters = shifted.len() * 8 / 6;
            let inner = &encoded[skipped_characters..whole_characters];
            if inner.len() >= SHORT_SECRET_LENGTH {
                forms.push(inner.as_bytes().to_vec());
            }
        }
    }
    forms
}

/// Percent-encodes with lower-case hexadecimal digits.
fn percent_encode_lowercase(secret: &[u8]) -> String {
    percent::encode(secret)
        .map(|part| if part.starts_with('%') { part.to_lowercase() } else { part.to_owned() })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    const SECRET: &str = "p/w+d=\"se cret";

    #[rstest]
    #[case::raw(SECRET.into())]
    #[case::base64(alphabets::STANDARD.encode(SECRET))]
    #[case::base64_of_a_longer_text(alphabets::STANDARD.encode(format!("user:{SECRET}:x")))]
    #[case::base64_shifted_by_one(alphabets::STANDARD.encode(format!("user{SECRET}")))]
    #[case::base64_shifted_by_two(alphabets::URL_SAFE_NO_PAD.encode(format!("users{SECRET}!")))]
    #[case::percent("p%2Fw%2Bd%3D%22se%20cret".into())]
    #[case::percent_lower("p%2fw%2bd%3d%22se%20cret".into())]
    #[case::form("p%2Fw%2Bd%3D%22se+cret".into())]
    #[case::json("p/w+d=\\\"se cret".into())]
    fn a_secret_is_found_in_every_form(#[case] form: String) {
        let redactor = Redactor::default();
        redactor.secret(SECRET.as_bytes());
        let clean = redactor.text(&format!("before {form} after"));
        assert!(clean.contains(REDACTED), "{clean}");
        assert!(!clean.contains(&form), "{clean}");
        assert!(clean.starts_with("before ") && clean.ends_with(" after"), "{clean}");
    }

    #[test]
    fn what_docker_compose_filled_in_stays_secret() {
        let env = json!([
            { "name": "DB_PASSWORD", "value": "hunter2hunter2" },
            { "name": "CACHE", "value": "redis://:opensesame@redis:6379" },
            { "name": "MODE", "value": "production" },
        ]);
        let container = json!({ "template": { "spec": { "containers": [{ "env": env }] } } });
        let redactor = Redactor::default();
        redactor
            .object(&json!({ "kind": "Deployment", "metadata": { "labels": { "com.docker.compose.service": "web" } }, "spec": container }));
        assert_eq!(
            redactor.text("hunter2hunter2 opensesame production"),
            "[redacted] [redacted] production"
        );
    }

    #[test]
    fn a_short_secret_is_found_as_a_word_only() {
        let redactor = Redactor::default();
        redactor.secret(b"abc");
        assert_eq!(
            redactor.text("abc abcd requirepass=abc"),
            "[redacted] abcd requirepass=[redacted]"
        );
    }

    #[test]
    fn json_stays_json() {
        let redactor = Redactor::default();
        redactor.secret(b"12345678");
        assert_eq!(
            redactor.json(json!({"a": 12_345_678, "b": ["x12345678", true]})),
            json!({"a": REDACTED, "b": ["x[redacted]", true]})
        );
    }

    #[test]
    fn a_secret_object_shows_its_values_but_an_address_without_password_stays_readable() {
        let redactor = Redactor::default();
        redactor.object(&json!({"kind": "Secret", "data": {"password": "aHVudGVyMjI="},
            "stringData": {"redis-url": "redis://redis:6379", "other-url": "redis://:tops3cret@redis:6379", "redis.conf": "port 6379\nrequirepass \"fr0mfile\"\n"}}));
        redactor.object(&json!({"kind": "ConfigMap", "data": {"a": "readable"}}));
        assert_eq!(
            redactor.text("hunter22 redis://redis:6379 AUTH tops3cret readable fr0mfile"),
            "[redacted] redis://redis:6379 AUTH [redacted] readable [redacted]"
        );
    }

    #[test]
    fn an_empty_secret_hides_nothing() {
        let redactor = Redactor::default();
        redactor.secret(b" \n");
        assert_eq!(redactor.text("a b"), "a b");
    }
}
