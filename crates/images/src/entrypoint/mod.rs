//! The official image's entry point and how its server differs from that of this machine: in
//! protected mode, and in old versions.
//!
//! This code runs inside the container of a stand-in for the official image, which is built from
//! this machine's `redis-server`. Marker files in the image say which version's behaviour to
//! imitate.

mod old_sentinel;
mod since_8;

use super::REDIS_UID;
use nix::{
    sys::stat::{Mode, umask},
    unistd::geteuid,
};
use redis_conformance_base::glob::Glob;
use redis_conformance_shell::config_words;
use std::{
    env,
    ffi::{OsStr, OsString},
    fs, io,
    os::unix::{ffi::OsStrExt, fs::MetadataExt, process::CommandExt},
    path::{Path, PathBuf},
    process::{Command, ExitCode},
};

/// The entry point's name.
pub(super) const NAME: &str = "docker-entrypoint.sh";

/// An image with this file has the entry point of Redis 8 and later.
pub(super) const SINCE_8_MARKER: &str = "/usr/local/share/entrypoint-since-8";

/// An image with this file imitates a Redis before 6.2. Such a server takes no snapshots by default
/// once it is given any argument, and its Sentinel accepts host names.
pub(super) const BEFORE_6_2_MARKER: &str = "/usr/local/share/save-points-before-6.2";

/// An image with this file imitates a Redis before 7: any `bind` turns protected mode off.
pub(super) const BEFORE_7_MARKER: &str = "/usr/local/share/protected-mode-before-7";

/// An image with this file has the entry point of Valkey, which appends `VALKEY_EXTRA_FLAGS` to any
/// command.
pub(super) const VALKEY_MARKER: &str = "/usr/local/share/entrypoint-of-valkey";

/// An image with this file imitates a Valkey before 9, whose client ignores `VALKEYCLI_AUTH`.
pub(super) const BEFORE_VALKEY_9_MARKER: &str = "/usr/local/share/cli-before-valkey-9";

/// The path of the real client in a stand-in for Valkey, if it differs from that of the image.
pub(super) const REAL_CLI: &str = "/usr/local/share/cli-of-valkey";

/// The number of nested `include` directives that are followed in a config file.
const MAX_INCLUDE_DEPTH: usize = 8;

/// A shell's exit code for a program that does not exist.
const EXIT_NOT_FOUND: u8 = 127;
/// A shell's exit code for a program that cannot be executed.
const EXIT_NOT_EXECUTABLE: u8 = 126;

/// Acts as the client of the Valkey image, which has its own variable for the password from version
/// 9 on. Returns only if the real client cannot be started.
pub(super) fn exec_valkey_cli(arguments: &[OsString]) -> ExitCode {
    let mut command = Command::new(REAL_CLI);
    command.arg0("valkey-cli").args(arguments);
    if Path::new(BEFORE_VALKEY_9_MARKER).exists() {
        command.env_remove("VALKEYCLI_AUTH");
    } else if let Some(password) = env::var_os("VALKEYCLI_AUTH") {
        command.env("REDISCLI_AUTH", password);
    }
    let error = command.exec();
    report_exec_error(REAL_CLI.as_ref(), &error)
}

/// Acts as `docker-entrypoint.sh`: options and `.conf` files are passed to `redis-server`, which
/// runs as the user `redis` instead of root. Any other command is run as it is.
pub(super) fn entrypoint(arguments: Vec<OsString>) -> ExitCode {
    let command = complete_command(arguments);
    if let Err(error) = drop_root(&command) {
        eprintln!("{NAME}: {error}");
        return ExitCode::FAILURE;
    }
    tighten_default_umask();

    let Some((program, arguments)) = command.split_first() else { return ExitCode::SUCCESS };
    if program == "redis-server" {
        return exec_server("redis-server", arguments);
    }
    let error = Command::new(program).args(arguments).exec();
    report_exec_error(program, &error)
}

/// Turns the entry point's arguments into the command to run.
fn complete_command(mut arguments: Vec<OsString>) -> Vec<OsString> {
    if arguments.first().is_some_and(|first| is_option_or_config_file(first)) {
        arguments.insert(0, "redis-server".into());
    }
    if arguments.first().is_some_and(|first| first == "valkey-server") {
        arguments[0] = "redis-server".into();
    }
    if Path::new(VALKEY_MARKER).exists() {
        let extra_flags = env::var("VALKEY_EXTRA_FLAGS").unwrap_or_default();
        arguments.extend(extra_flags.split_whitespace().map(OsString::from));
    }
    arguments
}

fn is_option_or_config_file(argument: &OsStr) -> bool {
    argument.as_bytes().starts_with(b"-") || argument.as_bytes().ends_with(b".conf")
}

/// Makes the user `redis` the owner of the server's files and switches to that user, if the
/// official entry point does so for this command.
fn drop_root(command: &[OsString]) -> io::Result<()> {
    if Path::new(SINCE_8_MARKER).exists() {
        let drops_root = since_8::prepare_user_switch(command)?;
        return if drops_root { become_redis() } else { Ok(()) };
    }

    let starts_server = command.first().is_some_and(|program| program == "redis-server");
    if geteuid().is_root() && starts_server && has_several_users() {
        chown_tree_to_redis(Path::new("."))?;
        become_redis()?;
    }
    Ok(())
}

/// Replaces the default umask, 022, with 077. Any other umask stays.
fn tighten_default_umask() {
    // The only way to read the umask is to set it.
    let previous = umask(Mode::empty());
    let new_umask =
        if previous.bits() == 0o022 { Mode::from_bits_truncate(0o077) } else { previous };
    umask(new_umask);
}

/// Replaces this process with the real server, with options added that make it behave like the
/// image's version. `name` is `redis-server` or `redis-sentinel`.
pub(super) fn exec_server(name: &str, user_arguments: &[OsString]) -> ExitCode {
    let mut arguments = with_image_defaults(name, user_arguments);

    if Path::new(BEFORE_7_MARKER).exists() && is_open_by_bind(user_arguments) {
        arguments.extend(["--protected-mode", "no"].map(OsString::from));
    }
    if Path::new(BEFORE_6_2_MARKER).exists()
        && is_sentinel(name, user_arguments)
        && let Some(config) = config_file(user_arguments)
    {
        // This rewrites the config file. A failure is only printed, because Sentinel must write the
        // file too, and then exits with its own message.
        if let Err(error) = old_sentinel::resolve_masters(config) {
            eprintln!("{}: {error}", config.display());
        }
        arguments.extend(["--sentinel", "resolve-hostnames", "yes"].map(OsString::from));
    }

    // The stand-in keeps the real server in `/usr/local/share`. The parent module's `REAL_SERVER`
    // names the same file through `..`, which would be harder to read in the output of `ps`.
    let program = Path::new("/usr/local/share").join(name);
    let error = Command::new(program).arg0(name).args(arguments).exec();
    report_exec_error(name.as_ref(), &error)
}

/// Returns the user's arguments, with options for the defaults in which the image's server differs
/// from that of this machine.
fn with_image_defaults(name: &str, user_arguments: &[OsString]) -> Vec<OsString> {
    let mut arguments = user_arguments.to_vec();
    // The official image has protected mode off by default.
    if let Some(index) = index_for_default(name, user_arguments, "protected-mode") {
        insert_option(&mut arguments, index, "protected-mode", "no");
    }

    // Before 6.2, even `redis-server --port 6380` drops the default schedule of snapshots.
    let snapshots_default_to_off =
        Path::new(BEFORE_6_2_MARKER).exists() && !user_arguments.is_empty();
    if let Some(index) = index_for_default(name, user_arguments, "save")
        && snapshots_default_to_off
    {
        insert_option(&mut arguments, index, "save", "");
    }
    arguments
}

fn insert_option(arguments: &mut Vec<OsString>, index: usize, setting: &str, value: &str) {
    arguments.insert(index, format!("--{setting}").into());
    arguments.insert(index + 1, value.into());
}

/// Returns the index at which to insert the default of a setting, so that the user's options still
/// override it. `None` if the user's config file has the setting, or the command starts no Redis
/// server.
fn index_for_default(name: &str, arguments: &[OsString], setting: &str) -> Option<usize> {
    let first = arguments.first().map(|first| first.as_bytes());
    let only_prints = matches!(
        first,
        Some(b"-v" | b"--version" | b"-h" | b"--help" | b"--test-memory" | b"--check-system")
    );
    if only_prints || is_sentinel(name, arguments) {
        return None;
    }

    // The default goes first, so that later options override it. But a config file must stay the
    // first argument. A default after the file would override the file, so it is then added only if
    // the file lacks the setting.
    match first {
        None => Some(0),
        Some(option) if option.starts_with(b"--") => Some(0),
        // `-` stands for a config file on standard input, which cannot be inspected. The default is
        // then always added, because the image's default would come first there as well.
        Some(b"-") => Some(1),
        Some(_) if file_has_setting(Path::new(&arguments[0]), setting, MAX_INCLUDE_DEPTH) => None,
        Some(_) => Some(1),
    }
}

fn is_sentinel(name: &str, arguments: &[OsString]) -> bool {
    name == "redis-sentinel" || arguments.iter().any(|argument| argument == "--sentinel")
}

/// Whether a server before Redis 7 would accept other hosts only because it has a `bind`.
///
/// With `protected-mode yes`, `bind 0.0.0.0` and no password, such a server accepts them, while a
/// newer one refuses them. If `protected-mode` is not set at all, [`with_image_defaults`] has
/// already turned it off.
fn is_open_by_bind(arguments: &[OsString]) -> bool {
    has_setting(arguments, "protected-mode")
        && has_setting(arguments, "bind")
        && !has_setting(arguments, "requirepass")
}

/// Returns the config file that the first argument names, if that is a regular file. A pipe is left
/// alone: reading it would take its content from the server.
fn config_file(arguments: &[OsString]) -> Option<&Path> {
    arguments.first().map(Path::new).filter(|file| file.is_file())
}

/// Whether an option or the config file has a setting.
fn has_setting(arguments: &[OsString], setting: &str) -> bool {
    let config = config_file(arguments);
    arguments.iter().any(|argument| option_name(argument) == Some(setting))
        || config.is_some_and(|file| file_has_setting(file, setting, MAX_INCLUDE_DEPTH))
}

/// Returns `port` for the argument `--port` or `--port 6379`, and `None` if it is not an option.
fn option_name(argument: &OsStr) -> Option<&str> {
    argument.to_str()?.strip_prefix("--")?.split(' ').next()
}

/// Whether a config file, or a file that it includes, has a setting.
fn file_has_setting(file: &Path, setting: &str, includes_left: usize) -> bool {
    let Ok(content) = fs::read(file) else { return false };

    for line in String::from_utf8_lossy(&content).lines() {
        let mut words = config_words(line).into_iter();
        let Some(directive) = words.next().map(|word| word.to_ascii_lowercase()) else { continue };
        if directive == setting {
            return true;
        }
        if directive == "include" && includes_left > 0 {
            let path = words.next().unwrap_or_default();
            let files = included_files(Path::new(&path));
            if files.iter().any(|file| file_has_setting(file, setting, includes_left - 1)) {
                return true;
            }
        }
    }
    false
}

/// Returns the files that an `include` names. The last component of its path may be a pattern.
fn included_files(path: &Path) -> Vec<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let folder = match path.parent() {
        Some(folder) if name.contains('*') => folder,
        _ => return vec![path.to_owned()],
    };

    let pattern = Glob::shell(&name);
    let Ok(entries) = fs::read_dir(folder) else { return Vec::new() };
    entries
        .flatten()
        .filter(|entry| pattern.matches(&entry.file_name().to_string_lossy()))
        .map(|entry| entry.path())
        .collect()
}

/// Prints why a program could not be started, and returns the exit code that a shell would give.
fn report_exec_error(program: &OsStr, error: &io::Error) -> ExitCode {
    eprintln!("{}: {error}", program.display());
    let is_missing = error.kind() == io::ErrorKind::NotFound;
    ExitCode::from(if is_missing { EXIT_NOT_FOUND } else { EXIT_NOT_EXECUTABLE })
}

/// Whether this user namespace has more than one user. If not, no process can become `redis`.
fn has_several_users() -> bool {
    let uid_map = fs::read_to_string("/proc/self/uid_map").unwrap_or_default();
    // The third column is the length of a range of users.
    let user_count: u64 = uid_map
        .lines()
        .filter_map(|line| line.split_whitespace().nth(2)?.parse::<u64>().ok())
        .sum();
    user_count > 1
}

/// Does the same as `find . \! -user redis -exec chown redis '{}' +`.
fn chown_tree_to_redis(path: &Path) -> io::Result<()> {
    let metadata = fs::symlink_metadata(path)?;
    if metadata.uid() != REDIS_UID
        && let Err(error) = std::os::unix::fs::chown(path, Some(REDIS_UID), None)
    {
        let message = format!("changing ownership of '{}': {error}", path.display());
        return Err(io::Error::new(error.kind(), message));
    }

    if metadata.is_dir() {
        for entry in fs::read_dir(path)? {
            chown_tree_to_redis(&entry?.path())?;
        }
    }
    Ok(())
}

/// Returns the primary group of the user `redis` from `/etc/passwd`. The default is its uid.
fn redis_group() -> io::Result<u32> {
    let passwd = fs::read_to_string("/etc/passwd")?;
    let gid: Option<u32> = passwd
        .lines()
        .find_map(|line| line.strip_prefix("redis:")?.split(':').nth(2)?.parse().ok());
    Ok(gid.unwrap_or(REDIS_UID))
}

/// Always fails: containers run only on Linux.
#[cfg(not(target_os = "linux"))]
fn become_redis() -> io::Result<()> {
    redis_group().and(Err(io::ErrorKind::Unsupported.into()))
}

/// Does the same as `setpriv --reuid=redis --regid=redis --clear-groups`.
#[cfg(target_os = "linux")]
fn become_redis() -> io::Result<()> {
    use nix::unistd::{Gid, Uid, setgroups, setresgid, setresuid};

    let user = Uid::from_raw(REDIS_UID);
    let group = Gid::from_raw(redis_group()?);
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
        assert_eq!(index_for_default(name, &arguments, "protected-mode"), place);
    }

    #[test]
    fn a_file_that_includes_the_setting_wins() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let (outer, inner) =
            (directory.path().join("redis.conf"), directory.path().join("inner.conf"));
        fs::write(&outer, format!("port 6379\ninclude {}\n", inner.display()))?;
        fs::write(&inner, "Protected-Mode yes\n")?;
        assert!(file_has_setting(&outer, "protected-mode", 8));
        fs::write(&outer, format!("include {}\n", directory.path().join("inn*.conf").display()))?;
        assert!(file_has_setting(&outer, "protected-mode", 8), "an include takes patterns");
        fs::write(&inner, "# protected-mode yes\n")?;
        assert!(!file_has_setting(&outer, "protected-mode", 8));
        Ok(())
    }
}
