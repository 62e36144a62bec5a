//! Finds what a run changed in the manifests, by comparing the objects that it read with those that
//! it applies.

use crate::{
    base::assumption::{Assumption, Effect, Kind},
    manifest::{Difference, Index, ManifestSet, Object, Roles, Workload, mentions_redis},
};
use serde_json::Value;

/// The name of the volume and the folder that the variant `tls` adds.
const OF_TLS: &str = "redis-conformance-tls";
const MIN_REPLICAS: &str = "min-replicas-to-write";
/// Fields by a part of their pointer, each with its name in a report. The first that fits counts.
const FIELDS: [(&str, &str); 10] = [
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

/// One record for each setting and field that differs. A step may apply only some of the objects.
pub(super) fn between(read: &ManifestSet, applied: &[Object]) -> Vec<Assumption> {
    let index = Index::of(read);
    let is_as_read =
        |object: &Object| index.get(&object.key()).is_some_and(|known| known.json == object.json);
    if applied.iter().all(is_as_read) {
        return Vec::new();
    }
    let mut changed = read.clone();
    changed.objects.retain(|known| applied.iter().all(|object| object.key() != known.key()));
    changed.objects.extend_from_slice(applied);
    let settings = of_settings(read, &changed);
    let mut records = Vec::new();
    for difference in read
        .differences(&changed)
        .iter()
        .filter(|difference| settings.is_empty() || !holds_settings(difference))
    {
        let kind = if is_removal(difference) { Kind::Removed } else { Kind::Added };
        let text = match difference.pointer.as_str() {
            "" => format!("the run added {}", difference.key),
            field => format!("the run changed {field} of {}", difference.key),
        };
        records.push(Assumption::new(kind, Effect::Helps, name(difference), text));
    }
    records.extend(settings);
    records
}

/// One record for each object that was made or changed to fit the cluster. `invented` says where
/// that can decide a verdict.
pub(super) fn stand_ins(written: &ManifestSet, completed: &ManifestSet) -> Vec<Assumption> {
    let written = Index::of(written);
    let mut records = Vec::new();
    for object in &completed.objects {
        let text = match written.get(&object.key()) {
            None => format!("{} is in no file, and was made for this run", object.subject()),
            Some(known) if known.json != object.json => {
                format!("{} was changed to fit this cluster", object.subject())
            }
            Some(_) => continue,
        };
        records.push(Assumption::harmless(Kind::Invented, object.subject(), text));
        records.extend(written.get(&object.key()).and_then(of_runtime));
    }
    records
}

/// Every pod runs in the usual container runtime.
fn of_runtime(written: &Object) -> Option<Assumption> {
    let workload = Workload::of(written)?;
    let name = written.str_at(&format!("{}/runtimeClassName", workload.pod_spec()))?;
    let text = format!(
        "{} asks for the RuntimeClass {name}, and the usual runtime ran in its place",
        written.subject()
    );
    let record = Assumption::new(Kind::Ignored, Effect::Helps, "`runtimeClassName`", text);
    let has_redis =
        workload.containers().any(|container| mentions_redis(&container.image().repository));
    Some(if has_redis { record } else { record.in_application() })
}

fn of_settings(read: &ManifestSet, changed: &ManifestSet) -> Vec<Assumption> {
    let old = Roles::of(read);
    let mut records = Vec::new();
    for server in Roles::of(changed).servers() {
        let Some(before) = old.servers().find(|before| {
            before.id.workload == server.id.workload && before.id.name == server.id.name
        }) else {
            continue;
        };
        for setting in server.config.changed_since(&before.config) {
            if setting == MIN_REPLICAS && server.config.value(setting) == Some("0") {
                records.extend(before.config.value(setting).map(without_min_replicas));
                continue;
            }
            let subject = match setting {
                "requirepass" | "masterauth" => "password".to_owned(),
                _ if setting.starts_with("tls-") || setting == "port" && server.tls.is_some() => {
                    "TLS".to_owned()
                }
                _ => format!("`{setting}`"),
            };
            records.push(Assumption::new(
                Kind::Added,
                Effect::Helps,
                subject,
                format!("the run set `{setting}` of {}", server.id.workload),
            ));
        }
    }
    records
}

fn without_min_replicas(written: &str) -> Assumption {
    let text = format!(
        "the run turned `{MIN_REPLICAS} {written}` off: with it, a Redis without replicas refuses \
         every write"
    );
    Assumption::new(Kind::Caveat, Effect::Helps, format!("with `{MIN_REPLICAS}` turned off"), text)
}

fn holds_settings(Difference { key, pointer, .. }: &Difference) -> bool {
    let is_command = pointer.split('/').any(|part| part == "args" || part == "command")
        && !pointer.contains("/exec/");
    is_command || ["ConfigMap", "Secret"].contains(&key.kind.as_str()) && !pointer.is_empty()
}

fn is_removal(difference: &Difference) -> bool {
    match (&difference.before, &difference.after) {
        (Some(Value::Array(before)), Some(Value::Array(after))) => after.len() < before.len(),
        // One kind of volume replaces another.
        (_, after) => after.is_none() && !difference.pointer.contains("/volumes/"),
    }
}

fn name(difference: &Difference) -> &str {
    let Difference { key, pointer, after, .. } = difference;
    match (key.kind.as_str(), pointer.as_str()) {
        _ if after.as_ref().is_some_and(|value| value.to_string().contains(OF_TLS)) => "TLS",
        ("NetworkPolicy", _) => "policy",
        ("PersistentVolumeClaim", "") => "claim",
        (kind @ "Secret", _) | (kind, "") => kind,
        _ if holds_settings(difference) => "settings",
        _ => match FIELDS.iter().find(|(part, _)| pointer.contains(part)) {
            Some((_, name)) => name,
            None => {
                pointer.rsplit('/').find(|part| part.parse::<usize>().is_err()).unwrap_or_default()
            }
        },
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
