//! Creates the Secrets and ConfigMaps that containers refer to and that are in no file.
//!
//! The values of these stand-ins are invented for the test run. A [`SecretGenerator`] is a custom
//! resource, such as an ExternalSecret, from which an operator would create a Secret.

use super::{
    StandInDraft, certificates, format_places,
    references::WorkloadReference,
    secret_generators::SecretGenerator,
    typing_error_remark,
    typos::is_typo_of,
    values::{EntryMeaning, StandInAddress, guess_meaning, random_word},
    x509,
};
use crate::{ManifestSet, Object, ObjectIndex, ObjectKey, Place, object::json::map};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The content that containers expect of a missing Secret or ConfigMap.
#[derive(Default)]
struct RequestedObject {
    /// The locations of the references to it.
    places: Vec<Place>,
    /// The kind of value that each entry must hold.
    entries: BTreeMap<String, EntryMeaning>,
    /// The PEM texts of the certificates and keys that were made for it, by entry.
    pem_texts: BTreeMap<String, String>,
}

impl RequestedObject {
    /// Adds an entry that is read into this variable. If several variables read it, the first name
    /// that suggests more than a random word decides, as `REDIS_URL` does.
    fn add_entry(&mut self, entry: String, variable: &str) {
        let new_meaning = guess_meaning(&entry, variable);
        let current = self.entries.entry(entry).or_insert(new_meaning);
        if *current == EntryMeaning::Word {
            *current = new_meaning;
        }
    }

    /// Adjusts the entries to those that the operator would write.
    fn adjust_to_operator(&mut self, generator: &SecretGenerator) {
        self.entries.retain(|entry, _| generator.may_provide(entry));
        let no_variable = "";
        for entry in &generator.entries {
            self.entries.entry(entry.clone()).or_insert_with(|| guess_meaning(entry, no_variable));
        }
    }

    /// Whether an entry must hold the address of Redis, or a part of it.
    fn needs_address(&self) -> bool {
        self.entries
            .values()
            .any(|meaning| !matches!(meaning, EntryMeaning::File | EntryMeaning::Word))
    }
}

/// Creates each Secret and ConfigMap that is referred to and is in no file. An object that is in a
/// file is left alone, even if it lacks an entry.
pub(super) fn create_secrets_and_config_maps(draft: &mut StandInDraft<'_>) {
    let references = all_references(&draft.set);
    report_misspelled_entries(draft, &references);
    let missing = missing_objects(draft, references);
    if missing.is_empty() {
        return;
    }

    let generators = SecretGenerator::find_all(&draft.set);
    let mut pem_texts_by_object = certificates::generate(&draft.set);
    let mut address_by_namespace: BTreeMap<String, Option<StandInAddress>> = BTreeMap::new();
    for (key, mut requested) in missing {
        let Some(place) = requested.places.first().cloned() else { continue };
        requested.pem_texts = pem_texts_by_object.remove(&key).unwrap_or_default();
        for entry in requested.pem_texts.keys() {
            requested.entries.insert(entry.clone(), EntryMeaning::File);
        }

        // A misspelled name gets a remark and no stand-in, so that the pod fails as it would in
        // production. The intended object may be one that an operator creates, or one in a file.
        let generator = generators.get(&key);
        if let Some(generator) = generator {
            requested.adjust_to_operator(generator);
        } else if let Some(intended) = generators.keys().find(|other| is_similar_key(other, &key)) {
            draft.add_remark(typing_error_remark(&key.kind, &key.name, &intended.name, &place));
            continue;
        } else if draft.report_typing_error(&key.kind, &key.namespace, &key.name, &place) {
            continue;
        }

        let address = if requested.needs_address() {
            address_by_namespace
                .entry(key.namespace.clone())
                .or_insert_with(|| StandInAddress::find(&draft.set, &key.namespace))
                .as_ref()
        } else {
            None
        };
        create_object(draft, &key, &requested, generator, address);
    }
}

fn all_references(set: &ManifestSet) -> Vec<WorkloadReference> {
    let index = ObjectIndex::new(set);
    set.workloads()
        .flat_map(|workload| WorkloadReference::for_workload(&index, &workload))
        .collect()
}

/// Adds a remark for each entry that an existing object lacks, if it has one with a similar name.
fn report_misspelled_entries(draft: &mut StandInDraft<'_>, references: &[WorkloadReference]) {
    let mut reported = BTreeSet::new();
    for WorkloadReference { to, entry, place, .. } in references {
        let Some(entry) = entry else { continue };
        let Some(object) = draft.get(to) else { continue };
        if object.has_entry(entry) {
            continue;
        }

        let Some(intended) = similar_entry(object, entry) else { continue };
        if reported.insert((to, entry)) {
            let location = format_places([place]);
            draft.add_remark(format!(
                "{location} asks for {entry} of {} {}, which has none; it has {intended}: a \
                 typing error?",
                to.kind, to.name
            ));
        }
    }
}

/// Returns the object's first entry whose name differs from `entry` by a typing error.
fn similar_entry(object: &Object, entry: &str) -> Option<String> {
    ["/data", "/stringData", "/binaryData"]
        .into_iter()
        .flat_map(|field| map(&object.json, field).keys())
        .find(|name| is_typo_of(name, entry))
        .cloned()
}

/// Whether two keys differ only by a typing error in the name.
fn is_similar_key(left: &ObjectKey, right: &ObjectKey) -> bool {
    left.kind == right.kind
        && left.namespace == right.namespace
        && is_typo_of(&left.name, &right.name)
}

/// Groups the references to objects that are not in the set by object.
fn missing_objects(
    draft: &StandInDraft<'_>,
    references: Vec<WorkloadReference>,
) -> BTreeMap<ObjectKey, RequestedObject> {
    let mut missing: BTreeMap<ObjectKey, RequestedObject> = BTreeMap::new();
    for WorkloadReference { to, entry, variable, place } in references {
        // Kubernetes creates this ConfigMap in every namespace.
        let is_built_in = to.name == "kube-root-ca.crt";
        if is_built_in || to.name.is_empty() || draft.get(&to).is_some() {
            continue;
        }

        let requested = missing.entry(to).or_default();
        requested.places.push(place);
        if let Some(entry) = entry {
            requested.add_entry(entry, &variable);
        }
    }
    missing
}

/// Adds the stand-in for one Secret or ConfigMap, and a remark about it.
fn create_object(
    draft: &mut StandInDraft<'_>,
    key: &ObjectKey,
    requested: &RequestedObject,
    generator: Option<&SecretGenerator>,
    address: Option<&StandInAddress>,
) {
    let mut has_random_value = false;
    let mut data = Map::new();
    for (entry, meaning) in &requested.entries {
        let value = match (meaning, address) {
            (EntryMeaning::File, _) => requested.pem_texts.get(entry).cloned().unwrap_or_default(),
            // An entry for an address gets a random word too if no Redis has a Service.
            (EntryMeaning::Word, _) | (_, None) => random_word(key, entry),
            (_, Some(address)) => address.value(*meaning, &key.namespace),
        };
        has_random_value |= value == random_word(key, entry);
        data.insert(entry.clone(), encode_entry(key, value));
    }

    let values_note = if !requested.pem_texts.is_empty() {
        " with a generated certificate"
    } else if has_random_value {
        " with random values"
    } else if data.is_empty() {
        ", empty"
    } else {
        ""
    };
    let location = format_places(&requested.places);

    // Messages about the stand-in point to the operator's resource, or else to the first reference.
    let place =
        if let Some(generator) = generator {
            let resource = &draft.set.objects[generator.index];
            let resource_place = resource.place.clone();
            let generator_label = format!(
                "{} {} ({})",
                resource.kind(),
                resource.name(),
                format_places([&resource_place])
            );
            draft.add_invention(key, format!(
            "{key} is in no file ({location}), and nothing here carries out {generator_label}: \
             made for this run{values_note}"
        ));
            resource_place
        } else {
            draft.add_invention(
                key,
                format!("{key} is in no file ({location}): made for this run{values_note}"),
            );
            requested.places.first().cloned().unwrap_or_default()
        };

    let object = json!({
        "apiVersion": "v1",
        "kind": key.kind,
        "metadata": { "name": key.name, "namespace": key.namespace },
        "data": Value::Object(data),
    });
    draft.add_object(object, place);
}

/// Returns a value as it is written under `data`: in Base64 for a Secret.
fn encode_entry(key: &ObjectKey, value: String) -> Value {
    Value::String(if key.kind == "Secret" { STANDARD.encode(value) } else { value })
}

/// Replaces each invented value of a stand-in with the real value from the `other` version of the
/// manifests. For example, only the old version has the password's Secret in a file. With a random
/// password in the new version, the upgrade would seem to change it.
///
/// Returns the objects in which a value was replaced.
pub fn take_known_values(set: &mut ManifestSet, other: &ManifestSet) -> BTreeSet<ObjectKey> {
    let other = ObjectIndex::new(other);
    let stand_ins = set
        .objects
        .iter_mut()
        .filter(|object| object.is_invented() && matches!(object.kind(), "Secret" | "ConfigMap"));

    let mut changed = BTreeSet::new();
    for object in stand_ins {
        let key = object.key();
        let other_entries = other.get(&key).map_or_default(Object::entries);
        for (entry, (own_value, _)) in object.entries() {
            let Some((other_value, _)) = other_entries.get(&entry) else { continue };
            if is_invented(&key, &entry, &own_value) && !is_invented(&key, &entry, other_value) {
                object.json["data"][&entry] = encode_entry(&key, other_value.clone());
                changed.insert(key.clone());
            }
        }
    }
    changed
}

/// Whether a value is the random word for this entry, or a generated certificate or key.
fn is_invented(key: &ObjectKey, entry: &str, value: &str) -> bool {
    value == random_word(key, entry) || x509::is_generated(value)
}
