//! A killed Redis has only its last snapshot.

use crate::rules::{Category, Facts, Rule, context::Context, explanation::Explanation, logs};

pub(in crate::rules) const RULE: Rule = Rule {
    id: "snapshot-only",
    title: "A killed Redis loses the writes since its last snapshot",
    category: Category::NoAppendOnlyFile,
    explanation: "Without the append-only file, a kill loses every write since the last snapshot.",
    fix: "Run `CONFIG SET appendonly yes` first and wait for the rewrite, or Redis restarts \
          empty. Then set `appendonly yes`.",
    confirm,
    check,
    example: Some(["redis.conf: appendonly no", "redis.conf: save 60 1"]),
    repair: Some(super::persistence_off::repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.restarted_shard().filter(|shard| !shard.persistence.append_only)?;
    if context.observation.event?.spec().graceful
        || context.old_log().and_then(logs::final_save).is_some()
    {
        return None;
    }
    let why = "appendonly is off: Redis loses what it has written since its last snapshot when it \
               is killed";
    Some(super::persistence_off::advise_append_only(
        context,
        context.explain(why).at(context.server().config.place_of("appendonly")),
    ))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_exposed = facts.persistence()? == (false, true) && facts.is_persistent();
    is_exposed.then(|| {
        facts
            .warn_of(
                "appendonly",
                "a kill would lose all writes since the last snapshot: appendonly is off",
            )
            .endangers_data()
    })
}
