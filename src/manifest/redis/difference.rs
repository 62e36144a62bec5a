//! What differs between two sets, field by field.

use super::roles::{Redis, Volume};
use crate::manifest::{ManifestSet, ObjectKey, Roles, object::pointer};
use serde_json::Value;
use std::{collections::BTreeSet, fmt};

/// A field that one set has otherwise than the other.
#[derive(Clone, Debug, PartialEq)]
pub struct Difference {
    /// The object.
    pub key: ObjectKey,
    /// The field; empty for a whole object.
    pub pointer: String,
    /// In the first set.
    pub before: Option<Value>,
    /// In the second.
    pub after: Option<Value>,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let show = |value: &Option<Value>| {
            value.as_ref().map_or_else(|| "nothing".to_owned(), Value::to_string)
        };
        match self.pointer.as_str() {
            "" if self.before.is_none() => write!(f, "{} is added", self.key),
            "" => write!(f, "{} is left out", self.key),
            field => write!(
                f,
                "{field} of {} from {} to {}",
                self.key,
                show(&self.before),
                show(&self.after)
            ),
        }
    }
}

#[doc(hidden)]
impl ManifestSet {
    /// Every field in which `other` differs.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Vec<Difference> {
        let keys: BTreeSet<ObjectKey> =
            self.objects.iter().chain(&other.objects).map(crate::manifest::Object::key).collect();
        let mut found = Vec::new();
        for key in keys {
            compare(
                &key,
                "",
                self.get(&key).map(|object| &object.json),
                other.get(&key).map(|object| &object.json),
                &mut found,
            );
        }
        found
    }

    /// The index of the Redis in this set that becomes the one at `index` of the `new` set; `None`
    /// if that one is added.
    pub(crate) fn counterpart(&self, new: &Self, index: usize) -> Option<usize> {
        *Roles::of(self).counterparts(&Roles::of(new)).get(index)?
    }
}

type Likeness<'f> = &'f dyn Fn(&Redis, &Redis) -> bool;

impl Roles {
    /// For each `new` Redis, the index of the one that becomes it. A Redis is followed by its name,
    /// its data, its Services and its clients.
    pub(crate) fn counterparts(&self, new: &Self) -> Vec<Option<usize>> {
        let has_its_data = |old: &Redis, new: &Redis| match (&old.data.volume, &new.data.volume) {
            (Volume::Claim { name, .. }, Volume::Claim { name: other, .. }) => {
                name == other
                    && old.server.id.workload.namespace == new.server.id.workload.namespace
            }
            (one @ Volume::HostPath { .. }, other) => one == other,
            _ => false,
        };
        let alike: [Likeness<'_>; 7] = [
            &|old, new| {
                (&old.server.id.workload, &old.server.id.name)
                    == (&new.server.id.workload, &new.server.id.name)
            },
            &|old, new| old.server.id.workload == new.server.id.workload,
            &has_its_data,
            &|old, new| old.server.id.workload.name == new.server.id.workload.name,
            &|old, new| {
                old.server
                    .services
                    .iter()
                    .any(|one| new.server.services.iter().any(|other| other.key == one.key))
            },
            &|was, now| !self.settings_for(was).is_disjoint(&new.settings_for(now)),
            &|_, _| true,
        ];
        let mut matched: Vec<Option<usize>> = vec![None; new.redis.len()];
        let mut open: Vec<usize> = (0..self.redis.len()).collect();
        for is_alike in alike {
            for (found, redis) in
                matched.iter_mut().zip(&new.redis).filter(|(found, _)| found.is_none())
            {
                *found = open
                    .iter()
                    .position(|old| is_alike(&self.redis[*old], redis))
                    .map(|position| open.remove(position));
            }
        }
        matched
    }

    /// The clients that name a Service of this Redis, each with its variable.
    fn settings_for(&self, redis: &Redis) -> BTreeSet<(&ObjectKey, &str)> {
        let all = self.clients.iter().flat_map(|client| {
            client.addresses.iter().map(move |address| (&client.id.workload, address))
        });
        let own = all.filter(|(_, address)| {
            redis.server.services.iter().any(|service| service.key == address.service)
        });
        own.map(|(client, address)| (client, address.variable.as_str())).collect()
    }
}

fn compare(
    key: &ObjectKey,
    at: &str,
    before: Option<&Value>,
    after: Option<&Value>,
    found: &mut Vec<Difference>,
) {
    match (before, after) {
        (Some(before), Some(after)) if before == after => {}
        (Some(Value::Object(before)), Some(Value::Object(after))) => {
            let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
            for name in names {
                compare(key, &pointer::join(at, name), before.get(name), after.get(name), found);
            }
        }
        (Some(Value::Array(before)), Some(Value::Array(after))) if before.len() == after.len() => {
            for (index, (before, after)) in before.iter().zip(after).enumerate() {
                compare(key, &format!("{at}/{index}"), Some(before), Some(after), found);
            }
        }
        (before, after) => {
            found.push(Difference {
                key: key.clone(),
                pointer: at.to_owned(),
                before: before.cloned(),
                after: after.cloned(),
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> ManifestSet {
        ManifestSet::parse(text, "set.yaml").expect("a set")
    }

    /// A Redis, and what ties it to the `role` that it has in each version.
    fn redis(name: &str, role: &str, tie: &str) -> String {
        let (claim, service) =
            (if tie == "data" { role } else { name }, if tie == "service" { role } else { name });
        let variable = if tie == "client" { role } else { name }.to_uppercase();
        format!(
            "---\n{{apiVersion: v1, kind: Pod, metadata: {{name: {name}, labels: {{app: \
             {name}}}}}, spec: {{
  containers: [{{name: redis, image: redis, volumeMounts: [{{name: data, mountPath: /data}}]}}],
  volumes: [{{name: data, persistentVolumeClaim: {{claimName: {claim}}}}}]}}}}
---\n{{apiVersion: v1, kind: Service, metadata: {{name: {service}}}, spec: {{selector: {{app: \
             {name}}}, ports: [{{port: 6379}}]}}}}
---\n{{apiVersion: v1, kind: Pod, metadata: {{name: web-{role}}}, spec: {{
  containers: [{{name: web, image: web, env: [{{name: {variable}_URL, value: \
             'redis://{service}:6379'}}]}}]}}}}\n"
        )
    }

    #[rstest::rstest]
    #[case("data", [1, 0])]
    #[case("service", [1, 0])]
    #[case("client", [1, 0])]
    #[case("nothing", [0, 1])]
    fn a_renamed_redis_is_followed(#[case] tie: &str, #[case] expected: [usize; 2]) {
        let old = set(&(redis("one", "jobs", tie) + &redis("two", "pages", tie)));
        let new = set(&(redis("three", "pages", tie) + &redis("four", "jobs", tie)));
        assert_eq!(Roles::of(&old).counterparts(&Roles::of(&new)), expected.map(Some));
    }

    #[test]
    fn a_new_field_and_a_missing_object_are_named() {
        let before = set("apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: c, \
                          namespace: ns}\nspec: {accessModes: [ReadWriteOnce]}\n---\napiVersion: \
                          v1\nkind: ConfigMap\nmetadata: {name: m, namespace: ns}\n");
        let after = set("apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: c, \
                         namespace: ns}\nspec: {accessModes: [ReadWriteOnce], storageClassName: \
                         fast}\n");
        let listed: Vec<String> =
            before.differences(&after).iter().map(ToString::to_string).collect();
        assert_eq!(
            listed,
            [
                "ConfigMap ns/m is left out",
                "/spec/storageClassName of PersistentVolumeClaim ns/c from nothing to \"fast\""
            ]
        );
        assert!(before.differences(&before).is_empty());
    }
}
