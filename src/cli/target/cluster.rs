//! The provider for Kubernetes clusters. It connects to an existing cluster or creates one with
//! kind or k3d, and cleans up after the run.

use super::TargetArgs;
use anyhow::{Context as _, anyhow};
use async_trait::async_trait;
use futures::future::join;
use redis_conformance_images::{CLIENT_IMAGE, Programs, Replacement, supply::ImageSupplier};
use redis_conformance_kube::{
    Access, Cluster, Journal, Network, source,
    source::{ClusterTool, Existing, ManagedCluster, Source},
};
use redis_conformance_manifest::Object;
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::case::Provider;
use redis_conformance_target::{Target, TargetError};
use std::{
    env,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::OnceCell;

/// A cluster, shared by all scenarios of the run.
pub(in crate::cli) struct SharedCluster {
    target_args: TargetArgs,
    /// Whether a cluster that is created for the run is left running afterwards.
    keep: bool,
    /// Set once no remaining scenario needs more than a few nodes. If that happens before
    /// `prepare`, a small cluster is created. If it happens later, `start` removes idle nodes.
    needs_few_nodes: AtomicBool,
    /// The objects whose Redis images `prepare` loads.
    expected_objects: Mutex<Vec<Object>>,
    /// The programs of this machine that can run in the place of an image.
    programs: Programs,
    /// Brings images into a kind or k3d cluster.
    supplier: Arc<ImageSupplier>,
    /// Empty until `prepare` is called.
    resources: OnceCell<ClusterResources>,
}

/// The resources that `prepare` acquires and `finish` releases.
struct ClusterResources {
    /// Provides the cluster, and deletes it at the end if it was created for this run.
    source: Arc<dyn Source>,
    journal: Arc<Journal>,
    /// Empty until the cluster has answered. `finish` needs the other two fields even if it never
    /// does.
    cluster: OnceCell<Arc<Cluster>>,
}

impl ClusterResources {
    fn is_deleted_after_run(&self) -> bool {
        !self.source.stays()
    }
}

/// Returns the tool that creates the cluster of `--target kind` or `--target k3d`.
pub(super) fn cluster_tool(target_args: &TargetArgs) -> ClusterTool {
    if target_args.target == "k3d" { ClusterTool::K3d } else { ClusterTool::Kind }
}

impl SharedCluster {
    pub(super) fn new(
        target_args: &TargetArgs,
        config: &Config,
        keep: bool,
        supplier: ImageSupplier,
    ) -> Self {
        let programs = Programs::new(config.built_ins, &config.images);
        Self {
            target_args: target_args.clone(),
            keep,
            needs_few_nodes: AtomicBool::new(false),
            expected_objects: Mutex::default(),
            programs,
            supplier: Arc::new(supplier),
            resources: OnceCell::new(),
        }
    }

    fn cluster(&self) -> Result<&Arc<Cluster>, TargetError> {
        self.resources
            .get()
            .and_then(|resources| resources.cluster.get())
            .ok_or_else(|| TargetError::broken("using the cluster", anyhow!("there is none")))
    }

    /// Returns the existing cluster of `--context`, or else a kind or k3d cluster.
    fn source(&self, run_name: &str, folder: &Path) -> anyhow::Result<Arc<dyn Source>> {
        if let Some(context) = &self.target_args.context {
            let access = Access { kubeconfig: self.kubeconfig()?, context: context.clone() };
            let image =
                self.target_args.client_image.clone().unwrap_or_else(|| CLIENT_IMAGE.to_owned());
            return Ok(Arc::new(Existing::of(access, image, self.target_args.namespace.clone())));
        }

        // The end of the run's name tells apart the clusters of different runs.
        let run_suffix = run_name.rsplit_once('-').map_or(run_name, |(_, suffix)| suffix);
        let name = match &self.target_args.cluster_name {
            Some(name) => name.clone(),
            None => format!("redis-conformance-{run_suffix}"),
        };
        let mut cluster = ManagedCluster::named(
            cluster_tool(&self.target_args),
            name,
            self.keep,
            folder.to_path_buf(),
        )?
        .with_supplier(Arc::clone(&self.supplier));
        // A cluster that is kept gets all its nodes, because a later run may need them.
        if self.needs_few_nodes.load(Ordering::Relaxed) && !self.keep {
            cluster = cluster.with_few_nodes();
        }
        Ok(Arc::new(cluster))
    }

    /// Returns the file of `--kubeconfig`, or the files in `KUBECONFIG`, or else `~/.kube/config`.
    fn kubeconfig(&self) -> anyhow::Result<PathBuf> {
        if let Some(path) = &self.target_args.kubeconfig {
            return Ok(path.clone());
        }
        let from_variable = env::var_os("KUBECONFIG")
            .filter(|paths| env::split_paths(paths).any(|path| path.is_file()))
            .map(PathBuf::from);
        let in_home = || env::var_os("HOME").map(|home| PathBuf::from(home).join(".kube/config"));
        from_variable.or_else(in_home).context(
            "neither KUBECONFIG nor HOME says where the kubeconfig is; name it by --kubeconfig",
        )
    }
}

#[async_trait]
impl Provider for SharedCluster {
    async fn prepare(&self, run_name: &str, folder: &Path) -> anyhow::Result<()> {
        let new_resources = ClusterResources {
            source: self.source(run_name, folder)?,
            journal: Arc::new(Journal::begin(run_name)?),
            cluster: OnceCell::new(),
        };
        let resources = self.resources.get_or_init(|| async { new_resources }).await;

        let source = Arc::clone(&resources.source);
        let journal = Arc::clone(&resources.journal);
        let programs = self.programs.clone();
        let network = if self.target_args.allow_network { Network::Open } else { Network::Closed };
        // `reach` gets the cluster from its source and connects to it. The cluster is stored before
        // `make_ready` creates anything on it, so that `finish` cleans up even after a failure or
        // an interruption.
        let cluster = resources
            .cluster
            .get_or_try_init(|| source::reach(source, run_name, programs, network, journal))
            .await?;
        let objects = self.expected_objects.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let (ready, ()) = join(cluster.make_ready(), cluster.preload_redis_images(&objects)).await;
        ready
    }

    async fn start(&self, _name: &str, alone: bool) -> Result<Arc<dyn Target>, TargetError> {
        let cluster = self.cluster()?;
        // `alone` is set for a scenario that may disturb all others. This call then waits until no
        // other scenario runs.
        let environment = cluster.scenario(alone).await;

        // Nodes may be removed only while no scenario has pods, so only `alone` gives the chance.
        if alone && self.can_remove_nodes() && self.needs_few_nodes.load(Ordering::Relaxed) {
            cluster.remove_idle_workers().await?;
        }
        Ok(environment)
    }

    fn can_remove_nodes(&self) -> bool {
        let is_kind = cluster_tool(&self.target_args) == ClusterTool::Kind;
        is_kind && self.resources.get().is_some_and(ClusterResources::is_deleted_after_run)
    }

    /// Records the announcement that no remaining scenario needs more than a few nodes.
    fn needs_few_nodes(&self) {
        self.needs_few_nodes.store(true, Ordering::Relaxed);
    }

    fn will_apply(&self, objects: &[Object]) {
        let mut expected = self.expected_objects.lock().unwrap_or_else(PoisonError::into_inner);
        expected.extend_from_slice(objects);
    }

    async fn install_operator(&self, objects: &[Object]) -> anyhow::Result<Option<String>> {
        self.cluster()?.install_operator(objects).await
    }

    async fn operator_log(&self) -> Result<Option<String>, TargetError> {
        self.cluster()?.operator_log().await
    }

    fn remarks(&self) -> Vec<String> {
        let of_images = self.replacements().into_iter().map(|replacement| replacement.remark);
        of_images.chain(self.cluster().into_iter().flat_map(|cluster| cluster.remarks())).collect()
    }

    fn replacements(&self) -> Vec<Replacement> {
        let replaced_images = self.cluster().map_or_default(|cluster| cluster.replaced_images());
        let replacement = |image: &String| Replacement {
            image: image.clone(),
            remark: format!("{image} cannot be pulled: programs of this machine run in its place"),
            pull_failed: false,
        };
        replaced_images.iter().map(replacement).collect()
    }

    fn is_shared(&self) -> bool {
        true
    }

    /// Returns the timeout for waits that no manifest or feature gives a time for. It is long
    /// because the nodes may share few cores with all their pods. A Service has been seen to take
    /// 50 s to route to a ready pod.
    fn patience(&self) -> Duration {
        Duration::from_mins(3)
    }

    async fn finish(&self) -> anyhow::Result<()> {
        let Some(ClusterResources { source, journal, cluster }) = self.resources.get() else {
            return Ok(());
        };
        if let Some(cluster) = cluster.get() {
            let outlives_run = source.stays();
            if outlives_run {
                // Removes the run's objects. Otherwise they go when the cluster is deleted.
                cluster.clear().await?;
            }
            // Records in the journal that the run's objects need no more cleanup.
            cluster.forget()?;
        }

        // Deletes the cluster, unless it outlives the run.
        source.give_back(journal).await?;
        journal.end()
    }
}
