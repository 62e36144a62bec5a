//! Replaces the volumes whose data is outside this cluster with empty ones: cloud disks, NFS
//! exports, and directories that must exist on a node.

use super::{
    DISK, StandInDraft, format_places, provisioners, provisioners::StorageBehavior,
    storage::NETWORK_CLASS,
};
use crate::{
    Object, Place, Workload,
    object::{
        json::{has, text},
        pointer,
    },
};
use serde_json::{Value, json};

/// The volume sources that are file shares of another machine.
const SHARE_SOURCES: &[&str] = &["nfs", "azureFile", "cephfs", "glusterfs"];

/// Replaces each external PersistentVolume, and each share that a pod mounts directly.
pub(super) fn replace_external_volumes(draft: &mut StandInDraft<'_>) {
    // The objects are taken out and put back one by one, because some volumes are left out.
    for object in std::mem::take(&mut draft.set.objects) {
        if object.kind() != "PersistentVolume" {
            draft.set.objects.push(object);
        } else if let Some(volume) = adapt_persistent_volume(draft, object) {
            draft.set.objects.push(volume);
        }
    }
    draft.reindex();

    replace_shares(draft);
}

/// Returns the volume in a form that works on this cluster. Returns `None` if it must be left out,
/// so that its claim gets a new volume from the cluster's own class.
fn adapt_persistent_volume(draft: &mut StandInDraft<'_>, mut volume: Object) -> Option<Object> {
    // Only the local target has the `DISK` provisioner, whose volumes behave like cloud disks.
    let has_disks = draft.surroundings.has_disks;
    let key = volume.key();
    let location = format_places([&volume.place]);

    if let Some(path) = volume.str_at("/spec/local/path").map(ToOwned::to_owned) {
        draft.add_note(key.to_string(), format!(
            "{key} ({location}) needs the directory {path} on its node: it was made for this run"
        ));
        // The directory of a `local` volume must exist already. With `hostPath`, the kubelet
        // creates it.
        if !has_disks {
            let host_path = json!({ "path": path, "type": "DirectoryOrCreate" });
            pointer::remove(&mut volume.json, "/spec/local");
            pointer::set(&mut volume.json, "/spec/hostPath", host_path);
        }
    } else if let Some(source) = external_source(&volume) {
        draft.add_note(key.to_string(), format!(
            "{key} ({location}) lies outside this cluster ({source}): an empty volume stands in \
             for it"
        ));
        if !has_disks {
            return None;
        }

        // Any user may write to network storage, but only root to a new cloud disk.
        let mode = if is_network_storage(&volume, &source) { "0777" } else { "0755" };
        let disk = json!({
            "driver": DISK,
            "volumeHandle": key.name,
            "fsType": "ext4",
            "volumeAttributes": { "mode": mode },
        });
        pointer::remove(&mut volume.json, &format!("/spec/{source}"));
        pointer::set(&mut volume.json, "/spec/csi", disk);
        pointer::remove(&mut volume.json, "/spec/nodeAffinity");
    }
    Some(volume)
}

/// Returns the field in the spec of a PersistentVolume that names a source outside this cluster.
fn external_source(volume: &Object) -> Option<String> {
    let fields = volume.at("/spec")?.as_object()?;
    let (name, source) =
        fields.iter().find(|(name, source)| source.is_object() && is_external_field(name))?;

    let is_already_replaced = source["driver"] == DISK;
    if is_already_replaced { None } else { Some(name.clone()) }
}

/// Whether a field is a volume source other than `hostPath` and `local`, which are on the cluster's
/// own nodes. The endings cover names such as `gcePersistentDisk` and `awsElasticBlockStore`.
fn is_external_field(name: &str) -> bool {
    ["csi", "flexVolume", "iscsi", "fc", "rbd", "cinder"].contains(&name)
        || SHARE_SOURCES.contains(&name)
        || ["Disk", "Store", "Volume"].iter().any(|ending| name.ends_with(ending))
}

fn is_network_storage(volume: &Object, source: &str) -> bool {
    let driver = text(&volume.json, "/spec/csi/driver");
    SHARE_SOURCES.contains(&source)
        || provisioners::storage_by_provisioner(driver) == Some(StorageBehavior::Network)
}

/// A volume of a pod that mounts a share directly.
struct ShareVolume {
    /// The JSON pointer to the volume.
    pointer: String,
    /// One of [`SHARE_SOURCES`].
    kind: &'static str,
    address: String,
}

/// The claim that stands in for a share.
struct ShareClaim {
    name: String,
    namespace: String,
    address: String,
    place: Place,
}

/// Replaces each share that a pod mounts directly with a claim. That works on every cluster, and
/// the pods of a namespace that name the same share still see the same files.
fn replace_shares(draft: &mut StandInDraft<'_>) {
    let mut claims: Vec<ShareClaim> = Vec::new();
    for object in &mut draft.set.objects {
        for ShareVolume { pointer: at, kind, address } in share_volumes(object) {
            let namespace = object.namespace().to_owned();
            let earlier = claims
                .iter()
                .find(|claim| claim.namespace == namespace && claim.address == address);
            let name = match earlier {
                Some(claim) => claim.name.clone(),
                None => format!("{kind}-{}", claims.len() + 1).to_lowercase(),
            };

            let share_field = format!("{at}/{kind}");
            let claim_field = format!("{at}/persistentVolumeClaim");
            let place = object.place_of(&share_field);
            pointer::remove(&mut object.json, &share_field);
            pointer::set(&mut object.json, &claim_field, json!({ "claimName": name }));
            object.places.insert(claim_field, place.clone());
            claims.push(ShareClaim { name, namespace, address, place });
        }
    }

    // The list has an entry for each mount, so a claim that pods share occurs several times.
    for claim in claims {
        if !draft.has("PersistentVolumeClaim", &claim.namespace, &claim.name) {
            create_claim(draft, claim);
        }
    }
}

fn share_volumes(object: &Object) -> Vec<ShareVolume> {
    let Some(workload) = Workload::of(object) else { return Vec::new() };

    let mut shares = Vec::new();
    for (at, volume) in object.items_at(&format!("{}/volumes", workload.pod_spec())) {
        if let Some(&kind) = SHARE_SOURCES.iter().find(|kind| has(volume, &format!("/{kind}"))) {
            shares.push(ShareVolume { pointer: at, kind, address: share_address(&volume[kind]) });
        }
    }
    shares
}

/// Returns the text that identifies a share, such as `nas.example.com:/exports/redis`.
fn share_address(source: &Value) -> String {
    let parts: Vec<&str> = ["server", "endpoints", "shareName", "path"]
        .iter()
        .filter_map(|field| source[*field].as_str())
        .collect();
    parts.join(":")
}

fn create_claim(draft: &mut StandInDraft<'_>, claim: ShareClaim) {
    let ShareClaim { name, namespace, address, place } = claim;
    draft.add_note(
        format!("share {address}"),
        format!(
            "The share {address} ({}) lies outside this cluster: an empty volume stands in for it",
            format_places([&place])
        ),
    );

    let manifest = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": name, "namespace": namespace },
        "spec": {
            "accessModes": ["ReadWriteMany"],
            "storageClassName": NETWORK_CLASS,
            "resources": { "requests": { "storage": "1Gi" } },
        },
    });
    draft.add_object(manifest, place);
}
