//! Rule: an upgrade keeps the data, but rolling it back does not.

use super::data_format_unreadable::keeps_rdb_files;
use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_base::image::{FileCompatibility, ImageRef};
use redis_conformance_observation::{
    events::Event, observation::EventObservation, result::SymptomKind,
};

pub(super) const RULE: CauseRule = CauseRule {
    id: "rollback-loses-data",
    title: "A rollback of the change does not get the data back",
    explanation: "The change keeps the data, but the old manifests do not get it back. A newer \
                  Redis, for example, writes files that the older one cannot read.",
    fix: "Take a backup before the rollout, and restore it if you roll back.",
    confirm,
    inspect: |facts, observation| Vec::from_iter(predict_from_tags(facts, observation)),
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

/// Predicts that the old image cannot read the files of the new one. A run misses that as long as
/// the new Redis has only appended to the files of the old one.
fn predict_from_tags(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
) -> Option<Explanation> {
    let [old, new] = observation.upgrade.as_ref()?.images.each_ref().map(|it| ImageRef::parse(it));
    let is_unreadable = matches!(old.reads_files_of(&new)?, FileCompatibility::No { .. });
    if old == new || !is_unreadable || !keeps_rdb_files(facts.redis) {
        return None;
    }

    let why = format!(
        "a rollback may not start: {old} cannot read the RDB format of {new}, once that has \
         written a snapshot or rewritten its append-only file"
    );
    Some(facts.blame_field("image", why).predicted().for_event(Event::Upgrade))
}
