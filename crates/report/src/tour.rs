//! Shows the progress of `demo --tour`, which runs several built-in example scenarios. For each one
//! it prints the title, what was broken on purpose and what was measured.

use super::{
    Screen, Style,
    causes::sign,
    caveats::departures,
    demo::conclusion,
    effects::{self, before_and_after},
    pulls::Pulls,
    style::{Paint, plural, seconds, strip_control_chars},
};
use redis_conformance_verdicts::{
    History, Outcome, ScenarioResult, history::EventKind, progress::Event,
};
use std::{collections::BTreeMap, time::Instant};

/// The screen of the tour. The scenarios run at the same time, and are printed in the order of
/// their titles.
pub struct Tour {
    style: Style,
    titles: Vec<&'static str>,
    /// The results so far, by the scenario's index in `titles`.
    finished: BTreeMap<usize, Box<ScenarioResult>>,
    /// The number of scenarios that are printed, which is also the index of the next one.
    printed_count: usize,
    /// The container images that are being downloaded.
    pulls: Pulls,
    started: Instant,
}

impl Tour {
    pub fn new(style: Style, titles: Vec<&'static str>) -> Self {
        Self {
            style,
            titles,
            finished: BTreeMap::new(),
            printed_count: 0,
            pulls: Pulls::default(),
            started: Instant::now(),
        }
    }

    /// Renders a finished scenario: its title, its faults and its result.
    fn scenario_lines(&self, index: usize, result: &ScenarioResult) -> Vec<String> {
        let style = &self.style;
        let mut lines = vec![String::new()];
        let number = style.paint(Paint::Strong, format!("{}. ", index + 1));
        lines.extend(style.paragraph(&number, Some(Paint::Strong), self.titles[index]));

        let fault_prefix = format!("   {} ", style.paint(Paint::Bad, "▼"));
        // The `When` steps of a scenario are the ones that break something.
        for fault in result.steps.iter().filter_map(|step| step.text.strip_prefix("When ")) {
            lines.extend(style.paragraph(&fault_prefix, None, &strip_control_chars(fault)));
        }

        let (sign, sign_paint) = sign(result.outcome.standing());
        let (paint, text) = if result.outcome == Outcome::Passed {
            (None, strip_control_chars(&describe_passed_scenario(result)))
        } else {
            conclusion(result, style)
        };
        let result_prefix = format!("   {} ", style.paint(sign_paint, sign));
        lines.extend(style.paragraph(&result_prefix, paint, &text));

        // A departure is a way in which our example differs from the document that it illustrates.
        for departure in departures(result) {
            let text = format!("In our example, {}", strip_control_chars(departure));
            lines.extend(style.paragraph("     ", Some(Paint::Quiet), &text));
        }
        lines
    }

    /// Wraps a message from the runner. An indented line is a command, and stays whole so that it
    /// can be copied.
    fn remark_lines(&self, text: &str) -> Vec<String> {
        let mut lines = vec![String::new()];
        for line in text.lines() {
            if line.starts_with(' ') {
                lines.push(line.to_owned());
            } else {
                lines.extend(self.style.paragraph("", None, line));
            }
        }
        lines
    }
}

/// Returns what the clients measured, or else the text of the last step without its keyword.
fn describe_passed_scenario(result: &ScenarioResult) -> String {
    if let Some(measured) = result.history.as_deref().and_then(measurements) {
        return measured;
    }
    match result.steps.last().and_then(|step| step.text.split_once(' ')) {
        Some((_keyword, text)) => text.to_owned(),
        None => String::new(),
    }
}

/// Describes what the clients of a scenario measured.
///
/// If the scenario recorded the applications' data, that is the data before and after the faults.
/// Otherwise it is the failover, the lost writes and the outage, or `None` if the writes were not
/// read back.
fn measurements(history: &History) -> Option<String> {
    let of_applications = history.applications.iter().map(effects::application);
    let lines =
        Vec::from_iter(of_applications.chain(history.contents.iter().map(before_and_after)));
    if !lines.is_empty() {
        return Some(lines.join("\n"));
    }
    let were_writes_read_back = history.writes.as_ref()?.compared;
    if !were_writes_read_back {
        return None;
    }

    let mut parts = Vec::new();
    let last_event = |kind| history.events.iter().rfind(|event| event.kind == kind);
    let has_failed_over = last_event(EventKind::SwitchMaster).is_some();
    if has_failed_over && let Some(became_writable) = last_event(EventKind::Writable) {
        // This description names the new master.
        parts.push(became_writable.what.clone());
    }

    // Only a scenario that passed gets here, so it expected any loss that it saw.
    let loss = match &history.loss {
        Some(loss) if loss.total => {
            format!("total loss of {}, as expected", plural(loss.writes, "acknowledged write"))
        }
        Some(loss) => format!("{} lost, as expected", plural(loss.writes, "acknowledged write")),
        None => "no acknowledged write lost".to_owned(),
    };
    parts.push(loss);

    if let Some(outage) = &history.outage {
        parts.push(format!("down {}", seconds(outage.span.time())));
    }
    Some(parts.join(" · "))
}

impl Screen for Tour {
    fn take(&mut self, event: Event, now: Instant) -> Vec<String> {
        match event {
            Event::RunStarted { .. } => self.style.paragraph(
                "",
                None,
                "Running example manifests with real Redis. ▼ marks what is broken on purpose.",
            ),
            Event::ScenarioFinished { index, result } => {
                self.finished.insert(index, result);
                let mut lines = Vec::new();
                // A result waits until all scenarios before it are printed.
                while let Some(result) = self.finished.get(&self.printed_count) {
                    lines.extend(self.scenario_lines(self.printed_count, result));
                    self.printed_count += 1;
                }
                lines
            }
            Event::ImageComes { image, progress } => {
                let line = self.pulls.record(&image, progress, now);
                // A live screen shows the pulls in its frame.
                if self.style.live { Vec::new() } else { line.into_iter().collect() }
            }
            Event::Remark(remark) => self.remark_lines(&strip_control_chars(&remark)),
            Event::Interrupted { .. } => {
                vec![self.style.paint(Paint::Warning, "interrupted; taking everything down")]
            }
            _ => Vec::new(),
        }
    }

    fn frame(&self, now: Instant) -> Vec<String> {
        let elapsed = now.saturating_duration_since(self.started).as_secs();
        let progress =
            format!("… {} of {} done, {elapsed} s", self.finished.len(), self.titles.len());
        let mut lines = vec![String::new(), progress];
        lines.extend(self.pulls.lines(now).map(|(text, speed)| format!("  {text}  {speed}")));

        let width = self.style.width.unwrap_or(80);
        lines.iter().map(|line| self.style.paint(Paint::Quiet, Style::cut(line, width))).collect()
    }

    fn is_live(&self) -> bool {
        self.style.live
    }

    fn reminder(&self, now: Instant) -> Vec<String> {
        self.pulls.reminder(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scenes_are_printed_in_order_and_a_violation_has_its_reason() {
        let mut tour = Tour::new(Style::PLAIN, vec!["First", "Second"]);
        let mut finish = |index, outcome| {
            tour.take(
                Event::ScenarioFinished {
                    index,
                    result: Box::new(ScenarioResult::sample("A-1", outcome)),
                },
                Instant::now(),
            )
        };
        assert!(
            finish(1, Outcome::Failed { step: "Then x".into(), message: "lost 3 of 9".into() })
                .is_empty()
        );
        let lines = finish(0, Outcome::Skipped { reason: "no Redis".into() });
        assert!(lines[1] == "1. First" && lines[2].ends_with("Not tested: no Redis"), "{lines:?}");
        assert_eq!(lines[4..], ["2. Second", "   ✗ The guarantee is violated: lost 3 of 9"]);
    }
}
