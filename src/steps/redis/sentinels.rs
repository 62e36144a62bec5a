//! Phrases about a master, its replicas and the Sentinels that watch them.

use crate::{
    steps::{
        Failure, Step, World,
        redis::{members::Members, told_by},
        stage::address::NO_SENTINEL,
    },
    survival::{topology::Expected, view::ProblemKind},
    target::image::Programs,
    traffic::{Answer, Ledger, NOBODYS},
    wait::{Look, Until},
};
use cucumber::{given, then};
use std::time::Duration;

/// A Sentinel publishes itself every two seconds, and asks the master for its replicas every ten; each may just have done so.
/// Source: <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#sentinels-and-replicas-auto-discovery>.
const SEARCH: Duration = Duration::from_secs(2 * (2 + 10));

impl World {
    /// Waits until one Redis is master and all others follow it, by their own words, and each Sentinel names it and knows all of them.
    pub(in crate::steps) async fn all_agree(&mut self) -> Step<Members> {
        self.agree_within(self.stage.patience(), u64::eq).await
    }

    /// Waits until the pods have started and agree on one master. The Sentinels may still remember members that are gone.
    pub(in crate::steps) async fn settled(&mut self) -> Step<Members> {
        let down_after = Duration::from_millis(self.stage.monitor()?.down_after);
        self.agree_within(self.stage.start_limit()? + down_after + SEARCH, u64::ge).await
    }

    /// Waits, before the first fault, until the master has the replicas that it needs for writes. Pods may be ready earlier.
    pub(in crate::steps) async fn master_takes_writes(&mut self) -> Step {
        if self.fault.began.is_some() || self.stage.roles()?.sentinels.is_empty() {
            return Ok(());
        }
        let (endpoint, client) = (self.stage.endpoint(0).await?, self.client().await?);
        let poll = || async {
            Ok(match client.command(&endpoint, &["UNLINK", NOBODYS]).await?.answer {
                Answer::Refused(reason) if reason.starts_with("NOREPLICAS") => Look::NotYet(reason),
                _ => Look::Ready(()),
            })
        };
        Until::within(self.stage.patience()).every(Duration::from_millis(100)).met("the master to accept writes", poll).await
    }

    /// Waits, before the first fault, until the members of a set with Sentinels know each other: a master that is lost earlier is replaced
    /// late or by nobody, and that tells nothing of the set.
    pub(in crate::steps) async fn have_met(&mut self) -> Step {
        if self.fault.began.is_some() || self.stage.roles()?.sentinels.is_empty() {
            return Ok(());
        }
        // One that began before its master was there takes it for lost until it answers.
        let down_after = Duration::from_millis(self.stage.monitor()?.down_after);
        self.agree_within(self.stage.patience() + down_after + SEARCH, u64::ge).await.map(drop)
    }

    /// The same within a limit, where the number of others that a Sentinel knows compares so with the number that there are.
    async fn agree_within(&mut self, limit: Duration, knows: fn(&u64, &u64) -> bool) -> Step<Members> {
        let group = self.group().await?;
        let (redis, sentinels) = (group.size(), group.sentinels());
        let agreement = Until::within(limit).every(Duration::from_millis(250)).met(
            "one master, whom all follow and every Sentinel names, with all of them known to each Sentinel",
            || async {
                let seen = group.look().await?;
                Ok(match disagreement(&seen, redis, sentinels, knows) {
                    None => Look::Ready(seen),
                    Some(why) => Look::NotYet(format!("{why} ({seen})")),
                })
            },
        );
        self.stage.while_they_start(agreement).await
    }

    /// Waits until every replica has what the master has written so far. One that was cut off counts as linked before that.
    async fn all_caught_up(&mut self, members: &Members) -> Step {
        let (group, written) = (self.group().await?, members.view.masters().map(|(_, master)| master.offset).max().unwrap_or(0));
        let poll = || async {
            let seen = group.look().await?;
            let caught_up = seen.view.redis().filter(|(_, redis)| redis.offset >= written).count();
            Ok(if caught_up >= members.redis.len() { Look::Ready(()) } else { Look::NotYet(seen.to_string()) })
        };
        Until::within(self.stage.patience())
            .every(Duration::from_millis(100))
            .met(format!("the replicas to reach offset {written}"), poll)
            .await
    }

    /// Holds the ledger against what each of them has, the replicas too.
    pub(in crate::steps) async fn each_has(&mut self, members: &Members, ledger: &Ledger) -> Step {
        self.all_caught_up(members).await?;
        let client = self.client().await?;
        for member in &members.redis {
            let comparison = client.compare(ledger, &member.endpoint).await?;
            self.data.was_compared(&comparison);
            if !comparison.is_whole() {
                return Err(Failure::violated(format!("{} has not what clients wrote: {comparison}", member.name)));
            }
        }
        self.stage.note(format!("each of {} Redis has all {} acknowledged writes", members.redis.len(), ledger.acknowledged()));
        Ok(())
    }
}

/// What keeps this many Redis and Sentinels from agreeing on one master.
fn disagreement(seen: &Members, redis: u64, sentinels: u64, knows: fn(&u64, &u64) -> bool) -> Option<String> {
    let answering = (seen.view.redis().count() as u64, seen.view.sentinels().count() as u64);
    if answering != (redis, sentinels) {
        return Some(format!("{} Redis and {} Sentinels answer", answering.0, answering.1));
    }
    // Other steps check these.
    let others = [ProblemKind::NotReady, ProblemKind::RefusesWrites, ProblemKind::SentinelTilt];
    let problem = seen.view.problems(&Expected::default()).into_iter().find(|problem| !others.contains(&problem.kind));
    problem.map(|problem| problem.text).or_else(|| {
        let mut monitors = seen.view.monitors();
        let (member, monitor) =
            monitors.find(|(_, monitor)| !knows(&monitor.replicas, &(redis - 1)) || !knows(&monitor.other_sentinels, &(sentinels - 1)))?;
        Some(format!("the Sentinel of {} counts {} replicas and {} other Sentinels", member.pod, monitor.replicas, monitor.other_sentinels))
    })
}

/// Waits until there is one master with this many connected replicas, and every Sentinel knows all of them.
#[then(expr = "one Redis is master and {int} follow it")]
async fn one_is_master(world: &mut World, replicas: u64) -> Step {
    let asked = world.group().await?.size();
    if asked != replicas + 1 {
        let place = world.stage.redis_object()?.place_of("/spec/replicas");
        return Err(Failure::violated_at(place, format!("{asked} Redis are asked for")));
    }
    let seen = world.settled().await?;
    world.stage.note(seen.to_string());
    Ok(())
}

/// Waits until all Sentinels report one master with the right number of replicas and other Sentinels.
#[then("every Sentinel names the same master and knows all others")]
async fn every_sentinel_names_the_same(world: &mut World) -> Step {
    world.all_agree().await.map(drop)
}

/// Waits until the replicas are up to date and then reads back all acknowledged writes from each Redis.
#[then("master and replicas have every acknowledged write")]
async fn master_and_replicas_have_every_write(world: &mut World) -> Step {
    let (ledger, members) = (world.data.ledger(world.stage.evidence()).await?, world.all_agree().await?);
    world.each_has(&members, &ledger).await
}

/// Slows down the master's snapshots with `rdb-key-save-delay`. The master must hold data already.
#[given(expr = "a snapshot of the master takes {int} seconds, as that of a large cache does")]
async fn a_snapshot_takes_seconds(world: &mut World, seconds: u64) -> Step {
    let seen = world.group().await?.look().await?;
    let master = seen.masters().next().ok_or_else(|| Failure::broken(format!("there is no master: {seen}")))?;
    let keys = world.command(&master.endpoint, &["DBSIZE"]).await?;
    let keys = keys.as_u64().filter(|keys| *keys > 0).ok_or_else(|| Failure::broken(format!("its cache has {keys} keys")))?;
    let delay = (seconds * 1_000_000 / keys).to_string();
    // In microseconds for each key.
    world.command(&master.endpoint, &["CONFIG", "SET", "rdb-key-save-delay", &delay]).await.map(drop)
}

/// The `quorum` of each Sentinel must be the smallest majority: 2 of 3, or 3 of 5.
#[then("their quorum is a majority of the Sentinels")]
async fn their_quorum_is_a_majority(world: &mut World) -> Step {
    let place = world.stage.monitor()?.place;
    let seen = world.all_agree().await?;
    for (member, monitor) in seen.view.monitors() {
        let (name, quorum, all) = (&member.pod, monitor.quorum, monitor.other_sentinels + 1);
        if quorum != all / 2 + 1 {
            return Err(Failure::violated_at(
                place,
                format!("the Sentinel of {name} wants {quorum} of {all} to agree, and the majority is {}", all / 2 + 1),
            ));
        }
    }
    Ok(())
}

/// Counts the Sentinels in the manifests. Four survive no more failures than three.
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
    let place = sentinels.first().map(|sentinel| sentinel.server.id.place.clone());
    Err(Failure::violated(format!("{all} Sentinels bear the loss of no more than one fewer would")).pointing_to(place))
}

/// Reads the version of every running Redis and compares it with this one, such as `7.2`.
#[then(expr = "every Redis has version {string} or later")]
async fn every_redis_has_version(world: &mut World, wanted: String) -> Step {
    let (group, id) = (world.group().await?, world.stage.redis()?.role.server.id);
    let image = world.stage.redis_object()?.str_at(&format!("{}/image", id.pointer)).unwrap_or_default().to_owned();
    // A program of this machine may run in place of the image, with another version. One that the user chose is judged as it is.
    let is_chosen = Programs::is_configured(&world.stage.case.subject.config.images, &image);
    let stands_in = id.image.base() == "redis" && !is_chosen && !world.stage.applied()?.pulled.contains(&image);
    if let Some(tag) = id.image.tag.filter(|tag| stands_in && is_before(tag, &wanted)) {
        return Err(Failure::violated(format!("the image is Redis {tag}")).pointing_to(world.stage.place_of_field("/image")));
    }
    let doubt = stands_in.then(|| format!("{image} was not pulled, so its version is unknown"));
    for member in group.redis().await? {
        let info = world.command(&member.endpoint, &["INFO", "server"]).await?;
        let version = info.as_str().and_then(|info| told_by(info, "redis_version"));
        let version = version.ok_or_else(|| Failure::broken(format!("{} does not tell its version", member.name)))?.to_owned();
        if numbers(&version) < numbers(&wanted) {
            let place = world.stage.place_of_field("/image");
            return Err(Failure::violated(format!("{} is Redis {version}", member.name)).pointing_to(place).unless(doubt));
        }
        world.stage.note(format!("Redis {version}"));
    }
    Ok(())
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
        assert!(["6", "6.2-alpine", "7.0-alpine3.20", "7.0.15"].iter().all(|tag| is_before(tag, "7.2")));
        assert!(!["7-alpine", "7.2", "7.2.4", "8", "alpine"].iter().any(|tag| is_before(tag, "7.2")));
    }
}
