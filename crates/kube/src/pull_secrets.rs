//! Collects the pull Secrets of the manifests, so that our own pods can pull from the same private
//! registries on an existing cluster.

use redis_conformance_manifest::{Object, Place, Workload, json};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// The number of hash digits in the name of a copied Secret.
const NAME_HASH_LENGTH: usize = 12;

/// The Secrets with which our pods pull, by name. A name without a manifest is that of a Secret
/// which is in no file, and which the namespace may have.
#[derive(Clone, Default)]
pub(super) struct PullSecrets(BTreeMap<String, Option<Value>>);

impl PullSecrets {
    /// Adds the Secrets that the workloads and ServiceAccounts among the objects name.
    pub(super) fn add(&mut self, objects: &[Object]) {
        for user in objects {
            let spec = Workload::of(user).map_or_default(|workload| workload.pod_spec());
            for (_, reference) in user.items_at(&format!("{spec}/imagePullSecrets")) {
                let name = json::text(reference, "/name");
                let secret = objects.iter().find(|object| {
                    (object.kind(), object.namespace(), object.name())
                        == ("Secret", user.namespace(), name)
                });
                match secret {
                    Some(secret) => self.add_copy(secret),
                    None => self.0.extend([(name.to_owned(), None)]),
                }
            }
        }
    }

    /// Adds a copy that is named after its content, because two Secrets may have the same name.
    fn add_copy(&mut self, secret: &Object) {
        let mut copy = json!({ "apiVersion": "v1", "kind": "Secret" });
        for field in ["type", "data", "stringData"] {
            copy[field] = secret.json[field].clone();
        }

        let hash = Object::made(copy.clone(), Place::default()).hash();
        let name = format!("redis-conformance-pull-{}", &hash[..NAME_HASH_LENGTH]);
        copy["metadata"] = json!({ "name": name });
        self.0.insert(name, Some(copy));
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.0.keys().cloned().collect()
    }

    /// Returns the Secrets that a namespace needs before a pod of ours starts there.
    pub(super) fn copies(&self) -> impl Iterator<Item = &Value> {
        self.0.values().flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::ManifestSet;

    #[test]
    fn only_the_secrets_for_pulling_are_copied() {
        let text = "\
{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {imagePullSecrets: [{name: elsewhere}]}}
---
{apiVersion: v1, kind: ServiceAccount, metadata: {name: a}, imagePullSecrets: [{name: login}]}
---
{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {a: b}}
---
{apiVersion: v1, kind: Secret, metadata: {name: redis}, stringData: {c: d}}";
        let mut secrets = PullSecrets::default();
        secrets.add(&ManifestSet::parse(text, "a.yaml").unwrap().objects);

        let [copy] = secrets.copies().collect::<Vec<_>>()[..] else { panic!("one is copied") };
        assert_eq!(copy["stringData"], json!({ "a": "b" }));
        assert_eq!(secrets.names(), ["elsewhere", json::text(copy, "/metadata/name")]);
    }
}
