//! Creates, watches and deletes the helper pods that this tool runs on a cluster.
//!
//! Helper pods are not part of the user's manifests: they run clients, check images and probe the
//! cluster. They pass the strictest Pod Security level, and OpenShift's default constraint.

use super::{
    cluster::Cluster, error::cluster_failure, kinds::ServedKind, names::RUN_LABEL,
    pull_secrets::PullSecrets, user_range::RUN_AS_USER, watches::Watches,
};
use anyhow::anyhow;
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api,
    api::{DeleteParams, EvictParams, LogParams, PostParams},
};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::{json, pointer};
use redis_conformance_target::{
    Obstacle, RESTARTS, TargetError, permanent_obstacle,
    status::{ContainerState, ContainerStatus},
};
use serde_json::{Value, json};
use std::time::Duration;

/// The label that holds a helper pod's name, so that a selector can match that pod alone.
const POD_NAME_LABEL: &str = "redis-conformance.io/pod";
/// The path of this program in the client image.
pub(super) const PROGRAM: &str = "/usr/local/bin/redis-conformance";
/// The user ID for pods that need no particular user.
pub(super) const NOBODY_UID: i64 = 65534;
/// How long a new namespace may take to get its service account and CA certificate. That usually
/// takes a second, but a controller manager that has just exited must restart and be elected first.
const NAMESPACE_SETUP_TIMEOUT: Duration = Duration::from_secs(90);
/// How long a helper pod may take to be scheduled, started and seen by a controller.
pub(super) const POD_START_TIMEOUT: Duration = Duration::from_secs(60);
/// The waiting reasons with which a kubelet reports that it cannot get an image.
const IMAGE_ERROR_REASONS: &[&str] = &[
    "ErrImagePull",
    "ImagePullBackOff",
    "ErrImageNeverPull",
    "InvalidImageName",
    "ImageInspectError",
    "RegistryUnavailable",
];

/// A handle to a helper pod that has been created on the cluster.
pub(super) struct HelperPod<'a> {
    cluster: &'a Cluster,
    pod_kind: &'a ServedKind,
    namespace: String,
    name: String,
}

/// Returns the manifest of a pod that runs `container` as `user_id`, with security contexts that
/// any policy admits.
pub(super) fn restricted_pod(name: &str, user_id: i64, mut container: Value) -> Value {
    container["securityContext"] =
        json!({ "allowPrivilegeEscalation": false, "capabilities": { "drop": ["ALL"] } });
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": name, "labels": { POD_NAME_LABEL: name } },
        "spec": {
            "restartPolicy": "Never",
            "terminationGracePeriodSeconds": 0,
            "enableServiceLinks": false,
            "automountServiceAccountToken": false,
            "securityContext": {
                "runAsNonRoot": true,
                "runAsUser": user_id,
                "seccompProfile": { "type": "RuntimeDefault" },
            },
            "containers": [container],
        }
    })
}

/// Returns why the kubelet cannot get the image of the pod's first container, or `None` if it
/// reports no such error.
pub(super) fn image_pull_error(pod: &Value) -> Option<&str> {
    pull_error_in(ContainerStatus::first_main(pod).state)
}

/// Returns why the kubelet cannot get the image of a container in this state.
pub(super) fn pull_error_in(state: ContainerState<'_>) -> Option<&str> {
    let ContainerState::Waiting { reason, message } = state else { return None };
    if !IMAGE_ERROR_REASONS.contains(&reason) {
        return None;
    }
    Some(if message.is_empty() { reason } else { message })
}

/// Returns the scheduler's message about an unscheduled pod, or an empty string if there is none.
pub(super) fn scheduler_message(pod: &Value) -> &str {
    json::condition(pod, "PodScheduled")
        .filter(|condition| condition["status"] != "True")
        .and_then(|condition| condition["message"].as_str())
        .unwrap_or_default()
}

impl Cluster {
    /// Gives a helper pod the user that the namespace requires, and the Secrets for its image.
    pub(super) async fn fit_helper_pod(
        &self,
        namespace: &str,
        pod_spec: &mut Value,
    ) -> Result<(), TargetError> {
        if let Some(user) = self.required_user(namespace).await? {
            pointer::set(pod_spec, RUN_AS_USER, user.into());
        }
        let secrets = self.pull_secrets().clone();
        self.add_pull_secrets(&secrets, namespace, pod_spec).await
    }

    /// Lets a pod pull the client image with these Secrets of the manifests, besides its own.
    pub(super) async fn add_pull_secrets(
        &self,
        secrets: &PullSecrets,
        namespace: &str,
        pod_spec: &mut Value,
    ) -> Result<(), TargetError> {
        let names = secrets.names();
        if names.is_empty() {
            return Ok(());
        }
        for copy in secrets.copies() {
            self.create_helper_object(self.kind("Secret")?, namespace, copy.clone()).await?;
        }

        // Kubernetes adds those of the service account only to a pod that names none.
        let mut references = json::list(pod_spec, "/imagePullSecrets").to_vec();
        let account = pod_spec["serviceAccountName"].as_str().unwrap_or("default");
        if references.is_empty()
            && let Some(account) =
                Watches::default().get(self.kind("ServiceAccount")?, namespace, account).await?
        {
            references.extend_from_slice(json::list(&account, "/imagePullSecrets"));
        }

        for name in names {
            if !references.iter().any(|reference| reference["name"] == name) {
                references.push(json!({ "name": name }));
            }
        }
        pointer::set(pod_spec, "/imagePullSecrets", references.into());
        Ok(())
    }

    /// Creates an object of ours. In the namespace of `--namespace` it gets the run's label, by
    /// which it is found for cleanup.
    pub(super) async fn create_helper_object(
        &self,
        kind: &ServedKind,
        namespace: &str,
        mut object: Value,
    ) -> Result<(), TargetError> {
        let is_in_existing_namespace = self.info.lent.is_some();
        if is_in_existing_namespace {
            object["metadata"]["labels"][RUN_LABEL] = self.run_id.as_str().into();
        }

        let name = json::text(&object, "/metadata/name").to_owned();
        if let Err(error) = kind.create_if_absent(namespace, object).await {
            let action = format!("making {} {name} in namespace {namespace}", kind.resource.kind);
            return Err(cluster_failure(action, error));
        }
        Ok(())
    }
}

impl<'a> HelperPod<'a> {
    /// Creates the pod. If a pod of that name exists already, that pod is used.
    pub(super) async fn create(
        cluster: &'a Cluster,
        namespace: &str,
        mut manifest: Value,
    ) -> Result<Self, TargetError> {
        wait_for_namespace_setup(cluster, namespace).await?;

        let pod = Self {
            cluster,
            pod_kind: cluster.kind("Pod")?,
            namespace: namespace.to_owned(),
            name: json::text(&manifest, "/metadata/name").into(),
        };
        cluster.fit_helper_pod(namespace, &mut manifest["spec"]).await?;
        cluster.create_helper_object(pod.pod_kind, namespace, manifest).await?;

        if cluster.is_existing() {
            let goal = format!("the cluster to have room for pod {}", pod.name);
            pod.wait_until(cluster.new_node_timeout(), &goal, poll_scheduled).await?;
        }
        Ok(pod)
    }

    /// Waits until the pod passes `check`, which looks at the pod and returns either `Look::Ready`
    /// with a result or `Look::NotYet` with a reason. The `goal` completes "waiting for …" in
    /// errors.
    pub(super) async fn wait_until<T>(
        &self,
        timeout: Duration,
        goal: &str,
        check: impl Fn(&Value) -> Look<T>,
    ) -> Result<T, TargetError> {
        self.wait_for_object(self.pod_kind, timeout, goal, check).await
    }

    /// Returns a label selector that matches only this pod.
    pub(super) fn selector(&self) -> Value {
        json!({ "matchLabels": { POD_NAME_LABEL: self.name } })
    }

    /// Creates a NetworkPolicy or a PodDisruptionBudget for the pod, and waits until that object
    /// passes `check`. The pod owns the object, so both are deleted together.
    pub(super) async fn create_owned_object(
        &self,
        mut object: Value,
        goal: &str,
        check: impl Fn(&Value) -> Look<()>,
    ) -> Result<(), TargetError> {
        // The owner reference needs the uid that the API server has given the pod.
        let uid = self
            .wait_until(NAMESPACE_SETUP_TIMEOUT, "a pod of ours to be there", |pod| {
                Look::Ready(pod["metadata"]["uid"].clone())
            })
            .await?;

        // Look the kind up with its API version and not by name alone, because another API group
        // may have a `NetworkPolicy` too.
        let Some(kind) = self.cluster.kinds.for_object(&object) else {
            let cause = anyhow!("the API server does not serve {}", object["apiVersion"]);
            return Err(cluster_failure("trying an object", cause));
        };

        let owner = json!({ "apiVersion": "v1", "kind": "Pod", "name": self.name, "uid": uid });
        object["metadata"]["name"] = self.name.as_str().into();
        object["metadata"]["ownerReferences"] = json!([owner]);
        self.cluster.create_helper_object(kind, &self.namespace, object).await?;
        self.wait_for_object(kind, POD_START_TIMEOUT, goal, check).await
    }

    /// Waits until the object of `kind` that has the pod's name passes `check`. Fails early if it
    /// is a pod that can never become ready.
    async fn wait_for_object<T>(
        &self,
        kind: &ServedKind,
        timeout: Duration,
        goal: &str,
        check: impl Fn(&Value) -> Look<T>,
    ) -> Result<T, TargetError> {
        let watches = Watches::default();
        Until::within(timeout)
            .on(watches.changes())
            .met(goal, || async {
                let Some(object) = watches.get(kind, &self.namespace, &self.name).await? else {
                    return Ok(Look::NotYet("it is not there yet".into()));
                };
                let outcome = check(&object);

                // An obstacle is a problem that waiting will not fix, such as a crash loop. It
                // counts only if the check has not passed, because the caller may wait for just
                // that: the pod that probes an image is meant to fail.
                if matches!(outcome, Look::NotYet(_))
                    && let Some(obstacle) = find_obstacle(&object)
                {
                    return Err(cluster_failure(
                        format!("waiting for {goal}"),
                        anyhow!(obstacle.words),
                    ));
                }
                Ok(outcome)
            })
            .await
    }

    pub(super) async fn log(&self) -> Result<String, TargetError> {
        let pods: Api<Pod> = Api::namespaced(self.cluster.client.clone(), &self.namespace);
        pods.logs(&self.name, &LogParams::default())
            .await
            .map_err(|error| cluster_failure(format!("reading what pod {} says", self.name), error))
    }

    /// Requests the pod's eviction as a dry run: the API server decides, but the pod stays.
    pub(super) async fn evict_dry_run(&self) -> kube::Result<()> {
        let pods: Api<Pod> = Api::namespaced(self.cluster.eviction_client.clone(), &self.namespace);
        let dry_run = EvictParams {
            post_options: PostParams { dry_run: true, ..PostParams::default() },
            ..EvictParams::default()
        };
        pods.evict(&self.name, &dry_run).await.map(drop)
    }

    /// Deletes the pod without a grace period. A failure is only logged, because the cleanup at the
    /// end of the run deletes the pod too.
    pub(super) async fn delete(self) {
        let pods = self.pod_kind.api(&self.namespace);
        let immediately = DeleteParams::default().grace_period(0);
        if let Err(error) = pods.delete(&self.name, &immediately).await {
            tracing::debug!(%error, "a pod of ours ends when the run is cleared");
        }
    }
}

fn poll_scheduled(pod: &Value) -> Look<()> {
    if json::has(pod, "/spec/nodeName") {
        Look::Ready(())
    } else {
        Look::NotYet(scheduler_message(pod).to_owned())
    }
}

/// Returns a problem of a helper pod that waiting will not fix. A missing image does not count, so
/// that the caller can handle it.
fn find_obstacle(pod: &Value) -> Option<Obstacle> {
    // `permanent_obstacle` reports the missing image of the container that is named here.
    let no_container = "";
    permanent_obstacle(pod, no_container, RESTARTS)
}

/// Waits until pods can run in a new namespace. Pods are refused until it has its default service
/// account, and do not start until it has the API server's CA certificate.
pub(super) async fn wait_for_namespace_setup(
    cluster: &Cluster,
    namespace: &str,
) -> Result<(), TargetError> {
    let watches = Watches::default();
    let required = [
        (cluster.kind("ServiceAccount")?, "default"),
        (cluster.kind("ConfigMap")?, "kube-root-ca.crt"),
    ];

    Until::within(NAMESPACE_SETUP_TIMEOUT)
        .on(watches.changes())
        .met(format!("namespace {namespace} to have what its pods need"), || async {
            for (kind, name) in required {
                if watches.get(kind, namespace, name).await?.is_none() {
                    return Ok(Look::NotYet(format!("it has no {name}")));
                }
            }
            Ok(Look::Ready(()))
        })
        .await
}
