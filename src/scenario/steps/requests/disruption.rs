//! Handles the cases in which a scenario's request, such as a Redis command, meets a fault.
//!
//! A request such as `SHUTDOWN` is itself a fault, here called an "operation". And if a request
//! follows a fault, the outage counts towards the time limit that the check sets for its answer
//! with `within`.

use super::{
    answer::{AnswerStatus, RequestAnswer},
    send::{RequestAction, RequestCall, StepRequest},
};
use crate::scenario::steps::{
    Failure, StepResult, World,
    faults::{Downtime, fault_caveats, watch},
    words::{Addressee, CheckComparison, StepCheck},
};
use cucumber::gherkin::StepType;
use std::time::Duration;

/// The Redis commands for which the run prepares as it does for a fault. Spaces separate them, and
/// `|` precedes a subcommand. The actual effect of a command, listed or not, is found by watching
/// the deployment.
const DISRUPTIVE_COMMANDS: &str = "CLIENT|KILL CLIENT|PAUSE CLUSTER|FAILOVER DEBUG|RESTART DEBUG|SEGFAULT \
                          DEBUG|SLEEP FAILOVER REPLICAOF SENTINEL|FAILOVER SHUTDOWN SLAVEOF";
/// The exit code of a command whose container has ended.
const KILLED_EXIT_CODE: i32 = 137;

/// Whether the request is sent for its effect on the deployment, not for its answer. `check` is the
/// next step, if that checks the answer.
pub(super) fn is_operation(
    world: &World,
    action: &RequestAction,
    check: Option<&StepCheck>,
) -> bool {
    let steps = &world.stage.case.scenario.steps;
    let is_when = matches!(steps.with_roles().nth(world.step_index), Some((_, StepType::When)));
    if !is_when {
        return false;
    }

    let runs_program = match action {
        RequestAction::Redis(request) => {
            return request.command.is_one_of(DISRUPTIVE_COMMANDS) && !request.expects_refusal;
        }
        RequestAction::Shell { .. } => true,
        RequestAction::Fixed(fixed, _) => {
            matches!(fixed.call, RequestCall::Local(_) | RequestCall::Job(_))
        }
        RequestAction::Reading { .. } => false,
    };

    // A program runs for its effect if the scenario only checks its success, and then goes on.
    let has_steps_after_check = world.step_index + 2 < steps.len();
    let runs_for_effect = match check {
        Some(check) => {
            matches!(check.comparison, CheckComparison::Success) && has_steps_after_check
        }
        None => true,
    };
    runs_program && runs_for_effect
}

/// Whether the request has no answer because it ended its receiver, as `SHUTDOWN` does.
pub(super) async fn has_ended_redis(world: &mut World, answer: &RequestAnswer) -> StepResult<bool> {
    let was_cut_off =
        matches!(answer.status, AnswerStatus::NoAnswer | AnswerStatus::Exit(KILLED_EXIT_CODE));
    if !was_cut_off || world.engine.run.is_none() {
        return Ok(false);
    }

    Ok(watch::run_with_updated_records(world).await?.tracker.borrow().is_disturbed())
}

/// Returns how long the receiver of this request was certainly down.
fn receiver_downtime(world: &World, request: &StepRequest, downtime: &Downtime) -> Duration {
    let addressee = match &request.action {
        RequestAction::Redis(request) => &request.addressee,
        RequestAction::Shell { to: addressee, .. } => addressee,
        // Any of these workloads can answer, so the shortest outage counts.
        RequestAction::Fixed(_, workloads) => {
            let outages = workloads
                .iter()
                .map(|workload| downtime.workloads.get(workload).copied().unwrap_or_default());
            return outages.min().unwrap_or_default();
        }
        RequestAction::Reading { .. } => return Duration::ZERO,
    };

    match addressee {
        Addressee::Master | Addressee::EachMaster | Addressee::EachRedis => downtime.master,
        Addressee::Service(_) | Addressee::Named(_) if has_single_redis(world) => downtime.master,
        _ => Duration::ZERO,
    }
}

fn has_single_redis(world: &World) -> bool {
    let Some(run) = &world.engine.run else { return false };
    let count_sentinels = false;
    run.plan.roles.servers().count() == 1 && run.expected_pods(count_sentinels) == 1
}

/// Counts an outage that was over before the request towards the `limit` of `within`. `took` is
/// the time for which the request was repeated.
///
/// Fails if the receiver's own outage breaks the limit. Any other outage only adds a caveat.
pub(super) fn count_downtime(
    world: &mut World,
    request: &StepRequest,
    downtime: &Downtime,
    took: Duration,
    limit: Duration,
) -> StepResult {
    // The steps must be the fault, the request and this check. A later request may be about
    // something else, such as the expiry of a new key.
    let follows_the_fault = world.step_index == downtime.step + 2;
    let outage = receiver_downtime(world, request, downtime);
    if follows_the_fault && breaks_limit(outage, took, limit) {
        let seconds = outage.as_secs_f64();
        let delay = format!("the check held only after {:.1} s", (outage + took).as_secs_f64());
        let message = format!(
            "{delay}, with the outage of {seconds:.1} s that the step before the request caused"
        );
        return Err(Failure::late(message)
            .titled(&format!("the answer comes too late after an outage of {seconds:.1} s")));
    }

    let longest_outage = downtime.longest();
    if breaks_limit(longest_outage, took, limit) {
        let reason = format!(
            "`within` counted from the request, and left out an outage of up to {:.1} s",
            longest_outage.as_secs_f64()
        );
        fault_caveats::add_caveat(world, "not counting the restart", reason);
    }
    Ok(())
}

fn breaks_limit(outage: Duration, took: Duration, limit: Duration) -> bool {
    !outage.is_zero() && outage + took > limit
}
