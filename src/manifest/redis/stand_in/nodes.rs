//! Conditions on nodes that no node of the cluster fulfils: a name pins to one node of it, a label
//! that no node has is left out.

use super::{Draft, spots};
use crate::manifest::{
    Object, Place, Workload,
    object::{
        json::{labels, list, map, text},
        pointer, selector,
    },
};
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

const HOSTNAME: &str = "kubernetes.io/hostname";
const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";

/// What was changed, each thing with its places.
#[derive(Default)]
struct Changed {
    labels: BTreeMap<String, Vec<Place>>,
    domains: BTreeMap<String, Vec<Place>>,
}

/// Changes what keeps pods and volumes of a set from every node.
pub(super) fn complete(draft: &mut Draft<'_>) {
    let all = draft.surroundings.nodes;
    let takes_any = |node: &&Value| {
        node["spec"]["unschedulable"] != true
            && list(node, "/spec/taints").iter().all(|taint| taint["effect"] == "PreferNoSchedule")
    };
    let mut nodes: Vec<&Value> = all.iter().filter(takes_any).collect();
    if nodes.is_empty() {
        nodes = all.iter().collect();
    }
    if nodes.is_empty() {
        return;
    }
    let names = stand_ins(draft, &nodes);
    let mut changed = Changed::default();
    for object in &mut draft.set.objects {
        for at in named(object) {
            if let Some((node, _)) = object.str_at(&at).and_then(|name| names.get(name)) {
                pointer::set(&mut object.json, &at, node.as_str().into());
            }
        }
        if object.kind() == "PersistentVolume" {
            affinity(object, "/spec/nodeAffinity/required", &nodes, all, &mut changed);
            continue;
        }
        let Some(spec) = Workload::of(object).map(|workload| workload.pod_spec()) else { continue };
        let fitting = select(object, &spec, &nodes, all, &mut changed);
        affinity(
            object,
            &format!("{spec}/affinity/nodeAffinity/{REQUIRED}"),
            &fitting,
            all,
            &mut changed,
        );
        domains(object, &spec, all, &mut changed);
    }
    for (name, (node, places)) in &names {
        draft.remark(format!(
            "No node of this cluster is called {name} ({}): {node} stands in for it",
            spots(places)
        ));
    }
    for (label, places) in &changed.labels {
        draft.remark(format!(
            "No node of this cluster has the label {label} ({}): left out of the condition",
            spots(places)
        ));
    }
    for (key, places) in &changed.domains {
        draft.remark(format!(
            "No node of this cluster has the label {key} ({}): each node counts as one {key}",
            spots(places)
        ));
    }
}

type StandIns = BTreeMap<String, (String, Vec<Place>)>;

/// A node for each name that no node has. Different names get different nodes as long as there are
/// some, so that pods which avoid one another find their places.
fn stand_ins(draft: &Draft<'_>, nodes: &[&Value]) -> StandIns {
    let mut names = StandIns::new();
    for object in &draft.set.objects {
        for at in named(object) {
            let name = object.str_at(&at).unwrap_or_default();
            let is_node = |node: &Value| {
                text(node, "/metadata/name") == name
                    || labels(node).get(HOSTNAME).is_some_and(|label| label == name)
            };
            if !name.is_empty() && !draft.surroundings.nodes.iter().any(is_node) {
                names.entry(name.to_owned()).or_default().1.push(object.place_of(&at));
            }
        }
    }
    for ((node, _), live) in names.values_mut().zip(nodes.iter().cycle()) {
        text(live, "/metadata/name").clone_into(node);
    }
    names
}

/// The pointers to all names of nodes in the conditions of an object.
fn named(object: &Object) -> Vec<String> {
    let (mut found, required) = match Workload::of(object).map(|workload| workload.pod_spec()) {
        Some(spec) => (
            vec![
                format!("{spec}/nodeName"),
                pointer::join(&format!("{spec}/nodeSelector"), HOSTNAME),
            ],
            format!("{spec}/affinity/nodeAffinity/{REQUIRED}"),
        ),
        None if object.kind() == "PersistentVolume" => {
            (Vec::new(), "/spec/nodeAffinity/required".to_owned())
        }
        None => return Vec::new(),
    };
    let terms = object.items_at(&format!("{required}/nodeSelectorTerms"));
    let conditions = terms.flat_map(|(term, _)| {
        ["matchExpressions", "matchFields"].map(|field| format!("{term}/{field}"))
    });
    let conditions = conditions.flat_map(|at| object.items_at(&at));
    let by_name = conditions.filter(|(_, condition)| {
        matches!(text(condition, "/key"), HOSTNAME | "metadata.name")
            && condition["operator"] == "In"
    });
    found.extend(
        by_name.flat_map(|(at, _)| object.items_at(&format!("{at}/values")).map(|(at, _)| at)),
    );
    found
}

/// Makes `nodeSelector` choose some node; gives those that it chooses.
fn select<'n>(
    object: &mut Object,
    spec: &str,
    nodes: &[&'n Value],
    all: &'n [Value],
    changed: &mut Changed,
) -> Vec<&'n Value> {
    let selector = format!("{spec}/nodeSelector");
    let wanted = map(&object.json, &selector).clone();
    // A name that was given counts before labels: they may be another node's.
    let by_name = wanted.iter().filter(|(key, _)| *key == HOSTNAME);
    let mut fitting: Vec<&Value> =
        all.iter().filter(|node| selector::holds(&wanted, labels(node))).collect();
    if !fitting.is_empty() {
        return fitting;
    }
    fitting = nodes.to_vec();
    for (key, value) in by_name.chain(wanted.iter().filter(|(key, _)| *key != HOSTNAME)) {
        let at = pointer::join(&selector, key);
        let narrower: Vec<&Value> =
            fitting.iter().copied().filter(|node| labels(node).get(key) == Some(value)).collect();
        if narrower.is_empty() {
            let label = format!("{key}={}", value.as_str().unwrap_or_default());
            changed.labels.entry(label).or_default().push(object.place_of(&at));
            pointer::remove(&mut object.json, &at);
        } else {
            fitting = narrower;
        }
    }
    fitting
}

/// Makes a node selector (`nodeSelectorTerms`, one of which must hold) choose some of these nodes.
fn affinity(object: &mut Object, at: &str, nodes: &[&Value], all: &[Value], changed: &mut Changed) {
    let terms = format!("{at}/nodeSelectorTerms");
    let given: Vec<(String, Value)> =
        object.items_at(&terms).map(|(at, term)| (at, term.clone())).collect();
    let holds = |term: &Value, node: &Value| {
        let by_name =
            Map::from_iter([("metadata.name".to_owned(), node["metadata"]["name"].clone())]);
        list(term, "/matchExpressions")
            .iter()
            .all(|condition| selector::meets(condition, labels(node)))
            && list(term, "/matchFields")
                .iter()
                .all(|condition| selector::meets(condition, &by_name))
    };
    // Where `nodeSelector` chose a node that bears a taint, its pods may bear it too.
    let chosen = |node: &&Value| given.iter().any(|(_, term)| holds(term, node));
    if given.is_empty()
        || nodes.iter().any(chosen)
        || (object.kind() == "PersistentVolume" && all.iter().any(|node| chosen(&node)))
    {
        return;
    }
    let mut empty = false;
    for (at, mut term) in given {
        let mut fitting = nodes.to_vec();
        let mut kept = Vec::new();
        for (index, condition) in list(&term, "/matchExpressions").iter().enumerate() {
            let narrower: Vec<&Value> = fitting
                .iter()
                .copied()
                .filter(|node| selector::meets(condition, labels(node)))
                .collect();
            if narrower.is_empty() {
                let place = object.place_of(&format!("{at}/matchExpressions/{index}"));
                changed.labels.entry(label(condition)).or_default().push(place);
            } else {
                fitting = narrower;
                kept.push(condition.clone());
            }
        }
        empty |= kept.is_empty() && list(&term, "/matchFields").is_empty();
        term["matchExpressions"] = kept.into();
        pointer::set(&mut object.json, &at, term);
        // The lines of what is left are no longer known one by one.
        let below = format!("{at}/matchExpressions/");
        object.places.retain(|pointer, _| !pointer.starts_with(&below));
    }
    if empty {
        // A term without conditions would choose no node instead of any.
        pointer::remove(&mut object.json, at);
    }
}

/// A condition as `kubectl` writes it: `disk=ssd`, `zone in (a, b)`.
fn label(condition: &Value) -> String {
    let key = text(condition, "/key");
    let values: Vec<&str> = list(condition, "/values").iter().filter_map(Value::as_str).collect();
    match (text(condition, "/operator"), values.as_slice()) {
        ("In", [only]) => format!("{key}={only}"),
        (_, []) => key.to_owned(),
        (operator, values) => format!("{key} {} ({})", operator.to_lowercase(), values.join(", ")),
    }
}

/// Pods that must be near others, or spread, by a label that no node has would find no place: then
/// each node is a domain.
fn domains(object: &mut Object, spec: &str, all: &[Value], changed: &mut Changed) {
    let near = object.items_at(&format!("{spec}/affinity/podAffinity/{REQUIRED}"));
    let spread = object.items_at(&format!("{spec}/topologySpreadConstraints"));
    let spread =
        spread.filter(|(_, constraint)| constraint["whenUnsatisfiable"] != "ScheduleAnyway");
    let is_unknown = |key: &str| !all.iter().any(|node| labels(node).contains_key(key));
    let unknown: Vec<(String, String)> = near
        .chain(spread)
        .map(|(at, term)| (format!("{at}/topologyKey"), text(term, "/topologyKey").to_owned()))
        .filter(|(_, key)| !key.is_empty() && is_unknown(key))
        .collect();
    for (at, key) in unknown {
        changed.domains.entry(key).or_default().push(object.place_of(&at));
        pointer::set(&mut object.json, &at, json!(HOSTNAME));
    }
}
