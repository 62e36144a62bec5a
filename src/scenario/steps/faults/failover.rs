//! Steps about a master that is lost: which Redis takes over, how soon, and what that costs.

use crate::{
    base::wait::{Look, Until},
    plan::spec::declare,
    scenario::steps::{
        Failure, Premise, Step, World,
        faults::{
            a_fault_is_healed, fault_began, inject_fault, record::record_failover, recovery_is_due,
            watch::updated_run,
        },
        redis::sentinels,
        survival::{diagnose, unless_stalled},
        words,
    },
    survival::{
        effect::has_ended,
        run::{FaultKind, Run, Victim, tracker},
        topology::election_ms,
        traffic::Observation,
        view::{Member, Topology, View},
    },
};
use cucumber::{given, then, when};
use std::{
    cell::Cell,
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// Redis counts its replicas once a second, and each reports once a second.
const COUNTED: Duration = Duration::from_secs(2);

/// What a vote, a promotion and two busy cores add to the settings of the Sentinels.
const ELECTION: Duration = Duration::from_secs(2);
/// A pause that a healthy Redis may have: a fork of a large process, a disk that writes back.
const USUAL_PAUSE: Duration = Duration::from_secs(2);
/// How long clients may take to find the master: some connections that time out.
pub(in crate::scenario::steps) const RECONNECT: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(200);

pub(super) fn old_master(run: &Run) -> Step<Member> {
    run.old_masters().pop().ok_or_else(|| Failure::broken("no earlier step hit the master"))
}

/// Whether most of the Sentinels that have an address name this Redis, if there are Sentinels.
fn is_elected(view: &View, member: &Member) -> bool {
    let sentinels = view
        .members
        .iter()
        .filter(|other| other.is_sentinel && !other.terminating && !other.ip.is_empty())
        .count();
    view.topology() != Topology::Sentinel || view.votes(member) > sentinels / 2
}

/// A former replica that has taken over from the old master.
fn successor<'v>(run: &Run, view: &'v View, old: &'v Member) -> Option<&'v Member> {
    let observation = run.observation.borrow();
    let before = observation
        .view_before(observation.faults.iter().rfind(|fault| fault.master == old.pod)?)?;
    view.successors(&old.pod).find(|new| {
        is_elected(view, new) && before.replicas().any(|(replica, _)| replica.pod == new.pod)
    })
}

/// The longest that the Sentinels' settings allow: after a split vote they try again in twice
/// `failover-timeout`.
async fn failover_limit(world: &mut World) -> Step<Duration> {
    let monitor = sentinels::monitor(world).await?;
    Ok(Duration::from_millis(election_ms(monitor.down_after_ms, monitor.failover_timeout_ms, 2))
        + 2 * ELECTION)
}

/// When the failover was caused. A command that asks for one may not have shown an effect yet.
async fn failover_began(world: &mut World) -> Step<Instant> {
    let run = updated_run(world).await?;
    if !run.has_faults() || world.fault.promoted.is_some() {
        tracker::count_as_fault(&run);
        world.record_faults(&run);
    }

    let watched = run.tracker.borrow().watched_fault();
    if let Some((step, effect)) = watched.filter(|_| world.fault.awaiting_recovery().is_none())
        && let Some(began) = effect.began.or(world.fault.first_action_since(step))
    {
        return Ok(began);
    }
    let has_successor =
        old_master(&run).is_ok_and(|old| successor(&run, &run.view(), &old).is_some());
    let Some(record) = world.fault.last_of_redis() else { return fault_began(world) };
    // A healing cannot have caused a promotion that came before it.
    let was_promoted_first =
        has_successor && record.healed.is_some_and(|healed| healed.elapsed() < run.promoted_ago());
    let began = if was_promoted_first { record.began } else { record.clock() };
    began.map_or_else(|| fault_began(world), Ok)
}

/// Waits for a new master. With `down_after`, the old one may stay if it restarts within that time.
async fn await_new_master(
    world: &mut World,
    began: Instant,
    limit: Duration,
    down_after: Option<Duration>,
) -> Step {
    let run = world.run().await?;
    let (old, back) = (old_master(&run)?, Cell::new(None::<Duration>));
    let poll = || async {
        let view = run.poll().await?;
        if let Some(new) = successor(&run, &view, &old) {
            return Ok(Look::Ready(format!("{} is master in the place of {}", new.pod, old.pod)));
        }
        let restarted = view
            .masters()
            .map(|(master, _)| master)
            .find(|master| master.pod == old.pod && master.run_id != old.run_id);
        if let Some((same, down_after)) = restarted.zip(down_after) {
            let back =
                back.replace(back.get().or(Some(began.elapsed()))).unwrap_or(began.elapsed());
            // The Sentinels may still call its old address, and start a failover although it is
            // back.
            let is_calm = began.elapsed() > back + down_after + ELECTION
                && view.monitors().all(|(_, monitor)| monitor.flags == "master");
            if back < down_after + ELECTION && is_calm && is_elected(&view, same) {
                return Ok(Look::Ready(format!(
                    "{} was back after {:.1} s and stayed master",
                    old.pod,
                    back.as_secs_f64()
                )));
            }
        }
        Ok(Look::NotYet(view.to_string()))
    };
    let who = if run.view().topology() == Topology::Sentinel {
        "most Sentinels to name another master than"
    } else {
        "a replica to replace"
    };
    let left = limit.saturating_sub(began.elapsed());
    // Earlier steps may have used up the time, and a poll must still show when the failover was
    // over.
    let wait = Until::within(left.max(2 * ELECTION)).every(POLL);
    match wait.met::<_, Failure, _>(format!("{who} {}", old.pod), poll).await {
        Ok(text)
            if down_after.is_none()
                && began.elapsed().saturating_sub(run.promoted_ago()) > limit =>
        {
            let took = began.elapsed().saturating_sub(run.promoted_ago());
            let title = format!(
                "the failover took {:.1} s, expected at most {:.1} s",
                took.as_secs_f64(),
                limit.as_secs_f64()
            );
            Err(unless_stalled(
                &run,
                Failure::late(format!("{text}, but only after {:.1} s", took.as_secs_f64()))
                    .titled(&title),
            ))
        }
        Ok(text) => {
            record_failover(world, &run, began);
            world.fault.promoted = Some(run.master().pod);
            world.stage.note(format!("after {:.1} s: {text}", began.elapsed().as_secs_f64()));
            Ok(())
        }
        Err(late) => {
            let late =
                late.titled(&format!("no replica took over from the master {} in time", old.pod));
            Err(diagnose::not_promoted(world, &run, late)
                .await
                .pointing_to(world.stage.place_of_monitor()))
        }
    }
}

/// Waits for a master for as long as the Sentinels' settings allow. The old one may stay if it
/// restarts before they miss it.
async fn await_any_master(world: &mut World) -> Step {
    // The leader sees by its INFO of every second that the replicas follow.
    let (limit, down_after) =
        (failover_limit(world).await? + ELECTION, sentinels::down_after_time(world).await?);
    let began = failover_began(world).await?;
    recovery_is_due(world, began, limit, "the Sentinels' settings", world.stage.place_of_monitor());
    await_new_master(world, began, limit, Some(down_after)).await
}

/// Fails if another Redis is made master within this time.
async fn master_stays(world: &mut World, time: Duration) -> Step {
    let run = updated_run(world).await?;
    let at_fault = run.observation.borrow().faults.last().map(|fault| fault.master.clone());
    let old = world.fault.promoted.clone().or(at_fault).unwrap_or_else(|| run.master().pod);
    let (until, before) = (Instant::now() + time, run.observation.borrow().before.view.clone());
    if before.replicas().next().is_none() {
        return Err(Failure::skipped("there is no replica that could become master"));
    }
    // A cluster has other masters for its other slots.
    let is_rival = |member: &Member| {
        member.pod != old && (before.masters().count() == 1 || member.pod == run.master().pod)
    };
    let rival = |view: &View| {
        let rival = view.redis().find(|(member, redis)| {
            is_rival(member) && (redis.follows.is_none() || view.votes(member) > 0)
        });
        rival.map(|(member, _)| member.pod.clone())
    };
    let mut view = loop {
        let view = run.poll().await?;
        if let Some(other) = rival(&view) {
            let failure =
                Failure::violated(format!("{other} was made master in the place of {old}"));
            return Err(failure
                .pointing_to(world.stage.place_of_sentinel_option("down-after-milliseconds")));
        }
        if Instant::now() >= until {
            break view;
        }
        crate::base::wait::pause(POLL).await;
    };
    while !view
        .members
        .iter()
        .any(|member| member.pod == old && !member.is_sentinel && is_elected(&view, member))
    {
        // Sentinels on a busy machine may miss a poll.
        let is_incomplete =
            view.members.iter().any(|member| member.is_sentinel && !member.answers());
        if !is_incomplete || until.elapsed() > RECONNECT {
            return Err(Failure::broken(format!(
                "{old} is gone, or most Sentinels do not name it: {view}"
            )));
        }
        crate::base::wait::pause(POLL).await;
        view = run.poll().await?;
        if let Some(other) = rival(&view) {
            return Err(Failure::broken(format!(
                "{other} was made master while Sentinels did not answer: {view}"
            )));
        }
    }
    if run.saw_tilt() {
        return Err(unless_stalled(
            &run,
            Failure::violated(format!("{old} stayed master while no failover was possible")),
        ));
    }
    world.stage.note(format!("{old} stayed master for {} s", time.as_secs()));
    Ok(())
}

/// Waits until another process than the old master's is master and acknowledges the writes of the
/// clients.
async fn clients_follow(world: &mut World, run: &Run) -> Step {
    let (old, settling) = (old_master(run)?, run.await_masters(Some(RECONNECT)).await?);
    world.is_settled(run, "clients have not found a new master", settling).await?;
    let poll = || async {
        let view = run.poll().await?;
        Ok(if run.master().run_id == old.run_id {
            Look::NotYet(view.to_string())
        } else {
            Look::Ready(())
        })
    };
    Until::within(RECONNECT)
        .every(POLL)
        .met::<_, Failure, _>("another master than the old one", poll)
        .await?;
    let settling = run.await_masters(Some(RECONNECT)).await?;
    world.is_settled(run, "clients have not found the new master", settling).await
}

declare!(another_is_master_within: IgnoresData);
/// A replica has taken over, and most Sentinels name it. The time counts from the last fault or its
/// healing. Fix with Sentinels that wait {1}, with a fault of the master: Lower
/// `down-after-milliseconds` to well below {1}. Fix without failover, without replicas: Add a
/// replica and automatic failover, so that clients need not wait for this Redis. Fix without
/// failover, with replicas: Add automatic failover, so that a replica takes over.
#[then(expr = "another Redis is master within {duration}")]
async fn another_is_master_within(world: &mut World, limit: words::Duration) -> Step {
    let began = failover_began(world).await?;
    recovery_is_due(world, began, limit.0, "the document", None);
    let run = world.run().await?;
    if run
        .observation
        .borrow()
        .faults
        .last()
        .is_some_and(|fault| old_master(&run).is_ok_and(|old| old.pod != fault.master))
    {
        return Err(Failure::broken(
            "the master had changed before the last fault, which did not hit the new one",
        ));
    }
    drop(run);
    await_new_master(world, began, limit.0, None).await
}

declare!(another_is_master: IgnoresData);
/// Most Sentinels must name a new master in time, by their settings. A master that is back before
/// they miss it tests nothing: use `stopped`. Fix with `replica-priority 0`: Give a replica a
/// `replica-priority` above 0.
#[given("another Redis is master within the time that the Sentinel settings allow")]
#[then("another Redis is master within the time that the Sentinel settings allow")]
async fn another_is_master(world: &mut World) -> Step {
    await_any_master(world).await?;
    let run = world.run().await?;
    let old = old_master(&run)?;
    world.premise(Premise::Failover, successor(&run, &run.view(), &old).is_some());
    Ok(())
}

declare!(there_is_a_master_again: IgnoresData);
/// Either a replica takes over in time, or the old master restarts within `down-after-milliseconds`
/// and stays master. Fix with `replica-priority 0`: Give a replica a `replica-priority` above 0.
#[then("there is a master again within the time that the Sentinel settings allow")]
async fn there_is_a_master_again(world: &mut World) -> Step {
    await_any_master(world).await
}

declare!(the_master_stays: Lasts, IgnoresData);
/// Watches for this long. Fails if the master has changed since the last fault, or since an earlier
/// step saw the new one. Fix with a running master, without a majority quorum: Set the quorum to a
/// majority of the Sentinels. Fix with an interrupted master, with Sentinels: Raise
/// `down-after-milliseconds` above the length of the fault. Fix with an interrupted master, with a
/// cluster: Raise `cluster-node-timeout` above the length of the fault.
#[then(expr = "the master stays the same for {duration}")]
async fn the_master_stays(world: &mut World, time: words::Duration) -> Step {
    master_stays(world, time.0).await
}

declare!(the_same_stays_master: IgnoresData);
/// Fails if another Redis becomes master. Watches for twice `down-after-milliseconds` plus 4
/// seconds. Fix with a running master, without a majority quorum: Set the quorum to a majority of
/// the Sentinels. Fix with an interrupted master: Raise `down-after-milliseconds` above the length
/// of the fault.
#[then("the same Redis stays master for twice as long as a failover takes")]
async fn the_same_stays_master(world: &mut World) -> Step {
    let time = (sentinels::down_after_time(world).await? + ELECTION) * 2;
    master_stays(world, time).await
}

declare!(the_master_stands_still: InjectsFault);
/// Pauses the master for half of `down-after-milliseconds`, but at least 2 seconds, and then lets
/// it continue.
#[when("the master is frozen for half of down-after-milliseconds")]
async fn the_master_stands_still(world: &mut World) -> Step {
    let half = (sentinels::down_after_time(world).await? / 2).max(USUAL_PAUSE);
    inject_fault(world, Victim::Master, FaultKind::Freeze).await?;
    let (run, began) = (world.run().await?, fault_began(world)?);
    run.pass(half.saturating_sub(began.elapsed())).await?;
    run.heal().await?;
    a_fault_is_healed(world, "it runs again");
    // A master that is silent for nearly the whole time is rightly replaced.
    if began.elapsed() > half * 8 / 5 {
        return Err(Failure::broken(format!(
            "it was frozen for {} ms and not for {}",
            began.elapsed().as_millis(),
            half.as_millis()
        )));
    }
    Ok(())
}

declare!(every_sentinel_names_the_new_master: IgnoresData);
/// Waits until the failover is over for all Sentinels, not only for most.
#[then("every Sentinel names the new master")]
async fn every_sentinel_names_the_new_master(world: &mut World) -> Step {
    let (limit, run) = (failover_limit(world).await?, updated_run(world).await?);
    let old = old_master(&run)?;
    let poll = || async {
        let view = run.poll().await?;
        let sentinels = view
            .members
            .iter()
            .filter(|member| member.is_sentinel && !member.terminating && !member.ip.is_empty());
        let is_over =
            successor(&run, &view, &old).is_some_and(|new| view.votes(new) == sentinels.count());
        Ok(if is_over { Look::Ready(()) } else { Look::NotYet(view.to_string()) })
    };
    Until::within(limit).every(POLL).met("every Sentinel to name the new master", poll).await
}

declare!(clients_write_again: IgnoresData);
/// Checks how long clients could not write. Needs clients that keep writing since before the
/// failover.
#[then("clients can write again within that time")]
async fn clients_write_again(world: &mut World) -> Step {
    let (limit, run) = (failover_limit(world).await?, updated_run(world).await?);
    clients_follow(world, &run).await?;
    world
        .outage_is_within(limit)
        .await
        .map_err(|late| late.pointing_to(world.stage.place_of_monitor()))
}

/// Reads back all acknowledged writes. Only the old master's last writes before the fault may be
/// missing.
#[then("no write is lost except the last ones to the old master")]
async fn nothing_of_the_new_master_is_lost(world: &mut World) -> Step {
    let run = updated_run(world).await?;
    clients_follow(world, &run).await?;
    let (ledger, comparison) = world.read_back(&run).await?;
    let (master, old_masters, views) =
        (run.master(), run.old_masters(), run.observation.borrow().views.clone());
    // An old master may have restarted, and acknowledged more before it was replaced.
    let processes = views
        .iter()
        .flat_map(View::masters)
        .filter(|(member, _)| old_masters.iter().any(|old| old.pod == member.pod));
    let old: BTreeSet<&String> = processes
        .flat_map(|(member, _)| &member.run_id)
        .filter(|id| Some(*id) != master.run_id.as_ref())
        .collect();
    let of_others: usize = comparison
        .missed_of
        .iter()
        .filter(|(run_id, _)| !old.contains(run_id))
        .map(|(_, missed)| missed)
        .sum();
    if of_others > 0 || comparison.phantom > 0 {
        return Err(diagnose::lost(
            world,
            &run,
            format!(
                "{of_others} writes are lost that the new master had acknowledged: {comparison}"
            ),
        )
        .await
        .titled(&format!("{of_others} writes are lost that the new master had acknowledged")));
    }
    let (earlier, _) = run.observation.borrow().loss();
    if earlier > 0 {
        return Err(diagnose::lost(
            world,
            &run,
            format!(
                "{earlier} writes are lost that the replicas had before the fault: {comparison}"
            ),
        )
        .await
        .titled(&format!("{earlier} writes are lost that the replicas had before the fault")));
    }
    // A lost master takes with it what no replica had yet, and nothing from before.
    let alone = alone_at_most(&run);
    let last_of = |run_id: &&String| {
        let acknowledged = ledger
            .writes
            .iter()
            .filter(|write| write.is_acknowledged() && write.run_id.as_deref() == Some(run_id));
        acknowledged.map(|write| write.answered_unix_ns).max()
    };
    let ends: Vec<u64> = old.iter().filter_map(last_of).collect();
    let is_last = |at: &&u64| {
        ends.iter()
            .any(|end| end.checked_sub(**at).is_some_and(|gap| Duration::from_nanos(gap) <= alone))
    };
    match comparison.missed_unix_ns.iter().filter(|at| !is_last(at)).count() {
        0 if world.has_lost_all(&ledger, &comparison) => Err(Failure::skipped(
            "all writes from before the fault are lost, but all were recent; add before the \
             fault: And clients have written keys",
        )),
        0 => Ok(()),
        early => {
            let seen = format!(
                "{early} writes are lost that a master had acknowledged {} s before its end: \
                 {comparison}",
                alone.as_secs()
            );
            Err(diagnose::lost(world, &run, seen).await.titled(&format!(
                "{early} writes are lost that a master had acknowledged long before its end"
            )))
        }
    }
}

declare!(the_old_master_comes_back: ChecksWrites);
/// The old master must rejoin as a replica, and hold every acknowledged write. After a restart it
/// must not be master in between.
#[then("the old master rejoins as a replica and has every acknowledged write")]
async fn the_old_master_comes_back(world: &mut World) -> Step {
    if updated_run(world).await?.observation.borrow().topology == Topology::Cluster {
        return Box::pin(rejoins_its_shard(world)).await;
    }
    let (ledger, run) = (world.ledger().await?, sentinels::agreed(world).await?);
    let (old, seen) = (old_master(&run)?.pod, roles_over_time(&run).await?);
    if seen.masters().iter().all(|master| *master == old) {
        return Err(Failure::skipped(format!(
            "{old} restarted before the Sentinels replaced it, so there is no old master"
        )));
    }
    // A master that was frozen or cut off keeps its role until the Sentinels reach it. No start
    // script can change that.
    let has_restarted = has_ended(&old_master(&run)?, &run.view());
    if has_restarted && seen.again_master(&old).is_some() {
        let failure = Failure::violated(format!(
            "{old} came back as a master before it followed the new one"
        ))
        .fixed_by(crate::rules::START_SCRIPT_ADVICE);
        return Err(failure.pointing_to(world.stage.place_of_field("/command")));
    }
    world.stage.note(format!("{old} follows again"));
    sentinels::each_has(world, &run, &ledger).await
}

/// A replica of a Cluster redirects reads. It has the writes if its master has them, and it has
/// reached that master's offset.
async fn rejoins_its_shard(world: &mut World) -> Step {
    let (_, comparison) = world.comparison().await?;
    let run = world.run().await?;
    let old = old_master(&run)?;
    let view = run.poll().await?;
    let Some(new) = successor(&run, &view, &old).and_then(Member::redis) else {
        return Err(Failure::skipped(Premise::Failover.reason()));
    };
    let poll = || async {
        let view = run.poll().await?;
        let replica =
            view.replicas().find(|(member, _)| member.pod == old.pod).map(|(_, redis)| redis);
        let is_in_sync = replica.is_some_and(|own| {
            own.link_up && own.replication_id == new.replication_id && own.offset >= new.offset
        });
        Ok(if is_in_sync { Look::Ready(()) } else { Look::NotYet(view.to_string()) })
    };
    let wait = Until::within(world.stage.start_limit()?).every(Duration::from_millis(250));
    wait.met::<_, Failure, _>(format!("{} to follow the new master", old.pod), poll).await?;
    world.stage.note(format!("{} follows again", old.pod));
    if comparison.is_whole() {
        Ok(())
    } else {
        Err(diagnose::lost(world, &run, comparison.to_string()).await.titled(&comparison.summary()))
    }
}

declare!(each_pod_is_deleted: InjectsFault);
/// Deletes every pod as `kubectl delete pod` does and waits until Redis is ready again before the
/// next one.
#[when("each Redis pod is deleted, one after the other")]
async fn each_pod_is_deleted(world: &mut World) -> Step {
    for instance in world.every_redis().await? {
        let delete = async |run: &Run| {
            let pod = run.view().members.into_iter().filter(|member| member.pod == instance.name);
            Ok(run.inject_fault(FaultKind::Delete, &pod.collect::<Vec<_>>()).await?)
        };
        world.inject_with(Some(FaultKind::Delete.event()), delete).await?;
        world.redis_becomes_ready(None).await?;
    }
    Ok(())
}

/// The longest that a master acknowledges writes which no replica gets, by the lag that it allows
/// them.
pub(super) fn alone_at_most(run: &Run) -> Duration {
    let lag = run.observation.borrow().shards[0]
        .config
        .get("min-replicas-max-lag")
        .and_then(|lag| lag.parse().ok());
    Duration::from_secs(lag.unwrap_or(10)) + COUNTED + ELECTION
}

pub(super) async fn roles_over_time(run: &Run) -> Step<Observation> {
    run.stop_observing().await?.ok_or_else(|| {
        Failure::broken("no earlier step injected a fault into a set with Sentinels")
    })
}
