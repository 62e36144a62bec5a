//! Runs `verify` for one job of `gate` on both versions, unless the cache has the results.
//!
//! A job consists of up to four runs: the base, the change, the upgrade from one to the other, and
//! the base's edited or removed scenarios on the changed manifests. Scenarios that a fault of the
//! base blocks then run again, on repaired copies.

use super::{
    blocked,
    budget::PodBudget,
    digest::digest,
    jobs::GateJob,
    request::GateRequest,
    results::SetResults,
    set::ComparedSet,
    state::DeploymentState,
    uses::JudgedUses,
    verdict_cache::{DockerImages, VerdictCache, is_confirmed_by},
    version::{Side, VersionCheckout},
};
use anyhow::Context as _;
use redis_conformance_manifest::{Place, normalize_path};
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::{
    case::{EVENT_PODS_PER_JOB, order},
    problem::CommandError,
    protocol,
    protocol::{CompareOptions, RunMessage, RunResults, VerifyCommand},
    selection::{EventChoice, RenderedInput, Selection},
};
use redis_conformance_verdicts::{Exit, ScenarioResult, survival::Event};
use std::{fs, hash::Hash, path::Path};
use tempfile::TempPath;
use tokio_util::sync::CancellationToken;

/// The id of the generic guarantee that the upgrade event tests.
const UPGRADE_GUARANTEE: &str = "GEN-9";
/// What three pods of an event take from the budget. Five such events keep one core busy.
const BUDGET_PER_EVENT_JOB: usize = 2;

/// The state that all runs of a comparison share.
pub(super) struct GateRuns<'r> {
    pub(super) versions: &'r [VersionCheckout; 2],
    pub(super) configs: &'r [Config; 2],
    pub(super) request: &'r GateRequest<'r>,
    pub(super) cache: VerdictCache,
    budget: PodBudget,
    docker_images: DockerImages,
}

/// The pods that a run would start at once if it had the machine to itself.
#[derive(Clone, Copy)]
struct PodLoad {
    /// The number of Redis and Sentinel pods, as the budget counts them.
    pods: usize,
    /// How many of these pods count as one towards the `--jobs` flag of `verify`. That flag limits
    /// the pods that run at once, and has nothing to do with a [`GateJob`].
    pods_per_job: usize,
}

/// One execution of a job.
pub(super) struct JobRun<'r> {
    pub(super) runs: &'r GateRuns<'r>,
    pub(super) set: &'r ComparedSet,
    pub(super) job: &'r GateJob,
    /// Interrupts the job. A run that fails cancels this token too.
    pub(super) stop: &'r CancellationToken,
    /// Whether the job is repeated to rule out a race. Then no cached verdict is used.
    pub(super) is_repeat: bool,
    /// Receives the side and the result of each scenario that ends before the job does.
    pub(super) on_scenario: &'r dyn Fn(Side, ScenarioResult),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ManifestForm {
    AsWritten,
    /// A copy in which the run repairs the faults that keep Redis from starting.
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
    load: PodLoad,
}

/// The results of one version, from a run or from the cache. They are empty if it needed no run.
#[derive(Default)]
struct VersionVerdict {
    results: RunResults,
    /// The key under which to cache the results. `None` unless they come from a new run.
    key_to_cache: Option<String>,
}

impl<'r> GateRuns<'r> {
    pub(super) fn new(
        versions: &'r [VersionCheckout; 2],
        configs: &'r [Config; 2],
        request: &'r GateRequest<'r>,
    ) -> Self {
        // Only local runs go side by side. A cluster or a namespace serves one run at a time.
        let budget = PodBudget::new(if request.selection.is_local { request.jobs } else { 1 });

        Self {
            versions,
            configs,
            request,
            cache: VerdictCache::default(),
            budget,
            docker_images: DockerImages::find(),
        }
    }
}

impl JobRun<'_> {
    /// Runs the base, the change and the upgrade concurrently, and then the replaced scenarios.
    ///
    /// # Errors
    /// A run was interrupted, or gave no report.
    pub(super) async fn run(self) -> Result<SetResults, CommandError> {
        let [base, change] = self.runs.versions;
        let (before, after, upgrade) = futures::join!(
            self.run_version(base, ManifestForm::AsWritten),
            self.run_version(change, ManifestForm::AsWritten),
            self.run_upgrade()
        );
        // Cache first, so that the results of one version survive a failure of another run.
        self.cache_if_new(&before, &after);
        self.cache_if_new(&after, &before);

        let mut results = match (before, after, upgrade) {
            (Ok(before), Ok(after), Ok(upgrade)) => SetResults {
                base: before.results,
                change: after.results,
                upgrade,
                replaced: RunResults::default(),
            },
            (before, after, upgrade) => {
                return Err(first_failure([before.err(), after.err(), upgrade.err()]));
            }
        };

        results.replaced = self.run_replaced(&results.base).await?;
        self.repeat_blocked_scenarios(&mut results).await?;
        drop_unchanged_redis(&mut results, self.set);
        Ok(results)
    }

    /// Runs the scenarios that a fault of the base blocks on repaired copies of both versions.
    async fn repeat_blocked_scenarios(&self, results: &mut SetResults) -> Result<(), CommandError> {
        let scenarios = blocked::scenarios_to_repeat(self.set, results);
        if scenarios.is_empty() {
            return Ok(());
        }

        let job = GateJob { scenarios: Some(scenarios), ..self.job.clone() };
        let run = JobRun { job: &job, on_scenario: &|_, _| {}, ..*self };
        let [base, change] = self.runs.versions;
        let (before, after) = futures::join!(
            run.run_version(base, ManifestForm::Repaired),
            run.run_version(change, ManifestForm::Repaired)
        );
        self.cache_if_new(&before, &after);
        self.cache_if_new(&after, &before);

        match (before, after) {
            (Ok(before), Ok(after)) => {
                let repaired = SetResults {
                    base: before.results,
                    change: after.results,
                    ..SetResults::default()
                };
                blocked::adopt_results(self.set, results, repaired);
                Ok(())
            }
            (before, after) => Err(first_failure([before.err(), after.err()])),
        }
    }

    /// Caches the `verdict` of one version if it comes from a new run. The verdict of the `other`
    /// version is used to rule out a race.
    fn cache_if_new(
        &self,
        verdict: &Result<VersionVerdict, CommandError>,
        other: &Result<VersionVerdict, CommandError>,
    ) {
        let Ok(VersionVerdict { results, key_to_cache: Some(key) }) = verdict else { return };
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
        form: ManifestForm,
    ) -> Result<VersionVerdict, CommandError> {
        let Some(state) = &self.set.states[version.side] else {
            return Ok(VersionVerdict::default());
        };
        if self.job.is_only_upgrade() {
            return Ok(VersionVerdict::default());
        }

        let mut options = self.options_with_events(version);
        options.comparison.repairs_copy = form == ManifestForm::Repaired;
        let key_content =
            (&state.name, &state.cache_digest, self.runs.docker_images.ids_for(state));
        let key = self.cache_key(version.side, key_content, &options);
        if let Some(results) = self.cached(&key) {
            for result in &results.scenarios {
                (self.on_scenario)(version.side, result.clone());
            }
            return Ok(VersionVerdict { results, key_to_cache: None });
        }

        let load = self.load_of(state).await;
        let call = VerifyCall { version, state, options: &options, old_manifests: None, load };
        let on_message = |message| self.forward_result(message, version.side);
        let mut results = self.verify(call, on_message).await?;

        for scenario in &mut results.scenarios {
            scenario.system.clone_from(&state.name);
        }
        Ok(VersionVerdict { results, key_to_cache: Some(key) })
    }

    /// Passes the result of a scenario on while its run continues.
    fn forward_result(&self, message: RunMessage, side: Side) {
        if let RunMessage::Scenario(result) = message {
            (self.on_scenario)(side, *result);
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

        let load = self.load_of(old).await;
        let call = VerifyCall {
            version: change,
            state: new,
            options: &options,
            old_manifests: None,
            load,
        };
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

        let event_count = 1;
        let load = load_of_events(new, event_count).await;
        let call =
            VerifyCall { version, state: new, options, old_manifests: Some(&old_path), load };
        let mut results = self.verify(call, |_message| {}).await?;

        hide_temporary_file(&mut results, &old_path);
        for scenario in &mut results.scenarios {
            scenario.system.clone_from(&new.name);
        }
        Ok(results)
    }

    /// Returns the pods that this job needs for one version.
    async fn load_of(&self, state: &DeploymentState) -> PodLoad {
        if self.job.scenarios.is_none() {
            return load_of_events(state, self.job.event_count(state.is_single_pod(None))).await;
        }

        let mut cases = state.cases();
        cases.retain(|case| self.job.runs_case(case));
        // `order` also tells how many pods each scenario counts for. The order is not used here.
        let pods = order(&cases).await.into_iter().map(|(_index, pods)| pods.max(1)).sum();
        PodLoad { pods, pods_per_job: 1 }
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
        // `--jobs` is added later, when the run has its share of the pod budget.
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

    /// Waits for a share of the pod budget, and runs `verify` in a child process.
    async fn verify(
        &self,
        call: VerifyCall<'_>,
        on_message: impl FnMut(RunMessage),
    ) -> Result<RunResults, CommandError> {
        let version = call.version;
        let share = self.runs.budget.take(call.load.pods).await?;
        if self.stop.is_cancelled() {
            return Err(CommandError::interrupted());
        }

        let selection = self.selection(version);
        let arguments = call.arguments(&selection, share.pods);
        let input_file = write_input(call.state, version)?;
        let comparison = CompareOptions {
            rendered_input: input_file.as_deref().map(Path::to_owned),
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
    /// Builds the command line for a run that may start `granted_pods` at once.
    fn arguments(&self, selection: &Selection, granted_pods: usize) -> Vec<String> {
        let mut arguments = self.options.flags.clone();
        arguments.extend(self.state.arguments());
        arguments.extend(self.old_manifests.map(|file| format!("--from={file}")));

        let jobs = if selection.is_local {
            Some((granted_pods / self.load.pods_per_job).max(1))
        } else {
            selection.jobs.map(usize::from)
        };
        if let Some(jobs) = jobs {
            arguments.push(format!("--jobs={jobs}"));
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

async fn load_of_events(state: &DeploymentState, event_count: usize) -> PodLoad {
    let pods = state.rendered.subject.weight().await;
    if state.is_single_pod(None) {
        return PodLoad { pods: pods * event_count, pods_per_job: 1 };
    }

    // Under `--jobs`, `verify` counts `EVENT_PODS_PER_JOB` pods of an event as one, and starts fewer
    // under load. The runs of a gate cannot make room for each other, so the budget is stricter.
    let jobs = pods.div_ceil(EVENT_PODS_PER_JOB) * event_count;
    PodLoad { pods: jobs * BUDGET_PER_EVENT_JOB, pods_per_job: BUDGET_PER_EVENT_JOB }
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
