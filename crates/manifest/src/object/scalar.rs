//! Resolves plain (unquoted) YAML scalars as kubectl's parser does. That follows YAML 1.1, in which
//! `yes` is a boolean and `0400` is 256.

use serde_json::{Number, Value};

/// Returns the value of a plain scalar, or `None` if JSON cannot represent it (`.inf`, `.nan`).
pub(crate) fn resolve(text: &str) -> Option<Value> {
    if is_certainly_string(text) {
        return Some(text.into());
    }
    match text {
        ".nan" | ".NaN" | ".NAN" | ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF"
        | "-.inf" | "-.Inf" | "-.INF" => None,
        _ => Some(keyword(text).or_else(|| number(text)).unwrap_or_else(|| text.into())),
    }
}

/// Whether a plain scalar is certainly a string: it neither begins like a number nor is a keyword.
pub(crate) fn is_certainly_string(text: &str) -> bool {
    let begins_like_number = matches!(text.as_bytes(), [b'0'..=b'9' | b'+' | b'-' | b'.', ..]);
    if begins_like_number {
        return false;
    }
    // No keyword is longer than `false`.
    text.len() > "false".len() || keyword(text).is_none()
}

/// Returns the null or boolean that the text stands for.
fn keyword(text: &str) -> Option<Value> {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Some(Value::Null),
        "true" | "True" | "TRUE" | "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => {
            Some(Value::Bool(true))
        }
        "false" | "False" | "FALSE" | "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => {
            Some(Value::Bool(false))
        }
        _ => None,
    }
}

/// Whether the text is a boolean only in YAML 1.1, like `yes` or `off`. YAML 1.2, and most readers,
/// take it for a string.
pub(crate) fn is_yaml_1_1_boolean(text: &str) -> bool {
    // Every boolean that only YAML 1.1 has is shorter than `true`.
    text.len() < "true".len() && matches!(keyword(text), Some(Value::Bool(_)))
}

/// Parses an integer or a float, in which `_` may separate digits. Returns `None` for any other
/// text, and for a number that is too large for a float.
fn number(text: &str) -> Option<Value> {
    let starts_with_dot = text.starts_with('.');
    if starts_with_dot && text.contains('_') {
        return None;
    }

    let literal = text.replace('_', "");
    if !starts_with_dot && let Some(value) = integer(&literal) {
        return Some(value);
    }

    // Rust would also parse `inf` and `nan` as floats.
    if !literal.bytes().all(|byte| byte.is_ascii_digit() || b"+-.eE".contains(&byte)) {
        return None;
    }
    float_to_json(literal.parse().ok()?)
}

/// Converts a float as a round trip through JSON does, so `1.0` becomes `1`. Returns `None` if the
/// float is infinite.
fn float_to_json(value: f64) -> Option<Value> {
    /// 2^53. Up to this value, a float can represent every integer.
    const MAX_EXACT_INTEGER: f64 = 9_007_199_254_740_992.0;

    if value.fract() == 0.0 && value.abs() <= MAX_EXACT_INTEGER {
        #[expect(
            clippy::cast_possible_truncation,
            reason = "a whole number below 2^53 fits exactly"
        )]
        return Some(Value::from(value as i64));
    }
    Number::from_f64(value).map(Value::Number)
}

/// Parses an integer like Go's `ParseInt(text, 0, 64)`: an optional sign, an optional prefix (`0x`,
/// `0b`, `0o`, or a bare `0` for octal), and digits.
fn integer(text: &str) -> Option<Value> {
    let is_negative = text.starts_with('-');
    let digits = text.strip_prefix(['-', '+']).unwrap_or(text);

    let (radix, digits) = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &digits[2..]),
        [b'0', b'b' | b'B', ..] => (2, &digits[2..]),
        [b'0', b'o' | b'O', ..] => (8, &digits[2..]),
        [b'0', _, ..] => (8, &digits[1..]),
        _ => (10, digits),
    };
    // `from_str_radix` would accept a second sign.
    if digits.starts_with(['+', '-']) {
        return None;
    }

    let magnitude = u64::from_str_radix(digits, radix).ok()?;
    if is_negative {
        i64::try_from(-i128::from(magnitude)).ok().map(Value::from)
    } else {
        Some(Value::from(magnitude))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    // Each row was put to `kubectl annotate --local -o json`, which prints an object as kubectl
    // reads it.
    #[rstest]
    #[case("0400", json!(256))]
    #[case("0o400", json!(256))]
    #[case("08", json!(8))]
    #[case("0x1F", json!(31))]
    #[case("-0x10", json!(-16))]
    #[case("0b101", json!(5))]
    #[case("1_000", json!(1000))]
    #[case("-0400", json!(-256))]
    #[case("+12", json!(12))]
    #[case("1e3", json!(1000))]
    #[case("1.0", json!(1))]
    #[case("1.10", json!(1.1))]
    #[case(".5", json!(0.5))]
    #[case("5.", json!(5))]
    #[case("1:30", json!("1:30"))]
    #[case("2001-01-01", json!("2001-01-01"))]
    #[case("1.2.3", json!("1.2.3"))]
    #[case("128Mi", json!("128Mi"))]
    #[case("1e999", json!("1e999"))]
    #[case("--save", json!("--save"))]
    #[case("y", json!(true))]
    #[case("Off", json!(false))]
    #[case("yEs", json!("yEs"))]
    #[case("~", json!(null))]
    #[case("9223372036854775807", json!(9_223_372_036_854_775_807_i64))]
    #[case("99999999999999999999999", json!(1e23))]
    fn a_plain_scalar_is_read_as_kubectl_reads_it(#[case] text: &str, #[case] value: Value) {
        assert_eq!(resolve(text), Some(value));
    }

    #[rstest]
    #[case(".inf")]
    #[case("-.INF")]
    #[case(".nan")]
    fn what_json_cannot_say_is_no_value(#[case] text: &str) {
        assert_eq!(resolve(text), None);
    }
}
