//! Adds the labels and annotations of a kustomization to objects without pods.
//!
//! This is part of the fast path that reads a simple kustomization without starting kustomize.

use super::{KUSTOMIZE_MARKERS, has_only_fields};
use crate::{Object, object::pointer};

/// Applies `labels` and `commonAnnotations` to an object. `None` if kustomize is needed.
pub(super) fn apply(kustomization: &Object, object: &mut Object) -> Option<()> {
    for (entry_pointer, entry) in kustomization.items_at("/labels") {
        if !has_only_fields(entry, &["pairs"]) {
            return None;
        }
        add(kustomization, &format!("{entry_pointer}/pairs"), "labels", object)?;
    }

    if kustomization.at("/commonAnnotations").is_some() {
        add(kustomization, "/commonAnnotations", "annotations", object)?;
    }
    Some(())
}

/// Copies the kustomization's map at `source_pointer` into a field of the object's `metadata`, and
/// records the source location of each changed entry. `None` if kustomize is needed.
pub(super) fn add(
    kustomization: &Object,
    source_pointer: &str,
    field: &str,
    object: &mut Object,
) -> Option<()> {
    for (key, value) in kustomization.at(source_pointer)?.as_object()? {
        let target_pointer = pointer::join(&format!("/metadata/{field}"), key);
        let has_changed = pointer::set(&mut object.json, &target_pointer, value.as_str()?.into());
        if has_changed {
            object.places.insert(
                target_pointer.clone(),
                kustomization.place_of(&pointer::join(source_pointer, key)),
            );
        }

        let is_set = object.at(&target_pointer).is_some();
        let kustomize_acts_on_it = KUSTOMIZE_MARKERS.iter().any(|marker| key.contains(marker));
        if !is_set || kustomize_acts_on_it {
            return None;
        }
    }
    Some(())
}
