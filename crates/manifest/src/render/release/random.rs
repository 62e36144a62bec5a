//! Replaces the texts that a chart generates at random with stable ones, so that equal charts give
//! equal objects.
//!
//! The chart is rendered twice, and a text that differs is random. Each random password or word
//! gets a replacement of the same length, which is used in every field that has it. A certificate,
//! a key or a password hash must stay valid, so it is replaced with that of an earlier rendering.

use crate::{
    Object,
    object::{json, pointer},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{
    cmp::Reverse,
    collections::BTreeMap,
    sync::{Mutex, PoisonError},
};

/// A value of a Secret counts as a random password if the two renderings differ within this many
/// bytes at its start. A URL with a random password in it begins alike in both, and does not count.
const PASSWORD_PREFIX_LENGTH: usize = 4;

const PEM_START: &str = "-----BEGIN";
const PEM_DASHES: &str = "-----";
/// How a hash of `htpasswd` or `bcrypt` begins, and how many bytes follow.
const HASH_START: &str = "$2a$";
const HASH_LENGTH: usize = 56;

/// The bytes before a name in a certificate: a common name, the alternative names, and those if
/// they are marked as critical.
const NAME_MARKERS: [&[u8]; 3] =
    [&[6, 3, 85, 4, 3], &[6, 3, 85, 29, 17], &[6, 3, 85, 29, 17, 1, 1, 255]];

/// The certificates, keys and hashes of earlier renderings, by a digest of what they were made for.
static CREDENTIALS: Mutex<BTreeMap<String, Vec<String>>> = Mutex::new(BTreeMap::new());

/// A field whose text differs between two renderings.
struct RandomField {
    object_index: usize,
    pointer: String,
    /// The kind and name of the object, and the pointer. The replacement is derived from this text,
    /// which is the same in every version of the chart.
    seed: String,
    is_secret: bool,
    /// Whether the object has the text in base64. `first` and `second` are decoded.
    is_encoded: bool,
    /// The text in the first rendering.
    first: String,
    /// The text in the second rendering.
    second: String,
}

/// Replaces the texts of `objects` that differ in `second_rendering`, which is of the same chart.
///
/// Each `generation` gets other replacements, so that an upgrade can have new passwords.
pub(super) fn stabilise(objects: &mut [Object], second_rendering: &[Object], generation: u8) {
    let mut fields = Vec::new();
    for (index, (first, second)) in objects.iter().zip(second_rendering).enumerate() {
        fields.extend(random_fields(index, first, second));
    }

    let (credentials, fields): (Vec<_>, Vec<_>) =
        fields.into_iter().partition(RandomField::is_credential);

    // The longest come first, because a random text may contain a shorter one.
    let mut replacements = Vec::from_iter(choose_replacements(&fields, generation));
    replacements.sort_by_key(|(random, _)| Reverse(random.len()));

    for field in &fields {
        field.write(objects, field.stable_text(&replacements, generation));
    }
    if !credentials.is_empty() {
        reuse_credentials(objects, &credentials, generation);
    }
}

/// Gives the fields the texts of the first rendering that had the same Secrets and certificates for
/// the same names. They are taken all together, because a certificate must fit its key and issuer.
fn reuse_credentials(objects: &mut [Object], fields: &[RandomField], generation: u8) {
    let mut purpose = vec![Value::from(generation)];
    for field in fields {
        let outline = credential_outline(&field.first, &field.second);
        purpose.push(Value::from(format!("{} {outline}", field.seed)));
        field.write(objects, String::new());
    }

    // A fixed certificate may be the issuer of a generated one.
    for object in &*objects {
        if object.kind() == "Secret" || object.json.to_string().contains(PEM_START) {
            let mut content = object.json.clone();
            content["metadata"] = Value::Null;
            purpose.push(content);
        }
    }

    let digest = hex::encode(Sha256::digest(Value::Array(purpose).to_string()));
    let texts = CREDENTIALS
        .lock()
        .unwrap_or_else(PoisonError::into_inner)
        .entry(digest)
        .or_insert_with(|| fields.iter().map(|field| field.first.clone()).collect())
        .clone();
    for (field, text) in fields.iter().zip(texts) {
        field.write(objects, text);
    }
}

/// Returns the text without the keys and hashes that the `other` rendering lacks. Of such a
/// certificate, only the names remain.
fn credential_outline(text: &str, other: &str) -> String {
    let mut outline = String::new();
    for section in text.split(PEM_DASHES) {
        if !other.contains(section)
            && let Ok(der) = STANDARD.decode(section.split_whitespace().collect::<String>())
        {
            outline.push_str(&hex::encode(certificate_names(&der)));
            continue;
        }
        for (number, part) in section.split(HASH_START).enumerate() {
            let has_new_hash = number > 0 && !other.contains(part);
            let skipped = if has_new_hash { HASH_LENGTH } else { 0 };
            outline.push_str(part.get(skipped..).unwrap_or(part));
        }
    }
    outline
}

/// Returns the bytes of the names in a certificate, which is in DER. Empty for a key.
fn certificate_names(der: &[u8]) -> Vec<u8> {
    let mut names = Vec::new();
    for start in 0..der.len() {
        for marker in NAME_MARKERS {
            // A tag follows, and then the length in its short form or in a long one.
            let (length, rest) = match der[start..].strip_prefix(marker) {
                Some([_, 0x82, high, low, rest @ ..]) => (u16::from_be_bytes([*high, *low]), rest),
                Some([_, 0x81, length, rest @ ..] | [_, length, rest @ ..]) => {
                    (u16::from(*length), rest)
                }
                _ => continue,
            };
            names.extend_from_slice(rest.get(..usize::from(length)).unwrap_or(rest));
        }
    }
    names
}

/// Returns a stable replacement for each random password, and for each random word in other texts.
fn choose_replacements(fields: &[RandomField], generation: u8) -> BTreeMap<&str, String> {
    let mut replacements = BTreeMap::<&str, String>::new();
    for field in fields.iter().filter(|field| field.is_password()) {
        let seed = format!("{generation} {}", field.seed);
        replacements
            .entry(&field.first)
            .or_insert_with(|| text_from_seed(&seed, field.first.len()));
    }

    // Then come single words, such as the suffix of `job-x7k2p`. Those that belong to a text with a
    // replacement are skipped, so that a password is the same in its Secret and in a URL.
    for field in fields {
        let already_replaced: Vec<&str> =
            replacements.keys().copied().filter(|random| field.first.contains(*random)).collect();
        let new_words =
            field.differing_words().into_iter().filter(|word| !overlaps(word, &already_replaced));
        for (number, word) in new_words.enumerate() {
            let seed = format!("{generation} {} {number}", field.seed);
            replacements.entry(word).or_insert_with(|| text_from_seed(&seed, word.len()));
        }
    }
    replacements
}

/// Whether a word is a part of one of the texts, or contains one of them.
fn overlaps(word: &str, texts: &[&str]) -> bool {
    texts.iter().any(|text| text.contains(word) || word.contains(*text))
}

impl RandomField {
    fn write(&self, objects: &mut [Object], text: String) {
        let written = if self.is_encoded { STANDARD.encode(text) } else { text };
        pointer::set(&mut objects[self.object_index].json, &self.pointer, written.into());
    }

    /// Whether the text has a certificate or a key, or differs only in password hashes.
    fn is_credential(&self) -> bool {
        self.first.contains(PEM_START)
            || (self.first.contains(HASH_START)
                && credential_outline(&self.first, &self.second)
                    == credential_outline(&self.second, &self.first))
    }

    /// Whether the whole text is random, and not only some of its words.
    fn is_password(&self) -> bool {
        let differs_at_start = self.first.len() >= PASSWORD_PREFIX_LENGTH
            && self.first.get(..PASSWORD_PREFIX_LENGTH)
                != self.second.get(..PASSWORD_PREFIX_LENGTH);
        self.is_secret && differs_at_start && !self.first.contains('\n')
    }

    /// Returns the words of the first text that differ in the second. Empty if the texts do not
    /// have the same number of words.
    fn differing_words(&self) -> Vec<&str> {
        let first_words = split_words(&self.first);
        let second_words = split_words(&self.second);
        if first_words.len() != second_words.len() {
            return Vec::new();
        }

        first_words
            .into_iter()
            .zip(second_words)
            .filter(|(word, other)| !word.is_empty() && word != other)
            .map(|(word, _)| word)
            .collect()
    }

    /// Returns the first text with its random parts replaced. An annotation, such as the checksum
    /// of a random Secret, is replaced as a whole.
    fn stable_text(&self, replacements: &[(&str, String)], generation: u8) -> String {
        if self.pointer.contains("/metadata/annotations/") {
            return format!("random-{generation}");
        }

        let mut text = self.first.clone();
        for (random, stable) in replacements {
            // A text that both renderings have here is not random in this field.
            if self.first.contains(*random) && !self.second.contains(*random) {
                text = text.replace(*random, stable);
            }
        }
        text
    }
}

fn split_words(text: &str) -> Vec<&str> {
    text.split(|letter: char| !letter.is_ascii_alphanumeric()).collect()
}

/// Returns the text fields that differ between two renderings of the object at `index`.
fn random_fields(index: usize, object: &Object, second_rendering: &Object) -> Vec<RandomField> {
    let mut differing = Vec::new();
    collect_differing("", &object.json, &second_rendering.json, &mut differing);

    // If the name is random too, the object's position identifies it instead.
    let stable_name = if object.name() == second_rendering.name() {
        object.name().to_owned()
    } else {
        index.to_string()
    };
    let is_secret = object.kind() == "Secret";

    let mut fields = Vec::new();
    for pointer in differing {
        let is_encoded = is_secret && pointer.starts_with("/data/");
        let Some(first) = decoded_text(object, &pointer, is_encoded) else { continue };
        let Some(second) = decoded_text(second_rendering, &pointer, is_encoded) else { continue };

        let seed = format!("{} {stable_name} {pointer}", object.kind());
        fields.push(RandomField {
            object_index: index,
            pointer,
            seed,
            is_secret,
            is_encoded,
            first,
            second,
        });
    }
    fields
}

/// `None` if the field is missing or is not text.
fn decoded_text(object: &Object, json_pointer: &str, is_encoded: bool) -> Option<String> {
    let value = object.at(json_pointer)?;
    if is_encoded {
        String::from_utf8(json::bytes(value)?).ok()
    } else {
        value.as_str().map(str::to_owned)
    }
}

/// Collects the JSON pointers of the values in `first` that differ in `second`.
fn collect_differing(
    json_pointer: &str,
    first: &Value,
    second: &Value,
    differing: &mut Vec<String>,
) {
    if first == second {
        return;
    }

    match first {
        Value::Object(map) => {
            for (key, value) in map {
                collect_differing(
                    &pointer::join(json_pointer, key),
                    value,
                    &second[key],
                    differing,
                );
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                collect_differing(
                    &pointer::item(json_pointer, index),
                    item,
                    &second[index],
                    differing,
                );
            }
        }
        _ => differing.push(json_pointer.to_owned()),
    }
}

/// Returns hexadecimal digits that depend only on the seed.
fn text_from_seed(seed: &str, length: usize) -> String {
    hex::encode(Sha256::digest(seed)).chars().cycle().take(length).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Place;
    use proptest::prelude::*;
    use serde_json::json;

    fn rendered([password, suffix]: &[String; 2]) -> [Object; 2] {
        let secret = json!({"kind": "Secret", "metadata": {"name": "a"}, "data": {"password": STANDARD.encode(password)}});
        let job = json!({"kind": "Job", "metadata": {"name": format!("job-{suffix}")}, "url": format!("redis://:{password}@redis")});
        [secret, job].map(|json| Object::made(json, Place::default()))
    }

    /// Returns a stabilised Secret. `chance` stands for what Helm generates.
    fn with_credentials(chance: u8, host: [u8; 2], issuer: &str, generation: u8) -> Value {
        let render = |random: u8| {
            let der = STANDARD.encode([random, 6, 3, 85, 29, 17, 4, 2, host[0], host[1], random]);
            let hash = if random == 1 { "a" } else { "." }.repeat(50);
            let entries = json!({
                "ca.crt": issuer,
                "tls.crt": format!("-----BEGIN CERTIFICATE-----\n{der}\n-----END CERTIFICATE-----\n"),
                "users": format!("me:$2a$10${hash}{random:03}"),
            });
            let secret =
                json!({"kind": "Secret", "metadata": {"name": "a"}, "stringData": entries});
            [Object::made(secret, Place::default())]
        };
        let mut objects = render(chance);
        stabilise(&mut objects, &render(chance + 1), generation);
        objects[0].json["stringData"].clone()
    }

    #[test]
    fn generated_credentials_change_only_with_what_they_are_made_for() {
        let installed = with_credentials(1, *b"db", "one", 0);
        assert_eq!(installed["users"], format!("me:$2a$10${}001", "a".repeat(50)));
        assert_eq!(installed, with_credentials(3, *b"db", "one", 0));
        assert_ne!(installed["tls.crt"], with_credentials(5, *b"kv", "one", 0)["tls.crt"]);
        assert_ne!(installed["tls.crt"], with_credentials(7, *b"db", "one", 1)["tls.crt"]);

        let edited = with_credentials(9, *b"db", "other", 0);
        assert_eq!(edited["ca.crt"], "other");
        assert_ne!(installed["tls.crt"], edited["tls.crt"]);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn values_depend_only_on_the_generation(one in ["[a-zA-Z0-9]{20}", "[a-z]{6}"], other in ["[a-zA-Z0-9]{20}", "[a-z]{6}"]) {
            let stable = |first, second, generation| {
                let mut objects = rendered(first);
                stabilise(&mut objects, &rendered(second), generation);
                objects.map(|object| object.json)
            };
            let (installed, upgraded) = (stable(&one, &other, 0), stable(&one, &other, 1));
            prop_assert_eq!(&installed, &stable(&other, &one, 0));
            prop_assert!(installed[0] != upgraded[0] && installed[1]["metadata"] != upgraded[1]["metadata"]);
            let password = String::from_utf8(json::bytes(&installed[0]["data"]["password"]).unwrap()).unwrap();
            prop_assert_eq!(json::text(&installed[1], "/url"), format!("redis://:{password}@redis"));
        }
    }
}
