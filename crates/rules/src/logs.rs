//! Searches the logs of Redis and Sentinel, for the rules that explain what a run saw. Each variant
//! of [`Logged`] stands for one known log message.

use redis_conformance_observation::{observation::ContainerLog, wordings::Logged};

/// A line in the log format of Redis: `1:M 25 Dec 2026 12:42:48.123 * Ready`.
struct StampedLine<'l> {
    /// The day of the month.
    day: &'l str,
    time: &'l str,
    message: &'l str,
}

impl<'l> StampedLine<'l> {
    /// Returns `None` if the line has another format.
    fn parse(line: &'l str) -> Option<Self> {
        // The message is the seventh part, and may have spaces itself.
        let parts: Vec<&str> = line.splitn(7, ' ').collect();
        let [process, day, _month, _year, time, level, message] = parts[..] else { return None };
        let is_from_redis = process.contains(':') && matches!(level, "." | "-" | "*" | "#");
        is_from_redis.then_some(Self { day, time, message })
    }
}

/// Returns the line without its time stamp.
pub(super) fn message(line: &str) -> &str {
    StampedLine::parse(line).map_or(line, |stamped| stamped.message).trim()
}

/// Whether the time stamps show that `first` was not written after `second`.
pub(super) fn in_order(first: &str, second: &str) -> bool {
    match (StampedLine::parse(first), StampedLine::parse(second)) {
        (Some(first), Some(second)) => first.day == second.day && first.time <= second.time,
        _ => false,
    }
}

/// Whether the line contains one of these texts.
pub(super) fn has_any(line: &str, texts: &[&str]) -> bool {
    texts.iter().any(|text| line.contains(text))
}

/// Returns the line that reports a complete snapshot at shutdown.
pub(super) fn final_save(log: &ContainerLog) -> Option<&str> {
    log.lines
        .iter()
        .map(String::as_str)
        .skip_while(|line| !Logged::FinalSave.is_in(line))
        .find(|line| Logged::Saved.is_in(line))
}

/// The time in which one Redis process accepted connections, between two lines of its log.
struct ServingPeriod<'l> {
    log: &'l ContainerLog,
    ready_line: &'l str,
    end_line: &'l str,
}

impl<'l> ServingPeriod<'l> {
    /// Returns `None` if the Redis never became ready.
    fn from_log(log: &'l ContainerLog) -> Option<Self> {
        let ready_line = log.find(Logged::Ready)?;

        // A Redis that was killed ran at least until its last line.
        let last_line =
            log.lines.iter().map(String::as_str).rfind(|line| StampedLine::parse(line).is_some());
        let end_line = log.find(Logged::ShutdownBegins).or(last_line)?;
        Some(Self { log, ready_line, end_line })
    }

    /// Whether a line of any log was written in this period.
    fn includes(&self, line: &str) -> bool {
        in_order(self.ready_line, line) && in_order(line, self.end_line)
    }
}

/// Finds two pods whose Redis served at the same time. Returns the log of the old Redis, and that
/// of the new one, which became ready while the old one accepted connections.
pub fn overlap<'l>(logs: impl Iterator<Item = &'l ContainerLog>) -> Option<[&'l ContainerLog; 2]> {
    let periods: Vec<_> = logs.filter_map(ServingPeriod::from_log).collect();
    for old in &periods {
        for new in &periods {
            if new.log.pod != old.log.pod && old.includes(new.ready_line) {
                return Some([old.log, new.log]);
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::{ContainerLog, overlap};
    use rstest::rstest;

    fn log(pod: &str, ready: u8, later: &[(u8, &str)]) -> ContainerLog {
        let line = |(ms, text): (u8, &str)| format!("1:M 25 Dec 2026 12:42:48.{ms:03} * {text}");
        let lines = [(ready, "Ready to accept connections tcp")]
            .into_iter()
            .chain(later.iter().copied())
            .map(line)
            .collect();
        ContainerLog { pod: pod.into(), lines, ..ContainerLog::default() }
    }

    #[rstest]
    #[case::stops_a_millisecond_late(&[(6, "User requested shutdown...")], true)]
    #[case::stops_in_time(&[(4, "User requested shutdown...")], false)]
    #[case::only_saves(&[(4, "User requested shutdown..."), (6, "DB saved on disk")], false)]
    #[case::is_killed_late(&[(6, "Background saving started")], true)]
    #[case::is_killed(&[], false)]
    fn two_logs_overlap_if_the_old_redis_serves_when_the_new_one_is_ready(
        #[case] later: &[(u8, &str)],
        #[case] overlaps: bool,
    ) {
        let (old, new) = (log("old", 1, later), log("new", 5, &[(9, "Background saving started")]));
        for logs in [[&old, &new], [&new, &old]] {
            assert_eq!(overlap(logs.into_iter()), overlaps.then_some([&old, &new]));
        }
    }
}
