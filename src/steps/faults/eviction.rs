//! Steps about evictions and what a disruption budget allows.

use super::node::last_victim;
use crate::{
    fault::key_of,
    manifest::json::holds,
    steps::{
        Failure, Step, World,
        stage::{Stage, live::is_ending},
    },
    survival::{
        Event,
        run::{Run, Victim},
    },
    target::{Capability, TargetError},
    wait::{Look, Until},
};
use cucumber::{then, when};
use std::time::Duration;

/// A moment after pods or a budget have changed, its status says so.
const COUNTED: Duration = Duration::from_secs(10);

/// Evicts one Redis pod as a drain does, so that a PodDisruptionBudget can refuse it.
#[when("a Redis is evicted")]
async fn a_redis_is_evicted(world: &mut World) -> Step {
    world.stage.target().await?.capability(Capability::DisruptionBudgets).await?;
    world.steady_run().await?;
    world.stage.budgets_have_counted().await?;
    let evict = async |run: &Run| {
        let victim = run.choose(Victim::Redis).await?.swap_remove(0);
        let pod = run.deployment.key(&victim);
        run.begin_fault(&[victim], "is evicted");
        let poll = || async {
            match run.target().evict(&pod).await {
                Ok(()) => Ok(Look::Ready(())),
                Err(TargetError::Kept { reason, .. }) => Ok(Look::NotYet(reason)),
                Err(error) => Err(error.into()),
            }
        };
        Until::within(COUNTED).every(Duration::from_millis(200)).met("one Redis to be evicted", poll).await
    };
    world.inject_with(Some(Event::NodeDrained), evict).await
}

/// Tries to evict each of the other Redis pods. The PodDisruptionBudget must refuse every attempt.
#[then("no other Redis may be evicted while it is away")]
async fn no_other_may_be_evicted(world: &mut World) -> Step {
    let target = world.stage.target().await?;
    let first = last_victim(world.run().await?.as_ref())?.pod;
    let pods = world.stage.redis_pods().await?;
    let others = || pods.iter().filter(|pod| pod["metadata"]["name"] != first.as_str());
    if pods.iter().any(|pod| pod["metadata"]["name"] == first.as_str() && !is_ending(pod) && holds(pod, "Ready")) {
        return Err(Failure::broken(format!("{first} was back before another one could be evicted")));
    }
    for pod in others() {
        match target.evict(&key_of(pod)).await {
            Err(TargetError::Kept { reason, .. }) => world.stage.note(reason),
            Ok(()) => {
                return Err(Failure::violated(format!("{} was evicted while {first} was away", key_of(pod)))
                    .pointing_to(world.stage.place_of_budget()));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Reads the PodDisruptionBudget's status: how many pods must stay healthy, and how many it covers.
#[then(expr = "the budget keeps {int} of {int} available")]
async fn the_budget_keeps_available(world: &mut World, available: u64, all: u64) -> Step {
    let (target, redis, place) = (world.stage.target().await?, world.stage.redis()?, world.stage.place_of_budget());
    let [budget] = &redis.role.budgets[..] else {
        return Err(Failure::violated(format!("{} budgets are for Redis", redis.role.budgets.len())).pointing_to(place));
    };
    Until::within(COUNTED)
        .on(target.changes())
        .met::<_, Failure, _>(format!("{budget} to keep {available} of {all}"), || async {
            let status = target.get(budget).await?.map(|budget| budget["status"].clone()).unwrap_or_default();
            let (kept, of) = (&status["desiredHealthy"], &status["expectedPods"]);
            Ok(if *kept == available && *of == all { Look::Ready(()) } else { Look::NotYet(format!("it keeps {kept} of {of}")) })
        })
        .await
        .map_err(|failure| failure.pointing_to(place))
}

impl Stage {
    /// Waits until the budgets of Redis count all its pods as healthy: one that has not seen the last of them allows an eviction too many, or
    /// none.
    async fn budgets_have_counted(&mut self) -> Step {
        let (target, redis) = (self.target().await?, self.redis()?);
        for budget in &redis.role.budgets {
            Until::within(self.patience())
                .on(target.changes())
                .met::<_, Failure, _>(format!("{budget} to count every Redis as healthy"), || async {
                    let pods = redis.pods(target.as_ref()).await?.iter().filter(|pod| !is_ending(pod)).count();
                    let status = target.get(budget).await?.map(|budget| budget["status"].clone()).unwrap_or_default();
                    let (healthy, all) = (status["currentHealthy"].as_u64().unwrap_or_default(), status["expectedPods"].as_u64());
                    let counted = Some(healthy) == all && usize::try_from(healthy).is_ok_and(|healthy| healthy >= pods);
                    Ok(if counted { Look::Ready(()) } else { Look::NotYet(format!("it counts {healthy} of {pods}")) })
                })
                .await
                .map_err(|failure| failure.undecided_if(Some("no Redis was evicted".into())))?;
        }
        Ok(())
    }

    /// Where the budget of Redis stands, or its workload where it has none.
    fn place_of_budget(&self) -> Option<crate::manifest::Place> {
        self.place_around(|redis| redis.role.budgets.clone(), "/spec")
    }
}
