//! Rule: the running Redis is not persistent, so the restart that applies a change loses its data.

use crate::{Category, CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::Vocabulary;
use redis_conformance_observation::result::SymptomKind;
use redis_conformance_verdicts::rule_ids;

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::OLD_DATA_NOT_PERSISTENT,
    title: "The running Redis loses its data at the restart that applies the change",
    category: Category::DataRisk,
    explanation: "The old manifests lose the data whenever the pod is replaced. The change that \
                  adds persistence replaces it too.",
    fix: "If you need the data, start the new Redis beside the old one with `REPLICAOF`, and \
          promote it once it is in sync.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains writes that were lost when a test run rolled out the change, if the old Redis had no
/// lasting volume or wrote no files.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let is_upgrade = context.observation.upgrade.is_some();
    if !is_upgrade || !matches!(context.symptom.kind, SymptomKind::Lost { .. }) {
        return None;
    }

    let old_persistence = &context.shard_with_loss_at_restart()?.persistence;
    let has_lasting_volume = old_persistence.source.is_some();
    if !has_lasting_volume {
        let Vocabulary { claim, pod, .. } = context.facts.words();
        return Some(context.explain(format!(
            "the running Redis has no {claim} under {}, and the rollout replaces its {pod}",
            old_persistence.directory
        )));
    }
    if old_persistence.append_only || old_persistence.snapshots {
        return None;
    }

    let why = "the running Redis writes nothing to disk, and the rollout restarts it";
    let fix = "Before the rollout, run `CONFIG SET appendonly yes` if the new Redis uses the \
               append-only file, otherwise `CONFIG SET save '3600 1'`.";
    Some(context.explain(why).fix(fix))
}
