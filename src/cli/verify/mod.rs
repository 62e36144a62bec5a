//! `verify`: holds promises against manifests and reports what became of each.

mod forecast;
mod run;

use super::{
    Arguments, Problem,
    applications::ApplicationFlags,
    documents::{DocumentFlags, Documents},
    events, headings,
    limits::{self, LimitFlags},
    output::{print, print_error},
    own_code::serve,
    released_flags::ReleasedFlags,
    report_file::{ReportFile, among},
    shard::{Shard, Split},
    what::What,
};
use crate::{
    base::root::Root,
    config_file::{Config, Exemption},
    manifest::{compose, inventory::OnBuildError},
    plan::spec::{Coverage, Scenario, Tags},
    report::{FORMATS, Run, inert, plural},
    scenario::{
        case::{Case, OldManifests},
        protocol::{Comparison, Request, TestFilter},
        run::dry_run,
        selection::{Choice, Subjects},
    },
    verdicts::{Exit, is_generic, survival::Event},
};
use anyhow::Context as _;
use bytesize::ByteSize;
use clap::{Args, builder::PossibleValuesParser};
use std::{path::PathBuf, sync::Arc};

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
pub(super) struct Verify {
    #[command(flatten)]
    pub(super) what: What,

    /// Also test the upgrade from these older manifests.
    ///
    /// The run deploys them, writes data, and applies the tested ones over them.
    #[arg(long, value_name = "OLD", help_heading = headings::MANIFESTS)]
    from: Option<PathBuf>,

    #[command(flatten)]
    released: ReleasedFlags,

    /// What `gate`, `fix`, a test program or a fixture asks for. Standard output then has the
    /// reply.
    #[arg(long, hide = true)]
    pub(super) request: Option<Request>,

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
    pub(super) shard: Option<Shard>,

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

    /// Exit with 4 if anything could not be tested.
    #[arg(long, help_heading = headings::LIMITS)]
    strict: bool,

    /// Show hints as warnings, such as a missing maxmemory.
    #[arg(long, help_heading = headings::REPORTS)]
    all_findings: bool,

    /// Try only this event, such as pod-deleted.
    #[arg(long = "event", value_name = "EVENT", value_delimiter = ',', value_parser = events::choice())]
    #[arg(help_heading = headings::SELECTION, hide_possible_values = true, long_help = events::long_help())]
    events: Vec<Choice>,

    /// Exit with 1 if a Redis loses acknowledged writes at this event.
    ///
    /// This applies whatever the manifests promise. Can be repeated.
    #[arg(long = "require", value_name = "EVENT", value_delimiter = ',', value_parser = events::event(), hide_possible_values = true)]
    #[arg(help_heading = headings::LIMITS)]
    required: Vec<Event>,

    /// Data set for disk-full and restart-at-capacity, such as 500MiB.
    ///
    /// Default: 90 % of maxmemory, at most 70 % of the memory limit.
    #[arg(long, value_name = "SIZE", value_parser = size, help_heading = headings::RUN)]
    data_size: Option<ByteSize>,

    /// Memory and disk for all events that fill Redis.
    ///
    /// A larger data set is predicted from a sample. Default: 8GiB; at most a third of what is
    /// free.
    #[arg(long, value_name = "SIZE", value_parser = size, help_heading = headings::RUN)]
    data_budget: Option<ByteSize>,

    #[command(flatten)]
    limits: LimitFlags,

    /// Also write a report to a file, such as html=report.html.
    ///
    /// Formats: text, json, junit, html, messages, github, gitlab, sarif. Can be repeated.
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = among(FORMATS, "junit=report.xml"))]
    #[arg(help_heading = headings::REPORTS)]
    reports: Vec<ReportFile<Run>>,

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

fn size(text: &str) -> Result<ByteSize, &'static str> {
    text.parse()
        .ok()
        .filter(|size| *size >= ByteSize::mib(1))
        .ok_or("expected a size of at least 1MiB, such as 500MiB or 2GiB")
}

impl Verify {
    pub(super) fn is_cargo_test(&self) -> bool {
        self.tests().is_some()
    }

    fn tests(&self) -> Option<TestFilter> {
        if let Some(Request::Tests(filter)) = &self.request {
            Some(filter.clone())
        } else {
            self.released.tests()
        }
    }

    fn is_comparison(&self) -> bool {
        self.released.for_comparison || matches!(self.request, Some(Request::Compare(_)))
    }

    fn comparison(&self) -> Comparison {
        if let Some(Request::Compare(comparison)) = &self.request {
            comparison.clone()
        } else {
            self.released.comparison()
        }
    }

    /// Gives systems the features that a comparison asks for.
    pub(super) fn replace_features(&self, config: &mut Config) {
        for (name, features) in self.comparison().features {
            // They may name guarantees that these features lack.
            config.systems.exemptions.retain(|exemption| exemption.system != name);
            if let Some(system) = config.systems.own.get_mut(&name) {
                system.features = features;
            } else {
                config.systems.features_of_base.insert(name, features);
            }
        }
    }

    /// What is tested, with the manifests of `--from`.
    fn what(&self, config: &Config) -> What {
        let mut what = if self.is_cargo_test() {
            self.what.or_configured(config)
        } else {
            self.what.or_here(config)
        };
        let Comparison { is_old_supplied: is_supplied, releases, .. } = self.comparison();
        what.old = self.from.clone().map(|path| OldManifests { path, is_supplied });
        what.rendered = releases;
        what.is_one_deployment = matches!(self.request, Some(Request::Compare(_)));
        what.on_build_error =
            if self.is_comparison() { OnBuildError::Stop } else { OnBuildError::RepairCopy };
        what.applications.clone_from(&self.applications.workloads);
        what
    }

    /// The same with the applications of the config file. `gate` and `fix` decide on those
    /// themselves.
    fn what_runs(&self, config: &Config) -> What {
        let mut what = self.what(config);
        if what.applications.is_none() && !self.is_comparison() {
            what.applications.clone_from(&config.run_applications);
        }
        what
    }

    pub(super) fn documents(&self, config: &Config) -> Result<Documents, Problem> {
        if self.is_comparison() {
            return Ok(Documents::new());
        }
        self.documents.read(config, &self.what(config).selection().names(config)?)
    }

    /// Finds out, before anything starts, what would make the run useless.
    pub(super) fn check(&self, arguments: &Arguments) -> Result<What, Problem> {
        if matches!(self.request, Some(Request::Serve)) {
            serve::accept(&self.what)?;
        }
        let config = arguments.config()?;
        let what = self.what_runs(&config);
        what.selection().check_applications()?;
        let names = what.selection().names(&config)?;
        match &self.from {
            Some(old) if !old.exists() && !what.selection().is_chart(&old.to_string_lossy()) => {
                return Err(Problem::usage(format!("--from: {} does not exist", old.display())));
            }
            Some(_)
                if names.len() > 1
                    && !names
                        .iter()
                        .all(|name| compose::is_compose_file(name.as_ref(), Root::CURRENT)) =>
            {
                return Err(Problem::usage("--from needs exactly one path to upgrade to"));
            }
            None if Event::ALL.iter().any(|event| {
                event.changes_manifests()
                    && (self.events.contains(&Choice::One(*event)) || self.required.contains(event))
            }) =>
            {
                return Err(Problem::usage(
                    "the event upgrade needs the manifests that run before it: add --from OLD",
                ));
            }
            _ => {}
        }
        limits::check(&config)?;
        self.documents(&config)?;
        if let Some(event) = self.required.iter().find(|event| !self.allows(**event)) {
            return Err(Problem::usage(format!(
                "--require {event} needs that event: add --event {event}"
            )));
        }
        if self.data_size.is_some()
            && !Event::ALL.iter().any(|event| event.uses_data_size() && self.takes(*event, &config))
        {
            return Err(Problem::usage(
                "--data-size needs an event that uses it: add --event restart-at-capacity or \
                 --event disk-full",
            ));
        }
        self.reports.iter().filter(|_| !self.dry_run).try_for_each(ReportFile::check).map(|()| what)
    }

    /// The files that reports go to.
    #[cfg(feature = "docker")]
    pub(super) fn report_files(&self) -> Vec<PathBuf> {
        self.reports.iter().map(|report| report.path.clone()).collect()
    }

    /// The cases that a run would try. It starts nothing.
    pub(super) fn planned_cases(&self, arguments: &Arguments) -> Result<Vec<Case>, Problem> {
        self.with_planned_cases(arguments, async |cases| Ok(cases))
    }

    /// Gives `then` the cases of this shard. It fails if no shard has any.
    fn with_planned_cases<T>(
        &self,
        arguments: &Arguments,
        then: impl AsyncFnOnce(Vec<Case>) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        let config = arguments.config()?;
        self.with_all_cases(&config, async |subjects, mut cases| {
            for exemption in self.exemptions(&subjects, &config) {
                print_error(&format!("note: {exemption}"));
            }
            if !subjects.without_redis.is_empty() || cases.is_empty() {
                let reason =
                    Some(subjects.without_redis.join("; ")).filter(|reason| !reason.is_empty());
                let reason =
                    reason.unwrap_or_else(|| "the arguments select no scenario".to_owned());
                return Err(Problem { exit: Exit::Undecided, error: anyhow::anyhow!(reason) });
            }
            if let Some(shard) = self.shard
                && let Some(split) = Split::of(shard, &cases).await
            {
                split.take_others(&mut cases);
            }
            then(cases).await
        })
    }

    /// Gives `then` the cases of all shards. The files of built-in systems exist until it returns.
    fn with_all_cases<T>(
        &self,
        config: &Config,
        then: impl AsyncFnOnce(Subjects, Vec<Case>) -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        let spare = tempfile::tempdir().context("no temporary folder can be created")?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .context("the asynchronous runtime does not start")?;
        let subjects = runtime.block_on(Box::pin(
            self.what_runs(config).selection().subjects(config, spare.path()),
        ))?;
        let cases = runtime.block_on(self.cases(&subjects, config));
        runtime.block_on(Box::pin(then(subjects, cases)))
    }

    /// Reads everything that a run would read, and reports the mistakes.
    pub(super) fn dry_run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        let report = async |cases: Vec<Case>| -> Result<Exit, Problem> {
            let (mut documents, mut mistakes) = (self.documents(&arguments.config()?)?, Vec::new());
            let mut subjects: Vec<_> = cases.iter().map(|case| &case.subject).collect();
            subjects.sort_by(|one, other| one.system.name.cmp(&other.system.name));
            subjects.dedup_by(|one, other| Arc::ptr_eq(one, other));
            for subject in subjects {
                let own: Vec<Case> = cases
                    .iter()
                    .filter(|case| Arc::ptr_eq(&case.subject, subject))
                    .cloned()
                    .collect();
                let coverage = Coverage::of(
                    &subject.system,
                    documents.remove(&subject.system.name).unwrap_or_default(),
                );
                mistakes
                    .extend(dry_run(subject, &own, &coverage).await.map_err(anyhow::Error::from)?);
                subject.remarks().iter().for_each(|remark| print_error(&format!("note: {remark}")));
                forecast::print_predictions(subject).await;
                forecast::print_obstacles(subject, self.what.place.is_local()).await;
            }
            for report in &self.reports {
                print_error(&format!(
                    "note: a dry run has no verdict, so {} is not written",
                    report.path.display()
                ));
            }
            let count = |is_draft: bool| {
                cases
                    .iter()
                    .filter(|case| {
                        case.repetition == 1 && case.scenario.steps.is_empty() == is_draft
                    })
                    .count()
            };
            let found = if mistakes.is_empty() {
                "no mistakes".to_owned()
            } else {
                plural(mistakes.len(), "mistake")
            };
            let drafts = if count(true) == 0 {
                String::new()
            } else {
                format!(" and {}", plural(count(true), "draft"))
            };
            let shard = self.shard.map(|shard| format!(" of shard {shard}")).unwrap_or_default();
            let summary = format!(
                "dry run: {found} in {}{drafts}{shard}; nothing was tested\n",
                plural(count(false), "scenario")
            );
            print(&inert(
                &mistakes
                    .iter()
                    .flat_map(|mistake| [mistake.as_str(), "\n"])
                    .chain([summary.as_str()])
                    .collect::<String>(),
            ))?;
            Ok(if mistakes.is_empty() { Exit::Conformant } else { Exit::Usage })
        };
        let done = self.check(arguments).and_then(|_| self.with_planned_cases(arguments, report));
        done.map_err(|problem| Problem { exit: Exit::Usage, ..problem })
    }

    async fn cases(&self, subjects: &Subjects, config: &Config) -> Vec<Case> {
        let selection = self.what.selection();
        let repeat = usize::try_from(self.repeat).unwrap_or(usize::MAX);
        let only = self.comparison().scenarios;
        let cases = Case::of(&subjects.all, repeat, |guarantee, scenario| {
            self.takes_scenario(guarantee, scenario, config)
                && selection.takes(guarantee)
                && only.as_ref().is_none_or(|only| only.contains(&scenario.fingerprint()))
                && self.tags.as_ref().is_none_or(|tags| tags.take(&scenario.tags))
        });
        let exemptions = self.exemptions(subjects, config);
        let mut possible = Vec::new();
        for case in Case::for_each_redis(cases).await {
            let is_exempt =
                exemptions.iter().any(|one| one.covers(&case.subject.system.name, &case.guarantee));
            // Two versions may choose other members of a set, and a comparison needs the same
            // results of both.
            let is_represented = !self.is_comparison() && case.is_represented().await;
            if !is_exempt && !is_represented && !case.lacks_workers().await {
                possible.push(case);
            }
        }
        // An event that was asked for gets an answer, even if it cannot happen.
        let is_named =
            |event: Event| !event.changes_manifests() && self.events.contains(&Choice::One(event));
        let (asked, others) = possible
            .into_iter()
            .partition::<Vec<_>, _>(|case| case.tagged_event().is_some_and(is_named));
        let unchanged = &self.comparison().unchanged;
        Case::without_redis([asked, Case::applicable(others).await].concat(), unchanged)
    }

    /// The selected guarantees that do not run. In a comparison all run, so that a change cannot
    /// exempt what it breaks.
    fn exemptions(&self, subjects: &Subjects, config: &Config) -> Vec<Exemption> {
        if self.is_comparison() {
            Vec::new()
        } else {
            self.what.selection().exemptions(subjects, config)
        }
    }

    /// The arguments that choose some of the scenarios, written for a shell.
    fn selection(&self) -> impl Iterator<Item = String> {
        let tags = self.tags.iter().map(|tags| ("--tags", format!("'{tags}'")));
        let events = self.events.iter().map(|event| ("--event", event.to_string()));
        tags.chain(events).flat_map(|(name, value)| [name.to_owned(), value])
    }

    /// Whether `--event` leaves this event in.
    fn allows(&self, event: Event) -> bool {
        self.events.is_empty() || self.events.iter().any(|choice| choice.includes(event))
    }

    fn takes_defaults(&self) -> bool {
        self.events.is_empty()
            || self.events.iter().any(|choice| matches!(choice, Choice::Default | Choice::All))
    }

    /// Whether the event runs. One on request must be named somewhere.
    fn takes(&self, event: Event, config: &Config) -> bool {
        let is_named = !self.events.is_empty()
            || !self.what.selection().limited_by().is_empty()
            || self.required.contains(&event)
            || self.limits.requires(config, event);
        self.allows(event) && (is_named || !event.is_on_request())
    }

    fn takes_scenario(&self, guarantee: &str, scenario: &Scenario, config: &Config) -> bool {
        let mut events = scenario.tags.iter().filter_map(|tag| tag.parse::<Event>().ok());
        if is_generic(guarantee) && events.clone().next().is_none() {
            // The feature of a use runs only when it is asked for.
            let is_tagged = |tags: &Tags| tags.take(&scenario.tags) && !tags.take(&[]);
            !self.what.selection().limited_by().is_empty()
                || self.tags.as_ref().is_some_and(is_tagged)
        } else if is_generic(guarantee) {
            events.any(|event| self.takes(event, config))
        } else {
            self.takes_defaults() || events.any(|event| self.allows(event))
        }
    }
}
