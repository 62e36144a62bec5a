//! Compares what both versions provide: the data of each Redis, the objects that pods refer to, the
//! ways to Redis, and a change's effect.

mod data;
mod effect;
mod peers;
mod references;
mod view;
mod ways;

use super::{
    diff::{Diff, objects_in},
    loss::Loss,
    set::Set,
    side::Side,
    uses::Uses,
};
use crate::manifest::{ManifestSet, Object, ObjectKey, inventory::is_example};
use std::{collections::BTreeSet, path::Path};
use view::{Pair, View};

/// Gives each set what the change takes away from it.
pub(super) fn compare(sets: &mut [Set], sides: &mut [Side<'_>; 2], diff: &Diff) {
    let configs = sides.each_ref().map(|side| side.config.clone());
    let mut added = ManifestSet::default();
    for file in diff.edited.iter().filter(|file| !is_example(Path::new(""), file)) {
        let known: BTreeSet<ObjectKey> =
            objects_in(sides[0].version, file).iter().map(Object::key).collect();
        added.objects.extend(
            objects_in(sides[1].version, file)
                .into_iter()
                .filter(|object| !known.contains(&object.key())),
        );
    }
    for set in sets.iter_mut().filter(|set| set.rules.is_none()) {
        let [Some(old), Some(new)] = &set.states else { continue };
        let (old, new) = (View::of(&mut sides[0], old), View::of(&mut sides[1], new));
        let pair = Pair::of(old, new, Uses::of(set, &configs).caches, &added);
        let mut losses: Vec<Loss> = Vec::new();
        for loss in [
            data::losses(&pair),
            references::losses(&pair),
            ways::losses(&pair),
            effect::losses(&pair),
        ]
        .concat()
        {
            if losses.iter().all(|known| known.finding.text != loss.finding.text) {
                losses.push(loss);
            }
        }
        let deletions = data::deletions(&pair);
        set.losses = losses;
        data::record_deletions(set, deletions);
    }
}
