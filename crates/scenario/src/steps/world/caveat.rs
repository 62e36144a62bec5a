//! Lets a check report that it has proven less than its text says.
//!
//! Such a caveat does not fail the scenario. The report shows it on the line of the guarantee.

use super::World;
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};

/// Adds a caveat to the scenario. For a step that is only a recommendation, adds a note instead.
///
/// `label` is a few words that the report shows beside the guarantee's check mark, such as
/// `until they expire`. `reason` is a sentence without a full stop.
pub(in crate::steps) fn add(
    world: &mut World,
    label: impl Into<String>,
    reason: impl Into<String>,
) {
    if world.recommendations.is_beyond_the_guarantee() {
        world.stage.note(reason.into());
    } else {
        // A caveat is stored as an assumption. `Helps` means that a pass counts, and that the
        // report names the assumption.
        world.stage.assumptions.add(Assumption::new(
            AssumptionKind::Caveat,
            VerdictEffect::Helps,
            label,
            reason,
        ));
    }
}
