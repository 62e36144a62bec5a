//! The one step that checks an answer, a setting, a log or the manifests.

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

/// The shortest time between two repetitions.
const EVERY: Duration = Duration::from_millis(100);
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
        // The answer is its whole workload, which has the lines, the schema and the defaults.
        world.asks_one_workload()?;
        check.look_below(world.stage.redis()?.container_pointer());
    }
    let mut exchange = match &check.subject {
        Subject::Answers(which) => last(world, *which)?,
        Subject::Reading(reading) => {
            let action =
                Action::Reading { reading: reading.clone(), check: Box::new(check.clone()) };
            let request = Request { action, repetition: Repetition::Times(1) };
            let patience = patience(world, Some(&check));
            Exchange {
                answers: Box::pin(request.send(world, patience)).await?,
                request,
                step: world.step,
                was_sent_alone: false,
            }
        }
    };
    if exchange.was_sent_alone && patience(world, Some(&check)).is_zero() {
        return Err(Failure::unforeseen("the request"));
    }
    super::stand_in::record(world, &exchange.answers, Some(&check));
    let judged = match wait {
        Wait::No => exchange.fits(&check, world),
        Wait::Within(limit) => Box::pin(exchange.holds_within(&check, limit, world)).await,
        Wait::For(time) => Box::pin(exchange.repeat_for(&check, time, world)).await,
    };
    if wait != Wait::No && matches!(check.subject, Subject::Answers(_)) {
        exchange.record(world);
    }
    super::unused_status::record(world, &exchange.answers, &check);
    let judged = match check.subject {
        Subject::Answers(_) | Subject::Reading(Reading::Log(_)) => {
            judged.map_err(|failure| cookies::explain(world, failure))
        }
        Subject::Reading(_) => judged,
    };
    let is_timed = wait != Wait::No || check.part == Part::Duration;
    let seen = judged.map_err(|failure| match world.engine.run.as_ref().filter(|_| is_timed) {
        Some(run) => unless_stalled(run, failure),
        None => failure,
    })?;
    saw::keep(world, seen);
    world.stage.assumed.extend(super::interpretation::records(&check, &exchange.answers));
    if matches!(check.subject, Subject::Answers(_)) {
        world.state.get_mut::<Requests>().last = Some(Exchange { step: world.step, ..exchange });
    }
    Ok(())
}

/// The exchange of the last `Given` or `When`. An answer from before a restart says nothing about
/// the time after it.
pub(super) fn last(world: &World, which: Which) -> Step<Exchange> {
    let steps = &world.stage.case.scenario.steps;
    let is_current = |exchange: &Exchange| {
        steps.iter().take(world.step).skip(exchange.step + 1).all(|step| step.ty == StepType::Then)
    };
    let exchange = world.state.get::<Requests>().last.clone().filter(is_current);
    let action = steps.iter().take(world.step).rfind(|step| step.ty != StepType::Then);
    let exchange = exchange.ok_or_else(|| no_answer(action))?;
    require_order(which, &exchange.request.repetition)?;
    Ok(exchange)
}

/// Whether the request alone would make the check true in the end: `LPOP` empties a list, and
/// `INCR` reaches any number.
fn works_towards(check: &Check, answer: &Answer) -> bool {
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

impl Exchange {
    fn fits(&mut self, check: &Check, world: &World) -> Step<String> {
        self.require_answers()?;
        let rounds = if let Repetition::Times(times) = self.request.repetition { times } else { 1 };
        let round = self.answers.len().div_ceil(rounds);
        judge(check, &mut self.answers, round, world.evidence().redactor())
    }

    /// The limit covers the outage of the fault before the request. After a rollout, the new pods
    /// must give the answer too.
    async fn holds_within(
        &mut self,
        check: &Check,
        limit: Duration,
        world: &mut World,
    ) -> Step<String> {
        let downtime = Downtime::of_last_fault(world);
        let began = Instant::now();
        let seen = self.repeat_until(check, limit, world).await?;
        // A check that expects a failure is about the outage itself.
        if self.answers.iter().any(|answer| !answer.status.is_success()) {
            return Ok(seen);
        }
        count_downtime(world, &self.request, &downtime, began.elapsed(), limit)?;
        if !watch::await_rollouts(world).await? {
            return Ok(seen);
        }

        let downtime = Downtime::of_last_fault(world);
        let began = Instant::now();
        self.answers = self.request.send(world, Duration::ZERO).await?;
        let seen = self.repeat_until(check, limit, world).await?;
        count_downtime(world, &self.request, &downtime, began.elapsed(), limit)?;
        Ok(seen)
    }

    /// Sends the request again until the check holds. An answer that comes after the limit does not
    /// count.
    async fn repeat_until(
        &mut self,
        check: &Check,
        limit: Duration,
        world: &mut World,
    ) -> Step<String> {
        let (began, slowest) = (
            Instant::now(),
            self.answers.iter().map(|answer| answer.took).max().unwrap_or_default(),
        );
        self.answers.iter_mut().for_each(|answer| answer.is_expected_error = false);
        let (spent, mut first) = (|| began.elapsed() + slowest, None);
        let mut has_helped = false;
        let seen = poll(EVERY, async || {
            if first.is_some() {
                has_helped |= self.answers.iter().any(|answer| works_towards(check, answer));
                self.answers = self.request.send(world, Duration::ZERO).await?;
            }
            let failure = match self.fits(check, world) {
                Ok(_) if has_helped => return Err(Failure::broken(SELF_FULFILLING)),
                Ok(seen) if spent() <= limit => return Ok(Poll::Ready(seen)),
                Ok(_) => {
                    return Err(Failure::violated(format!(
                        "the check held only after {:.1} s",
                        spent().as_secs_f64()
                    ))
                    .titled(&format!(
                        "the expected answer came after {:.1} s, expected within {:.1} s",
                        spent().as_secs_f64(),
                        limit.as_secs_f64()
                    )));
                }
                Err(failure) => failure,
            };
            let Some(left) = limit.checked_sub(spent()) else { return Err(failure.after(spent())) };
            first.get_or_insert(failure);
            Ok(Poll::Pending("the check to hold".into(), left))
        })
        .await?;
        if let Some(first) = first {
            world.stage.note(format!(
                "the request was repeated for {:.1} s; at first {first}",
                spent().as_secs_f64()
            ));
        }
        Ok(seen)
    }

    /// Sends the request again and again. The check must hold each time.
    async fn repeat_for(
        &mut self,
        check: &Check,
        time: Duration,
        world: &mut World,
    ) -> Step<String> {
        let (began, mut rounds) = (Instant::now(), 0);
        let expected: Vec<_> = self
            .answers
            .iter()
            .filter(|answer| answer.is_expected_error)
            .map(|answer| answer.status)
            .collect();
        let seen = poll(EVERY, async || {
            let is_last = began.elapsed() >= time;
            if rounds > 0 {
                self.answers = self.request.send(world, Duration::ZERO).await?;
                self.answers.iter_mut().for_each(|answer| {
                    answer.is_expected_error = expected.contains(&answer.status);
                });
            }
            rounds += 1;
            let seen = self.fits(check, world).map_err(|failure| failure.after(began.elapsed()))?;
            Step::Ok(if is_last {
                Poll::Ready(seen)
            } else {
                Poll::Pending("the time to pass".into(), time.saturating_sub(began.elapsed()))
            })
        })
        .await?;
        world.stage.note(format!(
            "the check held {rounds} times in {:.1} s",
            began.elapsed().as_secs_f64()
        ));
        Ok(seen)
    }
}
