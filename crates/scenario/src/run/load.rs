//! Measures whether the run waits for a processor, and starts fewer scenarios while it does.
//!
//! With the target `local`, the process that runs the steps also imitates the kubelet, DNS and
//! Services. When it waits for a processor, probes and Sentinel elections time out.

use std::{
    fs,
    thread::available_parallelism,
    time::{Duration, Instant},
};

/// How often the number of jobs is adjusted.
pub(super) const ADJUSTMENT_PERIOD: Duration = Duration::from_secs(1);
/// The default of `--jobs` for each core. A run that is allowed more jobs starts with this many.
pub const JOBS_PER_CORE: u16 = 10;
/// The number of jobs for each core that a run keeps under any load.
const MIN_JOBS_PER_CORE: usize = 5;
/// Below this share of time spent waiting for a processor, the number of jobs rises.
const IDLE_SHARE: f64 = 0.1;
/// From this share on, the number of jobs falls.
const BUSY_SHARE: f64 = 0.3;
/// From this share on, the load may be the cause of a failure.
const OVERLOADED_SHARE: f64 = 0.5;
/// A shorter overload does not count, because every run is busy while its first pods start.
const SHORTEST_OVERLOAD: Duration = Duration::from_secs(15);

/// Measures how long the current thread waits for a processor. It must stay on the thread that
/// started it.
pub(super) struct LoadMeter {
    began: Instant,
    /// The thread's total waiting time when the measurement began.
    waited_before: Duration,
}

impl LoadMeter {
    pub(super) fn start() -> Self {
        Self { began: Instant::now(), waited_before: time_in_run_queue() }
    }

    /// Returns the share of the time since the start that the thread has spent waiting.
    fn waiting_share(&self) -> f64 {
        let waited = time_in_run_queue().saturating_sub(self.waited_before);
        waited.div_duration_f64(self.began.elapsed())
    }

    /// Returns a description of the overload, if the machine has been overloaded since the start.
    pub(super) fn overload(&self) -> Option<String> {
        let share = self.waiting_share();
        let is_overloaded = share >= OVERLOADED_SHARE && self.began.elapsed() >= SHORTEST_OVERLOAD;
        if !is_overloaded {
            return None;
        }
        Some(format!("the run waited for a processor {:.0} % of the time", share * 100.0))
    }
}

/// Returns the total time that this thread has waited for a processor, or zero if the kernel does
/// not count it.
fn time_in_run_queue() -> Duration {
    let Ok(counters) = fs::read_to_string("/proc/thread-self/schedstat") else {
        return Duration::ZERO;
    };

    // The second field is the waiting time in nanoseconds.
    let nanos = counters.split(' ').nth(1).and_then(|field| field.parse().ok());
    nanos.map_or(Duration::ZERO, Duration::from_nanos)
}

/// Adapts the number of jobs to the load of the machine.
///
/// The number rises slowly, because a scenario causes most of its load some time after its start.
pub(super) struct Throttle {
    /// The number of jobs that may run now.
    pub(super) jobs: usize,
    min_jobs: usize,
    max_jobs: usize,
    meter: LoadMeter,
}

impl Throttle {
    pub(super) fn up_to(max_jobs: usize) -> Self {
        Self::for_cores(max_jobs, available_parallelism().map_or(1, usize::from))
    }

    fn for_cores(max_jobs: usize, cores: usize) -> Self {
        Self {
            jobs: max_jobs.min(usize::from(JOBS_PER_CORE) * cores),
            min_jobs: max_jobs.min(MIN_JOBS_PER_CORE * cores),
            max_jobs,
            meter: LoadMeter::start(),
        }
    }

    /// Adjusts the number of jobs, at most once per [`ADJUSTMENT_PERIOD`].
    pub(super) fn update(&mut self) {
        if self.meter.began.elapsed() >= ADJUSTMENT_PERIOD {
            self.adjust(self.meter.waiting_share());
            self.meter = LoadMeter::start();
        }
    }

    fn adjust(&mut self, waiting_share: f64) {
        if waiting_share >= BUSY_SHARE {
            self.jobs = self.min_jobs.max(self.jobs * 3 / 4);
        } else if waiting_share < IDLE_SHARE {
            self.jobs = self.max_jobs.min(self.jobs + 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::at_first(40, &[], 20)]
    #[case::idle(40, &[0.0; 30], 40)]
    #[case::well_used(40, &[0.2; 30], 20)]
    #[case::overloaded(40, &[0.8; 30], 10)]
    #[case::idle_again(40, &[0.8, 0.8, 0.8, 0.0, 0.0], 12)]
    #[case::one_job(1, &[0.0, 0.8, 0.8], 1)]
    fn jobs_follow_the_load_on_two_cores(
        #[case] allowed: usize,
        #[case] waiting_shares: &[f64],
        #[case] expected: usize,
    ) {
        let mut throttle = Throttle::for_cores(allowed, 2);
        waiting_shares.iter().for_each(|share| throttle.adjust(*share));
        assert_eq!(throttle.jobs, expected);
    }
}
