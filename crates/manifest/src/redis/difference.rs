//! Compares two versions of a set of manifests: which fields differ, and which old Redis becomes
//! which new one.

use super::roles::{Redis, Volume};
use crate::{ManifestSet, Object, ObjectKey, Roles, object::pointer};
use serde_json::Value;
use std::{collections::BTreeSet, fmt};

/// A field whose value differs between two sets.
#[derive(Clone, Debug, PartialEq)]
pub struct Difference {
    /// The object that has the field.
    pub key: ObjectKey,
    /// The JSON pointer to the field. It is empty if the whole object is added or removed.
    pub pointer: String,
    /// The value in the first set, or `None` if it is missing there.
    pub before: Option<Value>,
    /// The value in the second set, or `None` if it is missing there.
    pub after: Option<Value>,
}

impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.pointer.as_str() {
            "" if self.before.is_none() => write!(f, "{} is added", self.key),
            "" => write!(f, "{} is left out", self.key),
            field => {
                let before = value_or_nothing(self.before.as_ref());
                let after = value_or_nothing(self.after.as_ref());
                write!(f, "{field} of {} from {before} to {after}", self.key)
            }
        }
    }
}

fn value_or_nothing(value: Option<&Value>) -> String {
    value.map_or_else(|| "nothing".to_owned(), Value::to_string)
}

#[doc(hidden)]
impl ManifestSet {
    /// Returns every field in which `other` differs from this set.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Vec<Difference> {
        let keys: BTreeSet<ObjectKey> =
            self.objects.iter().chain(&other.objects).map(Object::key).collect();

        let mut differences = Vec::new();
        for key in keys {
            let before = self.get(&key).map(|object| &object.json);
            let after = other.get(&key).map(|object| &object.json);
            collect_differences(&key, "", before, after, &mut differences);
        }
        differences
    }

    /// Returns the index of the Redis in this set that becomes the one at `index` in the `new` set.
    /// Returns `None` if that Redis is newly added.
    #[doc(hidden)]
    pub fn counterpart(&self, new: &Self, index: usize) -> Option<usize> {
        let counterparts = Roles::of(self).counterparts(&Roles::of(new));
        *counterparts.get(index)?
    }
}

/// Something that an old and a new Redis have in common, and that suggests they are the same.
#[derive(Clone, Copy)]
enum CounterpartClue {
    /// Both have the same workload and the same container name.
    Container,
    /// Both have the same workload: its kind, namespace and name.
    Workload,
    /// Both keep their data in the same claim or host path.
    DataVolume,
    /// Their workloads have the same name, as when a Deployment becomes a StatefulSet.
    WorkloadName,
    /// The same Service leads to both.
    Service,
    /// The same variable of the same client leads to both.
    ClientVariable,
    /// Nothing. The servers that are left over are paired in their order.
    Leftover,
}

impl CounterpartClue {
    const STRONGEST_FIRST: [Self; 7] = [
        Self::Container,
        Self::Workload,
        Self::DataVolume,
        Self::WorkloadName,
        Self::Service,
        Self::ClientVariable,
        Self::Leftover,
    ];

    /// Whether the old and the new Redis have this in common. `Roles` lists the servers and clients
    /// of one version of the manifests.
    fn holds(self, old: &Redis, old_roles: &Roles, new: &Redis, new_roles: &Roles) -> bool {
        let old_id = &old.server.id;
        let new_id = &new.server.id;
        match self {
            Self::Container => old_id.workload == new_id.workload && old_id.name == new_id.name,
            Self::Workload => old_id.workload == new_id.workload,
            Self::DataVolume => share_data_volume(old, new),
            Self::WorkloadName => old_id.workload.name == new_id.workload.name,
            Self::Service => old.server.services.iter().any(|port| has_service(new, &port.key)),
            Self::ClientVariable => {
                !client_variables(old_roles, old).is_disjoint(&client_variables(new_roles, new))
            }
            Self::Leftover => true,
        }
    }
}

impl Roles {
    /// Returns, for each Redis in `new`, the index of the old Redis that becomes it, or `None` if
    /// it is newly added.
    ///
    /// Each clue is tried on all servers before the next weaker one, so that a weak match never
    /// takes a server away from a strong one.
    pub fn counterparts(&self, new: &Self) -> Vec<Option<usize>> {
        let mut counterparts: Vec<Option<usize>> = vec![None; new.redis.len()];
        let mut unmatched_old: Vec<usize> = (0..self.redis.len()).collect();

        for clue in CounterpartClue::STRONGEST_FIRST {
            for (counterpart, new_redis) in counterparts.iter_mut().zip(&new.redis) {
                if counterpart.is_some() {
                    continue;
                }

                let position = unmatched_old
                    .iter()
                    .position(|&old| clue.holds(&self.redis[old], self, new_redis, new));
                if let Some(position) = position {
                    *counterpart = Some(unmatched_old.remove(position));
                }
            }
        }
        counterparts
    }
}

/// Whether both keep their data in the same claim or the same host path.
fn share_data_volume(old: &Redis, new: &Redis) -> bool {
    match (&old.data.volume, &new.data.volume) {
        (Volume::Claim { name: old_name, .. }, Volume::Claim { name: new_name, .. }) => {
            old_name == new_name
                && old.server.id.workload.namespace == new.server.id.workload.namespace
        }
        (Volume::HostPath { .. }, _) => old.data.volume == new.data.volume,
        _ => false,
    }
}

fn has_service(redis: &Redis, service: &ObjectKey) -> bool {
    redis.server.services.iter().any(|port| port.key == *service)
}

/// Returns the workload and the name of each client variable that names a Service of this Redis.
fn client_variables<'r>(roles: &'r Roles, redis: &Redis) -> BTreeSet<(&'r ObjectKey, &'r str)> {
    let mut variables = BTreeSet::new();
    for client in &roles.clients {
        for address in &client.addresses {
            if has_service(redis, &address.service) {
                variables.insert((&client.id.workload, address.variable.as_str()));
            }
        }
    }
    variables
}

/// Adds the differences at and below `field_pointer`. Lists of different lengths count as one
/// difference.
fn collect_differences(
    key: &ObjectKey,
    field_pointer: &str,
    before: Option<&Value>,
    after: Option<&Value>,
    differences: &mut Vec<Difference>,
) {
    match (before, after) {
        (Some(before), Some(after)) if before == after => {}
        (Some(Value::Object(before)), Some(Value::Object(after))) => {
            let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
            for name in names {
                let child_pointer = pointer::join(field_pointer, name);
                collect_differences(
                    key,
                    &child_pointer,
                    before.get(name),
                    after.get(name),
                    differences,
                );
            }
        }
        (Some(Value::Array(before)), Some(Value::Array(after))) if before.len() == after.len() => {
            for (index, (before, after)) in before.iter().zip(after).enumerate() {
                let item_pointer = format!("{field_pointer}/{index}");
                collect_differences(key, &item_pointer, Some(before), Some(after), differences);
            }
        }
        (before, after) => {
            differences.push(Difference {
                key: key.clone(),
                pointer: field_pointer.to_owned(),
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
