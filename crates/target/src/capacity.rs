//! Supports the faults that fill memory, fill a volume or cut the power.
//!
//! It has the types that a target provides for these faults, and measures how much data fits on
//! this machine.

use super::{TargetError, Unsupported};
use redis_conformance_base::capability::Capability;
use std::{
    fs, io,
    path::Path,
    time::{Duration, Instant},
};

/// How a pod's processes have synced files on a volume, since
/// [`Target::watch_disk`](super::Target::watch_disk) began to watch it. A simulated power loss
/// drops the data that they have not synced.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Disk {
    /// Whether at least one sync has finished.
    pub has_synced: bool,
    /// The start time of the sync in progress, if there is one.
    pub syncing_since: Option<Instant>,
    /// The duration of the slowest finished sync.
    pub slowest_sync: Duration,
    /// The number of unsynced bytes that were dropped, or why the watch failed. `None` until all
    /// processes have exited.
    pub dropped: Option<Result<u64, String>>,
    /// Notify this to block all further syncs. A thread that syncs then waits until it is killed.
    pub block_syncs: std::sync::Arc<tokio::sync::Notify>,
    /// Whether a thread is blocked in a sync because of `hold`.
    pub is_sync_blocked: bool,
}

/// A resizable volume with its own file system.
pub trait Volume: Send + Sync {
    /// Returns the number of bytes in use.
    ///
    /// # Errors
    /// The volume is gone.
    fn used(&self) -> Result<u64, TargetError>;

    /// Sets the size of the volume, but never below the bytes in use.
    ///
    /// # Errors
    /// The kernel refuses.
    fn resize(&self, bytes: u64) -> Result<(), TargetError>;
}

/// Returns the error of a target that cannot resize its volumes.
pub(super) fn volume_size_unsupported() -> TargetError {
    let reason = "its volumes are directories without a size; use --target local or docker".into();
    Unsupported { capability: Capability::Field("volume-size".into()), reason }.into()
}

/// Returns the error of a target on which filling Redis is not safe.
pub fn fill_unsupported() -> TargetError {
    let reason = "filling Redis could fill a node that others use; use --target local, docker or \
                  kind"
        .into();
    Unsupported { capability: Capability::Field("fill".into()), reason }.into()
}

/// Returns the free memory of this machine or the free space under `folder`, whichever is less.
pub fn free_bytes(folder: &Path) -> Result<u64, TargetError> {
    let disk = free_disk_bytes(folder)?;
    Ok(disk.min(free_memory_bytes()))
}

fn free_disk_bytes(folder: &Path) -> Result<u64, TargetError> {
    let stats = nix::sys::statvfs::statvfs(folder)
        .map_err(|error| TargetError::broken("measuring free space", io::Error::from(error)))?;
    let bytes = u128::from(stats.blocks_available()) * u128::from(stats.fragment_size());
    Ok(u64::try_from(bytes).unwrap_or(u64::MAX))
}

/// Returns the available memory, capped by the memory limit of the cgroup.
fn free_memory_bytes() -> u64 {
    /// Used on systems without `/proc`. Docker Desktop has at least this much.
    const ASSUMED_MEMORY: u64 = 2 << 30; // 2 GiB
    /// The memory limit under cgroup v2 and under cgroup v1.
    const LIMIT_FILES: [&str; 2] =
        ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];

    let meminfo = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let mut free = parse_memory_field(&meminfo, "MemAvailable:").unwrap_or(ASSUMED_MEMORY);

    for file in LIMIT_FILES {
        if let Ok(text) = fs::read_to_string(file)
            && let Ok(limit) = text.trim().parse::<u64>()
        {
            free = free.min(limit);
        }
    }
    free
}

/// Finds a line such as `MemAvailable: 1024 kB` by its `name`, and returns its value in bytes.
pub fn parse_memory_field(text: &str, name: &str) -> Option<u64> {
    let value = text.lines().find_map(|line| line.strip_prefix(name))?;
    let kibibytes: u64 = value.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024)
}
