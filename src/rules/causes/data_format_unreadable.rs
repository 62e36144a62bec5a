//! The new Redis cannot read the files of the old one.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation, logs},
    survival::observation::Shard,
};

pub(super) const RULE: Rule = Rule {
    id: "data-format-unreadable",
    explanation: "Redis cannot read the RDB format of a newer version, which the append-only file uses too. Redis 7.4 and later and \
        Valkey 9 cannot read each other's files. Redis 6 does not find the append-only folder of Redis 7.",
    fix: "Keep the old image. To change it, start the new Redis on an empty volume and copy the keys with a client.",
    confirm,
    ..Rule::UNKNOWN
};

const ERRORS: &[&str] =
    &["Can't handle RDB format version", "Wrong signature trying to load", "Unknown RDB encoding type", "Unknown RDB string encoding"];

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let [old, new] = &context.observation.upgrade.as_ref()?.images;
    let place = context.facts.field(context.new_server(), "image");
    if context.is_down() {
        let line = context.logs().filter(|log| !log.before_event).find_map(|log| logs::find(log, ERRORS))?;
        return Some(context.explain(format!("{new} does not start: it cannot read the RDB format of {old}")).at(place).quote(line));
    }
    let (before, after) = context.upgraded_shard()?;
    let has_folder = |shard: &Shard| shard.persistence.append_only.then(|| shard.config.contains_key("appenddirname"));
    (has_folder(before)? && !has_folder(after)? && after.config.contains_key("appendfilename"))
        .then(|| context.explain(format!("{new} started empty: it does not read the append-only folder and RDB format of {old}")).at(place))
}
