//! Pairs the sets that a change removes with those that it adds, because a moved set still has its data.

use super::set::Set;
use std::path::Path;

/// How alike a removed and an added set are: by folder name, by content, by the names of their Redis. Higher is better.
fn likeness(gone: &Set, new: &Set) -> Option<[bool; 3]> {
    let ([Some(before), None], [None, Some(after)]) = (&gone.states, &new.states) else { return None };
    let same_name = Path::new(&gone.name).file_name() == Path::new(&new.name).file_name();
    Some([same_name, before.content == after.content, before.redis == after.redis]).filter(|signs| signs.contains(&true))
}

/// Merges each pair, the most alike first. If a guess between equally alike pairs could change the result, `undecided` says so.
pub(super) fn paired(mut sets: Vec<Set>, undecided: &mut Vec<String>) -> Vec<Set> {
    let indices = || 0..sets.len();
    let mut pairs: Vec<_> = indices()
        .flat_map(|gone| indices().map(move |new| (gone, new)))
        .filter_map(|(gone, new)| Some((likeness(&sets[gone], &sets[new])?, gone, new)))
        .collect();
    pairs.sort_by_key(|(signs, ..)| std::cmp::Reverse(*signs));
    while let Some(&(best, gone, new)) = pairs.first() {
        let content = |set: usize, side: usize| sets[set].states[side].as_ref().map(|state| &state.content);
        let is_rival = |&&(signs, from, to): &&([bool; 3], usize, usize)| {
            signs == best && (from == gone || to == new) && (content(from, 0), content(to, 1)) != (content(gone, 0), content(new, 1))
        };
        if let Some((_, from, to)) = pairs.iter().find(is_rival) {
            let [gone, new, from, to] = [gone, new, *from, *to].map(|set| &sets[set].name);
            undecided.push(format!("cannot decide whether {gone} became {new} or {from} became {to}; move each in a separate change"));
        }
        (sets[new].states[0], sets[new].names[0]) = (sets[gone].states[0].take(), sets[gone].names[0].take());
        pairs.retain(|(_, from, to)| *from != gone && *to != new);
    }
    sets.retain(|set| set.states.iter().any(Option::is_some));
    sets
}
