//! Words the result of a change that passes, and says whether it needs a review.
//!
//! Only what the change brings needs one. What was wrong before never does.

use super::{AccountedEdit, Change, Changes, Found, Turn};
use crate::{Standing, finding::Severity};
use std::collections::BTreeSet;

impl Changes {
    /// Adds a remark about something that does not block the change, but that a reviewer must see.
    pub fn note_untested(&mut self, remark: String) {
        self.remarks.push(remark.clone());
        self.remarks_to_review.push(remark);
    }

    /// Whether a change that passes gets a warning sign.
    pub fn needs_review(&self) -> bool {
        self.turned(&[Turn::Accepted]).next().is_some() || !self.news().is_empty()
    }

    /// Returns the heading of a change that passes.
    pub fn heading_of_pass(&self) -> String {
        self.describe_pass(None)
    }

    /// Returns the last line of a change that passes. Unlike the heading, it also names the bad
    /// results that the change did not cause.
    pub(super) fn reason_for_passing(&self) -> String {
        self.describe_pass(self.describe_old_harm())
    }

    fn describe_pass(&self, old_harm: Option<String>) -> String {
        let accepted = self.list_subjects(&[Turn::Accepted]);
        let news = self.news();
        let has_report = !self.changes.is_empty() || !self.findings.is_empty() || !news.is_empty();
        let mut clauses = vec![if !accepted.is_empty() {
            format!("nothing got worse but what was accepted: {accepted}")
        } else if has_report || self.account().iter().any(AccountedEdit::has_effect) {
            "nothing got worse".to_owned()
        } else {
            "nothing that Redis needs has changed".to_owned()
        }];

        clauses.extend(old_harm);
        clauses.extend(first_of(&news));
        clauses.join("; ")
    }

    /// Names the first result that is as bad as before, or else a loss that its use allows.
    fn describe_old_harm(&self) -> Option<String> {
        if let Some(old) = self.turned(&[Turn::AsBad]).max_by_key(|change| change.loses_writes()) {
            return Some(format!("{}, as before", self.describe_harm(old)));
        }
        let mut others = self.turned(&[Turn::Same, Turn::Better, Turn::New]);
        others.find(|change| change.loses_writes()).map(|change| self.describe_harm(change))
    }

    fn describe_harm(&self, change: &Change) -> String {
        let harm = if change.loses_writes() {
            "loses writes"
        } else if change.is_of_guarantee() {
            "does not hold"
        } else {
            "fails"
        };
        format!("{} {harm}", self.subjects_of([change]))
    }

    /// Describes all that the change brings for a review, the most important first.
    fn news(&self) -> Vec<String> {
        let mut news = Vec::new();
        let edited_rules = self.edited_rules();
        if !edited_rules.is_empty() {
            news.push(format!("review the edited scenarios of {}", edited_rules.join(", ")));
        }

        for change in self.turned(&[Turn::NewAndBad]) {
            news.push(format!("new: {}", self.describe_harm(change)));
        }
        for change in self.turned(&[Turn::New]) {
            if matches!(change.after, Some(Found::Standing(standing)) if standing != Standing::Holds)
            {
                news.push(format!("new: {} was not tested in full", change.subject));
            }
        }

        for (index, reported) in self.findings.iter().enumerate() {
            let finding = &reported.finding;
            let is_settled = finding.is_hint || finding.accepted.is_some();
            if finding.severity == Severity::Warning && !is_settled && !self.has_old_cause(index) {
                news.push(format!("new warning: {}", finding.title()));
            }
        }
        news.extend(self.remarks_to_review.iter().cloned());
        news
    }
}

/// Returns the first line of the first text, with the number of other texts.
pub(super) fn first_of(texts: &[String]) -> Option<String> {
    let first = texts.first()?;
    let line = first.lines().next().unwrap_or_default();
    let others: BTreeSet<&String> = texts.iter().filter(|text| *text != first).collect();
    Some(match others.len() {
        0 => line.to_owned(),
        count => format!("{line} (and {count} more)"),
    })
}
