//! Gets real images from the cache, from this machine's Docker or from their registries.
//!
//! Each image is pulled once per run, however many containers use it. After a failed pull, the
//! parent module decides whether a stand-in runs.

use super::{Image, PATH, base_image, built};
use redis_conformance_base::image::{
    ImageRef,
    pull::{Progress, Stage},
};
use redis_conformance_manifest::{compose::BuiltImage, json::text};
use redis_conformance_plan::config_file::RegistryConfig;
use redis_conformance_registry as image_store;
use redis_conformance_registry::{
    Account, AccountError, Config, Docker, DockerLookup, ImageError, Pull, Registries, Store,
    account,
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    env, fmt, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::OnceCell;

/// The tools that the scripts of our own init containers call.
const INIT_TOOLS: [&str; 7] = ["sh", "chmod", "chown", "cp", "ls", "mkdir", "stat"];

/// An environment variable that is set in the container of `--target docker`. Its value is a
/// [`SuppliedImages`] as JSON.
pub(super) const SUPPLIED_IMAGES_VARIABLE: &str = "REDIS_CONFORMANCE_SUPPLIED_IMAGES";

/// The images that the host tried to get for the container of `--target docker`, each with its
/// failure. `None` means that the image is in the container's cache.
pub(super) type SuppliedImages = BTreeMap<String, Option<PullFailure>>;

pub(super) type PullResult = Result<Image, PullFailure>;

/// A callback for the progress of pulls. It gets the image's name as written in the manifests, and
/// its progress. `None` means that the pull has finished or failed.
pub type Listener = Box<dyn Fn(&str, Option<Progress>) + Send + Sync>;

/// The reason why an image could not be pulled.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct PullFailure {
    /// A message that says what happened and what to do.
    pub(super) reason: String,
    /// Whether the registry could not be asked, so that nothing is known about the image.
    pub(super) unasked: bool,
    /// Whether Docker failed. Docker may have the image, so no stand-in may run instead.
    pub(super) is_docker_error: bool,
    /// Whether the user may have built the image locally, because the registry does not know its
    /// name or hides it behind a login.
    may_be_own_build: bool,
}

impl From<ImageError> for PullFailure {
    fn from(error: ImageError) -> Self {
        let unasked = error.is_outage() || matches!(error, ImageError::NotCached { .. });
        let is_docker_error = matches!(error, ImageError::Docker { .. });
        let may_be_own_build = match &error {
            ImageError::Unknown { reference, near: similar_tags, .. } => {
                // Similar tags suggest a typo, and a tag that its publisher has withdrawn was once
                // public. Neither is a local build.
                let was_withdrawn = || ImageRef::parse(reference).copy_if_withdrawn().is_some();
                similar_tags.is_empty() && !was_withdrawn()
            }
            // The registry asked for a login, and none was found.
            ImageError::Login { known: false, .. } => true,
            _ => false,
        };
        Self { unasked, is_docker_error, may_be_own_build, ..pull_failure(error) }
    }
}

/// Wraps any error as a failed pull, with none of the flags set.
pub(super) fn pull_failure(error: impl Into<anyhow::Error>) -> PullFailure {
    PullFailure {
        reason: format!("{:#}", error.into()),
        unasked: false,
        is_docker_error: false,
        may_be_own_build: false,
    }
}

/// Whether a registry has been reachable in this run.
#[derive(Default)]
enum Availability {
    #[default]
    Unknown,
    Up,
    /// The registry did not answer, for this reason.
    Down(String),
}

/// Returns a container's `imagePullPolicy`.
pub fn pull_policy(container: &Value) -> Pull {
    match text(container, "/imagePullPolicy") {
        "Always" => Pull::Always,
        "Never" => Pull::Never,
        // The API server's default for the tag `latest`.
        "" if ImageRef::parse(text(container, "/image")).is_latest() => Pull::Always,
        _ => Pull::IfNotPresent,
    }
}

/// Pulls the images of a run and remembers the results.
pub(super) struct ImagePuller {
    store: Store,
    registries: Registries,
    /// The size in bytes to which the cache is shrunk after a pull.
    cache_limit: u64,
    docker: Option<Docker>,
    listener: Listener,
    /// The result of each pull, by image. The cell is empty while the pull is in progress.
    pulls: Mutex<BTreeMap<String, Arc<OnceCell<PullResult>>>>,
    /// The availability of each registry. The first pull holds the inner lock until it has an
    /// answer, so the run waits only once for a registry that is down.
    availability: Mutex<BTreeMap<String, Arc<Mutex<Availability>>>>,
    /// In the container of `--target docker`, the results of the host's pulls. Otherwise empty.
    supplied_by_host: SuppliedImages,
}

impl fmt::Debug for ImagePuller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("registries", &self.registries).finish_non_exhaustive()
    }
}

impl ImagePuller {
    pub(super) fn open(
        cache: &Path,
        registries: Registries,
        cache_limit: u64,
        docker: Option<Docker>,
        listener: Listener,
    ) -> io::Result<Self> {
        let store = Store::open(cache)?;
        let supplied: SuppliedImages = match env::var(SUPPLIED_IMAGES_VARIABLE) {
            Ok(json) => serde_json::from_str(&json)?,
            Err(_) => BTreeMap::new(),
        };

        Ok(Self {
            store,
            registries,
            cache_limit,
            docker,
            listener,
            pulls: Mutex::default(),
            availability: Mutex::default(),
            supplied_by_host: supplied,
        })
    }

    /// Pulls the image, unless this run has already tried to.
    pub(super) async fn fetch(self: &Arc<Self>, image: &str, policy: Pull) {
        let cell = Arc::clone(lock(&self.pulls).entry(image.to_owned()).or_default());
        cell.get_or_init(|| self.pull_on_thread(image, policy)).await;
    }

    /// Returns the result of the image's pull; `None` if no pull has finished yet.
    pub(super) fn result_for(&self, image: &str) -> Option<PullResult> {
        lock(&self.pulls).get(image)?.get().cloned()
    }

    async fn pull_on_thread(self: &Arc<Self>, image: &str, policy: Pull) -> PullResult {
        let puller = Arc::clone(self);
        let image = image.to_owned();
        tokio::task::spawn_blocking(move || puller.pull(&image, policy)).await.unwrap_or_else(
            |error| Err(pull_failure(anyhow::anyhow!("pulling it failed: {error}"))),
        )
    }

    /// Gets the image from Docker if Docker has it, and otherwise from the cache or its registry.
    /// With [`Pull::Always`], the registry comes first.
    fn pull(&self, image: &str, policy: Pull) -> PullResult {
        if let Some(built) = BuiltImage::from_reference(image) {
            return self.take_compose_build(&built);
        }

        // In the container of `--target docker`, the host has already tried to pull the image.
        let policy = match self.supplied_by_host.get(image) {
            Some(Some(failure)) => return Err(failure.clone()),
            // The host has succeeded, so the image in the cache is already the newest.
            Some(None) if policy == Pull::Always => Pull::IfNotPresent,
            _ => policy,
        };

        // With `Always`, an image from the registry wins at once. Any other result is kept in case
        // Docker lacks the image, so that the registry is not asked twice.
        let mut earlier_attempt = None;
        if policy == Pull::Always {
            match self.pull_from_registry(image, policy) {
                // `is_saved` marks a cached image that came from Docker or an archive instead.
                Ok(pulled) if !pulled.is_saved => return runnable_image(pulled, String::new()),
                other_result => earlier_attempt = Some(other_result),
            }
        }

        let lookup = self.copy_from_docker(image)?;
        let docker_note = match &lookup {
            // Docker had the image, and it is now in the cache.
            DockerLookup::Copied => return self.use_image_from_docker(image),
            DockerLookup::Absent => String::new(),
            // Docker's image is for another platform.
            DockerLookup::WrongPlatform(reason) => format!("; Docker was skipped: {reason}"),
            DockerLookup::Unreachable(message) => {
                note_on_docker(message, env::var("DOCKER_HOST").ok().as_deref())
            }
        };

        let registry_result =
            earlier_attempt.unwrap_or_else(|| self.pull_from_registry(image, policy));
        match registry_result {
            Ok(pulled) => runnable_image(pulled, docker_note),
            Err(mut failure) => {
                // An unreachable Docker gives an empty note only if its daemon simply does not run.
                let has_no_daemon =
                    matches!(lookup, DockerLookup::Unreachable(_)) && docker_note.is_empty();
                if failure.may_be_own_build && has_no_daemon {
                    failure.reason.push_str(". If you have built it here, start Docker");
                } else {
                    failure.reason.push_str(&docker_note);
                }
                Err(failure)
            }
        }
    }

    /// Gets an image that `docker compose build` has left in Docker. No registry is asked, because
    /// it may have an unrelated image with the same name.
    fn take_compose_build(&self, image: &BuiltImage) -> PullResult {
        match self.pull(&image.docker_name(), Pull::Never) {
            // Neither Docker nor the cache has the image. `unasked` is cleared, because it would
            // allow a stand-in to run, as after an outage of a registry.
            Err(failure) if failure.unasked => Err(PullFailure {
                reason: built::missing_image_message(image),
                unasked: false,
                ..failure
            }),
            result => result,
        }
    }

    /// Asks Docker for the image. If Docker has it, it is copied into the cache.
    fn copy_from_docker(&self, image: &str) -> Result<DockerLookup, PullFailure> {
        let Some(docker) = &self.docker else { return Ok(DockerLookup::Absent) };
        self.store
            .import_from_docker(docker, image)
            .map_err(|error| PullFailure { is_docker_error: true, ..pull_failure(error) })
    }

    /// Opens an image that was just copied from Docker into the cache.
    fn use_image_from_docker(&self, image: &str) -> PullResult {
        // Open the image first: shrinking the cache does not remove an image that is in use.
        let copied = self.open_cached(image).map_err(pull_failure)?;
        self.shrink_cache();
        runnable_image(copied, String::new())
    }

    /// Gets the image from the cache or from its registry. A registry that is known to be down is
    /// not asked again.
    fn pull_from_registry(
        &self,
        image: &str,
        policy: Pull,
    ) -> Result<image_store::Image, PullFailure> {
        // A cached image does not wait for other pulls.
        if policy == Pull::IfNotPresent
            && let Ok(cached) = self.open_cached(image)
        {
            return Ok(cached);
        }

        let registry = ImageRef::parse(image).registry;
        let availability = Arc::clone(lock(&self.availability).entry(registry).or_default());
        let guard = lock(&availability);
        let outage = match &*guard {
            Availability::Down(reason) => Some(reason.clone()),
            Availability::Unknown | Availability::Up => None,
        };

        // While it is unknown whether the registry answers, this pull keeps the lock, so that other
        // pulls wait for what it finds out. Otherwise they may go on at once.
        let first_pull_guard = if matches!(*guard, Availability::Unknown) {
            Some(guard)
        } else {
            drop(guard);
            None
        };

        // If the registry is known to be down, only the cache is searched.
        let registries = Registries {
            offline: self.registries.offline || outage.is_some(),
            ..self.registries.clone()
        };
        let pulled = self.download(image, policy, &registries, first_pull_guard);

        match (pulled, outage) {
            // The outage is the real reason why only the cache was searched.
            (Err(error @ ImageError::NotCached { .. }), Some(reason)) if policy != Pull::Never => {
                Err(PullFailure { reason, ..error.into() })
            }
            (pulled, _) => Ok(pulled?),
        }
    }

    /// Asks the store for the image, and reports its progress to the listener.
    ///
    /// The first pull from a registry passes `first_pull_guard`. The lock is released when the
    /// download begins or the pull ends, with the registry's availability stored in it.
    fn download(
        &self,
        image: &str,
        policy: Pull,
        registries: &Registries,
        first_pull_guard: Option<MutexGuard<'_, Availability>>,
    ) -> Result<image_store::Image, ImageError> {
        // The callback cannot change what it captures, hence the cells. Taking the guard out of its
        // cell and dropping it releases the lock.
        let first_pull_guard = RefCell::new(first_pull_guard);
        let made_progress = Cell::new(false);

        let pulled = self.store.image(image, policy, registries, &|progress| {
            if progress.stage == Stage::Download
                && let Some(mut availability) = first_pull_guard.take()
            {
                *availability = Availability::Up;
            }
            made_progress.set(true);
            (self.listener)(image, Some(progress));
        });

        // The guard is still here if no download began. The registry then counts as down if the
        // pull shows an outage. Otherwise the next pull has to find out.
        if let Some(mut availability) = first_pull_guard.take()
            && !registries.offline
        {
            *availability = outage_in(&pulled).map_or(Availability::Unknown, Availability::Down);
        }

        if made_progress.get() {
            (self.listener)(image, None);
            self.shrink_cache();
        }
        pulled
    }

    fn shrink_cache(&self) {
        match self.store.shrink(self.cache_limit) {
            Ok(removed) => tracing::debug!(?removed, "the cache has room again"),
            Err(error) => tracing::warn!(%error, "the cache of images may be too large"),
        }
    }

    /// Opens an image in the cache, without asking a registry.
    fn open_cached(&self, image: &str) -> Result<image_store::Image, ImageError> {
        self.store.image(image, Pull::Never, &self.registries, &|_| ())
    }
}

/// Locks a mutex, even if it is poisoned.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Returns the reason if this pull shows that the whole registry is down.
fn outage_in(pulled: &Result<image_store::Image, ImageError>) -> Option<String> {
    match pulled {
        // A cached image is `unchecked` if the registry could not be asked for a newer one.
        Ok(image) => image.unchecked.clone(),
        // A broken connection says nothing about the next one.
        Err(ImageError::Interrupted { .. }) => None,
        Err(error) => error.is_outage().then(|| error.to_string()),
    }
}

/// Returns the text to append to a message when Docker is unreachable. It is empty in the common
/// case of a Docker client that is installed without a daemon.
fn note_on_docker(message: &str, docker_host: Option<&str>) -> String {
    if message.to_lowercase().contains("permission denied") {
        return "; Docker was skipped: your user may not use it".to_owned();
    }

    match docker_host {
        Some(host) if !host.is_empty() => {
            let without_login = host.rsplit('@').next().unwrap_or(host);
            format!("; Docker was skipped: it does not answer at {without_login}")
        }
        _ => String::new(),
    }
}

/// Converts a pulled image into the files and settings that its containers start with.
/// `docker_note` says why Docker was skipped, and is usually empty.
fn runnable_image(pulled: image_store::Image, docker_note: String) -> PullResult {
    let Config { entrypoint, command, mut environment, directory, user, .. } =
        pulled.config.clone();
    let account = account(&pulled.tree, &user).map_err(pull_failure)?;

    let has_path = environment.iter().any(|(name, _)| name == "PATH");
    if !has_path {
        environment.insert(0, ("PATH".to_owned(), PATH.to_owned()));
    }

    Ok(Image {
        entrypoint,
        command,
        environment,
        directory,
        user: (account.uid, account.gid),
        directories: pulled.directories.clone(),
        unpacked: Some(Unpacked { image: Arc::new(pulled), docker_note }),
        ..Image::default()
    })
}

/// A pulled image whose files are unpacked in the cache. Two are equal if their digests are.
#[derive(Clone, Debug)]
pub struct Unpacked {
    image: Arc<image_store::Image>,
    /// Why Docker was skipped, as text to append to a message. Usually empty.
    docker_note: String,
}

impl PartialEq for Unpacked {
    fn eq(&self, other: &Self) -> bool {
        self.image.digest == other.image.digest
    }
}

impl Eq for Unpacked {}

impl Unpacked {
    /// Returns the folder that holds the image's root file system.
    #[must_use]
    pub fn tree(&self) -> &Path {
        &self.image.tree
    }

    /// Returns the image's configuration: entry point, environment, user and so on.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.image.config
    }

    /// Looks up the uid and gid of a user of the image.
    ///
    /// # Errors
    /// If the image does not know the user.
    pub fn account(&self, user: &str) -> Result<Account, AccountError> {
        account(&self.image.tree, user)
    }

    /// Returns the image's name with its digest. The text also says if the image came from Docker,
    /// or from the cache because the registry could not be asked for a newer one.
    #[must_use]
    pub fn origin(&self) -> String {
        let from_docker = if self.image.is_saved { ", from Docker" } else { "" };
        let from_cache = match &self.image.unchecked {
            Some(reason) => format!(", from the cache: {reason}"),
            None => String::new(),
        };
        format!(
            "{}@{}{from_docker}{from_cache}{}",
            self.image.reference, self.image.digest, self.docker_note
        )
    }

    /// Whether Docker may have another image of this name, which could not be used.
    pub fn has_skipped_docker(&self) -> bool {
        !self.docker_note.is_empty()
    }
}

impl Image {
    /// Returns an image that can run one of our own init containers, which need a shell and a few
    /// tools.
    ///
    /// If this is a pulled image without those tools, the result uses the tools of this machine. It
    /// keeps the image's user, and the mode and owner that `directory` has in the image.
    #[cfg_attr(
        not(target_os = "linux"),
        allow(dead_code, reason = "only targets on Linux need it")
    )]
    pub fn with_tools(self, directory: Option<&Path>) -> Self {
        let Some(Unpacked { image: pulled, .. }) = &self.unpacked else { return self };
        let search_path = self
            .environment
            .iter()
            .rfind(|(name, _)| name == "PATH")
            .map_or(PATH, |(_, value)| value.as_str());
        if INIT_TOOLS.iter().all(|tool| has_tool(pulled, search_path, tool)) {
            return self;
        }

        let mut directories = BTreeMap::new();
        if let Some(directory) = directory
            && let Some(attributes) = pulled.attributes(directory)
        {
            directories.insert(directory.to_owned(), attributes);
        }
        Self { directories, user: self.user, ..base_image() }
    }
}

fn has_tool(image: &image_store::Image, search_path: &str, tool: &str) -> bool {
    search_path.split(':').any(|folder| image.attributes(&Path::new(folder).join(tool)).is_some())
}

/// Removes the files that interrupted pulls left in the cache, unless a pull is in progress.
///
/// # Errors
/// If the cache cannot be read.
pub fn remove_leftovers() -> io::Result<()> {
    match cache() {
        Ok(cache) if cache.exists() => Store::open(&cache)?.remove_leftovers(),
        _ => Ok(()),
    }
}

/// Converts the settings of the config file into those of the registry client.
pub fn client_settings(config: &RegistryConfig) -> Registries {
    let RegistryConfig { offline, mirrors, authorities, .. } = config.clone();
    Registries { offline, mirrors, authorities, ..Registries::default() }
}

/// Returns the folder that keeps images between runs: `$XDG_CACHE_HOME/redis-conformance/images`.
///
/// # Errors
/// If neither `XDG_CACHE_HOME` nor `HOME` is set.
pub fn cache() -> io::Result<PathBuf> {
    let cache_home = if let Some(folder) = path_from_env("XDG_CACHE_HOME") {
        folder
    } else if let Some(home) = path_from_env("HOME") {
        home.join(".cache")
    } else {
        return Err(io::Error::other(
            "neither XDG_CACHE_HOME nor HOME says where images may be kept",
        ));
    };
    Ok(cache_home.join("redis-conformance/images"))
}

/// `None` if the variable is unset or empty.
fn path_from_env(variable: &str) -> Option<PathBuf> {
    env::var_os(variable).filter(|path| !path.is_empty()).map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{net::TcpListener, time::Duration};

    #[rstest::rstest]
    #[case(
        "Cannot connect to the Docker daemon at unix:///var/run/docker.sock. Is the docker daemon \
         running?",
        None,
        ""
    )]
    #[case(
        "Is the docker daemon running?",
        Some("tcp://a:2375"),
        "; Docker was skipped: it does not answer at tcp://a:2375"
    )]
    #[case(
        "dial unix /var/run/docker.sock: connect: permission denied",
        None,
        "; Docker was skipped: your user may not use it"
    )]
    fn only_a_docker_that_the_user_counts_on_gets_a_note(
        #[case] message: &str,
        #[case] host: Option<&str>,
        #[case] note: &str,
    ) {
        assert_eq!(note_on_docker(message, host), note);
    }

    #[tokio::test]
    async fn a_registry_that_gives_no_answer_is_waited_for_once() {
        let (silent, folder) =
            (TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
        let host = silent.local_addr().unwrap();
        let registries = Registries { silence: Duration::from_secs(1), ..Registries::default() };
        let source = Arc::new(
            ImagePuller::open(folder.path(), registries, u64::MAX, None, Box::new(|_, _| ()))
                .unwrap(),
        );
        let reason = async |tag: &str| {
            let image = format!("{host}/x:{tag}");
            source.fetch(&image, Pull::IfNotPresent).await;
            source.result_for(&image).unwrap().unwrap_err().reason
        };
        let (one, other) = tokio::join!(reason("1"), reason("2"));
        assert_eq!(
            (one.as_str(), one.as_str()),
            (
                other.as_str(),
                format!("the registry {host} sent nothing for 1 s; try again").as_str()
            )
        );
        silent.set_nonblocking(true).unwrap();
        assert_eq!(silent.incoming().take_while(Result::is_ok).count(), 1);
    }
}
