//! A cache of live objects that Kubernetes watches keep up to date.
//!
//! The steps of a test scenario poll this cache instead of the API server. The watch for a kind in
//! a namespace starts at the first read. After a write, the caller waits for the watch to report
//! it, so that later reads see the change.

use super::{
    error::{cluster_failure, readable},
    kinds::ServedKind,
};
use anyhow::anyhow;
use futures::StreamExt as _;
use kube::{
    core::DynamicObject,
    runtime::watcher::{self, Event, watcher},
};
use redis_conformance_base::wait::{at_most, pause};
use redis_conformance_manifest::json;
use redis_conformance_target::TargetError;
use serde_json::Value;
use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet};

/// How long a read waits for an API server that does not answer, for example during a restart.
const READ_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a watch may take to report one of our writes.
const WRITE_REPORT_TIMEOUT: Duration = Duration::from_secs(20);
/// Reads fail after the API server has denied a watch this many times in a row, which takes three
/// seconds. One denial is not enough: a starting server denies a watch once or twice, until it has
/// loaded its access rules.
const MAX_DENIALS: u32 = 6;
const RECONNECT_DELAY: Duration = Duration::from_millis(500);

/// The watches of one scenario: one for each kind and namespace that has been read.
#[derive(Default)]
pub(super) struct Watches {
    /// Counts the events of all watches.
    changes: watch::Sender<u64>,
    open: Mutex<OpenWatches>,
}

#[derive(Default)]
struct OpenWatches {
    caches: BTreeMap<WatchKey, watch::Receiver<WatchCache>>,
    /// The tasks that fill the caches. Dropping the set aborts them.
    tasks: JoinSet<()>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct WatchKey {
    /// The API version and the kind, such as `v1/Pod`.
    kind: String,
    /// Empty for a cluster-scoped kind.
    namespace: String,
}

impl WatchKey {
    fn new(kind: &ServedKind, namespace: &str) -> Self {
        Self {
            kind: format!("{}/{}", kind.resource.api_version, kind.resource.kind),
            namespace: if kind.namespaced { namespace.to_owned() } else { String::new() },
        }
    }
}

/// The objects of one kind in one namespace, and the health of their watch.
#[derive(Default)]
struct WatchCache {
    /// The objects by name.
    objects: BTreeMap<String, Arc<Value>>,
    /// The highest `resourceVersion` seen so far.
    version: u64,
    /// Whether the watch is connected and has delivered its initial list.
    is_synced: bool,
    /// The error that last broke the watch.
    last_error: String,
    /// How many times in a row the API server has denied the watch.
    denials: u32,
}

impl Watches {
    /// Returns a counter that increases with each event of any watch.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Stops all watches. The next read starts them again.
    ///
    /// This is needed after a scenario has cut the power of the API server, which then does not
    /// close its connections.
    pub(super) fn stop_all(&self) {
        *self.lock() = OpenWatches::default();
    }

    /// Returns the live object with this name, or `None` if it does not exist.
    pub(super) async fn get(
        &self,
        kind: &ServedKind,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Arc<Value>>, TargetError> {
        self.read(kind, namespace, |cache| cache.objects.get(name).cloned()).await
    }

    /// Returns all live objects of a kind. `namespace` is the name on the cluster, or `""` for a
    /// cluster-scoped kind.
    pub(super) async fn list(
        &self,
        kind: &ServedKind,
        namespace: &str,
    ) -> Result<Vec<Arc<Value>>, TargetError> {
        self.read(kind, namespace, |cache| cache.objects.values().cloned().collect()).await
    }

    /// Waits until the cache has reached the `resourceVersion` of a write, so that later reads see
    /// the write. Returns at once if the version is missing or not a number.
    pub(super) async fn wait_for_version(
        &self,
        kind: &ServedKind,
        namespace: &str,
        version: Option<&str>,
    ) -> Result<(), TargetError> {
        let Some(version) = version.and_then(|version| version.parse::<u64>().ok()) else {
            return Ok(());
        };
        self.wait_for_write(kind, namespace, |cache| cache.version >= version).await
    }

    /// Waits until the cache has an object of this name.
    pub(super) async fn wait_until_present(
        &self,
        kind: &ServedKind,
        namespace: &str,
        name: &str,
    ) -> Result<(), TargetError> {
        self.wait_for_write(kind, namespace, |cache| cache.objects.contains_key(name)).await
    }

    /// Waits until the object with this `uid` has been deleted or replaced.
    pub(super) async fn wait_until_gone(
        &self,
        kind: &ServedKind,
        namespace: &str,
        name: &str,
        uid: &Value,
    ) -> Result<(), TargetError> {
        self.wait_for_write(kind, namespace, |cache| cache.object_with_uid(name, uid).is_none())
            .await
    }

    /// Waits until the object with this `uid` is terminating, or has been deleted or replaced.
    pub(super) async fn wait_until_terminating(
        &self,
        kind: &ServedKind,
        namespace: &str,
        name: &str,
        uid: &Value,
    ) -> Result<(), TargetError> {
        self.wait_for_write(kind, namespace, |cache| {
            cache.object_with_uid(name, uid).is_none_or(is_terminating)
        })
        .await
    }

    /// Waits until the cache is synced and `shows_write` holds for it.
    async fn wait_for_write(
        &self,
        kind: &ServedKind,
        namespace: &str,
        shows_write: impl Fn(&WatchCache) -> bool,
    ) -> Result<(), TargetError> {
        let key = WatchKey::new(kind, namespace);
        // Without a watch there is no stale cache: the first read will list the kind.
        let Some(mut receiver) = self.lock().caches.get(&key).cloned() else { return Ok(()) };

        let waiting_for = format!("the API server to tell of a change of a {}", kind.resource.kind);
        let reported = receiver.wait_for(|cache| cache.is_synced && shows_write(cache));
        match at_most(WRITE_REPORT_TIMEOUT, &waiting_for, reported).await {
            Some(Ok(_)) => Ok(()),
            Some(Err(closed)) => Err(cluster_failure(waiting_for, closed)),
            None => {
                let seconds = WRITE_REPORT_TIMEOUT.as_secs();
                Err(cluster_failure(waiting_for, anyhow!("it has not within {seconds} s")))
            }
        }
    }

    /// Starts the watch if necessary, waits until its cache is synced, and returns what `select`
    /// takes from the cache.
    async fn read<T>(
        &self,
        kind: &ServedKind,
        namespace: &str,
        select: impl Fn(&WatchCache) -> T,
    ) -> Result<T, TargetError> {
        let mut receiver = self.get_or_start(kind, namespace);
        let action = || format!("watching objects of kind {}", kind.resource.kind);

        let answered = receiver.wait_for(|cache| cache.is_synced || cache.denials >= MAX_DENIALS);
        match at_most(READ_TIMEOUT, "the API server to answer", answered).await {
            Some(Ok(cache)) if cache.is_synced => return Ok(select(&cache)),
            // The API server keeps denying the watch.
            Some(Ok(cache)) => {
                return Err(cluster_failure(action(), anyhow!("{}", cache.last_error)));
            }
            Some(Err(closed)) => return Err(cluster_failure(action(), closed)),
            None => {}
        }

        // The wait has timed out.
        let seconds = READ_TIMEOUT.as_secs();
        let last_error = &receiver.borrow().last_error;
        Err(cluster_failure(
            action(),
            anyhow!("the API server was silent for {seconds} s: {last_error}"),
        ))
    }

    /// Returns the cache for a kind in a namespace, and starts its watch if there is none yet.
    fn get_or_start(&self, kind: &ServedKind, namespace: &str) -> watch::Receiver<WatchCache> {
        let key = WatchKey::new(kind, namespace);
        let mut open = self.lock();
        if let Some(receiver) = open.caches.get(&key) {
            return receiver.clone();
        }

        let (sender, receiver) = watch::channel(WatchCache::default());
        let task = watch_forever(kind.clone(), namespace.to_owned(), sender, self.changes.clone());
        open.tasks.spawn(task);
        open.caches.insert(key, receiver.clone());
        receiver
    }

    fn lock(&self) -> MutexGuard<'_, OpenWatches> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn is_terminating(object: &Value) -> bool {
    !object["metadata"]["deletionTimestamp"].is_null()
}

/// Keeps a cache up to date. After an error it lists all objects again, to catch up on missed
/// events.
async fn watch_forever(
    kind: ServedKind,
    namespace: String,
    cache: watch::Sender<WatchCache>,
    changes: watch::Sender<u64>,
) {
    loop {
        let mut events = pin!(watcher(kind.api(&namespace), watcher::Config::default()));
        let mut initial_list = Vec::new();
        while let Some(event) = events.next().await {
            let is_broken = event.is_err();
            cache.send_modify(|cache| match event {
                Ok(event) => cache.apply_event(event, &mut initial_list, &kind),
                Err(error) => cache.record_error(error),
            });
            changes.send_modify(|count| *count += 1);
            if is_broken {
                break;
            }
        }

        pause(RECONNECT_DELAY).await;
    }
}

impl WatchCache {
    /// Returns the object with this name, unless it has another `uid`.
    fn object_with_uid(&self, name: &str, uid: &Value) -> Option<&Value> {
        let object: &Value = self.objects.get(name)?.as_ref();
        (object["metadata"]["uid"] == *uid).then_some(object)
    }

    /// Applies one watch event. The objects of the initial list are collected in `initial_list`,
    /// and replace the cached objects once that list is complete.
    fn apply_event(
        &mut self,
        event: Event<DynamicObject>,
        initial_list: &mut Vec<DynamicObject>,
        kind: &ServedKind,
    ) {
        match event {
            Event::Init => initial_list.clear(),
            Event::InitApply(object) => initial_list.push(object),
            Event::InitDone => {
                self.objects.clear();
                for object in initial_list.drain(..) {
                    self.store(&object, kind);
                }
                self.is_synced = true;
                self.denials = 0;
            }
            Event::Apply(object) => self.store(&object, kind),
            Event::Delete(object) => {
                self.advance_version(&object);
                self.objects.remove(object.metadata.name.as_deref().unwrap_or_default());
            }
        }
    }

    fn store(&mut self, object: &DynamicObject, kind: &ServedKind) {
        self.advance_version(object);

        let name = object.metadata.name.clone().unwrap_or_default();
        let mut object_json = kind.object_json(object);
        if let Some(previous) = self.object_with_uid(&name, &object_json["metadata"]["uid"]) {
            keep_last_exits(previous, &mut object_json);
        }
        self.objects.insert(name, Arc::new(object_json));
    }

    /// Raises the cache's version to the object's `resourceVersion`.
    ///
    /// With Kubernetes' own storage, versions are increasing numbers. A version that is not a
    /// number is ignored here, and [`Watches::wait_for_version`] does not wait for it.
    fn advance_version(&mut self, object: &DynamicObject) {
        let version =
            object.metadata.resource_version.as_deref().and_then(|version| version.parse().ok());
        self.version = self.version.max(version.unwrap_or(0));
    }

    fn record_error(&mut self, error: watcher::Error) {
        if let watcher::Error::InitialListFailed(cause) | watcher::Error::WatchStartFailed(cause) =
            &error
        {
            self.denials = if is_denial(cause) { self.denials + 1 } else { 0 };
        }

        self.is_synced = false;
        self.last_error = readable(error.into()).to_string();
    }
}

fn is_denial(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.is_forbidden() || status.is_not_found())
}

/// Fills in the `lastState` of the pod's containers from the previous version of the pod. A kubelet
/// forgets how a container exited if its garbage collection runs during the restart.
fn keep_last_exits(old_pod: &Value, pod: &mut Value) {
    let Some(Value::Array(statuses)) = pod.pointer_mut("/status/containerStatuses") else {
        return;
    };
    for status in statuses {
        let lacks_last_exit = status["lastState"]["terminated"].is_null();
        if lacks_last_exit && let Some(exit) = last_exit_in(old_pod, status) {
            status["lastState"] = exit.clone();
        }
    }
}

/// Looks up how a container last exited in `old_pod`, an earlier version of its pod. `status` is
/// the container's current status. Returns a state with the field `terminated`.
fn last_exit_in<'a>(old_pod: &'a Value, status: &Value) -> Option<&'a Value> {
    let old_status = json::list(old_pod, "/status/containerStatuses")
        .iter()
        .find(|old_status| old_status["name"] == status["name"])?;
    let restarts = status["restartCount"].as_u64()?;
    let old_restarts = old_status["restartCount"].as_u64()?;
    let restarts_since = restarts.checked_sub(old_restarts)?;

    let was_waiting = !old_status["state"]["waiting"].is_null();
    let state = match restarts_since {
        // The run that was current in `old_pod` is now the last one.
        1 if !was_waiting => &old_status["state"],
        // Either there was no restart, or the container was waiting for it, as in
        // `CrashLoopBackOff`. In both cases, the last exit was in `lastState` already.
        0 | 1 => &old_status["lastState"],
        // After several restarts, `old_pod` knows nothing about the last exit.
        _ => return None,
    };

    let is_terminated = !state["terminated"].is_null();
    is_terminated.then_some(state)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case::it_had_ended("terminated", 0, Some("now"))]
    #[case::it_waited_for_its_restart("waiting", 0, Some("earlier"))]
    #[case::nothing_has_changed("running", 1, Some("earlier"))]
    #[case::its_end_was_never_reported("running", 0, None)]
    fn an_exit_that_the_kubelet_has_forgotten_is_kept(
        #[case] state: &str,
        #[case] restarts: u64,
        #[case] reason: Option<&str>,
    ) {
        let pod = |status| json!({ "status": { "containerStatuses": [status] } });
        let last = json!({ "terminated": { "reason": "earlier" } });
        let before = pod(
            json!({ "name": "redis", "restartCount": restarts, "state": { state: { "reason": "now" } }, "lastState": last }),
        );
        let mut now = pod(
            json!({ "name": "redis", "restartCount": 1, "state": { "running": {} }, "lastState": {} }),
        );
        keep_last_exits(&before, &mut now);
        assert_eq!(
            now["status"]["containerStatuses"][0]["lastState"]["terminated"]["reason"].as_str(),
            reason
        );
    }
}
