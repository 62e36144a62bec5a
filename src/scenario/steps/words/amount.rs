//! Numbers with units, so that `8gb` equals `8589934592` and `2 minutes` equals a `TTL` of 120.

use super::grammar::unquoted;
use std::{cmp::Ordering, fmt, str::FromStr};

/// Whose suffixes a number has. `512m` is 512 million for Redis, 512 MiB for Compose, and 0.512 for
/// Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) enum Units {
    Redis,
    Compose,
    Kubernetes,
}

/// What a number without a suffix counts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::scenario::steps) enum Unit {
    /// Seconds if it is compared with a time, and bytes if it is compared with a size.
    Unknown,
    /// The same, and its name suggests a time, so `5m` are minutes.
    UnknownTime,
    /// Neither a time nor a size: a count, a ratio or a date.
    Plain,
    /// So many seconds.
    Time(f64),
    /// So many bytes.
    Size(f64),
    Percent,
}

/// A number in seconds, bytes or percent, or a plain one.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Quantity {
    Plain(f64),
    Time(f64),
    Size(f64),
    Percent(f64),
}

impl Quantity {
    /// With `is_time`, `5m` are minutes.
    fn of(text: &str, units: Units, is_time: bool) -> Option<Self> {
        let (number, suffix) = split(text)?;
        if let Some(seconds) = seconds(text) {
            return Some(Self::Time(seconds));
        }
        match (suffix, size(text, units)) {
            ("%" | "percent", _) => Some(Self::Percent(number)),
            ("m", _) if is_time => Some(Self::Time(number * 60.0)),
            // `10k` may count anything.
            (_, Some(size))
                if suffix.contains(['b', 'B', 'i'])
                    || units == Units::Compose && !suffix.is_empty() =>
            {
                Some(Self::Size(size))
            }
            (_, Some(size)) => Some(Self::Plain(size)),
            (_, None) => {
                crate::base::time::duration(text).ok().map(|time| Self::Time(time.as_secs_f64()))
            }
        }
    }
}

fn split(text: &str) -> Option<(f64, &str)> {
    let text = text.trim();
    if let Some(number) = text.parse::<f64>().ok().filter(|number| number.is_finite()) {
        return Some((number, ""));
    }
    let (number, unit) =
        text.split_at(text.find(|letter: char| letter.is_ascii_alphabetic() || letter == '%')?);
    Some((number.trim().parse().ok()?, unit))
}

/// A time with its unit.
pub(super) fn seconds(text: &str) -> Option<f64> {
    let (number, unit) = split(text)?;
    let factor = match unit {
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

/// A plain number or a size.
fn size(text: &str, units: Units) -> Option<f64> {
    let (number, unit) = split(text)?;
    let lower = unit.to_lowercase();
    if ["", "b", "byte", "bytes", "%", "percent"].contains(&lower.as_str()) {
        return Some(number);
    }
    if (unit, units) == ("m", Units::Kubernetes) {
        return Some(number / 1000.0);
    }
    let (power, rest) = (1..)
        .zip(["k", "m", "g", "t"])
        .find_map(|(power, prefix)| Some((power, lower.strip_prefix(prefix)?)))?;
    match rest {
        "" if units != Units::Compose => Some(number * 1000_f64.powi(power)),
        "" | "b" | "i" | "ib" => Some(number * 1024_f64.powi(power)),
        _ => None,
    }
}

fn whole(number: f64) -> Option<String> {
    ((number - number.round()).abs() < 1e-6).then(|| format!("{number:.0}"))
}

fn with_size_suffix(bytes: f64, units: Units) -> Option<String> {
    let suffixes =
        if units == Units::Kubernetes { ["Gi", "Mi", "Ki", ""] } else { ["gb", "mb", "kb", ""] };
    let mut sizes =
        [3, 2, 1, 0].into_iter().map(|power| bytes / 1024_f64.powi(power)).zip(suffixes);
    sizes
        .find(|(number, _)| number.fract() == 0.0)
        .map(|(number, suffix)| format!("{number:.0}{suffix}"))
}

/// `7.2.4`.
fn version(text: &str) -> Option<Vec<u64>> {
    text.split('.').map(|part| part.parse().ok()).collect()
}

/// What a step expects: a text in quotes, or a number without them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) struct Value {
    pub(in crate::scenario::steps) text: String,
    pub(in crate::scenario::steps) is_number: bool,
}

impl FromStr for Value {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.starts_with(['"', '\'']) {
            Ok(Self::text(unquoted(text)))
        } else {
            Self { text: text.into(), is_number: true }.bound()
        }
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_number { f.write_str(&self.text) } else { write!(f, "\"{}\"", self.text) }
    }
}

impl Value {
    pub(super) fn text(text: String) -> Self {
        Self { text, is_number: false }
    }

    /// The same as the end of a range, which must be a number.
    pub(super) fn bound(self) -> Result<Self, String> {
        // A kept value is read again once it is known.
        if self.text.starts_with("${")
            && self.text.ends_with('}')
            && self.text[2..].starts_with(char::is_lowercase)
        {
            return Ok(self);
        }
        if self.is_time()
            || size(&self.text, Units::Redis).is_some()
            || version(&self.text).is_some()
        {
            return Ok(Self { is_number: true, ..self });
        }
        Err(format!("{self} is no number; write one such as 3, 8gb or 2 minutes"))
    }

    /// Both ends of a range.
    pub(super) fn up_to(self, high: Self) -> Result<(Self, Self), String> {
        let (low, high) = (self.bound()?, high.bound()?);
        if low.text != "0" && (low.has_unit() != high.has_unit() || low.is_time() != high.is_time())
        {
            return Err(format!("{low} and {high} are not of one kind; give both a unit"));
        }
        // `500m` to `2` are cores.
        let is_above =
            |units| high.compare(&low.text, Unit::Size(1.0), units) == Ok(Ordering::Greater);
        if is_above(Units::Redis) && is_above(Units::Kubernetes) {
            return Err(format!("{low} is above {high}; write the lower end first"));
        }
        Ok((low, high))
    }

    pub(in crate::scenario::steps) fn is_time(&self) -> bool {
        seconds(&self.text).is_some()
    }

    /// `5m` may be minutes or millions.
    pub(super) fn is_ambiguous(&self) -> bool {
        self.is_number && split(&self.text).is_some_and(|(_, unit)| unit == "m")
    }

    pub(in crate::scenario::steps) fn has_unit(&self) -> bool {
        split(&self.text).is_some_and(|(_, unit)| !unit.is_empty())
    }

    /// The amount as Redis or Kubernetes takes it in a value with this unit. `None` unless that is
    /// a whole number.
    pub(in crate::scenario::steps) fn spelled(&self, unit: Unit, units: Units) -> Option<String> {
        match (
            Quantity::of(&self.text, units, matches!(unit, Unit::Time(_) | Unit::UnknownTime))?,
            unit,
        ) {
            (Quantity::Plain(_) | Quantity::Percent(_), _) if units == Units::Kubernetes => {
                Some(self.text.replace(' ', "").replace("percent", "%"))
            }
            (Quantity::Size(bytes), Unit::Size(1.0)) => with_size_suffix(bytes, units),
            (Quantity::Size(amount), Unit::Size(factor))
            | (Quantity::Time(amount), Unit::Time(factor)) => whole(amount / factor),
            (Quantity::Plain(number), _) | (Quantity::Percent(number), Unit::Percent) => {
                whole(number)
            }
            _ => None,
        }
    }

    /// Whether the text is a number, a size, a time or a version.
    pub(in crate::scenario::steps) fn is_amount(text: &str) -> bool {
        Quantity::of(text, Units::Redis, false).is_some() || version(text).is_some()
    }

    /// The unit that [`Self::compare`] assumes for a bare number: `seconds` or `bytes`.
    pub(in crate::scenario::steps) fn assumed_unit(
        &self,
        seen: &str,
        unit: Unit,
        units: Units,
    ) -> Option<&'static str> {
        let is_bare = split(seen).is_some_and(|(_, suffix)| suffix.is_empty());
        if !is_bare || !matches!(unit, Unit::Unknown | Unit::UnknownTime) {
            return None;
        }

        match Quantity::of(&self.text, units, unit == Unit::UnknownTime)? {
            Quantity::Time(_) => Some("seconds"),
            Quantity::Size(_) => Some("bytes"),
            Quantity::Plain(_) | Quantity::Percent(_) => None,
        }
    }

    /// How what was seen stands to this value. The error says why the two cannot be compared, and
    /// what to write.
    pub(in crate::scenario::steps) fn compare(
        &self,
        seen: &str,
        unit: Unit,
        units: Units,
    ) -> Result<Ordering, &'static str> {
        use Quantity::{Percent, Plain, Size, Time};
        const NO_NUMBER: &str =
            "it is not a number; compare a field of it or its length, or write the text in quotes";
        if let (Ok(seen), Ok(wanted)) = (seen.parse::<i128>(), self.text.parse::<i128>()) {
            return Ok(seen.cmp(&wanted));
        }
        if [seen, &self.text].iter().any(|text| text.matches('.').count() > 1) {
            let (mut seen, wanted) = version(seen).zip(version(&self.text)).ok_or(NO_NUMBER)?;
            seen.resize(wanted.len(), 0);
            return Ok(seen.cmp(&wanted));
        }
        let is_time = matches!(unit, Unit::Time(_) | Unit::UnknownTime)
            || self.is_time()
            || seconds(seen).is_some();
        let has_suffix = split(seen).is_some_and(|(_, suffix)| !suffix.is_empty());
        let both = Quantity::of(seen, units, is_time)
            .zip(Quantity::of(&self.text, units, is_time))
            .ok_or(NO_NUMBER)?;
        let (seen, wanted) = match (both, unit) {
            (
                (Plain(seen) | Size(seen), Plain(wanted))
                | (Size(seen), Size(wanted))
                | (Time(seen), Time(wanted)),
                _,
            ) => (seen, wanted),
            ((Percent(seen), Percent(wanted)), _)
            | ((Plain(seen), Percent(wanted)), Unit::Percent) => (seen, wanted),
            ((Time(seen) | Percent(seen), Plain(0.0)), _) => (seen, 0.0),
            // In Kubernetes, a share of the pods is no number of pods.
            ((Percent(seen), Plain(wanted)), _) if units != Units::Kubernetes => (seen, wanted),
            ((Plain(seen), Size(wanted)), _) if has_suffix => (seen, wanted),
            ((Plain(seen), Time(wanted)), Unit::Time(factor))
            | ((Plain(seen), Size(wanted)), Unit::Size(factor)) => (seen * factor, wanted),
            ((Plain(seen), Time(wanted) | Size(wanted)), Unit::Unknown | Unit::UnknownTime)
                if seen >= 0.0 =>
            {
                (seen, wanted)
            }
            ((Plain(_), _), Unit::Unknown | Unit::UnknownTime | Unit::Plain) => {
                return Err("it has no known unit; write the number without a unit");
            }
            _ => return Err("it has another kind of unit; write the number as the answer has it"),
        };
        // Rounded, so that 100m equals 0.1.
        (seen * 1e9).round().partial_cmp(&(wanted * 1e9).round()).ok_or(NO_NUMBER)
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Meaning, *};
    use Ordering::{Equal, Greater, Less};
    use proptest::{prelude::*, sample::select};
    use rstest::rstest;

    #[rstest]
    #[case("maxmemory", Units::Redis, "8589934592", "8gb", Some(Equal))]
    #[case("maxmemory", Units::Redis, "8589934593", "8 GiB", Some(Greater))]
    #[case("maxmemory", Units::Redis, "48000000", "48mb", Some(Less))]
    #[case("maxmemory", Units::Redis, "48000000", "48m", Some(Equal))]
    #[case("/cpu", Units::Kubernetes, "0.1", "100m", Some(Equal))]
    #[case("/memory", Units::Kubernetes, "10240Mi", "10Gi", Some(Equal))]
    #[case("/mem_limit", Units::Compose, "512m", "512mb", Some(Equal))]
    #[case("TTL", Units::Redis, "119", "2 minutes", Some(Less))]
    #[case("PTTL", Units::Redis, "120000", "2 minutes", Some(Equal))]
    #[case("down-after-milliseconds", Units::Redis, "5000", "5s", Some(Equal))]
    #[case("/interval", Units::Compose, "1m30s", "90 seconds", Some(Equal))]
    #[case("redis_version", Units::Redis, "7.10.1", "7.2", Some(Greater))]
    #[case("redis_version", Units::Redis, "7.2.4", "7.2", Some(Equal))]
    #[case("timeout", Units::Redis, "300", "5m", Some(Equal))]
    #[case("SESSION_TTL", Units::Kubernetes, "300", "5m", Some(Equal))]
    #[case("US_SESSION_TTL", Units::Kubernetes, "86400", "1 hour", Some(Greater))]
    #[case("TTL_MS", Units::Kubernetes, "3600", "1 hour", Some(Less))]
    #[case("x", Units::Redis, "3600", "1 hour", Some(Equal))]
    #[case("x", Units::Redis, "1025", "1kb", Some(Greater))]
    #[case("created_at", Units::Redis, "1700000000", "1 hour", None)]
    #[case("x", Units::Redis, "-1", "1 hour", None)]
    #[case("/spec/minAvailable", Units::Kubernetes, "10%", "2", None)]
    #[case("/spec/minAvailable", Units::Kubernetes, "50%", "50 percent", Some(Equal))]
    #[case("x", Units::Redis, "1e+06", "1000000", Some(Equal))]
    #[case("x", Units::Redis, "NaN", "1", None)]
    #[case("x", Units::Redis, "(nil)", "1", None)]
    #[case("x", Units::Redis, "5 apples", "5", None)]
    fn numbers_are_compared_by_value(
        #[case] name: &str,
        #[case] units: Units,
        #[case] seen: &str,
        #[case] wanted: &str,
        #[case] expected: Option<Ordering>,
    ) {
        let unit = Meaning::of_command(&name.to_uppercase())
            .unwrap_or_else(|| Meaning::of_setting(name))
            .unit;
        assert_eq!(
            wanted.parse::<Value>().expect("a number").compare(seen, unit, units).ok(),
            expected
        );
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn sizes_are_those_of_redis(number in 0..100_000u64, unit in select(&["", "k", "kb", "M", "mb", "g", "GB"][..]), more in 0..2u64) {
            let wanted: Value = format!("{number}{unit}").parse().expect("a size");
            let bytes = crate::manifest::roles::bytes(&wanted.text).expect("a size") + more;
            prop_assert_eq!(wanted.compare(&bytes.to_string(), Unit::Size(1.0), Units::Redis), Ok(more.cmp(&0)));
        }

        #[test]
        fn no_text_makes_the_comparison_panic(seen in ".{0,12}", wanted in "[-0-9.a-zé %]{0,8}") {
            let order = Value::text(wanted).compare(&seen, Unit::Unknown, Units::Redis).ok();
            prop_assert!(order.is_none() || seen.contains(|letter: char| letter.is_ascii_digit()));
        }
    }
}
