//! Fills in the default values that the Kubernetes API server adds to an object.
//!
//! Only those fields are covered that this program's own controllers, its `kubectl get` or a
//! Gherkin step reads. Fields are addressed by JSON pointers, in which `~1` stands for a slash.

use super::{
    json::{has, list, map, number, text},
    setters::{entry, fill_missing, map_mut, set, set_default},
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};

/// Fills in the defaults for the object's kind. An object of an unknown kind stays as it is.
pub fn fill(object: &mut Value) {
    match text(object, "/kind") {
        "Pod" => fill_pod(object),
        "Deployment" => fill_deployment(object),
        "ReplicaSet" => fill_workload(object, json!({ "replicas": 1 })),
        "StatefulSet" => fill_stateful_set(object),
        "DaemonSet" => fill_daemon_set(object),
        "Job" => fill_job(object),
        "CronJob" => fill_pod_spec(object, "/spec/jobTemplate/spec/template/spec"),
        "Service" => fill_service(object),
        "PersistentVolumeClaim" => {
            fill_claim_or_volume(object);
            set_default(object, "/metadata/finalizers", json!(["kubernetes.io/pvc-protection"]));
        }
        "PersistentVolume" => {
            set_default(object, "/spec/persistentVolumeReclaimPolicy", json!("Retain"));
            fill_claim_or_volume(object);
        }
        "StorageClass" => {
            let defaults = json!({ "reclaimPolicy": "Delete", "volumeBindingMode": "Immediate" });
            fill_missing(object, defaults);
        }
        "Secret" => fill_secret(object),
        "NetworkPolicy" => fill_network_policy(object),
        "Namespace" => {
            set_default(object, "/status/phase", json!("Active"));
            let name = object["metadata"]["name"].clone();
            set(object, "/metadata/labels/kubernetes.io~1metadata.name", name);
        }
        _ => {}
    }
}

fn fill_network_policy(policy: &mut Value) {
    let policy_types = if list(policy, "/spec/egress").is_empty() {
        json!(["Ingress"])
    } else {
        json!(["Ingress", "Egress"])
    };
    set_default(policy, "/spec/policyTypes", policy_types);

    for rules_pointer in ["/spec/ingress", "/spec/egress"] {
        for rule in items_mut(policy.pointer_mut(rules_pointer)) {
            for port in items_mut(rule.get_mut("ports")) {
                set_default(port, "/protocol", json!("TCP"));
            }
        }
    }
}

/// Fills in `spec_defaults` in the workload's own spec, and the defaults of its pod template.
fn fill_workload(workload: &mut Value, spec_defaults: Value) {
    fill_missing(entry(workload, "spec"), spec_defaults);
    fill_pod_spec(workload, "/spec/template/spec");
}

fn fill_deployment(object: &mut Value) {
    fill_missing(
        object,
        json!({ "spec": { "replicas": 1, "strategy": { "type": "RollingUpdate" } } }),
    );
    if object["spec"]["strategy"]["type"] == "RollingUpdate" {
        let limits = json!({ "maxSurge": "25%", "maxUnavailable": "25%" });
        fill_missing(object, json!({ "spec": { "strategy": { "rollingUpdate": limits } } }));
    }
    fill_workload(object, json!({ "revisionHistoryLimit": 10, "progressDeadlineSeconds": 600 }));
}

fn fill_daemon_set(object: &mut Value) {
    let spec = json!({ "revisionHistoryLimit": 10, "updateStrategy": { "type": "RollingUpdate" } });
    fill_workload(object, spec);

    if object["spec"]["updateStrategy"]["type"] == "RollingUpdate" {
        let strategy = json!({ "rollingUpdate": { "maxUnavailable": 1, "maxSurge": 0 } });
        fill_missing(&mut object["spec"]["updateStrategy"], strategy);
    }
}

fn fill_job(job: &mut Value) {
    // A Job that sets only `parallelism` has no fixed number of completions.
    if !has(job, "/spec/parallelism") {
        set_default(job, "/spec/completions", json!(1));
    }
    // A Job without labels gets those of its pod template.
    if let Some(labels) = job.pointer("/spec/template/metadata/labels").cloned() {
        set_default(job, "/metadata/labels", labels);
    }
    fill_workload(job, json!({ "parallelism": 1, "backoffLimit": 6 }));
}

fn fill_stateful_set(object: &mut Value) {
    // `rollingUpdate` is added only together with the default type. A manifest that says
    // `type: RollingUpdate` gets none, so it can later change to `OnDelete`, which forbids that
    // field.
    if text(object, "/spec/updateStrategy/type").is_empty() {
        let strategy = json!({ "type": "RollingUpdate", "rollingUpdate": {} });
        fill_missing(object, json!({ "spec": { "updateStrategy": strategy } }));
    }
    if object["spec"]["updateStrategy"]["type"] == "RollingUpdate"
        && has(object, "/spec/updateStrategy/rollingUpdate")
    {
        set_default(object, "/spec/updateStrategy/rollingUpdate/partition", json!(0));
    }

    let spec = json!({
        "replicas": 1,
        "podManagementPolicy": "OrderedReady",
        "revisionHistoryLimit": 10,
        "persistentVolumeClaimRetentionPolicy": { "whenDeleted": "Retain", "whenScaled": "Retain" },
    });
    fill_workload(object, spec);

    for template in items_mut(object.pointer_mut("/spec/volumeClaimTemplates")) {
        fill_claim_or_volume(template);
    }
}

/// Fills in the defaults that claims, claim templates and PersistentVolumes share.
fn fill_claim_or_volume(object: &mut Value) {
    let defaults =
        json!({ "spec": { "volumeMode": "Filesystem" }, "status": { "phase": "Pending" } });
    fill_missing(object, defaults);
}

/// Fills in the Secret's type, and moves the entries of `stringData` to `data`, encoded as base64.
fn fill_secret(secret: &mut Value) {
    set_default(secret, "/type", json!("Opaque"));

    let Some(Value::Object(string_data)) = map_mut(secret).remove("stringData") else { return };
    for (name, value) in string_data {
        let encoded = STANDARD.encode(value.as_str().unwrap_or_default());
        map_mut(entry(secret, "data")).insert(name, encoded.into());
    }
}

fn fill_service(service: &mut Value) {
    fill_missing(service, json!({ "spec": { "type": "ClusterIP", "sessionAffinity": "None" } }));
    if service["spec"]["sessionAffinity"] == "ClientIP" {
        set_default(service, "/spec/sessionAffinityConfig/clientIP/timeoutSeconds", json!(10_800));
    } else {
        map_mut(entry(service, "spec")).shift_remove("sessionAffinityConfig");
    }

    if service["spec"]["type"] != "ExternalName" {
        let networking = json!({
            "internalTrafficPolicy": "Cluster",
            "ipFamilies": ["IPv4"],
            "ipFamilyPolicy": "SingleStack",
        });
        fill_missing(entry(service, "spec"), networking);
    }

    for port in items_mut(service.pointer_mut("/spec/ports")) {
        fill_service_port(port);
    }
    set_default(service, "/status/loadBalancer", json!({}));
}

fn fill_service_port(port: &mut Value) {
    set_default(port, "/protocol", json!("TCP"));

    // A target port of 0 counts as unset.
    if port["targetPort"] == 0 {
        port["targetPort"] = Value::Null;
    }
    let port_number = port["port"].clone();
    set_default(port, "/targetPort", port_number);
}

fn fill_pod(pod: &mut Value) {
    fill_pod_spec(pod, "/spec");
    set_default(pod, "/spec/enableServiceLinks", json!(true));
    default_requests_to_limits(pod);

    let grace_period_pointer = "/spec/terminationGracePeriodSeconds";
    if number(pod, grace_period_pointer).is_some_and(|seconds| seconds < 0) {
        set(pod, grace_period_pointer, json!(1));
    }
}

/// Fills in the pod spec at `pointer`, if there is one.
fn fill_pod_spec(object: &mut Value, pointer: &str) {
    let Some(spec) = object.pointer_mut(pointer).filter(|spec| spec.is_object()) else { return };
    let defaults = json!({
        "restartPolicy": "Always",
        "dnsPolicy": "ClusterFirst",
        "terminationGracePeriodSeconds": 30,
        "securityContext": {},
        "schedulerName": "default-scheduler",
    });
    fill_missing(spec, defaults);

    // `serviceAccount` is a deprecated alias of `serviceAccountName`.
    if !text(spec, "/serviceAccountName").is_empty() {
        spec["serviceAccount"] = spec["serviceAccountName"].clone();
    } else if has(spec, "/serviceAccount") {
        spec["serviceAccountName"] = spec["serviceAccount"].clone();
    }

    for field in ["containers", "initContainers"] {
        for container in items_mut(spec.get_mut(field)) {
            fill_container(container);
        }
    }
    for volume in items_mut(spec.get_mut("volumes")) {
        fill_volume(volume);
    }
}

/// Sets each missing resource request to its limit.
///
/// Only pods get this default, and not the pod templates of workloads. A template would keep the
/// filled-in request when its limit is lowered later, and the request would then exceed the limit.
fn default_requests_to_limits(pod: &mut Value) {
    for containers_pointer in ["/spec/containers", "/spec/initContainers"] {
        for container in items_mut(pod.pointer_mut(containers_pointer)) {
            for (resource, limit) in map(container, "/resources/limits").clone() {
                let request_pointer =
                    format!("/resources/requests/{}", resource.replace('/', "~1"));
                set_default(container, &request_pointer, limit);
            }
        }
    }
}

fn fill_container(container: &mut Value) {
    let is_latest = is_latest_image(text(container, "/image"));
    let pull_policy = if is_latest { "Always" } else { "IfNotPresent" };
    set_default(container, "/imagePullPolicy", json!(pull_policy));

    let defaults = json!({
        "terminationMessagePath": "/dev/termination-log",
        "terminationMessagePolicy": "File",
        "resources": {},
    });
    fill_missing(container, defaults);

    for port in items_mut(container.get_mut("ports")) {
        set_default(port, "/protocol", json!("TCP"));
    }
    for field in ["livenessProbe", "readinessProbe", "startupProbe"] {
        if let Some(probe) = container.get_mut(field).filter(|probe| probe.is_object()) {
            fill_probe(probe);
        }
    }
    for variable in items_mut(container.get_mut("env")) {
        if has(variable, "/valueFrom/fieldRef") {
            set_default(variable, "/valueFrom/fieldRef/apiVersion", json!("v1"));
        }
    }
}

/// Whether the image has the tag `latest`, or neither a tag nor a digest.
fn is_latest_image(image: &str) -> bool {
    let last_segment = image.rsplit('/').next().unwrap_or_default();
    image.ends_with(":latest") || !last_segment.contains([':', '@'])
}

fn fill_probe(probe: &mut Value) {
    // A setting such as `periodSeconds: 0` counts as unset, so remove it and let it get its
    // default.
    map_mut(probe).retain(|_, value| *value != 0);

    let defaults = json!({
        "timeoutSeconds": 1,
        "periodSeconds": 10,
        "successThreshold": 1,
        "failureThreshold": 3,
    });
    fill_missing(probe, defaults);
    if has(probe, "/httpGet") {
        fill_missing(probe, json!({ "httpGet": { "scheme": "HTTP", "path": "/" } }));
    }
}

fn fill_volume(volume: &mut Value) {
    for source in ["configMap", "secret", "downwardAPI", "projected"] {
        if has(volume, &format!("/{source}")) {
            set_default(volume, &format!("/{source}/defaultMode"), json!(0o644));
        }
    }
    if has(volume, "/hostPath") {
        set_default(volume, "/hostPath/type", json!(""));
    }

    // A volume with nothing but a name is an `emptyDir`. So is one with `emptyDir:` and no value.
    let has_more_than_name = volume.as_object().is_some_and(|fields| fields.len() > 1);
    if !has_more_than_name || volume.get("emptyDir").is_some_and(Value::is_null) {
        set(volume, "/emptyDir", json!({}));
    }
}

/// Returns the items of a list field; empty if the field is missing or not a list.
fn items_mut(field: Option<&mut Value>) -> &mut [Value] {
    field.and_then(Value::as_array_mut).map_or_default(Vec::as_mut_slice)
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
