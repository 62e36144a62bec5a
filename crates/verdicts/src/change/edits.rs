//! Records how a change edits a team's guarantees and their exemptions.
//!
//! An exemption is an entry of the config file that excuses a system from one guarantee.

use super::{Change, Changes, Found, OpenQuestion, Turn};
use crate::{
    Standing,
    finding::{Fix, Severity},
};
use redis_conformance_plan::config_file::{Exemption, Systems};
use serde::Serialize;
use std::{collections::BTreeMap, path::PathBuf};

/// The difference in one Rule between the base and the change.
#[derive(Clone, Debug)]
pub struct RuleEdit {
    pub system: String,
    /// The id of the guarantee, such as `MCP-P5`.
    pub id: String,
    /// The Rule's name, which states the guarantee in one sentence.
    pub promise: String,
    pub edit: EditKind,
    /// The lines that only the base has.
    pub before: Vec<String>,
    /// The lines that only the change has.
    pub after: Vec<String>,
    /// A check or fault that the Rule loses, with nothing in its place.
    pub removed_step: Option<String>,
}

/// The way in which a change edits a Rule. A draft is a Rule without a scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum EditKind {
    Added,
    /// The Rule keeps its scenarios and gets more.
    Extended,
    /// A scenario is altered or removed, so the Rule may promise less.
    Edited,
    /// Only the Rule's name or id differs.
    Reworded,
    /// The Rule's scenarios now belong to another Rule or system.
    Moved,
    Removed,
    DraftAdded,
    DraftRemoved,
}

impl Change {
    /// Creates the result for a guarantee that only the base has. Such a result leaves the change
    /// undecided.
    pub(super) fn for_removed_rule(system: &str, id: &str, promise: &str) -> Self {
        Self {
            system: system.to_owned(),
            subject: id.to_owned(),
            what: promise.to_owned(),
            event: None,
            before: Some(Found::Standing(Standing::NotProven)),
            after: None,
            turn: Turn::Gone,
            why: Vec::new(),
            place: None,
            findings: Vec::new(),
            is_predicted_loss: false,
            question: None,
        }
    }
}

impl Changes {
    /// Adds a result for each removed Rule that has none yet. A removed Rule thus leaves the change
    /// undecided, even if none of its scenarios has run.
    pub fn add_removed_rules(&mut self) {
        for rule in self.rule_edits.iter().filter(|rule| rule.edit == EditKind::Removed) {
            let RuleEdit { system, id, promise, .. } = rule;
            let has_result =
                self.changes.iter().any(|change| change.system == *system && change.subject == *id);
            if !has_result {
                self.changes.push(Change::for_removed_rule(system, id, promise));
            }
        }
    }

    /// Adds an undecided result for each Rule that loses a check or a fault. It stands beside the
    /// result of the remaining steps, which cannot show that the promise is still kept. A
    /// guarantee that the base exempts, by its settings `old`, promises nothing.
    pub fn add_removed_steps(&mut self, old: &Systems) {
        for RuleEdit { system, id, removed_step, .. } in &self.rule_edits {
            let Some(step) = removed_step else { continue };
            if old.exemption(system, id).is_some() {
                continue;
            }

            let what = format!("without the step `{step}`");
            self.changes.push(Change {
                after: Some(Found::Standing(Standing::NotProven)),
                turn: Turn::Unknown,
                why: vec![format!("the Rule promises less; restore the step, or accept {id}")],
                ..Change::for_removed_rule(system, id, &what)
            });
        }
    }

    /// Adds a remark for each exemption, and drops the results that it excuses. `old` and `new` are
    /// the settings of the base and of the change.
    ///
    /// A new exemption counts as a removed Rule. No exemption excuses a result that got worse.
    pub fn add_exemptions(&mut self, old: &Systems, new: &Systems) {
        for exemption in &new.exemptions {
            let Exemption { system, guarantee, .. } = exemption;
            let is_exempted =
                |change: &Change| change.system == *system && change.subject == *guarantee;
            self.remarks.push(exemption.to_string());

            let is_in_base = old.exemption(system, guarantee).is_some();
            if is_in_base {
                self.changes.retain(|change| !is_exempted(change) || change.turn != Turn::AsBad);
                continue;
            }

            // A worse result stays, and the exemption gets a result of its own beside it, because
            // a second run may withdraw the worse result.
            self.changes.retain(|change| !is_exempted(change) || change.turn == Turn::Worse);
            let removed = Change::for_removed_rule(system, guarantee, "a new exemption");
            self.changes.push(Change {
                why: vec![exemption.to_string()],
                place: Some(exemption.place.clone()),
                ..removed
            });
        }
    }

    /// Leaves each regression of a built-in guarantee undecided, if the change edits its promise.
    /// `documents` has the edited document for the id of each such guarantee.
    pub fn follow_edited_promises(&mut self, system: &str, documents: &BTreeMap<String, PathBuf>) {
        for index in 0..self.changes.len() {
            let change = &self.changes[index];
            let Some(document) = documents.get(&change.subject) else { continue };
            if change.system != system || change.turn != Turn::Worse || self.is_blocked(change) {
                continue;
            }

            let change = &mut self.changes[index];
            change.turn = Turn::Unknown;
            change.question = Some(OpenQuestion::EditedDocument(document.clone()));

            let advice = format!(
                "The change edits {} too, and the built-in guarantee still has the old promise. \
                 To edit it, run `verify {system}`, copy sources/features/{system} from its \
                 evidence folder into the repository, and name the copy as `features` of {system} \
                 in the config file.",
                document.display()
            );
            for reported in &mut self.findings {
                let finding = &mut reported.finding;
                if reported.system == system && finding.id == change.subject {
                    let safe_for_existing_data = true;
                    finding.fix = Some(Fix::advice(advice.clone(), safe_for_existing_data));
                    finding.severity = Severity::Warning;
                    finding.citation = None;
                }
            }
        }
    }

    /// The ids of the Rules that may promise less than before.
    pub fn edited_rules(&self) -> Vec<&str> {
        self.rule_edits
            .iter()
            .filter(|rule| rule.edit == EditKind::Edited)
            .map(|rule| rule.id.as_str())
            .collect()
    }
}
