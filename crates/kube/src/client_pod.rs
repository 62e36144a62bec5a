//! Starts the pod in which a scenario's Redis clients run.
//!
//! Clients run on the cluster like any application, so that its DNS, Services and network policies
//! apply to them. A cluster may have an observer node, which is reserved for these pods.

use super::{
    error::{cluster_failure, is_forbidden},
    helper_pod::{HelperPod, NOBODY_UID, image_pull_error, restricted_pod, scheduler_message},
    scenario::ClusterScenario,
    workers::place_beyond_faults,
};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_images::PAUSE;
use redis_conformance_manifest::{ObjectKey, json};
use redis_conformance_target::{
    ContainerRef, RESTARTS, Target as _, TargetError, permanent_obstacle, status::ContainerStatus,
};
use serde_json::{Value, json};
use std::time::{Duration, SystemTime};

/// Long enough to schedule a pod, pull its image and start it.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// The resources of a client pod, each as CPU and memory.
struct ClientSize {
    requests: (&'static str, &'static str),
    limits: (&'static str, &'static str),
}

/// The sizes of a client pod, largest first.
const SIZES: &[ClientSize] = &[
    ClientSize { requests: ("10m", "32Mi"), limits: ("2", "1Gi") },
    ClientSize { requests: ("10m", "32Mi"), limits: ("500m", "256Mi") },
    ClientSize { requests: ("200m", "128Mi"), limits: ("200m", "128Mi") },
];

impl ClusterScenario {
    /// Starts a client pod unless it exists, and waits until it is ready.
    pub(super) async fn ensure_client_pod(
        &self,
        container: &ContainerRef,
        labels: &Value,
    ) -> Result<(), TargetError> {
        let namespace = container.namespace.as_str();
        let key = ObjectKey {
            kind: "Pod".into(),
            namespace: namespace.into(),
            name: container.pod.clone(),
        };
        let namespace_on_cluster = self
            .namespace_on_cluster(namespace)
            .ok_or_else(|| TargetError::Missing(format!("namespace {namespace}")))?;

        if self.get(&key).await?.is_none() {
            self.create_client_pod(container, labels, &namespace_on_cluster).await?;
        }

        Until::within(START_TIMEOUT)
            .on(self.changes())
            .met("the client pod to be ready", || self.poll_client_ready(&key, container))
            .await?;
        self.await_closed_network(container).await
    }

    /// Creates the pod in the largest size that the namespace's quotas and limit ranges admit.
    async fn create_client_pod(
        &self,
        container: &ContainerRef,
        labels: &Value,
        namespace: &str,
    ) -> Result<(), TargetError> {
        // A large client could use up a quota that the pods of the manifests need.
        let may_have_quota = self.cluster.info.lent.is_some()
            || self.state().api_versions.contains_key("ResourceQuota");
        let sizes = if may_have_quota { &SIZES[1..] } else { SIZES };

        let mut created = Ok(());
        for size in sizes {
            let manifest = self.client_pod_manifest(container, labels, size);
            let is_namespaced = true;
            let renamed = self.names.to_cluster_names(manifest, is_namespaced).object;
            created = HelperPod::create(&self.cluster, namespace, renamed).await.map(drop);
            if !created.as_ref().is_err_and(is_forbidden) {
                break;
            }
        }
        created
    }

    /// Checks once whether the client pod is ready. Fails if it never will be.
    async fn poll_client_ready(
        &self,
        key: &ObjectKey,
        container: &ContainerRef,
    ) -> Result<Look<()>, TargetError> {
        let Some(pod) = self.get(key).await? else {
            return Ok(Look::NotYet("no pod".into()));
        };

        if let Some(reason) = image_pull_error(&pod) {
            let image = &self.cluster.info.client_image;
            let error = anyhow::anyhow!(
                "the cluster cannot have image {image}: {reason}; `redis-conformance image` makes \
                 it, --client-image names another"
            );
            return Err(cluster_failure("starting the client pod", error));
        }
        // Give up on a problem that waiting will not fix, such as a crash after `RESTARTS`
        // restarts.
        if let Some(obstacle) = permanent_obstacle(&pod, &container.container, RESTARTS) {
            return Err(cluster_failure(
                "starting the client pod",
                anyhow::anyhow!(obstacle.words),
            ));
        }

        if json::holds(&pod, "Ready") {
            return Ok(Look::Ready(()));
        }
        let state = ContainerStatus::first_main(&pod).state;
        Ok(Look::NotYet(format!("{} {state}", scheduler_message(&pod))))
    }

    /// Waits until every client pod has restarted since its node lost power.
    ///
    /// The Ready condition is of no use here: it stays true until the kubelet reports again.
    pub(super) async fn wait_for_clients_to_restart(
        &self,
        since: SystemTime,
    ) -> Result<(), TargetError> {
        Until::within(START_TIMEOUT)
            .on(self.changes())
            .met("the client pods to run again", || self.poll_clients_restarted(since))
            .await
    }

    async fn poll_clients_restarted(&self, since: SystemTime) -> Result<Look<()>, TargetError> {
        let pods = self.list("Pod", None).await?;
        let pending_count =
            pods.iter().filter(|pod| is_client(pod) && !has_started(pod, since)).count();
        if pending_count == 0 {
            Ok(Look::Ready(()))
        } else {
            Ok(Look::NotYet(format!("{pending_count} have not started since")))
        }
    }

    fn client_pod_manifest(
        &self,
        container: &ContainerRef,
        labels: &Value,
        size: &ClientSize,
    ) -> Value {
        let container_spec = json!({
            "name": container.container,
            "image": self.cluster.info.client_image,
            "imagePullPolicy": "IfNotPresent",
            // This hidden command only waits for a signal, which keeps the container running.
            "args": [PAUSE],
            "resources": {
                "requests": { "cpu": size.requests.0, "memory": size.requests.1 },
                "limits": { "cpu": size.limits.0, "memory": size.limits.1 },
            },
        });
        let mut pod = restricted_pod(&container.pod, NOBODY_UID, container_spec);
        pod["metadata"]["labels"] = labels.clone();
        pod["spec"]["restartPolicy"] = "Always".into();
        place_beyond_faults(&mut pod["spec"], self.cluster.has_observer_node);
        pod
    }
}

fn is_client(pod: &Value) -> bool {
    // A client pod has the same name in every namespace.
    pod["metadata"]["name"] == ContainerRef::of_client("").pod.as_str()
}

/// Whether the pod's first container is running and was started after `since`.
fn has_started(pod: &Value, since: SystemTime) -> bool {
    ContainerStatus::first_main(pod).running_since().is_some_and(|started| started > since)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::UNIX_EPOCH;

    #[test]
    fn a_container_of_before_the_power_was_lost_has_not_started_again() {
        let pod = |state: Value| json!({ "status": { "containerStatuses": [{ "state": state }] } });
        let off = UNIX_EPOCH + Duration::from_secs(60);
        assert!(!has_started(
            &pod(json!({ "running": { "startedAt": "1970-01-01T00:00:30Z" } })),
            off
        ));
        assert!(!has_started(&pod(json!({ "terminated": { "exitCode": 137 } })), off));
        assert!(has_started(
            &pod(json!({ "running": { "startedAt": "1970-01-01T00:01:30Z" } })),
            off
        ));
    }
}
