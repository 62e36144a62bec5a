//! Rule: a rollout does not finish.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
};

pub(super) const RULE: Rule = Rule {
    id: "rollout-hangs",
    title: "A rollout does not finish",
    explanation: "A rolling update goes on only when the new pod is ready. If that needs the old \
                  pod to be gone, no change ever reaches Redis.",
    fix: "Let the new pod become ready while the old one runs, or end the old one first: \
          `Recreate` for a Deployment.",
    confirm,
    ..Rule::UNKNOWN
};

/// Explains a stuck rollout with the reason that the run recorded.
fn confirm(context: &Context<'_>) -> Option<Explanation> {
    if context.symptom.kind != SymptomKind::StuckRollout {
        return None;
    }

    let reason = context.observation.stuck_rollout.as_ref()?;
    Some(context.explain(reason).at(context.field("readinessProbe")))
}
