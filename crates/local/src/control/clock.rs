//! Writes and reads the timestamps of Kubernetes objects, such as `2006-01-02T15:04:05Z`, for the
//! cluster that this tool imitates on this machine.

use redis_conformance_base::time;
use serde_json::Value;
use std::time::{Duration, SystemTime};

/// Returns the timestamp of the current time.
pub(super) fn now() -> Value {
    at(SystemTime::now())
}

/// Returns the timestamp of the time `delay` from now.
pub(super) fn from_now(delay: Duration) -> Value {
    at(SystemTime::now() + delay)
}

/// Returns the timestamp of `instant`.
pub(super) fn at(instant: SystemTime) -> Value {
    Value::String(time::in_seconds(instant))
}

/// Returns the time since a timestamp. Zero if it is in the future or cannot be parsed.
pub(super) fn since(timestamp: &Value) -> Duration {
    let Some(then) = timestamp.as_str().and_then(time::read) else { return Duration::ZERO };
    SystemTime::now().duration_since(then).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_now_was_not_long_ago() {
        assert!(since(&now()) < Duration::from_secs(2));
        assert_eq!(since(&from_now(Duration::from_secs(60))), Duration::ZERO);
    }
}
