//! Reads the live pods and events of any workload, and waits for its pods.

use crate::{
    base::{
        assumption::{Assumption, Kind},
        wait::{Look, Until},
    },
    manifest::{
        ObjectKey, Workload,
        json::{condition, holds, list, text},
    },
    scenario::steps::{Failure, Step, stage::Stage},
    survival::fault::key_of,
    targets::{
        ContainerRef, Target, is_of,
        status::{ContainerStatus, container_spec},
    },
};
use serde_json::Value;
use std::{cell::Cell, path::Path, time::Duration};

/// The pods of a workload, terminating ones included.
pub(crate) async fn pods_of(target: &dyn Target, workload: &ObjectKey) -> Step<Vec<Value>> {
    let mut pods = target.list("Pod", Some(&workload.namespace)).await?;
    pods.retain(|pod| is_of(pod, workload));
    Ok(pods)
}

impl Stage {
    /// Waits until `is_done` accepts the workload's pods and the number that it asks for. A
    /// container that cannot start ends the wait.
    pub(crate) async fn await_pods(
        &mut self,
        key: &ObjectKey,
        is_done: impl Fn(&[Value], u64) -> Step<bool>,
    ) -> Step<Vec<Value>> {
        let (target, unschedulable) = (self.target().await?, Cell::new(false));
        let limit = self.default_timeout()
            + self
                .set()?
                .get(key)
                .and_then(Workload::of)
                .as_ref()
                .map(start_time)
                .unwrap_or_default();
        let poll = || async {
            let live = target
                .get(key)
                .await?
                .ok_or_else(|| Failure::broken(format!("{key} was not applied")))?;
            let wanted = live["spec"]["replicas"]
                .as_u64()
                .or(live["status"]["desiredNumberScheduled"].as_u64())
                .unwrap_or(1)
                .max(1);
            let pods = pods_of(target.as_ref(), key).await?;
            unschedulable.set(
                pods.iter()
                    .filter_map(|pod| condition(pod, "PodScheduled"))
                    .any(|scheduled| scheduled["status"] == "False"),
            );
            if is_done(&pods, wanted)? {
                return Ok(Look::Ready(
                    pods.into_iter().filter(|pod| !is_terminating(pod)).collect(),
                ));
            }
            Ok(Look::NotYet(describe(
                &pods,
                &target.list("Event", Some(&key.namespace)).await?,
                key,
            )))
        };
        let wait = Until::within(limit)
            .on(target.changes())
            .met(format!("the pods of {key} to be ready"), poll);
        let pods = self.while_these_start(std::slice::from_ref(key), wait).await;
        let record = unschedulable.get().then(|| {
            Assumption::hindering(Kind::Invented, "nodes", format!("no node here can run {key}"))
        });
        pods.map_err(|failure| failure.held_against(record))
    }

    /// Waits until the workload has all its pods, and each is ready and `counts`.
    pub(crate) async fn ready_pods(
        &mut self,
        key: &ObjectKey,
        counts: impl Fn(&Value) -> Step<bool>,
    ) -> Step<Vec<Value>> {
        let is_done = |pods: &[Value], wanted| {
            let staying = pods.iter().filter(|pod| !is_terminating(pod));
            let fits = staying
                .map(|pod| Ok(counts(pod)? && holds(pod, "Ready")))
                .collect::<Step<Vec<bool>>>()?;
            Ok(fits.len() as u64 >= wanted && !fits.contains(&false))
        };
        self.await_pods(key, is_done).await
    }
}

/// The volume that holds this directory of a container.
pub(in crate::scenario::steps) fn volume_at<'p>(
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

/// Whether the pod is about to be gone.
pub(crate) fn is_terminating(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null()
}

/// What is seen of the pods, in one sentence each.
pub(in crate::scenario::steps) fn describe(
    pods: &[Value],
    events: &[Value],
    workload: &ObjectKey,
) -> String {
    if pods.is_empty() {
        // The workload or its ReplicaSet has a warning if it could not create a pod.
        let warning = events
            .iter()
            .rfind(|event| event["type"] == "Warning" && makes(workload, &event["involvedObject"]));
        return format!(
            "no pod of {workload}; {}",
            warning.map_or_else(|| last_event(events, workload), words)
        );
    }
    pods.iter()
        .map(|pod| {
            let key = key_of(pod);
            let states: Vec<String> = ContainerStatus::lasting(pod).map(state).collect();
            let ending = if is_terminating(pod) { ", ending" } else { "" };
            format!(
                "{} is {}{ending} [{}]; {}",
                key.name,
                pod["status"]["phase"].as_str().unwrap_or("without a phase"),
                states.join(", "),
                last_event_of(events, pod)
            )
        })
        .collect::<Vec<_>>()
        .join(" | ")
}

fn state(ContainerStatus { name, ready, state, restarts, .. }: ContainerStatus<'_>) -> String {
    format!("{name} {}, {state}, restarts {restarts}", if ready { "ready" } else { "not ready" })
}

/// The last event about the object, with its reason.
pub(in crate::scenario::steps) fn last_event(events: &[Value], key: &ObjectKey) -> String {
    last(events, key, |about| {
        about["kind"] == key.kind.as_str() && about["name"] == key.name.as_str()
    })
}

/// The last event about this pod, with its reason, and not about an earlier one of its name, as a
/// StatefulSet makes them.
pub(in crate::scenario::steps) fn last_event_of(events: &[Value], pod: &Value) -> String {
    last(events, &key_of(pod), |about| about["uid"] == pod["metadata"]["uid"])
}

fn last(events: &[Value], key: &ObjectKey, is_about: impl Fn(&Value) -> bool) -> String {
    events
        .iter()
        .rfind(|event| is_about(&event["involvedObject"]))
        .map_or_else(|| format!("no event about {key}"), words)
}

fn words(event: &Value) -> String {
    format!(
        "{}: {}",
        event["reason"].as_str().unwrap_or_default(),
        event["message"].as_str().unwrap_or_default()
    )
}

/// Whether an object makes the pods of the workload: it is the workload, or its replica set or job,
/// `name-hash`.
fn makes(workload: &ObjectKey, object: &Value) -> bool {
    let (kind, name) =
        (object["kind"].as_str().unwrap_or_default(), object["name"].as_str().unwrap_or_default());
    let of_a_set =
        || name.strip_prefix(&workload.name)?.strip_prefix('-').map(|rest| !rest.contains('-'));
    kind == workload.kind && name == workload.name
        || matches!(kind, "ReplicaSet" | "Job") && of_a_set().unwrap_or_default()
}

/// How often the container was restarted.
pub(in crate::scenario::steps) fn restarts(pod: &Value, container: &str) -> u64 {
    ContainerStatus::of(pod, container).restarts
}

pub(crate) fn container_in(pod: &Value, container: &str) -> ContainerRef {
    let key = key_of(pod);
    ContainerRef { namespace: key.namespace, pod: key.name, container: container.to_owned() }
}

/// How long the manifests let a workload take until its pods are ready.
pub(in crate::scenario::steps) fn start_time(workload: &Workload<'_>) -> Duration {
    let seconds = |probe: &Value, threshold: &str, default: u64| {
        let field = |name: &str, default| probe[name].as_u64().unwrap_or(default);
        if probe.is_null() {
            0
        } else {
            field("initialDelaySeconds", 0) + field("periodSeconds", 10) * field(threshold, default)
        }
    };
    let of = |json: &Value| {
        seconds(&json["startupProbe"], "failureThreshold", 3)
            + seconds(&json["readinessProbe"], "successThreshold", 1)
    };
    let (spec, probes) = (
        &workload.object.json["spec"],
        workload.containers().map(|container| of(container.json)).max().unwrap_or(0),
    );
    let is_ordered =
        workload.object.kind() == "StatefulSet" && spec["podManagementPolicy"] != "Parallel";
    let pods = workload.replicas().filter(|_| is_ordered).unwrap_or(1).max(1);
    Duration::from_secs((probes + spec["minReadySeconds"].as_u64().unwrap_or(0)) * pods)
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
            is_of(&pod, &ObjectKey { kind: kind.into(), namespace: "n".into(), name: name.into() }),
            belongs
        );
    }

    #[test]
    fn what_is_told_of_an_earlier_pod_of_the_name_is_not_told_of_this_one() {
        let event = |uid: &str, reason: &str| json!({ "involvedObject": { "kind": "Pod", "name": "redis-0", "uid": uid }, "reason": reason, "message": "" });
        let pod = json!({ "metadata": { "namespace": "n", "name": "redis-0", "uid": "new" } });
        let events =
            [event("old", "Scheduled"), event("new", "FailedScheduling"), event("old", "Killing")];
        assert_eq!(last_event_of(&events, &pod), "FailedScheduling: ");
        assert_eq!(last_event(&events, &key_of(&pod)), "Killing: ");
        assert!(last_event_of(&events[..1], &pod).starts_with("no event about"));
    }

    #[test]
    fn who_could_make_no_pod_is_told_before_who_asked_for_it() {
        let event = |kind: &str, name: &str, level: &str, reason: &str| json!({ "type": level, "involvedObject": { "kind": kind, "name": name }, "reason": reason, "message": "m" });
        let workload =
            ObjectKey { kind: "Deployment".into(), namespace: "n".into(), name: "redis".into() };
        let scaled = event("Deployment", "redis", "Normal", "ScalingReplicaSet");
        assert_eq!(
            describe(&[], std::slice::from_ref(&scaled), &workload),
            "no pod of Deployment n/redis; ScalingReplicaSet: m"
        );
        let of_another = event("ReplicaSet", "redis-replica-7c9f", "Warning", "FailedMount");
        let refused = event("ReplicaSet", "redis-7c9f", "Warning", "FailedCreate");
        assert_eq!(
            describe(&[], &[refused, of_another, scaled], &workload),
            "no pod of Deployment n/redis; FailedCreate: m"
        );
    }
}
