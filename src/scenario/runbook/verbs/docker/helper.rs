//! An idle pod in which `docker cp` and `docker run` work on the volumes of a project.

use super::{
    super::{Call, Halt, access::text},
    lifecycle::TIMEOUT,
};
use crate::{
    base::wait::{Look, Until},
    manifest::{Object, ObjectKey, Place},
    survival::fault::{FaultError, is_gone},
    targets::{Applied, ContainerRef, TargetError},
};
use serde_json::{Value, json};
use std::{
    sync::atomic::{AtomicU64, Ordering},
    time::Duration,
};

pub(super) struct Helper {
    key: ObjectKey,
    pub(super) container: ContainerRef,
    pub(super) applied: Applied,
}

impl Helper {
    /// Starts a pod with this `spec`, whose one container only sleeps. It has no labels, so that no
    /// name leads to it.
    pub(super) async fn start(call: &Call, namespace: &str, mut spec: Value) -> Result<Self, Halt> {
        static HELPERS: AtomicU64 = AtomicU64::new(1);
        let name = format!("docker-{}", HELPERS.fetch_add(1, Ordering::Relaxed));
        let image = text(&spec, "/containers/0/image").to_owned();
        spec["containers"][0]["name"] = "helper".into();
        spec["containers"][0]["command"] = json!(["sleep", "600"]);
        spec["containers"][0]["args"] = json!([]);
        let pod = json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name, "namespace": namespace }, "spec": spec });
        let pod = Object::made(pod, Place::default());

        let applied = call.target.apply(std::slice::from_ref(&pod)).await?;
        let container =
            ContainerRef { namespace: namespace.into(), pod: name, container: "helper".into() };
        let helper = Self { key: pod.key(), container, applied };
        if !helper.applied.without_program.is_empty() {
            helper.remove(call).await?;
            return Err(Halt::Here(format!(
                "the image {image} is not available; name a program or an archive for it under \
                 `images:`"
            )));
        }

        let started = Until::within(TIMEOUT)
            .on(call.target.changes())
            .met(format!("a container of {image}"), || helper.poll_process(call));
        started.await?;
        Ok(helper)
    }

    async fn poll_process(&self, call: &Call) -> Result<Look<()>, FaultError> {
        match call.target.process(&self.container).await {
            Err(missing @ TargetError::Missing(_)) => Ok(Look::NotYet(missing.to_string())),
            Err(error) => Err(error.into()),
            Ok(_) => Ok(Look::Ready(())),
        }
    }

    pub(super) async fn remove(&self, call: &Call) -> Result<(), Halt> {
        let Some(pod) = call.target.get(&self.key).await? else { return Ok(()) };
        call.target.delete(&self.key, Some(Duration::ZERO)).await?;
        Ok(is_gone(call.target.as_ref(), &pod).await?)
    }
}
