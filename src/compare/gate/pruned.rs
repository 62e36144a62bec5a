//! Data that Flux or Argo CD deletes or leaves behind although the objects of its Redis stay equal.

use super::{
    diff::{Diff, objects_in},
    set::Set,
    side::Side,
    state::{State, claims},
};
use crate::manifest::{Object, ObjectKey, Owned};
use std::collections::{BTreeMap, BTreeSet};

/// Each Redis workload that keeps its claims in the manifests and loses them in the cluster, with the reason.
pub(super) fn of(set: &Set, head: &Side<'_>, diff: &Diff) -> Vec<(ObjectKey, String)> {
    let [Some(before), Some(after)] = &set.states else { return Vec::new() };
    let mut all = Vec::new();
    for redis in before.needed.objects.iter().map(Object::key).filter(|key| after.redis.contains(&key.to_string())) {
        let mut kept = claims(&before.needed, &redis);
        kept.retain(|claim| after.claims.contains(claim));
        if kept.is_empty() {
            continue;
        }
        let holds_data = |key: &ObjectKey| match key.kind.as_str() {
            "Namespace" => key.name == redis.namespace,
            _ if !key.namespace.is_empty() && key.namespace != redis.namespace => false,
            "PersistentVolumeClaim" => kept.contains(&format!("claim {}/{}", redis.namespace, key.name)),
            _ => key.name == redis.name,
        };
        let [old, new] = [before, after].map(|state| state.owned.iter().filter(|one| holds_data(&one.key)).collect::<Vec<_>>());
        if let Some(one) = old.iter().find(|one| one.is_pruned && !is_declared(one, after)) {
            all.push((redis.clone(), format!("{} is renamed or removed", one.release)));
        }
        if let Some(release) = on_another_cluster(&old, &new) {
            all.push((redis.clone(), format!("{release} moves to another cluster")));
        }
        // A folder with only a namespace is not rendered.
        let is_namespace = |object: &Object| object.kind() == "Namespace" && object.name() == redis.namespace;
        let is_own =
            |object: &Object| is_namespace(object) && !object.is_protected_from_pruning(None) && set.sources.contains(&*object.place.file);
        if diff.objects.iter().any(is_own) && !before.needed.objects.iter().chain(&after.needed.objects).any(is_namespace) {
            let inputs = head.inputs.iter().filter(|(name, _)| name.trim_start_matches("./") == set.name);
            let mut files = diff.edited.iter().chain(inputs.flat_map(|(_, inputs)| &inputs.files));
            if !files.any(|file| objects_in(head.version, file).iter().any(is_namespace)) {
                all.push((redis.clone(), format!("Namespace {} is removed", redis.namespace)));
            }
        }
    }
    all
}

/// Takes a namespace out of the comparison if its folder still has it, and is only no longer rendered. The head must be entered.
pub(super) fn ignore_skipped_namespaces(set: &mut Set, head: &Side<'_>, name: &str) {
    let [Some(before), Some(after)] = &mut set.states else { return };
    let Some((_, releases)) = head.releases().find(|(own, _)| *own == name) else { return };
    let is_skipped = |old: &Object| {
        let files = releases.skipped_files().filter_map(|file| head.version.in_repository(&file));
        files.flat_map(|file| objects_in(head.version, &file)).any(|new| new.kind() == old.kind() && new.name() == old.name())
    };
    before.needed.objects.retain(|old| old.kind() != "Namespace" || after.needed.get(&old.key()).is_some() || !is_skipped(old));
}

/// Whether its release is declared in this version. A declaration without a namespace may be in any.
fn is_declared(one: &Owned, state: &State) -> bool {
    let may_be_in = |namespace: &str| namespace.is_empty() || one.namespace.is_empty() || namespace == one.namespace;
    state.releases.iter().any(|(release, namespace)| *release == one.release && may_be_in(namespace))
}

/// The release that leaves its cluster while it, or one in its place, arrives on another.
fn on_another_cluster(old: &[&Owned], new: &[&Owned]) -> Option<String> {
    let [old, new] = [old, new].map(|all| all.iter().map(|one| (&one.cluster, &one.release)).collect::<BTreeSet<_>>());
    let [left, reached] = [&old - &new, &new - &old].map(|all| all.into_iter().collect::<BTreeMap<_, _>>());
    let arrives = reached.keys().any(|cluster| !left.contains_key(cluster));
    left.into_iter().find(|(cluster, _)| arrives && !reached.contains_key(cluster)).map(|(_, release)| release.clone())
}
