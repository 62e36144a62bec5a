//! Waits for controllers to replace pods, and explains a rollout that does not finish.
//!
//! A member answers if it replied to the poll.

use super::{SurvivalPlan, SurvivalRun, logs};
use crate::{
    Result,
    deadline::{Timeouts, WaitProgress},
    deployment::LiveDeployment,
};
use redis_conformance_base::wait::Poll;
use redis_conformance_observation::view::{HealthView, Member, MemberState};

/// A rollout that does not finish.
pub(crate) struct StuckRollout {
    pub(crate) reason: String,
    /// No old pod was stopped.
    pub(crate) all_old_pods_serve: bool,
    /// No node of this cluster can take the new pod.
    pub(crate) lacks_node: bool,
}

/// Waits until the `old_members` are gone. Returns `None` if they are, and otherwise how the
/// rollout is stuck. `is_in_rollout` selects the old and new members of their workloads.
pub(crate) async fn await_end(
    run: &SurvivalRun,
    old_members: &[Member],
    is_in_rollout: impl Fn(&Member) -> bool,
) -> Result<Option<StuckRollout>> {
    let mut progress = run.new_wait_progress();

    run.watch(async |view| {
        progress.record(view);
        let (remaining_old, new_members): (Vec<&Member>, Vec<&Member>) = view
            .members
            .iter()
            .filter(|member| is_in_rollout(member))
            .partition(|member| old_members.iter().any(|old| old.uid == member.uid));
        if remaining_old.is_empty() {
            return Ok(Poll::Ready(None));
        }

        let serving_count = remaining_old.iter().filter(|member| !member.terminating).count();
        let all_old_pods_serve = serving_count == old_members.len();
        let is_stopping_a_pod = serving_count < remaining_old.len();
        // The deadline moves on whenever a pod makes progress.
        let until_ms = progress.last_milestone_ms + run.timeouts.pod_replacement_ms();

        let mut reason = if all_old_pods_serve {
            multi_attach_warning(&run.plan, &run.deployment, &new_members).await?
        } else {
            None
        };
        if reason.is_none() && !is_stopping_a_pod {
            reason = describe_late_member(&run.timeouts, &new_members, &progress, view);
        }
        if reason.is_none() && view.at_ms > until_ms {
            reason = Some(format!("{} is not replaced: {view}", remaining_old[0].pod));
        }
        if let Some(reason) = reason {
            let lacks_node = new_members
                .iter()
                .any(|member| matches!(member.state, MemberState::Unschedulable(_)));
            return Ok(Poll::Ready(Some(StuckRollout { reason, all_old_pods_serve, lacks_node })));
        }

        // Polls slow down while this text stays the same. The counts keep them frequent while
        // an old and a new Redis may both answer.
        let started_count = new_members.iter().filter(|member| !member.ip.is_empty()).count();
        let awaited = format!(
            "the rollout to replace {} more pods ({started_count} new)",
            remaining_old.len()
        );
        Ok(run.keep_waiting(awaited, until_ms))
    })
    .await
}

/// Returns Kubernetes' warning that a volume is attached to another node, if there is one and a
/// new member does not answer.
async fn multi_attach_warning(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    new_members: &[&Member],
) -> Result<Option<String>> {
    // The warnings are read later than the view. So they count only once the view shows the
    // new pod on its node.
    let is_unscheduled = new_members.iter().any(|member| member.state == MemberState::Unscheduled);
    if is_unscheduled || new_members.iter().all(|member| member.answers()) {
        return Ok(None);
    }

    let mut messages =
        logs::warnings(plan, deployment).await?.into_iter().map(|warning| warning.message);
    Ok(messages.find(|message| message.contains("Multi-Attach")))
}

/// Describes the first new member that is past its deadline and is not ready or does not
/// answer. `None` if there is none.
fn describe_late_member(
    timeouts: &Timeouts,
    new_members: &[&Member],
    progress: &WaitProgress,
    view: &HealthView,
) -> Option<String> {
    let late = new_members
        .iter()
        .filter(|member| !member.answers() || !member.ready)
        .find(|member| progress.member_deadline(member, timeouts) < view.at_ms)?;
    Some(if late.answers() { format!("{} is not ready", late.pod) } else { late.to_string() })
}
