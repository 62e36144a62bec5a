//! Stores the evidence of a run, in one folder per scenario. Files have a size limit, cuts are
//! marked, and secrets are removed at the one place where files are written.
//!
//! Start at `Store`, the folder of a run. It gives each scenario an `Evidence`, the handle through
//! which steps record. `Recorded` wraps a target and adds each call to the timeline, and `diagnose`
//! saves the state of a deployment. Only `writer.rs` writes a scenario's files.
//!
//! This crate knows no result and no report format: the caller hands it what to write.

mod clock;
mod diagnose;
mod folder;
mod ownership;
mod recorded;
mod slug;
mod store;
mod writer;

pub use clock::{Clock, run_id};
pub use diagnose::diagnose;
pub use folder::Evidence;
pub use ownership::paths_of_user;
pub use recorded::Recorded;
pub use slug::slug;
use std::{io, path::PathBuf};
pub use store::{EvidenceContents, Store, free_mebibytes, replacement_for, reserve_run};

/// Evidence cannot be kept.
#[derive(Debug, thiserror::Error)]
pub enum EvidenceError {
    /// The folder cannot be made or written to.
    #[error("evidence cannot be written to {}; name another folder with --evidence DIR", path.display())]
    Unwritable {
        /// The folder or file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
    /// The disk has too little room to begin.
    #[error("{} has {free} MiB free, and a run may need {needed}; make room, or name a folder on another disk with --evidence DIR", path.display())]
    Full {
        /// The folder.
        path: PathBuf,
        /// Free space in MiB.
        free: u64,
        /// Wanted space in MiB.
        needed: u64,
    },
    /// Some of a scenario's evidence was lost.
    #[error("evidence was lost: {} could not be written", path.display())]
    Lost {
        /// The file.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        cause: io::Error,
    },
}
