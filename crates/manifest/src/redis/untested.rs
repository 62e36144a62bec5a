//! Finds each Redis, or possible Redis, that cannot be tested, so that no report omits it.

use super::roles::{Redis, Server, Unknown};
use crate::{
    Container, ManifestSet, Object, ObjectIndex, Place, Roles, Workload, is_built_in,
    object::{json, pointer},
};
use redis_conformance_base::{argument, image::ImageRef, products, products::is_server_name};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::{cell::LazyCell, collections::HashSet, iter};

const REDIS_PORT: u16 = 6379;
/// The annotation with the reason why the Redis of a workload cannot be tested.
const OBSTACLE_ANNOTATION: &str = "/metadata/annotations/redis-conformance.io~1obstacle";

/// The fields by which a `Cluster` of KubeBlocks says which database it runs.
const DEFINITION_FIELDS: [&str; 5] =
    ["clusterDef", "clusterDefinitionRef", "componentDef", "componentDefRef", "shardingDef"];

/// A Redis, or possible Redis, that cannot be tested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Untested {
    /// The kind and name of its object, such as `RedisFailover cache`.
    pub subject: String,
    pub place: Place,
    /// Why it cannot be tested, and what the user can do.
    pub reason: String,
    /// A hash that changes when its definition changes.
    pub fingerprint: String,
    /// Whether it is the custom resource of an operator, and so can run on a cluster.
    pub needs_operator: bool,
}

impl Untested {
    fn from_object(object: &Object, place: Place, reason: String) -> Self {
        let definition = object.json.get("spec").unwrap_or(&object.json);
        let kind = if object.is_of_compose() { "service" } else { object.kind() };
        Self {
            subject: format!("{kind} {}", object.written_name()),
            place,
            reason,
            fingerprint: hex::encode(Sha256::digest(definition.to_string())),
            needs_operator: false,
        }
    }

    /// Returns the custom resource that this entry stands for. `None` unless the entry needs an
    /// operator.
    pub fn resource<'s>(&self, set: &'s ManifestSet) -> Option<&'s Object> {
        if !self.needs_operator {
            return None;
        }

        set.objects.iter().find(|object| {
            object.place == self.place
                && self.subject == format!("{} {}", object.kind(), object.name())
        })
    }
}

/// Returns each Redis that needs a controller from outside Kubernetes: first the custom resources
/// of operators whose workloads are not in the set, then workloads of custom kinds. The set must
/// still have its owner references.
pub(crate) fn needing_controllers(set: &ManifestSet) -> Vec<Untested> {
    let mut untested = Vec::new();
    for resource in set.objects.iter().filter(|object| is_operator_resource(object)) {
        let has_workload = set.objects.iter().any(|other| is_workload_owned_by(other, resource));
        if !has_workload {
            untested.push(untested_operator_resource(resource));
        }
    }

    untested.extend(set.objects.iter().filter_map(redis_in_custom_workload));
    untested
}

fn is_workload_owned_by(object: &Object, owner: &Object) -> bool {
    let references = json::list(&object.json, "/metadata/ownerReferences");
    Workload::of(object).is_some()
        && references
            .iter()
            .any(|reference| reference["kind"] == owner.kind() && reference["name"] == owner.name())
}

fn untested_operator_resource(resource: &Object) -> Untested {
    let command = format!(
        "redis-conformance verify {} --target kind --with OPERATOR",
        argument::from_path(&*resource.place.file)
    );
    let reason = format!(
        "it is made by an operator, which needs a cluster; with the operator's manifests or \
         chart, run: {command}"
    );

    let untested = Untested::from_object(resource, resource.place.clone(), reason);
    Untested { needs_operator: true, ..untested }
}

/// Finds a Redis in a workload of Argo Rollouts, OpenShift or OpenKruise.
fn redis_in_custom_workload(object: &Object) -> Option<Untested> {
    let has_custom_kind =
        ["Rollout", "DeploymentConfig", "Template", "CloneSet"].contains(&object.kind());
    if !has_custom_kind || is_built_in(object.api_version()) {
        return None;
    }

    let image_pointer = object.places.keys().find(|field| is_image_of_server(object, field))?;
    let reason = format!(
        "a {} does not run here; test a copy as a Deployment or StatefulSet",
        object.kind()
    );
    Some(Untested::from_object(object, object.place_of(image_pointer), reason))
}

/// Whether the JSON pointer leads to the image of a container that runs a Redis server.
fn is_image_of_server(object: &Object, field_pointer: &str) -> bool {
    let is_redis_image = field_pointer.ends_with("/image")
        && object
            .str_at(field_pointer)
            .is_some_and(|image| ImageRef::parse(image).family().is_some());
    if !is_redis_image {
        return false;
    }

    // A container with another command, such as `redis-cli`, only uses the image's tools.
    let command = object.at(&field_pointer.replace("/image", "/command"));
    command.is_none_or(|command| command.to_string().contains("-server"))
}

/// Whether the object is a custom resource for which an operator creates a Redis.
pub fn is_operator_resource(object: &Object) -> bool {
    if is_built_in(object.api_version()) {
        return false;
    }

    let kind = object.kind().to_lowercase();
    let is_cluster_of_redis = kind == "cluster" && has_redis_definition(&object.json["spec"]);
    let is_about_redis = is_cluster_of_redis
        || products::mentions_any_server(&kind)
        || products::mentions_any_server(object.group());
    // A kind such as `RedisUser` or `RedisBackup` belongs to a Redis, but creates none.
    let is_auxiliary = ["user", "backup", "restore", "acl"].iter().any(|word| kind.contains(word));
    is_about_redis && !is_auxiliary
}

/// Whether one of the [`DEFINITION_FIELDS`], at any depth, names a Redis.
fn has_redis_definition(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_redis_definition),
        Value::Object(fields) => {
            let mut names = DEFINITION_FIELDS.iter().filter_map(|field| value[*field].as_str());
            names.any(products::mentions_any_server) || fields.values().any(has_redis_definition)
        }
        _ => false,
    }
}

/// Returns the containers that may be a Redis, but whose image is unknown.
pub(crate) fn unknown_servers(index: &ObjectIndex<'_>, roles: &Roles) -> Vec<Untested> {
    let proxy_workloads = LazyCell::new(|| {
        roles.proxies(index).into_iter().map(|proxy| proxy.id.workload).collect::<HashSet<_>>()
    });

    // Workloads with a known role are skipped. That includes clients, because an application may
    // declare the port of its Redis among its own `ports`.
    let servers = roles.servers().map(|server| &server.id.workload);
    let clients = roles.clients.iter().map(|client| &client.id.workload);
    let known_workloads: HashSet<_> = servers.chain(clients).collect();

    let mut untested = Vec::new();
    let containers = index
        .manifests
        .workloads()
        .filter(Workload::lasts)
        .flat_map(|workload| workload.containers());
    for container in containers.filter(looks_like_server) {
        let object = container.workload.object;
        let key = object.key();
        if known_workloads.contains(&key) || proxy_workloads.contains(&key) {
            continue;
        }

        let image = json::text(container.json, "/image");
        let reason = format!(
            "{image} may be a Redis server, but its image is unknown; if it is one, name the \
             server in `command`, or under `images:` in the config file"
        );
        let place = object.place_of(&format!("{}/image", container.pointer));
        untested.push(Untested::from_object(object, place, reason));
    }
    untested
}

fn looks_like_server(container: &Container<'_>) -> bool {
    let image = container.image();
    // A relay, such as a proxy, may have the port of Redis without being a server.
    if container.init || image.is_relay() {
        return false;
    }

    let is_named_like_server = image.family().is_none()
        && container.json["command"].is_null()
        && is_server_name(container.name());
    container.ports().contains(&REDIS_PORT) || image.is_other_server() || is_named_like_server
}

/// Returns the servers whose behaviour cannot be judged from the manifests alone, one per workload.
pub fn unanalyzable_servers(index: &ObjectIndex<'_>, roles: &Roles) -> Vec<Untested> {
    let mut untested = Vec::new();
    untested.extend(roles.servers().filter_map(|server| untested_due_to_obstacle(index, server)));
    untested.extend(
        roles.redis.iter().filter_map(|redis| untested_due_to_unknown_settings(index, redis)),
    );

    untested.sort_by(|left, right| left.subject.cmp(&right.subject));
    untested.dedup_by(|later, earlier| later.subject == earlier.subject);
    untested
}

/// Reports a server that reads a file from outside the manifests, whose workload cannot run as it
/// is deployed, or whose workload or Service is too new.
fn untested_due_to_obstacle(index: &ObjectIndex<'_>, server: &Server) -> Option<Untested> {
    let object = index.get(&server.id.workload)?;
    if let Some(Unknown { why, place }) = server.config.outside.clone() {
        return Some(Untested::from_object(object, place, why));
    }

    let services = server.services.iter().filter_map(|service| index.get(&service.key));
    let too_new = || iter::once(object).chain(services).find_map(Object::too_new);
    let (place, reason) = object.obstacle().or_else(too_new)?;
    Some(Untested::from_object(object, place, reason))
}

/// Reports a Redis whose persistence and memory settings are all unknown, unless
/// [`untested_due_to_obstacle`] reports a file from outside the manifests.
fn untested_due_to_unknown_settings(index: &ObjectIndex<'_>, redis: &Redis) -> Option<Untested> {
    let reads_outside_file = redis.server.config.outside.is_some();
    if reads_outside_file || !redis.is_wholly_unknown() {
        return None;
    }

    let (_, Unknown { why, place }) = redis.unknown_settings().into_iter().next()?;
    let reason = format!(
        "its settings are unknown, because {why}; `verify` reads them from the running server"
    );
    let object = index.get(&redis.server.id.workload)?;
    Some(Untested::from_object(object, place, reason))
}

/// Returns a sentence for each Redis with some unknown settings, which no rule can judge.
pub fn describe_partly_unknown(index: &ObjectIndex<'_>, roles: &Roles) -> Vec<String> {
    roles
        .redis
        .iter()
        .filter(|redis| !redis.is_wholly_unknown())
        .filter_map(|redis| describe_unknown_settings(index, redis))
        .collect()
}

/// Lists the unknown settings, with the reason for the first one. `None` if all are known.
fn describe_unknown_settings(index: &ObjectIndex<'_>, redis: &Redis) -> Option<String> {
    let settings = redis.unknown_settings();
    let (_, Unknown { why, place }) = settings.first()?;
    let names: Vec<&str> = settings.iter().map(|(name, _)| *name).collect();
    let subject = index.get(&redis.server.id.workload)?.report_name();

    Some(format!("{} of {subject}, because {why} ({place})", names.join(", ")))
}

impl Object {
    /// Whether the object is a custom resource with a pod template, such as a Rollout.
    #[doc(hidden)]
    pub fn is_custom_workload(&self) -> bool {
        !is_built_in(self.api_version()) && self.at("/spec/template/spec/containers").is_some()
    }

    /// Returns the location and the reason if this workload cannot be tested, because no run would
    /// show how it behaves when it is deployed.
    #[doc(hidden)]
    pub fn obstacle(&self) -> Option<(Place, String)> {
        let Some(reason) = self.str_at(OBSTACLE_ANNOTATION) else {
            return placeholder_obstacle(self);
        };
        // A workload that another run has passed on as YAML has only the annotation.
        let place = self.facts.obstacle.as_ref().unwrap_or(&self.place);
        Some((place.clone(), reason.to_owned()))
    }

    /// Marks the Redis of this workload as untestable, for this reason.
    pub(crate) fn set_obstacle(&mut self, place: Place, reason: String) {
        self.facts.obstacle = Some(place);
        pointer::set(&mut self.json, OBSTACLE_ANNOTATION, reason.into());
    }
}

/// Finds a field that Kubernetes would refuse and that holds an unfilled placeholder, such as
/// `replicas: ${COUNT}`.
fn placeholder_obstacle(object: &Object) -> Option<(Place, String)> {
    // `refusals` below validates the whole object, which is slow. So first look for any
    // placeholder.
    let mut texts = Vec::new();
    json::every_text(&object.json, &mut texts);
    if !texts.into_iter().any(has_placeholder) {
        return None;
    }

    let refusal = object
        .refusals()
        .into_iter()
        .find(|refusal| object.str_at(&refusal.pointer).is_some_and(has_placeholder))?;
    let field = pointer::dotted(&object.json, &refusal.pointer);
    let reason = format!(
        "{field} has a placeholder; fill it in as your deployment does, and give the result"
    );
    Some((refusal.place, reason))
}

fn has_placeholder(text: &str) -> bool {
    text.contains("${") || text.contains("{{")
}
