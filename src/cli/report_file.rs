//! `FORMAT=FILE`: where a report is written, and how.

use super::CommandError;
use anyhow::Context as _;
use redis_conformance_report::{Format, Style};
use std::{
    fs::{self, File},
    path::PathBuf,
};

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
        let opened = File::options().create(true).append(true).open(&self.path);
        opened.with_context(|| format!("the report {} cannot be written", self.path.display()))?;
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
        Ok(fs::write(&self.path, text)
            .with_context(|| format!("the report {} cannot be written", self.path.display()))?)
    }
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
    Ok(ReportFile { format, path: path.into() })
}
