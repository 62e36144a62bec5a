//! Redis writes nothing to disk.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    verdict::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "persistence-off",
    explanation: "With `appendonly no` and `save \"\"`, every restart begins with no data.",
    fix: "Run `CONFIG SET appendonly yes` first and wait for the rewrite, or Redis restarts empty. Then set `appendonly yes`.",
    confirm,
    check,
    example: Some(["redis.conf: |\n  appendonly no\n  save \"\"", "redis.conf: save \"\""]),
    repair: Some(repair),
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

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_unused = facts.persistence()? == (false, false) && facts.redis.data.volume.outlives_the_pod();
    is_unused.then(|| facts.warn_of("save", "the volume keeps nothing: appendonly is off and save is empty").endangers_data())
}

/// Turns the append-only file on, unless Redis would then ignore a backup that the manifests restore.
pub(super) fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    facts.configure("appendonly", "yes").filter(|_| facts.usage.restore.as_ref().is_none_or(|restore| restore.converts))
}
