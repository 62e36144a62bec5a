//! Tests the restore of a backup, for manifests that have one: replaces the data files of Redis
//! with a snapshot under the name that the restore uses, and kills Redis.
//!
//! A restore is an init container or Job that copies a backup into the data directory. This is the
//! fault of the event `backup-restored`; the rest of the run checks which writes come back.

use super::{RedisFaultKind, SaveKind, SurvivalRun};
use crate::{Result, SurvivalError};
use redis_conformance_observation::view::Member;

/// A shell script that deletes the append-only files and renames the snapshot. Its arguments are
/// the data directory (`$0`), the snapshot (`$1`), the name that the restore gives the snapshot
/// (`$2`), the folder of append-only files (`$3`), and the append-only file before Redis 7 (`$4`).
const REPLACE_SCRIPT: &str =
    r#"cd "$0" && mv "$1" .backup && rm -rf "./$3" "./$4" && mv .backup "$2""#;

impl SurvivalRun {
    /// Restarts Redis with nothing but a snapshot. Skips the event if the manifests have no restore
    /// that can be tested.
    pub(crate) async fn restore_backup(&self) -> Result {
        let Some(restore) = &self.plan.usage.restore else {
            self.recorder.skip_event("no init container or Job restores a backup");
            return Ok(());
        };
        if restore.converts_snapshot {
            let restoring_container = &restore.container_title;
            self.recorder.skip_event(format!(
                "{restoring_container} converts its backup, and the test has no backup to give it"
            ));
            return Ok(());
        }
        if self.view().members.len() > 1 {
            self.recorder.skip_event("a restore is tested only for a single Redis");
            return Ok(());
        }

        // Writes after the snapshot could not be in any backup.
        self.stop_clients().await?;
        let master = self.master();
        let overwrites_keys = false;
        let snapshot = self.save(&master, SaveKind::Snapshot, overwrites_keys).await?;
        if snapshot.is_none_or(|snapshot| !snapshot.succeeded) {
            return Err(SurvivalError::Untested(
                "Redis cannot save the snapshot that stands in for the backup".into(),
            ));
        }
        // Discard the measurements that the save has recorded.
        self.recorder.edit().capacity = None;

        self.keep_only_snapshot(&master, &restore.file).await?;
        self.inject_fault(RedisFaultKind::Kill, &[master]).await
    }

    /// Renames the snapshot to `restored_name`, and deletes the append-only files.
    async fn keep_only_snapshot(&self, master: &Member, restored_name: &str) -> Result {
        let shard = self.observation().shards[0].clone();
        let data_dir = shard.persistence.directory.as_str();
        let [snapshot, aof_dir, aof_file] = shard.data_files();
        let command =
            ["sh", "-c", REPLACE_SCRIPT, data_dir, snapshot, restored_name, aof_dir, aof_file];

        let output = self.target().exec(&self.deployment.container(master), &command, b"").await?;
        if output.code != 0 {
            return Err(SurvivalError::Untested(format!(
                "the data files cannot be replaced: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            )));
        }
        Ok(())
    }
}
