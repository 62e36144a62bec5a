//! Properties of the queries over generated logs.

use super::*;
use proptest::{collection::vec, prelude::*, sample::select};
use redis_conformance_testing::seeded;
use std::sync::LazyLock;

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

fn at(second: usize) -> Instant {
    *START + Duration::from_secs(second as u64)
}

/// A log with these facts after the start of a run. Each has a step and a second of its own.
fn log_of(facts: &[&[Fact]]) -> FaultLog {
    let log = FaultLog::default();
    log.add_at(at(0), Fact::RunBegan);
    for (step, fact) in facts.concat().into_iter().enumerate() {
        log.add_to_step(step, at(step), fact);
    }
    log
}

fn poll(is_ready: bool) -> Fact {
    Fact::Polled(Health { is_ready, ..Health::default() })
}

fn kill() -> Fact {
    Fact::Injected(Box::default())
}

/// Facts that are no fault, no healing and no operation.
fn harmless() -> Vec<Fact> {
    vec![poll(true), poll(false), Fact::StepStarted, Fact::Acted, Fact::Checked, Fact::Timed]
}

fn any_facts() -> impl Strategy<Value = Vec<Fact>> {
    let others = [
        kill(),
        Fact::Suspected(Box::default()),
        Fact::Began("shop is killed".into()),
        Fact::Detail(Box::new(FaultDetail::Stop("redis-0".into()))),
        Fact::Affected(Impact::Disturbed),
        Fact::Operation,
        Fact::Published,
        Fact::Healed,
        Fact::Bounded,
    ];
    vec(select([harmless(), others.into()].concat()), 0..20)
}

proptest! {
    #![proptest_config(seeded(128))]

    #[test]
    fn a_recovery_is_the_end_of_the_last_outage_since_the_fault(past in any_facts(), polls in vec(any::<bool>(), 1..12)) {
        let facts: Vec<Fact> = polls.iter().copied().map(poll).collect();
        let recovery = log_of(&[&past, &[kill()], &facts]).recovery(Condition::Ready);

        let at = |poll: usize| at(past.len() + 1 + poll);
        let missed = polls.iter().rposition(|holds| !holds);
        let gaps = |counts: fn(&[bool]) -> bool| Duration::from_secs(polls.windows(2).filter(|pair| counts(pair)).count() as u64);
        prop_assert_eq!(recovery, Recovery {
            last_failing_poll: missed.map(at),
            held_since: polls[polls.len() - 1].then(|| at(missed.map_or(0, |poll| poll + 1))),
            failed_at_least: gaps(|pair| !pair.contains(&true)),
            failed_at_most: gaps(|pair| pair.contains(&false)),
        });
    }

    #[test]
    fn a_recovery_is_judged_only_by_what_polls_saw(missed in 0..20usize, gap in 1..20usize, limit in 0..40usize) {
        let recovery = Recovery { last_failing_poll: Some(at(missed)), held_since: Some(at(missed + gap)), ..Recovery::default() };
        match recovery.timing(at(0), at(limit) - at(0), at(99)) {
            Timing::InTime(_) => prop_assert!(missed + gap <= limit),
            Timing::Late(_) => prop_assert!(missed > limit || (gap <= 2 && missed + gap > limit)),
            Timing::Unwatched => prop_assert!(missed <= limit && gap > 2 && missed + gap > limit),
        }
    }

    #[test]
    fn polls_and_checks_give_no_premise(facts in vec(select(harmless()), 0..20)) {
        let log = log_of(&[&facts]);
        prop_assert!(log.fault_awaiting_recovery().is_none() && log.last_fault_or_healing().is_none());
        prop_assert!(!log.has_hit_anything_since(0) && log.timeline().is_empty());
    }

    #[test]
    fn an_operation_takes_no_credit_for_a_checked_fault(past in any_facts(), between in vec(select(harmless()), 0..6)) {
        let log = log_of(&[&past, &[kill()], &between, &[Fact::Operation]]);
        let began = log.fault_awaiting_recovery().and_then(|fault| fault.began);
        prop_assert_eq!(began, (!between.contains(&Fact::Checked)).then(|| at(past.len())));
        prop_assert!(log.has_hit_redis_since(past.len()) && !log.has_hit_redis_since(past.len() + 1));
    }

    #[test]
    fn time_counts_from_the_last_fault_healing_or_bound(past in any_facts(), later in vec(select(vec![Fact::Healed, Fact::Bounded, Fact::Timed]), 0..6)) {
        let fault = log_of(&[&past, &[kill()], &later]).last_redis_fault().expect("a fault");
        let last = |is_wanted: fn(&Fact) -> bool| at(past.len() + later.iter().rposition(is_wanted).map_or(0, |index| index + 1));
        prop_assert_eq!(fault.recovery_start(), Some(last(|fact| *fact == Fact::Healed)));
        prop_assert_eq!(fault.unbounded_since().map(|(at, _)| at), Some(last(|fact| *fact != Fact::Timed)));
        prop_assert_eq!(fault.is_timed, last(|fact| *fact == Fact::Timed) > last(|fact| *fact == Fact::Healed));
    }

    #[test]
    fn a_new_fault_changes_no_earlier_one(past in any_facts(), later in any_facts()) {
        let before = log_of(&[&past]).faults();
        let after = log_of(&[&past, &[kill()], &later]).faults();
        prop_assert!(after.starts_with(&before));
        prop_assert_eq!(after[before.len()].at_ms, 1000 * past.len() as u64);
    }

    #[test]
    fn each_fault_is_in_the_timeline_or_waits_to_be_published(facts in any_facts()) {
        let log = log_of(&[&facts]);
        let of_applications = facts.iter().filter(|fact| matches!(fact, Fact::Began(_))).count();
        prop_assert_eq!(log.timeline().len() + log.unpublished_faults().len(), log.faults().len() + of_applications);
    }
}

#[test]
fn a_step_with_several_faults_keeps_each_recovery_that_it_awaited() {
    let log = log_of(&[]);
    let facts = [
        kill(),
        Fact::Published,
        poll(true),
        Fact::Injecting,
        kill(),
        poll(true),
        kill(),
        poll(false),
    ];
    for (second, fact) in facts.into_iter().enumerate() {
        log.add_at(at(second), fact);
    }

    let fault = log.last_redis_fault().expect("a fault");
    let recoveries = log.earlier_recoveries(&fault, Condition::Ready);
    let seen = recoveries.iter().map(|(began, recovery)| (*began, recovery.held_since));
    assert_eq!(Vec::from_iter(seen), [(at(0), Some(at(2))), (at(4), None)]);
}
