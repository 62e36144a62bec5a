//! Finds the pod and the container that a command line of the built-in `kubectl` names, as `POD`,
//! `pod/NAME` or `deploy/NAME`. Also computes the `STATUS` column of `kubectl get pods`.

use super::{
    CallError, ToolCall,
    fields::{holds as has_true_condition, list, name, number, text},
    kinds,
    select::get_live_object,
};
use redis_conformance_manifest::{json::labels, selector};
use redis_conformance_target::{ContainerRef, pod_belongs_to};
use serde_json::Value;

/// The JSON pointer to the annotation that names a pod's default container.
const DEFAULT_CONTAINER: &str = "/metadata/annotations/kubectl.kubernetes.io~1default-container";

/// Returns the pod that an argument names. For a workload or a Service, returns one of its pods,
/// preferably one that is ready and running.
pub(super) async fn find_pod(
    call: &ToolCall,
    namespace: &str,
    argument: &str,
) -> Result<Value, CallError> {
    let (kind, object_name) = argument.split_once('/').unwrap_or(("pod", argument));
    let resource = kinds::resolve(kind)?;
    let named_object = get_live_object(call, resource, namespace, object_name).await?;
    if resource.kind == "Pod" {
        return Ok(named_object.object);
    }

    let pod_selector = &named_object.object["spec"]["selector"];
    let mut pods = call.target.list("Pod", Some(namespace)).await?;
    pods.retain(|pod| match resource.kind {
        // A Service's selector is a plain map of labels. That of a workload is a `LabelSelector`.
        "Service" => selector::selects(pod_selector, labels(pod)),
        "Job" => pod_belongs_to(pod, &named_object.key()),
        _ => selector::matches(pod_selector, labels(pod)),
    });

    pods.into_iter().min_by_key(preference).ok_or_else(|| {
        CallError::error(format!("cannot attach to or find pods of {}", named_object.label()))
    })
}

/// A sort key that puts ready pods first, then running ones, and orders equals by name.
fn preference(pod: &Value) -> (bool, bool, String) {
    let is_ready = has_true_condition(pod, "Ready");
    let is_running = text(pod, "/status/phase") == "Running";
    // `false` sorts before `true`.
    (!is_ready, !is_running, name(pod).to_owned())
}

/// Returns the `requested` container of the pod. Without a request, returns the container that the
/// pod's annotation names, or else the first one, with a notice if the pod has others.
pub(super) async fn choose_container(
    call: &ToolCall,
    pod: &Value,
    requested: Option<&str>,
    namespace: &str,
) -> Result<ContainerRef, CallError> {
    let containers = container_names(pod, "/spec/containers");
    let init_containers = container_names(pod, "/spec/initContainers");
    let annotated_default = text(pod, DEFAULT_CONTAINER);

    let chosen = if let Some(requested) = requested {
        if !containers.contains(&requested) && !init_containers.contains(&requested) {
            return Err(CallError::Message(format!(
                "Error from server (BadRequest): container {requested} is not valid for pod {}",
                name(pod)
            )));
        }
        requested
    } else if containers.contains(&annotated_default) {
        annotated_default
    } else {
        let Some(&first) = containers.first() else {
            return Err(CallError::error(format!("pod {} has no container", name(pod))));
        };
        if containers.len() + init_containers.len() > 1 {
            let choices = list_choices(&containers, &init_containers);
            call.warn(format!("Defaulted container \"{first}\" out of: {choices}")).await?;
        }
        first
    };

    Ok(ContainerRef {
        namespace: namespace.to_owned(),
        pod: name(pod).to_owned(),
        container: chosen.to_owned(),
    })
}

fn container_names<'p>(pod: &'p Value, pointer: &str) -> Vec<&'p str> {
    list(pod, pointer).iter().map(|spec| text(spec, "/name")).collect()
}

/// Lists containers like `redis, exporter, config (init)`.
fn list_choices(containers: &[&str], init_containers: &[&str]) -> String {
    let mut choices: Vec<String> = containers.iter().copied().map(String::from).collect();
    choices.extend(init_containers.iter().map(|name| format!("{name} (init)")));
    choices.join(", ")
}

/// Returns the pod's status as `kubectl get pods` shows it, such as `Running`, `CrashLoopBackOff`,
/// `Init:0/1` or `Terminating`.
pub(super) fn display_status(pod: &Value) -> String {
    let is_being_deleted = !text(pod, "/metadata/deletionTimestamp").is_empty();
    if is_being_deleted {
        let is_node_lost = text(pod, "/status/reason") == "NodeLost";
        return String::from(if is_node_lost { "Unknown" } else { "Terminating" });
    }

    if let Some(status) = init_status(pod) {
        return status;
    }

    let containers = list(pod, "/status/containerStatuses");
    let status = containers
        .iter()
        .find_map(waiting_or_termination_reason)
        .unwrap_or_else(|| reason_or_phase(pod).to_owned());

    // `status` may come from a single container. If a helper container has exited with `Completed`
    // while Redis still runs beside it, the pod as a whole has not completed.
    if status == "Completed" && containers.iter().any(is_running_and_ready) {
        return String::from(if has_true_condition(pod, "Ready") { "Running" } else { "NotReady" });
    }
    status
}

fn reason_or_phase(pod: &Value) -> &str {
    match (text(pod, "/status/reason"), text(pod, "/status/phase")) {
        ("", "") => "Unknown",
        ("", phase) => phase,
        (reason, _) => reason,
    }
}

/// Returns a status such as `Init:0/1` or `Init:Error`, or `None` if the pod is not waiting for an
/// init container.
fn init_status(pod: &Value) -> Option<String> {
    let statuses = list(pod, "/status/initContainerStatuses");
    // Init containers run in order, so all those before the blocking one are done.
    let index = statuses.iter().position(blocks_initialization)?;
    let blocking = &statuses[index];

    if let Some(reason) = termination_reason(blocking) {
        return Some(format!("Init:{reason}"));
    }
    match text(blocking, "/state/waiting/reason") {
        "" | "PodInitializing" => {
            Some(format!("Init:{index}/{}", list(pod, "/spec/initContainers").len()))
        }
        reason => Some(format!("Init:{reason}")),
    }
}

/// Whether the pod still waits for this init container. The pod waits until an ordinary init
/// container has exited with code 0, and until a sidecar is marked as `started`. A sidecar is an
/// init container that keeps running.
fn blocks_initialization(status: &Value) -> bool {
    let has_succeeded = status.pointer("/state/terminated").is_some()
        && number(status, "/state/terminated/exitCode") == 0;
    let has_started = status["started"].as_bool().unwrap_or(false);
    !has_succeeded && !has_started
}

fn is_running_and_ready(status: &Value) -> bool {
    status.pointer("/state/running").is_some() && status["ready"] == true
}

fn waiting_or_termination_reason(status: &Value) -> Option<String> {
    match text(status, "/state/waiting/reason") {
        "" => termination_reason(status),
        reason => Some(reason.to_owned()),
    }
}

/// Returns why a container terminated, or `None` if it has not.
fn termination_reason(status: &Value) -> Option<String> {
    let terminated = status.pointer("/state/terminated").filter(|state| !state.is_null())?;
    let reason = text(terminated, "/reason");
    let signal = number(terminated, "/signal");

    if !reason.is_empty() {
        Some(reason.to_owned())
    } else if signal != 0 {
        Some(format!("Signal:{signal}"))
    } else {
        Some(format!("ExitCode:{}", number(terminated, "/exitCode")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case::running(json!({ "status": { "phase": "Running", "containerStatuses": [{ "state": { "running": {} }, "ready": true }] } }), "Running")]
    #[case::waiting(json!({ "status": { "phase": "Running", "containerStatuses": [{ "state": { "waiting": { "reason": "CrashLoopBackOff" } } }] } }), "CrashLoopBackOff")]
    #[case::ended(json!({ "status": { "phase": "Failed", "containerStatuses": [{ "state": { "terminated": { "exitCode": 3 } } }] } }), "ExitCode:3")]
    #[case::killed(json!({ "status": { "phase": "Failed", "containerStatuses": [{ "state": { "terminated": { "exitCode": 137, "reason": "OOMKilled" } } }] } }), "OOMKilled")]
    #[case::init(json!({ "spec": { "initContainers": [{}, {}] }, "status": { "phase": "Pending", "initContainerStatuses": [{ "state": { "terminated": { "exitCode": 0 } } }, { "state": { "running": {} } }] } }), "Init:1/2")]
    #[case::init_fails(json!({ "spec": { "initContainers": [{}] }, "status": { "phase": "Pending", "initContainerStatuses": [{ "state": { "terminated": { "exitCode": 1, "reason": "Error" } } }] } }), "Init:Error")]
    #[case::going(json!({ "metadata": { "deletionTimestamp": "2026-01-01T00:00:00Z" }, "status": { "phase": "Running" } }), "Terminating")]
    #[case::evicted(json!({ "status": { "phase": "Failed", "reason": "Evicted" } }), "Evicted")]
    fn a_pod_is_doing_what_its_status_says(#[case] pod: Value, #[case] word: &str) {
        assert_eq!(display_status(&pod), word);
    }
}
