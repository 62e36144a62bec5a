//! Each general step works on each topology, or says why it cannot. `topologies/general.feature` is
//! the table.

use super::{ROOT, Report, read};
use crate::executable;
use cucumber::gherkin::{Feature, GherkinEnv};
use redis_conformance_plan::spec::Document;
use redis_conformance_scenario::steps::{BoundStep, documented_steps};
use redis_conformance_systems::BUILT_INS;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::Value;
use std::{fs, path::Path};

const FOLDER: &str = "tests/suite/vocabulary/topologies";

#[rstest]
#[case("single", "tests/suite/vocabulary/promises/single.yaml", "redis")]
#[case("compose", "tests/suite/vocabulary/topologies/compose.yaml", "redis")]
fn requests_and_checks_work_on_one_redis(
    #[case] topology: &str,
    #[case] manifests: &str,
    #[case] service: &str,
) {
    try_on(topology, manifests, service, &["--guarantee", "ALL-1"]);
}

#[rstest]
#[case("single", "tests/suite/vocabulary/promises/single.yaml", "redis")]
#[case("replicas", "tests/suite/vocabulary/promises/trio.yaml", "writes")]
#[case("sentinels", "fixtures/survival/control-sentinel/redis.yaml", "peers:6379")]
#[case("cluster", "fixtures/survival/cluster-six/redis.yaml", "redis")]
#[case("compose", "tests/suite/vocabulary/topologies/compose.yaml", "redis")]
#[ignore = "slow: runs many scenarios in real time"]
fn each_general_step_works_or_says_why_not(
    #[case] topology: &str,
    #[case] manifests: &str,
    #[case] service: &str,
) {
    try_on(topology, manifests, service, &[]);
}

fn try_on(topology: &str, manifests: &str, service: &str, arguments: &[&str]) {
    let (folder, feature) = (
        tempfile::tempdir().expect("a folder"),
        read(&format!("{FOLDER}/general.feature")).replace("SERVICE", service),
    );
    let (file, others) = if topology == "compose" {
        ("compose.yaml", String::new())
    } else {
        ("redis.yaml", read(&format!("{FOLDER}/others.yaml")))
    };
    let config = format!(
        "images: {{'registry.example/notes:1': {ROOT}/tests/suite/application/notes.py}}
systems: {{own: {{features: own.feature, manifests: {file}, with: {ROOT}/{FOLDER}/alerts.yaml, variants: {{same: {{manifests: {file}}}}}}}}}"
    );
    let manifests = if others.is_empty() {
        read(manifests)
    } else {
        format!("{}---\n{others}", read(manifests))
    };
    for (name, text) in
        [(file, &manifests), ("own.feature", &feature), ("redis-conformance.yaml", &config)]
    {
        fs::write(folder.path().join(name), text).expect("written");
    }
    let report = Report::in_folder(folder.path(), &[&["own"], arguments].concat());
    let written = Feature::parse(&feature, GherkinEnv::default()).expect("a feature");
    let reason = |name: &Value| {
        let scenario = written
            .rules
            .iter()
            .flat_map(|rule| &rule.scenarios)
            .find(|scenario| *name == scenario.name)?;
        let mut lines = scenario
            .description
            .as_deref()?
            .lines()
            .filter_map(|line| line.trim().split_once(": "));
        lines
            .find(|(topologies, _)| topologies.split(", ").any(|named| named == topology))
            .map(|(_, reason)| reason)
    };
    let is_expected = |scenario: &&Value| match reason(&scenario["scenario"]) {
        Some(reason) => {
            scenario["outcome"] != "passed"
                && format!("{}{}", scenario["reason"], scenario["message"]).contains(reason)
        }
        None => scenario["outcome"] == "passed",
    };
    let wrong: Vec<_> = report.scenarios().filter(|scenario| !is_expected(scenario)).collect();
    let wrong: Vec<_> = wrong
        .iter()
        .map(|scenario| {
            ["scenario", "outcome", "step", "reason", "message"]
                .map(|key| scenario[key].to_string())
        })
        .collect();
    assert!(wrong.is_empty() && report.scenarios().count() > 10, "{wrong:#?}");
}

#[test]
fn the_table_has_each_general_step() {
    let listed = executable::command().args(["steps", "--format", "json"]).finish().json();
    let document =
        Document::read(&Path::new(ROOT).join(FOLDER).join("general.feature")).expect("a feature");
    let all = documented_steps(BUILT_INS);
    let steps = document
        .guarantees
        .iter()
        .flat_map(|guarantee| &guarantee.scenarios)
        .flat_map(|scenario| &scenario.steps);
    let locations = steps.filter_map(|step| Some(BoundStep::for_step(step).ok()??.location()));
    let used: Vec<&str> = locations
        .filter_map(|at| {
            all.iter().find(|phrase| {
                phrase.place.line == u64::from(at.line)
                    && phrase.place.file.as_path() == Path::new(at.path)
            })
        })
        .map(|phrase| phrase.expression.as_str())
        .collect();
    let general = listed["steps"]
        .as_array()
        .expect("steps")
        .iter()
        .filter_map(|step| step["expression"].as_str());
    assert!(general.clone().count() > 30);
    assert_eq!(
        general.filter(|expression| !used.contains(expression)).collect::<Vec<_>>(),
        [""; 0]
    );
}
