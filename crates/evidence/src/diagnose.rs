//! Gathers what a person would look at after a scenario has failed: pods, events, and logs of
//! current and previous containers.
//!
//! They are read from the target, and stored in the scenario's evidence folder.

use super::Evidence;
use redis_conformance_target::{
    ContainerRef, Target, TargetError,
    status::{ContainerState, ContainerStatus},
};
use serde_json::{Value, json};
use std::{future::Future, time::Duration};

/// The timeout of each request, so that an unhealthy target cannot delay the report.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Stores the target's objects and logs as evidence. A request that fails is noted in the timeline,
/// and never hides the original failure.
pub async fn diagnose(target: &dyn Target, evidence: &Evidence) {
    for kind in ["Event", "PersistentVolumeClaim", "Service", "EndpointSlice", "Node"] {
        if let Some(objects) = fetch(evidence, kind, target.list(kind, None)).await {
            evidence.objects(&format!("{}.json", kind.to_ascii_lowercase()), objects);
        }
    }
    let Some(pods) = fetch(evidence, "Pod", target.list("Pod", None)).await else { return };
    for pod in &pods {
        for container in started_containers(pod) {
            let ContainerRef { namespace, pod: pod_name, container: name } = &container;
            let stem = format!("logs/{namespace}.{pod_name}.{name}");
            let previous = false;
            if let Some(log) = fetch(evidence, &stem, target.logs(&container, previous)).await {
                evidence.file(&format!("{stem}.log"), log);
            }
            let previous = true;
            if ContainerStatus::for_container(pod, name).restarts > 0
                && let Some(log) = fetch(evidence, &stem, target.logs(&container, previous)).await
            {
                evidence.file(&format!("{stem}.previous.log"), log);
            }
        }
    }
    evidence.objects("pod.json", pods);
}

/// Awaits a request. If it fails or times out, notes that in the timeline and returns `None`.
async fn fetch<T>(
    evidence: &Evidence,
    subject: &str,
    request: impl Future<Output = Result<T, TargetError>>,
) -> Option<T> {
    let problem = match tokio::time::timeout(TIMEOUT, request).await {
        Ok(Ok(value)) => return Some(value),
        Ok(Err(error)) => format!("{:#}", anyhow::Error::from(error)),
        Err(_) => format!("no answer within {TIMEOUT:?}"),
    };
    evidence.timeline("diagnosis", json!({"of": subject, "problem": problem}));
    None
}

/// Containers that have been started at least once.
fn started_containers(pod: &Value) -> Vec<ContainerRef> {
    let metadata = |field: &str| pod["metadata"][field].as_str().unwrap_or_default().to_owned();
    ContainerStatus::all(pod)
        .filter(|status| {
            !matches!(status.state, ContainerState::Waiting { .. }) || status.restarts > 0
        })
        .map(|status| ContainerRef {
            namespace: metadata("namespace"),
            pod: metadata("name"),
            container: status.name.into(),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_containers_that_ran_have_logs() {
        let pod = json!({"metadata": {"namespace": "mcp", "name": "redis-0"}, "status": {
            "initContainerStatuses": [{"name": "init", "state": {"terminated": {}}, "restartCount": 0}],
            "containerStatuses": [
                {"name": "redis", "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "restartCount": 2},
                {"name": "exporter", "state": {"waiting": {"reason": "ErrImagePull"}}, "restartCount": 0},
            ],
        }});
        let names: Vec<String> =
            started_containers(&pod).into_iter().map(|container| container.container).collect();
        assert_eq!(names, ["init", "redis"]);
        assert_eq!(
            (
                ContainerStatus::for_container(&pod, "redis").restarts,
                ContainerStatus::for_container(&pod, "init").restarts
            ),
            (2, 0)
        );
    }
}
