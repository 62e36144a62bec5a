//! Finds out which objects an operator creates for a custom resource, by applying the resource
//! once.
//!
//! The manifests of such a Redis have no StatefulSet or Deployment to analyze. The objects that the
//! operator created are added to them, and count as manifests for the rest of the run. The
//! [`Subject`] holds the manifests, and a list of the Redis resources that are [`Untested`] because
//! nothing runs them.

use super::{Provider, Subject};
use redis_conformance_base::{redact::Redactor, wait, wait::Poll};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, Place, Roles, Untested, Workload,
    inventory::operators::load_for_api_group,
    json,
    operator::{custom_owner_kinds, export, installation, referenced_objects},
};
use redis_conformance_target::{Target, TargetError};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

/// The kinds of objects that describe what runs and how clients reach it.
const EXPORTED_KINDS: [&str; 7] = [
    "StatefulSet",
    "Deployment",
    "Service",
    "ConfigMap",
    "Secret",
    "PersistentVolumeClaim",
    "PodDisruptionBudget",
];
/// How long an operator may take to create its first workload.
const FIRST_WORKLOAD_TIMEOUT: Duration = Duration::from_secs(40);
/// How long an operator may take to create all workloads. Some operators create the next workload
/// only when the first is ready.
const ALL_WORKLOADS_TIMEOUT: Duration = Duration::from_secs(120);
/// An operator counts as done once its workloads are ready and nothing has changed for this long.
const QUIET_PERIOD: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Returns the subject with the objects that operators create for it. The operators' manifests are
/// searched for in `search_folders`.
///
/// # Errors
/// Fails if an operator cannot be installed, or the cluster fails.
pub async fn resolve(
    subject: &Arc<Subject>,
    provider: &dyn Provider,
    search_folders: &[PathBuf],
    redactor: &Redactor,
) -> anyhow::Result<Arc<Subject>> {
    let mut untested = subject.untested().to_vec();
    let needs_operator = untested.iter().any(|entry| entry.needs_operator);
    let Ok(original) = subject.manifests().await else { return Ok(Arc::clone(subject)) };
    if !needs_operator {
        return Ok(Arc::clone(subject));
    }

    // Teach the redactor the secrets first, so that no message below shows them.
    original.register_secrets(redactor);
    let resources: Vec<&Object> =
        untested.iter().filter_map(|entry| entry.resource(&original)).collect();

    let discovery = OperatorDiscovery { subject, provider, redactor };
    let mut operators_own_objects = BTreeSet::new();
    for resource in &resources {
        let operator = discovery.find_operator(resource, &original, search_folders).await?;
        operators_own_objects.extend(discovery.install_operator(resource, &operator).await?);
    }

    // The operators are now installed for the whole run, so scenarios must not apply them again.
    let mut set = without_objects(&original, &operators_own_objects);
    for outcome in discovery.add_created_objects(&mut set, &resources).await? {
        update_untested(&mut untested, &outcome, &original);
    }

    let old_set = discovery.resolve_old_manifests(&resources, &operators_own_objects).await?;
    Ok(subject.with_manifests(set, old_set, untested))
}

fn without_objects(set: &ManifestSet, keys: &BTreeSet<ObjectKey>) -> ManifestSet {
    let mut set = set.clone();
    set.objects.retain(|object| !keys.contains(&object.key()));
    set
}

/// Removes a resource that runs from the untested ones, or records why it does not run.
fn update_untested(
    untested: &mut Vec<Untested>,
    outcome: &DiscoveryOutcome<'_>,
    original: &ManifestSet,
) {
    let key = outcome.resource.key();
    let is_for_resource =
        |entry: &Untested| entry.resource(original).is_some_and(|resource| resource.key() == key);

    let Some(reason) = &outcome.failure else {
        untested.retain(|entry| !is_for_resource(entry));
        return;
    };
    for entry in untested {
        if is_for_resource(entry) {
            entry.reason.clone_from(reason);
        }
    }
}

/// The result of applying one custom resource.
struct DiscoveryOutcome<'r> {
    resource: &'r Object,
    /// Why no Redis runs for the resource. `None` if one does.
    failure: Option<String>,
}

/// Installs operators and applies their custom resources, to learn which objects they create.
struct OperatorDiscovery<'a> {
    subject: &'a Subject,
    provider: &'a dyn Provider,
    redactor: &'a Redactor,
}

impl OperatorDiscovery<'_> {
    /// Returns the objects that install the operator of a resource. They are taken from the
    /// manifests, and from `search_folders` as long as the CustomResourceDefinition or the
    /// operator's workload is missing.
    async fn find_operator(
        &self,
        resource: &Object,
        manifests: &ManifestSet,
        search_folders: &[PathBuf],
    ) -> anyhow::Result<Vec<Object>> {
        let mut objects = installation(resource, &manifests.objects);
        for folder in search_folders {
            if has_definition(&objects, resource) && objects.iter().any(is_workload) {
                break;
            }
            objects
                .extend(load_for_api_group(folder, resource.group(), &self.subject.options).await?);
            // The folder may hold much more. Keep only what installs this operator.
            objects = installation(resource, &objects);
        }
        Ok(objects)
    }

    /// Installs an operator, if its objects define the resource. Returns the keys of its workloads
    /// and of that definition.
    async fn install_operator(
        &self,
        resource: &Object,
        objects: &[Object],
    ) -> anyhow::Result<Vec<ObjectKey>> {
        if !has_definition(objects, resource) {
            return Ok(Vec::new());
        }

        // Register the operator's secrets, so that its errors do not show them.
        self.redactor.objects(objects.iter().map(|object| &object.json));
        let remark = self
            .provider
            .install_operator(objects)
            .await
            .map_err(|error| anyhow::anyhow!(self.redactor.text(&format!("{error:#}"))))?;
        if let Some(remark) = remark {
            self.subject.remark(remark);
        }

        let workloads_and_definition = objects
            .iter()
            .filter(|object| is_workload(object) || object.is_crd_for_group_of(resource));
        Ok(workloads_and_definition.map(Object::key).collect())
    }

    /// Returns the manifests from before an upgrade, with the objects that operators create for
    /// them. `None` if the subject has no old manifests.
    async fn resolve_old_manifests(
        &self,
        new_resources: &[&Object],
        operator_keys: &BTreeSet<ObjectKey>,
    ) -> anyhow::Result<Option<ManifestSet>> {
        let Some(original) = self.subject.all_old_manifests().await.transpose()? else {
            return Ok(None);
        };
        original.register_secrets(self.redactor);
        let old_resources: Vec<&Object> = original
            .objects
            .iter()
            .filter(|old| new_resources.iter().any(|new| new.kind() == old.kind()))
            .collect();

        let mut set = without_objects(&original, operator_keys);
        for outcome in self.add_created_objects(&mut set, &old_resources).await? {
            if let Some(reason) = outcome.failure {
                self.subject.remark(format!(
                    "{} of the old manifests does not run: {reason}",
                    outcome.resource.key()
                ));
            }
        }
        Ok(Some(set))
    }

    /// Runs the resources in a temporary environment, and adds the objects that their operators
    /// create to the set.
    async fn add_created_objects<'r>(
        &self,
        set: &mut ManifestSet,
        resources: &[&'r Object],
    ) -> anyhow::Result<Vec<DiscoveryOutcome<'r>>> {
        let needs_cluster_alone = false;
        let target = self.provider.start("operator", needs_cluster_alone).await?;
        let outcomes = self.run_resources(target.as_ref(), set, resources).await;
        // Remove the environment even after an error. If both fail, the first error is reported.
        let teardown = target.down().await;

        let outcomes = outcomes?;
        teardown?;
        Ok(outcomes)
    }

    async fn run_resources<'r>(
        &self,
        target: &dyn Target,
        set: &mut ManifestSet,
        resources: &[&'r Object],
    ) -> Result<Vec<DiscoveryOutcome<'r>>, TargetError> {
        // Apply all before waiting: the resource for Sentinels may wait for the one for Redis.
        let mut outcomes = Vec::new();
        for &resource in resources {
            let failure = self.apply(target, set, resource).await?;
            outcomes.push(DiscoveryOutcome { resource, failure });
        }

        let applied_at = Instant::now();
        for outcome in &mut outcomes {
            if outcome.failure.is_none() {
                outcome.failure =
                    self.collect_created_objects(target, set, outcome.resource, applied_at).await?;
            }
        }
        Ok(outcomes)
    }

    /// Applies a resource with the objects that it refers to. Returns the reason if the cluster
    /// does not accept it.
    async fn apply(
        &self,
        target: &dyn Target,
        set: &mut ManifestSet,
        resource: &Object,
    ) -> Result<Option<String>, TargetError> {
        let mut resource = resource.clone();
        // The resource may name a class that exists only in production, such as `gp3`. Its claims
        // would never be bound here, so the default class is used instead.
        let classes = target.list("StorageClass", None).await?;
        for name in drop_unknown_classes(&mut resource.json, &classes) {
            self.subject.remark(format!(
                "{} ran on the default storage class, because the cluster has no class {name}",
                resource.key()
            ));
        }
        // The scenarios apply the resource from the set, so it needs the same change there.
        for object in &mut set.objects {
            if object.key() == resource.key() {
                object.clone_from(&resource);
            }
        }

        let namespace = json!({
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": { "name": resource.namespace() }
        });
        let mut objects = vec![Object::made(namespace, Place::default())];
        objects.extend(referenced_objects(&resource, &set.objects).cloned());
        objects.push(resource.clone());
        let applied = match target.apply(&objects).await {
            Ok(applied) => applied,
            Err(error @ (TargetError::Refused { .. } | TargetError::Unsupported(_))) => {
                return Ok(Some(self.redactor.text(&error.to_string())));
            }
            Err(error) => return Err(error),
        };

        if target.get(&resource.key()).await?.is_some() {
            return Ok(None);
        }

        // The resource is inactive if the cluster does not know its kind. Otherwise an existing
        // cluster has left it out, and a record says why.
        let is_of_unknown_kind = applied.inactive.iter().any(|it| it.key == resource.key());
        let record = applied.assumed.iter().find(|it| it.subject == resource.report_name());
        if !is_of_unknown_kind && let Some(record) = record {
            return Ok(Some(record.text.clone()));
        }
        let remedy = "on kind or k3d, add --with and the operator's manifests or chart; on an \
                      existing cluster, install the operator";
        Ok(Some(format!(
            "the cluster has no CustomResourceDefinition for {}; {remedy}",
            resource.api_version()
        )))
    }

    /// Waits for the objects of an applied resource and adds them to the set. Returns the reason if
    /// they include no Redis or Sentinel.
    async fn collect_created_objects(
        &self,
        target: &dyn Target,
        set: &mut ManifestSet,
        resource: &Object,
        applied_at: Instant,
    ) -> Result<Option<String>, TargetError> {
        let mut created = await_objects(target, resource, applied_at).await?;
        created.register_secrets(self.redactor);

        let workloads: Vec<String> =
            Roles::of(&created).servers().map(|server| server.id.workload.to_string()).collect();
        if workloads.is_empty() {
            let reason = self.explain_missing_redis(target, resource).await?;
            return Ok(Some(self.redactor.text(&reason)));
        }

        self.subject.remark(format!(
            "the operator runs {} ({}) as {}",
            resource.key(),
            resource.place,
            workloads.join(" and ")
        ));
        // An object that the manifests have already keeps the user's version.
        created.objects.retain(|object| set.get(&object.key()).is_none());
        set.objects.extend(created.objects);
        Ok(None)
    }

    /// Describes a resource that got no Redis: its status, its last warning and the operator's log.
    async fn explain_missing_redis(
        &self,
        target: &dyn Target,
        resource: &Object,
    ) -> Result<String, TargetError> {
        let mut parts = vec![format!(
            "no operator made a StatefulSet or Deployment with Redis for it within {} s; it must \
             accept the resource and watch all namespaces",
            FIRST_WORKLOAD_TIMEOUT.as_secs()
        )];

        if let Some(live) = target.get(&resource.key()).await?
            && let Some(status) = live.get("status")
        {
            parts.push(format!("its status: {status}"));
        }

        let events = target.list("Event", Some(resource.namespace())).await?;
        let last_warning = events.iter().rfind(|event| {
            event["involvedObject"]["kind"] == resource.kind() && event["type"] == "Warning"
        });
        if let Some(event) = last_warning {
            parts.push(format!("its last warning: {}", json::text(event, "/message")));
        }

        if let Some(log) = self.provider.operator_log().await? {
            parts.push(format!("the operator's log: {log}"));
        }
        Ok(parts.join("; "))
    }
}

/// Whether the objects include the CustomResourceDefinition of the resource.
fn has_definition(objects: &[Object], resource: &Object) -> bool {
    objects.iter().any(|object| object.is_crd_for_group_of(resource))
}

fn is_workload(object: &Object) -> bool {
    Workload::of(object).is_some()
}

/// How far an operator has got with one resource.
#[derive(Clone, Copy, Default, PartialEq)]
struct OperatorProgress {
    object_count: usize,
    /// Whether there is a workload, and all workloads are ready.
    is_ready: bool,
}

/// Returns the objects that the resource owns, once its workloads are ready and no more appear.
/// After the timeout it returns the objects that exist by then.
async fn await_objects(
    target: &dyn Target,
    resource: &Object,
    applied_at: Instant,
) -> Result<ManifestSet, TargetError> {
    let mut last_progress = OperatorProgress::default();
    let mut last_change = Instant::now();

    wait::poll(POLL_INTERVAL, async || {
        let live = list_objects_and_owners(target, resource.namespace()).await?;
        let created = ManifestSet::of(export(resource, &live));
        if created.objects.len() != last_progress.object_count {
            // The objects exist already. They are applied again only because `apply` also brings
            // their images to the nodes. If an image is not available, the pods will never be
            // ready, so the wait ends. Each scenario that injects a fault reports the image later.
            match target.apply(&created.objects).await {
                Ok(_) => {}
                Err(TargetError::Unsupported(_)) => return Ok(Poll::Ready(created)),
                Err(error) => return Err(error),
            }
        }

        let has_workload = created.workloads().next().is_some();
        let progress = OperatorProgress {
            object_count: created.objects.len(),
            is_ready: has_workload && are_workloads_ready(&live),
        };
        if progress != last_progress {
            last_progress = progress;
            last_change = Instant::now();
        }

        let timeout = if has_workload { ALL_WORKLOADS_TIMEOUT } else { FIRST_WORKLOAD_TIMEOUT };
        let time_left = timeout.saturating_sub(applied_at.elapsed());
        let has_settled = progress.is_ready && last_change.elapsed() >= QUIET_PERIOD;
        if time_left.is_zero() || has_settled {
            return Ok(Poll::Ready(created));
        }
        Ok(Poll::Pending(format!("the operator to run {}", resource.key()), time_left))
    })
    .await
}

/// Lists the objects of [`EXPORTED_KINDS`], and the custom resources of each kind that is in the
/// chain of a workload's owners.
async fn list_objects_and_owners(
    target: &dyn Target,
    namespace: &str,
) -> Result<Vec<Value>, TargetError> {
    let mut live = Vec::new();
    for kind in EXPORTED_KINDS {
        live.extend(target.list(kind, Some(namespace)).await?);
    }

    // A Secret of a lent namespace may have an owner that this user may not list.
    let workloads = live.iter().filter(|object| is_live_workload(object));
    let mut kinds: Vec<String> = workloads.flat_map(custom_owner_kinds).map(Into::into).collect();
    let mut listed = BTreeSet::new();
    while let Some(kind) = kinds.pop() {
        if listed.insert(kind.clone()) {
            let owners = target.list(&kind, Some(namespace)).await?;
            kinds.extend(owners.iter().flat_map(custom_owner_kinds).map(str::to_owned));
            live.extend(owners);
        }
    }
    Ok(live)
}

fn is_live_workload(object: &Value) -> bool {
    matches!(json::text(object, "/kind"), "StatefulSet" | "Deployment")
}

/// Whether every StatefulSet and Deployment among the objects has all its replicas ready.
fn are_workloads_ready(live: &[Value]) -> bool {
    live.iter()
        .filter(|object| is_live_workload(object))
        // A workload without replicas has no `readyReplicas` to compare.
        .filter(|workload| workload["spec"]["replicas"] != 0)
        .all(|workload| workload["status"]["readyReplicas"] == workload["spec"]["replicas"])
}

/// Removes each `storageClassName` that names none of these StorageClasses, and returns the removed
/// names.
fn drop_unknown_classes(value: &mut Value, classes: &[Value]) -> Vec<Value> {
    let mut dropped = Vec::new();
    match value {
        Value::Array(items) => {
            for item in items {
                dropped.extend(drop_unknown_classes(item, classes));
            }
        }
        Value::Object(fields) => {
            let class_name = fields.get("storageClassName");
            let is_known =
                classes.iter().any(|class| Some(&class["metadata"]["name"]) == class_name);
            if !is_known && let Some(name) = fields.shift_remove("storageClassName") {
                dropped.push(name);
            }
            for field in fields.values_mut() {
                dropped.extend(drop_unknown_classes(field, classes));
            }
        }
        _ => {}
    }
    dropped
}
