//! The JSON report of `verify`.

use super::{
    ExitJson, each,
    finding::ReportedJson,
    render_report,
    scenario::{ExemptionJson, GuaranteeJson},
    survival::{self, RedisJson},
    whole_milliseconds,
};
use crate::{
    RunReport,
    causes::cause_text,
    problems::{ProblemInputs, ReportedProblem, Urgency},
};
use redis_conformance_plan::spec::{Coverage, Markdown};
use redis_conformance_verdicts::{Guarantee, Verdict, sorted_ids, survival::Event};
use serde::Serialize;

/// Renders the report. `coverage` says which sections of the user's documents have a guarantee.
pub(crate) fn render(run: &RunReport, coverage: &[Coverage]) -> String {
    let verdict = &run.verdict;
    let guarantees = verdict.guarantees();
    let results = ProblemInputs::new(verdict);
    let hints = verdict.hints();
    let survivals = verdict.survivals();

    let report = VerifyJson {
        run: run.into(),
        exit: run.exit().into(),
        counts: verdict.into(),
        guarantees: each(&guarantees),
        problems: each(&results.problems()),
        findings: each(&results.findings),
        hints: each(&hints),
        survival: survival::of_each_member(&survivals),
        remarks: verdict.remarks.iter().map(|remark| remark.text.as_str()).collect(),
        exemptions: each(&verdict.exemptions),
        documents: (!coverage.is_empty()).then(|| documents(coverage)),
        not_run: run.events_not_run(),
    };
    render_report(&run.version, report)
}

#[derive(Serialize)]
struct VerifyJson<'a> {
    run: RunJson<'a>,
    exit: ExitJson,
    counts: CountsJson,
    guarantees: Vec<JudgedGuaranteeJson<'a>>,
    problems: Vec<ProblemJson>,
    findings: Vec<ReportedJson<'a>>,
    hints: Vec<ReportedJson<'a>>,
    survival: Vec<RedisJson<'a>>,
    remarks: Vec<&'a str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    exemptions: Vec<ExemptionJson<'a>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    documents: Option<Vec<DocumentJson<'a>>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    not_run: Vec<Event>,
}

#[derive(Serialize)]
struct RunJson<'a> {
    id: &'a str,
    target: &'a str,
    started: &'a str,
    took_ms: u64,
    strict: bool,
    interrupted: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<&'a str>,
}

impl<'a> From<&'a RunReport> for RunJson<'a> {
    fn from(run: &'a RunReport) -> Self {
        Self {
            id: &run.id,
            target: &run.target,
            started: &run.started,
            took_ms: whole_milliseconds(run.took),
            strict: run.strict,
            interrupted: run.verdict.interrupted,
            shard: run.verdict.shard.as_ref().map(|shard| shard.name.as_str()),
        }
    }
}

#[derive(Serialize)]
struct CountsJson {
    guarantees: usize,
    holds: usize,
    in_part: usize,
    not_proven: usize,
    undecided: usize,
    broken: usize,
    violated: usize,
    scenarios: usize,
    blocked: usize,
}

impl From<&Verdict> for CountsJson {
    fn from(verdict: &Verdict) -> Self {
        let counts = verdict.counts();
        Self {
            guarantees: counts.guarantees,
            holds: counts.holds,
            in_part: counts.in_part,
            not_proven: counts.not_proven,
            undecided: counts.undecided,
            broken: counts.broken,
            violated: counts.violated,
            scenarios: counts.scenarios,
            blocked: verdict.blocked_count(),
        }
    }
}

/// A guarantee with the fields that the baseline of `mutate` lacks.
#[derive(Serialize)]
struct JudgedGuaranteeJson<'a> {
    #[serde(flatten)]
    guarantee: GuaranteeJson<'a>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    qualifiers: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    blocked_by: Option<&'a str>,
}

impl<'a> From<&'a Guarantee<'a>> for JudgedGuaranteeJson<'a> {
    fn from(guarantee: &'a Guarantee<'a>) -> Self {
        Self {
            guarantee: guarantee.into(),
            qualifiers: guarantee.qualifier_descriptions(),
            blocked_by: guarantee.blocked_by().map(cause_text),
        }
    }
}

/// One numbered entry of the other formats, which groups the failures and findings of one cause.
#[derive(Serialize)]
struct ProblemJson {
    number: usize,
    severity: &'static str,
    title: String,
    guarantees: Vec<String>,
    findings: Vec<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    line: Option<u64>,
}

impl From<&ReportedProblem<'_, '_>> for ProblemJson {
    fn from(problem: &ReportedProblem<'_, '_>) -> Self {
        let place = problem.source.place();
        Self {
            number: problem.number,
            severity: match problem.urgency {
                Urgency::Blocker | Urgency::Error => "error",
                Urgency::NoVerdict | Urgency::NotTested => "untested",
                Urgency::Warning => "warning",
            },
            title: problem.source.title(),
            guarantees: each(sorted_ids(&problem.affected)),
            findings: problem.findings.clone(),
            file: place.map(|place| place.file.display().to_string()),
            line: place.map(|place| place.line).filter(|line| *line > 0),
        }
    }
}

#[derive(Serialize)]
struct DocumentJson<'a> {
    system: &'a str,
    file: String,
    sections: Vec<SectionJson<'a>>,
}

#[derive(Serialize)]
struct SectionJson<'a> {
    heading: &'a str,
    line: u64,
    guarantees: Vec<&'a String>,
    uncovered: bool,
}

fn documents(coverages: &[Coverage]) -> Vec<DocumentJson<'_>> {
    let mut documents = Vec::new();
    for coverage in coverages {
        documents.extend(coverage.documents.iter().map(|document| DocumentJson {
            system: &coverage.system,
            file: document.path.display().to_string(),
            sections: sections(document),
        }));
    }
    documents
}

fn sections(document: &Markdown) -> Vec<SectionJson<'_>> {
    let mut sections = Vec::new();
    for (index, section) in document.sections.iter().enumerate() {
        sections.push(SectionJson {
            heading: &section.heading,
            line: section.place.line,
            guarantees: section.guarantees.iter().collect(),
            uncovered: document.is_uncovered(index),
        });
    }
    sections
}
