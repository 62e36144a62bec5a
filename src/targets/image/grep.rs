//! The `grep` of Alpine, whose library knows `\d` in a pattern; that of this machine takes it for a
//! `d`. Scripts look for addresses so.

use std::{
    ffi::{OsStr, OsString},
    os::unix::{
        ffi::{OsStrExt, OsStringExt},
        process::CommandExt,
    },
    process::{Command, ExitCode},
};

/// The program's name.
pub(super) const NAME: &str = "grep";
/// Where each distribution has its own.
const REAL: &str = "/bin/grep";

/// Becomes the machine's own program.
pub(super) fn grep(arguments: &[OsString]) -> ExitCode {
    let error = Command::new(REAL)
        .arg0(NAME)
        .args(arguments.iter().map(|argument| with_digits(argument)))
        .exec();
    eprintln!("{NAME}: {error}");
    ExitCode::from(127)
}

/// Says `\d` and `\D` as each library knows them.
fn with_digits(argument: &OsStr) -> OsString {
    let mut said = Vec::new();
    let mut letters = argument.as_bytes().iter().copied();
    while let Some(letter) = letters.next() {
        if letter != b'\\' {
            said.push(letter);
            continue;
        }
        match letters.next() {
            Some(b'd') => said.extend(b"[0-9]"),
            Some(b'D') => said.extend(b"[^0-9]"),
            next => said.extend(std::iter::once(letter).chain(next)),
        }
    }
    OsString::from_vec(said)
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
        assert_eq!(with_digits(OsStr::new(pattern)), said);
    }
}
