//! A repaired copy of manifests in memory, with which a run goes on after a fault that keeps them
//! from starting.

use super::{concerned, edits, guard};
use crate::{
    manifest::{ManifestSet, Place, Roles, addressed, applications::Applications},
    verdicts::finding::Finding,
};

/// The set with the repair of this finding. `None` if its rule knows none, or the guard drops it.
pub(crate) fn repaired(set: &ManifestSet, finding: &Finding) -> Option<ManifestSet> {
    let roles = Roles::of(set);
    let usage = Applications::of_set(set).usage(concerned(&roles, finding).next()?, None, false);
    let before = addressed(set);
    let mut after = before.edited(&edits(&before, &usage, finding)?)?;
    guard::judge(&before, &after, &finding.subject).ok()?;
    for (object, original) in after.objects.iter_mut().zip(&set.objects) {
        object.place.clone_from(&original.place);
        object.places.clone_from(&original.places);
    }
    (after.hashes() != set.hashes()).then_some(after)
}

/// Lines that a repair has added to a config file or script.
#[derive(Debug)]
pub(crate) struct Shift {
    /// The last line before them.
    after: Place,
    added: u64,
    /// The last line of the text with them.
    end: u64,
}

impl Shift {
    pub(crate) fn between(before: &ManifestSet, after: &ManifestSet) -> Vec<Self> {
        let mut shifts = Vec::new();
        for (old, new) in
            before.objects.iter().zip(&after.objects).filter(|(old, new)| old.json != new.json)
        {
            for (pointer, above) in &old.places {
                let Some((old, new)) = old.text_at(pointer).zip(new.text_at(pointer)) else {
                    continue;
                };
                let same =
                    old.lines().zip(new.lines()).take_while(|(old, new)| old == new).count() as u64;
                let (old, new) = (old.lines().count() as u64, new.lines().count() as u64);
                if new > old {
                    shifts.push(Self {
                        after: Place { line: above.line + same, ..above.clone() },
                        added: new - old,
                        end: above.line + new,
                    });
                }
            }
        }
        shifts
    }

    /// The place as it was before. An added line becomes the one that it stands above.
    pub(crate) fn undo(&self, place: Place) -> Place {
        // Only a line within a text has no column.
        let is_moved = place.file == self.after.file
            && place.column == 0
            && (self.after.line + 1..=self.end).contains(&place.line);
        if is_moved {
            Place { line: place.line.saturating_sub(self.added).max(self.after.line + 1), ..place }
        } else {
            place
        }
    }
}
