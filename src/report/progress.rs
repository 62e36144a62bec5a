//! Live progress: the running step of each scenario, what it waits for and the time that this
//! wait's limit leaves; lines of the finished where nothing can be drawn over.

use super::{
    Event, Purpose, Style,
    causes::{Key, reason_of as because, sign, word},
    pulls::Pulls,
    style::{Paint, harmless, inert, plural, seconds},
    survival::so_far,
};
use crate::{
    base::wait::Waiting,
    verdicts::{Outcome, ScenarioResult, Standing, survival},
};
use std::{
    collections::BTreeMap,
    io::Write,
    time::{Duration, Instant},
};
use tokio::sync::mpsc::UnboundedReceiver;

/// Most running scenarios shown at once.
const SHOWN: usize = 8;
/// How often the picture is redrawn.
const TICK: Duration = Duration::from_millis(100);
/// How often a log gets what is awaited.
const REMINDER: Duration = Duration::from_secs(15);

/// Shows a run while it goes on.
pub trait Screen: Send {
    /// Takes an event in and returns the lines that stay.
    fn take(&mut self, event: Event, now: Instant) -> Vec<String>;
    /// The picture of what goes on now.
    fn frame(&self, now: Instant) -> Vec<String>;
    /// Whether the picture can be drawn over.
    fn is_live(&self) -> bool;
    /// What goes on now, as lines for a log.
    fn reminder(&self, _now: Instant) -> Vec<String> {
        Vec::new()
    }
}

/// What is known of a run while it runs.
#[derive(Debug)]
pub struct Progress {
    style: Style,
    started: Instant,
    purpose: Purpose,
    selected: Vec<String>,
    running: BTreeMap<usize, Running>,
    pulls: Pulls,
    done: usize,
    /// How scenarios ended; what became of writes is reported in a table.
    finished: BTreeMap<Standing, usize>,
    /// Each cause with the guarantee of which it was reported.
    shown: BTreeMap<Key, String>,
}

#[derive(Debug)]
struct Running {
    step: String,
    since: Instant,
    waiting: Option<Waiting>,
}

impl Running {
    fn of(step: &str, since: Instant) -> Self {
        Self { step: harmless(step), since, waiting: None }
    }

    fn step(&self) -> &str {
        if self.step.is_empty() { "is being set up" } else { &self.step }
    }

    fn activity(&self) -> (&str, Option<&str>) {
        (&self.step, self.waiting.as_ref().map(|waiting| waiting.what.as_str()))
    }
}

/// A scenario, and how many others do the same.
struct Group<'a> {
    id: &'a str,
    running: &'a Running,
    others: usize,
}

impl Group<'_> {
    fn name(&self) -> String {
        if self.others == 0 {
            self.id.to_owned()
        } else {
            format!("{} and {} more", self.id, self.others)
        }
    }

    fn line(&self, now: Instant) -> String {
        let waits =
            |waiting: &Waiting| format!(" (waits for {}, {})", waiting.what, left(waiting, now));
        format!(
            "{}  {}{}",
            self.name(),
            self.running.step(),
            self.running.waiting.as_ref().map(waits).unwrap_or_default()
        )
    }
}

/// The line for the scenarios that are not shown.
fn not_shown(groups: &[Group<'_>]) -> Option<String> {
    let count: usize = groups.iter().skip(SHOWN).map(|group| 1 + group.others).sum();
    (count > 0).then(|| format!("and {count} more"))
}

impl Progress {
    /// Nothing has happened yet.
    #[must_use]
    pub fn new(style: Style, now: Instant) -> Self {
        let (running, finished, shown) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let pulls = Pulls::default();
        Self {
            style,
            started: now,
            purpose: Purpose::Verify,
            selected: Vec::new(),
            running,
            pulls,
            done: 0,
            finished,
            shown,
        }
    }

    /// The running scenarios, grouped by their step and what it waits for. The one that has run
    /// longest comes first.
    fn groups(&self) -> Vec<Group<'_>> {
        let mut all: Vec<(&usize, &Running)> = self.running.iter().collect();
        all.sort_by_key(|(_, running)| running.since);

        let mut groups: Vec<Group<'_>> = Vec::new();
        for (index, running) in all {
            match groups.iter_mut().find(|group| group.running.activity() == running.activity()) {
                Some(group) => group.others += 1,
                None => groups.push(Group {
                    id: self.selected.get(*index).map_or("", String::as_str),
                    running,
                    others: 0,
                }),
            }
        }
        groups
    }

    /// The line of a finished scenario; one that ended for the reason of an earlier guarantee names
    /// that.
    fn finished_line(&self, result: &ScenarioResult, as_first: Option<&str>) -> String {
        let standing = result.outcome.standing();
        let (sign, paint) = match result.outcome {
            Outcome::Passed if !result.findings.is_empty() => super::terminal::WARNING,
            _ if result.is_blocked() => super::terminal::BLOCKED,
            _ => sign(standing),
        };
        let reason = because(result).lines().next().unwrap_or_default();
        let shown = match (&result.outcome, as_first) {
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
        };
        let total = self.selected.len();
        let digits = total.to_string().len();
        let number = self.style.paint(Paint::Quiet, format!("[{:digits$}/{total}]", self.done));
        if let Some(survival) = &result.survival {
            return format!("{number} {}", so_far(survival, standing, &self.style));
        }
        let line = format!(
            "{}  {} {}{shown}",
            result.guarantee,
            harmless(&result.scenario),
            seconds(result.took)
        );
        format!("{number} {} {}", self.style.paint(paint, sign), harmless(&line))
    }
}

impl Screen for Progress {
    fn take(&mut self, event: Event, now: Instant) -> Vec<String> {
        let mut lines = Vec::new();
        match event {
            Event::RunStarted { run_id, purpose, selected, jobs } => {
                *self = Self { purpose, selected, ..Self::new(self.style, now) };
                let what = match purpose {
                    Purpose::Verify => "",
                    Purpose::Baseline => ", unchanged",
                    Purpose::Mutants => ", under mutants",
                };
                let line = format!(
                    "run {run_id}: {}{what}, {jobs} at once",
                    plural(self.selected.len(), "scenario")
                );
                lines.push(self.style.paint(Paint::Quiet, line));
            }
            Event::ScenarioStarted { index } => {
                drop(self.running.insert(index, Running::of("", now)));
            }
            Event::StepStarted { index, text } => {
                let is_event = self
                    .selected
                    .get(index)
                    .is_some_and(|name| name.parse::<survival::Event>().is_ok());
                self.running
                    .insert(index, Running::of(if is_event { phase(&text) } else { &text }, now));
            }
            Event::StepWaits { index, waiting } => {
                if let Some(running) = self.running.get_mut(&index) {
                    running.waiting =
                        waiting.map(|waiting| Waiting { what: harmless(&waiting.what), ..waiting });
                }
            }
            Event::ScenarioFinished { index, result } => {
                self.running.remove(&index);
                let standing = result.outcome.standing();
                self.done += 1;
                if result.survival.is_none() {
                    *self.finished.entry(standing).or_default() += 1;
                }
                // On a terminal the final report shows what held; what did not must not wait for
                // it.
                let expected = standing <= Standing::NotProven || self.purpose == Purpose::Mutants;
                let first = Key::of(&result).map(|key| {
                    self.shown.entry(key).or_insert_with(|| result.guarantee.clone()).clone()
                });
                let first = first.filter(|first| *first != result.guarantee);
                // What each Redis keeps is reported in its table.
                let is_reported = expected || first.is_some() || result.survival.is_some();
                if !self.style.live || !is_reported {
                    lines.push(self.finished_line(&result, first.as_deref()));
                }
            }
            Event::ImageComes { image, progress } => {
                lines.extend(self.pulls.take(&image, progress, now).filter(|_| !self.style.live));
            }
            Event::Remark(remark) if !self.style.live => lines.push(harmless(&remark)),
            Event::Interrupted { doing } => {
                let running = self.groups().into_iter().map(|group| group.line(now));
                let doing: Vec<String> =
                    running.chain(doing).map(|doing| format!("  {}", harmless(&doing))).collect();
                let shown = if doing.is_empty() {
                    "interrupted"
                } else {
                    "interrupted; taking everything down. It was doing:"
                };
                lines.push(self.style.paint(Paint::Odd, shown));
                lines.extend(doing);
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
        let width = self.style.width.unwrap_or(80);
        let groups = self.groups();
        let names = self
            .selected
            .iter()
            .map(String::len)
            .chain(groups.iter().map(|group| group.name().len()))
            .fold(8, usize::max);
        let row = |id: &str, text: &str, time: &str| {
            let room = width.saturating_sub(2 + names + 2 + 2 + time.chars().count());
            format!(
                "  {id:names$}  {}  {}",
                Style::fit(text, room),
                self.style.paint(Paint::Quiet, time)
            )
        };
        let mut counts = format!(
            "{}/{} scenarios · {}",
            self.done,
            self.selected.len(),
            seconds(now.duration_since(self.started))
        );
        for (standing, number) in &self.finished {
            counts.push_str(&format!(" · {} {number}", sign(*standing).0));
        }
        let counts = (!self.selected.is_empty())
            .then(|| self.style.paint(Paint::Strong, Style::cut(&counts, width)));
        let mut lines = Vec::from_iter(counts);
        for group in groups.iter().take(SHOWN) {
            let running = group.running;
            let (text, time) = match &running.waiting {
                Some(waiting) => {
                    (format!("{} · waits for {}", running.step(), waiting.what), left(waiting, now))
                }
                None => (
                    running.step().to_owned(),
                    seconds(now.saturating_duration_since(running.since)),
                ),
            };
            lines.push(row(&group.name(), &text, &time));
        }
        lines.extend(
            not_shown(&groups).map(|line| self.style.paint(Paint::Quiet, format!("  {line}"))),
        );
        lines.extend(self.pulls.lines(now).map(|(text, speed)| row("image", &text, &speed)));
        lines
    }

    fn is_live(&self) -> bool {
        self.style.live
    }

    fn reminder(&self, now: Instant) -> Vec<String> {
        let groups = self.groups();
        let mut lines: Vec<String> =
            groups.iter().take(SHOWN).map(|group| group.line(now)).collect();
        lines.extend(not_shown(&groups));
        lines.extend(self.pulls.lines(now).map(|(text, _)| text));
        if lines.is_empty() {
            lines.push("reading the manifests and preparing the target".into());
        }
        let after = now.duration_since(self.started).as_secs_f64().round();
        lines.iter().map(|line| format!("still running after {after} s: {line}")).collect()
    }
}

/// What a step of an event does. The user wrote no feature, and does not know its steps.
fn phase(step: &str) -> &str {
    match step.split(' ').next() {
        Some("Given") => "starting Redis",
        Some("And") => "writing data",
        Some("When") => "under way",
        Some("Then") => "checking",
        _ => step,
    }
}

/// Time left in whole seconds: tenths would only flicker.
fn left(waiting: &Waiting, now: Instant) -> String {
    format!("{} s left", waiting.until.saturating_duration_since(now).as_secs())
}

/// Shows events until the run is finished or its sender is gone; blocks the thread only in writing.
///
/// A stream that takes no more bytes ends the showing, not the run.
pub async fn show(
    mut events: UnboundedReceiver<Event>,
    mut screen: impl Screen,
    mut out: impl Write,
) {
    let mut ticks = tokio::time::interval(TICK);
    let mut reminders = tokio::time::interval_at(tokio::time::Instant::now() + REMINDER, REMINDER);
    let mut drawn = 0;
    let mut open = true;
    loop {
        // Lines that stay are written at once; the picture follows the clock, or sixteen busy
        // scenarios would make it flicker.
        let (lines, tick) = tokio::select! {
            event = events.recv() => match event {
                None | Some(Event::RunFinished) => break,
                Some(event) => (screen.take(event, Instant::now()), false),
            },
            _ = ticks.tick() => (Vec::new(), true),
            _ = reminders.tick(), if !screen.is_live() => (screen.reminder(Instant::now()), false),
        };
        let live = screen.is_live();
        if !open || (lines.is_empty() && !(live && tick)) {
            continue;
        }
        let frame = if live { screen.frame(Instant::now()) } else { Vec::new() };
        let mut picture = erase(drawn);
        for line in lines.iter().chain(&frame) {
            picture.push_str(&inert(line));
            picture.push('\n');
        }
        drawn = frame.len();
        open = out.write_all(picture.as_bytes()).and_then(|()| out.flush()).is_ok();
    }
    if open && out.write_all(erase(drawn).as_bytes()).and_then(|()| out.flush()).is_err() {
        tracing::debug!("standard error was closed before the progress was erased");
    }
}

/// Moves back over the last picture and clears it.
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
        let text = "Then Redis is ready again within 60 seconds".into();
        progress.take(Event::StepStarted { index: 0, text }, now);
        progress.take(waits(0, "PONG", now + Duration::from_secs(60)), now);
        progress.take(Event::ScenarioStarted { index: 1 }, now);
        let frame = progress.frame(now + Duration::from_secs(4));
        assert_eq!(
            frame,
            [
                "0/2 scenarios · 4.00 s",
                "  MCP-P5    Then Redis is ready again within 60 seconds · waits for PONG     56 \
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
            "  MCP-P5    Then Redis is ready again within 60 seconds                         5.00 \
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
        progress
            .take(Event::StepStarted { index: 0, text: "Then Redis is ready again".into() }, now);
        progress.take(waits(0, "PONG", now + Duration::from_secs(60)), now);
        progress.take(
            Event::StepStarted { index: 1, text: "When the Redis pod is killed".into() },
            now,
        );
        let lines =
            progress.take(Event::Interrupted { doing: Vec::new() }, now + Duration::from_secs(20));
        assert_eq!(
            lines,
            [
                "interrupted; taking everything down. It was doing:",
                "  MCP-P5  Then Redis is ready again (waits for PONG, 40 s left)",
                "  MCP-P8  When the Redis pod is killed"
            ]
        );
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
            "run r1: 2 scenarios, 2 at once\n[1/2] ✓ MCP-P5  a scenario 0.12 s\n[2/2] ✗ MCP-P5  a \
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
