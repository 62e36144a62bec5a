//! Implements `kubectl describe` for the built-in `kubectl` that runbooks call.
//!
//! Pods and PersistentVolumeClaims get their usual sections, and any other object gets a dump of
//! its fields. The object's events follow.
//!
//! `text`, `texts`, `list` and `number` read a string, a map of strings, an array and a number at a
//! JSON pointer. A missing value reads as empty or 0.

use super::{
    CallError, ToolCall, age,
    fields::{format_pairs, list, name, namespace, number, or_none, text, texts},
    flags::Args,
    pods, select,
    select::SelectedObject,
    table::{abbreviate_access_modes, align_columns},
    yaml,
};
use serde_json::Value;
use std::fmt::Write;

/// The column at which the values start.
const VALUE_COLUMN: usize = 18;

/// Prints a description of each selected object.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let selected = select::find_existing_objects(call, &args, &args.positional).await?;
    if selected.is_empty() {
        return call.warn(format!("No resources found in {} namespace.", args.namespace())).await;
    }

    let mut descriptions = Vec::new();
    for selected_object in &selected {
        let mut description = match selected_object.resource.kind {
            "Pod" => describe_pod(&selected_object.object),
            "PersistentVolumeClaim" => {
                let pods =
                    call.target.list("Pod", Some(namespace(&selected_object.object))).await?;
                describe_claim(&selected_object.object, &pods)
            }
            _ => describe_other(&selected_object.object),
        };
        if args.switch_or("show-events", true)? {
            description.push_str(&describe_events(call, selected_object).await?);
        }
        descriptions.push(description);
    }
    call.write_stdout(descriptions.join("\n\n")).await
}

/// Builds a text of `Key:   value` lines.
///
/// The first argument of `field`, `line` and `list_heading` is the indent in spaces: 0 for the
/// object itself, 2 for an item such as a container, 4 for the fields of that item, and 6 for their
/// details.
#[derive(Default)]
struct DescribeWriter {
    text: String,
}

impl DescribeWriter {
    /// Writes `Key:   value` after `indent` spaces.
    fn field(&mut self, indent: usize, key: &str, value: &str) {
        let spaces = " ".repeat(indent);
        let key = format!("{key}:");
        let width = VALUE_COLUMN.saturating_sub(indent);
        let line = format!("{spaces}{key:width$}{value}");
        // Writing to a `String` cannot fail.
        let _ = writeln!(self.text, "{}", line.trim_end());
    }

    /// Writes a line without a key after `indent` spaces.
    fn line(&mut self, indent: usize, text: &str) {
        let _ = writeln!(self.text, "{}{text}", " ".repeat(indent));
    }

    /// Writes the heading of a list, with `<none>` if the list has no items.
    fn list_heading(&mut self, indent: usize, key: &str, items: &[Value]) {
        self.field(indent, key, if items.is_empty() { "<none>" } else { "" });
    }

    /// Writes the name, and the namespace if the object has one.
    fn name_and_namespace(&mut self, object: &Value) {
        self.field(0, "Name", name(object));
        if !namespace(object).is_empty() {
            self.field(0, "Namespace", namespace(object));
        }
    }

    fn labels_and_annotations(&mut self, object: &Value) {
        self.field(0, "Labels", &one_entry_per_line(object, "/metadata/labels", "="));
        self.field(0, "Annotations", &one_entry_per_line(object, "/metadata/annotations", ": "));
    }
}

/// Formats the map at `pointer` with its entries below each other, in the column of the values.
fn one_entry_per_line(object: &Value, pointer: &str, separator: &str) -> String {
    let entries: Vec<_> = texts(object, pointer)
        .into_iter()
        .map(|(key, value)| format!("{key}{separator}{value}"))
        .collect();
    let line_break = format!("\n{}", " ".repeat(VALUE_COLUMN));
    or_none(&entries.join(&line_break)).to_owned()
}

fn describe_pod(pod: &Value) -> String {
    let mut out = DescribeWriter::default();
    out.name_and_namespace(pod);
    out.field(0, "Service Account", or_none(text(pod, "/spec/serviceAccountName")));
    out.field(0, "Node", or_none(text(pod, "/spec/nodeName")));
    out.field(0, "Start Time", text(pod, "/status/startTime"));
    out.labels_and_annotations(pod);
    out.field(0, "Status", &pods::display_status(pod));
    out.field(0, "IP", text(pod, "/status/podIP"));
    if let Some(owner) = list(pod, "/metadata/ownerReferences").first() {
        let controller = format!("{}/{}", text(owner, "/kind"), text(owner, "/name"));
        out.field(0, "Controlled By", &controller);
    }

    let init_statuses = list(pod, "/status/initContainerStatuses");
    write_containers(&mut out, "Init Containers", list(pod, "/spec/initContainers"), init_statuses);
    let statuses = list(pod, "/status/containerStatuses");
    write_containers(&mut out, "Containers", list(pod, "/spec/containers"), statuses);

    out.field(0, "Conditions", "");
    out.field(2, "Type", "Status");
    for condition in list(pod, "/status/conditions") {
        out.line(2, &format!("{:16}{}", text(condition, "/type"), text(condition, "/status")));
    }

    let volumes = list(pod, "/spec/volumes");
    out.list_heading(0, "Volumes", volumes);
    for volume in volumes {
        write_volume(&mut out, volume);
    }

    out.field(0, "QoS Class", text(pod, "/status/qosClass"));
    out.text
}

fn write_volume(out: &mut DescribeWriter, volume: &Value) {
    out.field(2, text(volume, "/name"), "");

    // Besides `name`, a volume has one field, whose key is the volume's type.
    let Some(fields) = volume.as_object() else { return };
    for (volume_type, source) in fields.iter().filter(|(key, _)| *key != "name") {
        out.field(4, "Type", explain_volume_type(volume_type));
        for (key, pointer) in [
            ("ClaimName", "/claimName"),
            ("SecretName", "/secretName"),
            ("Name", "/name"),
            ("Medium", "/medium"),
        ] {
            if source.pointer(pointer).is_some() {
                out.field(4, key, text(source, pointer));
            }
        }
    }
}

fn explain_volume_type(volume_type: &str) -> &str {
    match volume_type {
        "persistentVolumeClaim" => {
            "PersistentVolumeClaim (a reference to a PersistentVolumeClaim in the same namespace)"
        }
        "emptyDir" => "EmptyDir (a temporary directory that shares a pod's lifetime)",
        "configMap" => "ConfigMap (a volume populated by a ConfigMap)",
        "secret" => "Secret (a volume populated by a Secret)",
        other => other,
    }
}

/// Writes a section with these containers, or nothing if there are none.
fn write_containers(out: &mut DescribeWriter, title: &str, specs: &[Value], statuses: &[Value]) {
    if !specs.is_empty() {
        out.field(0, title, "");
    }
    for spec in specs {
        let status = statuses.iter().find(|status| text(status, "/name") == text(spec, "/name"));
        write_container(out, spec, status.unwrap_or(&Value::Null));
    }
}

fn write_container(out: &mut DescribeWriter, spec: &Value, status: &Value) {
    out.field(2, text(spec, "/name"), "");
    out.field(4, "Container ID", text(status, "/containerID"));
    out.field(4, "Image", text(spec, "/image"));
    let ports: Vec<_> = list(spec, "/ports")
        .iter()
        .map(|port| format!("{}/TCP", number(port, "/containerPort")))
        .collect();
    out.field(4, "Port", or_none(&ports.join(", ")));
    write_command_and_args(out, spec);

    write_state(out, "State", &status["state"]);
    if status["lastState"].as_object().is_some_and(|last| !last.is_empty()) {
        write_state(out, "Last State", &status["lastState"]);
    }
    out.field(4, "Ready", if status["ready"] == true { "True" } else { "False" });
    out.field(4, "Restart Count", &number(status, "/restartCount").to_string());

    write_resources(out, spec);
    write_probes(out, spec);
    write_environment(out, list(spec, "/env"));
    write_mounts(out, list(spec, "/volumeMounts"));
}

fn write_command_and_args(out: &mut DescribeWriter, spec: &Value) {
    for (key, pointer) in [("Command", "/command"), ("Args", "/args")] {
        let words = list(spec, pointer);
        if !words.is_empty() {
            out.field(4, key, "");
        }
        for word in words.iter().filter_map(Value::as_str) {
            out.line(6, word);
        }
    }
}

/// Writes a container's state with its details. A container without a state is waiting.
fn write_state(out: &mut DescribeWriter, key: &str, state: &Value) {
    let states = [("running", "Running"), ("terminated", "Terminated"), ("waiting", "Waiting")];
    let current = states.into_iter().find(|(state_field, _)| !state[*state_field].is_null());
    let Some((state_field, state_name)) = current else {
        out.field(4, key, "Waiting");
        return;
    };
    out.field(4, key, state_name);

    let details = [
        ("Reason", "reason"),
        ("Message", "message"),
        ("Exit Code", "exitCode"),
        ("Started", "startedAt"),
        ("Finished", "finishedAt"),
    ];
    for (detail_title, detail_field) in details {
        if let Some(value) = state[state_field].get(detail_field) {
            out.field(6, detail_title, &super::jsonpath::format_json_value(value));
        }
    }
}

fn write_resources(out: &mut DescribeWriter, spec: &Value) {
    for (key, pointer) in [("Limits", "/resources/limits"), ("Requests", "/resources/requests")] {
        let amounts = texts(spec, pointer);
        if !amounts.is_empty() {
            out.field(4, key, "");
        }
        for (resource, amount) in amounts {
            out.field(6, &resource, &amount);
        }
    }
}

fn write_probes(out: &mut DescribeWriter, spec: &Value) {
    for (key, pointer) in [
        ("Liveness", "/livenessProbe"),
        ("Readiness", "/readinessProbe"),
        ("Startup", "/startupProbe"),
    ] {
        if let Some(probe) = spec.pointer(pointer) {
            out.field(4, key, &probe.to_string());
        }
    }
}

fn write_environment(out: &mut DescribeWriter, variables: &[Value]) {
    out.list_heading(4, "Environment", variables);
    for variable in variables {
        let value = match variable.get("valueFrom") {
            Some(source) => {
                let source_type = source.as_object().and_then(|fields| fields.keys().next());
                format!("<set from {}>", source_type.map_or("", String::as_str))
            }
            None => text(variable, "/value").to_owned(),
        };
        out.field(6, text(variable, "/name"), &value);
    }
}

fn write_mounts(out: &mut DescribeWriter, mounts: &[Value]) {
    out.list_heading(4, "Mounts", mounts);
    for mount in mounts {
        let path = text(mount, "/mountPath");
        let volume = text(mount, "/name");
        let mode = if mount["readOnly"] == true { "ro" } else { "rw" };
        let sub_path = match text(mount, "/subPath") {
            "" => String::new(),
            sub_path => format!(",path=\"{sub_path}\""),
        };
        out.line(6, &format!("{path} from {volume} ({mode}{sub_path})"));
    }
}

/// Describes a PersistentVolumeClaim. `pods` are all the pods in its namespace.
fn describe_claim(claim: &Value, pods: &[Value]) -> String {
    let finalizers: Vec<_> =
        list(claim, "/metadata/finalizers").iter().filter_map(Value::as_str).collect();
    let volume_mode = match text(claim, "/spec/volumeMode") {
        "" => "Filesystem",
        mode => mode,
    };
    let users: Vec<_> = pods.iter().filter(|pod| uses_claim(pod, name(claim))).map(name).collect();

    let mut out = DescribeWriter::default();
    out.name_and_namespace(claim);
    out.field(0, "StorageClass", text(claim, "/spec/storageClassName"));
    out.field(0, "Status", text(claim, "/status/phase"));
    out.field(0, "Volume", text(claim, "/spec/volumeName"));
    out.labels_and_annotations(claim);
    out.field(0, "Finalizers", &format!("[{}]", finalizers.join(" ")));
    out.field(0, "Capacity", text(claim, "/status/capacity/storage"));
    out.field(0, "Access Modes", &abbreviate_access_modes(list(claim, "/status/accessModes")));
    out.field(0, "VolumeMode", volume_mode);
    out.field(0, "Used By", or_none(&users.join(", ")));
    out.text
}

fn uses_claim(pod: &Value, claim_name: &str) -> bool {
    list(pod, "/spec/volumes")
        .iter()
        .any(|volume| text(volume, "/persistentVolumeClaim/claimName") == claim_name)
}

/// Describes an object of any other kind by printing its top-level fields as YAML.
fn describe_other(object: &Value) -> String {
    let mut out = DescribeWriter::default();
    out.name_and_namespace(object);
    out.labels_and_annotations(object);

    let Some(fields) = object.as_object() else { return out.text };
    let is_secret = text(object, "/kind") == "Secret";
    for (key, value) in fields {
        match key.as_str() {
            "apiVersion" | "kind" | "metadata" => {}
            // Like `kubectl`, show a Secret's keys and their sizes, but never the values.
            "data" | "stringData" if is_secret => out.field(0, "Data", &keys_and_sizes(value)),
            _ => {
                out.field(0, key, "");
                for line in yaml::to_yaml(value).lines() {
                    out.line(2, line);
                }
            }
        }
    }
    out.text
}

fn keys_and_sizes(data: &Value) -> String {
    let whole_value = "";
    let sizes = texts(data, whole_value)
        .into_iter()
        .map(|(key, value)| (key, format!("{} bytes in base64", value.len())));
    format_pairs(&sizes.collect(), ", ")
}

/// Returns the `Events` section of an object, with the oldest event first.
async fn describe_events(
    call: &ToolCall,
    selected_object: &SelectedObject,
) -> Result<String, CallError> {
    // The events of an object without a namespace, such as a Node, are searched in all namespaces.
    let in_namespace = match namespace(&selected_object.object) {
        "" => None,
        own_namespace => Some(own_namespace),
    };
    let mut events = call.target.list("Event", in_namespace).await?;
    events.retain(|event| is_event_about(event, selected_object));
    if events.is_empty() {
        return Ok(String::from("Events:           <none>\n"));
    }
    events.sort_by_cached_key(|event| text(event, "/lastTimestamp").to_owned());

    let mut rows = vec![
        indented_row(["Type", "Reason", "Age", "From", "Message"]),
        indented_row(["----", "------", "---", "----", "-------"]),
    ];
    rows.extend(events.iter().map(event_row));
    Ok(format!("Events:\n{}", align_columns(&rows)))
}

/// Whether the event is about this object. An event without a UID matches by kind and name.
fn is_event_about(event: &Value, selected_object: &SelectedObject) -> bool {
    let involved = &event["involvedObject"];
    let uid = text(involved, "/uid");

    let kind_matches = text(involved, "/kind") == selected_object.resource.kind;
    let name_matches = text(involved, "/name") == name(&selected_object.object);
    let uid_matches = uid.is_empty() || uid == text(&selected_object.object, "/metadata/uid");
    kind_matches && name_matches && uid_matches
}

fn event_row(event: &Value) -> Vec<String> {
    let source = match text(event, "/source/component") {
        "" => text(event, "/reportingComponent"),
        component => component,
    };
    let age = age::since(text(event, "/lastTimestamp"));
    let message = text(event, "/message").trim();
    indented_row([text(event, "/type"), text(event, "/reason"), &age, source, message])
}

fn indented_row(cells: [&str; 5]) -> Vec<String> {
    cells.map(|cell| format!("  {cell}")).to_vec()
}
