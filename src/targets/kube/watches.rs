//! A cache of live objects, fed by watches: steps read it, so that no poll asks the API server.

use super::{error::broken, kinds::Kind};
use crate::{
    base::wait::{at_most, pause},
    manifest::json::list,
    targets::TargetError,
};
use futures::StreamExt as _;
use kube::{
    core::DynamicObject,
    runtime::watcher::{self, Event, watcher},
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};
use tokio::{sync::watch, task::JoinSet};

/// How long a read waits for an API server that does not answer, as one that is restarted.
const SILENCE: Duration = Duration::from_secs(90);
/// How long the server takes at most to report a write.
const ECHO: Duration = Duration::from_secs(20);
/// As often as the server says no until it is believed: three seconds long.
const DENIALS: u32 = 6;
/// Between two attempts at a server that is gone.
const AGAIN: Duration = Duration::from_millis(500);

/// The watches of one scenario: one for each kind and namespace that was asked for.
#[derive(Default)]
pub(super) struct Watches {
    changes: watch::Sender<u64>,
    open: Mutex<Open>,
}

#[derive(Default)]
struct Open {
    states: BTreeMap<(String, String), watch::Receiver<State>>,
    /// End with this.
    tasks: JoinSet<()>,
}

/// What is known of one kind in one namespace.
#[derive(Default)]
struct State {
    /// By name.
    objects: BTreeMap<String, Arc<Value>>,
    /// The newest `resourceVersion` that was seen.
    version: u64,
    /// The server is being heard.
    fresh: bool,
    /// The last thing that kept it from being heard.
    problem: String,
    /// How often in a row the server has said no: once or twice it does so while it starts and does
    /// not know its own rules yet.
    denials: u32,
}

impl Watches {
    /// A counter that moves with each change.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Ends all watches: the next read starts them again. What is heard of a server without power
    /// is nothing, not even its end.
    pub(super) fn forget(&self) {
        *self.lock() = Open::default();
    }

    /// The live object of a name.
    pub(super) async fn get(
        &self,
        kind: &Kind,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Arc<Value>>, TargetError> {
        self.read(kind, namespace, |state| state.objects.get(name).cloned()).await
    }

    /// All live objects of a kind in a namespace of the cluster, or of a kind that is in none
    /// (`""`).
    pub(super) async fn list(
        &self,
        kind: &Kind,
        namespace: &str,
    ) -> Result<Vec<Arc<Value>>, TargetError> {
        self.read(kind, namespace, |state| state.objects.values().cloned().collect()).await
    }

    /// Waits until the server has reported a write of ours, so that later reads see it.
    pub(super) async fn seen(
        &self,
        kind: &Kind,
        namespace: &str,
        version: Option<&str>,
    ) -> Result<(), TargetError> {
        let Some(version) = version.and_then(|version| version.parse::<u64>().ok()) else {
            return Ok(());
        };
        self.echo(kind, namespace, |state| state.version >= version).await
    }

    /// Waits until the server has reported that an object is gone, or is another.
    pub(super) async fn gone(
        &self,
        kind: &Kind,
        namespace: &str,
        name: &str,
        uid: &Value,
    ) -> Result<(), TargetError> {
        self.echo(kind, namespace, |state| {
            state.objects.get(name).is_none_or(|now| now["metadata"]["uid"] != *uid)
        })
        .await
    }

    /// Waits until the server has reported that an object has begun to end, or more.
    pub(super) async fn ending(
        &self,
        kind: &Kind,
        namespace: &str,
        name: &str,
        uid: &Value,
    ) -> Result<(), TargetError> {
        let is_ending = |now: &Arc<Value>| {
            now["metadata"]["uid"] != *uid || !now["metadata"]["deletionTimestamp"].is_null()
        };
        self.echo(kind, namespace, |state| state.objects.get(name).is_none_or(is_ending)).await
    }

    async fn echo(
        &self,
        kind: &Kind,
        namespace: &str,
        has_arrived: impl Fn(&State) -> bool,
    ) -> Result<(), TargetError> {
        let key = key(kind, namespace);
        // A kind that was not read yet is listed at its first read.
        let Some(mut state) = self.lock().states.get(&key).cloned() else { return Ok(()) };
        let what = format!("the API server to tell of a change of a {}", kind.resource.kind);
        match at_most(ECHO, &what, state.wait_for(|state| state.fresh && has_arrived(state))).await
        {
            Some(Ok(_)) => Ok(()),
            Some(Err(closed)) => Err(broken(what, closed)),
            None => Err(broken(what, anyhow::anyhow!("it has not within {} s", ECHO.as_secs()))),
        }
    }

    async fn read<T>(
        &self,
        kind: &Kind,
        namespace: &str,
        look: impl Fn(&State) -> T,
    ) -> Result<T, TargetError> {
        let mut state = self.state(kind, namespace);
        let doing = || format!("watching objects of kind {}", kind.resource.kind);
        let heard = state.wait_for(|state| state.fresh || state.denials >= DENIALS);
        match at_most(SILENCE, "the API server to answer", heard).await {
            Some(Ok(state)) if state.fresh => return Ok(look(&state)),
            Some(Ok(state)) => return Err(broken(doing(), anyhow::anyhow!("{}", state.problem))),
            Some(Err(closed)) => return Err(broken(doing(), closed)),
            None => {}
        }
        let problem = &state.borrow().problem;
        Err(broken(
            doing(),
            anyhow::anyhow!("the API server was silent for {} s: {problem}", SILENCE.as_secs()),
        ))
    }

    fn state(&self, kind: &Kind, namespace: &str) -> watch::Receiver<State> {
        let mut open = self.lock();
        if let Some(known) = open.states.get(&key(kind, namespace)) {
            return known.clone();
        }
        let (sender, receiver) = watch::channel(State::default());
        open.tasks.spawn(follow(kind.clone(), namespace.to_owned(), sender, self.changes.clone()));
        open.states.insert(key(kind, namespace), receiver.clone());
        receiver
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn key(kind: &Kind, namespace: &str) -> (String, String) {
    (
        format!("{}/{}", kind.resource.api_version, kind.resource.kind),
        if kind.namespaced { namespace.to_owned() } else { String::new() },
    )
}

/// Listens to one kind for good. After a break everything is listed again: what was missed is then
/// known as well.
async fn follow(
    kind: Kind,
    namespace: String,
    state: watch::Sender<State>,
    changes: watch::Sender<u64>,
) {
    loop {
        let mut stream = pin!(watcher(kind.api(&namespace), watcher::Config::default()));
        let mut listed = Vec::new();
        while let Some(event) = stream.next().await {
            let lost = event.is_err();
            state.send_modify(|state| match event {
                Ok(event) => state.take(event, &mut listed, &kind),
                Err(error) => state.lose(&error),
            });
            changes.send_modify(|count| *count += 1);
            if lost {
                break;
            }
        }
        pause(AGAIN).await;
    }
}

impl State {
    fn take(&mut self, event: Event<DynamicObject>, listed: &mut Vec<DynamicObject>, kind: &Kind) {
        match event {
            Event::Init => listed.clear(),
            Event::InitApply(object) => listed.push(object),
            Event::InitDone => {
                self.objects.clear();
                for object in listed.drain(..) {
                    self.put(&object, kind);
                }
                self.fresh = true;
                self.denials = 0;
            }
            Event::Apply(object) => self.put(&object, kind),
            Event::Delete(object) => {
                self.see(&object);
                self.objects.remove(object.metadata.name.as_deref().unwrap_or_default());
            }
        }
    }

    fn put(&mut self, object: &DynamicObject, kind: &Kind) {
        self.see(object);
        let (name, mut json) =
            (object.metadata.name.clone().unwrap_or_default(), kind.json(object));
        if let Some(before) = self
            .objects
            .get(&name)
            .filter(|before| before["metadata"]["uid"] == json["metadata"]["uid"])
        {
            keep_last_exits(before, &mut json);
        }
        self.objects.insert(name, Arc::new(json));
    }

    /// Numbers by Kubernetes' own storage, which only grow; where they are none, nothing is waited
    /// for.
    fn see(&mut self, object: &DynamicObject) {
        let version =
            object.metadata.resource_version.as_deref().and_then(|version| version.parse().ok());
        self.version = self.version.max(version.unwrap_or(0));
    }

    fn lose(&mut self, error: &watcher::Error) {
        self.fresh = false;
        self.problem = error.to_string();
        let (watcher::Error::InitialListFailed(cause) | watcher::Error::WatchStartFailed(cause)) =
            error
        else {
            return;
        };
        let denied = matches!(cause, kube::Error::Api(status) if status.is_forbidden() || status.is_not_found());
        self.denials = if denied { self.denials + 1 } else { 0 };
    }
}

/// A kubelet forgets how a container ended if its garbage collection runs during the restart.
fn keep_last_exits(before: &Value, pod: &mut Value) {
    let statuses = pod
        .pointer_mut("/status/containerStatuses")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten();
    for status in statuses.filter(|status| status["lastState"]["terminated"].is_null()) {
        let Some(earlier) = list(before, "/status/containerStatuses")
            .iter()
            .find(|earlier| earlier["name"] == status["name"])
        else {
            continue;
        };
        // While it waits for its restart, the last state is that of the current run.
        let state = match status["restartCount"].as_u64().zip(earlier["restartCount"].as_u64()) {
            Some((now, then)) if now == then + 1 && earlier["state"]["waiting"].is_null() => {
                &earlier["state"]
            }
            Some((now, then)) if now == then || now == then + 1 => &earlier["lastState"],
            _ => continue,
        };
        if !state["terminated"].is_null() {
            status["lastState"] = state.clone();
        }
    }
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
