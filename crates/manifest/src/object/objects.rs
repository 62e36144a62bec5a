//! Turns YAML documents into the objects that `kubectl apply` would send to the API server.
//!
//! Lists are unpacked, namespaces are filled in, and of several definitions of one object only one
//! is kept. A remark records what was left out.

use super::{
    json::{controller, text},
    kinds, pointer, schema,
};
use crate::{ManifestError, ManifestSet, Object, ObjectKey, RemarkKind};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The fields that an API server writes. `kubectl get -o yaml` exports them, but an apply does not
/// set them.
const SERVER_MANAGED_FIELDS: &[&str] = &[
    "/status",
    "/metadata/creationTimestamp",
    "/metadata/generation",
    "/metadata/managedFields",
    "/metadata/resourceVersion",
    "/metadata/selfLink",
    "/metadata/uid",
    "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration",
];

const NAMESPACE_FIELD: &str = "/metadata/namespace";
const OWNERS_FIELD: &str = "/metadata/ownerReferences";

impl ManifestSet {
    /// Adds a document to the set, or each of its items if it is a list. A document that is not a
    /// Kubernetes object is left out with a remark.
    pub(crate) fn add_document(&mut self, document: Object) -> Result<(), ManifestError> {
        let is_list =
            document.kind().ends_with("List") && document.at("/items").is_some_and(Value::is_array);
        if is_list {
            for (item_pointer, item) in document.items_at("/items") {
                self.add_document(list_item(&document, &item_pointer, item))?;
            }
            return Ok(());
        }

        match reason_to_skip(&document)? {
            Some(reason) => self.remark(document.place, reason),
            None => self.objects.push(Object { json: as_applied(document.json), ..document }),
        }
        Ok(())
    }

    /// Finishes the set after its last document: fills in namespaces, and removes duplicates and
    /// the objects that controllers create.
    pub(crate) fn finalize(&mut self) {
        self.apply_default_namespaces();
        self.remove_controlled_objects();
        self.remove_replaced_definitions();
    }

    /// Gives each object the namespace that `kubectl apply` would give it.
    fn apply_default_namespaces(&mut self) {
        let custom_kinds = cluster_scoped_custom_kinds(&self.objects);

        for object in &mut self.objects {
            let is_cluster_scoped =
                kinds::is_cluster_scoped(object.kind()) || custom_kinds.contains(object.kind());
            if is_cluster_scoped && object.at(NAMESPACE_FIELD).is_some() {
                let remark = format!("a {} has no namespace: the field is ignored", object.kind());
                self.remarks.push((object.place_of(NAMESPACE_FIELD), remark));
                pointer::remove(&mut object.json, NAMESPACE_FIELD);
            } else if !is_cluster_scoped && object.namespace().is_empty() {
                pointer::set(&mut object.json, NAMESPACE_FIELD, json!("default"));
            }
        }
    }

    /// Removes the objects that a controller in the set creates, such as the pods that
    /// `kubectl get all` exports beside their Deployment.
    fn remove_controlled_objects(&mut self) {
        if self.objects.iter().all(|object| object.at(OWNERS_FIELD).is_none()) {
            return;
        }

        let keys: BTreeSet<ObjectKey> = self.objects.iter().map(Object::key).collect();
        let removed: Vec<Object> =
            self.objects.extract_if(.., |object| has_controller_among(object, &keys)).collect();

        // Drop the remaining owner references too, because an owner has another UID in each
        // cluster.
        for object in &mut self.objects {
            pointer::remove(&mut object.json, OWNERS_FIELD);
        }

        if let [first, others @ ..] = removed.as_slice() {
            let more = match others.len() {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            let remark = format!("left out, since their owners create them: {}{more}", first.key());
            self.remark(first.place.clone(), remark);
        }
    }

    /// Keeps one definition of each object. A removed definition gets a remark only if it differs
    /// from the one that is kept.
    fn remove_replaced_definitions(&mut self) {
        let replacements = find_replacements(&self.objects);

        for (&replaced_index, &kept_index) in &replacements {
            let replaced = &self.objects[replaced_index];
            let kept = &self.objects[kept_index];
            let mut definitions = replaced.facts.replaced_definitions.clone();
            if kept.json != replaced.json {
                let remark = replacement_remark(replaced, kept);
                let place = replaced.place.clone();
                definitions.push(place.clone());
                self.add_remark((RemarkKind::Redefined, place, remark));
            }
            self.objects[kept_index].facts.replaced_definitions.extend(definitions);
        }

        let mut index = 0;
        self.objects.retain(|_| {
            let is_replaced = replacements.contains_key(&index);
            index += 1;
            !is_replaced
        });
    }
}

/// Makes an object of one item of a list. The items of a typed list, such as `PodList`, get their
/// `apiVersion` and `kind` from the list.
fn list_item(list: &Object, item_pointer: &str, item: &Value) -> Object {
    let mut json = item.clone();
    let item_kind = list.kind().trim_end_matches("List");
    if let Value::Object(fields) = &mut json
        && !item_kind.is_empty()
    {
        fields.entry("apiVersion").or_insert_with(|| json!(list.api_version()));
        fields.entry("kind").or_insert_with(|| json!(item_kind));
    }

    // The item takes over the locations of its fields: `/items/0/spec` becomes `/spec`.
    let prefix = format!("{item_pointer}/");
    let places = list
        .places
        .range(prefix.clone()..)
        .take_while(|(pointer, _)| pointer.starts_with(&prefix))
        .map(|(pointer, place)| (pointer[item_pointer.len()..].to_owned(), place.clone()))
        .collect();
    Object::written(json, places, list.place_of(item_pointer))
}

/// Whether the document is in a file named for Compose, and has its services at the top.
fn is_compose_version_1(document: &Object) -> bool {
    let file_name = document.place.file.file_name().unwrap_or_default().to_string_lossy();
    let mut entries = document.json.as_object().into_iter().flat_map(|fields| fields.values());
    file_name.contains("compose") && entries.any(|entry| entry["image"].is_string())
}

/// Returns the remark for a document that is not meant for Kubernetes, or `None` for an object.
/// Fails for an object that kubectl would refuse.
fn reason_to_skip(document: &Object) -> Result<Option<&'static str>, ManifestError> {
    let version = document.api_version();
    let kind = document.kind();
    if let Some(correct_kind) = schema::correct_kind_spelling(version, kind) {
        let message = format!("{version} has no kind {kind}: write {correct_kind}");
        return Err(ManifestError::NotAnObject {
            place: document.place_of("/kind"),
            words: message,
        });
    }

    let refusal =
        |message| ManifestError::NotAnObject { place: document.place.clone(), words: message };
    if version.is_empty() && kind.is_empty() {
        if is_compose_version_1(document) {
            return Ok(Some("Compose format 1: left out; move its services under `services:`"));
        }
        return Ok(Some("no object of Kubernetes (it has neither apiVersion nor kind): left out"));
    }
    if version.is_empty() {
        return Err(refusal(format!("{kind}: apiVersion not set")));
    }
    if kind.is_empty() {
        if document.place.file.file_name().is_some_and(|name| name == "Chart.yaml") {
            return Ok(Some("a Helm chart's description: left out"));
        }
        return Err(refusal("kind not set".to_owned()));
    }

    if document.at("/metadata").is_none() && !is_built_in(version) {
        return Ok(Some("a tool's configuration (it has no metadata): left out"));
    }
    Ok(None)
}

/// Removes the fields that the server manages, and the line breaks in base64 data.
///
/// Kustomize and YAML block scalars bring such line breaks, and an API server accepts and drops
/// them. Dropping them here means that code which compares or redacts the data sees only one form.
fn as_applied(mut json: Value) -> Value {
    for field in SERVER_MANAGED_FIELDS {
        pointer::remove(&mut json, field);
    }

    let base64_field = if json["kind"] == "Secret" { "data" } else { "binaryData" };
    if let Some(Value::Object(data)) = json.get_mut(base64_field) {
        for value in data.values_mut() {
            if let Value::String(encoded) = value {
                encoded.retain(|character| !matches!(character, '\r' | '\n'));
            }
        }
    }
    json
}

/// Returns the kinds that CustomResourceDefinitions among the objects define as cluster-scoped.
fn cluster_scoped_custom_kinds(objects: &[Object]) -> BTreeSet<String> {
    objects
        .iter()
        .filter(|object| object.kind() == "CustomResourceDefinition")
        .filter(|definition| definition.str_at("/spec/scope") == Some("Cluster"))
        .filter_map(|definition| definition.str_at("/spec/names/kind"))
        .map(str::to_owned)
        .collect()
}

/// Whether the object's controller is a built-in one, and is among `keys`.
fn has_controller_among(object: &Object, keys: &BTreeSet<ObjectKey>) -> bool {
    let Some(owner) = controller(&object.json) else { return false };
    // An object that an operator owns, such as the StatefulSet of a `RedisFailover`, must stay.
    // Operators do not run in a test, so nothing would create it again.
    if !is_built_in(text(owner, "/apiVersion")) {
        return false;
    }

    let owner_key = ObjectKey {
        kind: text(owner, "/kind").to_owned(),
        namespace: object.namespace().to_owned(),
        name: text(owner, "/name").to_owned(),
    };
    // The ReplicaSet between a pod and its Deployment may not be in the set.
    keys.contains(&owner_key)
        || deployment_of_replica_set(&owner_key).is_some_and(|key| keys.contains(&key))
}

/// Returns the key of the Deployment that owns a ReplicaSet, whose name is that of the Deployment
/// and a hash. Returns `None` for any other kind.
fn deployment_of_replica_set(key: &ObjectKey) -> Option<ObjectKey> {
    if key.kind != "ReplicaSet" {
        return None;
    }
    let (name, _hash) = key.name.rsplit_once('-')?;
    Some(ObjectKey {
        kind: "Deployment".to_owned(),
        namespace: key.namespace.clone(),
        name: name.to_owned(),
    })
}

/// Maps the index of each replaced definition to the index of the definition that is kept.
///
/// The last definition wins, as in a cluster, unless it is in a deeper folder: `old/redis.yaml` may
/// be a stale copy, and does not replace `redis.yaml`. Objects without a name never replace each
/// other.
fn find_replacements(objects: &[Object]) -> BTreeMap<usize, usize> {
    let keys: Vec<_> =
        objects.iter().map(|object| (object.group(), object.borrowed_key())).collect();

    let mut kept_by_key: HashMap<_, usize> = HashMap::with_capacity(keys.len());
    for (index, key) in keys.iter().enumerate() {
        let kept = kept_by_key.entry(key).or_insert(index);
        if index != *kept && file_depth(&objects[index]) <= file_depth(&objects[*kept]) {
            *kept = index;
        }
    }
    let has_no_duplicates = kept_by_key.len() == keys.len();
    if has_no_duplicates {
        return BTreeMap::new();
    }

    let mut replacements = BTreeMap::new();
    for (index, key) in keys.iter().enumerate() {
        let kept = kept_by_key[key];
        if kept != index && !objects[index].name().is_empty() {
            replacements.insert(index, kept);
        }
    }
    replacements
}

fn file_depth(object: &Object) -> usize {
    object.place.file.components().count()
}

fn replacement_remark(replaced: &Object, kept: &Object) -> String {
    let reason = if file_depth(kept) < file_depth(replaced) {
        "that one is applied, because `kubectl apply` skips subfolders"
    } else {
        "the last one is applied, as with `kubectl apply`"
    };
    format!("{} is defined again at {}: {reason}", replaced.key(), kept.place)
}

/// Whether an `apiVersion` belongs to Kubernetes itself, and not to an operator or another tool.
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
