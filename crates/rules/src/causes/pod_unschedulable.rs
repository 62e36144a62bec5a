//! Rule: the scheduler finds no node for a pod.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::view::ProblemKind;

pub(super) const RULE: CauseRule = CauseRule {
    id: "pod-unschedulable",
    title: "No node can run a pod",
    explanation: "No node meets the pod's affinity, resource requests or volumes. The finding \
                  quotes the scheduler.",
    fix: "Relax the constraint that the scheduler names, or add a node that meets it.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Words in the scheduler's message, each with the field of the manifest that it refers to.
const FIELDS_BY_KEYWORD: [(&str, &str); 6] = [
    ("anti-affinity", "affinity/podAntiAffinity"),
    ("Insufficient", "resources"),
    ("topology spread", "topologySpreadConstraints"),
    ("selector", "nodeSelector"),
    ("selector", "affinity/nodeAffinity"),
    ("pod affinity", "affinity/podAffinity"),
];

/// Quotes the scheduler, and points at the constraint that it names.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::Unschedulable])?;
    let why = match context.affected_member() {
        Some(member) => member.to_string(),
        None => problem.text.clone(),
    };
    let constraint_place = FIELDS_BY_KEYWORD
        .iter()
        .filter(|(keyword, _)| why.contains(keyword))
        .find_map(|(_, field)| context.place_of_field(field));

    // The report shows this cause twice. Its list `causes` points at the workload, and its finding
    // at the constraint.
    let workload = context.facts.workload(context.server())?;
    let explanation = context.explain(why).at(workload.object.place.clone());
    Some(Explanation {
        reported_cause: Some(explanation.cause()),
        ..explanation.at(constraint_place)
    })
}
