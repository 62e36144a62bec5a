//! A Sentinel, replica or proxy could not run.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
};

pub(super) const RULE: Rule = Rule {
    id: "image-not-available",
    title: "A Sentinel, replica or proxy could not run",
    explanation: "The image of a Sentinel, a replica or a proxy could not be pulled and has no \
                  stand-in. Redis was tested without it.",
    fix: "Log in to its registry, or name a program or archive under `images:` in the config file.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let SymptomKind::LeftOut { part } = context.symptom.kind else { return None };
    let (workload, _, image) = context.observation.left_out.get(part)?;
    let workload = context
        .facts
        .set
        .all
        .workloads()
        .find(|candidate| candidate.object.key().to_string() == *workload)?;
    let container = workload.containers().find(|container| container.json["image"] == *image)?;
    Some(
        context
            .explain(format!("the {}", context.symptom.text))
            .about(workload.object, &format!("{}/image", container.pointer)),
    )
}
