//! Rule: a rollout does not finish.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::result::SymptomKind;

pub(super) const RULE: CauseRule = CauseRule {
    id: "rollout-hangs",
    title: "A rollout does not finish",
    explanation: "A rolling update goes on only when the new pod is ready. If that needs the old \
                  pod to be gone, no change ever reaches Redis.",
    fix: "Let the new pod become ready while the old one runs, or end the old one first: \
          `Recreate` for a Deployment.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains a stuck rollout with the reason that the run recorded.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if context.symptom.kind != SymptomKind::StuckRollout {
        return None;
    }

    let reason = context.observation.stuck_rollout.as_ref()?;
    Some(context.explain(reason).at(context.place_of_field("readinessProbe")))
}
