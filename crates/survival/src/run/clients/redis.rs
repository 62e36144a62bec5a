//! The client that writes to Redis itself, with one writer for each shard.
//!
//! The writers follow a [`LiveRoute`] to the master, such as a Service or the Sentinels.

use super::{Comparisons, WritingClient, streaks::summarise, writer::ShardWriter};
use crate::{
    Result, SurvivalError,
    deployment::{LiveDeployment, POLL_TIMEOUTS},
    run::{
        NO_STEADY_TIME, SurvivalRun, data,
        data::ClientData,
        info, route,
        route::LiveRoute,
        shards::{LiveShard, Shards},
    },
};
use async_trait::async_trait;
use futures::future::try_join_all;
use redis_conformance_base::assumption::ProposedVerdict;
use redis_conformance_observation::view::{HealthProblem, HealthView, Member, ProblemKind};
use redis_conformance_traffic::{Comparison, Fate, Ledger, Progress, Workload, Write};
use std::{
    cell::{Cell, RefCell, RefMut},
    collections::{BTreeMap, BTreeSet},
    mem,
};
use tokio::sync::watch;

/// Writes per second of the client that an event starts. This measures an outage to 20 ms.
const EVENT_RATE: f64 = 50.0;
/// Writes per second of the clients that a scenario starts, over four connections.
const SCENARIO_RATE: f64 = 200.0;

#[derive(Default)]
pub struct RedisClient {
    /// The way by which the writers reach the master. `None` while none writes.
    route: RefCell<Option<LiveRoute>>,
    /// The data to write, if a step has started the client. `None` if an event starts it.
    scenario_data: Cell<Option<ClientData>>,
    /// Numbers the writers, so that each has keys of its own.
    started_writers: Cell<usize>,
    shards: RefCell<BTreeMap<usize, ShardWrites>>,
}

#[derive(Default)]
struct ShardWrites {
    writer: ShardWriter,
    /// The writes of the writers that have stopped.
    ledger: Ledger,
    /// The acknowledgement times of the writes in `ledger` that the last read-back did not find.
    lost_unix_ns: BTreeSet<u64>,
}

#[async_trait(?Send)]
impl WritingClient for RedisClient {
    /// If it cannot write the way the application would, that is recorded and it connects directly
    /// to the pods.
    async fn start(&self, run: &SurvivalRun) -> Result {
        if self.route().is_some() {
            return Ok(());
        }

        let preferred = route::choose(run, &run.view()).await?;
        run.recorder.edit().route = preferred.to_client_route();

        // Try the application's route first, and then the addresses of the pods.
        for route in [preferred, LiveRoute::Pods] {
            self.set_route(route);
            // Wait until the writes come through. Problems of the servers do not count here.
            let state = run.settle(&mut run.new_wait_progress(), NO_STEADY_TIME, |_| false).await?;
            if state.problems.is_empty() {
                return Ok(());
            }
            run.recorder.edit().before.problems.extend(state.problems);
            // Where a proxy tries to connect can be seen only while clients use it.
            run.target().network_assumptions(ProposedVerdict::Failure).await?;
        }
        let view = run.view();
        Err(SurvivalError::Undecided(format!("clients cannot write before the event: {view}")))
    }

    async fn stop(&self, run: &SurvivalRun) -> Result {
        // Without a route, later polls start no new writers.
        self.route.take();
        let writers: Vec<ShardWriter> = self
            .shards
            .borrow_mut()
            .values_mut()
            .map(|shard| mem::take(&mut shard.writer))
            .collect();
        let ledgers = try_join_all(writers.into_iter().map(ShardWriter::stop)).await?;

        for (shard, ledger) in self.shards.borrow_mut().values_mut().zip(ledgers) {
            shard.ledger.extend(ledger);
        }
        self.record_writes(run);
        Ok(())
    }

    async fn read_back(&self, run: &SurvivalRun) -> Result<Comparisons> {
        let mut total = Comparisons::default();
        for (index, master) in run.refresh_masters(&run.view()).into_iter().enumerate() {
            let ledger = self.ledger(index);
            // Drop any earlier result, so that a shard which cannot be read now has none.
            run.recorder.edit().shards[index].read_back = None;

            let mut lost_unix_ns = BTreeSet::new();
            if let Some(master) = master.filter(|master| !is_cluster_down(master)) {
                match read_back_shard(run, index, &master, &ledger).await {
                    Ok((before_event, during_event)) => {
                        total.before_faults.add(&before_event);
                        total.during_faults.add(&during_event);
                        lost_unix_ns.extend(during_event.missed_unix_ns);
                    }
                    Err(_) if is_out_of_memory_again(run, &master).await? => {
                        let text = format!("{} stops again while its data is read", master.pod);
                        let problem = HealthProblem::new(ProblemKind::Crash, &master, text);
                        run.recorder.edit().after.get_or_insert_default().problems.push(problem);
                    }
                    Err(error) => return Err(error),
                }
            }

            self.shard(index).lost_unix_ns = lost_unix_ns;
            // Only an event that takes Redis to a limit, such as `memory-full`, has this record.
            if let Some(capacity) = &mut run.recorder.edit().capacity {
                capacity.loading_replies +=
                    ledger.writes.iter().filter(|write| got_loading_error(write)).count();
            }
        }

        self.record_writes(run);
        Ok(total)
    }
}

impl RedisClient {
    /// Replaces the writers with ones that write this kind of data, until it is read back.
    pub async fn keep_writing(&self, run: &SurvivalRun, data: ClientData) -> Result {
        self.stop(run).await?;
        self.scenario_data.set(Some(data));
        self.start(run).await
    }

    /// Whether a step of the scenario has started the client, and not an event.
    pub fn is_of_scenario(&self) -> bool {
        self.scenario_data.get().is_some()
    }

    /// Returns the live write counts of the first shard's writer, or `None` if it is not running.
    pub fn progress(&self) -> Option<watch::Receiver<Progress>> {
        self.shard(0).writer.current.as_ref().map(|(_endpoint, writing)| writing.progress())
    }

    /// Returns the writes to a shard by the writers that have stopped.
    pub(in crate::run) fn ledger(&self, shard_index: usize) -> Ledger {
        self.shard(shard_index).ledger.clone()
    }

    pub(in crate::run) fn route(&self) -> Option<LiveRoute> {
        self.route.borrow().clone()
    }

    /// Sets the route. Each later poll starts the writers that it needs.
    pub(in crate::run) fn set_route(&self, route: LiveRoute) {
        self.route.replace(Some(route));
    }

    /// Moves the writers into a new client. They keep their addresses until that has a route.
    pub(super) fn take(&self) -> Self {
        self.route.take();
        Self {
            route: RefCell::default(),
            scenario_data: self.scenario_data.clone(),
            started_writers: self.started_writers.clone(),
            shards: self.shards.take().into(),
        }
    }

    fn shard(&self, index: usize) -> RefMut<'_, ShardWrites> {
        RefMut::map(self.shards.borrow_mut(), |shards| shards.entry(index).or_default())
    }

    /// Notes the latest write of each writer, and starts a new writer for each shard whose route
    /// leads to a new address. `view` is the result of the poll that has just been made.
    pub(in crate::run) async fn redirect(
        &self,
        deployment: &LiveDeployment,
        shards: &Shards,
        view: &HealthView,
    ) -> Result {
        for (index, shard) in shards.all().iter().enumerate() {
            let Some(route) = self.route() else { break };
            note_latest_write(&mut self.shard(index).writer, view.at_ms);
            let is_writing = self.shard(index).writer.is_writing();
            let Some(endpoint) = route.endpoint(deployment, shard, is_writing, view)? else {
                continue;
            };
            if self.shard(index).writer.current.as_ref().is_some_and(|(old, _)| *old == endpoint) {
                continue;
            }

            let writing = deployment.client.write(&endpoint, self.next_workload(shard)).await?;
            self.shard(index).writer.replace(Some((endpoint, writing)));
        }
        Ok(())
    }

    /// Returns the writes for a new writer of the shard. Each writer gets keys of its own.
    fn next_workload(&self, shard: &LiveShard) -> Workload {
        let number = self.started_writers.replace(self.started_writers.get() + 1);
        let infix = format!("in-flight-{number}:");
        match self.scenario_data.get() {
            Some(data) => data.workload(shard, &infix).per_second(SCENARIO_RATE),
            None => {
                let keys = ClientData::STRINGS.workload(shard, &infix);
                Workload { writers: 1, limits: POLL_TIMEOUTS, ..keys }.per_second(EVENT_RATE)
            }
        }
    }

    /// Returns a problem for the first writer whose latest write since `since_ms` was not
    /// acknowledged by its shard's master.
    pub(in crate::run) fn problem(
        &self,
        run: &SurvivalRun,
        view: &HealthView,
        since_ms: u64,
    ) -> Option<HealthProblem> {
        let route = self.route()?.to_client_route();
        for (index, master) in run.refresh_masters(view).iter().enumerate() {
            if let Some(error) = write_error(&self.shard(index).writer, master.as_ref(), since_ms) {
                let route = route.describe(&run.plan.set);
                let text = format!("clients cannot write through {route}: {error}");
                let last_master = run.shards.get(index).master;
                return Some(HealthProblem::new(ProblemKind::ClientsFail, &last_master, text));
            }
        }
        None
    }

    /// Adds the writes of the writers that have stopped to the observation.
    fn record_writes(&self, run: &SurvivalRun) {
        for index in 0..run.shards.masters().len() {
            let shard = self.shard(index);
            let writes = summarise(&shard.ledger.writes, &shard.lost_unix_ns, |ns| run.at_ms(ns));
            run.recorder.edit().shards[index].writes = writes;
        }
    }
}

/// Reads a shard back from this master and records the result. Returns the comparisons of the
/// writes before the event and of the writes during it.
async fn read_back_shard(
    run: &SurvivalRun,
    shard_index: usize,
    master: &Member,
    writes_during: &Ledger,
) -> Result<(Comparison, Comparison)> {
    let (read_back, before_event) =
        data::read_back_earlier_writes(run, shard_index, master).await?;
    let during_event = data::compare_on(run, master, writes_during.clone()).await?;
    let files =
        data::list_data_files(&run.deployment, &run.observation(), shard_index, master).await;

    let record = &mut run.recorder.edit().shards[shard_index];
    record.read_back = Some(read_back);
    record.files_after = files;
    Ok((before_event, during_event))
}

/// Whether the master was OOM-killed earlier and is now down or restarted again. A Redis may
/// load its data just within the memory limit, and then be killed by the reads.
async fn is_out_of_memory_again(run: &SurvivalRun, master: &Member) -> Result<bool> {
    if !run.observation().is_oom_killed() {
        return Ok(false);
    }

    // A master that does not answer is down, and one with another run id has restarted.
    let Some(info) = info::read(&run.deployment, master).await? else { return Ok(true) };
    Ok(master.run_id.as_ref().is_some_and(|run_id| !info.has_value("run_id", run_id)))
}

/// If the client has made a write since the last poll, stores it with the time of this poll.
fn note_latest_write(writer: &mut ShardWriter, at_ms: u64) {
    let latest = writer.current.as_ref().and_then(|(_, writing)| writing.last());
    let noted = writer.last_seen_write.as_ref().map(|(_, write)| write);
    if latest.as_ref() != noted {
        writer.last_seen_write = latest.map(|write| (at_ms, write));
    }
}

/// Returns why the shard's client cannot write, or `None` if `master` has acknowledged its latest
/// write. A write that was seen before `since_ms` does not count.
fn write_error<'s>(
    writer: &'s ShardWriter,
    master: Option<&Member>,
    since_ms: u64,
) -> Option<&'s str> {
    let write = match &writer.last_seen_write {
        Some((seen_ms, write)) if *seen_ms >= since_ms => write,
        _ => return Some("no answer"),
    };

    match &write.fate {
        Fate::Acknowledged if master.is_some_and(|master| may_have_answered(master, write)) => None,
        Fate::Acknowledged => Some("their writes go to another Redis than the master"),
        Fate::Refused { reason } | Fate::Unknown { reason } => Some(reason.as_str()),
    }
}

/// Whether this member answered the write, or it is not known which Redis did.
fn may_have_answered(member: &Member, write: &Write) -> bool {
    write.run_id.is_none() || write.run_id.as_deref() == member.run_id.as_deref()
}

fn is_cluster_down(master: &Member) -> bool {
    let refusal = master.redis().and_then(|redis| redis.refuses.as_ref());
    refusal.is_some_and(|reason| reason.starts_with("CLUSTERDOWN"))
}

fn got_loading_error(write: &Write) -> bool {
    matches!(&write.fate, Fate::Refused { reason } if reason.starts_with("LOADING"))
}
