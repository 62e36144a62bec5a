//! Finds from the polls in the log when Redis recovered, and whether that was in time.

use super::entry::{Entry, Fact, Health};
use std::time::{Duration, Instant};

/// Two polls that follow each other are at most this far apart, even if a server is silent.
pub const POLL_GAP: Duration = Duration::from_secs(2);

/// What counts as a recovery.
#[derive(Clone, Copy, Debug)]
pub enum Condition {
    /// Each Redis pod is ready.
    Ready,
    /// The deployment is as healthy as before the faults.
    Recovered,
    /// Each shard has a master that accepts writes and is not under a lasting fault.
    Writable,
    /// Each shard has a ready master that answers.
    Reachable,
}

/// When a [`Condition`] became true. The exact moment lies between two polls.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The last poll at which the condition did not hold.
    pub last_failing_poll: Option<Instant>,
    /// The first poll since which the condition has held; `None` if it does not hold now.
    pub held_since: Option<Instant>,
    /// A lower bound of the time for which the condition did not hold: the total time between
    /// successive polls at which it did not.
    pub failed_at_least: Duration,
    /// An upper bound of that time. It adds the gaps to the polls before and after the failing
    /// polls.
    pub failed_at_most: Duration,
}

/// How a recovery compares with its limit, and how long it took at most.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timing {
    InTime(Duration),
    Late(Duration),
    /// It was seen after the limit, but no poll shows that it was late.
    Unwatched,
}

impl Recovery {
    /// Returns what the polls since the last fault or healing among these entries have shown.
    pub(super) fn of(entries: &[Entry], condition: Condition) -> Self {
        let starts_again = |entry: &Entry| {
            matches!(
                entry.fact,
                Fact::RunBegan | Fact::Injected(_) | Fact::Disturbed | Fact::Healed
            )
        };

        let mut recovery = Self::default();
        let mut previous_poll = None;
        for entry in entries.rsplit(starts_again).next().unwrap_or_default() {
            if let Fact::Polled(health) = entry.fact {
                let gap = entry.at - previous_poll.replace(entry.at).unwrap_or(entry.at);
                recovery.add_poll(entry.at, gap, health, condition);
            }
        }
        recovery
    }

    /// `gap` is the time since the previous poll.
    fn add_poll(&mut self, at: Instant, gap: Duration, health: Health, condition: Condition) {
        let (holds, was_interrupted) = match condition {
            Condition::Ready => (health.is_ready, health.has_process_ended),
            Condition::Recovered => (health.is_recovered, health.has_process_ended),
            Condition::Writable => (health.is_writable, health.has_master_ended),
            Condition::Reachable => (health.is_reachable, health.has_master_ended),
        };
        let held_before = self.held_since.is_some();
        if held_before && holds && !was_interrupted {
            return;
        }

        self.failed_at_most += gap;
        self.held_since = holds.then_some(at);
        if !holds {
            self.last_failing_poll = Some(at);
        }
        if !holds && !held_before {
            self.failed_at_least += gap;
        }
    }

    /// Holds the time since `began` to the limit. A recovery that no poll saw lasts until `now`.
    pub fn timing(&self, began: Instant, limit: Duration, now: Instant) -> Timing {
        let at_most = self.held_since.unwrap_or(now) - began;
        let at_least = self.last_failing_poll.unwrap_or(began) - began;
        if at_most <= limit {
            return Timing::InTime(at_most);
        }

        // It was late if a poll after the limit still saw the problem, or if polls followed each
        // other closely. But with a limit of 5 s, a failing poll at 1 s and no other poll until
        // 30 s, it may have been in time.
        let was_watched_closely = at_most <= at_least + POLL_GAP;
        if at_least > limit || was_watched_closely {
            Timing::Late(at_most)
        } else {
            Timing::Unwatched
        }
    }
}
