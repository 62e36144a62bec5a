//! Writes to standard output and error; a closed pipe is not an error.

use super::CommandError;
use anyhow::Context as _;
use redis_conformance_report::escape_ci_commands;
use std::io::{self, Write};

/// Writes to standard output.
///
/// # Errors
/// When writing fails for any reason but a closed pipe: a report on a full disk must not look
/// complete.
pub(super) fn print(text: &str) -> Result<(), CommandError> {
    let mut out = io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(error).context("standard output cannot be written to")?
        }
        _ => Ok(()),
    }
}

/// Writes a line to standard error. A failure is ignored.
pub(super) fn print_error(line: &str) {
    let mut out = io::stderr().lock();
    if writeln!(out, "{}", escape_ci_commands(line)).is_err() {
        tracing::debug!("standard error is closed");
    }
}
