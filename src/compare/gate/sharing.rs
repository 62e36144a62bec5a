//! Finds the deployments that are equal in all that an event can depend on, so that they can share
//! a run.

use super::{
    digest::digest,
    set::Set,
    state::{State, without_tag},
    tried::Tried,
    uses::Uses,
};
use crate::{
    config_file::Config,
    manifest::{ManifestSet, Object, Roles, Workload, applications::Applications, pointer},
    verdicts::change::Changes,
};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use std::collections::{BTreeMap, BTreeSet};

/// Stands for the namespace of a deployment that never refers to it.
const ANY_NAMESPACE: &str = "any-namespace";

/// An overlay that adds nothing for Redis is tested, reported and accepted as the kustomization
/// below it.
pub(super) fn without_copies(mut sets: Vec<Set>, changes: &mut Changes) -> Vec<Set> {
    let mut is_copy = Vec::new();
    for set in &sets {
        let original = sets
            .iter()
            .filter(|other| is_copy_of(set, other))
            .min_by_key(|other| other.sources.len());
        if let Some(original) = original {
            changes.share_run(&original.name, &set.name);
        }
        is_copy.push(original.is_some());
    }

    let mut is_copy = is_copy.into_iter();
    sets.retain(|_| is_copy.next() == Some(false));
    sets
}

fn is_copy_of(set: &Set, other: &Set) -> bool {
    let is_equal = other.contents() == set.contents()
        && set.losses.iter().all(|loss| other.losses.contains(loss));
    if !is_equal || set.rules.is_some() || !set.differs() {
        return false;
    }
    (1..set.sources.len()).contains(&other.sources.len()) && other.sources.is_subset(&set.sources)
}

/// For each set, the index of an earlier one whose events give the same results.
pub(super) fn leaders(sets: &[&Set], configs: &[Config; 2]) -> Vec<Option<usize>> {
    let mut first_with = BTreeMap::new();
    let mut leaders = Vec::new();
    for (index, set) in sets.iter().enumerate() {
        let first = key(set, configs).map(|key| *first_with.entry(key).or_insert(index));
        leaders.push(first.filter(|first| *first != index));
    }
    leaders
}

/// Whether a finding of one names the objects and lines of the other too.
pub(super) fn have_same_lines(one: &Set, other: &Set) -> bool {
    one.states
        .iter()
        .flatten()
        .zip(other.states.iter().flatten())
        .all(|(one, other)| one.places == other.places)
}

/// The results of the `leader` under the names of the `follower`.
pub(super) fn copy_results(tried: &Tried, leader: &Set, follower: &Set) -> Tried {
    let mut tried = tried.clone();
    for (results, side) in tried.results.iter_mut().zip([0, 1, 1]) {
        let (Some(from), Some(to)) = (&leader.states[side], &follower.states[side]) else {
            continue;
        };
        let names: BTreeMap<&String, &String> = from.redis.iter().zip(&to.redis).collect();
        for scenario in &mut results.scenarios {
            scenario.system.clone_from(&to.name);
            let Some(survival) = scenario.survival.as_deref_mut() else { continue };
            for name in survival
                .details
                .findings
                .iter_mut()
                .map(|finding| &mut finding.subject)
                .chain([&mut survival.redis])
            {
                if let Some(own) = names.get(name) {
                    name.clone_from(own);
                }
            }
        }
    }
    tried
}

/// All that the events of a set depend on; `None` if the objects do not show it.
fn key(set: &Set, configs: &[Config; 2]) -> Option<String> {
    let (None, [Some(old), Some(new)]) = (&set.rules, &set.states) else { return None };
    let is_opaque = |state: &State| {
        let subject = &state.rendered.subject;
        subject.needs_operator()
            || subject.runs_applications()
            || state.needed.objects.iter().any(Object::is_of_compose)
    };
    if is_opaque(old) || is_opaque(new) {
        return None;
    }

    // A login of the config file may be for one namespace.
    let has_logins = configs.iter().any(|config| !config.clients.is_empty());
    let namespace = if has_logins { None } else { unmentioned_namespace([old, new]) };
    let versions =
        [(old, new), (new, old)].map(|(own, other)| key_of_version(own, other, namespace, configs));
    Some(digest((versions, Uses::of(set, configs).caches.len())))
}

fn key_of_version(
    state: &State,
    other: &State,
    namespace: Option<&str>,
    configs: &[Config; 2],
) -> String {
    let unchanged: BTreeSet<String> = other.running.objects.iter().map(Object::hash).collect();
    let normalise = |set: &ManifestSet| {
        let is_idle = |object: &Object| {
            state.applications.only_uses_redis(&object.key()) && unchanged.contains(&object.hash())
        };
        let objects = set
            .objects
            .iter()
            .map(|object| normalised(object, namespace, is_idle(object)))
            .collect();
        ManifestSet { objects, remarks: Vec::new() }
    };
    let objects = normalise(&state.running).hashes();
    let upgraded = state.upgraded.as_ref().map(ManifestSet::hashes);
    let clients = Applications::of_set(&normalise(&state.rendered.set)).fingerprint();
    let faults: Vec<bool> = state
        .applications
        .connections
        .iter()
        .map(|connection| connection.fault.is_some())
        .collect();

    // Findings point into the file of a workload, and are milder for development.
    let mut servers = Vec::new();
    for redis in Roles::of(&state.needed).redis {
        let key = &redis.server.id.workload;
        let origin = state.needed.get(key).map(|object| (&object.place.file, object.development()));
        servers
            .push((format!("{origin:?}"), configs.each_ref().map(|config| config.stated_use(key))));
    }
    digest((objects, upgraded, clients, faults, servers))
}

/// An `is_idle` client neither runs nor restarts, so its size and the tag of its image decide
/// nothing.
fn normalised(object: &Object, namespace: Option<&str>, is_idle: bool) -> Object {
    let mut json = object.json.clone();
    let field = if object.kind() == "Namespace" { "/metadata/name" } else { "/metadata/namespace" };
    if namespace.is_some() && object.str_at(field) == namespace {
        pointer::set(&mut json, field, ANY_NAMESPACE.into());
    }

    if let Some(client) =
        Workload::of(object).filter(|client| is_idle && client.replicas() != Some(0))
    {
        pointer::remove(&mut json, "/spec/replicas");
        for container in client.containers() {
            let image = without_tag(container.json["image"].as_str().unwrap_or_default());
            pointer::set(&mut json, &format!("{}/image", container.pointer), image.into());
        }
    }
    Object::made(json, object.place.clone())
}

/// The one namespace of both versions, if no address, selector or script can depend on its name.
fn unmentioned_namespace(states: [&State; 2]) -> Option<&str> {
    let objects = || states.into_iter().flat_map(|state| &state.running.objects);
    let namespaces: BTreeSet<&str> =
        objects().filter_map(|object| object.str_at("/metadata/namespace")).collect();
    let [namespace] = Vec::from_iter(namespaces)[..] else { return None };
    let is_mentioned =
        objects().any(|object| mentions(&normalised(object, Some(namespace), false), namespace));
    if is_mentioned { None } else { Some(namespace) }
}

fn mentions(object: &Object, word: &str) -> bool {
    let entries = ["data", "binaryData"]
        .into_iter()
        .filter_map(|field| object.json[field].as_object())
        .flat_map(serde_json::Map::values);
    let mut decoded =
        entries.filter_map(|entry| STANDARD.decode(entry.as_str()?.replace(['\n', '\r'], "")).ok());
    object.json.to_string().contains(word)
        || decoded.any(|bytes| String::from_utf8_lossy(&bytes).contains(word))
}
