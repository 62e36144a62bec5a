//! Guarantees and their scenarios in JSON.

use super::{
    PlaceJson, each, finding::FindingJson, history::HistoryJson, milliseconds,
    survival::ScenarioSurvivalJson,
};
use crate::caveats::labelled_note;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    capability::Capability,
};
use redis_conformance_plan::{config_file::Exemption, spec::StepLine};
use redis_conformance_verdicts::{
    Cause, Guarantee, Outcome, PassedCheck, ScenarioResult, Standing, StepResult, qualifier,
};
use serde::Serialize;
use std::{ops::Not, path::Path};

/// Returns a scenario as the JSON report has it, for the file `result.json` of its evidence.
pub fn scenario_json(scenario: &ScenarioResult) -> serde_json::Value {
    serde_json::json!(ScenarioJson::from(scenario))
}

#[derive(Serialize)]
pub(super) struct GuaranteeJson<'a> {
    system: &'a str,
    feature: &'a str,
    id: &'a str,
    promise: &'a str,
    standing: Standing,
    scenarios: Vec<ScenarioJson<'a>>,
}

impl<'a> From<&'a Guarantee<'a>> for GuaranteeJson<'a> {
    fn from(guarantee: &'a Guarantee<'a>) -> Self {
        Self {
            system: guarantee.system,
            feature: guarantee.feature,
            id: &guarantee.id,
            promise: guarantee.promise,
            standing: guarantee.standing,
            scenarios: each(guarantee.scenarios.iter().copied()),
        }
    }
}

#[derive(Serialize)]
pub(super) struct ExemptionJson<'a> {
    system: &'a str,
    guarantee: &'a str,
    reason: &'a str,
    place: PlaceJson<'a>,
}

impl<'a> From<&'a Exemption> for ExemptionJson<'a> {
    fn from(Exemption { system, guarantee, reason, place }: &'a Exemption) -> Self {
        Self { system, guarantee, reason, place: place.into() }
    }
}

#[derive(Serialize)]
struct ScenarioJson<'a> {
    system: &'a str,
    feature: &'a str,
    guarantee: &'a str,
    promise: &'a str,
    scenario: &'a str,
    place: PlaceJson<'a>,
    repetition: usize,
    #[serde(flatten)]
    outcome: OutcomeJson<'a>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<CauseJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    title: Option<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    qualifiers: Vec<QualifierJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    assumed: Vec<AssumptionJson<'a>>,
    steps: Vec<StepJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    checks: Vec<CheckJson<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    step_lines: Vec<StepLineJson<'a>>,
    notes: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    findings: Vec<FindingJson<'a>>,
    manifests: Vec<PlaceJson<'a>>,
    fixtures: &'a [String],
    started_ms: f64,
    took_ms: f64,
    evidence: Option<&'a Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<HistoryJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    survival: Option<ScenarioSurvivalJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    retried: Option<&'a str>,
}

impl<'a> From<&'a ScenarioResult> for ScenarioJson<'a> {
    fn from(result: &'a ScenarioResult) -> Self {
        let mut findings = each(&result.findings);
        findings.extend(result.gap.map(|gap| FindingJson::for_gap(result, gap)));

        // Assumptions that differ only in their text may give the same qualifier.
        let mut qualifiers = Vec::new();
        for qualifier in result.qualifiers.iter().map(QualifierJson::from) {
            if !qualifiers.contains(&qualifier) {
                qualifiers.push(qualifier);
            }
        }

        Self {
            system: &result.system,
            feature: &result.feature,
            guarantee: &result.guarantee,
            promise: &result.promise,
            scenario: &result.scenario,
            place: (&result.place).into(),
            repetition: result.repetition,
            outcome: result.into(),
            cause: result.cause.as_ref().map(Into::into),
            title: result.stated_title.as_deref(),
            qualifiers,
            assumed: each(&result.assumed),
            steps: each(&result.steps),
            checks: each(&result.checks),
            step_lines: each(&result.step_lines),
            notes: result.notes.iter().map(labelled_note).collect(),
            findings,
            manifests: each(&result.manifests),
            fixtures: &result.fixtures,
            started_ms: milliseconds(result.started),
            took_ms: milliseconds(result.took),
            evidence: result.evidence.as_deref(),
            history: result.history.as_deref().map(Into::into),
            survival: result.survival.as_deref().map(Into::into),
            retried: result.retried.as_deref(),
        }
    }
}

#[derive(Serialize)]
#[serde(tag = "outcome", rename_all = "kebab-case")]
enum OutcomeJson<'a> {
    Passed,
    Failed { step: &'a str, message: String },
    Unsupported { capability: &'a Capability, reason: &'a str },
    Skipped { reason: &'a str },
    Broken { step: &'a str, message: &'a str },
}

impl<'a> From<&'a ScenarioResult> for OutcomeJson<'a> {
    fn from(result: &'a ScenarioResult) -> Self {
        match &result.outcome {
            Outcome::Passed => Self::Passed,
            Outcome::Failed { step, .. } => {
                Self::Failed { step, message: result.labelled_message() }
            }
            Outcome::Unsupported { capability, reason } => Self::Unsupported { capability, reason },
            Outcome::Skipped { reason } => Self::Skipped { reason },
            Outcome::Broken { step, message } => Self::Broken { step, message },
        }
    }
}

#[derive(Serialize)]
struct CauseJson<'a> {
    text: &'a str,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    last_words: &'a [String],
    #[serde(skip_serializing_if = "Not::not")]
    absent: bool,
}

impl<'a> From<&'a Cause> for CauseJson<'a> {
    fn from(cause: &'a Cause) -> Self {
        Self { text: &cause.text, last_words: &cause.last_words, absent: cause.absent }
    }
}

#[derive(PartialEq, Serialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
enum QualifierJson<'a> {
    NotAsked { member: &'a str, reason: &'a str },
    Added { what: &'a str },
    Changed { what: &'a str },
    WithoutContainer { container: &'a str },
    RepairedCopy,
    Shortened { by: &'a str },
    Assumed { phrase: String, reason: &'a str },
}

impl<'a> From<&'a Assumption> for QualifierJson<'a> {
    fn from(assumption: &'a Assumption) -> Self {
        let Assumption { subject, text: reason, .. } = assumption;
        match assumption.kind {
            _ if qualifier::is_not_asked(assumption) => Self::NotAsked { member: subject, reason },
            AssumptionKind::Added => Self::Added { what: subject },
            AssumptionKind::Removed => Self::Changed { what: subject },
            AssumptionKind::WithoutContainer => Self::WithoutContainer { container: subject },
            AssumptionKind::RepairedCopy => Self::RepairedCopy,
            AssumptionKind::Shortened => Self::Shortened { by: subject },
            _ => Self::Assumed { phrase: qualifier::summary(assumption), reason },
        }
    }
}

#[derive(Serialize)]
struct AssumptionJson<'a> {
    kind: AssumptionKind,
    subject: &'a str,
    text: &'a str,
    effect: VerdictEffect,
    topic: VerdictTopic,
}

impl<'a> From<&'a Assumption> for AssumptionJson<'a> {
    fn from(Assumption { kind, subject, text, effect, topic }: &'a Assumption) -> Self {
        Self { kind: *kind, subject, text, effect: *effect, topic: *topic }
    }
}

#[derive(Serialize)]
struct StepJson<'a> {
    text: &'a str,
    took_ms: f64,
}

impl<'a> From<&'a StepResult> for StepJson<'a> {
    fn from(step: &'a StepResult) -> Self {
        Self { text: &step.text, took_ms: milliseconds(step.took) }
    }
}

#[derive(Serialize)]
struct CheckJson<'a> {
    step: usize,
    saw: &'a str,
}

impl<'a> From<&'a PassedCheck> for CheckJson<'a> {
    fn from(check: &'a PassedCheck) -> Self {
        Self { step: check.step, saw: &check.saw }
    }
}

#[derive(Serialize)]
struct StepLineJson<'a> {
    keyword: &'a str,
    text: &'a str,
    place: PlaceJson<'a>,
}

impl<'a> From<&'a StepLine> for StepLineJson<'a> {
    fn from(StepLine { keyword, text, place }: &'a StepLine) -> Self {
        Self { keyword, text, place: place.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::NoteKind;
    use serde_json::json;

    #[test]
    fn a_blocked_scenario_has_a_prefix_and_a_finding() {
        let failed = Outcome::Failed { step: String::new(), message: "no pod\nat all".into() };
        let mut scenario = ScenarioResult::sample("A-1", failed);
        scenario.mark_blocked();

        let written = scenario_json(&scenario);
        assert_eq!(written["message"], "blocked: no pod\nat all");
        assert_eq!(
            written["findings"].to_string(),
            r#"[{"id":"not-tested","severity":"untested","basis":"observed","text":"no pod","subject":"A-1","events":[],"gap":"blocked"}]"#
        );
    }

    #[test]
    fn assumptions_become_qualifiers_each_once() {
        let helps = |kind, text| Assumption::new(kind, VerdictEffect::Helps, "a", text);
        let mut scenario = ScenarioResult::sample("A-1", Outcome::Passed);
        scenario.add_qualifiers(vec![
            helps(AssumptionKind::Added, "here"),
            helps(AssumptionKind::Added, "there"),
            helps(AssumptionKind::Removed, "why"),
            helps(AssumptionKind::WithoutContainer, "why"),
            helps(AssumptionKind::RepairedCopy, "why"),
            helps(AssumptionKind::Shortened, "why"),
            helps(AssumptionKind::Ignored, "why"),
            Assumption::left_out("b".into(), "is down"),
        ]);

        let written = scenario_json(&scenario);
        assert_eq!(
            written["qualifiers"],
            json!([
                {"kind": "added", "what": "a"},
                {"kind": "changed", "what": "a"},
                {"kind": "without-container", "container": "a"},
                {"kind": "repaired-copy"},
                {"kind": "shortened", "by": "a"},
                {"kind": "assumed", "phrase": "ignoring a", "reason": "why"},
                {"kind": "not-asked", "member": "b", "reason": "b is down"},
            ])
        );
        let gap = &written["findings"][0];
        assert_eq!([&gap["gap"], &gap["text"]], ["in-part", "b is down"]);
    }

    #[rstest::rstest]
    #[case(NoteKind::Observation, "a")]
    #[case(NoteKind::Refutation, "refuted as written: a")]
    #[case(NoteKind::Departure, "our example departs from the document: a")]
    fn a_note_begins_with_the_label_of_its_kind(#[case] kind: NoteKind, #[case] written: &str) {
        let mut scenario = ScenarioResult::sample("A-1", Outcome::Passed);
        scenario.notes.push(kind.note("a"));
        assert_eq!(scenario_json(&scenario)["notes"], json!([written]));
    }
}
