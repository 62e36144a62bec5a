//! Decides when another scenario may start: while few run, or while the machine has room.
//!
//! Up to [`RoomLimits::assured`], scenarios start under any load, so a run always makes progress.
//! Beyond that they start one by one, each after a period in which the machine was idle enough.
//! The runs of one `gate` count their jobs together, through a [`RoomShare`] each.

use super::load::{IdleMeter, MEASURING_PERIOD};
use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

/// How often a waiting scenario or run asks for room.
pub const ROOM_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Another scenario starts only while the running ones count for fewer jobs than these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoomLimits {
    /// The limit on a busy machine.
    assured: usize,
    /// The limit on an idle machine.
    max: usize,
}

impl RoomLimits {
    /// `max` wins over `assured`. Both are at least 1.
    pub fn new(assured: usize, max: usize) -> Self {
        Self { assured: assured.min(max).max(1), max: max.max(1) }
    }

    /// Returns limits that do not depend on the load.
    pub fn fixed(jobs: usize) -> Self {
        Self::new(jobs, jobs)
    }

    pub fn assured(self) -> usize {
        self.assured
    }

    pub fn max(self) -> usize {
        self.max
    }
}

/// One of the processes that count their jobs together. Each has a file in a common folder, whose
/// length is its number of jobs. The time of the folder is that of the last start.
///
/// Nothing is locked, so no process can hold another up. Two that ask at once may both start.
#[derive(Clone, Debug)]
pub struct RoomShare {
    file: PathBuf,
}

impl RoomShare {
    /// The caller creates the `file`, and removes it when the process has ended.
    pub fn new(file: PathBuf) -> Self {
        Self { file }
    }

    /// Tells the other processes how many jobs this one runs. It counts for at least one.
    pub fn record(&self, jobs: usize) {
        let file = File::options().write(true).open(&self.file);
        if let Err(error) = file.and_then(|file| file.set_len(jobs.max(1) as u64)) {
            tracing::debug!(%error, "the other runs do not count the jobs of this one");
        }
    }

    fn folder(&self) -> &Path {
        self.file.parent().unwrap_or(&self.file)
    }

    fn jobs_of_others(&self) -> io::Result<usize> {
        let mut jobs = 0_u64;
        for entry in fs::read_dir(self.folder())? {
            let entry = entry?;
            // A file that has just been removed counts for nothing.
            if entry.path() != self.file
                && let Ok(metadata) = entry.metadata()
            {
                jobs = jobs.saturating_add(metadata.len());
            }
        }
        Ok(usize::try_from(jobs).unwrap_or(usize::MAX))
    }

    /// Notes a start, unless another process has made one that no measurement covers yet.
    fn take_turn(&self) -> io::Result<bool> {
        let folder = File::open(self.folder())?;
        let since_last_start = folder.metadata()?.modified()?.elapsed();
        if since_last_start.is_ok_and(|time| time < MEASURING_PERIOD) {
            return Ok(false);
        }
        folder.set_modified(SystemTime::now())?;
        Ok(true)
    }
}

/// Admits scenarios or runs. It must stay on the thread that created it.
pub struct Room {
    limits: RoomLimits,
    share: Option<RoomShare>,
    meter: IdleMeter,
}

impl Room {
    pub fn new(limits: RoomLimits, share: Option<RoomShare>) -> Self {
        Self { limits, share, meter: IdleMeter::start() }
    }

    /// Whether another one may start beside the `own_jobs` of this process.
    pub fn admits(&mut self, own_jobs: usize) -> bool {
        let was_idle = self.meter.take_idle_period();
        self.admits_after(was_idle, own_jobs).unwrap_or_else(|error| {
            tracing::debug!(%error, "the jobs of the other runs are unknown");
            own_jobs == 0
        })
    }

    fn admits_after(&self, was_idle: bool, own_jobs: usize) -> io::Result<bool> {
        let other_jobs = self.share.as_ref().map_or(Ok(0), RoomShare::jobs_of_others)?;
        let jobs = own_jobs.saturating_add(other_jobs);
        if jobs < self.limits.assured {
            return Ok(true);
        }
        if jobs >= self.limits.max || !was_idle {
            return Ok(false);
        }
        self.share.as_ref().map_or(Ok(true), RoomShare::take_turn)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::few_run_on_a_busy_machine(9, false, true)]
    #[case::enough_run_on_a_busy_machine(10, false, false)]
    #[case::the_machine_is_idle(10, true, true)]
    #[case::the_upper_limit(64, true, false)]
    fn the_load_decides_between_the_limits(
        #[case] jobs: usize,
        #[case] was_idle: bool,
        #[case] expected: bool,
    ) {
        let room = Room::new(RoomLimits::new(10, 64), None);
        assert_eq!(room.admits_after(was_idle, jobs).unwrap(), expected);
    }

    #[test]
    fn the_upper_limit_also_lowers_what_is_assured() {
        assert_eq!(RoomLimits::new(10, 2), RoomLimits::fixed(2));
        assert_eq!(RoomLimits::new(0, 0), RoomLimits::fixed(1));
    }

    #[test]
    fn runs_count_their_jobs_together_and_take_turns() {
        let folder = tempfile::tempdir().unwrap();
        let [first, second] = ["first", "second"].map(|name| {
            let file = folder.path().join(name);
            File::create(&file).unwrap();
            RoomShare::new(file)
        });
        let room = Room::new(RoomLimits::new(10, 64), Some(second.clone()));
        first.record(6);
        second.record(3);
        assert!(room.admits_after(false, 3).unwrap());
        assert!(!room.admits_after(false, 4).unwrap());

        let last_start = || folder.path().metadata().unwrap().modified().unwrap();
        File::open(folder.path()).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
        assert!(room.admits_after(true, 4).unwrap());
        assert!(last_start() > SystemTime::UNIX_EPOCH);

        fs::remove_file(&first.file).unwrap();
        assert!(room.admits_after(false, 9).unwrap());
    }
}
