//! Describes how a running Redis stores its data, and which events (injected failures, such as
//! `pod-deleted`) that data should survive.
//!
//! The manifests imply a guarantee. For example, with a claim (a `PersistentVolumeClaim`) and an
//! append-only file, the data should survive the loss of the pod. Compose services are converted to
//! pods, so the same code describes them.

use super::events::Destroys;
use crate::events::Event;
use k8s_openapi::api::core::v1::{PodSpec, Volume, VolumeMount};
use redis_conformance_manifest::{
    Vocabulary,
    compose::{CONTAINER_LAYER, MISPLACED_VOLUME},
};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// The kind of storage that holds the data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StorageKind {
    Claim,
    /// The directory is on no volume, although a writable claim is mounted elsewhere in the
    /// container.
    BesideClaim,
    EmptyDir,
    /// An emptyDir with `medium: Memory`.
    Memory,
    HostPath,
    OtherVolume,
    /// The directory is on no volume, but in the container's own file system.
    #[default]
    Container,
}

/// Where one Redis keeps its data, and which files it writes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct PersistenceSetup {
    pub directory: String,
    pub storage: StorageKind,
    /// The name of the pod's volume that holds the directory.
    pub volume: Option<String>,
    /// The storage that holds the directory, if it outlives the pod: `claim data-redis-0` or
    /// `hostPath /srv/redis`.
    pub source: Option<String>,
    /// The name of the claim that holds the directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claim: Option<String>,
    /// The `PersistentVolume` of the manifests that the claim is bound to, if that is a hostPath
    /// without node affinity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub host_volume: Option<String>,
    /// The directory's path within its volume. Empty if the directory is on no volume.
    pub within: String,
    /// Whether a Compose service has a volume that is meant for its data, but mounts it at another
    /// path than the data directory.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_misplaced_volume: bool,
    pub append_only: bool,
    /// Whether Redis saves a snapshot at a graceful shutdown.
    pub snapshots: bool,
}

impl PersistenceSetup {
    /// Describes the Redis in `container` of a pod. `setting` returns the value of a Redis setting.
    pub fn from_pod(pod: &PodSpec, container: &str, setting: impl Fn(&str) -> String) -> Self {
        let directory = setting("dir");
        let mounts = container_mounts(pod, container);
        let data_mount = innermost_mount(&mounts, &directory);

        let storage = match data_mount {
            Some(mount) => mounted_storage(pod, mount),
            None if mounts.iter().any(|mount| is_writable_claim(pod, mount)) => {
                StorageKind::BesideClaim
            }
            None => StorageKind::Container,
        };
        let data_volume = data_mount.and_then(|mount| mounted_volume(pod, mount));
        let path_in_volume = data_mount.map(|mount| path_within_volume(mount, &directory));

        Self {
            directory,
            storage,
            volume: data_mount.map(|mount| mount.name.clone()),
            source: data_volume.and_then(durable_source),
            claim: data_volume
                .and_then(|volume| volume.persistent_volume_claim.as_ref())
                .map(|claim| claim.claim_name.clone()),
            host_volume: None,
            within: path_in_volume.unwrap_or_default(),
            has_misplaced_volume: mounts.iter().any(|mount| mount.name == MISPLACED_VOLUME),
            append_only: setting("appendonly") == "yes",
            snapshots: saves_on_sigterm(&setting),
        }
    }

    /// Names the lasting volume in the words and names of these manifests.
    pub fn describe_source(&self, set: &redis_conformance_manifest::ManifestSet) -> Option<String> {
        match &self.claim {
            Some(name) => Some(format!("{} {}", set.words().claim, set.written_name(name))),
            None => self.source.clone(),
        }
    }

    /// Whether a pod on another node would find an empty directory.
    pub fn is_on_host_path(&self) -> bool {
        self.storage == StorageKind::HostPath || self.host_volume.is_some()
    }

    /// Returns why the data should survive the event; `None` if the manifests do not guarantee it.
    pub fn guarantee(&self, event: Event) -> Option<String> {
        self.guarantee_in(event, Vocabulary::OF_KUBERNETES)
    }

    /// Like [`Self::guarantee`], for the users of a platform.
    pub(crate) fn guarantee_in(&self, event: Event, words: &Vocabulary) -> Option<String> {
        let storage_reason = words.fill(self.storage_guarantee(event)?);
        let file_reason = if self.append_only {
            "the append-only file is on"
        } else if self.snapshots && event.spec().graceful {
            "a snapshot is saved at an orderly end"
        } else {
            return None;
        };
        Some(format!("{storage_reason} and {file_reason}"))
    }

    /// Returns why the data directory should survive the event; `None` if it need not.
    fn storage_guarantee(&self, event: Event) -> Option<&'static str> {
        // A claim shows that the data is meant to last, even if it is mounted at the wrong path,
        // such as `/storage` while Redis writes to `/data`. An upgrade is the exception: the one
        // that corrects the path cannot keep the data, and must not be blamed for that.
        if self.storage == StorageKind::BesideClaim && event.changes_manifests() {
            return None;
        }
        if matches!(self.storage, StorageKind::Claim | StorageKind::BesideClaim) {
            return Some("a {claim} is mounted");
        }
        // The same holds for a Compose volume at the wrong path.
        if self.has_misplaced_volume && !event.changes_manifests() {
            return Some("a volume is mounted");
        }

        if self.storage == StorageKind::Container {
            return None;
        }
        // A Compose container keeps its own files when it restarts, which a Kubernetes container
        // does not. The volume `CONTAINER_LAYER` imitates that. A graceful event, such as
        // `up --force-recreate`, creates a new container, which lacks those files.
        if self.volume.as_deref() == Some(CONTAINER_LAYER) && event.spec().graceful {
            return None;
        }
        // Any other volume, such as an emptyDir, is relied on only while the pod stays.
        let keeps_pod_volumes = event.spec().destroys == Destroys::Container;
        keeps_pod_volumes.then_some("a volume of the {pod} holds the data")
    }
}

/// Returns the mounts of the container or init container with this name.
fn container_mounts<'p>(pod: &'p PodSpec, name: &str) -> Vec<&'p VolumeMount> {
    let containers = pod.containers.iter().chain(pod.init_containers.iter().flatten());
    containers
        .filter(|container| container.name == name)
        .flat_map(|container| container.volume_mounts.iter().flatten())
        .collect()
}

/// Returns the mount with the deepest path that contains `directory`.
fn innermost_mount<'p>(mounts: &[&'p VolumeMount], directory: &str) -> Option<&'p VolumeMount> {
    mounts
        .iter()
        .copied()
        .filter(|mount| Path::new(directory).starts_with(&mount.mount_path))
        .max_by_key(|mount| Path::new(&mount.mount_path).components().count())
}

fn mounted_volume<'p>(pod: &'p PodSpec, mount: &VolumeMount) -> Option<&'p Volume> {
    pod.volumes.iter().flatten().find(|volume| volume.name == mount.name)
}

fn mounted_storage(pod: &PodSpec, mount: &VolumeMount) -> StorageKind {
    let Some(volume) = mounted_volume(pod, mount) else { return StorageKind::OtherVolume };
    match &volume.empty_dir {
        Some(empty_dir) if empty_dir.medium.as_deref() == Some("Memory") => StorageKind::Memory,
        Some(_) => StorageKind::EmptyDir,
        None if volume.persistent_volume_claim.is_some() => StorageKind::Claim,
        None if volume.host_path.is_some() => StorageKind::HostPath,
        None => StorageKind::OtherVolume,
    }
}

fn is_writable_claim(pod: &PodSpec, mount: &VolumeMount) -> bool {
    mounted_storage(pod, mount) == StorageKind::Claim && mount.read_only != Some(true)
}

/// Describes the claim or hostPath behind a volume; `None` for any other kind of volume.
fn durable_source(volume: &Volume) -> Option<String> {
    if let Some(claim) = &volume.persistent_volume_claim {
        return Some(format!("claim {}", claim.claim_name));
    }
    let host_path = volume.host_path.as_ref()?;
    Some(format!("hostPath {}", host_path.path))
}

/// Returns the path of `directory` from the root of the mounted volume, including any `subPath`.
fn path_within_volume(mount: &VolumeMount, directory: &str) -> String {
    let sub_path = mount.sub_path.as_deref().or(mount.sub_path_expr.as_deref()).unwrap_or("");
    let below_mount = Path::new(directory).strip_prefix(&mount.mount_path).unwrap_or(Path::new(""));

    let joined = Path::new("/").join(sub_path).join(below_mount);
    let normalized: PathBuf = joined.components().collect();
    normalized.display().to_string()
}

/// Whether Redis saves a snapshot when it gets SIGTERM.
fn saves_on_sigterm(setting: &impl Fn(&str) -> String) -> bool {
    let flags = setting("shutdown-on-sigterm");
    let has_flag = |flag: &str| flags.split_whitespace().any(|word| word == flag);
    if has_flag("save") {
        return true;
    }

    let has_save_points = !setting("save").is_empty();
    has_save_points && !has_flag("nosave")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[rstest::rstest]
    #[case(StorageKind::Claim, true, true, Event::NodeLost, true)]
    #[case(StorageKind::Claim, false, true, Event::PodDeleted, true)]
    #[case(StorageKind::Claim, false, true, Event::PodForceDeleted, false)]
    #[case(StorageKind::Claim, false, true, Event::ContainerKilled, false)]
    #[case(StorageKind::Claim, false, false, Event::PodDeleted, false)]
    #[case(StorageKind::EmptyDir, true, true, Event::ContainerKilled, true)]
    #[case(StorageKind::EmptyDir, true, true, Event::PodDeleted, false)]
    #[case(StorageKind::Container, true, true, Event::ContainerTerminated, false)]
    fn a_promise_needs_a_place_and_a_file(
        #[case] storage: StorageKind,
        #[case] append_only: bool,
        #[case] snapshots: bool,
        #[case] event: Event,
        #[case] promised: bool,
    ) {
        let persistence =
            PersistenceSetup { storage, append_only, snapshots, ..PersistenceSetup::default() };
        assert_eq!(persistence.guarantee(event).is_some(), promised);
    }

    #[rstest::rstest]
    #[case::kubernetes(false, "a claim is mounted and the append-only file is on")]
    #[case::compose(true, "a volume is mounted and the append-only file is on")]
    fn a_guarantee_has_the_words_of_its_platform(#[case] of_compose: bool, #[case] expected: &str) {
        let persistence = PersistenceSetup {
            storage: StorageKind::Claim,
            append_only: true,
            ..PersistenceSetup::default()
        };
        let reason = persistence.guarantee_in(Event::PodDeleted, Vocabulary::new(of_compose));
        assert_eq!(reason.as_deref(), Some(expected));
    }

    #[rstest::rstest]
    #[case("3600 1", "default", true)]
    #[case("3600 1", "nosave force", false)]
    #[case("3600 1", "", true)]
    #[case("", "default", false)]
    #[case("", "save", true)]
    fn a_snapshot_at_the_end_is_a_matter_of_two_settings(
        #[case] save: &str,
        #[case] at_the_end: &str,
        #[case] saves: bool,
    ) {
        let setting = |name: &str| if name == "save" { save } else { at_the_end }.to_owned();
        assert_eq!(
            PersistenceSetup::from_pod(&PodSpec::default(), "redis", setting).snapshots,
            saves
        );
    }

    #[rstest::rstest]
    #[case::a_claim_that_was_meant_to_hold_it("/data", &[("/elsewhere", true)], StorageKind::BesideClaim)]
    #[case::a_claim_for_something_else("/data", &[("/backup", true), ("/data", false)], StorageKind::EmptyDir)]
    #[case::the_innermost_mount("/data/redis", &[("/data", true), ("/data/redis", false)], StorageKind::EmptyDir)]
    #[case::the_claim_itself("/data/redis", &[("/data", true), ("/etc/redis", false)], StorageKind::Claim)]
    #[case::none("/data", &[("/etc/redis", false)], StorageKind::Container)]
    fn data_lies_where_the_innermost_mount_puts_it(
        #[case] directory: &str,
        #[case] mounts: &[(&str, bool)],
        #[case] expected: StorageKind,
    ) {
        let names = mounts.iter().map(|(path, is_claim)| {
            let volume = if *is_claim {
                json!({ "name": path, "persistentVolumeClaim": {} })
            } else {
                json!({ "name": path, "emptyDir": {} })
            };
            (json!({ "name": path, "mountPath": path }), volume)
        });
        let (mounts, volumes): (Vec<Value>, Vec<Value>) = names.unzip();
        let pod = json!({ "spec": { "containers": [{ "name": "redis", "volumeMounts": mounts }], "volumes": volumes } });
        let pod = PodSpec::deserialize(&pod["spec"]).expect("a pod");
        assert_eq!(
            PersistenceSetup::from_pod(&pod, "redis", |_| directory.into()).storage,
            expected
        );
    }
}
