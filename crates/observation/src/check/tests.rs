//! Properties of the checker over generated observations.

use super::*;
use crate::{
    observation::{ReadBack, SettledState, ShardRecord, WriteOutcome, WriteStreak},
    persistence::{PersistenceSetup, StorageKind},
    view::Member,
};
use proptest::{prelude::*, sample::select};
use std::time::Duration;

/// A single Redis with a claim and an append-only file. After a fault at 1 s, its writes have these
/// outcomes for so many milliseconds.
fn observed(event: Event, stretches: &[(WriteOutcome, u64)]) -> EventObservation {
    let (mut at_ms, healthy) = (0, [(WriteOutcome::Acknowledged, 1000)]);
    let writes = healthy.iter().chain(stretches).chain(&healthy).map(|(outcome, ms)| {
        at_ms += ms;
        WriteStreak {
            from_ms: at_ms - ms,
            until_ms: at_ms,
            count: 1,
            outcome: outcome.clone(),
            server: None,
            waits: Vec::new(),
        }
    });
    let shard = ShardRecord {
        persistence: PersistenceSetup {
            storage: StorageKind::Claim,
            append_only: true,
            ..PersistenceSetup::default()
        },
        acknowledged: 300,
        read_back: Some(ReadBack::default()),
        writes: writes.collect(),
        ..ShardRecord::default()
    };
    let faults = vec![InjectedFault { at_ms: 1000, ..InjectedFault::default() }];
    EventObservation {
        event: Some(event),
        after: Some(SettledState::default()),
        faults,
        shards: vec![shard],
        ..EventObservation::default()
    }
}

fn stretches() -> impl Strategy<Value = Vec<(WriteOutcome, u64)>> {
    let outcomes = vec![
        WriteOutcome::Acknowledged,
        WriteOutcome::Lost,
        WriteOutcome::Failed("refused".into()),
    ];
    prop::collection::vec((select(outcomes), 1..5000u64), 0..8)
}

fn is_green(observation: &EventObservation) -> bool {
    let checked = check(observation);
    checked.fate <= Fate::Waits
        && checked.undecided.is_none()
        && checked.symptoms.iter().all(|symptom| symptom.severity == Severity::Warning)
}

fn problem(kind: ProblemKind) -> HealthProblem {
    HealthProblem::new(kind, &Member::default(), String::new())
}

#[test]
fn a_result_does_not_stand_for_a_node_outside_the_cluster() {
    let observation = EventObservation {
        outside_cluster: vec!["Deployment default/d".into()],
        ..observed(Event::PodDeleted, &[])
    };
    assert!(!is_green(&observation));
}

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(256))]

    #[test]
    fn the_outage_is_the_time_of_failed_writes_and_every_lost_write_is_counted(event in select(Event::ALL), stretches in stretches()) {
        let checked = check(&observed(event, &stretches));
        let failed = stretches.iter().filter(|(outcome, _)| matches!(outcome, WriteOutcome::Failed(_)));
        prop_assert_eq!(checked.down_ms, Some(failed.map(|(_, ms)| ms).sum()));
        let lost = stretches.iter().filter(|(outcome, _)| *outcome == WriteOutcome::Lost).count();
        prop_assert_eq!(checked.in_flight.map(|in_flight| in_flight.lost), Some(lost));
        prop_assert_eq!((checked.fate, checked.lost), (Fate::Keeps, 0));
    }

    #[test]
    fn everysec_allows_two_seconds_at_a_kill_and_always_none(stretches in stretches(), always: bool) {
        let mut observation = observed(Event::ContainerKilled, &stretches);
        observation.shards[0].config.insert("appendfsync".into(), if always { "always" } else { "everysec" }.into());
        let is_allowed = stretches.iter().all(|(outcome, ms)| *outcome != WriteOutcome::Lost || !always && *ms <= 2000);
        prop_assert_eq!(is_green(&observation), is_allowed);
    }

    #[test]
    fn a_loss_at_a_forced_deletion_is_not_blamed_on_appendfsync(fsync in select(vec!["always", "everysec", "no"]), ms in 1..4000u64) {
        let mut observation = observed(Event::PodForceDeleted, &[(WriteOutcome::Lost, ms)]);
        observation.shards[0].config.insert("appendfsync".into(), fsync.into());
        let allowed_by = check(&observation).in_flight.and_then(|in_flight| in_flight.allowed_by);
        prop_assert_eq!(allowed_by.as_deref(), (ms <= 2000).then_some("a forced deletion"));
    }

    #[test]
    fn green_needs_a_fault_writes_a_recovery_and_a_read_back(event in select(Event::ALL), flaw in 0..8, stalled: bool) {
        // An upgrade may repair the old manifests.
        prop_assume!((event, flaw) != (Event::Upgrade, 6));
        let mut observation = observed(event, &[]);
        observation.stall = stalled.then(String::new);
        prop_assert!(is_green(&observation));
        match flaw {
            0 => observation.faults.clear(),
            1 => observation.after = None,
            2 => observation.skipped = Some(String::new()),
            3 => observation.shards[0].acknowledged = 0,
            4 => observation.shards[0].read_back = None,
            5 => observation.shards[0].read_back = Some(ReadBack { lost: 1, ..ReadBack::default() }),
            6 => observation.before.problems.push(problem(ProblemKind::Crash)),
            _ => observation.after = Some(SettledState { problems: vec![problem(ProblemKind::SeveralMasters)], ..SettledState::default() }),
        }
        prop_assert!(!is_green(&observation));
    }

    #[test]
    fn a_stall_voids_a_timeout_but_not_a_crash(event in select(Event::ALL), crashed: bool) {
        let problems = vec![problem(if crashed { ProblemKind::Crash } else { ProblemKind::NoMaster })];
        let after = Some(SettledState { problems, ..SettledState::default() });
        let observation = EventObservation { after, stall: Some("TILT".into()), ..observed(event, &[]) };
        prop_assert_eq!(check(&observation).undecided.is_none(), crashed);
    }

    #[test]
    fn a_recovery_is_the_same_with_and_without_an_event(event in select(Event::ALL), is_event: bool, has_waited: bool, is_healthy: bool) {
        let problems = if is_healthy { Vec::new() } else { vec![problem(ProblemKind::NoMaster)] };
        let after = has_waited.then_some(SettledState { problems, ..SettledState::default() });
        let observation = EventObservation { event: is_event.then_some(event), after, ..observed(event, &[]) };
        prop_assert_eq!(observation.has_recovered(), has_waited.then_some(is_healthy));
        prop_assert_eq!(check(&observation).recovered, observation.has_recovered());
    }

    #[test]
    fn a_bound_sees_each_loss_that_an_event_counts(event in select(Event::ALL), stretches in stretches(), earlier in 0..3usize) {
        let mut observation = observed(event, &stretches);
        observation.shards[0].read_back = Some(ReadBack { lost: earlier, ..ReadBack::default() });
        let checked = check(&observation);
        let in_flight = checked.in_flight.expect("acknowledged writes");
        let period_ms = observation.lost_period_ms();

        prop_assert_eq!(checked.lost, earlier);
        prop_assert!(in_flight.lost_ms <= period_ms);
        prop_assert_eq!(observation.has_lost_more_than(Duration::ZERO), earlier + in_flight.lost > 0);
        prop_assert_eq!(observation.has_lost_more_than(Duration::from_millis(period_ms)), earlier > 0);
    }

    #[test]
    fn a_saved_observation_gives_the_same_result(event in select(Event::ALL), stretches in stretches()) {
        let observation = observed(event, &stretches);
        prop_assert_eq!(check(&serde_json::from_value(serde_json::to_value(&observation)?)?), check(&observation));
    }
}

#[rstest::rstest]
#[case::beside_a_crashing_sentinel("sentinel", "stats", &["stats exits"])]
#[case::that_is_the_crashing_sentinel("sentinel", "sentinel", &[])]
#[case::beside_a_crashing_redis("redis", "stats", &[])]
fn a_crashing_sidecar_is_a_problem_of_its_own_while_redis_runs(
    #[case] crashing_server: &str,
    #[case] sidecar: &str,
    #[case] expected: &[&str],
) {
    let running_server = if crashing_server == "redis" { "sentinel" } else { "redis" };
    let member = serde_json::json!({
        "pod": "a",
        "container": running_server,
        "is_sentinel": running_server == "sentinel",
        "blocked_sidecar": sidecar,
        "state": {"redis": {}},
    });
    let running: Member = serde_json::from_value(member).expect("a member");
    let crashing = Member { container: crashing_server.into(), ..running.clone() };
    let crash = |container: &str, text: String| CrashRecord {
        pod: "a".into(),
        container: container.into(),
        text,
        place: None,
    };
    let mut observation = observed(Event::PodDeleted, &[]);
    observation.before.view.members = vec![running];
    observation.before.problems =
        vec![HealthProblem::new(ProblemKind::Crash, &crashing, String::new())];
    observation.crashes = vec![
        crash(crashing_server, format!("{crashing_server} exits")),
        crash(running_server, format!("{sidecar} exits")),
    ];

    let crashed = observation.crashed_sidecars(&observation.before);

    let texts: Vec<&str> = crashed.iter().map(|(_, problem)| problem.text.as_str()).collect();
    assert_eq!(texts, expected);
}
