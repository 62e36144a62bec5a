//! Lists how the local target supports each field of a pod, and checks workloads against the list.
//!
//! A field is enforced, harmless to ignore, ignored with a recorded assumption, or refused. A field
//! that is not in the tables is refused, so that nothing is ignored by accident.

use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    capability::Capability,
};
use redis_conformance_manifest::{Object, Place, Workload};
use redis_conformance_target::Unsupported;
use serde_json::Value;

/// How the local target treats a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FieldSupport {
    /// The field works as on a cluster.
    Enforced,
    /// The field is ignored. On one machine it cannot affect the data or the clients of Redis.
    Harmless,
    /// The field is ignored, and an assumption records how that affects the verdicts about a topic,
    /// such as capacity. The effect is one of these:
    /// - `Helps`: a test may pass only because the field is ignored.
    /// - `Decides`: neither a pass nor a failure counts.
    /// - `None`: no verdict depends on it.
    Recorded(VerdictEffect, VerdictTopic),
    /// The workload is refused for this reason, unless the field is `false` or empty.
    Refused(&'static str),
}

use FieldSupport::{Enforced, Harmless, Recorded, Refused};

const NO_TLS: &str = "probes over TLS are not made here";
const NO_HOST_NAMESPACES: &str = "a pod here never shares the machine's own namespaces";
const TOO_NEW: FieldSupport =
    Refused("this field came after Kubernetes 1.34, and is not enforced here");
/// For a container whose policy differs from its pod's. That of a sidecar is enforced.
const OWN_RESTART_POLICY: FieldSupport = Refused("only the pod's restart policy is followed here");
/// For a field without which the scheduler may take a node that a cluster would refuse.
const MILDER_WITHOUT: FieldSupport = Recorded(VerdictEffect::Helps, VerdictTopic::Any);

/// Rows of a field path and its support. A row also covers the fields below its path, unless a row
/// with a longer path matches. `[]` in a path stands for any entry of a list.
type FieldTable = [(&'static str, FieldSupport)];

/// Fields of a pod's spec.
const POD_FIELDS: &FieldTable = &[
    ("containers", Enforced),
    ("initContainers", Enforced),
    ("ephemeralContainers", Refused("ephemeral containers are not started here")),
    ("volumes", Enforced),
    ("restartPolicy", Enforced),
    ("terminationGracePeriodSeconds", Enforced),
    ("nodeName", Enforced),
    ("nodeSelector", Enforced),
    ("affinity", Enforced),
    ("tolerations", Enforced),
    ("topologySpreadConstraints", Enforced),
    ("topologySpreadConstraints[].minDomains", MILDER_WITHOUT),
    ("topologySpreadConstraints[].nodeAffinityPolicy", MILDER_WITHOUT),
    ("hostname", Enforced),
    ("subdomain", Enforced),
    ("hostnameOverride", Refused("the host name is that of the pod here")),
    ("setHostnameAsFQDN", Refused("the kernel's host name is the short one here")),
    ("hostAliases", Enforced),
    ("serviceAccountName", Enforced),
    ("serviceAccount", Enforced),
    ("automountServiceAccountToken", Enforced),
    ("enableServiceLinks", Enforced),
    ("imagePullSecrets", Harmless),
    ("priorityClassName", Harmless),
    ("priority", Harmless),
    ("preemptionPolicy", Harmless),
    ("dnsPolicy", Enforced),
    ("dnsConfig", Enforced),
    ("activeDeadlineSeconds", Enforced),
    ("schedulerName", Enforced),
    ("schedulingGates", Refused("scheduling gates are not waited for here")),
    ("schedulingGroup", TOO_NEW),
    ("evictionResponders", TOO_NEW),
    ("readinessGates", Refused("no controller sets readiness gates here")),
    ("runtimeClassName", Refused("there is one runtime here")),
    ("overhead", Harmless),
    ("resources", Harmless),
    ("resources.limits.memory", Recorded(VerdictEffect::Decides, VerdictTopic::Capacity)),
    ("resourceClaims", Refused("devices are not allocated here")),
    ("os", Harmless),
    ("hostNetwork", Refused(NO_HOST_NAMESPACES)),
    ("hostPID", Refused(NO_HOST_NAMESPACES)),
    ("hostIPC", Refused(NO_HOST_NAMESPACES)),
    ("hostUsers", Harmless),
    ("shareProcessNamespace", Refused("each container has its own process namespace here")),
    ("securityContext.runAsUser", Enforced),
    ("securityContext.runAsGroup", Enforced),
    ("securityContext.runAsNonRoot", Enforced),
    ("securityContext.fsGroup", Enforced),
    ("securityContext.fsGroupChangePolicy", Harmless),
    ("securityContext.supplementalGroups", Enforced),
    ("securityContext.supplementalGroupsPolicy", Harmless),
    ("securityContext.seccompProfile", Harmless),
    (
        "securityContext.seccompProfile.localhostProfile",
        Recorded(VerdictEffect::Helps, VerdictTopic::Any),
    ),
    ("securityContext.appArmorProfile", Harmless),
    (
        "securityContext.appArmorProfile.localhostProfile",
        Recorded(VerdictEffect::Helps, VerdictTopic::Any),
    ),
    ("securityContext.seLinuxOptions", Harmless),
    ("securityContext.windowsOptions", Harmless),
    ("securityContext.seLinuxChangePolicy", Harmless),
    ("securityContext.sysctls", Refused("kernel parameters of a pod are not set here")),
];

/// Fields of a container.
const CONTAINER_FIELDS: &FieldTable = &[
    ("name", Enforced),
    ("image", Enforced),
    ("imagePullPolicy", Harmless),
    ("command", Enforced),
    ("args", Enforced),
    ("env", Enforced),
    ("env[].valueFrom.fileKeyRef", Refused("environment files are not read here")),
    ("envFrom", Enforced),
    ("workingDir", Enforced),
    ("ports", Enforced),
    ("ports[].hostPort", Refused("no port is opened on a node here")),
    ("ports[].hostIP", Harmless),
    ("resources", Enforced),
    ("resources.limits.cpu", Recorded(VerdictEffect::None, VerdictTopic::Capacity)),
    ("resources.limits.ephemeral-storage", Recorded(VerdictEffect::Helps, VerdictTopic::Capacity)),
    ("resources.claims", Refused("devices are not allocated here")),
    ("resizePolicy", Harmless),
    ("restartPolicy", OWN_RESTART_POLICY),
    ("restartPolicyRules", Refused("rules for restarts by exit code are not followed here")),
    ("volumeMounts", Enforced),
    ("volumeMounts[].bindMountOptions", TOO_NEW),
    ("volumeMounts[].mountPropagation", Harmless),
    ("volumeMounts[].recursiveReadOnly", Harmless),
    ("volumeDevices", Refused("there are no block devices here")),
    ("lifecycle.postStart.exec", Enforced),
    ("lifecycle.preStop.exec", Enforced),
    ("lifecycle.preStop.sleep", Enforced),
    ("lifecycle.postStart.sleep", Enforced),
    ("lifecycle.postStart.httpGet", Refused("hooks over HTTP are not called here")),
    ("lifecycle.preStop.httpGet", Refused("hooks over HTTP are not called here")),
    ("lifecycle.postStart.tcpSocket", Refused("Kubernetes does not call hooks over TCP")),
    ("lifecycle.preStop.tcpSocket", Refused("Kubernetes does not call hooks over TCP")),
    ("lifecycle.stopSignal", Refused("containers are stopped by SIGTERM here")),
    ("livenessProbe", Enforced),
    ("livenessProbe.grpc", Refused("probes over gRPC are not made here")),
    ("livenessProbe.httpGet.scheme", Refused(NO_TLS)),
    ("livenessProbe.httpGet.protocol", TOO_NEW),
    ("readinessProbe", Enforced),
    ("readinessProbe.grpc", Refused("probes over gRPC are not made here")),
    ("readinessProbe.httpGet.scheme", Refused(NO_TLS)),
    ("readinessProbe.httpGet.protocol", TOO_NEW),
    ("startupProbe", Enforced),
    ("startupProbe.grpc", Refused("probes over gRPC are not made here")),
    ("startupProbe.httpGet.scheme", Refused(NO_TLS)),
    ("startupProbe.httpGet.protocol", TOO_NEW),
    ("securityContext.runAsUser", Enforced),
    ("securityContext.runAsGroup", Enforced),
    ("securityContext.runAsNonRoot", Enforced),
    ("securityContext.readOnlyRootFilesystem", Enforced),
    ("securityContext.allowPrivilegeEscalation", Enforced),
    ("securityContext.capabilities", Enforced),
    ("securityContext.privileged", Refused("no container here has rights over the machine")),
    ("securityContext.procMount", Harmless),
    ("securityContext.seccompProfile", Harmless),
    (
        "securityContext.seccompProfile.localhostProfile",
        Recorded(VerdictEffect::Helps, VerdictTopic::Any),
    ),
    ("securityContext.appArmorProfile", Harmless),
    (
        "securityContext.appArmorProfile.localhostProfile",
        Recorded(VerdictEffect::Helps, VerdictTopic::Any),
    ),
    ("securityContext.seLinuxOptions", Harmless),
    ("securityContext.windowsOptions", Harmless),
    ("terminationMessagePath", Harmless),
    ("terminationMessagePolicy", Harmless),
    ("stdin", Harmless),
    ("stdinOnce", Harmless),
    ("tty", Harmless),
];

/// Fields of a volume. Every other kind of volume is refused.
const VOLUME_FIELDS: &FieldTable = &[
    ("name", Enforced),
    ("configMap", Enforced),
    ("configMap.defaultUser", TOO_NEW),
    ("configMap.items[].user", TOO_NEW),
    ("secret", Enforced),
    ("secret.defaultUser", TOO_NEW),
    ("secret.items[].user", TOO_NEW),
    ("emptyDir", Enforced),
    ("emptyDir.mode", TOO_NEW),
    ("persistentVolumeClaim", Enforced),
    ("ephemeral", Enforced),
    ("hostPath", Enforced),
    ("downwardAPI", Enforced),
    ("downwardAPI.defaultUser", TOO_NEW),
    ("downwardAPI.items[].user", TOO_NEW),
    ("projected.defaultMode", Enforced),
    ("projected.sources[].configMap", Enforced),
    ("projected.sources[].configMap.items[].user", TOO_NEW),
    ("projected.sources[].secret", Enforced),
    ("projected.sources[].secret.items[].user", TOO_NEW),
    ("projected.sources[].downwardAPI", Enforced),
    ("projected.sources[].downwardAPI.items[].user", TOO_NEW),
    (
        "projected.sources[].serviceAccountToken",
        Refused("there is no API server that would take a token here"),
    ),
    ("projected.sources[].clusterTrustBundle", Refused("there is no API server with bundles here")),
];

/// Returns the JSON pointer to the pod spec in an object of this kind. `None` if the kind runs no
/// pods here.
pub(super) fn pod_spec_pointer(kind: &str) -> Option<&'static str> {
    match kind {
        "Pod" => Some("/spec"),
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" | "Job" => {
            Some("/spec/template/spec")
        }
        _ => None,
    }
}

/// Returns an assumption for each ignored field of the object's pod that can matter. Fails at the
/// first refused field.
///
/// Containers for which `will_run` is false never start, so their fields are not checked.
pub(super) fn check_pod_fields(
    object: &Object,
    will_run: &dyn Fn(&Value) -> bool,
) -> Result<Vec<Assumption>, Unsupported> {
    let mut assumptions = Vec::new();
    for UsedField { path, pointer, support } in used_fields(object, will_run) {
        match support {
            Enforced | Harmless => {}
            Refused(reason) => {
                return Err(unsupported(&pointer, reason, &object.place_of(&pointer)));
            }
            Recorded(effect, topic) => {
                let message = format!(
                    "`{path}` ({}) is not enforced here; `--target kind` enforces it",
                    object.place_of(&pointer)
                );
                let subject = format!("`{path}`");
                let assumption = Assumption::new(AssumptionKind::Ignored, effect, subject, message);
                assumptions.push(assumption.about(topic));
            }
        }
    }
    Ok(assumptions)
}

/// Returns the error for an unsupported field or object. If `subject` is a JSON pointer, such as
/// `/spec/hostPID`, the error writes it as `spec.hostPID`.
pub(super) fn unsupported(subject: &str, reason: impl Into<String>, place: &Place) -> Unsupported {
    let subject = subject.trim_start_matches('/').replace('/', ".");
    Unsupported {
        capability: Capability::Field(format!("{subject} at {place}")),
        reason: reason.into(),
    }
}

/// A field that a pod sets.
struct UsedField {
    /// The path in the notation of the tables, such as `ports[].hostPort`.
    path: String,
    /// The JSON pointer into the object.
    pointer: String,
    support: FieldSupport,
}

/// Returns the fields that are set in the object's pod spec, its containers and its volumes.
fn used_fields(object: &Object, will_run: &dyn Fn(&Value) -> bool) -> Vec<UsedField> {
    let Some(spec_pointer) = pod_spec_pointer(object.kind()) else { return Vec::new() };
    let Some(spec) = object.at(spec_pointer) else { return Vec::new() };

    let mut used = Vec::new();
    collect_fields(spec, "", spec_pointer, POD_FIELDS, &mut used);
    for list_name in ["initContainers", "containers"] {
        for (pointer, container) in object.items_at(&format!("{spec_pointer}/{list_name}")) {
            if will_run(container) {
                collect_fields(container, "", &pointer, CONTAINER_FIELDS, &mut used);
            }
        }
    }
    for (pointer, volume) in object.items_at(&format!("{spec_pointer}/volumes")) {
        collect_fields(volume, "", &pointer, VOLUME_FIELDS, &mut used);
    }

    let own_policies = Workload::of(object).map_or_default(|it| it.own_restart_policies());
    used.retain(|field| {
        field.support != OWN_RESTART_POLICY || own_policies.contains(&field.pointer)
    });
    used
}

/// Adds the fields that `value` sets to `used`. It descends only as deep as the table has rows.
///
/// `path` and `pointer` both locate `value`. `path` is in the table's notation, such as
/// `ports[].hostPort`, and is empty at the top. `pointer` is the JSON pointer in the whole object.
fn collect_fields(
    value: &Value,
    path: &str,
    pointer: &str,
    table: &FieldTable,
    used: &mut Vec<UsedField>,
) {
    // The tables refuse the `scheme` of a probe because of HTTPS. `HTTP` is the default, and works.
    let is_default_scheme = path.ends_with(".scheme") && value == "HTTP";
    if is_unset(value) || is_default_scheme {
        return;
    }

    match value {
        Value::Object(fields) if has_rows_below(path, table) => {
            for (name, child) in fields {
                let child_path =
                    if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                let child_pointer = redis_conformance_manifest::pointer::join(pointer, name);
                collect_fields(child, &child_path, &child_pointer, table, used);
            }
        }
        Value::Array(entries) if has_rows_below(path, table) => {
            let entry_path = format!("{path}[]");
            for (index, entry) in entries.iter().enumerate() {
                collect_fields(entry, &entry_path, &format!("{pointer}/{index}"), table, used);
            }
        }
        _ => {
            let support = lookup(path, table)
                .unwrap_or(Refused("this field is not known to be supported here"));
            used.push(UsedField { path: path.to_owned(), pointer: pointer.to_owned(), support });
        }
    }
}

fn has_rows_below(path: &str, table: &FieldTable) -> bool {
    path.is_empty() || table.iter().any(|(row_path, _)| is_below(row_path, path))
}

/// Returns the support of the most specific row that covers the path.
fn lookup(path: &str, table: &FieldTable) -> Option<FieldSupport> {
    table
        .iter()
        .filter(|(row_path, _)| path == *row_path || is_below(path, row_path))
        .max_by_key(|(row_path, _)| row_path.len())
        .map(|(_, support)| *support)
}

fn is_below(path: &str, ancestor: &str) -> bool {
    path.strip_prefix(ancestor).is_some_and(|rest| rest.starts_with(['.', '[']))
}

/// Whether the value is null, `false` or empty, which counts as not setting the field.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Array(entries) => entries.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use k8s_openapi::api::core::v1;
    use rstest::rstest;
    use serde::de::{self, value::Error};
    use serde_json::json;

    /// Fails with the names of the fields that a type asks for.
    struct FieldNames;

    impl<'de> de::Deserializer<'de> for FieldNames {
        type Error = Error;

        fn deserialize_any<V: de::Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
            Err(de::Error::custom("no struct"))
        }

        fn deserialize_struct<V: de::Visitor<'de>>(
            self,
            _: &'static str,
            fields: &'static [&'static str],
            _: V,
        ) -> Result<V::Value, Error> {
            Err(de::Error::custom(fields.join(" ")))
        }

        serde::forward_to_deserialize_any! {
            bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq tuple
            tuple_struct map enum identifier ignored_any
        }
    }

    fn without_class<T: de::DeserializeOwned>(prefix: &str, table: &FieldTable) -> Vec<String> {
        let names = T::deserialize(FieldNames).map(drop).expect_err("the names").to_string();
        let paths = names.split(' ').map(|name| format!("{prefix}{name}"));
        paths.filter(|path| lookup(path, table).is_none() && !has_rows_below(path, table)).collect()
    }

    #[test]
    fn each_field_of_a_pod_has_a_class() {
        let missing = [
            without_class::<v1::PodSpec>("", POD_FIELDS),
            without_class::<v1::PodSecurityContext>("securityContext.", POD_FIELDS),
            without_class::<v1::Container>("", CONTAINER_FIELDS),
            without_class::<v1::SecurityContext>("securityContext.", CONTAINER_FIELDS),
            without_class::<v1::Lifecycle>("lifecycle.", CONTAINER_FIELDS),
            without_class::<v1::LifecycleHandler>("lifecycle.postStart.", CONTAINER_FIELDS),
            without_class::<v1::LifecycleHandler>("lifecycle.preStop.", CONTAINER_FIELDS),
        ];
        assert_eq!(missing.concat(), [""; 0]);
    }

    fn pod(spec: &Value) -> Object {
        Object::made(json!({ "kind": "Pod", "spec": spec }), Place::default())
    }

    #[rstest]
    #[case(json!({ "hostNetwork": true }), Some("spec.hostNetwork"))]
    #[case(json!({ "hostNetwork": false }), None)]
    #[case(json!({ "containers": [{ "name": "a", "restartPolicy": "Never" }] }), Some("containers.0.restartPolicy"))]
    #[case(json!({ "containers": [{ "name": "a", "restartPolicy": "Always" }] }), None)]
    #[case(json!({ "restartPolicy": "Never", "initContainers": [{ "name": "a", "restartPolicy": "Always" }] }), None)]
    #[case(json!({ "volumes": [{ "name": "a", "emptyDir": { "mode": 448 } }] }), Some("emptyDir.mode"))]
    #[case(json!({ "volumes": [{ "name": "a", "secret": { "items": [{ "key": "a", "user": 1 }] } }] }), Some("items.0.user"))]
    #[case(json!({ "volumes": [{ "name": "a", "secret": { "items": [{ "key": "a", "mode": 256 }] } }] }), None)]
    #[case(json!({ "securityContext": { "fsGroup": 999, "sysctls": [] } }), None)]
    #[case(json!({ "securityContext": { "sysctls": [{ "name": "net.core.somaxconn", "value": "1024" }] } }), Some("spec.securityContext.sysctls"))]
    #[case(json!({ "containers": [{ "name": "a", "readinessProbe": { "grpc": { "port": 1 } } }] }), Some("spec.containers.0.readinessProbe.grpc"))]
    #[case(json!({ "containers": [{ "name": "without", "readinessProbe": { "grpc": { "port": 1 } } }] }), None)]
    #[case(json!({ "containers": [{ "name": "a", "livenessProbe": { "httpGet": { "port": 1, "scheme": "HTTP" } } }] }), None)]
    #[case(json!({ "containers": [{ "name": "a", "livenessProbe": { "httpGet": { "port": 1, "scheme": "HTTPS" } } }] }), Some("livenessProbe.httpGet.scheme"))]
    #[case(json!({ "containers": [{ "name": "a", "ports": [{ "containerPort": 1, "hostPort": 1 }] }] }), Some("ports.0.hostPort"))]
    #[case(json!({ "volumes": [{ "name": "a", "nfs": { "server": "x", "path": "/" } }] }), Some("spec.volumes.0.nfs"))]
    #[case(json!({ "volumes": [{ "name": "a", "secret": { "secretName": "x", "items": [{ "key": "k", "path": "p" }] } }] }), None)]
    fn a_field_that_is_not_carried_out_is_named(#[case] spec: Value, #[case] named: Option<&str>) {
        let refused = check_pod_fields(&pod(&spec), &|container| container["name"] != "without");
        match named {
            None => assert_eq!(refused.expect("enforced"), []),
            Some(field) => assert!(refused.expect_err("refused").to_string().contains(field)),
        }
    }

    #[test]
    fn a_field_is_reported_with_its_line() {
        let mut object = pod(
            &json!({ "containers": [{ "name": "a", "securityContext": { "privileged": true } }] }),
        );
        let line = Place { line: 7, ..Place::default() };
        object.places.insert("/spec/containers/0/securityContext".to_owned(), line);
        assert!(
            check_pod_fields(&object, &|_| true)
                .expect_err("refused")
                .to_string()
                .contains("privileged at :7")
        );
    }
}
