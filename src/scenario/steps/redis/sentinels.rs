//! Steps about a master, its replicas and the Sentinels that watch them.

use crate::{
    base::{
        assumption::{Assumption, Effect, Kind},
        wait::{Look, Until},
    },
    plan::spec::declare,
    scenario::steps::{
        Failure, Premise, Step, World, later_loss, stage::obstacles::missing_image,
        survival::diagnose,
    },
    survival::{
        replies,
        run::{Goal, Run},
        traffic::Ledger,
        view::{Monitor, Topology},
    },
    targets::image::Programs,
};
use cucumber::{given, then};
use std::{rc::Rc, time::Duration};

const NO_SENTINEL: &str = "no container runs Sentinel";

/// A Sentinel publishes itself every two seconds, and asks the master for its replicas every ten;
/// each may just have done so. Source:
/// <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#sentinels-and-replicas-auto-discovery>.
const SEARCH: Duration = Duration::from_secs(2 * (2 + 10));

/// What the Sentinels reported of the master before any fault. Steps about Sentinels start with
/// this.
pub(in crate::scenario::steps) async fn monitor(world: &mut World) -> Step<Monitor> {
    let roles = world.stage.roles()?;
    let sentinel = &roles.sentinels.first().ok_or_else(|| Failure::absent(NO_SENTINEL))?.server.id;
    let run = world.run().await?;
    if let Some(without) = run.plan.applied.left_out(&sentinel.workload, &sentinel.name) {
        return Err(missing_image(without, "redis-sentinel"));
    }
    let before = run.observation.borrow().before.clone();
    let monitor = before.view.monitors().next().map(|(_, monitor)| monitor.clone());
    match monitor {
        Some(monitor) => Ok(monitor),
        None => Err(diagnose::unhealthy(world, &run, "no Sentinel monitors a master", before)
            .await
            .pointing_to(Some(sentinel.place.clone()))),
    }
}

pub(in crate::scenario::steps) async fn down_after_time(world: &mut World) -> Step<Duration> {
    Ok(Duration::from_millis(monitor(world).await?.down_after_ms))
}

/// Waits until the pods have started and agree on one master. The Sentinels may still count members
/// that are gone.
pub(in crate::scenario::steps) async fn agreed(world: &mut World) -> Step<Rc<Run>> {
    let down_after = down_after_time(world).await?;
    agreed_after(world, down_after).await
}

/// Whether the steps expect Sentinels.
fn is_watched(world: &World) -> Step<bool> {
    // The built-in documents promise Sentinels, so a set without them must not pass. A team may run
    // plain replicas.
    Ok(world.stage.case.is_built_in() || !world.stage.roles()?.sentinels.is_empty())
}

/// Waits until the pods have started and agree on their masters, with or without Sentinels.
pub(in crate::scenario::steps) async fn settled(world: &mut World) -> Step<Rc<Run>> {
    if is_watched(world)? { agreed(world).await } else { agreed_after(world, Duration::ZERO).await }
}

/// The same, where a lost master is missed after `down_after`.
async fn agreed_after(world: &mut World, down_after: Duration) -> Step<Rc<Run>> {
    let limit = world.stage.start_limit()? + down_after + SEARCH;
    let run = world.run().await?;
    // Without a fault, the start has had that time.
    let settling = run.await_goal(Goal::Agreed, run.has_faults().then_some(limit)).await?;
    world.is_settled(&run, "the servers do not agree on one master", settling).await.map(|()| run)
}

/// The same, and each Sentinel counts exactly the members that there are.
async fn all_agree(world: &mut World) -> Step<Rc<Run>> {
    let run = agreed(world).await?;
    let others = |are_sentinels| (run.expected_pods(are_sentinels) as u64).saturating_sub(1);
    let poll = || async {
        let view = run.poll().await?;
        let wrong = view.monitors().find(|(_, monitor)| {
            (monitor.replicas, monitor.other_sentinels) != (others(false), others(true))
        });
        Ok(wrong.map_or(Look::Ready(()), |(member, Monitor { replicas, other_sentinels, .. })| {
            Look::NotYet(format!(
                "the Sentinel of {} counts {replicas} replicas and {other_sentinels} other \
                 Sentinels",
                member.pod
            ))
        }))
    };
    let wait = Until::within(world.stage.default_timeout()).every(Duration::from_millis(250));
    let counted =
        wait.met::<_, Failure, _>("each Sentinel to count the members that there are", poll).await;
    let Err(late) = counted else { return Ok(run) };
    let failure = late
        .titled("a Sentinel counts other replicas or Sentinels than there are")
        .standing_at(world.stage.place_of_monitor());
    Err(diagnose::miscounted(world, &run, failure).await)
}

/// Compares the ledger with each Redis, once the replicas have caught up. One that was cut off
/// counts as linked before that.
pub(in crate::scenario::steps) async fn each_has(
    world: &mut World,
    run: &Run,
    ledger: &Ledger,
) -> Step {
    let written = run.poll().await?.masters().map(|(_, master)| master.offset).max().unwrap_or(0);
    let poll = || async {
        let view = run.poll().await?;
        let caught_up = view.redis().filter(|(_, redis)| redis.offset >= written).count();
        Ok(if caught_up >= run.expected_pods(false) {
            Look::Ready(())
        } else {
            Look::NotYet(view.to_string())
        })
    };
    let wait = Until::within(world.stage.default_timeout()).every(Duration::from_millis(100));
    if let Err(late) =
        wait.met::<_, Failure, _>(format!("the replicas to reach offset {written}"), poll).await
    {
        return Err(diagnose::not_in_sync(world, run, late).await);
    }
    let all = world.every_redis().await?;
    let mut failures = Vec::new();
    for redis in &all {
        let comparison = world
            .engine
            .compared
            .insert(run.deployment.client.compare(ledger, &redis.endpoint).await?);
        if !comparison.is_whole() {
            failures.push(
                Failure::violated(format!(
                    "{} does not have what clients wrote: {comparison}",
                    redis.name
                ))
                .titled(&format!("on {}, {}", redis.name, comparison.summary())),
            );
        }
    }
    Failure::all(failures)?;
    world.stage.note(format!(
        "each of {} Redis has all {} acknowledged writes",
        all.len(),
        ledger.acknowledged()
    ));
    Box::pin(later_loss::qualify_deletions(world)).await
}

declare!(one_is_master: IgnoresData);
/// Waits until there is one master with this many connected replicas. If there are Sentinels, each
/// must know all of them.
#[given(expr = "there is one master with {int} replicas")]
#[then(expr = "there is one master with {int} replicas")]
async fn one_is_master(world: &mut World, replicas: u64) -> Step {
    let is_watched = is_watched(world)?;
    let down_after = if is_watched { down_after_time(world).await? } else { Duration::ZERO };
    if world.run().await?.view().topology() == Topology::Cluster {
        let instead =
            "send \"INFO replication\" to each master and check the field \"connected_slaves\"";
        return Err(Failure::skipped(format!(
            "a Redis Cluster has a master for each shard; {instead}"
        )));
    }
    let asked = world.run().await?.expected_pods(false) as u64;
    if asked != replicas + 1 {
        let place = world.stage.redis_object()?.place_of("/spec/replicas");
        return Err(Failure::violated_at(place, format!("{asked} Redis are asked for"))
            .titled(&format!("the manifests ask for {asked} Redis pods, expected {}", replicas + 1))
            .fixed_by(format!("Run {} Redis pods: set `replicas`.", replicas + 1)));
    }
    let run = agreed_after(world, down_after).await?;
    // Without Sentinels, masters that do not know each other are no fault by themselves.
    let poll = || async {
        let view = run.poll().await?;
        let followers: Vec<u64> =
            view.masters().map(|(master, _)| view.replicas_of(master).count() as u64).collect();
        Ok(if followers == [replicas] { Look::Ready(view) } else { Look::NotYet(view.to_string()) })
    };
    let wait = Until::within(SEARCH).every(Duration::from_millis(250));
    let counted = if is_watched {
        Ok(run.view())
    } else {
        wait.met::<_, Failure, _>(format!("one master with {replicas} replicas"), poll).await
    };
    let seen = counted.map_err(|late| {
        late.pointing_to(world.stage.place_of_setting(&["replicaof", "slaveof"]))
    })?;
    world.stage.note(seen.to_string());
    Ok(())
}

declare!(every_sentinel_names_the_same: IgnoresData);
/// Waits until all Sentinels report one master with the right number of replicas and other
/// Sentinels.
#[then("all Sentinels agree on the master and know each other")]
async fn every_sentinel_names_the_same(world: &mut World) -> Step {
    all_agree(world).await.map(drop)
}

declare!(master_and_replicas_have_every_write: ChecksWrites);
/// Waits until the replicas are up to date and then reads back all acknowledged writes from each
/// Redis.
#[then("master and replicas have every acknowledged write")]
async fn master_and_replicas_have_every_write(world: &mut World) -> Step {
    let ledger = world.ledger().await?;
    if world.run().await?.view().topology() == Topology::Cluster {
        return Err(Failure::skipped(
            "each master of a Redis Cluster has only its own keys; write: no acknowledged writes \
             are lost",
        ));
    }

    let settling = settled(world).await.map(drop);
    let run = world.run().await?;
    if let Err(failure) = settling {
        // Sentinels that disagree lose no data. The built-in runbooks rely on this step to show
        // that the whole set is healthy.
        if world.stage.case.is_built_in() || !all_follow_one_master(&run) {
            return Err(failure);
        }
        world.warn(failure)?;
    }
    world.premise(Premise::AtLeastOne("replica"), run.expected_pods(false) > 1);
    each_has(world, &run, &ledger).await
}

fn all_follow_one_master(run: &Run) -> bool {
    let view = run.view();
    view.masters()
        .any(|(master, _)| view.replicas_of(master).count() + 1 == run.expected_pods(false))
}

/// Slows down the master's snapshots with `rdb-key-save-delay`. The master must hold data already.
#[given(expr = "a snapshot of the master takes {int} seconds, as that of a large cache does")]
async fn a_snapshot_takes_seconds(world: &mut World, seconds: u64) -> Step {
    let keys = world.in_database(0, &["DBSIZE"]).await?;
    let keys = keys
        .as_u64()
        .filter(|keys| *keys > 0)
        .ok_or_else(|| Failure::broken(format!("its cache has {keys} keys")))?;
    let delay = (seconds * 1_000_000 / keys).to_string();
    // In microseconds for each key.
    world.in_database(0, &["CONFIG", "SET", "rdb-key-save-delay", &delay]).await.map(drop)
}

/// The `quorum` of each Sentinel must be more than half of them, and at most all. A built-in system
/// needs the smallest majority.
#[then("the quorum is a majority of the Sentinels")]
async fn their_quorum_is_a_majority(world: &mut World) -> Step {
    let mut failures = Vec::new();
    for (member, monitor) in all_agree(world).await?.view().monitors() {
        let (name, quorum, all) = (&member.pod, monitor.quorum, monitor.other_sentinels + 1);
        // The built-in documents name the smallest majority.
        let most = if world.stage.case.is_built_in() { all / 2 + 1 } else { all };
        if quorum <= all / 2 || quorum > most {
            let seen = format!(
                "the Sentinel of {name} wants {quorum} of {all} to agree, and the majority is {}",
                all / 2 + 1
            );
            let failure = Failure::violated(seen)
                .titled(&format!(
                    "the quorum is {quorum} of {all} Sentinels, and the majority is {}",
                    all / 2 + 1
                ))
                .pointing_to(world.stage.place_of_monitor());
            failures.push(failure.needing_setting("quorum", &(all / 2 + 1).to_string()));
        }
    }
    Failure::all(failures)
}

/// Counts the Sentinels in the manifests. Four survive no more failures than three.
/// Fix: Set `replicas` to an odd number, at least 3.
#[then("an odd number of Sentinels watches the master")]
async fn an_odd_number_watches(world: &mut World) -> Step {
    let sentinels = &world.stage.roles()?.sentinels;
    let all: u64 = sentinels.iter().map(|sentinel| sentinel.server.replicas.unwrap_or(1)).sum();
    if sentinels.is_empty() {
        return Err(Failure::absent(NO_SENTINEL));
    }
    if !all.is_multiple_of(2) {
        return Ok(());
    }
    let place = world
        .stage
        .set()?
        .get(&sentinels[0].server.id.workload)
        .map(|workload| workload.place_of("/spec/replicas"));
    Err(Failure::violated(format!("{all} Sentinels bear the loss of no more than one fewer would"))
        .titled(&format!("there are {all} Sentinels, expected an odd number"))
        .pointing_to(place))
}

/// Reads the version of every running Redis and compares it with this one, such as `7.2`.
/// Fix: Use an image of Redis {1} or later.
#[then(expr = "every Redis has version {string} or later")]
async fn every_redis_has_version(world: &mut World, wanted: String) -> Step {
    let id = world.stage.redis()?.role.server.id;
    let image = world
        .stage
        .redis_object()?
        .str_at(&format!("{}/image", id.pointer))
        .unwrap_or_default()
        .to_owned();
    // A program of this machine may run in place of the image, with another version. One that the
    // user chose is judged as it is.
    let is_chosen = Programs::is_configured(&world.stage.case.subject.config.images, &image);
    let applied = world.stage.applied()?;
    let is_redis = id.image.base() == "redis";
    let stands_in = !is_chosen
        && (applied.stand_ins.contains(&image) || is_redis && !applied.pulled.contains(&image));
    let tag = id.image.tag.as_deref().filter(|_| is_redis).unwrap_or_default();
    if stands_in && is_before(tag, &wanted) {
        return Err(Failure::violated(format!("the image is Redis {tag}"))
            .titled(&format!("the image has Redis {tag}, which is too old"))
            .pointing_to(world.stage.place_of_field("/image")));
    }
    let text = format!("{image} was not pulled, so its version is unknown");
    let record = stands_in.then(|| Assumption::hindering(Kind::OtherVersion, &image, text));
    let is_shown_by_tag = numbers(tag.split('-').next().unwrap_or_default()) >= numbers(&wanted);
    if !is_shown_by_tag && applied.may_run_later_version(&image) {
        world
            .stage
            .assumed
            .extend(record.clone().map(|record| Assumption { effect: Effect::Decides, ..record }));
    }
    let mut failures = Vec::new();
    for member in world.every_redis().await? {
        let info = world.command(&member.endpoint, &["INFO", "server"]).await?;
        let version = info.as_str().and_then(|info| replies::field(info, "redis_version"));
        let version = version
            .ok_or_else(|| Failure::broken(format!("{} does not report its version", member.name)))?
            .to_owned();
        if numbers(&version) < numbers(&wanted) {
            let place = world.stage.place_of_field("/image");
            failures.push(
                Failure::violated(format!("{} is Redis {version}", member.name))
                    .titled(&format!("{} runs Redis {version}, which is too old", member.name))
                    .pointing_to(place)
                    .held_against(record.clone()),
            );
        }
        world.stage.note(format!("Redis {version}"));
    }
    Failure::all(failures)
}

/// Whether every version that the tag can mean is older: `7` means the latest 7.x.
fn is_before(tag: &str, wanted: &str) -> bool {
    let tag = numbers(tag.split('-').next().unwrap_or_default());
    tag.iter().lt(numbers(wanted).iter().take(tag.len()))
}

fn numbers(version: &str) -> Vec<u64> {
    version.split('.').map_while(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_too_old_only_if_all_its_versions_are() {
        assert!(
            ["6", "6.2-alpine", "7.0-alpine3.20", "7.0.15"].iter().all(|tag| is_before(tag, "7.2"))
        );
        assert!(
            !["7-alpine", "7.2", "7.2.4", "8", "alpine"].iter().any(|tag| is_before(tag, "7.2"))
        );
    }
}
