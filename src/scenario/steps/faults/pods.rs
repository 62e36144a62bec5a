//! Watches the pods of all workloads during and after a step: which processes end, how long none is ready, and whether a rollout is under way.

use crate::{
    manifest::{
        ManifestSet, ObjectKey,
        json::{holds, text},
    },
    scenario::steps::{Step, stage::live::is_terminating},
    survival::fault::key_of,
    targets::{RESTARTS, Target, is_of, permanent_obstacle, status::ContainerStatus},
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

/// The workloads that ran when a step began.
#[derive(Debug, Default)]
pub(super) struct PodWatch(BTreeMap<ObjectKey, WatchedWorkload>);

#[derive(Debug, Default)]
struct WatchedWorkload {
    generation: Value,
    old_pods: Vec<Value>,
    has_ended: bool,
    /// The last poll, if no pod was ready then.
    unready_at: Option<Instant>,
    unready_for: Duration,
}

/// A workload whose old pods have not all gone.
pub(super) struct Rollout {
    pub(super) workload: ObjectKey,
    /// How many old pods are left, and how many of them are terminating.
    pub(super) progress: (usize, usize),
    /// Why a new pod cannot start.
    pub(super) obstacle: Option<String>,
}

impl PodWatch {
    /// `stopped` are the workloads that a fault keeps without pods.
    pub(super) async fn start(target: &dyn Target, set: &ManifestSet, stopped: Vec<ObjectKey>) -> Step<Self> {
        let mut workloads: BTreeMap<_, _> = stopped.into_iter().map(|key| (key, WatchedWorkload::default())).collect();
        for pod in target.list("Pod", None).await? {
            let key = workload_of(&pod);
            let is_running = !is_terminating(&pod) && ContainerStatus::lasting(&pod).any(|status| status.is_running());
            if is_running && key.kind != "Job" && set.get(&key).is_some() {
                workloads.entry(key).or_default().old_pods.push(pod);
            }
        }

        for (key, workload) in &mut workloads {
            workload.generation = target.get(key).await?.unwrap_or_default()["metadata"]["generation"].clone();
        }
        Ok(Self(workloads))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn watches(&self, workload: &ObjectKey) -> bool {
        self.0.contains_key(workload)
    }

    /// Returns all pods.
    pub(super) async fn poll(&mut self, target: &dyn Target) -> Step<Vec<Value>> {
        let pods = target.list("Pod", None).await?;
        let now = Instant::now();
        for (key, workload) in &mut self.0 {
            workload.has_ended |= workload.old_pods.iter().any(|old| has_ended(old, &pods));
            if pods.iter().any(|pod| is_of(pod, key) && !is_terminating(pod) && holds(pod, "Ready")) {
                workload.unready_at = None;
            } else if let Some(previous) = workload.unready_at.replace(now) {
                workload.unready_for += now - previous;
            }
        }
        Ok(pods)
    }

    /// The workloads of which a process has ended.
    pub(super) fn ended(&self) -> impl Iterator<Item = &ObjectKey> {
        self.0.iter().filter(|(_, workload)| workload.has_ended).map(|(key, _)| key)
    }

    /// How long each workload that was ended or started had no ready pod.
    pub(super) fn outages(&self) -> BTreeMap<ObjectKey, Duration> {
        let hit = self.0.iter().filter(|(_, workload)| workload.has_ended || workload.old_pods.is_empty());
        hit.map(|(key, workload)| (key.clone(), workload.unready_for)).collect()
    }

    /// The workloads that the step changed, and whose controller leaves pods of the old version running.
    pub(super) async fn held_back(&self, target: &dyn Target) -> Step<Vec<ObjectKey>> {
        let mut all = Vec::new();
        for (key, workload) in self.0.iter().filter(|(key, _)| matches!(key.kind.as_str(), "Deployment" | "StatefulSet")) {
            let Some(live) = target.get(key).await? else { continue };
            let count = |field: &str| live["status"][field].as_u64().unwrap_or(0);
            let has_old_pods = count("updatedReplicas") < count("replicas");
            if live["metadata"]["generation"] != workload.generation && has_old_pods && !has_outdated_pods(&live) {
                all.push(key.clone());
            }
        }
        Ok(all)
    }

    /// Polls, and returns the first rollout that the step has begun and that is not over.
    pub(super) async fn rollout(&mut self, target: &dyn Target) -> Step<Option<Rollout>> {
        // A controller counts a pod as replaced only after it has deleted it, so the pods are read last.
        let mut outdated = Vec::new();
        for (key, workload) in &self.0 {
            let Some(live) = target.get(key).await? else { continue };
            if live["metadata"]["generation"] != workload.generation && has_outdated_pods(&live) {
                outdated.push(key.clone());
            }
        }

        let pods = self.poll(target).await?;
        for (key, workload) in &self.0 {
            let own = pods.iter().filter(|pod| is_of(pod, key));
            let (old, new): (Vec<&Value>, Vec<&Value>) = own.partition(|pod| same_pod(pod, &workload.old_pods).is_some());
            let terminating = old.iter().filter(|pod| is_terminating(pod)).count();
            let is_ending = terminating > 0;
            if is_ending || outdated.contains(key) {
                let obstacle = new.into_iter().find_map(|pod| permanent_obstacle(pod, "", RESTARTS)).filter(|_| !is_ending);
                let progress = (old.len(), terminating);
                return Ok(Some(Rollout { workload: key.clone(), progress, obstacle: obstacle.map(|obstacle| obstacle.words) }));
            }
        }
        Ok(None)
    }
}

fn workload_of(pod: &Value) -> ObjectKey {
    let owner = text(pod, "/metadata/ownerReferences/0/name");
    let (kind, name) = match (text(pod, "/metadata/ownerReferences/0/kind"), owner.rsplit_once('-')) {
        ("", _) => return key_of(pod),
        ("ReplicaSet", Some((deployment, _))) => ("Deployment", deployment),
        (kind, _) => (kind, owner),
    };
    ObjectKey { kind: kind.to_owned(), name: name.to_owned(), ..key_of(pod) }
}

fn same_pod<'p>(pod: &Value, pods: &'p [Value]) -> Option<&'p Value> {
    pods.iter().find(|other| other["metadata"]["uid"] == pod["metadata"]["uid"])
}

fn has_ended(old: &Value, pods: &[Value]) -> bool {
    let Some(pod) = same_pod(old, pods).filter(|pod| !is_terminating(pod)) else { return true };
    ContainerStatus::lasting(old).filter(ContainerStatus::is_running).any(|before| {
        let status = ContainerStatus::of(pod, before.name);
        status.restarts > before.restarts || !status.is_running()
    })
}

/// Whether its controller is going to delete a pod.
fn has_outdated_pods(workload: &Value) -> bool {
    let number = |pointer: &str| workload.pointer(pointer).and_then(Value::as_u64).unwrap_or(0);
    let (pods, updated, wanted) = match text(workload, "/kind") {
        "Deployment" | "StatefulSet" => ("/status/replicas", "/status/updatedReplicas", "/spec/replicas"),
        "DaemonSet" => ("/status/currentNumberScheduled", "/status/updatedNumberScheduled", "/status/desiredNumberScheduled"),
        _ => return false,
    };
    if workload["spec"]["paused"] == true {
        return false;
    }
    if number("/status/observedGeneration") < number("/metadata/generation") || number(pods) > number(wanted) {
        return true;
    }

    let is_manual = text(workload, "/spec/updateStrategy/type") == "OnDelete";
    !is_manual && number(updated) + number("/spec/updateStrategy/rollingUpdate/partition") < number(pods)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case::not_yet_observed(json!({}), [1, 3, 3], true)]
    #[case::under_way(json!({}), [2, 3, 1], true)]
    #[case::scaled_down(json!({}), [2, 4, 4], true)]
    #[case::scaled_up(json!({}), [2, 2, 2], false)]
    #[case::done(json!({}), [2, 3, 3], false)]
    #[case::on_delete(json!({"type": "OnDelete"}), [2, 3, 0], false)]
    #[case::at_its_partition(json!({"rollingUpdate": {"partition": 2}}), [2, 3, 1], false)]
    fn a_rollout_lasts_while_the_controller_has_a_pod_to_delete(#[case] strategy: Value, #[case] counts: [u8; 3], #[case] lasts: bool) {
        let status = json!({"observedGeneration": counts[0], "replicas": counts[1], "updatedReplicas": counts[2]});
        let spec = json!({"replicas": 3, "updateStrategy": strategy});
        let workload = json!({"kind": "StatefulSet", "metadata": {"generation": 2}, "spec": spec, "status": status});
        assert_eq!(has_outdated_pods(&workload), lasts);
    }
}
