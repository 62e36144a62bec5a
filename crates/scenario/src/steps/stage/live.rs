//! Reads the live pods and Kubernetes events of any workload, and waits for its pods.

use crate::steps::{Failure, StepResult, stage::ScenarioStage};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    wait::{Look, Until},
};
use redis_conformance_manifest::{
    ObjectKey, Workload,
    json::{condition, holds, list, text},
};
use redis_conformance_survival::fault::key_of;
use redis_conformance_target::{
    ContainerRef, Target, pod_belongs_to,
    status::{ContainerStatus, container_spec},
};
use serde_json::Value;
use std::{cell::Cell, path::Path, time::Duration};

// Kubernetes' defaults for the fields of a probe.
const DEFAULT_PERIOD_SECONDS: u64 = 10;
const DEFAULT_FAILURE_THRESHOLD: u64 = 3;
const DEFAULT_SUCCESS_THRESHOLD: u64 = 1;

/// Returns the pods of a workload, terminating ones included.
pub async fn pods_of(target: &dyn Target, workload: &ObjectKey) -> StepResult<Vec<Value>> {
    let mut pods = target.list("Pod", Some(&workload.namespace)).await?;
    pods.retain(|pod| pod_belongs_to(pod, workload));
    Ok(pods)
}

impl ScenarioStage {
    /// Waits until `is_done` returns true. It receives the workload's pods, and the number of pods
    /// that the workload asks for. Returns the pods that are not terminating. A container that
    /// cannot start ends the wait.
    pub async fn await_pods(
        &mut self,
        key: &ObjectKey,
        is_done: impl Fn(&[Value], u64) -> StepResult<bool>,
    ) -> StepResult<Vec<Value>> {
        let target = self.target().await?;
        let mut timeout = self.default_timeout();
        if let Some(workload) = self.set()?.get(key).and_then(Workload::of) {
            timeout += allowed_start_duration(&workload);
        }

        // Each poll updates this flag, so after a timeout it describes the last state.
        let has_unschedulable = Cell::new(false);
        let poll = || poll_pods(target.as_ref(), key, &is_done, &has_unschedulable);
        let condition = format!("the pods of {key} to be ready");
        let wait = async {
            let pods = Until::within(timeout).on(target.changes()).met(&condition, poll).await;
            let autoscaler_time = target.new_node_timeout();
            if pods.is_ok() || !has_unschedulable.get() || autoscaler_time.is_zero() {
                return pods;
            }
            Until::within(autoscaler_time).on(target.changes()).met(&condition, poll).await
        };
        let pods = self.await_unless_start_fails(std::slice::from_ref(key), wait).await;

        // If a pod fits on no node of the test cluster, a failure is not the fault of the
        // manifests.
        let no_fitting_node = has_unschedulable.get().then(|| {
            Assumption::hindering(
                AssumptionKind::Invented,
                "nodes",
                format!("no node here can run {key}"),
            )
        });
        pods.map_err(|failure| failure.skipped_if_explained_by(no_fitting_node))
    }

    /// Waits until the workload has all its pods, and each is ready and passes `is_acceptable`.
    pub async fn await_ready_pods(
        &mut self,
        key: &ObjectKey,
        is_acceptable: impl Fn(&Value) -> StepResult<bool>,
    ) -> StepResult<Vec<Value>> {
        self.await_pods(key, |pods, desired| are_all_ready(pods, desired, &is_acceptable)).await
    }
}

/// Polls a workload's pods once, and sets `has_unschedulable` to whether one cannot be scheduled.
async fn poll_pods(
    target: &dyn Target,
    key: &ObjectKey,
    is_done: impl Fn(&[Value], u64) -> StepResult<bool>,
    has_unschedulable: &Cell<bool>,
) -> StepResult<Look<Vec<Value>>> {
    let Some(workload) = target.get(key).await? else {
        return Err(Failure::broken(format!("{key} was not applied")));
    };
    let mut pods = pods_of(target, key).await?;
    has_unschedulable.set(pods.iter().any(is_unschedulable));

    if is_done(&pods, desired_pods(&workload))? {
        pods.retain(|pod| !is_terminating(pod));
        return Ok(Look::Ready(pods));
    }
    let events = target.list("Event", Some(&key.namespace)).await?;
    Ok(Look::NotYet(describe_pods(&pods, &events, key)))
}

/// Returns how many pods a live workload asks for, but at least 1.
fn desired_pods(workload: &Value) -> u64 {
    let replicas = workload["spec"]["replicas"].as_u64();
    let daemon_pods = workload["status"]["desiredNumberScheduled"].as_u64();
    replicas.or(daemon_pods).unwrap_or(1).max(1)
}

fn is_unschedulable(pod: &Value) -> bool {
    condition(pod, "PodScheduled").is_some_and(|scheduled| scheduled["status"] == "False")
}

/// Whether at least `desired` pods are not terminating, and all of those are ready and acceptable.
fn are_all_ready(
    pods: &[Value],
    desired: u64,
    is_acceptable: impl Fn(&Value) -> StepResult<bool>,
) -> StepResult<bool> {
    let mut pod_count: u64 = 0;
    let mut all_ready = true;
    for pod in pods.iter().filter(|pod| !is_terminating(pod)) {
        pod_count += 1;
        all_ready &= is_acceptable(pod)? && holds(pod, "Ready");
    }
    Ok(pod_count >= desired && all_ready)
}

/// Returns the volume that holds this directory of a container.
pub(in crate::steps) fn volume_at<'p>(
    pod: &'p Value,
    container: &str,
    directory: &str,
) -> Option<&'p Value> {
    let container = container_spec(pod, container)?;
    let mounts = list(container, "/volumeMounts")
        .iter()
        .filter(|mount| Path::new(directory).starts_with(text(mount, "/mountPath")));
    let deepest = mounts.max_by_key(|mount| text(mount, "/mountPath").len())?;
    list(pod, "/spec/volumes").iter().find(|volume| volume["name"] == deepest["name"])
}

/// Whether the pod is being deleted.
pub fn is_terminating(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null()
}

/// Describes the state of each pod for the message of a timeout, or else why there is no pod.
pub(in crate::steps) fn describe_pods(
    pods: &[Value],
    events: &[Value],
    workload: &ObjectKey,
) -> String {
    if pods.is_empty() {
        // The workload or its ReplicaSet has a warning if it could not create a pod.
        let warning = events.iter().rfind(|event| {
            event["type"] == "Warning" && creates_pods_of(workload, &event["involvedObject"])
        });
        let reason = match warning {
            Some(warning) => describe_event(warning),
            None => last_event(events, workload),
        };
        return format!("no pod of {workload}; {reason}");
    }

    let descriptions: Vec<String> = pods.iter().map(|pod| describe_pod(pod, events)).collect();
    descriptions.join(" | ")
}

fn describe_pod(pod: &Value, events: &[Value]) -> String {
    let name = key_of(pod).name;
    let phase = pod["status"]["phase"].as_str().unwrap_or("without a phase");
    let terminating_note = if is_terminating(pod) { ", ending" } else { "" };
    let containers: Vec<String> =
        ContainerStatus::long_running(pod).map(describe_container).collect();
    format!(
        "{name} is {phase}{terminating_note} [{}]; {}",
        containers.join(", "),
        last_event_of_pod(events, pod)
    )
}

fn describe_container(status: ContainerStatus<'_>) -> String {
    let ContainerStatus { name, ready, state, restarts, .. } = status;
    let readiness = if ready { "ready" } else { "not ready" };
    format!("{name} {readiness}, {state}, restarts {restarts}")
}

/// Returns the reason and message of the last event about the object.
pub(in crate::steps) fn last_event(events: &[Value], key: &ObjectKey) -> String {
    describe_last_event(events, key, |object| {
        object["kind"] == key.kind.as_str() && object["name"] == key.name.as_str()
    })
}

/// Returns the reason and message of the last event about this pod. It compares UIDs, because a
/// StatefulSet reuses the names of its pods.
pub(in crate::steps) fn last_event_of_pod(events: &[Value], pod: &Value) -> String {
    describe_last_event(events, &key_of(pod), |object| object["uid"] == pod["metadata"]["uid"])
}

fn describe_last_event(
    events: &[Value],
    key: &ObjectKey,
    is_the_object: impl Fn(&Value) -> bool,
) -> String {
    match events.iter().rfind(|event| is_the_object(&event["involvedObject"])) {
        Some(event) => describe_event(event),
        None => format!("no event about {key}"),
    }
}

fn describe_event(event: &Value) -> String {
    format!(
        "{}: {}",
        event["reason"].as_str().unwrap_or_default(),
        event["message"].as_str().unwrap_or_default()
    )
}

/// Whether an object creates the pods of the workload: it is the workload itself, or its ReplicaSet
/// or Job, which is named `WORKLOAD-HASH`.
fn creates_pods_of(workload: &ObjectKey, object: &Value) -> bool {
    let kind = object["kind"].as_str().unwrap_or_default();
    let name = object["name"].as_str().unwrap_or_default();
    if kind == workload.kind && name == workload.name {
        return true;
    }

    let hash = name.strip_prefix(&workload.name).and_then(|rest| rest.strip_prefix('-'));
    matches!(kind, "ReplicaSet" | "Job") && hash.is_some_and(|hash| !hash.contains('-'))
}

/// Returns how often the container was restarted.
pub(in crate::steps) fn restarts(pod: &Value, container: &str) -> u64 {
    ContainerStatus::for_container(pod, container).restarts
}

/// Returns the reference by which a target finds this container of the pod.
pub fn container_in(pod: &Value, container: &str) -> ContainerRef {
    let key = key_of(pod);
    ContainerRef { namespace: key.namespace, pod: key.name, container: container.to_owned() }
}

/// Returns how long the manifests allow a workload to take until its pods are ready.
pub fn allowed_start_duration(workload: &Workload<'_>) -> Duration {
    let spec = &workload.object.json["spec"];
    let slowest_container =
        workload.containers().map(|container| seconds_until_ready(container.json)).max();
    let min_ready_seconds = spec["minReadySeconds"].as_u64().unwrap_or(0);
    let seconds_per_pod = slowest_container.unwrap_or(0) + min_ready_seconds;

    let starts_one_by_one =
        workload.object.kind() == "StatefulSet" && spec["podManagementPolicy"] != "Parallel";
    let sequential_starts =
        if starts_one_by_one { workload.replicas().unwrap_or(1).max(1) } else { 1 };
    Duration::from_secs(seconds_per_pod * sequential_starts)
}

/// Returns how long the startup and readiness probes of a container may take together.
fn seconds_until_ready(container: &Value) -> u64 {
    let startup = &container["startupProbe"];
    let readiness = &container["readinessProbe"];
    probe_seconds(startup, "failureThreshold", DEFAULT_FAILURE_THRESHOLD)
        + probe_seconds(readiness, "successThreshold", DEFAULT_SUCCESS_THRESHOLD)
}

/// Returns how long a probe takes to reach a threshold, or 0 if the probe is not defined.
fn probe_seconds(probe: &Value, threshold_field: &str, default_threshold: u64) -> u64 {
    if probe.is_null() {
        return 0;
    }
    let delay = probe["initialDelaySeconds"].as_u64().unwrap_or(0);
    let period = probe["periodSeconds"].as_u64().unwrap_or(DEFAULT_PERIOD_SECONDS);
    let threshold = probe[threshold_field].as_u64().unwrap_or(default_threshold);
    delay + period * threshold
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[rstest::rstest]
    #[case::of_a_deployment("Deployment", "redis", "ReplicaSet", "redis-7c9f", true)]
    #[case::of_another_deployment("Deployment", "redis", "ReplicaSet", "redis-replica-7c9f", false)]
    #[case::of_a_stateful_set_with_the_same_labels(
        "Deployment",
        "redis",
        "StatefulSet",
        "redis",
        false
    )]
    #[case::of_a_stateful_set("StatefulSet", "redis", "StatefulSet", "redis", true)]
    fn a_pod_belongs_to_the_workload_that_owns_it(
        #[case] kind: &str,
        #[case] name: &str,
        #[case] owner: &str,
        #[case] owner_name: &str,
        #[case] belongs: bool,
    ) {
        let pod = json!({ "metadata": { "namespace": "n", "ownerReferences": [{ "kind": owner, "name": owner_name }] } });
        assert_eq!(
            pod_belongs_to(
                &pod,
                &ObjectKey { kind: kind.into(), namespace: "n".into(), name: name.into() }
            ),
            belongs
        );
    }

    #[test]
    fn what_is_told_of_an_earlier_pod_of_the_name_is_not_told_of_this_one() {
        let event = |uid: &str, reason: &str| json!({ "involvedObject": { "kind": "Pod", "name": "redis-0", "uid": uid }, "reason": reason, "message": "" });
        let pod = json!({ "metadata": { "namespace": "n", "name": "redis-0", "uid": "new" } });
        let events =
            [event("old", "Scheduled"), event("new", "FailedScheduling"), event("old", "Killing")];
        assert_eq!(last_event_of_pod(&events, &pod), "FailedScheduling: ");
        assert_eq!(last_event(&events, &key_of(&pod)), "Killing: ");
        assert!(last_event_of_pod(&events[..1], &pod).starts_with("no event about"));
    }

    #[test]
    fn who_could_make_no_pod_is_told_before_who_asked_for_it() {
        let event = |kind: &str, name: &str, level: &str, reason: &str| json!({ "type": level, "involvedObject": { "kind": kind, "name": name }, "reason": reason, "message": "m" });
        let workload =
            ObjectKey { kind: "Deployment".into(), namespace: "n".into(), name: "redis".into() };
        let scaled = event("Deployment", "redis", "Normal", "ScalingReplicaSet");
        assert_eq!(
            describe_pods(&[], std::slice::from_ref(&scaled), &workload),
            "no pod of Deployment n/redis; ScalingReplicaSet: m"
        );
        let of_another = event("ReplicaSet", "redis-replica-7c9f", "Warning", "FailedMount");
        let refused = event("ReplicaSet", "redis-7c9f", "Warning", "FailedCreate");
        assert_eq!(
            describe_pods(&[], &[refused, of_another, scaled], &workload),
            "no pod of Deployment n/redis; FailedCreate: m"
        );
    }
}
