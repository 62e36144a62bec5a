//! Stores the objects of one cluster, with UIDs, resource versions and generations as an API server
//! keeps them. Tasks can subscribe to be woken when an object changes.
//!
//! This is the etcd of the cluster that this tool imitates on this machine.

use super::{
    clock,
    json::{self, entry},
    random,
};
use redis_conformance_manifest as manifest;
use redis_conformance_manifest::ObjectKey;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::watch;

/// The reason why the API server refuses a request. `Display` gives the API server's message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum ApiRefusal {
    /// An object of that name exists.
    #[error("{} {:?} already exists", .0.kind.to_lowercase(), .0.name)]
    AlreadyExists(ObjectKey),
    /// No object has that name.
    #[error("{} {:?} not found", .0.kind.to_lowercase(), .0.name)]
    NotFound(ObjectKey),
    /// A field has an invalid value.
    #[error("{}", .0.reason)]
    Invalid(manifest::Refusal),
    /// Admission rejects the object.
    #[error("{0}")]
    Forbidden(String),
}

/// The objects of one cluster.
pub(super) struct ClusterStore {
    contents: Mutex<StoreContents>,
    /// Sends the resource version after every change.
    changes: watch::Sender<u64>,
    /// Sends the resource version after every change of an object that is not an Event.
    state_changes: watch::Sender<u64>,
}

#[derive(Default)]
struct StoreContents {
    objects: BTreeMap<ObjectKey, Arc<Value>>,
    /// The manifest that was last applied for each object.
    last_applied: BTreeMap<ObjectKey, Value>,
    /// The latest resource version. Every change raises it.
    version: u64,
}

impl ClusterStore {
    pub(super) fn new() -> Self {
        Self {
            contents: Mutex::default(),
            changes: watch::Sender::new(0),
            state_changes: watch::Sender::new(0),
        }
    }

    /// Subscribes to all changes.
    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Subscribes to the changes of all objects but Events. Nothing in a cluster reacts to Events,
    /// and they are half of all changes.
    pub(super) fn state_changes(&self) -> watch::Receiver<u64> {
        self.state_changes.subscribe()
    }

    /// Wakes the subscribers although no object changed, as when a node loses or regains
    /// power.
    pub(super) fn wake_subscribers(&self) {
        self.changes.send_modify(|_| {});
        self.state_changes.send_modify(|_| {});
    }

    pub(super) fn get(&self, key: &ObjectKey) -> Option<Arc<Value>> {
        self.lock().objects.get(key).cloned()
    }

    /// Returns the objects of a kind, sorted by namespace and name. `None` means all namespaces.
    pub(super) fn list(&self, kind: &str, namespace: Option<&str>) -> Vec<Arc<Value>> {
        // Keys sort by kind, namespace and name, so the matching objects are adjacent.
        let first_key = json::key_of(kind, namespace.unwrap_or_default(), "");
        let is_match = |key: &ObjectKey| {
            key.kind == kind && namespace.is_none_or(|namespace| key.namespace == namespace)
        };

        self.lock()
            .objects
            .range(first_key..)
            .take_while(|(key, _)| is_match(key))
            .map(|(_, object)| object.clone())
            .collect()
    }

    /// Returns the objects of all kinds.
    pub(super) fn all(&self) -> Vec<Arc<Value>> {
        self.lock().objects.values().cloned().collect()
    }

    /// Returns the manifest that was last applied for this key, or null if there is none.
    pub(super) fn last_applied(&self, key: &ObjectKey) -> Value {
        self.lock().last_applied.get(key).cloned().unwrap_or_default()
    }

    pub(super) fn set_last_applied(&self, key: ObjectKey, manifest: Value) {
        self.lock().last_applied.insert(key, manifest);
    }

    /// Adds a new object, and gives it a UID, a creation time and a resource version.
    pub(super) fn create(&self, mut object: Value) -> Result<Arc<Value>, ApiRefusal> {
        let key = json::key(&object);
        let mut contents = self.lock();
        if contents.objects.contains_key(&key) {
            return Err(ApiRefusal::AlreadyExists(key));
        }

        let metadata = entry(&mut object, "metadata");
        metadata["uid"] = random::uid().into();
        metadata["creationTimestamp"] = clock::now();
        if object.get("spec").is_some() {
            object["metadata"]["generation"] = json!(1);
        }
        Ok(self.commit(&mut contents, key, object))
    }

    /// Changes an object and returns the result. `None` if the object does not exist.
    ///
    /// If `change` makes no difference, nothing is written and no subscriber wakes.
    pub(super) fn update(
        &self,
        key: &ObjectKey,
        change: impl FnOnce(&mut Value),
    ) -> Option<Arc<Value>> {
        let mut contents = self.lock();
        let before = contents.objects.get(key)?.clone();
        let mut object = Value::clone(&before);
        change(&mut object);
        if object == *before {
            return Some(before);
        }

        if object["spec"] != before["spec"] && json::has(&before, "/metadata/generation") {
            let generation = json::number(&before, "/metadata/generation").unwrap_or(0);
            object["metadata"]["generation"] = json!(generation + 1);
        }
        Some(self.commit(&mut contents, key.clone(), object))
    }

    /// Like [`ClusterStore::update`], but changes the object only if it has this UID. A newer
    /// object of the same name is left alone.
    pub(super) fn update_if_same_uid(
        &self,
        key: &ObjectKey,
        uid: &Value,
        change: impl FnOnce(&mut Value),
    ) -> Option<Arc<Value>> {
        if self.get(key)?["metadata"]["uid"] != *uid {
            return None;
        }

        // The first check only decides the return value. The lock was released after it, so the
        // object may have been replaced meanwhile, and must be checked again.
        self.update(key, |object| {
            if object["metadata"]["uid"] == *uid {
                change(object);
            }
        })
    }

    /// Removes an object and returns it. `None` if the object does not exist.
    pub(super) fn remove(&self, key: &ObjectKey) -> Option<Arc<Value>> {
        let mut contents = self.lock();
        let removed = contents.objects.remove(key)?;
        contents.version += 1;
        self.notify(contents.version, &key.kind);
        Some(removed)
    }

    /// Stores the object under the next resource version, and wakes the subscribers.
    fn commit(
        &self,
        contents: &mut StoreContents,
        key: ObjectKey,
        mut object: Value,
    ) -> Arc<Value> {
        contents.version += 1;
        object["metadata"]["resourceVersion"] = contents.version.to_string().into();
        let object = Arc::new(object);
        self.notify(contents.version, &key.kind);
        contents.objects.insert(key, object.clone());
        object
    }

    fn notify(&self, version: u64, changed_kind: &str) {
        self.changes.send_replace(version);
        if changed_kind != "Event" {
            self.state_changes.send_replace(version);
        }
    }

    fn lock(&self) -> MutexGuard<'_, StoreContents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pod(name: &str) -> Value {
        json!({ "kind": "Pod", "metadata": { "namespace": "n", "name": name }, "spec": { "a": 1 } })
    }

    #[test]
    fn a_write_without_a_difference_wakes_nobody() {
        let store = ClusterStore::new();
        let created = store.create(pod("a")).expect("new");
        let mut changes = store.changes();
        store.update(&json::key(&created), |pod| pod["spec"]["a"] = json!(1));
        assert!(!changes.has_changed().expect("store lives"));
        store.update(&json::key(&created), |pod| pod["status"] = json!({}));
        assert!(changes.has_changed().expect("store lives"));
        changes.mark_unchanged();
    }

    #[test]
    fn an_event_wakes_those_alone_who_wait_for_events_too() {
        let store = ClusterStore::new();
        let (changes, state) = (store.changes(), store.state_changes());
        store
            .create(json!({ "kind": "Event", "metadata": { "namespace": "n", "name": "a.1" } }))
            .expect("new");
        assert_eq!(
            [&changes, &state].map(|changes| changes.has_changed().expect("store lives")),
            [true, false]
        );
        store.create(pod("a")).expect("new");
        assert!(state.has_changed().expect("store lives"));
    }

    #[test]
    fn the_generation_counts_changes_of_the_spec_alone() {
        let store = ClusterStore::new();
        let key = json::key(&store.create(pod("a")).expect("new"));
        store.update(&key, |pod| pod["status"] = json!({ "x": 1 }));
        let after = store.update(&key, |pod| pod["spec"]["a"] = json!(2)).expect("there");
        assert_eq!(after["metadata"]["generation"], 2);
    }

    #[test]
    fn a_second_object_of_the_same_name_is_refused() {
        let store = ClusterStore::new();
        store.create(pod("a")).expect("new");
        assert_eq!(
            store.create(pod("a")).expect_err("second").to_string(),
            "pod \"a\" already exists"
        );
    }

    #[test]
    fn a_list_has_one_kind_and_one_namespace() {
        let store = ClusterStore::new();
        store.create(pod("b")).expect("new");
        store.create(pod("a")).expect("new");
        store
            .create(json!({ "kind": "Pod", "metadata": { "namespace": "m", "name": "c" } }))
            .expect("new");
        store
            .create(json!({ "kind": "Podx", "metadata": { "namespace": "n", "name": "c" } }))
            .expect("new");
        let names = |namespace| {
            store
                .list("Pod", namespace)
                .iter()
                .map(|pod| json::text(pod, "/metadata/name").to_owned())
                .collect::<String>()
        };
        assert_eq!((names(Some("n")), names(None)), ("ab".to_owned(), "cab".to_owned()));
    }
}
