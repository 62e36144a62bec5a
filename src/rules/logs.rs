//! Searches the logs of Redis and Sentinel.

use crate::survival::{observation::Log, wordings::Logged};

/// Splits `1:M 25 Dec 2026 12:42:48.123 * Ready` into day, time and message.
fn split(line: &str) -> Option<(&str, &str, &str)> {
    match line.splitn(7, ' ').collect::<Vec<_>>()[..] {
        [process, day, _, _, time, "." | "-" | "*" | "#", message] if process.contains(':') => {
            Some((day, time, message))
        }
        _ => None,
    }
}

/// The line without its time stamp.
pub(super) fn message(line: &str) -> &str {
    split(line).map_or(line, |(_, _, message)| message).trim()
}

/// Whether the time stamps show that `first` was not written after `second`.
pub(super) fn in_order(first: &str, second: &str) -> bool {
    split(first)
        .zip(split(second))
        .is_some_and(|(first, second)| first.0 == second.0 && first.1 <= second.1)
}

pub(super) fn has_any(line: &str, texts: &[&str]) -> bool {
    texts.iter().any(|text| line.contains(text))
}

/// The line that reports a complete snapshot at shutdown.
pub(super) fn final_save(log: &Log) -> Option<&str> {
    log.lines
        .iter()
        .map(String::as_str)
        .skip_while(|line| !Logged::FinalSave.is_in(line))
        .find(|line| Logged::Saved.is_in(line))
}

/// Two logs of which the second Redis became ready while the first accepted connections.
pub(crate) fn overlap<'l>(logs: impl Iterator<Item = &'l Log>) -> Option<[&'l Log; 2]> {
    let serving = |log: &'l Log| {
        // A Redis that was killed ran at least until its last line.
        let last = log.lines.iter().map(String::as_str).rfind(|line| split(line).is_some());
        Some((log, log.find(Logged::Ready)?, log.find(Logged::ShutdownBegins).or(last)?))
    };
    let spans: Vec<_> = logs.filter_map(serving).collect();
    spans.iter().find_map(|(old, from, until)| {
        let (new, ..) = spans.iter().find(|(new, ready, _)| {
            new.pod != old.pod && in_order(from, ready) && in_order(ready, until)
        })?;
        Some([*old, *new])
    })
}

#[cfg(test)]
mod tests {
    use super::{Log, overlap};
    use rstest::rstest;

    fn log(pod: &str, ready: u8, later: &[(u8, &str)]) -> Log {
        let line = |(ms, text): (u8, &str)| format!("1:M 25 Dec 2026 12:42:48.{ms:03} * {text}");
        let lines = [(ready, "Ready to accept connections tcp")]
            .into_iter()
            .chain(later.iter().copied())
            .map(line)
            .collect();
        Log { pod: pod.into(), lines, ..Log::default() }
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
