//! Which kinds of objects this cluster serves, which it takes without carrying them out, and which
//! it does not know.

use super::json::text;
use serde_json::Value;

/// What becomes of an object of a kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Handling {
    /// Controllers carry it out.
    Served,
    /// Kept as it is; it cannot touch a Redis' data or connections. The text says what is not done.
    Kept(&'static str),
    /// Whether it matters depends on what else there is.
    Judged,
}

use Handling::{Judged, Kept, Served};

const RIGHTS: Handling =
    Kept("no API server can be reached from pods here, so rights are not enforced");
const MONITORING: Handling = Kept("nothing scrapes or alerts here");
const OUTSIDE: Handling = Kept("nothing comes in from outside the cluster here");

/// The register: a kind, its version (empty where any will do), and what becomes of its objects.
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
    ("CronJob", "batch/v1", Kept("its schedule starts no jobs")),
    ("PodDisruptionBudget", "policy/v1", Served),
    ("NetworkPolicy", "networking.k8s.io/v1", Served),
    ("LimitRange", "v1", Served),
    ("ResourceQuota", "v1", Served),
    ("Ingress", "networking.k8s.io/v1", OUTSIDE),
    ("IngressClass", "networking.k8s.io/v1", OUTSIDE),
    ("Gateway", "", OUTSIDE),
    ("HTTPRoute", "", OUTSIDE),
    ("IngressRoute", "", OUTSIDE),
    ("Certificate", "", Kept("no certificate is issued here; a Secret it should make is missing")),
    ("Role", "rbac.authorization.k8s.io/v1", RIGHTS),
    ("RoleBinding", "rbac.authorization.k8s.io/v1", RIGHTS),
    ("ClusterRole", "rbac.authorization.k8s.io/v1", RIGHTS),
    ("ClusterRoleBinding", "rbac.authorization.k8s.io/v1", RIGHTS),
    // Each node takes any number of pods, so that none ever gives way to another.
    ("PriorityClass", "scheduling.k8s.io/v1", Served),
    ("RuntimeClass", "node.k8s.io/v1", Kept("there is one runtime here")),
    ("ServiceMonitor", "", MONITORING),
    ("PodMonitor", "", MONITORING),
    ("PrometheusRule", "", MONITORING),
    ("GrafanaDashboard", "", MONITORING),
    ("Application", "", Kept("Argo CD does not run here")),
    ("AppProject", "", Kept("Argo CD does not run here")),
    ("CustomResourceDefinition", "apiextensions.k8s.io/v1", Kept("its objects are not known here")),
    ("HorizontalPodAutoscaler", "", Judged),
];

/// What becomes of an object; `None` for one of a kind that is not known, or that only shares its
/// name with one, as Knative's `Service`.
pub(super) fn of(object: &Value) -> Option<Handling> {
    let (name, version) = (text(object, "/kind"), text(object, "/apiVersion"));
    let known = KINDS
        .iter()
        .find(|(kind, known, _)| *kind == name && (known.is_empty() || *known == version));
    known.map(|(.., handling)| *handling)
}
