//! A master that is cut off from all others, while clients still reach it.

use super::{failover::ELECTION, freezing::Useless};
use crate::{
    fault::{self, Canary, FaultError},
    steps::{
        Failure, Step, World,
        redis::members::{Member, Members},
    },
    target::{Capability, ContainerRef, Link, Loss, Target},
    traffic::{Answer, Endpoint, NOBODYS},
    wait::{Look, Until, pause},
};
use cucumber::{then, when};
use std::time::{Duration, Instant};

/// Redis counts its replicas once a second, and each reports once a second.
const COUNTED: Duration = Duration::from_secs(2);

/// Asks from within one container whether somebody answers at another: a refusal is an answer, silence is none.
pub(in crate::steps) async fn ask(target: &dyn Target, from: &ContainerRef, to: &Endpoint) -> Result<Canary, FaultError> {
    let port = to.port.to_string();
    let answer = target.exec(from, &["timeout", "1", "redis-cli", "-h", &to.host, "-p", &port, "PING"], b"").await?;
    let said = String::from_utf8_lossy(&[answer.stdout, answer.stderr].concat()).trim().to_owned();
    Ok(if said.is_empty() { Canary::Lost(format!("{} is silent", to.host)) } else { Canary::Heard(said) })
}

impl World {
    /// Cuts the links, over which the witness reached the other one.
    pub(super) async fn cut(&mut self, what: &str, links: Vec<Link>, witness: &Member, other: &Member) -> Step {
        self.lose(Loss::Every, what, links, witness, other).await
    }

    /// Lets the links lose packets, over which the witness reached the other one.
    pub(super) async fn lose(&mut self, lost: Loss, what: &str, links: Vec<Link>, witness: &Member, other: &Member) -> Step {
        let target = self.stage.target().await?;
        self.fault.witness = Some((lost, witness.container.clone(), other.endpoint.clone()));
        self.break_links(what, links, lost, || ask(target.as_ref(), &witness.container, &other.endpoint)).await
    }

    /// The longest that a master acknowledges writes which no replica gets, by the lag that it allows them.
    pub(super) async fn alone_at_most(&mut self, master: &Endpoint) -> Step<Duration> {
        let lag = self.setting_at(master, "min-replicas-max-lag").await?.unwrap_or_else(|| "10".into());
        let lag = lag.parse().map_err(|_| Failure::broken(format!("min-replicas-max-lag is {lag}")))?;
        Ok(Duration::from_secs(lag) + COUNTED + ELECTION)
    }

    /// Cuts one pod off from those of all others, as `other` sees.
    pub(super) async fn cut_off_from_all(&mut self, lonely: &Member, other: &Member, seen: &Members) -> Step {
        let mut links = Link::among(&seen.pods());
        links.retain(|link| link.is_of(&lonely.key()));
        self.cut(&format!("{} is cut off from {} others", lonely.name, links.len() / 2), links, other, lonely).await
    }
}

/// Blocks the network between the master's pod and these pods. Clients still reach the old master, as in a split brain.
#[when("the master is cut off from every other Redis and Sentinel")]
async fn the_master_is_cut_off(world: &mut World) -> Step {
    world.stage.target().await?.capability(Capability::Partition).await?;
    let (master, seen) = world.the_master_is_about_to_go().await?;
    let witness = seen.another_than(&master).ok_or_else(|| Failure::broken("there is no other Redis"))?;
    world.cut_off_from_all(&master, witness, &seen).await
}

/// Waits before the next step, so that the fault has time to show its effect.
#[when(expr = "that lasts for {int} seconds more")]
async fn that_lasts(_world: &mut World, seconds: u64) -> Step {
    // What two masters acknowledge meanwhile is what this is about.
    pause(Duration::from_secs(seconds)).await;
    Ok(())
}

/// Repairs the network between the pods of Redis and Sentinel after an earlier step blocked it.
#[when("every link is open again")]
async fn every_link_is_open_again(world: &mut World) -> Step {
    let links = std::mem::take(&mut world.fault.links);
    if links.is_empty() {
        return Err(Failure::broken("no earlier step has cut off a pod"));
    }
    let (lost, from, to) = world.fault.witness.take().ok_or_else(|| Failure::broken("no connection showed that a link was cut"))?;
    let target = world.stage.target().await?;
    world.a_fault_is_healed("links are open again");
    fault::reconnect(target.as_ref(), &links, lost, || ask(target.as_ref(), &from, &to)).await?;
    // What follows is due from now on.
    world.fault.began = Some(Instant::now());
    Ok(())
}

/// The isolated master must refuse writes after `min-replicas-max-lag` and at most 4 more seconds.
#[then("it stops acknowledging within the lag that it allows its replicas")]
async fn it_stops_acknowledging(world: &mut World) -> Step {
    let old = world.fault.old_master()?;
    let member = world.group().await?.redis().await?.into_iter().find(|member| member.name == old);
    let member = member.ok_or_else(|| Failure::broken(format!("{old} is gone")))?;
    let limit = world.alone_at_most(&member.endpoint).await?;
    let (client, began) = (world.client().await?, world.fault.began.unwrap_or_else(Instant::now));
    let place = world.stage.place_of_setting(&["min-replicas-to-write"]);
    let said = Until::within(limit.saturating_sub(began.elapsed()))
        .every(Duration::from_millis(100))
        .met::<_, Failure, _>(format!("{old} to refuse writes"), || async {
            // A write that changes nothing where nobody has the key.
            let reply = client.command(&member.endpoint, &["UNLINK", NOBODYS]).await?;
            Ok(match &reply.answer {
                Answer::Refused(why) if why.starts_with("NOREPLICAS") || why.starts_with("READONLY") => Look::Ready(why.clone()),
                Answer::Value(_) => Look::NotYet("it acknowledges them".into()),
                _ => Look::NotYet(reply.to_string()),
            })
        })
        .await
        .map_err(|failure| failure.pointing_to(place))?;
    let process = world.stage.target().await?.process(&member.container).await?;
    let address = member.endpoint.host.clone().into();
    world.fault.useless = Some(Useless { container: member.container, address, process, since: Instant::now() });
    world.stage.note(format!("{old} took no writes any more {:.1} s after it was cut off ({said})", began.elapsed().as_secs_f64()));
    Ok(())
}

/// Looks back at the whole failover. Fails if two masters accepted writes at the same time for longer than this.
#[then(expr = "never were two masters writable for longer than {int} seconds")]
async fn never_were_two_writable(world: &mut World, seconds: u64) -> Step {
    let seen = world.fault.observation(world.stage.evidence()).await?;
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
        return Err(Failure::violated(words).pointing_to(world.stage.place_of_setting(&["min-replicas-max-lag", "min-replicas-to-write"])));
    }
    world.stage.note(words);
    Ok(())
}
