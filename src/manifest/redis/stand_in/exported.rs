//! Takes out what only the cluster could know from which a file was exported.

use super::{Draft, spots};
use crate::manifest::{
    Place,
    object::{
        json::{has, text},
        pointer,
    },
};
use serde_json::Value;
use std::collections::BTreeSet;

/// Fields by kind, by which an object depends on that cluster.
const FIELDS: &[(&str, &str)] = &[
    ("Service", "/spec/clusterIP"),
    ("Service", "/spec/clusterIPs"),
    ("Service", "/spec/healthCheckNodePort"),
    ("PersistentVolume", "/spec/claimRef/uid"),
    ("PersistentVolume", "/spec/claimRef/resourceVersion"),
    ("Pod", "/spec/nodeName"),
];

/// Goes without a word: each `kubectl apply` reads over it.
const NOISE: &[&str] = &[
    "/metadata/deletionTimestamp",
    "/metadata/deletionGracePeriodSeconds",
    "/metadata/annotations/pv.kubernetes.io~1bind-completed",
    "/metadata/annotations/pv.kubernetes.io~1bound-by-controller",
    "/metadata/annotations/volume.kubernetes.io~1selected-node",
];

/// Takes out the fields of another cluster.
pub(super) fn clean(draft: &mut Draft<'_>) {
    let volumes: BTreeSet<String> =
        draft.names("PersistentVolume", "").map(ToOwned::to_owned).collect();
    let mut taken: Vec<(String, Place)> = Vec::new();
    let mut node_ports = BTreeSet::new();
    for object in &mut draft.set.objects {
        let has_address = object.at("/spec/clusterIP").is_some_and(says_something);
        let kind = object.kind().to_owned();
        let mut pointers: Vec<String> = FIELDS
            .iter()
            .filter(|(of, _)| *of == kind)
            .map(|(_, pointer)| (*pointer).to_owned())
            .collect();
        match kind.as_str() {
            "PersistentVolumeClaim"
                if !volumes.contains(text(&object.json, "/spec/volumeName")) =>
            {
                pointers.insert(0, "/spec/volumeName".to_owned());
            }
            "Service" => {
                // A cluster with other users, or another Service of the set, may hold the port
                // already.
                let mut is_taken = |port: &Value| {
                    let number = port["nodePort"].as_u64().filter(|number| *number > 0);
                    number.is_some_and(|number| {
                        !node_ports.insert(number) || has_address || !draft.surroundings.has_disks
                    })
                };
                let ports = object.items_at("/spec/ports").filter(|(_, port)| is_taken(port));
                pointers.extend(ports.map(|(at, _)| format!("{at}/nodePort")));
            }
            _ => {}
        }
        for at in pointers
            .into_iter()
            .filter(|at| object.at(at).is_some_and(says_something))
            .collect::<Vec<_>>()
        {
            taken.push((at.clone(), object.place_of(&at)));
            pointer::remove(&mut object.json, &at);
            // Without its volume, `""` would only say that none may be made.
            if at == "/spec/volumeName" && object.str_at("/spec/storageClassName") == Some("") {
                pointer::remove(&mut object.json, "/spec/storageClassName");
            }
        }
        for at in NOISE {
            if has(&object.json, at) {
                pointer::remove(&mut object.json, at);
            }
        }
    }
    if taken.is_empty() {
        return;
    }
    let name = |at: &str| {
        at.rsplit('/')
            .next()
            .map(|name| name.replace("clusterIPs", "clusterIP"))
            .unwrap_or_default()
    };
    let mut names: Vec<String> = taken.iter().map(|(at, _)| name(at)).collect();
    let mut seen = BTreeSet::new();
    names.retain(|name| seen.insert(name.clone()));
    let words = format!(
        "{}: fields of another cluster, left out ({})",
        names.join(", "),
        spots(taken.iter().map(|(_, place)| place))
    );
    draft.remark(words);
}

/// Whether a field holds more than nothing; a Service without an address (`None`) has none on
/// purpose.
fn says_something(value: &Value) -> bool {
    match value {
        Value::Null => false,
        Value::String(text) => !text.is_empty() && text != "None",
        Value::Array(items) => items.iter().any(says_something),
        Value::Object(fields) => fields.values().any(says_something),
        Value::Bool(_) | Value::Number(_) => true,
    }
}
