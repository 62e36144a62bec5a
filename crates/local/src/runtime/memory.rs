//! Measures the memory of a container that has no cgroup, from the container's own `/proc`.
//!
//! This lets the run enforce a memory limit by polling.

use redis_conformance_target::capacity::parse_memory_field;
use std::{
    fs,
    path::{Path, PathBuf},
};

/// Whether the container with the main process `pid` uses more than `limit` bytes that the kernel
/// could not reclaim.
pub(super) fn exceeds(pid: i32, limit: u64) -> bool {
    let processes = process_directories(pid);
    let page_tables = total_bytes(&processes, "status", "VmPTE:");

    // This estimate is cheap, but it counts a page twice if a forked process shares it.
    let upper_bound = page_tables + total_bytes(&processes, "status", "RssAnon:");
    if upper_bound <= limit {
        return false;
    }

    // For the exact value, the kernel walks all pages.
    page_tables + total_bytes(&processes, "smaps_rollup", "Pss_Anon:") > limit
}

/// Returns the `/proc` directories of the container's processes; none once the container has ended.
fn process_directories(pid: i32) -> Vec<PathBuf> {
    let main_process = PathBuf::from(format!("/proc/{pid}"));
    let Some(container_namespace) = mount_namespace(&main_process) else { return Vec::new() };
    let Ok(entries) = fs::read_dir(main_process.join("root/proc")) else { return Vec::new() };

    let processes = entries
        .flatten()
        .filter(|entry| entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit))
        .map(|entry| entry.path());

    // Skip commands that are still joining the container. They have the node's mount namespace and,
    // at first, all of the node's memory.
    processes
        .filter(|process| mount_namespace(process).as_ref() == Some(&container_namespace))
        .collect()
}

fn mount_namespace(process: &Path) -> Option<PathBuf> {
    fs::read_link(process.join("ns/mnt")).ok()
}

/// Adds up `field` in each process's `file`. A process that has ended meanwhile counts as zero.
fn total_bytes(processes: &[PathBuf], file: &str, field: &str) -> u64 {
    processes
        .iter()
        .filter_map(|process| fs::read_to_string(process.join(file)).ok())
        .filter_map(|text| parse_memory_field(&text, field))
        .sum()
}
