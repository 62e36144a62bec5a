//! `gate`: runs the manifests as they were before a change and as they are after it, and reports what got worse.

mod coverage;
mod limits;
mod moved;
mod past;
mod releases;
mod sets;
mod tried;
mod untrusted;
mod version;

use super::{
    Arguments, Problem,
    events::{self, Choice},
    output::{print, tell},
    progress::cancelled_by_signals,
    report_file::{ReportFile, among},
    what::What,
};
use crate::{
    config::Config,
    manifest::normal,
    report::{CHANGE_FORMATS, Compared, Style, command_line},
    target::local::node::Scratch,
    trust::REMEDY,
    verdict::{Ending, Exit, survival::Event},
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

/// Test a change in git: report data that its rollout loses, and results that got worse.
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
    #[arg(long = "event", value_name = "EVENT", value_delimiter = ',', value_parser = events::choice())]
    events: Vec<Choice>,

    /// Exit with 1 also if something is as bad as it was before.
    #[arg(long)]
    strict: bool,

    /// Let the change run its own programs and shell steps, and read this machine's files and variables.
    #[arg(long)]
    trust_change: bool,

    /// Pass this environment variable on to Docker Compose and shell steps. Those that the base names are passed anyway. Can be repeated.
    #[arg(long = "env", value_name = "NAME", value_delimiter = ',')]
    variables: Vec<String>,

    /// Also write a report to a file, such as markdown=comment.md. Formats: text, json, junit, markdown, github, gitlab, sarif. Can be repeated.
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = among(CHANGE_FORMATS, "markdown=comment.md"))]
    reports: Vec<ReportFile<Compared>>,

    /// Format of the report on standard output.
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = PossibleValuesParser::new(CHANGE_FORMATS.iter().map(|format| format.name)))]
    format: String,
}

/// What the user asked for, and where.
struct Asked<'a> {
    what: What,
    config: Option<PathBuf>,
    events: &'a [Choice],
    here: &'a Path,
}

impl Asked<'_> {
    /// The config file of the version in the current folder.
    fn config(&self) -> Result<Config, Problem> {
        Config::find(self.config.as_deref()).map_err(|error| Problem { exit: Exit::Usage, error: error.into() })
    }
}

/// What is compared, by the commits' names.
struct Ends {
    base: String,
    head: String,
}

impl Gate {
    pub(super) fn run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        let here = env::current_dir().context("the current folder cannot be read")?;
        self.reports.iter().try_for_each(ReportFile::check)?;
        let (base, head) = (self.base.clone(), "HEAD".to_owned());
        let mut compared = Compared { base, head, strict: self.strict, command: self.command(arguments), ..Compared::default() };
        let done = self.compare(arguments, &here, &mut compared);
        env::set_current_dir(&here).context("the current folder cannot be entered again")?;
        // An error gets its reports too, or an older green comment would stay.
        compared.changes.error = done.as_ref().err().map(|problem| Ending { exit: problem.exit, reason: format!("{:#}", problem.error) });
        if let Some(format) = CHANGE_FORMATS.iter().find(|format| format.name == self.format && (done.is_ok() || format.name != "text")) {
            print(&(format.render)(&compared, &Style::of(&io::stdout(), arguments.color)))?;
        }
        let written = self.reports.iter().map(|report| report.write(&compared));
        written.fold(done, Result::and).map(|()| compared.changes.exit(self.strict).exit)
    }

    fn compare(&self, arguments: &Arguments, here: &Path, compared: &mut Compared) -> Result<(), Problem> {
        if self.what.reads_standard_input() {
            return Err(Problem::usage("gate takes both versions of the manifests from git; name their path instead of `-`"));
        }
        let repository = Repository::of(here).map_err(anyhow::Error::from)?;
        let ends = self.ends(&repository, compared)?;
        let changed = repository.changed(&ends.base, &ends.head).map_err(anyhow::Error::from)?;
        // Without a name the whole repository is meant, wherever the user stands.
        if !self.what.names_given().is_empty() || arguments.config.is_some() {
            compared.folder.clone_from(&repository.below);
        }
        // Each version has its own copy of every file of the repository, however the user names it.
        let in_version = |path: &Path| {
            let whole = normal(&here.join(path));
            let is_meant_from_here = path.is_relative() && (compared.folder == repository.below || !whole.exists());
            match whole.strip_prefix(&repository.top) {
                Ok(below) if !is_meant_from_here => {
                    compared.folder.iter().map(|_| Path::new("..")).chain([below, ".".as_ref()]).collect::<PathBuf>().components().collect()
                }
                Err(_) if whole.exists() => whole,
                _ => path.to_owned(),
            }
        };
        let (what, config) = (self.what.with_paths(in_version), arguments.config.as_deref().map(in_version));
        if changed.is_empty() {
            return Ok(());
        }
        self.changes(&Asked { what, config, events: &self.events, here }, &repository, &ends, &changed, compared)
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
        compared: &mut Compared,
    ) -> Result<(), Problem> {
        let runtime = Builder::new_multi_thread().enable_all().build().context("the asynchronous runtime does not start")?;
        let (events, _nobody) = unbounded_channel();
        // From here on there are files to remove.
        let cancel = cancelled_by_signals(&runtime, &events)?;
        let scratch = Scratch::create().context("there is no temporary folder")?;
        let folder = scratch.path().canonicalize().context("the temporary folder cannot be read")?;
        let version = |side, id| Version::write(repository, id, side, &folder, &compared.folder).map_err(anyhow::Error::from);
        let (mut versions, changes) = ([version(0, &ends.base)?, version(1, &ends.head)?], &mut compared.changes);
        let configs = versions.each_ref().map(|version| version.enter().and_then(|()| asked.config()));
        let [old, new] = configs;
        let (old, new) = (old?, new?);
        if !self.trust_change {
            untrusted::confine(&mut versions, asked, &old, &self.variables, changes)?;
        }
        let sets = sets::sets(&runtime, asked, &mut versions, changed, changes)?;
        untrusted::hold_back_programs(&mut versions, changed, &sets, changes)?;
        let sets: Vec<Set> = sets.into_iter().filter(Set::differs).collect();
        if sets.is_empty() {
            return Ok(());
        }
        let names: Vec<&str> = sets.iter().map(|set| set.name.as_str()).collect();
        tell(&format!("testing {} before and after the change", names.join(", ")));
        let Some(verdicts) = runtime.block_on(cancel.run_until_cancelled(tried::all(&versions, &sets, asked))) else {
            return Err(Problem { exit: Exit::Interrupted, error: anyhow::anyhow!("interrupted") });
        };
        for (set, [before, mut after, mut upgrade]) in sets.iter().zip(verdicts?) {
            // An entry that the base already has was written for an earlier change.
            let accepted = new.accept.iter().filter(|entry| !old.accept.contains(entry));
            let accepted: Vec<_> =
                accepted.filter(|entry| entry.path.as_ref().is_none_or(|path| Path::new(&set.name).starts_with(normal(path)))).collect();
            for verdict in [&mut after, &mut upgrade] {
                verdict.accept(|id| accepted.iter().find(|entry| entry.finding == id).map(|entry| entry.reason.clone()));
            }
            changes.add(&set.name, &before, &after);
            changes.add_upgrade(&set.name, &before, &upgrade);
            if self.events == [Choice::One(Event::Upgrade)] && changes.changes.iter().all(|change| change.system != set.name) {
                changes.undecided.push(format!("{} changed, and no upgrade could be tried on it; run gate without --event", set.name));
            }
            if accepted.iter().all(|entry| entry.finding != "volume-replaced") {
                changes.undecided.extend(set.claims_at_risk());
            }
            let remarks = if after.scenarios.is_empty() { upgrade.remarks } else { after.remarks };
            let (refusals, remarks): (Vec<_>, Vec<_>) = remarks.into_iter().partition(|remark| remark.contains(REMEDY));
            changes.undecided.extend(refusals);
            changes.undecided.extend(set.new_images().filter_map(|image| tried::failed_pull(image, &remarks)));
            changes
                .remarks
                .extend(remarks.into_iter().filter(|remark| !before.remarks.contains(remark) || tried::names_a_stand_in(remark)));
        }
        let is_reported =
            |id: &str| changes.findings.iter().any(|reported| reported.finding.id == id && reported.finding.accepted.is_none());
        let stale = new.accept.iter().filter(|entry| old.accept.contains(entry) && is_reported(&entry.finding));
        let stale: Vec<String> = stale
            .map(|entry| format!("{} was accepted for an earlier change; edit its reason to accept it again", entry.finding))
            .collect();
        changes.remarks.extend(stale);
        changes.remarks.sort();
        changes.remarks.dedup();
        Ok(())
    }

    /// The command that makes the same comparison.
    fn command(&self, arguments: &Arguments) -> String {
        let options = self.what.options_with(arguments.config.as_deref(), true);
        let events: Vec<String> = self.events.iter().map(ToString::to_string).collect();
        let events = events.iter().flat_map(|event| ["--event", event]);
        let variables = self.variables.iter().flat_map(|name| ["--env", name]);
        let flags = [("--strict", self.strict), ("--staged", self.staged), ("--trust-change", self.trust_change)];
        let flags = flags.into_iter().filter_map(|(flag, is_set)| is_set.then_some(flag));
        let rest = options.iter().chain(self.what.names_given()).map(String::as_str);
        command_line(["gate", "--base", &self.base].into_iter().chain(events).chain(variables).chain(flags).chain(rest))
    }
}
