//! `gate`: runs the manifests as they were before a change and as they are after it, and reports what got worse.

mod past;
mod sets;
mod tried;
mod version;

use super::{
    Arguments, Problem,
    output::{print, tell},
    progress::cancelled_by_signals,
    report_file::{ReportFile, among},
    what::What,
};
use crate::{
    report::{CHANGE_FORMATS, Compared, Style, command_line},
    target::local::node::Scratch,
    verdict::{Exit, change::Changes, survival::Event},
    versions::Repository,
};
use anyhow::Context as _;
use clap::{Args, builder::PossibleValuesParser};
use sets::Set;
use std::{
    env, io,
    path::{Path, PathBuf},
};
use tokio::{runtime::Builder, sync::mpsc::unbounded_channel};
use version::Version;

/// Report what a change in git does to the data: what Redis kept before it and loses after it.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # Test every Redis of this repository that the current branch changes
  redis-conformance gate --base origin/main

  # Test one set of manifests, and write a comment for the merge request
  redis-conformance gate --base origin/main deploy/redis --report markdown=comment.md

  # Before a commit: test what is staged
  redis-conformance gate --base HEAD --staged")]
pub(super) struct Gate {
    /// Branch, tag or commit that the change is to go into, such as origin/main.
    #[arg(long, value_name = "REVISION")]
    base: String,

    /// Test what `git commit` would commit, instead of the last commit.
    #[arg(long)]
    staged: bool,

    #[command(flatten)]
    pub(super) what: What,

    /// Compare only this event, such as pod-deleted. Can be repeated.
    #[arg(long = "event", value_name = "EVENT", value_delimiter = ',', value_parser = super::verify::events())]
    events: Vec<Event>,

    /// Exit with 1 also if something is as bad as it was before.
    #[arg(long)]
    strict: bool,

    /// Also write a report to a file, such as markdown=comment.md. Formats: text, json, junit, markdown, github, gitlab, sarif. Can be repeated.
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = among(CHANGE_FORMATS, "markdown=comment.md"))]
    reports: Vec<ReportFile<Compared>>,

    /// Format of the report on standard output.
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = PossibleValuesParser::new(CHANGE_FORMATS.iter().map(|format| format.name)))]
    format: String,
}

/// What the user asked for, and where.
struct Asked<'a> {
    arguments: &'a Arguments,
    what: &'a What,
    here: &'a Path,
}

/// What is compared, by the commits' names.
struct Ends {
    base: String,
    head: String,
}

impl Gate {
    pub(super) fn run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        if self.what.reads_standard_input() {
            return Err(Problem::usage("gate takes both versions of the manifests from git; name their path instead of `-`"));
        }
        let here = env::current_dir().context("the current folder cannot be read")?;
        let repository = Repository::of(&here).map_err(anyhow::Error::from)?;
        self.reports.iter().try_for_each(ReportFile::check)?;
        let mut compared = Compared { strict: self.strict, command: self.command(), ..Compared::default() };
        let ends = self.ends(&repository, &mut compared)?;
        let changed = repository.changed(&ends.base, &ends.head).map_err(anyhow::Error::from)?;
        if !changed.is_empty() {
            let asked = Asked { arguments, what: &self.what, here: &here };
            compared.changes = self.changes(&asked, &repository, &ends, &changed, compared.changes)?;
            env::set_current_dir(&here).context("the current folder cannot be entered again")?;
        }
        if let Some(format) = CHANGE_FORMATS.iter().find(|format| format.name == self.format) {
            print(&(format.render)(&compared, &Style::of(&io::stdout(), arguments.color)))?;
        }
        for report in &self.reports {
            report.write(&compared)?;
        }
        Ok(compared.changes.exit(self.strict).exit)
    }

    /// The commits, and in the report their names as a reader knows them.
    fn ends(&self, repository: &Repository, compared: &mut Compared) -> Result<Ends, Problem> {
        if self.staged && self.base == "HEAD" && repository.is_new() {
            compared.base = "nothing: this is the first commit".into();
            compared.head = "what is staged".into();
            let [base, head] = [repository.nothing(), repository.staged()].map(|id| id.map_err(anyhow::Error::from));
            return Ok(Ends { base: base?, head: head? });
        }
        let named = repository.commit(&self.base).map_err(anyhow::Error::from)?;
        let commit = repository.commit("HEAD").map_err(anyhow::Error::from)?;
        let short = |id: &str| id.chars().take(9).collect::<String>();
        // What others have done to the base since is no part of this change.
        let fork = repository.fork(&named, &commit);
        if fork.is_none() {
            compared.changes.remarks.push(format!(
                "git does not know where this change begins, so it is compared with {} as it is now: a clone with the whole history tells (`fetch-depth: 0`)",
                self.base
            ));
        }
        let base = fork.unwrap_or(named);
        compared.base = format!("{} ({})", self.base, short(&base));
        if self.staged {
            compared.head = "what is staged".into();
            return Ok(Ends { base, head: repository.staged().map_err(anyhow::Error::from)? });
        }
        let uncommitted = repository.uncommitted().map_err(anyhow::Error::from)?;
        if uncommitted > 0 {
            let files = if uncommitted == 1 { "1 file has".to_owned() } else { format!("{uncommitted} files have") };
            compared.changes.remarks.push(format!("{files} changes that are not committed and were not tested"));
        }
        compared.head = format!("HEAD ({})", short(&commit));
        Ok(Ends { base, head: commit })
    }

    fn changes(
        &self,
        asked: &Asked<'_>,
        repository: &Repository,
        ends: &Ends,
        changed: &[PathBuf],
        mut changes: Changes,
    ) -> Result<Changes, Problem> {
        let runtime = Builder::new_multi_thread().enable_all().build().context("the asynchronous runtime does not start")?;
        let (events, _nobody) = unbounded_channel();
        // From here on there are files to remove.
        let cancel = cancelled_by_signals(&runtime, &events)?;
        let scratch = Scratch::create().context("there is no temporary folder")?;
        let folder = scratch.path().canonicalize().context("the temporary folder cannot be read")?;
        // Without a name the whole repository is meant, wherever the user stands.
        let is_whole = self.what.names_given().is_empty() && asked.arguments.config.is_none();
        let version = |side, id| Version::write(repository, id, side, &folder, is_whole).map_err(anyhow::Error::from);
        let versions = [version(0, &ends.base)?, version(1, &ends.head)?];
        let sets = sets::sets(&runtime, asked, &versions, changed, &mut changes)?;
        let sets: Vec<Set> = sets.into_iter().filter(Set::differs).collect();
        if sets.is_empty() {
            return Ok(changes);
        }
        let names: Vec<&str> = sets.iter().map(|set| set.name.as_str()).collect();
        tell(&format!("testing {} before and after the change", names.join(", ")));
        let verdicts = runtime.block_on(cancel.run_until_cancelled(async {
            let of = |version| tried::verdicts(version, &sets, asked, &self.events);
            if self.what.place.is_local() {
                return futures::try_join!(of(&versions[0]), of(&versions[1]));
            }
            // A cluster or a namespace is for one at a time.
            Ok((of(&versions[0]).await?, of(&versions[1]).await?))
        }));
        let Some(verdicts) = verdicts else { return Err(Problem { exit: Exit::Interrupted, error: anyhow::anyhow!("interrupted") }) };
        let (before, after) = verdicts?;
        for ((set, before), after) in sets.iter().zip(before).zip(after) {
            changes.add(&set.name, &before, &after);
            // Of the manifests as they are after the change, and were not before.
            let new = after.remarks.iter().filter(|remark| !before.remarks.contains(remark));
            changes.remarks.extend(new.cloned());
        }
        changes.remarks.sort();
        changes.remarks.dedup();
        Ok(changes)
    }

    /// The command that somebody else compares the same by.
    fn command(&self) -> String {
        let paths = self.what.names_given().iter().map(String::as_str);
        let events = self.events.iter().flat_map(|event| ["--event", event.name()]);
        let strict = self.strict.then_some("--strict");
        command_line(["gate", "--base", &self.base].into_iter().chain(events).chain(strict).chain(paths))
    }
}
