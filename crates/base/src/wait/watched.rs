//! Reports which wait of a task is in progress and when it times out, so that a caller can show it.

use std::{
    collections::BTreeMap,
    fmt,
    future::Future,
    sync::{Arc, Mutex, PoisonError},
};
use tokio::time::Instant;

/// A wait that is under way.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Waiting {
    /// The condition that is awaited.
    pub what: String,
    /// The time at which the wait times out or ends.
    pub until: std::time::Instant,
}

tokio::task_local! {
    /// Waits happen deep in steps and targets, far from the code that shows them. The listener is
    /// local to the task that runs the work, so the background waits of a target are not shown.
    static WATCH: Arc<WaitWatcher>;
}

/// The waits in progress, numbered in the order in which they began.
#[derive(Debug, Default)]
struct OpenWaits {
    next_number: u64,
    by_number: BTreeMap<u64, Waiting>,
}

/// The open waits of a piece of work, and their listener.
struct WaitWatcher {
    open: Mutex<OpenWaits>,
    notify: Box<dyn Fn(Option<Waiting>) + Send + Sync>,
}

impl fmt::Debug for WaitWatcher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("open", &self.open).finish_non_exhaustive()
    }
}

/// Runs `work`, and calls `notify` whenever its current wait changes; `None` means no wait.
///
/// If several waits are open, the oldest is reported. The others are nested in it or run beside it.
pub async fn watched<F: Future>(
    notify: impl Fn(Option<Waiting>) + Send + Sync + 'static,
    work: F,
) -> F::Output {
    WATCH
        .scope(Arc::new(WaitWatcher { open: Mutex::default(), notify: Box::new(notify) }), work)
        .await
}

/// A guard that reports a wait as in progress until it is dropped. It holds the watcher and the
/// number of the wait, or `None` if the task has no watcher.
#[derive(Debug)]
pub(super) struct OpenWaitGuard(Option<(Arc<WaitWatcher>, u64)>);

impl OpenWaitGuard {
    /// Begins a wait. Does nothing outside [`watched`].
    pub(super) fn new(condition: &str, until: Instant) -> Self {
        let Ok(watcher) = WATCH.try_with(Arc::clone) else { return Self(None) };
        let number = watcher.begin(Waiting { what: condition.to_owned(), until: until.into_std() });
        Self(Some((watcher, number)))
    }
}

impl Drop for OpenWaitGuard {
    fn drop(&mut self) {
        if let Some((watcher, number)) = self.0.take() {
            watcher.end(number);
        }
    }
}

impl WaitWatcher {
    /// Registers a wait, and returns its number. The listener is notified if no older wait is open.
    fn begin(&self, waiting: Waiting) -> u64 {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let number = open.next_number;
        open.next_number += 1;
        open.by_number.insert(number, waiting.clone());
        if open.by_number.len() == 1 {
            // Under the lock, so that the listener gets two changes in the right order.
            (self.notify)(Some(waiting));
        }
        number
    }

    /// Removes a wait. If it was the oldest, the listener is notified of the next one, if any.
    fn end(&self, number: u64) {
        let mut waits = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let open = &mut waits.by_number;
        let was_shown = open.first_key_value().is_some_and(|(first, _)| *first == number);
        open.remove(&number);
        if was_shown {
            (self.notify)(open.first_key_value().map(|(_, waiting)| waiting.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{Look, TimedOut, Until, at_most, pause},
        *,
    };
    use std::time::Duration;
    use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

    const SECOND: Duration = Duration::from_secs(1);

    /// What was reported until now: the wait and the seconds that it had left at the time `began`.
    fn notifications(
        receiver: &mut UnboundedReceiver<Option<Waiting>>,
        began: Instant,
    ) -> Vec<Option<(String, u64)>> {
        let left = |waiting: Waiting| {
            (waiting.what, waiting.until.duration_since(began.into_std()).as_secs())
        };
        std::iter::from_fn(|| receiver.try_recv().ok()).map(|waiting| waiting.map(left)).collect()
    }

    fn some(what: &str, left: u64) -> Option<(String, u64)> {
        Some((what.to_owned(), left))
    }

    /// Becomes ready at the moment.
    async fn becomes_ready(what: &str, limit: u64, at: Instant) -> Result<(), TimedOut> {
        Until::within(SECOND * u32::try_from(limit).expect("a small limit"))
            .met(what, || async {
                Ok(if Instant::now() >= at {
                    Look::Ready(())
                } else {
                    Look::NotYet("not yet".into())
                })
            })
            .await
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_is_reported_with_its_deadline_and_again_when_it_is_over() {
        let (sender, mut receiver) = unbounded_channel();
        let began = Instant::now();
        let work = async {
            becomes_ready("a pod", 60, began + 4 * SECOND).await.expect("it comes");
            becomes_ready("PONG", 10, began + 60 * SECOND).await.expect_err("it does not come");
        };
        watched(move |waiting| drop(sender.send(waiting)), work).await;
        assert_eq!(
            notifications(&mut receiver, began),
            [some("a pod", 60), None, some("PONG", 14), None]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn of_waits_within_each_other_the_outer_one_is_reported() {
        let (sender, mut receiver) = unbounded_channel();
        let began = Instant::now();
        let work = async {
            let poll = || async {
                becomes_ready("the client", 5, began + 2 * SECOND).await?;
                Ok::<_, TimedOut>(Look::Ready(()))
            };
            Until::within(30 * SECOND).met("an answer", poll).await.expect("it comes");
        };
        watched(move |waiting| drop(sender.send(waiting)), work).await;
        assert_eq!(notifications(&mut receiver, began), [some("an answer", 30), None]);
    }

    #[tokio::test(start_paused = true)]
    async fn of_waits_beside_each_other_the_one_that_is_left_is_reported_in_the_end() {
        let (sender, mut receiver) = unbounded_channel();
        let began = Instant::now();
        let work = async {
            let (pod, client) = tokio::join!(
                becomes_ready("a pod", 60, began + SECOND),
                becomes_ready("the client", 20, began + 3 * SECOND)
            );
            pod.and(client).expect("both come");
        };
        watched(move |waiting| drop(sender.send(waiting)), work).await;
        assert_eq!(
            notifications(&mut receiver, began),
            [some("a pod", 60), some("the client", 20), None]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_span_of_time_and_bounded_work_are_waits_too() {
        let (sender, mut receiver) = unbounded_channel();
        let began = Instant::now();
        let work = async {
            pause(65 * SECOND).await;
            assert_eq!(
                at_most(5 * SECOND, "the end of it", std::future::pending::<()>()).await,
                None
            );
            assert_eq!(at_most(5 * SECOND, "an answer", async { 42 }).await, Some(42));
        };
        watched(move |waiting| drop(sender.send(waiting)), work).await;
        let expected = [
            some("the time to pass", 65),
            None,
            some("the end of it", 70),
            None,
            some("an answer", 75),
            None,
        ];
        assert_eq!(notifications(&mut receiver, began), expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_wait_that_is_given_up_is_over() {
        let (sender, mut receiver) = unbounded_channel();
        let began = Instant::now();
        let work = async {
            tokio::select! {
                _ = becomes_ready("a pod", 60, began + 50 * SECOND) => {}
                () = pause(SECOND) => {}
            }
        };
        watched(move |waiting| drop(sender.send(waiting)), work).await;
        let notifications = notifications(&mut receiver, began);
        assert_eq!(notifications.last(), Some(&None), "{notifications:?}");
    }

    #[tokio::test(start_paused = true)]
    async fn what_other_tasks_wait_for_is_reported_to_nobody() {
        let (sender, mut receiver) = unbounded_channel();
        let began = Instant::now();
        becomes_ready("before", 5, began).await.expect("it is there");
        let work = async {
            tokio::spawn(async move { becomes_ready("a kubelet's own", 5, began + SECOND).await })
                .await
                .expect("it ends")
                .expect("it comes");
        };
        watched(move |waiting| drop(sender.send(waiting)), work).await;
        assert_eq!(notifications(&mut receiver, began), []);
    }
}
