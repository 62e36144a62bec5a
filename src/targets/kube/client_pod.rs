//! The pod in which clients run: on the cluster like any application, so that they see its DNS, its
//! Services and its policies.

use super::{
    error::broken,
    our_pod::{NOBODY, OurPod, restricted, unscheduled, without_image},
    scenario::Scenario,
    workers::{OBSERVER, tolerations},
};
use crate::{
    base::wait::{Look, Until},
    manifest::{ObjectKey, json},
    targets::{
        ContainerRef, RESTARTS, Target as _, TargetError, image::PAUSE, permanent_obstacle,
        status::ContainerStatus,
    },
};
use serde_json::{Value, json};
use std::time::{Duration, SystemTime};

/// A pod is scheduled and started, and perhaps its image pulled.
const LIMIT: Duration = Duration::from_secs(120);

impl Scenario {
    /// Starts a client pod unless it exists, and waits until it is ready.
    pub(super) async fn client_pod(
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
        let place = self
            .namespace(namespace)
            .ok_or_else(|| TargetError::Missing(format!("namespace {namespace}")))?;
        if self.get(&key).await?.is_none() {
            OurPod::make(
                &self.cluster,
                &place,
                self.names.outgoing(self.pod(container, labels), true).object,
            )
            .await?;
        }
        Until::within(LIMIT)
            .on(self.changes())
            .met::<_, TargetError, _>("the client pod to be ready", || async {
                let Some(pod) = self.get(&key).await? else {
                    return Ok(Look::NotYet("no pod".into()));
                };
                if let Some(reason) = without_image(&pod) {
                    let image = &self.cluster.given.client_image;
                    return Err(broken(
                        "starting the client pod",
                        anyhow::anyhow!(
                            "the cluster cannot have image {image}: {reason}; `redis-conformance \
                             image` makes it, --client-image names another"
                        ),
                    ));
                }
                if let Some(obstacle) = permanent_obstacle(&pod, &container.container, RESTARTS) {
                    return Err(broken("starting the client pod", anyhow::anyhow!(obstacle.words)));
                }
                let state = ContainerStatus::only(&pod).state;
                Ok(if json::holds(&pod, "Ready") {
                    Look::Ready(())
                } else {
                    Look::NotYet(format!("{} {state}", unscheduled(&pod)))
                })
            })
            .await
    }

    /// Waits until client pods run again whose nodes were without power: until their kubelets
    /// speak, the cluster takes them for ready.
    pub(super) async fn clients_run_again(&self, since: SystemTime) -> Result<(), TargetError> {
        Until::within(LIMIT)
            .on(self.changes())
            .met("the client pods to run again", || async {
                let pods = self.list("Pod", None).await?;
                let old =
                    pods.iter().filter(|pod| is_client(pod) && !has_started(pod, since)).count();
                Ok(if old == 0 {
                    Look::Ready(())
                } else {
                    Look::NotYet(format!("{old} have not started since"))
                })
            })
            .await
    }

    fn pod(&self, container: &ContainerRef, labels: &Value) -> Value {
        let program = json!({
            "name": container.container, "image": self.cluster.given.client_image, "imagePullPolicy": "IfNotPresent", "args": [PAUSE],
            "resources": { "requests": { "cpu": "10m", "memory": "32Mi" } },
        });
        let mut pod = restricted(&container.pod, NOBODY, program);
        pod["metadata"]["labels"] = labels.clone();
        pod["spec"]["restartPolicy"] = "Always".into();
        // A client outlives the loss of any node but its own.
        pod["spec"]["tolerations"] = tolerations(self.cluster.has_observer);
        if self.cluster.has_observer {
            pod["spec"]["nodeSelector"] = json!({ OBSERVER: "true" });
        }
        pod
    }
}

fn is_client(pod: &Value) -> bool {
    pod["metadata"]["name"] == ContainerRef::of_client("").pod.as_str()
}

/// Whether a pod's first container was started after that time.
fn has_started(pod: &Value, since: SystemTime) -> bool {
    ContainerStatus::only(pod).running_since().is_some_and(|started| started > since)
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
