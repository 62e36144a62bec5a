//! An operator's Service does not follow the master.

use crate::{
    rules::{CauseRule, context::SymptomContext, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(super) const RULE: CauseRule = CauseRule {
    id: "operator-master-label-stale",
    title: "An operator's Service does not follow the master",
    explanation: "An operator points a Service at the master by a label. If it does not move the \
                  label at a failover, clients reach a replica or no pod.",
    fix: "Upgrade the operator or report this to its maintainers. If it runs Sentinels, let \
          clients ask them for the master.",
    confirm,
    ..CauseRule::UNKNOWN
};

fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let observation = context.observation;
    let resource = observation.operator.as_ref()?;
    let problem = context.problem_of(&[ProblemKind::ClientsFail])?;

    // If clients did not follow a failover, use the roles at the end of that failover.
    let fault = observation.faults.iter().find(|fault| fault.stranded.as_ref() == Some(problem));
    let view = match fault.and_then(|fault| fault.election.as_ref()) {
        Some(election) => &election.view,
        None => context.view(),
    };
    let mislabelled = view.misselected()?;

    let why = format!(
        "the operator of {resource} leaves a stale master label: {} {}",
        observation.route,
        mislabelled.describe_misselection()
    );
    Some(context.explain(why).with_roles(view))
}
