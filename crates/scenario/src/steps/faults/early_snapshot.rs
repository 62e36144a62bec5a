//! Shortens the wait before a fault when a scenario allows a long span of writes to be lost.
//!
//! The length of that span is the *bound*. Only writes that are older than the bound must survive,
//! so a scenario would have to wait that long before it injects its fault. Instead, `SAVE` makes
//! Redis take at once the snapshot that its save rules would take within the bound.

use crate::steps::{StepResult, World};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_survival::{replies, run::SurvivalRun};
use redis_conformance_traffic::{Answer, Client, Endpoint};
use std::time::Duration;

/// The longest bound that a scenario waits for in real time. Linux writes a file back to disk
/// within about this time, so even `appendfsync no` meets any longer bound.
pub(in crate::steps) const MAX_REAL_TIME_BOUND: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Whether and how the settings of one Redis get a write to disk within a bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::steps) enum PersistenceInBound {
    /// The append-only file is on.
    AppendOnly,
    /// A save rule takes a snapshot in time after this many changes.
    Snapshot { changes: u64 },
    /// No save rule takes a snapshot in time. Holds the value of `save`.
    TooLate(String),
}

impl PersistenceInBound {
    /// Finds the rule that needs the fewest changes, among those that take a snapshot within the
    /// bound. `save` holds pairs of seconds and changes, such as `3600 1 300 100`. `changes_made`
    /// is how many changes the clients of the scenario make within the bound.
    fn from_save_rules(save: &str, bound: Duration, changes_made: u64) -> Self {
        let numbers: Vec<u64> =
            save.split_whitespace().map_while(|number| number.parse().ok()).collect();
        let (save_rules, _unpaired) = numbers.as_chunks::<2>();
        // A rule such as `600 1` counts even if Redis has saved all changes so far: it would take a
        // snapshot of any single write.
        let available_changes = changes_made.max(1);
        let fewest_changes = save_rules
            .iter()
            .filter(|&&[seconds, changes]| {
                seconds <= bound.as_secs() && changes <= available_changes
            })
            .map(|&[_, changes]| changes)
            .min();
        match fewest_changes {
            Some(changes) => Self::Snapshot { changes },
            None => Self::TooLate(save.to_owned()),
        }
    }
}

impl World {
    /// Makes each Redis save at once if its settings would take a snapshot within the bound.
    /// Returns the persistence of each master, or `None` if `SAVE` is disabled.
    pub(in crate::steps) async fn persist_early(
        &mut self,
        run: &SurvivalRun,
        bound: Duration,
    ) -> StepResult<Option<Vec<PersistenceInBound>>> {
        let masters = self.every_master().await?;
        // Replicas save too, as they would in real time. After a fault one of them may be down and
        // could not answer, so only the masters are asked then.
        let instances = if run.has_faults() { masters.clone() } else { self.every_redis().await? };

        let mut master_persistence = Vec::new();
        for redis in &instances {
            let append_only = self.setting_of(redis, "appendonly").await?;
            let is_append_only = append_only.is_some_and(|value| value.eq_ignore_ascii_case("yes"));
            let persistence = if is_append_only {
                PersistenceInBound::AppendOnly
            } else {
                let save = self.setting_of(redis, "save").await?.unwrap_or_default();
                let changes = count_unsaved_changes(self, run, &redis.endpoint).await?;
                PersistenceInBound::from_save_rules(&save, bound, changes)
            };

            if matches!(persistence, PersistenceInBound::Snapshot { .. }) {
                let is_save_allowed = save_snapshot(self, &redis.endpoint).await?;
                if !is_save_allowed {
                    return Ok(None);
                }
            }
            if masters.iter().any(|master| master.name == redis.name) {
                master_persistence.push(persistence);
            }
        }
        Ok(Some(master_persistence))
    }
}

/// Returns the number of changes since the last snapshot, which a save rule compares with its own.
/// Returns `u64::MAX`, which satisfies every rule, if clients keep writing or Redis does not report
/// the number.
async fn count_unsaved_changes(
    world: &mut World,
    run: &SurvivalRun,
    endpoint: &Endpoint,
) -> StepResult<u64> {
    let info = world
        .send_with_retries(endpoint, &["INFO", "persistence"])
        .await?
        .text()
        .unwrap_or_default();
    // Clients that keep writing may reach any number of changes.
    let are_clients_writing = run.clients.redis.progress().is_some();
    if are_clients_writing {
        return Ok(u64::MAX);
    }
    let changes = replies::field(&info, "rdb_changes_since_last_save");
    Ok(changes.and_then(|changes| changes.parse().ok()).unwrap_or(u64::MAX))
}

/// Sends `SAVE`, and returns whether Redis knows and allows the command. If the snapshot itself
/// fails, that shows later as lost data, just as it would with a save rule.
pub(in crate::steps) async fn save_snapshot(
    world: &mut World,
    endpoint: &Endpoint,
) -> StepResult<bool> {
    let client = world.get_or_start_client().await?;
    Until::within(world.stage.default_timeout())
        .every(POLL_INTERVAL)
        .met(format!("a snapshot of {endpoint}"), || try_save(&client, endpoint))
        .await
        .map_err(|failure| failure.undecided_if(Some("the run could not be shortened".into())))
}

/// Makes one attempt of [`save_snapshot`], and is ready with whether Redis allows `SAVE`. It is not
/// ready while another snapshot is in progress.
async fn try_save(client: &Client, endpoint: &Endpoint) -> StepResult<Look<bool>> {
    Ok(match client.command(endpoint, &["SAVE"]).await?.answer {
        Answer::Value(_) => Look::Ready(true),
        // Redis has refused for good. An error such as a full disk still shows that `SAVE` itself
        // is allowed.
        Answer::Refused(reason) if !reason.contains("in progress") => {
            let is_disabled = reason.contains("unknown command") || reason.contains("NOPERM");
            Look::Ready(!is_disabled)
        }
        Answer::Refused(reason) | Answer::Unknown(reason) => Look::NotYet(reason),
    })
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
            || PersistenceInBound::TooLate(save.into()),
            |changes| PersistenceInBound::Snapshot { changes },
        );
        assert_eq!(
            PersistenceInBound::from_save_rules(save, Duration::from_mins(15), made),
            expected
        );
    }
}
