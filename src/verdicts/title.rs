//! The title of a problem: one short sentence without a path or a log. A rule has its own; any other comes from what was seen.

use super::{
    Outcome, ScenarioResult,
    finding::{Finding, Severity},
};

/// In characters.
const LONGEST_TITLE: usize = 100;
/// A longer text in quotes is a reply or a line of a log.
const LONGEST_QUOTE: usize = 40;
const FEWEST_WORDS: usize = 3;
/// What follows one of these in a message is evidence, a location or a consequence.
const DETAILS: [&str; 7] = ["\n", ": ", "; ", ". ", " (", ", at ", ", so "];
const FILE_TYPES: [&str; 9] = ["conf", "env", "feature", "json", "md", "sh", "tpl", "yaml", "yml"];

/// A sentence may begin with a name, such as `redis-0` or `maxmemory`, which must keep its case. These words are no names.
const OPENERS: &str = "a after all an at both clients container each every interrupted it its no none not nothing one only pod pods \
    some the there these this three two up waited when with without writes";

impl Finding {
    /// Whether a rule made it.
    pub(crate) fn is_of_rule(&self) -> bool {
        self.title.is_some()
    }

    /// Derived on demand, so that it holds no secret that was taken out of the text.
    pub(crate) fn title(&self) -> String {
        if let Some(title) = self.title.clone().or_else(|| of_message(&self.text)) {
            return title;
        }
        match self.severity {
            Severity::Untested => "A part of the deployment was not tested".into(),
            _ if self.id == super::SURVIVAL => "Redis does not survive an event".into(),
            // Such as `section-not-found`. Any other id is a guarantee's.
            _ if self.id.starts_with(|first: char| first.is_ascii_lowercase()) => {
                self.id[..1].to_uppercase() + &self.id[1..].replace('-', " ")
            }
            Severity::Error => of_violation(&self.subject),
            Severity::Warning => format!("The manifests do not follow a recommendation of {}", self.id),
        }
    }
}

impl ScenarioResult {
    /// Why it did not pass.
    pub(crate) fn title(&self) -> String {
        if let Some(title) = self.causes().next().map(Finding::title).or_else(|| of_message(self.first_line())) {
            return title;
        }
        match self.outcome {
            Outcome::Failed { .. } if self.is_blocked() => "A step that prepares the test fails".into(),
            Outcome::Failed { .. } => of_violation(&self.promise),
            Outcome::Passed => "A container does not start".into(),
            Outcome::Broken { .. } => "The test itself failed".into(),
            Outcome::Skipped { .. } | Outcome::Unsupported { .. } => "A scenario could not be tested".into(),
        }
    }
}

fn of_violation(promise: &str) -> String {
    let title = format!("Not met: {promise}");
    if is_title(&title) { title } else { "The deployment does not do what a step expects".into() }
}

/// The first clause of a message, with the expected value if there is room.
fn of_message(message: &str) -> Option<String> {
    let message = without_wait(message);
    let seen = first_clause(message);
    let details = &message[seen.len()..];
    let seen = with_short_field(seen);
    let expected = details.strip_prefix("; expected ").map(|rest| format!("{seen}, expected {}", first_clause(rest)));
    let title = expected.into_iter().chain([seen]).find(|text| is_title(text))?;
    Some(capitalized(title.trim_end_matches(['.', ':'])))
}

/// The message without `after 60 s: `.
fn without_wait(message: &str) -> &str {
    match message.split_once(" s: ") {
        Some((start, rest)) if start.strip_prefix("after ").is_some_and(|seconds| seconds.parse::<f64>().is_ok()) => rest,
        _ => message,
    }
}

/// The clause with only the last two names of the field that ends it.
fn with_short_field(clause: &str) -> String {
    let Some((start, pointer)) = clause.split_once(" at /spec/") else { return clause.to_owned() };
    let names: Vec<&str> = pointer.split('/').filter(|name| name.parse::<usize>().is_err()).collect();
    format!("{start} at {}", names[names.len().saturating_sub(2)..].join("."))
}

fn first_clause(text: &str) -> &str {
    let end = DETAILS.iter().filter_map(|separator| text.find(separator)).min();
    &text[..end.unwrap_or(text.len())]
}

/// Whether the text can stand as a title.
pub(crate) fn is_title(text: &str) -> bool {
    let fits = text.chars().count() <= LONGEST_TITLE && text.split_whitespace().count() >= FEWEST_WORDS;
    let has_whole_quotes = ['"', '`'].into_iter().all(|quote| text.matches(quote).count().is_multiple_of(2));
    let is_prose = !has_log(text) && !text.split_whitespace().any(is_path);
    fits && has_whole_quotes && is_prose
}

fn has_log(text: &str) -> bool {
    let has_long_quote = text.split('"').skip(1).step_by(2).any(|quote| quote.chars().count() > LONGEST_QUOTE);
    has_long_quote || text.contains("***") || text.contains(|letter: char| letter.is_control() || matches!(letter, '{' | '…'))
}

/// `shop/redis` is the name of an object.
fn is_path(word: &str) -> bool {
    let word = word.trim_matches(['"', '`', '(', ')', ',']).trim_end_matches('.');
    let name = word.split(':').next().unwrap_or_default();
    let is_file = name.rsplit_once('.').is_some_and(|(_, extension)| FILE_TYPES.contains(&extension));
    is_file || word.starts_with(['/', '.']) || word.matches('/').count() > 1
}

/// The text with a capital letter, unless it may begin with a name.
pub(crate) fn capitalized(text: &str) -> String {
    let first = text.split(' ').next().unwrap_or_default();
    if OPENERS.split_whitespace().any(|opener| opener == first) { text[..1].to_uppercase() + &text[1..] } else { text.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn title(message: &str) -> String {
        ScenarioResult::sample("A-1", Outcome::Failed { step: String::new(), message: message.into() }).title()
    }

    #[rstest::rstest]
    #[case("Sentinel does not start: container sentinel crash-loops: its log: *** FATAL CONFIG", "Sentinel does not start")]
    #[case("appendonly is \"no\"; expected \"yes\", at k8s/redis.yaml:3", "appendonly is \"no\", expected \"yes\"")]
    #[case("after 60 s: the Service shop/redis has no endpoint\nmore", "The Service shop/redis has no endpoint")]
    #[case("Pod a/b has 1 at /spec/containers/0/resources/limits/cpu; expected 2", "Pod a/b has 1 at limits.cpu, expected 2")]
    #[case("the backup fails at README.md:12 (exit code 1)", "Not met: A promise")]
    #[case("GET k answers \"ERR: no\"", "Not met: A promise")]
    #[case("redis-0: Ready to accept connections", "Not met: A promise")]
    fn a_title_is_the_first_clause_if_that_is_a_plain_sentence(#[case] message: &str, #[case] expected: &str) {
        assert_eq!(title(message), expected);
    }

    proptest::proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn no_message_gives_a_long_title_or_one_with_a_path(message in "(the |é|word |: |; expected |\"|\n| /data | a\\.yaml:3 ){0,60}") {
            let title = title(&message);
            assert!((1..=LONGEST_TITLE).contains(&title.chars().count()), "{title}");
            assert!(!title.contains(['/', '\n']) && !title.contains("yaml"), "{title}");
        }
    }
}
