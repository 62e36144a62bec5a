//! Which users and groups exist in the keeper's user namespace; written by the outer process, from
//! outside.

use crate::base::host::{ThisHost, id_ranges, pods::users_remedy};
use nix::unistd::{Gid, Pid, Uid};
use std::{fmt::Write, fs, io, process::Command};

/// Gives the user namespace of `pid` its maps. `Ok(Some(reason))` when only a single user could be
/// had, and why.
///
/// # Errors
/// When the kernel refuses even a single user.
pub(super) fn write(pid: Pid) -> io::Result<Option<String>> {
    if Uid::effective().is_root() {
        for map in ["uid_map", "gid_map"] {
            fs::write(
                format!("/proc/{pid}/{map}"),
                identity(&fs::read_to_string(format!("/proc/self/{map}"))?),
            )?;
        }
        return Ok(None);
    }
    match subordinate(pid) {
        Ok(()) => Ok(None),
        Err(reason) => {
            fs::write(format!("/proc/{pid}/setgroups"), "deny")?;
            fs::write(format!("/proc/{pid}/uid_map"), format!("0 {} 1\n", Uid::effective()))?;
            fs::write(format!("/proc/{pid}/gid_map"), format!("0 {} 1\n", Gid::effective()))?;
            Ok(Some(reason))
        }
    }
}

/// Every id that exists here exists there, under the same number.
fn identity(here: &str) -> String {
    let mut map = String::new();
    for line in here.lines() {
        if let [inside, _, count] = line.split_whitespace().collect::<Vec<_>>()[..] {
            // Writing to a String cannot fail.
            let _ = writeln!(map, "{inside} {inside} {count}");
        }
    }
    map
}

fn subordinate(pid: Pid) -> Result<(), String> {
    let own = [Uid::effective().as_raw(), Gid::effective().as_raw()];
    let ranges = id_ranges::find(&ThisHost::default()).map_err(|failure| failure.to_string())?;
    for ((tool, own), (start, count)) in id_ranges::TOOLS.into_iter().zip(own).zip(ranges) {
        let output = Command::new(tool)
            .args([
                pid.to_string(),
                "0".into(),
                own.to_string(),
                "1".into(),
                "1".into(),
                start.to_string(),
                count.to_string(),
            ])
            .output()
            .map_err(|error| format!("{tool}: {error}"))?;
        if !output.status.success() {
            let error = String::from_utf8_lossy(&output.stderr);
            return Err(format!(
                "{tool} failed ({}); {}",
                error.trim(),
                users_remedy(&ThisHost::default())
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_identity_map_keeps_every_range_that_exists_here() {
        assert_eq!(
            identity("         0       1000          1\n 1 100000 65536\n"),
            "0 0 1\n1 1 65536\n"
        );
        assert_eq!(identity("0 0 4294967295\n"), "0 0 4294967295\n");
    }
}
