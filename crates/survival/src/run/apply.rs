//! Applies new manifests over a running deployment, and makes its pods pick up the change.
//!
//! This is the first half of an upgrade or a rollback. A [`SurvivalPlan`] is a set of manifests
//! together with the Redis in them that is tested. Throughout the file, `run.plan` holds the
//! manifests that are running, and `new_plan` holds the ones that replace them.

use super::{SurvivalPlan, SurvivalRun, connections, objects, peers};
use crate::{Result, SurvivalError, fault};
use redis_conformance_base::wait::Poll;
use redis_conformance_manifest::{
    Object, ObjectKey, Workload,
    applications::{AppConnection, Outdated, changed_configuration, is_reloaded},
    json, pointer,
};
use redis_conformance_observation::observation::RefusedUpdate;
use redis_conformance_target::{RefusedObject, Target, apply_accepted, strategy_patch};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The result of applying new manifests.
#[derive(Default)]
pub(super) struct ManifestUpdate {
    /// The objects whose change the API server refused.
    pub(super) refused: Vec<RefusedUpdate>,
    /// The Redis and Sentinel workloads whose pods are to be replaced, by the change itself or by
    /// the test.
    pub(super) replaced: BTreeSet<String>,
    /// Those among `replaced` whose pods are replaced only because the test restarts them. In a
    /// real upgrade their pods would keep running, as after the change of only a ConfigMap.
    pub(super) restarted_only_by_test: Vec<String>,
    /// The workloads that would keep running with the old password in a real upgrade, while the
    /// others get the new one.
    pub(super) with_old_password: Vec<String>,
}

impl ManifestUpdate {
    fn has_refused(&self, key: &ObjectKey) -> bool {
        self.refused.iter().any(|refused| refused.object == key.to_string())
    }

    /// Whether the workload's pods would keep running in a real upgrade.
    fn leaves_running(&self, workload: &ObjectKey) -> bool {
        let name = workload.to_string();
        !self.replaced.contains(&name) || self.restarted_only_by_test.contains(&name)
    }
}

/// Pod templates by workload.
type Templates = BTreeMap<ObjectKey, Value>;

/// How deployment tools treat an object at an upgrade.
#[derive(Clone, Copy, PartialEq)]
enum UpgradeHandling {
    /// The object is updated in place. This holds for everything but some Jobs.
    Updated,
    /// The object is a Job that is a hook of Helm or Argo CD, and that runs again at each upgrade.
    RunsAgain,
    /// The object is a Job that runs only once: a hook for some other occasion, or a Job that
    /// deletes itself.
    RunsOnce,
}

fn upgrade_handling(object: &Object) -> UpgradeHandling {
    if object.kind() != "Job" {
        return UpgradeHandling::Updated;
    }

    let annotations = json::map(&object.json, "/metadata/annotations");
    let hook = annotations.iter().find(|(key, _)| key.ends_with("/hook"));
    match hook.and_then(|(_, hook_phases)| hook_phases.as_str()) {
        // Helm has `pre-upgrade` and `post-upgrade`. Argo CD has `PreSync`, `Sync` and `PostSync`.
        Some(hook_phases) if hook_phases.contains("upgrade") || hook_phases.contains("Sync") => {
            UpgradeHandling::RunsAgain
        }
        Some(_) => UpgradeHandling::RunsOnce,
        None if object.at("/spec/ttlSecondsAfterFinished").is_some() => UpgradeHandling::RunsOnce,
        None => UpgradeHandling::Updated,
    }
}

/// Applies the new objects, deletes the workloads that the new manifests no longer have, and
/// restarts the workloads that would miss the change. The target's report on the applied
/// objects is stored in `new_plan`.
pub(super) async fn manifests(
    run: &SurvivalRun,
    new_plan: &mut SurvivalPlan,
) -> Result<ManifestUpdate> {
    let target = run.target();
    let server_workloads: BTreeSet<ObjectKey> = peers(&new_plan.roles, &new_plan.redis)
        .iter()
        .map(|(server, _is_sentinel)| server.id.workload.clone())
        .collect();
    let templates_before = live_templates(target, &server_workloads).await?;

    // Before the apply, clear away what would make the API server refuse the new objects.
    let mut objects = new_plan.objects.clone();
    objects.retain(|object| !has_had_its_only_run(object, &run.plan));
    delete_earlier_jobs(target, &objects).await?;
    delete_removed_limits(target, &run.plan, new_plan).await?;
    patch_update_strategies(target, &objects).await?;

    let (applied, refusals) = apply_accepted(target, objects).await?;
    new_plan.applied = applied;
    let mut update = ManifestUpdate::default();
    for refusal in refusals {
        update.refused.extend(explain_refusal(refusal, &run.plan, new_plan));
    }

    // If the change of Redis itself is refused, the upgrade ends here.
    if update.has_refused(&new_plan.redis.server.id.workload) {
        return Ok(update);
    }

    // If an operator runs Redis, only its custom resource has changed so far. The operator
    // updates the workloads some time later.
    if let Some(resource) = new_plan.operator_resource() {
        if update.has_refused(&resource) {
            return Ok(update);
        }
        await_templates(run, new_plan, &templates_before).await?;
    }

    delete_removed_workloads(target, &run.plan, new_plan).await?;
    let templates_after = live_templates(target, &server_workloads).await?;
    restart_unchanged(run, new_plan, &templates_before, templates_after, &mut update).await?;
    Ok(update)
}

/// Restarts the workloads that would miss the change because their pod template is the same as
/// before. Adds to `update` which workloads get new pods, and why.
async fn restart_unchanged(
    run: &SurvivalRun,
    new_plan: &SurvivalPlan,
    templates_before: &Templates,
    templates_after: Templates,
    update: &mut ManifestUpdate,
) -> Result {
    let redis_workload = &new_plan.redis.server.id.workload;
    let changed_config_names = changed_configuration(&run.plan.set, &new_plan.set);

    // Kubernetes replaces the pods if their template has changed. Of the other workloads, the
    // test restarts the Redis under test, and each one that uses a changed ConfigMap or Secret.
    let mut to_restart = Vec::new();
    for (workload, template) in templates_after {
        let has_new_template = templates_before.get(&workload) != Some(&template);
        if has_new_template {
            update.replaced.insert(workload.to_string());
        } else if workload == *redis_workload || refers_to_any(&template, &changed_config_names) {
            update.replaced.insert(workload.to_string());
            to_restart.push(workload);
        }
    }

    // An operator's workloads are not restarted here. Their pods are deleted one by one
    // instead.
    if new_plan.operator_resource().is_some() {
        update.restarted_only_by_test = to_restart.iter().map(ToString::to_string).collect();
        return Ok(());
    }

    // Reloader and Wave are controllers that restart a workload when its configuration changes.
    // If its annotations ask for that, a real upgrade restarts it too.
    for workload in &to_restart {
        let object = new_plan.set.get(workload);
        if !object.is_some_and(|object| is_reloaded(object, &changed_config_names)) {
            update.restarted_only_by_test.push(workload.to_string());
        }
    }

    // Find out what a real upgrade would break by leaving pods running. With a new password,
    // for example, an old Redis refuses the new clients. If only some servers keep running,
    // they have another password than the rest.
    let mut servers = run.deployment.servers.iter();
    let all_keep_running = servers.all(|server| update.leaves_running(&server.role.id.workload));
    if all_keep_running && to_restart.contains(redis_workload) {
        // Before the restart, try the new clients against the Redis with the old settings.
        let goes_to_old_redis =
            |connection: &AppConnection| connection.outdated == Some(Outdated::Redis);
        Box::pin(connections::try_selected(run, &new_plan.usage.connections, goes_to_old_redis))
            .await?;
    } else {
        update.with_old_password =
            workloads_with_old_password(run, new_plan, &update.restarted_only_by_test);
    }

    for workload in &to_restart {
        restart_for_update(run, workload, new_plan).await?;
    }
    Ok(())
}

/// Returns the Redis and Sentinel workloads among `left_running`, which would keep the old
/// password. Returns none unless the password changes and the master belongs to the Redis under
/// test.
fn workloads_with_old_password(
    run: &SurvivalRun,
    new_plan: &SurvivalPlan,
    left_running: &[String],
) -> Vec<String> {
    let old_password = run.plan.redis.password.as_ref().map(|password| &password.value);
    let new_password = new_plan.redis.password.as_ref().map(|password| &password.value);
    let redis_workload = new_plan.redis.server.id.workload.to_string();
    if old_password == new_password || run.master().workload != redis_workload {
        return Vec::new();
    }

    let members = run.view().members;
    let mut workloads = left_running.to_vec();
    workloads.retain(|workload| members.iter().any(|member| member.workload == *workload));
    workloads
}

/// Waits until an operator has updated each pod template that differs in the new manifests.
async fn await_templates(
    run: &SurvivalRun,
    new_plan: &SurvivalPlan,
    templates_before: &Templates,
) -> Result {
    let changed_workloads: BTreeSet<ObjectKey> = templates_before
        .keys()
        .filter(|key| pod_spec(&run.plan, key) != pod_spec(new_plan, key))
        .cloned()
        .collect();

    let deadline_ms = run.deployment.now_ms() + 2 * run.timeouts.margin_ms;
    run.watch(async |view| {
        let current = live_templates(run.target(), &changed_workloads).await?;
        let outdated =
            current.iter().find(|(key, template)| templates_before.get(key) == Some(template));
        let Some((key, _)) = outdated else { return Ok(Poll::Ready(())) };

        if view.at_ms < deadline_ms {
            return Ok(run.keep_waiting(format!("the operator to update {key}"), deadline_ms));
        }
        Err(SurvivalError::Untested(format!("the operator did not update {key}")))
    })
    .await
}

/// Waits for the Jobs that the update started, because they may change the data. It is called
/// after the update, so `run.plan` holds the new manifests here.
pub(super) async fn await_new_jobs(run: &SurvivalRun, previous_plan: &SurvivalPlan) -> Result {
    objects::await_jobs(run, |job| {
        let is_new = previous_plan.set.get(&job.key()).is_none();
        is_new || upgrade_handling(job) == UpgradeHandling::RunsAgain
    })
    .await
}

/// Restarts a workload with a rollout. A bare Pod has none, so it is deleted gracefully and
/// created again.
async fn restart_for_update(
    run: &SurvivalRun,
    workload: &ObjectKey,
    new_plan: &SurvivalPlan,
) -> Result {
    let target = run.target();
    if workload.kind == "Pod"
        && let Some(pod) = new_plan.set.get(workload)
    {
        if let Some(live) = target.get(workload).await? {
            run.poll_during(fault::delete_pod(target, &live, fault::Deletion::InOrder)).await?;
        }
        target.apply(std::slice::from_ref(pod)).await?;
    } else {
        fault::restart_workload(target, workload).await?;
    }
    Ok(())
}

/// Whether the object is a Job that runs only once, and that the old manifests had too.
fn has_had_its_only_run(object: &Object, old_plan: &SurvivalPlan) -> bool {
    upgrade_handling(object) == UpgradeHandling::RunsOnce
        && old_plan.set.get(&object.key()).is_some()
}

/// Deletes the earlier instance of each Job that is created again instead of updated.
async fn delete_earlier_jobs(target: &dyn Target, objects: &[Object]) -> Result {
    for object in objects {
        if upgrade_handling(object) != UpgradeHandling::Updated {
            objects::delete_if_exists(target, &object.key()).await?;
        }
    }
    Ok(())
}

/// Deletes the quotas and limit ranges that the new manifests no longer have, so that these cannot
/// refuse the new pods.
async fn delete_removed_limits(
    target: &dyn Target,
    old_plan: &SurvivalPlan,
    new_plan: &SurvivalPlan,
) -> Result {
    for object in &old_plan.objects {
        let is_limit = matches!(object.kind(), "ResourceQuota" | "LimitRange");
        if is_limit && new_plan.set.get(&object.key()).is_none() {
            objects::delete_if_exists(target, &object.key()).await?;
        }
    }
    Ok(())
}

/// Removes the default `rollingUpdate` from the live workloads whose new strategy forbids it.
/// Server-side apply would keep it, and then refuse the new strategy.
async fn patch_update_strategies(target: &dyn Target, objects: &[Object]) -> Result {
    for object in objects {
        if matches!(object.kind(), "Deployment" | "StatefulSet")
            && let Some(live) = target.get(&object.key()).await?
            && let Some(patch) = strategy_patch(&live, &object.json)
        {
            target.patch(&object.key(), &patch).await?;
        }
    }
    Ok(())
}

/// Deletes the workloads that the new manifests no longer have. An operator's workloads are removed
/// by deleting their custom resource.
async fn delete_removed_workloads(
    target: &dyn Target,
    old_plan: &SurvivalPlan,
    new_plan: &SurvivalPlan,
) -> Result {
    let resources: BTreeSet<ObjectKey> =
        old_plan.objects.iter().filter_map(Object::owning_custom_resource).collect();
    for resource in &resources {
        if new_plan.set.get(resource).is_none() {
            target.delete(resource, None).await?;
        }
    }

    for object in &old_plan.objects {
        let is_plain_workload =
            Workload::of(object).is_some() && object.owning_custom_resource().is_none();
        if is_plain_workload && new_plan.set.get(&object.key()).is_none() {
            objects::delete_if_exists(target, &object.key()).await?;
        }
    }
    Ok(())
}

/// Returns the pod templates of the workloads that exist. The template of a bare Pod is `null`.
async fn live_templates(target: &dyn Target, workloads: &BTreeSet<ObjectKey>) -> Result<Templates> {
    let mut templates = BTreeMap::new();
    for workload in workloads {
        if let Some(mut live) = target.get(workload).await? {
            templates.insert(workload.clone(), live["spec"]["template"].take());
        }
    }
    Ok(templates)
}

fn pod_spec<'p>(plan: &'p SurvivalPlan, workload: &ObjectKey) -> Option<&'p Value> {
    plan.set.get(workload)?.at("/spec/template/spec")
}

/// Whether any string in the pod template's `spec` is one of these names.
fn refers_to_any(template: &Value, names: &BTreeSet<String>) -> bool {
    let mut texts = Vec::new();
    json::every_text(&template["spec"], &mut texts);
    texts.iter().any(|text| names.contains(*text))
}

/// Describes a refusal of the API server, with the immutable field that changed if there is one.
/// Returns `None` if the user's change is not the cause.
fn explain_refusal(
    refusal: RefusedObject,
    old_plan: &SurvivalPlan,
    new_plan: &SurvivalPlan,
) -> Option<RefusedUpdate> {
    let RefusedObject { key, place, reason } = refusal;
    let old = old_plan.set.get(&key);
    let new = new_plan.set.get(&key)?;
    let is_unchanged = old.is_some_and(|old| old.json == new.json);
    if is_unchanged || new.is_invented() {
        return None;
    }

    let immutable_field = old.and_then(|old| old.immutable_change(new, &reason));

    // The storage classes of the user's cluster may allow two changes of a claim that are refused
    // here. The claim may name the class that it has already got as the default. Or it may grow, if
    // its class, which the manifests do not define, supports that.
    let may_name_default_class =
        immutable_field.is_some() && old.is_some_and(|old| old.only_adds_storage_class(new));
    let may_be_resizable =
        reason.contains("must support resize") && !defines_storage_class(new_plan, new);

    Some(RefusedUpdate {
        object: key.to_string(),
        place: immutable_field.as_ref().map_or(place, |field| new.place_of(field)),
        field: immutable_field.map(|field| pointer::dotted(&new.json, &field)),
        depends_on_cluster: may_name_default_class || may_be_resizable,
        reason,
    })
}

/// Whether the user's manifests define the StorageClass that the claim names.
fn defines_storage_class(plan: &SurvivalPlan, claim: &Object) -> bool {
    let name = claim.str_at("/spec/storageClassName");
    let mut classes = plan.set.of_kind("StorageClass");
    classes.any(|class| Some(class.name()) == name && !class.is_invented())
}
