//! Sentinels that are too few, or see what others do not: whether they leave the master alone.

use super::{failover::ELECTION, tilt};
use crate::{
    fault,
    steps::{Failure, Step, World, redis::members::Member, stage::Stage},
    target::{Capability, Link, Loss},
    wait::pause,
};
use cucumber::{then, when};
use std::{
    collections::BTreeSet,
    num::NonZeroU16,
    time::{Duration, Instant},
};

/// A pause of Redis that is nobody's death: a fork of a large process, a disk that writes back.
const EVERYDAY: Duration = Duration::from_secs(2);

impl Stage {
    /// As long as the Sentinels take for a failover in which nothing goes wrong.
    pub(super) fn usual_failover(&self) -> Step<Duration> {
        Ok(Duration::from_millis(self.monitor()?.down_after) + ELECTION)
    }
}

/// Blocks the network between the pods of the Sentinels, so that they cannot agree on a failover.
#[when("the Sentinels are cut off from each other")]
async fn the_sentinels_are_cut_off(world: &mut World) -> Step {
    world.stage.target().await?.capability(Capability::Partition).await?;
    world.have_met().await?;
    let sentinels = world.group().await?.watchers().await?;
    let [one, other, ..] = &sentinels[..] else {
        return Err(Failure::violated("there is only one Sentinel, and it cannot be cut off from others"));
    };
    let links = Link::among(&sentinels.iter().map(Member::key).collect());
    world.cut(&format!("{} Sentinels are cut off from each other", sentinels.len()), links, one, other).await
}

/// Makes the network between these pods unreliable: with 10, one packet in ten is lost at random.
#[when(expr = "one packet in {int} is lost between the Redis and Sentinels")]
async fn packets_are_lost(world: &mut World, packets: u16) -> Step {
    let lost = NonZeroU16::new(packets).map(Loss::OneIn).ok_or_else(|| Failure::broken("there is no packet in 0"))?;
    world.stage.target().await?.capability(Capability::Partition).await?;
    let (master, seen) = world.the_master_is_about_to_go().await?;
    let witness = seen.another_than(&master).ok_or_else(|| Failure::broken("the master has no replica"))?;
    let links = Link::among(&seen.pods());
    world.lose(lost, &format!("{lost} is lost on {} links", links.len()), links, witness, &master).await
}

/// Blocks the network between the master and one Sentinel in another pod. The other Sentinels still reach the master.
#[when("one Sentinel is cut off from the healthy master")]
async fn one_sentinel_is_cut_off(world: &mut World) -> Step {
    world.stage.target().await?.capability(Capability::Partition).await?;
    let (master, seen) = world.the_master_is_about_to_go().await?;
    let lonely = seen.sentinels.iter().find(|member| member.name != master.name);
    let lonely = lonely.ok_or_else(|| Failure::broken("every Sentinel is in the master's own pod"))?;
    let links = Link::both(&master.key(), &lonely.key()).into();
    world.cut(&format!("the Sentinel of {} is cut off from {}", lonely.name, master.name), links, lonely, &master).await
}

/// Blocks the network between one replica's pod and the pods of the master, the other replicas and the Sentinels.
#[when("a replica is cut off from every other Redis and Sentinel")]
async fn a_replica_is_cut_off(world: &mut World) -> Step {
    world.stage.target().await?.capability(Capability::Partition).await?;
    let (master, seen) = world.the_master_is_about_to_go().await?;
    let lonely = seen.another_than(&master).ok_or_else(|| Failure::broken("the master has no replica"))?;
    world.cut_off_from_all(lonely, &master, &seen).await
}

/// Pauses the master for half of `down-after-milliseconds`, but at least 2 seconds, and then lets it continue.
#[when("the master stands still for half of the time after which it counts as down")]
async fn the_master_stands_still(world: &mut World) -> Step {
    let half = (Duration::from_millis(world.stage.monitor()?.down_after) / 2).max(EVERYDAY);
    world.the_master_is_about_to_go().await?;
    let (container, target) = (world.stage.redis_container().await?, world.stage.target().await?);
    world.a_fault_begins(&format!("{} is frozen for {} ms", container.pod, half.as_millis()));
    let at = Instant::now();
    fault::freeze(target.as_ref(), &container).await?;
    pause(half.saturating_sub(at.elapsed())).await;
    target.thaw(&container).await?;
    world.a_fault_is_healed("it runs again");
    // One that stood still for nearly the whole time would rightly be replaced.
    if at.elapsed() > half * 8 / 5 {
        return Err(Failure::broken(format!("it was frozen for {} ms and not for {}", at.elapsed().as_millis(), half.as_millis())));
    }
    Ok(())
}

/// Fails if another Redis becomes master. Watches for twice `down-after-milliseconds` plus 4 seconds.
#[then("the same Redis stays master for twice as long as a failover takes")]
async fn the_same_stays_master(world: &mut World) -> Step {
    let (group, window, old) = (world.group().await?, world.stage.usual_failover()? * 2, world.fault.old_master()?);
    let place = world.stage.monitor()?.place;
    let until = Instant::now() + window;
    let mut tilted = BTreeSet::new();
    while Instant::now() < until {
        let seen = group.look().await?;
        tilted.extend(seen.tilted());
        let named = seen.redis.iter().filter(|member| seen.votes(&member.name) > 0);
        if let Some(other) = seen.masters().chain(named).map(|member| &member.name).find(|name| **name != old) {
            return Err(Failure::violated_at(place, format!("{other} was made master in the place of {old}")));
        }
        pause(Duration::from_millis(200)).await;
    }
    let seen = group.look().await?;
    if seen.votes(&old) <= seen.sentinels.len() / 2 {
        return Err(Failure::broken(format!("most Sentinels do not say who is master: {seen}")));
    }
    if !tilted.is_empty() {
        return Err(Failure::broken(format!("{}; {old} stayed master", tilt::told(&tilted))));
    }
    world.stage.note(format!("{old} stayed master for {} s", window.as_secs()));
    Ok(())
}
