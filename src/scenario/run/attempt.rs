//! Decides whether a case runs again, and why.

use super::{Round, end::End, load::Throttle};
use crate::{
    base::assumption::{Assumption, Effect, Kind},
    scenario::{
        case::Case,
        steps::{
            Circumstance, World,
            survival::whole_run::{self, Writes},
        },
    },
    survival::Severity,
    verdicts::{Outcome, Qualifier, ScenarioResult, doubt::Doubt, finding::Finding},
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
    earlier: Earlier,
}

/// What a repetition does not excuse.
#[derive(Clone, Default)]
struct Earlier {
    /// The result of an attempt that lost writes.
    loss: Option<Box<ScenarioResult>>,
    doubt: Option<Doubt>,
    /// What the attempts that were only late have observed.
    warnings: Vec<Finding>,
}

/// Why the result of an attempt does not count.
pub(super) enum Retry {
    /// The machine stalled or was overloaded. It happens only once.
    WithFewerJobs {
        message: String,
        writes: Writes,
    },
    /// A time limit was exceeded while other scenarios ran.
    Alone {
        message: String,
        has_loss: bool,
    },
    OnRepairedCopy,
    WithoutExporter,
}

impl Attempt {
    pub(super) fn first(index: usize) -> Self {
        Self { index, number: 1, reason: None, is_alone: false, earlier: Earlier::default() }
    }

    pub(super) fn next(&self, retry: Retry, result: &ScenarioResult) -> Self {
        let mut next = Self { number: self.number + 1, ..self.clone() };
        if let Retry::WithFewerJobs { writes: Writes::Lost(_), .. }
        | Retry::Alone { has_loss: true, .. } = retry
        {
            next.earlier.loss = Some(Box::new(result.clone()));
        }
        match retry {
            Retry::WithFewerJobs { message, writes } => {
                // The repetition may fail in another way, and its result then replaces this one.
                next.reason = Some(match &writes {
                    Writes::Lost(loss) if !message.contains(loss.as_str()) => {
                        format!("{message}; {loss}")
                    }
                    _ => message,
                });
                if let Writes::Unknown(doubt) = writes {
                    next.earlier.doubt = Some(doubt);
                }
            }
            Retry::Alone { message, .. } => {
                next.reason =
                    Some(format!("beside other scenarios, {message}; it ran again alone"));
                next.is_alone = true;
                next.earlier.warnings.extend(
                    result
                        .findings()
                        .into_iter()
                        .filter(|finding| finding.severity == Severity::Warning),
                );
            }
            Retry::OnRepairedCopy | Retry::WithoutExporter => {}
        }
        next
    }

    /// Takes the attempts of the next round. Those that may have the fewest jobs come last.
    pub(super) fn take_round(open: &mut Vec<Self>) -> Vec<Self> {
        let most_jobs = open.iter().map(|attempt| attempt.jobs(usize::MAX)).max();
        open.extract_if(.., |attempt| Some(attempt.jobs(usize::MAX)) == most_jobs).collect()
    }

    /// The most jobs that its round may have.
    pub(super) fn jobs(&self, of_run: usize) -> usize {
        if self.is_alone {
            return 1;
        }
        // The load of the first round may have caused the stall.
        if self.reason.is_some() { Throttle::up_to(of_run).jobs.div_ceil(4) } else { of_run }
    }

    /// A repetition excuses a time, and never a loss. If only an earlier attempt lost writes, its
    /// result counts, with the new time.
    pub(super) fn keep_what_was_seen_earlier(&self, result: &mut ScenarioResult) {
        let is_bad_too = matches!(result.outcome, Outcome::Failed { .. })
            || result.survival.as_ref().is_some_and(|event| event.loses());
        if let Some(mut earlier) = self.earlier.loss.clone().filter(|_| !is_bad_too) {
            if let Some(event) = earlier.survival.as_mut().filter(|event| event.down_ms.is_some()) {
                event.down_ms = result.survival.as_ref().and_then(|repeated| repeated.down_ms);
            }
            *result = ScenarioResult { retried: result.retried.take(), ..*earlier };
        }
        if let Some(doubt) = self.earlier.doubt.filter(|_| result.outcome == Outcome::Passed) {
            doubt_writes(result, doubt);
        }
        let findings = result
            .survival
            .as_mut()
            .map_or(&mut result.findings, |event| &mut event.details.findings);
        for warning in &self.earlier.warnings {
            if !findings.iter().any(|finding| finding.has_cause_of(warning)) {
                findings.push(warning.clone());
            }
        }
    }

    /// Why the case must run again after this attempt. The deployment must still be up.
    pub(super) async fn retry(
        &self,
        case: &Case,
        world: &mut World,
        end: &End,
        overload: Option<&str>,
    ) -> Option<Retry> {
        if let Some(retry) = Retry::after_load(end, overload).filter(|_| self.reason.is_none()) {
            return Some(retry);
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

/// Limits a pass that follows an attempt whose writes are unknown.
fn doubt_writes(result: &mut ScenarioResult, doubt: Doubt) {
    let record = Assumption::new(
        Kind::Repeated,
        Effect::Narrows,
        "Redis in the first attempt",
        doubt.to_string(),
    );
    match &mut result.survival {
        Some(event) => event.details.doubt = Some(doubt),
        None => result.qualify(vec![Qualifier::of(&record)]),
    }
    result.assumed.push(record);
}

impl Retry {
    /// For a stall, and for what an overload explains better than the manifests do.
    fn after_load(end: &End, overload: Option<&str>) -> Option<Self> {
        let failure = end.failure.as_ref()?;
        let has_loss = failure.has_loss();
        let is_explained = has_loss || failure.cause().is_some() || !failure.findings().is_empty();
        let message = match &end.outcome {
            Outcome::Broken { message, .. } if failure.is_due_to(Circumstance::Stall) => {
                message.clone()
            }
            Outcome::Failed { .. } if is_explained || !failure.is_due_to(Circumstance::Timeout) => {
                return None;
            }
            Outcome::Broken { message, .. } | Outcome::Failed { message, .. } => {
                format!("{}: {message}", overload?)
            }
            _ => return None,
        };
        let writes = if has_loss { Writes::Lost(message.clone()) } else { Writes::Kept };
        Some(Self::WithFewerJobs { message, writes })
    }

    /// Looks for lost writes in an attempt that ended before its steps did so, and names them in
    /// its outcome.
    pub(super) async fn with_lost_writes(
        self,
        round: &Round<'_>,
        case: &Case,
        world: &World,
        end: &mut End,
    ) -> Self {
        let Self::WithFewerJobs { message, writes: Writes::Kept } = self else { return self };
        let max_loss = |redis: &str| (round.limits)(&case.subject.system.name, redis).max_loss;
        let writes = whole_run::check_writes(world, max_loss).await;
        if let Writes::Lost(loss) = &writes
            && !message.contains(loss.as_str())
            && let Outcome::Broken { message: seen, .. } | Outcome::Failed { message: seen, .. } =
                &mut end.outcome
        {
            *seen = format!("{seen}; {loss}");
        }
        Self::WithFewerJobs { message, writes }
    }

    pub(super) fn after_late_step(end: &End) -> Option<Self> {
        let Outcome::Failed { message, .. } = &end.outcome else { return None };
        Some(Self::Alone { message: message.clone(), has_loss: false })
    }

    /// For an event that would fail only by `max-outage`.
    pub(super) fn after_long_outage(round: &Round<'_>, result: &ScenarioResult) -> Option<Self> {
        let event = result
            .survival
            .as_ref()
            .filter(|_| round.is_crowded && result.outcome == Outcome::Passed)?;
        let message = (round.limits)(&result.system, &event.redis).long_outage(event)?;
        Some(Self::Alone { message, has_loss: event.loses() })
    }

    /// What the progress shows meanwhile.
    pub(super) fn status(&self) -> &'static str {
        match self {
            Self::WithFewerJobs { .. } => "waits to run again with fewer jobs",
            Self::Alone { .. } => "waits to run again alone",
            Self::OnRepairedCopy => "waits to run again on a repaired copy",
            Self::WithoutExporter => "waits to run again without the exporter that crashes",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        scenario::steps::Failure,
        verdicts::{
            Exit, Verdict,
            survival::{Event, Fate, Survival},
        },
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
        let attempt = Attempt::first(0).next(
            Retry::Alone { message: "too long".into(), has_loss: true },
            &result(Fate::Loses, 9000),
        );
        attempt.keep_what_was_seen_earlier(&mut repeated);
        assert_eq!(
            repeated.survival.map(|event| (event.fate, event.down_ms)),
            Some((Fate::Loses, down_ms))
        );
    }

    #[rstest]
    fn a_repetition_after_a_stall_passes_only_if_nothing_was_lost(
        #[values(false, true)] has_loss: bool,
    ) {
        let mut end = End::new(Outcome::Passed);
        let failure = if has_loss {
            Failure::violated("lost").with_loss()
        } else {
            Failure::violated("no master")
        };
        end.fail(failure.stalled_if(Some("a stall".into())));
        let retry = Retry::after_load(&end, None).expect("it runs again");
        let mut repeated = result(Fate::Keeps, 700);
        Attempt::first(0).next(retry, &without_verdict()).keep_what_was_seen_earlier(&mut repeated);
        assert_eq!(repeated.outcome == Outcome::Passed, !has_loss);
    }

    #[test]
    fn the_reason_for_a_repetition_names_the_loss() {
        let retry = Retry::WithFewerJobs {
            message: "a stall".into(),
            writes: Writes::Lost("3 writes are lost".into()),
        };
        assert_eq!(
            Attempt::first(0).next(retry, &without_verdict()).reason.as_deref(),
            Some("a stall; 3 writes are lost")
        );
    }

    #[test]
    fn a_repetition_after_unread_writes_holds_in_part_and_meets_no_requirement() {
        let attempt = Attempt::first(0).next(
            Retry::WithFewerJobs {
                message: String::new(),
                writes: Writes::Unknown(Doubt::UnreadAttempt),
            },
            &without_verdict(),
        );
        let mut scenario = ScenarioResult { survival: None, ..result(Fate::Keeps, 700) };
        attempt.keep_what_was_seen_earlier(&mut scenario);
        assert_eq!(scenario.not_asked().count(), 1);

        let mut verdict =
            Verdict::of_events([Survival::sample(Event::PodDeleted, Fate::Keeps, None)]);
        attempt.keep_what_was_seen_earlier(&mut verdict.scenarios[0]);
        assert_eq!(verdict.exit_with(false, &[Event::PodDeleted]).exit, Exit::Undecided);
    }

    #[test]
    fn the_warnings_of_a_late_attempt_stay() {
        let findings =
            vec![Finding::warning("replica-cannot-log-in", String::new(), String::new(), None)];
        let late = ScenarioResult { findings, survival: None, ..result(Fate::Keeps, 9000) };
        let attempt =
            Attempt::first(0).next(Retry::Alone { message: String::new(), has_loss: false }, &late);
        for mut repeated in [result(Fate::Keeps, 700), late] {
            attempt.keep_what_was_seen_earlier(&mut repeated);
            assert_eq!(repeated.findings().len(), 1);
        }
    }

    #[rstest]
    #[case::a_timeout(Failure::violated("no master").due_to(Some(Circumstance::Timeout)), true)]
    #[case::no_verdict(Failure::broken("the client does not answer"), true)]
    #[case::a_wrong_answer(Failure::violated("the answer is 0").stalled_if(None), false)]
    #[case::a_loss(Failure::violated("3 writes are lost").with_loss().due_to(Some(Circumstance::Timeout)), false)]
    fn an_overload_excuses_only_what_it_can_cause(
        #[case] failure: Failure,
        #[case] runs_again: bool,
    ) {
        let mut end = End::new(Outcome::Passed);
        end.fail(failure);
        assert_eq!(Retry::after_load(&end, Some("overloaded")).is_some(), runs_again);
        assert!(Retry::after_load(&end, None).is_none());
    }

    #[test]
    fn an_attempt_that_runs_alone_has_a_later_round() {
        let mut open = vec![
            Attempt::first(0).next(
                Retry::Alone { message: String::new(), has_loss: false },
                &result(Fate::Keeps, 0),
            ),
            Attempt::first(1).next(Retry::OnRepairedCopy, &result(Fate::Keeps, 0)),
        ];
        for expected in [(1, 40), (0, 1)] {
            let round: Vec<_> = Attempt::take_round(&mut open)
                .iter()
                .map(|attempt| (attempt.index, attempt.jobs(40)))
                .collect();
            assert_eq!(round, [expected]);
        }
    }
}
