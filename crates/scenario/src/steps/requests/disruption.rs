//! Handles the two cases in which a scenario's request, such as a Redis command, has to do with a
//! fault.
//!
//! 1. The request is itself a fault, as `SHUTDOWN` is. Such a request is called an *operation*.
//! 2. The request follows a fault, and the next step checks its answer with a time limit, as in
//!    `within 10 seconds`. The outage that the fault caused then counts towards that limit.

use super::{
    answer::{AnswerStatus, RequestAnswer},
    send::{RequestAction, RequestCall, StepRequest},
};
use crate::steps::{
    Failure, StepResult, World,
    faults::{Downtime, fault_caveats, watch},
    words::{Addressee, CheckComparison, StepCheck},
};
use cucumber::gherkin::StepType;
use std::time::Duration;

/// The Redis commands that are treated as operations. Spaces separate them, and `|` precedes a
/// subcommand.
///
/// The list only decides whether the run prepares for a fault before it sends the command. What a
/// command really does, listed or not, is found by watching the deployment.
const DISRUPTIVE_COMMANDS: &str = "CLIENT|KILL CLIENT|PAUSE CLUSTER|FAILOVER DEBUG|RESTART DEBUG|SEGFAULT \
                          DEBUG|SLEEP FAILOVER REPLICAOF SENTINEL|FAILOVER SHUTDOWN SLAVEOF";
/// The exit code of a shell command that was killed because its container ended.
const KILLED_EXIT_CODE: i32 = 137;

/// Whether the request is sent for its effect on the deployment, not for its answer. `check` is the
/// next step, if that checks the answer.
pub(super) fn is_operation(
    world: &World,
    action: &RequestAction,
    check: Option<&StepCheck>,
) -> bool {
    let steps = &world.stage.case.scenario.steps;
    let is_when_step =
        matches!(steps.with_roles().nth(world.step_index), Some((_, StepType::When)));
    if !is_when_step {
        return false;
    }

    match action {
        RequestAction::Redis(request) => {
            request.command.is_one_of(DISRUPTIVE_COMMANDS) && !request.expects_refusal
        }
        RequestAction::Shell { .. } => program_runs_for_effect(world, check),
        RequestAction::Prepared(leg, _) => {
            let runs_program = matches!(leg.call, RequestCall::Local(_) | RequestCall::Job(_));
            runs_program && program_runs_for_effect(world, check)
        }
        RequestAction::Reading { .. } => false,
    }
}

/// Whether the script or the Job of the current step is run for its effect. That is so if no step
/// checks its answer, or if the scenario only checks that it is a success and then goes on to other
/// steps.
fn program_runs_for_effect(world: &World, check: Option<&StepCheck>) -> bool {
    let Some(check) = check else { return true };

    let check_index = world.step_index + 1;
    let has_steps_after_check = check_index + 1 < world.stage.case.scenario.steps.len();
    matches!(check.comparison, CheckComparison::Success) && has_steps_after_check
}

/// Whether the request has no answer because it ended its receiver, as `SHUTDOWN` does.
pub(super) async fn has_ended_redis(world: &mut World, answer: &RequestAnswer) -> StepResult<bool> {
    let was_cut_off =
        matches!(answer.status, AnswerStatus::NoAnswer | AnswerStatus::Exit(KILLED_EXIT_CODE));
    let is_redis_watched = world.engine.run.is_some();
    if !was_cut_off || !is_redis_watched {
        return Ok(false);
    }

    // The records must be brought up to date first, so that they show the effect of this request.
    let run = watch::run_with_updated_records(world).await?;
    Ok(run.faults.is_disturbed())
}

/// Returns how long the receiver of this request was certainly down. `downtime` covers only the
/// master and the applications, so the result is zero for any other receiver, such as a replica.
fn receiver_downtime(world: &World, request: &StepRequest, downtime: &Downtime) -> Duration {
    let addressee = match &request.action {
        RequestAction::Redis(request) => &request.addressee,
        RequestAction::Shell { to: addressee, .. } => addressee,
        // Any of these workloads can answer, so the shortest outage counts.
        RequestAction::Prepared(_, workloads) => {
            let outages = workloads
                .iter()
                .map(|workload| downtime.workloads.get(workload).copied().unwrap_or_default());
            return outages.min().unwrap_or_default();
        }
        RequestAction::Reading { .. } => return Duration::ZERO,
    };

    match addressee {
        Addressee::Master | Addressee::EachMaster | Addressee::EachRedis => {
            downtime.master_at_least
        }
        // With only one Redis, any Service or name leads to the master.
        Addressee::Service(_) | Addressee::Named(_) if has_single_redis(world) => {
            downtime.master_at_least
        }
        _ => Duration::ZERO,
    }
}

fn has_single_redis(world: &World) -> bool {
    let Some(run) = &world.engine.run else { return false };
    let are_sentinels = false;
    let redis_pods = run.deployment.expected_pods(are_sentinels);
    run.plan.roles.servers().count() == 1 && redis_pods == 1
}

/// Counts an outage that was over before the request towards the `limit` of `within`.
/// `time_to_pass` is how long the request was repeated until its check held.
///
/// For example, a restart takes 8 seconds, and the check holds 3 seconds later. That is too late
/// for `within 10 seconds`.
///
/// Fails if the receiver's own outage breaks the limit. If only another outage does, the step
/// passes, and the report gets a caveat that says what was not counted.
pub(super) fn count_downtime(
    world: &mut World,
    request: &StepRequest,
    downtime: &Downtime,
    time_to_pass: Duration,
    limit: Duration,
) -> StepResult {
    // The outage counts only if the request comes directly after the fault. A later request may be
    // about something else, such as the expiry of a new key. The current step is the check, which
    // comes directly after the request.
    let request_index = downtime.step + 1;
    let follows_the_fault = world.step_index == request_index + 1;
    let receiver_outage = receiver_downtime(world, request, downtime);
    if follows_the_fault && breaks_limit(receiver_outage, time_to_pass, limit) {
        let seconds = receiver_outage.as_secs_f64();
        let delay = format!(
            "the check held only after {:.1} s",
            (receiver_outage + time_to_pass).as_secs_f64()
        );
        let message = format!(
            "{delay}, with the outage of {seconds:.1} s that the step before the request caused"
        );
        return Err(Failure::late(message)
            .titled(&format!("the answer comes too late after an outage of {seconds:.1} s")));
    }

    let longest_outage = downtime.longest();
    if breaks_limit(longest_outage, time_to_pass, limit) {
        let reason = format!(
            "`within` counted from the request, and left out an outage of up to {:.1} s",
            longest_outage.as_secs_f64()
        );
        fault_caveats::add_caveat(world, "not counting the restart", reason);
    }
    Ok(())
}

fn breaks_limit(outage: Duration, time_to_pass: Duration, limit: Duration) -> bool {
    !outage.is_zero() && outage + time_to_pass > limit
}
