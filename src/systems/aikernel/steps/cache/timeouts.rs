//! Steps about clients whose Redis is missing or does not answer.

use super::{Service, Status, has_not_ended, ready_clients};
use crate::{
    plan::spec::declare,
    scenario::steps::{Failure, Step, World},
    survival::run::{FaultKind, Run},
    systems::aikernel::steps::cache::cache_clients,
};
use cucumber::{then, when};
use futures::future::try_join_all;
use std::time::Duration;

/// What two busy cores add to a time-out.
const SLACK: Duration = Duration::from_secs(1);

declare!(clients_are_started_alone: MayAddPods, Names(1, "variant"));
/// Applies this variant of the manifests without the workload that runs Redis.
#[when(expr = "the clients of the variant {string} are started, and Redis is not")]
async fn clients_are_started_alone(world: &mut World, variant: String) -> Step {
    let (set, redis) = (world.stage.take_set(&variant).await?, world.stage.redis()?);
    let others: Vec<_> =
        set.objects.iter().filter(|object| object.key() != redis.workload).cloned().collect();
    world.stage.apply(&others).await
}

/// Applies the rest of the manifests, with Redis, and waits until it is ready.
#[when("Redis is started too")]
async fn redis_is_started_too(world: &mut World) -> Step {
    let set = world.stage.set()?;
    world.stage.apply(&set.objects).await?;
    world.redis_becomes_ready(None).await
}

/// Each client must give up connecting after exactly this number of attempts and then answer
/// without the cache.
#[then(expr = "each client answers without Redis after {int} connection attempts")]
async fn each_answers_without_redis(world: &mut World, attempts: u32) -> Step {
    let place = world.stage.place_of_service_setting("ConnectRetry");
    let abort = world.stage.place_of_service_setting("AbortOnConnectFail");
    let explain_exit = |failure: Failure| {
        let failure =
            failure.titled("a client exits when it starts without Redis, expected it to go on");
        failure.pointing_to(abort.clone()).fixed_by("Set `AbortOnConnectFail` to false.")
    };
    let services = ready_clients(world, |failure, _| explain_exit(failure)).await?;
    let target = world.stage.target().await?;
    let mut failures = Vec::new();
    for service in services {
        let status = service
            .wait_until(world.stage.default_timeout(), "go on without Redis", |status| {
                status.gave_up_after > 0
            })
            .await;
        target.get(&service.pod).await?.iter().try_for_each(has_not_ended).map_err(explain_exit)?;
        let status = status.map_err(|failure| failure.pointing_to(place.clone()))?;
        if status.gave_up_after != attempts {
            failures.push(
                Failure::violated(format!(
                    "{service} went on after {} attempts",
                    status.gave_up_after
                ))
                .pointing_to(place.clone())
                .fixed_by(format!("Set `ConnectRetry` to {attempts}.")),
            );
        }
        let thing = service.thing("resource", 0).await?;
        if thing.from_cache || thing.text.is_empty() {
            return Err(Failure::broken(format!(
                "{service} has {} from a Redis that is not there",
                thing.key
            )));
        }
    }
    Failure::all(failures)
}

declare!(every_redis_is_frozen: InjectsFault);
/// Pauses the processes of every Redis: connections stay open, but no command gets an answer.
#[when("every Redis is frozen")]
async fn every_redis_is_frozen(world: &mut World) -> Step {
    let freeze = async |run: &Run| {
        let all: Vec<_> =
            run.view().members.into_iter().filter(|member| !member.is_sentinel).collect();
        Ok(run.inject_fault(FaultKind::Freeze, &all).await?)
    };
    world.inject_with(Some(FaultKind::Freeze.event()), freeze).await
}

/// Measures how long the clients wait for a frozen Redis. They may take up to 1 second longer than
/// this limit.
#[then(expr = "each client waits {int} ms for an answer, and as long for a connection")]
async fn each_client_waits(world: &mut World, wanted: u64) -> Step {
    let services = cache_clients(world).await?;
    let waits = services.iter().map(|service| waits_of(service, wanted));
    let waits = try_join_all(waits).await?;
    let mut failures = Vec::new();
    for (service, (answer, connection)) in services.iter().zip(waits.iter().copied()) {
        let measured =
            [(answer, "an answer", "SyncTimeout"), (connection, "a connection", "ConnectTimeout")];
        // The second wait is measured only if the first is right.
        if let Some((took, what, setting)) =
            measured.into_iter().find(|(took, ..)| !is_about(*took, wanted))
        {
            let words = format!("{service} waits {took} ms for {what}");
            failures.push(
                Failure::violated(words)
                    .titled(&format!("{service} waits {took} ms for {what}, expected {wanted} ms"))
                    .pointing_to(world.stage.place_of_service_setting(setting))
                    .fixed_by(format!("Set `{setting}` to {wanted}.")),
            );
        }
    }
    Failure::all(failures)?;
    let (answer, connection) =
        waits.into_iter().fold((0, 0), |most, one| (most.0.max(one.0), most.1.max(one.1)));
    world.stage.note(format!(
        "clients wait {answer} ms at most for an answer, and {connection} ms for a connection"
    ));
    Ok(())
}

fn is_about(took: u64, wanted: u64) -> bool {
    took.checked_sub(wanted).is_some_and(|more| Duration::from_millis(more) <= SLACK)
}

/// How long a client that has a connection waits for an answer and, if that is as wanted, for
/// another connection.
async fn waits_of(service: &Service, wanted: u64) -> Step<(u64, u64)> {
    let before: Status = service.get("/redis").await?;
    if !before.is_used {
        return Err(Failure::broken(format!("{service} has no connection on which it could wait")));
    }
    let thing = service.thing("resource", 0).await?;
    if thing.from_cache {
        return Err(Failure::broken(format!("{service} has an answer from a frozen Redis")));
    }
    if !is_about(thing.took_ms, wanted) {
        return Ok((thing.took_ms, 0));
    }
    let limit = Duration::from_millis(wanted) * 2 + SLACK;
    let has_failed =
        |status: &Status| status.last_failure_ms.is_some() && status.attempts > before.attempts;
    let status = service.wait_until(limit, "give up an attempt to connect", has_failed).await?;
    Ok((thing.took_ms, status.last_failure_ms.unwrap_or_default()))
}
