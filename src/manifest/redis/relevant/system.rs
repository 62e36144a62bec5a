//! Finds the objects that the scenarios of a system do not need. They also use applications and
//! runbooks, so more is kept than Redis needs.

use super::Needed;
use crate::{
    base::products,
    manifest::{Index, ManifestSet, Object, ObjectKey, Roles, Workload, object::json::every_text},
};
use std::collections::BTreeSet;

/// Kinds that start nothing, and that a runbook or a client may use by name.
const PASSIVE: [&str; 7] = [
    "ConfigMap",
    "Secret",
    "Service",
    "Endpoints",
    "EndpointSlice",
    "ServiceAccount",
    "PersistentVolumeClaim",
];

impl ManifestSet {
    /// The objects that neither Redis, its clients nor these applications need. Empty if nothing
    /// runs Redis.
    pub(crate) fn unrelated(
        &self,
        roles: &Roles,
        applications: &[ObjectKey],
    ) -> BTreeSet<ObjectKey> {
        let relevant = self.relevant(roles).set;
        let index = Index::of(self);
        let mut needed = Needed::new(&index);
        let mut open: Vec<Workload<'_>> = relevant.workloads().collect();
        open.extend(self.workloads().filter(|workload| {
            applications.contains(&workload.object.key()) || mentions_redis(workload)
        }));
        let mut workloads = BTreeSet::new();
        while let Some(workload) = open.pop() {
            if workloads.insert(workload.object.key()) {
                needed.workload(&workload.object.key());
                open.extend(self.backends(&workload));
            }
        }
        needed.around();
        let relevant: BTreeSet<ObjectKey> = relevant.objects.iter().map(Object::key).collect();
        let is_passive = |object: &Object| {
            let is_near = PASSIVE.contains(&object.kind())
                && workloads.iter().any(|workload| workload.namespace == object.namespace());
            // These decide who may connect from another namespace.
            (is_near || matches!(object.kind(), "Namespace" | "NetworkPolicy"))
                && object.refusals().is_empty()
        };
        let rest = self
            .objects
            .iter()
            .enumerate()
            .filter(|(index, object)| !needed.indices.contains(index) && !is_passive(object));
        rest.map(|(_, object)| object.key()).filter(|key| !relevant.contains(key)).collect()
    }

    /// The Secrets, ConfigMaps and claims that a workload refers to and the set does not have.
    pub(crate) fn missing_for(
        &self,
        workloads: impl IntoIterator<Item = ObjectKey>,
    ) -> BTreeSet<ObjectKey> {
        let index = Index::of(self);
        let mut needed = Needed::new(&index);
        workloads.into_iter().for_each(|workload| needed.workload(&workload));
        needed.missing
    }

    /// The workloads behind the Services that a workload names, such as its database.
    fn backends(&self, workload: &Workload<'_>) -> Vec<Workload<'_>> {
        let environment: Vec<_> =
            workload.containers().flat_map(|container| self.environment(&container)).collect();
        let mut texts: Vec<&str> =
            environment.iter().filter_map(|variable| variable.value.as_deref()).collect();
        for container in workload.containers() {
            every_text(&container.json["command"], &mut texts);
            every_text(&container.json["args"], &mut texts);
        }
        let words: BTreeSet<&str> = texts
            .iter()
            .flat_map(|text| text.split(|c: char| !c.is_alphanumeric() && c != '-'))
            .collect();
        let named: Vec<&Object> =
            self.of_kind("Service").filter(|service| words.contains(service.name())).collect();
        let is_behind = |other: &Workload<'_>| {
            named.iter().any(|service| {
                service.namespace() == other.object.namespace() && super::leads_to(service, other)
            })
        };
        self.workloads().filter(is_behind).collect()
    }
}

/// Whether a workload may be a client whose address of Redis is wrong, or is in a Secret outside
/// the files.
fn mentions_redis(workload: &Workload<'_>) -> bool {
    let mut texts = Vec::new();
    workload.containers().for_each(|container| every_text(container.json, &mut texts));
    texts.iter().any(|text| products::mentions_redis(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn application(name: &str, container: &str) -> String {
        format!(
            "---\n{{ apiVersion: v1, kind: Pod, metadata: {{ name: {name}, labels: {{ app: {name} \
             }} }}, spec: {{ containers: [{{ name: a, image: {name}, {container} }}] }} }}
---\n{{ apiVersion: v1, kind: Service, metadata: {{ name: {name} }}, spec: {{ selector: {{ app: \
             {name} }}, ports: [{{ port: 6379 }}] }} }}\n"
        )
    }

    #[rstest::rstest]
    fn clients_named_applications_and_their_backends_are_related(
        #[values("REDIS_URL", "VALKEY_URL", "KEYDB_URL")] variable: &str,
    ) {
        let text = [
            application("redis", ""),
            application(
                "client",
                &"env: [{ name: NAME, valueFrom: { secretKeyRef: { name: outside, key: url } } }]"
                    .replace("NAME", variable),
            ),
            application("server", "env: [{ name: DATABASE, value: 'postgres://db:5432' }]"),
            application("db", ""),
            application("blog", ""),
            "---\n{ apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: { name: blog } }"
                .into(),
        ];
        let set = ManifestSet::parse(&text.concat(), "a.yaml").expect("manifests");
        let server =
            ObjectKey { kind: "Pod".into(), namespace: "default".into(), name: "server".into() };
        let unrelated: Vec<String> =
            set.unrelated(&Roles::of(&set), &[server]).iter().map(ToString::to_string).collect();
        assert_eq!(unrelated, ["Ingress default/blog", "Pod default/blog"]);
    }
}
