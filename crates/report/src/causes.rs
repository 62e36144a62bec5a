//! Groups the scenarios that did not pass by their cause, so that each cause is reported once,
//! however many guarantees it breaks. This module renders nothing.

use super::{
    mark::OutcomeMark,
    style::{Paint, strip_control_chars},
};
use redis_conformance_verdicts::{
    Cause, Guarantee, Outcome, ScenarioResult, Standing, Verdict, id_order, sorted_ids,
};
pub(super) use redis_conformance_verdicts::{CauseKey, mask_numbered_words, step_and_message};

/// The number of ids that a shortened list of guarantees names.
const MAX_NAMED_IDS: usize = 3;

/// A group of scenarios that did not pass for the same cause, with the guarantees that they test.
///
/// `'v` is the lifetime of the run's verdict, and `'g` that of the list of guarantees made from it.
#[derive(Debug)]
pub(super) struct Reason<'g, 'v> {
    /// The outcome of its scenarios.
    pub(super) standing: Standing,
    /// The guarantees under which the cause is reported, in the order of the run, each once. These
    /// are the ones that it violates. If it only blocks guarantees, these are the blocked ones.
    pub(super) guarantees: Vec<&'g Guarantee<'v>>,
    /// The guarantees that this cause only kept from being tested.
    pub(super) blocked: Vec<&'g Guarantee<'v>>,
    /// The scenario that represents the group: the first that is not blocked, or else the first.
    pub(super) scenario: &'v ScenarioResult,
}

/// Returns the guarantees sorted by id, keeping those of a system and of a feature together.
pub(super) fn sorted_guarantees(verdict: &Verdict) -> Vec<Guarantee<'_>> {
    let mut guarantees = verdict.guarantees();
    let systems_in_run_order: Vec<&str> =
        guarantees.iter().map(|guarantee| guarantee.system).collect();

    // Each sort is stable, so the result is ordered by system, then by feature, then by id. Systems
    // keep the order of the run, and features are ordered by their lowest id.
    guarantees.sort_by_cached_key(|guarantee| id_order(&guarantee.id));
    let features_in_id_order: Vec<(&str, &str)> =
        guarantees.iter().map(|guarantee| (guarantee.system, guarantee.feature)).collect();
    guarantees.sort_by_cached_key(|guarantee| {
        features_in_id_order
            .iter()
            .position(|feature| *feature == (guarantee.system, guarantee.feature))
    });
    guarantees.sort_by_cached_key(|guarantee| {
        systems_in_run_order.iter().position(|system| *system == guarantee.system)
    });
    guarantees
}

/// Returns every cause, in the order of the guarantees.
pub(super) fn reasons<'g, 'v>(guarantees: &'g [Guarantee<'v>]) -> Vec<Reason<'g, 'v>> {
    let mut reasons: Vec<Reason<'g, 'v>> = Vec::new();
    for guarantee in guarantees {
        for &scenario in &guarantee.scenarios {
            if scenario.outcome == Outcome::Passed {
                continue;
            }
            if let Some(known_reason) =
                reasons.iter_mut().find(|reason| reason.is_cause_of(scenario))
            {
                // Guarantees are visited one by one, so this one can only be the last in the list.
                let is_listed = known_reason
                    .guarantees
                    .last()
                    .is_some_and(|last| std::ptr::eq(*last, guarantee));
                if !is_listed {
                    known_reason.guarantees.push(guarantee);
                }
            } else {
                reasons.push(Reason {
                    standing: scenario.outcome.standing(),
                    guarantees: vec![guarantee],
                    blocked: Vec::new(),
                    scenario,
                });
            }
        }
    }

    for reason in &mut reasons {
        reason.separate_blocked();
    }
    reasons
}

impl Reason<'_, '_> {
    /// Whether the scenario ended for this reason.
    pub(super) fn is_cause_of(&self, scenario: &ScenarioResult) -> bool {
        scenario.has_same_cause_as(self.scenario)
    }

    /// Lists the ids of its guarantees, such as `HA-2, HA-3, HA-4 and 19 more`.
    pub(super) fn ids(&self) -> String {
        ids(&self.guarantees)
    }

    /// Fills `blocked` with the guarantees that the cause only blocks. If the cause also violates
    /// any, only those stay in `guarantees`, and the first violating scenario represents the cause.
    fn separate_blocked(&mut self) {
        let mut violated = Vec::new();
        let mut first_violation = None;
        for &guarantee in &self.guarantees {
            let mut scenarios = guarantee.scenarios.iter().copied();
            match scenarios.find(|scenario| !scenario.is_blocked() && self.is_cause_of(scenario)) {
                Some(scenario) => {
                    violated.push(guarantee);
                    first_violation = first_violation.or(Some(scenario));
                }
                None => self.blocked.push(guarantee),
            }
        }

        if let Some(scenario) = first_violation {
            self.guarantees = violated;
            self.scenario = scenario;
        }
    }

    /// The cause with the guarantees that it violates, if any: `HA-2: Sentinel does not start`.
    pub(super) fn headline(&self) -> String {
        if self.scenario.is_blocked() {
            self.text()
        } else {
            format!("{}: {}", self.ids(), self.text())
        }
    }

    /// Returns the message and the suggested config of a skipped scenario, if it has both. Such a
    /// scenario's reason is one line of message, followed by lines to add to the config file.
    pub(super) fn config_suggestion(&self) -> Option<(&str, &str)> {
        if self.standing != Standing::Undecided {
            return None;
        }
        let (first, rest) = cause_text(self.scenario).trim_end().split_once('\n')?;
        Some((first, rest.trim_start_matches('\n')))
    }

    /// Returns the text of the cause, without the ids of its guarantees or any other details.
    pub(super) fn text(&self) -> String {
        strip_control_chars(cause_text(self.scenario))
    }
}

/// Lists the ids of the guarantees, such as `HA-2, HA-3, HA-4 and 19 more`.
pub(super) fn ids(guarantees: &[&Guarantee<'_>]) -> String {
    let ids = sorted_ids(guarantees);
    // A single extra id is named too, because it is no longer than the words "and 1 more".
    if ids.len() <= MAX_NAMED_IDS + 1 {
        ids.join(", ")
    } else {
        format!("{} and {} more", ids[..MAX_NAMED_IDS].join(", "), ids.len() - MAX_NAMED_IDS)
    }
}

/// Returns why a scenario did not pass: its cause if that is known, or else the step's message.
pub(super) fn cause_text(scenario: &ScenarioResult) -> &str {
    match &scenario.cause {
        Some(Cause { text, .. }) => text,
        None => {
            let (_step, message) = step_and_message(&scenario.outcome);
            message
        }
    }
}

/// Returns the symbol for a standing, such as `✓`, and its colour.
pub(super) fn sign(standing: Standing) -> (&'static str, Paint) {
    OutcomeMark::from_standing(standing).symbol()
}

/// Returns the word for a standing, such as `violated`.
pub(super) fn word(standing: Standing) -> &'static str {
    OutcomeMark::from_standing(standing).word()
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::Place;

    fn failed(id: &str, message: &str, line: u64) -> ScenarioResult {
        let outcome = Outcome::Failed { step: format!("Then {id}"), message: message.into() };
        ScenarioResult {
            manifests: vec![Place { line, ..Place::of_file("a.yaml") }],
            ..ScenarioResult::sample(id, outcome)
        }
    }

    #[test]
    fn texts_that_differ_in_a_pod_a_time_or_a_port_are_one_reason_and_other_lines_another() {
        let cause = |id: &str, message: &str| ScenarioResult {
            cause: Some(Cause { text: "Sentinel does not start".into(), ..Cause::default() }),
            ..failed(id, message, 7)
        };
        let scenarios = vec![
            failed("A-1", "waited 60 s for PONG from redis-0:6379", 3),
            failed("A-1", "waited 61 s for PONG from redis-1:6380", 3),
            failed("A-2", "waited 9.5 s for PONG from redis-2:6379", 3),
            failed("A-3", "waited 60 s for PONG from redis-0:6379", 4),
            cause("A-4", "after 1 s"),
            ScenarioResult::sample("A-4", Outcome::Passed),
            cause("A-5", "or otherwise"),
        ];
        let verdict = Verdict { scenarios, ..Verdict::default() };
        let guarantees = verdict.guarantees();
        let ids: Vec<String> = reasons(&guarantees).iter().map(Reason::ids).collect();
        assert_eq!(ids, ["A-1, A-2", "A-3", "A-4, A-5"]);
    }

    #[test]
    fn many_guarantees_are_counted() {
        let of = |number: usize| {
            let scenarios = (1..=number).map(|id| failed(&format!("A-{id}"), "no", 1)).collect();
            let verdict = Verdict { scenarios, ..Verdict::default() };
            reasons(&verdict.guarantees())[0].ids()
        };
        assert_eq!(
            (of(4), of(22)),
            ("A-1, A-2, A-3, A-4".into(), "A-1, A-2, A-3 and 19 more".into())
        );
    }
}
