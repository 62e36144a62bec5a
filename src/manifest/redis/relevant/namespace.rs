//! Narrows a set to the Redis of one namespace, so that an object that cannot be applied elsewhere
//! does not block it.

use crate::manifest::{ManifestSet, Roles, Workload, object::json::every_text};
use std::collections::BTreeSet;

impl ManifestSet {
    /// What the Redis of a namespace needs. Servers of another namespace stay if either namespace
    /// names the other.
    pub(crate) fn relevant_to(&self, namespace: &str) -> Self {
        let mut roles = Roles::of(self);
        let mut unrelated: BTreeSet<String> =
            roles.servers().map(|server| server.id.workload.namespace.clone()).collect();
        unrelated.remove(namespace);
        let mut open = vec![namespace.to_owned()];
        while let Some(one) = open.pop() {
            let linked: BTreeSet<String>;
            (linked, unrelated) = unrelated.into_iter().partition(|other| {
                self.names_namespace(&one, other) || self.names_namespace(other, &one)
            });
            open.extend(linked);
        }
        roles.redis.retain(|redis| !unrelated.contains(&redis.server.id.workload.namespace));
        roles
            .sentinels
            .retain(|sentinel| !unrelated.contains(&sentinel.server.id.workload.namespace));
        roles.exporters.retain(|exporter| !unrelated.contains(&exporter.id.workload.namespace));
        roles.clients.retain(|client| {
            client.addresses.iter().any(|address| !unrelated.contains(&address.service.namespace))
        });
        self.relevant(&roles).set
    }

    /// Whether an object in `from` has `to` in a host name or as the value of a variable.
    fn names_namespace(&self, from: &str, to: &str) -> bool {
        let label = format!(".{to}");
        self.objects.iter().filter(|object| object.namespace() == from).any(|object| {
            let mut texts = Vec::new();
            every_text(&object.json, &mut texts);
            let containers =
                Workload::of(object).into_iter().flat_map(|workload| workload.containers());
            let mut values = containers
                .flat_map(|container| self.environment(&container))
                .filter_map(|variable| variable.value);
            texts.iter().any(|text| text.contains(&label))
                || values.any(|value| value == to || value.contains(&label))
        })
    }
}

#[cfg(test)]
mod tests {
    use crate::manifest::{ManifestSet, Object};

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
