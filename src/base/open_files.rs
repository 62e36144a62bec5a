//! The limit of open files: raises it, and says how many scenarios fit and whether it may have
//! caused a failure.

use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::fs;

/// Enough for the most `--jobs`. Some programs in pods close every descriptor up to the limit, so
/// more would slow them down.
const WANTED: u64 = 65_536;
/// Enough for the 10,000 clients that Redis takes by default.
pub(crate) const ENOUGH: u64 = 10_240;
/// The files that a run keeps open apart from its jobs.
const FILES_PER_RUN: u64 = 32;
const FILES_PER_JOB: u64 = 48;
/// Redis keeps so many for itself, and lowers `maxclients` to the rest.
const RESERVED_BY_REDIS: u64 = 32;

pub(crate) const REMEDY: &str = "raise it: `nofile` in /etc/security/limits.conf, `LimitNOFILE` \
                                 of a service, or `--ulimit nofile=65536` for Docker";

/// Raises the soft limit as far as the hard one allows. Child processes inherit it.
pub(crate) fn raise() {
    // macOS refuses more, whatever its hard limit is.
    let wanted = if cfg!(target_os = "macos") { 10_240 } else { WANTED };
    let raised = getrlimit(Resource::RLIMIT_NOFILE).and_then(|(soft, hard)| {
        setrlimit(Resource::RLIMIT_NOFILE, wanted.clamp(soft, hard), hard)
    });
    if let Err(error) = raised {
        tracing::warn!(%error, "the limit of open files stays, so fewer scenarios run at once");
    }
}

pub(crate) fn limit() -> u64 {
    getrlimit(Resource::RLIMIT_NOFILE).map_or(WANTED, |(soft, _)| soft.min(WANTED))
}

/// How many jobs fit, at least one. They stay below the last doubling of the table of descriptors,
/// which [`as_cause`] takes for a warning.
pub(crate) fn jobs() -> usize {
    let usable = limit().next_power_of_two() / 2;
    usize::try_from(usable.saturating_sub(FILES_PER_RUN) / FILES_PER_JOB)
        .unwrap_or(usize::MAX)
        .max(1)
}

/// Returns a hint for the user if the limit may have caused the failure with this message.
pub(crate) fn as_cause(message: &str) -> Option<String> {
    let limit = limit();
    // A failed `open` can surface as anything. But the table never shrinks, so none has failed
    // while the table is below the limit.
    let may_have_run_out = table_size().is_some_and(|size| size >= limit);
    if !may_have_run_out && !has_limited_a_pod(message, limit) {
        return None;
    }
    Some(format!("this machine's limit of {limit} open files may be the cause; {REMEDY}"))
}

/// Returns the size of this process's table of file descriptors.
fn table_size() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    status.lines().find_map(|line| line.strip_prefix("FDSize:"))?.trim().parse().ok()
}

/// Pods inherit the limit, where a cluster gives them a million.
fn has_limited_a_pod(message: &str, limit: u64) -> bool {
    let lowered = limit.saturating_sub(RESERVED_BY_REDIS).to_string();
    let has_lowered = message.contains("maxclients")
        && message.split(|letter: char| !letter.is_ascii_digit()).any(|word| word == lowered);
    let has_run_out = limit < ENOUGH && message.contains("Too many open files");
    has_lowered || has_run_out
}
