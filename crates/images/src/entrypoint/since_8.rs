//! Imitates the entry point of the official image for Redis 8 and later, when a Redis of this
//! machine runs in place of that image.
//!
//! That entry point switches from root to the user `redis` only if the container has the Linux
//! capabilities for that. It changes
//! permissions only in folders that hold nothing but the server's own files.

use super::{REDIS_UID, has_several_users, redis_group};
use nix::unistd::getuid;
use std::{
    env,
    ffi::OsString,
    fs::{self, Metadata, Permissions},
    io,
    os::unix::{
        ffi::OsStrExt,
        fs::{MetadataExt, PermissionsExt, chown},
    },
    path::{Path, PathBuf},
};

// The three permission bits that a file mode has for each of owner, group and others.
const READ: u32 = 4;
const WRITE: u32 = 2;
const ENTER: u32 = 1;

// The positions of those bits in a file mode.
const OWNER_SHIFT: u32 = 6;
const GROUP_SHIFT: u32 = 3;

// Bits in a set of Linux capabilities.
const CAP_SETGID: u64 = 1 << 6;
const CAP_SETUID: u64 = 1 << 7;

const SKIP_FIX_HINT: &str = "Use SKIP_FIX_PERMS=1 to skip permission changes.";

/// Gives the user `redis` any access to the server's files that it lacks. Returns whether the
/// caller must then switch to that user.
///
/// As in the official image, the variable `SKIP_DROP_PRIVS` turns off both, and `SKIP_FIX_PERMS`
/// only the changes to files.
pub(super) fn prepare_user_switch(command: &[OsString]) -> io::Result<bool> {
    let Some((program, arguments)) = command.split_first() else { return Ok(false) };
    let Some(is_sentinel) = starts_sentinel(Path::new(program), arguments) else {
        return Ok(false);
    };
    if is_variable_set("SKIP_DROP_PRIVS") || !can_drop_root()? {
        return Ok(false);
    }
    if is_variable_set("SKIP_FIX_PERMS") {
        return Ok(true);
    }

    let group = redis_group()?;
    if !is_sentinel {
        fix_data_permissions(Path::new("."), group)?;
    }
    if let Some(config) = arguments.first()
        && !config.as_bytes().starts_with(b"-")
    {
        // Sentinel saves its state in its config file.
        let needed_bits = if is_sentinel { READ | WRITE } else { READ };
        fix_config_permissions(Path::new(config), group, needed_bits)?;
    }
    Ok(true)
}

/// Whether the command starts a Sentinel rather than a Redis server. `None` for any other program.
fn starts_sentinel(program: &Path, arguments: &[OsString]) -> Option<bool> {
    let name = program.strip_prefix("/usr/local/bin").unwrap_or(program);
    match name.to_str()? {
        "redis-sentinel" => Some(true),
        "redis-server" => Some(arguments.iter().any(|argument| argument == "--sentinel")),
        _ => None,
    }
}

fn is_variable_set(variable: &str) -> bool {
    env::var_os(variable).is_some_and(|value| !value.is_empty())
}

/// Whether this process is root, and can become another user.
fn can_drop_root() -> io::Result<bool> {
    if !getuid().is_root() || !has_several_users() {
        return Ok(false);
    }

    let status = fs::read_to_string("/proc/self/status")?;
    // `CapBnd` is the set of capabilities that this process may have, as a hexadecimal bit mask. If
    // the line is missing, the needed ones are assumed to be there.
    let bounding_set = status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok());
    let needed = CAP_SETGID | CAP_SETUID;
    Ok(bounding_set.is_none_or(|capabilities| capabilities & needed == needed))
}

/// Lets `redis` read and write its data folder, unless that has entries that are not Redis data.
fn fix_data_permissions(folder: &Path, group: u32) -> io::Result<()> {
    let entries = list_folder(folder)?;
    if let Some(unknown) = entries.iter().find(|path| !is_redis_data(path)) {
        println!(
            "Notice: Unknown file '{}' found in data dir. Permissions will not be modified. \
             {SKIP_FIX_HINT}",
            unknown.display()
        );
        return Ok(());
    }

    grant_access(folder, group, READ | WRITE)?;
    for entry in entries {
        grant_access(&entry, group, READ | WRITE)?;
        if entry.is_dir() {
            for file in list_folder(&entry)? {
                grant_access(&file, group, READ | WRITE)?;
            }
        }
    }
    Ok(())
}

/// Whether the path is a snapshot, or the folder of the append-only files.
fn is_redis_data(path: &Path) -> bool {
    let is_snapshot = path.extension().is_some_and(|extension| extension == "rdb");
    is_snapshot || (path.ends_with("appendonlydir") && path.is_dir())
}

/// Lets `redis` use its config file and the folder of that file, unless the folder has other
/// entries.
fn fix_config_permissions(file: &Path, group: u32, needed_bits: u32) -> io::Result<()> {
    if !file.is_file() {
        return Ok(());
    }
    let Some(parent) = file.parent() else { return Ok(()) };
    let folder = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };

    let entries = list_folder(folder)?;
    if let Some(unknown) = entries.iter().find(|path| path.file_name() != file.file_name()) {
        println!(
            "Notice: Unknown file '{}' found in '{}'. Permissions will not be modified. {SKIP_FIX_HINT}",
            unknown.display(),
            folder.display()
        );
        return Ok(());
    }

    grant_access(folder, group, needed_bits)?;
    grant_access(file, group, needed_bits)
}

fn list_folder(folder: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}

/// Changes the owner and mode of a path, if `redis` lacks any of the `needed_bits`. A
/// change that fails is only a warning: the server may work without it.
fn grant_access(path: &Path, group: u32, needed_bits: u32) -> io::Result<()> {
    let metadata = fs::metadata(path)?;
    if permissions_of_redis(&metadata, group) & needed_bits == needed_bits {
        return Ok(());
    }

    if let Err(error) = chown(path, Some(REDIS_UID), None) {
        println!(
            "Warning: cannot change owner to 'redis' for '{}': {error}. {SKIP_FIX_HINT}",
            path.display()
        );
    }

    let added_bits = if metadata.is_dir() { needed_bits | ENTER } else { needed_bits };
    let mode = (metadata.mode() & 0o7777) | (added_bits << OWNER_SHIFT);
    if let Err(error) = fs::set_permissions(path, Permissions::from_mode(mode)) {
        println!("Warning: cannot change mode for '{}': {error}. {SKIP_FIX_HINT}", path.display());
    }
    Ok(())
}

/// Returns the permission bits of a file that apply to the user `redis`, whose group is `group`.
fn permissions_of_redis(metadata: &Metadata, group: u32) -> u32 {
    let shift = if metadata.uid() == REDIS_UID {
        OWNER_SHIFT
    } else if metadata.gid() == group {
        GROUP_SHIFT
    } else {
        0
    };
    (metadata.mode() >> shift) & (READ | WRITE | ENTER)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("redis-server", "a.conf", Some(false))]
    #[case("/usr/local/bin/redis-server", "a.conf", Some(false))]
    #[case("/usr/local/bin/redis-server", "--sentinel", Some(true))]
    #[case("/usr/local/bin/redis-sentinel", "a.conf", Some(true))]
    #[case("/opt/redis-server", "a.conf", None)]
    fn a_server_is_known_by_its_name_or_its_path(
        #[case] program: &str,
        #[case] argument: &str,
        #[case] expected: Option<bool>,
    ) {
        assert_eq!(starts_sentinel(Path::new(program), &[argument.into()]), expected);
    }

    #[test]
    fn files_of_others_keep_their_owner_and_mode() -> io::Result<()> {
        let folder = tempfile::tempdir()?;
        let (own, other) = (folder.path().join("dump.rdb"), folder.path().join("notes.txt"));
        fs::write(&own, "")?;
        fs::write(&other, "")?;
        fs::set_permissions(&own, Permissions::from_mode(0o400))?;
        fix_data_permissions(folder.path(), 1)?;
        assert_eq!(fs::metadata(&own)?.mode() & 0o777, 0o400);
        fs::remove_file(other)?;
        fix_data_permissions(folder.path(), 1)?;
        assert_eq!(fs::metadata(&own)?.mode() & 0o777, 0o600);
        Ok(())
    }
}
