//! Starts and removes the idle pod in which `docker cp` and `docker run` work on the volumes of a
//! Compose project.

use super::{
    super::{CallError, ToolCall, fields::text},
    lifecycle::CONTAINER_TIMEOUT,
};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::{Object, ObjectKey, Place};
use redis_conformance_survival::fault::{FaultError, await_pod_gone};
use redis_conformance_target::{Applied, ContainerRef, TargetError};
use serde_json::{Value, json};
use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

const CONTAINER_NAME: &str = "helper";

/// A running pod whose only container sleeps. The caller must call [`Self::remove`].
pub(super) struct IdlePod {
    key: ObjectKey,
    pub(super) container: ContainerRef,
    /// The target's report on applying the pod.
    pub(super) applied: Applied,
}

impl IdlePod {
    /// Starts a pod with this `spec`, and waits until its container runs.
    pub(super) async fn start(
        call: &ToolCall,
        namespace: &str,
        spec: Value,
    ) -> Result<Self, CallError> {
        static NEXT_NUMBER: AtomicU64 = AtomicU64::new(1);
        let name = format!("docker-{}", NEXT_NUMBER.fetch_add(1, Ordering::Relaxed));
        let image = text(&spec, "/containers/0/image").to_owned();

        let pod = sleeping_pod(&name, namespace, spec);
        let applied = call.target.apply(std::slice::from_ref(&pod)).await?;
        let container = ContainerRef {
            namespace: namespace.into(),
            pod: name,
            container: CONTAINER_NAME.into(),
        };
        let helper = Self { key: pod.key(), container, applied };

        let lacks_image = !helper.applied.without_program.is_empty();
        if lacks_image {
            helper.remove(call).await?;
            return Err(CallError::HostProblem(format!(
                "the image {image} is not available; name a program or an archive for it under \
                 `images:`"
            )));
        }

        // Polls whenever the cluster changes, until the result is `Look::Ready` or the time is up.
        Until::within(CONTAINER_TIMEOUT)
            .on(call.target.changes())
            .met(format!("a container of {image}"), || helper.poll_process(call))
            .await?;
        Ok(helper)
    }

    async fn poll_process(&self, call: &ToolCall) -> Result<Look<()>, FaultError> {
        match call.target.process(&self.container).await {
            Err(missing @ TargetError::Missing(_)) => Ok(Look::NotYet(missing.to_string())),
            Err(error) => Err(error.into()),
            Ok(_) => Ok(Look::Ready(())),
        }
    }

    /// Deletes the pod without a grace period, and waits until it is gone.
    pub(super) async fn remove(&self, call: &ToolCall) -> Result<(), CallError> {
        let Some(pod) = call.target.get(&self.key).await? else { return Ok(()) };
        call.target.delete(&self.key, Some(Duration::ZERO)).await?;
        Ok(await_pod_gone(call.target.as_ref(), &pod).await?)
    }
}

/// Builds a pod from `spec` whose container only sleeps. The pod has no labels, so no Service name
/// resolves to it.
fn sleeping_pod(name: &str, namespace: &str, mut spec: Value) -> Object {
    let container = &mut spec["containers"][0];
    container["name"] = CONTAINER_NAME.into();
    container["command"] = json!(["sleep", "600"]);
    container["args"] = json!([]);

    let pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": name, "namespace": namespace },
        "spec": spec,
    });
    Object::made(pod, Place::default())
}
