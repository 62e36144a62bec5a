//! `FORMAT=FILE`: where a report is written, and how.

use super::Problem;
use crate::report::{Format, Style};
use anyhow::Context as _;
use std::{
    fs::{self, File},
    path::PathBuf,
};

/// `junit=report.xml`.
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
    /// A report of that format.
    pub(super) fn of(format: &'static Format<T>, path: PathBuf) -> Self {
        Self { format, path }
    }

    /// Finds out before a run whether the file can be written.
    ///
    /// # Errors
    /// It cannot.
    pub(super) fn check(&self) -> Result<(), Problem> {
        let opened = File::options().create(true).append(true).open(&self.path);
        opened.with_context(|| format!("the report {} cannot be written", self.path.display()))?;
        Ok(())
    }

    /// Writes it.
    ///
    /// # Errors
    /// The file cannot be written.
    pub(super) fn write(&self, subject: &T) -> Result<(), Problem> {
        self.write_text(&(self.format.render)(subject, &Style::PLAIN))
    }

    pub(super) fn write_text(&self, text: &str) -> Result<(), Problem> {
        Ok(fs::write(&self.path, text)
            .with_context(|| format!("the report {} cannot be written", self.path.display()))?)
    }
}

/// Reads the value of `--report`, which names one of these formats, such as the example.
pub(super) fn among<T>(
    formats: &'static [Format<T>],
    example: &'static str,
) -> impl Fn(&str) -> Result<ReportFile<T>, String> + Clone {
    move |text| {
        let known = || formats.iter().map(|format| format.name).collect::<Vec<_>>().join(", ");
        let (name, path) = text.split_once('=').ok_or_else(|| {
            format!("write FORMAT=FILE, such as {example}; formats are {}", known())
        })?;
        let format = formats
            .iter()
            .find(|format| format.name == name)
            .ok_or_else(|| format!("there is no format {name}; formats are {}", known()))?;
        if path.is_empty() {
            return Err(format!("name a file: {name}=FILE"));
        }
        Ok(ReportFile { format, path: path.into() })
    }
}
