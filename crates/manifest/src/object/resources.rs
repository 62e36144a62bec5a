//! The names by which `kubectl` knows each kind of object: its plural, group and short names.

use super::kinds::is_cluster_scoped;
use crate::ObjectKey;

/// An API resource, as `kubectl api-resources` lists it.
#[derive(Debug, PartialEq, Eq)]
pub struct Resource {
    /// The kind, such as `Deployment`.
    pub kind: &'static str,
    /// The plural name, such as `deployments`.
    pub plural: &'static str,
    /// The API group, such as `apps`; empty for the core group.
    pub(crate) group: &'static str,
    /// The abbreviations, such as `deploy`.
    short_names: &'static [&'static str],
}

const fn resource(
    kind: &'static str,
    plural: &'static str,
    group: &'static str,
    short_names: &'static [&'static str],
) -> Resource {
    Resource { kind, plural, group, short_names }
}

const RESOURCES: &[Resource] = &[
    resource("Pod", "pods", "", &["po"]),
    resource("Service", "services", "", &["svc"]),
    resource("Endpoints", "endpoints", "", &["ep"]),
    resource("ConfigMap", "configmaps", "", &["cm"]),
    resource("Secret", "secrets", "", &[]),
    resource("ServiceAccount", "serviceaccounts", "", &["sa"]),
    resource("PersistentVolumeClaim", "persistentvolumeclaims", "", &["pvc"]),
    resource("Event", "events", "", &["ev"]),
    resource("LimitRange", "limitranges", "", &["limits"]),
    resource("ResourceQuota", "resourcequotas", "", &["quota"]),
    resource("PersistentVolume", "persistentvolumes", "", &["pv"]),
    resource("Namespace", "namespaces", "", &["ns"]),
    resource("Node", "nodes", "", &["no"]),
    resource("Deployment", "deployments", "apps", &["deploy"]),
    resource("StatefulSet", "statefulsets", "apps", &["sts"]),
    resource("ReplicaSet", "replicasets", "apps", &["rs"]),
    resource("DaemonSet", "daemonsets", "apps", &["ds"]),
    resource("ControllerRevision", "controllerrevisions", "apps", &[]),
    resource("Job", "jobs", "batch", &[]),
    resource("CronJob", "cronjobs", "batch", &["cj"]),
    resource("EndpointSlice", "endpointslices", "discovery.k8s.io", &[]),
    resource("NetworkPolicy", "networkpolicies", "networking.k8s.io", &["netpol"]),
    resource("Ingress", "ingresses", "networking.k8s.io", &["ing"]),
    resource("PodDisruptionBudget", "poddisruptionbudgets", "policy", &["pdb"]),
    resource("HorizontalPodAutoscaler", "horizontalpodautoscalers", "autoscaling", &["hpa"]),
    resource("Role", "roles", "rbac.authorization.k8s.io", &[]),
    resource("RoleBinding", "rolebindings", "rbac.authorization.k8s.io", &[]),
    resource("ClusterRole", "clusterroles", "rbac.authorization.k8s.io", &[]),
    resource("ClusterRoleBinding", "clusterrolebindings", "rbac.authorization.k8s.io", &[]),
    resource("StorageClass", "storageclasses", "storage.k8s.io", &["sc"]),
    resource("PriorityClass", "priorityclasses", "scheduling.k8s.io", &["pc"]),
    resource("PodMonitor", "podmonitors", "monitoring.coreos.com", &["pmon"]),
    resource("ServiceMonitor", "servicemonitors", "monitoring.coreos.com", &["smon"]),
    resource("PrometheusRule", "prometheusrules", "monitoring.coreos.com", &["promrule"]),
];

impl Resource {
    /// Returns the name with which kubectl's messages begin, such as `pod` or `deployment.apps`.
    pub fn singular(&self) -> String {
        self.with_group(&self.kind.to_lowercase())
    }

    /// Returns the name that kubectl's errors use, such as `pods` or `deployments.apps`.
    pub fn plural(&self) -> String {
        self.with_group(self.plural)
    }

    /// Whether its objects live in namespaces.
    pub fn is_namespaced(&self) -> bool {
        !is_cluster_scoped(self.kind)
    }

    /// Whether a lowercase name is the plural, a short name or the kind of this resource.
    fn has_name(&self, name: &str) -> bool {
        self.plural == name || self.short_names.contains(&name) || self.kind.to_lowercase() == name
    }

    /// Whether this is the resource's group, with or without a version, as in `v1.apps`.
    fn has_group(&self, group: &str) -> bool {
        group == self.group || group.strip_prefix("v1.") == Some(self.group)
    }

    /// Appends the API group to a name, as in `deployments.apps`, unless it is the core group.
    fn with_group(&self, name: &str) -> String {
        if self.group.is_empty() { name.to_owned() } else { format!("{name}.{}", self.group) }
    }

    /// Returns the key for an object of this kind. A cluster-scoped kind ignores `namespace`.
    pub fn key(&self, namespace: &str, name: &str) -> ObjectKey {
        let namespace = if self.is_namespaced() { namespace } else { "" };
        ObjectKey {
            kind: self.kind.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }
}

/// Returns the resource with exactly this kind.
pub fn find_by_kind(kind: &str) -> Option<&'static Resource> {
    RESOURCES.iter().find(|resource| resource.kind == kind)
}

/// Returns the resource for a name that `kubectl` accepts, such as `po` or `deployments.apps`.
pub fn find_by_name(word: &str) -> Option<&'static Resource> {
    let word = word.to_lowercase();
    match word.split_once('.') {
        Some((name, group)) => {
            RESOURCES.iter().find(|resource| resource.has_name(name) && resource.has_group(group))
        }
        None => RESOURCES.iter().find(|resource| resource.has_name(&word)),
    }
}

/// Further kinds of Kubernetes and of common extensions, separated by spaces.
const OTHER_KINDS: &str = "\
    Application AuthorizationPolicy Certificate CiliumNetworkPolicy DestinationRule \
    ExternalSecret Gateway HelmRelease HTTPRoute IngressRoute IngressRouteTCP Issuer \
    Kustomization Lease PeerAuthentication Redis RedisCluster RedisFailover RedisReplication \
    RedisSentinel ReplicationController Rollout Route ScaledObject SealedSecret SecretStore \
    TCPRoute TLSRoute VerticalPodAutoscaler VirtualService VolumeSnapshot";

/// Whether the word names a kind that is known to exist.
pub fn is_kind(word: &str) -> bool {
    find_by_name(word).is_some()
        || is_cluster_scoped(word)
        || OTHER_KINDS.split(' ').any(|kind| kind.eq_ignore_ascii_case(word))
}

/// Whether the word names this kind, as `svc` names `Service`.
pub fn names_kind(word: &str, kind: &str) -> bool {
    word.eq_ignore_ascii_case(kind)
        || find_by_name(word).is_some_and(|resource| resource.kind == kind)
}
