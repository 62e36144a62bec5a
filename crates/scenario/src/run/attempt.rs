//! Decides whether a case (one scenario on one set of manifests) runs again, and why.
//!
//! Cases run in rounds, and a retry runs in a later round. A case is retried if the load of our own
//! parallel scenarios may have caused its failure, or if it can get further on a copy of the
//! manifests in which a known fault is repaired. A retry can excuse a slow time, but it never hides
//! lost writes.
//!
//! A *job* is a Redis or Sentinel pod, and the limit on jobs decides how many cases run at once. A
//! result's field `survival` holds what was measured during its event.

use super::{Round, end::ScenarioEnd, room::RoomLimits};
use crate::{
    case::Case,
    steps::{
        Circumstance, World,
        survival::{whole_run, whole_run::WritesOutcome},
    },
};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};
use redis_conformance_observation::result::Severity;
use redis_conformance_verdicts::{Outcome, ScenarioResult, doubt::Doubt, finding::Finding};

/// A retry after a stall or an overload may use the assured number of jobs divided by this.
const RETRY_JOBS_DIVISOR: usize = 4;

/// One run of a case.
#[derive(Clone)]
pub(super) struct CaseAttempt {
    /// The index of the case.
    pub(super) index: usize,
    /// The number of this attempt, starting at 1.
    number: usize,
    /// How the load of the machine spoiled an earlier attempt. `None` unless the case was retried
    /// with fewer jobs or alone: a retry on changed manifests does not set it.
    pub(super) load_retry_reason: Option<String>,
    /// Whether no other case may run at the same time.
    is_alone: bool,
    earlier: EarlierAttempts,
}

/// The observations of earlier attempts that still count after a retry.
#[derive(Clone, Default)]
struct EarlierAttempts {
    /// The result of an attempt that lost writes.
    loss: Option<Box<ScenarioResult>>,
    /// The reason why it is unknown whether an attempt lost writes.
    doubt: Option<Doubt>,
    /// The warnings of the attempts that only exceeded a time limit.
    warnings: Vec<Finding>,
}

/// The reason why the result of an attempt does not count, and how the case runs again.
pub(super) enum Retry {
    /// The machine stalled or was overloaded. A case gets this retry only once.
    WithFewerJobs { message: String, writes: WritesOutcome },
    /// A time limit was exceeded while other scenarios ran.
    Alone { message: String, has_loss: bool },
    /// The manifests have a fault that is repaired in the next round's copy.
    OnRepairedCopy,
    /// A metrics exporter crashes, and is left out next time.
    WithoutExporter,
}

impl CaseAttempt {
    pub(super) fn first(index: usize) -> Self {
        Self {
            index,
            number: 1,
            load_retry_reason: None,
            is_alone: false,
            earlier: EarlierAttempts::default(),
        }
    }

    /// Returns the attempt that follows this one, which ended with `result`.
    pub(super) fn next(&self, retry: Retry, result: &ScenarioResult) -> Self {
        let mut next = Self { number: self.number + 1, ..self.clone() };
        if retry.has_loss() {
            next.earlier.loss = Some(Box::new(result.clone()));
        }

        match retry {
            Retry::WithFewerJobs { message, writes } => {
                // Name the loss in the reason. If the retry fails in another way, its result
                // replaces this one, and only the reason still tells of the loss.
                next.load_retry_reason = Some(match &writes {
                    WritesOutcome::Lost(loss) if !message.contains(loss.as_str()) => {
                        format!("{message}; {loss}")
                    }
                    _ => message,
                });
                if let WritesOutcome::Unknown(doubt) = writes {
                    next.earlier.doubt = Some(doubt);
                }
            }
            Retry::Alone { message, .. } => {
                next.load_retry_reason =
                    Some(format!("beside other scenarios, {message}; it ran again alone"));
                next.is_alone = true;

                let findings = result.findings().into_iter();
                let warnings = findings.filter(|finding| finding.severity == Severity::Warning);
                next.earlier.warnings.extend(warnings);
            }
            Retry::OnRepairedCopy | Retry::WithoutExporter => {}
        }
        next
    }

    /// Whether the case was already retried because of the load of the machine.
    pub(super) fn was_retried_for_load(&self) -> bool {
        self.load_retry_reason.is_some()
    }

    /// Removes and returns the attempts of the next round: those that allow the most jobs.
    ///
    /// Ordinary attempts thus run first, then the retries with fewer jobs, and last the retries
    /// that run alone.
    pub(super) fn take_round(pending: &mut Vec<Self>) -> Vec<Self> {
        let rank = |attempt: &Self| (attempt.is_alone, attempt.was_retried_for_load());
        let first = pending.iter().map(rank).min();
        pending.extract_if(.., |attempt| Some(rank(attempt)) == first).collect()
    }

    /// Returns the limits of this attempt's round, given those of the whole run.
    pub(super) fn room(&self, of_run: RoomLimits) -> RoomLimits {
        if self.is_alone {
            RoomLimits::fixed(1)
        } else if self.was_retried_for_load() {
            RoomLimits::fixed(of_run.assured().div_ceil(RETRY_JOBS_DIVISOR))
        } else {
            of_run
        }
    }

    /// Merges the losses, doubts and warnings of earlier attempts into the result.
    ///
    /// A retry excuses a slow time, but never a loss. If only an earlier attempt lost writes, that
    /// attempt's result counts, with the new outage time.
    pub(super) fn merge_earlier_attempts(&self, result: &mut ScenarioResult) {
        let has_failed = matches!(result.outcome, Outcome::Failed { .. });
        let has_loss = result.survival.as_ref().is_some_and(|event| event.fails_requirement());
        let looks_clean = !has_failed && !has_loss;
        if looks_clean && let Some(earlier_result) = &self.earlier.loss {
            restore_earlier_result(result, earlier_result);
        }

        if let Some(doubt) = self.earlier.doubt
            && result.outcome == Outcome::Passed
        {
            qualify_pass_with_doubt(result, doubt);
        }

        // The result of an event keeps its findings with the event's measurements.
        let findings = match &mut result.survival {
            Some(event) => &mut event.details.findings,
            None => &mut result.findings,
        };
        for warning in &self.earlier.warnings {
            if !findings.iter().any(|finding| finding.has_cause_of(warning)) {
                findings.push(warning.clone());
            }
        }
    }

    /// Returns the reason why the case must run again after this attempt, if there is one.
    /// `overload` describes the overload of the machine during the attempt, if there was one.
    ///
    /// The deployment must still be up, because this looks for crashing exporters in it.
    pub(super) async fn needed_retry(
        &self,
        case: &Case,
        world: &mut World,
        end: &ScenarioEnd,
        overload: Option<&str>,
    ) -> Option<Retry> {
        if !self.was_retried_for_load()
            && let Some(retry) = Retry::after_load(end, overload)
        {
            return Some(retry);
        }

        if world.awaits_repair() {
            return Some(Retry::OnRepairedCopy);
        }

        // Limit the retries. Without repairs, only attempt 1 may be retried without its exporter.
        // Each repair adds two attempts: one on the new copy, which shows again which exporters
        // crash, and one without those exporters.
        let repair_count = case.subject.start_history.repaired_faults().len();
        let has_attempts_left = self.number <= 1 + 2 * repair_count;

        // This also records the crashes, so that later attempts leave those exporters out.
        let has_crashing_exporter =
            end.failure.is_some() && world.check_for_crashing_exporter().await;
        if has_crashing_exporter && has_attempts_left {
            return Some(Retry::WithoutExporter);
        }
        None
    }
}

/// Replaces the result of a retry with that of the `earlier` attempt, which lost writes. Only the
/// retry's outage time and the reason for the retry are kept.
fn restore_earlier_result(result: &mut ScenarioResult, earlier: &ScenarioResult) {
    let mut restored = earlier.clone();
    // An attempt has no outage time if its clients did not recover. A retry must not hide that.
    if let Some(event) = &mut restored.survival
        && event.down_ms.is_some()
    {
        event.down_ms = result.survival.as_ref().and_then(|repeated| repeated.down_ms);
    }
    restored.retried = result.retried.take();
    *result = restored;
}

/// Limits what a pass proves, because it is unknown whether an earlier attempt lost writes. The
/// result records this as an assumption.
fn qualify_pass_with_doubt(result: &mut ScenarioResult, doubt: Doubt) {
    let assumption = Assumption::new(
        AssumptionKind::Repeated,
        VerdictEffect::Narrows,
        "Redis in the first attempt",
        doubt.to_string(),
    );
    match &mut result.survival {
        Some(event) => event.details.doubt = Some(doubt),
        None => result.add_qualifiers(vec![assumption.clone()]),
    }
    result.assumed.push(assumption);
}

impl Retry {
    /// Returns a retry if the machine stalled, or if an overload explains the failure better than
    /// the manifests do. `overload` describes the overload, if there was one.
    fn after_load(end: &ScenarioEnd, overload: Option<&str>) -> Option<Self> {
        let failure = end.failure.as_ref()?;
        let has_loss = failure.has_loss();
        let is_explained = has_loss || failure.cause().is_some() || !failure.findings().is_empty();
        let is_unexplained_timeout = !is_explained && failure.is_due_to(Circumstance::Timeout);

        // `Broken` means that the test itself failed, and `Failed` that a guarantee is violated.
        let message = match &end.outcome {
            // A stall is reason enough, even if no overload was measured.
            Outcome::Broken { message, .. } if failure.is_due_to(Circumstance::Stall) => {
                message.clone()
            }
            Outcome::Broken { message, .. } => describe_overload(overload?, message),
            // An overload can make a wait time out, as when a pod is not ready in time. It cannot
            // excuse any other violation, or a timeout whose cause in the manifests is known.
            Outcome::Failed { message, .. } if is_unexplained_timeout => {
                describe_overload(overload?, message)
            }
            _ => return None,
        };

        let writes =
            if has_loss { WritesOutcome::Lost(message.clone()) } else { WritesOutcome::Kept };
        Some(Self::WithFewerJobs { message, writes })
    }

    /// Checks for lost writes, because the attempt may have ended before its steps did that check.
    /// Adds any loss to the retry and to the message of the outcome.
    pub(super) async fn check_for_lost_writes(
        self,
        round: &Round<'_>,
        case: &Case,
        world: &World,
        end: &mut ScenarioEnd,
    ) -> Self {
        // At this point, `Kept` only means that the steps which ran have seen no loss.
        let Self::WithFewerJobs { message, writes: WritesOutcome::Kept } = self else {
            return self;
        };

        let system = &case.subject.system.name;
        let max_loss = |redis: &str| (round.limits)(system, redis).max_loss;
        let writes = whole_run::check_writes(world, max_loss).await;
        if let WritesOutcome::Lost(loss) = &writes
            && !message.contains(loss.as_str())
        {
            append_to_message(&mut end.outcome, loss);
        }
        Self::WithFewerJobs { message, writes }
    }

    /// Returns the retry for a scenario that failed only because a step exceeded its time limit.
    /// The caller has checked that this was the only reason.
    pub(super) fn after_late_step(end: &ScenarioEnd) -> Option<Self> {
        let Outcome::Failed { message, .. } = &end.outcome else { return None };
        Some(Self::Alone { message: message.clone(), has_loss: false })
    }

    /// Returns a retry for an event that ran beside other cases, and whose only fault is an outage
    /// longer than the user's limit `max-outage`.
    pub(super) fn after_long_outage(round: &Round<'_>, result: &ScenarioResult) -> Option<Self> {
        if !round.is_crowded || result.outcome != Outcome::Passed {
            return None;
        }

        let event = result.survival.as_ref()?;
        let limits = (round.limits)(&result.system, &event.redis);
        let message = limits.describe_long_outage(event)?;
        Some(Self::Alone { message, has_loss: event.fails_requirement() })
    }

    fn has_loss(&self) -> bool {
        match self {
            Self::WithFewerJobs { writes, .. } => matches!(writes, WritesOutcome::Lost(_)),
            Self::Alone { has_loss, .. } => *has_loss,
            Self::OnRepairedCopy | Self::WithoutExporter => false,
        }
    }

    /// Returns the text that the progress display shows until the retry starts.
    pub(super) fn status(&self) -> &'static str {
        match self {
            Self::WithFewerJobs { .. } => "waits to run again with fewer jobs",
            Self::Alone { .. } => "waits to run again alone",
            Self::OnRepairedCopy => "waits to run again on a repaired copy",
            Self::WithoutExporter => "waits to run again without the exporter that crashes",
        }
    }
}

fn describe_overload(overload: &str, message: &str) -> String {
    format!("{overload}: {message}")
}

/// Appends the text to the message of a failed or broken outcome.
fn append_to_message(outcome: &mut Outcome, text: &str) {
    if let Outcome::Broken { message, .. } | Outcome::Failed { message, .. } = outcome {
        *message = format!("{message}; {text}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::steps::Failure;
    use redis_conformance_verdicts::{
        Exit, Verdict,
        survival::{Event, Fate, Survival},
    };
    use rstest::rstest;

    fn result(fate: Fate, down_ms: u64) -> ScenarioResult {
        let event =
            Survival { down_ms: Some(down_ms), ..Survival::sample(Event::PodDeleted, fate, None) };
        Verdict::of_events([event]).scenarios.remove(0)
    }

    fn without_verdict() -> ScenarioResult {
        let outcome =
            Outcome::Broken { step: String::new(), message: "the machine stalled".into() };
        ScenarioResult { outcome, survival: None, ..result(Fate::Keeps, 0) }
    }

    #[rstest]
    #[case::that_passes(result(Fate::Keeps, 700), Some(700))]
    #[case::that_has_no_verdict(without_verdict(), None)]
    fn a_repetition_excuses_a_time_and_no_loss(
        #[case] mut repeated: ScenarioResult,
        #[case] down_ms: Option<u64>,
    ) {
        let attempt = CaseAttempt::first(0).next(
            Retry::Alone { message: "too long".into(), has_loss: true },
            &result(Fate::Loses, 9000),
        );
        attempt.merge_earlier_attempts(&mut repeated);
        assert_eq!(
            repeated.survival.map(|event| (event.fate, event.down_ms)),
            Some((Fate::Loses, down_ms))
        );
    }

    #[rstest]
    fn a_repetition_after_a_stall_passes_only_if_nothing_was_lost(
        #[values(false, true)] has_loss: bool,
    ) {
        let mut end = ScenarioEnd::new(Outcome::Passed);
        let failure = if has_loss {
            Failure::violated("lost").with_loss()
        } else {
            Failure::violated("no master")
        };
        end.fail(failure.inconclusive_if_stalled(Some("a stall".into())));
        let retry = Retry::after_load(&end, None).expect("it runs again");
        let mut repeated = result(Fate::Keeps, 700);
        CaseAttempt::first(0).next(retry, &without_verdict()).merge_earlier_attempts(&mut repeated);
        assert_eq!(repeated.outcome == Outcome::Passed, !has_loss);
    }

    #[test]
    fn the_reason_for_a_repetition_names_the_loss() {
        let retry = Retry::WithFewerJobs {
            message: "a stall".into(),
            writes: WritesOutcome::Lost("3 writes are lost".into()),
        };
        assert_eq!(
            CaseAttempt::first(0).next(retry, &without_verdict()).load_retry_reason.as_deref(),
            Some("a stall; 3 writes are lost")
        );
    }

    #[test]
    fn a_repetition_after_unread_writes_holds_in_part_and_meets_no_requirement() {
        let attempt = CaseAttempt::first(0).next(
            Retry::WithFewerJobs {
                message: String::new(),
                writes: WritesOutcome::Unknown(Doubt::UnreadAttempt),
            },
            &without_verdict(),
        );
        let mut scenario = ScenarioResult { survival: None, ..result(Fate::Keeps, 700) };
        attempt.merge_earlier_attempts(&mut scenario);
        assert_eq!(scenario.not_asked_reasons().count(), 1);

        let mut verdict =
            Verdict::of_events([Survival::sample(Event::PodDeleted, Fate::Keeps, None)]);
        attempt.merge_earlier_attempts(&mut verdict.scenarios[0]);
        assert_eq!(verdict.exit_with_required(false, &[Event::PodDeleted]).exit, Exit::Undecided);
    }

    #[test]
    fn the_warnings_of_a_late_attempt_stay() {
        let findings =
            vec![Finding::warning("replica-cannot-log-in", String::new(), String::new(), None)];
        let late = ScenarioResult { findings, survival: None, ..result(Fate::Keeps, 9000) };
        let attempt = CaseAttempt::first(0)
            .next(Retry::Alone { message: String::new(), has_loss: false }, &late);
        for mut repeated in [result(Fate::Keeps, 700), late] {
            attempt.merge_earlier_attempts(&mut repeated);
            assert_eq!(repeated.findings().len(), 1);
        }
    }

    #[rstest]
    #[case::a_timeout(Failure::violated("no master").due_to(Some(Circumstance::Timeout)), true)]
    #[case::no_verdict(Failure::broken("the client does not answer"), true)]
    #[case::a_wrong_answer(Failure::violated("the answer is 0").inconclusive_if_stalled(None), false)]
    #[case::a_loss(Failure::violated("3 writes are lost").with_loss().due_to(Some(Circumstance::Timeout)), false)]
    fn an_overload_excuses_only_what_it_can_cause(
        #[case] failure: Failure,
        #[case] runs_again: bool,
    ) {
        let mut end = ScenarioEnd::new(Outcome::Passed);
        end.fail(failure);
        assert_eq!(Retry::after_load(&end, Some("overloaded")).is_some(), runs_again);
        assert!(Retry::after_load(&end, None).is_none());
    }

    #[test]
    fn an_attempt_that_runs_alone_has_a_later_round() {
        let mut open = vec![
            CaseAttempt::first(0).next(
                Retry::Alone { message: String::new(), has_loss: false },
                &result(Fate::Keeps, 0),
            ),
            CaseAttempt::first(1).next(Retry::OnRepairedCopy, &result(Fate::Keeps, 0)),
        ];
        for expected in [(1, 40), (0, 1)] {
            let round: Vec<_> = CaseAttempt::take_round(&mut open)
                .iter()
                .map(|attempt| (attempt.index, attempt.room(RoomLimits::new(10, 40)).max()))
                .collect();
            assert_eq!(round, [expected]);
        }
    }
}
