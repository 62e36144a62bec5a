//! What Prometheus sees of a master, its replicas and the cache's client while one thing changes:
//! the series that alerts are tested with.

use super::{Sample, query::Labels};
use crate::plan::built_in::BuiltIns;
use std::{collections::BTreeMap, str::FromStr, time::Duration};

const OWN_METRIC: &str = "For any other metric write `When the metric \"NAME\" is 600` and `Then \
                          the alert \"NAME\" fires within 5 minutes`";

/// Something with a threshold, in the words and the unit of features.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// Percent of `maxmemory`.
    Memory,
    /// Milliseconds that a command takes on average.
    Latency,
    /// Clients that are connected.
    Connections,
    /// Connections that are refused in a minute.
    Rejections,
    /// Keys that are evicted in a second.
    Evictions,
    /// MiB that a replica lags behind its master.
    Lag,
    /// Percent of what is asked of the cache.
    Hits,
}

/// Something that is well or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The exporter runs, and its Redis does not answer.
    Silent,
    /// Nobody answers the scrape.
    Gone,
    /// A replica does not reach its master.
    Unlinked,
}

impl Measure {
    /// Each one with the words that steps use for it.
    pub const ALL: [(&str, Self); 7] = [
        ("percent of maxmemory in use", Self::Memory),
        ("ms for a command", Self::Latency),
        ("connected clients", Self::Connections),
        ("rejected connections a minute", Self::Rejections),
        ("evicted keys a second", Self::Evictions),
        ("MiB between master and replica", Self::Lag),
        ("percent of reads found in the cache", Self::Hits),
    ];
}

impl FromStr for Measure {
    type Err = String;

    fn from_str(words: &str) -> Result<Self, String> {
        Self::ALL.iter().find(|(known, _)| *known == words).map(|(_, found)| *found).ok_or_else(
            || {
                format!(
                    "nothing measures {words:?}; the run simulates: {}. {OWN_METRIC}",
                    Self::ALL.map(|(known, _)| known).join(", ")
                )
            },
        )
    }
}

impl Trouble {
    /// Each one with the words that steps use for it.
    pub const ALL: [(&str, Self); 3] = [
        ("a Redis that does not answer its exporter", Self::Silent),
        ("a pod that answers no scrape", Self::Gone),
        ("a replica without its master", Self::Unlinked),
    ];
}

impl FromStr for Trouble {
    type Err = String;

    fn from_str(words: &str) -> Result<Self, String> {
        Self::ALL.iter().find(|(known, _)| *known == words).map(|(_, found)| *found).ok_or_else(
            || {
                format!(
                    "{words:?} is no trouble; the run simulates: {}. {OWN_METRIC}",
                    Self::ALL.map(|(known, _)| known).join(", ")
                )
            },
        )
    }
}

/// How things stand; each figure by itself.
#[derive(Clone, Copy, Debug)]
struct State {
    /// Of `maxmemory`.
    memory: f64,
    /// In seconds.
    latency: f64,
    connections: f64,
    /// In a second.
    rejections: f64,
    /// In a second.
    evictions: f64,
    /// In bytes.
    lag: f64,
    /// Of what is asked.
    hits: f64,
    trouble: Option<Trouble>,
}

/// A cache without a care.
const WELL: State = State {
    memory: 0.5,
    latency: 0.0001,
    connections: 20.0,
    rejections: 0.0,
    evictions: 0.0,
    lag: 0.0,
    hits: 0.95,
    trouble: None,
};

/// The bytes that the master has sent to its replicas.
const OFFSET: f64 = 1e10;
/// How fast a replica falls behind: 1 GiB in a minute.
const BYTES_PER_SECOND: f64 = 1024.0 * 1024.0 * 1024.0 / 60.0;

/// What a series does from one scrape to the next.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Value {
    Is(f64),
    /// By so much a second.
    Grows(f64),
}
use Value::{Grows, Is};

/// Ten minutes of one state, then another.
#[derive(Clone, Debug)]
pub struct Course {
    /// Each series, what it does first, and then; `None` where it does not exist.
    series: Vec<(Sample, Option<Value>, Option<Value>)>,
    /// How long it goes on after the change.
    rest: Duration,
    /// An alert that fires only before this time does not count.
    pub(super) watched_from: Duration,
}

impl Course {
    /// From one scrape to the next.
    pub const STEP: Duration = Duration::from_secs(15);
    /// When the change comes.
    pub const CHANGE: Duration = Duration::from_secs(600);
    /// How long it then goes on.
    pub const REST: Duration = Duration::from_secs(3600);

    /// A course without series, to which steps add their own.
    pub(crate) fn stated() -> Self {
        Self { series: Vec::new(), rest: Self::REST, watched_from: Self::CHANGE }
    }

    /// Gives a series this value from the change on, or from the start.
    pub(crate) fn state(&mut self, sample: Sample, value: Value, from_start: bool) {
        let earlier = self
            .series
            .extract_if(.., |(series, ..)| *series == sample)
            .next()
            .and_then(|(_, before, _)| before);
        self.series.push((sample, if from_start { Some(value) } else { earlier }, Some(value)));
    }

    /// The same course, which goes on for at least this long after the change.
    pub(crate) fn lasting(self, rest: Duration) -> Self {
        Self { rest: self.rest.max(rest), ..self }
    }

    /// A measure that has this value from the beginning.
    pub(crate) fn constant(
        built_ins: BuiltIns,
        pods: &[Labels],
        measure: Measure,
        value: f64,
    ) -> Self {
        let state = WELL.with(measure, value);
        Self::of(built_ins, pods, state, state)
    }

    /// All is well, then a measure has this value.
    pub(crate) fn changing(
        built_ins: BuiltIns,
        pods: &[Labels],
        measure: Measure,
        value: f64,
    ) -> Self {
        Self::of(built_ins, pods, WELL, WELL.with(measure, value))
    }

    /// All is well, then there is trouble.
    pub(crate) fn failing(built_ins: BuiltIns, pods: &[Labels], trouble: Trouble) -> Self {
        Self::of(built_ins, pods, WELL, State { trouble: Some(trouble), ..WELL })
    }

    /// Each failure at its worst. An alert that fires in none of them probably cannot fire.
    pub(crate) fn worst_cases(built_ins: BuiltIns, pods: &[Labels]) -> Vec<Self> {
        let overloaded = State {
            memory: 1.1,
            latency: 60.0,
            connections: 1e5,
            rejections: 1e5,
            evictions: 1e6,
            lag: OFFSET,
            hits: 0.0,
            trouble: None,
        };
        let idle = State { connections: 0.0, ..WELL };
        // With one replica, its loss is the loss of all.
        let groups = [pods, &pods[..pods.len().min(2)], &pods[..pods.len().min(1)]];
        let troubles = groups.into_iter().flat_map(|pods| {
            Trouble::ALL.map(|(_, trouble)| Self::failing(built_ins, pods, trouble))
        });
        [overloaded, idle]
            .into_iter()
            .map(|state| Self::of(built_ins, pods, WELL, state))
            .chain(troubles)
            .collect()
    }

    fn of(built_ins: BuiltIns, pods: &[Labels], before: State, after: State) -> Self {
        let then: BTreeMap<String, Value> = after
            .shown(built_ins, pods)
            .into_iter()
            .map(|(series, value)| (series.to_string(), value))
            .collect();
        let with_then = |(series, value): (Sample, Value)| {
            let then = then.get(&series.to_string()).copied();
            (series, Some(value), then)
        };
        Self {
            series: before.shown(built_ins, pods).into_iter().map(with_then).collect(),
            rest: Self::REST,
            watched_from: Duration::ZERO,
        }
    }

    /// The series that do not go on as they began.
    pub fn changed(&self) -> impl Iterator<Item = &Sample> {
        self.series.iter().filter(|(_, before, after)| after != before).map(|(series, ..)| series)
    }

    /// The series that change and are not gone. One that is gone makes no comparison true.
    pub(crate) fn with_new_value(&self) -> impl Iterator<Item = &Sample> {
        self.series
            .iter()
            .filter(|(_, before, after)| after.is_some() && after != before)
            .map(|(series, ..)| series)
    }

    /// Whether this series falls to 0.
    pub(super) fn falls_to_zero(&self, sample: &Sample) -> bool {
        self.series.iter().any(|(series, _, after)| series == sample && *after == Some(Is(0.0)))
    }

    /// The same course for a client that reports its hit rate in percent.
    pub(crate) fn with_hit_rate_in_percent(mut self, built_ins: BuiltIns) -> Self {
        for (_, before, after) in self.series.iter_mut().filter(|(series, ..)| {
            built_ins.client_metrics().any(|client| client.hit_rate == series.name())
        }) {
            for Is(value) | Grows(value) in before.iter_mut().chain(after) {
                *value *= 100.0;
            }
        }
        self
    }

    /// Every series.
    pub(crate) fn series(&self) -> impl Iterator<Item = &Sample> {
        self.series.iter().map(|(series, ..)| series)
    }

    /// Each series with its values, one a step, as promtool reads them.
    pub(super) fn values(&self) -> impl Iterator<Item = (String, String)> {
        let steps = |time: Duration| time.as_secs() / Self::STEP.as_secs();
        let (first, rest) = (steps(Self::CHANGE) - 1, steps(self.rest));
        let step = Self::STEP.as_secs_f64();
        self.series.iter().map(move |(series, before, after)| {
            // Steps are counted in tens and hundreds: no number here is beyond what a float holds.
            let (start, slope) = match before {
                None => (0.0, 0.0),
                Some(Is(value)) => (*value, 0.0),
                Some(Grows(rate)) => (0.0, rate * step),
            };
            let grown = start + slope * f64::from(u32::try_from(first).unwrap_or(u32::MAX));
            let then = match after {
                None => "stale".to_owned(),
                Some(Is(value)) => format!("{value}+0x{rest}"),
                Some(Grows(rate)) => format!("{}+{}x{rest}", grown + rate * step, rate * step),
            };
            let begins = if before.is_some() {
                format!("{start}+{slope}x{first}")
            } else {
                format!("_x{}", first + 1)
            };
            (series.to_string(), format!("{begins} {then}"))
        })
    }
}

impl State {
    fn with(self, measure: Measure, value: f64) -> Self {
        match measure {
            Measure::Memory => Self { memory: value / 100.0, ..self },
            Measure::Latency => Self { latency: value / 1000.0, ..self },
            Measure::Connections => Self { connections: value, ..self },
            Measure::Rejections => Self { rejections: value / 60.0, ..self },
            Measure::Evictions => Self { evictions: value, ..self },
            Measure::Lag => Self { lag: value * 1024.0 * 1024.0, ..self },
            Measure::Hits => Self { hits: value / 100.0, ..self },
        }
    }

    /// Every series, of the exporters first; the first pod is the master, and trouble comes to the
    /// last.
    fn shown(&self, built_ins: BuiltIns, pods: &[Labels]) -> Vec<(Sample, Value)> {
        const ASKED: f64 = 100.0;
        let mut shown = Vec::new();
        for (at, pod) in pods.iter().enumerate() {
            let trouble = self.trouble.filter(|_| at + 1 == pods.len());
            let mut add = |name: &str, labels: &[(&str, &str)], value: Value| {
                shown.push((Sample::made(name, labels).at(pod), value));
            };
            let (reached, answers) = (
                trouble != Some(Trouble::Gone),
                !matches!(trouble, Some(Trouble::Gone | Trouble::Silent)),
            );
            add("up", &[], Is(f64::from(u8::from(reached))));
            if reached {
                add("redis_up", &[], Is(f64::from(u8::from(answers))));
            }
            if answers {
                self.server(&mut add);
                if at == 0 {
                    self.master(pods.len() - 1, &mut add);
                } else {
                    self.replica(trouble.is_none(), &mut add);
                }
            }
        }
        for client in built_ins.client_metrics() {
            let labels = Labels::from([("job".to_owned(), client.job.to_owned())]);
            let values =
                [Is(self.hits), Grows(ASKED * self.hits), Grows(ASKED - ASKED * self.hits)];
            shown.extend(
                client
                    .names()
                    .into_iter()
                    .map(|name| Sample::made(name, &[]).at(&labels))
                    .zip(values),
            );
        }
        shown
    }

    fn server(&self, add: &mut impl FnMut(&str, &[(&str, &str)], Value)) {
        const MAXMEMORY: f64 = 1_000_000_000.0;
        const COMMANDS: f64 = 1000.0;
        let get = ("cmd", "get");
        add("redis_memory_max_bytes", &[], Is(MAXMEMORY));
        add("redis_config_maxmemory", &[], Is(MAXMEMORY));
        add("redis_memory_used_bytes", &[], Is(MAXMEMORY * self.memory));
        add("redis_commands_processed_total", &[], Grows(COMMANDS));
        add("redis_commands_total", &[get], Grows(COMMANDS));
        add("redis_commands_duration_seconds_total", &[get], Grows(COMMANDS * self.latency));
        for quantile in ["50", "99", "99.9"] {
            add(
                "redis_latency_percentiles_usec",
                &[get, ("quantile", quantile)],
                Is(self.latency * 1_000_000.0),
            );
        }
        add("redis_connected_clients", &[], Is(self.connections));
        add("redis_config_maxclients", &[], Is(10000.0));
        add("redis_rejected_connections_total", &[], Grows(self.rejections));
        add("redis_evicted_keys_total", &[], Grows(self.evictions));
        add("redis_keyspace_hits_total", &[], Grows(COMMANDS * self.hits));
        add("redis_keyspace_misses_total", &[], Grows(COMMANDS - COMMANDS * self.hits));
    }
    fn master(&self, replicas: usize, add: &mut impl FnMut(&str, &[(&str, &str)], Value)) {
        add("redis_instance_info", &[("role", "master")], Is(1.0));
        add("redis_master_repl_offset", &[], Is(OFFSET));
        // A Redis that does not answer Prometheus may well follow its master.
        let linked = replicas - usize::from(self.trouble == Some(Trouble::Unlinked)).min(replicas);
        add(
            "redis_connected_slaves",
            &[],
            Is(f64::from(u32::try_from(linked).unwrap_or(u32::MAX))),
        );
        for replica in 0..linked {
            let address = format!("10.0.0.{}", replica + 2);
            let labels =
                [("slave_ip", address.as_str()), ("slave_port", "6379"), ("slave_state", "online")];
            add("redis_connected_slave_offset_bytes", &labels, Is(OFFSET - self.lag));
            add("redis_connected_slave_lag_seconds", &labels, Is(self.lag / BYTES_PER_SECOND));
        }
    }

    fn replica(&self, linked: bool, add: &mut impl FnMut(&str, &[(&str, &str)], Value)) {
        let master = [("master_host", "10.0.0.1"), ("master_port", "6379")];
        add("redis_instance_info", &[("role", "slave")], Is(1.0));
        add("redis_master_link_up", &master, Is(f64::from(u8::from(linked))));
        add("redis_master_repl_offset", &[], Is(OFFSET - self.lag));
        add("redis_slave_repl_offset", &master, Is(OFFSET - self.lag));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pods() -> Vec<Labels> {
        ["redis-0", "redis-1"].map(|pod| Labels::from([("pod".to_owned(), pod.to_owned())])).into()
    }

    fn values(course: &Course, series: &str) -> Option<String> {
        course.values().find(|(name, _)| name == series).map(|(_, values)| values)
    }

    #[test]
    fn a_counter_goes_on_from_where_it_was() {
        let course = Course::to(&pods(), Measure::Evictions, 100.0);
        assert_eq!(
            values(&course, "redis_evicted_keys_total{pod=\"redis-0\"}").as_deref(),
            Some("0+0x39 1500+1500x240")
        );
        assert_eq!(
            values(&course, "redis_commands_processed_total{pod=\"redis-0\"}").as_deref(),
            Some("0+15000x39 600000+15000x240")
        );
    }

    #[test]
    fn a_redis_that_does_not_answer_shows_nothing_but_that() {
        let course = Course::into_trouble(&pods(), Trouble::Silent);
        assert_eq!(values(&course, "redis_up{pod=\"redis-1\"}").as_deref(), Some("1+0x39 0+0x240"));
        assert_eq!(
            values(&course, "redis_connected_clients{pod=\"redis-1\"}").as_deref(),
            Some("20+0x39 stale")
        );
        assert!(course.changed().all(|series| series.label("pod") == "redis-1"));
    }

    #[test]
    fn a_stated_series_begins_at_the_change_unless_it_has_an_earlier_value() {
        let (mut course, named) =
            (Course::stated().lasting(Duration::from_secs(7200)), |name: &str| {
                Sample::made(name, &[])
            });
        course.state(named("errors"), Is(5.0), true);
        course.state(named("errors"), Grows(2.0), false);
        course.state(named("jobs"), Is(600.0), false);
        assert_eq!(values(&course, "errors{}").as_deref(), Some("5+0x39 35+30x480"));
        assert_eq!(values(&course, "jobs{}").as_deref(), Some("_x40 600+0x480"));
    }

    #[test]
    fn a_measure_that_stays_changes_nothing() {
        assert_eq!(Course::at(&pods(), Measure::Hits, 70.0).changed().count(), 0);
    }
}
