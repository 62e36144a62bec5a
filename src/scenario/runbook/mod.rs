//! Runs runbooks as written: blocks of Markdown under bash, with a `kubectl` and a `docker` on
//! their PATH that map to the target's verbs.
//!
//! It judges nothing: what a block printed and how it ended goes back to the step that asked.

mod blocks;
mod calls;
mod front;
mod isolation;
pub mod kubectl;
mod output;
mod run;
mod scope;
mod server;
mod tools;
mod verbs;
mod wire;

pub use blocks::{Block, Document, MarkdownError, Row, Table};
pub(crate) use calls::Calls;
pub use front::Front;
pub(crate) use output::LEFT_OUT;
pub use run::{Ended, Runbook, RunbookError, RunbookOutput};
pub(crate) use scope::Scope;
pub use server::{KubectlCall, Trouble};
#[cfg(test)]
pub(crate) use verbs::manual::page_of_tools;
