//! The general step that checks an answer, a setting, a log or the manifests.
//!
//! It gets the answers, and repeats the request if the step says `within` or `for`. The module
//! `judge` compares each round of answers with the check.

use super::{
    Exchange, Requests,
    answer::Answer,
    cookies,
    disruption::count_downtime,
    form::{no_answer, require_order},
    judge::judge,
    patience, saw,
    send::{Action, Request},
};
use crate::{
    base::wait::{Poll, poll},
    plan::spec::declare,
    scenario::steps::{
        Failure, Step, World,
        faults::{Downtime, watch},
        survival::unless_stalled,
        words::{Check, Comparison, Part, Reading, Repetition, Subject, Wait, Which},
    },
};
use cucumber::{gherkin::StepType, given, then};
use std::time::{Duration, Instant};

/// The shortest time between two repetitions of a request.
const REPEAT_INTERVAL: Duration = Duration::from_millis(100);
const SELF_FULFILLING: &str = "`within` repeated a command that changes its own answer; wait with \
                               one that only reads, such as GET or LLEN";

declare!(check: Lasts);
/// Checks the answers to the last request, or a setting, a log, an object or a file. An error fits
/// only if a step expects it.
#[given(expr = "{part}{subject} {comparison}{wait}")]
#[then(expr = "{part}{subject} {comparison}{wait}")]
async fn check(
    world: &mut World,
    part: Part,
    subject: Subject,
    comparison: Comparison,
    wait: Wait,
) -> Step {
    let mut check = Check::new(part, subject, comparison, wait);
    check.validate().map_err(Failure::broken)?;
    if check.subject == Subject::Reading(Reading::Container) {
        // The answer is the container's whole workload, because the line numbers, the schema and
        // the defaults belong to the workload.
        world.asks_one_workload()?;
        check.look_below(world.stage.redis()?.container_pointer());
    }

    let mut exchange = match &check.subject {
        Subject::Answers(which) => last(world, *which)?,
        Subject::Reading(reading) => read_subject(world, reading, &check).await?,
    };
    if exchange.was_sent_alone && patience(world, Some(&check)).is_zero() {
        return Err(Failure::unforeseen("the request"));
    }
    super::stand_in::record(world, &exchange.answers, Some(&check));

    let outcome = match wait {
        Wait::No => exchange.judge_answers(&check, world),
        Wait::Within(limit) => Box::pin(exchange.holds_within(&check, limit, world)).await,
        Wait::For(time) => Box::pin(exchange.repeat_for(&check, time, world)).await,
    };

    let checks_answers = matches!(check.subject, Subject::Answers(_));
    if wait != Wait::No && checks_answers {
        exchange.record(world);
    }
    super::unused_status::record(world, &exchange.answers, &check);
    let summary = outcome.map_err(|failure| weigh_other_causes(world, &check, failure))?;

    saw::keep(world, summary);
    world.stage.assumed.extend(super::interpretation::records(&check, &exchange.answers));
    if checks_answers {
        world.state.get_mut::<Requests>().last = Some(Exchange { step: world.step, ..exchange });
    }
    Ok(())
}

/// Reads the setting, log, object or file that the check is about.
async fn read_subject(world: &mut World, reading: &Reading, check: &Check) -> Step<Exchange> {
    let action = Action::Reading { reading: reading.clone(), check: Box::new(check.clone()) };
    let request = Request { action, repetition: Repetition::Times(1) };

    let timeout = patience(world, Some(check));
    let answers = Box::pin(request.send(world, timeout)).await?;
    Ok(Exchange { request, answers, step: world.step, was_sent_alone: false })
}

/// Downgrades a violation that a missing cookie or a stalled machine may have caused.
fn weigh_other_causes(world: &World, check: &Check, mut failure: Failure) -> Failure {
    let may_depend_on_cookies =
        matches!(check.subject, Subject::Answers(_) | Subject::Reading(Reading::Log(_)));
    if may_depend_on_cookies {
        failure = cookies::explain(world, failure);
    }

    let depends_on_time = check.wait != Wait::No || check.part == Part::Duration;
    if depends_on_time && let Some(run) = &world.engine.run {
        failure = unless_stalled(run, failure);
    }
    failure
}

/// Returns the exchange of the last `Given` or `When`, and fails if that step sent no request. An
/// older answer, such as one from before a restart, says nothing about the present.
pub(super) fn last(world: &World, which: Which) -> Step<Exchange> {
    let steps = &world.stage.case.scenario.steps;
    let last_exchange = world.state.get::<Requests>().last.clone();
    let Some(exchange) = last_exchange.filter(|exchange| is_current(world, exchange)) else {
        let last_action = steps.iter().take(world.step).rfind(|step| step.ty != StepType::Then);
        return Err(no_answer(last_action));
    };

    require_order(which, &exchange.request.repetition)?;
    Ok(exchange)
}

/// Whether only `Then` steps have run since the exchange.
fn is_current(world: &World, exchange: &Exchange) -> bool {
    let earlier_steps = world.stage.case.scenario.steps.iter().take(world.step);
    earlier_steps.skip(exchange.step + 1).all(|step| step.ty == StepType::Then)
}

/// Whether repeating the request would by itself make the check true in the end: `LPOP` empties a
/// list, and `INCR` reaches any number.
fn is_self_fulfilling(check: &Check, answer: &Answer) -> bool {
    const COUNTING: &str = "APPEND HINCRBY INCR INCRBY LPUSH RPUSH ZINCRBY";
    let commands = match &check.comparison {
        Comparison::Absent => {
            "BLPOP BRPOP GETDEL LMOVE LPOP RPOP RPOPLPUSH SET SPOP XREADGROUP ZPOPMAX ZPOPMIN"
        }
        Comparison::Is(wanted) if wanted.text == "0" => {
            "DECR DEL HDEL LREM SADD SETNX SREM UNLINK XACK ZREM"
        }
        // Only its expiry takes a counter back to 1.
        Comparison::Is(wanted) if wanted.text != "1" => COUNTING,
        Comparison::Range(Some(_), None) => COUNTING,
        _ => return false,
    };
    answer.status.is_success() && answer.origin.kind.is(commands)
}

/// The progress of a check with `within`, from one attempt to the next.
struct WithinAttempts {
    limit: Duration,
    began: Instant,
    /// How long the slowest of the first answers took. That counts towards the limit.
    first_request_took: Duration,
    /// `None` until an attempt has failed.
    first_failure: Option<Failure>,
    /// Whether a request was repeated that changes its own answer.
    is_self_fulfilling: bool,
}

impl WithinAttempts {
    fn time_spent(&self) -> Duration {
        self.began.elapsed() + self.first_request_took
    }

    /// Fails if a check that holds now does not count as a pass.
    fn accept_success(&self) -> Step {
        if self.is_self_fulfilling {
            return Err(Failure::broken(SELF_FULFILLING));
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
    fn judge_answers(&mut self, check: &Check, world: &World) -> Step<String> {
        self.require_answers()?;
        let rounds = if let Repetition::Times(times) = self.request.repetition { times } else { 1 };
        let answers_per_round = self.answers.len().div_ceil(rounds);
        judge(check, &mut self.answers, answers_per_round, world.evidence().redactor())
    }

    /// Runs a check with `within`. The limit includes the outage that a fault before the request
    /// has caused. After a rollout, the new pods must give the answer too.
    async fn holds_within(
        &mut self,
        check: &Check,
        limit: Duration,
        world: &mut World,
    ) -> Step<String> {
        let downtime = Downtime::of_last_fault(world);
        let began = Instant::now();
        let summary = self.repeat_until(check, limit, world).await?;

        // A check that expects a failure is about the outage itself.
        if self.answers.iter().any(|answer| !answer.status.is_success()) {
            return Ok(summary);
        }
        count_downtime(world, &self.request, &downtime, began.elapsed(), limit)?;

        let has_rolled_out = watch::await_rollouts(world).await?;
        if !has_rolled_out {
            return Ok(summary);
        }

        let downtime = Downtime::of_last_fault(world);
        let began = Instant::now();
        self.answers = self.request.send(world, Duration::ZERO).await?;
        let summary = self.repeat_until(check, limit, world).await?;
        count_downtime(world, &self.request, &downtime, began.elapsed(), limit)?;
        Ok(summary)
    }

    /// Repeats the request until the check holds. An answer that comes after the limit does not
    /// count.
    async fn repeat_until(
        &mut self,
        check: &Check,
        limit: Duration,
        world: &mut World,
    ) -> Step<String> {
        let mut attempts = WithinAttempts {
            limit,
            began: Instant::now(),
            first_request_took: self
                .answers
                .iter()
                .map(|answer| answer.took)
                .max()
                .unwrap_or_default(),
            first_failure: None,
            is_self_fulfilling: false,
        };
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
        check: &Check,
        attempts: &mut WithinAttempts,
        world: &mut World,
    ) -> Step<Poll<String>> {
        if attempts.first_failure.is_some() {
            attempts.is_self_fulfilling |=
                self.answers.iter().any(|answer| is_self_fulfilling(check, answer));
            self.answers = self.request.send(world, Duration::ZERO).await?;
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
            return Err(failure.after(spent));
        };
        attempts.first_failure.get_or_insert(failure);
        Ok(Poll::Pending("the check to hold".into(), time_left))
    }

    /// Runs a check with `for`: repeats the request for this time. The check must hold each time.
    async fn repeat_for(
        &mut self,
        check: &Check,
        time: Duration,
        world: &mut World,
    ) -> Step<String> {
        let began = Instant::now();
        let expected_errors: Vec<_> = self
            .answers
            .iter()
            .filter(|answer| answer.is_expected_error)
            .map(|answer| answer.status)
            .collect();

        let mut rounds = 0;
        let summary = poll(REPEAT_INTERVAL, async || {
            let is_last_round = began.elapsed() >= time;
            if rounds > 0 {
                self.answers = self.request.send(world, Duration::ZERO).await?;
                for answer in &mut self.answers {
                    answer.is_expected_error = expected_errors.contains(&answer.status);
                }
            }
            rounds += 1;

            let outcome = self.judge_answers(check, world);
            let summary = outcome.map_err(|failure| failure.after(began.elapsed()))?;
            if is_last_round {
                return Step::Ok(Poll::Ready(summary));
            }
            let time_left = time.saturating_sub(began.elapsed());
            Step::Ok(Poll::Pending("the time to pass".into(), time_left))
        })
        .await?;

        world.stage.note(format!(
            "the check held {rounds} times in {:.1} s",
            began.elapsed().as_secs_f64()
        ));
        Ok(summary)
    }
}
