//! The one writer of standard output and standard error.
//!
//! CI systems take some lines of a job's log for commands. Almost any message can quote a name or a
//! log of the user, so this writer escapes all that it prints, and no renderer has to.

use regex::Regex;
use std::{
    fmt,
    fs::{self, File},
    io::{self, Write},
    os::{fd::AsFd as _, unix::fs::MetadataExt as _},
    path::Path,
    sync::LazyLock,
};

/// Matches the start of a command that counts anywhere in a line: `##[` on GitHub, `##vso[` on Azure
/// Pipelines and `##teamcity[` on TeamCity.
static INLINE_COMMAND: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"##(vso|teamcity)?\[").expect("a constant expression"));

/// The kind of a text, which decides how it is escaped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Syntax {
    /// Gets an invisible character, U+2060, in each command.
    Text,
    /// Gets escapes of JSON, so that a parser reads the same values.
    Json,
    /// Our own annotations for GitHub. Each line is one command, and stays one.
    WorkflowCommands,
}

impl Syntax {
    /// Returns the text in a form in which a CI system finds no command of the user.
    pub fn escape(self, text: &str) -> String {
        match self {
            Self::Text => Self::WorkflowCommands.escape(&escape_line_starts(text)),
            // JSON has `#` only within strings, and none of its lines begins with a colon.
            Self::Json => INLINE_COMMAND.replace_all(text, r"##${1}\u005b").into_owned(),
            Self::WorkflowCommands => {
                INLINE_COMMAND.replace_all(text, "##\u{2060}${1}[").into_owned()
            }
        }
    }
}

/// Escapes `::command`, which GitHub reads at the start of a line.
fn escape_line_starts(text: &str) -> String {
    let mut escaped = String::new();
    for line in text.split_inclusive(['\n', '\r']) {
        if line.trim_start().starts_with("::") {
            escaped.push_str(&line.replacen("::", ":\u{2060}:", 1));
        } else {
            escaped.push_str(line);
        }
    }
    escaped
}

/// An output stream of this process. As a [`Write`], it takes whole lines of [`Syntax::Text`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    Stderr,
}

impl Stream {
    /// Returns the stream that a path such as `/dev/stdout` leads to.
    pub fn at(path: &Path) -> Option<Self> {
        let file = fs::metadata(path).ok()?;
        let is_that_file = |own: fs::Metadata| (own.dev(), own.ino()) == (file.dev(), file.ino());
        [Self::Stdout, Self::Stderr]
            .into_iter()
            .find(|stream| stream.metadata().is_ok_and(is_that_file))
    }

    fn metadata(self) -> io::Result<fs::Metadata> {
        let descriptor = match self {
            Self::Stdout => io::stdout().as_fd().try_clone_to_owned(),
            Self::Stderr => io::stderr().as_fd().try_clone_to_owned(),
        };
        File::from(descriptor?).metadata()
    }

    /// Escapes the text, writes it and flushes the stream.
    pub fn print(self, text: &str, syntax: Syntax) -> io::Result<()> {
        let escaped = syntax.escape(text);
        let out: &mut dyn Write = match self {
            Self::Stdout => &mut io::stdout().lock(),
            Self::Stderr => &mut io::stderr().lock(),
        };
        out.write_all(escaped.as_bytes())?;
        out.flush()
    }
}

impl Write for Stream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.print(&String::from_utf8_lossy(bytes), Syntax::Text)?;
        Ok(bytes.len())
    }

    /// Formats first, because a command could span two arguments.
    fn write_fmt(&mut self, arguments: fmt::Arguments<'_>) -> io::Result<()> {
        self.print(&arguments.to_string(), Syntax::Text)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes a line to standard error. A failure is ignored.
pub fn print_error(line: &str) {
    if let Err(error) = writeln!(Stream::Stderr, "{line}") {
        tracing::debug!(%error, "standard error is closed");
    }
}

/// Writes a line to standard error from within a user's test, whose harness may capture it.
pub fn print_in_test(line: &str) {
    eprintln!("{}", Syntax::Text.escape(line));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("::error::a", ":|:error::a")]
    #[case("a\n \t::error::b\r::stop-commands::c", "a\n \t:|:error::b\r:|:stop-commands::c")]
    #[case("a ###[error]b", "a ###|[error]b")]
    #[case("##vso[task.complete] ##teamcity[a]", "##|vso[task.complete] ##|teamcity[a]")]
    #[case("local::shop ## [a] ::1", "local::shop ## [a] ::1")]
    fn text_holds_no_command(#[case] text: &str, #[case] expected: &str) {
        let escaped = Syntax::Text.escape(text);
        assert_eq!(escaped.replace('\u{2060}', "|"), expected);
        assert_eq!(Syntax::Text.escape(&escaped), escaped);
    }

    #[test]
    fn json_holds_no_command_and_keeps_its_values() {
        let value = serde_json::json!({ "##[a]": ["\n::error::b", "\\##vso[c]"] });
        let escaped = Syntax::Json.escape(&format!("{value:#}"));
        assert!(!INLINE_COMMAND.is_match(&escaped), "{escaped}");
        assert_eq!(serde_json::from_str::<serde_json::Value>(&escaped).expect("JSON"), value);
    }
}
