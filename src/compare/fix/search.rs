//! The search for fixes: one finding after the other, each change tried on every deployment that
//! reads its files.

use super::{
    outside::{Change, Outside},
    request::{Demands, Request},
    tree::Tree,
    trial::Trial,
};
use crate::{
    base::{redact::Redactor, root::Root},
    manifest::{
        BuildRepair, Edit, LoadOptions, ManifestError, ManifestSet, Releases,
        compose::STAND_IN_PASSWORD,
        inventory::{Candidate, Deployment},
        normal,
    },
    report::{Fixed, NotFixed, Tried},
    rules,
    rules::{guard, guard::Passed, push_new},
    scenario::{problem::Problem, protocol::Comparison},
    verdicts::{
        Ending, Exit, Reported,
        finding::{Basis, Fix as Advice},
        survival::Event,
    },
};
use anyhow::Context as _;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};
use tokio_util::sync::CancellationToken;

/// More faults than any real deployment has behind one another. It ends fixes that undo each other.
const MOST_FIXES: usize = 25;

/// Paths are relative to `here`, and mean the same in each copy.
pub(super) struct Search<'a> {
    pub(super) request: &'a Request<'a>,
    pub(super) here: PathBuf,
    pub(super) scratch: PathBuf,
    pub(super) loading: LoadOptions,
    pub(super) outside: Outside,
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
    demands: Demands,
    /// Why nothing of it can run.
    untested: Option<String>,
    first: Trial,
    trial: Trial,
}

/// The state of a search.
#[derive(Default)]
struct Progress {
    /// The events with which the next change is tried; `None` for all.
    events: Option<BTreeSet<Event>>,
    tree: Tree,
    targets: Vec<Target>,
    fixes: Vec<Tried>,
    dropped: Vec<NotFixed>,
    /// The endings of the system's guarantees before and after, if a system was named.
    guarantees: Vec<Ending>,
    redactor: Redactor,
}

/// A change that helped.
#[derive(Default)]
struct Tested {
    /// The new results of the deployments that read it, by their index.
    trials: Vec<(usize, Trial)>,
    migration: Vec<String>,
    preparations: Vec<String>,
}

impl Target {
    pub(super) fn of(
        deployment: &Deployment,
        request: &Request<'_>,
        options: &LoadOptions,
    ) -> Self {
        let paths: Vec<&Path> =
            deployment.same.iter().chain([&deployment.candidate]).map(Candidate::path).collect();
        let untested = deployment
            .loaded
            .iter()
            .flat_map(|(_, releases)| &releases.untested)
            .find(|_| deployment.redis.is_empty());
        Self {
            candidate: deployment.candidate.clone(),
            same: deployment.same.clone(),
            sources: deployment.sources(options),
            demands: request.demands(&paths),
            untested: untested.map(|untested| {
                format!("{} was not tested: {}", untested.subject, untested.reason)
            }),
            first: Trial::without_run(Exit::Undecided, String::new()),
            trial: Trial::without_run(Exit::Undecided, String::new()),
        }
    }

    fn required(&self) -> Vec<Event> {
        self.demands.required.clone()
    }

    fn arguments(&self) -> Vec<String> {
        let typed = |path: &PathBuf| {
            Path::new(".").join(path).components().collect::<PathBuf>().display().to_string()
        };
        self.candidate
            .with
            .iter()
            .map(|file| format!("--with={}", typed(file)))
            .chain(self.candidate.paths.iter().map(typed))
            .collect()
    }

    fn reads(&self, edits: &[Edit]) -> bool {
        edits
            .iter()
            .filter_map(Edit::file)
            .any(|file| normal(file).ancestors().any(|above| self.sources.contains(above)))
    }

    async fn load(
        &self,
        folder: &Path,
        options: &LoadOptions,
    ) -> Result<(ManifestSet, Releases), ManifestError> {
        self.candidate.load(&options.rooted_at(folder)).await.loaded
    }
}

impl Search<'_> {
    /// The fixed tree and the report. After an interruption they hold what was proven until then.
    pub(super) async fn run(
        &self,
        original: &Tree,
        targets: Vec<Target>,
        cancel: &CancellationToken,
    ) -> Result<(Tree, Fixed), Problem> {
        let mut progress = Progress { tree: original.clone(), ..Progress::default() };
        let ended = cancel
            .run_until_cancelled(Box::pin(self.search(original, targets, &mut progress)))
            .await;
        ended.filter(|_| !cancel.is_cancelled()).transpose()?;
        let Progress { tree, targets, fixes, mut dropped, guarantees, redactor, .. } = progress;
        let unfixed: Vec<Reported> =
            targets.iter().flat_map(|target| target.trial.failures(&target.required())).collect();
        dropped.retain(|one| {
            unfixed.iter().any(|Reported { finding, .. }| {
                (&finding.id, &finding.subject) == (&one.id, &one.subject)
            })
        });
        let mut seen = BTreeSet::new();
        dropped
            .retain(|one| seen.insert((one.id.clone(), one.subject.clone(), one.reason.clone())));
        let (first, last): (Vec<Trial>, Vec<Trial>) =
            targets.into_iter().map(|target| (target.first, target.trial)).unzip();
        let mut results =
            [first, last].map(Trial::together).map(|trial| (trial.verdict, trial.ending));
        results.iter_mut().zip(guarantees).for_each(|(result, ending)| result.1 = ending);
        if cancel.is_cancelled() {
            results[1].1 = Ending {
                exit: Exit::Interrupted,
                reason: "the report has what was proven until then".into(),
            };
        }
        let diff = original.diff(&tree, &self.here, &redactor);
        Ok((tree, Fixed { fixes, unfixed, dropped, diff, results, written: Vec::new() }))
    }

    async fn search(
        &self,
        original: &Tree,
        targets: Vec<Target>,
        progress: &mut Progress,
    ) -> Result<(), Problem> {
        let (mut open, mut done) = (targets, 0);
        while !open.is_empty() {
            for target in open {
                self.begin(target, progress).await?;
            }
            for index in done..progress.targets.len() {
                self.repair(index, progress).await?;
            }
            (done, open) = (progress.targets.len(), self.no_longer_the_same(progress).await?);
        }
        let Some(system) = &self.system else { return Ok(()) };
        (self.request.progress)("testing the guarantees");
        let mut before =
            Trial::together(progress.targets.iter().map(|target| target.first.clone()).collect())
                .ending;
        if before.exit != Exit::Unusable {
            before = Trial::run(
                &self.loading.trust,
                &self.copy(original, "old")?,
                Comparison::default(),
                system,
            )
            .await?
            .ending;
        }
        let is_changed = progress.fixes.iter().any(|fix| fix.applied);
        let after = if is_changed {
            Trial::run(
                &self.loading.trust,
                &self.copy(&progress.tree, "new")?,
                Comparison::default(),
                system,
            )
            .await?
            .ending
        } else {
            before.clone()
        };
        progress.guarantees = vec![before, after];
        Ok(())
    }

    /// Tests a deployment as it is, after repairing YAML that `verify` could not even read.
    async fn begin(&self, mut target: Target, progress: &mut Progress) -> Result<(), Problem> {
        (self.request.progress)(&format!(
            "testing {}",
            target.candidate.name().trim_start_matches("./")
        ));
        let mut unreadable = None;
        loop {
            let old = self.copy(&progress.tree, "old")?;
            let Err(error) = target.load(&old, &self.loading).await else { break };
            let Some(BuildRepair { edits, risk, is_for_copy_only, change, .. }) =
                BuildRepair::of(&error, &Root::at(&old))
            else {
                break;
            };
            if is_for_copy_only {
                let reason = format!("{error}. {change} {}", risk.unwrap_or_default());
                let trial = Trial::without_run(Exit::Violated, reason.clone());
                progress.targets.push(Target {
                    first: trial.clone(),
                    trial,
                    untested: Some(reason),
                    ..target
                });
                return Ok(());
            }
            let Ok(edited) = progress.tree.edited(&self.here, &edits) else { break };
            let finding = rules::failed_start(
                error.place().file.display().to_string(),
                error.to_string(),
                Some(error.place()),
            );
            let finding =
                Reported::new(finding, &target.arguments().pop().unwrap_or_default(), None);
            let migration = Vec::from_iter(risk.map(str::to_owned));
            let applied = self.request.applies(&migration);
            progress.fixes.push(Tried { finding, migration, preparations: Vec::new(), applied });
            if !applied {
                let trial = Trial::without_run(Exit::Violated, error.to_string());
                progress.targets.push(Target {
                    first: trial.clone(),
                    trial,
                    untested: Some(error.to_string()),
                    ..target
                });
                return Ok(());
            }
            (progress.tree, target.untested) = (edited, None);
            unreadable.get_or_insert(error.to_string());
        }
        target.trial = match target.untested.clone() {
            Some(reason) => Trial::without_run(Exit::Undecided, reason),
            None => self.verify(&target, &self.copy(&progress.tree, "old")?, None).await?,
        };
        target.first = unreadable.map_or_else(
            || target.trial.clone(),
            |reason| Trial::without_run(Exit::Unusable, reason),
        );
        progress.targets.push(target);
        Ok(())
    }

    /// Tries each change with the events of the open findings, and the last one with all. If that
    /// shows harm, or a finding again, the changes since the last complete trial are taken back,
    /// and each is tried with all events.
    async fn repair(&self, index: usize, progress: &mut Progress) -> Result<(), Problem> {
        let (mut given_up, most, required) = (
            BTreeSet::new(),
            progress.fixes.len() + MOST_FIXES,
            progress.targets[index].required(),
        );
        let key =
            |failure: &Reported| (failure.finding.id.clone(), failure.finding.subject.clone());
        let (mut is_thorough, mut retried) = (false, BTreeSet::new());
        loop {
            let (tree, targets, fixes, dropped, known) = (
                progress.tree.clone(),
                progress.targets.clone(),
                progress.fixes.len(),
                progress.dropped.len(),
                given_up.clone(),
            );
            loop {
                let target = &progress.targets[index];
                let mut open = target.trial.failures(&required);
                open.retain(|failure| {
                    !given_up.contains(&key(failure)) && progress.fixes.len() < most
                });
                progress.events = target
                    .trial
                    .events_showing(&open, &required)
                    .filter(|_| open.len() > 1 && !is_thorough);
                match open.into_iter().next() {
                    Some(failure) => {
                        let key = key(&failure);
                        if self.try_change(index, failure, progress).await? {
                            // An earlier change may have failed by the fault that this one removed.
                            let tried = progress.dropped.iter().filter(|one| !one.diff.is_empty());
                            for key in tried
                                .map(|one| (one.id.clone(), one.subject.clone()))
                                .filter(|key| retried.insert(key.clone()))
                            {
                                given_up.remove(&key);
                            }
                        } else {
                            given_up.insert(key);
                        }
                    }
                    None if target.trial.is_partial => {
                        (self.request.progress)("testing the changes with all events");
                        progress.targets[index].trial =
                            self.verify(target, &self.copy(&progress.tree, "old")?, None).await?;
                    }
                    None => return Ok(()),
                }
                if !progress.targets[index].trial.is_partial {
                    break;
                }
            }
            let mut applied =
                progress.fixes[fixes..].iter().filter(|fix| fix.applied && !is_thorough);
            if let Some(reason) = applied.find_map(|fix| {
                targets[index].trial.objection(
                    &progress.targets[index].trial,
                    &fix.finding,
                    &required,
                )
            }) {
                (self.request.progress)(&format!(
                    "trying each change with all events, because {reason}"
                ));
                progress.fixes.truncate(fixes);
                progress.dropped.truncate(dropped);
                retried.clear();
                (progress.tree, progress.targets, given_up, is_thorough) =
                    (tree, targets, known, true);
            }
        }
    }

    /// Whether the change of the failure's rule was applied.
    async fn try_change(
        &self,
        index: usize,
        mut failure: Reported,
        progress: &mut Progress,
    ) -> Result<bool, Problem> {
        let old = self.copy(&progress.tree, "old")?;
        let Ok((set, releases)) = progress.targets[index].load(&old, &self.loading).await else {
            return Ok(false);
        };
        progress.redactor.objects(set.objects.iter().map(|object| &object.json));
        set.teach_names(&progress.redactor);
        let edits = rules::repair(&set, &releases, &failure.finding, &Root::at(&old))
            .await
            .unwrap_or_default();
        let edited = match progress.tree.edited(&self.here, &edits) {
            Ok(tree) if tree.has(STAND_IN_PASSWORD) => {
                Err("it takes a password that the files do not hold".into())
            }
            edited => edited,
        };
        let tested = match &edited {
            Err(reason) => Err(reason.clone()),
            Ok(edited) => self.test(index, &failure, edited, &edits, progress).await?,
        };
        let (id, subject) = (failure.finding.id.clone(), failure.finding.subject.clone());
        let (edited, Tested { trials, migration, preparations }) = match (edited.ok(), tested) {
            (Some(edited), Ok(tested)) => (edited, tested),
            (edited, tested) => {
                let reason = tested.err().unwrap_or_default();
                edited.iter().for_each(|_| {
                    (self.request.progress)(&format!("the change for {id} is dropped: {reason}"));
                });
                let diff = edited
                    .map(|edited| progress.tree.diff(&edited, &self.here, &progress.redactor))
                    .unwrap_or_default();
                progress.dropped.push(NotFixed { id, subject, reason, diff });
                return Ok(false);
            }
        };
        let text = failure.finding.fix.take().map(|fix| fix.text).unwrap_or_default();
        // A prediction falls silent with any edit that looks right.
        let verified = failure.finding.basis == Basis::Observed;
        failure.finding.fix =
            Some(Advice { verified, ..Advice::advice(text, migration.is_empty()) });
        let applied = self.request.applies(&migration);
        if applied {
            progress.tree = edited;
            trials.into_iter().for_each(|(reader, trial)| progress.targets[reader].trial = trial);
        }
        progress.fixes.push(Tried { finding: failure, migration, preparations, applied });
        Ok(applied)
    }

    /// Guards, runs and rolls out a change on each deployment that reads its files. The inner error
    /// is why it is dropped.
    async fn test(
        &self,
        index: usize,
        failure: &Reported,
        edited: &Tree,
        edits: &[Edit],
        progress: &Progress,
    ) -> Result<Result<Tested, String>, Problem> {
        (self.request.progress)(&format!("trying a change for {}", failure.finding.id));
        let (old, new, mut tested) =
            (self.copy(&progress.tree, "old")?, self.copy(edited, "new")?, Tested::default());
        let others = (0..progress.targets.len())
            .filter(|other| *other != index && progress.targets[*other].reads(edits));
        for reader in [index].into_iter().chain(others) {
            let target = &progress.targets[reader];
            let named = |reason: String| {
                if reader == index {
                    reason
                } else {
                    format!("in {}, {reason}", target.candidate.name())
                }
            };
            let guarded = match (
                &target.untested,
                target.load(&old, &self.loading).await,
                target.load(&new, &self.loading).await,
            ) {
                (Some(reason), ..) => Err(reason.clone()),
                (_, Err(error), _) | (_, _, Err(error)) => Err(error.to_string()),
                (_, Ok((before, _)), Ok((after, _))) => {
                    guard::judge(&before, &after, &failure.finding.subject)
                        .map(|passed| (before, after, passed))
                }
            };
            let (before, after, passed) = match guarded {
                Ok(guarded) => guarded,
                Err(reason) => return Ok(Err(named(reason))),
            };
            if reader == index {
                let change = Change {
                    fixed: &failure.finding,
                    edits,
                    trees: [&progress.tree, edited],
                    sets: [&before, &after],
                    passed: &passed,
                };
                match Box::pin(self.outside.judge(&change, &self.request.config)).await? {
                    Ok(steps) => tested.migration = steps,
                    Err(reason) => return Ok(Err(reason)),
                }
            }
            let Passed { workloads, risks, other_data, preparations, .. } = passed;
            let events = progress.events.as_ref().filter(|_| reader == index);
            let (after, rollout) = if self.request.what.is_local {
                futures::join!(
                    self.verify(target, &new, events),
                    self.roll_out(target, &before, &new)
                )
            } else {
                (
                    self.verify(target, &new, events).await,
                    self.roll_out(target, &before, &new).await,
                )
            };
            let objection = match &after {
                Err(problem) => Some(format!("{:#}", problem.error)),
                Ok(after) if reader == index => {
                    target.trial.objection(after, failure, &target.required())
                }
                Ok(after) => target.trial.harm(after),
            };
            if let Some(objection) = objection {
                return Ok(Err(named(objection)));
            }
            // A rollout that lost data has the more exact steps.
            let observed = rollout?.of_workloads(&workloads).migration(&failure.finding);
            let steps =
                risks.into_iter().chain(if observed.is_empty() { other_data } else { observed });
            steps.for_each(|step| push_new(&mut tested.migration, step));
            preparations.into_iter().for_each(|step| push_new(&mut tested.preparations, step));
            tested.trials.push((reader, after?));
        }
        Ok(Ok(tested))
    }

    /// The overlays that gave the Redis of another one before the fixes, and give another now.
    async fn no_longer_the_same(&self, progress: &mut Progress) -> Result<Vec<Target>, Problem> {
        let loading = self.loading.rooted_at(&self.copy(&progress.tree, "old")?);
        let mut open = Vec::new();
        for target in progress.targets.iter_mut().filter(|target| !target.same.is_empty()) {
            let own = target.candidate.load(&loading).await;
            for candidate in std::mem::take(&mut target.same) {
                if candidate.load(&loading).await.has_same_redis(&own) {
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

    async fn verify(
        &self,
        target: &Target,
        folder: &Path,
        events: Option<&BTreeSet<Event>>,
    ) -> Result<Trial, Problem> {
        let mut selection = target.demands.arguments();
        match events {
            Some(events) => selection.extend(events.iter().map(|event| format!("--event={event}"))),
            None => {
                selection
                    .extend(self.request.events.iter().map(|event| format!("--event={event}")));
            }
        }
        let trial = Trial::run(
            &self.loading.trust,
            folder,
            Comparison::default(),
            &[&self.options[..], &selection, &target.arguments()].concat(),
        )
        .await?;
        Ok(Trial { is_partial: events.is_some(), ..trial })
    }

    /// Rolls the change out over data. The old manifests are rendered already, with their own
    /// values.
    async fn roll_out(
        &self,
        target: &Target,
        set: &ManifestSet,
        new: &Path,
    ) -> Result<Trial, Problem> {
        let rendered = self.scratch.join("old.yaml");
        std::fs::write(&rendered, set.with_annotated_lives().to_yaml()?)
            .context("the old manifests cannot be written")?;
        let upgrade = ["--event=upgrade".into(), format!("--from={}", normal(&rendered).display())];
        let comparison = Comparison {
            is_old_supplied: !target.candidate.with.is_empty(),
            ..Comparison::default()
        };
        Trial::run(
            &self.loading.trust,
            new,
            comparison,
            &[&self.options[..], &upgrade, &target.arguments()].concat(),
        )
        .await
    }
}
