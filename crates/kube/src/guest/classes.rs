//! Chooses among the storage classes and priority classes of an existing cluster, because a run
//! creates none there.

use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::{Object, Quantity, Workload, json, pointer};
use redis_conformance_target::{DEFAULT_CLASS, Unsupported};
use serde_json::{Value, json};
use std::collections::BTreeSet;

/// The provisioner of a class that creates no volumes. Its claims take volumes that exist.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

/// The classes that the cluster has, and those that the manifests would bring.
#[derive(Debug, Default)]
pub(crate) struct Classes {
    /// The cluster's StorageClass objects.
    pub(crate) storage: Vec<Value>,
    /// The PersistentVolumes that no claim has. A new claim may bind one, write to it, and delete
    /// it at the end.
    pub(crate) unclaimed: Vec<Value>,
    /// The priority classes that the manifests name and the cluster has.
    pub(crate) priority: BTreeSet<String>,
    /// The storage that the manifests would bring.
    pub(crate) declared: DeclaredStorage,
}

/// The storage classes that manifests define, by name. The empty name stands for claims without a
/// class.
#[derive(Clone, Debug, Default)]
pub(crate) struct DeclaredStorage {
    of_classes: BTreeSet<String>,
    of_volumes: BTreeSet<String>,
}

impl DeclaredStorage {
    pub(crate) fn add(&mut self, objects: &[Object]) {
        for object in objects {
            if object.kind() == "PersistentVolume" {
                self.of_volumes.insert(json::text(&object.json, "/spec/storageClassName").into());
            } else if object.kind() == "StorageClass" {
                self.of_classes.insert(object.name().to_owned());
                self.of_classes.extend(is_default(&object.json).then(String::new));
            }
        }
    }
}

/// The class that one claim gets.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum ClassChoice {
    AsWritten,
    /// The claim gets a class of the cluster. With `had_volume`, it was meant for a volume that
    /// exists. With `was_shared`, it asked for a volume on several nodes. With `changes_driver`,
    /// the cluster has its own class too, with another provisioner.
    Replaced {
        class: String,
        had_volume: bool,
        was_shared: bool,
        changes_driver: bool,
    },
    /// Neither the cluster nor the manifests have the class of this name, so the claim must stay
    /// pending.
    Missing(String),
}

impl Classes {
    /// Gives the spec of a claim a class that creates a new volume.
    ///
    /// # Errors
    /// The cluster has no such class for the claim.
    pub(super) fn fit_claim(&self, claim: &mut Value) -> Result<ClassChoice, String> {
        self.reserved_volume().map_or(Ok(()), Err)?;
        let size = size_at(claim, "/resources/requests/storage");
        let risk_of = |class: &Value| self.risk_of(name_of(class), size);
        let gives_new_volumes = |class: &Value| creates_volumes(class) && risk_of(class).is_none();

        let written = claim["storageClassName"].as_str();
        let name = written.unwrap_or_default();
        let default = self.default_class();
        let live = match written {
            Some(name) => self.storage.iter().find(|class| name_of(class) == name),
            None => default,
        };
        if live.is_some_and(gives_new_volumes) {
            return Ok(ClassChoice::AsWritten);
        }

        let had_volume = self.declared.of_volumes.contains(name)
            || written == Some("")
            || live.and_then(risk_of).is_some();
        let is_provided = had_volume || live.is_some() || self.declared.of_classes.contains(name);
        if !is_provided && written.is_some() {
            return Ok(ClassChoice::Missing(name.to_owned()));
        }

        let changes_driver = |class: &Value| {
            live.is_some_and(|live| {
                creates_volumes(live) && live["provisioner"] != class["provisioner"]
            })
        };
        let candidates = default.into_iter().chain(&self.storage);
        let candidates = candidates.filter(|class| gives_new_volumes(class));
        let Some(chosen) = candidates.min_by_key(|class| changes_driver(class)) else {
            let mut creating = self.storage.iter().filter(|class| creates_volumes(class));
            return Err(creating.find_map(risk_of).unwrap_or_else(|| {
                "none of the cluster's storage classes creates volumes; add one".into()
            }));
        };
        let (class, changes_driver) = (name_of(chosen), changes_driver(chosen));
        if !is_provided {
            return Err(format!(
                "the cluster has no default storage class; mark one as the default, or add \
                 `storageClassName: {class}`"
            ));
        }

        claim["storageClassName"] = class.into();
        // Most classes serve only one node at a time.
        let modes = json::list(claim, "/accessModes");
        let was_shared = modes.iter().any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany");
        if was_shared {
            claim["accessModes"] = json!(["ReadWriteOnce"]);
        }
        Ok(ClassChoice::Replaced {
            class: class.to_owned(),
            had_volume,
            was_shared,
            changes_driver,
        })
    }

    /// Says why the claims that an operator creates for a resource could bind a volume of others.
    /// They may have the default class, or any class that the resource names.
    pub(super) fn risk_for_operator(&self, resource: &Value) -> Option<String> {
        let mut texts = Vec::new();
        json::every_text(&resource["spec"], &mut texts);
        // An empty text names the volumes without a class only in this one field.
        if !resource["spec"].to_string().contains(r#""storageClassName":"""#) {
            texts.retain(|text| !text.is_empty());
        }
        texts.push(self.default_class().map_or("", name_of));
        self.reserved_volume().or_else(|| texts.iter().find_map(|class| self.risk_of(class, None)))
    }

    /// Of several default classes, Kubernetes takes the newest.
    fn default_class(&self) -> Option<&Value> {
        let defaults = self.storage.iter().filter(|class| is_default(class));
        defaults.max_by_key(|class| json::text(class, "/metadata/creationTimestamp"))
    }

    /// Describes a volume that is reserved for a claim in the run's namespace. That claim would
    /// bind it whatever its class.
    fn reserved_volume(&self) -> Option<String> {
        let volume = self.unclaimed.iter().find(|volume| !volume["spec"]["claimRef"].is_null())?;
        Some(format!(
            "the PersistentVolume {} is reserved for a claim in this namespace; use another \
             namespace, or --target kind",
            name_of(volume)
        ))
    }

    /// Describes a volume that a claim of this class and size could bind.
    fn risk_of(&self, class: &str, size: Option<u64>) -> Option<String> {
        let volume = self.unclaimed.iter().find(|volume| {
            json::text(volume, "/spec/storageClassName") == class
                && size_at(volume, "/spec/capacity/storage").is_none_or(|bytes| Some(bytes) >= size)
        });
        let volume = name_of(volume?);
        Some(format!(
            "a claim of the class {class} could bind the unclaimed PersistentVolume {volume}; \
             reserve that with a claimRef, or use --target kind"
        ))
    }

    /// Keeps the priority of a pod spec if the cluster has its class, and removes it otherwise.
    /// Returns what to report, or `None` if the pod names no class.
    pub(super) fn fit_priority(&self, pod: &mut Value) -> Option<String> {
        let name = pod["priorityClassName"].as_str().filter(|name| !name.is_empty())?.to_owned();
        // Pods of these classes would displace every other pod, and the kubelet never evicts them.
        let is_for_system = name.starts_with("system-");
        if !is_for_system && self.priority.contains(&name) {
            return Some(format!(
                "the cluster's class {name} is used, so these pods can preempt those of a lower \
                 priority"
            ));
        }

        for field in ["/preemptionPolicy", "/priority", "/priorityClassName"] {
            pointer::remove(pod, field);
        }
        let reason =
            if is_for_system { "is for the system's pods" } else { "is not on the cluster" };
        Some(format!("left out, because the class {name} {reason}"))
    }
}

/// Returns the volumes that a new claim could bind. `fixed_namespace` is that of `--namespace`,
/// where the manifests may have the very claim for which a volume is reserved.
pub(crate) fn unclaimed_volumes(
    mut volumes: Vec<Value>,
    fixed_namespace: Option<&str>,
) -> Vec<Value> {
    volumes.retain(|volume| {
        let claim = &volume["spec"]["claimRef"];
        let is_reserved_for_namespace = claim["uid"].is_null()
            && fixed_namespace.is_some_and(|namespace| claim["namespace"] == namespace);
        claim.is_null() || is_reserved_for_namespace
    });
    volumes
}

fn size_at(object: &Value, pointer: &str) -> Option<u64> {
    Quantity::of(object.pointer(pointer)?).ok().map(Quantity::units)
}

/// Returns the error for a claim that the cluster cannot serve.
pub(super) fn no_class_error(object: &Object, claim_spec: &str, reason: &str) -> Unsupported {
    let claim = format!("a storage class for {} at {}", object.key(), object.place_of(claim_spec));
    Unsupported { capability: Capability::Field(claim), reason: reason.to_owned() }
}

/// Returns the JSON pointers to the specs of an object's claims and claim templates.
pub(crate) fn claim_specs(object: &Object) -> Vec<String> {
    let mut specs = Vec::new();
    if object.kind() == "PersistentVolumeClaim" {
        specs.push("/spec".to_owned());
    }
    if let Some(workload) = Workload::of(object) {
        for (at, _) in object.items_at("/spec/volumeClaimTemplates") {
            specs.push(format!("{at}/spec"));
        }
        for (at, _) in object.items_at(&format!("{}/volumes", workload.pod_spec())) {
            specs.push(format!("{at}/ephemeral/volumeClaimTemplate/spec"));
        }
    }
    specs.retain(|spec| object.at(spec).is_some_and(Value::is_object));
    specs
}

fn name_of(object: &Value) -> &str {
    json::text(object, "/metadata/name")
}

fn is_default(class: &Value) -> bool {
    let annotations = &class["metadata"]["annotations"];
    annotations[DEFAULT_CLASS] == "true"
        || annotations["storageclass.beta.kubernetes.io/is-default-class"] == "true"
}

fn creates_volumes(class: &Value) -> bool {
    class["provisioner"] != NO_PROVISIONER
}
