//! Names and identifies the processes of this tool that run a cluster on this machine.

use nix::unistd::Pid;
use std::{io, process::Child};

/// Sets the name that `ps` and `top` show for this process. It would otherwise be "exe", because
/// the process is started as `/proc/self/exe`.
pub(super) fn name_process(name: &std::ffi::CStr) {
    if let Err(error) = nix::sys::prctl::set_name(name) {
        tracing::debug!(%error, "the process keeps its name");
    }
}

/// Returns a child's PID as the type that signals take.
pub(super) fn pid_of(child: &Child) -> io::Result<Pid> {
    i32::try_from(child.id()).map(Pid::from_raw).map_err(io::Error::other)
}
