//! Supplies "stand-ins": made-up values for the keys that a Helm chart requires and no file sets.
//!
//! Helm refuses to render such a chart without them. The result is accepted only if no stand-in can
//! decide what a Redis does. [`search`] finds the stand-ins, and [`influence`] checks their effect.
//! Most stand-ins are "markers": distinctive texts that can be found again in the rendered objects.

mod actions;
mod influence;
mod search;

use super::{
    chart::Chart,
    values::{self, ValueChange},
};
use crate::{
    ManifestSet, Object, Roles,
    object::{json, pointer},
    redis::redis_content::is_password,
    render::secrets::STAND_IN_PASSWORD,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use influence::ServerInputs;
pub(super) use search::StandInSearch;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The prefix of each marker, except for those that replace a password.
pub(crate) const STAND_IN_PREFIX: &str = "stand-in-";

/// A made-up value for one key of a chart.
#[derive(Debug)]
pub(super) struct ValueStandIn {
    /// The JSON pointer to the value.
    pointer: String,
    value: Value,
    /// Whether the value is a marker: a text that can be found again in the rendered objects.
    is_marker: bool,
    /// Whether every deployment must set this value. Otherwise setting it is only one of several
    /// ways to pass a check of the chart.
    is_required: bool,
}

impl ValueStandIn {
    fn key(&self) -> String {
        pointer::dotted(&Value::Null, &self.pointer)
    }

    /// Whether this stands in for a password. Any password does for a test, and the rules that
    /// check manifests recognise the made-up one.
    fn is_password(&self) -> bool {
        self.is_marker && is_password_at(&self.pointer)
    }

    fn appears_in(&self, text: &str) -> bool {
        self.is_marker && self.value.as_str().is_some_and(|marker| text.contains(marker))
    }
}

/// The stand-ins of one release, by their JSON pointers.
#[derive(Debug, Default)]
pub(super) struct ValueStandIns(BTreeMap<String, ValueStandIn>);

impl ValueStandIns {
    /// Adds a stand-in, which replaces an earlier one for the same value.
    pub(super) fn put(&mut self, stand_in: ValueStandIn) {
        self.0.insert(stand_in.pointer.clone(), stand_in);
    }

    /// Adds a stand-in for each password that is empty in the chart's merged values.
    pub(super) fn put_passwords(&mut self, merged_values: &Value) {
        for (json_pointer, value) in values::leaves(merged_values) {
            if is_password_at(&json_pointer) && value == "" {
                let value = STAND_IN_PASSWORD.into();
                self.put(ValueStandIn {
                    pointer: json_pointer,
                    value,
                    is_marker: true,
                    is_required: true,
                });
            }
        }
    }

    /// Returns their keys in the syntax of `--set`, such as `auth.password`.
    pub(super) fn keys(&self) -> Vec<String> {
        self.0.values().map(ValueStandIn::key).collect()
    }

    /// Returns the JSON pointer and the value of each stand-in, to be set in the chart's values.
    pub(super) fn changes(&self) -> Vec<ValueChange> {
        self.0.values().map(|stand_in| (stand_in.pointer.clone(), stand_in.value.clone())).collect()
    }

    /// Returns the key of a stand-in that may decide what a Redis among the rendered objects does,
    /// or that may be the reason why there is no Redis. `None` if all stand-ins are harmless.
    pub(super) fn key_that_affects_redis(
        &self,
        mut rendered: ManifestSet,
        chart: &Chart,
    ) -> Option<String> {
        let suspects = self.without_plain_passwords(&rendered);
        let first_suspect = suspects.first()?;

        rendered.finalize();
        let mut roles = Roles::of(&rendered);
        // Without any server, a stand-in may be what has switched Redis off.
        if roles.servers().next().is_none() {
            return Some(first_suspect.key());
        }

        // `collect` looks at all objects that the roles need. Only those of the servers matter
        // here.
        roles.clients.clear();
        roles.exporters.clear();
        let inputs = ServerInputs::collect(&rendered, &roles, chart);
        suspects.into_iter().find(|stand_in| inputs.depend_on(stand_in)).map(ValueStandIn::key)
    }

    /// Returns the stand-ins except those that are only used as passwords.
    ///
    /// A value with the name of a password may hold none. If the chart writes it into
    /// `secretKeyRef.key`, it names an entry of a Secret. Such a stand-in is returned too.
    fn without_plain_passwords(&self, rendered: &ManifestSet) -> Vec<&ValueStandIn> {
        let all_texts = rendered.objects.iter().flat_map(texts_by_pointer);
        let keys: Vec<&str> = all_texts
            .filter(|(json_pointer, _)| json_pointer.ends_with("/key"))
            .map(|(_, text)| text)
            .collect();

        let is_used_as_key =
            |stand_in: &ValueStandIn| keys.iter().any(|key| stand_in.appears_in(key));
        self.0
            .values()
            .filter(|stand_in| !stand_in.is_password() || is_used_as_key(stand_in))
            .collect()
    }

    /// Replaces each marker in the objects with a variable such as `${values.auth.user}`, so that
    /// no rule takes it for a real value. Passwords, names and labels stay as they are.
    pub(super) fn replace_markers_with_variables(&self, objects: &mut [Object]) {
        if self.0.is_empty() {
            return;
        }

        for object in objects {
            let mut changed = BTreeSet::new();
            for (json_pointer, text) in self.rewritten_fields(object) {
                pointer::set(&mut object.json, &json_pointer, text.into());
                changed.insert(json_pointer);
            }
            repair_refused_fields(object, &changed);
        }
    }

    /// Returns the JSON pointer and the new text of each field that has a marker.
    fn rewritten_fields(&self, object: &Object) -> Vec<(String, String)> {
        let mut fields = Vec::new();
        for (json_pointer, written) in texts_by_pointer(object) {
            let is_encoded = object.kind() == "Secret" && json_pointer.starts_with("/data/");
            let decoded = if is_encoded { decode_base64(written) } else { None };
            let text = decoded.unwrap_or_else(|| written.to_owned());
            if !self.0.values().any(|stand_in| stand_in.appears_in(&text)) {
                continue;
            }

            let text = if is_name_or_label(&json_pointer) {
                text
            } else {
                self.markers_to_variables(text)
            };
            fields.push((json_pointer, if is_encoded { STANDARD.encode(text) } else { text }));
        }
        fields
    }

    fn markers_to_variables(&self, mut text: String) -> String {
        for stand_in in self.0.values() {
            if stand_in.is_marker && !stand_in.is_password() {
                let variable = format!("${{values.{}}}", stand_in.key());
                text = text.replace(json::text(&stand_in.value, ""), &variable);
            }
        }
        text
    }
}

/// Keeps the API server from refusing an object because of a stand-in in one of the `changed`
/// fields, such as `port: ${values.port}`.
///
/// Most refused fields take a number, so each is first set to 1. Those that are still refused have
/// a default, and are removed.
fn repair_refused_fields(object: &mut Object, changed: &BTreeSet<String>) {
    if changed.is_empty() {
        return;
    }

    for json_pointer in refused_among(object, changed) {
        pointer::set(&mut object.json, &json_pointer, 1.into());
    }
    // Backwards, because removing an item of a list moves the later ones.
    for json_pointer in refused_among(object, changed).iter().rev() {
        pointer::remove(&mut object.json, json_pointer);
    }
}

/// Returns those of the JSON `pointers` whose fields the API server would refuse.
fn refused_among(object: &Object, pointers: &BTreeSet<String>) -> BTreeSet<String> {
    let refused = object.refusals().into_iter().map(|refusal| refusal.pointer);
    refused.filter(|json_pointer| pointers.contains(json_pointer)).collect()
}

fn decode_base64(text: &str) -> Option<String> {
    String::from_utf8(json::bytes(&text.into())?).ok()
}

/// Whether the value at a JSON pointer has the name of a password.
fn is_password_at(json_pointer: &str) -> bool {
    // `passwordKey` names an entry of a Secret, and holds no password.
    is_password(last_key(json_pointer)) && !json_pointer.to_lowercase().ends_with("key")
}

fn last_key(json_pointer: &str) -> &str {
    json_pointer.rsplit('/').next().unwrap_or_default()
}

/// Turns a JSON pointer into the values of a subchart into one into the values of the top chart.
/// `prefix` is where the subchart has its values. Global values are the same for all charts.
fn in_top_chart(prefix: &str, json_pointer: &str) -> String {
    if json_pointer.starts_with("/global/") {
        json_pointer.to_owned()
    } else {
        format!("{prefix}{json_pointer}")
    }
}

/// Whether a field only names or labels something.
fn is_name_or_label(json_pointer: &str) -> bool {
    let json_pointer = json_pointer.to_lowercase();
    if json_pointer.starts_with("/data/") || json_pointer.starts_with("/stringdata/") {
        return false;
    }
    json_pointer.contains("/metadata/")
        || json_pointer.contains("selector")
        || json_pointer.ends_with("name")
}

/// Returns the JSON pointer and the text of each string in an object.
fn texts_by_pointer(object: &Object) -> Vec<(String, &str)> {
    let mut texts = Vec::new();
    let mut pending = vec![(String::new(), &object.json)];
    while let Some((json_pointer, value)) = pending.pop() {
        for (key, field) in json::map(value, "") {
            pending.push((pointer::join(&json_pointer, key), field));
        }
        for (index, item) in json::list(value, "").iter().enumerate() {
            pending.push((pointer::item(&json_pointer, index), item));
        }
        if let Some(text) = value.as_str() {
            texts.push((json_pointer, text));
        }
    }
    texts
}
