//! Redis starts without its snapshot: a change turns on the append-only file, or a restore brings
//! only a snapshot.

use crate::{
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::{events::Needs, wordings::Logged},
};

pub(super) const RULE: Rule = Rule {
    id: "append-only-ignores-snapshot",
    title: "Redis starts without loading its snapshot",
    category: Category::DataLeftBehind,
    explanation: "With `appendonly yes`, Redis loads only the append-only file. If there is none \
                  yet, it starts empty, and its next save overwrites the snapshot.",
    fix: "Before the rollout, run `CONFIG SET appendonly yes` on every Redis. Wait until `INFO \
          persistence` shows 0 for `aof_rewrite_in_progress` and `aof_rewrite_scheduled`.",
    confirm,
    check,
    example: Some([
        "pod: {initContainers: [{name: restore, image: busybox, command: [cp, /backup/latest.rdb, \
         /data/dump.rdb], volumeMounts: [{name: data, mountPath: /data}]}]}",
        "pod: {initContainers: [{name: restore, image: busybox, command: [cp, /backup/latest.rdb, \
         /data/dump.rdb], volumeMounts: [{name: data, mountPath: /data}]}]}\nredis.conf: \
         appendonly no",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    if context.observation.event?.spec().needs == Needs::Restore {
        let shard = context.shard()?;
        return ignores_backup(
            context.facts,
            shard.persistence.append_only,
            shard.config.get("dbfilename").map_or("dump.rdb", String::as_str),
        );
    }
    let (old, new) = context.upgraded_shard()?;
    if old.persistence.append_only || !new.persistence.append_only {
        return None;
    }
    let log = context.new_log().filter(|log| !log.has(Logged::SnapshotLoaded))?;
    let why = "Redis started empty: the change turns on appendonly, so it ignores the snapshot \
               unless `CONFIG SET appendonly yes` has run before";
    let place = context.facts.setting_or_mention(context.new_server(), "appendonly");
    Some(context.explain(why).at(place).quote(log.find(Logged::AppendOnlyCreated)))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    ignores_backup(facts, facts.persistence()?.0, facts.known("dbfilename", "dump.rdb")?)
        .map(|explanation| explanation.fails(facts.start_source()))
}

fn ignores_backup(facts: &Facts<'_>, append_only: bool, snapshot: &str) -> Option<Explanation> {
    let restore = facts.usage.restore.as_ref().filter(|restore| !restore.converts)?;
    let (setting, why, fix) = if append_only {
        let fix = "After the copy, let the restore start `redis-server --appendonly no`, run \
                   `CONFIG SET appendonly yes`, wait for the rewrite, and shut it down.";
        (
            "appendonly",
            "appendonly is on, so it loads only the append-only file".to_owned(),
            fix.to_owned(),
        )
    } else {
        (snapshot != restore.file).then(|| {
            (
                "dbfilename",
                format!("its dbfilename is {snapshot}"),
                format!("Restore the backup as {snapshot}."),
            )
        })?
    };
    let explanation = facts.warn_of(
        setting,
        format!("Redis ignores the {} that {} restores: {why}", restore.file, restore.by),
    );
    Some(Explanation {
        evidence: vec![format!("the restore is at {}", restore.place)],
        ..explanation.fix(fix)
    })
}
