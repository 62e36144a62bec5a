//! Watches the pods of all workloads during and after a step: which processes end, how long a
//! workload has no ready pod, and whether a rollout is under way.
//!
//! A step such as a shell command may restart anything, and only the target can show what it did.
//! The *old pods* are those that ran when the step began. Kubernetes raises an object's
//! *generation* each time that its `spec` changes.

use crate::steps::{StepResult, stage::live::is_terminating};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey,
    json::{holds, text},
};
use redis_conformance_observation::log::{Fact, FaultLog, WorkloadEffect};
use redis_conformance_survival::fault::key_of;
use redis_conformance_target::{
    RESTARTS, Target, permanent_obstacle, pod_belongs_to, status::ContainerStatus,
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    rc::Rc,
    time::{Duration, Instant},
};

/// How long an operator gets to change a workload after its resource has changed.
const OPERATOR_DELAY: Duration = Duration::from_secs(10);

/// Tracks the workloads that ran when a step began.
#[derive(Debug, Default)]
pub(super) struct PodWatch(BTreeMap<ObjectKey, WatchedWorkload>);

#[derive(Debug, Default)]
struct WatchedWorkload {
    /// Its `metadata.generation` when the step began.
    generation: Value,
    /// The custom resource for which an operator runs the workload. `None` without an operator.
    custom_resource: Option<WatchedResource>,
    /// The pods that ran when the step began.
    old_pods: Vec<Value>,
    /// Whether a process of an old pod has ended since.
    has_lost_process: bool,
    /// The time of the previous poll, if it found no ready pod. `None` if it found one.
    last_unready_poll: Option<Instant>,
    /// The total time without a ready pod.
    unready_for: Duration,
}

/// The custom resource for which an operator runs a workload.
#[derive(Debug)]
struct WatchedResource {
    key: ObjectKey,
    /// Its `metadata.generation` when the step began.
    generation: Value,
    /// When a poll first saw another generation.
    changed_at: Option<Instant>,
}

impl WatchedWorkload {
    /// Reads the workload from the cluster, and returns whether its controller or its operator is
    /// going to delete a pod. This also notes when the operator's custom resource has changed.
    async fn poll_will_lose_pod(
        &mut self,
        target: &dyn Target,
        key: &ObjectKey,
    ) -> StepResult<bool> {
        if let Some(resource) = &mut self.custom_resource
            && generation_of(target, &resource.key).await? != resource.generation
        {
            resource.changed_at.get_or_insert_with(Instant::now);
        }
        let live = target.get(key).await?;
        Ok(live.is_some_and(|live| self.will_lose_pod(&live)))
    }

    /// Whether the workload's controller or its operator is going to delete a pod. `live` is the
    /// workload as it is in the cluster now.
    fn will_lose_pod(&self, live: &Value) -> bool {
        let resource_changed_at =
            self.custom_resource.as_ref().and_then(|resource| resource.changed_at);
        if live["metadata"]["generation"] == self.generation {
            // The workload is unchanged. But if the step has just edited the custom resource, the
            // operator may still be about to change it.
            return resource_changed_at.is_some_and(|time| time.elapsed() < OPERATOR_DELAY);
        }

        // With the update strategy `OnDelete`, the controller deletes no pod. An operator then
        // deletes those of the older template itself.
        controller_will_delete_pod(live)
            || (resource_changed_at.is_some() && has_pods_of_older_template(live))
    }
}

/// How many old pods a workload still has. A rollout makes progress while these numbers change.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct OldPodCounts {
    remaining: usize,
    /// How many of the remaining pods are terminating.
    terminating: usize,
}

/// A workload whose old pods have not all gone.
pub(super) struct UnfinishedRollout {
    pub(super) workload: ObjectKey,
    pub(super) old_pod_counts: OldPodCounts,
    /// Why a new pod cannot start.
    pub(super) obstacle: Option<String>,
}

impl PodWatch {
    /// Starts watching the workloads of the manifests that have running pods, except for Jobs. It
    /// also watches those in `stopped`, which a fault keeps without pods.
    pub(super) async fn start(
        target: &dyn Target,
        manifests: &ManifestSet,
        stopped: Vec<ObjectKey>,
    ) -> StepResult<Self> {
        let mut workloads: BTreeMap<_, _> =
            stopped.into_iter().map(|key| (key, WatchedWorkload::default())).collect();
        for pod in target.list("Pod", None).await? {
            let key = workload_of(&pod);
            let is_running = !is_terminating(&pod)
                && ContainerStatus::long_running(&pod).any(|status| status.is_running());
            if is_running && key.kind != "Job" && manifests.get(&key).is_some() {
                workloads.entry(key).or_default().old_pods.push(pod);
            }
        }

        for (key, workload) in &mut workloads {
            workload.generation = generation_of(target, key).await?;
            if let Some(resource) = manifests.get(key).and_then(Object::owning_custom_resource) {
                let generation = generation_of(target, &resource).await?;
                workload.custom_resource =
                    Some(WatchedResource { key: resource, generation, changed_at: None });
            }
        }
        Ok(Self(workloads))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Updates which processes have ended and how long no pod was ready. Returns all live pods.
    pub(super) async fn poll(&mut self, target: &dyn Target) -> StepResult<Vec<Value>> {
        let pods = target.list("Pod", None).await?;
        let now = Instant::now();
        for (key, workload) in &mut self.0 {
            workload.has_lost_process |=
                workload.old_pods.iter().any(|old_pod| has_ended(old_pod, &pods));

            let has_ready_pod = pods
                .iter()
                .any(|pod| pod_belongs_to(pod, key) && !is_terminating(pod) && holds(pod, "Ready"));
            if has_ready_pod {
                workload.last_unready_poll = None;
                continue;
            }

            // The time between two polls counts only if neither of them found a ready pod.
            if let Some(previous_poll) = workload.last_unready_poll {
                workload.unready_for += now - previous_poll;
            }
            workload.last_unready_poll = Some(now);
        }
        Ok(pods)
    }

    /// Logs what the polls so far have shown of the step's effect.
    pub(super) fn log_effect(&self, log: &FaultLog, step: usize) {
        let effects = self.0.iter().map(|(key, workload)| {
            let has_lost_process = workload.has_lost_process;
            let was_down = has_lost_process || workload.old_pods.is_empty();
            let outage = was_down.then_some(workload.unready_for);
            (key.clone(), WorkloadEffect { has_lost_process, outage })
        });
        log.add_to_step(step, Instant::now(), Fact::Workloads(Rc::new(effects.collect())));
    }

    /// Returns the workloads that the step changed, and whose controller leaves pods of the old
    /// version running. That happens with `paused`, `OnDelete` or a `partition`.
    pub(super) async fn partly_updated_workloads(
        &self,
        target: &dyn Target,
    ) -> StepResult<Vec<ObjectKey>> {
        let mut held_back = Vec::new();
        for (key, workload) in &self.0 {
            if !matches!(key.kind.as_str(), "Deployment" | "StatefulSet") {
                continue;
            }
            let Some(live) = target.get(key).await? else { continue };
            let has_changed = live["metadata"]["generation"] != workload.generation;
            if has_changed
                && has_pods_of_older_template(&live)
                && !controller_will_delete_pod(&live)
            {
                held_back.push(key.clone());
            }
        }
        Ok(held_back)
    }

    /// Polls, and returns the first rollout that the step has begun and that is not over.
    pub(super) async fn poll_unfinished_rollout(
        &mut self,
        target: &dyn Target,
    ) -> StepResult<Option<UnfinishedRollout>> {
        // A controller counts a pod as replaced only after it has deleted that pod. So the
        // workloads are read first and the pods last, and no deletion is missed in between.
        let mut about_to_lose_pod = Vec::new();
        for (key, workload) in &mut self.0 {
            if workload.poll_will_lose_pod(target, key).await? {
                about_to_lose_pod.push(key.clone());
            }
        }

        let pods = self.poll(target).await?;
        for (key, workload) in &self.0 {
            let (old_pods, new_pods): (Vec<&Value>, Vec<&Value>) = pods
                .iter()
                .filter(|pod| pod_belongs_to(pod, key))
                .partition(|pod| find_same_pod(pod, &workload.old_pods).is_some());
            let terminating_count = old_pods.iter().filter(|pod| is_terminating(pod)).count();
            if terminating_count == 0 && !about_to_lose_pod.contains(key) {
                continue;
            }

            // While an old pod is terminating, the rollout is still moving. Otherwise, look for a
            // new pod that holds it up, such as one that still crashes after `RESTARTS` restarts.
            let obstacle = if terminating_count == 0 {
                // The empty name matches no container, so a main container's missing image does not
                // count as an obstacle.
                let no_main_container = "";
                new_pods
                    .into_iter()
                    .find_map(|pod| permanent_obstacle(pod, no_main_container, RESTARTS))
            } else {
                None
            };
            return Ok(Some(UnfinishedRollout {
                workload: key.clone(),
                old_pod_counts: OldPodCounts {
                    remaining: old_pods.len(),
                    terminating: terminating_count,
                },
                obstacle: obstacle.map(|obstacle| obstacle.words),
            }));
        }
        Ok(None)
    }
}

/// Returns the object's `metadata.generation`, or null if the object does not exist.
async fn generation_of(target: &dyn Target, key: &ObjectKey) -> StepResult<Value> {
    Ok(target.get(key).await?.unwrap_or_default()["metadata"]["generation"].clone())
}

/// Whether a Deployment or StatefulSet still has pods of an older template.
fn has_pods_of_older_template(workload: &Value) -> bool {
    let count = |field: &str| workload["status"][field].as_u64().unwrap_or(0);
    count("updatedReplicas") < count("replicas")
}

/// Returns the key of the workload that owns the pod, or of the pod itself if it has no owner.
fn workload_of(pod: &Value) -> ObjectKey {
    let mut kind = text(pod, "/metadata/ownerReferences/0/kind");
    let mut name = text(pod, "/metadata/ownerReferences/0/name");
    if kind.is_empty() {
        return key_of(pod);
    }

    // A ReplicaSet has the name of its Deployment, followed by a hash.
    if kind == "ReplicaSet"
        && let Some((deployment, _hash)) = name.rsplit_once('-')
    {
        kind = "Deployment";
        name = deployment;
    }
    ObjectKey { kind: kind.to_owned(), name: name.to_owned(), ..key_of(pod) }
}

fn find_same_pod<'p>(pod: &Value, pods: &'p [Value]) -> Option<&'p Value> {
    pods.iter().find(|other| other["metadata"]["uid"] == pod["metadata"]["uid"])
}

/// Whether the old pod is gone or terminating, or one of its running containers has stopped or
/// restarted since.
fn has_ended(old_pod: &Value, live_pods: &[Value]) -> bool {
    let Some(pod) = find_same_pod(old_pod, live_pods) else { return true };
    if is_terminating(pod) {
        return true;
    }
    ContainerStatus::long_running(old_pod).filter(ContainerStatus::is_running).any(|old_status| {
        let status = ContainerStatus::for_container(pod, old_status.name);
        status.restarts > old_status.restarts || !status.is_running()
    })
}

/// The numbers of pods that a controller reports.
struct ControllerPodCounts {
    current: u64,
    updated: u64,
    desired: u64,
}

/// Whether the workload's controller is going to delete a pod.
fn controller_will_delete_pod(workload: &Value) -> bool {
    let number = |pointer: &str| workload.pointer(pointer).and_then(Value::as_u64).unwrap_or(0);
    let counts = match text(workload, "/kind") {
        "Deployment" | "StatefulSet" => ControllerPodCounts {
            current: number("/status/replicas"),
            updated: number("/status/updatedReplicas"),
            desired: number("/spec/replicas"),
        },
        "DaemonSet" => ControllerPodCounts {
            current: number("/status/currentNumberScheduled"),
            updated: number("/status/updatedNumberScheduled"),
            desired: number("/status/desiredNumberScheduled"),
        },
        _ => return false,
    };
    if workload["spec"]["paused"] == true {
        return false;
    }

    // The counts are out of date until the controller has seen the latest change of the `spec`.
    let has_unseen_change = number("/status/observedGeneration") < number("/metadata/generation");
    let has_surplus_pods = counts.current > counts.desired;
    if has_unseen_change || has_surplus_pods {
        return true;
    }

    let is_manual = text(workload, "/spec/updateStrategy/type") == "OnDelete";
    let partition = number("/spec/updateStrategy/rollingUpdate/partition");
    // The pods below a StatefulSet's `partition` keep their old version.
    !is_manual && counts.updated + partition < counts.current
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case::untouched(None, 1, 3, false)]
    #[case::not_yet_passed_on(Some(0), 1, 3, true)]
    #[case::no_change_of_the_pods(Some(11), 1, 3, false)]
    #[case::between_two_deletions(Some(11), 2, 1, true)]
    #[case::done(Some(0), 2, 3, false)]
    fn the_rollout_of_an_operator_begins_with_its_resource(
        #[case] changed_ago: Option<u64>,
        #[case] generation: u8,
        #[case] updated: u8,
        #[case] lasts: bool,
    ) {
        let key = ObjectKey {
            kind: "RedisFailover".into(),
            namespace: "shop".into(),
            name: "redis".into(),
        };
        let changed_at = changed_ago.map(|seconds| Instant::now() - Duration::from_secs(seconds));
        let operator = Some(WatchedResource { key, generation: json!(1), changed_at });
        let watched = WatchedWorkload {
            generation: json!(1),
            custom_resource: operator,
            ..WatchedWorkload::default()
        };

        let status =
            json!({"observedGeneration": generation, "replicas": 3, "updatedReplicas": updated});
        let spec = json!({"replicas": 3, "updateStrategy": {"type": "OnDelete"}});
        let live = json!({"kind": "StatefulSet", "metadata": {"generation": generation}, "spec": spec, "status": status});
        assert_eq!(watched.will_lose_pod(&live), lasts);
    }

    #[rstest::rstest]
    #[case::not_yet_observed(json!({}), [1, 3, 3], true)]
    #[case::under_way(json!({}), [2, 3, 1], true)]
    #[case::scaled_down(json!({}), [2, 4, 4], true)]
    #[case::scaled_up(json!({}), [2, 2, 2], false)]
    #[case::done(json!({}), [2, 3, 3], false)]
    #[case::on_delete(json!({"type": "OnDelete"}), [2, 3, 0], false)]
    #[case::at_its_partition(json!({"rollingUpdate": {"partition": 2}}), [2, 3, 1], false)]
    fn a_rollout_lasts_while_the_controller_has_a_pod_to_delete(
        #[case] strategy: Value,
        #[case] counts: [u8; 3],
        #[case] lasts: bool,
    ) {
        let status = json!({"observedGeneration": counts[0], "replicas": counts[1], "updatedReplicas": counts[2]});
        let spec = json!({"replicas": 3, "updateStrategy": strategy});
        let workload = json!({"kind": "StatefulSet", "metadata": {"generation": 2}, "spec": spec, "status": status});
        assert_eq!(controller_will_delete_pod(&workload), lasts);
    }
}
