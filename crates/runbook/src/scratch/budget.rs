//! Limits how many files and bytes are copied.

use std::{fs, path::Path};

/// The number of files and bytes that may still be copied. A folder counts as a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SizeBudget {
    pub(crate) files: u64,
    pub(crate) bytes: u64,
}

impl SizeBudget {
    /// Takes a file, or a folder with all that is in it, out of the budget. Returns `false`, and
    /// takes nothing, if it does not fit. Links are not followed.
    pub(crate) fn take(&mut self, path: &Path) -> bool {
        let rest = self.without(path);
        *self = rest.unwrap_or(*self);
        rest.is_some()
    }

    /// Like [`Self::take`], but counts only the files, whatever their size.
    pub(super) fn take_entries(&mut self, path: &Path) -> bool {
        let rest = Self { bytes: u64::MAX, ..*self }.without(path);
        self.files = rest.map_or(self.files, |rest| rest.files);
        rest.is_some()
    }

    /// Stops as soon as the budget is spent, so that a huge folder costs no more than a small one.
    fn without(mut self, path: &Path) -> Option<Self> {
        // What cannot be read cannot be copied either, and so costs nothing.
        let Ok(metadata) = fs::symlink_metadata(path) else { return Some(self) };
        self.files = self.files.checked_sub(1)?;
        if !metadata.is_dir() {
            self.bytes = self.bytes.checked_sub(metadata.len())?;
            return Some(self);
        }

        let Ok(entries) = fs::read_dir(path) else { return Some(self) };
        entries.flatten().try_fold(self, |rest, entry| rest.without(&entry.path()))
    }
}
