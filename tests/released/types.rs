//! Users write literals of these types and match on them exhaustively, so a new field or variant breaks their build, and this one.
//!
//! Do not add to the patterns. Put a new field into a type that is `#[non_exhaustive]` or has private fields.

use redis_conformance::{
    config::Config,
    verdict::{ScenarioResult, change::Changes, survival::Event},
};

/// Compiles only if the struct has exactly these fields, all public.
macro_rules! has_only {
    ($name:ident: $($field:ident)+) => {
        const _: fn(&$name) = |$name { $($field: _),+ }| {};
    };
}

has_only!(Config: accept clients data_budget data_size images mcp registries systems limits uses all_findings real_time);
has_only!(Changes: changes remarks undecided findings error of_compose);
has_only!(ScenarioResult:
    system feature guarantee promise scenario place repetition outcome cause steps notes findings manifests fixtures started took evidence
    history survival retried
);

#[test]
fn there_are_still_the_same_events_with_the_same_names() {
    for event in Event::ALL {
        let name = match event {
            Event::ContainerKilled => "container-killed",
            Event::ContainerTerminated => "container-terminated",
            Event::PodDeleted => "pod-deleted",
            Event::PodForceDeleted => "pod-force-deleted",
            Event::Rollout => "rollout",
            Event::NodeDrained => "node-drained",
            Event::NodeRebooted => "node-rebooted",
            Event::NodeLost => "node-lost",
            Event::Failover => "failover",
            Event::MasterIsolated => "master-isolated",
            Event::AllPodsDeleted => "all-pods-deleted",
            Event::Upgrade => "upgrade",
            Event::PowerCut => "power-cut",
            Event::MemoryFull => "memory-full",
            Event::DiskFull => "disk-full",
            Event::RestartAtCapacity => "restart-at-capacity",
            Event::BackupRestored => "backup-restored",
        };
        assert_eq!(serde_json::json!(event), name);
    }
}

#[test]
fn the_released_shapes_still_work_with_the_released_functions() {
    use redis_conformance::verdict::{Exit, Outcome, Verdict};

    let lost: Verdict =
        serde_json::from_str(include_str!("cache/verdict.json")).expect("a verdict");
    let event = lost.survivals()[0]
        .results
        .keys()
        .next()
        .and_then(|event| event.name().parse().ok())
        .expect("a released event");
    assert_eq!(lost.exit_with(false, &[event]).exit, Exit::Violated);
    assert!(lost.scenarios[0].survival.as_ref().is_some_and(|survival| survival.event == event));

    let verdict = |outcome| Verdict {
        scenarios: vec![ScenarioResult { outcome, survival: None, ..lost.scenarios[0].clone() }],
        ..Verdict::default()
    };
    let (before, after) = (
        verdict(Outcome::Passed),
        verdict(Outcome::Failed { step: String::new(), message: "blocked: no pod".into() }),
    );
    let guarantees = after.guarantees();
    let scenario: &ScenarioResult = guarantees[0].scenarios[0];
    assert!(std::ptr::eq(scenario, &after.scenarios[0]));
    let mut changes = Changes::default();
    changes.add("shop", &before, &after);
    assert_eq!((changes.changes.len(), changes.exit(false).exit), (1, Exit::Violated));

    let read: Verdict = serde_json::from_value(serde_json::json!(after)).expect("a verdict");
    let again: Verdict = serde_json::from_value(serde_json::json!(read)).expect("a verdict");
    assert_eq!(
        serde_json::json!(again)["scenarios"][0]["findings"]
            .as_array()
            .map(|all| all[0]["gap"].clone()),
        Some("blocked".into())
    );
    assert!(again.exit(false).reason.contains("blocked"));
}
