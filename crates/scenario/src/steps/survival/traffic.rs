//! Judges the outage and the lost writes of the applications to which clients keep sending requests.
//!
//! A client of Redis writes at the same time, so that a failure can say which of the two is at fault.

use super::diagnose::unless_stalled;
use crate::steps::{Failure, StepResult, World, caveat, earlier_logs};
use redis_conformance_manifest::Place;
use redis_conformance_observation::{
    application::RedisConduct,
    outage::{FaultOutage, fault_windows},
};
use redis_conformance_survival::run::{
    SurvivalRun,
    clients::{ApplicationClient, CLIENT_RECONNECT_TIMEOUT, RequestPlan},
};
use redis_conformance_traffic::{
    Ledger, Write,
    application::{Missing, ResponseStatus, numbered},
};
use std::{ops::Range, rc::Rc, time::Duration};

/// The most lines that a failure quotes from a log.
const MAX_LOG_LINES: usize = 5;
/// How long after an answer a line about it may reach us. The second applies if the first finds none.
const LOG_DELAYS_NS: [u64; 2] = [30_000_000, 1_000_000_000];

impl World {
    /// Returns the clients that steps have started to send requests, in that order.
    pub(in crate::steps) fn applications_under_traffic(&self) -> Vec<Rc<ApplicationClient>> {
        self.engine.run.as_ref().map_or_default(|run| run.clients.applications())
    }
}

/// Whether the checks are about writes to Redis. They are unless steps have only written through
/// applications.
pub(in crate::steps) fn checks_writes_to_redis(run: &SurvivalRun) -> bool {
    let with_background_writes = false;
    run.clients.applications().is_empty()
        || run.clients.redis.is_of_scenario()
        || run.ledger(with_background_writes).acknowledged() > 0
}

/// Whether the first write was sent before this moment, and some write was answered after it.
pub(in crate::steps) fn has_writes_around(ledger: &Ledger, moment_unix_ns: u64) -> bool {
    ledger.writes.first().is_some_and(|first| first.sent_unix_ns < moment_unix_ns)
        && ledger.writes.iter().any(|write| write.answered_unix_ns > moment_unix_ns)
}

/// Waits until the applications work again and stops all clients. Fails if one of these faults kept
/// requests from succeeding for longer than `limit`.
pub(in crate::steps) async fn check_outages(
    world: &mut World,
    run: &SurvivalRun,
    faults_unix_ns: &[u64],
    limit: Duration,
) -> StepResult {
    run.clients.await_applications(run, limit.max(CLIENT_RECONNECT_TIMEOUT)).await?;
    run.stop_clients().await?;
    world.engine.application_outage_limit = Some(limit);

    let observation = run.observation();
    let faults_ms: Vec<u64> = faults_unix_ns.iter().map(|fault| run.at_ms(*fault)).collect();
    let mut has_measured_last_fault = false;
    for (client, record) in run.clients.applications().iter().zip(&observation.applications) {
        let ledger = client.ledger();
        let is_under_traffic = |fault: &u64| has_writes_around(&ledger, *fault);
        has_measured_last_fault |= faults_unix_ns.last().is_some_and(is_under_traffic);
        let outages = fault_windows(&faults_ms)
            .filter_map(|window| Some((record.outage(&window)?, observation.outage(&window))));
        let worst = outages.max_by_key(|(outage, _)| (outage.is_ongoing, outage.down_ms));
        let Some((outage, of_redis)) =
            worst.filter(|_| faults_unix_ns.iter().any(is_under_traffic))
        else {
            let service = &record.service;
            return Err(Failure::broken(format!("no fault follows the requests to {service}")));
        };

        let summary = describe_outages(&record.service, outage, of_redis.unwrap_or_default());
        if !outage.is_ongoing && Duration::from_millis(outage.down_ms) <= limit {
            world.stage.note(summary);
            continue;
        }

        let message = format!("{summary}; the limit is {:.1} s", limit.as_secs_f64());
        let mut failure =
            if outage.is_ongoing { Failure::violated(message) } else { Failure::late(message) };
        if let Some(write) = ledger.writes.iter().rfind(|write| !write.is_acknowledged()) {
            let example = format!("the last failure: {} got {}", write.key, write.answer());
            failure = with_log(world, client, write, failure.explained(&example));
        }
        let was_redis_in_time =
            of_redis.is_some_and(|it| !it.is_ongoing && Duration::from_millis(it.down_ms) <= limit);
        let places = if was_redis_in_time { places_of(run, client) } else { Vec::new() };
        return Err(unless_stalled(run, failure.titled(&summary).standing_at(places)));
    }

    if !has_measured_last_fault {
        return Err(Failure::broken("an earlier check stopped the requests before the last fault"));
    }
    Ok(())
}

/// Tells the two outages apart: `Redis was back after 6.0 s, orders after 21.3 s`.
fn describe_outages(service: &str, outage: FaultOutage, of_redis: FaultOutage) -> String {
    let seconds = |outage: FaultOutage| Duration::from_millis(outage.down_ms).as_secs_f64();
    let redis = if of_redis.is_ongoing {
        "Redis did not come back".to_owned()
    } else if of_redis.down_ms == 0 {
        "Redis had no outage".to_owned()
    } else {
        format!("Redis was back after {:.1} s", seconds(of_redis))
    };

    if outage.is_ongoing {
        format!("{redis}, and requests to {service} kept failing")
    } else if outage.down_ms == 0 {
        format!("{redis}, and {service} had no outage")
    } else if of_redis.is_ongoing || of_redis.down_ms == 0 {
        format!("{redis}, and {service} was back after {:.1} s", seconds(outage))
    } else {
        format!("{redis}, {service} after {:.1} s", seconds(outage))
    }
}

/// Fails if an application has acknowledged writes that cannot be read back, because no step says
/// how or because it does not answer. Call it after a read-back.
pub(in crate::steps) fn require_complete_read_back(world: &World, run: &SurvivalRun) -> StepResult {
    for client in run.clients.applications() {
        let service = &client.plan.service;
        let Some(result) = client.last_read_back() else {
            if client.plan.only_reads {
                continue;
            }
            return Err(Failure::broken(format!(
                "no step says how the writes to {service} are read back; add one such as: And each \
                 is read back by GET \"/orders/${{n}}\", whose answer contains \"tea-${{n}}\""
            )));
        };
        let Some((count, example)) = &result.unread else { continue };

        let title = format!("{service} fails the reads of {count} acknowledged writes");
        let message = format!("{title}\n{}", describe_request(&client, example));
        let stopped = &world.faults.stopped_applications;
        let is_stopped = client.plan.workloads.iter().any(|key| stopped.contains_key(key));
        // A refusal, such as of a session that has expired, says nothing about the write.
        let is_refusal = matches!(example.response.status, ResponseStatus::Http(..500));
        return Err(if is_stopped || is_refusal {
            Failure::broken(message)
        } else {
            unless_stalled(run, Failure::violated(message).standing_at(places_of(run, &client)))
        });
    }
    Ok(())
}

/// Adds a caveat for each application that may have answered the reads from its memory.
pub(in crate::steps) fn qualify_unless_restarted(world: &mut World) {
    let last_hit =
        (0..world.step_index).rfind(|step| world.fault_timeline.has_hit_redis_since(*step));
    for client in world.applications_under_traffic() {
        let RequestPlan { service, workloads, .. } = &client.plan;
        let has_restarted = workloads
            .iter()
            .all(|workload| world.fault_timeline.has_ended_since(workload, last_hit.unwrap_or(0)));
        if client.read().is_some() && !has_restarted {
            let reason = format!(
                "{service} may have answered the reads from its memory; add before the check: When \
                 the workload \"…\" is restarted"
            );
            caveat::add(world, format!("without a restart of {service}"), reason);
        }
    }
}

/// Describes the loss of the first application that has one.
pub(in crate::steps) fn describe_loss(run: &SurvivalRun) -> Option<String> {
    let clients = run.clients.applications();
    let mut results = clients.iter().filter_map(|client| client.last_read_back());
    results.find(|result| !result.lost.is_empty()).map(|result| result.comparison.summary())
}

/// Adds a lost request to a failure about lost writes, if an application has lost any. If Redis
/// certainly did not lose them, the failure becomes one of the application.
pub(in crate::steps) fn with_lost_request(
    world: &World,
    run: &SurvivalRun,
    failure: Failure,
) -> Failure {
    for client in run.clients.applications() {
        let Some(result) = client.last_read_back() else { continue };
        let lost_ms: Vec<Range<u64>> =
            result.lost.iter().map(|missing| period_ms(run, &missing.write)).collect();
        let (conduct, typical) = match run.observation().conduct_of_redis(&lost_ms) {
            Some((conduct, indexes)) => (Some(conduct), indexes),
            None => (None, (0..lost_ms.len()).collect()),
        };
        // The request in the middle is the least likely to be a borderline case.
        let Some(middle) = typical.get(typical.len() / 2) else { continue };
        let example = &result.lost[*middle];

        let service = &client.plan.service;
        let (lost, acknowledged) = (result.comparison.lost, result.comparison.acknowledged);
        let total = format!("{lost} of {acknowledged} writes that {service} acknowledged are lost");
        let of_application = |title: String| {
            let failure = Failure::violated(&title).titled(&total).titled(&title);
            failure.with_loss().standing_at(places_of(run, &client))
        };
        let failure = match conduct {
            Some(RedisConduct::Away) => of_application(format!(
                "{service} acknowledged writes while Redis was away, and they are lost"
            ))
            .explained(&format!("{total}, at least {} from that time", typical.len())),
            Some(RedisConduct::Kept) => {
                of_application(format!("{total}, but Redis kept its writes of that time"))
            }
            Some(RedisConduct::Lost) => {
                let title = format!("{total}, as Redis lost its writes of that time");
                failure.titled(&total).titled(&title).explained(&title)
            }
            None => failure.titled(&total).explained(&format!(
                "{total}; the run does not show whether Redis or {service} lost them"
            )),
        };
        let failure = failure.explained(&describe_request(&client, example));
        return with_log(world, &client, &example.write, failure);
    }
    failure
}

/// Returns the time from the sending of a request to its answer.
fn period_ms(run: &SurvivalRun, write: &Write) -> Range<u64> {
    run.at_ms(write.sent_unix_ns)..run.at_ms(write.answered_unix_ns)
}

/// Shows a write and its read, with their answers.
fn describe_request(client: &ApplicationClient, missing: &Missing) -> String {
    let Missing { write, response } = missing;
    let read = client.read().map_or_default(|read| numbered(&read.title, write.number));
    format!(
        "request {}: {} got {}\nits read: {read} got {response}",
        write.number,
        write.key,
        write.answer()
    )
}

/// Ends the message with what the application logged while it handled the request.
fn with_log(world: &World, client: &ApplicationClient, write: &Write, failure: Failure) -> Failure {
    let mut logs = Vec::new();
    for workload in &client.plan.workloads {
        logs.extend(earlier_logs::for_workload(world, workload, |_| true));
    }

    let service = &client.plan.service;
    for delay_ns in LOG_DELAYS_NS {
        let period = write.sent_unix_ns..write.answered_unix_ns + delay_ns;
        let text: String = logs.iter().map(|log| log.text_during(&period)).collect();
        let lines: Vec<&str> = text.lines().filter(|line| !line.trim().is_empty()).collect();
        if !lines.is_empty() {
            let last_lines = lines[lines.len().saturating_sub(MAX_LOG_LINES)..].join("\n  ");
            return failure.explained(&format!("the log of {service} then:\n  {last_lines}"));
        }
    }
    failure.explained(&format!("{service} logged nothing then"))
}

fn places_of(run: &SurvivalRun, client: &ApplicationClient) -> Vec<Place> {
    let workloads = client.plan.workloads.iter().filter_map(|key| run.plan.set.get(key));
    workloads.map(|workload| workload.place.clone()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case((6000, false), (21_300, false), "Redis was back after 6.0 s, orders after 21.3 s")]
    #[case((6000, false), (9000, true), "Redis was back after 6.0 s, and requests to orders kept failing")]
    #[case((0, false), (2000, false), "Redis had no outage, and orders was back after 2.0 s")]
    #[case((9000, true), (0, false), "Redis did not come back, and orders had no outage")]
    fn the_outages_of_redis_and_the_application_are_told_apart(
        #[case] of_redis: (u64, bool),
        #[case] of_orders: (u64, bool),
        #[case] expected: &str,
    ) {
        let outage = |(down_ms, is_ongoing)| FaultOutage { from_ms: 0, down_ms, is_ongoing };
        assert_eq!(describe_outages("orders", outage(of_orders), outage(of_redis)), expected);
    }
}
