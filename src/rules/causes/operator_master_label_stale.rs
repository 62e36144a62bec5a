//! An operator's Service does not follow the master.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "operator-master-label-stale",
    title: "An operator's Service does not follow the master",
    explanation: "An operator points a Service at the master by a label. If it does not move the \
                  label at a failover, clients reach a replica or no pod.",
    fix: "Upgrade the operator or report this to its maintainers. If it runs Sentinels, let \
          clients ask them for the master.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let resource = context.observation.operator.as_ref()?;
    context.problem_of(&[ProblemKind::ClientsFail])?;
    let stranded = context
        .observation
        .faults
        .iter()
        .find(|fault| fault.stranded.as_ref() == context.problem());
    let view = stranded
        .and_then(|fault| fault.election.as_ref())
        .map_or(context.view(), |election| &election.view);
    let (member, route) = (view.misselected()?, &context.observation.route);
    let why = format!(
        "the operator of {resource} leaves a stale master label: {route} {}",
        member.selection()
    );
    Some(context.explain(why).roles(view))
}
