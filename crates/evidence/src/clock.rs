//! The clock for the evidence of a run, which is the timelines and logs that it stores. It gives
//! the time since the run began, and the wall-clock time.

use redis_conformance_base::time::written;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The clock of a run.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    started: Instant,
    wall: SystemTime,
}

impl Clock {
    /// Starts the clock.
    #[must_use]
    pub fn start() -> Self {
        Self { started: Instant::now(), wall: SystemTime::now() }
    }

    /// When the run began.
    #[must_use]
    pub fn began(&self) -> SystemTime {
        self.wall
    }

    /// Time since the run began.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.started.elapsed()
    }

    /// Time from the beginning of the run until this moment.
    #[must_use]
    pub fn at(&self, moment: Instant) -> Duration {
        moment - self.started
    }

    /// Returns the wall-clock time as the start plus the elapsed time, so it never steps back.
    #[must_use]
    pub fn wall(&self) -> SystemTime {
        self.wall + self.elapsed()
    }
}

/// A name for a run that sorts by time and fits into the name of a namespace:
/// `20260131-120000-3f9a`.
#[must_use]
pub fn run_id(time: SystemTime, process_id: u32) -> String {
    // Runs that start in the same second may also share a process id (each is 1 in its namespace).
    // The fraction of the second distinguishes them.
    let nanoseconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().subsec_nanos();
    // The multiplication mixes the bits, and the shift keeps four hexadecimal digits.
    let tail = (nanoseconds ^ process_id).wrapping_mul(0x9e37_79b1) >> 16;
    format!("{}-{tail:04x}", written(time, "%Y%m%d-%H%M%S"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_named_by_its_time() {
        let moment = UNIX_EPOCH + Duration::from_secs(1_767_225_599);
        let id = run_id(moment, 1);
        assert!(id.starts_with("20251231-235959-") && id.len() == 20, "{id}");
        assert_ne!(id, run_id(moment + Duration::from_nanos(100), 1));
    }
}
