//! The fields of a pod that the local runtime does not carry out, and what may still read them.

use redis_conformance_manifest::{ManifestSet, Object, Workload, json, pointer};
use serde_json::Value;

/// Annotations of these domains instruct Kubernetes, `kubectl` or this program.
const INSTRUCTING_DOMAINS: [&str; 4] =
    ["kubernetes.io", "k8s.io", "redis-conformance.io", "redis-conformance.local"];

/// A field that changes nothing in how a pod runs on the local runtime, unless something reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IgnoredField {
    /// The annotations of a pod template.
    PodAnnotations,
    /// The CPU request and limit of a container.
    Cpu,
}

impl IgnoredField {
    pub const ALL: [Self; 2] = [Self::PodAnnotations, Self::Cpu];

    /// Removes the field from `copy`, which is a copy of the workload's JSON. A map that becomes
    /// empty is removed too.
    fn remove(self, copy: &mut Value, workload: Workload<'_>) {
        match self {
            // The annotations of a bare Pod are those of the object, which tools such as Helm obey.
            Self::PodAnnotations if workload.template.is_empty() => {}
            Self::PodAnnotations => {
                let annotations = format!("{}/metadata/annotations", workload.template);
                let keys = json::map(&workload.object.json, &annotations).keys();
                for key in keys.filter(|key| !is_instruction(key)) {
                    pointer::remove(copy, &pointer::join(&annotations, key));
                }
                remove_if_empty(copy, &annotations);
            }
            Self::Cpu => {
                for container in workload.containers() {
                    let resources = format!("{}/resources", container.pointer);
                    for amounts in ["requests", "limits"] {
                        pointer::remove(copy, &format!("{resources}/{amounts}/cpu"));
                        remove_if_empty(copy, &format!("{resources}/{amounts}"));
                    }
                    remove_if_empty(copy, &resources);
                }
            }
        }
    }

    /// Whether an object reads the field: a pod through the downward API, or a quota.
    fn is_read_in(self, set: &ManifestSet) -> bool {
        let paths: &[&str] = match self {
            Self::PodAnnotations => &["metadata.annotations"],
            Self::Cpu => &["requests.cpu", "limits.cpu"],
        };
        let names_a_path = |workload: Workload<'_>| {
            let text = workload.object.json.to_string();
            paths.iter().any(|path| text.contains(path))
        };
        let mut quotas = set.of_kind("ResourceQuota").chain(set.of_kind("LimitRange"));
        (self == Self::Cpu && quotas.next().is_some()) || set.workloads().any(names_a_path)
    }

    /// Whether a text, such as a step, names the field or something that follows from it.
    pub fn is_named_in(self, text: &str) -> bool {
        let words: &[&str] = match self {
            Self::PodAnnotations => &["annotat", "metadata"],
            Self::Cpu => &["cpu", "resource", "qos"],
        };
        let text = text.to_lowercase();
        words.iter().any(|word| text.contains(word))
    }
}

/// Returns the objects without those of the `fields` that none of them reads.
pub fn without_ignored_fields(set: &ManifestSet, fields: &[IgnoredField]) -> ManifestSet {
    let unread = Vec::from_iter(fields.iter().filter(|field| !field.is_read_in(set)));
    let mut objects = Vec::new();
    for object in &set.objects {
        let mut json = object.json.clone();
        // An API server checks even the fields that nothing carries out.
        if let Some(workload) = Workload::of(object)
            && object.refusals().is_empty()
        {
            for field in &unread {
                field.remove(&mut json, workload);
            }
        }
        objects.push(Object::made(json, object.place.clone()));
    }
    ManifestSet::of(objects)
}

fn is_instruction(key: &str) -> bool {
    let Some((domain, _name)) = key.split_once('/') else { return false };
    INSTRUCTING_DOMAINS.iter().any(|known| domain.ends_with(known))
}

/// A template leaves `null` where it has nothing to put.
fn remove_if_empty(root: &mut Value, at: &str) {
    if json::map(root, at).is_empty() {
        pointer::remove(root, at);
    }
}
