//! The tables of `get`: the columns that `kubectl` shows for a kind, set in blanks.

use super::{
    access::{holds, list, name, namespace, number, or_none, text, texts},
    age,
    pods::status_word,
    select::Found,
};
use crate::targets::status::{ContainerKind, ContainerStatus};
use serde_json::Value;

/// A table of objects of one kind.
pub(super) struct Look {
    /// `-o wide`.
    pub(super) wide: bool,
    /// `-A`: each row begins with its namespace.
    pub(super) namespaces: bool,
    /// `--no-headers`.
    pub(super) bare: bool,
    /// `--show-labels`.
    pub(super) labels: bool,
    /// Names have their kind before them: several kinds are shown.
    pub(super) kinds: bool,
}

impl Look {
    /// The table's text.
    pub(super) fn written(&self, found: &[Found]) -> String {
        let rows: Vec<_> = found.iter().map(|found| self.row(found)).collect();
        let header: Option<Vec<String>> =
            rows.first().map(|row| row.iter().map(|(header, _)| (*header).to_owned()).collect());
        let cells = rows.iter().map(|row| row.iter().map(|(_, cell)| cell.clone()).collect());
        aligned(&header.filter(|_| !self.bare).into_iter().chain(cells).collect::<Vec<_>>())
    }

    fn row(&self, found: &Found) -> Vec<(&'static str, String)> {
        let object = &found.object;
        let mut row = columns(found.resource.kind, object, self.wide);
        if self.kinds
            && let Some((_, shown)) = row.iter_mut().find(|(_, cell)| cell == name(object))
        {
            *shown = found.label();
        }
        if self.namespaces {
            row.insert(0, ("NAMESPACE", namespace(object).to_owned()));
        }
        if self.labels {
            row.push(("LABELS", super::access::pairs(&texts(object, "/metadata/labels"), ",")));
        }
        row
    }
}

/// Rows with every column as wide as its widest cell and three blanks between.
pub(super) fn aligned(rows: &[Vec<String>]) -> String {
    let columns = rows.iter().map(Vec::len).max().unwrap_or_default();
    let width = |column: usize| {
        rows.iter()
            .filter_map(|row| row.get(column))
            .map(|cell| cell.chars().count())
            .max()
            .unwrap_or_default()
    };
    let widths: Vec<_> = (0..columns).map(width).collect();
    let line = |row: &Vec<String>| {
        let cells: Vec<_> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        cells.join("   ").trim_end().to_owned() + "\n"
    };
    rows.iter().map(line).collect()
}

/// The columns of an object, each with its header.
fn columns(kind: &str, object: &Value, wide: bool) -> Vec<(&'static str, String)> {
    let at = |pointer: &str| text(object, pointer).to_owned();
    let count = |pointer: &str| number(object, pointer).to_string();
    let replicas = || object.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(1);
    let size = |pointer: &str| {
        object
            .pointer(pointer)
            .and_then(Value::as_object)
            .map_or(0, serde_json::Map::len)
            .to_string()
    };
    let plain = |pointer: &str| {
        object.pointer(pointer).map_or_else(|| String::from("N/A"), super::jsonpath::printed)
    };
    let shown = |pointer: &str| or_none(text(object, pointer)).to_owned();
    let ready = || format!("{}/{}", number(object, "/status/readyReplicas"), replicas());
    let mut row = vec![("NAME", name(object).to_owned())];
    match kind {
        "Pod" => {
            let statuses = ContainerStatus::lasting(object);
            let sidecars =
                statuses.clone().filter(|status| status.kind == ContainerKind::Sidecar).count();
            let ready = format!(
                "{}/{}",
                statuses.filter(|status| status.ready).count(),
                list(object, "/spec/containers").len() + sidecars
            );
            row.extend([
                ("READY", ready),
                ("STATUS", status_word(object)),
                ("RESTARTS", restarts(object)),
            ]);
        }
        "Deployment" => row.extend([
            ("READY", ready()),
            ("UP-TO-DATE", count("/status/updatedReplicas")),
            ("AVAILABLE", count("/status/availableReplicas")),
        ]),
        "StatefulSet" => row.push(("READY", ready())),
        "ReplicaSet" => row.extend([
            ("DESIRED", replicas().to_string()),
            ("CURRENT", count("/status/replicas")),
            ("READY", count("/status/readyReplicas")),
        ]),
        "Service" => {
            let ports: Vec<_> = list(object, "/spec/ports").iter().map(port).collect();
            row.extend([("TYPE", at("/spec/type")), ("CLUSTER-IP", shown("/spec/clusterIP"))]);
            row.extend([
                ("EXTERNAL-IP", String::from("<none>")),
                ("PORT(S)", or_none(&ports.join(",")).to_owned()),
            ]);
        }
        "Endpoints" => row.push(("ENDPOINTS", endpoints(object))),
        "PersistentVolumeClaim" => row.extend([
            ("STATUS", at("/status/phase")),
            ("VOLUME", at("/spec/volumeName")),
            ("CAPACITY", at("/status/capacity/storage")),
            ("ACCESS MODES", modes(list(object, "/status/accessModes"))),
            ("STORAGECLASS", at("/spec/storageClassName")),
        ]),
        "PersistentVolume" => {
            let claim = format!(
                "{}/{}",
                text(object, "/spec/claimRef/namespace"),
                text(object, "/spec/claimRef/name")
            );
            row.extend([
                ("CAPACITY", at("/spec/capacity/storage")),
                ("ACCESS MODES", modes(list(object, "/spec/accessModes"))),
                ("RECLAIM POLICY", at("/spec/persistentVolumeReclaimPolicy")),
                ("STATUS", at("/status/phase")),
                ("CLAIM", claim.trim_matches('/').to_owned()),
                ("STORAGECLASS", at("/spec/storageClassName")),
            ]);
        }
        "StorageClass" => {
            if text(object, "/metadata/annotations/storageclass.kubernetes.io~1is-default-class")
                == "true"
            {
                row[0].1.push_str(" (default)");
            }
            row.extend([
                ("PROVISIONER", at("/provisioner")),
                ("RECLAIMPOLICY", at("/reclaimPolicy")),
            ]);
            let expands = (object["allowVolumeExpansion"] == true).to_string();
            row.extend([
                ("VOLUMEBINDINGMODE", at("/volumeBindingMode")),
                ("ALLOWVOLUMEEXPANSION", expands),
            ]);
        }
        "ConfigMap" => row.push(("DATA", size("/data"))),
        "Secret" => row.extend([("TYPE", at("/type")), ("DATA", size("/data"))]),
        "Namespace" => row.push(("STATUS", at("/status/phase"))),
        "Node" => row.push((
            "STATUS",
            String::from(if holds(object, "Ready") { "Ready" } else { "NotReady" }),
        )),
        "PodDisruptionBudget" => row.extend([
            ("MIN AVAILABLE", plain("/spec/minAvailable")),
            ("MAX UNAVAILABLE", plain("/spec/maxUnavailable")),
            ("ALLOWED DISRUPTIONS", count("/status/disruptionsAllowed")),
        ]),
        "NetworkPolicy" => row.push((
            "POD-SELECTOR",
            super::access::pairs(&texts(object, "/spec/podSelector/matchLabels"), ","),
        )),
        "Event" => {
            let times = ["/lastTimestamp", "/eventTime", "/metadata/creationTimestamp"];
            let last = times
                .iter()
                .map(|pointer| text(object, pointer))
                .find(|time| !time.is_empty())
                .unwrap_or_default();
            let about = format!(
                "{}/{}",
                text(object, "/involvedObject/kind").to_lowercase(),
                text(object, "/involvedObject/name")
            );
            let message = text(object, "/message").trim().to_owned();
            row = vec![
                ("LAST SEEN", age::since(last)),
                ("TYPE", at("/type")),
                ("REASON", at("/reason")),
            ];
            row.extend([("OBJECT", about), ("MESSAGE", message)]);
            return row;
        }
        _ => {}
    }
    row.push(("AGE", age::since(text(object, "/metadata/creationTimestamp"))));
    if kind == "Node" {
        row.push(("VERSION", at("/status/nodeInfo/kubeletVersion")));
    }
    if kind == "Pod" && wide {
        row.extend([("IP", shown("/status/podIP")), ("NODE", shown("/spec/nodeName"))]);
    }
    row
}

fn restarts(pod: &Value) -> String {
    let sum: u64 = ContainerStatus::lasting(pod).map(|status| status.restarts).sum();
    let last = ContainerStatus::lasting(pod)
        .filter_map(|status| Some(status.last_exit?.finished_at))
        .max()
        .unwrap_or_default();
    match (sum, last) {
        (0, _) | (_, "") => sum.to_string(),
        (sum, last) => format!("{sum} ({} ago)", age::since(last)),
    }
}

fn port(port: &Value) -> String {
    let node = match number(port, "/nodePort") {
        0 => String::new(),
        node => format!(":{node}"),
    };
    let protocol =
        Some(text(port, "/protocol")).filter(|protocol| !protocol.is_empty()).unwrap_or("TCP");
    format!("{}{node}/{protocol}", number(port, "/port"))
}

fn endpoints(object: &Value) -> String {
    let mut all = Vec::new();
    for subset in list(object, "/subsets") {
        for address in list(subset, "/addresses") {
            let ports = list(subset, "/ports").iter().map(|port| number(port, "/port"));
            all.extend(ports.map(|port| format!("{}:{port}", text(address, "/ip"))));
        }
    }
    or_none(&all.join(",")).to_owned()
}

/// `RWO`, `RWX` …
pub(super) fn modes(modes: &[Value]) -> String {
    let short = |mode: &Value| match mode.as_str() {
        Some("ReadWriteOnce") => "RWO",
        Some("ReadOnlyMany") => "ROX",
        Some("ReadWriteMany") => "RWX",
        Some("ReadWriteOncePod") => "RWOP",
        _ => "?",
    };
    modes.iter().map(short).collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use super::{super::kinds, *};
    use rstest::rstest;
    use serde_json::json;

    fn look(kind: &str, object: Value) -> String {
        let found = [Found { resource: kinds::of_kind(kind).expect("known"), object }];
        Look { wide: false, namespaces: false, bare: true, labels: false, kinds: false }
            .written(&found)
    }

    #[rstest]
    #[case("Deployment", json!({ "metadata": { "name": "redis" }, "spec": { "replicas": 2 }, "status": { "readyReplicas": 1, "updatedReplicas": 2 } }), "redis   1/2   2   0   <unknown>\n")]
    #[case("PersistentVolumeClaim", json!({ "metadata": { "name": "data" }, "spec": { "volumeName": "pv-1" }, "status": { "phase": "Bound", "capacity": { "storage": "10Gi" }, "accessModes": ["ReadWriteOnce"] } }), "data   Bound   pv-1   10Gi   RWO      <unknown>\n")]
    #[case("Service", json!({ "metadata": { "name": "redis" }, "spec": { "type": "ClusterIP", "clusterIP": "10.96.0.9", "ports": [{ "port": 6379 }, { "port": 1, "nodePort": 30000, "protocol": "UDP" }] } }), "redis   ClusterIP   10.96.0.9   <none>   6379/TCP,1:30000/UDP   <unknown>\n")]
    #[case("StorageClass", json!({ "metadata": { "name": "standard", "annotations": { "storageclass.kubernetes.io/is-default-class": "true" } }, "provisioner": "p", "reclaimPolicy": "Delete", "volumeBindingMode": "Immediate" }), "standard (default)   p   Delete   Immediate   false   <unknown>\n")]
    #[case("Endpoints", json!({ "metadata": { "name": "redis" }, "subsets": [{ "addresses": [{ "ip": "10.0.0.1" }, { "ip": "10.0.0.2" }], "ports": [{ "port": 6379 }] }] }), "redis   10.0.0.1:6379,10.0.0.2:6379   <unknown>\n")]
    #[case("Event", json!({ "type": "Warning", "reason": "FailedScheduling", "message": "no node\n", "involvedObject": { "kind": "Pod", "name": "a" } }), "<unknown>   Warning   FailedScheduling   pod/a   no node\n")]
    #[case("Role", json!({ "metadata": { "name": "reader" } }), "reader   <unknown>\n")]
    fn a_kind_has_its_columns(#[case] kind: &str, #[case] object: Value, #[case] expected: &str) {
        assert_eq!(look(kind, object), expected);
    }

    #[test]
    fn columns_are_aligned_and_headed() {
        let pod = |name: &str, ready: bool| json!({ "metadata": { "name": name, "namespace": "mcp" }, "spec": { "containers": [{}] }, "status": { "phase": "Running", "containerStatuses": [{ "ready": ready, "restartCount": 2, "state": { "running": {} } }] } });
        let resource = kinds::of_kind("Pod").expect("known");
        let found = [
            Found { resource, object: pod("redis-0", true) },
            Found { resource, object: pod("a", false) },
        ];
        let look = Look { wide: false, namespaces: true, bare: false, labels: true, kinds: true };
        let expected = "NAMESPACE   NAME          READY   STATUS    RESTARTS   AGE         \
                        LABELS\nmcp         pod/redis-0   1/1     Running   2          <unknown>   \
                        <none>\nmcp         pod/a         0/1     Running   2          <unknown>   \
                        <none>\n";
        assert_eq!(look.written(&found), expected);
    }
}
