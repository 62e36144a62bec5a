//! Fits our containers to a cluster that gives each namespace its own range of user IDs, as
//! OpenShift does. The containers of the manifests keep their users.

use super::{cluster::Cluster, error::cluster_failure};
use kube::ResourceExt as _;
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_images::CLIENT_IMAGE;
use redis_conformance_manifest::{Workload, json, pointer};
use redis_conformance_target::TargetError;
use serde_json::Value;
use std::time::Duration;

/// The annotation of a namespace that holds its range.
const RANGE_ANNOTATION: &str = "openshift.io/sa.scc.uid-range";
/// A cluster that serves this API annotates every namespace, shortly after its creation.
const OPENSHIFT_API: &str = "security.openshift.io/v1";
/// How long that may take.
const RANGE_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Where a container, or the spec of a pod, names its user.
pub(super) const RUN_AS_USER: &str = "/securityContext/runAsUser";

impl Cluster {
    /// Returns the user that our containers must have in a namespace, or `None` if it has no range.
    pub(super) async fn required_user(&self, namespace: &str) -> Result<Option<i64>, TargetError> {
        if !self.is_existing() {
            return Ok(None);
        }
        Until::within(RANGE_TIMEOUT)
            .every(POLL_INTERVAL)
            .met(format!("namespace {namespace} to have its users"), || self.poll_user(namespace))
            .await
    }

    async fn poll_user(&self, namespace: &str) -> Result<Look<Option<i64>>, TargetError> {
        let live = match self.kind("Namespace")?.api("").get(namespace).await {
            Ok(live) => live,
            // The cluster gives its own reason if it then refuses the pod.
            Err(kube::Error::Api(status)) if status.is_forbidden() || status.is_not_found() => {
                return Ok(Look::Ready(None));
            }
            Err(error) => {
                return Err(cluster_failure(format!("reading namespace {namespace}"), error));
            }
        };

        Ok(match live.annotations().get(RANGE_ANNOTATION) {
            Some(range) => Look::Ready(first_user(range)),
            None if self.kinds.has_group(OPENSHIFT_API) => {
                Look::NotYet(format!("it has no annotation {RANGE_ANNOTATION}"))
            }
            None => Look::Ready(None),
        })
    }

    /// Gives the required user to what the run has added to the manifests. `manifest` is the copy
    /// of the workload that goes to the cluster.
    pub(super) async fn fit_added_containers(
        &self,
        workload: Workload<'_>,
        manifest: &mut Value,
    ) -> Result<(), TargetError> {
        let namespace = json::text(manifest, "/metadata/namespace").to_owned();
        if let Some(user) = self.required_user(&namespace).await? {
            set_user_of_additions(workload, manifest, &self.info.client_image, user);
        }
        Ok(())
    }
}

/// Returns the first user of a range, which is written as `FIRST/SIZE` or `FIRST-LAST`.
fn first_user(range: &str) -> Option<i64> {
    range.split(['/', '-']).next()?.parse().ok()
}

fn set_user_of_additions(
    workload: Workload<'_>,
    manifest: &mut Value,
    client_image: &str,
    user: i64,
) {
    let Some(spec) = manifest.pointer_mut(&workload.pod_spec()) else { return };
    let object = workload.object;
    let is_pod_of_a_step = object.kind() == "Pod" && object.is_invented();
    if is_pod_of_a_step {
        pointer::set(spec, RUN_AS_USER, user.into());
    }

    let Some(Value::Array(init_containers)) = spec.get_mut("initContainers") else { return };
    for container in init_containers {
        if container["image"] == client_image || container["image"] == CLIENT_IMAGE {
            pointer::set(container, RUN_AS_USER, user.into());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::{ManifestSet, Object, Place};
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case("1000680000/10000", Some(1_000_680_000))]
    #[case("5000-5999", Some(5000))]
    #[case("", None)]
    fn a_range_begins_with_its_first_user(#[case] range: &str, #[case] user: Option<i64>) {
        assert_eq!(first_user(range), user);
    }

    #[rstest]
    #[case::of_the_manifests(true, 999)]
    #[case::of_a_step(false, 5000)]
    fn only_what_the_run_has_added_gets_the_user(#[case] is_written: bool, #[case] pod_user: i64) {
        let context = json!({ "runAsUser": 999 });
        let container = |image: &str| json!({ "image": image, "securityContext": context });
        let init = [container("ours"), container(CLIENT_IMAGE), container("redis")];
        let spec = json!({ "securityContext": context, "initContainers": init, "containers": [] });
        let mut pod =
            json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "a" }, "spec": spec });
        let object = if is_written {
            ManifestSet::parse(&pod.to_string(), "a.yaml").expect("a pod").objects.remove(0)
        } else {
            Object::made(pod.clone(), Place::default())
        };

        set_user_of_additions(Workload::of(&object).expect("a workload"), &mut pod, "ours", 5000);

        let users = ["", "/initContainers/0", "/initContainers/1", "/initContainers/2"]
            .map(|at| json::number(&pod, &format!("/spec{at}{RUN_AS_USER}")));
        assert_eq!(users, [pod_user, 5000, 5000, 999].map(Some));
    }
}
