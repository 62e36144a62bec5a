//! Chooses stand-in values for the Compose variables that a checkout does not set, and records
//! where they are used.
//!
//! A stand-in lets the deployment start, as `6379` does for `${PORT}`. It never decides which data
//! a Redis keeps.

use super::{
    Project,
    addresses::HOST_GATEWAY,
    canonical::entries_mut,
    merge::merge,
    value_origins::ValueOrigins,
    variables::{ComposeVariables, Interpolated, interpolate, lookup, strings_mut},
};
use crate::{
    object::{
        guard::{Cost, Guard},
        json::{list, map, text},
        pointer,
    },
    redis::redis_content::{is_password, is_redis_service},
    render::secrets::STAND_IN_PASSWORD,
};
use redis_conformance_base::products::mentions_redis;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, HashSet};

/// Redis options that do not affect the result of any disruption that is tested, each with Redis'
/// own default.
const HARMLESS_OPTIONS: [(&str, &str); 9] = [
    ("port", "6379"),
    ("bind", "0.0.0.0"),
    ("loglevel", "notice"),
    ("databases", "16"),
    ("timeout", "0"),
    ("tcp-keepalive", "300"),
    ("maxclients", "10000"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
];

/// The key under which a service or a document records its uses of unset variables, by field.
/// The records are part of the JSON, so they follow the service through `extends` and merging.
///
/// Each record is an array with the three positions below. For `command: redis-server --port
/// ${PORT}`, it begins with `"PORT"` and `"redis-server --port "`.
pub(super) const USAGES_KEY: &str = "!unset";
/// The name of the variable.
const RECORD_NAME: usize = 0;
/// The text before the variable.
const RECORD_BEFORE: usize = 1;
/// The whole string after interpolation, such as `redis://:6379` for `redis://${HOST}:6379`. It is
/// only there if the variable got no stand-in, and so left a gap in the string.
const RECORD_INCOMPLETE_VALUE: usize = 2;

/// A record keeps at most this many bytes of the text before a variable.
const MAX_BYTES_BEFORE: usize = 64;

/// One use of an unset variable in a service.
pub(super) struct VariableUsage {
    pub(super) service: String,
    /// The field of the service, such as `command`.
    pub(super) field: String,
    /// The text of the field before the variable.
    pub(super) text_before: String,
}

impl VariableUsage {
    /// Returns the Redis option that gets the variable as its value: `port` for `--port ${PORT}`.
    pub(super) fn option(&self) -> Option<&str> {
        if !["command", "entrypoint"].contains(&self.field.as_str()) {
            return None;
        }
        let previous_word =
            self.text_before.trim_end_matches(['"', '\'']).split_whitespace().next_back()?;
        previous_word.strip_prefix("--")
    }

    /// Whether the variable decides a setting that no stand-in may choose, such as `appendonly`.
    pub(super) fn decides_setting(&self) -> bool {
        self.option()
            .is_some_and(|option| !is_password(option) && harmless_default(option).is_none())
    }

    /// Whether the variable is the address that a server announces as its own.
    fn is_announced(&self) -> bool {
        self.option().is_some_and(|option| option.ends_with("-announce-ip"))
    }

    /// Returns a value that fits this use of the variable `name`, if one can be guessed.
    fn guess_value(&self, name: &str) -> Option<&'static str> {
        if let Some(option) = self.option() {
            return harmless_default(option);
        }

        // This is the part of the variable's word that precedes it: `redis:` for `redis:${TAG}`.
        let start_of_word = self.text_before.rsplit(' ').next().unwrap_or_default();
        let name = name.to_lowercase();
        match self.field.as_str() {
            // The variable is the image's tag, so choose Redis 7.
            "image" if start_of_word.ends_with(':') => Some("7"),
            "image" if name.contains("registry") => Some("docker.io"),
            "ports" | "expose" if name.contains("port") => Some("6379"),
            // Any other variable in `ports` is taken for the host's address: `${BIND}:6379:6379`.
            "ports" => Some("127.0.0.1"),
            // The variable begins the source of a mount: `${DATA_DIR}:/data`.
            "volumes" if start_of_word.is_empty() => Some("./stand-in"),
            "container_name" | "hostname" => Some("stand-in"),
            _ if name.ends_with("port") => Some("6379"),
            _ => None,
        }
    }
}

/// Returns Redis' default for an option, or `None` if the option is not harmless.
fn harmless_default(option: &str) -> Option<&'static str> {
    HARMLESS_OPTIONS.iter().find(|(name, _)| *name == option).map(|(_, default)| *default)
}

impl Project {
    /// Returns the unset variables whose stand-in is the address of the host.
    pub(super) fn announced_variables(&self) -> Vec<&String> {
        self.unset_variables
            .iter()
            .filter(|(_, usages)| usages.iter().any(VariableUsage::is_announced))
            .map(|(name, _)| name)
            .collect()
    }
}

/// Chooses the value for an unset variable. `example` is its value in a sample of the env file,
/// such as `.env.example`.
pub(super) fn stand_in(name: &str, usages: &[VariableUsage], example: Option<&String>) -> String {
    if is_password(name) || usages.iter().filter_map(VariableUsage::option).any(is_password) {
        return STAND_IN_PASSWORD.into();
    }
    if let Some(value) = example.filter(|value| !value.is_empty()) {
        return value.clone();
    }
    if usages.iter().any(VariableUsage::is_announced) {
        return HOST_GATEWAY.to_string();
    }
    usages.iter().find_map(|usage| usage.guess_value(name)).unwrap_or_default().to_owned()
}

/// Interpolates the variables in Compose documents, and records the unset ones under
/// [`USAGES_KEY`].
///
/// Its methods return no error when a size limit is exceeded. `guard`, which holds the size budget,
/// remembers that, and the caller must check it.
pub(super) struct VariableFiller<'f> {
    /// The sets of variables, in order of precedence. The first that has a variable gives its
    /// value.
    pub(super) variables: [&'f ComposeVariables; 2],
    pub(super) stand_ins: &'f ComposeVariables,
    pub(super) origins: &'f ValueOrigins,
    pub(super) guard: &'f Guard,
}

impl VariableFiller<'_> {
    pub(super) fn fill(&self, document: &mut Value) {
        self.fill_fields(document);
        for (_, service) in entries_mut(document, "services") {
            self.fill_fields(service);
        }
    }

    /// Interpolates the fields of `owner`, which is a document or a service.
    fn fill_fields(&self, owner: &mut Value) {
        let Some(fields) = owner.as_object_mut() else { return };

        let mut records_by_field = Map::new();
        for (field, value) in &mut *fields {
            // `fill` handles each service separately. A field `x-…` is an extension, which has no
            // effect by itself.
            if field != "services" && !field.starts_with("x-") {
                let records = self.fill_field(field, value);
                records_by_field.insert(field.clone(), Value::Array(records));
            }
        }
        fields.insert(USAGES_KEY.into(), Value::Object(records_by_field));
    }

    /// Interpolates every string of a field. Returns a record for each use of an unset variable.
    fn fill_field(&self, field: &str, value: &mut Value) -> Vec<Value> {
        let mut records = Vec::new();
        let mut previous = String::new();
        strings_mut(field, value, &mut |name, string| {
            let filled = self.fill_string(field, string, &previous, &mut records);
            // The run itself shows such a number as that of the replicas.
            let is_count = ["deploy", "scale"].contains(&field);
            self.origins.record_text(if is_count { "" } else { name }, &filled);
            if ["command", "entrypoint"].contains(&field) {
                self.origins.record_arguments(name, &filled);
            }
            *string = filled.text;
            previous.clone_from(string);
        });
        records
    }

    /// Returns `template` interpolated, and adds its unset variables to `records`. `previous` is
    /// the string before it in the same field.
    fn fill_string(
        &self,
        field: &str,
        template: &str,
        previous: &str,
        records: &mut Vec<Value>,
    ) -> Interpolated {
        let first_new = records.len();
        let mut on_unset = |name: &str, before: &str| {
            records.push(json!([name, text_before_variable(field, before, previous)]));
            self.stand_ins.get(name).cloned().unwrap_or_default()
        };
        let filled =
            interpolate(template, &self.variables, &mut on_unset, self.guard).unwrap_or_default();

        // If a variable got no stand-in, the string has a gap. Append the string to that variable's
        // record, at `RECORD_INCOMPLETE_VALUE`. One such record per string is enough.
        let incomplete = records[first_new..].iter_mut().find(|record| self.lacks_stand_in(record));
        if let Some(Value::Array(record)) = incomplete {
            record.push(filled.text.as_str().into());
        }
        filled
    }

    fn lacks_stand_in(&self, record: &Value) -> bool {
        record[RECORD_NAME].as_str().is_some_and(|name| !self.stand_ins.contains_key(name))
    }

    /// Gives values to the `environment` entries, configs and secrets that only name a variable,
    /// such as `environment: [REDIS_PASSWORD]`. The fields must be in their long forms.
    pub(super) fn inherit_named_variables(&self, document: &mut Value) {
        for (_, service) in entries_mut(document, "services") {
            if service["environment"].is_object() {
                self.inherit_environment(service);
            }
        }

        for kind in ["configs", "secrets"] {
            for (name, entry) in entries_mut(document, kind) {
                if entry["environment"].is_string() {
                    entry["content"] = json!(self.value_for(name, text(entry, "/environment")));
                }
            }
        }
    }

    /// Fills in the entries of a service's `environment` that have no value. Of the unset ones,
    /// only passwords get a stand-in.
    fn inherit_environment(&self, service: &mut Value) {
        let mut records = Vec::new();
        for (name, value) in entries_mut(service, "environment") {
            if !value.is_null() {
                continue;
            }
            *value = json!(self.value_for(name, name));
            if value.is_null() && is_password(name) {
                *value = self.stand_ins.get(name).cloned().unwrap_or_default().into();
                // No text precedes the variable, and the entry is incomplete if it stays empty.
                records.push(json!([name, "", format!("{name}=")]));
            }
        }
        merge(&[], &mut service[USAGES_KEY]["environment"], records.into());
    }

    /// Returns the value of a variable for the entry with this key. `None` if it is unset or
    /// exceeds the guard's size limit.
    fn value_for(&self, key: &str, variable: &str) -> Option<&String> {
        let value = lookup(&self.variables, variable)?;
        self.guard.spend(Cost::Text, value.len()).ok()?;
        self.origins.record_field(key, variable, value);
        Some(value)
    }
}

/// Returns the end of the text before a variable. If the variable begins its string, that text is
/// the previous string of the field, as in `["--port", "${PORT}"]`.
fn text_before_variable<'t>(field: &str, before: &'t str, previous: &'t str) -> &'t str {
    // In `volumes`, the previous string is another mount, which says nothing about this one.
    let before = if before.is_empty() && field != "volumes" { previous } else { before };
    let start = before.ceil_char_boundary(before.len().saturating_sub(MAX_BYTES_BEFORE));
    &before[start..]
}

/// Returns, by service, the names in `environment` whose values are incomplete, because they use an
/// unset variable that got no stand-in.
pub(super) fn incomplete_environments(model: &Value) -> BTreeMap<String, Vec<String>> {
    map(model, "/services")
        .iter()
        .map(|(name, service)| (name.clone(), incomplete_entries(service)))
        .collect()
}

fn incomplete_entries(service: &Value) -> Vec<String> {
    let incomplete_values: HashSet<&str> = list(&service[USAGES_KEY], "/environment")
        .iter()
        .filter_map(|record| record[RECORD_INCOMPLETE_VALUE].as_str())
        .collect();

    let mut names = Vec::new();
    for (name, value) in map(service, "/environment") {
        let Some(value) = value.as_str() else { continue };
        // The file may have had `environment` as a map or as a list of `NAME=value`.
        if incomplete_values.contains(value)
            || incomplete_values.contains(format!("{name}={value}").as_str())
        {
            names.push(name.clone());
        }
    }
    names
}

/// Removes the records of unset variables from a model. Returns the uses that may concern a Redis,
/// by variable.
pub(super) fn take_usages(model: &mut Value) -> BTreeMap<String, Vec<VariableUsage>> {
    let mut by_variable = BTreeMap::new();
    for (name, service) in entries_mut(model, "services") {
        take_usages_from(name, service, &mut by_variable);
    }
    // The top-level sections, such as `volumes`, have records that belong to no service.
    let no_service = "";
    take_usages_from(no_service, model, &mut by_variable);
    by_variable
}

/// Moves the records of `owner` into `by_variable`. `owner` is the service with the name `service`,
/// or the whole model if that name is empty.
fn take_usages_from(
    service: &str,
    owner: &mut Value,
    by_variable: &mut BTreeMap<String, Vec<VariableUsage>>,
) {
    let records_by_field = pointer::remove(owner, &format!("/{USAGES_KEY}")).unwrap_or_default();
    let concerns_redis = service.is_empty() || is_redis_service(service, owner);

    for (field, records) in map(&records_by_field, "") {
        // A later file may have removed the field with `!reset`, and then its variables are unused.
        // `extends` is gone too, but only because it has been resolved.
        let was_removed = owner.get(field).is_none() && field != "extends";
        if was_removed {
            continue;
        }
        for record in list(records, "") {
            let name = record[RECORD_NAME].as_str().unwrap_or_default();
            let before = record[RECORD_BEFORE].as_str().unwrap_or_default();
            // With `image: ${REDIS_IMAGE}`, only the variable's name shows that this is a Redis.
            let may_be_redis_image = field == "image" && mentions_redis(name);
            if concerns_redis || may_be_redis_image {
                by_variable.entry(name.into()).or_default().push(VariableUsage {
                    service: service.into(),
                    field: field.clone(),
                    text_before: before.into(),
                });
            }
        }
    }
}
