//! The clients that write before, during and after the faults.
//!
//! A kind of client implements [`WritingClient`]. Every run has the one that writes to Redis, and a
//! step may add one that writes through an application. The run starts, stops and reads back all of
//! them together.

mod application;
mod redis;
mod streaks;
mod writer;

use super::SurvivalRun;
use crate::Result;
pub use application::{ApplicationClient, RequestPlan};
use async_trait::async_trait;
use futures::future::try_join_all;
use redis::RedisClient;
use redis_conformance_traffic::{Comparison, Ledger};
use std::{
    cell::RefCell,
    rc::Rc,
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};

/// How long clients may take to find the master. It allows for a few connections that time out.
pub const CLIENT_RECONNECT_TIMEOUT: Duration = Duration::from_secs(20);
pub use streaks::summarise;

/// A client that keeps writing in the background, and has a ledger of its own.
#[async_trait(?Send)]
pub trait WritingClient {
    /// Starts to write, and returns once writes are acknowledged. Does nothing if it writes already.
    async fn start(&self, run: &SurvivalRun) -> Result;

    /// Stops writing, and adds the writes to the observation. It may be called more than once.
    async fn stop(&self, run: &SurvivalRun) -> Result;

    /// Finds out which acknowledged writes are left, and records that. The client has stopped.
    async fn read_back(&self, run: &SurvivalRun) -> Result<Comparisons>;
}

/// What a read-back has found.
#[derive(Default)]
pub struct Comparisons {
    /// The data that was written in one go before the faults.
    pub before_faults: Comparison,
    /// The writes that were made in the background.
    pub during_faults: Comparison,
    /// The writes that applications acknowledged.
    pub through_applications: Comparison,
}

/// All clients of a run.
#[derive(Default)]
pub struct Clients {
    pub redis: Rc<RedisClient>,
    applications: RefCell<Vec<Rc<ApplicationClient>>>,
    /// The number of the last request to any application.
    last_request_number: Arc<AtomicU64>,
}

impl Clients {
    /// Adds a client beside the one of Redis. This does not start it.
    pub fn add(&self, client: Rc<ApplicationClient>) {
        self.applications.borrow_mut().push(client);
    }

    /// Returns the clients of applications, in the order in which they were added.
    pub fn applications(&self) -> Vec<Rc<ApplicationClient>> {
        self.applications.borrow().clone()
    }

    /// Waits until the requests to each application succeed again. If it were stopped before, its
    /// outage would seem never to have ended.
    pub async fn await_applications(&self, run: &SurvivalRun, limit: Duration) -> Result {
        for client in self.applications() {
            client.await_recovery(run, limit).await?;
        }
        Ok(())
    }

    fn all(&self) -> Vec<Rc<dyn WritingClient>> {
        let mut all: Vec<Rc<dyn WritingClient>> = vec![self.redis.clone()];
        for client in self.applications() {
            all.push(client);
        }
        all
    }

    /// Moves the clients, which keep writing, to the run that follows an upgrade.
    pub(super) fn take(&self) -> Self {
        Self {
            redis: Rc::new(self.redis.take()),
            applications: self.applications.take().into(),
            last_request_number: Arc::clone(&self.last_request_number),
        }
    }
}

impl SurvivalRun {
    /// Starts each client that does not write yet.
    pub async fn start_clients(&self) -> Result {
        for client in self.clients.all() {
            client.start(self).await?;
        }
        Ok(())
    }

    pub async fn stop_clients(&self) -> Result {
        try_join_all(self.clients.all().iter().map(|client| client.stop(self))).await?;
        Ok(())
    }

    /// Stops the clients, and sums up what each of them reads back.
    pub async fn read_back(&self) -> Result<Comparisons> {
        self.clients.await_applications(self, CLIENT_RECONNECT_TIMEOUT).await?;
        self.stop_clients().await?;

        let mut total = Comparisons::default();
        for client in self.clients.all() {
            let found = client.read_back(self).await?;
            total.before_faults.add(&found.before_faults);
            total.during_faults.add(&found.during_faults);
            total.through_applications.add(&found.through_applications);
        }
        Ok(total)
    }

    /// Returns the writes made to Redis before the faults, in the order in which they were sent.
    /// `with_clients` adds the writes of the Redis clients that have stopped.
    pub fn ledger(&self, with_clients: bool) -> Ledger {
        let mut merged = Ledger::default();
        for index in 0..self.shards.masters().len() {
            merged.extend(self.data.ledger(index));
            if with_clients {
                merged.extend(self.clients.redis.ledger(index));
            }
        }
        merged.writes.sort_by_key(|write| write.sent_unix_ns);
        merged
    }
}
