//! How soon every client sees what one of them has changed.

use super::{Service, Use};
use crate::{
    base::wait::{Look, Until, pause},
    scenario::steps::{Failure, Step, World},
    survival::traffic::Limits,
    systems::aikernel::steps::cache::cache_clients,
};
use cucumber::{given, then};
use futures::future::try_join_all;
use serde::Deserialize;
use std::time::Duration;

/// What a client has seen of things that change.
#[derive(Debug, Deserialize)]
struct Seen {
    /// Times that it read one of them.
    reads: u64,
    /// Those that the cache answered.
    hits: u64,
    /// From each change until it was seen; until now for one that was not.
    latencies_ms: Vec<u64>,
    /// The longest time from a change to an old answer from the cache. An older image of the client
    /// does not report it.
    stale_ms: Option<u64>,
}

/// A slow read makes a change late too. Only an old value in the cache points to the invalidation.
fn late_change(all: &[Seen], limit: Duration, words: String) -> Failure {
    if all
        .iter()
        .all(|seen| seen.stale_ms.is_some_and(|stale| Duration::from_millis(stale) < limit))
    {
        return Failure::late(format!(
            "{words}; no request made after the limit got an old value from the cache"
        ))
        .titled("a client sees a change too late");
    }
    Failure::violated(words)
        .titled("a client gets an old value from the cache after a change")
        .fixed_by("Let the client delete the cached entry whenever it changes the original.")
}

/// Each client's view, in the order of the clients.
async fn seen(services: &[Service]) -> Step<Vec<Seen>> {
    try_join_all(services.iter().map(|service| service.get("/watch"))).await
}

/// Makes the cache clients change and read values in the background. Later steps check how soon
/// each change is seen.
#[given("cached items keep changing while every client reads them")]
async fn cached_items_keep_changing(world: &mut World) -> Step {
    let services = cache_clients(world).await?;
    let of = services.len();
    for (number, service) in services.iter().enumerate() {
        service
            .request("POST", &format!("/watch/{number}/{of}"), Limits::PATIENT)
            .await?
            .map_err(Failure::broken)?;
    }
    Ok(())
}

/// Waits until every client gets answers from the cache again, for example after a failover.
/// Fix: List every Redis pod, or the Sentinels, in the connection string of each client.
#[then("every client reads from the cache again")]
async fn every_client_reads_again(world: &mut World) -> Step {
    let services = cache_clients(world).await?;
    let before = seen(&services).await?;
    let places = world.stage.containers_of_services()?.into_iter().map(|id| id.place);
    let waited = Until::within(world.stage.default_timeout())
        .every(Duration::from_millis(100))
        .met::<_, Failure, _>("every client to have an answer from the cache", || async {
            let now = seen(&services).await?;
            let mut without = services
                .iter()
                .zip(now.iter().zip(&before))
                .filter(|(_, (now, before))| now.hits == before.hits);
            Ok(without.next().map_or(Look::Ready(()), |(service, _)| {
                Look::NotYet(format!("{service} has none"))
            }))
        })
        .await;
    if let Err(mut late) = waited {
        let now = seen(&services).await.unwrap_or_default();
        let without = services
            .iter()
            .zip(now.iter().zip(&before))
            .find(|(_, (now, before))| now.hits == before.hits);
        if let Some((service, _)) = without {
            let title = format!("the client {service} no longer gets answers from the cache");
            late = late.titled_if_violated(&title).standing_at(service.address.clone());
        }
        return Err(late.standing_at(places));
    }
    world.state.get_mut::<Use>().back_after = world.fault.began().map(|began| began.elapsed());
    Ok(())
}

/// Watches the clients for three times as long. Fails if any of them sees a change later than this
/// limit.
#[then(expr = "every client sees each change within {int} seconds")]
async fn every_client_sees_each_change(world: &mut World, seconds: u64) -> Step {
    let services = cache_clients(world).await?;
    // Each thing has changed by then, and changes are seen or late.
    let limit = Duration::from_secs(seconds);
    pause(limit * 3).await;
    let all = seen(&services).await?;
    let mut latencies: Vec<u64> =
        all.iter().flat_map(|seen| seen.latencies_ms.iter().copied()).collect();
    latencies.sort_unstable();
    let (reads, hits) =
        all.iter().fold((0, 0), |(reads, hits), seen| (reads + seen.reads, hits + seen.hits));
    let Some(&longest) = latencies.last() else {
        return Err(Failure::broken("nothing has changed"));
    };
    // A client that never asks Redis sees every change at once.
    let uncached = services.iter().zip(&all).filter(|(_, seen)| seen.hits == 0);
    Failure::all(
        uncached.map(|(service, _)| {
            Failure::violated(format!("{service} had no answer from the cache"))
        }),
    )?;
    for (service, _) in services.iter().zip(&all).filter(|(_, seen)| seen.latencies_ms.is_empty()) {
        world.not_asked(format!("client {service}"), "reported no change");
    }
    let within = |percent: usize| latencies[(latencies.len() - 1) * percent / 100];
    let words = format!(
        "{} clients saw {} changes: half of them within {} ms, 99 of 100 within {} ms, the last \
         after {longest} ms",
        services.len(),
        latencies.len(),
        within(50),
        within(99)
    );
    if Duration::from_millis(longest) >= limit {
        let place = world.stage.containers_of_services()?.first().map(|id| id.place.clone());
        return Err(late_change(&all, limit, words).pointing_to(place));
    }
    let back = world.state.get::<Use>().back_after.map_or_else(String::new, |after| {
        format!(", and was back {:.1} s after the fault", after.as_secs_f64())
    });
    world.stage.note(format!(
        "{words} of at most {seconds} s; the cache had {} percent of {reads} answers{back}",
        hits * 100 / reads.max(1)
    ));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::steps::Circumstance;
    use rstest::rstest;

    #[rstest]
    #[case::only_a_wait(Some(20), true)]
    #[case::an_old_value(Some(5000), false)]
    #[case::not_reported(None, false)]
    fn only_a_scenario_without_an_old_value_may_run_again(
        #[case] stale_ms: Option<u64>,
        #[case] may_run_again: bool,
    ) {
        let all = [Some(0), stale_ms].map(|stale_ms| Seen {
            reads: 2,
            hits: 1,
            latencies_ms: vec![5240],
            stale_ms,
        });
        let failure = late_change(&all, Duration::from_secs(5), String::new());
        assert!(failure.is_violation());
        assert_eq!(failure.is_due_to(Circumstance::Late), may_run_again);
    }
}
