//! One cluster as a run uses it: how it is reached, what it can do, and what of the run is on it.

use super::{
    access::Access,
    error::{broken, gone, holds_nothing_of_ours},
    journal::{Debt, Healing, Journal},
    kinds::{Kind, Kinds},
    lent::Lent,
    names::RUN_LABEL,
    nodes::Nodes,
    watches::Watches,
    workers::OBSERVER,
};
use crate::{
    base::wait::{Look, Until, at_most},
    manifest::{json, operator::CRD},
    targets::{
        TargetError,
        image::{Image, Programs},
    },
};
use anyhow::Context as _;
use async_trait::async_trait;
use kube::{
    Client, ResourceExt as _,
    api::{DeleteParams, ListParams, Patch, PatchParams},
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, PoisonError, atomic::AtomicUsize},
    time::Duration,
};
use tokio::sync::{OnceCell, RwLock};

/// Until a namespace is gone: its pods' grace, its claims, and what a loaded machine adds.
pub(super) const GONE: Duration = Duration::from_secs(180);

/// How many scenarios have an object that is in no namespace; held by the one that makes or deletes
/// it.
type Users = Arc<tokio::sync::Mutex<usize>>;

/// Whether an image is there, and which fixture of ours that is; or why not. Found out once.
type Found = Arc<OnceCell<Result<Option<&'static str>, String>>>;

/// Whether the cluster carries something out: the inner error is what was seen instead, the outer
/// one why that is unknown.
pub(super) type Tried = Result<Result<(), String>, String>;

/// Gives a run its cluster, and takes it back.
#[async_trait]
pub trait Source: Send + Sync {
    /// The cluster, ready to be used.
    ///
    /// # Errors
    /// There is none to be had; the error says how to get one.
    async fn get(&self, journal: &Journal) -> anyhow::Result<Given>;

    /// Brings an image to every node that lacks it: what stands for it on this machine, or else the
    /// one of that name from this machine's Docker, which pulls it where it must; the inner error
    /// is its reason.
    ///
    /// # Errors
    /// The image is here, and the cluster does not take it.
    async fn bring(
        &self,
        image: &str,
        stand_in: Option<Image>,
    ) -> anyhow::Result<Result<(), String>>;

    /// Whether the image that was brought under this name is one that the command `image` has made.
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
    /// It still runs.
    #[doc(hidden)]
    async fn pause(&self, node: &str) -> anyhow::Result<()> {
        anyhow::bail!("{node} belongs to a cluster that is not ours")
    }

    /// Whether the cluster is there when the run is over.
    fn stays(&self) -> bool;

    /// The run is over: the cluster goes, or stays for the next one.
    ///
    /// # Errors
    /// It stays and should not.
    async fn give_back(&self, journal: &Journal) -> anyhow::Result<()>;
}

/// What a source knows of the cluster that it gives.
#[derive(Clone)]
pub struct Given {
    /// The target's name: `kind`.
    pub target: &'static str,
    /// How it is reached.
    pub access: Access,
    /// Its nodes, where we have power over them: the cluster is the run's alone then, which may
    /// disturb it and bring images to it.
    pub nodes: Option<Nodes>,
    /// The one namespace that the run may use, which must be there and hold nobody's work; `None`
    /// where it may make its own.
    pub lent: Option<String>,
    /// The image of the client pods.
    pub client_image: String,
}

/// One cluster.
pub struct Cluster {
    pub(super) given: Given,
    pub(super) source: Arc<dyn Source>,
    pub(super) client: Client,
    pub(super) kinds: Arc<Kinds>,
    pub(super) run: String,
    pub(super) has_observer: bool,
    pub(super) programs: Programs,
    /// By name and pull policy.
    pub(super) images: Mutex<BTreeMap<(String, String), Found>>,
    pub(super) stand_ins: Mutex<Vec<String>>,
    pub(super) journal: Arc<Journal>,
    pub(super) probed: OnceCell<Probed>,
    pub(super) policies: OnceCell<Tried>,
    pub(super) budgets: OnceCell<Tried>,
    /// Held for reading by scenarios that share the cluster, for writing by one that disturbs it.
    pub(super) gate: Arc<RwLock<()>>,
    /// The number of the next one.
    pub(super) scenarios: AtomicUsize,
    /// By kind and name.
    users: Mutex<BTreeMap<(String, String), Users>>,
    /// What the run has made on the cluster.
    debt: Debt,
    /// Namespaces that were asked to terminate.
    going: Mutex<BTreeSet<String>>,
}

/// What a pod found out that was made for it.
#[derive(Clone, Debug)]
pub(super) struct Probed {
    /// Memory limits kill, or why they are not believed to.
    pub(super) memory: Result<(), String>,
    /// Processes run under the user that they are given, or why not.
    pub(super) user: Result<(), String>,
}

/// Gets the cluster of a source, and asks what it serves.
///
/// # Errors
/// There is none to be had, it does not answer, or the journal cannot be written.
pub async fn reach(
    source: Arc<dyn Source>,
    run: &str,
    programs: Programs,
    journal: Arc<Journal>,
) -> anyhow::Result<Arc<Cluster>> {
    let given = source.get(&journal).await?;
    let Access { kubeconfig, context } = &given.access;
    let client = given.access.connect().await?;
    let kinds = Kinds::discover(&client).await.with_context(|| {
        format!("the cluster of context {context} in {} does not answer", kubeconfig.display())
    })?;
    let nodes = kinds.named("Node").context("the cluster serves no nodes")?;
    let has_observer = match nodes.api("").list(&ListParams::default().labels(OBSERVER)).await {
        Ok(observers) => !observers.items.is_empty(),
        // A user that may not see the nodes has no observer to choose.
        Err(kube::Error::Api(status)) if status.is_forbidden() => false,
        Err(error) => return Err(error).context("the cluster does not tell its nodes"),
    };
    let (access, lent) = (given.access.clone(), given.lent.clone());
    let debt = journal.owes(Healing::DeleteObjects { access, run: run.into(), lent })?;
    Ok(Arc::new(Cluster {
        given,
        source,
        client,
        kinds: Arc::new(kinds),
        run: run.to_owned(),
        has_observer,
        programs,
        images: Mutex::default(),
        stand_ins: Mutex::default(),
        journal,
        probed: OnceCell::new(),
        policies: OnceCell::new(),
        budgets: OnceCell::new(),
        gate: Arc::default(),
        scenarios: AtomicUsize::new(1),
        users: Mutex::default(),
        debt,
        going: Mutex::default(),
    }))
}

impl Cluster {
    /// The namespace that was lent, if one was.
    pub(super) fn lent_namespace(&self) -> Option<Lent<'_>> {
        Some(Lent { kinds: &self.kinds, namespace: self.given.lent.as_deref()? })
    }

    /// Takes the namespace that was lent, and sees to it that client pods can be started.
    ///
    /// # Errors
    /// The cluster cannot be used: it says why. What was made meanwhile is still to be cleared.
    pub async fn make_ready(&self) -> anyhow::Result<()> {
        if let Some(lent) = self.lent_namespace() {
            lent.take(&self.run)
                .await
                .map_err(|error| broken("taking the namespace that was lent", error))?;
        }
        let image = &self.given.client_image;
        if let Err(reason) = self.has_image(image, "IfNotPresent").await? {
            anyhow::bail!(
                "the cluster cannot have the client image {image}: {reason}; `redis-conformance \
                 image` makes it, --client-image names another"
            );
        }
        Ok(())
    }

    /// Nothing of the run is on the cluster any more, or the cluster itself goes.
    ///
    /// # Errors
    /// That cannot be written down.
    pub fn forget(&self) -> anyhow::Result<()> {
        self.journal.healed(self.debt)
    }

    /// The kind of that name, which every cluster serves.
    pub(super) fn kind(&self, name: &str) -> Result<&Kind, TargetError> {
        self.kinds.named(name).ok_or_else(|| {
            broken("asking for a kind", anyhow::anyhow!("the API server does not serve {name}"))
        })
    }

    fn own_name(&self) -> String {
        format!("redis-conformance-{}", self.run)
    }

    /// Makes the namespace for what serves the run as a whole, at the first call; where one was
    /// lent it is that.
    pub(super) async fn own_namespace(&self) -> Result<String, TargetError> {
        if let Some(namespace) = &self.given.lent {
            return Ok(namespace.clone());
        }
        let name = self.own_name();
        let labels = json!({ RUN_LABEL: self.run });
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name, "labels": labels } });
        let made = self.kind("Namespace")?.make("", namespace).await;
        made.map_err(|error| broken(format!("making namespace {name}"), error))?;
        Ok(name)
    }

    /// The scenarios that have an object that is in no namespace.
    pub(super) fn users(&self, kind: &str, name: &str) -> Users {
        let mut all = self.users.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(all.entry((kind.to_owned(), name.to_owned())).or_default())
    }

    /// A scenario needs such an object no more: the last one deletes it.
    pub(super) async fn leave(&self, kind: &str, name: &str) -> Result<(), TargetError> {
        let users = self.users(kind, name);
        let mut users = users.lock().await;
        *users = users.saturating_sub(1);
        if *users > 0 {
            return Ok(());
        }
        gone(self.kind(kind)?.api("").delete(name, &DeleteParams::default()).await)
            .map_err(|error| broken(format!("deleting {kind} {name}"), error))
    }

    /// Deletes a namespace; it is waited for at the end.
    pub(super) async fn let_go(&self, namespace: &str) -> Result<(), TargetError> {
        self.going.lock().unwrap_or_else(PoisonError::into_inner).insert(namespace.to_owned());
        gone(self.kind("Namespace")?.api("").delete(namespace, &DeleteParams::default()).await)
            .map_err(|error| broken(format!("deleting namespace {namespace}"), error))?;
        // The controller looks after five seconds. What it then finds that others hold, as a pod
        // its claim, it leaves for eight more: nothing in it is needed any longer, and pods need
        // not end in order.
        if let Err(error) = self.empty(namespace).await {
            tracing::debug!(%error, namespace, "what is in it goes with the namespace");
        }
        Ok(())
    }

    async fn empty(&self, namespace: &str) -> anyhow::Result<()> {
        let pods = self.kind("Pod")?.api(namespace);
        pods.delete_collection(&DeleteParams::default().grace_period(0), &ListParams::default())
            .await?;
        let claims = self.kind("PersistentVolumeClaim")?.api(namespace);
        for claim in claims.list_metadata(&ListParams::default()).await? {
            gone(claims.delete(&claim.name_any(), &DeleteParams::default()).await)?;
        }
        Ok(())
    }

    /// Deletes what the run made, and waits until it is gone.
    ///
    /// # Errors
    /// Something stays: it is named, with what holds it.
    pub async fn clear(&self) -> Result<(), TargetError> {
        let of_namespace = match self.lent_namespace() {
            Some(lent) => lent.give_back(&self.run).await,
            None => self.let_go(&self.own_name()).await.map_err(Into::into),
        };
        let of_cluster = sweep(&self.kinds, &self.run).await;
        of_namespace.and(of_cluster).map_err(|error| broken("clearing the cluster", error))?;
        let kind = self.kind("Namespace")?;
        let watch = Watches::default();
        let going = self.going.lock().unwrap_or_else(PoisonError::into_inner).clone();
        // A user with `--namespace` need not be allowed to see any.
        if going.is_empty() {
            return Ok(());
        }
        Until::within(GONE)
            .on(watch.changes())
            .met("the run's namespaces to be gone", || async {
                let there = watch.list(kind, "").await?;
                let left: Vec<String> = there
                    .iter()
                    .filter(|namespace| going.contains(json::text(namespace, "/metadata/name")))
                    .map(|it| held(it))
                    .collect();
                Ok(if left.is_empty() { Look::Ready(()) } else { Look::NotYet(left.join("; ")) })
            })
            .await
    }
}

/// A namespace that stays, and what it says of the reason.
fn held(namespace: &Value) -> String {
    let conditions = json::list(namespace, "/status/conditions")
        .iter()
        .filter(|condition| condition["status"] == "True");
    let messages: Vec<&str> =
        conditions.filter_map(|condition| condition["message"].as_str()).collect();
    format!(
        "namespace {} is {}: {}",
        json::text(namespace, "/metadata/name"),
        json::text(namespace, "/status/phase"),
        messages.join(", ")
    )
}

/// Deletes everything of a run that its label names: namespaces, and objects that are in none. One
/// kind that its server cannot serve keeps nobody from deleting the others.
pub(super) async fn sweep(kinds: &Kinds, run: &str) -> anyhow::Result<()> {
    const LIMIT: Duration = Duration::from_secs(60);
    let labelled = ListParams::default().labels(&format!("{RUN_LABEL}={run}"));
    let mut swept = Ok(());
    for kind in kinds.in_no_namespace() {
        let api = kind.api("");
        let work = async {
            for object in api.list(&labelled).await?.items {
                let is_defined = |served: &&Kind| {
                    kind.resource.kind == CRD
                        && object.name_any()
                            == format!("{}.{}", served.resource.plural, served.resource.group)
                };
                if let Some(defined) = kinds.in_namespaces().find(is_defined) {
                    release(defined).await?;
                }
                gone(api.delete(&object.name_any(), &DeleteParams::default()).await)?;
            }
            Ok::<_, kube::Error>(())
        };
        let doing = || format!("deleting each {} of run {run}", kind.resource.kind);
        swept = swept.and(
            match at_most(LIMIT, "what a run left on the cluster to be deleted", work).await {
                Some(Err(error)) if holds_nothing_of_ours(&error) => Ok(()),
                Some(done) => done.with_context(doing),
                None => Err(anyhow::anyhow!(
                    "the API server did not answer within {} s",
                    LIMIT.as_secs()
                ))
                .with_context(doing),
            },
        );
    }
    swept
}

/// Deletes the resources of a definition that a run has installed. Their operator goes too, and
/// would leave its finalizers for ever.
async fn release(kind: &Kind) -> kube::Result<()> {
    // The first request for a custom resource starts its watch cache. Until that is ready, a list
    // without a limit gets 429.
    for resource in kind.everywhere().list(&ListParams::default().limit(u32::MAX)).await? {
        let (api, name) =
            (kind.api(&resource.namespace().unwrap_or_default()), resource.name_any());
        gone(api.delete(&name, &DeleteParams::default()).await)?;
        gone(
            api.patch(
                &name,
                &PatchParams::default(),
                &Patch::Merge(json!({ "metadata": { "finalizers": null } })),
            )
            .await,
        )?;
    }
    Ok(())
}
