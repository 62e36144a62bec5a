//! Hides *private values*: those that come from the environment or from a file that git ignores.
//! They are secret because of their origin, whatever their name or length.
//!
//! Each is hidden where it is used, as after `ADMIN_PIN=` or `--pin`. It is hidden in all other
//! text too, unless that text may mean something else by it, as by `1`, `true` or `sync`.

use super::{
    Redactor, compile_or_match_all, literal_pattern,
    names::is_listed,
    ordinary::{COMMON_WORDS, OrdinaryWords},
    value::is_switch,
};
use regex::bytes::Regex;
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeSet, HashSet},
    ops::Range,
    path::{Path, PathBuf},
    sync::{OnceLock, PoisonError},
};

/// Usual values of settings, which reports and their advice use too.
const SETTING_WORDS: &str = "\
    0.0.0.0 1001 1024 127.0.0.1 16379 2048 26379 3306 4096 5432 6379 6380 65534 8080 9121 all \
    allkeys-lfu allkeys-lru allkeys-random alpine any bash clusterip critical debug done else \
    everysec exec fatal http https ifnotpresent info json latest main never noeviction notice \
    recreate redis-cli redis-sentinel redis-server replication rollingupdate stable standalone \
    standard stderr stdout tcp text then tls trace udp unless-stopped utc utf-8 valkey-cli \
    valkey-sentinel valkey-server verbose volatile-lfu volatile-lru volatile-random volatile-ttl \
    warn warning web worker";
/// A longer value is the content of a file, and is hidden only in the field that holds it.
const LONGEST_SEARCHED_VALUE: usize = 4096;
/// A longer run of lower-case letters is unlikely to be in a report by chance.
const LONGEST_PLAIN_WORD: usize = 10;
/// The search for values begins with this many bytes of each.
const START_LENGTH: usize = 16;

/// A private value, with the text around it where it is used.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PrivateValue {
    value: String,
    lead: ValueLead,
    /// The rest of the word that the value begins, such as `mb` of `${SIZE}mb`.
    suffix: String,
    is_hidden_elsewhere: bool,
    /// Whether a script may print the value without its name.
    #[serde(skip)]
    is_read_by_script: bool,
}

/// What stands before a value.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum ValueLead {
    /// A variable, key or option. Any punctuation may stand between it and the value.
    Name(String),
    /// The start of the same word, such as `redis:` of `redis:${TAG}`.
    Prefix(String),
}

impl PrivateValue {
    /// A value that follows a variable, key or option.
    pub fn named(name: &str, value: &str) -> Self {
        Self::within(name, value, 0..value.len())
    }

    /// The value at `span` of a text, which follows the variable, key or option `name`.
    pub fn within(name: &str, text: &str, span: Range<usize>) -> Self {
        let before = &text[..span.start];
        let after = &text.as_bytes()[span.end..];
        let value = text[span].trim();

        let ends_word = |letter: char| letter.is_whitespace() || "\"'=".contains(letter);
        let prefix = before.rsplit(ends_word).next().unwrap_or_default();
        let lead = if prefix.bytes().any(is_letter_or_digit) {
            ValueLead::Prefix(prefix.to_owned())
        } else {
            let preceding = if before.bytes().any(is_letter_or_digit) { before } else { name };
            let last = LastName::of(preceding.as_bytes());
            ValueLead::Name(String::from_utf8_lossy(last.name).into_owned())
        };

        // Reports name files below such folders as `$PWD` and `$HOME`.
        let is_local_path = value.starts_with('/') && Path::new(value).exists();
        Self {
            value: value.to_owned(),
            lead,
            suffix: String::from_utf8_lossy(&after[..word_length(after)]).into_owned(),
            is_hidden_elsewhere: !is_local_path && value.len() <= LONGEST_SEARCHED_VALUE,
            is_read_by_script: false,
        }
    }

    pub fn value(&self) -> &str {
        &self.value
    }

    /// Leaves the value readable in all text but that in which it is used.
    #[must_use]
    pub fn only_where_used(self) -> Self {
        Self { is_hidden_elsewhere: false, ..self }
    }

    /// Hides even a plain word in all text, because a script may print it without its name.
    #[must_use]
    pub fn read_by_script(self) -> Self {
        Self { is_read_by_script: true, ..self }
    }

    /// Whether the value is a word such as `sync` or `log`, which other text has by chance.
    pub(super) fn is_plain_word(&self) -> bool {
        !self.is_read_by_script
            && self.value.len() <= LONGEST_PLAIN_WORD
            && self.value.bytes().all(|byte| byte.is_ascii_lowercase())
    }

    /// Whether the value stands at this offset of a text, as it does where it is used. `field` is
    /// the name of the field that holds the text, and `None` for a message or a log.
    fn is_used_at(&self, text: &[u8], offset: usize, field: Option<&str>) -> bool {
        let (before, rest) = text.split_at(offset);
        let after = rest
            .strip_prefix(self.value.as_bytes())
            .and_then(|after| after.strip_prefix(self.suffix.as_bytes()));
        if after.is_none_or(|after| word_length(after) > 0) {
            return false;
        }

        if self.is_hidden_elsewhere && is_rare_number(&self.value) && !ends_in_word(before) {
            return true;
        }
        match &self.lead {
            ValueLead::Prefix(prefix) => before.ends_with(prefix.as_bytes()),
            ValueLead::Name(name) => !name.is_empty() && self.follows(name, before, field),
        }
    }

    fn follows(&self, name: &str, before: &[u8], field: Option<&str>) -> bool {
        let last = LastName::of(before);
        if last.name.is_empty() {
            return field
                .is_some_and(|field| LastName::of(field.as_bytes()).name == name.as_bytes());
        }

        // In a message, `--appendonly yes` may be advice for another server.
        let is_assignment = last.gap.iter().any(|byte| b"=:".contains(byte));
        let may_be_advice = field.is_none() && !is_assignment && is_common_value(&self.value);
        // In `${PORT}:6379`, the name is that of a reference, and no key.
        if last.gap.is_empty() || last.gap.contains(&b'}') || may_be_advice {
            return false;
        }

        // A variable of a container is printed as `name: PIN, value: 4711`.
        last.name == name.as_bytes()
            || (last.name == b"value" && LastName::of(last.before).name == name.as_bytes())
    }
}

/// The last name of a text: `PIN` of `export PIN="`, or `pin` of `--pin `.
struct LastName<'t> {
    before: &'t [u8],
    name: &'t [u8],
    /// The punctuation and spaces after the name.
    gap: &'t [u8],
}

impl<'t> LastName<'t> {
    fn of(text: &'t [u8]) -> Self {
        let end = text.iter().rposition(|byte| is_letter_or_digit(*byte)).map_or(0, |at| at + 1);
        let is_outside_name = |byte: &u8| !is_letter_or_digit(*byte) && !b"_-".contains(byte);
        let mut start = text[..end].iter().rposition(is_outside_name).map_or(0, |at| at + 1);
        // The `n` of an escaped line break is not a part of the name, nor are an option's dashes.
        if text[..start].ends_with(b"\\") && text[start..end].starts_with(b"n") {
            start += 1;
        }
        start += text[start..end].iter().take_while(|byte| **byte == b'-').count();
        Self { before: &text[..start], name: &text[start..end], gap: &text[end..] }
    }
}

fn is_letter_or_digit(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || !byte.is_ascii()
}

/// Counts the bytes at the start of a text that continue a word, as `0`, `.5` and `-alpine` do.
fn word_length(text: &[u8]) -> usize {
    let mut length = 0;
    loop {
        match text[length..] {
            [next, ..] if is_letter_or_digit(next) => length += 1,
            [b'.' | b'-' | b'_', next, ..] if is_letter_or_digit(next) => length += 2,
            _ => return length,
        }
    }
}

/// Whether the next byte would continue a word, as after `a` or `0.`.
fn ends_in_word(text: &[u8]) -> bool {
    match *text {
        [.., last, b'.' | b'-' | b'_'] | [.., last] => is_letter_or_digit(last),
        [] => false,
    }
}

/// Whether a value is a number such as a PIN, which a report is unlikely to have by chance. It is
/// too short to be searched like other secrets, which would find it in times and counters.
fn is_rare_number(value: &str) -> bool {
    let is_number = (4..6).contains(&value.len()) && value.bytes().all(|it| it.is_ascii_digit());
    is_number && !value.ends_with("00") && !is_common_value(value)
}

/// Whether a word is an option without a value, such as `-c` or `--appendonly`.
pub fn is_option(word: &str) -> bool {
    match word.strip_prefix("--") {
        Some(name) => name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'),
        None => matches!(word.as_bytes(), [b'-', letter] if letter.is_ascii_alphabetic()),
    }
}

/// Whether a value has only switches, options and words that any manifest or report may have.
pub fn is_common_value(value: &str) -> bool {
    value.to_ascii_lowercase().split_whitespace().all(|word| {
        is_switch(word)
            || is_option(word)
            || is_listed(COMMON_WORDS, word)
            || is_listed(SETTING_WORDS, word)
    })
}

/// The private values that a redactor knows, and the ignored files that they come from.
#[derive(Debug, Default)]
pub(super) struct PrivateValues {
    values: BTreeSet<PrivateValue>,
    files: HashSet<PathBuf>,
    /// Finds the start of any value. It is compiled on first use.
    starts: OnceLock<Regex>,
}

impl PrivateValues {
    /// Returns the values that are searched in all text.
    pub(super) fn distinctive(
        &self,
        ordinary: &OrdinaryWords,
    ) -> impl Iterator<Item = &PrivateValue> {
        let is_ambiguous = |word: &str| is_common_value(word) || ordinary.is_word_of_reports(word);
        self.values
            .iter()
            .filter(|private| private.is_hidden_elsewhere)
            .filter(move |private| !private.value.split_whitespace().all(is_ambiguous))
    }

    /// Returns the byte ranges at which a text uses a value. `field` is the name of the field that
    /// holds the text, if there is one.
    pub(super) fn spans(&self, text: &[u8], field: Option<&str>) -> Vec<Range<usize>> {
        let mut spans = Vec::new();
        if self.values.is_empty() {
            return spans;
        }

        let starts = self.starts.get_or_init(|| self.compile_starts());
        let mut from = 0;
        while let Some(offset) = starts.find_at(text, from).map(|start| start.start()) {
            let used = self.values.iter().filter(|private| private.is_used_at(text, offset, field));
            spans.extend(used.map(|private| offset..offset + private.value.len()));
            from = offset + 1;
        }
        spans
    }

    fn compile_starts(&self) -> Regex {
        let mut starts = BTreeSet::new();
        for PrivateValue { value, .. } in &self.values {
            starts.insert(literal_pattern(&value.as_bytes()[..value.len().min(START_LENGTH)]));
        }
        compile_or_match_all(&Vec::from_iter(starts).join("|"))
    }
}

impl Redactor {
    /// Adds values that come from the environment or from a file that git ignores.
    pub fn learn_private_values(&self, values: impl IntoIterator<Item = PrivateValue>) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        for private in values {
            if !private.value.is_empty() && known.private.values.insert(private) {
                known.private.starts = OnceLock::new();
                known.patterns = OnceLock::new();
            }
        }
    }

    /// Learns that git ignores a file, so that no report quotes a line of it.
    pub fn learn_private_file(&self, file: &Path) {
        let mut known = self.known.write().unwrap_or_else(PoisonError::into_inner);
        known.private.files.insert(file.to_owned());
    }

    pub fn is_private_file(&self, file: &Path) -> bool {
        self.known.read().unwrap_or_else(PoisonError::into_inner).private.files.contains(file)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redact::REDACTED;
    use rstest::rstest;
    use serde_json::json;

    fn redactor() -> Redactor {
        let redactor = Redactor::default();
        redactor.learn_private_values([
            PrivateValue::named("ADMIN_PIN", "4711"),
            PrivateValue::named("DEBUG", "1"),
            PrivateValue::named("BETA", "true"),
            PrivateValue::named("LEVEL", "warning"),
            PrivateValue::named("FRUIT", "quince").read_by_script(),
            PrivateValue::named("QUEUE", "sync"),
            PrivateValue::named("EMPTY", " "),
            PrivateValue::within("command", "redis-server --appendonly yes", 26..29),
            PrivateValue::within("command", "--maxmemory 64mb", 12..14),
            PrivateValue::within("URL", "redis://jobs/3", 13..14),
        ]);
        redactor
    }

    #[rstest]
    #[case("ADMIN_PIN=§ DEBUG=§", &["4711", "1"])]
    #[case("- name: BETA\n  value: \"§\"", &["true"])]
    #[case(r#"{"log":"HOME=/\nADMIN_PIN=§\n"}"#, &["4711"])]
    #[case(">>> 'maxmemory \"§mb\"'", &["64"])]
    #[case("cannot reach redis://jobs/§.", &["3"])]
    #[case("a log names § alone, and §.", &["quince", "4711"])]
    #[case("replicas: 1, ready: true, 4711.5 ms, 0.4711 s, DEBUG=10, NO_DEBUG=1, DEBUG=1.5", &[])]
    #[case("QUEUE=§, in base64 §, repl-diskless-sync, a full sync", &["sync", "c3luYw=="])]
    #[case("ports: ['${DEBUG}:1']", &[])]
    #[case("warning: add --appendonly yes for 64 quinces in redis://jobs/30", &[])]
    fn a_value_is_hidden_where_it_is_used(#[case] text: &str, #[case] values: &[&str]) {
        let filled = values.iter().fold(text.to_owned(), |text, it| text.replacen('§', it, 1));
        assert_eq!(redactor().text(&filled), text.replace('§', REDACTED));
    }

    #[test]
    fn only_the_field_that_uses_a_switch_loses_it() {
        let container = |yes: &str, one: &str| {
            json!({
                "args": ["--appendonly", yes, "--protected-mode", "yes", "--hz", "1"],
                "command": ["sh", "-c", format!("redis-server --appendonly {yes}")],
                "env": [{"name": "DEBUG", "value": one}, {"name": "WORKERS", "value": "1"}],
                "bytes": 4711,
            })
        };
        assert_eq!(redactor().json(container("yes", "1")), container(REDACTED, REDACTED));
    }
}
