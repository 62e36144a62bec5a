//! Creates and deletes clusters with kind or k3d. Their nodes are containers in this machine's
//! Docker.
//!
//! Before a cluster is created, its deletion is recorded as pending in the run's journal.

use super::tools::{
    ClusterToolSpec, K3D, KIND, KIND_NODE_REPOSITORY, MIRRORED_NODE_IMAGE, expand_arguments,
};
use crate::{
    access::Access,
    cluster::{ClusterInfo, Source},
    journal::{Debt, Journal, RepairAction},
    nodes::Nodes,
    program::{HostProgram, QUICK_COMMAND_TIMEOUT},
};
use anyhow::Context as _;
use async_trait::async_trait;
use futures::{FutureExt as _, future::try_join};
use redis_conformance_base::{
    host,
    host::{Host, HostCheck, ThisHost, docker::NODE_IMAGE_VARIABLE},
    output::Stream,
    wait::pause,
};
use redis_conformance_images::{CLIENT_IMAGE, Image, supply::ImageSupplier};
use redis_conformance_registry::{Docker, STANDS_FOR};
use redis_conformance_target::SMALL_CLUSTER_WORKERS;
use std::{
    io::Write as _,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::task::spawn_blocking;

/// How long the creation of a cluster may take once Docker has the node image.
const CREATE_TIMEOUT: Duration = Duration::from_secs(600);
/// No limit in practice: a pull over a slow link may take hours.
const PULL_TIMEOUT: Duration = Duration::from_hours(24 * 7);
/// How long the tool may take to list its clusters or print a kubeconfig.
const QUERY_TIMEOUT: Duration = Duration::from_secs(600);
const DELETE_TIMEOUT: Duration = Duration::from_secs(120);
const NODE_POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The tool that creates a cluster. It is driven through its documented command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClusterTool {
    /// <https://kind.sigs.k8s.io/docs/user/quick-start/>
    Kind,
    /// <https://k3d.io/stable/usage/commands/>
    K3d,
}

impl ClusterTool {
    /// Fails if this machine can neither create such a cluster, nor has one with that name.
    pub async fn check(self, name: &str) -> anyhow::Result<()> {
        // Nothing is created or written, so neither `keep` nor the folder matters.
        let keep = false;
        let cluster = ManagedCluster::named(self, name.into(), keep, PathBuf::new())?;
        cluster.check_host_and_cluster_exists().await.map(drop)
    }
}

/// A kind or k3d cluster that is created for the run, or reused from an earlier run.
pub struct ManagedCluster {
    pub(super) tool: &'static ClusterToolSpec,
    /// The executable of `tool`.
    program: HostProgram,
    pub(super) docker: HostProgram,
    host: Arc<dyn Host>,
    /// Pulls images from the registries that the config file allows.
    pub(super) supplier: Arc<ImageSupplier>,
    name: String,
    /// Whether the cluster is kept after the run.
    keep: bool,
    /// The folder for the tool's configuration file and the kubeconfig.
    folder: PathBuf,
    /// The number of this machine's processor cores.
    pub(super) cores: usize,
    /// Whether a new cluster gets only [`SMALL_CLUSTER_WORKERS`] workers.
    has_few_nodes: bool,
    /// The nodes that are paused for the rest of the run.
    paused: Mutex<Vec<String>>,
    pub(super) images: Mutex<LoadedImages>,
    /// The id of the journal entry for the cluster's deletion, if this run has to delete it.
    deletion_id: Mutex<Option<Debt>>,
}

/// Facts about the images on the nodes that are known without asking the nodes.
#[derive(Default)]
pub(super) struct LoadedImages {
    /// Whether this run has created the cluster, so that no earlier run has left an image.
    pub(super) is_new_cluster: bool,
    /// The digest of the layer with this program, once all nodes have it.
    pub(super) program_layer: Option<String>,
}

impl ManagedCluster {
    /// Prepares the use of the cluster with this name, without creating it yet.
    ///
    /// With `keep`, a cluster that the run creates is not deleted afterwards. The tool's
    /// configuration and the kubeconfig are written to `folder`.
    ///
    /// # Errors
    /// The tool or Docker is not installed.
    pub fn named(
        cluster_tool: ClusterTool,
        name: String,
        keep: bool,
        folder: PathBuf,
    ) -> anyhow::Result<Self> {
        let tool = match cluster_tool {
            ClusterTool::Kind => &KIND,
            ClusterTool::K3d => &K3D,
        };
        Ok(Self {
            tool,
            program: HostProgram::find(tool.name)?,
            docker: HostProgram::find("docker")?,
            host: Arc::new(ThisHost::default()),
            supplier: Arc::new(ImageSupplier::without_settings()),
            name,
            keep,
            folder,
            cores: std::thread::available_parallelism().map_or(1, usize::from),
            has_few_nodes: false,
            paused: Mutex::default(),
            images: Mutex::default(),
            deletion_id: Mutex::default(),
        })
    }

    /// Sets where images are pulled from.
    pub fn with_supplier(self, supplier: Arc<ImageSupplier>) -> Self {
        Self { supplier, ..self }
    }

    /// Limits a new cluster to [`SMALL_CLUSTER_WORKERS`] workers, if the tool allows that.
    pub fn with_few_nodes(self) -> Self {
        Self { has_few_nodes: true, ..self }
    }

    /// Returns the text of the tool's configuration file.
    fn config(&self) -> String {
        let config = self.tool.config;
        if self.has_few_nodes
            && let Some(worker_line) = self.tool.worker_line
        {
            let surplus = config.matches(worker_line).count().saturating_sub(SMALL_CLUSTER_WORKERS);
            return config.replacen(worker_line, "", surplus);
        }
        config.to_owned()
    }

    /// Returns whether the cluster exists. Fails if the host cannot run it, or if it does not exist
    /// and the host cannot create it.
    async fn check_host_and_cluster_exists(&self) -> anyhow::Result<bool> {
        // If both fail, the check has the better message.
        let listing = self.run_tool(self.tool.list, QUERY_TIMEOUT).map(Ok);
        let ((), listed) = try_join(self.require(self.tool.needs), listing).await?;

        let clusters = listed?;
        let exists =
            clusters.lines().any(|line| line.split_whitespace().next() == Some(&self.name));
        if !exists {
            self.require(self.tool.needs_to_create).await?;
        }
        Ok(exists)
    }

    async fn require(&self, checks: &'static [&'static HostCheck]) -> anyhow::Result<()> {
        let host = Arc::clone(&self.host);
        Ok(spawn_blocking(move || host::require(&*host, checks)).await??)
    }

    /// Runs one of the command lines of [`ClusterToolSpec`] for this cluster, and returns its
    /// stdout.
    async fn run_tool(&self, template: &str, timeout: Duration) -> anyhow::Result<String> {
        self.program.run(&expand_arguments(template, &self.name, &[]), timeout).await
    }

    fn kubeconfig(&self) -> PathBuf {
        self.folder.join("kubeconfig")
    }

    /// Returns the image for the nodes, or `None` if kind should use its default. Prints a note if
    /// the registry settings force another image.
    async fn choose_node_image(&self) -> anyhow::Result<Option<String>> {
        // The configuration of k3d names the image. The rest of this function is for kind.
        let configured = self.tool.config.lines().find_map(|line| line.strip_prefix("image: "));
        if let Some(image) = configured {
            return Ok(Some(image.to_owned()));
        }
        if let Some(image) = self.host.variable(NODE_IMAGE_VARIABLE) {
            return Ok(Some(image));
        }
        let may_ask_docker_hub = !self.supplier.is_own_registry_forbidden(KIND_NODE_REPOSITORY);
        if may_ask_docker_hub {
            return Ok(None);
        }

        // The user has configured a registry mirror, or no registry at all. kind's default image is
        // named by a digest, which only Docker Hub can serve, so another image must be chosen.
        let pulled =
            if self.supplier.is_offline() { self.pulled_node_image().await? } else { None };
        let image = pulled.unwrap_or_else(|| MIRRORED_NODE_IMAGE.to_owned());
        writeln!(
            Stream::Stderr,
            "the nodes run {image}; to choose another image, set {NODE_IMAGE_VARIABLE}"
        )?;
        Ok(Some(image))
    }

    /// Returns the newest node image that kind has pulled before. Such an image has no tag, so it
    /// is named by its digest, for which Docker needs no registry.
    async fn pulled_node_image(&self) -> anyhow::Result<Option<String>> {
        let arguments = [
            "image",
            "ls",
            "--digests",
            "--format",
            "{{.Repository}}@{{.Digest}}",
            KIND_NODE_REPOSITORY,
        ];
        let images = self.docker.run(&arguments, QUICK_COMMAND_TIMEOUT).await?;
        Ok(images.lines().find(|name| name.contains("@sha256:")).map(str::to_owned))
    }

    /// Creates the cluster. Unless it is to be kept, its deletion is first recorded in the journal.
    async fn create(&self, journal: &Journal, kubeconfig: &Path) -> anyhow::Result<()> {
        let node_image = self.choose_node_image().await?;
        if let Some(image) = &node_image
            && let Err(reason) = self.pull_if_missing(image).await?
        {
            anyhow::bail!("the image of the nodes, {image}, cannot be pulled: {reason}");
        }

        if !self.keep {
            let deletion = journal.owes(RepairAction::DeleteCluster {
                tool: self.tool.name.into(),
                name: self.name.clone(),
            })?;
            *self.pending_deletion() = Some(deletion);
        }

        let config = self.folder.join(format!("{}.yaml", self.tool.name));
        tokio::fs::write(&config, self.config())
            .await
            .with_context(|| format!("{}", config.display()))?;

        let paths = [("CONFIG", path_text(&config)?), ("KUBECONFIG", path_text(kubeconfig)?)];
        let mut arguments = expand_arguments(self.tool.create, &self.name, &paths);
        let created = if let Some(image) = &node_image {
            arguments.extend(["--image", image]);
            // With the locked journal as its stdin, the tool makes `clean` wait until it has ended.
            self.program.run_with_stdin(journal.share_lock()?, &arguments, CREATE_TIMEOUT).await
        } else {
            self.create_with_default_image(journal, &arguments).await
        };
        if let Err(error) = created {
            return Err(self.clean_up_failed_creation(error).await);
        }

        self.images().is_new_cluster = true;
        self.set_up().await
    }

    /// Runs kind with its default node image. kind pulls that first, which may take hours, so
    /// [`CREATE_TIMEOUT`] starts only when the pull is over.
    async fn create_with_default_image(
        &self,
        journal: &Journal,
        arguments: &[&str],
    ) -> anyhow::Result<String> {
        let is_first_pull = !self.docker_has_image(KIND_NODE_REPOSITORY).await?;
        let creation_deadline = async {
            // The user sees the pull as in progress until this guard is dropped.
            let pull_progress =
                is_first_pull.then(|| self.supplier.report_pull(KIND_NODE_REPOSITORY));
            // The pull is over when the first node container appears. Until then, listing fails.
            while self.list_nodes().await.is_err() {
                pause(NODE_POLL_INTERVAL).await;
            }
            drop(pull_progress);

            pause(CREATE_TIMEOUT).await;
        };

        tokio::select! {
            created = self.program.run_with_stdin(journal.share_lock()?, arguments, PULL_TIMEOUT) => created,
            () = creation_deadline => anyhow::bail!(
                "kind has not created the cluster within {} s",
                CREATE_TIMEOUT.as_secs()
            ),
        }
    }

    /// Deletes the remains of a cluster that could not be created, because the tool does not always
    /// do that. Returns `error` with the outcome as its context.
    async fn clean_up_failed_creation(&self, error: anyhow::Error) -> anyhow::Error {
        match self.delete().await {
            Ok(()) => error.context("no cluster could be made"),
            Err(delete_error) => error.context(format!(
                "and what is there of it stays ({delete_error:#}); remove it with: {}",
                self.delete_command()
            )),
        }
    }

    /// Runs the Docker commands that finish the setup of a new cluster.
    async fn set_up(&self) -> anyhow::Result<()> {
        let server = self.tool.control_plane_container.replace("NAME", &self.name);
        for template in self.tool.set_up {
            let arguments = expand_arguments(template, &self.name, &[("SERVER", server.as_str())]);
            self.docker.run(&arguments, CREATE_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Returns the names of the nodes, including stopped ones but not paused ones. Fails if there
    /// are none.
    pub(super) async fn list_nodes(&self) -> anyhow::Result<Vec<String>> {
        let cluster_filter = format!("{}={}", self.tool.cluster_filter, self.name);
        let mut arguments = vec!["ps", "--all", "--format", "{{.Names}}"];
        arguments.extend(["--filter", cluster_filter.as_str(), "--filter", self.tool.node_filter]);
        let containers = self.docker.run(&arguments, QUICK_COMMAND_TIMEOUT).await?;

        let mut nodes: Vec<String> = containers
            .lines()
            // kind labels its load balancer like a node.
            .filter(|name| !name.ends_with("-external-load-balancer"))
            .map(Into::into)
            .collect();
        nodes.retain(|node| !self.paused_nodes().contains(node));

        anyhow::ensure!(!nodes.is_empty(), "Docker has no node of cluster {}", self.name);
        Ok(nodes)
    }

    async fn delete(&self) -> anyhow::Result<()> {
        self.run_tool(self.tool.delete, DELETE_TIMEOUT).await.map(drop)
    }

    /// Returns the command line with which the user can delete the cluster.
    fn delete_command(&self) -> String {
        format!(
            "{} {}",
            self.tool.name,
            expand_arguments(self.tool.delete, &self.name, &[]).join(" ")
        )
    }

    fn paused_nodes(&self) -> MutexGuard<'_, Vec<String>> {
        self.paused.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pending_deletion(&self) -> MutexGuard<'_, Option<Debt>> {
        self.deletion_id.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[async_trait]
impl Source for ManagedCluster {
    /// Creates the cluster unless it exists, and writes its kubeconfig.
    async fn get(&self, journal: &Journal) -> anyhow::Result<ClusterInfo> {
        let kubeconfig = self.kubeconfig();
        let exists = self.check_host_and_cluster_exists().await?;
        if !exists {
            self.create(journal, &kubeconfig).await?;
        }

        let text = self.run_tool(self.tool.kubeconfig, QUERY_TIMEOUT).await?;
        tokio::fs::write(&kubeconfig, text)
            .await
            .with_context(|| format!("{}", kubeconfig.display()))?;

        Ok(ClusterInfo {
            target: self.tool.name,
            access: Access { kubeconfig, context: format!("{}-{}", self.tool.name, self.name) },
            nodes: Some(Nodes::new(self.docker.clone())),
            lent: None,
            client_image: CLIENT_IMAGE.to_owned(),
        })
    }

    /// Whether Docker's image of this name is a stand-in: an image that was assembled from programs
    /// of this machine, to replace the real one.
    async fn has_stand_in(&self, image: &str) -> anyhow::Result<bool> {
        let inspect = ["image", "inspect", "--format", "{{json .Config}}", image];
        let output = self.docker.run(&inspect, QUICK_COMMAND_TIMEOUT).await?;
        let config: serde_json::Value = serde_json::from_str(&output)
            .with_context(|| format!("Docker's description of {image}"))?;

        let label = config["Labels"][STANDS_FOR].as_str();
        Ok(label.is_some_and(|label| Docker::is_stand_in(image, label)))
    }

    /// Loads an image into the nodes: the `stand_in` if there is one, or else the image of this
    /// machine's Docker. The inner error says why Docker cannot get it.
    async fn bring(
        &self,
        image: &str,
        stand_in: Option<Image>,
    ) -> anyhow::Result<Result<(), String>> {
        // The stand-in for the client image contains this executable. One that was built for macOS,
        // say, cannot run in a pod, so Docker's image with a Linux build is loaded instead.
        if image == CLIENT_IMAGE && !cfg!(target_os = "linux") {
            self.tag_linux_build(image).await?;
        } else if let Some(stand_in) = stand_in {
            return self.load_stand_in(image, stand_in).await.map(Ok);
        }
        self.load_from_docker(image).await
    }

    /// Pauses a node for the rest of the run. A paused container keeps its address, so the other
    /// nodes get their old addresses back when they restart.
    async fn pause(&self, node: &str) -> anyhow::Result<()> {
        self.docker.run(&["pause", node], QUICK_COMMAND_TIMEOUT).await?;
        self.paused_nodes().push(node.into());
        Ok(())
    }

    /// Whether the cluster still exists after the run.
    fn stays(&self) -> bool {
        self.pending_deletion().is_none()
    }

    /// Deletes the cluster if this run has to, and then the kubeconfig.
    async fn give_back(&self, journal: &Journal) -> anyhow::Result<()> {
        let deletion = self.pending_deletion().take();
        if let Some(deletion) = deletion {
            self.delete().await.with_context(|| {
                format!("the cluster stays; remove it with: {}", self.delete_command())
            })?;
            // Mark the deletion as done, so that `clean` does not repeat it.
            journal.healed(deletion)?;
        }

        // The kubeconfig holds the key of the cluster's administrator, and it is in the folder with
        // the run's results, which users publish. It stays only if the user keeps the cluster, or
        // if the journal still has repairs for which `clean` must connect.
        let kubeconfig = self.kubeconfig();
        let is_still_needed = self.keep || !journal.has_no_pending_repairs()?;
        if !is_still_needed && kubeconfig.exists() {
            tokio::fs::remove_file(&kubeconfig)
                .await
                .with_context(|| format!("{} cannot be removed", kubeconfig.display()))?;
        }
        Ok(())
    }
}

/// Returns a path in the folder with the run's results (its evidence) as a command-line argument.
fn path_text(path: &Path) -> anyhow::Result<&str> {
    path.to_str().context("the evidence folder has a name that is no text")
}

/// Deletes the cluster `name` with the tool that created it, `kind` or `k3d`.
pub(crate) async fn delete(tool_name: &str, name: &str) -> anyhow::Result<()> {
    let tool = [&KIND, &K3D]
        .into_iter()
        .find(|tool| tool.name == tool_name)
        .with_context(|| format!("{tool_name} is not a supported cluster tool"))?;
    HostProgram::find(tool_name)?
        .run(&expand_arguments(tool.delete, name, &[]), DELETE_TIMEOUT)
        .await
        .map(drop)
}

/// kind is tested through the real program, in `tests/kind`. k3d's node image is not available to
/// the tests, so these record its command lines.
#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_base::host::recorded::RecordedHost;
    use redis_conformance_testing::recorded_host;
    use rstest::rstest;
    use std::fs;

    /// A k3d and a Docker that write down how they were called.
    fn recorder(folder: &Path) -> PathBuf {
        let path = folder.join("tool");
        let script = r#"#!/bin/sh
cd "$(dirname "$0")" && echo "$@" >>calls
case "$1 $2" in
  'cluster list') [ ! -e made ] || echo 'conformance 1/1 5/5 true' ;;
  'cluster create') : >made ;;
  'kubeconfig get') echo 'kind: Config' ;;
  'exec -i') [ ! -e fails ] || { echo 'ctr: short read' >&2; exit 1; }; cat >"imported-on-$3" ;;
  'version --format') echo linux/amd64 ;;
  'image inspect') echo sha256:3c ;;
  'save --platform') : >"$5" ;;
  'ps --all') echo node-1 && echo conformance-external-load-balancer && echo node-2 ;;
  'exec node-1') echo '{"config":{"digest":"sha256:1a"}}' ;;
  'exec node-2') cat second ;;
esac
"#;
        redis_conformance_testing::write_script(&path, script);
        path
    }

    fn source(tool: &'static ClusterToolSpec, host: &str, folder: &Path) -> ManagedCluster {
        let path = recorder(folder);
        ManagedCluster {
            tool,
            program: HostProgram { path: path.clone() },
            docker: HostProgram { path },
            host: Arc::new(recorded_host::<RecordedHost>(host)),
            supplier: Arc::new(ImageSupplier::without_settings()),
            name: "conformance".into(),
            keep: false,
            folder: folder.to_path_buf(),
            cores: 1,
            has_few_nodes: false,
            paused: Mutex::default(),
            images: Mutex::default(),
            deletion_id: Mutex::default(),
        }
    }

    fn calls(folder: &Path) -> String {
        fs::read_to_string(folder.join("calls"))
            .unwrap_or_default()
            .replace(folder.to_str().expect("text"), "FOLDER")
    }

    #[tokio::test]
    async fn a_cluster_is_made_by_the_documented_command_line_and_deleted_again() {
        let folder = tempfile::tempdir().expect("a folder");
        let source = source(&K3D, "macos", folder.path());
        let journal = Journal::begin_in(&folder.path().join("journals"), "r").expect("begins");
        let given = source.get(&journal).await.expect("made");
        assert_eq!((given.access.context.as_str(), given.target), ("k3d-conformance", "k3d"));
        assert!(!source.stays());
        source.give_back(&journal).await.expect("deleted");
        journal.end().expect("nothing is owed");
        let set_up = K3D.set_up.join("\n").replace("SERVER", "k3d-conformance-server-0");
        let image = "rancher/k3s:v1.34.4-k3s1";
        let expected = format!(
            "cluster list --no-headers\nimage inspect --format {{{{.ID}}}} {image}\ncluster \
             create conformance --config FOLDER/k3d.yaml --wait --kubeconfig-update-default=false \
             --kubeconfig-switch-context=false --image {image}\n{set_up}\nkubeconfig get \
             conformance\ncluster delete conformance\n"
        );
        assert_eq!(calls(folder.path()), expected);
    }

    #[rstest]
    #[case::one_node_lacks_it("", true)]
    #[case::one_node_has_another("sha256:2b", true)]
    #[case::all_have_it("sha256:1a", false)]
    #[tokio::test]
    async fn each_node_gets_the_whole_archive_unless_all_have_the_image(
        #[case] second_has: &str,
        #[case] is_imported: bool,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let archive = folder.path().join("a.tar");
        fs::write(folder.path().join("second"), second_has).expect("written");
        let write = async { Ok(fs::write(&archive, "layers")?) };
        source(&K3D, "macos", folder.path())
            .import_unless_present("docker.io/library/a:1", "sha256:1a", &archive, write)
            .await
            .expect("loaded");
        assert_eq!(archive.exists(), is_imported);
        for node in ["node-1", "node-2"] {
            let imported =
                fs::read_to_string(folder.path().join(format!("imported-on-{node}"))).ok();
            assert_eq!(imported.as_deref(), is_imported.then_some("layers"));
        }
    }

    #[tokio::test]
    async fn a_new_cluster_is_not_asked_for_its_images() {
        let folder = tempfile::tempdir().expect("a folder");
        let source = source(&K3D, "macos", folder.path());
        source
            .get(&Journal::begin_in(&folder.path().join("journals"), "r").expect("begins"))
            .await
            .expect("made");
        source.bring("redis:7", None).await.expect("brought").expect("in Docker");
        let calls = calls(folder.path());
        assert!(calls.contains("exec -i node-1") && !calls.contains("exec node-1"), "{calls}");
    }

    #[tokio::test]
    async fn an_image_of_docker_is_saved_for_one_platform_and_a_failed_import_is_an_error() {
        let folder = tempfile::tempdir().expect("a folder");
        fs::write(folder.path().join("fails"), "").expect("written");
        let error = source(&K3D, "macos", folder.path())
            .bring("redis:7", None)
            .await
            .expect_err("the import fails");
        assert!(
            error.to_string().contains("node-1") && error.to_string().ends_with("ctr: short read"),
            "{error}"
        );
        assert!(calls(folder.path()).contains("\nsave --platform linux/amd64 --output "));
    }

    #[rstest]
    #[case(&KIND, "ubuntu-24.04", "run `sudo sysctl -w fs.inotify.max_user_instances=512`")]
    #[case(&K3D, "hosted-runner", "run `sudo modprobe br_netfilter`")]
    #[case(&KIND, "debian-12", "install it with `sudo apt-get install docker.io`")]
    #[tokio::test]
    async fn no_cluster_is_created_on_a_host_that_fails_a_check(
        #[case] tool: &'static ClusterToolSpec,
        #[case] host: &str,
        #[case] remedy: &str,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let journal = Journal::begin_in(&folder.path().join("journals"), "r").expect("begins");
        let error =
            source(tool, host, folder.path()).get(&journal).await.err().expect("a check fails");
        assert!(error.to_string().ends_with(remedy), "{error}");
        assert!(!calls(folder.path()).contains("create"));
    }

    #[test]
    fn a_cluster_with_few_nodes_lacks_only_workers() {
        let folder = tempfile::tempdir().expect("a folder");
        let few = source(&KIND, "macos", folder.path()).with_few_nodes().config();
        assert_eq!(
            [few.matches("role: worker").count(), few.lines().count() + 2],
            [SMALL_CLUSTER_WORKERS, KIND.config.lines().count()]
        );
    }

    #[tokio::test]
    async fn a_cluster_that_was_there_is_used_and_left() {
        let folder = tempfile::tempdir().expect("a folder");
        let source = source(&K3D, "macos", folder.path());
        fs::write(folder.path().join("made"), "").expect("written");
        let journal = Journal::begin_in(&folder.path().join("journals"), "r").expect("begins");
        source.get(&journal).await.expect("used");
        assert!(source.stays());
        source.give_back(&journal).await.expect("left");
        let calls = calls(folder.path());
        assert!(!calls.contains("create") && !calls.contains("delete"), "{calls}");
    }

    #[rstest]
    #[case::finished(false, false, false)]
    #[case::kept(true, false, true)]
    #[case::needs_cleaning(false, true, true)]
    #[tokio::test]
    async fn the_kubeconfig_stays_in_the_evidence_only_if_it_is_needed(
        #[case] keep: bool,
        #[case] owes: bool,
        #[case] stays: bool,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let source = ManagedCluster { keep, ..source(&K3D, "macos", folder.path()) };
        fs::write(folder.path().join("made"), "").expect("written");
        let journal = Journal::begin_in(&folder.path().join("journals"), "r").expect("begins");
        let kubeconfig = source.get(&journal).await.expect("used").access.kubeconfig;
        assert!(kubeconfig.exists());
        let _debt = owes.then(|| {
            journal
                .owes(RepairAction::DeleteCluster { tool: "kind".into(), name: "other".into() })
                .expect("written")
        });
        source.give_back(&journal).await.expect("left");
        assert_eq!(kubeconfig.exists(), stays);
    }
}
