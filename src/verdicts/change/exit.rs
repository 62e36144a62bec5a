//! The exit code of a comparison, and its reason.

use super::{Change, Changes, Found, Turn};
use crate::verdicts::{Ending, Exit, finding::Severity, survival::Fate};

impl Changes {
    /// Returns the results that have one of these turns.
    pub fn turned<'c>(&'c self, turns: &'c [Turn]) -> impl Iterator<Item = &'c Change> {
        self.changes.iter().filter(|change| turns.contains(&change.turn))
    }

    /// Lists the Redis workloads and guarantees that have one of these turns, each once. An
    /// untested Redis is followed by its first reason.
    fn subjects(&self, turns: &[Turn]) -> String {
        let mut names: Vec<String> = Vec::new();
        let mut texts: Vec<String> = Vec::new();
        for change in self.turned(turns) {
            let name = self.in_input_terms(&change.system, &change.subject);
            if names.contains(&name) {
                continue;
            }

            let reason = match self.why_open(change) {
                Some(reason) => format!(" ({})", self.in_input_terms(&change.system, reason)),
                None => String::new(),
            };
            texts.push(format!("{name}{reason}"));
            names.push(name);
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

    /// Returns the exit code and its reason. With `strict`, every bad result fails, even one that
    /// the base has too.
    #[must_use]
    pub fn exit(&self, strict: bool) -> Ending {
        if let Some(error) = &self.error {
            return error.clone();
        }

        let worse = self.subjects(&[Turn::Worse]);
        let bad = self.subjects(&Turn::BAD);
        let mut untested = self.undecided.clone();
        let unknown = self.subjects(&Turn::OPEN);
        if !unknown.is_empty() {
            untested.insert(0, unknown);
        }

        let (exit, reason) = if !worse.is_empty() {
            (Exit::Violated, format!("worse than before: {worse}"))
        } else if strict && !bad.is_empty() {
            (Exit::Violated, format!("bad, and --strict lets nothing bad pass: {bad}"))
        } else if !untested.is_empty() {
            (Exit::Undecided, format!("not tested: {}", untested.join("; ")))
        } else {
            (Exit::Conformant, self.reason_for_passing(&bad))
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

    /// Explains why the change passes. `bad` lists the bad results that did not get worse.
    fn reason_for_passing(&self, bad: &str) -> String {
        if self.changes.is_empty() && self.findings.is_empty() && !self.is_partial {
            return "nothing that Redis needs has changed".into();
        }
        if self.turned(&[Turn::Accepted]).next().is_some() {
            let accepted = self.subjects(&[Turn::Accepted]);
            return format!("nothing got worse but what was accepted: {accepted}");
        }
        if bad.is_empty() {
            return "nothing got worse".into();
        }

        let why = if self.subjects(&[Turn::AsBad]).is_empty() {
            "it is new"
        } else {
            "the change did not cause it"
        };
        format!(
            "nothing got worse; {bad} loses writes or fails, which passes because {why} \
             (to fail on it, add --strict)"
        )
    }
}
