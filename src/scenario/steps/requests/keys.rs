//! Remembers the keys that a scenario has written or found. Redis answers for a drained list as for a mistyped one.

use super::answer::Answer;
use crate::scenario::steps::World;
use std::collections::HashSet;

/// The arguments of each command that did or found something.
#[derive(Default)]
struct Known(HashSet<String>);

/// Learns from these answers, and marks each that is empty because of a key that was never seen.
pub(super) fn mark_unknown(world: &mut World, answers: &mut [Answer]) {
    let Known(known) = world.state.get_mut::<Known>();
    for answer in answers.iter().filter(|answer| has_content(answer)) {
        known.extend(answer.origin.kind.command().into_iter().flat_map(|command| command.words()));
    }
    for answer in answers.iter_mut().filter(|answer| answer.value.text.is_empty()) {
        let key = answer.origin.kind.command().and_then(|command| command.listed_key());
        answer.is_of_unknown_key = key.is_some_and(|key| !known.contains(&key));
    }
}

fn has_content(answer: &Answer) -> bool {
    answer.status.is_success() && !["", "0", "-2", "none", "(nil)"].contains(&answer.value.text.as_str())
}
