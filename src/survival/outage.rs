//! The one calculation of how long clients could not write. The table, the chart, the steps and
//! JSON all show its result.

use super::observation::{Observation, WriteOutcome, Writes};
use std::ops::Range;

/// A write that takes this long has waited. Clients write at least every 20 ms.
pub(super) const WAIT_MS: u64 = 50;
/// A busy machine causes shorter waits at any time. Their sum would grow with the length of the
/// run, so only the longest can count.
const HICCUP_MS: u64 = 500;

/// The time in which one fault kept clients from writing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Outage {
    /// When its first interruption began.
    pub(crate) from_ms: u64,
    /// All its interruptions together.
    pub(crate) down_ms: u64,
    /// Writes still failed when the clients stopped.
    pub(crate) is_open: bool,
}

impl Observation {
    /// The worst shard's outage, from the interruptions that ended in this window. `None` if a
    /// shard acknowledged no client's write.
    pub(crate) fn outage(&self, window: &Range<u64>) -> Option<Outage> {
        let all: Option<Vec<_>> = self
            .shards
            .iter()
            .map(|shard| of_shard(&shard.writes, window, self.skipped_until_ms))
            .collect();
        all?.into_iter().max_by_key(|outage| (outage.is_open, outage.down_ms))
    }
}

fn of_shard(all: &[Writes], window: &Range<u64>, skipped_until_ms: Option<u64>) -> Option<Outage> {
    let (mut gaps, mut waits) = interruptions(all);
    let (acknowledged, last) = (all.iter().rfind(|writes| !has_failed(writes))?, all.last()?);
    let is_open = has_failed(last) && window.contains(&last.until_ms);
    gaps.extend(is_open.then_some(acknowledged.until_ms..last.until_ms));
    gaps.retain(|gap| window.contains(&gap.end));
    if let Some((gap, due_ms)) = gaps.last_mut().zip(skipped_until_ms) {
        gap.end = gap.end.max(due_ms);
        waits.retain(|wait| !gap.contains(&wait.start));
    }
    waits.retain(|wait| window.contains(&wait.end));
    gaps.extend(waits.iter().filter(|wait| length(wait) >= HICCUP_MS).cloned());
    let together = (
        gaps.iter().map(length).sum::<u64>(),
        gaps.iter().map(|gap| gap.start).min().unwrap_or(window.start),
    );
    let (down_ms, from_ms) =
        waits.iter().map(|wait| (length(wait), wait.start)).fold(together, Ord::max);
    Some(Outage { from_ms, down_ms, is_open })
}

/// The times between two acknowledgements: those in which writes failed or another Redis took over,
/// and those in which they only waited.
fn interruptions(all: &[Writes]) -> (Vec<Range<u64>>, Vec<Range<u64>>) {
    let (mut gaps, mut waits, mut previous, mut failed) =
        (Vec::new(), Vec::new(), None::<&Writes>, false);
    for writes in all {
        if has_failed(writes) {
            failed = true;
            continue;
        }
        let gap = previous
            .filter(|previous| failed || previous.server != writes.server)
            .map(|previous| previous.until_ms..writes.from_ms);
        waits.extend(
            writes.waits.iter().filter(|wait| gap.is_none() || wait.end > writes.from_ms).cloned(),
        );
        gaps.extend(gap);
        (previous, failed) = (Some(writes), false);
    }
    (gaps, waits)
}

fn has_failed(writes: &Writes) -> bool {
    matches!(writes.outcome, WriteOutcome::Failed(_))
}

fn length(time: &Range<u64>) -> u64 {
    time.end.saturating_sub(time.start)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn served(from_ms: u64, until_ms: u64, waits: &[(u64, u64)]) -> Writes {
        let waits = waits.iter().map(|(from, until)| *from..*until).collect();
        Writes {
            from_ms,
            until_ms,
            count: 1,
            outcome: WriteOutcome::Acknowledged,
            server: None,
            waits,
        }
    }

    fn failed(from_ms: u64, until_ms: u64) -> Writes {
        Writes { outcome: WriteOutcome::Failed("refused".into()), ..served(from_ms, until_ms, &[]) }
    }

    #[rstest::rstest]
    #[case::a_freeze(&[served(0, 3000, &[(1000, 1800)])], None, 800)]
    #[case::a_wait_before_the_fault(&[served(0, 3000, &[(100, 900)])], None, 0)]
    #[case::hiccups_do_not_add_up(&[served(0, 9000, &[(1000, 1300), (4000, 4100), (6000, 6200)])], None, 300)]
    #[case::a_timeout_and_the_next_wait(&[served(0, 1000, &[]), failed(2000, 2000), served(2800, 4000, &[(2000, 2800)])], None, 1800)]
    #[case::a_pause_and_a_restart(&[served(0, 2000, &[(1000, 1900)]), failed(2020, 2280), served(2300, 4000, &[])], None, 1200)]
    #[case::a_skipped_probe(&[served(0, 1000, &[]), failed(1020, 1480), served(1500, 4000, &[(2000, 2600)])], Some(21_000), 20_000)]
    fn it_counts_failures_waits_and_skipped_delays_once(
        #[case] writes: &[Writes],
        #[case] skipped: Option<u64>,
        #[case] down_ms: u64,
    ) {
        assert_eq!(
            of_shard(writes, &(1000..u64::MAX), skipped),
            Some(Outage { from_ms: 1000, down_ms, is_open: false })
        );
    }

    #[test]
    fn it_belongs_to_the_last_fault_before_its_end() {
        let writes = [served(0, 1000, &[]), failed(1020, 5000)];
        assert_eq!(
            of_shard(&writes, &(1000..2000), None),
            Some(Outage { from_ms: 1000, down_ms: 0, is_open: false })
        );
        assert_eq!(
            of_shard(&writes, &(2000..u64::MAX), None),
            Some(Outage { from_ms: 1000, down_ms: 4000, is_open: true })
        );
        assert_eq!(of_shard(&writes[1..], &(0..u64::MAX), None), None);
    }
}
