//! Defines mutants: changes to a manifest set under which a named guarantee must fail. This module
//! also holds the mutants of the generic features, and the general mistakes for any system.
//!
//! A mutant changes one field, key or line. Unless its guarantee is about starting, the changed set
//! still becomes ready and acknowledges writes.

pub(crate) mod change;
pub(crate) mod generic;
pub(crate) mod mistakes;
pub(crate) mod sentinels;
#[cfg(test)]
mod tests;

use crate::manifest::ManifestSet;
use std::fmt;

/// One change under which a guarantee must fail.
#[derive(Debug)]
pub struct Mutant {
    /// Unique, in words with hyphens.
    pub name: &'static str,
    /// The guarantee that must fail.
    pub guarantee: &'static str,
    /// A description of the change, for the report.
    pub what: &'static str,
    /// The change.
    pub change: Change,
    /// The failure that must detect the change.
    pub killer: Killer,
}

/// The change that a mutant makes.
pub enum Change {
    /// Edits the rendered objects. Returns `false` if there was nothing to change.
    Objects(fn(&mut ManifestSet) -> bool),
    /// Like `Objects`, for a change that is derived from a user's own check.
    #[doc(hidden)]
    Computed(&'static (dyn Fn(&mut ManifestSet) -> bool + Sync)),
    /// Instead of the set or variant that a step asks for, this one is taken; `.` is the set
    /// itself.
    Instead(&'static str),
    /// In a file that the document names, this text is replaced.
    File {
        /// Its name in the tree.
        name: &'static str,
        /// The text to replace.
        from: &'static str,
        /// The replacement.
        to: &'static str,
    },
    /// From the runbook's block, every line that holds this text is left out.
    Runbook {
        /// The block's id.
        block: &'static str,
        /// The text that marks a line for removal.
        without: &'static str,
    },
}

impl fmt::Debug for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Objects(_) | Self::Computed(_) => f.write_str("objects"),
            Self::Instead(variant) => write!(f, "instead {variant}"),
            Self::File { name, .. } => write!(f, "file {name}"),
            Self::Runbook { block, .. } => write!(f, "runbook {block}"),
        }
    }
}

/// The step that must fail under a mutant, and its message. Any other failure proves nothing.
#[derive(Clone, Copy, Debug)]
pub struct Killer {
    /// Part of the step's text.
    pub step: &'static str,
    /// Part of its message.
    pub message: &'static str,
}
