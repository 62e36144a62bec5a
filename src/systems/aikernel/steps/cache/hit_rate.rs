//! How much of what clients ask for is in the cache while more is asked for than it can hold.

use super::{Service, Status, Use};
use crate::{
    scenario::steps::{Failure, Step, World, redis::memory::figure},
    survival::traffic::Limits,
    systems::aikernel::steps::cache::cache_clients,
};
use cucumber::{then, when};
use futures::future::try_join_all;
use serde::Deserialize;
use std::time::Duration;

/// A share of the work takes a client seconds, and on a loaded machine far longer.
const LIMITS: Limits = Limits { connect_ms: 5000, answer_ms: 120_000 };

/// What became of a part of the work, or of all of it.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
pub(super) struct Tally {
    /// Things that there are to be asked for.
    resources: u64,
    /// Requests that the cache answered.
    done: u64,
    /// Those that it did not.
    not: u64,
    took_ms: u64,
}

/// What clients asked for, and what that did to Redis.
#[derive(Clone, Copy, Debug)]
pub(super) struct Demand {
    tally: Tally,
    keys: u64,
    evicted: u64,
}

/// Lets the clients do a part of the work each, all at once.
async fn share(services: &[Service], path: &str) -> Step<Tally> {
    let of = services.len();
    let parts = services.iter().enumerate().map(|(number, service)| async move {
        service
            .ask::<Tally>("POST", &format!("{path}/{number}/{of}"), LIMITS)
            .await?
            .map_err(Failure::violated)
    });
    let parts = try_join_all(parts).await?;
    Ok(parts.iter().fold(Tally::default(), |all, part| Tally {
        resources: part.resources,
        done: all.done + part.done,
        not: all.not + part.not,
        took_ms: all.took_ms.max(part.took_ms),
    }))
}

/// Makes the clients request more items than the cache can hold, some of them far more often than
/// others.
#[when("clients request more items than the cache can hold")]
async fn clients_ask_for_more(world: &mut World) -> Step {
    let services = cache_clients(world).await?;
    let filled = share(&services, "/workload/fill").await?;
    if filled.not > 0 {
        let seen = format!("Redis did not take {} of {} writes", filled.not, filled.resources);
        if world.setting("maxmemory-policy").await? != "noeviction" {
            return Err(Failure::broken(seen));
        }
        let failure =
            Failure::violated(format!("{seen}: with noeviction a full cache refuses new entries"))
                .titled("with noeviction, a full cache refuses new entries");
        return Err(failure
            .pointing_to(world.stage.place_of_setting(&["maxmemory-policy"]))
            .needing_setting("maxmemory-policy", "allkeys-lru"));
    }
    let statuses = || try_join_all(services.iter().map(|service| service.get::<Status>("/redis")));
    let endpoint = world.endpoint(0).await?;
    let (before, connected) = (figure(world, &endpoint, "evicted_keys").await?, statuses().await?);
    let tally = share(&services, "/workload/ask").await?;
    if let Some((service, _)) = services
        .iter()
        .zip(connected.iter().zip(statuses().await?))
        .find(|(_, (before, now))| before.attempts != now.attempts)
    {
        return Err(Failure::broken(format!("{service} lost Redis while it was measured")));
    }
    let evicted = figure(world, &endpoint, "evicted_keys").await? - before;
    let keys = world.command(&endpoint, &["DBSIZE"]).await?.as_u64().unwrap_or(0);
    world.state.get_mut::<Use>().demand = Some(Demand { tally, keys, evicted });
    Ok(())
}

/// Checks the hit rate of those requests. It only counts if Redis had to evict keys meanwhile.
#[then(expr = "the hit rate is at least {int} percent")]
async fn the_hit_rate_is_at_least(world: &mut World, wanted: u32) -> Step {
    let Some(Demand { tally, keys, evicted }) = world.state.get::<Use>().demand else {
        return Err(Failure::broken("no earlier step let clients ask for anything"));
    };
    let requests = tally.done + tally.not;
    if requests == 0 {
        return Err(Failure::broken("clients asked for nothing"));
    }
    let percent = tally.done as f64 * 100.0 / requests as f64;
    let seconds = Duration::from_millis(tally.took_ms).as_secs_f64();
    let words = format!(
        "{percent:.1} percent of {requests} requests in {seconds:.0} s were answered by the cache"
    );
    if percent < f64::from(wanted) {
        let failure = Failure::violated(words)
            .titled(&format!("the hit rate is {percent:.1} percent, expected at least {wanted}"))
            .pointing_to(world.stage.place_of_service_setting("ResourceCacheTtlSeconds"));
        let evicts = world
            .stage
            .redis()?
            .role
            .server
            .config
            .value("maxmemory-policy")
            .is_some_and(|policy| policy != "noeviction");
        // Entries that were cached and not evicted have expired.
        let have_expired = evicts && evicted == 0 && tally.done > 0;
        return Err(if have_expired {
            failure.fixed_by("Raise `ResourceCacheTtlSeconds`.")
        } else {
            failure
        });
    }
    // A cache that holds everything has all answers, which proves nothing.
    if evicted == 0 || keys >= tally.resources {
        return Err(Failure::broken(format!(
            "{words}, which held {keys} of {} things and evicted {evicted}",
            tally.resources
        )));
    }
    world.stage.note(format!(
        "{words}, of at least {wanted}; it held {keys} of {} things and evicted {evicted} \
         meanwhile",
        tally.resources
    ));
    Ok(())
}
