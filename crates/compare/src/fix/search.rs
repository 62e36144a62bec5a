//! Searches for fixes, one finding after the other.
//!
//! Each deployment is first tested as it is. For each of its failures, the rule of that finding
//! proposes a change. The change is then tested on every deployment that reads the edited files,
//! and is kept if the finding is gone and nothing got worse.

use super::{
    outside::{OutsideDeployments, ProposedChange},
    request::{FixRequest, VerifyLimits},
    tree::FileTree,
    trial::FixTrial,
};
use anyhow::Context as _;
use redis_conformance_base::{redact::Redactor, root::BaseFolder};
use redis_conformance_manifest::{
    BuildRepair, Edit, LoadOptions, ManifestError, ManifestSet, Releases,
    compose::STAND_IN_PASSWORD,
    inventory::{DeploymentCandidate, DiscoveredDeployment},
    normalize_path,
};
use redis_conformance_report::{FixReport, NotFixed, VerifiedFix};
use redis_conformance_rules as rules;
use redis_conformance_rules::{guard, guard::AcceptedRepair, push_new};
use redis_conformance_scenario::{problem::CommandError, protocol::CompareOptions};
use redis_conformance_verdicts::{
    Ending, Exit, Reported,
    finding::{Basis, Finding, Fix as Advice},
    survival::Event,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};
use tokio_util::sync::CancellationToken;

/// The most fixes for one deployment. No real one needs so many, but two fixes may undo each other.
const MAX_FIXES: usize = 25;
/// The scratch folders for the files before and after a change.
const OLD_COPY: &str = "old";
const NEW_COPY: &str = "new";

/// The settings of a search. Paths are relative to the user's current folder, and mean the same in
/// each copy.
pub(super) struct FixSearch<'a> {
    pub(super) request: &'a FixRequest<'a>,
    /// The user's current folder.
    pub(super) current_folder: PathBuf,
    /// The folder for the copies.
    pub(super) copies_folder: PathBuf,
    pub(super) load_options: LoadOptions,
    pub(super) outside: OutsideDeployments,
    /// The options that every trial of a deployment passes to `verify`, such as the config file.
    pub(super) path_arguments: Vec<String>,
    /// The arguments of `verify` that test the system's guarantees, if a system was named.
    pub(super) system_arguments: Option<Vec<String>>,
    pub(super) redactor: Redactor,
}

/// A deployment to fix, with its results.
#[derive(Clone)]
pub(super) struct FixTarget {
    candidate: DeploymentCandidate,
    /// Other kustomize overlays that render the same Redis so far, and need no run of their own.
    equivalent_overlays: Vec<DeploymentCandidate>,
    /// The files and folders that the deployment is made from.
    sources: BTreeSet<PathBuf>,
    limits: VerifyLimits,
    /// The reason, if no part of the deployment can run.
    untested_reason: Option<String>,
    /// The results before its findings were fixed. A placeholder until `add_target` has run.
    initial: FixTrial,
    /// The results with the fixes so far. A placeholder until `add_target` has run.
    latest: FixTrial,
}

/// The state of a search.
#[derive(Default)]
struct SearchProgress {
    /// The events of the next trial, or `None` for all. `fix_target` sets this before each change.
    next_events: Option<BTreeSet<Event>>,
    /// The files with the fixes so far.
    tree: FileTree,
    targets: Vec<FixTarget>,
    fixes: Vec<VerifiedFix>,
    /// The changes that were rejected, each with the reason.
    dropped: Vec<NotFixed>,
    /// `None` unless a system was named.
    guarantees: Option<GuaranteeEndings>,
}

/// The exit code and reason of the run of a system's guarantees, before and after the fixes.
struct GuaranteeEndings {
    before: Ending,
    after: Ending,
}

/// The result of repairing the build errors of a deployment.
enum BuildOutcome {
    /// No repair is left to apply. `repaired_error` is the first error that was repaired, if any.
    Finished { repaired_error: Option<String> },
    /// The deployment needs a repair that must not be applied.
    Blocked { reason: String },
}

/// Identifies a finding across runs.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct FindingKey {
    id: String,
    subject: String,
}

/// The state of the work on the findings of one deployment.
struct FixLoopState {
    /// The events that the data must survive.
    required: Vec<Event>,
    /// The work ends when the search has this many fixes.
    max_fixes: usize,
    /// The findings for which no change was applied.
    given_up: BTreeSet<FindingKey>,
    /// The findings that have had their second chance.
    retried: BTreeSet<FindingKey>,
    /// Whether every change is tested with all events. This is turned on after a rollback.
    is_thorough: bool,
}

/// The state after the last trial with all events, to which later changes can be rolled back.
struct FixCheckpoint {
    tree: FileTree,
    targets: Vec<FixTarget>,
    fix_count: usize,
    dropped_count: usize,
    given_up: BTreeSet<FindingKey>,
}

/// A proposed change, with the folders that hold the files before and after it.
struct ChangeUnderTest<'c> {
    /// The index of the deployment that has the failure.
    owner_index: usize,
    failure: &'c Reported,
    edits: &'c [Edit],
    edited_tree: &'c FileTree,
    old_copy: PathBuf,
    new_copy: PathBuf,
}

/// The objects of a deployment before and after a change that has passed the guard.
struct GuardedChange {
    before: ManifestSet,
    after: ManifestSet,
    accepted: AcceptedRepair,
}

/// A change that helped.
#[derive(Default)]
struct ProvenChange {
    /// The new results of the deployments that read the edited files, by their index.
    trials: Vec<(usize, FixTrial)>,
    migration: Vec<String>,
    /// Steps to take once before the rollout.
    preparations: Vec<String>,
}

impl FixSearch<'_> {
    /// Returns the fixed tree and the report. After an interruption they hold the fixes that were
    /// proven until then.
    pub(super) async fn run(
        &self,
        original: &FileTree,
        targets: Vec<FixTarget>,
        cancel: &CancellationToken,
    ) -> Result<(FileTree, FixReport), CommandError> {
        let mut progress = SearchProgress { tree: original.clone(), ..SearchProgress::default() };
        let outcome = cancel
            .run_until_cancelled(Box::pin(self.search(original, targets, &mut progress)))
            .await;
        // An interruption also makes `verify` fail, and that error must not suppress the report.
        if let Some(Err(error)) = outcome
            && !cancel.is_cancelled()
        {
            return Err(error);
        }

        let SearchProgress { tree, targets, fixes, dropped, guarantees, .. } = progress;
        let unfixed: Vec<Reported> =
            targets.iter().flat_map(|target| target.latest.failures(target.required())).collect();
        let dropped = dropped_changes_to_report(dropped, &unfixed);

        let (initial, latest): (Vec<FixTrial>, Vec<FixTrial>) =
            targets.into_iter().map(|target| (target.initial, target.latest)).unzip();
        let mut before = FixTrial::merge(initial);
        let mut after = FixTrial::merge(latest);
        if let Some(endings) = guarantees {
            before.ending = endings.before;
            after.ending = endings.after;
        }
        if cancel.is_cancelled() {
            after.ending = Ending {
                exit: Exit::Interrupted,
                reason: "the report has what was proven until then".into(),
            };
        }

        let results = [(before.verdict, before.ending), (after.verdict, after.ending)];
        let diff = original.diff(&tree, &self.current_folder, &self.redactor);
        let report = FixReport {
            fixes,
            remaining_findings: unfixed,
            reasons_not_fixed: dropped,
            diff,
            results,
            written: Vec::new(),
        };
        Ok((tree, report.redacted(&self.redactor)))
    }

    async fn search(
        &self,
        original: &FileTree,
        targets: Vec<FixTarget>,
        progress: &mut SearchProgress,
    ) -> Result<(), CommandError> {
        // An overlay that the fixes make differ from its equivalent is fixed in the next round.
        let mut pending = targets;
        while !pending.is_empty() {
            let first_new_index = progress.targets.len();
            for target in pending {
                self.add_target(target, progress).await?;
            }
            for index in first_new_index..progress.targets.len() {
                self.fix_target(index, progress).await?;
            }
            pending = self.split_off_diverged_overlays(progress).await?;
        }

        if let Some(arguments) = &self.system_arguments {
            progress.guarantees = Some(self.test_guarantees(arguments, original, progress).await?);
        }
        Ok(())
    }

    /// Tests a deployment as it is, after repairing YAML that `verify` could not even read.
    async fn add_target(
        &self,
        mut target: FixTarget,
        progress: &mut SearchProgress,
    ) -> Result<(), CommandError> {
        self.show(&format!("testing {}", target.candidate.name().trim_start_matches("./")));

        match self.repair_build_errors(&mut target, progress).await? {
            BuildOutcome::Blocked { reason } => {
                target.latest = FixTrial::without_run(Exit::Violated, reason.clone());
                target.initial = target.latest.clone();
                target.untested_reason = Some(reason);
            }
            BuildOutcome::Finished { repaired_error } => {
                target.latest = match target.untested_reason.clone() {
                    Some(reason) => FixTrial::without_run(Exit::Undecided, reason),
                    None => self.verify_with_all_events(&target, &progress.tree).await?,
                };
                target.initial = match repaired_error {
                    Some(error) => FixTrial::without_run(Exit::Unusable, error),
                    None => target.latest.clone(),
                };
            }
        }
        progress.targets.push(target);
        Ok(())
    }

    /// Repairs one build error after the other, until the deployment loads or no repair fits.
    async fn repair_build_errors(
        &self,
        target: &mut FixTarget,
        progress: &mut SearchProgress,
    ) -> Result<BuildOutcome, CommandError> {
        let mut repaired_error = None;
        loop {
            let copy = self.write_copy(&progress.tree, OLD_COPY)?;
            let Err(error) = target.load(&copy, &self.load_options).await else { break };
            let Some(repair) = BuildRepair::for_error(&error, &BaseFolder::at(&copy)) else {
                break;
            };
            // This repair may change the value of a Secret, so the user has to decide on it.
            if repair.is_for_copy_only {
                let change = repair.change;
                let reason = format!("{error}. {change} {}", repair.risk.unwrap_or_default());
                return Ok(BuildOutcome::Blocked { reason });
            }
            let Ok(edited) = progress.tree.edited(&self.current_folder, &repair.edits) else {
                break;
            };

            let finding = target.finding_for_build_error(&error);
            let migration = Vec::from_iter(repair.risk.map(str::to_owned));
            let applied = self.request.may_apply(&migration);
            progress.fixes.push(VerifiedFix {
                finding,
                migration,
                preparations: Vec::new(),
                applied,
            });
            if !applied {
                return Ok(BuildOutcome::Blocked { reason: error.to_string() });
            }

            progress.tree = edited;
            target.untested_reason = None;
            repaired_error.get_or_insert(error.to_string());
        }
        Ok(BuildOutcome::Finished { repaired_error })
    }

    /// Fixes the findings of one deployment.
    ///
    /// To save time, each change is tested only with the events of the open findings, and the last
    /// one with all events. If that shows harm, or a finding is back, the changes since the last
    /// complete trial are rolled back, and each is tested with all events.
    async fn fix_target(
        &self,
        index: usize,
        progress: &mut SearchProgress,
    ) -> Result<(), CommandError> {
        let mut state = FixLoopState::new(&progress.targets[index], progress.fixes.len());
        let mut checkpoint = FixCheckpoint::new(progress, &state);
        loop {
            let trial = &progress.targets[index].latest;
            let open_failures = state.open_failures(trial, progress.fixes.len());
            progress.next_events = state.events_to_test(trial, &open_failures);

            if let Some(failure) = open_failures.into_iter().next() {
                let key = FindingKey::for_finding(&failure.finding);
                if self.try_to_fix(index, failure, progress).await? {
                    state.retry_once(&progress.dropped);
                } else {
                    state.given_up.insert(key);
                }
            } else if trial.is_partial {
                self.show("testing the changes with all events");
                let target = &progress.targets[index];
                let complete = self.verify_with_all_events(target, &progress.tree).await?;
                progress.targets[index].latest = complete;
            } else {
                return Ok(());
            }

            // Only a trial with all events can confirm the changes since the checkpoint.
            if progress.targets[index].latest.is_partial {
                continue;
            }

            if !state.is_thorough
                && let Some(reason) = checkpoint.why_not_improved(index, progress, &state.required)
            {
                self.show(&format!("trying each change with all events, because {reason}"));
                checkpoint.restore(progress, &mut state);
                state.is_thorough = true;
            }
            checkpoint = FixCheckpoint::new(progress, &state);
        }
    }

    /// Tests the change that the failure's rule proposes. Returns whether the change was applied.
    async fn try_to_fix(
        &self,
        index: usize,
        mut failure: Reported,
        progress: &mut SearchProgress,
    ) -> Result<bool, CommandError> {
        let copy = self.write_copy(&progress.tree, OLD_COPY)?;
        let Ok((manifests, releases)) =
            progress.targets[index].load(&copy, &self.load_options).await
        else {
            return Ok(false);
        };
        // The redactor learns the secrets to hide in the report, and the names to leave readable.
        let root = BaseFolder::at(&copy);
        manifests.register_secrets_under(&self.redactor, &root);
        releases.register_secrets(&self.redactor);

        let edits =
            rules::repair(&manifests, &releases, &failure.finding, &root).await.unwrap_or_default();
        let FindingKey { id, subject } = FindingKey::for_finding(&failure.finding);
        let edited = match self.apply_edits(&progress.tree, &edits) {
            Ok(edited) => edited,
            Err(reason) => {
                progress.dropped.push(NotFixed { id, subject, reason, diff: String::new() });
                return Ok(false);
            }
        };

        let tested = self.test_change(index, &failure, &edited, &edits, progress).await?;
        let ProvenChange { trials, migration, preparations } = match tested {
            Ok(proven) => proven,
            Err(reason) => {
                self.show(&format!("the change for {id} is dropped: {reason}"));
                let diff = progress.tree.diff(&edited, &self.current_folder, &self.redactor);
                progress.dropped.push(NotFixed { id, subject, reason, diff });
                return Ok(false);
            }
        };

        // A fix counts as verified only if a run had observed the fault. A finding that was merely
        // predicted from the manifests disappears with any edit that looks right.
        let verified = failure.finding.basis == Basis::Observed;
        let text = failure.finding.fix.take().map_or_default(|fix| fix.text);
        let is_safe_for_data = migration.is_empty();
        failure.finding.fix = Some(Advice { verified, ..Advice::advice(text, is_safe_for_data) });

        let applied = self.request.may_apply(&migration);
        if applied {
            progress.tree = edited;
            for (target_index, trial) in trials {
                progress.targets[target_index].latest = trial;
            }
        }
        progress.fixes.push(VerifiedFix { finding: failure, migration, preparations, applied });
        Ok(applied)
    }

    /// Returns the edited tree, or the reason why the edits cannot be used.
    fn apply_edits(&self, tree: &FileTree, edits: &[Edit]) -> Result<FileTree, String> {
        let edited = tree.edited(&self.current_folder, edits)?;
        // Rendering a Compose file puts this placeholder in the place of each unset password. An
        // edit that has copied it must not reach the user's files.
        if edited.contains_text(STAND_IN_PASSWORD) {
            return Err("it takes a password that the files do not hold".into());
        }
        Ok(edited)
    }

    /// Tests a change on the deployment of the failure, and then on each other one that reads the
    /// edited files. The inner error is the reason why the change must be dropped.
    async fn test_change(
        &self,
        owner_index: usize,
        failure: &Reported,
        edited_tree: &FileTree,
        edits: &[Edit],
        progress: &SearchProgress,
    ) -> Result<Result<ProvenChange, String>, CommandError> {
        self.show(&format!("trying a change for {}", failure.finding.id));
        let old_copy = self.write_copy(&progress.tree, OLD_COPY)?;
        let new_copy = self.write_copy(edited_tree, NEW_COPY)?;
        let change =
            ChangeUnderTest { owner_index, failure, edits, edited_tree, old_copy, new_copy };

        let mut proven = ProvenChange::default();
        if let Err(reason) =
            self.test_on_target(owner_index, &change, progress, &mut proven).await?
        {
            return Ok(Err(reason));
        }
        for (index, target) in progress.targets.iter().enumerate() {
            if index == owner_index || !target.reads_edited_file(edits) {
                continue;
            }
            if let Err(reason) = self.test_on_target(index, &change, progress, &mut proven).await? {
                return Ok(Err(format!("in {}, {reason}", target.candidate.name())));
            }
        }
        Ok(Ok(proven))
    }

    /// Tests a change on one deployment: with the guard, with a trial, and by rolling it out over
    /// existing data. Adds the results to `proven`. The inner error is why the change must be
    /// dropped.
    async fn test_on_target(
        &self,
        index: usize,
        change: &ChangeUnderTest<'_>,
        progress: &SearchProgress,
        proven: &mut ProvenChange,
    ) -> Result<Result<(), String>, CommandError> {
        let target = &progress.targets[index];
        let has_the_failure = index == change.owner_index;
        let guarded = self.apply_guard(target, change).await;
        let GuardedChange { before, after, accepted } = match guarded {
            Ok(guarded) => guarded,
            Err(reason) => return Ok(Err(reason)),
        };

        if has_the_failure {
            let proposed = ProposedChange {
                fixed_finding: &change.failure.finding,
                edits: change.edits,
                files_before: &progress.tree,
                files_after: change.edited_tree,
                objects_before: &before,
                objects_after: &after,
                accepted: &accepted,
            };
            match Box::pin(self.outside.judge(&proposed, &self.request.config)).await? {
                Ok(steps) => proven.migration = steps,
                Err(reason) => return Ok(Err(reason)),
            }
        }

        // Any other deployment is tested with all events.
        let events = if has_the_failure { progress.next_events.as_ref() } else { None };
        let copy = &change.new_copy;
        // The two runs overlap only on the local runtime, and not on a cluster.
        let (trial, rollout) = if self.request.selection.is_local {
            futures::join!(
                self.verify(target, copy, events),
                self.roll_out(target, &before, change)
            )
        } else {
            (self.verify(target, copy, events).await, self.roll_out(target, &before, change).await)
        };

        let trial = match trial {
            Ok(trial) => trial,
            Err(CommandError { error, .. }) => return Ok(Err(format!("{error:#}"))),
        };
        let objection = if has_the_failure {
            target.latest.why_not_improved(&trial, change.failure, target.required())
        } else {
            target.latest.harm(&trial)
        };
        if let Some(objection) = objection {
            return Ok(Err(objection));
        }

        let rollout_steps = rollout?
            .limited_to_workloads(&accepted.workloads)
            .migration_steps(&change.failure.finding);
        proven.add_steps(accepted, rollout_steps);
        proven.trials.push((index, trial));
        Ok(Ok(()))
    }

    /// Renders a deployment before and after a change, and lets the guard compare the objects.
    async fn apply_guard(
        &self,
        target: &FixTarget,
        change: &ChangeUnderTest<'_>,
    ) -> Result<GuardedChange, String> {
        let old = target.load(&change.old_copy, &self.load_options).await;
        let new = target.load(&change.new_copy, &self.load_options).await;
        if let Some(reason) = &target.untested_reason {
            return Err(reason.clone());
        }

        let (before, releases) = old.map_err(|error| error.to_string())?;
        // A reason or a step may quote a deployment that has no finding of its own.
        before.register_secrets_under(&self.redactor, &BaseFolder::at(&change.old_copy));
        releases.register_secrets(&self.redactor);
        let (after, _) = new.map_err(|error| error.to_string())?;
        let accepted = guard::judge(&before, &after, &change.failure.finding.subject)?;
        Ok(GuardedChange { before, after, accepted })
    }

    /// Returns a new target for each overlay that gave the same Redis as another one before the
    /// fixes, and gives a different Redis now.
    async fn split_off_diverged_overlays(
        &self,
        progress: &mut SearchProgress,
    ) -> Result<Vec<FixTarget>, CommandError> {
        let load_options = self.load_options.rooted_at(&self.write_copy(&progress.tree, OLD_COPY)?);
        let mut diverged = Vec::new();
        for target in
            progress.targets.iter_mut().filter(|target| !target.equivalent_overlays.is_empty())
        {
            let deployment = target.candidate.load(&load_options).await;
            for candidate in std::mem::take(&mut target.equivalent_overlays) {
                if candidate.load(&load_options).await.has_same_redis(&deployment) {
                    target.equivalent_overlays.push(candidate);
                } else {
                    diverged.push(FixTarget {
                        candidate,
                        equivalent_overlays: Vec::new(),
                        ..target.clone()
                    });
                }
            }
        }
        Ok(diverged)
    }

    /// Runs the guarantees of a system on the original files and on the fixed ones.
    async fn test_guarantees(
        &self,
        arguments: &[String],
        original: &FileTree,
        progress: &SearchProgress,
    ) -> Result<GuaranteeEndings, CommandError> {
        self.show("testing the guarantees");
        let trust = &self.load_options.trust;
        let options = CompareOptions { tries_connections: true, ..CompareOptions::default() };

        let initial = progress.targets.iter().map(|target| target.initial.clone()).collect();
        let initial_ending = FixTrial::merge(initial).ending;
        // If the original manifests are unusable, no guarantee can run on them.
        let before = if initial_ending.exit == Exit::Unusable {
            initial_ending
        } else {
            let copy = self.write_copy(original, OLD_COPY)?;
            FixTrial::run(trust, &copy, options.clone(), arguments).await?.ending
        };

        let after = if progress.fixes.iter().any(|fix| fix.applied) {
            let copy = self.write_copy(&progress.tree, NEW_COPY)?;
            FixTrial::run(trust, &copy, options, arguments).await?.ending
        } else {
            before.clone()
        };
        Ok(GuaranteeEndings { before, after })
    }

    async fn verify_with_all_events(
        &self,
        target: &FixTarget,
        tree: &FileTree,
    ) -> Result<FixTrial, CommandError> {
        let copy = self.write_copy(tree, OLD_COPY)?;
        self.verify(target, &copy, None).await
    }

    /// Runs `verify` in `folder` with these `events`, or for `None` with all selected events.
    async fn verify(
        &self,
        target: &FixTarget,
        folder: &Path,
        events: Option<&BTreeSet<Event>>,
    ) -> Result<FixTrial, CommandError> {
        let event_flags: Vec<String> = match events {
            Some(events) => events.iter().map(|event| format!("--event={event}")).collect(),
            None => self.request.events.iter().map(|event| format!("--event={event}")).collect(),
        };
        let arguments = [
            self.path_arguments.clone(),
            target.limits.arguments(),
            event_flags,
            target.arguments(),
        ]
        .concat();

        let trial =
            FixTrial::run(&self.load_options.trust, folder, CompareOptions::default(), &arguments)
                .await?;
        Ok(FixTrial { is_partial: events.is_some(), ..trial })
    }

    /// Tests the upgrade from `old_objects` to the manifests after a change, with data in Redis.
    /// The old manifests are rendered already, with their own values.
    async fn roll_out(
        &self,
        target: &FixTarget,
        old_objects: &ManifestSet,
        change: &ChangeUnderTest<'_>,
    ) -> Result<FixTrial, CommandError> {
        let old_file = self.copies_folder.join("old.yaml");
        let old_root = BaseFolder::at(&change.old_copy);
        std::fs::write(&old_file, old_objects.to_yaml_for_another_run(&old_root)?)
            .context("the old manifests cannot be written")?;

        let upgrade =
            ["--event=upgrade".into(), format!("--from={}", normalize_path(&old_file).display())];
        let arguments = [&self.path_arguments[..], &upgrade, &target.arguments()].concat();
        let comparison = CompareOptions {
            // `old_file` already holds the old version of the objects that `--with` adds.
            is_old_supplied: !target.candidate.supporting_files.is_empty(),
            ..CompareOptions::default()
        };
        FixTrial::run(&self.load_options.trust, &change.new_copy, comparison, &arguments).await
    }

    /// Writes a tree into the scratch folder `name`, and returns the copy of the current folder.
    fn write_copy(&self, tree: &FileTree, name: &str) -> Result<PathBuf, CommandError> {
        Ok(tree.copy_to(&self.copies_folder.join(name), &self.current_folder)?)
    }

    fn show(&self, message: &str) {
        (self.request.progress)(&self.redactor.message(message));
    }
}

impl FixTarget {
    pub(super) fn new(
        deployment: &DiscoveredDeployment,
        request: &FixRequest<'_>,
        options: &LoadOptions,
    ) -> Self {
        let paths: Vec<&Path> = deployment
            .equivalent_overlays
            .iter()
            .chain([&deployment.candidate])
            .map(DeploymentCandidate::path)
            .collect();
        // Nothing can run if the only Redis is in a release that cannot be tested.
        let first_untested = match &deployment.loaded {
            Ok((_, releases)) if deployment.redis.is_empty() => releases.untested.first(),
            _ => None,
        };

        Self {
            candidate: deployment.candidate.clone(),
            equivalent_overlays: deployment.equivalent_overlays.clone(),
            sources: deployment.sources(options),
            limits: request.limits_for(&paths),
            untested_reason: first_untested.map(|untested| {
                format!("{} was not tested: {}", untested.subject, untested.reason)
            }),
            initial: FixTrial::without_run(Exit::Undecided, String::new()),
            latest: FixTrial::without_run(Exit::Undecided, String::new()),
        }
    }

    fn required(&self) -> &[Event] {
        &self.limits.required
    }

    /// Returns the arguments that name this deployment to `verify`.
    fn arguments(&self) -> Vec<String> {
        let DeploymentCandidate { supporting_files: with, paths, .. } = &self.candidate;
        let with_flags = with.iter().map(|file| format!("--with={}", path_argument(file)));
        with_flags.chain(paths.iter().map(|path| path_argument(path))).collect()
    }

    fn reads_edited_file(&self, edits: &[Edit]) -> bool {
        edits.iter().filter_map(Edit::file).any(|file| {
            normalize_path(file).ancestors().any(|ancestor| self.sources.contains(ancestor))
        })
    }

    /// Renders the deployment from the copy in `folder`.
    async fn load(
        &self,
        folder: &Path,
        options: &LoadOptions,
    ) -> Result<(ManifestSet, Releases), ManifestError> {
        self.candidate.load(&options.rooted_at(folder)).await.loaded
    }

    fn finding_for_build_error(&self, error: &ManifestError) -> Reported {
        let file = error.place().file.display().to_string();
        let finding = rules::failed_start(file, error.to_string(), Some(error.place()));
        let last_path = self.arguments().pop().unwrap_or_default();
        Reported::new(finding, &last_path, None)
    }
}

impl FindingKey {
    fn for_finding(finding: &Finding) -> Self {
        Self { id: finding.id.clone(), subject: finding.subject.clone() }
    }

    fn for_dropped(change: &NotFixed) -> Self {
        Self { id: change.id.clone(), subject: change.subject.clone() }
    }
}

impl FixLoopState {
    fn new(target: &FixTarget, fix_count: usize) -> Self {
        Self {
            required: target.required().to_vec(),
            max_fixes: fix_count + MAX_FIXES,
            given_up: BTreeSet::new(),
            retried: BTreeSet::new(),
            is_thorough: false,
        }
    }

    /// Returns the failures for which a change is still to be tried.
    fn open_failures(&self, trial: &FixTrial, fix_count: usize) -> Vec<Reported> {
        if fix_count >= self.max_fixes {
            return Vec::new();
        }
        let mut open = trial.failures(&self.required);
        open.retain(|failure| !self.given_up.contains(&FindingKey::for_finding(&failure.finding)));
        open
    }

    /// Returns the events with which to test the next change; `None` for all.
    fn events_to_test(&self, trial: &FixTrial, open: &[Reported]) -> Option<BTreeSet<Event>> {
        if self.is_thorough || open.len() <= 1 {
            return None;
        }
        trial.events_showing(open, &self.required)
    }

    /// Reopens each finding whose change was tested and dropped, but only once. That change may
    /// have failed because of the fault that the latest fix has removed.
    fn retry_once(&mut self, dropped: &[NotFixed]) {
        // A change without a diff could not be applied, and so was never tested.
        for change in dropped.iter().filter(|change| !change.diff.is_empty()) {
            let key = FindingKey::for_dropped(change);
            let is_first_retry = self.retried.insert(key.clone());
            if is_first_retry {
                self.given_up.remove(&key);
            }
        }
    }
}

impl FixCheckpoint {
    fn new(progress: &SearchProgress, state: &FixLoopState) -> Self {
        Self {
            tree: progress.tree.clone(),
            targets: progress.targets.clone(),
            fix_count: progress.fixes.len(),
            dropped_count: progress.dropped.len(),
            given_up: state.given_up.clone(),
        }
    }

    /// Returns why the fixes that were applied since this checkpoint are no improvement for the
    /// deployment at `index`, or `None` if they hold.
    fn why_not_improved(
        &self,
        index: usize,
        progress: &SearchProgress,
        required: &[Event],
    ) -> Option<String> {
        let before = &self.targets[index].latest;
        let after = &progress.targets[index].latest;
        progress.fixes[self.fix_count..]
            .iter()
            .filter(|fix| fix.applied)
            .find_map(|fix| before.why_not_improved(after, &fix.finding, required))
    }

    fn restore(self, progress: &mut SearchProgress, state: &mut FixLoopState) {
        progress.tree = self.tree;
        progress.targets = self.targets;
        progress.fixes.truncate(self.fix_count);
        progress.dropped.truncate(self.dropped_count);
        state.given_up = self.given_up;
        state.retried.clear();
    }
}

impl ProvenChange {
    /// Adds the steps that the guard has found for one deployment, and those that its rollout has
    /// shown to be needed.
    fn add_steps(&mut self, accepted: AcceptedRepair, rollout_steps: Vec<String>) {
        // A rollout that lost data has the more exact steps.
        let data_steps =
            if rollout_steps.is_empty() { accepted.initial_data_changes } else { rollout_steps };
        for step in accepted.risks.into_iter().chain(data_steps) {
            push_new(&mut self.migration, step);
        }
        for step in accepted.preparations {
            push_new(&mut self.preparations, step);
        }
    }
}

/// Keeps the dropped changes whose finding is still `unfixed`, and each reason only once.
fn dropped_changes_to_report(mut dropped: Vec<NotFixed>, unfixed: &[Reported]) -> Vec<NotFixed> {
    let unfixed: BTreeSet<FindingKey> =
        unfixed.iter().map(|reported| FindingKey::for_finding(&reported.finding)).collect();
    let mut seen = BTreeSet::new();
    dropped.retain(|change| {
        let key = FindingKey::for_dropped(change);
        unfixed.contains(&key) && seen.insert((key, change.reason.clone()))
    });
    dropped
}

/// Writes a path as an argument of `verify`. A relative one starts with `./`.
fn path_argument(path: &Path) -> String {
    Path::new(".").join(path).components().collect::<PathBuf>().display().to_string()
}
