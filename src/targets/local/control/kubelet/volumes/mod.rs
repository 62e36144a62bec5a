//! A pod's volumes as directories of this machine: made, filled, owned as the pod's security
//! context asks.

pub(super) mod bound;
mod content;
pub(super) mod nested;

use super::super::{
    super::runtime::{Mount, storage},
    json::{has, key_of, list, text},
    options::DISK,
    pods,
    store::Store,
};
use crate::manifest::{expand_within, guard::Guard};
use content::Content;
pub(super) use content::write as renew;
use serde_json::Value;
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    fs::{self, Permissions},
    io,
    os::unix::fs::{PermissionsExt, chown},
    path::{Component, Path, PathBuf},
    sync::Arc,
};

/// A volume that is there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Volume {
    /// On this machine.
    pub(super) path: PathBuf,
    /// The whole volume may only be read.
    pub(super) read_only: bool,
}

/// What kind of directory a volume needs; made from the store alone, carried out by [`make`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Wanted {
    /// Files from the API, read-only, replaced as a whole.
    Files { files: Vec<Content> },
    /// A directory of the pod's own.
    Empty { memory: bool },
    /// A directory of the node or of a disk, made with this mode where it is missing.
    Kept { name: String, mode: u32, group: bool, read_only: bool, is_ext4: bool },
}

/// What the pod's volumes must be, by name; the error is the kubelet's reason to wait, with the
/// volume's name.
pub(super) fn wanted(
    store: &Store,
    cluster: &str,
    pod: &Value,
) -> Result<BTreeMap<String, Wanted>, (String, String)> {
    let mut volumes = BTreeMap::new();
    for volume in list(pod, "/spec/volumes") {
        let name = text(volume, "/name").to_owned();
        let wanted = one(store, cluster, pod, volume).map_err(|why| (name.clone(), why))?;
        volumes.insert(name, wanted);
    }
    Ok(volumes)
}

fn one(store: &Store, cluster: &str, pod: &Value, volume: &Value) -> Result<Wanted, String> {
    if has(volume, "/configMap")
        || has(volume, "/secret")
        || has(volume, "/downwardAPI")
        || has(volume, "/projected")
    {
        return Ok(Wanted::Files { files: content::of(store, pod, volume)? });
    }
    let node = text(pod, "/spec/nodeName");
    if has(volume, "/hostPath") {
        let (kind, path) = (text(volume, "/hostPath/type"), text(volume, "/hostPath/path"));
        if !matches!(kind, "" | "Directory" | "DirectoryOrCreate") {
            return Err(format!(
                "hostPath type check failed: {path} is not a {}",
                kind.trim_end_matches("OrCreate").to_lowercase()
            ));
        }
        return Ok(Wanted::Kept {
            name: on_node(cluster, node, path),
            mode: 0o755,
            group: false,
            read_only: false,
            is_ext4: false,
        });
    }
    let Some(claim) = pods::claim_name(pod, volume) else {
        return Ok(Wanted::Empty { memory: volume["emptyDir"]["medium"] == "Memory" });
    };
    let key = key_of("PersistentVolumeClaim", text(pod, "/metadata/namespace"), &claim);
    let claim =
        store.get(&key).ok_or_else(|| format!("persistentvolumeclaim {claim:?} not found"))?;
    if claim["status"]["phase"] != "Bound" {
        return Err(format!("PVC {}/{} is not bound", key.namespace, key.name));
    }
    let persistent =
        store.get(&key_of("PersistentVolume", "", text(&claim, "/spec/volumeName"))).ok_or_else(
            || format!("persistentvolume {:?} not found", text(&claim, "/spec/volumeName")),
        )?;
    if let Some(other) = attached_elsewhere(store, pod, &persistent) {
        let volume = text(&persistent, "/metadata/name");
        return Err(format!(
            "Multi-Attach error for volume {volume:?} Volume is already used by pod(s) {other}"
        ));
    }
    let read_only = volume["persistentVolumeClaim"]["readOnly"] == true;
    source(cluster, node, &persistent, read_only)
}

/// The pod of another node that holds a disk which serves one node at a time.
fn attached_elsewhere(store: &Store, pod: &Value, volume: &Value) -> Option<String> {
    let serves_many = list(volume, "/spec/accessModes")
        .iter()
        .any(|mode| mode == "ReadWriteMany" || mode == "ReadOnlyMany");
    if text(volume, "/spec/csi/driver") != DISK || serves_many {
        return None;
    }
    let (namespace, claim) =
        (text(volume, "/spec/claimRef/namespace"), text(volume, "/spec/claimRef/name"));
    // Of two that have not started yet, the older one gets it.
    let age = |pod: &Value| {
        (text(pod, "/metadata/creationTimestamp").to_owned(), text(pod, "/metadata/uid").to_owned())
    };
    let holds = |other: &&Arc<Value>| {
        let node = text(other, "/spec/nodeName");
        !node.is_empty()
            && node != text(pod, "/spec/nodeName")
            && !pods::is_finished(other)
            && list(other, "/spec/volumes")
                .iter()
                .any(|volume| text(volume, "/persistentVolumeClaim/claimName") == claim)
            && (other["status"]["phase"] == "Running" || age(other) < age(pod))
    };
    store
        .list("Pod", Some(namespace))
        .iter()
        .find(holds)
        .map(|other| text(other, "/metadata/name").to_owned())
}

/// Whether a pod of the same node that is about to end still uses a claim of this one.
pub(super) fn is_shared_with_an_ending_pod(store: &Store, pod: &Value) -> bool {
    let claims = |pod: &Value| -> Vec<String> {
        let names = list(pod, "/spec/volumes")
            .iter()
            .map(|volume| text(volume, "/persistentVolumeClaim/claimName").to_owned());
        names.filter(|name| !name.is_empty()).collect()
    };
    let (node, own) = (text(pod, "/spec/nodeName"), claims(pod));
    !own.is_empty()
        && store.list("Pod", Some(text(pod, "/metadata/namespace"))).iter().any(|other| {
            pods::is_terminating(other)
                && !pods::is_finished(other)
                && text(other, "/spec/nodeName") == node
                && other["metadata"]["uid"] != pod["metadata"]["uid"]
                && claims(other).iter().any(|claim| own.contains(claim))
        })
}

fn source(cluster: &str, node: &str, volume: &Value, read_only: bool) -> Result<Wanted, String> {
    let spec = &volume["spec"];
    if text(spec, "/csi/driver") == DISK {
        let mode =
            u32::from_str_radix(text(spec, "/csi/volumeAttributes/mode"), 8).unwrap_or(0o755);
        let name = format!("{cluster}/disks/{}", text(spec, "/csi/volumeHandle"));
        // Network storage is open to everybody, and is no file system of its own.
        return Ok(Wanted::Kept { name, mode, group: true, read_only, is_ext4: mode != 0o777 });
    }
    let (path, group) = match (spec.get("hostPath"), spec.get("local")) {
        (Some(host), _) if !host.is_null() => (text(host, "/path"), false),
        (_, Some(local)) if !local.is_null() => (text(local, "/path"), true),
        _ => {
            return Err(format!(
                "the source of the volume {:?} cannot be mounted here",
                text(volume, "/metadata/name")
            ));
        }
    };
    // The provisioner made it when it made the volume, writable for everybody.
    let provisioned = has(volume, "/metadata/annotations/pv.kubernetes.io~1provisioned-by");
    Ok(Wanted::Kept {
        name: on_node(cluster, node, path),
        mode: if provisioned { 0o777 } else { 0o755 },
        group,
        read_only,
        is_ext4: false,
    })
}

/// A path of a node, which is a directory of its own here.
fn on_node(cluster: &str, node: &str, path: &str) -> String {
    let mut clean = PathBuf::from(format!("{cluster}/nodes/{node}"));
    clean.extend(
        Path::new(path).components().filter(|component| matches!(component, Component::Normal(_))),
    );
    clean.to_string_lossy().into_owned()
}

/// Makes the pod's volumes; blocks on the disk.
pub(super) fn make(
    wanted: &BTreeMap<String, Wanted>,
    of_pod: &str,
    group: Option<u32>,
    resizable: bool,
) -> io::Result<BTreeMap<String, Volume>> {
    let writable = |name: &str, mode| {
        if resizable { storage::memory(name, mode, None) } else { storage::directory(name, mode) }
    };
    let mut made = BTreeMap::new();
    for (name, wanted) in wanted {
        let volume = match wanted {
            Wanted::Files { files } => {
                let path = storage::directory(&format!("{of_pod}/{name}"), 0o755)?;
                content::write(&path, files, group)?;
                Volume { path, read_only: true }
            }
            Wanted::Empty { memory } => {
                let kind = if *memory { "memory" } else { "disk" };
                let path = writable(&format!("{of_pod}/{kind}/{name}"), 0o777)?;
                give(&path, group)?;
                Volume { path, read_only: false }
            }
            Wanted::Kept { name: directory, mode, group: takes_group, read_only, is_ext4 } => {
                let path = writable(directory, *mode)?;
                if *is_ext4 {
                    storage::directory(&format!("{directory}/lost+found"), 0o700)?;
                }
                if *takes_group {
                    give(&path, group)?;
                }
                Volume { path, read_only: *read_only }
            }
        };
        made.insert(name.clone(), volume);
    }
    Ok(made)
}

fn give(path: &Path, group: Option<u32>) -> io::Result<()> {
    match group {
        Some(group) => storage::give_to_group(path, group),
        None => Ok(()),
    }
}

/// The container's mounts, in the order of their depth; blocks on the disk where a `subPath` is to
/// be made.
pub(super) fn mounts(
    container: &Value,
    volumes: &BTreeMap<String, Volume>,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Vec<Mount>, String> {
    let mut mounts = Vec::new();
    for mount in list(container, "/volumeMounts") {
        let name = text(mount, "/name");
        let volume = volumes.get(name).ok_or_else(|| format!("volume {name:?} is not mounted"))?;
        let below = match text(mount, "/subPathExpr") {
            "" => text(mount, "/subPath").to_owned(),
            expression => {
                // Unlike a command, a path is not taken with a name in place of its value.
                let missing = RefCell::new(BTreeSet::new());
                let known = |name: &str| {
                    let value = variable(name).filter(|value| !value.is_empty());
                    if value.is_none() {
                        missing.borrow_mut().insert(name.to_owned());
                    }
                    value
                };
                let below = expand_within(&Guard::default(), expression, &known)
                    .map_err(|refused| format!("`subPathExpr` {refused}"))?;
                let missing = missing.into_inner();
                if !missing.is_empty() {
                    return Err(format!(
                        "missing value for {}",
                        missing.into_iter().collect::<Vec<_>>().join(", ")
                    ));
                }
                below
            }
        };
        let source = if below.is_empty() { volume.path.clone() } else { beneath(volume, &below)? };
        mounts.push(Mount {
            source,
            target: PathBuf::from(text(mount, "/mountPath")),
            read_only: volume.read_only || mount["readOnly"] == true,
        });
    }
    mounts.sort_by_key(|mount| mount.target.components().count());
    Ok(mounts)
}

/// A `subPath`: it stays in the volume, and is made a directory where it is missing.
fn beneath(volume: &Volume, below: &str) -> Result<PathBuf, String> {
    let relative = Path::new(below);
    if !relative
        .components()
        .all(|component| matches!(component, Component::Normal(_) | Component::CurDir))
    {
        return Err(format!(
            "failed to prepare subPath for volumeMount: {below:?} must not contain '..'"
        ));
    }
    let failed =
        |error: io::Error| format!("failed to prepare subPath for volumeMount {below:?}: {error}");
    let path = volume.path.join(relative);
    match fs::canonicalize(&path) {
        // A link in the volume may lead anywhere; what is mounted must be of the volume.
        Ok(real) if real.starts_with(fs::canonicalize(&volume.path).map_err(failed)?) => Ok(real),
        Ok(_) => Err(format!(
            "failed to prepare subPath for volumeMount: {below:?} leads out of the volume"
        )),
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            let parent = fs::metadata(&volume.path).map_err(failed)?;
            fs::create_dir_all(&path).map_err(failed)?;
            fs::set_permissions(
                &path,
                Permissions::from_mode(parent.permissions().mode() & 0o7777),
            )
            .map_err(failed)?;
            chown(&path, None, Some(std::os::unix::fs::MetadataExt::gid(&parent)))
                .map_err(failed)?;
            Ok(path)
        }
        Err(error) => Err(failed(error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[test]
    fn a_path_of_a_node_stays_on_that_node() {
        assert_eq!(on_node("c", "node-1", "/mnt/../../data"), "c/nodes/node-1/mnt/data");
    }

    #[test]
    fn a_claim_that_is_not_bound_holds_the_pod_up() {
        let store = Store::new();
        store
            .create(json!({ "kind": "PersistentVolumeClaim", "metadata": { "namespace": "n", "name": "data" }, "status": { "phase": "Pending" } }))
            .expect("new");
        let pod = json!({ "metadata": { "namespace": "n", "name": "p" }, "spec": { "volumes": [{ "name": "v", "persistentVolumeClaim": { "claimName": "data" } }] } });
        assert_eq!(wanted(&store, "c", &pod), Err(("v".into(), "PVC n/data is not bound".into())));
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
        let store = Store::new();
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
            Volume { path: directory.path().to_owned(), read_only: false },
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
        let volume = Volume { path: directory.path().to_owned(), read_only: false };
        let made = beneath(&volume, "a/b").expect("made");
        assert!(made.is_dir());
        assert!(beneath(&volume, "../x").is_err());
        std::os::unix::fs::symlink("/etc", directory.path().join("link"))?;
        assert!(beneath(&volume, "link").is_err());
        Ok(())
    }
}
