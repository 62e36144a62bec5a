//! What a manifest set itself promises of its data, read from the running pod: which end it must outlive, and why.

use crate::{
    steps::{Step, World},
    traffic::{Answer, Endpoint},
};
use serde_json::Value;
use std::path::Path;

/// How Redis ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::steps) enum End {
    ContainerTerminated,
    ContainerKilled,
    PodDeleted,
    PodDeletedByForce,
    NodeLost,
}

impl End {
    /// Redis may save before it ends.
    fn is_orderly(self) -> bool {
        matches!(self, Self::ContainerTerminated | Self::PodDeleted)
    }

    fn is_of_the_container(self) -> bool {
        matches!(self, Self::ContainerTerminated | Self::ContainerKilled)
    }
}

/// Where the data directory lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::steps) enum Storage {
    /// On a claim; or on no volume at all while a claim is mounted elsewhere, which was meant to hold it.
    Claim,
    /// On an emptyDir or a directory of the node: it outlives the container.
    Node,
    /// In the container.
    Container,
}

/// What the running Redis says of itself before anything is broken.
#[derive(Clone, Debug)]
pub(in crate::steps) struct Means {
    pub(in crate::steps) storage: Storage,
    pub(in crate::steps) append_only: bool,
    /// It saves a snapshot when it is told to end.
    pub(in crate::steps) snapshots: bool,
    /// `/data`.
    pub(in crate::steps) directory: String,
    /// The pod's volume that holds the directory; `None` where none does.
    pub(in crate::steps) volume: Option<Value>,
}

impl Means {
    /// Whether the data goes with the container.
    pub(in crate::steps) fn on_no_volume(&self) -> bool {
        self.volume.is_none()
    }

    /// What must outlive the end, in words; `None` where nothing is promised.
    pub(in crate::steps) fn promise(&self, end: End) -> Option<String> {
        let storage = match self.storage {
            Storage::Claim => "a claim is mounted",
            Storage::Node if end.is_of_the_container() => "a volume of the pod holds the data",
            Storage::Node | Storage::Container => return None,
        };
        let file = match (self.append_only, self.snapshots) {
            (true, _) => "the append-only file is on",
            (false, true) if end.is_orderly() => "a snapshot is saved at an orderly end",
            (false, _) => return None,
        };
        Some(format!("{storage} and {file}"))
    }
}

impl World {
    /// Asks the running Redis and its pod by what means data is kept.
    pub(in crate::steps) async fn learn_means(&mut self) -> Step {
        let (endpoint, pod) = (self.stage.endpoint(0).await?, self.stage.redis_pod().await?);
        self.fault.means = Some(self.means_of(&endpoint, &pod).await?);
        Ok(())
    }

    /// The same of the Redis in this pod.
    pub(in crate::steps) async fn means_of(&mut self, endpoint: &Endpoint, pod: &Value) -> Step<Means> {
        let mut told = Vec::new();
        for name in ["dir", "appendonly", "save", "shutdown-on-sigterm"] {
            let answer = self.client().await?.command(endpoint, &["CONFIG", "GET", name]).await?.answer;
            told.push(match answer {
                Answer::Value(value) => value.to_json()[1].as_str().map(ToOwned::to_owned),
                Answer::Refused(_) | Answer::Unknown(_) => None,
            });
        }
        let role = self.stage.redis()?.role;
        let (directory, append_only, snapshots) = match &told[..] {
            [Some(directory), Some(append_only), Some(save), at_the_end] => {
                (directory.clone(), append_only == "yes", saves_at_its_end(save, at_the_end.as_deref().unwrap_or_default()))
            }
            // CONFIG may be renamed or forbidden to clients: then the manifests are all that is known.
            _ => {
                self.stage.note("the running Redis does not tell its settings: they are read from the manifests");
                (role.data.dir, role.server.config.is_on("appendonly", false), !role.server.config.saves().is_empty())
            }
        };
        let (storage, volume) = storage_of(pod, &self.stage.redis()?.container, &directory);
        self.stage.note(format!(
            "data directory {directory} on {}, append-only file {}, snapshots {}",
            match storage {
                Storage::Claim if volume.is_none() => "no volume, though a claim is mounted",
                Storage::Claim => "a claim",
                Storage::Node => "a volume of the pod or node",
                Storage::Container => "no volume",
            },
            if append_only { "on" } else { "off" },
            if snapshots { "on" } else { "off" },
        ));
        Ok(Means { storage, append_only, snapshots, directory, volume })
    }
}

/// Whether Redis saves a snapshot at an orderly end, by its settings `save` and `shutdown-on-sigterm`; before version 7 there is only the first.
fn saves_at_its_end(save: &str, at_the_end: &str) -> bool {
    let says = |flag: &str| at_the_end.split_whitespace().any(|word| word == flag);
    says("save") || (!save.is_empty() && !says("nosave"))
}

fn storage_of(pod: &Value, container: &str, directory: &str) -> (Storage, Option<Value>) {
    let containers = pod["spec"]["containers"].as_array().into_iter().flatten();
    let mounts: Vec<&Value> = containers
        .filter(|candidate| candidate["name"] == container)
        .flat_map(|container| container["volumeMounts"].as_array().into_iter().flatten())
        .collect();
    let volume =
        |mount: &Value| pod["spec"]["volumes"].as_array().into_iter().flatten().find(|volume| volume["name"] == mount["name"]).cloned();
    let is_claim =
        |mount: &Value| volume(mount).is_some_and(|volume| volume.get("persistentVolumeClaim").is_some_and(|claim| !claim.is_null()));
    let path = |mount: &Value| mount["mountPath"].as_str().map(ToOwned::to_owned).unwrap_or_default();
    // The innermost mount holds the directory.
    let holds = mounts.iter().filter(|mount| Path::new(directory).starts_with(path(mount)));
    match holds.max_by_key(|mount| Path::new(&path(mount)).components().count()) {
        Some(mount) if is_claim(mount) => (Storage::Claim, volume(mount)),
        Some(mount) => (Storage::Node, volume(mount)),
        None if mounts.iter().any(|mount| is_claim(mount) && mount["readOnly"] != true) => (Storage::Claim, None),
        None => (Storage::Container, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case(Storage::Claim, true, true, End::NodeLost, true)]
    #[case(Storage::Claim, false, true, End::PodDeleted, true)]
    #[case(Storage::Claim, false, true, End::PodDeletedByForce, false)]
    #[case(Storage::Claim, false, true, End::ContainerKilled, false)]
    #[case(Storage::Claim, false, false, End::PodDeleted, false)]
    #[case(Storage::Node, true, true, End::ContainerKilled, true)]
    #[case(Storage::Node, true, true, End::PodDeleted, false)]
    #[case(Storage::Container, true, true, End::ContainerTerminated, false)]
    fn a_promise_needs_a_place_and_a_file(
        #[case] storage: Storage,
        #[case] append_only: bool,
        #[case] snapshots: bool,
        #[case] end: End,
        #[case] promised: bool,
    ) {
        let means = Means { storage, append_only, snapshots, directory: "/data".into(), volume: None };
        assert_eq!(means.promise(end).is_some(), promised);
    }

    #[rstest::rstest]
    #[case("3600 1", "default", true)]
    #[case("3600 1", "nosave force", false)]
    #[case("3600 1", "", true)]
    #[case("", "default", false)]
    #[case("", "save", true)]
    fn a_snapshot_at_the_end_is_a_matter_of_two_settings(#[case] save: &str, #[case] at_the_end: &str, #[case] saves: bool) {
        assert_eq!(saves_at_its_end(save, at_the_end), saves);
    }

    #[rstest::rstest]
    #[case::a_claim_that_was_meant_to_hold_it("/data", &[("/elsewhere", true)], Storage::Claim)]
    #[case::a_claim_for_something_else("/data", &[("/backup", true), ("/data", false)], Storage::Node)]
    #[case::the_innermost_mount("/data/redis", &[("/data", true), ("/data/redis", false)], Storage::Node)]
    #[case::the_claim_itself("/data/redis", &[("/data", true), ("/etc/redis", false)], Storage::Claim)]
    #[case::none("/data", &[("/etc/redis", false)], Storage::Container)]
    fn data_lies_where_the_innermost_mount_puts_it(#[case] directory: &str, #[case] mounts: &[(&str, bool)], #[case] expected: Storage) {
        let names = mounts.iter().map(|(path, is_claim)| {
            let volume =
                if *is_claim { json!({ "name": path, "persistentVolumeClaim": {} }) } else { json!({ "name": path, "emptyDir": {} }) };
            (json!({ "name": path, "mountPath": path }), volume)
        });
        let (mounts, volumes): (Vec<Value>, Vec<Value>) = names.unzip();
        let pod = json!({ "spec": { "containers": [{ "name": "redis", "volumeMounts": mounts }], "volumes": volumes } });
        assert_eq!(storage_of(&pod, "redis", directory).0, expected);
    }
}
