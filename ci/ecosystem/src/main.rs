//! Runs `check .` in public repositories and `gate` on their commits, and compares the results with
//! labelled snapshots.

mod check;
mod program;
mod replay;
mod repository;
mod snapshot;
mod table;
mod totals;

use anyhow::{Context as _, Result, ensure};
use clap::{Parser, ValueEnum};
use repository::Repository;
use std::{
    io::{self, Write as _},
    path::PathBuf,
    process::ExitCode,
};

/// Run `check .` in public repositories and `gate` on their commits, and print the difference from
/// the snapshots.
#[derive(Parser)]
#[command(
    bin_name = "ci/ecosystem/run",
    after_help = "Exits with 1 for a difference or a missed goal, and with 3 if it cannot run."
)]
struct Arguments {
    /// Repositories of the list. Default: all.
    #[arg(value_name = "OWNER/NAME")]
    only: Vec<String>,

    /// Folder with the checkouts, as OWNER/NAME. Missing ones are cloned into it.
    #[arg(long, value_name = "DIR", env = "ECOSYSTEM_CHECKOUTS")]
    checkouts: PathBuf,

    /// Run only this command.
    #[arg(long, value_enum, default_values = ["check", "gate"])]
    command: Vec<Command>,

    /// Write the snapshots. Unchanged findings keep their labels.
    #[arg(long)]
    update: bool,

    #[arg(long, hide = true, value_parser = |path: &str| std::fs::canonicalize(path))]
    program: PathBuf,

    /// Folder with the lists and the snapshots.
    #[arg(long, hide = true)]
    data: PathBuf,
}

impl Arguments {
    fn chooses(&self, repository: &str) -> bool {
        self.only.is_empty() || self.only.iter().any(|name| name == repository)
    }
}

#[derive(Clone, Copy, ValueEnum)]
enum Command {
    Check,
    Gate,
}

/// The result of one command in all repositories.
struct Outcome {
    /// A line for each row of its snapshot that is gone or new.
    difference: String,
    totals: String,
    missed_goals: Vec<&'static str>,
}

fn main() -> ExitCode {
    match run(&Arguments::parse()) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(3)
        }
    }
}

/// Whether the snapshots are current and meet the goals.
fn run(arguments: &Arguments) -> Result<bool> {
    let list = arguments.data.join("repositories.tsv");
    let repositories = table::read(&list, Repository::parse)?;
    for name in &arguments.only {
        ensure!(
            repositories.iter().any(|listed| listed.name == *name),
            "{name} is not in {}; add it with a commit",
            list.display()
        );
    }
    let mut passes = true;
    for command in &arguments.command {
        let Outcome { difference, totals, missed_goals } = match command {
            Command::Check => check::run(arguments, &repositories)?,
            Command::Gate => replay::run(arguments)?,
        };
        let goals: String =
            missed_goals.iter().flat_map(|goal| ["missed goal: ", *goal, "\n"]).collect();
        write!(io::stdout(), "{difference}{totals}{goals}")
            .context("standard output cannot be written")?;
        passes &= missed_goals.is_empty() && (arguments.update || difference.is_empty());
    }
    Ok(passes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use snapshot::{Entry, Row};
    use std::{fs, path::Path};
    use totals::Totals;

    #[test]
    fn the_snapshot_covers_the_list_and_is_labelled() -> Result<()> {
        let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("ci/ecosystem");
        let rows = table::read(&data.join("snapshot.tsv"), Row::parse)?;
        let listed = table::read(&data.join("repositories.tsv"), Repository::parse)?;
        let mut listed: Vec<&String> = listed.iter().map(|repository| &repository.name).collect();
        listed.sort();
        assert_eq!(
            rows.iter()
                .filter(|row| matches!(row.entry, Entry::Exit(_)))
                .map(|row| &row.repository)
                .collect::<Vec<_>>(),
            listed
        );
        let totals = Totals::of(&rows);
        assert_eq!(totals.missed_goals(), [""; 0]);
        let page = fs::read_to_string(data.join("../../docs/contributing/comparisons.md"))?;
        assert!(
            page.contains(&totals.to_string()),
            "docs/contributing/comparisons.md must show these totals:\n{totals}"
        );
        Ok(())
    }
}
