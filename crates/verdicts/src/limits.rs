//! Checks measured outages and losses against the user's limits: `--require`, `--max-outage` and
//! `--max-loss`.

use super::{
    Outcome, ScenarioResult, Standing, Verdict,
    finding::{Finding, Severity},
    rule_ids::{LOSS_TOO_LARGE, OUTAGE_TOO_LONG},
    survival::{Event, Fate, Survival},
};
use redis_conformance_plan::config_file::PathLimits;
use std::{collections::BTreeMap, time::Duration};

/// The id of the finding that a run does not show whether a requirement is met.
pub(super) const LIMIT_NOT_MEASURED: &str = "limit-not-measured";

/// The user's requirements for one Redis.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct SurvivalLimits {
    /// The events that all acknowledged writes must survive.
    pub require: Vec<Event>,
    /// How long clients may be unable to write.
    pub max_outage: Option<Duration>,
    /// The longest stretch of writes that may be lost.
    pub max_loss: Option<Duration>,
}

impl SurvivalLimits {
    /// Describes the outage if it is the only thing over its limit, and only by its measured time.
    /// Other scenarios that ran at the same time may have caused such an outage, so the caller
    /// tries again. That would not help if too much was lost as well.
    pub fn describe_long_outage(&self, survival: &Survival) -> Option<String> {
        let loses_too_much =
            self.max_loss.is_some_and(|limit| compare_loss(survival, limit).is_exceeded());
        match compare_outage(survival, self.max_outage?) {
            LimitCheck::MeasuredTooLong(description) if !loses_too_much => Some(description),
            _ => None,
        }
    }
}

/// How one event compares with a limit.
enum LimitCheck {
    /// Nothing was measured.
    NotMeasured,
    WithinLimit,
    /// A measured time is over the limit. A stalled machine can cause this.
    MeasuredTooLong(String),
    /// The limit is exceeded in a way that timing cannot explain.
    CertainlyExceeded(String),
}

impl LimitCheck {
    fn is_exceeded(&self) -> bool {
        matches!(self, Self::MeasuredTooLong(_) | Self::CertainlyExceeded(_))
    }
}

fn compare_outage(survival: &Survival, limit: Duration) -> LimitCheck {
    if survival.stays_down() {
        return LimitCheck::CertainlyExceeded("Redis did not recover".into());
    }
    if survival.fate == Fate::Waits {
        return LimitCheck::CertainlyExceeded(
            survival
                .details
                .wording
                .words()
                .fill("Redis is down until its {node} or master returns"),
        );
    }

    match survival.down_ms.map(Duration::from_millis) {
        Some(down) if down > limit => {
            LimitCheck::MeasuredTooLong(format!("clients could not write for {down:?}"))
        }
        Some(_) => LimitCheck::WithinLimit,
        None => LimitCheck::NotMeasured,
    }
}

fn compare_loss(survival: &Survival, limit: Duration) -> LimitCheck {
    if survival.loses_earlier_writes() {
        return LimitCheck::CertainlyExceeded("writes made before the event are lost".into());
    }
    let Some(in_flight) = &survival.details.in_flight else { return LimitCheck::NotMeasured };

    let lost_time = Duration::from_millis(in_flight.lost_ms);
    if in_flight.lost == 0 {
        LimitCheck::WithinLimit
    } else if limit.is_zero() {
        // `--max-loss 0s` allows no lost write, however short its stretch was.
        LimitCheck::CertainlyExceeded("writes made during the event are lost".into())
    } else if lost_time > limit {
        LimitCheck::MeasuredTooLong(format!("{lost_time:?} of writes are lost"))
    } else {
        LimitCheck::WithinLimit
    }
}

/// Returns a finding if the writes survived, but a doubt such as a race keeps that from proving
/// anything.
fn unproven_finding(survival: &Survival) -> Option<Finding> {
    let doubt = survival.doubt()?;
    let text = format!(
        "Not proven that {} keeps its writes at {}: {}. {}",
        survival.redis_name(),
        survival.event,
        survival.describe_doubt(doubt),
        doubt.remedy()
    );
    Some(survival.finding(LIMIT_NOT_MEASURED, Severity::Untested, text))
}

impl Verdict {
    /// Fails the events that exceed their limits, and reports the required events that were not
    /// tried. `limits_for` takes the name of a system (a set of manifests) and that of a Redis.
    pub fn enforce_limits(&mut self, limits_for: impl Fn(&str, &str) -> SurvivalLimits) {
        let mut by_redis: BTreeMap<(String, String), Vec<&mut ScenarioResult>> = BTreeMap::new();
        for scenario in &mut self.scenarios {
            if let Some(survival) = &scenario.survival {
                by_redis
                    .entry((scenario.system.clone(), survival.redis.clone()))
                    .or_default()
                    .push(scenario);
            }
        }

        for ((system, redis), results) in by_redis {
            let mut limits = limits_for(&system, &redis);
            // Such an event is checked with the other Redis, and does not count as missing here.
            limits.require.retain(|event| !is_listed_under_other_redis(&results, *event));

            let (mut tried, mut untried): (Vec<_>, Vec<_>) =
                results.into_iter().partition(|scenario| was_tried(scenario));
            for scenario in &mut tried {
                scenario.apply_limits(&limits);
            }

            let shard = self.shard.as_ref();
            let mut missing_events = limits.require;
            missing_events.retain(|event| !has_event(&tried, *event));
            if let Some(shard) = shard {
                missing_events.retain(|event| !shard.leaves_out(&system, &redis, *event));
            }

            // A finding needs a scenario to carry it, and the first tried one does. In a shard
            // there may be none, because other shards may have all the events that can happen to
            // this Redis. An untried scenario then carries it.
            let reporting_scenario = if tried.is_empty() && shard.is_some() {
                untried.first_mut()
            } else {
                tried.first_mut()
            };
            if let Some(scenario) = reporting_scenario
                && let Some(survival) = &mut scenario.survival
                && !missing_events.is_empty()
            {
                report_untried_events(survival, missing_events);
            }
        }
    }
}

impl Verdict {
    /// Fails each event that misses a limit of either version, unless the `base` misses that limit
    /// at that event too, and already misses one of its own there. `limits_for` returns the entries
    /// that cover a Redis in the config file of the base, and in that of the change.
    pub fn enforce_newly_missed_limits(
        &mut self,
        base: &Self,
        limits_for: impl Fn(&str) -> [Vec<PathLimits>; 2],
    ) {
        for scenario in &mut self.scenarios {
            let Some(new) = scenario.survival.as_deref() else { continue };
            if !was_tried(scenario) || new.details.only_workers {
                continue;
            }

            let missed = newly_missed(&limits_for(&new.redis), same_event_in(base, new), new);
            if missed != SurvivalLimits::default() {
                scenario.apply_limits(&missed);
            }
        }
    }

    /// Whether the event was tried on this Redis, or is listed under another member of its set.
    pub fn has_tried(&self, redis: &str, event: Event) -> bool {
        let mut results = self.event_results().filter(|(_, survival)| survival.redis == redis);
        results.any(|(scenario, survival)| {
            let is_own = survival.event == event && was_tried(scenario);
            is_own || survival.is_listed_under_other_redis(event)
        })
    }
}

impl Survival {
    /// Whether a measured time is over one of these limits. A busy machine can cause that.
    pub fn has_time_over(&self, limits: &PathLimits) -> bool {
        let outage = limits.max_outage.map(|limit| compare_outage(self, limit));
        let loss = limits.max_loss.map(|limit| compare_loss(self, limit));
        [outage, loss].iter().any(|check| matches!(check, Some(LimitCheck::MeasuredTooLong(_))))
    }
}

/// Returns the result of the same event on the same Redis, if the verdict has tried it.
fn same_event_in<'v>(verdict: &'v Verdict, other: &Survival) -> Option<&'v Survival> {
    for (scenario, survival) in verdict.event_results() {
        let is_same_redis = survival.redis == other.redis && survival.container == other.container;
        if is_same_redis && survival.event == other.event && was_tried(scenario) {
            return Some(survival);
        }
    }
    None
}

/// Returns the limits that `new` misses and that `old` does not excuse. Each entry is compared by
/// itself, so that one which both miss hides no other.
fn newly_missed(
    [old_entries, new_entries]: &[Vec<PathLimits>; 2],
    old: Option<&Survival>,
    new: &Survival,
) -> SurvivalLimits {
    let strictest_missed =
        |limit_of: fn(&PathLimits) -> Option<Duration>,
         compare: fn(&Survival, Duration) -> LimitCheck| {
            let base_misses =
                |limit: Duration| old.is_some_and(|old| compare(old, limit).is_exceeded());
            let was_red = old_entries.iter().filter_map(limit_of).any(base_misses);
            let limits = old_entries.iter().chain(new_entries).filter_map(limit_of);
            let missed = limits.filter(|limit| compare(new, *limit).is_exceeded());
            missed.filter(|limit| !was_red || !base_misses(*limit)).min()
        };

    let requires = |entry: &PathLimits| entry.requires(new.event.name());
    let is_required = old_entries.iter().chain(new_entries).any(requires);
    let is_excused =
        old_entries.iter().any(requires) && old.is_some_and(Survival::fails_requirement);
    let newly_fails = is_required && new.fails_requirement() && !is_excused;
    SurvivalLimits {
        require: if newly_fails { vec![new.event] } else { Vec::new() },
        max_outage: strictest_missed(|entry: &PathLimits| entry.max_outage, compare_outage),
        max_loss: strictest_missed(|entry: &PathLimits| entry.max_loss, compare_loss),
    }
}

/// Whether the report lists this event under another Redis. A failover, for example, is tested only
/// once for a master and its replicas.
fn is_listed_under_other_redis(results: &[&mut ScenarioResult], event: Event) -> bool {
    results
        .iter()
        .flat_map(|result| &result.survival)
        .any(|survival| survival.is_listed_under_other_redis(event))
}

fn has_event(results: &[&mut ScenarioResult], event: Event) -> bool {
    results.iter().flat_map(|result| &result.survival).any(|survival| survival.event == event)
}

fn was_tried(scenario: &ScenarioResult) -> bool {
    scenario.outcome.standing() != Standing::Broken
        && scenario.survival.as_ref().is_some_and(|survival| survival.fate != Fate::NotTried)
}

/// Adds the finding that these required events were not tested.
fn report_untried_events(survival: &mut Survival, events: Vec<Event>) {
    let names: Vec<&str> = events.iter().map(|event| event.name()).collect();
    let text =
        format!("Required of {}, but not tested: {}.", survival.redis_name(), names.join(", "));
    let finding = survival.finding("required-event-not-tried", Severity::Untested, text);
    survival.details.findings.push(Finding { events, ..finding });
}

impl ScenarioResult {
    /// Checks the event of this scenario against each of the limits.
    fn apply_limits(&mut self, limits: &SurvivalLimits) {
        if let Some(limit) = limits.max_outage {
            let setting = format!("max-outage {limit:?}");
            self.apply_limit(OUTAGE_TOO_LONG, &setting, |survival| compare_outage(survival, limit));
        }
        if let Some(limit) = limits.max_loss {
            let setting = format!("max-loss {limit:?}");
            self.apply_limit(LOSS_TOO_LARGE, &setting, |survival| compare_loss(survival, limit));
        }

        // `--require` needs no measurement, but is reported like a limit that is exceeded.
        let Some(survival) = &self.survival else { return };
        let is_required = limits.require.contains(&survival.event);
        if is_required && survival.fails_requirement() {
            self.apply_limit("required-event-failed", "require", |_| {
                LimitCheck::CertainlyExceeded("acknowledged writes do not survive".into())
            });
        }

        // Where the data must be kept, a run that may have kept it by luck is not enough.
        let Some(survival) = &mut self.survival else { return };
        let needs_data = is_required || limits.max_loss.is_some() || survival.must_keep_data();
        if needs_data && let Some(finding) = unproven_finding(survival) {
            survival.details.findings.push(finding);
        }
    }

    /// Checks one limit, and updates the outcome and the findings. `finding_id` is the id of the
    /// finding if the limit is exceeded, and `limit_name` names the limit in messages.
    fn apply_limit(
        &mut self,
        finding_id: &str,
        limit_name: &str,
        measure: impl Fn(&Survival) -> LimitCheck,
    ) {
        // For a result without findings, `findings()` derives some from its causes. They are stored
        // below together with the new one, because they would not be derived any more after that.
        let mut findings = self.findings();
        let failed = self.outcome.standing() == Standing::Violated;
        let Some(survival) = &mut self.survival else { return };
        let event = survival.event;

        match (measure(survival), &survival.details.stalled) {
            (LimitCheck::WithinLimit, _) => return,
            // An inconclusive measurement adds nothing to an event that has failed anyway.
            (LimitCheck::NotMeasured, _) | (LimitCheck::MeasuredTooLong(_), Some(_)) if failed => {
                return;
            }
            (LimitCheck::NotMeasured, _) => {
                let text = format!(
                    "`{limit_name}` could not be checked: nothing was measured at {event}."
                );
                findings.push(survival.finding(LIMIT_NOT_MEASURED, Severity::Untested, text));
            }
            // The machine itself stalled, so the time says nothing about Redis.
            (LimitCheck::MeasuredTooLong(description), Some(stall)) => {
                self.outcome = Outcome::Broken {
                    step: limit_name.into(),
                    message: format!("{description}, but the machine stalled: {stall}"),
                };
            }
            (
                LimitCheck::MeasuredTooLong(description)
                | LimitCheck::CertainlyExceeded(description),
                _,
            ) => {
                let text = format!("`{limit_name}` is not met at {event}: {description}.");
                if !failed {
                    self.outcome =
                        Outcome::Failed { step: limit_name.into(), message: text.clone() };
                }
                findings.push(survival.finding(finding_id, Severity::Error, text));
            }
        }
        survival.details.findings = findings;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Exit, change::Changes, doubt::Doubt};
    use rstest::rstest;

    #[rstest]
    #[case::within(|_: &mut Survival| {}, Exit::Conformant)]
    #[case::slow(|event: &mut Survival| event.down_ms = Some(1001), Exit::Violated)]
    #[case::waits(|event: &mut Survival| event.fate = Fate::Waits, Exit::Violated)]
    #[case::not_recovered(|event: &mut Survival| event.details.recovered = Some(false), Exit::Violated)]
    #[case::earlier_writes(|event: &mut Survival| event.fate = Fate::Loses, Exit::Violated)]
    #[case::long_loss(|event: &mut Survival| event.details.in_flight.as_mut().expect("measured").lost_ms = 1001, Exit::Violated)]
    #[case::stalled(|event: &mut Survival| (event.down_ms, event.details.stalled) = (Some(1001), Some("3 s".into())), Exit::Unusable)]
    #[case::stalled_but_within(|event: &mut Survival| event.details.stalled = Some("3 s".into()), Exit::Conformant)]
    #[case::not_measured(|event: &mut Survival| event.down_ms = None, Exit::Undecided)]
    #[case::required_but_not_tried(|event: &mut Survival| event.event = Event::Rollout, Exit::Undecided)]
    #[case::lucky(|event: &mut Survival| event.details.doubt = Some(Doubt::Race), Exit::Undecided)]
    #[case::required(|event: &mut Survival| *event = event.clone().losing_in_flight(None), Exit::Violated)]
    fn limits_decide_the_exit_code(#[case] change: fn(&mut Survival), #[case] exit: Exit) {
        let mut survival = Survival::sample(Event::Failover, Fate::Keeps, None)
            .losing_in_flight(Some("asynchronous replication"));
        change(&mut survival);
        let mut verdict = Verdict::of_events([survival]);
        let second = Some(Duration::from_secs(1));
        verdict.enforce_limits(|_, _| SurvivalLimits {
            require: vec![Event::Failover],
            max_outage: second,
            max_loss: second,
        });
        assert_eq!(verdict.exit(false).exit, exit, "{:?}", verdict.exit(false));
    }

    fn with_outage(seconds: u64) -> Verdict {
        let survival = Survival::sample(Event::PodDeleted, Fate::Keeps, None);
        Verdict::of_events([Survival { down_ms: Some(seconds * 1000), ..survival }])
    }

    fn max_outage(seconds: u64) -> PathLimits {
        let mut limits = PathLimits::default();
        limits.max_outage.replace(Duration::from_secs(seconds));
        limits
    }

    #[rstest]
    #[case::within(Fate::Keeps, 15, false)]
    #[case::over(Fate::Keeps, 16, true)]
    #[case::whatever_the_machine_does(Fate::Waits, 16, false)]
    fn only_a_measured_time_may_be_over_by_chance(
        #[case] fate: Fate,
        #[case] seconds: u64,
        #[case] is_over: bool,
    ) {
        let sample = Survival::sample(Event::NodeLost, fate, None);
        let survival = Survival { down_ms: Some(seconds * 1000), ..sample };
        assert_eq!(survival.has_time_over(&max_outage(15)), is_over);
    }

    #[rstest]
    #[case::both_meet_it(5, 10, &[15], &[15], false)]
    #[case::only_the_base_meets_it(5, 30, &[15], &[15], true)]
    #[case::both_miss_it(20, 30, &[15], &[15], false)]
    #[case::both_miss_a_stricter_one(5, 30, &[1, 15], &[1, 15], true)]
    #[case::the_change_lifts_it(5, 30, &[15], &[40], true)]
    #[case::the_change_adds_it(20, 20, &[], &[15], true)]
    #[case::the_change_tightens_it(10, 10, &[15], &[5], true)]
    #[case::the_change_loosens_a_missed_one(20, 20, &[10], &[15], false)]
    fn a_newly_missed_time_is_worse_and_is_repeated(
        #[case] before: u64,
        #[case] after: u64,
        #[case] old_limits: &[u64],
        #[case] new_limits: &[u64],
        #[case] is_worse: bool,
    ) {
        let base = with_outage(before);
        let mut change = with_outage(after);
        let entries = |limits: &[u64]| Vec::from_iter(limits.iter().copied().map(max_outage));
        change.enforce_newly_missed_limits(&base, |_| [entries(old_limits), entries(new_limits)]);

        let mut changes = Changes::default();
        changes.add_events("k8s", &base, &change);
        assert_eq!(changes.has_regression(), is_worse);
        assert_eq!(changes.possible_races("k8s", |_| true).len(), usize::from(is_worse));
    }
}
