//! Computes how long a container that exited waits for its restart, for the kubelet of the local
//! target. As in Kubernetes, the first restart is immediate. After that the wait starts at 10 s and
//! doubles up to five minutes.

use std::time::Duration;
use tokio::time::Instant;

const INITIAL_WAIT: Duration = Duration::from_secs(10);
const MAX_WAIT: Duration = Duration::from_secs(300);
/// The back-off starts over if a container runs for longer than this.
const RESET_AFTER: Duration = Duration::from_secs(600);

/// The restart back-off of one container.
#[derive(Debug, Default)]
pub(super) struct Backoff {
    last_restart: Option<LastRestart>,
}

#[derive(Clone, Copy, Debug)]
struct LastRestart {
    time: Instant,
    /// The wait before the next restart.
    next_wait: Duration,
}

impl Backoff {
    /// Returns the earliest restart time of a container that exited at `exited_at`. The time is in
    /// the past if the container may restart at once.
    pub(super) fn ready_at(&self, exited_at: Instant) -> Instant {
        match self.wait_after(exited_at) {
            Some(wait) => exited_at + wait,
            None => exited_at,
        }
    }

    /// Returns the length of the current back-off.
    pub(super) fn current_wait(&self) -> Duration {
        self.last_restart.map_or(INITIAL_WAIT, |restart| restart.next_wait)
    }

    /// Records the restart of a container that exited at `exited_at`.
    pub(super) fn record_restart(&mut self, exited_at: Instant, now: Instant) {
        let next_wait = match self.wait_after(exited_at) {
            Some(wait) => (wait * 2).min(MAX_WAIT),
            None => INITIAL_WAIT,
        };
        self.last_restart = Some(LastRestart { time: now, next_wait });
    }

    /// Returns the wait that follows an exit, or `None` if there was no recent restart.
    fn wait_after(&self, exited_at: Instant) -> Option<Duration> {
        let restart = self.last_restart?;
        let uptime = exited_at.saturating_duration_since(restart.time);
        (uptime <= RESET_AFTER).then_some(restart.next_wait)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_first_restart_is_at_once_and_the_next_ones_wait_twice_as_long_each() {
        let mut backoff = Backoff::default();
        let mut waits = Vec::new();
        for _ in 0..8 {
            let ended = Instant::now();
            let wait = backoff.ready_at(ended).saturating_duration_since(ended);
            waits.push(wait.as_secs());
            tokio::time::advance(wait).await;
            backoff.record_restart(ended, Instant::now());
        }
        assert_eq!(waits, [0, 10, 20, 40, 80, 160, 300, 300]);
    }

    #[tokio::test(start_paused = true)]
    async fn ten_quiet_minutes_are_forgiven() {
        let mut backoff = Backoff::default();
        backoff.record_restart(Instant::now(), Instant::now());
        tokio::time::advance(Duration::from_secs(601)).await;
        let ended = Instant::now();
        assert_eq!(backoff.ready_at(ended), ended);
    }
}
