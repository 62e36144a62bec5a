//! A change turns on the append-only file, and Redis starts without its snapshot.

use crate::rules::{Rule, context::Context, explanation::Explanation, logs};

pub(super) const RULE: Rule = Rule {
    id: "append-only-ignores-snapshot",
    explanation: "With `appendonly yes`, Redis loads only the append-only file. If there is none yet, it starts empty, and its next \
        save overwrites the snapshot.",
    fix: "Before the rollout, run `CONFIG SET appendonly yes` on every Redis. Wait until `INFO persistence` shows 0 for \
        `aof_rewrite_in_progress` and `aof_rewrite_scheduled`.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (old, new) = context.upgraded_shard()?;
    if old.persistence.append_only || !new.persistence.append_only {
        return None;
    }
    let log = context.new_log().filter(|log| logs::find(log, &["DB loaded from disk"]).is_none())?;
    let why =
        "Redis started empty: the change turns on appendonly, so it ignores the snapshot unless `CONFIG SET appendonly yes` has run before";
    let place = context.facts.setting_or_mention(context.new_server(), "appendonly");
    Some(context.explain(why).at(place).quote(logs::find(log, &["Creating AOF base file"])))
}
