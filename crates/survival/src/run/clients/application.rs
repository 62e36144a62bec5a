//! The client that writes through an application, by HTTP requests or calls of an MCP tool.

use super::{Comparisons, WritingClient, streaks::summarise};
use crate::{Result, SurvivalError, run::SurvivalRun};
use async_trait::async_trait;
use redis_conformance_manifest::ObjectKey;
use redis_conformance_observation::observation::ApplicationRecord;
use redis_conformance_traffic::{
    Ledger, Progress,
    application::{NumberedRequest, ReadBack, ReadBackResult, Requesting, UnfitReadBack},
};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeSet,
    rc::Rc,
    sync::Arc,
    time::Duration,
};
use tokio::sync::watch;

/// For how long all requests must succeed before the first fault.
const STEADY_AT_START: Duration = Duration::from_millis(500);
/// For how long all requests must succeed until an outage counts as over.
const STEADY_AFTER_FAULT: Duration = Duration::from_secs(2);
/// How long an application may take to show its first write to a read.
const FIRST_READ_TIMEOUT: Duration = Duration::from_secs(10);

/// What a step asks a client to send, and where.
pub struct RequestPlan {
    /// The Service, as the step names it.
    pub service: String,
    /// The workloads behind the Service.
    pub workloads: Vec<ObjectKey>,
    pub request: NumberedRequest,
    pub per_second: u32,
    /// Whether the request changes nothing, as a `GET` does.
    pub only_reads: bool,
    /// How long the application may take to answer at all, at the start and at a read-back.
    pub timeout: Duration,
}

pub struct ApplicationClient {
    pub plan: RequestPlan,
    running: RefCell<Option<Requesting>>,
    /// The requests until the last stop.
    ledger: RefCell<Rc<Ledger>>,
    keeps_failing: Cell<bool>,
    read: RefCell<Option<(NumberedRequest, ReadBack)>>,
    last_read_back: RefCell<Option<Rc<ReadBackResult>>>,
}

#[async_trait(?Send)]
impl WritingClient for ApplicationClient {
    async fn start(&self, run: &SurvivalRun) -> Result {
        if self.progress().is_some() {
            return Ok(());
        }
        let RequestPlan { service, request, per_second, timeout, .. } = &self.plan;
        let last_number = Arc::clone(&run.clients.last_request_number);
        let requesting = Requesting::start(service, request.clone(), *per_second, last_number);
        self.running.replace(Some(requesting));

        self.await_successes(run, STEADY_AT_START, *timeout).await?;
        if !self.keeps_failing.get() {
            return Ok(());
        }
        let sent = self.sent_since_start();
        let example = match sent.writes.iter().rfind(|write| !write.is_acknowledged()) {
            Some(write) => format!("; {} got {}", write.key, write.answer()),
            None => String::new(),
        };
        Err(SurvivalError::Undecided(format!(
            "{service} does not work before the fault: {} of {} requests succeeded{example}",
            sent.acknowledged(),
            sent.writes.len()
        )))
    }

    async fn stop(&self, run: &SurvivalRun) -> Result {
        if let Some(requesting) = self.running.take() {
            let sent = requesting.stop().await?;
            Rc::make_mut(&mut *self.ledger.borrow_mut()).extend(sent);
        }
        record_applications(run);
        Ok(())
    }

    /// Without a read, it finds nothing.
    async fn read_back(&self, run: &SurvivalRun) -> Result<Comparisons> {
        let read = self.read.borrow().clone();
        let Some((request, read_back)) = read else { return Ok(Comparisons::default()) };

        let result = read_back.compare(&request, &self.ledger(), self.plan.timeout).await?;
        let through_applications = result.comparison.clone();
        self.last_read_back.replace(Some(Rc::new(result)));
        record_applications(run);
        Ok(Comparisons { through_applications, ..Comparisons::default() })
    }
}

impl ApplicationClient {
    pub fn new(plan: RequestPlan) -> Self {
        Self {
            plan,
            running: RefCell::default(),
            ledger: RefCell::default(),
            keeps_failing: Cell::default(),
            read: RefCell::default(),
            last_read_back: RefCell::default(),
        }
    }

    /// Makes this request the one that reads the writes back, if it can tell whether one is there.
    pub async fn read_back_by(&self, request: NumberedRequest) -> Result<Option<UnfitReadBack>> {
        // The first write also shows whether later ones overwrite it.
        let sent = self.sent_since_start();
        let Some(first) = sent.writes.iter().find(|write| write.is_acknowledged()) else {
            let service = &self.plan.service;
            return Err(SurvivalError::Undecided(format!("no client is sending to {service}")));
        };

        match ReadBack::prove(&request, first, FIRST_READ_TIMEOUT).await? {
            Ok(read_back) => {
                self.read.replace(Some((request, read_back)));
                Ok(None)
            }
            Err(unfit) => Ok(Some(unfit)),
        }
    }

    /// Returns the request that reads a write back.
    pub fn read(&self) -> Option<NumberedRequest> {
        self.read.borrow().as_ref().map(|(request, _)| request.clone())
    }

    pub fn last_read_back(&self) -> Option<Rc<ReadBackResult>> {
        self.last_read_back.borrow().clone()
    }

    /// Returns the requests until the client last stopped.
    pub fn ledger(&self) -> Rc<Ledger> {
        Rc::clone(&self.ledger.borrow())
    }

    /// Returns the live counts of requests, or `None` if the client is not running.
    pub fn progress(&self) -> Option<watch::Receiver<Progress>> {
        self.running.borrow().as_ref().map(Requesting::progress)
    }

    /// Waits until all requests succeed again, and records it if they do not within `limit`.
    pub(super) async fn await_recovery(&self, run: &SurvivalRun, limit: Duration) -> Result {
        self.await_successes(run, STEADY_AFTER_FAULT, limit).await
    }

    async fn await_successes(
        &self,
        run: &SurvivalRun,
        steady: Duration,
        limit: Duration,
    ) -> Result {
        let settled = self.running.borrow().as_ref().map(|it| it.settled(steady, limit));
        let Some(settled) = settled else { return Ok(()) };
        let is_settled = run.poll_during(async { Ok::<_, SurvivalError>(settled.await) }).await?;
        self.keeps_failing.set(!is_settled);
        Ok(())
    }

    fn sent_since_start(&self) -> Ledger {
        self.running.borrow().as_ref().map_or_default(Requesting::so_far)
    }

    fn record(&self, run: &SurvivalRun) -> ApplicationRecord {
        let lost_unix_ns: BTreeSet<u64> = self
            .last_read_back()
            .map_or_default(|result| result.comparison.missed_unix_ns.iter().copied().collect());
        let ledger = self.ledger();
        let mut writes = summarise(&ledger.writes, &lost_unix_ns, |ns| run.at_ms(ns));
        // At a low rate, each answer of a slow application would count as a wait.
        let usual_ms = usual_latency_ms(&ledger);
        for streak in &mut writes {
            streak.waits.retain(|wait| wait.end - wait.start > 2 * usual_ms);
        }
        ApplicationRecord {
            service: self.plan.service.clone(),
            writes,
            keeps_failing: self.keeps_failing.get(),
        }
    }
}

/// Returns the median time of the first successes. The first fault waits for at least ten.
fn usual_latency_ms(ledger: &Ledger) -> u64 {
    let first = ledger.writes.iter().filter(|write| write.is_acknowledged()).take(10);
    let mut times_ns: Vec<u64> =
        first.map(|write| write.answered_unix_ns.saturating_sub(write.sent_unix_ns)).collect();
    times_ns.sort_unstable();
    times_ns.get(times_ns.len() / 2).map_or(0, |time_ns| time_ns / 1_000_000)
}

/// Gives the observation one record for each client of an application, in their order.
fn record_applications(run: &SurvivalRun) {
    let records = run.clients.applications().iter().map(|client| client.record(run)).collect();
    let mut observation = run.recorder.edit();
    observation.applications = records;
    observation.redis_client_is_reference = !run.clients.redis.is_of_scenario();
}
