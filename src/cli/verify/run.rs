//! The stages of `verify`, from its checked arguments to its exit code. Start at `VerifyArgs::run`.
//!
//! Besides a user, two kinds of callers start `verify`, and they get messages instead of text:
//! `gate` and `fix`, whose runs are called comparisons, and a `cargo test` program.

use super::{VerifyArgs, forecast::print_predictions};
use crate::cli::{
    CliArguments, CommandError,
    cargo_test::TestPlan,
    documents, keep,
    output::{print_as, print_error, syntax_of},
    own_code::serve,
    progress::{send_waits_to_caller, show_progress},
    selection_args::SelectionArgs,
    session::RunSession,
    shard::ShardSplit,
    whole_report,
};
use anyhow::Context as _;
use redis_conformance_manifest::{Remark, applications::likely_workers};
use redis_conformance_plan::{config_file::Config, spec::Coverage};
use redis_conformance_report as report;
use redis_conformance_report::{
    Extras, Format, RunReport, Style, SystemOrigin, WholeReport, nearby,
};
use redis_conformance_rules as rules;
use redis_conformance_scenario::{
    case::{Case, Subject},
    protocol::{RunMessage, RunRequest},
    run::{RunScope, ScenarioKeeper, add_connection_findings, add_other_findings},
    unmeasured::{RequestedApplications, RunRequirements},
};
use redis_conformance_verdicts::{
    Exit, ScenarioResult, ShardScope, Verdict,
    progress::{Event as ProgressEvent, Purpose},
    survival::Event,
};
use std::{collections::BTreeSet, io, sync::Arc, thread::JoinHandle};
use tokio::{runtime::Runtime, sync::mpsc::UnboundedReceiver};

impl VerifyArgs {
    /// Runs the selected scenarios and reports the results. It is called inside the node, the
    /// isolated process that starts the pods.
    pub(in crate::cli) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let config = arguments.config()?;
        if matches!(self.request, Some(RunRequest::Serve)) {
            // A test has asked for a fixture, and not for scenarios.
            return serve::run(self.selection_with_applications(&config), &config);
        }
        let mut verification = Verification::open(self, arguments, config)?;
        let mut selected = verification.settings.select_cases(&verification.session);
        let mut results = verification.run_cases(&mut selected);
        let connection_results = results.split_off(selected.cases.len());
        selected.tests.mark_variants(&mut results);
        // This ends only the progress display. `close` below cleans up the target.
        verification.session.finish();

        let mut run_report = verification.judge(results, selected.shard.as_ref(), |event| {
            self.event_flag_allows(event) && !selected.skips(event)
        });
        run_report.verdict.exemptions =
            self.exemptions(&verification.session.subjects, &verification.settings.config);
        verification.add_connections(&mut run_report, &selected.connections, &connection_results);
        verification.add_predictions_and_advice(&mut run_report, &selected);
        run_report.verdict.remarks.extend(verification.remark_on_workers(&selected.cases));
        run_report.unmeasured = verification.why_unmeasured(&run_report, &selected);
        // The stages above take any argument in `limited_by` as a sign that the user left scenarios
        // out. `--shard` is added only now, because the shards together run everything.
        if let Some(shard) = self.shard {
            run_report.limited_by.extend(["--shard".to_owned(), shard.to_string()]);
        }

        // The session is closed even if the report cannot be written.
        let report_outcome =
            verification.report(&run_report).map(|()| verification.offer_evidence());
        verification.session.close().and(report_outcome)?;
        Ok(run_report.exit().exit)
    }

    /// The config file with the flags that override it.
    fn override_config(&self, mut config: Config) -> Config {
        config.data_size = self.data_size.or(config.data_size);
        config.data_budget = self.data_budget.or(config.data_budget);
        config.uses = self.compare_options().uses.unwrap_or(config.uses);
        // When a limit is broken, the report must show the cause, even if that is only a hint.
        config.all_findings =
            self.all_findings || !self.required.is_empty() || self.limits.limits_loss(&config);
        config
    }

    /// Divides the cases among the shards; `None` if this run has all cases.
    fn split_among_shards(&self, config: &Config) -> Result<Option<ShardSplit>, CommandError> {
        let Some(shard) = self.shard else { return Ok(None) };
        self.with_all_cases(config, async |subjects, cases| {
            let has_operator = subjects.all.iter().any(|subject| subject.needs_operator());
            let split = ShardSplit::new(shard, &cases).await;
            // There may be no case yet because an operator creates the Redis only during the run.
            // Without a split, every shard would run all the cases that appear then.
            if split.is_none() && has_operator {
                return Ok(Some(ShardSplit::all_in_the_first(shard)));
            }
            Ok(split)
        })
    }
}

/// The flags and the config file of a run, and the selection that follows from them.
struct VerifySettings<'a> {
    flags: &'a VerifyArgs,
    arguments: &'a CliArguments,
    config: Config,
    selection_args: SelectionArgs,
    /// The division of the cases among parallel runs, for `--shard K/N`. `None` if this run has all
    /// cases.
    split: Option<ShardSplit>,
}

/// The cases of this run.
struct SelectedCases {
    cases: Vec<Case>,
    /// The cases that try the connections of systems. They give findings, and no results.
    connections: Vec<Case>,
    /// The cases that `--shard` leaves to the other shards.
    of_other_shards: Vec<Case>,
    /// Tells the verdict which part of the tests this shard runs. `None` if this run has all cases.
    shard: Option<ShardScope>,
    /// The cargo tests that the cases make up, if a test program started the run.
    tests: TestPlan,
}

impl SelectedCases {
    /// Returns the cases that run: first `cases`, then `connections`.
    fn to_run(&self) -> Vec<Case> {
        [&self.cases[..], &self.connections].concat()
    }

    /// Whether the filter of the test program leaves this event out.
    fn skips(&self, event: Event) -> bool {
        self.tests.skipped_events.contains(&event)
    }
}

impl VerifySettings<'_> {
    /// Reads the manifests and features, and makes the target ready.
    fn open_session(&self) -> Result<RunSession, CommandError> {
        let keep_cluster = self.flags.keep;
        let max_kept_scenarios = if self.flags.keep { keep::MAX_KEPT_SCENARIOS } else { 0 };
        RunSession::open_for_planned_cases(
            &self.selection_args,
            &self.config,
            |runtime, events| self.show_progress(runtime, events),
            keep_cluster,
            ScenarioKeeper::at_most(max_kept_scenarios),
            // The session calls this after reading the manifests, and before starting the target.
            |session| {
                self.print_predictions_for_user(session);
                self.cases_for_cluster_size(session)
            },
        )
    }

    /// Prints the faults that the manifests alone show, unless another program has started the run.
    fn print_predictions_for_user(&self, session: &RunSession) {
        if self.flags.request.is_none() {
            for subject in &session.subjects.all {
                session.wait_for(print_predictions(subject));
            }
        }
    }

    /// Returns the cases of the run, so that a cluster gets only the nodes that they need. Returns
    /// `None` if the target is no cluster.
    fn cases_for_cluster_size(&self, session: &RunSession) -> Option<Vec<Case>> {
        if self.selection_args.place.is_local() {
            None
        } else {
            Some(self.select_cases(session).to_run())
        }
    }

    fn show_progress(
        &self,
        runtime: &Runtime,
        events: UnboundedReceiver<ProgressEvent>,
    ) -> anyhow::Result<JoinHandle<()>> {
        match self.flags.request {
            Some(RunRequest::Compare(_)) => send_waits_to_caller(runtime, events),
            _ => show_progress(runtime, events, self.arguments.color),
        }
    }

    /// Returns the cases that the flags select, less those of other shards and those that the
    /// filter of `cargo test` skips.
    fn select_cases(&self, session: &RunSession) -> SelectedCases {
        let mut cases = session.wait_for(self.flags.cases(&session.subjects, &self.config));
        let of_other_shards =
            self.split.as_ref().map_or_default(|split| split.take_others(&mut cases));
        let shard =
            self.split.as_ref().map(|split| session.wait_for(split.scope(&of_other_shards)));
        let tests =
            TestPlan::select(self.flags.test_filter(), &self.selection_args.place, &mut cases);

        let mut connections = Vec::new();
        if self.flags.tries_connections() {
            let mut systems = session.subjects.all.clone();
            systems.retain(|subject| {
                !subject.system.is_generic && !tests.narrowed_systems.contains(&subject.system.name)
            });
            let planned = [&cases[..], &of_other_shards].concat();
            connections = session.wait_for(Case::for_connections(&systems, &planned));
        }
        SelectedCases { cases, connections, of_other_shards, shard, tests }
    }
}

/// A run whose manifests and features are read, and whose target is ready.
struct Verification<'a> {
    settings: VerifySettings<'a>,
    session: RunSession,
    /// For each system, which parts of its documents the features cite.
    coverage: Vec<Coverage>,
    /// Where each system comes from. It is recorded before the scenarios run, because files may
    /// change meanwhile. Empty in a comparison.
    origins: Vec<SystemOrigin>,
}

impl<'a> Verification<'a> {
    fn open(
        flags: &'a VerifyArgs,
        arguments: &'a CliArguments,
        config: Config,
    ) -> Result<Self, CommandError> {
        let config = flags.override_config(config);
        let documents = flags.documents(&config)?;
        let settings = VerifySettings {
            flags,
            arguments,
            selection_args: flags.selection_with_applications(&config),
            split: flags.split_among_shards(&config)?,
            config,
        };
        let session = settings.open_session()?;
        let coverage = documents::coverage(&session, documents);
        let origins = if flags.is_comparison() {
            Vec::new()
        } else {
            session.origins(&settings.selection_args)
        };
        Ok(Self { settings, session, coverage, origins })
    }

    /// Runs the cases and returns the results in the same order. After each result, a cluster may
    /// give up nodes that are no longer needed, and the caller is sent the result.
    fn run_cases(&self, selected: &mut SelectedCases) -> Vec<ScenarioResult> {
        let cases = &selected.to_run();
        let SelectedCases { shard, tests, .. } = selected;
        let session = &self.session;
        let mut node_demand = session.provider().can_remove_nodes().then(|| session.demand(cases));
        let every_event = |_: Event| true;
        let limits_for_redis = |system: &str, redis: &str| {
            self.settings.flags.limits.for_redis(
                system,
                redis,
                session,
                &self.settings.config,
                &every_event,
            )
        };
        session.run_cases_reporting(
            Purpose::Verify,
            cases,
            &limits_for_redis,
            &mut |index, result| {
                if let Some(node_demand) = &mut node_demand {
                    node_demand.finish(index);
                    session.announce_demand(node_demand);
                }
                self.send_to_test_program(tests, index, &cases[index], result, shard.as_ref());
                self.send_to_gate(&cases[index], result);
            },
        )
    }

    /// Sends one result at once, so that `gate` can act on it before the other scenarios have ended.
    ///
    /// A listed scenario that is repeated for each of several Redis workloads is not sent, because
    /// one case has only a part of its results.
    fn send_to_gate(&self, case: &Case, result: &ScenarioResult) {
        let Some(RunRequest::Compare(comparison)) = &self.settings.flags.request else { return };
        let is_part_of_scenario = comparison.scenarios.is_some() && case.redis.is_some();
        if is_part_of_scenario || self.session.cancel.is_cancelled() {
            return;
        }
        if let Err(error) = RunMessage::Scenario(Box::new(result.clone())).send() {
            print_error(&format!("error: the gate takes no more results: {error}"));
            self.session.cancel.cancel();
        }
    }

    /// Records the result of the case at `index`, and sends the outcome of a cargo test that it
    /// completes. Cancels the run if the test program no longer listens.
    fn send_to_test_program(
        &self,
        tests: &mut TestPlan,
        index: usize,
        case: &Case,
        result: &ScenarioResult,
        shard: Option<&ShardScope>,
    ) {
        let is_its_event = |event| case.tagged_event() == Some(event);
        if let Err(error) =
            tests.record(index, result, |results| self.judge(results, shard, is_its_event))
        {
            print_error(&format!("error: the test program takes no more results: {error}"));
            self.session.cancel.cancel();
        }
    }

    /// Builds the report from the results, and enforces the limits. `--require` applies only to the
    /// events for which `is_selected` is true.
    fn judge(
        &self,
        results: Vec<ScenarioResult>,
        shard: Option<&ShardScope>,
        is_selected: impl Fn(Event) -> bool,
    ) -> RunReport {
        let VerifySettings { flags, arguments, config, .. } = &self.settings;
        let verdict = self.verdict(results, shard);
        let mut run_report = self.session.run_report(
            &flags.selection_args(config),
            arguments.config.as_deref(),
            self.session.clock.elapsed(),
            verdict,
        );

        run_report.strict = flags.strict;
        run_report.required =
            flags.required.iter().copied().filter(|event| is_selected(*event)).collect();
        // `chosen_by` and `limited_by` hold the arguments of the command that repeats this run.
        run_report.chosen_by.extend(flags.documents.arguments());
        run_report.limited_by.extend(flags.narrowing_arguments());
        flags.limits.enforce(&mut run_report, &self.session, config, is_selected);

        let sizes = [("--data-size", flags.data_size), ("--data-budget", flags.data_budget)];
        for (flag, size) in sizes {
            if let Some(size) = size {
                run_report.chosen_by.extend([flag.to_owned(), size.as_u64().to_string()]);
            }
        }
        run_report
    }

    /// Combines the results into a verdict, and adds what was not tested.
    fn verdict(&self, results: Vec<ScenarioResult>, shard: Option<&ShardScope>) -> Verdict {
        let subjects = &self.session.subjects.all;
        let mut verdict = Verdict { shard: shard.cloned(), ..self.session.verdict(results) };
        let are_applications_named = subjects.iter().any(|subject| subject.names_applications());
        // For example, a web server is not reported as an untested worker if a real worker was
        // tested.
        verdict.excuse_other_applications(are_applications_named);
        if !self.settings.config.all_findings {
            rules::merge_loss_findings(&mut verdict);
        }
        for subject in subjects {
            verdict.add_untested(&subject.system.name, subject.untested());
        }
        for coverage in &self.coverage {
            verdict.locate_citations(coverage);
        }

        // The remark is about measured outage times, which a comparison does not show.
        if !self.settings.flags.is_comparison() {
            verdict.remarks.extend(concurrency_remark(&verdict).map(Remark::from));
        }
        verdict
    }

    /// Adds the findings of the cases that have tried the connections of systems.
    fn add_connections(&self, report: &mut RunReport, cases: &[Case], results: &[ScenarioResult]) {
        if report.verdict.interrupted {
            return;
        }
        let redactor = self.session.redactor();
        for (case, result) in cases.iter().zip(results) {
            let verdict = &mut report.verdict;
            self.session.wait_for(add_connection_findings(verdict, case, result, redactor));
        }
    }

    /// Adds to the report the faults in the manifests that no scenario has reported. Then applies
    /// the suggested fix of each finding to the manifests in memory, to see what else it would
    /// break.
    fn add_predictions_and_advice(&self, run_report: &mut RunReport, selected: &SelectedCases) {
        if self.settings.flags.is_comparison() {
            return;
        }
        let cases = selected.cases.as_slice();
        let session = &self.session;
        let mut deployments = Vec::new();
        for subject in &session.subjects.all {
            // A filter of `cargo test` asks only for the tests that it names.
            let is_filtered = selected.tests.narrowed_systems.contains(&subject.system.name);
            if is_filtered || cases_of(subject, cases).next().is_none() {
                continue;
            }
            // Generic cases are those that run on any manifests, unlike a system's own features.
            let scope = if cases_of(subject, cases).all(Case::is_generic) {
                RunScope::Events
            } else if run_report.limited_by.is_empty() {
                RunScope::AllScenarios
            } else {
                RunScope::SomeScenarios
            };
            let verdict = &mut run_report.verdict;
            session.wait_for(add_other_findings(verdict, subject, session.redactor(), scope));
            deployments.extend(session.wait_for(subject.trial_deployment(session.redactor())));
        }
        rules::try_advice(&deployments, &self.settings.config, run_report.verdict.findings_mut());
    }

    /// Returns a remark that names the applications in the tested paths that look like queue
    /// workers, if they did not run.
    fn remark_on_workers(&self, cases: &[Case]) -> Option<Remark> {
        if self.settings.selection_args.applications.is_some()
            || self.settings.flags.request.is_some()
        {
            return None;
        }

        let mut names = BTreeSet::new();
        for subject in &self.session.subjects.all {
            if cases_of(subject, cases).any(Case::is_generic)
                && let Ok(manifests) = self.session.wait_for(subject.manifests())
            {
                names.extend(likely_workers(&manifests));
            }
        }
        Some(report::workers_not_run(&names)?.map_text(|text| self.session.redactor().text(text)))
    }

    /// Returns the reason if the user asked for a measurement that the run did not make.
    fn why_unmeasured(&self, run_report: &RunReport, selected: &SelectedCases) -> Option<String> {
        let VerifySettings { flags, selection_args, split, config, .. } = &self.settings;
        let limited_path = selection_args.limited_path_without_events(config);
        let requirements = RunRequirements {
            limited_path: limited_path.filter(|_| flags.holds_systems_to_limits()).cloned(),
            limit_flag: flags.limits.given().next().map(|(flag, _)| flag),
            named_events: Event::ALL
                .iter()
                .copied()
                .filter(|event| flags.asks_for(*event))
                .collect(),
            needs_upgrade: flags.from.is_some() && flags.event_flag_allows(Event::Upgrade),
            applications: match &selection_args.applications {
                Some(names) if flags.applications.workloads.is_some() => {
                    RequestedApplications::FromFlag(names)
                }
                Some(names) => RequestedApplications::FromConfigFile(names),
                None => RequestedApplications::None,
            },
            is_narrowed: !run_report.limited_by.is_empty(),
            has_skipped_events: !selected.tests.skipped_events.is_empty(),
            doubt_about_shards: split.as_ref().and_then(|split| split.unread_warning.as_deref()),
        };
        let cases = [&selected.cases[..], &selected.of_other_shards].concat();
        self.session.wait_for(requirements.why_unmeasured(
            &self.session.subjects,
            &cases,
            &run_report.verdict,
        ))
    }

    /// Writes the report to standard output or to the caller, and to the files of `--report`.
    fn report(&mut self, run_report: &RunReport) -> Result<(), CommandError> {
        let flags = self.settings.flags;
        documents::redact(&self.session, &mut self.coverage);
        let extras = Extras {
            verbose: flags.verbose,
            coverage: &self.coverage,
            origins: &self.origins,
            charts: &self.session.charts(),
        };
        let style = Style::of(&io::stdout(), self.settings.arguments.color);
        let format = Format::named(&flags.format);
        let text =
            || format.map_or_default(|format| format.render_with(run_report, extras, &style));

        match &flags.request {
            None => print_as(syntax_of(&flags.format), &text())?,
            Some(RunRequest::Tests(_) | RunRequest::Serve) => send(&RunMessage::Report(text()))?,
            Some(RunRequest::Compare(_)) => {
                send(&RunMessage::Finished {
                    results: self.session.results(&run_report.verdict),
                    reason: run_report.exit().reason,
                })?;
            }
        }

        // `gate` and `fix` have a report of their own.
        if !flags.is_comparison()
            && let Some(whole) = WholeReport::for_verify(run_report, extras)
        {
            whole_report::save(&whole, self.session.folder());
        }
        for report in &flags.reports {
            report.write_text(&report.format.render_with(run_report, extras, &Style::PLAIN))?;
        }
        Ok(())
    }

    /// Prints the path of the folder with the run's logs. With `--keep`, it then waits for Ctrl-C.
    fn offer_evidence(&self) {
        if self.session.subjects.all.is_empty() {
            return;
        }
        print_error(&format!("evidence: {}", nearby(self.session.folder())));
        if self.settings.flags.keep {
            keep::hold(&self.session, &Style::of(&io::stderr(), self.settings.arguments.color));
        }
    }
}

fn cases_of<'c>(subject: &Arc<Subject>, cases: &'c [Case]) -> impl Iterator<Item = &'c Case> {
    cases.iter().filter(move |case| Arc::ptr_eq(&case.subject, subject))
}

fn send(message: &RunMessage) -> anyhow::Result<()> {
    message.send().context("standard output cannot be written to")
}

/// Returns a warning if other scenarios shared the machine while outages were measured. An RTO
/// (recovery time objective) is the length of such an outage.
fn concurrency_remark(verdict: &Verdict) -> Option<String> {
    let other_count = verdict.beside_outages();
    if other_count == 0 {
        return None;
    }
    Some(format!(
        "up to {other_count} other scenarios ran at the same time, which makes RTOs longer; \
         for exact figures, use --jobs 1"
    ))
}
