//! Steps about the PodDisruptionBudget of Redis.

use crate::{
    steps::{Failure, Step, World},
    wait::{Look, Until},
};
use cucumber::then;

/// Reads the PodDisruptionBudget's status. It must cover this many pods, and keep more than half of them.
#[then(expr = "the budget keeps a majority of {int} available")]
async fn the_budget_keeps_a_majority(world: &mut World, pods: u64) -> Step {
    let (target, budgets) = (world.stage.target().await?, world.stage.redis()?.role.budgets);
    let budget = budgets.first().ok_or_else(|| Failure::absent("no PodDisruptionBudget selects Redis"))?;
    let wait = Until::within(world.stage.patience()).on(target.changes());
    let counted = wait.met::<_, Failure, _>(format!("{budget} to cover {pods} pods"), || async {
        let status = target.get(budget).await?.unwrap_or_default()["status"].take();
        Ok(match status["desiredHealthy"].as_u64() {
            Some(kept) if status["expectedPods"] == pods => Look::Ready(kept),
            _ => Look::NotYet(format!("it covers {}", status["expectedPods"])),
        })
    });
    let place = world.stage.place_around(|_| vec![budget.clone()], "/spec/minAvailable");
    match counted.await.map_err(|failure| failure.pointing_to(place.clone()))? {
        kept if kept > pods / 2 => Ok(()),
        kept => {
            Err(Failure::violated(format!("{budget} keeps {kept} of {pods} pods, so a drain may evict the majority")).pointing_to(place))
        }
    }
}
