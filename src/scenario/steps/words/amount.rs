//! Numbers with units, so that `8gb` equals `8589934592` and `2 minutes` equals a `TTL` of 120.

use super::grammar::unquoted;
use std::{cmp::Ordering, fmt, str::FromStr};

/// Whose suffixes a number has. `512m` is 512 million for Redis, 512 MiB for Compose, and 0.512 for Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) enum Units {
    Redis,
    Compose,
    Kubernetes,
}

/// How to read the numbers of one source.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(in crate::scenario::steps) struct Scale {
    units: Units,
    /// What a time without a unit counts, in seconds.
    tick: f64,
    /// Whether its name says that it is a time, so that `5m` are minutes.
    is_time: bool,
    /// Numbers that are no amount, with what they mean.
    special: &'static [(&'static str, &'static str)],
}

pub(in crate::scenario::steps) const NO_SUCH_KEY: &str = "there is no such key";

const IN_MILLISECONDS: [&str; 8] = [
    "pttl",
    "pexpiretime",
    "cluster-node-timeout",
    "failover-timeout",
    "busy-reply-threshold",
    "lua-time-limit",
    "latency-monitor-threshold",
    "last-ok-ping-reply",
];

impl Scale {
    /// For the answer to a command, or a setting or field, of this name.
    pub(in crate::scenario::steps) fn of(name: &str, units: Units) -> Self {
        let name = name.to_lowercase();
        let has = |word: &str| name.split(['-', '_', '/', '.']).any(|part| part == word);
        let tick = if has("usec") || name == "slowlog-log-slower-than" {
            1e-6
        } else if has("ms") || has("milliseconds") || IN_MILLISECONDS.contains(&name.as_str()) {
            1e-3
        } else {
            1.0
        };
        let special: &[_] = match name.as_str() {
            "ttl" | "pttl" | "expiretime" | "pexpiretime" => &[("-1", "the key never expires"), ("-2", NO_SUCH_KEY)],
            "maxmemory" | "timeout" | "redis_memory_max_bytes" => &[("0", "there is no limit")],
            "maxmemory_human" => &[("0B", "there is no limit")],
            "slowlog-log-slower-than" => &[("-1", "it is off")],
            "tcp-keepalive" | "min-replicas-max-lag" | "latency-monitor-threshold" => &[("0", "it is off")],
            "master_last_io_seconds_ago" => &[("-1", "the link is down")],
            _ => &[],
        };
        let words = ["ttl", "time", "seconds", "interval", "period", "delay", "lag", "keepalive"];
        Self {
            units,
            tick,
            special,
            is_time: tick < 1.0 || words.iter().any(|word| name.rsplit('/').next().is_some_and(|last| last.contains(word))),
        }
    }

    /// What a number such as a `TTL` of -1 means. It lies in no range.
    pub(in crate::scenario::steps) fn meaning(self, seen: &str) -> Option<&'static str> {
        self.special.iter().find(|(number, _)| *number == seen).map(|(_, meaning)| *meaning)
    }
}

fn split(text: &str) -> Option<(f64, &str)> {
    let text = text.trim();
    if let Some(number) = text.parse::<f64>().ok().filter(|number| number.is_finite()) {
        return Some((number, ""));
    }
    let (number, unit) = text.split_at(text.find(|letter: char| letter.is_ascii_alphabetic() || letter == '%')?);
    Some((number.trim().parse().ok()?, unit))
}

/// A time with its unit.
pub(super) fn seconds(text: &str) -> Option<f64> {
    let (number, unit) = split(text)?;
    let factor = match unit {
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
    let (power, rest) = (1..).zip(["k", "m", "g", "t"]).find_map(|(power, prefix)| Some((power, lower.strip_prefix(prefix)?)))?;
    match rest {
        "" if units != Units::Compose => Some(number * 1000_f64.powi(power)),
        "" | "b" | "i" | "ib" => Some(number * 1024_f64.powi(power)),
        _ => None,
    }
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
        if text.starts_with(['"', '\'']) { Ok(Self::text(unquoted(text))) } else { Self { text: text.into(), is_number: true }.bound() }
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
        if self.is_time() || size(&self.text, Units::Redis).is_some() || version(&self.text).is_some() {
            return Ok(Self { is_number: true, ..self });
        }
        Err(format!("{self} is no number; write one such as 3, 8gb or 2 minutes"))
    }

    /// Both ends of a range.
    pub(super) fn up_to(self, high: Self) -> Result<(Self, Self), String> {
        let (low, high) = (self.bound()?, high.bound()?);
        if low.text != "0" && (low.has_unit() != high.has_unit() || low.is_time() != high.is_time()) {
            return Err(format!("{low} and {high} are not of one kind; give both a unit"));
        }
        // `500m` to `2` are cores.
        let is_above = |units| high.compare(&low.text, Scale::of("", units)) == Some(Ordering::Greater);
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

    /// How what was seen stands to this value; `None` if one of them is no number.
    pub(in crate::scenario::steps) fn compare(&self, seen: &str, scale: Scale) -> Option<Ordering> {
        if [seen, &self.text].iter().any(|text| text.matches('.').count() > 1) {
            let (mut seen, wanted) = (version(seen)?, version(&self.text)?);
            seen.resize(wanted.len(), 0);
            return Some(seen.cmp(&wanted));
        }
        // A share of the pods is no number of pods.
        if scale.units == Units::Kubernetes && seen.ends_with('%') != self.text.ends_with(['%', 't']) {
            return None;
        }
        let minutes = || split(&self.text).filter(|(_, unit)| scale.is_time && *unit == "m").map(|(number, _)| number * 60.0);
        let (seen, wanted) = match seconds(&self.text).or_else(minutes) {
            Some(wanted) => {
                let bare = split(seen).filter(|(_, unit)| unit.is_empty()).map(|(number, _)| number * scale.tick);
                let composed = || crate::base::time::duration(seen).ok().map(|time| time.as_secs_f64());
                // A negative time stands for "never" or "off".
                (bare.or_else(|| seconds(seen)).or_else(composed).filter(|seen| *seen >= 0.0)?, wanted)
            }
            None => (size(seen, scale.units)?, size(&self.text, scale.units)?),
        };
        // Rounded, so that 100m equals 0.1.
        (seen * 1e9).round().partial_cmp(&(wanted * 1e9).round())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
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
        assert_eq!(wanted.parse::<Value>().expect("a number").compare(seen, Scale::of(name, units)), expected);
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn sizes_are_those_of_redis(number in 0..100_000u64, unit in select(&["", "k", "kb", "M", "mb", "g", "GB"][..]), more in 0..2u64) {
            let wanted: Value = format!("{number}{unit}").parse().expect("a size");
            let bytes = crate::manifest::roles::bytes(&wanted.text).expect("a size") + more;
            prop_assert_eq!(wanted.compare(&bytes.to_string(), Scale::of("", Units::Redis)), Some(more.cmp(&0)));
        }

        #[test]
        fn no_text_makes_the_comparison_panic(seen in ".{0,12}", wanted in "[-0-9.a-zé %]{0,8}") {
            let order = Value::text(wanted).compare(&seen, Scale::of("", Units::Redis));
            prop_assert!(order.is_none() || seen.contains(|letter: char| letter.is_ascii_digit()));
        }
    }
}
