//! Judges whether a workload listens again: it must be blocked and subscribed as before the fault,
//! and stay so.

#[cfg(test)]
mod tests;

use crate::survival::listening::{Level, Listener, Listening, Pods, Sample};
use serde::{Deserialize, Serialize};
use std::fmt;

/// A stuck worker may still block for a moment, so only this long counts.
pub(in crate::survival) const STEADY_MS: u64 = 5000;
const FEWEST_SAMPLES: usize = 6;
/// A healthy worker may get an error or two, such as NOGROUP before it creates its group again.
const REPEATED_ERRORS: u64 = 5;

/// What became of a workload, the best first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "kebab-case")]
pub(crate) enum Listens {
    #[serde(rename = "listens-again")]
    Again {
        after_ms: u64,
        restarts: u64,
        exit_code: Option<i32>,
    },
    /// It runs and shows no sign of being a worker.
    NoWorker {
        reason: String,
    },
    NotTested {
        reason: String,
    },
    /// It exited, and nothing restarts it.
    Exits {
        exit_code: i32,
    },
    #[serde(rename = "never-listens-again")]
    Never,
}

impl Listens {
    pub(crate) fn reason_mut(&mut self) -> Option<&mut String> {
        if let Self::NoWorker { reason } | Self::NotTested { reason } = self {
            Some(reason)
        } else {
            None
        }
    }

    /// Whether it listens again; `None` if that is unknown.
    pub(crate) fn verdict(&self) -> Option<bool> {
        match self {
            Self::Again { .. } => Some(true),
            Self::NoWorker { .. } | Self::NotTested { .. } => None,
            Self::Exits { .. } | Self::Never => Some(false),
        }
    }
}

impl fmt::Display for Listens {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Again { after_ms, restarts, exit_code } => {
                write!(f, "listens again after {}.{} s", after_ms / 1000, after_ms % 1000 / 100)?;
                let times =
                    if *restarts > 1 { format!(" {restarts} times") } else { String::new() };
                exit_code.iter().try_for_each(|code| {
                    write!(f, ": it exited with code {code} and was restarted{times}")
                })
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

/// The samples of the last `ms`; `None` if they do not cover that time.
fn last(samples: &[Sample], ms: u64) -> Option<&[Sample]> {
    let end = samples.last()?.at_ms;
    let first = samples.iter().rposition(|sample| sample.at_ms + ms <= end)?;
    Some(&samples[first.min(samples.len().checked_sub(FEWEST_SAMPLES)?)..])
}

/// What four in five of the last samples reach. A worker is not blocked between two of its
/// commands.
pub(crate) fn usual_level(samples: &[Sample]) -> Level {
    let usual = |count: fn(&Sample) -> u64| {
        let mut counts: Vec<u64> =
            last(samples, STEADY_MS).unwrap_or_default().iter().map(count).collect();
        counts.sort_unstable();
        counts.get(counts.len() / 5).copied().unwrap_or(0)
    };
    Level {
        blocked: usual(|sample| sample.level.blocked),
        subscriptions: usual(|sample| sample.level.subscriptions),
    }
}

/// When the last samples begin, if they stay at this level.
fn steady_since(samples: &[Sample], level: Level) -> Option<u64> {
    let [first, .., end] = last(samples, STEADY_MS)? else { return None };
    let is_steady =
        [first.level, usual_level(samples), end.level].iter().all(|seen| seen.reaches(level));
    (is_steady && first.restarts == end.restarts).then_some(first.at_ms)
}

impl Listener {
    fn takes_jobs(&self) -> bool {
        self.before.iter().any(|sample| sample.level.blocked > 0 || sample.popped_s.is_some())
    }

    /// How it listened before the fault. If it takes jobs, its subscriptions alone prove nothing.
    pub(crate) fn baseline(&self) -> Option<Level> {
        Some(usual_level(&self.before))
            .filter(|level| level.listens() && (level.blocked > 0 || !self.takes_jobs()))
    }

    /// Whether all its pods are connected, and it has stopped adding listeners.
    pub(in crate::survival) fn has_settled(&self) -> bool {
        let Some((level, end)) = self.baseline().zip(self.before.last()) else { return false };
        end.pods == Pods::Connected
            && end.level == level
            && steady_since(&self.before, level).is_some()
    }

    /// Its restarts since the fault.
    pub(crate) fn restarts(&self) -> u64 {
        self.after
            .last()
            .zip(self.before.last())
            .map_or(0, |(after, before)| after.restarts.saturating_sub(before.restarts))
    }

    /// It ran before the fault, has failed since, and nothing restarts it. Whether it blocked or
    /// polled, it takes no more jobs.
    fn fatal_exit(&self) -> Option<Listens> {
        let was_up = self.obstacle.is_none()
            && self.before.last().is_some_and(|end| end.pods >= Pods::Running && end.restarts == 0);
        self.final_result().filter(|result| {
            was_up && matches!(result, Listens::Exits { exit_code } if *exit_code != 0)
        })
    }

    /// The result, if more samples cannot change it.
    pub(in crate::survival) fn final_result(&self) -> Option<Listens> {
        let (restarts, end) = (self.restarts(), self.after.last()?);
        let exit_code = self.last_exit.filter(|_| restarts > 0 || end.pods < Pods::Running);
        match exit_code {
            Some(exit_code) if !self.restart.follows(exit_code) => {
                Some(Listens::Exits { exit_code })
            }
            _ => Some(Listens::Again {
                after_ms: steady_since(&self.after, self.baseline()?)?,
                restarts,
                exit_code,
            }),
        }
    }
}

impl Listening {
    pub(crate) fn check(&self, listener: &Listener) -> Listens {
        if let Some(result) = listener
            .fatal_exit()
            .or_else(|| self.untestable(listener))
            .or_else(|| listener.final_result())
        {
            return result;
        }
        match last(&listener.after, STEADY_MS) {
            None => Listens::NotTested {
                reason: "Redis did not answer CLIENT LIST after the fault".into(),
            },
            Some(end) if self.is_busy(listener, end) => {
                Listens::NotTested { reason: "it is busy or polls since the fault".into() }
            }
            Some(_) => Listens::Never,
        }
    }

    /// Why no fault can show anything about it.
    pub(crate) fn untestable(&self, listener: &Listener) -> Option<Listens> {
        let end = listener.before.last().copied().unwrap_or_default();
        let hides_pops = self.served_pops
            && self.other_address.is_none()
            && !self.workloads.iter().any(Listener::takes_jobs);
        let is_down = end.pods < Pods::Running || end.restarts > 1;
        let reason = match (&listener.obstacle, listener.baseline(), &self.other_address) {
            (Some(obstacle), ..) => obstacle.clone(),
            (_, Some(_), _) if !hides_pops => return None,
            _ if is_down => format!(
                "it does not start: {}",
                listener.trouble.as_deref().unwrap_or("it has no pod")
            ),
            (_, _, Some(address)) if end.connections == 0 => {
                format!(
                    "Redis sees a listener at {address} and none at its pods; a proxy may hide \
                     their addresses"
                )
            }
            _ if listener.takes_jobs()
                || listener.before.iter().any(|sample| sample.level.listens()) =>
            {
                "it polls or is busy, so it was not steadily blocked before the fault".into()
            }
            _ if end.connections == 0 => {
                return Some(Listens::NoWorker {
                    reason: "it kept no connection to Redis before the fault".into(),
                });
            }
            _ => {
                return Some(Listens::NoWorker {
                    reason: "it neither blocked nor subscribed before the fault; it may poll"
                        .into(),
                });
            }
        };
        Some(Listens::NotTested { reason })
    }

    /// Whether it listens now and then, or keeps asking for jobs without being refused.
    fn is_busy(&self, listener: &Listener, end: &[Sample]) -> bool {
        let level = usual_level(&listener.before);
        let is_refused = self.errors_of(listener).values().sum::<u64>() >= REPEATED_ERRORS;
        let asks = |sample: &Sample| {
            !is_refused && sample.popped_s.is_some_and(|seconds| seconds * 1000 <= 2 * STEADY_MS)
        };
        let active =
            end.iter().filter(|sample| sample.level.reaches(level) || asks(sample)).count();
        usual_level(end).subscriptions >= level.subscriptions && active > end.len() / 5
    }
}
