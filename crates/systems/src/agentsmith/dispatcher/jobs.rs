//! Runs the jobs of the dispatcher, the example application of the built-in system `agentsmith`,
//! and tracks the state of each.
//!
//! A job does no real work: it adds one entry to its Redis stream for each step, and deletes the
//! stream at the end. If the stream disappears before that, the job is lost.

use super::bus::Bus;
use redis_conformance_plan::example_server::{error_with_causes, ticker};
use serde::Serialize;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// How often the streams of running jobs are checked. A lost job is reported after about this time.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The stages in the life of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum JobState {
    /// The stream exists, but the consumer group has not read it yet.
    Queued,
    /// The consumer group has read the stream.
    Running,
    /// The work is done, and the stream is being deleted.
    Ending,
    /// The job has ended, and the stream is deleted.
    Done,
    /// Redis has lost the stream.
    Lost,
}

impl JobState {
    fn is_final(self) -> bool {
        matches!(self, Self::Done | Self::Lost)
    }
}

/// A job as the HTTP API reports it.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct DispatchedJob {
    pub(crate) id: String,
    /// The Redis key of the job's stream.
    pub(crate) stream: String,
    pub(crate) state: JobState,
}

/// All jobs that were submitted since the dispatcher started.
#[derive(Debug)]
pub(crate) struct Jobs {
    /// The operations on the jobs' streams in Redis.
    pub(crate) bus: Bus,
    next_number: AtomicU64,
    by_id: Mutex<BTreeMap<String, DispatchedJob>>,
}

impl Jobs {
    pub(crate) fn new(bus: Bus) -> Self {
        Self { bus, next_number: AtomicU64::new(1), by_id: Mutex::default() }
    }

    /// Creates the stream of a new job, and runs the job in the background. Its steps are spread
    /// evenly over `duration`.
    pub(crate) async fn submit(
        self: &Arc<Self>,
        steps: u32,
        duration: Duration,
    ) -> anyhow::Result<DispatchedJob> {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        let id = format!("{}-{number}", std::process::id());
        self.bus.create_stream(&id, steps).await?;

        let job = DispatchedJob {
            stream: self.bus.stream_key(&id),
            id: id.clone(),
            state: JobState::Queued,
        };
        self.log_and_store(job.clone());
        tokio::spawn(Arc::clone(self).run(id, steps.max(1), duration));
        Ok(job)
    }

    pub(crate) fn get(&self, id: &str) -> Option<DispatchedJob> {
        self.lock().get(id).cloned()
    }

    pub(crate) fn list(&self) -> Vec<DispatchedJob> {
        self.lock().values().cloned().collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, DispatchedJob>> {
        self.by_id.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_running(&self, id: &str) -> bool {
        self.get(id).is_some_and(|job| job.state == JobState::Running)
    }

    fn log_and_store(&self, job: DispatchedJob) {
        println!("{}", serde_json::json!({ "job": job.id, "state": job.state }));
        self.lock().insert(job.id.clone(), job);
    }

    /// Changes the state of a job, unless the job is already done or lost.
    fn set_state(&self, id: &str, state: JobState) {
        if let Some(job) = self.get(id)
            && !job.state.is_final()
        {
            self.log_and_store(DispatchedJob { state, ..job });
        }
    }

    /// Runs a job until it is done or lost. Commands that Redis does not answer are retried, but a
    /// lost stream is not restored.
    async fn run(self: Arc<Self>, id: String, steps: u32, duration: Duration) {
        let step_duration = (duration / steps).max(Duration::from_millis(1));
        let mut tick = ticker(step_duration);
        // The first tick comes at once. Using it up here makes the first step take its full time.
        tick.tick().await;
        // A job counts as running once the consumer group has read its stream.
        if !self.retry_until_answered(&id, || self.bus.read_new_entries(&id)).await {
            return;
        }

        self.set_state(&id, JobState::Running);
        for step in 1..=steps {
            tick.tick().await;
            if !self.retry_until_answered(&id, || self.bus.add_entry(&id, "progress", step)).await {
                return;
            }
        }

        // The state changes before the stream is deleted. Otherwise the periodic check of the
        // streams would report a finished job as lost.
        self.set_state(&id, JobState::Ending);
        // The command must answer `true`, because `false` ("no stream") would mark the job as lost.
        let delete_stream = || async { self.bus.delete_stream(&id).await.map(|()| true) };
        if self.retry_until_answered(&id, delete_stream).await {
            self.set_state(&id, JobState::Done);
        }
    }

    /// Retries `command` until Redis answers, and returns whether the job can continue.
    ///
    /// `command` returns whether the job's stream exists. If it does not, the job is marked as
    /// lost. The retries also stop if the job has ended in the meantime.
    async fn retry_until_answered<F: Future<Output = anyhow::Result<bool>>>(
        &self,
        id: &str,
        command: impl Fn() -> F,
    ) -> bool {
        let mut tick = ticker(POLL_INTERVAL);
        loop {
            tick.tick().await;
            match command().await {
                Ok(true) => return true,
                Ok(false) => self.set_state(id, JobState::Lost),
                Err(error) => log_redis_error(id, &error),
            }
            if self.get(id).is_none_or(|job| job.state.is_final()) {
                return false;
            }
        }
    }
}

/// Checks the streams of running jobs periodically, and marks a job as lost if its stream is gone.
pub(crate) async fn detect_lost_jobs(jobs: Arc<Jobs>) {
    let mut tick = ticker(POLL_INTERVAL);
    loop {
        tick.tick().await;
        for job in jobs.list().into_iter().filter(|job| job.state == JobState::Running) {
            match jobs.bus.has_stream(&job.id).await {
                // A job that has ended since it was listed has no stream either, so its state is
                // read again.
                Ok(false) if jobs.is_running(&job.id) => jobs.set_state(&job.id, JobState::Lost),
                Ok(_) => {}
                Err(error) => log_redis_error(&job.id, &error),
            }
        }
    }
}

fn log_redis_error(job_id: &str, error: &anyhow::Error) {
    eprintln!("{}", serde_json::json!({ "job": job_id, "redis": error_with_causes(error) }));
}
