//! Identifies a Gherkin scenario by what it does, so that two scenarios can be compared. Its name,
//! its line and its Rule do not count.
//!
//! Its steps are "expanded": the Background comes first, and each use of a definition is replaced
//! by its steps.

use super::{DRAFT_TAG, Scenario, is_guarantee_id};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

impl Scenario {
    /// Returns a hash that is equal for two scenarios with the same expanded steps and tags.
    pub fn fingerprint(&self) -> String {
        let mut hash = Sha256::new_with_prefix(json!(self.effective_tags()).to_string());
        for (step, role) in self.steps.with_roles() {
            let rows = step.table.as_ref().map(|table| &table.rows);
            let content =
                json!([format!("{role:?} {:?}", step.ty), step.value, step.docstring, rows]);
            hash.update(content.to_string());
        }
        hex::encode(&hash.finalize()[..8])
    }

    /// Returns the scenario as lines of Gherkin for display, with the Background and the steps of
    /// its definitions.
    pub fn expanded_text(&self) -> Vec<String> {
        let mut text: Vec<String> =
            self.effective_tags().iter().map(|tag| format!("@{tag}")).collect();
        text.push(format!("Scenario: {}", self.name));

        for (index, step) in self.steps.iter().enumerate() {
            text.extend(self.source_lines(index).last().map(super::StepLine::with_keyword));
            if let Some(doc_string) = &step.docstring {
                text.extend(doc_string.trim().lines().map(str::to_owned));
            }
            if let Some(table) = &step.table {
                text.extend(table.rows.iter().map(|row| format!("| {} |", row.join(" | "))));
            }
        }
        text
    }

    /// Returns the tags that may decide whether and how the scenario runs: all but the ids of
    /// guarantees and `@draft`.
    fn effective_tags(&self) -> BTreeSet<&String> {
        self.tags.iter().filter(|tag| !is_guarantee_id(tag) && *tag != DRAFT_TAG).collect()
    }
}
