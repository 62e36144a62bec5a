//! Reads the acknowledged writes back through the application.
//!
//! A read that fails is repeated until the application answers again. Only an answer that lacks the
//! write, and still does so a little later, counts as a loss.

use super::{NumberedRequest, Response, ResponseStatus};
use crate::{Comparison, Ledger, TrafficError, Write};
use futures::future::join_all;
use redis_conformance_base::wait::{Poll, poll, watched};
use std::{collections::VecDeque, time::Duration};
use tokio::time::Instant;

/// No scenario sends this many requests. The number fits into 32 bits.
const NEVER_SENT: u64 = 999_999_999;
const CONCURRENT_READS: usize = 4;
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// Writes are lost only if no other has turned up for this long. An application may store them
/// after its answer, or load them after its start.
const QUIET_TIME: Duration = Duration::from_secs(3);
/// The same while none has turned up at all.
const QUIET_TIME_IF_EMPTY: Duration = Duration::from_secs(10);

/// The proof that a read can both find a write and miss one.
#[derive(Clone, Debug)]
pub struct ReadBack {
    /// The answer for a write that was never sent.
    absent: Response,
}

/// Why a read cannot tell kept writes from lost ones.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnfitReadBack {
    /// It does not find an acknowledged write, although no fault has happened.
    FindsNothing(Box<Missing>),
    /// It finds a write that was never sent, or gets no answer for it.
    MissesNothing { number: u64, response: Response },
}

/// An acknowledged write that a read did not find.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Missing {
    pub write: Write,
    /// The last answer to its read.
    pub response: Response,
}

/// What became of the acknowledged writes.
#[derive(Clone, Debug, Default)]
pub struct ReadBackResult {
    /// Counts the writes for which the application has answered.
    pub comparison: Comparison,
    /// In the order in which they were sent.
    pub lost: Vec<Missing>,
    /// The number of writes whose reads kept failing, and the last such read.
    pub unread: Option<(usize, Missing)>,
}

impl ReadBack {
    /// Tries the read on an acknowledged write, for up to `timeout`, and on one that was never sent.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn prove(
        read: &NumberedRequest,
        write: &Write,
        timeout: Duration,
    ) -> Result<Result<Self, UnfitReadBack>, TrafficError> {
        let deadline = Instant::now() + timeout;
        let response = poll::<_, TrafficError>(RETRY_INTERVAL, async || {
            let response = (read.send)(write.number).await?;
            let time_left = deadline.saturating_duration_since(Instant::now());
            if read.is_confirmed_by(&response, write.number) || time_left.is_zero() {
                return Ok(Poll::Ready(response));
            }
            Ok(Poll::Pending("a first write to be read back".into(), time_left))
        })
        .await?;
        if !read.is_confirmed_by(&response, write.number) {
            let missing = Missing { write: write.clone(), response: read.redacted(&response) };
            return Ok(Err(UnfitReadBack::FindsNothing(Box::new(missing))));
        }

        let response = (read.send)(NEVER_SENT).await?;
        let is_silent =
            matches!(response.status, ResponseStatus::NoAnswer | ResponseStatus::NotSent);
        if is_silent || read.is_confirmed_by(&response, NEVER_SENT) {
            let response = read.redacted(&response);
            return Ok(Err(UnfitReadBack::MissesNothing { number: NEVER_SENT, response }));
        }
        Ok(Ok(Self { absent: response }))
    }

    /// Reads each acknowledged write. Gives up if all reads fail for the time `timeout`.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn compare(
        &self,
        read: &NumberedRequest,
        ledger: &Ledger,
        timeout: Duration,
    ) -> Result<ReadBackResult, TrafficError> {
        let acknowledged = ledger.writes.iter().filter(|write| write.is_acknowledged());
        let mut reader = Reader {
            read,
            absent: &self.absent,
            open: acknowledged.map(|write| OpenWrite { write, first_missed: None }).collect(),
            kept: 0,
            lost: Vec::new(),
            last_failure: None,
            trusts_server_errors_from: Instant::now() + timeout / 2,
            last_found: Instant::now(),
            last_answered: Instant::now(),
        };

        poll::<_, TrafficError>(RETRY_INTERVAL, async || {
            reader.read_open_writes().await?;
            let time_left = timeout.saturating_sub(reader.last_answered.elapsed());
            if reader.open.is_empty() || time_left.is_zero() {
                return Ok(Poll::Ready(()));
            }
            Ok(Poll::Pending("the application to answer the reads".into(), time_left))
        })
        .await?;
        Ok(reader.into_result())
    }
}

/// A write that is neither found nor known to be lost.
struct OpenWrite<'a> {
    write: &'a Write,
    /// When an answer first lacked it.
    first_missed: Option<Instant>,
}

/// The state of one read-back.
struct Reader<'a> {
    read: &'a NumberedRequest,
    absent: &'a Response,
    open: VecDeque<OpenWrite<'a>>,
    kept: usize,
    lost: Vec<Missing>,
    last_failure: Option<Missing>,
    /// Some applications answer with a server error for a missing write, as they do without Redis.
    /// That counts as an answer once a write was found, or from this time on.
    trusts_server_errors_from: Instant,
    last_found: Instant,
    /// When a write was last found or missed.
    last_answered: Instant,
}

impl<'a> Reader<'a> {
    /// Reads each open write once. Stops early if the application does not answer.
    async fn read_open_writes(&mut self) -> Result<(), TrafficError> {
        let mut left = self.open.len();
        while left > 0 {
            let batch: Vec<OpenWrite<'a>> = self.open.drain(..left.min(CONCURRENT_READS)).collect();
            left -= batch.len();
            let reads: Vec<_> =
                batch.iter().map(|open| (self.read.send)(open.write.number)).collect();
            // Otherwise the progress display would be told of each read.
            let responses = watched(drop, join_all(reads)).await;

            let mut has_answered = false;
            for (open, response) in batch.into_iter().zip(responses) {
                has_answered |= self.record(open, &response?);
            }
            if !has_answered {
                break;
            }
            self.last_answered = Instant::now();
        }
        Ok(())
    }

    /// Returns whether the response says something about the write.
    fn record(&mut self, mut open: OpenWrite<'a>, response: &Response) -> bool {
        let now = Instant::now();
        if self.read.is_confirmed_by(response, open.write.number) {
            self.kept += 1;
            self.last_found = now;
            return true;
        }
        if !self.says_missing(response) {
            let response = self.read.redacted(response);
            self.last_failure = Some(Missing { write: open.write.clone(), response });
            self.open.push_back(open);
            return false;
        }

        let first_missed = *open.first_missed.get_or_insert(now);
        let quiet_time = if self.kept == 0 { QUIET_TIME_IF_EMPTY } else { QUIET_TIME };
        if first_missed.max(self.last_found) + quiet_time <= now {
            let response = self.read.redacted(response);
            self.lost.push(Missing { write: open.write.clone(), response });
        } else {
            self.open.push_back(open);
        }
        true
    }

    /// Whether a response without the write is an answer, and not a failed read.
    fn says_missing(&self, response: &Response) -> bool {
        let has_status_of_absent = response.status == self.absent.status;
        match response.status {
            ResponseStatus::Http(200..300 | 404 | 410) | ResponseStatus::ToolResult => true,
            ResponseStatus::Http(500..) => {
                let is_trusted = self.kept > 0 || self.trusts_server_errors_from <= Instant::now();
                has_status_of_absent && is_trusted
            }
            ResponseStatus::Http(_) => has_status_of_absent,
            // A tool has no status, so the answer is compared whole, but for its numbers.
            ResponseStatus::ToolError => {
                has_status_of_absent
                    && without_digits(&response.text) == without_digits(&self.absent.text)
            }
            ResponseStatus::NoAnswer | ResponseStatus::NotSent => false,
        }
    }

    fn into_result(mut self) -> ReadBackResult {
        self.lost.sort_by_key(|missing| missing.write.number);
        let mut comparison = Comparison {
            acknowledged: self.kept + self.lost.len(),
            kept: self.kept,
            lost: self.lost.len(),
            missed_unix_ns: self.lost.iter().map(|lost| lost.write.answered_unix_ns).collect(),
            ..Comparison::default()
        };
        comparison.update_loss();

        let unread_count = self.open.len();
        let last_failure = self.last_failure.filter(|_| unread_count > 0);
        let unread = last_failure.map(|failure| (unread_count, failure));
        ReadBackResult { comparison, lost: self.lost, unread }
    }
}

fn without_digits(text: &str) -> String {
    text.replace(|letter: char| letter.is_ascii_digit(), "")
}

#[cfg(test)]
mod tests {
    use super::{
        super::tests::{answered_by, http},
        *,
    };
    use crate::{Fate, WriteKind};
    use futures::FutureExt as _;
    use redis_conformance_base::wait::pause;
    use rstest::rstest;
    use std::future::ready;

    const TIMEOUT: Duration = Duration::from_secs(30);

    fn write(number: u64) -> Write {
        Write {
            seed: 0,
            number,
            writer: 0,
            db: 0,
            key: format!("PUT /orders/{number}"),
            kind: WriteKind::Request { service: "orders".into(), answer: "status 201".into() },
            fate: Fate::Acknowledged,
            sent_unix_ns: number,
            answered_unix_ns: number,
            run_id: None,
        }
    }

    /// A read whose status depends on the number, and on the seconds since it was made.
    fn read_with(status: fn(u64, u64) -> u16) -> NumberedRequest {
        let began = Instant::now();
        answered_by(Some("tea-${n}"), move |number| {
            ready(http(status(number, began.elapsed().as_secs()), &format!("tea-{number}")))
        })
    }

    #[rstest]
    #[case::all_kept(|_, _| 200, 404, (20, 0, 0))]
    #[case::some_lost(|number, _| if number > 15 { 404 } else { 200 }, 404, (15, 5, 0))]
    #[case::fails_for_a_while(|_, time| if time < 20 { 503 } else { 200 }, 404, (20, 0, 0))]
    #[case::loads_slowly(|number, time| if number > time { 404 } else { 200 }, 404, (20, 0, 0))]
    #[case::loads_late(|_, time| if time < 8 { 404 } else { 200 }, 404, (20, 0, 0))]
    #[case::never_answers(|_, _| 503, 404, (0, 0, 20))]
    #[case::has_lost_the_session(|_, _| 401, 404, (0, 0, 20))]
    #[case::one_read_fails(|number, _| if number == 2 { 503 } else { 200 }, 404, (19, 0, 1))]
    #[case::errs_if_missing(|number, _| if number < 6 { 500 } else { 200 }, 500, (15, 5, 0))]
    #[case::errs_until_back(|_, time| if time < 10 { 500 } else { 200 }, 500, (20, 0, 0))]
    #[case::errs_and_has_lost_all(|_, _| 500, 500, (0, 20, 0))]
    #[tokio::test(start_paused = true)]
    async fn only_an_answer_without_the_write_is_a_loss(
        #[case] status: fn(u64, u64) -> u16,
        #[case] status_if_absent: u16,
        #[case] kept_lost_unread: (usize, usize, usize),
    ) {
        let ledger = Ledger { writes: (1..=20).map(write).collect(), workloads: Vec::new() };
        let read_back = ReadBack { absent: http(status_if_absent, "") };
        let result = read_back.compare(&read_with(status), &ledger, TIMEOUT).await.expect("reads");

        let unread = result.unread.map_or(0, |(count, _)| count);
        assert_eq!((result.comparison.kept, result.comparison.lost, unread), kept_lost_unread);
    }

    #[tokio::test(start_paused = true)]
    async fn no_single_read_reaches_the_progress_display() {
        let read = answered_by(None, |_| pause(Duration::from_millis(1)).map(|()| http(200, "")));
        let ledger = Ledger { writes: (1..=20).map(write).collect(), workloads: Vec::new() };
        let read_back = ReadBack { absent: http(404, "") };
        let comparing = read_back.compare(&read, &ledger, TIMEOUT);
        let result = watched(|waiting| assert_eq!(waiting, None), comparing).await.expect("reads");
        assert_eq!(result.comparison.kept, 20);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_must_be_able_to_pass_and_to_fail() {
        let prove = async |status: fn(u64, u64) -> u16| {
            ReadBack::prove(&read_with(status), &write(1), TIMEOUT).await.expect("reads")
        };
        assert!(
            prove(|number, time| if number == 1 && time > 2 { 200 } else { 404 }).await.is_ok()
        );
        assert!(matches!(prove(|_, _| 404).await, Err(UnfitReadBack::FindsNothing(_))));
        assert!(matches!(prove(|_, _| 200).await, Err(UnfitReadBack::MissesNothing { .. })));
    }
}
