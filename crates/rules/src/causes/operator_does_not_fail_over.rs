//! Rule: a Kubernetes operator that manages Redis promotes no replica when the master fails.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::view::RedisTopology;

pub(super) const RULE: CauseRule = CauseRule {
    id: "operator-does-not-fail-over",
    title: "An operator promotes no replica",
    explanation: "Without Sentinels, only the operator can promote a replica. Some wait for the \
                  master's pod to return.",
    fix: "Turn on the operator's Sentinels or automatic failover, if it has them. If it only \
          needs more time, set `limits.PATH.operator-failover` in the config file.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains a test run in which no replica took over, if an operator runs a Redis without Sentinels
/// or cluster mode.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let custom_resource = context.observation.operator.as_ref()?;
    // In plain replication, only the operator can promote a replica.
    if !context.is_not_promoted() || context.observation.topology != RedisTopology::Replicated {
        return None;
    }

    let why = format!("the operator of {custom_resource} did not replace the master");
    Some(context.explain(why).with_member_states(context.view()))
}
