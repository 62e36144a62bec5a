//! Runs the rows of `fixtures/repositories/CASES.tsv`.

use super::Repository;
use regex::RegexBuilder;
use rstest::rstest;
use serde_json::{Value, json};
use std::{collections::BTreeSet, fs, path::Path};

const FOLDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/repositories");

fn matches(pattern: &str, text: &str) -> bool {
    RegexBuilder::new(pattern)
        .case_insensitive(true)
        .dot_matches_new_line(true)
        .build()
        .expect("a pattern")
        .is_match(text)
}

fn repository(case: &str) -> Repository {
    let (repository, case) = (Repository::of(&[]), Path::new(FOLDER).join(case));
    for side in if case.join("before").is_dir() {
        vec![case.join("before"), case.join("after")]
    } else {
        vec![case]
    } {
        let copy = format!("git rm -rqf --ignore-unmatch . && cp -R '{}/.' .", side.display());
        repository
            .shell(&format!("{copy} && if [ -f setup.sh ]; then sh setup.sh && rm setup.sh; fi"))
            .passes();
        repository.commit();
    }
    repository
}

/// Hints get the severity `hint`.
fn findings_and_hints(report: &Value) -> Option<Vec<Value>> {
    let mut hints = report["hints"].as_array().cloned().unwrap_or_default();
    hints.iter_mut().for_each(|hint| hint["severity"] = json!("hint"));
    Some([report["findings"].as_array()?.clone(), hints].concat())
}

/// What is wrong with the answer to a row.
fn differences(row: &'static str) -> Option<String> {
    let cells: Vec<&str> = row.split('\t').collect();
    let [case, command, exits, says, holds, never, has, lacks, afterwards, right] = cells[..]
    else {
        panic!("not ten cells: {row}")
    };
    let repository = repository(case);
    let answer = repository.run(&format!(
        "{command} {}",
        if command.starts_with("fix") { "" } else { "--report json=../report.json" }
    ));
    let report = fs::read_to_string(repository.root().join("../report.json")).unwrap_or_default();
    let findings =
        serde_json::from_str::<Value>(&report).ok().and_then(|report| findings_and_hints(&report));
    let saying = |pattern: &'static str| {
        let text = |finding: &Value| {
            ["severity", "id", "text"]
                .map(|field| finding[field].as_str().unwrap_or_default())
                .join(" ")
        };
        findings.iter().flatten().filter(move |finding| matches(pattern, &text(finding)))
    };
    let line_of = |finding: &Value| {
        let text = fs::read_to_string(repository.root().join(finding["file"].as_str()?)).ok()?;
        Some(
            text.lines()
                .nth(usize::try_from(finding["line"].as_u64()?).ok()?.checked_sub(1)?)?
                .to_owned(),
        )
    };
    let checks = [
        (
            "exit",
            exits.split(' ').any(|exit| answer.code.is_some_and(|code| exit == code.to_string())),
        ),
        ("a finding says", says.is_empty() || saying(says).next().is_some()),
        (
            "its line holds",
            holds.is_empty() || saying(says).filter_map(line_of).any(|line| matches(holds, &line)),
        ),
        (
            "no finding says",
            never.is_empty() || findings.is_some() && saying(never).next().is_none(),
        ),
        ("output has", matches(has, &answer.output)),
        (
            "output lacks",
            lacks.is_empty() || !matches(lacks, &format!("{}{report}", answer.output)),
        ),
        ("afterwards", repository.shell(afterwards).code == Some(0)),
    ];
    let (column, _) = checks.into_iter().find(|(_, is_right)| !is_right)?;
    Some(format!("{case}: {column} (exit {:?}). {right}\n{}", answer.code, answer.output))
}

#[rstest]
#[case::check("check")]
#[ignore = "slow: runs Redis for each row"]
#[case::verify("verify")]
#[ignore = "slow: runs Redis for each row"]
#[case::gate("gate")]
#[ignore = "slow: runs Redis for each row"]
#[case::fix("fix")]
fn each_command_gives_the_right_answer(#[case] command: &str) {
    let rows = include_str!("../../../fixtures/repositories/CASES.tsv").lines();
    let rows: Vec<&str> = rows
        .filter(|row| {
            row.split('\t').nth(1).is_some_and(|cell| cell.split(' ').next() == Some(command))
        })
        .collect();
    let wrong: Vec<String> = rows.iter().copied().filter_map(differences).collect();
    assert!(!rows.is_empty() && wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
#[ignore = "slow: runs Redis for each row"]
fn every_error_of_check_is_an_error_of_verify_with_the_same_id() {
    let errors = |repository: &Repository, command: &str| -> BTreeSet<String> {
        let report = repository.run(&format!("{command} --format json")).json();
        let errors = report["findings"]
            .as_array()
            .into_iter()
            .flatten()
            .filter(|finding| finding["severity"] == "error");
        errors.map(|finding| finding["id"].to_string()).collect()
    };
    let cases = fs::read_dir(FOLDER).expect("the cases").map(|entry| entry.expect("a case").path());
    let (mut compared, mut wrong) = (0, Vec::new());
    for case in cases.filter(|case| case.is_dir()) {
        let repository = repository(&case.to_string_lossy());
        // Input that is refused has no report. The table checks its message.
        if repository.run("check .").code == Some(3) {
            continue;
        }
        let predicted = errors(&repository, "check .");
        if !predicted.is_empty() {
            let observed = errors(
                &repository,
                "verify . --event container-killed,pod-deleted,backup-restored",
            );
            wrong.extend(
                (!predicted.is_subset(&observed)).then(|| {
                    format!("{}: check {predicted:?}, verify {observed:?}", case.display())
                }),
            );
            compared += 1;
        }
    }
    assert!(compared >= 8 && wrong.is_empty(), "{compared} compared\n{}", wrong.join("\n"));
}

#[test]
#[ignore = "slow: waits for a stuck rollout"]
fn an_upgrade_that_waits_for_a_volume_is_finished_and_rolled_back() {
    let report = repository("rolling-on-one-disk")
        .run("verify . --from . --event upgrade --format json")
        .json();
    let result = &report["survival"][0]["results"]["upgrade"];
    let seen = json!([result["fate"], result["rollback"], report["findings"][0]["id"]]);
    assert_eq!(seen, json!(["keeps", { "lost": 0 }, "rollout-waits-for-volume"]), "{report:#}");
}
