//! Pairs the sets that a change removes with those that it adds, because a moved set still has its
//! data.

use super::{set::Set, side::Side};
use crate::manifest::inventory::Kind;
use std::path::Path;

/// How alike a removed and an added set are: by folder name, by content, by the names of their
/// Redis. Higher is better.
fn likeness(gone: &Set, new: &Set, base: &Path) -> Option<[bool; 3]> {
    // Files that stay where they were, and that nothing applies any more, have not moved.
    let is_left_behind = || gone.applies_others && new.is_unpaired && base.join(&new.name).exists();
    if !gone.exists(0) || gone.exists(1) || new.exists(0) || !new.exists(1) || is_left_behind() {
        return None;
    }
    let same_name = Path::new(&gone.name).file_name() == Path::new(&new.name).file_name();
    Some([same_name, content(gone, 0) == content(new, 1), subjects(gone, 0) == subjects(new, 1)])
        .filter(|signs| signs.contains(&true))
}

fn content(set: &Set, side: usize) -> Vec<&String> {
    set.contents()[side]
        .into_iter()
        .chain(set.gaps[side].iter().map(|gap| &gap.fingerprint))
        .collect()
}

fn subjects(set: &Set, side: usize) -> Vec<&String> {
    set.states[side]
        .iter()
        .flat_map(|state| &state.redis)
        .chain(set.gaps[side].iter().map(|gap| &gap.subject))
        .collect()
}

/// Merges each pair, the most alike first. If a guess between equally alike pairs could change the
/// result, `undecided` says so.
pub(super) fn paired(mut sets: Vec<Set>, base: &Path, undecided: &mut Vec<String>) -> Vec<Set> {
    let indices = || 0..sets.len();
    let mut pairs: Vec<_> = indices()
        .flat_map(|gone| indices().map(move |new| (gone, new)))
        .filter_map(|(gone, new)| Some((likeness(&sets[gone], &sets[new], base)?, gone, new)))
        .collect();
    pairs.sort_by_key(|(signs, ..)| std::cmp::Reverse(*signs));
    while let Some(&(best, gone, new)) = pairs.first() {
        let content = |set: usize, side: usize| content(&sets[set], side);
        let is_rival = |&&(signs, from, to): &&([bool; 3], usize, usize)| {
            signs == best
                && (from == gone || to == new)
                && (content(from, 0), content(to, 1)) != (content(gone, 0), content(new, 1))
        };
        if let Some((_, from, to)) = pairs.iter().find(is_rival) {
            let [gone, new, from, to] = [gone, new, *from, *to].map(|set| &sets[set].name);
            undecided.push(format!(
                "cannot decide whether {gone} became {new} or {from} became {to}; move each in a \
                 separate change"
            ));
        }
        (sets[new].states[0], sets[new].names[0]) =
            (sets[gone].states[0].take(), sets[gone].names[0].take());
        sets[new].gaps[0] = std::mem::take(&mut sets[gone].gaps[0]);
        pairs.retain(|(_, from, to)| *from != gone && *to != new);
    }
    sets.retain(|set| set.exists(0) || set.exists(1));
    sets
}

/// Each new kustomization, with each old one that it builds on and that nothing built on before.
pub(super) fn first_overlays([before, after]: &[Side<'_>; 2]) -> Vec<(String, String)> {
    let builds_on = |side: &Side<'_>, top: &str, base: &str| {
        top != base
            && side
                .inputs
                .get(base)
                .is_some_and(|base| base.files.is_subset(&side.inputs[top].files))
    };
    let [old, new] = [before, after].map(|side| {
        let all = side
            .survey
            .candidates
            .iter()
            .filter(|(_, one)| one.kind == Kind::Kustomization && one.stands_alone());
        all.map(|(name, _)| name.as_str()).collect::<Vec<_>>()
    });
    let mut all = Vec::new();
    for overlay in new.into_iter().filter(|name| !before.inputs.contains_key(*name)) {
        for &base in &old {
            if builds_on(after, overlay, base)
                && !old.iter().any(|other| builds_on(before, other, base))
            {
                all.push((overlay.to_owned(), base.to_owned()));
            }
        }
    }
    all
}

/// A first overlay with a Redis of the same namespace and name is applied over the data of its
/// base.
pub(super) fn pair_overlays(sets: &mut [Set], sides: &[Side<'_>; 2]) {
    for (overlay, base) in first_overlays(sides) {
        let found = [overlay, base]
            .map(|name| sets.iter().position(|set| set.name == name.trim_start_matches("./")));
        let [Some(overlay), Some(base)] = found else { continue };
        let ([None, Some(new)], Some(old)) = (&sets[overlay].states, &sets[base].states[0]) else {
            continue;
        };
        if !old.redis.is_disjoint(&new.redis) {
            let old = old.clone();
            sets[overlay].put(0, Some(old));
        }
    }
}
