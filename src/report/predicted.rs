//! The reports of `check`.

use super::{
    Format, Listed, Paint, Style, applications::first_lines, diagnostic, findings, html, inert, json, junit, remarks, style::plural,
};
use crate::verdict::{Ending, Exit, Reported, finding::Severity};
use std::{collections::BTreeSet, fmt::Write as _};

/// What the rules predict for some manifests.
#[derive(Debug, Default)]
pub(crate) struct Predicted {
    pub(crate) findings: Vec<Reported>,
    pub(crate) deployments: Vec<Listed>,
    /// For each path without a Redis, what was looked at.
    pub(crate) without_redis: Vec<String>,
    pub(crate) remarks: Vec<String>,
    pub(crate) verbose: bool,
    /// Warnings fail too, unless they are accepted.
    pub(crate) strict: bool,
}

impl Predicted {
    pub(super) fn fails(&self, reported: &Reported) -> bool {
        let finding = &reported.finding;
        finding.severity == Severity::Error || self.strict && finding.severity == Severity::Warning && finding.accepted.is_none()
    }

    pub(crate) fn exit(&self) -> Ending {
        let redis: usize = self.deployments.iter().map(|deployment| deployment.redis.len()).sum();
        let exit = match () {
            () if self.findings.iter().any(|reported| self.fails(reported)) => Exit::Violated,
            () if redis == 0 || self.findings.iter().any(|reported| reported.finding.severity == Severity::Untested) => Exit::Undecided,
            () => Exit::Conformant,
        };
        if self.deployments.is_empty() {
            return Ending { exit, reason: format!("0 Redis {}", self.without_redis.join("; ").trim_start_matches("no Redis ")) };
        }
        Ending { exit, reason: format!("{redis} Redis: {}; nothing was run", self.counts(None)) }
    }

    /// The findings of one deployment, or of all.
    fn counts(&self, system: Option<&str>) -> String {
        let own = || self.findings.iter().filter(|reported| system.is_none_or(|system| reported.system == system));
        let count = |severity| own().filter(|reported| reported.finding.severity == severity).count();
        let untested = Some(count(Severity::Untested)).filter(|count| *count > 0).map(|count| format!(", {count} not checked"));
        format!(
            "{}, {}{}",
            plural(count(Severity::Error), "error"),
            plural(count(Severity::Warning), "warning"),
            untested.unwrap_or_default()
        )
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
    Format { name: "github", render: |predicted, _| findings::github(&findings::of_predicted(predicted)) },
    Format { name: "gitlab", render: |predicted, _| findings::gitlab(&findings::of_predicted(predicted)) },
    Format { name: "sarif", render: |predicted, _| findings::sarif(&findings::of_predicted(predicted)) },
];

fn text(predicted: &Predicted, style: &Style) -> String {
    let mut out = String::new();
    for deployment in &predicted.deployments {
        let same =
            Some(deployment.same.join(", ")).filter(|same| !same.is_empty()).map(|same| format!(" · same Redis in {}", inert(&same)));
        let _ = writeln!(out, "{} · {}{}", deployment.title(style), predicted.counts(Some(&deployment.name)), same.unwrap_or_default());
        for (name, lines) in [("use", &deployment.uses), ("unknown", &deployment.unknown), ("external", &deployment.external)] {
            out.extend(first_lines(lines.clone(), predicted.verbose).iter().map(|line| format!("  {name}: {}\n", inert(line))));
        }
    }
    if !predicted.deployments.is_empty() {
        out.extend(predicted.without_redis.iter().map(|line| format!("{}\n", inert(line))));
    }
    out.push_str(&diagnostic::all(&predicted.findings, style));
    if !predicted.remarks.is_empty() && (predicted.verbose || !predicted.deployments.is_empty()) {
        let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, "Remarks"));
        out.extend(remarks::short(&predicted.distinct_remarks(), predicted.verbose).iter().map(|remark| format!("  {}\n", inert(remark))));
    }
    let Ending { exit, reason } = predicted.exit();
    format!("{out}\nchecked (exit {}): {}\n", exit.code(), inert(&reason)).trim_start().to_owned()
}

fn as_json(predicted: &Predicted, _: &Style) -> String {
    let (tool, exit) = (json::tool(env!("CARGO_PKG_VERSION")), json::exit(&predicted.exit()));
    let report = serde_json::json!({
        "schema": json::SCHEMA, "tool": tool, "exit": exit, "findings": predicted.findings,
        "deployments": predicted.deployments, "remarks": predicted.distinct_remarks(),
    });
    format!("{report:#}\n")
}
