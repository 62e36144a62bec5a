//! Small edits to rendered Kubernetes objects, from which mutants are built.
//!
//! An edit that returns a `bool` returns `false` if it found nothing to change. Edits take an
//! `Option` of the object, so that the result of a lookup can be passed straight in.

use redis_conformance_manifest::{
    ManifestSet, Roles, Workload, json, pointer,
    roles::{ContainerId, Redis, StartedProgram, Volume},
};
use serde_json::{Value, json};

/// Settings of Redis, each with its value.
pub type RedisSettings = &'static [(&'static str, &'static str)];

/// Lets a master without replicas accept writes.
pub const NO_REPLICAS_REQUIRED: RedisSettings = &[("min-replicas-to-write", "0")];
/// Turns persistence off.
///
/// Without `rdb-del-sync-files`, a replica would keep the file of its first sync, and load it at
/// its next start.
pub const NO_PERSISTENCE: RedisSettings =
    &[("save", ""), ("appendonly", "no"), ("rdb-del-sync-files", "yes")];

/// Returns the first object with this kind and name.
pub fn object<'set>(set: &'set mut ManifestSet, kind: &str, name: &str) -> Option<&'set mut Value> {
    set.objects
        .iter_mut()
        .map(|object| &mut object.json)
        .find(|json| json["kind"] == kind && json["metadata"]["name"] == name)
}

/// Replaces text in one file of a ConfigMap. Returns `false` if the file does not contain the text.
///
/// `config_map` is a prefix of the ConfigMap's name, because kustomize appends a hash of the
/// content.
pub fn replace_in_config_file(
    set: &mut ManifestSet,
    config_map: &str,
    file_name: &str,
    from: &str,
    to: &str,
) -> bool {
    let mut objects = set.objects.iter_mut().map(|object| &mut object.json);
    let object = objects.find(|json| is_config_map_with_prefix(json, config_map));
    replace_text(object, &format!("/data/{file_name}"), from, to)
}

fn is_config_map_with_prefix(object: &Value, prefix: &str) -> bool {
    object["kind"] == "ConfigMap"
        && object["metadata"]["name"].as_str().is_some_and(|name| name.starts_with(prefix))
}

/// Removes the objects of this kind and name.
pub fn remove_object(set: &mut ManifestSet, kind: &str, name: &str) -> bool {
    let count_before = set.objects.len();
    set.objects
        .retain(|object| object.json["kind"] != kind || object.json["metadata"]["name"] != name);
    set.objects.len() < count_before
}

/// Adds an object that is in no file. It always returns `true`, to fit in with the other edits.
pub fn add_object(set: &mut ManifestSet, json: Value) -> bool {
    set.add(json);
    true
}

/// Sets a field, which may be new; `false` if its parent is missing or nothing would change.
pub fn set(value: Option<&mut Value>, pointer: &str, to: Value) -> bool {
    let Some(value) = value else { return false };
    let parent = pointer::parent(pointer).and_then(|parent| value.pointer(parent));
    parent.is_some_and(Value::is_object) && pointer::set(value, pointer, to)
}

/// Appends to a list; `false` if there is none.
pub fn push(value: Option<&mut Value>, pointer: &str, item: Value) -> bool {
    let Some(Value::Array(list)) = value.and_then(|value| value.pointer_mut(pointer)) else {
        return false;
    };
    list.push(item);
    true
}

/// Gives the first container of a Deployment one more variable.
pub fn add_variable(set: &mut ManifestSet, deployment: &str, name: &str, value: &str) -> bool {
    push(
        object(set, "Deployment", deployment),
        &format!("{FIRST_CONTAINER}/env"),
        json!({ "name": name, "value": value }),
    )
}

/// Replaces a part of a field's text; `false` if that changes nothing.
pub fn replace_text(value: Option<&mut Value>, pointer: &str, from: &str, to: &str) -> bool {
    let Some(Value::String(text)) = value.and_then(|value| value.pointer_mut(pointer)) else {
        return false;
    };
    let replaced = text.replace(from, to);
    let is_changed = replaced != *text;
    *text = replaced;
    is_changed
}

/// Removes a field.
pub fn remove(value: Option<&mut Value>, pointer: &str) -> bool {
    value.and_then(|value| pointer::remove(value, pointer)).is_some()
}

/// The workload whose first container is Redis.
pub fn redis_workload(set: &mut ManifestSet) -> Option<&mut Value> {
    set.objects.iter_mut().map(|object| &mut object.json).find(|json| runs_redis_first(json))
}

fn runs_redis_first(workload: &Value) -> bool {
    let image = workload.pointer("/spec/template/spec/containers/0/image").and_then(Value::as_str);
    let Some(image) = image else { return false };
    let name_and_version = image.rsplit('/').next().unwrap_or(image);
    name_and_version.split([':', '@']).next() == Some("redis")
}

/// The JSON pointer to the Redis container in its workload.
pub const FIRST_CONTAINER: &str = "/spec/template/spec/containers/0";

/// Sets a field of the Redis container.
pub fn set_in_redis(manifests: &mut ManifestSet, pointer: &str, to: Value) -> bool {
    set(redis_workload(manifests), &format!("{FIRST_CONTAINER}{pointer}"), to)
}

/// Removes a field of the Redis container.
pub fn remove_in_redis(set: &mut ManifestSet, pointer: &str) -> bool {
    remove(redis_workload(set), &format!("{FIRST_CONTAINER}{pointer}"))
}

/// The `args` of the Redis container.
fn arguments(set: &mut ManifestSet) -> Option<&mut Vec<Value>> {
    redis_workload(set)?.pointer_mut(&format!("{FIRST_CONTAINER}/args"))?.as_array_mut()
}

/// Replaces an option of Redis and its value by the words in `replacement`. If that is empty, the
/// option is removed.
pub fn replace_option(set: &mut ManifestSet, name: &str, replacement: &[&str]) -> bool {
    let Some(arguments) = arguments(set) else { return false };
    let Some(position) = arguments.iter().position(|argument| argument == name) else {
        return false;
    };
    arguments.splice(position..=position + 1, replacement.iter().map(|word| json!(word)));
    true
}

/// Appends these words to the options of the first Redis, such as `["--dir", "/tmp"]`.
pub fn append_options(set: &mut ManifestSet, words: &[&str]) -> bool {
    Roles::of(set).redis.first().is_some_and(|redis| {
        set.add_options(&redis.server.id, StartedProgram::Redis, words).is_some()
    })
}

/// Passes settings to a Redis as its last options, which override its configuration file; `false`
/// if there are none.
pub fn configure(set: &mut ManifestSet, id: &ContainerId, settings: &[(&str, &str)]) -> bool {
    for (name, value) in settings {
        if set.add_options(id, StartedProgram::Redis, &[&format!("--{name}"), value]).is_none() {
            return false;
        }
    }
    !settings.is_empty()
}

/// Adds an entry to a list such as `env` or `volumes`, replacing one of the same name.
pub fn upsert_by_name(list: &mut Value, entry: Value) {
    let mut entries = json::list(list, "").to_vec();
    match entries.iter_mut().find(|existing| existing["name"] == entry["name"]) {
        Some(existing) => *existing = entry,
        None => entries.push(entry),
    }
    *list = entries.into();
}

/// Sets a variable of a container; `false` if the set does not have the container.
pub fn set_variable(set: &mut ManifestSet, id: &ContainerId, name: &str, value: &str) -> bool {
    let Some(container) = set.field_mut(id, &id.pointer) else { return false };
    upsert_by_name(&mut container["env"], json!({ "name": name, "value": value }));
    true
}

/// Replaces the volume that holds the data of this Redis by an emptyDir. Returns `false` if nothing
/// is mounted there.
pub fn move_data_to_empty_dir(set: &mut ManifestSet, redis: &Redis) -> bool {
    if matches!(redis.data.volume, Volume::Container | Volume::Unknown { .. }) {
        return false;
    }
    let Some(object) =
        set.objects.iter_mut().find(|object| object.key() == redis.server.id.workload)
    else {
        return false;
    };

    let volume_name = json::text(&object.json, &format!("{}/name", redis.data.mount)).to_owned();
    if let Some(Value::Array(templates)) = object.json.pointer_mut("/spec/volumeClaimTemplates") {
        templates.retain(|template| template["metadata"]["name"] != volume_name);
    }

    let pod_pointer = Workload::of(object).map(|workload| workload.pod_spec());
    let Some(pod) = pod_pointer.and_then(|pointer| object.json.pointer_mut(&pointer)) else {
        return false;
    };
    if !matches!(redis.data.volume, Volume::EmptyDir { .. }) {
        upsert_by_name(&mut pod["volumes"], json!({ "name": volume_name, "emptyDir": {} }));
    }
    true
}

/// Moves the data of the first Redis from its PersistentVolumeClaim to an emptyDir. Returns `false`
/// if it uses no claim.
pub fn claim_becomes_empty_dir(set: &mut ManifestSet) -> bool {
    let roles = Roles::of(set);
    let Some(redis) = roles.redis.first() else { return false };
    matches!(redis.data.volume, Volume::Claim { .. }) && move_data_to_empty_dir(set, redis)
}
