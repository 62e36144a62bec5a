//! How the results of two versions compare.

use super::{
    super::{
        Exit, Outcome, ScenarioResult,
        finding::{Basis, Finding, GuaranteeGap, Severity},
        survival::{Event, Fate, Survival},
    },
    *,
};
use redis_conformance_base::assumption::{Assumption, AssumptionKind};
use redis_conformance_manifest::applications::{Use, UseOrigin};
use redis_conformance_observation::{
    capacity::Capacity,
    observation::{ConnectionAttempt, ConnectionOutcome},
};
use rstest::rstest;

fn fates(redis: &str, all: &[(Event, Fate)]) -> Verdict {
    let survival = |(event, fate): &(Event, Fate)| Survival {
        redis: redis.into(),
        ..Survival::sample(*event, *fate, None)
    };
    let scenarios = all.iter().map(|one| ScenarioResult {
        survival: Some(Box::new(survival(one))),
        ..ScenarioResult::sample("GEN-1", Outcome::Passed)
    });
    Verdict { scenarios: scenarios.collect(), ..Verdict::default() }
}

fn promise(outcome: Outcome) -> Verdict {
    Verdict { scenarios: vec![ScenarioResult::sample("A-1", outcome)], ..Verdict::default() }
}

fn failed() -> Outcome {
    Outcome::Failed { step: "Then it holds".into(), message: "it does not".into() }
}

fn compared(before: &Verdict, after: &Verdict) -> Changes {
    let mut changes = Changes::default();
    changes.add("k8s", before, after);
    changes
}

#[rstest]
#[case::same(Fate::Keeps, Fate::Keeps, Turn::Same, Exit::Conformant)]
#[case::lost(Fate::Keeps, Fate::Loses, Turn::Worse, Exit::Violated)]
#[case::waits(Fate::Keeps, Fate::Waits, Turn::Worse, Exit::Violated)]
#[case::dead(Fate::Loses, Fate::NeverStarts, Turn::Worse, Exit::Violated)]
#[case::repaired(Fate::Loses, Fate::Keeps, Turn::Better, Exit::Conformant)]
#[case::as_bad(Fate::Loses, Fate::Loses, Turn::AsBad, Exit::Conformant)]
#[case::no_longer_known(Fate::Keeps, Fate::NotTried, Turn::Unknown, Exit::Undecided)]
#[case::never_known(Fate::NotTried, Fate::NotTried, Turn::Unknown, Exit::Undecided)]
#[case::bad_but_not_known_before(Fate::NotTried, Fate::Loses, Turn::Unknown, Exit::Undecided)]
#[case::good_but_not_known_before(Fate::NotTried, Fate::Keeps, Turn::Better, Exit::Conformant)]
fn a_fate_turns(#[case] before: Fate, #[case] after: Fate, #[case] turn: Turn, #[case] exit: Exit) {
    let of = |fate| fates("Deployment shop/redis", &[(Event::PodDeleted, fate)]);
    let changes = compared(&of(before), &of(after));
    assert_eq!((changes.changes[0].turn, changes.exit(false).exit), (turn, exit));
}

#[rstest]
#[case::violated(Outcome::Passed, failed(), Exit::Violated)]
#[case::violated_before(failed(), failed(), Exit::Conformant)]
#[case::repaired(failed(), Outcome::Passed, Exit::Conformant)]
#[case::left_out(Outcome::Passed, Outcome::Skipped { reason: "left out".into() }, Exit::Undecided)]
fn a_promise_turns(#[case] before: Outcome, #[case] after: Outcome, #[case] exit: Exit) {
    assert_eq!(compared(&promise(before), &promise(after)).exit(false).exit, exit);
}

#[test]
fn the_last_line_says_why_a_redis_was_not_tested() {
    let of = |fate| fates("Deployment shop/a", &[(Event::PodDeleted, fate)]);
    let gone = compared(&of(Fate::Keeps), &Verdict::default());
    assert_eq!(
        gone.exit(false).reason,
        "not tested: Deployment shop/a (no longer in the manifests)"
    );
    let mut untried = compared(&of(Fate::Keeps), &of(Fate::NotTried));
    untried.changes[0].findings.clear();
    untried.changes[0].why = vec!["no login works".into()];
    assert_eq!(untried.exit(false).reason, "not tested: Deployment shop/a (no login works)");
}

#[test]
fn what_was_bad_before_passes_unless_strict() {
    let bad = fates("Deployment shop/redis", &[(Event::PodDeleted, Fate::Loses)]);
    assert_eq!(compared(&bad, &bad).exit(true).exit, Exit::Violated);
    assert_eq!(compared(&Verdict::default(), &bad).exit(false).exit, Exit::Conformant);
    assert_eq!(compared(&Verdict::default(), &bad).exit(true).exit, Exit::Violated);
}

#[test]
fn a_redis_that_is_gone_is_not_decided_and_a_renamed_one_is_the_same() {
    let keeps = |name| fates(name, &[(Event::PodDeleted, Fate::Keeps)]);
    assert_eq!(
        compared(&keeps("Deployment shop/a"), &Verdict::default()).exit(false).exit,
        Exit::Undecided
    );
    let renamed = compared(&keeps("Deployment shop/a"), &keeps("Deployment shop/b"));
    assert_eq!(renamed.changes.iter().map(|change| change.turn).collect::<Vec<_>>(), [Turn::Same]);
}

#[test]
fn a_new_error_is_worse_and_so_is_a_failover_that_is_gone() {
    let kept = |event| Survival::sample(event, Fate::Keeps, None);
    let single = Verdict::of_events([kept(Event::PodDeleted)]);
    let with = |failover| Verdict::of_events([kept(Event::PodDeleted), failover]);
    let (healthy, slow) = (
        with(kept(Event::Failover)),
        with(Survival { down_ms: Some(90_000), ..kept(Event::Failover) }),
    );
    let split = with(kept(Event::Failover).with("split", Severity::Error, "Two masters."));
    let crashed = with(Survival::sample(Event::Failover, Fate::NotTried, None).with(
        "crash",
        Severity::Error,
        "It crashes.",
    ));
    for (before, after) in [
        (&single, &healthy),
        (&split, &single),
        (&healthy, &slow),
        (&split, &split),
        (&crashed, &crashed),
    ] {
        assert_eq!(
            compared(before, after).exit(false).exit,
            Exit::Conformant,
            "{:?}",
            compared(before, after)
        );
    }
    for (before, after) in
        [(&single, &split), (&healthy, &split), (&healthy, &crashed), (&healthy, &single)]
    {
        assert_eq!(
            compared(before, after).exit(false).exit,
            Exit::Violated,
            "{:?}",
            compared(before, after)
        );
    }
    assert_eq!(compared(&split, &split).exit(true).exit, Exit::Violated);
}

#[test]
fn an_isolated_master_that_starts_to_lose_writes_is_worse() {
    let kept = Survival::sample(Event::MasterIsolated, Fate::Keeps, None);
    let loose = Verdict::of_events([kept.clone().with(
        "split-brain-writes",
        Severity::Warning,
        "Two masters.",
    )]);
    assert_eq!(compared(&Verdict::of_events([kept]), &loose).exit(false).exit, Exit::Violated);
    assert_eq!(compared(&loose, &loose).exit(false).exit, Exit::Conformant);
}

#[rstest]
#[case::harmless(Fate::Keeps, Fate::Keeps, None, Turn::Same)]
#[case::a_new_error(Fate::Keeps, Fate::Loses, Some(("new", Severity::Error)), Turn::Worse)]
#[case::refused(Fate::Keeps, Fate::NotTried, Some(("new", Severity::Error)), Turn::Worse)]
#[case::a_restart_kept_it(Fate::Keeps, Fate::Loses, Some(("new", Severity::Warning)), Turn::Worse)]
#[case::a_cache(Fate::Loses, Fate::Loses, Some(("new", Severity::Warning)), Turn::AsBad)]
#[case::as_at_each_restart(Fate::Loses, Fate::Loses, Some(("known", Severity::Error)), Turn::AsBad)]
#[case::one_program(Fate::Keeps, Fate::Keeps, Some(("new", Severity::Untested)), Turn::Unknown)]
#[case::not_tried(Fate::Keeps, Fate::NotTried, None, Turn::Unknown)]
#[case::accepted(Fate::Keeps, Fate::Loses, Some(("migrated", Severity::Error)), Turn::Accepted)]
fn an_upgrade_is_compared_with_a_restart_of_the_base(
    #[case] restart: Fate,
    #[case] fate: Fate,
    #[case] finding: Option<(&str, Severity)>,
    #[case] turn: Turn,
) {
    let before = Verdict::of_events([Survival::sample(Event::Rollout, restart, None).with(
        "known",
        Severity::Warning,
        "Known.",
    )]);
    let upgrade = finding
        .into_iter()
        .fold(Survival::sample(Event::Upgrade, fate, None), |survival, (id, severity)| {
            survival.with(id, severity, "Seen.")
        });
    let (mut upgrade, mut changes) = (Verdict::of_events([upgrade]), Changes::default());
    upgrade.accept(|id| (id == "migrated").then(|| "done by hand".into()));
    changes.add_upgrade("k8s", &before, &upgrade);
    assert_eq!(changes.changes[0].turn, turn);
}

#[rstest]
#[case::a_race(Event::PodForceDeleted, "pods-overlap", Exit::Conformant)]
#[case::another_cause(Event::PodForceDeleted, "data-on-no-volume", Exit::Violated)]
#[case::another_event(Event::Rollout, "pods-overlap", Exit::Violated)]
fn losing_the_race_with_the_last_snapshot_is_not_worse(
    #[case] event: Event,
    #[case] id: &str,
    #[case] exit: Exit,
) {
    let before = Verdict::of_events([Survival::sample(event, Fate::Keeps, None)]);
    let after = Verdict::of_events([Survival::sample(event, Fate::Loses, None).with(
        id,
        Severity::Warning,
        "It is lost.",
    )]);
    assert_eq!(compared(&before, &after).exit(false).exit, exit);
}

#[rstest]
#[case::new(false, Exit::Undecided)]
#[case::old(true, Exit::Conformant)]
fn a_lucky_run_passes_no_new_race(#[case] is_old: bool, #[case] exit: Exit) {
    let [before, after] = [is_old, true].map(|has_race| {
        let mut survival = Survival::sample(Event::Rollout, Fate::Keeps, None);
        survival.details.doubt = has_race.then_some(crate::doubt::Doubt::Race);
        Verdict::of_events([survival])
    });
    assert_eq!(compared(&before, &after).exit(false).exit, exit);
}

/// Compares a clean rollout with one that has a new race and must keep its writes.
fn compared_with_required_race(mut racing: Survival) -> Changes {
    racing.details.doubt = Some(crate::doubt::Doubt::Race);
    let mut after = Verdict::of_events([racing]);
    after.enforce_limits(|_, _| crate::limits::SurvivalLimits {
        require: vec![Event::Rollout],
        max_outage: None,
        max_loss: None,
    });
    compared(&Verdict::of_events([Survival::sample(Event::Rollout, Fate::Keeps, None)]), &after)
}

#[test]
fn a_race_is_given_as_the_reason_once() {
    let changes = compared_with_required_race(Survival::sample(Event::Rollout, Fate::Keeps, None));
    assert_eq!(changes.changes[0].why, ["a race can lose writes in another run"]);
    assert_eq!(changes.exit(false).exit, Exit::Undecided);
}

#[test]
fn a_race_does_not_hide_the_loss_that_the_run_saw() {
    let racing = Survival::sample(Event::Rollout, Fate::Keeps, None);
    let changes = compared_with_required_race(racing.losing_in_flight(Some("the overlap")));
    let reason = "this run lost writes acknowledged during the event, and a race can lose writes \
                  in another run";
    assert_eq!(changes.changes[0].why, [reason]);

    let ending = changes.exit(false);
    assert_eq!(ending.exit, Exit::Undecided);
    assert!(ending.reason.contains(reason), "{ending:?}");
}

#[rstest]
#[case::a_new_redis(None, Turn::Unknown)]
#[case::after_another_fault(Some("data-on-no-volume"), Turn::Better)]
#[case::after_the_same_race(Some("pods-overlap"), Turn::AsBad)]
fn a_lucky_run_is_no_improvement(#[case] old_error: Option<&str>, #[case] turn: Turn) {
    let old = old_error.map(|id| {
        Survival::sample(Event::Rollout, Fate::Loses, None).with(id, Severity::Error, "It is lost.")
    });
    let mut lucky = Survival::sample(Event::Rollout, Fate::Keeps, None);
    lucky.details.doubt = Some(crate::doubt::Doubt::Race);
    assert_eq!(
        compared(&Verdict::of_events(old), &Verdict::of_events([lucky])).changes[0].turn,
        turn
    );
}

#[rstest]
#[case::an_old_race("pods-overlap", Turn::Better)]
#[case::a_new_race("appendfsync-no", Turn::Unknown)]
fn only_a_new_race_blocks_the_repair_of_a_small_loss(#[case] predicted: &str, #[case] turn: Turn) {
    let old = Survival { lost: 1, ..Survival::sample(Event::Rollout, Fate::Loses, None) };
    let mut old = old.with(predicted, Severity::Warning, "It may happen.").with(
        "snapshot-only",
        Severity::Error,
        "It is lost.",
    );
    old.details.findings[0].basis = crate::finding::Basis::Predicted;
    old.details.findings[0].events = vec![Event::Rollout];
    let mut lucky = Survival::sample(Event::Rollout, Fate::Keeps, None);
    lucky.details.doubt = Some(crate::doubt::Doubt::Race);
    assert_eq!(
        compared(&Verdict::of_events([old]), &Verdict::of_events([lucky])).changes[0].turn,
        turn
    );
}

#[rstest]
#[case("pods-overlap", Turn::Same)]
#[case("workload-not-restarted", Turn::Unknown)]
fn only_its_own_id_accepts_a_race(#[case] id: &str, #[case] turn: Turn) {
    let mut lucky = Survival::sample(Event::Upgrade, Fate::Keeps, None).with(
        id,
        Severity::Warning,
        "It may happen.",
    );
    lucky.details.doubt = Some(crate::doubt::Doubt::Race);
    lucky.details.findings[0].basis = crate::finding::Basis::Predicted;
    lucky.details.findings[0].events = vec![Event::Upgrade];
    let mut upgrade = Verdict::of_events([lucky]);
    upgrade.accept(|_| Some("known".into()));
    let mut changes = Changes::default();
    changes.add_upgrade(
        "k8s",
        &Verdict::of_events([Survival::sample(Event::Rollout, Fate::Keeps, None)]),
        &upgrade,
    );
    assert_eq!(changes.changes[0].turn, turn);
}

#[rstest]
#[case(Use::Cache, UseOrigin::Stated, Fate::Loses, Exit::Conformant)]
#[case(Use::Cache, UseOrigin::Stated, Fate::NeverStarts, Exit::Violated)]
#[case(Use::Cache, UseOrigin::Name, Fate::Loses, Exit::Violated)]
#[case(Use::Store, UseOrigin::Stated, Fate::Loses, Exit::Violated)]
fn only_a_stated_cache_may_lose_its_data(
    #[case] kind: Use,
    #[case] origin: UseOrigin,
    #[case] fate: Fate,
    #[case] exit: Exit,
) {
    let of = |event, fate| {
        let mut survival = Survival::sample(event, fate, None);
        survival.details.purpose = Some(redis_conformance_manifest::applications::RedisPurpose {
            kind,
            origin,
            evidence: String::new(),
            names_broker: false,
        });
        Verdict::of_events([survival])
    };
    let (before, mut upgrade) = (of(Event::Rollout, Fate::Keeps), Changes::default());
    upgrade.add_upgrade("k8s", &before, &of(Event::Upgrade, fate));
    assert_eq!(
        [compared(&before, &of(Event::Rollout, fate)), upgrade]
            .map(|changes| changes.exit(true).exit),
        [exit; 2]
    );
}

#[rstest]
#[case::repeats(Fate::Keeps, Fate::Loses, Exit::Violated)]
#[case::the_base_was_lucky(Fate::Loses, Fate::Loses, Exit::Conformant)]
#[case::the_change_was_unlucky(Fate::Keeps, Fate::Keeps, Exit::Conformant)]
#[case::no_second_result(Fate::Keeps, Fate::NotTried, Exit::Undecided)]
fn a_possible_race_blocks_only_if_it_repeats(
    #[case] before: Fate,
    #[case] after: Fate,
    #[case] exit: Exit,
) {
    let of = |fate| fates("StatefulSet shop/redis", &[(Event::PodDeleted, fate)]);
    let mut changes = compared(&of(Fate::Keeps), &of(Fate::Loses));
    assert!(changes.possible_races("k8s", |_| true).is_empty());
    assert_eq!(changes.possible_races("k8s", |_| false), [0]);
    changes.withdraw_unless_repeated(0, &compared(&of(before), &of(after)));
    assert_eq!(
        (changes.exit(false).exit, changes.remarks.is_empty()),
        (exit, exit == Exit::Violated)
    );
}

#[test]
fn every_block_names_the_entry_that_accepts_it() {
    let deleted = |fate| Survival::sample(Event::PodDeleted, fate, None);
    let keeps = Verdict::of_events([deleted(Fate::Keeps)]);
    let fails_over = Verdict::of_events([
        deleted(Fate::Keeps),
        Survival::sample(Event::Failover, Fate::Keeps, None),
    ]);
    let loses = Verdict::of_events([deleted(Fate::Loses).with(
        "persistence-off",
        Severity::Error,
        "It is lost.",
    )]);
    for (mut changes, entry) in [
        (compared(&keeps, &loses), ("persistence-off", Some("k8s"))),
        (compared(&fails_over, &keeps), ("failover", Some("k8s"))),
        (compared(&promise(Outcome::Passed), &promise(failed())), ("A-1", Some("k8s"))),
        (compared(&keeps, &Verdict::default()), ("redis-removed", Some("k8s"))),
        (
            compared(&keeps, &Verdict::of_events([deleted(Fate::NotTried)])),
            ("not-tested", Some("k8s")),
        ),
        (
            Changes { undecided: vec!["a chart cannot be pulled".into()], ..Changes::default() },
            ("not-tested", None),
        ),
    ] {
        changes.accept(|id, _| (id == "another").then(|| "agreed".into()));
        assert_eq!(changes.suggested_accept_entries(false), [entry].into());
        changes.accept(|id, path| ((id, path) == entry).then(|| "agreed".into()));
        let ending = changes.exit(true);
        assert!(
            ending.exit == Exit::Conformant
                && ending.reason.contains("accepted")
                && changes.remarks[0].ends_with("agreed"),
            "{changes:?}"
        );
    }
}

#[rstest]
#[case::in_place_of_a_kill(Event::MemoryFull, Fate::Keeps, None, Exit::Undecided)]
#[case::in_place_of_growth(Event::PodDeleted, Fate::Keeps, None, Exit::Undecided)]
#[case::beside_a_loss_on_a_claim(Event::PodDeleted, Fate::Loses, None, Exit::Undecided)]
#[case::of_temporary_data(
    Event::PodDeleted,
    Fate::Loses,
    Some("data-on-temporary-volume"),
    Exit::Conformant
)]
fn eviction_is_not_ranked_against_another_harm(
    #[case] event: Event,
    #[case] fate: Fate,
    #[case] cause: Option<&str>,
    #[case] exit: Exit,
) {
    let evicts = Survival { lost: 256, ..Survival::sample(Event::MemoryFull, Fate::Loses, None) };
    let mut after = vec![evicts.with("eviction-drops-data", Severity::Warning, "It evicts.")];
    let mut old = Survival::sample(event, fate, None);
    if let Some(cause) = cause {
        old = old.with(cause, Severity::Warning, "The data goes with the pod.");
        old.details.findings[0].basis = Basis::Observed;
    }
    if event == Event::MemoryFull {
        old = old.with("out-of-memory", Severity::Error, "It is killed.");
    } else {
        after.push(old.clone());
    }

    let changes = compared(&Verdict::of_events([old]), &Verdict::of_events(after));
    assert_eq!(changes.exit(false).exit, exit, "{:?}", changes.changes);
    let entries = changes.suggested_accept_entries(false);
    assert_eq!(entries.contains(&("eviction-drops-data", Some("k8s"))), exit == Exit::Undecided);
}

#[rstest]
#[case::the_last_writes(1, None, Exit::Undecided)]
#[case::everything(300, None, Exit::Conformant)]
#[case::by_eviction_too(1, Some("eviction-drops-data"), Exit::Conformant)]
fn an_unlucky_kill_of_the_base_excuses_no_new_eviction(
    #[case] lost: usize,
    #[case] warning: Option<&str>,
    #[case] exit: Exit,
) {
    let losing = |lost| Survival {
        acknowledged: 300,
        lost,
        ..Survival::sample(Event::MemoryFull, Fate::Loses, None)
    };
    let observed = |mut result: Survival| {
        result.details.findings.iter_mut().for_each(|finding| finding.basis = Basis::Observed);
        Verdict::of_events([result])
    };
    let mut old = losing(lost).with("out-of-memory", Severity::Error, "It is killed.");
    if let Some(id) = warning {
        old = old.with(id, Severity::Warning, "It evicts.");
    }
    let new = losing(5).with("eviction-drops-data", Severity::Warning, "It evicts.");

    let changes = compared(&observed(old), &observed(new));
    assert_eq!(changes.exit(false).exit, exit, "{:?}", changes.changes);
}

#[rstest]
#[case::a_base_that_was_not_tried(Fate::NotTried, "eviction-drops-data", Exit::Undecided)]
#[case::another_warning(Fate::Loses, "appendfsync-everysec", Exit::Conformant)]
#[case::another_loss(Fate::Keeps, "snapshot-only", Exit::Violated)]
fn only_a_new_eviction_replaces_the_kill_of_a_full_redis(
    #[case] old_fate: Fate,
    #[case] warning: &str,
    #[case] exit: Exit,
) {
    let full = |fate| Survival {
        acknowledged: 300,
        lost: usize::from(fate == Fate::Loses),
        ..Survival::sample(Event::MemoryFull, fate, None)
    };
    let old = full(old_fate).with("out-of-memory", Severity::Error, "It is killed.");
    let new = full(Fate::Loses).with(warning, Severity::Warning, "It loses keys.");

    let changes = compared(&Verdict::of_events([old]), &Verdict::of_events([new]));
    let ending = changes.exit(false);
    assert_eq!(ending.exit, exit, "{:?}", changes.changes);
    assert!(!ending.reason.contains("starts to lose keys"), "{}", ending.reason);
}

#[test]
fn a_first_claim_does_not_excuse_eviction() {
    let temporary = Survival::sample(Event::PodDeleted, Fate::Loses, None);
    let mut old = temporary.with("data-on-temporary-volume", Severity::Warning, "It is lost.");
    old.details.findings[0].basis = Basis::Observed;
    let evicts = Survival { lost: 256, ..Survival::sample(Event::MemoryFull, Fate::Loses, None) };
    let after = [
        Survival::sample(Event::PodDeleted, Fate::Keeps, None),
        evicts.with("eviction-drops-data", Severity::Warning, "It evicts."),
    ];

    let changes = compared(&Verdict::of_events([old]), &Verdict::of_events(after));
    assert_eq!(changes.exit(false).exit, Exit::Undecided);
}

#[rstest]
#[case::lower(128, Exit::Violated)]
#[case::the_same(256, Exit::Conformant)]
#[case::higher(512, Exit::Conformant)]
fn a_base_that_runs_out_of_memory_excuses_no_lower_limit(
    #[case] mib: u64,
    #[case] exit: Exit,
    #[values(Fate::Keeps, Fate::Loses)] old_fate: Fate,
) {
    let killed_at = |mib: u64, fate| {
        let mut result = Survival::sample(Event::MemoryFull, fate, None);
        let memory_limit_bytes = Some(mib << 20);
        result.details.capacity = Some(Capacity { memory_limit_bytes, ..Capacity::default() });
        Verdict::of_events([result.with("out-of-memory", Severity::Error, "It is killed.")])
    };

    let changes = compared(&killed_at(256, old_fate), &killed_at(mib, Fate::Keeps));
    assert_eq!(changes.exit(false).exit, exit);
    let entries = changes.suggested_accept_entries(false);
    assert_eq!(entries.contains(&("out-of-memory", Some("k8s"))), exit == Exit::Violated);
}

#[rstest]
#[case::no_run_has_it(None, Exit::Violated)]
#[case::a_run_only_predicts_it(Some(Basis::Predicted), Exit::Violated)]
#[case::a_run_shows_a_lesser_harm(Some(Basis::Observed), Exit::Conformant)]
fn a_new_error_of_check_blocks_unless_a_run_has_judged_it(
    #[case] in_run: Option<Basis>,
    #[case] exit: Exit,
) {
    let broken = Survival::sample(Event::Failover, Fate::Loses, None);
    let broken = broken.with("old", Severity::Error, "It fails.");
    let mut after = broken.clone().with("new", Severity::Warning, "It would fail.");
    let mut error = after.details.findings.remove(1);
    after.details.findings.extend(in_run.map(|basis| Finding { basis, ..error.clone() }));

    let mut changes = compared(&Verdict::of_events([broken]), &Verdict::of_events([after]));
    (error.severity, error.basis) = (Severity::Error, Basis::Predicted);
    let system = changes.findings[0].system.clone();
    changes.add_prediction(Reported::new(error, &system, None));
    assert_eq!((changes.exit(false).exit, changes.findings.len()), (exit, 2));
}

#[rstest]
#[case::after_the_change(Some(false), true, Exit::Undecided)]
#[case::in_a_new_rule(None, true, Exit::Undecided)]
#[case::as_before(Some(true), true, Exit::Conformant)]
#[case::only_before(Some(true), false, Exit::Conformant)]
fn a_pass_in_part_blocks_only_if_it_is_new(
    #[case] before: Option<bool>,
    #[case] after: bool,
    #[case] exit: Exit,
) {
    let before = before.map_or_default(passing);
    assert_eq!(compared(&before, &passing(after)).exit(false).exit, exit);
}

fn passing(is_in_part: bool) -> Verdict {
    let mut verdict = promise(Outcome::Passed);
    verdict.scenarios[0].gap = is_in_part.then_some(GuaranteeGap::InPart);
    verdict
}

#[rstest]
#[case::a_guess(Some("This assumes that it uses this setting."), Exit::Undecided)]
#[case::a_fact(None, Exit::Violated)]
fn a_lost_connection_blocks_by_its_own_finding(
    #[case] assumes: Option<&str>,
    #[case] exit: Exit,
    #[values(Severity::Warning, Severity::Error)] of_old_finding: Severity,
    #[values("Deployment shop/web", "service web")] client: &str,
) {
    let connecting = |result| {
        let mut survival = Survival::sample(Event::PodDeleted, Fate::Keeps, None);
        survival.details.connections.push(ConnectionAttempt {
            connection: 0,
            clients: vec![client.into()],
            setting: "REDIS_URL".into(),
            address: "redis:6379".into(),
            is_of_setup: false,
            is_required: true,
            after_event: false,
            result,
            reason: None,
        });
        survival.with("snapshot-only", of_old_finding, "It is old.")
    };
    let mut blocked =
        connecting(ConnectionOutcome::Faulty).with("client-blocked", Severity::Warning, "No way.");
    blocked.details.findings[1].subject = "Deployment shop/web".into();
    blocked.details.findings[1].assumes = assumes.map(str::to_owned);

    let before = Verdict::of_events([connecting(ConnectionOutcome::Works)]);
    let changes = compared(&before, &Verdict::of_events([blocked]));
    assert_eq!(changes.exit(false).exit, exit);
    assert_eq!(changes.suggested_accept_entries(false), [("client-blocked", Some("k8s"))].into());
}

#[rstest]
#[case::the_first_policy(true, false, Exit::Conformant)]
#[case::a_wider_policy(false, false, Exit::Undecided)]
#[case::a_variant_that_stops_working(true, true, Exit::Undecided)]
fn a_pass_by_a_policy_of_the_run_is_nothing_to_lose(
    #[case] was_added: bool,
    #[case] is_added: bool,
    #[case] exit: Exit,
) {
    let on_variant = |outcome, has_addition: bool| {
        let added = has_addition.then_some(AssumptionKind::Added);
        let kinds = added.into_iter().chain([AssumptionKind::UnconfirmedVariant]);
        let mut verdict = promise(outcome);
        verdict.scenarios[0].assumed =
            kinds.map(|kind| Assumption::hindering(kind, "restricted", "it differs")).collect();
        verdict
    };
    let after = on_variant(Outcome::Skipped { reason: "a pod gets in".into() }, is_added);
    assert_eq!(compared(&on_variant(Outcome::Passed, was_added), &after).exit(false).exit, exit);
}

#[test]
fn shared_results_name_the_deployment_that_ran() {
    let mut changes = Changes::default();
    changes.share_run("staging", "preview");
    changes.share_run("base", "staging");
    assert_eq!(changes.deployments_sharing_results.len(), 1);
    assert_eq!(changes.deployments_sharing_results["base"], ["staging", "preview"]);
}

#[rstest]
#[case::compose(true, "service redis was not tested")]
#[case::also_kubernetes(false, "Deployment default/redis was not tested")]
fn a_remark_has_the_names_of_compose(#[case] is_other_of_compose: bool, #[case] expected: &str) {
    let wordings =
        [true, is_other_of_compose].map(|of_compose| Wording { of_compose, ..Wording::default() });
    let mut changes = Changes::default();
    changes.remarks.push("Deployment default/redis was not tested".to_owned());
    changes.reword_remarks(&wordings);
    assert_eq!(changes.remarks, [expected]);
}
