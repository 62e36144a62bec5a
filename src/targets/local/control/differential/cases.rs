//! Makes the requests of the differential test from `fixtures/apiserver/cases.yaml` and a seed.

use super::super::{
    json::{self, list, map, text},
    merge, random,
};
use crate::manifest::{self, Object, Place, Workload, kinds::is_cluster_scoped};
use serde_json::{Value, json};
use std::{env, fs, path::PathBuf};

/// One `apply`.
pub(super) struct Request {
    /// `resources StatefulSet c1 plain`: the topic, the kind, the case's choice or mistake, and
    /// what this request sends.
    pub(super) title: String,
    pub(super) object: Value,
    pub(super) is_mistake: bool,
}

/// Requests that follow each other in a namespace of their own.
pub(super) struct Case {
    pub(super) namespace: String,
    /// The Namespace, then what is in it.
    pub(super) setting: Vec<Value>,
    pub(super) is_deleted: bool,
    pub(super) requests: Vec<Request>,
}

pub(super) struct Cases {
    pub(super) file: Value,
    pub(super) all: Vec<Case>,
    seed: u64,
}

impl Cases {
    pub(super) fn new(seed: u64) -> Self {
        let file = fs::read_to_string(fixture("cases.yaml")).expect("the cases");
        let file = manifest::embedded(&file).expect("the cases are YAML");
        let mut cases = Self { file: file.clone(), all: Vec::new(), seed };
        for kind in map(&file, "/objects").keys() {
            cases.add(
                &json!({ "name": "plain" }),
                kind,
                "-",
                vec![("plain".to_owned(), plain(&file, &Value::Null, kind))],
            );
        }
        for topic in list(&file, "/topics") {
            let kinds = json::strings(topic, "/kinds");
            for group in ["choices", "mistakes"] {
                for (index, patch) in list(topic, &format!("/{group}")).iter().enumerate() {
                    let id = format!("{}{index}", &group[..1]);
                    for kind in [kinds.first(), cases.pick(&kinds[1..], &patch.to_string())]
                        .into_iter()
                        .flatten()
                    {
                        let base = plain(&file, topic, kind);
                        let varied = varied(&base, topic, patch);
                        // A creation, an update that takes the patch away, and one that brings it
                        // back.
                        let mut steps = vec![
                            ("new".to_owned(), varied.clone()),
                            ("plain".to_owned(), base),
                            ("again".to_owned(), varied),
                        ];
                        steps.extend(
                            (group == "choices")
                                .then(|| cases.mixed(topic, kind, &format!("{kind}{patch}"))),
                        );
                        cases.add(topic, kind, &id, steps);
                    }
                }
            }
        }
        cases
    }

    /// It changes whenever a request does.
    pub(super) fn digest(&self) -> String {
        let sent = self.all.iter().flat_map(|case| {
            case.setting.iter().chain(case.requests.iter().map(|request| &request.object))
        });
        random::hash(&sent.map(Value::to_string).collect::<String>())
    }

    /// One of the items. It depends on the seed and the salt only, so a new patch leaves most other
    /// cases as they are.
    fn pick<'i, T>(&self, items: &'i [T], salt: &str) -> Option<&'i T> {
        let number: usize = random::hash(&format!("{} {salt}", self.seed))
            .bytes()
            .fold(0, |sum, byte| (sum * 31 + usize::from(byte)) % 65_521);
        items.get(number.checked_rem(items.len())?)
    }

    /// The plain object with any choice of the topic, and one of another topic.
    fn mixed(&self, topic: &Value, kind: &str, salt: &str) -> (String, Value) {
        let is_free = |topic: &Value| topic["namespace"].is_null() && topic["plain"].is_null();
        let fits = |other: &&Value| {
            is_free(topic)
                && is_free(other)
                && *other != topic
                && list(other, "/kinds").contains(&json!(kind))
        };
        let others: Vec<&Value> = list(&self.file, "/topics").iter().filter(fits).collect();
        let (mut names, mut object) = (Vec::new(), plain(&self.file, topic, kind));
        for topic in [Some(topic), self.pick(&others, salt).copied()].into_iter().flatten() {
            let (name, choices) =
                (text(topic, "/name"), Vec::from_iter(list(topic, "/choices").iter().enumerate()));
            let (index, patch) =
                self.pick(&choices, &format!("{name}{salt}")).expect("a topic has choices");
            object = varied(&object, topic, patch);
            names.push(format!("{name}.c{index}"));
        }
        (names.join("+"), object)
    }

    fn add(&mut self, topic: &Value, kind: &str, id: &str, steps: Vec<(String, Value)>) {
        let namespace = format!("case-{:04}", self.all.len());
        let metadata = json!({ "name": namespace, "labels": map(topic, "/namespace/labels") });
        let mut setting =
            vec![json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata })];
        let account = json!({ "apiVersion": "v1", "kind": "ServiceAccount", "metadata": { "name": "default" } });
        for mut object in list(topic, "/namespace/objects")
            .iter()
            .cloned()
            .chain((kind == "Pod").then_some(account))
        {
            json::default(&mut object, "/metadata/name", "limits".into());
            object["metadata"]["namespace"] = namespace.as_str().into();
            setting.push(object);
        }
        let mut requests = Vec::new();
        for (number, (step, mut object)) in steps.into_iter().enumerate() {
            if is_cluster_scoped(kind) {
                object["metadata"]["name"] = format!("{namespace}-own").into();
            } else {
                json::default(&mut object, "/metadata/namespace", namespace.as_str().into());
            }
            if topic["apart"] == true {
                object["metadata"]["name"] = format!("redis-{number}").into();
            }
            let object: Value =
                serde_json::from_str(&object.to_string().replace("\"(null)\"", "null"))
                    .expect("JSON");
            let title = format!("{} {kind} {id} {step}", text(topic, "/name"));
            requests.push(Request { title, object, is_mistake: id.starts_with('m') });
        }
        self.all.push(Case {
            namespace,
            setting,
            is_deleted: topic["namespace"]["deleted"] == true,
            requests,
        });
    }
}

pub(super) fn fixture(name: &str) -> PathBuf {
    PathBuf::from(env::var_os("CARGO_MANIFEST_DIR").unwrap_or_default())
        .join("fixtures/apiserver")
        .join(name)
}

fn plain(file: &Value, topic: &Value, kind: &str) -> Value {
    let mut object = file["objects"][kind].clone();
    merge::patch(&mut object, &json!({ "kind": kind, "metadata": { "name": "redis" } }));
    if let Some(patch) = topic.get("plain") {
        merge::patch(&mut object, patch);
    }
    object
}

fn varied(object: &Value, topic: &Value, patch: &Value) -> Value {
    let mut object = Object::made(object.clone(), Place::default());
    let pod = Workload::of(&object).map(|workload| workload.pod_spec()).unwrap_or_default();
    let at = match text(topic, "/at") {
        "pod" => pod,
        "container" => format!("{pod}/containers/0"),
        _ => String::new(),
    };
    merge::patch(object.json.pointer_mut(&at).expect("the topic fits its kinds"), patch);
    object.json
}
