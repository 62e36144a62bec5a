//! Rule: Redis starts without its snapshot: a change turns on the append-only file, or a restore
//! brings only a snapshot.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_observation::{events::EventNeeds, wordings::Logged};

pub(super) const RULE: CauseRule = CauseRule {
    id: "append-only-ignores-snapshot",
    title: "Redis starts without loading its snapshot",
    category: Category::DataLeftBehind,
    explanation: "With `appendonly yes`, Redis loads only the append-only file. If there is none \
                  yet, it starts empty, and its next save overwrites the snapshot.",
    fix: "Before the rollout, run `CONFIG SET appendonly yes` on every Redis. Wait until `INFO \
          persistence` shows 0 for `aof_rewrite_in_progress` and `aof_rewrite_scheduled`.",
    confirm,
    check,
    bad_and_good_example: Some([
        "pod: {initContainers: [{name: restore, image: busybox, command: [cp, /backup/latest.rdb, \
         /data/dump.rdb], volumeMounts: [{name: data, mountPath: /data}]}]}",
        "pod: {initContainers: [{name: restore, image: busybox, command: [cp, /backup/latest.rdb, \
         /data/dump.rdb], volumeMounts: [{name: data, mountPath: /data}]}]}\nredis.conf: \
         appendonly no",
    ]),
    ..CauseRule::FALLBACK
};

/// Explains writes that a test run lost, either when it restored a backup or when it rolled out a
/// change that turns `appendonly` on.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let is_restore = context.observation.event?.spec().needs == EventNeeds::Restore;
    if is_restore {
        let shard = context.shard_with_lost_writes()?;
        let snapshot_name = shard.config.get("dbfilename").map_or("dump.rdb", String::as_str);
        return explain_ignored_backup(context.facts, shard.persistence.append_only, snapshot_name);
    }

    let (old, new) = context.shard_with_loss_at_upgrade()?;
    let is_turned_on = !old.persistence.append_only && new.persistence.append_only;
    if !is_turned_on {
        return None;
    }
    let log = context.log_after_event()?;
    if log.has(Logged::SnapshotLoaded) {
        return None;
    }

    let why = "Redis started empty: the change turns on appendonly, so it ignores the snapshot \
               unless `CONFIG SET appendonly yes` has run before";
    let place =
        context.facts.place_of_setting_or_mention(context.server_after_event(), "appendonly");
    Some(context.explain(why).at(place).quote(log.find(Logged::AppendOnlyCreated)))
}

/// Predicts from the manifests alone that Redis ignores the backup that they restore.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let (append_only, _saves_snapshots) = facts.persistence()?;
    let snapshot_name = facts.known_setting_or("dbfilename", "dump.rdb")?;
    let ignored_backup = explain_ignored_backup(facts, append_only, snapshot_name)?;
    Some(ignored_backup.mark_as_failure(facts.settings_source()))
}

/// Explains why a Redis with these settings does not load the snapshot that the manifests restore.
/// Returns `None` if they restore none, or if Redis loads it.
fn explain_ignored_backup(
    facts: &ManifestFacts<'_>,
    append_only: bool,
    snapshot_name: &str,
) -> Option<Explanation> {
    let restore = facts.usage.restore.as_ref()?;
    if restore.converts_snapshot {
        return None;
    }

    let (setting, reason, fix) = if append_only {
        let reason = "appendonly is on, so it loads only the append-only file";
        let fix = "After the copy, let the restore start `redis-server --appendonly no`, run \
                   `CONFIG SET appendonly yes`, wait for the rewrite, and shut it down.";
        ("appendonly", reason.to_owned(), fix.to_owned())
    } else if snapshot_name != restore.file {
        let reason = format!("its dbfilename is {snapshot_name}");
        let fix = format!("Restore the backup as {snapshot_name}.");
        ("dbfilename", reason, fix)
    } else {
        return None;
    };

    let why = format!(
        "Redis ignores the {} that {} restores: {reason}",
        restore.file, restore.container_title
    );
    let evidence = vec![format!("the restore is at {}", restore.place)];
    Some(Explanation { evidence, ..facts.blame_setting(setting, why).fix(fix) })
}
