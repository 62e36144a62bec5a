//! Narrows a manifest set to the Redis of one namespace, so that an object that cannot be applied
//! in another namespace does not block it.

use crate::{ManifestSet, Object, Roles, Workload, object::json::every_text};
use std::collections::BTreeSet;

impl ManifestSet {
    /// Returns the objects that the Redis of a namespace needs. The servers of another namespace
    /// stay if either namespace names the other.
    #[doc(hidden)]
    pub fn relevant_to(&self, namespace: &str) -> Self {
        let mut roles = Roles::of(self);
        let unrelated = unrelated_namespaces(self, &roles, namespace);
        let is_related = |other: &str| !unrelated.contains(other);

        roles.redis.retain(|redis| is_related(&redis.server.id.workload.namespace));
        roles.sentinels.retain(|sentinel| is_related(&sentinel.server.id.workload.namespace));
        roles.exporters.retain(|exporter| is_related(&exporter.id.workload.namespace));
        roles.clients.retain(|client| {
            client.addresses.iter().any(|address| is_related(&address.service.namespace))
        });

        self.relevant(&roles).set
    }
}

/// Returns the namespaces with servers that are not linked to `namespace`, directly or through
/// other such namespaces. Two namespaces are linked if either names the other.
fn unrelated_namespaces(set: &ManifestSet, roles: &Roles, namespace: &str) -> BTreeSet<String> {
    let mut unrelated: BTreeSet<String> =
        roles.servers().map(|server| server.id.workload.namespace.clone()).collect();
    unrelated.remove(namespace);

    let mut to_visit = vec![namespace.to_owned()];
    while let Some(current) = to_visit.pop() {
        for other in unrelated.clone() {
            if names_namespace(set, &current, &other) || names_namespace(set, &other, &current) {
                unrelated.remove(&other);
                to_visit.push(other);
            }
        }
    }
    unrelated
}

/// Whether any object in the namespace `from` names the namespace `to`.
fn names_namespace(set: &ManifestSet, from: &str, to: &str) -> bool {
    set.objects
        .iter()
        .filter(|object| object.namespace() == from)
        .any(|object| object_names_namespace(set, object, to))
}

/// Whether the object has the namespace in a host name, or as the value of a variable.
fn object_names_namespace(set: &ManifestSet, object: &Object, namespace: &str) -> bool {
    let dns_label = format!(".{namespace}");
    let mut texts = Vec::new();
    every_text(&object.json, &mut texts);
    if texts.iter().any(|text| text.contains(&dns_label)) {
        return true;
    }

    let Some(workload) = Workload::of(object) else { return false };
    workload
        .containers()
        .flat_map(|container| set.environment(&container))
        .filter_map(|variable| variable.value)
        .any(|value| value == namespace || value.contains(&dns_label))
}

#[cfg(test)]
mod tests {
    use crate::{ManifestSet, Object};

    #[test]
    fn only_linked_namespaces_stay() {
        let pods = [("shop", ""), ("backup", "--replicaof, redis.shop, '6379'"), ("blog", "")].map(
            |(namespace, args)| {
                format!(
                    "apiVersion: v1\nkind: Pod\nmetadata: {{ name: a, namespace: {namespace} \
                     }}\nspec: {{ containers: [{{ name: a, image: redis, args: [{args}] }}] }}\n"
                )
            },
        );
        let set = ManifestSet::parse(&pods.join("---\n"), "a.yaml").expect("manifests");
        for (namespace, expected) in
            [("shop", "shop backup"), ("backup", "shop backup"), ("blog", "blog")]
        {
            assert_eq!(
                set.relevant_to(namespace)
                    .objects
                    .iter()
                    .map(Object::namespace)
                    .collect::<Vec<_>>()
                    .join(" "),
                expected
            );
        }
    }
}
