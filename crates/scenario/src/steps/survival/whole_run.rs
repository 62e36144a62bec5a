//! Judges everything that was observed during a scenario, beyond the checks that its steps make.
//!
//! [`conclude_and_collect_warnings`] applies the checks and rules of `verify PATH` and returns
//! warnings. [`check_writes`] decides whether a scenario that ended early has lost writes.
//!
//! A bound is the time span of writes that may be lost.

use crate::steps::{
    StepResult, World,
    survival::{deploy, judge, traffic},
    words,
};
use cucumber::gherkin;
use redis_conformance_base::assumption::Assumption;
use redis_conformance_observation::{
    check::check,
    events::Event,
    observation::{EventObservation, ShardRecord},
    result::{Severity, Symptom, SymptomKind},
};
use redis_conformance_plan::spec::{Property, has_step_function};
use redis_conformance_rules as rules;
use redis_conformance_survival::run::scenario;
use redis_conformance_verdicts::{
    doubt::Doubt,
    finding::{Basis, Finding},
};
use std::time::Duration;

/// Completes the observation, and returns the findings that it proves or cannot refute. They are
/// all warnings, because none of them has made a step fail.
pub(crate) async fn conclude_and_collect_warnings(world: &mut World) -> StepResult<Vec<Finding>> {
    // A scenario that is tagged with an event makes this judgement in its last step.
    let is_judged = world.stage.case.tagged_event().is_some();
    if is_judged || world.engine.run.is_none() {
        return Ok(Vec::new());
    }

    let run = world.get_or_start_run().await?;
    let allows_loss = world.premises.allows_loss || world.premises.data_was_deleted;
    let reads_writes_back = !allows_loss;
    Box::pin(scenario::conclude(&run, reads_writes_back)).await?;
    // This adds the reasons for any crashes to the observation, where the rules read them.
    judge::record_crash_causes(world, &run).await?;
    let mut observation = (*run.observation()).clone();
    world.stage.evidence().file("observation.json", serde_json::to_vec(&observation)?);

    let mut symptoms = find_symptoms(&mut observation, allows_loss);
    symptoms.retain(|symptom| {
        !is_allowed_loss(symptom, allows_loss)
            && !super::interventions::is_system_wide_error(symptom)
    });
    let plan = deploy::plan_with_usage(world, &run)?;
    let rules::ObservationDiagnosis { mut findings, race, .. } =
        world.diagnose(&plan, &observation, &symptoms).await;

    // `race` is the id of a finding about a race that can lose writes, depending on which side
    // wins. The run has seen only one order, so the other is recorded as not checked. The finding
    // is kept although it is not proven.
    let has_writes_to_keep = !allows_loss && observation.shards.iter().any(has_writes);
    let race = if has_writes_to_keep { race } else { None };
    if let Some(id) = race {
        world.stage.assumptions.add(Assumption::left_out(
            format!("the other order of the race {id}"),
            "can lose writes",
        ));
    }
    findings.retain(|finding| {
        is_proven(finding, observation.stall.is_some()) || race == Some(finding.id.as_str())
    });

    // A scenario may run on a variant, a changed copy of the manifests, whose `--appendonly yes`
    // overrides the config file on purpose. A finding that a setting is overridden is noise then.
    let scenario_hashes = world.stage.written_manifests()?.hashes();
    let original = world.stage.case.subject.manifests().await;
    let is_variant = original.is_ok_and(|original| original.hashes() != scenario_hashes);
    if is_variant {
        findings.retain(|finding| !rules::is_override(finding));
    }

    Ok(findings
        .into_iter()
        .map(|finding| Finding { severity: Severity::Warning, events: Vec::new(), ..finding })
        .collect())
}

/// The outcome for the writes of a scenario that ended early.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum WritesOutcome {
    Kept,
    /// The text says how many are lost.
    Lost(String),
    /// They could not be read back after a fault, or only a step that did not run could judge their
    /// loss.
    Unknown(Doubt),
}

/// Decides whether a scenario that ended early has lost writes.
///
/// A loss that the Redis settings allow counts too if it exceeds the bound of a step that did not
/// run, or the bound that `max_loss` returns for the name of the Redis workload.
pub(crate) async fn check_writes(
    world: &World,
    max_loss: impl Fn(&str) -> Option<Duration>,
) -> WritesOutcome {
    let Some(run) = world.engine.run.as_ref().filter(|run| run.has_faults()) else {
        return WritesOutcome::Kept;
    };
    let is_event = world.stage.case.tagged_event().is_some();

    let mut remaining =
        RemainingChecks::from_steps(&world.stage.case.scenario.steps, world.step_index);
    if is_event {
        // The remaining check of an event is known after all: it allows every loss that the
        // settings allow.
        remaining.may_fail_on_any_loss = false;
    } else if world.has_inserted_steps() {
        // A step that the user wrote in Rust may have further checks, which the feature does not
        // list.
        remaining.may_fail_on_any_loss = true;
    }
    remaining.follows_allowed_loss = world.premises.allows_loss || world.premises.data_was_deleted;
    remaining.tighten(max_loss(&run.plan.redis.server.id.workload.to_string()));

    let may_forbid_loss = remaining.bound.is_some() || remaining.may_fail_on_any_loss;
    if remaining.follows_allowed_loss && !may_forbid_loss {
        return WritesOutcome::Kept;
    }

    // An event reads its writes back itself, and a second reading would replace a loss that is
    // already known.
    let outcome_so_far = judge_writes((*run.observation()).clone(), &remaining);
    let has_known_loss = matches!(
        outcome_so_far,
        WritesOutcome::Lost(_) | WritesOutcome::Unknown(Doubt::UnjudgedLoss)
    );
    if is_event || has_known_loss {
        return outcome_so_far;
    }

    let reads_writes_back = true;
    let read_back = Box::pin(scenario::conclude(run, reads_writes_back)).await;
    let outcome = judge_writes((*run.observation()).clone(), &remaining);
    if outcome == WritesOutcome::Kept
        && let Err(error) = read_back
    {
        tracing::debug!(%error, "the writes cannot be read back");
        return WritesOutcome::Unknown(Doubt::UnreadAttempt);
    }
    let has_unread_requests = traffic::require_complete_read_back(world, run).is_err();
    if outcome == WritesOutcome::Kept && may_forbid_loss && has_unread_requests {
        return WritesOutcome::Unknown(Doubt::UnreadAttempt);
    }
    outcome
}

/// The checks of a scenario that did not run because it ended early, and the loss of writes that
/// they would have tolerated.
#[derive(Default)]
struct RemainingChecks {
    /// The strictest bound on the time span of lost writes; `None` if no check sets one.
    bound: Option<Duration>,
    /// Whether one of the checks sets no bound, but might still fail on a loss.
    /// `the answer is "42"` is such a check, because the key that it reads may be lost.
    may_fail_on_any_loss: bool,
    /// Whether a step that ran has caused or allowed a loss, for example by deleting the data. A
    /// later loss looks the same as that one.
    follows_allowed_loss: bool,
    /// Whether a step that ran may have written data of its own, for example with `SET`. The test
    /// clients have no record of that data, so only the remaining checks could have read it back.
    follows_unrecorded_writes: bool,
}

impl RemainingChecks {
    /// Collects the checks from the step at index `first_remaining` on. Steps that are only
    /// recommended are left out.
    fn from_steps(steps: &[gherkin::Step], first_remaining: usize) -> Self {
        let mut remaining = Self {
            follows_unrecorded_writes: steps.iter().take(first_remaining).any(may_write_own_data),
            ..Self::default()
        };
        let required_steps =
            steps.iter().take_while(|step| !Property::BeginsRecommendations.applies_to(step));
        let checks = required_steps
            .skip(first_remaining)
            .filter(|step| step.ty == gherkin::StepType::Then || !has_step_function(step));

        let mut expects_total_loss = false;
        for step in checks {
            expects_total_loss |= Property::ChecksWrites.first_argument(step) == Some("all");
            // After "all acknowledged writes are lost", later checks cannot forbid a loss. But that
            // step covers only the test clients. If the scenario has written data of its own, a
            // later check may still need that data.
            if expects_total_loss && !remaining.follows_unrecorded_writes {
                break;
            }

            let bound = bound_on_loss(step);
            if !expects_total_loss {
                remaining.tighten(bound);
            }

            let ignores_loss =
                Property::IgnoresData.applies_to(step) || Property::OnlyReads.applies_to(step);
            if bound.is_none() && !ignores_loss {
                remaining.may_fail_on_any_loss = true;
            }
        }
        remaining
    }

    /// Keeps the stricter of the current bound and this one.
    fn tighten(&mut self, bound: Option<Duration>) {
        let Some(bound) = bound else { return };
        self.bound = Some(self.bound.map_or(bound, |current| current.min(bound)));
    }
}

/// Whether the step may write data that the test clients do not record. A step is assumed to do so
/// unless it is known not to.
fn may_write_own_data(step: &gherkin::Step) -> bool {
    use Property::{InjectsFault, NeedsNodes, OnlyReads, OnlyWaits, RecordsWrites, StartsRedis};
    let has_harmless_property =
        [StartsRedis, InjectsFault, NeedsNodes, OnlyReads, OnlyWaits, RecordsWrites]
            .iter()
            .any(|property| property.applies_to(step));
    let is_built_in_check = step.ty == gherkin::StepType::Then && has_step_function(step);
    let is_known_to_be_harmless = has_harmless_property || is_built_in_check;
    Property::MayWrite.applies_to(step) || !is_known_to_be_harmless
}

/// Returns the time span of writes that this step allows to be lost; `None` if it sets no bound.
fn bound_on_loss(step: &gherkin::Step) -> Option<Duration> {
    if Property::ChecksWrites.applies_to(step) {
        return Some(Duration::ZERO);
    }
    let argument = Property::LimitsLoss.first_argument(step)?;
    let words::Duration(bound) = argument.parse::<words::Duration>().ok()?;
    Some(bound)
}

/// Describes the loss if it exceeds the bound.
///
/// This reads the writes themselves and not the symptoms, because a loss that the Redis settings do
/// not promise to prevent has no symptom.
fn loss_beyond(observation: &EventObservation, bound: Duration) -> Option<String> {
    if !observation.has_lost_more_than(bound) {
        return None;
    }
    Some(match observation.lost_before_faults() {
        0 => format!("{} ms of acknowledged writes are lost", observation.lost_period_ms()),
        count => format!("{count} acknowledged writes are lost"),
    })
}

/// Judges the writes that the observation has recorded, by the Redis settings and by the checks
/// that did not run.
fn judge_writes(mut observation: EventObservation, remaining: &RemainingChecks) -> WritesOutcome {
    let allows_loss = false;
    let loss_against_settings = find_symptoms(&mut observation, allows_loss)
        .into_iter()
        .find(|symptom| symptom.kind.is_loss() && symptom.severity == Severity::Error)
        .map(|symptom| symptom.text);
    let forbidden_loss =
        loss_against_settings.or_else(|| loss_beyond(&observation, remaining.bound?));
    if let Some(loss) = forbidden_loss {
        if remaining.follows_allowed_loss {
            return WritesOutcome::Unknown(Doubt::UnjudgedLoss);
        }
        return WritesOutcome::Lost(loss);
    }

    if remaining.may_fail_on_any_loss && observation.has_lost_more_than(Duration::ZERO) {
        return WritesOutcome::Unknown(Doubt::UnjudgedLoss);
    }

    let has_unread_shard =
        observation.shards.iter().any(|shard| has_writes(shard) && shard.read_back.is_none());
    let has_unread_own_writes =
        remaining.may_fail_on_any_loss && remaining.follows_unrecorded_writes;
    if has_unread_shard || has_unread_own_writes {
        return WritesOutcome::Unknown(Doubt::UnreadAttempt);
    }
    WritesOutcome::Kept
}

fn has_writes(shard: &ShardRecord) -> bool {
    shard.acknowledged > 0 || !shard.writes.is_empty()
}

/// Returns the symptoms of the observation, and may change its `event`.
///
/// A scenario without an event is also checked as if its pod had been force-deleted, unless it
/// allows a loss. If that shows lost writes, `observation.event` stays set to that event, so that
/// the rules can explain the loss.
fn find_symptoms(observation: &mut EventObservation, allows_loss: bool) -> Vec<Symptom> {
    let mut symptoms = check(observation).symptoms;
    if observation.event.is_some() || allows_loss {
        return symptoms;
    }

    // A procedure from a runbook, such as a restart with `kubectl`, is not an event. It may end
    // Redis without a grace period, so it must keep the writes that a forced deletion keeps.
    observation.event = Some(Event::PodForceDeleted);
    let mut losses = check(observation).symptoms;
    losses.retain(|symptom| {
        matches!(symptom.kind, SymptomKind::Lost { .. }) && symptom.severity == Severity::Error
    });
    if losses.is_empty() {
        observation.event = None;
    }

    symptoms.extend(losses);
    symptoms
}

/// Whether the symptom is a loss that the scenario or the Redis settings allow. The checker reports
/// the latter as a warning.
fn is_allowed_loss(symptom: &Symptom, scenario_allows_loss: bool) -> bool {
    symptom.kind.is_loss() && (scenario_allows_loss || symptom.severity == Severity::Warning)
}

/// Whether the run has proven the finding. One that no rule explains is not proven if the machine
/// stalled, because the stall may have caused it.
fn is_proven(finding: &Finding, has_stalled: bool) -> bool {
    let may_be_due_to_stall = has_stalled && rules::is_unexplained(finding);
    let may_be_due_to_test = finding.severity == Severity::Untested || may_be_due_to_stall;
    finding.basis == Basis::Observed && !finding.is_hint && !may_be_due_to_test
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::promised_and_lost(SymptomKind::Lost { shard: 0 }, Severity::Error, false, false)]
    #[case::expected_by_a_step(SymptomKind::Lost { shard: 0 }, Severity::Error, true, true)]
    #[case::allowed_by_the_settings(SymptomKind::Lost { shard: 0 }, Severity::Warning, false, true)]
    #[case::no_loss(SymptomKind::ReadOnlyService { sample: 0 }, Severity::Warning, true, false)]
    fn only_an_allowed_loss_is_clean(
        #[case] kind: SymptomKind,
        #[case] severity: Severity,
        #[case] by_step: bool,
        #[case] clean: bool,
    ) {
        assert_eq!(
            is_allowed_loss(&Symptom { kind, severity, text: String::new() }, by_step),
            clean
        );
    }

    fn recorded(name: &str) -> EventObservation {
        let json =
            redis_conformance_testing::read(format!("fixtures/survival/observations/{name}.json"));
        serde_json::from_str(&json).expect("an observation")
    }

    #[rstest]
    #[case::kept("control-single.pod-deleted", Some(0), false)]
    #[case::promised("init-deletes-snapshot.pod-deleted", None, true)]
    #[case::not_promised("same-reason.node-rebooted", None, false)]
    #[case::limited("same-reason.node-rebooted", Some(60), true)]
    #[case::allowed_only_by_the_settings("control-sentinel.master-isolated", Some(0), true)]
    #[case::within_the_bound("control-sentinel.master-isolated", Some(60), false)]
    fn a_stall_hides_no_loss(
        #[case] name: &str,
        #[case] seconds: Option<u64>,
        #[case] is_lost: bool,
    ) {
        let left = RemainingChecks {
            bound: seconds.map(Duration::from_secs),
            ..RemainingChecks::default()
        };
        let writes =
            judge_writes(EventObservation { stall: Some("3 s".into()), ..recorded(name) }, &left);
        assert_eq!(matches!(writes, WritesOutcome::Lost(_)), is_lost);
        assert_eq!(writes == WritesOutcome::Kept, !is_lost);
    }

    #[rstest]
    #[case("no acknowledged writes are lost", Some(0))]
    #[case("master and replicas have every acknowledged write", Some(0))]
    #[case("no write that was acknowledged before or during the event is lost", Some(0))]
    #[case("at most 2 seconds of acknowledged writes are lost", Some(2))]
    #[case("all acknowledged writes are lost", None)]
    #[case("Redis recovers within 5 seconds", None)]
    #[case(
        "at most 2 seconds of acknowledged writes are lost; no acknowledged writes are lost",
        Some(0)
    )]
    #[case("the rest is only recommended; no acknowledged writes are lost", None)]
    fn a_step_that_did_not_run_bounds_the_loss(#[case] texts: &str, #[case] seconds: Option<u64>) {
        assert_eq!(checks(texts).bound, seconds.map(Duration::from_secs));
    }

    fn step(keyword: gherkin::StepType, text: &str) -> gherkin::Step {
        gherkin::Step::builder().keyword(String::new()).ty(keyword).value(text.into()).build()
    }

    fn checks(texts: &str) -> RemainingChecks {
        RemainingChecks::from_steps(
            &Vec::from_iter(texts.split("; ").map(|text| step(gherkin::StepType::Then, text))),
            0,
        )
    }

    #[rstest]
    #[case(1, WritesOutcome::Unknown(Doubt::UnreadAttempt))]
    #[case(2, WritesOutcome::Kept)]
    fn a_teams_own_writes_are_unread_until_its_check_has_run(
        #[case] stalled: usize,
        #[case] expected: WritesOutcome,
    ) {
        let steps = [
            step(gherkin::StepType::When, r#""SET basket tea" is sent to Redis"#),
            step(gherkin::StepType::When, "alice finds her basket"),
            step(gherkin::StepType::Then, "the outage lasts at most 10 seconds"),
        ];
        assert_eq!(
            judge_writes(
                recorded("control-single.pod-deleted"),
                &RemainingChecks::from_steps(&steps, stalled)
            ),
            expected
        );
    }

    #[rstest]
    #[case(
        "no write is lost except the last ones to the old master",
        WritesOutcome::Unknown(Doubt::UnjudgedLoss)
    )]
    #[case("alice still has her basket", WritesOutcome::Unknown(Doubt::UnjudgedLoss))]
    #[case(
        "Redis recovers within 5 seconds; at most 60 seconds of acknowledged writes are lost",
        WritesOutcome::Kept
    )]
    fn a_loss_is_excused_only_if_each_check_is_known_to_allow_it(
        #[case] texts: &str,
        #[case] expected: WritesOutcome,
    ) {
        assert_eq!(
            judge_writes(recorded("control-sentinel.master-isolated"), &checks(texts)),
            expected
        );
        assert_eq!(
            judge_writes(recorded("control-single.pod-deleted"), &checks(texts)),
            WritesOutcome::Kept
        );
    }

    #[rstest]
    #[case("Redis runs", false)]
    #[case("clients keep writing keys", false)]
    #[case(r#"the tenant "a" is registered at the "postgres" server"#, true)]
    fn a_step_may_write_data_unless_it_is_known(#[case] text: &str, #[case] expected: bool) {
        assert_eq!(may_write_own_data(&step(gherkin::StepType::Given, text)), expected);
    }

    #[rstest]
    fn a_write_of_a_check_is_unread_too(
        #[values("Redis recovers within 5 seconds", "all acknowledged writes are lost")]
        stalled: &str,
    ) {
        let texts =
            [r#"Redis answers "SET a 1" with "OK""#, stalled, r#"Redis answers "GET a" with "1""#];
        let left =
            RemainingChecks::from_steps(&texts.map(|text| step(gherkin::StepType::Then, text)), 1);
        assert_eq!(
            judge_writes(recorded("control-single.pod-deleted"), &left),
            WritesOutcome::Unknown(Doubt::UnreadAttempt)
        );
    }

    #[test]
    fn an_earlier_allowed_loss_does_not_excuse_a_later_one() {
        let left = RemainingChecks {
            follows_allowed_loss: true,
            ..checks("no acknowledged writes are lost")
        };
        assert_eq!(
            judge_writes(recorded("control-sentinel.master-isolated"), &left),
            WritesOutcome::Unknown(Doubt::UnjudgedLoss)
        );
    }

    #[test]
    fn writes_that_were_not_read_back_are_not_kept() {
        let mut observation = recorded("control-single.pod-deleted");
        observation.shards[0].read_back = None;
        assert_eq!(
            judge_writes(observation, &RemainingChecks::default()),
            WritesOutcome::Unknown(Doubt::UnreadAttempt)
        );
    }

    #[test]
    fn a_prediction_a_hint_and_an_unknown_cause_after_a_stall_are_not_proven() {
        let observed =
            Finding::warning("replica-cannot-log-in", String::new(), String::new(), None);
        let unknown = Finding {
            id: redis_conformance_verdicts::rule_ids::CAUSE_UNKNOWN.into(),
            ..observed.clone()
        };
        assert!(
            is_proven(&observed, true) && is_proven(&unknown, false) && !is_proven(&unknown, true)
        );
        assert!(!is_proven(&Finding { basis: Basis::Predicted, ..observed.clone() }, false));
        assert!(!is_proven(&Finding { is_hint: true, ..observed }, false));
    }
}
