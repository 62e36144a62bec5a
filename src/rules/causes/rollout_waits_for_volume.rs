//! The old pod holds the volume that the new one needs.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::{result::SymptomKind, view::ProblemKind},
};

pub(super) const RULE: Rule = Rule {
    id: "rollout-waits-for-volume",
    explanation: "A rolling update stops the old pod once the new one is ready. On another node, the new one cannot attach a \
        ReadWriteOnce volume until then.",
    fix: "Set `strategy.type` to `Recreate`.",
    confirm,
    repair: Some(|facts, _| Some(vec![facts.recreate()?])),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let stuck = context
        .observation
        .stuck_rollout
        .as_ref()
        .filter(|_| context.symptom.kind == SymptomKind::StuckRollout || context.is(&[ProblemKind::NotReady]))?;
    let message = context
        .observation
        .warnings
        .iter()
        .map(|warning| &warning.message)
        .chain([stuck])
        .find(|message| message.contains("Multi-Attach"))?;
    let object = context.facts.workload(context.server())?.object;
    (object.kind() == "Deployment" && object.str_at("/spec/strategy/type") != Some("Recreate")).then(|| {
        context
            .explain("the new pod cannot have the volume before the old one has ended")
            .about(object, "/spec/strategy")
            .quote(message.as_str())
    })
}
