//! The running Redis keeps nothing over the restart that applies a change.

use crate::{
    rules::{Category, Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
    verdicts::rule_ids,
};

pub(super) const RULE: Rule = Rule {
    id: rule_ids::OLD_DATA_NOT_PERSISTENT,
    title: "The running Redis loses its data at the restart that applies the change",
    category: Category::DataRisk,
    explanation: "The old manifests lose the data whenever the pod is replaced. The change that \
                  adds persistence replaces it too.",
    fix: "If you need the data, start the new Redis beside the old one with `REPLICAOF`, and \
          promote it once it is in sync.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context
        .observation
        .upgrade
        .as_ref()
        .filter(|_| matches!(context.symptom.kind, SymptomKind::Lost { .. }))?;
    let old = &context.restarted_shard()?.persistence;
    if old.source.is_none() {
        return Some(context.explain(format!(
            "the running Redis has no claim under {}, and the rollout replaces its pod",
            old.directory
        )));
    }
    let fix = "Before the rollout, run `CONFIG SET appendonly yes` if the new Redis uses the \
               append-only file, otherwise `CONFIG SET save '3600 1'`.";
    (!old.append_only && !old.snapshots).then(|| {
        context
            .explain("the running Redis writes nothing to disk, and the rollout restarts it")
            .fix(fix)
    })
}
