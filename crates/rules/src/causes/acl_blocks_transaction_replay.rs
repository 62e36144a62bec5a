//! Rule: Redis drops the transactions in its append-only file, because the default user may not run
//! them.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::wordings::Logged;

pub(super) const RULE: CauseRule = CauseRule {
    id: "acl-blocks-transaction-replay",
    title: "An ACL makes Redis drop the transactions in its append-only file",
    explanation: "Redis checks the transactions in its append-only file against the ACL of the \
                  default user, and drops those that it forbids. Scripts and consumer groups are \
                  stored as transactions too.",
    fix: "Give the default user all permissions and keep it disabled: `user default off ~* &* \
          +@all`.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains writes that a restart lost, if the new process logs that an ACL denied their replay.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    context.shard_with_loss_at_restart()?;
    let denial_line = context.log_after_event()?.find(Logged::ReplayDenied)?;

    let default_user_line = context.facts.line_mentioning(context.server(), &["user default"]);
    let place = default_user_line.or_else(|| context.place_of_setting("aclfile"));
    let mut explanation = context.explain(
        "the default user may not run the transactions in the append-only file, so Redis skipped \
         them",
    );
    explanation.evidence.push(denial_line.to_owned());
    Some(explanation.at(place))
}
