//! Gives stable values to what a chart makes at random, so that equal charts give equal objects.

use crate::manifest::{
    Object,
    object::{json, pointer},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;

/// A text that differs between two renderings.
struct Field {
    object: usize,
    pointer: String,
    /// The same for this field in every version of the chart.
    seed: String,
    is_secret: bool,
    is_encoded: bool,
    texts: [String; 2],
}

/// Replaces what differs from a second rendering. Each `generation` has other values. Certificates
/// and keys stay.
pub(super) fn stabilise(objects: &mut [Object], again: &[Object], generation: u8) {
    let fields: Vec<Field> = objects
        .iter()
        .zip(again)
        .enumerate()
        .flat_map(|(index, (one, other))| fields(index, one, other))
        .collect();
    let mut stable = BTreeMap::<&str, String>::new();
    for Field { seed, texts: [first, _], .. } in fields.iter().filter(|field| field.is_password()) {
        stable.entry(first).or_insert_with(|| made_up(first, &format!("{generation} {seed}")));
    }
    for Field { seed, texts: [first, second], .. } in &fields {
        let passwords: Vec<&str> =
            stable.keys().copied().filter(|known| first.contains(known)).collect();
        let is_new = |word: &str| {
            !word.is_empty()
                && passwords.iter().all(|known| !known.contains(word) && !word.contains(known))
        };
        let [ours, theirs] = [first, second].map(|text| {
            text.split(|letter: char| !letter.is_ascii_alphanumeric()).collect::<Vec<_>>()
        });
        let pairs = ours
            .iter()
            .zip(&theirs)
            .filter(|(word, other)| ours.len() == theirs.len() && word != other && is_new(word));
        for (number, (word, _)) in pairs.enumerate() {
            stable
                .entry(word)
                .or_insert_with(|| made_up(word, &format!("{generation} {seed} {number}")));
        }
    }
    let mut stable = Vec::from_iter(stable);
    stable.sort_by_key(|(random, _)| std::cmp::Reverse(random.len()));
    for field in &fields {
        let own = stable.iter().filter(|(random, _)| {
            field.texts[0].contains(random) && !field.texts[1].contains(random)
        });
        let text =
            own.fold(field.texts[0].clone(), |text, (random, stable)| text.replace(random, stable));
        let text = if field.pointer.contains("/metadata/annotations/") {
            format!("random-{generation}")
        } else {
            text
        };
        pointer::set(
            &mut objects[field.object].json,
            &field.pointer,
            if field.is_encoded { STANDARD.encode(text) } else { text }.into(),
        );
    }
}

impl Field {
    /// Whether all of it is random.
    fn is_password(&self) -> bool {
        let [first, second] = &self.texts;
        self.is_secret
            && first.len() >= 4
            && first.get(..4) != second.get(..4)
            && !first.contains('\n')
    }
}

fn fields(index: usize, object: &Object, again: &Object) -> Vec<Field> {
    let mut differing = Vec::new();
    compare("", &object.json, &again.json, &mut differing);
    let name =
        if object.name() == again.name() { object.name().to_owned() } else { index.to_string() };
    let is_secret = object.kind() == "Secret";
    let field = |pointer: String| {
        let is_encoded = is_secret && pointer.starts_with("/data/");
        let plain = |value: &Value| {
            if is_encoded {
                String::from_utf8(json::bytes(value)?).ok()
            } else {
                value.as_str().map(str::to_owned)
            }
        };
        let texts = [plain(object.at(&pointer)?)?, plain(again.at(&pointer)?)?];
        let seed = format!("{} {name} {pointer}", object.kind());
        (!texts[0].contains("-----BEGIN")).then_some(Field {
            object: index,
            pointer,
            seed,
            is_secret,
            is_encoded,
            texts,
        })
    };
    differing.into_iter().filter_map(field).collect()
}

/// Collects the pointers of the values that differ.
fn compare(at: &str, first: &Value, second: &Value, differing: &mut Vec<String>) {
    match first {
        _ if first == second => {}
        Value::Object(map) => map.iter().for_each(|(key, value)| {
            compare(&pointer::join(at, key), value, &second[key], differing);
        }),
        Value::Array(items) => {
            items.iter().enumerate().for_each(|(index, item)| {
                compare(&pointer::item(at, index), item, &second[index], differing);
            });
        }
        _ => differing.push(at.to_owned()),
    }
}

/// A text of the same length.
fn made_up(random: &str, seed: &str) -> String {
    format!("{:x}", Sha256::digest(seed)).chars().cycle().take(random.len()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Place;
    use proptest::prelude::*;
    use serde_json::json;

    fn rendered([password, suffix]: &[String; 2]) -> [Object; 2] {
        let secret = json!({"kind": "Secret", "metadata": {"name": "a"}, "data": {"password": STANDARD.encode(password)}});
        let job = json!({"kind": "Job", "metadata": {"name": format!("job-{suffix}")}, "url": format!("redis://:{password}@redis")});
        [secret, job].map(|json| Object::made(json, Place::default()))
    }

    proptest! {
        #![proptest_config(crate::seeded(128))]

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
