//! The `Fix` lines in the doc comments of all steps.

use crate::BUILT_INS;
use cucumber::step::Location;
use redis_conformance_manifest::{ManifestSet, Roles};
use redis_conformance_plan::spec::Document;
use redis_conformance_scenario::steps::{
    BoundStep,
    advice::{OTHERWISE, fixes_from_doc_comment},
    documented_steps,
    phrase::{ConditionalFix, doc_comment, split_doc_comment},
    stage::workload::RedisUnderTest,
    traits::{DeploymentTraits, RunTraits},
};

/// A change must not speak of these unless its step needs them, or a condition asks for them.
const OPTIONAL: [&str; 3] = ["the probes", "down-after-milliseconds", "cluster-node-timeout"];

/// Whether the condition of a fix names something that the run can find out.
fn is_known(condition: &str) -> bool {
    let text = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: { name: redis }\n\
                spec: { template: { spec: { containers: [{ name: redis, image: redis }] } } }\n";
    let set = ManifestSet::parse(text, "a.yaml").expect("manifests");
    let redis = RedisUnderTest::in_set(&set, None).unwrap_or_else(|failure| panic!("{failure}"));
    let traits = DeploymentTraits {
        manifests: &set,
        roles: &Roles::of(&set),
        redis: &redis,
        observed: RunTraits::default(),
    };
    condition == OTHERWISE || traits.meets(condition).is_some()
}

#[test]
fn every_condition_is_known_and_no_general_change_speaks_of_what_a_redis_may_lack() {
    for phrase in documented_steps(BUILT_INS) {
        let path = phrase.place.file.to_str().expect("a path").to_owned().leak();
        let location =
            Location { path, line: u32::try_from(phrase.place.line).expect("a line"), column: 0 };
        for ConditionalFix { conditions, fix } in split_doc_comment(doc_comment(location)).1 {
            assert!(
                conditions.iter().all(|condition| is_known(condition)),
                "{}: {conditions:?}",
                phrase.place
            );
            assert!(
                !conditions.is_empty() || !OPTIONAL.iter().any(|words| fix.text.contains(words)),
                "{}: {}",
                phrase.place,
                fix.text
            );
        }
    }
}

#[test]
fn every_parameter_of_a_change_is_filled_in() {
    let features = Document::read_all(&redis_conformance_testing::checkout().join("features"))
        .expect("features");
    let scenarios = features
        .iter()
        .flat_map(|feature| &feature.guarantees)
        .flat_map(|guarantee| &guarantee.scenarios);
    let mut steps: Vec<_> = scenarios.flat_map(|scenario| &scenario.steps).collect();
    steps.retain(|step| {
        let changes = fixes_from_doc_comment(
            &BoundStep::for_step(step).expect("one function").expect("a function"),
        );
        changes.iter().any(|change| change.fix.text.contains('{'))
    });
    assert_eq!(steps.iter().map(|step| step.value.as_str()).collect::<Vec<_>>(), [""; 0]);
}
