//! Delays a job until the network policies have taken effect for its pod.
//!
//! On some clusters, such as k3s, network policies let a new pod connect only some seconds after
//! its start. A second attempt of the job would not help, because its pod is new again. So a job
//! that a step runs gets an init container that waits until it can connect to Redis.

use super::live::{describe_pods, pods_of};
use crate::steps::{Failure, StepResult};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_images::{ADMISSION_COMMAND, CLIENT_IMAGE, POLICY_DELAY};
use redis_conformance_manifest::{Object, ObjectKey, json::list};
use redis_conformance_target::{Target, status::ContainerStatus};
use redis_conformance_traffic::Endpoint;
use serde_json::json;
use std::time::Duration;

/// The name of the init container that delays the job.
const CONTAINER_NAME: &str = "redis-conformance-admission";
/// How long a pod may take to be scheduled and to get its volumes.
const START_TIMEOUT: Duration = Duration::from_mins(2);

/// Gives the Job a first init container that waits until it reaches Redis.
pub(super) fn add_init_container(job: &mut Object, redis: &Endpoint) {
    let pod = &mut job.json["spec"]["template"]["spec"];
    // The container runs our own program with a hidden subcommand, which waits until it can
    // connect. A quota or a Pod Security level that admits the job must admit this container too.
    let container = json!({
        "name": CONTAINER_NAME,
        "image": CLIENT_IMAGE,
        "args": [ADMISSION_COMMAND, redis.host, redis.port.to_string()],
        "resources": pod.pointer("/containers/0/resources").unwrap_or(&json!({})),
        "securityContext": {
            "runAsNonRoot": true,
            "runAsUser": 65534,
            "allowPrivilegeEscalation": false,
            "capabilities": { "drop": ["ALL"] },
            "seccompProfile": { "type": "RuntimeDefault" },
        },
    });

    let mut init_containers = vec![container];
    init_containers.extend_from_slice(list(pod, "/initContainers"));
    pod["initContainers"] = init_containers.into();
}

/// Waits until the init container from [`add_init_container`] has exited, so that its time does not
/// count towards the job's deadline. Returns at once for a Job without that container.
pub(super) async fn wait(target: &dyn Target, job: &Object) -> StepResult {
    if job.json["spec"]["template"]["spec"]["initContainers"][0]["name"] != CONTAINER_NAME {
        return Ok(());
    }

    // Polls at each change in the cluster until the container has exited.
    let key = job.key();
    Until::within(START_TIMEOUT + POLICY_DELAY)
        .on(target.changes())
        .met(format!("{key} to start"), || poll(target, &key))
        .await
}

/// Checks once whether the init container has exited. If it has failed, the step is inconclusive.
async fn poll(target: &dyn Target, job: &ObjectKey) -> StepResult<Look<()>> {
    let pods = pods_of(target, job).await?;
    match pods.iter().find_map(|pod| ContainerStatus::for_container(pod, CONTAINER_NAME).exit()) {
        Some(exit) if exit.code == 0 => Ok(Look::Ready(())),
        Some(exit) => Err(Failure::broken(format!(
            "the run's init container in {job} failed: {} {}",
            exit.reason, exit.message
        ))),
        None => {
            let events = target.list("Event", Some(&job.namespace)).await?;
            Ok(Look::NotYet(describe_pods(&pods, &events, job)))
        }
    }
}
