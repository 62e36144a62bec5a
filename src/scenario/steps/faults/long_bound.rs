//! Shortens the wait before a fault when a scenario allows a long loss: it asks for the snapshot
//! that a save rule would take in time.

use crate::{
    base::wait::{Look, Until},
    scenario::steps::{Failure, Step, World},
    survival::{
        replies,
        run::Run,
        traffic::{Answer, Endpoint},
    },
};
use std::time::Duration;

/// A bound up to this is waited for in real time. Linux writes a file back within about this time,
/// so `appendfsync no` meets any longer one.
pub(in crate::scenario::steps) const REAL_TIME: Duration = Duration::from_secs(30);

/// What the settings of one master say about a bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::scenario::steps) enum Persistence {
    AppendOnly,
    /// A save rule takes a snapshot in time after this many changes.
    Snapshot {
        changes: u64,
    },
    /// No save rule takes one in time; these are the rules.
    TooLate(String),
}

impl Persistence {
    /// `changes` is how many the clients of the scenario make within the bound.
    fn of_rules(save: &str, bound: Duration, changes: u64) -> Self {
        let numbers: Vec<u64> =
            save.split_whitespace().map_while(|number| number.parse().ok()).collect();
        let in_time = numbers
            .chunks_exact(2)
            .filter(|rule| rule[0] <= bound.as_secs() && rule[1] <= changes.max(1));
        in_time
            .map(|rule| rule[1])
            .min()
            .map_or_else(|| Self::TooLate(save.to_owned()), |changes| Self::Snapshot { changes })
    }
}

impl World {
    /// Lets each Redis do now what its settings would do within the bound. Returns those of the
    /// masters, or `None` if `SAVE` is disabled.
    pub(in crate::scenario::steps) async fn persist_early(
        &mut self,
        run: &Run,
        bound: Duration,
    ) -> Step<Option<Vec<Persistence>>> {
        let (masters, mut found) = (self.every_master().await?, Vec::new());
        // After a fault a replica may be away.
        let all = if run.has_faults() { masters.clone() } else { self.every_redis().await? };
        for redis in &all {
            let persistence = if self
                .setting_of(redis, "appendonly")
                .await?
                .is_some_and(|value| value.eq_ignore_ascii_case("yes"))
            {
                Persistence::AppendOnly
            } else {
                let save = self.setting_of(redis, "save").await?.unwrap_or_default();
                Persistence::of_rules(
                    &save,
                    bound,
                    changes_to_save(self, run, &redis.endpoint).await?,
                )
            };
            if matches!(persistence, Persistence::Snapshot { .. })
                && !save_snapshot(self, &redis.endpoint).await?
            {
                return Ok(None);
            }
            found.extend(
                masters.iter().any(|master| master.name == redis.name).then_some(persistence),
            );
        }
        Ok(Some(found))
    }
}

/// How many changes count for a save rule. Clients that keep writing may reach any number.
async fn changes_to_save(world: &mut World, run: &Run, redis: &Endpoint) -> Step<u64> {
    let info = world.reply(redis, &["INFO", "persistence"]).await?.text().unwrap_or_default();
    let so_far = replies::field(&info, "rdb_changes_since_last_save")
        .and_then(|changes| changes.parse().ok());
    Ok(so_far.filter(|_| run.write_progress().is_none()).unwrap_or(u64::MAX))
}

/// Returns whether Redis knows and allows the command. A snapshot that fails shows as a loss, as
/// that of the rule would.
pub(in crate::scenario::steps) async fn save_snapshot(
    world: &mut World,
    redis: &Endpoint,
) -> Step<bool> {
    let client = world.client().await?;
    let poll = || async {
        Ok(match client.command(redis, &["SAVE"]).await?.answer {
            Answer::Value(_) => Look::Ready(true),
            Answer::Refused(reason) if !reason.contains("in progress") => {
                Look::Ready(!reason.contains("unknown command") && !reason.contains("NOPERM"))
            }
            Answer::Refused(reason) | Answer::Unknown(reason) => Look::NotYet(reason),
        })
    };
    let wait = Until::within(world.stage.default_timeout()).every(Duration::from_millis(200));
    let saved = wait.met::<_, Failure, _>(format!("a snapshot of {redis}"), poll).await;
    saved.map_err(|late| late.undecided_if(Some("the run could not be shortened".into())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("900 1", 300, Some(1))]
    #[case("901 1", 300, None)]
    #[case("", 300, None)]
    #[case("600 1", 0, Some(1))]
    #[case("3600 1 300 100 60 10000", u64::MAX, Some(100))]
    #[case("3600 1 60 10000", 300, None)]
    fn the_rule_that_counts_is_in_time_and_needs_the_fewest_changes(
        #[case] save: &str,
        #[case] made: u64,
        #[case] needs: Option<u64>,
    ) {
        let expected = needs.map_or_else(
            || Persistence::TooLate(save.into()),
            |changes| Persistence::Snapshot { changes },
        );
        assert_eq!(Persistence::of_rules(save, Duration::from_mins(15), made), expected);
    }
}
