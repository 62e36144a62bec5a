//! Finds the objects that the scenarios of a system do not need.
//!
//! These scenarios also run applications and the shell procedures of runbooks, so they keep more
//! objects than Redis itself needs.

use super::{RedisDependencies, service_selects};
use crate::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Workload, object::json::every_text,
};
use redis_conformance_base::products;
use std::collections::BTreeSet;

/// Kinds that start nothing, and that a runbook or a client may use by name.
const PASSIVE_KINDS: [&str; 7] = [
    "ConfigMap",
    "Secret",
    "Service",
    "Endpoints",
    "EndpointSlice",
    "ServiceAccount",
    "PersistentVolumeClaim",
];

impl ManifestSet {
    /// Returns the objects that neither Redis, its clients nor these applications need. Empty if
    /// nothing runs Redis.
    #[doc(hidden)]
    pub fn unrelated(&self, roles: &Roles, applications: &[ObjectKey]) -> BTreeSet<ObjectKey> {
        let relevant = self.relevant(roles).set;
        let index = ObjectIndex::new(self);
        let mut needed = RedisDependencies::new(&index);

        let mut to_visit: Vec<Workload<'_>> = relevant.workloads().collect();
        to_visit.extend(self.workloads().filter(|workload| {
            applications.contains(&workload.object.key()) || mentions_redis(workload)
        }));

        let mut needed_workloads = BTreeSet::new();
        while let Some(workload) = to_visit.pop() {
            if needed_workloads.insert(workload.object.key()) {
                needed.add_workload(&workload.object.key());
                to_visit.extend(self.backends(&workload));
            }
        }
        needed.add_related_objects();

        let relevant_keys: BTreeSet<ObjectKey> = relevant.objects.iter().map(Object::key).collect();
        let mut unrelated = BTreeSet::new();
        for (position, object) in self.objects.iter().enumerate() {
            let is_kept = needed.positions.contains(&position)
                || may_be_used(object, &needed_workloads)
                || relevant_keys.contains(&object.key());
            if !is_kept {
                unrelated.insert(object.key());
            }
        }
        unrelated
    }

    /// Returns the Secrets, ConfigMaps and claims that the workloads refer to and the set does not
    /// have.
    #[doc(hidden)]
    pub fn missing_for(
        &self,
        workloads: impl IntoIterator<Item = ObjectKey>,
    ) -> BTreeSet<ObjectKey> {
        let index = ObjectIndex::new(self);
        let mut needed = RedisDependencies::new(&index);
        for workload in workloads {
            needed.add_workload(&workload);
        }
        needed.missing
    }

    /// Returns the workloads behind the Services that a workload names, such as its database.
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
            .flat_map(|text| text.split(|letter: char| !letter.is_alphanumeric() && letter != '-'))
            .collect();
        let named_services: Vec<&Object> =
            self.of_kind("Service").filter(|service| words.contains(service.name())).collect();

        self.workloads().filter(|other| is_behind_any(other, &named_services)).collect()
    }
}

fn is_behind_any(workload: &Workload<'_>, services: &[&Object]) -> bool {
    services.iter().any(|service| {
        service.namespace() == workload.object.namespace() && service_selects(service, workload)
    })
}

/// Whether the object is valid, starts nothing, and may matter to a scenario although no needed
/// workload names it.
fn may_be_used(object: &Object, needed_workloads: &BTreeSet<ObjectKey>) -> bool {
    let is_passive_neighbour = PASSIVE_KINDS.contains(&object.kind())
        && needed_workloads.iter().any(|workload| workload.namespace == object.namespace());
    // These kinds decide which pods of another namespace may connect.
    let controls_access = matches!(object.kind(), "Namespace" | "NetworkPolicy");

    (is_passive_neighbour || controls_access) && object.refusals().is_empty()
}

/// Whether a container of the workload mentions Redis anywhere. It may then be a client whose Redis
/// address is wrong, or is in a Secret outside the files.
fn mentions_redis(workload: &Workload<'_>) -> bool {
    let mut texts = Vec::new();
    for container in workload.containers() {
        every_text(container.json, &mut texts);
    }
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
