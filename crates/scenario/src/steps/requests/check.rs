//! The general Gherkin step that checks an answer, a setting, a log or the manifests, such as
//! `Then the answer is "PONG" within 5 seconds`.
//!
//! An [`Exchange`] is a request with its answers. This step takes the exchange of the step before
//! it, or reads the setting, log or object itself. It repeats the request if the step says `within`
//! or `for`. The module `judge` compares each round of answers with the check.

use super::{
    Exchange, RequestState,
    answer::RequestAnswer,
    check_summary, cookies,
    disruption::count_downtime,
    form::{no_answer, require_order},
    judge::judge,
    keys,
    send::{RequestAction, StepRequest},
    timeout_for_connection,
};
use crate::steps::{
    Failure, StepResult, World,
    faults::{Downtime, fault_caveats, watch},
    survival::unless_stalled,
    words::{
        AnswerPart, AnswerSelection, CheckComparison, CheckSubject, Reading, Repetition, StepCheck,
        Wait,
    },
};
use cucumber::{gherkin::StepType, given, then};
use redis_conformance_base::wait::{Poll, poll};
use redis_conformance_plan::spec::declare;
use std::time::{Duration, Instant};

/// The shortest time between two repetitions of a request.
const REPEAT_INTERVAL: Duration = Duration::from_millis(100);
/// A repeated request does not wait for a connection, because that would hide an outage.
const NO_WAIT_FOR_CONNECTION: Duration = Duration::ZERO;
const SELF_FULFILLING_MESSAGE: &str = "`within` repeated a command that changes its own answer; wait with \
                               one that only reads, such as GET or LLEN";

declare!(check: Lasts);
/// Checks the answers to the last request, or a setting, a log, an object or a file. An error fits
/// only if a step expects it.
#[given(expr = "{part}{subject} {comparison}{wait}")]
#[then(expr = "{part}{subject} {comparison}{wait}")]
async fn check(
    world: &mut World,
    part: AnswerPart,
    subject: CheckSubject,
    comparison: CheckComparison,
    wait: Wait,
) -> StepResult {
    let mut check = StepCheck::new(part, subject, comparison, wait);
    check.validate().map_err(Failure::broken)?;
    if check.subject == CheckSubject::Reading(Reading::Container) {
        // A check of the Redis container reads its whole workload, because the line numbers, the
        // schema and the defaults belong to the workload. So a pointer such as `/image` gets the
        // container's own pointer in front. The report says that other workloads were not checked.
        world.record_other_workloads_unchecked()?;
        check.prefix_pointer(world.stage.redis()?.container_pointer());
    }

    let mut exchange = match &check.subject {
        CheckSubject::Answers(selection) => current_exchange(world, *selection)?,
        CheckSubject::Reading(reading) => read_subject(world, reading, &check).await?,
    };
    // A request looks ahead at its check: before `within 5 seconds`, it does not wait for Redis to
    // come back. It cannot look into a step that the user wrote in Rust, so before such a step it
    // has waited. If that step now runs a check with `within`, the wait has hidden the outage.
    if exchange.precedes_rust_step && timeout_for_connection(world, Some(&check)).is_zero() {
        return Err(Failure::unprepared_by("the request"));
    }
    // Record where the answers may differ from production, because a substitute ran for an image.
    super::stand_in::record_assumptions(world, &exchange.answers, Some(&check));

    let outcome = match wait {
        Wait::No => exchange.judge_answers(&check, world),
        Wait::Within(limit) => Box::pin(exchange.check_within_limit(&check, limit, world)).await,
        Wait::For(time) => Box::pin(exchange.check_for_duration(&check, time, world)).await,
    };

    let checks_answers = matches!(check.subject, CheckSubject::Answers(_));
    // Repeating the request has replaced its answers, so write the latest ones to the evidence.
    if wait != Wait::No && checks_answers {
        exchange.record(world);
    }
    // A status such as `rdb_last_bgsave_status` is `ok` even before the first snapshot. A check of
    // such a status gets a caveat in the report.
    super::unused_status::add_caveats(world, &exchange.answers, &check);
    let summary = outcome.map_err(|failure| weigh_other_causes(world, &check, failure))?;

    if exchange.answers.iter().any(|answer| keys::shows_lost_key(world, answer)) {
        fault_caveats::qualify_total_loss(world);
    }

    check_summary::store_summary(world, summary);
    world.stage.assumptions.extend(super::interpretation::assumptions(&check, &exchange.answers));
    // Keep the latest answers, so that the next `Then` can check them too.
    if checks_answers {
        world.state.get_mut::<RequestState>().last =
            Some(Exchange { step: world.step_index, ..exchange });
    }
    Ok(())
}

/// Reads the setting, log, object or file that the check is about.
async fn read_subject(
    world: &mut World,
    reading: &Reading,
    check: &StepCheck,
) -> StepResult<Exchange> {
    let action =
        RequestAction::Reading { reading: reading.clone(), check: Box::new(check.clone()) };
    let request = StepRequest { action, repetition: Repetition::Times(1) };

    let timeout = timeout_for_connection(world, Some(check));
    let answers = Box::pin(request.send(world, timeout)).await?;
    Ok(Exchange { request, answers, step: world.step_index, precedes_rust_step: false })
}

/// Turns a violation into an inconclusive result if the test itself may have caused it: the client
/// did not send a cookie, or this machine stalled during a timed check.
fn weigh_other_causes(world: &World, check: &StepCheck, mut failure: Failure) -> Failure {
    let may_depend_on_cookies =
        matches!(check.subject, CheckSubject::Answers(_) | CheckSubject::Reading(Reading::Log(_)));
    if may_depend_on_cookies {
        failure = cookies::downgrade_failure(world, failure);
    }

    let depends_on_time = check.wait != Wait::No || check.part == AnswerPart::Duration;
    if depends_on_time && let Some(run) = &world.engine.run {
        failure = unless_stalled(run, failure);
    }
    failure
}

/// Returns the exchange of the last `Given` or `When`, and fails if that step sent no request. An
/// older answer, such as one from before a restart, says nothing about the present.
pub(super) fn current_exchange(world: &World, selection: AnswerSelection) -> StepResult<Exchange> {
    let steps = &world.stage.case.scenario.steps;
    let last_exchange = world.state.get::<RequestState>().last.clone();
    let Some(exchange) = last_exchange.filter(|exchange| is_current(world, exchange)) else {
        let last_action =
            steps.iter().take(world.step_index).rfind(|step| step.ty != StepType::Then);
        return Err(no_answer(last_action));
    };

    require_order(selection, &exchange.request.repetition)?;
    Ok(exchange)
}

/// Whether only `Then` steps have run since the exchange.
fn is_current(world: &World, exchange: &Exchange) -> bool {
    let earlier_steps = world.stage.case.scenario.steps.iter().take(world.step_index);
    earlier_steps.skip(exchange.step + 1).all(|step| step.ty == StepType::Then)
}

/// Whether the check limits the number of successes to no less than the `total` that a repeated
/// request can give, as `is at most 20` does after `20 times`.
fn allows_every_count(check: &StepCheck, repetition: &Repetition, total: usize) -> bool {
    let CheckComparison::Range(None, Some(limit)) = &check.comparison else { return false };
    check.subject == CheckSubject::Answers(AnswerSelection::Number)
        && matches!(repetition, Repetition::Times(2..) | Repetition::AtOnce(2..))
        && limit.text.parse::<usize>().is_ok_and(|limit| limit >= total)
}

/// Whether repeating the request would by itself make the check true in the end: `LPOP` empties a
/// list, and `INCR` reaches any number.
fn is_self_fulfilling(check: &StepCheck, answer: &RequestAnswer) -> bool {
    const COUNTING: &str = "APPEND HINCRBY INCR INCRBY LPUSH RPUSH ZINCRBY";
    let commands = match &check.comparison {
        // Once these have taken the last item, they return nil. So does a second `SET` with `NX`.
        CheckComparison::Absent => {
            "BLPOP BRPOP GETDEL LMOVE LPOP RPOP RPOPLPUSH SET SPOP XREADGROUP ZPOPMAX ZPOPMIN"
        }
        // These return 0 once there is nothing left to do, or count down to it.
        CheckComparison::Is(expected) if expected.text == "0" => {
            "DECR DEL HDEL LREM SADD SETNX SREM UNLINK XACK ZREM"
        }
        // These count up to any number but 1. A step may wait until `INCR` returns 1 again, because
        // only the expiry of the key can bring that about.
        CheckComparison::Is(expected) if expected.text != "1" => COUNTING,
        // They also reach the bound of any `is at least`.
        CheckComparison::Range(Some(_), None) => COUNTING,
        _ => return false,
    };
    answer.status.is_success() && answer.source.kind.is_command(commands)
}

/// The progress of a check with `within`, from one attempt to the next.
struct WithinAttempts {
    limit: Duration,
    began: Instant,
    /// How long the request took before this check began. With several answers, it is the time of
    /// the slowest. That time counts towards the limit too.
    first_request_took: Duration,
    /// `None` until an attempt has failed.
    first_failure: Option<Failure>,
    /// Whether a request was repeated that changes its own answer.
    has_changed_own_answer: bool,
}

impl WithinAttempts {
    fn time_spent(&self) -> Duration {
        self.began.elapsed() + self.first_request_took
    }

    /// Decides whether a check that holds now counts as a pass. It does not if the repetition
    /// itself made it true, or if it holds only after the limit.
    fn accept_success(&self) -> StepResult {
        if self.has_changed_own_answer {
            return Err(Failure::broken(SELF_FULFILLING_MESSAGE));
        }

        let spent = self.time_spent();
        if spent <= self.limit {
            return Ok(());
        }
        let seconds = spent.as_secs_f64();
        let title = format!(
            "the expected answer came after {seconds:.1} s, expected within {:.1} s",
            self.limit.as_secs_f64()
        );
        Err(Failure::violated(format!("the check held only after {seconds:.1} s")).titled(&title))
    }
}

// Each of these methods returns a summary of the answers if the check holds.
impl Exchange {
    fn judge_answers(&mut self, check: &StepCheck, world: &World) -> StepResult<String> {
        self.require_answers()?;
        if allows_every_count(check, &self.request.repetition, self.answers.len()) {
            return Err(Failure::broken(format!(
                "there are only {} answers, so this check cannot fail; lower its number",
                self.answers.len()
            )));
        }
        // A request that is sent 5 times to 3 Redis has 5 rounds of 3 answers. "The first answer"
        // and "the last answer" each mean a whole round.
        let rounds = if let Repetition::Times(times) = self.request.repetition { times } else { 1 };
        let answers_per_round = self.answers.len().div_ceil(rounds);
        judge(check, &mut self.answers, answers_per_round, world.evidence().redactor())
    }

    /// Runs a check with `within`. If a fault came just before the request, the outage that it
    /// caused counts towards the limit.
    async fn check_within_limit(
        &mut self,
        check: &StepCheck,
        limit: Duration,
        world: &mut World,
    ) -> StepResult<String> {
        let downtime = Downtime::from_last_fault(world);
        let began = Instant::now();
        let summary = self.repeat_until_check_holds(check, limit, world).await?;

        // If the check held on an error or on no answer, it was waiting for the outage itself. That
        // outage is then no delay.
        if self.answers.iter().any(|answer| !answer.status.is_success()) {
            return Ok(summary);
        }
        count_downtime(world, &self.request, &downtime, began.elapsed(), limit)?;

        // If an earlier step began a rollout, an old pod may have given the answer. So wait until
        // the old pods are gone, and then run the check again on the new ones.
        let had_unfinished_rollout = watch::await_rollouts(world).await?;
        if !had_unfinished_rollout {
            return Ok(summary);
        }

        let downtime = Downtime::from_last_fault(world);
        let began = Instant::now();
        self.answers = self.request.send(world, NO_WAIT_FOR_CONNECTION).await?;
        let summary = self.repeat_until_check_holds(check, limit, world).await?;
        count_downtime(world, &self.request, &downtime, began.elapsed(), limit)?;
        Ok(summary)
    }

    /// Repeats the request until the check holds. An answer that comes after the limit does not
    /// count.
    async fn repeat_until_check_holds(
        &mut self,
        check: &StepCheck,
        limit: Duration,
        world: &mut World,
    ) -> StepResult<String> {
        let mut attempts = WithinAttempts {
            limit,
            began: Instant::now(),
            first_request_took: self
                .answers
                .iter()
                .map(|answer| answer.duration)
                .max()
                .unwrap_or_default(),
            first_failure: None,
            has_changed_own_answer: false,
        };
        // An earlier step may have accepted an error among these answers. This check judges them
        // afresh.
        for answer in &mut self.answers {
            answer.is_expected_error = false;
        }

        let summary =
            poll(REPEAT_INTERVAL, async || self.attempt(check, &mut attempts, world).await).await?;

        if let Some(first_failure) = &attempts.first_failure {
            world.stage.note(format!(
                "the request was repeated for {:.1} s; at first {first_failure}",
                attempts.time_spent().as_secs_f64()
            ));
        }
        Ok(summary)
    }

    /// Tries a check with `within` once. The first attempt uses the answers that exist already.
    async fn attempt(
        &mut self,
        check: &StepCheck,
        attempts: &mut WithinAttempts,
        world: &mut World,
    ) -> StepResult<Poll<String>> {
        let is_retry = attempts.first_failure.is_some();
        if is_retry {
            attempts.has_changed_own_answer |=
                self.answers.iter().any(|answer| is_self_fulfilling(check, answer));
            self.answers = self.request.send(world, NO_WAIT_FOR_CONNECTION).await?;
        }

        let failure = match self.judge_answers(check, world) {
            Ok(summary) => {
                attempts.accept_success()?;
                return Ok(Poll::Ready(summary));
            }
            Err(failure) => failure,
        };

        let spent = attempts.time_spent();
        let Some(time_left) = attempts.limit.checked_sub(spent) else {
            return Err(failure.observed_after(spent));
        };
        attempts.first_failure.get_or_insert(failure);
        Ok(Poll::Pending("the check to hold".into(), time_left))
    }

    /// Runs a check with `for`: repeats the request for this time. The check must hold each time.
    async fn check_for_duration(
        &mut self,
        check: &StepCheck,
        duration: Duration,
        world: &mut World,
    ) -> StepResult<String> {
        let began = Instant::now();
        // An error that an earlier step has accepted, such as status 503, stays accepted in the
        // answers of every round.
        let expected_errors: Vec<_> = self
            .answers
            .iter()
            .filter(|answer| answer.is_expected_error)
            .map(|answer| answer.status)
            .collect();

        let mut rounds = 0;
        let summary = poll(REPEAT_INTERVAL, async || {
            // Decide this before sending, so that the last request is sent after the time is over.
            let is_last_round = began.elapsed() >= duration;
            // The first round uses the answers that exist already.
            if rounds > 0 {
                self.answers = self.request.send(world, NO_WAIT_FOR_CONNECTION).await?;
                for answer in &mut self.answers {
                    answer.is_expected_error = expected_errors.contains(&answer.status);
                }
            }
            rounds += 1;

            let outcome = self.judge_answers(check, world);
            let summary = outcome.map_err(|failure| failure.observed_after(began.elapsed()))?;
            if is_last_round {
                return StepResult::Ok(Poll::Ready(summary));
            }
            let time_left = duration.saturating_sub(began.elapsed());
            StepResult::Ok(Poll::Pending("the time to pass".into(), time_left))
        })
        .await?;

        world.stage.note(format!(
            "the check held {rounds} times in {:.1} s",
            began.elapsed().as_secs_f64()
        ));
        Ok(summary)
    }
}
