//! Judges whether a workload listens to Redis again after a fault.
//!
//! A workload listens if it has connections that are blocked waiting for a job, or that are
//! subscribed to a channel. After the fault it must get back to as many as before, and keep them.

#[cfg(test)]
mod tests;

use crate::survival::listening::{
    ListeningLevel, ListeningRecord, ListeningSample, ListeningWorkload, SlowestPodState,
};
use serde::{Deserialize, Serialize};
use std::fmt;

/// How long a workload must keep listening. A stuck worker may still block for a moment.
pub(in crate::survival) const STEADY_MS: u64 = 5000;
const FEWEST_SAMPLES: usize = 6;
/// The number of errors from which a worker counts as refused. A healthy worker may get an error or
/// two, such as NOGROUP before it creates its group again.
const REPEATED_ERRORS: u64 = 5;

/// The result for one workload, ordered from best to worst.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "kebab-case")]
pub(crate) enum ListeningResult {
    #[serde(rename = "listens-again")]
    Again {
        after_ms: u64,
        restarts: u64,
        exit_code: Option<i32>,
    },
    /// The workload runs and shows no sign of being a worker.
    NoWorker {
        reason: String,
    },
    NotTested {
        reason: String,
    },
    /// The workload exited, and nothing restarts it.
    Exits {
        exit_code: i32,
    },
    #[serde(rename = "never-listens-again")]
    Never,
}

impl ListeningResult {
    pub(crate) fn reason_mut(&mut self) -> Option<&mut String> {
        if let Self::NoWorker { reason } | Self::NotTested { reason } = self {
            Some(reason)
        } else {
            None
        }
    }

    /// Whether the workload listens again; `None` if that is unknown.
    pub(crate) fn verdict(&self) -> Option<bool> {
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
                write!(f, "listens again after {}.{} s", after_ms / 1000, after_ms % 1000 / 100)?;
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

/// Returns the samples of the last `STEADY_MS`, and at least `FEWEST_SAMPLES` of them. Returns
/// `None` if there are too few samples, or if they do not cover that time.
fn recent_samples(samples: &[ListeningSample]) -> Option<&[ListeningSample]> {
    let end_ms = samples.last()?.at_ms;
    let start_by_time = samples.iter().rposition(|sample| sample.at_ms + STEADY_MS <= end_ms)?;
    let start_by_count = samples.len().checked_sub(FEWEST_SAMPLES)?;
    Some(&samples[start_by_time.min(start_by_count)..])
}

/// Returns the level that four in five of the recent samples reach. Not all of them can, because a
/// worker is not blocked between two of its commands.
pub(crate) fn usual_level(samples: &[ListeningSample]) -> ListeningLevel {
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
    fn takes_jobs(&self) -> bool {
        self.before.iter().any(|sample| sample.level.blocked > 0 || sample.popped_s.is_some())
    }

    /// Returns the level at which the workload listened before the fault; `None` if it did not
    /// listen steadily.
    pub(crate) fn baseline(&self) -> Option<ListeningLevel> {
        let level = usual_level(&self.before);
        // For a workload that takes jobs, subscriptions alone prove nothing.
        if level.blocked == 0 && self.takes_jobs() {
            return None;
        }
        level.listens().then_some(level)
    }

    /// Whether all pods of the workload are connected, and it has stopped adding listeners.
    pub(in crate::survival) fn has_settled(&self) -> bool {
        let Some(baseline) = self.baseline() else { return false };
        let Some(latest) = self.before.last() else { return false };
        latest.pods == SlowestPodState::Connected
            && latest.level == baseline
            && steady_since(&self.before, baseline).is_some()
    }

    /// Returns the number of restarts since the fault.
    pub(crate) fn restarts(&self) -> u64 {
        match (self.before.last(), self.after.last()) {
            (Some(before), Some(after)) => after.restarts.saturating_sub(before.restarts),
            _ => 0,
        }
    }

    /// Returns `Exits` if the workload ran before the fault, has failed since, and is not
    /// restarted. It then takes no more jobs, whether it blocked or polled for them.
    fn fatal_exit(&self) -> Option<ListeningResult> {
        let last_before = self.before.last()?;
        let was_up = last_before.pods >= SlowestPodState::Running && last_before.restarts == 0;
        if self.obstacle.is_some() || !was_up {
            return None;
        }

        match self.final_result()? {
            ListeningResult::Exits { exit_code } if exit_code != 0 => {
                Some(ListeningResult::Exits { exit_code })
            }
            _ => None,
        }
    }

    /// Returns the result if more samples cannot change it, and `None` otherwise.
    pub(in crate::survival) fn final_result(&self) -> Option<ListeningResult> {
        let latest = self.after.last()?;
        let restarts = self.restarts();
        let has_exited_since_fault = restarts > 0 || latest.pods < SlowestPodState::Running;
        let exit_code = if has_exited_since_fault { self.last_exit } else { None };

        if let Some(exit_code) = exit_code
            && !self.restart.restarts_after(exit_code)
        {
            return Some(ListeningResult::Exits { exit_code });
        }

        let after_ms = steady_since(&self.after, self.baseline()?)?;
        Some(ListeningResult::Again { after_ms, restarts, exit_code })
    }
}

impl ListeningRecord {
    /// Returns the result for one workload at the end of the run.
    pub(crate) fn check(&self, listener: &ListeningWorkload) -> ListeningResult {
        let certain_result = listener
            .fatal_exit()
            .or_else(|| self.untestable(listener))
            .or_else(|| listener.final_result());
        if let Some(result) = certain_result {
            return result;
        }

        match recent_samples(&listener.after) {
            None => ListeningResult::NotTested {
                reason: "Redis did not answer CLIENT LIST after the fault".into(),
            },
            Some(recent) if self.is_busy(listener, recent) => {
                ListeningResult::NotTested { reason: "it is busy or polls since the fault".into() }
            }
            Some(_) => ListeningResult::Never,
        }
    }

    /// Returns a result that says why a fault cannot show anything about this workload; `None` if
    /// the workload can be tested.
    pub(crate) fn untestable(&self, listener: &ListeningWorkload) -> Option<ListeningResult> {
        if let Some(obstacle) = &listener.obstacle {
            return Some(ListeningResult::NotTested { reason: obstacle.clone() });
        }
        if listener.baseline().is_some() && !self.has_unexplained_pops() {
            return None;
        }

        let last_before = listener.before.last().copied().unwrap_or_default();
        if last_before.pods < SlowestPodState::Running || last_before.restarts > 1 {
            let trouble = listener.trouble.as_deref().unwrap_or("it has no pod");
            return Some(ListeningResult::NotTested {
                reason: format!("it does not start: {trouble}"),
            });
        }

        let is_connected = last_before.connections > 0;
        if !is_connected && let Some(address) = &self.other_address {
            let reason = format!(
                "Redis sees a listener at {address} and none at its pods; a proxy may hide their \
                 addresses"
            );
            return Some(ListeningResult::NotTested { reason });
        }

        let listened_at_times = listener.before.iter().any(|sample| sample.level.listens());
        if listener.takes_jobs() || listened_at_times {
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

    /// Whether Redis served blocking pops, although no client was seen to take jobs. Any of the
    /// workloads may then be taking jobs unseen.
    fn has_unexplained_pops(&self) -> bool {
        self.served_pops
            && self.other_address.is_none()
            && !self.workloads.iter().any(ListeningWorkload::takes_jobs)
    }

    /// Whether the workload listens now and then, or keeps asking for jobs without being refused.
    fn is_busy(&self, listener: &ListeningWorkload, recent: &[ListeningSample]) -> bool {
        let level_before = usual_level(&listener.before);
        if usual_level(recent).subscriptions < level_before.subscriptions {
            return false;
        }

        let is_refused = self.errors_of(listener).values().sum::<u64>() >= REPEATED_ERRORS;
        let mut active_samples = 0;
        for sample in recent {
            let popped_recently =
                sample.popped_s.is_some_and(|seconds| seconds * 1000 <= 2 * STEADY_MS);
            if sample.level.reaches(level_before) || (popped_recently && !is_refused) {
                active_samples += 1;
            }
        }
        active_samples > recent.len() / 5
    }
}
