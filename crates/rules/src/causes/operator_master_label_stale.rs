//! Rule: the Service of a Kubernetes operator does not follow the Redis master.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::view::ProblemKind;

pub(super) const RULE: CauseRule = CauseRule {
    id: "operator-master-label-stale",
    title: "An operator's Service does not follow the master",
    explanation: "An operator points a Service at the master by a label. If it does not move the \
                  label at a failover, clients reach a replica or no pod.",
    fix: "Upgrade the operator or report this to its maintainers. If it runs Sentinels, let \
          clients ask them for the master.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains clients that fail in a test run, if the operator's Service for the master selects a
/// replica or no master.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let observation = context.observation;
    let custom_resource = observation.operator.as_ref()?;
    let problem = context.problem_of(&[ProblemKind::ClientsFail])?;

    // A fault has `stranded` clients if a replica took over and they did not switch to it. In that
    // case, use the roles at the end of that failover.
    let fault = observation.faults.iter().find(|fault| fault.stranded.as_ref() == Some(problem));
    let view = match fault.and_then(|fault| fault.election.as_ref()) {
        Some(election) => &election.view,
        None => context.view(),
    };
    let mislabelled = view.wrongly_selected_member()?;

    let why = format!(
        "the operator of {custom_resource} leaves a stale master label: {} {}",
        observation.route,
        mislabelled.describe_misselection()
    );
    Some(context.explain(why).with_member_states(view))
}
