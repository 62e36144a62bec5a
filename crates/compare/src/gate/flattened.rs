//! Recognises kustomizations that a change flattens: they go, and a simpler folder has the
//! same Redis.
//!
//! An overlay is a kustomization that builds on another one. An overlay that goes while its
//! siblings stay is not flattened: it may be the only deployment of its cluster.

use super::{set::ComparedSet, side::ComparedSide, version::Side};
use redis_conformance_manifest::{
    inventory::CandidateKind, is_kustomization_file, kustomization_in,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// Drops each flattened set. If its successor has no version in the base, it gets that of the set.
pub(super) fn merge(sets: &mut Vec<ComparedSet>, sides: &[ComparedSide<'_>; 2]) {
    let base = &sides[Side::Base];
    for index in 0..sets.len() {
        let removed = &sets[index];
        if !is_removed_kustomization(removed, sides) || !stands_alone(removed, base) {
            continue;
        }
        let Some(successor) = sets.iter().position(|set| is_successor(set, removed, sides)) else {
            continue;
        };

        let old_state = sets[index].states[Side::Base].take();
        let inherited = &mut sets[successor].states[Side::Base];
        *inherited = inherited.take().or(old_state);
    }

    // A kustomization that only overlays applied may go if each Redis keeps its objects.
    let is_removed_part =
        |set: &ComparedSet| is_removed_kustomization(set, sides) && !stands_alone(set, base);
    let mut others = sets.iter().filter(|set| set.rules.is_none() && !is_removed_part(set));
    let keeps_each_redis = !others.any(|set| is_removed(set) || set.alters_redis());
    let included = files_of_standalone_kustomizations(base);
    sets.retain(|set| {
        let is_flattened =
            keeps_each_redis && is_removed_part(set) && set.sources.is_subset(&included);
        !is_flattened && (set.may_have_redis(Side::Base) || set.may_have_redis(Side::Change))
    });
}

fn is_removed(set: &ComparedSet) -> bool {
    set.may_have_redis(Side::Base) && !set.may_have_redis(Side::Change)
}

/// Whether the set is a kustomization that the change deletes. One with releases does not count:
/// their tool would uninstall them.
fn is_removed_kustomization(set: &ComparedSet, [base, change]: &[ComparedSide<'_>; 2]) -> bool {
    let Some(state) = &set.states[Side::Base] else { return false };
    let releases = state.rendered.subject.releases();
    let has_releases = releases.is_some_and(|releases| !releases.declared.is_empty());
    let is_kustomization = base.survey.candidates.iter().any(|(name, candidate)| {
        is_name_of(name, set) && candidate.kind == CandidateKind::Kustomization
    });

    let is_deleted = is_removed(set)
        && kustomization_in(Path::new(&set.name), change.version.working_folder_as_root())
            .is_none();
    is_deleted && is_kustomization && !has_releases && set.gaps[Side::Base].is_empty()
}

/// Whether `set` is no overlay, and takes over the Redis of `removed`. It is either a folder that
/// `removed` applied, or a new one in place of an overlay.
fn is_successor(set: &ComparedSet, removed: &ComparedSet, sides: &[ComparedSide<'_>; 2]) -> bool {
    let [base, change] = sides;
    let (Some(old), Some(new)) = (&removed.states[Side::Base], &set.states[Side::Change]) else {
        return false;
    };
    // If the objects differ, the two are compared. That works for one version of the base.
    let can_be_compared = old.redis_workloads == new.redis_workloads
        && set.states[Side::Base].as_ref().is_none_or(|it| it.objects_digest == old.objects_digest);
    if old.objects_digest != new.objects_digest && !can_be_compared {
        return false;
    }

    let was_applied = files_of(set, change).is_some_and(|files| files.is_subset(&removed.sources));
    let replaces_overlay = set.is_named_in_one_version && is_overlay(removed, base);
    (was_applied || replaces_overlay) && stands_alone(set, change) && !is_overlay(set, change)
}

fn is_overlay(set: &ComparedSet, side: &ComparedSide<'_>) -> bool {
    let files = files_of(set, side).into_iter().flatten();
    files.filter(|file| is_kustomization_file(file)).count() > 1
}

fn stands_alone(set: &ComparedSet, side: &ComparedSide<'_>) -> bool {
    let mut candidates = side.survey.candidates.iter();
    candidates.any(|(name, candidate)| is_name_of(name, set) && candidate.stands_alone())
}

fn files_of<'s>(set: &ComparedSet, side: &'s ComparedSide<'_>) -> Option<&'s BTreeSet<PathBuf>> {
    side.inputs.iter().find(|(name, _)| is_name_of(name, set)).map(|(_, inputs)| &inputs.files)
}

fn files_of_standalone_kustomizations(side: &ComparedSide<'_>) -> BTreeSet<PathBuf> {
    let mut files = BTreeSet::new();
    for (name, candidate) in &side.survey.candidates {
        if candidate.kind == CandidateKind::Kustomization && candidate.stands_alone() {
            files.extend(side.inputs[name].files.iter().cloned());
        }
    }
    files
}

fn is_name_of(candidate_name: &str, set: &ComparedSet) -> bool {
    candidate_name.trim_start_matches("./") == set.name
}
