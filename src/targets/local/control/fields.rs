//! The table of a pod's fields: which are enforced, which cannot matter here, which give a record,
//! and which are refused by name.
//!
//! A field that is not in the table is refused: nothing is ignored by accident.

use crate::{
    base::assumption::{Assumption, Effect, Kind, Topic},
    manifest::{Object, Place},
    targets::{Capability, Unsupported},
};
use serde_json::Value;

/// What becomes of a field.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Field {
    /// Carried out.
    Done,
    /// Cannot change what a Redis keeps or whom it answers on one machine.
    Harmless,
    /// Not enforced, with a record of what that can affect.
    Recorded(Effect, Topic),
    /// Not carried out, unless it says what is so anyway (`false`, empty).
    Refused(&'static str),
}

use Field::{Done, Harmless, Recorded, Refused};

const NO_TLS: &str = "probes over TLS are not made here";
const HOST: &str = "a pod here never shares the machine's own namespaces";
/// For a team's crate, which may build us with a later API.
const NEWER: Field = Refused("fields that are newer than Kubernetes 1.34 are not supported here");

/// Fields of a pod's spec; a line holds for all beneath it unless a longer one says otherwise.
const POD: &[(&str, Field)] = &[
    ("containers", Done),
    ("initContainers", Done),
    ("ephemeralContainers", Refused("ephemeral containers are not started here")),
    ("volumes", Done),
    ("restartPolicy", Done),
    ("terminationGracePeriodSeconds", Done),
    ("nodeName", Done),
    ("nodeSelector", Done),
    ("affinity", Done),
    ("tolerations", Done),
    ("topologySpreadConstraints", Done),
    ("hostname", Done),
    ("subdomain", Done),
    ("hostnameOverride", Refused("the host name is that of the pod here")),
    ("setHostnameAsFQDN", Refused("the kernel's host name is the short one here")),
    ("hostAliases", Done),
    ("serviceAccountName", Done),
    ("serviceAccount", Done),
    ("automountServiceAccountToken", Done),
    ("enableServiceLinks", Done),
    ("imagePullSecrets", Harmless),
    ("priorityClassName", Harmless),
    ("priority", Harmless),
    ("preemptionPolicy", Harmless),
    ("dnsPolicy", Done),
    ("dnsConfig", Done),
    ("activeDeadlineSeconds", Done),
    ("schedulerName", Done),
    ("schedulingGates", Refused("scheduling gates are not waited for here")),
    ("readinessGates", Refused("no controller sets readiness gates here")),
    ("runtimeClassName", Refused("there is one runtime here")),
    ("overhead", Harmless),
    ("resources", Harmless),
    ("resources.limits.memory", Recorded(Effect::Decides, Topic::Capacity)),
    ("resourceClaims", Refused("devices are not allocated here")),
    ("os", Harmless),
    ("hostNetwork", Refused(HOST)),
    ("hostPID", Refused(HOST)),
    ("hostIPC", Refused(HOST)),
    ("hostUsers", Harmless),
    ("shareProcessNamespace", Refused("each container has its own process namespace here")),
    ("securityContext.runAsUser", Done),
    ("securityContext.runAsGroup", Done),
    ("securityContext.runAsNonRoot", Done),
    ("securityContext.fsGroup", Done),
    ("securityContext.fsGroupChangePolicy", Done),
    ("securityContext.supplementalGroups", Done),
    ("securityContext.supplementalGroupsPolicy", Harmless),
    ("securityContext.seccompProfile", Harmless),
    ("securityContext.seccompProfile.localhostProfile", Recorded(Effect::Helps, Topic::Any)),
    ("securityContext.appArmorProfile", Harmless),
    ("securityContext.appArmorProfile.localhostProfile", Recorded(Effect::Helps, Topic::Any)),
    ("securityContext.seLinuxOptions", Harmless),
    ("securityContext.windowsOptions", Harmless),
    ("securityContext.seLinuxChangePolicy", Harmless),
    ("securityContext.sysctls", Refused("kernel parameters of a pod are not set here")),
];

/// Fields of a container.
const CONTAINER: &[(&str, Field)] = &[
    ("name", Done),
    ("image", Done),
    ("imagePullPolicy", Harmless),
    ("command", Done),
    ("args", Done),
    ("env", Done),
    ("env[].valueFrom.fileKeyRef", Refused("environment files are not read here")),
    ("envFrom", Done),
    ("workingDir", Done),
    ("ports", Done),
    ("ports[].hostPort", Refused("no port is opened on a node here")),
    ("ports[].hostIP", Harmless),
    ("resources", Done),
    ("resources.limits.cpu", Recorded(Effect::None, Topic::Capacity)),
    ("resources.limits.ephemeral-storage", Recorded(Effect::Helps, Topic::Capacity)),
    ("resources.claims", Refused("devices are not allocated here")),
    ("resizePolicy", Harmless),
    ("restartPolicy", Done),
    ("restartPolicyRules", Refused("rules for restarts by exit code are not followed here")),
    ("volumeMounts", Done),
    ("volumeMounts[].bindMountOptions", NEWER),
    ("volumeMounts[].mountPropagation", Harmless),
    ("volumeMounts[].recursiveReadOnly", Harmless),
    ("volumeDevices", Refused("there are no block devices here")),
    ("lifecycle.postStart.exec", Done),
    ("lifecycle.preStop.exec", Done),
    ("lifecycle.preStop.sleep", Done),
    ("lifecycle.postStart.sleep", Done),
    ("lifecycle.postStart.httpGet", Refused("hooks over HTTP are not called here")),
    ("lifecycle.preStop.httpGet", Refused("hooks over HTTP are not called here")),
    ("lifecycle.postStart.tcpSocket", Refused("Kubernetes does not call hooks over TCP")),
    ("lifecycle.preStop.tcpSocket", Refused("Kubernetes does not call hooks over TCP")),
    ("lifecycle.stopSignal", Refused("containers are stopped by SIGTERM here")),
    ("livenessProbe", Done),
    ("livenessProbe.grpc", Refused("probes over gRPC are not made here")),
    ("livenessProbe.httpGet.scheme", Refused(NO_TLS)),
    ("livenessProbe.httpGet.protocol", NEWER),
    ("readinessProbe", Done),
    ("readinessProbe.grpc", Refused("probes over gRPC are not made here")),
    ("readinessProbe.httpGet.scheme", Refused(NO_TLS)),
    ("readinessProbe.httpGet.protocol", NEWER),
    ("startupProbe", Done),
    ("startupProbe.grpc", Refused("probes over gRPC are not made here")),
    ("startupProbe.httpGet.scheme", Refused(NO_TLS)),
    ("startupProbe.httpGet.protocol", NEWER),
    ("securityContext.runAsUser", Done),
    ("securityContext.runAsGroup", Done),
    ("securityContext.runAsNonRoot", Done),
    ("securityContext.readOnlyRootFilesystem", Done),
    ("securityContext.allowPrivilegeEscalation", Done),
    ("securityContext.capabilities", Done),
    ("securityContext.privileged", Refused("no container here has rights over the machine")),
    ("securityContext.procMount", Harmless),
    ("securityContext.seccompProfile", Harmless),
    ("securityContext.seccompProfile.localhostProfile", Recorded(Effect::Helps, Topic::Any)),
    ("securityContext.appArmorProfile", Harmless),
    ("securityContext.appArmorProfile.localhostProfile", Recorded(Effect::Helps, Topic::Any)),
    ("securityContext.seLinuxOptions", Harmless),
    ("securityContext.windowsOptions", Harmless),
    ("terminationMessagePath", Harmless),
    ("terminationMessagePolicy", Harmless),
    ("stdin", Harmless),
    ("stdinOnce", Harmless),
    ("tty", Harmless),
];

/// Fields of a volume. Every other kind of volume is refused.
const VOLUME: &[(&str, Field)] = &[
    ("name", Done),
    ("configMap", Done),
    ("configMap.defaultUser", NEWER),
    ("configMap.items[].user", NEWER),
    ("secret", Done),
    ("secret.defaultUser", NEWER),
    ("secret.items[].user", NEWER),
    ("emptyDir", Done),
    ("emptyDir.mode", NEWER),
    ("persistentVolumeClaim", Done),
    ("ephemeral", Done),
    ("hostPath", Done),
    ("downwardAPI", Done),
    ("downwardAPI.defaultUser", NEWER),
    ("downwardAPI.items[].user", NEWER),
    ("projected.defaultMode", Done),
    ("projected.sources[].configMap", Done),
    ("projected.sources[].configMap.items[].user", NEWER),
    ("projected.sources[].secret", Done),
    ("projected.sources[].secret.items[].user", NEWER),
    ("projected.sources[].downwardAPI", Done),
    ("projected.sources[].downwardAPI.items[].user", NEWER),
    (
        "projected.sources[].serviceAccountToken",
        Refused("there is no API server that would take a token here"),
    ),
    ("projected.sources[].clusterTrustBundle", Refused("there is no API server with bundles here")),
];

/// Where the pod's spec stands in an object of that kind.
pub(super) fn pod_spec(kind: &str) -> Option<&'static str> {
    match kind {
        "Pod" => Some("/spec"),
        "Deployment" | "ReplicaSet" | "StatefulSet" | "DaemonSet" | "Job" => {
            Some("/spec/template/spec")
        }
        _ => None,
    }
}

/// The records of the object's pod. The error is its first refused field.
///
/// Containers for which `runs` says no are never started: their fields do not matter.
pub(super) fn classify(
    object: &Object,
    runs: &dyn Fn(&Value) -> bool,
) -> Result<Vec<Assumption>, Unsupported> {
    let mut records = Vec::new();
    let Some((pointer, spec)) =
        pod_spec(object.kind()).and_then(|pointer| Some((pointer, object.at(pointer)?)))
    else {
        return Ok(records);
    };
    let mut found = Vec::new();
    walk(spec, "", pointer, POD, &mut found);
    for (list, table) in
        [("initContainers", CONTAINER), ("containers", CONTAINER), ("volumes", VOLUME)]
    {
        for (at, entry) in object
            .items_at(&format!("{pointer}/{list}"))
            .filter(|(_, entry)| list == "volumes" || runs(entry))
        {
            walk(entry, "", &at, table, &mut found);
        }
    }
    for Found { path, pointer, class } in found {
        match class {
            Done | Harmless => {}
            Refused(reason) => {
                return Err(unsupported(&pointer, reason, &object.place_of(&pointer)));
            }
            Recorded(effect, topic) => {
                let text = format!(
                    "`{path}` ({}) is not enforced here; `--target kind` enforces it",
                    object.place_of(&pointer)
                );
                records.push(
                    Assumption::new(Kind::Ignored, effect, format!("`{path}`"), text).about(topic),
                );
            }
        }
    }
    Ok(records)
}

/// The refusal of a field or kind at its place.
pub(super) fn unsupported(what: &str, reason: impl Into<String>, place: &Place) -> Unsupported {
    let what = what.trim_start_matches('/').replace('/', ".");
    Unsupported {
        capability: Capability::Field(format!("{what} at {place}")),
        reason: reason.into(),
    }
}

/// A field that a pod sets.
struct Found {
    /// As the tables write it.
    path: String,
    pointer: String,
    class: Field,
}

fn has_lines_below(path: &str, table: &[(&str, Field)]) -> bool {
    path.is_empty()
        || table.iter().any(|(name, _)| {
            name.strip_prefix(path).is_some_and(|rest| rest.starts_with(['.', '[']))
        })
}

fn walk(value: &Value, path: &str, pointer: &str, table: &[(&str, Field)], found: &mut Vec<Found>) {
    match value {
        _ if says_nothing(value) || path.ends_with(".scheme") && value == "HTTP" => {}
        Value::Object(fields) if has_lines_below(path, table) => {
            for (name, value) in fields {
                let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
                walk(value, &path, &crate::manifest::pointer::join(pointer, name), table, found);
            }
        }
        Value::Array(entries) if has_lines_below(path, table) => {
            for (index, value) in entries.iter().enumerate() {
                walk(value, &format!("{path}[]"), &format!("{pointer}/{index}"), table, found);
            }
        }
        _ => {
            let class = lookup(path, table)
                .unwrap_or(Refused("this field is not known to be supported here"));
            found.push(Found { path: path.to_owned(), pointer: pointer.to_owned(), class });
        }
    }
}

/// The longest line that the path is at or beneath.
fn lookup(path: &str, table: &[(&str, Field)]) -> Option<Field> {
    let beneath = |name: &str| {
        path.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']))
    };
    table
        .iter()
        .filter(|(name, _)| beneath(name))
        .max_by_key(|(name, _)| name.len())
        .map(|(_, field)| *field)
}

fn says_nothing(value: &Value) -> bool {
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

    fn without_class<T: de::DeserializeOwned>(
        prefix: &str,
        table: &[(&str, Field)],
    ) -> Vec<String> {
        let names = T::deserialize(FieldNames).map(drop).expect_err("the names").to_string();
        let paths = names.split(' ').map(|name| format!("{prefix}{name}"));
        paths
            .filter(|path| lookup(path, table).is_none() && !has_lines_below(path, table))
            .collect()
    }

    #[test]
    fn each_field_of_a_pod_has_a_class() {
        let missing = [
            without_class::<v1::PodSpec>("", POD),
            without_class::<v1::PodSecurityContext>("securityContext.", POD),
            without_class::<v1::Container>("", CONTAINER),
            without_class::<v1::SecurityContext>("securityContext.", CONTAINER),
            without_class::<v1::Lifecycle>("lifecycle.", CONTAINER),
            without_class::<v1::LifecycleHandler>("lifecycle.postStart.", CONTAINER),
            without_class::<v1::LifecycleHandler>("lifecycle.preStop.", CONTAINER),
        ];
        assert_eq!(missing.concat(), [""; 0]);
    }

    fn pod(spec: &Value) -> Object {
        Object::made(json!({ "kind": "Pod", "spec": spec }), Place::default())
    }

    #[rstest]
    #[case(json!({ "hostNetwork": true }), Some("spec.hostNetwork"))]
    #[case(json!({ "hostNetwork": false }), None)]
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
        let refused = classify(&pod(&spec), &|container| container["name"] != "without");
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
            classify(&object, &|_| true)
                .expect_err("refused")
                .to_string()
                .contains("privileged at :7")
        );
    }
}
