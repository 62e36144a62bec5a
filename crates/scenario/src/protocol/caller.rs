//! Ends a run when the process that started it is gone, even after `kill -9`.
//!
//! The caller holds a pipe to the run's standard input and never writes to it. The kernel closes
//! that pipe however the caller ends.

use nix::{
    sys::signal::{SigSet, SigmaskHow, Signal, kill},
    unistd::{Pid, dup2_stdin},
};
use std::{
    fs::File,
    io,
    os::{fd::AsFd as _, unix::fs::FileTypeExt as _},
    thread,
};

/// Arranges that this process gets SIGTERM when its caller is gone. The run then cleans up as after
/// any interruption, on every target.
pub fn end_with_caller() -> io::Result<()> {
    let input = File::from(io::stdin().as_fd().try_clone_to_owned()?);
    // In a container the input is a file. The process outside the container watches the pipe.
    if !input.metadata()?.file_type().is_fifo() {
        return Ok(());
    }
    // Anything else that read the pipe would wait forever.
    dup2_stdin(File::open("/dev/null")?)?;

    // The thread inherits the mask, and so takes no signal that the main thread waits for.
    let previous_mask = SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?;
    let watcher = thread::Builder::new().name("caller".into()).spawn(|| terminate_at_end_of(input));
    previous_mask.thread_set_mask()?;
    watcher.map(drop)
}

fn terminate_at_end_of(mut pipe: File) {
    let outcome = io::copy(&mut pipe, &mut io::sink());
    tracing::debug!(?outcome, "the caller has gone");
    if let Err(error) = kill(Pid::this(), Signal::SIGTERM) {
        tracing::warn!(%error, "the run goes on without its caller");
    }
}
