//! Splits English text into lower-case words, and searches them for phrases and durations. `init`
//! uses it to recognize guarantees in the user's documents.
//!
//! In a list of phrases, `|` separates them and `*` stands for the rest of a word.

use std::fmt;

pub(super) const NEGATIONS: &str =
    "no|not|never|without|non|nor|neither|cannot|nothing|none|zero|disabl*|off|false|❌|✗";

/// A text as lower-case words, each with a space on both sides, so that a search for a phrase finds
/// only whole words. Punctuation is dropped, and a number and its unit are two words: "Isn't 1.5s"
/// becomes `" is not 1.5 s "`.
#[derive(Clone, Debug, Default)]
pub(super) struct Words(String);

/// The words on both sides of a phrase, each side starting with the nearest word.
pub(super) struct WordContext<'w> {
    pub(super) before: Vec<&'w str>,
    pub(super) after: Vec<&'w str>,
}

/// A duration from the text. It is displayed as Gherkin steps write it, such as `30 seconds`.
#[derive(Debug)]
pub(super) struct StatedTime {
    number: String,
    /// `ms`, `seconds` or `minutes`.
    unit: &'static str,
}

impl StatedTime {
    fn parse(number: &str, unit: &str) -> Option<Self> {
        const NUMBER_WORDS: [&str; 10] =
            ["one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten"];

        let unit = match unit {
            "ms" | "millisecond" | "milliseconds" => "ms",
            "s" | "sec" | "secs" | "second" | "seconds" => "seconds",
            "min" | "mins" | "minute" | "minutes" => "minutes",
            _ => return None,
        };
        if let Some(index) = NUMBER_WORDS.iter().position(|word| *word == number) {
            return Some(Self { number: (index + 1).to_string(), unit });
        }

        let starts_with_digit = number.starts_with(|letter: char| letter.is_ascii_digit());
        let is_plausible = number.parse::<f64>().is_ok_and(|value| value > 0.0 && value < 1e5);
        (starts_with_digit && is_plausible).then(|| Self { number: number.to_owned(), unit })
    }
}

impl fmt::Display for StatedTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let is_singular = self.number == "1" && self.unit != "ms";
        let unit = if is_singular { self.unit.trim_end_matches('s') } else { self.unit };
        write!(f, "{} {}", self.number, unit)
    }
}

impl Words {
    pub(super) fn new(text: &str) -> Self {
        // Spell out what has a meaning but is no word: `<` is a limit, and `❌` is a negation.
        let text = text
            .to_lowercase()
            .replace('’', "'")
            .replace("n't", " not")
            .replace('<', " under ")
            .replace('❌', " ❌ ");
        let letters: Vec<char> = text.chars().collect();

        let mut words = String::from(" ");
        let mut word_is_number = false;
        for (index, &letter) in letters.iter().enumerate() {
            let is_inside_number = word_is_number && is_between_digits(&letters, index);
            match letter {
                // `10,000` becomes `10000`, and `1.5` stays one word.
                ',' if is_inside_number => {}
                '.' if is_inside_number => words.push('.'),
                _ if letter.is_alphanumeric() || "❌✗".contains(letter) => {
                    // A letter after a number begins a new word: `30s` becomes `30 s`.
                    if word_is_number && !letter.is_ascii_digit() {
                        words.push(' ');
                        word_is_number = false;
                    }
                    // Only a word that begins with a digit is a number, so `k8s` stays whole.
                    let begins_word = words.ends_with(' ');
                    if begins_word && letter.is_ascii_digit() {
                        word_is_number = true;
                    }
                    words.push(letter);
                }
                _ => {
                    end_word(&mut words);
                    word_is_number = false;
                }
            }
        }
        end_word(&mut words);
        Self(words)
    }

    pub(super) fn all(&self) -> Vec<&str> {
        self.0.split_whitespace().collect()
    }

    /// Whether the text has one of these phrases, which `|` separates. A `*` at the end stands for
    /// the rest of a word.
    pub(super) fn has(&self, phrases: &str) -> bool {
        self.count(phrases) > 0
    }

    /// Counts the occurrences of all these phrases.
    pub(super) fn count(&self, phrases: &str) -> usize {
        phrases.split('|').map(|phrase| self.0.matches(&needle(phrase)).count()).sum()
    }

    pub(super) fn starts_with(&self, phrases: &str) -> bool {
        phrases.split('|').any(|phrase| self.0.starts_with(&needle(phrase)))
    }

    /// Returns the surrounding words for each occurrence of these phrases.
    pub(super) fn around(&self, phrases: &str) -> Vec<WordContext<'_>> {
        let mut contexts = Vec::new();
        for phrase in phrases.split('|') {
            for (start, _) in self.0.match_indices(&needle(phrase)) {
                let before = self.0[..start].split_whitespace().rev();
                let after = self.0[start..].split_whitespace().skip(phrase.split(' ').count());
                contexts.push(WordContext {
                    before: before.take(CONTEXT_WORDS).collect(),
                    after: after.take(CONTEXT_WORDS).collect(),
                });
            }
        }
        contexts
    }

    /// Returns the first duration that follows one of these phrases. For a range such as "within 10
    /// to 30 seconds" that is its end, because only `30` is followed by a unit.
    pub(super) fn time_after(&self, phrases: &str) -> Option<StatedTime> {
        let contexts = self.around(phrases);
        // A pair is a possible number and its unit. Up to two other words may come before it.
        let mut pairs = contexts.iter().flat_map(|context| context.after.windows(2).take(3));
        pairs.find_map(|pair| StatedTime::parse(pair[0], pair[1]))
    }
}

/// The maximum number of words on each side of a [`WordContext`].
const CONTEXT_WORDS: usize = 6;

fn is_between_digits(letters: &[char], index: usize) -> bool {
    let follows_digit = letters[..index].last().is_some_and(char::is_ascii_digit);
    follows_digit && letters.get(index + 1).is_some_and(char::is_ascii_digit)
}

/// Appends the space that ends a word, unless it is there already.
fn end_word(words: &mut String) {
    if !words.ends_with(' ') {
        words.push(' ');
    }
}

/// Returns the text to search for, with the spaces that mark the boundaries of words.
fn needle(phrase: &str) -> String {
    match phrase.strip_suffix('*') {
        Some(stem) => format!(" {stem}"),
        None => format!(" {phrase} "),
    }
}

/// Whether a word matches one of the patterns, which `|` separates.
pub(super) fn matches_any(word: &str, patterns: &str) -> bool {
    patterns.split('|').any(|pattern| match pattern.strip_suffix('*') {
        Some(stem) => word.starts_with(stem),
        None => word == pattern,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("`--maxmemory-policy` isn’t set", "maxmemory policy is not set")]
    #[case("10,000 keys in 1.5s on k8s, v1.2.", "10000 keys in 1.5 s on k8s v1 2")]
    fn a_text_becomes_words(#[case] text: &str, #[case] expected: &str) {
        assert_eq!(Words::new(text).all().join(" "), expected);
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn each_word_of_a_text_is_found_in_it(text in "[a-cé0-2İ❌.,<' -]{0,30}") {
            let words = Words::new(&text);
            assert!(words.all().iter().all(|word| words.has(word) && !words.around(word).is_empty()), "{words:?}");
        }
    }
}
