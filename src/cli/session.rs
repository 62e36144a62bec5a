//! The state of one run of `verify`, `mutate` or `demo`: its evidence folder, progress display,
//! signal handling and target.
//!
//! A command opens a [`RunSession`], runs cases with it, calls `finish` to end the progress
//! display, and calls `close` to clean up the target.

use super::{
    CommandError, panics,
    progress::{cancelled_by_signals, send},
    selection_args::SelectionArgs,
    target,
};
use anyhow::Context as _;
use redis_conformance_base::{root::BaseFolder, time::rfc3339};
use redis_conformance_evidence::{Clock, EvidenceContents};
use redis_conformance_manifest::{LoadOptions, Releases, Remark, RemarkKind, RenderedChart};
use redis_conformance_plan::config_file::Config;
use redis_conformance_report::{RunReport, SystemOrigin, skipped_overlays_remark};
use redis_conformance_scenario::{
    case::{Case, NodeDemand, Provider, Rendered, operators},
    protocol::RunResults,
    run::{
        Executor, KeptScenario, LimitsLookup, OnResult, Runner, ScenarioKeeper, mark_untried,
        shadowing_definition_errors,
    },
    selection::Subjects,
    steps::own::rust_steps,
};
use redis_conformance_verdicts::{
    ScenarioResult, SurvivalLimits, Verdict,
    progress::{Event, Purpose},
};
use std::{collections::BTreeSet, path::Path, sync::Arc, thread::JoinHandle, time::Duration};
use tokio::{
    runtime::{Builder, Runtime},
    sync::mpsc::{UnboundedReceiver, unbounded_channel},
    task::LocalSet,
};
use tokio_util::sync::CancellationToken;

/// A run that has been prepared: its folder can be written and its features are read.
pub(super) struct RunSession {
    pub(super) id: String,
    pub(super) clock: Clock,
    pub(super) subjects: Subjects,
    /// The manifests of each subject, in the order of `subjects.all`.
    pub(super) manifests: Vec<Rendered>,
    pub(super) options: LoadOptions,
    runner: Runner,
    runtime: Runtime,
    /// The thread that displays progress. It is `None` after [`Self::finish`].
    progress: Option<JoinHandle<()>>,
    /// Cancelled by Ctrl-C or another termination signal.
    pub(super) cancel: CancellationToken,
}

impl Executor for RunSession {
    fn execute(&self, purpose: Purpose, cases: &[Case]) -> Vec<ScenarioResult> {
        self.run_cases(purpose, cases)
    }

    fn is_interrupted(&self) -> bool {
        self.interrupted()
    }
}

impl RunSession {
    /// Prepares a run. `show` starts the thread that displays progress. `keep_running` is the flag
    /// `--keep`, and `keeper` decides which failed scenarios stay up.
    ///
    /// # Errors
    /// When evidence cannot be written, a feature cannot be used, or a guarantee is not known.
    pub(super) fn open(
        selection_args: &SelectionArgs,
        config: &Config,
        show: impl FnOnce(&Runtime, UnboundedReceiver<Event>) -> anyhow::Result<JoinHandle<()>>,
        keep_running: bool,
        keeper: ScenarioKeeper,
    ) -> Result<Self, CommandError> {
        Self::open_for_planned_cases(selection_args, config, show, keep_running, keeper, |_| None)
    }

    /// Like [`Self::open`], but the cluster is made no larger than the cases of the run need.
    /// `planned` returns these cases, or `None` if they are not known yet. It is called before the
    /// target starts.
    pub(super) fn open_for_planned_cases(
        selection_args: &SelectionArgs,
        config: &Config,
        show: impl FnOnce(&Runtime, UnboundedReceiver<Event>) -> anyhow::Result<JoinHandle<()>>,
        keep_running: bool,
        keeper: ScenarioKeeper,
        planned: impl FnOnce(&Self) -> Option<Vec<Case>>,
    ) -> Result<Self, CommandError> {
        let config = &Config { real_time: selection_args.place.real_time, ..config.clone() };
        // Interrupted scenarios are torn down in `close`, so that the report need not wait for it.
        let keeper = keeper.with_late_cleanup();
        let (events, receiver) = unbounded_channel();
        let provider =
            target::provider(&selection_args.place, config, keep_running, events.clone())?;

        let clock = Clock::start();
        let (id, store) = selection_args.open_evidence(EvidenceContents::Scenarios, clock)?;
        panics::set_backtrace_folder(store.folder().to_path_buf());

        let runtime =
            Builder::new_multi_thread().enable_all().on_thread_start(panics::claim_thread).build();
        let runtime = runtime.context("the asynchronous runtime does not start")?;
        let progress = show(&runtime, receiver)?;
        let cancel = cancelled_by_signals(&runtime, &events)?;

        let runner = Runner {
            provider,
            room: selection_args.room(),
            room_share: selection_args.room_share.clone(),
            store,
            result_json: redis_conformance_report::scenario_json,
            keeping: keeper,
            events,
            cancel: cancel.clone(),
            // There is no pause before a fault, unless `set_pause_before_fault` asks for one.
            calm: Duration::ZERO,
        };
        let options = selection_args.selection().load_options(config);
        options.charts.register_secrets(runner.store.redactor(), BaseFolder::CURRENT);
        let mut session = Self {
            id,
            clock,
            subjects: Subjects::default(),
            manifests: Vec::new(),
            options,
            runner,
            runtime,
            progress: Some(progress),
            cancel,
        };

        let prepared = session.read_manifests(selection_args, config).and_then(|()| {
            if let Some(cases) = planned(&session) {
                session.announce_demand(&session.demand(&cases));
            }
            session.prepare_target(selection_args)
        });
        if let Err(problem) = prepared {
            // The progress thread uses the session's runtime, so it must end before that is
            // dropped.
            session.finish();
            return Err(problem);
        }

        session.manifests = session
            .subjects
            .all
            .iter()
            .map(|subject| session.wait_for(subject.manifests()))
            .collect();
        Ok(session)
    }

    /// Loads the selected systems. Fails if manifests cannot be read, because no guarantee can then
    /// be tested.
    fn read_manifests(
        &mut self,
        selection_args: &SelectionArgs,
        config: &Config,
    ) -> Result<(), CommandError> {
        let selection = selection_args.selection();
        let sources_folder = self.folder().join("sources");
        let loading = Box::pin(selection.subjects(config, &sources_folder));
        let Some(subjects) = self.wait_for(self.cancel.run_until_cancelled(loading)) else {
            return Err(CommandError::interrupted());
        };
        self.subjects = subjects?;

        for subject in &self.subjects.all {
            // A step that the user defines must not hide a built-in step with the same text.
            let definition_errors =
                shadowing_definition_errors(&subject.system, subject.options.root())
                    .map_err(anyhow::Error::from)?;
            if let Some(error) = definition_errors.into_iter().next() {
                return Err(anyhow::Error::from(error).into());
            }

            // Manifests that kustomize or kubectl refuses do not stop the run, which reports that
            // as a finding.
            if let Err(error) = self.wait_for(subject.manifests())
                && !error.is_a_finding()
            {
                return Err(anyhow::Error::new(error).into());
            }

            subject.register_secrets(self.runner.store.redactor());
            if let Some(Err(error)) = self.wait_for(subject.old_manifests()) {
                return Err(anyhow::Error::new(error)
                    .context("the manifests of --from cannot be read")
                    .into());
            }
        }
        Ok(())
    }

    /// Prepares the part of the target that all cases share. If that fails, it is cleaned up here.
    /// After an interruption, [`Self::close`] cleans it up.
    fn prepare_target(&mut self, selection_args: &SelectionArgs) -> Result<(), CommandError> {
        if self.subjects.all.is_empty() {
            return Ok(());
        }

        let provider = &self.runner.provider;
        let store = &self.runner.store;
        let mut manifest_paths = selection_args.selection().with;
        manifest_paths.extend(selection_args.selection().manifests());
        let prepare = Box::pin(async {
            if !selection_args.place.is_local() {
                for subject in &self.subjects.all {
                    if let Ok((needed, _)) = subject.needed().await {
                        provider.will_apply(&needed.objects);
                    }
                }
            }
            provider.prepare(&self.id, store.folder()).await?;
            // On a real cluster, an operator may create the Redis from a custom resource. This
            // installs such operators, and adds the objects that they create to each subject.
            if !selection_args.place.is_local() {
                for subject in &mut self.subjects.all {
                    *subject = operators::resolve(
                        subject,
                        provider.as_ref(),
                        &manifest_paths,
                        store.redactor(),
                    )
                    .await?;
                }
            }
            anyhow::Ok(())
        });

        let prepared = self.runtime.block_on(self.cancel.run_until_cancelled(prepare));
        let error = match prepared {
            Some(Err(error)) => error,
            // `None` means that the run was interrupted.
            Some(Ok(())) | None => return Ok(()),
        };
        match self.runtime.block_on(provider.finish()) {
            Ok(()) => Err(error.into()),
            Err(cleanup_error) => Err(error.context(format!("{cleanup_error:#}")).into()),
        }
    }

    /// Returns the resources that these cases need of a cluster.
    pub(super) fn demand(&self, cases: &[Case]) -> NodeDemand {
        self.wait_for(NodeDemand::for_cases(cases, self.runner.room.max()))
    }

    /// Tells the provider if a few nodes are enough from here on. With an operator or a step in
    /// Rust it says nothing, because the manifests do not show what these need.
    pub(super) fn announce_demand(&self, demand: &NodeDemand) {
        if demand.fits_few_nodes()
            && rust_steps().is_empty()
            && !self.subjects.all.iter().any(|subject| subject.needs_operator())
        {
            self.provider().needs_few_nodes();
        }
    }

    /// Runs the cases, and returns their results in the same order.
    pub(super) fn run_cases(&self, purpose: Purpose, cases: &[Case]) -> Vec<ScenarioResult> {
        self.run_cases_reporting(purpose, cases, &|_, _| SurvivalLimits::default(), &mut |_, _| {})
    }

    /// Like [`Self::run_cases`], and passes each result to `finished` as it comes. `finished` must
    /// not call [`Self::wait_for`].
    pub(super) fn run_cases_reporting(
        &self,
        purpose: Purpose,
        cases: &[Case],
        limits: LimitsLookup<'_>,
        finished: OnResult<'_>,
    ) -> Vec<ScenarioResult> {
        if self.subjects.all.is_empty() {
            return Vec::new();
        }

        let selected = cases.iter().map(|case| self.display_name(case)).collect();
        let started = Event::RunStarted {
            run_id: self.id.clone(),
            purpose,
            selected,
            jobs: self.runner.room.max(),
        };
        send(&self.runner.events, started);

        let mut results = LocalSet::new()
            .block_on(&self.runtime, self.runner.run_reporting(cases, limits, finished));
        // If the target could not run a guarantee's main scenario, and only a lesser one passed,
        // this marks the guarantee as not proven. `mutate` needs no such mark, because the lesser
        // scenario is enough to notice a mutant.
        if purpose == Purpose::Verify {
            mark_untried(cases, &mut results);
        }
        results
    }

    /// Returns the name of the case's event, or else the id of its guarantee. For Compose, an event
    /// goes by its alias.
    fn display_name(&self, case: &Case) -> String {
        let Some(event) = case.tagged_event() else {
            return case.guarantee.clone();
        };
        match event.alias() {
            Some(alias) if self.wait_for(case.subject.is_of_compose()) => alias.to_owned(),
            _ => event.name().to_owned(),
        }
    }

    /// Sets how long the healthy system runs before a fault, so that viewers see the difference.
    pub(super) fn set_pause_before_fault(&mut self, pause: Duration) {
        self.runner.calm = pause;
    }

    /// Sends an event to the display.
    pub(super) fn emit(&self, event: Event) {
        send(&self.runner.events, event);
    }

    /// Combines the results of the scenarios with the remarks on the whole run.
    pub(super) fn verdict(&self, scenarios: Vec<ScenarioResult>) -> Verdict {
        let of_target = self.provider().remarks().into_iter();
        let remarks = of_target
            .map(|text| {
                self.with_known_kind(RemarkKind::Deviation.remark(self.redactor().text(&text)))
            })
            .chain(self.remarks_with_kinds())
            .collect();
        Verdict { scenarios, remarks, interrupted: self.interrupted(), ..Verdict::default() }
    }

    /// The verdict for a caller that compares it: the scenarios by guarantee, and each remark with
    /// its kind.
    pub(super) fn results(&self, verdict: &Verdict) -> RunResults {
        let scenarios = verdict
            .guarantees()
            .into_iter()
            .flat_map(|guarantee| guarantee.scenarios)
            .cloned()
            .collect();
        let remarks = verdict.remarks.clone();
        RunResults { scenarios, remarks, interrupted: verdict.interrupted }
    }

    /// Gives a redacted remark the kind of the refusal or the replaced image that it reports. These
    /// reach it as plain text, through errors.
    fn with_known_kind(&self, remark: Remark) -> Remark {
        let text = &remark.text;
        let redact = |text: &str| self.redactor().text(text);

        // A refusal says that the manifests were not trusted to use something outside their
        // repository.
        let refusals = self.options.trust.refusals();
        if refusals.iter().any(|refusal| text.contains(refusal) || text.contains(&redact(refusal)))
        {
            return Remark { kind: RemarkKind::Refusal, ..remark };
        }

        let replacement = self
            .provider()
            .replacements()
            .into_iter()
            .find(|replacement| redact(&replacement.remark) == *text);
        let kind = match replacement {
            Some(replacement) if replacement.pull_failed => {
                RemarkKind::FailedPull { image: replacement.image }
            }
            Some(_) => RemarkKind::StandIn,
            None => return remark,
        };
        Remark { kind, ..remark }
    }

    /// Builds the description of the finished run, from which reports are made.
    pub(super) fn run_report(
        &self,
        selection_args: &SelectionArgs,
        config: Option<&Path>,
        took: Duration,
        verdict: Verdict,
    ) -> RunReport {
        RunReport {
            id: self.id.clone(),
            target: selection_args.place.target.clone(),
            version: redis_conformance_base::build::version().into(),
            started: rfc3339(self.clock.began()),
            took,
            strict: false,
            required: Vec::new(),
            // These two hold the arguments of a command that repeats the run.
            chosen_by: selection_args.selection().rerun_arguments(config),
            limited_by: selection_args.selection().guarantee_arguments(),
            unmeasured: None,
            bug: panics::has_panicked(),
            verdict,
        }
    }

    /// Where each system comes from. Call it before the scenarios run: files may change meanwhile.
    pub(super) fn origins(&self, selection_args: &SelectionArgs) -> Vec<SystemOrigin> {
        let selection = selection_args.selection();
        let mut origins = Vec::new();
        for subject in &self.subjects.all {
            let of_system = selection.for_system(&subject.system.name, &subject.config);
            let files = of_system.manifests.iter().chain(of_system.shared_files());
            origins.push(SystemOrigin::new(&subject.system, &subject.options, files));
        }
        origins
    }

    /// The charts that were rendered for the run.
    pub(super) fn charts(&self) -> Vec<RenderedChart> {
        let releases = self.subjects.all.iter().filter_map(|subject| subject.releases());
        releases.flat_map(Releases::charts).collect()
    }

    /// Blocks on a future, using the session's runtime.
    pub(super) fn wait_for<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    /// Returns the redacted remarks on the systems, without duplicates.
    pub(super) fn remarks(&self) -> BTreeSet<String> {
        self.remarks_with_kinds().into_iter().map(|remark| remark.text).collect()
    }

    fn remarks_with_kinds(&self) -> Vec<Remark> {
        let Subjects { all, equivalent_overlays, remarks, .. } = &self.subjects;
        let skipped_overlays = equivalent_overlays
            .iter()
            .filter_map(|(name, overlays)| skipped_overlays_remark(name, overlays));
        let mut remarks: Vec<Remark> = all
            .iter()
            .flat_map(|subject| subject.remarks_with_kinds())
            .chain(skipped_overlays)
            .chain(remarks.iter().cloned())
            .map(|remark| remark.map_text(|text| self.redactor().text(text)))
            .chain(self.failed_pulls().into_iter().map(Remark::from))
            .map(|remark| self.with_known_kind(remark))
            .collect();
        remarks.sort();
        remarks.dedup_by(|one, other| one.text == other.text);
        remarks
    }

    /// Returns a remark for each stand-in that ran because a pull failed. This includes images that
    /// are not in the manifests and were started by a step.
    pub(super) fn failed_pulls(&self) -> Vec<String> {
        let replacements = self.provider().replacements();
        replacements
            .iter()
            .filter(|replacement| replacement.pull_failed)
            .map(|replacement| self.redactor().text(&replacement.remark))
            .collect()
    }

    /// Returns a function that gives the remarks of the run so far, on any thread.
    pub(super) fn remarks_reader(&self) -> impl Fn() -> BTreeSet<String> + Send + Sync + use<> {
        let provider = Arc::clone(&self.runner.provider);
        let subjects = self.subjects.all.clone();
        let initial = self.remarks();
        let redactor = self.redactor().clone();
        move || {
            let later =
                subjects.iter().flat_map(|subject| subject.remarks()).chain(provider.remarks());
            later.map(|remark| redactor.text(&remark)).chain(initial.iter().cloned()).collect()
        }
    }

    pub(super) fn redactor(&self) -> &redis_conformance_base::redact::Redactor {
        self.runner.store.redactor()
    }

    /// Returns the provider of the targets on which cases run.
    pub(super) fn provider(&self) -> &dyn Provider {
        self.runner.provider.as_ref()
    }

    /// Whether the user interrupted the run.
    pub(super) fn interrupted(&self) -> bool {
        self.cancel.is_cancelled()
    }

    /// Takes the scenarios that `--keep` left running, which the caller must tear down. It also
    /// returns the number of failed scenarios that could not be kept, for example because of its
    /// limit.
    pub(super) fn take_kept(&self) -> (Vec<KeptScenario>, usize) {
        (self.runner.keeping.take(), self.runner.keeping.let_go())
    }

    /// Ends the progress display, and returns the run's wall time.
    pub(super) fn finish(&mut self) -> Duration {
        send(&self.runner.events, Event::RunFinished);
        if self.progress.take().is_some_and(|progress| progress.join().is_err()) {
            tracing::debug!("the progress thread panicked, which the panic hook has told");
        }
        self.clock.elapsed()
    }

    /// Cleans up the interrupted scenarios and the part of the target that all cases shared. It
    /// does not wait for background tasks: their targets are down, so the verdict no longer depends
    /// on them.
    ///
    /// # Errors
    /// When something could not be removed.
    pub(super) fn close(self) -> Result<(), CommandError> {
        let scenarios_removed = self.runtime.block_on(self.runner.keeping.clean_up());
        let target_removed = self.runtime.block_on(self.runner.provider.finish());
        self.runtime.shutdown_background();
        Ok(target_removed.and(scenarios_removed)?)
    }

    /// The folder of the run's evidence.
    pub(super) fn folder(&self) -> &Path {
        self.runner.store.folder()
    }
}
