//! Each check of a fault runs where its English is true, and where it is false in a way that is
//! easy to miss.
//!
//! The name of a Rule is what each of its scenarios must give: `holds`, `violated`, `not tested`,
//! or the phrase on its tick. A line of variants.txt has a name, a file, and perhaps a text with
//! its replacement. `NAME-next` is its next release.

use crate::executable;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::{Value, json};
use std::{fs, path::Path};

fn read(name: &str) -> String {
    fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/suite/twins/faults").join(name),
    )
    .expect("a fixture")
}

fn write_system(folder: &Path, feature: &str) -> std::io::Result<()> {
    let mut variants = json!({});
    for line in read("variants.txt").lines() {
        let cells: Vec<&str> = line.split(" | ").collect();
        let mut manifests = read(cells[1]);
        if let [_, _, text, replacement] = cells[..] {
            assert!(manifests.contains(text), "{line}");
            manifests = manifests.replace(text, replacement);
        }

        let next = manifests.replace("release: first", "release: next");
        for (name, text) in [(cells[0].to_owned(), manifests), (format!("{}-next", cells[0]), next)]
        {
            fs::write(folder.join(format!("{name}.yaml")), text)?;
            variants[&name] = json!({"manifests": format!("{name}.yaml")});
        }
    }

    fs::create_dir(folder.join("features"))?;
    for name in [feature, "steps"] {
        fs::write(
            folder.join(format!("features/{name}.feature")),
            read(&format!("{name}.feature")),
        )?;
    }
    let config = json!({"systems": {"own": {"features": "features", "manifests": "durable.yaml", "variants": variants}}});
    fs::write(folder.join("redis-conformance.yaml"), config.to_string())
}

fn verdict(scenario: &Value) -> &str {
    match scenario["outcome"].as_str().expect("an outcome") {
        "passed" if scenario["qualifiers"][0].is_null() => "holds",
        "passed" => scenario["qualifiers"][0]["phrase"].as_str().unwrap_or("another qualifier"),
        "failed" => "violated",
        "skipped" => "not tested",
        other => other,
    }
}

fn verify(feature: &str) -> anyhow::Result<()> {
    let folder = tempfile::tempdir()?;
    write_system(folder.path(), feature)?;
    let mut program = executable::command();
    let report =
        program.args(["verify", "own", "--format", "json"]).current_dir(&folder).finish().json();

    let text = read(&format!("{feature}.feature"));
    let rules: Vec<&str> =
        text.lines().filter_map(|line| line.trim().strip_prefix("Rule: ")).collect();
    let guarantees = report["guarantees"].as_array().expect("guarantees");
    assert_eq!(guarantees.len(), rules.len());
    for (guarantee, expected) in guarantees.iter().zip(rules) {
        for scenario in guarantee["scenarios"].as_array().expect("scenarios") {
            assert_eq!(verdict(scenario), expected, "{scenario:#}");
        }
    }
    Ok(())
}

#[test]
fn a_step_that_restarts_nothing_earns_no_plain_tick() -> anyhow::Result<()> {
    verify("premise")
}

#[rstest]
#[ignore = "slow: restarts Redis in real time, in many scenarios"]
fn a_check_of_a_fault_holds_only_where_its_english_is_true(
    #[values("loss", "time", "milder", "restore", "release", "failover")] feature: &str,
) -> anyhow::Result<()> {
    verify(feature)
}
