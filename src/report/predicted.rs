//! The reports of `check`.

use super::{Format, Style, diagnostic, findings, html, json, junit, style::plural};
use crate::verdict::{Ending, Exit, Reported, finding::Severity};

/// What the rules predict for some manifests.
#[derive(Debug, Default)]
pub(crate) struct Predicted {
    pub(crate) findings: Vec<Reported>,
    /// How many Redis were checked.
    pub(crate) redis: usize,
    /// Warnings fail too, unless they are accepted.
    pub(crate) strict: bool,
}

impl Predicted {
    pub(super) fn fails(&self, reported: &Reported) -> bool {
        let finding = &reported.finding;
        finding.severity == Severity::Error || self.strict && finding.severity == Severity::Warning && finding.accepted.is_none()
    }

    pub(crate) fn exit(&self) -> Ending {
        let count = |severity| self.findings.iter().filter(|reported| reported.finding.severity == severity).count();
        let (errors, warnings, untested) = (count(Severity::Error), count(Severity::Warning), count(Severity::Untested));
        let exit = match () {
            () if self.findings.iter().any(|reported| self.fails(reported)) => Exit::Violated,
            () if untested > 0 || self.redis == 0 => Exit::Undecided,
            () => Exit::Conformant,
        };
        let unread = if untested > 0 { format!(", {untested} not checked") } else { String::new() };
        let reason = format!("{} Redis: {}, {}{unread}; nothing was run", self.redis, plural(errors, "error"), plural(warnings, "warning"));
        Ending { exit, reason }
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
    let findings: String =
        predicted.findings.iter().enumerate().map(|(index, reported)| diagnostic::text(index, reported, style)).collect();
    let Ending { exit, reason } = predicted.exit();
    format!("{findings}\nchecked (exit {}): {reason}\n", exit.code()).trim_start().to_owned()
}

fn as_json(predicted: &Predicted, _: &Style) -> String {
    let (tool, exit) = (json::tool(env!("CARGO_PKG_VERSION")), json::exit(&predicted.exit()));
    format!("{:#}\n", serde_json::json!({"schema": json::SCHEMA, "tool": tool, "exit": exit, "findings": predicted.findings}))
}
