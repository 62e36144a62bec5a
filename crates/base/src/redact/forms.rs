//! Searches a text for known secrets, so that the redactor can replace them. A "form" is one way in
//! which a secret can appear: plain, or encoded such as in base64.

use super::{LONG_SECRET_LENGTH, compile_or_match_all, literal_pattern};
use regex::bytes::Regex;
use std::{cmp::Reverse, collections::BTreeSet, sync::OnceLock};

/// The characters that a layer of quoting adds to a value, or at which it cuts the value.
const QUOTING: &[u8] = b"\"'\\$, \t";
/// Longer texts are logs. Compiling the pattern and searching with it is faster for those than
/// looking for the start of a secret first.
const LONGEST_MESSAGE: usize = 4096;

/// The plain and encoded forms of all known secrets.
///
/// Compiling their pattern takes longer than checking a small set of manifests, so it is compiled
/// only when a text contains the start of a secret.
#[derive(Debug)]
pub(super) struct SecretForms {
    /// The forms that are found anywhere, even inside a word.
    anywhere: BTreeSet<Vec<u8>>,
    /// The forms that are found only as whole words.
    words: BTreeSet<Vec<u8>>,
    /// The first bytes of each form, each packed into a number, sorted.
    starts: Vec<u64>,
    /// The number of bytes in each of those starts.
    start_length: usize,
    pattern: OnceLock<Regex>,
}

impl SecretForms {
    pub(super) fn new(anywhere: BTreeSet<Vec<u8>>, words: BTreeSet<Vec<u8>>) -> Self {
        let starts: Vec<&[u8]> =
            anywhere.iter().chain(&words).filter_map(|form| runs(form).next()).collect();

        // A start is packed into a `u64`, and all starts must have the same length.
        let width = starts.iter().map(|start| start.len()).fold(size_of::<u64>(), usize::min);
        let mut starts: Vec<u64> = starts.iter().map(|start| packed(&start[..width])).collect();
        starts.sort_unstable();
        starts.dedup();
        Self { anywhere, words, starts, start_length: width, pattern: OnceLock::new() }
    }

    /// Returns the pattern to search this text with, or `None` if the text has no secret.
    pub(super) fn pattern_for(&self, text: &[u8]) -> Option<&Regex> {
        if let Some(pattern) = self.pattern.get() {
            return Some(pattern);
        }
        if self.starts.is_empty() {
            return None;
        }

        if text.len() > LONGEST_MESSAGE || self.has_start_of_secret(text) {
            Some(self.pattern())
        } else {
            None
        }
    }

    fn has_start_of_secret(&self, text: &[u8]) -> bool {
        text.windows(self.start_length)
            .any(|bytes| self.starts.binary_search(&packed(bytes)).is_ok())
    }

    fn pattern(&self) -> &Regex {
        self.pattern.get_or_init(|| self.compile())
    }

    fn compile(&self) -> Regex {
        let mut alternatives: Vec<(usize, String)> = Vec::new();
        for form in &self.anywhere {
            alternatives.push((form.len(), pattern_for_any_quoting(form)));
        }
        for word in &self.words {
            let pattern = format!(r"\b{{start-half}}{}\b{{end-half}}", literal_pattern(word));
            alternatives.push((word.len(), pattern));
        }

        // The longest form comes first, so that a shorter one does not leave its tail visible.
        alternatives.sort_by_key(|(length, _)| Reverse(*length));
        let patterns: Vec<String> = alternatives.into_iter().map(|(_, pattern)| pattern).collect();
        compile_or_match_all(&patterns.join("|"))
    }
}

/// Packs up to eight bytes into a number.
fn packed(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Splits a secret into alternating runs of [`QUOTING`] characters and of other bytes.
fn runs(secret: &[u8]) -> impl Iterator<Item = &[u8]> {
    secret.chunk_by(|left, right| QUOTING.contains(left) == QUOTING.contains(right))
}

/// Returns a pattern that matches a secret however it is quoted: `it''s`, `ca$$h`, `"two" "words"`.
/// Each run of [`QUOTING`] characters inside the secret matches any other such run.
fn pattern_for_any_quoting(secret: &[u8]) -> String {
    if secret.len() > LONG_SECRET_LENGTH {
        return literal_pattern(secret);
    }
    let runs: Vec<&[u8]> = runs(secret).collect();
    let mut pattern = String::new();
    for (index, run) in runs.iter().enumerate() {
        let is_inner = index > 0 && index + 1 < runs.len();
        let part = if is_inner && QUOTING.contains(&run[0]) {
            format!("[{}]+", literal_pattern(QUOTING))
        } else {
            literal_pattern(run)
        };
        pattern.push_str(&part);
    }
    pattern
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::btree_set, prelude::*, string::bytes_regex};

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn a_text_with_a_secret_gets_the_pattern(all in btree_set(bytes_regex("[a-h'$ ]{1,12}").unwrap(), 1..3), around in "[a-h ]{0,3}", is_word: bool) {
            let text = format!("{around}{}{around}", String::from_utf8_lossy(all.last().unwrap()).replace('\'', "\\'"));
            let forms = if is_word { SecretForms::new(BTreeSet::new(), all) } else { SecretForms::new(all, BTreeSet::new()) };
            prop_assert!(forms.pattern_for(text.as_bytes()).is_some() || !forms.pattern().is_match(text.as_bytes()));
        }
    }

    #[test]
    fn another_text_compiles_nothing() {
        assert!(
            SecretForms::new([b"hunter22".to_vec()].into(), BTreeSet::new())
                .pattern_for(b"no hunter here")
                .is_none()
        );
    }
}
