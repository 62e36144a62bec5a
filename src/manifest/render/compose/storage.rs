//! What a service finds in its file system: named volumes and folders for data as claims, anonymous
//! volumes, and files with their content.

use super::{
    STAND_IN_PASSWORD,
    names::allowed,
    service::{POD, Pod, append},
};
use crate::{
    base::root::{Root, Under as _},
    manifest::{
        Family, ManifestError, ManifestSet, Object, Place, Roles, Workload,
        object::{
            files,
            json::{list, map, text},
            pointer,
        },
        redis::roles::{Redis, Sentinel, Server, Volume},
    },
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

pub(super) const MOUNTS: &str = "/spec/template/spec/containers/0/volumeMounts";

/// The name of the volume that stands for a container's own files, which a restart keeps and a new
/// container lacks.
pub(crate) const CONTAINER_LAYER: &str = "container-layer";
/// The name of an anonymous volume that the image declares.
const OF_IMAGE: &str = "volume-of-image";
/// The init container that gives a new volume its owner.
const NEW_VOLUME: &str = "new-volume";
/// The start of a key in `Object::places`. The path of a bound file follows, of which the container
/// gets a copy.
const COPIED: &str = "/copied-file/";
/// Files of the host that only set the time zone.
const TIME_ZONE: [&str; 3] = ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo"];

/// What a path in a container is kept on.
#[derive(Debug, PartialEq, Eq)]
enum Source {
    Named(String),
    Anonymous,
    Memory,
    Path(String),
}

/// The source and target of an entry of `volumes`, and whether it is read-only.
fn mount(entry: &Value) -> (Source, String, bool) {
    let source = match (text(entry, "/type"), text(entry, "/source")) {
        ("tmpfs", _) => Source::Memory,
        ("image" | "npipe", _) | (_, "") => Source::Anonymous,
        ("bind", path) => Source::Path(path.to_owned()),
        (_, name) => Source::Named(name.to_owned()),
    };
    (source, text(entry, "/target").to_owned(), entry["read_only"] == true)
}

/// The path on the host that the service binds to this one.
pub(super) fn bound_to(service: &Value, path: &str) -> Option<String> {
    list(service, "/volumes").iter().map(mount).find_map(|(source, target, _)| match source {
        Source::Path(source) if target == path => Some(source),
        _ => None,
    })
}

/// Whether a named volume is in memory, which is empty after each stop.
fn is_tmpfs(model: &Value, name: &str) -> bool {
    model["volumes"][name]["driver_opts"]["type"] == "tmpfs"
}

/// The folders that a service keeps in memory, which a restart empties.
pub(super) fn in_memory(model: &Value, service: &Value) -> Vec<String> {
    let is_memory = |source: &Source| {
        *source == Source::Memory || matches!(source, Source::Named(name) if is_tmpfs(model, name))
    };
    let mounts = list(service, "/volumes")
        .iter()
        .map(mount)
        .filter(|(source, ..)| is_memory(source))
        .map(|(_, target, _)| target);
    list(service, "/tmpfs")
        .iter()
        .filter_map(|entry| entry.as_str()?.split(':').next())
        .map(str::to_owned)
        .chain(mounts)
        .collect()
}

pub(super) fn is_in_memory(model: &Value, service: &Value, path: &str) -> bool {
    in_memory(model, service).iter().any(|folder| Path::new(path).starts_with(folder))
}

/// Keeps those folders writable under a read-only root.
pub(super) fn mount_memory(deployment: &mut Object, model: &Value, service: &Value, place: &Place) {
    for folder in in_memory(model, service) {
        put(
            deployment,
            json!({ "emptyDir": { "medium": "Memory" } }),
            json!({ "mountPath": folder }),
            place,
        );
    }
}

pub(super) fn named_volumes(service: &Value) -> impl Iterator<Item = String> {
    list(service, "/volumes").iter().filter_map(|entry| {
        if let (Source::Named(name), ..) = mount(entry) { Some(name) } else { None }
    })
}

/// Mounts a volume at a data directory that the file does not mount: one that the image declares,
/// or the container's own files.
pub(super) fn implicit(deployment: &mut Object, target: &str, is_declared: bool, place: &Place) {
    let name = if is_declared { OF_IMAGE } else { CONTAINER_LAYER };
    put(deployment, json!({ "name": name, "emptyDir": {} }), json!({ "mountPath": target }), place);
}

/// The set with the volumes that pulled images declare, by image, instead of those that their tags
/// suggest.
pub(crate) fn with_image_volumes(
    set: &ManifestSet,
    declared: &BTreeMap<String, Vec<PathBuf>>,
) -> ManifestSet {
    let mut set = set.clone();
    for service in set.objects.iter_mut().filter(|object| object.is_of_compose()) {
        let Some(volumes) = service
            .str_at(&format!("{POD}/containers/0/image"))
            .and_then(|image| declared.get(image))
        else {
            continue;
        };
        let is_implicit =
            |entry: &Value| entry["name"] == OF_IMAGE || entry["name"] == CONTAINER_LAYER;
        let find = |list: &str| {
            service.items_at(list).find(|(_, entry)| is_implicit(entry)).map(|(at, _)| at)
        };
        let Some((mount, volume)) = find(MOUNTS).zip(find(&format!("{POD}/volumes"))) else {
            continue;
        };
        let directory = Path::new(text(&service.json, &format!("{mount}/mountPath")));
        let name = if volumes.iter().any(|volume| directory.starts_with(volume)) {
            OF_IMAGE
        } else {
            CONTAINER_LAYER
        };
        let of_init: Vec<String> = service
            .items_at(&format!("{POD}/initContainers"))
            .filter_map(|(init, _)| find(&format!("{init}/volumeMounts")))
            .collect();
        for at in [mount, volume].into_iter().chain(of_init) {
            pointer::set(&mut service.json, &format!("{at}/name"), name.into());
        }
    }
    set
}

/// Whether the data directory of a service begins with the owner that it has in the image.
pub(crate) fn has_owner_of_image(service: &Object) -> bool {
    service.is_of_compose()
        && list(&service.json, &format!("{POD}/initContainers"))
            .iter()
            .any(|init| init["name"] == NEW_VOLUME)
}

/// Whether this container of a pod or a pod template is one of ours, which prepares a volume.
/// Docker needs no tool of the image for that.
pub(crate) fn prepares_volume(pod: &Value, container: &Value) -> bool {
    let name = text(container, "/name");
    let is_init = list(pod, "/spec/initContainers").contains(container);
    pod["metadata"]["labels"][super::SERVICE].is_string()
        && is_init
        && (name == NEW_VOLUME || name.starts_with("copy-"))
}

/// The directory of the image whose owner and mode such a container reads.
#[cfg(target_os = "linux")]
pub(crate) fn directory_of_image(container: &Value) -> Option<&Path> {
    container["command"][3].as_str().map(Path::new)
}

/// Whether Redis depends on the owner of a new volume: it has a `user`, or root lacks a capability.
fn depends_on_owner(deployment: &Object, redis: &Redis) -> bool {
    let has = |name: &str| {
        Workload::of(deployment)
            .is_some_and(|pod| pod.containers().all(|container| container.has_capability(name)))
    };
    let user = deployment
        .at(&format!("{POD}/securityContext/runAsUser"))
        .and_then(Value::as_u64)
        .unwrap_or(0);
    match &redis.data.volume {
        // A folder of the host is taken to belong to the user that Redis runs as.
        Volume::Claim { name, .. } if name.starts_with("folder-") => {
            user == 0 && has("SETUID") && !has("CHOWN")
        }
        Volume::Claim { .. } | Volume::EmptyDir { .. } | Volume::Container if user == 0 => {
            !has("CHOWN") || !has("DAC_OVERRIDE")
        }
        Volume::Claim { .. } => true,
        Volume::EmptyDir { .. } | Volume::Container => {
            user != 999 && redis.server.id.image.family() == Some(Family::Redis)
        }
        _ => false,
    }
}

/// Docker gives a new volume the owner and mode of the image's directory.
pub(super) fn give_owner_of_image(deployment: &mut Object, redis: &Redis) {
    let context = format!("{POD}/securityContext");
    let path =
        if redis.data.mount_path.is_empty() { &redis.data.dir } else { &redis.data.mount_path };
    let mount = list(&deployment.json, MOUNTS)
        .iter()
        .find(|mount| Path::new(text(mount, "/mountPath")) == Path::new(path));
    let Some(volume) =
        mount.filter(|_| depends_on_owner(deployment, redis)).map(|mount| mount["name"].clone())
    else {
        return;
    };
    let script = r#"[ -n "$(ls -A /new)" ] || { [ -d "$0" ] || set -- /; chown "$(stat -c %u:%g "${1:-$0}")" /new; chmod "$(stat -c %a "${1:-$0}")" /new; }"#;
    let copy = json!({
        "name": NEW_VOLUME, "image": deployment.at(&format!("{}/image", redis.server.id.pointer)), "securityContext": { "runAsUser": 0 },
        "command": ["sh", "-c", script, path],
        "volumeMounts": [{ "name": volume, "mountPath": "/new" }],
    });
    append(deployment, &format!("{POD}/initContainers"), copy, &redis.data.place);
    pointer::remove(&mut deployment.json, &format!("{context}/fsGroup"));
}

fn put(deployment: &mut Object, mut volume: Value, mut mount: Value, place: &Place) {
    if volume["name"].is_null() {
        volume["name"] =
            json!(format!("volume-{}", list(&deployment.json, &format!("{POD}/volumes")).len()));
    }
    mount["name"] = volume["name"].clone();
    append(deployment, &format!("{POD}/volumes"), volume, place);
    append(deployment, MOUNTS, mount, place);
}

fn claim(name: &str, place: &Place) -> Object {
    let claim = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": allowed(name) },
        "spec": { "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } },
    });
    Object::made(claim, place.clone())
}

/// Where Redis writes into a mounted folder that has other files too, replaces that mount by a
/// claim with copies of them. Gives the claim.
pub(super) fn claim_for_mixed_folder(set: &mut ManifestSet, redis: &Redis) -> Option<Object> {
    let below = Path::new(&redis.data.dir).strip_prefix(&redis.data.mount_path).ok()?;
    let last = format!("mkdir -p {}", shlex::try_quote(&format!("/to/{}", below.display())).ok()?);
    claim_with_copies(set, &redis.server, &redis.data.mount, last, &redis.data.place)
}

/// The same for the folder of a Sentinel's config file, which it rewrites. Sentinels that share the
/// file are not tested.
pub(super) fn claim_for_sentinel_folder(
    set: &mut ManifestSet,
    sentinel: &Sentinel,
    all: &[Sentinel],
) -> Option<Object> {
    let server = &sentinel.server;
    let file = server.config.files.first()?;
    let is_its_folder =
        |mount: &Value| Path::new(file).parent() == Some(Path::new(text(mount, "/mountPath")));
    let deployment = set.get(&server.id.workload)?;
    let (mount, _) = deployment.items_at(MOUNTS).find(|(_, mount)| is_its_folder(mount))?;
    let place = deployment.place_of(&mount);
    let claim = claim_with_copies(set, server, &mount, "chmod -R a+w /to".to_owned(), &place)?;

    let deployment = set.objects.iter_mut().find(|object| object.key() == server.id.workload)?;
    deployment.places.insert(format!("{COPIED}{file}"), place.clone());
    let source = |one: &Sentinel| one.monitors.first().map(|monitor| monitor.place.file.clone());
    if server.replicas > Some(1)
        || all.iter().filter(|other| source(other) == source(sentinel)).count() > 1
    {
        let reason = format!(
            "several Sentinels rewrite the bound file {file}, and here each would get a copy; \
             give each a file of its own"
        );
        deployment.set_obstacle(place, reason);
    }
    Some(claim)
}

/// `None` unless the mount is a writable folder of the project. `last` runs after the copying.
fn claim_with_copies(
    set: &mut ManifestSet,
    server: &Server,
    mount: &str,
    last: String,
    place: &Place,
) -> Option<Object> {
    let volumes = format!("{POD}/volumes");
    let deployment = set.get(&server.id.workload)?;
    let from = deployment.at(mount).filter(|mount| mount["readOnly"] == false)?["name"].clone();
    let name =
        list(&deployment.json, &volumes).iter().find(|volume| volume["name"] == from)?["configMap"]
            ["name"]
            .as_str()?
            .to_owned();
    let files = set.of_kind("ConfigMap").find(|files| files.name() == name)?;
    let mut script: Vec<String> =
        map(&files.json, "/data").keys().map(|key| format!("cp /from/{key} /to/{key}")).collect();
    script.push(last);
    let copy = json!({
        "name": "copy-data", "image": deployment.at(&format!("{}/image", server.id.pointer)), "command": ["sh", "-ec", script.join("\n")],
        "volumeMounts": [{ "name": from, "mountPath": "/from" }, { "name": "data", "mountPath": "/to" }],
    });

    let deployment = set.objects.iter_mut().find(|object| object.key() == server.id.workload)?;
    append(deployment, &format!("{POD}/initContainers"), copy, place);
    append(
        deployment,
        &volumes,
        json!({ "name": "data", "persistentVolumeClaim": { "claimName": format!("folder-{name}") } }),
        place,
    );
    pointer::set(&mut deployment.json, &format!("{mount}/name"), json!("data"));
    Some(claim(&format!("folder-{name}"), place))
}

/// The set with a claim for each anonymous volume: `docker compose up` passes those on to the
/// container that it creates again.
pub(crate) fn keep_anonymous_volumes(set: &ManifestSet) -> ManifestSet {
    let mut set = set.clone();
    for redis in Roles::of(&set).redis {
        let (id, volumes) = (&redis.server.id, format!("{POD}/volumes"));
        let Some(service) = set.objects.iter_mut().find(|object| object.key() == id.workload)
        else {
            continue;
        };
        let mount =
            service.at(&redis.data.mount).map(|mount| mount["name"].clone()).unwrap_or_default();
        let is_anonymous =
            |volume: &Value| volume["name"] == mount && volume["emptyDir"].is_object();
        let at =
            service.items_at(&volumes).find(|(_, volume)| is_anonymous(volume)).map(|(at, _)| at);
        if let Some(at) = at.filter(|_| service.is_of_compose() && !service.has_data_in_container())
        {
            let claim = claim(
                &format!("anonymous-{}-{}", service.name(), redis.data.mount_path),
                &service.place_of(&at),
            );
            pointer::set(
                &mut service.json,
                &at,
                json!({ "name": mount, "persistentVolumeClaim": { "claimName": claim.name() } }),
            );
            set.objects.push(claim);
            set.settle();
        }
    }
    set
}

/// Whether a folder is for data: there is none yet, or nothing in it but what Redis writes.
fn is_for_data(folder: &Path, root: &Root) -> io::Result<bool> {
    if !folder.under(root).exists() {
        return Ok(true);
    }
    let names = fs::read_dir(folder.under(root))?
        .map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned()));
    let names: Vec<String> = names.collect::<io::Result<_>>()?;
    Ok(names.iter().all(|name| {
        name == "appendonlydir"
            || name == "nodes.conf"
            || name.starts_with('.')
            || [".rdb", ".aof", ".log"].iter().any(|end| name.ends_with(end))
    }))
}

impl Pod<'_> {
    pub(super) fn storage(&mut self) {
        let root = self.project.trust.root();
        for entry in list(self.service, "/volumes") {
            let (source, target, read_only) = mount(entry);
            let place = self.place("volumes", &target);
            match source {
                // It is gone with its pod, as an anonymous volume is with `down`.
                Source::Anonymous => put(
                    &mut self.deployment,
                    json!({ "emptyDir": {} }),
                    json!({ "mountPath": target }),
                    &place,
                ),
                // Its `Life` empties these at each start.
                Source::Memory => {}
                Source::Named(name) if is_tmpfs(&self.project.model, &name) => {}
                Source::Named(name) => {
                    self.claim(
                        &self.project.volume_name(&name),
                        &self.project.volume(&name),
                        &target,
                        read_only,
                        &place,
                    );
                    if let Some(below) = entry.pointer("/volume/subpath") {
                        let last = list(&self.deployment.json, MOUNTS).len() - 1;
                        pointer::set(
                            &mut self.deployment.json,
                            &format!("{MOUNTS}/{last}/subPath"),
                            below.clone(),
                        );
                    }
                }
                Source::Path(_) if TIME_ZONE.contains(&target.as_str()) => {}
                Source::Path(path) => {
                    let path = self.project.path(&path);
                    // The name must be the same in every copy of the project.
                    let in_project = path
                        .strip_prefix(&self.project.folder)
                        .unwrap_or(&path)
                        .display()
                        .to_string();
                    let name = format!("folder-{in_project}");
                    if !self.project.trust.admits_path(&path) {
                        self.remarks.push((
                            place.clone(),
                            format!(
                                "{}; an empty volume is mounted at {target}",
                                self.project.trust.refuse_path(&path)
                            ),
                        ));
                        self.claim(
                            &name,
                            &format!("folder {}", path.display()),
                            &target,
                            read_only,
                            &place,
                        );
                    } else if is_for_data(&path, root).is_ok_and(|is_for_data| {
                        is_for_data || path.under(root).is_dir() && content(&path, root).is_err()
                    }) {
                        self.claim(
                            &name,
                            &format!("folder {}", path.display()),
                            &target,
                            read_only,
                            &place,
                        );
                    } else {
                        let earlier = self.others.len();
                        self.files("ConfigMap", &path, &target, read_only, &place);
                        if let Some(files) = self.others.get_mut(earlier) {
                            super::annotate(files, super::BOUND_PATH, in_project);
                        }
                    }
                }
            }
        }
        for (field, kind) in [("configs", "ConfigMap"), ("secrets", "Secret")] {
            for entry in list(self.service, &format!("/{field}")) {
                let (name, target) = (text(entry, "/source"), text(entry, "/target").to_owned());
                let place = self.place(field, name);
                let definition = &self.project.model[field][name];
                match (
                    definition["file"]
                        .as_str()
                        .filter(|path| !path.is_empty())
                        .map(|path| self.project.path(path)),
                    definition["content"].as_str(),
                ) {
                    (Some(path), _) if path.under(root).exists() => {
                        self.files(kind, &path, &target, true, &place);
                    }
                    (_, Some(text)) => {
                        let written =
                            self.project.written.place(&format!("/{field}/{name}/content"), "");
                        self.mount_texts(
                            kind,
                            (vec![(Place { column: 0, ..written }, text.to_owned())], 0o444),
                            Some(name),
                            &target,
                            true,
                            &place,
                        );
                    }
                    _ if kind == "Secret" => {
                        self.mount_texts(
                            kind,
                            (vec![(place.clone(), STAND_IN_PASSWORD.into())], 0o444),
                            Some(name),
                            &target,
                            true,
                            &place,
                        );
                        self.remarks.push((
                            place,
                            format!("a stand-in replaces the secret {name}, which is in no file"),
                        ));
                    }
                    _ => self.remarks.push((
                        place,
                        format!("{name} is no file, and {} does not get it", self.name),
                    )),
                }
            }
        }
    }

    /// A claim that outlives the pod; services with the same one share it.
    fn claim(&mut self, name: &str, on_host: &str, target: &str, read_only: bool, place: &Place) {
        let mut object = claim(name, place);
        object.json["metadata"]["annotations"] = json!({ super::VOLUME: on_host });
        self.others.push(object);
        let volume = json!({ "persistentVolumeClaim": { "claimName": allowed(name) } });
        put(
            &mut self.deployment,
            volume,
            json!({ "mountPath": target, "readOnly": read_only }),
            place,
        );
    }

    /// A file, or those of a folder, with their content as it is now.
    fn files(&mut self, kind: &str, path: &Path, target: &str, read_only: bool, place: &Place) {
        let (files, mode) = match content(path, self.project.trust.root()) {
            Ok(read) => read,
            Err(error) => {
                return self.remarks.push((
                    place.clone(),
                    format!("{} does not get {target}: {error}", self.name),
                ));
            }
        };
        let single = files.first().filter(|(file, _)| file == path).map(|(file, _)| key(file));
        let texts = files.into_iter().map(|(file, text)| (Place::of_file(file), text)).collect();
        self.mount_texts(kind, (texts, mode), single.as_deref(), target, read_only, place);
    }

    /// Mounts texts with this mode as the files of a folder, or as a single file with that key.
    fn mount_texts(
        &mut self,
        kind: &str,
        (texts, mode): (Vec<(Place, String)>, u32),
        single: Option<&str>,
        target: &str,
        read_only: bool,
        place: &Place,
    ) {
        let name = allowed(&format!("{}-{target}", self.deployment.name()));
        let (field, volume) = match kind {
            "Secret" => {
                ("stringData", json!({ "secret": { "secretName": name, "defaultMode": mode } }))
            }
            _ => ("data", json!({ "configMap": { "name": name, "defaultMode": mode } })),
        };
        let json =
            json!({ "apiVersion": "v1", "kind": kind, "metadata": { "name": name }, field: {} });
        let mut object = Object::made(json, place.clone());
        for (written, text) in texts {
            let at = pointer::join(
                &format!("/{field}"),
                &single.map_or_else(|| key(&written.file), str::to_owned),
            );
            pointer::set(&mut object.json, &at, json!(text));
            object.places.insert(at, written);
        }
        self.others.push(object);
        match single {
            // It keeps what it learns in its configuration, and does not start where it cannot.
            Some(key) if !read_only && self.service["command"].to_string().contains("sentinel") => {
                self.copy(volume, key, target, place);
            }
            Some(key) => put(
                &mut self.deployment,
                volume,
                json!({ "mountPath": target, "subPath": key, "readOnly": read_only }),
                place,
            ),
            None => put(
                &mut self.deployment,
                volume,
                json!({ "mountPath": target, "readOnly": read_only }),
                place,
            ),
        }
    }

    /// Mounts a copy of a file, which can be written to.
    fn copy(&mut self, mut volume: Value, key: &str, target: &str, place: &Place) {
        let volumes = format!("{POD}/volumes");
        let number = list(&self.deployment.json, &volumes).len();
        let (from, to) = (format!("volume-{number}"), format!("volume-{}", number + 1));
        volume["name"] = json!(from);
        append(&mut self.deployment, &volumes, volume, place);
        let copy = json!({
            "name": format!("copy-{number}"), "image": self.service["image"], "command": ["sh", "-c", format!("cp /from/{key} /to/{key}")],
            "volumeMounts": [{ "name": from, "mountPath": "/from" }, { "name": to, "mountPath": "/to" }],
        });
        append(&mut self.deployment, &format!("{POD}/initContainers"), copy, place);
        put(
            &mut self.deployment,
            json!({ "emptyDir": {} }),
            json!({ "mountPath": target, "subPath": key }),
            place,
        );
        self.deployment.places.insert(format!("{COPIED}{target}"), place.clone());
    }
}

impl Object {
    /// The paths of the bound files that each new container of a service gets as the project has
    /// them.
    pub(crate) fn copied_files(&self) -> impl Iterator<Item = &str> {
        self.places.keys().filter_map(|key| key.strip_prefix(COPIED))
    }
}

/// The name of a file as a key of a ConfigMap.
fn key(file: &Path) -> String {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    name.replace(
        |letter: char| !letter.is_ascii_alphanumeric() && !matches!(letter, '-' | '_' | '.'),
        "_",
    )
}

/// The text of a file, or of each in a folder, and the rights on the first.
fn content(path: &Path, root: &Root) -> Result<(Vec<(PathBuf, String)>, u32), ManifestError> {
    let unreadable = |cause| ManifestError::Unreadable { path: path.to_owned(), cause };
    let mut files = vec![path.to_owned()];
    if path.under(root).is_dir() {
        let entries = root.entries(path);
        // Hidden ones, such as `.env`, are for tools on the host, and often hold passwords.
        let is_hidden = |file: &Path| key(file).starts_with('.');
        files = entries
            .map_err(unreadable)?
            .into_iter()
            .filter(|file| file.under(root).is_file() && !is_hidden(file))
            .collect();
        files.sort();
    }
    let mode = files
        .first()
        .map_or(Ok(0), |file| Ok(fs::metadata(file.under(root))?.permissions().mode()))
        .map_err(unreadable)?;
    let texts =
        files.into_iter().map(|file| files::read_text(&file, root).map(|text| (file, text)));
    Ok((texts.collect::<Result<_, _>>()?, mode & 0o777 | 0o444))
}
