//! Measures whether the machine is idle, and whether the run waits for a processor.
//!
//! With the target `local`, the process that runs the steps also imitates the kubelet, DNS and
//! Services. When it waits for a processor, probes and Sentinel elections time out.

use std::{
    fs,
    time::{Duration, Instant},
};

/// The shortest time over which the idle share of the machine is measured.
pub(super) const MEASURING_PERIOD: Duration = Duration::from_millis(300);
/// The machine is idle if its processors were so for this share of the time. The rest is a margin,
/// because a scenario causes a part of its load long after its start.
const MIN_IDLE_SHARE: f64 = 0.3;
/// From this share of time spent waiting for a processor, the machine is not idle for this run. It
/// may be in a container with a CPU limit, on a host that has idle processors.
const BUSY_SHARE: f64 = 0.1;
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

/// The time of all processors since the machine started, in ticks.
#[derive(Clone, Copy)]
struct ProcessorTicks {
    idle: f64,
    total: f64,
}

impl ProcessorTicks {
    /// Returns `None` if the system does not count them.
    fn read() -> Option<Self> {
        Self::parse(&fs::read_to_string("/proc/stat").ok()?)
    }

    /// Waiting for the disk is not idle. The fields after the eighth repeat earlier ones.
    fn parse(stat: &str) -> Option<Self> {
        let fields = stat.lines().next()?.split_whitespace().skip(1).take(8);
        let ticks: Vec<f64> = fields.map(|field| field.parse().ok()).collect::<Option<_>>()?;
        Some(Self { idle: *ticks.get(3)?, total: ticks.iter().sum() })
    }

    fn was_idle_since(self, earlier: Self) -> bool {
        let total = self.total - earlier.total;
        total > 0.0 && self.idle - earlier.idle >= total * MIN_IDLE_SHARE
    }
}

/// Measures, period by period, whether the machine has processor time to spare for this thread.
pub(super) struct IdleMeter {
    own_load: LoadMeter,
    ticks: Option<ProcessorTicks>,
}

impl IdleMeter {
    pub(super) fn start() -> Self {
        Self { own_load: LoadMeter::start(), ticks: ProcessorTicks::read() }
    }

    /// Whether a period has just ended in which the machine was idle. Each period counts once.
    pub(super) fn take_idle_period(&mut self) -> bool {
        if self.own_load.began.elapsed() < MEASURING_PERIOD {
            return false;
        }

        let ended = std::mem::replace(self, Self::start());
        let ticks = self.ticks.zip(ended.ticks);
        ticks.is_some_and(|(now, earlier)| now.was_idle_since(earlier))
            && ended.own_load.waiting_share() < BUSY_SHARE
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case::half_idle("cpu  130 0 100 130 100 0 0 0 0 0\ncpu0 1 1 1 1", true)]
    #[case::busy("cpu  150 0 105 105 100 0 0 0 0 0", false)]
    #[case::waiting_for_the_disk("cpu  110 0 100 100 150 0 0 0 0 0", false)]
    #[case::taken_by_the_host("cpu  100 0 100 110 100 0 0 50 0 0", false)]
    #[case::counters_that_stand_still("cpu  100 0 100 100 100 0 0 0 0 0", false)]
    fn only_idle_processors_are_room(#[case] stat: &str, #[case] expected: bool) {
        let earlier = ProcessorTicks::parse("cpu  100 0 100 100 100 0 0 0 0 0").unwrap();
        assert_eq!(ProcessorTicks::parse(stat).unwrap().was_idle_since(earlier), expected);
    }
}
