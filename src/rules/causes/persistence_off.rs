//! Redis writes nothing to disk.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    verdict::finding::Finding,
};
use serde_json::json;

/// An append-only file may begin with a snapshot. Redis 7 moves it into `appendonlydir`.
const KEEP_SNAPSHOT: &str = r#"# With appendonly on, dump.rdb is not loaded. Its copy becomes the first append-only file.
if [ -f dump.rdb ] && [ ! -e appendonlydir ] && [ ! -e appendonly.aof ]; then
  cp -p dump.rdb temp.rdb && mv temp.rdb appendonly.aof || exit
fi
exec docker-entrypoint.sh "$$@"
"#;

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
    let edits = facts.configure("appendonly", "yes").filter(|_| facts.usage.restore.as_ref().is_none_or(|restore| restore.converts))?;
    Some(edits.into_iter().chain(keep_snapshot(facts)).collect())
}

/// A Compose file runs on machines whose owners do not read a migration step, so the service migrates by itself.
fn keep_snapshot(facts: &Facts<'_>) -> Option<Edit> {
    let server = &facts.redis.server;
    let names = [("dbfilename", "dump.rdb"), ("appendfilename", "appendonly.aof"), ("appenddirname", "appendonlydir")];
    let has_default_files = facts.redis.data.dir == "/data" && names.iter().all(|(name, file)| facts.known(name, file) == Some(file));
    let has_default_start = server.id.image.is_official() && ["command", "workingDir"].iter().all(|field| facts.value(field).is_none());
    let has_snapshot = facts.is_persistent() && facts.persistence()? == (false, true);
    let (place, value) = (facts.object()?.place.clone(), json!(["sh", "-c", KEEP_SNAPSHOT, "sh"]));
    (facts.is_compose(server) && has_snapshot && has_default_files && has_default_start).then(|| Edit::Set {
        place,
        is_entry: false,
        keys: vec!["entrypoint".into()],
        value,
    })
}
