//! Tests of the history, on records that are made up.

use super::*;
use redis_conformance_traffic::{Content, Fate, Published, Span as Observed, WriteKind};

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
        loss: Some(redis_conformance_traffic::Loss {
            writes: 10,
            first_unix_ns: unix_ns(clock, 1900),
            last_unix_ns: unix_ns(clock, 1990),
        }),
        missed_unix_ns: (1900..2000).step_by(10).map(|at| unix_ns(clock, at)).collect(),
        ..Comparison::default()
    };
    let ledger = ledger(clock, 10);
    let of_faults = vec![FaultOutage { from_ms: 1000, down_ms: 500, is_ongoing: false }];
    let outages = Outages { run_start: ms(1000), of_faults };
    let seen = HistorySources {
        clock,
        events: &events,
        limit: None,
        ledger: &ledger,
        outages: &outages,
        comparison: Some(&lost),
        polled_roles: None,
    };
    let history = seen.history(&[]).expect("something was broken");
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
        let seen = HistorySources {
            clock,
            events: &events,
            limit: None,
            ledger: &ledger,
            outages: &Outages::default(),
            comparison: None,
            polled_roles: None,
        };
        serde_json::to_vec(&seen.history(&[])).expect("JSON").len()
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
    let seen = HistorySources {
        clock: Clock::start(),
        events: &[],
        limit: None,
        ledger: &NOBODY,
        outages: &Outages::default(),
        comparison: None,
        polled_roles: None,
    };
    assert_eq!(seen.history(&[]), None);
}

#[test]
fn servers_and_sentinels_are_told_as_they_were_observed() {
    let (clock, events) = (Clock::start(), [killed(1000)]);
    let seen = [
        ("redis-0", ServerState::Writable, 0, 1000),
        ("redis-0", ServerState::Silent, 2050, 3000),
        ("redis-1", ServerState::Replica { of: "redis-0:6379".into(), linked: true }, 0, 1000),
        ("redis-1", ServerState::Replica { of: "redis-0:6379".into(), linked: false }, 1050, 2400),
        ("redis-1", ServerState::Writable, 2450, 3000),
        ("Sentinel of redis-1", ServerState::Sentinel { names: "redis-1.a:6379".into() }, 0, 3000),
        ("Sentinel of redis-0", ServerState::Silent, 2050, 3000),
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
    let span = |(server, standing, from, until): (&str, ServerState, u64, u64)| Observed {
        server: server.into(),
        sentinel: server.starts_with("Sentinel"),
        standing,
        from_unix_ns: unix_ns(clock, from),
        until_unix_ns: unix_ns(clock, until),
    };
    let observed =
        Observation { spans: seen.into_iter().map(span).collect(), published: published.into() };
    let seen = HistorySources {
        clock,
        events: &events,
        limit: None,
        ledger: &NOBODY,
        outages: &Outages::default(),
        comparison: None,
        polled_roles: Some(&observed),
    };
    let history = seen.history(&[]).expect("something was broken");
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
    assert_eq!(stood(&history.servers[1])[1..], [(State::Unlinked, 1050), (State::Writable, 2450)]);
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
    let totals =
        [0, 10, 2000].map(|first| is_total_loss(&ledger, &lost_from(first), unix_ns(clock, 1995)));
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
    assert!(merge_states((0..5000).map(stood).collect()).len() <= MAX_STATES + 1);
}
