//! Steps about links between Redis and Sentinel pods that are cut or lose packets.

use super::failover::{alone_at_most, old_master, roles_over_time};
use crate::{
    base::wait::{Look, Until},
    plan::spec::declare,
    scenario::steps::{
        Failure, Step, World,
        faults::{a_fault_is_healed, fault_began},
        redis::sentinels,
    },
    survival::{
        Event,
        run::{Run, Victim},
        traffic::{Answer, NOBODYS},
        view::Member,
    },
    targets::{Link, Loss},
};
use cucumber::{then, when};
use std::{
    num::NonZeroU16,
    time::{Duration, Instant},
};

/// Makes the links among the pods of the chosen members lose packets. The first two of them show
/// that it does.
async fn cut_among(
    world: &mut World,
    loss: Loss,
    verb: &str,
    choose: impl AsyncFnOnce(&Run) -> Step<Vec<Member>>,
) -> Step {
    let cut = async |run: &Run| {
        let members = choose(run).await?;
        let other = members.iter().find(|member| member.uid != members[0].uid);
        let other = other
            .ok_or_else(|| Failure::skipped(format!("this step needs two pods: {}", run.view())))?;
        let links = Link::among(&members.iter().map(|member| run.deployment.key(member)).collect());
        run.begin_fault(&members, verb);
        Ok(run.cut(&[], links, loss, Some(run.witness(&members[0], other)?)).await?)
    };
    world.inject_with(Some(Event::MasterIsolated), cut).await
}

declare!(the_sentinels_are_cut_off: InjectsFault);
/// Blocks the network between the pods of the Sentinels, so that they cannot agree on a failover.
#[when("the Sentinels are cut off from each other")]
async fn the_sentinels_are_cut_off(world: &mut World) -> Step {
    sentinels::monitor(world).await?;
    let (roles, redis) = (world.stage.roles()?, world.stage.redis()?);
    // The master then counts as down before anything happens to it.
    let shares_pods =
        roles.sentinels.iter().any(|sentinel| sentinel.server.id.workload == redis.workload);
    let verb = if shares_pods {
        "is cut off, which also hides the master from the other Sentinels"
    } else {
        "is cut off from the other Sentinels"
    };
    let sentinels = async |run: &Run| {
        Ok(run.view().members.into_iter().filter(|member| member.is_sentinel).collect())
    };
    cut_among(world, Loss::Every, verb, sentinels).await
}

declare!(packets_are_lost: InjectsFault);
/// Makes the network between these pods unreliable: with 10, one packet in ten is lost at random.
#[when(expr = "one packet in {int} is lost between the Redis and Sentinels")]
async fn packets_are_lost(world: &mut World, packets: u16) -> Step {
    let loss = NonZeroU16::new(packets)
        .map(Loss::OneIn)
        .ok_or_else(|| Failure::broken("there is no packet in 0"))?;
    cut_among(world, loss, &format!("loses one packet in {packets}"), async |run: &Run| {
        Ok(run.view().members)
    })
    .await
}

declare!(one_sentinel_is_cut_off: InjectsFault);
/// Blocks the network between the master and one Sentinel in another pod. The other Sentinels still
/// reach the master.
#[when("one Sentinel is cut off from the healthy master")]
async fn one_sentinel_is_cut_off(world: &mut World) -> Step {
    sentinels::monitor(world).await?;
    let pair = async |run: &Run| {
        Ok([run.choose(Victim::Sentinel).await?, run.choose(Victim::Master).await?].concat())
    };
    cut_among(world, Loss::Every, "is cut off from the other", pair).await
}

/// The isolated master must refuse writes after `min-replicas-max-lag` and at most 4 more seconds.
/// Fix without `min-replicas-to-write`: Set `min-replicas-to-write 1`. This needs two replicas.
/// Fix with `min-replicas-max-lag 0`: Set `min-replicas-max-lag` to a few seconds.
#[then("the isolated master refuses writes after min-replicas-max-lag")]
async fn it_stops_acknowledging(world: &mut World) -> Step {
    let (run, began) = (world.run().await?, fault_began(world)?);
    let old = old_master(&run)?;
    let endpoint = run.deployment.endpoint(&old)?;
    let poll = || async {
        // The key does not exist, so this write changes nothing.
        let reply = run.deployment.client.command(&endpoint, &["UNLINK", NOBODYS]).await?;
        Ok(match &reply.answer {
            Answer::Refused(why)
                if why.starts_with("NOREPLICAS") || why.starts_with("READONLY") =>
            {
                Look::Ready(why.clone())
            }
            Answer::Value(_) => Look::NotYet("it acknowledges them".into()),
            _ => Look::NotYet(reply.to_string()),
        })
    };
    let wait = Until::within(alone_at_most(&run).saturating_sub(began.elapsed()))
        .every(Duration::from_millis(100));
    let refusal = wait.met::<_, Failure, _>(format!("{} to refuse writes", old.pod), poll).await;
    let refusal = refusal.map_err(|failure| {
        failure
            .titled("the isolated master keeps accepting writes")
            .pointing_to(world.stage.place_of_setting(&["min-replicas-to-write"]))
    })?;
    world.data.refusing_since = Some(Instant::now());
    world.stage.note(format!(
        "{} refused writes {:.1} s after it was cut off ({refusal})",
        old.pod,
        began.elapsed().as_secs_f64()
    ));
    Ok(())
}

/// Looks back at the whole failover. Fails if two masters accepted writes at the same time for
/// longer than this. Fix without `min-replicas-to-write`: Set `min-replicas-to-write 1`, with a
/// `min-replicas-max-lag` of less than {1} seconds. Fix otherwise: Set `min-replicas-max-lag` to a
/// shorter time, above 0.
#[then(expr = "two masters accepted writes at the same time for at most {int} seconds")]
async fn never_were_two_writable(world: &mut World, seconds: u64) -> Step {
    let seen = roles_over_time(world.run().await?.as_ref()).await?;
    if seen.masters().len() < 2 {
        return Err(Failure::broken(format!("no other master was seen than {:?}", seen.masters())));
    }
    let Some(two) = seen.two_writable() else {
        world.stage.note(format!("one after the other took writes: {}", seen.masters().join(", ")));
        return Ok(());
    };
    let [one, other] = two.servers;
    let words = format!("{one} and {other} both took writes for {} ms", two.time().as_millis());
    if two.time() > Duration::from_secs(seconds) {
        return Err(Failure::violated(words).pointing_to(
            world.stage.place_of_setting(&["min-replicas-max-lag", "min-replicas-to-write"]),
        ));
    }
    world.stage.note(words);
    Ok(())
}

declare!(the_partition_is_healed: Heals);
/// Heals the faults of the network only. A pod that is frozen or stopped stays so.
#[when("the network partition is healed")]
async fn the_partition_is_healed(world: &mut World) -> Step {
    a_fault_is_healed(world, "the network partition is healed");
    let run = world.run().await?;
    run.heal_links().await?;
    run.tracker.borrow_mut().record_healing();
    Ok(())
}
