//! Sentinels that stood still, as on a machine whose disk is busy: what they then leave undone tells nothing of the manifests.

use crate::{
    steps::{Failure, Step, World, redis::members::Group, stage::Stage},
    survival::check::STALLED,
    traffic::Observation,
    wait::{Look, Until},
};
use std::{collections::BTreeSet, time::Duration};

/// What a Sentinel publishes when it has stood still for two seconds: for the next thirty it answers, and takes part in nothing.
/// Source: <https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/#tilt-mode>.
const TILT: &str = "+tilt";

impl Stage {
    /// Waits until every Sentinel that answers takes part again.
    pub(super) async fn sentinels_take_part(&self, group: &Group) -> Step {
        Until::within(self.patience())
            .every(Duration::from_millis(200))
            .met::<_, Failure, _>("every Sentinel to take part in failovers", || async {
                let tilted = group.look().await?.tilted();
                Ok(if tilted.is_empty() { Look::Ready(()) } else { Look::NotYet(told(&tilted)) })
            })
            .await
            .map_err(|failure| failure.undecided_if(Some("the master was left alone".into())))
    }
}

impl World {
    /// The same failure of a failover that came late or not at all, unless a Sentinel stood still since the master was lost.
    pub(in crate::steps) async fn unless_a_sentinel_stood_still(&mut self, late: Failure) -> Failure {
        if self.fault.failover.is_none() {
            return late;
        }
        match self.tilted_since().await {
            Ok(tilted) => late.undecided_if((!tilted.is_empty()).then(|| told(&tilted))),
            Err(unseen) => late.undecided_if(Some(unseen.to_string())),
        }
    }

    /// Whose Sentinels stood still since the master was lost. Who listens to one may have given it up for silent just when it published that,
    /// so that all are asked as well.
    async fn tilted_since(&mut self) -> Step<BTreeSet<String>> {
        let (group, target) = (self.group().await?, self.stage.target().await?);
        let mut tilted = group.look().await?.tilted();
        // A Sentinel that is stalled right now cannot be asked. One on a lost node has no log either.
        for member in group.watchers().await? {
            if target.logs(&member.container, false).await.is_ok_and(|log| ends_tilted(&String::from_utf8_lossy(&log))) {
                tilted.insert(member.as_sentinel());
            }
        }
        tilted.extend(tilts(&self.fault.observation(self.stage.evidence()).await?));
        Ok(tilted)
    }
}

/// Whether a Sentinel's log shows that it entered TILT mode and has not left it.
fn ends_tilted(log: &str) -> bool {
    log.rfind("+tilt #") > log.rfind("-tilt #")
}

/// Whose Sentinels were heard to say so.
fn tilts(seen: &Observation) -> impl Iterator<Item = String> {
    seen.published.iter().filter(|published| published.channel == TILT).map(|published| published.sentinel.clone())
}

/// What it means that these Sentinels are in TILT mode.
pub(super) fn told(tilted: &BTreeSet<String>) -> String {
    let names: Vec<&str> = tilted.iter().map(String::as_str).collect();
    format!("{STALLED}: the {} entered TILT mode, which suspends failovers for 30 s", names.join(" and the "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{traffic::Published, verdict::Outcome};

    fn heard(channel: &str) -> Observation {
        let published = |name: &str| Published {
            sentinel: format!("Sentinel of {name}"),
            channel: channel.into(),
            message: "#tilt mode entered".into(),
            at_unix_ns: 1,
        };
        Observation { published: vec![published("redis-1"), published("redis-2"), published("redis-1")], ..Observation::default() }
    }

    #[test]
    fn who_stood_still_is_named_and_leaves_a_late_failover_undecided() {
        let tilted: BTreeSet<String> = tilts(&heard(TILT)).collect();
        let outcome = Failure::violated("redis-0 is master still").undecided_if(Some(told(&tilted))).at("Then another is master".into());
        let Outcome::Broken { message, .. } = outcome else { panic!("{outcome:?}") };
        assert!(message.starts_with("the machine stalled: the Sentinel of redis-1 and the Sentinel of redis-2 entered"), "{message}");
        assert!(message.ends_with("; redis-0 is master still"), "{message}");
        assert_eq!(tilts(&heard("+sdown")).count(), 0);
    }

    #[test]
    fn a_log_shows_whether_tilt_mode_still_lasts() {
        let (entered, left) = ("# +tilt #tilt mode entered\n", "# -tilt #tilt mode exited\n");
        assert!(ends_tilted(entered) && ends_tilted(&[entered, left, entered].concat()));
        assert!(!ends_tilted("# +sdown master m") && !ends_tilted(&[entered, left].concat()));
    }
}
