//! Reads files of tab-separated columns.

use anyhow::{Context as _, Result};
use std::{fs, path::Path};

/// Parses each line that is neither empty nor a comment.
pub(crate) fn read<T>(file: &Path, parse: impl Fn(&[&str]) -> Result<T>) -> Result<Vec<T>> {
    let text = fs::read_to_string(file).with_context(|| file.display().to_string())?;
    let lines =
        text.lines().enumerate().filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    lines
        .map(|(index, line)| {
            parse(&line.split('\t').collect::<Vec<_>>())
                .with_context(|| format!("{}:{}", file.display(), index + 1))
        })
        .collect()
}
