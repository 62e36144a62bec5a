//! No node can run a pod.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
};

pub(super) const RULE: Rule = Rule {
    id: "pod-unschedulable",
    title: "No node can run a pod",
    explanation: "No node meets the pod's affinity, resource requests or volumes. The finding \
                  quotes the scheduler.",
    fix: "Relax the constraint that the scheduler names, or add a node that meets it.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::Unschedulable])?;
    let why = context.member().map_or_else(|| problem.text.clone(), ToString::to_string);
    let fields = [
        ("anti-affinity", "affinity/podAntiAffinity"),
        ("Insufficient", "resources"),
        ("topology spread", "topologySpreadConstraints"),
        ("selector", "nodeSelector"),
        ("selector", "affinity/nodeAffinity"),
        ("pod affinity", "affinity/podAffinity"),
    ];
    let place = fields
        .iter()
        .filter(|(word, _)| why.contains(word))
        .find_map(|(_, field)| context.field(field));
    let explanation =
        context.explain(why).at(context.facts.workload(context.server())?.object.place.clone());
    Some(Explanation { released: Some(explanation.cause()), ..explanation.at(place) })
}
