//! Finds the files of ConfigMaps and Secrets that a container mounts, and the paths at which it
//! sees them.

use super::environment::{self, Variable};
use crate::{
    Container, Object, ObjectIndex, ObjectKey, Place, Workload,
    object::{json, pointer},
};
use redis_conformance_base::text;
use redis_conformance_shell::Entry;
use serde_json::Value;
use std::path::PathBuf;

/// A file that a volume brings into a container.
#[derive(Clone, PartialEq, Eq)]
pub struct MountedFile {
    pub path: String,
    pub content: String,
    /// The line above the file's first line in the manifest, so that line n of the content is at
    /// this line plus n. The column is unknown.
    pub place: Place,
    /// The ConfigMap or Secret that holds the file.
    pub source: Option<ObjectKey>,
}

impl MountedFile {
    /// Whether the location is on one of the file's lines.
    pub fn has_line(&self, place: &Place) -> bool {
        if place.file != self.place.file {
            return false;
        }

        let first_line = self.place.line + 1;
        let last_line = self.place.line + self.content.lines().count() as u64;
        (first_line..=last_line).contains(&place.line)
    }
}

/// The kinds of objects that a volume can show, each with the JSON pointer to the object's name. A
/// Secret is listed twice: a plain volume names it in `secretName`, and a source of a projected
/// volume in `name`.
pub(super) const SOURCE_NAMES: [(&str, &str); 3] = [
    ("ConfigMap", "/configMap/name"),
    ("Secret", "/secret/secretName"),
    ("Secret", "/secret/name"),
];

/// Returns all files of ConfigMaps and Secrets in a container, in the order of its mounts.
pub(super) fn files(index: &ObjectIndex<'_>, container: &Container<'_>) -> Vec<MountedFile> {
    let owner = container.workload.object;

    let mut mounted = Vec::new();
    for (_, mount) in container.items("volumeMounts") {
        let Some(volume_name) = text_field(mount, "name") else { continue };
        let Some(mount_path) = text_field(mount, "mountPath") else { continue };
        let Some((_, volume)) = container.workload.volume(volume_name) else { continue };
        let sub_path = text_field(mount, "subPath").unwrap_or_default();

        mounted.extend(files_in_volume(index, owner, volume, |path_in_volume| {
            path_in_container(mount_path, sub_path, path_in_volume)
        }));
    }
    mounted
}

fn text_field<'v>(value: &'v Value, key: &str) -> Option<&'v str> {
    pointer::field(value, key).and_then(Value::as_str)
}

/// Returns the files of a volume of the workload `owner`. `map_path` turns a path within the volume
/// into the path of the returned file, or into `None` to leave the file out.
pub(super) fn files_in_volume(
    index: &ObjectIndex<'_>,
    owner: &Object,
    volume: &Value,
    map_path: impl Fn(&str) -> Option<String>,
) -> Vec<MountedFile> {
    let mut volume_files = Vec::new();
    for source in volume_sources(volume) {
        for object in index.referenced_objects(owner, source, &SOURCE_NAMES) {
            let field = if object.kind() == "Secret" { "secret" } else { "configMap" };
            let reference = source.get(field).unwrap_or(&Value::Null);

            for (path_in_volume, key) in paths_and_keys(object, reference) {
                let Some(path) = map_path(&path_in_volume) else { continue };
                let Some((bytes, value_pointer)) = object.entry_bytes(&key) else { continue };
                let content = text::with_mark(&bytes).into_owned();
                let is_binary = content.contains('\0');
                if is_binary {
                    continue;
                }

                let place = Place { column: 0, ..object.place_of(&value_pointer) };
                volume_files.push(MountedFile { path, content, place, source: Some(object.key()) });
            }
        }
    }
    volume_files
}

/// Returns what a volume has at a path for which the manifests give no file.
pub(super) fn other_entry(index: &ObjectIndex<'_>, workload: &Workload<'_>, name: &str) -> Entry {
    let Some((_, volume)) = workload.volume(name) else { return Entry::Leftover };
    let is_filled_by_kubelet = ["configMap", "secret", "projected", "downwardAPI"]
        .iter()
        .any(|it| volume.get(it).is_some());
    // A folder that Compose binds can be written to, and may hold more than its object does.
    if !is_filled_by_kubelet || workload.object.platform().mounts_host_files {
        return Entry::Leftover;
    }

    let mut objects = index.referenced_objects(workload.object, volume, &SOURCE_NAMES);
    let is_read_whole = objects.any(|object| object.json.get("binaryData").is_none());
    if is_read_whole { Entry::Missing } else { Entry::Unknown }
}

/// Returns the rest of a path that is the folder or lies below it.
pub(super) fn path_below<'p>(path: &'p str, folder: &str) -> Option<&'p str> {
    path.strip_prefix(folder).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Returns the volume itself, and each of its sources if it is a projected volume.
fn volume_sources(volume: &Value) -> impl Iterator<Item = &Value> {
    std::iter::once(volume).chain(json::list(volume, "/projected/sources"))
}

/// Returns the path in the volume and the key of each entry that a volume shows of a ConfigMap or
/// Secret. `reference` is the volume's `configMap` or `secret` field.
fn paths_and_keys(object: &Object, reference: &Value) -> Vec<(String, String)> {
    let Some(items) = reference.get("items").and_then(Value::as_array) else {
        // Without `items`, each key is a file of the same name.
        return environment::keys(object).into_iter().map(|key| (key.clone(), key)).collect();
    };

    let mut entries = Vec::new();
    for item in items {
        if let Some(path) = item.get("path").and_then(Value::as_str)
            && let Some(key) = item.get("key").and_then(Value::as_str)
        {
            entries.push((path.to_owned(), key.to_owned()));
        }
    }
    entries
}

/// Returns the path at which a mount shows a file of its volume. `None` if the mount shows another
/// part of the volume.
fn path_in_container(mount_path: &str, sub_path: &str, path_in_volume: &str) -> Option<String> {
    let sub_path = sub_path.trim_matches('/');
    // If `subPath` names this very file, the mount path is the path of the file and not of a
    // folder.
    if sub_path == path_in_volume {
        return Some(mount_path.to_owned());
    }

    let path_below_mount = if sub_path.is_empty() {
        path_in_volume
    } else {
        path_in_volume.strip_prefix(sub_path)?.strip_prefix('/')?
    };
    Some(format!("{}/{path_below_mount}", mount_path.trim_end_matches('/')))
}

/// Finds the deepest mount that holds a path of a container. Returns the name of its volume, the
/// JSON pointer to the mount, and the path within the volume.
///
/// For example, with a mount at `/data` that has `subPath: redis`, the path `/data/dump.rdb` is
/// `redis/dump.rdb` within the volume.
pub(super) fn volume_of<'s>(
    container: &Container<'s>,
    path: &str,
) -> Option<(&'s str, String, String)> {
    let mut deepest = None;
    let mut deepest_length = 0;

    for (mount_pointer, mount) in container.items("volumeMounts") {
        let Some(volume_name) = text_field(mount, "name") else { continue };
        let Some(mount_path) = text_field(mount, "mountPath") else { continue };
        let mount_path = mount_path.trim_end_matches('/');

        let Some(rest) = path_below(path, mount_path) else { continue };
        if mount_path.len() < deepest_length {
            continue;
        }

        let sub_path = text_field(mount, "subPath").unwrap_or_default().trim_matches('/');
        let path_in_volume = format!("{sub_path}/{}", rest.trim_matches('/'));
        deepest = Some((volume_name, mount_pointer, path_in_volume.trim_matches('/').to_owned()));
        deepest_length = mount_path.len();
    }
    deepest
}

impl Container<'_> {
    /// Returns the path at which another container of the pod sees the file that this container has
    /// at `path`. `None` if the other container does not see it.
    pub fn path_in(&self, other: &Container<'_>, path: &str) -> Option<PathBuf> {
        if other.pointer == self.pointer {
            return Some(path.into());
        }

        let (volume_name, _, path_in_volume) = volume_of(self, path)?;
        for (_, mount) in other.items("volumeMounts") {
            if mount["name"] != volume_name {
                continue;
            }
            let mount_path = json::text(mount, "/mountPath");
            let sub_path = json::text(mount, "/subPath");
            if let Some(other_path) = path_in_container(mount_path, sub_path, &path_in_volume) {
                return Some(other_path.into());
            }
        }
        None
    }

    /// Returns the absolute paths in the container's command line, its variables and its files.
    pub fn named_paths(&self, variables: &[Variable], files: &[MountedFile]) -> Vec<String> {
        let words = self.items("command").chain(self.items("args"));
        let words = words.filter_map(|(_, word)| word.as_str());
        let values = variables.iter().filter_map(|variable| variable.value.as_deref());
        let texts = words.chain(values).chain(files.iter().map(|file| file.content.as_str()));

        let is_separator = |letter: char| !letter.is_alphanumeric() && !"/-_.".contains(letter);
        let parts = texts.flat_map(|text| text.split(is_separator));
        parts.filter(|part| part.starts_with('/')).map(str::to_owned).collect()
    }

    /// Returns the Secret or ConfigMap, and its key, that the container sees at a path.
    pub fn source_of_file(&self, path: &str) -> Option<(ObjectKey, String)> {
        let (volume_name, _, path_in_volume) = volume_of(self, path)?;
        let (_, volume) = self.workload.volume(volume_name)?;
        let namespace = self.workload.object.namespace();
        volume_sources(volume).find_map(|source| key_at_path(source, namespace, &path_in_volume))
    }
}

/// Returns the Secret or ConfigMap of one source of a volume, and the key that the source shows at
/// a path within the volume.
fn key_at_path(source: &Value, namespace: &str, path: &str) -> Option<(ObjectKey, String)> {
    for (kind, name_pointer) in SOURCE_NAMES {
        let Some(name) = source.pointer(name_pointer).and_then(Value::as_str) else { continue };
        // `items` is next to the name: `/configMap/name` leads to `/configMap/items`.
        let (reference_pointer, _) = name_pointer.rsplit_once('/')?;
        let items = json::list(source, &format!("{reference_pointer}/items"));

        // Without `items`, each key is a file of the same name.
        let key = if items.is_empty() {
            path
        } else {
            let item = items.iter().find(|item| item["path"] == path)?;
            item.get("key").and_then(Value::as_str)?
        };

        let object = ObjectKey {
            kind: kind.to_owned(),
            namespace: namespace.to_owned(),
            name: name.to_owned(),
        };
        return Some((object, key.to_owned()));
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ManifestSet;

    const SET: &str = "apiVersion: v1
kind: ConfigMap
metadata: {name: c}
data:
  redis.conf: |
    port 6379
  other: x
---
apiVersion: v1
kind: Pod
metadata: {name: p}
spec:
  containers:
  - name: main
    volumeMounts:
    - {name: all, mountPath: /etc/redis/}
    - {name: all, mountPath: /one.conf, subPath: redis.conf}
    - {name: some, mountPath: /some}
    - {name: data, mountPath: /data}
    - {name: data, mountPath: /data/sub, subPath: x}
  volumes:
  - {name: all, configMap: {name: c}}
  - {name: some, projected: {sources: [{configMap: {name: c, items: [{key: other, path: a/b}]}}]}}
  - {name: data, emptyDir: {}}
";

    #[test]
    fn files_are_seen_where_they_are_mounted() {
        let set = ManifestSet::parse(SET, "a.yaml").unwrap();
        let container = Workload::of(&set.objects[1]).unwrap().containers().next().unwrap();
        let found: Vec<(String, u64)> = files(&ObjectIndex::new(&set), &container)
            .into_iter()
            .map(|file| (file.path, file.place.line))
            .collect();
        let expected = [
            ("/etc/redis/redis.conf", 5),
            ("/etc/redis/other", 7),
            ("/one.conf", 5),
            ("/some/a/b", 7),
        ];
        assert_eq!(found, expected.map(|(path, line)| (path.to_owned(), line)));
    }

    #[test]
    fn the_deepest_mount_holds_a_path() {
        let set = ManifestSet::parse(SET, "a.yaml").unwrap();
        let container = Workload::of(&set.objects[1]).unwrap().containers().next().unwrap();
        let at = |path: &str| {
            volume_of(&container, path).map(|(name, _, within)| format!("{name}:{within}"))
        };
        assert_eq!(at("/data/dump.rdb").as_deref(), Some("data:dump.rdb"));
        assert_eq!(at("/data/sub/y").as_deref(), Some("data:x/y"));
        assert_eq!(at("/database"), None);
    }
}
