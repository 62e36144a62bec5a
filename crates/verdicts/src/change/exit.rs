//! Decides the exit code of `gate`, and writes its reason.
//!
//! Each [`Change`] holds the results of one event or one guarantee in both versions. Its [`Turn`]
//! says whether the result got better or worse, and its subject is the Redis workload or the
//! guarantee.

use super::{AccountedEdit, Change, Changes, Found, Turn, review::first_of};
use crate::{Ending, Exit, finding::Severity, survival::Fate};

/// How many Redis workloads and guarantees one sentence names.
const MAX_NAMED_SUBJECTS: usize = 4;

impl Changes {
    /// Returns the results that have one of these turns.
    pub fn turned<'c>(&'c self, turns: &'c [Turn]) -> impl Iterator<Item = &'c Change> {
        self.changes.iter().filter(|change| turns.contains(&change.turn))
    }

    pub(super) fn list_subjects(&self, turns: &[Turn]) -> String {
        self.subjects_of(self.turned(turns))
    }

    /// Lists the Redis workloads and guarantees of these results, each once. An untested Redis is
    /// followed by its first reason, and a guarantee that begins the list by its text.
    pub(super) fn subjects_of<'c>(&self, results: impl IntoIterator<Item = &'c Change>) -> String {
        let mut seen_names: Vec<String> = Vec::new();
        let mut entries: Vec<String> = Vec::new();
        for change in results {
            let name = self.with_written_names(&change.system, &change.subject);
            if seen_names.contains(&name) {
                continue;
            }

            let reason = match self.undecided_reason(change) {
                Some(reason) => format!(" ({})", self.with_written_names(&change.system, &reason)),
                None if change.is_of_guarantee()
                    && entries.is_empty()
                    && !change.what.is_empty() =>
                {
                    format!(" ({})", change.what)
                }
                None => String::new(),
            };
            entries.push(format!("{name}{reason}"));
            seen_names.push(name);
        }

        let more = entries.len().saturating_sub(MAX_NAMED_SUBJECTS);
        entries.truncate(MAX_NAMED_SUBJECTS);
        let list = entries.join(", ");
        if more == 0 { list } else { format!("{list} and {more} more") }
    }

    /// Returns, in one line, why a result leaves the change undecided. Returns `None` if the result
    /// is decided, or if no reason is known.
    fn undecided_reason(&self, change: &Change) -> Option<String> {
        if let (Turn::Unknown, Some(question)) = (change.turn, &change.question) {
            return Some(question.to_string());
        }

        let mut findings = change.findings.iter().map(|index| &self.findings[*index].finding);
        let untested_text = findings
            .find(|finding| finding.severity == Severity::Untested)
            .map(|finding| finding.reason.as_ref().unwrap_or(&finding.text).as_str());
        let reason = match (change.turn, change.before, change.after) {
            (Turn::Gone, Some(Found::Fate(_)), _) => {
                &self.words(&change.system).fill("no longer in the {manifests}")
            }
            (Turn::Gone, ..) => "its Rule is no longer tested",
            (Turn::Unknown, _, Some(Found::Fate(Fate::NeverStarts))) => "it does not start",
            (Turn::Unknown, _, Some(Found::Fate(Fate::NotTried))) => {
                untested_text.or(change.why.last().map(String::as_str))?
            }
            (Turn::Unknown, Some(Found::Fate(Fate::NotTried)), _) => "the base could not be tested",
            (Turn::Unknown, _, Some(Found::Fate(_))) => untested_text?,
            _ => return None,
        };

        Some(reason.lines().next()?.trim_end_matches('.').to_owned())
    }

    /// Returns the exit code and its reason. With `strict`, every bad result fails, even one that
    /// the base has too.
    #[must_use]
    pub fn exit(&self, strict: bool) -> Ending {
        if let Some(error) = &self.error {
            return error.clone();
        }

        let worse_subjects = self.list_subjects(&[Turn::Worse]);
        let bad_subjects = self.list_subjects(&Turn::BAD_BUT_NOT_WORSE);

        let account = self.account();
        let untested: Vec<String> =
            account.iter().filter_map(AccountedEdit::untested_reason).cloned().collect();

        let (exit, reason) = if !worse_subjects.is_empty() {
            (Exit::Violated, format!("worse than before: {worse_subjects}"))
        } else if strict && !bad_subjects.is_empty() {
            (Exit::Violated, format!("bad, and --strict lets nothing bad pass: {bad_subjects}"))
        } else if let Some(reason) = first_of(&untested) {
            (Exit::Undecided, format!("not tested: {reason}"))
        } else {
            (Exit::Conformant, self.reason_for_passing())
        };
        Ending { exit, reason }
    }
}
