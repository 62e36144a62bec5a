//! Judges all that a scenario has observed by the checks and rules of `verify PATH`, whatever its
//! steps asked for.

use crate::{
    base::assumption::Assumption,
    plan::spec::{Property, has_function},
    rules,
    scenario::steps::{Step, World, survival::judge, words},
    survival::{
        Event, Severity,
        check::check,
        observation::{Observation, Shard},
        result::{Symptom, SymptomKind},
        run::Plan,
    },
    verdicts::{
        doubt::Doubt,
        finding::{Basis, Finding},
    },
};
use cucumber::gherkin;
use std::{sync::Arc, time::Duration};

/// Completes the observation, and returns what it proves or cannot refute. These are warnings: no
/// step has failed by them.
pub(crate) async fn warnings_of_run(world: &mut World) -> Step<Vec<Finding>> {
    // The last step of such a scenario is this judgement.
    let is_judged = world.stage.case.tagged_event().is_some();
    if is_judged || world.engine.run.is_none() {
        return Ok(Vec::new());
    }
    let run = world.run().await?;
    let allows_loss = world.grounds.allows_loss || world.grounds.data_was_deleted;
    Box::pin(run.conclude(!allows_loss)).await?;
    judge::explain_crashes(world, &run).await?;
    let mut observation = run.observation.borrow().clone();
    world.stage.evidence().file("observation.json", serde_json::to_vec(&observation)?);
    let mut symptoms = symptoms_of(&mut observation, allows_loss);
    symptoms.retain(|symptom| {
        !is_allowed_loss(symptom, allows_loss) && !super::interventions::is_error_of_system(symptom)
    });

    // As in `verify PATH`, what does not matter for the use of this Redis is a hint.
    let (applications, config) = (world.stage.applications()?, &run.plan.config);
    let stated =
        world.stage.stated_use.or_else(|| config.stated_use(&run.plan.redis.server.id.workload));
    let plan = Plan {
        usage: Arc::new(applications.usage(&run.plan.redis, stated, !config.all_findings)),
        ..run.plan.clone()
    };
    let rules::Diagnosis { mut findings, race, .. } =
        world.diagnose(&plan, &observation, &symptoms).await;
    let race = race.filter(|_| !allows_loss && observation.shards.iter().any(has_writes));
    if let Some(id) = race {
        world.stage.assumed.add(Assumption::not_asked(
            format!("the other order of the race {id}"),
            "can lose writes",
        ));
    }
    findings.retain(|finding| {
        is_proven(finding, observation.stall.is_some()) || race == Some(finding.id.as_str())
    });
    // A variant overrides settings on purpose.
    let written = world.stage.written()?.hashes();
    if world.stage.case.subject.manifests().await.is_ok_and(|own| own.hashes() != written) {
        findings.retain(|finding| !rules::is_override(finding));
    }
    Ok(findings
        .into_iter()
        .map(|finding| Finding { severity: Severity::Warning, events: Vec::new(), ..finding })
        .collect())
}

/// What became of the writes of a scenario that ended early.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Writes {
    Kept,
    Lost(String),
    /// They could not be read back after a fault, or only a step that did not run could judge their
    /// loss.
    Unknown(Doubt),
}

/// A loss that the settings allow counts too if it exceeds the bound of a step that is left, or
/// `max_loss` for the name of its Redis.
pub(crate) async fn check_writes(
    world: &World,
    max_loss: impl Fn(&str) -> Option<Duration>,
) -> Writes {
    let Some(run) = world.engine.run.as_ref().filter(|run| run.has_faults()) else {
        return Writes::Kept;
    };
    let is_event = world.stage.case.tagged_event().is_some();
    let mut left = ChecksLeft::of(&world.stage.case.scenario.steps, world.step);
    // The team's code may have more checks than it got to.
    left.has_unknown |= world.has_inserted_steps();
    // The check of an event allows what the settings allow.
    left.has_unknown &= !is_event;
    left.follows_allowed_loss = world.grounds.allows_loss || world.grounds.data_was_deleted;
    left.tighten(max_loss(&run.plan.redis.server.id.workload.to_string()));
    if left.follows_allowed_loss && left.bound.is_none() && !left.has_unknown {
        return Writes::Kept;
    }
    let observed = || writes_of(run.observation.borrow().clone(), &left);
    let so_far = observed();
    // An event reads its writes back itself, and a second reading would replace a loss that is
    // known.
    if is_event || matches!(so_far, Writes::Lost(_) | Writes::Unknown(Doubt::UnjudgedLoss)) {
        return so_far;
    }
    let concluded = Box::pin(run.conclude(true)).await;
    match (observed(), concluded) {
        (Writes::Kept, Err(error)) => {
            tracing::debug!(%error, "the writes cannot be read back");
            Writes::Unknown(Doubt::UnreadAttempt)
        }
        (writes, _) => writes,
    }
}

/// What the checks that did not run say about lost writes.
#[derive(Default)]
struct ChecksLeft {
    /// The shortest time whose writes one of them allows to be lost.
    bound: Option<Duration>,
    /// One of them is not known to ignore a loss.
    has_unknown: bool,
    /// A step that ran has caused or allowed a loss, which cannot be told from a later one.
    follows_allowed_loss: bool,
    /// A step that ran may have written data that only these checks can read back.
    follows_own_writes: bool,
}

impl ChecksLeft {
    fn of(steps: &[gherkin::Step], first: usize) -> Self {
        let mut left = Self {
            follows_own_writes: steps.iter().take(first).any(may_write_own_data),
            ..Self::default()
        };
        let required = steps.iter().take_while(|step| !Property::BeginsRecommendations.is_of(step));
        let mut expects_total_loss = false;
        for step in required
            .skip(first)
            .filter(|step| step.ty == gherkin::StepType::Then || !has_function(step))
        {
            expects_total_loss |= Property::ChecksWrites.first_argument(step) == Some("all");
            // That step speaks only of the recorded writes.
            if expects_total_loss && !left.follows_own_writes {
                break;
            }
            let bound = bound_on_loss(step);
            left.tighten(bound.filter(|_| !expects_total_loss));
            left.has_unknown |= bound.is_none()
                && !Property::IgnoresData.is_of(step)
                && !Property::OnlyReads.is_of(step);
        }
        left
    }

    fn tighten(&mut self, bound: Option<Duration>) {
        self.bound = self.bound.into_iter().chain(bound).min();
    }
}

fn may_write_own_data(step: &gherkin::Step) -> bool {
    use Property::{InjectsFault, NeedsNodes, OnlyReads, OnlyWaits, RecordsWrites, StartsRedis};
    let is_known = [StartsRedis, InjectsFault, NeedsNodes, OnlyReads, OnlyWaits, RecordsWrites]
        .iter()
        .any(|known| known.is_of(step));
    let is_built_in_check = step.ty == gherkin::StepType::Then && has_function(step);
    Property::MayWrite.is_of(step) || !(is_known || is_built_in_check)
}

/// The time whose writes this step allows to be lost; `None` if it sets no bound.
fn bound_on_loss(step: &gherkin::Step) -> Option<Duration> {
    if Property::ChecksWrites.is_of(step) {
        return Some(Duration::ZERO);
    }
    Some(Property::LimitsLoss.first_argument(step)?.parse::<words::Duration>().ok()?.0)
}

/// It reads the writes themselves, because a loss that no setting prevents has no symptom.
fn loss_beyond(observation: &Observation, bound: Duration) -> Option<String> {
    let (earlier, lost_ms) = observation.loss();
    if earlier > 0 {
        return Some(format!("{earlier} acknowledged writes are lost"));
    }
    (Duration::from_millis(lost_ms) > bound)
        .then(|| format!("{lost_ms} ms of acknowledged writes are lost"))
}

fn writes_of(mut observation: Observation, left: &ChecksLeft) -> Writes {
    let mut losses =
        symptoms_of(&mut observation, false).into_iter().filter(|symptom| symptom.kind.is_loss());
    let against_settings =
        losses.find(|loss| loss.severity == Severity::Error).map(|loss| loss.text);
    match against_settings.or_else(|| loss_beyond(&observation, left.bound?)) {
        Some(_) if left.follows_allowed_loss => Writes::Unknown(Doubt::UnjudgedLoss),
        Some(loss) => Writes::Lost(loss),
        None if left.has_unknown && loss_beyond(&observation, Duration::ZERO).is_some() => {
            Writes::Unknown(Doubt::UnjudgedLoss)
        }
        None if observation
            .shards
            .iter()
            .any(|shard| has_writes(shard) && shard.read_back.is_none()) =>
        {
            Writes::Unknown(Doubt::UnreadAttempt)
        }
        None if left.has_unknown && left.follows_own_writes => {
            Writes::Unknown(Doubt::UnreadAttempt)
        }
        None => Writes::Kept,
    }
}

fn has_writes(shard: &Shard) -> bool {
    shard.acknowledged > 0 || !shard.writes.is_empty()
}

fn symptoms_of(observation: &mut Observation, allows_loss: bool) -> Vec<Symptom> {
    let mut symptoms = check(observation).symptoms;
    // A procedure is no event. It may end Redis without grace, so it must keep what a forced
    // deletion keeps.
    if observation.event.is_none() && !allows_loss {
        observation.event = Some(Event::PodForceDeleted);
        let is_due = |symptom: &Symptom| {
            matches!(symptom.kind, SymptomKind::Lost { .. }) && symptom.severity == Severity::Error
        };
        let losses: Vec<Symptom> = check(observation).symptoms.into_iter().filter(is_due).collect();
        observation.event = observation.event.filter(|_| !losses.is_empty());
        symptoms.extend(losses);
    }
    symptoms
}

/// Whether it is a loss that the scenario or the settings allow. The checker makes a warning of the
/// latter.
fn is_allowed_loss(symptom: &Symptom, scenario_allows_loss: bool) -> bool {
    symptom.kind.is_loss() && (scenario_allows_loss || symptom.severity == Severity::Warning)
}

/// Whether the run has shown it. A stall of the machine may have caused what no rule explains.
fn is_proven(finding: &Finding, has_stalled: bool) -> bool {
    let may_be_ours =
        finding.severity == Severity::Untested || has_stalled && rules::is_unexplained(finding);
    finding.basis == Basis::Observed && !finding.is_hint && !may_be_ours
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

    fn recorded(name: &str) -> Observation {
        let json =
            std::fs::read(format!("fixtures/survival/observations/{name}.json")).expect("recorded");
        serde_json::from_slice(&json).expect("an observation")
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
        let left = ChecksLeft { bound: seconds.map(Duration::from_secs), ..ChecksLeft::default() };
        let writes = writes_of(Observation { stall: Some("3 s".into()), ..recorded(name) }, &left);
        assert_eq!(matches!(writes, Writes::Lost(_)), is_lost);
        assert_eq!(writes == Writes::Kept, !is_lost);
    }

    #[rstest]
    #[case("no acknowledged writes are lost", Some(0))]
    #[case("every acknowledged write is still there", Some(0))]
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

    fn checks(texts: &str) -> ChecksLeft {
        ChecksLeft::of(
            &Vec::from_iter(texts.split("; ").map(|text| step(gherkin::StepType::Then, text))),
            0,
        )
    }

    #[rstest]
    #[case(1, Writes::Unknown(Doubt::UnreadAttempt))]
    #[case(2, Writes::Kept)]
    fn a_teams_own_writes_are_unread_until_its_check_has_run(
        #[case] stalled: usize,
        #[case] expected: Writes,
    ) {
        let steps = [
            step(gherkin::StepType::When, r#""SET basket tea" is sent to Redis"#),
            step(gherkin::StepType::When, "alice finds her basket"),
            step(gherkin::StepType::Then, "the outage lasts at most 10 seconds"),
        ];
        assert_eq!(
            writes_of(recorded("control-single.pod-deleted"), &ChecksLeft::of(&steps, stalled)),
            expected
        );
    }

    #[rstest]
    #[case(
        "no write is lost except the last ones to the old master",
        Writes::Unknown(Doubt::UnjudgedLoss)
    )]
    #[case("alice still has her basket", Writes::Unknown(Doubt::UnjudgedLoss))]
    #[case(
        "Redis recovers within 5 seconds; at most 60 seconds of acknowledged writes are lost",
        Writes::Kept
    )]
    fn a_loss_is_excused_only_if_each_check_is_known_to_allow_it(
        #[case] texts: &str,
        #[case] expected: Writes,
    ) {
        assert_eq!(
            writes_of(recorded("control-sentinel.master-isolated"), &checks(texts)),
            expected
        );
        assert_eq!(writes_of(recorded("control-single.pod-deleted"), &checks(texts)), Writes::Kept);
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
        let left = ChecksLeft::of(&texts.map(|text| step(gherkin::StepType::Then, text)), 1);
        assert_eq!(
            writes_of(recorded("control-single.pod-deleted"), &left),
            Writes::Unknown(Doubt::UnreadAttempt)
        );
    }

    #[test]
    fn an_earlier_allowed_loss_does_not_excuse_a_later_one() {
        let left =
            ChecksLeft { follows_allowed_loss: true, ..checks("no acknowledged writes are lost") };
        assert_eq!(
            writes_of(recorded("control-sentinel.master-isolated"), &left),
            Writes::Unknown(Doubt::UnjudgedLoss)
        );
    }

    #[test]
    fn writes_that_were_not_read_back_are_not_kept() {
        let mut observation = recorded("control-single.pod-deleted");
        observation.shards[0].read_back = None;
        assert_eq!(
            writes_of(observation, &ChecksLeft::default()),
            Writes::Unknown(Doubt::UnreadAttempt)
        );
    }

    #[test]
    fn a_prediction_a_hint_and_an_unknown_cause_after_a_stall_are_not_proven() {
        let observed =
            Finding::warning("replica-cannot-log-in", String::new(), String::new(), None);
        let unknown =
            Finding { id: crate::verdicts::rule_ids::CAUSE_UNKNOWN.into(), ..observed.clone() };
        assert!(
            is_proven(&observed, true) && is_proven(&unknown, false) && !is_proven(&unknown, true)
        );
        assert!(!is_proven(&Finding { basis: Basis::Predicted, ..observed.clone() }, false));
        assert!(!is_proven(&Finding { is_hint: true, ..observed }, false));
    }
}
