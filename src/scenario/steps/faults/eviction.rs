//! Steps about evictions and what a disruption budget allows.

use super::node::last_victim;
use crate::{
    base::wait::{Look, Until},
    manifest::{ObjectKey, Place, json::holds},
    plan::spec::declare,
    scenario::steps::{Failure, Premise, Step, World, stage::Stage},
    survival::{
        Event,
        fault::key_of,
        run::{Run, Victim},
    },
    targets::{Capability, Target, TargetError},
};
use cucumber::{then, when};
use serde::Deserialize;
use std::time::Duration;

/// A moment after pods or a budget have changed, its status says so.
const COUNTED: Duration = Duration::from_secs(10);

declare!(a_redis_is_evicted: InjectsFault);
/// Evicts one Redis pod as a drain does, so that a PodDisruptionBudget can refuse it.
#[when("a Redis is evicted")]
async fn a_redis_is_evicted(world: &mut World) -> Step {
    world.stage.target().await?.capability(Capability::DisruptionBudgets).await?;
    world.steady_run().await?;
    // A budget that has not seen the last pod allows one eviction too many, or none.
    let pods = world.stage.redis_pods().await?.len();
    let has_counted = |status: &Status| {
        status.current_healthy == status.expected_pods
            && usize::try_from(status.current_healthy).is_ok_and(|healthy| healthy >= pods)
    };
    for budget in &world.stage.redis()?.role.budgets {
        let counted =
            world.stage.await_budget(budget, "count every Redis as healthy", has_counted).await;
        counted.map_err(|failure| failure.undecided_if(Some("no Redis was evicted".into())))?;
    }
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
        Until::within(COUNTED)
            .every(Duration::from_millis(200))
            .met("one Redis to be evicted", poll)
            .await
    };
    world.inject_with(Some(Event::NodeDrained), evict).await
}

/// Tries to evict each of the other Redis pods. The PodDisruptionBudget must refuse every attempt.
/// Fix without a budget: Give the Redis pods a `PodDisruptionBudget` with `maxUnavailable: 1`. Fix
/// with a budget of minAvailable: Raise `minAvailable` to one less than the number of pods that the
/// budget selects. Fix otherwise: Give the budget `maxUnavailable: 1`.
#[then("the eviction of a second Redis is refused")]
async fn no_other_may_be_evicted(world: &mut World) -> Step {
    let target = world.stage.target().await?;
    let first = last_victim(world.run().await?.as_ref())?.pod;
    let pods = world.stage.redis_pods().await?;
    let others = || pods.iter().filter(|pod| pod["metadata"]["name"] != first.as_str());
    if pods.iter().any(|pod| pod["metadata"]["name"] == first.as_str() && holds(pod, "Ready")) {
        return Err(Failure::broken(format!(
            "{first} was back before another one could be evicted"
        )));
    }
    world.premise(Premise::AtLeastOne("other Redis pod"), others().next().is_some());
    world.asks_one_workload()?;
    for pod in others() {
        match target.evict(&key_of(pod)).await {
            Err(TargetError::Kept { reason, .. }) => world.stage.note(reason),
            Ok(()) => {
                return Err(Failure::violated(format!(
                    "{} was evicted while {first} was away",
                    key_of(pod)
                ))
                .titled(&format!(
                    "no disruption budget kept {} from being evicted while {first} was away",
                    key_of(pod).name
                ))
                .pointing_to(world.stage.place_of_budget()));
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

/// Reads the PodDisruptionBudget's status: how many pods must stay healthy, and how many it covers.
/// Fix without a budget: Give the Redis pods a `PodDisruptionBudget` with `minAvailable: {1}`.
/// Fix otherwise: Let one budget cover exactly the {2} Redis pods and keep {1} of them.
#[then(expr = "the budget keeps {int} of {int} available")]
async fn the_budget_keeps_available(world: &mut World, available: i32, all: i32) -> Step {
    let (redis, place) = (world.stage.redis()?, world.stage.place_of_budget());
    let [budget] = &redis.role.budgets[..] else {
        return Err(Failure::violated(format!(
            "{} budgets are for Redis",
            redis.role.budgets.len()
        ))
        .pointing_to(place));
    };
    let keeps =
        |status: &Status| (status.desired_healthy, status.expected_pods) == (available, all);
    world.stage.await_budget(budget, &format!("keep {available} of {all}"), keeps).await.map(drop)
}

/// Reads the PodDisruptionBudget's status. It must cover this many pods, and keep more than half of
/// them. Fix with a budget of minAvailable: Raise `minAvailable` to a majority when you scale to
/// {1} pods, and lower it when you scale down. Fix without a budget: Give the Redis pods a
/// `PodDisruptionBudget` with `maxUnavailable: 1`. Fix otherwise: Give the budget
/// `maxUnavailable: 1`.
#[then(expr = "the budget keeps a majority of {int} available")]
async fn the_budget_keeps_a_majority(world: &mut World, pods: i32) -> Step {
    let budgets = world.stage.redis()?.role.budgets;
    let budget =
        budgets.first().ok_or_else(|| Failure::absent("no PodDisruptionBudget selects Redis"))?;
    let kept = world
        .stage
        .await_budget(budget, &format!("cover {pods} pods"), |status| status.expected_pods == pods)
        .await?
        .desired_healthy;
    if kept > pods / 2 {
        return Ok(());
    }
    let failure = Failure::violated(format!(
        "{budget} keeps {kept} of {pods} pods, so a drain may evict the majority"
    ))
    .titled(&format!("the disruption budget keeps {kept} of {pods} pods, expected a majority"));
    Err(failure
        .pointing_to(world.stage.place_around(|_| vec![budget.clone()], "/spec/minAvailable")))
}

#[derive(Deserialize)]
struct PodDisruptionBudget {
    status: Option<Status>,
}

/// In k8s-openapi, the types of these fields depend on the Kubernetes version that a team's crate
/// chooses.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Status {
    current_healthy: i32,
    desired_healthy: i32,
    expected_pods: i32,
}

impl Stage {
    async fn await_budget(
        &self,
        budget: &ObjectKey,
        what: &str,
        fits: impl Fn(&Status) -> bool,
    ) -> Step<Status> {
        let poll = async |target: &dyn Target| {
            let live: Option<PodDisruptionBudget> =
                target.get(budget).await?.map(serde_json::from_value).transpose()?;
            let status = live.and_then(|live| live.status).unwrap_or_default();
            let seen = format!(
                "it keeps {} of {}, and {} are healthy",
                status.desired_healthy, status.expected_pods, status.current_healthy
            );
            Ok(if fits(&status) { Look::Ready(status) } else { Look::NotYet(seen) })
        };
        self.watch(self.default_timeout(), format!("{budget} to {what}"), poll)
            .await
            .map_err(|late| late.pointing_to(self.place_of_budget()))
    }

    /// The location of Redis' budget, or of its workload if it has none.
    fn place_of_budget(&self) -> Option<Place> {
        self.place_around(|redis| redis.role.budgets.clone(), "/spec")
    }
}
