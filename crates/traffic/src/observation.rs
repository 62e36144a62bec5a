//! Polls servers from the client pod while faults happen, to learn how their roles change over
//! time.
//!
//! The result shows on one clock which server was master, which accepted writes, and which master
//! the Sentinels reported. The agent does the polling and sends its findings back as records.
//! [`Client::observe`] takes an [`Observable`] for each server and returns the running
//! [`Observing`]. [`Observing::stop`] collects the records into the finished [`Observation`].

use super::{
    Client, Endpoint, TrafficError,
    agent::wire::{Limits, ObserveTarget, Observed, Op, RecordBody, ServerState},
    link::Records,
};
use serde::Serialize;
use std::{fmt, time::Duration};

/// How often each server is asked for its role.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A server that is silent for less than this was only busy, not down.
const MAX_BUSY_SILENCE: Duration = Duration::from_secs(1);
/// The extra time that a busy machine may need to stop observing.
const STOP_GRACE: Duration = Duration::from_secs(15);

/// A period in which a server kept the same role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Span {
    /// The [`Observable::name`] of the server.
    pub server: String,
    /// Whether the server is a Sentinel.
    pub sentinel: bool,
    /// The role that the server reported, or `Silent` if it did not answer.
    #[serde(flatten)]
    pub standing: ServerState,
    /// When it first reported this role, in nanoseconds since the epoch by the agent's clock.
    pub from_unix_ns: u64,
    /// When it was last asked and still reported this role.
    pub until_unix_ns: u64,
}

impl Span {
    /// Whether the server was a master, either one that accepted writes (`Writable`) or one that
    /// refused them (`Master`).
    fn is_master(&self) -> bool {
        matches!(self.standing, ServerState::Writable | ServerState::Master { .. })
    }

    /// Whether the server was silent so briefly that it was only busy.
    fn is_brief_silence(&self) -> bool {
        let length = Duration::from_nanos(self.until_unix_ns.saturating_sub(self.from_unix_ns));
        self.standing == ServerState::Silent && length < MAX_BUSY_SILENCE
    }
}

/// The roles of all observed servers over time, and the events of the Sentinels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Observation {
    /// The spans of all servers, in the order in which they ended.
    pub spans: Vec<Span>,
    /// The Sentinel events, in the order in which they were received.
    pub published: Vec<Published>,
}

/// An event that a Sentinel published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Published {
    /// The [`Observable::name`] of the Sentinel.
    pub sentinel: String,
    /// The type of the event, such as `+sdown` or `+switch-master`.
    pub channel: String,
    /// The subject of the event, such as `master mymaster 10.0.0.1 6379`.
    pub message: String,
    /// When it was received, in nanoseconds since the epoch by the agent's clock.
    pub at_unix_ns: u64,
}

/// A period in which two servers accepted writes at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TwoWritable<'o> {
    /// The names of the servers.
    pub servers: [&'o str; 2],
    /// When the second server began to accept writes, in nanoseconds since the epoch.
    pub from_unix_ns: u64,
    /// When one of them stopped accepting writes.
    pub until_unix_ns: u64,
}

impl TwoWritable<'_> {
    /// Returns how long both servers accepted writes.
    #[must_use]
    pub fn time(&self) -> Duration {
        Duration::from_nanos(self.until_unix_ns - self.from_unix_ns)
    }
}

/// A period in which one server accepted writes.
struct WritablePeriod<'o> {
    server: &'o str,
    from_unix_ns: u64,
    until_unix_ns: u64,
}

impl<'o> WritablePeriod<'o> {
    /// Returns the time that both periods share, if they belong to different servers.
    fn overlap(&self, other: &Self) -> Option<TwoWritable<'o>> {
        let from_unix_ns = self.from_unix_ns.max(other.from_unix_ns);
        let until_unix_ns = self.until_unix_ns.min(other.until_unix_ns);
        if self.server == other.server || until_unix_ns <= from_unix_ns {
            return None;
        }
        Some(TwoWritable { servers: [self.server, other.server], from_unix_ns, until_unix_ns })
    }
}

/// A running observation of servers. If it is dropped, the polling goes on until the agent ends.
pub struct Observing {
    client: Client,
    /// The agent's answers to the request that started the polling.
    records: Records,
    /// The servers in the order of the request. The agent refers to a server by its index.
    servers: Vec<ObservedServer>,
}

#[derive(Clone, Default)]
struct ObservedServer {
    name: String,
    is_sentinel: bool,
}

impl fmt::Debug for Observing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Observing({} servers)", self.servers.len())
    }
}

/// A server to observe.
#[derive(Clone, Debug)]
pub struct Observable {
    /// The name of the server in the [`Observation`].
    pub name: String,
    /// The address and login of the server.
    pub endpoint: Endpoint,
    /// The host name, if the server has one that outlives its IP address.
    pub host: Option<String>,
    /// For a Sentinel, the name of the master to ask it about. `None` for a Redis.
    pub sentinel_of: Option<String>,
}

impl Client {
    /// Starts to poll the servers twenty times a second, until [`Observing::stop`] is called.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn observe(&self, servers: Vec<Observable>) -> Result<Observing, TrafficError> {
        let mut observed_servers = Vec::new();
        let mut poll_targets = Vec::new();
        for Observable { name, endpoint, host, sentinel_of } in servers {
            observed_servers.push(ObservedServer { name, is_sentinel: sentinel_of.is_some() });
            poll_targets.push(ObserveTarget {
                address: self.agent_address(&endpoint),
                name: host.map(|host| self.translate_host(&host)),
                sentinel_of,
            });
        }

        let every_ms = u64::try_from(POLL_INTERVAL.as_millis()).unwrap_or(u64::MAX);
        let operation = Op::Observe { servers: poll_targets, every_ms, limits: Limits::default() };
        let records = self.link.request("observing", operation).await?;
        Ok(Observing { client: self.clone(), records, servers: observed_servers })
    }
}

impl Observing {
    /// Stops polling, and returns everything that was observed.
    ///
    /// # Errors
    /// The agent is gone, and its latest observations are lost.
    pub async fn stop(mut self) -> Result<Observation, TrafficError> {
        self.client.stop_request(self.records.id).await?;

        let zero_unix_ns = self.client.link.clock_zero_unix_ns;
        let mut observation = Observation::default();
        let record_timeout = Limits::default().total_timeout() + STOP_GRACE;
        loop {
            match self.records.next_within(record_timeout).await? {
                RecordBody::Observed(Observed { server: index, standing, from_ns, until_ns }) => {
                    let server = self.server_at(index);
                    observation.spans.push(Span {
                        server: server.name,
                        sentinel: server.is_sentinel,
                        standing,
                        from_unix_ns: zero_unix_ns + from_ns,
                        until_unix_ns: zero_unix_ns + until_ns,
                    });
                }
                RecordBody::Published { server: index, channel, message, at_ns } => {
                    observation.published.push(Published {
                        sentinel: self.server_at(index).name,
                        channel,
                        message,
                        at_unix_ns: zero_unix_ns + at_ns,
                    });
                }
                RecordBody::Done => return Ok(observation),
                other => return Err(self.records.unexpected(&other)),
            }
        }
    }

    /// Returns the server with this index in the request. The agent only sends valid indexes.
    fn server_at(&self, index: usize) -> ObservedServer {
        self.servers.get(index).cloned().unwrap_or_default()
    }
}

impl Observation {
    /// Returns the longest period in which two servers accepted writes at the same time. This
    /// counts only the time between polls that found them writable, so the real period may be
    /// longer.
    #[must_use]
    pub fn two_writable(&self) -> Option<TwoWritable<'_>> {
        let periods = self.writable_periods();
        let mut overlaps = Vec::new();
        for (index, period) in periods.iter().enumerate() {
            let later_periods = &periods[index + 1..];
            overlaps.extend(later_periods.iter().filter_map(|other| period.overlap(other)));
        }
        overlaps.into_iter().max_by_key(TwoWritable::time)
    }

    /// Returns each period in which a server accepted writes.
    ///
    /// A short silence does not end a period. If a server is writable, misses one poll and is
    /// writable again, the two writable spans become one period.
    fn writable_periods(&self) -> Vec<WritablePeriod<'_>> {
        let mut spans: Vec<&Span> =
            self.spans.iter().filter(|span| !span.is_brief_silence()).collect();
        spans.sort_by_key(|span| (&span.server, span.from_unix_ns));

        let mut periods: Vec<WritablePeriod<'_>> = Vec::new();
        let mut previous_span_was_writable = false;
        for span in spans {
            if span.standing != ServerState::Writable {
                previous_span_was_writable = false;
                continue;
            }

            match periods.last_mut() {
                Some(period) if previous_span_was_writable && period.server == span.server => {
                    period.until_unix_ns = span.until_unix_ns;
                }
                _ => periods.push(WritablePeriod {
                    server: &span.server,
                    from_unix_ns: span.from_unix_ns,
                    until_unix_ns: span.until_unix_ns,
                }),
            }
            previous_span_was_writable = true;
        }
        periods
    }

    /// Returns the first span in which the server was master again after it had lost that role.
    #[must_use]
    pub fn again_master(&self, server: &str) -> Option<&Span> {
        let mut spans: Vec<&Span> =
            self.spans.iter().filter(|span| span.server == server).collect();
        spans.sort_by_key(|span| span.from_unix_ns);

        let since_promotion = spans.into_iter().skip_while(|span| !span.is_master());
        let mut since_demotion = since_promotion.skip_while(|span| span.is_master());
        since_demotion.find(|span| span.is_master())
    }

    /// Returns the servers that accepted writes, in the order in which they began to. A server
    /// appears again if it took over from another one, as in `["a", "b", "a"]`.
    #[must_use]
    pub fn masters(&self) -> Vec<&str> {
        let mut writable: Vec<&Span> =
            self.spans.iter().filter(|span| span.standing == ServerState::Writable).collect();
        writable.sort_by_key(|span| span.from_unix_ns);
        let mut names: Vec<&str> = writable.iter().map(|span| span.server.as_str()).collect();
        names.dedup();
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(spans: &[(&str, ServerState, u64, u64)]) -> Observation {
        let span = |(server, standing, from, until): &(&str, ServerState, u64, u64)| Span {
            server: (*server).into(),
            sentinel: false,
            standing: standing.clone(),
            from_unix_ns: from * 1_000_000,
            until_unix_ns: until * 1_000_000,
        };
        Observation { spans: spans.iter().map(span).collect(), published: Vec::new() }
    }

    #[test]
    fn masters_that_follow_each_other_are_never_two() {
        let refuses = ServerState::Master { refuses: "NOREPLICAS".into() };
        let seen = seen(&[
            ("a", ServerState::Writable, 0, 100),
            ("a", refuses, 110, 900),
            ("b", ServerState::Writable, 200, 900),
        ]);
        assert_eq!(seen.two_writable(), None);
        assert_eq!(seen.masters(), ["a", "b"]);
    }

    #[test]
    fn the_longest_time_with_two_writable_masters_is_reported() {
        let seen = seen(&[
            ("a", ServerState::Writable, 0, 500),
            ("b", ServerState::Writable, 450, 900),
            ("c", ServerState::Writable, 600, 700),
            ("c", ServerState::Silent, 710, 710),
            ("c", ServerState::Writable, 720, 800),
            ("c", ServerState::Replica { of: "b".into(), linked: true }, 810, 820),
            ("c", ServerState::Writable, 830, 900),
        ]);
        let two = seen.two_writable().expect("two at once");
        assert_eq!((two.time(), two.servers), (Duration::from_millis(200), ["b", "c"]));
    }
}
