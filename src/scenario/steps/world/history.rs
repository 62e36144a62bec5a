//! Puts together what was seen over time of a scenario in which something was broken; it judges
//! none of it.

use crate::{
    report::evidence::Clock,
    scenario::steps::World,
    survival::{
        run::Run,
        traffic::{Comparison, Ledger, Observation, Standing, Write},
    },
    verdicts::history::{
        Event, EventKind, History, Limit, Loss, Outage, Server, Span, State, Stood, TwoMasters,
        Writes,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::{Duration, SystemTime},
};

/// So many numbers for each fate: a column of some points on any screen.
const BINS: u32 = 120;
/// The maximum number of states per server. The shortest are merged.
const STOOD: usize = 60;
/// The maximum number of servers and of events in a history.
const MAX_LISTED: usize = 24;
/// What is shown before the first fault and after the last change, at least.
const AROUND: Duration = Duration::from_millis(500);

/// Everything that a scenario has seen of its faults.
struct Seen<'s> {
    clock: Clock,
    /// The faults and their healing.
    events: &'s [Event],
    limit: Option<&'s Limit>,
    ledger: &'s Ledger,
    outages: &'s [Outage],
    compared: Option<&'s Comparison>,
    observed: Option<&'s Observation>,
}

impl World {
    /// What was seen over time, where something was broken.
    #[must_use]
    pub fn history(&self) -> Option<History> {
        let (events, limit, engine) = (&self.fault.events, self.fault.limit.as_ref(), &self.engine);
        let (ledger, compared, observed) =
            (&engine.ledger, engine.compared.as_ref(), engine.observed.as_ref());
        let seen = Seen {
            clock: self.stage.evidence().clock(),
            events,
            limit,
            ledger,
            outages: &engine.outages,
            compared,
            observed,
        };
        Some(History { contents: self.fault.contents.clone(), ..seen.history()? })
    }

    /// Whether every write that was acknowledged before the first fault is lost.
    pub(in crate::scenario::steps) fn has_lost_all(
        &self,
        ledger: &Ledger,
        comparison: &Comparison,
    ) -> bool {
        self.faults_unix_ns().first().is_some_and(|fault| is_total_loss(ledger, comparison, *fault))
    }

    /// The longest outage of the faults that began at these times.
    pub(in crate::scenario::steps) fn longest_outage(
        &self,
        run: &Run,
        faults_unix_ns: &[u64],
    ) -> Option<Outage> {
        longest(&outages_since(self, run, faults_unix_ns)).cloned()
    }

    /// Notes the longest outage, and the longest time of which writes are lost.
    pub(in crate::scenario::steps) fn note_outage(
        &mut self,
        run: &Run,
        ledger: &Ledger,
        comparison: &Comparison,
    ) {
        let first_fault = self.faults_unix_ns().first().copied();
        let is_total = first_fault.is_some_and(|fault| is_total_loss(ledger, comparison, fault));
        if is_total {
            self.stage.note("total loss: all data from before the fault is gone".to_owned());
        }

        let outages = outages_of_run(self, run);
        let Some(outage) = longest(&outages) else { return };
        let lost =
            longest_loss(&outages, comparison, &self.stage.evidence().clock()).unwrap_or_default();
        let bound = if outage.recovered { "" } else { "over " };
        let rpo =
            if is_total { String::new() } else { format!("; RPO {} ms", lost.time().as_millis()) };
        self.stage.note(format!("RTO {bound}{} ms{rpo}", outage.span.time().as_millis()));
    }

    /// When each fault began, by the clock of agents.
    pub(in crate::scenario::steps) fn faults_unix_ns(&self) -> Vec<u64> {
        let faults = self.fault.events.iter().filter(|event| event.kind == EventKind::Fault);
        faults
            .map(|event| {
                u64::try_from((began(&self.stage.evidence().clock()) + event.at).as_nanos())
                    .unwrap_or(u64::MAX)
            })
            .collect()
    }
}

/// The outage of each fault that interrupted the clients, once they have stopped.
pub(in crate::scenario::steps) fn outages_of_run(world: &World, run: &Run) -> Vec<Outage> {
    outages_since(world, run, &world.faults_unix_ns())
}

fn outages_since(world: &World, run: &Run, faults_unix_ns: &[u64]) -> Vec<Outage> {
    let faults: Vec<u64> =
        faults_unix_ns.iter().map(|fault| run.at_ms(*fault)).chain([u64::MAX]).collect();
    let outages =
        faults.windows(2).filter_map(|pair| run.observation.borrow().outage(&(pair[0]..pair[1])));
    outages
        .filter(|outage| outage.down_ms > 0 || outage.is_open)
        .map(|outage| {
            let from = time_of(world, run, outage.from_ms);
            Outage {
                span: Span { from, until: from + Duration::from_millis(outage.down_ms) },
                recovered: !outage.is_open,
            }
        })
        .collect()
}

/// Keeps the outages for the history. If the run skipped a probe's delay, the pod counts as ready
/// only after it.
pub(super) fn record_outages(world: &mut World, run: &Run) {
    world.engine.outages = outages_of_run(world, run);
    let Some(at) =
        run.observation.borrow().skipped_until_ms.map(|due_ms| time_of(world, run, due_ms))
    else {
        return;
    };
    if let Some(ready) =
        world.fault.events.iter_mut().rfind(|event| event.kind == EventKind::Ready && event.at < at)
    {
        (ready.at, ready.what) =
            (at, "a cluster would find Redis ready; the test did not wait for its probes".into());
    }
}

/// A time of the observation as time since the whole run began.
fn time_of(world: &World, run: &Run, at_ms: u64) -> Duration {
    run.began.duration_since(world.stage.evidence().clock().began()).unwrap_or_default()
        + Duration::from_millis(at_ms)
}

/// When the run began, since the epoch.
fn began(clock: &Clock) -> Duration {
    clock.began().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// An outage without an end is longer than any other.
fn longest(outages: &[Outage]) -> Option<&Outage> {
    outages.iter().max_by_key(|outage| (!outage.recovered, outage.span.time()))
}

/// The longest time from a lost write until the next outage.
fn longest_loss(outages: &[Outage], comparison: &Comparison, clock: &Clock) -> Option<Span> {
    let lost = comparison
        .missed_unix_ns
        .iter()
        .map(|at| Duration::from_nanos(*at).saturating_sub(began(clock)));
    // Outages are measured in whole milliseconds.
    let next = |at: Duration| {
        outages
            .iter()
            .map(|outage| outage.span.from)
            .find(|from| at < *from + Duration::from_millis(1))
    };
    lost.filter_map(|from| Some(Span { from, until: next(from)?.max(from) })).max_by_key(Span::time)
}

/// Whether every write that was acknowledged before the fault is lost.
fn is_total_loss(ledger: &Ledger, comparison: &Comparison, fault_unix_ns: u64) -> bool {
    let acknowledged = ledger
        .writes
        .iter()
        .filter(|write| write.is_acknowledged() && write.answered_unix_ns < fault_unix_ns)
        .count();
    let lost = comparison.missed_unix_ns.iter().filter(|at| **at < fault_unix_ns).count();
    comparison.is_lost() || (lost > 0 && lost == acknowledged)
}

impl Seen<'_> {
    fn history(&self) -> Option<History> {
        let broken = self.events.iter().find(|event| event.kind == EventKind::Fault)?.at;
        let servers = self.servers();
        let mut events = self.events.to_vec();
        events.extend(self.sentinel_events());
        events.extend(began_to_write(&servers, broken, self.observed.is_some()));
        events.sort_by_key(|event| event.at);
        events.truncate(MAX_LISTED);
        let (outage, loss) = (longest(self.outages).cloned(), self.loss(broken));
        let two_masters = self.observed.and_then(Observation::two_writable).map(|two| TwoMasters {
            span: self.span(two.from_unix_ns, two.until_unix_ns),
            servers: two.servers.map(ToOwned::to_owned),
        });
        let changes = servers.iter().flat_map(|server| &server.stood).map(|stood| stood.span.from);
        let ends = outage
            .iter()
            .map(|outage| outage.span.until)
            .chain(two_masters.iter().map(|two| two.span.until));
        let last =
            changes.chain(ends).chain(events.iter().map(|event| event.at)).max().unwrap_or(broken);
        let first = loss
            .iter()
            .map(|loss| loss.span.from)
            .chain(outage.iter().map(|outage| outage.span.from))
            .min()
            .unwrap_or(broken);
        let around = (last.saturating_sub(broken) / 8).max(AROUND);
        // What was lost may have been written long before: the picture is of the fault.
        let from = first.min(broken).max(broken.saturating_sub(around * 4)).saturating_sub(around);
        // Time without observations gets only a margin.
        let seen = self.seen();
        let from = from.max(seen.from.min(broken.saturating_sub(around / 4)));
        let until = (last + around).min(seen.until.max(last + around / 4));
        let bin = Duration::from_millis(
            u64::try_from((until - from).as_millis()).unwrap_or(u64::MAX) / u64::from(BINS) + 1,
        );
        let span = Span { from, until: from + bin * BINS };
        events.retain(|event| event.at >= span.from);
        let servers = servers
            .into_iter()
            .filter_map(|server| clipped(server, span))
            .take(MAX_LISTED)
            .collect();
        let writes = (!self.ledger.writes.is_empty()).then(|| self.writes(span, bin));
        Some(History {
            span,
            events,
            writes,
            servers,
            outage,
            loss,
            two_masters,
            limit: self.limit.cloned(),
            contents: Vec::new(),
        })
    }

    /// A time of an agent's clock as time since the run began.
    fn at(&self, unix_ns: u64) -> Duration {
        Duration::from_nanos(unix_ns).saturating_sub(began(&self.clock))
    }

    /// From the first that was seen until the last.
    fn seen(&self) -> Span {
        let writes =
            self.ledger.writes.iter().map(|write| (write.sent_unix_ns, write.answered_unix_ns));
        let polls = self
            .observed
            .into_iter()
            .flat_map(|observed| &observed.spans)
            .map(|seen| (seen.from_unix_ns, seen.until_unix_ns));
        let whole =
            writes.chain(polls).reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
        whole.map(|(first, last)| self.span(first, last)).unwrap_or_default()
    }

    fn span(&self, from_unix_ns: u64, until_unix_ns: u64) -> Span {
        Span { from: self.at(from_unix_ns), until: self.at(until_unix_ns) }
    }

    /// All that was lost, with the longest time from the first of it until an outage.
    fn loss(&self, broken: Duration) -> Option<Loss> {
        let all = self.compared?.loss.as_ref()?;
        let from = self.at(all.first_unix_ns);
        let span = longest_loss(self.outages, self.compared?, &self.clock)
            .unwrap_or(Span { from, until: broken.max(from) });
        let fault_unix_ns =
            u64::try_from((began(&self.clock) + broken).as_nanos()).unwrap_or(u64::MAX);
        Some(Loss {
            span,
            writes: all.writes,
            total: is_total_loss(self.ledger, self.compared?, fault_unix_ns),
        })
    }

    fn writes(&self, span: Span, bin: Duration) -> Writes {
        let mut writes = Writes { bin, compared: self.compared.is_some(), ..Writes::default() };
        let answered = |wanted: fn(&Write) -> bool| {
            self.ledger
                .writes
                .iter()
                .filter(move |write| wanted(write))
                .map(|write| write.answered_unix_ns)
        };
        let count = |times: &mut dyn Iterator<Item = u64>| self.count(times, span, bin);
        (writes.acknowledged_before, writes.acknowledged) =
            count(&mut answered(Write::is_acknowledged));
        (_, writes.unknown) = count(&mut answered(Write::is_unknown));
        (_, writes.refused) =
            count(&mut answered(|write| !write.is_acknowledged() && !write.is_unknown()));
        let missed =
            self.compared.map(|compared| compared.missed_unix_ns.as_slice()).unwrap_or_default();
        (writes.lost_before, writes.lost) = count(&mut missed.iter().copied());
        let mut workloads: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
        for write in &self.ledger.writes {
            let (first, last) =
                workloads.entry(write.seed).or_insert((write.sent_unix_ns, write.answered_unix_ns));
            *first = (*first).min(write.sent_unix_ns);
            *last = (*last).max(write.answered_unix_ns);
        }
        writes.went_on = workloads
            .into_values()
            .filter_map(|(first, last)| self.span(first, last).within(span))
            .take(MAX_LISTED)
            .collect();
        writes.went_on.sort_by_key(|span| span.from);
        writes
    }

    /// How many of the times are before the span, and how many are in each of its bins; none at all
    /// is an empty list.
    fn count(
        &self,
        times: &mut dyn Iterator<Item = u64>,
        span: Span,
        bin: Duration,
    ) -> (u32, Vec<u32>) {
        let (mut before, mut bins) = (0, vec![0; BINS as usize]);
        for at in times.map(|time| self.at(time)) {
            match at.checked_sub(span.from) {
                None => before += 1,
                Some(since) => {
                    let number =
                        usize::try_from(since.as_nanos() / bin.as_nanos()).unwrap_or(usize::MAX);
                    if let Some(count) = bins.get_mut(number) {
                        *count += 1;
                    }
                }
            }
        }
        if bins.iter().all(|count| *count == 0) {
            bins.clear();
        }
        (before, bins)
    }

    /// The states of each Redis, from polls or else from the writes of the clients.
    fn servers(&self) -> Vec<Server> {
        match self.observed {
            Some(observed) => self.observed_servers(observed),
            None => self.met_servers(),
        }
    }

    fn observed_servers(&self, observed: &Observation) -> Vec<Server> {
        let mut servers: BTreeMap<&str, Vec<Stood>> = BTreeMap::new();
        // A Sentinel that does not answer is as silent as a Redis that does not.
        for seen in observed.spans.iter().filter(|seen| !seen.sentinel) {
            let state = match &seen.standing {
                Standing::Writable => State::Writable,
                Standing::Master { .. } => State::Refusing,
                Standing::Replica { linked: true, .. } => State::Replica,
                Standing::Replica { linked: false, .. } => State::Unlinked,
                Standing::Silent => State::Silent,
                Standing::Sentinel { .. } => continue,
            };
            let span = self.span(seen.from_unix_ns, seen.until_unix_ns);
            servers.entry(&seen.server).or_default().push(Stood { span, state });
        }
        servers
            .into_iter()
            .map(|(name, stood)| Server { name: name.to_owned(), stood: joined(stood) })
            .collect()
    }

    /// From the run ids of those that acknowledged: each start of a Redis makes another process.
    fn met_servers(&self) -> Vec<Server> {
        let mut met: BTreeMap<&str, (u64, u64)> = BTreeMap::new();
        for write in self.ledger.writes.iter().filter(|write| write.is_acknowledged()) {
            if let Some(run_id) = &write.run_id {
                let (first, last) =
                    met.entry(run_id).or_insert((write.answered_unix_ns, write.answered_unix_ns));
                *first = (*first).min(write.answered_unix_ns);
                *last = (*last).max(write.answered_unix_ns);
            }
        }
        let mut spans: Vec<(u64, u64)> = met.into_values().collect();
        spans.sort_unstable();
        let server = |(number, (first, last)): (usize, (u64, u64))| Server {
            name: name_of_process(number),
            stood: vec![Stood { span: self.span(first, last), state: State::Writable }],
        };
        spans.into_iter().enumerate().map(server).collect()
    }

    /// The first `+sdown`, `+odown` and `+switch-master` for each master.
    fn sentinel_events(&self) -> Vec<Event> {
        let mut known = BTreeSet::new();
        let published = self.observed.into_iter().flat_map(|observed| &observed.published);
        published
            .filter_map(|published| {
                let words: Vec<&str> = published.message.split(' ').collect();
                let (kind, master) = match (published.channel.as_str(), words.as_slice()) {
                    ("+sdown", ["master", _, host, ..]) => (EventKind::SubjectivelyDown, host),
                    ("+odown", ["master", _, host, ..]) => (EventKind::ObjectivelyDown, host),
                    ("+switch-master", [_, _, _, host, _]) => (EventKind::SwitchMaster, host),
                    _ => return None,
                };
                let master = master
                    .split('.')
                    .next()
                    .filter(|name| name.parse::<u8>().is_err())
                    .unwrap_or(master);
                let sentinel = &published.sentinel;
                let what = match kind {
                    EventKind::SwitchMaster => format!("the {sentinel} names {master} as master"),
                    EventKind::ObjectivelyDown => agreement(&published.message, master),
                    _ => format!("the {sentinel} counts {master} as down"),
                };
                known.insert((kind, master.to_owned())).then(|| Event {
                    at: self.at(published.at_unix_ns),
                    kind,
                    what,
                })
            })
            .collect()
    }
}

/// Clients know a Redis only by its run id, so the name says in which order they met it.
fn name_of_process(index: usize) -> String {
    match index {
        0 => "the original Redis".to_owned(),
        1 => "the new Redis".to_owned(),
        _ => format!("Redis number {}", index + 1),
    }
}

/// A message of `+odown` ends in the votes and the quorum: `#quorum 3/2`.
fn agreement(message: &str, master: &str) -> String {
    match message.split_once("#quorum ").and_then(|(_, numbers)| numbers.split_once('/')) {
        Some((votes, quorum)) => {
            format!("the Sentinels agree that {master} is down: votes {votes}, quorum {quorum}")
        }
        None => format!("the Sentinels agree that {master} is down"),
    }
}

/// When each server began to accept writes after the fault. Its state at the first poll does not
/// count.
fn began_to_write(
    servers: &[Server],
    broken: Duration,
    observed: bool,
) -> impl Iterator<Item = Event> {
    servers.iter().filter_map(move |server| {
        let later = |stood: &&Stood| stood.state == State::Writable && stood.span.from > broken;
        let at = server.stood.iter().skip(usize::from(observed)).find(later)?.span.from;
        Some(Event { at, kind: EventKind::Writable, what: format!("{} takes writes", server.name) })
    })
}

/// In order, each until the next one begins; the shortest give way where there are too many.
fn joined(mut all: Vec<Stood>) -> Vec<Stood> {
    all.sort_by_key(|stood| stood.span.from);
    for next in 1..all.len() {
        // Silence is known only when a question has waited for its answer: it began when the last
        // one had come.
        if all[next].state == State::Silent {
            all[next].span.from = all[next - 1].span.until;
        } else {
            all[next - 1].span.until = all[next].span.from;
        }
    }
    let mut times: Vec<Duration> = all.iter().map(|stood| stood.span.time()).collect();
    times.sort_unstable_by(|one, other| other.cmp(one));
    let shortest = times.get(STOOD).copied();
    let mut joined: Vec<Stood> = Vec::new();
    for stood in all {
        match joined.last_mut() {
            Some(last)
                if last.state == stood.state
                    || shortest.is_some_and(|shortest| stood.span.time() <= shortest) =>
            {
                last.span.until = stood.span.until;
            }
            _ => joined.push(stood),
        }
    }
    joined
}

/// What of a server's times is within the span.
fn clipped(server: Server, span: Span) -> Option<Server> {
    let stood: Vec<Stood> = server
        .stood
        .into_iter()
        .filter_map(|stood| Some(Stood { span: stood.span.within(span)?, ..stood }))
        .collect();
    (!stood.is_empty()).then_some(Server { stood, ..server })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survival::traffic::{Content, Fate, Published, Span as Observed, WriteKind};

    const NOBODY: Ledger = Ledger { writes: Vec::new(), workloads: Vec::new() };

    fn unix_ns(clock: Clock, at_ms: u64) -> u64 {
        let began = clock.began().duration_since(SystemTime::UNIX_EPOCH).expect("after 1970");
        u64::try_from(began.as_nanos()).expect("before 2554") + at_ms * 1_000_000
    }

    fn ms(time: u64) -> Duration {
        Duration::from_millis(time)
    }

    fn killed(at_ms: u64) -> Event {
        Event { at: ms(at_ms), kind: EventKind::Fault, what: "redis-0 is killed".into() }
    }

    /// A write each `every` milliseconds; those from 2000 to 2500 are refused, by a Redis that is
    /// another one afterwards.
    fn ledger(clock: Clock, every: usize) -> Ledger {
        let write = |at: u64| {
            let is_away = (2000..2500).contains(&at);
            let run_id = if at < 2000 { "a" } else { "b" };
            Write {
                seed: 1,
                number: at,
                writer: 0,
                db: 0,
                key: format!("k:{at}"),
                kind: WriteKind::Set { content: Content::of(b"v") },
                fate: if is_away {
                    Fate::Refused { reason: "connection refused".into() }
                } else {
                    Fate::Acknowledged
                },
                sent_unix_ns: unix_ns(clock, at),
                answered_unix_ns: unix_ns(clock, at),
                run_id: (!is_away).then(|| run_id.into()),
            }
        };
        Ledger { writes: (0..4000).step_by(every).map(write).collect(), workloads: Vec::new() }
    }

    #[test]
    fn a_restart_is_told_with_what_clients_met_and_lost() {
        let (clock, events) = (Clock::start(), [killed(1990)]);
        let lost = Comparison {
            loss: Some(crate::survival::traffic::Loss {
                writes: 10,
                first_unix_ns: unix_ns(clock, 1900),
                last_unix_ns: unix_ns(clock, 1990),
            }),
            missed_unix_ns: (1900..2000).step_by(10).map(|at| unix_ns(clock, at)).collect(),
            ..Comparison::default()
        };
        let ledger = ledger(clock, 10);
        let outages = [Outage { span: Span { from: ms(2000), until: ms(2500) }, recovered: true }];
        let seen = Seen {
            clock,
            events: &events,
            limit: None,
            ledger: &ledger,
            outages: &outages,
            compared: Some(&lost),
            observed: None,
        };
        let history = seen.history().expect("something was broken");
        let outage = history.outage.expect("an outage");
        assert!(
            outage.recovered && outage.span == Span { from: ms(2000), until: ms(2500) },
            "{outage:?}"
        );
        assert_eq!(
            history.loss,
            Some(Loss { span: Span { from: ms(1900), until: ms(2000) }, writes: 10, total: false })
        );
        let writes = history.writes.expect("clients wrote");
        let sum = |bins: &[u32]| bins.iter().sum::<u32>();
        assert_eq!(
            (sum(&writes.refused), sum(&writes.lost), sum(&writes.unknown), writes.compared),
            (50, 10, 0, true)
        );
        assert!(
            writes.acknowledged_before > 0,
            "what was written long before is counted and not drawn: {writes:?}"
        );
        assert_eq!(
            history.servers.iter().map(|server| server.name.as_str()).collect::<Vec<_>>(),
            ["the original Redis", "the new Redis"]
        );
        let events: Vec<(EventKind, Duration)> =
            history.events.iter().map(|event| (event.kind, event.at)).collect();
        assert_eq!(events, [(EventKind::Fault, ms(1990)), (EventKind::Writable, ms(2500))]);
    }

    #[test]
    fn it_takes_no_more_room_for_thousands_of_writes() {
        let (clock, events) = (Clock::start(), [killed(1990)]);
        let size = |every| {
            let ledger = ledger(clock, every);
            let seen = Seen {
                clock,
                events: &events,
                limit: None,
                ledger: &ledger,
                outages: &[],
                compared: None,
                observed: None,
            };
            serde_json::to_vec(&seen.history()).expect("JSON").len()
        };
        assert!(
            size(1) < 2 * size(100),
            "{} bytes for a hundred times the writes of {}",
            size(1),
            size(100)
        );
    }

    #[test]
    fn where_nothing_was_broken_there_is_nothing_to_tell() {
        let seen = Seen {
            clock: Clock::start(),
            events: &[],
            limit: None,
            ledger: &NOBODY,
            outages: &[],
            compared: None,
            observed: None,
        };
        assert_eq!(seen.history(), None);
    }

    #[test]
    fn servers_and_sentinels_are_told_as_they_were_observed() {
        let (clock, events) = (Clock::start(), [killed(1000)]);
        let seen = [
            ("redis-0", Standing::Writable, 0, 1000),
            ("redis-0", Standing::Silent, 2050, 3000),
            ("redis-1", Standing::Replica { of: "redis-0:6379".into(), linked: true }, 0, 1000),
            ("redis-1", Standing::Replica { of: "redis-0:6379".into(), linked: false }, 1050, 2400),
            ("redis-1", Standing::Writable, 2450, 3000),
            ("Sentinel of redis-1", Standing::Sentinel { names: "redis-1.a:6379".into() }, 0, 3000),
            ("Sentinel of redis-0", Standing::Silent, 2050, 3000),
        ];
        let published = [
            ("redis-1", "+sdown", "sentinel 5f redis-0.a 26379 @ cache redis-0.a 6379", 2040),
            ("redis-1", "+sdown", "master cache redis-0.a 6379", 2050),
            ("redis-2", "+sdown", "master cache redis-0.a 6379", 2060),
            ("redis-1", "+odown", "master cache redis-0.a 6379 #quorum 2/2", 2200),
            ("redis-1", "+switch-master", "cache redis-0.a 6379 redis-1.a 6379", 2450),
        ];
        let published = published.map(|(pod, channel, message, at)| Published {
            sentinel: format!("Sentinel of {pod}"),
            channel: channel.into(),
            message: message.into(),
            at_unix_ns: unix_ns(clock, at),
        });
        let span = |(server, standing, from, until): (&str, Standing, u64, u64)| Observed {
            server: server.into(),
            sentinel: server.starts_with("Sentinel"),
            standing,
            from_unix_ns: unix_ns(clock, from),
            until_unix_ns: unix_ns(clock, until),
        };
        let observed = Observation {
            spans: seen.into_iter().map(span).collect(),
            published: published.into(),
        };
        let seen = Seen {
            clock,
            events: &events,
            limit: None,
            ledger: &NOBODY,
            outages: &[],
            compared: None,
            observed: Some(&observed),
        };
        let history = seen.history().expect("something was broken");
        let stood = |server: &Server| {
            server
                .stood
                .iter()
                .map(|stood| (stood.state, stood.span.from.as_millis()))
                .collect::<Vec<_>>()
        };
        assert_eq!(history.servers.len(), 2, "Sentinels are no Redis: {:?}", history.servers);
        assert_eq!(
            stood(&history.servers[0])[1],
            (State::Silent, 1000),
            "silent from its last answer on"
        );
        assert_eq!(
            stood(&history.servers[1])[1..],
            [(State::Unlinked, 1050), (State::Writable, 2450)]
        );
        let events: Vec<&str> = history.events.iter().map(|event| event.what.as_str()).collect();
        let expected = [
            "redis-0 is killed",
            "the Sentinel of redis-1 counts redis-0 as down",
            "the Sentinels agree that redis-0 is down: votes 2, quorum 2",
            "the Sentinel of redis-1 names redis-1 as master",
            "redis-1 takes writes",
        ];
        assert_eq!(events, expected);
    }

    #[test]
    fn a_loss_is_total_if_no_write_from_before_the_fault_is_left() {
        let clock = Clock::start();
        let ledger = ledger(clock, 10);
        let lost_from = |first: u64| Comparison {
            missed_unix_ns: (first..2000).step_by(10).map(|at| unix_ns(clock, at)).collect(),
            ..Comparison::default()
        };
        let totals = [0, 10, 2000]
            .map(|first| is_total_loss(&ledger, &lost_from(first), unix_ns(clock, 1995)));
        assert_eq!(totals, [true, false, false]);
    }

    #[test]
    fn a_server_that_changes_its_mind_all_the_time_takes_bounded_room() {
        let stood = |number: u64| Stood {
            span: Span {
                from: ms(number * 50),
                until: ms(number * 50 + if number.is_multiple_of(100) { 49 } else { 10 }),
            },
            state: if number.is_multiple_of(2) { State::Writable } else { State::Silent },
        };
        assert!(joined((0..5000).map(stood).collect()).len() <= STOOD + 1);
    }
}
