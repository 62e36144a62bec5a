//! Shows the progress of a run, from the events that the runner sends.
//!
//! A terminal gets a *frame*: a few lines that are redrawn in place, which `Style::live` allows. It
//! has the current step of each scenario, what the step waits for, and the time until that wait
//! times out. A log gets a line for each finished scenario, and a periodic reminder of what is
//! still running.
//!
//! `Event` is a message from the runner. A `observation::Event` is something else: a built-in
//! disruption, such as a deleted pod, whose results the final report shows in a table.

use super::{
    Style,
    causes::{CauseKey, cause_text, sign, word},
    mistakes::{GOOD, NOT_COUNTED},
    pulls::Pulls,
    style::{Paint, plural, seconds, strip_control_chars},
    survival::progress_line,
};
use redis_conformance_base::wait::Waiting;
use redis_conformance_verdicts::{
    Outcome, ScenarioResult, Standing,
    progress::{Event, Purpose, START_CHECK},
    survival,
};
use std::{
    collections::BTreeMap,
    io::Write,
    time::{Duration, Instant},
};
use tokio::sync::mpsc::UnboundedReceiver;

/// The maximum number of rows for running scenarios.
const MAX_RUNNING_ROWS: usize = 8;
/// How often the frame is redrawn.
const REDRAW_INTERVAL: Duration = Duration::from_millis(100);
/// How often a log is reminded of what is still running.
const REMINDER_INTERVAL: Duration = Duration::from_secs(15);
/// The width of the frame if that of the terminal is unknown.
const DEFAULT_WIDTH: usize = 80;
/// The minimum width of the frame's first column.
const MIN_NAME_WIDTH: usize = 8;

/// Turns the events of a run into lines of progress.
pub trait Screen: Send {
    /// Handles an event and returns the lines to print permanently.
    fn take(&mut self, event: Event, now: Instant) -> Vec<String>;
    /// Returns the lines that show the current state. The next frame replaces them.
    fn frame(&self, now: Instant) -> Vec<String>;
    /// Whether the output can be redrawn in place.
    fn is_live(&self) -> bool;
    /// Returns the current state as lines for a log.
    fn reminder(&self, _now: Instant) -> Vec<String> {
        Vec::new()
    }
}

/// The usual progress display: counts of finished scenarios, and the steps of running ones.
#[derive(Debug)]
pub struct Progress {
    style: Style,
    run_started: Instant,
    purpose: Purpose,
    /// The guarantee id or event name of each scenario of the run.
    scenario_names: Vec<String>,
    /// The running scenarios, by their index in the list of all scenarios above.
    running: BTreeMap<usize, RunningScenario>,
    /// The container images that are being downloaded.
    pulls: Pulls,
    finished_count: usize,
    /// The number of finished scenarios with each outcome. Those of built-in disruptions are not
    /// counted, because the final report has a table for them.
    outcome_counts: BTreeMap<Standing, usize>,
    /// The number of finished scenarios that have noticed their mutant.
    noticed_count: usize,
    /// The first guarantee for which each cause was reported.
    first_guarantee_by_cause: BTreeMap<CauseKey, String>,
}

#[derive(Debug)]
struct RunningScenario {
    /// The text of the current step. It is empty until the first step starts.
    step: String,
    /// When the current step started, or the scenario if no step has.
    step_started: Instant,
    waiting: Option<Waiting>,
}

impl RunningScenario {
    fn new(step: &str, since: Instant) -> Self {
        Self { step: strip_control_chars(step), step_started: since, waiting: None }
    }

    fn step(&self) -> &str {
        if self.step.is_empty() { "is being set up" } else { &self.step }
    }

    /// Returns the step and what it waits for. Scenarios with the same activity share a row.
    fn activity(&self) -> (&str, Option<&str>) {
        (&self.step, self.waiting.as_ref().map(|waiting| waiting.what.as_str()))
    }
}

/// A running scenario, and the number of others that are in the same step and wait for the same
/// thing.
struct ActivityGroup<'a> {
    id: &'a str,
    running: &'a RunningScenario,
    others: usize,
}

impl ActivityGroup<'_> {
    fn name(&self) -> String {
        if self.others == 0 {
            self.id.to_owned()
        } else {
            format!("{} and {} more", self.id, self.others)
        }
    }

    fn line(&self, now: Instant) -> String {
        let wait = match &self.running.waiting {
            Some(waiting) => format!(" (waits for {}, {})", waiting.what, time_left(waiting, now)),
            None => String::new(),
        };
        format!("{}  {}{wait}", self.name(), self.running.step())
    }

    /// Returns the step and the time for the group's row in the frame. The time counts down during
    /// a wait, and up otherwise.
    fn activity_and_time(&self, now: Instant) -> (String, String) {
        let running = self.running;
        match &running.waiting {
            Some(waiting) => (
                format!("{} · waits for {}", running.step(), waiting.what),
                time_left(waiting, now),
            ),
            None => (
                running.step().to_owned(),
                seconds(now.saturating_duration_since(running.step_started)),
            ),
        }
    }
}

/// The line for the scenarios that are not shown.
fn overflow_line(groups: &[ActivityGroup<'_>]) -> Option<String> {
    let count: usize = groups.iter().skip(MAX_RUNNING_ROWS).map(|group| 1 + group.others).sum();
    (count > 0).then(|| format!("and {count} more"))
}

impl Progress {
    /// Creates the display for a run that starts at `now`.
    #[must_use]
    pub fn new(style: Style, now: Instant) -> Self {
        Self {
            style,
            run_started: now,
            purpose: Purpose::Verify,
            scenario_names: Vec::new(),
            running: BTreeMap::new(),
            pulls: Pulls::default(),
            finished_count: 0,
            outcome_counts: BTreeMap::new(),
            noticed_count: 0,
            first_guarantee_by_cause: BTreeMap::new(),
        }
    }

    /// The running scenarios, grouped by their step and what it waits for. The one that has run
    /// longest comes first.
    fn groups(&self) -> Vec<ActivityGroup<'_>> {
        let mut oldest_first: Vec<(&usize, &RunningScenario)> = self.running.iter().collect();
        oldest_first.sort_by_key(|(_, running)| running.step_started);

        let mut groups: Vec<ActivityGroup<'_>> = Vec::new();
        for (index, running) in oldest_first {
            match groups.iter_mut().find(|group| group.running.activity() == running.activity()) {
                Some(group) => group.others += 1,
                None => groups.push(ActivityGroup {
                    id: self.scenario_names.get(*index).map_or("", String::as_str),
                    running,
                    others: 0,
                }),
            }
        }
        groups
    }

    /// Returns the line of a finished scenario. `same_cause_as` is the id of an earlier guarantee
    /// that ended for the same reason.
    fn finished_line(&self, result: &ScenarioResult, same_cause_as: Option<&str>) -> String {
        let standing = result.outcome.standing();
        let total = self.scenario_names.len();
        let digits = total.to_string().len();
        let number =
            self.style.paint(Paint::Quiet, format!("[{:digits$}/{total}]", self.finished_count));
        let is_under_mutant = self.purpose == Purpose::Mutants;
        if !is_under_mutant && let Some(survival) = &result.survival {
            return format!("{number} {}", progress_line(survival, standing, &self.style));
        }

        let usual_sign = match result.outcome {
            Outcome::Passed if !result.findings.is_empty() => super::terminal::WARNING,
            _ if result.is_blocked() => super::terminal::BLOCKED,
            _ => sign(standing),
        };
        let ((sign, paint), suffix) = match describe_under_mutant(result) {
            Some(description) if is_under_mutant => description,
            _ => (usual_sign, outcome_suffix(result, same_cause_as)),
        };
        let line = format!(
            "{}  {} {}{suffix}",
            result.guarantee,
            strip_control_chars(&result.scenario),
            seconds(result.took),
        );
        format!("{number} {} {}", self.style.paint(paint, sign), strip_control_chars(&line))
    }

    fn start_step(&mut self, index: usize, text: &str, now: Instant) {
        let is_built_in_disruption = self
            .scenario_names
            .get(index)
            .is_some_and(|name| name.parse::<survival::Event>().is_ok());
        let step = if is_built_in_disruption { disruption_phase(text) } else { text };
        self.running.insert(index, RunningScenario::new(step, now));
    }

    /// Counts a finished scenario, and returns its line unless it can wait for the final report.
    fn finish_scenario(&mut self, index: usize, result: &ScenarioResult) -> Option<String> {
        self.running.remove(&index);
        let standing = result.outcome.standing();
        self.finished_count += 1;
        if self.purpose == Purpose::Mutants {
            self.noticed_count += usize::from(has_noticed_mutant(result));
        } else if result.survival.is_none() {
            *self.outcome_counts.entry(standing).or_default() += 1;
        }

        let is_no_failure =
            matches!(standing, Standing::Holds | Standing::HoldsInPart | Standing::NotProven);
        // A mutant is a copy of the manifests that is broken on purpose, so scenarios should fail.
        let is_expected = is_no_failure || self.purpose == Purpose::Mutants;
        let same_cause_as = self.record_cause(result);

        // A terminal shows each new failure at once. The final report has the rest, including the
        // table of which writes each Redis keeps.
        let can_wait = is_expected || same_cause_as.is_some() || result.survival.is_some();
        if self.style.live && can_wait {
            return None;
        }
        Some(self.finished_line(result, same_cause_as.as_deref()))
    }

    /// Remembers the scenario's cause. Returns the guarantee for which this cause was first
    /// reported, if that is another guarantee.
    fn record_cause(&mut self, result: &ScenarioResult) -> Option<String> {
        let cause = CauseKey::for_scenario(result)?;
        let first =
            self.first_guarantee_by_cause.entry(cause).or_insert_with(|| result.guarantee.clone());
        if *first == result.guarantee { None } else { Some(first.clone()) }
    }

    /// Returns the lines that say what was running when the run was interrupted.
    fn interruption_lines(
        &self,
        other_activities: impl IntoIterator<Item = String>,
        now: Instant,
    ) -> Vec<String> {
        let mut activities: Vec<String> =
            self.groups().iter().map(|group| group.line(now)).collect();
        activities.extend(other_activities);

        let heading = if activities.is_empty() {
            "interrupted"
        } else {
            "interrupted; taking everything down. It was doing:"
        };
        let mut lines = vec![self.style.paint(Paint::Warning, heading)];
        lines.extend(
            activities.iter().map(|activity| format!("  {}", strip_control_chars(activity))),
        );
        lines
    }

    fn width(&self) -> usize {
        self.style.width.unwrap_or(DEFAULT_WIDTH)
    }

    /// Returns the first line of the frame: the finished scenarios, the time and the outcomes.
    fn counts_line(&self, now: Instant) -> String {
        let mut counts = format!(
            "{}/{} scenarios · {}",
            self.finished_count,
            self.scenario_names.len(),
            seconds(now.duration_since(self.run_started))
        );
        for (standing, number) in &self.outcome_counts {
            let (sign, _) = sign(*standing);
            counts.push_str(&format!(" · {sign} {number}"));
        }
        if self.noticed_count > 0 {
            counts.push_str(&format!(" · {} {} noticed", GOOD.0, self.noticed_count));
        }
        self.style.paint(Paint::Strong, Style::cut(&counts, self.width()))
    }

    /// Returns a row of the frame, with `time` at the right edge.
    fn row(&self, name: &str, name_width: usize, text: &str, time: &str) -> String {
        // Two blanks stand before each of the three columns.
        const GAPS: usize = 6;

        let text_width = self.width().saturating_sub(GAPS + name_width + time.chars().count());
        format!(
            "  {name:name_width$}  {}  {}",
            Style::fit(text, text_width),
            self.style.paint(Paint::Quiet, time)
        )
    }
}

fn has_noticed_mutant(result: &ScenarioResult) -> bool {
    let has_failed = matches!(result.outcome, Outcome::Failed { .. });
    has_failed && !result.is_blocked() && result.guarantee != START_CHECK
}

/// Returns the sign and the end of the line for a scenario that passed or failed under a mutant. A
/// failure is good news there. A pass is no bad news yet, because another scenario may fail.
fn describe_under_mutant(result: &ScenarioResult) -> Option<((&'static str, Paint), String)> {
    let reason = cause_text(result).lines().next().unwrap_or_default();
    match result.outcome {
        _ if has_noticed_mutant(result) => Some((GOOD, format!(": noticed ({reason})"))),
        Outcome::Passed if result.guarantee == START_CHECK => Some((NOT_COUNTED, ": yes".into())),
        Outcome::Passed => Some((NOT_COUNTED, ": not noticed".into())),
        Outcome::Failed { .. } if result.guarantee == START_CHECK => {
            Some((NOT_COUNTED, format!(": no ({reason})")))
        }
        _ => None,
    }
}

/// Says why a scenario did not pass, or refers to the earlier guarantee that had the same cause.
///
/// A scenario is blocked if it failed because of a fault that its guarantee is not about.
fn outcome_suffix(result: &ScenarioResult, same_cause_as: Option<&str>) -> String {
    let standing = result.outcome.standing();
    let reason = cause_text(result).lines().next().unwrap_or_default();
    match (&result.outcome, same_cause_as) {
        (Outcome::Passed, _) => String::new(),
        (_, Some(first)) if result.is_blocked() => format!(": blocked, see {first}"),
        (_, None) if result.is_blocked() => format!(": blocked ({reason})"),
        (_, Some(first)) => format!(": {}, as {first}", word(standing)),
        (Outcome::Unsupported { capability, .. }, None) => {
            format!(": {}: {capability}", word(standing))
        }
        (Outcome::Skipped { .. } | Outcome::Broken { .. }, None) => {
            format!(": {}: {reason}", word(standing))
        }
        (Outcome::Failed { .. }, None) => format!(": {reason}"),
    }
}

impl Screen for Progress {
    fn take(&mut self, event: Event, now: Instant) -> Vec<String> {
        let mut lines = Vec::new();
        match event {
            Event::RunStarted { run_id, purpose, selected, jobs } => {
                // A run can have several rounds, such as the unchanged manifests and then their
                // mutants. Each round counts from zero.
                *self = Self { purpose, scenario_names: selected, ..Self::new(self.style, now) };
                let variant = match purpose {
                    Purpose::Verify => "",
                    Purpose::Baseline => ", unchanged",
                    Purpose::Mutants => ", under mutants",
                };
                let scenarios = plural(self.scenario_names.len(), "scenario");
                let line = format!("run {run_id}: {scenarios}{variant}, up to {jobs} jobs at once");
                lines.push(self.style.paint(Paint::Quiet, line));
            }
            Event::ScenarioStarted { index } => {
                self.running.insert(index, RunningScenario::new("", now));
            }
            Event::StepStarted { index, text } => self.start_step(index, &text, now),
            Event::StepWaits { index, waiting } => {
                if let Some(running) = self.running.get_mut(&index) {
                    running.waiting = waiting.map(|waiting| Waiting {
                        what: strip_control_chars(&waiting.what),
                        ..waiting
                    });
                }
            }
            Event::ScenarioFinished { index, result } => {
                lines.extend(self.finish_scenario(index, &result));
            }
            Event::ImageComes { image, progress } => {
                let announcement = self.pulls.record(&image, progress, now);
                // A terminal shows the download in its frame instead.
                if !self.style.live {
                    lines.extend(announcement);
                }
            }
            Event::Remark(remark) if !self.style.live => lines.push(strip_control_chars(&remark)),
            Event::Interrupted { doing: activities } => {
                lines.extend(self.interruption_lines(activities, now));
            }
            Event::ClientsWrote { .. }
            | Event::FaultAnnounced { .. }
            | Event::SceneOpened { .. }
            | Event::Remark(_)
            | Event::RunFinished => {}
        }
        lines
    }

    fn frame(&self, now: Instant) -> Vec<String> {
        let groups = self.groups();
        let id_widths = self.scenario_names.iter().map(String::len);
        let group_widths = groups.iter().map(|group| group.name().len());
        let name_width = id_widths.chain(group_widths).fold(MIN_NAME_WIDTH, usize::max);

        let mut lines = Vec::new();
        if !self.scenario_names.is_empty() {
            lines.push(self.counts_line(now));
        }
        for group in groups.iter().take(MAX_RUNNING_ROWS) {
            let (activity, time) = group.activity_and_time(now);
            lines.push(self.row(&group.name(), name_width, &activity, &time));
        }
        if let Some(line) = overflow_line(&groups) {
            lines.push(self.style.paint(Paint::Quiet, format!("  {line}")));
        }
        for (text, speed) in self.pulls.lines(now) {
            lines.push(self.row("image", name_width, &text, &speed));
        }
        lines
    }

    fn is_live(&self) -> bool {
        self.style.live
    }

    fn reminder(&self, now: Instant) -> Vec<String> {
        let groups = self.groups();
        let mut lines: Vec<String> =
            groups.iter().take(MAX_RUNNING_ROWS).map(|group| group.line(now)).collect();
        lines.extend(overflow_line(&groups));
        lines.extend(self.pulls.lines(now).map(|(text, _)| text));
        if lines.is_empty() {
            lines.push("reading the manifests and preparing the target".into());
        }
        let elapsed_seconds = now.duration_since(self.run_started).as_secs_f64().round();
        lines
            .iter()
            .map(|line| format!("still running after {elapsed_seconds} s: {line}"))
            .collect()
    }
}

/// Describes a step of a built-in event by its Gherkin keyword. The user did not write that feature
/// file, so the step's own text would mean nothing to them.
fn disruption_phase(step: &str) -> &str {
    match step.split(' ').next() {
        Some("Given") => "starting Redis",
        Some("And") => "writing data",
        Some("When") => "under way",
        Some("Then") => "checking",
        _ => step,
    }
}

/// Time left in whole seconds: tenths would only flicker.
fn time_left(waiting: &Waiting, now: Instant) -> String {
    format!("{} s left", waiting.until.saturating_duration_since(now).as_secs())
}

/// Shows events until the run is finished or the sender is dropped. Only writing blocks the thread.
///
/// If a write to `out` fails, the display stops and the run continues.
pub async fn show(
    mut events: UnboundedReceiver<Event>,
    mut screen: impl Screen,
    mut out: impl Write,
) {
    let mut ticks = tokio::time::interval(REDRAW_INTERVAL);
    let mut reminders = tokio::time::interval_at(
        tokio::time::Instant::now() + REMINDER_INTERVAL,
        REMINDER_INTERVAL,
    );
    let mut last_frame_height = 0;
    let mut is_writable = true;

    loop {
        // Permanent lines are written at once. Otherwise the frame is only redrawn at a tick:
        // redrawing it at every event of many busy scenarios would make it flicker.
        let (permanent_lines, is_tick) = tokio::select! {
            event = events.recv() => match event {
                None | Some(Event::RunFinished) => break,
                Some(event) => (screen.take(event, Instant::now()), false),
            },
            _ = ticks.tick() => (Vec::new(), true),
            _ = reminders.tick(), if !screen.is_live() => (screen.reminder(Instant::now()), false),
        };
        let is_live = screen.is_live();
        let needs_drawing = !permanent_lines.is_empty() || (is_live && is_tick);
        if !is_writable || !needs_drawing {
            continue;
        }

        let frame = if is_live { screen.frame(Instant::now()) } else { Vec::new() };
        let mut output = erase(last_frame_height);
        for line in permanent_lines.iter().chain(&frame) {
            output.push_str(line);
            output.push('\n');
        }
        last_frame_height = frame.len();
        is_writable = write_and_flush(&mut out, &output).is_ok();
    }

    if is_writable && write_and_flush(&mut out, &erase(last_frame_height)).is_err() {
        tracing::debug!("standard error was closed before the progress was erased");
    }
}

fn write_and_flush(out: &mut impl Write, text: &str) -> std::io::Result<()> {
    out.write_all(text.as_bytes())?;
    out.flush()
}

/// Returns the escape sequence that moves the cursor up over the last frame and clears it.
fn erase(lines: usize) -> String {
    if lines == 0 { String::new() } else { format!("\x1b[{lines}A\x1b[J") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::mpsc::unbounded_channel;

    fn started() -> Event {
        Event::RunStarted {
            run_id: "r1".into(),
            purpose: Purpose::Verify,
            selected: vec!["MCP-P5".into(), "MCP-P8".into()],
            jobs: 2,
        }
    }

    fn finished(index: usize, outcome: Outcome) -> Event {
        Event::ScenarioFinished {
            index,
            result: Box::new(ScenarioResult::sample("MCP-P5", outcome)),
        }
    }

    fn waits(index: usize, what: &str, until: Instant) -> Event {
        Event::StepWaits { index, waiting: Some(Waiting { what: what.into(), until }) }
    }

    fn failed() -> Outcome {
        Outcome::Failed { step: "Then x".into(), message: "lost 3 of 9\ncaused by y".into() }
    }

    #[test]
    fn the_picture_shows_the_running_step_and_the_time_that_its_limit_leaves() {
        let now = Instant::now();
        let mut progress = Progress::new(Style { color: false, live: true, width: Some(86) }, now);
        progress.take(started(), now);
        progress.take(Event::ScenarioStarted { index: 0 }, now);
        let text = "Then Redis is ready within 60 seconds".into();
        progress.take(Event::StepStarted { index: 0, text }, now);
        progress.take(waits(0, "PONG", now + Duration::from_secs(60)), now);
        progress.take(Event::ScenarioStarted { index: 1 }, now);
        let frame = progress.frame(now + Duration::from_secs(4));
        assert_eq!(
            frame,
            [
                "0/2 scenarios · 4.00 s",
                "  MCP-P5    Then Redis is ready within 60 seconds · waits for PONG           56 \
                 s left",
                "  MCP-P8    is being set up                                                     \
                 4.00 s",
            ]
        );
        // The wait is over, the step is not.
        progress.take(Event::StepWaits { index: 0, waiting: None }, now);
        let frame = progress.frame(now + Duration::from_secs(5));
        assert_eq!(
            frame[1],
            "  MCP-P5    Then Redis is ready within 60 seconds                               5.00 \
             s"
        );
    }

    #[test]
    fn an_event_is_shown_without_its_steps() {
        let now = Instant::now();
        let mut progress = Progress::new(Style::PLAIN, now);
        progress.take(
            Event::RunStarted {
                run_id: "r1".into(),
                purpose: Purpose::Verify,
                selected: vec!["failover".into()],
                jobs: 1,
            },
            now,
        );
        progress.take(
            Event::StepStarted { index: 0, text: "When \"failover\" happens to it".into() },
            now,
        );
        progress.take(waits(0, "a replica to take over", now + Duration::from_secs(9)), now);
        assert_eq!(
            progress.reminder(now),
            ["still running after 0 s: failover  under way (waits for a replica to take over, 9 \
              s left)"]
        );
    }

    #[test]
    fn scenarios_that_wait_for_the_same_thing_have_one_line() {
        let now = Instant::now();
        let mut progress = Progress::new(Style::PLAIN, now);
        progress.take(started(), now);
        for index in 0..2 {
            progress.take(Event::StepStarted { index, text: "Given Redis runs".into() }, now);
            progress.take(waits(index, "PONG", now), now);
        }
        assert_eq!(
            progress.reminder(now),
            ["still running after 0 s: MCP-P5 and 1 more  Given Redis runs (waits for PONG, 0 s \
              left)"]
        );
        assert_eq!(progress.frame(now).len(), 2);

        progress.take(waits(1, "a pod", now), now);
        assert_eq!(progress.reminder(now).len(), 2);
    }

    #[test]
    fn a_limit_that_has_passed_leaves_nothing() {
        let now = Instant::now();
        let mut progress = Progress::new(Style { color: false, live: true, width: Some(60) }, now);
        progress.take(started(), now);
        progress.take(Event::StepStarted { index: 0, text: "Then x".into() }, now);
        progress.take(waits(0, "a \x1bpod", now + Duration::from_secs(2)), now);
        let frame = progress.frame(now + Duration::from_secs(9));
        assert_eq!(frame[1], "  MCP-P5    Then x · waits for a pod                0 s left");
    }

    #[test]
    fn no_line_of_the_picture_is_wider_than_the_terminal() {
        let now = Instant::now();
        let mut progress = Progress::new(Style { color: false, live: true, width: Some(40) }, now);
        progress.take(started(), now);
        progress.take(Event::StepStarted { index: 0, text: "Then ".repeat(40) }, now);
        progress.take(waits(0, "a pod", now), now);
        assert!(
            progress.frame(now).iter().all(|line| line.chars().count() <= 40),
            "{:?}",
            progress.frame(now)
        );
    }

    #[test]
    fn an_interrupted_run_says_what_it_was_doing() {
        let now = Instant::now();
        let mut progress = Progress::new(Style::PLAIN, now);
        progress.take(started(), now);
        progress.take(Event::StepStarted { index: 0, text: "Then Redis is ready".into() }, now);
        progress.take(waits(0, "PONG", now + Duration::from_secs(60)), now);
        progress.take(Event::StepStarted { index: 1, text: "When Redis is killed".into() }, now);
        let lines =
            progress.take(Event::Interrupted { doing: Vec::new() }, now + Duration::from_secs(20));
        assert_eq!(
            lines,
            [
                "interrupted; taking everything down. It was doing:",
                "  MCP-P5  Then Redis is ready (waits for PONG, 40 s left)",
                "  MCP-P8  When Redis is killed"
            ]
        );
    }

    #[test]
    fn a_scenario_that_notices_its_mutant_is_good_news() {
        let now = Instant::now();
        let mut progress = Progress::new(Style::PLAIN, now);
        let selected = vec!["A-1".into(); 4];
        let purpose = Purpose::Mutants;
        progress.take(Event::RunStarted { run_id: "r1".into(), purpose, selected, jobs: 1 }, now);

        let mut blocked = ScenarioResult::sample("A-1", failed());
        blocked.mark_blocked();
        let results = [
            ScenarioResult::sample("A-1", failed()),
            ScenarioResult::sample("A-1", Outcome::Passed),
            ScenarioResult::sample(START_CHECK, failed()),
            blocked,
        ];
        let mut lines = Vec::new();
        for (index, result) in results.into_iter().map(Box::new).enumerate() {
            lines.extend(progress.take(Event::ScenarioFinished { index, result }, now));
        }
        assert_eq!(lines[0], "[1/4] ✓ A-1  a scenario 0.12 s: noticed (lost 3 of 9)");
        assert_eq!(lines[1], "[2/4] – A-1  a scenario 0.12 s: not noticed");
        assert_eq!(lines[2], "[3/4] – start  a scenario 0.12 s: no (lost 3 of 9)");
        assert!(lines[3].contains(": blocked"), "{lines:?}");
        assert_eq!(progress.frame(now), ["4/4 scenarios · 0.00 s · ✓ 1 noticed"]);
    }

    #[tokio::test]
    async fn without_a_terminal_each_finished_scenario_is_one_line() {
        let (events, receiver) = unbounded_channel();
        for event in
            [started(), finished(0, Outcome::Passed), finished(1, failed()), Event::RunFinished]
        {
            events.send(event).expect("the receiver is there");
        }
        let mut out = Vec::new();
        show(receiver, Progress::new(Style::PLAIN, Instant::now()), &mut out).await;
        assert_eq!(
            String::from_utf8_lossy(&out),
            "run r1: 2 scenarios, up to 2 jobs at once\n[1/2] ✓ MCP-P5  a scenario 0.12 s\n[2/2] ✗ MCP-P5  a \
             scenario 0.12 s: lost 3 of 9\n"
        );
    }

    #[tokio::test]
    async fn on_a_terminal_only_what_did_not_hold_stays() {
        let (events, receiver) = unbounded_channel();
        for event in
            [started(), finished(0, Outcome::Passed), finished(1, failed()), Event::RunFinished]
        {
            events.send(event).expect("the receiver is there");
        }
        let mut out = Vec::new();
        show(
            receiver,
            Progress::new(Style { color: false, live: true, width: Some(80) }, Instant::now()),
            &mut out,
        )
        .await;
        let out = String::from_utf8_lossy(&out);
        assert!(!out.contains("✓ MCP-P5") && out.contains("✗ MCP-P5"), "{out}");
        assert!(out.ends_with("\x1b[J"), "the picture is erased at the end: {out:?}");
    }

    #[tokio::test]
    async fn a_closed_stream_does_not_end_the_run() {
        struct Closed;
        impl Write for Closed {
            fn write(&mut self, _: &[u8]) -> std::io::Result<usize> {
                Err(std::io::ErrorKind::BrokenPipe.into())
            }
            fn flush(&mut self) -> std::io::Result<()> {
                Ok(())
            }
        }
        let (events, receiver) = unbounded_channel();
        for event in [started(), finished(0, failed()), finished(1, failed()), Event::RunFinished] {
            events.send(event).expect("the receiver is there");
        }
        show(receiver, Progress::new(Style::PLAIN, Instant::now()), Closed).await;
        assert!(events.is_closed(), "every event was taken");
    }
}
