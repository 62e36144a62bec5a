//! A run's connection to one cluster, and the state that its scenarios share.
//!
//! A [`Source`] creates or finds the cluster, [`reach`] connects to it, and [`Cluster::clear`]
//! deletes the run's objects at the end.
//!
//! A fixture is a stand-in that runs one of our example programs.

use super::{
    access::Access,
    error::{cluster_failure, ignore_if_gone, readable, rules_out_our_objects},
    existing_namespace::ExistingNamespace,
    fence::{MIN_GRACE_SECONDS, Network, Witness},
    journal::{Debt, Journal, RepairAction},
    kinds::{ServedKind, ServedKinds},
    names::RUN_LABEL,
    nodes::Nodes,
    pull_secrets::PullSecrets,
    watches::Watches,
    workers::OBSERVER_LABEL,
};
use anyhow::Context as _;
use async_trait::async_trait;
use kube::{
    Client, ResourceExt as _,
    api::{DeleteParams, ListParams, Patch, PatchParams},
};
use redis_conformance_base::wait::{Look, Until, at_most};
use redis_conformance_images::{Image, Programs};
use redis_conformance_manifest::{json, operator::CRD};
use redis_conformance_target::TargetError;
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard, OnceLock, PoisonError,
        atomic::{AtomicBool, AtomicUsize},
    },
    time::Duration,
};
use tokio::sync::{OnceCell, RwLock};

/// How long deleting a namespace may take: its pods' grace periods, the deletion of its claims, and
/// a margin for a busy machine.
pub(super) const DELETION_TIMEOUT: Duration = Duration::from_secs(180);

/// How long an autoscaler may take to add a node. Three to four minutes are usual.
const NEW_NODE_TIMEOUT: Duration = Duration::from_mins(5);

/// How long the requests that delete a run's objects of one kind may take.
const DELETE_REQUESTS_TIMEOUT: Duration = Duration::from_secs(60);

/// The number of scenarios that use a cluster-scoped object. A scenario holds the lock while it
/// claims or deletes the object.
type UserCount = Arc<tokio::sync::Mutex<usize>>;

/// The name of an image, its pull policy, and the names of the Secrets with which it is pulled.
type ImageRequest = (String, String, Vec<String>);

/// The cached availability of one image.
type ImageCheck = Arc<OnceCell<ImageAvailability>>;

/// Whether the cluster can run an image.
///
/// * `Ok(None)`: it can.
/// * `Ok(Some(name))`: it runs our example program of this name, a fixture, in the image's place.
/// * `Err(reason)`: the image is unavailable.
pub(super) type ImageAvailability = Result<Option<&'static str>, String>;

/// The result of testing whether the cluster enforces something, such as network policies.
///
/// * `Ok(Ok(()))`: the cluster enforces it.
/// * `Ok(Err(observation))`: the cluster does not, and the text says what happened instead.
/// * `Err(reason)`: the test gave no answer.
pub(super) type EnforcementCheck = Result<Result<(), String>, String>;

/// Provides a run with a cluster, and releases the cluster afterwards.
#[async_trait]
pub trait Source: Send + Sync {
    /// Creates or finds the cluster, and returns when it is ready for use.
    ///
    /// # Errors
    /// No cluster is available. The error says how to get one.
    async fn get(&self, journal: &Journal) -> anyhow::Result<ClusterInfo>;

    /// Imports an image into every node that lacks it.
    ///
    /// If `stand_in` is given, the nodes get that under the name `image`. Otherwise the image comes
    /// from this machine's Docker, which pulls it if necessary. The inner error says why Docker
    /// cannot get it.
    ///
    /// # Errors
    /// The image is on this machine, but the cluster does not accept it.
    async fn bring(
        &self,
        image: &str,
        stand_in: Option<Image>,
    ) -> anyhow::Result<Result<(), String>>;

    /// Whether the image that was imported under this name is a stand-in, which the command
    /// `redis-conformance image` has built.
    ///
    /// # Errors
    /// Docker does not answer.
    #[doc(hidden)]
    async fn has_stand_in(&self, _image: &str) -> anyhow::Result<bool> {
        Ok(false)
    }

    /// Pauses a node for the rest of the run.
    ///
    /// # Errors
    /// The node could not be paused.
    #[doc(hidden)]
    async fn pause(&self, node: &str) -> anyhow::Result<()> {
        anyhow::bail!("{node} belongs to a cluster that is not ours")
    }

    /// Whether the cluster still exists after the run.
    fn stays(&self) -> bool;

    /// Deletes the cluster at the end of the run, or keeps it for the next run.
    ///
    /// # Errors
    /// The cluster should have been deleted but still exists.
    async fn give_back(&self, journal: &Journal) -> anyhow::Result<()>;
}

/// The description of a cluster that a [`Source`] provides.
#[derive(Clone)]
pub struct ClusterInfo {
    /// The target's name, such as `kind`.
    pub target: &'static str,
    /// How to connect to the cluster.
    pub access: Access,
    /// Control over the nodes; `None` for an existing cluster. With it, the cluster belongs to this
    /// run alone, which may cause cluster-wide faults and import images.
    pub nodes: Option<Nodes>,
    /// The existing, empty namespace to which `--namespace` confines the run; `None` if the run may
    /// create its own namespaces.
    pub lent: Option<String>,
    /// The image of the client pods.
    pub client_image: String,
}

/// A cluster that a run is connected to. All scenarios of the run share it.
pub struct Cluster {
    pub(super) info: ClusterInfo,
    pub(super) source: Arc<dyn Source>,
    pub(super) client: Client,
    /// A client that repeats no request.
    pub(super) eviction_client: Client,
    pub(super) kinds: Arc<ServedKinds>,
    /// The run's id, which is the value of [`RUN_LABEL`] on its objects.
    pub(super) run_id: String,
    pub(super) network: Network,
    /// The pod by which others find out that their network is closed, once it runs.
    pub(super) witness: OnceLock<Witness>,
    /// Whether the cluster has an observer node, which is a node that is reserved for client pods.
    pub(super) has_observer_node: bool,
    /// The programs of this machine from which stand-ins are built.
    pub(super) programs: Programs,
    /// The images that were checked.
    pub(super) image_checks: Mutex<BTreeMap<ImageRequest, ImageCheck>>,
    /// The Secrets with which our own pods pull on an existing cluster.
    pull_secrets: Mutex<PullSecrets>,
    /// The well-known public images, such as `redis:7`, that were replaced by programs of this
    /// machine.
    pub(super) replaced_image_names: Mutex<Vec<String>>,
    /// The applets of BusyBox that the stand-in of each image must not use.
    pub(super) replaced_applets: Mutex<BTreeMap<String, BTreeSet<&'static str>>>,
    pub(super) journal: Arc<Journal>,
    /// The results of the probe pod, once it has run.
    pub(super) probe_results: OnceCell<ProbeResults>,
    /// Whether the cluster enforces NetworkPolicies.
    pub(super) network_policy_check: OnceCell<EnforcementCheck>,
    /// Whether the cluster enforces PodDisruptionBudgets.
    pub(super) disruption_budget_check: OnceCell<EnforcementCheck>,
    /// Scenarios that share the cluster hold this for reading. A scenario that needs the cluster to
    /// itself holds it for writing.
    pub(super) sharing_lock: Arc<RwLock<()>>,
    /// The number that the next scenario gets.
    pub(super) next_scenario_number: AtomicUsize,
    /// Whether a scenario has private folders on the nodes.
    pub(super) has_host_folders: AtomicBool,
    /// The sentences for the report that concern no single deployment.
    remarks: Mutex<BTreeSet<String>>,
    /// The users of each cluster-scoped object, by kind and name.
    user_counts: Mutex<BTreeMap<(String, String), UserCount>>,
    /// The id of the journal entry that says to delete the run's objects.
    cleanup_id: Debt,
    /// The namespaces whose deletion was requested.
    deleted_namespaces: Mutex<BTreeSet<String>>,
}

/// The results of the probe pod, which tests what the container runtime enforces.
#[derive(Clone, Debug)]
pub(super) struct ProbeResults {
    /// `Ok` if a container that exceeds its memory limit is killed. Otherwise, what happened.
    pub(super) memory: Result<(), String>,
    /// `Ok` if processes run as the user in `runAsUser`. Otherwise, what happened.
    pub(super) user: Result<(), String>,
}

/// Gets a cluster from `source`, connects to it, and discovers the kinds that it serves.
///
/// # Errors
/// No cluster is available, it does not answer, or the journal cannot be written.
pub async fn reach(
    source: Arc<dyn Source>,
    run_id: &str,
    programs: Programs,
    network: Network,
    journal: Arc<Journal>,
) -> anyhow::Result<Arc<Cluster>> {
    connect(source, run_id, programs, network, journal).await.map_err(readable)
}

async fn connect(
    source: Arc<dyn Source>,
    run_id: &str,
    programs: Programs,
    network: Network,
    journal: Arc<Journal>,
) -> anyhow::Result<Arc<Cluster>> {
    let info = source.get(&journal).await?;
    let Access { kubeconfig, context } = &info.access;
    let client = info.access.connect().await?;
    let kinds = ServedKinds::discover(&client).await.with_context(|| {
        format!("the cluster of context {context} in {} does not answer", kubeconfig.display())
    })?;
    let eviction_client = info.access.connect_without_retries().await?;
    let has_observer = has_observer_node(&kinds).await?;

    // Record the cleanup before any object is created. The journal "owes" it until
    // `Cluster::forget` marks it as "healed".
    let cleanup_id = journal.owes(RepairAction::DeleteObjects {
        access: info.access.clone(),
        run: run_id.into(),
        lent: info.lent.clone(),
    })?;

    Ok(Arc::new(Cluster {
        info,
        source,
        client,
        eviction_client,
        kinds: Arc::new(kinds),
        run_id: run_id.to_owned(),
        network,
        witness: OnceLock::new(),
        has_observer_node: has_observer,
        programs,
        image_checks: Mutex::default(),
        pull_secrets: Mutex::default(),
        replaced_image_names: Mutex::default(),
        replaced_applets: Mutex::default(),
        journal,
        probe_results: OnceCell::new(),
        network_policy_check: OnceCell::new(),
        disruption_budget_check: OnceCell::new(),
        sharing_lock: Arc::default(),
        next_scenario_number: AtomicUsize::new(1),
        has_host_folders: AtomicBool::new(false),
        remarks: Mutex::default(),
        user_counts: Mutex::default(),
        cleanup_id,
        deleted_namespaces: Mutex::default(),
    }))
}

/// Whether the cluster has a node that is reserved for client pods.
async fn has_observer_node(kinds: &ServedKinds) -> anyhow::Result<bool> {
    let nodes = kinds.named("Node").context("the cluster serves no nodes")?.api("");
    match nodes.list(&ListParams::default().labels(OBSERVER_LABEL)).await {
        Ok(observers) => Ok(!observers.items.is_empty()),
        // A user who may not list the nodes cannot choose one.
        Err(kube::Error::Api(status)) if status.is_forbidden() => Ok(false),
        Err(error) => Err(error).context("the cluster does not tell its nodes"),
    }
}

impl Cluster {
    /// Whether others use the cluster, so that the run has no control over its nodes.
    pub(super) fn is_existing(&self) -> bool {
        self.info.nodes.is_none()
    }

    pub(super) fn pull_secrets(&self) -> MutexGuard<'_, PullSecrets> {
        self.pull_secrets.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns how long a pod without a node may have to wait for an autoscaler.
    pub(super) fn new_node_timeout(&self) -> Duration {
        if self.is_existing() { NEW_NODE_TIMEOUT } else { Duration::ZERO }
    }

    pub(super) fn remark(&self, remark: String) {
        self.remarks.lock().unwrap_or_else(PoisonError::into_inner).insert(remark);
    }

    /// Returns the sentences for the report, such as the names of volumes that stay.
    #[doc(hidden)]
    pub fn remarks(&self) -> Vec<String> {
        self.remarks.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    /// Returns the namespace of `--namespace`, or `None` if the run creates its own.
    pub(super) fn existing_namespace(&self) -> Option<ExistingNamespace<'_>> {
        let namespace = self.info.lent.as_deref()?;
        Some(ExistingNamespace { kinds: &self.kinds, namespace })
    }

    /// Claims the namespace of `--namespace`, if any, and makes sure that client pods can start.
    ///
    /// # Errors
    /// The cluster cannot be used. Objects that were created so far must still be cleared.
    pub async fn make_ready(&self) -> anyhow::Result<()> {
        if let Some(namespace) = self.existing_namespace() {
            namespace
                .claim(&self.run_id)
                .await
                .map_err(|error| cluster_failure("taking the namespace that was lent", error))?;
        }

        // On an existing cluster, the image may need a pull Secret of the manifests.
        if self.is_existing() && self.lacks_login_for_client_image().await? {
            return Ok(());
        }
        Ok(self.require_client_image().await?)
    }

    /// Records in the journal that the run's objects need no cleanup. Call it after
    /// [`Self::clear`], or when the whole cluster is about to be deleted.
    ///
    /// # Errors
    /// The journal cannot be written.
    pub fn forget(&self) -> anyhow::Result<()> {
        self.journal.healed(self.cleanup_id)
    }

    /// Looks up a kind that every cluster is expected to serve.
    pub(super) fn kind(&self, name: &str) -> Result<&ServedKind, TargetError> {
        self.kinds.named(name).ok_or_else(|| {
            cluster_failure(
                "asking for a kind",
                anyhow::anyhow!("the API server does not serve {name}"),
            )
        })
    }

    fn run_namespace_name(&self) -> String {
        format!("redis-conformance-{}", self.run_id)
    }

    /// Returns the namespace for objects that serve the whole run, such as probe pods, and creates
    /// it if necessary. With `--namespace`, it returns that namespace.
    pub(super) async fn ensure_run_namespace(&self) -> Result<String, TargetError> {
        self.ensure_namespace(self.run_namespace_name()).await
    }

    /// Creates a namespace of the run, and returns its name. With `--namespace`, it returns that one.
    pub(super) async fn ensure_namespace(&self, name: String) -> Result<String, TargetError> {
        if let Some(namespace) = &self.info.lent {
            return Ok(namespace.clone());
        }

        let manifest = json!({
            "apiVersion": "v1",
            "kind": "Namespace",
            "metadata": { "name": name, "labels": { RUN_LABEL: self.run_id } },
        });
        self.kind("Namespace")?
            .create_if_absent("", manifest)
            .await
            .map_err(|error| cluster_failure(format!("making namespace {name}"), error))?;
        Ok(name)
    }

    /// Returns the counter of the scenarios that use a cluster-scoped object.
    pub(super) fn user_count(&self, kind: &str, name: &str) -> UserCount {
        let mut counts = self.user_counts.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(counts.entry((kind.to_owned(), name.to_owned())).or_default())
    }

    /// Ends one scenario's use of a cluster-scoped object. The last user deletes the object.
    pub(super) async fn release_shared_object(
        &self,
        kind: &str,
        name: &str,
    ) -> Result<(), TargetError> {
        let count = self.user_count(kind, name);
        let mut count = count.lock().await;
        *count = count.saturating_sub(1);
        if *count > 0 {
            return Ok(());
        }

        let deleted = self.kind(kind)?.api("").delete(name, &DeleteParams::default()).await;
        ignore_if_gone(deleted)
            .map_err(|error| cluster_failure(format!("deleting {kind} {name}"), error))
    }

    /// Requests the deletion of a namespace. [`Self::clear`] waits for it at the end of the run.
    pub(super) async fn delete_namespace(&self, namespace: &str) -> Result<(), TargetError> {
        self.deleted_namespaces
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(namespace.to_owned());
        let api = self.kind("Namespace")?.api("");
        let deleted = api.delete(namespace, &DeleteParams::default()).await;
        ignore_if_gone(deleted)
            .map_err(|error| cluster_failure(format!("deleting namespace {namespace}"), error))?;

        // The rest only saves time. Kubernetes begins to empty a deleted namespace after five
        // seconds. If it then finds an object in use, such as a pod's claim, it waits eight more.
        // Nothing in the namespace is needed any more and pods need not stop gracefully, so delete
        // the pods and claims right away.
        if let Err(error) = self.delete_pods_and_claims(namespace).await {
            tracing::debug!(%error, namespace, "what is in it goes with the namespace");
        }
        Ok(())
    }

    async fn delete_pods_and_claims(&self, namespace: &str) -> anyhow::Result<()> {
        let pods = self.kind("Pod")?.api(namespace);
        let quickly = DeleteParams::default().grace_period(MIN_GRACE_SECONDS);
        pods.delete_collection(&quickly, &ListParams::default()).await?;

        let claims = self.kind("PersistentVolumeClaim")?.api(namespace);
        for claim in claims.list_metadata(&ListParams::default()).await? {
            ignore_if_gone(claims.delete(&claim.name_any(), &DeleteParams::default()).await)?;
        }
        Ok(())
    }

    /// Deletes the objects that the run created, and waits until they are gone.
    ///
    /// # Errors
    /// An object remains. The error names it and what blocks its deletion.
    pub async fn clear(&self) -> Result<(), TargetError> {
        let namespace_cleared = match self.existing_namespace() {
            Some(namespace) => namespace.release(&self.run_id).await,
            None => self.delete_namespace(&self.run_namespace_name()).await.map_err(Into::into),
        };
        // The cluster-scoped objects are deleted even if the namespace could not be cleared.
        let cluster_cleared = delete_run_objects(&self.kinds, &self.run_id).await;
        namespace_cleared
            .and(cluster_cleared)
            .map_err(|error| cluster_failure("clearing the cluster", error))?;

        self.wait_for_deleted_namespaces().await?;
        self.delete_host_folders().await
    }

    async fn wait_for_deleted_namespaces(&self) -> Result<(), TargetError> {
        let kind = self.kind("Namespace")?;
        let watches = Watches::default();
        let deleted =
            self.deleted_namespaces.lock().unwrap_or_else(PoisonError::into_inner).clone();
        // With `--namespace` none was deleted, and the user may not be allowed to list namespaces.
        if deleted.is_empty() {
            return Ok(());
        }

        Until::within(DELETION_TIMEOUT)
            .on(watches.changes())
            .met("the run's namespaces to be gone", || {
                poll_namespaces_gone(&watches, kind, &deleted)
            })
            .await
    }
}

async fn poll_namespaces_gone(
    watches: &Watches,
    namespace_kind: &ServedKind,
    names: &BTreeSet<String>,
) -> Result<Look<()>, TargetError> {
    let mut remaining = Vec::new();
    for namespace in watches.list(namespace_kind, "").await? {
        if names.contains(json::text(&namespace, "/metadata/name")) {
            remaining.push(describe_remaining_namespace(&namespace));
        }
    }

    if remaining.is_empty() { Ok(Look::Ready(())) } else { Ok(Look::NotYet(remaining.join("; "))) }
}

/// Describes a namespace that still exists, with the reasons that its conditions give.
fn describe_remaining_namespace(namespace: &Value) -> String {
    let messages: Vec<&str> = json::list(namespace, "/status/conditions")
        .iter()
        .filter(|condition| condition["status"] == "True")
        .filter_map(|condition| condition["message"].as_str())
        .collect();
    format!(
        "namespace {} is {}: {}",
        json::text(namespace, "/metadata/name"),
        json::text(namespace, "/status/phase"),
        messages.join(", ")
    )
}

/// Deletes the namespaces and other cluster-scoped objects that carry a run's label.
///
/// A failure with one kind does not stop the others, and the first error is returned.
pub(super) async fn delete_run_objects(kinds: &ServedKinds, run_id: &str) -> anyhow::Result<()> {
    let selector = ListParams::default().labels(&format!("{RUN_LABEL}={run_id}"));

    let mut first_failure = Ok(());
    for kind in kinds.cluster_scoped() {
        let deletion = delete_selected(kinds, kind, &selector);
        let condition = "what a run left on the cluster to be deleted";
        let deleted = match at_most(DELETE_REQUESTS_TIMEOUT, condition, deletion).await {
            Some(Ok(())) => Ok(()),
            // The run has no objects of a kind that the user may not list, or that no longer
            // exists.
            Some(Err(error)) if rules_out_our_objects(&error) => Ok(()),
            Some(Err(error)) => Err(anyhow::Error::from(error)),
            None => Err(anyhow::anyhow!(
                "the API server did not answer within {} s",
                DELETE_REQUESTS_TIMEOUT.as_secs()
            )),
        };

        let doing = || format!("deleting each {} of run {run_id}", kind.resource.kind);
        first_failure = first_failure.and(deleted.with_context(doing));
    }
    first_failure
}

/// Deletes the selected objects of one cluster-scoped kind.
async fn delete_selected(
    kinds: &ServedKinds,
    kind: &ServedKind,
    selector: &ListParams,
) -> kube::Result<()> {
    let api = kind.api("");
    for object in api.list(selector).await?.items {
        let name = object.name_any();
        // A CustomResourceDefinition stays until all resources of its kind are gone.
        if kind.resource.kind == CRD
            && let Some(custom_kind) = kind_defined_by(kinds, &name)
        {
            force_delete_custom_resources(custom_kind).await?;
        }
        ignore_if_gone(api.delete(&name, &DeleteParams::default()).await)?;
    }
    Ok(())
}

/// Returns the namespaced kind that the CustomResourceDefinition of this name defines.
fn kind_defined_by<'k>(kinds: &'k ServedKinds, definition_name: &str) -> Option<&'k ServedKind> {
    kinds
        .namespaced()
        .find(|kind| definition_name == format!("{}.{}", kind.resource.plural, kind.resource.group))
}

/// Deletes all resources of a custom kind that the run installed, and removes their finalizers.
///
/// A finalizer blocks a deletion until the resource's operator removes it. But the operator is
/// being deleted too, so it would never do that.
async fn force_delete_custom_resources(kind: &ServedKind) -> kube::Result<()> {
    // The API server builds its cache for a custom kind at the first request. Until that is ready,
    // it refuses a list without a limit (status 429). So set a limit that is never reached.
    let with_limit = ListParams::default().limit(u32::MAX);
    let remove_finalizers = Patch::Merge(json!({ "metadata": { "finalizers": null } }));

    for resource in kind.cluster_wide_api().list(&with_limit).await? {
        let api = kind.api(&resource.namespace().unwrap_or_default());
        let name = resource.name_any();
        ignore_if_gone(api.delete(&name, &DeleteParams::default()).await)?;
        ignore_if_gone(api.patch(&name, &PatchParams::default(), &remove_finalizers).await)?;
    }
    Ok(())
}
