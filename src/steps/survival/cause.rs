//! Why acknowledged writes are gone after an event: one sentence, and the line of the manifests that makes it so.

use crate::{
    manifest::{ManifestSet, Place, Workload},
    steps::{
        Step,
        stage::{Stage, workload::Redis},
        survival::promise::{Means, Storage},
    },
    traffic::Comparison,
    verdict::survival::{Cause, Event},
};

/// What is known of a loss.
pub(super) struct Held<'h> {
    pub(super) redis: &'h Redis,
    pub(super) means: &'h Means,
    pub(super) event: Event,
    pub(super) comparison: &'h Comparison,
}

impl Stage {
    /// The reason for a loss.
    pub(super) fn cause(&self, held: &Held<'_>) -> Step<Cause> {
        let (set, &Held { redis, means, event, .. }) = (self.set()?, held);
        let directory = &means.directory;
        let of_container = matches!(event, Event::ContainerKilled | Event::ContainerTerminated | Event::NodeRebooted);
        let in_memory = means.volume.as_ref().is_some_and(|volume| volume["emptyDir"]["medium"] == "Memory");
        let told = |text: String, place: Option<Place>| Cause { text, place: place.filter(|place| place.line > 0) };
        let volume = means.volume.as_ref().and_then(|volume| volume["name"].as_str());
        let place_of_volume = || volume.and_then(|name| place_of_volume(&set, redis, name));
        if means.on_no_volume() {
            let (aside, place) = match claim_elsewhere(&set, redis) {
                Some((claim, path, place)) => (format!("; claim {claim} is mounted at {path}"), Some(place)),
                None => (unused_claim(&set, redis), None),
            };
            let place = place.unwrap_or_else(|| redis.role.server.id.place.clone());
            return Ok(told(format!("the data directory {directory} is on no volume{aside}"), Some(place)));
        }
        if means.storage == Storage::Node && (!of_container || event == Event::NodeRebooted && in_memory) {
            let kind = means.volume.as_ref().map_or("a volume of the pod", |volume| match volume {
                volume if !volume["hostPath"].is_null() => "a directory of its node (hostPath)",
                _ if in_memory => "an emptyDir in memory",
                _ if redis.data_in_container => "on no volume",
                _ if redis.of_compose => "an anonymous volume",
                volume if !volume["emptyDir"].is_null() => "an emptyDir",
                _ => "a volume that is deleted with its pod",
            });
            return Ok(told(format!("the data directory {directory} is {kind}{}", unused_claim(&set, redis)), place_of_volume()));
        }
        let setting = |name: &str| self.place_of_setting(&[name]);
        let is_orderly = matches!(event, Event::ContainerTerminated | Event::PodDeleted | Event::Rollout | Event::NodeDrained);
        if !means.append_only && !means.snapshots {
            return Ok(told("Redis writes nothing to disk: appendonly is off and save is empty".to_owned(), setting("save")));
        }
        if !means.append_only && event == Event::Rollout && redis.workload.kind == "Deployment" {
            let text = "the new pod starts before the old one has saved: set strategy.type to Recreate, or turn on appendonly";
            return Ok(told(text.to_owned(), set.get(&redis.workload).map(|object| object.place_of("/spec/strategy"))));
        }
        if !means.append_only && is_orderly {
            let text = "Redis was killed before it could save: SIGTERM did not end it within its grace period";
            return Ok(told(text.to_owned(), self.place_of_field("/command")));
        }
        if !means.append_only {
            let text = "appendonly is off: Redis loses what it has written since its last snapshot when it is killed";
            return Ok(told(text.to_owned(), setting("appendonly")));
        }
        let text = format!("although appendonly is on and {directory} is on a volume: {}", held.comparison);
        Ok(told(text, self.place_of_data()))
    }
}

/// Where the workload defines a volume, or the template of its claim.
fn place_of_volume(set: &ManifestSet, redis: &Redis, name: &str) -> Option<Place> {
    let workload = Workload::of(set.get(&redis.workload)?)?;
    let (pointer, _) = workload.volume(name).or_else(|| workload.claim_template(name))?;
    Some(workload.object.place_of(&pointer))
}

/// A claim that Redis' container mounts beside the data directory: its name, where it is mounted, and the line that says so.
fn claim_elsewhere(set: &ManifestSet, redis: &Redis) -> Option<(String, String, Place)> {
    let workload = Workload::of(set.get(&redis.workload)?)?;
    let container = workload.containers().find(|container| container.pointer == redis.container_pointer())?;
    container.items("volumeMounts").find_map(|(pointer, mount)| {
        let name = mount["name"].as_str()?;
        let claim = match workload.volume(name) {
            Some((_, volume)) => volume["persistentVolumeClaim"]["claimName"].as_str()?.to_owned(),
            None => workload.claim_template(name).map(|_| name.to_owned())?,
        };
        Some((claim, mount["mountPath"].as_str()?.to_owned(), workload.object.place_of(&format!("{pointer}/mountPath"))))
    })
}

/// A claim of the namespace that no workload mounts was most likely meant to hold the data; empty where there is none.
fn unused_claim(set: &ManifestSet, redis: &Redis) -> String {
    let mut claims = set.idle_claims().into_values().filter(|claim| claim.namespace() == redis.workload.namespace);
    claims.next().map_or_else(String::new, |claim| {
        format!("; claim {} is mounted by nothing ({}:{})", claim.name(), claim.place.file.display(), claim.place.line)
    })
}
