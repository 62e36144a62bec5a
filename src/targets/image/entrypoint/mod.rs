//! The official image's entry point and how its server differs from that of this machine: in
//! protected mode, and in old versions.

mod old_sentinel;
mod since_8;

use super::REDIS;
use crate::base::glob::Glob;
use nix::{
    sys::stat::{Mode, umask},
    unistd::geteuid,
};
use std::{
    ffi::OsString,
    fs, io,
    os::unix::{ffi::OsStrExt, fs::MetadataExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

/// The entry point's name.
pub(super) const NAME: &str = "docker-entrypoint.sh";
/// An image with this file has the entry point of Redis 8 and later.
pub(super) const SINCE_8: &str = "/usr/local/share/entrypoint-since-8";

/// In an image with this file any argument switches the built-in save points off, and Sentinel
/// takes host names, as before 6.2.
pub(super) const BEFORE_6_2: &str = "/usr/local/share/save-points-before-6.2";

/// In an image with this file any `bind` turns protected mode off, as before Redis 7.
pub(super) const BEFORE_7: &str = "/usr/local/share/protected-mode-before-7";

/// An image with this file has the entry point of Valkey, which appends `VALKEY_EXTRA_FLAGS` to any
/// command.
pub(super) const OF_VALKEY: &str = "/usr/local/share/entrypoint-of-valkey";

/// Where the real `redis-cli` lies in the stand-in for Valkey 9.
pub(super) const REAL_CLI: &str = "/usr/local/share/cli-of-valkey";

/// The client of Valkey 9, which has a variable of its own for the password.
pub(super) fn valkey_cli(arguments: &[OsString]) -> ExitCode {
    let password = std::env::var_os("VALKEYCLI_AUTH").map(|password| ("REDISCLI_AUTH", password));
    failed(
        REAL_CLI.as_ref(),
        &Command::new(REAL_CLI).arg0("valkey-cli").args(arguments).envs(password).exec(),
    )
}

/// The rule for arguments and user: options and `.conf` files are for `redis-server`, which runs as
/// `redis` where it would be root.
pub(super) fn entrypoint(mut arguments: Vec<OsString>) -> ExitCode {
    if arguments.first().is_some_and(|first| {
        first.as_bytes().starts_with(b"-") || first.as_bytes().ends_with(b".conf")
    }) {
        arguments.insert(0, "redis-server".into());
    }
    if let Some(first) = arguments.first_mut().filter(|first| *first == "valkey-server") {
        *first = "redis-server".into();
    }
    if Path::new(OF_VALKEY).exists() {
        arguments.extend(
            std::env::var("VALKEY_EXTRA_FLAGS")
                .unwrap_or_default()
                .split_whitespace()
                .map(OsString::from),
        );
    }
    let drops = if Path::new(SINCE_8).exists() {
        since_8::prepare(&arguments)
    } else if geteuid().is_root()
        && arguments.first().is_some_and(|first| first == "redis-server")
        && has_users()
    {
        give_to_redis(Path::new(".")).map(|()| true)
    } else {
        Ok(false)
    };
    if let Err(error) = drops.and_then(|drops| if drops { become_redis() } else { Ok(()) }) {
        eprintln!("{NAME}: {error}");
        return ExitCode::FAILURE;
    }
    let before = umask(Mode::empty());
    umask(if before.bits() == 0o022 { Mode::from_bits_truncate(0o077) } else { before });
    let Some((program, rest)) = arguments.split_first() else { return ExitCode::SUCCESS };
    if program == "redis-server" {
        return server("redis-server", rest);
    }
    failed(program, &Command::new(program).args(rest).exec())
}

/// Becomes the real server: `redis-server` or `redis-sentinel`.
pub(super) fn server(name: &str, given: &[OsString]) -> ExitCode {
    let mut arguments = given.to_vec();
    let saves_nothing = Path::new(BEFORE_6_2).exists() && !given.is_empty();
    for (setting, value, is_default) in
        [("protected-mode", "no", true), ("save", "", saves_nothing)]
    {
        if let Some(at) = place_for_default(name, given, setting).filter(|_| is_default) {
            arguments.splice(at..at, [format!("--{setting}").into(), value.into()]);
        }
    }

    if Path::new(BEFORE_7).exists() && is_open_by_bind(given) {
        arguments.extend(["--protected-mode", "no"].map(OsString::from));
    }
    if Path::new(BEFORE_6_2).exists()
        && is_sentinel(name, given)
        && let Some(config) = given.first().map(Path::new).filter(|config| config.is_file())
    {
        if let Err(error) = old_sentinel::resolve_masters(config) {
            // Sentinel needs to write the file too, and exits with its own message.
            eprintln!("{}: {error}", config.display());
        }
        arguments.extend(["--sentinel", "resolve-hostnames", "yes"].map(OsString::from));
    }

    // Where `REAL` and `REAL_SENTINEL` lead, without dots, so that `ps` shows it well.
    let program = Path::new("/usr/local/share").join(name);
    failed(name.as_ref(), &Command::new(program).arg0(name).args(arguments).exec())
}

fn is_sentinel(name: &str, arguments: &[OsString]) -> bool {
    name == "redis-sentinel" || arguments.iter().any(|argument| argument == "--sentinel")
}

/// Whether only its `bind` would let other hosts use a server before Redis 7.
fn is_open_by_bind(arguments: &[OsString]) -> bool {
    sets(arguments, "protected-mode") && sets(arguments, "bind") && !sets(arguments, "requirepass")
}

/// Whether an option or the config file has a setting.
fn sets(arguments: &[OsString], setting: &str) -> bool {
    let mut options = arguments
        .iter()
        .filter_map(|argument| argument.to_str()?.strip_prefix("--")?.split(' ').next());
    // Reading a pipe would take its content from the server.
    let file = arguments.first().map(Path::new).filter(|file| file.is_file());
    options.any(|option| option == setting) || file.is_some_and(|file| mentions(file, setting, 8))
}

fn failed(program: &std::ffi::OsStr, error: &io::Error) -> ExitCode {
    eprintln!("{}: {error}", program.display());
    ExitCode::from(if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 })
}

/// Where a default of a setting goes so that whatever the user says still wins; nowhere if the
/// user's file says something, or it is no server.
fn place_for_default(name: &str, arguments: &[OsString], setting: &str) -> Option<usize> {
    let first = arguments.first().map(|first| first.as_bytes());
    let only_prints = matches!(
        first,
        Some(b"-v" | b"--version" | b"-h" | b"--help" | b"--test-memory" | b"--check-system")
    );
    if only_prints || is_sentinel(name, arguments) {
        return None;
    }
    match first {
        None => Some(0),
        Some(option) if option.starts_with(b"--") => Some(0),
        // A file on standard input cannot be looked into; the image's default would come first
        // there as well.
        Some(b"-") => Some(1),
        Some(_) => (!mentions(Path::new(&arguments[0]), setting, 8)).then_some(1),
    }
}

/// Whether a configuration file, or one that it includes, has a setting.
fn mentions(file: &Path, setting: &str, depth: usize) -> bool {
    let Ok(content) = fs::read(file) else { return false };
    let text = String::from_utf8_lossy(&content);
    text.lines().any(|line| {
        let mut words = line.split_whitespace();
        match words.next().map(str::to_ascii_lowercase).as_deref() {
            Some(name) if name == setting => true,
            Some("include") if depth > 0 => {
                let path = words.next().unwrap_or_default().trim_matches('"');
                included(Path::new(path)).iter().any(|file| mentions(file, setting, depth - 1))
            }
            _ => false,
        }
    })
}

/// The files that an `include` means: its last part may be a pattern.
fn included(path: &Path) -> Vec<PathBuf> {
    let pattern = path
        .file_name()
        .map(|name| name.to_string_lossy().into_owned())
        .filter(|name| name.contains('*'));
    let (Some(pattern), Some(folder)) = (pattern, path.parent()) else {
        return vec![path.to_owned()];
    };
    let (pattern, entries) =
        (Glob::shell(&pattern), fs::read_dir(folder).into_iter().flatten().flatten());
    entries
        .filter(|entry| pattern.matches(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.path())
        .collect()
}

/// Whether there is more than one user in this user namespace: without them nobody can become
/// `redis`.
fn has_users() -> bool {
    let map = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    map.lines().filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok()).sum::<u64>()
        > 1
}

/// `find . \! -user redis -exec chown redis '{}' +`
fn give_to_redis(path: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.uid() != REDIS {
        std::os::unix::fs::chown(path, Some(REDIS), None).map_err(|error| {
            io::Error::new(
                error.kind(),
                format!("changing ownership of '{}': {error}", path.display()),
            )
        })?;
    }
    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            give_to_redis(&entry?.path())?;
        }
    }
    Ok(())
}

fn redis_group() -> io::Result<u32> {
    let users = fs::read_to_string("/etc/passwd")?;
    Ok(users
        .lines()
        .find_map(|line| line.strip_prefix("redis:")?.split(':').nth(2)?.parse().ok())
        .unwrap_or(REDIS))
}

/// Containers are on Linux.
#[cfg(not(target_os = "linux"))]
fn become_redis() -> io::Result<()> {
    redis_group().and(Err(io::ErrorKind::Unsupported.into()))
}

/// `setpriv --reuid=redis --regid=redis --clear-groups`
#[cfg(target_os = "linux")]
fn become_redis() -> io::Result<()> {
    use nix::unistd::{Gid, Uid, setgroups, setresgid, setresuid};
    let (user, group) = (Uid::from_raw(REDIS), Gid::from_raw(redis_group()?));
    setgroups(&[]).map_err(|error| io::Error::other(format!("setgroups failed: {error}")))?;
    setresgid(group, group, group)
        .map_err(|error| io::Error::other(format!("setresgid failed: {error}")))?;
    setresuid(user, user, user)
        .map_err(|error| io::Error::other(format!("setresuid failed: {error}")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("redis-server", &[], Some(0))]
    #[case("redis-server", &["--save", ""], Some(0))]
    #[case("redis-server", &["--version"], None)]
    #[case("redis-server", &["/no/such.conf", "--port", "1"], Some(1))]
    #[case("redis-server", &["/no/such.conf", "--sentinel"], None)]
    #[case("redis-sentinel", &["/no/such.conf"], None)]
    fn the_default_comes_before_what_the_user_says(
        #[case] name: &str,
        #[case] arguments: &[&str],
        #[case] place: Option<usize>,
    ) {
        let arguments: Vec<OsString> = arguments.iter().map(OsString::from).collect();
        assert_eq!(place_for_default(name, &arguments, "protected-mode"), place);
    }

    #[test]
    fn a_file_that_includes_the_setting_wins() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let (outer, inner) =
            (directory.path().join("redis.conf"), directory.path().join("inner.conf"));
        fs::write(&outer, format!("port 6379\ninclude {}\n", inner.display()))?;
        fs::write(&inner, "Protected-Mode yes\n")?;
        assert!(mentions(&outer, "protected-mode", 8));
        fs::write(&outer, format!("include {}\n", directory.path().join("inn*.conf").display()))?;
        assert!(mentions(&outer, "protected-mode", 8), "an include takes patterns");
        fs::write(&inner, "# protected-mode yes\n")?;
        assert!(!mentions(&outer, "protected-mode", 8));
        Ok(())
    }
}
