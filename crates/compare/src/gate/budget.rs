//! Divides the pods of `--jobs` among the runs of `verify` that `gate` starts to compare the
//! manifests before and after a change.

use anyhow::Context as _;
use std::cell::Cell;
use tokio::sync::{Semaphore, SemaphorePermit};

/// The Redis and Sentinel pods that may run at once. Runs get their pods in the order in which they
/// ask for them.
pub(super) struct PodBudget {
    total: usize,
    free: Semaphore,
    /// How many pods the waiting and the running runs could use together.
    demand: Cell<usize>,
}

/// The pods of one run. Dropping it gives them back.
pub(super) struct PodShare<'b> {
    pub(super) pods: usize,
    _permit: SemaphorePermit<'b>,
    _demand: PodDemand<'b>,
}

/// The pods that one run could use. They count in [`PodBudget::demand`] until this is dropped.
struct PodDemand<'b> {
    /// The demand of all runs, including this one.
    of_all_runs: &'b Cell<usize>,
    pods: usize,
}

impl<'b> PodDemand<'b> {
    fn add(sum: &'b Cell<usize>, pods: usize) -> Self {
        sum.set(sum.get() + pods);
        Self { of_all_runs: sum, pods }
    }

    fn of_other_runs(&self) -> usize {
        self.of_all_runs.get() - self.pods
    }
}

impl Drop for PodDemand<'_> {
    fn drop(&mut self) {
        self.of_all_runs.set(self.of_other_runs());
    }
}

impl PodBudget {
    pub(super) fn new(total: usize) -> Self {
        Self { total, free: Semaphore::new(total), demand: Cell::new(0) }
    }

    /// Waits for up to `wanted` pods. A run may take the pods that the other runs do not want, and
    /// always half of the total, so that both versions run side by side.
    pub(super) async fn take(&self, wanted: usize) -> anyhow::Result<PodShare<'_>> {
        let demand = PodDemand::add(&self.demand, wanted.min(self.total));
        // Lets the runs that start together with this one add their demand first.
        tokio::task::yield_now().await;

        let unclaimed = self.total.saturating_sub(demand.of_other_runs());
        let allowed = unclaimed.max(self.total / 2);
        let pods = wanted.min(allowed).max(1);

        let permits = u32::try_from(pods).context("--jobs is too large")?;
        let permit = self.free.acquire_many(permits).await.context("no run can start")?;
        Ok(PodShare { pods, _permit: permit, _demand: demand })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::future::join_all;
    use std::time::Duration;

    /// The pods of each run, and the most that were in use at once.
    async fn divide(total: usize, wanted: &[usize]) -> (Vec<usize>, usize) {
        let budget = PodBudget::new(total);
        let most = Cell::new(0);
        let run = async |wanted: &usize| {
            let share = budget.take(*wanted).await.unwrap();
            most.set(most.get().max(total - budget.free.available_permits()));
            redis_conformance_base::wait::pause(Duration::from_secs(1)).await;
            share.pods
        };

        let shares = join_all(wanted.iter().map(run)).await;
        assert_eq!((budget.demand.get(), budget.free.available_permits()), (0, total));
        (shares, most.get())
    }

    #[rstest::rstest]
    #[case::alone(20, &[100], &[20], 20)]
    #[case::all_fit(20, &[8, 8, 1], &[8, 8, 1], 17)]
    #[case::the_base_is_cached(20, &[24, 3], &[17, 3], 20)]
    #[case::both_versions(20, &[24, 24], &[10, 10], 20)]
    #[case::many_deployments(20, &[24; 4], &[10; 4], 20)]
    #[case::one_at_a_time(1, &[24, 24], &[1, 1], 1)]
    #[tokio::test(start_paused = true)]
    async fn runs_share_the_pods(
        #[case] total: usize,
        #[case] wanted: &[usize],
        #[case] shares: &[usize],
        #[case] most: usize,
    ) {
        assert_eq!(divide(total, wanted).await, (shares.to_vec(), most));
    }
}
