//! Runs one client per shard that writes before, during and after the event.
//!
//! The clients follow a [`LiveRoute`] to the master, such as a Service or the Sentinels.
//!
//! When the clients stop, their writes are summarised in the observation, from which outages and
//! losses are computed.

use super::{
    NO_STEADY_TIME, SurvivalRun,
    route::LiveRoute,
    shards::{ClientData, LiveShard},
    writer::ShardWriter,
};
use crate::{Result, SurvivalError, deadline::WaitProgress, deployment::POLL_TIMEOUTS};
use futures::future::try_join_all;
use redis_conformance_base::assumption::ProposedVerdict;
use redis_conformance_observation::{
    observation::{WriteOutcome, WriteStreak},
    outage::SLOW_WRITE_MS,
    view::{HealthProblem, HealthView, Member, ProblemKind},
};
use redis_conformance_traffic as traffic;
use redis_conformance_traffic::{Endpoint, Fate, Ledger, Workload, Write};
use std::{
    collections::BTreeSet,
    mem,
    ops::Range,
    time::{Duration, SystemTime},
};
use tokio::sync::watch;

/// Writes per second of the client that an event starts. This measures an outage to 20 ms.
const EVENT_RATE: f64 = 50.0;
/// Writes per second of the clients that a scenario starts, over four connections.
const SCENARIO_RATE: f64 = 200.0;

impl SurvivalRun {
    /// Starts the clients, unless they run already. If they cannot write the way the application
    /// would, that is recorded and they connect directly to the pods.
    pub async fn start_clients(&self) -> Result {
        if self.route.borrow().is_some() {
            return Ok(());
        }

        let preferred = self.choose_route(&self.view()).await?;
        self.observation.borrow_mut().route = preferred.to_client_route();

        // Try the application's route first, and then the addresses of the pods.
        for route in [preferred, LiveRoute::Pods] {
            // Setting the route is enough: `settle` polls, and each poll starts the missing
            // clients.
            self.route.replace(Some(route));
            let mut progress = WaitProgress::after_fault(&self.view(), self.deployment.now_ms());

            // Wait until the clients write. Problems of the servers do not count here.
            let counts_server_problem = |_: &HealthProblem| false;
            let state = self.settle(&mut progress, NO_STEADY_TIME, counts_server_problem).await?;
            let problems = state.problems;
            if problems.is_empty() {
                return Ok(());
            }
            self.observation.borrow_mut().before.problems.extend(problems);
            // Where a proxy tries to connect can be seen only while clients use it.
            self.target().network_assumptions(ProposedVerdict::Failure).await?;
        }
        Err(SurvivalError::Undecided(format!(
            "clients cannot write before the event: {}",
            self.view()
        )))
    }

    /// Replaces the clients with ones that write this kind of data. They write until their writes
    /// are read back.
    pub async fn keep_writing(&self, data: ClientData) -> Result {
        self.stop_clients().await?;
        self.scenario_data.set(Some(data));
        self.start_clients().await
    }

    /// Whether a step of the scenario has started clients. Those of an event do not count.
    pub fn has_own_clients(&self) -> bool {
        self.scenario_data.get().is_some()
    }

    /// Returns the live write counts of the first shard's client, or `None` if it is not running.
    pub fn write_progress(&self) -> Option<watch::Receiver<traffic::Progress>> {
        let shards = self.shards.borrow();
        let (_endpoint, writing) = shards.first()?.writer.current.as_ref()?;
        Some(writing.progress())
    }

    /// Stops the clients, and stores their writes with each shard.
    pub async fn stop_clients(&self) -> Result {
        // Without a route, later polls start no new clients.
        self.route.take();
        let writers: Vec<ShardWriter> =
            self.shards.borrow_mut().iter_mut().map(|shard| mem::take(&mut shard.writer)).collect();
        let ledgers = try_join_all(writers.into_iter().map(ShardWriter::stop)).await?;

        for (shard, ledger) in self.shards.borrow_mut().iter_mut().zip(ledgers) {
            shard.writes_during.extend(ledger);
        }
        self.record_writes();
        Ok(())
    }

    /// Returns the writes made before the faults, in the order in which they were sent.
    /// `with_clients` adds the writes of the clients that have stopped.
    pub fn ledger(&self, with_clients: bool) -> Ledger {
        let mut merged = Ledger::default();
        for shard in self.shards.borrow().iter() {
            merged.extend(shard.writes_before.clone());
            if with_clients {
                merged.extend(shard.writes_during.clone());
            }
        }
        merged.writes.sort_by_key(|write| write.sent_unix_ns);
        merged
    }

    /// Notes the latest write of each client, and starts a new client for each shard whose route
    /// leads to a new address. `view` is the result of the poll that has just been made.
    pub(super) async fn redirect_clients(&self, view: &HealthView) -> Result {
        let shard_count = self.shards.borrow().len();
        for index in 0..shard_count {
            note_latest_write(&mut self.shards.borrow_mut()[index].writer, view.at_ms);
            let Some(endpoint) = self.changed_client_endpoint(index, view)? else { continue };

            let workload = self.next_client_workload(index);
            let writing = self.deployment.client.write(&endpoint, workload).await?;
            self.shards.borrow_mut()[index].writer.replace(Some((endpoint, writing)));
        }
        Ok(())
    }

    /// Returns the address to which the shard's route leads in this view, if the shard's client has
    /// another one. Returns `None` if the client should keep its address.
    fn changed_client_endpoint(
        &self,
        shard_index: usize,
        view: &HealthView,
    ) -> Result<Option<Endpoint>> {
        let shards = self.shards.borrow();
        let shard = &shards[shard_index];
        let current = shard.writer.current.as_ref().map(|(endpoint, _)| endpoint);
        let routed_endpoint = self.next_client_endpoint(shard, view)?;
        Ok(routed_endpoint.filter(|endpoint| Some(endpoint) != current))
    }

    /// Returns the writes for a new client of the shard. Each client gets keys of its own.
    fn next_client_workload(&self, shard_index: usize) -> Workload {
        let number = self.started_writers.get();
        self.started_writers.set(number + 1);
        let infix = format!("in-flight-{number}:");

        let shards = self.shards.borrow();
        let shard = &shards[shard_index];
        match self.scenario_data.get() {
            Some(data) => data.workload(shard, &infix).per_second(SCENARIO_RATE),
            None => {
                let keys = ClientData::STRINGS.workload(shard, &infix);
                Workload { writers: 1, limits: POLL_TIMEOUTS, ..keys }.per_second(EVENT_RATE)
            }
        }
    }

    /// Returns a problem for the first client whose latest write since `since_ms` was not
    /// acknowledged by its shard's master.
    pub(super) fn client_problem(&self, view: &HealthView, since_ms: u64) -> Option<HealthProblem> {
        let route = self.route.borrow().as_ref()?.to_client_route();
        let masters = self.refresh_masters(view);

        for (shard, master) in self.shards.borrow().iter().zip(masters) {
            if let Some(error) = write_error(shard, master.as_ref(), since_ms) {
                let route = route.describe(&self.plan.set);
                let text = format!("clients cannot write through {route}: {error}");
                return Some(HealthProblem::new(ProblemKind::ClientsFail, &shard.master, text));
            }
        }
        None
    }

    /// Adds the writes of the clients that have stopped to the observation.
    pub(super) fn record_writes(&self) {
        let mut observation = self.observation.borrow_mut();
        let shards = self.shards.borrow();
        for (recorded, live) in observation.shards.iter_mut().zip(shards.iter()) {
            recorded.writes =
                summarise(&live.writes_during.writes, &live.lost_unix_ns, |unix_ns| {
                    self.at_ms(unix_ns)
                });
        }
    }

    /// Converts a time on the clients' clock to milliseconds since the run began.
    pub fn at_ms(&self, unix_ns: u64) -> u64 {
        let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(unix_ns);
        let since_start = time.duration_since(self.clock_origin).unwrap_or_default();
        u64::try_from(since_start.as_millis()).unwrap_or(u64::MAX)
    }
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
    shard: &'s LiveShard,
    master: Option<&Member>,
    since_ms: u64,
) -> Option<&'s str> {
    let write = match &shard.writer.last_seen_write {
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

/// Groups consecutive writes that have the same outcome and the same server into streaks.
///
/// `lost` holds the answer times of the acknowledged writes that were missing at the end.
///
/// A working Redis may refuse a request about a stream, for example with NOGROUP. Such a *normal
/// refusal* is neither a write nor a failure, but the wait for it counts. If a request is sent at
/// 20 ms and refused at 900 ms, and the next write is acknowledged at 902 ms, the client has waited
/// from 20 ms to 902 ms.
fn summarise(
    writes: &[Write],
    lost: &BTreeSet<u64>,
    to_ms: impl Fn(u64) -> u64,
) -> Vec<WriteStreak> {
    let mut writes: Vec<&Write> = writes.iter().collect();
    // With several connections, answers come in another order than the writes were sent. A write
    // that failed because Redis was unavailable is placed where it was sent, and any other where it
    // was answered.
    writes.sort_by_key(|write| {
        if write.failed_due_to_outage() { write.sent_unix_ns } else { write.answered_unix_ns }
    });

    let mut streaks: Vec<WriteStreak> = Vec::new();
    let mut last_acknowledged_ms: u64 = 0;
    // If the latest requests got normal refusals, this is when the first of them was sent.
    let mut refused_since_ms: Option<u64> = None;
    for write in writes {
        let sent_ms = to_ms(write.sent_unix_ns);
        let first_sent_ms = match refused_since_ms.take() {
            Some(earlier_ms) => sent_ms.min(earlier_ms),
            None => sent_ms,
        };
        let is_normal_refusal = !write.is_acknowledged() && !write.failed_due_to_outage();
        if is_normal_refusal {
            refused_since_ms = Some(first_sent_ms);
            continue;
        }

        let answered_ms = to_ms(write.answered_unix_ns);

        // Record the time for which the client waited, if the answer was slow. The wait begins no
        // earlier than the last acknowledgement, which may have come on another connection.
        let mut waits = Vec::new();
        if write.is_acknowledged() {
            let waiting_since_ms = last_acknowledged_ms.max(first_sent_ms);
            if waiting_since_ms + SLOW_WRITE_MS <= answered_ms {
                waits.push(waiting_since_ms..answered_ms);
            }
            last_acknowledged_ms = answered_ms;
        }

        let single = streak_of_one(write, answered_ms, waits, lost);
        append_or_merge(&mut streaks, single);
    }
    streaks
}

fn streak_of_one(
    write: &Write,
    answered_ms: u64,
    waits: Vec<Range<u64>>,
    lost: &BTreeSet<u64>,
) -> WriteStreak {
    let outcome = match &write.fate {
        Fate::Acknowledged if lost.contains(&write.answered_unix_ns) => WriteOutcome::Lost,
        Fate::Acknowledged => WriteOutcome::Acknowledged,
        Fate::Refused { reason } | Fate::Unknown { reason } => WriteOutcome::Failed(reason.clone()),
    };
    let server =
        if write.is_acknowledged() { write.run_id.as_deref().map(str::to_owned) } else { None };
    WriteStreak { from_ms: answered_ms, until_ms: answered_ms, count: 1, outcome, server, waits }
}

/// Merges `next` into the last streak if both have the same server and the same kind of outcome.
/// Otherwise `next` starts a new streak.
fn append_or_merge(streaks: &mut Vec<WriteStreak>, next: WriteStreak) {
    if let Some(last) = streaks.last_mut()
        && last.server == next.server
        && mem::discriminant(&last.outcome) == mem::discriminant(&next.outcome)
    {
        last.until_ms = last.until_ms.max(next.until_ms);
        last.count += next.count;
        // A streak of failed writes keeps the last error.
        last.outcome = next.outcome;
        last.waits.extend(next.waits);
    } else {
        streaks.push(next);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_traffic::WriteKind;

    fn write(fate: Fate, sent_unix_ns: u64, answered_unix_ns: u64) -> Write {
        let kind = WriteKind::Group { group: "workers".into() };
        Write {
            seed: 1,
            number: sent_unix_ns,
            writer: 0,
            db: 0,
            key: "jobs".into(),
            kind,
            fate,
            sent_unix_ns,
            answered_unix_ns,
            run_id: None,
        }
    }

    #[test]
    fn a_pause_counts_if_the_request_that_waited_gets_nogroup() {
        let nogroup = write(Fate::Refused { reason: "NOGROUP No such key".into() }, 20, 900);
        let writes = [
            write(Fate::Acknowledged, 0, 1),
            nogroup,
            write(Fate::Acknowledged, 901, 902),
            write(Fate::Acknowledged, 2000, 2001),
        ];
        let waits = summarise(&writes, &BTreeSet::new(), |time| time)
            .into_iter()
            .flat_map(|group| group.waits);
        assert_eq!(waits.map(|wait| (wait.start, wait.end)).collect::<Vec<_>>(), [(20, 902)]);
    }

    #[rstest::rstest]
    #[case("NOGROUP No such key", false)]
    #[case("BUSYGROUP Consumer Group name already exists", false)]
    #[case("READONLY You can't write against a read only replica.", true)]
    #[case("LOADING Redis is loading the dataset in memory", true)]
    fn an_answer_about_a_consumer_group_is_no_outage(
        #[case] reason: &str,
        #[case] is_outage: bool,
    ) {
        let writes =
            [write(Fate::Acknowledged, 1, 1), write(Fate::Refused { reason: reason.into() }, 2, 2)];
        let last = summarise(&writes, &BTreeSet::new(), |time| time).pop().expect("a group");
        assert_eq!(matches!(last.outcome, WriteOutcome::Failed(_)), is_outage);
    }
}
