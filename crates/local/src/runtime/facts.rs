//! Detects which optional features of running pods as local processes work on this machine, by
//! trying them.
//!
//! The features are tried inside the node.

use super::{super::this_node, cgroup};
use redis_conformance_base::host::{find_program, pods};
use std::{
    fs,
    os::unix::fs::chown,
    path::{Path, PathBuf},
    sync::OnceLock,
};

/// The optional features of this machine. An `Err` says why a feature is missing and how to get it.
#[derive(Clone, Debug)]
pub struct Facts {
    /// Processes run under the user and group that they ask for.
    pub run_as_user: Result<(), String>,
    /// A container that outgrows its limit is killed.
    pub memory_limit: Result<(), String>,
}

/// Returns the features that work on this machine. Call it only inside the node.
///
/// The first call tries them, which takes a few milliseconds.
#[must_use]
pub fn facts() -> &'static Facts {
    static FACTS: OnceLock<Facts> = OnceLock::new();
    FACTS.get_or_init(|| Facts { run_as_user: try_other_user(), memory_limit: try_memory_limit() })
}

/// Tries the same features as [`facts`] for the host checks, which add their own remedies.
pub(crate) fn trial() -> pods::NamespaceTrial {
    pods::NamespaceTrial::Entered {
        no_other_users: try_other_user().err(),
        no_memory_limits: cgroup::get_or_create_base().err().map(str::to_owned),
    }
}

fn try_memory_limit() -> Result<(), String> {
    match cgroup::get_or_create_base() {
        Ok(_) => Ok(()),
        Err(reason) => Err(format!("{reason}; `redis-conformance doctor` shows the fix")),
    }
}

/// Checks that other user ids exist in the node, by giving a file to one of them.
fn try_other_user() -> Result<(), String> {
    if let Some(reason) = this_node::single_user_reason() {
        return Err(format!("this user can use only its own id here: {reason}"));
    }

    let file = this_node::run_directory().join("tried-user");
    let other_uid = 999;
    let other_gid = 1000;
    let chowned =
        fs::write(&file, "").and_then(|()| chown(&file, Some(other_uid), Some(other_gid)));
    let removed = fs::remove_file(&file);
    chowned.and(removed).map_err(|error| {
        format!(
            "a file cannot be given to user 999: {error}; run with --target docker, or as a user \
             with a range in /etc/subuid"
        )
    })
}

/// Returns the path of `nft`, which ordinary users often do not have in their PATH.
pub(crate) fn nft() -> Option<&'static Path> {
    static NFT: OnceLock<Option<PathBuf>> = OnceLock::new();
    NFT.get_or_init(|| find_program("nft")).as_deref()
}
