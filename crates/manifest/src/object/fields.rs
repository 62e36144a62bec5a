//! Accessors for the fields of one Kubernetes object, and for their locations in its file.
//!
//! An [`Object`] holds its content as JSON. Its `place` is the file and line at which it begins,
//! and `places` maps the JSON pointer of each field to that field's location.

use super::{json::list, pointer, pointer::field};
use crate::{Object, ObjectKey, Place};
use serde_json::Value;
use sha2::{Digest, Sha256};

impl Object {
    /// Returns the kind, namespace and name, which identify the object in a cluster.
    #[must_use]
    pub fn key(&self) -> ObjectKey {
        ObjectKey {
            kind: self.kind().to_owned(),
            namespace: self.namespace().to_owned(),
            name: self.name().to_owned(),
        }
    }

    /// Returns the kind, namespace and name without copying them.
    pub(crate) fn borrowed_key(&self) -> (&str, &str, &str) {
        (self.kind(), self.namespace(), self.name())
    }

    /// Returns the kind, such as `Deployment`; empty if it is not set.
    #[must_use]
    pub fn kind(&self) -> &str {
        field(&self.json, "kind").and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns the API version, such as `apps/v1`; empty if it is not set.
    #[must_use]
    pub fn api_version(&self) -> &str {
        field(&self.json, "apiVersion").and_then(Value::as_str).unwrap_or_default()
    }

    /// Returns the API group, such as `apps`; empty for the core group.
    #[must_use]
    pub fn group(&self) -> &str {
        self.api_version().split_once('/').map_or("", |(group, _)| group)
    }

    /// Returns `metadata.name`; empty if it is not set.
    #[must_use]
    pub fn name(&self) -> &str {
        self.metadata("name")
    }

    /// Returns `metadata.namespace`; empty if it is not set.
    #[must_use]
    pub fn namespace(&self) -> &str {
        self.metadata("namespace")
    }

    /// Whether it is a network policy that Kubernetes does not define, such as one of Cilium or
    /// Calico.
    #[doc(hidden)]
    pub fn is_plugin_policy(&self) -> bool {
        self.kind().ends_with("NetworkPolicy")
            && self.group().contains('.')
            && self.group() != "networking.k8s.io"
    }

    /// Returns a string field of `metadata`; empty if it is not set.
    #[inline]
    fn metadata(&self, key: &str) -> &str {
        field(&self.json, "metadata")
            .and_then(|metadata| field(metadata, key)?.as_str())
            .unwrap_or_default()
    }

    /// Returns the annotation with this key.
    pub(crate) fn annotation(&self, key: &str) -> Option<&str> {
        self.at("/metadata/annotations")?[key].as_str()
    }

    /// Returns the value at a JSON pointer.
    #[must_use]
    pub fn at(&self, pointer: &str) -> Option<&Value> {
        pointer::get(&self.json, pointer)
    }

    /// Returns the string at a JSON pointer.
    #[must_use]
    pub fn str_at(&self, pointer: &str) -> Option<&str> {
        self.at(pointer).and_then(Value::as_str)
    }

    /// Returns the items of the list at a JSON pointer, each with its own pointer. Yields nothing
    /// if there is no list.
    pub fn items_at<'o>(
        &'o self,
        pointer: &str,
    ) -> impl Iterator<Item = (String, &'o Value)> + use<'o> {
        let items = list(&self.json, pointer);
        // The iterator needs its own copy of the pointer. An empty list does not, which saves an
        // allocation.
        let list_pointer = if items.is_empty() { String::new() } else { pointer.to_owned() };
        items
            .iter()
            .enumerate()
            .map(move |(index, item)| (pointer::item(&list_pointer, index), item))
    }

    /// Returns the location of a field. For a field that is not in the file, returns the location
    /// of its nearest parent that is.
    #[must_use]
    pub fn place_of(&self, pointer: &str) -> Place {
        let mut current = Some(pointer);
        while let Some(pointer) = current {
            if let Some(place) = self.places.get(pointer) {
                return place.clone();
            }
            current = pointer::parent(pointer);
        }
        self.place.clone()
    }

    /// Returns the SHA-256 of the object in hexadecimal. The keys are sorted first, so equal
    /// objects have equal hashes however they were written.
    #[doc(hidden)]
    #[must_use]
    pub fn hash(&self) -> String {
        let mut canonical = self.json.clone();
        canonical.sort_all_objects();
        hex::encode(Sha256::digest(canonical.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use crate::ManifestSet;

    const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata:\n  name: a\nspec:\n  containers:\n  - \
                       name: first\n    image: redis\n  - name: second\n    image: busybox\n";

    #[test]
    fn a_field_that_is_not_written_is_placed_on_what_is_above_it() {
        let set = ManifestSet::parse(POD, "pod.yaml").unwrap();
        let pod = &set.objects[0];
        assert_eq!(pod.place_of("/spec/containers/1/resources/limits").to_string(), "pod.yaml:9:5");
        assert_eq!(pod.place_of("/status").to_string(), "pod.yaml:1:1");
    }

    #[test]
    fn equal_objects_have_equal_hashes_however_they_are_written() {
        let hash = |text: &str| ManifestSet::parse(text, "a.yaml").unwrap().objects[0].hash();
        assert_eq!(
            hash("{kind: A, apiVersion: b/v1, metadata: {name: x}}"),
            hash("apiVersion: b/v1\nmetadata: {name: x}\nkind: A\n")
        );
        assert_ne!(
            hash("{kind: A, apiVersion: b/v1, metadata: {name: x}}"),
            hash("{kind: A, apiVersion: b/v1, metadata: {name: y}}")
        );
    }
}
