//! Steps about what the probes make of a Redis that is frozen or cut off.

use super::node::last_victim;
use crate::{
    base::wait::{Look, Until},
    manifest::{json::list, roles::ServicePort},
    scenario::steps::{
        Circumstance, Failure, Premise, Step, World,
        faults::{fault_began, recovery::is_ready_within_limit_of, watch::updated_run},
    },
    survival::{run::Run, view::Member},
    targets::Target,
};
use cucumber::then;
use serde_json::Value;
use std::time::Duration;

/// No scenario waits for a probe that takes longer than this.
const LONGEST: Duration = Duration::from_secs(15 * 60);

/// Whether the victim's container has been restarted or replaced.
async fn has_restarted(run: &Run, victim: &Member) -> Step<bool> {
    let view = run.poll().await?;
    let now = view
        .members
        .iter()
        .find(|member| (&member.uid, &member.container) == (&victim.uid, &victim.container));
    Ok(now.is_none_or(|now| {
        now.restarts > victim.restarts || now.run_id.is_some() && now.run_id != victim.run_id
    }))
}

/// Whether this Service has the address among its ready endpoints.
fn serves(slices: &[Value], service: &str, address: &Value) -> bool {
    let own = slices
        .iter()
        .filter(|slice| slice["metadata"]["labels"]["kubernetes.io/service-name"] == service);
    let mut endpoints = own.flat_map(|slice| list(slice, "/endpoints"));
    endpoints.any(|endpoint| {
        list(endpoint, "/addresses").contains(address) && endpoint["conditions"]["ready"] != false
    })
}

/// The longest that a probe may take to see a failure: the rest of a period, and then
/// `failureThreshold` periods with the last one's time-out.
fn probe_limit(world: &World, name: &str) -> Step<Option<Duration>> {
    let (object, redis) = (world.stage.redis_object()?, world.stage.redis()?);
    let Some(probe) = object.json.pointer(&format!("{}/{name}", redis.container_pointer())) else {
        return Ok(None);
    };
    let field =
        |field: &str, default: u64| probe.get(field).and_then(Value::as_u64).unwrap_or(default);
    let seconds =
        // A probe that hangs for longer than a period puts off the next one.
        field("initialDelaySeconds", 0)
            + field("periodSeconds", 10)
            + field("periodSeconds", 10).max(field("timeoutSeconds", 1)) * field("failureThreshold", 3)
            + field("timeoutSeconds", 1);
    let limit = Duration::from_secs(seconds);
    if limit > LONGEST {
        let words = format!(
            "the fields of {name} give it {seconds} s, and no scenario waits longer than {} s",
            LONGEST.as_secs()
        );
        return Err(
            Failure::broken(words).pointing_to(world.stage.place_of_field(&format!("/{name}")))
        );
    }
    Ok(Some(limit))
}

/// Two busy cores may hold a probe up: a stated tenth, at least two seconds.
fn with_slack(limit: Duration) -> Duration {
    limit + (limit / 10).max(Duration::from_secs(2))
}

/// The pod must leave the Service's ready endpoints in time. The limit follows from the fields of
/// `readinessProbe`. Fix without `/readinessProbe`: Give Redis a `readinessProbe` that logs in,
/// sends a command, and fails unless Redis can serve its clients. Fix with
/// `/readinessProbe/tcpSocket`: Let the `readinessProbe` send a command: a frozen Redis still
/// accepts connections.
#[then("the pod leaves the Service within the time that its readiness probe allows")]
async fn it_leaves_the_service(world: &mut World) -> Step {
    let Some(limit) = probe_limit(world, "readinessProbe")? else {
        let failure = Failure::violated(
            "there is no readiness probe, so that a frozen Redis is still in the Service",
        );
        return Err(failure.pointing_to(world.stage.place_of_field("/readinessProbe")));
    };
    let redis = world.stage.redis()?;
    // A headless Service may publish pods that are not ready.
    let service =
        ServicePort::of_clients(&redis.role.server.services).map(|service| &service.key.name);
    let service = service.ok_or_else(|| {
        Failure::violated(format!(
            "no Service leads to {}, so that Redis cannot leave it",
            redis.workload
        ))
    })?;
    let (run, since) =
        (world.run().await?, world.data.refusing_since.map_or_else(|| fault_began(world), Ok)?);
    let victim = last_victim(&run)?;
    let address = Value::from(victim.ip.as_str());
    if !run.is_held(&victim) {
        return Err(Failure::broken("no earlier step froze or isolated Redis"));
    }
    let poll = async |target: &dyn Target| {
        // Read first: a restarted container has left by its liveness probe, whatever its readiness
        // was.
        let restarted = has_restarted(&run, &victim).await?;
        let slices = target.list("EndpointSlice", Some(&redis.workload.namespace)).await?;
        if serves(&slices, service, &address) {
            return Ok(Look::NotYet(format!("{address} is still among the ready endpoints")));
        }
        if restarted {
            return Err(Failure::violated(format!(
                "{address} was still among the ready endpoints when its container was restarted"
            ))
            .titled("a frozen Redis stayed in its Service until its container was restarted"));
        }
        Ok(Look::Ready(()))
    };
    let left = world.stage.watch(
        with_slack(limit).saturating_sub(since.elapsed()),
        format!("{address} to leave the Service {service}"),
        poll,
    );
    if let Err(mut failure) = left.await {
        if failure.is_violation() && failure.is_due_to(Circumstance::Timeout) {
            failure = failure.titled(
                "the readiness probe does not take a frozen or isolated Redis out of its Service \
                 in time",
            );
        }
        let failure = failure.pointing_to(world.stage.place_of_field("/readinessProbe"));
        let is_ready =
            run.view().redis().any(|(member, _)| member.uid == victim.uid && member.ready);
        let change = "Let the `readinessProbe` log in and fail on a master that has too few \
                      replicas to accept writes.";
        return Err(if is_ready && world.data.refusing_since.is_some() {
            failure.fixed_by(change)
        } else {
            failure
        });
    }
    world.stage.note(format!(
        "the frozen Redis left the Service after {:.1} s",
        since.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// How long a container has to end that the probe gives up: the probe's own time, or its pod's.
fn grace_of(world: &World, probe: &str) -> Step<Duration> {
    let own = format!(
        "{}/{probe}/terminationGracePeriodSeconds",
        world.stage.redis()?.container_pointer()
    );
    match world.stage.redis_object()?.at(&own).and_then(Value::as_u64) {
        Some(seconds) => Ok(Duration::from_secs(seconds)),
        None => world.stage.grace(),
    }
}

/// Kubernetes must restart the container in time. The limit follows from `livenessProbe` and
/// `terminationGracePeriodSeconds`. Fix without `/livenessProbe`: Give Redis a `livenessProbe` that
/// runs `redis-cli ping` and fails without an answer. Fix with `/livenessProbe/tcpSocket`: Let the
/// `livenessProbe` send a command: a frozen Redis still accepts connections.
#[then("the container is restarted within the time that its liveness probe and grace period allow")]
async fn it_is_restarted(world: &mut World) -> Step {
    let Some(limit) = probe_limit(world, "livenessProbe")? else {
        let failure = Failure::violated(
            "there is no liveness probe, so that nothing restarts a frozen Redis",
        );
        return Err(failure.pointing_to(world.stage.place_of_field("/livenessProbe")));
    };
    let limit = limit + grace_of(world, "livenessProbe")?;
    let (run, since) = (world.run().await?, fault_began(world)?);
    let victim = last_victim(&run)?;
    // Any other fault restarts it without the probe.
    let is_silent =
        run.is_held(&victim) && !run.has_stopped_pods() || world.data.refusing_since.is_some();
    world.premise(Premise::AtLeastOne("frozen or isolated Redis"), is_silent);
    let poll = || async {
        Ok(if has_restarted(&run, &victim).await? {
            Look::Ready(())
        } else {
            Look::NotYet("it was not".into())
        })
    };
    let wait =
        Until::within(with_slack(limit).saturating_sub(since.elapsed())).on(run.target().changes());
    let restarted =
        wait.met::<_, Failure, _>(format!("{} to be restarted", victim.pod), poll).await;
    restarted
        .map_err(|failure| failure.pointing_to(world.stage.place_of_field("/livenessProbe")))?;
    world.stage.note(format!("it was restarted after {:.1} s", since.elapsed().as_secs_f64()));
    Ok(())
}

/// The Redis that was isolated must still be the same process. A failing liveness probe would have
/// restarted it.
#[then("Redis was not restarted")]
async fn redis_was_not_restarted(world: &mut World) -> Step {
    let run = world.run().await?;
    let victim = last_victim(&run)?;
    if has_restarted(&run, &victim).await? {
        return Err(Failure::violated(format!("{} was restarted", victim.pod))
            .pointing_to(world.stage.place_of_field("/livenessProbe")));
    }
    Ok(())
}

/// The time counts from the last fault. The limit follows from the probes and
/// `terminationGracePeriodSeconds` of each Redis that it hit.
#[then("Redis is ready within the time that its probes and grace period allow")]
async fn redis_is_ready_in_its_own_time(world: &mut World) -> Step {
    world.premise_of_change();
    // The kubelet waits 10 s before it restarts a container that has crashed before.
    let mut limit = world.stage.start_limit()? + world.stage.grace()? + Duration::from_secs(10);
    if world.engine.run.is_some() {
        let run = updated_run(world).await?;
        let hit = run.observation.borrow().faults.last().map_or(1, |fault| fault.pods.len());
        limit *= u32::try_from(hit.min(run.expected_pods(false)).max(1)).unwrap_or(1);
        // Only the liveness probe ends a fault that is not healed.
        if run.has_lasting_fault() {
            limit += probe_limit(world, "livenessProbe")?.map(with_slack).unwrap_or_default();
        }
    }
    is_ready_within_limit_of(world, limit, "the probes and grace period of its manifests").await
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_service_leads_to_nobody_without_a_slice_of_its_own() {
        let address = json!("10.0.0.1");
        let slice = |service: &str, ready: bool| {
            json!({
                "metadata": { "labels": { "kubernetes.io/service-name": service } },
                "endpoints": [{ "addresses": ["10.0.0.1"], "conditions": { "ready": ready } }],
            })
        };
        assert!(serves(&[slice("redis", true)], "redis", &address));
        assert!(
            !serves(&[slice("redis", false)], "redis", &address)
                && !serves(&[slice("other", true)], "redis", &address)
        );
        assert!(!serves(&[], "redis", &address));
    }
}
