//! Defines mutants: changes to a manifest set under which a named guarantee must fail. This module
//! also holds the mutants of the generic features, and the general mistakes for any system.
//!
//! The `mutate` command uses mutants to show that the scenarios notice a real mistake. A general
//! mistake names no guarantee, and can be made in a user's own manifests.
//!
//! A mutant changes one field, key or line. Unless its guarantee is about starting, the changed set
//! still becomes ready and acknowledges writes.

pub mod change;
pub(crate) mod generic;
pub mod mistakes;
pub mod sentinels;
#[cfg(test)]
mod tests;

use redis_conformance_manifest::ManifestSet;
use std::fmt;

/// One change under which a guarantee must fail.
#[derive(Debug)]
pub struct Mutant {
    /// A unique name, in words with hyphens.
    pub name: &'static str,
    /// The id of the guarantee that must fail. Empty for a general mistake.
    pub guarantee: &'static str,
    /// A description of the change, for the report.
    pub what: &'static str,
    /// The edit that introduces the mistake.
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
    /// Applies the named variant of the manifests, instead of the one that a step asks for. `.`
    /// names the main manifests.
    Instead(&'static str),
    /// Replaces a text in a file that the system's document names.
    File {
        /// The file's name among the system's manifests.
        name: &'static str,
        /// The text to replace.
        from: &'static str,
        /// The replacement.
        to: &'static str,
    },
    /// Leaves lines out of a block of the runbook, which is the shell commands in the system's
    /// README.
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

/// The failure that "kills" a mutant, that is, detects it: the step that must fail, and its
/// message. Any other failure proves nothing.
#[derive(Clone, Copy, Debug)]
pub struct Killer {
    /// Part of the step's text.
    pub step: &'static str,
    /// Part of its message.
    pub message: &'static str,
}
