//! Steps about clients whose Redis is missing or does not answer.
//!
//! A client is a pod that uses Redis as its cache. Its settings, such as `ConnectRetry` and
//! `SyncTimeout`, are in its `appsettings.json`.

use super::{
    CacheClientPod, ClientConnectionStatus, cache_clients, check_never_exited,
    place_of_cache_client_setting, ready_clients,
};
use cucumber::{then, when};
use futures::future::try_join_all;
use redis_conformance_manifest::Place;
use redis_conformance_plan::spec::declare;
use redis_conformance_scenario::steps::{Failure, StepResult, World};
use redis_conformance_survival::run::{RedisFaultKind, SurvivalRun, inject};
use std::time::Duration;

/// How much longer than its timeout a client may wait. This allows for a machine with two busy
/// cores.
const TOLERANCE: Duration = Duration::from_secs(1);

/// How long a client waited for a frozen Redis.
struct MeasuredWaits {
    /// The wait for an answer on an open connection.
    answer_ms: u64,
    /// The wait for a new connection. It is measured only if `answer_ms` is as expected.
    connection_ms: Option<u64>,
}

declare!(clients_are_started_alone: MayAddPods, Names(1, "variant"));
/// Applies this variant of the manifests without the workload that runs Redis.
#[when(expr = "the clients of the variant {string} are started, and Redis is not")]
async fn clients_are_started_alone(world: &mut World, variant: String) -> StepResult {
    let set = world.stage.load_set(&variant).await?;
    let redis = world.stage.redis()?;
    let other_objects: Vec<_> =
        set.objects.iter().filter(|object| object.key() != redis.workload).cloned().collect();
    world.stage.apply(&other_objects).await
}

/// Applies the rest of the manifests, with Redis, and waits until it is ready.
#[when("Redis is started too")]
async fn redis_is_started_too(world: &mut World) -> StepResult {
    let set = world.stage.set()?;
    world.stage.apply(&set.objects).await?;
    // Without a limit, the wait lasts as long as the manifests allow.
    world.await_redis_ready(None).await
}

/// Each client must give up connecting after exactly this number of attempts and then answer
/// without the cache.
#[then(expr = "each client answers without Redis after {int} connection attempts")]
async fn each_answers_without_redis(world: &mut World, expected_attempts: u32) -> StepResult {
    let retry_place = place_of_cache_client_setting(&world.stage, "ConnectRetry");
    let abort_place = place_of_cache_client_setting(&world.stage, "AbortOnConnectFail");
    let clients =
        ready_clients(world, |failure, _| explain_exit(failure, abort_place.clone())).await?;
    let target = world.stage.target().await?;

    let mut failures = Vec::new();
    for client in clients {
        let timeout = world.stage.default_timeout();
        let wait_result = client
            .wait_until(timeout, "go on without Redis", |status| status.gave_up_after > 0)
            .await;

        // A client that has exited also fails the wait, so the exit is checked first.
        if let Some(pod) = target.get(&client.pod).await? {
            check_never_exited(&pod)
                .map_err(|failure| explain_exit(failure, abort_place.clone()))?;
        }

        let status = wait_result.map_err(|failure| failure.pointing_to(retry_place.clone()))?;
        if status.gave_up_after != expected_attempts {
            let message = format!("{client} went on after {} attempts", status.gave_up_after);
            let failure = Failure::violated(message)
                .pointing_to(retry_place.clone())
                .fixed_by(format!("Set `ConnectRetry` to {expected_attempts}."));
            failures.push(failure);
        }

        // Without Redis, the client must load any item from its own catalogue.
        let response = client.get_item("resource", 0).await?;
        if response.from_cache || response.text.is_empty() {
            return Err(Failure::broken(format!(
                "{client} has {} from a Redis that is not there",
                response.key
            )));
        }
    }
    Failure::all(failures)
}

/// Blames the exit of a client on the setting `AbortOnConnectFail` at `place`.
fn explain_exit(failure: Failure, place: Option<Place>) -> Failure {
    failure
        .titled("a client exits when it starts without Redis, expected it to go on")
        .pointing_to(place)
        .fixed_by("Set `AbortOnConnectFail` to false.")
}

declare!(every_redis_is_frozen: InjectsFault, KillsOrFreezesRedis);
/// Pauses the processes of every Redis: connections stay open, but no command gets an answer.
#[when("every Redis is frozen")]
async fn every_redis_is_frozen(world: &mut World) -> StepResult {
    // The `SurvivalRun` injects the fault. Its `view` is the last poll of all Redis and Sentinels.
    world
        .inject_with(Some(RedisFaultKind::Freeze.event()), async |run: &SurvivalRun| {
            let redis_members: Vec<_> =
                run.view().members.into_iter().filter(|member| !member.is_sentinel).collect();
            Ok(inject::fault(run, RedisFaultKind::Freeze, &redis_members).await?)
        })
        .await
}

/// Measures how long the clients wait for a frozen Redis. They may take up to 1 second longer than
/// this limit.
#[then(expr = "each client waits {int} ms for an answer, and as long for a connection")]
async fn each_client_waits(world: &mut World, expected_ms: u64) -> StepResult {
    let clients = cache_clients(world).await?;
    let measurements = clients.iter().map(|client| measure_waits(client, expected_ms));
    let all_waits = try_join_all(measurements).await?;

    let mut failures = Vec::new();
    for (client, waits) in clients.iter().zip(&all_waits) {
        let (took_ms, awaited, setting) = if !is_within_tolerance(waits.answer_ms, expected_ms) {
            (waits.answer_ms, "an answer", "SyncTimeout")
        } else if let Some(connection_ms) = waits.connection_ms
            && !is_within_tolerance(connection_ms, expected_ms)
        {
            (connection_ms, "a connection", "ConnectTimeout")
        } else {
            continue;
        };

        let title = format!("{client} waits {took_ms} ms for {awaited}, expected {expected_ms} ms");
        let failure = Failure::violated(format!("{client} waits {took_ms} ms for {awaited}"))
            .titled(&title)
            .pointing_to(place_of_cache_client_setting(&world.stage, setting))
            .fixed_by(format!("Set `{setting}` to {expected_ms}."));
        failures.push(failure);
    }
    Failure::all(failures)?;

    let answer_ms = all_waits.iter().map(|waits| waits.answer_ms).max().unwrap_or(0);
    let connection_ms = all_waits.iter().filter_map(|waits| waits.connection_ms).max().unwrap_or(0);
    world.stage.note(format!(
        "clients wait {answer_ms} ms at most for an answer, and {connection_ms} ms for a connection"
    ));
    Ok(())
}

/// Whether a wait took at least the expected time, and at most [`TOLERANCE`] longer.
fn is_within_tolerance(took_ms: u64, expected_ms: u64) -> bool {
    took_ms >= expected_ms && Duration::from_millis(took_ms - expected_ms) <= TOLERANCE
}

/// Measures how long a connected client waits for an answer from a frozen Redis, and then how long
/// it waits for a new connection.
async fn measure_waits(client: &CacheClientPod, expected_ms: u64) -> StepResult<MeasuredWaits> {
    let before: ClientConnectionStatus = client.get("/redis").await?;
    if !before.is_used {
        return Err(Failure::broken(format!("{client} has no connection on which it could wait")));
    }

    let response = client.get_item("resource", 0).await?;
    if response.from_cache {
        return Err(Failure::broken(format!("{client} has an answer from a frozen Redis")));
    }
    let answer_ms = response.took_ms;
    if !is_within_tolerance(answer_ms, expected_ms) {
        return Ok(MeasuredWaits { answer_ms, connection_ms: None });
    }

    // After that timeout, the client drops its connection and tries to open a new one. The duration
    // of that failed attempt is the wait for a connection.
    let timeout = Duration::from_millis(expected_ms) * 2 + TOLERANCE;
    let has_failed = |status: &ClientConnectionStatus| {
        status.last_failure_ms.is_some() && status.attempts > before.attempts
    };
    let status = client.wait_until(timeout, "give up an attempt to connect", has_failed).await?;
    Ok(MeasuredWaits { answer_ms, connection_ms: status.last_failure_ms })
}
