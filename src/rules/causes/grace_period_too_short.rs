//! The grace period ends before Redis has saved.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation, logs},
    survival::result::Limit,
};

pub(super) const RULE: Rule = Rule {
    id: "grace-period-too-short",
    explanation: "At SIGTERM Redis waits for its replicas and writes a snapshot. It is killed if the grace period ends first.",
    fix: "Raise `terminationGracePeriodSeconds`.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    if context.limit(Limit::GracePeriod).is_some() {
        let explanation = context.explain("the grace period may end before Redis has saved a full data set").predicted();
        return Some(advise(context, explanation));
    }
    context.restarted_shard().filter(|shard| !shard.persistence.append_only)?;
    context.observation.faults.iter().find(|fault| fault.outlived_grace)?;
    context.observation.event.filter(|event| event.spec().graceful)?;
    let log = context
        .old_log()
        .filter(|log| logs::final_save(log).is_none() && logs::find(log, &["Error trying to save", "ready to exit"]).is_none())?;
    let line = logs::find(log, &["Received SIGTERM", "Saving the final RDB", "Waiting for replicas"])?;
    Some(advise(context, context.explain(KILLED).quote(line)))
}

fn advise(context: &Context<'_>, explanation: Explanation) -> Explanation {
    let explanation = explanation.at(context.field("terminationGracePeriodSeconds"));
    if context.facts.is_compose(context.server()) { explanation.fix("Raise `stop_grace_period`.") } else { explanation }
}

pub(super) const KILLED: &str = "Redis was killed before it could save: SIGTERM did not end it within its grace period";
