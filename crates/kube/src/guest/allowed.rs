//! The list of the kinds and fields that a run may apply to an existing cluster.
//!
//! A kind that is not listed is left out. A field that is not listed is refused.

use redis_conformance_base::assumption::{
    VerdictEffect::{self, Decides, Helps, Hinders},
    VerdictTopic::{self, Any, Applications, Kernel, Start},
};

/// What a difference from the manifests does to verdicts.
pub(super) type Effects = &'static [(VerdictEffect, VerdictTopic)];

pub(super) const HARMLESS: Effects = &[(VerdictEffect::None, Any)];
const MAY_STOP_START: Effects = &[(Hinders, Start)];
pub(super) const MAY_STOP_CLIENTS: Effects = &[(Hinders, Start), (Hinders, Applications)];
pub(super) const MAY_STOP_APPLICATIONS: Effects = &[(Hinders, Applications)];
pub(super) const IS_MILDER: Effects = &[(Helps, Any)];
pub(super) const CUTS_BOTH_WAYS: Effects = &[(Helps, Any), (Hinders, Any)];

/// A kind of difference between the manifests and the copy that is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Change {
    /// Says what the copy has instead. It follows the names of the fields in a remark.
    pub(super) instead: &'static str,
    pub(super) effects: Effects,
    /// Says how to get a verdict, if the change can cost one.
    pub(super) remedy: &'static str,
}

impl Change {
    const fn new(instead: &'static str, effects: Effects) -> Self {
        Self { instead, effects, remedy: ON_KIND }
    }
}

/// The remedy for most changes.
pub(super) const ON_KIND: &str = "--target kind runs it as written";
const WITH_FILES: &str =
    "supply by --with FILE a copy that gets its files from a ConfigMap or Secret";

const INTERNAL_SERVICE: Change =
    Change::new("left out, so the Service is a ClusterIP that only pods can reach", HARMLESS);
const NO_HOST_NETWORK: Change = Change::new("left out, so no port opens on a node", CUTS_BOTH_WAYS);
pub(super) const POD_ADDRESS: Change = Change::new(
    "the pod's address stands in for the node's, where other servers may listen",
    &[(Hinders, Any)],
);
const NO_PRIVILEGE: Change =
    Change::new("left out, so the pod has no rights on its node", MAY_STOP_START);
pub(super) const NO_KERNEL_TUNING: Change = Change::new(
    "left out, because it would change the kernel of a node",
    &[(Hinders, Start), (Decides, Kernel)],
);
pub(super) const PRIVATE_FOLDER: Change =
    Change::new("an empty folder of this run stands in for it", HARMLESS);
pub(super) const FOLDER_FOR_FILE: Change = Change {
    instead: "an empty folder of this run stands in for what may be a file",
    effects: MAY_STOP_START,
    remedy: WITH_FILES,
};
/// A volume without a source is an `emptyDir`.
const NO_DRIVER: Change = Change {
    instead: "an empty folder stands in for it, so no driver fetches secrets or attaches storage",
    effects: CUTS_BOTH_WAYS,
    remedy: WITH_FILES,
};
pub(super) const ONE_NODE: Change = Change {
    instead: "ReadWriteOnce stands in for it, so pods on different nodes cannot share the volume",
    effects: CUTS_BOTH_WAYS,
    remedy: "name a class of the cluster that serves several nodes",
};
pub(super) const NO_KERNEL_FOLDER: Change =
    Change::new("an empty folder stands in for the node's kernel", MAY_STOP_START);
pub(super) const READ_ONLY: Change = Change::new("mounted read-only", HARMLESS);
const NEW_VOLUME: Change = Change::new("left out, so the claim gets a new volume", HARMLESS);
const OWN_NAMESPACE: Change =
    Change::new("left out, so it repels no pods of other namespaces", HARMLESS);
pub(super) const NO_CONTROLLERS: Change =
    Change::new("left out, so no controller of the cluster acts on it", HARMLESS);

/// What happens to the value of a field.
#[derive(Clone, Copy, Debug)]
pub(super) enum Rule {
    /// It stays, with all that is below it.
    Allowed,
    /// It is a map, or a list of maps, with these fields.
    Fields(&'static [Field]),
    /// It stays if it is one of these words. Of a list, such items stay.
    Only(&'static [&'static str], Change),
    /// It is removed, unless it is empty, zero or false.
    Removed(Change),
    /// It is a map, of which the keys of [`ANNOTATION_DOMAINS`] stay.
    Annotations,
    /// It is a `hostPath` source, which moves to a private folder.
    HostFolder,
    /// It is the `fieldPath` of a variable, which must not give the node's address.
    FieldPath,
    /// Nothing is applied, unless it is empty, zero or false.
    Refused,
}
use Rule::{Allowed, Annotations, FieldPath, Fields, HostFolder, Only, Refused, Removed};

/// The names of fields, separated by spaces, and their rule. `*` stands for all other fields.
pub(super) type Field = (&'static str, Rule);

/// What happens to the objects of a kind.
#[derive(Clone, Copy, Debug)]
pub(super) enum Treatment {
    /// They are applied with these fields. A run begins only if the user may do that.
    Applied(&'static [Field]),
    /// They are applied if the user may do that, and left out otherwise.
    Optional(Effects),
    /// They are left out.
    LeftOut(Effects),
}
use Treatment::{Applied, LeftOut, Optional};

/// The API group, the kinds and their treatment. No cluster-scoped kind but `Namespace` is applied.
pub(super) const KINDS: &[(&str, &str, Treatment)] = &[
    ("", "ConfigMap Namespace Secret ServiceAccount", Applied(PLAIN)),
    ("", "PersistentVolumeClaim", Applied(CLAIM)),
    ("", "Pod", Applied(&[("metadata", POD_METADATA), ("spec", Fields(POD)), HEAD])),
    ("", "Service", Applied(&[METADATA, ("spec", Fields(SERVICE)), HEAD])),
    ("apps", "DaemonSet Deployment ReplicaSet StatefulSet", Applied(WORKLOAD)),
    ("batch", "CronJob", Applied(CRON_JOB)),
    ("batch", "Job", Applied(WORKLOAD)),
    ("networking.k8s.io", "NetworkPolicy", Applied(PLAIN)),
    ("policy", "PodDisruptionBudget", Applied(PLAIN)),
    ("", "LimitRange ResourceQuota", Optional(IS_MILDER)),
    ("autoscaling", "HorizontalPodAutoscaler", Optional(&[(Helps, Applications)])),
    ("cilium.io", "CiliumNetworkPolicy", Optional(IS_MILDER)),
    ("coordination.k8s.io", "Lease", Optional(HARMLESS)),
    ("crd.projectcalico.org", "NetworkPolicy", Optional(IS_MILDER)),
    ("projectcalico.org", "NetworkPolicy", Optional(IS_MILDER)),
    // A user can grant only the rights that the user has.
    ("rbac.authorization.k8s.io", "Role RoleBinding", Optional(MAY_STOP_CLIENTS)),
    // These rows only say what the absence of a kind does to verdicts.
    ("", "Endpoints", LeftOut(MAY_STOP_APPLICATIONS)),
    ("cilium.io", "CiliumClusterwideNetworkPolicy", LeftOut(IS_MILDER)),
    ("crd.projectcalico.org", "GlobalNetworkPolicy", LeftOut(IS_MILDER)),
    ("discovery.k8s.io", "EndpointSlice", LeftOut(MAY_STOP_APPLICATIONS)),
    ("projectcalico.org", "GlobalNetworkPolicy", LeftOut(IS_MILDER)),
    ("rbac.authorization.k8s.io", "ClusterRoleBinding", LeftOut(MAY_STOP_CLIENTS)),
];

/// The domains of the annotations that stay, besides those without a domain. Others may make a
/// controller publish a DNS name, or copy a Secret to other namespaces. Those of Linkerd give the
/// pods of a namespace their proxies.
pub(super) const ANNOTATION_DOMAINS: &str = "\
    app.kubernetes.io checksum config.alpha.linkerd.io config.kubernetes.io config.linkerd.io \
    deployment.kubernetes.io helm.sh ignored.redis-conformance.io kubectl.kubernetes.io \
    kubernetes.io linkerd.io meta.helm.sh redis-conformance redis-conformance.io \
    reloader.stakater.com service.alpha.kubernetes.io service.kubernetes.io";

/// The fields that an operator's resource must not set, at any depth. The run cannot change the
/// objects that the operator creates from them.
pub(super) const FIELDS_REFUSED_FOR_OPERATORS: &str = "\
    awsElasticBlockStore azureDisk azureFile cephfs csi externalIPs gcePersistentDisk glusterfs \
    hostIPC hostNetwork hostPID hostPath hostPort iscsi nfs nodePort privileged rbd volumeName";
/// The values that an operator's resource must not have in any field.
pub(super) const VALUES_REFUSED_FOR_OPERATORS: &str =
    "LoadBalancer NodePort system-cluster-critical system-node-critical";
/// The API groups of the operators that run a Redis inside the namespace of its resource. Another
/// resource may stand for a Redis in a cloud account, which the run would create, adopt or delete.
pub(super) const OPERATOR_GROUPS: &str = "\
    databases.spotahome.com dragonflydb.io hyperspike.io rds.valkey.buf.red redis.kun \
    redis.opstreelabs.in redis.redis.opstreelabs.in valkey.buf.red valkey.io";

const HEAD: Field = ("apiVersion kind status", Allowed);
const OTHERS: Field = ("*", Allowed);
/// Without its controller, a finalizer would keep the run's namespace from being deleted.
const FINALIZERS: Field = ("finalizers", Removed(NO_CONTROLLERS));
const METADATA: Field = ("metadata", Fields(&[("annotations", Annotations), FINALIZERS, OTHERS]));
/// The annotations of a pod stay: they start rollouts, and are input to the cluster's admission.
const POD_METADATA: Rule = Fields(&[FINALIZERS, OTHERS]);

/// A kind whose own fields affect only its namespace.
pub(super) const PLAIN: &[Field] = &[METADATA, OTHERS];

const WORKLOAD: &[Field] = &[
    METADATA,
    (
        "spec",
        Fields(&[
            ("template", Fields(&[("metadata", POD_METADATA), ("spec", Fields(POD))])),
            ("volumeClaimTemplates", Fields(CLAIM)),
            OTHERS,
        ]),
    ),
    HEAD,
];

const CRON_JOB: &[Field] =
    &[METADATA, ("spec", Fields(&[("jobTemplate", Fields(WORKLOAD)), OTHERS])), HEAD];

const POD: &[Field] = &[
    (
        "activeDeadlineSeconds automountServiceAccountToken dnsConfig dnsPolicy enableServiceLinks \
         hostAliases hostUsers hostname hostnameOverride imagePullSecrets nodeName nodeSelector os \
         overhead readinessGates resources restartPolicy runtimeClassName schedulerName \
         schedulingGates serviceAccount serviceAccountName setHostnameAsFQDN \
         shareProcessNamespace subdomain terminationGracePeriodSeconds tolerations \
         topologySpreadConstraints",
        Allowed,
    ),
    // `classes` chooses the class.
    ("preemptionPolicy priority priorityClassName", Allowed),
    ("affinity", Fields(&[("nodeAffinity podAffinity", Allowed), ("podAntiAffinity", REPULSION)])),
    ("containers initContainers", Fields(CONTAINER)),
    ("hostIPC hostPID", Removed(NO_PRIVILEGE)),
    ("hostNetwork", Removed(NO_HOST_NETWORK)),
    ("securityContext", Fields(POD_SECURITY)),
    ("volumes", Fields(VOLUME)),
    ("ephemeralContainers evictionResponders resourceClaims schedulingGroup", Refused),
];

/// The scheduler also keeps the selected pods away from ours.
const REPULSION: Rule = Fields(&[
    (
        "preferredDuringSchedulingIgnoredDuringExecution",
        Fields(&[("podAffinityTerm", REPULSION_TERM), ("weight", Allowed)]),
    ),
    ("requiredDuringSchedulingIgnoredDuringExecution", REPULSION_TERM),
]);

const REPULSION_TERM: Rule = Fields(&[
    ("labelSelector matchLabelKeys mismatchLabelKeys topologyKey", Allowed),
    ("namespaceSelector namespaces", Removed(OWN_NAMESPACE)),
]);

const POD_SECURITY: &[Field] = &[
    // A kubelet accepts only the `sysctls` that apply to a single pod.
    (
        "appArmorProfile fsGroup fsGroupChangePolicy runAsGroup runAsNonRoot runAsUser \
         seLinuxChangePolicy seLinuxOptions seccompProfile supplementalGroups \
         supplementalGroupsPolicy sysctls",
        Allowed,
    ),
    WINDOWS,
];

const WINDOWS: Field = (
    "windowsOptions",
    Fields(&[
        ("gmsaCredentialSpec gmsaCredentialSpecName runAsUserName", Allowed),
        ("hostProcess", Refused),
    ]),
);

const CONTAINER: &[Field] = &[
    (
        "args command envFrom image imagePullPolicy name resizePolicy resources restartPolicy \
         restartPolicyRules stdin stdinOnce terminationMessagePath terminationMessagePolicy tty \
         volumeDevices workingDir",
        Allowed,
    ),
    ("env", Fields(&[("name value", Allowed), ("valueFrom", VARIABLE_SOURCE)])),
    ("lifecycle", Fields(&[("postStart preStop", HANDLER), ("stopSignal", Allowed)])),
    ("livenessProbe readinessProbe startupProbe", HANDLER),
    (
        "ports",
        Fields(&[
            ("containerPort name protocol", Allowed),
            ("hostIP hostPort", Removed(NO_HOST_NETWORK)),
        ]),
    ),
    ("securityContext", Fields(CONTAINER_SECURITY)),
    (
        "volumeMounts",
        Fields(&[
            (
                "bindMountOptions mountPath name readOnly recursiveReadOnly subPath subPathExpr",
                Allowed,
            ),
            ("mountPropagation", Only(&["HostToContainer", "None"], NO_PRIVILEGE)),
        ]),
    ),
];

const VARIABLE_SOURCE: Rule = Fields(&[
    ("configMapKeyRef fileKeyRef resourceFieldRef secretKeyRef", Allowed),
    ("fieldRef", Fields(&[("apiVersion", Allowed), ("fieldPath", FieldPath)])),
]);

/// A probe or a hook. With `host`, the kubelet would send it from the node to another server.
const HANDLER: Rule = Fields(&[
    (
        "exec failureThreshold grpc initialDelaySeconds periodSeconds sleep successThreshold \
         terminationGracePeriodSeconds timeoutSeconds",
        Allowed,
    ),
    (
        "httpGet tcpSocket",
        Fields(&[("httpHeaders path port protocol scheme", Allowed), ("host", Refused)]),
    ),
]);

const CONTAINER_SECURITY: &[Field] = &[
    (
        "allowPrivilegeEscalation appArmorProfile readOnlyRootFilesystem runAsGroup runAsNonRoot \
         runAsUser seLinuxOptions seccompProfile",
        Allowed,
    ),
    ("capabilities", Fields(&[("add", Only(CAPABILITIES, NO_PRIVILEGE)), ("drop", Allowed)])),
    ("privileged", Removed(NO_PRIVILEGE)),
    ("procMount", Only(&["Default"], NO_PRIVILEGE)),
    WINDOWS,
];

/// The capabilities that a container has by default, and those that act only within its pod.
const CAPABILITIES: &[&str] = &[
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "KILL",
    "MKNOD",
    "NET_ADMIN",
    "NET_BIND_SERVICE",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_RESOURCE",
];

const VOLUME: &[Field] = &[
    ("configMap downwardAPI emptyDir image name persistentVolumeClaim projected secret", Allowed),
    ("ephemeral", Fields(&[("volumeClaimTemplate", Fields(CLAIM))])),
    ("hostPath", HostFolder),
    ("csi", Removed(NO_DRIVER)),
    (
        "awsElasticBlockStore azureDisk azureFile cephfs cinder fc flexVolume flocker \
         gcePersistentDisk gitRepo glusterfs iscsi nfs photonPersistentDisk portworxVolume quobyte \
         rbd scaleIO storageos vsphereVolume",
        Refused,
    ),
];

const CLAIM: &[Field] = &[METADATA, ("spec", Fields(CLAIM_SPEC)), HEAD];

const CLAIM_SPEC: &[Field] = &[
    ("accessModes dataSource resources volumeAttributesClassName volumeMode", Allowed),
    // `classes` chooses the class.
    ("storageClassName", Allowed),
    ("dataSourceRef", Fields(&[("apiGroup kind name", Allowed), ("namespace", Refused)])),
    ("selector volumeName", Removed(NEW_VOLUME)),
];

const SERVICE: &[Field] = &[
    (
        "externalName internalTrafficPolicy ipFamilies ipFamilyPolicy publishNotReadyAddresses \
         selector sessionAffinity sessionAffinityConfig trafficDistribution",
        Allowed,
    ),
    ("type", Only(&["ClusterIP", "ExternalName"], INTERNAL_SERVICE)),
    ("clusterIP clusterIPs", Only(&["None"], INTERNAL_SERVICE)),
    (
        "allocateLoadBalancerNodePorts externalIPs externalTrafficPolicy healthCheckNodePort \
         loadBalancerClass loadBalancerIP loadBalancerSourceRanges",
        Removed(INTERNAL_SERVICE),
    ),
    (
        "ports",
        Fields(&[
            ("appProtocol name port protocol targetPort", Allowed),
            ("nodePort", Removed(INTERNAL_SERVICE)),
        ]),
    ),
];

/// Whether a list of words that are separated by spaces has this one.
pub(super) fn has_word(words: &str, wanted: &str) -> bool {
    words.split(' ').any(|word| word == wanted)
}

/// Returns the rule of a field, or `None` if it is not listed.
pub(super) fn rule_of(fields: &[Field], name: &str) -> Option<Rule> {
    let (_, rule) = fields.iter().find(|(names, _)| *names == "*" || has_word(names, name))?;
    Some(*rule)
}

/// Returns the treatment of a kind, or `None` if it is not listed.
pub(super) fn treatment_of(group: &str, kind: &str) -> Option<Treatment> {
    let row = KINDS.iter().find(|(listed, kinds, _)| *listed == group && has_word(kinds, kind));
    row.map(|(_, _, treatment)| *treatment)
}
