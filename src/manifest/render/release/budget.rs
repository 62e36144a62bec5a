//! Limits the time that advice takes. Waiting for a processor does not count, so a busy machine
//! gives the same advice.

use nix::sys::{
    resource::{UsageWho, getrusage},
    time::TimeValLike as _,
};
use std::time::{Duration, Instant};

/// The time for all advice about one release.
const TIME: Duration = Duration::from_secs(8);

/// It has no limit until it is resumed.
#[derive(Debug, Default)]
pub(crate) struct Budget {
    spent: Duration,
    /// The longest step so far, which the next one may take too.
    longest: Duration,
    /// The clock and the processor time when the step began.
    since: Option<(Instant, Option<Duration>)>,
    /// It has refused a step.
    pub(crate) is_exhausted: bool,
}

impl Budget {
    pub(crate) fn resume(&mut self) {
        self.since = Some((Instant::now(), processor_time()));
    }

    pub(crate) fn end_step(&mut self) {
        let Some((clock, processor)) = self.since else { return };
        let used = processor_time()
            .zip(processor)
            .map_or(Duration::MAX, |(now, then)| now.saturating_sub(then))
            .min(clock.elapsed());
        (self.spent, self.longest) = (self.spent + used, self.longest.max(used));
        self.resume();
    }

    pub(super) fn allows_step(&mut self) -> bool {
        self.end_step();
        self.is_exhausted = self.spent + self.longest > TIME;
        !self.is_exhausted
    }
}

/// Of this process and of its children that have ended.
fn processor_time() -> Option<Duration> {
    let of = |who| {
        getrusage(who).ok().and_then(|usage| {
            u64::try_from((usage.user_time() + usage.system_time()).num_microseconds()).ok()
        })
    };
    Some(Duration::from_micros(of(UsageWho::RUSAGE_SELF)? + of(UsageWho::RUSAGE_CHILDREN)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_step_begins_that_would_end_too_late() {
        let allows = |spent| Budget { spent, longest: TIME / 3, ..Budget::default() }.allows_step();
        assert_eq!([TIME / 2, TIME * 3 / 4].map(allows), [true, false]);
    }
}
