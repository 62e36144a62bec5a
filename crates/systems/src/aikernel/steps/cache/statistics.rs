//! A step that checks how often the clients publish their cache hits and misses as metrics.
//!
//! A client is a pod that uses Redis as its cache. The step reads its `/metrics` until the time of
//! publication changes. `METRICS` holds the names of the metrics that a client must have.

use super::{CacheClientPod, cache_clients, place_of_cache_client_setting};
use crate::aikernel::METRICS;
use cucumber::then;
use futures::future::try_join_all;
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::Place;
use redis_conformance_monitoring::Sample;
use redis_conformance_scenario::steps::{Failure, StepResult, World};
use redis_conformance_traffic::Limits;
use std::time::Duration;

/// The metric that says when the client last published its statistics.
const PUBLISHED_AT_METRIC: &str = "aikernel_cache_published_timestamp_seconds";
/// How far the measured interval may differ from the expected one. On a machine with two busy
/// cores, a client can be delayed.
const TOLERANCE_SECONDS: f64 = 2.0;

/// The samples of one response to `GET /metrics`.
struct Scrape(Vec<Sample>);

/// The statistics that a client has last published.
struct PublishedStatistics {
    /// The hits and misses together.
    requests: f64,
    /// The time of publication, in seconds since the Unix epoch.
    timestamp: f64,
}

impl Scrape {
    async fn fetch(client: &CacheClientPod) -> StepResult<Self> {
        let response = client.request("GET", "/metrics", Limits::PATIENT).await?;
        let body = response.map_err(Failure::violated)?;
        let text = String::from_utf8_lossy(&body);

        Sample::all(&text).map(Self).map_err(|line| {
            Failure::violated(format!("{client} shows a line that is no metric: {line}"))
                .titled(&format!("{client} serves invalid metrics"))
        })
    }

    /// Sums all series of a metric. Returns `None` if the scrape does not have the metric.
    fn sum(&self, name: &str) -> Option<f64> {
        let series = self.0.iter().filter(|sample| sample.name() == name);
        let values: Vec<f64> = series.map(|sample| sample.value).collect();
        if values.is_empty() { None } else { Some(values.iter().sum()) }
    }

    fn statistics(&self) -> PublishedStatistics {
        PublishedStatistics {
            requests: [METRICS.hits, METRICS.misses].iter().filter_map(|name| self.sum(name)).sum(),
            timestamp: self.sum(PUBLISHED_AT_METRIC).unwrap_or_default(),
        }
    }
}

/// Waits until the client publishes its statistics again, and returns the seconds since the
/// previous publication. Fails unless that is about `expected_seconds`. `setting_place` is the
/// location of the setting for the interval.
async fn measure_interval(
    client: &CacheClientPod,
    expected_seconds: u32,
    setting_place: Option<Place>,
) -> StepResult<f64> {
    let scrape = Scrape::fetch(client).await?;
    check_has_all_metrics(client, &scrape)?;
    let earlier = scrape.statistics();

    // Request any item. The later statistics must count this request, and the earlier ones cannot
    // have counted it.
    client.get_item("resource", 0).await?;
    let timeout = Duration::from_secs_f64(f64::from(expected_seconds) + TOLERANCE_SECONDS);
    let later = Until::within(timeout)
        .every(Duration::from_millis(200))
        .met(format!("{client} to publish its statistics again"), || poll_newer(client, &earlier))
        .await
        .map_err(|failure: Failure| failure.pointing_to(setting_place.clone()))?;

    let interval = later.timestamp - earlier.timestamp;
    if (interval - f64::from(expected_seconds)).abs() > TOLERANCE_SECONDS {
        return Err(Failure::violated(format!("{client} publishes them after {interval:.1} s"))
            .titled(&format!("{client} publishes its statistics only after {interval:.1} s"))
            .pointing_to(setting_place));
    }
    if later.requests <= earlier.requests {
        return Err(Failure::violated(format!(
            "{client} publishes {} requests, and had {} before another one",
            later.requests, earlier.requests
        )));
    }
    Ok(interval)
}

fn check_has_all_metrics(client: &CacheClientPod, scrape: &Scrape) -> StepResult {
    let missing: Vec<&str> =
        METRICS.names().into_iter().filter(|name| scrape.sum(name).is_none()).collect();
    if missing.is_empty() {
        return Ok(());
    }
    Err(Failure::violated(format!("{client} does not show {}", missing.join(", ")))
        .titled(&format!("{client} lacks {} of its metrics", missing.len()))
        .fixed_by("Turn the client's metrics on."))
}

/// Checks once whether the client has published newer statistics than `previous`.
async fn poll_newer(
    client: &CacheClientPod,
    previous: &PublishedStatistics,
) -> StepResult<Look<PublishedStatistics>> {
    let current = Scrape::fetch(client).await?.statistics();
    if current.timestamp > previous.timestamp {
        Ok(Look::Ready(current))
    } else {
        Ok(Look::NotYet(format!("{} requests in those of before", current.requests)))
    }
}

/// Reads `/metrics` of each client until its cache figures change. The interval may differ by 2
/// seconds. Fix: Set `PublishIntervalSeconds` to {1}.
#[then(expr = "the clients publish their statistics every {int} seconds")]
async fn statistics_are_published_every(world: &mut World, seconds: u32) -> StepResult {
    let clients = cache_clients(world).await?;
    let setting_place = place_of_cache_client_setting(&world.stage, "PublishIntervalSeconds");

    let measurements =
        clients.iter().map(|client| measure_interval(client, seconds, setting_place.clone()));
    let intervals = try_join_all(measurements).await?;

    let formatted: Vec<String> =
        intervals.iter().map(|interval| format!("{interval:.1}")).collect();
    world.stage.note(format!(
        "{} clients publish their statistics after {} s",
        formatted.len(),
        formatted.join(", ")
    ));
    Ok(())
}
