//! Loads images into the nodes of a kind or k3d cluster.
//!
//! An image either comes from this machine's Docker, or is a stand-in. Both are written to an
//! archive, which each node's containerd imports.

use super::{
    managed::{LoadedImages, ManagedCluster},
    tools::{IMPORT_SCRIPT, PRINT_MANIFEST_SCRIPT},
};
use crate::program::QUICK_COMMAND_TIMEOUT;
use anyhow::Context as _;
use futures::future::{join, join_all, try_join_all};
use redis_conformance_base::{build::version, image::ImageRef};
use redis_conformance_images::{
    Image, NODE_IMAGE, Programs, WITHOUT_REGISTRY_VARIABLE,
    archive::{ArchiveContents, DigestedLayer},
    build::build,
    is_without_registries,
    tools::add_stand_in_tools,
};
use redis_conformance_manifest::compose::BuiltImage;
use redis_conformance_registry::Docker;
use std::{
    env,
    fs::File,
    path::Path,
    sync::{MutexGuard, PoisonError},
    time::Duration,
};
use tokio::task::spawn_blocking;

/// Long enough to copy an image of hundreds of megabytes to every node.
const LOAD_TIMEOUT: Duration = Duration::from_secs(600);

impl ManagedCluster {
    pub(super) fn images(&self) -> MutexGuard<'_, LoadedImages> {
        self.images.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Loads an image of this machine's Docker into the nodes, and pulls it first if necessary. The
    /// inner error says why it cannot be pulled.
    pub(super) async fn load_from_docker(&self, image: &str) -> anyhow::Result<Result<(), String>> {
        // The name in Docker differs from `image` only for an image that a Compose file builds.
        let docker_name = BuiltImage::name_of(image);
        let reference = ImageRef::parse(&docker_name);

        let is_built = BuiltImage::from_reference(image).is_some();
        if is_without_registries() && !is_built && !self.can_save(&docker_name).await? {
            return Ok(Err(format!(
                "it is not pulled, because {WITHOUT_REGISTRY_VARIABLE} is set"
            )));
        }

        // An archive cannot carry a name such as `redis@sha256:…`, so the nodes must pull that
        // image themselves. That is an error only if the config file forbids asking its registry.
        if reference.digest.is_some() {
            return match self.supplier.digest_error(image) {
                Some(reason) => Ok(Err(reason)),
                None => Ok(Ok(())),
            };
        }

        let print_platform = ["version", "--format", "{{.Server.Os}}/{{.Server.Arch}}"];
        let asking = self.docker.run(&print_platform, QUICK_COMMAND_TIMEOUT);
        let (pulled, platform) = join(self.pull_if_missing(image), asking).await;
        let image_id = match pulled? {
            Ok(id) => id,
            Err(reason) => return Ok(Err(reason)),
        };
        let platform = platform?;
        let platform = platform.trim();

        // The nodes get the image for one platform, which has an ID of its own. On an older Docker
        // without `--platform`, this command fails. That Docker saves all platforms, so the ID of
        // the whole image applies.
        let inspect = [
            "image",
            "inspect",
            "--platform",
            platform,
            "--format",
            "{{.ID}}",
            docker_name.as_str(),
        ];
        let platform_image_id =
            self.docker.run(&inspect, QUICK_COMMAND_TIMEOUT).await.unwrap_or(image_id);

        let folder = tempfile::tempdir()?;
        let archive = folder.path().join("image.tar");
        let save = self.save(&docker_name, platform, &archive);
        self.import_unless_present(&reference.full(), platform_image_id.trim(), &archive, save)
            .await
            .map(Ok)
    }

    /// Whether Docker has the image under a name that an archive can carry.
    async fn can_save(&self, image: &str) -> anyhow::Result<bool> {
        let has_digest = ImageRef::parse(image).digest.is_some();
        Ok(!has_digest && self.image_id(image).await?.is_some())
    }

    /// Writes a stand-in to an archive under the name `image`, and loads it into the nodes.
    ///
    /// Most stand-ins have a layer in common, which contains this program's executable. That layer
    /// goes to the nodes once, with the image of the client pods. Later archives leave it out if
    /// the cluster accepts that, as kind does.
    pub(super) async fn load_stand_in(
        &self,
        image: &str,
        mut stand_in: Image,
    ) -> anyhow::Result<()> {
        // Probes and scripts expect a well-known public image, such as `redis`, to have a shell.
        let folder = tempfile::tempdir()?;
        let busybox = if Programs::is_published(image) {
            add_stand_in_tools(&mut stand_in, image, folder.path())?
        } else {
            None
        };

        let archive = folder.path().join("image.tar");
        let written = ImageRef::parse(image);
        let reference = match &written.digest {
            Some(digest) => name_in_place_of_digest(&written, digest),
            None => image.to_owned(),
        };
        let own_program = env::current_exe()?;
        let destination = archive.clone();
        let mut contents = spawn_blocking(move || {
            let busybox = busybox.as_deref();
            ArchiveContents::new(&stand_in, &reference, busybox, Some(&own_program), &destination)
        })
        .await??;

        let program_layer = contents.shared_layer.as_ref().map(DigestedLayer::digest);
        // Leave the layer out if the nodes have it already.
        if self.tool.takes_partial_archives && program_layer == self.images().program_layer {
            contents.shared_layer = None;
        }
        let name = contents.name.clone();
        let id = contents.id.clone();
        let write = async { Ok(spawn_blocking(move || contents.write()).await?.map(drop)?) };

        self.import_unless_present(&name, &id, &archive, write).await?;
        if program_layer.is_some() {
            self.images().program_layer = program_layer;
        }

        // containerd finds an image by its name, and does not compare the digest in it.
        if let ImageRef { registry, repository, digest: Some(digest), .. } = &written {
            let pinned = format!("{registry}/{repository}@{digest}");
            self.tag_on_all_nodes(&name, &pinned).await?;
        }
        Ok(())
    }

    async fn tag_on_all_nodes(&self, name: &str, new_name: &str) -> anyhow::Result<()> {
        for node in self.list_nodes().await? {
            let tag = ["ctr", "-n", "k8s.io", "images", "tag", "--force", name, new_name];
            self.docker.run(&[&["exec", &node][..], &tag].concat(), QUICK_COMMAND_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Gives the name `image` to the Docker image that contains this program, built for Linux.
    /// Builds that image first if Docker lacks it.
    pub(super) async fn tag_linux_build(&self, image: &str) -> anyhow::Result<()> {
        let linux_build = format!("{NODE_IMAGE}:{}", version());
        if !self.docker_has_image(&linux_build).await? {
            build(&linux_build)
                .await
                .with_context(|| format!("the image {linux_build} cannot be built"))?;
        }
        self.docker.run(&["tag", &linux_build, image], QUICK_COMMAND_TIMEOUT).await?;
        Ok(())
    }

    /// Whether this machine's Docker has an image with this name, or of this repository.
    pub(super) async fn docker_has_image(&self, name: &str) -> anyhow::Result<bool> {
        let ids = self.docker.run(&["image", "ls", "--quiet", name], QUICK_COMMAND_TIMEOUT).await?;
        Ok(!ids.trim().is_empty())
    }

    /// Pulls an image unless this machine's Docker has it, and returns its ID. The inner error says
    /// why it cannot be pulled.
    pub(super) async fn pull_if_missing(
        &self,
        image: &str,
    ) -> anyhow::Result<Result<String, String>> {
        let docker_name = BuiltImage::name_of(image);
        if let Some(id) = self.image_id(&docker_name).await? {
            return Ok(Ok(id));
        }
        if let Err(reason) = self.supplier.give_to_docker(image).await {
            return Ok(Err(reason));
        }

        let id = self.image_id(&docker_name).await?;
        Ok(Ok(id.with_context(|| format!("Docker lacks {docker_name} after its pull"))?))
    }

    /// Returns the ID of an image in this machine's Docker, or `None` if Docker lacks it.
    async fn image_id(&self, docker_name: &str) -> anyhow::Result<Option<String>> {
        let inspect = ["image", "inspect", "--format", "{{.ID}}", docker_name];
        match self.docker.run(&inspect, QUICK_COMMAND_TIMEOUT).await {
            Ok(id) => Ok(Some(id)),
            Err(error) if Docker::lacks_image(&error.to_string()) => Ok(None),
            // After any other error the image may exist, and a pull could replace one that the user
            // has built.
            Err(error) => Err(error),
        }
    }

    /// Writes Docker's image for one platform to `archive`.
    ///
    /// The platform is named because, with Docker's containerd store, an image may also list
    /// platforms whose layers are not on this machine.
    async fn save(&self, image: &str, platform: &str, archive: &Path) -> anyhow::Result<()> {
        let archive = archive.to_str().context("the archive has a name that is no text")?;
        let save_platform = ["save", "--platform", platform, "--output", archive, image];
        if let Err(error) = self.docker.run(&save_platform, LOAD_TIMEOUT).await {
            // Docker before 28 lacks the flag.
            tracing::debug!("the image is saved with all platforms: {error:#}");
            self.docker.run(&["save", "--output", archive, image], LOAD_TIMEOUT).await?;
        }
        Ok(())
    }

    /// Writes an archive and imports it on all nodes, unless they all have its image already.
    pub(super) async fn import_unless_present(
        &self,
        name: &str,
        id: &str,
        archive: &Path,
        write_archive: impl Future<Output = anyhow::Result<()>>,
    ) -> anyhow::Result<()> {
        if self.is_on_all_nodes(name, id).await {
            return Ok(());
        }
        write_archive.await?;
        self.import_on_all_nodes(archive).await
    }

    /// Whether an earlier run has left an image with this full name and ID on every node. A node
    /// that does not answer is taken to lack it.
    async fn is_on_all_nodes(&self, name: &str, id: &str) -> bool {
        if self.images().is_new_cluster {
            return false;
        }
        let nodes = self.list_nodes().await.unwrap_or_default();
        let answers = join_all(nodes.iter().map(|node| self.is_on_node(node, name, id))).await;
        let has_nodes = !answers.is_empty();
        has_nodes && answers.into_iter().all(|has_image| has_image)
    }

    async fn is_on_node(&self, node: &str, name: &str, id: &str) -> bool {
        let filter = format!("name=={name}");
        let print_manifest =
            ["exec", node, "sh", "-c", PRINT_MANIFEST_SCRIPT, "sh", filter.as_str()];
        let manifest = self.docker.run(&print_manifest, QUICK_COMMAND_TIMEOUT).await;
        manifest.is_ok_and(|manifest| manifest.contains(id))
    }

    /// Imports an archive on all nodes.
    ///
    /// Only one archive is imported at a time, and on only as many nodes at once as this machine
    /// has cores. More imports would stall the API server, and with it the running scenarios.
    async fn import_on_all_nodes(&self, archive: &Path) -> anyhow::Result<()> {
        static IMPORT_LOCK: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());
        let _guard = IMPORT_LOCK.lock().await;
        for nodes in self.list_nodes().await?.chunks(self.cores) {
            try_join_all(nodes.iter().map(|node| self.import_on(node, archive))).await?;
        }
        Ok(())
    }

    /// Pipes an archive straight into a node's containerd.
    ///
    /// The tools' own commands are avoided. `kind load` takes twice the processor time.
    /// `k3d image import` feeds all nodes from one stream, may close it early, and only logs the
    /// failure.
    async fn import_on(&self, node: &str, archive: &Path) -> anyhow::Result<String> {
        let input =
            File::open(archive).with_context(|| format!("{} cannot be read", archive.display()))?;
        let import = ["exec", "-i", node, "sh", "-c", IMPORT_SCRIPT];
        self.docker.run_with_stdin(input.into(), &import, LOAD_TIMEOUT).await
    }
}

/// Returns a name with a tag for an image with a digest, which an archive cannot carry.
fn name_in_place_of_digest(image: &ImageRef, digest: &str) -> String {
    const TAG_LENGTH: usize = 20;

    let tag = digest.replace(':', "-").chars().take(TAG_LENGTH).collect();
    ImageRef { tag: Some(tag), digest: None, ..image.clone() }.full()
}
