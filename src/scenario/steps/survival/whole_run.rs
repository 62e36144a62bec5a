//! Judges all that a scenario has observed by the checks and rules of `verify PATH`, whatever its steps asked for.

use crate::{
    rules,
    scenario::steps::{Step, World, survival::judge},
    survival::{
        Event, Severity,
        check::check,
        observation::Observation,
        result::{Symptom, SymptomKind},
        run::Plan,
    },
    verdicts::finding::{Basis, Finding},
};
use std::sync::Arc;

/// Completes the observation, and returns what it proves to be wrong. These are warnings: no step has failed by them.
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
    symptoms.retain(|symptom| !is_allowed_loss(symptom, allows_loss));

    // As in `verify PATH`, what does not matter for the use of this Redis is a hint.
    let (applications, config) = (world.stage.applications()?, &run.plan.config);
    let stated = world.stage.stated_use.or_else(|| config.stated_use(&run.plan.redis.server.id.workload));
    let plan = Plan { usage: Arc::new(applications.usage(&run.plan.redis, stated, !config.all_findings)), ..run.plan.clone() };
    let mut findings = world.diagnose(&plan, &observation, &symptoms).await.findings;
    findings.retain(|finding| is_proven(finding, observation.stall.is_some()));
    // A variant overrides settings on purpose.
    let written = world.stage.written()?.hashes();
    if world.stage.case.subject.manifests().await.is_ok_and(|own| own.hashes() != written) {
        findings.retain(|finding| !rules::is_override(finding));
    }
    Ok(findings.into_iter().map(|finding| Finding { severity: Severity::Warning, events: Vec::new(), ..finding }).collect())
}

/// The writes that a scenario has lost which ended early. If `limits_loss` holds for the name of its Redis, a loss that the
/// settings allow counts too.
pub(crate) async fn lost_writes(world: &World, limits_loss: impl Fn(&str) -> bool) -> Option<String> {
    let run = world.engine.run.as_ref()?;
    if world.grounds.allows_loss || world.grounds.data_was_deleted {
        return None;
    }
    // An event has read its writes back itself.
    if world.stage.case.tagged_event().is_none()
        && let Err(error) = Box::pin(run.conclude(true)).await
    {
        tracing::debug!(%error, "the writes cannot be read back, so only the losses that the steps saw are known");
    }
    let symptoms = symptoms_of(&mut run.observation.borrow().clone(), false);
    let is_strict = limits_loss(&run.plan.redis.server.id.workload.to_string());
    let mut losses = symptoms.into_iter().filter(|symptom| symptom.kind.is_loss());
    losses.find(|loss| is_strict || loss.severity == Severity::Error).map(|loss| loss.text)
}

fn symptoms_of(observation: &mut Observation, allows_loss: bool) -> Vec<Symptom> {
    let mut symptoms = check(observation).symptoms;
    // A procedure is no event. It may end Redis without grace, so it must keep what a forced deletion keeps.
    if observation.event.is_none() && !allows_loss {
        observation.event = Some(Event::PodForceDeleted);
        let is_due = |symptom: &Symptom| matches!(symptom.kind, SymptomKind::Lost { .. }) && symptom.severity == Severity::Error;
        let losses: Vec<Symptom> = check(observation).symptoms.into_iter().filter(is_due).collect();
        observation.event = observation.event.filter(|_| !losses.is_empty());
        symptoms.extend(losses);
    }
    symptoms
}

/// Whether it is a loss that the scenario or the settings allow. The checker makes a warning of the latter.
fn is_allowed_loss(symptom: &Symptom, scenario_allows_loss: bool) -> bool {
    symptom.kind.is_loss() && (scenario_allows_loss || symptom.severity == Severity::Warning)
}

/// Whether the run has shown it. A stall of the machine may have caused what no rule explains.
fn is_proven(finding: &Finding, has_stalled: bool) -> bool {
    let may_be_ours = finding.severity == Severity::Untested || has_stalled && rules::is_unexplained(finding);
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
    fn only_an_allowed_loss_is_clean(#[case] kind: SymptomKind, #[case] severity: Severity, #[case] by_step: bool, #[case] clean: bool) {
        assert_eq!(is_allowed_loss(&Symptom { kind, severity, text: String::new() }, by_step), clean);
    }

    #[test]
    fn a_prediction_a_hint_and_an_unknown_cause_after_a_stall_are_not_proven() {
        let observed = Finding::warning("replica-cannot-log-in", String::new(), String::new(), None);
        let unknown = Finding { id: crate::verdicts::rule_ids::CAUSE_UNKNOWN.into(), ..observed.clone() };
        assert!(is_proven(&observed, true) && is_proven(&unknown, false) && !is_proven(&unknown, true));
        assert!(!is_proven(&Finding { basis: Basis::Predicted, ..observed.clone() }, false));
        assert!(!is_proven(&Finding { is_hint: true, ..observed }, false));
    }
}
