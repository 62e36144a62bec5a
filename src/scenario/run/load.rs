//! Measures whether the run waits for a processor, and starts fewer scenarios while it does.
//!
//! On `local`, the process that runs the steps is also kubelet, DNS and Service. When it waits,
//! probes and elections time out.

use std::{
    fs,
    thread::available_parallelism,
    time::{Duration, Instant},
};

/// How often the number of jobs is adjusted.
pub(super) const PERIOD: Duration = Duration::from_secs(1);
/// The default of `--jobs` for each core. A run that is allowed more begins with these.
pub(crate) const JOBS_PER_CORE: u16 = 10;
/// A run keeps these under any load.
const LEAST_PER_CORE: usize = 5;
/// Shares of the time spent waiting for a processor.
const IDLE: f64 = 0.1;
const BUSY: f64 = 0.3;
const OVERLOADED: f64 = 0.5;
/// Every run is busy while its first pods start.
const SHORTEST_OVERLOAD: Duration = Duration::from_secs(15);

/// Must stay on the thread that started it.
pub(super) struct Meter {
    began: Instant,
    waited: Duration,
}

impl Meter {
    pub(super) fn start() -> Self {
        Self { began: Instant::now(), waited: time_in_run_queue() }
    }

    fn waiting_share(&self) -> f64 {
        time_in_run_queue().saturating_sub(self.waited).div_duration_f64(self.began.elapsed())
    }

    /// Says so if the machine has been overloaded since the start.
    pub(super) fn overload(&self) -> Option<String> {
        let share = self.waiting_share();
        let is_overloaded = share >= OVERLOADED && self.began.elapsed() >= SHORTEST_OVERLOAD;
        is_overloaded
            .then(|| format!("the run waited for a processor {:.0} % of the time", share * 100.0))
    }
}

/// Zero where the kernel does not count it.
fn time_in_run_queue() -> Duration {
    let Ok(counters) = fs::read_to_string("/proc/thread-self/schedstat") else {
        return Duration::ZERO;
    };
    counters
        .split(' ')
        .nth(1)
        .and_then(|nanos| nanos.parse().ok())
        .map_or(Duration::ZERO, Duration::from_nanos)
}

/// How many of the allowed jobs the machine can take. It rises slowly, because a scenario causes
/// most of its load after its start.
pub(super) struct Throttle {
    pub(super) jobs: usize,
    least: usize,
    most: usize,
    meter: Meter,
}

impl Throttle {
    pub(super) fn up_to(most: usize) -> Self {
        Self::for_cores(most, available_parallelism().map_or(1, usize::from))
    }

    fn for_cores(most: usize, cores: usize) -> Self {
        Self {
            jobs: most.min(usize::from(JOBS_PER_CORE) * cores),
            least: most.min(LEAST_PER_CORE * cores),
            most,
            meter: Meter::start(),
        }
    }

    pub(super) fn update(&mut self) {
        if self.meter.began.elapsed() >= PERIOD {
            self.adjust(self.meter.waiting_share());
            self.meter = Meter::start();
        }
    }

    fn adjust(&mut self, waiting_share: f64) {
        if waiting_share >= BUSY {
            self.jobs = self.least.max(self.jobs * 3 / 4);
        } else if waiting_share < IDLE {
            self.jobs = self.most.min(self.jobs + 1);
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
