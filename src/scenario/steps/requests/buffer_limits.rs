//! Lets a step write `client-output-buffer-limit` as a config file does. Redis reports all classes
//! at once, in bytes.

use super::{part::Seen, typed::Typed};
use crate::{
    manifest::roles::bytes,
    scenario::steps::words::{Comparison, Value},
};

const NAME: &str = "client-output-buffer-limit";
/// The class, the hard limit, the soft limit and its seconds.
const WORDS_OF_CLASS: usize = 4;

/// Both sides in one spelling. `None` if the comparison is not about the text of this setting.
pub(super) fn in_bytes(comparison: &Comparison, seen: &Seen) -> Option<(Comparison, Seen)> {
    if seen.name != NAME {
        return None;
    }

    let mut limits = spelled(&seen.value.text);
    let comparison = match comparison {
        Comparison::Is(wanted) | Comparison::HasAt(wanted, _) => {
            let text = spelled(&wanted.text);
            limits = of_named_classes(&limits, &text).unwrap_or(limits);
            Comparison::Is(Value { text, is_number: wanted.is_number })
        }
        Comparison::Contains(text) if text != NAME => Comparison::Contains(spelled(text)),
        Comparison::Matches(pattern) => {
            Comparison::Matches(pattern.split('*').map(spelled).collect::<Vec<_>>().join("*"))
        }
        _ => return None,
    };
    Some((comparison, Seen { value: Typed::text(limits), name: seen.name.clone(), ..*seen }))
}

fn spelled(text: &str) -> String {
    let words = text.split(' ').filter(|word| *word != NAME);
    let words: Vec<String> = words
        .map(|word| {
            bytes(word).map_or_else(|| word.replace("slave", "replica"), |size| size.to_string())
        })
        .collect();
    words.join(" ")
}

/// The limits of the classes that `wanted` names, in its order.
fn of_named_classes(limits: &str, wanted: &str) -> Option<String> {
    let words: Vec<&str> = limits.split(' ').collect();
    let mut named = Vec::new();
    for name in wanted.split(' ').step_by(WORDS_OF_CLASS) {
        named.extend_from_slice(words.chunks(WORDS_OF_CLASS).find(|class| class[0] == name)?);
    }
    Some(named.join(" "))
}
