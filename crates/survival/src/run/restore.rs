//! Tests the restore of a backup, for manifests that have one: replaces the data files of Redis
//! with a snapshot under the name that the restore uses, and kills Redis.
//!
//! A restore is an init container or Job that copies a backup into the data directory. This is the
//! fault of the event `backup-restored`; the rest of the run checks which writes come back.

use super::{RedisFaultKind, SaveKind, SurvivalRun, fill, inject};
use crate::{Result, SurvivalError};

/// A shell script that deletes the append-only files and renames the snapshot. Its arguments are
/// the data directory (`$0`), the snapshot (`$1`), the name that the restore gives the snapshot
/// (`$2`), the folder of append-only files (`$3`), and the append-only file before Redis 7 (`$4`).
const REPLACE_SCRIPT: &str =
    r#"cd "$0" && mv "$1" .backup && rm -rf "./$3" "./$4" && mv .backup "$2""#;

/// Restarts Redis with nothing but a snapshot. Skips the event if the manifests have no restore
/// that can be tested.
pub(crate) async fn restart_from_backup(run: &SurvivalRun) -> Result {
    let Some(restore) = &run.plan.usage.restore else {
        run.recorder.skip_event("no init container or Job restores a backup");
        return Ok(());
    };
    if restore.converts_snapshot {
        let restoring_container = &restore.container_title;
        run.recorder.skip_event(format!(
            "{restoring_container} converts its backup, and the test has no backup to give it"
        ));
        return Ok(());
    }
    if run.view().members.len() > 1 {
        run.recorder.skip_event("a restore is tested only for a single Redis");
        return Ok(());
    }

    // Writes after the snapshot could not be in any backup.
    run.stop_clients().await?;
    let master = run.master();
    let overwrites_keys = false;
    let snapshot = fill::save(run, &master, SaveKind::Snapshot, overwrites_keys).await?;
    if snapshot.is_none_or(|snapshot| !snapshot.succeeded) {
        return Err(SurvivalError::Untested(
            "Redis cannot save the snapshot that stands in for the backup".into(),
        ));
    }
    // Discard the measurements that the save has recorded.
    run.recorder.edit().capacity = None;

    let shard = run.observation().shards[0].clone();
    let data_dir = shard.persistence.directory.as_str();
    let [snapshot, aof_dir, aof_file] = shard.data_files();
    let command =
        ["sh", "-c", REPLACE_SCRIPT, data_dir, snapshot, &restore.file, aof_dir, aof_file];
    run.deployment.change_files(&master, &command, "replaced").await?;
    inject::fault(run, RedisFaultKind::Kill, &[master]).await
}
