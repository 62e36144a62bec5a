//! Parses and formats Kubernetes resource quantities, such as `128Mi`, `0.5`, `1e3` and `250m`.

use serde_json::Value;
use std::{fmt, str::FromStr};

/// A resource quantity with a precision of 10⁻⁹. Anything finer is rounded up, as in Kubernetes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Quantity {
    nanos: i128,
}

/// The error for a value that is not a quantity. The message is that of the API server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "quantities must match the regular expression '^([+-]?[0-9.]+)([eEinumkKMGTP]*[-+]?[0-9]*)$'"
)]
pub struct NotAQuantity;

/// The number of decimal places that a [`Quantity`] stores.
const DECIMAL_PLACES: i32 = 9;
const NANOS_PER_UNIT: i128 = 1_000_000_000;
const NANOS_PER_MILLI: i128 = 1_000_000;
/// The exponent of a suffix such as `e3` is clamped to plus or minus this value.
const MAX_EXPONENT: i32 = 100;

impl Quantity {
    /// Parses a JSON string, or a bare number, which the API server accepts too.
    ///
    /// # Errors
    /// Returns [`NotAQuantity`] for any other value, and for a malformed string.
    pub fn of(value: &Value) -> Result<Self, NotAQuantity> {
        match value {
            Value::String(text) => text.parse(),
            Value::Number(number) => number.to_string().parse(),
            Value::Null | Value::Bool(_) | Value::Array(_) | Value::Object(_) => Err(NotAQuantity),
        }
    }

    /// Parses a resource limit. Returns `None` if it is missing, invalid or not positive: for the
    /// kubelet and Docker, zero means no limit.
    pub fn parse_limit(value: &Value) -> Option<Self> {
        Self::of(value).ok().filter(|limit| limit.nanos > 0)
    }

    /// Returns the number of whole units (bytes for memory and storage), rounded up and clamped to
    /// the range of `u64`.
    #[must_use]
    pub fn units(self) -> u64 {
        let units = divide_rounding_up(self.nanos.max(0), NANOS_PER_UNIT);
        u64::try_from(units).unwrap_or(u64::MAX)
    }

    /// Returns the number of thousandths (millicores for CPU), rounded up and clamped to the range
    /// of `u64`.
    #[must_use]
    pub fn millis(self) -> u64 {
        let millis = divide_rounding_up(self.nanos.max(0), NANOS_PER_MILLI);
        u64::try_from(millis).unwrap_or(u64::MAX)
    }

    /// Divides by `unit` and rounds up, as `resourceFieldRef` does with its divisor. `unit` must
    /// not be zero.
    #[must_use]
    pub fn in_units_of(self, unit: Self) -> i128 {
        divide_rounding_up(self.nanos, unit.nanos)
    }

    #[cfg(target_os = "linux")]
    pub fn saturating_add(self, other: Self) -> Self {
        Self { nanos: self.nanos.saturating_add(other.nanos) }
    }

    /// Creates a quantity from a number of thousandths.
    #[cfg(target_os = "linux")]
    pub fn from_millis(millis: u64) -> Self {
        Self { nanos: i128::from(millis) * NANOS_PER_MILLI }
    }

    /// Whether the quantity is below zero.
    #[must_use]
    pub fn is_negative(self) -> bool {
        self.nanos < 0
    }
}

impl From<u64> for Quantity {
    /// Creates a quantity from a number of whole units.
    fn from(units: u64) -> Self {
        Self { nanos: i128::from(units) * NANOS_PER_UNIT }
    }
}

impl FromStr for Quantity {
    type Err = NotAQuantity;

    fn from_str(text: &str) -> Result<Self, NotAQuantity> {
        let is_negative = text.starts_with('-');
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);

        let suffix_start =
            unsigned.find(|c: char| !(c.is_ascii_digit() || c == '.')).unwrap_or(unsigned.len());
        let (digits, suffix) = unsigned.split_at(suffix_start);
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, ""));
        if (whole.is_empty() && fraction.is_empty()) || fraction.contains('.') {
            return Err(NotAQuantity);
        }

        // The number is read without its decimal point, which the power of ten makes up for. For
        // example, `1.5k` is 15 times 10^(3 + 9 - 1) nanos.
        let scale = SuffixScale::parse(suffix).ok_or(NotAQuantity)?;
        let mantissa: i128 = format!("{whole}{fraction}").parse().map_err(|_| NotAQuantity)?;
        let fraction_digits = i32::try_from(fraction.len()).map_err(|_| NotAQuantity)?;
        let power_of_ten = scale.power_of_ten + DECIMAL_PLACES - fraction_digits;

        let scaled = mantissa.checked_mul(scale.factor).ok_or(NotAQuantity)?;
        let nanos = times_power_of_ten(scaled, power_of_ten).ok_or(NotAQuantity)?;
        Ok(Self { nanos: if is_negative { -nanos } else { nanos } })
    }
}

/// The multiplier that a suffix stands for: `factor` times ten to the `power_of_ten`.
struct SuffixScale {
    factor: i128,
    power_of_ten: i32,
}

impl SuffixScale {
    fn parse(suffix: &str) -> Option<Self> {
        let decimal = |power_of_ten: i32| Self { factor: 1, power_of_ten };
        let binary = |power_of_two: u32| Self { factor: 1 << power_of_two, power_of_ten: 0 };
        Some(match suffix {
            "" => decimal(0),
            "n" => decimal(-9),
            "u" => decimal(-6),
            "m" => decimal(-3),
            "k" => decimal(3),
            "M" => decimal(6),
            "G" => decimal(9),
            "T" => decimal(12),
            "P" => decimal(15),
            "E" => decimal(18),
            "Ki" => binary(10),
            "Mi" => binary(20),
            "Gi" => binary(30),
            "Ti" => binary(40),
            "Pi" => binary(50),
            "Ei" => binary(60),
            _ => {
                let exponent: i32 = suffix.strip_prefix(['e', 'E'])?.parse().ok()?;
                decimal(exponent.clamp(-MAX_EXPONENT, MAX_EXPONENT))
            }
        })
    }
}

/// Multiplies a value that is not negative by ten to the `power`, and rounds up. Returns `None` on
/// overflow.
fn times_power_of_ten(value: i128, power: i32) -> Option<i128> {
    if value == 0 {
        return Some(0);
    }

    let magnitude = 10_i128.checked_pow(power.unsigned_abs());
    if power >= 0 {
        return value.checked_mul(magnitude?);
    }
    match magnitude {
        Some(divisor) => Some(divide_rounding_up(value, divisor)),
        // The divisor is larger than any value, so the result rounds up to 1.
        None => Some(1),
    }
}

fn divide_rounding_up(value: i128, divisor: i128) -> i128 {
    value.div_euclid(divisor) + i128::from(value.rem_euclid(divisor) > 0)
}

impl fmt::Display for Quantity {
    /// Uses the largest unit, up to `Gi`, in which the quantity is a whole number.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nanos = self.nanos;
        for (factor, suffix) in [(1_i128 << 30, "Gi"), (1 << 20, "Mi"), (1 << 10, "Ki")] {
            let unit = factor * NANOS_PER_UNIT;
            if nanos != 0 && nanos % unit == 0 {
                return write!(f, "{}{suffix}", nanos / unit);
            }
        }

        if nanos % NANOS_PER_UNIT == 0 {
            write!(f, "{}", nanos / NANOS_PER_UNIT)
        } else if nanos % NANOS_PER_MILLI == 0 {
            write!(f, "{}m", nanos / NANOS_PER_MILLI)
        } else {
            write!(f, "{nanos}n")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("128Mi", 134_217_728_000)]
    #[case("0.5", 500)]
    #[case("250m", 250)]
    #[case("1e3", 1_000_000)]
    #[case("1E3", 1_000_000)]
    #[case("12e-1", 1200)]
    #[case("1.5Gi", 1_610_612_736_000)]
    #[case("1k", 1_000_000)]
    #[case(".5", 500)]
    #[case("5.", 5000)]
    #[case("+1", 1000)]
    #[case("0", 0)]
    #[case("00", 0)]
    #[case("1u", 1)]
    #[case("1e-40", 1)]
    #[case("0.1Ki", 102_400)]
    fn an_amount_is_read_in_thousandths(#[case] text: &str, #[case] millis: u64) {
        assert_eq!(text.parse::<Quantity>().unwrap().millis(), millis);
    }

    #[rstest]
    #[case("")]
    #[case("Mi")]
    #[case("1MB")]
    #[case("1 Gi")]
    #[case("1mi")]
    #[case("1K")]
    #[case("256mb")]
    #[case("1.2.3")]
    #[case("1e")]
    #[case("--1")]
    #[case("999999999999999999999999999999999999999999")]
    fn what_is_no_amount_is_refused(#[case] text: &str) {
        assert!(text.parse::<Quantity>().is_err());
    }

    #[rstest]
    #[case("128Mi", "128Mi")]
    #[case("1024Mi", "1Gi")]
    #[case("0.25", "250m")]
    #[case("2", "2")]
    #[case("1n", "1n")]
    fn an_amount_is_shown_in_its_largest_unit(#[case] text: &str, #[case] shown: &str) {
        assert_eq!(text.parse::<Quantity>().unwrap().to_string(), shown);
    }

    #[test]
    fn amounts_compare_whatever_their_units() {
        let of = |text: &str| text.parse::<Quantity>().unwrap();
        assert!(of("1Gi") > of("1G"));
        assert_eq!(of("1000m"), of("1"));
        assert!(of("-1").is_negative());
        assert_eq!(of("1n").units(), 1);
    }
}
