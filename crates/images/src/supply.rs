//! Gets images for the targets that run in Docker: `--target docker`, kind and k3d.
//!
//! Docker normally pulls them. This program downloads an image itself if the config file sets a
//! mirror or offline mode, or if Docker's pull fails.

use super::{
    cache, is_without_registries,
    registry::{Listener, PullFailure, pull_failure},
};
use anyhow::{Context as _, anyhow, ensure};
use redis_conformance_base::{
    host::find_program,
    image::{
        ImageRef,
        pull::{Progress, Stage},
    },
};
use redis_conformance_registry::{DownloadedImage, ImageError, Pull, Registries, Store};
use std::{process::Stdio, sync::Arc, thread};
use tokio::{process::Command, sync::oneshot};

/// Parts of Docker's error messages that mean that the registry answered and refused the image.
const REFUSALS: [&str; 4] = ["manifest unknown", "not found", "denied", "no matching manifest"];

/// The place where an image is available after a search or a pull.
enum FoundImage {
    /// The image is in this program's cache.
    InCache(Box<DownloadedImage>),
    /// The image must be taken from Docker.
    InDocker,
}

impl FoundImage {
    fn in_cache(image: DownloadedImage) -> Self {
        Self::InCache(Box::new(image))
    }
}

/// Gets the images that Docker lacks.
pub struct ImageSupplier {
    registries: Registries,
    /// The image cache. Without it, only Docker can pull.
    store: Option<Store>,
    listener: Arc<Listener>,
}

impl ImageSupplier {
    /// Creates a supplier that also uses the image cache. The cache is first shrunk to `limit`
    /// bytes.
    pub fn new(registries: Registries, limit: u64, listener: Listener) -> Self {
        Self { registries, store: cache_if_usable(limit), listener: Arc::new(listener) }
    }

    /// Whether the config file forbids asking the image's own registry, by setting a mirror or
    /// offline mode. Docker does not know these settings, so it must not pull such an image.
    pub fn is_own_registry_forbidden(&self, image: &str) -> bool {
        self.registries.offline
            || self.registries.mirrors.contains_key(&ImageRef::parse(image).registry)
    }

    /// Reports to the listener that Docker is pulling an image, until the returned guard is
    /// dropped.
    pub fn report_pull<'a>(&'a self, image: &'a str) -> PullProgressGuard<'a> {
        (self.listener)(image, Some(Progress { stage: Stage::Download, done: 0, total: 0 }));
        PullProgressGuard { listener: &self.listener, image }
    }

    /// Gets an image that Docker lacks. Looks in our cache first, then lets Docker pull, and then
    /// tries a download of our own.
    async fn pull(&self, image: &str) -> Result<FoundImage, PullFailure> {
        if let Ok(cached) = self.download(image, Pull::Never).await {
            return Ok(FoundImage::in_cache(cached));
        }
        if self.is_own_registry_forbidden(image) {
            return self.download(image, Pull::IfNotPresent).await.map(FoundImage::in_cache);
        }

        let progress_guard = self.report_pull(image);
        let Err(docker_error) = run_docker(&["pull", "--quiet", "--", image]).await else {
            return Ok(FoundImage::InDocker);
        };
        drop(progress_guard);
        if self.store.is_none() {
            return Err(pull_failure(docker_error));
        }

        // Our own download may still work, because Docker may lack a CA certificate or a proxy that
        // we have.
        let docker_message = docker_error.to_string();
        let was_refused = REFUSALS.iter().any(|refusal| docker_message.contains(refusal));
        match self.download(image, Pull::IfNotPresent).await {
            // We could not reach the registry, but Docker did and was refused. Report Docker's
            // error, so that no program of this machine runs in place of the image.
            Err(failure) if failure.unasked && was_refused => Err(pull_failure(docker_error)),
            downloaded => downloaded.map(FoundImage::in_cache),
        }
    }

    /// Gets an image into our cache, without Docker. With [`Pull::Never`], it only looks in the
    /// cache.
    async fn download(&self, image: &str, policy: Pull) -> Result<DownloadedImage, PullFailure> {
        let Some(store) = self.store.clone() else {
            let reason = "no registry may be asked";
            return Err(ImageError::NotCached { reference: image.to_owned(), reason }.into());
        };

        let image = image.to_owned();
        let registries = self.registries.clone();
        let listener = Arc::clone(&self.listener);
        let task = on_thread(move || {
            let downloaded = store.download(&image, policy, &registries, &|progress| {
                listener(&image, Some(progress));
            });
            listener(&image, None);
            downloaded
        });

        let downloaded = task.await.map_err(pull_failure)?;
        downloaded.map_err(PullFailure::from)
    }
}

/// A guard that reports the end of a pull to the listener when it is dropped.
pub struct PullProgressGuard<'a> {
    listener: &'a Listener,
    image: &'a str,
}

impl Drop for PullProgressGuard<'_> {
    fn drop(&mut self) {
        (self.listener)(self.image, None);
    }
}

/// Opens the image cache; `None` if registries are turned off or the cache is unusable.
fn cache_if_usable(limit: u64) -> Option<Store> {
    if is_without_registries() {
        return None;
    }

    match open_cache(limit) {
        Ok(store) => Some(store),
        Err(error) => {
            tracing::warn!(%error, "the cache of images cannot be used");
            None
        }
    }
}

fn open_cache(limit: u64) -> std::io::Result<Store> {
    let store = Store::open(&cache()?)?;
    store.shrink(limit)?;
    Ok(store)
}

fn has_digest(image: &str) -> bool {
    ImageRef::parse(image).digest.is_some()
}

/// Runs blocking work on a detached thread, so that an interrupted run does not wait for it.
async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> anyhow::Result<T> {
    let (sender, receiver) = oneshot::channel();
    thread::Builder::new().name("pull".into()).spawn(move || sender.send(work()).is_ok())?;
    receiver.await.map_err(|_| anyhow!("the pull ended without a result"))
}

/// Runs Docker's client without a time limit: a slow link may take hours.
async fn run_docker(arguments: &[&str]) -> anyhow::Result<()> {
    let program = find_program("docker").context("the command docker is not installed")?;
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    let output = command.output().await.context("the command docker cannot be started")?;

    let message = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "docker {} fails: {}", arguments[0], message.trim());
    Ok(())
}

/// For kind and k3d, whose nodes get their images from Docker.
impl ImageSupplier {
    /// Creates a supplier without a cache or registry settings, so only Docker pulls.
    pub fn without_settings() -> Self {
        Self {
            registries: Registries::default(),
            store: None,
            listener: Arc::new(Box::new(|_, _| ())),
        }
    }

    pub fn is_offline(&self) -> bool {
        self.registries.offline
    }

    /// Returns an error message if the image has a digest and its registry may not be asked. An
    /// archive cannot carry a name with a digest, so only that registry can provide the image.
    pub fn digest_error(&self, image: &str) -> Option<String> {
        if !has_digest(image) || !self.is_own_registry_forbidden(image) {
            return None;
        }

        Some(format!(
            "a cluster gets {image} only from its own registry, which `registries` in the config \
             file forbids; name it by its tag"
        ))
    }

    /// Gets an image that Docker lacks, and stores it in Docker. The error says why that failed.
    pub async fn give_to_docker(&self, image: &str) -> Result<(), String> {
        // An image that a Compose file builds is never pulled, because a registry may have an
        // unrelated image with the same name.
        if let Some(built) = redis_conformance_manifest::compose::BuiltImage::from_reference(image)
        {
            return Err(super::built::not_in_docker_message(&built));
        }
        if let Some(refusal) = self.digest_error(image) {
            return Err(refusal);
        }

        // An image that is loaded from an archive would lose its digest, so Docker must pull it.
        if has_digest(image) {
            let _progress_guard = self.report_pull(image);
            let pulled = run_docker(&["pull", "--quiet", "--", image]).await;
            return pulled.map_err(|error| format!("{error:#}"));
        }

        match self.pull(image).await {
            Ok(FoundImage::InCache(downloaded)) => {
                load_into_docker(*downloaded).await.map_err(|error| format!("{error:#}"))
            }
            Ok(FoundImage::InDocker) => Ok(()),
            Err(failure) => Err(failure.reason),
        }
    }
}

async fn load_into_docker(image: DownloadedImage) -> anyhow::Result<()> {
    let archive = tempfile::NamedTempFile::new()?;
    let file = archive.reopen()?;
    on_thread(move || image.save(file))
        .await?
        .context("the image cannot be written to an archive")?;

    run_docker(&["load", "--quiet", "--input", &archive.path().to_string_lossy()]).await
}

/// The images that the host has prepared for the container of `--target docker`.
#[derive(Default)]
pub struct ImageDelivery {
    /// The images to export from Docker, if it has them.
    pub docker_images: Vec<String>,
    /// The files of the images that come from the cache.
    pub files: Vec<std::path::PathBuf>,
    /// Environment variables that tell the command in the container where the images are, and why
    /// others are missing.
    pub environment: Vec<(String, String)>,
}

impl ImageSupplier {
    /// Gets these images concurrently. This happens on the host, because the container lacks the
    /// user's logins, CA certificates and cache.
    pub async fn deliver(&self, images: Vec<(String, Pull)>) -> anyhow::Result<ImageDelivery> {
        let searches = images.iter().map(|(image, policy)| self.find(image, *policy));
        let results = futures::future::join_all(searches).await;

        let mut delivery = ImageDelivery::default();
        let mut failure_by_image = super::registry::SuppliedImages::new();
        for ((image, _), result) in images.into_iter().zip(results) {
            match &result {
                Ok(FoundImage::InCache(downloaded)) => delivery.files.extend(downloaded.files()),
                Ok(FoundImage::InDocker) => delivery.docker_images.push(image.clone()),
                Err(_) => {}
            }
            failure_by_image.insert(image, result.err());
        }

        let supplied_json = serde_json::to_string(&failure_by_image)?;
        delivery
            .environment
            .push((super::registry::SUPPLIED_IMAGES_VARIABLE.to_owned(), supplied_json));

        if !delivery.files.is_empty() {
            // The files get the same paths in the container, which must therefore look for its
            // cache in the same place. The cache is two levels below `XDG_CACHE_HOME`, in
            // `redis-conformance/images`.
            let cache = std::path::absolute(cache()?)?;
            if let Some(cache_home) = cache.ancestors().nth(2) {
                let cache_home = cache_home.display().to_string();
                delivery.environment.push(("XDG_CACHE_HOME".to_owned(), cache_home));
            }
        }
        Ok(delivery)
    }

    /// Finds an image, or pulls it. The sources are tried in the same order as in a local run.
    async fn find(&self, image: &str, policy: Pull) -> Result<FoundImage, PullFailure> {
        // Docker is not used here, because an image that it saves by its digest has no name.
        if has_digest(image) {
            return self.download(image, policy).await.map(FoundImage::in_cache);
        }

        // With `Always`, we ask the registry ourselves, because `docker pull` could replace an
        // image that the user has built under this name. `is_saved` marks a cached image that came
        // from Docker or an archive, and not from the registry.
        if policy == Pull::Always
            && let Ok(newest) = self.download(image, policy).await
            && !newest.is_saved()
        {
            return Ok(FoundImage::in_cache(newest));
        }

        // If there is no `docker` program to ask, Docker is assumed to have the image.
        let name = image.to_owned();
        let client = find_program("docker").map(redis_conformance_registry::Docker::by);
        let lookup = on_thread(move || client.is_none_or(|client| client.may_have(&name)));
        let docker_may_have_it = lookup.await.map_err(pull_failure)?;
        if docker_may_have_it {
            return Ok(FoundImage::InDocker);
        }

        if policy == Pull::Never {
            self.download(image, policy).await.map(FoundImage::in_cache)
        } else {
            self.pull(image).await
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::a_tag("127.0.0.1:1/redis:7".to_owned(), "no registry may be asked")]
    #[case::a_digest(format!("127.0.0.1:1/redis@sha256:{:064}", 0), "name it by its tag")]
    #[case::a_build_of_compose("compose-build:shop.web".to_owned(), "Docker has no image shop-web; run `docker compose build web`")]
    #[tokio::test]
    async fn docker_pulls_nothing_for_a_cluster_that_is_offline(
        #[case] image: String,
        #[case] expected: &str,
    ) {
        let supplier = ImageSupplier {
            registries: Registries { offline: true, ..Registries::default() },
            ..ImageSupplier::without_settings()
        };
        let reason = supplier.give_to_docker(&image).await.unwrap_err();
        assert!(reason.contains(expected), "{reason}");
    }
}
