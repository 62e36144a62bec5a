//! Converts each field of a Compose file to its long form, after variables have been filled in.
//!
//! Compose accepts many fields in several forms: `build: .` means `build: {context: .}`. After this
//! step, other code has to handle only one of them.

use crate::object::{files, json::text};
use serde_json::{Value, json};
use std::path::Path;

/// Converts a value to its long form.
type ToLongForm = fn(Value) -> Value;

/// The fields to convert, in this order. `*` stands for each entry of a map or list.
const LONG_FORMS: &[(&str, ToLongForm)] = &[
    ("include/*", |entry| wrap_in_map("path", entry)),
    ("include/*/path", as_list),
    ("include/*/env_file", as_list),
    ("services/*/extends", |entry| wrap_in_map("service", entry)),
    ("services/*/build", |entry| wrap_in_map("context", entry)),
    ("services/*/environment", as_map),
    ("services/*/environment/*", |value| scalar(&value).into()),
    ("services/*/labels", as_map),
    ("services/*/networks", as_map),
    ("services/*/depends_on", expand_dependencies),
    ("services/*/depends_on/*/required", as_bool_or_number),
    ("services/*/depends_on/*/restart", as_bool_or_number),
    ("services/*/extra_hosts", expand_extra_hosts),
    ("services/*/env_file", as_list),
    ("services/*/env_file/*", |entry| wrap_in_map("path", entry)),
    ("services/*/env_file/*/required", as_bool_or_number),
    ("services/*/tmpfs", as_list),
    ("services/*/dns", as_list),
    ("services/*/volumes/*", expand_mount),
    ("services/*/volumes/*/target", |target| normalize_path(&target)),
    ("services/*/volumes/*/read_only", as_bool_or_number),
    ("services/*/configs/*", |entry| expand_file_mount("/", entry)),
    ("services/*/secrets/*", |entry| expand_file_mount("/run/secrets", entry)),
    ("services/*/ports/*/target", as_bool_or_number),
    ("services/*/healthcheck/test", expand_health_test),
    ("services/*/healthcheck/disable", as_bool_or_number),
    ("services/*/healthcheck/retries", as_bool_or_number),
    ("services/*/deploy/replicas", as_bool_or_number),
    ("services/*/scale", as_bool_or_number),
    ("volumes/*", expand_external),
    ("networks/*", expand_external),
    ("networks/*/internal", as_bool_or_number),
];

/// The fields with a path on the host, other than the sources of bind mounts.
const PATH_FIELDS: [&str; 8] = [
    "include/*/path/*",
    "include/*/env_file/*",
    "include/*/project_directory",
    "services/*/extends/file",
    "services/*/build/context",
    "services/*/env_file/*/path",
    "configs/*/file",
    "secrets/*/file",
];

/// Expands the short forms in a document, and puts `folder` before its relative paths.
pub(super) fn expand(document: &mut Value, folder: &Path) {
    for (pattern, to_long_form) in LONG_FORMS {
        visit(document, pattern, &mut |value| *value = to_long_form(value.take()));
    }

    for pattern in PATH_FIELDS {
        visit(document, pattern, &mut |path| prepend_folder(path, folder));
    }
    visit(document, "services/*/volumes/*", &mut |mount| {
        if mount["type"] == "bind" {
            prepend_folder(&mut mount["source"], folder);
        }
    });
}

/// Puts `folder` before a value that is a relative path. Other values stay as they are.
fn prepend_folder(value: &mut Value, folder: &Path) {
    let Some(path) = value.as_str() else { return };
    if path.is_empty() || is_rooted(path) || is_remote(path) {
        return;
    }
    let joined = files::normalize_path(&folder.join(path));
    *value = format!("./{}", joined.display()).into();
}

/// Calls `action` for each value that matches a pattern such as `services/*/build`, except null.
pub(super) fn visit(value: &mut Value, pattern: &str, action: &mut dyn FnMut(&mut Value)) {
    let (key, rest) = pattern.split_once('/').unwrap_or((pattern, ""));
    match (key, value) {
        (_, Value::Null) => {}
        // The pattern is used up, so this value matches.
        ("", value) => action(value),
        ("*", Value::Array(items)) => {
            for item in items {
                visit(item, rest, action);
            }
        }
        ("*", Value::Object(fields)) => {
            for field in fields.values_mut() {
                visit(field, rest, action);
            }
        }
        (key, value) => {
            if let Some(field) = value.get_mut(key) {
                visit(field, rest, action);
            }
        }
    }
}

/// Returns the entries of the map in a field, or none if the field is not a map.
pub(super) fn entries_mut<'v>(
    value: &'v mut Value,
    field: &str,
) -> impl Iterator<Item = (&'v String, &'v mut Value)> + use<'v> {
    value.get_mut(field).and_then(Value::as_object_mut).into_iter().flatten()
}

/// Returns a string, number or boolean as text. Null gives an empty string.
pub(super) fn scalar(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

/// Whether a path is a URL or the address of a git repository.
pub(super) fn is_remote(path: &str) -> bool {
    path.contains("://") || path.starts_with("git@")
}

/// Whether a path begins with a Windows drive, such as `C:`.
fn has_drive(path: &str) -> bool {
    matches!(path.as_bytes(), [letter, b':', ..] if letter.is_ascii_alphabetic())
}

/// Whether a path is absolute on Unix or Windows, or begins in the home folder.
pub(super) fn is_rooted(path: &str) -> bool {
    path.starts_with(['/', '~']) || path.starts_with(r"\\") || has_drive(path)
}

fn normalize_path(path: &Value) -> Value {
    files::normalize_path(Path::new(&scalar(path))).to_string_lossy().into()
}

/// Returns `{key: value}`, unless the value is a map already.
fn wrap_in_map(key: &str, value: Value) -> Value {
    if value.is_object() { value } else { json!({ key: value }) }
}

fn as_list(value: Value) -> Value {
    if value.is_array() { value } else { json!([value]) }
}

/// Converts a list of `name=value` to a map. An entry without `=` gets the value null.
pub(super) fn as_map(value: Value) -> Value {
    let Value::Array(entries) = value else { return value };
    entries.iter().map(name_and_value).collect()
}

fn name_and_value(entry: &Value) -> (String, Value) {
    let entry = scalar(entry);
    match entry.split_once('=') {
        Some((name, value)) => (name.to_owned(), value.into()),
        None => (entry, Value::Null),
    }
}

/// Parses a boolean or number that a variable gave as text. Other values stay as they are.
fn as_bool_or_number(value: Value) -> Value {
    match scalar(&value).to_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => true.into(),
        "false" | "no" | "n" | "off" => false.into(),
        other => other.parse::<i64>().map_or(value, Value::from),
    }
}

/// Converts a list of service names to the map form of `depends_on`.
fn expand_dependencies(value: Value) -> Value {
    let Value::Array(names) = value else { return value };
    names
        .iter()
        .map(|name| (scalar(name), json!({"condition": "service_started", "required": true})))
        .collect()
}

/// Converts `extra_hosts` to a list of `host=address`.
fn expand_extra_hosts(value: Value) -> Value {
    let mut entries: Vec<String> = Vec::new();
    match value {
        Value::Object(hosts) => {
            for (host, addresses) in hosts {
                let addresses = match addresses {
                    Value::Array(addresses) => addresses,
                    address => vec![address],
                };
                entries
                    .extend(addresses.iter().map(|address| format!("{host}={}", scalar(address))));
            }
        }
        Value::Array(items) => {
            for entry in items.iter().map(scalar) {
                // The other spelling is `host:address`.
                entries.push(if entry.contains('=') { entry } else { entry.replacen(':', "=", 1) });
            }
        }
        other => return other,
    }
    entries.into()
}

/// A health check that is written as one string runs in a shell.
fn expand_health_test(test: Value) -> Value {
    if test.is_string() { json!(["CMD-SHELL", test]) } else { test }
}

/// Expands an entry of `volumes` that is `SOURCE:TARGET:OPTIONS`, or just a target.
fn expand_mount(entry: Value) -> Value {
    let Value::String(short_form) = entry else { return entry };
    let (source, rest) = split_path(&short_form).unwrap_or(("", &short_form));
    let (target, options) = split_path(rest).unwrap_or((rest, ""));

    let kind = if source.starts_with('.') || is_rooted(source) { "bind" } else { "volume" };
    let last_mode = options.rsplit(',').find(|option| ["ro", "rw"].contains(option));
    let read_only = last_mode == Some("ro");
    json!({"type": kind, "source": source, "target": target, "read_only": read_only})
}

/// Splits at the first colon that does not follow a drive letter.
fn split_path(text: &str) -> Option<(&str, &str)> {
    let colons_to_skip = usize::from(has_drive(text));
    let (colon, _) = text.match_indices(':').nth(colons_to_skip)?;
    Some((&text[..colon], &text[colon + 1..]))
}

/// Expands an entry of `configs` or `secrets`, and makes its target absolute.
fn expand_file_mount(default_folder: &str, entry: Value) -> Value {
    let mut entry = wrap_in_map("source", entry);
    let target = entry["target"].as_str().unwrap_or(text(&entry, "/source"));
    let absolute_target = Path::new(default_folder).join(target);
    entry["target"] = absolute_target.to_string_lossy().into();
    entry
}

/// Makes `external` of a volume or network a boolean. `external: {name: NAME}` is an older form.
fn expand_external(mut resource: Value) -> Value {
    if let Some(name) = resource["external"].get("name").cloned() {
        resource["name"] = name;
    }
    visit(&mut resource, "external", &mut |external| {
        *external =
            if external.is_object() { true.into() } else { as_bool_or_number(external.take()) };
    });
    resource
}
