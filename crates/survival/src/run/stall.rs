//! Notices when this machine stalls, because timeouts then say nothing about the manifests.

use redis_conformance_base::wait::pause;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// A delay of this length counts as a stall, because it makes a Sentinel enter TILT mode.
const STALL_THRESHOLD: Duration = Duration::from_secs(2);

/// Holds the longest delay of a background task that wakes up at a fixed interval. The task ends
/// when the last clone is dropped.
#[derive(Clone)]
pub(super) struct Heartbeat(watch::Receiver<Duration>);

impl Heartbeat {
    pub(super) fn start() -> Self {
        let (sender, receiver) = watch::channel(Duration::ZERO);
        tokio::spawn(async move {
            while !sender.is_closed() {
                let began = Instant::now();
                pause(HEARTBEAT_INTERVAL).await;
                let delay = began.elapsed().saturating_sub(HEARTBEAT_INTERVAL);
                sender.send_modify(|longest| *longest = delay.max(*longest));
            }
        });
        Self(receiver)
    }

    /// Describes the longest stall so far. Returns `None` if the machine has not stalled.
    pub(super) fn describe_stall(&self) -> Option<String> {
        let longest_delay = *self.0.borrow();
        if longest_delay < STALL_THRESHOLD {
            return None;
        }
        Some(format!("nothing ran for {:.1} s", longest_delay.as_secs_f64()))
    }
}
