//! Learns what an operator makes of each resource, by applying it once. Those objects then count as
//! manifests.

use super::{Provider, Subject};
use crate::{
    base::{redact::Redactor, wait, wait::Poll},
    manifest::{
        ManifestSet, Object, Place, Roles, Untested, Workload,
        inventory::operators::around_group,
        json,
        operator::{export, installation, named_by},
    },
    targets::{Target, TargetError},
};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

/// The kinds that say what runs and how clients reach it.
const KINDS: [&str; 7] = [
    "StatefulSet",
    "Deployment",
    "Service",
    "ConfigMap",
    "Secret",
    "PersistentVolumeClaim",
    "PodDisruptionBudget",
];
/// How long an operator may take to make a first workload.
const FIRST_WORKLOAD: Duration = Duration::from_secs(40);
/// Some make the next workload only when the first is ready.
const ALL_WORKLOADS: Duration = Duration::from_secs(120);
const QUIET: Duration = Duration::from_secs(5);

/// The subject with the objects that operators make for it. `trees` may hold the operators.
///
/// # Errors
/// An operator cannot be installed, or the cluster fails.
pub(crate) async fn resolve(
    subject: &Arc<Subject>,
    provider: &dyn Provider,
    trees: &[PathBuf],
    redactor: &Redactor,
) -> anyhow::Result<Arc<Subject>> {
    let (mut untested, is_due) =
        (subject.untested().to_vec(), subject.untested().iter().any(|one| one.needs_operator));
    let Some(written) = subject.manifests().await.ok().filter(|_| is_due) else {
        return Ok(Arc::clone(subject));
    };
    written.teach_secrets(redactor);
    let resources: Vec<&Object> =
        untested.iter().filter_map(|one| one.resource(&written)).collect();
    let mut installed = BTreeSet::new();
    for resource in &resources {
        let mut objects = installation(resource, &written.objects);
        let is_whole = |objects: &[Object]| {
            objects.iter().any(|object| object.defines(resource))
                && objects.iter().any(|object| Workload::of(object).is_some())
        };
        for tree in trees {
            if !is_whole(&objects) {
                objects.extend(around_group(tree, resource.group(), &subject.options).await?);
                objects = installation(resource, &objects);
            }
        }
        if objects.iter().any(|object| object.defines(resource)) {
            redactor.objects(objects.iter().map(|object| &object.json));
            let remark = provider
                .install_operator(&objects)
                .await
                .map_err(|error| anyhow::anyhow!(redactor.text(&format!("{error:#}"))))?;
            remark.into_iter().for_each(|remark| subject.remark(remark));
            installed.extend(
                objects
                    .iter()
                    .filter(|object| Workload::of(object).is_some() || object.defines(resource))
                    .map(Object::key),
            );
        }
    }
    let discovery = Discovery { subject, provider, redactor };
    let without_operators = |set: &ManifestSet| {
        let mut set = set.clone();
        set.objects.retain(|object| !installed.contains(&object.key()));
        set
    };
    let mut set = without_operators(&written);
    for (resource, reason) in discovery.complete(&mut set, &resources).await? {
        let is_its = |one: &Untested| {
            one.resource(&written).is_some_and(|known| known.key() == resource.key())
        };
        match reason {
            Some(reason) => untested
                .iter_mut()
                .filter(|one| is_its(one))
                .for_each(|one| one.reason.clone_from(&reason)),
            None => untested.retain(|one| !is_its(one)),
        }
    }
    let mut old = None;
    if let Some(before) = subject.old_as_written().await.transpose()? {
        before.teach_secrets(redactor);
        let theirs: Vec<&Object> = before
            .objects
            .iter()
            .filter(|old| resources.iter().any(|new| new.kind() == old.kind()))
            .collect();
        for (resource, reason) in
            discovery.complete(old.insert(without_operators(&before)), &theirs).await?
        {
            reason.into_iter().for_each(|reason| {
                subject.remark(format!(
                    "{} of the old manifests does not run: {reason}",
                    resource.key()
                ));
            });
        }
    }
    Ok(subject.with_sets(set, old, untested))
}

struct Discovery<'a> {
    subject: &'a Subject,
    provider: &'a dyn Provider,
    redactor: &'a Redactor,
}

impl Discovery<'_> {
    /// Adds the objects of the resources to the set. Returns for each why it has none, if so.
    async fn complete<'r>(
        &self,
        set: &mut ManifestSet,
        resources: &[&'r Object],
    ) -> anyhow::Result<Vec<(&'r Object, Option<String>)>> {
        let target = self.provider.start("operator", false).await?;
        let mut results = Vec::new();
        let done = async {
            // The resource of Sentinels may wait for that of their Redis.
            for resource in resources {
                results.push((*resource, self.apply(target.as_ref(), set, resource).await?));
            }
            let began = Instant::now();
            for (resource, reason) in results.iter_mut().filter(|(_, reason)| reason.is_none()) {
                let made = await_objects(target.as_ref(), resource, began).await?;
                made.teach_secrets(self.redactor);
                let names: Vec<String> = Roles::of(&made)
                    .servers()
                    .map(|server| server.id.workload.to_string())
                    .collect();
                if names.is_empty() {
                    *reason = Some(
                        self.redactor.text(&self.why_nothing(target.as_ref(), resource).await?),
                    );
                    continue;
                }
                self.subject.remark(format!(
                    "the operator runs {} ({}) as {}",
                    resource.key(),
                    resource.place,
                    names.join(" and ")
                ));
                let new: Vec<Object> = made
                    .objects
                    .into_iter()
                    .filter(|object| set.get(&object.key()).is_none())
                    .collect();
                set.objects.extend(new);
            }
            Ok::<_, TargetError>(())
        };
        done.await.and(target.down().await)?;
        Ok(results)
    }

    /// Returns why the cluster does not take the resource.
    async fn apply(
        &self,
        target: &dyn Target,
        set: &mut ManifestSet,
        resource: &Object,
    ) -> Result<Option<String>, TargetError> {
        let (mut resource, classes) = (resource.clone(), target.list("StorageClass", None).await?);
        for name in drop_unknown_classes(&mut resource.json, &classes) {
            self.subject.remark(format!(
                "{} ran on the default storage class, because the cluster has no class {name}",
                resource.key()
            ));
        }
        set.objects
            .iter_mut()
            .filter(|object| object.key() == resource.key())
            .for_each(|object| object.clone_from(&resource));
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": resource.namespace() } });
        let mut objects = vec![Object::made(namespace, Place::default())];
        objects.extend(named_by(&resource, &set.objects).chain([&resource]).cloned());
        match target.apply(&objects).await {
            Err(error @ (TargetError::Refused { .. } | TargetError::Unsupported(_))) => {
                return Ok(Some(self.redactor.text(&error.to_string())));
            }
            applied => applied?,
        };
        let remedy = "on kind or k3d, add --with and the operator's manifests or chart; on an \
                      existing cluster, install the operator";
        let is_missing = target.get(&resource.key()).await?.is_none();
        Ok(is_missing.then(|| {
            format!(
                "the cluster has no CustomResourceDefinition for {}; {remedy}",
                resource.api_version()
            )
        }))
    }

    async fn why_nothing(
        &self,
        target: &dyn Target,
        resource: &Object,
    ) -> Result<String, TargetError> {
        let mut parts = vec![format!(
            "no operator made a StatefulSet or Deployment with Redis for it within {} s; it must \
             accept the resource and watch all namespaces",
            FIRST_WORKLOAD.as_secs()
        )];
        parts.extend(
            target
                .get(&resource.key())
                .await?
                .and_then(|live| Some(format!("its status: {}", live.get("status")?))),
        );
        let events = target.list("Event", Some(resource.namespace())).await?;
        let event = events.iter().rfind(|event| {
            event["involvedObject"]["kind"] == resource.kind() && event["type"] == "Warning"
        });
        parts.extend(
            event.map(|event| format!("its last warning: {}", json::text(event, "/message"))),
        );
        parts.extend(
            self.provider.operator_log().await?.map(|log| format!("the operator's log: {log}")),
        );
        Ok(parts.join("; "))
    }
}

/// The objects that the resource owns, once its workloads are ready and no further one comes.
async fn await_objects(
    target: &dyn Target,
    resource: &Object,
    began: Instant,
) -> Result<ManifestSet, TargetError> {
    let (mut known, mut changed) = ((0, false), Instant::now());
    wait::poll(Duration::from_millis(500), async || {
        let mut live = Vec::new();
        for kind in KINDS {
            live.extend(target.list(kind, Some(resource.namespace())).await?);
        }
        let made = ManifestSet { objects: export(resource, &live), remarks: Vec::new() };
        if made.objects.len() != known.0 {
            // This brings their images to the nodes. Each event reports one that is missing.
            match target.apply(&made.objects).await {
                Err(TargetError::Unsupported(_)) => return Ok(Poll::Ready(made)),
                applied => applied?,
            };
        }
        let has_workload = made.workloads().next().is_some();
        let mut workloads = live.iter().filter(|object| {
            KINDS[..2].contains(&json::text(object, "/kind")) && object["spec"]["replicas"] != 0
        });
        let now = (
            made.objects.len(),
            has_workload
                && workloads.all(|workload| {
                    workload["status"]["readyReplicas"] == workload["spec"]["replicas"]
                }),
        );
        if now != known {
            (known, changed) = (now, Instant::now());
        }
        let left = if has_workload { ALL_WORKLOADS } else { FIRST_WORKLOAD }
            .saturating_sub(began.elapsed());
        let is_over = left.is_zero() || known.1 && changed.elapsed() >= QUIET;
        Ok(if is_over {
            Poll::Ready(made)
        } else {
            Poll::Pending(format!("the operator to run {}", resource.key()), left)
        })
    })
    .await
}

/// Removes each `storageClassName` that names none of the classes, and returns these names.
fn drop_unknown_classes(value: &mut Value, classes: &[Value]) -> Vec<Value> {
    match value {
        Value::Array(items) => {
            items.iter_mut().flat_map(|item| drop_unknown_classes(item, classes)).collect()
        }
        Value::Object(fields) => {
            let is_known = classes
                .iter()
                .any(|class| Some(&class["metadata"]["name"]) == fields.get("storageClassName"));
            let dropped = if is_known { None } else { fields.shift_remove("storageClassName") };
            dropped
                .into_iter()
                .chain(fields.values_mut().flat_map(|field| drop_unknown_classes(field, classes)))
                .collect()
        }
        _ => Vec::new(),
    }
}
