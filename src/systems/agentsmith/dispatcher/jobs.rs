//! Jobs: what state each is in, and what moves it on.

use super::bus::Bus;
use crate::plan::example_server::{causes, every};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// How often streams of running jobs are looked after: a lost job is reported about so soon.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// What a job is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum State {
    /// Its stream is there, nobody has taken it.
    Queued,
    /// It was taken.
    Running,
    /// Its work is done, and its stream is being deleted.
    Ending,
    /// It ended, and its stream is deleted.
    Done,
    /// Redis has lost its stream.
    Lost,
}

/// A job as it is reported.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Job {
    /// Names it.
    pub(crate) id: String,
    /// Its stream in Redis.
    pub(crate) stream: String,
    /// What it is.
    pub(crate) state: State,
}

/// All jobs since the start.
#[derive(Debug)]
pub(crate) struct Jobs {
    pub(crate) bus: Bus,
    next: AtomicU64,
    all: Mutex<BTreeMap<String, Job>>,
}

impl Jobs {
    /// None yet.
    pub(crate) fn new(bus: Bus) -> Self {
        Self { bus, next: AtomicU64::new(1), all: Mutex::default() }
    }

    /// Submits a job that takes so long in so many steps.
    pub(crate) async fn submit(
        self: &Arc<Self>,
        steps: u32,
        time: Duration,
    ) -> anyhow::Result<Job> {
        let id = format!("{}-{}", std::process::id(), self.next.fetch_add(1, Ordering::Relaxed));
        self.bus.begin(&id, steps).await?;
        let job = Job { stream: self.bus.stream(&id), id: id.clone(), state: State::Queued };
        self.keep(job.clone());
        tokio::spawn(Arc::clone(self).work(id, steps.max(1), time));
        Ok(job)
    }

    /// One job.
    pub(crate) fn get(&self, id: &str) -> Option<Job> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner).get(id).cloned()
    }

    /// All of them.
    pub(crate) fn list(&self) -> Vec<Job> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner).values().cloned().collect()
    }

    fn keep(&self, job: Job) {
        println!("{}", serde_json::json!({ "job": job.id, "state": job.state }));
        self.all.lock().unwrap_or_else(PoisonError::into_inner).insert(job.id.clone(), job);
    }

    /// Changes a job that has not ended.
    fn becomes(&self, id: &str, state: State) {
        if let Some(job) =
            self.get(id).filter(|job| !matches!(job.state, State::Done | State::Lost))
        {
            self.keep(Job { state, ..job });
        }
    }

    /// Runs a job to its end. Whatever Redis does not answer is asked again at the next tick; what
    /// it has lost is lost.
    async fn work(self: Arc<Self>, id: String, steps: u32, time: Duration) {
        let mut tick = every((time / steps).max(Duration::from_millis(1)));
        tick.tick().await;
        if !self.goes_on(&id, || self.bus.take(&id)).await {
            return;
        }
        self.becomes(&id, State::Running);
        for step in 1..=steps {
            tick.tick().await;
            if !self.goes_on(&id, || self.bus.add(&id, "progress", step)).await {
                return;
            }
        }
        // Said before the stream goes, or the watch would take a finished job for a lost one.
        self.becomes(&id, State::Ending);
        if self.goes_on(&id, || async { self.bus.end(&id).await.map(|()| true) }).await {
            self.becomes(&id, State::Done);
        }
    }

    /// Asks until there is an answer, which shows whether the job's stream is there. A job without
    /// one is lost and does not go on; one that has ended meanwhile does not either.
    async fn goes_on<F: Future<Output = anyhow::Result<bool>>>(
        &self,
        id: &str,
        ask: impl Fn() -> F,
    ) -> bool {
        let mut tick = every(POLL_INTERVAL);
        loop {
            tick.tick().await;
            match ask().await {
                Ok(true) => return true,
                Ok(false) => self.becomes(id, State::Lost),
                Err(error) => {
                    eprintln!("{}", serde_json::json!({ "job": id, "redis": causes(&error) }));
                }
            }
            if self.get(id).is_none_or(|job| matches!(job.state, State::Done | State::Lost)) {
                return false;
            }
        }
    }
}

/// Looks after the streams of running jobs: one that is gone is a job lost.
pub(crate) async fn watch(jobs: Arc<Jobs>) {
    let mut tick = every(POLL_INTERVAL);
    loop {
        tick.tick().await;
        for job in jobs.list().into_iter().filter(|job| job.state == State::Running) {
            match jobs.bus.has(&job.id).await {
                // A job that ended between the list and the look has no stream either, and is not
                // running any more.
                Ok(false) if jobs.get(&job.id).is_some_and(|job| job.state == State::Running) => {
                    jobs.becomes(&job.id, State::Lost);
                }
                Ok(_) => {}
                Err(error) => {
                    eprintln!("{}", serde_json::json!({ "job": job.id, "redis": causes(&error) }));
                }
            }
        }
    }
}
