//! Rule: two masters were writable at once, but a setting limits for how long.
//!
//! This is only a hint. Without such a limit, `split-brain-writes` reports the same observation.

use super::split_brain_writes::{SplitBrainLimit, blame_master_setting, split_brain_limit};
use crate::{CauseRule, ManifestFacts, explanation::Explanation};
use redis_conformance_observation::observation::EventObservation;

pub(super) const RULE: CauseRule = CauseRule {
    id: "split-brain-window",
    title: "Two masters take writes for a limited time",
    explanation: "An old master takes writes until it notices that its peers have left. Settings \
                  limit this time and cannot remove it.",
    fix: "Lower `min-replicas-max-lag`, or `cluster-node-timeout` in a Redis Cluster. Confirm \
          important writes with `WAIT`.",
    inspect,
    ..CauseRule::FALLBACK
};

/// Reports two masters that were writable for a while, if a setting limits that time.
fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    let Some(view) = observation.temporary_split_brain() else { return Vec::new() };
    let SplitBrainLimit::SetBy(setting) = split_brain_limit(facts, observation) else {
        return Vec::new();
    };

    let why =
        format!("two masters were writable at the same time (split brain), which {setting} limits");
    let is_hint = true;
    let explanation = blame_master_setting(facts, observation, setting, why)
        .with_member_states(view)
        .only_hint_if(is_hint);
    vec![Explanation { event: observation.event, ..explanation }]
}
