//! Gets images for the targets that run in Docker. Docker pulls them; where the config file says
//! otherwise, or Docker fails, we do.

use super::{
    cache, is_without_registries,
    registry::{Listener, Missing, missing},
};
use crate::{
    base::host::find_program,
    manifest::ImageRef,
    targets::image_store::{Downloaded, ImageError, Progress, Pull, Registries, Stage, Store},
};
use anyhow::{Context as _, anyhow, ensure};
use std::{process::Stdio, sync::Arc, thread};
use tokio::{process::Command, sync::oneshot};

/// How Docker says that a registry has answered, and gives no such image.
const REFUSALS: [&str; 4] = ["manifest unknown", "not found", "denied", "no matching manifest"];

/// The sources of the images that Docker lacks.
pub(crate) struct Supplier {
    registries: Registries,
    store: Option<Store>,
    listener: Arc<Listener>,
}

impl Supplier {
    /// It also uses the cache, which it first brings down to `limit` bytes.
    pub(crate) fn new(registries: Registries, limit: u64, listener: Listener) -> Self {
        let store = match (!is_without_registries()).then(|| open_cache(limit)) {
            Some(Ok(store)) => Some(store),
            Some(Err(error)) => {
                tracing::warn!(%error, "the cache of images cannot be used");
                None
            }
            None => None,
        };
        Self { registries, store, listener: Arc::new(listener) }
    }

    /// Whether the config file forbids to ask the image's own registry. Docker does not know that.
    pub(crate) fn is_redirected(&self, image: &str) -> bool {
        self.registries.offline
            || self.registries.mirrors.contains_key(&ImageRef::parse(image).registry)
    }

    /// Shows that Docker pulls an image, until the result is dropped.
    pub(crate) fn announce<'a>(&'a self, image: &'a str) -> Announced<'a> {
        (self.listener)(image, Some(Progress { stage: Stage::Download, done: 0, total: 0 }));
        Announced { listener: &self.listener, image }
    }

    /// Gets an image that Docker lacks. `None` means that Docker has pulled it.
    async fn pull(&self, image: &str) -> Result<Option<Downloaded>, Missing> {
        if let Ok(cached) = self.download(image, Pull::Never).await {
            return Ok(Some(cached));
        }
        if self.is_redirected(image) {
            return self.download(image, Pull::IfNotPresent).await.map(Some);
        }

        let announced = self.announce(image);
        let Err(of_docker) = docker(&["pull", "--quiet", "--", image]).await else {
            return Ok(None);
        };
        drop(announced);
        if self.store.is_none() {
            return Err(missing(of_docker));
        }

        // Docker may lack a CA certificate or a proxy that we have.
        let was_refused = REFUSALS.iter().any(|words| of_docker.to_string().contains(words));
        match self.download(image, Pull::IfNotPresent).await {
            // Docker has reached the registry, so no stand-in may run.
            Err(ours) if ours.unasked && was_refused => Err(missing(of_docker)),
            downloaded => downloaded.map(Some),
        }
    }

    async fn download(&self, image: &str, policy: Pull) -> Result<Downloaded, Missing> {
        let Some(store) = self.store.clone() else {
            return Err(ImageError::NotCached {
                reference: image.to_owned(),
                reason: "no registry may be asked",
            }
            .into());
        };
        let image = image.to_owned();
        let registries = self.registries.clone();
        let listener = Arc::clone(&self.listener);
        let downloaded = on_thread(move || {
            let downloaded = store.download(&image, policy, &registries, &|progress| {
                listener(&image, Some(progress));
            });
            listener(&image, None);
            downloaded
        });
        Ok(downloaded.await.map_err(missing)??)
    }
}

/// An image that is shown as being pulled.
pub(crate) struct Announced<'a> {
    listener: &'a Listener,
    image: &'a str,
}

impl Drop for Announced<'_> {
    fn drop(&mut self) {
        (self.listener)(self.image, None);
    }
}

fn open_cache(limit: u64) -> std::io::Result<Store> {
    let store = Store::open(&cache()?)?;
    store.shrink(limit)?;
    Ok(store)
}

/// Runs blocking work that an interrupted run does not wait for.
async fn on_thread<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> anyhow::Result<T> {
    let (sender, receiver) = oneshot::channel();
    thread::Builder::new().name("pull".into()).spawn(move || sender.send(work()).is_ok())?;
    receiver.await.map_err(|_| anyhow!("the pull ended without a result"))
}

/// Runs Docker's client without a time limit: a slow link may take hours.
async fn docker(arguments: &[&str]) -> anyhow::Result<()> {
    let mut command =
        Command::new(find_program("docker").context("the command docker is not installed")?);
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    let output = command.output().await.context("the command docker cannot be started")?;
    let message = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "docker {} fails: {}", arguments[0], message.trim());
    Ok(())
}

/// For kind and k3d, whose nodes get their images from Docker.
#[cfg(feature = "kube")]
impl Supplier {
    /// Only Docker pulls.
    pub(in crate::targets) fn without_settings() -> Self {
        Self {
            registries: Registries::default(),
            store: None,
            listener: Arc::new(Box::new(|_, _| ())),
        }
    }

    pub(in crate::targets) fn is_offline(&self) -> bool {
        self.registries.offline
    }

    /// Why an image with a digest cannot be had: an archive cannot carry that name, so only its own
    /// registry has it.
    pub(in crate::targets) fn refusal_of_digest(&self, image: &str) -> Option<String> {
        let is_refused = ImageRef::parse(image).digest.is_some() && self.is_redirected(image);
        is_refused.then(|| {
            format!(
                "a cluster gets {image} only from its own registry, which `registries` in the \
                 config file forbids; name it by its tag"
            )
        })
    }

    /// Gives Docker an image that it lacks. The error is the reason why not.
    pub(in crate::targets) async fn give_to_docker(&self, image: &str) -> Result<(), String> {
        // A registry may have a stranger's image of that name, so none is asked.
        if let Some(built) = crate::manifest::compose::BuiltImage::of(image) {
            return Err(super::built::not_in_docker(&built));
        }
        if let Some(refusal) = self.refusal_of_digest(image) {
            return Err(refusal);
        }
        let given = if ImageRef::parse(image).digest.is_some() {
            let _announced = self.announce(image);
            docker(&["pull", "--quiet", "--", image]).await
        } else if let Some(downloaded) = self.pull(image).await.map_err(|missing| missing.reason)? {
            load(downloaded).await
        } else {
            Ok(())
        };
        given.map_err(|error| format!("{error:#}"))
    }
}

#[cfg(feature = "kube")]
async fn load(image: Downloaded) -> anyhow::Result<()> {
    let archive = tempfile::NamedTempFile::new()?;
    let file = archive.reopen()?;
    on_thread(move || image.save(file))
        .await?
        .context("the image cannot be written to an archive")?;
    docker(&["load", "--quiet", "--input", &archive.path().to_string_lossy()]).await
}

/// What the container of `--target docker` gets.
#[cfg(feature = "docker")]
#[derive(Default)]
pub(crate) struct Delivery {
    /// The images that come from Docker, if it has them.
    pub(crate) of_docker: Vec<String>,
    /// The files of those that come from the cache.
    pub(crate) files: Vec<std::path::PathBuf>,
    /// Tells the command where they are, and why others are missing.
    pub(crate) environment: Vec<(String, String)>,
}

#[cfg(feature = "docker")]
impl Supplier {
    /// Gets these images side by side. Here they have the user's logins, CA certificates and cache,
    /// which the container lacks.
    pub(crate) async fn deliver(&self, images: Vec<(String, Pull)>) -> anyhow::Result<Delivery> {
        let found = futures::future::join_all(
            images.iter().map(|(image, policy)| self.find(image, *policy)),
        )
        .await;

        let mut delivery = Delivery::default();
        let mut supplied = super::registry::Supplied::new();
        for ((image, _), found) in images.into_iter().zip(found) {
            match &found {
                Ok(Some(downloaded)) => delivery.files.extend(downloaded.files()),
                Ok(None) => delivery.of_docker.push(image.clone()),
                Err(_) => {}
            }
            supplied.insert(image, found.err());
        }

        delivery
            .environment
            .push((super::registry::SUPPLIED.to_owned(), serde_json::to_string(&supplied)?));
        if !delivery.files.is_empty() {
            let cache = std::path::absolute(cache()?)?;
            delivery.environment.extend(
                cache
                    .ancestors()
                    .nth(2)
                    .map(|home| ("XDG_CACHE_HOME".to_owned(), home.display().to_string())),
            );
        }
        Ok(delivery)
    }

    /// Tries the sources in the order of a run on this machine. `None` means that the image comes
    /// from Docker.
    async fn find(&self, image: &str, policy: Pull) -> Result<Option<Downloaded>, Missing> {
        // What Docker saves by its digest has no name.
        if ImageRef::parse(image).digest.is_some() {
            return self.download(image, policy).await.map(Some);
        }

        // Docker is not asked for a newer image: that could replace the user's build.
        let newest =
            if policy == Pull::Always { self.download(image, policy).await.ok() } else { None };
        if let Some(newest) = newest.filter(|newest| !newest.is_saved()) {
            return Ok(Some(newest));
        }

        let name = image.to_owned();
        let client = find_program("docker").map(crate::targets::image_store::Docker::by);
        if on_thread(move || client.is_none_or(|client| client.may_have(&name)))
            .await
            .map_err(missing)?
        {
            return Ok(None);
        }
        if policy == Pull::Never {
            self.download(image, policy).await.map(Some)
        } else {
            self.pull(image).await
        }
    }
}

#[cfg(all(test, feature = "kube"))]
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
        let supplier = Supplier {
            registries: Registries { offline: true, ..Registries::default() },
            ..Supplier::without_settings()
        };
        let reason = supplier.give_to_docker(&image).await.unwrap_err();
        assert!(reason.contains(expected), "{reason}");
    }
}
