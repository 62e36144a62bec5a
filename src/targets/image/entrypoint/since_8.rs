//! What the entry point does since Redis 8: it drops root only where it may, and leaves alone what
//! is not the server's own.

use super::{REDIS, has_users, redis_group};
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

const READ: u32 = 4;
const WRITE: u32 = 2;
const ENTER: u32 = 1;
const REMEDY: &str = "Use SKIP_FIX_PERMS=1 to skip permission changes.";

/// Gives the server's files to `redis` where it could not use them, and returns whether the server
/// is to become `redis`.
pub(super) fn prepare(arguments: &[OsString]) -> io::Result<bool> {
    let Some((program, rest)) = arguments.split_first() else { return Ok(false) };
    let Some(sentinel) = starts_sentinel(Path::new(program), rest) else { return Ok(false) };
    let drops = !is_set("SKIP_DROP_PRIVS") && getuid().is_root() && has_users() && may_drop()?;
    if !drops || is_set("SKIP_FIX_PERMS") {
        return Ok(drops);
    }
    let group = redis_group()?;
    if !sentinel {
        give_data(Path::new("."), group)?;
    }
    if let Some(file) = rest.first().filter(|first| !first.as_bytes().starts_with(b"-")) {
        give_configuration(Path::new(file), group, if sentinel { READ | WRITE } else { READ })?;
    }
    Ok(true)
}

/// Whether the command starts a Sentinel or a Redis; `None` for any other program.
fn starts_sentinel(program: &Path, arguments: &[OsString]) -> Option<bool> {
    match program.strip_prefix("/usr/local/bin").unwrap_or(program).to_str()? {
        "redis-sentinel" => Some(true),
        "redis-server" => Some(arguments.iter().any(|argument| argument == "--sentinel")),
        _ => None,
    }
}

fn is_set(variable: &str) -> bool {
    env::var_os(variable).is_some_and(|value| !value.is_empty())
}

/// Whether the container may have `CAP_SETGID` and `CAP_SETUID`, bits 6 and 7 of the bounding set.
fn may_drop() -> io::Result<bool> {
    let status = fs::read_to_string("/proc/self/status")?;
    let bounding = status
        .lines()
        .find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok());
    Ok(bounding.is_none_or(|set| set >> 6 & 3 == 3))
}

fn give_data(folder: &Path, group: u32) -> io::Result<()> {
    let is_known = |path: &Path| {
        path.extension().is_some_and(|end| end == "rdb")
            || path.ends_with("appendonlydir") && path.is_dir()
    };
    let entries = entries(folder)?;
    if let Some(unknown) = entries.iter().find(|path| !is_known(path)) {
        println!(
            "Notice: Unknown file '{}' found in data dir. Permissions will not be modified. \
             {REMEDY}",
            unknown.display()
        );
        return Ok(());
    }
    give(folder, group, READ | WRITE)?;
    for path in entries {
        give(&path, group, READ | WRITE)?;
        if path.is_dir() {
            for path in self::entries(&path)? {
                give(&path, group, READ | WRITE)?;
            }
        }
    }
    Ok(())
}

fn give_configuration(file: &Path, group: u32, needs: u32) -> io::Result<()> {
    let Some(folder) = file.parent().filter(|_| file.is_file()) else { return Ok(()) };
    let folder = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
    if let Some(unknown) = entries(folder)?.iter().find(|path| path.file_name() != file.file_name())
    {
        let (unknown, folder) = (unknown.display(), folder.display());
        println!(
            "Notice: Unknown file '{unknown}' found in '{folder}'. Permissions will not be \
             modified. {REMEDY}"
        );
        return Ok(());
    }
    give(folder, group, needs)?;
    give(file, group, needs)
}

fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}

/// Changes owner and mode where `redis` lacks what it needs. What cannot be changed is a warning:
/// the server may do without.
fn give(path: &Path, group: u32, needs: u32) -> io::Result<()> {
    let metadata = fs::metadata(path)?;
    if granted(&metadata, group) & needs == needs {
        return Ok(());
    }
    if let Err(error) = chown(path, Some(REDIS), None) {
        println!(
            "Warning: cannot change owner to 'redis' for '{}': {error}. {REMEDY}",
            path.display()
        );
    }
    let enter = if metadata.is_dir() { ENTER } else { 0 };
    if let Err(error) = fs::set_permissions(
        path,
        Permissions::from_mode(metadata.mode() & 0o7777 | (needs | enter) << 6),
    ) {
        println!("Warning: cannot change mode for '{}': {error}. {REMEDY}", path.display());
    }
    Ok(())
}

/// What the user `redis` may do with a file.
fn granted(metadata: &Metadata, group: u32) -> u32 {
    let shift = match (metadata.uid(), metadata.gid()) {
        (REDIS, _) => 6,
        (_, of) if of == group => 3,
        _ => 0,
    };
    metadata.mode() >> shift & 7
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
        give_data(folder.path(), 1)?;
        assert_eq!(fs::metadata(&own)?.mode() & 0o777, 0o400);
        fs::remove_file(other)?;
        give_data(folder.path(), 1)?;
        assert_eq!(fs::metadata(&own)?.mode() & 0o777, 0o600);
        Ok(())
    }
}
