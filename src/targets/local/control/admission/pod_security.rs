//! Refuses pods that do not meet the Pod Security level that their namespace enforces.

use super::{
    super::{
        json::{self, has, key_of, list, strings, text},
        store::{Refusal, Store},
    },
    forbidden,
};
use serde_json::Value;

const ENFORCE: &str = "/metadata/labels/pod-security.kubernetes.io~1enforce";

const BOTH: &[&str] = &["baseline", "restricted"];
/// `restricted` has a stricter check in its place.
const BASELINE: &[&str] = &["baseline"];
const RESTRICTED: &[&str] = &["restricted"];

const CAPABILITIES: &str = "AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD \
                            NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT";
const VOLUMES: &str =
    "configMap csi downwardAPI emptyDir ephemeral image persistentVolumeClaim projected secret";
const SYSCTLS: &str = "kernel.shm_rmid_forced net.ipv4.ip_local_port_range net.ipv4.ip_local_reserved_ports \
     net.ipv4.ip_unprivileged_port_start net.ipv4.ping_group_range net.ipv4.tcp_fin_timeout \
     net.ipv4.tcp_keepalive_intvl net.ipv4.tcp_keepalive_probes net.ipv4.tcp_keepalive_time \
     net.ipv4.tcp_rmem net.ipv4.tcp_syncookies net.ipv4.tcp_wmem";

/// One control of the Pod Security Standards.
pub(in super::super) struct Control {
    pub(in super::super) name: &'static str,
    levels: &'static [&'static str],
    /// The minor version of Kubernetes that introduced it.
    since: u32,
    must: &'static str,
    /// Gets the pod's spec and a part of it: the spec again, then each container.
    is_violated: fn(&Value, &Value) -> bool,
}

/// In the order of the API server's message.
pub(in super::super) const CONTROLS: &[Control] = &[
    Control {
        name: "forbidden AppArmor profile",
        levels: BOTH,
        since: 0,
        must: "not set securityContext.appArmorProfile.type to \"Unconfined\"",
        is_violated: |_, part| text(part, "/securityContext/appArmorProfile/type") == "Unconfined",
    },
    Control {
        name: "non-default capabilities",
        levels: BASELINE,
        since: 0,
        must: "add only the default capabilities of a container",
        is_violated: |_, part| adds_beyond(part, CAPABILITIES),
    },
    Control {
        name: "host namespaces",
        levels: BOTH,
        since: 0,
        must: "not set hostNetwork, hostPID or hostIPC",
        is_violated: |_, part| {
            ["hostNetwork", "hostPID", "hostIPC"].into_iter().any(|field| part[field] == true)
        },
    },
    Control {
        name: "hostPath volumes",
        levels: BASELINE,
        since: 0,
        must: "not have one",
        is_violated: |_, part| list(part, "/volumes").iter().any(|volume| has(volume, "/hostPath")),
    },
    Control {
        name: "hostPort",
        levels: BOTH,
        since: 0,
        must: "not open a port of the node",
        is_violated: |pod, part| {
            list(part, "/ports").iter().any(|port| {
                pod["hostNetwork"] == true || json::number(port, "/hostPort").unwrap_or(0) != 0
            })
        },
    },
    Control {
        name: "privileged",
        levels: BOTH,
        since: 0,
        must: "not set securityContext.privileged=true",
        is_violated: |_, part| part["securityContext"]["privileged"] == true,
    },
    Control {
        name: "seccompProfile",
        levels: BASELINE,
        since: 19,
        must: "not set securityContext.seccompProfile.type to \"Unconfined\"",
        is_violated: |_, part| text(part, "/securityContext/seccompProfile/type") == "Unconfined",
    },
    Control {
        name: "forbidden sysctls",
        levels: BOTH,
        since: 0,
        must: "set only safe sysctls",
        is_violated: |_, part| {
            list(part, "/securityContext/sysctls")
                .iter()
                .any(|sysctl| !is_among(SYSCTLS, text(sysctl, "/name")))
        },
    },
    Control {
        name: "allowPrivilegeEscalation != false",
        levels: RESTRICTED,
        since: 8,
        must: "set securityContext.allowPrivilegeEscalation=false",
        is_violated: |_, part| {
            has(part, "/name") && part["securityContext"]["allowPrivilegeEscalation"] != false
        },
    },
    Control {
        name: "unrestricted capabilities",
        levels: RESTRICTED,
        since: 22,
        must: "set securityContext.capabilities.drop=[\"ALL\"] and add at most NET_BIND_SERVICE",
        is_violated: |_, part| {
            let drops_all =
                list(part, "/securityContext/capabilities/drop").iter().any(|name| *name == "ALL");
            has(part, "/name") && (!drops_all || adds_beyond(part, "NET_BIND_SERVICE"))
        },
    },
    Control {
        name: "restricted volume types",
        levels: RESTRICTED,
        since: 0,
        must: "use a claim for such storage",
        is_violated: |_, part| {
            list(part, "/volumes")
                .iter()
                .any(|volume| VOLUMES.split(' ').all(|source| volume[source].is_null()))
        },
    },
    Control {
        name: "runAsNonRoot != true",
        levels: RESTRICTED,
        since: 0,
        must: "have securityContext.runAsNonRoot=true",
        is_violated: |pod, part| {
            lacks(pod, part, "/securityContext/runAsNonRoot", |value| *value == true)
        },
    },
    Control {
        name: "runAsUser=0",
        levels: RESTRICTED,
        since: 23,
        must: "not set securityContext.runAsUser=0",
        is_violated: |_, part| part["securityContext"]["runAsUser"] == 0,
    },
    Control {
        name: "seccompProfile",
        levels: RESTRICTED,
        since: 19,
        must: "have securityContext.seccompProfile.type \"RuntimeDefault\" or \"Localhost\"",
        is_violated: |pod, part| {
            lacks(pod, part, "/securityContext/seccompProfile/type", |value| *value != "Unconfined")
        },
    },
];

/// Refuses a new pod with every control that it violates.
pub(in super::super) fn check(store: &Store, pod: &Value) -> Result<(), Refusal> {
    let Some(namespace) = store.get(&key_of("Namespace", "", text(pod, "/metadata/namespace")))
    else {
        return Ok(());
    };
    let level = text(&namespace, ENFORCE);
    let version = Some(text(&namespace, &format!("{ENFORCE}-version")))
        .filter(|version| !version.is_empty())
        .unwrap_or("latest");
    let minor =
        version.strip_prefix("v1.").and_then(|minor| minor.parse().ok()).unwrap_or(u32::MAX);
    let spec = &pod["spec"];
    let parts: Vec<&Value> = [spec]
        .into_iter()
        .chain(list(spec, "/initContainers"))
        .chain(list(spec, "/containers"))
        .collect();
    let mut violated = Vec::new();
    for control in
        CONTROLS.iter().filter(|control| control.levels.contains(&level) && control.since <= minor)
    {
        let offenders = parts.iter().filter(|part| (control.is_violated)(spec, part));
        let names: Vec<String> = offenders
            .map(|part| {
                part.get("name")
                    .map_or_else(|| "the pod".to_owned(), |name| format!("container {name}"))
            })
            .collect();
        if !names.is_empty() {
            violated.push(format!(
                "{} ({} must {})",
                control.name,
                names.join(" and "),
                control.must
            ));
        }
    }
    if violated.is_empty() {
        return Ok(());
    }
    Err(forbidden(
        pod,
        format!("violates PodSecurity \"{level}:{version}\": {}", violated.join(", ")),
    ))
}

fn is_among(words: &str, word: &str) -> bool {
    words.split(' ').any(|known| known == word)
}

fn adds_beyond(container: &Value, allowed: &str) -> bool {
    strings(container, "/securityContext/capabilities/add")
        .iter()
        .any(|name| !is_among(allowed, name))
}

/// Whether the part has a wrong value of its own, or is a container without one in a pod without
/// one.
fn lacks(pod: &Value, part: &Value, at: &str, is_right: fn(&Value) -> bool) -> bool {
    part.pointer(at).map_or_else(|| has(part, "/name") && !has(pod, at), |value| !is_right(value))
}
