//! Reads, merges and checks the Helm values of a release.
//!
//! A document of values is kept as an [`Object`], so that each value has the line that sets it. A
//! single value is addressed by its JSON pointer, such as `/auth/password`.

use super::budget::AdviceBudget;
use crate::{
    ManifestSet, Object, Place,
    object::{files, json, pointer, tree::YamlError, yaml},
};
use redis_conformance_base::{
    products::mentions_redis,
    redact::names::{CREDENTIALS, mentions},
    root::BaseFolder,
    trust::Trust,
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The remedy for a release whose values cannot be worked out here.
pub(super) const RENDER_YOURSELF_ADVICE: &str =
    "render it with your deployment tool and test the output";

/// One source of values for a release.
#[derive(Clone, Debug)]
pub(super) enum ValuesSource {
    File(PathBuf),
    /// A file within the chart.
    InChart(PathBuf),
    /// Values that are written in another object, such as the declaration of the release.
    Inline(Object),
}

/// The JSON pointer to a value, and the new value.
pub type ValueChange = (String, Value);

/// Builds a document of values that has only these changes.
pub(super) fn document_from_changes(changes: &[ValueChange]) -> Value {
    let mut values = Value::Null;
    for (json_pointer, value) in changes {
        pointer::set(&mut values, json_pointer, value.clone());
    }
    values
}

/// Changes to the values that fix a finding, as proven by rendering the chart with them. It also
/// lists the risks of rolling them out, and the steps to take beforehand.
#[derive(Clone, Debug)]
pub struct ProvenValues {
    pub changes: Vec<ValueChange>,
    pub risks: Vec<String>,
    pub preparations: Vec<String>,
}

/// The state of the searches for values that fix the findings of one release. All these searches
/// share one time budget and these caches.
#[derive(Debug, Default)]
pub struct ValueSearches {
    pub budget: AdviceBudget,
    /// The result of the search for each finding. `None` if no values repair it.
    pub results: BTreeMap<String, Option<ProvenValues>>,
    /// The objects for each set of changes that was tried. `None` if it was not rendered.
    pub(super) rendered: BTreeMap<String, Option<ManifestSet>>,
    /// A second rendering without changes, which shows the fields that are random.
    pub(super) unchanged: Option<ManifestSet>,
}

/// One value in the syntax of `helm --set`.
#[derive(Clone, Debug)]
pub(super) struct SetValue {
    /// `key=value`.
    pub(super) text: String,
    /// Whether it is passed with `--set-string`, so that Helm reads no number or boolean from it.
    pub(super) is_string: bool,
    /// The line that sets it. `None` if it is in no file, as on the command line.
    pub(super) place: Option<Place>,
}

impl SetValue {
    /// Returns the key and the value.
    pub(super) fn key_and_value(&self) -> (&str, &str) {
        self.text.split_once('=').unwrap_or((&self.text, ""))
    }

    /// Reads the entry at `json_pointer`, which has a `name` and a `value`, as in Argo CD and
    /// helmfile.
    pub(super) fn from_entry(object: &Object, json_pointer: &str) -> Self {
        let entry = object.at(json_pointer).unwrap_or(&Value::Null);
        let written =
            entry["value"].as_str().map_or_else(|| entry["value"].to_string(), str::to_owned);

        // `--set` splits at commas, except in a list such as `{a,b}`. So `a,b` becomes `a\,b`.
        // Existing escapes are removed first, so that none is doubled.
        let is_list = written.starts_with('{');
        let value = if is_list { written } else { written.replace("\\,", ",").replace(',', "\\,") };

        Self {
            text: format!("{}={value}", json::text(entry, "/name")),
            is_string: entry["forceString"] == true,
            place: Some(object.place_of(&format!("{json_pointer}/value"))),
        }
    }

    /// Returns a document that has only this value. A list index is not interpreted: `hosts[0]=a`
    /// gives the key `hosts[0]`.
    pub(super) fn to_document(&self) -> Object {
        let (key, text) = self.key_and_value();
        let value = match serde_json::from_str::<Value>(text) {
            Ok(typed @ (Value::Bool(_) | Value::Number(_))) if !self.is_string => typed,
            _ => text.into(),
        };

        let mut json = Value::Null;
        pointer::set(&mut json, &key_to_pointer(key), value);
        Object::made(json, self.place.clone().unwrap_or_default())
    }
}

/// Reads the values in a field of an object, which is a map or a string with YAML. `None` if the
/// field is missing or null.
pub(super) fn inline(object: &Object, json_pointer: &str) -> Result<Option<ValuesSource>, String> {
    let place = object.place_of(json_pointer);
    let document = match object.at(json_pointer) {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::String(text)) => parse(text, &place)?,
        Some(json) => Object::written(json.clone(), places_below(object, json_pointer), place),
    };
    Ok(Some(ValuesSource::Inline(document)))
}

/// Returns the locations of the fields below `json_pointer`, by their JSON pointers relative to it.
fn places_below(object: &Object, json_pointer: &str) -> BTreeMap<String, Place> {
    let prefix = format!("{json_pointer}/");
    object
        .places
        .range(prefix.clone()..)
        .take_while(|(pointer, _)| pointer.starts_with(&prefix))
        .map(|(pointer, place)| (pointer[json_pointer.len()..].to_owned(), place.clone()))
        .collect()
}

/// Parses the first YAML document of a text, like [`documents`]. An empty text gives null.
pub(super) fn parse(text: &str, line_above: &Place) -> Result<Object, String> {
    let first = documents(text, line_above)?.into_iter().next();
    Ok(first.unwrap_or_else(|| Object::made(Value::Null, line_above.clone())))
}

/// Parses all YAML documents of a text that begins below `line_above`. That line is 0 if the text
/// is a whole file.
pub(super) fn documents(text: &str, line_above: &Place) -> Result<Vec<Object>, String> {
    let (mut documents, _) = yaml::read(text, &line_above.file)
        .map_err(|error| yaml_error_message(error, line_above))?;

    // A text that is embedded in another file has known lines there, but no known columns.
    if line_above.line > 0 {
        for document in &mut documents {
            for place in document.places.values_mut().chain([&mut document.place]) {
                place.line += line_above.line;
                place.column = 0;
            }
        }
    }
    Ok(documents)
}

fn yaml_error_message(error: YamlError, line_above: &Place) -> String {
    let place = Place { line: line_above.line + error.place.line, ..error.place };
    format!("{place}: {}", error.message)
}

/// Merges `upper` into `lower` as Helm does: maps are merged, and any other value is replaced.
pub(super) fn merge(lower: &mut Value, upper: &Value) {
    match (lower, upper) {
        (Value::Object(lower), Value::Object(upper)) => {
            for (key, value) in upper {
                merge(lower.entry(key).or_insert(Value::Null), value);
            }
        }
        (lower, _) => lower.clone_from(upper),
    }
}

/// Merges each document into `lower`. A document that is not a map, such as an empty one, is
/// skipped.
pub(super) fn merge_documents<'o>(
    lower: &mut Value,
    documents: impl IntoIterator<Item = &'o Object>,
) {
    for document in documents {
        if document.json.is_object() {
            merge(lower, &document.json);
        }
    }
}

/// Returns the JSON pointer for a key such as `auth.password`.
pub(super) fn key_to_pointer(key: &str) -> String {
    key.split('.').fold(String::new(), |json_pointer, field| pointer::join(&json_pointer, field))
}

/// Merges the documents of one file into one text, as Helm 4 does. Helm 3 would read only the first
/// document. `None` unless there are several documents and all are maps.
pub(super) fn merge_into_one_text(documents: &[Object]) -> Option<String> {
    if documents.len() <= 1 || !documents.iter().all(|document| document.json.is_object()) {
        return None;
    }

    let mut values = Value::Null;
    merge_documents(&mut values, documents);
    Some(values.to_string())
}

/// Reads the first YAML document of a file.
pub(super) fn read(file: &Path, root: &BaseFolder) -> Result<Object, String> {
    let text = files::read_text(file, root).map_err(|error| error.to_string())?;
    parse(&text, &Place { file: Arc::new(files::normalize_path(file)), line: 0, column: 0 })
}

/// Checks that the run may read a path that a file of the repository names, and returns the path.
pub(super) fn checked_path(path: PathBuf, trust: &Trust) -> Result<PathBuf, String> {
    if trust.admits_path(&path) { Ok(path) } else { Err(trust.refuse_path(&path)) }
}

/// Returns every value that is not a map, by its JSON pointer.
pub(super) fn leaves(json: &Value) -> BTreeMap<String, &Value> {
    let mut leaves = BTreeMap::new();
    let mut pending = vec![(String::new(), json)];
    while let Some((json_pointer, value)) = pending.pop() {
        if let Value::Object(fields) = value {
            pending.extend(
                fields.iter().map(|(key, field)| (pointer::join(&json_pointer, key), field)),
            );
        } else if !json_pointer.is_empty() {
            leaves.insert(json_pointer, value);
        }
    }
    leaves
}

/// Removes the values of each Redis that is turned off or runs outside the release.
///
/// At the top level, `redis: {host: …}` stays, because these may be the values of a subchart that
/// runs Redis. Further down, as in `app.redis.host`, it only says how a client reaches Redis, and
/// is removed too.
pub(super) fn remove_absent_redis(values: &mut Value) {
    let Value::Object(fields) = values else { return };
    fields.retain(|key, value| {
        let is_absent_redis = mentions_redis(key) && is_off_or_external(value);
        !is_absent_redis
    });
    for value in fields.values_mut() {
        remove_nested_absent_redis(value);
    }
}

fn remove_nested_absent_redis(values: &mut Value) {
    let Value::Object(fields) = values else { return };
    fields.retain(|key, value| {
        let is_absent = is_off_or_external(value) || is_client_setting(key, value);
        !(mentions_redis(key) && is_absent)
    });
    for value in fields.values_mut() {
        remove_nested_absent_redis(value);
    }
}

fn is_off_or_external(redis: &Value) -> bool {
    let has_switch_off =
        ["enabled", "deploy", "install", "create"].iter().any(|switch| redis[switch] == false);
    // With `enabled: false` and `deploy: true`, the chart may still run a Redis.
    let is_deployed = ["deploy", "install", "create"].iter().any(|switch| redis[switch] == true);
    (has_switch_off && !is_deployed) || redis["type"] == "external"
}

/// Whether a value only says how to reach a Redis: it is a credential or an address.
fn is_client_setting(key: &str, redis: &Value) -> bool {
    let has_host = !json::text(redis, "/host").is_empty();
    let is_address = has_host && redis["deploy"] != true && redis["image"].is_null();
    is_address || mentions(key, CREDENTIALS)
}

/// Refuses values that Helm would take for plain text although they stand for something else: an
/// encrypted value, or a switch that is an unsubstituted variable.
///
/// `is_switch` says whether the value at a JSON pointer is a boolean in the chart's defaults.
pub(super) fn refuse_unresolved_values(
    values: &Object,
    is_switch: impl Fn(&str) -> bool,
) -> Result<(), String> {
    for (json_pointer, value) in leaves(&values.json) {
        let Some(text) = value.as_str() else { continue };
        let key = pointer::dotted(&values.json, &json_pointer);
        let place = values.place_of(&json_pointer);

        // This is how SOPS writes an encrypted value.
        if text.starts_with("ENC[") {
            return Err(format!(
                "the value {key} at {place} is encrypted; decrypt a copy and test that"
            ));
        }
        // A template would take `enabled: ${WITH_REDIS}` for true, whatever the variable is.
        if text.starts_with("${")
            && (key.to_lowercase().ends_with("enabled") || is_switch(&json_pointer))
        {
            return Err(format!(
                "the value {key} at {place} is a variable with no known value; supply its source \
                 by --with FILE, or substitute it in a copy"
            ));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn later_documents_override_values_and_lists_and_add_to_maps() {
        let text = "a: {b: 1, c: [1, 2], d: 1}\ne: 1\n---\n---\na: {c: [3], d: null}\ne: {f: {}}\n";
        let all = merge_into_one_text(&documents(text, &Place::default()).unwrap()).unwrap();
        assert_eq!(
            all.parse::<Value>().unwrap(),
            serde_json::json!({"a": {"b": 1, "c": [3], "d": null}, "e": {"f": {}}})
        );
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn each_key_of_a_set_argument_is_one_leaf(pairs in prop::collection::vec(("[a-z]{1,3}(\\.[a-z]{1,3}){0,2}", "[a-z=]{0,4}"), 1..4)) {
            let argument: Vec<String> = pairs.iter().map(|(key, value)| format!("{key}=x{value}")).collect();
            for (set, (key, value)) in SetValue::parse_argument(&argument.join(",")).iter().zip(&pairs) {
                let json = set.to_document().json;
                let found: Vec<_> = leaves(&json).into_iter().map(|(at, value)| (pointer::dotted(&json, &at), value.clone())).collect();
                prop_assert_eq!(found, [(key.clone(), Value::from(format!("x{value}")))]);
            }
        }

        #[test]
        fn values_in_a_block_keep_the_lines_of_their_file(above in 0..9usize, keys in 1..6usize) {
            let block: String = (0..keys).flat_map(|key| ["  k".into(), key.to_string(), ": 1\n".into()]).collect();
            let text = format!("{}values: |\n{block}", "# note\n".repeat(above));
            let Ok(Some(ValuesSource::Inline(values))) = inline(&yaml::documents(&text, &Arc::default())[0], "/values") else { panic!("{text}") };
            prop_assert_eq!(values.place_of(&format!("/k{}", keys - 1)).line, (above + 1 + keys) as u64);
        }
    }
}
