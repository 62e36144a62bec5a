//! Refuses pods that do not meet the Pod Security level that their namespace enforces.

use super::{
    super::{
        json::{self, has, key_of, list, strings, text},
        store::{ApiRefusal, ClusterStore},
    },
    forbidden,
};
use serde_json::Value;

/// A JSON pointer to the label of a namespace that names the level to enforce.
const ENFORCE_LABEL: &str = "/metadata/labels/pod-security.kubernetes.io~1enforce";

const BOTH_LEVELS: &[&str] = &["baseline", "restricted"];
/// For controls that the `restricted` level replaces with a stricter one.
const BASELINE_ONLY: &[&str] = &["baseline"];
const RESTRICTED_ONLY: &[&str] = &["restricted"];

const NON_ROOT: &str = "runAsNonRoot != true";
const NOT_USER_0: &str = "runAsUser=0";
/// From this minor version on, a pod with its own user namespace may run as root.
const USER_NAMESPACES_SINCE: u32 = 35;

// These three lists are separated by spaces.
const DEFAULT_CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD \
     NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
const ALLOWED_VOLUME_TYPES: &str =
    "configMap csi downwardAPI emptyDir ephemeral image persistentVolumeClaim projected secret";
const SAFE_SYSCTLS: &str = "kernel.shm_rmid_forced \
     net.ipv4.ip_local_port_range net.ipv4.ip_local_reserved_ports \
     net.ipv4.ip_unprivileged_port_start net.ipv4.ping_group_range net.ipv4.tcp_fin_timeout \
     net.ipv4.tcp_keepalive_intvl net.ipv4.tcp_keepalive_probes net.ipv4.tcp_keepalive_time \
     net.ipv4.tcp_rmem net.ipv4.tcp_syncookies net.ipv4.tcp_wmem";

/// One control of the Pod Security Standards.
pub(in super::super) struct PodSecurityControl {
    pub(in super::super) name: &'static str,
    /// The Pod Security levels that include the control.
    levels: &'static [&'static str],
    /// The minor version of Kubernetes that introduced the control.
    since_minor_version: u32,
    /// The requirement, worded to follow the name and "the pod must" in the refusal, as in
    /// `hostPath volumes (the pod must not have one)`.
    requirement: &'static str,
    /// Whether one part of a pod violates the control. A part is the spec itself or a container.
    is_violated: fn(pod_spec: &Value, part: &Value) -> bool,
}

/// All controls, in the order of the API server's message.
pub(in super::super) const CONTROLS: &[PodSecurityControl] = &[
    PodSecurityControl {
        name: "forbidden AppArmor profile",
        levels: BOTH_LEVELS,
        since_minor_version: 0,
        requirement: "not set securityContext.appArmorProfile.type to \"Unconfined\"",
        is_violated: |_, part| text(part, "/securityContext/appArmorProfile/type") == "Unconfined",
    },
    PodSecurityControl {
        name: "non-default capabilities",
        levels: BASELINE_ONLY,
        since_minor_version: 0,
        requirement: "add only the default capabilities of a container",
        is_violated: |_, part| adds_capability_beyond(part, DEFAULT_CAPABILITIES),
    },
    PodSecurityControl {
        name: "host namespaces",
        levels: BOTH_LEVELS,
        since_minor_version: 0,
        requirement: "not set hostNetwork, hostPID or hostIPC",
        is_violated: |_, part| {
            ["hostNetwork", "hostPID", "hostIPC"].into_iter().any(|field| part[field] == true)
        },
    },
    PodSecurityControl {
        name: "hostPath volumes",
        levels: BASELINE_ONLY,
        since_minor_version: 0,
        requirement: "not have one",
        is_violated: |_, part| list(part, "/volumes").iter().any(|volume| has(volume, "/hostPath")),
    },
    PodSecurityControl {
        name: "hostPort",
        levels: BOTH_LEVELS,
        since_minor_version: 0,
        requirement: "not open a port of the node",
        is_violated: |pod_spec, part| {
            // With `hostNetwork`, every port of a container is a port of the node.
            list(part, "/ports").iter().any(|port| {
                pod_spec["hostNetwork"] == true || json::number(port, "/hostPort").unwrap_or(0) != 0
            })
        },
    },
    PodSecurityControl {
        name: "privileged",
        levels: BOTH_LEVELS,
        since_minor_version: 0,
        requirement: "not set securityContext.privileged=true",
        is_violated: |_, part| part["securityContext"]["privileged"] == true,
    },
    PodSecurityControl {
        name: "seccompProfile",
        levels: BASELINE_ONLY,
        since_minor_version: 19,
        requirement: "not set securityContext.seccompProfile.type to \"Unconfined\"",
        is_violated: |_, part| text(part, "/securityContext/seccompProfile/type") == "Unconfined",
    },
    PodSecurityControl {
        name: "forbidden sysctls",
        levels: BOTH_LEVELS,
        since_minor_version: 0,
        requirement: "set only safe sysctls",
        is_violated: |_, part| {
            list(part, "/securityContext/sysctls")
                .iter()
                .any(|sysctl| !contains_word(SAFE_SYSCTLS, text(sysctl, "/name")))
        },
    },
    PodSecurityControl {
        name: "allowPrivilegeEscalation != false",
        levels: RESTRICTED_ONLY,
        since_minor_version: 8,
        requirement: "set securityContext.allowPrivilegeEscalation=false",
        is_violated: |_, part| {
            is_container(part) && part["securityContext"]["allowPrivilegeEscalation"] != false
        },
    },
    PodSecurityControl {
        name: "unrestricted capabilities",
        levels: RESTRICTED_ONLY,
        since_minor_version: 22,
        requirement: "set securityContext.capabilities.drop=[\"ALL\"] and add at most NET_BIND_SERVICE",
        is_violated: |_, part| {
            let drops_all =
                list(part, "/securityContext/capabilities/drop").iter().any(|name| *name == "ALL");
            is_container(part) && (!drops_all || adds_capability_beyond(part, "NET_BIND_SERVICE"))
        },
    },
    PodSecurityControl {
        name: "restricted volume types",
        levels: RESTRICTED_ONLY,
        since_minor_version: 0,
        requirement: "use a claim for such storage",
        is_violated: |_, part| !list(part, "/volumes").iter().all(has_allowed_volume_type),
    },
    PodSecurityControl {
        name: NON_ROOT,
        levels: RESTRICTED_ONLY,
        since_minor_version: 0,
        requirement: "have securityContext.runAsNonRoot=true",
        is_violated: |pod_spec, part| {
            lacks_setting(pod_spec, part, "/securityContext/runAsNonRoot", |value| *value == true)
        },
    },
    PodSecurityControl {
        name: NOT_USER_0,
        levels: RESTRICTED_ONLY,
        since_minor_version: 23,
        requirement: "not set securityContext.runAsUser=0",
        is_violated: |_, part| part["securityContext"]["runAsUser"] == 0,
    },
    PodSecurityControl {
        name: "seccompProfile",
        levels: RESTRICTED_ONLY,
        since_minor_version: 19,
        requirement: "have securityContext.seccompProfile.type \"RuntimeDefault\" or \"Localhost\"",
        is_violated: |pod_spec, part| {
            lacks_setting(pod_spec, part, "/securityContext/seccompProfile/type", |value| {
                *value != "Unconfined"
            })
        },
    },
];

/// Refuses a new pod that violates any control. The refusal lists all violations.
pub(in super::super) fn check(store: &ClusterStore, pod: &Value) -> Result<(), ApiRefusal> {
    let namespace_key = key_of("Namespace", "", text(pod, "/metadata/namespace"));
    let Some(namespace) = store.get(&namespace_key) else {
        return Ok(());
    };

    let level = text(&namespace, ENFORCE_LABEL);

    // The label `enforce-version` pins the controls to those of one version of Kubernetes, such as
    // `v1.25`. `latest` counts as higher than any version, so all controls apply.
    let version = match text(&namespace, &format!("{ENFORCE_LABEL}-version")) {
        "" => "latest",
        version => version,
    };
    let minor_version = version
        .strip_prefix("v1.")
        .and_then(|minor_version| minor_version.parse().ok())
        .unwrap_or(u32::MAX);

    let may_be_root = pod["spec"]["hostUsers"] == false && minor_version >= USER_NAMESPACES_SINCE;
    let violations: Vec<String> = CONTROLS
        .iter()
        .filter(|control| !may_be_root || ![NON_ROOT, NOT_USER_0].contains(&control.name))
        .filter(|control| {
            control.levels.contains(&level) && control.since_minor_version <= minor_version
        })
        .filter_map(|control| describe_violation(control, &pod["spec"]))
        .collect();
    if violations.is_empty() {
        return Ok(());
    }

    let message = format!("violates PodSecurity \"{level}:{version}\": {}", violations.join(", "));
    Err(forbidden(pod, message))
}

/// Describes which parts of a pod violate the control, or returns `None` if no part does.
fn describe_violation(control: &PodSecurityControl, pod_spec: &Value) -> Option<String> {
    let parts = [pod_spec]
        .into_iter()
        .chain(list(pod_spec, "/initContainers"))
        .chain(list(pod_spec, "/containers"));
    let offenders: Vec<String> =
        parts.filter(|part| (control.is_violated)(pod_spec, part)).map(describe_part).collect();
    if offenders.is_empty() {
        return None;
    }

    Some(format!("{} ({} must {})", control.name, offenders.join(" and "), control.requirement))
}

fn describe_part(part: &Value) -> String {
    match part.get("name") {
        Some(name) => format!("container {name}"),
        None => "the pod".to_owned(),
    }
}

/// Whether a part of a pod is a container, and not the pod's spec, which has no name.
fn is_container(part: &Value) -> bool {
    has(part, "/name")
}

fn contains_word(words: &str, word: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

fn has_allowed_volume_type(volume: &Value) -> bool {
    ALLOWED_VOLUME_TYPES.split(' ').any(|volume_type| !volume[volume_type].is_null())
}

fn adds_capability_beyond(container: &Value, allowed: &str) -> bool {
    strings(container, "/securityContext/capabilities/add")
        .iter()
        .any(|name| !contains_word(allowed, name))
}

/// Whether the part has a wrong value for a required setting, or is a container that neither has
/// the setting nor inherits it from the pod.
fn lacks_setting(
    pod_spec: &Value,
    part: &Value,
    pointer: &str,
    is_allowed: fn(&Value) -> bool,
) -> bool {
    match part.pointer(pointer) {
        Some(value) => !is_allowed(value),
        None => is_container(part) && !has(pod_spec, pointer),
    }
}
