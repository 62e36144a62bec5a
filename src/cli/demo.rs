//! `demo`: shows guarantees being tested, one after the other, to people who do not read YAML.
//!
//! A scene is a `Case` that the demo shows. `--tour` instead runs a fixed list of guarantees of the
//! built-in systems at once.

use super::{
    CliArguments, CommandError,
    progress::on_thread,
    report_file::{ReportFile, report_parser},
    selection_args::SelectionArgs,
    session::RunSession,
};
use anyhow::Context as _;
use clap::Args;
use redis_conformance_base::{
    output::Stream,
    wait::{at_most, pause},
};
use redis_conformance_images::{WITHOUT_REGISTRY_VARIABLE, is_without_registries};
use redis_conformance_plan::config_file::Systems;
use redis_conformance_report::{
    Extras, FORMATS, HTML, Narrator, Recording, RunReport, Style, Tour, capitalize, nearby,
    shell_words, show,
};
use redis_conformance_scenario::{case::Case, run::ScenarioKeeper, unmeasured::RunRequirements};
use redis_conformance_systems::BUILT_INS;
use redis_conformance_verdicts::{
    Exit, ScenarioResult,
    progress::{Event, Purpose},
};
use std::{
    collections::BTreeSet,
    env,
    fs::{self, File},
    io::{self, IsTerminal as _},
    iter,
    path::{Path, PathBuf},
    sync::mpsc::channel,
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, Lines, Stdin},
    sync::mpsc::UnboundedReceiver,
};

/// The tag of scenarios that are worth showing, written `@demo` in a feature file.
const DEMO_TAG: &str = "demo";
/// The maximum number of scenes if no scenario has the tag.
const MAX_UNTAGGED_SCENES: usize = 5;
/// How long viewers see the healthy system before a fault is injected.
const PAUSE_BEFORE_FAULT: Duration = Duration::from_secs(2);
/// How often each scenario runs.
const REPEAT: usize = 1;
/// The time in which a guarantee can be read aloud.
const READING_SECONDS: u16 = 5;

/// A guarantee that `--tour` shows. Its first scenario runs, preferably one with the tag.
#[derive(Default)]
struct TourStop {
    system: &'static str,
    guarantee: &'static str,
    title: &'static str,
}

fn tour_stops() -> impl Iterator<Item = TourStop> {
    BUILT_INS.systems().flat_map(|system| {
        system.tour.iter().map(|&(guarantee, title)| TourStop {
            system: system.name,
            guarantee,
            title,
        })
    })
}

/// Show what is guaranteed, what is broken on purpose, and what clients see of it, for people who
/// do not read YAML.
#[derive(Debug, Args)]
#[command(after_help = "\
Shows the scenarios with the tag @demo. If there are none, it shows one scenario for each of the \
                        first five guarantees.

Examples:
  # See in one screen what the program does
  redis-conformance demo --tour

  # Show how a cache with Sentinels survives the loss of its master
  redis-conformance demo aikernel

  # Show what your own Redis keeps, and record it for a page
  redis-conformance demo path/to/k8s --record demo.svg")]
pub(super) struct Demo {
    #[command(flatten)]
    selection_args: SelectionArgs,

    /// Run five guarantees of the example systems at once, and show the results in one screen.
    #[arg(long, conflicts_with_all = ["names", "manifests", "guarantees", "pause"])]
    tour: bool,

    /// Seconds to read each guarantee before it is tested. Press Enter to continue at once.
    /// Default: 5 on a terminal, otherwise 0.
    #[arg(long, value_name = "SECONDS")]
    pause: Option<u16>,

    /// Record the terminal. A FILE that ends in .svg becomes a picture; any other can be played
    /// with `asciinema play`. Can be repeated.
    #[arg(long, value_name = "FILE")]
    record: Vec<PathBuf>,

    /// Also write a report to a file, such as html=report.html. Can be repeated. The evidence
    /// folder always gets report.html.
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = report_parser(FORMATS, "html=report.html"))]
    reports: Vec<ReportFile<RunReport>>,
}

/// Gives the presenter time to read a guarantee.
struct ReadingPause {
    time: Duration,
    /// The terminal's input, on which Enter ends the pause. `None` without a terminal.
    keys: Option<Lines<BufReader<Stdin>>>,
}

impl ReadingPause {
    async fn wait(&mut self) {
        if self.time.is_zero() {
            return;
        }
        match &mut self.keys {
            Some(keys) => drop(at_most(self.time, "Enter", keys.next_line()).await),
            None => pause(self.time).await,
        }
    }
}

/// This program's name if the PATH leads to it, otherwise its path.
fn program_name_or_path() -> String {
    let name = env!("CARGO_PKG_NAME");
    let installed = env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .find_map(|folder| folder.join(name).canonicalize().ok());
    match env::current_exe() {
        Ok(running) if installed.as_ref() != Some(&running) => running.display().to_string(),
        _ => name.to_owned(),
    }
}

/// Formats an indented shell command. Where a line would be wider than `width`, it ends with a
/// backslash and the command continues on the next line.
fn wrap_command(words: &[String], width: Option<usize>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            // The 3 columns are for two spaces and the backslash.
            Some(line) if width.is_none_or(|width| line.len() + word.len() + 3 <= width) => {
                *line = format!("{line} {word}");
            }
            Some(_) => lines.push(format!("    {word}")),
            None => lines.push(format!("  {word}")),
        }
    }
    lines.join(" \\\n")
}

/// Shows the events of the run on standard output, and returns a recording of that output.
async fn show_and_record(
    events: UnboundedReceiver<Event>,
    style: Style,
    is_tour: bool,
) -> Recording<Stream> {
    let mut recording = Recording::of(Stream::Stdout, &style);
    if is_tour {
        let screen = Tour::new(style, tour_stops().map(|stop| stop.title).collect());
        show(events, screen, &mut recording).await;
    } else {
        show(events, Narrator::new(style), &mut recording).await;
    }
    recording
}

/// Picks a scenario for each of the first few guarantees. If any scenarios inject a fault, only
/// those are considered.
fn pick_untagged_scenes(cases: Vec<Case>) -> Vec<Case> {
    let has_fault =
        |case: &Case| case.scenario.steps.iter().any(|step| step.keyword.trim() == "When");
    let (with_faults, without_faults): (Vec<Case>, Vec<Case>) =
        cases.into_iter().partition(has_fault);
    let candidates = if with_faults.is_empty() { without_faults } else { with_faults };

    let mut scenes: Vec<Case> = Vec::new();
    for case in candidates {
        let is_new_guarantee = scenes.iter().all(|scene| scene.guarantee != case.guarantee);
        if is_new_guarantee && scenes.len() < MAX_UNTAGGED_SCENES {
            scenes.push(case);
        }
    }
    scenes
}

impl Demo {
    /// Returns the selection flags. With `--tour`, they name the systems of the tour.
    pub(super) fn selection_args(&self) -> SelectionArgs {
        if !self.tour {
            return self.selection_args.clone();
        }

        let mut systems: Vec<String> = tour_stops().map(|stop| stop.system.to_owned()).collect();
        systems.dedup();
        self.selection_args.with_names(systems)
    }

    /// Checks the selection and the output files before anything starts.
    pub(super) fn check(&self, arguments: &CliArguments) -> Result<(), CommandError> {
        self.selection_args().selection().names(&arguments.config()?)?;
        for path in &self.record {
            let opened = File::options().create(true).append(true).open(path);
            opened
                .with_context(|| format!("the recording {} cannot be written", path.display()))?;
        }
        self.reports.iter().try_for_each(ReportFile::check)
    }

    /// Returns the reports and recordings that the command writes.
    #[cfg(feature = "docker")]
    pub(super) fn files(&self) -> Vec<PathBuf> {
        self.reports.iter().map(|report| report.path.clone()).chain(self.record.clone()).collect()
    }

    /// Runs the demo. On the local target, this is called inside the node, the sandbox in which
    /// local pods run.
    pub(super) fn run(&self, arguments: &CliArguments) -> Result<Exit, CommandError> {
        let style = Style::of(&io::stdout(), arguments.color);
        let (recording_sender, recording_receiver) = channel();
        let is_tour = self.tour;
        let display = move |runtime: &_, events| {
            on_thread(runtime, async move {
                let recording = show_and_record(events, style, is_tour).await;
                // Nothing receives the recording if the run failed.
                drop(recording_sender.send(recording));
            })
        };

        let selection_args = self.selection_args();
        let mut config = arguments.config()?;
        // The tour shows the built-in systems, whatever the user's are called.
        if self.tour {
            config.systems = Systems::default();
        }
        let keep_running = false;
        let mut session = RunSession::open(
            &selection_args,
            &config,
            display,
            keep_running,
            ScenarioKeeper::default(),
        )?;
        let selection_remarks = session.remarks();
        // The origins of the manifests are read now, because the files may change during the run.
        let origins = session.origins(&selection_args);

        let scenarios = if self.tour {
            Self::run_tour(&mut session)?
        } else {
            self.run_scenes(&mut session, &style)
        };
        let run = Self::summarize(&session, &selection_args, arguments, scenarios);

        let extras = Extras { origins: &origins, charts: &session.charts(), ..Extras::default() };
        let html_report = self.write_reports(&run, extras, session.folder());
        let closing =
            self.closing_remarks(&session, &run, selection_remarks, html_report.as_deref().ok());
        session.emit(Event::Remark(closing));
        if self.tour {
            session.emit(Event::Remark(self.next_commands(style.width)));
        }
        session.finish();

        // `finish` has ended the display, so its recording is complete.
        let recorded = recording_receiver
            .recv()
            .context("the recording is lost")
            .map_err(CommandError::from)
            .and_then(|recording| self.save_recording(&recording));
        // A failure to write a file is returned only now, so that the target is cleaned up first.
        session.close()?;
        html_report?;
        recorded?;
        Ok(run.exit().exit)
    }

    /// Builds the data for the reports, limited to the guarantees that were shown.
    fn summarize(
        session: &RunSession,
        selection_args: &SelectionArgs,
        arguments: &CliArguments,
        scenarios: Vec<ScenarioResult>,
    ) -> RunReport {
        let verdict = session.verdict(scenarios);
        let mut run = session.run_report(
            selection_args,
            arguments.config.as_deref(),
            session.clock.elapsed(),
            verdict,
        );
        // The demo has no flags that require a measurement, so no cases are needed for this. A path
        // without a Redis still counts as not measured.
        let no_cases: &[Case] = &[];
        run.unmeasured = session.wait_for(RunRequirements::default().why_unmeasured(
            &session.subjects,
            no_cases,
            &run.verdict,
        ));

        // These flags limit a repetition of the run to the guarantees that were shown.
        run.limited_by = run
            .verdict
            .guarantees()
            .into_iter()
            .flat_map(|guarantee| ["--guarantee".to_owned(), guarantee.id])
            .collect();
        run
    }

    /// Returns the text that ends the demo. `html_report` is `None` if it could not be written.
    fn closing_remarks(
        &self,
        session: &RunSession,
        run: &RunReport,
        selection_remarks: BTreeSet<String>,
        html_report: Option<&Path>,
    ) -> String {
        let report_line = html_report
            .map_or_default(|html_report| format!("Report to share: {}", nearby(html_report)));

        let mut remarks = vec![format!("This was {}.", run.platform())];
        remarks.extend(
            session.provider().remarks().iter().map(|remark| format!("{}.", capitalize(remark))),
        );
        remarks.extend(session.failed_pulls());
        if !self.tour {
            remarks.extend(selection_remarks);
        }
        remarks.push(format!("{}.\n{report_line}", capitalize(&run.exit().reason)));
        remarks.join("\n")
    }

    /// Suggests two commands to try after the tour. The second one works wherever the tour has
    /// worked.
    fn next_commands(&self, width: Option<usize>) -> String {
        let program = program_name_or_path();
        let last_stop = tour_stops().last().unwrap_or_default();

        let verify = self.quoted_command(&[&program, "verify", "."]);
        let mut demo = self.quoted_command(&[
            &program,
            "demo",
            last_stop.system,
            "--guarantee",
            last_stop.guarantee,
        ]);
        // If the tour ran without image registries, the suggested command must do so too. It names
        // the variable, because in a checkout `cargo run` sets it and the user's shell does not.
        if is_without_registries() {
            demo.insert(0, format!("{WITHOUT_REGISTRY_VARIABLE}=1"));
        }

        let verify = wrap_command(&verify, width);
        let demo = wrap_command(&demo, width);
        format!(
            "Test your own manifests, in the root of their repository:\n{verify}\nWatch the \
             failover step by step:\n{demo}"
        )
    }

    /// Appends the flags that chose this run's target, and quotes each word for a shell.
    fn quoted_command(&self, words: &[&str]) -> Vec<String> {
        let target_flags = self.selection_args.place.to_arguments();
        let words = words.iter().copied().chain(target_flags.iter().map(String::as_str));
        words.map(|word| shell_words(iter::once(word))).collect()
    }

    fn run_tour(session: &mut RunSession) -> Result<Vec<ScenarioResult>, CommandError> {
        let mut cases = Vec::new();
        for TourStop { system, guarantee: id, .. } in tour_stops() {
            let candidates =
                Case::of(&session.subjects.all, REPEAT, |guarantee, _| guarantee == id);
            // `false` sorts first, so a tagged scenario wins.
            let Some(case) = candidates.into_iter().min_by_key(|case| !case.is_tagged(DEMO_TAG))
            else {
                // End the progress display before the error is printed.
                session.finish();
                return Err(CommandError::usage(format!(
                    "--tour needs {id}, which features/{system} lacks; restore it"
                )));
            };
            cases.push(case);
        }
        Ok(session.run_cases(Purpose::Verify, &cases))
    }

    /// Runs one scenario after the other, with time to read each guarantee.
    fn run_scenes(&self, session: &mut RunSession, style: &Style) -> Vec<ScenarioResult> {
        session.set_pause_before_fault(PAUSE_BEFORE_FAULT);
        let scenes = self.scenes(session);

        let default_seconds = if style.live { READING_SECONDS } else { 0 };
        let time = Duration::from_secs(self.pause.unwrap_or(default_seconds).into());
        let keys = io::stdin().is_terminal().then(|| BufReader::new(tokio::io::stdin()).lines());
        let mut reading_pause = ReadingPause { time, keys };

        let mut scenarios = Vec::new();
        for (number, case) in scenes.iter().enumerate() {
            session.emit(Event::SceneOpened {
                number: format!("{} of {}", number + 1, scenes.len()),
                document: case.feature.clone(),
                guarantee: case.guarantee.clone(),
                // The text of the guarantee, which viewers read during the pause.
                promise: case.promise.clone(),
            });
            session.wait_for(session.cancel.run_until_cancelled(reading_pause.wait()));
            if session.interrupted() {
                break;
            }
            scenarios.extend(session.run_cases(Purpose::Verify, std::slice::from_ref(case)));
        }
        scenarios
    }

    /// Returns the scenarios to show, in the order of the documents.
    fn scenes(&self, session: &RunSession) -> Vec<Case> {
        let cases = Case::of(&session.subjects.all, REPEAT, |guarantee, _| {
            self.selection_args.selection().includes_guarantee(guarantee)
        });
        // Drops the cases of Compose files whose event does not exist in Docker Compose.
        let cases = session.wait_for(Case::known_to_compose(cases));

        let (tagged, untagged): (Vec<Case>, Vec<Case>) =
            cases.into_iter().partition(|case| case.is_tagged(DEMO_TAG));
        let scenes = if tagged.is_empty() { pick_untagged_scenes(untagged) } else { tagged };
        session.wait_for(Case::for_each_redis(scenes))
    }

    /// Writes the reports of `--report`, and the HTML page in `folder`. Returns the page's path.
    fn write_reports(
        &self,
        run: &RunReport,
        extras: Extras<'_>,
        folder: &Path,
    ) -> Result<PathBuf, CommandError> {
        let html_report = ReportFile::new(&HTML, folder.join("report.html"));
        for report in self.reports.iter().chain([&html_report]) {
            report.write_text(&report.format.render_with(run, extras, &Style::PLAIN))?;
        }
        Ok(html_report.path)
    }

    fn save_recording(&self, recording: &Recording<Stream>) -> Result<(), CommandError> {
        for path in &self.record {
            let is_picture = path.extension().is_some_and(|extension| extension == "svg");
            // `moments` gives an asciinema cast.
            let text = if is_picture { recording.picture() } else { recording.moments() };
            fs::write(path, text)
                .with_context(|| format!("the recording {} cannot be written", path.display()))?;
        }
        Ok(())
    }
}
