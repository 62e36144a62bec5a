//! Fills in what the API server fills in, as far as controllers, `kubectl get` or a step would look
//! at it.

use super::{
    json::{has, list, map, number, text},
    setters::{complete, default, entry, map_mut, set},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

/// Fills in the defaults of an object of any served kind.
pub(crate) fn fill(object: &mut Value) {
    match text(object, "/kind") {
        "Pod" => {
            pod(object, "/spec");
            default(object, "/spec/enableServiceLinks", json!(true));
            request_the_limits(object);
            if number(object, "/spec/terminationGracePeriodSeconds")
                .is_some_and(|seconds| seconds < 0)
            {
                set(object, "/spec/terminationGracePeriodSeconds", json!(1));
            }
        }
        "Deployment" => deployment(object),
        "ReplicaSet" => workload(object, json!({ "replicas": 1 })),
        "StatefulSet" => stateful_set(object),
        "DaemonSet" => daemon_set(object),
        "Job" => job(object),
        "CronJob" => pod(object, "/spec/jobTemplate/spec/template/spec"),
        "Service" => service(object),
        "PersistentVolumeClaim" => {
            claim(object);
            default(object, "/metadata/finalizers", json!(["kubernetes.io/pvc-protection"]));
        }
        "PersistentVolume" => {
            default(object, "/spec/persistentVolumeReclaimPolicy", json!("Retain"));
            claim(object);
        }
        "StorageClass" => {
            complete(
                object,
                json!({ "reclaimPolicy": "Delete", "volumeBindingMode": "Immediate" }),
            );
        }
        "Secret" => secret(object),
        "NetworkPolicy" => network_policy(object),
        "Namespace" => {
            default(object, "/status/phase", json!("Active"));
            let name = object["metadata"]["name"].clone();
            set(object, "/metadata/labels/kubernetes.io~1metadata.name", name);
        }
        _ => {}
    }
}

fn network_policy(object: &mut Value) {
    let types = if list(object, "/spec/egress").is_empty() {
        json!(["Ingress"])
    } else {
        json!(["Ingress", "Egress"])
    };
    default(object, "/spec/policyTypes", types);
    for direction in ["/spec/ingress", "/spec/egress"] {
        let rules =
            object.pointer_mut(direction).and_then(Value::as_array_mut).into_iter().flatten();
        let ports = rules.filter_map(|rule| rule.get_mut("ports")?.as_array_mut()).flatten();
        ports.for_each(|port| default(port, "/protocol", json!("TCP")));
    }
}

/// What an object with a template of pods has in its own spec, and what each of its pods has.
fn workload(object: &mut Value, spec: Value) {
    complete(entry(object, "spec"), spec);
    pod(object, "/spec/template/spec");
}

fn deployment(object: &mut Value) {
    complete(object, json!({ "spec": { "replicas": 1, "strategy": { "type": "RollingUpdate" } } }));
    if object["spec"]["strategy"]["type"] == "RollingUpdate" {
        let quarter = json!({ "maxSurge": "25%", "maxUnavailable": "25%" });
        complete(object, json!({ "spec": { "strategy": { "rollingUpdate": quarter } } }));
    }
    workload(object, json!({ "revisionHistoryLimit": 10, "progressDeadlineSeconds": 600 }));
}

fn daemon_set(object: &mut Value) {
    workload(
        object,
        json!({ "revisionHistoryLimit": 10, "updateStrategy": { "type": "RollingUpdate" } }),
    );
    if object["spec"]["updateStrategy"]["type"] == "RollingUpdate" {
        complete(
            &mut object["spec"]["updateStrategy"],
            json!({ "rollingUpdate": { "maxUnavailable": 1, "maxSurge": 0 } }),
        );
    }
}

fn job(object: &mut Value) {
    if !has(object, "/spec/parallelism") {
        default(object, "/spec/completions", json!(1));
    }
    if let Some(labels) = object.pointer("/spec/template/metadata/labels").cloned() {
        default(object, "/metadata/labels", labels);
    }
    workload(object, json!({ "parallelism": 1, "backoffLimit": 6 }));
}

fn stateful_set(object: &mut Value) {
    // A type that is written gets no `rollingUpdate`, so it can later become `OnDelete`.
    if text(object, "/spec/updateStrategy/type").is_empty() {
        complete(
            object,
            json!({ "spec": { "updateStrategy": { "type": "RollingUpdate", "rollingUpdate": {} } } }),
        );
    }
    if object["spec"]["updateStrategy"]["type"] == "RollingUpdate"
        && has(object, "/spec/updateStrategy/rollingUpdate")
    {
        default(object, "/spec/updateStrategy/rollingUpdate/partition", json!(0));
    }
    let spec = json!({ "replicas": 1, "podManagementPolicy": "OrderedReady", "revisionHistoryLimit": 10,
        "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Retain", "whenScaled": "Retain" } });
    complete(entry(object, "spec"), spec);
    pod(object, "/spec/template/spec");
    for index in 0..list(object, "/spec/volumeClaimTemplates").len() {
        claim(&mut object["spec"]["volumeClaimTemplates"][index]);
    }
}

/// What claims, their templates and volumes share.
fn claim(object: &mut Value) {
    complete(
        object,
        json!({ "spec": { "volumeMode": "Filesystem" }, "status": { "phase": "Pending" } }),
    );
}

fn secret(object: &mut Value) {
    default(object, "/type", json!("Opaque"));
    let plain = map_mut(object).remove("stringData");
    for (name, value) in plain.as_ref().and_then(Value::as_object).into_iter().flatten() {
        let encoded = STANDARD.encode(value.as_str().unwrap_or_default());
        map_mut(entry(object, "data")).insert(name.clone(), encoded.into());
    }
}

fn service(object: &mut Value) {
    complete(object, json!({ "spec": { "type": "ClusterIP", "sessionAffinity": "None" } }));
    if object["spec"]["sessionAffinity"] == "ClientIP" {
        default(object, "/spec/sessionAffinityConfig/clientIP/timeoutSeconds", json!(10_800));
    } else {
        map_mut(entry(object, "spec")).shift_remove("sessionAffinityConfig");
    }
    if object["spec"]["type"] != "ExternalName" {
        let family = json!({ "internalTrafficPolicy": "Cluster", "ipFamilies": ["IPv4"], "ipFamilyPolicy": "SingleStack" });
        complete(entry(object, "spec"), family);
    }
    if has(object, "/spec/ports") {
        for port in object["spec"]["ports"].as_array_mut().into_iter().flatten() {
            default(port, "/protocol", json!("TCP"));
            let number = port["port"].clone();
            if port["targetPort"] == 0 {
                port["targetPort"] = Value::Null;
            }
            default(port, "/targetPort", number);
        }
    }
    default(object, "/status/loadBalancer", json!({}));
}

fn pod(object: &mut Value, spec: &str) {
    let Some(spec) = object.pointer_mut(spec).filter(|spec| spec.is_object()) else { return };
    let defaults = json!({
        "restartPolicy": "Always", "dnsPolicy": "ClusterFirst", "terminationGracePeriodSeconds": 30, "securityContext": {},
        "schedulerName": "default-scheduler"
    });
    complete(spec, defaults);
    if !text(spec, "/serviceAccountName").is_empty() {
        spec["serviceAccount"] = spec["serviceAccountName"].clone();
    } else if has(spec, "/serviceAccount") {
        spec["serviceAccountName"] = spec["serviceAccount"].clone();
    }
    for name in ["containers", "initContainers"] {
        for value in spec.get_mut(name).and_then(Value::as_array_mut).into_iter().flatten() {
            container(value);
        }
    }
    for value in spec.get_mut("volumes").and_then(Value::as_array_mut).into_iter().flatten() {
        volume(value);
    }
}

/// Only pods get this default. In a template it would stay behind when the limit is lowered.
fn request_the_limits(pod: &mut Value) {
    for name in ["/spec/containers", "/spec/initContainers"] {
        for container in pod.pointer_mut(name).and_then(Value::as_array_mut).into_iter().flatten() {
            for (name, value) in map(container, "/resources/limits").clone() {
                default(
                    container,
                    &format!("/resources/requests/{}", name.replace('/', "~1")),
                    value,
                );
            }
        }
    }
}

fn container(object: &mut Value) {
    let image = text(object, "/image");
    let latest = image.ends_with(":latest")
        || !image.rsplit('/').next().unwrap_or_default().contains([':', '@']);
    default(object, "/imagePullPolicy", json!(if latest { "Always" } else { "IfNotPresent" }));
    let messages = json!({ "terminationMessagePath": "/dev/termination-log", "terminationMessagePolicy": "File", "resources": {} });
    complete(object, messages);
    for port in object.get_mut("ports").and_then(Value::as_array_mut).into_iter().flatten() {
        default(port, "/protocol", json!("TCP"));
    }
    for name in ["livenessProbe", "readinessProbe", "startupProbe"] {
        let Some(probe) = object.get_mut(name).filter(|probe| probe.is_object()) else { continue };
        map_mut(probe).retain(|_, value| *value != 0);
        complete(
            probe,
            json!({ "timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1, "failureThreshold": 3 }),
        );
        if has(probe, "/httpGet") {
            complete(probe, json!({ "httpGet": { "scheme": "HTTP", "path": "/" } }));
        }
    }
    for variable in object.get_mut("env").and_then(Value::as_array_mut).into_iter().flatten() {
        if has(variable, "/valueFrom/fieldRef") {
            default(variable, "/valueFrom/fieldRef/apiVersion", json!("v1"));
        }
    }
}

fn volume(object: &mut Value) {
    for source in ["configMap", "secret", "downwardAPI", "projected"] {
        if has(object, &format!("/{source}")) {
            default(object, &format!("/{source}/defaultMode"), json!(0o644));
        }
    }
    if has(object, "/hostPath") {
        default(object, "/hostPath/type", json!(""));
    }
    let sources = object.as_object().map_or(0, serde_json::Map::len);
    if sources <= 1 || object.get("emptyDir").is_some_and(Value::is_null) {
        set(object, "/emptyDir", json!({}));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deployment_rolls_by_a_quarter_and_its_probes_have_periods() {
        let mut object = json!({ "kind": "Deployment", "spec": { "template": { "spec": {
            "containers": [{ "name": "redis", "image": "redis:7", "livenessProbe": { "tcpSocket": { "port": 6379 } },
                "resources": { "limits": { "memory": "1Gi" } } }],
            "volumes": [{ "name": "data" }, { "name": "more", "emptyDir": null }] } } } });
        fill(&mut object);
        assert_eq!(object["spec"]["strategy"]["rollingUpdate"]["maxSurge"], "25%");
        let spec = &object["spec"]["template"]["spec"];
        assert_eq!(spec["containers"][0]["livenessProbe"]["failureThreshold"], 3);
        assert_eq!(spec["containers"][0]["imagePullPolicy"], "IfNotPresent");
        assert_eq!(spec["containers"][0]["resources"], json!({ "limits": { "memory": "1Gi" } }));
        assert_eq!(
            (&spec["volumes"][0]["emptyDir"], &spec["volumes"][1]["emptyDir"]),
            (&json!({}), &json!({}))
        );
    }

    #[test]
    fn what_is_empty_counts_as_not_written() {
        let mut pod = json!({ "kind": "Pod", "spec": { "restartPolicy": "", "serviceAccountName": "", "schedulerName": "",
            "terminationGracePeriodSeconds": -1, "containers": [{ "image": "redis:7", "imagePullPolicy": "" }] } });
        fill(&mut pod);
        let spec = &pod["spec"];
        assert_eq!(
            (&spec["restartPolicy"], &spec["schedulerName"]),
            (&json!("Always"), &json!("default-scheduler"))
        );
        assert_eq!(
            (&spec["terminationGracePeriodSeconds"], &spec["containers"][0]["imagePullPolicy"]),
            (&json!(1), &json!("IfNotPresent"))
        );
        let mut service = json!({ "kind": "Service", "spec": { "type": "", "ports": [{ "port": 6379, "targetPort": 0 }] } });
        fill(&mut service);
        assert_eq!(
            (&service["spec"]["type"], &service["spec"]["ports"][0]["targetPort"]),
            (&json!("ClusterIP"), &json!(6379))
        );
    }

    #[test]
    fn a_secrets_plain_text_is_kept_encoded() {
        let mut object = json!({ "kind": "Secret", "stringData": { "url": "redis://redis:6379" } });
        fill(&mut object);
        assert_eq!(object["data"]["url"], "cmVkaXM6Ly9yZWRpczo2Mzc5");
        assert!(object.get("stringData").is_none());
    }
}
