//! The account of a change: one list that says what became of each of its edits.
//!
//! `gate` passes only if no edit of the list is untested, and it says that nothing has changed only
//! if none has an effect.

use super::{Change, Changes, Turn};
use std::collections::BTreeMap;

/// One difference between the base and the change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccountedEdit {
    /// The deployment or system that has the edit.
    pub system: Option<String>,
    /// The object, file or guarantee that differs. `None` if only the reason names it.
    pub subject: Option<String>,
    pub state: EditState,
}

/// What became of an edit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EditState {
    /// `by` is the deployment or system that has the results. It is another one if they share a
    /// run.
    Tested {
        by: String,
    },
    WithoutEffect {
        reason: String,
    },
    NotTested {
        reason: String,
    },
    /// It was not tested, and a flag or an entry of `accept` allows that.
    Accepted {
        reason: String,
    },
}

impl AccountedEdit {
    fn unnamed(system: Option<&str>, state: EditState) -> Self {
        Self { system: system.map(str::to_owned), subject: None, state }
    }

    /// Returns why the edit was not tested, or `None` if it does not hold the change back.
    pub(super) fn untested_reason(&self) -> Option<&String> {
        match &self.state {
            EditState::NotTested { reason } => Some(reason),
            _ => None,
        }
    }

    pub(super) fn has_effect(&self) -> bool {
        !matches!(self.state, EditState::WithoutEffect { .. })
    }
}

impl Changes {
    /// Returns every edit with its final state. An edit counts as tested only if all results of its
    /// run are decided. Whatever else leaves the change undecided is an entry of its own.
    pub fn account(&self) -> Vec<AccountedEdit> {
        let open_reasons = self.reasons_of_open_results();
        let mut account = self.edits.clone();
        for edit in &mut account {
            let system = match &edit.state {
                EditState::Tested { by } => Some(by),
                EditState::NotTested { .. } => edit.system.as_ref(),
                EditState::WithoutEffect { .. } | EditState::Accepted { .. } => None,
            };
            if let Some(reason) = system.and_then(|system| open_reasons.get(system.as_str())) {
                edit.state = EditState::NotTested { reason: reason.clone() };
            }
        }

        let of_results = open_reasons.iter().map(|(system, reason)| (Some(*system), reason));
        let of_files = self.undecided.iter().map(|reason| (None, reason));
        for (system, reason) in of_results.chain(of_files) {
            if !account.iter().any(|edit| edit.untested_reason() == Some(reason)) {
                let state = EditState::NotTested { reason: reason.clone() };
                account.push(AccountedEdit::unnamed(system, state));
            }
        }
        account
    }

    /// Lists the subjects with undecided results, for each system that has any.
    fn reasons_of_open_results(&self) -> BTreeMap<&str, String> {
        let mut by_system = BTreeMap::<&str, Vec<&Change>>::new();
        for change in self.turned(&Turn::UNDECIDED) {
            by_system.entry(&change.system).or_default().push(change);
        }
        by_system.into_iter().map(|(system, open)| (system, self.subjects_of(open))).collect()
    }

    /// Marks the edits that were not tested for this reason as accepted.
    pub(super) fn accept_edits(&mut self, reason: &String) {
        let accepted = EditState::Accepted { reason: reason.clone() };
        let mut is_listed = false;
        for edit in self.edits.iter_mut().filter(|edit| edit.untested_reason() == Some(reason)) {
            edit.state = accepted.clone();
            is_listed = true;
        }
        if !is_listed {
            self.edits.push(AccountedEdit::unnamed(None, accepted));
        }
    }
}
