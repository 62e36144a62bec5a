//! Rule: two masters were writable at once, but a setting limits for how long.
//!
//! This is only a hint. Without such a limit, `split-brain-writes` reports the same observation.

use super::split_brain_writes::{SplitBrainLimit, about_master, bound};
use crate::{
    rules::{Facts, Rule, explanation::Explanation},
    survival::observation::Observation,
};

pub(super) const RULE: Rule = Rule {
    id: "split-brain-window",
    title: "Two masters take writes for a limited time",
    explanation: "An old master takes writes until it notices that its peers have left. Settings \
                  limit this time and cannot remove it.",
    fix: "Lower `min-replicas-max-lag`, or `cluster-node-timeout` in a Redis Cluster. Confirm \
          important writes with `WAIT`.",
    inspect,
    ..Rule::UNKNOWN
};

fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let Some(view) = observation.passing_split_brain() else { return Vec::new() };
    let SplitBrainLimit::SetBy(setting) = bound(facts, observation) else { return Vec::new() };

    let why =
        format!("two masters were writable at the same time (split brain), which {setting} limits");
    let explanation = about_master(facts, observation, setting, why).roles(view).hint_if(true);
    vec![Explanation { event: observation.event, ..explanation }]
}
