//! Small typed changes to rendered objects, found by role; each says whether it found something to change.

use crate::manifest::{ManifestSet, Roles, pointer, roles::Runs};
use serde_json::{Value, json};

/// The first object of the kind and name.
pub(crate) fn object<'set>(set: &'set mut ManifestSet, kind: &str, name: &str) -> Option<&'set mut Value> {
    set.objects.iter_mut().map(|object| &mut object.json).find(|json| json["kind"] == kind && json["metadata"]["name"] == name)
}

/// Replaces a part of a file in the ConfigMap whose name begins so: kustomize adds a hash of the content. `false` where it is not in it.
pub(crate) fn file(set: &mut ManifestSet, config_map: &str, name: &str, from: &str, to: &str) -> bool {
    let named = |json: &&mut Value| {
        json["kind"] == "ConfigMap" && json["metadata"]["name"].as_str().is_some_and(|name| name.starts_with(config_map))
    };
    let found = set.objects.iter_mut().map(|object| &mut object.json).find(named);
    text(found, &format!("/data/{name}"), from, to)
}

/// Takes an object out.
pub(crate) fn without(set: &mut ManifestSet, kind: &str, name: &str) -> bool {
    let before = set.objects.len();
    set.objects.retain(|object| object.json["kind"] != kind || object.json["metadata"]["name"] != name);
    set.objects.len() < before
}

/// Adds an object where no file has one.
pub(crate) fn with(set: &mut ManifestSet, json: Value) -> bool {
    set.add(json);
    true
}

/// Sets a field, which may be new; `false` where its parent is missing or nothing would change.
pub(crate) fn set(value: Option<&mut Value>, pointer: &str, to: Value) -> bool {
    let has_parent = |value: &&mut Value| pointer::parent(pointer).and_then(|parent| value.pointer(parent)).is_some_and(Value::is_object);
    value.filter(has_parent).is_some_and(|value| pointer::set(value, pointer, to))
}

/// Appends to a list; `false` where there is none.
pub(crate) fn push(value: Option<&mut Value>, pointer: &str, item: Value) -> bool {
    value.and_then(|value| value.pointer_mut(pointer)?.as_array_mut()).map(|list| list.push(item)).is_some()
}

/// Gives the first container of a Deployment one more variable.
pub(crate) fn add_variable(set: &mut ManifestSet, deployment: &str, name: &str, value: &str) -> bool {
    push(object(set, "Deployment", deployment), &format!("{CONTAINER}/env"), json!({ "name": name, "value": value }))
}

/// Replaces a part of a field's text; `false` where it is not in it.
pub(crate) fn text(value: Option<&mut Value>, pointer: &str, from: &str, to: &str) -> bool {
    let Some(Value::String(text)) = value.and_then(|value| value.pointer_mut(pointer)) else { return false };
    let changed = text.replace(from, to);
    std::mem::replace(text, changed) != *text
}

/// Removes a field.
pub(crate) fn remove(value: Option<&mut Value>, pointer: &str) -> bool {
    value.and_then(|value| pointer::remove(value, pointer)).is_some()
}

/// The workload whose first container is Redis.
pub(crate) fn redis_workload(set: &mut ManifestSet) -> Option<&mut Value> {
    set.objects.iter_mut().map(|object| &mut object.json).find(|json| {
        json.pointer("/spec/template/spec/containers/0/image").and_then(Value::as_str).is_some_and(|image| {
            let name = image.rsplit('/').next().unwrap_or(image);
            name.split([':', '@']).next() == Some("redis")
        })
    })
}

/// Where the Redis container stands in its workload.
pub(crate) const CONTAINER: &str = "/spec/template/spec/containers/0";

/// Sets a field of the Redis container.
pub(crate) fn set_in_redis(set_: &mut ManifestSet, pointer: &str, to: Value) -> bool {
    set(redis_workload(set_), &format!("{CONTAINER}{pointer}"), to)
}

/// Removes a field of the Redis container.
pub(crate) fn remove_in_redis(set: &mut ManifestSet, pointer: &str) -> bool {
    remove(redis_workload(set), &format!("{CONTAINER}{pointer}"))
}

/// Redis' arguments.
fn arguments(set: &mut ManifestSet) -> Option<&mut Vec<Value>> {
    redis_workload(set)?.pointer_mut(&format!("{CONTAINER}/args"))?.as_array_mut()
}

/// Replaces an option and its value by others; none is taken out.
pub(crate) fn option(set: &mut ManifestSet, name: &str, by: &[&str]) -> bool {
    let Some(arguments) = arguments(set) else { return false };
    let Some(at) = arguments.iter().position(|argument| argument == name) else { return false };
    arguments.splice(at..=at + 1, by.iter().map(|word| json!(word)));
    true
}

/// Adds an option with its value.
pub(crate) fn more_options(set: &mut ManifestSet, words: &[&str]) -> bool {
    Roles::of(set).redis.first().is_some_and(|redis| set.add_options(&redis.server.id, Runs::Redis, words).is_some())
}

/// Redis keeps its data in an emptyDir instead of a claim.
pub(crate) fn claim_becomes_empty_dir(set: &mut ManifestSet) -> bool {
    let Some(Value::Array(volumes)) = redis_workload(set).and_then(|workload| workload.pointer_mut("/spec/template/spec/volumes")) else {
        return false;
    };
    let Some(Value::Object(volume)) = volumes.iter_mut().find(|volume| volume.get("persistentVolumeClaim").is_some()) else { return false };
    volume.shift_remove("persistentVolumeClaim");
    volume.insert("emptyDir".into(), json!({}));
    true
}
