//! The guard against cycles and the size budget of every reader that follows a reference.

#[cfg(test)]
mod tests;

use crate::{
    base::root::Root,
    manifest::{ManifestError, Place},
};
use std::{
    collections::{HashMap, HashSet},
    hash::{BuildHasher as _, Hash, RandomState},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, OnceLock, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
};

/// What a reader uses up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cost {
    /// References to something that was read before. First visits are free: the input bounds them.
    Repeats,
    /// Bytes that variables, scripts and Redis's `include` produce.
    Text,
    /// Values of YAML.
    Values,
    /// Bytes of expanded YAML or of an unpacked chart.
    Content,
}

impl Cost {
    pub(in crate::manifest) const fn limit(self) -> usize {
        match self {
            Self::Repeats => 5_000,
            Self::Text => 8 << 20,
            Self::Values => 1_000_000,
            Self::Content => 128 << 20,
        }
    }

    fn limit_in_words(self) -> String {
        match self {
            Self::Repeats => format!("{} repeated references", self.limit()),
            Self::Values => format!("{} values", self.limit()),
            Self::Text | Self::Content => format!("{} MiB of text", self.limit() >> 20),
        }
    }
}

/// The longest chain of references. Readers recurse along it.
const MAX_CHAIN: usize = 32;

/// Why a reference is not followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    #[error("refers back to itself")]
    Cycle,
    #[error("has references more than {MAX_CHAIN} levels deep")]
    TooDeep,
    #[error("expands to more than {}", .0.limit_in_words())]
    TooLarge(Cost),
}

impl Refused {
    /// The error for the reference at this place.
    pub(in crate::manifest) fn at(self, place: Place) -> ManifestError {
        let remedy = if self == Self::Cycle {
            "remove the reference"
        } else {
            "remove repeated or nested references"
        };
        ManifestError::Reference { place, words: format!("this {self}: {remedy}") }
    }
}

/// The chain of references that led a reader here. All guards that come from one share its budget,
/// and after one limit is exceeded they refuse everything.
#[derive(Clone, Debug, Default)]
pub(crate) struct Guard {
    chain: Vec<Option<u64>>,
    budget: Arc<Budget>,
}

#[derive(Debug, Default)]
struct Budget {
    /// By [`Cost`].
    spent: [AtomicUsize; 4],
    hasher: RandomState,
    visited: Mutex<HashSet<u64>>,
    exceeded: OnceLock<Refused>,
}

impl Guard {
    /// The guard for reading what a reference leads to. A path must be [`real`].
    pub(in crate::manifest) fn follow(&self, target: impl Hash) -> Result<Self, Refused> {
        let id = Some(self.budget.hasher.hash_one(&target));
        if self.chain.contains(&id) {
            return Err(Refused::Cycle);
        }
        self.spend(Cost::Repeats, usize::from(!self.is_first_visit(target)))?;
        self.deeper(id)
    }

    /// The guard for a part of what is being read, such as an archive in an archive. That cannot be
    /// a cycle.
    pub(in crate::manifest) fn nest(&self) -> Result<Self, Refused> {
        self.deeper(None)
    }

    fn deeper(&self, id: Option<u64>) -> Result<Self, Refused> {
        if self.chain.len() == MAX_CHAIN {
            self.budget.exceeded.get_or_init(|| Refused::TooDeep);
        }
        self.check().map(|()| Self {
            chain: [&self.chain[..], &[id]].concat(),
            budget: Arc::clone(&self.budget),
        })
    }

    /// Notes a visit, for a reader that needs each target only once.
    pub(crate) fn is_first_visit(&self, target: impl Hash) -> bool {
        self.budget
            .visited
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(self.budget.hasher.hash_one(target))
    }

    pub(in crate::manifest) fn spend(&self, cost: Cost, amount: usize) -> Result<(), Refused> {
        if self.budget.spent[cost as usize]
            .fetch_add(amount, Ordering::Relaxed)
            .saturating_add(amount)
            > cost.limit()
        {
            self.budget.exceeded.get_or_init(|| Refused::TooLarge(cost));
        }
        self.check()
    }

    /// Spends the memory of texts that are each kept with a place, so that empty ones count too.
    pub(in crate::manifest) fn spend_texts<'t>(
        &self,
        texts: impl Iterator<Item = &'t str>,
    ) -> Result<(), Refused> {
        self.spend(Cost::Text, texts.map(|text| text.len() + size_of::<(String, Place)>()).sum())
    }

    /// Fails if a limit was exceeded.
    pub(in crate::manifest) fn check(&self) -> Result<(), Refused> {
        self.budget.exceeded.get().copied().map_or(Ok(()), Err)
    }

    pub(in crate::manifest) fn is_at_top(&self) -> bool {
        self.chain.is_empty()
    }
}

/// The one name of a file or folder, whichever links lead to it. A path that does not exist stays
/// as it is.
pub(crate) fn real(path: &Path) -> PathBuf {
    Root::CURRENT.real(path)
}

/// Calls `read` once for `start` and for each path that it returns, depth first. Cycles are left
/// out. Every route to a path counts against the budget, because kustomize and Helm take them all.
pub(crate) fn traverse(
    start: &Path,
    root: &Root,
    mut read: impl FnMut(&Path) -> Result<Vec<PathBuf>, ManifestError>,
) -> Result<(), ManifestError> {
    let (mut open, mut targets) = (vec![(start.to_owned(), Guard::default())], HashMap::new());
    while let Some((path, above)) = open.pop() {
        let guard = match above.follow(root.real(&path)) {
            Err(Refused::Cycle) => continue,
            followed => followed.map_err(|refused| refused.at(Place::of_file(&path)))?,
        };
        let next = targets.remove(&path).map_or_else(|| read(&path), Ok)?;
        open.extend(next.iter().rev().map(|target| (target.clone(), guard.clone())));
        targets.insert(path, next);
    }
    Ok(())
}
