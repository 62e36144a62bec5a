//! Records what scenarios show about the use of Redis, so that no warning contradicts them.

use redis_conformance_rules::{self as rules, Category};
use redis_conformance_verdicts::finding::{Finding, Severity};
use std::sync::atomic::{AtomicBool, Ordering};

/// The commands that add entries to a stream, or read them as a consumer.
const STREAM_COMMANDS: [&str; 4] = ["XADD", "XGROUP", "XREAD", "XREADGROUP"];

#[derive(Debug, Default)]
pub(crate) struct ShownUse {
    promises_loss: AtomicBool,
    has_streams: AtomicBool,
}

impl ShownUse {
    /// Records that a scenario expects the loss of all writes, and has seen it.
    pub(crate) fn record_promised_loss(&self) {
        self.promises_loss.store(true, Ordering::Relaxed);
    }

    /// Records a line that a scenario sends to Redis.
    pub(crate) fn record_command(&self, line: &str) {
        let name = line.split_whitespace().next().unwrap_or_default();
        if STREAM_COMMANDS.iter().any(|command| command.eq_ignore_ascii_case(name)) {
            self.has_streams.store(true, Ordering::Relaxed);
        }
    }

    /// Whether a warning advises a volume against a promised loss, or the eviction of streams.
    pub(crate) fn contradicts(&self, finding: &Finding) -> bool {
        let is_promised = self.promises_loss.load(Ordering::Relaxed)
            && rules::category(&finding.id) == Category::NoVolume;
        let evicts_streams =
            self.has_streams.load(Ordering::Relaxed) && rules::advises_eviction(finding);
        finding.severity == Severity::Warning && (is_promised || evicts_streams)
    }
}
