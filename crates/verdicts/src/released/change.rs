//! Keeps the released shape of `Changes`, the comparison of two versions of the manifests.
//!
//! The program itself uses `verdicts::change::Changes`, here called `Engine`, which may gain
//! fields. This copy converts to that type and lets it do the work.

use super::Verdict;
use crate::{
    Ending, Reported,
    change::{Change, Changes as Engine, Turn},
};
use serde::Serialize;
use std::{collections::BTreeSet, mem};

/// The differences between the verdicts of two versions, and what could not be compared.
#[derive(Clone, Debug, Default, Serialize)]
#[expect(missing_docs, reason = "the engine's type describes the fields")]
pub struct Changes {
    pub changes: Vec<Change>,
    pub remarks: Vec<String>,
    pub undecided: Vec<String>,
    pub findings: Vec<Reported>,
    #[serde(skip)]
    pub error: Option<Ending>,
    #[serde(skip)]
    pub of_compose: BTreeSet<String>,
}

impl From<Engine> for Changes {
    fn from(
        Engine { changes, remarks, undecided, findings, error, of_compose, .. }: Engine,
    ) -> Self {
        Self { changes, remarks, undecided, findings, error, of_compose }
    }
}

impl From<Changes> for Engine {
    fn from(Changes { changes, remarks, undecided, findings, error, of_compose }: Changes) -> Self {
        Self { changes, remarks, undecided, findings, error, of_compose, ..Self::default() }
    }
}

impl Changes {
    /// Compares two verdicts of one system.
    pub fn add(&mut self, system: &str, before: &Verdict, after: &Verdict) {
        let mut changes = Engine::from(mem::take(self));
        changes.add(system, &before.engine(), &after.engine());
        *self = changes.into();
    }

    /// Returns the changes that have one of these outcomes.
    pub fn turned<'c>(&'c self, turns: &'c [Turn]) -> impl Iterator<Item = &'c Change> {
        self.changes.iter().filter(|change| turns.contains(&change.turn))
    }

    /// The exit code; `strict` lets nothing bad pass.
    #[must_use]
    pub fn exit(&self, strict: bool) -> Ending {
        Engine::from(self.clone()).exit(strict)
    }
}
