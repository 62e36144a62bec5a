//! Redis writes nothing to disk.

use crate::rules::{Rule, context::Context, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "persistence-off",
    explanation: "With `appendonly no` and `save \"\"`, every restart begins with no data.",
    fix: "Run `CONFIG SET appendonly yes` first and wait for the rewrite, or Redis restarts empty. Then set `appendonly yes`.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let persistence = &context.restarted_shard()?.persistence;
    if persistence.append_only || persistence.snapshots {
        return None;
    }
    let (why, setting) = if context.shard()?.config.get("save").is_some_and(|save| !save.is_empty()) {
        context.observation.event.filter(|event| event.spec().graceful)?;
        ("Redis does not save at shutdown: appendonly is off and shutdown-on-sigterm is nosave", "shutdown-on-sigterm")
    } else {
        ("Redis writes nothing to disk: appendonly is off and save is empty", "save")
    };
    Some(advise_append_only(context, context.explain(why).at(context.setting(setting))))
}

/// Adds the fix that turns on the append-only file, which the manifests may already try to do.
pub(super) fn advise_append_only(context: &Context<'_>, explanation: Explanation) -> Explanation {
    let fix = match context.facts.mention(context.server(), &["appendonly yes"]) {
        Some(place) => {
            RULE.fix.replace("set `appendonly yes`", &format!("make Redis use the `appendonly yes` at {place}, which has no effect"))
        }
        None => RULE.fix.to_owned(),
    };
    explanation.fix(fix).endangers_data()
}
