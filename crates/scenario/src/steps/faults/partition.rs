//! Steps about network links between Redis and Sentinel pods that are cut or lose packets.
//!
//! The docs of the steps are shown to users. A sentence with "Fix …:" in them is the advice for a
//! failed step, in which `{1}` stands for the step's first argument.

use super::failover::{finish_role_history, max_unreplicated_time, old_master};
use crate::steps::{
    Failure, StepResult, World,
    faults::{last_fault_or_healing_time, record_healing_step},
    redis::sentinels,
};
use cucumber::{then, when};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_observation::{events::Event, view::Member};
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::run::{SurvivalRun, Victim, faults::begin_fault, inject};
use redis_conformance_target::{Link, Loss};
use redis_conformance_traffic::{Answer, Endpoint, NOBODYS};
use std::{
    num::NonZeroU16,
    time::{Duration, Instant},
};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Injects packet loss between the pods of the members that `choose_members` returns. `description`
/// follows their names in reports, such as `is cut off from the other`.
async fn inject_packet_loss(
    world: &mut World,
    loss: Loss,
    description: &str,
    choose_members: impl AsyncFnOnce(&SurvivalRun) -> StepResult<Vec<Member>>,
) -> StepResult {
    let inject = async |run: &SurvivalRun| {
        let members = choose_members(run).await?;
        cut_links(run, &members, loss, description).await
    };
    world.inject_with(Some(Event::MasterIsolated), inject).await
}

/// Makes all links among the pods of these members lose packets. The step is skipped if they are
/// all in one pod.
async fn cut_links(
    run: &SurvivalRun,
    members: &[Member],
    loss: Loss,
    description: &str,
) -> StepResult {
    if members.iter().all(|member| member.uid == members[0].uid) {
        return Err(Failure::skipped(format!("this step needs two pods: {}", run.view())));
    }
    let links = Link::among(&members.iter().map(|member| run.deployment.key(member)).collect());
    begin_fault(run, members, description);

    // A connection between two of the pods is tried before and after the cut, as proof that
    // packets are lost.
    let link_check = inject::link_check(run, members, members)?;
    // The fault is in the links between the pods, so no single pod counts as its victim.
    let no_victims: &[Member] = &[];
    Ok(inject::cut(run, no_victims, links, loss, link_check).await?)
}

declare!(the_sentinels_are_cut_off: InjectsFault);
/// Blocks the network between the pods of the Sentinels. They have no quorum then, and no failover
/// should follow.
#[when("the Sentinels are cut off from each other")]
async fn the_sentinels_are_cut_off(world: &mut World) -> StepResult {
    // This fails if no Sentinel monitors a master.
    sentinels::require_monitored_master(world).await?;
    let roles = world.stage.roles()?;
    let redis = world.stage.redis()?;

    // If each Sentinel shares a pod with a Redis, cutting the pods apart also cuts the master off
    // from the other Sentinels. They then consider it down although no fault has hit it, so the
    // report must say why.
    let shares_pods =
        roles.sentinels.iter().any(|sentinel| sentinel.server.id.workload == redis.workload);
    let description = if shares_pods {
        "is cut off, which also hides the master from the other Sentinels"
    } else {
        "is cut off from the other Sentinels"
    };

    let choose_sentinels = async |run: &SurvivalRun| {
        Ok(run.view().members.into_iter().filter(|member| member.is_sentinel).collect())
    };
    inject_packet_loss(world, Loss::Every, description, choose_sentinels).await
}

declare!(packets_are_lost: InjectsFault);
/// Makes the network between these pods unreliable: with 10, one packet in ten is lost at random.
#[when(expr = "one packet in {int} is lost between the Redis and Sentinels")]
async fn packets_are_lost(world: &mut World, packets: u16) -> StepResult {
    let loss = NonZeroU16::new(packets)
        .map(Loss::OneIn)
        .ok_or_else(|| Failure::broken("there is no packet in 0"))?;
    let description = format!("loses one packet in {packets}");
    inject_packet_loss(world, loss, &description, async |run: &SurvivalRun| Ok(run.view().members))
        .await
}

declare!(one_sentinel_is_cut_off: InjectsFault);
/// Blocks the network between the master and one Sentinel in another pod. The other Sentinels still
/// reach the master.
#[when("one Sentinel is cut off from the healthy master")]
async fn one_sentinel_is_cut_off(world: &mut World) -> StepResult {
    // This fails if no Sentinel monitors a master.
    sentinels::require_monitored_master(world).await?;
    let choose_pair = async |run: &SurvivalRun| {
        let sentinel = inject::choose_victims(run, Victim::Sentinel).await?;
        let master = inject::choose_victims(run, Victim::Master).await?;
        Ok([sentinel, master].concat())
    };
    inject_packet_loss(world, Loss::Every, "is cut off from the other", choose_pair).await
}

/// The isolated master must refuse writes after `min-replicas-max-lag` and at most 4 more seconds.
/// Fix without `min-replicas-to-write`: Set `min-replicas-to-write 1`. This needs two replicas.
/// Fix with `min-replicas-max-lag 0`: Set `min-replicas-max-lag` to a few seconds.
#[then("the isolated master refuses writes after min-replicas-max-lag")]
async fn it_stops_acknowledging(world: &mut World) -> StepResult {
    let run = world.get_or_start_run().await?;
    let began = last_fault_or_healing_time(world)?;
    let old = old_master(&run)?;
    let endpoint = run.deployment.endpoint(&old)?;

    let limit = max_unreplicated_time(&run).saturating_sub(began.elapsed());
    let wait = Until::within(limit).every(POLL_INTERVAL);
    let goal = format!("{} to refuse writes", old.pod);
    let refusal = match wait.met(goal, || poll_write_refusal(&run, &endpoint)).await {
        Ok(refusal) => refusal,
        Err(failure) => {
            return Err(failure
                .titled("the isolated master keeps accepting writes")
                .pointing_to(world.stage.place_of_setting(&["min-replicas-to-write"])));
        }
    };

    world.data.refusing_since = Some(Instant::now());
    world.stage.note(format!(
        "{} refused writes {:.1} s after it was cut off ({refusal})",
        old.pod,
        began.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// Tries one write. The result is ready, with the error, once Redis refuses the write: as an
/// isolated master (`NOREPLICAS`) or as a replica (`READONLY`).
async fn poll_write_refusal(run: &SurvivalRun, endpoint: &Endpoint) -> StepResult<Look<String>> {
    // Deleting a key that never exists changes nothing, but Redis refuses it like any other write.
    let absent_key = NOBODYS;
    let reply = run.deployment.client.command(endpoint, &["UNLINK", absent_key]).await?;
    Ok(match &reply.answer {
        Answer::Refused(error)
            if error.starts_with("NOREPLICAS") || error.starts_with("READONLY") =>
        {
            Look::Ready(error.clone())
        }
        Answer::Value(_) => Look::NotYet("it acknowledges them".into()),
        _ => Look::NotYet(reply.to_string()),
    })
}

/// Looks back at the whole failover. Fails if two masters accepted writes at the same time for
/// longer than this. Fix without `min-replicas-to-write`: Set `min-replicas-to-write 1`, with a
/// `min-replicas-max-lag` of less than {1} seconds. Fix otherwise: Set `min-replicas-max-lag` to a
/// shorter time, above 0.
#[then(expr = "two masters accepted writes at the same time for at most {int} seconds")]
async fn never_were_two_writable(world: &mut World, seconds: u64) -> StepResult {
    let role_history = finish_role_history(world.get_or_start_run().await?.as_ref()).await?;

    // If only one server was ever master, there was no failover to look back at.
    let masters = role_history.masters();
    if masters.len() < 2 {
        return Err(Failure::broken(format!("no other master was seen than {masters:?}")));
    }

    // This is the longest period in which two servers accepted writes.
    let Some(overlap) = role_history.two_writable() else {
        world.stage.note(format!("one after the other took writes: {}", masters.join(", ")));
        return Ok(());
    };

    let [first, second] = overlap.servers;
    let message =
        format!("{first} and {second} both took writes for {} ms", overlap.time().as_millis());
    if overlap.time() > Duration::from_secs(seconds) {
        let place =
            world.stage.place_of_setting(&["min-replicas-max-lag", "min-replicas-to-write"]);
        return Err(Failure::violated(message).pointing_to(place));
    }
    world.stage.note(message);
    Ok(())
}

declare!(the_partition_is_healed: Heals);
/// Heals the faults of the network only. A pod that is frozen or stopped stays so.
#[when("the network partition is healed")]
async fn the_partition_is_healed(world: &mut World) -> StepResult {
    record_healing_step(world, "the network partition is healed");
    let run = world.get_or_start_run().await?;
    inject::heal_links(&run).await?;
    run.faults.record_healing();
    Ok(())
}
