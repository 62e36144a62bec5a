//! Computes and writes the files of volumes whose content comes from the API: `configMap`,
//! `secret`, `downwardAPI` and `projected`. The kubelet of the local target uses this when a pod
//! starts, and later to refresh the files.

use super::super::{
    super::{
        json::{has, key_of, list, number, text},
        store::ClusterStore,
    },
    fields,
};
use redis_conformance_manifest::json::bytes;
use serde_json::Value;
use std::{
    fs::{self, DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, PermissionsExt, chown, symlink},
    path::{Component, Path},
    slice,
};

pub(super) const DEFAULT_FILE_MODE: u32 = 0o644;
const DIRECTORY_MODE: u32 = 0o755;
/// The mode bits that an `fsGroup` adds to a file: read access for the owner and the group.
const GROUP_FILE_BITS: u32 = 0o440;
/// The mode bits that an `fsGroup` adds to a directory: setgid, and read and search access.
const GROUP_DIRECTORY_BITS: u32 = 0o2550;
/// The symlink in a volume that points to the directory with the current files.
const DATA_LINK: &str = "..data";

/// One file of a volume.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in super::super) struct VolumeFile {
    /// The path relative to the volume.
    pub(super) path: String,
    pub(super) bytes: Vec<u8>,
    pub(super) mode: u32,
}

/// Returns the files of a volume. The error is the kubelet's message.
pub(super) fn volume_files(
    store: &ClusterStore,
    pod: &Value,
    volume: &Value,
) -> Result<Vec<VolumeFile>, String> {
    let projected = &volume["projected"];
    // A `projected` volume lists several sources. A plain `configMap`, `secret` or `downwardAPI`
    // volume has the same shape as one of them, so it is read as a list of one.
    let projections =
        if projected.is_null() { slice::from_ref(volume) } else { list(projected, "/sources") };
    let volume_mode = mode_or(projected, "/defaultMode", DEFAULT_FILE_MODE);

    let mut files: Vec<VolumeFile> = Vec::new();
    for projection in projections {
        for kind in ["configMap", "secret", "downwardAPI"] {
            if !has(projection, &format!("/{kind}")) {
                continue;
            }

            let source = &projection[kind];
            let default_mode = mode_or(source, "/defaultMode", volume_mode);
            let source_files = if kind == "downwardAPI" {
                downward_api_files(pod, source, default_mode)?
            } else {
                object_files(store, pod, kind, source, default_mode)?
            };

            // A later file replaces an earlier one with the same path.
            for file in source_files {
                files.retain(|other| other.path != file.path);
                files.push(file);
            }
        }
    }
    Ok(files)
}

pub(super) fn mode_or(object: &Value, pointer: &str, default: u32) -> u32 {
    number(object, pointer).and_then(|mode| u32::try_from(mode).ok()).unwrap_or(default)
}

/// Returns the file that an entry of `items` describes.
fn item_file(item: &Value, bytes: Vec<u8>, default_mode: u32) -> VolumeFile {
    let path = text(item, "/path").to_owned();
    VolumeFile { path, bytes, mode: mode_or(item, "/mode", default_mode) }
}

fn downward_api_files(
    pod: &Value,
    source: &Value,
    default_mode: u32,
) -> Result<Vec<VolumeFile>, String> {
    let mut files = Vec::new();
    for item in list(source, "/items") {
        let value = if has(item, "/fieldRef") {
            fields::field_value(pod, text(item, "/fieldRef/fieldPath"))?
        } else {
            // A volume has no container of its own, so the reference must name one.
            fields::resource_value(pod, &Value::Null, &item["resourceFieldRef"])?
        };
        files.push(item_file(item, value.into_bytes(), default_mode));
    }
    Ok(files)
}

/// Returns the files of a source whose `kind` is `configMap` or `secret`.
fn object_files(
    store: &ClusterStore,
    pod: &Value,
    kind: &str,
    source: &Value,
    default_mode: u32,
) -> Result<Vec<VolumeFile>, String> {
    let is_secret = kind == "secret";
    let is_optional = source["optional"] == true;
    let object_kind = if is_secret { "Secret" } else { "ConfigMap" };
    let name = if is_secret { secret_name(source) } else { text(source, "/name") };

    let namespace = text(pod, "/metadata/namespace");
    let object = match store.get(&key_of(object_kind, namespace, name)) {
        Some(object) => object,
        None if is_optional => return Ok(Vec::new()),
        None => return Err(format!("{} {name:?} not found", object_kind.to_lowercase())),
    };

    let items = list(source, "/items");
    if items.is_empty() {
        return Ok(file_for_each_key(&object, is_secret, default_mode));
    }

    let mut files = Vec::new();
    for item in items {
        let key = text(item, "/key");
        match read_key(&object, is_secret, key) {
            Some(bytes) => files.push(item_file(item, bytes, default_mode)),
            None if is_optional => {}
            None => {
                let noun = if is_secret { "secret" } else { "config" };
                return Err(format!("references non-existent {noun} key: {key}"));
            }
        }
    }
    Ok(files)
}

/// Returns the name of a source's Secret. A `secret` volume has it in `secretName`, and a
/// projection in `name`.
fn secret_name(source: &Value) -> &str {
    let name = source.get("secretName").or(source.get("name"));
    name.and_then(Value::as_str).unwrap_or_default()
}

pub(super) fn file_for_each_key(object: &Value, is_secret: bool, mode: u32) -> Vec<VolumeFile> {
    let mut files = Vec::new();
    for field in ["data", "binaryData"] {
        let Some(entries) = object[field].as_object() else { continue };
        for key in entries.keys() {
            if let Some(bytes) = read_key(object, is_secret, key) {
                files.push(VolumeFile { path: key.clone(), bytes, mode });
            }
        }
    }
    files
}

/// Returns the decoded value of a key of a ConfigMap or Secret, or `None` if the key is missing.
fn read_key(object: &Value, is_secret: bool, key: &str) -> Option<Vec<u8>> {
    match object["data"].get(key) {
        // `bytes` decodes base64. That cannot fail, because admission rejects an invalid Secret.
        Some(value) if is_secret => Some(bytes(value).unwrap_or_default()),
        Some(value) => Some(value.as_str().unwrap_or_default().as_bytes().to_vec()),
        None => object["binaryData"].get(key).and_then(bytes),
    }
}

/// Writes the files into a volume as the kubelet does, unless they are up to date.
///
/// The files go into a new directory, to which the symlink `..data` is then switched atomically.
/// Each top-level name in the volume is a symlink into `..data`.
pub(in super::super) fn write(
    volume: &Path,
    files: &[VolumeFile],
    fs_group: Option<u32>,
) -> io::Result<()> {
    let data_link = volume.join(DATA_LINK);
    let old_name = fs::read_link(&data_link).ok();
    if old_name.is_some() && is_up_to_date(&data_link, files)? {
        return Ok(());
    }

    // A real kubelet names the directory after the current time. This name has the same form, but
    // its time is fixed, and only the counter at its end changes.
    let generation = old_name.as_deref().and_then(parse_generation).unwrap_or(0) + 1;
    let new_name = format!("..2006_01_02_15_04_05.{generation:09}");
    let directory = volume.join(&new_name);
    if directory.exists() {
        fs::remove_dir_all(&directory)?;
    }
    make_directory(&directory, fs_group)?;
    set_directory_access(volume, fs_group)?;

    for file in files {
        write_file(&directory, file, fs_group)?;
        if let Some(Component::Normal(top_level)) = Path::new(&file.path).components().next() {
            ensure_symlink(&Path::new(DATA_LINK).join(top_level), &volume.join(top_level))?;
        }
    }

    // Switch `..data` to the new directory.
    let temporary_link = volume.join("..data_tmp");
    ensure_symlink(Path::new(&new_name), &temporary_link)?;
    fs::rename(temporary_link, data_link)?;

    if let Some(old_name) = old_name {
        remove_dangling_symlinks(volume)?;
        fs::remove_dir_all(volume.join(old_name))?;
    }
    Ok(())
}

/// Whether the directory holds exactly these files, with the same content.
fn is_up_to_date(directory: &Path, files: &[VolumeFile]) -> io::Result<bool> {
    for file in files {
        let is_equal = fs::read(directory.join(&file.path)).is_ok_and(|bytes| bytes == file.bytes);
        if !is_equal {
            return Ok(false);
        }
    }
    Ok(count_files(directory)? == files.len())
}

/// Reads the counter at the end of a data directory's name.
fn parse_generation(name: &Path) -> Option<u32> {
    name.extension()?.to_str()?.parse().ok()
}

/// Writes one file below `directory`, and creates its parent directories.
fn write_file(directory: &Path, file: &VolumeFile, fs_group: Option<u32>) -> io::Result<()> {
    let relative = Path::new(&file.path);
    if !relative.components().all(|component| matches!(component, Component::Normal(_))) {
        let message = format!("{:?} is no path of a volume's file", file.path);
        return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
    }

    if let Some(relative_parent) = relative.parent() {
        let mut parent = directory.to_owned();
        for component in relative_parent.components() {
            parent.push(component);
            if !parent.exists() {
                make_directory(&parent, fs_group)?;
            }
        }
    }

    let path = directory.join(relative);
    fs::write(&path, &file.bytes)?;
    // The group can read its files, whatever their mode says.
    let mode = if fs_group.is_some() { file.mode | GROUP_FILE_BITS } else { file.mode };
    chown(&path, None, fs_group)?;
    fs::set_permissions(&path, Permissions::from_mode(mode & 0o7777))
}

/// Removes the symlinks to files that the volume no longer has.
fn remove_dangling_symlinks(volume: &Path) -> io::Result<()> {
    for entry in fs::read_dir(volume)? {
        let path = entry?.path();
        if fs::symlink_metadata(&path)?.is_symlink() && !path.exists() {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

/// Counts the files in a directory and its subdirectories.
fn count_files(directory: &Path) -> io::Result<usize> {
    let mut count = 0;
    for entry in fs::read_dir(directory)? {
        let entry = entry?;
        count += if entry.file_type()?.is_dir() { count_files(&entry.path())? } else { 1 };
    }
    Ok(count)
}

fn make_directory(path: &Path, fs_group: Option<u32>) -> io::Result<()> {
    DirBuilder::new().mode(DIRECTORY_MODE).create(path)?;
    set_directory_access(path, fs_group)
}

/// Sets the group and the mode of a directory.
fn set_directory_access(path: &Path, fs_group: Option<u32>) -> io::Result<()> {
    chown(path, None, fs_group)?;
    let mode =
        if fs_group.is_some() { DIRECTORY_MODE | GROUP_DIRECTORY_BITS } else { DIRECTORY_MODE };
    fs::set_permissions(path, Permissions::from_mode(mode))
}

/// Creates a symlink, unless `link` exists already.
fn ensure_symlink(target: &Path, link: &Path) -> io::Result<()> {
    match symlink(target, link) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    fn store() -> ClusterStore {
        let store = ClusterStore::new();
        store.create(json!({ "kind": "ConfigMap", "metadata": { "namespace": "n", "name": "config" }, "data": { "redis.conf": "port 1", "b": "2" } })).expect("new");
        store
            .create(json!({ "kind": "Secret", "metadata": { "namespace": "n", "name": "secret" }, "data": { "password": "cHc=" } }))
            .expect("new");
        store
    }

    #[rstest]
    #[case(json!({ "configMap": { "name": "config" } }), &[("redis.conf", "port 1", 0o644), ("b", "2", 0o644)])]
    #[case(json!({ "configMap": { "name": "config", "items": [{ "key": "b", "path": "x/y", "mode": 256 }] } }), &[("x/y", "2", 0o400)])]
    #[case(json!({ "secret": { "secretName": "secret", "defaultMode": 256 } }), &[("password", "pw", 0o400)])]
    #[case(json!({ "secret": { "secretName": "none", "optional": true } }), &[])]
    #[case(json!({ "projected": { "sources": [{ "secret": { "name": "secret" } }, { "downwardAPI": { "items": [{ "path": "name", "fieldRef": { "fieldPath": "metadata.name" } }] } }] } }), &[("password", "pw", 0o644), ("name", "p", 0o644)])]
    fn files_come_from_the_api(#[case] volume: Value, #[case] expected: &[(&str, &str, u32)]) {
        let pod = json!({ "metadata": { "namespace": "n", "name": "p" } });
        let files = volume_files(&store(), &pod, &volume).expect("complete");
        let files: Vec<_> = files
            .iter()
            .map(|file| {
                (file.path.as_str(), std::str::from_utf8(&file.bytes).expect("text"), file.mode)
            })
            .collect();
        assert_eq!(files, expected);
    }

    #[rstest]
    #[case(json!({ "configMap": { "name": "none" } }), "configmap \"none\" not found")]
    #[case(json!({ "secret": { "secretName": "secret", "items": [{ "key": "k", "path": "p" }] } }), "references non-existent secret key: k")]
    fn what_is_missing_is_reported(#[case] volume: Value, #[case] words: &str) {
        let pod = json!({ "metadata": { "namespace": "n", "name": "p" } });
        assert_eq!(volume_files(&store(), &pod, &volume), Err(words.to_owned()));
    }

    #[test]
    fn files_are_reached_through_the_data_link_with_their_modes() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let files = [VolumeFile { path: "a/b".into(), bytes: b"x".to_vec(), mode: 0o400 }];
        write(directory.path(), &files, None)?;
        write(directory.path(), &files, None)?;
        assert_eq!(fs::read(directory.path().join("a/b"))?, b"x");
        assert_eq!(
            fs::metadata(directory.path().join("a/b"))?.permissions().mode() & 0o7777,
            0o400
        );
        assert!(fs::symlink_metadata(directory.path().join("a"))?.is_symlink());
        Ok(())
    }

    #[test]
    fn renewed_files_take_the_place_of_the_old_ones() -> io::Result<()> {
        let directory = tempfile::tempdir()?;
        let file = |path: &str, bytes: &str| VolumeFile {
            path: path.into(),
            bytes: bytes.into(),
            mode: 0o644,
        };
        write(directory.path(), &[file("a", "1"), file("b", "1")], None)?;
        let mounted = fs::canonicalize(directory.path().join("a"))?;
        write(directory.path(), &[file("a", "2"), file("c", "1")], None)?;
        assert_eq!(fs::read(directory.path().join("a"))?, b"2");
        assert!(
            !mounted.exists()
                && !directory.path().join("b").exists()
                && directory.path().join("c").exists()
        );
        assert_eq!(fs::read_dir(directory.path())?.count(), 4);
        Ok(())
    }
}
