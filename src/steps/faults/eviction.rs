//! Redis evicted, by one drain after the other: what a budget allows, and that clients hardly notice.

use crate::{
    fault,
    fault::{FaultError, key_of},
    manifest::json::holds,
    steps::{
        Failure, Step, World,
        stage::{Stage, live::is_ending},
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
    let target = world.stage.target().await?;
    target.capability(Capability::DisruptionBudgets).await?;
    world.have_met().await?;
    world.stage.budgets_have_counted().await?;
    let pods = world.stage.redis_pods().await?;
    let pod = pods.iter().find(|pod| !is_ending(pod)).ok_or_else(|| Failure::violated("there is no pod of Redis"))?;
    world.a_fault_begins(&format!("{} is evicted", key_of(pod).name));
    world.stage.spoken_of = Some(key_of(pod).name);
    Until::within(COUNTED)
        .every(Duration::from_millis(200))
        .met("one Redis to be evicted", || async {
            match target.evict(&key_of(pod)).await {
                Ok(()) => Ok(Look::Ready(())),
                Err(TargetError::Kept { reason, .. }) => Ok(Look::NotYet(reason)),
                Err(error) => Err(error.into()),
            }
        })
        .await
}

/// Tries to evict each of the other Redis pods. The PodDisruptionBudget must refuse every attempt.
#[then("no other Redis may be evicted while it is away")]
async fn no_other_may_be_evicted(world: &mut World) -> Step {
    let target = world.stage.target().await?;
    let first = world.stage.spoken_of.take().ok_or_else(|| Failure::broken("none was evicted by an earlier step"))?;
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

/// Drains each node and reopens it before the next. Then waits until every Redis is ready and all agree on one master.
#[when("the nodes that run Redis are drained, one after the other")]
async fn the_nodes_are_drained(world: &mut World) -> Step {
    let target = world.stage.target().await?;
    target.capability(Capability::NodeFaults).await?;
    world.the_master_is_about_to_go().await?;
    world.stage.spoken_of = None;
    let nodes: Vec<String> =
        world.stage.redis_pods().await?.iter().filter_map(|pod| Some(pod["spec"]["nodeName"].as_str()?.to_owned())).collect();
    // As long as a drain asks again: the pod before must be ready first.
    let limit = world.stage.start_limit()?;
    for node in nodes {
        world.a_fault_begins(&format!("node {node} is drained"));
        fault::drain_node(target.as_ref(), &node, limit).await.map_err(|error| match error {
            FaultError::Kept(why) => Failure::violated(format!("the drain of {node} does not end: {why}")),
            other => other.into(),
        })?;
        // Its volume is there, so that the pod waits until the node takes it again.
        fault::uncordon_node(target.as_ref(), &node).await?;
    }
    world.redis_becomes_ready(None).await?;
    world.settled().await.map(drop)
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
