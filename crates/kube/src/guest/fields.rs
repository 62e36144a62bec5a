//! Holds the fields of one object against the list, and makes the changes that it asks for.

use super::allowed::{
    ANNOTATION_DOMAINS, Change, FIELDS_REFUSED_FOR_OPERATORS, FOLDER_FOR_FILE, Field,
    NO_CONTROLLERS, NO_KERNEL_FOLDER, NO_KERNEL_TUNING, POD_ADDRESS, PRIVATE_FOLDER, READ_ONLY,
    Rule, VALUES_REFUSED_FOR_OPERATORS, has_word, rule_of,
};
use crate::host_folders::{HostFolders, is_node_setting, is_of_kernel, may_be_file};
use redis_conformance_manifest::{json, pointer};
use serde_json::Value;

/// Parts of the commands that set parameters of the kernel.
const KERNEL_TUNING: &[&str] = &["sysctl", "/proc/sys/", "/kernel/mm/", "transparent_hugepage"];

/// The changes to one object, and its fields that cannot be applied. Both are JSON pointers.
#[derive(Debug, Default)]
pub(super) struct Review {
    pub(super) changed: Vec<(String, Change)>,
    pub(super) refused: Vec<String>,
}

impl Review {
    /// Changes an object so that it has only what `fields` allow. `pod_spec` points to the spec of
    /// its pods, if it has any.
    pub(super) fn of(
        object: &mut Value,
        fields: &'static [Field],
        pod_spec: Option<&str>,
        folders: &HostFolders,
    ) -> Self {
        let mut review = Self::default();
        if let Some(at) = pod_spec
            && let Some(pod) = object.pointer_mut(at)
        {
            review.blank_kernel_tuning(pod, at);
            review.protect_node_settings(pod, at);
        }

        review.check(object, "", Rule::Fields(fields), folders);

        // Until now, the blanks have kept the other init containers at their written positions.
        if let Some(at) = pod_spec
            && let Some(Value::Array(containers)) =
                object.pointer_mut(&format!("{at}/initContainers"))
        {
            containers.retain(|container| !container.is_null());
        }
        review
    }

    /// Finds the fields of an operator's resource that would lead out of its namespace, and removes
    /// what it tells other controllers. `group` is its API group.
    pub(super) fn of_operator_resource(resource: &mut Value, group: &str) -> Self {
        let mut review = Self::default();
        let (finalizers, annotations) = ("/metadata/finalizers", "/metadata/annotations");
        if !json::list(resource, finalizers).is_empty() {
            pointer::remove(resource, finalizers);
            review.changed.push((finalizers.to_owned(), NO_CONTROLLERS));
        }
        if let Some(value) = resource.pointer_mut(annotations) {
            review.keep_known_annotations(value, annotations, Some(group));
        }
        if let Some(spec) = resource.get_mut("spec") {
            review.check_for_operator(spec, "/spec", group);
        }
        review
    }

    fn check_for_operator(&mut self, value: &mut Value, at: &str, group: &str) {
        match value {
            Value::Object(map) => {
                for (name, child) in map {
                    let child_at = pointer::join(at, name);
                    if has_word(FIELDS_REFUSED_FOR_OPERATORS, name) && !is_unset(child) {
                        self.refused.push(child_at);
                    } else if is_annotations_of_service(&child_at) {
                        self.keep_known_annotations(child, &child_at, Some(group));
                    } else {
                        self.check_for_operator(child, &child_at, group);
                    }
                }
            }
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.check_for_operator(item, &format!("{at}/{index}"), group);
                }
            }
            Value::String(text) if has_word(VALUES_REFUSED_FOR_OPERATORS, text) => {
                self.refused.push(at.to_owned());
            }
            _ => {}
        }
    }

    /// Applies a rule to the value at the pointer `at`. Returns whether the value stays.
    fn check(&mut self, value: &mut Value, at: &str, rule: Rule, folders: &HostFolders) -> bool {
        if is_unset(value) {
            // A ClusterIP may not even have `allocateLoadBalancerNodePorts: false`. In a patch,
            // null removes a field.
            return value.is_null() || !matches!(rule, Rule::Removed(_));
        }

        match rule {
            Rule::Allowed => {}
            Rule::Fields(fields) => self.check_fields(value, at, fields, folders),
            Rule::Only(words, change) => return self.keep_words(value, at, words, change),
            Rule::Removed(change) => {
                self.changed.push((at.to_owned(), change));
                return false;
            }
            Rule::Annotations => self.keep_known_annotations(value, at, None),
            Rule::HostFolder => self.make_folder_private(value, at, folders),
            Rule::FieldPath => self.hide_node_address(value, at),
            Rule::Refused => self.refused.push(at.to_owned()),
        }
        true
    }

    fn check_fields(
        &mut self,
        value: &mut Value,
        at: &str,
        fields: &'static [Field],
        folders: &HostFolders,
    ) {
        match value {
            Value::Array(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    self.check_fields(item, &format!("{at}/{index}"), fields, folders);
                }
            }
            Value::Object(map) => map.retain(|name, child| {
                let rule = rule_of(fields, name).unwrap_or(Rule::Refused);
                self.check(child, &pointer::join(at, name), rule, folders)
            }),
            // The API server refuses a value of another type.
            _ => {}
        }
    }

    /// Returns whether anything stays of a word or a list of words.
    fn keep_words(&mut self, value: &mut Value, at: &str, words: &[&str], change: Change) -> bool {
        if let Value::Array(items) = value {
            items.retain_mut(|item| self.keep_words(item, at, words, change));
            return !items.is_empty();
        }

        let is_allowed = value.as_str().is_some_and(|word| words.contains(&word));
        if !is_allowed {
            self.changed.push((at.to_owned(), change));
        }
        is_allowed
    }

    /// With the API group of an operator, the annotations for that operator stay too.
    fn keep_known_annotations(&mut self, value: &mut Value, at: &str, group: Option<&str>) {
        let Value::Object(annotations) = value else { return };
        annotations.retain(|key, _| {
            let Some((domain, _)) = key.split_once('/') else { return true };
            let is_known = has_word(ANNOTATION_DOMAINS, domain)
                || group.is_some_and(|group| has_same_owner(domain, group));
            if !is_known {
                self.changed.push((pointer::join(at, key), NO_CONTROLLERS));
            }
            is_known
        });
    }

    fn make_folder_private(&mut self, source: &mut Value, at: &str, folders: &HostFolders) {
        // `protect_node_settings` has made its mounts read-only.
        if is_node_setting(source) && !json::text(source, "/type").ends_with("OrCreate") {
            return;
        }

        let change = if is_of_kernel(source) {
            NO_KERNEL_FOLDER
        } else if may_be_file(source) {
            FOLDER_FOR_FILE
        } else {
            PRIVATE_FOLDER
        };
        if folders.move_inside(source) {
            self.changed.push((at.to_owned(), change));
        } else {
            self.refused.push(at.to_owned());
        }
    }

    fn hide_node_address(&mut self, field_path: &mut Value, at: &str) {
        if let Some(plural) =
            field_path.as_str().and_then(|path| path.strip_prefix("status.hostIP"))
        {
            *field_path = format!("status.podIP{plural}").into();
            self.changed.push((at.to_owned(), POD_ADDRESS));
        }
    }

    /// Replaces the init containers that tune the node's kernel with null. Without their rights
    /// they would fail, and Redis would not start.
    fn blank_kernel_tuning(&mut self, pod: &mut Value, at: &str) {
        let kernel_volumes = host_volumes(pod, is_of_kernel);
        let Some(Value::Array(containers)) = pod.get_mut("initContainers") else { return };

        for (index, container) in containers.iter_mut().enumerate() {
            let mounts = json::list(container, "/volumeMounts");
            let reaches_kernel = container["securityContext"]["privileged"] == true
                || mounts.iter().any(|mount| kernel_volumes.contains(&mount["name"]));
            let command = format!("{} {}", container["command"], container["args"]);
            if reaches_kernel && KERNEL_TUNING.iter().any(|part| command.contains(part)) {
                *container = Value::Null;
                self.changed.push((format!("{at}/initContainers/{index}"), NO_KERNEL_TUNING));
            }
        }
    }

    /// Makes each mount of the node's time zone or CA certificates read-only.
    fn protect_node_settings(&mut self, pod: &mut Value, at: &str) {
        let settings = host_volumes(pod, is_node_setting);
        let mut writable = Vec::new();
        for list in ["/initContainers", "/containers"] {
            for (index, container) in json::list(pod, list).iter().enumerate() {
                for (position, mount) in json::list(container, "/volumeMounts").iter().enumerate() {
                    if settings.contains(&mount["name"]) && mount["readOnly"] != true {
                        writable.push(format!("{list}/{index}/volumeMounts/{position}"));
                    }
                }
            }
        }

        for mount in writable {
            pointer::set(pod, &format!("{mount}/readOnly"), true.into());
            self.changed.push((format!("{at}{mount}"), READ_ONLY));
        }
    }
}

/// Whether a pointer into an operator's resource is like `/spec/service/annotations` or
/// `/spec/serviceAnnotations`.
fn is_annotations_of_service(at: &str) -> bool {
    let at = at.to_lowercase();
    at.contains("service") && at.ends_with("annotations")
}

/// Whether two domains end in the same two labels.
fn has_same_owner(domain: &str, other: &str) -> bool {
    domain.rsplit('.').take(2).eq(other.rsplit('.').take(2))
}

/// Returns the names of the pod's volumes whose `hostPath` source is wanted.
fn host_volumes(pod: &Value, is_wanted: fn(&Value) -> bool) -> Vec<Value> {
    let volumes = json::list(pod, "/volumes").iter();
    volumes
        .filter(|volume| is_wanted(&volume["hostPath"]))
        .map(|volume| volume["name"].clone())
        .collect()
}

/// Whether a value means the same as an absent field. An empty map does not: as a selector, it
/// selects everything.
fn is_unset(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(is_set) => !is_set,
        Value::Number(_) => *value == 0,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(_) => false,
    }
}
