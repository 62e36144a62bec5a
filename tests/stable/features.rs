//! Features keep working: each phrase still leads to exactly one function.

use crate::shop;
use cucumber::gherkin::{Feature, GherkinEnv, Step};
use redis_conformance_plan::spec::Document;
use redis_conformance_scenario::steps::BoundStep;

/// Names the steps behind which there is no function, or more than one.
fn all_lead_to_one_function<'s>(steps: impl IntoIterator<Item = &'s Step>) {
    let lost: Vec<String> = steps
        .into_iter()
        .filter_map(|step| match BoundStep::for_step(step) {
            Ok(Some(_)) => None,
            Ok(None) => Some(format!("{} {}: no function", step.keyword.trim(), step.value)),
            Err(several) => Some(format!("{} {}: {several}", step.keyword.trim(), step.value)),
        })
        .collect();
    assert!(lost.is_empty(), "{}", lost.join("\n"));
}

#[test]
fn every_phrase_may_still_be_used() {
    let phrases = include_str!("phrases.txt");
    let filled = phrases
        .replace("{int}", "2")
        .replace("{string}", "\"a text\"")
        .replace("{word}", "word")
        .replace("{}", "any words");
    let feature =
        Feature::parse(format!("Feature: all\nScenario: all\n{filled}"), GherkinEnv::default())
            .expect("a feature");
    let steps = &feature.scenarios[0].steps;
    assert_eq!(steps.len(), phrases.lines().count(), "each line is a phrase");
    all_lead_to_one_function(steps);
}

#[test]
fn a_users_feature_is_still_read() {
    let documents = Document::read_all(&shop::files().join("features")).expect("features");
    let guarantees = documents.iter().flat_map(|document| &document.guarantees);
    all_lead_to_one_function(
        guarantees.flat_map(|guarantee| &guarantee.scenarios).flat_map(|scenario| &scenario.steps),
    );
}
