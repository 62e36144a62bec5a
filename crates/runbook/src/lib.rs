//! Runs runbooks as written: blocks of Markdown under bash, with a `kubectl` and a `docker` on
//! their PATH that map to the target's verbs.
//!
//! Each of these tools is a link to this program. It forwards its arguments over a Unix socket to
//! the harness, which runs the command on the target.
//!
//! This crate gives no verdict. It returns a block's output and exit status to the calling step.

mod blocks;
mod calls;
mod front;
mod isolation;
pub mod kubectl;
mod output;
mod run;
mod scope;
mod scratch;
mod script_file;
mod server;
mod tools;
mod verbs;
mod wire;

pub use blocks::{Block, Document, MarkdownError, Row, Table};
pub use calls::ScriptCalls;
pub use front::Front;
pub use output::TRUNCATION_MARKER;
pub use run::{Ended, Runbook, RunbookError, RunbookOutput};
pub use scope::ToolScope;
pub use scratch::{NamedPath, READ_ONLY_ERROR, Scratch, ScratchObstacle, WRITE_REMEDY};
pub use server::{KubectlCall, Trouble};
