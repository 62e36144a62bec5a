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

/// The result of one event, with only the fields that each has.
fn survival() -> Value {
    json!({
        "redis": "Deployment shop/redis", "container": "redis", "event": "container-killed",
        "fate": "loses", "acknowledged": 300, "lost": 300, "causes": [], "pods": {},
    })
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
    let recorded: Vec<MutantResult> =
        serde_json::from_str(include_str!("mutants.json")).expect("mutants");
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
            r#"<testcase classname="manifests" name="Deployment shop/redis: container killed""#,
        ),
        ("gate.junit", r#"<failure type="worse" message="#),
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
    let mut result = survival();
    result["for_development"] = json!(true);
    let read: redis_conformance_verdicts::survival::Survival =
        serde_json::from_value(result).expect("a result");
    assert_eq!(json!(read)["for_development"], true);
}

#[test]
fn the_json_report_of_list_still_has_every_field() {
    let output = shop::run(shop::folder().path(), include_str!("list.sh"));
    output.passes();
    are_as_listed(include_str!("list.tsv"), &[output.json()]);
}

#[test]
fn rare_fields_of_a_scenario_and_the_events_not_run_still_have_their_names() {
    let finding = |kind| {
        json!({
            "id": "probe-kills-redis", "severity": "warning", "basis": "observed", "text": "why", "subject": "redis",
            "fix": {"text": "how", "verified": false, "safe_for_existing_data": true, "kind": kind},
        })
    };
    let mut run = runs().into_iter().find(|run| !run.verdict.scenarios.is_empty()).expect("a run");
    let mut scenario = json!(run.verdict.scenarios[0]);
    scenario["survival"] = survival();
    scenario["findings"] = json!(["new-startup-probe", "longer-startup-probe"].map(finding));
    scenario["survival"]["of_compose"] = json!(true);
    scenario["survival"]["compose_names"] = json!({"shop-redis": "shop_redis"});
    scenario["survival"]["old_do_not_run"] = json!(true);
    scenario["survival"]["faults_left_out"] = json!("why");
    scenario["survival"]["failover_under"] = json!("StatefulSet shop/master");
    scenario["survival"]["capacity"] = json!({"slowest_sync_ms": 7});
    run.limited_by.clear();
    run.verdict.scenarios = vec![serde_json::from_value(scenario).expect("a scenario")];
    let report = json(&(Format::named("json").expect("a format").render)(&run, &Style::PLAIN));
    are_as_listed(include_str!("rare.tsv"), &[report]);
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

#[test]
fn failovers_capacity_and_evidence_still_have_their_fields() {
    use redis_conformance_verdicts::survival::Survival;

    for when_full in ["evicts", "refuses", "ends", "continues"] {
        let released = json!({
            "redis": "Deployment shop/redis", "container": "redis", "event": "failover", "fate": "keeps", "acknowledged": 3, "lost": 0,
            "causes": [], "pods": {},
            "failovers": [{"fault": "why", "old_master": "a", "new_master": "b", "down_ms": 1, "lost": 2, "two_masters": true, "rejoined": true}],
            "capacity": {
                "maxmemory_bytes": 1, "memory_limit_bytes": 2, "data_bytes": 3, "predicted_for_bytes": 4, "when_full": when_full, "reply": "OOM",
                "exit": ["OOMKilled", 137], "peak_memory_bytes": 5, "writes_during_save": 6, "save_failed": true, "claim_bytes": 7,
                "peak_disk_bytes": 8, "save_cpu_ms": 9, "grace_ms": 10, "load_cpu_ms": 11, "loading_replies": 12, "dropped_bytes": 13,
                "probes": [{"kind": "liveness", "passes": false, "allows_ms": 14}],
            },
            "findings": [{
                "id": "snapshot-only", "severity": "warning", "basis": "observed", "text": "why", "subject": "redis", "events": ["failover"],
                "evidence": ["a line"], "fix": {"text": "how", "verified": true, "safe_for_existing_data": false},
            }],
        });
        let written =
            json!(serde_json::from_value::<Survival>(released.clone()).expect("a result"));
        for pointer in ["/failovers/0", "/capacity", "/findings/0"] {
            let mut fields =
                released.pointer(pointer).and_then(Value::as_object).expect("an object").iter();
            assert_eq!(
                fields
                    .find(|(name, value)| written.pointer(&format!("{pointer}/{name}"))
                        != Some(value)),
                None
            );
        }
    }
}

#[test]
fn uses_and_connections_still_have_their_fields() {
    let results = "works external not-tried faulty unresolved unreachable login-refused needless-password read-only refused";
    let attempt = |result| json!({"connection": 0, "clients": ["web"], "setting": "URL", "address": "redis", "after_event": true, "result": result, "reason": "why"});
    for (kind, origin) in [("cache", "stated"), ("queue", "client"), ("store", "settings")] {
        let released = json!({
            "redis": "Deployment shop/redis", "container": "redis", "event": "backup-restored", "fate": "keeps", "acknowledged": 3,
            "lost": 0, "causes": [], "pods": {}, "use": {"kind": kind, "origin": origin, "evidence": "why"}, "may_lose_data": true,
            "connections": results.split(' ').map(attempt).collect::<Vec<_>>(),
        });
        let written = json!(
            serde_json::from_value::<redis_conformance_verdicts::survival::Survival>(
                released.clone()
            )
            .expect("a result")
        );
        assert_eq!(
            released
                .as_object()
                .expect("an object")
                .iter()
                .find(|(name, value)| written[name] != **value),
            None
        );
    }
}

#[test]
fn an_upgrade_and_an_accepted_finding_still_have_their_fields() {
    use redis_conformance_verdicts::survival::Survival;

    let released = json!({
        "redis": "Deployment shop/redis", "container": "redis", "event": "upgrade", "fate": "keeps", "acknowledged": 3, "lost": 0,
        "causes": [], "pods": {}, "restarted": ["Deployment shop/redis"], "rollback": {"lost": 3, "failure": "why"},
        "findings": [{"id": "volume-replaced", "severity": "warning", "basis": "observed", "text": "why", "subject": "redis", "accepted": "copied", "values_key": "persistence.enabled"}],
    });
    let written = json!(serde_json::from_value::<Survival>(released.clone()).expect("a result"));
    for pointer in
        ["/event", "/restarted", "/rollback", "/findings/0/accepted", "/findings/0/values_key"]
    {
        assert_eq!(written.pointer(pointer), released.pointer(pointer));
    }
}

/// The values that one run cannot show.
#[test]
fn fates_turns_and_optional_fields_still_have_their_names() {
    use redis_conformance_verdicts::{change::Turn, survival::Survival};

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
    for fate in ["keeps", "waits", "not-tried", "loses", "never-starts"] {
        let released = json!({
            "redis": "Deployment shop/redis", "container": "redis", "event": "pod-deleted", "compose": "down, up", "fate": fate,
            "reason": "why", "acknowledged": 3, "lost": 1, "down_ms": 20, "causes": [], "pods": {"redis-0": fate},
        });
        let written = json!(serde_json::from_value::<Survival>(released.clone()).expect(fate));
        assert_eq!(
            released
                .as_object()
                .expect("an object")
                .iter()
                .find(|(name, value)| written[name] != **value),
            None
        );
    }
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
fn a_fix_keeps_its_values_and_steps() {
    let released = json!({"text": "how", "verified": false, "safe_for_existing_data": false, "values": "a: 1\n", "steps": ["first"]});
    let fix: redis_conformance_verdicts::finding::Fix =
        serde_json::from_value(released.clone()).expect("a fix");
    assert_eq!(json!(fix), released);
}

#[test]
fn a_side_check_still_leaves_its_guarantee_not_tested() {
    let output = shop::run(shop::folder().path(), include_str!("side-check.sh"));
    output.passes();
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

#[test]
fn a_use_may_still_come_from_a_dependency_or_a_name() {
    for origin in ["dependency", "name"] {
        let mut result = survival();
        result["use"] = json!({"kind": "queue", "origin": origin, "evidence": "why"});
        let read: redis_conformance_verdicts::survival::Survival =
            serde_json::from_value(result).expect(origin);
        assert_eq!(json!(read)["use"]["origin"], origin);
    }
}
