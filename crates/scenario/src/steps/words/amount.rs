//! Compares numbers with units, so that `8gb` equals `8589934592` and `2 minutes` equals a `TTL` of
//! 120.
//!
//! A Gherkin step states an [`ExpectedValue`]. The actual value is a text from a reply, a setting
//! or a manifest, and often has no suffix. Its [`ImplicitUnit`] then says what it counts.

use super::grammar::unquoted;
use std::{cmp::Ordering, fmt, str::FromStr};

/// The tool whose suffixes a number uses. `512m` is 512 million for Redis, 512 MiB for Compose, and
/// 0.512 for Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::steps) enum SuffixConvention {
    Redis,
    Compose,
    Kubernetes,
}

/// The unit of a number that has no suffix.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::steps) enum ImplicitUnit {
    /// Seconds if it is compared with a time, and bytes if it is compared with a size.
    Unknown,
    /// Like `Unknown`, but the name of the setting or field suggests a time, so `5m` means five
    /// minutes.
    UnknownTime,
    /// Neither a time nor a size: a count, a ratio or a date.
    Plain,
    /// A time; the unit is this many seconds.
    Time(f64),
    /// A size; the unit is this many bytes.
    Size(f64),
    Percent,
}

/// A number whose suffix has been applied: a time in seconds, a size in bytes, a percentage, or a
/// plain number.
#[derive(Clone, Copy, Debug, PartialEq)]
enum ParsedAmount {
    Plain(f64),
    Time(f64),
    Size(f64),
    Percent(f64),
}

impl ParsedAmount {
    /// Parses a number with an optional suffix. If `m_means_minutes` is set, `5m` is five minutes.
    /// Otherwise the `convention` decides what it is.
    fn parse(text: &str, convention: SuffixConvention, m_means_minutes: bool) -> Option<Self> {
        let (number, suffix) = split_suffix(text)?;
        if let Some(seconds) = parse_seconds(text) {
            return Some(Self::Time(seconds));
        }
        if matches!(suffix, "%" | "percent") {
            return Some(Self::Percent(number));
        }
        if suffix == "m" && m_means_minutes {
            return Some(Self::Time(number * 60.0));
        }

        let Some(size) = parse_size(text, convention) else {
            // It may be a time in several parts, such as `1m30s`.
            let time = redis_conformance_base::time::duration(text).ok()?;
            return Some(Self::Time(time.as_secs_f64()));
        };

        // `10kb` and `10Ki` are sizes. `10k` is a size only for Compose; elsewhere it is ten
        // thousand of anything.
        let is_compose_size = convention == SuffixConvention::Compose && !suffix.is_empty();
        let counts_bytes = suffix.contains(['b', 'B', 'i']) || is_compose_size;
        Some(if counts_bytes { Self::Size(size) } else { Self::Plain(size) })
    }

    fn number(self) -> f64 {
        match self {
            Self::Plain(number)
            | Self::Time(number)
            | Self::Size(number)
            | Self::Percent(number) => number,
        }
    }
}

/// Splits a text into its number and its suffix, which may be empty.
fn split_suffix(text: &str) -> Option<(f64, &str)> {
    let text = text.trim();
    if let Ok(number) = text.parse::<f64>()
        && number.is_finite()
    {
        return Some((number, ""));
    }

    let suffix_start = text.find(|letter: char| letter.is_ascii_alphabetic() || letter == '%')?;
    let (number, suffix) = text.split_at(suffix_start);
    Some((number.trim().parse().ok()?, suffix))
}

/// Whether the text is a number with a suffix.
fn has_suffix(text: &str) -> bool {
    split_suffix(text).is_some_and(|(_, suffix)| !suffix.is_empty())
}

/// Parses a time with its unit, such as `500 ms`, into seconds.
pub(super) fn parse_seconds(text: &str) -> Option<f64> {
    let (number, suffix) = split_suffix(text)?;
    let factor = match suffix {
        "us" => 1e-6,
        "ms" => 0.001,
        "s" | "sec" | "second" | "seconds" => 1.0,
        "min" | "minute" | "minutes" => 60.0,
        "h" | "hour" | "hours" => 3600.0,
        "d" | "day" | "days" => 86_400.0,
        _ => return None,
    };
    Some(number * factor)
}

/// Parses a plain number or a size, and multiplies it by the factor of its suffix.
fn parse_size(text: &str, convention: SuffixConvention) -> Option<f64> {
    let (number, suffix) = split_suffix(text)?;
    let lower_suffix = suffix.to_lowercase();
    if ["", "b", "byte", "bytes", "%", "percent"].contains(&lower_suffix.as_str()) {
        return Some(number);
    }
    if suffix == "m" && convention == SuffixConvention::Kubernetes {
        return Some(number / 1000.0);
    }

    let (prefix, rest) = lower_suffix.split_at_checked(1)?;
    let power = match prefix {
        "k" => 1,
        "m" => 2,
        "g" => 3,
        "t" => 4,
        _ => return None,
    };
    // `1kb`, `1Ki` and `1KiB` are 1024. A bare `1k` is 1000, except for Compose.
    match rest {
        "" if convention != SuffixConvention::Compose => Some(number * 1000_f64.powi(power)),
        "" | "b" | "i" | "ib" => Some(number * 1024_f64.powi(power)),
        _ => None,
    }
}

/// Formats the number without decimals; `None` unless it is a whole number.
fn format_whole(number: f64) -> Option<String> {
    const TOLERANCE: f64 = 1e-6;
    let is_whole = (number - number.round()).abs() < TOLERANCE;
    is_whole.then(|| format!("{number:.0}"))
}

/// Formats a size with the largest suffix that leaves a whole number.
fn format_size(bytes: f64, convention: SuffixConvention) -> Option<String> {
    let suffixes = if convention == SuffixConvention::Kubernetes {
        ["Gi", "Mi", "Ki", ""]
    } else {
        ["gb", "mb", "kb", ""]
    };

    // Each suffix stands for a power of 1024.
    for (power, suffix) in [3, 2, 1, 0].into_iter().zip(suffixes) {
        let number = bytes / 1024_f64.powi(power);
        if number.fract() == 0.0 {
            return Some(format!("{number:.0}{suffix}"));
        }
    }
    None
}

/// Parses a version such as `7.2.4`.
fn parse_version(text: &str) -> Option<Vec<u64>> {
    text.split('.').map(|part| part.parse().ok()).collect()
}

/// The value that a step expects: a text in quotes, or a number without them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::steps) struct ExpectedValue {
    pub(in crate::steps) text: String,
    pub(in crate::steps) is_number: bool,
}

impl FromStr for ExpectedValue {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.starts_with(['"', '\'']) {
            Ok(Self::text(unquoted(text)))
        } else {
            Self { text: text.into(), is_number: true }.into_number()
        }
    }
}

impl fmt::Display for ExpectedValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_number { f.write_str(&self.text) } else { write!(f, "\"{}\"", self.text) }
    }
}

impl ExpectedValue {
    pub(super) fn text(text: String) -> Self {
        Self { text, is_number: false }
    }

    /// Marks the value as a number, as the end of a range must be. Fails if it is not one.
    pub(super) fn into_number(self) -> Result<Self, String> {
        // A placeholder such as `${count}` is parsed again once its value is known.
        let placeholder = self.text.strip_prefix("${").and_then(|rest| rest.strip_suffix('}'));
        if placeholder.is_some_and(|name| name.starts_with(char::is_lowercase)) {
            return Ok(self);
        }

        let is_number = self.is_time()
            || parse_size(&self.text, SuffixConvention::Redis).is_some()
            || parse_version(&self.text).is_some();
        if !is_number {
            return Err(format!("{self} is no number; write one such as 3, 8gb or 2 minutes"));
        }
        Ok(Self { is_number: true, ..self })
    }

    /// Returns both ends of the range from this value to `high`. Fails unless they are numbers of
    /// the same kind, in ascending order.
    pub(super) fn range_up_to(self, high: Self) -> Result<(Self, Self), String> {
        let low = self.into_number()?;
        let high = high.into_number()?;

        let is_same_kind = low.has_unit() == high.has_unit() && low.is_time() == high.is_time();
        // Zero needs no unit, as in `between 0 and 5 seconds`.
        if low.text != "0" && !is_same_kind {
            return Err(format!("{low} and {high} are not of one kind; give both a unit"));
        }

        // It is not known yet whose suffixes apply, so only a range that descends for both is
        // refused. `500m` to `2` descends for Redis, but is a valid range of cores for Kubernetes.
        let descends = |convention| {
            high.compare(&low.text, ImplicitUnit::Size(1.0), convention) == Ok(Ordering::Greater)
        };
        if descends(SuffixConvention::Redis) && descends(SuffixConvention::Kubernetes) {
            return Err(format!("{low} is above {high}; write the lower end first"));
        }
        Ok((low, high))
    }

    pub(in crate::steps) fn is_time(&self) -> bool {
        parse_seconds(&self.text).is_some()
    }

    /// Whether the value is a number such as `5m`, which may mean minutes or millions.
    pub(super) fn is_ambiguous(&self) -> bool {
        self.is_number && split_suffix(&self.text).is_some_and(|(_, suffix)| suffix == "m")
    }

    pub(in crate::steps) fn has_unit(&self) -> bool {
        has_suffix(&self.text)
    }

    /// Formats the amount for a Redis setting or a Kubernetes field that has this unit. `None`
    /// unless that gives a whole number.
    pub(in crate::steps) fn format_for_unit(
        &self,
        unit: ImplicitUnit,
        convention: SuffixConvention,
    ) -> Option<String> {
        use ParsedAmount::{Percent, Plain, Size, Time};

        let m_means_minutes = matches!(unit, ImplicitUnit::Time(_) | ImplicitUnit::UnknownTime);
        let amount = ParsedAmount::parse(&self.text, convention, m_means_minutes)?;
        match (amount, unit) {
            // Kubernetes takes `500m` and `50%` as they are written.
            (Plain(_) | Percent(_), _) if convention == SuffixConvention::Kubernetes => {
                Some(self.text.replace(' ', "").replace("percent", "%"))
            }
            // A setting that counts bytes accepts a suffix, as in `8gb`.
            (Size(bytes), ImplicitUnit::Size(1.0)) => format_size(bytes, convention),
            (Size(number), ImplicitUnit::Size(factor))
            | (Time(number), ImplicitUnit::Time(factor)) => format_whole(number / factor),
            (Plain(number), _) | (Percent(number), ImplicitUnit::Percent) => format_whole(number),
            _ => None,
        }
    }

    /// Whether the text is a number, a size, a time or a version.
    pub(in crate::steps) fn is_amount(text: &str) -> bool {
        let m_means_minutes = false;
        ParsedAmount::parse(text, SuffixConvention::Redis, m_means_minutes).is_some()
            || parse_version(text).is_some()
    }

    /// Returns the unit that [`Self::compare`] has to guess for `actual`: `seconds` or `bytes`.
    /// `None` if there is nothing to guess.
    pub(in crate::steps) fn assumed_unit(
        &self,
        actual: &str,
        unit: ImplicitUnit,
        convention: SuffixConvention,
    ) -> Option<&'static str> {
        let is_bare = split_suffix(actual).is_some_and(|(_, suffix)| suffix.is_empty());
        if !is_bare || !matches!(unit, ImplicitUnit::Unknown | ImplicitUnit::UnknownTime) {
            return None;
        }

        let m_means_minutes = unit == ImplicitUnit::UnknownTime;
        match ParsedAmount::parse(&self.text, convention, m_means_minutes)? {
            ParsedAmount::Time(_) => Some("seconds"),
            ParsedAmount::Size(_) => Some("bytes"),
            ParsedAmount::Plain(_) | ParsedAmount::Percent(_) => None,
        }
    }

    /// Returns whether `actual` is less than, equal to or greater than this value. `unit` applies
    /// if `actual` has no suffix. The error says why the two cannot be compared, and what to write.
    pub(in crate::steps) fn compare(
        &self,
        actual: &str,
        unit: ImplicitUnit,
        convention: SuffixConvention,
    ) -> Result<Ordering, &'static str> {
        const NO_NUMBER: &str =
            "it is not a number; compare a field of it or its length, or write the text in quotes";

        // Whole numbers are compared exactly, because an `f64` would round large ones.
        if let Ok(actual) = actual.parse::<i128>()
            && let Ok(expected) = self.text.parse::<i128>()
        {
            return Ok(actual.cmp(&expected));
        }

        let is_version = |text: &str| text.matches('.').count() > 1;
        if is_version(actual) || is_version(&self.text) {
            let mut actual = parse_version(actual).ok_or(NO_NUMBER)?;
            let expected = parse_version(&self.text).ok_or(NO_NUMBER)?;
            // Only the expected parts count, so 7.2.4 equals 7.2.
            actual.resize(expected.len(), 0);
            return Ok(actual.cmp(&expected));
        }

        let m_means_minutes = matches!(unit, ImplicitUnit::Time(_) | ImplicitUnit::UnknownTime)
            || self.is_time()
            || parse_seconds(actual).is_some();
        let actual_amount =
            ParsedAmount::parse(actual, convention, m_means_minutes).ok_or(NO_NUMBER)?;
        let expected =
            ParsedAmount::parse(&self.text, convention, m_means_minutes).ok_or(NO_NUMBER)?;
        let actual =
            in_unit_of_expected(actual_amount, expected, has_suffix(actual), unit, convention)?;

        // Rounded, so that 100m equals 0.1.
        let rounded = |number: f64| (number * 1e9).round();
        rounded(actual).partial_cmp(&rounded(expected.number())).ok_or(NO_NUMBER)
    }
}

/// Converts the actual amount to the unit of the expected one. Fails if their kinds do not fit.
/// `unit` is the unit that the actual amount has if it has no suffix.
fn in_unit_of_expected(
    actual: ParsedAmount,
    expected: ParsedAmount,
    actual_has_suffix: bool,
    unit: ImplicitUnit,
    convention: SuffixConvention,
) -> Result<f64, &'static str> {
    use ParsedAmount::{Percent, Plain, Size, Time};

    let number = actual.number();
    match (actual, expected, unit) {
        // The kinds fit, so there is nothing to convert. A size may be compared with a plain number
        // of bytes.
        (Plain(_) | Size(_), Plain(_), _)
        | (Size(_), Size(_), _)
        | (Time(_), Time(_), _)
        | (Percent(_), Percent(_), _)
        | (Plain(_), Percent(_), ImplicitUnit::Percent) => Ok(number),

        // An expected 0 needs no unit: `0s` is 0.
        (Time(_) | Percent(_), Plain(0.0), _) => Ok(number),
        // `50%` equals 50, except in Kubernetes, where 50% of the pods are not 50 pods.
        (Percent(_), Plain(_), _) if convention != SuffixConvention::Kubernetes => Ok(number),
        // An actual `48m` was parsed as the plain number 48 million. Against a size, it counts
        // bytes, whatever the unit of its field.
        (Plain(_), Size(_), _) if actual_has_suffix => Ok(number),

        // A bare number has the unit of its field. If that is unknown, it counts seconds or bytes.
        (Plain(_), Time(_), ImplicitUnit::Time(factor))
        | (Plain(_), Size(_), ImplicitUnit::Size(factor)) => Ok(number * factor),
        (Plain(_), Time(_) | Size(_), ImplicitUnit::Unknown | ImplicitUnit::UnknownTime)
            if number >= 0.0 =>
        {
            Ok(number)
        }

        (Plain(_), _, ImplicitUnit::Unknown | ImplicitUnit::UnknownTime | ImplicitUnit::Plain) => {
            Err("it has no known unit; write the number without a unit")
        }
        _ => Err("it has another kind of unit; write the number as the answer has it"),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::ValueMeaning, *};
    use Ordering::{Equal, Greater, Less};
    use proptest::{prelude::*, sample::select};
    use rstest::rstest;

    #[rstest]
    #[case("maxmemory", SuffixConvention::Redis, "8589934592", "8gb", Some(Equal))]
    #[case("maxmemory", SuffixConvention::Redis, "8589934593", "8 GiB", Some(Greater))]
    #[case("maxmemory", SuffixConvention::Redis, "48000000", "48mb", Some(Less))]
    #[case("maxmemory", SuffixConvention::Redis, "48000000", "48m", Some(Equal))]
    #[case("/cpu", SuffixConvention::Kubernetes, "0.1", "100m", Some(Equal))]
    #[case("/memory", SuffixConvention::Kubernetes, "10240Mi", "10Gi", Some(Equal))]
    #[case("/mem_limit", SuffixConvention::Compose, "512m", "512mb", Some(Equal))]
    #[case("TTL", SuffixConvention::Redis, "119", "2 minutes", Some(Less))]
    #[case("PTTL", SuffixConvention::Redis, "120000", "2 minutes", Some(Equal))]
    #[case("down-after-milliseconds", SuffixConvention::Redis, "5000", "5s", Some(Equal))]
    #[case("/interval", SuffixConvention::Compose, "1m30s", "90 seconds", Some(Equal))]
    #[case("redis_version", SuffixConvention::Redis, "7.10.1", "7.2", Some(Greater))]
    #[case("redis_version", SuffixConvention::Redis, "7.2.4", "7.2", Some(Equal))]
    #[case("timeout", SuffixConvention::Redis, "300", "5m", Some(Equal))]
    #[case("SESSION_TTL", SuffixConvention::Kubernetes, "300", "5m", Some(Equal))]
    #[case("US_SESSION_TTL", SuffixConvention::Kubernetes, "86400", "1 hour", Some(Greater))]
    #[case("TTL_MS", SuffixConvention::Kubernetes, "3600", "1 hour", Some(Less))]
    #[case("x", SuffixConvention::Redis, "3600", "1 hour", Some(Equal))]
    #[case("x", SuffixConvention::Redis, "1025", "1kb", Some(Greater))]
    #[case("created_at", SuffixConvention::Redis, "1700000000", "1 hour", None)]
    #[case("x", SuffixConvention::Redis, "-1", "1 hour", None)]
    #[case("/spec/minAvailable", SuffixConvention::Kubernetes, "10%", "2", None)]
    #[case("/spec/minAvailable", SuffixConvention::Kubernetes, "50%", "50 percent", Some(Equal))]
    #[case("x", SuffixConvention::Redis, "1e+06", "1000000", Some(Equal))]
    #[case("x", SuffixConvention::Redis, "NaN", "1", None)]
    #[case("x", SuffixConvention::Redis, "(nil)", "1", None)]
    #[case("x", SuffixConvention::Redis, "5 apples", "5", None)]
    fn numbers_are_compared_by_value(
        #[case] name: &str,
        #[case] units: SuffixConvention,
        #[case] seen: &str,
        #[case] wanted: &str,
        #[case] expected: Option<Ordering>,
    ) {
        let unit = ValueMeaning::for_command(&name.to_uppercase())
            .unwrap_or_else(|| ValueMeaning::for_setting(name))
            .unit;
        assert_eq!(
            wanted.parse::<ExpectedValue>().expect("a number").compare(seen, unit, units).ok(),
            expected
        );
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn sizes_are_those_of_redis(number in 0..100_000u64, unit in select(&["", "k", "kb", "M", "mb", "g", "GB"][..]), more in 0..2u64) {
            let wanted: ExpectedValue = format!("{number}{unit}").parse().expect("a size");
            let bytes = redis_conformance_manifest::roles::bytes(&wanted.text).expect("a size") + more;
            prop_assert_eq!(wanted.compare(&bytes.to_string(), ImplicitUnit::Size(1.0), SuffixConvention::Redis), Ok(more.cmp(&0)));
        }

        #[test]
        fn no_text_makes_the_comparison_panic(seen in ".{0,12}", wanted in "[-0-9.a-zé %]{0,8}") {
            let order = ExpectedValue::text(wanted).compare(&seen, ImplicitUnit::Unknown, SuffixConvention::Redis).ok();
            prop_assert!(order.is_none() || seen.contains(|letter: char| letter.is_ascii_digit()));
        }
    }
}
