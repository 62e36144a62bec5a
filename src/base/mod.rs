//! Utilities for every stage: waiting, time, secrets, trust, globs, product names and the checks of
//! the host. It reads no manifest.

pub(crate) mod assumption;
pub(crate) mod build;
pub(crate) mod glob;
#[cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, reason = "only targets on Linux need all of it")
)]
pub(crate) mod host;
pub(crate) mod open_files;
pub(crate) mod products;
pub(crate) mod redact;
pub(crate) mod remedy;
pub(crate) mod root;
pub(crate) mod time;
pub(crate) mod tls;
pub(crate) mod trust;
pub(crate) mod wait;
