//! Formats and parses wall-clock times, always in UTC, and parses durations.

use k8s_openapi::jiff::{SignedDuration, Timestamp, fmt::strtime};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Formats a time with milliseconds, for evidence and reports: `2026-01-31T12:00:00.250Z`.
#[must_use]
pub fn rfc3339(time: SystemTime) -> String {
    written(time, "%Y-%m-%dT%H:%M:%S.%3fZ")
}

/// Formats a time in whole seconds, as the API server does: `2026-01-31T12:00:00Z`.
#[must_use]
pub fn in_seconds(time: SystemTime) -> String {
    written(time, "%Y-%m-%dT%H:%M:%SZ")
}

/// Formats a time with a `strftime` format. A time before 1970 becomes the Unix epoch.
#[must_use]
pub fn written(time: SystemTime, format: &str) -> String {
    strtime::format(format, timestamp(time)).unwrap_or_default()
}

/// Returns the current time. It replaces `Timestamp::now`, which needs a feature of jiff that only
/// the Kubernetes client turns on.
pub fn now() -> Timestamp {
    timestamp(SystemTime::now())
}

fn timestamp(time: SystemTime) -> Timestamp {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp::new(since_epoch.as_secs().cast_signed(), since_epoch.subsec_nanos().cast_signed())
        .unwrap_or(Timestamp::MAX)
}

/// Parses an RFC 3339 time, rounded down to a second. `None` if it is invalid or before 1970.
#[must_use]
pub fn read(text: &str) -> Option<SystemTime> {
    let seconds = u64::try_from(text.parse::<Timestamp>().ok()?.as_second()).ok()?;
    Some(UNIX_EPOCH + Duration::from_secs(seconds))
}

/// Reads a length of time: `15s`, `500ms`, `1m30s`.
pub fn duration(text: &str) -> Result<Duration, String> {
    text.parse::<SignedDuration>()
        .and_then(Duration::try_from)
        .map_err(|_| "expected a time with a unit, such as 15s or 500ms".into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case(0, "1970-01-01T00:00:00.000Z")]
    #[case(951_782_399_999, "2000-02-28T23:59:59.999Z")]
    #[case(951_782_400_000, "2000-02-29T00:00:00.000Z")]
    #[case(1_709_164_800_250, "2024-02-29T00:00:00.250Z")]
    #[case(4_107_542_400_007, "2100-03-01T00:00:00.007Z")]
    fn dates_are_those_of_the_calendar(#[case] milliseconds: u64, #[case] expected: &str) {
        assert_eq!(rfc3339(UNIX_EPOCH + Duration::from_millis(milliseconds)), expected);
    }

    #[rstest]
    #[case("1970-01-01T00:00:01Z", Some(1))]
    #[case("1970-01-01T00:00:01.5Z", Some(1))]
    #[case("1970-01-01T02:00:01+02:00", Some(1))]
    #[case("1969-12-31T23:59:59Z", None)]
    #[case("yesterday", None)]
    fn a_time_is_read_to_the_second(#[case] text: &str, #[case] seconds: Option<u64>) {
        assert_eq!(read(text), seconds.map(|seconds| UNIX_EPOCH + Duration::from_secs(seconds)));
    }

    #[test]
    fn the_api_servers_times_have_no_fractions() {
        assert_eq!(in_seconds(UNIX_EPOCH + Duration::from_millis(1500)), "1970-01-01T00:00:01Z");
    }
}
