//! The reports of `check`.

use super::{
    Format, Listed, Paint, Style,
    applications::first_lines,
    diagnostic, findings, html, inert, json, junit,
    problems::SHOWN_WHOLE,
    remarks,
    shared::{self, Shared},
    style::plural,
};
use crate::verdicts::{Ending, Exit, Reported, finding::Severity};
use std::{
    collections::{BTreeSet, HashMap},
    fmt::Write as _,
};

/// How many deployments a short report lists, and up to how many it names the uses and the external
/// addresses.
const MOST_DEPLOYMENTS: usize = 6;
const MOST_IN_DETAIL: usize = 3;

/// What the rules predict for some manifests.
#[derive(Debug, Default)]
pub(crate) struct Predicted {
    /// One for each location.
    pub(crate) findings: Vec<Reported>,
    pub(crate) hints: Vec<Reported>,
    pub(crate) deployments: Vec<Listed>,
    /// For each path without a Redis, what was looked at.
    pub(crate) without_redis: Vec<String>,
    pub(crate) remarks: Vec<String>,
    /// The command that tests the same manifests.
    pub(crate) verify: String,
    pub(crate) verbose: bool,
    /// Warnings fail too, unless they are accepted.
    pub(crate) strict: bool,
}

impl Predicted {
    pub(super) fn fails(&self, reported: &Reported) -> bool {
        let finding = &reported.finding;
        finding.severity == Severity::Error
            || self.strict && finding.severity == Severity::Warning && finding.accepted.is_none()
    }

    pub(crate) fn exit(&self) -> Ending {
        let redis: usize = self.deployments.iter().map(|deployment| deployment.redis.len()).sum();
        let exit = match () {
            () if self.findings.iter().any(|reported| self.fails(reported)) => Exit::Violated,
            () if redis == 0
                || self
                    .findings
                    .iter()
                    .any(|reported| reported.finding.severity == Severity::Untested) =>
            {
                Exit::Undecided
            }
            () => Exit::Conformant,
        };
        if self.deployments.is_empty() {
            return Ending {
                exit,
                reason: format!(
                    "0 Redis {}",
                    self.without_redis.join("; ").trim_start_matches("no Redis ")
                ),
            };
        }
        Ending {
            exit,
            reason: format!(
                "{redis} Redis: {}; nothing was run",
                counts(&shared::group(&self.findings), None)
            ),
        }
    }

    fn distinct_remarks(&self) -> Vec<String> {
        Vec::from_iter(self.remarks.iter().cloned().collect::<BTreeSet<_>>())
    }
}

pub(crate) const PREDICTED_FORMATS: &[Format<Predicted>] = &[
    Format { name: "text", render: text },
    Format { name: "json", render: as_json },
    Format { name: "junit", render: junit::predicted },
    Format { name: "html", render: html::predicted },
    Format {
        name: "github",
        render: |predicted, _| findings::github(&findings::of_predicted(predicted)),
    },
    Format {
        name: "gitlab",
        render: |predicted, _| findings::gitlab(&findings::of_predicted(predicted)),
    },
    Format {
        name: "sarif",
        render: |predicted, _| findings::sarif(&findings::of_predicted(predicted)),
    },
];

/// The faults of one deployment, or of all.
fn counts(faults: &[Shared<'_>], system: Option<&str>) -> String {
    let is_own =
        |fault: &&Shared<'_>| system.is_none_or(|system| fault.systems().any(|own| own == system));
    let count = |severity| {
        faults
            .iter()
            .filter(is_own)
            .filter(|fault| fault.first.finding.severity == severity)
            .count()
    };
    let untested = Some(count(Severity::Untested))
        .filter(|count| *count > 0)
        .map(|count| format!(", {count} not tested"));
    format!(
        "{}, {}{}",
        plural(count(Severity::Error), "error"),
        plural(count(Severity::Warning), "warning"),
        untested.unwrap_or_default()
    )
}

/// One line for each deployment and for each of its Redis, with what is known and unknown of it. A
/// short report says each thing once.
fn deployments(predicted: &Predicted, faults: &[Shared<'_>], style: &Style) -> String {
    let (mut all, verbose) = (Vec::from_iter(&predicted.deployments), predicted.verbose);
    // Those without a Redis have said it all in a finding.
    all.sort_by_key(|deployment| deployment.outlook.is_empty());
    let (shown, others) = all.split_at(if verbose || all.len() <= MOST_DEPLOYMENTS + 1 {
        all.len()
    } else {
        MOST_DEPLOYMENTS
    });
    let (mut out, mut said) = (String::new(), BTreeSet::new());
    for (index, deployment) in shown.iter().enumerate() {
        let same = (!deployment.same.is_empty())
            .then(|| format!(" · same Redis in {}", inert(&deployment.same.join(", "))));
        let (title, counts, outlook) =
            (deployment.title(style), counts(faults, Some(&deployment.name)), &deployment.outlook);
        let is_said = !verbose
            && !outlook.is_empty()
            && shown[..index].last().is_some_and(|above| above.outlook == *outlook);
        let _ = writeln!(
            out,
            "{title} · {counts}{}{}",
            same.unwrap_or_default(),
            if is_said { " · keeps the same" } else { "" }
        );
        let lines =
            outlook.iter().filter(|_| !is_said).map(|outlook| outlook.text.clone()).collect();
        out.extend(
            first_lines(lines, verbose)
                .iter()
                .map(|line| format!("{}\n", style.wrap(&format!("  {}", inert(line)), 0, 4))),
        );
        let details = [
            ("use", &deployment.uses),
            ("unknown", &deployment.unknown),
            ("external", &deployment.external),
        ];
        for (name, lines) in details
            .into_iter()
            .filter(|(name, _)| verbose || all.len() <= MOST_IN_DETAIL || *name == "unknown")
        {
            let new = lines.iter().filter(|line| verbose || said.insert(*line)).cloned().collect();
            out.extend(
                first_lines(new, verbose).iter().map(|line| format!("  {name}: {}\n", inert(line))),
            );
        }
    }
    out.extend(
        (!others.is_empty()).then(|| format!("{} more deployments; -v shows them\n", others.len())),
    );
    out.extend(predicted.without_redis.iter().map(|line| format!("{}\n", inert(line))));
    out
}

/// A long list begins with its counts, and has only a line for each later fault.
fn list_of_faults(predicted: &Predicted, faults: &[Shared<'_>], style: &Style) -> String {
    let has_several = predicted.deployments.len() > 1;
    let (whole, others) = faults.split_at(if predicted.verbose {
        faults.len()
    } else {
        faults.len().min(SHOWN_WHOLE)
    });
    let mut out = if faults.len() > SHOWN_WHOLE {
        format!("{}\n", counts(faults, None))
    } else {
        String::new()
    };
    out.extend(
        whole
            .iter()
            .zip(1..)
            .map(|(fault, number)| diagnostic::text(number, fault, has_several, style)),
    );
    if !others.is_empty() {
        out.push('\n');
        for (fault, number) in others.iter().zip(whole.len() + 1..) {
            out.push_str(&diagnostic::one_line(
                &diagnostic::heading(number, fault, style),
                fault.first.finding.place.as_ref(),
                style,
            ));
        }
        let _ = writeln!(out, "{}", style.paint(Paint::Quiet, "-v shows all details."));
    }
    out
}

/// The report for a terminal, without the line that has the exit code.
pub(crate) fn predictions(predicted: &Predicted, style: &Style) -> String {
    let faults = shared::group(&predicted.findings);
    let mut out = list_of_faults(predicted, &faults, style);
    if !predicted.deployments.is_empty() {
        let _ = write!(out, "\n{}", deployments(predicted, &faults, style));
    }
    out.extend(
        diagnostic::hints(&predicted.hints)
            .map(|line| format!("{}\n", style.paint(Paint::Quiet, line))),
    );
    if !predicted.remarks.is_empty() && (predicted.verbose || !predicted.deployments.is_empty()) {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, "Remarks"));
        out.extend(
            remarks::short(&predicted.distinct_remarks(), predicted.verbose)
                .iter()
                .map(|remark| format!("  {}\n", inert(remark))),
        );
    }
    out
}

fn text(predicted: &Predicted, style: &Style) -> String {
    let out = predictions(predicted, style);
    let Ending { exit, reason } = predicted.exit();
    let has_redis = predicted.deployments.iter().any(|deployment| !deployment.redis.is_empty());
    let offer = if has_redis {
        format!("; to test it, run: {}", inert(&predicted.verify))
    } else {
        String::new()
    };
    format!("{out}\nchecked (exit {}): {}{offer}\n", exit.code(), inert(&reason))
        .trim_start()
        .to_owned()
}

/// Each fault, with the overlays that have it too because they give the same Redis.
fn with_overlays(predicted: &Predicted, findings: &[Reported]) -> Vec<serde_json::Value> {
    let overlays: HashMap<_, _> = predicted
        .deployments
        .iter()
        .map(|deployment| (&deployment.name, &deployment.same))
        .collect();
    let entry = |fault: Shared<'_>| {
        let same: BTreeSet<&String> =
            fault.systems().filter_map(|system| overlays.get(system).copied()).flatten().collect();
        let mut entry = serde_json::json!(fault);
        if !same.is_empty() {
            entry["same"] = serde_json::json!(same);
        }
        entry
    };
    shared::group(findings).into_iter().map(entry).collect()
}

fn as_json(predicted: &Predicted, _: &Style) -> String {
    let (tool, exit) = (json::tool(crate::base::build::VERSION), json::exit(&predicted.exit()));
    let report = serde_json::json!({
        "schema": json::SCHEMA, "tool": tool, "exit": exit,
        "findings": with_overlays(predicted, &predicted.findings), "hints": with_overlays(predicted, &predicted.hints),
        "deployments": predicted.deployments, "remarks": predicted.distinct_remarks(),
    });
    format!("{report:#}\n")
}
