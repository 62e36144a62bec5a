//! Docker Compose files as manifest sets: each service becomes a Deployment, and a Service under
//! its name. It runs no container.

mod addresses;
mod application;
mod built;
mod canonical;
mod command;
mod development;
mod dns;
mod dockerfile;
mod env_file;
mod environment;
mod fields;
mod identity;
mod life;
mod merge;
mod misplaced;
mod names;
mod network;
mod paths;
mod port;
mod resolve;
mod security;
mod sentinels;
mod service;
mod storage;
#[cfg(test)]
mod tests;
mod unread;
mod unset;
mod variables;
mod volume_names;
mod words;
mod written;

use self::{
    port::Port,
    resolve::{Resolved, resolve},
    service::Pod,
    unread::Unread,
    unset::Usage,
    written::{File, Written},
};
pub(crate) use super::secrets::STAND_IN_PASSWORD;
use crate::{
    base::{
        products,
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        Edit, Index, ManifestError, ManifestSet, Object, Place, Roles, Untested,
        object::{
            files,
            image::is_name_of_a_server,
            json::{list, map, text},
            pointer,
        },
        redis::{
            concern::{is_password, is_redis_service},
            roles::{Redis, Server, Volume},
        },
        roles::Listener,
    },
};
pub(crate) use addresses::{HOST_GATEWAY, HOST_NAME};
pub(crate) use application::Restart;
pub(crate) use built::BuiltImage;
pub(crate) use development::{Development, is_for_development};
pub(crate) use dns::is_loopback;
pub(in crate::manifest) use dns::{Dns, Lookup};
pub(crate) use fields::is_field as is_service_field;
pub(crate) use life::{Condition, LIFE_ANNOTATION, Life};
pub(crate) use misplaced::MISPLACED_VOLUME;
pub(crate) use names::{Names, scaled_services};
pub(in crate::manifest) use paths::{
    ServiceNames, chosen_by_env, has_redis_image, is_named_for_compose, mounted_folders,
    only_changes, sources,
};
pub(crate) use paths::{files_of, has_default_name, is_compose_file, override_of};
pub(crate) use resolve::project_name;
use serde_json::{Value, json};
use std::{
    borrow::Cow,
    collections::BTreeMap,
    path::{Path, PathBuf},
};
#[cfg(target_os = "linux")]
pub(crate) use storage::directory_of_image;
pub(crate) use storage::{
    CONTAINER_LAYER, has_owner_of_image, keep_anonymous_volumes, prepares_volume,
    with_image_volumes,
};
pub(crate) use volume_names::with_claim_names_of;
pub(crate) use words::in_compose_words;

/// The label by which Docker Compose marks what belongs to a service; its value is the service's
/// name.
pub(crate) const SERVICE: &str = "com.docker.compose.service";
/// The annotation of a ConfigMap that holds a bound file or folder, with its path in the project.
pub(crate) const BOUND_PATH: &str = "redis-conformance.io/bound-path";

/// The annotation of a service that cannot run here, with the reason. Its place is under the same
/// key.
const OBSTACLE: &str = "redis-conformance.io/obstacle";
/// The annotation with the settings that unset variables decide: `maxmemory=LIMIT,timeout=IDLE`.
const UNSET_SETTINGS: &str = "redis-conformance.io/unset-settings";
/// The annotation with the unset variables of a service, other than passwords.
const UNSET_VARIABLES: &str = "redis-conformance.io/unset-variables";

/// The key in `Object::places` of a Redis that Docker does not start after a reboot. No field of
/// the Deployment stands for it.
const NO_RESTART: &str = "/restart";
/// The same for a Redis whose port other machines reach.
const OPEN_PORT: &str = "/open-port";
/// A port follows.
const OPEN_LISTENER: &str = "/open-listener/";
/// The start of the keys of the env files that fill in a Redis's project.
const ENV_FILES: &str = "/env-files/";

/// Places and what is to be said of them.
type Remarks = Vec<(Place, String)>;

/// What Docker Compose would run, with what is needed to read it.
struct Project {
    trust: Trust,
    /// The services, volumes, configurations and secrets, variables resolved.
    model: Value,
    written: Written,
    /// Where relative paths begin.
    folder: PathBuf,
    /// A variable or a file gives the `name` of the model. Otherwise it is a guess: a checkout's
    /// folder may have any name.
    is_named: bool,
    /// The env files that fill in the Compose files, whether they exist or not.
    env_files: Vec<PathBuf>,
    /// The variables of Redis services that got a stand-in, each with where it is used.
    unset: BTreeMap<String, Vec<Usage>>,
    /// By service: its variables whose values lack an unset one.
    incomplete: BTreeMap<String, Vec<String>>,
    unread: Vec<Unread>,
}

/// The set of a project's files, and the services that may be a Redis and cannot run; `None` if the
/// files have no services. A service without an image gets the one that `images` has for its port.
pub(crate) fn load(
    files: &[PathBuf],
    images: &BTreeMap<u16, String>,
    trust: &Trust,
) -> Result<Option<(ManifestSet, Vec<Untested>)>, ManifestError> {
    let Some(first) = files.first() else { return Ok(None) };
    let folder = files::normal(first.parent().unwrap_or(Path::new("")));
    let Resolved { mut project, mut remarks, .. } = resolve(files, &folder, trust)?;
    if !project.model["services"].is_object() && project.unread.is_empty() {
        return Ok(None);
    }
    let unread = project.set_aside_unread(&mut remarks);
    for (name, service) in canonical::entries_mut(&mut project.model, "services")
        .filter(|(_, service)| service["image"].is_null())
    {
        if let Some(image) = list(service, "/ports")
            .iter()
            .flat_map(Port::all)
            .find_map(|port| images.get(&port.target))
        {
            service["image"] = json!(image);
            let words = format!(
                "{name} is not built: it runs {image}, which the manifests have for its port"
            );
            remarks.push((project.written.place(&format!("/services/{name}/build"), ""), words));
        }
    }
    let services = project.model["services"].clone();
    let name = text(&project.model, "/name").to_owned();
    let (mut set, untested) = project.into_set(remarks)?;
    identity::record(&mut set, &name, &folder, files, &services);
    development::mark(&mut set, files, &services, trust.root());
    Ok(Some((set, [unread, untested].concat())))
}

/// The annotation of a claim that says which volume or folder of the host it is.
pub(crate) const VOLUME: &str = "redis-conformance.io/compose-volume";
/// The annotation of a Redis that is built from a Dockerfile, with a hash of what goes into the
/// image.
pub(crate) const BUILD: &str = "redis-conformance.io/compose-build";

fn annotate(object: &mut Object, key: &str, value: String) {
    pointer::set(&mut object.json, &pointer::join("/metadata/annotations", key), value.into());
}

impl Project {
    fn new(trust: &Trust) -> Self {
        Self {
            trust: trust.clone(),
            model: Value::Null,
            written: Written::default(),
            folder: PathBuf::new(),
            is_named: false,
            env_files: Vec::new(),
            unset: BTreeMap::new(),
            incomplete: BTreeMap::new(),
            unread: Vec::new(),
        }
    }

    /// A path of the model, as it is from the current folder.
    fn path(&self, path: &str) -> PathBuf {
        Some(files::normal(&self.folder.join(path)))
            .filter(|path| !path.as_os_str().is_empty())
            .unwrap_or_else(|| ".".into())
    }

    fn place(&self, service: &str, field: &str, holding: &str) -> Place {
        self.written.place(&format!("{}/{field}", pointer::join("/services", service)), holding)
    }

    /// Refuses what Docker Compose refuses in a service.
    fn check(&self, name: &str, service: &Value) -> Result<(), ManifestError> {
        let is_whole = self.unread.is_empty()
            && !self
                .unset_in(name)
                .any(|(_, usage)| ["volumes", "depends_on"].contains(&&*usage.field));
        let is_needed = |(other, needs): &(&String, &Value)| {
            self.model["services"].get(other).is_none() && needs["required"] != false
        };
        if let Some(place) = self.written.files.iter().find_map(|file| file.repeated_key.clone()) {
            let words = "this key is defined twice, which Docker Compose refuses: merge the two, \
                         or remove one"
                .to_owned();
            return Err(ManifestError::NotYaml { place, words });
        }
        let (place, words) = if let Some((other, _)) =
            map(service, "/depends_on").iter().find(is_needed).filter(|_| is_whole)
        {
            (
                self.place(name, "depends_on", other),
                format!(
                    "{name} depends on {other}, and there is no such service: add it or correct \
                     the name"
                ),
            )
        } else if let Some(field) = map(service, "").keys().find(|field| !fields::is_field(field)) {
            (
                self.place(name, field, ""),
                format!("Docker Compose knows no field `{field}`: correct the name"),
            )
        } else if let Some(volume) = storage::named_volumes(service)
            .find(|volume| is_whole && self.model["volumes"].get(volume).is_none())
        {
            (
                self.place(name, "volumes", &volume),
                format!(
                    "{name} mounts the volume {volume}, which is not declared: add it to the \
                     top-level `volumes`"
                ),
            )
        } else {
            return Ok(());
        };
        Err(ManifestError::Compose { place, words })
    }

    /// A service without a known image: untested if it may be a Redis, otherwise a remark.
    fn leave_out(&self, name: &str, service: &Value, set: &mut ManifestSet) -> Option<Untested> {
        let (place, reason) = if service["build"].is_null() {
            (
                self.place(name, "image", ""),
                format!("{name} has no image: name one, such as `image: redis:7`"),
            )
        } else {
            let remedy =
                format!("name the server in `command`, and run `docker compose build {name}`");
            (
                self.place(name, "build", ""),
                format!("{name} is built, and only its image shows how it starts: {remedy}"),
            )
        };
        let has_unset_image = self.unset_in(name).any(|(_, usage)| usage.field == "image");
        if has_unset_image || self.looks_like_redis(name, service) {
            return Some(Untested {
                needs_operator: false,
                subject: format!("service {name}"),
                place,
                reason,
                fingerprint: self.fingerprint(service),
            });
        }
        set.remark(place, format!("{reason}; it is left out"));
        None
    }

    /// Whether something other than its image suggests that a service is a Redis.
    fn looks_like_redis(&self, name: &str, service: &Value) -> bool {
        let mut ports = ["/ports", "/expose"]
            .into_iter()
            .flat_map(|field| list(service, field))
            .flat_map(Port::all);
        let starts_one = products::mentions_redis_with(
            &format!("{}{}", service["command"], service["entrypoint"]),
            "-server",
        );
        is_name_of_a_server(name)
            || starts_one
            || self.redis_build(service).is_some()
            || ports.any(|port| port.target == 6379)
    }

    /// Changes with all that a service which cannot run is made from.
    fn fingerprint(&self, service: &Value) -> String {
        let volumes: Vec<String> =
            storage::named_volumes(service).map(|key| self.volume(&key)).collect();
        format!(
            "{service}{volumes:?}{:?}",
            self.redis_build(service).map(|build| build.digest(&self.trust))
        )
    }

    fn add_services(&self, set: &mut ManifestSet, untested: &mut Vec<Untested>) {
        let services = map(&self.model, "/services");
        let is_client =
            |service: &Value| products::mentions_redis(&service["environment"].to_string());
        let concerns_redis = services
            .iter()
            .any(|(name, service)| is_redis_service(name, service) || is_client(service));
        let mut taken = services.keys().cloned().collect();
        for (name, service) in services {
            let mut service = Cow::Borrowed(service);
            let lacks_image = text(&service, "/image").is_empty();
            let is_left_out = self.hides_redis(name, &service)
                || lacks_image && self.cannot_be_built(name, &service);
            if is_left_out && let Some(reason) = self.leave_out(name, &service, set) {
                untested.push(reason);
                continue;
            }
            if lacks_image && !concerns_redis && !self.looks_like_redis(name, &service) {
                continue;
            }
            if lacks_image {
                service.to_mut()["image"] =
                    json!(BuiltImage::new(text(&self.model, "/name"), name).reference());
            }
            if is_left_out {
                // Only its connections are read.
                service.to_mut()["deploy"] = json!({ "replicas": 0 });
            }
            let (mut objects, remarks) =
                Pod::of(self, name, &service, &names::substitute(name, &mut taken));
            self.describe_application(name, &service, &mut objects[0]);
            set.objects.extend(objects);
            set.remarks.extend(remarks.into_iter().filter(|_| is_redis_service(name, &service)));
        }
        if !set.objects.is_empty() {
            self.connect(&mut set.objects);
        }
    }

    fn into_set(mut self, remarks: Remarks) -> Result<(ManifestSet, Vec<Untested>), ManifestError> {
        let (mut set, mut untested) =
            (ManifestSet { remarks, ..ManifestSet::default() }, Vec::new());
        self.add_services(&mut set, &mut untested);
        set.settle();
        let roles = Roles::of(&set);
        let addresses = self.addresses(&set, &roles);
        if let Some(variable) = addresses.host_variable() {
            self.unset.remove(variable);
        }
        self.record_lives(&mut set, &roles, &addresses);
        for server in roles.servers() {
            let Some(object) =
                set.objects.iter_mut().find(|object| object.key() == server.id.workload)
            else {
                continue;
            };
            let name = object.service_name().to_owned();
            self.check(&name, &self.model["services"][&name])?;
            self.note_unset(object, &name);
            if self.is_for_swarm(&object.place.file) {
                object.places.insert(network::IN_SWARM.to_owned(), object.place.clone());
            }
            self.restrict(
                object,
                &name,
                roles.redis.iter().find(|redis| redis.server.id == server.id),
            );
            self.record_ignored(object, &name, server);
            if let Some(build) = self.redis_build(&self.model["services"][&name]) {
                annotate(object, BUILD, build.digest(&self.trust));
            }
            let env_files = self.env_files.iter().filter(|file| {
                file.under(self.trust.root()).is_file() && self.trust.admits_path(file)
            });
            object.places.extend(
                env_files
                    .zip(0..)
                    .map(|(file, index)| (format!("{ENV_FILES}{index}"), Place::of_file(file))),
            );
            let obstacle =
                self.missing_config(&name, server).or_else(|| self.obstacle(&name, server, &roles));
            if let Some((place, reason)) =
                obstacle.or_else(|| self.unknown_address(&name, server, &roles, &addresses))
            {
                object.set_obstacle(place, reason);
            }
        }
        self.require_sentinels(&mut set, &roles);
        for object in set.objects.iter_mut().filter(|object| object.kind() == "Deployment") {
            if roles.servers().all(|server| server.id.workload.name != object.name()) {
                let name = object.service_name().to_owned();
                self.restrict(object, &name, None);
                self.record_ignored_in_application(object);
            }
        }
        let listeners = Listener::with_gateways(&Index::of(&set), &Vec::from_iter(roles.servers()));
        for listener in &listeners {
            self.mark_open_listener(&mut set, listener);
        }
        for redis in &roles.redis {
            self.around(&mut set, redis);
            if let Some(claim) = storage::claim_for_mixed_folder(&mut set, redis) {
                set.objects.push(claim);
                set.settle();
            }
        }
        for sentinel in &roles.sentinels {
            if let Some(claim) =
                storage::claim_for_sentinel_folder(&mut set, sentinel, &roles.sentinels)
            {
                set.objects.push(claim);
                set.settle();
            }
        }
        set.remarks.extend(set.objects.iter().flat_map(Object::remarks_on_ignored_fields));
        Ok((set, untested))
    }

    /// The unset variables of a service that are no passwords.
    fn unset_in<'p>(&'p self, service: &'p str) -> impl Iterator<Item = (&'p String, &'p Usage)> {
        let all = self
            .unset
            .iter()
            .flat_map(|(name, usages)| usages.iter().map(move |usage| (name, usage)));
        all.filter(move |(name, usage)| {
            usage.service == service && !is_password(usage.option().unwrap_or(name))
        })
    }

    fn note_unset(&self, object: &mut Object, name: &str) {
        let settings = self.unset_in(name).filter_map(|(variable, usage)| {
            Some(format!("{}={variable}", usage.option().filter(|name| *name != "port")?))
        });
        let variables = self.unset_in(name).map(|(variable, _)| variable.clone());
        for (key, names) in
            [(UNSET_SETTINGS, settings.collect::<Vec<_>>()), (UNSET_VARIABLES, variables.collect())]
        {
            if !names.is_empty() {
                annotate(object, key, names.join(","));
            }
        }
    }

    /// A config file that is bound from a path without a file. A verdict would be about settings
    /// that the user never chose.
    fn missing_config(&self, name: &str, server: &Server) -> Option<(Place, String)> {
        server.config.missing.iter().find_map(|(target, _)| {
            let path = self.path(&storage::bound_to(&self.model["services"][name], target)?);
            let shown = path.strip_prefix(&self.folder).unwrap_or(&path).display();
            let reason = format!(
                "its config file {shown} is missing, so Docker would mount a folder at {target}; \
                 create the file, or correct the path"
            );
            (self.trust.admits_path(&path) && !path.under(self.trust.root()).is_file())
                .then(|| (self.place(name, "volumes", target), reason))
        })
    }

    /// Why a server would not behave here as it does in Docker.
    fn obstacle(&self, name: &str, server: &Server, roles: &Roles) -> Option<(Place, String)> {
        if let Some((variable, usage)) = self.unset_in(name).find(|(_, usage)| usage.decides()) {
            let reason = format!(
                "the unset variable {variable} decides `{}`; set it in the environment or in .env",
                usage.option()?
            );
            return Some((self.written.place_of_variable(variable), reason));
        }
        let service = &self.model["services"][name];
        let has_master = ["replicaof", "sentinel"]
            .iter()
            .any(|setting| !server.config.settings(setting).is_empty());
        if let Some(unread) = self.unread.first().filter(|_| has_master) {
            return Some((
                unread.place.clone(),
                format!("{name} may need a service that is left out, because {}", unread.reason),
            ));
        }
        let has_peers = has_master && roles.servers().count() > 1;
        let has_aliases =
            list(service, "/links").iter().filter_map(Value::as_str).any(|link| link.contains(':'));
        let fields = [
            ("volumes_from", true),
            ("network_mode", has_peers),
            ("links", has_peers && has_aliases),
        ];
        let (field, _) =
            fields.into_iter().find(|(field, matters)| *matters && !service[field].is_null())?;
        Some((
            self.place(name, field, ""),
            format!("`{field}` of {name} is not supported here; test a copy without it"),
        ))
    }

    fn starts_after_reboot(&self, name: &str, service: &Value) -> bool {
        let condition = text(service, "/deploy/restart_policy/condition");
        matches!(condition, "any" | "always")
            || matches!(text(service, "/restart"), "always" | "unless-stopped")
            || condition != "none" && self.is_for_swarm(&self.place(name, "", "").file)
    }

    /// Whether the file's name, or a field that only Swarm uses, shows that `docker stack deploy`
    /// runs it. Swarm restarts services by default.
    fn is_for_swarm(&self, file: &Path) -> bool {
        let name = file.file_stem().unwrap_or_default().to_string_lossy();
        let fields = ["placement", "update_config", "rollback_config", "endpoint_mode"];
        name.contains("swarm")
            || name.starts_with("docker-stack")
            || name == "stack"
            || map(&self.model, "/networks").values().any(|network| network["driver"] == "overlay")
            || map(&self.model, "/services")
                .values()
                .any(|service| fields.iter().any(|field| !service["deploy"][field].is_null()))
    }

    /// The service whose network and published ports this one uses.
    fn network_owner<'n>(&'n self, name: &'n str) -> &'n str {
        let chain = std::iter::successors(Some(name), |name| {
            text(&self.model["services"][*name], "/network_mode").strip_prefix("service:")
        });
        // A cycle has no end.
        chain.take(map(&self.model, "/services").len()).last().unwrap_or(name)
    }

    /// Each entry of `ports` that opens this port of the service to other machines.
    fn open_ports(&self, name: &str, port: u16) -> Vec<(Port, Place)> {
        let owner = self.network_owner(name);
        let entries = list(&self.model["services"][owner], "/ports").iter().flat_map(Port::all);
        let open = entries.filter(|entry| entry.target == port && entry.is_open);
        open.map(|entry| (entry, self.place(owner, "ports", &port.to_string()))).collect()
    }

    fn mark_open_listener(&self, set: &mut ManifestSet, listener: &Listener) {
        let Some(object) =
            set.objects.iter_mut().find(|object| object.key() == listener.id.workload)
        else {
            return;
        };
        let owner = self.network_owner(object.service_name()).to_owned();
        let mut entries =
            list(&self.model["services"][&owner], "/ports").iter().flat_map(Port::all);
        if let Some(Port { target, .. }) =
            entries.find(|entry| entry.is_open && listener.may_have(entry.target))
        {
            object.places.insert(
                format!("{OPEN_LISTENER}{target}"),
                self.place(&owner, "ports", &target.to_string()),
            );
        }
    }

    /// What holds for a Redis alone: its image's volume, and what its host makes of it.
    fn around(&self, set: &mut ManifestSet, redis: &Redis) {
        let (id, port, dir) = (&redis.server.id, redis.server.port, &redis.data.dir);
        let Some(object) = set.objects.iter_mut().find(|object| object.key() == id.workload) else {
            return;
        };
        let name = object.service_name().to_owned();
        let service = &self.model["services"][&name];
        let place = |field: &str, holding: &str| self.place(&name, field, holding);
        let is_in_data = Path::new(dir).starts_with("/data");
        // Docker Compose keeps a volume that the image declares until `down`.
        let is_declared = if is_in_data {
            id.image.declares_data_volume()
        } else {
            id.image.is_official().then_some(false)
        };
        let is_writable = !security::is_read_only(service) || is_declared != Some(false);
        if redis.data.volume == Volume::Container
            && is_writable
            && !storage::is_in_memory(&self.model, service, dir)
        {
            self.mark_misplaced_volume(object, redis);
            storage::implicit(object, dir, is_declared == Some(true), &place("image", ""));
            if security::is_read_only(service) && is_declared.is_none() {
                self.ignore(object, "read_only", &Value::Null);
            }
            if !is_in_data {
                let words = format!(
                    "{name} keeps its data in {dir}, in the container itself: `up \
                     --force-recreate` loses it as well"
                );
                set.remarks.push((place("command", ""), words));
            }
        }
        storage::give_owner_of_image(object, redis);
        for (open, entry) in self.open_ports(&name, port) {
            let words = format!(
                "port {port} of {name} is open to every machine that reaches this host: write \
                 `127.0.0.1:{0}:{port}`, or remove it if only services of this file use it",
                open.published
            );
            set.remarks.push((entry.clone(), words));
            object.places.insert(OPEN_PORT.to_owned(), entry);
        }
        if text(&self.model["services"][self.network_owner(&name)], "/network_mode") == "host" {
            let words = format!(
                "port {port} of {name} is open to every machine that reaches this host, unless \
                 Redis has `bind 127.0.0.1`"
            );
            set.remarks.push((place("network_mode", ""), words));
        }
        if !self.starts_after_reboot(&name, service) {
            object.places.insert(NO_RESTART.to_owned(), place("restart", ""));
            let words = format!(
                "after a reboot of the host {name} stays down until `docker compose up`: set \
                 `restart: unless-stopped`"
            );
            set.remarks.push((place("restart", ""), words));
        }
    }
}

impl Object {
    /// Whether it was made from a service of a Compose file.
    #[doc(hidden)]
    #[must_use]
    pub fn is_of_compose(&self) -> bool {
        self.at("/metadata/labels").is_some_and(|labels| labels.get(SERVICE).is_some())
    }

    /// Where a Redis of a Compose file lacks a restart policy that covers a reboot.
    pub(crate) fn missing_restart_policy(&self) -> Option<Place> {
        self.places.get(NO_RESTART).cloned()
    }

    /// The ports of a Redis, a Sentinel or a proxy for them that a Compose file publishes to other
    /// machines.
    pub(crate) fn open_listeners(&self) -> impl Iterator<Item = (u16, &Place)> {
        self.places.iter().filter_map(|(mark, place)| {
            Some((mark.strip_prefix(OPEN_LISTENER)?.parse().ok()?, place))
        })
    }

    /// Where a Redis of a Compose file publishes its port to other machines.
    pub(crate) fn open_port(&self) -> Option<Place> {
        self.places.get(OPEN_PORT).cloned()
    }

    /// Publishes that port in this set only; `false` if it is published already.
    pub(crate) fn publish_port(&mut self) -> bool {
        self.open_port().is_none()
            && self.places.insert(OPEN_PORT.to_owned(), self.place.clone()).is_none()
    }

    /// The edits that give a service of a Compose file a volume at this path: its misplaced one, or
    /// a new named one.
    pub(crate) fn named_volume(&self, path: &str, root: &Root) -> Option<Vec<Edit>> {
        if self.misplaced_volume().is_some() {
            return self.move_misplaced_volume(path, root).map(|edit| vec![edit]);
        }
        let written = File::read(&self.place.file, root).ok()?;
        let file =
            written.documents.iter().rfind(|document| document.place.line <= self.place.line)?;
        let name = format!("{}-data", self.service_name());
        let (mounts, declared) = (
            pointer::join("/services", self.service_name()) + "/volumes",
            pointer::join("/volumes", &name),
        );
        let entry = Value::from(format!("{name}:{path}"));
        let mount = match file.items_at(&mounts).find(|(_, mount)| *mount == path) {
            Some((anonymous, _)) => Edit::set(file, &anonymous, entry),
            None => Edit::push(file, &mounts, entry),
        };
        (!file.places.contains_key(&declared))
            .then(|| vec![mount, Edit::set(file, &declared, Value::Null)])
    }

    /// Whether it is a Redis of a Compose file that keeps its data in the container itself.
    pub(crate) fn has_data_in_container(&self) -> bool {
        self.is_of_compose()
            && list(&self.json, "/spec/template/spec/volumes")
                .iter()
                .any(|volume| volume["name"] == CONTAINER_LAYER)
    }

    /// What a report calls it: `Deployment shop/redis`, or `service redis`.
    pub(crate) fn subject(&self) -> String {
        if self.is_of_compose() {
            format!("service {}", self.service_name())
        } else {
            self.key().to_string()
        }
    }

    fn service_name(&self) -> &str {
        self.json["metadata"]["labels"][SERVICE].as_str().unwrap_or_default()
    }

    fn annotation(&self, key: &str) -> Option<&str> {
        self.at("/metadata/annotations")?[key].as_str()
    }

    /// Keeps the Redis of this workload from being tested.
    pub(in crate::manifest) fn set_obstacle(&mut self, place: Place, reason: String) {
        self.places.insert(OBSTACLE.into(), place);
        annotate(self, OBSTACLE, reason);
    }

    pub(in crate::manifest) fn compose_obstacle(&self) -> Option<(Place, String)> {
        Some((self.place_of(OBSTACLE), self.annotation(OBSTACLE)?.to_owned()))
    }

    /// The env files that fill in the project of a Redis.
    pub(in crate::manifest) fn env_files(&self) -> impl Iterator<Item = &Path> {
        self.places
            .iter()
            .filter(|(key, _)| key.starts_with(ENV_FILES))
            .map(|(_, place)| place.file.as_path())
    }

    /// The settings whose value is a stand-in, each with its variable.
    pub(in crate::manifest) fn unset_settings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.annotation(UNSET_SETTINGS)
            .unwrap_or_default()
            .split(',')
            .filter_map(|pair| pair.split_once('='))
    }

    /// The variables of a service whose stand-ins may be why it crashes.
    pub(crate) fn unset_variables(&self) -> Option<&str> {
        self.annotation(UNSET_VARIABLES)
    }
}
