//! The search for fixes: one finding after the other, each change tried on every deployment that reads its files.

use super::{request::Request, tree::Tree, trial::Trial};
use crate::{
    manifest::{
        Edit, ManifestError, ManifestSet,
        compose::STAND_IN_PASSWORD,
        inventory::{Candidate, Deployment},
        normal,
    },
    problem::Problem,
    redact::Redactor,
    report::{Fixed, Tried},
    rules,
    verdict::{Exit, Reported, finding::Fix as Advice, survival::Event},
};
use anyhow::Context as _;
use std::{
    collections::BTreeSet,
    env,
    path::{Path, PathBuf},
};

/// More faults than any real deployment has behind one another. It ends fixes that undo each other.
const MOST_FIXES: usize = 25;

/// Paths are relative to `here`, and mean the same in each copy.
pub(super) struct Search<'a> {
    pub(super) request: &'a Request<'a>,
    pub(super) here: PathBuf,
    pub(super) scratch: PathBuf,
    /// The arguments of `verify` that name files and the target.
    pub(super) options: Vec<String>,
    /// Those that test the system's guarantees, if a system was named.
    pub(super) system: Option<Vec<String>>,
}

/// A deployment with its results.
#[derive(Clone)]
pub(super) struct Target {
    candidate: Candidate,
    /// Overlays that give the same Redis so far.
    same: Vec<Candidate>,
    sources: BTreeSet<PathBuf>,
    /// The arguments of `verify` that choose events and limits.
    selection: Vec<String>,
    /// Why nothing of it can run.
    untested: Option<String>,
    first: Trial,
    trial: Trial,
}

/// The state of a search.
struct Progress {
    tree: Tree,
    targets: Vec<Target>,
    fixes: Vec<Tried>,
    redactor: Redactor,
}

impl Target {
    pub(super) fn of(deployment: &Deployment, request: &Request<'_>) -> Self {
        let paths: Vec<&Path> = deployment.same.iter().chain([&deployment.candidate]).map(Candidate::path).collect();
        let untested = deployment.loaded.iter().flat_map(|(_, releases)| &releases.untested).find(|_| deployment.redis.is_empty());
        Self {
            candidate: deployment.candidate.clone(),
            same: deployment.same.clone(),
            sources: deployment.sources(),
            selection: request.selection(&paths),
            untested: untested.map(|untested| format!("{} was not tested: {}", untested.subject, untested.reason)),
            first: Trial::without_run(Exit::Undecided, String::new()),
            trial: Trial::without_run(Exit::Undecided, String::new()),
        }
    }

    fn required(&self) -> Vec<Event> {
        self.selection.iter().filter_map(|flag| flag.strip_prefix("--require=")?.parse().ok()).collect()
    }

    fn arguments(&self) -> Vec<String> {
        let typed = |path: &PathBuf| Path::new(".").join(path).components().collect::<PathBuf>().display().to_string();
        self.candidate.with.iter().map(|file| format!("--with={}", typed(file))).chain(self.candidate.paths.iter().map(typed)).collect()
    }

    fn reads(&self, edits: &[Edit]) -> bool {
        edits.iter().filter_map(Edit::file).any(|file| normal(file).ancestors().any(|above| self.sources.contains(above)))
    }

    async fn load(&self, folder: &Path) -> Result<Result<ManifestSet, ManifestError>, Problem> {
        env::set_current_dir(folder).context("the copy cannot be entered")?;
        Ok(self.candidate.load().await.loaded.map(|(set, _)| set))
    }
}

impl Search<'_> {
    pub(super) async fn run(&self, original: &Tree, targets: Vec<Target>) -> Result<(Tree, Fixed), Problem> {
        let mut progress = Progress { tree: original.clone(), targets: Vec::new(), fixes: Vec::new(), redactor: Redactor::default() };
        let (mut open, mut done) = (targets, 0);
        while !open.is_empty() {
            for target in open {
                self.begin(target, &mut progress).await?;
            }
            for index in done..progress.targets.len() {
                self.repair(index, &mut progress).await?;
            }
            (done, open) = (progress.targets.len(), self.no_longer_the_same(&mut progress).await?);
        }
        let Progress { tree, targets, fixes, redactor } = progress;
        let unfixed = targets.iter().flat_map(|target| target.trial.failures(&target.required())).collect();
        let (first, last): (Vec<Trial>, Vec<Trial>) = targets.into_iter().map(|target| (target.first, target.trial)).unzip();
        let mut results = [first, last].map(Trial::together).map(|trial| (trial.verdict, trial.ending));
        if let Some(system) = &self.system {
            (self.request.progress)("testing the guarantees");
            if results[0].1.exit != Exit::Unusable {
                results[0].1 = Trial::run(&self.copy(original, "old")?, system).await?.ending;
            }
            let is_changed = fixes.iter().any(|fix| fix.applied);
            results[1].1 = if is_changed { Trial::run(&self.copy(&tree, "new")?, system).await?.ending } else { results[0].1.clone() };
        }
        let diff = original.diff(&tree, &self.here, &redactor);
        Ok((tree, Fixed { fixes, unfixed, diff, results, written: Vec::new() }))
    }

    /// Tests a deployment as it is, after repairing YAML that `verify` could not even read.
    async fn begin(&self, mut target: Target, progress: &mut Progress) -> Result<(), Problem> {
        (self.request.progress)(&format!("testing {}", target.candidate.name().trim_start_matches("./")));
        let mut unreadable = None;
        while let Err(error) = target.load(&self.copy(&progress.tree, "old")?).await? {
            let Some(edited) = rules::repair_yaml(&error).and_then(|edits| progress.tree.edited(&self.here, &edits)) else { break };
            let finding = rules::failed_start(error.place().file.display().to_string(), error.to_string(), Some(error.place()));
            let finding = Reported::new(finding, &target.arguments().pop().unwrap_or_default(), None);
            progress.fixes.push(Tried { finding, migration: Vec::new(), applied: true });
            (progress.tree, target.untested) = (edited, None);
            unreadable.get_or_insert(error.to_string());
        }
        target.trial = match target.untested.clone() {
            Some(reason) => Trial::without_run(Exit::Undecided, reason),
            None => self.verify(&target, &self.copy(&progress.tree, "old")?).await?,
        };
        target.first = unreadable.map_or_else(|| target.trial.clone(), |reason| Trial::without_run(Exit::Unusable, reason));
        progress.targets.push(target);
        Ok(())
    }

    async fn repair(&self, index: usize, progress: &mut Progress) -> Result<(), Problem> {
        let (mut given_up, most) = (BTreeSet::new(), progress.fixes.len() + MOST_FIXES);
        while progress.fixes.len() < most {
            let target = &progress.targets[index];
            let key = |failure: &Reported| (failure.finding.id.clone(), failure.finding.subject.clone());
            let Some(failure) = target.trial.failures(&target.required()).into_iter().find(|failure| !given_up.contains(&key(failure)))
            else {
                break;
            };
            let key = key(&failure);
            if !self.try_change(index, failure, progress).await? {
                given_up.insert(key);
            }
        }
        Ok(())
    }

    /// Whether the change of the failure's rule was applied.
    async fn try_change(&self, index: usize, mut failure: Reported, progress: &mut Progress) -> Result<bool, Problem> {
        let (old, id) = (self.copy(&progress.tree, "old")?, failure.finding.id.clone());
        let Ok(set) = progress.targets[index].load(&old).await? else { return Ok(false) };
        progress.redactor.objects(set.objects.iter().map(|object| &object.json));
        let edits = rules::repair(&set, &failure.finding).unwrap_or_default();
        // The user's password is not the stand-in.
        let edited = progress.tree.edited(&self.here, &edits).filter(|tree| !tree.has(STAND_IN_PASSWORD));
        let Some(edited) = edited else { return Ok(false) };
        (self.request.progress)(&format!("trying a change for {id}"));
        let (new, mut trials, mut migration) = (self.copy(&edited, "new")?, Vec::new(), Vec::new());
        let others = (0..progress.targets.len()).filter(|other| *other != index && progress.targets[*other].reads(&edits));
        for reader in [index].into_iter().chain(others) {
            let target = &progress.targets[reader];
            let (after, steps) = match &target.untested {
                Some(reason) => (Err(anyhow::anyhow!("{reason}").into()), Ok(Vec::new())),
                None if self.request.what.is_local => {
                    futures::join!(self.verify(target, &new), self.migration(target, &old, &new, &failure))
                }
                None => (self.verify(target, &new).await, self.migration(target, &old, &new, &failure).await),
            };
            let objection = match &after {
                // A change may make the manifests unreadable.
                Err(problem) => Some(format!("{:#}", problem.error)),
                Ok(after) if reader == index => target.trial.objection(after, &failure, &target.required()),
                Ok(after) => target.trial.harm(after).map(|harm| format!("in {}, {harm}", target.candidate.name())),
            };
            if let Some(objection) = objection {
                (self.request.progress)(&format!("the change for {id} is dropped: {objection}"));
                return Ok(false);
            }
            let steps: Vec<String> = steps?.into_iter().filter(|step| !migration.contains(step)).collect();
            migration.extend(steps);
            trials.push((reader, after?));
        }
        let text = failure.finding.fix.take().map(|fix| fix.text).unwrap_or_default();
        failure.finding.fix = Some(Advice { text, verified: true, safe_for_existing_data: migration.is_empty(), kind: None });
        let applied = migration.is_empty() || !self.request.write || self.request.with_unsafe;
        if applied {
            progress.tree = edited;
            trials.into_iter().for_each(|(reader, trial)| progress.targets[reader].trial = trial);
        }
        progress.fixes.push(Tried { finding: failure, migration, applied });
        Ok(applied)
    }

    /// The overlays that gave the Redis of another one before the fixes, and give another now.
    async fn no_longer_the_same(&self, progress: &mut Progress) -> Result<Vec<Target>, Problem> {
        env::set_current_dir(self.copy(&progress.tree, "old")?).context("the copy cannot be entered")?;
        let mut open = Vec::new();
        for target in progress.targets.iter_mut().filter(|target| !target.same.is_empty()) {
            let own = target.candidate.load().await;
            for candidate in std::mem::take(&mut target.same) {
                if candidate.load().await.has_same_redis(&own) {
                    target.same.push(candidate);
                } else {
                    open.push(Target { candidate, same: Vec::new(), ..target.clone() });
                }
            }
        }
        Ok(open)
    }

    fn copy(&self, tree: &Tree, name: &str) -> Result<PathBuf, Problem> {
        Ok(tree.copy_to(&self.scratch.join(name), &self.here)?)
    }

    async fn verify(&self, target: &Target, folder: &Path) -> Result<Trial, Problem> {
        Trial::run(folder, &[&self.options[..], &target.selection, &target.arguments()].concat()).await
    }

    /// Rolls the change out over data, and returns what makes that unsafe.
    async fn migration(&self, target: &Target, old: &Path, new: &Path, failure: &Reported) -> Result<Vec<String>, Problem> {
        // The old manifests are rendered here, with their own values.
        let set = target.load(old).await?.context("the old manifests cannot be read again")?;
        let rendered = self.scratch.join("old.yaml");
        std::fs::write(&rendered, set.to_yaml()?).context("the old manifests cannot be written")?;
        let mut upgrade = vec!["--event=upgrade".into(), format!("--from={}", normal(&rendered).display())];
        upgrade.extend((!target.candidate.with.is_empty()).then(|| "--from-supplied".into()));
        Ok(Trial::run(new, &[&self.options[..], &upgrade, &target.arguments()].concat()).await?.migration(&failure.finding))
    }
}
