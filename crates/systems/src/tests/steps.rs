//! The list of all steps, with their explanations.

use crate::BUILT_INS;
use cucumber::gherkin::{
    Step,
    StepType::{self, Given, Then, When},
};
use redis_conformance_scenario::steps::{DocumentedStep, documented_steps, nearest_step};

#[test]
fn no_phrase_shows_a_pattern() {
    let all = documented_steps(BUILT_INS);
    assert!(!all.is_empty());
    for phrase in all {
        assert!(
            !phrase.expression.contains(['\\', '[', '?', '*']),
            "{} at {}",
            phrase.expression,
            phrase.place
        );
    }
}

#[test]
fn every_phrase_has_a_topic_and_is_explained_in_one_line() {
    for DocumentedStep { expression, explanation, topic, place, .. } in documented_steps(BUILT_INS)
    {
        assert!(
            !topic.is_empty(),
            "{place}: add the file to crates/scenario/src/steps/phrase/topics.rs, or to the topics \
                 of its system"
        );
        assert!(
            explanation.ends_with('.'),
            "{place}: say in a sentence above the function what {expression:?} does"
        );
        assert!(explanation.chars().count() <= 140, "{place}: explain {expression:?} in one line");
        assert_ne!(
            words(explanation),
            words(&expression),
            "{place}: the explanation only repeats the phrase"
        );
    }
}

fn words(text: &str) -> String {
    text.to_lowercase().trim_end_matches('.').to_owned()
}

#[rstest::rstest]
#[case(When, "the mastr is kiled", "When the master is killed")]
#[case(When, "a sentinel is force deleted", "When a Sentinel is force-deleted")]
#[case(Then, "Redis recovers in 30 seconds", "Then Redis recovers within {duration}")]
#[case(
    Then,
    "there is no findings \"a-very-long-name-of-a-rule\"",
    "Then there is no finding {string}"
)]
#[case(
    Then,
    "the settings \"a\" of every Redis is at most 3",
    "Then the setting {string} of each Redis is at most {value}"
)]
#[case(
    When,
    "\"PING\" is send to each sentinel 3 times",
    "When {string} is sent to each Sentinel {int} times"
)]
#[case::with_more_words(When, "the Redis pod is deleted", "When Redis is deleted")]
#[case::with_other_words(Then, "Redis was not killed for memory", "Then Redis was not OOM-killed")]
#[case::under_another_keyword(Given, "Redis is killed", "When Redis is killed")]
fn a_mistyped_step_gets_the_nearest_one(
    #[case] ty: StepType,
    #[case] text: &str,
    #[case] expected: &str,
) {
    assert_eq!(
        nearest_step(
            &Step::builder().keyword(String::new()).ty(ty).value(text.into()).build(),
            BUILT_INS,
            &[]
        ),
        expected
    );
}
