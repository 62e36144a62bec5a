//! Lets the runs of `gate` start in the order in which they ask, while the machine has room.

use anyhow::Context as _;
use redis_conformance_base::wait::pause;
use redis_conformance_scenario::run::{ROOM_POLL_INTERVAL, Room, RoomLimits, RoomShare};
use std::{fs, path::PathBuf};
use tempfile::{NamedTempFile, TempPath};
use tokio::sync::Mutex;

/// The one room of all runs.
pub(super) struct RunAdmission {
    /// Holds the file of each run's [`RoomShare`].
    folder: PathBuf,
    room: Mutex<Room>,
}

impl RunAdmission {
    pub(super) fn new(limits: RoomLimits, folder: PathBuf) -> Self {
        // The gate runs no pods itself, so its own file never exists.
        let share = RoomShare::new(folder.join("gate"));
        Self { folder, room: Mutex::new(Room::new(limits, Some(share))) }
    }

    /// Waits for room, and returns the file of a new run's share. The run counts for one job until
    /// it records another number, and for none once the file is dropped.
    pub(super) async fn admit(&self) -> anyhow::Result<TempPath> {
        fs::create_dir_all(&self.folder).context("there is no temporary folder")?;
        let mut room = self.room.lock().await;
        while !room.admits(0) {
            pause(ROOM_POLL_INTERVAL).await;
        }

        let file = NamedTempFile::new_in(&self.folder).context("there is no temporary file")?;
        RoomShare::new(file.path().to_owned()).record(1);
        Ok(file.into_temp_path())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    #[tokio::test(start_paused = true)]
    async fn a_run_waits_until_the_others_leave_room() {
        let folder = tempfile::tempdir().unwrap();
        let admission = RunAdmission::new(RoomLimits::fixed(4), folder.path().join("room"));
        let first = admission.admit().await.unwrap();
        let second = admission.admit().await.unwrap();

        RoomShare::new(first.to_path_buf()).record(3);
        assert!(admission.admit().now_or_never().is_none());
        drop(second);
        assert!(admission.admit().now_or_never().is_some());
    }
}
