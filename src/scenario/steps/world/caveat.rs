//! Lets a check report that it has proven less than its text says. The caveat appears on the line
//! of its guarantee.

use super::World;
use crate::base::assumption::{Assumption, AssumptionKind, VerdictEffect};

/// Adds a caveat to the scenario. For a step that is only a recommendation, adds a note instead.
///
/// `label` is shown beside the guarantee's tick, such as `apart by chance`. `reason` is a sentence
/// without a full stop.
pub(in crate::scenario::steps) fn add(
    world: &mut World,
    label: impl Into<String>,
    reason: impl Into<String>,
) {
    if world.recommendations.is_beyond_the_guarantee() {
        world.stage.note(reason.into());
    } else {
        world.stage.assumed.add(Assumption::new(
            AssumptionKind::Caveat,
            VerdictEffect::Helps,
            label,
            reason,
        ));
    }
}
