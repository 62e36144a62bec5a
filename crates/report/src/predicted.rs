//! Renders the result of `check`, which applies the rules to manifests without running anything.
//!
//! A fault is a group of findings that differ only in their object and location, and is shown once.
//! Findings call their deployment `system`. A report is short unless `-v` is given.

use super::{
    Format, ListedDeployment, Paint, Style,
    applications::shorten_list,
    diagnostic, findings, html, json, junit,
    problems::MAX_SHOWN_IN_FULL,
    remarks,
    shared::{self, FindingGroup},
    style::plural,
};
use redis_conformance_manifest::{Remark, inventory::PathWithoutRedis};
use redis_conformance_verdicts::{Ending, Exit, Reported, finding::Severity};
use std::{collections::BTreeSet, fmt::Write as _};

/// The number of deployments that a short report lists.
const MAX_DEPLOYMENTS: usize = 6;
/// With more deployments than this, a short report omits what they use Redis for, and their
/// external addresses.
const MAX_DEPLOYMENTS_IN_DETAIL: usize = 3;
/// The indent of the further lines of a wrapped text, in columns.
const CONTINUATION_INDENT: usize = 4;

/// The findings that the rules predict for some manifests, and the options of the report.
#[derive(Debug, Default)]
pub struct Predicted {
    /// The errors and warnings, one for each location.
    pub findings: Vec<Reported>,
    /// Minor findings, which are true of most Redis deployments or do not matter for these. The
    /// text report only counts them.
    pub hints: Vec<Reported>,
    pub deployments: Vec<ListedDeployment>,
    pub without_redis: Vec<PathWithoutRedis>,
    /// Notes on how the manifests were read, which are no faults.
    pub remarks: Vec<Remark>,
    /// The `verify` command line that tests the same manifests with a real Redis.
    pub verify_command: String,
    pub verbose: bool,
    /// Whether warnings make `check` fail too, unless the user has accepted them.
    pub strict: bool,
}

impl Predicted {
    /// Whether the finding makes `check` fail.
    pub(super) fn fails(&self, reported: &Reported) -> bool {
        let finding = &reported.finding;
        match finding.severity {
            Severity::Error => true,
            Severity::Warning => self.strict && finding.accepted.is_none(),
            Severity::Untested => false,
        }
    }

    /// Returns the exit code of `check` with its reason.
    pub fn exit(&self) -> Ending {
        let redis_count: usize =
            self.deployments.iter().map(|deployment| deployment.redis.len()).sum();
        let has_untested =
            self.findings.iter().any(|reported| reported.finding.severity == Severity::Untested);
        let exit = if self.findings.iter().any(|reported| self.fails(reported)) {
            Exit::Violated
        } else if redis_count == 0 || has_untested {
            Exit::Undecided
        } else {
            Exit::Conformant
        };

        let reason = if self.deployments.is_empty() {
            // The reason starts with a count in both cases.
            let paths = self
                .without_redis
                .iter()
                .map(|path| format!("in {}: {}", path.name, path.searched));
            format!("0 Redis {}", Vec::from_iter(paths).join("; no Redis "))
        } else {
            let faults = shared::group(&self.findings);
            format!("{redis_count} Redis: {}; nothing was run", describe_counts(&faults, None))
        };
        Ending { exit, reason }
    }

    /// Returns the remarks in sorted order, without duplicates.
    pub(super) fn distinct_remarks(&self) -> Vec<Remark> {
        let mut remarks = self.remarks.clone();
        remarks.sort();
        remarks.dedup_by(|one, other| one.text == other.text);
        remarks
    }
}

pub const PREDICTED_FORMATS: &[Format<Predicted>] = &[
    Format { name: "text", render: text },
    Format { name: "json", render: json::check::render },
    Format { name: "junit", render: junit::predicted },
    Format { name: "html", render: html::predicted },
    Format {
        name: "github",
        render: |predicted, _| findings::github(&findings::annotate_prediction(predicted)),
    },
    Format {
        name: "gitlab",
        render: |predicted, _| findings::gitlab(&findings::annotate_prediction(predicted)),
    },
    Format {
        name: "sarif",
        render: |predicted, _| findings::sarif(&findings::annotate_prediction(predicted)),
    },
];

/// Counts the faults of the deployment named `system`, or of all deployments if it is `None`:
/// `1 error, 2 warnings`.
fn describe_counts(faults: &[FindingGroup<'_>], system: Option<&str>) -> String {
    let mut errors = 0;
    let mut warnings = 0;
    let mut untested: usize = 0;
    for fault in faults {
        if let Some(system) = system
            && !fault.systems().any(|affected| affected == system)
        {
            continue;
        }
        match fault.first.finding.severity {
            Severity::Error => errors += 1,
            Severity::Warning => warnings += 1,
            Severity::Untested => untested += 1,
        }
    }

    let untested_note =
        if untested > 0 { format!(", {untested} not tested") } else { String::new() };
    format!("{}, {}{untested_note}", plural(errors, "error"), plural(warnings, "warning"))
}

/// Renders a line for each deployment, then the outlook of each of its Redis (what data it keeps
/// and which clients reach it), then its details. A short report does not repeat what it has shown
/// for an earlier deployment.
fn list_of_deployments(
    predicted: &Predicted,
    faults: &[FindingGroup<'_>],
    style: &Style,
) -> String {
    let verbose = predicted.verbose;
    let mut sorted: Vec<&ListedDeployment> = predicted.deployments.iter().collect();
    // Deployments without a Redis come last, because a finding already describes them.
    sorted.sort_by_key(|deployment| deployment.outlook.is_empty());
    // A single deployment over the limit is shown rather than replaced by "1 more deployments".
    let shows_all = verbose || sorted.len() <= MAX_DEPLOYMENTS + 1;
    let (shown, omitted) = sorted.split_at(if shows_all { sorted.len() } else { MAX_DEPLOYMENTS });

    let mut out = String::new();
    let mut shown_details = BTreeSet::new();
    for (index, deployment) in shown.iter().enumerate() {
        // A deployment with the same outlook as the one above it only says "keeps the same".
        let has_outlook = !deployment.outlook.is_empty();
        let repeats_outlook = index > 0 && shown[index - 1].outlook == deployment.outlook;
        let omits_outlook = !verbose && has_outlook && repeats_outlook;

        out.push_str(&summary_line(deployment, faults, style));
        if omits_outlook {
            out.push_str(" · keeps the same");
        }
        out.push('\n');

        if !omits_outlook {
            let lines = deployment.outlook.iter().map(|outlook| outlook.text.clone()).collect();
            for line in shorten_list(lines, verbose) {
                let indented = format!("  {line}");
                let _ = writeln!(out, "{}", style.wrap(&indented, 0, CONTINUATION_INDENT));
            }
        }
        write_details(&mut out, predicted, deployment, &mut shown_details);
    }

    if !omitted.is_empty() {
        let _ = writeln!(out, "{} more deployments; -v shows them", omitted.len());
    }
    out.extend(predicted.without_redis.iter().map(|line| format!("{line}\n")));
    out
}

/// Returns a deployment's title, its counts of faults, and the overlays with the same Redis.
fn summary_line(
    deployment: &ListedDeployment,
    faults: &[FindingGroup<'_>],
    style: &Style,
) -> String {
    let title = deployment.title(style);
    let counts = describe_counts(faults, Some(&deployment.name));
    let overlays_note = if deployment.same.is_empty() {
        String::new()
    } else {
        format!(" · same Redis in {}", deployment.same.join(", "))
    };
    format!("{title} · {counts}{overlays_note}")
}

/// Writes what a deployment uses Redis for, its unknown settings and its external addresses. A
/// short report skips the lines that are in `already_shown`, and adds the others to that set.
fn write_details<'a>(
    out: &mut String,
    predicted: &Predicted,
    deployment: &'a ListedDeployment,
    already_shown: &mut BTreeSet<&'a String>,
) {
    let verbose = predicted.verbose;
    let in_detail = verbose || predicted.deployments.len() <= MAX_DEPLOYMENTS_IN_DETAIL;
    let details = [
        ("use", &deployment.uses),
        ("unknown", &deployment.unknown),
        ("external", &deployment.external),
    ];
    for (name, lines) in details {
        // Unknown settings are listed however many deployments there are.
        let is_listed = in_detail || name == "unknown";
        if !is_listed {
            continue;
        }
        let mut new_lines = Vec::new();
        for line in lines {
            if verbose || already_shown.insert(line) {
                new_lines.push(line.clone());
            }
        }
        for line in shorten_list(new_lines, verbose) {
            let _ = writeln!(out, "  {name}: {line}");
        }
    }
}

/// Renders the numbered faults. A long list begins with its counts, and has only a line for each
/// later fault.
fn list_of_faults(predicted: &Predicted, faults: &[FindingGroup<'_>], style: &Style) -> String {
    let mut out = String::new();
    if faults.len() > MAX_SHOWN_IN_FULL {
        let _ = writeln!(out, "{}", describe_counts(faults, None));
    }

    let has_several_deployments = predicted.deployments.len() > 1;
    let full_count =
        if predicted.verbose { faults.len() } else { faults.len().min(MAX_SHOWN_IN_FULL) };
    let (in_full, abridged) = faults.split_at(full_count);
    for (fault, number) in in_full.iter().zip(1..) {
        out.push_str(&diagnostic::render_finding(number, fault, has_several_deployments, style));
    }

    if !abridged.is_empty() {
        out.push('\n');
        for (fault, number) in abridged.iter().zip(full_count + 1..) {
            let heading = diagnostic::heading(number, fault, style);
            let place = fault.first.finding.place.as_ref();
            out.push_str(&diagnostic::one_line(&heading, place, style));
        }
        let _ = writeln!(out, "{}", style.paint(Paint::Quiet, "-v shows all details."));
    }
    out
}

/// Renders the report for a terminal, without the line that has the exit code.
pub fn predictions(predicted: &Predicted, style: &Style) -> String {
    let faults = shared::group(&predicted.findings);
    let mut out = list_of_faults(predicted, &faults, style);

    let has_deployments = !predicted.deployments.is_empty();
    if has_deployments {
        let _ = write!(out, "\n{}", list_of_deployments(predicted, &faults, style));
    }
    if let Some(line) = diagnostic::hints_line(&predicted.hints) {
        let _ = writeln!(out, "{}", style.paint(Paint::Quiet, line));
    }

    if !predicted.remarks.is_empty() && (predicted.verbose || has_deployments) {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, "Remarks"));
        for remark in remarks::short(&predicted.distinct_remarks(), predicted.verbose) {
            let _ = writeln!(out, "  {remark}");
        }
    }
    out
}

fn text(predicted: &Predicted, style: &Style) -> String {
    let out = predictions(predicted, style);
    let Ending { exit, reason } = predicted.exit();
    let has_redis = predicted.deployments.iter().any(|deployment| !deployment.redis.is_empty());
    let verify_hint = if has_redis {
        format!("; to test it, run: {}", predicted.verify_command)
    } else {
        String::new()
    };
    let report = format!("{out}\nchecked (exit {}): {reason}{verify_hint}\n", exit.code());
    report.trim_start().to_owned()
}
