//! Parses durations in Go's syntax, which the flags of `kubectl` use: `60s`, `1h30m`, `500ms`.

use redis_conformance_base::time;
use std::time::Duration;

/// The longest time that `kubectl` waits. It also waits this long if the duration is negative.
pub(super) const LONGEST_WAIT: Duration = Duration::from_secs(7 * 24 * 3600);

/// The units that Go accepts. `time::duration` also accepts others, such as `min`, which `kubectl`
/// refuses.
const UNITS: [&str; 7] = ["ns", "us", "µs", "ms", "s", "m", "h"];

/// Parses a duration. The error is the message that Go would give.
pub(super) fn parse(text: &str) -> Result<Duration, String> {
    let invalid = || format!("invalid duration \"{text}\"");

    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    if unsigned == "0" {
        return Ok(Duration::ZERO);
    }
    if unsigned.ends_with(is_digit_or_dot) {
        return Err(format!("missing unit in duration \"{text}\""));
    }
    if !unsigned.starts_with(is_digit_or_dot) {
        return Err(invalid());
    }

    // Go accepts the units in any order, and each number may have a fraction.
    let numbers =
        unsigned.split(|letter| !is_digit_or_dot(letter)).filter(|number| !number.is_empty());
    let units = unsigned.split(is_digit_or_dot).filter(|unit| !unit.is_empty());
    let mut sum = Duration::ZERO;
    for (number, unit) in numbers.zip(units) {
        if !UNITS.contains(&unit) {
            return Err(format!("unknown unit \"{unit}\" in duration \"{text}\""));
        }
        // The leading zero is for numbers such as `.5`, which Go accepts too.
        let part = time::duration(&format!("0{number}{unit}")).map_err(|_| invalid())?;
        sum = sum.saturating_add(part);
    }

    Ok(if text.starts_with('-') { LONGEST_WAIT } else { sum })
}

fn is_digit_or_dot(letter: char) -> bool {
    letter.is_ascii_digit() || letter == '.'
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("60s", Ok(Duration::from_secs(60)))]
    #[case("1h30m", Ok(Duration::from_secs(5400)))]
    #[case("500ms", Ok(Duration::from_millis(500)))]
    #[case("1.5s", Ok(Duration::from_millis(1500)))]
    #[case(".5s", Ok(Duration::from_millis(500)))]
    #[case("5min", Err("unknown unit \"min\" in duration \"5min\""))]
    #[case("1.5s1m", Ok(Duration::from_millis(61_500)))]
    #[case("0", Ok(Duration::ZERO))]
    #[case("0s", Ok(Duration::ZERO))]
    #[case("-1s", Ok(LONGEST_WAIT))]
    #[case("60", Err("missing unit in duration \"60\""))]
    #[case("", Err("invalid duration \"\""))]
    #[case("1w", Err("unknown unit \"w\" in duration \"1w\""))]
    #[case("s", Err("invalid duration \"s\""))]
    fn a_time_is_read_as_go_reads_it(#[case] text: &str, #[case] expected: Result<Duration, &str>) {
        assert_eq!(parse(text), expected.map_err(ToOwned::to_owned));
    }
}
