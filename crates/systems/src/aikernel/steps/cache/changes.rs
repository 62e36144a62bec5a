//! Steps that check how soon every client sees a change that one of them has made.
//!
//! A client is a pod of the built-in system `aikernel` that uses Redis as its cache.
//! The clients change and read items in the background and measure the delays themselves. These
//! steps start that work and evaluate the clients' reports.

use super::{CacheClientPod, ClientActivity, cache_client_containers, cache_clients};
use cucumber::{given, then};
use futures::future::try_join_all;
use redis_conformance_base::wait::{Look, Until, pause};
use redis_conformance_scenario::steps::{Failure, StepResult, World};
use redis_conformance_traffic::Limits;
use serde::Deserialize;
use std::time::Duration;

/// The response to `GET /watch`: one client's measurements of the changing items.
#[derive(Debug, Deserialize)]
struct WatchReport {
    reads: u64,
    /// The reads that the cache answered.
    hits: u64,
    /// For each change, the time until the client saw it, or its age if it has not been seen yet.
    latencies_ms: Vec<u64>,
    /// The longest time from a change to an outdated answer from the cache. Older images of the
    /// client do not report it.
    stale_ms: Option<u64>,
}

impl WatchReport {
    /// Whether every outdated answer from the cache came less than `limit` after its change. It is
    /// false if the client does not report that.
    fn is_fresh_after(&self, limit: Duration) -> bool {
        self.stale_ms.is_some_and(|stale_ms| Duration::from_millis(stale_ms) < limit)
    }
}

/// Returns the report of each client, in the order of `clients`.
async fn fetch_reports(clients: &[CacheClientPod]) -> StepResult<Vec<WatchReport>> {
    try_join_all(clients.iter().map(|client| client.get("/watch"))).await
}

/// Makes the cache clients change and read values in the background. Later steps check how soon
/// each change is seen.
#[given("cached items keep changing while every client reads them")]
async fn cached_items_keep_changing(world: &mut World) -> StepResult {
    let clients = cache_clients(world).await?;
    for (index, client) in clients.iter().enumerate() {
        // The client's index and the number of clients decide which items it invalidates.
        let path = format!("/watch/{index}/{}", clients.len());
        client.request("POST", &path, Limits::PATIENT).await?.map_err(Failure::broken)?;
    }
    Ok(())
}

/// Waits until every client gets answers from the cache again, for example after a failover.
/// Fix: List every Redis pod, or the Sentinels, in the connection string of each client.
#[then("every client reads from the cache again")]
async fn every_client_reads_again(world: &mut World) -> StepResult {
    let clients = cache_clients(world).await?;
    let reports_before = fetch_reports(&clients).await?;
    let containers = cache_client_containers(&mut world.stage)?;

    let result = Until::within(world.stage.default_timeout())
        .every(Duration::from_millis(100))
        .met("every client to have an answer from the cache", || {
            poll_hits(&clients, &reports_before)
        })
        .await;
    if let Err(mut failure) = result {
        // Find the client to blame. `standing_at` adds locations in the manifests to the failure.
        let reports_now = fetch_reports(&clients).await.unwrap_or_default();
        if let Some(client) = first_without_new_hit(&clients, &reports_before, &reports_now) {
            let title = format!("the client {client} no longer gets answers from the cache");
            let place_of_redis_address = client.redis_address_place.clone();
            failure = failure.titled_if_violated(&title).standing_at(place_of_redis_address);
        }
        return Err(failure.standing_at(containers.into_iter().map(|container| container.place)));
    }

    world.state.get_mut::<ClientActivity>().recovery_time =
        world.fault_timeline.last_fault_or_healing().map(|began| began.elapsed());
    Ok(())
}

/// Checks once whether every client has had a cache hit since the reports `before`.
async fn poll_hits(clients: &[CacheClientPod], before: &[WatchReport]) -> StepResult<Look<()>> {
    let now = fetch_reports(clients).await?;
    match first_without_new_hit(clients, before, &now) {
        Some(client) => Ok(Look::NotYet(format!("{client} has none"))),
        None => Ok(Look::Ready(())),
    }
}

/// Returns the first client that had no cache hit between two rounds of reports.
fn first_without_new_hit<'a>(
    clients: &'a [CacheClientPod],
    before: &[WatchReport],
    now: &[WatchReport],
) -> Option<&'a CacheClientPod> {
    let index = before.iter().zip(now).position(|(before, now)| before.hits == now.hits)?;
    clients.get(index)
}

/// Watches the clients for three times as long. Fails if any of them sees a change later than this
/// limit.
#[then(expr = "every client sees each change within {int} seconds")]
async fn every_client_sees_each_change(world: &mut World, seconds: u64) -> StepResult {
    let clients = cache_clients(world).await?;
    let limit = Duration::from_secs(seconds);
    // After this time every item has changed, and the change has been seen or is late.
    pause(limit * 3).await;
    let reports = fetch_reports(&clients).await?;

    let mut latencies_ms: Vec<u64> =
        reports.iter().flat_map(|report| report.latencies_ms.iter().copied()).collect();
    latencies_ms.sort_unstable();
    let Some(&longest_ms) = latencies_ms.last() else {
        return Err(Failure::broken("nothing has changed"));
    };

    check_cache_was_used(&clients, &reports)?;
    for (client, report) in clients.iter().zip(&reports) {
        if report.latencies_ms.is_empty() {
            world.record_not_checked(format!("client {client}"), "reported no change");
        }
    }

    let summary = format!(
        "{} clients saw {} changes: half of them within {} ms, 99 of 100 within {} ms, the last \
         after {longest_ms} ms",
        clients.len(),
        latencies_ms.len(),
        percentile(&latencies_ms, 50),
        percentile(&latencies_ms, 99)
    );
    if Duration::from_millis(longest_ms) >= limit {
        let containers = cache_client_containers(&mut world.stage)?;
        let place = containers.first().map(|container| container.place.clone());
        return Err(late_change_failure(&reports, limit, summary).pointing_to(place));
    }

    let reads: u64 = reports.iter().map(|report| report.reads).sum();
    let hits: u64 = reports.iter().map(|report| report.hits).sum();
    let hit_percent = hits * 100 / reads.max(1);
    let recovery = match world.state.get::<ClientActivity>().recovery_time {
        Some(time) => format!(", and was back {:.1} s after the fault", time.as_secs_f64()),
        None => String::new(),
    };
    world.stage.note(format!(
        "{summary} of at most {seconds} s; the cache had {hit_percent} percent of {reads} \
         answers{recovery}"
    ));
    Ok(())
}

/// Fails for each client without a cache hit. A client that never reads from Redis sees every
/// change at once, which proves nothing.
fn check_cache_was_used(clients: &[CacheClientPod], reports: &[WatchReport]) -> StepResult {
    let mut failures = Vec::new();
    for (client, report) in clients.iter().zip(reports) {
        if report.hits == 0 {
            failures.push(Failure::violated(format!("{client} had no answer from the cache")));
        }
    }
    Failure::all(failures)
}

/// Returns the value at this percentile. `sorted` must be in ascending order, and not empty.
fn percentile(sorted: &[u64], percent: usize) -> u64 {
    sorted[(sorted.len() - 1) * percent / 100]
}

/// Returns the failure for a change that was seen too late.
///
/// A slow read also makes a change late. Invalidation is only to blame if the cache served an
/// outdated value.
fn late_change_failure(reports: &[WatchReport], limit: Duration, summary: String) -> Failure {
    if reports.iter().all(|report| report.is_fresh_after(limit)) {
        let message =
            format!("{summary}; no request made after the limit got an old value from the cache");
        return Failure::late(message).titled("a client sees a change too late");
    }
    Failure::violated(summary)
        .titled("a client gets an old value from the cache after a change")
        .fixed_by("Let the client delete the cached entry whenever it changes the original.")
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_scenario::steps::Circumstance;
    use rstest::rstest;

    #[rstest]
    #[case::only_a_wait(Some(20), true)]
    #[case::an_old_value(Some(5000), false)]
    #[case::not_reported(None, false)]
    fn only_a_scenario_without_an_old_value_may_run_again(
        #[case] stale_ms: Option<u64>,
        #[case] may_run_again: bool,
    ) {
        let all = [Some(0), stale_ms].map(|stale_ms| WatchReport {
            reads: 2,
            hits: 1,
            latencies_ms: vec![5240],
            stale_ms,
        });
        let failure = late_change_failure(&all, Duration::from_secs(5), String::new());
        assert!(failure.is_violation());
        assert_eq!(failure.is_due_to(Circumstance::Late), may_run_again);
    }
}
