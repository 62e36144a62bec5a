//! The guard against cycles and the size budget of every reader that follows a reference.
//!
//! A reference is anything that leads a reader to more input, such as a kustomization's resource, a
//! variable, a YAML alias or Redis's `include`. Without limits, a small file could keep a reader
//! busy forever or fill the memory.

#[cfg(test)]
mod tests;

use crate::{ManifestError, Place};
use redis_conformance_base::root::BaseFolder;
use std::{
    collections::{HashMap, HashSet},
    hash::{BuildHasher as _, Hash, RandomState},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
};

const MIB: usize = 1 << 20;

/// The longest allowed chain of references. Readers recurse along the chain.
const MAX_CHAIN_LENGTH: usize = 32;

/// A resource that reading uses up. Each has its own limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// The number of references to something that was read before. First visits are free, because
    /// there cannot be more of them than the input has files and variables.
    Repeats,
    /// Bytes that the expansion of variables, scripts and Redis's `include` produces.
    Text,
    /// The number of YAML values.
    Values,
    /// Bytes of whole documents: YAML with its aliases expanded, or an unpacked chart.
    Content,
}

impl Cost {
    pub(crate) const fn limit(self) -> usize {
        match self {
            Self::Repeats => 5_000,
            Self::Text => 8 * MIB,
            Self::Values => 1_000_000,
            Self::Content => 128 * MIB,
        }
    }

    fn limit_in_words(self) -> String {
        match self {
            Self::Repeats => format!("{} repeated references", self.limit()),
            Self::Values => format!("{} values", self.limit()),
            Self::Text | Self::Content => format!("{} MiB of text", self.limit() / MIB),
        }
    }
}

/// Why a reference is not followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GuardError {
    #[error("refers back to itself")]
    Cycle,
    #[error("has references more than {MAX_CHAIN_LENGTH} levels deep")]
    TooDeep,
    #[error("expands to more than {}", .0.limit_in_words())]
    TooLarge(Cost),
}

impl GuardError {
    /// Returns the error to show for the reference at this place.
    pub(crate) fn at(self, place: Place) -> ManifestError {
        let remedy = if self == Self::Cycle {
            "remove the reference"
        } else {
            "remove repeated or nested references"
        };
        ManifestError::Reference { place, words: format!("this {self}: {remedy}") }
    }
}

/// The chain of references that led a reader to its current input.
///
/// A guard shares its budget with all guards that are derived from it. Once a limit is exceeded,
/// they all refuse everything.
#[derive(Clone, Debug, Default)]
pub struct Guard {
    /// The hash of each target that was followed. `None` is a level added by [`Self::nest`].
    chain: Vec<Option<u64>>,
    budget: Arc<SharedReadBudget>,
}

#[derive(Debug, Default)]
struct SharedReadBudget {
    /// The amounts spent so far, indexed by [`Cost`].
    spent: [AtomicUsize; 4],
    hasher: RandomState,
    /// The hashes of all targets visited so far.
    visited: Mutex<HashSet<u64>>,
    /// The first limit that was exceeded.
    exceeded: OnceLock<GuardError>,
}

impl Guard {
    /// Returns the guard for reading the target of a reference. A path must come from
    /// [`canonical_path`].
    pub(crate) fn follow(&self, target: impl Hash) -> Result<Self, GuardError> {
        let target_hash = Some(self.budget.hasher.hash_one(&target));
        if self.chain.contains(&target_hash) {
            return Err(GuardError::Cycle);
        }

        let is_repeat = !self.mark_first_visit(target);
        let repeat_count = usize::from(is_repeat);
        self.spend(Cost::Repeats, repeat_count)?;
        self.descend(target_hash)
    }

    /// Returns the guard for a part of the current input, such as an archive in an archive. A part
    /// cannot form a cycle.
    pub(crate) fn nest(&self) -> Result<Self, GuardError> {
        self.descend(None)
    }

    /// Returns a guard whose chain is one level longer. Fails if the chain would be too long, or
    /// another limit was exceeded before.
    fn descend(&self, target_hash: Option<u64>) -> Result<Self, GuardError> {
        if self.chain.len() == MAX_CHAIN_LENGTH {
            self.record_exceeded_limit(GuardError::TooDeep);
        }
        self.check()?;

        let mut chain = self.chain.clone();
        chain.push(target_hash);
        Ok(Self { chain, budget: Arc::clone(&self.budget) })
    }

    /// Records that the target was visited, and returns whether this is the first time. A reader
    /// that needs each target only once can skip the later visits.
    pub fn mark_first_visit(&self, target: impl Hash) -> bool {
        let mut visited = self.budget.visited.lock().unwrap_or_else(PoisonError::into_inner);
        visited.insert(self.budget.hasher.hash_one(target))
    }

    /// Takes an amount from the budget. Fails if this or any other limit is exceeded.
    pub(crate) fn spend(&self, cost: Cost, amount: usize) -> Result<(), GuardError> {
        let spent_before = self.budget.spent[cost as usize].fetch_add(amount, Ordering::Relaxed);
        if spent_before.saturating_add(amount) > cost.limit() {
            self.record_exceeded_limit(GuardError::TooLarge(cost));
        }
        self.check()
    }

    /// Takes the memory of these strings from the budget. A reader stores each string together with
    /// its location, so even an empty string has a cost.
    pub(crate) fn spend_texts<'t>(
        &self,
        texts: impl Iterator<Item = &'t str>,
    ) -> Result<(), GuardError> {
        let overhead = size_of::<(String, Place)>();
        self.spend(Cost::Text, texts.map(|text| text.len() + overhead).sum())
    }

    /// Makes [`Self::check`] fail from now on, for all guards that share this budget. If another
    /// limit was exceeded before, its error stays.
    fn record_exceeded_limit(&self, error: GuardError) {
        self.budget.exceeded.get_or_init(|| error);
    }

    /// Fails if a limit was exceeded.
    pub(crate) fn check(&self) -> Result<(), GuardError> {
        match self.budget.exceeded.get() {
            Some(&error) => Err(error),
            None => Ok(()),
        }
    }
}

/// Returns the absolute path of a file or folder, with all links resolved. A path that does not
/// exist is returned unchanged.
pub fn canonical_path(path: &Path) -> PathBuf {
    BaseFolder::CURRENT.canonicalize(path)
}

/// Calls `read` once for `start` and for each path that `read` returns, depth first. Cycles are
/// skipped.
///
/// If two overlays share a base, the base is read once but counts twice against the budget, and so
/// does everything below it. That is because kustomize and Helm will process it once for each
/// route.
pub(crate) fn traverse(
    start: &Path,
    base_folder: &BaseFolder,
    mut read: impl FnMut(&Path) -> Result<Vec<PathBuf>, ManifestError>,
) -> Result<(), ManifestError> {
    let mut pending = vec![(start.to_owned(), Guard::default())];
    let mut targets_by_path: HashMap<PathBuf, Vec<PathBuf>> = HashMap::new();

    while let Some((path, parent_guard)) = pending.pop() {
        let guard = match parent_guard.follow(base_folder.canonicalize(&path)) {
            Ok(guard) => guard,
            Err(GuardError::Cycle) => continue,
            Err(error) => return Err(error.at(Place::of_file(&path))),
        };

        // The targets are taken out of the cache here, and put back below.
        let targets = match targets_by_path.remove(&path) {
            Some(targets) => targets,
            None => read(&path)?,
        };
        for target in targets.iter().rev() {
            pending.push((target.clone(), guard.clone()));
        }
        targets_by_path.insert(path, targets);
    }
    Ok(())
}
