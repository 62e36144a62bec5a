//! A text as lower-case words, and the questions that can be asked of them.

use std::fmt;

pub(super) const NEGATIONS: &str =
    "no|not|never|without|non|nor|neither|cannot|nothing|none|zero|disabl*|off|false|❌|✗";

/// Each word has a space on both sides. A number is apart from its unit.
#[derive(Clone, Debug, Default)]
pub(super) struct Words(String);

/// A time as a step takes it, such as `30 seconds`.
#[derive(Debug)]
pub(super) struct Time(String, &'static str);

impl fmt::Display for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} {}",
            self.0,
            if self.0 == "1" && self.1 != "ms" { self.1.trim_end_matches('s') } else { self.1 }
        )
    }
}

impl Words {
    pub(super) fn of(text: &str) -> Self {
        let text = text
            .to_lowercase()
            .replace('’', "'")
            .replace("n't", " not")
            .replace('<', " under ")
            .replace('❌', " ❌ ");
        let letters: Vec<char> = text.chars().collect();
        let is_digit =
            |at: Option<usize>| at.and_then(|at| letters.get(at)).is_some_and(char::is_ascii_digit);
        let (mut words, mut is_number) = (String::from(" "), false);
        for (at, &letter) in letters.iter().enumerate() {
            let is_in_number = is_number && is_digit(at.checked_sub(1)) && is_digit(Some(at + 1));
            match letter {
                ',' if is_in_number => {}
                '.' if is_in_number => words.push('.'),
                _ if letter.is_alphanumeric() || "❌✗".contains(letter) => {
                    if is_number && !letter.is_ascii_digit() {
                        words.push(' ');
                        is_number = false;
                    }
                    is_number |= letter.is_ascii_digit() && words.ends_with(' ');
                    words.push(letter);
                }
                _ => {
                    words.extend((!words.ends_with(' ')).then_some(' '));
                    is_number = false;
                }
            }
        }
        words.extend((!words.ends_with(' ')).then_some(' '));
        Self(words)
    }

    pub(super) fn all(&self) -> Vec<&str> {
        self.0.split_whitespace().collect()
    }

    /// Whether it has one of these phrases, which `|` separates. A `*` at the end stands for the
    /// rest of a word.
    pub(super) fn has(&self, phrases: &str) -> bool {
        self.count(phrases) > 0
    }

    pub(super) fn count(&self, phrases: &str) -> usize {
        phrases.split('|').map(|phrase| self.0.matches(&needle(phrase)).count()).sum()
    }

    pub(super) fn starts_with(&self, phrases: &str) -> bool {
        phrases.split('|').any(|phrase| self.0.starts_with(&needle(phrase)))
    }

    /// The words before and after each of these phrases. Those before begin with the nearest.
    pub(super) fn around(&self, phrases: &str) -> Vec<(Vec<&str>, Vec<&str>)> {
        let mut all = Vec::new();
        for phrase in phrases.split('|') {
            for (at, _) in self.0.match_indices(&needle(phrase)) {
                let after = self.0[at..].split_whitespace().skip(phrase.split(' ').count());
                all.push((
                    self.0[..at].split_whitespace().rev().take(NEAR).collect(),
                    after.take(NEAR).collect(),
                ));
            }
        }
        all
    }

    /// The first time that follows one of these phrases. Of a range it is the end.
    pub(super) fn time_after(&self, phrases: &str) -> Option<Time> {
        let time = |pair: &[&str]| {
            let unit = match pair[1] {
                "ms" | "millisecond" | "milliseconds" => "ms",
                "s" | "sec" | "secs" | "second" | "seconds" => "seconds",
                "min" | "mins" | "minute" | "minutes" => "minutes",
                _ => return None,
            };
            let spelt =
                ["one", "two", "three", "four", "five", "six", "seven", "eight", "nine", "ten"];
            let spelt =
                spelt.iter().position(|word| *word == pair[0]).map(|index| (index + 1).to_string());
            let is_number = pair[0].starts_with(|letter: char| letter.is_ascii_digit())
                && pair[0].parse::<f64>().is_ok_and(|n| n > 0.0 && n < 1e5);
            Some(Time(spelt.or_else(|| is_number.then(|| pair[0].to_owned()))?, unit))
        };
        self.around(phrases).iter().find_map(|(_, after)| after.windows(2).take(3).find_map(time))
    }
}

/// How many words `around` gives on each side.
const NEAR: usize = 6;

fn needle(phrase: &str) -> String {
    phrase.strip_suffix('*').map_or_else(|| format!(" {phrase} "), |stem| format!(" {stem}"))
}

/// Whether a word is one of these, which `|` separates.
pub(super) fn is(word: &str, words: &str) -> bool {
    words
        .split('|')
        .any(|one| one.strip_suffix('*').map_or(word == one, |stem| word.starts_with(stem)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("`--maxmemory-policy` isn’t set", "maxmemory policy is not set")]
    #[case("10,000 keys in 1.5s on k8s, v1.2.", "10000 keys in 1.5 s on k8s v1 2")]
    fn a_text_becomes_words(#[case] text: &str, #[case] expected: &str) {
        assert_eq!(Words::of(text).all().join(" "), expected);
    }

    proptest::proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn each_word_of_a_text_is_found_in_it(text in "[a-cé0-2İ❌.,<' -]{0,30}") {
            let words = Words::of(&text);
            assert!(words.all().iter().all(|word| words.has(word) && !words.around(word).is_empty()), "{words:?}");
        }
    }
}
