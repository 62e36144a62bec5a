//! Waits for controllers to replace pods, and explains a rollout that does not finish.

use super::SurvivalRun;
use crate::{
    base::wait::Poll,
    survival::{
        Result,
        deadline::WaitProgress,
        view::{HealthView, Member, MemberState},
    },
};

/// A rollout that does not finish.
pub(in crate::survival) struct StuckRollout {
    pub(in crate::survival) reason: String,
    /// No old pod was stopped.
    pub(in crate::survival) all_old_pods_serve: bool,
    /// No node of this cluster can take the new pod.
    pub(in crate::survival) lacks_node: bool,
}

impl SurvivalRun {
    /// Waits until the `old` members are gone, and returns `None` if they are. `is_in_rollout`
    /// selects the old and new members of their workloads.
    pub(in crate::survival) async fn await_rollout(
        &self,
        old: &[Member],
        is_in_rollout: impl Fn(&Member) -> bool,
    ) -> Result<Option<StuckRollout>> {
        let mut progress = self.progress();

        self.watch(async |view| {
            progress.record(view);
            let (remaining, new): (Vec<&Member>, Vec<&Member>) = view
                .members
                .iter()
                .filter(|member| is_in_rollout(member))
                .partition(|member| old.iter().any(|old| old.uid == member.uid));
            if remaining.is_empty() {
                return Ok(Poll::Ready(None));
            }

            let serving = remaining.iter().filter(|member| !member.terminating).count();
            let all_serve = serving == old.len();
            let is_stopping_a_pod = serving < remaining.len();
            let until_ms = progress.advanced_ms + self.timeouts.start();

            let mut reason = if all_serve { self.multi_attach_warning(&new).await? } else { None };
            if reason.is_none() && !is_stopping_a_pod {
                reason = self.describe_late_member(&new, &progress, view);
            }
            if reason.is_none() && view.at_ms > until_ms {
                reason = Some(format!("{} is not replaced: {view}", remaining[0].pod));
            }
            if let Some(reason) = reason {
                let lacks_node =
                    new.iter().any(|member| matches!(member.state, MemberState::Unschedulable(_)));
                return Ok(Poll::Ready(Some(StuckRollout {
                    reason,
                    all_old_pods_serve: all_serve,
                    lacks_node,
                })));
            }

            // Polls slow down while this text stays the same. The counts keep them frequent while
            // an old and a new Redis may both answer.
            let started = new.iter().filter(|member| !member.ip.is_empty()).count();
            let awaited =
                format!("the rollout to replace {} more pods ({started} new)", remaining.len());
            Ok(self.awaiting(awaited, until_ms))
        })
        .await
    }

    /// Returns Kubernetes' warning that a volume is attached to another node, if there is one and a
    /// new member does not answer.
    async fn multi_attach_warning(&self, new: &[&Member]) -> Result<Option<String>> {
        // The warnings are newer than the view, which must already show the pod on its node.
        let is_unscheduled = new.iter().any(|member| member.state == MemberState::Unscheduled);
        if is_unscheduled || new.iter().all(|member| member.answers()) {
            return Ok(None);
        }

        let mut messages = self.warnings().await?.into_iter().map(|warning| warning.message);
        Ok(messages.find(|message| message.contains("Multi-Attach")))
    }

    /// Describes the first new member that is past its deadline and is not ready or does not
    /// answer. `None` if there is none.
    fn describe_late_member(
        &self,
        new: &[&Member],
        progress: &WaitProgress,
        view: &HealthView,
    ) -> Option<String> {
        let late = new
            .iter()
            .filter(|member| !member.answers() || !member.ready)
            .find(|member| progress.member_deadline(member, &self.timeouts) < view.at_ms)?;
        Some(if late.answers() { format!("{} is not ready", late.pod) } else { late.to_string() })
    }
}
