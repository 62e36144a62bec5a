//! Steps that measure the hit rate while clients request more items than the cache can hold.
//!
//! A client is a pod of the built-in system `aikernel` that uses Redis as its cache. A workload is
//! a series of writes or reads that the clients share, and that a step starts through their HTTP
//! API.

use super::{
    CacheClientPod, ClientActivity, ClientConnectionStatus, cache_clients,
    place_of_cache_client_setting,
};
use cucumber::{then, when};
use futures::future::try_join_all;
use redis_conformance_scenario::steps::{Failure, StepResult, World, redis::memory::info_number};
use redis_conformance_traffic::Limits;
use serde::Deserialize;
use std::time::Duration;

/// The timeouts for a request that runs a workload. A client needs seconds for its share, and far
/// longer on a loaded machine.
const WORKLOAD_LIMITS: Limits = Limits { connect_ms: 5000, answer_ms: 120_000 };

/// The result of a workload, for one client or for all together.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
struct WorkloadReport {
    /// The number of different items in the whole workload.
    resources: u64,
    /// The writes that Redis accepted, or the reads that were cache hits.
    done: u64,
    /// The writes that failed, or the reads that were cache misses.
    not: u64,
    took_ms: u64,
}

/// The result of the clients' requests, and their effect on Redis.
#[derive(Clone, Copy, Debug)]
pub(super) struct HitRateMeasurement {
    report: WorkloadReport,
    /// The number of keys in Redis after the requests.
    keys: u64,
    /// The number of keys that Redis evicted during the requests.
    evicted: u64,
}

/// Runs the workload at `path` on all clients at once, and adds up their reports. Each client gets
/// its index and the number of clients, from which it computes its share.
async fn run_workload(clients: &[CacheClientPod], path: &str) -> StepResult<WorkloadReport> {
    let shares = clients
        .iter()
        .enumerate()
        .map(|(index, client)| run_share(client, format!("{path}/{index}/{}", clients.len())));
    let reports = try_join_all(shares).await?;

    let mut total = WorkloadReport::default();
    for report in reports {
        // Every client reports the size of the whole workload, so this is not a sum.
        total.resources = report.resources;
        total.done += report.done;
        total.not += report.not;
        total.took_ms = total.took_ms.max(report.took_ms);
    }
    Ok(total)
}

/// Makes one client run its share of a workload, and returns its report.
async fn run_share(client: &CacheClientPod, path: String) -> StepResult<WorkloadReport> {
    client.request_json("POST", &path, WORKLOAD_LIMITS).await?.map_err(Failure::violated)
}

async fn connection_statuses(
    clients: &[CacheClientPod],
) -> StepResult<Vec<ClientConnectionStatus>> {
    try_join_all(clients.iter().map(|client| client.get("/redis"))).await
}

/// Lets the clients write every item once. Fails if Redis refuses any write.
async fn fill_cache(world: &mut World, clients: &[CacheClientPod]) -> StepResult {
    let report = run_workload(clients, "/workload/fill").await?;
    let failed_writes = report.not;
    if failed_writes == 0 {
        return Ok(());
    }

    let problem = format!("Redis did not take {failed_writes} of {} writes", report.resources);
    // Only `noeviction` is a reason in the manifests. After any other, the step cannot decide.
    if world.first_master_setting("maxmemory-policy").await? != "noeviction" {
        return Err(Failure::broken(problem));
    }
    let message = format!("{problem}: with noeviction a full cache refuses new entries");
    Err(Failure::violated(message)
        .titled("with noeviction, a full cache refuses new entries")
        .pointing_to(world.stage.place_of_setting(&["maxmemory-policy"]))
        .needing_setting("maxmemory-policy", "allkeys-lru"))
}

/// Makes the clients request more items than the cache can hold, some of them far more often than
/// others.
#[when("clients request more items than the cache can hold")]
async fn clients_ask_for_more(world: &mut World) -> StepResult {
    let clients = cache_clients(world).await?;
    fill_cache(world, &clients).await?;

    let database = 0;
    let endpoint = world.endpoint(database).await?;
    let evicted_before = info_number(world, &endpoint, "evicted_keys").await?;
    let statuses_before = connection_statuses(&clients).await?;
    let report = run_workload(&clients, "/workload/ask").await?;

    let statuses_after = connection_statuses(&clients).await?;
    for (index, client) in clients.iter().enumerate() {
        let has_reconnected = statuses_before[index].attempts != statuses_after[index].attempts;
        if has_reconnected {
            return Err(Failure::broken(format!("{client} lost Redis while it was measured")));
        }
    }

    let evicted = info_number(world, &endpoint, "evicted_keys").await? - evicted_before;
    let keys = world.command(&endpoint, &["DBSIZE"]).await?.as_u64().unwrap_or(0);
    world.state.get_mut::<ClientActivity>().hit_rate =
        Some(HitRateMeasurement { report, keys, evicted });
    Ok(())
}

/// Checks the hit rate of those requests. It only counts if Redis had to evict keys meanwhile.
#[then(expr = "the hit rate is at least {int} percent")]
async fn the_hit_rate_is_at_least(world: &mut World, min_percent: u32) -> StepResult {
    let Some(HitRateMeasurement { report, keys, evicted }) =
        world.state.get::<ClientActivity>().hit_rate
    else {
        return Err(Failure::broken("no earlier step let clients ask for anything"));
    };
    let hits = report.done;
    let misses = report.not;
    let requests = hits + misses;
    if requests == 0 {
        return Err(Failure::broken("clients asked for nothing"));
    }

    let percent = hits as f64 * 100.0 / requests as f64;
    let seconds = Duration::from_millis(report.took_ms).as_secs_f64();
    let summary = format!(
        "{percent:.1} percent of {requests} requests in {seconds:.0} s were answered by the cache"
    );
    if percent < f64::from(min_percent) {
        let title =
            format!("the hit rate is {percent:.1} percent, expected at least {min_percent}");
        let mut failure = Failure::violated(summary)
            .titled(&title)
            .pointing_to(place_of_cache_client_setting(&world.stage, "ResourceCacheTtlSeconds"));

        // The hits show that caching works. If Redis has evicted nothing although it may, the
        // misses can only come from expired entries.
        let entries_have_expired = has_eviction_policy(world)? && evicted == 0 && hits > 0;
        if entries_have_expired {
            failure = failure.fixed_by("Raise `ResourceCacheTtlSeconds`.");
        }
        return Err(failure);
    }

    // A cache that holds every item always hits, which proves nothing.
    let items = report.resources;
    if evicted == 0 || keys >= items {
        return Err(Failure::broken(format!(
            "{summary}, which held {keys} of {items} things and evicted {evicted}"
        )));
    }

    world.stage.note(format!(
        "{summary}, of at least {min_percent}; it held {keys} of {items} things and evicted \
         {evicted} meanwhile"
    ));
    Ok(())
}

/// Whether the manifests set a `maxmemory-policy` that evicts keys.
fn has_eviction_policy(world: &World) -> StepResult<bool> {
    let redis = world.stage.redis()?;
    let policy = redis.role.server.config.value("maxmemory-policy");
    Ok(policy.is_some_and(|policy| policy != "noeviction"))
}
