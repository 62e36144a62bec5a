//! One client per shard that writes before, during and after the event.

use super::{Run, route::Route, shards::Data, writer::Writer};
use crate::survival::{
    Error, Result,
    deadline::Progress,
    deployment::LIMITS,
    observation::{WriteOutcome, Writes},
    outage::WAIT_MS,
    traffic::{Fate, Ledger, Workload, Write},
    view::{Member, Problem, ProblemKind, View},
};
use std::{
    collections::BTreeSet,
    time::{Duration, SystemTime},
};
use tokio::sync::watch;

/// Writes per second. An outage is measured to 20 ms.
const RATE: f64 = 50.0;
/// Writes per second of the clients that a scenario starts, over four connections.
const SCENARIO_RATE: f64 = 200.0;

impl Run {
    /// Starts the clients. If they cannot write the way the application would, that is recorded and
    /// they connect to the pods.
    pub(crate) async fn start_clients(&self) -> Result {
        if self.route.borrow().is_some() {
            return Ok(());
        }
        let route = self.choose_route(&self.view()).await?;
        self.observation.borrow_mut().route = route.recorded();
        for route in [route, Route::Pods] {
            self.route.replace(Some(route));
            let mut progress = Progress::since(&self.view(), self.deployment.now_ms());
            let problems = self.settle(&mut progress, 0, |_| false).await?.problems;
            if problems.is_empty() {
                return Ok(());
            }
            self.observation.borrow_mut().before.problems.extend(problems);
        }
        Err(Error::Undecided(format!("clients cannot write before the event: {}", self.view())))
    }

    /// Starts clients that write this until their writes are read back.
    pub(crate) async fn keep_writing(&self, data: Data) -> Result {
        self.stop_clients().await?;
        self.chosen.set(Some(data));
        self.start_clients().await
    }

    /// Whether a scenario has started clients, and not only an event.
    pub(crate) fn has_own_clients(&self) -> bool {
        self.chosen.get().is_some()
    }

    /// What has become of the writes of the first shard's client, while it writes.
    pub(crate) fn write_progress(
        &self,
    ) -> Option<watch::Receiver<crate::survival::traffic::Progress>> {
        self.shards.borrow().first()?.writer.current.as_ref().map(|(_, writing)| writing.progress())
    }

    /// Stops the clients. Each shard keeps their writes.
    pub(crate) async fn stop_clients(&self) -> Result {
        self.route.take();
        let writers: Vec<Writer> = self
            .shards
            .borrow_mut()
            .iter_mut()
            .map(|shard| std::mem::take(&mut shard.writer))
            .collect();
        let ledgers = futures::future::try_join_all(writers.into_iter().map(Writer::stop)).await?;
        self.shards
            .borrow_mut()
            .iter_mut()
            .zip(ledgers)
            .for_each(|(shard, ledger)| shard.during.extend(ledger));
        self.record_writes();
        Ok(())
    }

    /// The writes made before the faults and, if wanted, those of the clients that have stopped. In
    /// order.
    pub(crate) fn ledger(&self, with_clients: bool) -> Ledger {
        let mut all = Ledger::default();
        for shard in self.shards.borrow().iter() {
            all.extend(shard.before.clone());
            all.extend(if with_clients { shard.during.clone() } else { Ledger::default() });
        }
        all.writes.sort_by_key(|write| write.sent_unix_ns);
        all
    }

    /// Gives each client the address that its route has in this view.
    pub(super) async fn point_clients(&self, view: &View) -> Result {
        let count = self.shards.borrow().len();
        for index in 0..count {
            let endpoint = {
                let shard = &mut self.shards.borrow_mut()[index];
                let last = shard.writer.current.as_ref().and_then(|(_, writing)| writing.last());
                if last.as_ref() != shard.writer.seen.as_ref().map(|(_, write)| write) {
                    shard.writer.seen = last.map(|write| (view.at_ms, write));
                }
                let current = shard.writer.current.as_ref().map(|(endpoint, _)| endpoint);
                self.address(shard, view)?.filter(|endpoint| Some(endpoint) != current)
            };
            if let Some(endpoint) = endpoint {
                let infix = format!("in-flight-{}:", self.writers.replace(self.writers.get() + 1));
                let workload = match self.chosen.get() {
                    Some(data) => data
                        .workload(&self.shards.borrow()[index], &infix)
                        .per_second(SCENARIO_RATE),
                    None => Workload {
                        writers: 1,
                        limits: LIMITS,
                        ..Data::KEYS.workload(&self.shards.borrow()[index], &infix)
                    }
                    .per_second(RATE),
                };
                let writing = self.deployment.client.write(&endpoint, workload).await?;
                self.shards.borrow_mut()[index].writer.replace(Some((endpoint, writing)));
            }
        }
        Ok(())
    }

    /// The first client whose latest write since `since_ms` was not acknowledged by its shard's
    /// master.
    pub(super) fn client_problem(&self, view: &View, since_ms: u64) -> Option<Problem> {
        let route = self.route.borrow().as_ref()?.recorded();
        let masters = self.masters(view);
        self.shards.borrow().iter().zip(masters).find_map(|(shard, master)| {
            let is_master = |write: &Write| {
                master.as_ref().is_some_and(|master: &Member| {
                    write.run_id.is_none() || write.run_id.as_deref() == master.run_id.as_deref()
                })
            };
            let error = match shard
                .writer
                .seen
                .as_ref()
                .filter(|(at, _)| *at >= since_ms)
                .map(|(_, write)| (write, &write.fate))
            {
                Some((write, Fate::Acknowledged)) if is_master(write) => return None,
                Some((_, Fate::Acknowledged)) => "their writes go to another Redis than the master",
                Some((_, Fate::Refused { reason } | Fate::Unknown { reason })) => reason,
                None => "no answer",
            };
            Some(Problem::of(
                ProblemKind::ClientsFail,
                &shard.master,
                format!("clients cannot write through {route}: {error}"),
            ))
        })
    }

    /// Adds the writes of the clients that have stopped to the observation.
    pub(super) fn record_writes(&self) {
        for (recorded, live) in
            self.observation.borrow_mut().shards.iter_mut().zip(self.shards.borrow().iter())
        {
            recorded.writes =
                summarise(&live.during.writes, &live.lost, |unix_ns| self.at_ms(unix_ns));
        }
    }

    /// A time of the clients' clock as a time of the observation.
    pub(crate) fn at_ms(&self, unix_ns: u64) -> u64 {
        let since_start =
            (SystemTime::UNIX_EPOCH + Duration::from_nanos(unix_ns)).duration_since(self.began);
        u64::try_from(since_start.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
    }
}

/// Groups consecutive writes by outcome. An answer such as NOGROUP is neither a write nor a
/// failure: only the wait for it counts.
fn summarise(writes: &[Write], lost: &BTreeSet<u64>, to_ms: impl Fn(u64) -> u64) -> Vec<Writes> {
    let mut writes: Vec<&Write> = writes.iter().collect();
    // With several connections, answers come in another order than the writes were sent.
    writes.sort_by_key(
        |write| if write.is_missed() { write.sent_unix_ns } else { write.answered_unix_ns },
    );
    let (mut groups, mut acknowledged_ms, mut first_sent_ms) = (Vec::<Writes>::new(), 0, u64::MAX);
    for write in writes {
        let sent_ms =
            std::mem::replace(&mut first_sent_ms, u64::MAX).min(to_ms(write.sent_unix_ns));
        if !write.is_acknowledged() && !write.is_missed() {
            first_sent_ms = sent_ms;
            continue;
        }
        let at_ms = to_ms(write.answered_unix_ns);
        let since_ms = write
            .is_acknowledged()
            .then(|| std::mem::replace(&mut acknowledged_ms, at_ms).max(sent_ms));
        let waits = Vec::from_iter(
            since_ms.filter(|since_ms| since_ms + WAIT_MS <= at_ms).map(|since_ms| since_ms..at_ms),
        );
        let (outcome, server) = match &write.fate {
            Fate::Acknowledged if lost.contains(&write.answered_unix_ns) => {
                (WriteOutcome::Lost, write.run_id.as_deref())
            }
            Fate::Acknowledged => (WriteOutcome::Acknowledged, write.run_id.as_deref()),
            Fate::Refused { reason } | Fate::Unknown { reason } => {
                (WriteOutcome::Failed(reason.clone()), None)
            }
        };
        match groups.last_mut() {
            Some(last)
                if last.server.as_deref() == server
                    && std::mem::discriminant(&last.outcome)
                        == std::mem::discriminant(&outcome) =>
            {
                (last.until_ms, last.count, last.outcome) =
                    (at_ms.max(last.until_ms), last.count + 1, outcome);
                last.waits.extend(waits);
            }
            _ => groups.push(Writes {
                from_ms: at_ms,
                until_ms: at_ms,
                count: 1,
                outcome,
                server: server.map(Into::into),
                waits,
            }),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survival::traffic::WriteKind;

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
