//! Brings each field of a Compose file into its long form, after its variables are filled in.

use crate::manifest::object::{files, json::text};
use serde_json::{Value, json};
use std::path::Path;

/// Makes the long form of a value.
type Expansion = fn(Value) -> Value;

/// Applied in this order. `*` is each entry of a map or list.
const LONG_FORMS: &[(&str, Expansion)] = &[
    ("include/*", |entry| under("path", entry)),
    ("include/*/path", as_list),
    ("include/*/env_file", as_list),
    ("services/*/extends", |entry| under("service", entry)),
    ("services/*/build", |entry| under("context", entry)),
    ("services/*/environment", as_map),
    ("services/*/environment/*", |value| scalar(&value).into()),
    ("services/*/labels", as_map),
    ("services/*/networks", as_map),
    ("services/*/depends_on", dependencies),
    ("services/*/depends_on/*/required", typed),
    ("services/*/depends_on/*/restart", typed),
    ("services/*/extra_hosts", hosts),
    ("services/*/env_file", as_list),
    ("services/*/env_file/*", |entry| under("path", entry)),
    ("services/*/env_file/*/required", typed),
    ("services/*/tmpfs", as_list),
    ("services/*/dns", as_list),
    ("services/*/volumes/*", mount),
    ("services/*/volumes/*/target", |target| {
        files::normal(Path::new(&scalar(&target))).to_string_lossy().into()
    }),
    ("services/*/volumes/*/read_only", typed),
    ("services/*/configs/*", |entry| file_mount("/", entry)),
    ("services/*/secrets/*", |entry| file_mount("/run/secrets", entry)),
    ("services/*/ports/*/target", typed),
    ("services/*/healthcheck/test", |test| {
        if test.is_string() { json!(["CMD-SHELL", test]) } else { test }
    }),
    ("services/*/healthcheck/disable", typed),
    ("services/*/healthcheck/retries", typed),
    ("services/*/deploy/replicas", typed),
    ("services/*/scale", typed),
    ("volumes/*", external),
    ("networks/*", external),
    ("networks/*/internal", typed),
];

/// The fields with a path on the host, other than the sources of bind mounts.
const PATHS: [&str; 8] = [
    "include/*/path/*",
    "include/*/env_file/*",
    "include/*/project_directory",
    "services/*/extends/file",
    "services/*/build/context",
    "services/*/env_file/*/path",
    "configs/*/file",
    "secrets/*/file",
];

/// Expands the short forms of a document, and puts `way` before its relative paths.
pub(super) fn expand(document: &mut Value, way: &Path) {
    for (pattern, long_form) in LONG_FORMS {
        visit(document, pattern, &mut |value| *value = long_form(value.take()));
    }
    let mut rebase = |value: &mut Value| {
        if let Some(path) =
            value.as_str().filter(|path| !path.is_empty() && !is_rooted(path) && !is_remote(path))
        {
            *value = format!("./{}", files::normal(&way.join(path)).display()).into();
        }
    };
    for pattern in PATHS {
        visit(document, pattern, &mut rebase);
    }
    visit(document, "services/*/volumes/*", &mut |mount| {
        if mount["type"] == "bind" {
            rebase(&mut mount["source"]);
        }
    });
}

/// Calls `each` for the values at a pattern that are not null.
pub(super) fn visit(value: &mut Value, pattern: &str, each: &mut dyn FnMut(&mut Value)) {
    let (key, rest) = pattern.split_once('/').unwrap_or((pattern, ""));
    match (key, value) {
        (_, Value::Null) => {}
        ("", value) => each(value),
        ("*", Value::Array(items)) => items.iter_mut().for_each(|item| visit(item, rest, each)),
        ("*", Value::Object(fields)) => {
            fields.values_mut().for_each(|field| visit(field, rest, each));
        }
        (key, value) => value.get_mut(key).into_iter().for_each(|field| visit(field, rest, each)),
    }
}

pub(super) fn entries_mut<'v>(
    value: &'v mut Value,
    field: &str,
) -> impl Iterator<Item = (&'v String, &'v mut Value)> + use<'v> {
    value.get_mut(field).and_then(Value::as_object_mut).into_iter().flatten()
}

/// A string, number or boolean as text. Null is empty.
pub(super) fn scalar(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    }
}

pub(super) fn is_remote(path: &str) -> bool {
    path.contains("://") || path.starts_with("git@")
}

fn has_drive(path: &str) -> bool {
    matches!(path.as_bytes(), [letter, b':', ..] if letter.is_ascii_alphabetic())
}

fn is_rooted(path: &str) -> bool {
    path.starts_with(['/', '~']) || path.starts_with(r"\\") || has_drive(path)
}

fn under(key: &str, value: Value) -> Value {
    if value.is_object() { value } else { json!({ key: value }) }
}

fn as_list(value: Value) -> Value {
    if value.is_array() { value } else { json!([value]) }
}

pub(super) fn as_map(value: Value) -> Value {
    let Value::Array(entries) = value else { return value };
    let pair = |entry: String| {
        entry
            .split_once('=')
            .map_or((entry.clone(), Value::Null), |(name, value)| (name.into(), value.into()))
    };
    entries.iter().map(scalar).map(pair).collect()
}

/// The boolean or number that a variable gave as text.
fn typed(value: Value) -> Value {
    match scalar(&value).to_lowercase().as_str() {
        "true" | "yes" | "y" | "on" => true.into(),
        "false" | "no" | "n" | "off" => false.into(),
        other => other.parse::<i64>().map_or(value, Value::from),
    }
}

fn dependencies(value: Value) -> Value {
    let Value::Array(names) = value else { return value };
    names
        .iter()
        .map(|name| (scalar(name), json!({"condition": "service_started", "required": true})))
        .collect()
}

/// A list of `host=address`.
fn hosts(value: Value) -> Value {
    let entry = |text: String| if text.contains('=') { text } else { text.replacen(':', "=", 1) };
    let entries = |(host, addresses): (String, Value)| match addresses {
        Value::Array(all) => {
            all.iter().map(|address| format!("{host}={}", scalar(address))).collect()
        }
        one => vec![format!("{host}={}", scalar(&one))],
    };
    match value {
        Value::Object(all) => all.into_iter().flat_map(entries).collect(),
        Value::Array(all) => all.iter().map(scalar).map(entry).collect(),
        other => other,
    }
}

/// `SOURCE:TARGET:OPTIONS`, or a target alone.
fn mount(entry: Value) -> Value {
    let Value::String(short) = entry else { return entry };
    let (source, rest) = split_path(&short).unwrap_or(("", &short));
    let (target, options) = split_path(rest).unwrap_or((rest, ""));
    let kind = if source.starts_with('.') || is_rooted(source) { "bind" } else { "volume" };
    let read_only = options.rsplit(',').find(|option| ["ro", "rw"].contains(option)) == Some("ro");
    json!({"type": kind, "source": source, "target": target, "read_only": read_only})
}

/// Splits at the first colon that does not follow a drive letter.
fn split_path(text: &str) -> Option<(&str, &str)> {
    let (at, _) = text.match_indices(':').nth(has_drive(text).into())?;
    Some((&text[..at], &text[at + 1..]))
}

/// A config or secret with its absolute target.
fn file_mount(folder: &str, entry: Value) -> Value {
    let mut entry = under("source", entry);
    let target =
        Path::new(folder).join(entry["target"].as_str().unwrap_or(text(&entry, "/source")));
    entry["target"] = target.to_string_lossy().into();
    entry
}

/// `external: {name: NAME}` is an older form.
fn external(mut resource: Value) -> Value {
    if let Some(name) = resource["external"].get("name").cloned() {
        resource["name"] = name;
    }
    visit(&mut resource, "external", &mut |external| {
        *external = if external.is_object() { true.into() } else { typed(external.take()) }
    });
    resource
}
