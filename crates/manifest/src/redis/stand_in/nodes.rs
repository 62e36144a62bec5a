//! Relaxes the scheduling conditions that no node of this cluster fulfils.
//!
//! An unknown node name is replaced with that of a real node. A label that no node has is removed
//! from selectors, and replaced with the host name where it is a topology key.

use super::{StandInDraft, format_places};
use crate::{
    Object, Place, Workload,
    object::{
        json::{labels, list, map, text},
        pointer, selector,
    },
};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

const HOSTNAME_LABEL: &str = "kubernetes.io/hostname";
const REQUIRED_AFFINITY_FIELD: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const VOLUME_AFFINITY: &str = "/spec/nodeAffinity/required";

/// Changes the conditions that would keep the set's pods and volumes off every node.
pub(super) fn relax_scheduling(draft: &mut StandInDraft<'_>) {
    let all_nodes = draft.surroundings.nodes;
    if all_nodes.is_empty() {
        return;
    }
    // Prefer the nodes that are neither tainted nor cordoned, if there are any.
    let open_nodes: Vec<&Value> = all_nodes.iter().filter(|node| accepts_any_pod(node)).collect();
    let usable_nodes = if open_nodes.is_empty() { all_nodes.iter().collect() } else { open_nodes };

    let substitutes = choose_substitutes(draft, &usable_nodes);
    let mut relaxer = ConditionRelaxer {
        all_nodes,
        removed_labels: BTreeMap::new(),
        replaced_topology_keys: BTreeMap::new(),
    };
    for object in &mut draft.set.objects {
        for name_pointer in node_name_pointers(object) {
            if let Some(substitute) =
                object.str_at(&name_pointer).and_then(|name| substitutes.get(name))
            {
                pointer::set(&mut object.json, &name_pointer, substitute.node.as_str().into());
            }
        }
        relaxer.relax(object, &usable_nodes);
    }

    for (name, SubstituteNode { node, places }) in &substitutes {
        draft.add_note(
            format!("node {name}"),
            format!(
                "No node of this cluster is called {name} ({}): {node} stands in for it",
                format_places(places)
            ),
        );
    }
    for (label, places) in &relaxer.removed_labels {
        draft.add_note(
            format!("label {label}"),
            format!(
                "No node of this cluster has the label {label} ({}): left out of the condition",
                format_places(places)
            ),
        );
    }
    for (key, places) in &relaxer.replaced_topology_keys {
        draft.add_note(
            format!("label {key}"),
            format!(
                "No node of this cluster has the label {key} ({}): each node counts as one {key}",
                format_places(places)
            ),
        );
    }
}

/// Whether a pod without tolerations can be scheduled on this node.
fn accepts_any_pod(node: &Value) -> bool {
    node["spec"]["unschedulable"] != true
        && list(node, "/spec/taints").iter().all(|taint| taint["effect"] == "PreferNoSchedule")
}

/// The real node that stands in for an unknown node name.
#[derive(Default)]
struct SubstituteNode {
    node: String,
    /// Where the unknown name is written.
    places: Vec<Place>,
}

/// Chooses one of `usable_nodes` for each node name that the cluster does not have.
///
/// Different names get different nodes while there are enough, so that pods with anti-affinity can
/// still be scheduled.
fn choose_substitutes(
    draft: &StandInDraft<'_>,
    usable_nodes: &[&Value],
) -> BTreeMap<String, SubstituteNode> {
    let mut substitutes: BTreeMap<String, SubstituteNode> = BTreeMap::new();
    for object in &draft.set.objects {
        for name_pointer in node_name_pointers(object) {
            let name = object.str_at(&name_pointer).unwrap_or_default();
            if name.is_empty() || draft.surroundings.nodes.iter().any(|node| is_named(node, name)) {
                continue;
            }
            substitutes
                .entry(name.to_owned())
                .or_default()
                .places
                .push(object.place_of(&name_pointer));
        }
    }

    // All unknown names are collected now. Assign the nodes to them in turn.
    for (substitute, node) in substitutes.values_mut().zip(usable_nodes.iter().cycle()) {
        text(node, "/metadata/name").clone_into(&mut substitute.node);
    }
    substitutes
}

/// Whether this is the node's name or its host name label.
fn is_named(node: &Value, name: &str) -> bool {
    text(node, "/metadata/name") == name
        || labels(node).get(HOSTNAME_LABEL).is_some_and(|label| label == name)
}

/// Returns the JSON pointers at which a workload or a PersistentVolume may name a node.
fn node_name_pointers(object: &Object) -> Vec<String> {
    if let Some(workload) = Workload::of(object) {
        let spec_pointer = workload.pod_spec();
        let mut pointers = vec![
            format!("{spec_pointer}/nodeName"),
            pointer::join(&format!("{spec_pointer}/nodeSelector"), HOSTNAME_LABEL),
        ];
        pointers.extend(node_names_in_affinity(object, &node_affinity_pointer(&spec_pointer)));
        pointers
    } else if object.kind() == "PersistentVolume" {
        node_names_in_affinity(object, VOLUME_AFFINITY)
    } else {
        Vec::new()
    }
}

/// Returns the JSON pointer to the required node affinity of a pod spec.
fn node_affinity_pointer(spec_pointer: &str) -> String {
    format!("{spec_pointer}/affinity/nodeAffinity/{REQUIRED_AFFINITY_FIELD}")
}

/// Returns the JSON pointers to the node names that the node affinity at `affinity` allows.
fn node_names_in_affinity(object: &Object, affinity: &str) -> Vec<String> {
    let mut conditions = Vec::new();
    for (term_pointer, _) in object.items_at(&format!("{affinity}/nodeSelectorTerms")) {
        for field in ["matchExpressions", "matchFields"] {
            conditions.extend(object.items_at(&format!("{term_pointer}/{field}")));
        }
    }

    let mut pointers = Vec::new();
    for (condition_pointer, condition) in conditions {
        let is_about_name = matches!(text(condition, "/key"), HOSTNAME_LABEL | "metadata.name");
        if is_about_name && condition["operator"] == "In" {
            pointers.extend(
                object.items_at(&format!("{condition_pointer}/values")).map(|(item, _)| item),
            );
        }
    }
    pointers
}

/// Edits conditions on node labels, and records each edit with its locations.
struct ConditionRelaxer<'n> {
    /// Includes the nodes that are tainted or cordoned.
    all_nodes: &'n [Value],
    removed_labels: BTreeMap<String, Vec<Place>>,
    replaced_topology_keys: BTreeMap<String, Vec<Place>>,
}

impl<'n> ConditionRelaxer<'n> {
    fn relax(&mut self, object: &mut Object, usable_nodes: &[&'n Value]) {
        if object.kind() == "PersistentVolume" {
            self.relax_affinity(object, VOLUME_AFFINITY, usable_nodes);
            return;
        }

        let Some(spec_pointer) = Workload::of(object).map(|workload| workload.pod_spec()) else {
            return;
        };
        let selected_nodes = self.relax_node_selector(object, &spec_pointer, usable_nodes);
        self.relax_affinity(object, &node_affinity_pointer(&spec_pointer), &selected_nodes);
        self.replace_topology_keys(object, &spec_pointer);
    }

    /// Removes labels from a pod's `nodeSelector` until it selects a node. Returns the nodes that
    /// it then selects.
    fn relax_node_selector(
        &mut self,
        object: &mut Object,
        spec_pointer: &str,
        usable_nodes: &[&'n Value],
    ) -> Vec<&'n Value> {
        let selector_pointer = format!("{spec_pointer}/nodeSelector");
        let wanted = map(&object.json, &selector_pointer).clone();

        // Tainted nodes count here: a pod that selects one may also tolerate its taint.
        let selected: Vec<&Value> =
            self.all_nodes.iter().filter(|node| selector::holds(&wanted, labels(node))).collect();
        if !selected.is_empty() {
            return selected;
        }

        // Earlier labels win, so the host name goes first. If a pod asks for `node-1` and
        // `disk: ssd`, and only `node-2` has that label, the pod stays on `node-1`.
        let host_name = wanted.iter().filter(|(key, _)| *key == HOSTNAME_LABEL);
        let other_labels = wanted.iter().filter(|(key, _)| *key != HOSTNAME_LABEL);

        let mut candidates = usable_nodes.to_vec();
        for (key, value) in host_name.chain(other_labels) {
            let has_label = |node: &&Value| labels(node).get(key) == Some(value);
            if candidates.iter().any(has_label) {
                candidates.retain(has_label);
                continue;
            }

            let label_pointer = pointer::join(&selector_pointer, key);
            let label = format!("{key}={}", value.as_str().unwrap_or_default());
            self.removed_labels.entry(label).or_default().push(object.place_of(&label_pointer));
            pointer::remove(&mut object.json, &label_pointer);
        }
        candidates
    }

    /// Removes conditions from the node affinity at `affinity` until it selects one of `nodes`. An
    /// affinity selects a node if any of its terms matches.
    fn relax_affinity(&mut self, object: &mut Object, affinity: &str, nodes: &[&Value]) {
        let terms: Vec<(String, Value)> = object
            .items_at(&format!("{affinity}/nodeSelectorTerms"))
            .map(|(term_pointer, term)| (term_pointer, term.clone()))
            .collect();
        if terms.is_empty() {
            return;
        }

        let is_selected = |node: &Value| terms.iter().any(|(_, term)| term_matches(term, node));
        if nodes.iter().copied().any(is_selected) {
            return;
        }
        // A volume on a tainted or cordoned node, which `nodes` lacks, stays there too.
        if object.kind() == "PersistentVolume" && self.all_nodes.iter().any(is_selected) {
            return;
        }

        let mut has_empty_term = false;
        for (term_pointer, mut term) in terms {
            let kept = self.satisfiable_conditions(object, &term_pointer, &term, nodes);
            has_empty_term |= kept.is_empty() && list(&term, "/matchFields").is_empty();
            term["matchExpressions"] = kept.into();
            pointer::set(&mut object.json, &term_pointer, term);

            // The remaining conditions have moved, so their recorded locations no longer apply.
            let prefix = format!("{term_pointer}/matchExpressions/");
            object.places.retain(|field, _| !field.starts_with(&prefix));
        }

        // A term that has lost all its conditions should allow every node, but in Kubernetes an
        // empty term selects none. So the whole affinity is removed.
        if has_empty_term {
            pointer::remove(&mut object.json, affinity);
        }
    }

    /// Returns those `matchExpressions` of a term that one node can meet all at once, and records
    /// the others as removed. If two conditions exclude each other, the earlier one stays.
    fn satisfiable_conditions(
        &mut self,
        object: &Object,
        term_pointer: &str,
        term: &Value,
        nodes: &[&Value],
    ) -> Vec<Value> {
        let mut candidates = nodes.to_vec();
        let mut kept = Vec::new();
        for (index, condition) in list(term, "/matchExpressions").iter().enumerate() {
            let meets_condition = |node: &&Value| selector::meets(condition, labels(node));
            if candidates.iter().any(meets_condition) {
                candidates.retain(meets_condition);
                kept.push(condition.clone());
            } else {
                let place = object.place_of(&format!("{term_pointer}/matchExpressions/{index}"));
                self.removed_labels.entry(format_condition(condition)).or_default().push(place);
            }
        }
        kept
    }

    /// Replaces each required topology key that no node has, such as `topology.kubernetes.io/zone`,
    /// with the host name. Each node then counts as one zone. Otherwise pod affinity and spread
    /// constraints would leave the pod unscheduled.
    fn replace_topology_keys(&mut self, object: &mut Object, spec_pointer: &str) {
        let affinity_terms = object
            .items_at(&format!("{spec_pointer}/affinity/podAffinity/{REQUIRED_AFFINITY_FIELD}"));
        let spread_constraints = object
            .items_at(&format!("{spec_pointer}/topologySpreadConstraints"))
            .filter(|(_, constraint)| constraint["whenUnsatisfiable"] != "ScheduleAnyway");
        let topology_keys: Vec<(String, String)> = affinity_terms
            .chain(spread_constraints)
            .map(|(at, term)| (format!("{at}/topologyKey"), text(term, "/topologyKey").to_owned()))
            .collect();

        for (field_pointer, key) in topology_keys {
            if key.is_empty() || self.all_nodes.iter().any(|node| labels(node).contains_key(&key)) {
                continue;
            }
            self.replaced_topology_keys
                .entry(key)
                .or_default()
                .push(object.place_of(&field_pointer));
            pointer::set(&mut object.json, &field_pointer, json!(HOSTNAME_LABEL));

            // A real zone has other nodes, so a drained one must not count as an empty zone.
            if field_pointer.contains("/topologySpreadConstraints/") {
                let policy_pointer = field_pointer.replace("/topologyKey", "/nodeTaintsPolicy");
                pointer::set(&mut object.json, &policy_pointer, json!("Honor"));
            }
        }
    }
}

/// Whether a node meets all conditions of a node selector term.
fn term_matches(term: &Value, node: &Value) -> bool {
    let fields = Map::from_iter([("metadata.name".to_owned(), node["metadata"]["name"].clone())]);
    let labels_match = list(term, "/matchExpressions")
        .iter()
        .all(|condition| selector::meets(condition, labels(node)));
    labels_match
        && list(term, "/matchFields").iter().all(|condition| selector::meets(condition, &fields))
}

/// Formats a condition as `kubectl` does: `disk=ssd`, `zone in (a, b)`.
fn format_condition(condition: &Value) -> String {
    let key = text(condition, "/key");
    let values: Vec<&str> = list(condition, "/values").iter().filter_map(Value::as_str).collect();
    match (text(condition, "/operator"), values.as_slice()) {
        ("In", [only]) => format!("{key}={only}"),
        (_, []) => key.to_owned(),
        (operator, values) => format!("{key} {} ({})", operator.to_lowercase(), values.join(", ")),
    }
}
