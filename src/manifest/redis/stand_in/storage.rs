//! Storage classes that no file describes or whose provisioner the cluster does not have, and
//! claims that no file holds.

use super::{
    DISK, Draft, LOCAL_PATH, key,
    provisioners::{self, Storage},
    spots,
};
use crate::manifest::{
    Object, Place, Workload,
    object::{
        json::{has, list, text},
        pointer,
    },
};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The class of claims for several nodes at once, where the cluster's own class serves one.
pub(super) const NETWORK: &str = "network-storage";

const DEFAULT: &str = "/metadata/annotations/storageclass.kubernetes.io~1is-default-class";

/// What claims ask of a class.
#[derive(Default)]
struct Asked {
    places: Vec<Place>,
    /// One of them is for several nodes at once.
    shared: bool,
}

/// Makes the claims and classes that are in no file, and gives those in a file a provisioner that
/// the cluster has.
pub(super) fn complete(draft: &mut Draft<'_>) {
    claims_in_no_file(draft);
    let own = draft
        .surroundings
        .classes
        .iter()
        .find(|class| text(class, DEFAULT) == "true")
        .or_else(|| draft.surroundings.classes.first());
    for (name, asked) in asked(draft, own) {
        if draft.surroundings.classes.iter().any(|class| text(class, "/metadata/name") == name)
            && !draft.has("StorageClass", "", &name)
        {
            continue;
        }
        let places = spots(&asked.places);
        let Some(index) = draft.index.get(&key("StorageClass", "", &name)).copied() else {
            if name != NETWORK
                && asked
                    .places
                    .first()
                    .is_some_and(|place| draft.is_typing_error("StorageClass", "", &name, place))
            {
                continue;
            }
            let storage = if asked.shared {
                Storage::Network
            } else {
                provisioners::of_class(&name).unwrap_or(Storage::Node)
            };
            let mut class = json!({ "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": { "name": name } });
            let behaviour = provide(&mut class, storage, draft.surroundings.has_disks, own);
            if name != NETWORK {
                draft.remark(format!("StorageClass {name} is in no file ({places}): {behaviour}"));
            }
            draft.make(class, asked.places.first().cloned().unwrap_or_default());
            continue;
        };
        let class = &mut draft.set.objects[index];
        let provisioner = text(&class.json, "/provisioner").to_owned();
        let is_here = |class: &Value| text(class, "/provisioner") == provisioner;
        if provisioner == DISK || draft.surroundings.classes.iter().any(is_here) {
            continue;
        }
        let known = provisioners::of_provisioner(&provisioner);
        let storage = if asked.shared { Storage::Network } else { known.unwrap_or(Storage::Node) };
        let behaviour = provide(&mut class.json, storage, draft.surroundings.has_disks, own);
        let doubt = if known.is_some() { "this cluster does not have" } else { "is not known" };
        let at = spots([&class.place_of("/provisioner")]);
        draft.remark(format!(
            "StorageClass {name} has the provisioner {provisioner} ({at}), which {doubt}: \
             {behaviour}"
        ));
    }
}

/// Gives a class a provisioner of this cluster, and says how its volumes behave.
fn provide(class: &mut Value, storage: Storage, has_disks: bool, own: Option<&Value>) -> String {
    for field in ["parameters", "mountOptions", "allowedTopologies"] {
        pointer::remove(class, &format!("/{field}"));
    }
    class["volumeBindingMode"] = "WaitForFirstConsumer".into();
    if storage == Storage::Node || !has_disks {
        let provisioner = own.map_or(LOCAL_PATH, |own| text(own, "/provisioner"));
        class["provisioner"] = provisioner.into();
        if let Some(parameters) =
            own.and_then(|own| own.get("parameters")).filter(|parameters| !parameters.is_null())
        {
            class["parameters"] = parameters.clone();
        }
        return match provisioner {
            LOCAL_PATH => {
                "its volumes are directories here, as kind's are, and stay on their node".to_owned()
            }
            other => format!("its volumes are made by {other}, as the cluster's own are"),
        };
    }
    class["provisioner"] = DISK.into();
    class["parameters"] = json!({ "shared": "true" });
    if class["allowVolumeExpansion"] == true {
        class["parameters"]["resizer"] = "true".into();
    }
    if storage == Storage::Network {
        class["parameters"]["mode"] = "0777".into();
        return "its volumes behave as network storage does, and serve pods on any node".to_owned();
    }
    "its volumes behave as a cloud's disks do: they belong to root and follow their pod to any node"
        .to_owned()
}

/// The specifications of claims in an object: its own, its templates', those of volumes that live
/// with their pod.
fn specs(object: &Object) -> Vec<String> {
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

/// The classes that claims need, but for those whose volumes are in a file. Claims that no class of
/// this cluster could serve are changed.
fn asked(draft: &mut Draft<'_>, own: Option<&Value>) -> BTreeMap<String, Asked> {
    // A volume that is bound to its claim already serves no other.
    let free =
        draft.set.of_kind("PersistentVolume").filter(|volume| !has(&volume.json, "/spec/claimRef"));
    let by_hand: BTreeSet<String> =
        free.map(|volume| text(&volume.json, "/spec/storageClassName").to_owned()).collect();
    let marked = draft
        .set
        .of_kind("StorageClass")
        .find(|class| class.str_at(DEFAULT) == Some("true"))
        .map(|class| class.name().to_owned());
    let is_local = |class: &Value| text(class, "/provisioner") == LOCAL_PATH;
    let mut asked: BTreeMap<String, Asked> = BTreeMap::new();
    let mut unmade = Vec::new();
    let mut narrowed = Vec::new();
    for object in &mut draft.set.objects {
        for spec in specs(object) {
            let field = format!("{spec}/storageClassName");
            let mut class = object.str_at(&field).map(ToOwned::to_owned);
            if has(&object.json, &format!("{spec}/volumeName"))
                || class.as_ref().is_some_and(|class| by_hand.contains(class))
            {
                continue;
            }
            if class.as_deref() == Some("") {
                unmade.push(object.place_of(&field));
                pointer::remove(&mut object.json, &field);
                class = None;
            }
            let modes = format!("{spec}/accessModes");
            let shared = list(&object.json, &modes)
                .iter()
                .any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany");
            let mut name = class.or_else(|| marked.clone());
            let live = name.as_ref().map_or(own, |name| {
                draft
                    .surroundings
                    .classes
                    .iter()
                    .find(|class| text(class, "/metadata/name") == name)
            });
            let mut place = object.place_of(&field);
            if shared && !draft.surroundings.has_disks && own.is_some_and(is_local) {
                narrowed.push(object.place_of(&modes));
                pointer::set(&mut object.json, &modes, json!(["ReadWriteOnce"]));
            } else if shared && live.is_some_and(is_local) {
                place = object.place_of(&modes);
                narrowed.push(place.clone());
                pointer::set(&mut object.json, &field, NETWORK.into());
                name = Some(NETWORK.to_owned());
            }
            if let Some(name) = name {
                let entry = asked.entry(name).or_default();
                entry.places.push(place);
                entry.shared |= shared;
            }
        }
    }
    if !unmade.is_empty() {
        draft.remark(format!(
            "storageClassName \"\" ({}) asks for a volume that is in no file: the cluster makes \
             one",
            spots(&unmade)
        ));
    }
    if !narrowed.is_empty() {
        let instead = if draft.surroundings.has_disks {
            "network storage stands in for them"
        } else {
            "ReadWriteOnce stands in for it"
        };
        draft.remark(format!(
            "accessModes ({}) ask for volumes on several nodes, which this cluster's own are not: \
             {instead}",
            spots(&narrowed)
        ));
    }
    asked
}

/// Makes the claims that pods name and that no file holds.
fn claims_in_no_file(draft: &mut Draft<'_>) {
    let mut missing: BTreeMap<(String, String), Vec<Place>> = BTreeMap::new();
    // A StatefulSet makes `data-redis-0` itself.
    let mut made: BTreeSet<(String, String)> = BTreeSet::new();
    for workload in draft.set.workloads() {
        let object = workload.object;
        for (_, template) in object.items_at("/spec/volumeClaimTemplates") {
            made.insert((
                object.namespace().to_owned(),
                format!("{}-{}", text(template, "/metadata/name"), object.name()),
            ));
        }
        for (at, volume) in object.items_at(&format!("{}/volumes", workload.pod_spec())) {
            let name = text(volume, "/persistentVolumeClaim/claimName");
            if !name.is_empty() && !draft.has("PersistentVolumeClaim", object.namespace(), name) {
                let place = object.place_of(&format!("{at}/persistentVolumeClaim/claimName"));
                missing
                    .entry((object.namespace().to_owned(), name.to_owned()))
                    .or_default()
                    .push(place);
            }
        }
    }
    for ((namespace, name), places) in missing {
        let is_made = name
            .rsplit_once('-')
            .is_some_and(|(set, _)| made.contains(&(namespace.clone(), set.to_owned())));
        let Some(place) = places.first().filter(|_| !is_made) else { continue };
        if draft.is_typing_error("PersistentVolumeClaim", &namespace, &name, place) {
            continue;
        }
        let at = spots(&places);
        draft.remark(format!(
            "PersistentVolumeClaim {namespace}/{name} is in no file ({at}): made for this run \
             with the cluster's own class"
        ));
        let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
        let metadata = json!({ "name": name, "namespace": namespace });
        draft.make(json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec }), place.clone());
    }
}
