//! Records how a change edits a team's guarantees (the Gherkin Rules) and their exemptions.

use super::{Change, Changes, Found, Turn};
use crate::{
    config_file::{Exemption, Systems},
    verdicts::Standing,
};
use serde::Serialize;

/// The difference in one Rule between the base and the change.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct RuleEdit {
    pub(crate) system: String,
    pub(crate) id: String,
    pub(crate) promise: String,
    pub(crate) edit: EditKind,
    /// The lines that only the base has.
    pub(crate) before: Vec<String>,
    /// The lines that only the change has.
    pub(crate) after: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum EditKind {
    Added,
    /// It keeps its scenarios and gets more.
    Extended,
    /// A scenario is altered or removed, so it may promise less.
    Edited,
    /// Only its name or its id differs.
    Reworded,
    /// Another Rule or system has its scenarios.
    Moved,
    Removed,
    DraftAdded,
    DraftRemoved,
}

impl Change {
    pub(super) fn for_removed_rule(system: &str, id: &str, promise: &str) -> Self {
        Self {
            system: system.to_owned(),
            subject: id.to_owned(),
            what: promise.to_owned(),
            before: Some(Found::Standing(Standing::NotProven)),
            after: None,
            turn: Turn::Gone,
            why: Vec::new(),
            place: None,
            findings: Vec::new(),
        }
    }
}

impl Changes {
    /// A removed Rule leaves the change undecided, even if none of its scenarios has run.
    pub(crate) fn add_removed_rules(&mut self) {
        for rule in self.rules.iter().filter(|rule| rule.edit == EditKind::Removed) {
            let RuleEdit { system, id, promise, .. } = rule;
            let has_result =
                self.changes.iter().any(|change| change.system == *system && change.subject == *id);
            if !has_result {
                self.changes.push(Change::for_removed_rule(system, id, promise));
            }
        }
    }

    /// Adds a remark for each exemption. A new exemption counts as a removed Rule. No exemption
    /// excuses a result that got worse.
    pub(crate) fn add_exemptions(&mut self, old: &Systems, new: &Systems) {
        for exemption in &new.exemptions {
            let Exemption { system, guarantee, .. } = exemption;
            let is_exempted =
                |change: &Change| change.system == *system && change.subject == *guarantee;
            self.remarks.push(exemption.to_string());
            if old.exemption(system, guarantee).is_some() {
                self.changes.retain(|change| !is_exempted(change) || change.turn != Turn::AsBad);
                continue;
            }
            // A worse result stays beside it, because a repetition may withdraw that.
            self.changes.retain(|change| !is_exempted(change) || change.turn == Turn::Worse);
            let removed = Change::for_removed_rule(system, guarantee, "a new exemption");
            self.changes.push(Change {
                why: vec![exemption.to_string()],
                place: Some(exemption.place.clone()),
                ..removed
            });
        }
    }

    /// The ids of the Rules that may promise less than before.
    pub(crate) fn edited_rules(&self) -> Vec<&str> {
        self.rules
            .iter()
            .filter(|rule| rule.edit == EditKind::Edited)
            .map(|rule| rule.id.as_str())
            .collect()
    }

    /// Adds a remark on something that blocks nothing and was not tested. The heading is then not
    /// green.
    pub(crate) fn leave_out(&mut self, remark: String) {
        self.remarks.push(remark);
        self.is_partial = true;
    }
}
