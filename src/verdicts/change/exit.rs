//! The exit code of a comparison, and its reason.

use super::{Change, Changes, Found, Turn};
use crate::verdicts::{Ending, Exit, finding::Severity, survival::Fate};

impl Changes {
    /// Those that turned out in one of these ways.
    pub fn turned<'c>(&'c self, turns: &'c [Turn]) -> impl Iterator<Item = &'c Change> {
        self.changes.iter().filter(|change| turns.contains(&change.turn))
    }

    /// The Redis and the guarantees that turned out so, each once. An untested Redis has its first
    /// reason.
    fn subjects(&self, turns: &[Turn]) -> String {
        let (mut names, mut texts) = (Vec::<String>::new(), Vec::<String>::new());
        for change in self.turned(turns) {
            let name = self.worded(&change.system, &change.subject);
            if !names.contains(&name) {
                let reason = self
                    .why_open(change)
                    .map(|reason| format!(" ({})", self.worded(&change.system, reason)));
                texts.push(format!("{name}{}", reason.unwrap_or_default()));
                names.push(name);
            }
        }
        texts.join(", ")
    }

    /// Why an event leaves the change undecided, in one line.
    fn why_open<'c>(&'c self, change: &'c Change) -> Option<&'c str> {
        let mut findings = change.findings.iter().map(|index| &self.findings[*index].finding);
        let untested = findings
            .find(|finding| finding.severity == Severity::Untested)
            .map(|finding| finding.text.as_str());
        let reason = match (change.turn, change.before, change.after) {
            (Turn::Gone, Some(Found::Fate(_)), _) => "no longer in the manifests",
            (Turn::Gone, ..) => "its Rule is no longer tested",
            (Turn::Unknown, _, Some(Found::Fate(Fate::NeverStarts))) => "it does not start",
            (Turn::Unknown, _, Some(Found::Fate(Fate::NotTried))) => {
                untested.or(change.why.last().map(String::as_str))?
            }
            (Turn::Unknown, Some(Found::Fate(Fate::NotTried)), _) => "the base could not be tested",
            (Turn::Unknown, _, Some(Found::Fate(_))) => untested?,
            _ => return None,
        };
        let line = reason.lines().next()?.trim_end_matches('.');
        Some(line.split_once(" was not tested: ").map_or(line, |(_, cause)| cause))
    }

    /// The exit code that it makes, and why; `strict` lets nothing bad pass, whatever it was
    /// before.
    #[must_use]
    pub fn exit(&self, strict: bool) -> Ending {
        if let Some(error) = &self.error {
            return error.clone();
        }
        let of = |turns: &[Turn]| self.subjects(turns);
        let (worse, bad, unknown) = (of(&[Turn::Worse]), of(&Turn::BAD), of(&Turn::OPEN));
        let (exit, reason) = if !worse.is_empty() {
            (Exit::Violated, format!("worse than before: {worse}"))
        } else if strict && !bad.is_empty() {
            (Exit::Violated, format!("bad, and --strict lets nothing bad pass: {bad}"))
        } else if !unknown.is_empty() || !self.undecided.is_empty() {
            let others = self.undecided.iter().map(String::as_str);
            let all: Vec<&str> = Some(unknown.as_str())
                .filter(|unknown| !unknown.is_empty())
                .into_iter()
                .chain(others)
                .collect();
            (Exit::Undecided, format!("not tested: {}", all.join("; ")))
        } else if self.changes.is_empty() && self.findings.is_empty() && !self.is_partial {
            (Exit::Conformant, "nothing that Redis needs has changed".into())
        } else if self.turned(&[Turn::Accepted]).next().is_some() {
            (
                Exit::Conformant,
                format!("nothing got worse but what was accepted: {}", of(&[Turn::Accepted])),
            )
        } else if !bad.is_empty() {
            let why = if of(&[Turn::AsBad]).is_empty() {
                "it is new"
            } else {
                "the change did not cause it"
            };
            (
                Exit::Conformant,
                format!(
                    "nothing got worse; {bad} loses writes or fails, which passes because {why} \
                     (to fail on it, add --strict)"
                ),
            )
        } else {
            (Exit::Conformant, "nothing got worse".into())
        };
        let edited = self.edited_rules();
        if exit == Exit::Conformant && !edited.is_empty() {
            return Ending {
                exit,
                reason: format!("{reason}; review the edited scenarios of {}", edited.join(", ")),
            };
        }
        Ending { exit, reason }
    }
}
