//! The requests that clients kept sending to an application, and what Redis did at the time of those
//! that are lost.

use super::{
    observation::{ApplicationRecord, EventObservation, WriteOutcome, WriteStreak},
    outage::{FaultOutage, outage_of},
};
use std::ops::Range;

/// The two clients do not write at the same moments. So a state of Redis is certain for a request
/// only if it also held this long before and after it.
const MARGIN_MS: u64 = 100;

impl ApplicationRecord {
    /// Returns the outage that ended in `window`; `None` if no request succeeded.
    pub fn outage(&self, window: &Range<u64>) -> Option<FaultOutage> {
        let skipped_until_ms = None;
        let mut outage = outage_of(&self.writes, window, skipped_until_ms)?;
        outage.is_ongoing |= self.keeps_failing && window.contains(&self.writes.last()?.until_ms);
        Some(outage)
    }
}

/// What Redis did with the writes of its own client at some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RedisConduct {
    /// It acknowledged and kept them.
    Kept,
    /// It acknowledged none.
    Away,
    /// It acknowledged and lost them.
    Lost,
}

impl EventObservation {
    /// Returns what Redis did when an application acknowledged most of these lost writes, and the
    /// times at which it did so. `None` if that is not certain.
    pub fn conduct_of_redis(&self, lost_ms: &[u64]) -> Option<(RedisConduct, Vec<u64>)> {
        let certain: Vec<RedisConduct> =
            lost_ms.iter().filter_map(|at_ms| self.certain_conduct(*at_ms)).collect();
        let count = |conduct: &RedisConduct| certain.iter().filter(|it| *it == conduct).count();
        let usual = [RedisConduct::Kept, RedisConduct::Away, RedisConduct::Lost]
            .into_iter()
            .filter(|conduct| count(conduct) > 0)
            .max_by_key(count)?;

        let mut times = lost_ms.to_vec();
        times.retain(|at_ms| self.conduct(*at_ms) == Some(usual));
        Some((usual, times))
    }

    /// Whether the client of Redis wrote to every shard, and none of its writes is lost.
    pub fn has_redis_kept_its_writes(&self) -> bool {
        let mut writes = self.shards.iter().flat_map(|shard| &shard.writes);
        !self.shards.is_empty()
            && self.shards.iter().all(|shard| !shard.writes.is_empty())
            && !writes.any(|streak| matches!(streak.outcome, WriteOutcome::Lost))
    }

    fn certain_conduct(&self, at_ms: u64) -> Option<RedisConduct> {
        let conduct = self.conduct(at_ms)?;
        let around = [at_ms.saturating_sub(MARGIN_MS), at_ms + MARGIN_MS];
        let is_lasting = around.iter().all(|ms| self.conduct(*ms) == Some(conduct));
        // Asynchronous replication loses the writes of only a few milliseconds.
        (is_lasting || conduct == RedisConduct::Lost).then_some(conduct)
    }

    /// Returns the conduct of the worst shard, because the application's keys may be on any.
    fn conduct(&self, at_ms: u64) -> Option<RedisConduct> {
        self.shards.iter().filter_map(|shard| conduct_in(&shard.writes, at_ms)).max()
    }
}

/// Returns `None` for a time at which the client did not write.
fn conduct_in(writes: &[WriteStreak], at_ms: u64) -> Option<RedisConduct> {
    if at_ms < writes.first()?.from_ms || writes.last()?.until_ms < at_ms {
        return None;
    }
    let is_waiting =
        writes.iter().flat_map(|streak| &streak.waits).any(|wait| wait.contains(&at_ms));
    let current =
        writes.iter().filter(|streak| (streak.from_ms..=streak.until_ms).contains(&at_ms));
    let conducts = current.filter_map(|streak| match streak.outcome {
        WriteOutcome::Lost => Some(RedisConduct::Lost),
        WriteOutcome::Acknowledged if !is_waiting => Some(RedisConduct::Kept),
        WriteOutcome::Acknowledged | WriteOutcome::Failed(_) => None,
    });
    Some(conducts.max().unwrap_or(RedisConduct::Away))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observation::ShardRecord;
    use RedisConduct::{Away, Kept, Lost};

    fn streak(from_ms: u64, until_ms: u64, outcome: WriteOutcome) -> WriteStreak {
        WriteStreak { from_ms, until_ms, count: 1, outcome, server: None, waits: Vec::new() }
    }

    /// Redis loses the writes of half a second, and is then away for three seconds.
    fn writes() -> Vec<WriteStreak> {
        vec![
            streak(0, 1480, WriteOutcome::Acknowledged),
            streak(1500, 2000, WriteOutcome::Lost),
            streak(2020, 4980, WriteOutcome::Failed("refused".into())),
            streak(5000, 9000, WriteOutcome::Acknowledged),
        ]
    }

    #[rstest::rstest]
    #[case::errors_are_swallowed(&[1990, 2050, 3000, 4000], Some((Away, 3)))]
    #[case::nothing_is_reloaded(&[500, 1000, 1700, 6000], Some((Kept, 3)))]
    #[case::redis_lost_them(&[1600, 1990, 2005], Some((Lost, 2)))]
    #[case::in_the_moment_of_the_crash(&[2005], None)]
    #[case::after_the_client_of_redis(&[9500], None)]
    fn a_loss_is_explained_by_what_redis_did_meanwhile(
        #[case] lost_ms: &[u64],
        #[case] expected: Option<(RedisConduct, usize)>,
    ) {
        let shards = vec![ShardRecord { writes: writes(), ..ShardRecord::default() }];
        let observation = EventObservation { shards, ..EventObservation::default() };
        let conduct = observation.conduct_of_redis(lost_ms);
        assert_eq!(conduct.map(|(conduct, times)| (conduct, times.len())), expected);
    }

    #[test]
    fn an_outage_too_short_to_explain_a_loss_still_shows_that_redis_kept_its_writes() {
        let observe = |writes| {
            let shards = vec![ShardRecord { writes, ..ShardRecord::default() }];
            EventObservation { shards, ..EventObservation::default() }
        };
        let short_restart = observe(vec![
            streak(0, 1000, WriteOutcome::Acknowledged),
            streak(1100, 3000, WriteOutcome::Acknowledged),
        ]);
        assert_eq!(short_restart.conduct_of_redis(&[1050]), None);
        assert!(short_restart.has_redis_kept_its_writes());
        assert!(!observe(writes()).has_redis_kept_its_writes());
        assert!(!observe(Vec::new()).has_redis_kept_its_writes());
    }

    #[test]
    fn a_last_success_does_not_end_the_outage_of_an_application_that_keeps_failing() {
        let record =
            ApplicationRecord { writes: writes(), keeps_failing: true, ..Default::default() };
        assert!(record.outage(&(1900..u64::MAX)).is_some_and(|outage| outage.is_ongoing));
        assert!(record.outage(&(0..1900)).is_some_and(|outage| !outage.is_ongoing));
    }
}
