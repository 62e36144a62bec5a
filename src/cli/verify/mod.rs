//! `verify`: tests manifests against guarantees and reports the result of each.
//!
//! This file has the flags, their validation and the selection of cases. `run` has the stages of a
//! real run. Two terms have a meaning of their own here:
//!
//! * A comparison is a run that `gate` or `fix` has started to test one version of the manifests.
//! * A mistake is an error in a feature file that `--dry-run` finds, such as an unknown step.

mod forecast;
mod run;

use super::{
    CliArguments, CommandError,
    applications::ApplicationFlags,
    documents::{DocumentFlags, DocumentsBySystem},
    events, headings,
    limits::{self, LimitFlags},
    output::{print, print_error},
    own_code::serve,
    report_file::{ReportFile, report_parser},
    selection_args::SelectionArgs,
    shard::{ShardNumber, ShardSplit},
};
use anyhow::Context as _;
use bytesize::ByteSize;
use clap::{Args, builder::PossibleValuesParser};
use redis_conformance_base::{invisible, root::BaseFolder};
use redis_conformance_manifest::{compose, inventory::OnBuildError};
use redis_conformance_plan::{
    config_file::{Config, Exemption},
    spec::{Coverage, Tags},
};
use redis_conformance_report::{FORMATS, RunReport, plural};
use redis_conformance_scenario::{
    case::{Case, OldManifests},
    protocol::{self, CompareOptions, RunRequest, ScenarioLine, TestFilter},
    run::{RoomShare, dry_run},
    selection::{ConfigNames, EventChoice, Subjects},
};
use redis_conformance_verdicts::{Exit, survival::Event};
use std::{collections::BTreeSet, path::PathBuf, sync::Arc};

/// Test what a Redis deployment survives, and report what is lost and why.
#[derive(Debug, Args)]
#[command(after_long_help = "\
Examples:
  # Test every Redis below the current folder
  redis-conformance verify

  # Test one deployment
  redis-conformance verify path/to/k8s

  # Test your manifests against the guarantees of a system
  redis-conformance verify mcp --manifests path/to/k8s

  # Test a change over the data of the manifests that run today
  redis-conformance verify new/k8s --from old/k8s

  # Find mistakes in your features without starting anything
  redis-conformance verify --dry-run

  # Test one guarantee and write a report for CI
  redis-conformance verify mcp --guarantee MCP-P5 --report junit=report.xml")]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    pub(super) what: SelectionArgs,

    /// Also test the upgrade from these older manifests.
    ///
    /// The run deploys them, writes data, and applies the tested ones over them.
    #[arg(long, value_name = "OLD", help_heading = headings::MANIFESTS)]
    from: Option<PathBuf>,

    /// What `gate`, `fix`, a test program or a fixture asks for. Standard output then has the
    /// reply.
    #[arg(long, hide = true)]
    pub(super) request: Option<RunRequest>,

    #[command(flatten)]
    documents: DocumentFlags,

    #[command(flatten)]
    applications: ApplicationFlags,

    /// Run only scenarios with these tags, such as "not @long".
    ///
    /// Combine tags with `and`, `or` and `not`.
    #[arg(long, value_name = "EXPRESSION", help_heading = headings::SELECTION)]
    tags: Option<Tags>,

    /// Run only part K of N, such as 2/3.
    ///
    /// The guarantees and events are split by their expected time, in the same way on every
    /// machine.
    #[arg(long, value_name = "K/N", help_heading = headings::SELECTION)]
    pub(super) shard: Option<ShardNumber>,

    /// Run each scenario this many times.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    #[arg(help_heading = headings::RUN)]
    repeat: u32,

    /// Keep failed scenarios running until you press Ctrl-C.
    ///
    /// The run keeps up to four, and prints how to inspect them.
    #[arg(long, conflicts_with = "namespace", help_heading = headings::RUN)]
    keep: bool,

    /// Start nothing, and look for mistakes in the features.
    ///
    /// It lists what a run would start, names every unknown step, missing section and missing
    /// object, and exits with 2 if there is one.
    #[arg(long, conflicts_with_all = ["request", "keep", "format"], help_heading = headings::RUN)]
    pub(super) dry_run: bool,

    /// Exit with 4 also for what the target cannot test.
    #[arg(long, help_heading = headings::LIMITS)]
    strict: bool,

    /// Show hints as warnings, such as a missing maxmemory.
    #[arg(long, help_heading = headings::REPORTS)]
    all_findings: bool,

    /// Try only this event, such as pod-deleted.
    #[arg(long = "event", value_name = "EVENT", value_delimiter = ',', value_parser = events::choice_parser())]
    #[arg(help_heading = headings::SELECTION, hide_possible_values = true, long_help = events::long_help())]
    events: Vec<EventChoice>,

    /// Exit with 1 if a Redis loses acknowledged writes at this event.
    ///
    /// This applies whatever the manifests promise. Can be repeated.
    #[arg(long = "require", value_name = "EVENT", value_delimiter = ',', value_parser = events::event_parser(), hide_possible_values = true)]
    #[arg(help_heading = headings::LIMITS)]
    required: Vec<Event>,

    /// Data set for disk-full and restart-at-capacity, such as 500MiB.
    ///
    /// Default: 90 % of maxmemory, at most 70 % of the memory limit.
    #[arg(long, value_name = "SIZE", value_parser = parse_size, help_heading = headings::RUN)]
    data_size: Option<ByteSize>,

    /// Memory and disk for all events that fill Redis.
    ///
    /// A larger data set is predicted from a sample. Default: 8GiB; at most a third of what is
    /// free.
    #[arg(long, value_name = "SIZE", value_parser = parse_size, help_heading = headings::RUN)]
    data_budget: Option<ByteSize>,

    #[command(flatten)]
    limits: LimitFlags,

    /// Also write a report to a file, such as html=report.html.
    ///
    /// Formats: text, json, junit, html, messages, github, gitlab, sarif. Can be repeated.
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = report_parser(FORMATS, "junit=report.xml"))]
    #[arg(help_heading = headings::REPORTS)]
    reports: Vec<ReportFile<RunReport>>,

    /// Format of the report on standard output.
    ///
    /// The formats are those of `--report`.
    #[arg(long, value_name = "FORMAT", default_value = "text", value_parser = PossibleValuesParser::new(FORMATS.iter().map(|format| format.name)))]
    #[arg(help_heading = headings::REPORTS, hide_possible_values = true)]
    format: String,

    /// Show the whole report.
    ///
    /// This includes every problem and remark, the table of each deployment, and what was measured
    /// for the guarantees that hold.
    #[arg(short, long, help_heading = headings::REPORTS)]
    pub(super) verbose: bool,
}

/// Parses the value of `--data-size` or `--data-budget`.
fn parse_size(text: &str) -> Result<ByteSize, &'static str> {
    match text.parse::<ByteSize>() {
        Ok(size) if size >= ByteSize::mib(1) => Ok(size),
        _ => Err("expected a size of at least 1MiB, such as 500MiB or 2GiB"),
    }
}

impl VerifyArgs {
    pub(super) fn is_cargo_test(&self) -> bool {
        self.test_filter().is_some()
    }

    /// Returns the filter of test names, if a `cargo test` program has started this run.
    fn test_filter(&self) -> Option<TestFilter> {
        if let Some(RunRequest::Tests(filter)) = &self.request {
            Some(filter.clone())
        } else {
            None
        }
    }

    /// Whether `gate` or `fix` has started this run, to test one of the two versions that it
    /// compares.
    fn is_comparison(&self) -> bool {
        matches!(self.request, Some(RunRequest::Compare(_)))
    }

    /// Returns the options that `gate` or `fix` has passed, or the defaults if this is no
    /// comparison.
    fn compare_options(&self) -> CompareOptions {
        if let Some(RunRequest::Compare(comparison)) = &self.request {
            comparison.clone()
        } else {
            CompareOptions::default()
        }
    }

    /// Points the config's systems to the feature files that a comparison asks for.
    pub(super) fn replace_features(&self, config: &mut Config) {
        for (system_name, features) in self.compare_options().features {
            // The system's exemptions may name guarantees that these features lack.
            config.systems.exemptions.retain(|exemption| exemption.system != system_name);
            if let Some(system) = config.systems.own.get_mut(&system_name) {
                system.features = features;
            } else {
                // The system is a built-in one, so it has no `features` to overwrite.
                config.systems.features_of_base.insert(system_name, features);
            }
        }
    }

    /// Returns the selection to test: the paths and systems that the user has named (`self.what`),
    /// completed with defaults and with the flags that only `verify` has.
    fn selection_args(&self, config: &Config) -> SelectionArgs {
        let mut selection = if self.is_cargo_test() && self.what.names_nothing() {
            self.what.or_configured(config)
        } else if self.holds_systems_to_limits() && self.from.is_none() {
            self.what.with_limited_paths(config)
        } else {
            self.what.or_current_folder(config)
        };
        let CompareOptions {
            is_old_supplied,
            releases: only_releases_to_render,
            rendered_input,
            repairs_build,
            repairs_start,
            room_share,
            ..
        } = self.compare_options();
        selection.old = self
            .from
            .clone()
            .map(|path| OldManifests { path, has_supplied_objects: is_old_supplied });
        selection.rendered = only_releases_to_render;
        selection.rendered_input = rendered_input;
        selection.is_one_deployment = matches!(self.request, Some(RunRequest::Compare(_)));
        selection.room_share = room_share.map(RoomShare::new);
        selection.repairs_start = repairs_start || !self.is_comparison();
        selection.on_build_error = if self.is_comparison() && !repairs_build {
            OnBuildError::Stop
        } else {
            OnBuildError::RepairCopy
        };
        selection.applications.clone_from(&self.applications.workloads);
        selection
    }

    /// Whether a run of systems passes only if their manifests meet the limits of the config file.
    /// `--guarantee` asks for something else, and a comparison or a fixture says what it wants.
    fn holds_systems_to_limits(&self) -> bool {
        let is_for_user = self.request.is_none() || self.is_cargo_test();
        is_for_user && self.limits.follows_config() && self.what.selection().guarantees.is_empty()
    }

    /// Returns the selection, and adds the applications that the config file lets run beside Redis.
    /// In a comparison, `gate` or `fix` chooses the applications.
    fn selection_with_applications(&self, config: &Config) -> SelectionArgs {
        let mut selection = self.selection_args(config);
        if selection.applications.is_none() && !self.is_comparison() {
            selection.applications.clone_from(&config.run_applications);
        }
        selection
    }

    /// Reads the Markdown documents of the selected systems. A comparison uses none.
    pub(super) fn documents(&self, config: &Config) -> Result<DocumentsBySystem, CommandError> {
        if self.is_comparison() {
            return Ok(DocumentsBySystem::new());
        }
        self.documents.read(config, &self.selection_args(config).selection().names(config)?)
    }

    /// Ties the run to the `gate`, `fix` or test program that has started it. A fixture notices the
    /// end of its test by itself, because it reads standard input.
    pub(super) fn end_with_caller(&self) -> Result<(), CommandError> {
        if matches!(self.request, Some(RunRequest::Compare(_) | RunRequest::Tests(_))) {
            protocol::end_with_caller().context("the calling program cannot be watched")?;
        }
        Ok(())
    }

    /// Validates the flags and the config file before anything starts, and returns the selection.
    pub(super) fn check(&self, arguments: &CliArguments) -> Result<SelectionArgs, CommandError> {
        if matches!(self.request, Some(RunRequest::Serve)) {
            // A test has asked for a fixture. This replies that its request is understood.
            serve::accept(&self.what)?;
        }
        let config = arguments.config()?;
        let selection_args = self.selection_with_applications(&config);
        selection_args.selection().check_applications()?;

        self.check_upgrade(&selection_args, &config)?;
        limits::check(&config)?;
        // The documents are read here only to find errors early. The run reads them again.
        self.documents(&config)?;
        self.check_events(&config)?;
        self.check_config_names(&config)?;
        if !self.dry_run {
            for report in &self.reports {
                report.check()?;
            }
        }
        Ok(selection_args)
    }

    /// Refuses a name of the config file that fits no Redis.
    fn check_config_names(&self, config: &Config) -> Result<(), CommandError> {
        let selection = self.what.selection();
        // These runs have only a part of the repository, or serve a test that has named its own.
        let is_partial = self.what.place.is_inside_container()
            || matches!(self.request, Some(RunRequest::Compare(_) | RunRequest::Serve));
        // Standard input can be read only once, and the run needs it.
        if is_partial || selection.reads_standard_input() {
            return Ok(());
        }

        let mut names = ConfigNames::new(config, &selection.trust);
        if names.all_fit() {
            return Ok(());
        }
        let top = config.repository_root();
        self.with_all_cases(config, async move |subjects, _cases| {
            for subject in &subjects.all {
                names.add_subject(subject).await;
            }
            names.check(&top).await
        })
    }

    /// Checks the path of `--from`. Without that flag, checks that no requested event needs it.
    fn check_upgrade(
        &self,
        selection_args: &SelectionArgs,
        config: &Config,
    ) -> Result<(), CommandError> {
        let names = selection_args.selection().names(config)?;
        let Some(old_manifests) = &self.from else {
            let asks_for_upgrade =
                Event::ALL.iter().any(|event| event.changes_manifests() && self.asks_for(*event));
            if asks_for_upgrade {
                return Err(CommandError::usage(
                    "the event upgrade needs the manifests that run before it: add --from OLD",
                ));
            }
            return Ok(());
        };

        let is_path_or_chart = old_manifests.exists()
            || selection_args.selection().is_chart(&old_manifests.to_string_lossy());
        if !is_path_or_chart {
            return Err(CommandError::usage(format!(
                "--from: {} does not exist",
                old_manifests.display()
            )));
        }
        // Several Compose files are merged into one deployment.
        let is_one_deployment = names.len() <= 1
            || names
                .iter()
                .all(|name| compose::is_compose_file(name.as_ref(), BaseFolder::CURRENT));
        if !is_one_deployment {
            return Err(CommandError::usage("--from needs exactly one path to upgrade to"));
        }
        Ok(())
    }

    /// Checks that the events which `--require` and `--data-size` need will run.
    fn check_events(&self, config: &Config) -> Result<(), CommandError> {
        if let Some(event) = self.required.iter().find(|event| !self.event_flag_allows(**event)) {
            return Err(CommandError::usage(format!(
                "--require {event} needs that event: add --event {event}"
            )));
        }
        let needs_data_size =
            |event: &Event| event.uses_data_size() && self.runs_event(*event, config);
        if self.data_size.is_some() && !Event::ALL.iter().any(needs_data_size) {
            return Err(CommandError::usage(
                "--data-size needs an event that uses it: add --event restart-at-capacity or \
                 --event disk-full",
            ));
        }
        Ok(())
    }

    /// Whether `--event` or `--require` names this event.
    fn asks_for(&self, event: Event) -> bool {
        self.events.contains(&EventChoice::One(event)) || self.required.contains(&event)
    }

    /// The files that reports go to.
    #[cfg(feature = "docker")]
    pub(super) fn report_files(&self) -> Vec<PathBuf> {
        self.reports.iter().map(|report| report.path.clone()).collect()
    }

    /// The cases that a run would try. It starts nothing.
    pub(super) fn planned_cases(
        &self,
        arguments: &CliArguments,
    ) -> Result<Vec<Case>, CommandError> {
        self.with_planned_cases(arguments, async |cases| Ok(cases))
    }

    /// Calls `use_cases` with the cases of this shard, which is the part of the run that `--shard`
    /// selects. First prints a note for each exempt guarantee. Fails if a selected path has no
    /// Redis, or if no shard has a case.
    fn with_planned_cases<T>(
        &self,
        arguments: &CliArguments,
        use_cases: impl AsyncFnOnce(Vec<Case>) -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let config = arguments.config()?;
        self.with_all_cases(&config, async |subjects, mut cases| {
            for exemption in self.exemptions(&subjects, &config) {
                print_error(&format!("note: {exemption}"));
            }
            if !subjects.without_redis.is_empty() || cases.is_empty() {
                let reason = if subjects.without_redis.is_empty() {
                    "the arguments select no scenario".to_owned()
                } else {
                    subjects.without_redis.join("; ")
                };
                return Err(CommandError { exit: Exit::Undecided, error: anyhow::anyhow!(reason) });
            }
            if let Some(shard) = self.shard
                && let Some(split) = ShardSplit::new(shard, &cases).await
            {
                // Drops the cases of the other shards.
                split.take_others(&mut cases);
            }
            use_cases(cases).await
        })
    }

    /// Calls `use_cases` with the cases of all shards. The files of built-in systems are in a
    /// temporary folder, which exists until that call ends.
    fn with_all_cases<T>(
        &self,
        config: &Config,
        use_cases: impl AsyncFnOnce(Subjects, Vec<Case>) -> Result<T, CommandError>,
    ) -> Result<T, CommandError> {
        let temporary = tempfile::tempdir().context("no temporary folder can be created")?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("the asynchronous runtime does not start")?;
        let subjects = runtime.block_on(Box::pin(
            self.selection_with_applications(config).selection().subjects(config, temporary.path()),
        ))?;
        let cases = runtime.block_on(self.cases(&subjects, config));
        runtime.block_on(Box::pin(use_cases(subjects, cases)))
    }

    /// Reads everything that a run would read, and reports the mistakes.
    pub(super) fn dry_run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let report = async |cases: Vec<Case>| self.report_dry_run(arguments, &cases).await;
        let outcome =
            self.check(arguments).and_then(|_| self.with_planned_cases(arguments, report));
        outcome.map_err(|error| CommandError { exit: Exit::Usage, ..error })
    }

    async fn report_dry_run(
        &self,
        arguments: &CliArguments,
        cases: &[Case],
    ) -> Result<Exit, CommandError> {
        let mistakes = self.find_mistakes(arguments, cases).await?;
        for report in &self.reports {
            print_error(&format!(
                "note: a dry run has no verdict, so {} is not written",
                report.path.display()
            ));
        }

        let mut text = String::new();
        for mistake in &mistakes {
            text.extend([invisible::show(mistake).as_str(), "\n"]);
        }
        text += &self.dry_run_summary(cases, mistakes.len());
        print(&text)?;
        Ok(if mistakes.is_empty() { Exit::Conformant } else { Exit::Usage })
    }

    /// Returns the mistakes in the features, and prints the notes and predictions of each subject.
    async fn find_mistakes(
        &self,
        arguments: &CliArguments,
        cases: &[Case],
    ) -> Result<Vec<String>, CommandError> {
        let mut documents = self.documents(&arguments.config()?)?;
        let mut subjects: Vec<_> = cases.iter().map(|case| &case.subject).collect();
        subjects.sort_by(|left, right| left.system.name.cmp(&right.system.name));
        subjects.dedup_by(|left, right| Arc::ptr_eq(left, right));

        let mut mistakes = Vec::new();
        for subject in subjects {
            let own_cases: Vec<Case> =
                cases.iter().filter(|case| Arc::ptr_eq(&case.subject, subject)).cloned().collect();
            let own_documents = documents.remove(&subject.system.name).unwrap_or_default();
            let coverage = Coverage::new(&subject.system, own_documents);
            let own_mistakes = dry_run(subject, &own_cases, &coverage).await;
            mistakes.extend(own_mistakes.map_err(anyhow::Error::from)?);

            for remark in subject.remarks() {
                print_error(&format!("note: {remark}"));
            }
            forecast::print_predictions(subject).await;
            forecast::print_obstacles(subject, self.what.place.is_local()).await;
        }
        Ok(mistakes)
    }

    fn dry_run_summary(&self, cases: &[Case], mistake_count: usize) -> String {
        let first_repetitions = cases.iter().filter(|case| case.repetition == 1);
        // A draft is a scenario that has no steps yet.
        let (drafts, scenarios): (Vec<&Case>, Vec<&Case>) =
            first_repetitions.partition(|case| case.scenario.steps.is_empty());

        let mistakes = match mistake_count {
            0 => "no mistakes".to_owned(),
            count => plural(count, "mistake"),
        };
        let drafts = match drafts.len() {
            0 => String::new(),
            count => format!(" and {}", plural(count, "draft")),
        };
        let shard = self.shard.map_or_default(|shard| format!(" of shard {shard}"));
        format!(
            "dry run: {mistakes} in {}{drafts}{shard}; nothing was tested\n",
            plural(scenarios.len(), "scenario")
        )
    }

    /// Returns the cases of all shards that the flags select and that apply to the manifests.
    async fn cases(&self, subjects: &Subjects, config: &Config) -> Vec<Case> {
        let selection = self.what.selection();
        let repeat = usize::try_from(self.repeat).unwrap_or(usize::MAX);
        // A comparison may list the only scenarios to run, by their fingerprints.
        let fingerprints = self.compare_options().scenarios;
        let mut cases = Case::of(&subjects.all, repeat, |guarantee, scenario| {
            let is_listed = |listed: &BTreeSet<String>| listed.contains(&scenario.fingerprint());
            let matches_tags = |expression: &Tags| expression.take(&scenario.tags);
            selection.includes_guarantee(guarantee)
                && fingerprints.as_ref().is_none_or(is_listed)
                && self.tags.as_ref().is_none_or(matches_tags)
        });
        cases.retain(|case| self.runs_case(case, config));
        let left_out = self.compare_options().left_out;
        cases.retain(|case| {
            let line = case.scenario.place.line;
            !left_out.contains(&ScenarioLine { guarantee: case.guarantee.clone(), line })
        });

        let exemptions = self.exemptions(subjects, config);
        let mut candidates = Vec::new();
        for case in Case::for_each_redis(cases).await {
            let system = &case.subject.system.name;
            let is_exempt =
                exemptions.iter().any(|exemption| exemption.covers(system, &case.guarantee));
            // A case is skipped if another Redis is tested in its place. For example, of three
            // Cluster shards that are configured alike, only the first has its pod deleted. A
            // comparison tests them all: the two versions might choose different ones, and both
            // must have the same list of results.
            let is_represented = !self.is_comparison() && case.try_leave_to_representative().await;
            if is_exempt || is_represented || case.lacks_allowed_applications().await {
                continue;
            }
            candidates.push(case);
        }

        // Events that the manifests rule out are dropped, such as the failover of a single Redis.
        // But an event that `--event` names stays, so that the user gets an answer. An upgrade is
        // the exception: it is dropped even then.
        let is_named = |event: Event| {
            !event.changes_manifests() && self.events.contains(&EventChoice::One(event))
        };
        let (mut cases, others): (Vec<Case>, Vec<Case>) =
            candidates.into_iter().partition(|case| case.tagged_event().is_some_and(is_named));
        cases.extend(Case::retain_applicable(others).await);
        // A comparison drops the cases of the Redis workloads that the change leaves alone.
        let unchanged_workloads = self.compare_options().unchanged;
        Case::without_redis(cases, &unchanged_workloads).await
    }

    /// Returns the selected guarantees that the config file exempts from testing. A comparison
    /// ignores exemptions, so that a change cannot exempt a guarantee that it breaks.
    fn exemptions(&self, subjects: &Subjects, config: &Config) -> Vec<Exemption> {
        if self.is_comparison() {
            Vec::new()
        } else {
            self.what.selection().exemptions(subjects, config)
        }
    }

    /// The arguments that choose some of the scenarios, written for a shell.
    fn narrowing_arguments(&self) -> impl Iterator<Item = String> {
        let tags = self.tags.iter().map(|tags| ("--tags", format!("'{tags}'")));
        let events = self.events.iter().map(|event| ("--event", event.to_string()));
        tags.chain(events).flat_map(|(name, value)| [name.to_owned(), value])
    }

    /// Whether the systems of this run try the connections of their applications. The flags select
    /// that like a scenario without tags, in the first shard. In `gate`, the events do it.
    fn tries_connections(&self) -> bool {
        let is_selected = self.what.selection().guarantees.is_empty()
            && self.tags.as_ref().is_none_or(|expression| expression.take(&[]))
            && self.runs_default_events();
        let is_wanted = !self.is_comparison() || self.compare_options().tries_connections;
        is_selected && is_wanted && self.shard.is_none_or(ShardNumber::is_first)
    }

    /// Whether `--event` is absent or includes this event. That alone does not make it run: see
    /// [`Self::runs_event`].
    fn event_flag_allows(&self, event: Event) -> bool {
        self.events.is_empty() || self.events.iter().any(|choice| choice.includes(event))
    }

    /// Whether `--event` is absent, or includes the events that run by default.
    fn runs_default_events(&self) -> bool {
        self.events.is_empty()
            || self
                .events
                .iter()
                .any(|choice| matches!(choice, EventChoice::Default | EventChoice::All))
    }

    /// Whether the event runs. `--event` must allow it. An opt-in event, which is left out by
    /// default, also needs a flag or a limit of the config file that asks for it.
    fn runs_event(&self, event: Event, config: &Config) -> bool {
        let has_event_or_guarantee_flag =
            !self.events.is_empty() || !self.what.selection().guarantee_arguments().is_empty();
        let is_opted_in = has_event_or_guarantee_flag
            || self.required.contains(&event)
            || self.limits.requires(config, event);
        self.event_flag_allows(event) && (is_opted_in || !event.is_opt_in())
    }

    /// Whether the flags select this case. The tags of its scenario name its events.
    fn runs_case(&self, case: &Case, config: &Config) -> bool {
        let scenario = &case.scenario;
        let events: Vec<Event> = scenario.tags.iter().filter_map(|tag| tag.parse().ok()).collect();
        // The scenarios of a system's own guarantees all run by default. `--event pod-deleted`
        // narrows them to those with that tag.
        if !case.is_generic() {
            return self.runs_default_events()
                || events.iter().any(|event| self.event_flag_allows(*event));
        }
        if !events.is_empty() {
            return events.iter().any(|event| self.runs_event(*event, config));
        }

        // A generic scenario without an event tests a use of Redis, such as a queue. It runs only
        // if `--guarantee` or `--tags` asks for it. An expression that also matches a scenario
        // without tags, such as `not @long`, does not ask for it.
        let has_guarantee_flag = !self.what.selection().guarantee_arguments().is_empty();
        let asks_for_its_tags = |expression: &Tags| {
            let matches_untagged = expression.take(&[]);
            expression.take(&scenario.tags) && !matches_untagged
        };
        has_guarantee_flag || self.tags.as_ref().is_some_and(asks_for_its_tags)
    }
}
