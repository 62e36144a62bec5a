//! Steps that restart Redis by a rollout, and check that the old and the new Redis never served at
//! the same time.
//!
//! The [`SurvivalRun`] injects the rollout and polls the deployment. Its `observation` keeps the
//! views and the logs. In the docs of a step, a sentence with "Fix …:" is the advice that users get
//! if the step fails.

use crate::steps::{
    Failure, StepResult, World, faults::watch::run_with_updated_records, survival::inject_event,
};
use cucumber::{then, when};
use redis_conformance_base::assumption::VerdictTopic;
use redis_conformance_observation::events::Event;
use redis_conformance_plan::spec::declare;
use redis_conformance_rules::logs;
use redis_conformance_survival::run::{SurvivalRun, event};

declare!(redis_is_rolled_out: InjectsFault);
/// Restarts Redis as `kubectl rollout restart` does, and waits until only new pods run.
#[when("Redis is rolled out")]
async fn redis_is_rolled_out(world: &mut World) -> StepResult {
    // Wait until the servers know each other. The verdict depends on how Redis behaves when it is
    // asked to stop.
    world.await_steady_run().await?;
    world.stage.assumptions.mark_topic(VerdictTopic::Stop);
    let injection_result = inject_event(world, Event::Rollout).await;

    // A stuck rollout is reported before any failure of the injection.
    let stuck_reason = world.get_or_start_run().await?.observation().stuck_rollout.clone();
    if let Some(reason) = stuck_reason {
        let strategy_place = world.stage.redis_object()?.place_of("/spec/strategy");
        let message = format!("the rollout does not finish: {reason}");
        return Err(Failure::violated_at(strategy_place, message)
            .titled("the rollout of Redis does not finish"));
    }
    injection_result?;

    let timeout = None;
    world.await_redis_ready(timeout).await
}

/// Fails if two Redis answered one poll, or their logs overlap. With `logfile` or
/// `loglevel warning`, a short overlap can be missed. Fix with a rolling update: Set
/// `strategy.type` to `Recreate`. Unsafe fix with several pods, without failover: Set
/// `replicas: 1`.
#[then("no two Redis served at the same time")]
async fn never_did_two_redis_serve(world: &mut World) -> StepResult {
    let run = run_with_updated_records(world).await?;
    if !run.has_faults() {
        return Err(Failure::broken("no earlier step rolled Redis out"));
    }
    event::collect_evidence(&run).await?;

    let Some(evidence) = find_overlap(&run) else { return Ok(()) };
    let strategy_place = world.stage.redis_object()?.place_of("/spec/strategy");
    Err(Failure::violated_at(strategy_place, format!("two Redis served at once: {evidence}"))
        .titled("two Redis served at once during the rollout"))
}

/// Returns the evidence that two Redis served at the same time, from the polls or from their logs.
fn find_overlap(run: &SurvivalRun) -> Option<String> {
    let observation = run.observation();
    if let Some(view) = observation.views.iter().find(|view| view.redis().count() > 1) {
        return Some(view.to_string());
    }

    // Polls miss an overlap that is short, or during which one Redis answers late.
    let container = &run.plan.redis.server.id.name;
    let [old_log, new_log] =
        logs::overlap(observation.logs.iter().filter(|log| log.container == *container))?;
    Some(format!(
        "their logs show that {} accepted connections before {} stopped",
        new_log.pod, old_log.pod
    ))
}
