//! Repairs a copy of the manifests in memory, so that a run can go on after a fault that keeps them
//! from starting.
//!
//! [`LineShift`] maps the lines of a repaired copy back to those of the user's files.

use super::{concerned_redis, guard, repair_edits_of_rule};
use redis_conformance_manifest::{
    ManifestSet, Place, Roles, applications::ApplicationAnalysis, with_field_addresses,
};
use redis_conformance_verdicts::finding::Finding;

/// Returns a copy of the set with the repair of this finding. `None` if the rule knows no repair,
/// the guard rejects it, or it changes nothing.
pub fn apply_repair_to_copy(set: &ManifestSet, finding: &Finding) -> Option<ManifestSet> {
    let roles = Roles::of(set);
    let applications = ApplicationAnalysis::from_set(set);
    let redis = concerned_redis(&roles, finding).next()?;
    let stated_use = None;
    let hides_findings = false;
    let usage = applications.usage(redis, stated_use, hides_findings);

    // To edit objects in memory, their locations must name fields instead of lines of files.
    let before = with_field_addresses(set);
    let repair_edits = repair_edits_of_rule(&before, &usage, finding)?;
    let mut after = before.edited(&repair_edits)?;
    guard::judge(&before, &after, &finding.subject).ok()?;

    // Later findings must point at the user's files, so the original locations are put back.
    // The other facts about an object have kept theirs.
    for (object, original) in after.objects.iter_mut().zip(&set.objects) {
        object.place.clone_from(&original.place);
        object.places.clone_from(&original.places);
    }
    (after.hashes() != set.hashes()).then_some(after)
}

/// Lines that a repair has added to a config file or script. They move the lines below them.
#[derive(Debug)]
pub struct LineShift {
    /// The last line before the added ones.
    last_unchanged: Place,
    added_lines: u64,
    /// The last line of the repaired text.
    last_line: u64,
}

impl LineShift {
    /// Returns a shift for each text that has more lines in `after` than in `before`.
    pub fn between(before: &ManifestSet, after: &ManifestSet) -> Vec<Self> {
        let mut shifts = Vec::new();
        for (old, new) in before.objects.iter().zip(&after.objects) {
            if old.json == new.json {
                continue;
            }
            for (pointer, field_place) in &old.places {
                if let Some(old_text) = old.text_at(pointer)
                    && let Some(new_text) = new.text_at(pointer)
                {
                    shifts.extend(Self::in_text(&old_text, &new_text, field_place));
                }
            }
        }
        shifts
    }

    /// Compares two versions of a text that starts below `field_place`. `None` if it has not grown.
    fn in_text(old: &str, new: &str, field_place: &Place) -> Option<Self> {
        let old_count = old.lines().count() as u64;
        let new_count = new.lines().count() as u64;
        if new_count <= old_count {
            return None;
        }

        let unchanged_count =
            old.lines().zip(new.lines()).take_while(|(old, new)| old == new).count() as u64;
        Some(Self {
            last_unchanged: Place {
                line: field_place.line + unchanged_count,
                ..field_place.clone()
            },
            added_lines: new_count - old_count,
            last_line: field_place.line + new_count,
        })
    }

    /// Returns the location as it was before the repair. An added line maps to the line below it.
    pub fn undo(&self, place: Place) -> Place {
        let first_changed = self.last_unchanged.line + 1;
        // A line within a script or a config file has the column 0, and a YAML field does not.
        let is_moved = place.file == self.last_unchanged.file
            && place.column == 0
            && (first_changed..=self.last_line).contains(&place.line);
        if is_moved {
            Place { line: place.line.saturating_sub(self.added_lines).max(first_changed), ..place }
        } else {
            place
        }
    }
}
