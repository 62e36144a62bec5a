//! Which objects of a set Redis needs: the workloads that run it or speak to it, what they refer
//! to, and what selects them.

mod namespace;
mod system;

use super::{
    roles::{Command, ContainerId},
    stand_in::nearly::is_nearly,
};
use crate::{
    base::products,
    manifest::{
        Index, ManifestSet, Object, ObjectKey, Roles, Workload, is_built_in,
        object::{index::leads_to, json::text, selector},
    },
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// So many kinds are named of what is left alone.
const NAMED: usize = 5;

/// A set without what Redis does not need.
#[derive(Debug)]
pub struct Relevant {
    /// What is applied.
    pub set: ManifestSet,
    /// What is not, in one sentence; `None` where everything is needed.
    pub left_alone: Option<String>,
    /// Secrets, ConfigMaps and claims that Redis needs and the set does not have.
    pub missing: BTreeSet<ObjectKey>,
}

impl ManifestSet {
    /// The objects that Redis needs; all of them where nothing runs Redis.
    #[must_use]
    pub fn relevant(&self, roles: &Roles) -> Relevant {
        let index = Index::of(self);
        let needed = Needed::of(&index, roles);
        let is_needed = |(index, _): &(usize, &Object)| needed.indices.contains(index);
        let (kept, rest): (Vec<_>, Vec<_>) = self.objects.iter().enumerate().partition(is_needed);
        let objects = kept.into_iter().map(|(_, object)| object.clone()).collect();
        Relevant {
            set: Self { objects, remarks: self.remarks.clone() },
            left_alone: left_alone(rest.iter().map(|(_, object)| object.kind())),
            missing: needed.missing,
        }
    }

    /// The claims that no workload mounts, by their places in the set: one was most likely meant to
    /// hold the data.
    #[must_use]
    pub fn idle_claims(&self) -> BTreeMap<usize, &Object> {
        let claims = self
            .objects
            .iter()
            .enumerate()
            .filter(|(_, object)| object.kind() == "PersistentVolumeClaim");
        let mut idle: HashMap<(&str, &str), usize> =
            claims.map(|(index, claim)| ((claim.namespace(), claim.name()), index)).collect();
        for workload in self.workloads() {
            for (_, volume) in workload.object.items_at(&format!("{}/volumes", workload.pod_spec()))
            {
                idle.remove(&(
                    workload.object.namespace(),
                    text(volume, "/persistentVolumeClaim/claimName"),
                ));
            }
        }
        idle.into_values().map(|index| (index, &self.objects[index])).collect()
    }
}

impl Index<'_> {
    /// The objects of [`ManifestSet::relevant`], without copying them.
    pub(crate) fn relevant(&self, roles: &Roles) -> impl Iterator<Item = &Object> {
        Needed::of(self, roles).indices.into_iter().map(|index| &self.all.objects[index])
    }

    /// The same, and what these workloads need.
    pub(in crate::manifest) fn relevant_with<'k>(
        &self,
        roles: &Roles,
        workloads: impl Iterator<Item = &'k ObjectKey>,
    ) -> impl Iterator<Item = &Object> {
        let mut needed = Needed::referred(self, roles);
        workloads.for_each(|key| needed.workload(key));
        needed.around();
        needed.indices.into_iter().map(|index| &self.all.objects[index])
    }

    /// Only [`Relevant::missing`].
    pub(in crate::manifest) fn missing(&self, roles: &Roles) -> BTreeSet<ObjectKey> {
        Needed::referred(self, roles).missing
    }
}

/// Whether it is a Job with the tools of Redis, such as one that joins pods to a cluster; which
/// pods may be known only when it runs.
fn sets_redis_up(job: &Workload<'_>) -> bool {
    job.object.kind() == "Job"
        && job.containers().any(|container| products::mentions_redis(container.image().base()))
}

/// Whether it is a Compose service that creates a Cluster through the ports of the host, and so
/// names no service.
fn creates_cluster_at_host(set: &Index<'_>, service: &Workload<'_>) -> bool {
    let uses_host = service
        .object
        .life()
        .is_some_and(|life| life.wiring.assumed_host.is_some() && life.wiring.uses.is_some());
    let has_tools = service.containers().any(|container| container.image().family().is_some());
    uses_host && has_tools && set.commands(service).iter().any(Command::creates_cluster)
}

/// One sentence about the unrelated objects, given the kind of each; `None` if there are none.
pub(crate) fn left_alone<'k>(rest: impl Iterator<Item = &'k str>) -> Option<String> {
    let rest: Vec<&str> = rest.collect();
    let mut kinds: BTreeMap<&str, usize> = BTreeMap::new();
    for kind in &rest {
        *kinds.entry(kind).or_default() += 1;
    }
    let mut kinds: Vec<(&str, usize)> = kinds.into_iter().collect();
    kinds.sort_by_key(|(_, count)| std::cmp::Reverse(*count));
    let more = if kinds.len() > NAMED { " and others" } else { "" };
    let named: Vec<String> =
        kinds.iter().take(NAMED).map(|(kind, count)| format!("{count} {kind}")).collect();
    let (objects, were) =
        if rest.len() == 1 { ("object has", "was") } else { ("objects have", "were") };
    (!rest.is_empty()).then(|| {
        format!(
            "{} {objects} nothing to do with Redis and {were} left alone: {}{more}",
            rest.len(),
            named.join(", ")
        )
    })
}

/// What has been found to be needed so far.
struct Needed<'s> {
    set: &'s Index<'s>,
    indices: BTreeSet<usize>,
    /// Secrets, ConfigMaps and claims that no file holds: another object may make them, or their
    /// names have a typing error.
    missing: BTreeSet<ObjectKey>,
}

impl<'s> Needed<'s> {
    fn new(set: &'s Index<'s>) -> Self {
        Self { set, indices: BTreeSet::new(), missing: BTreeSet::new() }
    }

    /// What Redis needs; everything if nothing runs Redis.
    fn of(set: &'s Index<'s>, roles: &Roles) -> Self {
        let mut needed = Self::referred(set, roles);
        match roles.servers().next() {
            Some(_) => needed.around(),
            None => needed.indices.extend(0..set.all.objects.len()),
        }
        needed
    }

    /// The workloads that run Redis or use it, and what they name.
    fn referred(set: &'s Index<'s>, roles: &Roles) -> Self {
        let mut needed = Self::new(set);
        let namespaces: BTreeSet<&str> =
            roles.servers().map(|server| server.id.workload.namespace.as_str()).collect();
        if namespaces.is_empty() {
            return needed;
        }
        let proxies = roles.proxies(set);
        let servers =
            roles.servers().map(|server| &server.id).chain(proxies.iter().map(|proxy| &proxy.id));
        let others = roles
            .exporters
            .iter()
            .map(|exporter| &exporter.id)
            .chain(roles.clients.iter().map(|client| &client.id));
        // Docker Compose starts a service by its name. Of the others only one with Redis' own tools
        // may set it up.
        let is_started = |id: &&ContainerId| {
            id.image.family().is_some() || !set.get(&id.workload).is_some_and(Object::is_of_compose)
        };
        for id in servers.chain(others.filter(is_started)) {
            needed.workload(&id.workload);
        }
        for job in set
            .all
            .workloads()
            .filter(|job| sets_redis_up(job) && namespaces.contains(job.object.namespace()))
        {
            needed.workload(&job.object.key());
        }
        for service in set.all.workloads().filter(|service| creates_cluster_at_host(set, service)) {
            needed.workload(&service.object.key());
        }
        needed
    }

    /// Takes an object by its name; whether it is new.
    fn take(&mut self, kind: &str, namespace: &str, name: &str) -> Option<&'s Object> {
        if name.is_empty() {
            return None;
        }
        let Some(index) = self.set.position(kind, namespace, name) else {
            if matches!(kind, "Secret" | "ConfigMap" | "PersistentVolumeClaim") {
                self.missing.insert(ObjectKey {
                    kind: kind.to_owned(),
                    namespace: namespace.to_owned(),
                    name: name.to_owned(),
                });
            }
            return None;
        };
        self.indices.insert(index).then(|| &self.set.all.objects[index])
    }

    /// Takes a workload with everything that its pods refer to by name.
    fn workload(&mut self, key: &ObjectKey) {
        let Some(object) = self.take(&key.kind, &key.namespace, &key.name) else { return };
        let Some(workload) = Workload::of(object) else { return };
        let namespace = key.namespace.as_str();
        self.take("Namespace", "", namespace);
        if let Some(resource) = object
            .made_for()
            .and_then(|resource| self.take(&resource.kind, namespace, &resource.name))
        {
            for named in super::operator::named_by(resource, &self.set.all.objects) {
                self.take(named.kind(), namespace, named.name());
            }
        }
        self.take("Service", namespace, text(&object.json, "/spec/serviceName"));
        let Some(pod) = object.at(&workload.pod_spec()) else { return };
        self.take("ServiceAccount", namespace, text(pod, "/serviceAccountName"));
        self.take("PriorityClass", "", text(pod, "/priorityClassName"));
        self.take("RuntimeClass", "", text(pod, "/runtimeClassName"));
        self.references(pod, namespace);
        for (_, template) in object.items_at("/spec/volumeClaimTemplates") {
            self.storage(&template["spec"]);
        }
    }

    /// Takes each ConfigMap, Secret and claim that is named anywhere below.
    fn references(&mut self, value: &Value, namespace: &str) {
        match value {
            Value::Array(items) => items.iter().for_each(|item| self.references(item, namespace)),
            Value::Object(fields) => {
                for (field, value) in fields {
                    match field.as_str() {
                        "configMap" | "configMapRef" | "configMapKeyRef" => {
                            self.take("ConfigMap", namespace, text(value, "/name"));
                        }
                        "secret" | "secretRef" | "secretKeyRef" => {
                            let name = [text(value, "/secretName"), text(value, "/name")]
                                .into_iter()
                                .find(|name| !name.is_empty());
                            self.take("Secret", namespace, name.unwrap_or_default());
                        }
                        "persistentVolumeClaim" => {
                            if let Some(claim) = self.take(
                                "PersistentVolumeClaim",
                                namespace,
                                text(value, "/claimName"),
                            ) {
                                self.storage(&claim.json["spec"]);
                            }
                        }
                        "volumeClaimTemplate" => self.storage(&value["spec"]),
                        _ => self.references(value, namespace),
                    }
                }
            }
            _ => {}
        }
    }

    /// Takes the class of a claim, and each volume that waits for it.
    fn storage(&mut self, claim: &Value) {
        let class = text(claim, "/storageClassName");
        self.take("StorageClass", "", class);
        self.take("PersistentVolume", "", text(claim, "/volumeName"));
        let set = self.set;
        for volume in set
            .of_kind("PersistentVolume", "")
            .iter()
            .filter(|volume| text(&volume.json, "/spec/storageClassName") == class)
        {
            self.take("PersistentVolume", "", volume.name());
        }
    }

    /// Takes what selects the pods of the workloads, or makes something for them.
    fn around(&mut self) {
        let workloads: Vec<Workload<'s>> = self
            .indices
            .iter()
            .filter_map(|&index| Workload::of(&self.set.all.objects[index]))
            .collect();
        let namespaces: HashSet<&str> =
            workloads.iter().map(|workload| workload.object.namespace()).collect();
        let keys: HashSet<ObjectKey> =
            workloads.iter().map(|workload| workload.object.key()).collect();
        let mut accounts = HashSet::new();
        for workload in &workloads {
            let own = workload
                .object
                .str_at(&format!("{}/serviceAccountName", workload.pod_spec()))
                .filter(|name| !name.is_empty());
            accounts.extend(
                [workload.object.namespace(), ""]
                    .map(|namespace| (namespace, own.unwrap_or("default"))),
            );
        }
        let missing = |kind: &'s str, namespace: &'s str| {
            let first = ObjectKey {
                kind: kind.to_owned(),
                namespace: namespace.to_owned(),
                name: String::new(),
            };
            self.missing
                .range(first..)
                .take_while(move |key| key.kind == kind && key.namespace == namespace)
                .map(|key| key.name.as_str())
        };
        let makes = |object: &'s Object, name: &str| {
            !is_built_in(object.api_version())
                && missing("Secret", object.namespace()).any(|missing| missing == name)
        };
        let idle = self.set.all.idle_claims();
        for (index, object) in self.set.all.objects.iter().enumerate() {
            let near = || {
                self.set
                    .candidates(object)
                    .iter()
                    .filter(|workload| keys.contains(&workload.object.key()))
            };
            let selector = |pointer: &str| {
                object.at(pointer).cloned().unwrap_or_else(|| Value::Object(serde_json::Map::new()))
            };
            let is_needed = match object.kind() {
                "Service" => near().any(|workload| leads_to(object, workload)),
                "PodDisruptionBudget" => near().any(|workload| {
                    selector::matches(&selector("/spec/selector"), workload.labels())
                }),
                // They bound what runs in their namespace.
                "ResourceQuota" | "LimitRange" => namespaces.contains(object.namespace()),
                "NetworkPolicy" => near().any(|workload| {
                    selector::matches(&selector("/spec/podSelector"), workload.labels())
                }),
                "StorageClass" => ["storageclass.kubernetes.io", "storageclass.beta.kubernetes.io"]
                    .iter()
                    .any(|group| {
                        text(
                            &object.json,
                            &format!("/metadata/annotations/{group}~1is-default-class"),
                        ) == "true"
                    }),
                "RoleBinding" | "ClusterRoleBinding" => {
                    object.items_at("/subjects").any(|(_, subject)| {
                        accounts.contains(&(text(subject, "/namespace"), text(subject, "/name")))
                    })
                }
                // What was meant must be there to be reported.
                kind @ ("Secret" | "ConfigMap" | "PersistentVolumeClaim") => {
                    (idle.contains_key(&index) && namespaces.contains(object.namespace()))
                        || missing(kind, object.namespace())
                            .any(|missing| is_nearly(missing, object.name()))
                }
                _ => {
                    makes(object, object.name())
                        || ["/spec/secretName", "/spec/target/name"]
                            .iter()
                            .any(|pointer| makes(object, text(&object.json, pointer)))
                }
            };
            if is_needed {
                self.indices.insert(index);
            }
        }
        let set = self.set;
        for object in self.indices.clone().into_iter().map(|index| &set.all.objects[index]) {
            if object.kind().ends_with("RoleBinding") {
                let kind = text(&object.json, "/roleRef/kind");
                let namespace = if kind == "ClusterRole" { "" } else { object.namespace() };
                self.take(kind, namespace, text(&object.json, "/roleRef/name"));
            }
        }
    }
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
