//! Formats the age of an object as in the `AGE` column of `kubectl`.

use redis_conformance_base::time;
use std::time::SystemTime;

const MINUTE: i64 = 60;
const HOUR: i64 = 60 * MINUTE;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;

/// Returns the time since a timestamp, such as `5s`, `3m10s` or `2d`. Returns `<unknown>` if the
/// timestamp is invalid.
pub(super) fn since(timestamp: &str) -> String {
    match time::read(timestamp) {
        Some(then) => format_age(unix_seconds(SystemTime::now()) - unix_seconds(then)),
        None => String::from("<unknown>"),
    }
}

fn unix_seconds(moment: SystemTime) -> i64 {
    let since_epoch = moment.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    since_epoch.as_secs().cast_signed()
}

/// Formats an age in one or two units. The greater the age, the coarser the units.
fn format_age(seconds: i64) -> String {
    let minutes = seconds / MINUTE;
    let hours = seconds / HOUR;
    let days = seconds / DAY;
    let years = seconds / YEAR;

    if seconds < -1 {
        String::from("<invalid>")
    } else if seconds <= 0 {
        String::from("0s")
    } else if minutes < 2 {
        format!("{seconds}s")
    } else if minutes < 10 {
        two_units(minutes, "m", seconds % 60, "s")
    } else if hours < 3 {
        format!("{minutes}m")
    } else if hours < 8 {
        two_units(hours, "h", minutes % 60, "m")
    } else if days < 2 {
        format!("{hours}h")
    } else if days < 8 {
        two_units(days, "d", hours % 24, "h")
    } else if years < 2 {
        format!("{days}d")
    } else if years < 8 {
        two_units(years, "y", days % 365, "d")
    } else {
        format!("{years}y")
    }
}

/// Formats an age like `3m10s`, or like `3m` if the smaller amount is zero.
fn two_units(big: i64, big_unit: &str, small: i64, small_unit: &str) -> String {
    match small {
        0 => format!("{big}{big_unit}"),
        _ => format!("{big}{big_unit}{small}{small_unit}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case(-5, "<invalid>")]
    #[case(0, "0s")]
    #[case(119, "119s")]
    #[case(190, "3m10s")]
    #[case(3600, "60m")]
    #[case(10_800, "3h")]
    #[case(90_000, "25h")]
    #[case(180_000, "2d2h")]
    #[case(8_640_000, "100d")]
    fn an_age_is_short(#[case] seconds: i64, #[case] expected: &str) {
        assert_eq!(format_age(seconds), expected);
    }

    #[test]
    fn now_is_no_time_ago() {
        assert!(["0s", "1s"].contains(&since(&time::in_seconds(SystemTime::now())).as_str()));
        assert_eq!(since("yesterday"), "<unknown>");
    }
}
