//! Chooses the title under which a report shows a problem: one short sentence without a path or a
//! log. A title is never cut out of a longer message.
//!
//! The first of these that exists is used:
//!
//! 1. The title of the rule that found the problem, or the one that the failed step states.
//! 2. The whole message, if it is such a short sentence.
//! 3. `Not met:`, followed by the step or the guarantee (the promise that the scenario tests).

use super::{
    Outcome, ScenarioResult,
    finding::{Finding, Severity},
    step_and_message,
};

const MAX_TITLE_CHARS: usize = 100;
/// A text in quotes that has more characters than this is taken for a reply or a line of a log.
const MAX_QUOTE_CHARS: usize = 40;
const MIN_TITLE_WORDS: usize = 3;
const FILE_EXTENSIONS: [&str; 9] =
    ["conf", "env", "feature", "json", "md", "sh", "tpl", "yaml", "yml"];

/// A sentence may begin with a name, such as `redis-0` or `maxmemory`, which must keep its case.
/// These words are never names, so they can be capitalized.
const CAPITALIZABLE_WORDS: &str = "a acknowledged after all an another at both clients container database \
                       each every interrupted it its no none not nothing one only pod pods port \
                       some the there these this three timed two up waited when with without \
                       writes";

impl Finding {
    /// Whether a rule (a check of this program) made the finding, as opposed to the failed step of
    /// a guarantee. The finding of a rule has a title.
    pub fn is_from_rule(&self) -> bool {
        self.title.is_some() && !self.is_of_guarantee
    }

    /// Returns the title of the finding, or makes one up from its id and its subject.
    pub fn title(&self) -> String {
        if let Some(title) = first_title([self.title.as_deref(), Some(&self.text)]) {
            return title;
        }
        if self.is_of_guarantee {
            // The finding is that of a guarantee. Its subject is the promise, and it has no step.
            let unknown_step = "";
            return not_met_title(unknown_step, &self.subject, &self.id);
        }
        if self.id == "not-tested" {
            let title = format!("{} was not tested", self.subject);
            return if is_title(&title) && !self.subject.is_empty() {
                title
            } else {
                "A part of the deployment was not tested".into()
            };
        }

        match self.severity {
            Severity::Error if self.blocks_guarantees => {
                "A fault keeps guarantees from being tested".into()
            }
            _ if self.id == super::SURVIVAL_RULE_ID => "Redis does not survive an event".into(),
            // `section-not-found` becomes `Section not found`.
            _ => self.id[..1].to_uppercase() + &self.id[1..].replace('-', " "),
        }
    }
}

impl ScenarioResult {
    /// Returns a title that says why the scenario did not pass.
    pub fn title(&self) -> String {
        if let Some(cause) = self.rule_errors().next() {
            return cause.title();
        }
        if let Some(title) =
            first_title([self.stated_title.as_deref(), Some(self.first_line_of_reason())])
        {
            return title;
        }

        let (step, _) = step_and_message(&self.outcome);
        match self.outcome {
            Outcome::Failed { .. } => not_met_title(step, &self.promise, &self.guarantee),
            // A passed scenario is reported only if the run had to take out a crashing container.
            Outcome::Passed => "A container does not start".into(),
            Outcome::Broken { .. } => {
                let title = format!("No verdict on whether {}", without_keyword(step));
                if is_title(&title) && !step.is_empty() {
                    title
                } else {
                    "The test itself failed".into()
                }
            }
            Outcome::Skipped { .. } | Outcome::Unsupported { .. } => {
                let title = format!("Not tested: {}", self.scenario);
                if is_title(&title) { title } else { "A scenario was not tested".into() }
            }
        }
    }
}

/// Returns the fallback title for a violation. It names the step if that fits into a title, or else
/// the `promise` (the guarantee as a sentence), or else the id of the guarantee.
pub fn not_met_title(step: &str, promise: &str, guarantee: &str) -> String {
    for expected in [without_keyword(step), promise] {
        let title = format!("Not met: {expected}");
        if !expected.is_empty() && is_title(&title) {
            return title;
        }
    }
    format!("Not met: a step of {guarantee}")
}

/// Removes the first word of a step, such as `Then`.
fn without_keyword(step: &str) -> &str {
    step.split_once(' ').map_or(step, |(_keyword, text)| text)
}

/// Returns the first text that can serve as a title. A stated title is checked again, because
/// redacting a secret can make it longer.
fn first_title(texts: [Option<&str>; 2]) -> Option<String> {
    let text = texts.into_iter().flatten().find(|text| is_title(text))?;
    Some(capitalized(text.trim_end_matches(['.', ':'])))
}

/// Whether the text can stand as a title.
pub fn is_title(text: &str) -> bool {
    let fits = text.chars().count() <= MAX_TITLE_CHARS
        && text.split_whitespace().count() >= MIN_TITLE_WORDS;
    let has_whole_quotes =
        ['"', '`'].into_iter().all(|quote| text.matches(quote).count().is_multiple_of(2));
    let is_prose = !has_log(text) && !text.split_whitespace().any(is_path);
    fits && has_whole_quotes && is_prose
}

/// Whether the text seems to contain a reply or a line of a log.
fn has_log(text: &str) -> bool {
    // Every second part is between quotes.
    let has_long_quote =
        text.split('"').skip(1).step_by(2).any(|quote| quote.chars().count() > MAX_QUOTE_CHARS);

    // Redis writes `*** FATAL CONFIG FILE ERROR` into its log, for example.
    has_long_quote
        || text.contains("***")
        || text.contains(|letter: char| letter.is_control() || matches!(letter, '{' | '…'))
}

/// Whether the word is a file path. Object names such as `shop/redis` and URLs do not count.
fn is_path(word: &str) -> bool {
    if word.starts_with("http://") {
        return false;
    }

    let word = word.trim_matches(['"', '`', '(', ')', ',']).trim_end_matches('.');
    // A line number may follow, as in `redis.yaml:12`.
    let name = word.split(':').next().unwrap_or_default();
    let is_file =
        name.rsplit_once('.').is_some_and(|(_, extension)| FILE_EXTENSIONS.contains(&extension));
    is_file || word.starts_with(['/', '.']) || word.matches('/').count() > 1
}

/// Returns the text with a capital first letter, unless it may begin with a name.
pub fn capitalized(text: &str) -> String {
    let first_word = text.split(' ').next().unwrap_or_default();
    if CAPITALIZABLE_WORDS.split_whitespace().any(|opener| opener == first_word) {
        text[..1].to_uppercase() + &text[1..]
    } else {
        text.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn failed(step: &str, message: &str) -> ScenarioResult {
        ScenarioResult::sample(
            "A-1",
            Outcome::Failed { step: step.into(), message: message.into() },
        )
    }

    #[rstest]
    #[case::stated(
        Some("the claim has 1Gi, expected 10Gi"),
        "its size differs",
        "The claim has 1Gi, expected 10Gi"
    )]
    #[case::whole(
        None,
        "a pod with the label app: web is kept out\nmore",
        "A pod with the label app: web is kept out"
    )]
    #[case::never_cut(
        None,
        "a pod with the label app: web is kept out, at a.yaml:3",
        "Not met: the backup is whole"
    )]
    #[case::a_log(
        None,
        "Sentinel does not start: *** FATAL CONFIG",
        "Not met: the backup is whole"
    )]
    #[case::stated_with_a_path(
        Some("the files in /data are empty"),
        "the files are empty",
        "The files are empty"
    )]
    fn a_title_is_stated_or_a_whole_message_or_names_the_step(
        #[case] stated: Option<&str>,
        #[case] message: &str,
        #[case] expected: &str,
    ) {
        let result = ScenarioResult {
            stated_title: stated.map(Into::into),
            ..failed("Then the backup is whole", message)
        };
        assert_eq!(result.title(), expected);
    }

    #[test]
    fn a_step_with_a_path_leaves_the_fallback_to_its_guarantee() {
        assert_eq!(
            failed("Then the file \"a.yaml\" is present", "no").title(),
            "Not met: A promise"
        );
    }

    #[test]
    fn a_step_without_a_verdict_is_named() {
        let broken =
            Outcome::Broken { step: "Then the answer is 3".into(), message: "see a.yaml".into() };
        assert_eq!(
            ScenarioResult::sample("A-1", broken).title(),
            "No verdict on whether the answer is 3"
        );
    }

    #[test]
    fn the_title_of_a_step_makes_no_finding_one_of_a_rule() {
        let titled = |is_of_guarantee| Finding {
            is_of_guarantee,
            title: Some("No budget is set".into()),
            ..Finding::warning("no-budget", String::new(), String::new(), None)
        };
        assert_eq!([false, true].map(|of_step| titled(of_step).is_from_rule()), [true, false]);
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn no_text_gives_a_long_title_or_one_with_a_path(text in "(the |é|word |: |; expected |\"|\n| /data | a\\.yaml:3 ){0,60}") {
            let title = ScenarioResult { stated_title: Some(text.clone()), ..failed(&text, &text) }.title();
            assert!((1..=MAX_TITLE_CHARS).contains(&title.chars().count()), "{title}");
            assert!(!title.contains(['/', '\n']) && !title.contains("yaml"), "{title}");
        }
    }
}
