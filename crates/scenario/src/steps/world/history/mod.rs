//! Builds the [`History`] of a scenario with faults: the timeline that reports draw. It judges
//! nothing.
//!
//! There are three time bases. The agents in the client pods record Unix time in nanoseconds
//! (`_unix_ns`). A [`SurvivalRun`], which drives one Redis, counts milliseconds from its own start
//! (`_ms`). The history counts from the start of the whole test run, as a `Duration`.
//!
//! A [`Stood`] is a period in which one server stayed in one state, and a server's `stood` lists
//! these periods. The `what` of an [`Event`] is its description. An *outage* is a period in which a
//! fault kept the clients from writing.

use crate::steps::World;
use redis_conformance_evidence::Clock;
use redis_conformance_observation::{
    log::{Fact, Item, Milestone},
    outage::{self, FaultOutage},
};
use redis_conformance_survival::run::{SurvivalRun, clients::ApplicationClient};
use redis_conformance_traffic::{Comparison, Ledger, Observation, Published, ServerState, Write};
use redis_conformance_verdicts::history::{
    Application, Contents, Event, EventKind, History, Limit, Loss, Outage, Server, Span, State,
    Stood, TwoMasters, Writes,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
    rc::Rc,
    time::{Duration, SystemTime},
};

/// The number of time bins in which writes are counted. In a chart, each is then a few pixels wide.
const BIN_COUNT: u32 = 120;
/// The maximum number of states per server. The shortest are merged.
const MAX_STATES: usize = 60;
/// The maximum number of servers and of events in a history.
const MAX_LISTED: usize = 24;
/// The minimum time that is shown before the first fault and after the last change.
const MIN_MARGIN: Duration = Duration::from_millis(500);

/// Everything that a scenario has recorded about its faults.
struct HistorySources<'s> {
    clock: Clock,
    /// The faults and their healing.
    events: &'s [Event],
    /// The time limit for the recovery.
    limit: Option<&'s Limit>,
    /// The writes of the clients.
    ledger: &'s Ledger,
    outages: &'s Outages,
    /// The result of reading the writes back.
    comparison: Option<&'s Comparison>,
    /// The roles of the servers over time.
    polled_roles: Option<&'s Observation>,
}

/// A time span in nanoseconds of Unix time.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct UnixSpan {
    from: u64,
    until: u64,
}

impl UnixSpan {
    /// Returns the span from the request of a write to its answer.
    fn for_write(write: &Write) -> Self {
        Self { from: write.sent_unix_ns, until: write.answered_unix_ns }
    }

    /// Returns the shortest span that covers both.
    fn union(self, other: Self) -> Self {
        Self { from: self.from.min(other.from), until: self.until.max(other.until) }
    }
}

/// Numbers of writes by time.
struct BinnedCounts {
    /// The number before the first bin.
    before: u32,
    /// The number in each bin. Empty if all are 0.
    bins: Vec<u32>,
}

/// The client of an application, and what its requests went through.
pub(in crate::steps) struct ApplicationSource {
    client: Rc<ApplicationClient>,
    outage: Option<Outage>,
    limit: Option<Duration>,
}

/// The outage of each fault that interrupted the clients.
#[derive(Default)]
pub(in crate::steps) struct Outages {
    /// The time of the history from which their milliseconds count.
    run_start: Duration,
    of_faults: Vec<FaultOutage>,
}

impl Outages {
    /// Measures the faults that began at these times. Call it after the clients have stopped.
    fn measure(world: &World, run: &SurvivalRun, faults_unix_ns: &[u64]) -> Self {
        Self::measure_by(world, run, faults_unix_ns, |window| run.observation().outage(window))
    }

    fn measure_by(
        world: &World,
        run: &SurvivalRun,
        faults_unix_ns: &[u64],
        outage_in: impl Fn(&Range<u64>) -> Option<FaultOutage>,
    ) -> Self {
        let faults_ms: Vec<u64> = faults_unix_ns.iter().map(|fault| run.at_ms(*fault)).collect();
        let of_faults = outage::fault_windows(&faults_ms)
            .filter_map(|window| outage_in(&window))
            .filter(|outage| outage.down_ms > 0 || outage.is_ongoing)
            .collect();
        let run_start = run.clock_origin.duration_since(world.evidence().clock().began());
        Self { run_start: run_start.unwrap_or_default(), of_faults }
    }

    fn longest(&self) -> Option<Outage> {
        let longest = outage::longest(self.of_faults.iter().copied())?;
        let from = self.run_start + Duration::from_millis(longest.from_ms);
        let until = from + Duration::from_millis(longest.down_ms);
        Some(Outage { span: Span { from, until }, recovered: !longest.is_ongoing })
    }

    fn longest_loss(&self, comparison: &Comparison, clock: &Clock) -> Option<Span> {
        let since_run_start = |at: &u64| from_unix_ns(clock, *at).saturating_sub(self.run_start);
        let lost_writes = comparison.missed_unix_ns.iter().map(since_run_start);
        let loss = outage::longest_loss(&self.of_faults, lost_writes)?;
        Some(Span { from: self.run_start + loss.start, until: self.run_start + loss.end })
    }
}

impl World {
    /// Returns the timeline of the scenario; `None` if it had no fault.
    #[must_use]
    pub fn history(&self) -> Option<History> {
        let clock = self.evidence().clock();
        let limit = self.fault_timeline.recovery_limit().map(|(since, limit)| {
            let span = Span { from: clock.at(since), until: clock.at(since) + limit.time };
            Limit { span, by: limit.by, place: limit.place }
        });
        let records = HistorySources {
            clock,
            events: &logged_events(self),
            limit: limit.as_ref(),
            ledger: &self.engine.ledger,
            outages: &self.outages,
            comparison: self.engine.last_comparison.as_ref(),
            polled_roles: self.engine.observed.as_ref(),
        };
        let history = records.history(&self.application_outages)?;
        Some(History { contents: contents(self.fault_timeline.items()), ..history })
    }

    /// Whether every write that was acknowledged before the first fault is lost.
    pub(in crate::steps) fn has_lost_all(&self, ledger: &Ledger, comparison: &Comparison) -> bool {
        self.faults_unix_ns().first().is_some_and(|fault| is_total_loss(ledger, comparison, *fault))
    }

    /// Returns the longest outage of the faults that began at these times.
    pub(in crate::steps) fn longest_outage(
        &self,
        run: &SurvivalRun,
        faults_unix_ns: &[u64],
    ) -> Option<Outage> {
        Outages::measure(self, run, faults_unix_ns).longest()
    }

    /// Adds a note with the longest outage (RTO) and the longest span of lost writes (RPO).
    pub(in crate::steps) fn note_outage(
        &mut self,
        run: &SurvivalRun,
        ledger: &Ledger,
        comparison: &Comparison,
    ) {
        let is_total = self.has_lost_all(ledger, comparison);
        if is_total {
            self.stage.note("total loss: all data from before the fault is gone".to_owned());
        }

        let outages = Outages::measure(self, run, &self.faults_unix_ns());
        let Some(outage) = outages.longest() else { return };
        let clock = self.stage.evidence().clock();
        let lost_span = outages.longest_loss(comparison, &clock).unwrap_or_default();

        // An outage that has not ended gives only a lower bound, as in `RTO over 5000 ms`.
        let over_prefix = if outage.recovered { "" } else { "over " };
        let rpo = if is_total {
            String::new()
        } else {
            format!("; RPO {} ms", lost_span.time().as_millis())
        };
        self.stage.note(format!("RTO {over_prefix}{} ms{rpo}", outage.span.time().as_millis()));
    }

    /// Returns the Unix time at which each fault began.
    pub(in crate::steps) fn faults_unix_ns(&self) -> Vec<u64> {
        let clock = self.stage.evidence().clock();
        let faults = logged_events(self).into_iter().filter(|event| event.kind == EventKind::Fault);
        faults.map(|fault| to_unix_ns(&clock, fault.at)).collect()
    }
}

/// Returns the faults, healings and recoveries of the log.
fn logged_events(world: &World) -> Vec<Event> {
    let to_event = |(at, milestone, what)| {
        let kind = match milestone {
            Milestone::Fault => EventKind::Fault,
            Milestone::Healed => EventKind::Healed,
            Milestone::Ready => EventKind::Ready,
        };
        Event { at: world.evidence().clock().at(at), kind, what }
    };
    world.fault_timeline.timeline().into_iter().map(to_event).collect()
}

/// Returns the items that each application had before the faults, and at its last check.
fn contents(checks: Vec<Item>) -> Vec<Contents> {
    let mut holders: Vec<Contents> = Vec::new();
    for Item { holder, kind, name, is_kept } in checks {
        let contents = match holders.iter().position(|contents| contents.holder == holder) {
            Some(index) => &mut holders[index],
            None => holders.push_mut(Contents { holder, item: kind, ..Contents::default() }),
        };
        contents.after.remove(&name);
        contents.after.extend(is_kept.then(|| name.clone()));
        contents.before.insert(name);
    }
    holders
}

/// Keeps the outages for the history, and logs until when the run has skipped the delay of a probe.
pub(super) fn record_outages(world: &mut World, run: &SurvivalRun) {
    let faults = world.faults_unix_ns();
    world.outages = Outages::measure(world, run, &faults);
    let observation = run.observation();
    for (client, record) in run.clients.applications().into_iter().zip(&observation.applications) {
        let outage = Outages::measure_by(world, run, &faults, |window| record.outage(window));
        let limit = world.engine.application_outage_limit;
        let source = ApplicationSource { client, outage: outage.longest(), limit };
        world.application_outages.push(source);
    }

    if let Some(due_ms) = run.observation().skipped_until_ms {
        world.fault_timeline.add_at(world.fault_timeline.instant(due_ms), Fact::ProbesDue);
    }
}

/// Converts a Unix time to a time of the history.
fn from_unix_ns(clock: &Clock, unix_ns: u64) -> Duration {
    Duration::from_nanos(unix_ns).saturating_sub(start_since_epoch(clock))
}

/// Converts a time of the history to a Unix time.
fn to_unix_ns(clock: &Clock, at: Duration) -> u64 {
    u64::try_from((start_since_epoch(clock) + at).as_nanos()).unwrap_or(u64::MAX)
}

fn start_since_epoch(clock: &Clock) -> Duration {
    clock.began().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// Whether every write that was acknowledged before the fault is lost.
fn is_total_loss(ledger: &Ledger, comparison: &Comparison, fault_unix_ns: u64) -> bool {
    let lost = comparison.missed_before(fault_unix_ns);
    comparison.is_lost() || (lost > 0 && lost == ledger.acknowledged_before(fault_unix_ns))
}

impl HistorySources<'_> {
    /// Builds the history; `None` if there was no fault.
    fn history(&self, applications: &[ApplicationSource]) -> Option<History> {
        let first_fault = self.events.iter().find(|event| event.kind == EventKind::Fault)?.at;

        let servers = self.servers();
        let mut events = self.all_events(&servers, first_fault);
        let outage = self.outages.longest();
        let loss = self.loss(first_fault);
        let two_masters =
            self.polled_roles.and_then(Observation::two_writable).map(|writable_pair| TwoMasters {
                span: self
                    .span_from_unix_ns(writable_pair.from_unix_ns, writable_pair.until_unix_ns),
                servers: writable_pair.servers.map(ToOwned::to_owned),
            });

        // Choose the time to show, and divide it into bins of whole milliseconds.
        let effect_starts = [
            loss.as_ref().map(|loss| loss.span.from),
            outage.as_ref().map(|outage| outage.span.from),
        ];
        let first_effect = effect_starts.into_iter().flatten().min();
        let last_change = last_change(&servers, &events, outage.as_ref(), two_masters.as_ref());
        let of_applications = applications.iter().filter_map(|source| source.outage.as_ref());
        let last_change = last_change.max(of_applications.map(|outage| outage.span.until).max());
        let eventful = Span {
            from: first_effect.unwrap_or(first_fault),
            until: last_change.unwrap_or(first_fault),
        };
        let shown = self.with_margins(eventful, first_fault);
        let shown_ms = u64::try_from(shown.time().as_millis()).unwrap_or(u64::MAX);
        let bin_width = Duration::from_millis(shown_ms / u64::from(BIN_COUNT) + 1);
        let span = Span { from: shown.from, until: shown.from + bin_width * BIN_COUNT };

        // Leave out everything outside that time.
        events.retain(|event| event.at >= span.from);
        let servers = servers
            .into_iter()
            .filter_map(|server| clip_server(server, span))
            .take(MAX_LISTED)
            .collect();
        let writes = (!self.ledger.writes.is_empty()).then(|| self.writes(span, bin_width));

        Some(History {
            span,
            events,
            writes,
            servers,
            outage,
            loss,
            two_masters,
            limit: self.limit.cloned(),
            // `World::history` fills these in.
            contents: Vec::new(),
            applications: applications
                .iter()
                .map(|source| self.application(source, span, bin_width))
                .collect(),
        })
    }

    fn application(
        &self,
        source: &ApplicationSource,
        span: Span,
        bin_width: Duration,
    ) -> Application {
        let ledger = source.client.ledger();
        let read_back = source.client.last_read_back();
        let comparison = read_back.as_ref().map(|result| &result.comparison);
        Application {
            name: source.client.plan.service.clone(),
            writes: HistorySources { ledger: &ledger, comparison, ..*self }.writes(span, bin_width),
            outage: source.outage.clone(),
            limit: source.limit,
        }
    }

    /// Returns the faults and the reactions of Sentinels and servers, sorted by time.
    fn all_events(&self, servers: &[Server], first_fault: Duration) -> Vec<Event> {
        let mut events = self.events.to_vec();
        events.extend(self.sentinel_events());
        events
            .extend(servers.iter().filter_map(|server| self.became_writable(server, first_fault)));

        events.sort_by_key(|event| event.at);
        events.truncate(MAX_LISTED);
        events
    }

    /// Returns the time to show: the span in which something happened, with a margin on each side.
    fn with_margins(&self, eventful: Span, first_fault: Duration) -> Span {
        let margin = (eventful.until.saturating_sub(first_fault) / 8).max(MIN_MARGIN);

        // The span may begin with a lost write that is minutes older than the fault. The chart is
        // about the fault, so it follows that write back by at most four margins.
        let earliest = first_fault.saturating_sub(margin * 4);
        let from = eventful.from.clamp(earliest, first_fault).saturating_sub(margin);
        let until = eventful.until + margin;

        // Before the first write or poll, and after the last one, there is nothing to draw. The
        // margin is cut there, but keeps a quarter of its width.
        let narrow_margin = margin / 4;
        let recorded = self.recorded_span();
        let lower_limit = recorded.from.min(first_fault.saturating_sub(narrow_margin));
        let upper_limit = recorded.until.max(eventful.until + narrow_margin);

        Span { from: from.max(lower_limit), until: until.min(upper_limit) }
    }

    /// Returns the span from the first write or poll to the last.
    fn recorded_span(&self) -> Span {
        let mut spans: Vec<UnixSpan> = self.ledger.writes.iter().map(UnixSpan::for_write).collect();
        if let Some(observed) = self.polled_roles {
            for polled in &observed.spans {
                spans.push(UnixSpan { from: polled.from_unix_ns, until: polled.until_unix_ns });
            }
        }

        let covering_span = spans.into_iter().reduce(UnixSpan::union);
        covering_span.map_or_default(|span| self.span_from_unix_ns(span.from, span.until))
    }

    /// Converts two Unix times to a span of the history.
    fn span_from_unix_ns(&self, from_ns: u64, until_ns: u64) -> Span {
        Span {
            from: from_unix_ns(&self.clock, from_ns),
            until: from_unix_ns(&self.clock, until_ns),
        }
    }

    /// Returns the number of lost writes, with the longest span from one of them to an outage.
    /// `None` if nothing was lost or the writes were not read back.
    fn loss(&self, first_fault: Duration) -> Option<Loss> {
        let comparison = self.comparison?;
        let loss = comparison.loss.as_ref()?;

        let first_lost = from_unix_ns(&self.clock, loss.first_unix_ns);
        let until_fault = Span { from: first_lost, until: first_fault.max(first_lost) };
        let span = self.outages.longest_loss(comparison, &self.clock).unwrap_or(until_fault);

        let is_total = is_total_loss(self.ledger, comparison, to_unix_ns(&self.clock, first_fault));
        Some(Loss { span, writes: loss.writes, total: is_total })
    }

    /// Counts the acknowledged, refused, unanswered and lost writes in each bin of the span.
    fn writes(&self, span: Span, bin_width: Duration) -> Writes {
        let mut acknowledged = Vec::new();
        let mut unknown = Vec::new();
        let mut refused = Vec::new();
        for write in &self.ledger.writes {
            if write.is_acknowledged() {
                acknowledged.push(write.answered_unix_ns);
            } else if write.is_unknown() {
                unknown.push(write.answered_unix_ns);
            } else {
                refused.push(write.answered_unix_ns);
            }
        }
        let lost = self.comparison.map_or_default(|compared| compared.missed_unix_ns.as_slice());

        let acknowledged = self.count_by_bin(&acknowledged, span, bin_width);
        let lost = self.count_by_bin(lost, span, bin_width);
        Writes {
            bin: bin_width,
            acknowledged: acknowledged.bins,
            refused: self.count_by_bin(&refused, span, bin_width).bins,
            unknown: self.count_by_bin(&unknown, span, bin_width).bins,
            lost: lost.bins,
            acknowledged_before: acknowledged.before,
            lost_before: lost.before,
            went_on: self.writing_periods(span),
            compared: self.comparison.is_some(),
        }
    }

    /// Returns the part of `shown` in which each client workload wrote, sorted by start.
    fn writing_periods(&self, shown: Span) -> Vec<Span> {
        // The writes of one workload share a seed.
        let mut by_seed: BTreeMap<u64, UnixSpan> = BTreeMap::new();
        for write in &self.ledger.writes {
            let span = UnixSpan::for_write(write);
            let period = by_seed.entry(write.seed).or_insert(span);
            *period = period.union(span);
        }

        let mut periods: Vec<Span> = by_seed
            .into_values()
            .filter_map(|period| self.span_from_unix_ns(period.from, period.until).within(shown))
            .take(MAX_LISTED)
            .collect();
        periods.sort_by_key(|period| period.from);
        periods
    }

    /// Counts the times before the span, and those in each of its bins.
    fn count_by_bin(&self, times_unix_ns: &[u64], span: Span, bin_width: Duration) -> BinnedCounts {
        let mut counts = BinnedCounts { before: 0, bins: vec![0; BIN_COUNT as usize] };
        for &unix_ns in times_unix_ns {
            let Some(offset) = from_unix_ns(&self.clock, unix_ns).checked_sub(span.from) else {
                counts.before += 1;
                continue;
            };
            let index =
                usize::try_from(offset.as_nanos() / bin_width.as_nanos()).unwrap_or(usize::MAX);
            if let Some(count) = counts.bins.get_mut(index) {
                *count += 1;
            }
        }

        if counts.bins.iter().all(|count| *count == 0) {
            counts.bins.clear();
        }
        counts
    }

    /// Returns the states of each Redis over time, from polls or else from the clients' writes.
    fn servers(&self) -> Vec<Server> {
        match self.polled_roles {
            Some(observed) => self.servers_from_polls(observed),
            None => self.servers_from_writes(),
        }
    }

    fn servers_from_polls(&self, observed: &Observation) -> Vec<Server> {
        let mut states_by_server: BTreeMap<&str, Vec<Stood>> = BTreeMap::new();
        // Sentinels are left out by their flag. Their state would not be enough, because one that
        // does not answer is `Silent`, just like such a Redis.
        for polled in observed.spans.iter().filter(|polled| !polled.sentinel) {
            let state = match &polled.standing {
                ServerState::Writable => State::Writable,
                ServerState::Master { .. } => State::Refusing,
                ServerState::Replica { linked: true, .. } => State::Replica,
                ServerState::Replica { linked: false, .. } => State::Unlinked,
                ServerState::Silent => State::Silent,
                ServerState::Sentinel { .. } => continue,
            };
            let span = self.span_from_unix_ns(polled.from_unix_ns, polled.until_unix_ns);
            states_by_server.entry(&polled.server).or_default().push(Stood { span, state });
        }

        states_by_server
            .into_iter()
            .map(|(name, states)| Server { name: name.to_owned(), stood: merge_states(states) })
            .collect()
    }

    /// Returns a server for each run id that acknowledged a write. Redis gets a new run id at each
    /// start.
    fn servers_from_writes(&self) -> Vec<Server> {
        let mut by_run_id: BTreeMap<&str, UnixSpan> = BTreeMap::new();
        for write in self.ledger.writes.iter().filter(|write| write.is_acknowledged()) {
            let Some(run_id) = &write.run_id else { continue };
            let answered = UnixSpan { from: write.answered_unix_ns, until: write.answered_unix_ns };
            let lifetime = by_run_id.entry(run_id).or_insert(answered);
            *lifetime = lifetime.union(answered);
        }
        let mut lifetimes: Vec<UnixSpan> = by_run_id.into_values().collect();
        lifetimes.sort_unstable();

        let mut servers = Vec::new();
        for (index, lifetime) in lifetimes.into_iter().enumerate() {
            let span = self.span_from_unix_ns(lifetime.from, lifetime.until);
            let periods = vec![Stood { span, state: State::Writable }];
            servers.push(Server { name: name_of_process(index), stood: periods });
        }
        servers
    }

    /// Returns the first `+sdown`, `+odown` and `+switch-master` for each master.
    fn sentinel_events(&self) -> Vec<Event> {
        let Some(observed) = self.polled_roles else { return Vec::new() };

        let mut already_listed = BTreeSet::new();
        let mut events = Vec::new();
        for published in &observed.published {
            let Some((kind, master)) = parse_sentinel_message(published) else { continue };
            if !already_listed.insert((kind, master)) {
                continue;
            }

            let sentinel = &published.sentinel;
            let description = match kind {
                EventKind::SwitchMaster => format!("the {sentinel} names {master} as master"),
                EventKind::ObjectivelyDown => describe_agreement(&published.message, master),
                _ => format!("the {sentinel} counts {master} as down"),
            };
            events.push(Event {
                at: from_unix_ns(&self.clock, published.at_unix_ns),
                kind,
                what: description,
            });
        }
        events
    }

    /// Returns the event at which the server began to accept writes after the fault, if it did.
    fn became_writable(&self, server: &Server, first_fault: Duration) -> Option<Event> {
        // With polls, a server's first state is how the first poll found it, and not a change.
        // Without polls, each server is a process, and its only state begins with its first write.
        let initial_state_count = usize::from(self.polled_roles.is_some());
        let mut changes = server.stood.iter().skip(initial_state_count);
        let writable = changes
            .find(|period| period.state == State::Writable && period.span.from > first_fault)?;

        let description = format!("{} takes writes", server.name);
        Some(Event { at: writable.span.from, kind: EventKind::Writable, what: description })
    }
}

/// Returns the last time at which anything changed.
fn last_change(
    servers: &[Server],
    events: &[Event],
    outage: Option<&Outage>,
    two_masters: Option<&TwoMasters>,
) -> Option<Duration> {
    let states = servers.iter().flat_map(|server| &server.stood);
    let mut times: Vec<Duration> = states.map(|period| period.span.from).collect();
    times.extend(events.iter().map(|event| event.at));
    times.extend(outage.map(|outage| outage.span.until));
    times.extend(two_masters.map(|two_masters| two_masters.span.until));
    times.into_iter().max()
}

/// Names a Redis by the order in which the clients met it, because they know only its run id.
fn name_of_process(index: usize) -> String {
    match index {
        0 => "the original Redis".to_owned(),
        1 => "the new Redis".to_owned(),
        _ => format!("Redis number {}", index + 1),
    }
}

/// Returns the kind of a Sentinel's message and the master that it is about; `None` for a message
/// that the history does not show.
fn parse_sentinel_message(published: &Published) -> Option<(EventKind, &str)> {
    let words: Vec<&str> = published.message.split(' ').collect();
    let (kind, host) = match (published.channel.as_str(), words.as_slice()) {
        ("+sdown", ["master", _name, host, ..]) => (EventKind::SubjectivelyDown, *host),
        ("+odown", ["master", _name, host, ..]) => (EventKind::ObjectivelyDown, *host),
        ("+switch-master", [_name, _old_host, _old_port, host, _port]) => {
            (EventKind::SwitchMaster, *host)
        }
        _ => return None,
    };

    // A DNS name is cut to its first label, and an IP address stays whole.
    let first_label = host.split('.').next().unwrap_or(host);
    let is_ip_address = first_label.parse::<u8>().is_ok();
    Some((kind, if is_ip_address { host } else { first_label }))
}

/// Describes an `+odown` message, which ends in the votes and the quorum: `#quorum 3/2`.
fn describe_agreement(message: &str, master: &str) -> String {
    match message.split_once("#quorum ").and_then(|(_, numbers)| numbers.split_once('/')) {
        Some((votes, quorum)) => {
            format!("the Sentinels agree that {master} is down: votes {votes}, quorum {quorum}")
        }
        None => format!("the Sentinels agree that {master} is down"),
    }
}

/// Sorts the states of a server, closes the gaps between them, and merges equal neighbours. If
/// there are more than [`MAX_STATES`], the shortest become part of the state before them.
fn merge_states(mut states: Vec<Stood>) -> Vec<Stood> {
    states.sort_by_key(|period| period.span.from);
    for index in 1..states.len() {
        if states[index].state == State::Silent {
            // Silence is noticed only when a poll times out. It began after the last answer.
            states[index].span.from = states[index - 1].span.until;
        } else {
            states[index - 1].span.until = states[index].span.from;
        }
    }

    // Only the `MAX_STATES` longest periods may stay. The cutoff is the length of the next one, and
    // there is none if all fit.
    let mut longest_first: Vec<Duration> = states.iter().map(|period| period.span.time()).collect();
    longest_first.sort_unstable_by(|left, right| right.cmp(left));
    let cutoff = longest_first.get(MAX_STATES).copied();

    let mut merged: Vec<Stood> = Vec::new();
    for period in states {
        let is_too_short = cutoff.is_some_and(|cutoff| period.span.time() <= cutoff);
        match merged.last_mut() {
            Some(last) if last.state == period.state || is_too_short => {
                last.span.until = period.span.until;
            }
            _ => merged.push(period),
        }
    }
    merged
}

/// Cuts the states of a server to the span; `None` if no state is left.
fn clip_server(server: Server, span: Span) -> Option<Server> {
    let periods: Vec<Stood> = server
        .stood
        .into_iter()
        .filter_map(|period| Some(Stood { span: period.span.within(span)?, ..period }))
        .collect();
    if periods.is_empty() { None } else { Some(Server { stood: periods, ..server }) }
}

#[cfg(test)]
mod tests;
