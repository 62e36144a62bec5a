//! Keeps the latest long walks. A run asks for the roles of the same containers many times, and a
//! chart's start script can have thousands of paths.

use crate::redis::roles::disk::ContainerMachine;
use redis_conformance_shell::{Files, Walk, Word, walk};
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

/// How many walks are kept.
const CAPACITY: usize = 64;
/// A walk with fewer commands is about as quick as a copy of its machine.
const FEWEST_COMMANDS: usize = 20;

/// A walk, with all that it depends on.
struct KnownWalk {
    words: Vec<Word>,
    machine: ContainerMachine<'static>,
    files: Files,
    walk: Arc<Walk>,
}

/// The kept walks. The latest that was used comes first.
pub(super) struct RecentWalks(Mutex<VecDeque<KnownWalk>>);

impl RecentWalks {
    pub(super) const fn new() -> Self {
        Self(Mutex::new(VecDeque::new()))
    }

    /// Returns what [`walk`] returns, from a recent call with equal arguments if there was one.
    pub(super) fn walk(
        &self,
        machine: &ContainerMachine<'_>,
        words: Vec<Word>,
        files: Files,
    ) -> Arc<Walk> {
        if let Some(walk) = self.find(machine, &words, &files) {
            return walk;
        }

        let walk = Arc::new(walk(machine, words.clone(), files.clone()));
        if walk.commands.len() >= FEWEST_COMMANDS {
            let known = KnownWalk { words, machine: machine.detached(), files, walk: walk.clone() };
            let mut recent = self.lock();
            recent.push_front(known);
            recent.truncate(CAPACITY);
        }
        walk
    }

    fn find(
        &self,
        machine: &ContainerMachine<'_>,
        words: &[Word],
        files: &Files,
    ) -> Option<Arc<Walk>> {
        let mut recent = self.lock();
        let position = recent.iter().position(|known| {
            known.words == words && known.machine == *machine && known.files == *files
        })?;
        let known = recent.remove(position)?;
        let walk = known.walk.clone();
        recent.push_front(known);
        Some(walk)
    }

    fn lock(&self) -> MutexGuard<'_, VecDeque<KnownWalk>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_walk_is_reused_only_for_equal_arguments() {
        let recent = RecentWalks::new();
        let walk_in = |machine: &ContainerMachine<'_>, file: &str| {
            let script = format!("touch {file}\n").repeat(FEWEST_COMMANDS);
            let words =
                ["sh", "-c", &script].map(|text| Word { text: text.into(), ..Word::default() });
            recent.walk(machine, words.to_vec(), Files::default())
        };
        let mut machine = ContainerMachine::default();
        let first = walk_in(&machine, "/a");

        assert!(!Arc::ptr_eq(&first, &walk_in(&machine, "/b")));
        assert!(Arc::ptr_eq(&first, &walk_in(&machine, "/a")));
        machine.has_other_entrypoint = true;
        assert!(!Arc::ptr_eq(&first, &walk_in(&machine, "/a")));
    }
}
