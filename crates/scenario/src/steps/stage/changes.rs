//! Finds what a run changed in the manifests, by comparing the objects that it read with those that
//! it applies.
//!
//! Each change becomes an [`Assumption`]. Most have the effect [`VerdictEffect::Helps`], which
//! means that a pass may depend on the change, and that the report says so.

use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    products::mentions_redis,
};
use redis_conformance_manifest::{
    Difference, ManifestSet, Object, ObjectIndex, Roles, Workload, roles::Server,
};
use serde_json::Value;

/// The name of the volume and the folder that a run adds when it turns TLS on (the variant `tls`).
const TLS_VOLUME: &str = "redis-conformance-tls";
const MIN_REPLICAS: &str = "min-replicas-to-write";
/// How a report names a changed field. Each entry has a part of the field's JSON pointer, and the
/// name. The first match wins.
const FIELD_NAMES: [(&str, &str); 10] = [
    ("/spec/replicas", "replica count"),
    ("/storageClassName", "storage class"),
    ("/spec/strategy", "strategy"),
    ("/securityContext", "security context"),
    ("/env", "environment"),
    ("/enableServiceLinks", "environment"),
    ("/emptyDir", "emptyDir"),
    ("/volume", "volume"),
    ("Probe/", "probe"),
    ("/lifecycle", "hook"),
];

/// Returns an assumption for each Redis setting and each field in which the applied objects differ
/// from the original manifests. `applied` may hold only some of the objects.
pub(super) fn between(original_manifests: &ManifestSet, applied: &[Object]) -> Vec<Assumption> {
    let index = ObjectIndex::new(original_manifests);
    let is_unchanged = |object: &Object| {
        index.get(&object.key()).is_some_and(|original| original.json == object.json)
    };
    if applied.iter().all(is_unchanged) {
        return Vec::new();
    }

    let mut changed_manifests = original_manifests.clone();
    changed_manifests
        .objects
        .retain(|original| applied.iter().all(|object| object.key() != original.key()));
    changed_manifests.objects.extend_from_slice(applied);
    let setting_assumptions = changed_settings(original_manifests, &changed_manifests);

    let mut assumptions = Vec::new();
    for difference in &original_manifests.differences(&changed_manifests) {
        // A changed setting also shows as a difference in `args` or in a ConfigMap. Report it only
        // once, by the name of the setting.
        if !setting_assumptions.is_empty() && holds_settings(difference) {
            continue;
        }
        let kind =
            if is_removal(difference) { AssumptionKind::Removed } else { AssumptionKind::Added };
        let text = match difference.pointer.as_str() {
            // An empty pointer stands for the whole object.
            "" => format!("the run added {}", difference.key),
            field => format!("the run changed {field} of {}", difference.key),
        };
        assumptions.push(Assumption::new(
            kind,
            VerdictEffect::Helps,
            name_in_report(difference),
            text,
        ));
    }
    assumptions.extend(setting_assumptions);
    assumptions
}

/// Returns an assumption for each object that the run created, or changed to fit the cluster.
/// `written` has the user's own objects, and `completed` has them after these additions and
/// changes.
///
/// The module `invented` handles the cases in which such an object can decide a verdict.
pub(super) fn for_generated_objects(
    written: &ManifestSet,
    completed: &ManifestSet,
) -> Vec<Assumption> {
    let written = ObjectIndex::new(written);
    let mut assumptions = Vec::new();
    for object in &completed.objects {
        let original = written.get(&object.key());
        let text = match original {
            None => format!("{} is in no file, and was made for this run", object.report_name()),
            Some(original) if original.json != object.json => {
                format!("{} was changed to fit this cluster", object.report_name())
            }
            Some(_) => continue,
        };
        assumptions.push(Assumption::harmless(
            AssumptionKind::Invented,
            object.report_name(),
            text,
        ));
        assumptions.extend(original.and_then(ignored_runtime_class));
    }
    assumptions
}

/// Returns an assumption if the workload asks for a RuntimeClass. The run ignores that, and starts
/// every pod in the default container runtime.
fn ignored_runtime_class(object: &Object) -> Option<Assumption> {
    let workload = Workload::of(object)?;
    let name = object.str_at(&format!("{}/runtimeClassName", workload.pod_spec()))?;
    let text = format!(
        "{} asks for the RuntimeClass {name}, and the usual runtime ran in its place",
        object.report_name()
    );
    let assumption =
        Assumption::new(AssumptionKind::Ignored, VerdictEffect::Helps, "`runtimeClassName`", text);

    let has_redis =
        workload.containers().any(|container| mentions_redis(&container.image().repository));
    Some(if has_redis { assumption } else { assumption.in_application() })
}

/// Returns an assumption for each setting of a Redis or a Sentinel that the run changed.
fn changed_settings(
    original_manifests: &ManifestSet,
    changed_manifests: &ManifestSet,
) -> Vec<Assumption> {
    let old_roles = Roles::of(original_manifests);
    let new_roles = Roles::of(changed_manifests);

    let mut assumptions = Vec::new();
    for server in new_roles.servers() {
        let is_same_container =
            |old: &&Server| old.id.workload == server.id.workload && old.id.name == server.id.name;
        let Some(old_server) = old_roles.servers().find(is_same_container) else { continue };

        for setting in server.config.changed_since(&old_server.config) {
            if setting == MIN_REPLICAS && server.config.value(setting) == Some("0") {
                assumptions.extend(old_server.config.value(setting).map(min_replicas_turned_off));
            } else {
                assumptions.push(changed_setting(server, setting));
            }
        }
    }
    assumptions
}

fn changed_setting(server: &Server, setting: &str) -> Assumption {
    // Turning TLS on also changes `port`.
    let is_tls = setting.starts_with("tls-") || (setting == "port" && server.tls.is_some());
    let label = match setting {
        "requirepass" | "masterauth" => "password".to_owned(),
        _ if is_tls => "TLS".to_owned(),
        _ => format!("`{setting}`"),
    };
    let text = format!("the run set `{setting}` of {}", server.id.workload);
    Assumption::new(AssumptionKind::Added, VerdictEffect::Helps, label, text)
}

/// Returns the assumption for a run that has set `min-replicas-to-write` to 0.
fn min_replicas_turned_off(written_value: &str) -> Assumption {
    let text = format!(
        "the run turned `{MIN_REPLICAS} {written_value}` off: with it, a Redis without replicas \
         refuses every write"
    );
    Assumption::new(
        AssumptionKind::Caveat,
        VerdictEffect::Helps,
        format!("with `{MIN_REPLICAS}` turned off"),
        text,
    )
}

/// Whether the changed field can hold Redis settings: a container's command line, or a part of a
/// ConfigMap or Secret.
fn holds_settings(difference: &Difference) -> bool {
    let Difference { key, pointer, .. } = difference;
    // The command under `exec` is that of a probe or a hook, and has no settings.
    let is_command = pointer.split('/').any(|part| part == "args" || part == "command")
        && !pointer.contains("/exec/");
    let is_config = ["ConfigMap", "Secret"].contains(&key.kind.as_str()) && !pointer.is_empty();
    is_command || is_config
}

fn is_removal(difference: &Difference) -> bool {
    match (&difference.before, &difference.after) {
        (Some(Value::Array(before)), Some(Value::Array(after))) => after.len() < before.len(),
        // A field that disappears from a volume was replaced by another kind of volume.
        (_, after) => after.is_none() && !difference.pointer.contains("/volumes/"),
    }
}

/// Returns the word or two by which a report refers to a difference.
fn name_in_report(difference: &Difference) -> &str {
    let Difference { key, pointer, after, .. } = difference;
    if after.as_ref().is_some_and(|value| value.to_string().contains(TLS_VOLUME)) {
        return "TLS";
    }

    // An empty pointer stands for the whole object.
    match (key.kind.as_str(), pointer.as_str()) {
        ("NetworkPolicy", _) => "policy",
        ("PersistentVolumeClaim", "") => "claim",
        // Any difference in a Secret, and a whole object of another kind, is named by the kind.
        (kind @ "Secret", _) | (kind, "") => kind,
        _ if holds_settings(difference) => "settings",
        _ => field_name(pointer),
    }
}

/// Returns the name from [`FIELD_NAMES`], or else the last part of the pointer that is not a list
/// index.
fn field_name(pointer: &str) -> &str {
    match FIELD_NAMES.iter().find(|(part, _)| pointer.contains(part)) {
        Some((_, name)) => name,
        None => pointer.rsplit('/').find(|part| part.parse::<usize>().is_err()).unwrap_or_default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {hostname: a, \
                       containers: [{name: a, image: redis, args: [--hz, '5']}]}}";

    #[rstest::rstest]
    #[case("'5'", "'5'", &[])]
    #[case("'5'", "'5', --hz, '5', --maxmemory, 1mb", &["`maxmemory`"])]
    #[case("'5'", "'6', --requirepass, secret", &["`hz`", "password"])]
    #[case::a_field_that_no_table_has("hostname: a", "hostname: b", &["hostname"])]
    fn each_change_is_named(#[case] from: &str, #[case] to: &str, #[case] expected: &[&str]) {
        let read = ManifestSet::parse(POD, "a.yaml").expect("a pod");
        let applied = ManifestSet::parse(&POD.replace(from, to), "a.yaml").expect("a pod");
        assert_eq!(
            Vec::from_iter(
                between(&read, &applied.objects).into_iter().map(|record| record.subject)
            ),
            expected
        );
    }
}
