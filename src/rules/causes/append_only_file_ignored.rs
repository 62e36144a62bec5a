//! A change turns off the append-only file, which has the only copy of the data.

use crate::rules::{Category, Rule, context::Context, explanation::Explanation, logs};

pub(super) const RULE: Rule = Rule {
    id: "append-only-file-ignored",
    title: "The change turns off the append-only file, which has the only copy of the data",
    category: Category::DataLeftBehind,
    explanation: "With `appendonly no`, Redis loads only the snapshot. An old Redis with `save \
                  \"\"` writes none when it stops.",
    fix: "Before the rollout, run `CONFIG SET save '3600 1'` on every Redis, so that it saves a \
          snapshot when it stops.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (old, new) = context.upgraded_shard()?;
    if !old.persistence.append_only
        || new.persistence.append_only
        || context.old_log().and_then(logs::final_save).is_some()
    {
        return None;
    }
    let why = "the change turns off appendonly, so Redis ignores the append-only file, and the \
               old Redis saved no snapshot";
    let server = context.new_server();
    Some(
        context.explain(why).at(context
            .facts
            .setting_or_mention(server, "appendonly")
            .or_else(|| context.facts.field(server, "args"))),
    )
}
