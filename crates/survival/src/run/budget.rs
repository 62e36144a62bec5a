//! Decides how much data an event may write.
//!
//! Some events, such as `memory-full`, fill Redis with data. All of them in one process share one
//! budget of memory and disk space, and each waits for its share. If an event's data set exceeds
//! the whole budget, the event writes a smaller sample instead, and its measurements are scaled to
//! the full size.

use super::{SurvivalPlan, SurvivalRun};
use crate::{Result, SurvivalError};
use redis_conformance_observation::capacity::{Capacity, format_size, scale};
use std::sync::OnceLock;
use tokio::sync::{Semaphore, SemaphorePermit};

const MIB: u64 = 1 << 20;
const DEFAULT_BUDGET_BYTES: u64 = 8 << 30;
const MAX_SAMPLE_BYTES: u64 = 256 * MIB;
const MIN_SAMPLE_BYTES: u64 = 8 * MIB;

/// The first event that needs the budget decides its size.
static BUDGET: OnceLock<DataBudget> = OnceLock::new();

/// The memory and disk space that the events of this process may use at the same time.
struct DataBudget {
    bytes: u64,
    /// One permit per MiB.
    permits: Semaphore,
}

impl DataBudget {
    fn new(bytes: u64) -> Self {
        Self { bytes, permits: Semaphore::new(permit_count(bytes) as usize) }
    }

    /// Waits until `bytes` of the budget are free. They stay reserved until the permit is dropped.
    async fn acquire(&self, bytes: u64) -> Result<SemaphorePermit<'_>> {
        let permit = self.permits.acquire_many(permit_count(bytes)).await;
        permit.map_err(|error| SurvivalError::Undecided(error.to_string()))
    }
}

/// Returns the number of whole MiB in `bytes`. A number that overflows `u32` is replaced by one
/// that a [`Semaphore`] accepts.
fn permit_count(bytes: u64) -> u32 {
    u32::try_from(bytes / MIB).unwrap_or(u32::MAX >> 3)
}

/// Returns how many bytes to write for a data set of `full_bytes`: all of them, or a sample.
/// Returns `None` if the budget is too small even for a sample.
fn affordable_bytes(full_bytes: u64, cost_per_byte: u64, budget_bytes: u64) -> Option<u64> {
    let max_bytes = budget_bytes / cost_per_byte;
    if full_bytes <= max_bytes {
        Some(full_bytes)
    } else if max_bytes >= MIN_SAMPLE_BYTES {
        Some(max_bytes.min(MAX_SAMPLE_BYTES))
    } else {
        None
    }
}

/// Returns the size of a full data set: the `configured` one, or else 70% of the memory limit,
/// which leaves room for a fork. It is at most 90% of `maxmemory`, so that no key is evicted.
/// Returns `None` if none of the three is set.
pub fn full_data_size(
    configured: Option<u64>,
    memory_limit: Option<u64>,
    maxmemory: Option<u64>,
) -> Option<u64> {
    // `scale(bytes, 7, 10)` is 7/10 of `bytes`.
    let below_memory_limit = memory_limit.map(|bytes| scale(bytes, 7, 10));
    let below_maxmemory = maxmemory.map(|bytes| scale(bytes, 9, 10));

    let wanted = configured.or(below_memory_limit);
    [wanted, below_maxmemory].into_iter().flatten().min()
}

/// Returns the [`full_data_size`] under these limits and `--data-size`.
pub(crate) fn data_size(plan: &SurvivalPlan, limits: &Capacity) -> Option<u64> {
    let configured = plan.config.data_size.map(|size| size.as_u64());
    full_data_size(configured, limits.memory_limit_bytes, limits.maxmemory_bytes)
}

/// Waits for a share of the budget, and returns how much to write: `full_bytes`, or a sample.
/// One byte of data uses `cost_per_byte` of the budget on the master and on each replica.
pub(crate) async fn reserve(run: &SurvivalRun, full_bytes: u64, cost_per_byte: u64) -> Result<u64> {
    // Use only a third of the free memory and disk space. The `gate` command tests two versions
    // of the manifests at once, and the machine has other work too.
    let free_bytes = run.target().room().await?;
    let available = free_bytes / 3;
    let wanted = run.plan.config.data_budget.map_or(DEFAULT_BUDGET_BYTES, |size| size.as_u64());
    let budget = BUDGET.get_or_init(|| DataBudget::new(wanted.min(available)));

    let copies = 1 + run.view().replicas_of(&run.master()).count() as u64;
    let total_cost_per_byte = cost_per_byte * copies;
    let Some(bytes) = affordable_bytes(full_bytes, total_cost_per_byte, budget.bytes) else {
        return Err(SurvivalError::Untested(format!(
            "the data budget of {} is too small for a sample: free memory and disk, or raise \
             --data-budget",
            format_size(budget.bytes)
        )));
    };

    // Release any earlier share before waiting for the new one.
    run.filling.hold(None);
    let share = run.poll_during(budget.acquire(bytes * total_cost_per_byte)).await?;
    run.filling.hold(Some(share));

    let is_sample = bytes < full_bytes;
    run.recorder.update_capacity(|capacity| {
        capacity.predicted_for_bytes = is_sample.then_some(full_bytes);
    });
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn no_data_set_exceeds_the_budget(full in 1..1u64 << 40, cost in 3..150u64, budget in 0..1u64 << 34) {
            match affordable_bytes(full, cost, budget) {
                Some(bytes) => prop_assert!(bytes * cost <= budget && (bytes == full || bytes <= MAX_SAMPLE_BYTES && full * cost > budget)),
                None => prop_assert!(MIN_SAMPLE_BYTES * cost > budget),
            }
        }
    }
}
