//! Writes the uid and gid maps of the user namespace in which pods run on this machine. The maps
//! decide which users and groups exist in that namespace.
//!
//! The namespace belongs to a child process, the keeper. The process that the user has started
//! writes the maps, from outside the namespace.

use nix::unistd::{Gid, Pid, Uid};
use redis_conformance_base::host::{ThisHost, id_ranges, pods::uid_range_remedy};
use std::{fmt::Write, fs, io, process::Command};

/// Writes the id maps of the user namespace of `pid`. If only a single user could be mapped,
/// returns the reason.
///
/// # Errors
/// When the kernel refuses even a single user.
pub(super) fn write(pid: Pid) -> io::Result<Option<String>> {
    if Uid::effective().is_root() {
        for map in ["uid_map", "gid_map"] {
            let own_map = fs::read_to_string(format!("/proc/self/{map}"))?;
            fs::write(format!("/proc/{pid}/{map}"), identity_map(&own_map))?;
        }
        return Ok(None);
    }

    match map_subordinate_ids(pid) {
        Ok(()) => Ok(None),
        Err(reason) => {
            map_single_user(pid)?;
            Ok(Some(reason))
        }
    }
}

/// Returns a map in which every id of this process's namespace keeps its number.
fn identity_map(own_map: &str) -> String {
    let mut map = String::new();
    for line in own_map.lines() {
        if let [first_id, _outside_id, count] = line.split_whitespace().collect::<Vec<_>>()[..] {
            // Writing to a String cannot fail.
            let _ = writeln!(map, "{first_id} {first_id} {count}");
        }
    }
    map
}

/// Maps this user and its subordinate id ranges with `newuidmap` and `newgidmap`.
fn map_subordinate_ids(pid: Pid) -> Result<(), String> {
    // Each of the three lists has the entry for user ids first, and then that for group ids.
    let own_ids = [Uid::effective().as_raw(), Gid::effective().as_raw()];
    let ranges = id_ranges::find(&ThisHost::default()).map_err(|failure| failure.to_string())?;

    for ((tool, own_id), (start, count)) in id_ranges::TOOLS.into_iter().zip(own_ids).zip(ranges) {
        // Each mapping is: first id inside, first id outside, number of ids.
        let root_mapping = ["0", &own_id.to_string(), "1"];
        let range_mapping = ["1", &start.to_string(), &count.to_string()];
        let output = Command::new(tool)
            .arg(pid.to_string())
            .args(root_mapping)
            .args(range_mapping)
            .output()
            .map_err(|error| format!("{tool}: {error}"))?;

        if !output.status.success() {
            let stderr = String::from_utf8_lossy(&output.stderr);
            let remedy = uid_range_remedy(&ThisHost::default());
            return Err(format!("{tool} failed ({}); {remedy}", stderr.trim()));
        }
    }
    Ok(())
}

/// Maps this user to root, and no other user. That needs no privileges.
fn map_single_user(pid: Pid) -> io::Result<()> {
    fs::write(format!("/proc/{pid}/setgroups"), "deny")?;
    fs::write(format!("/proc/{pid}/uid_map"), format!("0 {} 1\n", Uid::effective()))?;
    fs::write(format!("/proc/{pid}/gid_map"), format!("0 {} 1\n", Gid::effective()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identity_map_keeps_every_range_that_exists_here() {
        assert_eq!(
            identity_map("         0       1000          1\n 1 100000 65536\n"),
            "0 0 1\n1 1 65536\n"
        );
        assert_eq!(identity_map("0 0 4294967295\n"), "0 0 4294967295\n");
    }
}
