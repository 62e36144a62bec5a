//! Leaves a Redis with nothing but a snapshot, where its manifests restore one.

use super::{FaultKind, Run, Save};
use crate::survival::{Error, Result};

/// Its arguments are the data directory, the snapshot, the name that the restore gives it, and the
/// two names of the append-only files.
const REPLACE: &str = r#"cd "$0" && mv "$1" .backup && rm -rf "./$3" "./$4" && mv .backup "$2""#;

impl Run {
    pub(in crate::survival) async fn restore_backup(&self) -> Result {
        let restore = match &self.plan.usage.restore {
            Some(restore) if restore.converts => Err(format!(
                "{} converts its backup, and the test has no backup to give it",
                restore.by
            )),
            Some(_) if self.view().members.len() > 1 => {
                Err("a restore is tested only for a single Redis".to_owned())
            }
            Some(restore) => Ok(restore),
            None => Err("no init container or Job restores a backup".to_owned()),
        };
        let Ok(restore) = restore.map_err(|reason| self.skip(reason)) else { return Ok(()) };
        // No backup has the writes that come after it.
        self.stop_clients().await?;
        let master = self.master();
        if self.save(&master, Save::Snapshot, false).await?.is_none_or(|saved| !saved.succeeded) {
            return Err(Error::Untested(
                "Redis cannot save the snapshot that stands in for the backup".into(),
            ));
        }
        self.observation.borrow_mut().capacity = None;
        let shard = self.observation.borrow().shards[0].clone();
        let [snapshot, folder, file] = shard.data_files();
        let command = [
            "sh",
            "-c",
            REPLACE,
            &shard.persistence.directory,
            snapshot,
            &restore.file,
            folder,
            file,
        ];
        let output = self.target().exec(&self.deployment.container(&master), &command, b"").await?;
        if output.code != 0 {
            return Err(Error::Untested(format!(
                "the data files cannot be replaced: {}",
                String::from_utf8_lossy(&output.stderr).trim()
            )));
        }
        self.inject_fault(FaultKind::Kill, &[master]).await
    }
}
