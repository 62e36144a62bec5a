//! Polls conditions with a timeout, and keeps the last result for the error message.
//!
//! [`Until`] waits for one condition with a fixed timeout. `poll` serves a wait whose condition and
//! deadline change as it goes on.
//!
//! No other module sleeps. Each wait is announced to the listener of [`watched()`] for as long as
//! its `OpenWaitGuard` lives, so that a progress display can show what a step is waiting for.

mod watched;

use std::{future::Future, time::Duration};
use tokio::{sync::watch, time::Instant};
use watched::OpenWaitGuard;
pub use watched::{Waiting, watched};

/// The result of polling a condition once.
pub enum Look<T> {
    /// The condition holds.
    Ready(T),
    /// The condition does not hold yet. The text describes the current state.
    NotYet(String),
}

/// The condition did not come true in time.
#[derive(Clone, Debug, thiserror::Error)]
#[error("waited {} for {what}; last result: {last}", seconds(.waited))]
pub struct TimedOut {
    /// The condition.
    pub what: String,
    /// How long the wait lasted.
    pub waited: Duration,
    /// The state that the last poll found.
    pub last: String,
    /// Whether no poll returned in time, so that nothing is known about the condition.
    pub blind: bool,
}

/// Formats a duration in whole seconds, or with tenths if it is under ten seconds.
fn seconds(time: &Duration) -> String {
    if *time < Duration::from_secs(10) {
        format!("{:.1} s", time.as_secs_f64())
    } else {
        format!("{:.0} s", time.as_secs_f64())
    }
}

/// Polls a condition at an interval, and optionally on each change, until it holds or times out.
#[derive(Clone, Debug)]
pub struct Until {
    timeout: Duration,
    every: Duration,
    /// A channel whose every change triggers a poll.
    changes: Option<watch::Receiver<u64>>,
}

impl Until {
    /// Creates a wait with a timeout of `limit` that polls every 20 ms.
    #[must_use]
    pub fn within(limit: Duration) -> Self {
        Self { timeout: limit, every: Duration::from_millis(20), changes: None }
    }

    /// Sets the interval between polls.
    #[must_use]
    pub fn every(mut self, every: Duration) -> Self {
        self.every = every;
        self
    }

    /// Polls on each change, and otherwise at most every 200 ms. Many waits that poll often would
    /// slow down the work that they wait for.
    #[must_use]
    pub fn on(mut self, changes: watch::Receiver<u64>) -> Self {
        self.every = self.every.max(Duration::from_millis(200));
        self.changes = Some(changes);
        self
    }

    /// Calls `observe` until it returns [`Look::Ready`]. `condition` describes what is awaited.
    ///
    /// # Errors
    /// [`TimedOut`] with the last result when the timeout has passed. An error from `observe` ends
    /// the wait at once.
    pub async fn met<T, E, F>(
        mut self,
        condition: impl Into<String>,
        mut observe: impl FnMut() -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<Look<T>, E>>,
        E: From<TimedOut>,
    {
        let condition = condition.into();
        let start = Instant::now();
        let deadline = start + self.timeout;
        let _wait_guard = OpenWaitGuard::new(&condition, deadline);

        let mut last_state = None;
        loop {
            match tokio::time::timeout_at(deadline, observe()).await {
                Ok(Ok(Look::Ready(value))) => return Ok(value),
                Ok(Ok(Look::NotYet(state))) => last_state = Some(state),
                Ok(Err(error)) => return Err(error),
                // The deadline passed during the poll.
                Err(_) => {}
            }
            if Instant::now() >= deadline {
                let blind = last_state.is_none();
                let last =
                    last_state.unwrap_or_else(|| "nothing, no look came back in time".into());
                return Err(
                    TimedOut { what: condition, waited: start.elapsed(), last, blind }.into()
                );
            }
            self.next_poll(deadline).await;
        }
    }

    /// Sleeps until the interval has passed or a change arrives. This code is kept out of
    /// [`Self::met`], because that generic function is compiled once for each caller.
    async fn next_poll(&mut self, deadline: Instant) {
        let time_left = deadline.saturating_duration_since(Instant::now());
        let interval_end = sleep_unannounced(self.every.min(time_left));
        match &mut self.changes {
            Some(changes) => tokio::select! {
                () = interval_end => {}
                // A channel without a sender would return at once every time, so stop listening.
                changed = changes.changed() => if changed.is_err() { self.changes = None },
            },
            None => interval_end.await,
        }
    }
}

/// Awaits `work` with a timeout. Returns `None` if it is not done within `limit`.
pub async fn at_most<F: Future>(limit: Duration, description: &str, work: F) -> Option<F::Output> {
    let deadline = Instant::now() + limit;
    let _wait_guard = OpenWaitGuard::new(description, deadline);
    tokio::time::timeout_at(deadline, work).await.ok()
}

/// Sleeps for `time`. Use it only where the duration itself matters, as in the period of a probe or
/// a guarantee that nothing happens for some time.
pub async fn pause(time: Duration) {
    let _wait_guard = OpenWaitGuard::new("the time to pass", Instant::now() + time);
    sleep_unannounced(time).await;
}

/// Blocks the thread, such as for the delay that a server asks for.
#[expect(clippy::disallowed_methods, reason = "the one place that blocks")]
pub fn block(time: Duration) {
    std::thread::sleep(time);
}

#[expect(clippy::disallowed_methods, reason = "the one place that sleeps")]
async fn sleep_unannounced(time: Duration) {
    tokio::time::sleep(time).await;
}

/// The answer of one poll in a wait whose condition and deadline change.
pub enum Poll<T> {
    Ready(T),
    /// The condition that is awaited, and the time left until its deadline.
    Pending(String, Duration),
}

/// The wait that the progress display was last informed of.
struct AnnouncedWait {
    condition: String,
    /// When the wait for this condition began.
    since: Instant,
    deadline: Instant,
    _guard: OpenWaitGuard,
}

/// Calls `check` until it is ready. There is no timeout here: `check` gives up by returning an
/// error. The longer one condition is awaited, the rarer the polls become.
pub async fn poll<T, E>(
    shortest_interval: Duration,
    mut check: impl AsyncFnMut() -> Result<Poll<T>, E>,
) -> Result<T, E> {
    const LONGEST_INTERVAL: Duration = Duration::from_millis(500);
    let mut announced: Option<AnnouncedWait> = None;
    loop {
        let (condition, time_left) = match check().await? {
            Poll::Ready(value) => return Ok(value),
            Poll::Pending(condition, time_left) => (condition, time_left),
        };

        let now = Instant::now();
        let deadline = now + time_left;
        let same_wait = announced.as_ref().filter(|wait| wait.condition == condition);
        let since = same_wait.map_or(now, |wait| wait.since);

        // Announce the wait again if its condition is new, or its deadline is now later by more
        // than one interval.
        let is_outdated = same_wait.is_none_or(|wait| deadline > wait.deadline + LONGEST_INTERVAL);
        if is_outdated {
            let guard = OpenWaitGuard::new(&condition, deadline);
            announced = Some(AnnouncedWait { condition, since, deadline, _guard: guard });
        }

        let interval = (since.elapsed() / 5).max(shortest_interval).min(LONGEST_INTERVAL);
        sleep_unannounced(interval).await;
    }
}
