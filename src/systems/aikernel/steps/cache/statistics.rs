//! What clients publish of their hits and misses, and how often.

use super::Service;
use crate::{
    base::wait::{Look, Until},
    manifest::Place,
    scenario::{
        monitoring::Sample,
        steps::{Failure, Step, World},
    },
    survival::traffic::Limits,
    systems::aikernel::{METRICS, steps::cache::cache_clients},
};
use cucumber::then;
use futures::future::try_join_all;
use std::time::Duration;

/// When the figures were published, as the client says.
const PUBLISHED: &str = "aikernel_cache_published_timestamp_seconds";
/// Two busy cores may hold a client up.
const SLACK: f64 = 2.0;

/// One scrape of a client.
struct Scrape(Vec<Sample>);

impl Scrape {
    async fn of(service: &Service) -> Step<Self> {
        let body = service
            .request("GET", "/metrics", Limits::PATIENT)
            .await?
            .map_err(Failure::violated)?;
        let text = String::from_utf8_lossy(&body);
        Sample::all(&text).map(Self).map_err(|line| {
            Failure::violated(format!("{service} shows a line that is no metric: {line}"))
                .titled(&format!("{service} serves invalid metrics"))
        })
    }

    /// All series of that name together; `None` without any.
    fn sum(&self, name: &str) -> Option<f64> {
        let mut values = self
            .0
            .iter()
            .filter(|sample| sample.name() == name)
            .map(|sample| sample.value)
            .peekable();
        values.peek().is_some().then(|| values.sum())
    }

    /// What was asked of the cache until then, and when that was.
    fn asked(&self) -> (f64, f64) {
        let all = [METRICS.hits, METRICS.misses].iter().filter_map(|name| self.sum(name)).sum();
        (all, self.sum(PUBLISHED).unwrap_or_default())
    }
}

/// Waits until the client has published its figures twice, and gives the time between.
async fn interval(service: &Service, seconds: u32, place: Option<Place>) -> Step<f64> {
    let first = Scrape::of(service).await?;
    let missing: Vec<&str> =
        METRICS.names().into_iter().filter(|name| first.sum(name).is_none()).collect();
    if !missing.is_empty() {
        return Err(Failure::violated(format!("{service} does not show {}", missing.join(", ")))
            .titled(&format!("{service} lacks {} of its metrics", missing.len()))
            .fixed_by("Turn the client's metrics on."));
    }
    let (before, published) = first.asked();
    // Something that the next figures must have in them, and these never.
    service.thing("resource", 0).await?;
    let limit = Duration::from_secs_f64(f64::from(seconds) + SLACK);
    let (after, again) = Until::within(limit)
        .every(Duration::from_millis(200))
        .met::<_, Failure, _>(format!("{service} to publish its statistics again"), || async {
            let (asked, at) = Scrape::of(service).await?.asked();
            Ok(if at > published {
                Look::Ready((asked, at))
            } else {
                Look::NotYet(format!("{asked} requests in those of before"))
            })
        })
        .await
        .map_err(|failure| failure.pointing_to(place.clone()))?;
    let between = again - published;
    if (between - f64::from(seconds)).abs() > SLACK {
        return Err(Failure::violated(format!("{service} publishes them after {between:.1} s"))
            .titled(&format!("{service} publishes its statistics only after {between:.1} s"))
            .pointing_to(place));
    }
    if after <= before {
        return Err(Failure::violated(format!(
            "{service} publishes {after} requests, and had {before} before another one"
        )));
    }
    Ok(between)
}

/// Reads `/metrics` of each client until its cache figures change. The interval may differ by 2
/// seconds. Fix: Set `PublishIntervalSeconds` to {1}.
#[then(expr = "the clients publish their statistics every {int} seconds")]
async fn statistics_are_published_every(world: &mut World, seconds: u32) -> Step {
    let (services, place) = (
        cache_clients(world).await?,
        world.stage.place_of_service_setting("PublishIntervalSeconds"),
    );
    let times =
        try_join_all(services.iter().map(|service| interval(service, seconds, place.clone())))
            .await?;
    let times: Vec<String> = times.iter().map(|time| format!("{time:.1}")).collect();
    world.stage.note(format!(
        "{} clients publish their statistics after {} s",
        times.len(),
        times.join(", ")
    ));
    Ok(())
}
