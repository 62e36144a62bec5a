//! The requests that clients kept sending to an application, and what Redis did at the time of those
//! that are lost.

use super::{
    observation::{ApplicationRecord, EventObservation, ShardRecord, WriteOutcome},
    outage::{FaultOutage, outage_of},
};
use std::{collections::BTreeMap, ops::Range};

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

/// What Redis did with the writes of its own client while a request was under way.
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
    /// Returns what Redis did during most of these lost requests, and the indexes of the requests
    /// for which that is certain. `None` if it is certain for none. A request lasts from its
    /// sending to its answer.
    pub fn conduct_of_redis(&self, lost_ms: &[Range<u64>]) -> Option<(RedisConduct, Vec<usize>)> {
        let mut requests: BTreeMap<RedisConduct, Vec<usize>> = BTreeMap::new();
        for (index, request) in lost_ms.iter().enumerate() {
            if let Some(conduct) = self.conduct(request) {
                requests.entry(conduct).or_default().push(index);
            }
        }
        requests.into_iter().max_by_key(|(_, indexes)| indexes.len())
    }

    /// Returns the conduct of the worst shard, because the application's keys may be on any.
    fn conduct(&self, request: &Range<u64>) -> Option<RedisConduct> {
        let conducts: Vec<Option<RedisConduct>> =
            self.shards.iter().map(|shard| conduct_of_shard(shard, request)).collect();
        let worst = conducts.iter().flatten().max().copied()?;
        (worst == RedisConduct::Lost || !conducts.contains(&None)).then_some(worst)
    }
}

/// Returns `None` if the client's writes do not show it. Close to a fault they never do: a failover
/// may lose a request that came after the client's last write.
fn conduct_of_shard(shard: &ShardRecord, request: &Range<u64>) -> Option<RedisConduct> {
    let writes = &shard.writes;
    let mut lost = writes.iter().filter(|streak| streak.outcome == WriteOutcome::Lost);
    if lost.any(|streak| streak.from_ms <= request.end && request.start <= streak.until_ms) {
        return Some(RedisConduct::Lost);
    }

    let period = request.start.saturating_sub(MARGIN_MS)..request.end + MARGIN_MS;
    let covers = |from_ms: u64, until_ms: u64| from_ms <= period.start && period.end <= until_ms;
    if !covers(writes.first()?.from_ms, writes.last()?.until_ms) {
        return None;
    }
    if writes.iter().flat_map(|streak| &streak.waits).any(|wait| covers(wait.start, wait.end)) {
        return Some(RedisConduct::Away);
    }

    let first_acknowledged = writes
        .iter()
        .filter(|streak| !matches!(streak.outcome, WriteOutcome::Failed(_)))
        .find(|streak| streak.from_ms <= period.end && period.start <= streak.until_ms);
    let Some(streak) = first_acknowledged else { return Some(RedisConduct::Away) };
    let is_kept = streak.outcome == WriteOutcome::Acknowledged && shard.read_back.is_some();
    (is_kept && covers(streak.from_ms, streak.until_ms)).then_some(RedisConduct::Kept)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::observation::{ReadBack, WriteStreak};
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

    fn shard(writes: Vec<WriteStreak>) -> ShardRecord {
        ShardRecord { writes, read_back: Some(ReadBack::default()), ..ShardRecord::default() }
    }

    /// Returns the conduct and its number of requests. Each is given by its sending and its answer.
    fn conduct(shards: Vec<ShardRecord>, lost_ms: &[(u64, u64)]) -> Option<(RedisConduct, usize)> {
        let observation = EventObservation { shards, ..EventObservation::default() };
        let lost_ms: Vec<Range<u64>> = lost_ms.iter().map(|(from, until)| *from..*until).collect();
        observation.conduct_of_redis(&lost_ms).map(|(conduct, indexes)| (conduct, indexes.len()))
    }

    #[rstest::rstest]
    #[case::errors_are_swallowed(&[(1990, 1991), (2200, 3200), (4000, 4001)], Some((Away, 2)))]
    #[case::nothing_is_reloaded(&[(500, 501), (1700, 1701), (6000, 6001)], Some((Kept, 2)))]
    #[case::redis_lost_them(&[(1600, 1601), (1990, 2300), (2005, 2006)], Some((Lost, 2)))]
    #[case::in_the_moment_of_the_crash(&[(2005, 2006)], None)]
    #[case::after_the_client_of_redis(&[(9500, 9501)], None)]
    fn a_loss_is_explained_by_what_redis_did_meanwhile(
        #[case] lost_ms: &[(u64, u64)],
        #[case] expected: Option<(RedisConduct, usize)>,
    ) {
        assert_eq!(conduct(vec![shard(writes())], lost_ms), expected);
    }

    #[rstest::rstest]
    #[case::after_the_last_write_of_the_client(4000, (1005, 1006))]
    #[case::answered_late(4000, (1005, 1400))]
    #[case::before_a_short_gap(1050, (995, 996))]
    fn a_request_that_a_failover_may_have_lost_proves_nothing(
        #[case] back_ms: u64,
        #[case] lost_ms: (u64, u64),
    ) {
        let writes = vec![
            streak(0, 1000, WriteOutcome::Acknowledged),
            streak(back_ms, 9000, WriteOutcome::Acknowledged),
        ];
        assert_eq!(conduct(vec![shard(writes)], &[lost_ms]), None);
    }

    #[test]
    fn redis_is_away_while_its_client_waits() {
        let mut frozen = streak(0, 9000, WriteOutcome::Acknowledged);
        frozen.waits.push(1000..4000);
        assert_eq!(conduct(vec![shard(vec![frozen])], &[(2000, 3000)]), Some((Away, 1)));
    }

    #[test]
    fn a_shard_that_was_not_read_back_may_have_lost_the_request() {
        let unread = ShardRecord { read_back: None, ..shard(writes()) };
        assert_eq!(conduct(vec![shard(writes()), unread], &[(500, 501)]), None);
    }

    #[test]
    fn a_last_success_does_not_end_the_outage_of_an_application_that_keeps_failing() {
        let record =
            ApplicationRecord { writes: writes(), keeps_failing: true, ..Default::default() };
        assert!(record.outage(&(1900..u64::MAX)).is_some_and(|outage| outage.is_ongoing));
        assert!(record.outage(&(0..1900)).is_some_and(|outage| !outage.is_ongoing));
    }
}
