//! Rule: without the append-only file, a killed Redis loses the writes since its last snapshot.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation, logs,
};

pub(crate) const RULE: CauseRule = CauseRule {
    id: "snapshot-only",
    title: "A killed Redis loses the writes since its last snapshot",
    category: Category::NoAppendOnlyFile,
    explanation: "Without the append-only file, a kill loses every write since the last snapshot.",
    fix: "Run `CONFIG SET appendonly yes` first and wait for the rewrite, or Redis restarts \
          empty. Then set `appendonly yes`.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some(["redis.conf: appendonly no", "redis.conf: save 60 1"]),
    repair: Some(super::persistence_off::repair),
    ..CauseRule::FALLBACK
};

/// Explains writes that were lost when Redis was killed before it could save.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if context.shard_with_loss_at_restart()?.persistence.append_only {
        return None;
    }

    let was_graceful = context.observation.event?.spec().graceful;
    if was_graceful || context.log_before_event().and_then(logs::final_save).is_some() {
        return None;
    }

    let why = "appendonly is off: Redis loses what it has written since its last snapshot when it \
               is killed";
    let explanation = context.explain(why).at(context.server().config.place_of("appendonly"));
    Some(super::persistence_off::advise_append_only(context, explanation))
}

/// Warns if Redis writes only snapshots to its persistent volume.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let (append_only, snapshots) = facts.persistence()?;
    if append_only || !snapshots || !facts.is_persistent() {
        return None;
    }

    let why = "a kill would lose all writes since the last snapshot: appendonly is off";
    Some(facts.blame_setting("appendonly", why).fix_endangers_data())
}
