//! Describes the edits between two sets of objects, for the summary at the top of the report of
//! `gate`.
//!
//! The descriptions show no secrets. They leave out the differences that a tool derives from an
//! edit, such as checksums and generated names.
//!
//! Each array of two holds the old version at [`Side::Base`] and the new one at [`Side::Change`]. A
//! Compose project arrives here as Kubernetes objects, so its edits are translated back into the
//! terms of Compose.

use super::{fields::FieldEdit, text};
use crate::gate::version::Side;
use redis_conformance_base::redact::{Redactor, is_switch, names::resembles_secret_name};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Place,
    compose::{BOUND_PATH_ANNOTATION, CONTAINER_LAYER},
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// The length of the hash that kustomize appends to a generated name.
const HASH_LENGTH: usize = 10;
/// The characters of that hash.
const HASH_LETTERS: &str = "2456789bcdfghkmt";
/// The longest number in a value that counts as an amount, and so as no secret.
const MAX_AMOUNT_DIGITS: usize = 6;
/// The longest unit of such an amount.
const MAX_UNIT_LENGTH: usize = 2;
/// Parts of JSON pointers, each with the field of a Compose service that it comes from. The first
/// match counts.
const COMPOSE_FIELDS: [(&str, &str); 14] = [
    ("/initContainers", "volumes"),
    ("/volume", "volumes"),
    ("/readinessProbe", "healthcheck"),
    ("/env", "environment"),
    ("/ports", "ports"),
    ("/resources", "memory limit"),
    ("/securityContext", "user"),
    ("/workingDir", "working_dir"),
    ("/terminationGracePeriodSeconds", "stop_grace_period"),
    ("/replicas", "replicas"),
    ("compose-build", "build"),
    ("/image", "image"),
    ("/args", "command"),
    ("/command", "entrypoint"),
];

/// One edit of one object, in words.
#[derive(Default)]
pub(super) struct ObjectEdit {
    /// The name of the object, such as `Pod default/a`.
    pub(super) subject: String,
    /// The text that follows the subject, such as `: replicas: 1 → 2`.
    pub(super) text: String,
    /// The kind of the object and where it is written. Overlays may give it other names.
    pub(super) origin: Option<(String, Place)>,
    /// The place of the edited field, in each version that has the field.
    pub(super) places: [Option<Place>; 2],
}

impl ObjectEdit {
    /// Whether both are the same edit, perhaps as two overlays show it.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        let has_same_origin = self.origin.is_some() && self.origin == other.origin;
        self.text == other.text && (self.subject == other.subject || has_same_origin)
    }
}

/// The sort key of an edit. `false` sorts first, so edits of labels and annotations come last, and
/// otherwise those of Redis workloads come first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct EditRank {
    is_of_metadata: bool,
    is_outside_redis: bool,
}

/// Describes each difference between the objects, in the order of [`EditRank`]. `redis_workloads`
/// names the workloads that run Redis.
pub(super) fn edits(
    old: ManifestSet,
    new: ManifestSet,
    redis_workloads: &BTreeSet<String>,
    redactor: &Redactor,
) -> Vec<ObjectEdit> {
    let are_generated = !new.platform().has_written_objects;
    let edits_of_compose_keys = compose_only_edits(&old, &new);

    let sets = [old, new].map(without_name_hashes);
    let indexes = sets.each_ref().map(ObjectIndex::new);
    let keys = differing_keys(&indexes);
    let hides_checksums = keys.iter().any(|key| is_config_map_or_secret(&key.kind));

    let mut ranked = Vec::new();
    for key in &keys {
        let objects = indexes.each_ref().map(|index| index.get(key));
        let Some(object) = objects[Side::Change].or(objects[Side::Base]) else { continue };
        let Some(subject) = subject_of(object, are_generated) else { continue };

        for field in fields_edited_by_author(objects, hides_checksums) {
            let rank = EditRank {
                is_of_metadata: field.pointers[Side::Change].contains("/metadata/"),
                is_outside_redis: !redis_workloads.contains(&key.to_string()),
            };
            for text in describe(object, &field, are_generated, redactor) {
                let places = Side::BOTH.map(|side| place_of_field(&field, objects[side], side));
                let origin = Some((key.kind.clone(), object.place.clone()));
                ranked.push((rank, ObjectEdit { subject: subject.clone(), text, origin, places }));
            }
        }
    }

    ranked.sort_by_key(|(rank, _)| *rank);
    ranked.into_iter().map(|(_, edit)| edit).chain(edits_of_compose_keys).collect()
}

/// Returns the keys of the objects that are added, removed or edited.
fn differing_keys([old, new]: &[ObjectIndex<'_>; 2]) -> BTreeSet<ObjectKey> {
    let keys = old.manifests.objects.iter().chain(&new.manifests.objects).map(Object::key);
    keys.filter(|key| old.get(key).map(|old| &old.json) != new.get(key).map(|new| &new.json))
        .collect()
}

/// Returns where a field is written in one version, or `None` if that version lacks it.
fn place_of_field(field: &FieldEdit<'_>, object: Option<&Object>, side: Side) -> Option<Place> {
    match (object, field.values[side]) {
        (Some(object), Some(_)) => Some(object.place_of(&field.pointers[side])),
        _ => None,
    }
}

/// Returns the edits of those keys of Compose services that have no field in a Kubernetes object.
fn compose_only_edits(old: &ManifestSet, new: &ManifestSet) -> Vec<ObjectEdit> {
    let mut edits = Vec::new();
    for service in new.objects.iter().filter(|object| object.is_of_compose()) {
        let Some(before) = old.get(&service.key()).and_then(Object::compose_lifecycle) else {
            continue;
        };
        let Some(after) = service.compose_lifecycle() else { continue };

        let keys = [
            ("restart", before.restart != after.restart),
            ("depends_on", before.depends_on != after.depends_on),
            ("ipv4_address", before.wiring.address != after.wiring.address),
            ("extra_hosts", before.wiring.hosts != after.wiring.hosts),
        ];
        for (key, _) in keys.into_iter().filter(|(_, differs)| *differs) {
            edits.push(ObjectEdit {
                subject: service.report_name(),
                text: format!(": {key} is edited"),
                ..ObjectEdit::default()
            });
        }
    }
    edits
}

fn is_config_map_or_secret(kind: &str) -> bool {
    matches!(kind, "ConfigMap" | "Secret")
}

/// Gives generated ConfigMaps and Secrets, and the references to them, the names that their authors
/// wrote: `config-7g2m5h8k4t` becomes `config`. Otherwise an edit of the content would show as one
/// removed and one added object.
fn without_name_hashes(mut set: ManifestSet) -> ManifestSet {
    let mut taken_keys: BTreeSet<ObjectKey> = set.objects.iter().map(Object::key).collect();
    let mut written_names = BTreeMap::new();
    for object in set.objects.iter().filter(|object| is_config_map_or_secret(object.kind())) {
        let Some((stem, suffix)) = object.name().rsplit_once('-') else { continue };
        let is_hash = suffix.len() == HASH_LENGTH
            && suffix.chars().all(|letter| HASH_LETTERS.contains(letter));
        if !is_hash {
            continue;
        }

        // The hash stays if another object has the short name already.
        let is_stem_free = taken_keys.insert(ObjectKey { name: stem.to_owned(), ..object.key() });
        if is_stem_free {
            written_names.insert(object.name().to_owned(), stem.to_owned());
        }
    }

    // Replace those names in every string of every object.
    let mut pending: Vec<&mut Value> =
        set.objects.iter_mut().map(|object| &mut object.json).collect();
    while let Some(value) = pending.pop() {
        match value {
            Value::String(name) if written_names.contains_key(name) => {
                *name = written_names[name].clone();
            }
            Value::Array(items) => pending.extend(items),
            Value::Object(fields) => pending.extend(fields.values_mut()),
            _ => {}
        }
    }
    set
}

/// Returns the name under which the summary shows an object. Returns `None` for an object that was
/// generated for a Compose project and has no counterpart in the Compose file.
fn subject_of(object: &Object, are_generated: bool) -> Option<String> {
    if !are_generated || object.is_of_compose() {
        return Some(object.report_name());
    }
    match object.kind() {
        "PersistentVolumeClaim" => Some(format!("volume {}", object.written_name())),
        "ConfigMap" | "Secret" => Some("a mounted file".into()),
        _ => None,
    }
}

/// Returns the differences that an author made. An object that only one version has is returned as
/// one field with an empty path.
///
/// Charts put a checksum of a ConfigMap or Secret into an annotation, so an edit of that object
/// changes the annotation too. `hides_checksums` leaves such a changed value out.
fn fields_edited_by_author(
    objects: [Option<&Object>; 2],
    hides_checksums: bool,
) -> Vec<FieldEdit<'_>> {
    let mut fields = match objects {
        [Some(old), Some(new)] => FieldEdit::differing(&old.json, &new.json),
        // A Namespace may be declared in a folder that is rendered in only one version. So it is
        // not reported as added or removed.
        [Some(only), None] | [None, Some(only)] if only.kind() == "Namespace" => Vec::new(),
        _ => vec![FieldEdit {
            values: objects.map(|object| Some(&object?.json)),
            ..FieldEdit::default()
        }],
    };

    // This volume is generated for a Compose service that keeps its data in the container itself.
    // No author wrote it.
    fields
        .retain(|field| !field.values.into_iter().flatten().any(|value| value == CONTAINER_LAYER));
    // This annotation holds the path of a bind-mounted file. A file that only moved is unchanged.
    fields.retain(|field| field.name != BOUND_PATH_ANNOTATION);
    if hides_checksums {
        fields.retain(|field| {
            let is_in_both_versions = !field.values.contains(&None);
            let is_changed_checksum =
                is_in_both_versions && field.path.contains("annotations.checksum");
            !is_changed_checksum
        });
    }
    fields
}

/// Returns the texts that follow the subject for one differing field. An edited file may give
/// several.
fn describe(
    object: &Object,
    field: &FieldEdit<'_>,
    are_generated: bool,
    redactor: &Redactor,
) -> Vec<String> {
    let verb = match field.values {
        [None, _] => "is added",
        [_, None] => "is removed",
        _ => "differs",
    };
    let is_whole_object = field.path.is_empty();
    if is_whole_object {
        return vec![format!(" {verb}")];
    }

    let pointer = &field.pointers[Side::Change];
    let name = match compose_field(object, pointer) {
        // Of a Compose service, only these fields are shown with their values.
        Some(name @ ("image" | "command" | "entrypoint")) => name.to_owned(),
        Some(name) => return vec![format!(": {name} changed")],
        // The path of a generated field is not in the Compose file, so it is not shown. An entry
        // under `/data/` is the content of a mounted file, and is described below.
        None if are_generated && !pointer.starts_with("/data/") => {
            return vec![" is changed".into()];
        }
        None => redactor.text(short_path(&field.path)),
    };

    let edits = describe_values(object, field, redactor);
    if edits.is_empty() {
        return vec![format!(": {name} {verb}")];
    }
    edits.iter().map(|edit| format!(": {name}: {edit}")).collect()
}

/// Returns the field of a Compose service that a pointer into its object comes from.
fn compose_field(object: &Object, pointer: &str) -> Option<&'static str> {
    if !object.is_of_compose() {
        return None;
    }
    COMPOSE_FIELDS.iter().find(|(part, _)| pointer.contains(*part)).map(|(_, name)| *name)
}

/// Shows the old and the new value as `old → new`. Empty if they cannot or must not be shown.
fn describe_values(object: &Object, field: &FieldEdit<'_>, redactor: &Redactor) -> Vec<String> {
    if let Some([old, new]) = field.replaced_block() {
        return vec![format!("{old} → {new}")];
    }

    let [Some(old), Some(new)] = field.values.map(|value| as_text(value?)) else {
        return Vec::new();
    };
    if may_be_secret(object, field) {
        return Vec::new();
    }
    text::edits(&redactor.redact_source(&old), &redactor.redact_source(&new))
}

/// Strips the prefix that most fields share off a path.
fn short_path(path: &str) -> &str {
    let prefixes =
        ["spec.jobTemplate.spec.template.spec.", "spec.template.spec.", "spec.", "data."];
    prefixes.iter().find_map(|prefix| path.strip_prefix(prefix)).unwrap_or(path)
}

fn may_be_secret(object: &Object, field: &FieldEdit<'_>) -> bool {
    let pointer = &field.pointers[Side::Change];
    let is_opaque = pointer.contains("/annotations") || pointer.starts_with("/binaryData");
    if object.kind().contains("Secret") || is_opaque || resembles_secret_name(field.name) {
        return true;
    }

    // Any environment variable may hold a secret, whatever its name is. An entry of a ConfigMap
    // with a name like `REDIS_URL` counts as a variable. Only values like `yes` or `64mb` are safe.
    let is_upper_case_entry =
        pointer.starts_with("/data/") && !field.name.contains(char::is_lowercase);
    let is_variable = pointer.contains("/env") || is_upper_case_entry;
    let mut values = field.values.into_iter().flatten().filter_map(as_text);
    is_variable && !values.all(|value| is_switch(&value) || is_amount(&value))
}

/// Whether the text is a short number with an optional unit, such as `3`, `200h` or `64mb`.
fn is_amount(text: &str) -> bool {
    let number = text.trim_end_matches(char::is_alphabetic);
    let unit_length = text.len() - number.len();
    number.len() <= MAX_AMOUNT_DIGITS
        && number.parse::<u32>().is_ok()
        && unit_length <= MAX_UNIT_LENGTH
}

/// Formats a scalar, or a list of scalars. Returns `None` if the value is or contains a mapping.
fn as_text(value: &Value) -> Option<String> {
    match value {
        Value::String(text) if !text.is_empty() => Some(text.clone()),
        Value::Array(items) => {
            let words: Option<Vec<String>> = items.iter().map(as_text).collect();
            Some(words?.join(" "))
        }
        Value::Object(_) => None,
        // An empty string gets here too, and is shown with its quotes.
        scalar => Some(scalar.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: \
                       [{name: a, image: 'redis:7',
        args: [--appendonly, 'yes', --requirepass, first-Word7], env: [{name: A, value: plain}, \
                       {name: TTL, value: 24h},
        {name: DB_PASS, value: '4711'}]}], volumes: [{name: a, emptyDir: {}}]}}";

    fn differences(old: &ManifestSet, new: &ManifestSet, redactor: &Redactor) -> Vec<String> {
        edits(old.clone(), new.clone(), &BTreeSet::new(), redactor)
            .into_iter()
            .map(|edit| edit.subject + &edit.text)
            .collect()
    }

    #[rstest::rstest]
    #[case("24h", "200h", "containers[a].env[TTL].value: 24h → 200h")]
    #[case("4711", "4712", "containers[a].env[DB_PASS].value differs")]
    #[case("env: [", "env: [{name: B, value: b}, ", "containers[a].env[B] is added")]
    #[case("emptyDir: {}", "hostPath: {path: /a}", "volumes[a]: emptyDir → hostPath")]
    #[case("'yes'", "'no'", "containers[a].args: --appendonly yes → no")]
    #[case("'yes'", "'yes', --save, ''", "containers[a].args: nothing → --save \"\"")]
    #[case("first-Word7", "other-Word8", "containers[a].args differs")]
    #[case("plain", "other", "containers[a].env[A].value differs")]
    #[case(", emptyDir: {}", "", "volumes[a].emptyDir is removed")]
    fn a_difference_is_one_line_without_secrets(
        #[case] from: &str,
        #[case] to: &str,
        #[case] line: &str,
    ) {
        let [old, new] = [POD, &POD.replace(from, to)]
            .map(|text| ManifestSet::parse(text, "a.yaml").expect("a set"));
        let redactor = Redactor::default();
        old.register_secrets(&redactor);
        new.register_secrets(&redactor);
        assert_eq!(differences(&old, &new, &redactor), [format!("Pod default/a: {line}")]);
    }

    #[rstest::rstest]
    #[case("volumes: ['kept:/data']", "service kv: volumes changed")]
    #[case("healthcheck: {test: [CMD, redis-cli, ping]}", "service kv: healthcheck changed")]
    #[case("stop_grace_period: 20s", "service kv: stop_grace_period changed")]
    #[case("entrypoint: [redis-server]", "service kv: entrypoint is added")]
    #[tokio::test]
    async fn a_compose_change_names_the_field_of_the_service(
        #[case] field: &str,
        #[case] line: &str,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let (file, mut sets) = (folder.path().join("compose.yaml"), Vec::new());
        for more in ["", field] {
            std::fs::write(
                &file,
                format!("volumes:\n  kept:\nservices:\n  kv:\n    image: redis:7\n    {more}\n"),
            )
            .expect("written");
            sets.push(ManifestSet::load(&file).await.expect("a set"));
        }
        let [old, new] = sets.as_slice() else { unreachable!() };
        let lines = differences(old, new, &Redactor::default());
        assert!(
            lines.iter().any(|found| found == line) && !lines.concat().contains(['[', '/']),
            "{lines:?}"
        );
    }

    #[tokio::test]
    async fn a_bound_file_that_moves_is_not_changed() {
        let folder = tempfile::tempdir().expect("a folder");
        let (file, mut sets) = (folder.path().join("compose.yaml"), Vec::new());
        for place in ["old", "new"] {
            std::fs::create_dir(folder.path().join(place)).expect("created");
            std::fs::write(folder.path().join(place).join("redis.conf"), "appendonly yes\n")
                .expect("written");
            let service = format!(
                "{{image: 'redis:7', command: /etc/redis.conf, volumes: \
                 ['./{place}/redis.conf:/etc/redis.conf']}}"
            );
            std::fs::write(&file, format!("services:\n  kv: {service}\n")).expect("written");
            sets.push(ManifestSet::load(&file).await.expect("a set"));
        }
        let [old, new] = sets.as_slice() else { unreachable!() };
        let lines = differences(old, new, &Redactor::default());
        assert!(lines.is_empty(), "{lines:?}");
    }
}
