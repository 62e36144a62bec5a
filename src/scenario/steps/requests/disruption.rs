//! Requests and faults: a request that is one, and a bound on an answer that follows one.

use super::{
    answer::{Answer, Status},
    send::{Action, Call, Request},
};
use crate::scenario::steps::{
    Failure, Step, World,
    faults::{Downtime, milder, watch},
    words::{Addressee, Check, Comparison},
};
use cucumber::gherkin::StepType;
use std::time::Duration;

/// The commands before which the run prepares as for a fault. What any command did is found by
/// watching.
const DISRUPTIVE: &str = "CLIENT|KILL CLIENT|PAUSE CLUSTER|FAILOVER DEBUG|RESTART DEBUG|SEGFAULT \
                          DEBUG|SLEEP FAILOVER REPLICAOF SENTINEL|FAILOVER SHUTDOWN SLAVEOF";
/// The exit code of a command whose container has ended.
const KILLED: i32 = 137;

/// Whether the request is sent for its effect on the deployment. `check` is the next step, if that
/// checks its answer.
pub(super) fn is_operation(world: &World, action: &Action, check: Option<&Check>) -> bool {
    let is_when = world
        .stage
        .case
        .scenario
        .steps
        .with_roles()
        .nth(world.step)
        .is_some_and(|(_, role)| role == StepType::When);
    let is_program = match action {
        Action::Redis(request) => {
            return is_when && request.command.is(DISRUPTIVE) && !request.keeps_name;
        }
        Action::Shell { .. } => true,
        Action::Fixed(leg, _) => matches!(leg.call, Call::Local(_) | Call::Job(_)),
        Action::Reading { .. } => false,
    };
    let has_later_steps = world.step + 2 < world.stage.case.scenario.steps.len();
    let is_question = check
        .is_some_and(|check| !matches!(check.comparison, Comparison::Success) || !has_later_steps);
    is_when && is_program && !is_question
}

/// Whether the request has no answer because it ended its receiver, as `SHUTDOWN` does.
pub(super) async fn has_ended_redis(world: &mut World, answer: &Answer) -> Step<bool> {
    if !matches!(answer.status, Status::NoAnswer | Status::Exit(KILLED))
        || world.engine.run.is_none()
    {
        return Ok(false);
    }

    Ok(watch::updated_run(world).await?.tracker.borrow().is_disturbed())
}

/// How long the receiver of this request was certainly down.
fn downtime_of(world: &World, request: &Request, downtime: &Downtime) -> Duration {
    let is_single =
        world.engine.run.as_ref().is_some_and(|run| {
            run.plan.roles.servers().count() == 1 && run.expected_pods(false) == 1
        });
    let to = match &request.action {
        Action::Redis(request) => &request.to,
        Action::Shell { to, .. } => to,
        Action::Fixed(_, workloads) => {
            return workloads
                .iter()
                .map(|key| downtime.of_workloads.get(key).copied().unwrap_or_default())
                .min()
                .unwrap_or_default();
        }
        Action::Reading { .. } => return Duration::ZERO,
    };
    match to {
        Addressee::Master | Addressee::EachMaster | Addressee::EachRedis => downtime.of_master,
        Addressee::Service(_) | Addressee::Named(_) if is_single => downtime.of_master,
        _ => Duration::ZERO,
    }
}

/// Holds the limit of `within` against an outage that the repeated request did not see, and the
/// time that it `took` itself.
pub(super) fn count_downtime(
    world: &mut World,
    request: &Request,
    downtime: &Downtime,
    took: Duration,
    limit: Duration,
) -> Step {
    // A later request may be about something else, such as the expiry of a new key.
    let follows_the_fault = world.step == downtime.step + 2;
    let down = downtime_of(world, request, downtime);
    if follows_the_fault && !down.is_zero() && down + took > limit {
        let seen = format!("the check held only after {:.1} s", (down + took).as_secs_f64());
        return Err(Failure::late(format!(
            "{seen}, with the outage of {:.1} s that the step before the request caused",
            down.as_secs_f64()
        ))
        .titled(&format!(
            "the answer comes too late after an outage of {:.1} s",
            down.as_secs_f64()
        )));
    }

    if !downtime.longest().is_zero() && downtime.longest() + took > limit {
        let reason = format!(
            "`within` counted from the request, and left out an outage of up to {:.1} s",
            downtime.longest().as_secs_f64()
        );
        milder::qualify(world, "not counting the restart", reason);
    }
    Ok(())
}
