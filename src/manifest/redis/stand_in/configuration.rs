//! Makes the Secrets and ConfigMaps that containers ask for and no file holds.

use super::{
    Draft, certificates,
    makers::Maker,
    nearly::is_nearly,
    references::Reference,
    spots,
    values::{Address, Meaning, meaning, word},
    x509,
};
use crate::manifest::{Index, ManifestSet, Object, ObjectKey, Place, object::json::map};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// What is asked of an object.
#[derive(Default)]
struct Asked {
    places: Vec<Place>,
    /// Entry → what it means.
    entries: BTreeMap<String, Meaning>,
    /// Entry → a generated certificate or key.
    generated: BTreeMap<String, String>,
}

/// Makes each object that is asked for and in no file; one that is in a file and lacks an entry is
/// the team's own.
pub(super) fn complete(draft: &mut Draft<'_>) {
    let references: Vec<Reference> = {
        let index = Index::of(&draft.set);
        draft.set.workloads().flat_map(|workload| Reference::all_of(&index, &workload)).collect()
    };
    let mut missing: BTreeMap<ObjectKey, Asked> = BTreeMap::new();
    let mut doubted = BTreeSet::new();
    for reference in references {
        let Reference { to, entry, variable, place } = reference;
        if let Some(source) = draft.get(&to) {
            let slip = entry
                .filter(|entry| !source.has_entry(entry))
                .and_then(|entry| Some((nearly(draft, &to, &entry)?, entry)));
            if let Some((meant, entry)) = slip
                && doubted.insert((to.clone(), entry.clone()))
            {
                let at = spots([&place]);
                draft.remark(format!(
                    "{at} asks for {entry} of {} {}, which has none; it has {meant}: a typing \
                     error?",
                    to.kind, to.name
                ));
            }
            continue;
        }
        // Each namespace of a cluster has this one.
        if to.name == "kube-root-ca.crt" || to.name.is_empty() {
            continue;
        }
        let asked = missing.entry(to).or_default();
        asked.places.push(place);
        if let Some(entry) = entry {
            let meaning = meaning(&entry, &variable);
            let known = asked.entries.entry(entry).or_insert(meaning);
            if *known == Meaning::Word {
                *known = meaning;
            }
        }
    }
    if missing.is_empty() {
        return;
    }
    let makers = Maker::all_of(&draft.set);
    let mut generated = certificates::generate(&draft.set);
    let mut addresses: BTreeMap<String, Option<Address>> = BTreeMap::new();
    for (key, mut asked) in missing {
        let Some(place) = asked.places.first().cloned() else { continue };
        asked.generated = generated.remove(&key).unwrap_or_default();
        asked.entries.extend(asked.generated.keys().map(|entry| (entry.clone(), Meaning::File)));
        let maker = makers.get(&key);
        if let Some(maker) = maker {
            asked.entries.retain(|entry, _| maker.may_make(entry));
            for entry in &maker.entries {
                asked.entries.entry(entry.clone()).or_insert_with(|| meaning(entry, ""));
            }
        } else if is_slip_for_made(draft, &key, &makers, &place)
            || draft.is_typing_error(&key.kind, &key.namespace, &key.name, &place)
        {
            continue;
        }
        let needs_address =
            asked.entries.values().any(|meaning| !matches!(meaning, Meaning::File | Meaning::Word));
        let address = if needs_address {
            addresses
                .entry(key.namespace.clone())
                .or_insert_with(|| Address::of(&draft.set, &key.namespace))
                .as_ref()
        } else {
            None
        };
        make(draft, &key, &asked, maker, address);
    }
}

/// Gives each invented entry the value that the `other` version has for it, so that an upgrade
/// invents no change. Returns their objects.
pub(crate) fn take_known_values(set: &mut ManifestSet, other: &ManifestSet) -> BTreeSet<ObjectKey> {
    let (other, mut taken) = (Index::of(other), BTreeSet::new());
    for object in set.objects.iter_mut().filter(|object| {
        object.places.is_empty() && matches!(object.kind(), "Secret" | "ConfigMap")
    }) {
        let key = object.key();
        let known = other.get(&key).map(Object::entries).unwrap_or_default();
        for (entry, (own, _)) in object.entries() {
            let is_invented =
                |value: &str| value == word(&key, &entry) || x509::is_generated(value);
            if let Some((value, _)) =
                known.get(&entry).filter(|(value, _)| is_invented(&own) && !is_invented(value))
            {
                object.json["data"][&entry] =
                    if key.kind == "Secret" { STANDARD.encode(value) } else { value.clone() }
                        .into();
                taken.insert(key.clone());
            }
        }
    }
    taken
}

/// The entry of an object that was most likely meant.
fn nearly(draft: &Draft<'_>, of: &ObjectKey, entry: &str) -> Option<String> {
    let object = draft.get(of)?;
    let mut names = ["/data", "/stringData", "/binaryData"]
        .into_iter()
        .flat_map(|field| map(&object.json, field).keys());
    names.find(|name| is_nearly(name, entry)).cloned()
}

/// Whether the name is a slip for one that an operator would make.
fn is_slip_for_made(
    draft: &mut Draft<'_>,
    key: &ObjectKey,
    makers: &BTreeMap<ObjectKey, Maker>,
    place: &Place,
) -> bool {
    let same = |made: &&ObjectKey| {
        made.kind == key.kind && made.namespace == key.namespace && is_nearly(&made.name, &key.name)
    };
    let Some(meant) = makers.keys().find(same) else { return false };
    draft.remark(format!(
        "{} asks for {} {}, which is in no file; {} is: a typing error?",
        spots([place]),
        key.kind,
        key.name,
        meant.name
    ));
    true
}

fn make(
    draft: &mut Draft<'_>,
    key: &ObjectKey,
    asked: &Asked,
    maker: Option<&Maker>,
    address: Option<&Address>,
) {
    let mut random = false;
    let mut data = Map::new();
    for (entry, meaning) in &asked.entries {
        let value = match meaning {
            Meaning::File => asked.generated.get(entry).cloned().unwrap_or_default(),
            Meaning::Word => word(key, entry),
            _ => address.map_or_else(
                || word(key, entry),
                |address| address.value(*meaning, &key.namespace),
            ),
        };
        random |= value == word(key, entry);
        data.insert(
            entry.clone(),
            if key.kind == "Secret" { STANDARD.encode(value) } else { value }.into(),
        );
    }
    let values = match (random, data.is_empty()) {
        _ if !asked.generated.is_empty() => " with a generated certificate",
        (true, _) => " with random values",
        (false, true) => ", empty",
        (false, false) => "",
    };
    let at = spots(&asked.places);
    let (words, place) = match maker.map(|maker| &draft.set.objects[maker.index]) {
        Some(maker) => {
            let by = format!("{} {} ({})", maker.kind(), maker.name(), spots([&maker.place]));
            (
                format!(
                    "{key} is in no file ({at}), and nothing here carries out {by}: made for this \
                     run{values}"
                ),
                maker.place.clone(),
            )
        }
        None => (
            format!("{key} is in no file ({at}): made for this run{values}"),
            asked.places.first().cloned().unwrap_or_default(),
        ),
    };
    draft.remark(words);
    let metadata = json!({ "name": key.name, "namespace": key.namespace });
    draft.make(json!({ "apiVersion": "v1", "kind": key.kind, "metadata": metadata, "data": Value::Object(data) }), place);
}
