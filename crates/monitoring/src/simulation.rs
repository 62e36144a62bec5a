//! Simulates the time series with which alert rules are tested.
//!
//! An [`AlertSimulation`] holds the series that Prometheus would scrape from a master, its replicas
//! and the cache's client: ten minutes of one state, then an hour of another. Promtool evaluates
//! the rules against these series.
//!
//! A parameter `pods` has the target labels of each Redis pod, the master first. `built_ins` are
//! the example systems that come with this program; they name the metrics of the cache's client.

use super::{Sample, query::Labels};
use redis_conformance_plan::built_in::BuiltIns;
use std::{collections::BTreeMap, str::FromStr, time::Duration};

const OTHER_METRIC_HINT: &str = "For any other metric write `When the metric \"NAME\" is 600` and \
                                 `Then the alert \"NAME\" fires within 5 minutes`";

/// A quantity for which an alert has a threshold, in the unit that the steps of feature files use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    /// Percent of `maxmemory`.
    Memory,
    /// Milliseconds that a command takes on average.
    Latency,
    /// Connected clients.
    Connections,
    /// Rejected connections per minute.
    Rejections,
    /// Evicted keys per second.
    Evictions,
    /// MiB that a replica lags behind its master.
    Lag,
    /// Percent of reads that hit the cache.
    Hits,
}

/// A failure that can be simulated. Unlike a [`Measure`], it has no threshold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimulatedFailure {
    /// The exporter runs, but its Redis does not answer.
    Silent,
    /// The pod does not answer the scrape.
    Gone,
    /// A replica does not reach its master.
    Unlinked,
}

impl Measure {
    /// Every measure, with the words that steps use for it.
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
        if let Some((_, measure)) = Self::ALL.into_iter().find(|(name, _)| *name == words) {
            return Ok(measure);
        }
        let names = Self::ALL.map(|(name, _)| name).join(", ");
        Err(format!("nothing measures {words:?}; the run simulates: {names}. {OTHER_METRIC_HINT}"))
    }
}

impl SimulatedFailure {
    /// Every failure, with the words that steps use for it.
    pub const ALL: [(&str, Self); 3] = [
        ("a Redis that does not answer its exporter", Self::Silent),
        ("a pod that answers no scrape", Self::Gone),
        ("a replica without its master", Self::Unlinked),
    ];
}

impl FromStr for SimulatedFailure {
    type Err = String;

    fn from_str(words: &str) -> Result<Self, String> {
        if let Some((_, failure)) = Self::ALL.into_iter().find(|(name, _)| *name == words) {
            return Ok(failure);
        }
        let names = Self::ALL.map(|(name, _)| name).join(", ");
        Err(format!("{words:?} is no trouble; the run simulates: {names}. {OTHER_METRIC_HINT}"))
    }
}

/// The state of the simulated Redis. The figures do not affect each other.
#[derive(Clone, Copy, Debug)]
struct SimulatedState {
    /// Used memory, as a fraction of `maxmemory`.
    memory_ratio: f64,
    latency_seconds: f64,
    connections: f64,
    rejections_per_second: f64,
    evictions_per_second: f64,
    lag_bytes: f64,
    /// The fraction of reads that hit the cache.
    hit_ratio: f64,
    failure: Option<SimulatedFailure>,
}

const HEALTHY: SimulatedState = SimulatedState {
    memory_ratio: 0.5,
    latency_seconds: 0.0001,
    connections: 20.0,
    rejections_per_second: 0.0,
    evictions_per_second: 0.0,
    lag_bytes: 0.0,
    hit_ratio: 0.95,
    failure: None,
};

/// The bytes that the master has sent to its replicas.
const MASTER_OFFSET: f64 = 1e10;
/// How fast a replica falls behind: 1 GiB in a minute.
const LAG_BYTES_PER_SECOND: f64 = 1024.0 * 1024.0 * 1024.0 / 60.0;

/// How a series develops from one scrape to the next.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SeriesValue {
    /// Stays at this value.
    Is(f64),
    /// Grows by this much per second.
    Grows(f64),
}
use SeriesValue::{Grows, Is};

/// One series before and after the change. `None` means that the series does not exist then.
#[derive(Clone, Debug)]
pub struct SimulatedSeries {
    sample: Sample,
    before: Option<SeriesValue>,
    after: Option<SeriesValue>,
}

/// Simulated time series: ten minutes of one state, then a change to another.
#[derive(Clone, Debug)]
pub struct AlertSimulation {
    pub series: Vec<SimulatedSeries>,
    /// How long the series continue after the change.
    time_after_change: Duration,
    /// The time from which alerts count. An alert that has stopped firing by then is ignored.
    pub(super) alerts_count_from: Duration,
}

impl AlertSimulation {
    /// The time from one scrape to the next.
    pub const STEP: Duration = Duration::from_secs(15);
    /// The time at which the state changes.
    pub const CHANGE: Duration = Duration::from_secs(600);
    /// How long the series continue after the change, by default.
    pub const REST: Duration = Duration::from_secs(3600);

    /// Creates a simulation without series, to which the steps of a feature file add their own.
    /// Alerts count only from the change on.
    pub fn empty() -> Self {
        Self { series: Vec::new(), time_after_change: Self::REST, alerts_count_from: Self::CHANGE }
    }

    /// Gives a series this value from the change on, and adds the series if it is new.
    ///
    /// If `from_start` is set, the series also has the value before the change. Otherwise it keeps
    /// the value that it had then, and a new series only appears at the change.
    pub fn set_series(&mut self, sample: Sample, value: SeriesValue, from_start: bool) {
        let earlier_value = match self.series.iter().position(|series| series.sample == sample) {
            Some(index) => self.series.remove(index).before,
            None => None,
        };
        let before = if from_start { Some(value) } else { earlier_value };
        self.series.push(SimulatedSeries { sample, before, after: Some(value) });
    }

    /// Makes the series continue for at least this long after the change.
    pub fn lasting(self, time: Duration) -> Self {
        Self { time_after_change: self.time_after_change.max(time), ..self }
    }

    /// Simulates a measure that has this value from the beginning. `pods` has the labels of each
    /// Redis pod, the master first.
    pub fn constant(built_ins: BuiltIns, pods: &[Labels], measure: Measure, value: f64) -> Self {
        let state = HEALTHY.with(measure, value);
        Self::between(built_ins, pods, state, state)
    }

    /// Simulates a healthy Redis whose measure then changes to this value.
    pub fn changing(built_ins: BuiltIns, pods: &[Labels], measure: Measure, value: f64) -> Self {
        Self::between(built_ins, pods, HEALTHY, HEALTHY.with(measure, value))
    }

    /// Simulates a healthy Redis whose last pod then fails.
    pub fn failing(built_ins: BuiltIns, pods: &[Labels], failure: SimulatedFailure) -> Self {
        let failed = SimulatedState { failure: Some(failure), ..HEALTHY };
        Self::between(built_ins, pods, HEALTHY, failed)
    }

    /// Returns a simulation for each failure at its worst. An alert that fires in none of them
    /// probably cannot fire at all.
    pub fn worst_cases(built_ins: BuiltIns, pods: &[Labels]) -> Vec<Self> {
        let overloaded = SimulatedState {
            memory_ratio: 1.1,
            latency_seconds: 60.0,
            connections: 1e5,
            rejections_per_second: 1e5,
            evictions_per_second: 1e6,
            lag_bytes: MASTER_OFFSET,
            hit_ratio: 0.0,
            failure: None,
        };
        let idle = SimulatedState { connections: 0.0, ..HEALTHY };
        let mut cases = vec![
            Self::between(built_ins, pods, HEALTHY, overloaded),
            Self::between(built_ins, pods, HEALTHY, idle),
        ];

        // A failure hits only the last pod, so simulate smaller deployments too. An alert such as
        // `redis_connected_slaves == 0` fires only if the failing replica is the only one, and an
        // alert about the master fires only if the master is the last pod.
        let with_one_replica = &pods[..pods.len().min(2)];
        let only_master = &pods[..pods.len().min(1)];
        for deployment in [pods, with_one_replica, only_master] {
            for (_, failure) in SimulatedFailure::ALL {
                cases.push(Self::failing(built_ins, deployment, failure));
            }
        }
        cases
    }

    /// Simulates a change from the state `before` to the state `after`.
    fn between(
        built_ins: BuiltIns,
        pods: &[Labels],
        before: SimulatedState,
        after: SimulatedState,
    ) -> Self {
        let values_after: BTreeMap<String, SeriesValue> = after
            .all_metrics(built_ins, pods)
            .into_iter()
            .map(|(sample, value)| (sample.to_string(), value))
            .collect();

        let mut series = Vec::new();
        for (sample, value) in before.all_metrics(built_ins, pods) {
            let value_after = values_after.get(&sample.to_string()).copied();
            series.push(SimulatedSeries { sample, before: Some(value), after: value_after });
        }
        Self { series, time_after_change: Self::REST, alerts_count_from: Duration::ZERO }
    }

    /// Returns the same simulation without its change. An alert that fires in it does not fire
    /// because of that change.
    #[must_use]
    pub fn unchanged(&self) -> Self {
        let mut simulation = self.clone();
        simulation.series.retain(|series| series.before.is_some());
        for series in &mut simulation.series {
            series.after = series.before;
        }
        simulation
    }

    /// Returns the series that change, appear or disappear.
    pub fn changed(&self) -> impl Iterator<Item = &Sample> {
        self.series
            .iter()
            .filter(|series| series.after != series.before)
            .map(|series| &series.sample)
    }

    /// Returns the series that change or appear. It leaves out those that disappear, because a
    /// comparison such as `redis_up == 0` has no result for a missing series.
    pub fn series_with_new_value(&self) -> impl Iterator<Item = &Sample> {
        self.series
            .iter()
            .filter(|series| series.after.is_some() && series.after != series.before)
            .map(|series| &series.sample)
    }

    /// Whether this series is 0 after the change.
    pub(super) fn falls_to_zero(&self, sample: &Sample) -> bool {
        self.series.iter().any(|series| series.sample == *sample && series.after == Some(Is(0.0)))
    }

    /// Converts the client's hit rate from a fraction to percent.
    pub fn with_hit_rate_in_percent(mut self, built_ins: BuiltIns) -> Self {
        for series in &mut self.series {
            let name = series.sample.name();
            if built_ins.client_metrics().any(|client| client.hit_rate == name) {
                series.before = series.before.map(SeriesValue::in_percent);
                series.after = series.after.map(SeriesValue::in_percent);
            }
        }
        self
    }

    pub fn series(&self) -> impl Iterator<Item = &Sample> {
        self.series.iter().map(|series| &series.sample)
    }

    /// Returns the name and the values of each series, as promtool's `input_series` takes them.
    pub(super) fn values(&self) -> impl Iterator<Item = (String, String)> {
        self.series.iter().map(|series| {
            (series.sample.to_string(), series.promtool_values(self.time_after_change))
        })
    }
}

impl SeriesValue {
    fn in_percent(self) -> Self {
        match self {
            Is(value) => Is(value * 100.0),
            Grows(rate) => Grows(rate * 100.0),
        }
    }

    /// A gauge that is 1 for true and 0 for false.
    fn from_bool(is_true: bool) -> Self {
        Is(f64::from(u8::from(is_true)))
    }
}

impl SimulatedSeries {
    /// Writes one value per scrape in promtool's notation. `a+bxn` is `a` followed by `n` values
    /// that each add `b`, so `5+2x3` is 5, 7, 9, 11. `_xn` is `n` missing values, and `stale` ends
    /// the series.
    fn promtool_values(&self, time_after_change: Duration) -> String {
        let scrape_interval = AlertSimulation::STEP;
        let scrapes_before = AlertSimulation::CHANGE.as_secs() / scrape_interval.as_secs();
        // The `n` of `a+bxn` counts the intervals between scrapes, and not the scrapes.
        let intervals_before = scrapes_before - 1;
        let intervals_after = time_after_change.as_secs() / scrape_interval.as_secs();

        let (first_value, increment_before) = match self.before {
            // A counter that only appears at the change counts from 0.
            None => (0.0, 0.0),
            Some(Is(value)) => (value, 0.0),
            Some(Grows(rate)) => (0.0, rate * scrape_interval.as_secs_f64()),
        };
        let text_before = if self.before.is_some() {
            format!("{first_value}+{increment_before}x{intervals_before}")
        } else {
            format!("_x{scrapes_before}")
        };

        // There are only tens of intervals, so the conversion to a float is exact.
        let interval_count = f64::from(u32::try_from(intervals_before).unwrap_or(u32::MAX));
        let last_value_before = first_value + increment_before * interval_count;
        let text_after = match self.after {
            None => "stale".to_owned(),
            Some(Is(value)) => format!("{value}+0x{intervals_after}"),
            // A counter goes on from its last value.
            Some(Grows(rate)) => {
                let increment = rate * scrape_interval.as_secs_f64();
                format!("{}+{increment}x{intervals_after}", last_value_before + increment)
            }
        };
        format!("{text_before} {text_after}")
    }
}

/// The series that Prometheus scrapes from one target.
struct SimulatedScrape<'a> {
    /// The labels that Prometheus adds to each series of the target.
    target: &'a Labels,
    metrics: Vec<(Sample, SeriesValue)>,
}

impl<'a> SimulatedScrape<'a> {
    fn new(target: &'a Labels) -> Self {
        Self { target, metrics: Vec::new() }
    }

    fn add(&mut self, name: &str, labels: &[(&str, &str)], value: SeriesValue) {
        self.metrics.push((Sample::synthetic(name, labels).at(self.target), value));
    }
}

impl SimulatedState {
    /// Sets a measure, given in the unit that features use.
    fn with(self, measure: Measure, value: f64) -> Self {
        match measure {
            Measure::Memory => Self { memory_ratio: value / 100.0, ..self },
            Measure::Latency => Self { latency_seconds: value / 1000.0, ..self },
            Measure::Connections => Self { connections: value, ..self },
            Measure::Rejections => Self { rejections_per_second: value / 60.0, ..self },
            Measure::Evictions => Self { evictions_per_second: value, ..self },
            Measure::Lag => Self { lag_bytes: value * 1024.0 * 1024.0, ..self },
            Measure::Hits => Self { hit_ratio: value / 100.0, ..self },
        }
    }

    /// Returns the series of the exporters, followed by those of the clients.
    fn all_metrics(&self, built_ins: BuiltIns, pods: &[Labels]) -> Vec<(Sample, SeriesValue)> {
        const READS_PER_SECOND: f64 = 100.0;

        let mut metrics = Vec::new();
        for (index, pod) in pods.iter().enumerate() {
            let mut scrape = SimulatedScrape::new(pod);
            self.add_pod_metrics(&mut scrape, index, pods.len());
            metrics.extend(scrape.metrics);
        }

        let hits_per_second = READS_PER_SECOND * self.hit_ratio;
        for client in built_ins.client_metrics() {
            let target = Labels::from([("job".to_owned(), client.job.to_owned())]);
            let mut scrape = SimulatedScrape::new(&target);
            scrape.add(client.hit_rate, &[], Is(self.hit_ratio));
            scrape.add(client.hits, &[], Grows(hits_per_second));
            scrape.add(client.misses, &[], Grows(READS_PER_SECOND - hits_per_second));
            metrics.extend(scrape.metrics);
        }
        metrics
    }

    /// Adds the series of one pod. The first pod is the master, and a failure hits the last.
    fn add_pod_metrics(&self, scrape: &mut SimulatedScrape<'_>, index: usize, pod_count: usize) {
        let is_last = index + 1 == pod_count;
        let failure = if is_last { self.failure } else { None };

        let exporter_answers = failure != Some(SimulatedFailure::Gone);
        scrape.add("up", &[], SeriesValue::from_bool(exporter_answers));
        if !exporter_answers {
            return;
        }

        let redis_answers = failure != Some(SimulatedFailure::Silent);
        scrape.add("redis_up", &[], SeriesValue::from_bool(redis_answers));
        if !redis_answers {
            return;
        }

        self.add_server_metrics(scrape);
        if index == 0 {
            self.add_master_metrics(scrape, pod_count - 1);
        } else {
            let is_link_up = failure != Some(SimulatedFailure::Unlinked);
            self.add_replica_metrics(scrape, is_link_up);
        }
    }

    fn add_server_metrics(&self, scrape: &mut SimulatedScrape<'_>) {
        const MAXMEMORY: f64 = 1_000_000_000.0;
        const COMMANDS_PER_SECOND: f64 = 1000.0;

        scrape.add("redis_memory_max_bytes", &[], Is(MAXMEMORY));
        scrape.add("redis_config_maxmemory", &[], Is(MAXMEMORY));
        scrape.add("redis_memory_used_bytes", &[], Is(MAXMEMORY * self.memory_ratio));

        let get = ("cmd", "get");
        let busy_seconds = COMMANDS_PER_SECOND * self.latency_seconds;
        let latency_usec = self.latency_seconds * 1_000_000.0;
        scrape.add("redis_commands_processed_total", &[], Grows(COMMANDS_PER_SECOND));
        scrape.add("redis_commands_total", &[get], Grows(COMMANDS_PER_SECOND));
        scrape.add("redis_commands_duration_seconds_total", &[get], Grows(busy_seconds));
        for quantile in ["50", "99", "99.9"] {
            let labels = [get, ("quantile", quantile)];
            scrape.add("redis_latency_percentiles_usec", &labels, Is(latency_usec));
        }

        scrape.add("redis_connected_clients", &[], Is(self.connections));
        scrape.add("redis_config_maxclients", &[], Is(10000.0));
        scrape.add("redis_rejected_connections_total", &[], Grows(self.rejections_per_second));

        let hits = COMMANDS_PER_SECOND * self.hit_ratio;
        scrape.add("redis_evicted_keys_total", &[], Grows(self.evictions_per_second));
        scrape.add("redis_keyspace_hits_total", &[], Grows(hits));
        scrape.add("redis_keyspace_misses_total", &[], Grows(COMMANDS_PER_SECOND - hits));
    }

    fn add_master_metrics(&self, scrape: &mut SimulatedScrape<'_>, replica_count: usize) {
        scrape.add("redis_instance_info", &[("role", "master")], Is(1.0));
        scrape.add("redis_master_repl_offset", &[], Is(MASTER_OFFSET));

        // Only a broken link takes a replica out of the master's count. With the other failures,
        // Prometheus no longer sees the replica, but the replica may still follow its master.
        let has_lost_replica = self.failure == Some(SimulatedFailure::Unlinked);
        let connected_count =
            if has_lost_replica { replica_count.saturating_sub(1) } else { replica_count };
        let connected_gauge = f64::from(u32::try_from(connected_count).unwrap_or(u32::MAX));
        scrape.add("redis_connected_slaves", &[], Is(connected_gauge));

        let replica_offset = MASTER_OFFSET - self.lag_bytes;
        let lag_seconds = self.lag_bytes / LAG_BYTES_PER_SECOND;
        for replica in 0..connected_count {
            let address = format!("10.0.0.{}", replica + 2);
            let labels =
                [("slave_ip", address.as_str()), ("slave_port", "6379"), ("slave_state", "online")];
            scrape.add("redis_connected_slave_offset_bytes", &labels, Is(replica_offset));
            scrape.add("redis_connected_slave_lag_seconds", &labels, Is(lag_seconds));
        }
    }

    fn add_replica_metrics(&self, scrape: &mut SimulatedScrape<'_>, is_link_up: bool) {
        let master = [("master_host", "10.0.0.1"), ("master_port", "6379")];
        let offset = MASTER_OFFSET - self.lag_bytes;
        scrape.add("redis_instance_info", &[("role", "slave")], Is(1.0));
        scrape.add("redis_master_link_up", &master, SeriesValue::from_bool(is_link_up));
        scrape.add("redis_master_repl_offset", &[], Is(offset));
        scrape.add("redis_slave_repl_offset", &master, Is(offset));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pods() -> Vec<Labels> {
        ["redis-0", "redis-1"].map(|pod| Labels::from([("pod".to_owned(), pod.to_owned())])).into()
    }

    fn values(course: &AlertSimulation, series: &str) -> Option<String> {
        course.values().find(|(name, _)| name == series).map(|(_, values)| values)
    }

    #[test]
    fn a_counter_goes_on_from_where_it_was() {
        let course =
            AlertSimulation::changing(BuiltIns::default(), &pods(), Measure::Evictions, 100.0);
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
        let course =
            AlertSimulation::failing(BuiltIns::default(), &pods(), SimulatedFailure::Silent);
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
            (AlertSimulation::empty().lasting(Duration::from_secs(7200)), |name: &str| {
                Sample::synthetic(name, &[])
            });
        course.set_series(named("errors"), Is(5.0), true);
        course.set_series(named("errors"), Grows(2.0), false);
        course.set_series(named("jobs"), Is(600.0), false);
        assert_eq!(values(&course, "errors{}").as_deref(), Some("5+0x39 35+30x480"));
        assert_eq!(values(&course, "jobs{}").as_deref(), Some("_x40 600+0x480"));
    }

    #[test]
    fn a_measure_that_stays_changes_nothing() {
        assert_eq!(
            AlertSimulation::constant(BuiltIns::default(), &pods(), Measure::Hits, 70.0)
                .changed()
                .count(),
            0
        );
    }
}
