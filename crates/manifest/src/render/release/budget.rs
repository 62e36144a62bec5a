//! Limits the time that is spent on advice about a Helm release: the search for chart values that
//! fix a finding. Each step of that search renders the chart.
//!
//! Time spent waiting for a processor does not count, so a busy machine gives the same advice.

use nix::sys::{
    resource::{UsageWho, getrusage},
    time::TimeValLike as _,
};
use std::time::{Duration, Instant};

/// The time for all advice about one release.
const TIME_LIMIT: Duration = Duration::from_secs(8);

/// Tracks the time of the steps of a search. No time is counted until [`Self::resume`] is called.
#[derive(Debug, Default)]
pub struct AdviceBudget {
    spent: Duration,
    /// The duration of the longest step so far. The next step may take as long.
    longest: Duration,
    step_start: Option<StepStart>,
    /// Whether the last step that was asked for has been refused.
    pub is_exhausted: bool,
}

#[derive(Clone, Copy, Debug)]
struct StepStart {
    clock: Instant,
    /// `None` if the system did not report it.
    processor_time: Option<Duration>,
}

impl AdviceBudget {
    /// Starts to time a step.
    pub fn resume(&mut self) {
        self.step_start =
            Some(StepStart { clock: Instant::now(), processor_time: processor_time() });
    }

    /// Counts the time of the current step, and starts to time the next.
    pub fn end_step(&mut self) {
        let Some(start) = self.step_start else { return };
        let processor_elapsed = match (processor_time(), start.processor_time) {
            (Some(now), Some(at_start)) => now.saturating_sub(at_start),
            _ => Duration::MAX,
        };
        let used = processor_elapsed.min(start.clock.elapsed());

        self.spent += used;
        self.longest = self.longest.max(used);
        self.resume();
    }

    /// Ends the current step, and returns whether another would still end within the limit.
    pub(super) fn allows_step(&mut self) -> bool {
        self.end_step();
        self.is_exhausted = self.spent + self.longest > TIME_LIMIT;
        !self.is_exhausted
    }
}

/// Returns the processor time of this process and of its children that have ended.
fn processor_time() -> Option<Duration> {
    let own = processor_micros(UsageWho::RUSAGE_SELF)?;
    let children = processor_micros(UsageWho::RUSAGE_CHILDREN)?;
    Some(Duration::from_micros(own + children))
}

fn processor_micros(who: UsageWho) -> Option<u64> {
    let usage = getrusage(who).ok()?;
    let total = usage.user_time() + usage.system_time();
    u64::try_from(total.num_microseconds()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_step_begins_that_would_end_too_late() {
        let allows = |spent| {
            AdviceBudget { spent, longest: TIME_LIMIT / 3, ..AdviceBudget::default() }.allows_step()
        };
        assert_eq!([TIME_LIMIT / 2, TIME_LIMIT * 3 / 4].map(allows), [true, false]);
    }
}
