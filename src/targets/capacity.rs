//! What a target offers to events that fill memory or a volume, or that cut the power.

use super::{Capability, TargetError, Unsupported};
use std::{
    fs, io,
    path::Path,
    time::{Duration, Instant},
};

/// What the processes of a pod have synced to a volume since the watch began.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Disk {
    /// Whether a sync has ended.
    pub has_synced: bool,
    /// When the sync began that is under way.
    pub syncing_since: Option<Instant>,
    /// The longest sync that has ended.
    pub slowest_sync: Duration,
    /// Once all processes have ended: the bytes that were dropped, or why the watch failed.
    pub dropped: Option<Result<u64, String>>,
    /// Once this is notified, no further sync runs: its thread waits until it is killed.
    pub(crate) hold: std::sync::Arc<tokio::sync::Notify>,
    /// Whether a thread waits in this way.
    pub(crate) is_held: bool,
}

/// A volume that is a file system of its own.
pub trait Volume: Send + Sync {
    /// The bytes in use.
    ///
    /// # Errors
    /// The volume is gone.
    fn used(&self) -> Result<u64, TargetError>;

    /// Sets its size, to no less than what is in use.
    ///
    /// # Errors
    /// The kernel refuses.
    fn resize(&self, bytes: u64) -> Result<(), TargetError>;
}

pub(super) fn no_volume_size() -> TargetError {
    let reason = "its volumes are directories without a size; use --target local or docker".into();
    Unsupported { capability: Capability::Field("volume-size".into()), reason }.into()
}

pub(super) fn no_room() -> TargetError {
    let reason = "filling Redis could fill a node that others use; use --target local, docker or \
                  kind"
        .into();
    Unsupported { capability: Capability::Field("fill".into()), reason }.into()
}

/// The free memory of this machine or the free space under `folder`, whichever is less.
pub(super) fn free_bytes(folder: &Path) -> Result<u64, TargetError> {
    /// What Docker Desktop has at least, where there is no `/proc`.
    const ASSUMED_MEMORY: u64 = 2 << 30;
    let disk = nix::sys::statvfs::statvfs(folder)
        .map_err(|error| TargetError::broken("measuring free space", io::Error::from(error)))?;
    let available =
        fs::read_to_string("/proc/meminfo").ok().and_then(|text| kibibytes(&text, "MemAvailable:"));
    let files = ["/sys/fs/cgroup/memory.max", "/sys/fs/cgroup/memory/memory.limit_in_bytes"];
    let limits = files.iter().filter_map(|file| fs::read_to_string(file).ok()?.trim().parse().ok());
    let disk =
        u64::try_from(u128::from(disk.blocks_available()) * u128::from(disk.fragment_size()))
            .unwrap_or(u64::MAX);
    Ok(limits.fold(available.unwrap_or(ASSUMED_MEMORY).min(disk), u64::min))
}

/// The bytes of a line such as `MemAvailable: 1024 kB`.
pub(super) fn kibibytes(text: &str, name: &str) -> Option<u64> {
    Some(
        text.lines()
            .find_map(|line| line.strip_prefix(name))?
            .split_whitespace()
            .next()?
            .parse::<u64>()
            .ok()?
            * 1024,
    )
}
