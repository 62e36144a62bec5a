//! The JSON report of `fix`.

use super::{ExitJson, each, finding::ReportedJson, render_report, survival::RedisJson};
use crate::{FixReport, NotFixed, Style, VerifiedFix};
use redis_conformance_base::build;
use redis_conformance_verdicts::{Ending, Reported, survival::Survivals};
use serde::Serialize;
use std::path::PathBuf;

pub(crate) fn render(fixed: &FixReport, _: &Style) -> String {
    let runs = fixed
        .results
        .each_ref()
        .map(|(verdict, ending)| (ending, verdict.findings(), verdict.survivals()));
    let [before, after] = runs
        .each_ref()
        .map(|(ending, findings, survivals)| RunJson::new(ending, findings, survivals));
    let [_, (_, ending_after)] = &fixed.results;

    let report = FixReportJson {
        exit: ending_after.clone().into(),
        fixes: each(&fixed.fixes),
        unfixed: each(&fixed.remaining_findings),
        not_fixed: each(&fixed.reasons_not_fixed),
        diff: &fixed.diff,
        written: &fixed.written,
        before,
        after,
    };
    render_report(build::version(), report)
}

#[derive(Serialize)]
struct FixReportJson<'a> {
    exit: ExitJson,
    fixes: Vec<VerifiedFixJson<'a>>,
    unfixed: Vec<ReportedJson<'a>>,
    not_fixed: Vec<NotFixedJson<'a>>,
    diff: &'a str,
    written: &'a [PathBuf],
    before: RunJson<'a>,
    after: RunJson<'a>,
}

#[derive(Serialize)]
struct VerifiedFixJson<'a> {
    finding: ReportedJson<'a>,
    migration: &'a [String],
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    preparations: &'a [String],
    applied: bool,
}

impl<'a> From<&'a VerifiedFix> for VerifiedFixJson<'a> {
    fn from(VerifiedFix { finding, migration, preparations, applied }: &'a VerifiedFix) -> Self {
        Self { finding: finding.into(), migration, preparations, applied: *applied }
    }
}

#[derive(Serialize)]
struct NotFixedJson<'a> {
    id: &'a str,
    subject: &'a str,
    reason: &'a str,
    diff: &'a str,
}

impl<'a> From<&'a NotFixed> for NotFixedJson<'a> {
    fn from(NotFixed { id, subject, reason, diff }: &'a NotFixed) -> Self {
        Self { id, subject, reason, diff }
    }
}

#[derive(Serialize)]
struct RunJson<'a> {
    exit: ExitJson,
    findings: Vec<ReportedJson<'a>>,
    survival: Vec<RedisJson<'a>>,
}

impl<'a> RunJson<'a> {
    fn new(ending: &Ending, findings: &'a [Reported], survivals: &'a [Survivals<'a>]) -> Self {
        Self { exit: ending.clone().into(), findings: each(findings), survival: each(survivals) }
    }
}
