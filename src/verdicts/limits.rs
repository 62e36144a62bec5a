//! Checks measured outages and losses against the user's limits.

use super::{
    Outcome, ScenarioResult, Standing, Verdict,
    finding::{Finding, Severity},
    survival::{Event, Fate, Survival},
};
use std::{collections::BTreeMap, time::Duration};

/// What the user needs of one Redis.
#[derive(Debug, Default)]
pub(crate) struct Limits {
    pub(crate) require: Vec<Event>,
    pub(crate) max_outage: Option<Duration>,
    pub(crate) max_loss: Option<Duration>,
}

impl Limits {
    /// What was measured, if the outage ended too late and the loss is within its limit. The load
    /// of the run may be the cause.
    pub(crate) fn long_outage(&self, survival: &Survival) -> Option<String> {
        let loses_too_much = matches!(
            self.max_loss.map(|limit| loss(survival, limit)),
            Some(Measured::TooLong(_) | Measured::Exceeded(_))
        );
        match outage(survival, self.max_outage?) {
            Measured::TooLong(seen) if !loses_too_much => Some(seen),
            _ => None,
        }
    }
}

/// How one event compares with a limit.
enum Measured {
    Nothing,
    Within,
    /// By a time, which a stalled machine makes longer.
    TooLong(String),
    /// Whatever the limit is.
    Exceeded(String),
}

fn outage(survival: &Survival, limit: Duration) -> Measured {
    match survival.down_ms.map(Duration::from_millis) {
        _ if survival.stays_down() => Measured::Exceeded("Redis did not recover".into()),
        _ if survival.fate == Fate::Waits => {
            Measured::Exceeded("Redis is down until its node or master returns".into())
        }
        Some(down) if down > limit => {
            Measured::TooLong(format!("clients could not write for {down:?}"))
        }
        Some(_) => Measured::Within,
        None => Measured::Nothing,
    }
}

fn loss(survival: &Survival, limit: Duration) -> Measured {
    match survival
        .details
        .in_flight
        .as_ref()
        .map(|writes| (writes.lost, Duration::from_millis(writes.lost_ms)))
    {
        _ if survival.loses_earlier_writes() => {
            Measured::Exceeded("writes made before the event are lost".into())
        }
        Some((1.., _)) if limit.is_zero() => {
            Measured::Exceeded("writes made during the event are lost".into())
        }
        Some((1.., time)) if time > limit => {
            Measured::TooLong(format!("{time:?} of writes are lost"))
        }
        Some(_) => Measured::Within,
        None => Measured::Nothing,
    }
}

fn unproven(survival: &Survival) -> Option<Finding> {
    let doubt = survival.doubt()?;
    let text = format!(
        "Not proven that {} keeps its writes at {}: {doubt}. {}",
        survival.name(),
        survival.event,
        doubt.remedy()
    );
    Some(survival.finding("limit-not-measured", Severity::Untested, text))
}

impl Verdict {
    /// Fails the events that exceed their limits. `limits` takes a system and the name of a Redis.
    pub(crate) fn enforce(&mut self, limits: impl Fn(&str, &str) -> Limits) {
        let mut by_redis: BTreeMap<(String, String), Vec<&mut ScenarioResult>> = BTreeMap::new();
        for scenario in &mut self.scenarios {
            if let Some(survival) = &scenario.survival {
                by_redis
                    .entry((scenario.system.clone(), survival.redis.clone()))
                    .or_default()
                    .push(scenario);
            }
        }
        for ((system, redis), rows) in by_redis {
            let Limits { mut require, max_outage, max_loss } = limits(&system, &redis);
            require.retain(|event| {
                !rows
                    .iter()
                    .flat_map(|row| &row.survival)
                    .any(|survival| survival.leaves_to_its_set(*event))
            });
            let (mut tried, mut others): (Vec<_>, Vec<_>) =
                rows.into_iter().partition(|scenario| {
                    scenario.outcome.standing() != Standing::Broken
                        && scenario.survival.as_ref().is_some_and(|row| row.fate != Fate::NotTried)
                });
            for scenario in &mut tried {
                if let Some(limit) = max_outage {
                    scenario.check(
                        "outage-too-long",
                        &format!("max-outage {limit:?}"),
                        |survival| outage(survival, limit),
                    );
                }
                if let Some(limit) = max_loss {
                    scenario.check("loss-too-large", &format!("max-loss {limit:?}"), |survival| {
                        loss(survival, limit)
                    });
                }
                if scenario
                    .survival
                    .as_ref()
                    .is_some_and(|survival| require.contains(&survival.event) && survival.loses())
                {
                    scenario.check("required-event-failed", "require", |_| {
                        Measured::Exceeded("acknowledged writes do not survive".into())
                    });
                }
                if let Some(survival) = &mut scenario.survival {
                    let needs_data = require.contains(&survival.event)
                        || max_loss.is_some()
                        || survival.must_keep_data();
                    let unproven = unproven(survival).filter(|_| needs_data);
                    survival.details.findings.extend(unproven);
                }
            }
            let was_tried = |event: Event| {
                tried
                    .iter()
                    .flat_map(|scenario| &scenario.survival)
                    .any(|survival| survival.event == event)
            };
            let is_elsewhere = |event: Event| {
                self.shard.as_ref().is_some_and(|shard| shard.leaves_out(&system, &redis, event))
            };
            let events: Vec<Event> = require
                .into_iter()
                .filter(|event| !was_tried(*event) && !is_elsewhere(*event))
                .collect();
            // Other shards may have all the events that can happen here.
            let row = tried.first_mut().or(others.first_mut().filter(|_| self.shard.is_some()));
            if let Some(survival) =
                row.and_then(|scenario| scenario.survival.as_mut()).filter(|_| !events.is_empty())
            {
                let names: Vec<&str> = events.iter().map(|event| event.name()).collect();
                let text = format!(
                    "Required of {}, but not tested: {}.",
                    survival.name(),
                    names.join(", ")
                );
                let finding = Finding {
                    events,
                    ..survival.finding("required-event-not-tried", Severity::Untested, text)
                };
                survival.details.findings.push(finding);
            }
        }
    }
}

impl ScenarioResult {
    fn check(&mut self, id: &str, limit: &str, measure: impl Fn(&Survival) -> Measured) {
        let (mut findings, failed) =
            (self.findings(), self.outcome.standing() == Standing::Violated);
        let Some(survival) = &mut self.survival else { return };
        let event = survival.event;
        match (measure(survival), &survival.details.stalled) {
            (Measured::Within, _) => return,
            (Measured::Nothing, _) | (Measured::TooLong(_), Some(_)) if failed => return,
            (Measured::Nothing, _) => {
                let text =
                    format!("`{limit}` could not be checked: nothing was measured at {event}.");
                findings.push(survival.finding("limit-not-measured", Severity::Untested, text));
            }
            (Measured::TooLong(seen), Some(stall)) => {
                self.outcome = Outcome::Broken {
                    step: limit.into(),
                    message: format!("{seen}, but the machine stalled: {stall}"),
                };
            }
            (Measured::TooLong(seen) | Measured::Exceeded(seen), _) => {
                let text = format!("`{limit}` is not met at {event}: {seen}.");
                if !failed {
                    self.outcome = Outcome::Failed { step: limit.into(), message: text.clone() };
                }
                findings.push(survival.finding(id, Severity::Error, text));
            }
        }
        survival.details.findings = findings;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::{Exit, doubt::Doubt};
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
        verdict.enforce(|_, _| Limits {
            require: vec![Event::Failover],
            max_outage: second,
            max_loss: second,
        });
        assert_eq!(verdict.exit(false).exit, exit, "{:?}", verdict.exit(false));
    }
}
