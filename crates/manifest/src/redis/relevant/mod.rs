//! Finds the objects of a manifest set that Redis needs, so that a run applies only those.
//!
//! The search starts at the workloads that run or use Redis. It adds the objects that these refer
//! to by name, and then the objects that apply to their pods, such as Services and policies.

mod namespace;
mod system;

use super::stand_in::typos::is_typo_of;
use crate::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Platform, Roles, Workload, is_built_in,
    object::{index::service_selects, json::text, selector},
};
use redis_conformance_base::products;
use serde_json::{Map, Value};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet, HashMap, HashSet},
};

/// The sentence about unrelated objects lists at most this many kinds.
const MAX_LISTED_KINDS: usize = 5;

/// A manifest set without the objects that Redis does not need.
#[derive(Debug)]
pub struct Relevant {
    /// The objects to apply.
    pub set: ManifestSet,
    /// One sentence about the objects that are not applied. `None` if all are needed.
    pub left_alone: Option<String>,
    /// Secrets, ConfigMaps and claims that Redis needs and the set does not have.
    pub missing: BTreeSet<ObjectKey>,
}

impl ManifestSet {
    /// Returns the objects that Redis needs, or all objects if nothing runs Redis.
    #[must_use]
    pub fn relevant(&self, roles: &Roles) -> Relevant {
        let index = ObjectIndex::new(self);
        let needed = RedisDependencies::for_redis(&index, roles);

        let mut objects = Vec::new();
        let mut unrelated_kinds = Vec::new();
        for (position, object) in self.objects.iter().enumerate() {
            if needed.positions.contains(&position) {
                objects.push(object.clone());
            } else {
                unrelated_kinds.push(object.kind());
            }
        }

        Relevant {
            set: self.with_objects(objects),
            left_alone: describe_unrelated_objects(unrelated_kinds.into_iter(), self.platform()),
            missing: needed.missing,
        }
    }

    /// Returns the PersistentVolumeClaims that no workload mounts, by their positions in the set.
    /// If the data of Redis is on no claim, one of these was most likely meant for it.
    #[must_use]
    pub fn idle_claims(&self) -> BTreeMap<usize, &Object> {
        let mut idle: HashMap<(&str, &str), usize> = HashMap::new();
        for (position, object) in self.objects.iter().enumerate() {
            if object.kind() == "PersistentVolumeClaim" {
                idle.insert((object.namespace(), object.name()), position);
            }
        }

        for workload in self.workloads() {
            let volumes_pointer = format!("{}/volumes", workload.pod_spec());
            for (_, volume) in workload.object.items_at(&volumes_pointer) {
                let claim_name = text(volume, "/persistentVolumeClaim/claimName");
                idle.remove(&(workload.object.namespace(), claim_name));
            }
        }

        idle.into_values().map(|position| (position, &self.objects[position])).collect()
    }
}

impl ObjectIndex<'_> {
    /// Returns the objects of [`ManifestSet::relevant`], without copying them.
    pub fn relevant(&self, roles: &Roles) -> impl Iterator<Item = &Object> {
        let needed = RedisDependencies::for_redis(self, roles);
        needed.positions.into_iter().map(|position| &self.manifests.objects[position])
    }

    /// Returns the objects that Redis or these workloads need.
    pub(crate) fn relevant_with<'k>(
        &self,
        roles: &Roles,
        workloads: impl Iterator<Item = &'k ObjectKey>,
    ) -> impl Iterator<Item = &Object> {
        let mut needed = RedisDependencies::from_redis_workloads(self, roles);
        for key in workloads {
            needed.add_workload(key);
        }
        needed.add_related_objects();

        needed.positions.into_iter().map(|position| &self.manifests.objects[position])
    }

    /// Computes only [`Relevant::missing`].
    pub(crate) fn missing(&self, roles: &Roles) -> BTreeSet<ObjectKey> {
        RedisDependencies::from_redis_workloads(self, roles).missing
    }
}

/// Returns one sentence about the unrelated objects, given the kind of each. `None` if there are no
/// such objects.
pub fn describe_unrelated_objects<'k>(
    kinds: impl Iterator<Item = &'k str>,
    platform: &Platform,
) -> Option<String> {
    let mut count_by_kind: BTreeMap<&str, usize> = BTreeMap::new();
    for kind in kinds {
        if platform.has_written_objects {
            *count_by_kind.entry(kind).or_default() += 1;
        } else if kind == "Deployment" {
            // One service has become several objects, and counts once.
            *count_by_kind.entry(platform.words.service).or_default() += 1;
        }
    }
    let total: usize = count_by_kind.values().sum();
    if total == 0 {
        return None;
    }

    let mut counts: Vec<(&str, usize)> = count_by_kind.into_iter().collect();
    counts.sort_by_key(|(_, count)| Reverse(*count));
    let listed: Vec<String> = counts
        .iter()
        .take(MAX_LISTED_KINDS)
        .map(|(kind, count)| format!("{count} {kind}"))
        .collect();

    let more = if counts.len() > MAX_LISTED_KINDS { " and others" } else { "" };
    let objects_have = if total == 1 { "object has" } else { "objects have" };
    let were = if total == 1 { "was" } else { "were" };
    Some(format!(
        "{total} {objects_have} nothing to do with Redis and {were} left alone: {}{more}",
        listed.join(", ")
    ))
}

/// The objects that the search has found to be needed so far.
struct RedisDependencies<'s> {
    index: &'s ObjectIndex<'s>,
    /// The positions of the objects in the set.
    positions: BTreeSet<usize>,
    /// Secrets, ConfigMaps and claims that are in no file. Another object may create them, or their
    /// names may have a typo.
    missing: BTreeSet<ObjectKey>,
}

impl<'s> RedisDependencies<'s> {
    fn new(index: &'s ObjectIndex<'s>) -> Self {
        Self { index, positions: BTreeSet::new(), missing: BTreeSet::new() }
    }

    /// Finds the objects that Redis needs, or all objects if nothing runs Redis.
    fn for_redis(index: &'s ObjectIndex<'s>, roles: &Roles) -> Self {
        let mut needed = Self::from_redis_workloads(index, roles);
        if roles.servers().next().is_some() {
            needed.add_related_objects();
        } else {
            needed.positions.extend(0..index.manifests.objects.len());
        }
        needed
    }

    /// Finds the workloads that run, use or set up Redis, and the objects that they refer to.
    fn from_redis_workloads(index: &'s ObjectIndex<'s>, roles: &Roles) -> Self {
        let mut needed = Self::new(index);
        let redis_namespaces: BTreeSet<&str> =
            roles.servers().map(|server| server.id.workload.namespace.as_str()).collect();
        if redis_namespaces.is_empty() {
            return needed;
        }

        for server in roles.servers() {
            needed.add_workload(&server.id.workload);
        }
        for proxy in roles.proxies(index) {
            needed.add_workload(&proxy.id.workload);
        }

        // In Kubernetes, all clients and exporters are needed. Docker Compose can start Redis alone
        // by its name, so there they are left out. The exception is one with a Redis image, which
        // has `redis-cli` and may set Redis up.
        let exporters = roles.exporters.iter().map(|exporter| &exporter.id);
        let clients = roles.clients.iter().map(|client| &client.id);
        for id in exporters.chain(clients) {
            let has_redis_tools = id.image.family().is_some();
            if has_redis_tools || !Platform::of(index.get(&id.workload)).starts_by_name {
                needed.add_workload(&id.workload);
            }
        }

        for job in index.manifests.workloads() {
            if may_set_up_redis(&job) && redis_namespaces.contains(job.object.namespace()) {
                needed.add_workload(&job.object.key());
            }
        }
        for service in index.manifests.workloads() {
            if is_cluster_creator(index, roles, &service) {
                needed.add_workload(&service.object.key());
            }
        }
        needed
    }

    /// Adds an object by its name, and returns it if it is new, so that the caller follows its
    /// references only once. If the set has no such object, returns `None` and records a Secret,
    /// ConfigMap or claim as missing.
    ///
    /// The namespace of a cluster-scoped object is empty. An empty name, which comes from a field
    /// that is not set, is ignored.
    fn add(&mut self, kind: &str, namespace: &str, name: &str) -> Option<&'s Object> {
        if name.is_empty() {
            return None;
        }

        let Some(position) = self.index.position(kind, namespace, name) else {
            if matches!(kind, "Secret" | "ConfigMap" | "PersistentVolumeClaim") {
                self.missing.insert(ObjectKey {
                    kind: kind.to_owned(),
                    namespace: namespace.to_owned(),
                    name: name.to_owned(),
                });
            }
            return None;
        };

        let is_new = self.positions.insert(position);
        if is_new { Some(&self.index.manifests.objects[position]) } else { None }
    }

    /// Adds a workload and every object that its pods refer to by name.
    fn add_workload(&mut self, key: &ObjectKey) {
        let Some(object) = self.add(&key.kind, &key.namespace, &key.name) else { return };
        let Some(workload) = Workload::of(object) else { return };
        let namespace = key.namespace.as_str();

        self.add("Namespace", "", namespace);
        // An operator may create this workload from a custom resource. That resource is needed
        // then, with the Secrets and other objects that it names.
        if let Some(resource_key) = object.owning_custom_resource()
            && let Some(resource) = self.add(&resource_key.kind, namespace, &resource_key.name)
        {
            for referenced in
                super::operator::referenced_objects(resource, &self.index.manifests.objects)
            {
                self.add(referenced.kind(), namespace, referenced.name());
            }
        }
        self.add("Service", namespace, text(&object.json, "/spec/serviceName"));

        let Some(pod) = object.at(&workload.pod_spec()) else { return };
        if let Some(account) =
            self.add("ServiceAccount", namespace, text(pod, "/serviceAccountName"))
        {
            self.add_pull_secrets(&account.json, namespace);
        }
        self.add_pull_secrets(pod, namespace);
        self.add("PriorityClass", "", text(pod, "/priorityClassName"));
        self.add("RuntimeClass", "", text(pod, "/runtimeClassName"));
        self.add_references(pod, namespace);

        for (_, template) in object.items_at("/spec/volumeClaimTemplates") {
            self.add_storage(&template["spec"]);
        }
    }

    /// Adds the pull Secrets of a pod spec or a ServiceAccount. One that is in no file does not count
    /// as missing, because a pod starts without it.
    fn add_pull_secrets(&mut self, owner: &Value, namespace: &str) {
        for reference in owner["imagePullSecrets"].as_array().into_iter().flatten() {
            self.positions.extend(self.index.position(
                "Secret",
                namespace,
                text(reference, "/name"),
            ));
        }
    }

    /// Adds each ConfigMap, Secret and claim that `value` names, at any depth.
    fn add_references(&mut self, value: &Value, namespace: &str) {
        match value {
            Value::Array(items) => {
                for item in items {
                    self.add_references(item, namespace);
                }
            }
            Value::Object(fields) => {
                for (field, value) in fields {
                    self.add_references_of_field(field, value, namespace);
                }
            }
            _ => {}
        }
    }

    fn add_references_of_field(&mut self, field: &str, value: &Value, namespace: &str) {
        match field {
            "configMap" | "configMapRef" | "configMapKeyRef" => {
                self.add("ConfigMap", namespace, text(value, "/name"));
            }
            "secret" | "secretRef" | "secretKeyRef" => {
                let secret_name = text(value, "/secretName");
                let name = if secret_name.is_empty() { text(value, "/name") } else { secret_name };
                self.add("Secret", namespace, name);
            }
            "persistentVolumeClaim" => {
                let name = text(value, "/claimName");
                if let Some(claim) = self.add("PersistentVolumeClaim", namespace, name) {
                    self.add_storage(&claim.json["spec"]);
                }
            }
            "volumeClaimTemplate" => self.add_storage(&value["spec"]),
            _ => self.add_references(value, namespace),
        }
    }

    /// Adds the storage class of a claim, and each `PersistentVolume` that the claim may bind.
    fn add_storage(&mut self, claim_spec: &Value) {
        let class = text(claim_spec, "/storageClassName");
        self.add("StorageClass", "", class);
        self.add("PersistentVolume", "", text(claim_spec, "/volumeName"));

        let index = self.index;
        for volume in index.of_kind("PersistentVolume", "") {
            if text(&volume.json, "/spec/storageClassName") == class {
                self.add("PersistentVolume", "", volume.name());
            }
        }
    }

    /// Adds the objects that the needed workloads do not name: those that select their pods, apply
    /// to them, or create something for them.
    fn add_related_objects(&mut self) {
        let index = self.index;
        let pods = NeededPods::new(index, &self.positions);
        let idle_claims = index.manifests.idle_claims();

        for (position, object) in index.manifests.objects.iter().enumerate() {
            let is_in_pod_namespace = pods.namespaces.contains(object.namespace());
            let is_needed = match object.kind() {
                "Service" => {
                    pods.candidates(object).any(|workload| service_selects(object, workload))
                }
                "PodDisruptionBudget" => pods.are_selected_by(object, "/spec/selector"),
                "NetworkPolicy" => pods.are_selected_by(object, "/spec/podSelector"),
                // These limit everything that runs in their namespace.
                "ResourceQuota" | "LimitRange" => is_in_pod_namespace,
                "StorageClass" => is_default_class(object),
                "RoleBinding" | "ClusterRoleBinding" => pods.have_account_bound_by(object),
                // Keep an object that a workload was probably meant to name, so that the wrong name
                // can be reported.
                "Secret" | "ConfigMap" | "PersistentVolumeClaim" => {
                    let is_idle_claim = idle_claims.contains_key(&position);
                    (is_idle_claim && is_in_pod_namespace) || self.resembles_missing(object)
                }
                _ => self.creates_missing_secret(object),
            };
            if is_needed {
                self.positions.insert(position);
            }
        }

        self.add_bound_roles();
    }

    /// Adds the Role or ClusterRole of each needed binding.
    fn add_bound_roles(&mut self) {
        let index = self.index;
        for position in self.positions.clone() {
            let object = &index.manifests.objects[position];
            if object.kind().ends_with("RoleBinding") {
                let kind = text(&object.json, "/roleRef/kind");
                let namespace = if kind == "ClusterRole" { "" } else { object.namespace() };
                self.add(kind, namespace, text(&object.json, "/roleRef/name"));
            }
        }
    }

    /// Whether the object has nearly the name of a missing object of its kind.
    fn resembles_missing(&self, object: &Object) -> bool {
        self.missing_names(object.kind(), object.namespace())
            .any(|missing| is_typo_of(missing, object.name()))
    }

    /// Whether the object is a custom resource whose controller may create a missing Secret.
    fn creates_missing_secret(&self, object: &Object) -> bool {
        if is_built_in(object.api_version()) {
            return false;
        }

        let secret_names = [
            object.name(),
            text(&object.json, "/spec/secretName"),
            text(&object.json, "/spec/target/name"),
        ];
        self.missing_names("Secret", object.namespace())
            .any(|missing| secret_names.contains(&missing))
    }

    fn missing_names<'a>(
        &'a self,
        kind: &'a str,
        namespace: &'a str,
    ) -> impl Iterator<Item = &'a str> {
        // The set is sorted by kind, namespace and name. So the wanted keys follow each other,
        // starting at the empty name.
        let lowest_key = ObjectKey {
            kind: kind.to_owned(),
            namespace: namespace.to_owned(),
            name: String::new(),
        };
        self.missing
            .range(lowest_key..)
            .take_while(move |key| key.kind == kind && key.namespace == namespace)
            .map(|key| key.name.as_str())
    }
}

/// The pods of the needed workloads, by the properties that other objects select them by.
struct NeededPods<'s> {
    index: &'s ObjectIndex<'s>,
    workloads: HashSet<ObjectKey>,
    namespaces: HashSet<&'s str>,
    /// The namespace and name of each ServiceAccount of the pods. Each is also listed with an empty
    /// namespace, to match a subject of a role binding that states none.
    accounts: HashSet<(&'s str, &'s str)>,
}

impl<'s> NeededPods<'s> {
    fn new(index: &'s ObjectIndex<'s>, needed_positions: &BTreeSet<usize>) -> Self {
        let mut workloads = HashSet::new();
        let mut namespaces = HashSet::new();
        let mut accounts = HashSet::new();

        for &position in needed_positions {
            let object = &index.manifests.objects[position];
            let Some(workload) = Workload::of(object) else { continue };
            let account = object
                .str_at(&format!("{}/serviceAccountName", workload.pod_spec()))
                .filter(|name| !name.is_empty())
                .unwrap_or("default");

            workloads.insert(object.key());
            namespaces.insert(object.namespace());
            accounts.insert((object.namespace(), account));
            accounts.insert(("", account));
        }
        Self { index, workloads, namespaces, accounts }
    }

    /// Returns the needed workloads that a Service, budget or policy may select.
    fn candidates(&self, object: &'s Object) -> impl Iterator<Item = &Workload<'s>> {
        let candidates = self.index.selectable_workloads(object);
        candidates.iter().filter(|workload| self.workloads.contains(&workload.object.key()))
    }

    /// Whether the object's label selector at `pointer` matches any of the pods.
    fn are_selected_by(&self, object: &'s Object, pointer: &str) -> bool {
        let empty_selector = Value::Object(Map::new());
        let label_selector = object.at(pointer).unwrap_or(&empty_selector);
        self.candidates(object).any(|workload| selector::matches(label_selector, workload.labels()))
    }

    /// Whether the ServiceAccount of any of the pods is a subject of the role binding.
    fn have_account_bound_by(&self, binding: &'s Object) -> bool {
        binding.items_at("/subjects").any(|(_, subject)| {
            self.accounts.contains(&(text(subject, "/namespace"), text(subject, "/name")))
        })
    }
}

fn is_default_class(class: &Object) -> bool {
    ["storageclass.kubernetes.io", "storageclass.beta.kubernetes.io"].iter().any(|group| {
        let annotation = format!("/metadata/annotations/{group}~1is-default-class");
        text(&class.json, &annotation) == "true"
    })
}

/// Whether the workload is a Job with Redis's tools, such as one that joins pods into a Cluster.
/// The pods that it works on may be known only when it runs.
fn may_set_up_redis(job: &Workload<'_>) -> bool {
    job.object.kind() == "Job"
        && job.containers().any(|container| products::mentions_redis(container.image().base()))
}

/// Whether the workload is a Compose service that creates a Redis Cluster from the names of its
/// nodes, the fixed addresses of the project or the ports of the host. A service that names only
/// other addresses is left out, because on a Kubernetes target it would reach machines outside the
/// run.
fn is_cluster_creator(index: &ObjectIndex<'_>, roles: &Roles, service: &Workload<'_>) -> bool {
    let Some(lifecycle) = service.object.compose_lifecycle() else { return false };
    let has_tools = service.containers().any(|container| container.image().family().is_some());
    if !has_tools {
        return false;
    }

    let uses_known_address = lifecycle.wiring.uses.is_some();
    let commands = index.commands(service);
    commands.iter().filter(|command| command.creates_cluster()).any(|command| {
        uses_known_address || roles.servers().any(|server| command.names_node(server))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const SET: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: { name: redis, namespace: shop }
spec:
  selector: { matchLabels: { app: redis } }
  template:
    metadata: { labels: { app: redis } }
    spec:
      containers:
      - name: redis
        image: redis:7
        env: [{ name: PASSWORD, valueFrom: { secretKeyRef: { name: made-elsewhere, key: password } \
                       } }]
        volumeMounts: [{ name: data, mountPath: /data }]
      volumes: [{ name: data, persistentVolumeClaim: { claimName: data } }]
---
{ apiVersion: v1, kind: PersistentVolumeClaim, metadata: { name: data, namespace: shop }, spec: { \
                       storageClassName: fast } }
---
{ apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: fast }, provisioner: a }
---
{ apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: slow }, provisioner: a }
---
{ apiVersion: v1, kind: Service, metadata: { name: redis, namespace: shop }, spec: { selector: { \
                       app: redis }, ports: [{ port: 6379 }] } }
---
{ apiVersion: v1, kind: Service, metadata: { name: web, namespace: shop }, spec: { selector: { \
                       app: web }, ports: [{ port: 80 }] } }
---
{ apiVersion: external-secrets.io/v1, kind: ExternalSecret, metadata: { name: a, namespace: shop \
                       }, spec: { target: { name: made-elsewhere } } }
---
{ apiVersion: configuration.konghq.com/v1, kind: KongPlugin, metadata: { name: cors, namespace: \
                       shop }, plugin: cors }
---
{ apiVersion: batch/v1, kind: Job, metadata: { name: join, namespace: shop }, spec: { template: { \
                       spec: { containers: [{ name: a, image: redis }] } } } }
---
{ apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: { name: all, namespace: shop }, \
                       spec: { podSelector: {} } }
---
{ apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: { name: all, namespace: other \
                       }, spec: { podSelector: {} } }
";

    #[test]
    fn what_redis_does_not_need_is_left_alone() {
        let set = ManifestSet::parse(SET, "a.yaml").expect("manifests");
        let relevant = set.relevant(&Roles::of(&set));
        let kept: Vec<String> =
            relevant.set.objects.iter().map(|object| object.key().to_string()).collect();
        let expected = [
            "Deployment shop/redis",
            "PersistentVolumeClaim shop/data",
            "StorageClass fast",
            "Service shop/redis",
            "ExternalSecret shop/a",
            "Job shop/join",
            "NetworkPolicy shop/all",
        ];
        assert_eq!(kept, expected);
        let message = "4 objects have nothing to do with Redis and were left alone: 1 KongPlugin, \
                       1 NetworkPolicy, 1 Service, 1 StorageClass";
        assert_eq!(relevant.left_alone.as_deref(), Some(message));
    }

    #[test]
    fn a_service_of_a_single_pod_is_needed() {
        let set = "{ apiVersion: apps/v1, kind: StatefulSet, metadata: { name: redis }, spec: { \
                   template: { metadata: { labels: { app: r } }, spec: { containers: [{ name: \
                   redis, image: redis }] } } } }
---
{ apiVersion: v1, kind: Service, metadata: { name: announce }, spec: { selector: { app: r, \
                   statefulset.kubernetes.io/pod-name: redis-0 } } }
---
{ apiVersion: v1, kind: Service, metadata: { name: bare }, spec: { selector: { \
                   statefulset.kubernetes.io/pod-name: redis-1 } } }
---
{ apiVersion: v1, kind: Service, metadata: { name: other }, spec: { selector: { app: r, \
                   statefulset.kubernetes.io/pod-name: other-0 } } }
";
        let set = ManifestSet::parse(set, "a.yaml").expect("manifests");
        let relevant = set.relevant(&Roles::of(&set));
        assert_eq!(
            relevant.set.of_kind("Service").map(Object::name).collect::<Vec<_>>(),
            ["announce", "bare"]
        );
    }

    #[test]
    fn what_was_meant_stays_to_be_reported() {
        let text = SET.replace("name: data, namespace: shop", "name: idle, namespace: shop")
            + "---\n{ apiVersion: v1, kind: Secret, metadata: { name: made-elsewere, namespace: \
               shop } }\n";
        let set = ManifestSet::parse(&text, "a.yaml").expect("manifests");
        let relevant = set.relevant(&Roles::of(&set));
        let kept = |kind: &str| relevant.set.of_kind(kind).map(Object::name).collect::<Vec<_>>();
        assert_eq!(
            (kept("PersistentVolumeClaim"), kept("Secret")),
            (vec!["idle"], vec!["made-elsewere"])
        );
    }

    #[test]
    fn a_set_without_redis_stays_whole() {
        let set = ManifestSet::parse(
            "{ apiVersion: v1, kind: Service, metadata: { name: web } }",
            "a.yaml",
        )
        .expect("manifests");
        let relevant = set.relevant(&Roles::of(&set));
        assert_eq!((relevant.set.objects.len(), relevant.left_alone), (1, None));
    }
}
