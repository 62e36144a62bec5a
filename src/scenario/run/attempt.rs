//! Decides whether a case runs again, and why.

use super::{Round, end::End};
use crate::{
    scenario::{
        case::Case,
        steps::{Circumstance, World},
    },
    verdicts::{Outcome, ScenarioResult},
};

/// One run of a case.
#[derive(Clone)]
pub(super) struct Attempt {
    /// The index of the case.
    pub(super) index: usize,
    /// From 1.
    number: usize,
    /// Why an earlier attempt gave no verdict.
    pub(super) reason: Option<String>,
    is_alone: bool,
    /// The result of an earlier attempt that lost writes.
    loss: Option<Box<ScenarioResult>>,
}

/// Why the result of an attempt does not count.
pub(super) enum Retry {
    /// With the message of the attempt. It happens only once.
    AfterStall(String),
    /// A time limit was exceeded while other scenarios ran. `loss` is the result, if writes were lost.
    Alone {
        message: String,
        loss: Option<Box<ScenarioResult>>,
    },
    OnRepairedCopy,
    WithoutExporter,
}

impl Attempt {
    pub(super) fn first(index: usize) -> Self {
        Self { index, number: 1, reason: None, is_alone: false, loss: None }
    }

    pub(super) fn next(&self, retry: Retry) -> Self {
        let next = Self { number: self.number + 1, ..self.clone() };
        match retry {
            Retry::AfterStall(message) => Self { reason: Some(message), ..next },
            Retry::Alone { message, loss } => {
                Self { reason: Some(format!("beside other scenarios, {message}; it ran again alone")), is_alone: true, loss, ..next }
            }
            Retry::OnRepairedCopy | Retry::WithoutExporter => next,
        }
    }

    /// Takes the attempts of the next round. Those that must run alone come last.
    pub(super) fn take_round(open: &mut Vec<Self>) -> Vec<Self> {
        let are_alone = open.iter().all(|attempt| attempt.is_alone);
        open.extract_if(.., |attempt| attempt.is_alone == are_alone).collect()
    }

    /// The most jobs that its round may have.
    pub(super) fn jobs(&self, of_run: usize) -> usize {
        if self.is_alone {
            return 1;
        }
        // The load of the first round may have caused the stall.
        if self.reason.is_some() { of_run.div_ceil(4) } else { of_run }
    }

    /// A repetition excuses a time, and never a loss. If only the earlier attempt lost writes, its result counts, with the new time.
    pub(super) fn keep_earlier_loss(&self, result: &mut ScenarioResult) {
        let Some(mut earlier) = self.loss.clone() else { return };
        let Some(repeated) = result.survival.as_ref().filter(|event| result.outcome == Outcome::Passed && !event.loses()) else { return };
        if let Some(event) = &mut earlier.survival {
            event.down_ms = repeated.down_ms;
        }
        *result = ScenarioResult { retried: result.retried.take(), ..*earlier };
    }

    /// Why the case must run again after this attempt. The deployment must still be up.
    pub(super) async fn retry(&self, case: &Case, world: &mut World, end: &End) -> Option<Retry> {
        if let Outcome::Broken { message, .. } = &end.outcome
            && end.is_due_to(Circumstance::Stall)
            && self.reason.is_none()
        {
            return Some(Retry::AfterStall(message.clone()));
        }
        if world.awaits_repair() {
            return Some(Retry::OnRepairedCopy);
        }
        // Each copy shows again which exporters crash.
        let is_first_of_copy = self.number <= 1 + 2 * case.subject.starts.repaired_faults().len();
        let has_crashing_exporter = end.failure.is_some() && world.has_crashing_exporter().await;
        (has_crashing_exporter && is_first_of_copy).then_some(Retry::WithoutExporter)
    }
}

impl Retry {
    pub(super) fn after_late_step(end: &End) -> Option<Self> {
        let Outcome::Failed { message, .. } = &end.outcome else { return None };
        Some(Self::Alone { message: message.clone(), loss: None })
    }

    /// For an event that would fail only by `max-outage`.
    pub(super) fn after_long_outage(round: &Round<'_>, result: &ScenarioResult) -> Option<Self> {
        let event = result.survival.as_ref().filter(|_| round.is_crowded && result.outcome == Outcome::Passed)?;
        let message = (round.limits)(&result.system, &event.redis).long_outage(event)?;
        Some(Self::Alone { message, loss: event.loses().then(|| Box::new(result.clone())) })
    }

    /// What the progress shows meanwhile.
    pub(super) fn status(&self) -> &'static str {
        match self {
            Self::AfterStall(_) => "waits to run again after a stall",
            Self::Alone { .. } => "waits to run again alone",
            Self::OnRepairedCopy => "waits to run again on a repaired copy",
            Self::WithoutExporter => "waits to run again without the exporter that crashes",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verdicts::{
        Verdict,
        survival::{Event, Fate, Survival},
    };

    fn result(fate: Fate, down_ms: u64) -> ScenarioResult {
        let event = Survival { down_ms: Some(down_ms), ..Survival::sample(Event::PodDeleted, fate, None) };
        Verdict::of_events([event]).scenarios.remove(0)
    }

    #[test]
    fn a_repetition_excuses_a_time_and_no_loss() {
        let attempt = Attempt::first(0).next(Retry::Alone { message: "too long".into(), loss: Some(Box::new(result(Fate::Loses, 9000))) });
        let mut repeated = result(Fate::Keeps, 700);
        attempt.keep_earlier_loss(&mut repeated);
        assert_eq!(repeated.survival.map(|event| (event.fate, event.down_ms)), Some((Fate::Loses, Some(700))));
    }

    #[test]
    fn an_attempt_that_runs_alone_has_a_later_round() {
        let mut open = vec![
            Attempt::first(0).next(Retry::Alone { message: String::new(), loss: None }),
            Attempt::first(1).next(Retry::OnRepairedCopy),
        ];
        for expected in [(1, 40), (0, 1)] {
            let round: Vec<_> = Attempt::take_round(&mut open).iter().map(|attempt| (attempt.index, attempt.jobs(40))).collect();
            assert_eq!(round, [expected]);
        }
    }
}
