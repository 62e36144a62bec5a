//! Searches the logs of Redis and Sentinel.

use crate::survival::observation::Log;

/// Splits `1:M 25 Dec 2026 12:42:48.123 * Ready` into day, time and message.
fn split(line: &str) -> Option<(&str, &str, &str)> {
    match line.splitn(7, ' ').collect::<Vec<_>>()[..] {
        [process, day, _, _, time, "." | "-" | "*" | "#", message] if process.contains(':') => Some((day, time, message)),
        _ => None,
    }
}

/// The line without its time stamp.
pub(super) fn message(line: &str) -> &str {
    split(line).map_or(line, |(_, _, message)| message).trim()
}

/// Whether the time stamps show that `first` was not written after `second`.
pub(super) fn in_order(first: &str, second: &str) -> bool {
    split(first).zip(split(second)).is_some_and(|(first, second)| first.0 == second.0 && first.1 <= second.1)
}

pub(super) fn has_any(line: &str, texts: &[&str]) -> bool {
    texts.iter().any(|text| line.contains(text))
}

/// The last line with one of the texts.
pub(super) fn find<'l>(log: &'l Log, texts: &[&str]) -> Option<&'l str> {
    log.lines.iter().map(String::as_str).rfind(|line| has_any(line, texts))
}

/// The line that reports a complete snapshot at shutdown.
pub(super) fn final_save(log: &Log) -> Option<&str> {
    log.lines
        .iter()
        .map(String::as_str)
        .skip_while(|line| !line.contains("Saving the final RDB"))
        .find(|line| line.contains("DB saved on disk"))
}
