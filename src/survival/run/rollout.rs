//! Waits for controllers to replace pods.

use super::Run;
use crate::{
    base::wait::Poll,
    survival::{
        Result,
        view::{Member, State},
    },
};

/// A rollout that does not finish.
pub(in crate::survival) struct Stuck {
    pub(in crate::survival) reason: String,
    /// No old pod was stopped.
    pub(in crate::survival) all_serve: bool,
    /// No node of this cluster can take the new pod.
    pub(in crate::survival) lacks_node: bool,
}

impl Run {
    /// Waits until the `old` members are gone. `is_own` selects the members of their workloads.
    pub(in crate::survival) async fn await_rollout(
        &self,
        old: &[Member],
        is_own: impl Fn(&Member) -> bool,
    ) -> Result<Option<Stuck>> {
        let mut progress = self.progress();
        self.watch(async |view| {
            progress.record(view);
            let (left, new): (Vec<&Member>, Vec<_>) = view
                .members
                .iter()
                .filter(|member| is_own(member))
                .partition(|member| old.iter().any(|old| old.uid == member.uid));
            if left.is_empty() {
                return Ok(Poll::Ready(None));
            }
            let all_serve = left.iter().filter(|member| !member.terminating).count() == old.len();
            // The warnings are newer than the view, which must already show the pod on its node.
            let is_placed = new.iter().all(|member| member.state != State::Unscheduled);
            let is_waiting = all_serve && is_placed && new.iter().any(|member| !member.answers());
            let warnings = if is_waiting { self.warnings().await? } else { Vec::new() };
            let until = progress.advanced_ms + self.timeouts.start();
            let is_moving = left.iter().any(|member| member.terminating);
            let is_late =
                |member: &&&Member| progress.member_deadline(member, &self.timeouts) < view.at_ms;
            let stuck = new
                .iter()
                .filter(|member| !(is_moving || member.answers() && member.ready))
                .find(is_late);
            let reason = match (
                warnings.into_iter().find(|warning| warning.message.contains("Multi-Attach")),
                stuck,
            ) {
                (Some(warning), _) => warning.message,
                (None, Some(member)) if member.answers() => format!("{} is not ready", member.pod),
                (None, Some(member)) => member.to_string(),
                (None, None) if view.at_ms > until => {
                    format!("{} is not replaced: {view}", left[0].pod)
                }
                (None, None) => {
                    // A new text keeps the polls frequent while an old and a new Redis may both
                    // answer.
                    let started = new.iter().filter(|member| !member.ip.is_empty()).count();
                    return Ok(self.awaiting(
                        format!("the rollout to replace {} more pods ({started} new)", left.len()),
                        until,
                    ));
                }
            };
            Ok(Poll::Ready(Some(Stuck {
                reason,
                all_serve,
                lacks_node: new
                    .iter()
                    .any(|member| matches!(member.state, State::Unschedulable(_))),
            })))
        })
        .await
    }
}
