//! Measures the memory of a container that has no cgroup, from its own `/proc`.

use crate::targets::capacity::kibibytes;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Whether the container of this main process has more memory than `limit` that the kernel could
/// not reclaim.
pub(super) fn exceeds(pid: i32, limit: u64) -> bool {
    let processes = processes(pid);
    let page_tables = sum(&processes, "status", "VmPTE:");
    // The first sum is cheap, but counts the pages that a fork shares twice. For the second the
    // kernel walks all pages.
    page_tables + sum(&processes, "status", "RssAnon:") > limit
        && page_tables + sum(&processes, "smaps_rollup", "Pss_Anon:") > limit
}

/// The folders of its processes; none once it has ended.
fn processes(pid: i32) -> Vec<PathBuf> {
    let main = PathBuf::from(format!("/proc/{pid}"));
    let Some(mounts) = mount_namespace(&main) else { return Vec::new() };
    let Ok(entries) = fs::read_dir(main.join("root/proc")) else { return Vec::new() };
    let numbered = entries
        .flatten()
        .filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit));
    // A command that is still joining the container has the mounts of the node, and at first all
    // its memory.
    numbered
        .map(|entry| entry.path())
        .filter(|process| mount_namespace(process).as_ref() == Some(&mounts))
        .collect()
}

fn mount_namespace(process: &Path) -> Option<PathBuf> {
    fs::read_link(process.join("ns/mnt")).ok()
}

/// A process that has ended meanwhile counts as nothing.
fn sum(processes: &[PathBuf], file: &str, field: &str) -> u64 {
    processes
        .iter()
        .filter_map(|process| kibibytes(&fs::read_to_string(process.join(file)).ok()?, field))
        .sum()
}
