//! The clock by which all kubelets of a cluster time their probes and back-offs.
//!
//! To save time it may jump to the end of the next wait. It does that for all pods at once, so its
//! waits end in their real order. Whatever could notice a jump holds the clock meanwhile: a pod
//! that is being prepared, a start script, a hook, or a probe that runs or has failed.

use redis_conformance_base::wait::pause;
use redis_conformance_target::Skip;
use std::time::Duration;
use tokio::{
    sync::{RwLock, watch},
    time::Instant,
};

/// Nothing may have changed for this long before a jump, so that the controllers have reacted to
/// the last one.
const QUIET_TIME: Duration = Duration::from_millis(25);

/// A kind of wait that the clock may jump over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// Until the next run of a probe that may make a container ready.
    Probe,
    /// Until a crashed container is restarted.
    BackOff,
}

#[derive(Debug, Default)]
struct State {
    skip: Skip,
    /// How far the clock is ahead of the real time.
    ahead: Duration,
    holds: usize,
    /// The waits that are under way, each with its end.
    waits: Vec<(Instant, Wait)>,
}

impl State {
    /// Returns the end of the next wait, if any of the waits may be skipped.
    fn wanted_time(&self) -> Option<Instant> {
        let may_skip = |(_, wait): &(Instant, Wait)| match wait {
            Wait::Probe => self.skip.probe_delays,
            Wait::BackOff => self.skip.back_offs,
        };
        let next_end = self.waits.iter().map(|(end, _)| *end).min();
        next_end.filter(|_| self.waits.iter().any(may_skip))
    }

    fn next_jump(&self) -> Option<Instant> {
        self.wanted_time().filter(|_| self.holds == 0)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct KubeletClock(watch::Sender<State>);

/// Undoes an entry in the clock's state when it is dropped.
#[must_use]
pub(super) struct Entry {
    clock: KubeletClock,
    /// `None` for a hold.
    wait: Option<(Instant, Wait)>,
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.clock.update(|state| match self.wait {
            None => state.holds -= 1,
            Some(wait) => {
                let index = state.waits.iter().position(|other| *other == wait);
                state.waits.swap_remove(index.expect("the entry has added it"));
            }
        });
    }
}

impl KubeletClock {
    /// Chooses the waits that are skipped from now on.
    pub(super) fn set_skip(&self, skip: Skip) {
        self.0.send_modify(|state| state.skip = skip);
    }

    pub(super) fn skip(&self) -> Skip {
        self.0.borrow().skip
    }

    /// Returns the length of all jumps so far.
    pub(super) fn ahead(&self) -> Duration {
        self.0.borrow().ahead
    }

    pub(super) fn now(&self) -> Instant {
        Instant::now() + self.ahead()
    }

    /// Keeps the clock from jumping while the result lives.
    pub(super) fn hold(&self) -> Entry {
        self.update(|state| state.holds += 1);
        Entry { clock: self.clone(), wait: None }
    }

    /// Waits until the clock shows `end`, without asking for a jump.
    pub(super) async fn wait_until(&self, end: Instant) {
        let mut changes = self.0.subscribe();
        loop {
            let ahead = changes.borrow().ahead;
            tokio::select! {
                () = pause(end.saturating_duration_since(Instant::now() + ahead)) => return,
                _ = changes.wait_for(|state| state.ahead != ahead) => {}
            }
        }
    }

    /// Waits until the clock shows `end`, and lets it jump there.
    pub(super) async fn skip_until(&self, end: Instant, wait: Wait) {
        self.update(|state| state.waits.push((end, wait)));
        let _entry = Entry { clock: self.clone(), wait: Some((end, wait)) };
        self.wait_until(end).await;
    }

    /// Resolves when a wait could be skipped if nothing held the clock.
    pub(super) async fn until_jump_is_wanted(&self) {
        // The wait cannot fail, because `self` is a sender.
        drop(self.0.subscribe().wait_for(|state| state.wanted_time().is_some()).await);
    }

    /// Jumps whenever the clock may. `changes` announces those of the cluster's objects, and a
    /// controller that is still at work has `apply_lock`.
    pub(super) async fn run(&self, mut changes: watch::Receiver<u64>, apply_lock: &RwLock<()>) {
        let mut states = self.0.subscribe();
        while states.wait_for(|state| state.next_jump().is_some()).await.is_ok() {
            changes.mark_unchanged();
            pause(QUIET_TIME).await;

            let _apply_guard = apply_lock.write().await;
            if let (Ok(false), Ok(false)) = (states.has_changed(), changes.has_changed()) {
                self.jump();
            }
        }
    }

    /// Changes the holds or the waits. That concerns nobody unless a jump is wanted.
    fn update(&self, change: impl FnOnce(&mut State)) {
        self.0.send_if_modified(|state| {
            change(state);
            state.wanted_time().is_some()
        });
    }

    /// Jumps to the end of the next wait, unless something holds the clock.
    fn jump(&self) {
        self.0.send_if_modified(|state| {
            let Some(end) = state.next_jump() else { return false };
            state.ahead += end.saturating_duration_since(Instant::now() + state.ahead);
            true
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::{FutureExt as _, poll};
    use proptest::collection::vec;

    /// Starts a wait of each length in seconds, and returns the lengths in the order in which as
    /// many jumps end them.
    async fn ended_by_jumps(clock: &KubeletClock, waits: &[(u64, Wait)]) -> Vec<u64> {
        let began = clock.now();
        let mut open: Vec<_> = waits
            .iter()
            .map(|&(seconds, wait)| {
                let end = began + Duration::from_secs(seconds);
                clock.skip_until(end, wait).map(move |()| seconds).boxed()
            })
            .collect();

        let mut ended = Vec::new();
        for _ in 0..=waits.len() {
            for mut wait in std::mem::take(&mut open) {
                match poll!(&mut wait) {
                    std::task::Poll::Ready(seconds) => ended.push(seconds),
                    std::task::Poll::Pending => open.push(wait),
                }
            }
            clock.jump();
        }
        ended
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn waits_end_in_their_real_order(mut lengths in vec(1..300_u64, 1..8)) {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_time()
                .start_paused(true)
                .build()
                .expect("a runtime");
            let clock = KubeletClock::default();
            clock.set_skip(Skip::ALL);
            let waits: Vec<_> = lengths.iter().map(|seconds| (*seconds, Wait::Probe)).collect();
            let ended = runtime.block_on(ended_by_jumps(&clock, &waits));

            lengths.sort_unstable();
            assert_eq!(Some(&clock.ahead().as_secs()), lengths.last());
            assert_eq!(ended, lengths);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn it_jumps_only_when_allowed_and_not_held() {
        let clock = KubeletClock::default();
        assert!(ended_by_jumps(&clock, &[(5, Wait::Probe)]).await.is_empty());

        clock.set_skip(Skip { probe_delays: true, ..Skip::default() });
        assert!(ended_by_jumps(&clock, &[(5, Wait::BackOff)]).await.is_empty());

        let hold = clock.hold();
        assert!(ended_by_jumps(&clock, &[(5, Wait::Probe)]).await.is_empty());
        drop(hold);
        assert_eq!(ended_by_jumps(&clock, &[(5, Wait::Probe)]).await, [5]);
    }
}
