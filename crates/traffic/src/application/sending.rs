//! Sends numbered requests at a steady rate, and records each in a ledger.
//!
//! A request is sent once, and a slow one does not hold up the next.

use super::{NumberedRequest, Response, ResponseStatus, numbered};
use crate::{Fate, Ledger, Limits, Progress, TrafficError, Write, WriteKind, link::lock};
use redis_conformance_base::wait::at_most;
use std::{
    collections::BTreeSet,
    mem,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, SystemTime},
};
use tokio::{
    sync::watch,
    task::{JoinError, JoinHandle, JoinSet},
    time::{Instant, MissedTickBehavior, interval, timeout},
};
use tokio_util::sync::{CancellationToken, DropGuard};

/// The longest time for a request, from its connection to the end of its answer.
const MAX_REQUEST_MS: u64 = 10_000;
/// Each waiting request has a connection, and a process may often open only 1024 files.
const MAX_WAITING_REQUESTS: u64 = 900;
/// Fewer successes in a row do not show that an application works.
const MIN_STEADY_REQUESTS: u64 = 10;
/// At a higher rate several requests leave together, because waking up costs more than sending.
const MAX_TICKS_PER_SECOND: u32 = 100;
/// About how often the progress is announced. Each time wakes the task that runs all steps.
const UPDATES_PER_SECOND: u32 = 20;

/// Returns the timeouts for requests at this rate.
#[must_use]
pub fn request_timeouts(per_second: u32) -> Limits {
    let total_ms = MAX_REQUEST_MS.min(MAX_WAITING_REQUESTS * 1000 / u64::from(per_second.max(1)));
    Limits { connect_ms: total_ms / 5, answer_ms: total_ms - total_ms / 5 }
}

/// Requests that are sent in the background, until this is stopped or dropped.
pub struct Requesting {
    per_second: u32,
    records: Arc<Mutex<SentRequests>>,
    progress: watch::Receiver<Progress>,
    sender: JoinHandle<Result<(), TrafficError>>,
    /// Ends the sender when it is dropped. To abort the task could cut a message to the agent.
    stop: DropGuard,
}

/// The requests so far. An *index* is the position of a request among them.
#[derive(Default)]
struct SentRequests {
    ledger: Ledger,
    count: u64,
    /// The indexes of the requests whose fate is not known yet.
    waiting: BTreeSet<u64>,
    /// No request from this index on has failed.
    first_after_failures: u64,
}

impl SentRequests {
    /// Returns the index of a new request.
    fn begin(&mut self) -> u64 {
        let index = self.count;
        self.waiting.insert(index);
        self.count += 1;
        index
    }

    fn end(&mut self, index: u64, write: Write) {
        self.waiting.remove(&index);
        if !write.is_acknowledged() {
            self.first_after_failures = self.first_after_failures.max(index + 1);
        }
        self.ledger.writes.push(write);
    }

    /// Returns how many requests in a row have succeeded, from the last failure or `first` on.
    fn successes_in_a_row(&self, first: u64) -> u64 {
        let first = first.max(self.first_after_failures);
        self.waiting.range(first..).next().unwrap_or(&self.count) - first
    }
}

impl Requesting {
    /// Starts to send the request to the Service with this name. `last_number` is shared by the
    /// clients of a scenario, so that no request repeats the write of another.
    #[must_use]
    pub fn start(
        service: &str,
        request: NumberedRequest,
        per_second: u32,
        last_number: Arc<AtomicU64>,
    ) -> Self {
        let limits = request_timeouts(per_second);
        let (counts, progress) = watch::channel(Progress::default());
        let records: Arc<Mutex<SentRequests>> = Arc::default();
        let sender = Sender {
            service: service.to_owned(),
            request,
            timeout: limits.connect_timeout() + limits.reply_timeout(),
            last_number,
            clock_zero: (Instant::now(), SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default()),
            records: Arc::clone(&records),
            counts,
            requests_per_update: per_second.div_ceil(UPDATES_PER_SECOND).max(1).into(),
        };

        let stop = CancellationToken::new();
        let sender = tokio::spawn(Arc::new(sender).send_until(stop.clone(), per_second.max(1)));
        Self { per_second, records, progress, sender, stop: stop.drop_guard() }
    }

    /// Returns a receiver with the latest counts. At a high rate, not every request wakes it.
    #[must_use]
    pub fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.clone()
    }

    /// Returns a ledger of the requests whose fate is known by now.
    #[must_use]
    pub fn so_far(&self) -> Ledger {
        lock(&self.records).ledger.clone()
    }

    /// Waits until new requests have succeeded without exception for the time `steady`. One success
    /// is not enough, because only some pods of the application may work. Returns `false` if such a
    /// series does not begin within `limit`.
    pub fn settled(&self, steady: Duration, limit: Duration) -> impl Future<Output = bool> + use<> {
        let per_second = self.per_second.max(1);
        let in_steady_time = (steady * per_second).as_secs();
        let wanted = in_steady_time.max(MIN_STEADY_REQUESTS);
        let series = steady.max(Duration::from_secs(MIN_STEADY_REQUESTS) / per_second);

        let records = Arc::clone(&self.records);
        let first = lock(&records).count;
        let mut progress = self.progress.clone();
        let until_settled = async move {
            while lock(&records).successes_in_a_row(first) < wanted {
                if progress.changed().await.is_err() {
                    return false;
                }
            }
            true
        };
        let limit = limit.saturating_add(series);
        async move { at_most(limit, "requests to succeed", until_settled).await.unwrap_or(false) }
    }

    /// Sends no more requests, waits for the fate of those under way, and returns the ledger.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn stop(self) -> Result<Ledger, TrafficError> {
        let Self { records, sender, stop, .. } = self;
        drop(stop);
        flatten(sender.await)?;

        let mut ledger = mem::take(&mut lock(&records).ledger);
        ledger.writes.sort_by_key(|write| write.number);
        Ok(ledger)
    }
}

/// The state that the tasks of one [`Requesting`] share.
struct Sender {
    service: String,
    request: NumberedRequest,
    timeout: Duration,
    last_number: Arc<AtomicU64>,
    /// One moment by the monotonic clock, and since the epoch.
    clock_zero: (Instant, Duration),
    records: Arc<Mutex<SentRequests>>,
    counts: watch::Sender<Progress>,
    requests_per_update: u64,
}

impl Sender {
    async fn send_until(
        self: Arc<Self>,
        stop: CancellationToken,
        per_second: u32,
    ) -> Result<(), TrafficError> {
        let per_tick = per_second.div_ceil(MAX_TICKS_PER_SECOND);
        let mut ticks = interval(Duration::from_secs(per_tick.into()) / per_second);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut requests = JoinSet::new();
        while stop.run_until_cancelled(ticks.tick()).await.is_some() {
            while let Some(result) = requests.try_join_next() {
                flatten(result)?;
            }
            for _ in 0..per_tick {
                let index = lock(&self.records).begin();
                let number = self.last_number.fetch_add(1, Ordering::Relaxed) + 1;
                requests.spawn(Arc::clone(&self).send(index, number));
            }
        }

        while let Some(result) = requests.join_next().await {
            flatten(result)?;
        }
        self.counts.send_modify(|counts| counts.ended = true);
        Ok(())
    }

    async fn send(self: Arc<Self>, index: u64, number: u64) -> Result<(), TrafficError> {
        let sent_unix_ns = self.now_unix_ns();
        // The exchange has a task of its own, so that the timeout cuts no message to the agent.
        let exchange = tokio::spawn((self.request.send)(number));
        let response = match timeout(self.timeout, exchange).await {
            Ok(result) => flatten(result)?,
            Err(_) => Response {
                status: ResponseStatus::NoAnswer,
                text: format!("not answered within {:?}", self.timeout),
            },
        };

        let is_confirmed = self.request.is_confirmed_by(&response, number);
        let response = self.request.redacted(&response);
        let fate = if is_confirmed {
            Fate::Acknowledged
        } else if response.status == ResponseStatus::NotSent {
            Fate::Refused { reason: response.to_string() }
        } else {
            // An application may report an error for a write that Redis has stored.
            Fate::Unknown { reason: response.to_string() }
        };
        let counted = fate.clone();
        let write = Write {
            seed: 0,
            number,
            writer: 0,
            db: 0,
            key: numbered(&self.request.title, number),
            kind: WriteKind::Request {
                service: self.service.clone(),
                answer: response.to_string(),
            },
            fate,
            sent_unix_ns,
            answered_unix_ns: self.now_unix_ns(),
            run_id: None,
        };
        lock(&self.records).end(index, write);
        self.counts.send_if_modified(|counts| {
            counts.count(&counted);
            let total = counts.acknowledged + counts.refused + counts.unknown;
            total.is_multiple_of(self.requests_per_update)
        });
        Ok(())
    }

    fn now_unix_ns(&self) -> u64 {
        let (instant, since_epoch) = self.clock_zero;
        u64::try_from((since_epoch + instant.elapsed()).as_nanos()).unwrap_or(u64::MAX)
    }
}

/// Returns the result of a task, or an error if it has panicked.
fn flatten<T>(result: Result<Result<T, TrafficError>, JoinError>) -> Result<T, TrafficError> {
    result.map_err(|error| TrafficError::Agent {
        doing: "sending requests".into(),
        reason: error.to_string(),
    })?
}

#[cfg(test)]
mod tests {
    use super::{
        super::tests::{answered_by, http},
        *,
    };
    use redis_conformance_base::wait::pause;
    use std::future::{pending, ready};

    const SECOND: Duration = Duration::from_secs(1);

    fn start(request: NumberedRequest) -> Requesting {
        Requesting::start("orders", request, 20, Arc::default())
    }

    #[tokio::test(start_paused = true)]
    async fn each_request_is_sent_once_and_a_slow_one_holds_up_no_other() {
        let requesting = start(answered_by(Some("stored"), |number| async move {
            match number {
                1 => pending::<Response>().await,
                2 => Response { status: ResponseStatus::NotSent, text: "refused".into() },
                3 => http(503, "stored"),
                4 => http(200, "queued"),
                _ => http(201, "stored"),
            }
        }));
        pause(SECOND - Duration::from_millis(10)).await;
        let writes = requesting.stop().await.expect("a ledger").writes;

        let numbers: Vec<u64> = writes.iter().map(|write| write.number).collect();
        assert_eq!(numbers, (1..=20).collect::<Vec<u64>>());
        assert!([0, 2, 3].iter().all(|index| writes[*index].is_unknown()), "{writes:?}");
        assert!(matches!(writes[1].fate, Fate::Refused { .. }), "{writes:?}");
        assert!(writes[4..].iter().all(Write::is_acknowledged), "{writes:?}");
        assert_eq!(writes[4].key, "PUT /orders/5");
    }

    #[rstest::rstest]
    #[case::recovers(|number: u64| number > 100, true)]
    #[case::one_pod_of_three_stays_broken(|number: u64| !number.is_multiple_of(3), false)]
    #[tokio::test(start_paused = true)]
    async fn it_is_settled_only_when_all_requests_succeed(
        #[case] succeeds: fn(u64) -> bool,
        #[case] is_settled: bool,
    ) {
        let status = move |number| if succeeds(number) { 200 } else { 500 };
        let requesting = start(answered_by(None, move |number| ready(http(status(number), ""))));
        assert_eq!(requesting.settled(2 * SECOND, 20 * SECOND).await, is_settled);
    }

    #[rstest::rstest]
    #[tokio::test(start_paused = true)]
    async fn a_high_rate_is_kept(#[values(150, 500, 2000)] per_second: u32) {
        let request = answered_by(None, |_| ready(http(200, "")));
        let requesting = Requesting::start("orders", request, per_second, Arc::default());
        pause(2 * SECOND - Duration::from_millis(5)).await;
        let writes = requesting.stop().await.expect("a ledger").writes;
        assert_eq!(u32::try_from(writes.len()), Ok(2 * per_second));
    }

    #[tokio::test(start_paused = true)]
    async fn a_high_rate_does_not_wake_the_steps_for_each_request() {
        let request = answered_by(None, |_| ready(http(200, "")));
        let requesting = Requesting::start("orders", request, 500, Arc::default());
        let mut progress = requesting.progress();
        progress.changed().await.expect("an update");
        assert_eq!(progress.borrow().acknowledged, 25);
        assert!(requesting.settled(SECOND, SECOND).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_request_that_hangs_is_no_success() {
        let requesting = start(answered_by(None, |number| async move {
            if number.is_multiple_of(7) { pending::<Response>().await } else { http(200, "") }
        }));
        assert!(!requesting.settled(2 * SECOND, 3 * SECOND).await);
    }
}
