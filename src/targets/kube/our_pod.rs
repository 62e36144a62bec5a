//! Pods of ours on the cluster: as restricted as any policy asks for, made where a service account
//! is, watched, and gone when they have served.

use super::{cluster::Cluster, error::broken, kinds::Kind, names::RUN_LABEL, watches::Watches};
use crate::{
    base::wait::{Look, Until},
    manifest::json,
    targets::{
        RESTARTS, TargetError, permanent_obstacle,
        status::{ContainerState, ContainerStatus},
    },
};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api,
    api::{DeleteParams, EvictParams, LogParams, PostParams},
};
use serde_json::{Value, json};
use std::time::Duration;

/// The label of a pod of ours, by which something can be for it alone: its name.
const OURS: &str = "redis-conformance.io/pod";
/// The user of pods that need none in particular.
pub(super) const NOBODY: i64 = 65534;
/// A namespace gets what its pods need within a second; where the controller manager has just
/// ended, after its restart and election.
const ACCOUNT: Duration = Duration::from_secs(90);
/// Pods of ours are scheduled and started, and a controller has seen them.
pub(super) const START: Duration = Duration::from_secs(60);
/// What a kubelet says that cannot have an image.
const NO_IMAGE: &[&str] = &[
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "ImageInspectError",
    "RegistryUnavailable",
];

/// A pod of ours.
pub(super) struct OurPod<'a> {
    cluster: &'a Cluster,
    kind: &'a Kind,
    namespace: String,
    name: String,
}

/// A pod that any policy lets in: `user` runs `container`, which gets what it needs to be
/// restricted.
pub(super) fn restricted(name: &str, user: i64, mut container: Value) -> Value {
    container["securityContext"] =
        json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } });
    json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name, "labels": { OURS: name } },
        "spec": {
            "restartPolicy": "Never", "terminationGracePeriodSeconds": 0, "enableServiceLinks": false, "automountServiceAccountToken": false,
            "securityContext": { "runAsNonRoot": true, "runAsUser": user, "seccompProfile": { "type": "RuntimeDefault" } },
            "containers": [container],
        }
    })
}

/// Why the kubelet cannot have the image of a pod's first container, if so.
pub(super) fn without_image(pod: &Value) -> Option<&str> {
    let ContainerState::Waiting { reason, message } = ContainerStatus::only(pod).state else {
        return None;
    };
    NO_IMAGE.contains(&reason).then_some(if message.is_empty() { reason } else { message })
}

/// What a pod waits for that has not begun.
pub(super) fn unscheduled(pod: &Value) -> &str {
    json::condition(pod, "PodScheduled")
        .filter(|it| it["status"] != "True")
        .and_then(|it| it["message"].as_str())
        .unwrap_or_default()
}

impl<'a> OurPod<'a> {
    /// Makes the pod; one of its name that is there already is the same.
    pub(super) async fn make(
        cluster: &'a Cluster,
        namespace: &str,
        pod: Value,
    ) -> Result<Self, TargetError> {
        pods_can_be_made(cluster, namespace).await?;
        let made = Self {
            cluster,
            kind: cluster.kind("Pod")?,
            namespace: namespace.to_owned(),
            name: json::text(&pod, "/metadata/name").into(),
        };
        made.create(made.kind, pod).await?;
        Ok(made)
    }

    /// Waits until the pod is as asked.
    pub(super) async fn met<T>(
        &self,
        limit: Duration,
        what: &str,
        is_met: impl Fn(&Value) -> Look<T>,
    ) -> Result<T, TargetError> {
        self.met_by(self.kind, limit, what, is_met).await
    }

    /// What selects this pod and no other.
    pub(super) fn selector(&self) -> Value {
        json!({ "matchLabels": { OURS: self.name } })
    }

    /// Makes a policy or a budget for the pod, and waits until it is as asked; it goes with the
    /// pod.
    pub(super) async fn under(
        &self,
        mut rule: Value,
        what: &str,
        is_met: impl Fn(&Value) -> Look<()>,
    ) -> Result<(), TargetError> {
        let uid = self
            .met(ACCOUNT, "a pod of ours to be there", |pod| {
                Look::Ready(pod["metadata"]["uid"].clone())
            })
            .await?;
        // By its version: others have kinds of the same names.
        let served = self.cluster.kinds.of(&rule);
        let kind = served.ok_or_else(|| {
            broken(
                "trying an object",
                anyhow::anyhow!("the API server does not serve {}", rule["apiVersion"]),
            )
        })?;
        let owner = json!({ "apiVersion": "v1", "kind": "Pod", "name": self.name, "uid": uid });
        rule["metadata"] = json!({ "name": self.name, "ownerReferences": [owner] });
        self.create(kind, rule).await?;
        self.met_by(kind, START, what, is_met).await
    }

    async fn create(&self, kind: &Kind, mut object: Value) -> Result<(), TargetError> {
        if self.cluster.given.lent.is_some() {
            object["metadata"]["labels"][RUN_LABEL] = self.cluster.run.as_str().into();
        }
        let made = kind.make(&self.namespace, object).await;
        made.map_err(|error| {
            broken(
                format!(
                    "making {} {} in namespace {}",
                    kind.resource.kind, self.name, self.namespace
                ),
                error,
            )
        })
    }

    async fn met_by<T>(
        &self,
        kind: &Kind,
        limit: Duration,
        what: &str,
        is_met: impl Fn(&Value) -> Look<T>,
    ) -> Result<T, TargetError> {
        let watch = Watches::default();
        Until::within(limit)
            .on(watch.changes())
            .met(what, || async {
                let object = watch.get(kind, &self.namespace, &self.name).await?;
                let Some(object) = object else {
                    return Ok(Look::NotYet("it is not there yet".into()));
                };
                match (is_met(&object), permanent_obstacle(&object, "", RESTARTS)) {
                    (Look::NotYet(_), Some(obstacle)) => {
                        Err(broken(format!("waiting for {what}"), anyhow::anyhow!(obstacle.words)))
                    }
                    // What keeps others from being ready may be just what was to be seen.
                    (seen, _) => Ok(seen),
                }
            })
            .await
    }

    /// What it has written.
    pub(super) async fn log(&self) -> Result<String, TargetError> {
        let pods: Api<Pod> = Api::namespaced(self.cluster.client.clone(), &self.namespace);
        pods.logs(&self.name, &LogParams::default())
            .await
            .map_err(|error| broken(format!("reading what pod {} says", self.name), error))
    }

    /// Asks for its eviction, which is decided and not carried out.
    pub(super) async fn would_be_evicted(&self) -> kube::Result<()> {
        let pods: Api<Pod> = Api::namespaced(self.cluster.client.clone(), &self.namespace);
        let dry = EvictParams {
            post_options: PostParams { dry_run: true, ..PostParams::default() },
            ..EvictParams::default()
        };
        pods.evict(&self.name, &dry).await.map(drop)
    }

    /// It has served; what keeps it now ends when the run is cleared.
    pub(super) async fn end(self) {
        let at_once = DeleteParams::default().grace_period(0);
        if let Err(error) = self.kind.api(&self.namespace).delete(&self.name, &at_once).await {
            tracing::debug!(%error, "a pod of ours ends when the run is cleared");
        }
    }
}

/// A pod is refused as long as its namespace has no service account, and is not started as long as
/// it has no certificate of the API server.
pub(super) async fn pods_can_be_made(
    cluster: &Cluster,
    namespace: &str,
) -> Result<(), TargetError> {
    let watch = Watches::default();
    let needed = [
        (cluster.kind("ServiceAccount")?, "default"),
        (cluster.kind("ConfigMap")?, "kube-root-ca.crt"),
    ];
    Until::within(ACCOUNT)
        .on(watch.changes())
        .met(format!("namespace {namespace} to have what its pods need"), || async {
            for (kind, name) in needed {
                if watch.get(kind, namespace, name).await?.is_none() {
                    return Ok(Look::NotYet(format!("it has no {name}")));
                }
            }
            Ok(Look::Ready(()))
        })
        .await
}
