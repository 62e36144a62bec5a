//! Small typed changes to rendered objects, found by role; each says whether it found something to
//! change.

use crate::manifest::{
    ManifestSet, Roles, Workload, json, pointer,
    roles::{ContainerId, Redis, Runs, Volume},
};
use serde_json::{Value, json};

/// Settings of Redis, each with its value.
pub(crate) type Settings = &'static [(&'static str, &'static str)];

/// What a master without replicas needs.
pub(crate) const SINGLE: Settings = &[("min-replicas-to-write", "0")];
/// A replica would otherwise keep the file of its first sync, and load it at its next start.
pub(crate) const NO_PERSISTENCE: Settings =
    &[("save", ""), ("appendonly", "no"), ("rdb-del-sync-files", "yes")];

/// The first object of the kind and name.
pub(crate) fn object<'set>(
    set: &'set mut ManifestSet,
    kind: &str,
    name: &str,
) -> Option<&'set mut Value> {
    set.objects
        .iter_mut()
        .map(|object| &mut object.json)
        .find(|json| json["kind"] == kind && json["metadata"]["name"] == name)
}

/// Replaces a part of a file in the ConfigMap whose name begins so: kustomize adds a hash of the
/// content. `false` where it is not in it.
pub(crate) fn file(
    set: &mut ManifestSet,
    config_map: &str,
    name: &str,
    from: &str,
    to: &str,
) -> bool {
    let named = |json: &&mut Value| {
        json["kind"] == "ConfigMap"
            && json["metadata"]["name"].as_str().is_some_and(|name| name.starts_with(config_map))
    };
    let found = set.objects.iter_mut().map(|object| &mut object.json).find(named);
    text(found, &format!("/data/{name}"), from, to)
}

/// Takes an object out.
pub(crate) fn without(set: &mut ManifestSet, kind: &str, name: &str) -> bool {
    let before = set.objects.len();
    set.objects
        .retain(|object| object.json["kind"] != kind || object.json["metadata"]["name"] != name);
    set.objects.len() < before
}

/// Adds an object where no file has one.
pub(crate) fn with(set: &mut ManifestSet, json: Value) -> bool {
    set.add(json);
    true
}

/// Sets a field, which may be new; `false` where its parent is missing or nothing would change.
pub(crate) fn set(value: Option<&mut Value>, pointer: &str, to: Value) -> bool {
    let has_parent = |value: &&mut Value| {
        pointer::parent(pointer)
            .and_then(|parent| value.pointer(parent))
            .is_some_and(Value::is_object)
    };
    value.filter(has_parent).is_some_and(|value| pointer::set(value, pointer, to))
}

/// Appends to a list; `false` where there is none.
pub(crate) fn push(value: Option<&mut Value>, pointer: &str, item: Value) -> bool {
    value
        .and_then(|value| value.pointer_mut(pointer)?.as_array_mut())
        .map(|list| list.push(item))
        .is_some()
}

/// Gives the first container of a Deployment one more variable.
pub(crate) fn add_variable(
    set: &mut ManifestSet,
    deployment: &str,
    name: &str,
    value: &str,
) -> bool {
    push(
        object(set, "Deployment", deployment),
        &format!("{CONTAINER}/env"),
        json!({ "name": name, "value": value }),
    )
}

/// Replaces a part of a field's text; `false` where it is not in it.
pub(crate) fn text(value: Option<&mut Value>, pointer: &str, from: &str, to: &str) -> bool {
    let Some(Value::String(text)) = value.and_then(|value| value.pointer_mut(pointer)) else {
        return false;
    };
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
        json.pointer("/spec/template/spec/containers/0/image").and_then(Value::as_str).is_some_and(
            |image| {
                let name = image.rsplit('/').next().unwrap_or(image);
                name.split([':', '@']).next() == Some("redis")
            },
        )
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
    Roles::of(set)
        .redis
        .first()
        .is_some_and(|redis| set.add_options(&redis.server.id, Runs::Redis, words).is_some())
}

/// Passes settings to a Redis as its last options, which override its configuration file; `false`
/// if there are none.
pub(crate) fn configure(
    set: &mut ManifestSet,
    id: &ContainerId,
    settings: &[(&str, &str)],
) -> bool {
    !settings.is_empty()
        && settings.iter().all(|(name, value)| {
            set.add_options(id, Runs::Redis, &[&format!("--{name}"), value]).is_some()
        })
}

/// Adds an entry to a list such as `env` or `volumes`, replacing one of the same name.
pub(crate) fn put(list: &mut Value, entry: Value) {
    let mut entries = json::list(list, "").to_vec();
    match entries.iter_mut().find(|known| known["name"] == entry["name"]) {
        Some(known) => *known = entry,
        None => entries.push(entry),
    }
    *list = entries.into();
}

/// Sets a variable of a container; `false` if the set does not have the container.
pub(crate) fn set_variable(
    set: &mut ManifestSet,
    id: &ContainerId,
    name: &str,
    value: &str,
) -> bool {
    let Some(container) = set.field_mut(id, &id.pointer) else { return false };
    put(&mut container["env"], json!({ "name": name, "value": value }));
    true
}

/// The volume under the data of this Redis becomes an emptyDir; `false` if nothing is mounted
/// there.
pub(crate) fn data_on_empty_dir(set: &mut ManifestSet, redis: &Redis) -> bool {
    if matches!(redis.data.volume, Volume::Container | Volume::Unknown { .. }) {
        return false;
    }
    let Some(object) =
        set.objects.iter_mut().find(|object| object.key() == redis.server.id.workload)
    else {
        return false;
    };
    let name = json::text(&object.json, &format!("{}/name", redis.data.mount)).to_owned();
    if let Some(Value::Array(templates)) = object.json.pointer_mut("/spec/volumeClaimTemplates") {
        templates.retain(|template| template["metadata"]["name"] != name);
    }
    let pod = Workload::of(object).map(|workload| workload.pod_spec());
    let Some(pod) = pod.and_then(|pod| object.json.pointer_mut(&pod)) else { return false };
    if !matches!(redis.data.volume, Volume::EmptyDir { .. }) {
        put(&mut pod["volumes"], json!({ "name": name, "emptyDir": {} }));
    }
    true
}

/// Redis keeps its data in an emptyDir instead of a claim.
pub(crate) fn claim_becomes_empty_dir(set: &mut ManifestSet) -> bool {
    let has_claim = |redis: &&Redis| matches!(redis.data.volume, Volume::Claim { .. });
    Roles::of(set)
        .redis
        .first()
        .filter(has_claim)
        .is_some_and(|redis| data_on_empty_dir(set, redis))
}
