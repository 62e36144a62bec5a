//! Prints what commands have to say; a closed pipe is not an error.

use super::CommandError;
use anyhow::Context as _;
pub(super) use redis_conformance_base::output::print_error;
use redis_conformance_base::output::{Stream, Syntax};
use std::io;

/// Writes text to standard output.
pub(super) fn print(text: &str) -> Result<(), CommandError> {
    print_as(Syntax::Text, text)
}

/// Writes to standard output.
///
/// # Errors
/// When writing fails for any reason but a closed pipe: a report on a full disk must not look
/// complete.
pub(super) fn print_as(syntax: Syntax, text: &str) -> Result<(), CommandError> {
    let printed = unless_closed(Stream::Stdout.print(text, syntax));
    Ok(printed.context("standard output cannot be written to")?)
}

/// Turns the error of a closed pipe into success.
pub(super) fn unless_closed(printed: io::Result<()>) -> io::Result<()> {
    match printed {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        other => other,
    }
}

/// Returns the syntax of the report format with this name.
pub(super) fn syntax_of(format: &str) -> Syntax {
    match format {
        "json" | "gitlab" | "sarif" | "messages" => Syntax::Json,
        "github" => Syntax::WorkflowCommands,
        _ => Syntax::Text,
    }
}
