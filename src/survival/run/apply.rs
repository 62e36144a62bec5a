//! Applies other manifests over a running deployment, and makes its pods take them up.

use super::{Plan, Run, peers};
use crate::{
    base::wait::Poll,
    manifest::{
        Object, ObjectKey, Workload,
        applications::{Outdated, changed_configuration, is_reloaded},
        json, pointer,
    },
    survival::{Error, Result, fault, observation::Refused},
    targets::{Refusal, apply_accepted, strategy_patch},
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// A Job that has not ended by then has had its time to change the data.
const JOB_MS: u64 = 60_000;

/// What applying did.
#[derive(Default)]
pub(super) struct Update {
    pub(super) refused: Vec<Refused>,
    /// The Redis and Sentinel workloads whose pods are to be replaced.
    pub(super) replaced: BTreeSet<String>,
    /// Those of them that only the run restarted: on a cluster their pods would go on running.
    pub(super) restarted: Vec<String>,
    /// Those of these that would keep the old password while the others get the new one.
    pub(super) with_old_password: Vec<String>,
}

/// Pod templates by workload.
type Templates = BTreeMap<ObjectKey, Value>;

/// Whether deployment tools run this Job again at an upgrade; `None` if they update it like any
/// object.
fn runs_again(object: &Object) -> Option<bool> {
    let hook = json::map(&object.json, "/metadata/annotations")
        .iter()
        .find(|(key, _)| key.ends_with("/hook"));
    let hook = hook
        .and_then(|(_, events)| events.as_str())
        .map(|events| events.contains("upgrade") || events.contains("Sync"));
    hook.or(object.at("/spec/ttlSecondsAfterFinished").map(|_| false))
        .filter(|_| object.kind() == "Job")
}

impl Run {
    /// Applies the plan's objects, deletes the workloads that it no longer has, and restarts those
    /// that would miss the change.
    pub(super) async fn apply(&self, plan: &mut Plan) -> Result<Update> {
        let (target, own) = (self.target(), plan.redis.server.id.workload.clone());
        let workloads: BTreeSet<ObjectKey> = peers(&plan.roles, &plan.redis)
            .iter()
            .map(|(peer, _)| peer.id.workload.clone())
            .collect();
        let before = self.templates(&workloads).await?;
        let is_done = |object: &Object| {
            runs_again(object) == Some(false) && self.plan.set.get(&object.key()).is_some()
        };
        let objects: Vec<Object> =
            plan.objects.iter().filter(|object| !is_done(object)).cloned().collect();
        for hook in objects.iter().filter(|object| runs_again(object).is_some()) {
            if target.get(&hook.key()).await?.is_some() {
                target.delete(&hook.key(), None).await?;
            }
        }
        // Only the limits that the new manifests have may refuse their pods.
        let is_limit = |object: &&Object| matches!(object.kind(), "ResourceQuota" | "LimitRange");
        for gone in self
            .plan
            .objects
            .iter()
            .filter(is_limit)
            .map(Object::key)
            .filter(|key| plan.set.get(key).is_none())
        {
            if target.get(&gone).await?.is_some() {
                target.delete(&gone, None).await?;
            }
        }
        for object in
            objects.iter().filter(|object| matches!(object.kind(), "Deployment" | "StatefulSet"))
        {
            if let Some(patch) = target
                .get(&object.key())
                .await?
                .and_then(|live| strategy_patch(&live, &object.json))
            {
                target.patch(&object.key(), &patch).await?;
            }
        }
        let (applied, refusals) = apply_accepted(target, objects).await?;
        plan.applied = applied;
        let mut update = Update {
            refused: refusals
                .into_iter()
                .filter_map(|refusal| self.explain(refusal, plan))
                .collect(),
            ..Update::default()
        };
        if update.refused.iter().any(|refused| refused.object == own.to_string()) {
            return Ok(update);
        }
        if let Some(resource) = plan.resource() {
            if update.refused.iter().any(|refused| refused.object == resource.to_string()) {
                return Ok(update);
            }
            self.await_templates(plan, &before).await?;
        }
        let resources =
            self.plan.objects.iter().filter_map(Object::made_for).collect::<BTreeSet<_>>();
        for gone in resources.iter().filter(|resource| plan.set.get(resource).is_none()) {
            target.delete(gone, None).await?;
        }
        for gone in self.plan.objects.iter().filter(|old| {
            Workload::of(old).is_some()
                && old.made_for().is_none()
                && plan.set.get(&old.key()).is_none()
        }) {
            if target.get(&gone.key()).await?.is_some() {
                target.delete(&gone.key(), None).await?;
            }
        }
        self.restart_unchanged(plan, &before, self.templates(&workloads).await?, &mut update)
            .await?;
        Ok(update)
    }

    /// Restarts the workloads that would miss the change, once new clients have tried the Redis
    /// that still has its old settings.
    async fn restart_unchanged(
        &self,
        plan: &Plan,
        before: &Templates,
        after: Templates,
        update: &mut Update,
    ) -> Result {
        let (own, changed) =
            (&plan.redis.server.id.workload, changed_configuration(&self.plan.set, &plan.set));
        let mut unchanged = Vec::new();
        for (workload, template) in after {
            if before.get(&workload) == Some(&template) {
                let mut names = Vec::new();
                json::every_text(&template["spec"], &mut names);
                if workload != *own && !names.iter().any(|name| changed.contains(*name)) {
                    continue;
                }
                unchanged.push(workload.clone());
            }
            update.replaced.insert(workload.to_string());
        }
        // The pods of an operator are deleted one by one instead.
        let is_operated = plan.resource().is_some();
        let is_left = |key: &&ObjectKey| {
            is_operated
                || !plan.set.get(key).is_some_and(|workload| is_reloaded(workload, &changed))
        };
        update.restarted = unchanged.iter().filter(is_left).map(ToString::to_string).collect();
        if is_operated {
            return Ok(());
        }
        let is_untouched = |workload: String| {
            !update.replaced.contains(&workload) || update.restarted.contains(&workload)
        };
        if self
            .deployment
            .servers
            .iter()
            .all(|server| is_untouched(server.role.id.workload.to_string()))
            && unchanged.contains(own)
        {
            Box::pin(self.try_selected(&plan.usage.connections, |connection| {
                connection.outdated == Some(Outdated::Redis)
            }))
            .await?;
        } else {
            update.with_old_password = self.with_old_password(plan, &update.restarted);
        }
        for workload in &unchanged {
            self.restart(workload, plan).await?;
        }
        Ok(())
    }

    /// If the master's password changes, those of its workloads, replicas and Sentinels that are
    /// `left` running.
    fn with_old_password(&self, plan: &Plan, left: &[String]) -> Vec<String> {
        let [old, new] = [&self.plan, plan]
            .map(|plan| plan.redis.password.as_ref().map(|password| &password.value));
        let is_rotated =
            old != new && self.master().workload == plan.redis.server.id.workload.to_string();
        left.iter()
            .filter(|workload| {
                is_rotated && self.view().members.iter().any(|member| member.workload == **workload)
            })
            .cloned()
            .collect()
    }

    /// Waits until an operator has changed the pod templates that differ in the plan.
    async fn await_templates(&self, plan: &Plan, before: &Templates) -> Result {
        let spec = |plan: &Plan, key| {
            plan.set.get(key).and_then(|workload| workload.at("/spec/template/spec").cloned())
        };
        let changed =
            before.keys().filter(|key| spec(&self.plan, key) != spec(plan, key)).cloned().collect();
        let until = self.deployment.now_ms() + 2 * self.timeouts.slack;
        self.watch(async |view| {
            match self
                .templates(&changed)
                .await?
                .iter()
                .find(|(key, template)| before.get(key) == Some(template))
            {
                None => Ok(Poll::Ready(())),
                Some((key, _)) if view.at_ms < until => {
                    Ok(self.awaiting(format!("the operator to update {key}"), until))
                }
                Some((key, _)) => {
                    Err(Error::Untested(format!("the operator did not update {key}")))
                }
            }
        })
        .await
    }

    /// Waits for the Jobs that the update started, because they may change the data.
    pub(super) async fn await_new_jobs(&self, previous: &Plan) -> Result {
        self.await_jobs(|job| {
            runs_again(job) == Some(true) || previous.set.get(&job.key()).is_none()
        })
        .await
    }

    pub(super) async fn await_jobs(&self, is_meant: impl Fn(&&Object) -> bool) -> Result {
        let jobs: Vec<ObjectKey> = self
            .plan
            .set
            .of_kind("Job")
            .filter(is_meant)
            .filter(|job| self.plan.can_run(job))
            .map(Object::key)
            .collect();
        let until = self.deployment.now_ms() + JOB_MS;
        self.watch(async |view| {
            let mut is_running = false;
            for job in &jobs {
                is_running |= self
                    .target()
                    .get(job)
                    .await?
                    .is_some_and(|live| json::list(&live, "/status/conditions").is_empty());
            }
            Ok(if is_running && view.at_ms < until {
                self.awaiting("Jobs to end", until)
            } else {
                Poll::Ready(())
            })
        })
        .await
    }

    async fn restart(&self, workload: &ObjectKey, plan: &Plan) -> Result {
        let Some(pod) = plan.set.get(workload).filter(|_| workload.kind == "Pod") else {
            return Ok(fault::restart_workload(self.target(), workload).await.map(drop)?);
        };
        if let Some(live) = self.target().get(workload).await? {
            self.during(fault::delete_pod(self.target(), &live, fault::Deletion::InOrder)).await?;
        }
        Ok(self.target().apply(std::slice::from_ref(pod)).await.map(drop)?)
    }

    /// The pod templates of those workloads that exist. A bare Pod has none.
    async fn templates(&self, workloads: &BTreeSet<ObjectKey>) -> Result<Templates> {
        let mut templates = BTreeMap::new();
        for workload in workloads {
            if let Some(mut live) = self.target().get(workload).await? {
                templates.insert(workload.clone(), live["spec"]["template"].take());
            }
        }
        Ok(templates)
    }

    /// The refusal with the field that changed; `None` if the change is not its cause.
    fn explain(&self, Refusal { key, place, reason }: Refusal, plan: &Plan) -> Option<Refused> {
        let new = plan
            .set
            .get(&key)
            .filter(|new| self.plan.set.get(&key).is_none_or(|old| old.json != new.json))?;
        // A stand-in has no lines of its own.
        new.places.first_key_value()?;
        let old = self.plan.set.get(&key);
        let field = old.and_then(|old| old.immutable_change(new, &reason));
        let may_be_the_default =
            field.is_some() && old.is_some_and(|old| old.only_gets_a_class(new));
        let class = new.str_at("/spec/storageClassName");
        let has_class = plan
            .set
            .of_kind("StorageClass")
            .any(|known| Some(known.name()) == class && !known.places.is_empty());
        Some(Refused {
            object: key.to_string(),
            place: field.as_ref().map_or(place, |field| new.place_of(field)),
            field: field.map(|field| pointer::dotted(&new.json, &field)),
            depends_on_cluster: may_be_the_default
                || reason.contains("must support resize") && !has_class,
            reason,
        })
    }
}
