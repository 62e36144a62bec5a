//! Images that come from registries: each is pulled once a run, for all containers of it. It decides nothing about what else may stand for them.

use super::Image;
use crate::{
    manifest::ImageRef,
    targets::{
        image_store,
        image_store::{Account, AccountError, Config, Docker, ImageError, Lookup, Progress, Pull, Registries, Store, account},
    },
};
use std::{
    collections::BTreeMap,
    fmt, io,
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::OnceCell;

/// What containers get that are given no other.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// Why an image did not come from its registry.
#[derive(Clone, Debug)]
pub(super) struct Missing {
    /// What happened, and what to do.
    pub(super) reason: String,
    /// Whether the registry could not be asked, so that nothing is known of the image.
    pub(super) unasked: bool,
    /// Whether Docker failed. It may have the image, so no other runs in its place.
    pub(super) is_docker_error: bool,
}

type Found = Result<Image, Missing>;

/// Hears how far an image is, by its name in the manifests; of nothing once it is there, or does not come.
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
    /// Registry → why it gives no answer, if so. It is held while an image comes, so that each is waited for once.
    silent: Mutex<BTreeMap<String, Arc<Mutex<Option<String>>>>>,
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("registries", &self.registries).finish_non_exhaustive()
    }
}

impl Source {
    pub(super) fn open(cache: &Path, registries: Registries, limit: u64, docker: Option<Docker>, listener: Listener) -> io::Result<Self> {
        let store = Store::open(cache)?;
        Ok(Self { store, registries, limit, docker, listener, found: Mutex::default(), silent: Mutex::default() })
    }

    /// Pulls the image if nobody did so in this run.
    pub(super) async fn fetch(self: &Arc<Self>, image: &str, policy: Pull) {
        let cell = Arc::clone(self.found.lock().unwrap_or_else(PoisonError::into_inner).entry(image.to_owned()).or_default());
        let pull = || async {
            let (source, image) = (Arc::clone(self), image.to_owned());
            tokio::task::spawn_blocking(move || source.pull(&image, policy))
                .await
                .unwrap_or_else(|error| Err(missing(anyhow::anyhow!("pulling it failed: {error}"))))
        };
        cell.get_or_init(pull).await;
    }

    fn pull(&self, image: &str, policy: Pull) -> Found {
        let newest = match (policy == Pull::Always).then(|| self.of_registry(image, policy)) {
            Some(Ok(pulled)) if !pulled.is_saved => return begun(pulled, String::new()),
            other => other,
        };
        let lookup = self.docker.as_ref().map_or(Ok(Lookup::Absent), |docker| self.store.look_up(docker, image));
        let note = match lookup.map_err(|error| Missing { is_docker_error: true, ..missing(error) })? {
            Lookup::Taken => {
                // An image that is in use is not removed.
                let taken = self.cached(image).map_err(missing)?;
                self.make_room();
                return begun(taken, String::new());
            }
            Lookup::Absent => String::new(),
            Lookup::Foreign(reason) | Lookup::Unreachable(reason) => format!("; Docker was skipped: {reason}"),
        };
        match newest.unwrap_or_else(|| self.of_registry(image, policy)) {
            Ok(pulled) => begun(pulled, note),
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
        let silent = Arc::clone(self.silent.lock().unwrap_or_else(PoisonError::into_inner).entry(registry).or_default());
        let mut silent = silent.lock().unwrap_or_else(PoisonError::into_inner);
        let mut registries = self.registries.clone();
        registries.offline |= silent.is_some();
        let came = AtomicBool::new(false);
        let pulled = self.store.image(image, policy, &registries, &|progress| {
            came.store(true, Ordering::Relaxed);
            (self.listener)(image, Some(progress));
        });
        if came.into_inner() {
            (self.listener)(image, None);
            self.make_room();
        }
        let error = match pulled {
            Ok(pulled) => {
                if !registries.offline {
                    silent.clone_from(&pulled.unchecked);
                }
                return Ok(pulled);
            }
            Err(error) => error,
        };
        let (outage, uncached) = (error.is_outage(), matches!(error, ImageError::NotCached { .. }));
        let mut reason = missing(error).reason;
        if outage {
            *silent = Some(reason.clone());
        } else if let Some(earlier) = silent.as_ref().filter(|_| uncached && policy != Pull::Never) {
            reason.clone_from(earlier);
        }
        Err(Missing { reason, unasked: outage || uncached, is_docker_error: false })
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
        let unchecked = self.image.unchecked.as_ref().map(|reason| format!(", from the cache: {reason}")).unwrap_or_default();
        let saved = if self.image.is_saved { ", from Docker" } else { "" };
        format!("{}@{}{saved}{unchecked}{}", self.image.reference, self.image.digest, self.note)
    }
}

fn missing(error: impl Into<anyhow::Error>) -> Missing {
    Missing { reason: format!("{:#}", error.into()), unasked: false, is_docker_error: false }
}

/// What a container of the image begins with.
fn begun(pulled: image_store::Image, note: String) -> Found {
    let Config { entrypoint, command, environment, directory, user, .. } = pulled.config.clone();
    let account = account(&pulled.tree, &user).map_err(missing)?;
    let path = (!environment.iter().any(|(name, _)| name == "PATH")).then(|| ("PATH".to_owned(), PATH.to_owned()));
    Ok(Image {
        entrypoint,
        command,
        environment: path.into_iter().chain(environment).collect(),
        directory,
        user: (account.uid, account.gid),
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
    let folder = |name| std::env::var_os(name).filter(|path| !path.is_empty()).map(PathBuf::from);
    let cache = folder("XDG_CACHE_HOME").or_else(|| Some(folder("HOME")?.join(".cache")));
    let cache = cache.ok_or_else(|| io::Error::other("neither XDG_CACHE_HOME nor HOME says where images may be kept"))?;
    Ok(cache.join("redis-conformance/images"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{net::TcpListener, time::Duration};

    #[tokio::test]
    async fn a_registry_that_gives_no_answer_is_waited_for_once() {
        let (silent, folder) = (TcpListener::bind("127.0.0.1:0").unwrap(), tempfile::tempdir().unwrap());
        let host = silent.local_addr().unwrap();
        let registries = Registries { silence: Duration::from_secs(1), ..Registries::default() };
        let source = Arc::new(Source::open(folder.path(), registries, u64::MAX, None, Box::new(|_, _| ())).unwrap());
        let reason = async |tag: &str| {
            let image = format!("{host}/x:{tag}");
            source.fetch(&image, Pull::IfNotPresent).await;
            source.found(&image).unwrap().unwrap_err().reason
        };
        let (one, other) = tokio::join!(reason("1"), reason("2"));
        assert_eq!((one.as_str(), one.as_str()), (other.as_str(), format!("the registry {host} sent nothing for 1 s; try again").as_str()));
        silent.set_nonblocking(true).unwrap();
        assert_eq!(silent.incoming().take_while(Result::is_ok).count(), 1);
    }
}
