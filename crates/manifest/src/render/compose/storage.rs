//! Converts the `volumes`, `configs` and `secrets` of a service into volumes of its pod.
//!
//! Named volumes and host folders for data become claims. Anonymous volumes become `emptyDir`
//! volumes. Other files of the host are copied into ConfigMaps or Secrets.

use super::{
    BOUND_PATH_ANNOTATION, STAND_IN_PASSWORD, VOLUME_ANNOTATION, annotate,
    canonical::is_rooted,
    names::to_kubernetes_name,
    service::{POD_POINTER, ServiceConverter, append},
    service_mut,
};
use crate::{
    ManifestError, Object, Place, RemarkKind,
    object::{
        files,
        json::{list, text},
        pointer,
    },
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use redis_conformance_base::root::{BaseFolder, Under as _};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

/// The JSON pointer to the mounts of a Deployment's only container.
pub(super) const MOUNTS_POINTER: &str = "/spec/template/spec/containers/0/volumeMounts";

/// Files of the host that only set the time zone.
const TIME_ZONE_FILES: [&str; 3] = ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo"];
/// The limit for the binary files of one mount, which is that of a ConfigMap.
const MAX_BINARY_MIB: u64 = 1;
const READABLE_BY_ALL: u32 = 0o444;
const PERMISSION_BITS: u32 = 0o777;

/// The storage behind an entry of `volumes`.
#[derive(Clone, Copy)]
enum MountSource<'e> {
    /// A key of the top-level `volumes`.
    Named(&'e str),
    Anonymous,
    Tmpfs,
    /// A path on the host.
    Bind(&'e str),
}

impl<'e> MountSource<'e> {
    fn from_entry(entry: &'e Value) -> Self {
        match (text(entry, "/type"), text(entry, "/source")) {
            ("tmpfs", _) => Self::Tmpfs,
            // The content of an image and a Windows named pipe are replaced by an empty volume.
            ("image" | "npipe", _) | (_, "") => Self::Anonymous,
            ("bind", path) => Self::Bind(path),
            (_, key) => Self::Named(key),
        }
    }

    /// Whether the storage is in memory, and so is empty after each stop.
    fn is_in_memory(self, model: &Value) -> bool {
        match self {
            Self::Tmpfs => true,
            Self::Named(key) => model["volumes"][key]["driver_opts"]["type"] == "tmpfs",
            Self::Anonymous | Self::Bind(_) => false,
        }
    }
}

/// Where and how a container mounts something.
struct MountTarget<'e> {
    /// The path in the container.
    path: &'e str,
    is_read_only: bool,
    /// The location of the entry in the Compose file.
    place: Place,
}

/// The kind of object that holds the content of mounted files.
#[derive(Clone, Copy, PartialEq, Eq)]
enum FileStore {
    ConfigMap,
    Secret,
}

/// The content of a mounted file, or of the files in a mounted folder.
struct MountedContent {
    /// The files, by their keys in the ConfigMap or Secret.
    files: BTreeMap<String, BoundFile>,
    /// The key of the file if a single one is mounted, and `None` for a folder.
    single_key: Option<String>,
}

struct BoundFile {
    bytes: Vec<u8>,
    source: Place,
    mode: u32,
}

impl MountedContent {
    /// Content for a single file that does not exist on disk.
    fn from_text(key: &str, text: &str, place: Place) -> Self {
        let file = BoundFile { bytes: text.into(), source: place, mode: READABLE_BY_ALL };
        Self { files: BTreeMap::from([(key.to_owned(), file)]), single_key: Some(key.to_owned()) }
    }

    /// Reads a file, or the files of a folder. Each keeps its permissions, plus read permission for
    /// all users.
    fn read(path: &Path, root: &BaseFolder) -> Result<Self, ManifestError> {
        let unreadable = |cause| ManifestError::Unreadable { path: path.to_owned(), cause };
        let (paths, single_key) = if path.under(root).is_dir() {
            (visible_files(path, root).map_err(unreadable)?, None)
        } else {
            (vec![path.to_owned()], Some(config_map_key(path)))
        };

        let mut files = BTreeMap::new();
        let mut binary_length = 0;
        for path in &paths {
            let metadata = fs::metadata(path.under(root)).map_err(unreadable)?;
            let file = BoundFile {
                bytes: files::read_bytes(path, root)?,
                source: Place::of_file(path),
                mode: READABLE_BY_ALL | (metadata.permissions().mode() & PERMISSION_BITS),
            };
            if str::from_utf8(&file.bytes).is_err() {
                binary_length += file.bytes.len() as u64;
            }
            if binary_length > MAX_BINARY_MIB << 20 {
                let limit_mib = MAX_BINARY_MIB;
                return Err(ManifestError::TooLarge { path: path.clone(), limit_mib });
            }
            files.insert(config_map_key(path), file);
        }
        Ok(Self { files, single_key })
    }

    /// Returns the fields of a volume that give the files their permissions. It lists the files
    /// only if these differ.
    fn permissions(&self) -> Value {
        let first_mode = self.files.values().next().map_or(READABLE_BY_ALL, |file| file.mode);
        let mut fields = json!({ "defaultMode": first_mode });

        if self.files.values().any(|file| file.mode != first_mode) {
            let items = self.files.iter();
            fields["items"] = items
                .map(|(key, file)| json!({ "key": key, "path": key, "mode": file.mode }))
                .collect();
        }
        fields
    }
}

/// Returns the files directly inside a folder, sorted.
fn visible_files(folder: &Path, root: &BaseFolder) -> io::Result<Vec<PathBuf>> {
    // Hidden files, such as `.env`, are for tools on the host, and often hold passwords.
    let is_hidden = |file: &Path| config_map_key(file).starts_with('.');

    let mut paths = root.entries(folder)?;
    paths.retain(|file| file.under(root).is_file() && !is_hidden(file));
    paths.sort();
    Ok(paths)
}

/// Returns the name of a file, with `_` for each character that a key of a ConfigMap cannot have.
fn config_map_key(file: &Path) -> String {
    let is_allowed =
        |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_' | '.');
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    name.replace(|letter: char| !is_allowed(letter), "_")
}

/// Returns the path on the host that a service mounts at `target`.
pub(super) fn bind_source(service: &Value, target: &str) -> Option<String> {
    for entry in list(service, "/volumes") {
        if let MountSource::Bind(path) = MountSource::from_entry(entry)
            && text(entry, "/target") == target
        {
            return Some(path.to_owned());
        }
    }
    None
}

/// Returns the folders that a service keeps in memory. A restart empties them.
pub(super) fn folders_in_memory(model: &Value, service: &Value) -> Vec<String> {
    // An entry of `tmpfs` has the form `PATH[:OPTIONS]`.
    let mut folders: Vec<String> = list(service, "/tmpfs")
        .iter()
        .filter_map(|entry| entry.as_str()?.split(':').next())
        .map(str::to_owned)
        .collect();

    for entry in list(service, "/volumes") {
        if MountSource::from_entry(entry).is_in_memory(model) {
            folders.push(text(entry, "/target").to_owned());
        }
    }
    folders
}

/// Whether a path in the container is inside a folder that the service keeps in memory.
pub(super) fn is_in_memory(model: &Value, service: &Value, path: &str) -> bool {
    folders_in_memory(model, service).iter().any(|folder| Path::new(path).starts_with(folder))
}

/// Mounts a volume at each folder that the service keeps in memory. This keeps those folders
/// writable under a read-only root file system.
pub(super) fn mount_memory(deployment: &mut Object, model: &Value, service: &Value, place: &Place) {
    for folder in folders_in_memory(model, service) {
        let volume = json!({ "emptyDir": { "medium": "Memory" } });
        add_volume(deployment, volume, json!({ "mountPath": folder }), place);
    }
}

/// Returns the keys of the named volumes that a service mounts.
pub(super) fn named_volumes(service: &Value) -> impl Iterator<Item = String> {
    list(service, "/volumes").iter().filter_map(|entry| match MountSource::from_entry(entry) {
        MountSource::Named(key) => Some(key.to_owned()),
        _ => None,
    })
}

/// Adds a volume to the pod, and its mount to the container. A volume without a name gets one.
pub(super) fn add_volume(
    deployment: &mut Object,
    mut volume: Value,
    mut mount: Value,
    place: &Place,
) {
    let volumes_pointer = format!("{POD_POINTER}/volumes");
    if volume["name"].is_null() {
        let index = list(&deployment.json, &volumes_pointer).len();
        volume["name"] = json!(format!("volume-{index}"));
    }
    mount["name"] = volume["name"].clone();

    append(deployment, &volumes_pointer, volume, place);
    append(deployment, MOUNTS_POINTER, mount, place);
}

/// Returns a PersistentVolumeClaim. Its name is `name` in a form that Kubernetes allows.
pub(super) fn new_claim(name: &str, place: &Place) -> Object {
    let claim = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": { "name": to_kubernetes_name(name) },
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": { "requests": { "storage": "1Gi" } },
        },
    });
    Object::made(claim, place.clone())
}

/// Whether a bind-mounted path becomes a claim, because it is a folder for data, a folder with
/// Redis's data files, or a folder whose files cannot be copied.
fn needs_claim(path: &Path, root: &BaseFolder) -> bool {
    // This fails for a path that cannot be listed, such as a single file.
    let Ok(is_for_data) = is_data_folder(path, root) else { return false };
    if is_for_data || !path.under(root).is_dir() {
        return is_for_data;
    }

    let Ok(content) = MountedContent::read(path, root) else { return true };
    content
        .files
        .keys()
        .any(|name| Path::new(name).extension().is_some_and(|it| it == "rdb" || it == "aof"))
}

/// Whether a bound path is absolute, and not in the project's folder as `${PWD}/conf` is.
fn is_outside_project(host_path: &str, project_folder: &Path) -> bool {
    let is_inside = std::path::absolute(project_folder)
        .is_ok_and(|folder| Path::new(host_path).starts_with(files::normalize_path(&folder)));
    is_rooted(host_path) && !is_inside
}

/// Whether a folder is for data: it does not exist yet, or holds only files that Redis writes.
fn is_data_folder(folder: &Path, root: &BaseFolder) -> io::Result<bool> {
    if !folder.under(root).exists() {
        return Ok(true);
    }

    let mut names = Vec::new();
    for entry in fs::read_dir(folder.under(root))? {
        names.push(entry?.file_name().to_string_lossy().into_owned());
    }
    Ok(names.iter().all(|name| name.starts_with('.') || is_written_by_redis(name)))
}

fn is_written_by_redis(file_name: &str) -> bool {
    matches!(file_name, "appendonlydir" | "nodes.conf")
        || [".rdb", ".aof", ".log"].iter().any(|extension| file_name.ends_with(extension))
}

impl ServiceConverter<'_> {
    /// Mounts the `volumes`, `configs` and `secrets` of the service.
    pub(super) fn add_mounts(&mut self) {
        for entry in list(self.service, "/volumes") {
            self.mount_volume(entry);
        }
        for entry in list(self.service, "/configs") {
            self.mount_config_or_secret("configs", FileStore::ConfigMap, entry);
        }
        for entry in list(self.service, "/secrets") {
            self.mount_config_or_secret("secrets", FileStore::Secret, entry);
        }
    }

    /// Mounts one entry of `volumes`.
    fn mount_volume(&mut self, entry: &Value) {
        let source = MountSource::from_entry(entry);
        // A folder in memory needs no volume, because it is emptied at each start of the container.
        // `life.rs` records that in the Deployment.
        if source.is_in_memory(&self.project.model) {
            return;
        }

        let path = text(entry, "/target");
        let target = MountTarget {
            path,
            is_read_only: entry["read_only"] == true,
            place: self.place("volumes", path),
        };
        match source {
            // An `emptyDir` is removed with its pod, as an anonymous volume is by `down`.
            MountSource::Anonymous => {
                let volume = json!({ "emptyDir": {} });
                let mount = json!({ "mountPath": path });
                add_volume(&mut self.deployment, volume, mount, &target.place);
            }
            MountSource::Named(key) => self.mount_named_volume(key, entry, &target),
            MountSource::Bind(host_path) if !TIME_ZONE_FILES.contains(&path) => {
                self.mount_host_path(host_path, &target);
            }
            // The time zone is not mounted, and a tmpfs was handled above.
            MountSource::Bind(_) | MountSource::Tmpfs => {}
        }
    }

    fn mount_named_volume(&mut self, key: &str, entry: &Value, target: &MountTarget<'_>) {
        let claim_name = self.project.volume_name(key);
        let on_host = self.project.volume_identity(key);
        self.mount_claim(&claim_name, &on_host, target);

        if let Some(subpath) = entry.pointer("/volume/subpath") {
            let last = list(&self.deployment.json, MOUNTS_POINTER).len() - 1;
            let json_pointer = format!("{MOUNTS_POINTER}/{last}/subPath");
            pointer::set(&mut self.deployment.json, &json_pointer, subpath.clone());
        }
    }

    /// Converts a bind mount into a claim, or into a ConfigMap with copies of the files.
    fn mount_host_path(&mut self, host_path: &str, target: &MountTarget<'_>) {
        let project = self.project;
        let path = project.path(host_path);
        // The claim is named after the path within the project. Two checkouts, such as those of the
        // old and the new version, then use the same claim.
        let path_in_project =
            path.strip_prefix(&project.folder).unwrap_or(&path).display().to_string();

        // Untrusted manifests may not mount a path outside their repository, such as `/etc`.
        let is_refused = !project.trust.admits_path(&path);
        if is_refused {
            let refusal = project.trust.refuse_path(&path);
            let message = format!("{refusal}; an empty volume is mounted at {}", target.path);
            self.remarks.push((RemarkKind::Note, target.place.clone(), message));
        }

        if is_refused || needs_claim(&path, project.trust.root()) {
            let claim_name = format!("folder-{path_in_project}");
            self.mount_claim(&claim_name, &format!("folder {}", path.display()), target);
            if is_refused || is_outside_project(host_path, &project.path(".")) {
                let mounts = &mut service_mut(&mut self.deployment).mounts;
                mounts.outside_project.insert(target.path.to_owned(), target.place.clone());
                if Path::new(host_path).starts_with("/tmp") {
                    let folder = target.path.trim_end_matches('/').to_owned();
                    mounts.in_host_tmp.insert(folder, target.place.clone());
                }
            }
            return;
        }

        // `mount_files` appends the ConfigMap at this index, unless the files cannot be read.
        let config_map_index = self.mounted_objects.len();
        self.mount_files(FileStore::ConfigMap, &path, target);
        if let Some(config_map) = self.mounted_objects.get_mut(config_map_index) {
            annotate(config_map, BOUND_PATH_ANNOTATION, path_in_project);
        }
    }

    /// Mounts one entry of `field`, which is `configs` or `secrets`.
    fn mount_config_or_secret(&mut self, field: &str, store: FileStore, entry: &Value) {
        let project = self.project;
        let name = text(entry, "/source");
        let definition = &project.model[field][name];
        let target = MountTarget {
            path: text(entry, "/target"),
            is_read_only: true,
            place: self.place(field, name),
        };

        let file = text(definition, "/file");
        let path = project.path(file);
        if !file.is_empty() && path.under(project.trust.root()).exists() {
            self.mount_files(store, &path, &target);
        } else if let Some(inline_text) = definition["content"].as_str() {
            let place = project.source_map.place(&format!("/{field}/{name}/content"), "");
            // Column 0 means that the column is unknown.
            let content =
                MountedContent::from_text(name, inline_text, Place { column: 0, ..place });
            self.mount_content(store, content, &target);
        } else if store == FileStore::Secret {
            // A checkout often lacks its secret files, so a made-up password takes their place.
            let content = MountedContent::from_text(name, STAND_IN_PASSWORD, target.place.clone());
            self.mount_content(store, content, &target);
            let message = format!("a stand-in replaces the secret {name}, which is in no file");
            self.remarks.push((RemarkKind::Deviation, target.place, message));
        } else {
            let message = format!("{name} is no file, and {} does not get it", self.name);
            self.remarks.push((RemarkKind::Note, target.place, message));
        }
    }

    /// Mounts a claim, which outlives the pod. Services that use the same `name` share it.
    /// `on_host` describes the volume or folder that it stands for.
    fn mount_claim(&mut self, name: &str, on_host: &str, target: &MountTarget<'_>) {
        let mut claim = new_claim(name, &target.place);
        claim.json["metadata"]["annotations"] = json!({ VOLUME_ANNOTATION: on_host });
        self.mounted_objects.push(claim);

        let volume = json!({ "persistentVolumeClaim": { "claimName": to_kubernetes_name(name) } });
        let mount = json!({ "mountPath": target.path, "readOnly": target.is_read_only });
        add_volume(&mut self.deployment, volume, mount, &target.place);
    }

    /// Mounts the current content of a file or folder, or adds a remark if it cannot be read.
    fn mount_files(&mut self, store: FileStore, path: &Path, target: &MountTarget<'_>) {
        match MountedContent::read(path, self.project.trust.root()) {
            Ok(content) => self.mount_content(store, content, target),
            Err(error) => {
                let message = format!("{} does not get {}: {error}", self.name, target.path);
                self.remarks.push((RemarkKind::Note, target.place.clone(), message));
            }
        }
    }

    /// Stores the content in a new ConfigMap or Secret, and mounts that.
    fn mount_content(
        &mut self,
        store: FileStore,
        content: MountedContent,
        target: &MountTarget<'_>,
    ) {
        let name = to_kubernetes_name(&format!("{}-{}", self.deployment.name(), target.path));
        let volume = store.volume(&name, &content);
        let single_key = content.single_key.clone();
        self.mounted_objects.push(store.object(&name, content, &target.place));

        let Some(key) = single_key else {
            let mount = json!({ "mountPath": target.path, "readOnly": target.is_read_only });
            add_volume(&mut self.deployment, volume, mount, &target.place);
            return;
        };

        // A Sentinel saves its state in its config file, and does not start if it cannot write it.
        // A file from a ConfigMap is always read-only, so the Sentinel gets a copy.
        if !target.is_read_only && self.service["command"].to_string().contains("sentinel") {
            self.mount_writable_copy(volume, &key, target);
            return;
        }

        let mount =
            json!({ "mountPath": target.path, "subPath": key, "readOnly": target.is_read_only });
        add_volume(&mut self.deployment, volume, mount, &target.place);
    }

    /// Mounts a writable copy of the file `key` of a volume. An init container makes the copy.
    fn mount_writable_copy(&mut self, mut volume: Value, key: &str, target: &MountTarget<'_>) {
        let place = &target.place;
        let volumes_pointer = format!("{POD_POINTER}/volumes");
        let index = list(&self.deployment.json, &volumes_pointer).len();
        let original_name = format!("volume-{index}");
        // `add_volume` gives this name to the `emptyDir` below.
        let copy_name = format!("volume-{}", index + 1);

        volume["name"] = json!(original_name);
        append(&mut self.deployment, &volumes_pointer, volume, place);

        let init_container = json!({
            "name": format!("copy-{index}"),
            "image": self.service["image"],
            "command": ["sh", "-c", format!("cp /from/{key} /to/{key}")],
            "volumeMounts": [
                { "name": original_name, "mountPath": "/from" },
                { "name": copy_name, "mountPath": "/to" },
            ],
        });
        append(
            &mut self.deployment,
            &format!("{POD_POINTER}/initContainers"),
            init_container,
            place,
        );

        let mount = json!({ "mountPath": target.path, "subPath": key });
        add_volume(&mut self.deployment, json!({ "emptyDir": {} }), mount, place);
        service_mut(&mut self.deployment)
            .mounts
            .copied_files
            .insert(target.path.to_owned(), place.clone());
    }
}

impl FileStore {
    /// Returns a pod volume that refers to the object with this name.
    fn volume(self, name: &str, content: &MountedContent) -> Value {
        let (field, name_field) = match self {
            Self::ConfigMap => ("configMap", "name"),
            Self::Secret => ("secret", "secretName"),
        };
        let mut source = content.permissions();
        source[name_field] = json!(name);
        json!({ field: source })
    }

    /// Returns the ConfigMap or Secret that holds the content.
    fn object(self, name: &str, content: MountedContent, place: &Place) -> Object {
        let (kind, text_field, base64_field) = match self {
            Self::ConfigMap => ("ConfigMap", "data", "binaryData"),
            Self::Secret => ("Secret", "stringData", "data"),
        };
        let metadata = json!({ "name": name });
        let json =
            json!({ "apiVersion": "v1", "kind": kind, "metadata": metadata, text_field: {} });
        let mut object = Object::written(json, BTreeMap::new(), place.clone());

        for (key, BoundFile { bytes, source, .. }) in content.files {
            let (field, text) = match String::from_utf8(bytes) {
                Ok(text) => (text_field, text),
                Err(error) => (base64_field, STANDARD.encode(error.as_bytes())),
            };
            let json_pointer = pointer::join(&format!("/{field}"), &key);
            pointer::set(&mut object.json, &json_pointer, json!(text));
            object.places.insert(json_pointer, source);
        }
        object
    }
}
