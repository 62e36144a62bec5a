//! The master refuses the password of a replica.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation, logs},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "replica-cannot-log-in",
    explanation: "A replica logs in with `masterauth`. The first master needs it too, because it becomes a replica after a failover.",
    fix: "Set `masterauth` to the master's password on every Redis.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::ReplicaNotSynced])?;
    let line = super::replica_cannot_connect::last_error(context).filter(|line| logs::has_any(line, &["NOAUTH", "Unable to AUTH"]))?;
    let explanation = if line.contains("Unable to AUTH") {
        context
            .explain("a replica cannot log in: its master rejects its masterauth")
            .fix("Make `masterauth` and the master's password the same.")
    } else {
        context.explain("a replica cannot log in: its master has a password and it has no masterauth")
    };
    Some(
        explanation
            .at(context.setting("masterauth").or_else(|| context.setting("requirepass")).or_else(|| context.replicaof()))
            .quote(line),
    )
}
