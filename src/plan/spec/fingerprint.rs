//! Identifies a scenario by what it does. Its name, its line and its Rule do not count.

use super::{DRAFT, Scenario, is_id};
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeSet;

impl Scenario {
    /// Equal for two scenarios with the same expanded steps and the same tags.
    pub(crate) fn fingerprint(&self) -> String {
        let mut hash = Sha256::new_with_prefix(json!(self.effective_tags()).to_string());
        for (step, role) in self.steps.with_roles() {
            let rows = step.table.as_ref().map(|table| &table.rows);
            hash.update(
                json!([format!("{role:?} {:?}", step.ty), step.value, step.docstring, rows])
                    .to_string(),
            );
        }
        format!("{:.16x}", hash.finalize())
    }

    /// Its text for a reader, with the Background and the steps of the team's definitions.
    pub(crate) fn expanded_text(&self) -> Vec<String> {
        let mut text: Vec<String> =
            self.effective_tags().iter().map(|tag| format!("@{tag}")).collect();
        text.push(format!("Scenario: {}", self.name));
        for (index, step) in self.steps.iter().enumerate() {
            let lines = self.lines(index);
            // The steps of a built-in definition share one line.
            if index > 0 && self.lines(index - 1) == lines {
                continue;
            }
            text.extend(lines.last().map(super::Line::step));
            text.extend(
                step.docstring.iter().flat_map(|block| block.trim().lines()).map(str::to_owned),
            );
            text.extend(
                step.table
                    .iter()
                    .flat_map(|table| &table.rows)
                    .map(|row| format!("| {} |", row.join(" | "))),
            );
        }
        text
    }

    /// The tags that may decide whether and how it runs.
    fn effective_tags(&self) -> BTreeSet<&String> {
        self.tags.iter().filter(|tag| !is_id(tag) && *tag != DRAFT).collect()
    }
}
