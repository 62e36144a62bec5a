//! Decides what a run must have tested to pass: the rule behind exit code 0.
//!
//! A *shortfall* is the reason why a scenario has no verdict, or one for only a part. `verify`,
//! `gate`, JUnit and `cargo test` all ask this module which shortfalls count.

use super::{
    Guarantee, Outcome, ScenarioResult, Standing, Verdict,
    finding::{GuaranteeGap, Severity},
    id_order,
    survival::{Event, Fate},
};
use redis_conformance_base::capability::Capability;
use redis_conformance_observation::observation::{ConnectionAttempt, ConnectionOutcome};

/// Why a scenario has no verdict, or one for only a part.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Shortfall {
    /// The chosen target cannot do it, as kind cannot cut the power.
    TargetLimit,
    /// The team can supply what is missing: an image, a tool, a Secret or a uid range.
    Suppliable,
    /// The scenario was skipped, or it passed without checking all that it covers.
    Unchecked,
}

impl Shortfall {
    fn from_missing(capability: &Capability) -> Self {
        match capability {
            Capability::Program(_) | Capability::RunAsUser | Capability::Shell => Self::Suppliable,
            Capability::MemoryLimit
            | Capability::PowerLoss
            | Capability::NodeFaults
            | Capability::Nodes(_)
            | Capability::NetworkPolicies
            | Capability::DisruptionBudgets
            | Capability::Partition
            | Capability::VolumeExpansion
            | Capability::StorageClasses
            | Capability::SharedStorage
            | Capability::RootOwnedVolumes
            | Capability::Field(_) => Self::TargetLimit,
        }
    }
}

impl ScenarioResult {
    /// Returns `None` if the scenario passed in full, failed or is broken.
    #[must_use]
    pub fn shortfall(&self) -> Option<Shortfall> {
        let lacks_input = self.cause.as_ref().is_some_and(|cause| cause.absent);
        match &self.outcome {
            Outcome::Unsupported { .. } if lacks_input => Some(Shortfall::Suppliable),
            Outcome::Unsupported { capability, .. } => Some(Shortfall::from_missing(capability)),
            Outcome::Skipped { .. } => Some(Shortfall::Unchecked),
            Outcome::Passed if self.gap == Some(GuaranteeGap::InPart) => Some(Shortfall::Unchecked),
            Outcome::Passed | Outcome::Failed { .. } | Outcome::Broken { .. } => None,
        }
    }
}

impl<'v> Guarantee<'v> {
    /// Returns the scenarios that keep this guarantee from passing, because they were not tested.
    ///
    /// Only a limit of the target is excused, and only if another scenario holds that is more than
    /// a side check. An event is no promise of the team, so its scenarios are never listed.
    #[must_use]
    pub fn untested_scenarios(&self) -> Vec<&'v ScenarioResult> {
        let has_pass = self.scenarios.iter().any(|scenario| scenario.outcome == Outcome::Passed);
        let has_only_side_checks = self
            .scenarios
            .iter()
            .any(|scenario| scenario.gap == Some(GuaranteeGap::OnlySideChecks));
        let another_holds = has_pass && !has_only_side_checks;

        let mut untested = Vec::new();
        for &scenario in &self.scenarios {
            let counts = match scenario.shortfall() {
                Some(Shortfall::TargetLimit) => !another_holds && !scenario.has_main_test,
                Some(Shortfall::Suppliable | Shortfall::Unchecked) => true,
                None => false,
            };
            if counts && scenario.survival.is_none() {
                untested.push(scenario);
            }
        }
        untested
    }

    /// Whether a scenario was not tested in full, be it excused or not. Events do not count.
    fn has_shortfall(&self) -> bool {
        self.scenarios
            .iter()
            .any(|scenario| scenario.survival.is_none() && scenario.shortfall().is_some())
    }
}

impl Verdict {
    /// Returns [`Guarantee::untested_scenarios`] of all guarantees.
    #[must_use]
    pub fn untested_scenarios(&self) -> Vec<&ScenarioResult> {
        self.guarantees().iter().flat_map(Guarantee::untested_scenarios).collect()
    }

    /// Describes the first of the `named` events that the target cannot make. The user has asked
    /// for such an event, so the run does not pass without it.
    #[must_use]
    pub fn first_event_beyond_the_target(&self, named: &[Event]) -> Option<String> {
        let (scenario, survival) = self.event_results().find(|(scenario, survival)| {
            named.contains(&survival.event) && scenario.shortfall() == Some(Shortfall::TargetLimit)
        })?;
        Some(format!(
            "--event {}: {}; use another target, or leave the event out",
            survival.event.name(),
            scenario.first_line_of_reason()
        ))
    }

    /// Describes the first of the `named` events that happened to no Redis, because the manifests
    /// rule it out. A single Redis has no failover, for example.
    #[must_use]
    pub fn first_event_ruled_out(&self, named: &[Event]) -> Option<String> {
        let may_have_happened = |event: Event| {
            let mut elsewhere = self.shard.iter().flat_map(|shard| &shard.events_of_other_shards);
            self.event_results().any(|(_, row)| row.event == event && row.fate != Fate::NotTried)
                || elsewhere.any(|(_, _, other)| *other == event)
        };
        let (_, row) = self
            .event_results()
            .find(|(_, row)| named.contains(&row.event) && !may_have_happened(row.event))?;
        let reason = row.reason.as_deref().map_or_default(|reason| format!(": {reason}"));
        Some(format!("not tested: --event {}{reason}; leave the event out", row.event.name()))
    }

    /// Says what keeps a run without a failure from passing. `None` if all that the team promised
    /// was tested. With `strict`, not even a limit of the target excuses a scenario.
    pub(super) fn why_untested(&self, strict: bool) -> Option<String> {
        let reason = self
            .untested_guarantees(strict)
            .or_else(|| self.first_untested_subject())
            .or_else(|| self.first_event_without_input())
            .or_else(|| self.first_untried_connection());
        if reason.is_some() || !strict {
            return reason;
        }

        let left_out = self.list_events("not tested: --strict requires", |standing, _| {
            standing == Standing::NotProven
        });
        left_out.or_else(|| self.describe_doubt().map(|doubt| format!("--strict: {doubt}")))
    }

    /// Lists the guarantees that were not tested enough, as in `not tested: in part`.
    fn untested_guarantees(&self, strict: bool) -> Option<String> {
        let mut guarantees = self.guarantees();
        guarantees.sort_by_cached_key(|guarantee| id_order(&guarantee.id));

        let mut ids = Vec::new();
        let mut advice = "";
        for guarantee in guarantees {
            if guarantee.untested_scenarios().is_empty() {
                if !strict || !guarantee.has_shortfall() {
                    continue;
                }
                advice = "; --strict requires all";
            }
            let extent = if guarantee.standing == Standing::HoldsInPart { " in part" } else { "" };
            ids.push(format!("{}{extent}", guarantee.id));
        }

        if ids.is_empty() { None } else { Some(format!("not tested: {}{advice}", ids.join(", "))) }
    }

    /// Returns the start of the first finding (reported problem) about something untested, such as
    /// `Deployment shop/redis was not tested`. The reason after the `: ` is left out, because the
    /// report shows it with the finding itself.
    fn first_untested_subject(&self) -> Option<String> {
        let first = self
            .findings()
            .into_iter()
            .find(|reported| reported.finding.severity == Severity::Untested)?;
        let start = first.finding.text.split(": ").next()?;
        let subject: String = start.chars().take_while(|letter| !letter.is_control()).collect();

        if self.all_events_ended_as(Fate::NotTried) {
            return Some(format!("no event ran; {subject}"));
        }
        Some(subject)
    }

    /// Describes the first event that did not run for lack of something that the team can supply.
    fn first_event_without_input(&self) -> Option<String> {
        let (scenario, survival) = self
            .event_and_worker_results()
            .find(|(scenario, _)| scenario.shortfall() == Some(Shortfall::Suppliable))?;
        let event = survival.event.name_in(self.wording().words());
        Some(format!("not tested: {event}: {}", scenario.first_line_of_reason()))
    }

    /// Describes the first connection of an application that no event has tried.
    fn first_untried_connection(&self) -> Option<String> {
        let mut attempts: Vec<(&str, &ConnectionAttempt)> = Vec::new();
        for (scenario, survival) in self.event_and_worker_results() {
            let system = scenario.system.as_str();
            attempts.extend(survival.details.connections.iter().map(|attempt| (system, attempt)));
        }

        let (_, untried) = attempts.iter().find(|(system, attempt)| {
            attempt.is_required && !was_tried(system, attempt, &attempts)
        })?;
        let reason = untried.reason.as_deref().map_or_default(|reason| format!(": {reason}"));
        Some(format!("not tested: {} of {}{reason}", untried.setting, untried.clients.join(", ")))
    }
}

/// Whether any of `attempts` has tried the same connection. Each comes with its system.
fn was_tried(
    system: &str,
    connection: &ConnectionAttempt,
    attempts: &[(&str, &ConnectionAttempt)],
) -> bool {
    let key = (system, &connection.clients, &connection.setting, &connection.address);
    attempts.iter().any(|(other_system, other)| {
        other.result != ConnectionOutcome::NotTried
            && (*other_system, &other.clients, &other.setting, &other.address) == key
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        Cause, Exit, SurvivalLimits,
        change::{AccountedEdit, Changes, EditState},
        doubt::Doubt,
        survival::Survival,
    };
    use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};
    use redis_conformance_manifest::applications::{RedisPurpose, Use, UseOrigin};

    /// How a scenario ends, in the terms of the team.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    enum End {
        Holds,
        HoldsInPart,
        NoPowerCut,
        NoImage,
        NoUidRange,
        NoSecret,
        Skipped,
        Broken,
        Violated,
    }

    const ENDS: [End; 9] = [
        End::Holds,
        End::HoldsInPart,
        End::NoPowerCut,
        End::NoImage,
        End::NoUidRange,
        End::NoSecret,
        End::Skipped,
        End::Broken,
        End::Violated,
    ];
    const EVENTS: [Event; 3] = [Event::PodDeleted, Event::Rollout, Event::NodeLost];

    fn scenario(id: &str, end: End) -> ScenarioResult {
        let lacking = |capability| Outcome::Unsupported { capability, reason: "no".into() };
        let outcome = match end {
            End::Holds | End::HoldsInPart => Outcome::Passed,
            End::NoPowerCut => lacking(Capability::PowerLoss),
            End::NoImage => lacking(Capability::Program("shop".into())),
            End::NoUidRange => lacking(Capability::RunAsUser),
            End::NoSecret => lacking(Capability::Field("password".into())),
            End::Skipped => Outcome::Skipped { reason: "a draft".into() },
            End::Broken => Outcome::Broken { step: String::new(), message: "no".into() },
            End::Violated => Outcome::Failed { step: String::new(), message: "no".into() },
        };

        let mut result = ScenarioResult::sample(id, outcome);
        if end == End::HoldsInPart {
            result.gap = Some(GuaranteeGap::InPart);
        }
        if end == End::NoSecret {
            result.cause = Some(Cause { absent: true, ..Cause::default() });
        }
        result
    }

    /// `connection` is what became of the one connection of an application, if the event ran.
    fn event_row(event: Event, end: End, connection: ConnectionOutcome) -> ScenarioResult {
        let fate = if end == End::Holds { Fate::Keeps } else { Fate::NotTried };
        let mut survival = Survival::sample(event, fate, None);
        if end == End::Holds {
            survival.details.connections.push(ConnectionAttempt {
                connection: 0,
                clients: vec!["Deployment shop/web".into()],
                setting: "REDIS_URL".into(),
                address: "redis:6379".into(),
                is_of_setup: false,
                is_required: true,
                after_event: false,
                result: connection,
                reason: None,
            });
        }
        ScenarioResult { survival: Some(Box::new(survival)), ..scenario("GEN-1", end) }
    }

    /// Gives each event the stated use. If `is_lucky`, a race could have lost the writes it kept.
    fn state_use(verdict: &mut Verdict, kind: Option<Use>, is_lucky: bool) {
        for survival in verdict.scenarios.iter_mut().flat_map(|scenario| &mut scenario.survival) {
            survival.details.doubt = is_lucky.then_some(Doubt::Race);
            survival.details.purpose = kind.map(|kind| RedisPurpose {
                kind,
                origin: UseOrigin::Stated,
                evidence: String::new(),
                names_broker: false,
            });
        }
        verdict.enforce_limits(|_, _| SurvivalLimits::default());
    }

    fn any_edit() -> impl Strategy<Value = EditState> {
        let reason = || "why".to_owned();
        select(vec![
            EditState::Tested { by: "shop".into() },
            EditState::WithoutEffect { reason: reason() },
            EditState::Accepted { reason: reason() },
            EditState::NotTested { reason: reason() },
        ])
    }

    /// Most scenarios hold, or else hardly a run would pass.
    fn any_end() -> impl Strategy<Value = End> {
        prop_oneof![6 => Just(End::Holds), 2 => Just(End::NoPowerCut), 1 => select(ENDS.to_vec())]
    }

    fn any_event() -> impl Strategy<Value = (End, ConnectionOutcome)> {
        let end = any_end().prop_filter("an event has no parts", |end| *end != End::HoldsInPart);
        (end, select(vec![ConnectionOutcome::Works, ConnectionOutcome::NotTried]))
    }

    fn holds_or_is_beyond_the_target(end: End) -> bool {
        matches!(end, End::Holds | End::NoPowerCut)
    }

    #[test]
    fn an_event_beyond_the_target_counts_only_if_it_was_named() {
        let scenarios = vec![
            event_row(Event::PodDeleted, End::Holds, ConnectionOutcome::Works),
            event_row(Event::NodeLost, End::NoPowerCut, ConnectionOutcome::Works),
        ];
        let verdict = Verdict { scenarios, ..Verdict::default() };
        assert_eq!(verdict.exit(false).exit, Exit::Conformant);
        assert_eq!(verdict.first_event_beyond_the_target(&[Event::PodDeleted]), None);
        let reason = verdict.first_event_beyond_the_target(&[Event::PodDeleted, Event::NodeLost]);
        assert!(reason.is_some_and(|reason| reason.starts_with("--event node-lost")));
    }

    #[test]
    fn a_named_event_must_happen_to_some_redis() {
        let mut ruled_out = scenario("GEN-1", End::Holds);
        ruled_out.survival =
            Some(Box::new(Survival::sample(Event::Failover, Fate::NotTried, None)));
        let happened = |event| event_row(event, End::Holds, ConnectionOutcome::Works);
        let scenarios = vec![happened(Event::PodDeleted), ruled_out];
        let mut verdict = Verdict { scenarios, ..Verdict::default() };
        assert_eq!(verdict.first_event_ruled_out(&[Event::PodDeleted]), None);
        let reason = verdict.first_event_ruled_out(&[Event::PodDeleted, Event::Failover]);
        assert!(reason.is_some_and(|reason| reason.starts_with("not tested: --event failover")));

        verdict.scenarios.push(happened(Event::Failover));
        assert_eq!(verdict.first_event_ruled_out(&[Event::Failover]), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::with_cases(2048) })]

        #[test]
        fn a_run_passes_exactly_if_all_that_is_promised_was_tested_and_holds(
            guarantees in vec(vec(any_end(), 1..4), 0..4),
            events in vec(any_event(), 0..=EVENTS.len()),
            requires_rollout in any::<bool>(),
            has_unread_redis in prop::bool::weighted(0.1),
            stated_use in select(vec![None, Some(Use::Cache), Some(Use::Queue), Some(Use::Store)]),
            is_lucky in prop::bool::weighted(0.2),
            strict in any::<bool>(),
        ) {
            let mut verdict = Verdict::default();
            for (number, ends) in guarantees.iter().enumerate() {
                let id = format!("A-{number}");
                verdict.scenarios.extend(ends.iter().map(|end| scenario(&id, *end)));
            }
            for (event, (end, connection)) in EVENTS.into_iter().zip(&events) {
                verdict.scenarios.push(event_row(event, *end, *connection));
            }
            if has_unread_redis {
                let finding = crate::finding::Finding::not_tested("prod".into(), "prod".into(), None);
                verdict.other_findings.push(crate::Reported::new(finding, "shop", None));
            }
            state_use(&mut verdict, stated_use, is_lucky);
            let required = if requires_rollout { vec![Event::Rollout] } else { Vec::new() };

            let event_ends = events.iter().map(|(end, _)| end);
            let ends: Vec<End> = guarantees.iter().flatten().chain(event_ends).copied().collect();
            let nothing_lacks = ends.iter().copied().all(holds_or_is_beyond_the_target);
            let each_guarantee_holds = guarantees.iter().all(|ends| ends.contains(&End::Holds));
            let connection_was_tried =
                events.is_empty() || events.contains(&(End::Holds, ConnectionOutcome::Works));
            let limit_is_met =
                !requires_rollout || events.get(1).is_some_and(|(end, _)| *end == End::Holds);
            let is_strict_enough = !strict || !ends.contains(&End::NoPowerCut);
            let kept_by_luck = is_lucky && events.iter().any(|(end, _)| *end == End::Holds);
            let needs_proof =
                strict || requires_rollout || matches!(stated_use, Some(Use::Queue | Use::Store));
            let use_is_met = !kept_by_luck || !needs_proof;
            let rows = [
                !ends.is_empty(),
                nothing_lacks,
                each_guarantee_holds,
                limit_is_met,
                use_is_met,
                !has_unread_redis,
                connection_was_tried,
                is_strict_enough,
            ];

            let ending = verdict.exit_with_required(strict, &required);
            prop_assert_eq!(ending.exit == Exit::Conformant, !rows.contains(&false), "{:?}", ending);
        }

        #[test]
        fn a_change_passes_exactly_if_each_edit_is_tested_without_effect_or_accepted(
            states in vec(any_edit(), 0..4),
            rollout_ran in any::<bool>(),
        ) {
            let run = |end| Verdict {
                scenarios: vec![event_row(Event::Rollout, end, ConnectionOutcome::Works)],
                ..Verdict::default()
            };
            let mut changes = Changes::default();
            let after = if rollout_ran { End::Holds } else { End::NoImage };
            changes.add("shop", &run(End::Holds), &run(after));
            let has_untested =
                states.iter().any(|state| matches!(state, EditState::NotTested { .. }));
            for state in states {
                changes.edits.push(AccountedEdit { system: None, subject: None, state });
            }

            let ending = changes.exit(false);
            let expected = if rollout_ran && !has_untested { Exit::Conformant } else { Exit::Undecided };
            prop_assert_eq!(ending.exit, expected, "{:?}", ending);
        }
    }
}
