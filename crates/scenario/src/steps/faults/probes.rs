//! Steps about how the readiness and liveness probes react to a Redis that is frozen or cut off.
//!
//! The *victim* is the Redis that the last fault hit, as it was before that fault.
//!
//! The docs of the steps are shown to users. A sentence with "Fix …:" in them is the advice for a
//! failed step.

use super::node::last_victim;
use crate::steps::{
    Circumstance, Failure, Premise, StepResult, World,
    faults::{
        last_fault_or_healing_time, record::record_bounded_time,
        recovery::check_ready_within_limit_from, watch::run_with_updated_records,
    },
};
use cucumber::then;
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::{json::list, roles::ServicePort};
use redis_conformance_observation::view::Member;
use redis_conformance_survival::run::SurvivalRun;
use redis_conformance_target::Target;
use serde_json::Value;
use std::time::Duration;

/// No scenario waits for a probe that takes longer than this.
const MAX_PROBE_TIME: Duration = Duration::from_secs(15 * 60);
/// The kubelet waits this long before it restarts a container that has crashed before.
const RESTART_BACKOFF: Duration = Duration::from_secs(10);
/// The least extra time that a probe gets beyond its own limit.
const MIN_MARGIN: Duration = Duration::from_secs(2);

/// Polls once, and returns whether the victim's container has been restarted or replaced.
async fn poll_has_restarted(run: &SurvivalRun, victim: &Member) -> StepResult<bool> {
    let view = run.poll().await?;
    let current = view
        .members
        .iter()
        .find(|member| member.uid == victim.uid && member.container == victim.container);
    // If no member has the victim's uid any more, its pod was replaced.
    let Some(current) = current else { return Ok(true) };

    // Redis chooses a new run id each time that it starts. One that does not answer shows none.
    let has_new_process = current.run_id.is_some() && current.run_id != victim.run_id;
    Ok(current.restarts > victim.restarts || has_new_process)
}

/// Whether the EndpointSlices of this Service have the address among their ready endpoints.
fn is_ready_endpoint(slices: &[Value], service: &str, address: &Value) -> bool {
    slices
        .iter()
        .filter(|slice| slice["metadata"]["labels"]["kubernetes.io/service-name"] == service)
        .flat_map(|slice| list(slice, "/endpoints"))
        .filter(|endpoint| endpoint["conditions"]["ready"] != false)
        .any(|endpoint| list(endpoint, "/addresses").contains(address))
}

/// Returns the longest time that a probe of Redis may take to see a failure, or `None` if there is
/// no such probe. `probe_field` names the probe, such as `livenessProbe`.
fn probe_limit(world: &World, probe_field: &str) -> StepResult<Option<Duration>> {
    let object = world.stage.redis_object()?;
    let redis = world.stage.redis()?;
    let Some(probe) = object.json.pointer(&format!("{}/{probe_field}", redis.container_pointer()))
    else {
        return Ok(None);
    };

    let seconds = detection_seconds(probe);
    let limit = Duration::from_secs(seconds);
    if limit > MAX_PROBE_TIME {
        let message = format!(
            "the fields of {probe_field} give it {seconds} s, and no scenario waits longer than \
             {} s",
            MAX_PROBE_TIME.as_secs()
        );
        let place = world.stage.place_of_field(&format!("/{probe_field}"));
        return Err(Failure::broken(message).pointing_to(place));
    }
    Ok(Some(limit))
}

/// Returns the longest time until a probe reports a failure. That is the initial delay, the rest of
/// a period, `failureThreshold` more periods, and the timeout of the last attempt. A missing field
/// has the default of Kubernetes.
fn detection_seconds(probe: &Value) -> u64 {
    let field =
        |name: &str, default: u64| probe.get(name).and_then(Value::as_u64).unwrap_or(default);
    let initial_delay = field("initialDelaySeconds", 0);
    let period = field("periodSeconds", 10);
    let timeout = field("timeoutSeconds", 1);
    let failure_threshold = field("failureThreshold", 3);

    // A probe that hangs for longer than a period puts off the next one.
    let time_per_attempt = period.max(timeout);
    initial_delay + period + time_per_attempt * failure_threshold + timeout
}

/// Adds a tenth, but at least [`MIN_MARGIN`], because a busy machine may delay a probe.
fn with_margin(limit: Duration) -> Duration {
    limit + (limit / 10).max(MIN_MARGIN)
}

/// The pod must leave the Service's ready endpoints in time. The limit follows from the fields of
/// `readinessProbe`. Fix without `/readinessProbe`: Give Redis a `readinessProbe` that logs in,
/// sends a command, and fails unless Redis can serve its clients. Fix with
/// `/readinessProbe/tcpSocket`: Let the `readinessProbe` send a command: a frozen Redis still
/// accepts connections.
#[then("the pod leaves the Service within the time that its readiness probe allows")]
async fn it_leaves_the_service(world: &mut World) -> StepResult {
    let Some(limit) = probe_limit(world, "readinessProbe")? else {
        let failure = Failure::violated(
            "there is no readiness probe, so that a frozen Redis is still in the Service",
        );
        return Err(failure.pointing_to(world.stage.place_of_field("/readinessProbe")));
    };

    let redis = world.stage.redis()?;
    // Only the clients' Service counts, because a headless one may publish pods that are not ready.
    let Some(service_port) = ServicePort::of_clients(&redis.role.server.services) else {
        let message =
            format!("no Service leads to {}, so that Redis cannot leave it", redis.workload);
        return Err(Failure::violated(message));
    };
    let service = &service_port.key.name;
    let namespace = &redis.workload.namespace;

    let run = world.get_or_start_run().await?;
    // For an isolated master, the time counts from when it began to refuse writes.
    let clock_start = match world.data.refusing_since {
        Some(refusing_since) => refusing_since,
        None => last_fault_or_healing_time(world)?,
    };
    let victim = last_victim(&run)?;
    if !run.lasting.affects(&victim) {
        return Err(Failure::broken("no earlier step froze or isolated Redis"));
    }

    let address = Value::from(victim.ip.as_str());
    let timeout = with_margin(limit).saturating_sub(clock_start.elapsed());
    let goal = format!("{address} to leave the Service {service}");
    let poll = async |target: &dyn Target| {
        poll_endpoints(target, &run, &victim, &address, namespace, service).await
    };
    if let Err(failure) = world.stage.watch(timeout, goal, poll).await {
        return Err(blame_readiness_probe(world, &run, &victim, failure));
    }

    record_bounded_time(world, clock_start + with_margin(limit));
    let seconds = clock_start.elapsed().as_secs_f64();
    world.stage.note(format!("the frozen Redis left the Service after {seconds:.1} s"));
    Ok(())
}

/// Polls once whether the victim's address has left the Service. Fails if it left only because the
/// container was restarted.
async fn poll_endpoints(
    target: &dyn Target,
    run: &SurvivalRun,
    victim: &Member,
    address: &Value,
    namespace: &str,
    service: &str,
) -> StepResult<Look<()>> {
    // A container that its liveness probe restarts leaves the Service too, whatever its readiness
    // probe said. That must not count as a pass, so the restart is read first.
    let was_restarted = poll_has_restarted(run, victim).await?;
    let slices = target.list("EndpointSlice", Some(namespace)).await?;
    if is_ready_endpoint(&slices, service, address) {
        return Ok(Look::NotYet(format!("{address} is still among the ready endpoints")));
    }
    if was_restarted {
        let message = format!(
            "{address} was still among the ready endpoints when its container was restarted"
        );
        return Err(Failure::violated(message)
            .titled("a frozen Redis stayed in its Service until its container was restarted"));
    }
    Ok(Look::Ready(()))
}

/// Adds the title, location and fix to the failure of a pod that did not leave its Service.
fn blame_readiness_probe(
    world: &World,
    run: &SurvivalRun,
    victim: &Member,
    mut failure: Failure,
) -> Failure {
    if failure.is_violation() && failure.is_due_to(Circumstance::Timeout) {
        failure = failure.titled(
            "the readiness probe does not take a frozen or isolated Redis out of its Service in \
             time",
        );
    }
    failure = failure.pointing_to(world.stage.place_of_field("/readinessProbe"));

    // An earlier step may have seen an isolated master refuse writes. If its pod is still ready,
    // the probe misses exactly that case.
    let is_ready = run.view().redis().any(|(member, _)| member.uid == victim.uid && member.ready);
    let refuses_writes = world.data.refusing_since.is_some();
    if is_ready && refuses_writes {
        failure = failure.fixed_by(
            "Let the `readinessProbe` log in and fail on a master that has too few replicas to \
             accept writes.",
        );
    }
    failure
}

/// Returns how long the container has to stop after this probe fails: the grace period of the
/// probe, or else that of the pod.
fn probe_grace_period(world: &World, probe_field: &str) -> StepResult<Duration> {
    let redis = world.stage.redis()?;
    let pointer =
        format!("{}/{probe_field}/terminationGracePeriodSeconds", redis.container_pointer());
    match world.stage.redis_object()?.at(&pointer).and_then(Value::as_u64) {
        Some(seconds) => Ok(Duration::from_secs(seconds)),
        None => world.stage.redis_grace_period(),
    }
}

/// Kubernetes must restart the container in time. The limit follows from `livenessProbe` and
/// `terminationGracePeriodSeconds`. Fix without `/livenessProbe`: Give Redis a `livenessProbe` that
/// runs `redis-cli ping` and fails without an answer. Fix with `/livenessProbe/tcpSocket`: Let the
/// `livenessProbe` send a command: a frozen Redis still accepts connections.
#[then("the container is restarted within the time that its liveness probe and grace period allow")]
async fn it_is_restarted(world: &mut World) -> StepResult {
    let Some(limit) = probe_limit(world, "livenessProbe")? else {
        let failure = Failure::violated(
            "there is no liveness probe, so that nothing restarts a frozen Redis",
        );
        return Err(failure.pointing_to(world.stage.place_of_field("/livenessProbe")));
    };
    let limit = limit + probe_grace_period(world, "livenessProbe")?;

    let run = world.get_or_start_run().await?;
    let clock_start = last_fault_or_healing_time(world)?;
    let victim = last_victim(&run)?;

    // The restart says something about the probe only if Redis is frozen or isolated. After a kill,
    // for example, the container is restarted without any probe. The scenario then cannot pass.
    let is_frozen_or_isolated = run.lasting.affects(&victim) && !run.lasting.has_stopped_pods();
    let refuses_writes = world.data.refusing_since.is_some();
    let may_fail_probe = is_frozen_or_isolated || refuses_writes;
    world.require_premise(Premise::AtLeastOne("frozen or isolated Redis"), may_fail_probe);

    let timeout = with_margin(limit).saturating_sub(clock_start.elapsed());
    Until::within(timeout)
        .on(run.target().changes())
        .met(format!("{} to be restarted", victim.pod), || poll_restart(&run, &victim))
        .await
        .map_err(|failure| failure.pointing_to(world.stage.place_of_field("/livenessProbe")))?;
    record_bounded_time(world, clock_start + with_margin(limit));
    world
        .stage
        .note(format!("it was restarted after {:.1} s", clock_start.elapsed().as_secs_f64()));
    Ok(())
}

async fn poll_restart(run: &SurvivalRun, victim: &Member) -> StepResult<Look<()>> {
    if poll_has_restarted(run, victim).await? {
        Ok(Look::Ready(()))
    } else {
        Ok(Look::NotYet("it was not".into()))
    }
}

/// The Redis that was isolated must still be the same process. A failing liveness probe would have
/// restarted it.
#[then("Redis was not restarted")]
async fn redis_was_not_restarted(world: &mut World) -> StepResult {
    let run = world.get_or_start_run().await?;
    let victim = last_victim(&run)?;
    if poll_has_restarted(&run, &victim).await? {
        return Err(Failure::violated(format!("{} was restarted", victim.pod))
            .pointing_to(world.stage.place_of_field("/livenessProbe")));
    }
    Ok(())
}

/// The time counts as for `Redis is ready within`. The limit follows from the probes and grace
/// period of each Redis that the last fault hit.
#[then("Redis is ready within the time that its probes and grace period allow")]
async fn redis_is_ready_in_its_own_time(world: &mut World) -> StepResult {
    world.require_earlier_change();
    let mut limit =
        world.stage.start_timeout()? + world.stage.redis_grace_period()? + RESTART_BACKOFF;
    if world.engine.run.is_some() {
        let run = run_with_updated_records(world).await?;

        // Each Redis pod that the fault hit gets the whole time. The fault may have hit Sentinel
        // pods too, so the count is capped at the number of Redis pods.
        let pods_hit = run.observation().faults.last().map_or(1, |fault| fault.pods.len());
        let are_sentinels = false;
        let redis_pod_count = run.deployment.expected_pods(are_sentinels);
        let restart_count = pods_hit.min(redis_pod_count).max(1);
        limit *= u32::try_from(restart_count).unwrap_or(1);

        // A Redis that is still frozen comes back only after its liveness probe has failed.
        if run.lasting.any() {
            limit += probe_limit(world, "livenessProbe")?.map_or_default(with_margin);
        }
    }
    check_ready_within_limit_from(world, limit, "the probes and grace period of its manifests")
        .await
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
        assert!(is_ready_endpoint(&[slice("redis", true)], "redis", &address));
        assert!(
            !is_ready_endpoint(&[slice("redis", false)], "redis", &address)
                && !is_ready_endpoint(&[slice("other", true)], "redis", &address)
        );
        assert!(!is_ready_endpoint(&[], "redis", &address));
    }
}
