//! Enforces the memory limits of containers with cgroups, v1 or v2.
//!
//! The test run has one base cgroup. Each container with a memory limit gets a cgroup below it. The
//! keeper removes the base after the run.

use super::super::{run_directory::CGROUPS_FILE, this_node};
use std::{
    fs::{self, File},
    io::{self, Write},
    path::{Path, PathBuf},
    process::{Command, ExitCode, Stdio},
    sync::OnceLock,
};

/// The limit in bytes that is set to test whether limits work.
const TEST_LIMIT: u64 = 64 << 20;

/// The cgroup of one container, or of the whole run.
#[derive(Debug)]
pub(super) struct Cgroup {
    path: PathBuf,
    version: HierarchyVersion,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HierarchyVersion {
    /// The memory controller has its own hierarchy.
    V1,
    /// One hierarchy for all controllers.
    V2,
}

/// Returns the base cgroup of this run, or the reason why there is none. The first call creates it.
pub(super) fn get_or_create_base() -> Result<&'static Cgroup, &'static str> {
    static BASE: OnceLock<Result<Cgroup, String>> = OnceLock::new();
    BASE.get_or_init(create_base).as_ref().map_err(String::as_str)
}

/// Creates the base below this process's cgroup, or else below the nearest ancestor that allows it.
///
/// An ancestor is usually needed with v2. There, only a cgroup without processes of its own can
/// give its children the memory controller, and this process's cgroup has at least this process.
fn create_base() -> Result<Cgroup, String> {
    let mountinfo = fs::read_to_string("/proc/self/mountinfo")
        .map_err(|error| format!("/proc/self/mountinfo: {error}"))?;
    let memberships = fs::read_to_string("/proc/self/cgroup")
        .map_err(|error| format!("/proc/self/cgroup: {error}"))?;
    let run_name = this_node::run_directory().file_name().unwrap_or_default().to_string_lossy();

    let mut errors = Vec::new();
    for (mount_point, own_cgroup, version) in hierarchies(&mountinfo, &memberships) {
        for parent in own_cgroup.ancestors().take_while(|path| path.starts_with(&mount_point)) {
            let path = parent.join(format!("redis-conformance-{run_name}"));
            match create_base_at(&path, version) {
                Ok(()) => return Ok(Cgroup { path, version }),
                Err(error) => errors.push(format!("{}: {error}", path.display())),
            }
        }
    }

    // Report the error of the nearest cgroup. If the user may manage any cgroup, it is that one.
    match errors.into_iter().next() {
        Some(nearest_error) => Err(nearest_error),
        None => Err("no control group with the memory controller is mounted".into()),
    }
}

/// Creates a cgroup at `path`, and removes it again if memory limits do not work below it.
fn create_base_at(path: &Path, version: HierarchyVersion) -> Result<(), String> {
    // Record the path first, so that the keeper process finds it whenever this process ends.
    record_for_cleanup(path).map_err(|error| format!("writing it down: {error}"))?;
    fs::create_dir(path).map_err(|error| error.to_string())?;

    let result = enable_and_test_limits(path, version);
    if result.is_err()
        && let Err(error) = fs::remove_dir(path)
    {
        tracing::debug!(%error, path = %path.display(), "left to the keeper");
    }
    result
}

/// Appends `path` to the run directory's list of cgroups to remove.
fn record_for_cleanup(path: &Path) -> io::Result<()> {
    let list_path = this_node::run_directory().join(CGROUPS_FILE);
    let mut list = File::options().create(true).append(true).open(list_path)?;
    list.write_all(format!("{}\n", path.display()).as_bytes())
}

/// Enables memory limits below `base`, and checks that a process can join a child that has one.
fn enable_and_test_limits(base: &Path, version: HierarchyVersion) -> Result<(), String> {
    if version == HierarchyVersion::V2 {
        fs::write(base.join("cgroup.subtree_control"), "+memory")
            .map_err(|error| format!("passing memory on: {error}"))?;
    }

    let child = Cgroup { path: base.join("tried"), version };
    fs::create_dir(&child.path).map_err(|error| error.to_string())?;
    let result = match child.set_limit(TEST_LIMIT) {
        Ok(()) => try_join(&child.path),
        Err(error) => Err(format!("setting a limit: {error}")),
    };
    fs::remove_dir(&child.path).map_err(|error| error.to_string())?;
    result
}

/// Returns the mount point, this process's cgroup and the version of each hierarchy that can have a
/// memory controller.
///
/// The arguments are the contents of `/proc/self/mountinfo` and `/proc/self/cgroup`.
fn hierarchies(mountinfo: &str, memberships: &str) -> Vec<(PathBuf, PathBuf, HierarchyVersion)> {
    let mut hierarchies = Vec::new();
    for line in mountinfo.lines() {
        // A line is `ID PARENT DEVICE ROOT MOUNT_POINT … - TYPE SOURCE OPTIONS`.
        let Some((mount, file_system)) = line.split_once(" - ") else { continue };
        let mount_fields: Vec<&str> = mount.split(' ').collect();
        let [_id, _parent, _device, mounted_root, mount_point, ..] = mount_fields[..] else {
            continue;
        };
        let Some(version) = hierarchy_version(file_system) else { continue };
        let Some(own_path) = own_cgroup(memberships, version) else { continue };

        // A mount may show only a part of the hierarchy. If its root is `/docker/abc`, the cgroup
        // `/docker/abc/x` is at `MOUNT_POINT/x`.
        let below_mount = Path::new(own_path).strip_prefix(mounted_root).unwrap_or(Path::new(""));
        let own_directory = Path::new(mount_point).join(below_mount);
        hierarchies.push((PathBuf::from(mount_point), own_directory, version));
    }
    hierarchies
}

/// Reads a mount's `TYPE SOURCE OPTIONS`. Returns `None` unless it is v2 or v1's memory hierarchy.
fn hierarchy_version(file_system: &str) -> Option<HierarchyVersion> {
    let mut fields = file_system.split(' ');
    let kind = fields.next().unwrap_or_default();
    let options = fields.nth(1).unwrap_or_default();
    match kind {
        "cgroup" if lists_memory(options) => Some(HierarchyVersion::V1),
        "cgroup2" => Some(HierarchyVersion::V2),
        _ => None,
    }
}

/// Finds this process's cgroup among lines of the form `HIERARCHY_ID:CONTROLLERS:PATH`.
fn own_cgroup(memberships: &str, version: HierarchyVersion) -> Option<&str> {
    for line in memberships.lines() {
        let fields: Vec<&str> = line.splitn(3, ':').collect();
        let [hierarchy_id, controllers, path] = fields[..] else { continue };
        let is_wanted_hierarchy = match version {
            HierarchyVersion::V1 => lists_memory(controllers),
            // The line of v2 always is `0::PATH`.
            HierarchyVersion::V2 => hierarchy_id == "0",
        };
        if is_wanted_hierarchy {
            return Some(path);
        }
    }
    None
}

fn lists_memory(comma_separated: &str) -> bool {
    comma_separated.split(',').any(|name| name == "memory")
}

impl Cgroup {
    /// Creates a cgroup below the run's base, with a memory limit in bytes.
    pub(super) fn create(name: &str, limit: u64) -> io::Result<Self> {
        let base = get_or_create_base().map_err(io::Error::other)?;
        let cgroup = Self { path: base.path.join(name), version: base.version };
        fs::create_dir(&cgroup.path)?;
        cgroup.set_limit(limit)?;
        Ok(cgroup)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Limits the memory, and leaves the cgroup no swap to exceed that limit with.
    fn set_limit(&self, bytes: u64) -> io::Result<()> {
        let bytes = bytes.to_string();
        match self.version {
            HierarchyVersion::V1 => {
                self.write_setting("memory.limit_in_bytes", &bytes)?;
                // This limit is for memory and swap together.
                self.write_swap_setting("memory.memsw.limit_in_bytes", &bytes)
            }
            HierarchyVersion::V2 => {
                // Like the kubelet, have the kernel kill the whole container, not just one process.
                self.write_setting("memory.oom.group", "1")?;
                self.write_setting("memory.max", &bytes)?;
                self.write_swap_setting("memory.swap.max", "0")
            }
        }
    }

    fn write_setting(&self, file: &str, value: &str) -> io::Result<()> {
        fs::write(self.path.join(file), value)
    }

    fn write_swap_setting(&self, file: &str, value: &str) -> io::Result<()> {
        let Err(error) = self.write_setting(file, value) else { return Ok(()) };
        match error.kind() {
            // The machine has no swap, or does not account for it.
            io::ErrorKind::NotFound | io::ErrorKind::PermissionDenied => Ok(()),
            _ => Err(error),
        }
    }

    /// Whether the OOM killer has killed a process of this cgroup.
    pub(super) fn had_oom_kill(&self) -> bool {
        let file = match self.version {
            HierarchyVersion::V1 => "memory.oom_control",
            HierarchyVersion::V2 => "memory.events",
        };
        let Ok(counters) = fs::read_to_string(self.path.join(file)) else { return false };
        counters
            .lines()
            .filter_map(|line| line.strip_prefix("oom_kill "))
            .any(|count| count.trim() != "0")
    }
}

/// The hidden subcommand that only tries to join a cgroup.
pub(crate) const PROBE: &str = "__probe";

/// Checks that a child process can join `cgroup`.
fn try_join(cgroup: &Path) -> Result<(), String> {
    let output = Command::new("/proc/self/exe")
        .arg(PROBE)
        .arg(cgroup)
        .stdin(Stdio::null())
        .output()
        .map_err(|error| format!("starting a process to try: {error}"))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
    }
}

/// The entry point of [`PROBE`]. Moves this process into `cgroup`, or prints why it cannot.
pub(crate) fn probe(cgroup: &str) -> ExitCode {
    // In `cgroup.procs`, 0 stands for the process that writes it.
    match fs::write(Path::new(cgroup).join("cgroup.procs"), "0") {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_over_the_limit_ends_the_whole_container() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        Cgroup { path: folder.path().to_owned(), version: HierarchyVersion::V2 }
            .set_limit(1 << 20)?;
        assert_eq!(fs::read_to_string(folder.path().join("memory.oom.group"))?, "1");
        Ok(())
    }

    #[test]
    fn the_own_group_is_found_in_both_versions() {
        let v1 = hierarchies(
            "30 24 0:26 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n31 24 0:27 \
             / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n",
            "4:memory:/a/b\n1:cpu:/\n0::/\n",
        );
        assert_eq!(
            v1,
            [(
                "/sys/fs/cgroup/memory".into(),
                "/sys/fs/cgroup/memory/a/b".into(),
                HierarchyVersion::V1
            )]
        );
        let v2 = hierarchies(
            "30 24 0:26 /docker/x /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n",
            "0::/docker/x/y\n",
        );
        assert_eq!(
            v2,
            [("/sys/fs/cgroup".into(), "/sys/fs/cgroup/y".into(), HierarchyVersion::V2)]
        );
    }
}
