//! `demo`: shows guarantees being tested, one after the other, to people who do not read YAML.

use super::{
    Arguments, Problem,
    progress::on_thread,
    report_file::{ReportFile, among},
    session::Session,
    what::What,
};
use crate::{
    base::wait::{at_most, pause},
    config_file::Systems,
    report::{
        Event, Extras, FORMATS, HTML, Narrator, Purpose, Recording, Run, Style, Tour, first_large,
        nearby, shell_words, show,
    },
    scenario::{case::Case, run::Keeping, unmeasured::Asked},
    systems::BUILT_INS,
    targets::image::{WITHOUT, is_without_registries},
    verdicts::{Exit, ScenarioResult},
};
use anyhow::Context as _;
use clap::Args;
use std::{
    env,
    fs::{self, File},
    io::{self, IsTerminal as _},
    iter,
    path::{Path, PathBuf},
    sync::mpsc::channel,
    time::Duration,
};
use tokio::io::{AsyncBufReadExt as _, BufReader, Lines, Stdin};

/// The tag of scenarios that are worth showing.
const TAG: &str = "demo";
/// So many scenes where no scenario has the tag.
const SCENES: usize = 5;
/// So long viewers see how it runs before something is broken.
const CALM: Duration = Duration::from_secs(2);
/// Seconds in which a guarantee can be read aloud.
const READING: u16 = 5;

/// What `--tour` shows: system, guarantee and title. Of each guarantee the first scenario runs,
/// preferably one with the tag.
fn tour() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    BUILT_INS
        .systems()
        .flat_map(|system| system.tour.iter().map(|(id, title)| (system.name, *id, *title)))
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
    what: What,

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
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = among(FORMATS, "html=report.html"))]
    reports: Vec<ReportFile<Run>>,
}

/// Gives the presenter time to read a guarantee.
struct Reader {
    time: Duration,
    /// Where Enter can be pressed.
    keys: Option<Lines<BufReader<Stdin>>>,
}

impl Reader {
    async fn read(&mut self) {
        match &mut self.keys {
            _ if self.time.is_zero() => {}
            Some(keys) => drop(at_most(self.time, "Enter", keys.next_line()).await),
            None => pause(self.time).await,
        }
    }
}

/// This program's name if the PATH leads to it, otherwise its path.
fn program() -> String {
    let name = env!("CARGO_PKG_NAME");
    let installed = env::split_paths(&env::var_os("PATH").unwrap_or_default())
        .find_map(|folder| folder.join(name).canonicalize().ok());
    env::current_exe()
        .ok()
        .filter(|own| Some(own) != installed.as_ref())
        .map_or_else(|| name.to_owned(), |own| own.display().to_string())
}

/// An indented command, which continues after a backslash where it is too wide.
fn continued(words: &[String], width: Option<usize>) -> String {
    let mut lines: Vec<String> = Vec::new();
    for word in words {
        match lines.last_mut() {
            Some(line) if width.is_none_or(|width| line.len() + word.len() + 3 <= width) => {
                *line = format!("{line} {word}");
            }
            Some(_) => lines.push(format!("    {word}")),
            None => lines.push(format!("  {word}")),
        }
    }
    lines.join(" \\\n")
}

impl Demo {
    pub(super) fn what(&self) -> What {
        let mut systems: Vec<String> = tour().map(|(system, ..)| system.to_owned()).collect();
        systems.dedup();
        if self.tour { self.what.with_names(systems) } else { self.what.clone() }
    }

    /// Finds out, before anything starts, what would make the run useless.
    pub(super) fn check(&self, arguments: &Arguments) -> Result<(), Problem> {
        self.what().selection().names(&arguments.config()?)?;
        for path in &self.record {
            let opened = File::options().create(true).append(true).open(path);
            opened
                .with_context(|| format!("the recording {} cannot be written", path.display()))?;
        }
        self.reports.iter().try_for_each(ReportFile::check)
    }

    /// The files that it writes.
    #[cfg(feature = "docker")]
    pub(super) fn files(&self) -> Vec<PathBuf> {
        self.reports.iter().map(|report| report.path.clone()).chain(self.record.clone()).collect()
    }

    /// Runs within the node.
    pub(super) fn run(&self, arguments: &Arguments) -> Result<Exit, Problem> {
        let style = Style::of(&io::stdout(), arguments.color);
        let (keep, kept) = channel();
        let is_tour = self.tour;
        let display = move |runtime: &_, events| {
            on_thread(runtime, async move {
                let mut recording = Recording::of(io::stdout(), &style);
                if is_tour {
                    show(
                        events,
                        Tour::new(style, tour().map(|(.., title)| title).collect()),
                        &mut recording,
                    )
                    .await;
                } else {
                    show(events, Narrator::new(style), &mut recording).await;
                }
                // Nothing receives it if the run failed.
                drop(keep.send(recording));
            })
        };
        let what = self.what();
        let mut config = arguments.config()?;
        // The tour shows the built-in systems, whatever the user's are called.
        if self.tour {
            config.systems = Systems::default();
        }
        let mut session = Session::open(&what, &config, display, false, Keeping::default())?;
        let of_selection = session.remarks().into_iter().filter(|_| !self.tour);
        let origins = session.origins(&what);
        let scenarios = if self.tour {
            Self::run_tour(&mut session)?
        } else {
            self.run_scenes(&mut session, &style)
        };
        let verdict = session.verdict(scenarios);
        let mut run =
            session.run(&what, arguments.config.as_deref(), session.clock.elapsed(), verdict);
        run.unmeasured =
            session.wait_for(Asked::default().why_unmeasured(&session.subjects, &[], &run.verdict));
        run.limited_by = run
            .verdict
            .guarantees()
            .into_iter()
            .flat_map(|guarantee| ["--guarantee".to_owned(), guarantee.id])
            .collect();
        let written =
            self.report(&run, Extras { origins: &origins, ..Extras::default() }, session.folder());
        let page = written
            .as_ref()
            .map(|page| format!("Report to share: {}", nearby(page)))
            .unwrap_or_default();
        let mut remarks = vec![format!("This was {}.", run.platform())];
        remarks.extend(
            session.provider().remarks().iter().map(|remark| format!("{}.", first_large(remark))),
        );
        remarks.extend(session.failed_pulls());
        remarks.extend(of_selection);
        remarks.push(format!("{}.\n{page}", first_large(&run.exit().reason)));
        session.emit(Event::Remark(remarks.join("\n")));
        if self.tour {
            session.emit(Event::Remark(self.next_commands(style.width)));
        }
        session.finish();
        let recorded = kept
            .recv()
            .context("the recording is lost")
            .map_err(Problem::from)
            .and_then(|recording| self.keep(&recording));
        session.close().and(written.map(drop)).and(recorded).map(|()| run.exit().exit)
    }

    /// The last command needs nothing that the tour did not need.
    fn next_commands(&self, width: Option<usize>) -> String {
        let (program, (system, id, _)) = (program(), tour().last().unwrap_or_default());
        let place = self.what.place.chosen_by();
        let command = |words: &[&str]| -> Vec<String> {
            let words = [program.as_str()]
                .into_iter()
                .chain(words.iter().copied())
                .chain(place.iter().map(String::as_str));
            words.map(|word| shell_words(iter::once(word))).collect()
        };
        let verify = command(&["verify", "."]);
        let mut demo = command(&["demo", system, "--guarantee", id]);
        // `cargo run` sets it in a checkout, and the user's shell does not.
        if is_without_registries() {
            demo.insert(0, format!("{WITHOUT}=1"));
        }
        let [verify, demo] = [verify, demo].map(|words| continued(&words, width));
        format!(
            "Test your own manifests, in the root of their repository:\n{verify}\nWatch the \
             failover step by step:\n{demo}"
        )
    }

    fn run_tour(session: &mut Session) -> Result<Vec<ScenarioResult>, Problem> {
        let mut cases = Vec::new();
        for (system, id, _) in tour() {
            let of_guarantee = Case::of(&session.subjects.all, 1, |guarantee, _| guarantee == id);
            let Some(case) = of_guarantee.into_iter().min_by_key(|case| !case.is_tagged(TAG))
            else {
                session.finish();
                return Err(Problem::usage(format!(
                    "--tour needs {id}, which features/{system} lacks; restore it"
                )));
            };
            cases.push(case);
        }
        Ok(session.try_cases(Purpose::Verify, &cases))
    }

    /// Runs one scenario after the other, with time to read each guarantee.
    fn run_scenes(&self, session: &mut Session, style: &Style) -> Vec<ScenarioResult> {
        session.take_time(CALM);
        let scenes = self.scenes(session);
        let mut scenarios = Vec::new();
        let terminal = io::stdin().is_terminal();
        let time =
            Duration::from_secs(self.pause.unwrap_or(if style.live { READING } else { 0 }).into());
        let keys = terminal.then(|| BufReader::new(tokio::io::stdin()).lines());
        let mut reader = Reader { time, keys };
        for (number, case) in scenes.iter().enumerate() {
            session.emit(Event::SceneOpened {
                number: format!("{} of {}", number + 1, scenes.len()),
                document: case.feature.clone(),
                guarantee: case.guarantee.clone(),
                promise: case.promise.clone(),
            });
            session.wait_for(session.cancel.run_until_cancelled(reader.read()));
            if session.interrupted() {
                break;
            }
            scenarios.extend(session.try_cases(Purpose::Verify, std::slice::from_ref(case)));
        }
        scenarios
    }

    /// What is shown, in the order of the documents.
    fn scenes(&self, session: &Session) -> Vec<Case> {
        let cases = Case::of(&session.subjects.all, 1, |guarantee, _| {
            self.what.selection().takes(guarantee)
        });
        let cases = session.wait_for(Case::known_to_compose(cases));
        let (chosen, others): (Vec<Case>, Vec<Case>) =
            cases.into_iter().partition(|case| case.is_tagged(TAG));
        if !chosen.is_empty() {
            return session.wait_for(Case::for_each_redis(chosen));
        }
        let mut scenes: Vec<Case> = Vec::new();
        let breaks =
            |case: &Case| case.scenario.steps.iter().any(|step| step.keyword.trim() == "When");
        let (with_faults, quiet): (Vec<Case>, Vec<Case>) = others.into_iter().partition(breaks);
        for case in if with_faults.is_empty() { quiet } else { with_faults } {
            if scenes.len() < SCENES && scenes.iter().all(|scene| scene.guarantee != case.guarantee)
            {
                scenes.push(case);
            }
        }
        session.wait_for(Case::for_each_redis(scenes))
    }

    /// Writes the page to hand over, and what else was asked for.
    fn report(&self, run: &Run, extras: Extras<'_>, folder: &Path) -> Result<PathBuf, Problem> {
        let page = ReportFile::of(&HTML, folder.join("report.html"));
        self.reports.iter().chain([&page]).try_for_each(|report| {
            report.write_text(&report.format.render_with(run, extras, &Style::PLAIN))
        })?;
        Ok(page.path)
    }

    fn keep(&self, recording: &Recording<io::Stdout>) -> Result<(), Problem> {
        for path in &self.record {
            let is_picture = path.extension().is_some_and(|extension| extension == "svg");
            let text = if is_picture { recording.picture() } else { recording.moments() };
            fs::write(path, text)
                .with_context(|| format!("the recording {} cannot be written", path.display()))?;
        }
        Ok(())
    }
}
