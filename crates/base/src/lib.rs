//! Utilities for every stage: waiting, time, secrets, trust, globs, names of products and images, and
//! the checks of the host. It reads no manifest.
//!
//! Every other crate may use it, and it uses none. Its files are mostly independent, so start
//! with the one for your topic.
//!
//! Several files are the only place for a decision. Only `wait/` sleeps, and its timeouts report
//! the last state that was seen. Only `redact/names.rs` says which names hold a secret; a
//! `Redactor` takes secrets out of text. Only `products.rs` lists what counts as Redis, only
//! `host/` lists what a machine must have, only `text.rs` decodes files, and only `output.rs`
//! prints.
//!
//! `Trust` limits what an untrusted change may use outside its repository. `BaseFolder` is where
//! relative paths begin, because no command changes the current folder. An `Assumption` records how
//! a run differs from production, and `check_against_assumptions` says what that does to a verdict.

pub mod argument;
pub mod assumption;
pub mod build;
pub mod capability;
pub mod glob;
#[cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, reason = "only targets on Linux need all of it")
)]
pub mod host;
pub mod image;
pub mod invisible;
pub mod open_files;
pub mod output;
pub mod percent;
pub mod process;
pub mod products;
pub mod redact;
pub mod remedy;
pub mod root;
pub mod text;
pub mod time;
pub mod tls;
pub mod trust;
pub mod wait;
