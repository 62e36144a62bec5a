//! Docker Compose files as manifest sets: each service becomes a Deployment, and a Service under
//! its name. It runs no container.
//!
//! [`load`] first resolves the files into one model, as `docker compose config` does, and then
//! converts the services. Facts that no Kubernetes field can express are in the [`ComposeService`]
//! of each Deployment, or in annotations if they must survive a YAML file.
//!
//! An obstacle is a reason why a Redis cannot be tested here.

mod addresses;
mod application;
mod built;
mod canonical;
mod command;
mod data_volumes;
mod development;
mod dns;
mod docker_host;
mod dockerfile;
mod env_file;
mod environment;
mod facts;
mod fields;
mod identity;
mod life;
mod merge;
mod misplaced;
mod names;
mod network;
mod obstacles;
mod paths;
mod port;
mod resolve;
mod security;
mod sentinels;
mod service;
mod setups;
mod source_map;
mod storage;
#[cfg(test)]
mod tests;
mod unread;
mod unset;
mod value_origins;
mod variables;
mod volume_names;

use self::{
    addresses::ProjectWiring,
    facts::service_mut,
    port::{ComposePort, port_entries},
    resolve::{Resolved, resolve},
    service::ServiceConverter,
    source_map::ComposeSourceMap,
    unread::UnreadService,
    unset::VariableUsage,
};
pub use super::secrets::STAND_IN_PASSWORD;
use crate::{
    ManifestError, ManifestSet, Object, ObjectIndex, Place, Roles, Untested,
    object::{
        files,
        json::{has, list, map, text},
        pointer,
    },
    redis::{
        redis_content::{is_password, is_redis_service},
        roles::Server,
    },
    roles::RedisListener,
};
pub use addresses::{HOST_GATEWAY, HOST_NAME};
pub use application::Restart;
pub use built::BuiltImage;
#[cfg(target_os = "linux")]
pub use data_volumes::directory_of_image;
pub use data_volumes::{
    CONTAINER_LAYER, data_directory_has_image_owner, has_data_in_container, keep_anonymous_volumes,
    prepares_volume, with_image_volumes,
};
pub use development::{Development, is_for_development};
pub use dns::is_loopback;
pub(crate) use dns::{Dns, DnsAnswer};
pub use docker_host::publish_port;
pub use dockerfile::paths_read_by_dockerfile;
pub use facts::{ComposeService, ServiceBuild, ServiceMounts, ServiceNetwork};
pub use fields::is_field as is_service_field;
pub(crate) use life::read_lifecycle_annotation;
pub use life::{
    ContainerLifecycle, DependencyCondition, LIFECYCLE_ANNOTATION, files_lost_on_cluster,
    without_retries,
};
pub use misplaced::{MISPLACED_VOLUME, edits_for_named_volume, misplaced_volume};
pub(crate) use names::is_claim_of_volume;
pub use names::{Wording, docker_volume};
pub(crate) use paths::{
    ServiceNames, files_named_in_env, has_default_name, has_redis_image, is_named_for_compose,
    mounted_folders, only_changes, override_of, sources,
};
pub use paths::{files_of, is_compose_file};
use redis_conformance_base::{products, products::is_server_name, root::Under as _, trust::Trust};
pub use resolve::project_name;
use serde_json::{Value, json};
use std::{
    borrow::Cow,
    collections::{BTreeMap, HashSet},
    path::{Path, PathBuf},
};
pub use volume_names::with_claim_names_of;

/// The label by which Docker Compose marks the resources of a service. Its value is the name of the
/// service.
pub const SERVICE_LABEL: &str = "com.docker.compose.service";
/// The annotation of a ConfigMap that holds a bind-mounted file or folder. Its value is the path in
/// the project.
pub const BOUND_PATH_ANNOTATION: &str = "redis-conformance.io/bound-path";
/// The annotation of a claim that says which volume or folder of the host it stands for.
pub const VOLUME_ANNOTATION: &str = "redis-conformance.io/compose-volume";
/// The annotation of a Redis that is built from a Dockerfile. Its value is a hash of the inputs of
/// the build.
pub const BUILD_ANNOTATION: &str = "redis-conformance.io/compose-build";

/// The annotation with the settings that unset variables decide: `maxmemory=LIMIT,timeout=IDLE`.
const UNSET_SETTINGS: &str = "redis-conformance.io/unset-settings";
/// The annotation with the unset variables of a service, other than passwords.
const UNSET_VARIABLES: &str = "redis-conformance.io/unset-variables";

const REDIS_PORT: u16 = 6379;

/// Messages for the user, each with the location that it is about.
type Remarks = Vec<(Place, String)>;

/// A resolved Compose project: the model that Docker Compose would run, and where it comes from.
struct Project {
    trust: Trust,
    /// The services, volumes, networks, configs and secrets, with all variables filled in.
    model: Value,
    /// The source files, for finding the location of a field.
    source_map: ComposeSourceMap,
    /// The folder that relative paths start from.
    folder: PathBuf,
    /// Whether a variable or a file sets the `name` of the model. Otherwise the name is a guess,
    /// because the folder of a checkout may have any name.
    has_explicit_name: bool,
    /// The env files that provide variables for the Compose files, whether they exist or not.
    env_files: Vec<PathBuf>,
    /// The unset variables of Redis services that got a stand-in value, each with its uses.
    unset_variables: BTreeMap<String, Vec<VariableUsage>>,
    /// For each service, its environment variables whose values refer to an unset variable.
    incomplete_environments: BTreeMap<String, Vec<String>>,
    /// The services and included projects that cannot be read completely.
    unread: Vec<UnreadService>,
}

/// Loads the files of a project. Returns its manifest set, and the services that may be a Redis but
/// cannot run. Returns `None` if the files have no services.
///
/// `images` is for a project that lies beside Kubernetes manifests, and holds their images by port.
/// A service without an image gets the one for its port, instead of being built.
pub fn load(
    files: &[PathBuf],
    images: &BTreeMap<u16, String>,
    trust: &Trust,
) -> Result<Option<(ManifestSet, Vec<Untested>)>, ManifestError> {
    let Some(first) = files.first() else { return Ok(None) };
    let folder = files::normalize_path(first.parent().unwrap_or(Path::new("")));
    let Resolved { mut project, remarks: remarks_on_files, origins, .. } =
        resolve(files, &folder, trust)?;
    if !project.model["services"].is_object() && project.unread.is_empty() {
        return Ok(None);
    }

    let mut remarks = Remarks::new();
    let unreadable_services = project.set_aside_unread(&mut remarks);
    project.choose_images_by_port(images, &mut remarks);

    // `into_set` consumes the project, so keep what the last steps need.
    let private = origins.into_private_uses(&folder, &project.source_map.files, trust.root());
    let services = project.model["services"].clone();
    let name = text(&project.model, "/name").to_owned();
    let (mut set, untested) =
        project.into_set(remarks).map_err(|error| private.hide_in_error(error))?;
    remarks_on_files.into_iter().for_each(|remark| set.add_remark(remark));
    identity::record(&mut set, &name, &folder, files, &services);
    development::mark(&mut set, files, &services, trust.root());
    let mut untested = [unreadable_services, untested].concat();
    private.hide_in(&mut set, &mut untested);
    Ok(Some((set, untested)))
}

fn annotate(object: &mut Object, key: &str, value: String) {
    pointer::set(&mut object.json, &pointer::join("/metadata/annotations", key), value.into());
}

/// Whether a service is a Redis, or mentions Redis in its variables.
fn is_redis_or_client(name: &str, service: &Value) -> bool {
    is_redis_service(name, service) || products::mentions_redis(&service["environment"].to_string())
}

impl Project {
    fn new(trust: &Trust) -> Self {
        Self {
            trust: trust.clone(),
            model: Value::Null,
            source_map: ComposeSourceMap::default(),
            folder: PathBuf::new(),
            has_explicit_name: false,
            env_files: Vec::new(),
            unset_variables: BTreeMap::new(),
            incomplete_environments: BTreeMap::new(),
            unread: Vec::new(),
        }
    }

    /// Converts a path of the model into one that is valid from the current folder.
    fn path(&self, path: &str) -> PathBuf {
        let path = files::normalize_path(&self.folder.join(path));
        if path.as_os_str().is_empty() { ".".into() } else { path }
    }

    /// Returns the location of a field of a service, or of the service itself if `field` is empty.
    /// If `entry` is not empty, returns the location of the field's entry with that key or text.
    fn place(&self, service: &str, field: &str, entry: &str) -> Place {
        self.source_map.place(&format!("{}/{field}", pointer::join("/services", service)), entry)
    }

    /// Gives each service without an image the image that `images` has for one of its ports.
    fn choose_images_by_port(&mut self, images: &BTreeMap<u16, String>, remarks: &mut Remarks) {
        for (name, service) in canonical::entries_mut(&mut self.model, "services") {
            if has(service, "/image") {
                continue;
            }
            let image = list(service, "/ports")
                .iter()
                .flat_map(ComposePort::parse_all)
                .find_map(|port| images.get(&port.target));
            let Some(image) = image else { continue };

            service["image"] = json!(image);
            let message = format!(
                "{name} is not built: it runs {image}, which the manifests have for its port"
            );
            remarks.push((self.source_map.place(&format!("/services/{name}/build"), ""), message));
        }
    }

    /// Converts the project. Returns its manifest set, and the services that may be a Redis but
    /// cannot run.
    fn into_set(mut self, remarks: Remarks) -> Result<(ManifestSet, Vec<Untested>), ManifestError> {
        let mut set = ManifestSet { remarks, ..ManifestSet::default() };
        let untested = self.add_services(&mut set);
        set.finalize();

        // Find out which services are a Redis or a Sentinel, and how they are connected.
        let roles = Roles::of(&set);
        let addresses = self.project_wiring(&set, &roles);
        // A variable that is taken for the host's address is reported as that assumption instead.
        if let Some(variable) = addresses.host_variable() {
            self.unset_variables.remove(variable);
        }
        self.record_lifecycles(&mut set, &roles, &addresses);

        // Complete the Deployments, whose settings depend on their role.
        for server in roles.servers() {
            self.complete_server(&mut set, server, &roles, &addresses)?;
        }
        self.record_ignored_setups(&mut set, &roles);
        self.mark_unrecognized_sentinels(&mut set, &roles);
        self.complete_applications(&mut set, &roles);

        // Mark the ports that other machines can reach.
        let servers: Vec<&Server> = roles.servers().collect();
        let listeners = RedisListener::with_gateways(&ObjectIndex::new(&set), &servers);
        for listener in &listeners {
            self.mark_open_listener(&mut set, listener);
        }

        // Apply what the Docker host does to each server, and add the claims for their folders.
        for redis in &roles.redis {
            self.apply_host_behavior(&mut set, redis);
            if let Some(claim) = data_volumes::replace_mixed_folder_by_claim(&mut set, redis) {
                set.objects.push(claim);
                set.finalize();
            }
        }
        for sentinel in &roles.sentinels {
            if let Some(claim) =
                data_volumes::replace_sentinel_folder_by_claim(&mut set, sentinel, &roles.sentinels)
            {
                set.objects.push(claim);
                set.finalize();
            }
        }

        set.remarks.extend(
            set.objects
                .iter()
                .filter_map(Object::compose)
                .flat_map(ComposeService::remarks_on_ignored_fields),
        );
        Ok((set, untested))
    }

    /// Adds the objects of all services to the set, and connects them. Returns the services that
    /// may be a Redis but cannot run.
    fn add_services(&self, set: &mut ManifestSet) -> Vec<Untested> {
        let services = map(&self.model, "/services");
        let uses_redis = services.iter().any(|(name, service)| is_redis_or_client(name, service));
        let mut taken_names: HashSet<String> = services.keys().cloned().collect();
        let mut untested = Vec::new();

        for (name, service) in services {
            let lacks_image = text(service, "/image").is_empty();
            let cannot_run = self.hides_redis(name, service)
                || (lacks_image && self.cannot_be_built(name, service));
            if cannot_run {
                if let Some(possible_redis) = self.as_untested_redis(name, service) {
                    untested.push(possible_redis);
                    continue;
                }
                let (place, reason) = self.why_it_cannot_run(name, service);
                set.remark(place, format!("{reason}; it is left out"));
            }

            // A service without an image is of no interest in a project that has no use for Redis.
            let is_irrelevant = lacks_image && !uses_redis && !self.looks_like_redis(name, service);
            if is_irrelevant {
                continue;
            }

            let mut service = Cow::Borrowed(service);
            if lacks_image {
                let image = BuiltImage::new(text(&self.model, "/name"), name);
                service.to_mut()["image"] = json!(image.reference());
            }
            if cannot_run {
                // It gets no pods. Its Deployment only serves to show its connections to Redis.
                service.to_mut()["deploy"] = json!({ "replicas": 0 });
            }

            let workload_name = names::reserve_substitute(name, &mut taken_names);
            let (mut objects, remarks) =
                ServiceConverter::convert(self, name, &service, &workload_name);
            let deployment = &mut objects[0];
            self.record_application_facts(name, &service, deployment);
            set.objects.extend(objects);
            // Remarks on the conversion of other services are dropped.
            if is_redis_service(name, &service) {
                remarks.into_iter().for_each(|remark| set.add_remark(remark));
            }
        }

        if !set.objects.is_empty() {
            self.connect(&mut set.objects);
        }
        untested
    }

    /// Returns the location and the message for a service whose image is missing or unknown.
    fn why_it_cannot_run(&self, name: &str, service: &Value) -> (Place, String) {
        let is_built = !service["build"].is_null();
        let place = self.place(name, if is_built { "build" } else { "image" }, "");
        let reason = if is_built {
            let remedy =
                format!("name the server in `command`, and run `docker compose build {name}`");
            format!("{name} is built, and only its image shows how it starts: {remedy}")
        } else {
            format!("{name} has no image: name one, such as `image: redis:7`")
        };
        (place, reason)
    }

    /// Describes a service that cannot run as untested, if it may be a Redis. Otherwise returns
    /// `None`.
    fn as_untested_redis(&self, name: &str, service: &Value) -> Option<Untested> {
        let has_unset_image =
            self.unset_variables_in(name).any(|(_, usage)| usage.field == "image");
        let may_be_redis = has_unset_image || self.looks_like_redis(name, service);
        if !may_be_redis {
            return None;
        }

        let (place, reason) = self.why_it_cannot_run(name, service);
        Some(Untested {
            needs_operator: false,
            subject: format!("service {name}"),
            place,
            reason,
            fingerprint: self.fingerprint(service),
        })
    }

    /// Whether the name, the command, the build or a port of a service suggests that it is a Redis.
    fn looks_like_redis(&self, name: &str, service: &Value) -> bool {
        let command_line = format!("{}{}", service["command"], service["entrypoint"]);
        if is_server_name(name) || products::mentions_redis_with_suffix(&command_line, "-server") {
            return true;
        }

        self.redis_build(service).is_some()
            || port_entries(service)
                .flat_map(ComposePort::parse_all)
                .any(|port| port.target == REDIS_PORT)
    }

    /// Returns a text that changes with any input of a service that cannot run: its definition, its
    /// volumes and its build.
    fn fingerprint(&self, service: &Value) -> String {
        let volumes: Vec<String> =
            storage::named_volumes(service).map(|key| self.volume_identity(&key)).collect();
        let build_digest = self.redis_build(service).map(|build| build.digest(&self.trust));
        format!("{service}{volumes:?}{build_digest:?}")
    }

    /// Validates the service of a Redis or Sentinel. Adds its security settings, its annotations
    /// and any obstacle to its Deployment.
    fn complete_server(
        &self,
        set: &mut ManifestSet,
        server: &Server,
        roles: &Roles,
        addresses: &ProjectWiring,
    ) -> Result<(), ManifestError> {
        let workload = &server.id.workload;
        let Some(object) = set.objects.iter_mut().find(|object| object.key() == *workload) else {
            return Ok(());
        };
        let name = service_name(object).to_owned();
        let service = &self.model["services"][&name];
        self.validate_service(&name, service)?;

        self.annotate_unset_variables(object, &name);
        service_mut(object).is_replaced_when_unhealthy = self.is_for_swarm(&object.place.file);
        let redis = roles.redis.iter().find(|redis| redis.server.id == server.id);
        self.apply_security_settings(object, &name, redis);
        self.record_ignored_in_server(object, &name, server);
        if let Some(build) = self.redis_build(service) {
            annotate(object, BUILD_ANNOTATION, build.digest(&self.trust));
        }
        self.record_project_env_files(object);

        let obstacle = self
            .missing_config(&name, server)
            .or_else(|| self.difference_from_docker(&name, server, roles))
            .or_else(|| self.explain_unreachable_address(&name, server, roles, addresses));
        if let Some((place, reason)) = obstacle {
            object.set_obstacle(place, reason);
        }
        Ok(())
    }

    /// Applies the security settings, and records the ignored fields, of each service that is not a
    /// Redis or Sentinel.
    fn complete_applications(&self, set: &mut ManifestSet, roles: &Roles) {
        for object in set.objects.iter_mut().filter(|object| object.kind() == "Deployment") {
            let is_server = roles.servers().any(|server| server.id.workload.name == object.name());
            if !is_server {
                let name = service_name(object).to_owned();
                self.apply_security_settings(object, &name, None);
                self.record_ignored_in_application(object);
            }
        }
    }

    /// Records the env files of the project that exist and may be read.
    fn record_project_env_files(&self, object: &mut Object) {
        let readable = self
            .env_files
            .iter()
            .filter(|file| file.under(self.trust.root()).is_file() && self.trust.admits_path(file));
        service_mut(object).variables.project_env_files = readable.map(Place::of_file).collect();
    }

    /// Returns each use of an unset variable in a service, with the name of the variable. Passwords
    /// are left out.
    fn unset_variables_in<'p>(
        &'p self,
        service: &'p str,
    ) -> impl Iterator<Item = (&'p String, &'p VariableUsage)> {
        let mut uses = Vec::new();
        for (variable, usages) in &self.unset_variables {
            for usage in usages {
                if usage.service == service && !is_password(usage.option().unwrap_or(variable)) {
                    uses.push((variable, usage));
                }
            }
        }
        uses.into_iter()
    }

    /// Annotates a server with its unset variables, and with the settings that they decide.
    fn annotate_unset_variables(&self, object: &mut Object, name: &str) {
        let mut settings = Vec::new();
        let mut variables = Vec::new();
        for (variable, usage) in self.unset_variables_in(name) {
            // In `--maxmemory ${LIMIT}`, the option is `maxmemory`.
            if let Some(option) = usage.option()
                && option != "port"
            {
                settings.push(format!("{option}={variable}"));
            }
            variables.push(variable.as_str());
        }

        if !settings.is_empty() {
            annotate(object, UNSET_SETTINGS, settings.join(","));
        }
        if !variables.is_empty() {
            annotate(object, UNSET_VARIABLES, variables.join(","));
        }
    }
}

#[doc(hidden)]
impl Object {
    /// Returns the facts about the Compose service that the object was made from.
    pub fn compose(&self) -> Option<&ComposeService> {
        self.facts.compose.as_deref()
    }

    /// Whether the object stands for a Compose service. Unlike [`Self::compose`], this also holds
    /// for a pod of the service, and for an object that a target returns.
    #[must_use]
    pub fn is_of_compose(&self) -> bool {
        self.at("/metadata/labels").is_some_and(|labels| labels.get(SERVICE_LABEL).is_some())
    }

    /// Returns the name of the object in a report: `Deployment shop/redis`, or `service redis`.
    pub fn report_name(&self) -> String {
        if self.is_of_compose() {
            format!("service {}", service_name(self))
        } else {
            self.key().to_string()
        }
    }
}

/// Returns the name of the Compose service, or an empty text for any other object.
fn service_name(object: &Object) -> &str {
    object.json["metadata"]["labels"][SERVICE_LABEL].as_str().unwrap_or_default()
}

/// Returns the settings whose value is a stand-in, each with the name of its unset variable.
pub(crate) fn unset_settings(server: &Object) -> impl Iterator<Item = (&str, &str)> {
    let pairs = server.annotation(UNSET_SETTINGS).unwrap_or_default().split(',');
    pairs.filter_map(|pair| pair.split_once('='))
}

/// Returns the unset variables of a server, separated by commas. Their stand-in values may be why
/// it crashes.
pub fn unset_variables(server: &Object) -> Option<&str> {
    server.annotation(UNSET_VARIABLES)
}
