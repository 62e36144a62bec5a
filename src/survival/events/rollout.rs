//! The event `rollout`.

use super::{Destroys, Needs, Spec};
use crate::{
    fault::{self, Deletion},
    survival::{Result, run::Run, view::Member},
    wait::Poll,
};

pub(super) const SPEC: Spec = Spec {
    name: "rollout",
    help: "The workload is restarted, as by `kubectl rollout restart`.",
    compose: None,
    needs: Needs::Any,
    destroys: Destroys::Pod,
    graceful: true,
    disruptive: false,
    inject: |run| Box::pin(inject(run)),
};

async fn inject(run: &Run) -> Result {
    let workload = &run.plan.redis.server.id.workload;
    if !matches!(workload.kind.as_str(), "Deployment" | "StatefulSet" | "DaemonSet") {
        run.skip(format!("a {} has no rollout", workload.kind));
        return Ok(());
    }
    let is_own = |member: &Member| run.deployment.servers[0].runs(member);
    let old: Vec<Member> = run.view().members.into_iter().filter(is_own).collect();
    run.begin_fault(&old, "is replaced by a rollout");
    // A pod with a blocked sidecar never becomes ready, so its controller would not go on either.
    if fault::restart_workload(run.target(), workload).await? || old.iter().any(|member| member.blocked_sidecar.is_some()) {
        for pod in old.chunks(1).rev() {
            run.delete(pod, Deletion::InOrder).await?;
            if !run.recover(0).await? {
                break;
            }
        }
        return Ok(());
    }
    let mut progress = run.progress();
    run.watch(async |view| {
        progress.record(view);
        let (left, new): (Vec<&Member>, Vec<_>) =
            view.members.iter().filter(|member| is_own(member)).partition(|member| old.iter().any(|old| old.uid == member.uid));
        if left.is_empty() {
            return Ok(Poll::Ready(()));
        }
        let all_serve = left.iter().filter(|member| !member.terminating).count() == old.len();
        let warnings = if all_serve && new.iter().any(|member| !member.answers()) { run.warnings().await? } else { Vec::new() };
        let until = progress.advanced_ms + run.timeouts.start();
        let is_moving = left.iter().any(|member| member.terminating);
        let stuck =
            new.iter().find(|member| !is_moving && !member.answers() && progress.member_deadline(member, &run.timeouts) < view.at_ms);
        let reason = match (warnings.into_iter().find(|warning| warning.message.contains("Multi-Attach")), stuck) {
            (Some(warning), _) => warning.message,
            (None, Some(member)) => member.to_string(),
            (None, None) if view.at_ms > until => format!("{} is not replaced: {view}", left[0].pod),
            (None, None) => return Ok(run.awaiting(format!("the rollout to replace {} more pods", left.len()), until)),
        };
        if all_serve {
            run.skip("the rollout does not finish, and the old pods keep serving".into());
        }
        run.observation.borrow_mut().stuck_rollout = Some(reason);
        Ok(Poll::Ready(()))
    })
    .await
}
