//! Reports and evidence still have every field that programs may read.

use crate::{fields::are_as_listed, shop};
use redis_conformance_report::{Format, RunReport, Style, mutation_run_json};
use redis_conformance_verdicts::{Exit, Fate, MutantResult, Mutation, mistakes::MutationRun};
use serde_json::{Value, json};
use std::{fs, path::Path, time::Duration};

const REPORT: &str = include_str!("report.tsv");

/// The rows of the report's list that are about what is below a path, as a list of its own.
fn report_below(path: &str) -> String {
    REPORT
        .lines()
        .filter_map(|row| row.strip_prefix(path)?.strip_prefix('.'))
        .map(|row| format!("{row}\n"))
        .collect()
}

fn json(text: &str) -> Value {
    serde_json::from_str(text).expect("JSON")
}

/// Recorded runs, which have every outcome.
fn runs() -> Vec<RunReport> {
    let files = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/runs"))
        .expect("recorded runs");
    files
        .map(|file| {
            serde_json::from_slice(&fs::read(file.expect("an entry").path()).expect("a file"))
                .expect("a run")
        })
        .collect()
}

/// What they are written as now.
fn written(format: &str) -> Vec<String> {
    let format = Format::named(format).expect("a format");
    runs().iter().map(|run| (format.render)(run, &Style::PLAIN)).collect()
}

fn reports() -> Vec<Value> {
    written("json").iter().map(|text| json(text)).collect()
}

fn entries(documents: &[Value], list: &str) -> Vec<Value> {
    documents
        .iter()
        .flat_map(|document| document[list].as_array().expect("a list"))
        .cloned()
        .collect()
}

#[test]
fn the_json_report_still_has_every_field() {
    are_as_listed(REPORT, &reports());
}

#[test]
fn the_json_report_of_mutate_still_has_every_field() {
    let recorded = [
        Fate::Killed { scenario: "s".into(), step: "Then x".into(), message: "m".into() },
        Fate::Survived { reason: "r".into() },
        Fate::Stillborn { reason: "r".into() },
        Fate::Undecided { reason: "r".into() },
        Fate::Broken { message: "m".into() },
    ];
    let recorded = Vec::from(recorded.map(|fate| MutantResult {
        system: "mcp".into(),
        mutant: "a".into(),
        guarantee: "MCP-P1".into(),
        change: "c".into(),
        fate,
        took: Duration::from_millis(1),
    }));
    let decided = recorded
        .iter()
        .filter(|mutant| !matches!(mutant.fate, Fate::Broken { .. }))
        .cloned()
        .collect();
    let baseline = runs()
        .into_iter()
        .find(|run| run.exit().exit == Exit::Conformant)
        .expect("a run in which everything held")
        .verdict;
    let written = [recorded, decided].map(|mutants| {
        let mutation = Mutation { baseline: baseline.clone(), mutants, interrupted: false };
        json(&mutation_run_json(
            &MutationRun { mutation, ..MutationRun::default() },
            "local",
            Duration::ZERO,
            "0.1.0",
        ))
    });
    are_as_listed(include_str!("mutate.tsv"), &written);
    let guarantees = [entries(&reports(), "guarantees"), entries(&written, "baseline")].concat();
    are_as_listed(&report_below("guarantees"), &guarantees);
}

#[test]
fn mutate_still_reports_the_mistakes_in_a_team_s_system() {
    let output =
        shop::run(tempfile::tempdir().expect("a folder").path(), include_str!("mistakes.sh"));
    output.is(5, &[]);
    are_as_listed(include_str!("mistakes.tsv"), &[output.json()]);
}

#[test]
fn the_gate_of_a_built_in_system_can_still_end_early() {
    let output =
        shop::run(tempfile::tempdir().expect("a folder").path(), include_str!("fail-fast.sh"));
    output.is(1, &[]);
    are_as_listed(include_str!("fail-fast.tsv"), &[output.json()]);
}

#[test]
fn a_guarantee_can_still_be_exempt() {
    let output =
        shop::run(tempfile::tempdir().expect("a folder").path(), include_str!("exemptions.sh"));
    output.passes();
    are_as_listed(include_str!("exemptions.tsv"), &[output.json()]);
}

#[test]
fn a_tick_still_has_its_qualifiers() {
    let output =
        shop::run(tempfile::tempdir().expect("a folder").path(), include_str!("qualifiers.sh"));
    output.is(1, &[]);
    are_as_listed(include_str!("qualifiers.tsv"), &[output.json()]);
}

#[test]
fn a_run_with_a_problem_still_leaves_its_report_in_the_evidence() {
    let folder = tempfile::tempdir().expect("a folder");
    shop::run(folder.path(), include_str!("qualifiers.sh"));
    for name in ["report.txt", "report.html"] {
        assert!(
            folder.path().join(".redis-conformance/evidence/latest").join(name).is_file(),
            "{name}"
        );
    }
}

#[test]
fn the_junit_report_still_has_what_ci_systems_read() {
    let written = written("junit").concat();
    for row in include_str!("junit.txt").lines().filter(|row| !row.starts_with('#')) {
        let (element, attribute) = row.split_once(' ').expect("an element and an attribute");
        let has_it = |tag: &str| {
            tag.split_once(' ')
                .is_some_and(|(name, rest)| name == element && rest.contains(attribute))
        };
        assert!(written.split('<').any(has_it), "no {element} has {attribute}");
    }
}

/// The config file, the feature and the manifests are a user's. One Redis runs.
#[test]
fn a_run_still_leaves_the_same_report_and_evidence() {
    let folder = shop::folder();
    shop::run(
        folder.path(),
        "redis-conformance verify shop --tags @quick --report json=report.json",
    )
    .passes();
    let evidence =
        folder.path().join(".redis-conformance/evidence/latest/SHOP-1-the-pod-is-deleted-1");
    let files =
        shop::run(&evidence, &format!("ls {}", include_str!("evidence.txt").replace('\n', " ")));
    files.passes();
    let read = |path: &Path| fs::read_to_string(path).expect("a file");
    let mut reports = reports();
    reports.push(json(&read(&folder.path().join("report.json"))));
    are_as_listed(REPORT, &reports);
    let mut scenarios = entries(&entries(&reports, "guarantees"), "scenarios");
    scenarios.push(json(&read(&evidence.join("result.json"))));
    are_as_listed(&report_below("guarantees.scenarios"), &scenarios);
    are_as_listed(include_str!("index.tsv"), &[json(&read(&evidence.join("manifest.json")))]);
    let timeline: Vec<Value> = read(&evidence.join("timeline.jsonl")).lines().map(json).collect();
    are_as_listed(include_str!("timeline.tsv"), &timeline);
}

/// `change.sh` runs `gate` twice and `verify` once on a change that loses data.
#[test]
fn gate_and_a_path_still_give_every_report() {
    let folder = shop::folder();
    let output = shop::run(folder.path(), include_str!("change.sh"));
    let out = folder.path().join("out");
    let read = |name: &str| fs::read_to_string(out.join(name)).expect(name);
    assert_eq!(read("codes"), "1\n1\n1\n", "{}", output.stderr);
    are_as_listed(include_str!("gate.tsv"), &[json(&read("gate.json"))]);
    are_as_listed(include_str!("survival.tsv"), &[json(&read("verify.json"))]);
    are_as_listed(
        include_str!("messages.tsv"),
        &read("verify.messages").lines().map(json).collect::<Vec<_>>(),
    );
    let observation = read(
        "../repository/.redis-conformance/evidence/latest/GEN-1-container-killed-1/observation.json",
    );
    are_as_listed(include_str!("observation.tsv"), &[json(&observation)]);
    for command in ["gate", "verify"] {
        let report = |format: &str| read(&format!("{command}.{format}"));
        are_as_listed(include_str!("sarif.tsv"), &[json(&report("sarif"))]);
        are_as_listed(
            include_str!("gitlab.tsv"),
            json(&report("gitlab")).as_array().expect("a list"),
        );
        assert!(
            report("github").starts_with("::error file=manifests/shop.yaml,line=27,title="),
            "{}",
            report("github")
        );
    }
    for (name, text) in [
        ("gate.markdown", "<!-- redis-conformance gate -->\n"),
        (
            "gate.junit",
            r#"<testcase name="Deployment shop/redis: container killed" classname="manifests""#,
        ),
        ("gate.junit", r#" type="worse">"#),
        ("verify.html", "</html>"),
    ] {
        assert!(read(name).contains(text), "{name} lacks {text}");
    }
    assert_eq!(read("again.json"), read("gate.json"));
    assert!(
        out.join("first").exists() && !out.join("second").exists(),
        "the second gate did not use the cache"
    );
    assert_eq!(
        fs::read_dir(folder.path().join("cache/redis-conformance/verdicts"))
            .expect("the cache")
            .count(),
        2
    );
}

/// `repair.sh` runs `check`, `fix` twice, and `verify` with the sizes of a config file.
#[test]
fn check_and_fix_still_give_every_report() {
    let folder = shop::folder();
    let output = shop::run(folder.path(), include_str!("repair.sh"));
    let read = |name: &str| fs::read_to_string(folder.path().join("out").join(name)).expect(name);
    assert_eq!(read("codes"), "1\n1\n0\n0\n", "{}", output.stderr);
    are_as_listed(include_str!("check.tsv"), &[json(&read("check.json"))]);
    let of_its_rule = |list: &str| list.replace("\tsurvival", "\tdata-on-no-volume");
    are_as_listed(&of_its_rule(include_str!("sarif.tsv")), &[json(&read("check.sarif"))]);
    are_as_listed(
        &of_its_rule(include_str!("gitlab.tsv")),
        json(&read("check.gitlab")).as_array().expect("a list"),
    );
    for format in ["text", "junit", "html", "github"] {
        assert!(read(&format!("check.{format}")).contains("data-on-no-volume"), "{format}");
    }
    assert!(read("check.text").contains("\nchecked (exit 1): 1 Redis"), "{}", read("check.text"));
    are_as_listed(include_str!("fix.tsv"), &[json(&read("refused.json")), json(&read("fix.json"))]);
    assert_eq!(json(&read("fix.json"))["written"], json!(["broken/shop.yaml"]));
    let bytes = json(&read("capacity.json"))["survival"][0]["results"]["restart-at-capacity"]["capacity"]["data_bytes"].as_u64();
    assert!(
        bytes.is_some_and(|bytes| (1 << 20..8 << 20).contains(&bytes)),
        "data-size is 2MiB, and the data has {bytes:?} bytes"
    );
}

#[test]
fn fix_still_reports_preparations_and_what_it_did_not_fix() {
    let folder = shop::folder();
    shop::run(folder.path(), include_str!("partial-repair.sh"));
    let reports = ["bare.json", "failing.json"]
        .map(|name| json(&fs::read_to_string(folder.path().join(name)).expect(name)));
    are_as_listed(include_str!("partial-fix.tsv"), &reports);
}

#[test]
fn hints_and_shared_faults_still_have_their_fields() {
    let output = shop::run(shop::folder().path(), include_str!("hints.sh"));
    are_as_listed(include_str!("hints.tsv"), &[output.json()]);
    are_as_listed("hints\talways\t[] [object]", &reports());
}

#[test]
fn the_json_report_of_list_still_has_every_field() {
    let output = shop::run(shop::folder().path(), include_str!("list.sh"));
    output.passes();
    are_as_listed(include_str!("list.tsv"), &[output.json()]);
}

#[test]
fn every_rule_id_is_still_explained() {
    let output = shop::run(
        &shop::files(),
        "for id in $(cat ../rules.txt); do redis-conformance explain $id | grep -q $id || echo $id; done",
    );
    assert_eq!(output.stdout, "");
    assert!(include_str!("rules.txt").lines().count() >= 79);
}

/// The values that one run cannot show.
#[test]
fn turns_still_have_their_names() {
    use redis_conformance_verdicts::change::Turn;

    let turns = [
        Turn::Worse,
        Turn::Unknown,
        Turn::Gone,
        Turn::NewAndBad,
        Turn::AsBad,
        Turn::Better,
        Turn::New,
        Turn::Same,
    ];
    assert_eq!(
        json!(turns),
        json!(["worse", "unknown", "gone", "new-and-bad", "as-bad", "better", "new", "same"])
    );
    assert_eq!(json!(Turn::Accepted), "accepted");
}

#[test]
fn documents_citations_and_the_findings_of_mutants_still_have_their_fields() {
    let folder = tempfile::tempdir().expect("a folder");
    let report = |line: &str| shop::run(folder.path(), &format!("{line} --format json")).json();
    let by_config = report(&format!(
        "cp '{}'/fixtures/documents/* . && redis-conformance verify till",
        env!("CARGO_MANIFEST_DIR")
    ));
    let change = r"sed s/Access/Size/ till.md > new.md && sed -i 's/^ *image/\timage/' redis.yaml";
    let by_flag = report(&format!("{change} && redis-conformance verify till --document new.md"));
    are_as_listed(include_str!("documents.tsv"), &[by_config, by_flag]);
    let fields = "mutants.finding.line\talways\tnumber\nmutants.finding.fix.text\talways\tstring\nmutants.finding.citation\talways\tobject";
    let mutated = [report("redis-conformance mutate mcp --mutant claim-of-1gi")];
    are_as_listed(fields, &mutated);
    are_as_listed("mutants.finding.title\talways\tstring", &mutated);
}

#[test]
fn a_side_check_still_leaves_its_guarantee_not_tested() {
    let output = shop::run(shop::folder().path(), include_str!("side-check.sh"));
    output.is(4, &[]);
    let report = output.json();
    assert_eq!(
        [0, 1].map(|index| &report["guarantees"][index]["standing"]),
        ["not-proven", "holds-in-part"]
    );
    are_as_listed(
        "guarantees.scenarios.findings.gap\tsometimes\tstring\tonly-side-checks",
        &[report],
    );
}
