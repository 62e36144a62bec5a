//! Every Redis is a replica.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "no-master",
    explanation: "All pods follow another address, or themselves, so none takes writes.",
    fix: "Let one pod start without `replicaof` when no master is running.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::NoMaster])?;
    let view = context.view();
    let (replica, _) = view.replicas().next()?;
    (view.replicas().count() == view.members.iter().filter(|member| !member.is_sentinel).count())
        .then(|| context.explain(format!("no Redis is master: all are replicas, and {replica}")).at(context.replicaof()).roles(view))
}
