//! Steps that evict Redis pods, and check what a PodDisruptionBudget (a *budget*) allows.
//!
//! The docs of the steps are shown to users. A sentence with "Fix …:" in them is the advice for a
//! failed step, in which `{1}` stands for the step's first argument.

use super::node::last_victim;
use crate::steps::{Failure, Premise, StepResult, World, stage::ScenarioStage};
use cucumber::{then, when};
use redis_conformance_base::{
    capability::Capability,
    wait::{Look, Until},
};
use redis_conformance_manifest::{ObjectKey, Place, json::holds};
use redis_conformance_observation::events::Event;
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::{
    fault::key_of,
    run::{SurvivalRun, Victim, faults, inject},
};
use redis_conformance_target::{Target, TargetError};
use serde::Deserialize;
use serde_json::Value;
use std::time::Duration;

/// How long an eviction is retried. The status of a budget lags a moment behind a change of its
/// pods.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

declare!(a_redis_is_evicted: InjectsFault);
/// Evicts one Redis pod as a drain does, so that a PodDisruptionBudget can refuse it.
#[when("a Redis is evicted")]
async fn a_redis_is_evicted(world: &mut World) -> StepResult {
    world.stage.target().await?.capability(Capability::DisruptionBudgets).await?;
    world.await_steady_run().await?;

    // A budget's status lags behind its pods. Until it has counted the pod that started last, it
    // allows one eviction too many, or none at all.
    let pod_count = world.stage.redis_pods().await?.len();
    let has_counted_all_pods = |status: &BudgetStatus| status.counts_all_as_healthy(pod_count);
    for budget in &world.stage.redis()?.role.budgets {
        let wait_result = world
            .stage
            .await_budget(budget, "count every Redis as healthy", has_counted_all_pods)
            .await;
        // A timeout is inconclusive and not a violation, because no eviction has been tried yet.
        wait_result.map_err(|failure| failure.undecided_if(Some("no Redis was evicted".into())))?;
    }

    // An eviction may lose the same data as the drain of a node.
    world.inject_with(Some(Event::NodeDrained), evict_one_redis).await
}

async fn evict_one_redis(run: &SurvivalRun) -> StepResult {
    let mut victims = inject::choose_victims(run, Victim::Redis).await?;
    let victim = victims.swap_remove(0);
    let pod = run.deployment.key(&victim);
    faults::begin_fault(run, &[victim], "is evicted");
    Until::within(EVICTION_TIMEOUT)
        .every(POLL_INTERVAL)
        .met("one Redis to be evicted", || try_eviction(run.target(), &pod))
        .await
}

/// Makes one attempt to evict the pod. Returns `NotYet` if a budget refuses the eviction, which the
/// target reports as [`TargetError::Kept`].
async fn try_eviction(target: &dyn Target, pod: &ObjectKey) -> StepResult<Look<()>> {
    match target.evict(pod).await {
        Ok(()) => Ok(Look::Ready(())),
        Err(TargetError::Kept { reason, .. }) => Ok(Look::NotYet(reason)),
        Err(error) => Err(error.into()),
    }
}

/// Tries to evict each of the other Redis pods. The PodDisruptionBudget must refuse every attempt.
/// Fix without a budget: Give the Redis pods a `PodDisruptionBudget` with `maxUnavailable: 1`. Fix
/// with a budget of minAvailable: Raise `minAvailable` to one less than the number of pods that the
/// budget selects. Fix otherwise: Give the budget `maxUnavailable: 1`.
#[then("the eviction of a second Redis is refused")]
async fn no_other_may_be_evicted(world: &mut World) -> StepResult {
    let target = world.stage.target().await?;
    let evicted_pod = last_victim(world.get_or_start_run().await?.as_ref())?.pod;
    let pods = world.stage.redis_pods().await?;

    // A StatefulSet gives the replacement the name of the evicted pod. Once that replacement is
    // ready, the budget is right to allow another eviction, and this step can prove nothing.
    let (pods_with_evicted_name, other_pods): (Vec<&Value>, Vec<&Value>) =
        pods.iter().partition(|pod| pod["metadata"]["name"] == evicted_pod.as_str());
    let is_evicted_pod_back = pods_with_evicted_name.iter().any(|pod| holds(pod, "Ready"));
    if is_evicted_pod_back {
        let message = format!("{evicted_pod} was back before another one could be evicted");
        return Err(Failure::broken(message));
    }

    // Without another pod there is nothing to check, and the scenario cannot pass.
    world.require_premise(Premise::AtLeastOne("other Redis pod"), !other_pods.is_empty());
    world.record_other_workloads_unchecked()?;

    for pod in other_pods {
        let key = key_of(pod);
        match target.evict(&key).await {
            Err(TargetError::Kept { reason, .. }) => world.stage.note(reason),
            Err(error) => return Err(error.into()),
            Ok(()) => {
                let title = format!(
                    "no disruption budget kept {} from being evicted while {evicted_pod} was away",
                    key.name
                );
                return Err(Failure::violated(format!(
                    "{key} was evicted while {evicted_pod} was away"
                ))
                .titled(&title)
                .pointing_to(world.stage.place_of_budget()));
            }
        }
    }
    Ok(())
}

/// Reads the PodDisruptionBudget's status: how many pods must stay healthy, and how many it covers.
/// Fix without a budget: Give the Redis pods a `PodDisruptionBudget` with `minAvailable: {1}`.
/// Fix otherwise: Let one budget cover exactly the {2} Redis pods and keep {1} of them.
#[then(expr = "the budget keeps {int} of {int} available")]
async fn the_budget_keeps_available(
    world: &mut World,
    available: i32,
    pod_count: i32,
) -> StepResult {
    let redis = world.stage.redis()?;
    let place = world.stage.place_of_budget();
    let [budget] = &redis.role.budgets[..] else {
        let message = format!("{} budgets are for Redis", redis.role.budgets.len());
        return Err(Failure::violated(message).pointing_to(place));
    };

    let is_expected = |status: &BudgetStatus| {
        status.desired_healthy == available && status.expected_pods == pod_count
    };
    world
        .stage
        .await_budget(budget, &format!("keep {available} of {pod_count}"), is_expected)
        .await?;
    Ok(())
}

/// Reads the PodDisruptionBudget's status. It must cover this many pods, and keep more than half of
/// them. Fix with a budget of minAvailable: Raise `minAvailable` to a majority when you scale to
/// {1} pods, and lower it when you scale down. Fix without a budget: Give the Redis pods a
/// `PodDisruptionBudget` with `maxUnavailable: 1`. Fix otherwise: Give the budget
/// `maxUnavailable: 1`.
#[then(expr = "the budget keeps a majority of {int} available")]
async fn the_budget_keeps_a_majority(world: &mut World, pods: i32) -> StepResult {
    let budgets = world.stage.redis()?.role.budgets;
    let budget =
        budgets.first().ok_or_else(|| Failure::absent("no PodDisruptionBudget selects Redis"))?;
    let covers_all = |status: &BudgetStatus| status.expected_pods == pods;
    let status =
        world.stage.await_budget(budget, &format!("cover {pods} pods"), covers_all).await?;
    let kept_count = status.desired_healthy;
    if kept_count > pods / 2 {
        return Ok(());
    }

    let message =
        format!("{budget} keeps {kept_count} of {pods} pods, so a drain may evict the majority");
    let title =
        format!("the disruption budget keeps {kept_count} of {pods} pods, expected a majority");
    let place =
        world.stage.place_in_related_object(|_redis| vec![budget.clone()], "/spec/minAvailable");
    Err(Failure::violated(message).titled(&title).pointing_to(place))
}

#[derive(Deserialize)]
struct PodDisruptionBudget {
    status: Option<BudgetStatus>,
}

/// The status of a PodDisruptionBudget. The type of k8s-openapi is not used, because the types of
/// its fields depend on the Kubernetes version that a dependent crate chooses.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct BudgetStatus {
    current_healthy: i32,
    desired_healthy: i32,
    expected_pods: i32,
}

impl BudgetStatus {
    /// Whether the budget covers at least this many pods, and all that it covers are healthy.
    fn counts_all_as_healthy(&self, pod_count: usize) -> bool {
        self.current_healthy == self.expected_pods
            && usize::try_from(self.current_healthy).is_ok_and(|healthy| healthy >= pod_count)
    }
}

async fn poll_budget(
    target: &dyn Target,
    budget: &ObjectKey,
    is_expected: &impl Fn(&BudgetStatus) -> bool,
) -> StepResult<Look<BudgetStatus>> {
    let live: Option<PodDisruptionBudget> =
        target.get(budget).await?.map(serde_json::from_value).transpose()?;
    let status = live.and_then(|live| live.status).unwrap_or_default();
    if is_expected(&status) {
        return Ok(Look::Ready(status));
    }
    Ok(Look::NotYet(format!(
        "it keeps {} of {}, and {} are healthy",
        status.desired_healthy, status.expected_pods, status.current_healthy
    )))
}

impl ScenarioStage {
    /// Waits until the budget has an expected status, and returns it. `goal` describes that status
    /// in messages, such as `cover 3 pods`.
    async fn await_budget(
        &self,
        budget: &ObjectKey,
        goal: &str,
        is_expected: impl Fn(&BudgetStatus) -> bool,
    ) -> StepResult<BudgetStatus> {
        let poll = async |target: &dyn Target| poll_budget(target, budget, &is_expected).await;
        self.watch(self.default_timeout(), format!("{budget} to {goal}"), poll)
            .await
            .map_err(|failure| failure.pointing_to(self.place_of_budget()))
    }

    /// Returns the location of the budget of Redis in the manifests, or that of its workload if it
    /// has no budget.
    fn place_of_budget(&self) -> Option<Place> {
        self.place_in_related_object(|redis| redis.role.budgets.clone(), "/spec")
    }
}
