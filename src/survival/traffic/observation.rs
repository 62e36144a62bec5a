//! Servers that are looked at while something happens to them: who was master, who took writes, and
//! whom Sentinels named, on one clock.

use super::{
    Client, Endpoint, TrafficError,
    agent::wire::{Limits, Observed, Op, Server, Standing, What},
    link::Records,
};
use serde::Serialize;
use std::{fmt, time::Duration};

/// How often each server is asked.
const EVERY: Duration = Duration::from_millis(50);
/// A server that is silent for no longer than this was busy, and not gone.
const HICCUP: Duration = Duration::from_secs(1);
/// What a busy machine may add when it ends.
const GRACE: Duration = Duration::from_secs(15);

/// A time in which a server stood alike.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Span {
    /// Which server, as it was called.
    pub server: String,
    /// It is a Sentinel.
    pub sentinel: bool,
    /// How it stood.
    #[serde(flatten)]
    pub standing: Standing,
    /// When it first said so; nanoseconds since the epoch, by the agent's clock.
    pub from_unix_ns: u64,
    /// When it was last asked and still said so.
    pub until_unix_ns: u64,
}

/// What was seen of all servers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Observation {
    /// In the order in which they ended.
    pub spans: Vec<Span>,
    /// In the order in which they were heard.
    pub published: Vec<Published>,
}

/// What a Sentinel published.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Published {
    /// Which Sentinel, as it was called.
    pub sentinel: String,
    /// What happened: `+sdown`, `+switch-master`.
    pub channel: String,
    /// To whom: `master mymaster 10.0.0.1 6379`.
    pub message: String,
    /// When it was heard; nanoseconds since the epoch, by the agent's clock.
    pub at_unix_ns: u64,
}

/// Two servers that took writes at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TwoWritable<'o> {
    /// Their names.
    pub servers: [&'o str; 2],
    /// When the second one began to; nanoseconds since the epoch.
    pub from_unix_ns: u64,
    /// When the first one ended.
    pub until_unix_ns: u64,
}

impl TwoWritable<'_> {
    /// How long they did.
    #[must_use]
    pub fn time(&self) -> Duration {
        Duration::from_nanos(self.until_unix_ns - self.from_unix_ns)
    }
}

/// Servers that are being looked at. Dropped, it ends with the agent.
pub struct Observing {
    client: Client,
    records: Records,
    /// The name of each server, and whether it is a Sentinel.
    servers: Vec<(String, bool)>,
}

impl fmt::Debug for Observing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Observing({} servers)", self.servers.len())
    }
}

/// A server to be looked at.
#[derive(Clone, Debug)]
pub struct Observable {
    /// As it is called in what was seen.
    pub name: String,
    /// Where it is.
    pub endpoint: Endpoint,
    /// The host's name, if it has one that outlives its address.
    pub host: Option<String>,
    /// It is a Sentinel, and is asked for the master of this name.
    pub sentinel_of: Option<String>,
}

impl Client {
    /// Looks at the servers twenty times a second until it is asked to stop.
    ///
    /// # Errors
    /// The agent is gone.
    pub async fn observe(&self, servers: Vec<Observable>) -> Result<Observing, TrafficError> {
        let (known, servers) = servers
            .into_iter()
            .map(|server| {
                let (address, name) =
                    (self.seen(&server.endpoint), server.host.map(|host| self.host(&host)));
                (
                    (server.name, server.sentinel_of.is_some()),
                    Server { address, name, sentinel_of: server.sentinel_of },
                )
            })
            .unzip();
        let every_ms = u64::try_from(EVERY.as_millis()).unwrap_or(u64::MAX);
        let records = self
            .link
            .ask("observing", Op::Observe { servers, every_ms, limits: Limits::default() })
            .await?;
        Ok(Observing { client: self.clone(), records, servers: known })
    }
}

impl Observing {
    /// Ends it and gives everything that was seen.
    ///
    /// # Errors
    /// The agent is gone, and with it what it saw last.
    pub async fn stop(mut self) -> Result<Observation, TrafficError> {
        self.client.stop(self.records.id).await?;
        let zero = self.client.link.zero_unix_ns;
        let mut seen = Observation::default();
        loop {
            match self.records.within(Limits::default().exchange() + GRACE).await? {
                What::Observed(Observed { server, standing, from_ns, until_ns }) => {
                    let (server, sentinel) = self.servers.get(server).cloned().unwrap_or_default();
                    let (from_unix_ns, until_unix_ns) = (zero + from_ns, zero + until_ns);
                    seen.spans.push(Span {
                        server,
                        sentinel,
                        standing,
                        from_unix_ns,
                        until_unix_ns,
                    });
                }
                What::Published { server, channel, message, at_ns } => {
                    let (sentinel, _) = self.servers.get(server).cloned().unwrap_or_default();
                    seen.published.push(Published {
                        sentinel,
                        channel,
                        message,
                        at_unix_ns: zero + at_ns,
                    });
                }
                What::Done => return Ok(seen),
                other => return Err(self.records.unexpected(&other)),
            }
        }
    }
}

impl Observation {
    /// The longest time in which two servers took writes at once; both said so before and after it.
    #[must_use]
    pub fn two_writable(&self) -> Option<TwoWritable<'_>> {
        let writable = self.writable();
        let pairs = writable
            .iter()
            .enumerate()
            .flat_map(|(at, one)| writable[at + 1..].iter().map(move |other| (one, other)));
        pairs
            .filter(|(one, other)| one.0 != other.0)
            .filter_map(|(one, other)| {
                let (from, until) = (one.1.max(other.1), one.2.min(other.2));
                (until > from).then_some(TwoWritable {
                    servers: [one.0, other.0],
                    from_unix_ns: from,
                    until_unix_ns: until,
                })
            })
            .max_by_key(TwoWritable::time)
    }

    /// Each time in which a server took writes: its name, from when and until when. A look that got
    /// no answer does not end it, and a server that was gone for a while does.
    fn writable(&self) -> Vec<(&str, u64, u64)> {
        let is_hiccup = |span: &Span| {
            span.standing == Standing::Silent
                && Duration::from_nanos(span.until_unix_ns.saturating_sub(span.from_unix_ns))
                    < HICCUP
        };
        let mut spans: Vec<&Span> = self.spans.iter().filter(|span| !is_hiccup(span)).collect();
        spans.sort_by_key(|span| (&span.server, span.from_unix_ns));
        let mut times: Vec<(&str, u64, u64)> = Vec::new();
        let mut before: Option<&Span> = None;
        for span in spans {
            if span.standing == Standing::Writable {
                match times.last_mut() {
                    Some(time)
                        if before.is_some_and(|before| {
                            before.standing == Standing::Writable && before.server == span.server
                        }) =>
                    {
                        time.2 = span.until_unix_ns;
                    }
                    _ => times.push((&span.server, span.from_unix_ns, span.until_unix_ns)),
                }
            }
            before = Some(span);
        }
        times
    }

    /// When the server called itself master after it had done something else.
    #[must_use]
    pub fn again_master(&self, server: &str) -> Option<&Span> {
        let mut spans: Vec<&Span> =
            self.spans.iter().filter(|span| span.server == server).collect();
        spans.sort_by_key(|span| span.from_unix_ns);
        let is_master =
            |span: &&&Span| matches!(span.standing, Standing::Writable | Standing::Master { .. });
        spans
            .iter()
            .skip_while(|span| !is_master(span))
            .skip_while(is_master)
            .find(is_master)
            .copied()
    }

    /// Servers that took writes, in the order in which they began to.
    #[must_use]
    pub fn masters(&self) -> Vec<&str> {
        let mut writable: Vec<&Span> =
            self.spans.iter().filter(|span| span.standing == Standing::Writable).collect();
        writable.sort_by_key(|span| span.from_unix_ns);
        let mut names: Vec<&str> = writable.iter().map(|span| span.server.as_str()).collect();
        names.dedup();
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(spans: &[(&str, Standing, u64, u64)]) -> Observation {
        let span = |(server, standing, from, until): &(&str, Standing, u64, u64)| Span {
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
        let refuses = Standing::Master { refuses: "NOREPLICAS".into() };
        let seen = seen(&[
            ("a", Standing::Writable, 0, 100),
            ("a", refuses, 110, 900),
            ("b", Standing::Writable, 200, 900),
        ]);
        assert_eq!(seen.two_writable(), None);
        assert_eq!(seen.masters(), ["a", "b"]);
    }

    #[test]
    fn the_longest_time_with_two_writable_masters_is_reported() {
        let seen = seen(&[
            ("a", Standing::Writable, 0, 500),
            ("b", Standing::Writable, 450, 900),
            ("c", Standing::Writable, 600, 700),
            ("c", Standing::Silent, 710, 710),
            ("c", Standing::Writable, 720, 800),
            ("c", Standing::Replica { of: "b".into(), linked: true }, 810, 820),
            ("c", Standing::Writable, 830, 900),
        ]);
        let two = seen.two_writable().expect("two at once");
        assert_eq!((two.time(), two.servers), (Duration::from_millis(200), ["b", "c"]));
    }
}
