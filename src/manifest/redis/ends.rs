//! Follows what the manifests declare around a Redis to its other end, and lists what has none. It
//! judges no start script.

use super::{
    roles::{Monitor, Redis, Roles, Sentinel},
    stand_in::{makers::Maker, nearly::is_nearly, references::Reference},
};
use crate::{
    base::products::mentions_redis,
    manifest::{
        Index, Object, ObjectKey, Workload, is_built_in,
        object::{
            index::leads_to,
            json::{every_text, list, map, text},
        },
    },
};
use serde_json::Value;
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    sync::OnceLock,
};

const CLAIM: &str = "PersistentVolumeClaim";

/// Something of a Redis that is declared at one end only.
pub(crate) enum LooseEnd<'s> {
    /// Redis reads no config file, and no pod has this ConfigMap, which holds one.
    SpareConfig { holder: &'s Object, key: &'s str },
    /// Its pod needs an object that no file has, or a key that the object lacks. `similar` is a
    /// name that a file has.
    Missing { reference: Reference, similar: Option<&'s str> },
    /// No Service leads to it, and its pod has no client. `meant` selects it at another port, or
    /// has its port and selects no pod. `is_needed` is false if the set has other programs, and
    /// none of them has a variable about Redis.
    NoService { meant: Option<&'s Object>, is_needed: bool },
}

/// The loose ends of a set. What needs the whole set is read once, and only if a Redis asks for it.
pub(crate) struct Ends<'s> {
    set: &'s Index<'s>,
    roles: &'s Roles,
    /// By the first Redis of their namespace that reads no config file.
    spare_configs: OnceLock<HashMap<&'s ObjectKey, Vec<(&'s Object, &'s str)>>>,
    /// The namespaces and names of the objects that pods refer to.
    used: OnceLock<HashSet<(String, String)>>,
    makers: OnceLock<BTreeMap<ObjectKey, Maker>>,
    /// By namespace, a claim that is named for Redis and that no pod refers to.
    idle_claims: OnceLock<HashMap<&'s str, &'s str>>,
    /// By namespace, a Service with the port of Redis that selects no pod.
    idle_services: OnceLock<HashMap<&'s str, &'s Object>>,
    /// Whether a program that is no server has a variable about Redis.
    has_client: OnceLock<bool>,
    /// The texts of custom resources. An operator or a release may make or use an object of such a
    /// name.
    of_custom_resources: OnceLock<HashSet<&'s str>>,
}

impl<'s> Ends<'s> {
    pub(crate) fn of(set: &'s Index<'s>, roles: &'s Roles) -> Self {
        let (spare_configs, used, idle_claims, idle_services, has_client, of_custom_resources) =
            Default::default();
        Self {
            set,
            roles,
            makers: OnceLock::new(),
            spare_configs,
            used,
            idle_claims,
            idle_services,
            has_client,
            of_custom_resources,
        }
    }

    /// Compose has none: each of its services has a name, and it refuses a reference to nothing.
    pub(crate) fn loose(&self, redis: &Redis) -> Vec<LooseEnd<'s>> {
        let object =
            self.set.get(&redis.server.id.workload).filter(|object| !object.is_of_compose());
        let Some(workload) = object.and_then(Workload::of) else { return Vec::new() };
        let mut ends = self.missing(&workload);
        ends.extend(self.no_service(redis, &workload));
        if reads_no_file(redis) {
            let spare = self
                .spare_configs
                .get_or_init(|| self.find_spare_configs())
                .get(&redis.server.id.workload);
            ends.extend(
                spare
                    .into_iter()
                    .flatten()
                    .map(|&(holder, key)| LooseEnd::SpareConfig { holder, key }),
            );
        }
        ends
    }

    fn is_in_custom_resource(&self, name: &str) -> bool {
        let read = || {
            let (all, mut texts) = (self.set.all, Vec::new());
            all.objects
                .iter()
                .filter(|object| !is_built_in(object.api_version()))
                .for_each(|object| every_text(&object.json, &mut texts));
            texts.into_iter().collect()
        };
        self.of_custom_resources.get_or_init(read).contains(name)
    }

    fn references(&self, workload: &Workload<'_>) -> Vec<Reference> {
        let all = [
            Reference::all_of(self.set, workload),
            Reference::by_sub_path(workload),
            Reference::claims(workload),
        ];
        all.into_iter().flatten().filter(|reference| !reference.to.name.is_empty()).collect()
    }

    fn missing(&self, workload: &Workload<'s>) -> Vec<LooseEnd<'s>> {
        let mut seen = HashSet::new();
        let mut ends = Vec::new();
        for reference in self.references(workload) {
            match reference
                .is_met(self.set, self.makers.get_or_init(|| Maker::all_of(self.set.all)))
            {
                Some(false) if seen.insert((reference.to.clone(), reference.entry.clone())) => {
                    ends.extend(self.missing_key(reference));
                }
                None if seen.insert((reference.to.clone(), None)) => {
                    ends.extend(self.missing_object(workload.object, reference));
                }
                _ => {}
            }
        }
        ends
    }

    fn missing_key(&self, reference: Reference) -> Option<LooseEnd<'s>> {
        let object = self.set.get(&reference.to)?;
        let wanted = reference.entry.as_deref()?;
        let keys: Vec<_> = ["/data", "/stringData", "/binaryData"]
            .into_iter()
            .flat_map(|field| map(&object.json, field).keys())
            .collect();
        // A controller fills in an empty Secret, or one with its annotation.
        let is_annotated =
            object.kind() == "Secret" && !map(&object.json, "/metadata/annotations").is_empty();
        if keys.is_empty() || is_annotated {
            return None;
        }
        let similar = keys.into_iter().map(String::as_str).find(|known| is_nearly(known, wanted));
        Some(LooseEnd::Missing { reference, similar })
    }

    /// Many objects are made outside the files on purpose, Secrets above all. One counts only if
    /// something shows that it belongs here.
    fn missing_object(&self, owner: &'s Object, reference: Reference) -> Option<LooseEnd<'s>> {
        let name = reference.to.name.as_str();
        let kind =
            ["Secret", "ConfigMap", CLAIM].into_iter().find(|kind| *kind == reference.to.kind)?;
        let others = self.set.of_kind(kind, owner.namespace()).iter().map(|object| object.name());
        let mut similar = others
            .filter(|other| other.len().abs_diff(name.len()) <= 1)
            .find(|other| is_nearly(other, name));
        if similar.is_none() && kind == CLAIM {
            similar = self
                .idle_claims
                .get_or_init(|| self.find_idle_claims())
                .get(owner.namespace())
                .copied();
        }
        let is_own = match kind {
            "ConfigMap" => name.starts_with(owner.name()) || mentions_redis(name),
            CLAIM => {
                name.starts_with(owner.name())
                    && owner.place.file.iter().any(|part| part == "templates")
            }
            _ => false,
        };
        let belongs_here = is_own || similar.is_some();
        if !belongs_here || self.is_in_custom_resource(name) || self.set.all.lacks_by_stand_in(name)
        {
            return None;
        }
        Some(LooseEnd::Missing { reference: Reference { entry: None, ..reference }, similar })
    }

    /// Replicas and the nodes of a cluster are found through their peers.
    fn no_service(&self, redis: &Redis, workload: &Workload<'s>) -> Option<LooseEnd<'s>> {
        let (server, namespace) = (&redis.server, workload.object.namespace());
        if !server.services.is_empty()
            || redis.replicates
            || redis.is_cluster()
            || server.config.setting("unixsocket").is_some()
        {
            return None;
        }
        let has_other_way =
            workload.containers().filter(|container| !container.init).any(|container| {
                container.pointer != server.id.pointer
                    && !container.image().base().contains("exporter")
                    || list(container.json, "/ports").iter().any(|port| !port["hostPort"].is_null())
            });
        let is_on_host = workload.object.at(&format!("{}/hostNetwork", workload.pod_spec()))
            == Some(&Value::Bool(true));
        if has_other_way || is_on_host || !server.pod_services(self.set).is_empty() {
            return None;
        }
        let selecting: Vec<&'s Object> = self
            .set
            .selectors("Service", workload)
            .filter(|service| leads_to(service, workload))
            .collect();
        let is_port_unknown =
            server.config.unknown("port").is_some() || redis.hidden_start.is_some();
        // The name of a headless Service leads to every port.
        if selecting
            .iter()
            .any(|service| is_port_unknown || service.str_at("/spec/clusterIP") == Some("None"))
        {
            return None;
        }
        let idle =
            self.idle_services.get_or_init(|| self.find_idle_services()).get(namespace).copied();
        // Endpoints may be written by hand, and a pod with rights may add labels.
        let may_lead_here = |service: &Object| {
            service.at("/spec/selector").is_none()
                || !self.set.of_kind("RoleBinding", namespace).is_empty()
        };
        let is_alone = self.roles.others.is_empty()
            && workload.containers().all(|other| other.init || other.pointer == server.id.pointer);
        let is_needed = is_alone || *self.has_client.get_or_init(|| self.find_client());
        (!idle.is_some_and(may_lead_here))
            .then(|| LooseEnd::NoService { meant: idle.or(selecting.first().copied()), is_needed })
    }

    fn find_client(&self) -> bool {
        let mut containers =
            self.roles.others.iter().filter_map(|id| self.set.get(&id.workload)?.at(&id.pointer));
        containers.any(|container| mentions_redis(&container["env"].to_string()))
    }

    fn find_idle_services(&self) -> HashMap<&'s str, &'s Object> {
        let all = self.set.all;
        let is_idle = |service: &&'s Object| {
            list(&service.json, "/spec/ports").iter().any(|port| port["port"] == 6379)
                && service.str_at("/spec/type") != Some("ExternalName")
                && !self.set.candidates(service).iter().any(|workload| leads_to(service, workload))
        };
        all.objects
            .iter()
            .filter(|object| object.kind() == "Service")
            .filter(is_idle)
            .map(|service| (service.namespace(), service))
            .collect()
    }

    fn is_used(&self, object: &'s Object) -> bool {
        let used = self.used.get_or_init(|| self.find_used());
        used.contains(&(object.namespace().to_owned(), object.name().to_owned()))
            || self.is_in_custom_resource(object.name())
    }

    fn find_used(&self) -> HashSet<(String, String)> {
        let mut used = HashSet::new();
        for workload in self.set.all.workloads() {
            let required =
                self.references(&workload).into_iter().map(|reference| reference.to.name);
            let volumes = list(&workload.object.json, &format!("{}/volumes", workload.pod_spec()));
            let optional = volumes.iter().map(|volume| text(volume, "/configMap/name").to_owned());
            used.extend(
                required.chain(optional).map(|name| (workload.object.namespace().to_owned(), name)),
            );
        }
        used
    }

    /// One that ends with a number may be that of a claim template.
    fn find_idle_claims(&self) -> HashMap<&'s str, &'s str> {
        let claims = self
            .set
            .all
            .objects
            .iter()
            .filter(|object| object.kind() == CLAIM && mentions_redis(object.name()));
        let idle = claims.filter(|claim| {
            !claim.name().ends_with(|letter: char| letter.is_ascii_digit()) && !self.is_used(claim)
        });
        idle.map(|claim| (claim.namespace(), claim.name())).collect()
    }

    fn find_spare_configs(&self) -> HashMap<&'s ObjectKey, Vec<(&'s Object, &'s str)>> {
        let readers = self
            .roles
            .redis
            .iter()
            .rev()
            .filter(|redis| reads_no_file(redis))
            .map(|redis| &redis.server.id.workload);
        let readers: HashMap<&str, &'s ObjectKey> =
            readers.map(|key| (key.namespace.as_str(), key)).collect();
        let mut spare = HashMap::<_, Vec<_>>::new();
        for holder in self.set.all.objects.iter().filter(|object| object.kind() == "ConfigMap") {
            let Some(reader) = readers.get(holder.namespace()) else { continue };
            let is_of_redis = |key: &&String| {
                key.ends_with(".conf") && (mentions_redis(key) || mentions_redis(holder.name()))
            };
            for key in map(&holder.json, "/data")
                .keys()
                .filter(is_of_redis)
                .filter(|_| !self.is_used(holder))
            {
                spare.entry(*reader).or_default().push((holder, key.as_str()));
            }
        }
        spare
    }
}

fn reads_no_file(Redis { server, hidden_start, .. }: &Redis) -> bool {
    server.config.files.is_empty()
        && !server.config.has_unknown_lines()
        && hidden_start.is_none()
        && server.replicas != Some(0)
}

impl<'s> Workload<'s> {
    /// The volumes and claim templates that no container mounts, each with its name and pointer.
    pub(crate) fn unmounted(&self) -> Vec<(&'s str, String, &'s Value)> {
        let mounts = self.containers().flat_map(|container| {
            ["/volumeMounts", "/volumeDevices"].map(|field| list(container.json, field))
        });
        let mounted: Vec<&str> = mounts.flatten().map(|mount| text(mount, "/name")).collect();
        let volumes = self
            .object
            .items_at(&format!("{}/volumes", self.pod_spec()))
            .map(|(at, volume)| (text(volume, "/name"), at, volume));
        let templates = self
            .object
            .items_at("/spec/volumeClaimTemplates")
            .map(|(at, claim)| (text(claim, "/metadata/name"), at, claim));
        volumes.chain(templates).filter(|(name, ..)| !mounted.contains(name)).collect()
    }
}

/// Objects without a namespace may be applied to that of the others.
fn may_have_service(set: &Index<'_>, client: &Object, name: &str) -> bool {
    let is_open = |object: &Object| {
        object.namespace() == "default" && !object.places.contains_key("/metadata/namespace")
    };
    let mut named = set.all.of_kind("Service").filter(|service| service.name() == name);
    named.any(|service| {
        service.namespace() == client.namespace() || is_open(service) || is_open(client)
    })
}

impl Sentinel {
    /// Its first monitor, if each one names a host of these files that nothing has. A script or
    /// another image may fill in any host.
    pub(crate) fn stray_monitor(&self, set: &Index<'_>) -> Option<&Monitor> {
        let (namespace, workload) = (
            self.server.id.workload.namespace.as_str(),
            Workload::of(set.get(&self.server.id.workload)?)?,
        );
        let is_stray = |monitor: &Monitor| {
            let (host, labels) =
                (monitor.host.as_str(), monitor.host.split('.').collect::<Vec<_>>());
            let is_name = host.starts_with(char::is_alphabetic)
                && host.chars().all(|letter| {
                    letter.is_ascii_lowercase() || letter.is_ascii_digit() || ".-_".contains(letter)
                });
            let is_near = labels.len() == 1 && host != "localhost"
                || labels.contains(&"svc") && labels.contains(&namespace);
            is_name
                && is_near
                && labels.iter().take(2).all(|name| !may_have_service(set, workload.object, name))
        };
        let has_aliases =
            workload.object.at(&format!("{}/hostAliases", workload.pod_spec())).is_some();
        let is_plain = self.server.id.image.is_official()
            && !self.server.config.has_unknown_lines()
            && !has_aliases;
        self.monitors.first().filter(|_| is_plain && self.monitors.iter().all(is_stray))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;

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
        let index = Index::of(&set);
        let roles = Roles::of(&set);
        let ends = Ends::of(&index, &roles).loose(&roles.redis[0]);
        assert_eq!(ends.iter().any(|end| matches!(end, LooseEnd::Missing { .. })), is_missing);
    }
}
