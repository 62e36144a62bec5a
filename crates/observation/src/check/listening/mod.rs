//! Judges whether a workload listens to Redis again after a fault.
//!
//! A workload listens if it has connections that are blocked waiting for a job, or that are
//! subscribed to a channel. These two counts are its level. After the fault it must get back to the
//! level that it had before, and stay there. A workload that listens is also called a worker.
//!
//! The input is a series of samples, taken with `CLIENT LIST` before and after the fault.

#[cfg(test)]
mod tests;

use crate::listening::{
    ListeningLevel, ListeningRecord, ListeningSample, ListeningWorkload, SlowestPodState,
};
use redis_conformance_manifest::Vocabulary;
use serde::{Deserialize, Serialize};
use std::fmt;

/// How long a workload must keep listening. A single sample is not enough, because a stuck worker
/// may still block for a moment.
pub const STEADY_MS: u64 = 5000;
/// The minimum number of samples from which a level counts as steady.
const MIN_STEADY_SAMPLES: usize = 6;
/// With this many error replies, Redis counts as refusing a worker's commands. A healthy worker may
/// get an error or two, such as NOGROUP before it creates its consumer group again.
const REPEATED_ERRORS: u64 = 5;

/// The result for one workload, ordered from best to worst.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ListeningResult {
    /// The workload listens again, `after_ms` after Redis recovered. If it exited in between,
    /// `exit_code` is set.
    Again { after_ms: u64, restarts: u64, exit_code: Option<i32> },
    /// The workload runs and shows no sign of being a worker.
    NoWorker { reason: String },
    /// The test cannot show whether the workload listens again.
    NotTested { reason: String },
    /// The workload exited, and nothing restarts it.
    Exits { exit_code: i32 },
    /// The workload has not returned to its earlier level by the end of the test.
    Never,
}

impl ListeningResult {
    /// Returns the reason why the workload was not tested; `None` if it was tested.
    pub fn reason_mut(&mut self) -> Option<&mut String> {
        if let Self::NoWorker { reason } | Self::NotTested { reason } = self {
            Some(reason)
        } else {
            None
        }
    }

    /// Whether the workload listens again; `None` if that is unknown.
    pub fn is_listening_again(&self) -> Option<bool> {
        match self {
            Self::Again { .. } => Some(true),
            Self::NoWorker { .. } | Self::NotTested { .. } => None,
            Self::Exits { .. } | Self::Never => Some(false),
        }
    }
}

impl fmt::Display for ListeningResult {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Again { after_ms, restarts, exit_code } => {
                let seconds = after_ms / 1000;
                let tenths = after_ms % 1000 / 100;
                write!(f, "listens again after {seconds}.{tenths} s")?;
                let Some(code) = exit_code else { return Ok(()) };

                let times =
                    if *restarts > 1 { format!(" {restarts} times") } else { String::new() };
                write!(f, ": it exited with code {code} and was restarted{times}")
            }
            Self::NoWorker { reason } | Self::NotTested { reason } => {
                write!(f, "not tested: {reason}")
            }
            Self::Exits { exit_code } => write!(
                f,
                "NEVER LISTENS AGAIN: it exits with code {exit_code} and is not restarted"
            ),
            Self::Never => f.write_str("NEVER LISTENS AGAIN"),
        }
    }
}

/// Returns the samples of the last [`STEADY_MS`], and at least [`MIN_STEADY_SAMPLES`] of them.
/// Returns `None` if there are too few samples, or if they do not cover that time.
fn recent_samples(samples: &[ListeningSample]) -> Option<&[ListeningSample]> {
    let end_ms = samples.last()?.at_ms;
    let start_by_time = samples.iter().rposition(|sample| sample.at_ms + STEADY_MS <= end_ms)?;
    let start_by_count = samples.len().checked_sub(MIN_STEADY_SAMPLES)?;
    Some(&samples[start_by_time.min(start_by_count)..])
}

/// Returns the level that four in five of the recent samples reach. Even a healthy worker misses
/// that level in some samples, because it is not blocked between two of its commands.
pub fn usual_level(samples: &[ListeningSample]) -> ListeningLevel {
    let recent = recent_samples(samples).unwrap_or_default();
    ListeningLevel {
        blocked: usual_count(recent, |sample| sample.level.blocked),
        subscriptions: usual_count(recent, |sample| sample.level.subscriptions),
    }
}

/// Returns the count that four in five of the samples reach; 0 if there are none.
fn usual_count(samples: &[ListeningSample], count: fn(&ListeningSample) -> u64) -> u64 {
    let mut counts: Vec<u64> = samples.iter().map(count).collect();
    counts.sort_unstable();
    // Skip the lowest fifth. All remaining counts are at least as high as the first of them.
    counts.get(counts.len() / 5).copied().unwrap_or(0)
}

/// Returns the time of the first recent sample, if the recent samples stay at `level` without a
/// restart.
fn steady_since(samples: &[ListeningSample], level: ListeningLevel) -> Option<u64> {
    let [first, .., last] = recent_samples(samples)? else { return None };
    let is_steady = first.level.reaches(level)
        && usual_level(samples).reaches(level)
        && last.level.reaches(level);
    let has_restarted = first.restarts != last.restarts;
    (is_steady && !has_restarted).then_some(first.at_ms)
}

impl ListeningWorkload {
    /// Whether the workload asked for jobs before the fault. That is so if, in some sample, one of
    /// its connections was blocked, or its last command was a *pop*: a request for a job, such as
    /// `BRPOP`.
    fn takes_jobs(&self) -> bool {
        self.before.iter().any(|sample| sample.level.blocked > 0 || sample.popped_s.is_some())
    }

    /// Returns the level at which the workload listened before the fault; `None` if it did not
    /// listen steadily.
    pub(crate) fn baseline(&self) -> Option<ListeningLevel> {
        let level = usual_level(&self.before);
        // Take a worker that is subscribed, but is too busy with jobs to be blocked. If it stopped
        // taking jobs after the fault and only subscribed again, it would still reach this level
        // and pass. So its subscriptions alone are no baseline.
        if level.blocked == 0 && self.takes_jobs() {
            return None;
        }
        level.listens().then_some(level)
    }

    /// Whether the workload is ready for the fault: all its pods are connected, and its level has
    /// stopped rising.
    pub fn has_settled(&self) -> bool {
        let Some(baseline) = self.baseline() else { return false };
        let Some(latest) = self.before.last() else { return false };
        latest.pods == SlowestPodState::Connected
            && latest.level == baseline
            && steady_since(&self.before, baseline).is_some()
    }

    /// Returns the number of restarts since the fault.
    pub fn restarts(&self) -> u64 {
        match (self.before.last(), self.after.last()) {
            (Some(before), Some(after)) => after.restarts.saturating_sub(before.restarts),
            _ => 0,
        }
    }

    /// Returns `Exits` if the workload ran before the fault, has failed since, and is not
    /// restarted.
    ///
    /// This needs no baseline. Even a worker that only polled, and so never counted as listening,
    /// clearly takes no more jobs. An exit with code 0 does not count here, because the workload
    /// may have finished its work.
    fn fatal_exit(&self) -> Option<ListeningResult> {
        let last_before = self.before.last()?;
        let was_up = last_before.pods >= SlowestPodState::Running && last_before.restarts == 0;
        let cannot_be_watched = self.obstacle.is_some();
        if cannot_be_watched || !was_up {
            return None;
        }

        match self.result_if_final()? {
            ListeningResult::Exits { exit_code } if exit_code != 0 => {
                Some(ListeningResult::Exits { exit_code })
            }
            _ => None,
        }
    }

    /// Returns the result if more samples cannot change it, and `None` otherwise.
    pub fn result_if_final(&self) -> Option<ListeningResult> {
        let latest = self.after.last()?;
        let restarts = self.restarts();
        let has_exited_since_fault = restarts > 0 || latest.pods < SlowestPodState::Running;
        // Otherwise `last_exit` may be left over from before the fault.
        let exit_code = if has_exited_since_fault { self.last_exit } else { None };

        let restart_policy = &self.restart;
        if let Some(exit_code) = exit_code
            && !restart_policy.restarts_after(exit_code)
        {
            return Some(ListeningResult::Exits { exit_code });
        }

        // The samples after the fault count their time from the recovery of Redis.
        let after_ms = steady_since(&self.after, self.baseline()?)?;
        Some(ListeningResult::Again { after_ms, restarts, exit_code })
    }
}

impl ListeningRecord {
    /// Returns the result for one workload at the end of the run.
    pub fn check(&self, workload: &ListeningWorkload) -> ListeningResult {
        let certain_result = workload
            .fatal_exit()
            .or_else(|| self.result_if_untestable(workload))
            .or_else(|| workload.result_if_final());
        if let Some(result) = certain_result {
            return result;
        }

        // The workload is not back at its baseline. That is a failure, unless there are too few
        // samples or the workload is only busy.
        match recent_samples(&workload.after) {
            None => ListeningResult::NotTested {
                reason: "Redis did not answer CLIENT LIST after the fault".into(),
            },
            Some(recent) if self.is_busy(workload, recent) => {
                ListeningResult::NotTested { reason: "it is busy or polls since the fault".into() }
            }
            Some(_) => ListeningResult::Never,
        }
    }

    /// Returns a result that says why a fault cannot show anything about this workload; `None` if
    /// the workload can be tested.
    pub fn result_if_untestable(&self, workload: &ListeningWorkload) -> Option<ListeningResult> {
        if let Some(why_not_watched) = &workload.obstacle {
            return Some(ListeningResult::NotTested { reason: why_not_watched.clone() });
        }
        let is_testable = workload.baseline().is_some() && !self.has_unexplained_pops();
        if is_testable {
            return None;
        }

        // The workload cannot be tested. The rest of this function finds the reason.
        let last_before = workload.before.last().copied().unwrap_or_default();
        let pod = Vocabulary::new(self.of_compose).pod;
        let is_down = last_before.pods < SlowestPodState::Running;
        let keeps_restarting = last_before.restarts > 1;
        if is_down || keeps_restarting {
            let why_not_running =
                workload.trouble.clone().unwrap_or_else(|| format!("it has no {pod}"));
            return Some(ListeningResult::NotTested {
                reason: format!("it does not start: {why_not_running}"),
            });
        }

        let is_connected = last_before.connections > 0;
        // `other_address` is that of a listening client which belongs to no watched pod.
        if !is_connected && let Some(address) = &self.other_address {
            let reason = format!(
                "Redis sees a listener at {address} and none at its {pod}s; a proxy may hide their \
                 addresses"
            );
            return Some(ListeningResult::NotTested { reason });
        }

        let listened_at_times = workload.before.iter().any(|sample| sample.level.listens());
        if workload.takes_jobs() || listened_at_times {
            let reason = "it polls or is busy, so it was not steadily blocked before the fault";
            return Some(ListeningResult::NotTested { reason: reason.into() });
        }

        let reason = if is_connected {
            "it neither blocked nor subscribed before the fault; it may poll"
        } else {
            "it kept no connection to Redis before the fault"
        };
        Some(ListeningResult::NoWorker { reason: reason.into() })
    }

    /// Whether Redis served blocking pops, such as `BRPOP`, although no client was seen to take
    /// jobs.
    ///
    /// For example, a worker may be in one long job during all samples, and show only its
    /// subscription. Any of the workloads could be that worker, so none may pass on its
    /// subscriptions.
    fn has_unexplained_pops(&self) -> bool {
        let has_listener_outside_workloads = self.other_address.is_some();
        self.served_pops
            && !has_listener_outside_workloads
            && !self.workloads.iter().any(ListeningWorkload::takes_jobs)
    }

    /// Whether the workload may be below its earlier level only because it is working on jobs. In
    /// more than a fifth of the `recent` samples, it must reach that level or have just asked for a
    /// job.
    fn is_busy(&self, workload: &ListeningWorkload, recent: &[ListeningSample]) -> bool {
        let level_before = usual_level(&workload.before);
        // Working on a job does not end a subscription, so a lost one is a real failure.
        if usual_level(recent).subscriptions < level_before.subscriptions {
            return false;
        }

        // A worker that gets NOGROUP for every read keeps asking for jobs, but never receives one.
        let is_refused = self.errors_of(workload).values().sum::<u64>() >= REPEATED_ERRORS;
        let mut active_samples = 0;
        for sample in recent {
            let seconds_since_pop = sample.popped_s;
            let popped_recently =
                seconds_since_pop.is_some_and(|seconds| seconds * 1000 <= 2 * STEADY_MS);
            if sample.level.reaches(level_before) || (popped_recently && !is_refused) {
                active_samples += 1;
            }
        }
        active_samples > recent.len() / 5
    }
}
