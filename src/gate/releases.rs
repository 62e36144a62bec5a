//! Which declared releases a change touches. Only those are pulled and rendered.

use crate::manifest::{Releases, Untested};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};

/// The releases of all sets that were read in one version.
#[derive(Debug, Default)]
pub(super) struct Seen {
    /// The set, name, subject and fingerprint of each.
    declared: BTreeSet<[String; 4]>,
    /// Why something cannot run, by its subject and fingerprint.
    untested: BTreeMap<(String, String), String>,
    /// The resources that an operator runs on the target.
    operated: BTreeSet<String>,
    /// The releases that mention no Redis and cannot be rendered: their set, and why.
    pub(super) left_out: Vec<(String, String)>,
    /// The charts and values files that they use.
    pub(super) used: BTreeSet<PathBuf>,
}

impl Seen {
    pub(super) fn of<'r>(sets: impl Iterator<Item = (&'r String, &'r Releases)>, runs_operators: bool) -> Self {
        let mut seen = Self::default();
        for (set, releases) in sets {
            seen.declared
                .extend(releases.declared.iter().cloned().map(|(name, subject, fingerprint)| [set.clone(), name, subject, fingerprint]));
            seen.used.extend(releases.used.iter().cloned());
            let sentence = |untested: &Untested| format!("{}: {} was not tested: {}", untested.place, untested.subject, untested.reason);
            let (operated, untested): (Vec<_>, Vec<_>) = releases.untested.iter().partition(|one| one.needs_operator && runs_operators);
            seen.operated.extend(operated.into_iter().map(|one| one.subject.clone()));
            seen.untested.extend(untested.into_iter().map(|one| ((one.subject.clone(), one.fingerprint.clone()), sentence(one))));
            seen.left_out.extend(releases.left_out.iter().map(|one| (set.clone(), sentence(one))));
        }
        seen
    }

    pub(super) fn declares_any(&self) -> bool {
        !self.declared.is_empty()
    }

    pub(super) fn is_untested(&self, subject: &str) -> bool {
        self.untested.keys().any(|(known, _)| known == subject)
    }

    /// Whether a set has dealt with this release or resource.
    pub(super) fn knows(&self, subject: &str) -> bool {
        self.is_untested(subject) || self.operated.contains(subject) || self.declared.iter().any(|[_, _, known, _]| known == subject)
    }

    /// The names of the releases that differ in the other version.
    pub(super) fn changed(&self, other: &Self) -> BTreeSet<String> {
        self.declared.symmetric_difference(&other.declared).map(|[_, name, ..]| name.clone()).collect()
    }

    /// A sentence for each thing that cannot run and that differs between this version and the later one.
    pub(super) fn changed_and_untested(&self, later: &Self) -> Vec<String> {
        let new = later.untested.iter().filter(|(key, _)| !self.untested.contains_key(key)).map(|(_, sentence)| sentence.clone());
        let old = self.untested.iter().filter(|((subject, _), _)| !later.is_untested(subject));
        new.chain(old.map(|(_, sentence)| format!("before the change, {sentence}"))).collect()
    }
}
