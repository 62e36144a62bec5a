//! Runs `verify` for one job of `gate` on both versions, unless the cache has the results.
//!
//! A job consists of up to four runs: the change, the upgrade to it, as much of the base as their
//! results need, and the base's edited or removed scenarios on the changed manifests. Scenarios that
//! a fault of the base blocks then run again, on repaired copies.

use super::{
    admission::RunAdmission,
    base_need::{
        CleanScenarios, has_failed, has_only_risks, has_same_tests, is_clean, needs_whole_base_for,
    },
    blocked,
    digest::digest,
    jobs::{GateJob, JobKind},
    request::GateRequest,
    results::SetResults,
    rules::ScenarioKey,
    set::ComparedSet,
    state::DeploymentState,
    uses::JudgedUses,
    verdict_cache::{DockerImages, VerdictCache, is_confirmed_by},
    version::{Side, VersionCheckout},
};
use anyhow::Context as _;
use redis_conformance_manifest::{Place, normalize_path};
use redis_conformance_observation::events::EventNeeds;
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::{
    problem::CommandError,
    protocol,
    protocol::{CompareOptions, RunMessage, RunResults, VerifyCommand},
    selection::{EventChoice, RenderedInput, Selection},
};
use redis_conformance_verdicts::{
    Exit, Outcome, ScenarioResult,
    change::{SkippedTests, WhySkipped},
    survival::Event,
};
use std::{cell::OnceCell, fs, hash::Hash, path::Path};
use tempfile::TempPath;
use tokio::sync::SetOnce;
use tokio_util::sync::CancellationToken;

/// The id of the generic guarantee that the upgrade event tests.
const UPGRADE_GUARANTEE: &str = "GEN-9";

/// The state that all runs of a comparison share.
pub(super) struct GateRuns<'r> {
    pub(super) versions: &'r [VersionCheckout; 2],
    pub(super) configs: &'r [Config; 2],
    pub(super) request: &'r GateRequest<'r>,
    pub(super) cache: VerdictCache,
    admission: RunAdmission,
    docker_images: DockerImages,
}

/// One execution of a job.
#[derive(Clone, Copy)]
pub(super) struct JobRun<'r> {
    pub(super) runs: &'r GateRuns<'r>,
    pub(super) set: &'r ComparedSet,
    pub(super) job: &'r GateJob,
    /// Interrupts the job. A run that fails cancels this token too.
    pub(super) stop: &'r CancellationToken,
    /// Whether the job is repeated to rule out a race. Then no cached verdict is used.
    pub(super) is_repeat: bool,
    /// If the capacity events run beside this job, it learns here whether they need its whole base.
    pub(super) capacity_needs_base: Option<&'r SetOnce<bool>>,
    /// Receives the side and the result of each scenario that ends before the job does.
    pub(super) on_scenario: &'r dyn Fn(Side, ScenarioResult),
}

/// What a run of one version tests.
#[derive(Clone, Copy)]
enum RunScope<'c> {
    Whole,
    /// All scenarios of the job but these.
    Without(&'c CleanScenarios),
    /// The whole job, on a copy in which the run repairs the faults that keep Redis from starting.
    Repaired,
}

/// The input of a run apart from the manifests.
#[derive(Hash)]
struct VerifyOptions {
    flags: Vec<String>,
    comparison: CompareOptions,
}

/// One call of `verify`.
struct VerifyCall<'c> {
    version: &'c VersionCheckout,
    /// The deployment or system to test.
    state: &'c DeploymentState,
    options: &'c VerifyOptions,
    /// The value of `--from`, for an upgrade.
    old_manifests: Option<&'c str>,
}

/// The results of one version, from a run or from the cache. They are empty if it needed no run.
#[derive(Default)]
struct VersionVerdict {
    results: RunResults,
    /// The key under which to cache the results. `None` unless they come from a new run.
    key_to_cache: Option<String>,
    /// The tests whose results are only assumed.
    skipped: Option<SkippedTests>,
}

impl VersionVerdict {
    fn from_cache(results: RunResults) -> Self {
        Self { results, ..Self::default() }
    }
}

impl<'r> GateRuns<'r> {
    pub(super) fn new(
        versions: &'r [VersionCheckout; 2],
        configs: &'r [Config; 2],
        request: &'r GateRequest<'r>,
    ) -> Self {
        let room_folder = versions[Side::Base].repository_top.with_file_name("room");
        Self {
            versions,
            configs,
            request,
            cache: VerdictCache::default(),
            admission: RunAdmission::new(request.room, room_folder),
            docker_images: DockerImages::find(),
        }
    }
}

impl JobRun<'_> {
    /// Runs both versions and the upgrade, and then the replaced scenarios.
    ///
    /// # Errors
    /// A run was interrupted, or gave no report.
    pub(super) async fn run(self) -> Result<SetResults, CommandError> {
        let mut results = if self.job.kind == JobKind::Upgrade {
            Box::pin(self.run_equal_sides()).await?
        } else {
            Box::pin(self.run_sides()).await?
        };

        results.replaced = self.run_replaced(&results.base).await?;
        self.repeat_blocked_scenarios(&mut results).await?;
        drop_unchanged_redis(&mut results, self.set);
        Ok(results)
    }

    /// Runs the upgrade between equal versions. Events run only to show whether what it finds is
    /// new: the rollout for a warning, and all for anything worse.
    async fn run_equal_sides(&self) -> Result<SetResults, CommandError> {
        let upgrade = self.run_upgrade().await?;
        let has_passed = !upgrade.scenarios.is_empty()
            && upgrade.scenarios.iter().all(|result| result.outcome == Outcome::Passed);
        let mut events = Event::ALL.to_vec();
        let is_single_pod = self.set.states.iter().flatten().all(|state| state.is_single_pod(None));
        events.retain(|event| {
            let needs = event.spec().needs;
            needs == EventNeeds::Any || (needs.requires_several_pods() && !is_single_pod)
        });

        let mut results = SetResults::default();
        if has_passed && upgrade.scenarios.iter().all(is_clean) {
            // Without a run, nothing shows that a remark is new.
            results.base.remarks.clone_from(&upgrade.remarks);
        } else {
            let choice =
                if has_passed { EventChoice::One(Event::Rollout) } else { EventChoice::Default };
            events.retain(|event| !choice.includes(*event));
            let job = GateJob { kind: JobKind::Events, events: vec![choice], scenarios: None };
            let run = JobRun { job: &job, ..*self };
            results = Box::pin(run.run_both_versions(RunScope::Whole)).await?;
        }

        if has_passed {
            let mut skipped = SkippedTests::new(WhySkipped::SidesAreEqual);
            skipped.events.extend(events);
            results.skipped.push(skipped);
        }
        Ok(SetResults { upgrade, ..results })
    }

    /// Runs the change and the upgrade, and as much of the base as their results need.
    async fn run_sides(&self) -> Result<SetResults, CommandError> {
        let change = &self.runs.versions[Side::Change];
        // The whole base starts as soon as it is known to be needed.
        let needs_whole_base = CancellationToken::new();
        let change_has_ended = CancellationToken::new();
        if !self.may_leave_out_base() {
            needs_whole_base.cancel();
        }
        let first_to_fail = OnceCell::new();
        let on_scenario = |side: Side, result: ScenarioResult| {
            if has_failed(&result) && !needs_whole_base.is_cancelled() {
                first_to_fail.get_or_init(|| ScenarioKey::of_result(&result));
                needs_whole_base.cancel();
            }
            (self.on_scenario)(side, result);
        };
        let watched = JobRun { on_scenario: &on_scenario, ..*self };

        let run_upgrade = async {
            let upgrade = self.run_upgrade().await;
            if upgrade.as_ref().is_ok_and(|results| !results.scenarios.iter().all(has_only_risks)) {
                needs_whole_base.cancel();
            }
            upgrade
        };
        let run_change = async {
            let (upgrade, after, ()) = futures::join!(
                run_upgrade,
                watched.run_version(change, RunScope::Whole),
                self.await_capacity_events(&needs_whole_base)
            );
            change_has_ended.cancel();
            (upgrade, after)
        };
        let run_whole_base = async {
            tokio::select! {
                biased;
                () = needs_whole_base.cancelled() => {
                    Some(Box::pin(self.run_whole_base(first_to_fail.get())).await)
                }
                () = change_has_ended.cancelled() => None,
            }
        };
        let ((upgrade, after), whole_base) = futures::join!(run_change, run_whole_base);

        let before = match (whole_base, &after, &upgrade) {
            (Some(before), ..) => before,
            (None, Ok(after), Ok(upgrade)) => {
                Box::pin(self.run_needed_base(&after.results, upgrade)).await
            }
            (None, ..) => Err(CommandError::interrupted()),
        };
        match (self.cache_and_combine(before, after), upgrade) {
            (Ok(results), Ok(upgrade)) => Ok(SetResults { upgrade, ..results }),
            (results, upgrade) => Err(first_failure([results.err(), upgrade.err()])),
        }
    }

    /// Waits until the capacity events have ended, or the whole base is known to be needed.
    async fn await_capacity_events(&self, needs_whole_base: &CancellationToken) {
        if let Some(answer) = self.capacity_needs_base
            && needs_whole_base.run_until_cancelled(answer.wait()).await == Some(&true)
        {
            needs_whole_base.cancel();
        }
    }

    /// Whether the base may wait for the results of the change. One that is cached costs nothing.
    fn may_leave_out_base(&self) -> bool {
        // An error at a capacity event is old if the base has it at any event of the other job.
        let has_capacity_events = self.set.rules.is_none()
            && !(self.set.affected_optional_events().is_empty()
                && self.set.required_optional_events().is_empty());
        let may_be_needed_unseen = has_capacity_events && self.capacity_needs_base.is_none();
        if self.is_repeat || may_be_needed_unseen || !has_same_tests(self.set, self.job) {
            return false;
        }

        let base = &self.runs.versions[Side::Base];
        let Some(state) = &self.set.states[Side::Base] else { return false };
        let (_options, key) = self.options_and_key(base, state, RunScope::Whole);
        self.cached(&key).is_none()
    }

    /// With `--fail-fast`, the scenario that has `failed` in the change runs ahead of the others,
    /// because it may end the gate.
    async fn run_whole_base(
        &self,
        failed: Option<&ScenarioKey>,
    ) -> Result<VersionVerdict, CommandError> {
        let base = &self.runs.versions[Side::Base];
        let has_others = self.job.scenarios.as_ref().is_some_and(|all| all.len() > 1);
        if self.runs.request.fail_fast && has_others && failed.is_some() {
            let mut cases = self.set.cases();
            cases.retain(|case| failed == Some(&ScenarioKey::of_case(case)));
            let scenarios = cases.iter().map(|case| case.scenario.fingerprint()).collect();
            let job = GateJob { scenarios: Some(scenarios), ..self.job.clone() };
            let ahead = JobRun { job: &job, ..*self };
            Box::pin(ahead.run_version(base, RunScope::Whole)).await?;
        }
        self.run_version(base, RunScope::Whole).await
    }

    /// Runs the base for the results of the `change` that are not clean.
    async fn run_needed_base(
        &self,
        change: &RunResults,
        upgrade: &RunResults,
    ) -> Result<VersionVerdict, CommandError> {
        let base = &self.runs.versions[Side::Base];
        if !needs_whole_base_for(upgrade, change)
            && let Some(clean) = CleanScenarios::find(self.set, change)
        {
            let mut partial = VersionVerdict::default();
            if !clean.are_all {
                partial = self.run_version(base, RunScope::Without(&clean)).await?;
            }
            if let Some(key) = &partial.key_to_cache {
                self.cache_unless_racy(key, &partial.results, change);
            }
            if let Some(results) = clean.complete(partial.results, change) {
                let skipped = Some(clean.as_skipped());
                return Ok(VersionVerdict { results, key_to_cache: None, skipped });
            }
        }
        self.run_version(base, RunScope::Whole).await
    }

    async fn run_both_versions(&self, scope: RunScope<'_>) -> Result<SetResults, CommandError> {
        let [base, change] = self.runs.versions;
        let (after, before) =
            futures::join!(self.run_version(change, scope), self.run_version(base, scope));
        self.cache_and_combine(before, after)
    }

    /// Caches first, so that the results of one version survive a failure of the other.
    fn cache_and_combine(
        &self,
        before: Result<VersionVerdict, CommandError>,
        after: Result<VersionVerdict, CommandError>,
    ) -> Result<SetResults, CommandError> {
        self.cache_if_new(&before, &after);
        self.cache_if_new(&after, &before);
        match (before, after) {
            (Ok(before), Ok(after)) => Ok(SetResults {
                base: before.results,
                change: after.results,
                skipped: Vec::from_iter(before.skipped),
                ..SetResults::default()
            }),
            (before, after) => Err(first_failure([before.err(), after.err()])),
        }
    }

    /// Runs the scenarios that a fault of the base blocks on repaired copies of both versions.
    async fn repeat_blocked_scenarios(&self, results: &mut SetResults) -> Result<(), CommandError> {
        let scenarios = blocked::scenarios_to_repeat(self.set, results);
        if scenarios.is_empty() {
            return Ok(());
        }

        let job = GateJob { scenarios: Some(scenarios), ..self.job.clone() };
        let run = JobRun { job: &job, on_scenario: &|_, _| {}, ..*self };
        let repaired = Box::pin(run.run_both_versions(RunScope::Repaired)).await?;
        blocked::adopt_results(self.set, results, repaired);
        Ok(())
    }

    /// Caches the `verdict` of one version if it comes from a new run. The verdict of the `other`
    /// version is used to rule out a race.
    fn cache_if_new(
        &self,
        verdict: &Result<VersionVerdict, CommandError>,
        other: &Result<VersionVerdict, CommandError>,
    ) {
        let Ok(VersionVerdict { results, key_to_cache: Some(key), .. }) = verdict else { return };
        match other {
            Ok(other) => self.cache_unless_racy(key, results, &other.results),
            Err(_) => self.cache_unless_racy(key, results, &RunResults::default()),
        }
    }

    /// Caches the results, unless a race may have caused one of them.
    ///
    /// A failure that the `other` version does not share may be bad luck. In the cache, it would
    /// excuse a real regression in the next change.
    fn cache_unless_racy(&self, key: &str, results: &RunResults, other: &RunResults) {
        if self.set.has_time_over_limit(results) {
            return;
        }

        // Timing does not decide the events of a single Redis.
        let mut deployments = self.set.states.iter().flatten();
        let may_race = deployments.any(|state| state.has_guarantees || !state.is_single_pod(None));
        if !may_race || is_confirmed_by(results, other) {
            self.runs.cache.add(key.to_owned(), results);
        }
    }

    /// Runs the job on one version, or takes its results from the cache.
    async fn run_version(
        &self,
        version: &VersionCheckout,
        scope: RunScope<'_>,
    ) -> Result<VersionVerdict, CommandError> {
        let Some(state) = &self.set.states[version.side] else {
            return Ok(VersionVerdict::default());
        };
        if self.job.is_only_upgrade() {
            return Ok(VersionVerdict::default());
        }

        let (options, key) = self.options_and_key(version, state, scope);
        if let Some(results) = self.cached(&key) {
            for result in &results.scenarios {
                (self.on_scenario)(version.side, result.clone());
            }
            return Ok(VersionVerdict::from_cache(results));
        }

        let call = VerifyCall { version, state, options: &options, old_manifests: None };
        let on_message = |message| self.forward_result(message, version.side, state);
        let mut results = self.verify(call, on_message).await?;

        for scenario in &mut results.scenarios {
            scenario.system.clone_from(&state.name);
        }
        Ok(VersionVerdict { results, key_to_cache: Some(key), skipped: None })
    }

    /// Returns the options of a run of one version, and the key of its verdict in the cache.
    fn options_and_key(
        &self,
        version: &VersionCheckout,
        state: &DeploymentState,
        scope: RunScope<'_>,
    ) -> (VerifyOptions, String) {
        let mut options = self.options_with_events(version);
        match scope {
            RunScope::Whole => {}
            RunScope::Without(clean) => options.comparison.left_out.clone_from(&clean.lines),
            RunScope::Repaired => options.comparison.repairs_start = true,
        }

        let content = (&state.name, &state.cache_digest, self.runs.docker_images.ids_for(state));
        let key = self.cache_key(version.side, content, &options);
        (options, key)
    }

    /// Passes the result of a scenario on while its run continues.
    fn forward_result(&self, message: RunMessage, side: Side, state: &DeploymentState) {
        if let RunMessage::Scenario(result) = message {
            (self.on_scenario)(side, ScenarioResult { system: state.name.clone(), ..*result });
        }
    }

    /// Runs the base's scenarios that the change edits or removes. They run in the folder of the
    /// change, and may reach only what the change may. `before` has the results of the base.
    async fn run_replaced(&self, before: &RunResults) -> Result<RunResults, CommandError> {
        let set = self.set;
        let Some(rules) = &set.rules else { return Ok(RunResults::default()) };
        let Some(job_scenarios) = &self.job.scenarios else { return Ok(RunResults::default()) };
        let [Some(old), Some(new)] = &set.states else { return Ok(RunResults::default()) };

        let scenarios = &rules.replaced_scenarios() & job_scenarios;
        if scenarios.is_empty() || before.scenarios.is_empty() {
            return Ok(RunResults::default());
        }
        // If only the scenarios changed, the base has already run them on the same manifests.
        if !set.content_differs() {
            return Ok(before.clone());
        }

        (self.runs.request.progress)(&format!(
            "testing {} with the scenarios that the change edits or removes",
            set.name
        ));
        let [base, change] = self.runs.versions;
        let features = base.features_of(&old.name, &self.runs.configs[Side::Base])?;
        let mut options = self.options_with_events(change);
        options.comparison.scenarios = Some(scenarios);
        options
            .comparison
            .features
            .insert(new.name.clone(), normalize_path(&base.working_folder.join(features)));

        let call =
            VerifyCall { version: change, state: new, options: &options, old_manifests: None };
        let results = self.verify(call, |_message| {}).await?;

        // Without these results, an edit that weakens a scenario would pass unchecked.
        let has_replaced =
            |run: &RunResults| run.scenarios.iter().any(|result| rules.is_of_replaced(result));
        if has_replaced(before) && !has_replaced(&results) {
            return Err(anyhow::anyhow!(
                "the scenarios of the base gave no result on the new manifests of {}",
                set.name
            )
            .into());
        }
        Ok(results)
    }

    /// Applies the changed manifests over the running base, or takes the results from the cache.
    async fn run_upgrade(&self) -> Result<RunResults, CommandError> {
        let [Some(old), Some(new)] = &self.set.states else { return Ok(RunResults::default()) };
        let version = &self.runs.versions[Side::Change];
        let is_selected = self.selection(version).includes_guarantee(UPGRADE_GUARANTEE);
        if !is_selected || !self.job.runs_upgrade(self.set) {
            return Ok(RunResults::default());
        }

        let mut options = self.options(version, &self.selection(version).for_path_events());
        options.flags.extend(["--event".into(), Event::Upgrade.to_string()]);
        // The old manifests already include the base's version of the extra files (`--with`), so
        // `verify` must not add the changed version to them.
        options.comparison.is_old_supplied = true;

        let running_hashes = [old, new].map(|state| state.objects_before_upgrade.hashes());
        let images = [old, new].map(|state| self.runs.docker_images.ids_for(state));
        let key_content =
            (&self.set.name, &old.content_digest, &new.cache_digest, &running_hashes, images);
        let key = self.cache_key(Side::Change, key_content, &options);
        if let Some(results) = self.cached(&key) {
            return Ok(results);
        }

        let results = self.verify_upgrade(old, new, &options).await?;
        self.cache_unless_racy(&key, &results, &RunResults::default());
        Ok(results)
    }

    /// Runs `verify --from` with the objects of the base in a temporary file.
    async fn verify_upgrade(
        &self,
        old: &DeploymentState,
        new: &DeploymentState,
        options: &VerifyOptions,
    ) -> Result<RunResults, CommandError> {
        let version = &self.runs.versions[Side::Change];
        let old_file = write_running_objects(old, version)?;
        let old_path = old_file.display().to_string();

        let call = VerifyCall { version, state: new, options, old_manifests: Some(&old_path) };
        let mut results = self.verify(call, |_message| {}).await?;

        hide_temporary_file(&mut results, &old_path);
        for scenario in &mut results.scenarios {
            scenario.system.clone_from(&new.name);
        }
        Ok(results)
    }

    /// Returns the selection with which `verify` reads one version of the set.
    fn selection(&self, version: &VersionCheckout) -> Selection {
        // `--guarantee` is left out if the job says exactly what to run. A job names scenarios by
        // their fingerprints, because the id of a Rule may differ between the versions.
        let guarantees = if self.is_repeat || self.job.scenarios.is_some() {
            Vec::new()
        } else {
            self.runs.request.selection.guarantees.clone()
        };

        let system_flags =
            self.set.states[version.side].as_ref().and_then(|state| state.system_flags.clone());
        Selection {
            guarantees,
            ..system_flags.unwrap_or_else(|| version.selection(self.runs.request))
        }
    }

    /// Returns the options with an `--event` for each event of the job but the upgrade, which needs
    /// both versions.
    fn options_with_events(&self, version: &VersionCheckout) -> VerifyOptions {
        let mut options = self.options(version, &self.selection(version));
        for event in &self.job.events {
            if *event != EventChoice::One(Event::Upgrade) {
                options.flags.extend(["--event".to_owned(), event.to_string()]);
            }
        }

        if version.side == Side::Base
            && self.job.scenarios.is_none()
            && self.job.runs_event(Event::RestartAtCapacity)
            && let Some(bytes) = self.set.data_size_for_base()
        {
            options.flags.push(format!("--data-size={bytes}"));
        }
        options
    }

    fn options(&self, version: &VersionCheckout, selection: &Selection) -> VerifyOptions {
        let uses = JudgedUses::for_set(self.set, self.runs.configs);
        // `--jobs` is added later, because no verdict depends on it.
        let without_jobs = Selection { jobs: None, ..selection.clone() };
        let mut flags = without_jobs.verify_arguments(self.runs.request.config.as_deref());
        if !uses.are_all_caches {
            flags.push("--all-findings".to_owned());
        }

        let comparison = CompareOptions {
            uses: uses.stated,
            unchanged: self.set.unchanged_redis(),
            releases: version.selected_releases.clone(),
            scenarios: self.job.scenarios.clone(),
            repairs_build: self.set.states[version.side]
                .as_ref()
                .is_some_and(DeploymentState::is_repaired_copy),
            ..CompareOptions::default()
        };
        VerifyOptions { flags, comparison }
    }

    /// Returns the key of a verdict in the cache.
    ///
    /// The key includes the `limits` of the config file, because the failover time of an operator
    /// can decide a verdict. It includes whether the change is trusted, because that decides what
    /// may run.
    fn cache_key(&self, side: Side, content: impl Hash, options: &VerifyOptions) -> String {
        let request = self.runs.request;
        digest((
            content,
            &self.runs.configs[side].limits,
            options,
            request.trust_change,
            request.variables,
        ))
    }

    fn cached(&self, key: &str) -> Option<RunResults> {
        if self.is_repeat { None } else { VerdictCache::read(key) }
    }

    /// Waits for room, and runs `verify` in a child process.
    async fn verify(
        &self,
        call: VerifyCall<'_>,
        on_message: impl FnMut(RunMessage),
    ) -> Result<RunResults, CommandError> {
        let version = call.version;
        let request = self.runs.request;
        let admitted = self.stop.run_until_cancelled(self.runs.admission.admit()).await;
        let share_file = admitted.ok_or_else(CommandError::interrupted)??;

        let selection = self.selection(version);
        let arguments = call.arguments(&selection, request);
        let input_file = write_input(call.state, version)?;
        let comparison = CompareOptions {
            rendered_input: input_file.as_deref().map(Path::to_owned),
            room_share: request.runs_share_room.then(|| share_file.to_path_buf()),
            ..call.options.comparison.clone()
        };
        let child = VerifyCommand {
            request: protocol::RunRequest::Compare(comparison),
            arguments: &arguments,
            working_dir: &version.working_folder,
            trust: &selection.trust,
            shows_log: false,
        };
        let ended = child.run_until(self.stop, on_message).await?;

        let mut results = match ended.results {
            Some((results, _exit_reason)) if !results.interrupted => results,
            // `verify` ended without results although nothing interrupted it, so it has failed.
            None if !self.stop.is_cancelled() && ended.exit != Some(Exit::Interrupted) => {
                self.stop.cancel();
                let when = if version.side == Side::Base { "before" } else { "after" };
                return Err(anyhow::anyhow!(
                    "the manifests could not be tested as they were {when} the change\n{}",
                    ended.explain_failure()
                )
                .into());
            }
            _ => return Err(CommandError::interrupted()),
        };

        // The releases and resources that cannot run are compared without a run.
        results.scenarios.retain(|scenario| !is_of_untested(scenario, version));
        Ok(results)
    }
}

/// A run that fails interrupts the others, so this returns its error and not theirs.
fn first_failure(problems: impl IntoIterator<Item = Option<CommandError>>) -> CommandError {
    let failure = problems.into_iter().flatten().find(|problem| !problem.is_interrupt());
    failure.unwrap_or_else(CommandError::interrupted)
}

impl VerifyCall<'_> {
    fn arguments(&self, selection: &Selection, request: &GateRequest<'_>) -> Vec<String> {
        let mut arguments = self.options.flags.clone();
        arguments.extend(self.state.arguments());
        arguments.extend(self.old_manifests.map(|file| format!("--from={file}")));

        if let Some(jobs) = selection.jobs.map(usize::from) {
            let runs_that_divide_them =
                if request.runs_share_room { 1 } else { request.room.max() };
            arguments.push(format!("--jobs={}", (jobs / runs_that_divide_them).max(1)));
        }

        arguments.extend(["--evidence".to_owned(), selection.evidence.display().to_string()]);
        // The gate applies the limits of both config files itself, when it has both results.
        arguments.push("--no-config-limits".to_owned());
        arguments.push("--".to_owned());
        arguments.extend(names_to_verify(self.state, self.version));
        arguments
    }
}

/// Returns the system or the paths on the command line of a run. From the paths, a run in Docker
/// knows which files it needs.
pub(super) fn names_to_verify(state: &DeploymentState, version: &VersionCheckout) -> Vec<String> {
    if state.has_guarantees {
        return vec![state.name.clone()];
    }
    state.paths.iter().map(|path| version.path_argument(path)).collect()
}

/// Writes the rendered objects that the events run on. Returns `None` for the guarantees of a
/// system.
pub(super) fn write_input(
    state: &DeploymentState,
    version: &VersionCheckout,
) -> Result<Option<TempPath>, CommandError> {
    let Some(candidate) = &state.candidate else { return Ok(None) };
    let file = temporary_file(version, "input", ".json")?;
    RenderedInput::new(candidate.clone(), state.rendered.manifests.as_ref().clone())
        .write(&file)?;
    Ok(Some(file))
}

/// Creates an empty file beside the copies of the versions.
fn temporary_file(version: &VersionCheckout, name: &str, suffix: &str) -> anyhow::Result<TempPath> {
    let folder = version.repository_top.with_file_name("");
    let file = tempfile::Builder::new().prefix(name).suffix(suffix).tempfile_in(folder);
    Ok(file.context("there is no temporary file")?.into_temp_path())
}

/// Writes the objects that an upgrade starts from into a temporary file beside the versions. They
/// are rendered already, with the values of the base.
fn write_running_objects(
    old: &DeploymentState,
    version: &VersionCheckout,
) -> Result<TempPath, CommandError> {
    let file = temporary_file(version, "base", ".yaml")?;
    let root = version.working_folder_as_root();
    fs::write(&file, old.objects_before_upgrade.to_yaml_for_another_run(root)?)
        .context("the old manifests cannot be written")?;
    Ok(file)
}

/// Removes the events of each Redis that the change does not affect. They decide nothing, even if
/// they ran.
fn drop_unchanged_redis(set_results: &mut SetResults, set: &ComparedSet) {
    let unchanged = set.unchanged_redis();
    for results in [&mut set_results.base, &mut set_results.change, &mut set_results.upgrade] {
        results.scenarios.retain(|scenario| {
            scenario.survival.as_ref().is_none_or(|survival| !unchanged.contains(&survival.redis))
        });
    }
}

/// Whether the result is that of an event on a release or resource that cannot run. Such a result
/// has the name of the release in place of a Redis workload, and no container.
fn is_of_untested(result: &ScenarioResult, version: &VersionCheckout) -> bool {
    let Some(survival) = &result.survival else { return false };
    survival.container.is_empty() && version.untested_parts.contains(&survival.redis)
}

/// Rewrites each location that points into `file`, the temporary file of the old manifests. The
/// name and the lines of that file mean nothing to a reader.
fn hide_temporary_file(results: &mut RunResults, file: &str) {
    const SHOWN_NAME: &str = "the base of the change";

    for place in results.scenarios.iter_mut().flat_map(ScenarioResult::places_mut) {
        if place.file.as_os_str() == file {
            *place = Place::of_file(SHOWN_NAME);
        }
    }

    let remarks = results.remarks.iter_mut().map(|remark| &mut remark.text);
    for text in results.scenarios.iter_mut().flat_map(ScenarioResult::texts_mut).chain(remarks) {
        while let Some((before, after)) = text.split_once(file) {
            *text = [before, SHOWN_NAME, without_line_numbers(after)].concat();
        }
    }
}

/// Strips a leading `:line:column` off the text that follows a file name.
fn without_line_numbers(text: &str) -> &str {
    let mut parts = text.split(|letter: char| letter != ':' && !letter.is_ascii_digit());
    let numbers = parts.next().unwrap_or_default().trim_end_matches(':');
    &text[numbers.len()..]
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_verdicts::{
        Verdict,
        finding::Severity,
        survival::{Fate, Survival},
    };

    #[test]
    fn no_result_names_the_temporary_file_of_the_base() {
        let text = "the volume at redis.yaml:23:9 is gone";
        let upgrade = Survival::sample(Event::Upgrade, Fate::Loses, Some(text));
        let Verdict { scenarios, .. } =
            Verdict::of_events([upgrade.with("a", Severity::Error, text)]);
        let remarks = vec![text.to_owned().into()];
        let mut results = RunResults { scenarios, remarks, interrupted: false };

        hide_temporary_file(&mut results, "redis.yaml");
        assert!(!format!("{results:?}").contains("redis.yaml"), "{results:?}");
        let finding = results.into_verdict().findings().remove(0).finding;
        assert_eq!(finding.text, "the volume at the base of the change is gone");
        assert_eq!(finding.place, Some(Place::of_file("the base of the change")));
    }
}
