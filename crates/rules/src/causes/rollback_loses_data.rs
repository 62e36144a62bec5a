//! Rule: an upgrade keeps the data, but rolling it back does not.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::result::SymptomKind;

pub(super) const RULE: CauseRule = CauseRule {
    id: "rollback-loses-data",
    title: "A rollback of the change does not get the data back",
    explanation: "The change keeps the data, but the old manifests do not get it back. A newer \
                  Redis, for example, writes files that the older one cannot read.",
    fix: "Take a backup before the rollout, and restore it if you roll back.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains a failed rollback, and points at the image if the upgrade changed it.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if context.symptom.kind != SymptomKind::RollbackFails {
        return None;
    }

    let [old_image, new_image] = &context.observation.upgrade.as_ref()?.images;
    let explanation = context.explain(format!(
        "the change cannot be rolled back: with the old manifests again, {}",
        context.symptom.text
    ));
    if old_image == new_image {
        return Some(explanation);
    }
    Some(explanation.at(context.facts.place_of_field(context.server_after_event(), "image")))
}
