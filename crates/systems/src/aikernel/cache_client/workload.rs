//! Generates the load under which the hit rate of the cache is measured.
//!
//! The clients are the pods of the example application of the built-in system `aikernel`. They
//! first fill the cache, and then request resources, a kind of cached item, some far more often
//! than others. The constants below were chosen before anything was measured, so they are not tuned
//! to reach a hit rate.

use super::{
    cache::Cache,
    catalogue::{CatalogueItem, ItemKind, pseudo_random},
};
use serde::Serialize;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time::interval};

/// The number of resources. Their texts have 100 to 12,800 bytes, and half of them are compressed.
/// Together they need 1.5 times the memory that the feature file gives Redis.
const RESOURCE_COUNT: u64 = 20_000;
/// The exponent of the Zipf distribution of requests. YCSB, the usual benchmark for key-value
/// stores, uses the same.
const ZIPF_EXPONENT: f64 = 0.99;
/// The number of requests of all clients together.
const REQUEST_COUNT: u64 = 30_000;
/// The seed of the pseudo-random sequences.
const SEED: u64 = 24;
const TASKS_PER_CLIENT: u64 = 4;
/// The time between two requests of a task. With four tasks, a client makes 1000 requests a second.
const REQUEST_INTERVAL: Duration = Duration::from_millis(4);

/// One client's share of work that several clients do together.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkShare {
    /// The index of this client, from 0.
    pub(crate) client_index: u64,
    /// The number of clients.
    pub(crate) client_count: u64,
}

/// The result of one client's share of a workload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct WorkloadTally {
    /// The number of resources in the whole workload.
    resources: u64,
    /// The writes that Redis accepted, or the reads that were cache hits.
    done: u64,
    /// The writes that failed, or the reads that were cache misses.
    not: u64,
    took_ms: u64,
}

/// The result of one task. A read succeeds if it is a cache hit.
#[derive(Default)]
struct TaskCounts {
    succeeded: u64,
    failed: u64,
}

/// Writes this client's share of the resources to the cache.
///
/// The least recently used resource comes first, so the cache ends up as if it had been in use for
/// a long time.
pub(crate) async fn fill(cache: &Arc<Cache>, share: WorkShare) -> WorkloadTally {
    let ids = Arc::new(Popularity::new().by_last_use());
    run_tasks(|task_index| write_resources(Arc::clone(cache), Arc::clone(&ids), share, task_index))
        .await
}

/// Makes this client's share of the requests, choosing resources by their popularity.
pub(crate) async fn request_resources(cache: &Arc<Cache>, share: WorkShare) -> WorkloadTally {
    let popularity = Arc::new(Popularity::new());
    run_tasks(|task_index| {
        read_resources(Arc::clone(cache), Arc::clone(&popularity), share, task_index)
    })
    .await
}

/// Runs this client's tasks concurrently and adds up their counts. `new_task` is given the index of
/// each task.
async fn run_tasks<Task>(new_task: impl Fn(u64) -> Task) -> WorkloadTally
where
    Task: Future<Output = TaskCounts> + Send + 'static,
{
    let began = Instant::now();
    let mut tasks = JoinSet::new();
    for index in 0..TASKS_PER_CLIENT {
        tasks.spawn(new_task(index));
    }

    let mut tally = WorkloadTally { resources: RESOURCE_COUNT, ..WorkloadTally::default() };
    for counts in tasks.join_all().await {
        tally.done += counts.succeeded;
        tally.not += counts.failed;
    }
    tally.took_ms = u64::try_from(began.elapsed().as_millis()).unwrap_or(u64::MAX);
    tally
}

/// Writes one task's share of `ids`. The tasks of all clients take the ids in turn.
async fn write_resources(
    cache: Arc<Cache>,
    ids: Arc<Vec<u64>>,
    share: WorkShare,
    task_index: u64,
) -> TaskCounts {
    let stride = usize::try_from(share.client_count * TASKS_PER_CLIENT).unwrap_or(usize::MAX);
    let first_position =
        usize::try_from(share.client_index * TASKS_PER_CLIENT + task_index).unwrap_or(usize::MAX);

    let mut counts = TaskCounts::default();
    for &id in ids.iter().skip(first_position).step_by(stride) {
        let item = CatalogueItem { kind: ItemKind::Resource, id };
        let text = item.load();
        match cache.store(item, &text).await {
            Ok(()) => counts.succeeded += 1,
            Err(_) => counts.failed += 1,
        }
    }
    counts
}

/// Makes one task's share of the requests, at a steady rate.
async fn read_resources(
    cache: Arc<Cache>,
    popularity: Arc<Popularity>,
    share: WorkShare,
    task_index: u64,
) -> TaskCounts {
    let mut tick = interval(REQUEST_INTERVAL);
    let mut random = pseudo_random(SEED + share.client_index * TASKS_PER_CLIENT + task_index);
    let request_count = REQUEST_COUNT / share.client_count / TASKS_PER_CLIENT;

    let mut counts = TaskCounts::default();
    for _ in 0..request_count {
        tick.tick().await;
        random = pseudo_random(random);
        let item = CatalogueItem { kind: ItemKind::Resource, id: popularity.pick(random) };
        if cache.get(item).await.from_cache {
            counts.succeeded += 1;
        } else {
            counts.failed += 1;
        }
    }
    counts
}

/// Scales a random number to the range from 0 to 1.
fn to_fraction(random: u64) -> f64 {
    random as f64 / u64::MAX as f64
}

/// The Zipf distribution of requests over resources. Resource 0 is the most popular.
struct Popularity {
    /// For each id, the sum of the weights of this resource and all more popular ones.
    cumulative_weights: Vec<f64>,
}

impl Popularity {
    fn new() -> Self {
        let mut cumulative_weights = Vec::new();
        let mut sum = 0.0;
        for rank in 1..=RESOURCE_COUNT {
            sum += (rank as f64).powf(-ZIPF_EXPONENT);
            cumulative_weights.push(sum);
        }
        Self { cumulative_weights }
    }

    /// Maps a uniformly random number to the id of a resource.
    fn pick(&self, random: u64) -> u64 {
        let total_weight = self.cumulative_weights.last().copied().unwrap_or_default();
        let target = to_fraction(random) * total_weight;
        let id = self.cumulative_weights.partition_point(|sum| *sum < target) as u64;
        id.min(RESOURCE_COUNT - 1)
    }

    /// Returns the ids of all resources, the least recently used first.
    fn by_last_use(&self) -> Vec<u64> {
        let mut idle_times: Vec<(f64, u64)> =
            (0..self.cumulative_weights.len()).map(|id| (self.idle_time(id), id as u64)).collect();
        idle_times.sort_by(|(left, _), (right, _)| right.total_cmp(left));
        idle_times.into_iter().map(|(_, id)| id).collect()
    }

    /// Draws the time since the last request for a resource from an exponential distribution. A
    /// less popular resource tends to have been idle for longer.
    fn idle_time(&self, id: usize) -> f64 {
        let weight_before = if id == 0 { 0.0 } else { self.cumulative_weights[id - 1] };
        let weight = self.cumulative_weights[id] - weight_before;
        // For a uniform `random`, `-ln(random) / weight` is exponential with the rate `weight`.
        let seed_of_resource = SEED ^ !(id as u64);
        let random = to_fraction(pseudo_random(seed_of_resource));
        -random.ln() / weight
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
            state = pseudo_random(state);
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
