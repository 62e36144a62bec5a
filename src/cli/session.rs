//! A run within the node: evidence, progress and signals around the executor.

use super::{
    Problem, panics,
    progress::{cancelled_by_signals, send},
    target,
    what::What,
};
use crate::{
    base::{host::pods::POLLED_LIMITS, root::Root, time::rfc3339},
    config_file::Config,
    manifest::LoadOptions,
    report::{
        Event, Origin, Purpose, Run,
        evidence::{Clock, Contents},
        same_redis,
    },
    scenario::{
        case::{Case, Demand, Provider, Rendered, operators},
        protocol::{Remark, RemarkKind, Results},
        run::{
            Executor, Keeping, Kept, LimitsOf, OnResult, Runner, hiding_definitions, mark_untried,
        },
        selection::Subjects,
        steps::own::rust_steps,
    },
    verdicts::{Limits, ScenarioResult, Verdict},
};
use anyhow::Context as _;
use std::{collections::BTreeSet, path::Path, sync::Arc, thread::JoinHandle, time::Duration};
use tokio::{
    runtime::{Builder, Runtime},
    sync::mpsc::{UnboundedReceiver, unbounded_channel},
    task::LocalSet,
};
use tokio_util::sync::CancellationToken;

/// A run that has been prepared: its folder can be written and its features are read.
pub(super) struct Session {
    pub(super) id: String,
    pub(super) clock: Clock,
    pub(super) subjects: Subjects,
    /// The manifests of each subject.
    pub(super) manifests: Vec<Rendered>,
    pub(super) options: LoadOptions,
    runner: Runner,
    runtime: Runtime,
    progress: Option<JoinHandle<()>>,
    /// Cancelled when the user wants the end: by Ctrl-C, or another signal that asks for it.
    pub(super) cancel: CancellationToken,
}

impl Executor for Session {
    fn execute(&self, purpose: Purpose, cases: &[Case]) -> Vec<ScenarioResult> {
        self.try_cases(purpose, cases)
    }

    fn is_interrupted(&self) -> bool {
        self.interrupted()
    }
}

impl Session {
    /// Prepares a run.
    ///
    /// # Errors
    /// When evidence cannot be written, a feature cannot be used, or a guarantee is not known.
    pub(super) fn open(
        what: &What,
        config: &Config,
        show: impl FnOnce(&Runtime, UnboundedReceiver<Event>) -> anyhow::Result<JoinHandle<()>>,
        keep: bool,
        keeping: Keeping,
    ) -> Result<Self, Problem> {
        Self::open_for(what, config, show, keep, keeping, |_| None)
    }

    /// The same for a run whose cases are known, which gets no larger cluster than they need.
    /// `planned` is called before the target starts.
    pub(super) fn open_for(
        what: &What,
        config: &Config,
        show: impl FnOnce(&Runtime, UnboundedReceiver<Event>) -> anyhow::Result<JoinHandle<()>>,
        keep: bool,
        keeping: Keeping,
        planned: impl FnOnce(&Self) -> Option<Vec<Case>>,
    ) -> Result<Self, Problem> {
        let config = &Config { real_time: what.place.real_time, ..config.clone() };
        let keeping = keeping.with_late_cleanup();
        let (events, receiver) = unbounded_channel();
        let provider = target::provider(&what.place, config, keep, events.clone())?;
        let clock = Clock::start();
        let (id, store) = what.open_evidence(Contents::Scenarios, clock)?;
        panics::keep_in(store.folder().to_path_buf());
        let runtime =
            Builder::new_multi_thread().enable_all().on_thread_start(panics::claim_thread).build();
        let runtime = runtime.context("the asynchronous runtime does not start")?;
        let progress = show(&runtime, receiver)?;
        let cancel = cancelled_by_signals(&runtime, &events)?;
        let runner = Runner {
            provider,
            jobs: what.jobs(),
            store,
            keeping,
            events,
            cancel: cancel.clone(),
            calm: Duration::ZERO,
        };
        let options = what.selection().load_options(config);
        options.charts.teach_secrets(runner.store.redactor(), Root::CURRENT);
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
        let prepared = session.read_manifests(what, config).and_then(|()| {
            if let Some(cases) = planned(&session) {
                session.announce(&session.demand(&cases));
            }
            session.prepare(what)
        });
        if let Err(problem) = prepared {
            // The progress thread uses the runtime, which ends with the session.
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

    /// Ends the run before anything starts if manifests cannot be read: no guarantee can then be
    /// tested.
    fn read_manifests(&mut self, what: &What, config: &Config) -> Result<(), Problem> {
        let (selection, spare) = (what.selection(), self.folder().join("sources"));
        let subjects = self.wait_for(
            self.cancel.run_until_cancelled(Box::pin(selection.subjects(config, &spare))),
        );
        self.subjects = subjects.ok_or_else(Problem::interrupted)??;
        for subject in &self.subjects.all {
            if let Some(error) = hiding_definitions(&subject.system, subject.options.root())
                .map_err(anyhow::Error::from)?
                .into_iter()
                .next()
            {
                return Err(anyhow::Error::from(error).into());
            }
            if let Err(error) = self.wait_for(subject.manifests())
                && !error.is_a_finding()
            {
                return Err(anyhow::Error::new(error).into());
            }
            subject.teach_secrets(self.runner.store.redactor());
            if let Some(Err(error)) = self.wait_for(subject.old()) {
                return Err(anyhow::Error::new(error)
                    .context("the manifests of --from cannot be read")
                    .into());
            }
        }
        Ok(())
    }

    /// Gets ready what all cases share; what is there of it when that fails, or is interrupted, is
    /// taken back.
    fn prepare(&mut self, what: &What) -> Result<(), Problem> {
        if self.subjects.all.is_empty() {
            return Ok(());
        }
        let provider = &self.runner.provider;
        let (store, trees) = (
            &self.runner.store,
            Vec::from_iter(what.selection().with.into_iter().chain(what.selection().manifests())),
        );
        let prepare = Box::pin(async {
            provider.prepare(&self.id, store.folder()).await?;
            for subject in self.subjects.all.iter_mut().filter(|_| !what.place.is_local()) {
                *subject = operators::resolve(subject, provider.as_ref(), &trees, store.redactor())
                    .await?;
            }
            anyhow::Ok(())
        });
        let prepared =
            self.runtime.block_on(self.cancel.run_until_cancelled(prepare)).unwrap_or(Ok(()));
        prepared.map_err(|error| match self.runtime.block_on(provider.finish()) {
            Ok(()) => error.into(),
            Err(left) => error.context(format!("{left:#}")).into(),
        })
    }

    /// What these cases need of a cluster.
    pub(super) fn demand(&self, cases: &[Case]) -> Demand {
        self.wait_for(Demand::of(cases, self.runner.jobs))
    }

    /// Tells the provider if a few nodes are enough from here on. The files do not show what an
    /// operator or a step in Rust needs.
    pub(super) fn announce(&self, demand: &Demand) {
        if demand.fits_few_nodes()
            && rust_steps().is_empty()
            && !self.subjects.all.iter().any(|subject| subject.needs_operator())
        {
            self.provider().needs_few_nodes();
        }
    }

    /// Tries the cases, and gives their results in the same order.
    pub(super) fn try_cases(&self, purpose: Purpose, cases: &[Case]) -> Vec<ScenarioResult> {
        self.try_cases_reporting(purpose, cases, &|_, _| Limits::default(), &mut |_, _| {})
    }

    /// The same, and passes each result to `finished` as it comes. It must not call
    /// [`Self::wait_for`].
    pub(super) fn try_cases_reporting(
        &self,
        purpose: Purpose,
        cases: &[Case],
        limits: LimitsOf<'_>,
        finished: OnResult<'_>,
    ) -> Vec<ScenarioResult> {
        if self.subjects.all.is_empty() {
            return Vec::new();
        }
        let name = |case: &Case| match case.tagged_event() {
            Some(event) => event
                .alias()
                .filter(|_| self.wait_for(case.subject.is_of_compose()))
                .unwrap_or(event.name())
                .to_owned(),
            None => case.guarantee.clone(),
        };
        let selected = cases.iter().map(name).collect();
        let started = Event::RunStarted {
            run_id: self.id.clone(),
            purpose,
            selected,
            jobs: self.runner.jobs,
        };
        send(&self.runner.events, started);
        let mut results = LocalSet::new()
            .block_on(&self.runtime, self.runner.run_reporting(cases, limits, finished));
        // A side check can kill a mutant.
        if purpose == Purpose::Verify {
            mark_untried(cases, &mut results);
        }
        results
    }

    /// Lets everything go on for a moment before something is broken, so that viewers see the
    /// difference.
    pub(super) fn take_time(&mut self, calm: Duration) {
        self.runner.calm = calm;
    }

    /// Sends an event to the display.
    pub(super) fn emit(&self, event: Event) {
        send(&self.runner.events, event);
    }

    /// What the scenarios came to, with what the reader must know of the run as a whole.
    pub(super) fn verdict(&self, scenarios: Vec<ScenarioResult>) -> Verdict {
        let remarks = self
            .provider()
            .remarks()
            .iter()
            .map(|remark| self.runner.store.redactor().text(remark))
            .chain(self.remarks())
            .collect();
        Verdict { scenarios, remarks, interrupted: self.interrupted(), ..Verdict::default() }
    }

    /// The verdict for a caller that compares it: the scenarios by guarantee, and each remark with
    /// its kind.
    pub(super) fn results(&self, verdict: &Verdict) -> Results {
        let scenarios = verdict
            .guarantees()
            .into_iter()
            .flat_map(|guarantee| guarantee.scenarios)
            .cloned()
            .collect();
        let remarks = verdict
            .remarks
            .iter()
            .map(|text| Remark { text: text.clone(), kind: self.kind_of(text) })
            .collect();
        Results { scenarios, remarks, interrupted: verdict.interrupted }
    }

    /// Released types carry remarks as text, so each source keeps those that it gave.
    fn kind_of(&self, remark: &str) -> RemarkKind {
        let shown = |text: &str| self.redactor().text(text);
        if self
            .options
            .trust
            .refusals()
            .iter()
            .any(|refusal| remark.contains(refusal) || remark.contains(&shown(refusal)))
        {
            return RemarkKind::Refusal;
        }
        if let Some(replacement) =
            self.provider().replacements().into_iter().find(|one| shown(&one.remark) == remark)
        {
            return if replacement.pull_failed {
                RemarkKind::FailedPull { image: replacement.image }
            } else {
                RemarkKind::StandIn
            };
        }
        if remark == POLLED_LIMITS { RemarkKind::StandIn } else { RemarkKind::Note }
    }

    /// The run with all that a report says of it.
    pub(super) fn run(
        &self,
        what: &What,
        config: Option<&Path>,
        took: Duration,
        verdict: Verdict,
    ) -> Run {
        Run {
            id: self.id.clone(),
            target: what.place.target.clone(),
            version: crate::base::build::VERSION.into(),
            started: rfc3339(self.clock.began()),
            took,
            strict: false,
            required: Vec::new(),
            chosen_by: what.selection().chosen_by(config),
            limited_by: what.selection().limited_by(),
            unmeasured: None,
            bug: panics::any(),
            verdict,
        }
    }

    /// Where each system comes from. Call it before the scenarios run: files may change meanwhile.
    pub(super) fn origins(&self, what: &What) -> Vec<Origin> {
        let selection = what.selection();
        let origins = self.subjects.all.iter().map(|subject| {
            let own = selection.of_system(&subject.system.name, &subject.config);
            Origin::of(
                &subject.system,
                &subject.options,
                own.manifests.iter().chain(own.shared_files()),
            )
        });
        origins.collect()
    }

    /// Waits for what must be known before cases are tried.
    pub(super) fn wait_for<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    /// What the reader must know of the systems as a whole; once, however many it is true of.
    pub(super) fn remarks(&self) -> BTreeSet<String> {
        let Subjects { all, same, remarks, .. } = &self.subjects;
        let same = same.iter().filter_map(|(name, same)| same_redis(name, same));
        all.iter()
            .flat_map(|subject| subject.remarks())
            .chain(same)
            .chain(remarks.iter().cloned())
            .map(|remark| self.runner.store.redactor().text(&remark))
            .chain(self.failed_pulls())
            .collect()
    }

    /// A remark for each stand-in that ran because a pull failed, also if a step started it beside
    /// the manifests.
    pub(super) fn failed_pulls(&self) -> Vec<String> {
        let replacements = self.provider().replacements();
        replacements
            .iter()
            .filter(|one| one.pull_failed)
            .map(|one| self.redactor().text(&one.remark))
            .collect()
    }

    /// Gives the remarks of the run so far, on any thread.
    pub(super) fn remarks_so_far(&self) -> impl Fn() -> BTreeSet<String> + Send + Sync + use<> {
        let (provider, subjects) = (Arc::clone(&self.runner.provider), self.subjects.all.clone());
        let (first, redactor) = (self.remarks(), self.redactor().clone());
        move || {
            let later =
                subjects.iter().flat_map(|subject| subject.remarks()).chain(provider.remarks());
            later.map(|remark| redactor.text(&remark)).chain(first.iter().cloned()).collect()
        }
    }

    pub(super) fn redactor(&self) -> &crate::base::redact::Redactor {
        self.runner.store.redactor()
    }

    /// Where cases run.
    pub(super) fn provider(&self) -> &dyn Provider {
        self.runner.provider.as_ref()
    }

    /// Whether the user interrupted the run.
    pub(super) fn interrupted(&self) -> bool {
        self.cancel.is_cancelled()
    }

    /// What stays up, and how many scenarios that did not hold were taken down for want of room.
    pub(super) fn kept(&self) -> (Vec<Kept>, usize) {
        (self.runner.keeping.take(), self.runner.keeping.let_go())
    }

    /// Takes the progress from the terminal; the run's wall time.
    pub(super) fn finish(&mut self) -> Duration {
        send(&self.runner.events, Event::RunFinished);
        if self.progress.take().is_some_and(|progress| progress.join().is_err()) {
            tracing::debug!("the progress thread panicked, which the panic hook has told");
        }
        self.clock.elapsed()
    }

    /// Takes back what all cases shared, and ends what runs in the background: tasks of targets
    /// that are down; nothing of the verdict depends on them any more.
    ///
    /// # Errors
    /// Something stays.
    pub(super) fn close(self) -> Result<(), Problem> {
        let cleaned = self.runtime.block_on(self.runner.keeping.clean_up());
        let finished = self.runtime.block_on(self.runner.provider.finish());
        self.runtime.shutdown_background();
        Ok(finished.and(cleaned)?)
    }

    /// The folder of the run's evidence.
    pub(super) fn folder(&self) -> &Path {
        self.runner.store.folder()
    }
}
