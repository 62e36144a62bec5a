//! The kinds of objects as `kubectl` names them: their plurals, groups and short names.

use super::kinds::is_cluster_scoped;
use crate::manifest::ObjectKey;

/// A kind of objects as `kubectl` knows it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Resource {
    /// `Deployment`.
    pub(crate) kind: &'static str,
    /// `deployments`.
    pub(crate) plural: &'static str,
    /// `apps`; empty for the core group.
    pub(crate) group: &'static str,
    /// `deploy`.
    short: &'static [&'static str],
}

const fn of(
    kind: &'static str,
    plural: &'static str,
    group: &'static str,
    short: &'static [&'static str],
) -> Resource {
    Resource { kind, plural, group, short }
}

const RESOURCES: &[Resource] = &[
    of("Pod", "pods", "", &["po"]),
    of("Service", "services", "", &["svc"]),
    of("Endpoints", "endpoints", "", &["ep"]),
    of("ConfigMap", "configmaps", "", &["cm"]),
    of("Secret", "secrets", "", &[]),
    of("ServiceAccount", "serviceaccounts", "", &["sa"]),
    of("PersistentVolumeClaim", "persistentvolumeclaims", "", &["pvc"]),
    of("Event", "events", "", &["ev"]),
    of("LimitRange", "limitranges", "", &["limits"]),
    of("ResourceQuota", "resourcequotas", "", &["quota"]),
    of("PersistentVolume", "persistentvolumes", "", &["pv"]),
    of("Namespace", "namespaces", "", &["ns"]),
    of("Node", "nodes", "", &["no"]),
    of("Deployment", "deployments", "apps", &["deploy"]),
    of("StatefulSet", "statefulsets", "apps", &["sts"]),
    of("ReplicaSet", "replicasets", "apps", &["rs"]),
    of("DaemonSet", "daemonsets", "apps", &["ds"]),
    of("ControllerRevision", "controllerrevisions", "apps", &[]),
    of("Job", "jobs", "batch", &[]),
    of("CronJob", "cronjobs", "batch", &["cj"]),
    of("EndpointSlice", "endpointslices", "discovery.k8s.io", &[]),
    of("NetworkPolicy", "networkpolicies", "networking.k8s.io", &["netpol"]),
    of("Ingress", "ingresses", "networking.k8s.io", &["ing"]),
    of("PodDisruptionBudget", "poddisruptionbudgets", "policy", &["pdb"]),
    of("HorizontalPodAutoscaler", "horizontalpodautoscalers", "autoscaling", &["hpa"]),
    of("Role", "roles", "rbac.authorization.k8s.io", &[]),
    of("RoleBinding", "rolebindings", "rbac.authorization.k8s.io", &[]),
    of("ClusterRole", "clusterroles", "rbac.authorization.k8s.io", &[]),
    of("ClusterRoleBinding", "clusterrolebindings", "rbac.authorization.k8s.io", &[]),
    of("StorageClass", "storageclasses", "storage.k8s.io", &["sc"]),
    of("PriorityClass", "priorityclasses", "scheduling.k8s.io", &["pc"]),
    of("PodMonitor", "podmonitors", "monitoring.coreos.com", &["pmon"]),
    of("ServiceMonitor", "servicemonitors", "monitoring.coreos.com", &["smon"]),
    of("PrometheusRule", "prometheusrules", "monitoring.coreos.com", &["promrule"]),
];

impl Resource {
    /// `pod`, `deployment.apps`: how messages begin.
    pub(crate) fn singular(&self) -> String {
        self.with_group(&self.kind.to_lowercase())
    }

    /// `pods`, `deployments.apps`: how errors name it.
    pub(crate) fn plural(&self) -> String {
        self.with_group(self.plural)
    }

    /// Whether its objects live in namespaces.
    pub(crate) fn is_namespaced(&self) -> bool {
        !is_cluster_scoped(self.kind)
    }

    fn with_group(&self, name: &str) -> String {
        if self.group.is_empty() { name.to_owned() } else { format!("{name}.{}", self.group) }
    }

    /// What names an object of this kind.
    pub(crate) fn key(&self, namespace: &str, name: &str) -> ObjectKey {
        let namespace = if self.is_namespaced() { namespace } else { "" };
        ObjectKey {
            kind: self.kind.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        }
    }
}

/// The resource of a kind's exact name.
pub(crate) fn of_kind(kind: &str) -> Option<&'static Resource> {
    RESOURCES.iter().find(|resource| resource.kind == kind)
}

/// The resource that a word such as `po` or `deployments.apps` means.
pub(crate) fn of_word(word: &str) -> Option<&'static Resource> {
    let lower = word.to_lowercase();
    let (name, group) =
        lower.split_once('.').map_or((lower.as_str(), None), |(name, group)| (name, Some(group)));
    let fits = |resource: &&Resource| {
        let named = resource.plural == name
            || resource.short.contains(&name)
            || resource.kind.to_lowercase() == name;
        named
            && group.is_none_or(|group| {
                group == resource.group
                    || group.strip_prefix("v1.").is_some_and(|group| group == resource.group)
            })
    };
    RESOURCES.iter().find(fits)
}

/// Further kinds of Kubernetes and of wide-spread extensions.
const OTHER_KINDS: &str = "Application AuthorizationPolicy Certificate CiliumNetworkPolicy DestinationRule \
     ExternalSecret Gateway HelmRelease HTTPRoute IngressRoute IngressRouteTCP Issuer \
     Kustomization Lease PeerAuthentication Redis RedisCluster RedisFailover RedisReplication \
     RedisSentinel ReplicationController Rollout Route ScaledObject SealedSecret SecretStore \
     TCPRoute TLSRoute VerticalPodAutoscaler VirtualService VolumeSnapshot";

/// Whether the word names a kind that is known to exist.
pub(crate) fn is_kind(word: &str) -> bool {
    of_word(word).is_some()
        || is_cluster_scoped(word)
        || OTHER_KINDS.split(' ').any(|kind| kind.eq_ignore_ascii_case(word))
}

/// Whether the word names this kind, as `svc` names `Service`.
pub(crate) fn names_kind(word: &str, kind: &str) -> bool {
    word.eq_ignore_ascii_case(kind) || of_word(word).is_some_and(|resource| resource.kind == kind)
}
