//! Finds a misplaced volume: one that a service mounts for its data while Redis writes elsewhere.
//! An example is `redis-data:/var/lib/redis` for a Redis whose data directory is `/data`.
//!
//! Each Compose service is converted to a Deployment. The volume gets a special name in its pod, so
//! that reports and fixes can refer to it.

use super::{
    Project, service::POD_POINTER, service_name, source_map::ComposeFile, storage::MOUNTS_POINTER,
    unset::VariableUsage,
};
use crate::{
    Edit, Object, Place,
    object::{
        json::{list, map, text},
        pointer,
    },
    redis::roles::{Redis, Volume},
};
use redis_conformance_base::{products, root::BaseFolder};
use serde_json::Value;
use std::path::Path;

/// The name of a misplaced volume in the pod.
pub const MISPLACED_VOLUME: &str = "meant-for-data";
/// Redis settings that name a file. A mount that holds such a file is not meant for the data.
const FILE_SETTINGS: [&str; 7] = [
    "unixsocket",
    "logfile",
    "pidfile",
    "aclfile",
    "cluster-config-file",
    "tls-cert-file",
    "loadmodule",
];

impl Project {
    /// Renames the misplaced volume, if there is one, to [`MISPLACED_VOLUME`]. Call this for a
    /// Redis whose data directory is not on a mount.
    pub(super) fn mark_misplaced_volume(&self, deployment: &mut Object, redis: &Redis) {
        let name = service_name(deployment);
        let data_dir_is_unknown = redis.unknown_dir.is_some()
            || self.unset_variables_in(name).any(|(_, usage)| may_set_data_dir(usage));
        if data_dir_is_unknown {
            return;
        }

        let misplaced = list(&self.model["services"][name], "/volumes")
            .iter()
            .filter(|mount| self.is_meant_for_data(name, mount, redis))
            .find_map(|mount| pointers_to_claim(deployment, &mount["target"]));
        let Some(pointers) = misplaced else { return };
        for pointer_to_entry in pointers {
            pointer::set(
                &mut deployment.json,
                &format!("{pointer_to_entry}/name"),
                MISPLACED_VOLUME.into(),
            );
        }
    }

    /// Whether a mount of the service `name` appears to be meant for the data of Redis.
    ///
    /// A named volume counts unless something shows another purpose. A folder of the host, or a
    /// volume that another service mounts too, must also look like a data directory.
    fn is_meant_for_data(&self, name: &str, mount: &Value, redis: &Redis) -> bool {
        let service = &self.model["services"][name];
        let source = text(mount, "/source");
        let target = text(mount, "/target");

        let has_other_purpose = is_used_for_other_files(target, service, redis)
            || is_named_for_other_files(source, name)
            || is_named_for_other_files(target, name);
        if mount["read_only"] == true || has_other_purpose {
            return false;
        }

        if looks_like_data_dir(target) {
            return true;
        }
        mount["type"] == "volume" && !self.is_mounted_by_other_service(source, name)
    }

    fn is_mounted_by_other_service(&self, source: &str, name: &str) -> bool {
        map(&self.model, "/services")
            .iter()
            .filter(|(other_name, _)| *other_name != name)
            .flat_map(|(_, other)| list(other, "/volumes"))
            .any(|mount| mount["source"] == source)
    }
}

/// Whether an unset variable that is used in this way may decide the `dir` of Redis. It may in
/// `--dir ${DIR}`, and also in `redis-server ${FLAGS}`, where it is the value of no option.
fn may_set_data_dir(usage: &VariableUsage) -> bool {
    let is_in_command = ["command", "entrypoint"].contains(&usage.field.as_str());
    is_in_command && usage.option().is_none_or(|option| option == "dir")
}

/// Returns the JSON pointers to the mount at `target` and to its volume, or `None` if no claim is
/// mounted there.
fn pointers_to_claim(deployment: &Object, target: &Value) -> Option<[String; 2]> {
    let (mount_pointer, mount) =
        deployment.items_at(MOUNTS_POINTER).find(|(_, mount)| mount["mountPath"] == *target)?;
    let (volume_pointer, _) =
        deployment.items_at(&format!("{POD_POINTER}/volumes")).find(|(_, volume)| {
            volume["name"] == mount["name"] && volume["persistentVolumeClaim"].is_object()
        })?;
    Some([mount_pointer, volume_pointer])
}

/// Whether the settings or the command of Redis refer to the folder `target`.
fn is_used_for_other_files(target: &str, service: &Value, redis: &Redis) -> bool {
    let config = &redis.server.config;
    let holds_configured_file = FILE_SETTINGS
        .iter()
        .flat_map(|setting| config.settings(setting))
        .flat_map(|setting| &setting.values)
        .any(|file| Path::new(&redis.data.dir).join(file).starts_with(target));
    let is_aof_folder = target.ends_with(config.value("appenddirname").unwrap_or("appendonlydir"));
    let is_in_command = ["command", "entrypoint"]
        .iter()
        .any(|field| service[field].to_string().contains(&format!("{target}/")));

    holds_configured_file || is_aof_folder || is_in_command
}

/// Whether a word in a path or volume name suggests files other than data, such as `logs`. The
/// words of the service's own name do not count, so a service `redis-logs` may keep its data in a
/// volume of that name.
fn is_named_for_other_files(path: &str, service_name: &str) -> bool {
    words(path)
        .filter(|word| Volume::NON_DATA_WORDS.contains(word))
        .any(|word| words(service_name).all(|service_word| service_word != word))
}

fn looks_like_data_dir(path: &str) -> bool {
    let Some(last_word) = words(path).last() else { return false };
    ["data", "db"].contains(&last_word) || products::is_redis(last_word)
}

fn words(name: &str) -> impl Iterator<Item = &str> {
    name.split(['-', '.', '_', '/'])
}

/// Returns the path in the container and the source line of a Compose service's misplaced
/// volume, if it has one.
pub fn misplaced_volume(deployment: &Object) -> Option<(&str, Place)> {
    let (mount_pointer, mount) =
        deployment.items_at(MOUNTS_POINTER).find(|(_, mount)| mount["name"] == MISPLACED_VOLUME)?;
    Some((text(mount, "/mountPath"), deployment.place_of(&mount_pointer)))
}

/// Returns the edit of the Compose file that mounts the misplaced volume at `path` instead.
fn move_misplaced_volume(deployment: &Object, path: &str, root: &BaseFolder) -> Option<Edit> {
    let (old_path, place) = misplaced_volume(deployment)?;
    let file = ComposeFile::read(&place.file, root).ok()?;
    let mounts_pointer = pointer::join("/services", service_name(deployment)) + "/volumes";

    for document in &file.documents {
        let mut entries = document.items_at(&mounts_pointer);
        let Some((entry_pointer, entry)) =
            entries.find(|(entry_pointer, _)| document.place_of(entry_pointer) == place)
        else {
            continue;
        };
        // The long form is a map with a `target`. The short form is `SOURCE:TARGET:OPTIONS`.
        let Some(short_form) = entry.as_str() else {
            return Some(Edit::set(document, &format!("{entry_pointer}/target"), path));
        };
        if let Some((source, options)) = short_form.rsplit_once(&format!(":{old_path}")) {
            return Some(Edit::set(document, &entry_pointer, format!("{source}:{path}{options}")));
        }
    }
    None
}

/// Returns the edits that give a Compose service a volume at `path`. They move its misplaced
/// volume if it has one, and otherwise add a named volume.
///
/// Returns `None` if the file cannot be read, or if the name for the new volume is taken.
pub fn edits_for_named_volume(
    deployment: &Object,
    path: &str,
    root: &BaseFolder,
) -> Option<Vec<Edit>> {
    if misplaced_volume(deployment).is_some() {
        return move_misplaced_volume(deployment, path, root).map(|edit| vec![edit]);
    }

    let file = ComposeFile::read(&deployment.place.file, root).ok()?;
    // A file may hold several YAML documents. The service is in the last one that starts at or
    // before its line.
    let document =
        file.documents.iter().rfind(|document| document.place.line <= deployment.place.line)?;
    let volume_name = format!("{}-data", service_name(deployment));
    let declaration_pointer = pointer::join("/volumes", &volume_name);
    if document.places.contains_key(&declaration_pointer) {
        return None;
    }

    let mounts_pointer = pointer::join("/services", service_name(deployment)) + "/volumes";
    let entry = Value::from(format!("{volume_name}:{path}"));
    // An entry that is just the path is an anonymous volume, which the named one replaces.
    let anonymous_mount = document.items_at(&mounts_pointer).find(|(_, mount)| *mount == path);
    let mount_edit = match anonymous_mount {
        Some((mount_pointer, _)) => Edit::set(document, &mount_pointer, entry),
        None => Edit::push(document, &mounts_pointer, entry),
    };
    Some(vec![mount_edit, Edit::set(document, &declaration_pointer, Value::Null)])
}
