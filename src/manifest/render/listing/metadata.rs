//! Adds the labels and annotations of a kustomization to objects without pods.

use super::{INTERPRETED, has_only};
use crate::manifest::{Object, object::pointer};

/// Applies `labels` and `commonAnnotations` to an object. `None` if kustomize is needed.
pub(super) fn apply(kustomization: &Object, object: &mut Object) -> Option<()> {
    for (at, entry) in kustomization.items_at("/labels") {
        if !has_only(entry, &["pairs"]) {
            return None;
        }
        add(kustomization, &format!("{at}/pairs"), "labels", object)?;
    }

    if kustomization.at("/commonAnnotations").is_some() {
        add(kustomization, "/commonAnnotations", "annotations", object)?;
    }
    Some(())
}

/// Copies the kustomization's map at the pointer `from` into a field of the object's `metadata`.
/// `None` if kustomize is needed.
pub(super) fn add(
    kustomization: &Object,
    from: &str,
    field: &str,
    object: &mut Object,
) -> Option<()> {
    for (key, value) in kustomization.at(from)?.as_object()? {
        let at = pointer::join(&format!("/metadata/{field}"), key);
        let has_changed = pointer::set(&mut object.json, &at, value.as_str()?.into());
        if has_changed {
            object.places.insert(at.clone(), kustomization.place_of(&pointer::join(from, key)));
        }

        let is_set = object.at(&at).is_some();
        let is_interpreted = INTERPRETED.iter().any(|marker| key.contains(marker));
        if !is_set || is_interpreted {
            return None;
        }
    }
    Some(())
}
