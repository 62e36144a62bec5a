//! What differs between two sets, field by field.

use super::roles::ContainerId;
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
        let show = |value: &Option<Value>| value.as_ref().map_or_else(|| "nothing".to_owned(), Value::to_string);
        match self.pointer.as_str() {
            "" if self.before.is_none() => write!(f, "{} is added", self.key),
            "" => write!(f, "{} is left out", self.key),
            field => write!(f, "{field} of {} from {} to {}", self.key, show(&self.before), show(&self.after)),
        }
    }
}

#[doc(hidden)]
impl ManifestSet {
    /// Every field in which `other` differs.
    #[must_use]
    pub fn differences(&self, other: &Self) -> Vec<Difference> {
        let keys: BTreeSet<ObjectKey> = self.objects.iter().chain(&other.objects).map(crate::manifest::Object::key).collect();
        let mut found = Vec::new();
        for key in keys {
            compare(&key, "", self.get(&key).map(|object| &object.json), other.get(&key).map(|object| &object.json), &mut found);
        }
        found
    }

    /// The index of the Redis in this set that becomes the one at `index` of the `new` set; `None` if that one is added.
    pub(crate) fn counterpart(&self, new: &Self, index: usize) -> Option<usize> {
        let ids = |set| Roles::of(set).redis.into_iter().map(|redis| redis.server.id).collect::<Vec<_>>();
        let (old, new) = (ids(self), ids(new));
        let alike: [fn(&ContainerId, &ContainerId) -> bool; 4] = [
            |old, new| (&old.workload, &old.name) == (&new.workload, &new.name),
            |old, new| old.workload == new.workload,
            |old, new| old.workload.name == new.workload.name,
            |_, _| true,
        ];
        let mut matched: Vec<Option<usize>> = vec![None; new.len()];
        for is_alike in alike {
            for (at, redis) in new.iter().enumerate() {
                matched[at] =
                    matched[at].or((0..old.len()).find(|known| !matched.contains(&Some(*known)) && is_alike(&old[*known], redis)));
            }
        }
        *matched.get(index)?
    }
}

fn compare(key: &ObjectKey, at: &str, before: Option<&Value>, after: Option<&Value>, found: &mut Vec<Difference>) {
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
            found.push(Difference { key: key.clone(), pointer: at.to_owned(), before: before.cloned(), after: after.cloned() });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(text: &str) -> ManifestSet {
        ManifestSet::parse(text, "set.yaml").expect("a set")
    }

    #[test]
    fn a_new_field_and_a_missing_object_are_named() {
        let before = set(
            "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: c, namespace: ns}\nspec: {accessModes: [ReadWriteOnce]}\n---\napiVersion: v1\nkind: ConfigMap\nmetadata: {name: m, namespace: ns}\n",
        );
        let after = set(
            "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: c, namespace: ns}\nspec: {accessModes: [ReadWriteOnce], storageClassName: fast}\n",
        );
        let listed: Vec<String> = before.differences(&after).iter().map(ToString::to_string).collect();
        assert_eq!(listed, ["ConfigMap ns/m is left out", "/spec/storageClassName of PersistentVolumeClaim ns/c from nothing to \"fast\""]);
        assert!(before.differences(&before).is_empty());
    }
}
