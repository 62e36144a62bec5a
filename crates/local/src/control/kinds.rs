//! Lists the kinds of objects that the local cluster knows, and whether each takes effect or is
//! only stored.

use super::json::text;
use redis_conformance_target::InactiveReason;
use serde_json::Value;

/// How the local cluster treats the objects of a kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Handling {
    /// The object takes effect, as on a cluster.
    Served,
    /// The object is only stored. It cannot affect the data or connections of Redis.
    StoredOnly(InactiveReason),
    /// An autoscaler: it is refused if it targets Redis, and accepted otherwise.
    Autoscaler,
}

use Handling::{Autoscaler, Served, StoredOnly};

const NO_RBAC: Handling = StoredOnly(InactiveReason::NoRbac);
const NO_MONITORING: Handling = StoredOnly(InactiveReason::NoMonitoring);
const NO_INGRESS: Handling = StoredOnly(InactiveReason::NoIngress);

/// Rows of a kind, its `apiVersion` and its handling. An empty version matches every version.
const KINDS: &[(&str, &str, Handling)] = &[
    ("Namespace", "v1", Served),
    ("Node", "v1", Served),
    ("Pod", "v1", Served),
    ("Service", "v1", Served),
    ("Endpoints", "v1", Served),
    ("EndpointSlice", "discovery.k8s.io/v1", Served),
    ("ConfigMap", "v1", Served),
    ("Secret", "v1", Served),
    ("ServiceAccount", "v1", Served),
    ("PersistentVolumeClaim", "v1", Served),
    ("PersistentVolume", "v1", Served),
    ("StorageClass", "storage.k8s.io/v1", Served),
    ("Deployment", "apps/v1", Served),
    ("ReplicaSet", "apps/v1", Served),
    ("StatefulSet", "apps/v1", Served),
    ("DaemonSet", "apps/v1", Served),
    ("ControllerRevision", "apps/v1", Served),
    ("Job", "batch/v1", Served),
    ("Event", "v1", Served),
    ("CronJob", "batch/v1", StoredOnly(InactiveReason::NoSchedule)),
    ("PodDisruptionBudget", "policy/v1", Served),
    ("NetworkPolicy", "networking.k8s.io/v1", Served),
    ("LimitRange", "v1", Served),
    ("ResourceQuota", "v1", Served),
    ("Ingress", "networking.k8s.io/v1", NO_INGRESS),
    ("IngressClass", "networking.k8s.io/v1", NO_INGRESS),
    ("Gateway", "", NO_INGRESS),
    ("HTTPRoute", "", NO_INGRESS),
    ("IngressRoute", "", NO_INGRESS),
    ("Certificate", "", StoredOnly(InactiveReason::NoIssuer)),
    ("Role", "rbac.authorization.k8s.io/v1", NO_RBAC),
    ("RoleBinding", "rbac.authorization.k8s.io/v1", NO_RBAC),
    ("ClusterRole", "rbac.authorization.k8s.io/v1", NO_RBAC),
    ("ClusterRoleBinding", "rbac.authorization.k8s.io/v1", NO_RBAC),
    // Each node takes any number of pods, so no pod is ever preempted.
    ("PriorityClass", "scheduling.k8s.io/v1", Served),
    ("RuntimeClass", "node.k8s.io/v1", StoredOnly(InactiveReason::OneRuntime)),
    ("ServiceMonitor", "", NO_MONITORING),
    ("PodMonitor", "", NO_MONITORING),
    ("PrometheusRule", "", NO_MONITORING),
    ("GrafanaDashboard", "", NO_MONITORING),
    ("Application", "", StoredOnly(InactiveReason::NoArgoCd)),
    ("AppProject", "", StoredOnly(InactiveReason::NoArgoCd)),
    (
        "CustomResourceDefinition",
        "apiextensions.k8s.io/v1",
        StoredOnly(InactiveReason::NoCustomResources),
    ),
    ("HorizontalPodAutoscaler", "", Autoscaler),
];

/// Returns the handling of an object. `None` if its kind is unknown, or only shares its name with a
/// known kind, as Knative's `Service` does.
pub(super) fn handling_of(object: &Value) -> Option<Handling> {
    let object_kind = text(object, "/kind");
    let object_version = text(object, "/apiVersion");

    for (kind, version, handling) in KINDS {
        let version_matches = version.is_empty() || *version == object_version;
        if *kind == object_kind && version_matches {
            return Some(handling.clone());
        }
    }
    None
}
