//! How a running Redis stores its data, and which events the manifests thereby promise that it
//! survives.

use super::{Event, events::Destroys};
use crate::manifest::compose::{CONTAINER_LAYER, MISPLACED_VOLUME};
use k8s_openapi::api::core::v1::{PodSpec, Volume, VolumeMount};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

/// What holds the data directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Storage {
    Claim,
    /// No volume, although a writable claim is mounted elsewhere in the container.
    BesideClaim,
    EmptyDir,
    /// An emptyDir with `medium: Memory`.
    Memory,
    HostPath,
    OtherVolume,
    /// No volume.
    #[default]
    Container,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Persistence {
    pub(crate) directory: String,
    pub(crate) storage: Storage,
    /// The name of the pod's volume that holds the directory.
    pub(crate) volume: Option<String>,
    /// What outlives the pod and holds the directory: `claim data-redis-0`, `hostPath /srv/redis`.
    pub(crate) source: Option<String>,
    /// The `PersistentVolume` of the manifests that its claim has bound, if that is a hostPath
    /// without node affinity.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) host_volume: Option<String>,
    /// The directory's path within its volume.
    pub(crate) within: String,
    /// A Compose service mounts the volume for its data elsewhere.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) has_misplaced_volume: bool,
    pub(crate) append_only: bool,
    /// Redis saves a snapshot at a graceful shutdown.
    pub(crate) snapshots: bool,
}

impl Persistence {
    /// Reads it from a pod and from the settings of the Redis in `container`.
    pub(super) fn of(pod: &PodSpec, container: &str, setting: impl Fn(&str) -> String) -> Self {
        let directory = setting("dir");
        let containers = pod
            .containers
            .iter()
            .chain(pod.init_containers.iter().flatten())
            .filter(|candidate| candidate.name == container);
        let mounts: Vec<&VolumeMount> =
            containers.flat_map(|container| container.volume_mounts.iter().flatten()).collect();
        let storage_of = |mount: &VolumeMount| {
            pod.volumes
                .iter()
                .flatten()
                .find(|volume| volume.name == mount.name)
                .map_or(Storage::OtherVolume, storage)
        };
        let above =
            mounts.iter().filter(|mount| Path::new(&directory).starts_with(&mount.mount_path));
        let innermost = above.max_by_key(|mount| Path::new(&mount.mount_path).components().count());
        let storage = match innermost {
            Some(mount) => storage_of(mount),
            None if mounts.iter().any(|mount| {
                storage_of(mount) == Storage::Claim && mount.read_only != Some(true)
            }) =>
            {
                Storage::BesideClaim
            }
            None => Storage::Container,
        };
        let on_sigterm =
            |flag: &str| setting("shutdown-on-sigterm").split_whitespace().any(|word| word == flag);
        let volume = innermost.and_then(|mount| {
            pod.volumes.iter().flatten().find(|volume| volume.name == mount.name)
        });
        let claim = volume.and_then(|volume| {
            Some(format!("claim {}", volume.persistent_volume_claim.as_ref()?.claim_name))
        });
        let within = innermost.map(|mount| {
            let sub_path = Path::new(
                mount.sub_path.as_ref().or(mount.sub_path_expr.as_ref()).map_or("", String::as_str),
            );
            let below =
                Path::new(&directory).strip_prefix(&mount.mount_path).unwrap_or(Path::new(""));
            Path::new("/")
                .join(sub_path)
                .join(below)
                .components()
                .collect::<PathBuf>()
                .display()
                .to_string()
        });
        Self {
            source: claim
                .or_else(|| Some(format!("hostPath {}", volume?.host_path.as_ref()?.path))),
            host_volume: None,
            within: within.unwrap_or_default(),
            volume: innermost.map(|mount| mount.name.clone()),
            has_misplaced_volume: mounts.iter().any(|mount| mount.name == MISPLACED_VOLUME),
            directory,
            storage,
            append_only: setting("appendonly") == "yes",
            snapshots: on_sigterm("save") || !setting("save").is_empty() && !on_sigterm("nosave"),
        }
    }

    /// The name of the claim that holds the directory.
    pub(super) fn claim(&self) -> Option<&str> {
        self.source.as_deref()?.strip_prefix("claim ")
    }

    /// Whether a pod on another node would find an empty directory.
    pub(crate) fn is_on_host_path(&self) -> bool {
        self.storage == Storage::HostPath || self.host_volume.is_some()
    }

    /// Why the data should survive the event; `None` if the manifests make no such promise.
    pub(crate) fn promise(&self, event: Event) -> Option<String> {
        let storage = match self.storage {
            // The change that moves the data to its claim cannot keep it.
            Storage::BesideClaim if event.changes_manifests() => return None,
            Storage::Claim | Storage::BesideClaim => "a claim is mounted",
            _ if self.has_misplaced_volume && !event.changes_manifests() => "a volume is mounted",
            Storage::Container => return None,
            _ if self.volume.as_deref() == Some(CONTAINER_LAYER) && event.spec().graceful => {
                return None;
            }
            _ if event.spec().destroys == Destroys::Container => {
                "a volume of the pod holds the data"
            }
            _ => return None,
        };
        let file = match (self.append_only, self.snapshots) {
            (true, _) => "the append-only file is on",
            (false, true) if event.spec().graceful => "a snapshot is saved at an orderly end",
            (false, _) => return None,
        };
        Some(format!("{storage} and {file}"))
    }
}

fn storage(volume: &Volume) -> Storage {
    match &volume.empty_dir {
        Some(empty) if empty.medium.as_deref() == Some("Memory") => Storage::Memory,
        Some(_) => Storage::EmptyDir,
        None if volume.persistent_volume_claim.is_some() => Storage::Claim,
        None if volume.host_path.is_some() => Storage::HostPath,
        None => Storage::OtherVolume,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[rstest::rstest]
    #[case(Storage::Claim, true, true, Event::NodeLost, true)]
    #[case(Storage::Claim, false, true, Event::PodDeleted, true)]
    #[case(Storage::Claim, false, true, Event::PodForceDeleted, false)]
    #[case(Storage::Claim, false, true, Event::ContainerKilled, false)]
    #[case(Storage::Claim, false, false, Event::PodDeleted, false)]
    #[case(Storage::EmptyDir, true, true, Event::ContainerKilled, true)]
    #[case(Storage::EmptyDir, true, true, Event::PodDeleted, false)]
    #[case(Storage::Container, true, true, Event::ContainerTerminated, false)]
    fn a_promise_needs_a_place_and_a_file(
        #[case] storage: Storage,
        #[case] append_only: bool,
        #[case] snapshots: bool,
        #[case] event: Event,
        #[case] promised: bool,
    ) {
        let persistence = Persistence { storage, append_only, snapshots, ..Persistence::default() };
        assert_eq!(persistence.promise(event).is_some(), promised);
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
        assert_eq!(Persistence::of(&PodSpec::default(), "redis", setting).snapshots, saves);
    }

    #[rstest::rstest]
    #[case::a_claim_that_was_meant_to_hold_it("/data", &[("/elsewhere", true)], Storage::BesideClaim)]
    #[case::a_claim_for_something_else("/data", &[("/backup", true), ("/data", false)], Storage::EmptyDir)]
    #[case::the_innermost_mount("/data/redis", &[("/data", true), ("/data/redis", false)], Storage::EmptyDir)]
    #[case::the_claim_itself("/data/redis", &[("/data", true), ("/etc/redis", false)], Storage::Claim)]
    #[case::none("/data", &[("/etc/redis", false)], Storage::Container)]
    fn data_lies_where_the_innermost_mount_puts_it(
        #[case] directory: &str,
        #[case] mounts: &[(&str, bool)],
        #[case] expected: Storage,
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
        assert_eq!(Persistence::of(&pod, "redis", |_| directory.into()).storage, expected);
    }
}
