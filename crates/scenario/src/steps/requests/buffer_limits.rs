//! Lets a step that checks the setting `client-output-buffer-limit` give the expected value as a
//! config file would.
//!
//! A config file has one line for each client class, with sizes such as `32mb`. Redis reports all
//! classes at once, in bytes.

use super::{part::SelectedValue, typed::TypedValue};
use crate::steps::words::{CheckComparison, ExpectedValue};
use redis_conformance_manifest::roles::bytes;

const SETTING: &str = "client-output-buffer-limit";
/// A class has four words: its name, the hard limit, the soft limit and the soft limit's seconds.
const WORDS_PER_CLASS: usize = 4;

/// Rewrites the step's comparison and the value that Redis `reported` to the same spelling, with
/// sizes in bytes. Returns `None` if the comparison is not about the text of this setting.
pub(super) fn normalize_comparison(
    comparison: &CheckComparison,
    reported: &SelectedValue,
) -> Option<(CheckComparison, SelectedValue)> {
    if reported.name != SETTING {
        return None;
    }

    let mut limits = normalize(&reported.value.text);
    let comparison = match comparison {
        CheckComparison::Is(wanted) | CheckComparison::HasAt(wanted, _) => {
            let text = normalize(&wanted.text);
            limits = select_classes(&limits, &text).unwrap_or(limits);
            CheckComparison::Is(ExpectedValue { text, is_number: wanted.is_number })
        }
        CheckComparison::Contains(text) if text != SETTING => {
            CheckComparison::Contains(normalize(text))
        }
        CheckComparison::Matches(pattern) => {
            let pieces: Vec<String> = pattern.split('*').map(normalize).collect();
            CheckComparison::Matches(pieces.join("*"))
        }
        _ => return None,
    };

    let normalized =
        SelectedValue { value: TypedValue::text(limits), name: reported.name.clone(), ..*reported };
    Some((comparison, normalized))
}

/// Drops the name of the setting, converts sizes to bytes, and writes `replica` for `slave`.
fn normalize(text: &str) -> String {
    let mut words = Vec::new();
    for word in text.split(' ').filter(|word| *word != SETTING) {
        match bytes(word) {
            Some(size) => words.push(size.to_string()),
            None => words.push(word.replace("slave", "replica")),
        }
    }
    words.join(" ")
}

/// Returns the limits of the classes that `wanted` names, in the same order. Returns `None` if
/// `limits` lacks one of these classes.
fn select_classes(limits: &str, wanted: &str) -> Option<String> {
    let words: Vec<&str> = limits.split(' ').collect();
    let mut selected = Vec::new();
    for name in wanted.split(' ').step_by(WORDS_PER_CLASS) {
        let class = words.chunks(WORDS_PER_CLASS).find(|class| class[0] == name)?;
        selected.extend_from_slice(class);
    }
    Some(selected.join(" "))
}
