//! The JSON report still has the fields and values that few runs show.

use crate::fields::are_as_listed;
use redis_conformance_manifest::applications::{RedisPurpose, Use, UseOrigin};
use redis_conformance_observation::check::listening::ListeningResult;
use redis_conformance_report::{Format, RunReport, Style, scenario_json};
use redis_conformance_verdicts::{
    Verdict,
    doubt::Doubt,
    finding::{Finding, Fix, FixKind},
    survival::{Event, Failover, Fate, RepresentedMember, Survival},
    workers::WorkerResult,
};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

fn sample() -> Survival {
    Survival::sample(Event::ContainerKilled, Fate::Loses, None)
}

/// Returns the field `survival` of a scenario.
fn written(survival: Survival) -> Value {
    scenario_json(&Verdict::of_events([survival]).scenarios[0])["survival"].take()
}

/// Reads a record that `observation.json` has too.
fn record<T: DeserializeOwned>(json: &Value) -> T {
    serde_json::from_value(json.clone()).expect("a record")
}

fn warning(fix: Fix) -> Finding {
    Finding { fix: Some(fix), ..Finding::warning("a-rule", "redis".into(), "why".into(), None) }
}

#[test]
fn rare_fields_of_a_scenario_and_the_events_not_run_still_have_their_names() {
    let mut survival = sample();
    let details = &mut survival.details;
    details.wording.of_compose = true;
    details.wording.written_names.insert("shop-redis".into(), "shop_redis".into());
    details.old_do_not_run = true;
    details.faults_left_out = Some("why".into());
    details.failover_under = Some("StatefulSet shop/master".into());
    details.capacity = record(&json!({"slowest_sync_ms": 7}));

    let mut verdict = Verdict::of_events([survival]);
    verdict.scenarios[0].findings = [FixKind::NewStartupProbe, FixKind::LongerStartupProbe]
        .map(|kind| warning(Fix { kind: Some(kind), ..Fix::advice("how".into(), true) }))
        .into();
    let nothing = redis_conformance_testing::read("fixtures/runs/nothing.json");
    let run = RunReport { verdict, ..serde_json::from_str(&nothing).expect("a run") };

    let report = (Format::named("json").expect("a format").render)(&run, &Style::PLAIN);
    are_as_listed(include_str!("rare.tsv"), &[serde_json::from_str(&report).expect("JSON")]);
}

#[test]
fn the_result_of_an_event_still_has_every_field_in_its_order() {
    let mut survival =
        Survival::sample(Event::Upgrade, Fate::NotTried, Some("why")).losing_in_flight(Some("a"));
    survival.compose = Some("down, up".into());
    let details = &mut survival.details;
    details.wording.of_compose = true;
    details.wording.written_names.insert("a-b".into(), "a_b".into());
    details.wording.scaled_services.push("a-b".into());
    details.defined_in = Some("a.yaml".into());
    details.old_do_not_run = true;
    details.failover_under = Some("master".into());
    details.represents.push(RepresentedMember { redis: "twin".into(), container: "c".into() });
    details.failovers.push(Failover {
        fault: "why".into(),
        old_master: "a".into(),
        new_master: Some("b".into()),
        down_ms: Some(1),
        lost: 2,
        two_masters: true,
        rejoined: true,
    });
    details.faults_left_out = Some("why".into());
    details.recovered = Some(false);
    details.rollback = record(&json!({"lost": 3, "failure": "why"}));
    details.restarted.push("redis".into());
    details.clients = Some("the Sentinels".into());
    details.only_workers = true;
    details.may_lose_data = true;
    details.for_development = true;
    details.doubt = Some(Doubt::UnreadAttempt);
    details.stalled = Some("3 s".into());
    let steps = vec!["first".into()];
    let fix = Fix { values: Some("a: 1\n".into()), steps, ..Fix::advice("how".into(), false) };
    details.findings.push(Finding {
        events: vec![Event::Failover],
        evidence: vec!["a line".into()],
        values_key: Some("persistence.enabled".into()),
        accepted: Some("copied".into()),
        ..warning(fix)
    });
    details.excerpts.insert("a.yaml:1".into(), "a: 1".into());

    let expected = r#"{
        "redis": "StatefulSet shop/redis", "container": "redis", "event": "upgrade",
        "compose": "down, up", "fate": "not-tried", "reason": "no power over nodes",
        "acknowledged": 300, "lost": 0, "down_ms": 412,
        "causes": [{"text": "why", "file": "redis.yaml", "line": 23, "column": 9}],
        "pods": {"redis-0": "not-tried"},
        "of_compose": true, "compose_names": {"a-b": "a_b"}, "scaled_services": ["a-b"],
        "defined_in": "a.yaml", "old_do_not_run": true, "failover_under": "master",
        "represents": [{"redis": "twin", "container": "c"}],
        "in_flight": {"acknowledged": 90, "lost": 3, "lost_ms": 12, "allowed_by": "a"},
        "failovers": [{"fault": "why", "old_master": "a", "new_master": "b", "down_ms": 1,
            "lost": 2, "two_masters": true, "rejoined": true}],
        "faults_left_out": "why", "recovered": false, "rollback": {"lost": 3, "failure": "why"},
        "restarted": ["redis"], "clients": "the Sentinels", "only_workers": true,
        "may_lose_data": true, "for_development": true, "doubt": "unread-attempt", "stalled": "3 s",
        "findings": [{"id": "a-rule", "severity": "warning", "basis": "observed", "text": "why",
            "subject": "redis", "events": ["failover"], "evidence": ["a line"],
            "fix": {"text": "how", "verified": false, "safe_for_existing_data": false,
                "values": "a: 1\n", "steps": ["first"]},
            "values_key": "persistence.enabled", "accepted": "copied"}],
        "excerpts": {"a.yaml:1": "a: 1"}
    }"#;
    let expected: Value = serde_json::from_str(expected).expect("JSON");
    assert_eq!(written(survival).to_string(), expected.to_string());
}

#[test]
fn fates_still_have_their_names() {
    let fates = [Fate::Keeps, Fate::Waits, Fate::NotTried, Fate::Loses, Fate::NeverStarts];
    assert_eq!(
        fates.map(|fate| written(Survival { fate, ..sample() })["fate"].take()),
        ["keeps", "waits", "not-tried", "loses", "never-starts"]
    );
}

#[rstest::rstest]
fn a_capacity_still_has_its_fields(
    #[values("evicts", "refuses", "ends", "continues")] when_full: &str,
) {
    let capacity = json!({
        "maxmemory_bytes": 1, "memory_limit_bytes": 2, "data_bytes": 3, "predicted_for_bytes": 4, "when_full": when_full, "reply": "OOM",
        "exit": ["OOMKilled", 137], "peak_memory_bytes": 5, "writes_during_save": 6, "save_failed": true, "claim_bytes": 7,
        "peak_disk_bytes": 8, "save_cpu_ms": 9, "grace_ms": 10, "load_cpu_ms": 11, "loading_replies": 12, "dropped_bytes": 13,
        "probes": [{"kind": "liveness", "passes": false, "allows_ms": 14}],
    });
    let mut survival = sample();
    survival.details.capacity = record(&capacity);
    assert_eq!(written(survival)["capacity"], capacity);
}

#[test]
fn connections_still_have_their_fields() {
    let results = "works external not-tried faulty unresolved unreachable login-refused needless-password read-only refused";
    let attempt = |result| json!({"connection": 0, "clients": ["web"], "setting": "URL", "address": "redis", "after_event": true, "result": result, "reason": "why"});
    let connections: Value = results.split(' ').map(attempt).collect();
    let mut survival = Survival { event: Event::BackupRestored, ..sample() };
    survival.details.connections = record(&connections);

    let written = written(survival);
    assert_eq!(written["event"], "backup-restored");
    assert_eq!(written["connections"], connections);
}

#[rstest::rstest]
#[case(Use::Cache, UseOrigin::Stated, ["cache", "stated"])]
#[case(Use::Queue, UseOrigin::Client, ["queue", "client"])]
#[case(Use::Store, UseOrigin::Settings, ["store", "settings"])]
#[case(Use::Queue, UseOrigin::Dependency, ["queue", "dependency"])]
#[case(Use::Queue, UseOrigin::Name, ["queue", "name"])]
fn a_use_still_has_its_fields(
    #[case] kind: Use,
    #[case] origin: UseOrigin,
    #[case] names: [&str; 2],
) {
    let mut survival = sample();
    survival.details.purpose =
        Some(RedisPurpose { kind, origin, evidence: "why".into(), names_broker: false });
    assert_eq!(
        written(survival)["use"],
        json!({"kind": names[0], "origin": names[1], "evidence": "why"})
    );
}

#[test]
fn each_result_of_a_worker_keeps_its_fields() {
    let results = [
        ListeningResult::Again { after_ms: 3100, restarts: 1, exit_code: Some(1) },
        ListeningResult::Never,
        ListeningResult::Exits { exit_code: 1 },
        ListeningResult::NotTested { reason: "r".into() },
        ListeningResult::NoWorker { reason: "r".into() },
    ];
    let mut survival = sample();
    survival.details.workers = results
        .map(|listens| WorkerResult { workload: "a".into(), fault: "f".into(), listens })
        .into();

    let expected = json!([
        {"workload": "a", "fault": "f", "result": "listens-again", "after_ms": 3100, "restarts": 1, "exit_code": 1},
        {"workload": "a", "fault": "f", "result": "never-listens-again"},
        {"workload": "a", "fault": "f", "result": "exits", "exit_code": 1},
        {"workload": "a", "fault": "f", "result": "not-tested", "reason": "r"},
        {"workload": "a", "fault": "f", "result": "no-worker", "reason": "r"},
    ]);
    assert_eq!(written(survival)["workers"], expected);
}
