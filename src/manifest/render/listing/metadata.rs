//! Adds the labels and annotations of a kustomization to objects without pods.

use super::{INTERPRETED, has_only};
use crate::manifest::{Object, object::pointer};

/// `None` if kustomize is needed.
pub(super) fn apply(kustomization: &Object, object: &mut Object) -> Option<()> {
    for (at, entry) in kustomization.items_at("/labels") {
        has_only(entry, &["pairs"])
            .then(|| add(kustomization, &format!("{at}/pairs"), "labels", object))??;
    }
    kustomization
        .at("/commonAnnotations")
        .map_or(Some(()), |_| add(kustomization, "/commonAnnotations", "annotations", object))
}

/// Copies the map at `from` into a field of `metadata`.
pub(super) fn add(
    kustomization: &Object,
    from: &str,
    field: &str,
    object: &mut Object,
) -> Option<()> {
    for (key, value) in kustomization.at(from)?.as_object()? {
        let at = pointer::join(&format!("/metadata/{field}"), key);
        if pointer::set(&mut object.json, &at, value.as_str()?.into()) {
            object.places.insert(at.clone(), kustomization.place_of(&pointer::join(from, key)));
        }
        object.at(&at).filter(|_| !INTERPRETED.iter().any(|word| key.contains(word)))?;
    }
    Some(())
}
