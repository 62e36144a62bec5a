//! Shows a run to people who do not read YAML: what is guaranteed, what is being broken, what
//! clients see of it, and what came out.

use super::{
    Event, Screen, Style,
    causes::{reason_of as because, sign},
    caveats::departures,
    effects,
    pulls::Pulls,
    style::{Paint, first_large, harmless, seconds},
    survival::{details, so_far},
};
use crate::verdicts::{History, Outcome, ScenarioResult, Standing};
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

/// Words that a viewer may not know, explained where they first occur.
const WORDS: [(&str, &str); 18] = [
    ("redis", "Redis is the program that stores the data."),
    ("manifests", "Manifests are the files that describe how the system runs."),
    ("clients", "The clients are test programs that write to Redis."),
    (
        "sentinel",
        "A Sentinel watches the Redis servers, and makes another one master when the master fails.",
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
/// So many bars show what clients write.
const BARS: usize = 32;
/// The time of one bar.
const BAR: Duration = Duration::from_millis(250);

/// What is known of the scene that goes on.
pub struct Narrator {
    style: Style,
    /// Of the words that may need one, those that were explained.
    shown: Vec<&'static str>,
    /// Whether the step breaks something.
    breaks: bool,
    next_breaks: bool,
    step: Option<(String, Instant)>,
    clients: Clients,
    pulls: Pulls,
}

/// What clients see.
#[derive(Default)]
struct Clients {
    /// Acknowledged writes in the time of each bar, and when the last one began.
    bars: VecDeque<u64>,
    began: Option<Instant>,
    /// Acknowledged and failed writes.
    known: (u64, u64),
    /// Nothing comes through.
    without: bool,
}

impl Narrator {
    /// Nothing was shown yet.
    #[must_use]
    pub fn new(style: Style) -> Self {
        Self {
            style,
            shown: Vec::new(),
            breaks: false,
            next_breaks: false,
            step: None,
            clients: Clients::default(),
            pulls: Pulls::default(),
        }
    }

    /// What the words of a text mean, where they are new.
    fn explain(&mut self, indent: &str, text: &str) -> Vec<String> {
        let text = text.to_lowercase();
        let mut lines = Vec::new();
        for (word, meaning) in WORDS {
            if text.contains(word) && !self.shown.contains(&word) {
                self.shown.push(word);
                lines.extend(self.style.paragraph(indent, Some(Paint::Quiet), meaning));
            }
        }
        lines
    }

    /// The step that went on has ended.
    fn done(&mut self, standing: Standing, now: Instant) -> Vec<String> {
        let Some((text, since)) = self.step.take() else { return Vec::new() };
        // What was broken was shown when it began.
        if self.breaks && standing == Standing::Holds {
            return Vec::new();
        }
        let (sign, paint) = sign(standing);
        let took = self.style.paint(Paint::Quiet, seconds(now.saturating_duration_since(since)));
        let mut lines =
            self.style.paragraph(&format!("  {} ", self.style.paint(paint, sign)), None, &text);
        // The time is left out where it does not fit.
        if let Some(last) = lines.last_mut()
            && self
                .style
                .width
                .is_none_or(|width| Style::columns(last) + 2 + Style::columns(&took) <= width)
        {
            *last = format!("{last}  {took}");
        }
        lines.extend(self.explain("      ", &text));
        lines
    }

    /// A scenario finishes only after its cleanup, which is no part of its last step.
    fn end_of_last_step(&self, result: &ScenarioResult) -> Option<Instant> {
        let (text, since) = self.step.as_ref()?;
        let last = result.steps.last().filter(|last| last.text.ends_with(text.as_str()))?;
        Some(*since + last.took)
    }

    fn begun(&mut self, text: &str, now: Instant) -> Vec<String> {
        let words = harmless(text.split_once(' ').map_or(text, |(_keyword, words)| words));
        self.breaks = std::mem::take(&mut self.next_breaks);
        self.step = Some((words.clone(), now));
        if !self.breaks {
            return Vec::new();
        }
        let start = format!("  {} ", self.style.paint(Paint::Bad, "▼ Broken on purpose:"));
        [self.style.paragraph(&start, Some(Paint::Strong), &words), self.explain("      ", &words)]
            .concat()
    }

    fn opened(&mut self, title: &str, promise: &str) -> Vec<String> {
        let mut lines = vec![String::new()];
        lines.extend(self.style.paragraph("", Some(Paint::Quiet), title));
        lines.extend(self.style.paragraph(
            &self.style.paint(Paint::Quiet, "The guarantee: "),
            Some(Paint::Strong),
            promise,
        ));
        lines.extend(self.explain("  ", promise));
        lines.push(String::new());
        lines
    }

    fn came_out(&self, result: &ScenarioResult) -> Vec<String> {
        let mut lines = vec![String::new()];
        if let Some(history) = &result.history {
            lines.extend(self.what_happened(history));
        }

        let (paint, text) = conclusion(result, &self.style);
        lines.extend(self.style.paragraph("  ", paint, &text));
        let measured = result.survival.as_deref().into_iter().flat_map(details);
        for text in measured.chain(result.findings().iter().map(ToString::to_string)) {
            lines.extend(self.style.paragraph("    ", None, &harmless(&text)));
        }
        for text in departures(result) {
            lines.extend(self.style.paragraph(
                "  ",
                Some(Paint::Quiet),
                &format!("In our example, {}", harmless(text)),
            ));
        }
        lines
    }

    /// The events with their times, then their effects.
    fn what_happened(&self, history: &History) -> Vec<String> {
        let mut lines = self.style.paragraph(
            "  ",
            None,
            "What happened, timed from the first fault (a step is timed from its start):",
        );
        for event in &history.events {
            let time = self
                .style
                .paint(Paint::Quiet, format!("  {:>8}  ", effects::since_fault(history, event.at)));
            lines.extend(self.style.paragraph(&time, None, &harmless(&event.what)));
        }
        for effect in effects::all(history) {
            lines.extend(self.style.paragraph(
                "  ",
                Some(Paint::Strong),
                &format!("{}.", first_large(&harmless(&effect))),
            ));
        }
        for contents in &history.contents {
            for (when, names) in [("before", &contents.before), ("after", &contents.after)] {
                let names: Vec<&str> = names.iter().map(String::as_str).collect();
                let names =
                    if names.is_empty() { "none".to_owned() } else { harmless(&names.join(" ")) };
                let start = format!("    {}, {when}:", harmless(&contents.holder));
                lines.extend(self.style.paragraph(
                    &self.style.paint(Paint::Quiet, format!("{start:<36} ")),
                    None,
                    &names,
                ));
            }
        }
        lines
    }
}

/// The outcome of a scenario in one sentence, and its colour unless it has its own.
pub(super) fn conclusion(result: &ScenarioResult, style: &Style) -> (Option<Paint>, String) {
    let standing = result.outcome.standing();
    let reason = harmless(because(result));
    let text = match (&result.survival, &result.outcome) {
        (Some(survival), _) => return (None, format!("{}.", so_far(survival, standing, style))),
        (None, Outcome::Passed) if effects::has_expected_loss(result) => {
            "The guarantee holds: this loss is expected.".to_owned()
        }
        (None, Outcome::Passed) => "The guarantee holds.".to_owned(),
        (None, _) if result.is_blocked() => format!("Blocked by another fault: {reason}"),
        (None, Outcome::Failed { .. }) => format!("The guarantee is violated: {reason}"),
        (None, _) => format!("Not tested: {reason}"),
    };
    (Some(sign(standing).1), text)
}

impl Screen for Narrator {
    fn take(&mut self, event: Event, now: Instant) -> Vec<String> {
        match event {
            Event::SceneOpened { number, document, guarantee, promise } => {
                self.clients = Clients::default();
                self.opened(
                    &format!("{number} · {} · {}", harmless(&document), harmless(&guarantee)),
                    &harmless(&promise),
                )
            }
            Event::FaultAnnounced { .. } => {
                self.next_breaks = true;
                self.done(Standing::Holds, now)
            }
            Event::StepStarted { text, .. } => {
                let before = self.done(Standing::Holds, now);
                [before, self.begun(&text, now)].concat()
            }
            Event::ClientsWrote { acknowledged, failed, ended, .. } => {
                let shown = self.clients.take((acknowledged, failed), now);
                if ended {
                    self.clients = Clients::default();
                }
                shown
                    .into_iter()
                    .map(|line| format!("      {}", self.style.paint(Paint::Odd, line)))
                    .collect()
            }
            Event::ScenarioFinished { result, .. } => {
                self.clients = Clients::default();
                let last = self
                    .done(result.outcome.standing(), self.end_of_last_step(&result).unwrap_or(now));
                [last, self.came_out(&result)].concat()
            }
            Event::ImageComes { image, progress } => {
                let line = self.pulls.take(&image, progress, now).filter(|_| !self.style.live);
                line.into_iter().map(|line| format!("  {line}")).collect()
            }
            Event::Remark(remark) => {
                [vec![String::new()], self.style.paragraph("", None, &harmless(&remark))].concat()
            }
            Event::Interrupted { .. } => {
                vec![self.style.paint(Paint::Odd, "interrupted; taking everything down")]
            }
            _ => Vec::new(),
        }
    }

    fn frame(&self, now: Instant) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some((text, since)) = self.step.as_ref().filter(|_| !self.breaks) {
            lines.push(format!(
                "  … {text}  {}",
                self.style.paint(
                    Paint::Quiet,
                    format!("{} s", now.saturating_duration_since(*since).as_secs())
                )
            ));
        }
        lines.extend(
            self.clients
                .line(now)
                .map(|line| self.style.paint(Paint::Quiet, format!("      {line}"))),
        );
        lines.extend(
            self.pulls.lines(now).map(|(text, speed)| {
                self.style.paint(Paint::Quiet, format!("      {text}  {speed}"))
            }),
        );
        let width = self.style.width.unwrap_or(80);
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
    /// Takes in how many writes were acknowledged and how many failed, and returns what changed for
    /// those who write.
    fn take(&mut self, (acknowledged, failed): (u64, u64), now: Instant) -> Option<&'static str> {
        let (came, missed) =
            (acknowledged.saturating_sub(self.known.0), failed.saturating_sub(self.known.1));
        self.known = (acknowledged, failed);
        self.go_on_until(now);
        if let Some(bar) = self.bars.back_mut() {
            *bar += came;
        }
        let before = self.without;
        self.without = came == 0 && (before || missed > 0);
        match (before, self.without) {
            (false, true) => Some("Clients can no longer write."),
            (true, false) => Some("Clients write again."),
            _ => None,
        }
    }

    /// Opens a bar for each time that has passed.
    fn go_on_until(&mut self, now: Instant) {
        let mut began = *self.began.get_or_insert(now);
        while self.bars.is_empty() || now.saturating_duration_since(began) >= BAR {
            if !self.bars.is_empty() {
                began += BAR;
            }
            self.bars.push_back(0);
            if self.bars.len() > BARS {
                self.bars.pop_front();
            }
        }
        self.began = Some(began);
    }

    /// What clients write, over the last seconds.
    fn line(&self, now: Instant) -> Option<String> {
        const HEIGHTS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
        let mut until_now =
            Self { bars: self.bars.clone(), began: Some(self.began?), ..Self::default() };
        until_now.go_on_until(now);
        // The last bar still grows.
        until_now.bars.pop_back();
        let most = until_now.bars.iter().max().map_or(1, |most| *most.max(&1));
        let drawn: String = until_now
            .bars
            .iter()
            .map(|bar| HEIGHTS[usize::try_from(bar * 7 / most).unwrap_or(0)])
            .collect();
        let second: u64 = until_now.bars.iter().rev().take(4).sum();
        Some(format!("{drawn}  {second} writes a second, {} failed so far", self.known.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pull_is_shown_when_it_begins_and_while_it_lasts() {
        use crate::targets::image_store::{Progress, Stage};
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
        let later = |quarters: u32| now + BAR * quarters;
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
        let steps = vec![crate::verdicts::StepResult {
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
