//! `demo`: shows promises being tested, one after the other, to people who do not read YAML.

use super::{
    Arguments, Problem,
    progress::on_thread,
    report_file::{ReportFile, among},
    session::Session,
    what::What,
};
use crate::{
    case::Case,
    report::{Event, FORMATS, HTML, Narrator, Purpose, Recording, Run, Style, first_large, nearby, show},
    run::Keeping,
    verdict::{Exit, ScenarioResult},
    wait::{at_most, pause},
};
use anyhow::Context as _;
use clap::Args;
use std::{
    fs::{self, File},
    io::{self, IsTerminal as _},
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
/// Seconds in which a promise can be read aloud.
const READING: u16 = 5;

/// Show what is guaranteed, what is broken on purpose, and what clients see of it, for people who do not read YAML.
#[derive(Debug, Args)]
#[command(after_help = "\
Shows the scenarios with the tag @demo. If there are none, it shows one scenario for each of the first five guarantees.

Examples:
  # Show how a cache with Sentinels survives the loss of its master
  redis-conformance demo aikernel

  # Show what your own Redis keeps, and record it for a page
  redis-conformance demo path/to/k8s --record demo.svg")]
pub(super) struct Demo {
    #[command(flatten)]
    pub(super) what: What,

    /// Seconds to read each guarantee before it is tested. Press Enter to continue at once. Default: 5 on a terminal, otherwise 0.
    #[arg(long, value_name = "SECONDS")]
    pause: Option<u16>,

    /// Record the terminal. A FILE that ends in .svg becomes a picture; any other can be played with `asciinema play`. Can be repeated.
    #[arg(long, value_name = "FILE")]
    record: Vec<PathBuf>,

    /// Also write a report to a file, such as html=report.html. Can be repeated. The evidence folder always gets report.html.
    #[arg(long = "report", value_name = "FORMAT=FILE", value_parser = among(FORMATS, "html=report.html"))]
    reports: Vec<ReportFile<Run>>,
}

/// Gives the presenter time to read a promise.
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

impl Demo {
    /// Finds out, before anything starts, what would make the run useless.
    pub(super) fn check(&self, arguments: &Arguments) -> Result<(), Problem> {
        self.what.selection().names(&arguments.config()?)?;
        for path in &self.record {
            let opened = File::options().create(true).append(true).open(path);
            opened.with_context(|| format!("the recording {} cannot be written", path.display()))?;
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
        let told = move |runtime: &_, events| {
            on_thread(runtime, async move {
                let mut recording = Recording::of(io::stdout(), &style);
                show(events, Narrator::new(style), &mut recording).await;
                // Nobody waits for it where the run broke.
                drop(keep.send(recording));
            })
        };
        let mut session = Session::open(&self.what, &arguments.config()?, told, false, Keeping::default())?;
        session.take_time(CALM);
        let scenes = self.scenes(&session);
        let mut scenarios: Vec<ScenarioResult> = Vec::new();
        let terminal = io::stdin().is_terminal();
        let time = Duration::from_secs(self.pause.unwrap_or(if style.live { READING } else { 0 }).into());
        let keys = terminal.then(|| BufReader::new(tokio::io::stdin()).lines());
        let mut reader = Reader { time, keys };
        for (number, case) in scenes.iter().enumerate() {
            session.tell(Event::SceneOpened {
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
        let verdict = session.verdict(scenarios);
        let mut run = session.run(&self.what, arguments.config.as_deref(), session.clock.elapsed(), verdict);
        run.limited_by = run.verdict.guarantees().into_iter().flat_map(|guarantee| ["--guarantee".to_owned(), guarantee.id]).collect();
        let written = self.report(&run, session.folder());
        let page = written.as_ref().map(|page| format!("Report to share: {}", nearby(page))).unwrap_or_default();
        for remark in session.provider().remarks() {
            session.tell(Event::Remark(format!("{}.", first_large(&remark))));
        }
        session.tell(Event::Remark(format!("{}. {page}", first_large(&run.exit().reason))));
        session.finish();
        let recorded = kept.recv().context("the recording is lost").map_err(Problem::from).and_then(|recording| self.keep(&recording));
        session.close().and(written.map(drop)).and(recorded).map(|()| run.exit().exit)
    }

    /// What is shown, in the order of the documents.
    fn scenes(&self, session: &Session) -> Vec<Case> {
        let cases = Case::of(&session.subjects.all, 1, |guarantee, _| self.what.selection().takes(guarantee));
        let cases = session.wait_for(Case::known_to_compose(cases));
        let (chosen, others): (Vec<Case>, Vec<Case>) = cases.into_iter().partition(|case| case.is_tagged(TAG));
        if !chosen.is_empty() {
            return session.wait_for(Case::for_each_redis(chosen));
        }
        let mut scenes: Vec<Case> = Vec::new();
        let breaks = |case: &Case| case.scenario.steps.iter().any(|step| step.keyword.trim() == "When");
        let (telling, quiet): (Vec<Case>, Vec<Case>) = others.into_iter().partition(breaks);
        for case in if telling.is_empty() { quiet } else { telling } {
            if scenes.len() < SCENES && scenes.iter().all(|scene| scene.guarantee != case.guarantee) {
                scenes.push(case);
            }
        }
        session.wait_for(Case::for_each_redis(scenes))
    }

    /// Writes the page to hand over, and what else was asked for.
    fn report(&self, run: &Run, folder: &Path) -> Result<PathBuf, Problem> {
        let page = ReportFile::of(&HTML, folder.join("report.html"));
        self.reports.iter().chain([&page]).try_for_each(|report| report.write(run))?;
        Ok(page.path)
    }

    fn keep(&self, recording: &Recording<io::Stdout>) -> Result<(), Problem> {
        for path in &self.record {
            let is_picture = path.extension().is_some_and(|extension| extension == "svg");
            let text = if is_picture { recording.picture() } else { recording.moments() };
            fs::write(path, text).with_context(|| format!("the recording {} cannot be written", path.display()))?;
        }
        Ok(())
    }
}
