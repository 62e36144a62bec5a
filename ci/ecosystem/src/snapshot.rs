//! The exit codes and labelled findings of all repositories, and the difference between two runs.

use anyhow::{Context as _, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use std::fmt;

const HEADER: &str = "\
# Written by `ci/ecosystem/run --update`. Edit only the label and its reason. The findings are model-labelled; see docs/contributing/comparisons.md.
# repository\tseverity\trule\tplace\tlabel\treason
";

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    Error,
    Warning,
    Untested,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Label {
    Useful,
    Noise,
    False,
    Unlabelled,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Entry {
    Exit(i32),
    Finding { severity: Severity, rule: String, place: String },
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Row {
    pub(crate) repository: String,
    pub(crate) entry: Entry,
    /// Only findings are labelled.
    pub(crate) label: Label,
    pub(crate) reason: String,
}

impl Row {
    pub(crate) fn parse(columns: &[&str]) -> Result<Self> {
        match *columns {
            [repository, "exit", code] => {
                let entry = Entry::Exit(code.parse().context("write the exit code as a number")?);
                Ok(Self {
                    repository: repository.into(),
                    entry,
                    label: Label::Unlabelled,
                    reason: String::new(),
                })
            }
            [repository, severity, rule, place, label, ref reason @ ..] => {
                let entry = Entry::Finding {
                    severity: serde_json::from_value(severity.into())?,
                    rule: rule.into(),
                    place: place.into(),
                };
                let (label, reason): (Label, String) =
                    (serde_json::from_value(label.into())?, reason.join(" "));
                ensure!(
                    label == Label::Unlabelled || !reason.is_empty(),
                    "add a tab and the reason for the label"
                );
                Ok(Self { repository: repository.into(), entry, label, reason })
            }
            _ => bail!(
                "write repository, severity, rule, place, label and reason, separated by tabs"
            ),
        }
    }
}

impl fmt::Display for Row {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}\t", self.repository)?;
        match &self.entry {
            Entry::Exit(code) => write!(out, "exit\t{code}"),
            Entry::Finding { severity, rule, place } => {
                severity.serialize(&mut *out)?;
                write!(out, "\t{rule}\t{place}\t")?;
                self.label.serialize(&mut *out)?;
                if self.reason.is_empty() { Ok(()) } else { write!(out, "\t{}", self.reason) }
            }
        }
    }
}

pub(crate) fn text(rows: &[Row]) -> String {
    rows.iter().fold(HEADER.to_owned(), |text, row| text + &row.to_string() + "\n")
}

/// Copies the labels to the rows that are unchanged, and returns a line for each row that is gone
/// or new.
pub(crate) fn compare(mut before: Vec<Row>, after: &mut [Row]) -> String {
    let mut changes = Vec::new();
    for row in after {
        match before
            .iter()
            .position(|old| old.repository == row.repository && old.entry == row.entry)
        {
            Some(index) => *row = before.remove(index),
            None => changes.push((row.clone(), "+ ")),
        }
    }
    changes.extend(before.into_iter().map(|row| (row, "- ")));
    changes.sort();
    changes
        .into_iter()
        .fold(String::new(), |text, (row, sign)| text + sign + &row.to_string() + "\n")
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::table;
    use proptest::{prelude::*, test_runner::RngSeed};
    use std::fs;

    /// Rows with spaces between their columns.
    pub(crate) fn rows(lines: &[&str]) -> Vec<Row> {
        lines.iter().map(|line| Row::parse(&line.split(' ').collect::<Vec<_>>()).unwrap()).collect()
    }

    #[test]
    fn a_label_stays_with_one_unchanged_finding() {
        let before =
            rows(&["a exit 0", "a warning x f:1 useful jobs", "a warning y f:2 noise cache"]);
        let mut after = rows(&[
            "a exit 1",
            "a warning x f:1 unlabelled",
            "a warning x f:1 unlabelled",
            "a error y f:2 unlabelled",
        ]);
        let difference = compare(before.clone(), &mut after).replace('\t', " ");
        assert_eq!(
            difference,
            "- a exit 0\n+ a exit 1\n+ a error y f:2 unlabelled\n+ a warning x f:1 unlabelled\n- a warning y f:2 noise cache\n"
        );
        assert_eq!(after[1], before[1]);
        assert_eq!(compare(after.clone(), &mut after), "");
    }

    #[rstest::rstest]
    #[case(
        "a\twarning\tx\tf:1\tgood\tjobs",
        ":3: unknown variant `good`, expected one of `useful`"
    )]
    #[case("a\twarning\tx\tf:1\tuseful", ":3: add a tab and the reason")]
    #[case("a exit 0", ":3: write repository, severity")]
    fn a_bad_row_is_named_by_its_line(#[case] line: &str, #[case] expected: &str) {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(file.path(), text(&[]) + line).unwrap();
        let error = format!("{:#}", table::read(file.path(), Row::parse).unwrap_err());
        assert!(error.contains(expected), "{error}");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::with_cases(64) })]

        #[test]
        fn a_row_is_written_as_it_was_read(
            line in "a/b\t(exit\t[0-9]|(error|warning|untested)\t[a-z]{1,5}\t[ -~]{1,9}\t(unlabelled|(useful|noise|false)\t[ -~]{1,9}))",
        ) {
            let row = Row::parse(&line.split('\t').collect::<Vec<_>>()).unwrap();
            prop_assert_eq!(row.to_string(), line);
        }
    }
}
