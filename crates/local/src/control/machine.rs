//! Measures the CPU and memory of this machine. Each node of the cluster that this tool imitates
//! here reports these amounts as its own.

use std::{fs, thread};

/// Returns a node's allocatable `cpu` in cores or `memory` in bytes. `None` for other resources, or
/// if the amount cannot be read.
pub(super) fn allocatable(resource: &str) -> Option<u64> {
    match resource {
        "cpu" => {
            let cores = thread::available_parallelism().ok()?;
            u64::try_from(cores.get()).ok()
        }
        "memory" => {
            let meminfo = fs::read_to_string("/proc/meminfo").ok()?;
            let total = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
            let kibibytes: u64 = total.split_whitespace().next()?.parse().ok()?;
            Some(kibibytes * 1024)
        }
        _ => None,
    }
}
