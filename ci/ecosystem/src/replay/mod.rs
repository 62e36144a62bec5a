//! Runs `gate` on labelled public commits, and compares the exit codes with the labels and the last
//! run.

mod totals;

use crate::{Arguments, Outcome, program, repository::Repository, table};
use anyhow::{Context as _, Result, bail, ensure};
use serde::Deserialize;
use std::{collections::BTreeMap, fmt::Write as _, fs, path::Path, time::Instant};
use totals::Totals;

const HEADER: &str = "# Written by `ci/ecosystem/run --update`.\n# repository\tcommit\texit code of gate\tits reason, unless it passed\n";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Label {
    Harmful,
    Harmless,
    Unrelated,
}

/// How `gate` ended.
#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Exit {
    code: i32,
    reason: String,
}

#[derive(Deserialize)]
struct Report {
    exit: Exit,
}

struct Replay {
    labels: BTreeMap<Repository, Label>,
    exits: BTreeMap<Repository, Exit>,
}

impl Replay {
    fn read(data: &Path) -> Result<Self> {
        let labels = BTreeMap::from_iter(table::read(&data.join("commits.tsv"), parse_label)?);
        let exits = table::read(&data.join("replay.tsv"), parse_exit)?;
        Ok(Self {
            exits: exits.into_iter().filter(|(commit, _)| labels.contains_key(commit)).collect(),
            labels,
        })
    }

    fn totals(&self) -> Totals {
        Totals(
            self.labels
                .iter()
                .filter_map(|(commit, label)| Some((*label, self.exits.get(commit)?.code)))
                .collect(),
        )
    }
}

pub(crate) fn run(arguments: &Arguments) -> Result<Outcome> {
    let mut replay = Replay::read(&arguments.data)?;
    let mut difference = String::new();
    for (commit, label) in
        replay.labels.iter().filter(|(commit, _)| arguments.chooses(&commit.name))
    {
        eprintln!("replaying {commit}\t{label:?}");
        let exit = gate(arguments, commit).with_context(|| commit.to_string())?;
        let before = replay.exits.get(commit);
        if before.map(|before| before.code) != Some(exit.code) {
            difference.extend(before.map(|before| format!("- {}", row(commit, before))));
            write!(difference, "+ {}", row(commit, &exit))?;
        }
        replay.exits.insert(commit.clone(), exit);
    }
    if arguments.update {
        let file = arguments.data.join("replay.tsv");
        let text = replay
            .exits
            .iter()
            .fold(HEADER.to_owned(), |text, (commit, exit)| text + &row(commit, exit));
        fs::write(&file, text).with_context(|| file.display().to_string())?;
    }
    let totals = replay.totals();
    Ok(Outcome { difference, totals: totals.to_string(), missed_goals: totals.missed_goals() })
}

/// Compares a commit with its parent, and logs the text report.
fn gate(arguments: &Arguments, commit: &Repository) -> Result<Exit> {
    let scratch = tempfile::tempdir()?;
    let folder = commit.clone_with_parent(&arguments.checkouts, scratch.path())?;
    let started = Instant::now();
    let (code, report) = program::run(
        &arguments.program,
        &["gate", "--base=HEAD^", "--report=text=/dev/stderr"],
        &folder,
    )?;
    eprintln!("exit {code} after {:.1?}\n", started.elapsed());
    if !matches!(code, 1 | 4) {
        return Ok(Exit { code, reason: String::new() });
    }
    Ok(serde_json::from_slice::<Report>(&report)
        .context("the report of `gate` cannot be read")?
        .exit)
}

fn parse_label(columns: &[&str]) -> Result<(Repository, Label)> {
    let &[name, commit, label, reason] = columns else {
        bail!("write OWNER/NAME, a commit, a label and its reason, separated by tabs")
    };
    ensure!(!reason.is_empty(), "add the reason for the label");
    Ok((Repository::new(name, commit)?, serde_json::from_value(label.into())?))
}

fn parse_exit(columns: &[&str]) -> Result<(Repository, Exit)> {
    let [name, commit, code, reason @ ..] = columns else {
        bail!("write OWNER/NAME, a commit and an exit code, separated by tabs")
    };
    let exit = Exit {
        code: code.parse().context("write the exit code as a number")?,
        reason: reason.join(" "),
    };
    Ok((Repository::new(name, commit)?, exit))
}

fn row(commit: &Repository, exit: &Exit) -> String {
    format!("{commit}\t{}\t{}", exit.code, exit.reason.replace(char::is_control, " "))
        .trim_end()
        .to_owned()
        + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, test_runner::RngSeed};

    #[test]
    fn every_labelled_commit_was_replayed_and_the_manual_has_the_totals() -> Result<()> {
        let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("ci/ecosystem");
        let (replay, listed) =
            (Replay::read(&data)?, table::read(&data.join("repositories.tsv"), Repository::parse)?);
        for commit in replay.labels.keys() {
            assert!(
                listed.iter().any(|one| one.name == commit.name),
                "add {} to repositories.tsv",
                commit.name
            );
            assert!(
                replay.exits.contains_key(commit),
                "run `ci/ecosystem/run --update {}`",
                commit.name
            );
        }
        let totals = replay.totals();
        assert_eq!(totals.missed_goals(), [""; 0]);
        let page = fs::read_to_string(data.join("../../docs/contributing/comparisons.md"))?;
        assert!(
            page.contains(&totals.to_string()),
            "docs/contributing/comparisons.md must show these totals:\n{totals}"
        );
        Ok(())
    }

    #[rstest::rstest]
    #[case("good", "why", "unknown variant `good`, expected one of `harmful`")]
    #[case("harmless", "", "add the reason")]
    fn a_label_is_known_and_has_a_reason(
        #[case] label: &str,
        #[case] reason: &str,
        #[case] expected: &str,
    ) {
        let error =
            parse_label(&["team/shop", &"a".repeat(40), label, reason]).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..ProptestConfig::with_cases(64) })]

        #[test]
        fn a_row_is_written_as_it_was_read(line in "a/b\t[0-9a-f]{40}\t[0-9](\t[ -~]{0,9}[!-~])?") {
            let (commit, exit) = parse_exit(&line.split('\t').collect::<Vec<_>>()).unwrap();
            prop_assert_eq!(row(&commit, &exit), line + "\n");
        }
    }
}
