//! Clusters that a tool makes for the run: their nodes are containers of this machine's Docker.

use super::tools::{IMPORT, K3D, KIND, KIND_NODES, MANIFEST, MIRRORED_NODE, Tool, words};
use crate::{
    base::{
        host,
        host::{Check, Host, ThisHost, docker::NODE_IMAGE},
        wait::pause,
    },
    manifest::{ImageRef, compose::BuiltImage},
    targets::{
        FEW_WORKERS,
        image::{
            CLIENT_IMAGE, Image, Programs,
            archive::{Archived, Contents, Digested},
            build::add_tools,
            supply::Supplier,
        },
        image_store::{Docker, STANDS_FOR},
        kube::{
            access::Access,
            cluster::{Given, Source},
            journal::{Debt, Healing, Journal},
            nodes::Nodes,
            program::{Program, TIMEOUT},
        },
    },
};
use anyhow::Context as _;
use async_trait::async_trait;
use futures::future::{join_all, try_join_all};
use std::{
    env,
    fs::File,
    io::{self, Write as _},
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::task::spawn_blocking;

/// From the time at which Docker has the node image.
const CREATE: Duration = Duration::from_secs(600);
/// No limit in practice: a slow link may take hours.
const PULL: Duration = Duration::from_hours(24 * 7);
/// An image of hundreds of megabytes goes to every node.
const LOAD: Duration = Duration::from_secs(600);
/// Docker removes some containers.
const DELETE: Duration = Duration::from_secs(120);

/// Who makes the cluster, by its documented command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Maker {
    /// <https://kind.sigs.k8s.io/docs/user/quick-start/>
    Kind,
    /// <https://k3d.io/stable/usage/commands/>
    K3d,
}

impl Maker {
    /// Fails if this machine can neither create such a cluster, nor has one with that name.
    pub(crate) async fn check(self, name: &str) -> anyhow::Result<()> {
        Made::named(self, name.into(), false, PathBuf::new())?.check().await.map(drop)
    }
}

/// What is known of the images on the nodes without asking them.
#[derive(Default)]
struct Images {
    /// The run has created the cluster, so no earlier run has left an image.
    is_new: bool,
    /// The digest of the layer with this program, once all nodes have it.
    own_layer: Option<String>,
}

/// A cluster made for the run, or kept from another.
pub struct Made {
    tool: &'static Tool,
    program: Program,
    docker: Program,
    host: Arc<dyn Host>,
    supplier: Arc<Supplier>,
    name: String,
    /// It stays when the run is over.
    keep: bool,
    /// Where the files are written that make the cluster and reach it.
    folder: PathBuf,
    cores: usize,
    has_few_nodes: bool,
    paused: Mutex<Vec<String>>,
    images: Mutex<Images>,
    debt: Mutex<Option<Debt>>,
}

impl Made {
    /// The cluster of that name.
    ///
    /// # Errors
    /// The tool or Docker is not installed.
    pub fn named(maker: Maker, name: String, keep: bool, folder: PathBuf) -> anyhow::Result<Self> {
        let tool = match maker {
            Maker::Kind => &KIND,
            Maker::K3d => &K3D,
        };
        let (program, docker) = (Program::find(tool.name)?, Program::find("docker")?);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let (host, paused, debt) =
            (Arc::new(ThisHost::default()), Mutex::default(), Mutex::default());
        let supplier = Arc::new(Supplier::without_settings());
        Ok(Self {
            tool,
            program,
            docker,
            host,
            supplier,
            name,
            keep,
            folder,
            cores,
            has_few_nodes: false,
            paused,
            images: Mutex::default(),
            debt,
        })
    }

    /// The same with another source of images.
    pub(crate) fn with_supplier(self, supplier: Arc<Supplier>) -> Self {
        Self { supplier, ..self }
    }

    /// The same with a few workers, if it has to be created.
    pub(crate) fn with_few_nodes(self) -> Self {
        Self { has_few_nodes: true, ..self }
    }

    fn config(&self) -> String {
        let Tool { config, worker, .. } = self.tool;
        match worker.filter(|_| self.has_few_nodes) {
            Some(worker) => config.replacen(
                worker,
                "",
                config.matches(worker).count().saturating_sub(FEW_WORKERS),
            ),
            None => (*config).to_owned(),
        }
    }

    /// Checks the host, and returns whether the cluster exists.
    async fn check(&self) -> anyhow::Result<bool> {
        self.require(self.tool.needs).await?;
        let clusters = self.program.run(&words(self.tool.list, &self.name, &[]), LOAD).await?;
        let exists =
            clusters.lines().any(|line| line.split_whitespace().next() == Some(&self.name));
        if !exists {
            self.require(self.tool.needs_to_create).await?;
        }
        Ok(exists)
    }

    async fn require(&self, checks: &'static [&'static Check]) -> anyhow::Result<()> {
        let host = Arc::clone(&self.host);
        Ok(spawn_blocking(move || host::require(&*host, checks)).await??)
    }

    fn kubeconfig(&self) -> PathBuf {
        self.folder.join("kubeconfig")
    }

    /// The image of the nodes; `None` if kind takes its own.
    async fn node_image(&self) -> anyhow::Result<Option<String>> {
        if let Some(image) = self.tool.config.lines().find_map(|line| line.strip_prefix("image: "))
        {
            return Ok(Some(image.to_owned()));
        }
        if let Some(image) = self.host.variable(NODE_IMAGE) {
            return Ok(Some(image));
        }
        if !self.supplier.is_redirected(KIND_NODES) {
            return Ok(None);
        }

        let known = if self.supplier.is_offline() { self.pulled_node_image().await? } else { None };
        let image = known.unwrap_or_else(|| MIRRORED_NODE.to_owned());
        writeln!(io::stderr(), "the nodes run {image}; to choose another image, set {NODE_IMAGE}")?;
        Ok(Some(image))
    }

    /// The newest node image that kind has pulled before. It has no tag, and a name with its digest
    /// needs no registry.
    async fn pulled_node_image(&self) -> anyhow::Result<Option<String>> {
        let known = self
            .docker
            .run(
                &[
                    "image",
                    "ls",
                    "--digests",
                    "--format",
                    "{{.Repository}}@{{.Digest}}",
                    KIND_NODES,
                ],
                TIMEOUT,
            )
            .await?;
        Ok(known.lines().find(|name| name.contains("@sha256:")).map(str::to_owned))
    }

    /// Runs kind with its own node image. It pulls that first, which does not count against the
    /// limit.
    async fn create_after_pull(
        &self,
        journal: &Journal,
        arguments: &[&str],
    ) -> anyhow::Result<String> {
        let is_first = self
            .docker
            .run(&["image", "ls", "--quiet", KIND_NODES], TIMEOUT)
            .await?
            .trim()
            .is_empty();
        let timeout = async {
            let announced = is_first.then(|| self.supplier.announce(KIND_NODES));
            while self.nodes().await.is_err() {
                pause(Duration::from_secs(2)).await;
            }
            drop(announced);
            pause(CREATE).await;
        };
        tokio::select! {
            created = self.program.run_with(journal.held()?, arguments, PULL) => created,
            () = timeout => anyhow::bail!("kind has not created the cluster within {} s", CREATE.as_secs()),
        }
    }

    async fn create(&self, journal: &Journal, kubeconfig: &Path) -> anyhow::Result<()> {
        let image = self.node_image().await?;
        if let Some(image) = &image
            && let Err(reason) = self.in_docker(image).await?
        {
            anyhow::bail!("the image of the nodes, {image}, cannot be pulled: {reason}");
        }

        if !self.keep {
            let debt = journal.owes(Healing::DeleteCluster {
                tool: self.tool.name.into(),
                name: self.name.clone(),
            })?;
            *self.debt.lock().unwrap_or_else(PoisonError::into_inner) = Some(debt);
        }
        let config = self.folder.join(format!("{}.yaml", self.tool.name));
        tokio::fs::write(&config, self.config())
            .await
            .with_context(|| format!("{}", config.display()))?;
        let text = |path: &Path| {
            path.to_str()
                .map(ToOwned::to_owned)
                .context("the evidence folder has a name that is no text")
        };
        let (config, kubeconfig) = (text(&config)?, text(kubeconfig)?);
        let mut arguments = words(
            self.tool.create,
            &self.name,
            &[("CONFIG", config.as_str()), ("KUBECONFIG", kubeconfig.as_str())],
        );
        let created = if let Some(image) = &image {
            arguments.extend(["--image", image]);
            self.program.run_with(journal.held()?, &arguments, CREATE).await
        } else {
            self.create_after_pull(journal, &arguments).await
        };
        if let Err(error) = created {
            // The tool takes back what it had begun, but not always.
            if let Err(rest) = self.delete().await {
                return Err(error.context(format!(
                    "and what is there of it stays ({rest:#}); remove it with: {}",
                    self.removal()
                )));
            }
            return Err(error.context("no cluster could be made"));
        }
        self.images().is_new = true;
        let server = self.tool.server.replace("NAME", &self.name);
        for line in self.tool.set_up {
            self.docker.run(&words(line, &self.name, &[("SERVER", &server)]), CREATE).await?;
        }
        Ok(())
    }

    /// The names of the nodes, stopped ones included, but not the paused ones.
    async fn nodes(&self) -> anyhow::Result<Vec<String>> {
        let [label, others] = self.tool.nodes;
        let cluster = format!("{label}={}", self.name);
        let names = self
            .docker
            .run(
                &[
                    "ps",
                    "--all",
                    "--format",
                    "{{.Names}}",
                    "--filter",
                    &cluster,
                    "--filter",
                    others,
                ],
                TIMEOUT,
            )
            .await?;
        let mut nodes: Vec<String> = names
            .lines()
            .filter(|name| !name.ends_with("-external-load-balancer"))
            .map(Into::into)
            .collect();
        nodes.retain(|node| {
            !self.paused.lock().unwrap_or_else(PoisonError::into_inner).contains(node)
        });
        anyhow::ensure!(!nodes.is_empty(), "Docker has no node of cluster {}", self.name);
        Ok(nodes)
    }

    fn images(&self) -> MutexGuard<'_, Images> {
        self.images.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether an earlier run has left an image with this id and full name on every node. A node
    /// that does not answer is taken to lack it.
    async fn has(&self, name: &str, id: &str) -> bool {
        if self.images().is_new {
            return false;
        }
        let nodes = self.nodes().await.unwrap_or_default();
        let filter = format!("name=={name}");
        let manifests = nodes.iter().map(|node| async {
            self.docker.run(&["exec", node, "sh", "-c", MANIFEST, "sh", &filter], TIMEOUT).await
        });
        let manifests = join_all(manifests).await;
        !manifests.is_empty()
            && manifests
                .iter()
                .all(|manifest| manifest.as_ref().is_ok_and(|manifest| manifest.contains(id)))
    }

    /// Brings the image of an archive to every node that lacks it.
    async fn load(&self, archive: &Path, image: &Archived) -> anyhow::Result<()> {
        if self.has(&image.name, &image.id).await {
            return Ok(());
        }
        let archive = archive.to_str().context("the archive has a name that is no text")?;
        self.import(archive).await
    }

    /// Most stand-ins hold this program. It goes to the nodes once, as a layer of the client image.
    async fn load_stand_in(&self, image: &str, mut stand_in: Image) -> anyhow::Result<()> {
        // Probes and scripts expect the shell of a published image.
        let busybox = Programs::is_published(image).then(|| add_tools(&mut stand_in)).flatten();
        let folder = tempfile::tempdir()?;
        let file = folder.path().join("image.tar");
        let (reference, own, to) = (image.to_owned(), env::current_exe()?, file.clone());
        let mut contents = spawn_blocking(move || {
            Contents::of(&stand_in, &reference, busybox.as_deref(), Some(&own), &to)
        })
        .await??;
        let own_layer = contents.shared.as_ref().map(Digested::digest);
        if self.tool.takes_partial_archives && own_layer == self.images().own_layer {
            contents.shared = None;
        }
        let written = spawn_blocking(move || contents.write()).await??;
        self.load(&file, &written).await?;
        if own_layer.is_some() {
            self.images().own_layer = own_layer;
        }
        Ok(())
    }

    /// Imports one image at a time, on one node per core. More imports stall the API server, and
    /// with it running scenarios.
    async fn import(&self, archive: &str) -> anyhow::Result<()> {
        static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
        let _turn = TURN.lock().await;
        for nodes in self.nodes().await?.chunks(self.cores) {
            try_join_all(nodes.iter().map(|node| self.import_on(node, archive))).await?;
        }
        Ok(())
    }

    /// `kind load` takes twice the processor time. `k3d image import` feeds all nodes from one
    /// stream, may close it early, and only logs the failure.
    async fn import_on(&self, node: &str, archive: &str) -> anyhow::Result<String> {
        let input = File::open(archive).with_context(|| format!("{archive} cannot be read"))?;
        self.docker.run_with(input.into(), &["exec", "-i", node, "sh", "-c", IMPORT], LOAD).await
    }

    /// Saves an image of Docker for one platform. With the containerd store, its index also names
    /// platforms that are not here.
    async fn save(&self, image: &str, platform: &str, archive: &str) -> anyhow::Result<()> {
        // Docker before 28 lacks the flag.
        if let Err(error) = self
            .docker
            .run(&["save", "--platform", platform, "--output", archive, image], LOAD)
            .await
        {
            tracing::debug!("the image is saved with all platforms: {error:#}");
            self.docker.run(&["save", "--output", archive, image], LOAD).await?;
        }
        Ok(())
    }

    /// Sees to it that this machine's Docker has an image, and gives its id. The inner error says
    /// why it cannot be pulled.
    async fn in_docker(&self, image: &str) -> anyhow::Result<Result<String, String>> {
        let inspect = ["image", "inspect", "--format", "{{.ID}}", &BuiltImage::name_of(image)];
        // After any other error, a pull could replace the user's build.
        match self.docker.run(&inspect, TIMEOUT).await {
            Err(error) if Docker::lacks_image(&error.to_string()) => {}
            id => return id.map(Ok),
        }
        match self.supplier.give_to_docker(image).await {
            Ok(()) => self.docker.run(&inspect, TIMEOUT).await.map(Ok),
            Err(reason) => Ok(Err(reason)),
        }
    }

    async fn delete(&self) -> anyhow::Result<()> {
        self.program.run(&words(self.tool.delete, &self.name, &[]), DELETE).await.map(drop)
    }

    /// The command line that removes the cluster.
    fn removal(&self) -> String {
        format!("{} {}", self.tool.name, words(self.tool.delete, &self.name, &[]).join(" "))
    }
}

#[async_trait]
impl Source for Made {
    async fn get(&self, journal: &Journal) -> anyhow::Result<Given> {
        let kubeconfig = self.kubeconfig();
        if !self.check().await? {
            self.create(journal, &kubeconfig).await?;
        }
        let text = self.program.run(&words(self.tool.kubeconfig, &self.name, &[]), LOAD).await?;
        tokio::fs::write(&kubeconfig, text)
            .await
            .with_context(|| format!("{}", kubeconfig.display()))?;
        Ok(Given {
            target: self.tool.name,
            access: Access { kubeconfig, context: format!("{}-{}", self.tool.name, self.name) },
            nodes: Some(Nodes::by(self.docker.clone())),
            lent: None,
            client_image: CLIENT_IMAGE.to_owned(),
        })
    }

    async fn has_stand_in(&self, image: &str) -> anyhow::Result<bool> {
        let config = self
            .docker
            .run(&["image", "inspect", "--format", "{{json .Config}}", image], TIMEOUT)
            .await?;
        let config: serde_json::Value = serde_json::from_str(&config)
            .with_context(|| format!("Docker's description of {image}"))?;
        Ok(config["Labels"][STANDS_FOR]
            .as_str()
            .is_some_and(|label| Docker::is_stand_in(image, label)))
    }

    async fn bring(
        &self,
        image: &str,
        stand_in: Option<Image>,
    ) -> anyhow::Result<Result<(), String>> {
        // This program runs in a pod only if it was built for Linux.
        if image == CLIENT_IMAGE && !cfg!(target_os = "linux") {
            let node =
                format!("{}:{}", crate::targets::image::NODE_IMAGE, crate::base::build::VERSION);
            if self.docker.run(&["image", "ls", "--quiet", &node], TIMEOUT).await?.trim().is_empty()
            {
                crate::targets::image::build::build(&node)
                    .await
                    .with_context(|| format!("the image {node} cannot be built"))?;
            }
            self.docker.run(&["tag", &node, image], TIMEOUT).await?;
        } else if let Some(stand_in) = stand_in {
            return self.load_stand_in(image, stand_in).await.map(Ok);
        }
        let name = BuiltImage::name_of(image);
        let reference = ImageRef::parse(&name);
        // An archive cannot carry a digest as its name, so the nodes pull it.
        if reference.digest.is_some() {
            return Ok(self.supplier.refusal_of_digest(image).map_or(Ok(()), Err));
        }
        let id = match self.in_docker(image).await? {
            Ok(id) => id,
            Err(reason) => return Ok(Err(reason)),
        };
        let platform = self
            .docker
            .run(&["version", "--format", "{{.Server.Os}}/{{.Server.Arch}}"], TIMEOUT)
            .await?;
        // The nodes get one platform, which has an id of its own. A Docker that lacks the flag
        // saves all.
        let inspect = [
            "image",
            "inspect",
            "--platform",
            platform.trim(),
            "--format",
            "{{.ID}}",
            name.as_str(),
        ];
        let id = self.docker.run(&inspect, TIMEOUT).await.unwrap_or(id);
        if !self.has(&reference.full(), id.trim()).await {
            let folder = tempfile::tempdir()?;
            let archive = folder.path().join("image.tar").display().to_string();
            self.save(&name, platform.trim(), &archive).await?;
            self.import(&archive).await?;
        }
        Ok(Ok(()))
    }

    /// A paused container keeps its address, so that the other nodes get their own again when they
    /// restart.
    async fn pause(&self, node: &str) -> anyhow::Result<()> {
        self.docker.run(&["pause", node], TIMEOUT).await?;
        self.paused.lock().unwrap_or_else(PoisonError::into_inner).push(node.into());
        Ok(())
    }

    fn stays(&self) -> bool {
        self.debt.lock().unwrap_or_else(PoisonError::into_inner).is_none()
    }

    async fn give_back(&self, journal: &Journal) -> anyhow::Result<()> {
        let debt = self.debt.lock().unwrap_or_else(PoisonError::into_inner).take();
        if let Some(debt) = debt {
            self.delete().await.with_context(|| {
                format!("the cluster stays; remove it with: {}", self.removal())
            })?;
            journal.healed(debt)?;
        }
        // It holds the key of the cluster's administrator, and evidence gets published. Only
        // `--keep` and `clean` still need it.
        let kubeconfig = self.kubeconfig();
        if !self.keep && journal.is_settled()? && kubeconfig.exists() {
            tokio::fs::remove_file(&kubeconfig)
                .await
                .with_context(|| format!("{} cannot be removed", kubeconfig.display()))?;
        }
        Ok(())
    }
}

/// Deletes a cluster that a tool has made.
pub(in crate::targets::kube) async fn delete(tool: &str, name: &str) -> anyhow::Result<()> {
    let known = [&KIND, &K3D].into_iter().find(|known| known.name == tool);
    let known = known.with_context(|| format!("{tool} is not a supported cluster tool"))?;
    Program::find(tool)?.run(&words(known.delete, name, &[]), DELETE).await.map(drop)
}

/// kind is tested through the real program, in `tests/kind`. k3d's node image is not available to
/// the tests, so these record its command lines.
#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::host::recorded::Recorded;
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
        crate::write_script(&path, script);
        path
    }

    fn source(tool: &'static Tool, host: &str, folder: &Path) -> Made {
        let path = recorder(folder);
        Made {
            tool,
            program: Program { path: path.clone() },
            docker: Program { path },
            host: Arc::new(Recorded::load(host)),
            supplier: Arc::new(Supplier::without_settings()),
            name: "conformance".into(),
            keep: false,
            folder: folder.to_path_buf(),
            cores: 1,
            has_few_nodes: false,
            paused: Mutex::default(),
            images: Mutex::default(),
            debt: Mutex::default(),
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
        fs::write(&archive, "layers")
            .and_then(|()| fs::write(folder.path().join("second"), second_has))
            .expect("written");
        let image =
            Archived { name: "docker.io/library/a:1".into(), id: "sha256:1a".into(), length: 9 };
        source(&K3D, "macos", folder.path()).load(&archive, &image).await.expect("loaded");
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
        #[case] tool: &'static Tool,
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
            [FEW_WORKERS, KIND.config.lines().count()]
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
        let source = Made { keep, ..source(&K3D, "macos", folder.path()) };
        fs::write(folder.path().join("made"), "").expect("written");
        let journal = Journal::begin_in(&folder.path().join("journals"), "r").expect("begins");
        let kubeconfig = source.get(&journal).await.expect("used").access.kubeconfig;
        assert!(kubeconfig.exists());
        let _debt = owes.then(|| {
            journal
                .owes(Healing::DeleteCluster { tool: "kind".into(), name: "other".into() })
                .expect("written")
        });
        source.give_back(&journal).await.expect("left");
        assert_eq!(kubeconfig.exists(), stays);
    }
}
