//! The master answers `NOREPLICAS`.

use crate::rules::{Rule, context::Context, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "too-few-replicas-to-write",
    explanation: "A master refuses writes while it has fewer replicas in sync than `min-replicas-to-write`.",
    fix: "Lower `min-replicas-to-write`, or run more replicas.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let reply = context.refusal("NOREPLICAS")?;
    Some(
        context
            .explain("the master refuses writes: it has fewer replicas than min-replicas-to-write")
            .at(context.setting("min-replicas-to-write"))
            .quote(reply)
            .roles(context.view()),
    )
}
