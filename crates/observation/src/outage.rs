//! Calculates how long clients could not write, from the writes that a run recorded for each
//! *shard* (a master with its data).
//!
//! An outage consists of *gaps*, in which writes failed or another Redis took over, and of *waits*,
//! in which a write was only slow. This is the only such calculation, so the report's table and
//! chart, the scenario steps and the JSON output all agree.

use super::observation::{EventObservation, WriteOutcome, WriteStreak};
use std::{ops::Range, time::Duration};

/// A write that takes this long counts as a wait. Clients write at least every 20 ms.
pub const SLOW_WRITE_MS: u64 = 50;
/// Waits shorter than this are not added up. A busy machine causes them at any time, so their sum
/// would grow with the length of the run. Only the longest of them can count.
const HICCUP_MS: u64 = 500;

/// The time in which one fault kept clients from writing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultOutage {
    /// When the first interruption began.
    pub from_ms: u64,
    /// The total length of all interruptions.
    pub down_ms: u64,
    /// Whether writes still failed when the clients stopped.
    pub is_ongoing: bool,
}

/// The periods between two acknowledgements in which clients could not write.
struct Interruptions {
    /// Periods in which writes failed, or another Redis took over.
    gaps: Vec<Range<u64>>,
    /// Periods in which writes only waited.
    waits: Vec<Range<u64>>,
}

impl EventObservation {
    /// Returns the worst shard's outage, counting the interruptions that ended in `window`. Returns
    /// `None` if any shard acknowledged no write.
    pub fn outage(&self, window: &Range<u64>) -> Option<FaultOutage> {
        let mut outages = Vec::new();
        for shard in &self.shards {
            outages.push(outage_of(&shard.writes, window, self.skipped_until_ms)?);
        }
        longest(outages)
    }
}

/// Returns the period from each of these faults until the next one.
pub fn fault_windows(faults_ms: &[u64]) -> impl Iterator<Item = Range<u64>> {
    let ends = faults_ms.iter().skip(1).chain([&u64::MAX]);
    faults_ms.iter().zip(ends).map(|(from, until)| *from..*until)
}

/// Returns the longest outage. One without an end is longer than any other.
pub fn longest(outages: impl IntoIterator<Item = FaultOutage>) -> Option<FaultOutage> {
    outages.into_iter().max_by_key(|outage| (outage.is_ongoing, outage.down_ms))
}

/// Returns the longest period from a lost write to the next outage. That is how far back in time a
/// fault has lost data. The times of the writes count from the start of the run.
pub fn longest_loss(
    outages: &[FaultOutage],
    lost_writes: impl Iterator<Item = Duration>,
) -> Option<Range<Duration>> {
    let until_next_outage = |write: Duration| {
        // Outages are measured in whole milliseconds, so a write just before an outage may seem to
        // come up to a millisecond after its start.
        let next = outages.iter().find(|outage| write.as_millis() <= outage.from_ms.into())?;
        Some(write..write.max(Duration::from_millis(next.from_ms)))
    };
    lost_writes.filter_map(until_next_outage).max_by_key(|loss| loss.end - loss.start)
}

/// Returns the outage in the writes of one client; `None` if none of them was acknowledged.
pub fn outage_of(
    history: &[WriteStreak],
    window: &Range<u64>,
    skipped_until_ms: Option<u64>,
) -> Option<FaultOutage> {
    let Interruptions { mut gaps, mut waits } = interruptions(history);
    let last_acknowledged = history.iter().rfind(|streak| !has_failed(streak))?;
    let last_streak = history.last()?;

    let is_open = has_failed(last_streak) && window.contains(&last_streak.until_ms);
    if is_open {
        gaps.push(last_acknowledged.until_ms..last_streak.until_ms);
    }
    gaps.retain(|gap| window.contains(&gap.end));

    // The run skipped probe delays that real clients would have waited for, so the last gap is
    // extended to the time at which those clients could have connected.
    if let Some(skipped_until_ms) = skipped_until_ms
        && let Some(gap) = gaps.last_mut()
    {
        gap.end = gap.end.max(skipped_until_ms);
        waits.retain(|wait| !gap.contains(&wait.start));
    }
    waits.retain(|wait| window.contains(&wait.end));

    gaps.extend(waits.iter().filter(|wait| length(wait) >= HICCUP_MS).cloned());
    let mut outage = FaultOutage {
        from_ms: gaps.iter().map(|gap| gap.start).min().unwrap_or(window.start),
        down_ms: gaps.iter().map(length).sum(),
        is_ongoing: is_open,
    };

    // A single wait is the outage if it is longer than that total, or as long and later.
    for wait in &waits {
        if (length(wait), wait.start) > (outage.down_ms, outage.from_ms) {
            outage.from_ms = wait.start;
            outage.down_ms = length(wait);
        }
    }
    Some(outage)
}

/// Finds the gaps and waits in a shard's writes. Failures after the last acknowledgement are left
/// to the caller.
fn interruptions(history: &[WriteStreak]) -> Interruptions {
    let mut gaps = Vec::new();
    let mut waits = Vec::new();
    let mut last_acknowledged: Option<&WriteStreak> = None;
    let mut has_failed_in_between = false;

    for streak in history {
        if has_failed(streak) {
            has_failed_in_between = true;
            continue;
        }

        if let Some(previous) = last_acknowledged
            && (has_failed_in_between || previous.server != streak.server)
        {
            gaps.push(previous.until_ms..streak.from_ms);
            // A wait that ends with the gap is already part of it.
            waits.extend(streak.waits.iter().filter(|wait| wait.end > streak.from_ms).cloned());
        } else {
            waits.extend_from_slice(&streak.waits);
        }

        last_acknowledged = Some(streak);
        has_failed_in_between = false;
    }
    Interruptions { gaps, waits }
}

fn has_failed(streak: &WriteStreak) -> bool {
    matches!(streak.outcome, WriteOutcome::Failed(_))
}

fn length(period: &Range<u64>) -> u64 {
    period.end.saturating_sub(period.start)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn served(from_ms: u64, until_ms: u64, waits: &[(u64, u64)]) -> WriteStreak {
        let waits = waits.iter().map(|(from, until)| *from..*until).collect();
        WriteStreak {
            from_ms,
            until_ms,
            count: 1,
            outcome: WriteOutcome::Acknowledged,
            server: None,
            waits,
        }
    }

    fn failed(from_ms: u64, until_ms: u64) -> WriteStreak {
        WriteStreak {
            outcome: WriteOutcome::Failed("refused".into()),
            ..served(from_ms, until_ms, &[])
        }
    }

    #[rstest::rstest]
    #[case::a_freeze(&[served(0, 3000, &[(1000, 1800)])], None, 800)]
    #[case::a_wait_before_the_fault(&[served(0, 3000, &[(100, 900)])], None, 0)]
    #[case::hiccups_do_not_add_up(&[served(0, 9000, &[(1000, 1300), (4000, 4100), (6000, 6200)])], None, 300)]
    #[case::a_timeout_and_the_next_wait(&[served(0, 1000, &[]), failed(2000, 2000), served(2800, 4000, &[(2000, 2800)])], None, 1800)]
    #[case::a_pause_and_a_restart(&[served(0, 2000, &[(1000, 1900)]), failed(2020, 2280), served(2300, 4000, &[])], None, 1200)]
    #[case::a_skipped_probe(&[served(0, 1000, &[]), failed(1020, 1480), served(1500, 4000, &[(2000, 2600)])], Some(21_000), 20_000)]
    fn it_counts_failures_waits_and_skipped_delays_once(
        #[case] writes: &[WriteStreak],
        #[case] skipped: Option<u64>,
        #[case] down_ms: u64,
    ) {
        assert_eq!(
            outage_of(writes, &(1000..u64::MAX), skipped),
            Some(FaultOutage { from_ms: 1000, down_ms, is_ongoing: false })
        );
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn each_outage_and_loss_belongs_to_one_fault(lengths in proptest::collection::vec(1..900u64, 1..6), lost_ms in 1..99u64) {
            let faults_ms: Vec<u64> = (1..=lengths.len() as u64).map(|second| second * 1000).collect();
            let mut writes = vec![served(0, 1000, &[])];
            for (at, length) in faults_ms.iter().zip(&lengths) {
                writes.extend([failed(*at, at + length), served(at + length, at + 1000, &[])]);
            }

            let outages: Vec<_> = fault_windows(&faults_ms).filter_map(|window| outage_of(&writes, &window, None)).collect();
            assert!(outages.iter().map(|outage| outage.down_ms).eq(lengths));
            let lost = faults_ms.iter().map(|at| Duration::from_millis(at - lost_ms));
            assert_eq!(longest_loss(&outages, lost).map(|loss| loss.end - loss.start), Some(Duration::from_millis(lost_ms)));
        }
    }

    #[test]
    fn it_belongs_to_the_last_fault_before_its_end() {
        let writes = [served(0, 1000, &[]), failed(1020, 5000)];
        assert_eq!(
            outage_of(&writes, &(1000..2000), None),
            Some(FaultOutage { from_ms: 1000, down_ms: 0, is_ongoing: false })
        );
        assert_eq!(
            outage_of(&writes, &(2000..u64::MAX), None),
            Some(FaultOutage { from_ms: 1000, down_ms: 4000, is_ongoing: true })
        );
        assert_eq!(outage_of(&writes[1..], &(0..u64::MAX), None), None);
    }
}
