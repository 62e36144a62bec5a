//! Steps about a master, its replicas and the Sentinels that watch them.
//!
//! The steps observe the deployment through a [`SurvivalRun`]. `run.poll()` asks the members again,
//! and `run.view()` returns the last view.
//!
//! A built-in scenario tests an example deployment that ships with this tool against the claims of
//! its design document. Some steps are stricter for such a scenario than for a user's own.

use crate::steps::{
    Failure, Premise, StepResult, World, later_loss, stage::obstacles::missing_image,
    survival::diagnose,
};
use cucumber::{given, then};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    wait::{Look, Until},
};
use redis_conformance_images::Programs;
use redis_conformance_observation::view::{HealthView, MonitoredMaster, RedisTopology};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::{
    replies,
    run::{SurvivalRun, WaitGoal},
};
use redis_conformance_traffic::Ledger;
use std::{rc::Rc, time::Duration};

const NO_SENTINEL: &str = "no container runs Sentinel";

/// How long Sentinels may take to discover all members. A Sentinel announces itself every two
/// seconds, and asks the master for its replicas every ten. It may have done either just before the
/// wait begins. Source:
/// <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#sentinels-and-replicas-auto-discovery>.
const DISCOVERY_TIME: Duration = Duration::from_secs(2 * (2 + 10));
/// How often the members are counted while waiting.
const COUNT_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How often replication offsets are compared while waiting.
const OFFSET_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns how many Redis pods the manifests ask for.
fn expected_redis_pods(run: &SurvivalRun) -> usize {
    let are_sentinels = false;
    run.deployment.expected_pods(are_sentinels)
}

/// Returns how many Sentinel pods the manifests ask for.
fn expected_sentinel_pods(run: &SurvivalRun) -> usize {
    let are_sentinels = true;
    run.deployment.expected_pods(are_sentinels)
}

/// Returns the first Sentinel's report about the master, from before any fault. Steps about
/// Sentinels call this first, because it fails if no Sentinel monitors a master.
pub(in crate::steps) async fn require_monitored_master(
    world: &mut World,
) -> StepResult<MonitoredMaster> {
    let roles = world.stage.roles()?;
    let Some(sentinel) = roles.sentinels.first() else {
        return Err(Failure::absent(NO_SENTINEL));
    };
    let container = &sentinel.server.id;

    let run = world.get_or_start_run().await?;
    // This tool does not start a container for which it has neither the image nor a substitute.
    if let Some(not_started) = run.plan.applied.left_out(&container.workload, &container.name) {
        return Err(missing_image(not_started, "redis-sentinel"));
    }

    let before_faults = run.observation().before.clone();
    if let Some((_, monitor)) = before_faults.view.monitors().next() {
        return Ok(monitor.clone());
    }
    let failure =
        diagnose::unhealthy_failure(world, &run, "no Sentinel monitors a master", before_faults)
            .await;
    Err(failure.pointing_to(Some(container.place.clone())))
}

/// Returns the Sentinels' `down-after-milliseconds`.
pub(in crate::steps) async fn down_after_time(world: &mut World) -> StepResult<Duration> {
    Ok(Duration::from_millis(require_monitored_master(world).await?.down_after_ms))
}

/// Waits until the pods have started and agree on one master. Fails if there is no Sentinel.
///
/// A Sentinel may still count members that are gone, such as a replica whose pod was replaced.
pub(in crate::steps) async fn await_agreement_with_sentinels(
    world: &mut World,
) -> StepResult<Rc<SurvivalRun>> {
    let down_after = down_after_time(world).await?;
    await_agreement(world, down_after).await
}

fn expects_sentinels(world: &World) -> StepResult<bool> {
    // The built-in documents guarantee Sentinels, so manifests without them must not pass. A user's
    // own deployment may have replicas without Sentinels.
    Ok(world.stage.case.is_built_in() || !world.stage.roles()?.sentinels.is_empty())
}

/// Waits until the pods have started and agree on their masters, with or without Sentinels.
pub(in crate::steps) async fn await_agreement_in_any_topology(
    world: &mut World,
) -> StepResult<Rc<SurvivalRun>> {
    if expects_sentinels(world)? {
        await_agreement_with_sentinels(world).await
    } else {
        await_agreement(world, Duration::ZERO).await
    }
}

/// Waits until the pods agree on their masters. The timeout includes `down_after`, the time that it
/// takes to notice a lost master.
async fn await_agreement(world: &mut World, down_after: Duration) -> StepResult<Rc<SurvivalRun>> {
    let recovery_time = world.stage.start_timeout()? + down_after + DISCOVERY_TIME;
    let run = world.get_or_start_run().await?;

    // After a fault, the pods need time to start again and to find each other. Without a fault they
    // have already had that time, and `None` leaves only the timeouts of the manifests.
    let timeout = run.has_faults().then_some(recovery_time);
    let final_state = run.await_goal(WaitGoal::Agreed, timeout).await?;
    world.ensure_settled(&run, "the servers do not agree on one master", final_state).await?;
    Ok(run)
}

/// Waits until the pods agree on one master, and each Sentinel counts exactly the replicas and
/// Sentinels that exist.
async fn await_exact_member_counts(world: &mut World) -> StepResult<Rc<SurvivalRun>> {
    let run = await_agreement_with_sentinels(world).await?;

    let outcome = Until::within(world.stage.default_timeout())
        .every(COUNT_POLL_INTERVAL)
        .met("each Sentinel to count the members that there are", || poll_member_counts(&run))
        .await;
    let Err(failure) = outcome else { return Ok(run) };

    let failure = failure
        .titled("a Sentinel counts other replicas or Sentinels than there are")
        .standing_at(world.stage.place_of_monitor());
    Err(diagnose::explain_wrong_member_count(world, &run, failure).await)
}

async fn poll_member_counts(run: &SurvivalRun) -> StepResult<Look<()>> {
    let view = run.poll().await?;
    let expected_replicas = (expected_redis_pods(run) as u64).saturating_sub(1);
    let expected_other_sentinels = (expected_sentinel_pods(run) as u64).saturating_sub(1);

    for (member, monitor) in view.monitors() {
        let MonitoredMaster { replicas, other_sentinels, .. } = monitor;
        if *replicas != expected_replicas || *other_sentinels != expected_other_sentinels {
            return Ok(Look::NotYet(format!(
                "the Sentinel of {} counts {replicas} replicas and {other_sentinels} other \
                 Sentinels",
                member.pod
            )));
        }
    }
    Ok(Look::Ready(()))
}

/// Checks that each Redis has every acknowledged write of the ledger, which is the record of what
/// the scenario's clients wrote.
pub(in crate::steps) async fn require_all_writes(
    world: &mut World,
    run: &SurvivalRun,
    ledger: &Ledger,
) -> StepResult {
    // A replica that was cut off reports its link as up before it has caught up. Without this wait,
    // the writes that it is still receiving would count as lost.
    await_replication(world, run).await?;

    let instances = world.every_redis().await?;
    let mut failures = Vec::new();
    for redis in &instances {
        let comparison = run.deployment.client.compare(ledger, &redis.endpoint).await?;
        // Keep the comparison for the scenario's history, and go on with a reference to it.
        let comparison = world.engine.last_comparison.insert(comparison);
        if !comparison.is_whole() {
            let message = format!("{} does not have what clients wrote: {comparison}", redis.name);
            let title = format!("on {}, {}", redis.name, comparison.summary());
            failures.push(Failure::violated(message).titled(&title));
        }
    }
    Failure::all(failures)?;

    world.stage.note(format!(
        "each of {} Redis has all {} acknowledged writes",
        instances.len(),
        ledger.acknowledged()
    ));
    // The writes are there now, but code in the manifests that deletes keys in bulk, as `FLUSHALL`
    // does, could remove them later. The report mentions such code.
    Box::pin(later_loss::qualify_deletions(world)).await
}

/// Waits until every Redis has reached the master's current replication offset.
async fn await_replication(world: &mut World, run: &SurvivalRun) -> StepResult {
    let offset = run.poll().await?.masters().map(|(_, master)| master.offset).max().unwrap_or(0);

    let outcome = Until::within(world.stage.default_timeout())
        .every(OFFSET_POLL_INTERVAL)
        .met(format!("the replicas to reach offset {offset}"), || poll_offsets(run, offset))
        .await;
    match outcome {
        Ok(()) => Ok(()),
        Err(failure) => Err(diagnose::explain_lagging_replica(world, run, failure).await),
    }
}

async fn poll_offsets(run: &SurvivalRun, offset: u64) -> StepResult<Look<()>> {
    let view = run.poll().await?;
    let caught_up = view.redis().filter(|(_, redis)| redis.offset >= offset).count();
    if caught_up >= expected_redis_pods(run) {
        Ok(Look::Ready(()))
    } else {
        Ok(Look::NotYet(view.to_string()))
    }
}

declare!(one_is_master: IgnoresData);
/// Waits until there is one master with this many connected replicas. If there are Sentinels, each
/// must know all of them.
#[given(expr = "there is one master with {int} replicas")]
#[then(expr = "there is one master with {int} replicas")]
async fn one_is_master(world: &mut World, replicas: u64) -> StepResult {
    let has_sentinels = expects_sentinels(world)?;
    let down_after = if has_sentinels { down_after_time(world).await? } else { Duration::ZERO };
    if world.get_or_start_run().await?.view().topology() == RedisTopology::Cluster {
        let alternative =
            "send \"INFO replication\" to each master and check the field \"connected_slaves\"";
        return Err(Failure::skipped(format!(
            "a Redis Cluster has a master for each shard; {alternative}"
        )));
    }
    require_redis_pods(world, replicas + 1).await?;

    let run = await_agreement(world, down_after).await?;
    let view = if has_sentinels {
        run.view()
    } else {
        // Without Sentinels, the wait above also accepts three pods that are each a master of their
        // own. So wait until there really is one master with the replicas.
        let outcome = Until::within(DISCOVERY_TIME)
            .every(COUNT_POLL_INTERVAL)
            .met(format!("one master with {replicas} replicas"), || poll_replicas(&run, replicas))
            .await;
        outcome.map_err(|failure| {
            failure.pointing_to(world.stage.place_of_setting(&["replicaof", "slaveof"]))
        })?
    };
    world.stage.note(view.to_string());
    Ok(())
}

/// Fails unless the manifests ask for exactly this many Redis pods.
async fn require_redis_pods(world: &mut World, expected: u64) -> StepResult {
    let run = world.get_or_start_run().await?;
    let requested = expected_redis_pods(&run) as u64;
    if requested == expected {
        return Ok(());
    }

    let place = world.stage.redis_object()?.place_of("/spec/replicas");
    Err(Failure::violated_at(place, format!("{requested} Redis are asked for"))
        .titled(&format!("the manifests ask for {requested} Redis pods, expected {expected}"))
        .fixed_by(format!("Run {expected} Redis pods: set `replicas`.")))
}

/// Polls the deployment. Is ready once there is a single master and it has this many replicas.
async fn poll_replicas(run: &SurvivalRun, replicas: u64) -> StepResult<Look<HealthView>> {
    let view = run.poll().await?;
    let replicas_per_master: Vec<u64> =
        view.masters().map(|(master, _)| view.replicas_of(master).count() as u64).collect();
    if replicas_per_master == [replicas] {
        Ok(Look::Ready(view))
    } else {
        Ok(Look::NotYet(view.to_string()))
    }
}

declare!(every_sentinel_names_the_same: IgnoresData);
/// Waits until all Sentinels report one master with the right number of replicas and other
/// Sentinels.
#[then("all Sentinels agree on the master and know each other")]
async fn every_sentinel_names_the_same(world: &mut World) -> StepResult {
    await_exact_member_counts(world).await?;
    Ok(())
}

declare!(master_and_replicas_have_every_write: ChecksWrites);
/// Waits until the replicas are up to date and then reads back all acknowledged writes from each
/// Redis.
#[then("master and replicas have every acknowledged write")]
async fn master_and_replicas_have_every_write(world: &mut World) -> StepResult {
    let ledger = world.stop_clients_and_get_ledger().await?;
    if world.get_or_start_run().await?.view().topology() == RedisTopology::Cluster {
        return Err(Failure::skipped(
            "each master of a Redis Cluster has only its own keys; write: no acknowledged writes \
             are lost",
        ));
    }

    let agreement = await_agreement_in_any_topology(world).await.map(drop);
    let run = world.get_or_start_run().await?;
    if let Err(failure) = agreement {
        // If only the Sentinels disagree, and all replicas follow one master, no data is lost and a
        // warning is enough. A built-in scenario still fails, because it relies on this step to
        // show that the whole deployment is healthy.
        if world.stage.case.is_built_in() || !all_follow_one_master(&run) {
            return Err(failure);
        }
        world.warn(failure)?;
    }

    // Without a replica, a pass would prove nothing.
    world.require_premise(Premise::AtLeastOne("replica"), expected_redis_pods(&run) > 1);
    require_all_writes(world, &run, &ledger).await
}

fn all_follow_one_master(run: &SurvivalRun) -> bool {
    let view = run.view();
    view.masters()
        .any(|(master, _)| view.replicas_of(master).count() + 1 == expected_redis_pods(run))
}

/// Slows down the master's snapshots with `rdb-key-save-delay`. The master must hold data already.
#[given(expr = "a snapshot of the master takes {int} seconds, as that of a large cache does")]
async fn a_snapshot_takes_seconds(world: &mut World, seconds: u64) -> StepResult {
    let reply = world.command_in_database(0, &["DBSIZE"]).await?;
    // The delay applies to each key, so there must be at least one.
    let Some(keys @ 1..) = reply.as_u64() else {
        return Err(Failure::broken(format!("its cache has {reply} keys")));
    };

    let microseconds_per_key = (seconds * 1_000_000 / keys).to_string();
    world
        .command_in_database(0, &["CONFIG", "SET", "rdb-key-save-delay", &microseconds_per_key])
        .await?;
    Ok(())
}

/// The `quorum` of each Sentinel must be more than half of them, and at most all. A built-in system
/// needs the smallest majority.
#[then("the quorum is a majority of the Sentinels")]
async fn their_quorum_is_a_majority(world: &mut World) -> StepResult {
    let view = await_exact_member_counts(world).await?.view();

    let mut failures = Vec::new();
    for (member, monitor) in view.monitors() {
        let quorum = monitor.quorum;
        let sentinels = monitor.other_sentinels + 1;
        let majority = sentinels / 2 + 1;
        // With three Sentinels, a user may choose a quorum of 2 or 3. The documents of the built-in
        // scenarios say 2.
        let highest_allowed = if world.stage.case.is_built_in() { majority } else { sentinels };
        if (majority..=highest_allowed).contains(&quorum) {
            continue;
        }

        let message = format!(
            "the Sentinel of {} wants {quorum} of {sentinels} to agree, and the majority is \
             {majority}",
            member.pod
        );
        let title = format!(
            "the quorum is {quorum} of {sentinels} Sentinels, and the majority is {majority}"
        );
        let failure = Failure::violated(message)
            .titled(&title)
            .pointing_to(world.stage.place_of_monitor())
            .needing_setting("quorum", &majority.to_string());
        failures.push(failure);
    }
    Failure::all(failures)
}

/// Counts the Sentinels in the manifests. Four survive no more failures than three.
/// Fix: Set `replicas` to an odd number, at least 3.
#[then("an odd number of Sentinels watches the master")]
async fn an_odd_number_watches(world: &mut World) -> StepResult {
    let sentinels = &world.stage.roles()?.sentinels;
    if sentinels.is_empty() {
        return Err(Failure::absent(NO_SENTINEL));
    }

    let count: u64 = sentinels.iter().map(|sentinel| sentinel.server.replicas.unwrap_or(1)).sum();
    let is_odd = !count.is_multiple_of(2);
    if is_odd {
        return Ok(());
    }

    let manifests = world.stage.set()?;
    let workload = manifests.get(&sentinels[0].server.id.workload);
    let message = format!("{count} Sentinels bear the loss of no more than one fewer would");
    Err(Failure::violated(message)
        .titled(&format!("there are {count} Sentinels, expected an odd number"))
        .pointing_to(workload.map(|workload| workload.place_of("/spec/replicas"))))
}

/// Reads the version of every running Redis and compares it with this one, such as `7.2`.
/// Fix: Use an image of Redis {1} or later.
#[then(expr = "every Redis has version {string} or later")]
async fn every_redis_has_version(world: &mut World, minimum: String) -> StepResult {
    let doubt_about_version = judge_replaced_image_by_tag(world, &minimum)?;

    let mut failures = Vec::new();
    for redis in world.every_redis().await? {
        let info = world.command(&redis.endpoint, &["INFO", "server"]).await?;
        let version = info.as_str().and_then(|info| replies::field(info, "redis_version"));
        let Some(version) = version else {
            return Err(Failure::broken(format!("{} does not report its version", redis.name)));
        };

        // Valkey also reports the version of Redis that it is compatible with.
        let server = match info.as_str().and_then(|info| replies::field(info, "valkey_version")) {
            Some(valkey) => format!("Valkey {valkey} (as Redis {version})"),
            None => format!("Redis {version}"),
        };

        if version_numbers(version) < version_numbers(&minimum) {
            // If a stand-in runs in place of the image, its old version says nothing about the
            // image, so the violation becomes a skipped check.
            let failure = Failure::violated(format!("{} is {server}", redis.name))
                .titled(&format!("{} runs {server}, which is too old", redis.name))
                .pointing_to(world.stage.place_of_field("/image"))
                .skipped_if_explained_by(doubt_about_version.clone());
            failures.push(failure);
        }
        world.stage.note(server);
    }
    Failure::all(failures)
}

/// Judges the image by its tag if a stand-in runs in its place. A stand-in is a Redis program of
/// this machine, which may have another version than the image.
///
/// Returns `None` if the version of the running Redis counts: the real image runs, or the user has
/// chosen the stand-in. Otherwise fails if the tag is older than `minimum`, or else returns the
/// assumption that the image's version is unknown.
fn judge_replaced_image_by_tag(world: &mut World, minimum: &str) -> StepResult<Option<Assumption>> {
    let container = world.stage.redis()?.role.server.id;
    let workload = world.stage.redis_object()?;
    let image =
        workload.str_at(&format!("{}/image", container.pointer)).unwrap_or_default().to_owned();

    let user_chose_stand_in =
        Programs::is_configured(&world.stage.case.subject.config.images, &image);
    let applied = world.stage.applied()?;
    let is_redis_image = container.image.base() == "redis";
    let runs_stand_in =
        applied.stand_ins.contains(&image) || (is_redis_image && !applied.pulled.contains(&image));
    if user_chose_stand_in || !runs_stand_in {
        return Ok(None);
    }

    // Only the tag of an image named `redis` is known to be a version of Redis. An empty tag is
    // neither too old nor proof of a version.
    let tag = if is_redis_image { container.image.tag.as_deref().unwrap_or_default() } else { "" };
    if is_tag_older_than(tag, minimum) {
        return Err(Failure::violated(format!("the image is Redis {tag}"))
            .titled(&format!("the image has Redis {tag}, which is too old"))
            .pointing_to(world.stage.place_of_field("/image")));
    }

    let text = format!("{image} was not pulled, so its version is unknown");
    let assumption = Assumption::hindering(AssumptionKind::OtherVersion, &image, text);
    let tag_proves_version = tag_numbers(tag) >= version_numbers(minimum);
    if !tag_proves_version && applied.may_run_later_version(&image) {
        // Suppose that the step asks for 7.2, and `redis:7` is pinned by a digest to 7.0. A
        // stand-in with 7.4 would pass although the image is too old. `Decides` means that neither
        // a pass nor a failure counts.
        world
            .stage
            .assumptions
            .add(Assumption { effect: VerdictEffect::Decides, ..assumption.clone() });
    }
    Ok(Some(assumption))
}

/// Whether every version that the tag can mean is older than `minimum`. The tag `7` means the
/// latest 7.x, so it is not older than `7.2`: only as many numbers are compared as the tag has.
fn is_tag_older_than(tag: &str, minimum: &str) -> bool {
    let tag = tag_numbers(tag);
    tag.iter().lt(version_numbers(minimum).iter().take(tag.len()))
}

/// Turns the image tag `7.2-alpine` into `[7, 2]`.
fn tag_numbers(tag: &str) -> Vec<u64> {
    version_numbers(tag.split('-').next().unwrap_or_default())
}

fn version_numbers(version: &str) -> Vec<u64> {
    version.split('.').map_while(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_too_old_only_if_all_its_versions_are() {
        assert!(
            ["6", "6.2-alpine", "7.0-alpine3.20", "7.0.15"]
                .iter()
                .all(|tag| is_tag_older_than(tag, "7.2"))
        );
        assert!(
            !["7-alpine", "7.2", "7.2.4", "8", "alpine"]
                .iter()
                .any(|tag| is_tag_older_than(tag, "7.2"))
        );
    }
}
