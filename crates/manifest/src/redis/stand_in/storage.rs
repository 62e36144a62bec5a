//! Makes sure that this cluster can provide a volume for each PersistentVolumeClaim of the
//! manifests.
//!
//! It creates the claims and storage classes that are in no file, meaning that the manifests name
//! them and do not define them. A class whose provisioner the cluster lacks gets the one that
//! behaves most like it.

use super::{
    DISK, LOCAL_PATH, StandInDraft, Surroundings, format_places, object_key,
    provisioners::{self, StorageBehavior},
};
use crate::{
    Object, ObjectKey, Place, RemarkKind, Workload,
    object::{
        json::{has, list, text},
        pointer,
    },
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The class for claims that several nodes mount at once, if the cluster's own class cannot do
/// that.
pub(super) const NETWORK_CLASS: &str = "network-storage";

/// The JSON pointer to the annotation that marks the default class.
const IS_DEFAULT_CLASS: &str = "/metadata/annotations/storageclass.kubernetes.io~1is-default-class";

/// The claims that need one storage class.
#[derive(Default)]
struct ClassDemand {
    places: Vec<Place>,
    /// Whether one of the claims is for several nodes at once.
    is_multi_node: bool,
}

impl ClassDemand {
    /// Returns the storage for these claims, given what the class is known or guessed to provide.
    fn storage(&self, original: Option<StorageBehavior>) -> StorageBehavior {
        if self.is_multi_node {
            StorageBehavior::Network
        } else {
            original.unwrap_or(StorageBehavior::Node)
        }
    }
}

/// Creates the claims and classes that are in no file, and gives the classes in the files a
/// provisioner that the cluster has.
pub(super) fn adapt_claims_and_classes(draft: &mut StandInDraft<'_>) {
    create_missing_claims(draft);

    let demands_by_class = adapt_claims(draft);
    for (name, demand) in demands_by_class {
        if let Some(position) = draft.index.get(&object_key("StorageClass", "", &name)).copied() {
            adapt_class(draft, position, &name, &demand);
        } else if live_class(draft.surroundings, &name).is_none() {
            create_class(draft, &name, &demand);
        }
    }
}

/// Returns the cluster's class of this name.
fn live_class<'a>(cluster: &Surroundings<'a>, name: &str) -> Option<&'a Value> {
    cluster.classes.iter().find(|class| text(class, "/metadata/name") == name)
}

/// Returns the cluster's default class, or else its first class.
fn default_class<'a>(cluster: &Surroundings<'a>) -> Option<&'a Value> {
    let marked = cluster.classes.iter().find(|class| text(class, IS_DEFAULT_CLASS) == "true");
    marked.or(cluster.classes.first())
}

fn is_local_path(class: &Value) -> bool {
    text(class, "/provisioner") == LOCAL_PATH
}

/// Creates a class that neither the files nor the cluster have.
fn create_class(draft: &mut StandInDraft<'_>, name: &str, demand: &ClassDemand) {
    // `NETWORK_CLASS` is a name that this program chose. So it is no typing error, and the edit
    // that introduced it has its own remark.
    let is_named_by_user = name != NETWORK_CLASS;
    if is_named_by_user && let Some(place) = demand.places.first() {
        let is_typing_error = draft.report_typing_error("StorageClass", "", name, place);
        if is_typing_error {
            return;
        }
    }

    let (class, description) = new_class(name, demand, draft.surroundings);
    if is_named_by_user {
        let places = format_places(&demand.places);
        draft.add_invention(
            &object_key("StorageClass", "", name),
            format!("StorageClass {name} is in no file ({places}): {description}"),
        );
    }
    draft.add_object(class, demand.places.first().cloned().unwrap_or_default());
}

/// Returns the class that stands in for one of this name, for the claims of these objects. Also
/// returns a description of how its volumes behave.
pub fn stand_in_class(
    name: &str,
    objects: &[Object],
    cluster: &Surroundings<'_>,
) -> (Value, String) {
    let mut demand = ClassDemand::default();
    for object in objects {
        for spec in claim_specs(object) {
            let is_of_class = object.str_at(&format!("{spec}/storageClassName")) == Some(name);
            demand.is_multi_node |= is_of_class && is_for_several_nodes(object, &spec);
        }
    }
    new_class(name, &demand, cluster)
}

fn new_class(name: &str, demand: &ClassDemand, cluster: &Surroundings<'_>) -> (Value, String) {
    let mut class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": { "name": name },
    });
    let storage = demand.storage(provisioners::storage_by_class_name(name));
    let description = set_provisioner(&mut class, storage, cluster);
    (class, description)
}

fn is_for_several_nodes(object: &Object, claim_spec: &str) -> bool {
    let modes = list(&object.json, &format!("{claim_spec}/accessModes"));
    modes.iter().any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany")
}

/// Replaces the provisioner of the class at this position in the set, unless the cluster has it.
fn adapt_class(draft: &mut StandInDraft<'_>, position: usize, name: &str, demand: &ClassDemand) {
    let cluster = draft.surroundings;
    let class = &mut draft.set.objects[position];
    let provisioner = text(&class.json, "/provisioner").to_owned();
    let is_available = provisioner == DISK
        || cluster.classes.iter().any(|live| text(live, "/provisioner") == provisioner);
    if is_available {
        return;
    }

    let original = provisioners::storage_by_provisioner(&provisioner);
    let description = set_provisioner(&mut class.json, demand.storage(original), cluster);

    let reason = if original.is_some() { "this cluster does not have" } else { "is not known" };
    let location = format_places([&class.place_of("/provisioner")]);
    draft.add_note(
        format!("provisioner of {name}"),
        format!(
            "StorageClass {name} has the provisioner {provisioner} ({location}), which {reason}: \
         {description}"
        ),
    );
}

/// Gives a class a provisioner of this cluster. Returns a description of how its volumes behave.
fn set_provisioner(
    class: &mut Value,
    storage: StorageBehavior,
    cluster: &Surroundings<'_>,
) -> String {
    for field in ["parameters", "mountOptions", "allowedTopologies"] {
        pointer::remove(class, &format!("/{field}"));
    }
    class["volumeBindingMode"] = "WaitForFirstConsumer".into();

    // Only the `DISK` provisioner can imitate cloud disks and network storage. Without it, and for
    // storage on a node, the cluster's default class serves as the model.
    if storage == StorageBehavior::Node || !cluster.has_disks {
        return copy_provisioner(class, default_class(cluster));
    }

    class["provisioner"] = DISK.into();
    class["parameters"] = json!({ "shared": "true" });
    if class["allowVolumeExpansion"] == true {
        class["parameters"]["resizer"] = "true".into();
    }
    if storage == StorageBehavior::Network {
        class["parameters"]["mode"] = "0777".into();
        return "its volumes behave as network storage does, and serve pods on any node".to_owned();
    }
    "its volumes behave as a cloud's disks do: they belong to root and follow their pod to any node"
        .to_owned()
}

/// Gives a class the provisioner and parameters of `model`, or [`LOCAL_PATH`] if there is no model.
/// Returns a description of how its volumes behave.
fn copy_provisioner(class: &mut Value, model: Option<&Value>) -> String {
    let provisioner = model.map_or(LOCAL_PATH, |model| text(model, "/provisioner"));
    class["provisioner"] = provisioner.into();
    if let Some(model) = model
        && !model["parameters"].is_null()
    {
        class["parameters"] = model["parameters"].clone();
    }

    match provisioner {
        LOCAL_PATH => {
            "its volumes are directories here, as kind's are, and stay on their node".to_owned()
        }
        other => format!("its volumes are made by {other}, as the cluster's own are"),
    }
}

/// Returns the JSON pointers to the claim specs in an object: that of a claim, those of claim
/// templates, and those of ephemeral volumes.
fn claim_specs(object: &Object) -> Vec<String> {
    if object.kind() == "PersistentVolumeClaim" {
        return vec!["/spec".to_owned()];
    }
    let Some(workload) = Workload::of(object) else { return Vec::new() };

    let templates =
        object.items_at("/spec/volumeClaimTemplates").map(|(at, _)| format!("{at}/spec"));
    let volumes = object.items_at(&format!("{}/volumes", workload.pod_spec()));
    let ephemeral = volumes
        .filter(|(_, volume)| has(volume, "/ephemeral"))
        .map(|(at, _)| format!("{at}/ephemeral/volumeClaimTemplate/spec"));
    templates.chain(ephemeral).collect()
}

/// Changes the claims that no class of this cluster could serve, and returns the classes that the
/// claims need, by name. A claim whose volume is in a file needs none.
fn adapt_claims(draft: &mut StandInDraft<'_>) -> BTreeMap<String, ClassDemand> {
    let mut scan = ClaimScan::new(draft);
    for object in &mut draft.set.objects {
        for spec in claim_specs(object) {
            scan.adapt_claim(object, &spec, draft.surroundings);
        }
    }

    if !scan.empty_class_places.is_empty() {
        draft.add_remark(RemarkKind::Deviation.remark(format!(
            "storageClassName \"\" ({}) asks for a volume that is in no file: the cluster makes \
             one",
            format_places(&scan.empty_class_places)
        )).about("storageClassName"));
    }
    if !scan.multi_node_places.is_empty() {
        let instead = if draft.surroundings.has_disks {
            "network storage stands in for them"
        } else {
            "ReadWriteOnce stands in for it"
        };
        draft.add_note("accessModes", format!(
            "accessModes ({}) ask for volumes on several nodes, which this cluster's own are not: \
             {instead}",
            format_places(&scan.multi_node_places)
        ));
    }
    scan.demands
}

/// The state of [`adapt_claims`] while it goes through the claims.
struct ClaimScan {
    /// The classes of the unbound PersistentVolumes in the files.
    static_classes: BTreeSet<String>,
    /// The class in the files that is marked as the default.
    declared_default: Option<String>,
    demands: BTreeMap<String, ClassDemand>,
    /// Where `storageClassName: ""` was removed.
    empty_class_places: Vec<Place>,
    /// The access modes for several nodes that the cluster's own class cannot serve.
    multi_node_places: Vec<Place>,
}

impl ClaimScan {
    fn new(draft: &StandInDraft<'_>) -> Self {
        // A volume that is bound to its claim already serves no other.
        let static_classes = draft
            .set
            .of_kind("PersistentVolume")
            .filter(|volume| !has(&volume.json, "/spec/claimRef"))
            .map(|volume| text(&volume.json, "/spec/storageClassName").to_owned())
            .collect();
        let declared_default = draft
            .set
            .of_kind("StorageClass")
            .find(|class| class.str_at(IS_DEFAULT_CLASS) == Some("true"))
            .map(|class| class.name().to_owned());

        Self {
            static_classes,
            declared_default,
            demands: BTreeMap::new(),
            empty_class_places: Vec::new(),
            multi_node_places: Vec::new(),
        }
    }

    /// Adapts the claim spec at `spec_pointer`, and records the class that it needs.
    fn adapt_claim(&mut self, object: &mut Object, spec_pointer: &str, cluster: &Surroundings<'_>) {
        let class_field = format!("{spec_pointer}/storageClassName");
        let mut class = object.str_at(&class_field).map(ToOwned::to_owned);
        let has_static_volume = has(&object.json, &format!("{spec_pointer}/volumeName"))
            || class.as_ref().is_some_and(|class| self.static_classes.contains(class));
        if has_static_volume {
            return;
        }

        // `storageClassName: ""` asks for an existing volume, but none in the files fits. Without
        // the field, the default class creates one.
        if class.as_deref() == Some("") {
            self.empty_class_places.push(object.place_of(&class_field));
            pointer::remove(&mut object.json, &class_field);
            class = None;
        }
        let mut class = class.or_else(|| self.declared_default.clone());
        // The field that asks for the class. Messages about the class point to it.
        let mut place = object.place_of(&class_field);

        // A directory on one node cannot be mounted on several nodes.
        let modes_field = format!("{spec_pointer}/accessModes");
        let is_multi_node = is_for_several_nodes(object, spec_pointer);
        if is_multi_node {
            let cluster_default = default_class(cluster);
            let serving_class = match &class {
                Some(name) => live_class(cluster, name),
                None => cluster_default,
            };
            if !cluster.has_disks && cluster_default.is_some_and(is_local_path) {
                // The cluster has only such directories, as kind does, so the claim must do with
                // one node.
                self.multi_node_places.push(object.place_of(&modes_field));
                pointer::set(&mut object.json, &modes_field, json!(["ReadWriteOnce"]));
            } else if serving_class.is_some_and(is_local_path) {
                // The claim moves to another class, because of its access modes.
                place = object.place_of(&modes_field);
                self.multi_node_places.push(place.clone());
                pointer::set(&mut object.json, &class_field, NETWORK_CLASS.into());
                class = Some(NETWORK_CLASS.to_owned());
            }
        }

        if let Some(name) = class {
            let demand = self.demands.entry(name).or_default();
            demand.places.push(place);
            demand.is_multi_node |= is_multi_node;
        }
    }
}

/// Creates the claims that pods name and that are in no file.
fn create_missing_claims(draft: &mut StandInDraft<'_>) {
    for (ObjectKey { namespace, name, .. }, places) in missing_claims(draft) {
        let Some(place) = places.first() else { continue };
        let is_typing_error =
            draft.report_typing_error("PersistentVolumeClaim", &namespace, &name, place);
        if is_typing_error {
            continue;
        }

        let location = format_places(&places);
        draft.add_invention(&object_key("PersistentVolumeClaim", &namespace, &name), format!(
            "PersistentVolumeClaim {namespace}/{name} is in no file ({location}): made for this \
             run with the cluster's own class"
        ));
        let claim = json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": { "name": name, "namespace": namespace },
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "resources": { "requests": { "storage": "1Gi" } },
            },
        });
        draft.add_object(claim, place.clone());
    }
}

/// Returns the claims that pods name and that nothing creates, with the locations that name them.
fn missing_claims(draft: &StandInDraft<'_>) -> BTreeMap<ObjectKey, Vec<Place>> {
    let mut missing: BTreeMap<ObjectKey, Vec<Place>> = BTreeMap::new();
    // A StatefulSet creates claims such as `data-redis-0` itself. These are their namespaces and
    // their names without the ordinal.
    let mut templated: BTreeSet<(String, String)> = BTreeSet::new();

    for workload in draft.set.workloads() {
        let object = workload.object;
        for (_, template) in object.items_at("/spec/volumeClaimTemplates") {
            let stem = format!("{}-{}", text(template, "/metadata/name"), object.name());
            templated.insert((object.namespace().to_owned(), stem));
        }

        for (at, volume) in object.items_at(&format!("{}/volumes", workload.pod_spec())) {
            let name = text(volume, "/persistentVolumeClaim/claimName");
            let claim = object_key("PersistentVolumeClaim", object.namespace(), name);
            if !name.is_empty() && draft.get(&claim).is_none() {
                let place = object.place_of(&format!("{at}/persistentVolumeClaim/claimName"));
                missing.entry(claim).or_default().push(place);
            }
        }
    }

    let is_templated = |claim: &ObjectKey| {
        let Some((stem, _ordinal)) = claim.name.rsplit_once('-') else { return false };
        templated.contains(&(claim.namespace.clone(), stem.to_owned()))
    };
    missing.retain(|claim, _| !is_templated(claim));
    missing
}
