//! Finds the loose ends of a Redis: references without a target, and objects that nothing refers
//! to.
//!
//! Examples are a reference to a Secret that no file has, a config file that no pod mounts, and a
//! server that no Service selects. The rules that check manifests turn them into findings. Start
//! scripts are not examined here.

use super::{
    roles::{Monitor, Redis, Roles, Sentinel, Server},
    stand_in::{
        references::WorkloadReference, secret_generators::SecretGenerator, typos::is_typo_of,
    },
};
use crate::{
    ClusterHost, Container, Object, ObjectIndex, ObjectKey, Workload, is_built_in,
    object::{
        index::service_selects,
        json::{every_text, list, map, text},
    },
};
use redis_conformance_base::products::mentions_redis;
use serde_json::Value;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::OnceLock,
};

const CLAIM: &str = "PersistentVolumeClaim";
const REDIS_PORT: u16 = 6379;

/// A part of a Redis that lacks its counterpart in the manifests.
pub enum LooseEnd<'s> {
    /// Redis reads no config file, although the ConfigMap `holder` has one under `key`. No pod uses
    /// that ConfigMap.
    UnusedConfig { holder: &'s Object, key: &'s str },
    /// The pod needs an object that no file has, or a key that the object lacks.
    Missing {
        reference: WorkloadReference,
        /// An existing name that may be the one that was meant.
        similar: Option<&'s str>,
    },
    /// No Service leads to Redis, and its pod contains no client.
    NoService {
        /// The Service that was probably meant for this Redis. It selects the pod but has another
        /// port, or has the port but selects no pod.
        meant: Option<&'s Object>,
        /// Whether a Service seems to be needed: either Redis is the only program in the manifests,
        /// so its clients are elsewhere, or another program has a variable about Redis.
        is_needed: bool,
    },
}

/// A Redis config file in a ConfigMap that no pod uses.
struct UnusedConfigFile<'s> {
    config_map: &'s Object,
    key: &'s str,
}

/// Finds the loose ends of each Redis in a set. Facts about the whole set are computed once, when
/// they are first needed.
pub struct LooseEndFinder<'s> {
    index: &'s ObjectIndex<'s>,
    roles: &'s Roles,
    /// The Redis config files that no pod uses, by the workload of the Redis that they are reported
    /// for. That is the first Redis in their namespace that reads no config file.
    unused_configs: OnceLock<HashMap<&'s ObjectKey, Vec<UnusedConfigFile<'s>>>>,
    /// The namespaces and names of the objects that pods refer to.
    referenced_names: OnceLock<HashSet<(String, String)>>,
    /// The custom resources from which a controller generates a Secret, by the key of that Secret.
    secret_generators: OnceLock<BTreeMap<ObjectKey, SecretGenerator>>,
    /// By namespace, the name of a claim that is named for Redis and that no pod refers to.
    unused_redis_claims: OnceLock<HashMap<&'s str, &'s str>>,
    /// By namespace, a Service that has the port of Redis and selects no pod.
    services_without_pods: OnceLock<HashMap<&'s str, &'s Object>>,
    /// Whether a program other than a server has a variable about Redis.
    has_client: OnceLock<bool>,
    /// All strings in custom resources. An operator or a release may create or use an object of
    /// such a name.
    custom_resource_strings: OnceLock<HashSet<&'s str>>,
}

impl<'s> LooseEndFinder<'s> {
    pub fn new(index: &'s ObjectIndex<'s>, roles: &'s Roles) -> Self {
        Self {
            index,
            roles,
            unused_configs: OnceLock::new(),
            referenced_names: OnceLock::new(),
            secret_generators: OnceLock::new(),
            unused_redis_claims: OnceLock::new(),
            services_without_pods: OnceLock::new(),
            has_client: OnceLock::new(),
            custom_resource_strings: OnceLock::new(),
        }
    }

    /// Returns the loose ends of one Redis.
    ///
    /// A Compose service has none: it can always be reached by its name, and Compose refuses a
    /// reference to something that does not exist.
    pub fn find(&self, redis: &Redis) -> Vec<LooseEnd<'s>> {
        let key = &redis.server.id.workload;
        let object = self.index.get(key).filter(|object| object.platform().has_written_objects);
        let Some(workload) = object.and_then(Workload::of) else { return Vec::new() };

        let mut loose_ends = self.missing_references(&workload);
        loose_ends.extend(self.missing_service(redis, &workload));

        if reads_no_config_file(redis) {
            let unused_configs = self.unused_configs.get_or_init(|| self.find_unused_configs());
            if let Some(files) = unused_configs.get(key) {
                for file in files {
                    loose_ends
                        .push(LooseEnd::UnusedConfig { holder: file.config_map, key: file.key });
                }
            }
        }
        loose_ends
    }

    /// Returns the workload's references to ConfigMaps, Secrets and claims.
    fn references(&self, workload: &Workload<'_>) -> Vec<WorkloadReference> {
        let mut references = WorkloadReference::for_workload(self.index, workload);
        references.extend(WorkloadReference::by_sub_path(workload));
        references.extend(WorkloadReference::claims(workload));
        references.retain(|reference| !reference.to.name.is_empty());
        references
    }

    /// Returns one loose end for each object or key that the workload needs and no file has.
    fn missing_references(&self, workload: &Workload<'s>) -> Vec<LooseEnd<'s>> {
        // Two variables may read the same missing key or object, which is reported only once.
        let mut handled = HashSet::new();
        let mut loose_ends = Vec::new();
        for reference in self.references(workload) {
            let secret_generators = self
                .secret_generators
                .get_or_init(|| SecretGenerator::find_all(self.index.manifests));
            match reference.is_satisfied_by(self.index, secret_generators) {
                // The files provide the object, but not the key.
                Some(false) if handled.insert((reference.to.clone(), reference.entry.clone())) => {
                    loose_ends.extend(self.missing_key(reference));
                }
                // No file provides the object.
                None if handled.insert((reference.to.clone(), None)) => {
                    loose_ends.extend(self.missing_object(workload.object, reference));
                }
                _ => {}
            }
        }
        loose_ends
    }

    /// Returns the loose end for a key that an existing ConfigMap or Secret lacks.
    fn missing_key(&self, reference: WorkloadReference) -> Option<LooseEnd<'s>> {
        let object = self.index.get(&reference.to)?;
        let wanted_key = reference.entry.as_deref()?;
        let keys: Vec<_> = ["/data", "/stringData", "/binaryData"]
            .into_iter()
            .flat_map(|field| map(&object.json, field).keys())
            .collect();

        // A controller may add the key later. An object without any keys suggests that, and so does
        // an annotation on a Secret, which may be an instruction for such a controller.
        let is_annotated =
            object.kind() == "Secret" && !map(&object.json, "/metadata/annotations").is_empty();
        if keys.is_empty() || is_annotated {
            return None;
        }

        let similar = keys.into_iter().map(String::as_str).find(|key| is_typo_of(key, wanted_key));
        Some(LooseEnd::Missing { reference, similar })
    }

    /// Returns the loose end for an object that no file has.
    ///
    /// Many objects, above all Secrets, are created outside the files on purpose. So a missing
    /// object counts only if something shows that it belongs in these files.
    fn missing_object(
        &self,
        owner: &'s Object,
        reference: WorkloadReference,
    ) -> Option<LooseEnd<'s>> {
        let name = reference.to.name.as_str();
        let kind =
            ["Secret", "ConfigMap", CLAIM].into_iter().find(|kind| *kind == reference.to.kind)?;

        let similar = self.similar_name(kind, owner.namespace(), name);
        let belongs_here = similar.is_some() || seems_to_belong_to(owner, kind, name);
        if !belongs_here {
            return None;
        }
        // If a custom resource has the name, its operator may create the object. And where a chart
        // needs a value or file that is missing, this tool renders it with a made-up *stand-in*.
        // The object may be missing only because of that.
        if self.is_in_custom_resource(name) || self.index.manifests.may_lack_due_to_stand_in(name) {
            return None;
        }
        Some(LooseEnd::Missing {
            reference: WorkloadReference { entry: None, ..reference },
            similar,
        })
    }

    /// Returns the name of an existing object that may have been meant instead of `name`: one that
    /// is spelt nearly the same, or else an unused Redis claim.
    fn similar_name(&self, kind: &'static str, namespace: &'s str, name: &str) -> Option<&'s str> {
        for object in self.index.of_kind(kind, namespace) {
            let other = object.name();
            if other.len().abs_diff(name.len()) <= 1 && is_typo_of(other, name) {
                return Some(other);
            }
        }

        if kind != CLAIM {
            return None;
        }
        self.unused_redis_claims
            .get_or_init(|| self.find_unused_redis_claims())
            .get(namespace)
            .copied()
    }

    /// Returns [`LooseEnd::NoService`] if clients have no way to reach this Redis.
    fn missing_service(&self, redis: &Redis, workload: &Workload<'s>) -> Option<LooseEnd<'s>> {
        let server = &redis.server;
        if self.may_be_reachable(redis, workload) {
            return None;
        }

        let selecting_services: Vec<&'s Object> = self
            .index
            .selecting_objects("Service", workload)
            .filter(|service| service_selects(service, workload))
            .collect();
        // `hidden_start` is set if, for example, a script in the image may choose another port.
        let is_port_unknown =
            server.config.unknown("port").is_some() || redis.hidden_start.is_some();
        // These Services select the pod but do not list the port of Redis. That is no problem if
        // the real port may be another, or if the Service is headless, which leads to every port.
        if selecting_services.iter().any(|service| is_port_unknown || is_headless(service)) {
            return None;
        }

        // A Service with the port of Redis that selects no pod may be meant for this Redis.
        let services_without_pods =
            self.services_without_pods.get_or_init(|| self.find_services_without_pods());
        let service_without_pods = services_without_pods.get(workload.object.namespace()).copied();
        if service_without_pods.is_some_and(|service| self.may_get_endpoints(service)) {
            return None;
        }

        let has_no_other_programs = self.roles.others.is_empty()
            && workload.containers().all(|other| other.init || other.pointer == server.id.pointer);
        let is_needed = has_no_other_programs
            || *self.has_client.get_or_init(|| self.any_program_has_redis_variable());
        Some(LooseEnd::NoService {
            meant: service_without_pods.or(selecting_services.first().copied()),
            is_needed,
        })
    }

    /// Whether Redis has a Service, or clients may reach it without one.
    fn may_be_reachable(&self, redis: &Redis, workload: &Workload<'_>) -> bool {
        let server = &redis.server;
        if !server.services.is_empty() {
            return true;
        }

        // Replicas and the nodes of a Redis Cluster are found through their peers.
        let has_peers = redis.replicates || redis.is_cluster();
        if has_peers || server.config.setting("unixsocket").is_some() {
            return true;
        }

        let has_access_in_pod = workload
            .containers()
            .filter(|container| !container.init)
            .any(|container| may_be_client(&container, server) || has_host_port(&container));
        let host_network = workload.object.at(&format!("{}/hostNetwork", workload.pod_spec()));
        let is_on_host_network = host_network == Some(&Value::Bool(true));
        if has_access_in_pod || is_on_host_network {
            return true;
        }

        // A Service may also select a single pod of a StatefulSet by its name.
        !server.pod_services(self.index).is_empty()
    }

    /// Whether a Service that selects no pod may get endpoints anyway. Without a selector, its
    /// endpoints may be written by hand. With a RoleBinding in the namespace, a pod may have the
    /// permission to add the selected labels at run time.
    fn may_get_endpoints(&self, service: &Object) -> bool {
        service.at("/spec/selector").is_none()
            || !self.index.of_kind("RoleBinding", service.namespace()).is_empty()
    }

    /// Whether a pod refers to the object, or a custom resource has its name.
    fn is_used(&self, object: &Object) -> bool {
        let referenced = self.referenced_names.get_or_init(|| self.find_referenced_names());
        referenced.contains(&(object.namespace().to_owned(), object.name().to_owned()))
            || self.is_in_custom_resource(object.name())
    }

    fn is_in_custom_resource(&self, name: &str) -> bool {
        let strings =
            self.custom_resource_strings.get_or_init(|| self.find_custom_resource_strings());
        strings.contains(name)
    }

    fn find_custom_resource_strings(&self) -> HashSet<&'s str> {
        let mut strings = Vec::new();
        for object in &self.index.manifests.objects {
            if !is_built_in(object.api_version()) {
                every_text(&object.json, &mut strings);
            }
        }
        strings.into_iter().collect()
    }

    fn any_program_has_redis_variable(&self) -> bool {
        let mut containers =
            self.roles.others.iter().filter_map(|id| self.index.get(&id.workload)?.at(&id.pointer));
        containers.any(|container| mentions_redis(&container["env"].to_string()))
    }

    fn find_services_without_pods(&self) -> HashMap<&'s str, &'s Object> {
        let mut idle = HashMap::new();
        for service in
            self.index.manifests.objects.iter().filter(|object| object.kind() == "Service")
        {
            let has_redis_port =
                list(&service.json, "/spec/ports").iter().any(|port| port["port"] == REDIS_PORT);
            if !has_redis_port || service.str_at("/spec/type") == Some("ExternalName") {
                continue;
            }

            let candidates = self.index.selectable_workloads(service);
            if !candidates.iter().any(|workload| service_selects(service, workload)) {
                idle.insert(service.namespace(), service);
            }
        }
        idle
    }

    fn find_referenced_names(&self) -> HashSet<(String, String)> {
        let mut referenced = HashSet::new();
        for workload in self.index.manifests.workloads() {
            let namespace = workload.object.namespace();
            for reference in self.references(&workload) {
                referenced.insert((namespace.to_owned(), reference.to.name));
            }

            // The references above leave out optional ConfigMaps.
            let volumes_at = format!("{}/volumes", workload.pod_spec());
            for volume in list(&workload.object.json, &volumes_at) {
                let name = text(volume, "/configMap/name");
                referenced.insert((namespace.to_owned(), name.to_owned()));
            }
        }
        referenced
    }

    fn find_unused_redis_claims(&self) -> HashMap<&'s str, &'s str> {
        let mut idle = HashMap::new();
        for claim in self.index.manifests.objects.iter().filter(|object| object.kind() == CLAIM) {
            // A StatefulSet uses a claim such as `data-redis-0` without naming it, through its
            // claim template.
            let has_ordinal = claim.name().ends_with(|letter: char| letter.is_ascii_digit());
            if mentions_redis(claim.name()) && !has_ordinal && !self.is_used(claim) {
                idle.insert(claim.namespace(), claim.name());
            }
        }
        idle
    }

    fn find_unused_configs(&self) -> HashMap<&'s ObjectKey, Vec<UnusedConfigFile<'s>>> {
        let mut redis_by_namespace: HashMap<&'s str, &'s ObjectKey> = HashMap::new();
        for redis in self.roles.redis.iter().filter(|redis| reads_no_config_file(redis)) {
            let workload = &redis.server.id.workload;
            redis_by_namespace.entry(workload.namespace.as_str()).or_insert(workload);
        }

        let mut unused: HashMap<&'s ObjectKey, Vec<UnusedConfigFile<'s>>> = HashMap::new();
        let config_maps =
            self.index.manifests.objects.iter().filter(|object| object.kind() == "ConfigMap");
        for config_map in config_maps {
            let Some(&workload) = redis_by_namespace.get(config_map.namespace()) else { continue };
            for key in map(&config_map.json, "/data").keys() {
                if is_redis_config_file(config_map, key) && !self.is_used(config_map) {
                    let file = UnusedConfigFile { config_map, key: key.as_str() };
                    unused.entry(workload).or_default().push(file);
                }
            }
        }
        unused
    }
}

/// Whether the name of a missing object suggests that it belongs in the same files as the workload.
fn seems_to_belong_to(workload: &Object, kind: &str, name: &str) -> bool {
    let is_named_after_workload = name.starts_with(workload.name());
    match kind {
        "ConfigMap" => is_named_after_workload || mentions_redis(name),
        CLAIM => {
            // A Helm chart keeps its manifests in the folder `templates`.
            let is_in_chart = workload.place.file.iter().any(|part| part == "templates");
            is_named_after_workload && is_in_chart
        }
        _ => false,
    }
}

/// Whether a container in the server's pod is neither the server nor an exporter.
fn may_be_client(container: &Container<'_>, server: &Server) -> bool {
    container.pointer != server.id.pointer && !container.image().base().contains("exporter")
}

fn has_host_port(container: &Container<'_>) -> bool {
    list(container.json, "/ports").iter().any(|port| !port["hostPort"].is_null())
}

fn is_headless(service: &Object) -> bool {
    service.str_at("/spec/clusterIP") == Some("None")
}

fn is_redis_config_file(config_map: &Object, key: &str) -> bool {
    key.ends_with(".conf") && (mentions_redis(key) || mentions_redis(config_map.name()))
}

/// Whether this Redis runs, and certainly starts without a config file.
fn reads_no_config_file(redis: &Redis) -> bool {
    let server = &redis.server;
    let is_start_known = !server.config.has_unknown_lines() && redis.hidden_start.is_none();
    server.config.files.is_empty() && is_start_known && server.replicas != Some(0)
}

impl<'s> Workload<'s> {
    /// Returns the name, JSON pointer and value of each volume and claim template that no container
    /// mounts.
    pub fn unmounted_volumes(&self) -> Vec<(&'s str, String, &'s Value)> {
        let mut mounted: Vec<&str> = Vec::new();
        for container in self.containers() {
            for field in ["/volumeMounts", "/volumeDevices"] {
                let mounts = list(container.json, field);
                mounted.extend(mounts.iter().map(|mount| text(mount, "/name")));
            }
        }

        let mut volumes = Vec::new();
        for (pointer, volume) in self.object.items_at(&format!("{}/volumes", self.pod_spec())) {
            volumes.push((text(volume, "/name"), pointer, volume));
        }
        for (pointer, template) in self.object.items_at("/spec/volumeClaimTemplates") {
            volumes.push((text(template, "/metadata/name"), pointer, template));
        }

        volumes.retain(|(name, ..)| !mounted.contains(name));
        volumes
    }
}

impl Sentinel {
    /// Returns the first `sentinel monitor` entry if all entries are *stray*: each names a host in
    /// the Sentinel's own namespace, but no Service in the files has that name.
    pub fn stray_monitor(&self, index: &ObjectIndex<'_>) -> Option<&Monitor> {
        let server = &self.server;
        let workload = Workload::of(index.get(&server.id.workload)?)?;

        // A start script or an unofficial image may replace the host, and `hostAliases` may resolve
        // it without a Service.
        let is_config_known = server.id.image.is_official() && !server.config.has_unknown_lines();
        let aliases = workload.object.at(&format!("{}/hostAliases", workload.pod_spec()));
        if !is_config_known || aliases.is_some() {
            return None;
        }

        let is_stray = |monitor: &Monitor| is_stray_host(&monitor.host, workload.object, index);
        if self.monitors.iter().all(is_stray) { self.monitors.first() } else { None }
    }
}

/// Whether the host name points into the client's own namespace, but matches no Service there.
fn is_stray_host(host: &str, client: &Object, index: &ObjectIndex<'_>) -> bool {
    let is_dns_name = host.starts_with(char::is_alphabetic) && host.chars().all(is_host_character);

    let ClusterHost { labels, has_suffix } = ClusterHost::new(host);
    let is_short_name = !host.contains('.') && host != "localhost";
    let is_in_own_namespace = has_suffix && labels.last() == Some(&client.namespace());
    let is_local = is_short_name || is_in_own_namespace;

    // The Service is the first label, or the second in `POD.SERVICE`.
    is_dns_name
        && is_local
        && !labels.iter().take(2).any(|name| may_have_service(index, client, name))
}

fn is_host_character(letter: char) -> bool {
    letter.is_ascii_lowercase() || letter.is_ascii_digit() || ".-_".contains(letter)
}

/// Whether a Service of this name may be in the client's namespace. An object without a namespace
/// may be applied to that of the others.
fn may_have_service(index: &ObjectIndex<'_>, client: &Object, name: &str) -> bool {
    let mut services = index.manifests.of_kind("Service").filter(|service| service.name() == name);
    services.any(|service| {
        service.namespace() == client.namespace()
            || states_no_namespace(service)
            || states_no_namespace(client)
    })
}

fn states_no_namespace(object: &Object) -> bool {
    object.namespace() == "default" && !object.places.contains_key("/metadata/namespace")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ManifestSet;

    const SET: &str = "
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {user: shop}}
---
{apiVersion: v1, kind: Pod, metadata: {name: redis},
 spec: {containers: [{name: c, image: redis, env: [{name: P, valueFrom: {secretKeyRef: {name: \
                       login, key: password}}}]}]}}
";

    #[rstest::rstest]
    #[case::no_operator(&[], true)]
    #[case::merged(&["data: [{secretKey: password}]"], false)]
    #[case::unknown_keys(&["dataFrom: [{extract: {key: a}}]"], false)]
    #[case::another_key(&["data: [{secretKey: token}]"], true)]
    #[case::first_of_two(&["data: [{secretKey: password}]", "data: [{secretKey: token}]"], false)]
    fn a_key_that_an_external_secret_merges_is_not_missing(
        #[case] sources: &[&str],
        #[case] is_missing: bool,
    ) {
        let mut yaml = SET.to_owned();
        for (number, source) in sources.iter().enumerate() {
            yaml += &format!(
                "---\napiVersion: external-secrets.io/v1\nkind: ExternalSecret\nmetadata: {{name: \
                 e{number}}}\nspec: {{target: {{name: login, creationPolicy: Merge}}, {source}}}\n"
            );
        }
        let set = ManifestSet::parse(&yaml, "a.yaml").expect("manifests");
        let index = ObjectIndex::new(&set);
        let roles = Roles::of(&set);
        let ends = LooseEndFinder::new(&index, &roles).find(&roles.redis[0]);
        assert_eq!(ends.iter().any(|end| matches!(end, LooseEnd::Missing { .. })), is_missing);
    }
}
