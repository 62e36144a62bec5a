//! Turns documents into objects as the API server would see them: lists opened, namespaces filled
//! in, the last of two equals kept.

use super::{
    json::{controller, text},
    kinds, pointer, schema,
};
use crate::manifest::{ManifestError, ManifestSet, Object, ObjectKey, Place};
use serde_json::{Value, json};
use std::collections::{BTreeSet, HashMap};

/// What an API server writes into an object; `kubectl get -o yaml` exports it, and an apply does
/// not set it.
const OF_THE_SERVER: &[&str] = &[
    "/status",
    "/metadata/creationTimestamp",
    "/metadata/generation",
    "/metadata/managedFields",
    "/metadata/resourceVersion",
    "/metadata/selfLink",
    "/metadata/uid",
    "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration",
];

/// The object as its sender decides it. An API server reads over line breaks in a Secret's base64,
/// which a block scalar brings along, and keeps none of them: taken out here, so that code that
/// decodes or redacts a Secret meets only the one form.
fn as_sent(mut json: Value) -> Value {
    for pointer in OF_THE_SERVER {
        pointer::remove(&mut json, pointer);
    }
    if json["kind"] == "Secret"
        && let Some(Value::Object(data)) = json.get_mut("data")
    {
        for value in data.values_mut() {
            if let Value::String(text) = value {
                text.retain(|letter| !matches!(letter, '\r' | '\n'));
            }
        }
    }
    json
}

impl ManifestSet {
    /// Takes in a document. What is no object of Kubernetes is remarked upon and left out.
    pub(in crate::manifest) fn take_in(&mut self, document: Object) -> Result<(), ManifestError> {
        let (version, kind) = (document.api_version(), document.kind());
        if kind.ends_with("List") && document.at("/items").is_some_and(Value::is_array) {
            let of = kind.trim_end_matches("List");
            for (above, item) in document.items_at("/items") {
                let mut json = item.clone();
                if let (Value::Object(map), false) = (&mut json, of.is_empty()) {
                    map.entry("apiVersion").or_insert_with(|| json!(version));
                    map.entry("kind").or_insert_with(|| json!(of));
                }
                let below = format!("{above}/");
                let places = document
                    .places
                    .range(below.clone()..)
                    .take_while(|(pointer, _)| pointer.starts_with(&below));
                let places = places
                    .map(|(pointer, place)| (pointer[above.len()..].to_owned(), place.clone()))
                    .collect();
                self.take_in(Object { json, places, place: document.place_of(&above) })?;
            }
            return Ok(());
        }
        if let Some(meant) = schema::meant_kind(version, kind) {
            let words = format!("{version} has no kind {kind}: write {meant}");
            return Err(ManifestError::NotAnObject { place: document.place_of("/kind"), words });
        }
        let is_chart = document.place.file.file_name().is_some_and(|name| name == "Chart.yaml");
        let refused = |words: String| {
            Err(ManifestError::NotAnObject { place: document.place.clone(), words })
        };
        let words = match (document.json.is_object(), version.is_empty(), kind.is_empty()) {
            (false, ..) | (_, true, true) => {
                "no object of Kubernetes (it has neither apiVersion nor kind): left out"
            }
            (_, false, true) if is_chart => "a Helm chart's description: left out",
            (_, true, false) => return refused(format!("{kind}: apiVersion not set")),
            (_, false, true) => return refused("kind not set".to_owned()),
            _ if document.at("/metadata").is_none() && !is_built_in(version) => {
                "a tool's configuration (it has no metadata): left out"
            }
            _ => {
                self.objects.push(Object { json: as_sent(document.json), ..document });
                return Ok(());
            }
        };
        self.remark(document.place, words);
        Ok(())
    }

    /// Gives each object the namespace that apply would give it, and keeps the last of two with the
    /// same key.
    pub(in crate::manifest) fn settle(&mut self) {
        let defined: BTreeSet<String> = self
            .objects
            .iter()
            .filter(|object| {
                object.kind() == "CustomResourceDefinition"
                    && object.str_at("/spec/scope") == Some("Cluster")
            })
            .filter_map(|object| object.str_at("/spec/names/kind").map(ToOwned::to_owned))
            .collect();
        for object in &mut self.objects {
            let cluster_scoped =
                kinds::is_cluster_scoped(object.kind()) || defined.contains(object.kind());
            let given =
                object.str_at("/metadata/namespace").is_some_and(|namespace| !namespace.is_empty());
            if cluster_scoped && object.at("/metadata/namespace").is_some() {
                let place = object.place_of("/metadata/namespace");
                self.remarks.push((
                    place,
                    format!("a {} has no namespace: the field is ignored", object.kind()),
                ));
                pointer::remove(&mut object.json, "/metadata/namespace");
            } else if !cluster_scoped && !given {
                pointer::set(&mut object.json, "/metadata/namespace", json!("default"));
            }
        }
        self.leave_out_the_owned();
        self.keep_the_last();
    }

    /// Leaves out what a controller of the set creates, such as the pods that `kubectl get all`
    /// exports beside their Deployment.
    fn leave_out_the_owned(&mut self) {
        if self.objects.iter().all(|object| object.at("/metadata/ownerReferences").is_none()) {
            return;
        }
        let keys: BTreeSet<ObjectKey> = self.objects.iter().map(Object::key).collect();
        let is_created = |object: &Object| {
            let Some(owner) = controller(&object.json) else { return false };
            let (kind, name) = (text(owner, "/kind"), text(owner, "/name"));
            // What an operator made is all that there is of it: operators do not run here.
            if !is_built_in(text(owner, "/apiVersion")) {
                return false;
            }
            let key = |kind: &str, name: &str| ObjectKey {
                kind: kind.into(),
                namespace: object.namespace().into(),
                name: name.into(),
            };
            // The ReplicaSet between a pod and its Deployment may not be in the set; it has the
            // Deployment's name and a hash.
            let deployment = name
                .rsplit_once('-')
                .filter(|_| kind == "ReplicaSet")
                .map(|(name, _)| key("Deployment", name));
            keys.contains(&key(kind, name))
                || deployment.is_some_and(|deployment| keys.contains(&deployment))
        };
        let (created, kept): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.objects).into_iter().partition(is_created);
        self.objects = kept;
        // An owner has another identity in each cluster.
        for object in &mut self.objects {
            pointer::remove(&mut object.json, "/metadata/ownerReferences");
        }
        if let [first, more @ ..] = created.as_slice() {
            let more =
                if more.is_empty() { String::new() } else { format!(" and {} more", more.len()) };
            self.remark(
                first.place.clone(),
                format!("left out, since their owners create them: {}{more}", first.key()),
            );
        }
    }

    /// The remarks on the definitions of an object that another one replaces. The released set has
    /// no other field for them.
    pub(crate) fn replaced_definitions(
        &self,
        key: &ObjectKey,
    ) -> impl Iterator<Item = &(Place, String)> {
        let start = defined_again(key);
        self.remarks.iter().filter(move |(_, words)| words.starts_with(&start))
    }

    /// Keeps the last of objects with the same key, as a cluster does, and none of a sub-folder,
    /// which may be an old copy; said only where they differ.
    fn keep_the_last(&mut self) {
        let keys: Vec<_> =
            self.objects.iter().map(|object| (object.group(), object.borrowed_key())).collect();
        let depth = |index: usize| self.objects[index].place.file.components().count();
        let mut last: HashMap<_, usize> = HashMap::with_capacity(keys.len());
        for (index, key) in keys.iter().enumerate() {
            let kept = last.entry(key).or_insert(index);
            if index != *kept && depth(index) <= depth(*kept) {
                *kept = index;
            }
        }
        if last.len() == keys.len() {
            return;
        }
        let is_kept: Vec<bool> = keys
            .iter()
            .enumerate()
            .map(|(index, key @ (_, (.., name)))| name.is_empty() || last[key] == index)
            .collect();
        for (index, object) in self.objects.iter().enumerate().filter(|(index, _)| !is_kept[*index])
        {
            let kept = &self.objects[last[&keys[index]]];
            if kept.json != object.json {
                let is_above = depth(last[&keys[index]]) < depth(index);
                let why = if is_above {
                    "that one is applied, because `kubectl apply` skips subfolders"
                } else {
                    "the last one is applied, as with `kubectl apply`"
                };
                let words = format!("{}{}: {why}", defined_again(&object.key()), kept.place);
                self.remarks.push((object.place.clone(), words));
            }
        }
        let mut is_kept = is_kept.into_iter();
        self.objects.retain(|_| is_kept.next() == Some(true));
    }
}

fn defined_again(key: &ObjectKey) -> String {
    format!("{key} is defined again at ")
}

/// Whether an `apiVersion` is of the API server itself, and no operator's or other tool's.
#[must_use]
pub fn is_built_in(api_version: &str) -> bool {
    match api_version.split_once('/') {
        None => true,
        Some((group, _)) => {
            ["apps", "batch", "policy", "autoscaling"].contains(&group)
                || group.ends_with(".k8s.io")
        }
    }
}
