//! Imitates Alpine's `grep`, whose C library reads `\d` in a pattern as a digit.
//!
//! Scripts use `\d` to search for IP addresses. The `grep` of this machine would read it as the
//! letter `d`, so this wrapper translates the pattern first.
//!
//! When programs of this machine run in place of an Alpine image, this binary is installed there
//! under the name `grep`. The module `multicall` then calls [`grep`].

use std::{
    ffi::{OsStr, OsString},
    os::unix::{
        ffi::{OsStrExt, OsStringExt},
        process::CommandExt,
    },
    process::{Command, ExitCode},
};

/// The name under which this program acts as the wrapper.
pub(super) const NAME: &str = "grep";
/// The path of the real `grep` on every distribution.
const REAL_GREP: &str = "/bin/grep";
/// A shell's exit code for a command that does not exist.
const COMMAND_NOT_FOUND: u8 = 127;

/// Replaces this process with the real `grep`. Returns only if that fails.
pub(super) fn grep(arguments: &[OsString]) -> ExitCode {
    let error = Command::new(REAL_GREP)
        .arg0(NAME)
        .args(arguments.iter().map(|argument| expand_digit_classes(argument)))
        .exec();
    eprintln!("{NAME}: {error}");
    ExitCode::from(COMMAND_NOT_FOUND)
}

/// Rewrites `\d` and `\D` as bracket expressions, which every C library understands.
fn expand_digit_classes(argument: &OsStr) -> OsString {
    let mut expanded = Vec::new();
    let mut bytes = argument.as_bytes().iter().copied();
    while let Some(byte) = bytes.next() {
        if byte != b'\\' {
            expanded.push(byte);
            continue;
        }

        match bytes.next() {
            Some(b'd') => expanded.extend(b"[0-9]"),
            Some(b'D') => expanded.extend(b"[^0-9]"),
            Some(escaped) => expanded.extend([byte, escaped]),
            None => expanded.push(byte),
        }
    }
    OsString::from_vec(expanded)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case(r"\d{1,3}\.\d+", r"[0-9]{1,3}\.[0-9]+")]
    #[case(r"\\d\D\w", r"\\d[^0-9]\w")]
    #[case(r"-E", "-E")]
    #[case("\\", "\\")]
    fn digits_are_said_as_each_library_knows_them(#[case] pattern: &str, #[case] said: &str) {
        assert_eq!(expand_digit_classes(OsStr::new(pattern)), said);
    }
}
