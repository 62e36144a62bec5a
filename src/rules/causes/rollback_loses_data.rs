//! A change keeps the data, and cannot be undone.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
};

pub(super) const RULE: Rule = Rule {
    id: "rollback-loses-data",
    title: "A rollback of the change does not get the data back",
    explanation: "The change keeps the data, but the old manifests do not get it back. A newer \
                  Redis, for example, writes files that the older one cannot read.",
    fix: "Take a backup before the rollout, and restore it if you roll back.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let [old, new] = &context
        .observation
        .upgrade
        .as_ref()
        .filter(|_| context.symptom.kind == SymptomKind::RollbackFails)?
        .images;
    let place = context.facts.field(context.new_server(), "image").filter(|_| old != new);
    Some(
        context
            .explain(format!(
                "the change cannot be rolled back: with the old manifests again, {}",
                context.symptom.text
            ))
            .at(place),
    )
}
