//! The memory and disk that all events of this process share, and how much data each of them
//! writes.

use super::Run;
use crate::survival::{
    Capacity, Error, Result,
    capacity::{scale, size},
};
use std::sync::OnceLock;
use tokio::sync::Semaphore;

const DEFAULT_BUDGET: u64 = 8 << 30;
/// The data set that stands for one above the budget.
const SAMPLE: u64 = 256 << 20;
const SMALLEST_SAMPLE: u64 = 8 << 20;
const MIB: u64 = 1 << 20;

/// Its size in bytes, and one permit per MiB.
static BUDGET: OnceLock<(u64, Semaphore)> = OnceLock::new();

/// The bytes to write for a data set of `full` bytes that costs `cost` times its size.
fn affordable(full: u64, cost: u64, budget: u64) -> Option<u64> {
    let most = budget / cost;
    if full <= most {
        Some(full)
    } else {
        Some(most.min(SAMPLE)).filter(|sample| *sample >= SMALLEST_SAMPLE)
    }
}

impl Run {
    /// The user's data size, or else what fits without eviction and with room for a fork.
    pub(in crate::survival) fn data_size(&self, limits: &Capacity) -> Option<u64> {
        let below_maxmemory = limits.maxmemory_bytes.map(|bytes| scale(bytes, 9, 10));
        let wanted = self
            .plan
            .config
            .data_size
            .map(|size| size.as_u64())
            .or(limits.memory_limit_bytes.map(|bytes| scale(bytes, 7, 10)));
        wanted.into_iter().chain(below_maxmemory).min()
    }

    /// Waits for a share of the budget and returns how much to write: `full`, or a sample. Each
    /// copy costs `cost` times its size.
    pub(in crate::survival) async fn reserve(&self, full: u64, cost: u64) -> Result<u64> {
        // `gate` tests two versions at once, and the user has other work.
        let room = self.target().room().await? / 3;
        let wanted = self.plan.config.data_budget.map_or(DEFAULT_BUDGET, |size| size.as_u64());
        let permits = |bytes: u64| u32::try_from(bytes / MIB).unwrap_or(u32::MAX >> 3);
        let (budget, shares) = BUDGET
            .get_or_init(|| (wanted.min(room), Semaphore::new(permits(wanted.min(room)) as usize)));
        let cost = cost * (1 + self.view().replicas_of(&self.master()).count() as u64);
        let bytes = affordable(full, cost, *budget).ok_or_else(|| {
            Error::Untested(format!(
                "the data budget of {} is too small for a sample: free memory and disk, or raise \
                 --data-budget",
                size(*budget)
            ))
        })?;
        self.share.take();
        let share = self.during(async {
            shares
                .acquire_many(permits(bytes * cost))
                .await
                .map_err(|error| Error::Undecided(error.to_string()))
        });
        self.share.replace(Some(share.await?));
        self.measure(|capacity| capacity.predicted_for_bytes = (bytes < full).then_some(full));
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn no_data_set_exceeds_the_budget(full in 1..1u64 << 40, cost in 3..150u64, budget in 0..1u64 << 34) {
            match affordable(full, cost, budget) {
                Some(bytes) => prop_assert!(bytes * cost <= budget && (bytes == full || bytes <= SAMPLE && full * cost > budget)),
                None => prop_assert!(SMALLEST_SAMPLE * cost > budget),
            }
        }
    }
}
