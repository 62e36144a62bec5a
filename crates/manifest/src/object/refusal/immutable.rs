//! Finds the immutable field behind a refused update. The API server's message often names only
//! `spec`.

use crate::{Difference, ManifestSet, Object, Quantity, pointer};
use serde_json::Value;

/// Parts of the messages with which an API server refuses to change a field.
const IMMUTABLE_MESSAGES: [&str; 5] =
    ["immutable", "are forbidden", "may not change", "can not be less than", "must support resize"];

/// Returns the fields of a kind that cannot change, or can change only in some ways.
fn immutable_fields(kind: &str) -> &'static [&'static str] {
    match kind {
        "StatefulSet" => &[
            "/spec/volumeClaimTemplates",
            "/spec/serviceName",
            "/spec/selector",
            "/spec/podManagementPolicy",
        ],
        "Deployment" | "DaemonSet" | "ReplicaSet" => &["/spec/selector"],
        "Job" => &["/spec/template", "/spec/selector", "/spec/completions"],
        "Service" => &["/spec/clusterIP"],
        "ConfigMap" | "Secret" => &["/data", "/binaryData", "/stringData", "/immutable", "/type"],
        "StorageClass" => &["/provisioner", "/parameters", "/reclaimPolicy", "/volumeBindingMode"],
        _ => &["/spec"],
    }
}

/// The kinds of immutable fields, from the hardest to change to the easiest. If several fields have
/// changed, the hardest decides what the user must do.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ImmutableFieldRank {
    /// A field of a claim template other than its size, labels and annotations.
    ClaimTemplate,
    Selector,
    ClaimTemplateSize,
    Other,
    ClaimSize,
}

impl ImmutableFieldRank {
    fn for_pointer(field_pointer: &str) -> Self {
        let is_size = field_pointer.ends_with("/storage");
        let is_metadata = field_pointer.contains("/metadata/labels")
            || field_pointer.contains("/metadata/annotations");
        let is_in_template = field_pointer.starts_with("/spec/volumeClaimTemplates");

        if is_in_template && is_size {
            Self::ClaimTemplateSize
        } else if is_in_template && !is_metadata {
            Self::ClaimTemplate
        } else if field_pointer.starts_with("/spec/selector") {
            Self::Selector
        } else if is_size {
            Self::ClaimSize
        } else {
            Self::Other
        }
    }
}

impl Object {
    /// Returns the pointer to the immutable field for which the update to `new` was refused with
    /// `reason`.
    ///
    /// Returns `None` if the update was refused for another reason, or if `new` is invalid in
    /// itself. In those cases it does not help to delete the object.
    #[doc(hidden)]
    pub fn immutable_change(&self, new: &Self, reason: &str) -> Option<String> {
        let is_about_immutability = IMMUTABLE_MESSAGES.iter().any(|part| reason.contains(part));
        if !is_about_immutability || !new.refusals().is_empty() {
            return None;
        }

        let before = ManifestSet::of(vec![self.clone()]);
        let after = ManifestSet::of(vec![new.clone()]);
        let immutable = immutable_fields(new.kind());
        let mut changes = before.differences(&after);
        changes.retain(|change| immutable.iter().any(|field| change.pointer.starts_with(field)));

        changes
            .into_iter()
            .filter_map(changed_field)
            .min_by_key(|field_pointer| ImmutableFieldRank::for_pointer(field_pointer))
    }

    /// Whether this claim names no StorageClass, and `new` differs only by naming one. A cluster
    /// accepts that change if it had given the claim that class.
    #[doc(hidden)]
    pub fn only_adds_storage_class(&self, new: &Self) -> bool {
        let mut old_spec = self.json["spec"].clone();
        let mut new_spec = new.json["spec"].clone();
        let old_class = pointer::remove(&mut old_spec, "/storageClassName").unwrap_or_default();
        let new_class = pointer::remove(&mut new_spec, "/storageClassName").unwrap_or_default();

        let names_class = new_class.as_str().is_some_and(|class| !class.is_empty());
        old_class.is_null() && names_class && old_spec == new_spec
    }
}

/// Returns the pointer to report for a difference, or `None` if it is the same quantity in another
/// notation.
fn changed_field(change: Difference) -> Option<String> {
    let quantity = |value: Option<&Value>| Quantity::of(value?).ok();
    match (quantity(change.before.as_ref()), quantity(change.after.as_ref())) {
        (Some(old), Some(new)) if new == old => None,
        // A claim cannot shrink, so this is more than a change of its size.
        (Some(old), Some(new)) if new < old => {
            Some(change.pointer.trim_end_matches("/requests/storage").to_owned())
        }
        _ => Some(change.pointer),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    const SET: &str = "{apiVersion: apps/v1, kind: StatefulSet, metadata: {name: redis}, spec: \
                       {serviceName: one,
        selector: {matchLabels: {app: redis}},
        template: {metadata: {labels: {app: redis}}, spec: {containers: [{name: redis, image: \
                       redis, volumeMounts: [{name: data, mountPath: /data}]}]}},
        volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], \
                       resources: {requests: {storage: 2Gi}}}}]}}";
    const FORBIDDEN: &str = "spec: Forbidden: updates to statefulset spec for fields other than \
                             'replicas' are forbidden";
    const RENAMED: (&str, &str) = ("serviceName: one", "serviceName: two");

    #[rstest]
    #[case::immutable(&[RENAMED], FORBIDDEN, Some("/spec/serviceName"))]
    #[case::larger(&[("2Gi", "4Gi")], FORBIDDEN, Some("/spec/volumeClaimTemplates/0/spec/resources/requests/storage"))]
    #[case::smaller(&[("2Gi", "1Gi")], FORBIDDEN, Some("/spec/volumeClaimTemplates/0/spec/resources"))]
    #[case::with_other_claims(&[RENAMED, ("name: data", "name: disk")], FORBIDDEN, Some("/spec/volumeClaimTemplates/0/metadata/name"))]
    #[case::with_other_labels(&[("app: redis", "app: cache"), ("2Gi", "4Gi")], FORBIDDEN, Some("/spec/selector/matchLabels/app"))]
    #[case::only_another_unit(&[("2Gi", "2048Mi")], FORBIDDEN, None)]
    #[case::also_invalid(&[RENAMED, ("name: data, mountPath", "name: extra, mountPath")], FORBIDDEN, None)]
    #[case::refused_for_another_reason(&[RENAMED], "exceeded quota: small", None)]
    fn only_a_valid_object_is_refused_for_an_immutable_field(
        #[case] edits: &[(&str, &str)],
        #[case] reason: &str,
        #[case] field: Option<&str>,
    ) {
        let object = |text: &str| ManifestSet::parse(text, "redis.yaml").unwrap().objects.remove(0);
        let changed = edits.iter().fold(SET.to_owned(), |text, (from, to)| text.replace(from, to));
        assert_eq!(object(SET).immutable_change(&object(&changed), reason).as_deref(), field);
    }

    #[rstest]
    #[case::named("", "storageClassName: fast,", true)]
    #[case::replaced("storageClassName: slow,", "storageClassName: fast,", false)]
    #[case::none_at_all("", "storageClassName: '',", false)]
    #[case::with_more("", "storageClassName: fast, volumeMode: Block,", false)]
    fn a_claim_may_name_the_class_that_it_got_by_default(
        #[case] before: &str,
        #[case] after: &str,
        #[case] may: bool,
    ) {
        let [before, after] = [before, after].map(|fields| {
            let text = format!(
                "{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: c}}, spec: \
                 {{{fields} accessModes: []}}}}"
            );
            ManifestSet::parse(&text, "claim.yaml").unwrap().objects.remove(0)
        });
        assert_eq!(before.only_adds_storage_class(&after), may);
    }
}
