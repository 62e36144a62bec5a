//! The features on the local target, and their mutants, by the program as a user runs it.

use crate::{alone, documents, documents::run, executable, report};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use redis_conformance_testing::Finish as _;
use std::{
    path::{Path, PathBuf},
    process::Command,
};

#[test]
#[ignore = "slow: runs all documents"]
fn the_documents_give_only_the_expected_warnings() {
    let _alone = alone();
    documents::have_one_warning_on("local");
}

#[test]
#[ignore = "slow: runs a whole system"]
fn the_example_server_does_more_than_the_documents_ask() {
    let _alone = alone();
    let (code, report) =
        run(&["verify", "example", "--config", "tests/suite/servers/redis-conformance.yaml"]);
    let outcomes = report::outcomes(&report);
    assert!(outcomes.values().flatten().all(|(outcome, _)| outcome == "passed"), "{outcomes:#?}");
    assert_eq!((code, outcomes.len()), (Some(0), 5));
}

#[test]
#[ignore = "slow: runs a whole system"]
fn the_example_manifests_do_more_than_the_documents_ask() {
    let _alone = alone();
    let (code, report) = run(&[
        "verify",
        "cache",
        "tenants",
        "--config",
        "tests/exclusive/reference/redis-conformance.yaml",
    ]);
    let outcomes = report::outcomes(&report);
    for (outcome, words) in outcomes.values().flatten() {
        // One scenario needs a cgroup, which not every host has.
        let lacks_cgroup = outcome == "unsupported" && words.contains("memory-limit");
        assert!(outcome == "passed" || lacks_cgroup, "{outcomes:#?}");
    }
    assert_eq!((code, outcomes.len()), (Some(0), 2));
}

#[test]
#[ignore = "slow: runs a whole system"]
fn an_overlay_with_a_password_is_held_to_the_document_like_the_rest() {
    let _alone = alone();
    let chosen = ["MCP-P3", "MCP-P9", "MCP-P10", "MCP-P14"];
    let mut arguments = vec!["verify", "mcp", "--manifests", "k8s/mcp/overlays/password"];
    chosen.iter().for_each(|guarantee| arguments.extend(["--guarantee", guarantee]));
    let (code, report) = run(&arguments);
    let outcomes = report::outcomes(&report);
    assert_eq!(
        outcomes.keys().collect::<std::collections::BTreeSet<_>>(),
        chosen.map(ToOwned::to_owned).iter().collect()
    );
    for (guarantee, scenarios) in &outcomes {
        assert!(
            scenarios.iter().all(|(outcome, _)| outcome == "passed"),
            "{guarantee}: {scenarios:?}"
        );
    }
    assert_eq!(code, Some(0));
    assert!(!report.to_string().contains("replace-me-before-use"), "the report shows the password");
}

/// What the tenants of scenarios have for a password.
const PLANTED: &str = "marked-s3cr3t=of=the=tenants";

/// As it is, in base64 wherever it begins in a longer text, and as a part of an address.
fn forms_of_the_planted() -> Vec<String> {
    let mut forms = vec![
        PLANTED.to_owned(),
        "marked-s3cr3t%3Dof%3Dthe%3Dtenants".to_owned(),
        "marked-s3cr3t%3dof%3dthe%3dtenants".to_owned(),
    ];
    for before in ["", "x", "xx"] {
        let encoded = STANDARD.encode(format!("{before}{PLANTED}"));
        // The outer letters are of its neighbours as well.
        forms.push(encoded[4..encoded.len() - 4].to_owned());
    }
    forms
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let entries =
        std::fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

#[test]
fn a_planted_password_is_in_no_evidence_log_or_report() {
    let _alone = alone();
    assert!(
        include_str!("../../crates/systems/src/mcp/steps/tenants/backend.rs").contains(PLANTED),
        "the scenarios' tenants have another password"
    );
    let folder = tempfile::tempdir().expect("a folder");
    let mut program = executable::command();
    program
        .args(["verify", "mcp", "--guarantee", "MCP-R1", "--guarantee", "MCP-S1", "--evidence"])
        .arg(folder.path().join("evidence"));
    for format in ["html", "json", "junit", "text"] {
        program.arg("--report").arg(format!("{format}={}", folder.path().join(format).display()));
    }
    let output = program
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .env("REDIS_CONFORMANCE_LOG", "trace")
        .finish();
    std::fs::write(folder.path().join("stdout"), &output.stdout).expect("written");
    std::fs::write(folder.path().join("stderr"), &output.stderr).expect("written");
    assert_eq!(output.code, Some(0), "{}", output.stderr.lines().last().unwrap_or_default());
    assert!(output.stderr.contains("TRACE"), "nothing was logged in which it could be found");
    let (forms, mut taken_out) = (forms_of_the_planted(), 0);
    for file in files(folder.path()) {
        let text = String::from_utf8_lossy(&std::fs::read(&file).expect("readable")).into_owned();
        for form in &forms {
            assert!(
                !text.contains(form.as_str()),
                "{} shows the password as {form}",
                file.display()
            );
        }
        taken_out += text.matches(redis_conformance_base::redact::REDACTED).count();
    }
    assert!(taken_out > 0, "nobody has written of the password at all, so that nothing is proved");
}

/// The version of the `redis-server` in PATH: major and minor number.
fn version_in_path() -> (u32, u32) {
    let output = Command::new("redis-server").arg("--version").finish();
    let text = &output.stdout;
    let mut numbers =
        text.split_once("v=").expect("a version").1.split(|letter: char| !letter.is_ascii_digit());
    let mut next = || numbers.next().and_then(|number| number.parse().ok()).expect("a number");
    (next(), next())
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn the_redis_in_path_violates_only_the_version_guarantee_and_only_before_7_2() {
    let _alone = alone();
    let folder = tempfile::tempdir().expect("a folder");
    let config = folder.path().join("redis-conformance.yaml");
    // The distribution's, in the place of the one that the manifests ask for.
    std::fs::write(&config, "images:\n  redis:8.8-alpine: redis-server\n").expect("written");
    let config = config.to_str().expect("a path in UTF-8");
    let chosen = ["HA-1", "HA-2", "HA-3"];
    let mut arguments = vec!["verify", "aikernel", "--config", config];
    chosen.iter().for_each(|guarantee| arguments.extend(["--guarantee", guarantee]));
    let (code, report) = run(&arguments);
    let outcomes = report::outcomes(&report);
    let all: Vec<_> = outcomes.values().flatten().collect();
    let failed: Vec<_> = all.iter().filter(|(outcome, _)| outcome != "passed").collect();
    let (major, minor) = version_in_path();
    if (major, minor) >= (7, 2) {
        // A distribution that has a newer one keeps the promise by it.
        assert!(code == Some(0) && failed.is_empty() && all.len() > 4, "{failed:?}");
        return;
    }
    assert_eq!(code, Some(1), "{failed:?}");
    let [(outcome, words)] = failed[..] else {
        panic!("one scenario was to fail, of {}: {failed:?}", all.len())
    };
    assert!(
        outcome == "failed" && words.contains(&format!("is Redis {major}.{minor}")),
        "{outcome}: {words}"
    );
    assert!(
        outcomes["HA-1"].iter().any(|(outcome, _)| outcome == "failed")
            && outcomes.len() == chosen.len(),
        "{outcomes:?}"
    );
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn a_guarantee_of_the_next_version_fails_on_any_distribution() {
    let _alone = alone();
    let (folder, (major, minor)) = (tempfile::tempdir().expect("a folder"), version_in_path());
    let rule = |id: &str, minor: u32| {
        let steps =
            format!("Given Redis runs\nThen every Redis has version \"{major}.{minor}\" or later");
        format!(
            "@{id}\nRule: Redis is {major}.{minor} or later\nScenario: each Redis says its version\n{steps}\n"
        )
    };
    std::fs::write(
        folder.path().join("a.feature"),
        format!("Feature: Versions\n{}{}", rule("V-1", minor), rule("V-2", minor + 1)),
    )
    .expect("written");
    let system = format!(
        "{{manifests: '{}/k8s/aikernel', features: a.feature}}",
        env!("CARGO_MANIFEST_DIR")
    );
    let config = folder.path().join("redis-conformance.yaml");
    std::fs::write(
        &config,
        format!("images: {{'redis:8.8-alpine': redis-server}}\nsystems: {{versions: {system}}}\n"),
    )
    .expect("written");
    let (code, report) =
        run(&["verify", "versions", "--config", config.to_str().expect("a path in UTF-8")]);
    let outcomes = report::outcomes(&report);
    let ((same, _), (newer, words)) = (&outcomes["V-1"][0], &outcomes["V-2"][0]);
    assert_eq!(
        (code, same.as_str(), newer.as_str()),
        (Some(1), "passed", "failed"),
        "{outcomes:?}"
    );
    assert!(words.contains(&format!("is Redis {major}.{minor}")), "{words}");
}

#[test]
#[ignore = "slow: runs every mutant"]
fn no_mutant_survives_or_lacks_a_title() {
    let _alone = alone();
    // That everything holds unchanged is what `tests/guarantees.rs` says.
    let (code, report) = run(&["mutate", "--baseline", "skip"]);
    let mutants = report["mutants"].as_array().expect("mutants");
    assert_eq!(mutants.len(), redis_conformance_systems::BUILT_INS.mutants().count());
    let others: Vec<_> = mutants.iter().filter(|mutant| mutant["fate"] != "killed").collect();
    assert!(others.is_empty(), "{others:#?}");

    let is_fallback =
        |title: &str| title.starts_with("Not met") || title == "Redis does not survive an event";
    let untitled: Vec<_> = mutants
        .iter()
        .filter(|mutant| mutant["finding"]["title"].as_str().is_none_or(is_fallback))
        .collect();
    assert!(untitled.is_empty(), "state a title with `Failure::titled`: {untitled:#?}");
    assert_eq!(code, Some(0));
}
