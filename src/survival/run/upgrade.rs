//! Moves a run to other manifests and back. Each version has a `Run` of its own; the data and the
//! clients pass from one to the next.

use super::{Plan, Run, apply::Update, group, open_logins};
use crate::{
    base::wait::Poll,
    manifest::{ImageRef, Readable},
    survival::{
        Error, Result,
        deadline::Progress,
        fault::Deletion,
        observation::{Observation, Settling, Upgrade},
        result::Rollback,
        view::{Member, Problem, ProblemKind},
    },
};
use serde_json::json;
use std::collections::BTreeSet;

impl Run {
    /// Rolls the plan out while clients write. Unless the API server refuses it,
    /// [`Self::successor`] then has the run that goes on.
    pub(in crate::survival) async fn upgrade(&self, mut plan: Plan) -> Result {
        let update = self.apply(&mut plan).await?;
        let mut upgrade = Upgrade {
            refused: update.refused.clone(),
            restarted: update.restarted.clone(),
            with_old_password: update.with_old_password.clone(),
            ..Upgrade::default()
        };
        if update.replaced.is_empty() {
            self.observation.borrow_mut().upgrade = Some(upgrade);
            self.skip("the API server refuses the update".into());
            return Ok(());
        }
        needs_no_real_image(&self.plan, &plan)?;
        let mut next = self.replace_pods(plan, &update).await?;
        let mut after = next.observation.get_mut().before.clone();
        if after.problems.is_empty() {
            next.await_new_jobs(&self.plan).await?;
        }
        next.observation.get_mut().before.problems =
            self.observation.borrow().before.problems.clone();
        if after.problems.is_empty() && next.masters(&after.view).iter().all(Option::is_some) {
            next.route.replace(Some(next.choose_route(&after.view).await?));
            after = next
                .settle(&mut next.progress(), next.steady_ms(), |problem| next.is_new(problem))
                .await?;
        }
        if after.problems.is_empty() {
            upgrade.open_logins = Box::pin(open_logins::find(&next, &after.view)).await?;
            let known = &self.observation.borrow().open_logins;
            upgrade.open_logins.retain(|new| {
                known.iter().all(|old| old.unanswered.is_some() || !old.is_like(new))
            });
        }
        let images = [&self.plan, &next.plan].map(Plan::image);
        let has_stand_in = self.plan.applied.stand_ins.contains(&images[0])
            || next.plan.applied.stand_ins.contains(&images[1]);
        let (left_out, own) = (next.left_out(), next.observation.take());
        let old = self.observation.take();
        let version = |observation: &Observation| {
            observation.shards.first().and_then(|shard| shard.version.clone())
        };
        upgrade.one_program = version(&own).filter(|new| {
            has_stand_in && images[0] != images[1] && version(&old).as_ref() == Some(new)
        });
        (upgrade.images, upgrade.shards) = (images, own.shards);
        let Observation { services, stuck_rollout, pulled, .. } = own;
        next.observation.replace(Observation {
            after: Some(after),
            upgrade: Some(upgrade),
            crashes: Vec::new(),
            services,
            stuck_rollout,
            pulled,
            left_out,
            ..old
        });
        next.logs = self.logs.take();
        next.next.replace(Some(self.plan.clone()));
        next.tracker.get_mut().injected = self.tracker.borrow().injected;
        self.successor.replace(Some(Box::new(next)));
        Ok(())
    }

    /// After an upgrade, applies the old manifests again and records what is left of the data,
    /// unless a tool would delete its claim.
    pub(crate) async fn roll_back(&self, claim_deletion: Option<String>) -> Result {
        if claim_deletion.is_some() {
            if let Some(upgrade) = &mut self.observation.borrow_mut().upgrade {
                upgrade.claim_deletion = claim_deletion;
            }
            return Ok(());
        }

        // Pods that a stuck rollout never replaced need no rollback.
        let is_stuck =
            self.view().members.iter().any(|member| self.deployment.outdated.contains(&member.uid));
        let Some(mut plan) =
            self.next.take().filter(|_| !is_stuck && self.observation.borrow().upgrade.is_some())
        else {
            return Ok(());
        };
        let views = self.observation.borrow().views.len();
        let update = self.apply(&mut plan).await?;
        let rollback = match update.refused.first().filter(|_| update.replaced.is_empty()) {
            Some(refused) => Rollback {
                lost: 0,
                failure: Some(format!(
                    "the API server refuses {}: {}",
                    refused.object, refused.reason
                )),
            },
            None => self.replace_pods(plan, &update).await?.read_after_rollback().await?,
        };
        let mut observation = self.observation.borrow_mut();
        observation.views.truncate(views);
        observation.upgrade.get_or_insert_default().rollback = Some(rollback);
        Ok(())
    }

    async fn read_after_rollback(&self) -> Result<Rollback> {
        let (settled, mut rollback) =
            (self.observation.borrow().before.clone(), Rollback::default());
        rollback.failure = settled.problems.first().map(|problem| problem.text.clone());
        for (index, master) in self
            .masters(&settled.view)
            .into_iter()
            .enumerate()
            .filter(|_| settled.problems.is_empty())
        {
            match master {
                Some(master) => rollback.lost += self.read_earlier(index, &master).await?.0.lost,
                None => rollback.failure = Some(format!("a master is missing: {}", settled.view)),
            }
        }
        Ok(rollback)
    }

    /// Waits for the pods of the applied plan, and returns its run with this run's shards. Its
    /// `before` is how they settled.
    async fn replace_pods(&self, plan: Plan, update: &Update) -> Result<Self> {
        if let Some(image) = plan.missing_image(&plan.redis.server.id) {
            return Err(Error::Untested(format!("the image {image} is not available")));
        }
        let is_replaced = |member: &Member| update.replaced.contains(&member.workload);
        let old: Vec<Member> = self.view().members.into_iter().filter(is_replaced).collect();
        // A StatefulSet does not replace a pod that is not ready; an administrator deletes it.
        let broken: Vec<Member> = old.iter().filter(|member| !member.ready).cloned().collect();
        for member in &broken {
            if self
                .target()
                .get(&self.deployment.key(member))
                .await?
                .is_some_and(|live| live["metadata"]["uid"] == member.uid.as_str())
            {
                self.target().delete(&self.deployment.key(member), None).await?;
            }
        }
        let deployment = self.deployment.successor(
            group::servers(&plan),
            old.iter().map(|member| member.uid.clone()).collect(),
        );
        let mut next = Self {
            began: self.began,
            heartbeat: self.heartbeat.clone(),
            ..Self::new(plan, deployment)
        };
        (next.timeouts.detection, next.timeouts.replication) =
            (self.timeouts.detection, self.timeouts.replication);
        next.expected.unready_replicas = self.expected.unready_replicas;
        let before = self.during(Box::pin(next.take_over(self, &old, update))).await?;
        next.expected.masters = Some(before.view.masters().count());
        next.find_shards(&before.view).await?;
        self.route.take();
        let found = next.shards.replace(self.shards.take());
        for shard in next
            .shards
            .get_mut()
            .iter_mut()
            .filter(|shard| found.iter().all(|new| new.monitor != shard.monitor))
        {
            shard.monitor = found.first().and_then(|new| new.monitor.clone());
        }
        // Until `before` is set, every pod counts as a replacement.
        next.masters(&before.view);
        next.writers.set(self.writers.get());
        next.chosen.set(self.chosen.get());
        next.observation.get_mut().before = before;
        Ok(next)
    }

    /// Waits until the `old` pods of the `previous` run are gone and the new ones have settled, or
    /// cannot.
    async fn take_over(
        &mut self,
        previous: &Self,
        old: &[Member],
        update: &Update,
    ) -> Result<Settling> {
        self.expect_pods().await?;
        let (began, outdated) = (self.deployment.now_ms(), self.deployment.outdated.clone());
        let is_of_new_pod = |problem: &Problem, run: &Self| {
            let is_old = run
                .view()
                .members
                .iter()
                .any(|member| member.pod == problem.pod && outdated.contains(&member.uid));
            problem.kind.is_of_a_pod() && !is_old && previous.is_new(problem)
        };
        for member in old.iter().rev() {
            let live = self
                .target()
                .get(&previous.deployment.server(member)?.role.id.workload)
                .await?
                .unwrap_or_default();
            // The controller of a pod with a blocked sidecar would wait for it for ever.
            let is_manual = if self.plan.resource().is_some() {
                update.restarted.contains(&member.workload)
            } else {
                live["spec"]["updateStrategy"]["type"] == "OnDelete"
            } || member.blocked_sidecar.is_some();
            if is_manual && self.poll().await?.members.iter().any(|now| now.uid == member.uid) {
                self.delete(std::slice::from_ref(member), Deletion::InOrder).await?;
                let settled = self
                    .settle(&mut self.progress(), 0, |problem| is_of_new_pod(problem, self))
                    .await?;
                if !settled.problems.is_empty() {
                    return Ok(settled);
                }
            }
        }
        let mut left = self.poll().await?.members;
        left.retain(|member| outdated.contains(&member.uid));
        if let Some(stuck) =
            self.await_rollout(&left, |member| update.replaced.contains(&member.workload)).await?
        {
            let view = self.view();
            left.retain(|member| view.members.iter().any(|now| now.uid == member.uid));
            if !stuck.reason.contains("Multi-Attach") {
                let mut problems = view.problems(&self.expected);
                problems.retain(|problem| is_of_new_pod(problem, self));
                if problems.is_empty() {
                    problems
                        .extend(left.first().map(|member| {
                            Problem::of(ProblemKind::NotReady, member, stuck.reason)
                        }));
                }
                return Ok(Settling { waited_ms: view.at_ms - began, view, problems });
            }
            self.observation.get_mut().stuck_rollout = Some(stuck.reason);
            self.release_volumes(previous, &left).await?;
        }
        let mut progress = Progress::at_start(&self.timeouts);
        progress.advanced_ms = self.deployment.now_ms();
        self.settle(&mut progress, 0, |problem| {
            problem.kind.is_of_a_pod() && previous.is_new(problem)
        })
        .await?;
        self.drop_unrelated()?;
        self.expect_pods().await?;
        self.expected.unready_replicas = self.view().has_only_master_ready();
        let settled = self.settle(&mut progress, 0, |problem| previous.is_new(problem)).await?;
        Ok(Settling { waited_ms: settled.view.at_ms - began, ..settled })
    }

    /// Scales the workloads of the `old` pods to zero and back. A pod that is only deleted comes
    /// back, and may get the volume again.
    async fn release_volumes(&self, previous: &Self, old: &[Member]) -> Result {
        let mut scaled = BTreeSet::new();
        for member in old.iter().filter(|member| scaled.insert(&member.workload)) {
            let workload = &previous.deployment.server(member)?.role.id.workload;
            let Some(live) = self.target().get(workload).await? else { continue };
            self.target().patch(workload, &json!({ "spec": { "replicas": 0 } })).await?;
            let until = self.deployment.now_ms() + self.timeouts.start();
            self.watch(async |view| {
                let is_left = view.at_ms < until
                    && view.members.iter().any(|now| now.workload == member.workload);
                Ok(if is_left {
                    self.awaiting(format!("{workload} to release its volume"), until)
                } else {
                    Poll::Ready(())
                })
            })
            .await?;
            self.target()
                .patch(workload, &json!({ "spec": { "replicas": live["spec"]["replicas"] } }))
                .await?;
        }
        Ok(())
    }
}

/// Fails if stand-ins would decide whether the new image reads the files of the old one.
fn needs_no_real_image(old: &Plan, new: &Plan) -> Result {
    let [writer, reader] = [old, new].map(|plan| ImageRef::parse(&plan.image()));
    let (only, remark) = match (new.stand_in(), old.stand_in()) {
        (Some(remark), _) | (_, Some(remark)) if writer.family() != reader.family() => {
            ("the images themselves show whether one reads the data of the other", remark)
        }
        (Some(remark), _) if reader.versions()[1] < writer.versions()[1] => {
            ("the older Redis itself shows whether it reads the data", remark)
        }
        _ => return Ok(()),
    };
    Err(Error::Untested(match reader.reads_files_of(&writer) {
        Some(Readable::Yes) => format!(
            "by their tags, {reader} reads the files of {writer}, but the images did not run; \
             {remark}"
        ),
        _ => format!("only {only}; {remark}"),
    }))
}

impl Plan {
    /// The remark that another version ran for the image of the Redis under test.
    fn stand_in(&self) -> Option<&String> {
        self.applied.other_version(&self.image())
    }

    /// The image of the Redis under test, as the manifests write it.
    fn image(&self) -> String {
        let id = &self.redis.server.id;
        self.set
            .get(&id.workload)
            .and_then(|object| object.str_at(&format!("{}/image", id.pointer)))
            .unwrap_or_default()
            .to_owned()
    }
}
