//! Lists the applets of a busybox: the names under which it acts as a shell or another tool.
//!
//! An image that is made from the programs of this machine gets a link for each applet.

use super::ArchiveError;
use std::{
    ffi::OsStr,
    io,
    os::unix::{ffi::OsStrExt, process::CommandExt},
    path::{Path, PathBuf},
    process::Command,
};

/// Returns the paths of the applets of a busybox, such as `/bin/sh` and `/usr/bin/head`.
///
/// # Errors
/// The program cannot be run, or lists no shell.
pub(crate) fn applets(busybox: &Path) -> Result<Vec<PathBuf>, ArchiveError> {
    let names = applet_names(busybox)
        .map_err(|cause| ArchiveError::Unreadable { path: busybox.to_path_buf(), cause })?;
    let applets: Vec<PathBuf> = names.iter().map(|name| install_path(name)).collect();
    if applets.iter().any(|applet| applet.ends_with("sh")) {
        return Ok(applets);
    }

    let reason = "it lists no shell among its applets (--list-full, --list): tools are a busybox, \
                  such as that of Debian's busybox-static";
    Err(ArchiveError::Unusable { path: busybox.to_path_buf(), reason: reason.into() })
}

/// Returns the applets with their folders (`usr/bin/head`) if the busybox knows these, and
/// otherwise the bare names (`head`).
fn applet_names(busybox: &Path) -> io::Result<Vec<PathBuf>> {
    let names = run_list_option(busybox, "--list-full")?;
    if names.is_empty() {
        // Some builds of busybox lack `--list-full`.
        return run_list_option(busybox, "--list");
    }
    Ok(names)
}

/// Runs `busybox OPTION`, and returns the lines that consist of one word. A command that fails
/// lists nothing.
fn run_list_option(busybox: &Path, option: &str) -> io::Result<Vec<PathBuf>> {
    let output = Command::new(busybox).arg0("busybox").arg(option).output()?;
    if !output.status.success() {
        return Ok(Vec::new());
    }

    let lines = output.stdout.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    let names = lines
        .filter(|line| !line.is_empty() && !line.iter().any(u8::is_ascii_whitespace))
        .map(|line| PathBuf::from(OsStr::from_bytes(line)))
        .collect();
    Ok(names)
}

/// Returns the absolute path of an applet. An applet without a folder goes into `/bin`.
fn install_path(name: &Path) -> PathBuf {
    let has_folder = name.components().count() > 1;
    if has_folder { Path::new("/").join(name) } else { Path::new("/bin").join(name) }
}
