//! The JSON report of `gate`.

use super::{ExitJson, PlaceJson, each, finding::ReportedJson, render_report};
use crate::{Compared, Style};
use redis_conformance_base::build;
use redis_conformance_verdicts::{
    Standing,
    change::{
        AccountedEdit, Change, EditKind, EditState, Found, NotRun, RuleEdit, SkippedTests, Turn,
        WhySkipped,
    },
    survival::{Event, Fate},
};
use serde::Serialize;
use std::collections::BTreeSet;

pub(crate) fn render(compared: &Compared, _: &Style) -> String {
    let changes = &compared.changes;
    let account = changes.account();
    let shared_runs = changes
        .deployments_sharing_results
        .iter()
        .map(|(system, shared_by)| SharedRunJson { system, shared_by });

    let report = GateJson {
        base: &compared.base,
        head: &compared.head,
        strict: compared.strict,
        exit: changes.exit(compared.strict).into(),
        changed: &changes.manifest_differences,
        edits: each(&account),
        rules: each(&changes.rule_edits),
        changes: each(&changes.changes),
        findings: each(&changes.findings),
        undecided: &changes.undecided,
        remarks: &changes.remarks,
        not_run: each(&changes.not_run),
        shared_runs: shared_runs.collect(),
        skipped_runs: each(&changes.skipped),
    };
    render_report(build::version(), report)
}

#[derive(Serialize)]
struct GateJson<'a> {
    base: &'a str,
    head: &'a str,
    strict: bool,
    exit: ExitJson,
    changed: &'a [String],
    edits: Vec<EditJson<'a>>,
    rules: Vec<RuleJson<'a>>,
    changes: Vec<ChangeJson<'a>>,
    findings: Vec<ReportedJson<'a>>,
    undecided: &'a [String],
    remarks: &'a [String],
    not_run: Vec<NotRunJson<'a>>,
    shared_runs: Vec<SharedRunJson<'a>>,
    skipped_runs: Vec<SkippedRunJson<'a>>,
}

#[derive(Serialize)]
struct EditJson<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    system: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<&'a str>,
    #[serde(flatten, with = "EditStateJson")]
    state: &'a EditState,
}

impl<'a> From<&'a AccountedEdit> for EditJson<'a> {
    fn from(edit: &'a AccountedEdit) -> Self {
        Self {
            system: edit.system.as_deref(),
            subject: edit.subject.as_deref(),
            state: &edit.state,
        }
    }
}

#[derive(Serialize)]
#[serde(remote = "EditState", tag = "state", rename_all = "kebab-case")]
enum EditStateJson {
    Tested { by: String },
    WithoutEffect { reason: String },
    NotTested { reason: String },
    Accepted { reason: String },
}

#[derive(Serialize)]
struct RuleJson<'a> {
    system: &'a str,
    id: &'a str,
    promise: &'a str,
    edit: EditKind,
    before: &'a [String],
    after: &'a [String],
}

impl<'a> From<&'a RuleEdit> for RuleJson<'a> {
    fn from(RuleEdit { system, id, promise, edit, before, after, .. }: &'a RuleEdit) -> Self {
        Self { system, id, promise, edit: *edit, before, after }
    }
}

#[derive(Serialize)]
struct ChangeJson<'a> {
    system: &'a str,
    subject: &'a str,
    what: &'a str,
    before: Option<FoundJson>,
    after: Option<FoundJson>,
    turn: Turn,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    why: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    place: Option<PlaceJson<'a>>,
    #[serde(skip_serializing_if = "<[_]>::is_empty")]
    findings: &'a [usize],
}

impl<'a> From<&'a Change> for ChangeJson<'a> {
    fn from(change: &'a Change) -> Self {
        Self {
            system: &change.system,
            subject: &change.subject,
            what: &change.what,
            before: change.before.map(Into::into),
            after: change.after.map(Into::into),
            turn: change.turn,
            why: &change.why,
            place: change.place.as_ref().map(Into::into),
            findings: &change.findings,
        }
    }
}

#[derive(Serialize)]
#[serde(untagged)]
enum FoundJson {
    Fate(Fate),
    Standing(Standing),
}

impl From<Found> for FoundJson {
    fn from(found: Found) -> Self {
        match found {
            Found::Fate(fate) => Self::Fate(fate),
            Found::Standing(standing) => Self::Standing(standing),
        }
    }
}

#[derive(Serialize)]
struct NotRunJson<'a> {
    system: &'a str,
    guarantees: &'a [String],
    events: &'a [String],
}

impl<'a> From<&'a NotRun> for NotRunJson<'a> {
    fn from(NotRun { system, guarantees, events }: &'a NotRun) -> Self {
        Self { system, guarantees, events }
    }
}

#[derive(Serialize)]
struct SharedRunJson<'a> {
    system: &'a str,
    shared_by: &'a [String],
}

#[derive(Serialize)]
struct SkippedRunJson<'a> {
    system: &'a str,
    reason: WhySkipped,
    guarantees: &'a BTreeSet<String>,
    events: &'a BTreeSet<Event>,
}

impl<'a> From<&'a (String, SkippedTests)> for SkippedRunJson<'a> {
    fn from((system, tests): &'a (String, SkippedTests)) -> Self {
        Self { system, reason: tests.reason, guarantees: &tests.guarantees, events: &tests.events }
    }
}
