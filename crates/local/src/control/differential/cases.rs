//! Generates the requests of the differential test from `fixtures/apiserver/cases.yaml` and a seed.
//!
//! That test sends the same requests to our own API server and to the real one.
//!
//! The file has a valid, *plain* object of each kind, and a list of *topics*. A topic varies one
//! part of the plain object with merge patches: its `choices` are valid, and its `mistakes` are
//! not. Each patch becomes a case for the topic's first kind, and one for another kind that the
//! seed picks.

use super::super::{
    json::{self, list, map, text},
    merge, random,
};
use redis_conformance_manifest as manifest;
use redis_conformance_manifest::{Object, Place, Workload, kinds::is_cluster_scoped};
use serde_json::{Value, json};
use std::{fs, path::PathBuf};

/// One `apply` of an object.
pub(super) struct ApplyRequest {
    /// A name such as `resources StatefulSet c1 plain`. Its words are the topic, the kind, the
    /// patch (`c1` for choice 1, `m1` for mistake 1) and the step within the case.
    pub(super) title: String,
    pub(super) object: Value,
    /// Whether the request belongs to a case from a topic's `mistakes`.
    pub(super) is_mistake: bool,
}

/// A sequence of requests in a namespace of their own.
pub(super) struct DifferentialCase {
    pub(super) namespace: String,
    /// The objects that exist before the first request: the Namespace, then its content.
    pub(super) setup: Vec<Value>,
    /// Whether the Namespace is deleted before the first request.
    pub(super) is_namespace_deleted: bool,
    pub(super) requests: Vec<ApplyRequest>,
}

/// All cases for one seed.
pub(super) struct DifferentialCases {
    /// The content of `cases.yaml`.
    pub(super) file: Value,
    pub(super) all: Vec<DifferentialCase>,
    seed: u64,
}

/// An object that a case applies, before it is placed in the case's namespace.
struct CaseStep {
    name: String,
    object: Value,
}

impl CaseStep {
    fn new(name: &str, object: Value) -> Self {
        Self { name: name.to_owned(), object }
    }
}

impl DifferentialCases {
    pub(super) fn new(seed: u64) -> Self {
        let yaml = fs::read_to_string(fixture("cases.yaml")).expect("the cases");
        let file = manifest::embedded(&yaml).expect("the cases are YAML");
        let mut cases = Self { file: file.clone(), all: Vec::new(), seed };

        // The first cases apply the plain object of each kind. They belong to no topic of the file,
        // and have no patch.
        let plain_topic = json!({ "name": "plain" });
        let no_patch_id = "-";
        for kind in map(&file, "/objects").keys() {
            let step = CaseStep::new("plain", plain_object(&file, &plain_topic, kind));
            cases.add_case(&plain_topic, kind, no_patch_id, vec![step]);
        }

        for topic in list(&file, "/topics") {
            for (index, patch) in list(topic, "/choices").iter().enumerate() {
                cases.add_patch(topic, &format!("c{index}"), patch);
            }
            for (index, patch) in list(topic, "/mistakes").iter().enumerate() {
                cases.add_patch(topic, &format!("m{index}"), patch);
            }
        }
        cases
    }

    /// Returns the requests of all cases, in the order in which they are sent.
    pub(super) fn requests(&self) -> impl Iterator<Item = &ApplyRequest> {
        self.all.iter().flat_map(|case| &case.requests)
    }

    /// Returns a hash that changes whenever a request does.
    pub(super) fn digest(&self) -> String {
        let mut all_objects = String::new();
        for case in &self.all {
            all_objects.extend(case.setup.iter().map(Value::to_string));
            all_objects.extend(case.requests.iter().map(|request| request.object.to_string()));
        }
        random::hash(&all_objects)
    }

    /// Adds the cases for one patch of a topic. `patch_id` is `c0` for the first choice, `m0` for
    /// the first mistake, and so on.
    fn add_patch(&mut self, topic: &Value, patch_id: &str, patch: &Value) {
        let topic_kinds = json::strings(topic, "/kinds");
        let mut kinds = vec![&topic_kinds[0]];
        kinds.extend(self.pick(&topic_kinds[1..], &patch.to_string()));

        for kind in kinds {
            let plain = plain_object(&self.file, topic, kind);
            let patched = patched_object(&plain, topic, patch);

            // A creation, an update that takes the patch away, and one that brings it back.
            let mut steps = vec![
                CaseStep::new("new", patched.clone()),
                CaseStep::new("plain", plain),
                CaseStep::new("again", patched),
            ];
            if !is_mistake(patch_id) {
                steps.push(self.mixed_step(topic, kind, &format!("{kind}{patch}")));
            }
            self.add_case(topic, kind, patch_id, steps);
        }
    }

    /// Picks one of the items, or returns `None` if there are none. The result depends only on the
    /// seed and the salt, so a new patch leaves most other cases as they are.
    fn pick<'i, T>(&self, items: &'i [T], salt: &str) -> Option<&'i T> {
        let hash = random::hash(&format!("{} {salt}", self.seed));
        // The hash is a text. Fold it into a number, modulo a prime so that it cannot overflow.
        let number: usize =
            hash.bytes().fold(0, |sum, byte| (sum * 31 + usize::from(byte)) % 65_521);
        items.get(number.checked_rem(items.len())?)
    }

    /// Returns a step that applies two choices at once: one of this topic, and one of another topic
    /// if there is any that can be combined with it. The seed picks them.
    fn mixed_step(&self, topic: &Value, kind: &str, salt: &str) -> CaseStep {
        let partners: Vec<&Value> = list(&self.file, "/topics")
            .iter()
            .filter(|other| can_combine(topic, other, kind))
            .collect();
        let mut topics = vec![topic];
        topics.extend(self.pick(&partners, salt).copied());

        let mut names = Vec::new();
        let mut object = plain_object(&self.file, topic, kind);
        for topic in topics {
            let name = text(topic, "/name");
            let choices = Vec::from_iter(list(topic, "/choices").iter().enumerate());
            let (index, patch) =
                self.pick(&choices, &format!("{name}{salt}")).expect("a topic has choices");
            object = patched_object(&object, topic, patch);
            names.push(format!("{name}.c{index}"));
        }
        CaseStep { name: names.join("+"), object }
    }

    fn add_case(&mut self, topic: &Value, kind: &str, patch_id: &str, steps: Vec<CaseStep>) {
        let namespace = format!("case-{:04}", self.all.len());

        let mut requests = Vec::new();
        for (number, CaseStep { name, mut object }) in steps.into_iter().enumerate() {
            if is_cluster_scoped(kind) {
                object["metadata"]["name"] = format!("{namespace}-own").into();
            } else {
                json::set_default(&mut object, "/metadata/namespace", namespace.as_str().into());
            }
            // In a topic with `apart: true`, each request creates its own object, instead of
            // updating the previous one.
            if topic["apart"] == true {
                object["metadata"]["name"] = format!("redis-{number}").into();
            }
            requests.push(ApplyRequest {
                title: format!("{} {kind} {patch_id} {name}", text(topic, "/name")),
                object: with_explicit_nulls(&object),
                is_mistake: is_mistake(patch_id),
            });
        }

        let setup = setup_objects(topic, kind, &namespace);
        let is_namespace_deleted = topic["namespace"]["deleted"] == true;
        self.all.push(DifferentialCase { namespace, setup, is_namespace_deleted, requests });
    }
}

/// Returns the path of a file in `fixtures/apiserver`.
pub(super) fn fixture(name: &str) -> PathBuf {
    redis_conformance_testing::checkout().join("fixtures/apiserver").join(name)
}

fn is_mistake(patch_id: &str) -> bool {
    patch_id.starts_with('m')
}

/// Whether a choice of the `other` topic can be added to an object of this topic and kind. Neither
/// topic may have its own namespace or plain object.
fn can_combine(topic: &Value, other: &Value, kind: &str) -> bool {
    let needs_no_setup = |topic: &Value| topic["namespace"].is_null() && topic["plain"].is_null();
    if !needs_no_setup(topic) || !needs_no_setup(other) {
        return false;
    }
    other != topic && list(other, "/kinds").contains(&json!(kind))
}

/// Returns a case's Namespace, followed by the objects that exist in it beforehand.
fn setup_objects(topic: &Value, kind: &str, namespace: &str) -> Vec<Value> {
    let mut content = list(topic, "/namespace/objects").to_vec();
    // A pod is refused without its ServiceAccount, and the real server runs without the controller
    // that would create it.
    if kind == "Pod" {
        content.push(json!({
            "apiVersion": "v1",
            "kind": "ServiceAccount",
            "metadata": { "name": "default" }
        }));
    }

    let metadata = json!({ "name": namespace, "labels": map(topic, "/namespace/labels") });
    let mut objects =
        vec![json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata })];
    for mut object in content {
        json::set_default(&mut object, "/metadata/name", "limits".into());
        object["metadata"]["namespace"] = namespace.into();
        objects.push(object);
    }
    objects
}

/// Returns the plain object of a kind, with the topic's own `plain` patch if it has one.
fn plain_object(file: &Value, topic: &Value, kind: &str) -> Value {
    let mut object = file["objects"][kind].clone();
    merge::patch(&mut object, &json!({ "kind": kind, "metadata": { "name": "redis" } }));
    if let Some(patch) = topic.get("plain") {
        merge::patch(&mut object, patch);
    }
    object
}

/// Applies a patch to the part of the object that the topic names in `at`.
fn patched_object(object: &Value, topic: &Value, patch: &Value) -> Value {
    let mut object = Object::made(object.clone(), Place::default());
    let pod_spec = Workload::of(&object).map_or_default(|workload| workload.pod_spec());
    let pointer = match text(topic, "/at") {
        "pod" => pod_spec,
        "container" => format!("{pod_spec}/containers/0"),
        _ => String::new(),
    };
    merge::patch(object.json.pointer_mut(&pointer).expect("the topic fits its kinds"), patch);
    object.json
}

/// Replaces each `"(null)"` with null. `cases.yaml` uses that text to send a null, because a real
/// null in a merge patch would remove the field.
fn with_explicit_nulls(object: &Value) -> Value {
    serde_json::from_str(&object.to_string().replace("\"(null)\"", "null")).expect("JSON")
}
