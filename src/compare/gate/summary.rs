//! Says in a few lines what a change alters in the objects that Redis needs.

use super::{set::Set, side::Side, state::State};
use crate::{
    base::redact::Redactor,
    manifest::{Difference, Index, ManifestSet, Object, compose::CONTAINER_LAYER, pointer},
};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Lines for one deployment.
const MOST: usize = 6;
/// Characters of a value.
const LONGEST: usize = 60;
/// A part of a pointer, and the field of a Compose service that it comes from. The first match counts.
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

/// The lines that reports begin with.
pub(super) fn of(sides: &[Side<'_>; 2], sets: &[Set]) -> Vec<String> {
    let (redactor, sets) =
        (Redactor::default(), sets.iter().filter(|set| set.rules.is_none() && set.has_other_content()).collect::<Vec<_>>());
    for side in sides.iter().filter(|_| !sets.is_empty()) {
        side.releases().for_each(|(_, releases)| releases.teach_secrets(&redactor));
        let mut given = side.listing.charts.as_ref().clone();
        for state in sets.iter().flat_map(|set| &set.states[side.version.side]) {
            state.running.teach_secrets_under(&redactor, side.version.root());
            state.rendered.subject.teach_secrets(&redactor);
            given.values.extend(state.values.clone());
        }
        given.teach_secrets(&redactor, side.version.root());
    }
    let mut first_with = BTreeMap::new();
    let of_set = |set: &&Set| {
        let switches = set.states[1].iter().flat_map(|state| &state.switches);
        let (name, own) = (switches.fold(set.name.clone(), |name, switch| format!("{name} --set={switch}")), lines(set, &redactor));
        let first: &String = first_with.entry(own.clone()).or_insert_with(|| name.clone());
        let own = if *first == name { own } else { vec![format!("the same as in {first}")] };
        own.iter().map(|line| format!("{name}: {line}").replace('\n', " ")).collect::<Vec<_>>()
    };
    sets.iter().flat_map(of_set).collect()
}

fn lines(set: &Set, redactor: &Redactor) -> Vec<String> {
    let servers = |state: &State, what: &str| {
        let objects = state.needed.objects.iter().filter(|object| state.redis.contains(&object.key().to_string()));
        objects.map(|object| format!("{} is {what}", object.subject())).collect()
    };
    let mut lines: Vec<String> = match &set.states {
        [Some(old), Some(new)] => {
            differences(&compared(old, new), &compared(new, old), &|object| new.redis.contains(&object.key().to_string()), redactor)
        }
        [Some(old), None] => servers(old, if set.gaps[1].is_empty() { "removed" } else { "no longer rendered; see what was not tested" }),
        [None, new] => new.iter().flat_map(|new| servers(new, "added")).collect(),
    };
    lines.dedup();
    if lines.is_empty() {
        lines.push("the same objects, with other clients, upgrade steps, guarantees or settings of the config file".into());
    } else if lines.len() > MOST {
        let rest = lines.split_off(MOST - 1);
        lines.push(format!("and {} more differences", rest.len()));
    }
    lines
}

/// What Redis needs in this version, and what else this version has of that which it needs in the other.
fn compared(own: &State, other: &State) -> ManifestSet {
    let (mut set, all) = (own.needed.clone(), Index::of(&own.rendered.set));
    let only_other = other.needed.objects.iter().map(Object::key).filter(|key| own.needed.get(key).is_none());
    set.objects.extend(only_other.filter_map(|key| all.get(&key).cloned()));
    set
}

/// `None` for an object that stands for nothing in a Compose file.
fn subject(object: &Object, is_of_compose: bool) -> Option<String> {
    match object.kind() {
        _ if !is_of_compose || object.is_of_compose() => Some(object.subject()),
        "PersistentVolumeClaim" => Some(format!("volume {}", object.written_name())),
        "ConfigMap" | "Secret" => Some("a mounted file".into()),
        _ => None,
    }
}

/// Those of Redis itself come first, labels and annotations last.
fn differences(old: &ManifestSet, new: &ManifestSet, is_redis: &dyn Fn(&Object) -> bool, redactor: &Redactor) -> Vec<String> {
    let is_of_compose = new.objects.iter().any(Object::is_of_compose);
    let line = |Difference { key, pointer: at, .. }: Difference| {
        let objects = [old, new].map(|set| set.get(&key));
        let object = objects[1].or(objects[0])?;
        let rank = (at.contains("/metadata/"), !is_redis(object));
        let [Some(before), Some(after)] = objects else {
            return Some((
                rank,
                format!("{} is {}", subject(object, is_of_compose)?, if objects[0].is_some() { "removed" } else { "added" }),
            ));
        };
        let of_compose = COMPOSE_FIELDS.iter().find(|(part, _)| object.is_of_compose() && at.contains(*part)).map(|(_, field)| *field);
        if is_of_compose && !matches!(of_compose, Some("image" | "command" | "entrypoint")) && !at.starts_with("/data/") {
            let what = of_compose.map_or_else(|| " is changed".to_owned(), |field| format!(": {field} changed"));
            return Some(((of_compose.is_none(), rank.1), subject(object, true)? + &what));
        }
        // One word of a command line says little.
        let at = pointer::parent(&at).filter(|list| after.at(list).is_some_and(Value::is_array)).unwrap_or(&at);
        let field = pointer::dotted(&if after.at(at).is_some() { after } else { before }.json, at);
        let field = field.trim_start_matches("spec.template.spec.").trim_start_matches("spec.");
        let field = if is_of_compose { of_compose.unwrap_or(field.trim_start_matches("data.")) } else { field };
        // Any variable may hold a secret.
        let is_shown = !key.kind.contains("Secret") && !at.contains("/env") && !at.contains("/annotations");
        let values = [before, after].map(|object| object.at(at));
        let what = match values.map(|value| value.and_then(words).filter(|_| is_shown).map(|text| redactor.source(&text))) {
            [Some(old), Some(new)] if old != new => format!(": {}", differing_words(&old, &new)),
            _ if values[0].is_none() => " is added".into(),
            _ if values[1].is_none() => " is removed".into(),
            _ => " differs".into(),
        };
        Some((rank, format!("{}: {field}{what}", subject(object, is_of_compose)?)))
    };
    // The folder of a namespace is not always rendered, and the volume that an image declares is in no file.
    let is_written = |one: &Difference| {
        let is_of_image = [&one.before, &one.after].into_iter().flatten().any(|value| value == CONTAINER_LAYER);
        !(is_of_image || one.key.kind == "Namespace" && one.pointer.is_empty())
    };
    let mut lines: Vec<_> = old.differences(new).into_iter().filter(is_written).filter_map(line).collect();
    lines.sort_by_key(|(rank, _)| *rank);
    let mut seen = BTreeSet::new();
    lines.into_iter().map(|(_, line)| line).filter(|line| seen.insert(line.clone())).collect()
}

/// A scalar, or a list of them.
fn words(value: &Value) -> Option<String> {
    match value {
        Value::String(text) if !text.is_empty() => Some(text.clone()),
        Value::Array(items) => Some(items.iter().map(words).collect::<Option<Vec<_>>>()?.join(" ")),
        Value::Object(_) => None,
        scalar => Some(scalar.to_string()),
    }
}

/// `--appendonly yes → --appendonly no`: the words that differ, and the one before them.
fn differing_words(old: &str, new: &str) -> String {
    let [old, new] = [old, new].map(|text| text.split_whitespace().collect::<Vec<_>>());
    let start = old.iter().zip(&new).take_while(|(old, new)| old == new).count();
    let end = old[start..].iter().rev().zip(new[start..].iter().rev()).take_while(|(old, new)| old == new).count();
    let is_replaced = old.len().min(new.len()) > start + end;
    let shown = |words: Vec<&str>| match words[start.saturating_sub(is_replaced.into())..words.len() - end].join(" ") {
        text if text.is_empty() => "nothing".to_owned(),
        text if text.chars().count() > LONGEST => text.chars().take(LONGEST).chain(['…']).collect(),
        text => text,
    };
    [old, new].map(shown).join(" → ")
}

#[cfg(test)]
mod tests {
    use super::*;

    const POD: &str = "{apiVersion: v1, kind: Pod, metadata: {name: a}, spec: {containers: [{name: a, image: 'redis:7',
        args: [--appendonly, 'yes', --requirepass, first-Word7], env: [{name: A, value: plain}]}], volumes: [{name: a, emptyDir: {}}]}}";

    #[rstest::rstest]
    #[case("'yes'", "'no'", "containers[0].args: --appendonly yes → --appendonly no")]
    #[case("'yes'", "'yes', --save, ''", "containers[0].args: nothing → --save \"\"")]
    #[case("first-Word7", "other-Word8", "containers[0].args differs")]
    #[case("plain", "other", "containers[0].env[0].value differs")]
    #[case(", emptyDir: {}", "", "volumes[0].emptyDir is removed")]
    fn a_difference_is_one_line_without_secrets(#[case] from: &str, #[case] to: &str, #[case] line: &str) {
        let [old, new] = [POD, &POD.replace(from, to)].map(|text| ManifestSet::parse(text, "a.yaml").expect("a set"));
        let redactor = Redactor::default();
        old.teach_secrets(&redactor);
        new.teach_secrets(&redactor);
        assert_eq!(differences(&old, &new, &|_| true, &redactor), [format!("Pod default/a: {line}")]);
    }

    #[rstest::rstest]
    #[case("volumes: ['kept:/data']", "service kv: volumes changed")]
    #[case("healthcheck: {test: [CMD, redis-cli, ping]}", "service kv: healthcheck changed")]
    #[case("stop_grace_period: 20s", "service kv: stop_grace_period changed")]
    #[case("entrypoint: [redis-server]", "service kv: entrypoint is added")]
    #[tokio::test]
    async fn a_compose_change_names_the_field_of_the_service(#[case] field: &str, #[case] line: &str) {
        let folder = tempfile::tempdir().expect("a folder");
        let (file, mut sets) = (folder.path().join("compose.yaml"), Vec::new());
        for more in ["", field] {
            std::fs::write(&file, format!("volumes:\n  kept:\nservices:\n  kv:\n    image: redis:7\n    {more}\n")).expect("written");
            sets.push(ManifestSet::load(&file).await.expect("a set"));
        }
        let lines = differences(&sets[0], &sets[1], &|_| true, &Redactor::default());
        assert!(lines.iter().any(|found| found == line) && !lines.concat().contains(['[', '/']), "{lines:?}");
    }
}
