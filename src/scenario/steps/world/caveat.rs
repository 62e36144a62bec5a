//! Lets a check say on the line of its guarantee that it has shown less than its words say.

use super::World;
use crate::base::assumption::{Assumption, Effect, Kind};

/// `phrase` stands beside the tick, such as `apart by chance`. `reason` is a sentence without a
/// full stop.
pub(in crate::scenario::steps) fn add(
    world: &mut World,
    phrase: impl Into<String>,
    reason: impl Into<String>,
) {
    if world.recommendations.is_beyond_the_guarantee() {
        world.stage.note(reason.into());
    } else {
        world.stage.assumed.add(Assumption::new(Kind::Caveat, Effect::Helps, phrase, reason));
    }
}
