//! Replaces the texts that a chart generates at random with stable ones, so that equal charts give
//! equal objects.
//!
//! The chart is rendered twice, and a text that differs is random. Each random password or word
//! gets a replacement of the same length, which is used in every field that has it.

use crate::{
    Object,
    object::{json, pointer},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{cmp::Reverse, collections::BTreeMap};

/// A value of a Secret counts as a random password if the two renderings differ within this many
/// bytes at its start. A URL with a random password in it begins alike in both, and does not count.
const PASSWORD_PREFIX_LENGTH: usize = 4;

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
/// Certificates and keys stay as they are; see `generated`.
pub(super) fn stabilise(objects: &mut [Object], second_rendering: &[Object], generation: u8) {
    let mut fields = Vec::new();
    for (index, (first, second)) in objects.iter().zip(second_rendering).enumerate() {
        fields.extend(random_fields(index, first, second));
    }

    // The longest come first, because a random text may contain a shorter one.
    let mut replacements = Vec::from_iter(choose_replacements(&fields, generation));
    replacements.sort_by_key(|(random, _)| Reverse(random.len()));

    for field in &fields {
        let text = field.stable_text(&replacements, generation);
        let written = if field.is_encoded { STANDARD.encode(text) } else { text };
        pointer::set(&mut objects[field.object_index].json, &field.pointer, written.into());
    }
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
        let is_certificate_or_key = first.contains("-----BEGIN");
        if is_certificate_or_key {
            continue;
        }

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
