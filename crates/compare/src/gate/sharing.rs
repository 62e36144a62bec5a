//! Finds the deployments for which `gate` needs only one run, because they are equal in everything
//! that an event can depend on. `equal_sides.rs` applies the same comparison to two versions.
//!
//! There are two ways to share a run:
//!
//! * An overlay that changes nothing for Redis is a copy, and is moved to its original.
//! * Among sets that differ only in details such as their namespace, one runs: the leader. The
//!   others are its followers, and get its results under their own names.

use super::{
    digest::digest,
    results::SetResults,
    set::ComparedSet,
    state::{DeploymentState, strip_image_tags},
    uses::JudgedUses,
    version::Side,
};
use redis_conformance_base::text;
use redis_conformance_manifest::{
    ManifestSet, Object, Roles, Workload, applications::ApplicationAnalysis, json, pointer,
};
use redis_conformance_plan::config_file::Config;
use redis_conformance_target::{IgnoredField, without_ignored_fields};
use redis_conformance_verdicts::{ScenarioResult, change::Changes, survival::Event};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

/// Stands for the namespace of a deployment that never refers to it.
const ANY_NAMESPACE: &str = "any-namespace";

/// Moves the overlays that add nothing for Redis to the kustomization that they build on. Each is
/// tested, reported and accepted as that one.
pub(super) fn without_copies(sets: Vec<ComparedSet>, changes: &mut Changes) -> Vec<ComparedSet> {
    let originals: Vec<Option<usize>> = sets.iter().map(|set| original_of(set, &sets)).collect();

    let mut sets: BTreeMap<usize, ComparedSet> = sets.into_iter().enumerate().collect();
    for (index, original) in originals.into_iter().enumerate() {
        if let Some(original) = original
            && let Some(copy) = sets.remove(&index)
        {
            let original = sets.get_mut(&original).expect("the smallest original is no copy");
            changes.share_run(&original.name, &copy.name);
            original.copies.push(copy);
        }
    }
    sets.into_values().collect()
}

/// Returns the index of the smallest set that `set` is a copy of.
fn original_of(set: &ComparedSet, sets: &[ComparedSet]) -> Option<usize> {
    (0..sets.len())
        .filter(|index| is_copy_of(set, &sets[*index]))
        .min_by_key(|index| sets[*index].sources.len())
}

/// Whether `set` has the same content as `other`, and is made from all files of `other` plus some
/// of its own.
fn is_copy_of(set: &ComparedSet, other: &ComparedSet) -> bool {
    let has_same_content = other.content_digests() == set.content_digests()
        && set.losses.iter().all(|loss| other.losses.contains(loss));
    let compares_guarantees = set.rules.is_some();
    if !has_same_content || compares_guarantees || !set.needs_run_or_has_losses() {
        return false;
    }

    let has_fewer_sources = !other.sources.is_empty() && other.sources.len() < set.sources.len();
    has_fewer_sources && other.sources.is_subset(&set.sources)
}

/// Returns for each set the index of an earlier set whose events give the same results, if any.
pub(super) fn leaders(
    sets: &[&ComparedSet],
    configs: &[Config; 2],
    ignored: &[IgnoredField],
) -> Vec<Option<usize>> {
    let mut first_with_key = BTreeMap::new();
    let mut leaders = Vec::new();
    for (index, set) in sets.iter().enumerate() {
        let first_index = sharing_key(set, configs, ignored)
            .map(|key| *first_with_key.entry(key).or_insert(index));
        leaders.push(first_index.filter(|first_index| *first_index != index));
    }
    leaders
}

/// Whether a finding for one set would name the objects and lines of the other too. The cache
/// digest tells that, because it covers the content with its line numbers.
pub(super) fn have_same_lines(first: &ComparedSet, second: &ComparedSet) -> bool {
    let mut pairs = first.states.iter().flatten().zip(second.states.iter().flatten());
    pairs.all(|(first, second)| first.cache_digest == second.cache_digest)
}

/// Returns the results of the `leader` under the names of the `follower`.
pub(super) fn copy_results(
    set_results: &SetResults,
    leader: &ComparedSet,
    follower: &ComparedSet,
) -> SetResults {
    let mut copy = set_results.clone();
    let runs = [
        (&mut copy.base, Side::Base),
        (&mut copy.change, Side::Change),
        // The upgrade uses the names after the change.
        (&mut copy.upgrade, Side::Change),
    ];
    for (results, side) in runs {
        let Some(leader_state) = &leader.states[side] else { continue };
        let Some(follower_state) = &follower.states[side] else { continue };

        let new_names: BTreeMap<&String, &String> =
            leader_state.redis_workloads.iter().zip(&follower_state.redis_workloads).collect();
        for scenario in &mut results.scenarios {
            scenario.system.clone_from(&follower_state.name);
            rename_workloads(scenario, &new_names);
        }
    }
    copy
}

fn rename_workloads(scenario: &mut ScenarioResult, new_names: &BTreeMap<&String, &String>) {
    let Some(survival) = scenario.survival.as_deref_mut() else { return };
    let subjects = survival.details.findings.iter_mut().map(|finding| &mut finding.subject);
    for name in subjects.chain([&mut survival.redis]) {
        if let Some(new_name) = new_names.get(name) {
            name.clone_from(new_name);
        }
    }
}

/// Returns a digest of everything that the events of a set depend on, or `None` if the set cannot
/// share a run.
fn sharing_key(
    set: &ComparedSet,
    configs: &[Config; 2],
    ignored: &[IgnoredField],
) -> Option<String> {
    let [Some(old), Some(new)] = &set.states else { return None };
    let compares_guarantees = set.rules.is_some();
    if compares_guarantees || depends_on_more_than_objects(old) || depends_on_more_than_objects(new)
    {
        return None;
    }

    // Sets in different namespaces get the same key if the name of the namespace does not matter.
    // It may matter if the config file has logins under `clients`, which can apply to only one.
    let has_logins = configs.iter().any(|config| !config.clients.is_empty());
    let ignored_namespace = if has_logins { None } else { unmentioned_namespace([old, new]) };
    let version_keys = [
        key_of_version(old, new, ignored_namespace, ignored, configs),
        key_of_version(new, old, ignored_namespace, ignored, configs),
    ];
    let cache_count = JudgedUses::for_set(set, configs).caches.len();
    let required_events: Vec<&str> =
        set.required_optional_events().into_iter().map(Event::name).collect();
    // Even an ignored field restarts the pods at an upgrade, and `check` may object to it.
    let new_hashes = new.objects_before_upgrade.hashes();
    let mut edited = BTreeSet::new();
    for object in &old.objects_before_upgrade.objects {
        if new_hashes.get(&object.key().to_string()) != Some(&object.hash()) {
            edited.insert((object.kind(), object.name()));
        }
    }
    let predicted: Vec<&String> = set.predictions.iter().map(|finding| &finding.id).collect();
    // The limits decide how much of the base runs.
    let workloads = old.redis_workloads.iter().chain(&new.redis_workloads);
    let limits = Vec::from_iter(workloads.map(|redis| set.limits_for(redis)));
    Some(digest((version_keys, cache_count, required_events, edited, predicted, limits)))
}

pub(super) fn depends_on_more_than_objects(state: &DeploymentState) -> bool {
    let subject = &state.rendered.subject;
    subject.needs_operator()
        || subject.runs_applications()
        || state.needed_objects.objects.iter().any(Object::is_of_compose)
}

/// Returns the part of the sharing key for one version. `other` is the other version. The name of
/// the `ignored_namespace`, if there is one, does not enter the key.
fn key_of_version(
    state: &DeploymentState,
    other: &DeploymentState,
    ignored_namespace: Option<&str>,
    ignored_fields: &[IgnoredField],
    configs: &[Config; 2],
) -> String {
    let other_hashes: BTreeSet<String> =
        other.objects_before_upgrade.objects.iter().map(Object::hash).collect();
    // The running objects are those that Redis needs, and its clients.
    let running =
        normalised_set(&state.objects_before_upgrade, state, &other_hashes, ignored_namespace);
    let all_objects =
        normalised_set(&state.rendered.manifests, state, &other_hashes, ignored_namespace);

    let running_hashes = without_ignored_fields(&running, ignored_fields).hashes();
    let upgraded_hashes = state.objects_after_upgrade.as_ref().map(ManifestSet::hashes);
    let client_fingerprint = ApplicationAnalysis::from_set(&all_objects).fingerprint();
    let connections = &state.applications.connections;
    let connection_has_fault: Vec<bool> =
        connections.iter().map(|connection| connection.fault.is_some()).collect();

    // Three facts about each Redis shape its findings: the file that they point into, whether it is
    // meant for development, and the use that the config file states for it.
    let mut servers = Vec::new();
    for redis in Roles::of(&state.needed_objects).redis {
        let key = &redis.server.id.workload;
        let origin = state
            .needed_objects
            .get(key)
            .map(|object| (&object.place.file, object.compose().and_then(|it| it.development)));
        let stated_uses = configs.each_ref().map(|config| config.stated_use(key));
        servers.push((origin, stated_uses));
    }
    digest((running_hashes, upgraded_hashes, client_fingerprint, connection_has_fault, servers))
}

/// Returns the objects without the details that no event depends on. `other_hashes` are those of
/// the objects of the other version.
fn normalised_set(
    set: &ManifestSet,
    state: &DeploymentState,
    other_hashes: &BTreeSet<String>,
    ignored_namespace: Option<&str>,
) -> ManifestSet {
    let mut objects = Vec::new();
    for object in &set.objects {
        let mut json = without_namespace(object, ignored_namespace);
        // A client that is equal in both versions neither runs nor restarts in an event. So two
        // overlays can share a run although one has 2 replicas of it and the other 5, or another
        // image tag. Only a client that is scaled to zero stays distinct.
        let is_idle_client = state.applications.is_pure_client(&object.key())
            && other_hashes.contains(&object.hash());
        if is_idle_client
            && let Some(client) = Workload::of(object)
            && client.replicas() != Some(0)
        {
            pointer::remove(&mut json, "/spec/replicas");
            strip_image_tags(&mut json, client);
        }
        objects.push(Object::made(json, object.place.clone()));
    }
    ManifestSet::of(objects)
}

/// Returns the JSON of an object with [`ANY_NAMESPACE`] in place of this namespace. With `None`,
/// the JSON is unchanged.
fn without_namespace(object: &Object, namespace: Option<&str>) -> Value {
    let mut json = object.json.clone();
    let field = if object.kind() == "Namespace" { "/metadata/name" } else { "/metadata/namespace" };
    if namespace.is_some() && object.str_at(field) == namespace {
        pointer::set(&mut json, field, ANY_NAMESPACE.into());
    }
    json
}

/// Returns the only namespace of both versions, if the objects are in it but never mention it
/// otherwise. An address such as `redis.shop.svc`, a selector or a script could depend on its name.
fn unmentioned_namespace(states: [&DeploymentState; 2]) -> Option<&str> {
    let objects: Vec<&Object> =
        states.into_iter().flat_map(|state| &state.objects_before_upgrade.objects).collect();
    let namespaces: BTreeSet<&str> =
        objects.iter().copied().filter_map(|object| object.str_at("/metadata/namespace")).collect();
    let [namespace] = Vec::from_iter(namespaces)[..] else { return None };

    for object in objects {
        let anonymised =
            Object::made(without_namespace(object, Some(namespace)), object.place.clone());
        if mentions(&anonymised, namespace) {
            return None;
        }
    }
    Some(namespace)
}

/// Whether the word is anywhere in the object, including its Base64 entries.
fn mentions(object: &Object, word: &str) -> bool {
    let entries = ["data", "binaryData"]
        .into_iter()
        .filter_map(|field| object.json[field].as_object())
        .flat_map(serde_json::Map::values);
    let mut decoded = entries.filter_map(json::bytes);
    object.json.to_string().contains(word)
        || decoded.any(|bytes| text::searchable(&bytes).contains(word))
}
