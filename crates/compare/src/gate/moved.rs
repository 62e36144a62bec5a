//! Pairs the sets that a change removes with those that it adds.
//!
//! A deployment whose files only moved still has its data, so it must be tested as an upgrade and
//! not as a removal and a new installation.

use super::{set::ComparedSet, side::ComparedSide, version::Side};
use redis_conformance_manifest::inventory::CandidateKind;
use std::{cmp::Reverse, path::Path};

/// How alike a removed and an added set are. An earlier field outweighs the later ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct MoveLikeness {
    same_folder_name: bool,
    same_content: bool,
    same_redis_names: bool,
}

/// A removed set that may have become an added one. Both are indices into the list of sets.
#[derive(Clone, Copy)]
struct PossibleMove {
    from: usize,
    to: usize,
    likeness: MoveLikeness,
}

impl PossibleMove {
    fn shares_a_set_with(self, other: Self) -> bool {
        self.from == other.from || self.to == other.to
    }

    /// Whether the `other` move makes this one a guess: it is just as likely, it involves one of
    /// the same sets, and choosing it would compare different content.
    ///
    /// For example, `a/redis` is removed, and `b/redis` and `c/redis` are added with different
    /// settings. Either may be its successor.
    fn is_rivalled_by(self, other: Self, sets: &[ComparedSet]) -> bool {
        if self.likeness != other.likeness || !self.shares_a_set_with(other) {
            return false;
        }
        fingerprints(&sets[self.from], Side::Base) != fingerprints(&sets[other.from], Side::Base)
            || fingerprints(&sets[self.to], Side::Change)
                != fingerprints(&sets[other.to], Side::Change)
    }
}

/// Merges each removed set into the added set that it became, the most alike first.
///
/// If a guess between equally alike pairs could change the result, `undecided` gets a message.
pub(super) fn merge_moved_sets(
    mut sets: Vec<ComparedSet>,
    base_folder: &Path,
    undecided: &mut Vec<String>,
) -> Vec<ComparedSet> {
    let mut moves = possible_moves(&sets, base_folder);
    while let Some(&best) = moves.first() {
        if let Some(rival) = moves.iter().find(|other| best.is_rivalled_by(**other, &sets)) {
            undecided.push(format!(
                "cannot decide whether {} became {} or {} became {}; move each in a separate \
                 change",
                sets[best.from].name,
                sets[best.to].name,
                sets[rival.from].name,
                sets[rival.to].name
            ));
        }

        // The added set takes over the base's half of the removed one. That leaves the removed set
        // empty, and it is dropped below.
        sets[best.to].states[Side::Base] = sets[best.from].states[Side::Base].take();
        sets[best.to].gaps[Side::Base] = std::mem::take(&mut sets[best.from].gaps[Side::Base]);
        moves.retain(|other| !best.shares_a_set_with(*other));
    }

    sets.retain(|set| set.may_have_redis(Side::Base) || set.may_have_redis(Side::Change));
    sets
}

/// Returns every pair of a removed and an added set that are alike, the most alike first.
fn possible_moves(sets: &[ComparedSet], base_folder: &Path) -> Vec<PossibleMove> {
    let mut moves = Vec::new();
    for (from, removed) in sets.iter().enumerate() {
        for (to, added) in sets.iter().enumerate() {
            if let Some(likeness) = likeness_of(removed, added, base_folder) {
                moves.push(PossibleMove { from, to, likeness });
            }
        }
    }
    moves.sort_by_key(|possible| Reverse(possible.likeness));
    moves
}

/// Returns `None` if `removed` cannot have become `added`, or if they have nothing in common.
fn likeness_of(
    removed: &ComparedSet,
    added: &ComparedSet,
    base_folder: &Path,
) -> Option<MoveLikeness> {
    let is_removed = removed.may_have_redis(Side::Base) && !removed.may_have_redis(Side::Change);
    let is_added = !added.may_have_redis(Side::Base) && added.may_have_redis(Side::Change);
    if !is_removed || !is_added {
        return None;
    }

    // Suppose that the change deletes a kustomization, and keeps the folder that it applied. That
    // folder now appears as a deployment of its own, but nothing has moved: the base had it too,
    // and nothing applies it any more.
    if removed.applies_other_files
        && added.is_named_in_one_version
        && base_folder.join(&added.name).exists()
    {
        return None;
    }

    let same_folder_name =
        Path::new(&removed.name).file_name() == Path::new(&added.name).file_name();
    let same_content = fingerprints(removed, Side::Base) == fingerprints(added, Side::Change);
    let same_redis_names = redis_names(removed, Side::Base) == redis_names(added, Side::Change);
    if same_folder_name || same_content || same_redis_names {
        Some(MoveLikeness { same_folder_name, same_content, same_redis_names })
    } else {
        None
    }
}

/// Returns the digests of a set's content in one version, including the parts that cannot run.
fn fingerprints(set: &ComparedSet, side: Side) -> Vec<&String> {
    let from_gaps = set.gaps[side].iter().map(|gap| &gap.fingerprint);
    set.content_digests()[side].into_iter().chain(from_gaps).collect()
}

/// Returns the Redis workloads of a set in one version, and the names of the parts that cannot run.
fn redis_names(set: &ComparedSet, side: Side) -> Vec<&String> {
    let from_gaps = set.gaps[side].iter().map(|gap| &gap.subject);
    set.states[side].iter().flat_map(|state| &state.redis_workloads).chain(from_gaps).collect()
}

/// A kustomization that the change adds, and that builds on an existing one which had no overlay
/// before. For example, the change adds `overlays/prod` to a repository that had only `redis`.
pub(super) struct FirstOverlay {
    /// The name of the new kustomization.
    overlay: String,
    /// The name of the existing kustomization. This is a base in the sense of kustomize, and not
    /// the version before the change.
    pub(super) base: String,
}

/// Finds the kustomizations that get their first overlay in this change.
pub(super) fn first_overlays([before, after]: &[ComparedSide<'_>; 2]) -> Vec<FirstOverlay> {
    let old_kustomizations = kustomizations(before);
    let mut overlays = Vec::new();
    for overlay in kustomizations(after) {
        let existed_before = before.inputs.contains_key(overlay);
        if existed_before {
            continue;
        }

        for &underlying in &old_kustomizations {
            let had_overlay =
                || old_kustomizations.iter().any(|other| builds_on(before, other, underlying));
            if builds_on(after, overlay, underlying) && !had_overlay() {
                overlays.push(FirstOverlay {
                    overlay: overlay.to_owned(),
                    base: underlying.to_owned(),
                });
            }
        }
    }
    overlays
}

/// Returns the names of the kustomizations that are deployments by themselves.
fn kustomizations<'s>(side: &'s ComparedSide<'_>) -> Vec<&'s str> {
    side.survey
        .candidates
        .iter()
        .filter(|(_, candidate)| {
            candidate.kind == CandidateKind::Kustomization && candidate.stands_alone()
        })
        .map(|(name, _)| name.as_str())
        .collect()
}

/// Whether the kustomization `overlay` reads all files of the kustomization `underlying`.
fn builds_on(side: &ComparedSide<'_>, overlay: &str, underlying: &str) -> bool {
    let Some(underlying_inputs) = side.inputs.get(underlying) else { return false };
    overlay != underlying && underlying_inputs.files.is_subset(&side.inputs[overlay].files)
}

/// Treats each first overlay as an upgrade of the kustomization that it builds on, if both have a
/// Redis of the same namespace and name. Such an overlay is applied over the data of that
/// kustomization.
pub(super) fn pair_overlays(sets: &mut [ComparedSet], sides: &[ComparedSide<'_>; 2]) {
    for first_overlay in first_overlays(sides) {
        let Some(overlay_index) = position_of(sets, &first_overlay.overlay) else { continue };
        let Some(underlying_index) = position_of(sets, &first_overlay.base) else { continue };
        // The overlay must have a Redis only after the change.
        let [None, Some(overlay_state)] = &sets[overlay_index].states else { continue };
        let Some(underlying_state) = &sets[underlying_index].states[Side::Base] else { continue };

        let shares_a_redis =
            !underlying_state.redis_workloads.is_disjoint(&overlay_state.redis_workloads);
        if shares_a_redis {
            let underlying_state = underlying_state.clone();
            sets[overlay_index].states[Side::Base] = Some(underlying_state);
        }
    }
}

fn position_of(sets: &[ComparedSet], name: &str) -> Option<usize> {
    sets.iter().position(|set| set.name == name.trim_start_matches("./"))
}
