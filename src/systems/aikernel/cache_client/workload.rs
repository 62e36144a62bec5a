//! What is asked of the cache to learn how often it has the answer. These numbers were written down
//! before anything was measured.

use super::{
    cache::Cache,
    catalogue::{Kind, Thing, mixed},
};
use serde::Serialize;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::interval};

/// Resources that are asked for, the most popular one first. With their texts of 100 to 12,800
/// bytes, half of them compressed, they need half as much memory again as the feature gives Redis.
const RESOURCES: u64 = 20_000;
/// How unevenly: the exponent of Zipf's law that YCSB, the usual benchmark of such stores, has for
/// its requests.
const SKEW: f64 = 0.99;
/// Of all clients together.
const REQUESTS: u64 = 30_000;
/// Where the sequence of requests begins.
const SEED: u64 = 24;
/// Each client asks so many things at once, and each of them again after so long: a thousand
/// requests a second.
const AT_ONCE: u64 = 4;
const AGAIN: Duration = Duration::from_millis(4);

/// One client among several that share the work.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Part {
    pub(crate) number: u64,
    pub(crate) of: u64,
}

/// What became of a part of the work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Tally {
    /// Resources that there are.
    resources: u64,
    /// Writes that Redis took, or requests that the cache could answer.
    done: u64,
    /// Those that it did not.
    not: u64,
    took_ms: u64,
}

/// Does a share of the work in several tasks; `one` does a single piece and returns whether the
/// cache did its part.
async fn share<F, W>(cache: &Arc<Cache>, one: F) -> Tally
where
    F: Fn(Arc<Cache>, u64) -> W,
    W: Future<Output = (u64, u64)> + Send + 'static,
{
    let began = Instant::now();
    let mut tasks = JoinSet::new();
    for task in 0..AT_ONCE {
        tasks.spawn(one(Arc::clone(cache), task));
    }
    let mut tally = Tally { resources: RESOURCES, ..Tally::default() };
    for (done, not) in tasks.join_all().await {
        tally.done += done;
        tally.not += not;
    }
    tally.took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    tally
}

/// Puts every resource into the cache once, in the order in which each would last have been asked
/// for, had it been in use for ever.
pub(crate) async fn fill(cache: &Arc<Cache>, part: Part) -> Tally {
    let order = Arc::new(Popularity::new().by_last_use());
    share(cache, |cache, task| {
        let order = Arc::clone(&order);
        async move {
            let (mut taken, mut refused) = (0, 0);
            let every = usize::try_from(part.of * AT_ONCE).unwrap_or(usize::MAX);
            let first = usize::try_from(part.number * AT_ONCE + task).unwrap_or(usize::MAX);
            for &id in order.iter().skip(first).step_by(every) {
                match cache.put(Thing { kind: Kind::Resource, id }).await.1 {
                    Ok(()) => taken += 1,
                    Err(_) => refused += 1,
                }
            }
            (taken, refused)
        }
    })
    .await
}

/// Asks for resources by their popularity.
pub(crate) async fn ask(cache: &Arc<Cache>, part: Part) -> Tally {
    let popularity = Arc::new(Popularity::new());
    share(cache, |cache, task| {
        let popularity = Arc::clone(&popularity);
        async move {
            let mut tick = interval(AGAIN);
            let (mut hits, mut misses) = (0, 0);
            let mut state = mixed(SEED + part.number * AT_ONCE + task);
            for _ in 0..REQUESTS / part.of / AT_ONCE {
                tick.tick().await;
                state = mixed(state);
                let answer =
                    cache.get(Thing { kind: Kind::Resource, id: popularity.pick(state) }).await;
                *(if answer.from_cache { &mut hits } else { &mut misses }) += 1;
            }
            (hits, misses)
        }
    })
    .await
}

/// A random number as one between 0 and 1.
fn share_of(random: u64) -> f64 {
    random as f64 / u64::MAX as f64
}

/// Up to which part of all requests each resource is asked for, those before it included.
struct Popularity(Vec<f64>);

impl Popularity {
    fn new() -> Self {
        let mut sum = 0.0;
        let weights = (1..=RESOURCES).map(|rank| {
            sum += (rank as f64).powf(-SKEW);
            sum
        });
        Self(weights.collect())
    }

    fn pick(&self, random: u64) -> u64 {
        let all = self.0.last().copied().unwrap_or_default();
        (self.0.partition_point(|sum| *sum < share_of(random) * all) as u64).min(RESOURCES - 1)
    }

    /// All resources, the one that was not asked for longest first: the time since then is longer
    /// the rarer that is, by the exponential law.
    fn by_last_use(&self) -> Vec<u64> {
        let popularity =
            |rank: usize| self.0[rank] - if rank == 0 { 0.0 } else { self.0[rank - 1] };
        let age = |rank: usize| -share_of(mixed(SEED ^ !(rank as u64))).ln() / popularity(rank);
        let mut ages: Vec<(f64, u64)> =
            (0..self.0.len()).map(|rank| (age(rank), rank as u64)).collect();
        ages.sort_by(|one, other| other.0.total_cmp(&one.0));
        ages.into_iter().map(|(_, id)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_popular_was_mostly_asked_for_last() {
        let order = Popularity::new().by_last_use();
        // How many were asked for later than each.
        let mut later = vec![usize::MAX; order.len()];
        for (place, id) in order.iter().rev().enumerate() {
            later[usize::try_from(*id).expect("a number")] = place;
        }
        assert!(later[0] < 100 && !later.contains(&usize::MAX), "{}", later[0]);
        let popular_and_old = later[..1000].iter().filter(|later| **later > 14_000).count();
        let rare_and_new = later[10_000..].iter().filter(|later| **later < 10_000).count();
        assert!(popular_and_old < 10 && rare_and_new > 1000, "{popular_and_old} {rare_and_new}");
    }

    #[test]
    fn requests_follow_zipf_s_law() {
        let (popularity, mut state, mut first, mut rest) = (Popularity::new(), SEED, [0_u32; 2], 0);
        for _ in 0..100_000 {
            state = mixed(state);
            match popularity.pick(state) {
                rank @ 0..=1 => first[usize::from(rank == 1)] += 1,
                _ => rest += 1,
            }
        }
        // The sum of 1/n^0.99 up to 20,000 is 11.0: the first has 9.1 percent of all requests, and
        // the second half as many.
        assert!(
            (8_700..9_500).contains(&first[0])
                && (4_300..4_900).contains(&first[1])
                && rest > 80_000,
            "{first:?} {rest}"
        );
    }
}
