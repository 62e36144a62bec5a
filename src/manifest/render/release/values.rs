//! The values of a release, each with the line that sets it.

use super::budget::Budget;
use crate::{
    base::{
        products::mentions_redis,
        redact::names::{CREDENTIALS, mentions},
        root::Root,
        trust::Trust,
    },
    manifest::{
        ManifestSet, Object, Place,
        object::{files, json, pointer, tree::YamlError, yaml},
    },
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The remedy for a release whose values cannot be worked out here.
pub(super) const RENDER_IT: &str = "render it with your deployment tool and test the output";

#[derive(Clone, Debug)]
pub(super) enum Values {
    File(PathBuf),
    /// A file within the chart.
    OfChart(PathBuf),
    Inline(Object),
}

/// A new value with its pointer.
pub(crate) type Change = (String, Value);

/// The changes as a document of values.
pub(super) fn overlay(changes: &[Change]) -> Value {
    let mut values = Value::Null;
    for (at, value) in changes {
        pointer::set(&mut values, at, value.clone());
    }
    values
}

/// Values with which a chart renders a repair, and what their rollout needs.
#[derive(Clone, Debug)]
pub(crate) struct Proven {
    pub(crate) changes: Vec<Change>,
    pub(crate) risks: Vec<String>,
    pub(crate) preparations: Vec<String>,
}

/// What the searches for values of one release share.
#[derive(Debug, Default)]
pub(crate) struct Searches {
    pub(crate) budget: Budget,
    /// The result for each finding.
    pub(crate) found: BTreeMap<String, Option<Proven>>,
    /// The objects for each overlay.
    pub(super) rendered: BTreeMap<String, Option<ManifestSet>>,
    /// A second rendering without changes, which shows what is random.
    pub(super) unchanged: Option<ManifestSet>,
}

/// One value in the syntax of `helm --set`.
#[derive(Clone, Debug)]
pub(super) struct Set {
    /// `key=value`.
    pub(super) text: String,
    pub(super) is_string: bool,
    /// `None` on the command line.
    pub(super) place: Option<Place>,
}

impl Set {
    /// Its key and its value.
    pub(super) fn pair(&self) -> (&str, &str) {
        self.text.split_once('=').unwrap_or((&self.text, ""))
    }

    /// From an entry with `name` and `value`.
    pub(super) fn of_entry(object: &Object, at: &str) -> Self {
        let entry = object.at(at).unwrap_or(&Value::Null);
        let value =
            entry["value"].as_str().map_or_else(|| entry["value"].to_string(), str::to_owned);
        let value = if value.starts_with('{') {
            value
        } else {
            value.replace("\\,", ",").replace(',', "\\,")
        };
        let (text, place) = (
            format!("{}={value}", json::text(entry, "/name")),
            object.place_of(&format!("{at}/value")),
        );
        Self { text, is_string: entry["forceString"] == true, place: Some(place) }
    }

    /// The same as a document. List indices stay part of their key.
    pub(super) fn document(&self) -> Object {
        let (key, text) = self.pair();
        let typed = serde_json::from_str::<Value>(text)
            .ok()
            .filter(|value| !self.is_string && (value.is_boolean() || value.is_number()));
        let mut json = Value::Null;
        pointer::set(&mut json, &pointer_of(key), typed.unwrap_or(text.into()));
        Object::made(json, self.place.clone().unwrap_or_default())
    }
}

/// The values at a field of an object: a map, or YAML in a string.
pub(super) fn inline(object: &Object, at: &str) -> Result<Option<Values>, String> {
    let place = object.place_of(at);
    Ok(Some(Values::Inline(match object.at(at) {
        None | Some(Value::Null) => return Ok(None),
        Some(Value::String(text)) => parse(text, &place)?,
        Some(json) => {
            let below = format!("{at}/");
            let places = object
                .places
                .range(below.clone()..)
                .take_while(|(pointer, _)| pointer.starts_with(&below));
            let places = places
                .map(|(pointer, place)| (pointer[at.len()..].to_owned(), place.clone()))
                .collect();
            Object { json: json.clone(), places, place }
        }
    })))
}

/// The first document of a text that begins below the line of `above`.
pub(super) fn parse(text: &str, above: &Place) -> Result<Object, String> {
    Ok(documents(text, above)?
        .into_iter()
        .next()
        .unwrap_or_else(|| Object::made(Value::Null, above.clone())))
}

/// All of its documents.
pub(super) fn documents(text: &str, above: &Place) -> Result<Vec<Object>, String> {
    let not_yaml = |error: YamlError| {
        format!("{}: {}", Place { line: above.line + error.place.line, ..error.place }, error.words)
    };
    let (mut documents, _) = yaml::read(text, &above.file).map_err(not_yaml)?;
    for place in documents
        .iter_mut()
        .flat_map(|object| object.places.values_mut().chain([&mut object.place]))
        .filter(|_| above.line > 0)
    {
        (place.line, place.column) = (place.line + above.line, 0);
    }
    Ok(documents)
}

/// Lays values over others, as Helm does.
pub(super) fn merge(lower: &mut Value, upper: &Value) {
    match (lower, upper) {
        (Value::Object(lower), Value::Object(upper)) => {
            upper
                .iter()
                .for_each(|(key, value)| merge(lower.entry(key).or_insert(Value::Null), value));
        }
        (lower, _) => lower.clone_from(upper),
    }
}

/// The same with each document that is not empty.
pub(super) fn lay_over<'o>(lower: &mut Value, documents: impl IntoIterator<Item = &'o Object>) {
    documents
        .into_iter()
        .filter(|document| document.json.is_object())
        .for_each(|document| merge(lower, &document.json));
}

/// The pointer for a key such as `auth.password`.
pub(super) fn pointer_of(key: &str) -> String {
    key.split('.').fold(String::new(), |at, key| pointer::join(&at, key))
}

/// Several documents as one, merged as Helm 4 does it. Helm 3 would read only the first.
pub(super) fn merged(documents: &[Object]) -> Option<String> {
    (documents.len() > 1 && documents.iter().all(|document| document.json.is_object())).then(|| {
        let mut all = Value::Null;
        documents.iter().for_each(|document| merge(&mut all, &document.json));
        all.to_string()
    })
}

pub(super) fn read(file: &Path, root: &Root) -> Result<Object, String> {
    let text = files::read_text(file, root).map_err(|error| error.to_string())?;
    parse(&text, &Place { file: Arc::new(files::normal(file)), line: 0, column: 0 })
}

/// A path that a file of the repository names.
pub(super) fn admitted(path: PathBuf, trust: &Trust) -> Result<PathBuf, String> {
    if trust.admits_path(&path) { Ok(path) } else { Err(trust.refuse_path(&path)) }
}

/// Every value that is no map, by its pointer.
pub(super) fn leaves(json: &Value) -> BTreeMap<String, &Value> {
    let (mut open, mut leaves) = (vec![(String::new(), json)], BTreeMap::new());
    while let Some((at, value)) = open.pop() {
        match value {
            Value::Object(fields) => {
                open.extend(fields.iter().map(|(key, value)| (pointer::join(&at, key), value)));
            }
            value => leaves.extend((!at.is_empty()).then_some((at, value))),
        }
    }
    leaves
}

/// Takes out the values of each Redis that is turned off, or that runs elsewhere.
pub(super) fn without_absent_redis(values: &mut Value, is_top: bool) {
    let is_absent = |key: &str, redis: &Value| {
        let is_off =
            ["enabled", "deploy", "install", "create"].iter().any(|switch| redis[switch] == false)
                && ["deploy", "install", "create"].iter().all(|switch| redis[switch] != true);
        // At the top, a host may be that of a subchart.
        let is_address = !is_top
            && !json::text(redis, "/host").is_empty()
            && redis["deploy"] != true
            && redis["image"].is_null();
        let is_login = !is_top && mentions(key, CREDENTIALS);
        mentions_redis(key) && (is_off || is_login || is_address || redis["type"] == "external")
    };
    if let Value::Object(fields) = values {
        fields.retain(|key, value| !is_absent(key, value));
        fields.values_mut().for_each(|value| without_absent_redis(value, false));
    }
}

/// Refuses values that Helm would take for text although they stand for something else.
pub(super) fn check(values: &Object, is_switch: impl Fn(&str) -> bool) -> Result<(), String> {
    for (at, text) in
        leaves(&values.json).into_iter().filter_map(|(at, value)| Some((at, value.as_str()?)))
    {
        let (key, place) = (pointer::dotted(&values.json, &at), values.place_of(&at));
        if text.starts_with("ENC[") {
            return Err(format!(
                "the value {key} at {place} is encrypted; decrypt a copy and test that"
            ));
        } else if text.starts_with("${")
            && (key.to_lowercase().ends_with("enabled") || is_switch(&at))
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
        let all = merged(&documents(text, &Place::default()).unwrap()).unwrap();
        assert_eq!(
            all.parse::<Value>().unwrap(),
            serde_json::json!({"a": {"b": 1, "c": [3], "d": null}, "e": {"f": {}}})
        );
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn each_key_of_a_set_argument_is_one_leaf(pairs in prop::collection::vec(("[a-z]{1,3}(\\.[a-z]{1,3}){0,2}", "[a-z=]{0,4}"), 1..4)) {
            let argument: Vec<String> = pairs.iter().map(|(key, value)| format!("{key}=x{value}")).collect();
            for (set, (key, value)) in Set::of_argument(&argument.join(",")).iter().zip(&pairs) {
                let json = set.document().json;
                let found: Vec<_> = leaves(&json).into_iter().map(|(at, value)| (pointer::dotted(&json, &at), value.clone())).collect();
                prop_assert_eq!(found, [(key.clone(), Value::from(format!("x{value}")))]);
            }
        }

        #[test]
        fn values_in_a_block_keep_the_lines_of_their_file(above in 0..9usize, keys in 1..6usize) {
            let block: String = (0..keys).flat_map(|key| ["  k".into(), key.to_string(), ": 1\n".into()]).collect();
            let text = format!("{}values: |\n{block}", "# note\n".repeat(above));
            let Ok(Some(Values::Inline(values))) = inline(&yaml::documents(&text, &Arc::default())[0], "/values") else { panic!("{text}") };
            prop_assert_eq!(values.place_of(&format!("/k{}", keys - 1)).line, (above + 1 + keys) as u64);
        }
    }
}
