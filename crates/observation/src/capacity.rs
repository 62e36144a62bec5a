//! The measurements of the events that take Redis to a limit: `power-cut`, `memory-full`,
//! `disk-full` and `restart-at-capacity`.
//!
//! Each event records these numbers, and `check::capacity` judges them. If the full data set is too
//! large for the test, the run loads only a *sample* and scales the measurements up.

use serde::{Deserialize, Serialize};

/// The measurements of one event. Each event fills in its own part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Capacity {
    /// Redis' `maxmemory`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maxmemory_bytes: Option<u64>,
    /// The container's memory limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_limit_bytes: Option<u64>,
    /// The memory that the data set took in Redis.
    pub data_bytes: u64,
    /// The size of the full data set, if the run could load only a sample of it. Peaks and CPU
    /// times are scaled to this size.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub predicted_for_bytes: Option<u64>,
    /// How Redis behaved when its memory or its volume was full.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub when_full: Option<WhenFull>,
    /// The error that clients got while the memory or the volume was full.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reply: Option<String>,
    /// Reason and exit code, if the container ended: `OOMKilled`, 137.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit: Option<(String, i32)>,
    /// The most memory that Redis reported for itself and for the child process that saves its
    /// data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peak_memory_bytes: Option<u64>,
    /// Keys that were overwritten during the save.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub writes_during_save: Option<u64>,
    /// A save or a rewrite failed before the volume was made full.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub save_failed: bool,
    /// The size of the `PersistentVolumeClaim`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claim_bytes: Option<u64>,
    /// The most space that the data set and its rewrite took; `None` if they did not fit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub peak_disk_bytes: Option<u64>,
    /// The CPU time of a snapshot.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub save_cpu_ms: Option<u64>,
    /// The termination grace period, within which the snapshot at shutdown must finish.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
    /// The CPU time of loading the data set.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub load_cpu_ms: Option<u64>,
    /// Writes that were answered with `LOADING`.
    pub loading_replies: usize,
    /// The container's probes while Redis was loading, or while its volume was full.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub probes: Vec<Probe>,
    /// The bytes that a power cut dropped because they were not synced to disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dropped_bytes: Option<u64>,
    /// The longest sync before the power cut.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub slowest_sync_ms: Option<u64>,
}

/// How Redis behaves when its memory or its volume is full.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum WhenFull {
    /// It drops keys.
    Evicts,
    /// It answers writes with an error.
    Refuses,
    /// Its process ends.
    Ends,
    /// It accepts writes that it cannot save.
    Continues,
}

/// One probe of the Redis container.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Probe {
    /// `startup`, `liveness` or `readiness`.
    pub kind: String,
    /// Whether the probe passed while Redis was loading or its volume was full. `None` if the probe
    /// could not be run then.
    pub passes: Option<bool>,
    /// How long the probe may fail after a start before the kubelet acts.
    pub allows_ms: u64,
}

impl Capacity {
    pub fn is_oom_killed(&self) -> bool {
        self.exit.as_ref().is_some_and(|(reason, _)| reason == "OOMKilled")
    }

    pub fn probe(&self, kind: &str) -> Option<&Probe> {
        self.probes.iter().find(|probe| probe.kind == kind)
    }

    /// Returns the probe that may restart Redis while it is loading. The startup probe comes first,
    /// because the liveness probe does not run until the startup probe has passed.
    pub fn probe_that_may_interrupt_loading(&self) -> Option<&Probe> {
        ["startup", "liveness"]
            .into_iter()
            .filter_map(|kind| self.probe(kind))
            .find(|probe| probe.passes != Some(true))
    }

    /// Returns the size of the data set that the results apply to.
    pub fn full_data_set_bytes(&self) -> u64 {
        self.predicted_for_bytes.unwrap_or(self.data_bytes)
    }

    /// Scales a value that was measured with `data_bytes` of data to the full size.
    pub fn at_full_size(&self, measured: u64) -> u64 {
        self.predicted_for_bytes.map_or(measured, |full| scale(measured, full, self.data_bytes))
    }
}

/// Returns `value × numerator / denominator`, saturating at `u64::MAX`. A denominator of 0 counts
/// as 1.
pub fn scale(value: u64, numerator: u64, denominator: u64) -> u64 {
    let scaled = u128::from(value) * u128::from(numerator) / u128::from(denominator.max(1));
    u64::try_from(scaled).unwrap_or(u64::MAX)
}

/// Formats a size, as in `128 MiB` or `1.8 GiB`.
pub fn format_size(bytes: u64) -> String {
    bytesize::ByteSize::b(bytes).display().iec().to_string().replace(".0 ", " ")
}

/// Formats a duration, as in `4 s` or `0.3 s`.
pub fn format_duration(milliseconds: u64) -> String {
    let seconds = milliseconds / 1000;
    let tenths = milliseconds % 1000 / 100;
    format!("{seconds}.{tenths} s").replace(".0 ", " ")
}
