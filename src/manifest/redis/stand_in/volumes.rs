//! Volumes that files describe and that lie elsewhere: a cloud's disk, an NFS export, a directory
//! that a node must have.

use super::{DISK, Draft, provisioners, provisioners::Storage, spots, storage::NETWORK};
use crate::manifest::{
    Object, Place, Workload,
    object::{
        json::{has, text},
        pointer,
    },
};
use serde_json::{Value, json};

/// Sources of a pod's volumes that are shares of another machine.
const SHARES: &[&str] = &["nfs", "azureFile", "cephfs", "glusterfs"];

/// Puts an empty volume in the place of each that lies elsewhere.
pub(super) fn replace(draft: &mut Draft<'_>) {
    let mut gone = Vec::new();
    let mut remarks = Vec::new();
    for (index, object) in draft
        .set
        .objects
        .iter_mut()
        .enumerate()
        .filter(|(_, object)| object.kind() == "PersistentVolume")
    {
        let place = object.place.clone();
        let (key, at) = (object.key(), spots([&place]));
        if let Some(path) = object.str_at("/spec/local/path").map(ToOwned::to_owned) {
            remarks.push(format!(
                "{key} ({at}) needs the directory {path} on its node: it was made for this run"
            ));
            if !draft.surroundings.has_disks {
                pointer::remove(&mut object.json, "/spec/local");
                pointer::set(
                    &mut object.json,
                    "/spec/hostPath",
                    json!({ "path": path, "type": "DirectoryOrCreate" }),
                );
            }
        } else if let Some(source) = outside(object) {
            remarks.push(format!(
                "{key} ({at}) lies outside this cluster ({source}): an empty volume stands in for \
                 it"
            ));
            if draft.surroundings.has_disks {
                let mode = if is_network(object, &source) { "0777" } else { "0755" };
                pointer::remove(&mut object.json, &format!("/spec/{source}"));
                let disk = json!({ "driver": DISK, "volumeHandle": key.name, "fsType": "ext4", "volumeAttributes": { "mode": mode } });
                pointer::set(&mut object.json, "/spec/csi", disk);
                pointer::remove(&mut object.json, "/spec/nodeAffinity");
            } else {
                // Its claim gets a new volume of the cluster's own.
                gone.push(index);
            }
        }
    }
    let mut index = 0..;
    draft
        .set
        .objects
        .retain(|_| index.next().is_none_or(|index| gone.binary_search(&index).is_err()));
    draft.reindex();
    draft.remarks.append(&mut remarks);
    shares(draft);
}

/// The field of a source that this cluster does not have.
fn outside(volume: &Object) -> Option<String> {
    let fields = volume.at("/spec")?.as_object()?;
    // `hostPath` and `local` lie on the cluster's own nodes.
    let is_source = |name: &str| {
        ["csi", "flexVolume", "iscsi", "fc", "rbd", "cinder"].contains(&name)
            || SHARES.contains(&name)
            || ["Disk", "Store", "Volume"].iter().any(|end| name.ends_with(end))
    };
    let (name, source) =
        fields.iter().find(|(name, source)| source.is_object() && is_source(name))?;
    (source["driver"] != DISK).then(|| name.clone())
}

fn is_network(volume: &Object, source: &str) -> bool {
    let driver = text(&volume.json, "/spec/csi/driver");
    SHARES.contains(&source) || provisioners::of_provisioner(driver) == Some(Storage::Network)
}

/// A share that a pod mounts by itself becomes a claim: that works on each cluster, and all that
/// name it still see the same files.
fn shares(draft: &mut Draft<'_>) {
    let mut claims: Vec<(String, String, String, Place)> = Vec::new();
    for object in &mut draft.set.objects {
        let Some(volumes) =
            Workload::of(object).map(|workload| format!("{}/volumes", workload.pod_spec()))
        else {
            continue;
        };
        let namespace = object.namespace().to_owned();
        let found: Vec<(String, &str, String)> = object
            .items_at(&volumes)
            .filter_map(|(at, volume)| {
                let kind = SHARES.iter().find(|kind| has(volume, &format!("/{kind}")))?;
                Some((at, *kind, address(&volume[*kind])))
            })
            .collect();
        for (at, kind, address) in found {
            let place = object.place_of(&format!("{at}/{kind}"));
            let known = claims
                .iter()
                .find(|(_, of, there, _)| *of == namespace && *there == address)
                .map(|(name, ..)| name.clone());
            let name =
                known.unwrap_or_else(|| format!("{kind}-{}", claims.len() + 1).to_lowercase());
            pointer::remove(&mut object.json, &format!("{at}/{kind}"));
            pointer::set(
                &mut object.json,
                &format!("{at}/persistentVolumeClaim"),
                json!({ "claimName": name }),
            );
            object.places.insert(format!("{at}/persistentVolumeClaim"), place.clone());
            claims.push((name, namespace.clone(), address, place));
        }
    }
    for (name, namespace, address, place) in claims {
        if draft.has("PersistentVolumeClaim", &namespace, &name) {
            continue;
        }
        draft.remark(format!(
            "The share {address} ({}) lies outside this cluster: an empty volume stands in for it",
            spots([&place])
        ));
        let spec = json!({ "accessModes": ["ReadWriteMany"], "storageClassName": NETWORK, "resources": { "requests": { "storage": "1Gi" } } });
        let metadata = json!({ "name": name, "namespace": namespace });
        draft.make(json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec }), place);
    }
}

/// What distinguishes one share from another: `nas.example.com:/exports/redis`.
fn address(source: &Value) -> String {
    let parts: Vec<&str> = ["server", "endpoints", "shareName", "path"]
        .iter()
        .filter_map(|field| source[*field].as_str())
        .collect();
    parts.join(":")
}
