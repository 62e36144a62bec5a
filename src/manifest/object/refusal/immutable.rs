//! Finds the immutable field behind a refused update. The API server's message often names only
//! `spec`.

use crate::manifest::{ManifestSet, Object, Quantity, pointer};
use serde_json::Value;

/// Words by which an API server refuses to change a field.
const WORDS: [&str; 5] =
    ["immutable", "are forbidden", "may not change", "can not be less than", "must support resize"];

/// The fields that cannot change, or only in some ways.
fn fields(kind: &str) -> &'static [&'static str] {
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

/// Of several changed fields, the one with the lowest number decides what to do.
fn ease(at: &str) -> u8 {
    let is_size = at.ends_with("/storage");
    match at.strip_prefix("/spec/volumeClaimTemplates") {
        Some(_) if is_size => 2,
        Some(rest)
            if !rest.contains("/metadata/labels") && !rest.contains("/metadata/annotations") =>
        {
            0
        }
        _ if at.starts_with("/spec/selector") => 1,
        _ => 3 + u8::from(is_size),
    }
}

impl Object {
    /// The immutable field for which the update to `new` was refused with `reason`. `None` if the
    /// reason is another, or if `new` is invalid in itself: then it does not help to delete the
    /// object.
    pub(crate) fn immutable_change(&self, new: &Self, reason: &str) -> Option<String> {
        if !WORDS.iter().any(|words| reason.contains(words)) || !new.refusals().is_empty() {
            return None;
        }
        let [before, after] = [self, new]
            .map(|object| ManifestSet { objects: vec![object.clone()], ..ManifestSet::default() });
        let amount = |value: Option<&Value>| Quantity::of(value?).ok();
        let mut changed = before.differences(&after);
        changed.retain(|field| {
            fields(new.kind()).iter().any(|immutable| field.pointer.starts_with(immutable))
        });
        let changed = changed.into_iter().filter_map(|field| {
            match (amount(field.before.as_ref()), amount(field.after.as_ref())) {
                (Some(old), Some(now)) if now == old => None,
                // No claim can be resized to less, so this is not a change of the size alone.
                (Some(old), Some(now)) if now < old => {
                    Some(field.pointer.trim_end_matches("/requests/storage").to_owned())
                }
                _ => Some(field.pointer),
            }
        });
        changed.min_by_key(|at| ease(at))
    }

    /// Whether this claim names no class, and `new` differs only by naming one. A cluster accepts
    /// that if it gave the claim that class.
    pub(crate) fn only_gets_a_class(&self, new: &Self) -> bool {
        let [mut before, mut after] = [self, new].map(|claim| claim.json["spec"].clone());
        let [old_class, new_class] = [&mut before, &mut after]
            .map(|spec| pointer::remove(spec, "/storageClassName").unwrap_or_default());
        old_class.is_null()
            && new_class.as_str().is_some_and(|class| !class.is_empty())
            && before == after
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
        assert_eq!(before.only_gets_a_class(&after), may);
    }
}
