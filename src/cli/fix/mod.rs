//! `fix`: tries the change of each rule on a copy, and keeps it if the finding is gone and nothing got worse.

mod tree;
mod trial;

use super::{
    Arguments, Problem,
    events::{self, Choice},
    output::{print, tell},
    progress::cancelled_by_signals,
    what::What,
};
use crate::{
    config::{self, Config},
    manifest::{Edit, ManifestSet, normal, relative, sources},
    redact::Redactor,
    report::{FIXED_FORMATS, Fixed, Style, Tried},
    rules,
    target::local::node::Scratch,
    verdict::{Exit, Reported, finding::Fix as Advice, survival::Event},
};
use anyhow::Context as _;
use clap::{Args, builder::PossibleValuesParser};
use std::{
    env, io,
    path::{Path, PathBuf},
};
use tree::Tree;
use trial::Trial;

/// More faults than any real tree has behind one another. It ends fixes that undo each other.
const MOST_FIXES: usize = 25;

/// Find changes that make the manifests pass, test each one, and print a diff.
#[derive(Debug, Args)]
#[command(after_help = "\
Exits with 0 if the fixed manifests pass, and otherwise as `verify` would.

Examples:
  # Show the changes that fix the errors
  redis-conformance fix path/to/k8s

  # Make Redis survive a kill, and write the changes that are safe for existing data
  redis-conformance fix path/to/k8s --require container-killed --write")]
pub(super) struct Fix {
    #[command(flatten)]
    what: What,

    /// Try only this event, as with `verify`. Can be repeated.
    #[arg(long = "event", value_name = "EVENT", value_delimiter = ',', value_parser = events::choice(), hide_possible_values = true)]
    events: Vec<Choice>,

    /// Also fix the losses at this event that the manifests accept. Can be repeated.
    #[arg(long = "require", value_name = "EVENT", value_delimiter = ',', value_parser = events::event(), hide_possible_values = true)]
    required: Vec<Event>,

    /// Edit the files. Changes that endanger existing data are left out.
    #[arg(long)]
    write: bool,

    /// With --write: also write the changes that endanger existing data.
    #[arg(long = "unsafe", requires = "write")]
    with_unsafe: bool,

    /// Format of the report on standard output.
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = PossibleValuesParser::new(FIXED_FORMATS.iter().map(|format| format.name)))]
    format: String,
}

/// One search for fixes. Paths are relative to `here`, and mean the same in each copy.
struct Search<'a> {
    fix: &'a Fix,
    here: PathBuf,
    scratch: PathBuf,
    manifests: PathBuf,
    /// The arguments of `verify` that name files and the target.
    options: Vec<String>,
    /// Those that choose events and limits.
    selection: Vec<String>,
    /// Those that test the system's guarantees, if a system was named.
    system: Option<Vec<String>>,
}

impl Fix {
    pub(super) fn run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        let (config, here) = (arguments.config()?, env::current_dir().context("the current folder cannot be read")?);
        self.what.names(&config)?;
        let what =
            self.what.with_paths(|path| if path.is_absolute() { Path::new(".").join(relative(&here, path)) } else { path.to_owned() });
        let manifests = match (what.names_given(), what.manifests_given()) {
            (_, Some(manifests)) => manifests.to_owned(),
            ([path], None) => PathBuf::from(path),
            _ => PathBuf::new(),
        };
        if !manifests.exists() || self.what.reads_standard_input() {
            return Err(Problem::usage("fix edits your files: name one file or folder, or a system with --manifests DIR"));
        }
        what.apply_values(&config);
        let beside = if what.manifests_given().is_some() { what.reads() } else { what.shared_files().cloned().collect() };
        let original = Tree::read(&here, sources(&manifests).into_iter().chain(beside))?;
        let runtime =
            tokio::runtime::Builder::new_multi_thread().enable_all().build().context("the asynchronous runtime does not start")?;
        let (events, _nobody) = tokio::sync::mpsc::unbounded_channel();
        let cancel = cancelled_by_signals(&runtime, &events)?;
        let scratch = Scratch::create().context("there is no temporary folder")?;
        let file = arguments
            .config
            .clone()
            .or_else(|| Some(config::FILE.into()).filter(|file: &PathBuf| file.exists()))
            .map(|file| here.join(file));
        let evidence = ["--evidence".to_owned(), here.join(&what.evidence).display().to_string()];
        let options = |what: &What| [what.options(file.as_deref()), evidence.to_vec()].concat();
        let search = Search {
            fix: self,
            options: options(&what.of_a_path()),
            selection: self.selection(&config, &manifests),
            system: what.manifests_given().map(|_| [what.names_given().to_vec(), options(&what)].concat()),
            scratch: scratch.path().canonicalize().context("the temporary folder cannot be read")?,
            manifests: Path::new(".").join(manifests).components().collect(),
            here: here.clone(),
        };
        let found = runtime.block_on(cancel.run_until_cancelled(Box::pin(search.run(&original))));
        env::set_current_dir(&here).context("the current folder cannot be entered again")?;
        let (tree, mut fixed) =
            found.ok_or_else(|| Problem { exit: Exit::Interrupted, error: anyhow::anyhow!("interrupted; no file was changed") })??;
        if self.write {
            fixed.written = original.write(&tree)?.iter().map(|path| relative(&here, path)).collect();
        }
        for format in FIXED_FORMATS.iter().filter(|format| format.name == self.format) {
            print(&(format.render)(&fixed, &Style::of(&io::stdout(), arguments.color)))?;
        }
        Ok(fixed.results[1].1.exit)
    }

    /// `--event`, `--require`, and the config file's limits for these manifests, which do not cover a copy.
    fn selection(&self, config: &Config, manifests: &Path) -> Vec<String> {
        let is_selected = |name: &&String| {
            self.events.is_empty() || self.events.iter().any(|choice| name.parse().is_ok_and(|event| choice.includes(event)))
        };
        let covers = |path: &Path| matches!((manifests.canonicalize(), path.canonicalize()), (Ok(own), Ok(path)) if own.starts_with(&path));
        let limits = || config.limits.iter().filter(|(path, _)| covers(path)).map(|(_, limits)| limits);
        let required =
            self.required.iter().map(ToString::to_string).chain(limits().flat_map(|limits| &limits.require).filter(is_selected).cloned());
        let times = [
            ("outage", limits().filter_map(|limits| limits.max_outage).min()),
            ("loss", limits().filter_map(|limits| limits.max_loss).min()),
        ];
        let times = times.into_iter().filter_map(|(name, time)| Some(format!("--max-{name}={}ms", time?.as_millis())));
        self.events
            .iter()
            .map(|event| format!("--event={event}"))
            .chain(required.map(|event| format!("--require={event}")))
            .chain(times)
            .collect()
    }
}

impl Search<'_> {
    async fn run(&self, original: &Tree) -> Result<(Tree, Fixed), Problem> {
        let required: Vec<Event> = self.selection.iter().filter_map(|flag| flag.strip_prefix("--require=")?.parse().ok()).collect();
        tell(&format!("testing {}", normal(&self.manifests).display()));
        let (mut tree, mut fixes, unreadable) = self.make_readable(original).await?;
        let mut trial = self.verify(&self.copy(&tree, "old")?).await?;
        let (first, mut given_up) = (unreadable.map_or_else(|| trial.clone(), Trial::unusable), Vec::<Reported>::new());
        let redactor = Redactor::default();
        while let Some(mut failure) = trial.failures(&required).into_iter().find(|failure| {
            fixes.len() < MOST_FIXES
                && !given_up
                    .iter()
                    .any(|known| (&known.finding.id, &known.finding.subject) == (&failure.finding.id, &failure.finding.subject))
        }) {
            let (old, id) = (self.copy(&tree, "old")?, failure.finding.id.clone());
            let Some(edited) = self.edits(&old, &failure, &redactor).await?.and_then(|edits| tree.edited(&self.here, &edits)) else {
                given_up.push(failure);
                continue;
            };
            tell(&format!("trying a change for {id}"));
            let new = self.copy(&edited, "new")?;
            let (after, migration) = if self.fix.what.place.is_local() {
                futures::join!(self.verify(&new), self.migration(&old, &new, &failure))
            } else {
                (self.verify(&new).await, self.migration(&old, &new, &failure).await)
            };
            // A change may make the manifests unreadable.
            let objection = after
                .as_ref()
                .map_or_else(|problem| Some(format!("{:#}", problem.error)), |after| trial.objection(after, &failure, &required));
            if let Some(objection) = objection {
                tell(&format!("the change for {id} is dropped: {objection}"));
                given_up.push(failure);
                continue;
            }
            let migration = migration?;
            let text = failure.finding.fix.take().map(|fix| fix.text).unwrap_or_default();
            failure.finding.fix = Some(Advice { text, verified: true, safe_for_existing_data: migration.is_empty() });
            let applied = migration.is_empty() || !self.fix.write || self.fix.with_unsafe;
            if applied {
                (tree, trial) = (edited, after?);
            } else {
                given_up.push(failure.clone());
            }
            fixes.push(Tried { finding: failure, migration, applied });
        }
        let unfixed = trial.failures(&required);
        let mut results = [first, trial].map(|trial| (trial.verdict, trial.ending));
        if let Some(system) = &self.system {
            tell("testing the guarantees");
            if results[0].1.exit != Exit::Unusable {
                results[0].1 = Trial::run(&self.copy(original, "old")?, system).await?.ending;
            }
            let is_changed = fixes.iter().any(|fix| fix.applied);
            results[1].1 = if is_changed { Trial::run(&self.copy(&tree, "new")?, system).await?.ending } else { results[0].1.clone() };
        }
        let diff = original.diff(&tree, &self.here, &redactor);
        Ok((tree, Fixed { fixes, unfixed, diff, results, written: Vec::new() }))
    }

    fn copy(&self, tree: &Tree, name: &str) -> Result<PathBuf, Problem> {
        Ok(tree.copy_to(&self.scratch.join(name), &self.here)?)
    }

    async fn verify(&self, folder: &Path) -> Result<Trial, Problem> {
        Trial::run(folder, &[&self.options[..], &self.selection, &[self.manifests.display().to_string()]].concat()).await
    }

    async fn edits(&self, folder: &Path, failure: &Reported, redactor: &Redactor) -> Result<Option<Vec<Edit>>, Problem> {
        env::set_current_dir(folder).context("the copy cannot be entered")?;
        let Ok(set) = ManifestSet::load(&self.manifests).await else { return Ok(None) };
        redactor.objects(set.objects.iter().map(|object| &object.json));
        Ok(rules::repair(&set, &failure.finding))
    }

    /// Repairs YAML that `verify` could not even read. Returns the first error too, if it was repaired.
    async fn make_readable(&self, original: &Tree) -> Result<(Tree, Vec<Tried>, Option<String>), Problem> {
        let (mut tree, mut fixes) = (original.clone(), Vec::<Tried>::new());
        loop {
            env::set_current_dir(self.copy(&tree, "old")?).context("the copy cannot be entered")?;
            let Err(error) = ManifestSet::load(&self.manifests).await else { break };
            let Some(edited) = rules::repair_yaml(&error).and_then(|edits| tree.edited(&self.here, &edits)) else { break };
            let finding = rules::failed_start(error.place().file.display().to_string(), error.to_string(), Some(error.place()));
            fixes.push(Tried {
                finding: Reported::new(finding, &self.manifests.to_string_lossy(), None),
                migration: Vec::new(),
                applied: true,
            });
            tree = edited;
        }
        let first = fixes.first().map(|fix| fix.finding.finding.text.clone());
        Ok((tree, fixes, first))
    }

    /// Rolls the change out over data, and returns what makes that unsafe.
    async fn migration(&self, old: &Path, new: &Path, failure: &Reported) -> Result<Vec<String>, Problem> {
        env::set_current_dir(old).context("the copy cannot be entered")?;
        // The old manifests are rendered here, with their own values.
        let set = ManifestSet::load(&self.manifests).await.context("the old manifests cannot be read again")?;
        let rendered = self.scratch.join("old.yaml");
        std::fs::write(&rendered, set.to_yaml()?).context("the old manifests cannot be written")?;
        let upgrade = ["--event=upgrade".into(), format!("--from={}", normal(&rendered).display()), self.manifests.display().to_string()];
        Ok(Trial::run(new, &[&self.options[..], &upgrade].concat()).await?.migration(&failure.finding))
    }
}
