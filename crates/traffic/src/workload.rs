//! Describes the data that the test clients write to Redis.
//!
//! A [`Workload`] is not a Kubernetes object here: it keeps writing in the background and records
//! each write. A [`Load`] sends one command for each number in a range, for example to fill Redis.
//! A [`Place`] is a database and a key pattern to write to.

use super::agent::wire::{Limits, Load, Place, RedisAddress, WritePlan};
use serde::Serialize;
use std::ops::Range;

/// The data types that a workload writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum WorkloadKind {
    /// `SET`.
    #[default]
    Strings,
    /// `XADD`, with a consumer group, deliveries and some acknowledgements.
    Streams,
    /// Strings and streams, alternating. The key of a stream ends in `:stream`.
    Mixed,
}

impl WorkloadKind {
    pub(super) fn has_strings(self) -> bool {
        matches!(self, Self::Strings | Self::Mixed)
    }

    pub(super) fn has_streams(self) -> bool {
        matches!(self, Self::Streams | Self::Mixed)
    }
}

impl Place {
    /// Creates a key pattern for a database. `{}` in `key` stands for a number.
    #[must_use]
    pub fn new(db: u32, key: impl Into<String>) -> Self {
        Self { db, key: key.into() }
    }

    /// Whether `key` is this pattern with a number in place of `{}`. A `:stream` suffix is ignored.
    pub fn matches_key(&self, key: &str) -> bool {
        let key = key.strip_suffix(":stream").unwrap_or(key);
        let Some((prefix, suffix)) = self.key.split_once("{}") else {
            return key == self.key;
        };

        let Some(number) = key.strip_prefix(prefix).and_then(|rest| rest.strip_suffix(suffix))
        else {
            return false;
        };
        !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit())
    }

    /// Returns a Redis glob that matches every key of this pattern. It may match other keys too.
    pub(super) fn glob(&self) -> String {
        let mut escaped = String::new();
        for character in self.key.chars() {
            if "*?[]\\^".contains(character) {
                escaped.push('\\');
            }
            escaped.push(character);
        }

        // A pattern without `{}` needs a wildcard too, for the `:stream` at the end of a stream's
        // key.
        if escaped.contains("{}") { escaped.replace("{}", "*") } else { escaped + "*" }
    }
}

/// Writes that continue until they are stopped or reach a count.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Workload {
    /// The key patterns, which each writer uses in turn. There must be at least one.
    pub places: Vec<Place>,
    /// The data types to write.
    pub kind: WorkloadKind,
    /// The template for values. `{}` is replaced by a token that is unique to the write.
    pub template: String,
    /// Values are padded to this many bytes.
    pub value_bytes: usize,
    /// The number of concurrent writers. Each has its own connections and its own keys.
    pub writers: u32,
    /// The number of keys per pattern, which are then overwritten repeatedly. `None` means a new
    /// key for each write, and one stream per writer.
    pub keys: Option<u64>,
    /// The total number of writes. `None` means until the workload is stopped.
    pub count: Option<u64>,
    /// The maximum number of writes per second, over all writers. `None` means as fast as replies
    /// arrive.
    pub per_second: Option<f64>,
    /// The timeouts for each connection and each reply.
    pub limits: Limits,
}

impl Default for Workload {
    /// Four writers that set new strings as fast as replies arrive. The caller must add `places`.
    fn default() -> Self {
        Self {
            places: Vec::new(),
            kind: WorkloadKind::default(),
            template: "{}".into(),
            value_bytes: 0,
            writers: 4,
            keys: None,
            count: None,
            per_second: None,
            limits: Limits::default(),
        }
    }
}

impl Workload {
    /// Makes the workload end by itself after `count` writes.
    #[must_use]
    pub fn count(mut self, count: u64) -> Self {
        self.count = Some(count);
        self
    }

    /// Limits the writes per second, over all writers.
    #[must_use]
    pub fn per_second(mut self, rate: f64) -> Self {
        self.per_second = Some(rate);
        self
    }

    /// Makes the workload overwrite this many keys per pattern, instead of creating new ones.
    #[must_use]
    pub fn keys(mut self, keys: u64) -> Self {
        self.keys = Some(keys);
        self
    }

    /// Converts the workload to the request for the agent, the program that writes from the client
    /// pod. `seed` is part of every value, and tells this workload's writes from those of others.
    pub(super) fn plan(&self, address: RedisAddress, seed: u64) -> WritePlan {
        WritePlan {
            address,
            places: self.places.clone(),
            strings: self.kind.has_strings(),
            streams: self.kind.has_streams(),
            template: self.template.clone(),
            value_bytes: self.value_bytes,
            writers: self.writers.max(1),
            keys: self.keys.filter(|keys| *keys > 0),
            count: self.count,
            per_second: self.per_second,
            seed,
            limits: self.limits,
        }
    }
}

impl Load {
    /// Creates a load that sends a command for each number. In the arguments, `{}` stands for the
    /// number and `{value}` for a generated value.
    #[must_use]
    pub fn command(args: &[&str], numbers: Range<u64>) -> Self {
        let args = args.iter().map(|&arg| arg.to_owned()).collect();
        Self { args, from: numbers.start, to: numbers.end, value_bytes: 0, value_spread: 0 }
    }

    /// Creates a load that sets the keys of a pattern to values of `value_bytes` bytes.
    #[must_use]
    pub fn set(key: &str, numbers: Range<u64>, value_bytes: usize) -> Self {
        Self::command(&["SET", key, "{value}"], numbers).value(value_bytes)
    }

    /// Sets the length of `{value}` in bytes.
    #[must_use]
    pub fn value(mut self, bytes: usize) -> Self {
        self.value_bytes = bytes;
        self
    }

    /// Varies the length of values: each is up to `bytes` longer than [`Self::value`].
    #[must_use]
    pub fn spread(mut self, bytes: usize) -> Self {
        self.value_spread = bytes;
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_knows_its_own_keys() {
        let place = Place::new(0, "mcp:postgres:tenant:{}");
        assert!(
            place.matches_key("mcp:postgres:tenant:12")
                && place.matches_key("mcp:postgres:tenant:12:stream")
        );
        assert!(
            !place.matches_key("mcp:postgres:tenant:fedfina")
                && !place.matches_key("mcp:postgres:tenant:")
                && !place.matches_key("mcp:minio:tenant:1")
        );
        assert_eq!(Place::new(0, "a[b]*{}").glob(), "a\\[b\\]\\**");
    }
}
