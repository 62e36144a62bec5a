//! `FORMAT=FILE`: where a report is written, and how.

use super::{
    CliArguments, CommandError,
    output::{syntax_of, unless_closed},
};
use anyhow::Context as _;
use clap::{Arg, Command, CommandFactory as _};
use redis_conformance_base::output::Stream;
use redis_conformance_report::{Format, Style};
use std::{
    ffi::OsString,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

/// With one of these flags, a command tests nothing and leaves the reports alone.
const FLAGS_WITHOUT_RUN: [&str; 3] = ["--dry-run", "--help", "-h"];
/// The global flags that take a value, and so may put a word before the subcommand.
const GLOBAL_FLAGS: [&str; 2] = ["--color", "--config"];
/// The names of the files that a run reads end like this, and those of reports do not.
const INPUT_ENDINGS: [&str; 9] =
    [".conf", ".env", ".feature", ".sh", ".tpl", ".yaml", ".yml", "Kustomization", "README.md"];

/// A value of `--report`, such as `junit=report.xml`.
#[derive(Debug)]
pub(super) struct ReportFile<T: 'static> {
    pub(super) format: &'static Format<T>,
    pub(super) path: PathBuf,
}

impl<T> Clone for ReportFile<T> {
    fn clone(&self) -> Self {
        Self { format: self.format, path: self.path.clone() }
    }
}

impl<T> ReportFile<T> {
    pub(super) fn new(format: &'static Format<T>, path: PathBuf) -> Self {
        Self { format, path }
    }

    /// Finds out before a run whether the file can be written.
    ///
    /// # Errors
    /// The file cannot be opened for writing.
    pub(super) fn check(&self) -> Result<(), CommandError> {
        if Stream::at(&self.path).is_some() {
            return Ok(());
        }
        let opened = File::options().create(true).append(true).open(&self.path);
        opened.with_context(|| unwritable(&self.path))?;
        Ok(())
    }

    /// Renders `subject` without colours, and writes it to the file.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn write(&self, subject: &T) -> Result<(), CommandError> {
        self.write_text(&(self.format.render)(subject, &Style::PLAIN))
    }

    pub(super) fn write_text(&self, text: &str) -> Result<(), CommandError> {
        let syntax = syntax_of(self.format.name);
        let written = match Stream::at(&self.path) {
            Some(stream) => unless_closed(stream.print(text, syntax)),
            None => write_whole(&self.path, &syntax.escape(text)),
        };
        Ok(written.with_context(|| unwritable(&self.path))?)
    }
}

/// Writes a file, or else leaves it empty: the beginning of a report may look like a pass.
fn write_whole(path: &Path, text: &str) -> io::Result<()> {
    fs::write(path, text).or_else(|error| empty(path).and(Err(error)))
}

/// Empties the files that `--report` names, so that none keeps the verdict of an earlier run,
/// however this one ends. It reads the raw arguments, because the parser may refuse them. A
/// value that the subcommand would refuse names no report, and its file is left alone.
pub(super) fn empty_earlier_reports(
    arguments: impl Iterator<Item = OsString>,
) -> Result<(), CommandError> {
    let words: Vec<String> = arguments
        .map(|argument| argument.to_string_lossy().into_owned())
        .take_while(|word| word != "--")
        .collect();
    if words.iter().any(|word| FLAGS_WITHOUT_RUN.contains(&word.as_str())) {
        return Ok(());
    }

    let Some(flag) = report_flag(&words) else { return Ok(()) };
    let configs: Vec<PathBuf> =
        values_of(&words, "--config").filter_map(|path| fs::canonicalize(path).ok()).collect();

    let accepted = values_of(&words, "--report").filter(|value| accepts(&flag, value));
    // Every file is tried, even after an error.
    let mut outcome = Ok(());
    for (_format, path) in accepted.filter_map(|value| value.split_once('=')) {
        let path = Path::new(path);
        let emptied = if path.canonicalize().is_ok_and(|path| configs.contains(&path)) {
            Err(CommandError::usage(input_message(path)))
        } else {
            empty(path).with_context(|| unwritable(path)).map_err(CommandError::from)
        };
        outcome = outcome.and(emptied);
    }
    outcome
}

/// Returns the `--report` of the subcommand in these words, if it has one.
fn report_flag(words: &[String]) -> Option<Arg> {
    let mut words = words.iter();
    let mut name = words.next()?;
    while name.starts_with('-') {
        name = words.nth(usize::from(GLOBAL_FLAGS.contains(&name.as_str())))?;
    }

    let program = CliArguments::command();
    let mut flags = program.find_subcommand(name)?.get_arguments();
    flags.find(|flag| flag.get_long() == Some("report")).cloned()
}

fn values_of<'w>(words: &'w [String], flag: &'w str) -> impl Iterator<Item = &'w str> {
    let separate = words.windows(2).filter(move |pair| pair[0] == flag).map(|pair| &*pair[1]);
    let attached = words.iter().filter_map(move |word| word.strip_prefix(flag)?.strip_prefix('='));
    separate.chain(attached)
}

fn accepts(report_flag: &Arg, value: &str) -> bool {
    let parser = Command::new("report").no_binary_name(true).arg(report_flag.clone());
    parser.try_get_matches_from([format!("--report={value}")]).is_ok()
}

/// Whether a file has content, and is of a kind that a run reads.
fn is_input(path: &Path) -> bool {
    if !is_regular_file(path) || path.metadata().is_ok_and(|file| file.len() == 0) {
        return false;
    }
    // The path may be a link.
    let mut names = path.canonicalize().into_iter().chain([path.to_owned()]);
    names.any(|name| has_input_ending(&name)) || is_json_manifest(path)
}

fn has_input_ending(path: &Path) -> bool {
    INPUT_ENDINGS.iter().any(|ending| path.to_string_lossy().ends_with(ending))
}

fn is_json_manifest(path: &Path) -> bool {
    let Ok(content) = fs::read(path) else { return false };
    serde_json::from_slice::<serde_json::Value>(&content)
        .is_ok_and(|json| json.get("apiVersion").is_some())
}

fn input_message(path: &Path) -> String {
    format!(
        "{} looks like an input, and the report would replace it; name another file",
        path.display()
    )
}

/// Empties a report in place, because the file may be a link or a mount.
fn empty(path: &Path) -> io::Result<()> {
    if is_regular_file(path) { fs::write(path, "") } else { Ok(()) }
}

/// Whether a file exists there, and is not the log that our own output is redirected to.
pub(super) fn is_regular_file(path: &Path) -> bool {
    path.is_file() && Stream::at(path).is_none()
}

fn unwritable(path: &Path) -> String {
    format!("the report {} cannot be written", path.display())
}

/// Returns the parser for a `--report` value with one of these formats. Its error shows `example`.
pub(super) fn report_parser<T>(
    formats: &'static [Format<T>],
    example: &'static str,
) -> impl Fn(&str) -> Result<ReportFile<T>, String> + Clone {
    move |text| parse_report(text, formats, example)
}

fn parse_report<T>(
    text: &str,
    formats: &'static [Format<T>],
    example: &str,
) -> Result<ReportFile<T>, String> {
    let format_names = || formats.iter().map(|format| format.name).collect::<Vec<_>>().join(", ");
    let Some((name, path)) = text.split_once('=') else {
        return Err(format!(
            "write FORMAT=FILE, such as {example}; formats are {}",
            format_names()
        ));
    };
    let Some(format) = formats.iter().find(|format| format.name == name) else {
        return Err(format!("there is no format {name}; formats are {}", format_names()));
    };
    if path.is_empty() {
        return Err(format!("name a file: {name}=FILE"));
    }
    if is_input(Path::new(path)) {
        return Err(input_message(Path::new(path)));
    }
    Ok(ReportFile { format, path: path.into() })
}
