//! One view over everything that has a pod template, whatever its kind.

use super::{json, pointer};
use crate::manifest::{ImageRef, ManifestSet, Object};
use serde_json::{Map, Value, json};

/// The labels by which a Service selects one pod of a StatefulSet. No template has them.
pub(in crate::manifest) const POD_NAME: &str = "statefulset.kubernetes.io/pod-name";
pub(super) const POD_INDEX: &str = "apps.kubernetes.io/pod-index";

/// An object with a pod template, or a pod.
#[derive(Clone, Copy, Debug)]
pub struct Workload<'s> {
    /// The object.
    pub object: &'s Object,
    /// The pointer to the template; empty for a pod.
    pub template: &'static str,
}

/// A container of a template.
#[derive(Clone, Debug)]
pub struct Container<'s> {
    /// Whose template it is in.
    pub workload: Workload<'s>,
    /// `/spec/template/spec/containers/0`.
    pub pointer: String,
    /// The container's own JSON.
    pub json: &'s Value,
    /// It runs before the others, and ends.
    pub init: bool,
}

impl<'s> Workload<'s> {
    /// The object as a workload; `None` where it has no pods.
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

    /// The pointer to the pod's specification.
    #[must_use]
    pub fn pod_spec(&self) -> String {
        [self.template, "/spec"].concat()
    }

    /// The labels that its pods will have.
    #[must_use]
    pub fn labels(&self) -> &'s Map<String, Value> {
        json::labels(self.object.at(self.template).unwrap_or(&Value::Null))
    }

    /// The labels of its pods, with those that its controller adds and the manifests decide. Each
    /// pod of a StatefulSet has its own.
    pub(crate) fn pod_labels(&self) -> Vec<Map<String, Value>> {
        const MOST_PODS: u64 = 256;
        let name = self.object.name();
        let mut labels = self.labels().clone();
        if self.object.kind() == "Job" {
            labels.insert("job-name".into(), name.into());
            labels.insert("batch.kubernetes.io/job-name".into(), name.into());
        }
        if self.object.kind() != "StatefulSet" {
            return vec![labels];
        }

        let first = self.object.at("/spec/ordinals/start").and_then(Value::as_u64).unwrap_or(0);
        let count = self.replicas().unwrap_or(1).clamp(1, MOST_PODS);
        (first..first.saturating_add(count)).map(|ordinal| self.labels_of_pod(ordinal)).collect()
    }

    /// The labels of one pod of a StatefulSet.
    pub(super) fn labels_of_pod(&self, ordinal: u64) -> Map<String, Value> {
        let mut labels = self.labels().clone();
        labels.insert(POD_NAME.into(), format!("{}-{ordinal}", self.object.name()).into());
        labels.insert(POD_INDEX.into(), ordinal.to_string().into());
        labels
    }

    /// How many pods it asks for: 1 where nothing is written, and for a pod and each run of a job;
    /// `None` for one a node.
    #[must_use]
    pub fn replicas(&self) -> Option<u64> {
        match self.object.kind() {
            "DaemonSet" => None,
            "Pod" | "Job" | "CronJob" => Some(1),
            _ => Some(self.object.at("/spec/replicas").and_then(Value::as_u64).unwrap_or(1)),
        }
    }

    /// Whether its pods are meant to run for good.
    #[must_use]
    pub fn lasts(&self) -> bool {
        !matches!(self.object.kind(), "Job" | "CronJob")
    }

    /// A Job of this name that runs its pods, as `kubectl create job --from` makes one of a
    /// CronJob. Its fields keep their places.
    pub(crate) fn as_job(&self, name: &str) -> Object {
        let (object, root) =
            (self.object, self.template.strip_suffix("/spec/template").unwrap_or_default());
        let own = object.at(root).unwrap_or(&Value::Null);
        let mut spec = if self.lasts() {
            json!({ "template": own["spec"]["template"] })
        } else {
            own["spec"].clone()
        };
        // The selector of a Job must match no pod of another.
        for field in ["/selector", "/manualSelector"] {
            pointer::remove(&mut spec, field);
        }
        let metadata =
            json!({ "name": name, "namespace": object.namespace(), "labels": json::labels(own) });
        let places = object
            .places
            .iter()
            .filter_map(|(at, place)| Some((at.strip_prefix(root)?.to_owned(), place.clone())));
        let json =
            json!({ "apiVersion": "batch/v1", "kind": "Job", "metadata": metadata, "spec": spec });
        Object { json, places: places.collect(), place: object.place.clone() }
    }

    /// Its containers in order, those that run first (`initContainers`) first; a side car among
    /// them is not `init`.
    pub fn containers(&self) -> impl Iterator<Item = Container<'s>> + use<'s> {
        let workload = *self;
        let of = move |field: &str, init: bool| {
            let pointer = [workload.template, "/spec/", field].concat();
            workload.object.items_at(&pointer).map(move |(pointer, json)| Container {
                workload,
                pointer,
                json,
                init: init && json["restartPolicy"] != "Always",
            })
        };
        of("initContainers", true).chain(of("containers", false))
    }

    /// The volume of a name, with its pointer.
    #[must_use]
    pub fn volume(&self, name: &str) -> Option<(String, &'s Value)> {
        let volumes = self.object.items_at(&[self.template, "/spec/volumes"].concat());
        volumes.into_iter().find(|(_, volume)| {
            pointer::field(volume, "name").and_then(Value::as_str) == Some(name)
        })
    }

    /// The claim template of a name, with its pointer.
    #[must_use]
    pub fn claim_template(&self, name: &str) -> Option<(String, &'s Value)> {
        let templates = self.object.items_at("/spec/volumeClaimTemplates");
        templates.into_iter().find(|(_, template)| {
            template.pointer("/metadata/name").and_then(Value::as_str) == Some(name)
        })
    }
}

impl<'s> Container<'s> {
    /// Whether root has this capability in it. Only for those that a container has by default.
    pub(crate) fn has_capability(&self, name: &str) -> bool {
        let is_in = |list: &str| {
            self.items(&format!("securityContext/capabilities/{list}"))
                .filter_map(|(_, entry)| entry.as_str())
                .any(|entry| entry == name || entry.eq_ignore_ascii_case("ALL"))
        };
        is_in("add") || !is_in("drop") || self.json["securityContext"]["privileged"] == true
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &'s str {
        pointer::field(self.json, "name").and_then(Value::as_str).unwrap_or_default()
    }

    /// Its image.
    #[must_use]
    pub fn image(&self) -> ImageRef {
        ImageRef::parse(
            pointer::field(self.json, "image").and_then(Value::as_str).unwrap_or_default(),
        )
    }

    /// The items of a list field (`env`, `ports`, `volumeMounts`), each with its pointer.
    pub fn items(&self, field: &str) -> impl Iterator<Item = (String, &'s Value)> + use<'s> {
        let above = [&self.pointer, "/", field].concat();
        json::list(self.json, &above[self.pointer.len()..])
            .iter()
            .enumerate()
            .map(move |(index, item)| (pointer::item(&above, index), item))
    }

    /// The number of a container port by its name, in this container.
    #[must_use]
    pub fn port_named(&self, name: &str) -> Option<u16> {
        let mut ports = self
            .items("ports")
            .filter(|(_, port)| port.get("name").and_then(Value::as_str) == Some(name));
        ports.next().and_then(|(_, port)| number(port.get("containerPort")?))
    }

    /// The container ports that are written, in order.
    #[must_use]
    pub fn ports(&self) -> Vec<u16> {
        json::list(self.json, "/ports")
            .iter()
            .filter_map(|port| number(pointer::field(port, "containerPort")?))
            .collect()
    }
}

/// A port's number.
pub(in crate::manifest) fn number(value: &Value) -> Option<u16> {
    value.as_u64().and_then(|number| u16::try_from(number).ok())
}

#[doc(hidden)]
impl ManifestSet {
    /// Everything that has pods.
    pub fn workloads(&self) -> impl Iterator<Item = Workload<'_>> {
        self.objects.iter().filter_map(Workload::of)
    }
}
