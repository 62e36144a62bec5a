//! The master lost: whom the Sentinels put in its place, how soon, and what that costs.

use crate::{
    evidence::Evidence,
    fault::Deletion,
    steps::{
        Failure, Step, World,
        faults::FaultLog,
        redis::members::{Member, Members},
        stage::Stage,
    },
    survival::topology::election_ms,
    target::Kill,
    traffic::{Observation, Observing, json_lines},
    wait::{Look, Until},
};
use cucumber::{then, when};
use std::{
    cell::Cell,
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// What a vote, a promotion and two busy cores add to the settings of the Sentinels.
pub(super) const ELECTION: Duration = Duration::from_secs(2);

/// The last master that was lost, and what was seen of all others since the first one was.
#[derive(Debug)]
pub(super) struct Failover {
    /// The master's pod.
    old: String,
    /// The run ids of all that were lost: what they acknowledged may be lost.
    run_ids: BTreeSet<String>,
    observing: Option<Observing>,
    seen: Option<Observation>,
}

impl Stage {
    /// The longest that the Sentinels' own settings give them: a first attempt that fails, by a split vote say, is made anew after twice the
    /// time-out, counted from its own vote.
    fn failover_limit(&self) -> Step<Duration> {
        let monitor = self.monitor()?;
        Ok(Duration::from_millis(election_ms(monitor.down_after, monitor.failover_timeout, 2)) + 2 * ELECTION)
    }
}

impl FaultLog {
    fn failover(&mut self) -> Step<&mut Failover> {
        self.failover.as_mut().ok_or_else(|| Failure::broken("no master was lost by an earlier step"))
    }

    /// The pod that was master before the fault.
    pub(super) fn old_master(&mut self) -> Step<String> {
        Ok(self.failover()?.old.clone())
    }

    /// Ends what a scenario that is over still looks at.
    pub(in crate::steps) async fn stop_observing(&mut self, evidence: &Evidence) {
        if self.failover.as_ref().is_some_and(|failover| failover.observing.is_some())
            && let Err(failure) = self.observation(evidence).await
        {
            tracing::debug!(%failure, "members of a scenario that is over");
        }
    }

    /// What was seen of all members, once nobody looks at them any more.
    pub(in crate::steps) fn observed(&self) -> Option<&Observation> {
        self.failover.as_ref()?.seen.as_ref()
    }

    /// What was seen of all members from the fault until now.
    pub(super) async fn observation(&mut self, evidence: &Evidence) -> Step<Observation> {
        if let Some(observing) = self.failover()?.observing.take() {
            let seen = observing.stop().await?;
            evidence.file("members.jsonl", json_lines(&seen.spans));
            evidence.file("sentinels.jsonl", json_lines(&seen.published));
            self.failover()?.seen = Some(seen);
        }
        self.failover()?.seen.clone().ok_or_else(|| Failure::broken("what the members did was not seen"))
    }
}

impl World {
    /// From now on phrases about Redis mean the master's pod, and everybody is looked at. Gives the master, and all as they are now.
    pub(in crate::steps) async fn the_master_is_about_to_go(&mut self) -> Step<(Member, Members)> {
        self.have_met().await?;
        let group = self.group().await?;
        self.stage.sentinels_take_part(&group).await?;
        // First, so that it is seen how they stood before.
        let observing = if self.fault.failover.is_none() { Some(group.observe().await?) } else { None };
        let seen = group.look().await?;
        let masters: Vec<_> = seen.masters().cloned().collect();
        let [master] = &masters[..] else { return Err(Failure::broken(format!("there is not one master to begin with: {seen}"))) };
        let run_id = self.client().await?.command(&master.endpoint, &["PING"]).await?.run_id;
        self.stage.spoken_of = Some(master.name.clone());
        match &mut self.fault.failover {
            Some(failover) => {
                failover.old.clone_from(&master.name);
                failover.run_ids.extend(run_id);
            }
            None => {
                let run_ids = run_id.into_iter().collect();
                self.fault.failover = Some(Failover { old: master.name.clone(), run_ids, observing, seen: None });
            }
        }
        Ok((master.clone(), seen))
    }
}

/// Sends SIGKILL to the current master. The container restarts in the same pod.
#[when("the master's container is killed")]
async fn the_container_is_killed(world: &mut World) -> Step {
    world.the_master_is_about_to_go().await?;
    world.kill_redis_container(Kill::Kill).await
}

/// Sends SIGKILL to the Redis that was master before the failover. The container restarts in the same pod.
#[when("the old master's container is killed")]
async fn the_old_container_is_killed(world: &mut World) -> Step {
    world.stage.spoken_of = Some(world.fault.old_master()?);
    world.kill_redis_container(Kill::Kill).await?;
    world.stage.spoken_of = None;
    Ok(())
}

/// Sends SIGTERM to the current master, and SIGKILL if it still runs after the grace period.
#[when("the master's container is terminated")]
async fn the_container_is_terminated(world: &mut World) -> Step {
    world.the_master_is_about_to_go().await?;
    world.kill_redis_container(Kill::Term).await
}

/// Pauses the current master's process: connections stay open, but no command gets an answer.
#[when("the master is frozen")]
async fn the_master_is_frozen(world: &mut World) -> Step {
    world.the_master_is_about_to_go().await?;
    world.freeze_redis().await
}

/// Deletes the current master's pod as `kubectl delete pod` does, so that Redis can shut down properly.
#[when("the master's pod is deleted")]
async fn the_pod_is_deleted(world: &mut World) -> Step {
    world.the_master_is_about_to_go().await?;
    world.delete_redis_pod(Deletion::InOrder).await
}

/// Deletes the current master's pod as `kubectl delete pod --grace-period=0 --force` does.
#[when("the master's pod is deleted by force")]
async fn the_pod_is_deleted_by_force(world: &mut World) -> Step {
    world.the_master_is_about_to_go().await?;
    world.delete_redis_pod(Deletion::ByForce).await
}

/// Stops the current master's node without warning. The node stays off until a later step.
#[when("the node that runs the master is lost")]
async fn the_node_is_lost(world: &mut World) -> Step {
    world.the_master_is_about_to_go().await?;
    world.lose_its_node().await
}

/// Most Sentinels must name a new master in time, by their settings. A master that restarts within `down-after-milliseconds` may stay.
#[then("another Redis is master within the time that the Sentinels' settings give")]
async fn another_is_master(world: &mut World) -> Step {
    // Where two Sentinels are left both must name it, and the one that led sees by its INFO of every second that the replicas follow.
    let limit = world.stage.failover_limit()? + ELECTION;
    let (place, group) = (world.stage.monitor()?.place, world.group().await?);
    let Failover { old, run_ids: ended, .. } = world.fault.failover()?;
    let (old, ended) = (old.clone(), ended.clone());
    let (client, down_after) = (world.client().await?, Duration::from_millis(world.stage.monitor()?.down_after));
    let began = world.fault.began.unwrap_or_else(Instant::now);
    let back = Cell::new(None::<Duration>);
    world.recovery_is_due(began, limit, "the Sentinels' settings", Some(place.clone()));
    let became = Until::within(limit.saturating_sub(began.elapsed()).max(ELECTION)).every(Duration::from_millis(200)).met::<_, Failure, _>(
        format!("most Sentinels to name another master than {old}"),
        || async {
            let seen = group.look().await?;
            let same = seen.masters().find(|member| member.name == old);
            if let Some(same) = same.filter(|_| back.get().is_none())
                && client.command(&same.endpoint, &["PING"]).await?.run_id.is_some_and(|run_id| !ended.contains(&run_id))
            {
                back.set(Some(began.elapsed()));
            }
            if let Some(new) = seen.successor(&old) {
                return Ok(Look::Ready(new.clone()));
            }
            let Some(same) = same else { return Ok(Look::NotYet(seen.to_string())) };
            // The Sentinels have missed nothing, and by now they would have acted.
            let was_missed = back.get().is_none_or(|back| back >= down_after + ELECTION);
            // They may still be calling its old address, and start a failover although it is back.
            let is_calm = back.get().is_some_and(|back| began.elapsed() > back + down_after + ELECTION)
                && seen.view.monitors().all(|(_, monitor)| monitor.flags == "master");
            let stays = !was_missed && is_calm && seen.votes(&same.name) > seen.sentinels.len() / 2;
            Ok(if stays { Look::Ready(same.clone()) } else { Look::NotYet(seen.to_string()) })
        },
    );
    let new = match world.stage.while_they_start(became).await {
        Ok(new) => new,
        Err(late) => return Err(world.unless_a_sentinel_stood_still(late.pointing_to(Some(place))).await),
    };
    if new.name != old
        && let Some(restarted) = group.redis().await?.into_iter().find(|member| member.name == old && back.get().is_some())
    {
        // What its second process acknowledged is still the old master's, not the new one's.
        let run_id = client.command(&restarted.endpoint, &["PING"]).await?.run_id;
        world.fault.failover()?.run_ids.extend(run_id);
        world.stage.note(format!("{old} restarted as master and was then replaced; its last writes may be lost"));
    }
    // What is said of Redis from now on means any of them.
    world.stage.spoken_of = None;
    world.fault.successor = Some(new.endpoint);
    let seconds = began.elapsed().as_secs_f64();
    world.stage.note(match back.get() {
        Some(back) if new.name == old => {
            format!(
                "{old} was back after {:.1} s and stayed master: Sentinels count it as lost after {} s",
                back.as_secs_f64(),
                down_after.as_secs()
            )
        }
        _ => format!("{} is master in the place of {old} after {seconds:.1} s", new.name),
    });
    Ok(())
}

/// Waits until the failover is over for all Sentinels, not only for most.
#[then("every Sentinel names the new master")]
async fn every_sentinel_names_the_new_master(world: &mut World) -> Step {
    let (group, old) = (world.group().await?, world.fault.old_master()?);
    let poll = || async {
        let seen = group.look().await?;
        let is_over = seen.successor(&old).is_some_and(|new| seen.votes(&new.name) == seen.sentinels.len());
        Ok(if is_over { Look::Ready(()) } else { Look::NotYet(seen.to_string()) })
    };
    Until::within(world.stage.failover_limit()?).every(Duration::from_millis(200)).met("every Sentinel to name the new master", poll).await
}

/// Checks how long clients could not write. Needs clients that keep writing since before the failover.
#[then("clients write to it again within that time")]
async fn clients_write_again(world: &mut World) -> Step {
    let (limit, monitor) = (world.stage.failover_limit()?, world.stage.monitor()?);
    let old = world.fault.failover()?.run_ids.clone();
    world.data.clients_leave(&old).await?;
    let (ledger, _) = world.comparison().await?;
    let Some(outage) = ledger.outage() else {
        world.stage.note("no write failed");
        return Ok(());
    };
    let late = match outage.recovery_time() {
        None => Failure::violated(format!("writes never came through again: {outage}")),
        Some(time) if time > limit => {
            let given = format!("down-after-milliseconds and failover-timeout give {} s", limit.as_secs());
            let words = format!("clients could not write for {:.1} s, and {given}", time.as_secs_f64());
            Failure::violated_at(monitor.place, words)
        }
        Some(time) => {
            world.stage.note(format!("clients could not write for {:.1} s", time.as_secs_f64()));
            return Ok(());
        }
    };
    Err(world.unless_a_sentinel_stood_still(late).await)
}

/// Reads back all acknowledged writes. Only the old master's last writes before the fault may be missing.
#[then("nothing is lost that the new master acknowledged")]
async fn nothing_of_the_new_master_is_lost(world: &mut World) -> Step {
    let old = world.fault.failover()?.run_ids.clone();
    world.data.clients_leave(&old).await?;
    let (ledger, comparison) = world.comparison().await?;
    let of_others: usize = comparison.missed_of.iter().filter(|(run_id, _)| !old.contains(*run_id)).map(|(_, missed)| missed).sum();
    if of_others > 0 || comparison.phantom > 0 {
        return Err(Failure::violated(format!("{of_others} writes are lost that the new master had acknowledged: {comparison}")));
    }
    // A lost master may take with it what no replica had got yet, and nothing from before.
    let master = world.present_master().await?;
    let alone = u64::try_from(world.alone_at_most(&master).await?.as_nanos()).unwrap_or(u64::MAX);
    let last_of = |run_id: &String| {
        let acknowledged = ledger.writes.iter().filter(|write| write.is_acknowledged() && write.run_id.as_deref() == Some(run_id));
        acknowledged.map(|write| write.answered_unix_ns).max()
    };
    let ends: Vec<u64> = old.iter().filter_map(last_of).collect();
    let is_last = |at: &u64| ends.iter().any(|end| (end.saturating_sub(alone)..=*end).contains(at));
    let early = comparison.missed_unix_ns.iter().filter(|at| !is_last(at)).count();
    if early > 0 {
        let seconds = Duration::from_nanos(alone).as_secs();
        return Err(Failure::violated(format!(
            "{early} writes are lost that a master had acknowledged {seconds} s before its end: {comparison}"
        )));
    }
    Ok(())
}

/// The old master must rejoin as a replica, without being master again in between, and hold every acknowledged write.
#[then("the old master comes back as a replica and has what clients wrote")]
async fn the_old_master_comes_back(world: &mut World) -> Step {
    let ledger = world.data.ledger(world.stage.evidence()).await?;
    let members = world.settled().await?;
    let old = world.fault.old_master()?;
    let seen = world.fault.observation(world.stage.evidence()).await?;
    if seen.masters().iter().all(|master| *master == old) {
        return Err(Failure::skipped(format!("{old} restarted before the Sentinels replaced it, so there is no old master")));
    }
    if seen.again_master(&old).is_some() {
        let failure = Failure::violated(format!("{old} came back as a master before it followed the new one"));
        return Err(failure.pointing_to(world.stage.place_of_field("/command")));
    }
    world.stage.note(format!("{old} follows again"));
    world.each_has(&members, &ledger).await
}
