//! The JSON report of `mutate`.

use super::{
    ExitJson, each,
    finding::FindingJson,
    milliseconds, render_report,
    scenario::{ExemptionJson, GuaranteeJson},
    whole_milliseconds,
};
use redis_conformance_verdicts::{
    Fate,
    mistakes::{
        ChallengedGuarantee, MistakeAttempt, MistakeFate, MistakeResult, MutationRun, Proof,
        Reaction,
    },
};
use serde::Serialize;
use std::time::Duration;

/// Renders the mutants and the general mistakes, with the target on which they ran.
pub fn mutation_run_json(run: &MutationRun, target: &str, took: Duration, version: &str) -> String {
    let MutationRun { mutation, mistakes, .. } = run;
    let baseline = mutation.baseline.guarantees();
    let has_own_system = !mistakes.systems.is_empty();

    let report = MutateJson {
        target,
        took_ms: whole_milliseconds(took),
        exit: run.exit().into(),
        interrupted: mutation.interrupted,
        baseline: each(&baseline),
        mutants: mutants(run),
        guarantees: has_own_system.then(|| each(&mistakes.guarantees)),
        mistakes: has_own_system.then(|| each(&mistakes.results)),
        exemptions: each(&mutation.baseline.exemptions),
    };
    render_report(version, report)
}

#[derive(Serialize)]
struct MutateJson<'a> {
    target: &'a str,
    took_ms: u64,
    exit: ExitJson,
    interrupted: bool,
    baseline: Vec<GuaranteeJson<'a>>,
    mutants: Vec<MutantJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    guarantees: Option<Vec<ChallengedJson<'a>>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    mistakes: Option<Vec<MistakeJson<'a>>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    exemptions: Vec<ExemptionJson<'a>>,
}

#[derive(Serialize)]
struct MutantJson<'a> {
    system: &'a str,
    mutant: &'a str,
    guarantee: &'a str,
    change: &'a str,
    #[serde(flatten, with = "MutantFateJson")]
    fate: &'a Fate,
    took_ms: f64,
    #[serde(skip_serializing_if = "Option::is_none")]
    finding: Option<FindingJson<'a>>,
}

fn mutants(run: &MutationRun) -> Vec<MutantJson<'_>> {
    let mut mutants = Vec::new();
    for (index, result) in run.mutation.mutants.iter().enumerate() {
        mutants.push(MutantJson {
            system: &result.system,
            mutant: &result.mutant,
            guarantee: &result.guarantee,
            change: &result.change,
            fate: &result.fate,
            took_ms: milliseconds(result.took),
            finding: run.findings.get(&index).map(Into::into),
        });
    }
    mutants
}

#[derive(Serialize)]
#[serde(remote = "Fate", tag = "fate", rename_all = "kebab-case")]
enum MutantFateJson {
    Killed { scenario: String, step: String, message: String },
    Survived { reason: String },
    Stillborn { reason: String },
    Undecided { reason: String },
    Broken { message: String },
}

#[derive(Serialize)]
struct ChallengedJson<'a> {
    system: &'a str,
    feature: &'a str,
    id: &'a str,
    promise: &'a str,
    mistakes: Vec<AttemptJson<'a>>,
    proof: Proof,
}

impl<'a> From<&'a ChallengedGuarantee> for ChallengedJson<'a> {
    fn from(guarantee: &'a ChallengedGuarantee) -> Self {
        Self {
            system: &guarantee.system,
            feature: &guarantee.feature,
            id: &guarantee.id,
            promise: &guarantee.promise,
            mistakes: each(&guarantee.mistakes),
            proof: guarantee.proof(),
        }
    }
}

#[derive(Serialize)]
struct AttemptJson<'a> {
    mutant: &'a str,
    #[serde(flatten, with = "ReactionJson")]
    reaction: &'a Reaction,
}

impl<'a> From<&'a MistakeAttempt> for AttemptJson<'a> {
    fn from(MistakeAttempt { mutant, reaction }: &'a MistakeAttempt) -> Self {
        Self { mutant, reaction }
    }
}

#[derive(Serialize)]
#[serde(remote = "Reaction", tag = "outcome", rename_all = "kebab-case")]
enum ReactionJson {
    Violated { scenario: String, step: String, message: String },
    Broken { reason: String },
    Blocked { reason: String },
    Holds,
    NotTested { reason: String },
}

#[derive(Serialize)]
struct MistakeJson<'a> {
    system: &'a str,
    mutant: &'a str,
    change: &'a str,
    #[serde(flatten, with = "MistakeFateJson")]
    fate: &'a MistakeFate,
}

impl<'a> From<&'a MistakeResult> for MistakeJson<'a> {
    fn from(MistakeResult { system, mutant, change, fate }: &'a MistakeResult) -> Self {
        Self { system, mutant, change, fate }
    }
}

#[derive(Serialize)]
#[serde(remote = "MistakeFate", tag = "fate", rename_all = "kebab-case")]
enum MistakeFateJson {
    Killed { guarantees: Vec<String> },
    Survived,
    Stillborn { reason: String },
    NotApplicable { reason: String },
    NoEffect { reason: String },
    Undecided { reason: String },
    Broken { reason: String },
}
