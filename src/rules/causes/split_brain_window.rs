//! Two masters were writable, for a time that the settings limit.

use super::split_brain_writes::{about_master, bound};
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
    let (Some(view), Ok(setting)) = (observation.passing_split_brain(), bound(facts, observation))
    else {
        return Vec::new();
    };
    let why =
        format!("two masters were writable at the same time (split brain), which {setting} limits");
    vec![Explanation {
        event: observation.event,
        ..about_master(facts, observation, setting, why).roles(view).hint_if(true)
    }]
}
