//! Runs inside an existing namespace (`--namespace`), for users who may not create namespaces.
//!
//! The namespace must be empty at the start. A ConfigMap serves as a lock, so that only one run
//! uses it at a time. The namespace cannot be deleted afterwards, so the run's objects are deleted
//! one by one.

use super::{
    error::{ignore_if_gone, rules_out_our_objects},
    kinds::{ServedKind, ServedKinds},
    names::RUN_LABEL,
    watches::Watches,
};
use anyhow::{Context as _, bail};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{
    Api,
    api::{DeleteParams, ListParams, PostParams, Preconditions},
    core::DynamicObject,
};
use redis_conformance_base::wait::{Look, Until, at_most};
use redis_conformance_manifest::json;
use serde_json::{Value, json};
use std::{collections::BTreeSet, time::Duration};

/// The name of the ConfigMap that locks the namespace for one run.
const LOCK_NAME: &str = "redis-conformance";

/// The kinds that the namespace must not contain at the start. Such objects are a user's work, or
/// would change the run's results.
const KINDS_THAT_MUST_BE_ABSENT: &[&str] = &[
    "CronJob",
    "DaemonSet",
    "Deployment",
    "Job",
    "NetworkPolicy",
    "PersistentVolumeClaim",
    "Pod",
    "PodDisruptionBudget",
    "StatefulSet",
];

/// If the namespace is not empty, the error lists at most this many of its objects.
const MAX_LISTED_OBJECTS: usize = 3;

/// The kinds that create other objects or keep them in use. Each comes after the kinds that own it.
const WORKLOAD_KINDS: &[&str] =
    &["CronJob", "DaemonSet", "Deployment", "StatefulSet", "ReplicaSet", "Job", "Pod"];

/// The grace period with which pods are deleted. They need not stop gracefully, but it must not be
/// zero. The API server would then forget a pod whose containers still run, and these containers
/// would interfere with the next scenario, which uses the same names.
const GRACE_SECONDS: u32 = 1;

/// How long deleted objects may take to disappear. It leaves time for the deletion of
/// PersistentVolumeClaims, and for a busy machine.
const TERMINATION_TIMEOUT: Duration = Duration::from_secs(180);

/// How long the API server may take for the few dozen requests of one deletion phase.
const REQUESTS_TIMEOUT: Duration = Duration::from_secs(60);

/// The existing namespace that `--namespace` names.
#[derive(Clone, Copy)]
pub(super) struct ExistingNamespace<'a> {
    pub(super) kinds: &'a ServedKinds,
    pub(super) namespace: &'a str,
}

/// The two steps in which the namespace is emptied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DeletionPhase {
    /// Deletes the objects of [`WORKLOAD_KINDS`].
    Workloads,
    /// Deletes the objects of all other kinds.
    Remainder,
}

impl DeletionPhase {
    fn for_kind(kind: &ServedKind) -> Self {
        if WORKLOAD_KINDS.contains(&kind.resource.kind.as_str()) {
            Self::Workloads
        } else {
            Self::Remainder
        }
    }
}

/// An object that is expected to disappear, because it or its owner was deleted.
struct Terminating<'a> {
    kind: &'a ServedKind,
    name: String,
    uid: String,
}

impl<'a> ExistingNamespace<'a> {
    fn config_maps(&self) -> anyhow::Result<Api<DynamicObject>> {
        let kind = self.kinds.named("ConfigMap").context("the cluster serves no ConfigMaps")?;
        Ok(kind.api(self.namespace))
    }

    /// Claims the namespace for a run, which may then break anything in it.
    ///
    /// # Errors
    /// The namespace does not exist, another run is using it, or it is not empty.
    pub(super) async fn claim(&self, run_id: &str) -> anyhow::Result<()> {
        self.create_lock(run_id).await?;
        self.check_empty().await
    }

    async fn create_lock(&self, run_id: &str) -> anyhow::Result<()> {
        let namespace = self.namespace;
        let readme = "A run of redis-conformance uses this namespace, and removes this at its end.";
        let lock: DynamicObject = serde_json::from_value(json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": { "name": LOCK_NAME, "labels": { RUN_LABEL: run_id } },
            "data": { "README": readme },
        }))?;

        let config_maps = self.config_maps()?;
        match config_maps.create(&PostParams::default(), &lock).await {
            Ok(_) => Ok(()),
            Err(kube::Error::Api(status)) if status.is_already_exists() => {
                let other_lock = config_maps
                    .get_opt(LOCK_NAME)
                    .await
                    .with_context(|| format!("asking who uses namespace {namespace}"))?;
                let owner = other_lock.as_ref().and_then(lock_owner).unwrap_or("an unknown owner");
                bail!(
                    "namespace {namespace} is in use by run {owner}, as its ConfigMap {LOCK_NAME} \
                     says; if that run was killed, `redis-conformance clean` removes what it left"
                );
            }
            Err(error) => {
                Err(error).with_context(|| format!("namespace {namespace} cannot be used"))
            }
        }
    }

    async fn check_empty(&self) -> anyhow::Result<()> {
        let namespace = self.namespace;
        let mut occupants = Vec::new();
        for &kind_name in KINDS_THAT_MUST_BE_ABSENT {
            let Some(kind) = self.kinds.named(kind_name) else { continue };
            let listed = kind.api(namespace).list(&ListParams::default()).await;
            let objects = listed.with_context(|| {
                format!("looking for each {kind_name} of namespace {namespace}")
            })?;
            for object in objects.items {
                let name = object.metadata.name.unwrap_or_default();
                occupants.push(format!("{kind_name} {name}"));
            }
        }
        if occupants.is_empty() {
            return Ok(());
        }

        let unlisted = occupants.len().saturating_sub(MAX_LISTED_OBJECTS);
        occupants.truncate(MAX_LISTED_OBJECTS);
        if unlisted > 0 {
            occupants.push(format!("{unlisted} more"));
        }
        bail!(
            "namespace {namespace} holds {}; a run breaks what it finds: name an empty namespace \
             with --namespace",
            occupants.join(", ")
        )
    }

    /// Deletes a run's objects and then its lock, so that other runs may use the namespace.
    ///
    /// # Errors
    /// An object of the run remains. The lock then remains too.
    pub(super) async fn release(&self, run_id: &str) -> anyhow::Result<()> {
        self.delete_matching(&format!("{RUN_LABEL}={run_id}")).await?;

        let config_maps = self.config_maps()?;
        let error_context = || format!("giving namespace {} back", self.namespace);
        let Some(lock) = config_maps.get_opt(LOCK_NAME).await.with_context(error_context)? else {
            return Ok(());
        };
        // A run that found the namespace in use is released too, and must leave the other run's
        // lock.
        if lock_owner(&lock) != Some(run_id) {
            return Ok(());
        }

        let parameters = require_uid(DeleteParams::default(), lock.metadata.uid);
        let deleted = config_maps.delete(LOCK_NAME, &parameters).await;
        ignore_if_gone(deleted).with_context(error_context)
    }

    /// Deletes the objects that match a label selector, except the lock, and waits until they are
    /// gone.
    ///
    /// # Errors
    /// The API server refuses a request, or an object remains; the error then says what blocks it.
    /// Everything else is still deleted.
    pub(super) async fn delete_matching(&self, selector: &str) -> anyhow::Result<()> {
        // Workloads go first, because a StatefulSet would recreate a PersistentVolumeClaim that was
        // just deleted.
        let workloads = self.delete_and_wait(selector, DeletionPhase::Workloads).await;
        let remainder = self.delete_and_wait(selector, DeletionPhase::Remainder).await;
        workloads.and(remainder)
    }

    async fn delete_and_wait(&self, selector: &str, phase: DeletionPhase) -> anyhow::Result<()> {
        let mut terminating = Vec::new();
        let requests = self.request_deletions(selector, phase, &mut terminating);
        let condition = "what was made in the namespace to be deleted";
        let requested = match at_most(REQUESTS_TIMEOUT, condition, requests).await {
            Some(result) => {
                result.with_context(|| format!("emptying namespace {}", self.namespace))
            }
            None => Err(anyhow::anyhow!(
                "the API server did not answer within {} s",
                REQUESTS_TIMEOUT.as_secs()
            )),
        };

        // Even after a failure, wait for the objects whose deletion was requested.
        let disappeared = self.wait_until_gone(&terminating).await;
        requested.and(disappeared)
    }

    /// Sends the delete requests of one phase, and adds the objects to wait for to `terminating`.
    ///
    /// A failure with one kind does not stop the others, and the first error is returned.
    async fn request_deletions(
        &self,
        selector: &str,
        phase: DeletionPhase,
        terminating: &mut Vec<Terminating<'a>>,
    ) -> anyhow::Result<()> {
        let mut first_failure = Ok(());
        for kind in self.kinds.namespaced() {
            if DeletionPhase::for_kind(kind) == phase {
                let deleted = self.delete_objects_of_kind(kind, selector, terminating).await;
                let error_context = || format!("deleting each {}", kind.resource.kind);
                first_failure = first_failure.and(deleted.with_context(error_context));
            }
        }

        if phase == DeletionPhase::Workloads {
            let deleted = self.delete_owned_pods(terminating).await;
            first_failure = first_failure.and(deleted.context("ending pods"));
        }
        first_failure
    }

    /// Requests the deletion of the objects of one kind that match `selector`, except the lock, and
    /// adds them to `terminating`.
    async fn delete_objects_of_kind(
        &self,
        kind: &'a ServedKind,
        selector: &str,
        terminating: &mut Vec<Terminating<'a>>,
    ) -> kube::Result<()> {
        let api = kind.api(self.namespace);
        let objects = match api.list(&ListParams::default().labels(selector)).await {
            // The run has no objects of a kind that the user may not list, or that no longer
            // exists.
            Err(error) if rules_out_our_objects(&error) => return Ok(()),
            listed => listed?.items,
        };

        for object in objects {
            let Some(name) = object.metadata.name else { continue };
            let Some(uid) = object.metadata.uid else { continue };
            if kind.resource.kind == "ConfigMap" && name == LOCK_NAME {
                continue;
            }

            // An object with an owner needs no request, because Kubernetes deletes it with that
            // owner. With foreground deletion, the owner disappears last, so waiting for it covers
            // all that it owns.
            let has_no_owner =
                object.metadata.owner_references.is_none_or(|owners| owners.is_empty());
            if has_no_owner {
                let parameters = require_uid(DeleteParams::foreground(), Some(uid.clone()));
                let deleted = api.delete(&name, &parameters).await;
                match ignore_if_gone(deleted) {
                    // An object that the user may not delete can still have our label: Kubernetes
                    // copies the labels of a Service to its Endpoints, for example. It also deletes
                    // such an object itself.
                    Err(kube::Error::Api(status)) if status.is_forbidden() => {}
                    other => other?,
                }
            }
            terminating.push(Terminating { kind, name, uid });
        }
        Ok(())
    }

    /// Deletes the pods whose workload is in `terminating`, or no longer exists because a scenario
    /// has deleted it, and adds them to `terminating`. These pods do not carry our labels, so they
    /// are found through their owners.
    async fn delete_owned_pods(&self, terminating: &mut Vec<Terminating<'a>>) -> kube::Result<()> {
        let mut our_uids: BTreeSet<String> =
            terminating.iter().map(|object| object.uid.clone()).collect();
        let mut existing_uids: BTreeSet<String> = BTreeSet::new();

        // Owners are listed before their dependents, so one pass follows a whole chain, such as
        // Deployment, ReplicaSet, Pod.
        for &kind_name in WORKLOAD_KINDS {
            let Some(kind) = self.kinds.named(kind_name) else { continue };
            let api = kind.api(self.namespace);
            for object in api.list(&ListParams::default()).await?.items {
                let Some(name) = object.metadata.name else { continue };
                let Some(uid) = object.metadata.uid else { continue };
                let owners = object.metadata.owner_references.unwrap_or_default();
                if has_our_or_deleted_owner(&owners, &our_uids, &existing_uids) {
                    our_uids.insert(uid.clone());
                }
                existing_uids.insert(uid.clone());

                if kind_name == "Pod" && our_uids.contains(&uid) {
                    let with_short_grace = DeleteParams::default().grace_period(GRACE_SECONDS);
                    let parameters = require_uid(with_short_grace, Some(uid.clone()));
                    ignore_if_gone(api.delete(&name, &parameters).await)?;
                    terminating.push(Terminating { kind, name, uid });
                }
            }
        }
        Ok(())
    }

    async fn wait_until_gone(&self, terminating: &[Terminating<'_>]) -> anyhow::Result<()> {
        let watches = Watches::default();
        let condition = format!("what was made in namespace {} to be gone", self.namespace);
        Until::within(TERMINATION_TIMEOUT)
            .on(watches.changes())
            .met(condition, || self.poll_gone(&watches, terminating))
            .await
    }

    async fn poll_gone(
        &self,
        watches: &Watches,
        terminating: &[Terminating<'_>],
    ) -> anyhow::Result<Look<()>> {
        let mut remaining = Vec::new();
        for Terminating { kind, name, uid } in terminating {
            if let Some(object) = watches.get(kind, self.namespace, name).await?
                && json::text(&object, "/metadata/uid") == uid
            {
                remaining.push(describe_remaining_object(&object));
            }
        }

        if remaining.is_empty() {
            Ok(Look::Ready(()))
        } else {
            Ok(Look::NotYet(remaining.join("; ")))
        }
    }
}

/// Returns the id of the run that created the lock, or `None` if the ConfigMap lacks our label.
fn lock_owner(lock: &DynamicObject) -> Option<&str> {
    lock.metadata.labels.as_ref()?.get(RUN_LABEL).map(String::as_str)
}

/// Whether one of the owners is a workload that is ours or that no longer exists.
fn has_our_or_deleted_owner(
    owners: &[OwnerReference],
    our_uids: &BTreeSet<String>,
    existing_uids: &BTreeSet<String>,
) -> bool {
    owners
        .iter()
        .filter(|owner| WORKLOAD_KINDS.contains(&owner.kind.as_str()))
        .any(|owner| our_uids.contains(&owner.uid) || !existing_uids.contains(&owner.uid))
}

/// Restricts a deletion to the object with this uid, so that it cannot hit a newer object of the
/// same name.
fn require_uid(parameters: DeleteParams, uid: Option<String>) -> DeleteParams {
    parameters.preconditions(Preconditions { uid, resource_version: None })
}

/// Describes an object that still exists, and what blocks its deletion.
fn describe_remaining_object(object: &Value) -> String {
    let finalizers: Vec<&str> =
        json::list(object, "/metadata/finalizers").iter().filter_map(Value::as_str).collect();
    let blocker =
        if finalizers.is_empty() { "its controller".to_owned() } else { finalizers.join(", ") };
    format!(
        "{} {} is kept by {blocker}",
        json::text(object, "/kind"),
        json::text(object, "/metadata/name")
    )
}
