//! Images that come from registries: each is pulled once a run, for all containers of it. It
//! decides nothing about what else may stand for them.

use super::{Image, base, built};
use crate::{
    manifest::{ImageRef, compose::BuiltImage, json::text},
    targets::{
        image_store,
        image_store::{
            Account, AccountError, Config, Docker, ImageError, Lookup, Progress, Pull, Registries,
            Stage, Store, account,
        },
    },
};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    env, fmt, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};
use tokio::sync::OnceCell;

/// What containers get that are given no other.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// What the scripts of our own init containers call.
const TOOLS: [&str; 7] = ["sh", "chmod", "chown", "cp", "ls", "mkdir", "stat"];

/// Set in the container of `--target docker`: a [`Supplied`] as JSON.
pub(super) const SUPPLIED: &str = "REDIS_CONFORMANCE_SUPPLIED_IMAGES";

/// The images that the host has looked for. Each is in the container's cache, or is missing for
/// this reason.
pub(super) type Supplied = BTreeMap<String, Option<Missing>>;

/// Why an image did not come from its registry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Missing {
    /// What happened, and what to do.
    pub(super) reason: String,
    /// Whether the registry could not be asked, so that nothing is known of the image.
    pub(super) unasked: bool,
    /// Whether Docker failed. It may have the image, so no other runs in its place.
    pub(super) is_docker_error: bool,
    /// Whether the registry knows no such name, as with an image that was built here.
    may_be_own_build: bool,
}

impl From<ImageError> for Missing {
    fn from(error: ImageError) -> Self {
        let unasked = error.is_outage() || matches!(error, ImageError::NotCached { .. });
        let is_docker_error = matches!(error, ImageError::Docker { .. });
        let may_be_own_build = match &error {
            ImageError::Unknown { reference, near, .. } => {
                near.is_empty() && ImageRef::parse(reference).withdrawn_to().is_none()
            }
            other => matches!(other, ImageError::Login { known: false, .. }),
        };
        Self { unasked, is_docker_error, may_be_own_build, ..missing(error) }
    }
}

/// What a run knows of a registry.
#[derive(Default)]
enum Availability {
    #[default]
    Unknown,
    Answers,
    /// It gave no answer, for this reason.
    Down(String),
}

/// When the registry is asked for the image of a container.
pub(crate) fn pull_policy(container: &Value) -> Pull {
    match text(container, "/imagePullPolicy") {
        "Always" => Pull::Always,
        "Never" => Pull::Never,
        // What the API server fills in.
        "" if ImageRef::parse(text(container, "/image")).is_latest() => Pull::Always,
        _ => Pull::IfNotPresent,
    }
}

type Found = Result<Image, Missing>;

/// Hears how far an image is, by its name in the manifests; of nothing once it is there, or does
/// not come.
pub type Listener = Box<dyn Fn(&str, Option<Progress>) + Send + Sync>;

/// The registries of a run, and what came from them so far.
pub(super) struct Source {
    store: Store,
    registries: Registries,
    /// Bytes that the cache may have after a pull.
    limit: u64,
    docker: Option<Docker>,
    listener: Listener,
    found: Mutex<BTreeMap<String, Arc<OnceCell<Found>>>>,
    /// By registry. The first pull holds the lock until it has an answer, so that a registry that
    /// is down is waited for once.
    availability: Mutex<BTreeMap<String, Arc<Mutex<Availability>>>>,
    supplied: Supplied,
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("registries", &self.registries).finish_non_exhaustive()
    }
}

impl Source {
    pub(super) fn open(
        cache: &Path,
        registries: Registries,
        limit: u64,
        docker: Option<Docker>,
        listener: Listener,
    ) -> io::Result<Self> {
        let store = Store::open(cache)?;
        let supplied =
            env::var(SUPPLIED).map_or(Ok(Supplied::new()), |json| serde_json::from_str(&json))?;
        Ok(Self {
            store,
            registries,
            limit,
            docker,
            listener,
            found: Mutex::default(),
            availability: Mutex::default(),
            supplied,
        })
    }

    /// Pulls the image if nobody did so in this run.
    pub(super) async fn fetch(self: &Arc<Self>, image: &str, policy: Pull) {
        let cell = Arc::clone(
            self.found
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .entry(image.to_owned())
                .or_default(),
        );
        let pull = || async {
            let (source, image) = (Arc::clone(self), image.to_owned());
            tokio::task::spawn_blocking(move || source.pull(&image, policy))
                .await
                .unwrap_or_else(|error| Err(missing(anyhow::anyhow!("pulling it failed: {error}"))))
        };
        cell.get_or_init(pull).await;
    }

    /// What `docker compose build` has left in Docker. A registry may have a stranger's image of
    /// that name, so none is asked.
    fn of_compose(&self, image: &BuiltImage) -> Found {
        match self.pull(&image.name(), Pull::Never) {
            Err(missing) if missing.unasked => {
                Err(Missing { reason: built::why_missing(image), unasked: false, ..missing })
            }
            found => found,
        }
    }

    fn pull(&self, image: &str, policy: Pull) -> Found {
        if let Some(built) = BuiltImage::of(image) {
            return self.of_compose(&built);
        }
        let policy = match self.supplied.get(image) {
            Some(Some(missing)) => return Err(missing.clone()),
            Some(None) if policy == Pull::Always => Pull::IfNotPresent,
            _ => policy,
        };
        let newest = match (policy == Pull::Always).then(|| self.of_registry(image, policy)) {
            Some(Ok(pulled)) if !pulled.is_saved => return begun(pulled, String::new()),
            other => other,
        };
        let lookup = self
            .docker
            .as_ref()
            .map_or(Ok(Lookup::Absent), |docker| self.store.look_up(docker, image));
        let lookup = lookup.map_err(|error| Missing { is_docker_error: true, ..missing(error) })?;
        let note = match &lookup {
            Lookup::Taken => {
                // An image that is in use is not removed.
                let taken = self.cached(image).map_err(missing)?;
                self.make_room();
                return begun(taken, String::new());
            }
            Lookup::Absent => String::new(),
            Lookup::Foreign(reason) => format!("; Docker was skipped: {reason}"),
            Lookup::Unreachable(message) => {
                note_on_docker(message, env::var("DOCKER_HOST").ok().as_deref())
            }
        };
        match newest.unwrap_or_else(|| self.of_registry(image, policy)) {
            Ok(pulled) => begun(pulled, note),
            Err(missing)
                if missing.may_be_own_build && note.is_empty() && lookup != Lookup::Absent =>
            {
                Err(Missing {
                    reason: missing.reason + ". If you have built it here, start Docker",
                    ..missing
                })
            }
            Err(missing) => Err(Missing { reason: missing.reason + &note, ..missing }),
        }
    }

    /// The image from the cache or from its registry.
    fn of_registry(&self, image: &str, policy: Pull) -> Result<image_store::Image, Missing> {
        // A cached image does not wait for other pulls.
        if policy == Pull::IfNotPresent
            && let Ok(cached) = self.cached(image)
        {
            return Ok(cached);
        }

        let registry = ImageRef::parse(image).registry;
        let availability = Arc::clone(
            self.availability
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .entry(registry)
                .or_default(),
        );
        let availability = availability.lock().unwrap_or_else(PoisonError::into_inner);
        let outage = if let Availability::Down(reason) = &*availability {
            Some(reason.clone())
        } else {
            None
        };
        let first = RefCell::new(
            Some(availability).filter(|known| matches!(**known, Availability::Unknown)),
        );
        let registries = Registries {
            offline: self.registries.offline || outage.is_some(),
            ..self.registries.clone()
        };

        let came = Cell::new(false);
        let pulled = self.store.image(image, policy, &registries, &|progress| {
            if progress.stage == Stage::Download
                && let Some(mut availability) = first.take()
            {
                *availability = Availability::Answers;
            }
            came.set(true);
            (self.listener)(image, Some(progress));
        });
        if let Some(mut availability) = first.take().filter(|_| !registries.offline) {
            *availability = outage_in(&pulled).map_or(Availability::Unknown, Availability::Down);
        }
        if came.get() {
            (self.listener)(image, None);
            self.make_room();
        }

        match (pulled, outage) {
            (Err(error @ ImageError::NotCached { .. }), Some(reason)) if policy != Pull::Never => {
                Err(Missing { reason, ..error.into() })
            }
            (pulled, _) => Ok(pulled?),
        }
    }

    fn make_room(&self) {
        match self.store.shrink(self.limit) {
            Ok(removed) => tracing::debug!(?removed, "the cache has room again"),
            Err(error) => tracing::warn!(%error, "the cache of images may be too large"),
        }
    }

    fn cached(&self, image: &str) -> Result<image_store::Image, ImageError> {
        self.store.image(image, Pull::Never, &self.registries, &|_| ())
    }

    /// What came of the image; `None` where nobody asked for it yet.
    pub(super) fn found(&self, image: &str) -> Option<Found> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner).get(image)?.get().cloned()
    }
}

/// Why the whole registry counts as down after this pull. A broken connection says nothing about
/// the next one.
fn outage_in(pulled: &Result<image_store::Image, ImageError>) -> Option<String> {
    match pulled {
        Ok(image) => image.unchecked.clone(),
        Err(ImageError::Interrupted { .. }) => None,
        Err(error) => error.is_outage().then(|| error.to_string()),
    }
}

/// What is said of a Docker that cannot be reached, as the end of a sentence. A client without a
/// daemon is usual, and gets no note.
fn note_on_docker(message: &str, docker_host: Option<&str>) -> String {
    if message.to_lowercase().contains("permission denied") {
        return "; Docker was skipped: your user may not use it".to_owned();
    }
    match docker_host.filter(|host| !host.is_empty()) {
        // The address may hold a login.
        Some(host) => format!(
            "; Docker was skipped: it does not answer at {}",
            host.rsplit('@').next().unwrap_or(host)
        ),
        None => String::new(),
    }
}

/// An unpacked image, which is the same one where its digest is.
#[derive(Clone, Debug)]
pub struct Unpacked {
    image: Arc<image_store::Image>,
    /// Why Docker was skipped, as the end of a sentence; usually empty.
    note: String,
}

impl PartialEq for Unpacked {
    fn eq(&self, other: &Self) -> bool {
        self.image.digest == other.image.digest
    }
}

impl Eq for Unpacked {}

impl Unpacked {
    /// Its files.
    #[must_use]
    pub fn tree(&self) -> &Path {
        &self.image.tree
    }

    /// How its maker configured it.
    #[must_use]
    pub fn config(&self) -> &Config {
        &self.image.config
    }

    /// The numbers of one of its users.
    ///
    /// # Errors
    /// When it does not know them.
    pub fn account(&self, user: &str) -> Result<Account, AccountError> {
        account(&self.image.tree, user)
    }

    /// What it is, to the byte, and whether its registry was asked for a newer one in vain.
    #[must_use]
    pub fn origin(&self) -> String {
        let unchecked = self
            .image
            .unchecked
            .as_ref()
            .map(|reason| format!(", from the cache: {reason}"))
            .unwrap_or_default();
        let saved = if self.image.is_saved { ", from Docker" } else { "" };
        format!("{}@{}{saved}{unchecked}{}", self.image.reference, self.image.digest, self.note)
    }
}

impl Image {
    /// What runs one of our own init containers, which needs a shell and some tools. If the pulled
    /// image lacks them, those of this machine run, and see `directory` as the image has it.
    #[cfg_attr(
        not(target_os = "linux"),
        allow(dead_code, reason = "only targets on Linux need it")
    )]
    pub(in crate::targets) fn with_tools(self, directory: Option<&Path>) -> Self {
        let Some(Unpacked { image, .. }) = &self.unpacked else { return self };
        let path = self
            .environment
            .iter()
            .rfind(|(name, _)| name == "PATH")
            .map_or(PATH, |(_, path)| path.as_str());
        let has = |tool: &str| {
            path.split(':').any(|folder| image.attributes(&Path::new(folder).join(tool)).is_some())
        };
        if TOOLS.into_iter().all(has) {
            return self;
        }

        let directory = directory.and_then(|path| Some((path.to_owned(), image.attributes(path)?)));
        Self { directories: directory.into_iter().collect(), user: self.user, ..base() }
    }
}

pub(super) fn missing(error: impl Into<anyhow::Error>) -> Missing {
    Missing {
        reason: format!("{:#}", error.into()),
        unasked: false,
        is_docker_error: false,
        may_be_own_build: false,
    }
}

/// What a container of the image begins with.
fn begun(pulled: image_store::Image, note: String) -> Found {
    let Config { entrypoint, command, environment, directory, user, .. } = pulled.config.clone();
    let account = account(&pulled.tree, &user).map_err(missing)?;
    let path = (!environment.iter().any(|(name, _)| name == "PATH"))
        .then(|| ("PATH".to_owned(), PATH.to_owned()));
    Ok(Image {
        entrypoint,
        command,
        environment: path.into_iter().chain(environment).collect(),
        directory,
        user: (account.uid, account.gid),
        directories: pulled.directories.clone(),
        unpacked: Some(Unpacked { image: Arc::new(pulled), note }),
        ..Image::default()
    })
}

/// Removes what interrupted pulls left in the cache, unless an image comes now.
///
/// # Errors
/// The cache cannot be read.
pub fn remove_leftovers() -> io::Result<()> {
    match cache() {
        Ok(cache) if cache.exists() => Store::open(&cache)?.remove_leftovers(),
        _ => Ok(()),
    }
}

/// Where images are kept from one run to the next: `$XDG_CACHE_HOME/redis-conformance/images`.
///
/// # Errors
/// Where the environment has no such folder.
pub fn cache() -> io::Result<PathBuf> {
    let folder = |name| env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let cache = folder("XDG_CACHE_HOME").or_else(|| Some(folder("HOME")?.join(".cache")));
    let cache = cache.ok_or_else(|| {
        io::Error::other("neither XDG_CACHE_HOME nor HOME says where images may be kept")
    })?;
    Ok(cache.join("redis-conformance/images"))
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
            Source::open(folder.path(), registries, u64::MAX, None, Box::new(|_, _| ())).unwrap(),
        );
        let reason = async |tag: &str| {
            let image = format!("{host}/x:{tag}");
            source.fetch(&image, Pull::IfNotPresent).await;
            source.found(&image).unwrap().unwrap_err().reason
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
