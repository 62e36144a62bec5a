//! Narrates a run of `demo` for viewers who do not read YAML: the guarantee, the fault, its effect
//! on clients, and the result.
//!
//! A demo runs its scenarios one at a time, and each is a "scene". [`Narrator`] turns progress
//! events into lines that stay on the screen. Its "frame" is the part below them that is redrawn:
//! the current step, a chart of the clients' writes, and the image pulls.

use super::{
    Screen, Style,
    causes::{cause_text, sign},
    caveats::departures,
    effects,
    pulls::Pulls,
    style::{Paint, capitalize, seconds, strip_control_chars},
    survival::{detail_lines, progress_line},
};
use redis_conformance_verdicts::{History, Outcome, ScenarioResult, Standing, progress::Event};
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// Words that a viewer may not know, explained where they first occur.
const GLOSSARY: [(&str, &str); 18] = [
    ("redis", "Redis is the program that stores the data."),
    ("manifests", "Manifests are the files that describe how the system runs."),
    ("clients", "The clients are test programs that write to Redis."),
    (
        "sentinel",
        "A Sentinel watches the Redis servers, and makes another one master when the master \
         fails.",
    ),
    ("master", "The master is the one Redis that takes writes."),
    ("failover", "In a failover, another Redis becomes master."),
    ("replica", "A replica is a Redis that copies everything from the master."),
    ("acknowledged", "Redis acknowledges a write by telling the client that it has stored it."),
    (
        "container",
        "A container is a running program with its files. Kubernetes restarts it when it ends.",
    ),
    ("pod", "A pod holds one or more containers. Kubernetes replaces a deleted pod."),
    ("quorum", "The quorum is the number of Sentinels that must agree that the master is down."),
    ("frozen", "A frozen program still runs, but answers nothing."),
    ("tenant", "A tenant is a customer whose settings a server keeps in Redis."),
    ("claim", "A claim gives a pod a disk that outlives it."),
    ("emptydir", "An emptyDir is a folder that is deleted with its pod."),
    ("stream", "A stream is a list of messages in Redis."),
    ("dispatcher", "The dispatcher is the application that runs jobs."),
    ("node", "A node is one machine of the cluster."),
];
/// The number of bars in the chart of the clients' writes.
const BAR_COUNT: usize = 32;
/// The time that one bar covers.
const BAR_DURATION: Duration = Duration::from_millis(250);
const BARS_PER_SECOND: usize = 4;
/// The width of the frame if that of the terminal is unknown.
const DEFAULT_WIDTH: usize = 80;

/// The progress display of a demo, which explains each step in plain words.
pub struct Narrator {
    style: Style,
    /// The entries of [`GLOSSARY`] that have been explained.
    explained: Vec<&'static str>,
    /// Whether the current step injects a fault.
    step_is_fault: bool,
    /// Whether a fault has been announced for the step that starts next.
    next_step_is_fault: bool,
    /// The text and start time of the current step.
    step: Option<(String, Instant)>,
    clients: Clients,
    pulls: Pulls,
}

/// The recent writes of the test clients.
#[derive(Default)]
struct Clients {
    /// The acknowledged writes in each interval of the chart, oldest first.
    bars: VecDeque<u64>,
    /// When the interval of the last bar began.
    last_bar_start: Option<Instant>,
    /// The total of acknowledged writes.
    acknowledged: u64,
    /// The total of failed writes.
    failed: u64,
    /// Whether writes have failed and none has succeeded since.
    in_outage: bool,
}

impl Narrator {
    /// Creates a narrator that has explained no word yet.
    #[must_use]
    pub fn new(style: Style) -> Self {
        Self {
            style,
            explained: Vec::new(),
            step_is_fault: false,
            next_step_is_fault: false,
            step: None,
            clients: Clients::default(),
            pulls: Pulls::default(),
        }
    }

    /// Returns the explanations of the [`GLOSSARY`] words in `text`, and marks those words as
    /// explained. Each word is explained only once in a demo.
    fn explain_new_words(&mut self, indent: &str, text: &str) -> Vec<String> {
        let text = text.to_lowercase();
        let mut lines = Vec::new();
        for (word, meaning) in GLOSSARY {
            if text.contains(word) && !self.explained.contains(&word) {
                self.explained.push(word);
                lines.extend(self.style.paragraph(indent, Some(Paint::Quiet), meaning));
            }
        }
        lines
    }

    /// Ends the current step, and returns its lines. `standing` is `Holds` if the step has passed.
    fn finish_step(&mut self, standing: Standing, now: Instant) -> Vec<String> {
        let Some((text, started_at)) = self.step.take() else { return Vec::new() };
        // A fault was already shown when its step began.
        if self.step_is_fault && standing == Standing::Holds {
            return Vec::new();
        }

        let (sign, paint) = sign(standing);
        let prefix = format!("  {} ", self.style.paint(paint, sign));
        let mut lines = self.style.paragraph(&prefix, None, &text);

        // The time is left out where it does not fit.
        let took =
            self.style.paint(Paint::Quiet, seconds(now.saturating_duration_since(started_at)));
        if let Some(last) = lines.last_mut() {
            // Two spaces separate the text from the time.
            let needed = Style::columns(last) + 2 + Style::columns(&took);
            if self.style.width.is_none_or(|width| needed <= width) {
                *last = format!("{last}  {took}");
            }
        }

        lines.extend(self.explain_new_words("      ", &text));
        lines
    }

    /// Returns when the scenario's last step ended, so that the time shown for it excludes the
    /// cleanup that follows. Returns `None` if the step on the screen is not that last step.
    fn end_of_last_step(&self, result: &ScenarioResult) -> Option<Instant> {
        let (text, started_at) = self.step.as_ref()?;
        let last = result.steps.last().filter(|last| last.text.ends_with(text.as_str()))?;
        Some(*started_at + last.took)
    }

    /// Starts a step. Only a fault gets its lines at once; other steps get them when they end.
    fn start_step(&mut self, text: &str, now: Instant) -> Vec<String> {
        let words =
            strip_control_chars(text.split_once(' ').map_or(text, |(_keyword, words)| words));
        self.step_is_fault = std::mem::take(&mut self.next_step_is_fault);
        self.step = Some((words.clone(), now));
        if !self.step_is_fault {
            return Vec::new();
        }

        let prefix = format!("  {} ", self.style.paint(Paint::Bad, "▼ Broken on purpose:"));
        let mut lines = self.style.paragraph(&prefix, Some(Paint::Strong), &words);
        lines.extend(self.explain_new_words("      ", &words));
        lines
    }

    /// Returns the lines that introduce a scene: its title and its guarantee.
    fn introduce_scene(&mut self, title: &str, guarantee: &str) -> Vec<String> {
        let label = self.style.paint(Paint::Quiet, "The guarantee: ");
        let mut lines = vec![String::new()];
        lines.extend(self.style.paragraph("", Some(Paint::Quiet), title));
        lines.extend(self.style.paragraph(&label, Some(Paint::Strong), guarantee));
        lines.extend(self.explain_new_words("  ", guarantee));
        lines.push(String::new());
        lines
    }

    /// Returns the lines that close a scene: its history, outcome, measurements and findings.
    fn describe_result(&self, result: &ScenarioResult) -> Vec<String> {
        let mut lines = vec![String::new()];
        if let Some(history) = &result.history {
            lines.extend(self.describe_history(history));
        }

        let (paint, text) = conclusion(result, &self.style);
        lines.extend(self.style.paragraph("  ", paint, &text));

        if let Some(survival) = result.survival.as_deref() {
            for text in detail_lines(survival) {
                lines.extend(self.style.paragraph("    ", None, &strip_control_chars(&text)));
            }
        }
        for finding in result.findings() {
            lines.extend(self.style.paragraph(
                "    ",
                None,
                &strip_control_chars(&finding.to_string()),
            ));
        }
        // A departure is a point in which the example manifests differ from their document.
        for departure in departures(result) {
            let text = format!("In our example, {}", strip_control_chars(departure));
            lines.extend(self.style.paragraph("  ", Some(Paint::Quiet), &text));
        }
        lines
    }

    /// Lists the events with their times, and then their effects. Last come the items, such as
    /// tenants, that each application held before and after the fault.
    fn describe_history(&self, history: &History) -> Vec<String> {
        let heading = "What happened, timed from the first fault (a step is timed from its start):";
        let mut lines = self.style.paragraph("  ", None, heading);
        for event in &history.events {
            let time = effects::since_fault(history, event.at);
            let label = self.style.paint(Paint::Quiet, format!("  {time:>8}  "));
            lines.extend(self.style.paragraph(&label, None, &strip_control_chars(&event.what)));
        }

        for effect in effects::all(history) {
            let sentence = format!("{}.", capitalize(&strip_control_chars(&effect)));
            lines.extend(self.style.paragraph("  ", Some(Paint::Strong), &sentence));
        }

        for contents in &history.contents {
            for (when, names) in [("before", &contents.before), ("after", &contents.after)] {
                let names: Vec<&str> = names.iter().map(String::as_str).collect();
                let names = if names.is_empty() {
                    "none".to_owned()
                } else {
                    strip_control_chars(&names.join(" "))
                };
                let caption = format!("    {}, {when}:", strip_control_chars(&contents.holder));
                let label = self.style.paint(Paint::Quiet, format!("{caption:<36} "));
                lines.extend(self.style.paragraph(&label, None, &names));
            }
        }
        lines
    }
}

/// Returns the colour and the text of one sentence on the outcome of a scenario. The colour is
/// `None` if the text is coloured already.
pub(super) fn conclusion(result: &ScenarioResult, style: &Style) -> (Option<Paint>, String) {
    let standing = result.outcome.standing();
    let reason = strip_control_chars(cause_text(result));
    let text = match (&result.survival, &result.outcome) {
        // A built-in disruption has no guarantee. Its line says what became of Redis and its data.
        (Some(survival), _) => {
            return (None, format!("{}.", progress_line(survival, standing, style)));
        }
        (None, Outcome::Passed) if effects::has_expected_loss(result) => {
            "The guarantee holds: this loss is expected.".to_owned()
        }
        (None, Outcome::Passed) => "The guarantee holds.".to_owned(),
        (None, _) if result.is_blocked() => format!("Blocked by another fault: {reason}"),
        (None, Outcome::Failed { .. }) => format!("The guarantee is violated: {reason}"),
        (None, _) => format!("Not tested: {reason}"),
    };
    let (_, paint) = sign(standing);
    (Some(paint), text)
}

impl Screen for Narrator {
    fn take(&mut self, event: Event, now: Instant) -> Vec<String> {
        match event {
            Event::SceneOpened { number, document, guarantee, promise } => {
                self.clients = Clients::default();
                let title = format!(
                    "{number} · {} · {}",
                    strip_control_chars(&document),
                    strip_control_chars(&guarantee)
                );
                self.introduce_scene(&title, &strip_control_chars(&promise))
            }
            Event::FaultAnnounced { .. } => {
                self.next_step_is_fault = true;
                self.finish_step(Standing::Holds, now)
            }
            Event::StepStarted { text, .. } => {
                // The scenario has gone on, so the previous step has passed.
                let mut lines = self.finish_step(Standing::Holds, now);
                lines.extend(self.start_step(&text, now));
                lines
            }
            Event::ClientsWrote { acknowledged, failed, ended, .. } => {
                let outage_notice = self.clients.record(acknowledged, failed, now);
                if ended {
                    self.clients = Clients::default();
                }
                match outage_notice {
                    Some(line) => vec![format!("      {}", self.style.paint(Paint::Warning, line))],
                    None => Vec::new(),
                }
            }
            Event::ScenarioFinished { result, .. } => {
                self.clients = Clients::default();
                let end = self.end_of_last_step(&result).unwrap_or(now);
                let mut lines = self.finish_step(result.outcome.standing(), end);
                lines.extend(self.describe_result(&result));
                lines
            }
            Event::ImageComes { image, progress } => {
                let start_notice = self.pulls.record(&image, progress, now);
                // A live terminal shows the pull in its frame, and needs no lasting line.
                match start_notice {
                    Some(line) if !self.style.live => vec![format!("  {line}")],
                    _ => Vec::new(),
                }
            }
            Event::Remark(remark) => {
                let mut lines = vec![String::new()];
                lines.extend(self.style.paragraph("", None, &strip_control_chars(&remark)));
                lines
            }
            Event::Interrupted { .. } => {
                vec![self.style.paint(Paint::Warning, "interrupted; taking everything down")]
            }
            _ => Vec::new(),
        }
    }

    fn frame(&self, now: Instant) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some((text, started_at)) = &self.step
            && !self.step_is_fault
        {
            let elapsed = format!("{} s", now.saturating_duration_since(*started_at).as_secs());
            lines.push(format!("  … {text}  {}", self.style.paint(Paint::Quiet, elapsed)));
        }
        if let Some(chart) = self.clients.chart_line(now) {
            lines.push(self.style.paint(Paint::Quiet, format!("      {chart}")));
        }
        for (text, speed) in self.pulls.lines(now) {
            lines.push(self.style.paint(Paint::Quiet, format!("      {text}  {speed}")));
        }

        let width = self.style.width.unwrap_or(DEFAULT_WIDTH);
        lines.into_iter().map(|line| Style::cut(&line, width)).collect()
    }

    fn is_live(&self) -> bool {
        self.style.live
    }

    fn reminder(&self, now: Instant) -> Vec<String> {
        self.pulls.reminder(now)
    }
}

impl Clients {
    /// Records the new totals of writes. Returns a sentence if an outage has begun or ended.
    fn record(&mut self, acknowledged: u64, failed: u64, now: Instant) -> Option<&'static str> {
        let newly_acknowledged = acknowledged.saturating_sub(self.acknowledged);
        let newly_failed = failed.saturating_sub(self.failed);
        self.acknowledged = acknowledged;
        self.failed = failed;

        self.advance_to(now);
        if let Some(bar) = self.bars.back_mut() {
            *bar += newly_acknowledged;
        }

        let was_in_outage = self.in_outage;
        self.in_outage = newly_acknowledged == 0 && (was_in_outage || newly_failed > 0);
        match (was_in_outage, self.in_outage) {
            (false, true) => Some("Clients can no longer write."),
            (true, false) => Some("Clients write again."),
            _ => None,
        }
    }

    /// Adds an empty bar for each interval that has begun, and drops the oldest bars.
    fn advance_to(&mut self, now: Instant) {
        let mut bar_start = *self.last_bar_start.get_or_insert(now);
        if self.bars.is_empty() {
            self.bars.push_back(0);
        }

        while now.saturating_duration_since(bar_start) >= BAR_DURATION {
            bar_start += BAR_DURATION;
            self.bars.push_back(0);
            if self.bars.len() > BAR_COUNT {
                self.bars.pop_front();
            }
        }
        self.last_bar_start = Some(bar_start);
    }

    /// Returns the chart of the last seconds and the current rate, or `None` if no writes have
    /// been reported yet.
    fn chart_line(&self, now: Instant) -> Option<String> {
        const HEIGHTS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
        const TOP_LEVEL: u64 = 7;

        let bar_start = self.last_bar_start?;
        // Advance a copy, so that the chart moves on while no writes are reported.
        let mut current =
            Self { bars: self.bars.clone(), last_bar_start: Some(bar_start), ..Self::default() };
        current.advance_to(now);
        let mut bars = current.bars;
        // The interval of the last bar is not over yet, so the bar would look too low.
        bars.pop_back();

        let highest = bars.iter().copied().max().unwrap_or(0).max(1);
        let mut chart = String::new();
        for writes in &bars {
            let level = usize::try_from(writes * TOP_LEVEL / highest).unwrap_or(0);
            chart.push(HEIGHTS[level]);
        }
        let rate: u64 = bars.iter().rev().take(BARS_PER_SECOND).sum();
        Some(format!("{chart}  {rate} writes a second, {} failed so far", self.failed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pull_is_shown_when_it_begins_and_while_it_lasts() {
        use redis_conformance_base::image::pull::{Progress, Stage};
        let (mut narrator, now) = scene();
        let progress = Some(Progress { stage: Stage::Download, done: 1000, total: 9000 });
        assert_eq!(
            narrator.take(Event::ImageComes { image: "redis:7".into(), progress }, now),
            ["  pulling redis:7, 9.0 kB"]
        );
        assert_eq!(narrator.reminder(now), ["still pulling redis:7 · 1.0 kB of 9.0 kB"]);
    }

    fn scene() -> (Narrator, Instant) {
        let mut narrator = Narrator::new(Style::PLAIN);
        let now = Instant::now();
        let (document, promise) = ("Cache".into(), "When the master dies there is another".into());
        let opened = narrator.take(
            Event::SceneOpened {
                number: "1 of 2".into(),
                document,
                guarantee: "HA-4".into(),
                promise,
            },
            now,
        );
        let expected = [
            "",
            "1 of 2 · Cache · HA-4",
            "The guarantee: When the master dies there is another",
            "  The master is the one Redis that takes writes.",
            "",
        ];
        assert_eq!(opened, expected);
        (narrator, now)
    }

    fn step(narrator: &mut Narrator, text: &str, at: Instant) -> Vec<String> {
        narrator.take(Event::StepStarted { index: 0, text: text.into() }, at)
    }

    fn wrote(narrator: &mut Narrator, acknowledged: u64, failed: u64, at: Instant) -> Vec<String> {
        narrator.take(Event::ClientsWrote { index: 0, acknowledged, failed, ended: false }, at)
    }

    #[test]
    fn a_scene_shows_what_is_broken_at_once_and_the_rest_when_it_is_done() {
        let (mut narrator, now) = scene();
        let later = |seconds| now + Duration::from_secs(seconds);
        assert_eq!(step(&mut narrator, "Given it runs", now), Vec::<String>::new());
        assert_eq!(
            narrator.take(Event::FaultAnnounced { index: 0 }, later(1)),
            ["  ✓ it runs  1.00 s"]
        );
        assert_eq!(
            step(&mut narrator, "When the master is killed", later(2)),
            ["  ▼ Broken on purpose: the master is killed"]
        );
        assert_eq!(wrote(&mut narrator, 100, 0, later(2)), Vec::<String>::new());
        assert_eq!(wrote(&mut narrator, 100, 5, later(3)), ["      Clients can no longer write."]);
        assert_eq!(wrote(&mut narrator, 100, 9, later(4)), Vec::<String>::new());
        assert_eq!(wrote(&mut narrator, 120, 10, later(8)), ["      Clients write again."]);
        assert_eq!(step(&mut narrator, "Then there is another", later(8)), Vec::<String>::new());
        let result = Box::new(ScenarioResult::sample("HA-4", Outcome::Passed));
        let out = narrator.take(Event::ScenarioFinished { index: 0, result }, later(9));
        assert_eq!(out, ["  ✓ there is another  1.00 s", "", "  The guarantee holds."]);
    }

    #[test]
    fn the_picture_shows_what_clients_write_and_an_outage_is_flat() {
        let (mut narrator, now) = scene();
        let later = |quarters: u32| now + BAR_DURATION * quarters;
        for quarter in 0..8 {
            wrote(&mut narrator, u64::from(quarter + 1) * 50, 0, later(quarter));
        }
        assert_eq!(
            narrator.frame(later(12)),
            ["      ████████▁▁▁▁  0 writes a second, 0 failed so far"]
        );
        assert_eq!(
            narrator.frame(later(9)),
            ["      ████████▁  150 writes a second, 0 failed so far"]
        );
        narrator.take(
            Event::ClientsWrote { index: 0, acknowledged: 400, failed: 0, ended: true },
            later(13),
        );
        assert_eq!(narrator.frame(later(20)), Vec::<String>::new());
    }

    #[test]
    fn the_last_step_has_the_time_that_the_page_gives_it() {
        let (mut narrator, now) = scene();
        step(&mut narrator, "Then it works", now);
        let steps = vec![redis_conformance_verdicts::StepResult {
            text: "Then it works".into(),
            took: Duration::from_secs(1),
        }];
        let result =
            Box::new(ScenarioResult { steps, ..ScenarioResult::sample("HA-4", Outcome::Passed) });
        let out = narrator
            .take(Event::ScenarioFinished { index: 0, result }, now + Duration::from_secs(3));
        assert_eq!(out[0], "  ✓ it works  1.00 s");
    }

    #[test]
    fn a_healing_is_not_called_broken() {
        let (mut narrator, now) = scene();
        assert_eq!(step(&mut narrator, "When the fault is healed", now), Vec::<String>::new());
        assert_eq!(step(&mut narrator, "Then it works", now), ["  ✓ the fault is healed  0.00 s"]);
    }

    #[test]
    fn a_violated_guarantee_says_why() {
        let (mut narrator, now) = scene();
        step(&mut narrator, "Then nothing is lost", now);
        let outcome =
            Outcome::Failed { step: "Then nothing is lost".into(), message: "lost 3 of 9".into() };
        let out = narrator.take(
            Event::ScenarioFinished {
                index: 0,
                result: Box::new(ScenarioResult::sample("HA-4", outcome)),
            },
            now,
        );
        assert_eq!(
            out,
            ["  ✗ nothing is lost  0.00 s", "", "  The guarantee is violated: lost 3 of 9"]
        );
    }
}
