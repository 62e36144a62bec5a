//! The init container that holds a pod back until its network is closed. This module does no I/O.

use super::{MIN_GRACE_SECONDS, REMEDY, Witness};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic};
use redis_conformance_images::{HOLD_COMMAND, POLICY_DELAY};
use redis_conformance_manifest::{Workload, json, pointer};
use redis_conformance_target::status::{ContainerState, ContainerStatus};
use serde_json::{Value, json};
use std::net::IpAddr;

const NAME: &str = "redis-conformance-network";
const GRACE_PERIOD: &str = "/terminationGracePeriodSeconds";

/// The lists of a live object that may have the hold.
const LISTS: &[&str] = &[
    "/spec/initContainers",
    "/spec/template/spec/initContainers",
    "/spec/jobTemplate/spec/template/spec/initContainers",
    "/status/initContainerStatuses",
];

/// The fields of a container whose request the kubelet sends, from the node.
const HANDLERS: &[&str] = &[
    "lifecycle/postStart",
    "lifecycle/preStop",
    "livenessProbe",
    "readinessProbe",
    "startupProbe",
];

/// Returns the arguments with which this program waits until its network is closed.
pub(crate) fn arguments(witness: IpAddr) -> [String; 2] {
    [HOLD_COMMAND.to_owned(), witness.to_string()]
}

/// Returns the hold for a pod. Any Pod Security level admits it. It has the resources of the pod's
/// first container, so the pod keeps its QoS class and its share of a quota.
pub(crate) fn container(image: &str, user_id: i64, witness: &Witness, pod_spec: &Value) -> Value {
    let resources = pod_spec.pointer("/containers/0/resources").filter(|value| value.is_object());
    json!({
        "name": NAME,
        "image": image,
        "imagePullPolicy": "IfNotPresent",
        "args": arguments(witness.address),
        "resources": resources.unwrap_or(&json!({})),
        "securityContext": {
            "runAsNonRoot": true,
            "runAsUser": user_id,
            "readOnlyRootFilesystem": true,
            "allowPrivilegeEscalation": false,
            "capabilities": { "drop": ["ALL"] },
            "seccompProfile": { "type": "RuntimeDefault" },
        },
    })
}

/// Makes the hold the first init container of a pod.
pub(crate) fn insert(pod_spec: &mut Value, hold: Value) {
    let containers = match &pod_spec["initContainers"] {
        Value::Null => vec![hold],
        Value::Array(written) => [&[hold], &written[..]].concat(),
        // The API server refuses the object.
        _ => return,
    };
    pointer::set(pod_spec, "/initContainers", containers.into());
    raise_grace_period(pod_spec);
}

/// Keeps a merge patch of a pod spec from taking the hold out of the `live` one.
pub(crate) fn keep(patch: &mut Value, live: &Value) {
    if patch.get("initContainers").is_some()
        && let Some(hold) = json::list(live, "/initContainers").iter().find(|one| is_hold(one))
    {
        insert(patch, hold.clone());
    }
    raise_grace_period(patch);
}

/// Takes the hold out of a live object.
pub(crate) fn remove(object: &mut Value) {
    for at in LISTS {
        if let Some(Value::Array(containers)) = object.pointer_mut(at) {
            containers.retain(|container| !is_hold(container));
            if containers.is_empty() {
                pointer::remove(object, at);
            }
        }
    }
}

fn is_hold(container: &Value) -> bool {
    container["name"] == NAME
}

fn raise_grace_period(pod_spec: &mut Value) {
    if json::number(pod_spec, GRACE_PERIOD) == Some(0) {
        pointer::set(pod_spec, GRACE_PERIOD, MIN_GRACE_SECONDS.into());
    }
}

/// Returns a record if the workload has no grace period, which [`insert`] raises. That gives Redis
/// more time to save.
pub(crate) fn raised_grace_period(workload: Workload<'_>) -> Option<Assumption> {
    let object = workload.object;
    let at = format!("{}{GRACE_PERIOD}", workload.pod_spec());
    if json::number(&object.json, &at) != Some(0) {
        return None;
    }

    let text = format!(
        "{} at {}: terminationGracePeriodSeconds is {MIN_GRACE_SECONDS}, so that no container \
         outlives the policies of its pod; {REMEDY}",
        object.key(),
        object.place_of(&at)
    );
    let subject = format!("terminationGracePeriodSeconds of {}", object.report_name());
    let record = Assumption::new(AssumptionKind::Added, VerdictEffect::Helps, subject, text);
    Some(record.about(VerdictTopic::Stop))
}

/// Returns a record if the pull Secrets for the client image may be what lets the workload
/// pull its own images.
pub(crate) fn borrowed_pull_secrets(workload: Workload<'_>) -> Option<Assumption> {
    let object = workload.object;
    let spec = workload.pod_spec();
    let has_own = ["imagePullSecrets", "serviceAccountName"]
        .iter()
        .any(|field| json::has(&object.json, &format!("{spec}/{field}")));
    if has_own || workload.containers().all(|container| container.image().is_official()) {
        return None;
    }

    let text = format!(
        "{} at {}: it names no imagePullSecrets, and gets those of the other workloads",
        object.key(),
        object.place
    );
    let subject = format!("imagePullSecrets of {}", object.report_name());
    Some(Assumption::new(AssumptionKind::Added, VerdictEffect::Helps, subject, text))
}

/// Fails if the workload makes connections from its node, where no policy applies.
pub(crate) fn require_pod_network(workload: Workload<'_>) -> Result<(), String> {
    let object = workload.object;
    let at = format!("{}/hostNetwork", workload.pod_spec());
    if object.at(&at) == Some(&Value::Bool(true)) {
        let place = object.place_of(&at);
        return Err(format!("{} has hostNetwork at {place}, which no policy limits", object.key()));
    }

    for container in workload.containers() {
        for handler in HANDLERS {
            for action in ["httpGet", "tcpSocket"] {
                let at = format!("{}/{handler}/{action}/host", container.pointer);
                if let Some(host) = object.str_at(&at).filter(|host| !is_local(host)) {
                    let place = object.place_of(&at);
                    return Err(format!(
                        "a probe or hook at {place} connects from the node to {host}"
                    ));
                }
            }
        }
    }
    Ok(())
}

fn is_local(host: &str) -> bool {
    matches!(host, "" | "localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Describes the hold of a live pod if it keeps the pod from starting.
pub(crate) fn obstacle(pod: &Value) -> Option<String> {
    let status = ContainerStatus::for_container(pod, NAME);
    let is_stuck = match status.state {
        ContainerState::Waiting { reason, .. } => !matches!(reason, "" | "PodInitializing"),
        ContainerState::Running { .. } => status.running_since()?.elapsed().ok()? > POLICY_DELAY,
        ContainerState::Terminated(exit) => exit.code != 0,
    };
    is_stuck.then(|| format!("its init container {NAME} is {}", status.state))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::ManifestSet;
    use rstest::rstest;

    fn hold() -> Value {
        json!({ "name": NAME })
    }

    #[rstest]
    #[case(json!({ "containers": [] }))]
    #[case(json!({ "initContainers": [{ "name": "restore" }] }))]
    fn the_hold_comes_first_and_steps_do_not_see_it(#[case] written: Value) {
        let mut pod = json!({ "spec": written });
        insert(&mut pod["spec"], hold());
        assert_eq!(pod["spec"]["initContainers"][0], hold());
        remove(&mut pod);
        assert_eq!(pod["spec"], written);
    }

    #[rstest]
    #[case(json!({ "initContainers": null }), json!({ "initContainers": [hold()] }))]
    #[case(json!({ "initContainers": [{}] }), json!({ "initContainers": [hold(), {}] }))]
    #[case(json!({ "nodeName": "a" }), json!({ "nodeName": "a" }))]
    #[case(json!({ "terminationGracePeriodSeconds": 0 }), json!({ "terminationGracePeriodSeconds": 1 }))]
    fn a_patch_cannot_open_the_network(#[case] mut patch: Value, #[case] sent: Value) {
        keep(&mut patch, &json!({ "initContainers": [hold(), { "name": "old" }] }));
        assert_eq!(patch, sent);
    }

    #[rstest]
    #[case("hostNetwork: true, containers: [{}]", false)]
    #[case("containers: [{lifecycle: {preStop: {httpGet: {host: 192.0.2.1}}}}]", false)]
    #[case("containers: [{livenessProbe: {tcpSocket: {host: redis.example}}}]", false)]
    #[case("hostNetwork: false, containers: [{startupProbe: {httpGet: {host: 127.0.0.1}}}]", true)]
    fn nothing_connects_from_the_node(#[case] spec: &str, #[case] is_admitted: bool) {
        let pod = format!("{{apiVersion: v1, kind: Pod, metadata: {{name: a}}, spec: {{{spec}}}}}");
        let set = ManifestSet::parse(&pod, "a.yaml").unwrap();
        assert_eq!(require_pod_network(set.workloads().next().unwrap()).is_ok(), is_admitted);
    }
}
