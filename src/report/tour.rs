//! Shows `demo --tour`: for each scenario its title, what was broken and what was measured.

use super::{
    Event, Screen, Style,
    causes::sign,
    caveats::departures,
    demo::conclusion,
    effects::before_and_after,
    pulls::Pulls,
    style::{Paint, harmless, plural, seconds},
};
use crate::verdicts::{History, Outcome, ScenarioResult, history::EventKind};
use std::{collections::BTreeMap, time::Instant};

/// The scenarios run at the same time, and are printed in order.
pub(crate) struct Tour {
    style: Style,
    titles: Vec<&'static str>,
    finished: BTreeMap<usize, Box<ScenarioResult>>,
    printed: usize,
    pulls: Pulls,
    started: Instant,
}

impl Tour {
    pub(crate) fn new(style: Style, titles: Vec<&'static str>) -> Self {
        Self {
            style,
            titles,
            finished: BTreeMap::new(),
            printed: 0,
            pulls: Pulls::default(),
            started: Instant::now(),
        }
    }

    fn scene(&self, index: usize, result: &ScenarioResult) -> Vec<String> {
        let style = &self.style;
        let mut lines = vec![String::new()];
        lines.extend(style.paragraph(
            &style.paint(Paint::Strong, format!("{}. ", index + 1)),
            Some(Paint::Strong),
            self.titles[index],
        ));
        for fault in result.steps.iter().filter_map(|step| step.text.strip_prefix("When ")) {
            lines.extend(style.paragraph(
                &format!("   {} ", style.paint(Paint::Bad, "▼")),
                None,
                &harmless(fault),
            ));
        }

        let (sign, sign_paint) = sign(result.outcome.standing());
        let (paint, text) = if result.outcome == Outcome::Passed {
            (None, harmless(&observed(result)))
        } else {
            conclusion(result, style)
        };
        lines.extend(style.paragraph(
            &format!("   {} ", style.paint(sign_paint, sign)),
            paint,
            &text,
        ));
        for text in departures(result) {
            lines.extend(style.paragraph(
                "     ",
                Some(Paint::Quiet),
                &format!("In our example, {}", harmless(text)),
            ));
        }
        lines
    }

    /// An indented line is a command. It is not broken, so that it can be copied.
    fn remark(&self, text: &str) -> Vec<String> {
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

/// What clients measured, or else the last step that held.
fn observed(result: &ScenarioResult) -> String {
    let last_step = || Some(result.steps.last()?.text.split_once(' ')?.1.to_owned());
    result.history.as_deref().and_then(measurements).or_else(last_step).unwrap_or_default()
}

fn measurements(history: &History) -> Option<String> {
    if !history.contents.is_empty() {
        return Some(history.contents.iter().map(before_and_after).collect::<Vec<_>>().join("\n"));
    }
    history.writes.as_ref().filter(|writes| writes.compared)?;
    let last = |kind| history.events.iter().rfind(|event| event.kind == kind);
    let new_master = last(EventKind::SwitchMaster)
        .and(last(EventKind::Writable))
        .map(|event| event.what.clone());
    let loss = match &history.loss {
        Some(loss) if loss.total => {
            format!("total loss of {}, as expected", plural(loss.writes, "acknowledged write"))
        }
        Some(loss) => format!("{} lost, as expected", plural(loss.writes, "acknowledged write")),
        None => "no acknowledged write lost".to_owned(),
    };
    let outage =
        history.outage.as_ref().map(|outage| format!("down {}", seconds(outage.span.time())));
    Some([new_master, Some(loss), outage].into_iter().flatten().collect::<Vec<_>>().join(" · "))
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
                while let Some(result) = self.finished.get(&self.printed) {
                    lines.extend(self.scene(self.printed, result));
                    self.printed += 1;
                }
                lines
            }
            Event::ImageComes { image, progress } => self
                .pulls
                .take(&image, progress, now)
                .filter(|_| !self.style.live)
                .into_iter()
                .collect(),
            Event::Remark(remark) => self.remark(&harmless(&remark)),
            Event::Interrupted { .. } => {
                vec![self.style.paint(Paint::Odd, "interrupted; taking everything down")]
            }
            _ => Vec::new(),
        }
    }

    fn frame(&self, now: Instant) -> Vec<String> {
        let elapsed = now.saturating_duration_since(self.started).as_secs();
        let progress =
            format!("… {} of {} done, {elapsed} s", self.finished.len(), self.titles.len());
        let lines = [String::new(), progress]
            .into_iter()
            .chain(self.pulls.lines(now).map(|(text, speed)| format!("  {text}  {speed}")));
        lines
            .map(|line| {
                self.style.paint(Paint::Quiet, Style::cut(&line, self.style.width.unwrap_or(80)))
            })
            .collect()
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
