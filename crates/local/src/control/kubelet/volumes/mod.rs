//! A pod's volumes as directories of this machine: made, filled, owned as the pod's security
//! context asks.
//!
//! [`plan_volumes`] plans the volumes from the objects in the store, [`create_volumes`] creates
//! them on disk, and [`mounts`] maps them into a container. The module `storage` keeps the
//! directories of all volumes, and finds each by a relative name. `DISK` is the driver of volumes
//! that behave like cloud disks.

pub(super) mod bound;
mod content;
pub(super) mod nested;

use super::super::{
    super::runtime::{Mount, storage},
    json::{has, key_of, list, text},
    options::DISK,
    pods,
    store::ClusterStore,
};
use content::VolumeFile;
pub(super) use content::write as renew;
use redis_conformance_manifest::{expand_within_budget, guard::Guard};
use serde_json::Value;
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fs::{self, Permissions},
    io,
    os::unix::fs::{MetadataExt, PermissionsExt, chown},
    path::{Component, Path, PathBuf},
};

/// The mode of a directory that only its owner can write to.
const OWNER_WRITABLE: u32 = 0o755;
/// The mode of a directory that every user can write to.
const WORLD_WRITABLE: u32 = 0o777;

/// A volume that has been created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PreparedVolume {
    /// The volume's directory on this machine.
    pub(super) path: PathBuf,
    /// Whether every mount of the volume is read-only.
    pub(super) read_only: bool,
}

/// The kind of directory that a volume needs. It is derived from the store alone, and
/// [`create_volumes`] creates it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum VolumePlan {
    /// Read-only files from the API, which are replaced as a whole.
    Files { files: Vec<VolumeFile> },
    /// An emptyDir. `memory` is set for `medium: Memory`.
    Empty { memory: bool },
    /// A directory of a node or a disk, which outlives the pod.
    Persistent {
        /// The directory's name for the `storage` module.
        name: String,
        /// The mode that the directory gets if it has to be created.
        mode: u32,
        /// Whether the pod's `fsGroup` is applied to the directory.
        takes_fs_group: bool,
        read_only: bool,
        /// Whether it stands for a file system of its own, which has a `lost+found`.
        is_ext4: bool,
    },
}

/// Plans the pod's volumes, by name. The error is a pair: the name of a volume, and the kubelet's
/// reason to wait for it.
pub(super) fn plan_volumes(
    store: &ClusterStore,
    cluster_name: &str,
    pod: &Value,
) -> Result<BTreeMap<String, VolumePlan>, (String, String)> {
    let mut plans = BTreeMap::new();
    for volume in list(pod, "/spec/volumes") {
        let name = text(volume, "/name").to_owned();
        let plan = plan_volume(store, cluster_name, pod, volume)
            .map_err(|reason| (name.clone(), reason))?;
        plans.insert(name, plan);
    }
    Ok(plans)
}

fn plan_volume(
    store: &ClusterStore,
    cluster_name: &str,
    pod: &Value,
    volume: &Value,
) -> Result<VolumePlan, String> {
    let api_sources = ["/configMap", "/secret", "/downwardAPI", "/projected"];
    if api_sources.into_iter().any(|pointer| has(volume, pointer)) {
        return Ok(VolumePlan::Files { files: content::volume_files(store, pod, volume)? });
    }

    if has(volume, "/hostPath") {
        return plan_host_path(cluster_name, text(pod, "/spec/nodeName"), volume);
    }

    match pods::claim_name(pod, volume) {
        Some(claim_name) => plan_claim(store, cluster_name, pod, volume, &claim_name),
        None => Ok(VolumePlan::Empty { memory: volume["emptyDir"]["medium"] == "Memory" }),
    }
}

fn plan_host_path(cluster_name: &str, node: &str, volume: &Value) -> Result<VolumePlan, String> {
    let path = text(volume, "/hostPath/path");
    let path_type = text(volume, "/hostPath/type");
    // A node here has only directories, so a type such as `File` or `Socket` always fails.
    if !matches!(path_type, "" | "Directory" | "DirectoryOrCreate") {
        let expected = path_type.trim_end_matches("OrCreate").to_lowercase();
        return Err(format!("hostPath type check failed: {path} is not a {expected}"));
    }

    Ok(VolumePlan::Persistent {
        name: node_directory(cluster_name, node, path),
        mode: OWNER_WRITABLE,
        takes_fs_group: false,
        read_only: false,
        is_ext4: false,
    })
}

/// Plans a volume that is backed by a PersistentVolumeClaim.
fn plan_claim(
    store: &ClusterStore,
    cluster_name: &str,
    pod: &Value,
    volume: &Value,
    claim_name: &str,
) -> Result<VolumePlan, String> {
    let key = key_of("PersistentVolumeClaim", text(pod, "/metadata/namespace"), claim_name);
    let Some(claim) = store.get(&key) else {
        return Err(format!("persistentvolumeclaim {claim_name:?} not found"));
    };
    if claim["status"]["phase"] != "Bound" {
        return Err(format!("PVC {}/{} is not bound", key.namespace, key.name));
    }

    let volume_name = text(&claim, "/spec/volumeName");
    let Some(persistent_volume) = store.get(&key_of("PersistentVolume", "", volume_name)) else {
        return Err(format!("persistentvolume {volume_name:?} not found"));
    };
    if let Some(holder) = attached_elsewhere(store, pod, &persistent_volume) {
        let name = text(&persistent_volume, "/metadata/name");
        return Err(format!(
            "Multi-Attach error for volume {name:?} Volume is already used by pod(s) {holder}"
        ));
    }

    let read_only = volume["persistentVolumeClaim"]["readOnly"] == true;
    plan_persistent_volume(cluster_name, text(pod, "/spec/nodeName"), &persistent_volume, read_only)
}

/// Returns the name of a pod on another node that holds the PersistentVolume, if the volume is a
/// disk that serves one node at a time.
fn attached_elsewhere(
    store: &ClusterStore,
    pod: &Value,
    persistent_volume: &Value,
) -> Option<String> {
    let serves_many_nodes = list(persistent_volume, "/spec/accessModes")
        .iter()
        .any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany");
    if text(persistent_volume, "/spec/csi/driver") != DISK || serves_many_nodes {
        return None;
    }

    let namespace = text(persistent_volume, "/spec/claimRef/namespace");
    let claim = text(persistent_volume, "/spec/claimRef/name");
    let candidates = store.list("Pod", Some(namespace));
    let holder = candidates.iter().find(|other| holds_claim_against(other, claim, pod))?;
    Some(text(holder, "/metadata/name").to_owned())
}

/// Whether `other` uses the claim on a different node than `pod`, and takes precedence over it.
fn holds_claim_against(other: &Value, claim: &str, pod: &Value) -> bool {
    let node = text(other, "/spec/nodeName");
    let is_on_another_node = !node.is_empty() && node != text(pod, "/spec/nodeName");
    let uses_claim = !pods::is_finished(other) && claim_names(other).any(|name| name == claim);
    // Of two pods that have not started yet, the older one gets the disk.
    let has_precedence =
        other["status"]["phase"] == "Running" || creation_order(other) < creation_order(pod);
    is_on_another_node && uses_claim && has_precedence
}

/// Returns a key that sorts older pods first. The UID breaks ties.
fn creation_order(pod: &Value) -> (&str, &str) {
    (text(pod, "/metadata/creationTimestamp"), text(pod, "/metadata/uid"))
}

/// Returns the `claimName` of each volume of the pod. It is empty for other kinds of volume.
fn claim_names(pod: &Value) -> impl Iterator<Item = &str> {
    list(pod, "/spec/volumes").iter().map(|volume| text(volume, "/persistentVolumeClaim/claimName"))
}

/// Whether a terminating pod on the same node still uses one of this pod's claims.
pub(super) fn shares_claim_with_terminating_pod(store: &ClusterStore, pod: &Value) -> bool {
    let claims: Vec<&str> = claim_names(pod).filter(|name| !name.is_empty()).collect();
    if claims.is_empty() {
        return false;
    }

    let node = text(pod, "/spec/nodeName");
    for other in store.list("Pod", Some(text(pod, "/metadata/namespace"))) {
        let is_ending = pods::is_terminating(&other) && !pods::is_finished(&other);
        let is_neighbour = text(&other, "/spec/nodeName") == node
            && other["metadata"]["uid"] != pod["metadata"]["uid"];
        if is_ending && is_neighbour && claim_names(&other).any(|name| claims.contains(&name)) {
            return true;
        }
    }
    false
}

fn plan_persistent_volume(
    cluster_name: &str,
    node: &str,
    persistent_volume: &Value,
    read_only: bool,
) -> Result<VolumePlan, String> {
    let spec = &persistent_volume["spec"];
    if text(spec, "/csi/driver") == DISK {
        let octal_mode = text(spec, "/csi/volumeAttributes/mode");
        let mode = u32::from_str_radix(octal_mode, 8).unwrap_or(OWNER_WRITABLE);
        return Ok(VolumePlan::Persistent {
            name: format!("{cluster_name}/disks/{}", text(spec, "/csi/volumeHandle")),
            mode,
            takes_fs_group: true,
            read_only,
            // The mode tells the two kinds of disk apart. One that every user can write to stands
            // for network storage, which has no `lost+found`.
            is_ext4: mode != WORLD_WRITABLE,
        });
    }

    let is_host_path = !spec["hostPath"].is_null();
    let source = if is_host_path { &spec["hostPath"] } else { &spec["local"] };
    if source.is_null() {
        let name = text(persistent_volume, "/metadata/name");
        return Err(format!("the source of the volume {name:?} cannot be mounted here"));
    }

    // A provisioner creates the directory along with the volume, writable by every user.
    let is_provisioned =
        has(persistent_volume, "/metadata/annotations/pv.kubernetes.io~1provisioned-by");
    Ok(VolumePlan::Persistent {
        name: node_directory(cluster_name, node, text(source, "/path")),
        mode: if is_provisioned { WORLD_WRITABLE } else { OWNER_WRITABLE },
        // Kubernetes applies `fsGroup` to a `local` volume, but not to a `hostPath`.
        takes_fs_group: !is_host_path,
        read_only,
        is_ext4: false,
    })
}

/// Returns the storage name for a path on a node. Each node has a directory of its own here, and
/// `..` is dropped so that the path cannot leave it.
fn node_directory(cluster_name: &str, node: &str, path: &str) -> String {
    let components =
        Path::new(path).components().filter(|component| matches!(component, Component::Normal(_)));
    let mut directory = PathBuf::from(format!("{cluster_name}/nodes/{node}"));
    directory.extend(components);
    directory.to_string_lossy().into_owned()
}

/// Creates the planned volumes. Blocks on the disk.
///
/// If `resizable` is set, writable volumes are created in memory, where they can be resized.
pub(super) fn create_volumes(
    plans: &BTreeMap<String, VolumePlan>,
    pod_directory: &str,
    fs_group: Option<u32>,
    resizable: bool,
) -> io::Result<BTreeMap<String, PreparedVolume>> {
    let mut volumes = BTreeMap::new();
    for (name, plan) in plans {
        let volume = match plan {
            VolumePlan::Files { files } => {
                let path = storage::directory(&format!("{pod_directory}/{name}"), OWNER_WRITABLE)?;
                content::write(&path, files, fs_group)?;
                PreparedVolume { path, read_only: true }
            }
            VolumePlan::Empty { memory } => {
                let medium = if *memory { "memory" } else { "disk" };
                let directory = format!("{pod_directory}/{medium}/{name}");
                let path = writable_directory(&directory, WORLD_WRITABLE, resizable)?;
                apply_fs_group(&path, fs_group)?;
                PreparedVolume { path, read_only: false }
            }
            VolumePlan::Persistent {
                name: directory,
                mode,
                takes_fs_group,
                read_only,
                is_ext4,
            } => {
                let path = writable_directory(directory, *mode, resizable)?;
                if *is_ext4 {
                    storage::directory(&format!("{directory}/lost+found"), 0o700)?;
                }
                if *takes_fs_group {
                    apply_fs_group(&path, fs_group)?;
                }
                PreparedVolume { path, read_only: *read_only }
            }
        };
        volumes.insert(name.clone(), volume);
    }
    Ok(volumes)
}

fn writable_directory(name: &str, mode: u32, resizable: bool) -> io::Result<PathBuf> {
    let size_limit = None;
    if resizable { storage::memory(name, mode, size_limit) } else { storage::directory(name, mode) }
}

fn apply_fs_group(path: &Path, fs_group: Option<u32>) -> io::Result<()> {
    match fs_group {
        Some(group) => storage::give_to_group(path, group),
        None => Ok(()),
    }
}

/// Returns the container's mounts, sorted by depth. `lookup_variable` finds an environment variable
/// for `subPathExpr`. Blocks on the disk if a `subPath` has to be created.
pub(super) fn mounts(
    container: &Value,
    volumes: &BTreeMap<String, PreparedVolume>,
    lookup_variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Vec<Mount>, String> {
    let mut mounts = Vec::new();
    for mount in list(container, "/volumeMounts") {
        let name = text(mount, "/name");
        let volume = volumes.get(name).ok_or_else(|| format!("volume {name:?} is not mounted"))?;

        let sub_path = match text(mount, "/subPathExpr") {
            "" => text(mount, "/subPath").to_owned(),
            expression => expand_sub_path(expression, lookup_variable)?,
        };
        let source = if sub_path.is_empty() {
            volume.path.clone()
        } else {
            prepare_sub_path(volume, &sub_path)?
        };

        mounts.push(Mount {
            source,
            target: PathBuf::from(text(mount, "/mountPath")),
            read_only: volume.read_only || mount["readOnly"] == true,
        });
    }

    // `/data` must be mounted before `/data/logs`, or it would hide it.
    mounts.sort_by_key(|mount| mount.target.components().count());
    Ok(mounts)
}

/// Expands a `subPathExpr`. Unlike in a command, a variable that is unset or empty is an error.
fn expand_sub_path(
    expression: &str,
    lookup_variable: &dyn Fn(&str) -> Option<String>,
) -> Result<String, String> {
    let missing = RefCell::new(BTreeSet::new());
    let lookup = |name: &str| {
        let value = lookup_variable(name).filter(|value| !value.is_empty());
        if value.is_none() {
            missing.borrow_mut().insert(name.to_owned());
        }
        value
    };
    let sub_path = expand_within_budget(&Guard::default(), expression, &lookup)
        .map_err(|refusal| format!("`subPathExpr` {refusal}"))?;

    let missing_names: Vec<String> = missing.into_inner().into_iter().collect();
    if !missing_names.is_empty() {
        return Err(format!("missing value for {}", missing_names.join(", ")));
    }
    Ok(sub_path)
}

/// Resolves a `subPath`, which must stay inside the volume. A missing one is created as a
/// directory.
fn prepare_sub_path(volume: &PreparedVolume, sub_path: &str) -> Result<PathBuf, String> {
    let relative = Path::new(sub_path);
    let only_descends = relative
        .components()
        .all(|component| matches!(component, Component::Normal(_) | Component::CurDir));
    if !only_descends {
        return Err(format!(
            "failed to prepare subPath for volumeMount: {sub_path:?} must not contain '..'"
        ));
    }

    let describe = |error: io::Error| {
        format!("failed to prepare subPath for volumeMount {sub_path:?}: {error}")
    };
    let path = volume.path.join(relative);
    let resolved = match fs::canonicalize(&path) {
        Ok(resolved) => resolved,
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            create_sub_directory(&volume.path, &path).map_err(describe)?;
            return Ok(path);
        }
        Err(error) => return Err(describe(error)),
    };

    // A symlink in the volume may lead anywhere on this machine.
    let volume_root = fs::canonicalize(&volume.path).map_err(describe)?;
    if !resolved.starts_with(volume_root) {
        return Err(format!(
            "failed to prepare subPath for volumeMount: {sub_path:?} leads out of the volume"
        ));
    }
    Ok(resolved)
}

/// Creates a directory with the mode and the group of the volume's root.
fn create_sub_directory(volume_root: &Path, path: &Path) -> io::Result<()> {
    let root = fs::metadata(volume_root)?;
    fs::create_dir_all(path)?;
    fs::set_permissions(path, Permissions::from_mode(root.permissions().mode() & 0o7777))?;
    chown(path, None, Some(root.gid()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[test]
    fn a_path_of_a_node_stays_on_that_node() {
        assert_eq!(node_directory("c", "node-1", "/mnt/../../data"), "c/nodes/node-1/mnt/data");
    }

    #[test]
    fn a_claim_that_is_not_bound_holds_the_pod_up() {
        let store = ClusterStore::new();
        store
            .create(json!({ "kind": "PersistentVolumeClaim", "metadata": { "namespace": "n", "name": "data" }, "status": { "phase": "Pending" } }))
            .expect("new");
        let pod = json!({ "metadata": { "namespace": "n", "name": "p" }, "spec": { "volumes": [{ "name": "v", "persistentVolumeClaim": { "claimName": "data" } }] } });
        assert_eq!(
            plan_volumes(&store, "c", &pod),
            Err(("v".into(), "PVC n/data is not bound".into()))
        );
    }

    #[rstest]
    #[case("ReadWriteOnce", "node-2", Some("old"))]
    #[case("ReadWriteOnce", "node-1", None)]
    #[case("ReadWriteMany", "node-2", None)]
    fn a_disk_serves_one_node_at_a_time(
        #[case] mode: &str,
        #[case] node: &str,
        #[case] holder: Option<&str>,
    ) {
        let store = ClusterStore::new();
        let pod = |name: &str, node: &str| {
            json!({ "kind": "Pod", "metadata": { "namespace": "n", "name": name }, "status": { "phase": "Running" },
                "spec": { "nodeName": node, "volumes": [{ "name": "v", "persistentVolumeClaim": { "claimName": "data" } }] } })
        };
        store.create(pod("old", "node-1")).expect("new");
        let volume = json!({ "spec": { "csi": { "driver": DISK }, "accessModes": [mode], "claimRef": { "namespace": "n", "name": "data" } } });
        assert_eq!(attached_elsewhere(&store, &pod("new", node), &volume).as_deref(), holder);
    }

    /// As `ExpandContainerVolumeMounts` of the kubelet has it.
    #[rstest]
    #[case("$(POD)", Ok(1))]
    #[case("$(POD)/$(NONE)", Err("missing value for NONE"))]
    #[case("$(EMPTY)", Err("missing value for EMPTY"))]
    fn a_path_with_an_unknown_variable_is_refused(
        #[case] expression: &str,
        #[case] expected: Result<usize, &str>,
    ) {
        let directory = tempfile::tempdir().expect("a folder");
        let volumes = BTreeMap::from([(
            "v".to_owned(),
            PreparedVolume { path: directory.path().to_owned(), read_only: false },
        )]);
        let container = json!({ "volumeMounts": [{ "name": "v", "mountPath": "/data", "subPathExpr": expression }] });
        let known = |name: &str| match name {
            "POD" => Some("redis-0".to_owned()),
            "EMPTY" => Some(String::new()),
            _ => None,
        };
        assert_eq!(
            mounts(&container, &volumes, &known).map(|mounts| mounts.len()),
            expected.map_err(str::to_owned)
        );
    }

    #[test]
    fn a_sub_path_is_made_and_stays_in_its_volume() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let volume = PreparedVolume { path: directory.path().to_owned(), read_only: false };
        let made = prepare_sub_path(&volume, "a/b").expect("made");
        assert!(made.is_dir());
        assert!(prepare_sub_path(&volume, "../x").is_err());
        std::os::unix::fs::symlink("/etc", directory.path().join("link"))?;
        assert!(prepare_sub_path(&volume, "link").is_err());
        Ok(())
    }
}
