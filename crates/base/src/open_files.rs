//! Manages this process's limit of open files. It raises the limit, computes how many scenarios can
//! run at once within it, and tells whether it may have caused a failure.

use nix::{
    errno::Errno,
    sys::resource::{Resource, getrlimit, setrlimit},
};
use std::fs;

/// The limit to ask for, which is enough for the highest `--jobs`. Some programs in pods close
/// every descriptor up to the limit, so a higher one would slow them down.
const WANTED_LIMIT: u64 = 65_536;
/// A limit that is enough for the 10,000 clients that Redis accepts by default.
pub const SUFFICIENT_LIMIT: u64 = 10_240;
/// The files that a run keeps open apart from its jobs.
const FILES_PER_RUN: u64 = 32;
const FILES_PER_JOB: u64 = 48;
/// Redis reserves this many descriptors for itself, and lowers `maxclients` to the rest.
const RESERVED_BY_REDIS: u64 = 32;

pub const REMEDY: &str = "raise it: `nofile` in /etc/security/limits.conf, `LimitNOFILE` \
                                 of a service, or `--ulimit nofile=65536` for Docker";

/// Raises the soft limit as far as the hard one allows. Child processes inherit it.
pub fn raise_limit() {
    // macOS refuses more, whatever its hard limit is.
    let wanted = if cfg!(target_os = "macos") { 10_240 } else { WANTED_LIMIT };
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(soft, hard)| {
        setrlimit(Resource::RLIMIT_NOFILE, wanted.clamp(soft, hard), hard)
    });
    if let Err(error) = raised {
        tracing::warn!(%error, "the limit of open files stays, so fewer scenarios run at once");
    }
}

/// Returns the current soft limit, capped at the limit that this program asks for.
pub fn limit() -> u64 {
    getrlimit(Resource::RLIMIT_NOFILE).map_or(WANTED_LIMIT, |(soft, _)| soft.min(WANTED_LIMIT))
}

/// Returns how many scenarios can run at once, at least one.
///
/// The kernel doubles its table of descriptors as files are opened. The jobs are meant to stay
/// below the last doubling, because a table as large as the limit is taken as a sign that the files
/// ran out.
pub fn max_parallel_jobs() -> usize {
    let usable = limit().next_power_of_two() / 2;
    usize::try_from(usable.saturating_sub(FILES_PER_RUN) / FILES_PER_JOB)
        .unwrap_or(usize::MAX)
        .max(1)
}

/// Returns the message with the limit and its remedy before it, if the limit may have caused the
/// failure.
pub fn explain_failure(message: &str) -> Option<String> {
    let limit = limit();
    if !may_have_run_out(limit) && !has_limited_a_pod(message, limit) {
        return None;
    }
    Some(format!(
        "this machine's limit of {limit} open files may be the cause; {REMEDY}. Seen: {message}"
    ))
}

/// A failed `open` can surface as any error. But the table of descriptors never shrinks, so no
/// `open` has hit the limit while the table is smaller than that.
fn may_have_run_out(limit: u64) -> bool {
    match fs::read_to_string("/proc/self/status") {
        Ok(status) => table_size(&status).is_some_and(|size| size >= limit),
        Err(error) => error.raw_os_error() == Some(Errno::EMFILE as i32),
    }
}

fn table_size(status: &str) -> Option<u64> {
    status.lines().find_map(|line| line.strip_prefix("FDSize:"))?.trim().parse().ok()
}

/// Whether the message shows that a program in a pod hit the limit. Pods inherit the limit of this
/// process, whereas a real cluster gives them a million.
fn has_limited_a_pod(message: &str, limit: u64) -> bool {
    let lowered_maxclients = limit.saturating_sub(RESERVED_BY_REDIS).to_string();
    let has_lowered_maxclients = message.contains("maxclients")
        && message
            .split(|letter: char| !letter.is_ascii_digit())
            .any(|word| word == lowered_maxclients);
    let has_run_out = limit < SUFFICIENT_LIMIT && message.contains("Too many open files");
    has_lowered_maxclients || has_run_out
}
