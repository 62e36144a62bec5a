//! Docker Compose files as manifest sets: each service becomes a Deployment, and a Service under its name. It runs no container.

mod client;
mod port;
mod service;
mod storage;
mod written;

use self::{port::Port, service::Pod, written::Written};
use super::{
    ManifestError, ManifestSet, Object, ObjectKey, Place, Roles, STANDARD_INPUT, files,
    json::{list, map, text},
    load::blocking,
    roles::Volume,
    yaml,
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    sync::Arc,
};
pub(crate) use storage::keep_anonymous_volumes;

/// The label by which Docker Compose marks what belongs to a service; its value is the service's name.
const SERVICE: &str = "com.docker.compose.service";

/// The annotation of a Redis whose data is on no volume in Docker: `restart` keeps it, and a new container has none.
const IN_CONTAINER: &str = "redis-conformance.io/data-in-container";

/// The key in `Object::places` of a Redis that Docker does not start after a reboot. No field of the Deployment stands for it.
const NO_RESTART: &str = "/restart";
/// Where a Compose file is looked for, in the order of Docker Compose.
const NAMES: [&str; 4] = ["compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"];

/// Places and what is to be said of them.
type Remarks = Vec<(Place, String)>;

/// Services that cannot be run, each with the reason.
type LeftOut = BTreeMap<String, (Place, String)>;

/// What Docker Compose would run, with what is needed to read it.
struct Project {
    /// The services, volumes, configurations and secrets, variables resolved.
    model: Value,
    written: Written,
    /// Where relative paths begin.
    folder: PathBuf,
}

/// The set of a Compose file, or of a folder that has one; `None` where there is none.
pub(super) async fn load(path: &Path) -> Result<Option<ManifestSet>, ManifestError> {
    load_with_images(path, BTreeMap::new()).await
}

/// The same, where a service without an image gets the one that `images` has for its port.
pub(crate) async fn load_with_images(path: &Path, images: BTreeMap<u16, String>) -> Result<Option<ManifestSet>, ManifestError> {
    let files = files_of(path);
    let Some(first) = files.first() else { return Ok(None) };
    let folder = files::normal(first.parent().unwrap_or(Path::new("")));
    let read = files.clone();
    let written = blocking(path, move || Written::read(&read)).await?;
    if !written.has_services() {
        return Ok(None);
    }
    written.check()?;
    written.check_references(0)?;
    let resolved = if path == Path::new(STANDARD_INPUT) { None } else { client::resolve(&files, &written).await? };
    blocking(path, move || {
        let ((mut model, mut remarks), left_out) = match resolved {
            Some(resolved) => (resolved, LeftOut::new()),
            None => written.as_it_is(),
        };
        for (name, service) in model["services"]
            .as_object_mut()
            .into_iter()
            .flatten()
            .filter(|(name, service)| service["image"].is_null() && !left_out.contains_key(*name))
        {
            if let Some(image) = list(service, "/ports").iter().flat_map(Port::all).find_map(|port| images.get(&port.target)) {
                service["image"] = json!(image);
                let words = format!("{name} is not built: it runs {image}, which the manifests have for its port");
                remarks.push((written.place(&format!("/services/{name}/build"), ""), words));
            }
        }
        Project { model: unescaped(model), written, folder }.into_set(remarks, left_out).map(Some)
    })
    .await
}

/// The annotation of a claim that says which volume or folder of the host it is.
pub(crate) const VOLUME: &str = "redis-conformance.io/compose-volume";

/// The file that Docker Compose reads by default after this one.
pub(crate) fn override_of(file: &Path) -> Option<PathBuf> {
    let overrides = NAMES.iter().map(|name| file.with_file_name(name.replace('.', ".override.")));
    overrides.filter(|_| file.is_file() && NAMES.iter().any(|name| file.ends_with(name))).find(|file| file.is_file())
}

/// The files that Docker Compose reads for a path, the one that overrides the other last.
pub(crate) fn files_of(path: &Path) -> Vec<PathBuf> {
    if !path.is_dir() {
        let mut overridden = NAMES.iter().map(|name| path.with_file_name(name));
        let overridden = overridden.find(|file| override_of(file).is_some_and(|file| file == path));
        return overridden.iter().map(PathBuf::as_path).chain([path]).map(files::normal).collect();
    }
    let Some(file) = NAMES.iter().map(|name| path.join(name)).find(|file| file.is_file()) else { return Vec::new() };
    let overrides = NAMES.iter().map(|name| path.join(name.replace('.', ".override."))).find(|file| file.is_file());
    std::iter::once(file).chain(overrides).map(|file| files::normal(&file)).collect()
}

/// The value with `$$` read as the one sign that it stands for.
fn unescaped(value: Value) -> Value {
    match value {
        Value::String(text) => Value::String(text.replace("$$", "$")),
        Value::Array(items) => items.into_iter().map(unescaped).collect(),
        Value::Object(fields) => fields.into_iter().map(|(name, value)| (name, unescaped(value))).collect(),
        other => other,
    }
}

impl Project {
    /// A path of the model, relative to the current folder if it is below it. Docker Compose makes all of them absolute.
    fn path(&self, path: &str) -> PathBuf {
        let path = files::normal(&self.folder.join(path));
        let here = std::env::current_dir().ok().filter(|_| self.folder.is_relative());
        let path = here.and_then(|here| Some(path.strip_prefix(here).ok()?.to_owned())).unwrap_or(path);
        if path.as_os_str().is_empty() { PathBuf::from(".") } else { path }
    }

    /// Which volume of the host a named volume is. A change of this text leaves the data behind.
    fn volume(&self, key: &str) -> String {
        let (definition, name) = (&self.model["volumes"][key], self.written.volume_name(key));
        let variables = files::read_text(&self.folder.join(".env")).unwrap_or_default();
        let project = variables.lines().find_map(|line| line.strip_prefix("COMPOSE_PROJECT_NAME="));
        let project = project.or(self.folder.file_name().and_then(|name| name.to_str()));
        let owner = match project {
            _ if !matches!(definition["external"], Value::Null | Value::Bool(false)) => ", external".to_owned(),
            Some(project) if name == key => format!(" of project {}", project.trim_matches(['"', '\''])),
            _ => String::new(),
        };
        let options = map(definition, "/driver_opts").iter().filter(|(option, _)| *option != "o");
        let options = options.map(|(option, value)| format!(", {option} {value}"));
        [format!("volume {name}"), owner].into_iter().chain(options).collect()
    }

    fn into_set(self, remarks: Remarks, mut left_out: LeftOut) -> Result<ManifestSet, ManifestError> {
        let mut set = ManifestSet { remarks, ..ManifestSet::default() };
        for (name, service) in map(&self.model, "/services") {
            let place = self.written.place(&format!("/services/{name}"), "");
            if left_out.contains_key(name) {
                continue;
            }
            if text(service, "/image").is_empty() {
                let build = self.written.place(&format!("/services/{name}/build"), "");
                let words = if service["build"].is_null() {
                    format!("{name} has no image: name one, such as `image: redis:7`")
                } else {
                    format!("{name} is built and has no image: build it (`docker compose build`) and name the result by `image:`")
                };
                left_out.insert(name.clone(), (build, words));
                continue;
            }
            let (objects, remarks) = Pod::of(&self, name, service, place);
            set.objects.extend(objects);
            set.remarks.extend(remarks);
        }
        set.settle();
        let roles = Roles::of(&set);
        if roles.redis.is_empty()
            && roles.sentinels.is_empty()
            && let Some((_, (place, words))) = left_out.iter().find(|(name, _)| name.contains("redis")).or(left_out.iter().next())
        {
            return Err(ManifestError::Compose { place: place.clone(), words: words.clone() });
        }
        set.remarks.extend(left_out.into_values().map(|(place, words)| (place, format!("{words}; it is left out"))));
        for redis in &roles.redis {
            self.around(&mut set, &redis.server.id.workload, redis.server.port, &redis.data.dir, redis.data.volume == Volume::Container);
            if let Some(claim) = storage::claim_for_mixed_folder(&mut set, redis) {
                set.objects.push(claim);
                set.settle();
            }
        }
        Ok(set)
    }

    /// What holds for a Redis alone: its image's volume, and what its host makes of it.
    fn around(&self, set: &mut ManifestSet, key: &ObjectKey, port: u16, dir: &str, in_layer: bool) {
        let Some(object) = set.objects.iter_mut().find(|object| object.key() == *key) else { return };
        let name = object.str_at(&format!("/metadata/labels/{SERVICE}")).unwrap_or_default().to_owned();
        let service = &self.model["services"][&name];
        let place = |field: &str, holding: &str| self.written.place(&format!("/services/{name}/{field}"), holding);
        if in_layer && !storage::is_in_memory(&self.model, service, dir) {
            // The official images declare /data as a volume, which Docker Compose keeps until `down`. Elsewhere data is in the container itself.
            storage::anonymous(object, dir, &place("image", ""));
            if !Path::new(dir).starts_with("/data") {
                object.json["metadata"]["annotations"] = json!({ IN_CONTAINER: "true" });
                let words = format!("{name} keeps its data in {dir}, in the container itself: `up --force-recreate` loses it as well");
                set.remarks.push((place("command", ""), words));
            }
        }
        for open in list(service, "/ports").iter().flat_map(Port::all).filter(|entry| entry.target == port && entry.is_open) {
            let words = format!(
                "port {port} of {name} is open to every machine that reaches this host: write `127.0.0.1:{0}:{port}`, or remove it if only services of this file use it",
                open.published
            );
            set.remarks.push((place("ports", &port.to_string()), words));
        }
        if text(service, "/network_mode") == "host" {
            let words = format!("port {port} of {name} is open to every machine that reaches this host, unless Redis has `bind 127.0.0.1`");
            set.remarks.push((place("network_mode", ""), words));
        }
        let by_deploy =
            service.pointer("/deploy/restart_policy").is_some_and(|policy| matches!(text(policy, "/condition"), "any" | "always"));
        if !by_deploy && !matches!(text(service, "/restart"), "always" | "unless-stopped") {
            object.places.insert(NO_RESTART.to_owned(), place("restart", ""));
            let words = format!("after a reboot of the host {name} stays down until `docker compose up`: set `restart: unless-stopped`");
            set.remarks.push((place("restart", ""), words));
        }
    }
}

impl Object {
    /// Whether it was made from a service of a Compose file.
    #[doc(hidden)]
    #[must_use]
    pub fn is_of_compose(&self) -> bool {
        self.at(&format!("/metadata/labels/{SERVICE}")).is_some()
    }

    /// Where a Redis of a Compose file lacks a restart policy that covers a reboot.
    pub(crate) fn missing_restart_policy(&self) -> Option<Place> {
        self.places.get(NO_RESTART).cloned()
    }

    /// Whether it is a Redis of a Compose file that keeps its data in the container itself.
    pub(crate) fn has_data_in_container(&self) -> bool {
        self.json["metadata"]["annotations"][IN_CONTAINER] == "true"
    }
}

/// The first document of a text that Docker Compose wrote.
fn model(text: &str) -> Value {
    yaml::documents(text, &Arc::default()).into_iter().next().map_or(json!({}), |document| document.json)
}
