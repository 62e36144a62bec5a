//! Renders the tables of `kubectl get`, with the columns that `kubectl` shows for each kind.

use super::{
    age,
    fields::{
        format_pairs, holds as has_true_condition, list, name, namespace, number, or_none, text,
        texts,
    },
    jsonpath::format_json_value,
    pods::display_status,
    select::SelectedObject,
};
use redis_conformance_target::status::{ContainerKind, ContainerStatus};
use serde_json::Value;

/// The cells of one object, each as the header of its column and its text.
type Cells = Vec<(&'static str, String)>;

/// The options for a table of objects of one kind.
pub(super) struct TableOptions {
    /// `-o wide`.
    pub(super) wide: bool,
    /// `-A`: each row begins with its namespace.
    pub(super) show_namespace: bool,
    /// `--no-headers`.
    pub(super) no_headers: bool,
    /// `--show-labels`.
    pub(super) show_labels: bool,
    /// Whether names are prefixed with their kind, because the output has several kinds.
    pub(super) show_kind: bool,
}

impl TableOptions {
    /// Renders a table with one row for each object.
    pub(super) fn render(&self, objects: &[SelectedObject]) -> String {
        let rows: Vec<Cells> = objects.iter().map(|selected| self.row(selected)).collect();

        let mut lines: Vec<Vec<String>> = Vec::new();
        if !self.no_headers
            && let Some(first_row) = rows.first()
        {
            lines.push(first_row.iter().map(|(header, _)| (*header).to_owned()).collect());
        }
        for row in rows {
            lines.push(row.into_iter().map(|(_, cell)| cell).collect());
        }
        align_columns(&lines)
    }

    fn row(&self, selected: &SelectedObject) -> Cells {
        let object = &selected.object;
        let mut row = cells_of(selected.resource.kind, object, self.wide);

        // Turns `redis-0` into `pod/redis-0`. The cell is found by its text, so a row that does not
        // show the plain name, such as that of an event, stays as it is.
        if self.show_kind
            && let Some((_, name_cell)) = row.iter_mut().find(|(_, cell)| cell == name(object))
        {
            *name_cell = selected.label();
        }
        if self.show_namespace {
            row.insert(0, ("NAMESPACE", namespace(object).to_owned()));
        }
        if self.show_labels {
            row.push(("LABELS", format_pairs(&texts(object, "/metadata/labels"), ",")));
        }
        row
    }
}

/// Joins rows into text. Each column is as wide as its widest cell, and three spaces separate the
/// columns.
pub(super) fn align_columns(rows: &[Vec<String>]) -> String {
    let column_count = rows.iter().map(Vec::len).max().unwrap_or_default();
    let widths: Vec<usize> = (0..column_count).map(|column| column_width(rows, column)).collect();

    let mut table = String::new();
    for row in rows {
        let padded: Vec<_> =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}")).collect();
        table.push_str(padded.join("   ").trim_end());
        table.push('\n');
    }
    table
}

fn column_width(rows: &[Vec<String>], column: usize) -> usize {
    let cells = rows.iter().filter_map(|row| row.get(column));
    cells.map(|cell| cell.chars().count()).max().unwrap_or_default()
}

/// Returns all cells that `kubectl` shows for an object of this kind.
fn cells_of(kind: &str, object: &Value, wide: bool) -> Cells {
    // The tables of all other kinds have the columns `NAME` and `AGE`.
    if kind == "Event" {
        return event_cells(object);
    }

    let mut shown_name = name(object).to_owned();
    if kind == "StorageClass" && is_default_storage_class(object) {
        shown_name.push_str(" (default)");
    }

    let mut row = vec![("NAME", shown_name)];
    row.extend(kind_specific_cells(kind, object));
    row.push(("AGE", age::since(text(object, "/metadata/creationTimestamp"))));

    if kind == "Node" {
        row.push(("VERSION", text_cell(object, "/status/nodeInfo/kubeletVersion")));
    }
    if kind == "Pod" && wide {
        row.push(("IP", text_or_none_cell(object, "/status/podIP")));
        row.push(("NODE", text_or_none_cell(object, "/spec/nodeName")));
    }
    row
}

/// Returns the cells between `NAME` and `AGE`.
fn kind_specific_cells(kind: &str, object: &Value) -> Cells {
    match kind {
        "Pod" => pod_cells(object),
        "Deployment" => vec![
            ("READY", ready_replicas_cell(object)),
            ("UP-TO-DATE", number_cell(object, "/status/updatedReplicas")),
            ("AVAILABLE", number_cell(object, "/status/availableReplicas")),
        ],
        "StatefulSet" => vec![("READY", ready_replicas_cell(object))],
        "ReplicaSet" => vec![
            ("DESIRED", desired_replicas(object).to_string()),
            ("CURRENT", number_cell(object, "/status/replicas")),
            ("READY", number_cell(object, "/status/readyReplicas")),
        ],
        "Service" => service_cells(object),
        "Endpoints" => vec![("ENDPOINTS", endpoints_cell(object))],
        "PersistentVolumeClaim" => claim_cells(object),
        "PersistentVolume" => volume_cells(object),
        "StorageClass" => storage_class_cells(object),
        "ConfigMap" => vec![("DATA", key_count_cell(object, "/data"))],
        "Secret" => {
            vec![("TYPE", text_cell(object, "/type")), ("DATA", key_count_cell(object, "/data"))]
        }
        "Namespace" => vec![("STATUS", text_cell(object, "/status/phase"))],
        "Node" => {
            let status = if has_true_condition(object, "Ready") { "Ready" } else { "NotReady" };
            vec![("STATUS", status.to_owned())]
        }
        "PodDisruptionBudget" => vec![
            ("MIN AVAILABLE", optional_value_cell(object, "/spec/minAvailable")),
            ("MAX UNAVAILABLE", optional_value_cell(object, "/spec/maxUnavailable")),
            ("ALLOWED DISRUPTIONS", number_cell(object, "/status/disruptionsAllowed")),
        ],
        "NetworkPolicy" => {
            let labels = texts(object, "/spec/podSelector/matchLabels");
            vec![("POD-SELECTOR", format_pairs(&labels, ","))]
        }
        _ => Vec::new(),
    }
}

fn pod_cells(pod: &Value) -> Cells {
    // `READY` counts the main containers and the sidecars, which are init containers that keep
    // running.
    let statuses = ContainerStatus::long_running(pod);
    let sidecars = statuses.clone().filter(|status| status.kind == ContainerKind::Sidecar).count();
    let ready = statuses.filter(|status| status.ready).count();
    let total = list(pod, "/spec/containers").len() + sidecars;

    vec![
        ("READY", format!("{ready}/{total}")),
        ("STATUS", display_status(pod)),
        ("RESTARTS", restarts_cell(pod)),
    ]
}

/// Returns the number of restarts, with the age of the last one if that is known: `2 (5m ago)`.
fn restarts_cell(pod: &Value) -> String {
    let restarts: u64 = ContainerStatus::long_running(pod).map(|status| status.restarts).sum();
    let last_exit_time = ContainerStatus::long_running(pod)
        .filter_map(|status| status.last_exit)
        .map(|exit| exit.finished_at)
        .max()
        .unwrap_or_default();

    if restarts == 0 || last_exit_time.is_empty() {
        restarts.to_string()
    } else {
        format!("{restarts} ({} ago)", age::since(last_exit_time))
    }
}

fn ready_replicas_cell(workload: &Value) -> String {
    format!("{}/{}", number(workload, "/status/readyReplicas"), desired_replicas(workload))
}

fn desired_replicas(workload: &Value) -> i64 {
    workload.pointer("/spec/replicas").and_then(Value::as_i64).unwrap_or(1)
}

fn service_cells(service: &Value) -> Cells {
    let ports: Vec<_> = list(service, "/spec/ports").iter().map(format_port).collect();
    vec![
        ("TYPE", text_cell(service, "/spec/type")),
        ("CLUSTER-IP", text_or_none_cell(service, "/spec/clusterIP")),
        ("EXTERNAL-IP", String::from("<none>")),
        ("PORT(S)", or_none(&ports.join(",")).to_owned()),
    ]
}

/// Formats a Service's port as `6379/TCP`, or with a node port as `6379:30000/TCP`.
fn format_port(port: &Value) -> String {
    let node_port = match number(port, "/nodePort") {
        0 => String::new(),
        node_port => format!(":{node_port}"),
    };
    let protocol = match text(port, "/protocol") {
        "" => "TCP",
        protocol => protocol,
    };
    format!("{}{node_port}/{protocol}", number(port, "/port"))
}

fn endpoints_cell(endpoints: &Value) -> String {
    let mut addresses = Vec::new();
    for subset in list(endpoints, "/subsets") {
        for address in list(subset, "/addresses") {
            for port in list(subset, "/ports") {
                addresses.push(format!("{}:{}", text(address, "/ip"), number(port, "/port")));
            }
        }
    }
    or_none(&addresses.join(",")).to_owned()
}

fn claim_cells(claim: &Value) -> Cells {
    vec![
        ("STATUS", text_cell(claim, "/status/phase")),
        ("VOLUME", text_cell(claim, "/spec/volumeName")),
        ("CAPACITY", text_cell(claim, "/status/capacity/storage")),
        ("ACCESS MODES", abbreviate_access_modes(list(claim, "/status/accessModes"))),
        ("STORAGECLASS", text_cell(claim, "/spec/storageClassName")),
    ]
}

fn volume_cells(volume: &Value) -> Cells {
    let claim_namespace = text(volume, "/spec/claimRef/namespace");
    let claim_name = text(volume, "/spec/claimRef/name");
    // For a volume without a claim this is only `/`, which is trimmed to an empty cell below.
    let claim = format!("{claim_namespace}/{claim_name}");

    vec![
        ("CAPACITY", text_cell(volume, "/spec/capacity/storage")),
        ("ACCESS MODES", abbreviate_access_modes(list(volume, "/spec/accessModes"))),
        ("RECLAIM POLICY", text_cell(volume, "/spec/persistentVolumeReclaimPolicy")),
        ("STATUS", text_cell(volume, "/status/phase")),
        ("CLAIM", claim.trim_matches('/').to_owned()),
        ("STORAGECLASS", text_cell(volume, "/spec/storageClassName")),
    ]
}

/// Abbreviates the access modes of a volume, for example to `RWO,RWX`.
pub(super) fn abbreviate_access_modes(access_modes: &[Value]) -> String {
    access_modes.iter().map(abbreviate_access_mode).collect::<Vec<_>>().join(",")
}

fn abbreviate_access_mode(mode: &Value) -> &'static str {
    match mode.as_str() {
        Some("ReadWriteOnce") => "RWO",
        Some("ReadOnlyMany") => "ROX",
        Some("ReadWriteMany") => "RWX",
        Some("ReadWriteOncePod") => "RWOP",
        _ => "?",
    }
}

fn is_default_storage_class(class: &Value) -> bool {
    text(class, "/metadata/annotations/storageclass.kubernetes.io~1is-default-class") == "true"
}

fn storage_class_cells(class: &Value) -> Cells {
    let allows_expansion = class["allowVolumeExpansion"] == true;
    vec![
        ("PROVISIONER", text_cell(class, "/provisioner")),
        ("RECLAIMPOLICY", text_cell(class, "/reclaimPolicy")),
        ("VOLUMEBINDINGMODE", text_cell(class, "/volumeBindingMode")),
        ("ALLOWVOLUMEEXPANSION", allows_expansion.to_string()),
    ]
}

fn event_cells(event: &Value) -> Cells {
    let time_fields = ["/lastTimestamp", "/eventTime", "/metadata/creationTimestamp"];
    let last_seen = time_fields
        .iter()
        .map(|pointer| text(event, pointer))
        .find(|time| !time.is_empty())
        .unwrap_or_default();
    let object_kind = text(event, "/involvedObject/kind").to_lowercase();
    let object_name = text(event, "/involvedObject/name");

    vec![
        ("LAST SEEN", age::since(last_seen)),
        ("TYPE", text_cell(event, "/type")),
        ("REASON", text_cell(event, "/reason")),
        ("OBJECT", format!("{object_kind}/{object_name}")),
        ("MESSAGE", text(event, "/message").trim().to_owned()),
    ]
}

fn text_cell(object: &Value, pointer: &str) -> String {
    text(object, pointer).to_owned()
}

fn text_or_none_cell(object: &Value, pointer: &str) -> String {
    or_none(text(object, pointer)).to_owned()
}

fn number_cell(object: &Value, pointer: &str) -> String {
    number(object, pointer).to_string()
}

/// Returns a value of any type, or `N/A` if it is not set.
fn optional_value_cell(object: &Value, pointer: &str) -> String {
    object.pointer(pointer).map_or_else(|| String::from("N/A"), format_json_value)
}

fn key_count_cell(object: &Value, pointer: &str) -> String {
    let map = object.pointer(pointer).and_then(Value::as_object);
    map.map_or(0, serde_json::Map::len).to_string()
}

#[cfg(test)]
mod tests {
    use super::{super::kinds, *};
    use rstest::rstest;
    use serde_json::json;

    fn look(kind: &str, object: Value) -> String {
        let found =
            [SelectedObject { resource: kinds::find_by_kind(kind).expect("known"), object }];
        TableOptions {
            wide: false,
            show_namespace: false,
            no_headers: true,
            show_labels: false,
            show_kind: false,
        }
        .render(&found)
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
        let resource = kinds::find_by_kind("Pod").expect("known");
        let found = [
            SelectedObject { resource, object: pod("redis-0", true) },
            SelectedObject { resource, object: pod("a", false) },
        ];
        let look = TableOptions {
            wide: false,
            show_namespace: true,
            no_headers: false,
            show_labels: true,
            show_kind: true,
        };
        let expected = "NAMESPACE   NAME          READY   STATUS    RESTARTS   AGE         \
                        LABELS\nmcp         pod/redis-0   1/1     Running   2          <unknown>   \
                        <none>\nmcp         pod/a         0/1     Running   2          <unknown>   \
                        <none>\n";
        assert_eq!(look.render(&found), expected);
    }
}
