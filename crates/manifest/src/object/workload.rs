//! A common view of all Kubernetes objects that run pods, whatever their kind, and of their
//! containers.
//!
//! Fields are addressed by JSON pointers into the object, so that a caller can look up their lines
//! in the manifest.

use super::{json, pointer};
use crate::{ManifestSet, Object};
use redis_conformance_base::image::ImageRef;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

/// The label with the name of a StatefulSet's pod, such as `redis-0`. A Service can select a single
/// pod by it. The controller adds the label, so no pod template has it.
pub(crate) const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
/// Like [`POD_NAME_LABEL`], but with only the pod's ordinal, such as `0`.
pub(super) const POD_INDEX_LABEL: &str = "apps.kubernetes.io/pod-index";

/// An object with a pod template, or a pod.
#[derive(Clone, Copy, Debug)]
pub struct Workload<'s> {
    /// The Deployment, StatefulSet, Pod or other object.
    pub object: &'s Object,
    /// The JSON pointer to the pod template; empty for a Pod.
    pub template: &'static str,
}

/// A container of a workload.
#[derive(Clone, Debug)]
pub struct Container<'s> {
    /// The workload that has this container.
    pub workload: Workload<'s>,
    /// The JSON pointer to the container in the workload's object, such as
    /// `/spec/template/spec/containers/0`.
    pub pointer: String,
    /// The container's own JSON.
    pub json: &'s Value,
    /// Whether it is an init container that must end before the others start. False for a sidecar.
    pub init: bool,
}

impl<'s> Workload<'s> {
    /// Returns the object as a workload, or `None` if its kind runs no pods.
    #[must_use]
    pub fn of(object: &'s Object) -> Option<Self> {
        let template = match object.kind() {
            "Deployment"
            | "StatefulSet"
            | "DaemonSet"
            | "ReplicaSet"
            | "ReplicationController"
            | "Job" => "/spec/template",
            "CronJob" => "/spec/jobTemplate/spec/template",
            "Pod" => "",
            _ => return None,
        };
        Some(Self { object, template })
    }

    /// Returns the JSON pointer to the pod spec.
    #[must_use]
    pub fn pod_spec(&self) -> String {
        [self.template, "/spec"].concat()
    }

    /// Returns the labels of the pod template.
    #[must_use]
    pub fn labels(&self) -> &'s Map<String, Value> {
        json::labels(self.object.at(self.template).unwrap_or(&Value::Null))
    }

    /// Returns the labels of its pods, including the predictable ones that its controller adds.
    /// There is one entry for each pod of a StatefulSet, and a single entry for any other kind.
    pub fn pod_labels(&self) -> Vec<Map<String, Value>> {
        const MAX_PODS: u64 = 256;
        let name = self.object.name();
        let mut labels = self.labels().clone();
        if self.object.kind() == "Job" {
            labels.insert("job-name".into(), name.into());
            labels.insert("batch.kubernetes.io/job-name".into(), name.into());
        }
        if self.object.kind() != "StatefulSet" {
            return vec![labels];
        }

        let first_ordinal =
            self.object.at("/spec/ordinals/start").and_then(Value::as_u64).unwrap_or(0);
        let count = self.replicas().unwrap_or(1).clamp(1, MAX_PODS);
        (first_ordinal..first_ordinal.saturating_add(count))
            .map(|ordinal| self.labels_of_pod(ordinal))
            .collect()
    }

    /// Returns the labels of one pod of a StatefulSet.
    pub(super) fn labels_of_pod(&self, ordinal: u64) -> Map<String, Value> {
        let mut labels = self.labels().clone();
        labels.insert(POD_NAME_LABEL.into(), format!("{}-{ordinal}", self.object.name()).into());
        labels.insert(POD_INDEX_LABEL.into(), ordinal.to_string().into());
        labels
    }

    /// Returns the desired number of pods. That is 1 if `replicas` is not set, for a Pod, and for
    /// each run of a Job. Returns `None` for a DaemonSet, which has one pod on each node.
    #[must_use]
    pub fn replicas(&self) -> Option<u64> {
        match self.object.kind() {
            "DaemonSet" => None,
            "Pod" | "Job" | "CronJob" => Some(1),
            _ => Some(self.object.at("/spec/replicas").and_then(Value::as_u64).unwrap_or(1)),
        }
    }

    /// Whether its pods are meant to keep running, unlike those of a Job or CronJob.
    #[must_use]
    pub fn lasts(&self) -> bool {
        !matches!(self.object.kind(), "Job" | "CronJob")
    }

    /// Returns a Job with this name that runs the workload's pods, as `kubectl create job --from`
    /// makes one from a CronJob. The fields keep their source locations.
    pub fn as_job(&self, name: &str) -> Object {
        let object = self.object;
        // The Job is copied from the `source`. That is `/spec/jobTemplate` of a CronJob, and the
        // whole object for any other kind.
        let source_pointer = self.template.strip_suffix("/spec/template").unwrap_or_default();
        let source = object.at(source_pointer).unwrap_or(&Value::Null);

        // The spec of a Deployment, for example, has fields that a Job lacks, such as `replicas`.
        // So only its pod template is copied.
        let is_long_running = self.lasts();
        let mut spec = if is_long_running {
            json!({ "template": source["spec"]["template"] })
        } else {
            source["spec"].clone()
        };
        // The selector of the new Job must not match the pods of another Job.
        for field in ["/selector", "/manualSelector"] {
            pointer::remove(&mut spec, field);
        }

        let metadata = json!({
            "name": name,
            "namespace": object.namespace(),
            "labels": json::labels(source),
        });
        let json =
            json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec });

        let mut places = BTreeMap::new();
        for (field, place) in &object.places {
            if let Some(field_in_job) = field.strip_prefix(source_pointer) {
                places.insert(field_in_job.to_owned(), place.clone());
            }
        }
        Object { json, places, place: object.place.clone(), facts: object.facts.clone() }
    }

    /// Returns all containers in order, beginning with `initContainers`.
    pub fn containers(&self) -> impl Iterator<Item = Container<'s>> + use<'s> {
        self.containers_in_field("initContainers").chain(self.containers_in_field("containers"))
    }

    /// Returns the pointer to each `restartPolicy` by which a container overrides that of its pod.
    /// Kubernetes allows that from 1.35 on. `Always` on an init container only makes it a sidecar.
    pub fn own_restart_policies(&self) -> Vec<String> {
        let of_pod = self.object.str_at(&format!("{}/restartPolicy", self.pod_spec()));
        let mut pointers = Vec::new();
        for container in self.containers() {
            let Some(policy) = container.json["restartPolicy"].as_str() else { continue };
            let is_sidecar = policy == "Always" && container.pointer.contains("/initContainers/");
            if !is_sidecar && policy != of_pod.unwrap_or("Always") {
                pointers.push(format!("{}/restartPolicy", container.pointer));
            }
        }
        pointers
    }

    fn containers_in_field(self, field: &str) -> impl Iterator<Item = Container<'s>> + use<'s> {
        let is_init_field = field == "initContainers";
        let list_pointer = [self.template, "/spec/", field].concat();
        self.object.items_at(&list_pointer).map(move |(pointer, json)| {
            // An init container that always restarts is a sidecar.
            let init = is_init_field && json["restartPolicy"] != "Always";
            Container { workload: self, pointer, json, init }
        })
    }

    /// Returns the volume with this name, and its JSON pointer.
    #[must_use]
    pub fn volume(&self, name: &str) -> Option<(String, &'s Value)> {
        let mut volumes = self.object.items_at(&[self.template, "/spec/volumes"].concat());
        volumes.find(|(_, volume)| has_name(volume, name))
    }

    /// Returns the volume claim template with this name, and its JSON pointer.
    #[must_use]
    pub fn claim_template(&self, name: &str) -> Option<(String, &'s Value)> {
        let mut templates = self.object.items_at("/spec/volumeClaimTemplates");
        templates.find(|(_, template)| has_name(&template["metadata"], name))
    }
}

impl<'s> Container<'s> {
    /// Whether root has this Linux capability in the container. Only valid for the capabilities
    /// that a container has by default.
    pub fn has_capability(&self, name: &str) -> bool {
        let is_dropped = self.lists_capability("drop", name) && !self.lists_capability("add", name);
        let is_privileged = self.json["securityContext"]["privileged"] == true;
        is_privileged || !is_dropped
    }

    /// Whether the list `add` or `drop` has this capability, or `ALL`.
    fn lists_capability(&self, list: &str, name: &str) -> bool {
        self.items(&format!("securityContext/capabilities/{list}"))
            .filter_map(|(_, entry)| entry.as_str())
            .any(|entry| entry == name || entry.eq_ignore_ascii_case("ALL"))
    }

    /// Returns the name; empty if it is not set.
    #[must_use]
    pub fn name(&self) -> &'s str {
        pointer::field(self.json, "name").and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns the parsed image reference.
    #[must_use]
    pub fn image(&self) -> ImageRef {
        let reference = pointer::field(self.json, "image").and_then(Value::as_str);
        ImageRef::parse(reference.unwrap_or_default())
    }

    /// Returns the items of a list field (`env`, `ports`, `volumeMounts`), each with its JSON
    /// pointer.
    pub fn items(&self, field: &str) -> impl Iterator<Item = (String, &'s Value)> + use<'s> {
        let list_pointer = [&self.pointer, "/", field].concat();
        let pointer_in_container = &list_pointer[self.pointer.len()..];
        let items = json::list(self.json, pointer_in_container);
        items
            .iter()
            .enumerate()
            .map(move |(index, item)| (pointer::item(&list_pointer, index), item))
    }

    /// Returns the number of this container's port with this name.
    #[must_use]
    pub fn port_named(&self, name: &str) -> Option<u16> {
        let port = json::list(self.json, "/ports").iter().find(|port| has_name(port, name))?;
        as_port_number(port.get("containerPort")?)
    }

    /// Returns the numbers of the declared container ports, in order.
    #[must_use]
    pub fn ports(&self) -> Vec<u16> {
        json::list(self.json, "/ports")
            .iter()
            .filter_map(|port| as_port_number(pointer::field(port, "containerPort")?))
            .collect()
    }
}

fn has_name(value: &Value, name: &str) -> bool {
    pointer::field(value, "name").and_then(Value::as_str) == Some(name)
}

/// Returns the value as a port number, if it is an integer in that range.
pub(crate) fn as_port_number(value: &Value) -> Option<u16> {
    value.as_u64().and_then(|number| u16::try_from(number).ok())
}

#[doc(hidden)]
impl ManifestSet {
    /// Returns all objects that run pods.
    pub fn workloads(&self) -> impl Iterator<Item = Workload<'_>> {
        self.objects.iter().filter_map(Workload::of)
    }
}
